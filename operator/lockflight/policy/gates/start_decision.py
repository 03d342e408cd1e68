"""Turns the verdicts of all gates into the decision whether a promotion starts, waits, or ends.

The result is ``Start``, ``Wait``, or ``Finish``. This file also chooses what happens after a failed deployment
(``remediation``), and says whether a deployment has its sign-offs.
"""

from collections import Counter
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field
from datetime import datetime, timedelta
from typing import Final, Literal

from lockflight.api import reasons
from lockflight.api.changerequest import ChangeRequest, Strategy
from lockflight.api.environment import OnFailure
from lockflight.api.next_steps import NextStep
from lockflight.api.promotion import Action, ComponentStatus, Forecast, Outcome, Phase, Promotion
from lockflight.api.release import Release
from lockflight.policy.approvals import decisions
from lockflight.policy.approvals.rights import Rights
from lockflight.policy.changes.covered_rollback import is_covered
from lockflight.policy.common.gate_steps import in_progress
from lockflight.policy.common.steps import add_command
from lockflight.policy.common.verdicts import NamedVerdict, Verdict, waiting
from lockflight.policy.gates import GATES, gates_where
from lockflight.policy.gates.forecast.forecast import promotion_forecast
from lockflight.policy.gates.unknown import PLANNING
from lockflight.policy.history.way_back import WayBack
from lockflight.policy.plans.model import Plan
from lockflight.policy.promotions.gate_input import EffectiveEnvironment, PartialInput
from lockflight.policy.promotions.queue import promotion_instead, superseded_by
from lockflight.policy.promotions.status_text import join_names
from lockflight.policy.promotions.waves import environment_targets
from lockflight.policy.releases.services import service_of
from lockflight.policy.targets.clusters.outage import gates_waiting_for_cluster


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


# Keeps the promotions of one target far enough apart that each is recorded, in order (ADR 0389).


def with_spacing(decision: Decision, s: PartialInput, now: datetime) -> Decision:
    """The decision, except that a start waits for the next second if it follows another promotion too closely."""
    if not isinstance(decision, Start):
        return decision
    second = now.replace(microsecond=0)
    next_second = second + timedelta(seconds=1)
    # A later time comes from another leader's clock, and must not hold anything up.
    is_used = any(second <= time < next_second for time in filter(None, _times_of_others(s)))
    if is_used:
        cause = "another promotion has just changed this target: this one starts in a second"
    elif _removes_unlisted_deployment(s) and not is_covered(s, now):
        name = s.request.environment
        cause = (
            f"environment {name} does not list the last deployment yet, and would forget it: if this takes more than "
            f"a minute, run kubectl -n {s.stack} describe lfenv {name}, and check the operator's log"
        )
    else:
        return decision
    return Wait(Phase.WAITING, reasons.DEPLOYMENT_QUEUED, f"all gates are open, but {cause}", next_second)


def describe_queue(own: Sequence[str], other_stacks: Sequence[str]) -> str:
    """Return the message for a promotion that waits because too many deployments are running.

    ``own`` names those of its stack. ``other_stacks`` has the stack of each other one; readers may not see their names.
    """
    counted = (f"{count} of stack {stack}" for stack, count in sorted(Counter(other_stacks).items()))
    holders = "; ".join(filter(None, (join_names(sorted(own), 4), join_names(counted, 4))))
    return (
        f"all gates are open, but too many other deployments are running{f' ({holders})' if holders else ''}: "
        "this one starts by itself in its stack's turn"
    )


def _removes_unlisted_deployment(s: PartialInput) -> bool:
    """Whether this removal would uninstall a deployment that the Environment's status does not list yet.

    The Environment would then not remember the last version of the removed service.
    """
    is_new_removal = s.request.action is Action.REMOVE and not s.request.has_begun
    if not is_new_removal or s.environment is None or s.release is None:
        return False
    in_use = {each.metadata.uid for each in s.objects.other_promotions if each.status.in_use}
    address = s.environment.target_namespace(s.release.spec.application)
    listed = {each.promotion_uid for each in s.environment.installed if each.namespace == address}
    targets = environment_targets(s.environment, s.objects.other_promotions, s.objects.releases_by_name)
    return any(each.namespace == address and each.promotion_uid in in_use - listed for each in targets)


def _times_of_others(s: PartialInput) -> Iterator[datetime | None]:
    for status in (each.status for each in s.objects.other_promotions):
        if status.execution is not None:
            yield from (status.deployed_at, status.verified_at, status.finished_at)
            yield from (time for wave in status.waves for time in (wave.deployed_at, wave.verified_at))
    if s.environment is None or s.release is None:
        return
    # A promotion may be deleted as soon as the environment shows its result.
    application, own = s.release.spec.application, s.request.own_uids
    yield from (each.deployed_at for each in s.environment.targets_of(application) if each.promotion_uid not in own)
    if (absence := service_of(s.environment, s.release).absence) is not None:
        yield absence.left_at
