"""Integers beyond 2^53, which Helm and the API server return as rounded floats."""

import pytest

from lockflight.policy.plans.approved_objects import ApprovedObjects
from tests.unit.policy.catalog import part

LARGEST, AS_GO_WRITES_IT = 2**63 - 1, 9223372036854776000


def definition(maximum: float) -> dict[str, object]:
    return {"apiVersion": "example.com/v1", "kind": "Limit", "metadata": {"name": "a"}, "spec": {"maximum": maximum}}


@pytest.mark.parametrize(
    ("planned", "applied", "same"),
    [(2.0**64, 18446744073709552000, True), (LARGEST, LARGEST - 1, False), (LARGEST, 2**62, False)],
)
def test_only_rounding_is_no_difference_from_the_plan(planned: float, applied: int, *, same: bool) -> None:
    approved = ApprovedObjects([definition(planned)], [definition(planned)])
    assert (approved.find_difference([definition(applied)], "shop", 1) is None) == same


def test_a_value_that_helm_has_rounded_has_not_changed() -> None:
    assert part(values={"limit": LARGEST}).values == part(values={"limit": AS_GO_WRITES_IT}).values
    assert part(values={"limit": LARGEST}).values != part(values={"limit": 2**62}).values
