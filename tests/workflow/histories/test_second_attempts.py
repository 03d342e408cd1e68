"""After a failed deployment or a rejected change, people learn at once what stands in the way of the next attempt."""

import pytest

from lockflight.policy.audit.retention.needs import rollback_releases
from tests.workflow.company import live
from tests.workflow.fixes import NEW, candidate_accepted
from tests.workflow.reader import Reader


@pytest.fixture
async def company(tmp_path):
    company = await live(tmp_path)
    await candidate_accepted(company)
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


@pytest.mark.parametrize("past", ["used", "used, and promoted again", "decided"])
async def test_a_standard_change_that_cannot_become_a_normal_one_gives_way_to_another(tmp_path, past):
    company = await live(tmp_path)
    values = {"app": {"greeting": "new" if past == "decided" else "1.0.0", "image": {"tag": "1.0.1"}}}
    patch = await company.build("payments", "1.0.1", values=values)
    await company.ask("chg-2", patch, "HelmRollback", type="Standard", standardChangeRef={"name": "patch-upgrade"})
    await company.settle()
    if past == "decided":
        await company.approve("chg-2", "carl", role="cab")
    else:
        await company.run("quinn", f"sign-off {patch}-system-test --role qa")
        await company.run("bea", f"sign-off {patch}-uat --role business")
        company.helm.fail("payments-app")
        await company.until("2027-02-09")
        assert await company.phase(f"{patch}-production") == "RolledBack"
    if past == "used, and promoted again":
        await company.promote(patch, "production")
    await company.settle()
    reader = Reader(company, patch)
    await reader.follow(until="change new")
    assert [line.split()[4] for line in reader.ran] == ["cancel", "new"]


async def _prune(company, release):
    """Delete a release and all its promotions, as Argo CD does once Lockflight allows it."""
    objects = await company.objects()
    assert not (await company.status("Release", release)).get("inUse")
    assert release not in rollback_releases(each for each in objects if each.kind == "Release")
    for each in objects:
        if each.kind == "Promotion" and each.spec.release_ref.name == release:
            await company.delete("Promotion", each.metadata.name)
    await company.delete("Release", release)
    await company.restart()
    await company.advance(minutes=5)


async def test_the_approved_rollback_plan_works_across_a_pruned_release(company):
    release = "payments-1.1.0"
    await company.approved("chg-2", release, "HelmRollback")
    company.helm.fail("payments-app")
    await company.until("2027-02-23")
    assert await company.phase(f"{release}-production") == "RolledBack"
    await company.until("2027-02-26")
    await company.review("chg-2", outcome="Failed")
    await company.tested("1.2.0")
    await company.until("2027-03-16")
    await company.sign_off("payments-1.2.0-uat", "bea", decision="Rejected")
    later = await company.tested("1.3.0")
    await company.until("2027-04-14")
    await company.accept(later, "business")
    await _prune(company, release)
    await company.approved("chg-3", later, "HelmRollback")
    await company.until("2027-04-20")
    assert await company.running("production") == {"app": "1.3.0"}

    await company.promote(
        "payments-1.0.0", "production", name="back", action="Rollback", changeRequestRef={"name": "chg-3"}
    )
    await company.advance(minutes=5)

    assert await company.running("production") == {"app": "1.0.0"}
