"""Plans an activity, which is a change without a release, such as a failover exercise, and notes its start.

An activity deploys nothing, but it is approved like any change, and has to respect freezes and the calendar. So it gets
a plan without objects, and the gates are asked with a placeholder for the release.
"""

from collections.abc import Iterable, Mapping
from dataclasses import replace
from datetime import datetime
from typing import Any, Final

from lockflight.api.change_records import Activity
from lockflight.api.changerequest import (
    ChangePhase,
    ChangePlan,
    ChangeRequest,
    ChangeRequestStatus,
)
from lockflight.api.common import Meta, RiskLevel, Tier, format_duration, parse_duration, shortened
from lockflight.api.release import Release, ReleaseSpec
from lockflight.policy.changes.risk import Risk
from lockflight.policy.common.digests import canonical_digest
from lockflight.policy.common.verdicts import Verdict
from lockflight.policy.promotions.gate_input import (
    EffectiveEnvironment,
    PartialInput,
    with_objects,
)

_SUMMARY: Final = 2048


def activity_plan(
    change: ChangeRequest, activity: Activity, effective: EffectiveEnvironment, rules: Mapping[str, Any]
) -> ChangePlan:
    """Return what people approve for one environment. Its digest covers ``rules``, so editing them voids approvals."""
    spec, tier = change.spec, effective.spec.tier
    approved_fields = {
        "target": [change.metadata.namespace, effective.name, tier.value],
        "activity": activity.dump(),
        "schedule": spec.schedule.dump() if spec.schedule else None,
        "rollbackPlan": spec.rollback_plan.dump() if spec.rollback_plan else None,
        "rules": rules,
    }
    text = f"{activity.kind}, {format_duration(parse_duration(activity.duration))}: {activity.description}"
    row = ChangePlan(
        environment=effective.name,
        digest=canonical_digest(approved_fields),
        summary=shortened(text, _SUMMARY),
    )
    if effective.spec.change_control is None:
        return row
    risk = activity_risk(tier)
    return row.with_fields(risk=risk.level, risk_reasons=risk.reasons)


def activity_risk(tier: Tier) -> Risk:
    """Return the risk of an activity, which depends only on the tier; people declare the rest."""
    level = RiskLevel.MEDIUM if tier is Tier.PRODUCTION else RiskLevel.LOW
    return Risk(level, (f"an activity in tier {tier}; declare in spec.risk what it affects",))


def activity_inputs(
    change: ChangeRequest, activity: Activity, base_input: PartialInput, applications: Iterable[str]
) -> tuple[PartialInput, ...]:
    """Return an input for each application that the activity affects: those it names, or else all of the stack."""
    names = activity.applications or sorted(set(applications)) or ("",)
    return tuple(
        with_objects(replace(base_input, release=_placeholder_release(change, name)), changes=(change,))
        for name in names
    )


def is_activity(s: PartialInput) -> bool:
    """Whether the gates are asked about an activity. A promotion that names the change of one is still a promotion."""
    return s.request.promotion is None and s.change is not None and s.change.spec.activity is not None


def _placeholder_release(change: ChangeRequest, application: str) -> Release:
    """Return a release that only carries the application's name, because gates need one."""
    spec = ReleaseSpec.model_construct(application=application, version="0.0.0")
    return Release(metadata=Meta(name=change.metadata.name, namespace=change.metadata.namespace), spec=spec)


def mark_activity_begun(change: ChangeRequest, status: ChangeRequestStatus, verdict: Verdict) -> ChangeRequestStatus:
    """Set phase Implement once an activity may be carried out, because nobody reports its actual start."""
    if change.spec.activity is None or not verdict.open:
        return status
    return status.with_fields(phase=ChangePhase.IMPLEMENT, in_use=True)


def activity_in_progress(change: ChangeRequest, now: datetime) -> bool:
    """Return whether the activity may be in progress."""
    schedule = change.spec.schedule
    return (
        change.status.phase is ChangePhase.IMPLEMENT
        and change.spec.cancel is None
        and schedule is not None
        and now < schedule.end
    )
