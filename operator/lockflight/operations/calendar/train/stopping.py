"""Lists what it would take to drop releases from a train, or to move the train, as the items of ``listing.py``.

A "late fix" is a release that replaces another one, the candidate, on the train after the cut-off.
"""

from collections.abc import Callable, Iterator, Sequence
from contextlib import suppress
from dataclasses import replace
from datetime import datetime
from functools import cache
from typing import Final

from lockflight.api.changerequest import ENDED, ChangeRequest
from lockflight.api.environment import Environment
from lockflight.api.in_force import as_written
from lockflight.api.kinds import CHANGE_REQUEST, PROMOTION, RELEASE_CALENDAR
from lockflight.api.release import Release
from lockflight.api.releasecalendar import MovedTrain, ReleaseCalendar
from lockflight.insight.calendar.train import Standing, TrainView
from lockflight.insight.calendar.train_move import Move, preview_move
from lockflight.operations.calendar.freezes import wall_clock
from lockflight.operations.calendar.train.holding import ensure_stop, not_live
from lockflight.operations.calendar.train.listing import Answers, Item, Member, Train
from lockflight.operations.changes.raising import cancel_change, edit_change
from lockflight.operations.common.errors import CliError, InputError
from lockflight.operations.common.objects import edit_by_name, get, parse, validated
from lockflight.operations.common.permissions import may
from lockflight.operations.promotions.promoting import abort_promotion
from lockflight.policy.approvals.rights import APPROVAL_ROLES, RELEASE_MANAGER
from lockflight.policy.calendar.times import YEARS, InvalidTime, parse_wall_time, wall_time_to_instant
from lockflight.policy.calendar.trains import trains
from lockflight.policy.common.kubectl import approve_edit_arguments
from lockflight.policy.releases.dependents import accepts, required_version
from lockflight.policy.releases.groups import can_wait_for_others, group_of, own_names
from lockflight.policy.rules.edits import rejection_of

_MAX_NAMED: Final = 3
"""Each release of a group has a row, so the names of a large group would fill the page."""
_NO_REVIEW: Final = "whoever edits these changes cannot review them: leave this drop to the team"


def to_drop(train: Train, _answers: Answers) -> Iterator[Item]:
    """Return an item for each release that is not in production yet, or that the changes of others wait for."""
    aboard = not_live(train)
    waiting = [*aboard, *(each for each in train.members if each.passenger.standing is Standing.DROPPED)]
    is_reviewer = cache(lambda stack: bool(may(train.in_namespace(stack), "review", APPROVAL_ROLES, RELEASE_MANAGER)))
    droppable = (each for each in train.members if each in waiting or _changes_that_wait_for(each))
    return (_drop(each, _dependents(each, aboard), is_reviewer) for each in droppable)


def _dependents(member: Member, waiting: Sequence[Member]) -> list[str]:
    """Return the waiting releases that require the member's application, in a version that production lacks."""
    store, stack, application = member.objects.store, member.app.namespace, member.release.spec.application
    others = [
        each
        for each in waiting
        if each.app.namespace == stack and required_version(each.release, application) is not None
    ]
    environments = (store.get(Environment, stack, name) for name in member.production if others)
    rows = (row for each in environments if each is not None for row in each.parts_of(application))
    running = [store.get(Release, stack, row.release) for row in rows] or [None]
    return [each.name for each in others if not all(accepts(each.release, application, one) for one in running)]


def _changes_that_wait_for(member: Member) -> list[tuple[ChangeRequest, frozenset[str]]]:
    """Return the unused changes of others that wait for the member in ``spec.together``, each with its group."""
    store, stack = member.objects.store, member.app.namespace
    names = _names_of(member)
    changes = [each for each in store.list(ChangeRequest, stack) if each.is_open and can_wait_for_others(each)]
    used = [each for each in changes if each.status.used_by]
    groups = (
        (
            each,
            group_of(
                [each.spec.release, *([each.spec.replaces.release] if each.spec.replaces else ())],
                each.spec.together or (),
                used,
            ),
        )
        for each in changes
        if not each.status.used_by and not _takes_the_place(each, names)
    )
    return [(change, group) for change, group in groups if group & names]


def _takes_the_place(change: ChangeRequest, names: frozenset[str]) -> bool:
    """Whether the change is for one of these releases, or for a late fix of one, even an unapproved fix."""
    replaces = change.spec.replaces
    return change.spec.release in names or (replaces is not None and replaces.release in names)


def _names_of(member: Member) -> frozenset[str]:
    return own_names(
        member.release, member.objects.store.siblings(member.app.namespace, member.release.spec.application)
    )


def _drop(member: Member, dependents: Sequence[str], is_reviewer: Callable[[str], bool]) -> Item:
    """Return the item that takes a service off the train, with the effects that people confirm and the action itself.

    Besides the drop, it aborts the waiting promotions to production, cancels the unused changes, and takes the release
    out of its group, which would otherwise wait for it forever. Only what is still to be done is listed, so the command
    can be repeated.
    """
    app = member.app
    # A deployment that has begun is left to end, and a change that was used stays as its record.
    promotions = [
        each.metadata.name
        for each in member.promotions
        if each.spec.environment_ref.name in member.production
        and not (each.status.has_ended or each.spec.abort or each.status.execution)
    ]
    names, others = _names_of(member), _changes_that_wait_for(member)
    changes = [
        each.metadata.name
        for each in member.objects.store.list(ChangeRequest, app.namespace)
        if _takes_the_place(each, names) and not (each.status.phase in ENDED or each.spec.cancel or each.status.used_by)
    ]
    edited = [each.metadata.name for each, _ in others]
    # A large group would otherwise fill each row of the list with names.
    named = ", ".join(edited) if len(edited) <= _MAX_NAMED else f"{len(edited)} other changes"
    application, is_dropped = member.release.spec.application, member.passenger.standing is Standing.DROPPED
    effects = [
        *([] if is_dropped else [f"keep {application} off train {member.view.train.name}"]),
        *(f"abort promotion {name}" for name in promotions),
        *(f"cancel change {name}" for name in changes),
        *([f"take it out of the group in {named}, which then need new approvals"] if others else ()),
    ]
    if not effects:
        return replace(member.item(member.passenger.why), is_done=True)
    # A late fix loses its place with its change. What the train lists as dropped, and can take back, is the candidate.
    places = member.release.status.late_for if member.passenger.replaces else None
    candidate = places[-1].release if places else member.name

    def act(answers: Answers, _chosen: Sequence[Item]) -> str:
        # This comes first, so that nothing starts in between.
        ensure_stop(app, member.view, answers["reason"], applications=(application,), drop=True)
        for name in promotions:
            abort_promotion(app, name)
        for name in changes:
            cancel_change(app, name, answers["reason"])
        for shown, group in others:
            # Another release may just have been taken off.
            current = get(app, ChangeRequest, shown.metadata.name)
            # A change that has ended or was canceled meanwhile waits for nobody.
            if current.is_open:
                left = {current.spec.release, *(current.spec.together or group)} - names
                # With the current spec, another's edit is no conflict. An unseen approval still is.
                edit_change(app, shown.with_fields(spec=current.spec), {"together": sorted(left)})
        return "dropped; it is offered for the next train"

    # The rights are checked beforehand, so that nobody is refused after half of a drop.
    edited_kinds = ((PROMOTION, promotions), (CHANGE_REQUEST, changes or others))
    rights = tuple(("patch", kind.plural) for kind, objects in edited_kinds if objects)
    basis = (member.release.metadata.uid, *edited)
    warnings = (
        *(f"{name} requires it, and cannot leave without it" for name in dependents),
        # Whoever edits a change cannot review it afterward.
        *([_NO_REVIEW] if others and is_reviewer(app.namespace) else ()),
    )
    return replace(member.item(", ".join(effects), candidate), act=act, rights=rights, basis=basis, warnings=warnings)


def to_move(train: Train, answers: Answers) -> Iterator[Item]:
    """Return an item that moves the train of each calendar. Raises InputError."""
    try:
        to = parse_wall_time(answers["to"])
    except InvalidTime as error:
        msg = f"{answers['to']!r} is not a date and time: write one such as 2027-03-02T09:00"
        raise InputError(msg, field="to") from error
    if to.year not in YEARS[1:-1]:
        msg = f"the year {to.year} is not possible"
        raise InputError(msg, field="to")
    return (_move(train, view, to, answers.get("reason") or "WHY") for view in train.views)


def _left_out_by_schedule(members: Sequence[Member], move: Move) -> Iterator[str]:
    """Warn of changes whose own schedule lies outside the train's new time. The others follow the train."""
    names = [
        f"{change.metadata.namespace}/{change.metadata.name}"
        for member in members
        for change in member.changes
        if change.is_open and not change.status.used_by and (schedule := change.spec.schedule) is not None
        if schedule.end <= move.period.start or move.period.end <= schedule.start
    ]
    if names:
        yield f"these changes have a schedule of their own outside of its time, and need an edit: {', '.join(names)}"


def _unknown_moves(calendar: ReleaseCalendar, now: datetime) -> Iterator[MovedTrain]:
    for version in (calendar, as_written(calendar)):
        # The preview of the move says what is wrong with an invalid version.
        with suppress(InvalidTime):
            yield from trains(version).unknown_moves(now)


def _move(whole: Train, view: TrainView, to: datetime, reason: str) -> Item:
    app = whole.in_namespace(view.calendar.partition("/")[0])
    name, train = view.calendar.partition("/")[2], view.train
    item = Item(stack=app.namespace, name=name, text="", page=("rules", app.namespace, RELEASE_CALENDAR.plural, name))
    manifest = app.api.get(RELEASE_CALENDAR, app.namespace, name)
    # An edit that still waits for approval is kept, but moves that were rejected are not asked for again.
    in_force = parse(app, ReleaseCalendar, manifest)
    calendar, rejection = as_written(in_force), rejection_of(in_force)
    before = (in_force if rejection else calendar).spec.moved_trains
    earlier = next((each for each in before if each.name == train.name), None)
    # An entry for the same time whose name is no train was meant for this one.
    misspelled = [each for each in _unknown_moves(in_force, app.now()) if parse_wall_time(each.production) == to]
    if earlier is not None and parse_wall_time(earlier.production) == to and set(before).isdisjoint(misspelled):
        return replace(item, text=view.unapproved or f"train {train.name} is moved to that time", is_done=True)
    if wall_time_to_instant(to, view.zone) <= app.now():
        return replace(item, text=f"{to:%Y-%m-%d %H:%M} has passed in {view.zone.key}: choose a later time")
    # Dates that have passed are pinned. If they moved along, later releases would board, and UAT would close again.
    passed = {"cutOff": train.cut_off, "candidate": train.candidate}
    kept = {key: wall_clock(time.astimezone(view.zone)) for key, time in passed.items() if time <= app.now()}

    def moves(reason: str) -> tuple[MovedTrain, ...]:
        move = validated(MovedTrain, {"name": train.name, "production": wall_clock(to), "reason": reason, **kept})
        return (*(each for each in before if each is not earlier and each not in misspelled), move)

    try:
        moved = calendar.with_fields(spec=calendar.spec.with_fields(moved_trains=moves(reason)))
        preview = preview_move(in_force, moved, train.name, view.freezes, app.now())
    except InvalidTime as error:
        return replace(item, text=str(error))
    if preview is None:
        return replace(item, text=f"the calendar has no train {train.name} anymore, because its cadence was changed")
    if rejection is not None and moved.spec.moved_trains == calendar.spec.moved_trains:
        text = f"{rejection.by} has rejected this move, so the train keeps its time: to ask again, give another reason"
        return replace(item, text=text, is_done=True)

    def act(answers: Answers, _chosen: Sequence[Item]) -> str:
        current = app.api.get(RELEASE_CALENDAR, app.namespace, name)
        if current["metadata"].get("generation") != manifest["metadata"].get("generation"):
            msg = "somebody has just edited the calendar: look again"
            raise CliError(msg)
        edited = edit_by_name(
            app, RELEASE_CALENDAR, current, {"movedTrains": [each.dump() for each in moves(answers["reason"])]}
        )
        if calendar.status.plan_digest is None:
            return "moved"
        held = "; until they decide, it is held" if preview.period.start > train.production else ""
        approval = app.command(approve_edit_arguments(parse(app, ReleaseCalendar, edited)))
        return f"it moves once others have run {approval}{held}"

    times = f"from {train.production.astimezone(view.zone):%a %Y-%m-%d %H:%M} to {to:%a %Y-%m-%d %H:%M}"
    text = f"move train {train.name} {times} ({view.zone.key}), for all stacks that follow this calendar"
    scheduled = _left_out_by_schedule([each for each in whole.members if each.view is view], preview)
    # Conflicts are warnings, not topics: a topic would deselect the item, and a script would skip the move.
    conflicts = (*preview.conflicts, *scheduled)
    warnings = (*filter(None, [view.unapproved]), *conflicts)
    basis = calendar.metadata.uid, calendar.metadata.generation, *conflicts
    return replace(item, text=text, act=act, warnings=warnings, basis=basis, move=preview)
