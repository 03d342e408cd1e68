"""When a standard change is suspended, and what its pattern covers."""

from dataclasses import replace
from datetime import timedelta

import pytest

from lockflight.api import reasons
from lockflight.api.change_records import SeenDecision
from lockflight.api.common import RiskLevel
from lockflight.api.environment import StandardControl
from lockflight.api.standardchange import MOST_USES
from lockflight.policy.approvals.decisions import pattern_approvals
from lockflight.policy.changes.risk import target_difference
from lockflight.policy.changes.standard import (
    PatternTarget,
    check_pattern,
    check_standard_change,
    exceeding,
    is_missing_use,
    merge_standard_rules,
    valid_until,
    with_uses,
)
from tests.unit.policy.builders import EVERYBODY, NOW, change, hours
from tests.unit.policy.catalog import APPROVED, patch_world, standard, standard_use
from tests.unit.policy.tables.cases import needs

PATCH = PatternTarget("production", "payments", target_difference(patch_world()), RiskLevel.LOW)


def rule(suspend_after=None, **roles):
    return StandardControl(catalog=needs(**roles or {"cab": 2}), suspend_after_failures=suspend_after)


@pytest.mark.parametrize(
    ("suspend_after", "outcomes", "target", "reason"),
    [
        (None, ("Succeeded", "Running"), PATCH, reasons.PASSED),
        (None, ("Failed",), PATCH, reasons.STANDARD_CHANGE_SUSPENDED),
        (2, ("Failed",), PATCH, reasons.PASSED),
        (2, ("Failed", "Failed"), PATCH, reasons.STANDARD_CHANGE_SUSPENDED),
        (None, (), replace(PATCH, delta="Helm's storage was not read"), reasons.CANNOT_EVALUATE),
        (None, (), replace(PATCH, deleted_data="deletes a claim"), reasons.PATTERN_EXCEEDED),
        (None, (), replace(PATCH, unhealthy=True), reasons.PATTERN_EXCEEDED),
        (None, (), replace(PATCH, risk=RiskLevel.MEDIUM), reasons.PATTERN_EXCEEDED),
    ],
)
def test_a_standard_change_covers_only_harmless_changes_until_it_has_failed(suspend_after, outcomes, target, reason):
    count = pattern_approvals(APPROVED, needs(cab=2)).count(EVERYBODY)
    uses = [standard_use(f"uid-{number}", outcome) for number, outcome in enumerate(outcomes)]
    assert check_pattern(change(), APPROVED, rule(suspend_after), count, uses, target, NOW).reason == reason


def test_one_pointer_of_a_standard_pattern_is_enough_for_a_value():
    assert exceeding(standard(pattern={"mayChange": ["/replicas", "/image"]}).spec.pattern, PATCH) == ()


def test_several_environments_have_the_strictest_of_their_standard_rules():
    assert merge_standard_rules([rule(3, cab=1), rule(2, qa=1)]) == rule(2, cab=1, qa=1)
    assert (merge_standard_rules([rule(3), rule()]), merge_standard_rules([])) == (rule(1), None)


@pytest.mark.parametrize(("seconds", "reason"), [(-1, reasons.PASSED), (0, reasons.STANDARD_CHANGE_EXPIRED)])
def test_a_standard_change_works_through_its_last_day(seconds, reason):
    count, end = pattern_approvals(APPROVED, needs(cab=2)).count(EVERYBODY), valid_until(APPROVED)
    assert (end - timedelta(seconds=1)).date() == APPROVED.spec.valid_until
    assert check_standard_change(APPROVED, count, 1, (), end + timedelta(seconds=seconds)).reason == reason


def used(number, outcome="Succeeded", **given):
    return standard_use(f"uid-{number}", outcome).with_fields(at=NOW + hours(number), **given)


@pytest.mark.parametrize(
    ("oldest", "dropped"),
    [(used(0), 0), (used(0, "Failed"), 1), (used(0, "Running"), 1), (used(0, "Failed", generation=0), 0)],
)
def test_a_full_list_of_uses_keeps_the_running_ones_and_the_failures_of_this_version(oldest, dropped):
    uses = [oldest, *map(used, range(1, MOST_USES + 1))]
    status = with_uses(APPROVED, uses)
    assert status.uses == (*uses[:dropped], *uses[dropped + 1 :])
    assert (status.used, status.uses_removed_until) == (MOST_USES + 1, uses[dropped].at)
    assert with_uses(APPROVED.with_fields(status=status), uses).used == status.used


@pytest.mark.parametrize(
    ("use", "is_missing"), [(used(2), True), (used(1), False), (used(1, "Failed"), True), (used(0, "Failed"), False)]
)
def test_a_dropped_use_only_returns_if_it_has_failed_since_the_first_decision(use, is_missing):
    observed = (SeenDecision(index=0, at=NOW + hours(1)), SeenDecision(index=1, at=NOW + hours(2)))
    status = APPROVED.status.with_fields(uses_removed_until=NOW + hours(1), observed=observed)
    assert is_missing_use(APPROVED.with_fields(status=status), use) is is_missing
