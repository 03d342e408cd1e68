"""The releases that will wait after an upgrade, because they would undo what the installed version forgot."""

from collections.abc import Iterable, Iterator, Sequence
from datetime import datetime

from lockflight.api.auditrecord import AuditRecord
from lockflight.api.changerequest import ChangePhase, ChangeRequest
from lockflight.api.environment import Environment
from lockflight.api.fixes import UndoneFix
from lockflight.api.models import AnyObject
from lockflight.api.release import Release
from lockflight.insight.stack_objects import StackObjects
from lockflight.policy.audit.release_records import ReleaseRecords
from lockflight.policy.changes.bulk import part_for_stack
from lockflight.policy.changes.fixes.acceptance import undone_fixes
from lockflight.policy.snapshot import with_objects, with_observed
from lockflight.policy.terms.services import service_of


def waiting_releases(
    stack: str, root: str, objects: Sequence[AnyObject], now: datetime
) -> Iterator[tuple[ChangeRequest, Release, tuple[UndoneFix, ...]]]:
    """Each open change with its release in the stack, if that will wait. ``objects`` include those of ``root``."""
    changes = (each for each in objects if isinstance(each, ChangeRequest) and _may_deploy(each, stack))
    if not (parts := [(each, part) for each in changes if (part := part_for_stack(each, stack)) is not None]):
        return
    gates = StackObjects(stack, root, [each for each in objects if not isinstance(each, AuditRecord)], now)
    records = _records_of(stack, objects)
    for change, part in parts:
        release, used = (
            gates.store.get(Release, stack, part.spec.release),
            {each.environment for each in part.status.used_by if each.finished},
        )
        for name in (each for each in part.spec.environments if each not in used):
            environment = gates.store.get(Environment, stack, name)
            if release is None or environment is None:
                continue
            names = (*service_of(environment, release).ran_as, release.spec.application)
            recorded = tuple(each for application in names for each in records.promotions(application, name))
            s = with_observed(gates.outlook(release, name).snapshot, recorded_promotions=recorded)
            s = with_objects(s, changes=(part,), bulk_change=change if change is not part else None)
            undone = tuple(each for each in undone_fixes(s, now) if each.blocks)
            if environment.status.fixes is not None:
                # An operator that keeps the record already holds the release back for fixes, and perhaps for rollbacks.
                known = {each.fix for each in change.status.undoes or ()}
                undone = tuple(each for each in undone if each.is_rollback and each.fix not in known)
            if undone:
                yield change, release, undone


def _may_deploy(change: ChangeRequest, stack: str) -> bool:
    phase, spec = change.status.phase, change.spec
    is_open = phase is None or not (phase.ended or phase is ChangePhase.REVIEW)
    return is_open and not spec.removes and bool(spec.releases or (spec.release and change.metadata.namespace == stack))


def _records_of(stack: str, objects: Iterable[AnyObject]) -> ReleaseRecords:
    specs = (each.spec for each in objects if isinstance(each, AuditRecord) and each.spec.stack == stack)
    return ReleaseRecords(sorted(specs, key=lambda each: each.sequence))
