"""Notes in an Environment's status up to when its promotions and changes have been moved to the archive.

A report can then warn that it is incomplete for that period, even to a reader who may not read the audit trail. A
notice on every report would soon be ignored.
"""

from collections.abc import Iterable
from datetime import datetime

from lockflight.api.changerequest import ChangeRequest
from lockflight.api.environment import Environment, PrunedUntil
from lockflight.api.promotion import Promotion
from lockflight.policy.audit.retention.archived import ArchivedObjects
from lockflight.policy.releases.groups import ended_at


def pruned_until(environment: Environment, leaving: Iterable[ArchivedObjects]) -> PrunedUntil | None:
    """Return the environment's ``status.pruned``, which has to be written before these objects are deleted."""
    name, before, groups = environment.metadata.name, environment.status.pruned or PrunedUntil(), list(leaving)
    promotions = (p for each in groups for p in each.promotions if p.spec.environment_ref.name == name)
    changes = (c for each in groups for c in each.changes if name in c.spec.environments)
    after = PrunedUntil(
        promotions_until=_latest(before.promotions_until, promotions),
        changes_until=_latest(before.changes_until, changes),
    )
    return after if after.promotions_until or after.changes_until else None


def _latest(before: datetime | None, objects: Iterable[Promotion | ChangeRequest]) -> datetime | None:
    times = (ended_at(each) or each.metadata.creation_timestamp for each in objects)
    return max(filter(None, (before, *times)), default=None)
