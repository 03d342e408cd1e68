"""Decides whether a StandardChange can be used, and whether a change stays within its pattern.

A StandardChange is a pattern that was approved in advance, such as "patch versions of checkout that only change the
image tag". A change that fits needs no approvals of its own. The pattern stops working when it expires, is used up, or
too many of its "uses" (the promotions under it) have failed.
"""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field, replace
from datetime import UTC, date, datetime, time, timedelta
from typing import Final

from lockflight.api import reasons
from lockflight.api.changerequest import ChangeRequest
from lockflight.api.common import RiskLevel, find
from lockflight.api.environment import StandardControl
from lockflight.api.in_force import as_approved, generation_in_force
from lockflight.api.next_steps import StepAction
from lockflight.api.release import Release
from lockflight.api.standardchange import MOST_USES, Pattern, StandardChange, StandardChangeStatus, StandardUse
from lockflight.policy.approvals.required import Count, merge_role_counts
from lockflight.policy.calendar.times import YEARS
from lockflight.policy.changes.dead_end_steps import needs_normal_change
from lockflight.policy.common.gate_steps import READING_AGAIN, raise_change
from lockflight.policy.common.request import Request
from lockflight.policy.common.steps import step, under_way
from lockflight.policy.common.verdicts import Verdict, passed, waiting
from lockflight.policy.plans.difference import PlanDifference, VersionStep
from lockflight.policy.plans.pattern_fields import ChartEffects, uncovered_fields
from lockflight.policy.promotions.status_text import join_names
from lockflight.policy.releases.services import describe_absence
from lockflight.policy.rules.approval_steps import rule_steps

DEFAULT_SUSPEND_AFTER: Final = 1
"""How many failed uses suspend a StandardChange by default."""
_FETCH_AGAIN: Final = timedelta(minutes=1)


def valid_until(standard: StandardChange) -> datetime:
    """Return the end of the last day on which it can be used, in UTC. 9999-12-31 counts as the end of ``YEARS``."""
    last_day = min(standard.spec.valid_until, date(YEARS[-1], 12, 31))
    return datetime.combine(last_day + timedelta(days=1), time(), UTC)


def merge_standard_rules(rules: Sequence[StandardControl]) -> StandardControl | None:
    """Combine the rules of several environments into the strictest one."""
    if not rules:
        return None
    # Together, they may have more roles than one environment can list.
    return rules[0].with_fields(
        catalog=merge_role_counts([rule.catalog for rule in rules]),
        suspend_after_failures=min(rule.suspend_after_failures or DEFAULT_SUSPEND_AFTER for rule in rules),
    )


def check_standard_change(
    standard: StandardChange,
    approvals: Count,
    suspend_after: int,
    uses: Sequence[StandardUse],
    now: datetime,
    *,
    asking: str = "",
) -> Verdict:
    """Return whether the StandardChange is approved, valid, and neither used up nor suspended.

    ``uses`` are all its uses so far. The one by the promotion with the UID ``asking`` does not count.
    """
    count, uses = approvals, [use for use in uses if use.promotion_uid != asking]
    name, spec, until = standard.metadata.name, standard.spec, valid_until(standard)

    def until_owner(does: str, reason: str, problem: str) -> Verdict:
        edit = f"kubectl -n {standard.metadata.namespace} edit lfstd {name}"
        what = f"edit standard change {name}, and have it approved again"
        repair = step(StepAction.REPAIR, "owner of the standard change", what, standard, command=edit, kubectl=edit)
        return waiting(reason, f"standard change {name} {problem}: its owner {does}", repair)

    if count.rejected_by:
        problem = f"was rejected by {count.rejected_by}"
        return until_owner("edits it, then it is approved again", reasons.CATALOG_REJECTED, problem)
    if now >= until:
        problem = f"expired after {spec.valid_until}"
        return until_owner("extends spec.validUntil", reasons.STANDARD_CHANGE_EXPIRED, problem)
    if spec.max_uses is not None and len(uses) >= spec.max_uses:
        problem = f"has been used {len(uses)} times, and spec.maxUses is {spec.max_uses}"
        return until_owner("raises it", reasons.STANDARD_CHANGE_EXPIRED, problem)
    generation = as_approved(standard).metadata.generation
    failed = [use for use in uses if use.generation == generation and use.outcome == "Failed"]
    if len(failed) >= suspend_after:
        failures = ", ".join(f"{use.stack}/{use.change}" for use in failed[-3:])
        problem = f"is suspended after {len(failed)} failed use(s) ({failures})"
        does = "corrects the pattern, then it is approved again"
        return until_owner(does, reasons.STANDARD_CHANGE_SUSPENDED, problem)
    if not count.complete:
        steps = [*rule_steps(standard)] or [under_way(f"the operator to evaluate standard change {name}", standard)]
        message = f"standard change {name} {count.shortfall}"
        return waiting(reasons.CATALOG_APPROVALS_MISSING, message, *steps).behind(standard)
    message = f"standard change {name} is approved by {', '.join(count.people)}, valid until {spec.valid_until}"
    return passed(message, retry_at=until)


@dataclass(frozen=True, slots=True)
class PatternTarget:
    """The target of a change, and what would change there; ``delta`` is an explanation if that is not known."""

    environment: str
    application: str
    delta: PlanDifference | str
    risk: RiskLevel
    """The computed risk."""
    unhealthy: bool = False
    """Whether the release has failed a watch period there."""
    deleted_data: str = ""
    """The data that it deletes or may delete, as text."""
    objection: str = ""
    """An event that needs a person's decision, as text: see ``standard_objection`` in ``adverse_events.py``."""
    charts: ChartEffects = field(default_factory=ChartEffects)


def check_pattern(  # noqa: PLR0913
    subject: ChangeRequest | Release,
    standard: StandardChange,
    rule: StandardControl,
    approvals: Count,
    uses: Sequence[StandardUse],
    target: PatternTarget,
    now: datetime,
    *,
    asking: str = "",
) -> Verdict:
    """Return whether the StandardChange can be used and covers the change, or the release that has none yet."""

    def unfit(reason: str, message: str, retry_at: datetime | None = None) -> Verdict:
        if isinstance(subject, ChangeRequest):
            return needs_normal_change(subject, reason, message, retry_at)
        meta = subject.metadata
        request = Request(stack=meta.namespace, release=meta.name, environment=target.environment)
        return waiting(reason, message, raise_change(request, target.application), retry_at=retry_at)

    name, changes = standard.metadata.name, target.delta
    suspend_after = rule.suspend_after_failures or DEFAULT_SUSPEND_AFTER
    approved = check_standard_change(standard, approvals, suspend_after, uses, now, asking=asking)
    if not approved.open:
        message = f"{approved.message}; or create a normal change"
        if approved.is_behind_blockers:
            return replace(approved, message=message)
        # Advise a normal change, which the requester can raise without waiting for the pattern to be repaired.
        return unfit(approved.reason, message)
    if isinstance(changes, str):
        message = f"it is not known what would change in {target.environment}: {changes}"
        return waiting(reasons.CANNOT_EVALUATE, message, under_way(READING_AGAIN, subject))
    if changes.first:
        problem = f"nothing runs in {target.environment} yet, and a standard change cannot permit a first deployment"
        if (absence := changes.version.absence) is not None:
            problem = f"{describe_absence(absence, target.environment)}, and a standard change cannot bring it back"
        return unfit(
            reasons.NO_RUNNING_RELEASE,
            f"{problem}: create a normal change",
        )
    excess = exceeding(standard.spec.pattern, target)
    if excess:
        return unfit(
            reasons.PATTERN_EXCEEDED,
            f"standard change {name} does not cover {'; '.join(excess)}: create a normal change",
        )
    if target.charts.unknown:
        return unfit(
            reasons.RUNNING_CHART_UNAVAILABLE,
            f"it is not known what the new chart changes, because {'; '.join(target.charts.unknown)}: make it "
            "available again, or create a normal change",
            retry_at=now + _FETCH_AGAIN,
        )
    pattern = f"; the pattern was approved by {', '.join(approvals.people)}" if approvals.people else ""
    return passed(f"standard change {name} covers it: {changes.summary}{pattern}", retry_at=approved.retry_at)


def exceeding(pattern: Pattern, target: PatternTarget) -> tuple[str, ...]:
    """Describe everything in a change that ``pattern`` does not cover."""
    return tuple(_exceeding(pattern, target))


def covers(pointer: str, value: str) -> bool:
    """Return whether the JSON pointer ``pointer`` refers to ``value`` or one of its parents."""
    return value == pointer or value.startswith(f"{pointer}/")


def _exceeding(pattern: Pattern, target: PatternTarget) -> Iterator[str]:
    if target.application not in pattern.applications:
        yield f"application {target.application} (allowed: {', '.join(pattern.applications)})"
    if target.environment not in pattern.environments:
        yield f"environment {target.environment} (allowed: {', '.join(pattern.environments)})"
    if target.objection:
        yield target.objection
    elif target.unhealthy:
        yield f"a release that failed its watch period in {target.environment}"
    if target.deleted_data:
        yield f"a release that {target.deleted_data}"
    if isinstance(target.delta, str):
        yield target.delta
    else:
        yield from _exceeding_changes(pattern, target.delta, target.risk)
        if fields := list(dict.fromkeys(uncovered_fields(pattern.may_change, target.delta, target.charts))):
            yield f"what changes although no value does it: {join_names(fields, 5)}"


def _exceeding_changes(pattern: Pattern, changes: PlanDifference, risk: RiskLevel) -> Iterator[str]:
    for move in (changes.version, *changes.charts):
        if not move.step.within(pattern.version_bump):
            allowed = f"allowed is {pattern.version_bump}"
            yield f"{move}, {'lower versions are never allowed' if move.step is VersionStep.DOWN else allowed}"
    yield from (f"{replaced} (only new versions of the same chart are allowed)" for replaced in changes.replaced)
    values = [pointer for _, pointer in changes.values if not any(covers(may, pointer) for may in pattern.may_change)]
    if values:
        yield f"values {join_names(values)} (allowed: {', '.join(pattern.may_change) or 'none'})"
    objects = [str(touched) for touched in changes.objects if touched.kind not in pattern.kinds]
    if objects:
        yield f"{join_names(objects)} (allowed kinds: {', '.join(pattern.kinds)})"
    if risk.rank > pattern.max_risk.rank:
        yield f"risk {risk} (allowed: {pattern.max_risk})"
    yield from (f"{step} (external steps are not allowed)" for step in changes.steps)


def is_unfit(change: ChangeRequest) -> bool:
    """Whether the change exceeds its pattern, and so gives way to another change.

    One that is on hold does not, because that would be a way around the hold.
    """
    approved = find(change.status.conditions, reasons.APPROVED)
    return approved is not None and approved.reason == reasons.PATTERN_EXCEEDED and change.spec.hold is None


# Which uses of a standard change its status keeps, once there are more than it can hold.


def with_uses(standard: StandardChange, uses: Sequence[StandardUse]) -> StandardChangeStatus:
    """Return the status with as many ``uses`` as fit. Running ones and failures of this version are dropped last."""
    status, generation = standard.status, generation_in_force(standard)
    known = {use.promotion_uid for use in status.uses}
    new = sum(use.promotion_uid not in known and not _has_left(standard, use) for use in uses)

    def importance(use: StandardUse) -> tuple[bool, bool]:
        return use.outcome == "Failed" and use.generation == generation, use.outcome == "Running"

    leaving = {use.promotion_uid: use.at for use in sorted(uses, key=importance)[:-MOST_USES]}
    return status.with_fields(
        uses=tuple(use for use in uses if use.promotion_uid not in leaving),
        used=status.used + new,
        uses_removed_until=max(filter(None, (*leaving.values(), status.uses_removed_until)), default=None),
    )


def is_missing_use(standard: StandardChange, use: StandardUse) -> bool:
    """Whether a use that only its change knows belongs in the status. A dropped one returns if it has failed."""
    if not _has_left(standard, use):
        return True
    status, generation = standard.status, generation_in_force(standard)
    on_this_version = {index for index, entry in enumerate(status.approvals) if entry.generation == generation}
    first_decided = min((row.at for row in status.observed if row.index in on_this_version), default=use.at)
    return use.outcome == "Failed" and use.at >= first_decided


def _has_left(standard: StandardChange, use: StandardUse) -> bool:
    """Whether the use is old enough to have been dropped from the full list in the status."""
    until = standard.status.uses_removed_until
    return until is not None and use.at <= until
