"""What a change would change, field by field."""

import base64
import random
import string
import uuid
from collections.abc import Callable, Mapping
from dataclasses import replace
from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st

from lockflight.api.changerequest import FieldChange
from lockflight.policy.plans.comparison import changed_objects, compare_objects, fields_of
from lockflight.policy.plans.footprint import build_footprint
from lockflight.policy.plans.model import Footprint
from lockflight.policy.plans.values.secrecy import MASKED
from lockflight.policy.plans.whole_difference import RANDOM, for_short_list, limit_changes, whole_changes


def deployment(image: str = "app:1", **env: str) -> dict[str, Any]:
    container = {"name": "app", "image": image, "env": [{"name": k, "value": v} for k, v in env.items()]}
    labels = {"app.kubernetes.io/version": image, "team": "payments"}
    spec = {"replicas": 1, "template": {"metadata": {"annotations": {"checksum/config": image}}}}
    spec["template"]["spec"] = {"containers": [{"name": "proxy", "image": "proxy:1"}, container]}  # type: ignore[index]
    return {"apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"name": "web", "labels": labels}, "spec": spec}


def secret(**data: str) -> dict[str, Any]:
    return {"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "db"}, "data": data}


def config(text: str) -> dict[str, Any]:
    return {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "conf"}, "data": {"app.ini": text}}


def parts(old: Any, new: Any, again: Any) -> tuple[list[Footprint], list[Footprint]]:
    """If the new objects are random, so is the chart that runs."""
    before, after = (
        build_footprint(name="a", chart="a", chart_version="1", values={}, objects=objects, again=second)
        for objects, second in ((old, None), (new, again))
    )
    objects = {key: replace(obj, may_be_random=again is not None) for key, obj in before.objects.items()}
    return [replace(before, objects=objects)], [after]


def field_changes(old: Any, new: Any, again: Any, hide: Callable[[str], str]) -> list[FieldChange]:
    return list(map(for_short_list, whole_changes(compare_objects(*parts(old, new, again)), hide)))


def compare(
    old: list[Mapping[str, Any]], new: list[Mapping[str, Any]], again: list[Mapping[str, Any]] | None = None
) -> list[FieldChange]:
    return list(field_changes(old, new, again, lambda text: text.replace("hunter2", "…")))


def rows(found: list[FieldChange]) -> list[tuple[str | None, ...]]:
    return [(row.object, row.field, row.old, row.new) for row in found]


def test_a_changed_field_has_its_old_and_new_value() -> None:
    assert rows(compare([deployment("app:1", LIMIT="5")], [deployment("app:2", LIMIT="6", QUEUE="a")])) == [
        ("Deployment web", "spec.template.spec.containers[app].env[LIMIT].value", "5", "6"),
        ("Deployment web", "spec.template.spec.containers[app].env[QUEUE].value", None, "a"),
        ("Deployment web", "spec.template.spec.containers[app].image", "app:1", "app:2"),
    ]


def test_a_new_or_deleted_object_is_one_row() -> None:
    found = compare([config("a")], [deployment()])
    assert [(row.object, row.how, row.field) for row in found] == [
        ("Deployment web", "Added", None),
        ("ConfigMap conf", "Removed", None),
    ]


def test_version_labels_and_checksums_are_not_listed() -> None:
    new = deployment()
    new["metadata"]["labels"]["app.kubernetes.io/version"] = "2"
    new["spec"]["template"]["metadata"]["annotations"]["checksum/config"] = "2"
    assert compare([deployment()], [new]) == []


def test_values_of_secrets_are_masked_in_the_secret_and_elsewhere() -> None:
    found = compare(
        [secret(password="b2xk"), deployment(DB="old:hunter2")],
        [secret(password="bmV3", user="eA=="), deployment(DB="new:hunter2")],
    )
    assert rows(found) == [
        ("Deployment web", "spec.template.spec.containers[app].env[DB].value", "old:…", "new:…"),
        ("Secret db", "data.password", MASKED, MASKED),
        ("Secret db", "data.user", None, MASKED),
    ]


def test_random_values_are_marked_and_not_shown() -> None:
    found = compare([secret(password="YQ==")], [secret(password="Yg==")], [secret(password="Yw==")])
    assert [(row.random, row.old, row.new) for row in found] == [(True, RANDOM, RANDOM)]


def _word(chance: random.Random, length: int, letters: str = string.ascii_letters + string.digits) -> str:
    return "".join(chance.choices(letters, k=length))


def _certificate(chance: random.Random) -> str:
    lines = [_word(chance, 64), "A" * 64, *(_word(chance, 64) for _ in range(chance.randint(3, 4)))]
    return "\n".join(["-----BEGIN CERTIFICATE-----", *lines, "-----END CERTIFICATE-----", ""])


GENERATED: dict[str, Callable[[random.Random], str]] = {
    "a password": lambda r: _word(r, 16),
    "any characters": lambda r: _word(r, 32, "".join(map(chr, range(32, 127)))),
    "bytes": lambda r: base64.b64encode(r.randbytes(32)).decode(),
    "a UUID": lambda r: str(uuid.UUID(int=r.getrandbits(128), version=4)),
    "a URL": lambda r: f"postgres://app:{_word(r, 10)}@db:5432/app",
    "a file": lambda r: f"user: app\npassword: {_word(r, 10)}\nid: {_word(r, 5)} of 2026-01-0{r.randint(1, 9)}\n",
    "a certificate": _certificate,
    "an encoded certificate": lambda r: base64.b64encode(_certificate(r).encode()).decode(),
    "a hash": lambda r: f"admin:$2a$10${_word(r, 53)}",
}


@pytest.mark.parametrize("make", GENERATED.values(), ids=GENERATED)
def test_what_is_generated_is_no_change(make: Callable[[random.Random], str]) -> None:
    chance = random.Random(1)  # noqa: S311
    for _ in range(200):
        texts = [make(chance) for _ in range(3)]
        assert changed_objects(*parts(*([config(text)] for text in texts))) == [], texts


@pytest.mark.parametrize(
    ("old", "new", "shown"),
    [
        ("--token=oldvalue", "--skip={}", f"--skip={RANDOM}"),
        ("--mode=strict", "--mode={}{}", f"--mode={RANDOM}"),
        ("db://app:oldvalue@live/app", "db://app:{}@test/app", f"db://app:{RANDOM}@test/app"),
        ("run oldvalue oldvalue", "run {} --unsafe {}", f"run {RANDOM} --unsafe {RANDOM}"),
        ("key: oldvalue\nverify: true", "key: {}\nverify: false", f"key: {RANDOM}\nverify: false"),
        ("key: oldvalue", "key: {}\nverify: false", f"key: {RANDOM}\nverify: false"),
    ],
)
def test_a_random_part_hides_nothing_else_of_its_text(old: str, new: str, shown: str) -> None:
    objects = [[config(text)] for text in (old, new.replace("{}", "newvalue"), new.replace("{}", "oncemore"))]
    assert list(map(str, changed_objects(*parts(*objects)))) == ["ConfigMap conf changed"]
    (row,) = compare(*objects)
    assert (row.new, "oldvalue" in (row.old or "")) == (shown, False)


def test_the_order_of_named_items_counts_unless_it_is_random() -> None:
    one, other = [deployment(A="a", B="b")], [deployment(B="b", A="a")]
    assert rows(compare(one, other)) == [
        ("Deployment web", "spec.template.spec.containers[app].env (order)", "A, B", "B, A")
    ]
    assert compare(one, other, one) == []


def test_an_object_does_not_hide_another_of_the_same_name() -> None:
    hook = {**config("hook"), "metadata": {"name": "conf", "annotations": {"helm.sh/hook": "pre-upgrade"}}}
    assert rows(compare([config("a"), hook], [config("b"), hook])) == [("ConfigMap conf", "data[app.ini]", "a", "b")]


def test_only_the_changed_part_of_a_long_text_is_shown() -> None:
    before = "".join(f"line {n} = some value of it\n" for n in range(100))
    (row,) = compare([config(before)], [config(before.replace("line 70 = some", "line 70 = another"))])
    assert row.field == "data[app.ini]"
    assert (row.old or "").startswith("…line 70 = some")
    assert (row.new or "").startswith("…line 70 = another")


def test_a_secret_in_a_long_text_is_marked_as_secret() -> None:
    long = "x" * 300
    found = field_changes([config(long + "a")], [config(long + "b")], None, lambda _: long)
    assert [(row.old, row.new) for row in found] == [(MASKED, MASKED)]


def test_long_lists_are_shortened_fairly_and_counted() -> None:
    many = deployment(**{f"V{n}": "a" for n in range(50)})
    found = compare([config("a"), deployment()], [config("b"), many])
    status = limit_changes(found, 10)
    assert (len(status.changes), status.more) == (10, len(found) - 10)
    assert {row.object for row in status.changes} == {"Deployment web", "ConfigMap conf"}


JSON = st.recursive(
    st.none() | st.booleans() | st.integers() | st.text(max_size=5),
    lambda inner: st.lists(inner, max_size=3) | st.dictionaries(st.text(max_size=5), inner, max_size=3),
    max_leaves=10,
)


@given(st.dictionaries(st.text(max_size=5), JSON, max_size=4))
def test_identical_objects_have_no_changes(obj: dict[str, Any]) -> None:
    whole = {**obj, "kind": "Widget", "metadata": {"name": "a"}}
    assert compare([whole], [whole]) == []
    assert fields_of(whole)
