"""Digests: the same for the same content, and different for any other."""

import hashlib
import json
import tracemalloc
from typing import Any

import pytest
import rfc8785
from hypothesis import example, given
from hypothesis import strategies as st

from lockflight.api.changerequest import ChangePlan
from lockflight.policy.common.digests import canonical_digest, change_digest, release_digest
from tests.unit.policy.builders import component, digest, release

leaves = st.one_of(
    st.none(),
    st.booleans(),
    st.integers(-(2**53) + 1, 2**53 - 1),
    st.floats(allow_nan=False, allow_infinity=False),
    st.text(st.characters(exclude_categories=["Cs"])),
)
values = st.dictionaries(
    st.text(st.characters(exclude_categories=["Cs"])),
    st.recursive(
        leaves,
        lambda inner: st.lists(inner) | st.dictionaries(st.text(st.characters(exclude_categories=["Cs"])), inner),
        max_leaves=8,
    ),
)


def turned_round(value: Any) -> Any:
    """The same content with every object's keys in the opposite order."""
    if isinstance(value, dict):
        return {key: turned_round(value[key]) for key in reversed(list(value))}
    return [turned_round(item) for item in value] if isinstance(value, list) else value


@given(values)
def test_the_order_of_keys_does_not_matter(value: dict[str, Any]) -> None:
    assert canonical_digest(turned_round(value)) == canonical_digest(value)


@given(values)
def test_a_round_trip_through_json_does_not_matter(value: dict[str, Any]) -> None:
    assert canonical_digest(json.loads(json.dumps(value))) == canonical_digest(value)


@given(values)
@example({"text": "".join(map(chr, range(0x100))) + "\u2028\U0001f600", "b": [True, None, (2**53 - 1,)], "B": {}})
@example({"\uffff": 1, "\U0001f600": 2})
@example({"numbers": [1.0, 1e21, -0.0]})
def test_any_implementation_of_rfc_8785_has_the_same_digest(value: dict[str, Any]) -> None:
    assert canonical_digest(value) == f"sha256:{hashlib.sha256(rfc8785.dumps(value)).hexdigest()}"


@given(values, values)
def test_other_content_has_another_digest(one: dict[str, Any], other: dict[str, Any]) -> None:
    assert one == other or canonical_digest(one) != canonical_digest(other)


@pytest.mark.parametrize("value", [float("nan"), float("inf"), "\ud800", {1: "x"}, object()])
def test_values_outside_of_canonical_json_are_refused(value: Any) -> None:
    with pytest.raises(ValueError, match=r".+"):
        canonical_digest({"a": [value]} if not isinstance(value, dict) else value)


def test_the_error_names_the_invalid_field() -> None:
    with pytest.raises(ValueError, match=r"^api\.ports\[1\]\.number cannot be written as canonical JSON: "):
        canonical_digest({"api": {"ports": [{}, {"number": float("inf")}]}})


CHARTS = {"app": digest("chart")}


def of(**spec: Any) -> str:
    return release_digest(release(**spec), CHARTS)


def test_the_release_digest_covers_components_and_configuration() -> None:
    first = of()
    assert first == of()
    assert first == of(version="9.9.9", evidence=[], source=None)
    assert first != of(components=[component(values={"a": 1})])
    assert first != of(environments={"uat": {"values": {"a": 1}}})
    assert first != release_digest(release(), {"app": digest("other chart")})


def test_null_and_absent_values_have_different_digests() -> None:
    assert of(components=[component(values={"a": None})]) != of(components=[component(values={})])
    assert of(environments={"uat": {"values": {"a": None}}}) != of(environments={"uat": {"values": {}}})


def test_the_release_digest_covers_declared_data() -> None:
    fixtures = {"name": "fixtures", "class": "Synthetic"}
    first = of(components=[component(data=[fixtures])])
    assert first != of()
    assert first != of(components=[component(data=[{**fixtures, "class": "Anonymized"}])])


def test_the_order_of_components_matters() -> None:
    charts = {"api": digest("a"), "web": digest("b")}
    one = release(components=[component("api"), component("web")])
    other = release(components=[component("web"), component("api")])
    assert release_digest(one, charts) != release_digest(other, charts)


def test_the_change_digest_covers_all_plans_in_any_order() -> None:
    uat, production = (ChangePlan(environment=e, digest=digest(e)) for e in ("uat", "production"))
    assert change_digest([uat, production]) == change_digest([production, uat])
    assert change_digest([uat, production]) != change_digest([production])
    assert change_digest([uat]) != change_digest([uat.model_copy(update={"digest": digest("x")})])


def test_the_search_for_an_invalid_field_does_not_copy_a_long_key_for_each_field() -> None:
    value = {"k" * 100_000: {**{f"a{n}": n for n in range(1000)}, "invalid": float("inf")}}
    tracemalloc.start()
    with pytest.raises(ValueError, match="cannot be written as canonical JSON"):
        canonical_digest(value)
    most = tracemalloc.get_traced_memory()[1]
    tracemalloc.stop()
    assert most < 10_000_000
