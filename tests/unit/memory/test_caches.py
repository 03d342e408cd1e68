"""Caches stay within their limit in bytes."""

from lockflight.memory.caches import Packed, PackedCache, SizedCache, size_of


def test_the_size_of_a_value_includes_its_keys_and_members_once() -> None:
    text, key = "x" * 100_000, "k" * 50_000
    assert 150_000 < size_of({key: [text, (text, {"again": text})]}) < 152_000


def test_the_least_recently_used_values_make_room_for_a_new_one() -> None:
    cache: SizedCache[str, bytes] = SizedCache(35_000, size=len)
    cache.update(a=bytes(10_000), b=bytes(10_000), c=bytes(10_000))
    assert cache["a"]
    cache["d"] = bytes(20_000)
    assert list(cache) == ["a", "d"]


def test_a_value_that_is_too_large_removes_only_the_one_that_it_replaces() -> None:
    cache: SizedCache[str, bytes] = SizedCache(5_000, size=len)
    cache.update(a=b"old", b=b"other")
    cache["a"] = bytes(6_000)
    assert dict(cache) == {"b": b"other"}
    del cache["b"]
    cache["c"] = bytes(4_744)
    assert list(cache) == ["c"], "all the room is free again"


def test_a_packed_value_is_small_and_equal_to_the_original() -> None:
    objects = tuple({"kind": "ConfigMap", "data": {f"key{n}": "🚀 text", "on": True, "n": 1.0}} for n in range(5_000))
    packed = Packed(objects)
    assert len(packed) < size_of(objects) / 20
    assert repr(packed.unpack()) == repr(objects)


def test_changing_what_a_packed_cache_returned_does_not_change_the_cache() -> None:
    cache: PackedCache[str, list[int]] = PackedCache(5_000)
    cache["a"] = [1]
    cache["a"].append(2)
    assert cache == {"a": [1]}
