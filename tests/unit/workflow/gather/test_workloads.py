"""Which differences in workloads and pods the rules of an environment accept."""

from typing import Any

from lockflight.policy.targets.drift.facts import ref_of
from lockflight.policy.targets.drift.manifest_comparison import Difference
from lockflight.ports.kubernetes import Live
from lockflight.workflow.targets.drift.workloads import describe_with_remedy, workload_differences
from tests.unit.policy import builders as b
from tests.unit.workflow.gather.installation import TARGET, Installation, cases
from tests.unit.workflow.target import effective, manifest

APP, PROXY = (f"registry.example/{name}@{b.digest(name)}" for name in ("app", "proxy"))
APP_COPY, PROXY_COPY = (image.replace("registry", "mirror") for image in (APP, PROXY))
SIDECAR, MIRROR, LABELS = {"local": [PROXY]}, {"registries": ["mirror.example"]}, {"app": "payments"}


def pod_spec(*images: str) -> Any:
    return {"containers": [{"name": name, "image": each} for name, each in zip(("app", "proxy"), images, strict=False)]}


def workload(*images: str) -> Any:
    template = {"metadata": {"labels": LABELS}, "spec": pod_spec(*images)}
    spec = {"selector": {"matchLabels": LABELS}, "template": template}
    return manifest("Deployment", "app", version="apps/v1", spec=spec)


def differences(rules: Any, of_workload: list[str], of_pod: list[str]) -> tuple[Difference, ...]:
    owner = {"kind": "ReplicaSet", "name": "app-1", "controller": True}
    metadata = {"labels": {**LABELS, "pod-template-hash": "1"}, "ownerReferences": [owner]}
    pod = manifest("Pod", "app-1-a", metadata=metadata, spec=pod_spec(*of_pod))
    live = Live({ref_of(workload(APP), TARGET): workload(*of_workload)}, (pod,))
    environment = effective(b.environment(entry=rules and {"images": rules}))
    return workload_differences(Installation().deps, [workload(APP)], live, environment, TARGET)


@cases(
    "rules, of_workload, of_pod, is_accepted",
    {
        "as planned": (None, [APP], [APP], True),
        "an unknown sidecar": (None, [APP], [APP, PROXY], False),
        "a listed sidecar": (SIDECAR, [APP], [APP, PROXY], True),
        "a copy in an unknown registry": (SIDECAR, [APP], [APP_COPY], False),
        "a copy in a listed registry": (MIRROR, [APP_COPY], [APP_COPY], True),
        "another image in that registry": (MIRROR, [APP], [PROXY_COPY], False),
        "a copy of a listed sidecar": (SIDECAR | MIRROR, [APP], [APP, PROXY_COPY], True),
        "a copy of an unknown sidecar": (MIRROR, [APP], [APP, PROXY_COPY], False),
    },
)
def test_images_that_were_not_planned(rules: Any, of_workload: list[str], of_pod: list[str], is_accepted: bool) -> None:
    assert (not differences(rules, of_workload, of_pod)) == is_accepted


def test_many_differences_are_cut_to_fit_a_status() -> None:
    found = differences(None, [PROXY], [APP])
    assert describe_with_remedy(found) == "; ".join(each.readable for each in found)
    message = describe_with_remedy(found * 100)
    assert (len(message), message[-1]) == (1024, "…")
