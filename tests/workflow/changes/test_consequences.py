"""Whoever decides reads the consequences first: in the question of a command, and in the account of a change."""

from lockflight.api.changerequest import ChangeRequest
from lockflight.api.environment import Environment
from lockflight.policy.notifications.notices import rule_notices
from lockflight.policy.notifications.requests import rule_requests
from tests.asking import requests_of
from tests.workflow.company import live
from tests.workflow.fixes import candidate_accepted, candidate_is_live
from tests.workflow.fleet import small_fleet

NEW = "change new --title Both --reason PAY-1 --assessment small --security-impact none"
ROLLBACK = "rollback payments --env production --reason INC-1"
REQUIRES = [{"application": "ledger", "version": ">=1.1"}]
BREAKS = "api-1.1.0 runs in production and requires ledger >=1.1"


def shared(story):
    """Play the beginning of a story once, and give each test a copy."""
    played = []

    async def play(folder):
        played[:] = played or [await story(folder)]
        return await played[0].copy()

    return play


def change_of(company, name, stack="payments"):
    return ChangeRequest.model_validate(company.cluster.raw("ChangeRequest", stack, name))


def kinds(company, name, stack="payments"):
    return [each.kind for each in change_of(company, name, stack).status.consequences or ()]


def question(said):
    before, asked, _ = said.partition("[y/N]")
    assert asked, said
    return " ".join(before.split())


@shared
async def signed_off(folder):
    """api 1.1.0 requires ledger 1.1. Both have passed uat, and their changes wait for the board."""
    bank = await small_fleet(folder)
    await bank.build("ledger", "1.1.0")
    await bank.build("api", "1.1.0", requires=REQUIRES)
    await bank.run("jo", "train raise --assessment small --security-impact none")
    await bank.run("quinn", "train sign-off --role qa")
    await bank.until("2027-02-16")
    await bank.run("bea", "train sign-off --role business")
    await bank.until("2027-02-18", 14)
    return bank


@shared
async def both_live(folder):
    bank = await signed_off(folder)
    bank.approve_changes()
    await bank.until("2027-02-23", 11)
    assert bank.in_production()["api"] == bank.in_production()["ledger"] == "1.1.0"
    return bank


async def test_approvers_read_of_a_hold_until_it_ends_and_keep_their_approvals(tmp_path):
    bank = await signed_off(tmp_path)
    assert kinds(bank, "api-1.1.0-production", "shop") == []
    await bank.run("petra", "hold --env production --application api --reason INC-9")
    assert kinds(bank, "ledger-1.1.0-production", "shop") == []
    held = "api is on hold in production (INC-9)"
    assert held in " ".join((await bank.run("alice", "cab agenda")).split())
    request = next(requests_of(change_of(bank, "api-1.1.0-production", "shop")))
    assert any(held in line for line in request.details)

    said = await bank.run("alice", "cab approve --role cab --yes")
    assert "INC-9" in said
    assert not change_of(bank, "api-1.1.0-production", "shop").status.approvals
    assert change_of(bank, "ledger-1.1.0-production", "shop").status.approvals

    assert held in question(await bank.run("alice", "approve api-1.1.0-production --role cab"))
    await bank.run("petra", "unhold --env production --application api")
    status = change_of(bank, "api-1.1.0-production", "shop").status
    assert (status.consequences, status.uncounted_approvals or None) == (None, None)


async def test_the_messages_that_a_hold_causes_say_that_it_is_one(tmp_path):
    company = await live(tmp_path)
    await company.run("petra", "hold --env production --reason INC-9")
    rule = Environment.model_validate(company.cluster.raw("Environment", "payments", "production"))
    messages = [*rule_requests(rule), *rule_notices(rule)]
    assert messages
    for each in messages:
        assert "production was put on hold (INC-9)" in each.title
        assert "counts already" in each.details[0]


async def test_whoever_takes_a_service_back_reads_what_requires_it(tmp_path):
    for line in (
        "rollback ledger --env production --reason INC-4",
        "emergency rollback ledger --env production --incident INC-4",
        "emergency remove ledger --env production --incident INC-4",
        "remove ledger --env production --reason unused --assessment small",
    ):
        bank = await both_live(tmp_path)
        assert BREAKS in question(await bank.run("jo", line)), line


async def test_a_rollback_that_breaks_nothing_warns_of_nothing(tmp_path):
    bank = await both_live(tmp_path)
    assert "!" not in question(await bank.run("jo", "rollback api --env production --reason INC-4"))
    assert "!" not in question(await bank.run("jo", "rollback ledger --env production --reason INC-4"))


async def test_the_approver_of_an_emergency_rollback_reads_what_it_breaks(tmp_path):
    bank = await both_live(tmp_path)
    await bank.run("jo", "emergency rollback ledger --env production --incident INC-4 --name back")
    (consequence,) = change_of(bank, "back", "shop").status.consequences
    assert BREAKS in consequence.message
    assert consequence.command == "lockflight -n shop emergency rollback api --env production --incident INC-4"
    assert BREAKS in " ".join((await bank.run("alice", "diff back")).split())


async def test_approvers_read_that_a_requirement_was_rolled_back(tmp_path):
    bank = await signed_off(tmp_path)
    bank.decide("ChangeRequest", "shop", "ledger-1.1.0-production", "alice", "bob")
    await bank.until("2027-02-23", 11)
    assert kinds(bank, "api-1.1.0-production", "shop") == []
    await bank.run("jo", "rollback ledger --env production --reason INC-4")
    asked = question(await bank.run("bob", "approve api-1.1.0-production --role cab"))
    assert "api-1.1.0 requires ledger >=1.1, but ledger-1.1.0 no longer runs in production" in asked
    assert "Rolled back by jo" in asked


@shared
async def two_regions(folder):
    """1.1.0 runs in production and in west, each under a change of its own."""
    company = await live(folder)
    company.cluster.put_namespace("payments-west", stack="payments", environment="west", tier="Production")
    west = {"tier": "Production", "promotesFrom": ["production"], "autoPromote": True}
    await company.create("Environment", "west", west)
    await company.settle()
    await company.approve_rules()
    await candidate_accepted(company)
    await company.run("jo", f"{NEW} --release payments-1.1.0 --env production --strategy HelmRollback --name east")
    await company.run("jo", f"{NEW} --release payments-1.1.0 --env west --strategy Uninstall --name west")
    for change in ("east", "west"):
        company.decide("ChangeRequest", "payments", change, "carl", "cora")
    await company.until("2027-02-23")
    await company.until("2027-02-24", 13)
    assert await company.running("production") == await company.running("west") == {"app": "1.1.0"}
    return company


async def test_a_rollback_names_the_other_region_and_why_advises_its_rollback_instead_of_the_review(tmp_path):
    company = await two_regions(tmp_path)
    command = "lockflight -n payments rollback payments --env west --reason WHY"
    asked = question(await company.run("jo", ROLLBACK))
    assert "payments-1.1.0 goes on running in west" in asked
    assert command in asked

    await company.advance(minutes=1)
    why = await company.run("jo", "why payments-1.1.0")
    assert f"next: {command}" in why
    assert "change review west" not in why
    assert kinds(company, "west") == ["StillRuns"]

    assert "goes on running" not in await company.run("jo", "rollback payments --env west --reason INC-1")
    await company.advance(minutes=1)
    assert not await company.running("west")
    assert kinds(company, "west") == []
    said = await company.run("maya", "rollback payments --env west --reason INC-1")
    assert "payments-1.1.0 was already rolled back in west by uninstalling it, by jo" in said


async def test_the_review_is_advised_again_once_the_cover_has_ended(tmp_path):
    company = await two_regions(tmp_path)
    await company.run("jo", ROLLBACK)
    await company.until("2027-02-26")
    assert [each.action for each in change_of(company, "west").status.next_steps] == ["Review"]


async def test_whoever_is_on_call_reads_that_a_version_was_rolled_back_or_contains_one(tmp_path):
    company = await live(tmp_path)
    await candidate_is_live(company)
    await company.run("jo", ROLLBACK)
    await company.build("payments", "1.1.1")
    asked = question(await company.run("jo", "emergency deploy payments-1.1.1 --env production --incident INC-2"))
    assert "payments-1.1.1 contains payments-1.1.0, which was in production before. Rolled back by jo" in asked
    asked = question(await company.run("jo", "emergency deploy payments-1.1.0 --env production --incident INC-3"))
    assert "payments-1.1.0 was in production before. Rolled back by jo" in asked


async def test_an_emergency_does_not_wait_for_a_region_that_it_does_not_name(tmp_path):
    company = await two_regions(tmp_path)
    fix = await company.build("payments", "1.1.1", type="Hotfix", basedOn={"name": "payments-1.1.0"})
    await company.run("jo", f"emergency deploy {fix} --env production --incident INC-2 --name inc-2")
    await company.run("erin", "approve inc-2 --role ecab")
    await company.advance(minutes=5)
    assert await company.running("production") == {"app": "1.1.1"}
    steps = change_of(company, "inc-2").status.next_steps
    assert steps
    assert [each.what for each in steps if "west" in f"{each.what} {each.object.name}"] == []
    first, *_ = (await company.status("Promotion", f"{fix}-west"))["nextSteps"]
    assert " plan " not in first["command"]
