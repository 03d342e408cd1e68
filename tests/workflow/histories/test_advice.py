"""Whoever only runs what the messages print gets a release into production, at the time that the forecast names."""

from datetime import UTC, datetime, timedelta
from zoneinfo import ZoneInfo

import pytest

from tests.workflow.company import Company, beginning, live
from tests.workflow.reader import Reader

BASE = {"basedOn": {"name": "payments-1.0.0"}}
HOTFIX = {"type": "Hotfix", **BASE}
PATCH = {"values": {"app": {"greeting": "1.0.0", "image": "registry.example/app@sha256:" + "b" * 64}}}
MARGIN = timedelta(minutes=5)


@pytest.fixture
async def company(tmp_path):
    """Tuesday, February 16, at ten. UAT is testing 1.1.0, and the environments before it have 1.2.0."""
    company = await live(tmp_path)
    await newer_builds(company)
    return company


@beginning
async def newer_builds(company):
    await company.tested("1.1.0")
    await company.until("2027-02-16")
    await company.build("payments", "1.2.0")


def in_berlin(time):
    return datetime.fromisoformat(time).replace(tzinfo=ZoneInfo("Europe/Berlin")).astimezone(UTC)


async def goes_live(company, reader, version, time):
    """The forecast names that time before and after people have acted, and it comes true."""
    expected, before = in_berlin(time), await company.history("production")
    assert abs(reader.forecast() - expected) < MARGIN
    await reader.follow()
    assert abs(reader.forecast() - expected) < MARGIN
    company.clock.move_to(expected - MARGIN)
    await company.settle()
    assert await company.history("production") == before
    await company.advance(minutes=10)
    assert (await company.history("production"))[len(before) :] == [(version, "deployed")], reader.ran
    promotions = [raw["status"] for raw in company.cluster.all_raw() if raw["kind"] == "Promotion"]
    assert not {"Rejected", "Aborted"} & {each["phase"] for each in promotions}


async def environments_of(company, release):
    return {each["name"] for each in (await company.status("Release", release))["environments"]}


@pytest.mark.parametrize("promoted", [False, True], ids=["asks why", "promotes to production"])
@pytest.mark.parametrize(
    ("version", "spec", "time"),
    [
        pytest.param("1.1.1", {}, "2027-02-23 09:00", id="late fix"),
        pytest.param("1.0.1", PATCH, "2027-02-18 09:00", id="standard change"),
        pytest.param("1.0.1", HOTFIX, "2027-02-17 10:00", id="hotfix"),
        pytest.param("1.0.0+cfg.1", {"type": "Config", **BASE}, "2027-02-19 10:00", id="config release"),
    ],
)
async def test_a_fix_behind_newer_builds(company, version, spec, time, promoted):
    release = await company.release(version, name="fix-1", **spec)
    await company.settle()
    if promoted:
        await company.run("jo", f"promote {release} --env production")
    reader = Reader(company, release)
    if "type" not in spec:
        # Only its change says which route it takes.
        await reader.follow(until="change new")
    await goes_live(company, reader, version.replace("+", "_"), time)
    assert ("integration" in await environments_of(company, release)) == (spec is not HOTFIX)


@pytest.mark.parametrize(("spec", "first"), [(HOTFIX, "system-test"), ({}, "integration")])
async def test_an_emergency_is_sent_only_where_it_has_to_go(company, spec, first):
    fix = await company.build("payments", "1.0.1", **spec)
    reader = Reader(company, fix)
    told = await company.run("jo", f"emergency deploy {fix} --env production --incident INC-1 --severity Sev1")
    assert f"{fix}-{first} created" in told
    assert reader.forecast() - company.clock.now() < MARGIN
    assert "uat (UAT)" not in await company.run("jo", f"plan {fix} --env production")
    await reader.obey(told)
    if first != "system-test":
        assert f"{fix}-system-test created" in told
    assert await company.running("production") == {"app": "1.0.1"}
    assert await environments_of(company, fix) == {first, "system-test", "production"}


async def test_new_values(company):
    await company.edit("Environment", "production", values={"replicas": 3})
    await company.settle()
    await company.approve_rules()
    reader = Reader(company, "payments-1.0.0")
    await reader.obey(await company.run("jo", "promote payments-1.0.0 --env production", exit_code=1))
    assert "train" not in await company.status("ChangeRequest", "payments-1.0.0-production")
    await goes_live(company, reader, "1.0.0", "2027-02-19 10:00")


@pytest.mark.parametrize(
    "line",
    [
        "rollback payments --env production --reason slow --assessment small",
        "change new --release payments-1.0.0 --env production --assessment small --security-impact none",
    ],
)
async def test_a_rollback_three_days_after_the_train(company, line):
    await goes_live(company, Reader(company, "payments-1.1.0"), "1.1.0", "2027-02-23 09:00")
    await company.until("2027-02-26")
    reader = Reader(company, "payments-1.0.0")
    told = await company.run("jo", line)
    assert "can start as soon as people act" in await company.run("jo", "plan payments-1.0.0 --env production")
    await reader.obey(told)
    for text in (told, await company.run("jo", "cab agenda"), await company.run("jo", "why payments-1.0.0")):
        assert "missed" not in text
        assert "with train" not in text
    await reader.follow()
    assert await company.running("production") == {"app": "1.0.0"}


async def test_why_suggests_the_change_whose_name_was_misspelled(company):
    await company.emergency("incident-42", "payments-1.1.0", "HelmRollback")
    printed = await company.run("jo", "why incidnet-42", exit_code=3)
    assert (
        "has no promotion, release, change, or application incidnet-42: if you mean change incident-42, run" in printed
    )


async def test_a_candidate_that_lacks_the_hotfix_is_told_so_and_its_rebuild_keeps_the_train(company):
    await company.accept("payments-1.1.0", "business")
    fix = await company.build("payments", "1.0.1", **HOTFIX)
    await goes_live(company, Reader(company, fix), "1.0.1", "2027-02-17 10:00")
    for release in ("payments-1.1.0", await company.build("payments", "1.2.1")):
        (obstacle,) = (await company.status("Release", release))["obstacles"]
        assert obstacle["message"].endswith(
            f"--includes {fix}; after the cut-off, raise its change with --replaces {release}"
        )
    assert "promote payments-1.1.0 --env production" not in await company.run("jo", "why payments-1.1.0")
    rebuilt = await company.build("payments", "1.1.1", includes=[fix])
    assert not (await company.status("Release", rebuilt)).get("obstacles")
    reader = Reader(company, rebuilt)
    await reader.follow(until="--replaces payments-1.1.0")
    await goes_live(company, reader, "1.1.1", "2027-02-23 09:00")


async def test_a_hotfix_that_was_rolled_back_is_no_obstacle(company):
    fix = await company.build("payments", "1.0.1", **HOTFIX)
    await goes_live(company, Reader(company, fix), "1.0.1", "2027-02-17 10:00")
    assert (await company.status("Release", "payments-1.2.0"))["obstacles"]
    await company.run("jo", "rollback payments --env production --reason worse")
    assert not (await company.status("Release", "payments-1.2.0")).get("obstacles")


async def test_a_late_release_is_offered_the_train_only_until_that_has_taken_its_candidate(company):
    for environment in ("uat", "production"):
        await company.run("jo", f"promote payments-1.2.0 --env {environment}")
    told = await company.run("jo", "why payments-1.2.0 --all")
    assert "--replaces payments-1.1.0" in told
    assert "sign-off payments-1.2.0-system-test" in told
    assert " promote " not in told
    assert "abort" not in told
    await goes_live(company, Reader(company, "payments-1.1.0"), "1.1.0", "2027-02-23 09:00")
    assert "--replaces" not in await company.run("jo", "why payments-1.2.0")


async def test_nobody_is_told_to_lift_the_year_end_freeze(tmp_path):
    company = Company(tmp_path, "2026-12-28T09:00")
    await company.promote(await company.build("payments", "1.0.0"), "production")
    await company.settle()
    told = await company.run("jo", "why payments-1.0.0-production")
    assert "FreezeActive" in told
    assert "freeze lift" not in told


async def test_only_enabled_routes_are_offered(company):
    await company.edit_rule("Environment", "production", routes={"enabled": ["Hotfix"]})
    await company.approve_rules()
    fix = await company.build("payments", "1.1.1")
    told = await company.run("jo", f"promote {fix} --env integration", exit_code=1)
    assert "--hotfix-of payments-1.0.0" in told
    assert not [option for option in ("--replaces", "--standard", "--rollback") if option in told]


@pytest.mark.parametrize(("spec", "fits"), [(PATCH, True), ({}, False)])
async def test_the_plan_of_a_standard_change_says_what_the_operator_has_found(company, spec, fits):
    await company.promotes_by_hand()
    patch = await company.build("payments", "1.0.1", **spec)
    await company.ask("std", patch, "HelmRollback", type="Standard", standardChangeRef={"name": "patch-upgrade"})
    told = await company.run("jo", f"plan {patch} --env production")
    assert "nothing runs" not in told
    assert any("not checked" in each and "StandardPattern" in each for each in told.splitlines()) == fits


async def test_a_rejected_lower_version_is_not_told_to_raise_the_change_that_it_has_got_since(company):
    release = await company.build("payments", "1.0.1", **PATCH)
    promotion = await company.promote(release, "integration", name="too-early")
    await company.settle()
    assert await company.gate(promotion, "Version") == "Downgrade"
    await Reader(company, release).follow(until="change new")
    answer = await company.run("jo", f"why {promotion}")
    assert "change new" not in answer
    assert f"promote {release} --env integration" in answer


async def test_a_late_fix_with_an_ordinary_change_is_told_to_edit_that_one(company):
    release = await company.build("payments", "1.1.1")
    await company.ask("chg-2", release, "HelmRollback")
    await company.settle()
    reader = Reader(company, release)
    await reader.follow(until="change ")
    assert list(reader.ran) == ["lockflight -n payments change edit chg-2 --replaces payments-1.1.0"]
