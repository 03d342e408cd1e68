"""Every field of a rule either voids the approvals of a change when it is edited, or has a reason not to."""

from typing import Any

import pytest

from lockflight.api.changesystem import ChangeSystemSpec
from lockflight.api.common import Schema
from lockflight.api.environment import ApplicationValues, EnvironmentSpec, Target
from lockflight.api.environment_rules import DriftRules
from lockflight.api.freezewindow import FreezeWindowSpec
from lockflight.api.releasecalendar import ReleaseCalendarSpec
from lockflight.api.standardchange import StandardChangeSpec
from lockflight.policy.approvals.context import context_digest
from lockflight.policy.changes.bound_rules import rules_of
from lockflight.policy.rules.effective import merge_baseline
from tests.unit.policy.builders import environment

CHECK = {"name": "errors", "server": "main", "query": "errors", "threshold": {"max": 1}}
BOUND: dict[str, Any] = {
    "promotesFrom": ["other"],
    "require": "Any",
    "soak": "1h",
    "soakMetrics": [CHECK],
    "entry": {"taggedOnly": True},
    "calendarRef": {"name": "trains"},
    "changeControl": {"attempts": 3},
    "exit": {"signOffs": [{"role": "qa"}]},
    "watch": {"duration": "1h", "metrics": [CHECK]},
    "data": {"allowed": ["Synthetic"]},
    "canary": {"role": "sre"},
    "helm": {"unknownFields": "Ignore"},
    "deployer": {"type": "Flux", "repository": "oci://registry.example/plans"},
    "target.pauseBetweenClusters": "1h",
    "drift.mode": "Detect",
    "drift.ignore": ["/spec/replicas"],
    "drift.additions": {"volumes": ["token"]},
}
"""Fields of an Environment in the plan's digest or its context, each with a value that is not the default."""
THROUGH_THE_PLAN = {
    *("tier", "target.namespace", "target.namespaces", "target.cluster", "target.clusters", "target.furtherNamespaces"),
    *("target.clusterResources", "target.wildcardRoles", "values", "valuesFrom", "applications.values"),
    *("applications.valuesFrom", "clusters"),
}
"""They decide where and what is applied, which the plan's digest covers."""
NOT_BOUND = {
    "url": "is only shown",
    "hold": "only pauses, and has to be ended without a new approval",
    "applications.hold": "the same",
    "retired": "only forbids",
    "access": "is about people, not the release; gate AccessLadder judges the real rights at the start",
    "programs": "the same",
    "governance": "approves itself; gate Rules judges it at the start",
    "routes": "says when a release may move, as the calendar does; the gates judge it at the start",
    "onFailure": "the rollback plan of the change takes precedence",
    "autoPromote": "a promotion passes the same gates, whoever creates it",
    "autoRetries": "the same, and changeControl.attempts limits them",
    "timeout": "changes how long a failure takes, not what passes",
    "drift.interval": "gate Drift compares again at the start",
}
JUDGED_AT_THE_START: dict[type[Schema], str] = {
    FreezeWindowSpec: "reason timeZone start end recurrence environments applications exempt override onRunning lift "
    "train futureNames",
    ReleaseCalendarSpec: "timeZone sprint train movedTrains holidays cab changeWindows criticalDates hotfix",
    StandardChangeSpec: "title pattern securityImpact maxUses validUntil",
    ChangeSystemSpec: "type url pagesUrl secretRef serviceNow jira fields extraFields states roles defaultRole people "
    "members",
}
"""Other rules are in no plan: gates read them before each start, and their own approvals cover all fields."""


def fields_of(model: type[Schema], prefix: str = "") -> set[str]:
    return {f"{prefix}{field.alias}" for field in model.model_fields.values()}


def test_every_field_of_an_environment_is_classified_once() -> None:
    parts: dict[str, type[Schema]] = {"target": Target, "drift": DriftRules, "applications": ApplicationValues}
    fields = (fields_of(EnvironmentSpec) - parts.keys()).union(*(fields_of(m, f"{n}.") for n, m in parts.items()))
    assert sorted([*BOUND, *THROUGH_THE_PLAN, *NOT_BOUND]) == sorted(fields)


@pytest.mark.parametrize("model", JUDGED_AT_THE_START)
def test_every_field_of_another_rule_is_classified(model: type[Schema]) -> None:
    assert set(JUDGED_AT_THE_START[model].split()) == fields_of(model)


@pytest.mark.parametrize("field", BOUND)
def test_a_bound_field_changes_what_is_approved(field: str) -> None:
    def approved(given: dict[str, Any]) -> object:
        production = environment(tier="UAT" if field == "drift.mode" else "Production", **given)
        effective = merge_baseline(production, None, [production])
        return rules_of(effective), context_digest(effective.spec, "payments", (), ())

    name, _, part = field.partition(".")
    assert approved({name: {part: BOUND[field]} if part else BOUND[field]}) != approved({})
