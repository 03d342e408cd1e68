"""The generator makes the committed policies, which tests/integration/admission tries on a real API server.

tests/unit/charts/test_generated.py checks all generated files, for which it needs Helm.
"""

import json

from lockflight.admission.manifest import OPERATOR
from lockflight.admission.shipped import KUSTOMIZATION, earlier_target_policies, policies
from lockflight.admission.writers import Guard
from lockflight.policy.targets.clusters.readiness import OLDEST_TARGET_VERSION
from tests.compatibility.upgrade.releases import LATEST, VERSIONS, commit_of
from tests.documents import ROOT


def test_the_generated_policies_are_the_committed_ones() -> None:
    paths = (path for path in ROOT.glob("manifests/policies/*/*.yaml") if path.name != KUSTOMIZATION)
    committed, generated = {path.name: path.read_text(encoding="utf-8") for path in paths}, policies()
    assert [name for name in {*committed, *generated} if committed.get(name) != generated.get(name)] == []


def test_only_the_policies_of_the_latest_release_are_kept() -> None:
    latest = commit_of(LATEST)
    kept = {path.name for path in (ROOT / "operator/lockflight/admission/earlier").iterdir()}
    assert kept == {f"{latest}.json", f"{latest}.yaml"}
    assert VERSIONS[latest] == OLDEST_TARGET_VERSION


def test_the_policies_of_the_latest_release_get_the_values_of_the_hub() -> None:
    own = {"name": "Ours", "writers": [{"lines": ["user:our-controller update pods"]}]}
    guard = {"platforms": ["EKS", "Reloader"], "namespaces": {"Reloader": "tools"}, "profiles": [own]}
    objects = earlier_target_policies(OPERATOR, json.dumps(guard))
    for writer in ("user:our-controller", "user:eks:vpc-resource-controller", "serviceaccount:tools:"):
        assert writer in json.dumps(objects)
    names = [(obj["kind"], obj["metadata"]["name"]) for obj in objects]
    assert len(names) == len(set(names))
    assert ("ValidatingAdmissionPolicyBinding", "lockflight-guard") in names


def test_an_add_on_in_another_namespace_writes_from_there() -> None:
    usual = Guard(platforms=("Reloader",)).subjects()
    moved = Guard(platforms=("Kubernetes", "Reloader"), namespaces={"Reloader": "tools"}).subjects()
    assert {subject.split(":")[1] for subject in moved - usual} == {"tools"}
    assert usual - moved
