"""Gate DataPolicy: the environment allows the data of a release."""

from collections.abc import Mapping
from dataclasses import replace
from typing import Any

import pytest

from lockflight.api import reasons
from lockflight.api.common import Tier
from lockflight.api.environment import Environment
from lockflight.api.environment_rules import DataClass
from lockflight.api.promotion import Outcome
from lockflight.policy.common.verdicts import Verdict
from lockflight.policy.plans.model import DataUse, Plan, PlanProblem, Ref
from lockflight.policy.rules.effective import merge_baseline
from tests.unit.policy.builders import FIVE, ROOT, altered, component, environment, release, verdict, world

SYNTHETIC, ANONYMIZED, PRODUCTION = DataClass


def brings(*classes: DataClass) -> Any:
    """A release with a component that contains data of these classes."""
    return release(components=[component(data=[{"name": f"d{n}", "class": each} for n, each in enumerate(classes)])])


@pytest.mark.parametrize("tier", Tier)
@pytest.mark.parametrize("given", DataClass)
def test_production_data_is_only_allowed_in_production_by_default(tier: Tier, given: DataClass) -> None:
    where = next(e for e in FIVE if e.spec.tier is tier)
    found = verdict(reasons.DATA_POLICY, world(environment=where, release=brings(given)))
    open_ = given is not PRODUCTION or tier is Tier.PRODUCTION
    assert found.open == open_
    assert found.reason == (reasons.PASSED if open_ else "DataClassNotAllowed")


def test_the_message_names_the_declaration_and_the_allowed_classes() -> None:
    where = environment(data={"allowed": ["Production"]})
    found = verdict(reasons.DATA_POLICY, world(environment=where, release=brings(SYNTHETIC)))
    assert found.outcome is Outcome.DENIED
    assert found.message == (
        "spec.components[app].data[d0] of release payments-2.4.0 is Synthetic, but production allows Production"
    )
    assert found.steps[0].what == "bring data of an allowed class, and release a new version of payments"


@pytest.mark.parametrize(
    ("baseline", "stack", "allowed"),
    [
        (None, ["Synthetic"], {"Synthetic"}),
        (["Synthetic"], None, {"Synthetic"}),
        (["Synthetic", "Anonymized"], ["Anonymized"], {"Anonymized"}),
    ],
)
def test_a_stack_allows_what_its_baseline_allows_or_less(
    baseline: list[str] | None, stack: list[str] | None, allowed: set[str]
) -> None:
    found = merge_baseline(_uat(stack), _uat(baseline, ROOT) if baseline else None, FIVE)
    assert found.problems == ()
    assert found.spec.data is not None
    assert set(found.spec.data.allowed) == allowed


def test_allowing_more_data_than_the_baseline_is_a_problem() -> None:
    found = merge_baseline(_uat(["Synthetic", "Anonymized"]), _uat(["Synthetic"], ROOT), FIVE)
    assert found.problems == ("spec.data.allowed is Anonymized: must be some of Synthetic",)


@pytest.mark.parametrize("where", ["stack", "baseline"])
def test_no_rule_lets_production_data_below_production(where: str) -> None:
    loose, plain = _uat(["Synthetic", "Production"]), _uat(None)
    found = merge_baseline(loose, None, FIVE) if where == "stack" else merge_baseline(plain, loose, FIVE)
    assert any("data.allowed is" in problem for problem in found.problems)


def _uat(allowed: list[str] | None, namespace: str = "payments") -> Environment:
    return environment("uat", "UAT", namespace, **({"data": {"allowed": allowed}} if allowed else {}))


SECRET = Ref("v1", "Secret", "ledger-dump")
VIA = "Deployment api, spec.template.spec.containers[app].envFrom[0].secretRef.name"
LABEL = "lockflight.dev/data-class"
UAT = next(e for e in FIVE if e.spec.tier is Tier.UAT)


def works_with(
    live: Mapping[Ref, str] | PlanProblem | None, *, brought: str | None = None, space: str | None = None, **given: Any
) -> Verdict:
    """What the gate says in UAT of a release that refers to SECRET."""
    s = world(environment=UAT, **given)
    assert isinstance(s.observed.plan, Plan)
    assert s.observed.namespace is not None
    use = DataUse("app", SECRET, VIA, brought)
    labels = {**s.observed.namespace.labels, **({LABEL: space} if space else {})}
    s = altered(
        s,
        plan=replace(s.observed.plan, data=(use,)),
        data_labels=live,
        namespace=replace(s.observed.namespace, labels=labels),
    )
    return verdict(reasons.DATA_POLICY, s)


@pytest.mark.parametrize("text", ["Synthetic", "Anonymized", None])
def test_allowed_and_unlabeled_objects_pass(text: str | None) -> None:
    assert works_with({SECRET: text} if text else {}).outcome is Outcome.PASSED


def test_a_forbidden_label_is_reported_with_object_and_reference() -> None:
    found = works_with({SECRET: "Production"})
    assert (found.outcome, found.reason) == (Outcome.WAITING, "DataLabelNotAllowed")
    assert found.message.startswith(
        f"Secret ledger-dump ({VIA}) is labeled Production, but uat allows Synthetic, Anonymized:"
    )
    assert found.retry_at is not None


@pytest.mark.parametrize("text", ["production", "Public", ""])
def test_an_unknown_data_class_closes_the_gate(text: str) -> None:
    assert works_with({SECRET: text}).reason == "DataLabelUnknown"
    assert works_with({}, brought=text).reason == "DataLabelUnknown"


def test_a_chart_with_forbidden_data_closes_the_gate() -> None:
    assert works_with({}, brought="Production").reason == "DataLabelNotAllowed"


def test_a_chart_cannot_change_the_class_of_existing_data() -> None:
    found = works_with({SECRET: "Production"}, brought="Synthetic")
    assert found.reason == "DataLabelContradicts"
    assert "is labeled Production in the target, but Synthetic in the chart" in found.message


@pytest.mark.parametrize("name", ["ledger-dump", "dump"])
def test_a_label_that_contradicts_the_declaration_is_refused(name: str) -> None:
    declares = release(components=[component(data=[{"name": name, "class": "Synthetic"}])])
    found = works_with({SECRET: "Anonymized"}, release=declares)
    assert found.reason == "DataLabelContradicts"
    assert f"is labeled Anonymized, but component app declares data[{name}] as Synthetic" in found.message
    assert works_with({SECRET: "Synthetic"}, release=declares).outcome is Outcome.PASSED


def test_data_cannot_exceed_the_label_of_its_namespace() -> None:
    assert works_with({}, space="Production").reason == "DataLabelNotAllowed"
    assert works_with({}, space="secret").reason == "DataLabelUnknown"
    assert works_with({SECRET: "Synthetic"}, space="Anonymized").outcome is Outcome.PASSED
    assert works_with({SECRET: "Anonymized"}, space="Synthetic").reason == "DataLabelContradicts"
    assert works_with({}, space="Synthetic", release=brings(ANONYMIZED)).reason == "DataLabelContradicts"


@pytest.mark.parametrize(
    "live", [None, PlanProblem("CannotEvaluate", "users may not list secrets: give them the right")]
)
def test_unreadable_labels_close_the_gate(live: PlanProblem | None) -> None:
    found = works_with(live)
    assert (found.outcome, found.reason) == (Outcome.WAITING, reasons.CANNOT_EVALUATE)
    assert live is None or live.message in found.message
