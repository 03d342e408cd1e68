"""Once its change is raised, a release follows its route by itself, and people only decide."""

from dataclasses import replace
from pathlib import Path

import pytest

from tests.workflow.company import Company, beginning, live

NORMAL = "--assessment small --security-impact none"
HOTFIX = {"type": "Hotfix", "basedOn": {"name": "payments-1.0.0"}}


async def promotions(company: Company, release: str) -> dict[str, str]:
    """The phases of its promotions to uat and production, by the rest of their names."""
    names = (raw["metadata"]["name"] for raw in company.cluster.all_raw() if raw["kind"] == "Promotion")
    own = (name for name in names if name.startswith((f"{release}-uat", f"{release}-production")))
    return {name.removeprefix(f"{release}-"): await company.phase(name) for name in own}


@beginning
async def raised(company: Company) -> str:
    """1.1.0 has passed system-test, and rita has raised its change."""
    release = await company.build("payments", "1.1.0")
    await company.sign_off(f"{release}-system-test", "quinn", "qa")
    await company.run("rita", f"change new --release {release} --env production {NORMAL}")
    return release


@beginning
async def in_uat(company: Company) -> str:
    release = await raised(company)
    await company.until("2027-02-16")
    return release


async def test_whoever_raised_the_change_does_not_sign_off(tmp_path: Path) -> None:
    company = await live(tmp_path)
    promotion = f"{await in_uat(company)}-uat"
    assert "raised the change" in await company.run(
        "rita", f"sign-off {promotion} --role business --yes", exit_code=None
    )
    await company.sign_off(promotion, "Rita")
    await company.settle()
    assert await company.phase(promotion) == "AwaitingSignOff"


@pytest.mark.parametrize(
    ("person", "line"),
    [
        ("rita", "change cancel payments-1.1.0-production --reason no"),
        ("carl", "reject payments-1.1.0-production --role cab --comment no --yes"),
        ("rita", "train drop payments-1.1.0 --reason no --yes"),
    ],
    ids=["canceled", "rejected", "dropped"],
)
async def test_a_release_goes_nowhere_once_its_change_has_ended(tmp_path: Path, person: str, line: str) -> None:
    company = await live(tmp_path)
    release = await raised(company)
    await company.run(person, line)
    ended = await promotions(company, release)
    assert set(ended) == {"uat", "production"}
    assert set(ended.values()) <= {"Rejected", "Aborted"}
    for name in ended:
        await company.delete("Promotion", f"{release}-{name}")
    await company.until("2027-02-17")
    assert await promotions(company, release) == {}


async def test_the_hold_of_a_change_stops_the_tests_that_it_has_set_off(tmp_path: Path) -> None:
    company = await live(tmp_path)
    release = await raised(company)
    await company.run("jo", f"change hold {release}-production --reason unsure")
    await company.until("2027-02-16")
    assert await company.gate(f"{release}-uat", "Hold") == "ChangeHeld"
    await company.run("jo", f"change unhold {release}-production")
    assert await company.running("uat") == {"app": "1.1.0"}


async def test_whoever_sets_off_a_promotion_by_an_edit_does_not_sign_off(tmp_path: Path) -> None:
    company = await live(tmp_path)
    release = await company.build("payments", "1.1.0")
    await company.run("system:serviceaccount:payments:ci", f"change new --release {release} --env production {NORMAL}")
    await company.run("jo", f"change hold {release}-production --reason unsure")
    await company.run("bea", f"change unhold {release}-production")
    await company.run("rita", f"change submit {release}-production")
    assert "bea" in (await company.raw("Promotion", f"{release}-uat"))["spec"]["follows"]["raisedBy"]


async def test_an_abort_lasts_beyond_its_promotion_and_until_another_change(tmp_path: Path) -> None:
    company = await live(tmp_path)
    release = await raised(company)
    await company.run("jo", f"abort {release}-production")
    await company.delete("Promotion", f"{release}-production")
    await company.restart()
    await company.advance(hours=1)
    assert await promotions(company, release) == {"uat": "Waiting"}

    await company.run("rita", f"change cancel {release}-production --reason later")
    await company.advance(hours=1)
    await company.ask("chg-2", release, "HelmRollback")
    assert await promotions(company, release) == {"uat": "Rejected", "uat-2": "Waiting", "production": "Waiting"}


async def test_neither_release_of_a_rollback_is_promoted_by_a_new_change(tmp_path: Path) -> None:
    company = await live(tmp_path)
    release = await in_uat(company)
    await company.accept(release, "business")
    await company.approve(f"{release}-production", "carl")
    await company.approve(f"{release}-production", "cora")
    await company.until("2027-02-23")
    await company.ask("back", "payments-1.0.0", "HelmRollback")
    await company.run("jo", "change cancel back --reason unneeded")
    await company.run("jo", "rollback payments --env production --reason broken")
    await company.ask("again", release, "HelmRollback")
    assert await company.running("production") == {"app": "1.0.0"}
    assert await promotions(company, "payments-1.0.0") == dict.fromkeys(
        ("uat", "production", "production-rollback"), "Succeeded"
    )
    assert set(await promotions(company, release)) == {"uat", "production"}


async def test_a_fix_displaces_the_candidate_only_when_somebody_promotes_it(tmp_path: Path) -> None:
    company = await live(tmp_path)
    await in_uat(company)
    fix = await company.build("payments", "1.0.1", **HOTFIX)
    await company.run("jo", f"change new --release {fix} --env production --hotfix PAY-7 {NORMAL}")
    await company.run("carl", f"approve {fix}-production --role cab --yes")
    for environment in ("system-test", "uat"):
        assert await company.running(environment) == {"app": "1.1.0"}
        assert await company.gate(f"{fix}-{environment}", "Concurrency") == "WouldDisplace"
        command = f"promote {fix} --env {environment}"
        assert command in company.read("why", f"{fix}-{environment}").stdout
        assert "confirmed" in await company.run("jo", command)
        assert await company.running(environment) == {"app": "1.0.1"}
        if environment == "system-test":
            await company.run("quinn", f"sign-off {fix}-system-test --role qa --yes")


async def test_an_emergency_or_a_promotion_from_git_takes_the_place_of_the_automatic_one(tmp_path: Path) -> None:
    company = await live(tmp_path)
    release = await raised(company)
    await company.promote(release, "uat", name=f"{release}-uat-from-git")
    await company.run("jo", f"emergency deploy {release} --env production --incident INC-1 --name inc-1")
    assert await company.phase(f"{release}-uat") == "Superseded"
    assert await company.phase(f"{release}-production") == "Waiting"
    await company.run("erin", "approve inc-1 --role ecab --yes")
    assert await company.running("production") == {"app": "1.1.0"}
    assert await company.phase(f"{release}-production") == "Superseded"


async def test_nothing_follows_a_draft_or_enters_an_environment_with_named_promoters(tmp_path: Path) -> None:
    company = await live(tmp_path)
    namespaces = company.cluster.namespaces
    namespaces["payments"] = replace(namespaces["payments"], restricted=frozenset({"production"}))
    release = await company.build("payments", "1.1.0")
    await company.run("system:serviceaccount:payments:ci", f"change new --release {release} --env production {NORMAL}")
    assert await promotions(company, release) == {}
    await company.run("rita", f"change submit {release}-production")
    assert await promotions(company, release) == {"uat": "Waiting"}
    assert "rita" in (await company.raw("Promotion", f"{release}-uat"))["spec"]["follows"]["raisedBy"]


async def test_advice_asks_for_the_change_instead_of_promotions(tmp_path: Path) -> None:
    company = await live(tmp_path)
    release = await company.build("payments", "1.1.0")
    await company.sign_off(f"{release}-system-test", "quinn", "qa")
    await company.settle()
    for line in (f"why {release}", f"plan {release} --env production"):
        advice = await company.run("jo", line)
        assert f"change new --release {release} --env production" in advice
        assert f"promote {release}" not in advice
