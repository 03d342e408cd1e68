"""Every YAML example and policy of the manual, with the program that it is for.

An example's shape tells its program, so a new one is tried without being listed anywhere. One of an unknown shape fails
``tests/unit/docs/test_examples.py``: add its shape to ``_recognize``, and try it in the test of its program.
"""

import json
from collections.abc import Iterator
from dataclasses import dataclass
from enum import Enum
from functools import cache
from itertools import product
from typing import Any

from lockflight.api.kinds import KINDS
from lockflight.crdgen import structural
from tests.documents import ROOT, Block, blocks, examples, examples_in, pages, parsed
from tests.unit.charts.helm import template

Json = dict[str, Any]


class Program(Enum):
    """Each value is the test that gives the examples to that program."""

    API_SERVER = "tests/integration/api/test_examples.py::test_the_api_server_accepts_an_example_of_the_manual"
    HELM = "tests/integration/api/test_example_values.py::test_values_give_objects_that_are_accepted"
    KUSTOMIZE = "tests/unit/docs/test_examples.py::test_kustomize_builds_an_overlay"
    REGISTRY_LOGINS = "tests/unit/docs/test_examples.py::test_the_operator_reads_the_logins"
    GITOPS_CRDS = "tests/external/gitops_tools/test_examples.py::test_the_tools_own_crds_accept_an_example"
    ARGO_CD_EXCLUSIONS = "tests/external/gitops_tools/test_examples.py::test_argo_cd_keeps_its_own_settings"
    ARGO_CD_RIGHTS = "tests/external/gitops_tools/test_examples.py::test_argo_cd_denies_what_the_rules_name"
    BUCKET_POLICY = "tests/external/drill/test_policies.py::test_each_policy_belongs_to_a_role_that_is_tried"
    BUCKET_LIFECYCLE = "tests/external/drill/test_policies.py::test_only_backups_expire"
    RENOVATE = ""
    """No suite has it: its validator comes only with all of Renovate."""


@dataclass(frozen=True)
class Sample:
    """One document of a code block."""

    place: str
    content: Any
    program: Program | None
    readings: tuple[Any, ...] = ()
    """For an API server: whole objects, of which the example is at least one, or a part. For Helm: the charts."""

    def __str__(self) -> str:
        return self.place


_NOT_CONFIGURATION = ("", "sh", "console", "text", "python")
_BY_KEY = {
    "Statement": Program.BUCKET_POLICY,
    "Rules": Program.BUCKET_LIFECYCLE,
    "images": Program.KUSTOMIZE,
    "auths": Program.REGISTRY_LOGINS,
    "packageRules": Program.RENOVATE,
}
_GITOPS_GROUPS = ("argoproj.io", "source.toolkit.fluxcd.io", "kustomize.toolkit.fluxcd.io")
_CHARTS = ("lockflight", "lockflight-stack", "lockflight-target")
_SHORTENED = {
    "sha256:…": f"sha256:{'1' * 64}",
    "-----BEGIN PUBLIC KEY-----…": "-----BEGIN PUBLIC KEY-----\\nAAAA\\n-----END PUBLIC KEY-----",
}
_DESTINATION = {"project": "default", "destination": {"namespace": "payments"}}


@cache
def _all_samples() -> tuple[Sample, ...]:
    manual = [*(each for each in pages() if "adr" not in each.parts), *sorted(ROOT.glob("charts/*/README.md"))]
    return tuple(each for page in manual for block in blocks(page) for each in samples_in(block))


def samples(program: Program | None) -> list[Sample]:
    """The examples for a program; with None, those of an unknown shape."""
    return [each for each in _all_samples() if each.program is program]


def samples_in(block: Block) -> Iterator[Sample]:
    """The examples in one block."""
    text = block.text
    for short, whole in _SHORTENED.items():
        text = text.replace(short, whole)
    if block.language in ("yaml", "json"):
        for content in parsed(text) if block.language == "yaml" else [json.loads(text)]:
            yield Sample(block.place, content, *_recognize(content))
    elif block.language not in _NOT_CONFIGURATION:
        yield Sample(block.place, text, Program.ARGO_CD_RIGHTS if text.startswith("p, role:") else None)


def _recognize(content: Any) -> tuple[Program | None, tuple[Any, ...]]:
    if not isinstance(content, dict):
        is_exclusion = isinstance(content, list) and all("apiGroups" in each and "clusters" in each for each in content)
        return Program.ARGO_CD_EXCLUSIONS if is_exclusion else None, ()
    if program := next((program for key, program in _BY_KEY.items() if key in content), None):
        return program, ()
    if charts := tuple(each for each in _CHARTS if _are_values_of(each, content)):
        return Program.HELM, charts
    objects = tuple(_objects_of(content))
    if objects and is_for_gitops(objects[0]):
        return Program.GITOPS_CRDS, objects
    return (Program.API_SERVER, objects) if objects and is_for_api_server(objects[0]) else (None, ())


def _objects_of(content: Json) -> Iterator[Json]:
    match content:
        case {"kind": "ConfigMap", "metadata": {"name": str(name)}} if name.startswith("argocd-"):
            # Applying it would delete the other settings of Argo CD, so the manual has to show a patch.
            pass
        case {"apiVersion": _}:
            yield content
        case {"metadata": _} if len(content) == 1:
            yield merged({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": "payments"}}, content)
        case {"ignoreDifferences": _}:
            yield _of_argo_cd("Application", _DESTINATION | content)
        case {"preservedFields": _}:
            spec = {"generators": [], "template": {"metadata": {}, "spec": _DESTINATION}}
            yield _of_argo_cd("ApplicationSet", spec | content)
        case _:
            yield from _completed(content)


def is_for_gitops(obj: Json) -> bool:
    """Whether the CRD of an object comes with Argo CD or Flux."""
    return obj["apiVersion"].partition("/")[0] in _GITOPS_GROUPS


def is_for_api_server(obj: Json) -> bool:
    """Whether an API server with Lockflight's CRDs knows the kind of an object."""
    group = obj["apiVersion"].rpartition("/")[0]
    return "." not in group or group == "lockflight.dev" or group.endswith(".k8s.io")


def _of_argo_cd(kind: str, spec: Json) -> Json:
    return {"apiVersion": "argoproj.io/v1alpha1", "kind": kind, "metadata": {"name": "example"}, "spec": spec}


@cache
def _values_schema(chart: str) -> Json:
    return json.loads((ROOT / "charts" / chart / "values.schema.json").read_text())["properties"]


def _are_values_of(chart: str, content: Json) -> bool:
    """Two charts have ``people``, with other jobs."""
    known = _values_schema(chart)
    jobs = known.get("people", {}).get("properties", {})
    return content.keys() <= known.keys() and content.get("people", {}).keys() <= jobs.keys()


@cache
def _spec_fields() -> dict[str, Json]:
    return {
        kind.name: structural(kind.model.model_fields["spec"].annotation, without=frozenset())["properties"]
        for kind in KINDS
    }


def _completed(excerpt: Json) -> Iterator[Json]:
    """The manual's whole objects, with an excerpt that shows ``spec``, some of its fields, or some fields of those."""
    for kind, fields in _spec_fields().items():
        spec = excerpt["spec"] if "spec" in excerpt and excerpt.keys() <= {"kind", "spec"} else excerpt
        specs = [spec] if spec.keys() <= fields.keys() else []
        specs += (
            {name: excerpt} for name, each in fields.items() if excerpt.keys() <= each.get("properties", {}).keys()
        )
        if excerpt.get("kind", kind) == kind:
            for spec, whole in product(specs, (each.obj for each in examples() if each.kind == kind)):
                # The excerpt adds to the object's fields, or takes their place.
                yield from (merged(whole, {"spec": spec}), whole | {"spec": whole["spec"] | spec})


def merged(base: Any, changes: Any) -> Any:
    """As Helm merges values."""
    if not (isinstance(base, dict) and isinstance(changes, dict)):
        return changes
    return base | {key: merged(base.get(key), value) for key, value in changes.items()}


def _installed_values(chart: str) -> Json:
    """Those to which a reader adds an example."""
    if chart == "lockflight":
        (values,) = samples_in(Block("install.md", "yaml", examples_in("install.md", "2. The operator", "yaml")[0]))
        # `helm template` cannot generate this key.
        return values.content | {"secretsDigest": {"secretName": "digest-key"}}
    if chart == "lockflight-stack":
        deployer = {"type": "ArgoCD", "repository": "oci://registry.example/deployments"}
        roles = {"changeControl": {"normal": {"approvals": [{"role": "cab"}]}}, "deployer": deployer}
        production = {"name": "production", "tier": "Production", "spec": roles}
        return {"stack": "payments", "applications": ["payments", "cert-manager"], "environments": [production]}
    return {"mode": "Pull"}


def rendered(chart: str, values: Json) -> list[Json]:
    """The objects that values add to an installation, or change in it; all but CRDs if it has these values already.

    Raises ChartError.
    """
    installed = _installed_values(chart)
    # The manual's examples of an archive replace each other.
    changed = merged(installed, values) | {key: values[key] for key in values.keys() & {"archive"}}
    before = template(chart, installed) if changed != installed else []
    return [obj for obj in template(chart, changed) if obj["kind"] != "CustomResourceDefinition" and obj not in before]
