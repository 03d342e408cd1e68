"""Where rules close an environment for planned releases, emergencies and rollbacks go on if that is safe."""

from dataclasses import replace

import pytest

from lockflight.policy.promotions.analysis.servers import MetricsServer
from lockflight.workflow.runtime.keys import Key
from tests.workflow.audit.test_backup import NEXT, _approve_rule, _govern, backed_up_hub
from tests.workflow.played_once import played_once
from tests.workflow.promotions.test_metrics import WATCH, MeasuredWorld
from tests.workflow.reviews import SERVER, GitWorld
from tests.workflow.rules.test_governance import BASE, BOARD, HERE, ROOT, _decided, _edit, _upgrade_chart
from tests.workflow.targets.test_access import bindings
from tests.workflow.targets.test_access_ladder import EDIT, VIEW, role
from tests.workflow.targets.test_temporary_access import BOX, CONTROL, LET_IN
from tests.workflow.world import PRODUCTION, UAT

SPEC = {**PRODUCTION, "changeControl": CONTROL}
CALENDAR = ("ReleaseCalendar", ROOT, "releases")
NEWCOMER = {"aliases": [{"person": "new@bank.example", "names": ["new-1"]}]}
OPEN, UNAPPROVED, INVALID = "Passed", "RuleApprovalsMissing", "EnvironmentInvalid"


async def _approve_rules(world):
    await _edit(world, BASE, {"tier": "Production", "governance": BOARD})
    for place in (BASE, HERE):
        await _decided(world, place, "ann", "ben")
    await world.advance(minutes=1)


@played_once
async def _deploy_twice(world):
    await world.environment("production", SPEC)
    for version, strategy in (("1.0.0", "Uninstall"), ("1.1.0", "HelmRollback")):
        release = await world.release(version)
        await world.change(f"chg-{version}", release, strategy)
        await world.promote(release, "production")
        await world.settle()
        await world.approve(f"chg-{version}")
        await world.advance(minutes=1)


@played_once
async def _production(world, *, is_governed=True, **spec):
    """It has run 1.0.0, and runs 1.1.0."""
    await _deploy_twice(world)
    await world.edit("Environment", "production", **spec)
    if is_governed:
        await _approve_rules(world)


async def _emergency(world, release=None, **spec):
    release = release or await world.release("1.1.1")
    await world.emergency("inc", release, "HelmRollback", **spec)
    promotion = await world.promote(release, "production")
    await world.settle()
    return promotion


async def _gate_rules(world):
    """What it says to a planned release, an emergency, and a back-out. The last has to run if it is open."""
    planned = await world.promote(await world.release("1.2.0"), "production")
    reasons = [await world.gate(each, "Rules") for each in (planned, await _emergency(world))]
    back = await world.promote("payments-1.0.0", "production", name="back", action="Rollback")
    await world.settle()
    reasons.append(await world.gate(back, "Rules"))
    assert await world.running("production") == {"app": "1.0.0" if reasons[-1] == OPEN else "1.1.0"}
    return reasons


async def _new_identities(world):
    await _upgrade_chart(world, **NEWCOMER)


async def _rejected_identities(world):
    await _new_identities(world)
    await _decided(world, BASE, "ann", decision="Rejected")


async def _larger_quorum(world, count=3):
    await _edit(world, BASE, {"tier": "Production", "governance": {"approvals": [{"role": "board", "count": count}]}})
    await _decided(world, BASE, *("ann", "ben", "cyd", "dan")[:count])


async def _larger_quorum_twice(world):
    await _larger_quorum(world)
    await _larger_quorum(world, 4)


async def _new_tier(world):
    await world.environment("uat", UAT)


@pytest.mark.parametrize(
    ("edit", "reason"),
    [
        (_new_identities, UNAPPROVED),
        (_rejected_identities, "RulesRejected"),
        (_larger_quorum_twice, UNAPPROVED),
        (_new_tier, INVALID),
    ],
)
async def test_only_planned_releases_wait(fake, edit, reason):
    await _production(fake)
    await edit(fake)
    assert await _gate_rules(fake) == [reason, OPEN, OPEN]


@pytest.mark.parametrize("edit", [_new_identities, _larger_quorum, _new_tier])
async def test_an_emergency_is_deployed_and_gets_its_access_once_it_is_approved(fake, edit):
    role(fake, "lockflight-access-view", VIEW)
    role(fake, "lockflight-access-edit", EDIT)
    await _production(fake)
    await edit(fake)
    await _emergency(fake, access=[BOX])
    assert (await fake.running("production"), bindings(fake)) == ({"app": "1.1.0"}, {})
    await fake.approve("inc", "erin", role="ecab")
    await fake.settle()
    assert (await fake.running("production"), bindings(fake)) == ({"app": "1.1.1"}, LET_IN)


ERIN_IS_SAM = {"aliases": [{"person": "sam", "names": ["erin"]}]}
FRED_IS_SAM = {"aliases": [{"person": "sam", "names": ["fred"]}]}


@pytest.mark.parametrize(
    ("approved", "waiting"), [(ERIN_IS_SAM, FRED_IS_SAM), ({"programs": ["erin"]}, {"shared": ["fred"]})]
)
async def test_an_approver_has_to_be_an_independent_person_under_both_identities(fake, approved, waiting):
    await _upgrade_chart(fake, **approved)
    await _production(fake)
    await _upgrade_chart(fake, **waiting)
    promotion = await _emergency(fake, requestedBy="sam")
    for person in ("erin", "fred"):
        await fake.approve("inc", person, role="ecab")
    await fake.settle()
    assert await fake.gate(promotion, "ChangeControl") == "ApprovalsMissing"
    assert (await fake.status("ChangeRequest", "inc"))["missingApprovals"] == [{"role": "ecab", "count": 1}]
    await fake.approve("inc", "gina", role="ecab")
    await fake.settle()
    permit = (await fake.status("Promotion", promotion))["authorization"]
    assert [each["by"] for each in permit["approvals"]] == ["gina"]


async def test_waiting_identities_let_nobody_new_sign_off_before_production(fake):
    await _upgrade_chart(fake, shared=["bea"])
    await fake.environment("uat", UAT)
    await fake.environment("production", SPEC | {"promotesFrom": ["uat"]})
    await _approve_rules(fake)
    await _upgrade_chart(fake)
    promotion = await fake.promote(await fake.release("1.0.0"), "uat")
    await fake.settle()
    await fake.sign_off(promotion, "bea")
    await fake.settle()
    assert await fake.phase(promotion) == "AwaitingSignOff"
    await _decided(fake, BASE, "ann", "ben")
    assert await fake.phase(promotion) == "Succeeded"


@pytest.mark.parametrize(("name", "for_emergency"), [("unused", OPEN), ("main", UNAPPROVED)])
async def test_a_changed_metrics_server_stops_only_an_emergency_that_it_would_measure(name, for_emergency):
    world = MeasuredWorld()
    await _production(world, **WATCH)
    world.servers = (MetricsServer(name=name, url="http://staging.example"), *world.servers)
    await world.restart()
    assert await _gate_rules(world) == [UNAPPROVED, for_emergency, OPEN]


@pytest.mark.parametrize(("host", "reason"), [("other.example", OPEN), ("git.example:8443", UNAPPROVED)])
async def test_a_changed_git_server_stops_only_an_emergency_whose_reviews_it_would_confirm(fake, host, reason):
    git = GitWorld(fake)
    await fake.environment("production", SPEC | {"entry": git.entry()})
    await _approve_rules(fake)
    servers = (SERVER.with_fields(host=host), *fake.process.deps.options.git_servers)
    fake.process = fake.start()
    fake.process.deps.options = replace(fake.process.deps.options, git_servers=servers)
    await fake.watch()
    fake.process.listen()
    git.repository.change()
    assert await fake.gate(await _emergency(fake, await git.release("1.0.0")), "Rules") == reason


async def test_an_unreadable_rule_stops_repairs_because_it_may_be_a_stop(fake):
    await _production(fake)
    fake.process.store.put_broken(Key("FreezeWindow", ROOT, "audit"), "it is nested too deeply", status=None)
    assert await _gate_rules(fake) == [INVALID] * 3


async def test_new_governance_has_no_approved_version_for_repairs(fake):
    await _production(fake, is_governed=False)
    await _edit(fake, BASE, {"tier": "Production", "governance": BOARD})
    assert await _gate_rules(fake) == [UNAPPROVED] * 3


@pytest.mark.parametrize(("decision", "reason"), [("Withdrawn", UNAPPROVED), ("Rejected", "RulesRejected")])
async def test_an_earlier_quorum_does_not_overrule_a_no(fake, decision, reason):
    await _production(fake)
    await _larger_quorum(fake)
    await _decided(fake, BASE, "cyd", decision=decision)
    assert await _gate_rules(fake) == [reason] * 3


async def test_a_new_calendar_in_the_place_of_an_approved_one_stops_repairs(fake):
    await _edit(fake, CALENDAR, {"timeZone": "UTC"})
    await _production(fake, calendarRef={"name": "releases"})
    await _decided(fake, CALENDAR, "ann", "ben")
    await _edit(fake, ("ReleaseCalendar", "payments", "releases"), {"timeZone": "UTC"})
    assert await _gate_rules(fake) == [UNAPPROVED] * 3


@pytest.mark.parametrize(("upstream", "reason"), [(None, UNAPPROVED), (["uat"], INVALID)])
async def test_without_the_approved_path_only_a_rollback_goes_on(fake, upstream, reason):
    await _production(fake, is_governed=False, promotesFrom=upstream)
    await fake.environment("uat", UAT)
    await _approve_rules(fake)
    await fake.delete("Environment", "uat")
    assert await _gate_rules(fake) == [reason, reason, OPEN]


async def test_a_rollback_gets_a_change_of_its_own_approved_without_the_approved_path(fake):
    await _production(fake, is_governed=False, promotesFrom=["uat"])
    await fake.environment("uat", UAT)
    await _approve_rules(fake)
    await fake.delete("Environment", "uat")
    await fake.change("back", "payments-1.0.0", rollbackPlan={"strategy": "Manual", "steps": ["Deploy a fix."]})
    await fake.promote(
        "payments-1.0.0", "production", name="back", action="Rollback", changeRequestRef={"name": "back"}
    )
    await fake.settle()
    await fake.approve("back")
    await fake.settle()
    assert await fake.phase("back") == "Succeeded", await fake.succeeded_message("back")


async def test_a_restored_rule_that_was_replaced_later_stops_an_emergency():
    old = await backed_up_hub()
    await old.edit("Environment", "production", changeControl=CONTROL)
    await _govern(old)
    await old.edit("Environment", "production", soak="24h")
    await old.advance(minutes=1)
    await old.back_up()
    await _approve_rule(old, "payments")
    new = await old.lose()
    await new.edit("Environment", "production", changeControl=CONTROL, soak="24h")
    assert (await new.restore()).state == "Done"
    await new.resume()
    await new.emergency("inc", NEXT, "HelmRollback")
    promotion = await new.promote(NEXT, "production", changeRequestRef={"name": "inc"})
    await new.settle()
    assert await new.gate(promotion, "Rules") == UNAPPROVED


async def test_an_edit_from_before_approved_versions_were_kept_stops_repairs(fake):
    await _production(fake)
    await _edit(fake, HERE, SPEC | {"timeout": "11m"})
    raw = fake.cluster.raw(*HERE)
    del raw["status"]["inForce"]
    fake.cluster.put(raw)
    await _upgrade_chart(fake)
    assert await _gate_rules(fake) == [UNAPPROVED] * 3
