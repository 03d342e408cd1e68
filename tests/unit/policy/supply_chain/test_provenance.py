"""Every Helm value with its source: the same values as in the plan."""

from typing import Any

from hypothesis import given

from lockflight.insight.plans.values import ExplainedValue, explain_values
from lockflight.policy.common.pointers import pointer_segments
from lockflight.policy.plans.values.merging import merge_layers
from lockflight.policy.rules.effective import merge_baseline
from tests.unit.policy.builders import component, environment, release
from tests.unit.policy.plans.test_values import EXTERNAL, SPEC, WHERE, values


def explained(spec: dict[str, Any], where: Any, baseline: Any, external: list[Any]) -> tuple[ExplainedValue, ...]:
    made = release(**spec)
    effective = merge_baseline(where, baseline, (where,))
    found = explain_values(made, made.spec.parts()[0], effective, where.spec, external)
    assert built(found) == merge_layers(made, made.spec.parts()[0], effective.name, effective.spec, external).values
    return found


def built(found: tuple[ExplainedValue, ...]) -> dict[str, Any]:
    whole: dict[str, Any] = {}
    for each in found:
        *way, last = pointer_segments(each.path)
        place = whole
        for step in way:
            place = place.setdefault(step, {})
        place[last] = each.value
    return whole


def test_an_effective_value_lists_what_it_overrides() -> None:
    found = explained(SPEC, WHERE, None, EXTERNAL)
    (row,) = [each for each in found if each.path == "/from"]
    assert (row.value, row.source) == ("b", "Secret b")
    assert [o.source for o in row.overridden] == [
        "ConfigMap a",
        "Environment production spec.applications.payments.values",
        "Environment production spec.values",
        "Release payments-2.4.0 spec.environments.production.components.api.values",
        "Release payments-2.4.0 spec.environments.production.values",
        "Release payments-2.4.0 spec.components[api].values",
    ]


def test_inherited_values_come_from_the_baseline() -> None:
    base = environment(values={"a": 1, "b": 1}, applications={"payments": {"values": {"c": 1}}})
    found = explained({"components": [component("api")]}, environment(values={"b": 2}), base, [])
    assert {each.path: (each.value, each.source) for each in found} == {
        "/a": (1, "baseline production of tier Production spec.values"),
        "/b": (2, "Environment production spec.values"),
        "/c": (1, "baseline production of tier Production spec.applications.payments.values"),
    }


def test_lists_are_replaced_as_one_value() -> None:
    spec = {"components": [component("api", values={"hosts": ["a"], "tls": True, "a/b": {"~": 1}})]}
    found = explained(spec, environment(values={"hosts": ["b"], "tls": {"secret": "x"}}), None, [])
    assert [(each.path, each.value, [o.value for o in each.overridden]) for each in found] == [
        ("/a~1b/~0", 1, []),
        ("/hosts", ["b"], [["a"]]),
        ("/tls/secret", "x", [True]),
    ]


def test_values_of_an_application_override_single_ones_of_the_baseline() -> None:
    base = environment(applications={"payments": {"values": {"a": 1, "b": 1}}})
    own = environment(applications={"payments": {"values": {"b": 2}}})
    found = explained({"components": [component("api")]}, own, base, [])
    assert {each.path: (each.value, each.source) for each in found} == {
        "/a": (1, "baseline production of tier Production spec.applications.payments.values"),
        "/b": (2, "Environment production spec.applications.payments.values"),
    }


@given(values, values, values, values, values)
def test_explained_values_equal_those_of_the_plan(first: Any, second: Any, third: Any, fourth: Any, fifth: Any) -> None:
    spec = {"components": [component("api", values=first)], "environments": {"production": {"values": second}}}
    own = environment(values=fourth, applications={"payments": {"values": second}})
    base = environment(values=third, applications={"payments": {"values": first}})
    explained(spec, own, base, [("ConfigMap a", fifth)])
