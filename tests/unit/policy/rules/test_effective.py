"""Merging an environment with its baseline: omitted fields are inherited, and no field becomes less strict."""

from collections.abc import Sequence
from functools import reduce
from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st

from lockflight.api.common import Tier, parse_duration
from lockflight.api.environment import Environment, ImagePolicy
from lockflight.api.schema import at
from lockflight.policy.promotions.gate_input import EffectiveEnvironment
from lockflight.policy.rules.effective import TIER_DEFAULTS, baseline_problems, merge_baseline
from lockflight.policy.rules.tightening import emergency_terms
from lockflight.policy.rules.upstream_environments import upstream_environments
from tests.unit.policy.builders import FIVE, ROOT, environment


def bare(tier: str, name: str = "here", namespace: str = "payments", **spec: Any) -> Environment:
    return Environment.model_validate(
        {"metadata": {"name": name, "namespace": namespace, "uid": name}, "spec": {"tier": tier, **spec}}
    )


def baseline(tier: str, **spec: Any) -> Environment:
    return bare(tier, f"baseline-{tier.lower()}", ROOT, **spec)


def of(
    where: Environment, base: Environment | None = None, stack: Sequence[Environment] = FIVE
) -> EffectiveEnvironment:
    return merge_baseline(where, base, (*stack, where))


def _up(lowest):
    return {"name": "up", "server": "main", "query": "min(up)", "threshold": {"min": lowest}}


def _watch(duration, check):
    return {"watch": {"duration": duration, "metrics": [check]}}


@pytest.mark.parametrize("where", FIVE, ids=lambda e: e.metadata.name)
def test_the_five_environments_of_the_reference_model_have_no_problems(where: Environment) -> None:
    assert of(where).problems == ()


def test_omitted_fields_get_the_defaults_of_the_tier() -> None:
    found = of(FIVE[2]).spec
    assert found.entry is not None
    assert found.exit is not None
    assert found.entry.tagged_only
    assert found.entry.evidence == ("static-analysis", "unit-tests", "integration-tests")
    assert [need.role for need in found.exit.sign_offs] == ["qa"]
    assert (found.auto_promote, found.timeout) == (True, "10m")


def test_a_baseline_replaces_only_the_defaults_that_it_sets() -> None:
    found = of(
        environment("integration", "Integration"), baseline("Integration", entry={"evidence": ["sbom"]}, soak="1h")
    )
    assert found.spec.entry is not None
    assert found.spec.entry.evidence == ("sbom",)
    assert (found.spec.soak, found.spec.timeout, found.problems) == ("1h", "10m", ())


def _scan(fail_on: str, max_age: str) -> dict[str, object]:
    return {"entry": {"scan": {"failOn": fail_on, "maxAge": max_age}}}


@pytest.mark.parametrize(
    ("tier", "spec", "base", "field"),
    [
        ("Production", {"soak": "1h"}, {"soak": "24h"}, "spec.soak is 1h: must be at least 24h"),
        ("UAT", {"entry": {"taggedOnly": False}}, {"entry": {"taggedOnly": True}}, "spec.entry.taggedOnly is false"),
        ("UAT", _scan("Critical", "7d"), _scan("High", "7d"), "spec.entry.scan.failOn is Critical: must be High or"),
        ("UAT", _scan("Low", "2w"), _scan("High", "7d"), "spec.entry.scan.maxAge is 2w: must be at most 7d"),
        ("SystemTest", {"entry": {"taggedOnly": False}}, {}, "spec.entry.taggedOnly is false"),
        ("UAT", {"entry": {"branches": ["hack"]}}, {"entry": {"branches": ["main"]}}, "spec.entry.branches"),
        ("UAT", {"entry": {"branches": []}}, {"entry": {"branches": ["main"]}}, "spec.entry.branches"),
        ("UAT", {"entry": {"images": {"require": "Versioned"}}}, {}, "spec.entry.images.require is Versioned"),
        (
            "Production",
            {"changeControl": {"normal": {"approvals": [{"role": "cab", "count": 1}]}}},
            {"changeControl": {"normal": {"approvals": [{"role": "cab", "count": 2}]}}},
            "spec.changeControl.normal.approvals[cab].count is 1: must be at least 2",
        ),
        (
            "Production",
            {"changeControl": {"normal": {"approvals": [{"role": "cab"}], "validFor": "48h"}}},
            {"changeControl": {"normal": {"approvals": [{"role": "cab"}], "validFor": "24h"}}},
            "spec.changeControl.normal.validFor is 48h: must be at most 24h",
        ),
        (
            "Production",
            {"changeControl": {"normal": {"approvals": [{"role": "cab"}], "validForTrain": True}}},
            {"changeControl": {"normal": {"approvals": [{"role": "cab"}]}}},
            "spec.changeControl.normal.validForTrain is true: must be false, as in the baseline",
        ),
        (
            "Production",
            {"changeControl": {"attempts": 5, "normal": {"approvals": [{"role": "cab"}]}}},
            {"changeControl": {"attempts": 1, "normal": {"approvals": [{"role": "cab"}]}}},
            "spec.changeControl.attempts is 5: must be at most 1",
        ),
        (
            "Production",
            {"changeControl": {"changeSystemRef": {"name": "mine"}, "normal": {"approvals": [{"role": "cab"}]}}},
            {"changeControl": {"changeSystemRef": {"name": "snow"}, "normal": {"approvals": [{"role": "cab"}]}}},
            "spec.changeControl.changeSystemRef is another system: must be snow, as the baseline says",
        ),
        (
            "UAT",
            {"exit": {"verification": [{"name": "smoke", "helmTest": {"timeout": "1s"}}]}},
            {"exit": {"verification": [{"name": "smoke", "helmTest": {"timeout": "9m"}}]}},
            "spec.exit.verification[smoke]",
        ),
        (
            "UAT",
            {"helm": {"unknownFields": "Ignore"}},
            {"helm": {"unknownFields": "Refuse"}},
            "spec.helm.unknownFields",
        ),
        ("UAT", {"helm": {"noWaitFor": ["*/*"]}}, {"helm": {"noWaitFor": []}}, "spec.helm.noWaitFor"),
        ("UAT", {"entry": {"waivable": ["pentest"]}}, {"entry": {"signed": ["pentest"]}}, "spec.entry.waivable"),
        ("UAT", {"require": "Any"}, {"require": "All"}, "spec.require is Any: must be All"),
        ("UAT", {"canary": {"role": "anybody"}}, {"canary": {"role": "sre"}}, "spec.canary.role"),
        ("UAT", {"canary": {"resumeWithin": "8h"}}, {"canary": {"resumeWithin": "1h"}}, "spec.canary.resumeWithin"),
        ("UAT", {"soakMetrics": [_up(0)]}, {"soak": "1h", "soakMetrics": [_up(1)]}, "spec.soakMetrics[up]"),
        ("UAT", {"soakMetrics": [_up(1)]}, {}, "spec.soak is 0s"),
        ("UAT", _watch("1h", _up(0)), _watch("1h", _up(1)), "spec.watch.metrics[up]"),
        ("UAT", _watch("1h", _up(1)), _watch("2h", _up(1)), "spec.watch.duration is 1h: must be at least 2h"),
        ("UAT", _watch("30s", _up(1)), {}, "spec.watch.duration is 30s: must be at least initialDelay and interval"),
    ],
)
def test_a_less_strict_value_is_a_problem_that_names_field_and_limit(
    tier: str, spec: dict[str, Any], base: dict[str, Any], field: str
) -> None:
    problems = of(bare(tier, **spec), baseline(tier, **base)).problems
    assert any(problem.startswith(field) and "must be" in problem for problem in problems), problems


@pytest.mark.parametrize(
    ("field", "limit", "entry"),
    [
        ("changeControl.normal.approvals", 8, lambda name: {"role": name}),
        ("changeControl.standard.catalog", 8, lambda name: {"role": name}),
        ("changeControl.emergency.approvals", 8, lambda name: {"role": name}),
        ("routes.replacementApprovals", 8, lambda name: {"role": name}),
        ("exit.signOffs", 8, lambda name: {"role": name}),
        ("exit.verification", 16, lambda name: {"name": name, "helmTest": {}}),
        ("entry.evidence", 16, str),
        ("entry.images.local", 32, str),
    ],
)
def test_a_list_that_is_too_long_with_that_of_the_baseline_is_a_problem_and_loses_nothing(
    field: str, limit: int, entry: Any
) -> None:
    def spec(*names: str) -> Any:
        return reduce(lambda inner, key: {key: inner}, reversed(field.split(".")), [entry(name) for name in names])

    own = bare("Production", **spec(*(f"own-{n}" for n in range(limit))))
    merged = of(own, baseline("Production", **spec("company")))
    problem = f"spec.{field} is {limit + 1} entries with those of the baseline: must be at most {limit}"
    assert problem in merged.problems
    assert len(at(merged.spec.dump(), *field.split("."))) == limit + 1


MAY_FAIL = {"verification": [{"name": "smoke", "helmTest": {"ignoreFailure": True}}]}


@pytest.mark.parametrize(
    ("where", "base", "missing"),
    [
        (bare("SystemTest"), None, "spec.exit.verification is empty"),
        (bare("SystemTest", exit=MAY_FAIL), None, "at least one check in tier SystemTest whose failure is not ignored"),
        (bare("UAT", exit=MAY_FAIL), None, "spec.exit.verification[smoke].ignoreFailure is true: must be absent"),
        (
            bare("SystemTest", exit={"verification": [{"name": "s", "helmTest": {}}]}),
            baseline("SystemTest", exit={"signOffs": [{"role": "dev"}]}),
            "a list with role qa in tier SystemTest",
        ),
        (bare("UAT"), baseline("UAT", exit={"signOffs": []}), "a list with role business in tier UAT"),
        (bare("UAT"), baseline("UAT", entry={"images": {"require": "Any"}}), "must be Digest in tier UAT"),
        (bare("Production"), None, "spec.changeControl is absent"),
        (bare("Production", changeControl={"attempts": 1}), None, "spec.changeControl.normal is absent"),
        (bare("UAT", changeControl={"attempts": 1}), None, "spec.changeControl.normal is absent"),
    ],
)
def test_a_baseline_cannot_lower_the_minimum_of_its_tier(
    where: Environment, base: Environment | None, missing: str
) -> None:
    problems = of(where, base).problems
    assert any(missing in problem for problem in problems), problems


counts = st.dictionaries(st.sampled_from(["cab", "security"]), st.integers(1, 3), min_size=1).map(
    lambda found: [{"role": role, "count": count} for role, count in found.items()]
)
spans = st.sampled_from(["1h", "24h", "90m", "2d"])
specs = st.fixed_dictionaries(
    {},
    optional={
        "soak": spans,
        "entry": st.fixed_dictionaries(
            {},
            optional={
                "taggedOnly": st.booleans(),
                "scan": st.fixed_dictionaries(
                    {"failOn": st.sampled_from(["Critical", "Low"]), "maxAge": st.sampled_from(["1d", "1w"])}
                ),
                "evidence": st.lists(st.sampled_from(["a", "b", "c"]), unique=True),
                "images": st.fixed_dictionaries({"require": st.sampled_from(list(ImagePolicy))}),
                "branches": st.lists(st.sampled_from(["main", "develop"]), unique=True),
            },
        ),
        "exit": st.fixed_dictionaries({"signOffs": counts}),
        "changeControl": st.fixed_dictionaries(
            {"normal": st.fixed_dictionaries({"approvals": counts}, optional={"validFor": spans})},
            optional={"attempts": st.integers(1, 4)},
        ),
    },
)


@given(st.sampled_from(list(Tier)), specs, specs)
def test_the_merged_environment_is_never_less_strict_than_the_baseline(
    tier: Tier, spec: dict[str, Any], base: dict[str, Any]
) -> None:
    found = of(bare(tier, **spec), baseline(tier, **base))
    floor = of(bare(tier), baseline(tier, **base)).spec
    now = found.spec
    assert parse_duration(now.soak or "0s") >= parse_duration(floor.soak or "0s")
    mine, theirs = now.entry, floor.entry
    if theirs is not None:
        assert mine is not None
        assert mine.tagged_only or not theirs.tagged_only
        if theirs.scan is not None:
            assert mine.scan.fail_on.rank <= theirs.scan.fail_on.rank
            assert parse_duration(mine.scan.max_age) <= parse_duration(theirs.scan.max_age)
        assert set(mine.evidence or ()) >= set(theirs.evidence or ())
        if theirs.images and theirs.images.require:
            assert mine.images is not None
            assert mine.images.require is not None
            assert list(ImagePolicy).index(mine.images.require) <= list(ImagePolicy).index(theirs.images.require)
        if theirs.branches and not found.problems:
            assert mine.branches
            assert set(mine.branches) <= set(theirs.branches)
    assert _holds(now.exit and now.exit.sign_offs, floor.exit and floor.exit.sign_offs)
    if floor.change_control is not None:
        assert now.change_control is not None
        assert _holds(
            now.change_control.normal and now.change_control.normal.approvals,
            floor.change_control.normal and floor.change_control.normal.approvals,
        )
        if floor.change_control.attempts:
            assert now.change_control.attempts is not None
            assert now.change_control.attempts <= floor.change_control.attempts


def _holds(mine: Any, theirs: Any) -> bool:
    have = {need.role: need.count for need in mine or ()}
    return all(have.get(need.role, 0) >= need.count for need in theirs or ())


def test_the_default_upstream_is_the_next_lower_tier_in_the_stack() -> None:
    assert upstream_environments(FIVE[4], FIVE) == ("uat",)
    assert upstream_environments(FIVE[4], (*FIVE, environment("client-uat", "UAT"))) == ("client-uat", "uat")
    assert upstream_environments(FIVE[4], (FIVE[0], FIVE[1], FIVE[4])) == ("integration",)
    assert upstream_environments(FIVE[1], FIVE) == ()
    assert upstream_environments(environment(promotesFrom=[]), FIVE) == ()


@pytest.mark.parametrize(
    ("promotes_from", "said"),
    [
        (
            ["staging"],
            "spec.promotesFrom is staging: must be an environment of this stack: integration, local, production,",
        ),
        (["production"], "of tier Production: must be tier UAT or lower"),
    ],
)
def test_an_invalid_upstream_environment_is_a_problem(promotes_from: list[str], said: str) -> None:
    stack = (*FIVE[:3], FIVE[4])
    problems = of(bare("UAT", "uat", promotesFrom=promotes_from), None, stack).problems
    assert any(said in problem for problem in problems), problems


def test_a_cycle_is_reported_only_on_the_environments_in_it() -> None:
    a, b = bare("UAT", "a", promotesFrom=["b"]), bare("UAT", "b", promotesFrom=["a"])
    outside = bare("UAT", "c", promotesFrom=["a"])
    stack = (a, b, outside)
    assert any("a cycle, a → b → a" in problem for problem in merge_baseline(a, None, stack).problems)
    assert any("a cycle, b → a → b" in problem for problem in merge_baseline(b, None, stack).problems)
    assert not any("cycle" in problem for problem in merge_baseline(outside, None, stack).problems)


@pytest.mark.parametrize("tier", list(Tier))
def test_every_tier_has_its_defaults(tier: Tier) -> None:
    assert TIER_DEFAULTS[tier].tier is tier
    assert TIER_DEFAULTS[tier].auto_promote is (tier.rank < Tier.UAT.rank)


def test_production_has_no_automatic_promotion_by_default() -> None:
    assert of(FIVE[4]).spec.auto_promote is False
    assert of(environment(autoPromote=True)).spec.auto_promote is True


RULE: dict[str, Any] = {
    "approvals": [{"role": "ecab"}],
    "bypass": ["Soak", "Evidence", "Order"],
    "orderDownTo": "SystemTest",
    "ratify": {"approvals": [{"role": "cab", "count": 2}], "within": "48h"},
}
CAB: dict[str, Any] = {"normal": {"approvals": [{"role": "cab"}]}}


@pytest.mark.parametrize(
    ("given", "problem"),
    [
        ({}, ""),
        ({"severities": ["Sev1", "Sev2"]}, "severities is Sev2: must be a subset of"),
        ({"bypass": ["Soak", "SignOffs"], "orderDownTo": None}, "bypass is SignOffs: must be a subset of"),
        ({"orderDownTo": "Integration"}, "orderDownTo is Integration: must be SystemTest or higher"),
        ({"orderDownTo": "UAT"}, ""),
        ({"ratify": {"within": "72h"}}, "ratify.within is 72h: must be at most 48h"),
        ({"ratify": {"approvals": [{"role": "cab", "count": 1}]}}, "ratify.approvals[cab].count is 1"),
        ({"reviewWithin": "200h"}, "reviewWithin is 200h: must be at most 120h"),
        ({"reviewWithin": "24h"}, ""),
        ({"approvals": [{"role": "lead"}]}, ""),
    ],
)
def test_a_stack_can_only_tighten_the_rules_for_emergencies(given: dict[str, Any], problem: str) -> None:
    mine = {key: value for key, value in {**RULE, **given}.items() if value is not None}
    where = bare("Production", changeControl={**CAB, "emergency": mine})
    found = of(where, baseline("Production", changeControl={**CAB, "emergency": RULE}))
    assert len(found.problems) == bool(problem)
    assert problem in "".join(found.problems)


def test_a_stack_adds_its_ratifiers_to_those_that_the_baseline_has_by_default() -> None:
    emergency = {"approvals": [{"role": "ecab"}]}
    where = bare("Production", changeControl={"emergency": emergency | {"ratify": {"approvals": [{"role": "lead"}]}}})
    found = of(where, baseline("Production", changeControl={**CAB, "emergency": emergency}))
    assert {each.role for each in emergency_terms(found.spec.change_control).ratify} == {"cab", "lead"}


def test_a_stack_cannot_allow_emergencies_if_its_baseline_does_not() -> None:
    where = bare("Production", changeControl={**CAB, "emergency": RULE})
    found = of(where, baseline("Production", changeControl=CAB))
    assert found.problems == (
        "spec.changeControl.emergency is given: must be absent, because the baseline accepts no emergencies",
    )
    assert found.spec.change_control is not None
    assert found.spec.change_control.emergency is None


def test_a_stack_cannot_allow_standard_changes_if_its_baseline_does_not() -> None:
    where = bare("Production", changeControl={**CAB, "standard": {"catalog": [{"role": "lead"}]}})
    found = of(where, baseline("Production", changeControl=CAB))
    assert found.problems == (
        "spec.changeControl.standard is given: must be absent, because the baseline accepts no standard changes",
    )
    assert found.spec.change_control is not None
    assert found.spec.change_control.standard is None


def test_values_of_an_application_are_merged_with_those_of_the_baseline() -> None:
    held = bare("UAT", applications={"payments": {"values": {"log": {"level": "debug"}}, "hold": {"reason": "x"}}})
    found = of(held, baseline("UAT", applications={"payments": {"values": {"log": {"json": True}}}}))
    assert found.spec.applications is not None
    merged = found.spec.applications["payments"]
    assert merged.values == {"log": {"json": True, "level": "debug"}}
    assert merged.hold is not None


def test_a_baseline_gives_no_application_a_secret() -> None:
    settings = {"valuesFrom": [{"kind": "Secret", "name": "db"}]}
    base = baseline("UAT", applications={"payments": settings, "ledger": settings})
    own = bare("UAT", applications={"payments": {"values": {"replicas": 2}}})
    assert of(own, base).spec.all_sources() == ()
    assert baseline_problems(base.spec)[0].startswith("spec.applications.payments.valuesFrom has no effect")


def test_fields_that_a_baseline_cannot_pass_on_are_reported() -> None:
    source = {"kind": "ConfigMap", "name": "production"}
    (problem,) = baseline_problems(baseline("Production", valuesFrom=[source]).spec)
    assert problem.startswith("spec.valuesFrom has no effect in the baseline")
    (problem,) = baseline_problems(baseline("Production", retired=True).spec)
    assert problem.startswith("spec.retired has no effect in the baseline")
    assert baseline_problems(baseline("Production", changeControl=CAB, hold={"reason": "x"}).spec) == ()


def test_production_allows_emergencies_for_sev1_only() -> None:
    loose = {**CAB, "emergency": {**RULE, "severities": ["Sev1", "Sev2"]}}
    found = of(bare("Production", changeControl=CAB), baseline("Production", changeControl=loose))
    assert "Sev1 in tier Production" in "".join(found.problems)
    assert of(bare("UAT", changeControl={**loose}), None).problems == ()


_BYPASS = ("Soak", "Cadence", "ChangeWindow", "SignOffs", "Evidence", "ReviewDebt")


@given(
    st.lists(st.sampled_from(_BYPASS), unique=True),
    st.lists(st.sampled_from(_BYPASS), unique=True),
    st.integers(1, 300),
    st.integers(1, 300),
)
def test_merged_emergency_rules_take_the_stricter_value_of_each_field(
    mine: list[str], theirs: list[str], within: int, most: int
) -> None:
    def rule(names: list[str], hours: int) -> dict[str, Any]:
        return {**CAB, "emergency": {"approvals": [{"role": "ecab"}], "bypass": names, "reviewWithin": f"{hours}h"}}

    where = bare("Production", changeControl=rule(mine, within))
    found = of(where, baseline("Production", changeControl=rule(theirs, most)))
    assert found.spec.change_control is not None
    counted = found.spec.change_control.emergency
    assert counted is not None
    assert set(counted.bypass or ()) == set(mine) & set(theirs)
    assert parse_duration(counted.review_within or "") == parse_duration(f"{min(within, most)}h")
    assert bool(found.problems) == (not set(mine) <= set(theirs) or within > most)
