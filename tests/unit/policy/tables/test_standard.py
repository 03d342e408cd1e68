"""When a standard change is suspended, and what its pattern covers."""

from dataclasses import replace

import pytest

from lockflight.api import reasons
from lockflight.api.common import RiskLevel
from lockflight.api.environment import StandardControl
from lockflight.policy.approvals.decisions import pattern_approvals
from lockflight.policy.changes.risk import target_difference
from lockflight.policy.changes.standard import PatternTarget, check_pattern, exceeding, merge_standard_rules
from tests.unit.policy.builders import EVERYBODY, NOW, change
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
