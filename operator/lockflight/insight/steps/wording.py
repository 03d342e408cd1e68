"""Puts a next step (who has to do what, and by when) into words, the same for every command and page."""

from collections.abc import Iterable, Sequence
from contextlib import suppress
from datetime import UTC, datetime, tzinfo
from zoneinfo import ZoneInfo, ZoneInfoNotFoundError

from lockflight.api.next_steps import NextStep, StepAction
from lockflight.api.promotion import Phase, Promotion
from lockflight.policy.common.steps import add_command

_ACRONYMS = frozenset({"cab", "ecab", "qa", "uat", "sre", "dba", "ciso"})


def role_name(role: str) -> str:
    """A role as people write it."""
    if role == "change board":  # Statuses keep this value, because programs may compare it.
        return "CAB"
    return role.upper() if role in _ACRONYMS else role


def is_due(step: NextStep, now: datetime) -> bool:
    """Whether somebody can take the step now, and should."""
    return step.action.needs_people and not step.later and (step.at is None or step.at <= now)


def current(steps: Iterable[NextStep] | None, now: datetime) -> list[NextStep]:
    """The steps that people can take now."""
    return [step for step in steps or () if is_due(step, now)]


def steps_in_date(steps: Sequence[NextStep] | None, promotions: Sequence[Promotion]) -> Sequence[NextStep]:
    """The stored steps of a release; none if they are behind its ``promotions``, as they can be for a few seconds.

    That shows in a step on a promotion that has ended, or in a step for a gate although no promotion waits at one.
    """
    # The module of has_ended loads three more kinds, which would slow down the short answer of `why`.
    ended = [each for each in promotions if each.status.has_ended]
    waits_at_gate = any(each.status.phase in (Phase.WAITING, Phase.ON_HOLD) for each in promotions)
    is_behind = any(
        (step.gate and not waits_at_gate) or any(step.is_on(each.kind, each.metadata) for each in ended)
        for step in steps or ()
    )
    return () if is_behind else steps or ()


def who_is_next(step: NextStep) -> str:
    """Such as "QA", "CAB (2 people)", or "the requester"; empty if nobody has to act."""
    if step.who is None:
        return ""
    if not step.action.is_decision:
        return f"the {role_name(step.who)}"
    if step.action is StepAction.REPORT:
        return f"role {step.who}"
    return f"{role_name(step.who)} ({step.count} people)" if step.count and step.count > 1 else role_name(step.who)


def describe_step(step: NextStep, now: datetime, zone: tzinfo | None = None) -> str:
    """What follows "waits for", such as "QA to sign off shop-1.2.0 in system-test, by Tue 2027-02-16 09:00 CET".

    Without a ``zone``, times are in that of the release calendar.
    """
    text = f"{who_is_next(step)} to {step.what}" if step.who else step.what
    if step.displaces:
        text += f", which displaces {step.displaces}"
    if step.at is not None and (step.at > now or not step.action.needs_people):
        text += f", {'from' if step.action.needs_people else 'until'} {_time(step.at, step, zone)}"
    if step.by is not None:
        text += f", {'by' if step.by >= now else 'which was due'} {_time(step.by, step, zone)}"
    return text


def answer(name: str, steps: Sequence[NextStep], now: datetime) -> str:
    """One sentence about the first of the ``steps`` of the object with this name."""
    first = steps[0]
    verb = "cannot go on; it is for" if first.action is StepAction.END else "waits for"
    return f"{name} {verb} {describe_step(first, now)}"


def describe_wait(steps: Sequence[NextStep] | None, now: datetime) -> str:
    """The first step and its reason on one line, for commands that wait; empty for a status without steps."""
    if not steps:
        return ""
    return f"waits for {describe_step(steps[0], now)}{f' ({steps[0].why})' if steps[0].why else ''}"


def instruction(step: NextStep) -> str:
    """The step without its times, and with its command."""
    text = f"{who_is_next(step)} has to {step.what}" if step.who else f"wait for {step.what}"
    return f"{text}: {step.command}" if step.command else text


def describe_standstill(step: NextStep) -> str:
    """Why a release gets no promotion, and the step that it takes, with its command."""
    why = f"it needs a change: {step.why}" if step.action is StepAction.RAISE_CHANGE else step.why
    return add_command(why or step.what, [step])


def dump_steps(steps: Iterable[NextStep] | None) -> dict[str, object]:
    """The steps as a part of the data for programs."""
    return {"nextSteps": [step.dump() for step in steps]} if steps else {}


def _time(instant: datetime, step: NextStep, zone: tzinfo | None) -> str:
    if zone is None and step.time_zone:
        with suppress(ZoneInfoNotFoundError, ValueError):
            zone = ZoneInfo(step.time_zone)
    return f"{instant.astimezone(zone or UTC):%a %Y-%m-%d %H:%M %Z}"
