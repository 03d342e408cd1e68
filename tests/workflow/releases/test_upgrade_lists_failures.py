"""``upgrade check`` lists the known failures that will need a person, also before a promotion waits for them."""

import json

import pytest

from tests.workflow.changes.test_check_that_ran import QA, add_a_job, deployed
from tests.workflow.company import live
from tests.workflow.releases.test_known_failures import CHANGE, NEW_IMAGE, says
from tests.workflow.terminal import run_as
from tests.workflow.world import SMOKE, FakeWorld


async def listed(world, reason):
    result = await run_as(world, "jo", ["upgrade", "check", "-n", world.stack, "-o", "json"])
    return {each["subject"]: each["fix"] for each in json.loads(result.stdout)["findings"] if each["reason"] == reason}


@pytest.mark.parametrize("has_test", [False, True])
async def test_it_lists_a_system_test_in_which_no_check_runs(fake: FakeWorld, has_test):
    if not has_test:
        fake.helm.without_tests.add("payments-app")
    await fake.environment("system-test", {"tier": "SystemTest", "promotesFrom": [], "exit": SMOKE | QA})
    await deployed(fake)
    assert list(await listed(fake, "UpstreamNotPassed")) == ([] if has_test else ["Environment system-test"])
    await add_a_job(fake)
    assert await listed(fake, "UpstreamNotPassed") == {}


async def test_it_lists_a_standard_change_with_failed_evidence(tmp_path):
    company = await live(tmp_path)
    release = await company.release("1.0.1", values=NEW_IMAGE)
    await company.settle()
    await company.run("jo", f"change new --release {release} --env production --standard patch-upgrade")
    assert await listed(company, "PatternExceeded") == {}
    # The operator does not get to look at it, so the change stays as an earlier version leaves it.
    await company.attest(release, "e2e-tests", "Failed")
    await says(company, "jo", (await listed(company, "PatternExceeded"))[f"ChangeRequest {CHANGE}"])
    assert await listed(company, "PatternExceeded") == {}
