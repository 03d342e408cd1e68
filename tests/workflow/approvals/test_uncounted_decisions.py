"""A decision counts, or its author is told why not and is asked again."""

from collections.abc import Callable
from datetime import timedelta
from typing import Any

import pytest

from lockflight.api.changerequest import ChangeRequest
from lockflight.api.promotion import Promotion
from lockflight.insight.approvals.agenda import can_be_decided
from lockflight.insight.changes.view import approvals, change_diff
from lockflight.policy.approvals.asked import asked_to_approve
from lockflight.policy.approvals.persons import BUILT_IN
from tests.workflow.changes import test_bulk
from tests.workflow.notifications.test_personal_notifiers import bind
from tests.workflow.targets.test_clusters import connect, production
from tests.workflow.test_notifications import TWO_OF_CAB, notifier
from tests.workflow.world import PRODUCTION, UAT, FakeWorld

TWO_ROLES = {"normal": {"approvals": [{"role": "cab", "count": 1}, {"role": "security", "count": 1}]}}


async def change_of(world: FakeWorld, name: str = "chg-1") -> ChangeRequest:
    return ChangeRequest.model_validate(await world.raw("ChangeRequest", name))


async def asked(world: FakeWorld, person: str, name: str = "chg-1") -> list[str]:
    """The roles in which pages and notifiers ask that person."""
    return [
        each.role
        for each in asked_to_approve(await change_of(world, name), None)
        if not each.excludes(person, persons=BUILT_IN)
    ]


async def waiting(world: FakeWorld, control: dict[str, Any] = TWO_OF_CAB, **spec: Any) -> str:
    """A promotion whose change waits for approval."""
    await world.environment("production", {**PRODUCTION, "changeControl": control})
    release = await world.release("1.0.0")
    await world.change("chg-1", release, **spec)
    promotion = await world.promote(release, "production")
    await world.settle()
    return promotion


def sent(world: FakeWorld) -> list[str]:
    return [title for titles in world.notify.titles for title in titles]


async def test_somebody_is_still_asked_if_one_person_approved_in_two_roles(fake: FakeWorld) -> None:
    await waiting(fake, TWO_ROLES)
    await fake.approve("chg-1", "alice", role="cab")
    await fake.approve("chg-1", "alice", role="security")
    await fake.settle()
    assert (await fake.status("ChangeRequest", "chg-1"))["approvalsSummary"] == "1/1 cab, 1/1 security"
    assert (await asked(fake, "bob"), await asked(fake, "alice")) == (["cab", "security"], [])


async def test_the_command_names_the_role_that_is_missing(fake: FakeWorld) -> None:
    await waiting(fake, TWO_ROLES)
    await fake.approve("chg-1", "alice", role="cab")
    await fake.settle()
    assert '"role":"security"' in (await fake.status("ChangeRequest", "chg-1"))["howToApprove"]


async def cluster_outage(world: FakeWorld) -> tuple[str, Callable[[bool], None]]:
    prod = await connect(world)
    await production(world, changeControl=TWO_OF_CAB)
    return await world.release("1.0.0"), lambda down: setattr(prod, "problem", "connection refused" if down else "")


async def registry_outage(world: FakeWorld) -> tuple[str, Callable[[bool], None]]:
    await world.environment("production", {**PRODUCTION, "changeControl": TWO_OF_CAB})

    def switch(down: bool) -> None:
        world.charts.forget_pulled()
        world.charts.down = down

    return await world.release("1.0.0"), switch


async def missing_values(world: FakeWorld, kind: str = "Secret") -> tuple[str, Callable[[bool], None]]:
    key = (kind, world.stack, "db", "values.yaml")

    def switch(down: bool) -> None:
        world.cluster.configs[key] = b"db: one"
        if down:
            del world.cluster.configs[key]

    switch(False)
    values = [{"kind": kind, "name": "db"}]
    await world.environment("production", {**PRODUCTION, "changeControl": TWO_OF_CAB, "valuesFrom": values})
    return await world.release("1.0.0"), switch


@pytest.mark.parametrize("outage", [cluster_outage, registry_outage, missing_values])
@pytest.mark.parametrize("noticed", [False, True])
async def test_approvals_before_and_during_an_outage_count(fake: FakeWorld, outage: Any, noticed: bool) -> None:
    release, set_down = await outage(fake)
    await fake.change("chg-1", release)
    promotion = await fake.promote(release, "production")
    await fake.settle()
    await fake.approve("chg-1", "alice")
    await fake.settle()
    before = await fake.status("ChangeRequest", "chg-1")

    set_down(True)
    if noticed:
        await fake.restart()
        await fake.advance(minutes=5)
    await fake.approve("chg-1", "bob")
    await fake.restart()
    await fake.advance(minutes=5)
    during = await fake.status("ChangeRequest", "chg-1")
    assert (fake.helm.calls, during.get("uncountedApprovals")) == ([], None)
    assert (during.get("planDigest"), during.get("risk")) == (before["planDigest"], before["risk"])
    assert {(each["risk"], each["base"]) for each in during["observed"]} == {
        (before["observed"][0]["risk"], before["observed"][0]["base"])
    }
    assert "again" not in str([during["conditions"], await fake.status("Promotion", promotion)]).replace(
        "tries again", ""
    )

    set_down(False)
    await fake.advance(minutes=5)
    await fake.advance(seconds=10)
    assert await fake.phase(promotion) == "Succeeded"


async def test_an_approval_during_an_outage_does_not_count_for_another_plan(fake: FakeWorld) -> None:
    release, set_down = await missing_values(fake, "ConfigMap")
    await fake.change("chg-1", release)
    await fake.promote(release, "production")
    await fake.settle()
    set_down(True)
    await fake.restart()
    await fake.approve("chg-1", "alice")
    await fake.approve("chg-1", "bob")
    await fake.advance(minutes=5)
    fake.cluster.configs["ConfigMap", fake.stack, "db", "values.yaml"] = b"db: another"
    await fake.advance(minutes=5)
    uncounted = (await fake.status("ChangeRequest", "chg-1"))["uncountedApprovals"]
    assert ([each["reason"] for each in uncounted], fake.helm.calls) == (["OtherPlan", "OtherPlan"], [])
    assert await asked(fake, "bob") == ["cab"]


async def test_an_approval_is_recorded_with_the_risk_that_its_author_saw(fake: FakeWorld) -> None:
    await waiting(fake)
    seen = await fake.status("ChangeRequest", "chg-1")
    # The status from before something else was deployed, which the operator has not caught up with.
    lower = [{**seen["plans"][0], "risk": "Low", "base": "sha256:" + "0" * 64}]
    await fake.write_status("ChangeRequest", "chg-1", {**seen, "plans": lower})
    await fake.approve("chg-1", "alice")
    await fake.approve("chg-1", "bob")
    post = await notifier(fake, asks=["cab"], person="bob")
    await post.later(seconds=1)
    await post.later(seconds=61)

    assert (seen["risk"]["effective"] != "Low", fake.helm.calls) == (True, [])
    assert await asked(fake, "bob") == ["cab"]
    assert sorted(sent(fake)) == ["An approval of chg-1 does not count", "Approve chg-1: chg-1"]
    assert "bob (cab) approved at a lower risk level" in str(fake.notify.posts)
    await fake.approve("chg-1", "alice")
    await fake.approve("chg-1", "bob")
    await fake.settle()
    assert fake.helm.calls


async def test_whose_approval_expired_is_told_and_asked_again(fake: FakeWorld) -> None:
    await waiting(fake, {"normal": {**TWO_OF_CAB["normal"], "validFor": "1h"}})
    await fake.approve("chg-1", "alice")
    post = await notifier(fake, asks=["cab"], person="alice")
    await post.later(minutes=30)
    assert (await asked(fake, "alice"), sent(fake)) == ([], [])
    await post.later(minutes=31)
    await post.later(seconds=61)
    assert await asked(fake, "alice") == ["cab"]
    assert "alice (cab) approved too long ago" in str(fake.notify.posts)


async def test_who_lost_the_right_is_told_and_not_asked(fake: FakeWorld) -> None:
    await waiting(fake)
    fake.cluster.leavers.add("alice")
    bind(fake, "User", "alice")
    await fake.approve("chg-1", "alice")
    post = await notifier(fake, asks=["cab"], person="alice")
    await post.later(seconds=1)
    await post.later(seconds=61)
    await post.later(hours=1)
    assert sent(fake) == ["An approval of chg-1 does not count"]
    shown = list(approvals(change_diff(await change_of(fake), None, {}, [])))
    assert any("Approved by alice (does not count: alice (cab) does not hold approve" in each for each in shown)


async def test_others_are_asked_if_a_sign_off_does_not_count(fake: FakeWorld) -> None:
    await fake.environment("uat", {**UAT, "exit": {"signOffs": [{"role": "business", "count": 1}]}})
    promotion = await fake.promote(await fake.release("1.0.0"), "uat")
    await fake.settle()
    fake.cluster.leavers.add("bea")
    await fake.sign_off(promotion, "bea")
    post = await notifier(fake, asks=["business"])
    await post.later(seconds=1)
    await post.later(seconds=61)
    assert sorted(sent(fake)) == [f"A sign-off of {promotion} does not count", "Sign off payments 1.0.0 in uat"]


@pytest.mark.parametrize("hold", [{}, {"hold": {"reason": "later"}}])
@pytest.mark.parametrize("field", ["impact", "risk", "rollbackPlan"])
async def test_the_requester_is_asked_for_what_is_missing_before_anybody_approves(
    fake: FakeWorld, field: str, hold: dict[str, Any]
) -> None:
    name = await waiting(fake, requestedBy="sam", **{field: None}, **hold)
    post = await notifier(fake, asks=["cab"])
    await notifier(fake, "sam", person="sam")
    await post.later(seconds=1)
    await post.later(seconds=61)

    change = await change_of(fake)
    assert sent(fake) == ["Complete chg-1: chg-1"]
    assert f"spec.{field}" in str(fake.notify.posts)
    assert (await asked(fake, "bob"), can_be_decided(change), change.status.how_to_approve) == ([], False, None)
    promotion = Promotion.model_validate(await fake.raw("Promotion", name))
    actions = [step.action for step in promotion.status.next_steps]
    assert "EditChange" in actions
    assert "Approve" not in actions


async def test_nobody_is_asked_for_a_schedule_inside_a_freeze(fake: FakeWorld) -> None:
    def day(number: int) -> str:
        return f"{fake.clock.now() + timedelta(days=number):%Y-%m-%dT%H:%M:%SZ}"

    await fake.create(
        "FreezeWindow", "year-end", {"reason": "year end", "timeZone": "UTC", "start": day(1)[:-1], "end": day(9)[:-1]}
    )
    await waiting(fake, schedule={"start": day(2), "end": day(3)})
    assert (await asked(fake, "bob"), can_be_decided(await change_of(fake))) == ([], False)
    await fake.edit("ChangeRequest", "chg-1", schedule={"start": day(10), "end": day(11)})
    await fake.settle()
    assert await asked(fake, "bob") == ["cab"]


async def test_approvals_of_a_bulk_change_survive_an_outage_of_the_registry(fake: FakeWorld) -> None:
    for name in ("payments", "lending"):
        test_bulk.stack(fake, name, test_bulk.TWO)
        test_bulk.promote(fake, name)
    test_bulk.raised(fake, "payments", "lending")
    await fake.settle()
    await test_bulk.approve(fake, "alice")
    before = test_bulk.whole(fake)

    fake.charts.forget_pulled()
    fake.charts.down = True
    await fake.restart()
    await test_bulk.approve(fake, "bob")
    during = test_bulk.whole(fake)
    assert (during["phase"], during["risk"], fake.helm.calls) == ("Assess", before["risk"], [])

    fake.charts.down = False
    await fake.advance(minutes=5)
    await fake.advance(minutes=1)
    assert [use["finished"] for use in test_bulk.whole(fake)["usedBy"]] == [True, True]


async def test_a_status_of_an_earlier_version_says_what_is_required_and_missing(fake: FakeWorld) -> None:
    await waiting(fake, TWO_ROLES)
    await fake.approve("chg-1", "alice", role="cab")
    await fake.settle()
    status = (await change_of(fake)).status
    older = status.with_fields(required_approvals=None, missing_approvals=None, uncounted_approvals=None)
    assert (older.roles_required, older.roles_asked) == (status.required_approvals, status.missing_approvals)


async def test_nobody_is_asked_for_a_rollback_plan_that_cannot_work(fake: FakeWorld) -> None:
    await fake.environment("production", PRODUCTION)
    await fake.change("chg-1", await fake.release("1.0.0", irreversible=["app"]))
    await fake.settle()
    assert await asked(fake, "bob") == []
    assert "cannot roll back app" in (await fake.status("ChangeRequest", "chg-1"))["waitsFor"]
    await fake.edit("ChangeRequest", "chg-1", rollbackPlan={"strategy": "Manual", "steps": ["restore"]})
    await fake.settle()
    assert await asked(fake, "bob") == ["cab"]
