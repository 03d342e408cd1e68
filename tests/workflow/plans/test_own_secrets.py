"""Each application gets its own ConfigMaps and Secrets, and never those of another."""

from typing import Any

import pytest

from tests.workflow.plans.test_returning_values import jo
from tests.workflow.plans.test_secret_values import everything
from tests.workflow.world import INTEGRATION, PRODUCTION, FakeWorld

PASSWORDS = {"payments": '"x,admin=true\\ {ü}"\n', "ledger": "0070070070"}


def source(name: str, path: str = "db.password") -> dict[str, str]:
    return {"kind": "Secret", "name": name, "key": "password", "targetPath": path}


OWN = {name: {"valuesFrom": [source(name)]} for name in PASSWORDS}


def store(fake: FakeWorld, name: str, content: bytes) -> None:
    fake.cluster.configs["Secret", fake.stack, name, "password"] = content


async def prepare(fake: FakeWorld, **spec: Any) -> None:
    for name, password in PASSWORDS.items():
        store(fake, name, password.encode())
    await fake.environment("integration", {**INTEGRATION, "target": {"namespace": fake.target("integration")}, **spec})


async def deploy(fake: FakeWorld, application: str, version: str = "1.0.0", **spec: Any) -> str:
    release = await fake.release(version, name=f"{application}-{version}", application=application, **spec)
    promotion = await fake.promote(release, "integration")
    await fake.settle()
    return promotion


def running(fake: FakeWorld, application: str) -> Any:
    return fake.helm.deployed(fake.target("integration"), f"{application}-app").values.get("db")


async def test_each_gets_its_own_as_an_exact_string_that_nothing_shows(fake: FakeWorld) -> None:
    await prepare(fake, applications=OWN)
    for name, password in PASSWORDS.items():
        await deploy(fake, name)
        assert running(fake, name) == {"password": password}
    await deploy(fake, "other")
    assert running(fake, "other") is None
    shown = await everything(fake)
    assert "admin=true" not in shown
    assert PASSWORDS["ledger"] not in shown


async def test_its_own_sources_override_the_shared_ones(fake: FakeWorld) -> None:
    store(fake, "all", b"shared")
    await prepare(fake, applications=OWN, valuesFrom=[source("all"), source("all", r"db.ca\.crt")])
    await deploy(fake, "ledger")
    assert running(fake, "ledger") == {"password": PASSWORDS["ledger"], "ca.crt": "shared"}


async def test_claiming_a_rename_brings_no_secret_along(fake: FakeWorld) -> None:
    await prepare(fake, applications=OWN)
    await deploy(fake, "payments")
    await jo(fake, "remove payments --env integration --keep-running --reason Renamed")
    (old,) = (each.dump()["spec"] for each in await fake.objects() if each.kind == "Release")
    components = [old["components"][0] | {"releaseName": "payments-app"}]
    assert await fake.phase(await deploy(fake, "billing", "2.0.0", components=components)) == "Succeeded"
    assert running(fake, "payments") is None


async def test_a_bad_secret_concerns_only_its_application(fake: FakeWorld) -> None:
    await prepare(fake, applications=OWN)
    for name in PASSWORDS:
        await deploy(fake, name)
    store(fake, "ledger", b"hunter2\xff")
    await fake.advance(minutes=1)
    (row,) = (await fake.status("Environment", "integration"))["configuration"]
    assert "spec.applications.ledger.valuesFrom[0]" in row["message"]
    assert "not text in UTF-8" in row["message"]
    assert "hunter2" not in await everything(fake)

    store(fake, "payments", b"rotated")
    assert await fake.phase(await deploy(fake, "payments", "1.1.0")) == "Succeeded"
    (returning,) = (await fake.status("Environment", "integration"))["returningValues"]
    assert (returning["release"], returning["pointers"]) == ("payments-1.0.0", ["/db/password"])


@pytest.mark.parametrize(("edited", "phase"), [("ledger", "Succeeded"), ("payments", "Waiting")])
async def test_an_approval_survives_a_rotation_and_edits_for_others(fake: FakeWorld, edited: str, phase: str) -> None:
    for name in ("payments", "new"):
        store(fake, name, b"first")
    await fake.environment("production", {**PRODUCTION, "applications": OWN})
    release = await fake.release("1.0.0")
    await fake.change("chg-1", release)
    await fake.settle()
    await fake.approve("chg-1")
    await fake.settle()
    store(fake, "payments", b"second")
    await fake.edit("Environment", "production", applications=OWN | {edited: {"valuesFrom": [source("new")]}})
    promotion = await fake.promote(release, "production")
    await fake.advance(minutes=1)
    assert await fake.phase(promotion) == phase


@pytest.mark.parametrize("owner", PASSWORDS)
async def test_only_a_secret_of_its_own_delays_the_plan_until_gate_order_is_open(fake: FakeWorld, owner: str) -> None:
    await prepare(fake)
    own = {"promotesFrom": ["integration"], "applications": {owner: OWN[owner]}}
    await fake.environment("production", {**PRODUCTION, **own})
    await fake.change("chg-1", await fake.release("1.0.0"))
    await fake.settle()
    assert ("planDigest" in await fake.status("ChangeRequest", "chg-1")) == (owner == "ledger")


async def test_the_end_of_a_hold_keeps_the_sources(fake: FakeWorld) -> None:
    await prepare(fake, applications={"ledger": {**OWN["ledger"], "hold": {"reason": "Migration"}}})
    promotion = await deploy(fake, "ledger")
    assert '{"ledger":{"hold":null}}' in str(await fake.status("Promotion", promotion))
    await jo(fake, "unhold --env integration --application ledger")
    assert running(fake, "ledger") == {"password": PASSWORDS["ledger"]}
