"""Decides which objects of a chart Lockflight applies itself, although Argo CD or Flux (the "tool") deploys the rest.

The tool gets its objects in an OCI artifact. Hooks stay out of that because Argo CD runs them on every sync, and Flux
never. Secrets stay out because everybody who can pull an artifact can read it. The answer depends on nothing but the
objects, so a rollback builds the same artifact again. A new rule may only cover objects that no tool has deployed
before.
"""

import json
import re
from collections.abc import Iterable, Iterator, Sequence
from typing import Any, Final

from lockflight.api.common import Manifest
from lockflight.api.deployer import DeployerType
from lockflight.api.schema import annotation, at, text_at
from lockflight.policy.plans.definitions import is_definition
from lockflight.policy.plans.hooks import ARGO_HOOK, is_hook, name_of
from lockflight.policy.plans.values.stand_ins import CHECKSUM
from lockflight.policy.targets.drift.facts import is_temporary, is_test_hook
from lockflight.policy.targets.drift.field_managers import HELM, deployer_of

READS_CLUSTER: Final = re.compile(rb"\blookup\s+[\\\"`$.(]|\.Revision\b")
"""In a template or a value: the chart may render differently in the cluster than in the plan."""

_FLUX_APPLY: Final = "kustomize.toolkit.fluxcd.io/ssa"
_USED_BY_WORKLOADS: Final = ("Secret", "ConfigMap", "Service")
_LOST_IN_APPLY: Final = re.compile("[\x7f-\x9f\ufffe\uffff]")
"""Both tools send these characters unescaped, however the artifact has them. The API server reads such a request as
YAML, so it turns U+0085 into a space, and refuses the others."""
_CHECKSUM_NAME: Final = re.compile("checksum|hash|secret", re.IGNORECASE)
_SHA_256: Final = re.compile("[0-9a-f]{64}")


def applied_by_tool(objects: Sequence[Manifest], deployer: DeployerType) -> list[Manifest]:
    """Return the objects that go into the artifact."""
    own = set(map(id, applied_by_lockflight(objects, deployer)))
    return [obj for obj in objects if not is_hook(obj) and id(obj) not in own]


def applied_by_lockflight(objects: Sequence[Manifest], deployer: DeployerType) -> list[Manifest]:
    """The objects, other than hooks, that a tool would expose, repeat, damage, or skip."""
    rollouts = (obj for obj in objects if obj.get("kind") == "Rollout")
    active_services = [at(rollout, "spec", "strategy", "blueGreen", "activeService") for rollout in rollouts]
    has_secrets = any_secret_data(objects)

    def stays_out(obj: Manifest) -> bool:
        if obj.get("kind") == "Service" and name_of(obj) in active_services:
            # A tool would reset its selector, and Argo Rollouts would take the update for a first deployment.
            return not (deployer is DeployerType.FLUX and annotation(obj, _FLUX_APPLY).lower() == "ifnotpresent")
        if obj.get("kind") == "Job" and has_secrets and has_checksum(obj):
            # With a keyed checksum, its immutable template would differ from the plan.
            return True
        return has_secret_data(obj) or runs_once(obj) or bool(annotation(obj, ARGO_HOOK)) or _is_damaged(obj)

    return [obj for obj in objects if not is_hook(obj) and stays_out(obj)]


def outside_of_artifact(objects: Sequence[Manifest], deployer: DeployerType) -> list[Manifest]:
    """All that Lockflight applies in a deployment, with the hooks."""
    return [*applied_by_lockflight(objects, deployer), *deployment_hooks(objects)]


def deployment_hooks(objects: Iterable[Manifest]) -> list[Manifest]:
    """The hooks that are not only tests."""
    return [obj for obj in objects if is_hook(obj) and not is_test_hook(obj)]


def comes_first(obj: Manifest) -> bool:
    """Whether the object is applied before the artifact, as Helm applies its kind before workloads."""
    return obj.get("kind") in _USED_BY_WORKLOADS


def needed_by_dry_run(artifact: Sequence[Manifest], deployer: DeployerType) -> list[Manifest]:
    """The objects of an artifact that Lockflight creates beforehand if they are missing. They stay in the artifact.

    Flux applies nothing unless a dry run accepts everything. The API server refuses a binding until it can check the
    role, and a pod until its service account exists.
    """
    if deployer is not DeployerType.FLUX:
        return []
    needed = set()
    for obj in artifact:
        if obj.get("kind") in ("RoleBinding", "ClusterRoleBinding"):
            needed.add((text_at(obj, "roleRef", "kind"), text_at(obj, "roleRef", "name")))
        elif obj.get("kind") == "Pod":
            needed.add(("ServiceAccount", text_at(obj, "spec", "serviceAccountName")))
    return [obj for obj in artifact if (obj.get("kind"), name_of(obj)) in needed]


def runs_once(obj: Manifest) -> bool:
    """Whether each sync would create the object again: it has generateName, or is a Job with a time to live."""
    return is_temporary(obj) or not at(obj, "metadata", "name")


def is_tracked(live: Manifest) -> bool:
    """Whether a tool takes the live object for its own, and would prune it: from an artifact, or still from Git."""
    is_of_flux = at(live, "metadata", "labels", "kustomize.toolkit.fluxcd.io/name")
    return bool(is_of_flux or annotation(live, "argocd.argoproj.io/tracking-id") or deployer_of(live) != HELM)


def has_secret_data(obj: Manifest) -> bool:
    """Whether it is a Secret with at least one value."""
    return obj.get("kind") == "Secret" and any(any((obj.get(key) or {}).values()) for key in ("data", "stringData"))


def any_secret_data(objects: Iterable[Manifest]) -> bool:
    """Whether a deployment applies a Secret with at least one value."""
    return any(has_secret_data(obj) and not is_test_hook(obj) for obj in objects)


def is_checksum(name: str, value: object) -> bool:
    """Whether an annotation is there to restart pods when a Secret or a ConfigMap changes."""
    if not isinstance(value, str) or not value:
        return False
    return name.startswith(CHECKSUM) or bool(_CHECKSUM_NAME.search(name) and _SHA_256.fullmatch(value))


def has_checksum(value: Any) -> bool:
    """Whether an object, or a template in it, has such an annotation."""
    return any(is_checksum(name, text) for name, text in texts_in(value, "annotations"))


def texts_in(value: Any, *fields: str) -> Iterator[tuple[str, str]]:
    """The names and texts in these fields, such as annotations, at any depth."""
    if isinstance(value, dict):
        maps = (value[field] for field in fields if isinstance(value.get(field), dict))
        yield from ((name, text) for each in maps for name, text in each.items() if isinstance(text, str))
        value = list(value.values())
    if isinstance(value, list):
        for member in value:
            yield from texts_in(member, *fields)


def _is_damaged(obj: Manifest) -> bool:
    return not is_definition(obj) and _LOST_IN_APPLY.search(json.dumps(obj, ensure_ascii=False)) is not None
