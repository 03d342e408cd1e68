"""The complete difference of a plan, as it is stored and shown."""

import base64
import gzip
import hashlib
import json

import pytest

from lockflight.insight.changes.view import whole_lines, whole_notes
from lockflight.policy.plans.whole_difference import WholeChange, WholeDifference, pack, room_for_plan, unpack


def stored(changes: list[WholeChange], room: int = 100_000) -> WholeDifference:
    packed = pack(changes, room)
    assert packed is not None
    assert len(packed) <= room
    difference = unpack(packed)
    assert difference is not None
    return difference


def shown(old: str | None, new: str | None) -> list[str]:
    difference = stored([WholeChange("ConfigMap app", "Changed", "data.file", old, new)])
    return [text for _, text in whole_lines(difference.changes)][1:]


def noise(seed: object, blocks: int) -> str:
    return "".join(hashlib.sha256(f"{seed} {block}".encode()).hexdigest() for block in range(blocks))


def test_every_place_in_which_long_texts_differ_is_shown() -> None:
    old = [f"setting {number}" for number in range(1, 101)]
    new = [*old[:9], "first", *old[10:89], "second", *old[89:]]
    assert shown("\n".join(old), "\n".join(new)) == [
        "data.file:",
        *("@@ line 9 @@", " setting 9", "-setting 10", "+first", " setting 11"),
        *("@@ line 89 @@", " setting 89", "+second", " setting 90"),
    ]


def test_compact_json_is_compared_piece_by_piece() -> None:
    old = {f"key{number}": number for number in range(100)}
    lines = shown(json.dumps(old), json.dumps({**old, "key50": "other"}))
    assert [line for line in lines if line[0] in "+-"] == ['- "key50": 50,', '+ "key50": "other",']


def test_texts_with_very_many_lines_lose_nothing() -> None:
    old = [str(number) for number in range(5000)]
    lines = shown("\n".join(old), "\n".join(["first", *old[1:-1], "last"]))
    assert {"-0", "+first", "-4999", "+last"} <= set(lines)


def test_added_and_removed_values_are_shown_whole() -> None:
    assert shown(None, "x" * 500) == [f"data.file: (none) -> {'x' * 500}"]
    assert shown("a\nb", None) == ["data.file:", "-a", "-b"]


@pytest.mark.parametrize(
    ("room", "detail", "count"),
    [(400_000, "Values", 100), (40_000, "Excerpts", 100), (2000, "Fields", 100), (350, "Fields", 50)],
)
def test_without_room_values_are_given_up_before_fields(room: int, detail: str, count: int) -> None:
    changes = [WholeChange(f"ConfigMap c{n}", "Changed", "data.a", noise(n, 20), noise(-n - 1, 20)) for n in range(100)]
    difference = stored(changes, room)
    assert (difference.detail, len(difference.changes), difference.more) == (detail, count, 100 - count)
    assert bool(list(whole_notes(difference))) == (detail != "Values")


def test_it_can_be_read_with_base64_and_gzip_and_is_the_same_each_time() -> None:
    changes = [WholeChange("Service web", "Added")]
    packed = pack(changes, 1000) or ""
    assert json.loads(gzip.decompress(base64.b64decode(packed)))["changes"] == [
        {"object": "Service web", "how": "Added"}
    ]
    assert base64.b64decode(packed)[4:8] == bytes(4), "gzip has stored the time"


@pytest.mark.parametrize(
    "data",
    [
        b"",
        b"text",
        gzip.compress(b"[]"),
        gzip.compress(b'{"changes": [1]}'),
        base64.b64decode(pack([], 999) or "")[:-4],
    ],
    ids=["empty", "no gzip", "a list", "no change", "cut off"],
)
def test_anything_else_is_not_read(data: bytes) -> None:
    assert unpack(base64.b64encode(data).decode()) is None


@pytest.mark.parametrize("plans", [1, 2, 30, 256])
def test_all_plans_together_stay_within_the_room_and_none_goes_without(plans: int) -> None:
    room = 640 * 1024
    for remaining in range(plans, 0, -1):
        share = room_for_plan(room, remaining)
        assert 2000 < share <= room
        room -= share
