"""A change covers all releases since the running one."""

from typing import Any
from zoneinfo import ZoneInfo

import pytest

from lockflight.api.auditrecord import AuditAction
from lockflight.api.changerequest import ChangeRequest
from lockflight.api.promotion import Promotion
from lockflight.insight.approvals import agenda, minutes
from lockflight.insight.changes import view
from lockflight.policy.gates import evaluate_one
from lockflight.workflow.gates.gatherer import gather_fresh
from lockflight.workflow.notifications.requests import decisions
from tests.asking import requests_of
from tests.workflow.changes import test_bulk as bulk
from tests.workflow.changes.test_emergency import RULE
from tests.workflow.promotions.test_waves import regions, versions
from tests.workflow.reader import facts
from tests.workflow.world import PRODUCTION, ROOT, UAT, FakeWorld

NEW, TO_PRODUCTION = "payments-1.2.0", "payments-1.2.0-production"
LINK = "https://github.com/bank/payments/compare/1000000...1200000"


async def release(world: FakeWorld, version: str, author: str) -> str:
    number = version.replace(".", "")
    source = {
        "repository": "git@github.com:bank/payments.git",
        "revision": f"{number}0000",
        "branch": "main",
        "tag": f"v{version}",
        "authors": [author],
    }
    return await world.release(version, source=source, scope=[{"id": f"PAY-{number}", "title": f"work of {author}"}])


async def deploy(world: FakeWorld, name: str, strategy: str = "HelmRollback") -> None:
    await world.change(f"chg-{name}", name, strategy)
    await world.promote(name, "production")
    await world.settle()
    await world.approve(f"chg-{name}", "bob")
    await world.settle()
    assert await world.phase(f"{name}-production") == "Succeeded"


@pytest.fixture
async def world() -> FakeWorld:
    """Production runs 1.0.0 by olga. 1.1.0 by sam never got there."""
    made = FakeWorld()
    await made.environment(
        "production", PRODUCTION | {"changeControl": {**PRODUCTION["changeControl"], "emergency": RULE}}
    )
    await deploy(made, await release(made, "1.0.0", "olga"), "Uninstall")
    await release(made, "1.1.0", "sam")
    await made.settle()
    return made


async def raise_change(world: FakeWorld, **spec: Any) -> None:
    await world.change("chg", await release(world, "1.2.0", "nina"), "HelmRollback", **spec)
    await world.promote(NEW, "production")
    await world.settle()


async def approved_by(world: FakeWorld, person: str) -> bool:
    await world.approve("chg", person)
    await world.settle()
    return await world.phase(TO_PRODUCTION) == "Succeeded"


async def change(world: FakeWorld) -> ChangeRequest:
    return ChangeRequest.model_validate(await world.raw("ChangeRequest", "chg"))


async def test_the_author_of_a_release_in_between_cannot_approve(world: FakeWorld) -> None:
    await raise_change(world)
    assert not await approved_by(world, "sam")
    assert "sam (cab) is an author of 1.1.0" in (await change(world)).status.waits_for
    assert await approved_by(world, "olga")


async def test_hundreds_of_authors_are_all_barred(world: FakeWorld) -> None:
    for version, team in (("1.1.1", "z"), ("1.2.0", "a")):
        authors = [f"{team}{number:03}@bank.example" for number in range(600)]
        await world.release(version, source={"branch": "main", "tag": f"v{version}", "authors": authors})
    await world.change("chg", NEW, "HelmRollback")
    await world.promote(NEW, "production")
    await world.settle()
    assert not await approved_by(world, "z599@bank.example")
    assert not await approved_by(world, "a599@bank.example")
    assert await approved_by(world, "olga")


@pytest.mark.parametrize("when", ["before", "after"])
async def test_deleting_the_release_does_not_free_its_author(world: FakeWorld, when: str) -> None:
    if when == "after":
        await raise_change(world)
    await world.delete("Release", "payments-1.1.0")
    await world.restart()
    await world.settle()
    if when == "before":
        await raise_change(world)
    assert not await approved_by(world, "sam")
    (covers,) = (await change(world)).status.covers
    assert covers.versions == ("1.2.0", "1.1.0")
    assert ("PAY-110" in [item.id for item in covers.work_items]) is (when == "after")


async def test_the_gate_does_not_rely_on_the_status_of_the_change(world: FakeWorld) -> None:
    await raise_change(world)
    await world.approve("chg", "sam")
    await world.write_status("ChangeRequest", "chg", {"covers": []})
    promotion = Promotion.model_validate(await world.raw("Promotion", TO_PRODUCTION))
    gate_input = (await gather_fresh(world.process.deps, promotion)).gate_input
    assert gate_input.change.status.covers == ()
    assert "sam (cab) is an author of 1.1.0" in evaluate_one("ChangeControl", gate_input, world.clock.now()).message


async def test_it_follows_what_runs_and_keeps_its_digest(world: FakeWorld) -> None:
    await raise_change(world)
    before = await change(world)
    await deploy(world, "payments-1.1.0")
    after = await change(world)
    assert (before.status.covers[0].versions, after.status.covers[0].versions) == (("1.2.0", "1.1.0"), ("1.2.0",))
    assert after.status.plan_digest == before.status.plan_digest
    assert await approved_by(world, "sam")


async def test_an_approval_ends_if_a_rollback_puts_the_approvers_work_into_the_change(world: FakeWorld) -> None:
    await deploy(world, "payments-1.1.0")
    await world.change("chg", await release(world, "1.2.0", "nina"), "HelmRollback")
    await world.settle()
    await world.approve("chg", "sam")
    await world.settle()
    assert (await change(world)).status.phase == "Scheduled"
    ref = {"name": "chg-payments-1.1.0"}
    await world.promote("payments-1.0.0", "production", name="back", action="Rollback", changeRequestRef=ref)
    await world.settle()
    assert await world.phase("back") == "Succeeded"
    await world.promote(NEW, "production")
    await world.settle()
    assert await world.gate(TO_PRODUCTION, "ChangeControl") == "ApprovalsMissing"


async def test_a_finished_change_keeps_what_it_covered_and_its_authors_cannot_review(world: FakeWorld) -> None:
    await raise_change(world)
    assert await approved_by(world, "alice")
    await world.delete("Release", "payments-1.1.0")
    await world.advance(days=2)
    await world.review("chg", "sam")
    await world.settle()
    assert (await change(world)).status.phase == "Review"
    await world.review("chg", "carla")
    await world.settle()
    closed = await change(world)
    assert closed.status.phase == "Closed"
    (covers,) = closed.status.covers
    assert (covers.since, covers.versions, covers.comparisons[0].url) == (("1.0.0",), ("1.2.0", "1.1.0"), LINK)
    applied = world.records(AuditAction.APPLIED)[-1].spec.facts
    finished = next(r for r in world.records(AuditAction.FINISHED) if r.spec.subject.name == "chg").spec.facts
    assert applied["change"]["covers"] == finished["covers"] == [covers.dump()]


async def test_the_author_cannot_ratify_an_emergency(world: FakeWorld) -> None:
    await world.emergency("chg", await release(world, "1.2.0", "nina"), "HelmRollback")
    await world.promote(NEW, "production")
    await world.settle()
    await world.approve("chg", "erin", role="ecab")
    await world.settle()
    await world.approve("chg", "sam")
    await world.approve("chg", "alice")
    await world.advance(minutes=1)
    assert "ratification needs 1 more approval from cab" in (await change(world)).status.waits_for


@pytest.mark.parametrize("older_operator", [False, True])
async def test_the_author_cannot_sign_off_although_the_release_has_been_in_uat(
    world: FakeWorld, older_operator: bool
) -> None:
    await world.environment("uat", UAT | {"exit": {"signOffs": [{"role": "business"}]}})
    await world.promote("payments-1.1.0", "uat")
    await world.settle()
    promotion = await world.promote(await release(world, "1.2.0", "nina"), "uat")
    await world.settle()
    (request,) = (item for item in decisions(world.process.deps, world.stack) if item.name == promotion)
    assert request.details[-4:-1] == (
        "- PAY-120 work of nina (1.2.0)",
        "- PAY-110 work of sam (1.1.0)",
        f"Commits: {LINK}",
    )
    if older_operator:
        raw = await world.raw("Promotion", promotion)
        del raw["status"]["covers"]
        await world.write(raw)
    await world.sign_off(promotion, "sam")
    await world.settle()
    assert await world.phase(promotion) == "AwaitingSignOff"
    await world.sign_off(promotion, "olga")
    await world.settle()
    assert await world.phase(promotion) == "Succeeded"


async def test_approvers_see_all_work_items_and_the_comparison(world: FakeWorld) -> None:
    await raise_change(world)
    waiting, now, zone = await change(world), world.clock.now(), ZoneInfo("UTC")
    await world.approve("chg", "alice")
    await world.settle()
    shown = (
        list(facts(view.change_diff(waiting, None, {}, []))),
        [item.details for item in requests_of(waiting)],
        agenda.agenda_document(agenda.agenda([waiting], [], now.date(), zone), now, ""),
        minutes.minutes_document(agenda.agenda([await change(world)], [], now.date(), zone), now, ""),
    )
    for text in map(str, shown):
        assert "PAY-110 work of sam" in text
        assert "PAY-120 work of nina" in text
        assert "PAY-100" not in text
        assert LINK in text


async def test_the_cluster_with_the_oldest_release_counts(fake: FakeWorld) -> None:
    await regions(fake)
    for version, author, strategy in (("1.0.0", "olga", "Uninstall"), ("1.1.0", "sam", "HelmRollback")):
        await fake.change(f"chg-{version}", await release(fake, version, author), strategy)
        await fake.promote(f"payments-{version}", "production")
        await fake.advance(hours=3)
        await fake.approve(f"chg-{version}", "bob")
        await fake.advance(seconds=10)
    await fake.edit("Promotion", "payments-1.1.0-production", abort=True)
    await raise_change(fake)
    assert versions(fake) == {"eu": "1.1.0", "us": "1.0.0"}
    await approved_by(fake, "sam")
    assert await fake.gate(TO_PRODUCTION, "ChangeControl") == "ApprovalsMissing"
    await approved_by(fake, "olga")
    await fake.advance(hours=3)
    assert versions(fake) == {"eu": "1.2.0", "us": "1.2.0"}
    (covers,) = (await change(fake)).status.covers
    assert (covers.since, covers.versions) == (("1.0.0", "1.1.0"), ("1.2.0", "1.1.0"))


async def test_a_bulk_change_bars_the_authors_of_every_stack_and_keeps_the_stacks_apart(fake: FakeWorld) -> None:
    for name in ("cards", "loans"):
        bulk.stack(fake, name)
        bulk.promote(fake, name)
    spec = fake.cluster.raw("Release", "cards", "cards-1.0.1")["spec"]
    earlier = {"version": "1.0.0", "source": {"authors": ["kim"]}, "scope": [{"id": "CARD-1", "title": "limits"}]}
    bulk.put(fake, "Release", "cards", "cards-1.0.0", spec | earlier)
    bulk.raised(fake, "cards", "loans")
    await fake.settle()
    (request,) = requests_of(ChangeRequest.model_validate(fake.cluster.raw("ChangeRequest", ROOT, "cve")))
    assert "CARD-1" in str(request.seen_from("cards").details)
    assert "CARD-1" not in str(request.seen_from("loans").details)
    await bulk.approve(fake, "kim")
    assert fake.records(AuditAction.APPLIED) == []
    await bulk.approve(fake, "alice")
    covered = {r.spec.subject.namespace: r.spec.facts["change"]["covers"] for r in fake.records(AuditAction.APPLIED)}
    assert sorted([each["environment"] for each in covers] for covers in covered.values()) == [
        ["cards/production"],
        ["loans/production"],
    ]
