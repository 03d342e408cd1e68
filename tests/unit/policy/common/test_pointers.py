"""JSON pointers, and which fields they leave out."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from lockflight.policy.common.pointers import IgnoredFields, pointer_segments, to_pointer

SEGMENTS = st.lists(st.text(alphabet="ab~/01*.-", max_size=5), max_size=5)


@given(SEGMENTS)
def test_pointers_survive_a_round_trip(segments: list[str]) -> None:
    assert pointer_segments(to_pointer(segments)) == tuple(segments)


@given(SEGMENTS, SEGMENTS)
def test_a_pointer_covers_itself_and_its_children(above: list[str], below: list[str]) -> None:
    assert IgnoredFields([to_pointer(above)]).covers([*above, *below])


@given(SEGMENTS.filter(bool), SEGMENTS)
def test_a_pointer_does_not_cover_siblings(segments: list[str], below: list[str]) -> None:
    other = [*segments[:-1], f"{segments[-1]}x", *below]
    assert IgnoredFields([to_pointer(segments)]).covers(other) == (segments[-1] == "*")


@given(SEGMENTS.filter(bool))
def test_a_pointer_does_not_cover_its_parents(segments: list[str]) -> None:
    assert not IgnoredFields([to_pointer(segments)]).covers(segments[:-1])


@pytest.mark.parametrize(
    ("pointer", "path", "covered"),
    [
        ("/spec/replicas", ("spec", "replicas"), True),
        ("/spec/replicas", ("spec", "replicasMax"), False),
        ("/spec/template", ("spec", "template", "spec", "containers", 0, "image"), True),
        ("/spec/template/spec/containers/*/image", ("spec", "template", "spec", "containers", 1, "image"), True),
        ("/spec/template/spec/containers/0/image", ("spec", "template", "spec", "containers", 1, "image"), False),
        ("/metadata/annotations/a~1b", ("metadata", "annotations", "a/b"), True),
        ("/metadata/annotations/a~0b", ("metadata", "annotations", "a~b"), True),
        ("/metadata/annotations/~01", ("metadata", "annotations", "~1"), True),
    ],
)
def test_ignored_fields_are_removed(pointer: str, path: tuple[str | int, ...], *, covered: bool) -> None:
    assert IgnoredFields([pointer]).covers(path) == covered


@pytest.mark.parametrize("pointer", ["spec/replicas", "/spec/~2", "/spec/a~"])
def test_an_invalid_pointer_is_refused(pointer: str) -> None:
    with pytest.raises(ValueError, match="is not a JSON pointer"):
        pointer_segments(pointer)
