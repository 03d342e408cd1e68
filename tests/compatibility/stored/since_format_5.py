"""The situations of ``record.py`` for what format 5 added. They run with the released commit's tests.

Each gets an empty folder, and returns its world.
"""

from tests.workflow import fixes
from tests.workflow import test_health as health
from tests.workflow.bank import BOARD
from tests.workflow.company import Company, live
from tests.workflow.histories import test_routes as routes
from tests.workflow.histories import test_rule_edits as edits
from tests.workflow.histories import test_starting_point as adoption
from tests.workflow.plans import test_generated_values as generated
from tests.workflow.promotions import test_failure_logs as logs
from tests.workflow.promotions import test_leaving as leaving
from tests.workflow.targets import test_moved_targets as moved
from tests.workflow.targets import test_routine_work as routine
from tests.workflow.world import INTEGRATION, PRODUCTION, UAT, FakeWorld


async def adoption_approved(folder):
    """It waits for its lead time, until January 14."""
    company = Company(folder, "2027-01-11T09:00", "--first-release", "2027-01-26")
    await adoption.runs(company, "production", password="hunter2")
    await company.until("2027-01-11", 11)
    await company.approve_rules()
    await adoption.draft(company, "production", password=adoption.WITHHELD)
    await adoption.approved(company)
    return company


async def adopted(folder):
    company = await adoption_approved(folder)
    await company.until("2027-01-15")
    return company


async def replacement_approved_while_an_edit_waits(folder):
    """1.1.1 has taken the place of 1.1.0 on the train of February 23."""
    company = await live(folder)
    await fixes.candidate_in_uat(company)
    late = await fixes.replacement(company)
    await company.sign_off(f"{late}-system-test", "quinn", "qa")
    await company.run("jo", f"promote {late} --env uat")
    await company.accept(late, "business")
    company.decide("ChangeRequest", company.stack, f"{late}-production", *BOARD[1:])
    await company.promote(late, "production")
    await company.edit_rule("ReleaseCalendar", "releases", holidays=edits.HOLIDAYS)
    return company


async def patch_waits_for_its_window(folder):
    company = await live(folder)
    await routes.patch_waits_for_its_window(company)
    return company


async def emergency_displaced_a_candidate(folder):
    """1.0.1 runs, and its change inc has all its debts."""
    company = await live(folder)
    await fixes.candidate_in_uat(company)
    fix = await company.build("payments", "1.0.1", **routes.HOTFIX)
    await company.promote(fix, "system-test")
    await routes.approved_emergency(company, fix)
    return company


async def handover_approved_after_an_edit(folder):
    """It waits for its lead time, until February 4."""
    company = await live(folder)
    await company.edit_rule("ReleaseCalendar", "releases", holidays=edits.HOLIDAYS)
    await company.approve_rules()
    await company.run("jo", f"remove payments --env production --keep-running --writer '{leaving.SUPER}' {leaving.WHY}")
    company.decide("ChangeRequest", "payments", "payments-1.0.0-production-remove", *leaving.FOR_HIGH_RISK)
    return company


async def approved_together(_):
    """Both wait for a freeze."""
    fake = FakeWorld()
    await fake.environment("production", PRODUCTION)
    await fake.create_target_namespace("production", "Production", "web")
    await fake.freeze()
    releases = [await fake.release("1.0.0", name=f"{name}-1.0.0", application=name) for name in ("payments", "web")]
    for release, other in (releases, reversed(releases)):
        await fake.change(f"chg-{release}", release, together=[other])
        await fake.promote(release, "production")
    await fake.settle()
    for release in releases:
        await fake.approve(f"chg-{release}")
    return fake


async def _in_integration(**spec):
    fake = FakeWorld()
    await fake.environment("integration", {**INTEGRATION, "drift": {"mode": "Detect"}})
    await leaving.promoted(fake, await fake.release("1.0.0", **spec), "first")
    return fake


async def handed_over(_):
    part = {"name": "app", "chart": FakeWorld().chart(), "releaseNames": {"integration": "api"}}
    fake = await _in_integration(components=[part])
    await leaving.hand_over(fake)
    return fake


async def target_moved(_):
    fake = await _in_integration()
    await fake.create_target_namespace("integration", "Integration", "live")
    await fake.edit("Environment", "integration", target={"namespace": moved.NEW})
    await leaving.promoted(fake, await fake.release("1.1.0"), "move")
    return fake


async def soak_interrupted_by_crashes(_):
    """Of a soak of two hours, 16 minutes have passed, of which three and a half do not count."""
    world = health.Running()
    await world.environment("integration", INTEGRATION)
    await world.environment("uat", UAT | health.AFTER_SOAK | {"soak": "2h"})
    await world.soaking()
    world.crash([60] * 4)
    await world.minutes(16)
    return world


async def failure_with_its_log(_):
    fake = FakeWorld()
    await logs.failed_in_integration(fake)
    return fake


async def password_generated(_):
    fake = FakeWorld()
    fake.helm._render = generated._chart
    await fake.environment("integration", INTEGRATION)
    await generated._deploy(fake, "1.0.0", generated._values(password="kept"))
    return fake


async def scaled_on_call(_):
    production = await routine.Production().start(routine.ON_CALL)
    production.restart("noon olga")
    production.scale(5)
    await production.look()
    return production.world


async def guard_opened_and_closed(_):
    production = await routine.Production().start(routine.OPERATIONS)
    await production.open_guard()
    production.set_image()
    await production.change_namespace(break_glass=None)
    for _ in range(3):
        await production.look()
    return production.world


SITUATIONS = (
    adoption_approved,
    adopted,
    replacement_approved_while_an_edit_waits,
    patch_waits_for_its_window,
    emergency_displaced_a_candidate,
    handover_approved_after_an_edit,
    approved_together,
    handed_over,
    target_moved,
    soak_interrupted_by_crashes,
    failure_with_its_log,
    password_generated,
    scaled_on_call,
    guard_opened_and_closed,
)
