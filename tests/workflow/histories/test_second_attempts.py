"""After a failed deployment or a rejected change, people learn at once what stands in the way of the next attempt."""

import pytest

from tests.workflow.company import live
from tests.workflow.fixes import NEW, candidate_in_uat
from tests.workflow.reader import Reader


@pytest.fixture
async def company(tmp_path):
    company = await live(tmp_path)
    await candidate_in_uat(company)
    await company.accept("payments-1.1.0", "business")
    return company


async def test_approvers_learn_that_a_hotfix_is_based_on_a_release_that_was_backed_out(company):
    await company.approved("chg-2", "payments-1.1.0", "HelmRollback")
    company.helm.fail("payments-app")
    await company.until("2027-02-23")
    assert await company.running("production") == {"app": "1.0.0"}
    fix = await company.build("payments", "1.1.1", type="Hotfix", basedOn={"name": "payments-1.1.0"})
    advice = "base the hotfix on what runs there"
    assert advice in await company.run("jo", f"{NEW} {fix} --hotfix PAY-1")
    assert advice in company.read("cab", "agenda").output
    assert advice in await company.run("carl", f"approve {fix}-production --role cab")


async def test_reopening_a_change_says_that_its_lead_time_starts_again(company):
    await company.ask("chg-2", "payments-1.1.0", "HelmRollback")
    await company.run("carl", "reject chg-2 --role cab --reason 'poor rollback plan'")
    await company.until("2027-02-19")
    printed = await company.run("jo", "change reopen chg-2")
    command = printed.partition("any lead time starts again; for the earliest start: ")[2].splitlines()[0]
    assert "earliest start Wed 2027-02-24 10:00" in await company.run("jo", command)


@pytest.mark.parametrize("by_git", [False, True], ids=["as the messages say", "with manifests"])
async def test_a_change_that_was_canceled_after_a_failure_does_not_stand_in_the_way_of_the_next(company, by_git):
    release = "payments-1.1.0"
    await company.approved("chg-2", release, "HelmRollback")
    company.helm.fail("payments-app")
    await company.until("2027-02-23")
    await company.run("jo", "change cancel chg-2 --reason later")
    if by_git:
        await company.ask("chg-3", release, "HelmRollback")
        await company.promote(release, "production", name="again")
        await company.settle()
        assert await company.gate("again", "ChangeControl") == "ApprovalsMissing"
    else:
        reader = Reader(company, release)
        await reader.follow(until="promote")
        assert [line.split()[3] for line in reader.ran] == ["change", "promote"]
