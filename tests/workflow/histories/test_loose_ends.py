"""People learn in time what a fix still needs, and nobody is asked about one that will never go live."""

import pytest

from tests.workflow.bank import BOARD
from tests.workflow.company import live

HOTFIX = {"type": "Hotfix", "basedOn": {"name": "payments-1.0.0"}, "source": {"branch": "hotfix/1", "tag": "v1.0.1"}}


@pytest.fixture
async def company(tmp_path):
    return await live(tmp_path)


async def raise_emergency(company, version="1.0.1"):
    fix = await company.build("payments", version, **HOTFIX | {"source": {"branch": "hotfix/1", "tag": f"v{version}"}})
    return await company.run("omar", f"emergency deploy {fix} --env production --incident INC-1 --name inc")


@pytest.mark.parametrize(("branch", "is_obstacle"), [("hotfix/1", False), ("develop", True)])
async def test_what_the_approval_resolves_is_no_obstacle_of_an_emergency(company, branch, is_obstacle):
    fix = await company.build("payments", "1.0.1", **HOTFIX | {"source": {"branch": branch, "tag": "v1.0.1"}})
    await company.emergency("inc", fix, "HelmRollback")
    await company.settle()
    obstacles = (await company.status("ChangeRequest", "inc")).get("obstacles", ())
    assert [each["gate"] for each in obstacles] == (["Source"] if is_obstacle else [])


async def test_a_reviewer_learns_what_keeps_an_emergency_open(company):
    await raise_emergency(company)
    await company.run("erin", "approve inc --role ecab")
    company.decide("ChangeRequest", "payments", "inc", *BOARD)
    await company.advance(minutes=5)
    review = "change review inc --role cab --outcome Successful --summary fine --security-impact none"
    options = "--accept Order --accept SignOffs --accept Soak"
    assert options in await company.run("carl", review)
    assert "Skipped: uat, with its tests and sign-offs (gate Order): still owed" in await company.run(
        "carl", "cab agenda"
    )
    assert "stays open" not in await company.run("carl", f"{review} {options}")
    assert (await company.status("ChangeRequest", "inc"))["phase"] == "Closed"


async def test_nobody_is_asked_for_a_release_that_production_has_left_behind(company):
    first = await company.build("payments", "1.0.1", **HOTFIX)
    await company.ask("first", first, "HelmRollback", hotfix={"defect": "PAY-1"})
    await raise_emergency(company, "1.0.2")
    assert (await company.status("ChangeRequest", "first"))["missingApprovals"]
    await company.run("erin", "approve inc --role ecab")
    await company.advance(minutes=5)
    status = await company.status("ChangeRequest", "first")
    assert not status.get("missingApprovals")
    assert "change cancel first" in status["nextSteps"][0]["command"]
    await company.ask("back", "payments-1.0.0", "Manual")
    assert (await company.status("ChangeRequest", "back"))["missingApprovals"]


async def test_only_a_patch_that_waits_for_a_train_is_told_about_standard_changes(company):
    patch = await company.tested("1.0.1", values={"app": {"greeting": "1.0.0"}})
    command = f"lockflight -n payments change new --release {patch} --env production --standard"
    assert command in await company.run("jo", f"why {patch}-uat")
    await company.run("jo", f"{command} patch-upgrade")
    assert await company.running("uat") == {"app": "1.0.1"}
    feature = await company.tested("1.1.0")
    assert "--standard" not in await company.run("jo", f"why {feature}-uat")


async def test_nobody_is_told_to_promote_a_release_where_it_can_never_enter(company):
    release = await company.build("payments", "1.1.0", source={"branch": "main"})
    await company.promote(release, "uat")
    await company.settle()
    told = company.read("why", f"{release}-uat").output
    assert "it cannot enter system-test: spec.source.tag is missing" in told
    assert "--env system-test" not in told


async def test_nobody_is_told_to_abort_a_promotion_that_has_ended(company):
    promotion = await company.promote("payments-1.0.0", "production", name="again", changeRequestRef={"name": "gone"})
    await company.settle()
    assert "abort again" in company.read("why", promotion).output
    await company.run("jo", "abort again")
    assert "abort again" not in company.read("why", promotion).output


@pytest.mark.parametrize("has_change", [True, False], ids=["its change is canceled", "it is aborted without one"])
async def test_nobody_is_told_to_raise_a_change_that_exists(company, has_change):
    release = await company.build("payments", "1.1.0")
    if has_change:
        await company.ask("first", release, "HelmRollback")
    promotion = await company.promote(release, "production")
    await company.settle()
    await company.run("jo", "change cancel first --reason wrong" if has_change else f"abort {promotion}")
    options = f"--release {release} --env production"
    assert options in company.read("why", promotion).output
    await company.run("jo", f"change new {options} --assessment small --security-impact none")
    told = company.read("why", promotion).output
    assert options not in told
    assert f"approve change {release}-production" in told


async def test_a_hotfix_that_is_tested_on_a_migrated_schema_says_so(company):
    await company.tested("1.1.0", irreversible=["app"])
    await company.until("2027-02-16")
    fix = await company.build("payments", "1.0.1", **HOTFIX)
    await company.approved("hotfix", fix, "HelmRollback", hotfix={"defect": "PAY-1"})
    await company.promote(fix, "system-test")
    await company.settle()
    await company.sign_off(f"{fix}-system-test", "quinn", "qa")
    await company.promote(fix, "uat")
    await company.settle()
    assert await company.running("uat") == {"app": "1.0.1"}
    (warning,) = (await company.status("Promotion", f"{fix}-uat"))["route"]["warnings"]
    assert "uat has had 1.1.0, which cannot be rolled back" in warning
