"""Code that uses the former fields of ``Deps`` sees and changes the same state as their owners."""

import pytest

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
