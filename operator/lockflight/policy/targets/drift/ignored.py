"""Decides whether an Environment's ``drift.ignore`` covers a difference between a manifest and a live object."""

from collections.abc import Iterator, Mapping
from itertools import pairwise
from typing import Any, Final

from lockflight.policy.common.pointers import IgnoredFields
from lockflight.policy.targets.drift.facts import CONTAINERS, DATA_FIELDS, RBAC_FIELDS, Path

Pair = tuple[Path, Any, Any]
"""A field that differs: its path, its value in the manifest, and its value in the cluster."""

ABSENT = sentinel("ABSENT")

_RIGHTS: Final = frozenset(name for names in RBAC_FIELDS.values() for name in names)
_WHAT_RUNS: Final = frozenset({"image", "command", "args", "lifecycle"})
_POD_PRIVILEGES: Final = frozenset({"hostNetwork", "hostPID", "hostIPC", "automountServiceAccountToken"})
_SAFE_VALUES: Final[Mapping[str, object]] = {
    "privileged": False,
    "hostProcess": False,
    "allowPrivilegeEscalation": False,
    "runAsNonRoot": True,
    "readOnlyRootFilesystem": True,
    "procMount": "Default",
}
"""Fields of a security context, each with the value that grants nothing."""
_IDS: Final = frozenset({"runAsUser", "runAsGroup"})


def is_ignored(pair: Pair, ignored: IgnoredFields, *other_paths: Path) -> bool:
    """Whether all of a difference is ignored, at its path or one of ``other_paths`` of the same field.

    If a whole map or list was added or removed, it is enough that each field in it is ignored.
    """
    path = pair[0]
    return all(
        any(ignored.covers((*prefix, *leaf[len(path) :])) for prefix in (path, *other_paths))
        for leaf, _, _ in _leaves(pair)
    )


def changes_what_runs(pair: Pair) -> bool:
    """Whether a difference changes an image or a command, or grants privileges. No setting accepts that."""
    return any(_is_protected(path, now) for path, _, now in _leaves(pair))


def _leaves(pair: Pair) -> Iterator[Pair]:
    """The innermost fields of what was added or removed; any other difference unchanged."""
    path, before, now = pair
    value = now if before is ABSENT else before if now is ABSENT else None
    members = value.items() if isinstance(value, Mapping) else enumerate(value) if isinstance(value, list) else ()
    filled = [(key, member) for key, member in members if member not in (None, "", [], {})]
    if not filled:
        yield pair
    for key, member in filled:
        yield from _leaves(((*path, key), ABSENT, member) if before is ABSENT else ((*path, key), member, ABSENT))


def _is_protected(path: Path, now: Any) -> bool:
    names = [segment for segment in path if isinstance(segment, str)]
    if not names or names[0] in DATA_FIELDS:
        return False
    if names[0] in _RIGHTS or names[-1] in ("serviceAccountName", *CONTAINERS):
        return True
    if names[-1] in _POD_PRIVILEGES:
        return now is not False
    for parent, field in pairwise(names):
        if (parent in CONTAINERS and field in _WHAT_RUNS) or (parent == "volumes" and field in ("hostPath", "image")):
            return True
    return "securityContext" in names and _grants_privileges(names[names.index("securityContext") + 1 :], now)


def _grants_privileges(names: list[str], now: Any) -> bool:
    """Whether a field of a security context now allows more than the manifest does, or may do so."""
    if not names or now is ABSENT:
        return True
    field = names[-1]
    if field in _SAFE_VALUES:
        return bool(now != _SAFE_VALUES[field])
    if field in _IDS:
        return bool(now == 0)
    if names[0] == "capabilities":
        return field != "drop"
    if field == "type":
        return names[0] == "seLinuxOptions" or now == "Unconfined"
    return names[0] == "sysctls"
