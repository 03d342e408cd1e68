"""Defines the verdict that each gate returns, and short functions that create one: ``passed``, ``waiting``, ``denied``.

A closed gate says why in its message, and how to open it in its ``steps``. If another object has to go on first, such
as a change that lacks approvals, that is its "blocker", whose steps people are shown instead.
"""

from collections.abc import Sequence
from dataclasses import dataclass, replace
from datetime import UTC, datetime, timedelta
from typing import Final

from lockflight.api import reasons
from lockflight.api.approval_conditions import ApprovalCondition
from lockflight.api.models import Living
from lockflight.api.next_steps import NextStep, StepObject
from lockflight.api.promotion import Outcome
from lockflight.policy.common.steps import add_command, name_of


@dataclass(frozen=True, slots=True)
class SkippedGate:
    """A gate that an emergency change skips, with its message."""

    gate: str
    message: str
    upstream: str = ""
    """For SignOffs and Order: the upstream environment that is skipped."""
    replaced_commits: tuple[str, ...] | None = None
    """If reviews are skipped: the commits that run before the emergency."""
    images: tuple[str, ...] | None = None
    """For Evidence: the images without a fresh scan."""
    evidence: tuple[str, ...] = ()
    """For Evidence: the types that are missing."""


@dataclass(frozen=True, slots=True)
class Verdict:
    """The result of a gate. ``retry_at`` is when it may change without any event."""

    outcome: Outcome
    reason: str
    message: str = ""
    retry_at: datetime | None = None
    skipped_gates: tuple[SkippedGate, ...] = ()
    """Gates that are open only because an emergency skips them."""
    freezes: tuple[str, ...] = ()
    """Freezes that close the gate, as namespace/name."""
    polled: bool = False
    """Whether ``retry_at`` was left out because it is the time of the next regular check."""
    evidence: tuple[str, ...] = ()
    """The types of evidence that are missing, or lack a signature."""
    roles: tuple[str, ...] = ()
    """The roles whose approvals of the change are missing in this environment."""
    is_skipped_once_approved: bool = False
    """Whether an emergency skips the closed gate as soon as it is approved."""
    approvals: tuple[int, ...] = ()
    """The indexes of the change's approvals that open the gate."""
    conditions: tuple[ApprovalCondition, ...] = ()
    """The conditions of the change's approvals, all of them confirmed."""
    opens_at: datetime | None = None
    """When a gate opens by itself that is also checked regularly, so that ``retry_at`` is earlier.

    FOREVER if it takes a release that nobody has built, so that no start can be forecast.
    """
    blockers: tuple[StepObject, ...] = ()
    """The objects because of which it is closed."""
    is_behind_blockers: bool = False
    """Whether the next steps of its blockers open it. Its own steps then only count if those have none."""
    steps: tuple[NextStep, ...] = ()
    """What opens it or, if it is denied, what to do instead. A step without a ``why`` has the message as that."""
    follows_from: tuple[str, ...] = ()
    """Gates that cause this verdict. While one of them is closed, there is nothing to do about this one."""

    def opened_by(self, *steps: NextStep) -> Verdict:
        """The verdict with these as its ``steps``."""
        return replace(self, steps=steps)

    def because_of(self, *objects: Living | StepObject) -> Verdict:
        """The verdict with these as its ``blockers``, which only tell people where to look."""
        return replace(self, blockers=tuple(map(name_of, objects)))

    def behind(self, *objects: Living | StepObject) -> Verdict:
        """The verdict of a gate that opens when these objects have gone on, so that their next steps are its own.

        An Environment stands for the release's way through it, and a rule for the approvals that it lacks.
        """
        return replace(self, blockers=tuple(map(name_of, objects)), is_behind_blockers=bool(objects))

    def consequence_of(self, *gates: str) -> Verdict:
        """The verdict of a gate that cannot be judged, or asks for the same, while one of these is closed."""
        return replace(self, follows_from=gates)

    @property
    def with_command(self) -> str:
        """The message and the first command of its steps, for a channel that shows no steps, such as an error."""
        return add_command(self.message, self.steps)

    @property
    def open(self) -> bool:
        """Whether the gate lets the promotion through."""
        return self.outcome in (Outcome.PASSED, Outcome.NOT_APPLICABLE)


@dataclass(frozen=True, slots=True)
class NamedVerdict:
    """A verdict with the name of its gate."""

    gate: str
    verdict: Verdict

    def __str__(self) -> str:
        return f"{self.gate}: {self.verdict.with_command}"


ANY_GATE: Final = "*"
"""In ``follows_from``: any gate that is closed for a cause of its own."""


def without_consequences(verdicts: Sequence[NamedVerdict]) -> tuple[NamedVerdict, ...]:
    """The verdicts, of which those that only follow from another closed gate have lost their steps."""
    closed = [row for row in verdicts if not row.verdict.open]
    causes = {row.gate for row in closed}
    if any(not row.verdict.follows_from for row in closed):
        causes.add(ANY_GATE)
    return tuple(
        replace(row, verdict=replace(row.verdict, steps=(), is_behind_blockers=False))
        if (causes - {row.gate}).intersection(row.verdict.follows_from)
        else row
        for row in verdicts
    )


RECHECK_INTERVAL: Final = timedelta(seconds=30)
"""How often to check what sends no events, such as RBAC permissions or a registry."""


def without_rechecks(verdicts: Sequence[NamedVerdict], now: datetime) -> tuple[NamedVerdict, ...]:
    """The verdicts for status. The time of a regular check is left out, or every check would write a new one."""
    recheck = now + RECHECK_INTERVAL
    return tuple(
        replace(row, verdict=replace(row.verdict, retry_at=None, polled=True))
        if row.verdict.retry_at == recheck
        else row
        for row in verdicts
    )


def passed(message: str = "", reason: str = reasons.PASSED, retry_at: datetime | None = None) -> Verdict:
    """The gate is open; ``retry_at`` is when it closes by itself."""
    return Verdict(Outcome.PASSED, reason, message, retry_at)


def not_applicable(message: str) -> Verdict:
    """The gate does not apply to this promotion."""
    return Verdict(Outcome.NOT_APPLICABLE, reasons.NOT_APPLICABLE, message)


def waiting(
    reason: str,
    message: str,
    *steps: NextStep,
    retry_at: datetime | None = None,
    freezes: Sequence[str] = (),
) -> Verdict:
    """The gate is closed until the steps are taken."""
    return Verdict(Outcome.WAITING, reason, message, retry_at, freezes=tuple(freezes), steps=steps)


def denied(reason: str, message: str, *steps: NextStep) -> Verdict:
    """The gate stays closed for this promotion: only a new object can pass, as the steps say."""
    return Verdict(Outcome.DENIED, reason, message, steps=steps)


def format_utc(when: datetime) -> str:
    """Format a time in UTC, such as 2026-12-17 14:00Z."""
    return f"{when.astimezone(UTC):%Y-%m-%d %H:%MZ}"
