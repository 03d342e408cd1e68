"""Decides whether an approved change covers a time in which a namespace's guard was open, and records that time.

The guard refuses writes by hand in a target namespace. An "opening" suspends it until a set time; the
``BreakGlassSession`` is the same period as the namespace shows it. An activity (a change without a release, such as a
failover exercise) can cover the opening, and then lists what people wrote meanwhile.
"""

from collections.abc import Iterable, Iterator
from datetime import datetime, timedelta
from typing import Final

from lockflight.api import reasons
from lockflight.api.address import namespace_in
from lockflight.api.changerequest import ChangeRequest
from lockflight.api.common import BREAK_GLASS_ANNOTATION, Manifest, find
from lockflight.api.environment import Environment
from lockflight.api.routine import MAX_OPENINGS, Opening, Write
from lockflight.policy.changes.unauthorized import finding_of
from lockflight.policy.common.digests import canonical_digest
from lockflight.policy.common.verdicts import format_utc
from lockflight.policy.targets.access.grants import until_text
from lockflight.policy.targets.access.guard import BreakGlassSession
from lockflight.policy.targets.drift.facts import ref_of
from lockflight.policy.targets.drift.field_managers import written_at
from lockflight.policy.targets.drift.manifest_comparison import Difference

_CLOCK_SKEW: Final = timedelta(minutes=1)
"""The operator's clock begins a schedule, and the API server's dates an opening."""


def why_not_covered(change: ChangeRequest, environment: Environment, namespace: str, until: datetime) -> str:
    """Why the change does not let the guard of a namespace be open until then; empty if it does."""
    name, spec = change.metadata.name, change.spec
    if spec.activity is None or spec.schedule is None:
        return f"change {name} is no activity"
    if environment.metadata.name not in spec.environments:
        return f"change {name} is not for environment {environment.metadata.name}"
    applications = spec.activity.applications
    targets = (namespace_in(environment.target_namespace(application)) for application in applications)
    if applications and namespace_in(namespace) not in targets:
        return f"change {name} affects only {', '.join(applications)}, which does not run in {namespace}"
    authorized = find(change.status.conditions, reasons.AUTHORIZED)
    if authorized is None or change.status.observed_generation != change.metadata.generation:
        return f"change {name} has not been checked since it was edited"
    if authorized.status != "True":
        return f"change {name} is not authorized ({authorized.message})"
    if until > spec.schedule.end:
        return f"the schedule of change {name} ends at {format_utc(spec.schedule.end)}"
    return ""


def was_opened_early(change: ChangeRequest, session: BreakGlassSession) -> bool:
    """Whether the session began before the schedule of the change. The operator may have been down since."""
    schedule = change.spec.schedule
    return schedule is not None and session.since is not None and session.since < schedule.start - _CLOCK_SKEW


def is_opening_of(opening: Opening, session: BreakGlassSession | None) -> bool:
    """Whether the opening is the record of this session."""
    return session is not None and opening.closed_at is None and has_times_of(opening, session)


def has_times_of(opening: Opening, session: BreakGlassSession) -> bool:
    """Whether the opening has the session's begin and end, even if it has been closed since."""
    return session.until == opening.until and session.since in (None, opening.since)


def latest_end(opening: Opening, openings: Iterable[Opening]) -> datetime:
    """Return the latest time at which an opening can have ended: as planned, or when the next of ``openings`` began."""
    return min([opening.until, *(each.since for each in openings if each.since > opening.since)])


def opening_key(opening: Opening) -> str:
    """Identifies an opening within its change."""
    return f"{opening.namespace}/{until_text(opening.since)}/{until_text(opening.until)}"


def with_opening(change: ChangeRequest, opening: Opening) -> tuple[Opening, ...]:
    """The openings of a change with this one added or replaced. The audit trail keeps those that do not fit."""
    openings = {opening_key(each): each for each in (*(change.status.openings or ()), opening)}
    return tuple(openings.values())[-MAX_OPENINGS:]


def write_of(difference: Difference) -> Write:
    """Convert a difference between the cluster and the release into a write that the activity has made."""
    # A field has another path in a pod than in its template.
    digest = canonical_digest(
        [str(difference.ref), difference.path.rpartition("/")[2], difference.what, difference.value]
    )
    finding = finding_of(difference)
    is_mark = bool(difference.by) and not difference.path
    return Write(
        object=finding.object,
        what="was changed" if is_mark else finding.what,
        changed_by=finding.by or None,
        difference=digest,
    )


def writes_between(objects: Iterable[Manifest], begin: datetime, end: datetime) -> Iterator[Write]:
    """The objects that others than the deployer and Kubernetes last wrote in that time, according to their metadata."""
    first, last = until_text(begin), until_text(end)
    for obj in objects:
        metadata = obj["metadata"]
        # A ReplicaSet inherits the mark of its Deployment.
        is_inherited = obj["kind"] == "ReplicaSet" and metadata.get("ownerReferences")
        by = None if is_inherited else (metadata.get("annotations") or {}).get(BREAK_GLASS_ANNOTATION)
        is_new = first <= metadata.get("creationTimestamp", "") <= last
        if first <= written_at(obj) <= last or (is_new and by):
            what = "was created" if is_new else "was changed"
            yield Write(object=str(ref_of(obj))[:512], what=what, changed_by=by[:253] if by else None)
