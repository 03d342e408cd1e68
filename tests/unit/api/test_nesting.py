"""Objects that are nested too deep are recognized, and all others are read unchanged."""

import json
from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st

from lockflight.api.schema import MOST_LEVELS, TOO_DEEP, is_nested_deeper, read_json

JSON = st.recursive(
    st.none() | st.booleans() | st.integers() | st.floats(allow_nan=False, allow_infinity=False) | st.text(),
    lambda inner: st.lists(inner) | st.dictionaries(st.text(), inner),
    max_leaves=20,
)


def nested(levels: int, inside: str = "1") -> str:
    """An object as text, for Python cannot write it."""
    return '{"a":' * levels + inside + "}" * levels


def release(name: str, values: str) -> str:
    meta = f'{{"name": "{name}", "namespace": "payments", "resourceVersion": "7", "labels": {{"a": "b"}}}}'
    return f'{{"apiVersion": "lockflight.dev/v1alpha1", "kind": "Release", "metadata": {meta}, "values": {values}}}'


@given(JSON)
def test_objects_without_deep_nesting_are_read_as_json(value: Any) -> None:
    assert read_json(json.dumps(value)) == value


@given(JSON)
def test_the_reader_for_deep_objects_agrees_with_json_where_nothing_is_too_deep(value: Any) -> None:
    assert _read_with_deep_reader(json.dumps(value)) == value


def _read_with_deep_reader(text: str) -> Any:
    from lockflight.api import schema as nesting

    return nesting._read_deep(text)


@pytest.mark.parametrize("levels", [MOST_LEVELS + 10, 1_500, 9_999])
def test_only_the_identity_of_a_too_deeply_nested_object_is_kept(levels: int) -> None:
    found = read_json(release("deep", nested(levels)))
    assert found == {
        "apiVersion": "lockflight.dev/v1alpha1",
        "kind": "Release",
        "metadata": {"name": "deep", "namespace": "payments", "resourceVersion": "7"},
        TOO_DEEP: True,
    }


def test_other_objects_in_the_list_are_complete() -> None:
    good = release("good", '{"quoted": "{{[[\\"", "list": [1, {}]}')
    text = f'{{"items": [{good}, {release("deep", nested(1_500))}, {good}], "metadata": {{"continue": "x"}}}}'
    first, deep, last = read_json(text)["items"]
    assert first == last == json.loads(good)
    assert deep["metadata"]["name"] == "deep"
    assert deep[TOO_DEEP]


def test_a_watch_event_keeps_its_type() -> None:
    found = read_json(f'{{"type": "ADDED", "object": {release("deep", nested(1_500))}}}')
    assert found["type"] == "ADDED"
    assert found["object"][TOO_DEEP]


@pytest.mark.parametrize("text", ["{", "]", "[" * 500, nested(500) + "}", nested(5, "wrong")])
def test_invalid_json_is_refused(text: str) -> None:
    with pytest.raises(ValueError):  # noqa: PT011 - whatever the reader says
        read_json(text)


def test_levels_are_counted_in_objects_and_lists() -> None:
    assert not is_nested_deeper({"a": [{"b": 1}]}, 3)
    assert is_nested_deeper({"a": [{"b": 1}]}, 2)
    assert is_nested_deeper({"a": [{"b": {}}]}, 3)


def test_pythons_own_parser_gives_up_on_such_an_object() -> None:
    """It is what Kopf uses. Python 3.11 gives up at 1,000 levels, and newer versions later."""
    with pytest.raises(RecursionError):
        json.loads(release("deep", nested(200_000)))
