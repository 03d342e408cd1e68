"""The situations of ``record.py`` for what format 7 added, and for each way to say no.

They run with the released commit's tests. Those in ``SITUATIONS`` get an empty folder, and return their world.
"""

from tests.workflow import fixes
from tests.workflow.company import live
from tests.workflow.histories import test_taken_back as taken_back
from tests.workflow.plans import test_own_secrets as own_secrets
from tests.workflow.supply_chain import test_moved_tags as moved_tags
from tests.workflow.world import SMOKE, FakeWorld


async def candidate_waits_for_its_train(folder):
    """1.1.0 is approved for the train of February 23, with change chg-2."""
    company = await live(folder)
    await fixes.candidate_approved(company)
    return company


async def candidate_approved_under_a_condition(folder):
    company = await candidate_waits_for_its_train(folder)
    await company.run("carl", "approve chg-2 --role cab --condition 'Only after the backup'")
    return company


async def candidate_deferred(folder):
    """A third member of the board has a question, after two have approved."""
    company = await candidate_waits_for_its_train(folder)
    await company.run("chris", "cab defer chg-2 --reason 'Who is on call?'")
    return company


async def change_of_a_candidate_held(folder):
    company = await candidate_waits_for_its_train(folder)
    await company.run("carl", "change hold chg-2 --reason Unsafe")
    return company


async def sign_off_rejected(folder):
    company = await live(folder)
    await fixes.candidate_in_uat(company)
    await company.run("bea", "sign-off payments-1.1.0-uat --role business --reject --comment 'Wrong refunds'")
    return company


async def late_fix_submitted(folder):
    """1.1.1 asks for the place of 1.1.0, and has one of two approvals."""
    company = await candidate_waits_for_its_train(folder)
    await fixes.replacement(company)
    return company


async def successor_contains_what_was_rolled_back(folder):
    """1.1.0 was rolled back, and 1.2.0 is approved for the train of March 23."""
    company = await live(folder)
    await taken_back.train_rolled_back(company)
    return company


async def return_of_what_was_rolled_back_accepted(folder):
    company = await successor_contains_what_was_rolled_back(folder)
    await company.run("carl", taken_back.ACCEPT)
    return company


async def emergency_with_current_images(folder):
    """It runs, and owes the sign-offs that it has skipped."""
    company = await live(folder)
    await moved_tags.in_production(company)
    company.images.push(moved_tags.IMAGE, "patched")
    evidence = " ".join(f"--evidence {each}=Passed" for each in moved_tags.EVIDENCE)
    await company.run("jo", f"{moved_tags.EMERGENCY} --current-images {evidence}")
    await company.run("erin", "approve inc-1-payments-1.1.1-production --role ecab")
    return company


async def passed_without_a_test(_):
    """The only check of system-test is helmTest, and the chart has no test."""
    fake = FakeWorld()
    fake.helm.without_tests.add("payments-app")
    checks = {**SMOKE, "signOffs": [{"role": "qa"}]}
    await fake.environment("system-test", {"tier": "SystemTest", "promotesFrom": [], "exit": checks})
    release = await fake.release("1.0.0")
    await fake.settle()
    await fake.sign_off(f"{release}-system-test", "quinn", "qa")
    return fake


async def application_with_its_own_secret(fake):
    await own_secrets.prepare(fake, applications=own_secrets.OWN)
    await own_secrets.deploy(fake, "payments")


SITUATIONS = (
    candidate_waits_for_its_train,
    candidate_approved_under_a_condition,
    candidate_deferred,
    change_of_a_candidate_held,
    sign_off_rejected,
    late_fix_submitted,
    successor_contains_what_was_rolled_back,
    return_of_what_was_rolled_back_accepted,
    emergency_with_current_images,
    passed_without_a_test,
)
WORLDS = {application_with_its_own_secret: FakeWorld}
