"""A value that a chart generates is data: no deployment replaces it unless its release says so."""

import base64
import json
from itertools import count

import pytest

from lockflight.api import reasons
from lockflight.api.promotion import Promotion
from lockflight.policy.plans.values.generated import (
    Generated,
    generated_by,
    generated_keys,
    keys_left_behind,
    metadata_to_leave_keys,
    patch_to_list_keys,
)
from lockflight.ports.helm import Rendered, RenderError
from tests.fakes.helm import rendering
from tests.workflow.world import INTEGRATION, PRODUCTION

DATABASE = ["Secret/database"]
LIVE = "generated-in-the-cluster"
_chance = count()


def _encoded(text):
    return base64.b64encode(text.encode()).decode()


def _secret(name="database", **values):
    data = {key: _encoded(value) for key, value in values.items()}
    return {"apiVersion": "v1", "kind": "Secret", "metadata": {"name": name}, "data": data}


def _chart(job):
    """The value ``keys`` says for each key of the Secret how it is made: random, kept, from:KEY, or else as written."""
    installed = {obj["metadata"]["name"]: obj["data"] for obj in job.installed or () if obj["kind"] == "Secret"}
    if job.installed is not None and job.values.get("cannotRehearse"):
        raise RenderError("the helm program cannot show the chart what is installed")
    values = {}
    for key, how in job.values.get("keys", {}).items():
        # The fake renders what it has deployed again whenever that is read.
        random = f"{LIVE}-{key}" if job.labels else f"random{next(_chance)}-{key}"
        source = key if how == "kept" else how.removeprefix("from:")
        found = installed.get("database", {}).get(source) if how != "random" else None
        is_generated = how in ("random", "kept") or how.startswith("from:")
        values[key] = how if not is_generated else base64.b64decode(found).decode() if found else random
    if "host" in job.values:
        values["url"] = f"postgres://app:{values['password']}@{job.values['host']}"
    return Rendered((*rendering(job).objects, *([_secret(**values)] if values else ())))


def _values(**keys):
    options = {name: keys.pop(name) for name in ("host", "cannotRehearse") if name in keys}
    return {"app": {"keys": keys, **options}}


async def _deploy(fake, version, values, **spec):
    promotion = await fake.promote(await fake.release(version, values=values, **spec), "integration")
    await fake.settle()
    return await fake.status("Promotion", promotion)


def _binding(status):
    return next(gate for gate in status["gates"] if gate["name"] == "Binding")


@pytest.fixture
async def world(fake):
    fake.helm._render = _chart
    await fake.environment("integration", INTEGRATION)
    return fake


@pytest.mark.parametrize(
    ("before", "after", "lost"),
    [
        ({"password": "random", "token": "kept"}, {"password": "random", "token": "kept"}, "password"),
        ({"password": "kept"}, {"password": "another"}, "password"),
        ({"password": "chosen"}, {"password": "random"}, "password"),
        ({"password": "kept", "key": "kept"}, {"password": "kept"}, "key"),
        ({"password": "kept"}, {"renamed": "kept"}, "password"),
        ({"password": "kept"}, {}, "password"),
        ({"password": "kept", "key": "kept"}, {"password": "kept", "cannotRehearse": True}, "key"),
    ],
)
async def test_losing_a_generated_value_needs_consent(world, before, after, lost):
    assert (await _deploy(world, "1.0.0", _values(**before)))["phase"] == "Succeeded"
    waiting = await _deploy(world, "1.1.0", _values(**after))
    assert _binding(waiting)["reason"] == reasons.DELETES_DATA
    assert f"generated values: {lost}): " in _binding(waiting)["message"]
    assert _binding(waiting)["message"].endswith("--delete-data Secret/database")

    named = await _deploy(world, "1.1.1", _values(**after), deleteData=DATABASE)
    assert (named["phase"], named["plan"]["removals"][0]["effect"]) == ("Succeeded", "Deleted")


@pytest.mark.parametrize(
    ("before", "after"),
    [
        ({"password": "kept", "host": "a"}, {"password": "kept", "host": "b"}),
        ({"password": "kept", "host": "a"}, {"password": "kept"}),
        ({"password": "kept"}, {"password": "kept", "key": "random"}),
        ({"password": "kept"}, {"renamed": "from:password"}),
        ({"password": "random"}, {"password": f"{LIVE}-password"}),
        ({"password": "chosen"}, {"password": "rotated"}),
        ({"password": "chosen"}, {}),
        ({"password": "kept"}, {"password": "kept", "cannotRehearse": True}),
    ],
)
async def test_what_stays_or_was_never_generated_needs_none(world, before, after):
    await _deploy(world, "1.0.0", _values(**before))
    assert (await _deploy(world, "1.1.0", _values(**after)))["phase"] == "Succeeded"


async def test_a_first_installation_is_not_stopped_by_what_it_has_just_generated(world):
    status = await _deploy(world, "1.0.0", {**_values(password="random"), "web": {}})
    assert status["phase"] == "Succeeded"
    assert status["plan"]["components"][0]["generated"] == [{"object": "Secret/database", "keys": ["password"]}]


async def test_the_way_back_is_open_and_names_what_it_keeps(world):
    await _deploy(world, "1.0.0", _values(password="kept"))
    added = await _deploy(world, "1.1.0", _values(password="kept", key="kept"))
    kept = {"object": "Secret/database", "detail": "generated values: key"}
    assert added["plan"]["removals"] == [{**kept, "effect": "KeptByRollback"}]
    back = await world.promote("payments-1.0.0", "integration", name="back", action="Rollback")
    await world.settle()
    status = await world.status("Promotion", back)
    assert (status["phase"], status["plan"]["removals"]) == ("Succeeded", [{**kept, "effect": "Kept"}])


async def test_a_rollback_that_renders_its_chart_again_keeps_the_live_value(world):
    await _deploy(world, "1.0.0", _values(password="random", host="a"))
    await _deploy(world, "1.1.0", _values(password="kept", host="a"))
    (history,) = (each for each in world.helm._kept.values() if each)
    del history[0]
    back = await world.promote("payments-1.0.0", "integration", name="back", action="Rollback")
    await world.settle()
    assert await world.phase(back) == "Succeeded"
    assert {each.path: each.value for each in world.helm.options[-1].kept} == {
        ("data", "password"): _encoded(f"{LIVE}-password"),
        ("data", "url"): _encoded(f"postgres://app:{LIVE}-password@a"),
    }
    assert _encoded(f"{LIVE}-password") not in json.dumps(await world.status("Promotion", back))


async def test_approvers_can_tell_what_is_replaced_from_what_is_kept_and_see_no_value(fake):
    rehearsed = []
    fake.helm._render = lambda job: rehearsed.append(job.installed) or _chart(job)
    await fake.environment("production", PRODUCTION)
    values = _values(password="random", token="kept")
    first = await fake.release("1.0.0", values=values)
    await fake.change("chg-1", first)
    await fake.promote(first, "production")
    await fake.settle()
    await fake.approve("chg-1")
    await fake.settle()
    await fake.change("chg-2", await fake.release("1.1.0", values=values, deleteData=DATABASE))
    await fake.settle()

    status = await fake.status("ChangeRequest", "chg-2")
    (plan,) = status["plans"]
    rows = {row["field"]: row["new"] for row in plan["changes"] if row["object"] == "Secret database"}
    assert rows == {"data.password": "(differs each time)", "data.token": "(kept)"}
    detail = "it replaces or drops generated values: password"
    assert plan["removals"] == [{"object": "Secret/database", "effect": "Deleted", "detail": detail}]
    assert plan["risk"] == "High"
    assert any(rehearsed)
    for text in (json.dumps(status), json.dumps(rehearsed)):
        assert LIVE not in text
        assert _encoded(LIVE) not in text


async def test_all_secrets_of_a_random_chart_are_kept_if_its_promotion_does_not_name_the_keys(world):
    await _deploy(world, "1.0.0", _values(password="kept", user="app"))
    (promotion,) = (each for each in await world.objects() if isinstance(each, Promotion))
    plan = promotion.status.plan
    older = plan.with_fields(components=tuple(each.with_fields(generated=None) for each in plan.components))
    assert generated_by(promotion, "", "payments-app") == {"Secret/database": {"password"}}
    assert (
        generated_by(promotion.with_fields(status=promotion.status.with_fields(plan=older)), "", "payments-app") is None
    )

    secret = _secret(password="a", user="b")
    assert Generated.of([([secret], None)], "shop").keys("Secret/database") == {"password", "user"}
    assert not Generated.of([([secret], None), ([secret], {})], "shop").keys("Secret/database")


def _pem(kind, text):
    return f"-----BEGIN {kind}-----\n{text}\n-----END {kind}-----\n"


@pytest.mark.parametrize(
    ("make", "keys"),
    [
        (lambda n: {"tls.crt": _pem("CERTIFICATE", f"c{n}"), "tls.key": _pem("RSA PRIVATE KEY", f"k{n}")}, set()),
        (lambda n: {"signing": _pem("RSA PRIVATE KEY", f"k{n}")}, {"signing"}),
        (lambda n: {"ca.crt": _pem("CERTIFICATE", f"c{n}"), "password": f"p{n}"}, {"password"}),
        (lambda n: {"htpasswd": "admin:$2a$10$" + str(n) * 53, "at": f"2026-01-0{n}T10:00:00Z"}, set()),
        (lambda n: {"password": f"pw{n}", "config": f"a: pw{n}\nb: other{n}"}, {"password", "config"}),
        (lambda n: {"password": f"pw{n}", "config": f"a: {_encoded(f'pw{n}')}"}, {"password"}),
    ],
)
def test_certificates_hashes_times_and_copies_are_not_data(make, keys):
    found = generated_keys([_secret(**make(1))], [_secret(**make(2))], "shop")
    assert found.get("Secret/database", set()) == keys


def test_only_deployers_give_up_a_key_that_is_left_behind():
    entries = [
        {"manager": "helm", "fieldsV1": {"f:data": {"f:key": {}, "f:user": {}}, "f:type": {}}},
        {"manager": "app", "fieldsV1": {"f:data": {"f:key": {}}}},
    ]
    live = {"metadata": {"managedFields": entries, "annotations": {"lockflight.dev/generated": "earlier"}}}
    assert keys_left_behind(patch_to_list_keys(live, ["key"])) == {"earlier", "key"}
    assert metadata_to_leave_keys(live, ["key"]) == {
        "managedFields": [{"manager": "helm", "fieldsV1": {"f:data": {"f:user": {}}, "f:type": {}}}, entries[1]],
    }
