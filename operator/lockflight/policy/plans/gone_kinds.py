"""Decides whether a rollback can leave out objects whose kind the cluster no longer has, as after an add-on's removal.

They do not exist today, so nothing is lost by leaving them out. A workload is different: the rollback would delete its
successor, and nothing would run. The Helm engine does not decide this, because it would also skip an API that is down.
"""

from collections.abc import Collection, Iterable, Sequence

from lockflight.api.common import Manifest
from lockflight.policy.plans.approved_objects import identity_of
from lockflight.policy.plans.cluster_scoped import definitions
from lockflight.policy.plans.immutable import kind_and_name
from lockflight.policy.promotions.status_text import join_names
from lockflight.policy.targets.drift.facts import has_pods

GroupKind = tuple[str, str]


def kinds_of_add_ons(objects: Sequence[Manifest]) -> set[GroupKind]:
    """The kinds that may come from a CRD, which needs a dot in its group, unless that is among the objects."""
    defined = {(group, kind) for group, kind, _, _ in definitions(objects)}
    return {(group, kind) for group, kind, _ in map(identity_of, objects) if "." in group} - defined


def kinds_to_leave_out(gone: Sequence[Manifest]) -> frozenset[GroupKind]:
    """Return the kinds of the ``gone`` objects; none if one is a workload, for which the rollback has to fail."""
    return frozenset(() if any(map(has_pods, gone)) else (identity_of(obj)[:2] for obj in gone))


def without_kinds(objects: Iterable[Manifest], kinds: Collection[GroupKind]) -> tuple[Manifest, ...]:
    """The objects of all other kinds."""
    return tuple(obj for obj in objects if identity_of(obj)[:2] not in kinds)


def why_cannot_return(gone: Sequence[Manifest], *, helm_program: bool) -> str | None:
    """Why no rollback can do without these objects, whose kind is gone; None if it leaves them out."""
    if workloads := [kind_and_name(obj) for obj in gone if has_pods(obj)]:
        return f"the cluster no longer has the kind of {join_names(workloads)}, without which its pods do not run"
    if gone and helm_program:
        names = join_names(map(kind_and_name, gone))
        return f"the cluster no longer has the kind of {names}, which only the Helm engine can leave out"
    return None
