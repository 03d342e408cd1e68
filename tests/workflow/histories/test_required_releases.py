"""A release that waits for another application is told what has become of the release that it needs."""

from tests.workflow.bank import BOARD
from tests.workflow.fleet import small_fleet


async def in_uat(fleet, options=""):
    await fleet.build("ledger", "1.1.0")
    await fleet.build("api", "1.1.0", requires=[{"application": "ledger", "version": ">=1.1"}])
    await fleet.run("jo", f"train raise --assessment small --security-impact none {options}")
    await fleet.run("quinn", "train sign-off --role qa")
    await fleet.until("2027-02-16")


async def approve(fleet):
    await fleet.run("bea", "train sign-off --role business")
    await fleet.until("2027-02-18", 14)
    for member in BOARD:
        await fleet.run(member, "cab approve --role cab --yes")


async def steps(fleet):
    with fleet.team("shop"):
        return (await fleet.status("Promotion", "api-1.1.0-production"))["nextSteps"]


async def test_nobody_is_asked_to_promote_what_was_dropped(tmp_path):
    fleet = await small_fleet(tmp_path)
    await in_uat(fleet)
    await approve(fleet)

    said = await fleet.run("rita", "train drop ledger --reason 'Not this month' --yes")

    assert "api-1.1.0 requires it, and cannot leave without it" in said
    step, wait = await steps(fleet)
    assert step["what"] == "raise a change for ledger-1.1.0 in production (it was dropped from its train)"
    assert wait["action"] == "Wait"
    assert "with a new change, it takes the next train" in step["why"]
    assert "it needs ledger-1.1.0, but rita dropped ledger from train 2027.02: Not this month" in step["why"]


async def test_a_rejected_release_takes_a_fix(tmp_path):
    fleet = await small_fleet(tmp_path)
    await in_uat(fleet)
    await fleet.run("bea", "sign-off api-1.1.0-uat --role business")

    await fleet.run("bea", "sign-off ledger-1.1.0-uat --role business --reject --comment Wrong")

    expected = "release a fixed version of ledger, because ledger-1.1.0 was rejected in uat"
    assert ("Repair", expected) in [(each["action"], each["what"]) for each in await steps(fleet)]


async def test_a_group_with_a_requirement_only_asks_for_what_is_missing(tmp_path):
    fleet = await small_fleet(tmp_path)
    await in_uat(fleet, "--together")
    await approve(fleet)
    await fleet.until("2027-02-22", 18)
    await fleet.run("bea", "sign-off api-1.1.0-uat --role business --withdraw --comment 'Wrong account'")
    await fleet.until("2027-02-23", 12)

    await fleet.run("jo", "promote api-1.1.0 --env uat")

    assert {each["who"] for each in await steps(fleet) if "who" in each} == {"business"}


async def test_a_group_learns_of_a_rejected_member_before_it_has_its_approvals(tmp_path):
    fleet = await small_fleet(tmp_path)
    await in_uat(fleet, "--together")

    await fleet.run("bea", "sign-off ledger-1.1.0-uat --role business")
    await fleet.run("bea", "sign-off api-1.1.0-uat --role business --reject --comment Rounding")

    first, *_ = (await fleet.status("Release", "ledger-1.1.0"))["nextSteps"]
    assert first["what"] == "release a new version of api"
    assert "train drop api-1.1.0" in first["why"]


async def test_whoever_has_to_raise_its_change_again_is_told_of_the_rejection(tmp_path):
    fleet = await small_fleet(tmp_path)
    await in_uat(fleet)
    await fleet.run("bea", "train sign-off --role business")

    await fleet.run("carl", "reject ledger-1.1.0-production --role cab --reason 'No load test'")

    (raising,) = (each for each in await steps(fleet) if each["action"] == "RaiseChange")
    assert "No load test" in raising["why"]


async def test_a_deleted_change_is_raised_again_in_time_for_the_train(tmp_path):
    fleet = await small_fleet(tmp_path)
    await in_uat(fleet)

    with fleet.team("shop"):
        await fleet.delete("ChangeRequest", "api-1.1.0-production")
    await fleet.advance(minutes=1)

    (raising,) = (each for each in await steps(fleet) if each["action"] == "RaiseChange")
    assert raising["by"] < "2027-02-19"
    assert raising["command"].endswith(" --name api-1.1.0-production")


async def test_after_a_failed_deployment_both_are_told_to_try_again_until_the_change_is_used_up(tmp_path):
    fleet = await small_fleet(tmp_path)
    await in_uat(fleet)
    await approve(fleet)
    fleet.helm.fail("ledger-app")
    await fleet.until("2027-02-23")

    (again,) = await steps(fleet)
    assert again["command"] == "lockflight -n shop promote ledger-1.1.0 --env production"
    assert again["why"].startswith("api-1.1.0 requires ledger")
    assert "UPGRADE FAILED" in again["why"]

    fleet.helm.fail("ledger-app")
    await fleet.run("jo", again["command"])

    first, *_ = await steps(fleet)
    assert first["what"] == "cancel change ledger-1.1.0-production, to make way for another"
    assert "UPGRADE FAILED" in first["why"]
    assert "a fixed version" in first["why"]


async def test_no_date_is_promised_while_nobody_has_built_what_it_requires(tmp_path):
    fleet = await small_fleet(tmp_path)
    await fleet.build("api", "1.1.0", requires=[{"application": "ledger", "version": ">=1.1"}])

    assert "no start time can be predicted" in await fleet.run("jo", "plan api-1.1.0 --env production")


async def test_an_emergency_asks_for_no_new_version_of_a_dependent_that_is_being_tested(tmp_path):
    fleet = await small_fleet(tmp_path)
    await in_uat(fleet)
    await fleet.build("ledger", "1.0.1", type="Hotfix", basedOn={"name": "ledger-1.0.0"})

    await fleet.run("jo", "emergency deploy ledger-1.0.1 --env production --incident INC-1 --name inc")

    said = await fleet.run("jo", "why inc")
    assert "waits for ECAB to approve change inc" in said
    assert "release a version of api" not in said


async def test_nobody_is_asked_to_promote_what_the_environment_refuses(tmp_path):
    fleet = await small_fleet(tmp_path)
    await fleet.build("ledger", "1.1.0", source={"branch": "develop", "tag": "v1.1.0"})
    await fleet.build("api", "1.1.0", requires=[{"application": "ledger", "version": ">=1.1"}])
    await fleet.run("jo", "change new --release api-1.1.0 --env production --assessment small --security-impact none")
    for name in ("ledger", "api"):
        await fleet.run("quinn", f"sign-off {name}-1.1.0-system-test --role qa")

    said = await fleet.run("jo", "why api-1.1.0")
    assert "release a new version of ledger" in said
    assert "promote ledger-1.1.0" not in said
