"""Finds the events for a change's history that did not happen to its own release, but still matter to approvers.

These are holds of its train, releases that left the group with which it was to go live ("companions"), and setbacks of
the earlier releases that it contains ("predecessors"). For a late fix, it also keeps the terms of the change for the
release that it replaces on the train (the "candidate").
"""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from datetime import datetime

from lockflight.api.changerequest import ChangeRequest
from lockflight.api.freezewindow import FreezeWindow
from lockflight.api.history import CandidateTerms, EventType, HistoryEvent
from lockflight.api.release import Release
from lockflight.api.release_record import AdverseEvent
from lockflight.api.releasecalendar import ReleaseCalendar
from lockflight.policy.calendar.on_train import is_drop, place_of, stops_in_force
from lockflight.policy.changes.adverse_events import is_about
from lockflight.policy.changes.background.collecting import bad_reviews, hold_event, stamped
from lockflight.policy.releases.builds import config_bases
from lockflight.policy.releases.failed_evidence import evidence_failures


def train_holds(
    release: Release, calendar: ReleaseCalendar, stops: Sequence[FreezeWindow], names: Sequence[str], now: datetime
) -> Iterator[HistoryEvent]:
    """The holds that keep the release and its train waiting. Raises like ``assign_train``."""
    for hold in place_of(release, calendar, now, stops, names).holds:
        yield HistoryEvent(
            type=EventType.HELD if hold.spec.applications else EventType.TRAIN_HELD,
            stack=release.metadata.namespace,
            release=release.metadata.name,
            train=hold.spec.train.name if hold.spec.train else None,
            at=hold.metadata.creation_timestamp,
            by=stamped(hold.metadata.creator),
            comment=hold.spec.reason,
        )


def former_companions(change: ChangeRequest) -> list[str]:
    """Return the releases that have left the change's group since its history was last written."""
    before = change.status.history.together if change.status.history else None
    return sorted({*(before or ())} - {change.spec.release, *(change.spec.together or ())})


def lost_companions(
    change: ChangeRequest, applications: Mapping[str, str], stops: Iterable[FreezeWindow], now: datetime
) -> Iterator[HistoryEvent]:
    """The ``former_companions`` for which no other version stands in. ``applications`` are by release."""
    remaining = {applications.get(name) for name in change.spec.together or ()} - {None}
    drops = {name: each for each in stops_in_force(stops) if is_drop(each) for name in each.spec.applications}
    for name in former_companions(change):
        if applications.get(name) not in remaining:
            drop = drops.get(applications.get(name, ""))
            yield HistoryEvent(
                type=EventType.LEFT_GROUP,
                stack=change.metadata.namespace,
                release=name,
                at=now,
                by=stamped(drop.metadata.creator if drop else change.metadata.last_editor),
                comment=drop.spec.reason if drop else None,
            )


def candidate_terms(change: ChangeRequest, candidate: str, others: Iterable[ChangeRequest]) -> CandidateTerms | None:
    """The terms of the latest change among ``others`` for the candidate, or those that a late fix has seen before."""
    stored = change.status.history.candidate if change.status.history else None
    stored = stored if stored is not None and stored.release == candidate else None
    own = (each for each in others if each.spec.release == candidate and not each.spec.removes)
    there = (each for each in own if set(each.spec.environments) & set(change.spec.environments))
    latest = max(
        there, key=lambda each: (each.spec.cancel is None, str(each.metadata.creation_timestamp)), default=None
    )
    if latest is None:
        return stored
    spec = latest.spec
    return CandidateTerms(
        release=candidate,
        change=latest.metadata.name,
        start=spec.schedule.start if spec.schedule else None,
        end=spec.schedule.end if spec.schedule else None,
        together=tuple(each for each in spec.together or () if each != candidate),
        strategy=spec.rollback_plan.strategy.value if spec.rollback_plan else None,
    )


def covered_versions(change: ChangeRequest, release: Release) -> set[str]:
    """The versions that the release brings besides its own."""
    stack = f"{release.metadata.namespace}/"
    covers = (each for each in change.status.covers if change.spec.release or each.environment.startswith(stack))
    return {version for each in covers for version in each.versions} - {release.spec.version}


def predecessor_setbacks(
    change: ChangeRequest,
    release: Release,
    siblings: Iterable[Release],
    events: Iterable[AdverseEvent],
    changes: Iterable[ChangeRequest],
) -> Iterator[HistoryEvent]:
    """Yield the rejections, failures, and holds of the earlier releases that this one contains.

    ``events`` are those of its application, and ``changes`` those of the earlier releases. Failed tests are left out:
    among hundreds of builds some always fail, and this release has to pass the same tests itself. There are two
    exceptions: the failures of a late fix's candidate, which are why it is late, and the failed evidence of a Config
    release's base, which is the same build.
    """
    candidate = change.spec.replaces.release if change.spec.replaces else None
    covered, stack = covered_versions(change, release), release.metadata.namespace
    siblings = tuple(siblings)
    for each in events:
        if each.lifted or is_about(each, release):
            continue
        earlier = next((sibling for sibling in reversed(siblings) if is_about(each, sibling)), None)
        name = earlier.metadata.name if earlier else each.event.release or ""
        # Of a release that was deleted, only the name tells the version.
        version = earlier.spec.version if earlier else name.removeprefix(f"{each.application}-")
        if version not in covered or (each.is_routine and name != candidate):
            continue
        event = each.event.with_fields(stack=stack, release=name, plan_digest=None)
        if event.type is EventType.REJECTED:
            # It may have been put on record before its change had a time for it.
            yield event.with_fields(type=EventType.PREDECESSOR_REJECTED, at=event.at or each.at)
        else:
            yield event.with_fields(predecessor=True)
    bases = [each.metadata.name for each in config_bases(release, {each.metadata.name: each for each in siblings})]
    others = [review for each in changes for review in bad_reviews(each)]
    for earlier in (each for each in siblings if each.spec.version in covered):
        others += [hold_event(earlier, earlier.hold)] if earlier.hold else []
        for failure in evidence_failures(earlier) if earlier.metadata.name in (candidate, *bases) else ():
            failed = HistoryEvent(type=EventType.FAILED, stack=stack, release=earlier.metadata.name)
            others.append(failed.with_fields(comment=f"evidence {failure.type}, says {failure.by or 'its build'}"))
    yield from (each.with_fields(predecessor=True) for each in others)
