"""Passes a change's "pauses" on to the other changes of its release: its hold, unmet conditions, and open deferrals.

Each of them says "not yet". Raising another change must not be a way around that, so a pause belongs to the release,
and lasts until somebody ends it by name. A change shows its pauses as adverse events, which the audit trail keeps when
the change is canceled or deleted. Every other change for that release and environment inherits them in its status, and
so do the changes for its Config releases and its late fixes. People end them there as they would end the change's own,
which "lifts" the event for all changes. Only the hold of a change that is still open has to be ended in that change.
"""

from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from datetime import datetime
from typing import Final

from lockflight.api import reasons
from lockflight.api.change_records import REQUESTER as REQUESTER_ROLE
from lockflight.api.changerequest import ChangePhase, ChangeRequest
from lockflight.api.common import ChangeType
from lockflight.api.history import EventType, HistoryEvent
from lockflight.api.next_steps import REQUESTER, NextStep, StepAction, StepObject
from lockflight.api.pauses import FIRST_INHERITED, MAX_INHERITED, InheritedPause
from lockflight.api.promotion import Action, Promotion
from lockflight.api.release import Release
from lockflight.api.release_record import AdverseEvent
from lockflight.api.routes import Replacement, RouteKind
from lockflight.policy.approvals.answers import all_deferrals, answers_to, inherited_holds, open_deferrals
from lockflight.policy.approvals.conditions import enforced_conditions
from lockflight.policy.changes.background.collecting import event_in_change, stamped
from lockflight.policy.common.kubectl import append_command
from lockflight.policy.common.steps import name_of, patch_spec, step
from lockflight.policy.common.verdicts import Verdict, waiting
from lockflight.policy.releases.builds import config_bases
from lockflight.policy.releases.routes.status import earlier_candidates

PAUSES: Final = (EventType.HELD, EventType.CONDITION, EventType.DEFERRED)

_AsAdverse = Callable[[ChangeRequest, HistoryEvent, int | None], AdverseEvent]


# What a change shows


def pause_events(change: ChangeRequest, release: Release, adverse: _AsAdverse) -> Iterator[AdverseEvent]:
    """Yield the change's own pauses, lifted or not, and for each inherited one whether it was ended in this change.

    Canceling a change lifts nothing. ``adverse`` builds the adverse event from a pause and its index in
    ``status.approvals``, which tells pauses of one type apart.
    """
    for event, index, state in (*_own_hold(change), *_own_conditions(change), *_own_deferrals(change)):
        yield adverse(change, event, index).with_fields(at=_ended_at(change), **state)
    latest = {each.id: each for each in change.status.inherited_pauses or () if not each.lapsed}
    for each in latest.values():
        if each.stack == release.metadata.namespace:
            person, event = _ended_by(change, each), event_in_change(change, each.type)
            word = {"lifted": person is not None, "lifted_by": person, "lifted_in": change.metadata.uid}
            yield adverse(change, event, None).with_fields(id=each.id, **word)


_Shown = Iterator[tuple[HistoryEvent, int | None, dict[str, object]]]


def _own_hold(change: ChangeRequest) -> _Shown:
    """Yield the change's hold, or its end: an edited change without a hold may have had one."""
    hold, meta = change.spec.hold, change.metadata
    if hold is None and meta.generation <= 1:
        return
    event = event_in_change(change, EventType.HELD)
    if hold is not None:
        is_moot = change.status.phase is ChangePhase.CLOSED and is_carried_out(change)
        state = {"lifted": is_moot, "open_in": None if is_past_its_use(change) else meta.namespace}
        yield event.with_fields(comment=hold.reason), None, dict(state)
    else:
        # The hold has ended. Who ended it is only known if exactly one edit was made since the status showed it.
        is_only_edit = has_unseen_end_of_hold(change) and change.status.observed_generation == meta.generation - 1
        yield event, None, {"lifted": True, "lifted_by": stamped(meta.last_editor) if is_only_edit else None}


def has_unseen_end_of_hold(change: ChangeRequest) -> bool:
    """Whether its status still shows a hold of its own that an edit has ended since."""
    history, name = change.status.history, change.metadata.name
    holds = (each for each in (history.events if history else ()) if each.type is EventType.HELD)
    return change.spec.hold is None and any(each.change == name and not each.ended for each in holds)


def _own_conditions(change: ChangeRequest) -> _Shown:
    status = change.status
    ended_by = {each.index: each.ended_by for each in status.approval_conditions or ()}
    unmet = {each.index for each in status.unmet_conditions or ()}
    for index, text in enforced_conditions(change).items():
        entry, person = status.approvals[index], ended_by.get(index)
        # Before version 0.6.0, the status did not say whether a later entry had ended a condition. If it might have,
        # yield nothing, so that the audit trail decides.
        if index in ended_by or index in unmet or all(e.role != entry.role for e in status.approvals[index + 1 :]):
            said = {"role": entry.role, "comment": text, "by": entry.on_behalf_of or entry.by, "deputy": entry.deputy}
            event = event_in_change(change, EventType.CONDITION).with_fields(**said)
            yield event, index, {"lifted": person is not None, "lifted_by": person}


def _own_deferrals(change: ChangeRequest) -> _Shown:
    """Yield the change's deferrals. One after the deployment, such as of a ratification, counts as lifted."""
    for each in (each for each in all_deferrals(change) if each.change is None):
        said = {"role": each.entry.role, "comment": each.entry.comment, "by": each.by, "deputy": each.entry.deputy}
        state = {"lifted": each.ended_by is not None or is_carried_out(change), "lifted_by": each.ended_by}
        yield event_in_change(change, EventType.DEFERRED).with_fields(**said), each.index, dict(state)


def _ended_by(change: ChangeRequest, pause: InheritedPause) -> str | None:
    """Who has ended an inherited pause in this change."""
    if pause.type is EventType.HELD:
        return next((each.by for each in answers_to(change, pause.number)), None)
    conditions = (each.ended_by for each in change.status.approval_conditions or () if each.index == pause.number)
    deferrals = (each.ended_by for each in all_deferrals(change) if each.index == pause.number)
    return next(conditions if pause.type is EventType.CONDITION else deferrals, None)


def _ended_at(change: ChangeRequest) -> datetime | None:
    """Return when an ended change last moved, to date its pauses if an older operator recorded no time for them."""
    has_ended = change.status.has_ended
    return max((each.last_transition_time for each in change.status.conditions if has_ended), default=None)


def is_past_its_use(change: ChangeRequest) -> bool:
    """Whether the change was canceled, has ended, or only awaits its review."""
    phase = change.status.phase
    return change.spec.cancel is not None or (phase is not None and (phase.ended or phase is ChangePhase.REVIEW))


def is_carried_out(change: ChangeRequest) -> bool:
    """Whether its deployment has succeeded in all its environments, and for a bulk change in all its stacks."""
    stacks = [f"{each.stack}/" for each in change.spec.releases or ()] or [""]
    finished = {use.environment for use in change.status.used_by if use.finished}
    return all(f"{stack}{name}" in finished for stack in stacks for name in _environments(change))


def is_planned_work(change: ChangeRequest) -> bool:
    """Whether the change has yet to be carried out, and is neither an emergency nor, by its status, a rollback."""
    is_rollback = change.status.route is not None and change.status.route.kind is RouteKind.ROLLBACK
    return not (change.spec.type is ChangeType.EMERGENCY or is_rollback or is_carried_out(change))


def _environments(change: ChangeRequest) -> list[str]:
    """Return the names of the change's environments, without the stack that a bulk change puts before them."""
    return list(dict.fromkeys(name.rpartition("/")[2] for name in change.spec.environments))


# What all changes of a release show together


def with_ends_elsewhere(recorded: Mapping[str, AdverseEvent], shown: Iterable[AdverseEvent]) -> list[AdverseEvent]:
    """Return the events that changes show now, each pause once, and lifted if any change has ended it.

    For example, change A was deferred and canceled, and change B inherits the deferral. An answer in B lifts A's event,
    with B's UID in ``lifted_in``. ``words`` are such statements of changes about inherited pauses. ``recorded`` are the
    events in the audit trail: an end that is recorded there stays, even after B is deleted.
    """
    shown = list(shown)
    words = [each for each in shown if each.lifted_in is not None]
    events = [each for each in shown if each.lifted_in is None]
    without_source = {each.id for each in words if each.id in recorded} - {each.id for each in events}

    def end_of(key: str) -> AdverseEvent | None:
        known, own = recorded.get(key), [each for each in words if each.id == key]
        if known is not None and known.lifted_in and all(each.lifted_in != known.lifted_in for each in own):
            return known
        return next((each for each in own if each.lifted), None)

    remembered = (recorded[key] for key in sorted(without_source))
    events += (e.with_fields(lifted=False, lifted_by=None, lifted_in=None) if e.lifted_in else e for e in remembered)
    return [
        each.with_fields(lifted=True, lifted_by=end.lifted_by, lifted_in=end.lifted_in)
        if not (each.lifted or each.open_in) and (end := end_of(each.id))
        else each
        for each in events
    ]


def with_open_holds(events: Mapping[str, AdverseEvent], shown: Iterable[AdverseEvent]) -> dict[str, AdverseEvent]:
    """Return ``events`` with each open change's hold moved to the digest that its release has now."""
    held = (each for each in shown if each.open_in)
    current = {each.id: {name: getattr(each, name) for name in ("open_in", "release_digest", "build")} for each in held}
    return {key: each.with_fields(**current[key]) if key in current else each for key, each in events.items()}


# What a release inherits


def forerunners(release: Release, wanted: Replacement | None, releases: Mapping[str, Release]) -> list[Release]:
    """Return the releases whose pauses this one inherits: the bases of a Config release, and what a late fix replaces.

    ``wanted`` is the place on a train that its change asks for. Any other later build inherits nothing.
    """
    bases = config_bases(release, releases)
    places = [
        (release, wanted),
        *((each, each.status.route.replaces) for each in (release, *bases) if each.status.route),
    ]
    candidates = [each for fix, place in places if place for each in earlier_candidates(fix, place, releases)]
    found = (*bases, *candidates, *(base for each in candidates for base in config_bases(each, releases)))
    return list({each.metadata.name: each for each in found if each.status.digest}.values())


def passed_on_by(forerunner: Release, events: Iterable[AdverseEvent]) -> Iterator[AdverseEvent]:
    """Yield the pauses among a forerunner's events, except where it is live: new values bring it no further there."""
    live = {each.name for each in forerunner.status.environments if each.verified_at and not each.rolled_back_at}
    for each in events:
        environments = tuple(name for name in each.environments if name not in live)
        if each.event.type in PAUSES and environments:
            yield each.with_fields(environments=environments)


# What a change inherits


def with_inherited_pauses(
    change: ChangeRequest, events: Mapping[str, Sequence[AdverseEvent]], promotions: Iterable[Promotion]
) -> ChangeRequest:
    """The change with the pauses of other changes in its status.

    ``events`` are all that stand, by stack, and ``promotions`` those of its releases.
    """
    if change.spec.type is ChangeType.EMERGENCY or is_past_its_use(change) or is_carried_out(change):
        return change
    if any(_rolls_back_under(each, change) for each in promotions):
        events = dict.fromkeys(events, ())
    standing = {each.id for stack in events for each in events[stack]}
    # A pause that somebody has ended in this change stays listed, because a confirmation can stop counting.
    confirmed = {number for entry in change.status.approvals for number in entry.confirms or ()}

    def is_gone(pause: InheritedPause) -> bool:
        is_ended_here = pause.number in confirmed or _ended_by(change, pause) is not None
        return pause.stack in events and pause.id not in standing and not is_ended_here

    known = (p.with_fields(lapsed=True) if is_gone(p) else p for p in change.status.inherited_pauses or ())
    return _with_pauses(change, _joined(change, list(known), events)[:MAX_INHERITED])


def _rolls_back_under(promotion: Promotion, change: ChangeRequest) -> bool:
    """Whether the promotion is an open rollback under the change. The change itself does not say that it is for one."""
    spec, ref = promotion.spec, promotion.spec.change_request_ref
    is_under = ref.name == change.metadata.name if ref else spec.environment_ref.name in change.spec.environments
    return spec.action is Action.ROLLBACK and is_under and not promotion.status.has_ended


def as_it_stops(change: ChangeRequest, stack: str, environment: str, events: Sequence[AdverseEvent]) -> ChangeRequest:
    """Return the change with only the inherited pauses for that environment, also those not yet in its status."""
    pauses = _joined(change, change.status.inherited_pauses or (), {stack: events})
    return _with_pauses(change, [each for each in pauses if each.stack == stack and environment in each.environments])


def without_inherited_pauses(change: ChangeRequest) -> ChangeRequest:
    """The change as an emergency or a rollback sees it."""
    return _with_pauses(change, ())


def _with_pauses(change: ChangeRequest, pauses: Sequence[InheritedPause]) -> ChangeRequest:
    return change.with_fields(status=change.status.with_fields(inherited_pauses=tuple(pauses) or None))


def _joined(
    change: ChangeRequest, known: Sequence[InheritedPause], events: Mapping[str, Sequence[AdverseEvent]]
) -> list[InheritedPause]:
    """Return the ``known`` pauses plus new ones from ``events``. A pause that returns has to be ended again."""
    pauses = {each.number: each for each in known}
    for stack, adverse in ((name, each) for name in events for each in events[name]):
        event = adverse.event
        environments = tuple(name for name in _environments(change) if name in adverse.environments)
        if event.type not in PAUSES or adverse.source_uid == change.metadata.uid or change.spec.removes:
            continue
        last = next((each for each in reversed(pauses.values()) if each.id == adverse.id), None)
        is_held_anew = last is not None and adverse.open_in is not None and _ended_by(change, last) is not None
        if last is not None and not last.lapsed and not is_held_anew:
            pauses[last.number] = last.with_fields(environments=environments, open_in=adverse.open_in)
        elif environments:
            number = FIRST_INHERITED + len(pauses)
            pauses[number] = InheritedPause.model_validate(
                {
                    "number": number,
                    "id": adverse.id,
                    "type": event.type,
                    "stack": stack,
                    "environments": environments,
                    "change": event.change or "?",
                    "role": event.role,
                    "by": event.by,
                    "text": event.comment,
                    "earlierApprovals": len(change.status.approvals),
                    "openIn": adverse.open_in,
                }
            )
    return list(pauses.values())


# The wait for the deferrals of a change and for the holds that it has inherited, and the steps that end them.


def held_or_deferred(change: ChangeRequest) -> Verdict | None:
    """The verdict on planned work under a change that has inherited a hold, or has an open deferral."""
    holds, answers = list(inherited_hold_steps(change)), list(answer_steps(change))
    if not (holds or answers):
        return None
    causes = [f"{each.why}" for each in holds]
    causes += [f"change {change.metadata.name} waits for an answer ({each.why})" for each in answers]
    reason = reasons.OTHER_CHANGE_HELD if holds else reasons.CHANGE_DEFERRED
    return waiting(reason, "; ".join(causes), *holds, *answers)


def unhold_step(change: ChangeRequest | StepObject, why: str) -> NextStep:
    """Return the step that ends the change's own hold."""
    held = name_of(change)
    return step(
        StepAction.UNHOLD,
        REQUESTER,
        f"end the hold of change {held.name}, once its cause is settled",
        held,
        why=why,
        command=f"lockflight -n {held.namespace} change unhold {held.name}",
        kubectl=patch_spec(held, {"hold": None}),
    )


def inherited_hold_steps(change: ChangeRequest) -> Iterator[NextStep]:
    """One step for each open change that is on hold, and one for the holds of all that have ended."""
    holds, meta = inherited_holds(change), change.metadata
    for each in (each for each in holds if each.open_in):
        twin = StepObject.model_construct(kind=change.kind, namespace=each.open_in or "", name=each.change)
        yield unhold_step(twin, f"change {meta.name} has inherited the hold of change {each.change} ({each.text})")
    if passed_on := [each for each in holds if not each.open_in]:
        causes = dict.fromkeys(f"change {each.change} ({each.text})" for each in passed_on)
        yield step(
            StepAction.UNHOLD,
            REQUESTER,
            f"end the hold that change {meta.name} has inherited, once its cause is settled",
            change,
            why=f"change {meta.name} has inherited the hold of {' and '.join(causes)}",
            command=f"lockflight -n {meta.namespace} change unhold {meta.name}",
            kubectl=_answering(change, [each.number for each in passed_on]),
        )


def answer_steps(change: ChangeRequest) -> Iterator[NextStep]:
    """The answer to all its open deferrals, if it has any."""
    if deferrals := open_deferrals(change):
        meta = change.metadata
        yield step(
            StepAction.SUBMIT,
            REQUESTER,
            f"answer the deferral of change {meta.name}",
            change,
            why="; ".join(dict.fromkeys(map(str, deferrals))),
            command=f"lockflight -n {meta.namespace} change answer {meta.name} --comment ANSWER",
            kubectl=_answering(change, [each.index for each in deferrals], comment="ANSWER"),
        )


def _answering(change: ChangeRequest, numbers: list[int], **more: str) -> str:
    entry = {"role": REQUESTER_ROLE, "generation": change.metadata.generation, "answers": numbers, **more}
    return append_command(change, "submissions", entry)
