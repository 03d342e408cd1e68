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
from lockflight.policy.approvals.counted import had_approvals_at
from lockflight.policy.calendar.windows import FOREVER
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
    """Why the change does not let the guard of a namespace be open from now until then; empty if it does."""
    authorized = find(change.status.conditions, reasons.AUTHORIZED)
    problem = _why_not_meant(change, environment, namespace, until)
    if problem or authorized is None or authorized.status == "True":
        return problem
    return f"change {change.metadata.name} is not authorized ({authorized.message})"


def _why_not_meant(change: ChangeRequest, environment: Environment, namespace: str, until: datetime) -> str:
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
    if until > spec.schedule.end:
        return f"the schedule of change {name} ends at {format_utc(spec.schedule.end)}"
    return ""


def covered_opening(
    change: ChangeRequest, environment: Environment, namespace: str, session: BreakGlassSession, *, is_unwatched: bool
) -> bool:
    """Whether the change covered the session when that began. After an outage, it may have ended or begun since.

    With ``is_unwatched``, no operator ran then, so an edit or a no that was found afterward may have come first.
    """
    status, schedule, since = change.status, change.spec.schedule, session.since
    authorized = find(status.conditions, reasons.AUTHORIZED)
    if not (authorized and schedule and session.until) or _why_not_meant(change, environment, namespace, session.until):
        return False
    is_authorized, changed_at = authorized.status == "True", authorized.last_transition_time
    if since is None:
        return is_authorized
    seen = {each.index for each in status.observed if each.at <= since}
    later = (entry for index, entry in status.decisions.items() if index not in seen)
    if since < schedule.start - _CLOCK_SKEW or (is_unwatched and any(each.decision != "Approved" for each in later)):
        return False
    skew = timedelta() if is_unwatched else _CLOCK_SKEW
    freezes = (each for each in status.freezes if each.environment == environment.metadata.name)
    if any(each.start <= since < (each.end or FOREVER) - skew for each in freezes):
        return False
    if changed_at <= since + (skew if is_authorized else timedelta()):
        return is_authorized
    if not seen or not had_approvals_at(change, since):
        return False
    last = status.approvals[max(seen)]
    # A hold and a cancellation are edits, too, but they keep the plan.
    return last.generation == change.metadata.generation or (
        not is_unwatched and last.plan_digest == status.plan_digest
    )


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


def writes_during(objects: Iterable[Manifest], opening: Opening, end: datetime) -> Iterator[Write]:
    """The objects that others than the deployer and Kubernetes last wrote in an opening, according to their metadata.

    A marked object counts until ``end``, its latest end, because a permitted writer may have changed it again.
    """
    first, closed = until_text(opening.since), min(end, opening.ended_at or end)
    for obj in objects:
        metadata = obj["metadata"]
        # A ReplicaSet inherits the mark of its Deployment.
        is_inherited = obj["kind"] == "ReplicaSet" and metadata.get("ownerReferences")
        by = None if is_inherited else (metadata.get("annotations") or {}).get(BREAK_GLASS_ANNOTATION)
        last = until_text(end if by else closed)
        is_new = first <= metadata.get("creationTimestamp", "") <= last
        if first <= written_at(obj) <= last or (is_new and by):
            what = "was created" if is_new else "was changed"
            yield Write(object=str(ref_of(obj))[:512], what=what, changed_by=by[:253] if by else None)
