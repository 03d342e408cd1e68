"""The gates separate the duties of persons by themselves: the API server of these tests lets every entry in.

Sam's names are tied together only by the platform team's settings, so each test also shows that these reach the gate.
"""

from dataclasses import replace

import pytest

from lockflight.api.common import CREATOR_ANNOTATION
from lockflight.policy.approvals.persons import Persons
from tests.names import SAM, SETTINGS, STS
from tests.workflow.targets.test_access import bindings
from tests.workflow.targets.test_access_ladder import EDIT, VIEW, role
from tests.workflow.targets.test_temporary_access import BOX, CONTROL
from tests.workflow.test_notifications import notifier
from tests.workflow.world import PRODUCTION, UAT, FakeWorld

AT_WORK, AT_HOME = f"{STS}/Okta-CAB/{SAM}", "sam@home.example"
BY_SAM = {"branch": "main", "tag": "v1.0.0", "authors": [f"Sam <{AT_HOME}>"]}


@pytest.fixture
def fake() -> FakeWorld:
    world = FakeWorld()
    world.process.deps.options = replace(world.process.deps.options, persons=Persons(SETTINGS))
    return world


async def waiting_change(fake, rules=PRODUCTION, **spec):
    """A promotion of Sam's release, and its change."""
    await fake.environment("production", rules)
    release = await fake.release("1.0.0", source=BY_SAM)
    await fake.change("chg-1", release, **spec)
    promotion = await fake.promote(release, "production")
    await fake.settle()
    return promotion


async def test_an_author_neither_approves_nor_reviews(fake):
    promotion = await waiting_change(fake)
    await fake.approve("chg-1", AT_WORK)
    await fake.settle()
    assert await fake.phase(promotion) == "Waiting"
    assert "is an author of the release" in str(await fake.status("Promotion", promotion))

    await fake.approve("chg-1", f"{STS}/Okta-CAB/kim@bank.example")
    await fake.settle()
    assert await fake.phase(promotion) == "Succeeded"

    for reviewer, phase in ((AT_WORK, "Review"), (f"{STS}/Okta-CAB/lee@bank.example", "Closed")):
        await fake.review("chg-1", reviewer)
        await fake.settle()
        assert (await fake.status("ChangeRequest", "chg-1"))["phase"] == phase


@pytest.mark.parametrize("is_deleted", [False, True])
async def test_whoever_started_the_ci_run_approves_neither_its_release_nor_a_later_one(fake, is_deleted):
    await fake.environment("production", PRODUCTION)
    first = await fake.release("1.0.0", source={"branch": "main", "tag": "v1.0.0", "startedBy": "octosam"})
    await fake.change("chg-1", await fake.release("1.1.0") if is_deleted else first)
    await fake.settle()
    if is_deleted:
        await fake.delete("Release", first)
    promotion = await fake.promote("payments-1.1.0" if is_deleted else first, "production")
    await fake.settle()
    for approver, phase in ((AT_WORK, "Waiting"), (f"{STS}/Okta-CAB/kim@bank.example", "Succeeded")):
        await fake.approve("chg-1", approver)
        await fake.settle()
        assert await fake.phase(promotion) == phase


async def test_an_author_does_not_sign_off_and_a_sign_off_is_withdrawn_under_any_name(fake):
    await fake.environment("uat", UAT)
    own = await fake.promote(await fake.release("1.0.0", source=BY_SAM), "uat")
    await fake.settle()
    await fake.sign_off(own, AT_WORK)
    await fake.settle()
    assert await fake.phase(own) == "AwaitingSignOff"

    release = await fake.release("1.1.0")
    await fake.sign_off(own, "carol")
    await fake.settle()
    other = await fake.promote(release, "uat")
    await fake.settle()
    await fake.sign_off(other, AT_WORK)
    await fake.settle()
    assert await fake.phase(other) == "Succeeded"
    await fake.sign_off(other, AT_HOME, decision="Withdrawn")
    await fake.settle()
    assert "withdrew" in (await fake.status("Release", release))["environments"][0]["withdrawn"]


@pytest.mark.parametrize("creator", [f"{STS}/Deploy/GitHubActions", "oidc:jenkins"])
async def test_a_person_has_to_submit_what_a_pipeline_with_a_cloud_role_created(fake, creator):
    promotion = await waiting_change(fake)
    change = await fake.raw("ChangeRequest", "chg-1")
    change["metadata"]["annotations"][CREATOR_ANNOTATION] = creator
    await fake.write(change)
    await fake.approve("chg-1")
    await fake.settle()
    assert "NotSubmitted" in await fake.gate(promotion, "ChangeControl")


async def test_an_author_does_not_waive_evidence(fake):
    await fake.environment("uat", UAT | {"entry": {"evidence": ["load-test"], "waivable": ["load-test"]}})
    release = await fake.release("1.0.0", source=BY_SAM)
    promotion = await fake.promote(release, "uat")
    await fake.settle()
    await fake.attest(release, "load-test", "NotApplicable", AT_WORK, role="test-lead", reason="no load")
    await fake.settle()
    assert "waived it, but is an author of the release" in str(await fake.status("Promotion", promotion))


async def test_whoever_approves_an_emergency_neither_gets_its_access_nor_ratifies_it(fake):
    role(fake, "lockflight-access-view", VIEW)
    role(fake, "lockflight-access-edit", EDIT)
    await fake.environment("production", PRODUCTION | {"changeControl": CONTROL})
    subjects = [{"kind": "User", "name": name} for name in (AT_HOME, "fred")]
    release = await fake.release("1.0.0")
    await fake.emergency("chg-77", release, access=[BOX | {"subjects": subjects}])
    await fake.settle()
    await fake.approve("chg-77", AT_WORK, role="ecab")
    await fake.settle()
    assert bindings(fake) == {"lockflight-access-edit": ["fred"]}

    await fake.promote(release, "production")
    await fake.settle()
    for person, is_settled in ((AT_HOME, False), ("alice", True)):
        await fake.approve("chg-77", person)
        await fake.settle()
        debts = (await fake.status("ChangeRequest", "chg-77"))["debts"]
        assert ["settledBy" in debt for debt in debts if debt["gate"] == "Ratification"] == [is_settled]


@pytest.mark.parametrize(("person", "is_asked"), [(SAM, False), ("kim@bank.example", True)])
async def test_nobody_is_asked_about_their_own_change(fake, person, is_asked):
    post = await notifier(fake, asks=["cab"], person=person)
    await waiting_change(fake)
    await post.later(seconds=1)
    await post.later(seconds=61)
    assert bool(fake.notify.posts) is is_asked


@pytest.mark.parametrize(
    ("creator", "waits"),
    [("kubernetes-admin", False), ("p://bank/payments/release", False), ("system:serviceaccount:ci:bot", True)],
)
async def test_a_change_that_was_approved_while_its_creator_counted_as_a_person_needs_no_submitter(
    fake, creator, waits
):
    await fake.environment("production", PRODUCTION)
    release = await fake.release("1.0.0")
    await fake.change("chg-1", release)
    await fake.settle()
    await fake.approve("chg-1")
    await fake.settle()
    change = await fake.raw("ChangeRequest", "chg-1")
    change["metadata"]["annotations"][CREATOR_ANNOTATION] = creator
    await fake.write(change)
    promotion = await fake.promote(release, "production")
    await fake.settle()
    assert await fake.phase(promotion) == ("Waiting" if waits else "Succeeded")
