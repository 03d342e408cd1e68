"""Routes under other rules than the generated ones, and after their plans have changed."""

import pytest

from tests.workflow.company import beginning, live
from tests.workflow.world import INTEGRATION, PRODUCTION, ROOT

OTHER_IMAGE = "registry.example/app@sha256:" + "b" * 64
PATCH = {"app": {"greeting": "1.0.0", "image": OTHER_IMAGE}}
STANDARD = {"type": "Standard", "standardChangeRef": {"name": "patch-upgrade"}}
HOTFIX = {"type": "Hotfix", "basedOn": {"name": "payments-1.0.0"}}
DEFECT = {"defect": "PAY-1"}
REPLACES = {"release": "payments-1.1.0", "train": "2027.02"}
SIGNED = {"exit": {"signOffs": [{"role": "business"}]}}


@pytest.fixture
async def company(tmp_path):
    return await live(tmp_path)


async def runs(world, environment):
    return (await world.running(environment))["app"]


async def approve(company, change, *people):
    company.decide("ChangeRequest", "payments", change, *people)
    await company.settle()


async def extend_baseline(company, field, **settings):
    before = company.cluster.raw("Environment", ROOT, "production")["spec"][field]
    await company.edit_rule("Environment", "production", **{field: before | settings})
    await company.approve_rules()


@beginning
async def late_fix(company, day="2027-02-17", **spec):
    """1.1.0 is in UAT, and its fix waits in front of it with a change that nobody has approved."""
    await company.tested("1.1.0")
    await company.until(day)
    fix = await company.tested("1.1.1")
    await company.ask("late", fix, "HelmRollback", replaces=REPLACES, **spec)
    return fix


# Replacements


async def test_a_moved_train_is_lost_with_the_change_that_permitted_it(company):
    moved = {"name": "2027.02", "production": "2027-02-24T09:00:00", "reason": "a fair"}
    await company.edit_rule("ReleaseCalendar", "releases", movedTrains=[moved])
    await company.approve_rules()
    fix = await late_fix(company)
    await company.promote(fix, "production")
    await approve(company, "late", "carl")
    await company.accept(fix, "business")
    await company.edit("ChangeRequest", "late", cancel={"reason": "too risky"})
    await company.ask("ordinary", fix, "HelmRollback")
    await company.promote(fix, "production", name="again")
    await company.until("2027-02-24")
    await approve(company, "ordinary", "carl", "cora")
    assert await runs(company, "production") == "1.0.0"
    assert await company.gate("again", "Cadence") == "TrainNotDue"


@pytest.mark.parametrize("is_hotfix", [False, True])
async def test_a_fix_may_be_scheduled_within_the_lead_time_that_it_does_not_need(company, is_hotfix):
    schedule = {"start": "2027-02-23T08:00:00Z", "end": "2027-02-23T16:00:00Z"}
    if is_hotfix:
        await company.until("2027-02-22")
        fix = await company.tested("1.0.1", **HOTFIX)
        await company.ask("late", fix, "HelmRollback", hotfix=DEFECT, schedule=schedule)
    else:
        fix = await late_fix(company, "2027-02-22", schedule=schedule)
    status = await company.status("ChangeRequest", "late")
    assert "lead time" not in status["waitsFor"]
    assert status["missingApprovals"]
    await approve(company, "late", "carl", "cora", "chris")
    await company.accept(fix, "business")
    promotion = await company.promote(fix, "production")
    await company.until("2027-02-23", 11)
    assert await company.phase(promotion) == "Succeeded"


@pytest.mark.parametrize("spec", [{}, {"schedule": {"start": "2027-02-23T08:00:00Z", "end": "2027-03-30T16:00:00Z"}}])
async def test_a_replacement_that_misses_its_train_takes_the_next_one(company, spec):
    await company.promotes_by_hand()
    fix = await late_fix(company, "2027-02-22", **spec)
    await approve(company, "late", "carl", "cora", "chris")
    await company.accept(fix, "business")
    await company.until("2027-02-24")
    await company.until("2027-02-26")
    status = await company.status("Release", fix)
    assert (status["train"], status["route"].get("replaces")) == ("2027.03", None)
    await company.promote(fix, "production")
    await company.settle()
    assert await runs(company, "production") == "1.0.0"
    await company.until("2027-03-23")
    await approve(company, "late", "carl", "cora", "chris")
    assert await runs(company, "production") == "1.1.1"


@pytest.mark.parametrize(("month", "then_runs"), [("02", "1.1.0"), ("03", "1.0.0")])
async def test_a_build_that_production_has_overtaken_can_be_replaced_only_on_its_own_train(company, month, then_runs):
    replaces = {"release": await company.build("payments", "0.9.0"), "train": f"2027.{month}"}
    await company.until(f"2027-{month}-17")
    release = await company.tested("1.1.0")
    await company.approved("late", release, "HelmRollback", replaces=replaces)
    assert await runs(company, "uat") == then_runs


async def test_a_replacement_keeps_its_train_after_the_candidate_was_pruned(company):
    fix = await late_fix(company)
    await approve(company, "late", "carl")
    await company.accept(fix, "business")
    await company.delete("Release", "payments-1.1.0")
    await company.restart()
    await company.promote(fix, "production")
    await approve(company, "late", "carl", "cora", "chris")
    await company.until("2027-02-23")
    assert await runs(company, "production") == "1.1.1"


async def test_a_route_holds_in_uat_if_only_production_separates_functions(company):
    company.cluster.put_namespace("payments", stack="payments", independence="Function")
    await extend_baseline(company, "changeControl", independence="Function")
    await late_fix(company)
    await approve(company, "late", "carl")
    assert await runs(company, "uat") == "1.1.1"


async def test_a_config_release_of_a_candidate_takes_the_train_and_keeps_its_approvals(company):
    base = await company.build("payments", "1.1.0")
    evidence = (await company.raw("Release", base))["spec"]["evidence"]
    await company.release("1.1.0+cfg.1", name="cfg", type="Config", basedOn={"name": base}, evidence=evidence)
    await company.settle()
    await company.sign_off("cfg-system-test", "quinn", "qa")
    await company.promote("cfg", "uat")
    await company.until("2027-02-11")
    promotion = await company.approved("chg-2", "cfg", "HelmRollback")
    await company.until("2027-02-16")
    await company.accept("cfg", "business")
    await company.until("2027-02-22")
    assert await company.phase(promotion) == "Waiting"
    await company.until("2027-02-23")
    assert await company.phase(promotion) == "Succeeded"


# Records


async def test_a_back_out_is_not_recorded_as_the_standard_change_that_it_undoes(company):
    release = await company.tested("1.0.1", values=PATCH)
    await company.ask("std", release, "HelmRollback", **STANDARD)
    await company.accept(release, "business")
    await company.promote(release, "production")
    await company.until("2027-02-02", 11)
    change = {"name": "std"}
    await company.promote("payments-1.0.0", "production", name="back", action="Rollback", changeRequestRef=change)
    await company.advance(minutes=5)
    status = await company.status("Promotion", "back")
    assert (status["phase"], status["route"]["kind"]) == ("Succeeded", "Rollback")


async def test_new_values_do_not_settle_what_an_emergency_owes(company):
    fix = await company.build("payments", "1.0.1", **HOTFIX)
    await company.emergency("inc", fix, "HelmRollback")
    await company.promote(fix, "production")
    await company.settle()
    await company.approve("inc", "erin", role="ecab")
    await company.advance(minutes=5)
    await company.sign_off(f"{fix}-system-test", "quinn", "qa")
    await company.settle()
    owed = (await company.status("ChangeRequest", "inc"))["debts"]
    await company.ask("values", fix, "HelmRollback")
    await approve(company, "values", "carl", "cora", "chris")
    await company.promote(fix, "production", name="again", changeRequestRef={"name": "values"})
    await company.until("2027-02-04", 11)
    assert await company.phase("again") == "Succeeded"
    debts = (await company.status("ChangeRequest", "inc"))["debts"]
    assert [each | {"howToSettle": ""} for each in debts] == [each | {"howToSettle": ""} for each in owed]


# Rules without routes


async def remove_routes(company):
    await company.edit_rule("Environment", "production", routes=None)
    await company.approve_rules()


async def test_without_routes_a_change_for_production_does_not_keep_a_lower_version_waiting(company):
    await remove_routes(company)
    patch = await company.tested("1.0.1", values=PATCH)
    await company.ask("std", patch, "HelmRollback", **STANDARD)
    await company.tested("1.1.0")
    await company.promote(patch, "integration", name="again")
    await company.settle()
    assert (await company.phase(f"{patch}-uat"), await company.gate("again", "Version")) == ("Superseded", "Downgrade")


# A Secret in production's values


async def use_secret(company, *, test_first=True):
    company.cluster.configs["Secret", "payments", "db", "values.yaml"] = b"password: a-long-password"
    await company.edit("Environment", "production", valuesFrom=[{"kind": "Secret", "name": "db"}])
    await extend_baseline(company, "routes", testBeforeApproval=test_first)


async def test_a_fix_that_cannot_be_approved_before_its_test_names_the_setting(company):
    await use_secret(company, test_first=False)
    fix = await late_fix(company)
    assert await runs(company, "uat") == "1.1.0"
    assert "testBeforeApproval" in await company.succeeded_message(f"{fix}-uat")


async def test_a_replacement_is_tested_before_its_approval_but_goes_live_only_with_it(company):
    await use_secret(company)
    fix = await late_fix(company)
    assert await runs(company, "uat") == "1.1.1"
    assert "may be tested first" in (await company.status("Promotion", f"{fix}-uat"))["route"]["message"]
    await company.accept(fix, "business")
    promotion = await company.promote(fix, "production")
    await company.until("2027-02-23")
    assert await company.gate(promotion, "Cadence") == "TrainNotDue"
    await approve(company, "late", "carl", "cora", "chris")
    assert await runs(company, "production") == "1.1.1"


async def test_a_hotfix_that_is_tested_first_skips_no_tier_and_is_not_cut_short(company):
    await use_secret(company)
    await company.tested("1.1.0")
    fix = await company.build("payments", "1.0.1", **HOTFIX)
    await company.ask("hotfix", fix, "HelmRollback", hotfix=DEFECT)
    promotion = await company.promote(fix, "system-test")
    await company.settle()
    assert await company.gate(promotion, "Order") == "UpstreamNotPassed"
    await company.promote(fix, "integration")
    await company.settle()
    await company.build("payments", "1.2.0")
    assert await runs(company, "system-test") == "1.0.1"
    await company.edit("ChangeRequest", "hotfix", cancel={"reason": "not needed"})
    await company.advance(minutes=5)
    assert await runs(company, "system-test") == "1.2.0"


async def test_an_emergency_that_waits_for_approval_takes_nothing_from_an_approved_hotfix(company):
    await extend_baseline(company, "routes", testBeforeApproval=True)
    await company.tested("1.1.0")
    fix = await company.build("payments", "1.0.1", **HOTFIX)
    await company.ask("hotfix", fix, "HelmRollback", hotfix=DEFECT)
    await approve(company, "hotfix", "carl")
    await company.emergency("inc", fix, "HelmRollback")
    await company.promote(fix, "system-test")
    await company.settle()
    assert await runs(company, "system-test") == "1.0.1"


# A stack without a calendar


async def deploy(fake, release, environment, **spec):
    promotion = await fake.promote(release, environment, **spec)
    await fake.settle()
    return promotion


async def accept(fake, promotion, decision="Approved"):
    await fake.sign_off(promotion, "bea", decision=decision)
    await fake.settle()


async def ship(fake, name, release, strategy="HelmRollback", environment="production"):
    await fake.change(name, release, strategy, environments=[environment])
    await fake.settle()
    await fake.approve(name)
    await deploy(fake, release, environment, name=name)


async def small_stack(fake, *routes):
    """Integration and production, which both run 1.0.0."""
    await fake.environment("integration", INTEGRATION | SIGNED)
    enabled = {"routes": {"enabled": list(routes)}} if routes else {}
    await fake.environment("production", PRODUCTION | {"promotesFrom": ["integration"]} | enabled)
    release = await fake.release("1.0.0")
    await accept(fake, await deploy(fake, release, "integration"))
    await ship(fake, "first", release, "Uninstall")
    assert await fake.phase("first") == "Succeeded"
    await fake.advance(days=2)
    return release


async def hotfix_behind_next_build(fake, environment="production"):
    await deploy(fake, await fake.release("1.1.0"), "integration")
    fix = await fake.release("1.0.1", **HOTFIX)
    await fake.change("hotfix", fix, "HelmRollback", hotfix=DEFECT, environments=[environment])
    test = await deploy(fake, fix, "integration")
    assert await fake.gate(test, "Version") == "NotAHotfix"
    await fake.approve("hotfix")
    return test, await deploy(fake, fix, environment)


async def test_a_hotfix_needs_no_calendar_but_its_approval_and_its_sign_off(fake):
    await small_stack(fake, "Hotfix")
    test, promotion = await hotfix_behind_next_build(fake)
    assert await fake.gate(promotion, "Order") == "UpstreamNotPassed"
    await accept(fake, test)
    assert await runs(fake, "production") == "1.0.1"


async def test_the_route_of_one_production_environment_does_not_hold_for_another(fake):
    release = await small_stack(fake, "Hotfix")
    await fake.environment("overseas", PRODUCTION | {"promotesFrom": ["integration"]})
    await ship(fake, "second", release, "Uninstall", "overseas")
    test, _ = await hotfix_behind_next_build(fake, "overseas")
    assert await fake.gate(test, "Version") == "NotAHotfix"


async def test_the_route_to_production_does_not_replace_the_change_that_uat_needs(fake):
    await small_stack(fake, "Hotfix")
    await add_uat(fake)
    await fake.edit("Environment", "uat", changeControl=PRODUCTION["changeControl"])
    test, _ = await hotfix_behind_next_build(fake)
    await accept(fake, test)
    assert await fake.phase(await deploy(fake, "payments-1.0.1", "uat")) == "Waiting"
    await fake.change("for-uat", "payments-1.0.1", environments=["uat"])
    await fake.settle()
    await fake.approve("for-uat")
    await fake.settle()
    assert await runs(fake, "uat") == "1.0.1"


# New values after an environment was added in between


async def add_uat(fake, **values):
    await fake.environment("uat", {"tier": "UAT", "autoPromote": False, "promotesFrom": ["integration"]} | SIGNED)
    await fake.edit("Environment", "production", promotesFrom=["uat"], soak="24h", values={"replicas": 3, **values})
    await fake.settle()


@pytest.mark.parametrize(("routes", "phase"), [(["Values"], "Succeeded"), (["Hotfix"], "Waiting"), ([], "Waiting")])
async def test_new_values_skip_an_added_environment_only_on_their_route(fake, routes, phase):
    release = await small_stack(fake, *routes)
    await add_uat(fake)
    await ship(fake, "again", release)
    assert await fake.phase("again") == phase


async def test_the_next_version_has_to_pass_the_added_environment(fake):
    await small_stack(fake, "Values")
    await add_uat(fake)
    release = await fake.release("1.1.0")
    await accept(fake, await deploy(fake, release, "integration"))
    await ship(fake, "next", release)
    assert await fake.gate("next", "Order") == "UpstreamNotPassed"


async def test_new_values_bring_no_other_image(fake):
    release = await small_stack(fake, "Values")
    await add_uat(fake, image=OTHER_IMAGE)
    await ship(fake, "again", release)
    assert await fake.gate("again", "Artifacts") == "ImageNotTestedUpstream"


async def test_a_withdrawn_sign_off_stops_new_values(fake):
    release = await small_stack(fake, "Values")
    await add_uat(fake)
    await accept(fake, f"{release}-integration", "Withdrawn")
    await ship(fake, "again", release)
    assert await fake.gate("again", "Order") == "UpstreamResultWithdrawn"


async def test_a_rejection_in_the_added_environment_stops_new_values(fake):
    release = await small_stack(fake, "Values")
    await add_uat(fake)
    await accept(fake, await deploy(fake, release, "uat"), "Rejected")
    await ship(fake, "again", release)
    assert await fake.gate("again", "Order") == "UpstreamSignOffRejected"
