"""Estimates how long a promotion will take, from earlier ones or from its timeouts.

Gates need that to keep a deployment from running into a freeze, or past the end of a change window.
"""

from dataclasses import dataclass
from datetime import timedelta
from typing import Final

from lockflight.api.common import MAX_DURATION, format_duration, parse_duration
from lockflight.api.promotion import Action
from lockflight.policy.plans.model import Plan
from lockflight.policy.promotions.analysis.rules import verification_time
from lockflight.policy.promotions.gate_input import PartialInput, TargetPromotions
from lockflight.policy.promotions.urgency import waives_metrics

MAX_MEASURED: Final = 5
"""How many of the latest promotions are considered."""
DEFAULT_TIMEOUT: Final = "10m"


@dataclass(frozen=True, slots=True)
class ExpectedDuration:
    """An estimate, with an ``explanation`` for messages, such as "its canary takes 20m"."""

    duration: timedelta
    explanation: str


def expected_duration(s: PartialInput) -> ExpectedDuration:
    """The longest of the last five successful deployments of this application here, including verification.

    Without any, the environment's timeout for the rollout and for each hook with pods. At least what its canaries and
    its metrics take. For an activity, the duration in its spec.
    """
    activity = s.change.spec.activity if s.change else None
    if activity is not None:
        return ExpectedDuration(parse_duration(activity.duration), f"spec.activity.duration is {activity.duration}")
    latest = TargetPromotions.of(s.objects.other_promotions).durations[:MAX_MEASURED]
    estimate = _estimate(s, latest)
    measuring = measuring_duration(s)
    # Earlier deployments include the time for metrics, unless the rule is newer than they are.
    if not measuring or (latest and max(latest) >= measuring + canary_duration(s)):
        return estimate
    explanation = f"{estimate.explanation}, plus {format_duration(measuring)} for metrics"
    return ExpectedDuration(estimate.duration + measuring, explanation)


def measuring_duration(s: PartialInput) -> timedelta:
    """How long the verifications by metrics take in each cluster. Only deployments are measured."""
    if s.effective is None or s.request.action is not Action.DEPLOY:
        return timedelta()
    return verification_time(s.effective.spec, s.settings.metrics_delay, is_urgent=waives_metrics(s))


def _estimate(s: PartialInput, latest: tuple[timedelta, ...]) -> ExpectedDuration:
    canaries = canary_duration(s)
    if latest and canaries > max(latest):
        return ExpectedDuration(canaries, f"its canary takes {format_duration(canaries)}")
    if latest:
        longest = max(latest)
        return ExpectedDuration(
            longest, f"the longest of the last {len(latest)} deployments took {format_duration(longest)}"
        )
    timeout = (s.effective.spec.timeout if s.effective else None) or DEFAULT_TIMEOUT
    explanation = f"no deployment was measured yet, so spec.timeout applies, {timeout}"
    hooks = _hook_runs(s)
    explanation += f", to the rollout and to each of {hooks} hook(s)" if hooks else ""
    explanation += f", and its canary takes {format_duration(canaries)}" if canaries else ""
    return ExpectedDuration(min(parse_duration(timeout) * (1 + hooks) + canaries, MAX_DURATION), explanation)


def _hook_runs(s: PartialInput) -> int:
    """How often Helm waits for the Job or the pod of a hook."""
    action = "rollback" if s.request.action is Action.ROLLBACK else "upgrade" if s.observed.revisions else "install"
    parts = s.observed.plan.parts if isinstance(s.observed.plan, Plan) else ()
    hooks = (
        hook for part in parts for hook in ((part.upgrade or part) if s.observed.revisions else part).objects.values()
    )
    return sum(event.endswith(action) for hook in hooks if hook.kind in ("Job", "Pod") for event in hook.events)


def canary_duration(s: PartialInput) -> timedelta:
    """How long the canaries of a promotion take at least. A first deployment and a rollback run none."""
    runs_them = s.request.action is Action.DEPLOY and bool(s.observed.revisions)
    return s.observed.plan.canary_duration if runs_them and isinstance(s.observed.plan, Plan) else timedelta()
