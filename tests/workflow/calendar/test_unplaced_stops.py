"""A freeze or a hold with a wrong name stops all planned work in UAT and Production, until that is corrected."""

import json
import shlex

import pytest

from tests.workflow.company import live
from tests.workflow.fixes import candidate_approved, emergency_is_live
from tests.workflow.terminal import run_as, type_in
from tests.workflow.world import INTEGRATION, PRODUCTION, ROOT, UAT, FakeWorld

AUDIT = {"reason": "Audit", "timeZone": "UTC", "start": "2026-11-30T00:00:00"}
TRAIN = {"reason": "No go", "timeZone": "UTC", "start": "2027-02-23T09:00:00"}
LAB = INTEGRATION | {"promotesFrom": []}
LEAK = {"hold": {"reason": "A leak"}}
PROMOTION, CANDIDATE = "payments-1.0.0-production", "payments-1.1.0-production"


async def put(world, kind, namespace, name, spec):
    metadata = {"name": name, "namespace": namespace, "annotations": {"lockflight.dev/creator": "petra"}}
    await world.write({"apiVersion": "lockflight.dev/v1alpha1", "kind": kind, "metadata": metadata, "spec": spec})
    await world.settle()


@pytest.fixture
async def world():
    """Stack payments has the applications payments and refunds, and stack cards has issuer. 1.0.0 has passed UAT."""
    world = FakeWorld()
    await world.environment("integration", INTEGRATION)
    await world.environment("uat", UAT | {"promotesFrom": ["integration"]})
    await world.environment("production", PRODUCTION | {"promotesFrom": ["uat"]})
    await world.create_target_namespace("production", "Production", "refunds")
    await put(world, "Environment", "cards", "live", PRODUCTION)
    world.cluster.put_namespace("issuer-live", stack="cards", environment="live", tier="Production")
    await to_uat(world, "1.0.0")
    await world.sign_off("payments-1.0.0-uat", "bea")
    await world.settle()
    return world


async def to_uat(world, version):
    release = await world.release(version)
    for environment in ("integration", "uat"):
        await world.promote(release, environment)
        await world.settle()
    return (await world.running("integration"))["app"], (await world.running("uat"))["app"]


@pytest.fixture
async def company(tmp_path):
    """Edits of rules need approval there. Release 1.1.0 waits only for train 2027.02, on February 23."""
    company = await live(tmp_path)
    await candidate_approved(company)
    return company


async def ship(world):
    await world.change("chg", "payments-1.0.0")
    await world.promote("payments-1.0.0", "production")
    await world.settle()
    await world.approve("chg")
    await world.advance(minutes=1)
    gates = (await world.status("Promotion", PROMOTION)).get("gates", ())
    closed = [each for each in gates if each["outcome"] not in ("Passed", "NotApplicable")]
    assert all(each["name"] in ("Freeze", "Hold") for each in closed), closed
    return await world.running("production") == {"app": "1.0.0"}


async def say(world, line):
    result = await run_as(world, "petra", shlex.split(line), world.stack)
    await world.settle()
    return result


async def gate_of(world, promotion, name):
    return next(each for each in (await world.status("Promotion", promotion))["gates"] if each["name"] == name)


async def follow(world, promotion, gate, how="command", **typed):
    (step,) = (await gate_of(world, promotion, gate))["steps"]
    assert step[how] in [each.get(how) for each in (await world.status("Promotion", promotion))["nextSteps"]]
    words = shlex.split(step[how])
    if how == "kubectl":
        # The fake knows a kind only by its plural.
        words[2] = words[2].replace(".lockflight.dev", "s.lockflight.dev")
    await type_in(world, words, "petra", typed)
    await world.advance(minutes=1)


def conditions_of(status):
    return {each["type"]: (each["status"], each["reason"]) for each in status["conditions"]}


# Freezes


@pytest.mark.parametrize("namespace", ["payments", ROOT])
@pytest.mark.parametrize(
    ("selector", "mistake"),
    [
        ({"environments": {"names": ["prod"]}}, "there is no environment prod (did you mean production?)"),
        ({"environments": {"names": ["uat", "prod"]}}, "there is no environment prod"),
        ({"applications": ["payment"]}, "there is no application payment (did you mean payments?)"),
        (
            {"environments": {"tiers": ["Production"], "names": ["integration"]}},
            "environment integration is in tier Integration, but the freeze is only for tier Production",
        ),
    ],
)
async def test_a_freeze_with_a_mistake_stops_uat_and_production_only(world, namespace, selector, mistake):
    await put(world, "FreezeWindow", namespace, "audit", AUDIT | selector)
    assert not await ship(world)
    assert await to_uat(world, "1.1.0") == ("1.1.0", "1.0.0")
    gate = await gate_of(world, PROMOTION, "Freeze")
    assert (gate["reason"], mistake in gate["message"]) == ("FreezeUnplaced", True)
    assert conditions_of(world.cluster.raw("FreezeWindow", namespace, "audit")["status"])["Ready"][0] == "False"
    assert "freeze correct audit --replace" in (await say(world, f"why {PROMOTION}")).output


@pytest.mark.parametrize(
    "selector",
    [
        {"environments": {"names": ["prod"]}, "applications": ["refunds"]},
        {"environments": {"names": ["uat"]}, "applications": ["payment"]},
        {"applications": ["payment"], "futureNames": ["payment"]},
        {"environments": {"names": ["eu"]}, "futureNames": ["eu"]},
        {"environments": {"tiers": ["SystemTest"]}},
        {"applications": ["payment"], "start": "2027-01-01T00:00:00"},
        {"applications": ["payment"], "lift": {"reason": "Over"}},
    ],
)
async def test_all_that_is_right_in_a_freeze_still_limits_it(world, selector):
    await put(world, "FreezeWindow", "payments", "audit", AUDIT | selector)
    assert await ship(world)


@pytest.mark.parametrize(
    ("namespace", "selector"),
    [
        ("cards", {"applications": ["isuer"]}),
        (ROOT, {"applications": ["issuer"]}),
        (ROOT, {"applications": ["issuer"], "environments": {"names": ["live", "production"]}}),
        (ROOT, {"environments": {"tiers": ["Production"], "names": ["live"]}}),
    ],
)
async def test_a_name_or_a_mistake_of_another_stack_stops_nothing_here(world, namespace, selector):
    await put(world, "FreezeWindow", namespace, "audit", AUDIT | selector)
    assert "no freeze" in (await say(world, "plan payments-1.0.0 --env production -o json")).output
    assert await ship(world)


async def test_a_name_of_another_stack_is_a_mistake_in_a_freeze_of_this_one(world):
    await put(world, "FreezeWindow", "payments", "audit", AUDIT | {"applications": ["issuer"]})
    assert not await ship(world)
    assert await world.gate(PROMOTION, "Freeze") == "FreezeUnplaced"


async def test_an_application_contradicts_an_environment_of_another_stack(world):
    error = "there is no environment live for payments"
    assert error in (await say(world, f"-n {ROOT} freeze now --env live --application payments --reason Audit")).output
    selector = {"environments": {"names": ["live"]}, "applications": ["payments"]}
    await put(world, "FreezeWindow", ROOT, "audit", AUDIT | selector)
    assert not await ship(world)
    assert error in (await gate_of(world, PROMOTION, "Freeze"))["message"]
    await follow(world, PROMOTION, "Freeze", NAME="uat")
    assert await world.running("production") == {"app": "1.0.0"}


@pytest.mark.parametrize("how", ["command", "kubectl"])
async def test_the_printed_step_corrects_a_freeze(world, how):
    await put(world, "FreezeWindow", "payments", "audit", AUDIT | {"applications": ["refund"]})
    assert not await ship(world)
    await follow(world, PROMOTION, "Freeze", how)
    assert (await world.raw("FreezeWindow", "audit"))["spec"]["applications"] == ["refunds"]
    assert await world.running("production") == {"app": "1.0.0"}


async def test_a_freeze_narrows_by_itself_once_its_name_exists_and_stays_so_after_a_removal(world):
    await put(world, "FreezeWindow", "payments", "audit", AUDIT | {"environments": {"names": ["lab"]}})
    await world.change("chg", "payments-1.0.0")
    await world.promote("payments-1.0.0", "production")
    await world.settle()
    assert await world.gate(PROMOTION, "Freeze") == "FreezeUnplaced"
    await world.environment("lab", LAB)
    await world.settle()
    assert await world.gate(PROMOTION, "Freeze") == "Passed"
    await world.delete("Environment", "lab")
    await world.restart()
    await world.approve("chg")
    await world.advance(minutes=1)
    assert await world.running("production") == {"app": "1.0.0"}
    assert conditions_of(await world.status("FreezeWindow", "audit")) == {"Ready": ("True", "Active")}


async def test_a_later_freeze_knows_an_environment_that_was_deleted(world):
    await world.environment("lab", LAB)
    await world.promote("payments-1.0.0", "lab")
    await world.settle()
    await world.delete("Environment", "lab")
    await put(world, "FreezeWindow", "payments", "audit", AUDIT | {"environments": {"names": ["lab"]}})
    assert await ship(world)


async def test_a_promotion_with_the_same_typo_does_not_make_the_name_known(world):
    await world.promote("payments-1.0.0", "prod")
    await put(world, "FreezeWindow", "payments", "audit", AUDIT | {"environments": {"names": ["prod"]}})
    assert not await ship(world)


async def test_a_mistake_stops_no_emergency_and_no_rollback(tmp_path):
    company = await live(tmp_path)
    await company.create("FreezeWindow", "audit", AUDIT | {"environments": {"names": ["prod"]}})
    await company.create("FreezeWindow", "no-go", TRAIN | {"start": "2027-02-10T09:00:00", "train": {"name": "x"}})
    await company.edit("Environment", "production", applications={"payment": LEAK})
    await company.settle()
    await emergency_is_live(company)
    await company.promote("payments-1.0.0", "production", name="back", action="Rollback")
    await company.advance(minutes=5)
    assert await company.running("production") == {"app": "1.0.0"}


async def test_an_emergency_that_is_only_raised_takes_no_planned_change_past_a_mistake(company):
    await company.create("FreezeWindow", "audit", AUDIT | {"applications": ["payment"]})
    await company.promote("payments-1.1.0", "production", name="planned", changeRequestRef={"name": "chg-2"})
    await company.emergency("inc", "payments-1.1.0", "HelmRollback")
    await company.until("2027-02-23")
    assert await company.running("production") == {"app": "1.0.0"}


@pytest.mark.parametrize(
    ("correction", "runs"),
    [("--replace int=integration", "1.1.0"), ("--future int", "1.1.0"), ("--replace int=production", "1.0.0")],
)
async def test_a_correction_needs_no_approval(company, correction, runs):
    await company.create("FreezeWindow", "audit", AUDIT | {"environments": {"names": ["int"]}})
    await company.until("2027-02-23")
    assert await company.gate(CANDIDATE, "Freeze") == "FreezeUnplaced"
    await company.run("petra", f"freeze correct audit {correction}")
    await company.advance(minutes=5)
    assert await company.running("production") == {"app": runs}


@pytest.mark.parametrize(
    ("names", "edit"),
    [
        (["production"], {"futureNames": ["production"]}),
        (["production", "int"], {"environments": {"names": ["integration"]}}),
        (["prod"], {"environments": {"names": ["production"]}, "end": "2026-12-01T00:00:00"}),
        (["prod"], {"environments": {"names": ["production"]}, "exempt": {"changeTypes": ["Normal"]}}),
        (["prod"], {"lift": {"reason": "Over"}}),
    ],
)
async def test_a_correction_is_no_way_to_narrow_or_lift_a_freeze(company, names, edit):
    await company.create("FreezeWindow", "audit", AUDIT | {"environments": {"names": names}})
    await company.settle()
    await company.edit("FreezeWindow", "audit", **edit)
    await company.until("2027-02-23")
    assert await company.running("production") == {"app": "1.0.0"}


async def test_a_rejected_correction_does_not_count(company):
    await company.create("FreezeWindow", "audit", AUDIT | {"environments": {"names": ["prod"]}})
    await company.settle()
    await company.run("petra", "freeze correct audit --future prod")
    await company.run("carl", "rule reject lffw/audit --role cab --comment 'It means production'")
    await company.until("2027-02-23")
    assert await company.gate(CANDIDATE, "Freeze") == "FreezeUnplaced"


async def test_the_train_does_not_call_a_release_ready_that_a_mistake_stops(company):
    assert "eady" in await company.run("rita", "train")
    await company.create("FreezeWindow", "audit", AUDIT | {"applications": ["payment"], "end": "2027-03-01T00:00:00"})
    await company.settle()
    for line in ("train", "plan payments-1.1.0 --env production", f"why {CANDIDATE}"):
        assert "udit" in (printed := await company.run("rita", line, exit_code=None)) or "Frozen" in printed, printed


async def test_a_freeze_where_no_stack_is_is_not_active(world):
    await put(world, "FreezeWindow", "tools", "audit", AUDIT)
    status = world.cluster.raw("FreezeWindow", "tools", "audit")["status"]
    assert (status["phase"], "active" in status) == ("NoStack", False)
    assert conditions_of(status)["Ready"] == ("False", "NoStack")
    await put(world, "Environment", "tools", "production", PRODUCTION)
    assert world.cluster.raw("FreezeWindow", "tools", "audit")["status"]["phase"] == "Active"


# Holds


@pytest.mark.parametrize("how", ["command", "kubectl"])
@pytest.mark.parametrize("namespace", ["payments", ROOT])
async def test_a_hold_of_an_unknown_application_stops_all_until_it_is_corrected(world, namespace, how):
    spec = {"tier": "Production"} if namespace == ROOT else (await world.raw("Environment", "production"))["spec"]
    await put(world, "Environment", namespace, "production", spec | {"applications": {"refund": LEAK}})
    assert not await ship(world)
    await world.promote(await world.release("1.1.0"), "uat")
    await world.settle()
    assert await world.gate("payments-1.1.0-uat", "Hold") == "Passed"
    gate = await gate_of(world, PROMOTION, "Hold")
    assert (gate["reason"], "no application refund (did you mean refunds?)" in gate["message"]) == (
        "HoldUnplaced",
        True,
    )
    await follow(world, PROMOTION, "Hold", how)
    assert world.cluster.raw("Environment", namespace, "production")["spec"]["applications"] == {"refunds": LEAK}
    assert await world.running("production") == {"app": "1.0.0"}


async def test_a_hold_of_an_application_that_is_gone_or_yet_to_come_stops_no_other(world):
    assert (await say(world, "hold --env production --application refunds --reason Leak")).exit_code == 0
    assert (await say(world, "hold --env production --application loans --future --reason Leak")).exit_code == 0
    del world.cluster.namespaces["refunds-production"]
    await world.restart()
    assert await ship(world)
    assert "NamesKnown" not in conditions_of(await world.status("Environment", "production"))


@pytest.mark.parametrize(
    ("line", "reason"),
    [
        ("hold --env production --application payment --future --reason 'A leak'", "Passed"),
        ("hold --env production --application loans --future --instead-of payment --reason 'A leak'", "Passed"),
        ("hold --env production --application payments --instead-of payment --reason 'A leak'", "ApplicationHeld"),
        ("unhold --env production --application payment", "HoldUnplaced"),
    ],
)
async def test_an_approved_hold_is_corrected_at_once_but_not_ended(company, line, reason):
    await company.edit("Environment", "production", applications={"payment": LEAK})
    await company.settle()
    await company.approve_rules()
    assert await company.gate(CANDIDATE, "Hold") == "HoldUnplaced"
    await company.run("petra", line)
    assert await company.gate(CANDIDATE, "Hold") == reason


@pytest.mark.parametrize("options", ["payment --future", "loans --future --instead-of payment"])
async def test_a_rejected_correction_of_a_hold_does_not_count(company, options):
    await company.edit("Environment", "production", applications={"payment": LEAK})
    await company.settle()
    await company.approve_rules()
    await company.run("petra", f"hold --env production --application {options} --reason 'A leak'")
    await company.run("carl", "rule reject lfenv/production --role cab --comment 'It means payments'")
    assert await company.gate(CANDIDATE, "Hold") == "HoldUnplaced"


@pytest.mark.parametrize(
    ("stop", "then"),
    [
        ({"train": {"name": "2027.2"}, "start": "2027-02-10T09:00:00"}, "TrainHeld"),
        ({"train": {"name": "2027.02"}, "start": "2027-03-23T09:00:00"}, "TrainHeld"),
        ({"train": {"name": "2027.3"}, "start": "2027-03-20T09:00:00"}, "Passed"),
        ({"train": {"name": "2027.02"}, "applications": ["payment"]}, "TrainHeld"),
    ],
)
async def test_a_hold_of_a_train_with_a_mistake_stops_the_train_until_it_is_corrected(company, stop, then):
    await company.create("FreezeWindow", "no-go", TRAIN | stop)
    await company.until("2027-02-23")
    assert await company.gate(CANDIDATE, "Hold") == "HoldUnplaced"
    await follow(company, CANDIDATE, "Hold")
    assert conditions_of(await company.status("FreezeWindow", "no-go"))["Ready"] == ("True", "ForTrain")
    if then == "Passed":
        assert await company.running("production") == {"app": "1.1.0"}
    else:
        assert await company.gate(CANDIDATE, "Hold") == then


async def test_a_drop_with_a_mistake_holds_its_train_and_ends_nothing(company):
    drop = {"train": {"name": "2027.02", "drop": True}, "applications": ["web"]}
    await company.create("FreezeWindow", "no-go", TRAIN | drop)
    await company.until("2027-02-23")
    assert await company.gate(CANDIDATE, "Hold") == "HoldUnplaced"
    await company.run("rita", "freeze correct no-go --future web")
    await company.advance(minutes=5)
    assert await company.running("production") == {"app": "1.1.0"}


async def test_a_wrong_application_in_the_hold_of_a_later_train_does_not_stop_this_one(company):
    later = {"train": {"name": "2027.03"}, "start": "2027-03-23T09:00:00", "applications": ["payment"]}
    await company.create("FreezeWindow", "no-go", TRAIN | later)
    await company.until("2027-02-23")
    assert await company.running("production") == {"app": "1.1.0"}


async def test_the_hold_of_a_train_where_there_are_none_is_lifted(world):
    await put(world, "FreezeWindow", "payments", "no-go", TRAIN | {"train": {"name": "2027.02"}})
    assert not await ship(world)
    await follow(world, PROMOTION, "Hold")
    assert await world.running("production") == {"app": "1.0.0"}


async def test_the_hold_of_an_unknown_train_comes_too_late_for_what_is_being_deployed(world):
    release = await world.release("1.1.0", values={"app": {}, "web": {}})
    await world.promote(release, "integration")
    await world.settle()
    promotion = await world.promote(release, "uat")
    await world.until_hanging()
    await world.create("FreezeWindow", "no-go", TRAIN | {"train": {"name": "2027.02"}})
    await world.watch()
    world.may_continue.set()
    await world.task
    await world.settle()
    assert await world.phase(promotion) == "AwaitingSignOff"


# Commands


@pytest.mark.parametrize(
    ("line", "error"),
    [
        ("hold --env production --application payment", "no application payment (did you mean payments?)"),
        ("hold --env production --application payments-1.0.0", "did you mean payments?"),
        (
            "hold --env production --application issuer",
            "(known: payments, refunds); if it is yet to come, add --future",
        ),
        ("hold --env production --application refunds --instead-of payments", "nothing is on hold under that wrong"),
        ("freeze now --application payment", "(did you mean payments?); if it is yet to come, add --future payment"),
        ("freeze now --env prod", "there is no environment prod (did you mean production?)"),
        ("freeze now --env uat --tier Production", "environment uat is in tier UAT"),
        ("freeze now --tier SystemTest", "no environment is in tier SystemTest"),
        ("freeze now --application loans --future loan", "loan: the freeze has no such name, only loans"),
        ("-n payments-production freeze now", "payments-production has no environments, so it is no stack"),
        (f"-n {ROOT} freeze now --application isuer", "did you mean issuer?"),
    ],
)
async def test_a_command_refuses_a_name_that_it_does_not_know(world, line, error):
    before = world.cluster.stored()
    result = await say(world, f"{line} --reason Leak")
    assert (result.exit_code, error in " ".join(result.output.split())) == (2, True), result.output
    assert world.cluster.stored() == before


@pytest.mark.parametrize(
    ("options", "error"),
    [
        ("--replace refunds=payments", "refunds: that name is not wrong"),
        ("--replace payment=paymnts", "there is no application paymnts"),
        ("--replace pay=payments", "pay: the freeze has no such name"),
        ("--replace payment", "give --replace WRONG=RIGHT"),
        ("--future loans", "loans: the freeze has no such name"),
    ],
)
async def test_only_a_wrong_name_is_corrected_and_only_to_a_right_one(world, options, error):
    await put(world, "FreezeWindow", "payments", "audit", AUDIT | {"applications": ["payment", "refunds"]})
    result = await say(world, f"freeze correct audit {options}")
    assert (result.exit_code, error in result.output) == (2, True), result.output


@pytest.mark.parametrize(
    "line", ["hold payment", "drop payment", "hold --train 2027.20", "hold -n payments-production"]
)
async def test_a_step_of_the_train_refuses_a_name_that_it_does_not_know(company, line):
    assert (await say(company, f"train {line} --reason Leak")).exit_code in (2, 3)


async def test_an_override_names_the_nearest_freeze_and_leaves_a_wrong_name_out(company):
    await company.create("FreezeWindow", "closing", AUDIT | {"override": {"approvals": [{"role": "cab"}]}})
    await company.settle()
    printed = await company.run("jo", "change override chg-2 --freeze closng --reason Deadline", exit_code=2)
    assert "there is no freeze or critical date closng (did you mean closing?)" in printed
    assert (await company.raw("ChangeRequest", "chg-2"))["metadata"]["generation"] == 1
    await company.edit("ChangeRequest", "chg-2", freezeOverride={"windows": ["closng"], "justification": "Deadline"})
    await company.run("jo", "change override chg-2 --freeze closing --reason Deadline")
    assert (await company.raw("ChangeRequest", "chg-2"))["spec"]["freezeOverride"]["windows"] == ["closing"]


# Before an upgrade


@pytest.mark.parametrize(
    ("kind", "namespace", "spec", "found"),
    [
        ("FreezeWindow", "payments", AUDIT | {"applications": ["payment"]}, "--replace payment=payments"),
        ("FreezeWindow", ROOT, AUDIT | {"environments": {"names": ["prod"]}}, "--replace prod=production"),
        ("FreezeWindow", "payments", TRAIN | {"train": {"name": "2027.02"}}, "freeze lift stop"),
        ("Environment", ROOT, {"tier": "UAT", "applications": {"payment": LEAK}}, "--instead-of payment"),
        ("FreezeWindow", ROOT, AUDIT | {"environments": {"names": ["live"]}, "applications": ["issuer"]}, None),
        ("FreezeWindow", "payments", AUDIT | {"applications": ["refunds"]}, None),
        ("FreezeWindow", "payments", AUDIT | {"applications": ["payment"], "end": "2026-11-30T01:00:00"}, None),
        ("FreezeWindow", "tools", AUDIT | {"applications": ["payment"]}, None),
    ],
)
async def test_an_upgrade_lists_the_stops_with_a_wrong_name(world, kind, namespace, spec, found):
    metadata = {"name": "stop", "namespace": namespace}
    await world.write({"apiVersion": "lockflight.dev/v1alpha1", "kind": kind, "metadata": metadata, "spec": spec})
    fixes = [each["fix"] for each in await before_upgrade(world) if each["subject"] == f"{kind} stop"]
    assert [found in each for each in fixes] == ([True] if found else [])
    assert not [each for each in await before_upgrade(world, "-n", "cards") if "Unplaced" in each["reason"]]


async def before_upgrade(world, *options):
    result = await run_as(world, "petra", ["upgrade", "check", "-o", "json", *options])
    return json.loads(result.stdout)["findings"]
