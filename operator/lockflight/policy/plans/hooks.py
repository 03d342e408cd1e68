"""The hooks and tests of a chart, their names, and how the hooks of Argo CD become those of Helm."""

import re
from collections.abc import Iterable, Mapping, Sequence
from typing import Any, Final

from lockflight.api.common import Manifest

Objects = Sequence[Manifest]


def is_hook(obj: Manifest) -> bool:
    """Whether Helm runs the object as a hook or a test."""
    return "helm.sh/hook" in ((obj.get("metadata") or {}).get("annotations") or {})


def hook_events(obj: Manifest) -> tuple[str, ...]:
    """When Helm runs the object, such as pre-upgrade or test; empty if it is no hook."""
    events = ((obj.get("metadata") or {}).get("annotations") or {}).get("helm.sh/hook") or ""
    return tuple(filter(None, (event.strip().lower() for event in str(events).split(","))))


def runs_in_rollback(obj: Manifest) -> bool:
    """Whether it is a hook that a rollback runs."""
    return not {"pre-rollback", "post-rollback"}.isdisjoint(hook_events(obj))


def runs_in_removal(obj: Manifest) -> bool:
    """Whether it is a hook that runs when its Helm release is uninstalled."""
    return not {"pre-delete", "post-delete"}.isdisjoint(hook_events(obj))


def runs_a_test(obj: Manifest) -> bool:
    """Whether ``helm test`` runs the object and awaits its result. Other kinds of objects it only creates."""
    return obj.get("kind") in ("Pod", "Job") and not {"test", "test-success"}.isdisjoint(hook_events(obj))


def name_of(obj: Manifest) -> str:
    """The name of an object, or the prefix from which the API server generates it."""
    meta = obj.get("metadata") or {}
    return str(meta.get("name") or meta.get("generateName") or "?")


def title_of(obj: Manifest) -> str:
    """The object in a message, such as "Job migrate"."""
    return f"{obj.get('kind')} {name_of(obj)}"


def with_name(obj: Manifest, name: str) -> Manifest:
    """The object with ``name`` wherever it has its own, such as in a label or as the name of a container."""
    own_name = name_of(obj)

    def replaced(value: Any) -> Any:
        if isinstance(value, Mapping):
            return {key: replaced(member) for key, member in value.items()}
        if isinstance(value, list):
            return [replaced(member) for member in value]
        return name if value == own_name else value

    return obj if name == own_name else dict(replaced(obj))


def names_when_rendered_again(objects: Objects, again: Objects) -> dict[tuple[str, str], str]:
    """By kind and name: the name that a hook has in a second rendering. Helm keeps hooks in the order of the files."""
    hooks, hooks_again = ([obj for obj in rendering if is_hook(obj)] for rendering in (objects, again))
    if [obj.get("kind") for obj in hooks] != [obj.get("kind") for obj in hooks_again]:
        return {}
    return {(str(obj.get("kind")), name_of(obj)): name_of(same) for obj, same in zip(hooks, hooks_again, strict=True)}


# Turns the hooks of Argo CD into those of Helm, which Lockflight runs itself with every deployer.
#
# The names are those of Argo CD's docs/user-guide/sync-waves.md.


ARGO_HOOK: Final = "argocd.argoproj.io/hook"
SKIP: Final = "Skip"
"""Not a hook: only Argo CD leaves such an object out, and Helm applies it."""

_EVENTS: Final = {
    "PreSync": ("pre-install", "pre-upgrade"),
    "Sync": ("post-install", "post-upgrade"),
    "PostSync": ("post-install", "post-upgrade"),
    "PreDelete": ("pre-delete",),
    "PostDelete": ("post-delete",),
}
_POLICIES: Final = {
    "BeforeHookCreation": "before-hook-creation",
    "HookSucceeded": "hook-succeeded",
    "HookFailed": "hook-failed",
}
_BEFORE_POST_SYNC: Final = -1_000_000
_HEAD_START: Final = {
    **dict.fromkeys(("Role", "ClusterRole"), 2),
    **dict.fromkeys(("RoleBinding", "ClusterRoleBinding", "ServiceAccount", "Secret", "ConfigMap"), 1),
}
"""Argo CD applies a wave in the order of kinds. Helm goes by names, so it could wait for a Job that lacks these."""
_WAVE: Final = re.compile("[-+]?[0-9]{1,9}")


def with_helm_hooks(objects: Iterable[Manifest]) -> tuple[Manifest, ...]:
    """The objects with Helm's annotations on each hook of Argo CD that has none, unless Helm has no such event."""
    return tuple(map(as_helm_hook, objects))


def as_helm_hook(obj: Manifest) -> Manifest:
    """Return the object with Helm's annotations, if it is a hook of Argo CD that Helm can run."""
    phases = argo_phases(obj)
    if not phases or is_hook(obj) or not set(phases) <= _EVENTS.keys():
        return obj
    wave = next(filter(_WAVE.fullmatch, _values(obj, "argocd.argoproj.io/sync-wave")), "0")
    policies = (_POLICIES.get(each) for each in _values(obj, "argocd.argoproj.io/hook-delete-policy"))
    weight = int(wave) - _HEAD_START.get(str(obj.get("kind")), 0) + (_BEFORE_POST_SYNC if phases == ["Sync"] else 0)
    added = {
        "helm.sh/hook": ",".join(dict.fromkeys(event for phase in phases for event in _EVENTS[phase])),
        "helm.sh/hook-weight": str(weight),
        "helm.sh/hook-delete-policy": ",".join(filter(None, policies)) or _POLICIES["BeforeHookCreation"],
    }
    return {**obj, "metadata": {**obj["metadata"], "annotations": {**added, **obj["metadata"]["annotations"]}}}


def argo_phases(obj: Manifest) -> list[str]:
    """When Argo CD would run the object, such as PreSync; empty if it is no hook."""
    return _values(obj, ARGO_HOOK)


def _values(obj: Manifest, key: str) -> list[str]:
    text = str(((obj.get("metadata") or {}).get("annotations") or {}).get(key) or "")
    return list(filter(None, map(str.strip, text.split(","))))
