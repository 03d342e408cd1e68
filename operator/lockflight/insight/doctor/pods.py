"""Checks for ``lockflight doctor`` whether webhooks change pods in ways that would fail promotions.

An example is an injected sidecar. Sample pods are created as dry runs, and compared with what was sent.
"""

from collections.abc import Iterator, Sequence
from itertools import chain, islice, zip_longest
from typing import Final

from lockflight.api.common import Manifest
from lockflight.api.environment import EnvironmentSpec
from lockflight.api.profiles import PodAdditions
from lockflight.insight.doctor.platform import advised_guard
from lockflight.insight.doctor.survey import DryRun, Finding, Level, Survey, first_few
from lockflight.policy.rules.tightening import accepted_additions
from lockflight.policy.targets.drift.admitted import AdmissionVerdict, judge_admission

MAX_PODS: Final = 50
_OWN_PROFILE: Final = "Injectors"
_PLAIN_POD: Final = {
    "spec": {
        "securityContext": {"runAsNonRoot": True, "seccompProfile": {"type": "RuntimeDefault"}},
        "containers": [
            {
                "name": "app",
                "image": "registry.k8s.io/pause:3.10",
                "resources": {kind: {"cpu": "250m", "memory": "512Mi"} for kind in ("requests", "limits")},
                "securityContext": {"allowPrivilegeEscalation": False, "capabilities": {"drop": ["ALL"]}},
            }
        ],
    }
}
"""It meets the Pod Security Standard restricted, and quotas that require resources."""


def sample_pods(namespaces: Sequence[str], workloads: Sequence[Manifest]) -> Iterator[tuple[str, str, Manifest]]:
    """Namespace, subject, and manifest of the pods to try, taken from the namespaces in turn.

    Injectors react to labels, annotations, and service accounts, so real templates are better than a plain pod.
    """
    templates: dict[str, list[tuple[str, Manifest]]] = {}
    for workload in workloads:
        meta = workload["metadata"]
        subject = f"{workload['kind']} {meta['name']}"
        templates.setdefault(meta["namespace"], []).append((subject, workload["spec"]["template"]))
    samples = [
        [
            (namespace, subject, _pod(template))
            for subject, template in templates.get(namespace, [("a pod", _PLAIN_POD)])
        ]
        for namespace in namespaces
    ]
    return islice(filter(None, chain.from_iterable(zip_longest(*samples))), MAX_PODS)


def _pod(template: Manifest) -> Manifest:
    kept = {key: value for key, value in template.get("metadata", {}).items() if key in ("labels", "annotations")}
    metadata = {**kept, "generateName": "lockflight-doctor-"}
    return {"apiVersion": "v1", "kind": "Pod", "metadata": metadata, "spec": template["spec"]}


def admission(survey: Survey) -> Iterator[Finding]:
    """Whether the dry runs' changes to pods would fail promotions."""
    of_profiles = advised_guard(survey).additions()
    verdicts = {
        f"{pod.subject} in {pod.namespace}": _judge(pod, _environment_of(survey, pod.namespace), of_profiles)
        for pod in survey.pods
        if pod.admitted is not None
    }
    if needing := {name: verdict.needed for name, verdict in verdicts.items() if verdict.needed.dump()}:
        yield _additions(survey, list(needing), PodAdditions().combined_with(*needing.values()))
    if sidecars := {name: verdict.sidecars for name, verdict in verdicts.items() if verdict.sidecars}:
        yield Finding(
            "pods",
            Level.PROBLEM if survey.targets else Level.WARNING,
            f"admission adds containers to {first_few(sidecars)}, which fails promotions",
            f"add {first_few(chain.from_iterable(sidecars.values()))} to spec.entry.images.local of the Environments",
        )
    if changed := {name: verdict.refused for name, verdict in verdicts.items() if verdict.refused}:
        yield Finding(
            "pods",
            Level.PROBLEM,
            f"admission changes {first_few(changed)} in a way that no setting accepts: "
            f"{first_few(chain.from_iterable(changed.values()))}",
            "set these in the charts, or exempt the target namespaces from that webhook or policy",
        )
    if refused := [pod for pod in survey.pods if pod.admitted is None]:
        yield Finding(
            "pods",
            Level.WARNING,
            f"{first_few(f'{pod.subject} in {pod.namespace}' for pod in refused)} could not be tried: "
            f"{refused[0].refusal}",
            "name a namespace with workloads like yours: --pods-in NAMESPACE",
        )
    if verdicts and all(verdict.accepted for verdict in verdicts.values()):
        yield Finding("pods", Level.OK, f"what admission does to {first_few(verdicts)} is accepted")


def _environment_of(survey: Survey, namespace: str) -> EnvironmentSpec | None:
    """The rules of a target namespace, merged with their baseline."""
    return survey.rules_of(*survey.targets[namespace]) if namespace in survey.targets else None


def _judge(pod: DryRun, spec: EnvironmentSpec | None, of_profiles: PodAdditions) -> AdmissionVerdict:
    images = spec.entry.images.local if spec and spec.entry and spec.entry.images else ()
    return judge_admission(pod.sent, pod.admitted or {}, accepted_additions(spec, of_profiles), images)


def _additions(survey: Survey, pods: Sequence[str], needed: PodAdditions) -> Finding:
    profiles = [dict(profile) for profile in survey.chart.get("guard.profiles", ())]
    own = next((profile for profile in profiles if profile["name"] == _OWN_PROFILE), None)
    if own is None:
        profiles.append(own := {"name": _OWN_PROFILE})
    own["additions"] = [*own.get("additions", ()), {**needed.dump(), "source": "lockflight doctor"}]
    return Finding(
        "pods",
        Level.PROBLEM,
        f"admission adds {first_few(chain.from_iterable(needed.dump().values()))} to {first_few(pods)}, which fails "
        "promotions",
        "if you expect these additions, name them in guard.profiles",
        {"guard": {"profiles": profiles}},
    )
