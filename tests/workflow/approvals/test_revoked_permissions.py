"""Approvers whose permissions were revoked before the deployment."""

from collections import Counter

from tests.workflow.world import PRODUCTION, UAT, FakeWorld


async def test_an_approval_does_not_count_after_the_permission_was_revoked(fake: FakeWorld) -> None:
    promotion = await fake.approved()
    fake.cluster.leavers.add("alice")
    await fake.settle()
    assert fake.helm.calls == []
    assert await fake.gate(promotion, "ChangeControl") == "ApprovalsMissing"
    assert "does not hold" in str((await fake.status("ChangeRequest", "chg-1"))["waitsFor"])


async def test_permissions_through_a_wildcard_do_not_count(fake: FakeWorld) -> None:
    promotion = await fake.approved()
    fake.cluster.wildcards.add("alice")
    await fake.settle()
    assert (fake.helm.calls, await fake.gate(promotion, "ChangeControl")) == ([], "ApprovalsMissing")


async def test_a_sign_off_does_not_count_after_the_permission_was_revoked(fake: FakeWorld) -> None:
    await fake.environment("uat", {**UAT, "exit": {"signOffs": [{"role": "business", "count": 1}]}})
    promotion = await fake.promote(await fake.release("1.0.0"), "uat")
    await fake.settle()
    fake.cluster.leavers.add("bea")
    await fake.sign_off(promotion, "bea")
    await fake.settle()
    assert await fake.phase(promotion) == "AwaitingSignOff"
    assert "bea (business) does not hold sign-off on approvalroles/business" in await fake.succeeded_message(promotion)
    await fake.sign_off(promotion, "bill")
    await fake.settle()
    assert await fake.phase(promotion) == "Succeeded"


async def test_an_approval_needs_three_access_reviews(fake: FakeWorld) -> None:
    promotion = await fake.approved()
    fake.cluster.requests.clear()
    await fake.settle()
    assert await fake.phase(promotion) == "Succeeded"
    asked = Counter(name for _, kind, _, name in fake.cluster.requests if kind == "SubjectAccessReview" and name)
    assert set(asked) == {
        "alice approve approvalroles/cab",
        "alice lockflight-canary approvalroles/cab",
        "alice approve lockflight-canary/cab",
    }


async def test_a_change_for_two_environments_needs_the_approvals_of_both(fake: FakeWorld) -> None:
    one, two = ({"normal": {"approvals": [{"role": "cab", "count": count}]}} for count in (1, 2))
    await fake.environment("uat", {**UAT, "changeControl": one})
    await fake.environment("production", {**PRODUCTION, "promotesFrom": ["uat"], "changeControl": two})
    release = await fake.release("1.0.0")
    await fake.change("chg-1", release, environments=["uat", "production"])
    promotion = await fake.promote(release, "uat")
    await fake.settle()
    await fake.approve("chg-1", "alice")
    await fake.settle()
    # One is enough for uat, and not for the change.
    assert (await fake.status("ChangeRequest", "chg-1"))["approvalsSummary"] == "1/2 cab"
    assert await fake.gate(promotion, "ChangeControl") == "ApprovalsMissing"
    assert (
        "change chg-1 is not approved for all its environments: needs 1 more approval from cab"
        in await fake.succeeded_message(promotion)
    )
    assert fake.helm.calls == []
    await fake.approve("chg-1", "bob")
    await fake.settle()
    assert await fake.phase(promotion) == "AwaitingSignOff"
