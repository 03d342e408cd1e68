"""Code that uses the former fields of ``Deps`` sees and changes the same state as their owners."""

from dataclasses import fields

import pytest

from lockflight.policy.live.expected import ExpectedObject
from lockflight.workflow.runtime.deps import Deps
from lockflight.workflow.runtime.former_fields import _MOVED
from tests.unit.workflow.deps import make_deps


@pytest.mark.parametrize("name", _MOVED)
def test_a_former_field_can_be_read_and_passed_to_the_constructor(name: str) -> None:
    value = getattr(make_deps(), name)
    assert getattr(make_deps(**{name: value}), name) is value


def test_a_former_field_shares_its_state_with_the_owner() -> None:
    deps = make_deps(busy_targets={("shop-uat", "shop"): "uid"})
    assert deps.executions.is_reserved("shop-uat", "shop")
    with deps.executions.executing("uid") as running:
        assert deps.running_promotions == {"uid": running}


def test_the_positional_arguments_of_77e34312_reach_their_fields() -> None:
    given = make_deps()
    shared = [getattr(given, each.name) for each in fields(Deps)[:23]]
    names = (
        "last_snapshots cluster_tests running_promotions applied_objects unauthorized_findings promotable_inputs "
        "configuration_inputs value_sources_read_at live_differences drift_checks compare_first comparison_requested "
        "data_classes guard_states cluster_rbac namespace_rbac all_namespaced_rbac reading_rbac access_inputs "
        "access_holders process_key"
    )
    former = {name: getattr(given, name) for name in names.split()}
    deps = Deps(*shared, *former.values(), {("shop-uat", "shop"): "uid"})
    assert [name for name, value in former.items() if getattr(deps, name) is not value] == []
    assert deps.executions.is_reserved("shop-uat", "shop")


def test_the_positional_arguments_of_6e548e18_reach_their_fields() -> None:
    given = make_deps()
    assert Deps(*(getattr(given, each.name) for each in fields(Deps))) == given


async def test_manifests_that_are_given_as_applied_are_compared_instead_of_those_in_helm() -> None:
    async def read() -> tuple[ExpectedObject, ...]:
        return ()

    manifest, stamp = {"kind": "ConfigMap"}, "uid [] [1]"
    comparisons = make_deps(applied_objects={("uid", "shop-uat"): (manifest,)}).comparisons
    comparisons.keep_only({(stamp, "shop-uat")})
    assert await comparisons.applied(stamp, "shop-uat", read) == (ExpectedObject((manifest,)),)
    assert await comparisons.applied("uid [] [2]", "shop-uat", read) == ()
