"""Lists what it would take to put a train on hold, or to end the hold, as the items of ``listing.py``.

The hold (a "stop") is a FreezeWindow with ``spec.train``. So besides its releases, each stack has an item for the train
itself, which stands for everything that joins it later.
"""

import re
from collections import Counter
from collections.abc import Iterator, Sequence
from dataclasses import replace
from typing import Final

from lockflight.api.freezewindow import FreezeWindow, FreezeWindowSpec
from lockflight.api.kinds import FREEZE_WINDOW, RELEASE
from lockflight.insight.calendar.train import Standing, TrainView
from lockflight.operations.calendar.freezes import END_OF_HOLD, hold_release, let_go, wall_clock
from lockflight.operations.calendar.train.listing import Answers, Item, Member, Train
from lockflight.operations.calendar.train.topics import objections_to
from lockflight.operations.common.objects import create, edit_by_name, list_all, parse, validated
from lockflight.operations.common.session import Session
from lockflight.policy.calendar.on_train import describe_stop, is_drop, lift_command, stops_in_force
from lockflight.policy.common.object_names import numbered

_WAITING: Final = (Standing.READY, Standing.ON_TRACK, Standing.AT_RISK)
_STOPPABLE: Final = (*_WAITING, Standing.MISSED)
_MAX_NAME: Final = 56
"""Leaves room for a number."""


def not_live(train: Train) -> list[Member]:
    """The releases that may still start in a production environment with this train."""
    passengers = (each for view in train.views for each in view.passengers)
    waiting = {(each.stack, each.release) for each in passengers if each.standing in _WAITING}
    return [each for each in train.members if (each.app.namespace, each.name) in waiting]


def ensure_stop(
    app: Session,
    view: TrainView,
    reason: str,
    *,
    applications: Sequence[str] = (),
    excluded: Sequence[str] = (),
    drop: bool = False,
) -> None:
    """Hold the train in the session's stack, or drop applications from it. Raises CliError and InputError."""
    # The planned day stays the same however often the train is moved.
    start = wall_clock((view.planned_start or view.train.production).astimezone(view.zone))
    train = {"name": view.train.name, "excluded": sorted(excluded) or None, "drop": drop or None}
    fields = {"reason": reason, "timeZone": view.zone.key, "start": start, "applications": applications, "train": train}
    spec = validated(FreezeWindowSpec, fields)
    existing = list_all(app, FreezeWindow, app.namespace)
    if any(each.spec.with_fields(reason=spec.reason).dump() == spec.dump() for each in stops_in_force(existing)):
        return
    words = ("drop" if drop else "hold", view.train.name, *applications)
    name = re.sub(r"[^a-z0-9]+", "-", "-".join(words).lower())[:_MAX_NAME].strip("-")
    create(app, FreezeWindow, numbered(name, {each.metadata.name for each in existing}), spec.dump())


def to_hold(train: Train, _answers: Answers) -> Iterator[Item]:
    """Yield an item for each release that is not in production yet, and one for the train itself.

    The items have no ``basis``, because a hold is still wanted if a release has changed in the meantime.
    """
    waiting = not_live(train)
    for view in train.views:
        for stack in view.stacks:
            members = [each for each in train.members if each.view is view and each.app.namespace == stack]
            yield from _hold_in_stack(train.in_namespace(stack), view, [each for each in members if each in waiting])
            yield from (_too_late(each) for each in members if each.passenger.standing is Standing.DEPLOYING)


def _hold_in_stack(app: Session, view: TrainView, members: Sequence[Member]) -> Iterator[Item]:
    name = view.train.name
    text = f"put train {name} on hold, with everything that joins it later"
    whole = Item(stack=app.namespace, name=f"train-{name}", text=text, page=("trains",))
    held = {each: next((stop for stop in each.passenger.stops if stop in view.stops), None) for each in members}

    def hold_whole(answers: Answers, chosen: Sequence[Item]) -> str:
        wanted = {each.application for each in chosen if each.stack == app.namespace}
        free = {each.release.spec.application for each in members if held[each] is None}
        ensure_stop(app, view, answers["reason"], excluded=list(free - wanted))
        return "put on hold"

    def item_of(member: Member) -> Item:
        def act(answers: Answers, chosen: Sequence[Item]) -> str:
            if any(each.key == whole.key for each in chosen):
                return hold_whole(answers, chosen)
            ensure_stop(app, view, answers["reason"], applications=(member.release.spec.application,))
            return "put on hold"

        if (stop := held[member]) is not None:
            return replace(member.item(describe_stop(stop)), is_done=True)
        return replace(member.item("put on hold"), act=act)

    yield from map(item_of, members)
    if existing := next((each for each in _stops_of(app, view) if not each.spec.applications), None):
        yield replace(whole, text=describe_stop(existing), is_done=True)
    elif view.now >= view.train.production_until:
        yield replace(whole, text=f"the time of train {name} is over: without --train, the next one is held")
    else:
        yield replace(whole, act=hold_whole)


def _too_late(member: Member) -> Item:
    promotion = member.passenger.promotion or member.promotions[-1]
    command = member.app.command(f"abort {promotion.metadata.name}")
    return member.item(f"it is being deployed: to stop that and undo it, run {command}")


def _stops_of(app: Session, view: TrainView) -> list[FreezeWindow]:
    """The holds of the train and the drops from it that count in the session's stack."""
    return [each for each in view.stops if each.metadata.namespace in (app.namespace, app.root)]


def to_unhold(train: Train, _answers: Answers) -> Iterator[Item]:
    """Yield an item for each release that is not in production, and for each hold that covers more than those."""
    members = [each for each in train.members if each.passenger.standing in _STOPPABLE or each.passenger.stops]
    stops = {stop.metadata.uid: stop for view in train.views for stop in view.stops}
    stops |= {stop.metadata.uid: stop for each in members for stop in each.passenger.stops}
    whole = [each for each in stops.values() if not each.spec.applications]
    usual = {each.spec.reason for each in whole} or _usual_reason(members)
    yield from (_unhold(each, members, usual) for each in members)
    for stop in stops.values():
        if stop in whole or not any(stop in each.passenger.stops for each in members):
            yield _end(train.in_namespace(stop.metadata.namespace), stop, members)


def _reasons(member: Member) -> set[str]:
    own = [member.release.hold.reason] if member.release.hold else []
    return {*own, *(each.spec.reason for each in member.passenger.stops)}


def _usual_reason(members: Sequence[Member]) -> set[str]:
    """Return the most common reason of the holds, if one stands out. Releases that were held together share it."""
    reasons = Counter(reason for each in members for reason in _reasons(each))
    (usual, count), *others = reasons.most_common(2) or [("", 0)]
    return {usual} if count > 1 and all(other < count for _, other in others) else set()


def _unhold(member: Member, members: Sequence[Member], usual_reasons: set[str]) -> Item:
    app, stops, reasons = member.app, member.passenger.stops, _reasons(member)
    is_dropped = member.passenger.standing is Standing.DROPPED
    if not reasons:
        return replace(member.item("is not on hold"), is_done=True)
    # Whoever takes a drop back does not mean the holds, which others may have set.
    stops = tuple(filter(is_drop, stops)) if is_dropped else stops
    if for_all := next((each for each in stops if each.metadata.namespace != app.namespace), None):
        return member.item(_for_all_stacks(for_all))

    def act(_answers: Answers, chosen: Sequence[Item]) -> str:
        if not is_dropped:
            hold_release(app, member.name, None)
        for stop in stops:
            if _is_among(stop, chosen):
                _end_for_chosen(app, stop, members, chosen)
            else:
                let_go(app, stop, member.release.spec.application)
        return f"the drop is taken back{_remaining_holds(member, chosen)}" if is_dropped else "the hold has ended"

    own_reason = ["was held for a reason of its own"] if reasons - usual_reasons else []
    topics = (*([member.passenger.why] if is_dropped else own_reason), *objections_to(member))
    text = "take the drop back" if is_dropped else f"end the hold: {'; '.join(sorted(reasons))}"
    basis = (member.release.metadata.uid, member.release.metadata.generation, *(each.metadata.uid for each in stops))
    rights = (("patch", RELEASE.plural),) if member.release.hold and not is_dropped else ()
    return replace(member.item(text), act=act, topics=topics, basis=basis, rights=rights)


def _is_among(stop: FreezeWindow, chosen: Sequence[Item]) -> bool:
    return any((each.stack, each.name) == (stop.metadata.namespace, stop.metadata.name) for each in chosen)


def _remaining_holds(member: Member, chosen: Sequence[Item]) -> str:
    own = [member.release.hold.reason] if member.release.hold else []
    of_train = (each for each in member.passenger.stops if not is_drop(each) and not _is_among(each, chosen))
    holds = [*own, *map(describe_stop, of_train)]
    return f"; it stays on hold: {'; '.join(holds)}" if holds else ""


def _for_all_stacks(stop: FreezeWindow) -> str:
    return f"{describe_stop(stop)}; that is for all stacks, so they or the CAB have to run {lift_command(stop)}"


def _end(app: Session, stop: FreezeWindow, members: Sequence[Member]) -> Item:
    name, page = stop.metadata.name, ("rules", app.namespace, FREEZE_WINDOW.plural, stop.metadata.name)
    item = Item(stack=app.namespace, name=name, text=f"end this: {describe_stop(stop)}", page=page)
    if app.namespace == app.root:
        return replace(item, text=_for_all_stacks(stop))

    def act(_answers: Answers, chosen: Sequence[Item]) -> str:
        kept = _end_for_chosen(app, stop, members, chosen)
        return f"the hold has ended, except for {', '.join(kept)}" if kept else "the hold has ended"

    topics = ("it is only for applications that have no release on the train",) if stop.spec.applications else ()
    return replace(item, act=act, topics=topics, basis=(stop.metadata.uid,))


def _end_for_chosen(app: Session, stop: FreezeWindow, members: Sequence[Member], chosen: Sequence[Item]) -> list[str]:
    """End a hold. Returns the applications for which it stays: they were left out, and nothing else stops them."""
    keys = {each.key for each in chosen}
    left_out = (each for each in members if stop in each.passenger.stops and each.item("").key not in keys)
    kept = sorted({each.release.spec.application for each in left_out if not _has_own_stop(each)})
    manifest = app.api.get(FREEZE_WINDOW, app.namespace, stop.metadata.name)
    current = parse(app, FreezeWindow, manifest).spec
    if current.lift is None and not (kept and kept == sorted(current.applications)):
        edit_by_name(app, FREEZE_WINDOW, manifest, {"applications": kept} if kept else END_OF_HOLD)
    return kept


def _has_own_stop(member: Member) -> bool:
    return member.release.hold is not None or any(each.spec.applications for each in member.passenger.stops)
