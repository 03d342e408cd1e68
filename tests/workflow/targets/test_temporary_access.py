"""Temporary access that an approved emergency grants."""

from datetime import timedelta
from typing import Any

import pytest

from lockflight.api.auditrecord import AuditAction
from lockflight.api.changerequest import Approval, ChangeRequest
from lockflight.policy.approvals.persons import BUILT_IN
from lockflight.policy.changes.account import account_of
from lockflight.policy.changes.account.course import course_of
from lockflight.policy.changes.temporary_access import refused_subjects
from lockflight.policy.targets.access.rbac import RbacSubject
from lockflight.ports.errors import UnreachableError
from tests.tables.stops.channels import apply
from tests.workflow.targets.test_access import bindings
from tests.workflow.targets.test_access_ladder import EDIT, HERE, VIEW, role
from tests.workflow.world import PRODUCTION, FakeWorld

RULE = {"approvals": [{"role": "ecab"}], "ratify": {"approvals": [{"role": "cab", "count": 1}]}}
CONTROL = {"normal": {"approvals": [{"role": "cab", "count": 1}]}, "emergency": RULE}
BOX: dict[str, Any] = {
    "environment": "production",
    "level": "Edit",
    "subjects": [{"kind": "Group", "name": "firefighters"}, {"kind": "User", "name": "erin"}],
    "duration": "2h",
}
BOXED_AND_MORE = timedelta(hours=3)
LET_IN = {"lockflight-access-edit": ["firefighters"]}


@pytest.fixture
async def fake() -> FakeWorld:
    world = FakeWorld()
    role(world, "lockflight-access-view", VIEW)
    role(world, "lockflight-access-edit", EDIT)
    await world.environment("production", {**PRODUCTION, "changeControl": CONTROL})
    await world.emergency("chg-77", await world.release("1.0.0"), access=[BOX])
    await world.settle()
    return world


async def let_in(fake: FakeWorld) -> None:
    await fake.approve("chg-77", "erin", role="ecab")
    await fake.settle()


async def test_access_is_not_granted_before_the_approval(fake: FakeWorld) -> None:
    assert bindings(fake) == {}


async def test_approved_access_is_granted_except_to_approvers(fake: FakeWorld) -> None:
    await let_in(fake)
    assert bindings(fake) == LET_IN
    made = fake.cluster.rbacs[HERE, "RoleBinding", "lockflight-access-edit-chg-77"]
    notes = made["metadata"]["annotations"]
    assert notes["lockflight.dev/change"] == "chg-77"
    assert notes["lockflight.dev/access-until"].startswith("2026-12-01T11:00:")
    (record,) = fake.records(AuditAction.ACCESS_GRANTED)
    assert record.spec.facts["subjects"] == ["Group firefighters"]
    assert (record.spec.subject.name, record.spec.facts["until"]) == ("chg-77", notes["lockflight.dev/access-until"])


async def test_approved_access_is_granted_among_many_target_namespaces(fake: FakeWorld) -> None:
    for number in range(17):
        fake.cluster.put_namespace(f"other-{number}", stack="other", environment="uat", tier="UAT")
    await fake.advance(minutes=1)
    await let_in(fake)
    assert bindings(fake) == LET_IN


async def test_a_group_with_an_approver_gets_no_access(fake: FakeWorld) -> None:
    await fake.approve("chg-77", "erin", role="ecab", groups=["firefighters", "ecab"])
    await fake.settle()
    assert bindings(fake) == {}
    told = [event.message for event in fake.events.events if event.reason == "AccessRefusedToApprover"]
    assert "Group firefighters includes erin, who approved this emergency" in told[0]


async def test_groups_get_no_access_after_an_approval_by_a_deputy(fake: FakeWorld) -> None:
    change = ChangeRequest.model_validate(await fake.raw("ChangeRequest", "chg-77"))
    entry = Approval(
        role="ecab", decision="Approved", by="dan", on_behalf_of="emil", groups=("deputies",), generation=1
    )
    status = change.status.model_copy(update={"approvals": (entry,)})
    assert refused_subjects(change.model_copy(update={"status": status}), persons=BUILT_IN) == {
        RbacSubject(
            "Group", "firefighters"
        ): "may include emil, on whose behalf this was approved: list the members by name"
    }


async def test_a_group_without_approvers_gets_access(fake: FakeWorld) -> None:
    await fake.approve("chg-77", "erin", role="ecab", groups=["firefighters", "ecab"])
    await fake.edit("ChangeRequest", "chg-77", title="Checkout is down")
    await fake.settle()
    await fake.approve("chg-77", "emil", role="ecab", groups=["ecab"])
    await fake.settle()
    assert bindings(fake) == LET_IN


async def test_temporary_access_is_shown_as_declared(fake: FakeWorld) -> None:
    await let_in(fake)
    (row,) = (await fake.status("Environment", "production"))["access"]
    assert (row["subject"], row["level"], row["foreign"]) == ("Group firefighters", "Edit", False)


async def test_temporary_access_does_not_close_the_access_ladder(fake: FakeWorld) -> None:
    await let_in(fake)
    promotion = await fake.promote("payments-1.0.0", "production", changeRequestRef={"name": "chg-77"})
    await fake.freeze()
    await fake.settle()
    assert await fake.gate(promotion, "AccessLadder") == "Passed"
    # What nobody took away in time is access like any other.
    fake.cluster.rbacs[HERE, "RoleBinding", "kept"] = {
        **fake.cluster.rbacs[HERE, "RoleBinding", "lockflight-access-edit-chg-77"],
        "metadata": {"name": "kept"},
    }
    await fake.edit("FreezeWindow", "stop", lift={"reason": "done"})
    await fake.advance(seconds=31)
    assert await fake.gate(promotion, "AccessLadder") == "AccessAboveCeiling"


async def test_temporary_access_ends_on_time(fake: FakeWorld) -> None:
    await let_in(fake)
    await fake.advance(minutes=119)
    assert bindings(fake) == LET_IN
    await fake.advance(minutes=1)
    assert bindings(fake) == {}
    (record,) = fake.records(AuditAction.ACCESS_ENDED)
    assert record.spec.subject.name == "chg-77"


async def test_expired_access_is_revoked_when_the_operator_starts(
    fake: FakeWorld,
) -> None:
    await let_in(fake)
    fake.clock.advance(BOXED_AND_MORE)
    await fake.restart()
    assert bindings(fake) == {}
    assert len(fake.records(AuditAction.ACCESS_ENDED)) == 1


@pytest.mark.parametrize("edit", [{"cancel": {"reason": "mended"}}, {"hold": {"reason": "wait"}}, {"title": "another"}])
async def test_temporary_access_ends_with_the_change(fake: FakeWorld, edit: dict[str, Any]) -> None:
    await let_in(fake)
    await fake.edit("ChangeRequest", "chg-77", **edit)
    await fake.settle()
    assert bindings(fake) == {}


async def test_temporary_access_ends_when_the_approval_is_withdrawn(fake: FakeWorld) -> None:
    await let_in(fake)
    await fake.approve("chg-77", "erin", "Withdrawn", "ecab")
    await fake.settle()
    assert bindings(fake) == {}
    await let_in(fake)
    assert bindings(fake) == LET_IN
    await fake.delete("ChangeRequest", "chg-77")
    await fake.restart()
    assert bindings(fake) == {}


async def test_access_is_not_granted_without_an_audit_record(fake: FakeWorld) -> None:
    fake.cluster.refused["create", "AuditRecord"] = UnreachableError("no answer")
    await let_in(fake)
    assert bindings(fake) == {}


@pytest.mark.parametrize("groups", [["ecab"], ["ecab", "firefighters"]], ids=["granted", "refused"])
async def test_the_end_of_a_hold_gives_no_access_after_the_deployment(fake: FakeWorld, groups: list[str]) -> None:
    promotion = await fake.promote("payments-1.0.0", "production")
    await fake.approve("chg-77", "erin", role="ecab", groups=groups)
    await fake.advance(minutes=1)
    assert (await fake.phase(promotion), bindings(fake)) == ("Succeeded", {} if "firefighters" in groups else LET_IN)

    for hold in ({"reason": "wait"}, None):
        await fake.edit("ChangeRequest", "chg-77", hold=hold)
        await fake.advance(minutes=1)
        assert bindings(fake) == {}
    await fake.approve("chg-77", "alice")
    await fake.advance(minutes=1)
    assert bindings(fake) == {}


async def outage(fake: FakeWorld) -> None:
    """For a few minutes, the change cannot be planned."""
    fake.charts.down = True
    fake.charts.forget_pulled()
    await fake.restart()
    assert (await fake.status("ChangeRequest", "chg-77"))["phase"] == "Assess"
    fake.charts.down = False
    await fake.advance(minutes=10)
    assert (await fake.status("ChangeRequest", "chg-77"))["phase"] == "Scheduled"


async def test_an_outage_does_not_start_expired_access_again(fake: FakeWorld) -> None:
    await let_in(fake)
    await fake.advance(hours=3)
    await outage(fake)
    assert bindings(fake) == {}


async def test_access_that_resumes_keeps_its_end_and_is_recorded_again(fake: FakeWorld) -> None:
    await let_in(fake)
    await fake.advance(hours=1)
    await outage(fake)
    assert bindings(fake) == LET_IN
    await fake.advance(minutes=50)
    period = [AuditAction.ACCESS_GRANTED, AuditAction.ACCESS_ENDED]
    assert (bindings(fake), [each.spec.action for each in fake.records(*period)]) == ({}, period * 2)


async def deployed(fake: FakeWorld, *approvers: str) -> None:
    for name in approvers:
        await fake.approve("chg-77", name, role="ecab")
    promotion = await fake.promote("payments-1.0.0", "production")
    await fake.advance(minutes=1)
    await fake.advance(minutes=1)
    assert (await fake.phase(promotion), bindings(fake)) == ("Succeeded", LET_IN)


@pytest.mark.parametrize(
    ("decision", "stays"),
    [
        (("erin", "Withdrawn", "ecab"), False),
        (("emil", "Rejected", "ecab"), False),
        (("alice", "Rejected", "cab"), False),
        (("alice", "Approved", "cab"), True),
        (("emil", "Withdrawn", "ecab"), True),
    ],
    ids=["withdrawn", "rejected", "ratification refused", "ratified", "withdrawn by somebody who did not approve"],
)
async def test_a_no_after_the_deployment_ends_access(
    fake: FakeWorld, decision: tuple[str, str, str], *, stays: bool
) -> None:
    await deployed(fake, "erin")
    await fake.approve("chg-77", *decision)
    await fake.settle()
    await fake.approve("chg-77", "eve", role="ecab")
    await fake.restart()
    assert (bindings(fake), len(fake.records(AuditAction.ACCESS_ENDED))) == ((LET_IN, 0) if stays else ({}, 1))


async def test_access_stays_after_the_deployment_while_enough_approvals_stand(fake: FakeWorld) -> None:
    await deployed(fake, "erin", "emil")
    for name, left in (("erin", LET_IN), ("emil", {})):
        await fake.approve("chg-77", name, "Withdrawn", "ecab")
        await fake.settle()
        assert bindings(fake) == left


async def test_an_end_that_cannot_be_recorded_is_on_time_and_recorded_later(fake: FakeWorld) -> None:
    await fake.emergency("chg-78", await fake.release("1.0.1"), access=[BOX])
    await fake.settle()
    await fake.approve("chg-78", "erin", role="ecab")
    await let_in(fake)
    fake.cluster.refused["create", "AuditRecord"] = UnreachableError("no answer")
    await fake.advance(hours=2)
    assert not any(bindings(fake).values())
    await fake.edit("Environment", "production", access=[{"level": "View", "subjects": BOX["subjects"][:1]}])
    await fake.advance(minutes=1)
    viewers = {"lockflight-access-view": ["firefighters"]}
    assert {role: names for role, names in bindings(fake).items() if names} == viewers

    fake.cluster.refused.clear()
    await fake.restart()
    account = account_of(ChangeRequest.model_validate(await fake.raw("ChangeRequest", "chg-77")))
    course = course_of(account, (), (each.spec for each in fake.records(AuditAction.ACCESS_ENDED)))
    assert f"{course[-1].seen.at:%H:%M}" == "11:00"
    ended = [(each.spec.subject.name, each.spec.facts["subjects"]) for each in fake.records(AuditAction.ACCESS_ENDED)]
    assert (bindings(fake), ended) == (viewers, [(name, ["Group firefighters"]) for name in ("chg-77", "chg-78")])


@pytest.mark.parametrize("is_deployed", [False, True])
async def test_revoking_a_delegation_ends_the_access_that_its_deputy_has_approved(
    fake: FakeWorld, *, is_deployed: bool
) -> None:
    await fake.edit("ChangeRequest", "chg-77", access=[{**BOX, "subjects": [{"kind": "User", "name": "fay"}]}])
    period = {"start": "2026-12-01T00:00:00Z", "end": "2026-12-01T09:30:00Z"}
    spec = {"from": "erin", "to": "dan", "roles": ["ecab"], "reason": "leave", **period}
    await apply(fake, "erin", "Delegation", fake.stack, "leave", spec)
    await fake.approve("chg-77", "dan", role="ecab", onBehalfOf="erin")
    if is_deployed:
        await fake.promote("payments-1.0.0", "production")
    await fake.settle()
    await fake.advance(hours=1)
    assert bindings(fake) == {"lockflight-access-edit": ["fay"]}, "the end of its time withdraws nothing"
    assert (await fake.status("ChangeRequest", "chg-77"))["phase"] == ("Review" if is_deployed else "Scheduled")
    await apply(fake, "erin", "Delegation", fake.stack, "leave", {"revoke": {"reason": "misused"}})
    assert (bindings(fake), len(fake.records(AuditAction.ACCESS_ENDED))) == ({}, 1)
