"""The generator makes the committed policies, which tests/integration/admission tries on a real API server.

tests/unit/charts/test_generated.py checks all generated files, for which it needs Helm.
"""

import json

from lockflight.admission.manifest import OPERATOR
from lockflight.admission.shipped import KUSTOMIZATION, earlier_target_policies, policies
from lockflight.admission.writers import Guard
from tests.documents import ROOT


def test_the_generated_policies_are_the_committed_ones() -> None:
    paths = (path for path in ROOT.glob("manifests/policies/*/*.yaml") if path.name != KUSTOMIZATION)
    committed, generated = {path.name: path.read_text(encoding="utf-8") for path in paths}, policies()
    assert [name for name in {*committed, *generated} if committed.get(name) != generated.get(name)] == []


def test_a_released_target_cluster_has_only_the_writers_that_its_version_knows() -> None:
    own = {"name": "Ours", "writers": [{"lines": ["user:our-controller update pods"]}]}
    versions = earlier_target_policies(OPERATOR, json.dumps({"platforms": ["EKS", "Reloader"], "profiles": [own]}))
    stems = sorted(path.stem for path in (ROOT / "operator/lockflight/admission/earlier").glob("*.yaml"))
    for stem, objects in zip(stems, versions, strict=True):
        text, has_profiles = json.dumps(objects), stem not in ("24fd139f", "528bad91", "77e34312")
        assert ("user:our-controller" in text) is has_profiles
        assert ("annotation:vpc.amazonaws.com/*" in text) is has_profiles
        assert "user:eks:vpc-resource-controller" in text
        names = [(obj["kind"], obj["metadata"]["name"]) for obj in objects]
        assert len(names) == len(set(names))
        assert ("ValidatingAdmissionPolicyBinding", "lockflight-guard") in names


def test_an_add_on_in_another_namespace_writes_from_there() -> None:
    usual = Guard(platforms=("Reloader",)).subjects()
    moved = Guard(platforms=("Kubernetes", "Reloader"), namespaces={"Reloader": "tools"}).subjects()
    assert {subject.split(":")[1] for subject in moved - usual} == {"tools"}
    assert usual - moved
