"""Makes releases that belong together wait for each other: none starts until all may, and a failure stops the rest.

A change request's ``spec.together`` names the other releases of such a "group", its "companions". They are deployed one
at a time, in an order that meets their requirements. This only ever closes gate Requires. Each release still needs its
own change, and all its own gates. See ADR 0300.
"""

from collections.abc import Mapping, Sequence
from dataclasses import replace
from datetime import datetime
from operator import itemgetter

from lockflight.api import reasons
from lockflight.api.next_steps import REQUESTER, NextStep, StepAction
from lockflight.api.promotion import GateStatus, Outcome, Phase
from lockflight.api.release import Release
from lockflight.policy.approvals.standing_rejections import standing_rejections
from lockflight.policy.common.gate_steps import in_progress, repair, team_repairs, wait_until
from lockflight.policy.common.internal_errors import internal_error_of
from lockflight.policy.common.request import Request
from lockflight.policy.common.verdicts import RECHECK_INTERVAL, Verdict, waiting
from lockflight.policy.promotions.gate_input import PartialInput
from lockflight.policy.releases.build_steps import fixed_version, promote_to, unhold_step
from lockflight.policy.releases.dependents import Dependent, accepts, broken_by
from lockflight.policy.releases.groups import (
    Companion,
    Companions,
    ProgressInGroup,
    closed_gates,
    has_opened,
    opening_time,
)
from lockflight.policy.releases.routes.replacement import current_train, replacement_of
from lockflight.policy.releases.routes.status import train_gone_by


def wait_for_companions(s: PartialInput, verdicts: Mapping[str, Verdict], now: datetime) -> Verdict | None:
    """Return a closed verdict for gate Requires if the promotion has to wait for its group.

    While other gates are closed, it returns None, so that people see what the release itself lacks. Only a companion's
    setback is reported at once: a fix takes time, and dropping the companion voids the others' approvals.
    """
    group, own = s.objects.companions, verdicts[reasons.REQUIRES]
    is_ready = all(each.open for gate, each in verdicts.items() if gate != reasons.REQUIRES)
    if group is None or s.release is None or own.reason == reasons.CANNOT_EVALUATE:
        return None
    if not is_ready:
        stopped = tuple(filter(_is_stopped, group.others))
        is_next = stopped and not any(_stops(each) or each.outcome is Outcome.DENIED for each in verdicts.values())
        return obstacle_in_group(s, Companions(others=stopped), now) if is_next else None
    return obstacle_in_group(s, group, now) or _turn(s.request, s.release, group, now)


def obstacle_in_group(s: PartialInput, group: Companions, now: datetime) -> Verdict | None:
    """What keeps another release of the group from starting; None if all of them may."""
    for name, change in group.unknown.items():
        message = f"it belongs together with {name}, which does not exist in {s.stack}"
        command = f"lockflight -n {s.stack} change edit {change} --together RELEASE"
        correct = repair(s.request, REQUESTER, f"create {name}, or correct the list in change {change}", command)
        return _polled(reasons.COMPANION_NOT_READY, message, correct, now)
    # A setback comes first, then what people have to do, then the latest time.
    obstacles = (
        ((each.progress is ProgressInGroup.FAILED, _is_stopped(each), not found.opens_at, found.opens_at or now), found)
        for each in group.others
        if (found := _obstacle(s, each, now))
    )
    ranked = sorted(obstacles, key=itemgetter(0), reverse=True)
    if not ranked:
        return None
    # Each member that has had a setback needs its own fix, so none may hide behind another.
    first, stopped = ranked[0][1], (found for rank, found in ranked if rank[1] and found.is_behind_blockers)
    blockers = dict.fromkeys(name for each in (first, *stopped) for name in each.blockers)
    return first.behind(*blockers) if first.is_behind_blockers else first


def _is_stopped(companion: Companion) -> bool:
    """Whether something has gone wrong with the companion, or it misses its train."""
    promotion = companion.promotion
    if promotion is None or companion.progress in (ProgressInGroup.UNDER_WAY, ProgressInGroup.DONE):
        return bool(standing_rejections(companion.release))
    start = promotion.status.forecast.earliest_start if promotion.status.forecast else None
    is_late = start is not None and train_gone_by(companion.release, start) is not None
    has_setback = any(map(_stops, closed_gates(promotion.status.gates)))
    return companion.progress is not ProgressInGroup.WAITING or has_setback or is_late


def _stops(gate: GateStatus | Verdict) -> bool:
    """Whether a closed gate is a setback: its steps ask for another version, end the release, or end a hold."""
    return any(each.instead_of or each.action in (StepAction.END, StepAction.UNHOLD) for each in gate.steps or ())


def _obstacle(s: PartialInput, companion: Companion, now: datetime) -> Verdict | None:
    """Return the verdict by which another release of the group keeps this one from starting; None if it does not.

    The message names a way to go without that release wherever waiting for it may not help.
    """
    release, promotion, request = companion.release, companion.promotion, s.request
    name = release.metadata.name

    def behind(which: str, step: NextStep, reason: str = reasons.COMPANION_NOT_READY) -> Verdict:
        return _polled(reason, f"it belongs together with {name}, {which}", step, now).behind(release)

    # A late fix that has lost its place is on a later train, while its service is still due on this one.
    asked_for = next(iter(companion.release.status.late_for or ()), None)
    dropped = companion.release.spec.application if asked_for else name
    way_out = "to go without it, " + (
        f"run lockflight -n {s.stack} train drop {dropped} --train {place.train} --reason WHY"
        if (place := asked_for or replacement_of(companion.release, s.objects.calendar, now))
        else "take it out of spec.together in the changes of the others, and cancel its own"
    )
    if companion.progress is ProgressInGroup.FAILED:
        setback = f"has failed in {request.environment} or was taken back"
        fix = fixed_version(release, f"because {name} {setback}")
        return behind(f"which {setback}: promote a fix; {way_out}", fix, reasons.COMPANION_FAILED)
    if companion.progress is ProgressInGroup.NOT_PROMOTED and promotion is None:
        return behind("which is not promoted yet", promote_to(release, request.environment, again=False))
    has_begun = companion.progress in (ProgressInGroup.UNDER_WAY, ProgressInGroup.DONE)
    # The companion has passed its own gate Hold, so only this verdict lets its hold stop the rest of the group.
    if has_begun and release.spec.hold is not None:
        message = f"it belongs together with {name}, which was put on hold after it began"
        unhold = unhold_step(release).with_fields(why=None)
        return _polled(reasons.COMPANION_NOT_READY, message, unhold, now).because_of(release)
    # It has passed its gates. Whose turn it is, `_turn` decides.
    if promotion is None or has_begun:
        return None
    why = f"lockflight -n {s.stack} why {promotion.metadata.name}"
    if companion.progress is ProgressInGroup.NOT_PROMOTED:
        # A promotion that is no longer wanted, but has not ended yet, is being aborted.
        ending = promotion.status.phase if promotion.status.has_ended else Phase.ABORTED
        return behind(
            f"whose promotion is {ending}: see {why}; {way_out}", promote_to(release, request.environment, again=False)
        )
    # After an internal error, the stored verdicts may be out of date, so they do not count as open.
    stored = () if internal_error_of(promotion) else promotion.status.gates
    gates = stored if companion.checked_gates is None else companion.checked_gates
    if not gates:
        evaluating = in_progress(request, f"the operator to evaluate the gates of {name}")
        return behind(f"whose gates are not evaluated yet: see {why}", evaluating)
    # Stored verdicts are about an earlier time, so those whose wait is over by now are left out.
    closed = [each for each in closed_gates(gates) if companion.checked_gates or not has_opened(each, now)]
    if not closed:
        return None
    which = f"which waits for {', '.join(each.name for each in closed if each.steps) or closed[0].name}: see {why}"
    start = promotion.status.forecast.earliest_start if promotion.status.forecast else None
    train = current_train(s.release, s.objects.calendar, now) if s.release else None
    if start is not None and train is not None and start >= train.production_until:
        which += f"; with that one, the whole group misses train {train.name}; {way_out}"
    elif any(each.instead_of for gate in closed for each in gate.steps or ()):
        which += f"; {way_out}"
    times = [time for each in closed if (time := opening_time(each)) is not None and time > now]
    what = f"{name}, with which it belongs together"
    # A time is only promised if each of its closed gates opens by itself.
    if len(times) == len(closed):
        return replace(behind(which, wait_until(request, what, max(times))), opens_at=max(times))
    return behind(which, in_progress(request, what))


def _polled(reason: str, message: str, step: NextStep, now: datetime) -> Verdict:
    return waiting(reason, message, step, retry_at=now + RECHECK_INTERVAL)


def _turn(request: Request, release: Release, group: Companions, now: datetime) -> Verdict | None:
    """Given that the whole group may start, return a waiting verdict unless this release is the next one."""
    first = next((each.release for each in group.others if each.progress is ProgressInGroup.UNDER_WAY), None)
    if first is None:
        pending = [
            (not each.is_retry, each.release) for each in group.others if each.progress is ProgressInGroup.WAITING
        ]
        # What has failed before goes first, so that it can still stop the rest.
        preferred = sorted(
            [*pending, (not group.is_retry, release)], key=lambda each: (each[0], each[1].spec.application)
        )
        order, stuck = _deployment_order([each for _, each in preferred], group)
        if stuck and release in order:
            names = ", ".join(each.metadata.name for each in stuck)
            message = f"it belongs together with {names}, whose requirements no order meets: see gate Requires there"
            return _polled(reasons.COMPANION_NOT_READY, message, _completing(request, names), now).behind(*stuck)
        if stuck:
            return _without_order(request, release, order, group, now)
        first = order[0]
    if first is release:
        return None
    message = f"it belongs together with {first.metadata.name}, which goes first: wait until that is verified"
    wait = in_progress(request, f"{first.metadata.name}, which goes first in its group")
    return _polled(reasons.COMPANION_GOES_FIRST, message, wait, now)


def _completing(request: Request, names: str) -> NextStep:
    what = f"promote to {request.environment} what is missing there for {names}"
    return team_repairs(request, what, f"lockflight -n {request.stack} board")


def _without_order(
    request: Request, release: Release, before: Sequence[Release], group: Companions, now: datetime
) -> Verdict:
    after = f", even after {', '.join(each.metadata.name for each in before)}" if before else ""
    required = ", ".join(f"{each.application} {each.version}" for each in release.spec.requires) or "nothing"
    message = (
        f"{release.metadata.name} does not fit what runs here{after}, so none of its group starts: it requires "
        f"{required}, and what runs has to accept version {release.spec.version}. Promote what is missing first; "
        "if two can only be updated at once, make them components of one release"
    )
    step = _completing(request, release.metadata.name)
    for each in _broken(release, before, group)[:1]:
        message += f"; {each.describe(request.environment)}"
        if each.left_in:
            command = each.removal(request.environment, raises_change=True)
            step = team_repairs(request, f"first remove the copy of {each.application}", command)
        elif each.is_moving and any(other.spec.application == each.application for other in before):
            message += ", and its move leaves it running as a copy: move it first, and then remove the copy"
            step = promote_to(each.release, request.environment)
    return _polled(reasons.COMPANIONS_WITHOUT_ORDER, message, step, now)


def _deployment_order(releases: Sequence[Release], group: Companions) -> tuple[list[Release], list[Release]]:
    """An order in which gate Requires lets each release in, as close as possible to the given one, and those left over.

    Requirements are between pairs, so taking the first that fits never rules out another.
    """
    order, left = list[Release](), list(releases)
    usable = {name: each for name, each in group.running.items() if name not in group.unverified}

    def fits(release: Release) -> bool:
        is_met = all(accepts(release, each.application, usable.get(each.application)) for each in release.spec.requires)
        return is_met and not _broken(release, order, group)

    while fitting := next(filter(fits, left), None):
        order.append(fitting)
        left.remove(fitting)
        usable[fitting.spec.application] = fitting
    return order, left


def _broken(release: Release, before: Sequence[Release], group: Companions) -> list[Dependent]:
    """What the release would break, once those ``before`` it are deployed."""
    application, replaced = release.spec.application, {each.spec.application for each in before}
    names = group.names.get(application, (application,))
    own = (each for each in group.dependents if each.needs in names)
    staying = (each for each in own if each.left_in or each.is_moving or each.application not in replaced)
    return broken_by(release, (*staying, *(Dependent(each, name) for each in before for name in names)))
