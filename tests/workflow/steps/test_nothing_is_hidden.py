"""``why`` names every cause at once, asks for nothing in vain, and ``plan`` promises no date that it contradicts."""

from datetime import timedelta

import pytest

from tests.comparing import compare_targets
from tests.fakes.helm import FakeHelm
from tests.workflow.bank import BOARD
from tests.workflow.fleet import RAISE, Fleet, small_fleet
from tests.workflow.world import ROOT

NEW = "change new --env production --assessment small --security-impact none --release"
REJECT = "sign-off web-1.1.0-uat --role business --reject --comment Rounding"
_READY: dict[str, Fleet] = {}


async def ready(tmp_path, options: str = "") -> Fleet:
    """February 18. ledger, web, and api, which requires ledger, have all that they need for the train of the 23rd."""
    if options not in _READY:
        fleet = await small_fleet(tmp_path)
        await fleet.build("ledger", "1.1.0")
        await fleet.build("api", "1.1.0", requires=[{"application": "ledger", "version": ">=1.1 <2"}])
        await fleet.build("web", "1.1.0")
        await fleet.run("jo", f"{RAISE} {options}")
        await fleet.run("quinn", "train sign-off --role qa")
        await fleet.until("2027-02-16")
        await fleet.run("bea", "train sign-off --role business")
        await fleet.until("2027-02-18", 14)
        for member in BOARD:
            await fleet.run(member, "cab approve --role cab --yes")
        _READY[options] = fleet
    return await _READY[options].copy()


@pytest.fixture
async def fleet(tmp_path) -> Fleet:
    return await ready(tmp_path)


async def why(fleet: Fleet, name: str) -> list[str]:
    """The lines about the steps."""
    return (await fleet.run("jo", f"why {name}")).split("\n\n")[0].splitlines()


async def plan(fleet: Fleet, release: str) -> str:
    return (await fleet.run("jo", f"plan {release} --env production")).splitlines()[0]


async def test_a_release_without_a_change_tells_that_its_requirement_was_dropped(fleet):
    await fleet.run("rita", "train drop api ledger --reason Later --yes")
    await fleet.run("rita", "train unhold api")
    headline, _, cause, *others = await why(fleet, "api-1.1.0")
    assert "raise a change for ledger-1.1.0" in headline
    assert "freeze lift drop-2027-02-ledger" in cause
    assert "raise a change for api-1.1.0" in others[0]


async def test_a_release_without_a_change_tells_of_the_hold_that_it_will_meet(fleet):
    await fleet.run("jo", "change cancel web-1.1.0-production --reason Redo")
    await fleet.run("petra", "hold --env production --reason Storage")
    lines = await why(fleet, "web-1.1.0")
    assert lines[0].endswith("also needed: the platform team")
    assert lines[-1].startswith("  then: the platform team to end the hold in production")


async def test_a_group_first_needs_the_fix_of_the_member_that_was_rolled_back(tmp_path):
    fleet = await ready(tmp_path, "--together")
    fleet.helm.fail("api-app")
    await fleet.until("2027-02-23")
    await fleet.run("jo", "rollback ledger --env production --reason Slow")
    lines = await why(fleet, "web-1.1.0")
    assert "release a fixed version of ledger" in lines[0]
    assert "promote api-1.1.0 to production again" in lines[3]


async def test_a_group_learns_before_its_approvals_that_a_drop_costs_it_the_train(tmp_path):
    fleet = await ready(tmp_path, "--together")
    await fleet.run("rita", "train drop ledger --reason Later --yes")
    lines = await why(fleet, "web-1.1.0")
    assert "rita dropped ledger" in lines[2]
    assert "2027-03-23" in lines[-1]
    assert "2027-03-23" in await plan(fleet, "web-1.1.0")


async def test_a_hotfix_that_the_train_has_overtaken_displaces_nothing(fleet):
    await fleet.build("web", "1.0.1", type="Hotfix", basedOn={"name": "web-1.0.0"})
    await fleet.run("jo", f"{NEW} web-1.0.1 --hotfix PAY-1")
    for member in BOARD[:2]:
        await fleet.run(member, "approve web-1.0.1-production --role cab")
    await fleet.until("2027-02-23")
    headline, _, cause = await why(fleet, "web-1.0.1")
    assert headline.endswith("cancel change web-1.0.1-production")
    assert cause.endswith("--hotfix-of web-1.1.0")


async def test_a_late_fix_first_asks_for_its_place_and_is_planned_with_it(fleet):
    await fleet.run("ben", REJECT)
    assert "2027-02-23" not in await plan(fleet, "web-1.1.0")
    await fleet.build("web", "1.1.1")
    assert "2027-02-23" in await plan(fleet, "web-1.1.1")
    await fleet.run("jo", f"{NEW} web-1.1.1")
    assert (await why(fleet, "web-1.1.1"))[1].endswith("change edit web-1.1.1-production --replaces web-1.1.0")
    assert "2027-02-23" in await plan(fleet, "web-1.1.1")


async def test_a_version_that_was_created_again_with_other_content_cannot_go_on(fleet):
    await fleet.delete("Release", "web-1.1.0")
    await fleet.advance(minutes=2)
    await fleet.build("web", "1.1.0", values={"app": {"timeout": 5}})
    headline, _, cause = await why(fleet, "web-1.1.0")
    assert "cannot go on" in headline
    assert "has reached UAT with other content" in cause


async def test_a_rollback_that_waits_comes_before_the_review_that_would_end_its_cover(fleet):
    await fleet.until("2027-02-23")
    await fleet.run("petra", "hold --env production --reason Storage")
    await fleet.run("jo", "rollback web --env production --reason Slow", exit_code=None)
    headline, _, cause, *_ = await why(fleet, "web-1.1.0")
    assert "end the hold in production" in headline
    assert "is to take web-1.1.0 back" in cause


async def test_a_rollback_that_was_rejected_says_in_its_first_lines_what_to_do_instead(tmp_path):
    fleet = await small_fleet(tmp_path)
    await fleet.build("web", "1.0.1", type="Hotfix", basedOn={"name": "web-1.0.0"}, irreversible=["app"])
    emergency = "emergency deploy web-1.0.1 --env production --incident INC-1 --name inc-1"
    await fleet.run("jo", f"{emergency} --strategy RollForward --step 'Correct it'", exit_code=None)
    await fleet.run("erin", "approve inc-1 --role ecab")
    target = {"releaseRef": {"name": "web-1.0.0"}, "environmentRef": {"name": "production"}}
    await fleet.create("Promotion", "web-back", {"action": "Rollback", "reason": "Slow", **target})
    await fleet.advance(minutes=2)
    headline, _, cause = await why(fleet, "web-back")
    assert headline.endswith("undo the fault, and release a new version of web")
    assert "cannot be rolled back" in cause


async def test_nobody_tests_or_approves_a_release_that_production_will_refuse(tmp_path):
    fleet = await small_fleet(tmp_path)
    await fleet.build("web", "1.0.1", type="Hotfix", basedOn={"name": "web-1.0.0"})
    await fleet.run("jo", "emergency deploy web-1.0.1 --env production --incident INC-1 --name inc-1", exit_code=None)
    await fleet.run("erin", "approve inc-1 --role ecab")
    await fleet.build("web", "1.1.0")
    await fleet.run("jo", f"{NEW} web-1.1.0")
    headline, command, _ = await why(fleet, "web-1.1.0")
    assert "cannot go on" in headline
    assert command.endswith("--includes web-1.0.1")


async def test_new_values_first_need_the_approval_of_their_edit(tmp_path):
    fleet = await small_fleet(tmp_path)
    await fleet.edit("Environment", "production", applications={"web": {"values": {"replicaCount": 3}}})
    await fleet.advance(minutes=1)
    await fleet.run("jo", f"{NEW} web-1.0.0 --name chg-1")
    headline, _, _, *others = await why(fleet, "chg-1")
    assert "approve the edit of Environment production" in headline
    assert [each.split(":")[0] for each in others] == ["  then", "  then"]
    await fleet.run(BOARD[0], "rule reject lfenv/production --role cab --comment 'Too many'")
    assert (await why(fleet, "chg-1"))[0].count("again, or else cancel change chg-1") == 1


async def test_a_standard_change_is_not_given_up_because_of_drift(tmp_path):
    fleet = await small_fleet(tmp_path)
    await fleet.build("web", "1.0.1", values={"app": {"greeting": "1.0.0", "image": {"tag": "1.0.1"}}})
    await fleet.run("jo", "change new --release web-1.0.1 --env production --standard patch-upgrade")
    await fleet.run("quinn", "sign-off web-1.0.1-system-test --role qa")
    await fleet.run("bea", "sign-off web-1.0.1-uat --role business")
    fleet.helm.upgrade_by_hand("shop-web-production", "web-app", replicaCount=7)
    await fleet.advance(minutes=6)
    await compare_targets(fleet.process.deps)
    await fleet.until("2027-02-02", 12)
    lines = await why(fleet, "web-1.0.1")
    assert lines[1].endswith("drift revert --env production web")
    assert "--normal" not in "".join(lines)
    await fleet.run("jo", "drift revert --env production web")
    assert "drift revert" not in "".join(await why(fleet, "web-1.0.1"))


async def test_a_bulk_change_has_the_steps_of_its_releases(tmp_path):
    fleet = await small_fleet(tmp_path)
    await fleet.build("web", "1.1.0")
    with fleet.team("cards"):
        await fleet.build("issuer", "1.1.0")
    bulk = "change new --bulk shop/web-1.1.0 --bulk cards/issuer-1.1.0 --env production --strategy HelmRollback"
    await fleet.run(
        "jo", f"-n {ROOT} {bulk} --title Patch --reason CVE --assessment small --security-impact none --name cve"
    )
    for member in BOARD[:2]:
        await fleet.run(member, f"-n {ROOT} approve cve --role cab")
    said = await fleet.run("jo", f"-n {ROOT} why cve")
    assert said.startswith("change cve waits for QA to sign off web-1.1.0 in system-test")
    assert "also: QA to sign off issuer-1.1.0" in said


async def test_nobody_promotes_a_requirement_that_a_late_fix_has_replaced(fleet):
    await fleet.build("ledger", "2.0.0")
    await fleet.run("jo", f"{NEW} ledger-2.0.0 --replaces ledger-1.1.0")
    await fleet.run(BOARD[0], "approve ledger-2.0.0-production --role cab")
    assert "ledger-1.1.0 would fit, but ledger-2.0.0 has taken its place" in (await why(fleet, "api-1.1.0"))[2]
    assert (await why(fleet, "ledger-1.1.0"))[0].endswith("go on with ledger-2.0.0 instead")


async def test_an_uninstall_by_hand_does_not_cost_the_change_its_approvals(fleet):
    await FakeHelm.uninstall(fleet.helm, "shop-web-production", "web-app", timedelta(minutes=1))
    await fleet.advance(minutes=6)
    await compare_targets(fleet.process.deps)
    await fleet.until("2027-02-23")
    lines = await why(fleet, "web-1.1.0")
    assert lines[1].endswith("drift revert --env production web")
    assert "change edit" not in "".join(lines)


async def test_the_waiting_extension_of_a_pattern_comes_before_a_normal_change(tmp_path):
    fleet = await small_fleet(tmp_path)
    await fleet.build("web", "1.0.1", values={"app": {"greeting": "1.0.0", "image": {"tag": "1.0.1"}}})
    await fleet.run("jo", "change new --release web-1.0.1 --env production --standard patch-upgrade")
    await fleet.run("quinn", "sign-off web-1.0.1-system-test --role qa")
    await fleet.run("bea", "sign-off web-1.0.1-uat --role business")
    await fleet.edit_rule("StandardChange", "patch-upgrade", validUntil="2027-02-01")
    await fleet.approve_rules()
    await fleet.until("2027-02-02", 12)
    await fleet.edit_rule("StandardChange", "patch-upgrade", validUntil="2028-02-01")
    await fleet.advance(minutes=1)
    lines = await why(fleet, "web-1.0.1")
    assert "approve StandardChange patch-upgrade" in lines[0]
    assert "--normal" not in "".join(lines)


async def test_a_group_goes_on_with_a_fix_that_requires_another_member(tmp_path):
    fleet = await small_fleet(tmp_path)
    needs_ledger = [{"application": "ledger", "version": ">=1.1"}]
    await fleet.build("ledger", "1.1.0")
    await fleet.build("api", "1.1.0", requires=needs_ledger)
    await fleet.run("jo", f"{RAISE} --together")
    await fleet.run("quinn", "sign-off ledger-1.1.0-system-test --role qa")
    await fleet.run("quinn", "sign-off api-1.1.0-system-test --role qa --reject --comment Rounding")
    await fleet.advance(minutes=5)
    await fleet.build("api", "1.1.1", requires=needs_ledger)
    lines = await why(fleet, "ledger-1.1.0")
    assert "QA to sign off api-1.1.1" in lines[0]
    assert "release create" not in "".join(lines)


async def test_nobody_tests_or_approves_a_hotfix_of_a_version_that_was_rolled_back(fleet):
    """The other services stay live, and their releases have the same content."""
    await fleet.until("2027-02-23")
    await fleet.run("jo", "rollback web --env production --reason Slow")
    await fleet.until("2027-02-24")
    await fleet.build("web", "1.1.1", type="Hotfix", basedOn={"name": "web-1.1.0"})
    await fleet.run("jo", f"{NEW} web-1.1.1 --hotfix PAY-1")
    headline, command, cause, *others = await why(fleet, "web-1.1.1")
    assert "base the hotfix on what production runs" in headline
    assert command.endswith("--hotfix-of web-1.0.0")
    assert "spec.basedOn is web-1.1.0, but production" in cause
    assert not [each for each in others if each.startswith("  also")]


async def test_the_second_fix_of_an_incident_needs_a_change_and_no_sign_off_of_the_first(tmp_path):
    fleet = await small_fleet(tmp_path)
    await fleet.build("web", "1.0.1", type="Hotfix", basedOn={"name": "web-1.0.0"})
    await fleet.run("jo", "emergency deploy web-1.0.1 --env production --incident INC-1 --name inc-1", exit_code=None)
    fleet.helm.fail("web-app")
    await fleet.run("erin", "approve inc-1 --role ecab")
    await fleet.advance(hours=1)
    await fleet.build("web", "1.0.2", type="Hotfix", basedOn={"name": "web-1.0.0"})
    lines = await why(fleet, "web-1.0.2")
    assert lines[0].endswith("the requester to raise a change for web-1.0.2 in production")
    assert lines[2].endswith("emergency deploy web-1.0.2 --env production --incident INC-1 instead")
    assert "sign-off" not in "".join(lines)


async def test_after_an_upgrade_by_hand_a_hotfix_needs_its_revert_and_no_new_approvals(tmp_path):
    fleet = await small_fleet(tmp_path)
    await fleet.build("web", "1.0.1", type="Hotfix", basedOn={"name": "web-1.0.0"})
    await fleet.run("jo", f"{NEW} web-1.0.1 --hotfix PAY-1")
    for member in BOARD[:2]:
        await fleet.run(member, "approve web-1.0.1-production --role cab")
    fleet.helm.upgrade_by_hand("shop-web-production", "web-app", replicaCount=7)
    await fleet.advance(minutes=6)
    await compare_targets(fleet.process.deps)
    await fleet.advance(minutes=1)
    said = "".join(await why(fleet, "web-1.0.1"))
    assert ("drift revert" in said, "CAB" in said) == (True, False), said

    await fleet.run("quinn", "sign-off web-1.0.1-system-test --role qa")
    await fleet.run("bea", "sign-off web-1.0.1-uat --role business")
    await fleet.advance(hours=26)
    await fleet.run("jo", "drift revert --env production web")
    lines = await why(fleet, "web-1.0.1")
    assert "the operator to revert the drift" in lines[0], lines
    assert "lockflight -n shop promote" not in "".join(lines)

    for _ in range(2):
        await compare_targets(fleet.process.deps)
        await fleet.advance(minutes=10)
    assert (await why(fleet, "web-1.0.1"))[1].endswith("promote web-1.0.1 --env production")
    await fleet.run("jo", "promote web-1.0.1 --env production")
    assert fleet.in_production()["web"] == "1.0.1"


async def test_an_emergency_has_no_steps_of_another_region(tmp_path):
    fleet = await small_fleet(tmp_path)
    region = {"tier": "Production", "promotesFrom": ["uat"], "target": {"namespace": "shop-{application}-us"}}
    await fleet.environment("production-us", region)
    await fleet.settle()
    await fleet.approve_rules()
    await fleet.build("web", "1.0.1")
    await fleet.run("jo", f"{NEW.replace('production', 'production-us')} web-1.0.1 --name for-us --strategy Uninstall")
    await fleet.run("jo", "emergency deploy web-1.0.1 --env production --incident INC-1 --name inc-1", exit_code=None)
    lines = await why(fleet, "inc-1")
    assert lines[0].endswith("waits for ECAB to approve change inc-1"), lines
    assert "-us" not in "".join(lines)
    await fleet.run("erin", "approve inc-1 --role ecab")
    await fleet.advance(hours=1)
    await fleet.run("quinn", "sign-off web-1.0.1-system-test --role qa")
    assert "-us" not in "".join(await why(fleet, "inc-1"))


async def test_the_process_of_one_team_names_no_application_of_another(tmp_path):
    fleet = await small_fleet(tmp_path)
    own = await fleet.run("jo", "-n shop report process")
    assert "issuer" not in own
    assert "api, ledger, web, and 1 application not deployed here" in own
