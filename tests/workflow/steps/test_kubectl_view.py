"""What people who only have kubectl see: events, and the fields behind the columns."""

from lockflight.api.common import CREATOR_ANNOTATION
from lockflight.ports.operator import Severity
from tests.workflow.world import INTEGRATION, PRODUCTION, FakeWorld

TWO_APPROVALS = {**PRODUCTION, "changeControl": {"normal": {"approvals": [{"role": "cab", "count": 2}]}}}


def events(world: FakeWorld, name: str) -> list[tuple[str, str]]:
    return [(each.reason, each.message) for each in world.events.events if each.name == name]


async def from_git(world: FakeWorld, **spec: object) -> None:
    """Create change chg-1 as a service account."""
    await world.change("chg-1", await world.release("1.0.0"), **spec)
    raw = await world.raw("ChangeRequest", "chg-1")
    raw["metadata"]["annotations"][CREATOR_ANNOTATION] = "system:serviceaccount:payments:gitops"
    await world.write(raw)
    await world.settle()


async def test_the_events_of_a_change_follow_what_it_waits_for(fake: FakeWorld) -> None:
    await fake.environment("production", TWO_APPROVALS)
    await from_git(fake)
    submission = {"role": "requester", "by": "jo", "generation": 1}
    await fake.write_status("ChangeRequest", "chg-1", {"submissions": [submission]})
    for person in ("alice", "alice", "bob"):
        await fake.settle()
        await fake.approve("chg-1", person)
    await fake.restart()
    found = events(fake, "chg-1")
    assert [reason for reason, _ in found] == ["NotSubmitted", "ApprovalsMissing", "ApprovalsMissing", "Approved"]
    assert ("needs 2 " in found[1][1], "needs 1 " in found[2][1]) == (True, True)
    await fake.promote("payments-1.0.0", "production")
    await fake.settle()
    await fake.review("chg-1")
    await fake.settle()
    assert [reason for reason, _ in events(fake, "chg-1")][-2:] == ["Implemented", "Closed"]
    assert {each.severity for each in fake.events.events if each.name == "chg-1"} == {Severity.NORMAL}


async def test_a_change_lists_all_that_it_lacks_and_the_submission_last(fake: FakeWorld) -> None:
    await fake.environment("production", PRODUCTION)
    freeze = {"reason": "audit", "timeZone": "UTC", "start": "2026-12-05T00:00:00", "end": "2026-12-09T00:00:00"}
    await fake.create("FreezeWindow", "audit", freeze)
    schedule = {"start": "2026-12-06T00:00:00Z", "end": "2026-12-07T00:00:00Z"}
    await from_git(fake, risk=None, impact=None, rollbackPlan=None, schedule=schedule)
    status = await fake.status("ChangeRequest", "chg-1")
    edits = ["spec.risk.assessment", "spec.rollbackPlan", "spec.impact.security", "spec.schedule"]
    assert [each["field"] for each in status["missingStatements"]] == [*edits, "status.submissions"]
    reason, message = events(fake, "chg-1")[-1]
    assert (status["phase"], reason) == ("New", "AssessmentMissing")
    assert all(0 <= message.find(field) < message.find("once it is complete, a person has to") for field in edits)


async def test_a_change_that_is_not_accepted_also_lists_its_missing_fields(fake: FakeWorld) -> None:
    await fake.environment("production", PRODUCTION)
    await fake.emergency("inc-1", await fake.release("1.0.0"), impact=None)
    await fake.settle()
    reason, message = events(fake, "inc-1")[-1]
    assert reason == "ChangeTypeNotAllowed"
    assert "spec.impact.security" in message


async def test_a_rollback_and_a_removal_are_told_from_a_deployment(fake: FakeWorld) -> None:
    await fake.environment("integration", INTEGRATION)
    for version in ("1.0.0", "1.1.0"):
        await fake.promote(await fake.release(version), "integration")
        await fake.settle()
    await fake.promote("payments-1.0.0", "integration", name="back", action="Rollback")
    await fake.settle()
    assert events(fake, "back")[-2:] == [
        ("Deploying", "rolling back to payments-1.0.0 in payments-integration"),
        ("Succeeded", "as a rollback, payments-1.0.0 was deployed to payments-integration"),
    ]
    assert (await fake.status("Release", "payments-1.1.0"))["passedSummary"] == "integration (rolled back)"
    assert (await fake.status("Release", "payments-1.0.0"))["passed"] == "integration"
    await fake.promote("payments-1.0.0", "integration", name="away", action="Remove")
    await fake.settle()
    assert (await fake.status("Release", "payments-1.0.0"))["passedSummary"] == "integration (removed)"


async def test_values_that_wait_for_a_promotion_cause_one_event(fake: FakeWorld) -> None:
    await fake.environment("integration", INTEGRATION)
    await fake.promote(await fake.release("1.0.0"), "integration")
    await fake.settle()
    await fake.edit("Environment", "integration", values={"replicaCount": 3})
    await fake.settle()
    await fake.restart()
    ((reason, message),) = events(fake, "integration")
    assert (reason, "/replicaCount" in message) == ("ConfigurationChanged", True)
    await fake.promote("payments-1.0.0", "integration", name="again")
    await fake.settle()
    assert events(fake, "integration")[1:] == [("UpToDate", "no values wait for a promotion")]
