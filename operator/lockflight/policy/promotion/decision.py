"""Decides whether a promotion starts, waits, or ends, and what happens after a failure."""

from collections.abc import Sequence
from dataclasses import dataclass, field
from datetime import datetime
from typing import Final, Literal

from lockflight.api import reasons
from lockflight.api.changerequest import ChangeRequest, Strategy
from lockflight.api.environment import OnFailure
from lockflight.api.next_steps import NextStep
from lockflight.api.promotion import ComponentStatus, Forecast, Outcome, Phase, Promotion
from lockflight.api.release import Release
from lockflight.policy.approvals import decisions
from lockflight.policy.environments.outage import gates_waiting_for_cluster
from lockflight.policy.environments.queue import promotion_instead, superseded_by
from lockflight.policy.environments.way_back import WayBack
from lockflight.policy.forecast.forecast import promotion_forecast
from lockflight.policy.gates import GATES, gates_where
from lockflight.policy.gates.unknown import PLANNING
from lockflight.policy.snapshot import EffectiveEnvironment, PartialInput
from lockflight.policy.terms.gate_steps import in_progress
from lockflight.policy.terms.plan import Plan
from lockflight.policy.terms.rights import Rights
from lockflight.policy.terms.steps import add_command
from lockflight.policy.terms.verdicts import NamedVerdict, Verdict, waiting


def remediation(
    change: ChangeRequest | None,
    effective: EffectiveEnvironment,
    plan: Plan,
    components: Sequence[ComponentStatus],
    way: WayBack | None = None,
) -> Literal["Rollback", "Uninstall", "Hold"]:
    """Return what to do after a failure: the change's rollback plan, or else the environment's ``onFailure``.

    Irreversible components are never rolled back, and nothing returns across them.
    """
    if plan.irreversible or (way is not None and way.obstacle is not None):
        return "Hold"
    first = not any(row.previous_revision for row in components)
    helm_remediation: Literal["Rollback", "Uninstall"] = "Uninstall" if first else "Rollback"
    if change is not None and change.spec.rollback_plan is not None:
        match change.spec.rollback_plan.strategy:
            case Strategy.HELM_ROLLBACK:
                return helm_remediation
            case Strategy.UNINSTALL:
                # Meant for a first deployment. It must not remove a release that ran before.
                return "Uninstall" if first else "Hold"
            case Strategy.ROLL_FORWARD | Strategy.RESTORE | Strategy.MANUAL:
                return "Hold"
    return "Hold" if effective.spec.on_failure is OnFailure.HOLD else helm_remediation


@dataclass(frozen=True, slots=True)
class Start:
    """Every gate is open."""


@dataclass(frozen=True, slots=True)
class Wait:
    """A gate is closed, and time or people can open it."""

    phase: Phase
    reason: str
    message: str
    retry_at: datetime | None = None
    forecast: Forecast = field(default_factory=Forecast)
    steps: tuple[NextStep, ...] = ()
    """Those of the gate that the message is about."""

    @property
    def with_command(self) -> str:
        """The message for a condition or an event, which have no steps."""
        return add_command(self.message, self.steps)


@dataclass(frozen=True, slots=True)
class Finish:
    """The promotion ends without having deployed anything."""

    phase: Phase
    reason: str
    message: str


Decision = Start | Wait | Finish


@dataclass(frozen=True, slots=True)
class SignOffs:
    """Whether a promotion is signed off, and a message that says what is missing."""

    complete: bool
    rejected: bool
    message: str


_ON_HOLD: Final = gates_where(lambda gate: gate.puts_on_hold)
_UNKNOWN: Final = (reasons.RELEASE_MISSING, reasons.ENVIRONMENT_MISSING, reasons.CANNOT_EVALUATE)
_WATCH_NOT_PASSED: Final = (reasons.UNHEALTHY, reasons.METRICS_UNAVAILABLE)
_TOO_LATE: Final = (reasons.APPROVAL_EXPIRED, reasons.SCHEDULE_ENDED)


def decide(s: PartialInput, verdicts: Sequence[NamedVerdict], now: datetime) -> Decision:
    """Start only if all gates were evaluated and are open. An abort, a newer version, or a denial ends it."""
    if s.request.promotion is not None and s.request.promotion.spec.abort:
        words = "aborted between two clusters" if s.request.status.waves else "aborted before it started"
        return Finish(Phase.ABORTED, reasons.ABORTED, words)
    if (other := promotion_instead(s)) is not None:
        message = f"somebody has asked for the same deployment with promotion {other.metadata.name}"
        if other.spec.follows is not None:
            message = f"promotion {other.metadata.name} takes its place, under change {other.spec.follows.change}"
        return Finish(Phase.SUPERSEDED, reasons.SUPERSEDED, message)
    newer = superseded_by(s)
    if newer is not None:
        message = f"promotion {newer.metadata.name} replaces it with the higher version {newer.spec.release_ref.name}"
        return Finish(Phase.SUPERSEDED, reasons.SUPERSEDED, message)
    replaced = next((v.verdict for v in verdicts if v.verdict.reason == reasons.CANDIDATE_REPLACED), None)
    if replaced is not None:
        return Finish(Phase.SUPERSEDED, reasons.SUPERSEDED, replaced.with_command)
    evaluated = {v.gate for v in verdicts}
    not_evaluated = [
        NamedVerdict(gate, Verdict(Outcome.WAITING, reasons.CANNOT_EVALUATE, "this gate has not been evaluated"))
        for gate in GATES
        if gate not in evaluated
    ]
    closed = [v for v in (*verdicts, *not_evaluated) if not v.verdict.open]
    denied = [v for v in closed if v.verdict.outcome is Outcome.DENIED]
    if denied:
        return _refused(denied)
    if not closed and not isinstance(s.observed.plan, Plan):
        planning = in_progress(s.request, PLANNING)
        closed = [NamedVerdict(reasons.BINDING, waiting(reasons.PLAN_MISSING, "there is no plan yet", planning))]
    return _wait(s, verdicts, closed, now) if closed else Start()


def _refused(denied: Sequence[NamedVerdict]) -> Finish:
    """End as Failed after a bad watch period, as Expired if only the time has run out, or else as Rejected."""
    if watch := next((v.verdict for v in denied if v.verdict.reason in _WATCH_NOT_PASSED), None):
        return Finish(Phase.FAILED, watch.reason, watch.with_command)
    rejections = [v for v in denied if v.verdict.reason not in _TOO_LATE]
    main = (rejections or denied)[0]
    message = "; ".join(map(str, denied))
    return Finish(Phase.REJECTED if rejections else Phase.EXPIRED, main.verdict.reason, message)


def _wait(s: PartialInput, verdicts: Sequence[NamedVerdict], closed: Sequence[NamedVerdict], now: datetime) -> Wait:
    # A gate that cannot be evaluated is closed, but that does not mean that somebody has put the promotion on hold.
    on_hold = [v for v in closed if v.gate in _ON_HOLD and v.verdict.reason not in _UNKNOWN]
    # Open gates count as well, because they may close, for example when an approval expires.
    times = [v.verdict.retry_at for v in verdicts if v.verdict.retry_at is not None and v.verdict.retry_at > now]
    unjudged = gates_waiting_for_cluster({v.gate: v.verdict.reason for v in closed})
    causes = [v for v in closed if v.gate not in unjudged]
    main = (on_hold or sorted(causes, key=_follows_from_change_control))[0]
    other_gates = ", ".join(v.gate for v in causes if v is not main)
    message = f"{main.gate}: {main.verdict.message}"
    return Wait(
        phase=Phase.ON_HOLD if on_hold else Phase.WAITING,
        reason=main.verdict.reason,
        message=message + (f" (also closed: {other_gates})" if other_gates else ""),
        retry_at=min(times, default=None),
        forecast=promotion_forecast(s, verdicts, now, causes),
        steps=main.verdict.steps,
    )


def _follows_from_change_control(closed: NamedVerdict) -> bool:
    return closed.verdict.reason == reasons.NO_MATCHING_CHANGE and closed.gate != reasons.CHANGE_CONTROL


def sign_offs(promotion: Promotion, effective: EffectiveEnvironment, release: Release, rights: Rights) -> SignOffs:
    """Return whether enough people have signed off the deployment. A single rejection ends the promotion."""
    count = decisions.sign_offs(promotion, effective, release).count(rights)
    if count.rejected_by:
        message = (
            f"sign-off rejected by {count.rejected_by}: the release was left deployed, but cannot be promoted further "
            "unless the rejection is taken back or accepted, and it is tested again"
        )
        return SignOffs(complete=False, rejected=True, message=message)
    if not count.needs:
        return SignOffs(complete=True, rejected=False, message="no sign-off is required")
    if count.complete:
        return SignOffs(complete=True, rejected=False, message=f"signed off by {', '.join(count.people)}")
    return SignOffs(complete=False, rejected=False, message=count.describe_shortfall("sign-off"))
