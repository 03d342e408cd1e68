"""What gates read from other releases stays with those that they judge, and no longer."""

import pytest

from lockflight.policy.retention import finished
from lockflight.policy.retention.needs import Need
from lockflight.ports.errors import RefusedError
from lockflight.workflow.retention import protection
from lockflight.workflow.runtime.keys import Key
from tests.workflow.retention import prune
from tests.workflow.test_release_retention import AFTER_INTEGRATION, deploy, deploy_many, names, reasons
from tests.workflow.world import INTEGRATION, UAT, FakeWorld

LONG_AGO = "2026-01-01T00:00:00Z"


@pytest.fixture(autouse=True)
def _few_promotions_are_kept(monkeypatch):
    monkeypatch.setattr(finished, "KEPT_PROMOTIONS", 1)


async def with_production(world: FakeWorld, **change_control) -> None:
    await world.environment("integration", INTEGRATION)
    control = AFTER_INTEGRATION["changeControl"] | change_control
    await world.environment("production", AFTER_INTEGRATION | {"changeControl": control})


async def ship(world: FakeWorld, version: str, strategy: str = "Uninstall") -> None:
    await world.change(version, f"payments-{version}", strategy)
    await world.promote(f"payments-{version}", "production", changeRequestRef={"name": version})
    await world.settle()
    await world.approve(version)
    await world.advance(hours=1)
    assert await world.running("production") == {"app": version}


async def test_a_rollback_that_was_tested_does_not_become_untested(fake: FakeWorld) -> None:
    await with_production(fake)
    await deploy_many(fake, minors=range(2))
    await fake.promote("payments-1.0.0", "integration", name="rehearsal", action="Rollback")
    await fake.advance(hours=1)
    await deploy_many(fake, minors=range(2, 5))
    await fake.change("chg-1", "payments-1.1.0")
    await fake.advance(days=15)
    await prune(fake)

    await fake.change("chg-2", "payments-1.1.0")
    await fake.settle()
    first, second = [(await fake.status("ChangeRequest", each))["risk"] for each in ("chg-1", "chg-2")]
    assert "1.2.0" not in names(fake)
    assert first == second
    assert "untested" not in str(second)


async def test_drafts_that_were_overtaken_do_not_keep_every_build(fake: FakeWorld) -> None:
    await with_production(fake, draft=True)
    await deploy_many(fake, minors=range(3))
    await ship(fake, "1.1.0")
    await deploy_many(fake, minors=range(3, 5))
    await fake.advance(days=91)
    await prune(fake)
    await fake.restart()

    assert {"1.0.0", "1.0.0-production"}.isdisjoint(names(fake) | names(fake, "ChangeRequest"))
    assert (await reasons(fake))["1.2.0"] == Need.DRAFT


async def test_work_items_are_shown_again_after_a_rollback(fake: FakeWorld) -> None:
    await with_production(fake)
    await deploy(fake, "1.0.0")
    await ship(fake, "1.0.0")
    for minor in range(1, 6):
        await deploy(fake, f"1.{minor}.0", scope=[{"id": "PAY-1", "title": "Limits"}])
    await fake.advance(days=15)
    await ship(fake, "1.2.0", "HelmRollback")

    await fake.advance(days=13)
    staying = await reasons(fake)
    assert (staying.get("1.1.0"), staying.get("1.3.0")) == (Need.UNRELEASED, Need.UNRELEASED)
    await fake.advance(days=2)
    assert "1.1.0" not in await reasons(fake)


async def test_what_speaks_against_a_release_stays(fake: FakeWorld) -> None:
    await fake.environment("integration", INTEGRATION)
    await deploy_many(fake, minors=range(4))
    await fake.change("incident", "payments-1.0.0", cancel={"reason": "over"})
    for version in ("1.4.0", "1.5.0"):
        await deploy(fake, version, values={"app": {"greeting": "the same"}})
    await deploy(fake, "1.6.0")
    await deploy(fake, "1.7.0", values={"app": {"greeting": "the same"}})
    raw = await fake.raw("Release", "payments-1.1.0")
    await fake.write(raw | {"metadata": raw["metadata"] | {"labels": {"kustomize.toolkit.fluxcd.io/name": "git"}}})
    await fake.advance(days=91)
    before = await reasons(fake)

    debt = {"gate": "Soak", "since": LONG_AGO, "dueBy": LONG_AGO, "settledBy": "it was replaced", "lapsed": True}
    await fake.write_status("ChangeRequest", "incident", {"debts": [debt]})
    route = {"kind": "Train", "message": "late", "replaces": {"release": "payments-1.1.0", "train": "2027.01"}}
    await fake.write_status("Release", "payments-1.2.0", {"route": route})
    (passage,) = (await fake.status("Release", "payments-1.5.0"))["environments"]
    await fake.write_status("Release", "payments-1.5.0", {"environments": [passage | {"unhealthy": "errors"}]})

    added = {name: reason for name, reason in (await reasons(fake)).items() if name not in before}
    assert (added.keys(), added["1.0.0"]) == ({"1.0.0", "1.2.0", "1.5.0"}, Need.LAPSED_TESTS)


async def test_a_deployment_does_not_go_through_the_releases_of_other_applications(fake: FakeWorld, monkeypatch):
    await fake.environment("uat", UAT)
    await fake.release("1.0.0", name="cards-1.0.0", application="cards")
    await fake.settle()
    asked, needs = set(), protection.needs
    monkeypatch.setattr(protection, "needs", lambda objects: asked.update(objects.releases) or needs(objects))

    await deploy_many(fake, "uat", range(2))

    assert asked == {"payments-1.0.0", "payments-1.1.0"}
    assert (await fake.status("Release", "payments-1.0.0"))["neededBecause"] == Need.WAY_BACK


async def test_a_release_that_cannot_be_marked_holds_up_no_other(fake: FakeWorld) -> None:
    await fake.environment("uat", UAT)
    await deploy_many(fake, "uat", range(2))
    await fake.write_status("Release", "payments-1.0.0", {"neededBecause": "something else"})
    await fake.watch()

    async def refuse() -> None:
        raise RefusedError("a webhook says no")

    fake.faults.meanwhile["patch Release payments-1.0.0"] = refuse
    fake.process.take()
    await fake.process.process_key(Key("Release", "payments", "payments-1.1.0"))
    assert not fake.faults.meanwhile
    assert Key("Release", "payments", "payments-1.1.0") not in fake.process.take(), "it would be tried again"
