"""A rollback says what becomes of the environment's values, and can ask for others."""

import pytest

from lockflight.ports.helm import HelmJob, Rendered
from tests.fakes.helm import rendering
from tests.workflow.terminal import run_as
from tests.workflow.world import PRODUCTION, FakeWorld

ROLLBACK = "payments-1.0.0-production-rollback"
NAMED = "brings back the earlier secret values of /password"
KEPT = "keeps the secret values that run now"


def with_login(job: HelmJob) -> Rendered:
    data = {"password": job.values["password"]}
    secret = {"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "login"}, "stringData": data}
    return Rendered((*rendering(job).objects, secret))


def store(fake: FakeWorld, password: str) -> None:
    fake.cluster.configs["Secret", fake.stack, "db", "values.yaml"] = f"password: {password}".encode()


def live(fake: FakeWorld) -> tuple[str, str]:
    values = fake.helm.deployed(fake.target("production"), "payments-app").values
    return values["greeting"], values["password"]


async def jo(fake: FakeWorld, line: str, exit_code: int = 0) -> str:
    result = await run_as(fake, "jo", line.split(), fake.stack)
    assert result.exit_code == exit_code, result.output
    await fake.settle()
    return result.output


async def deploy(fake: FakeWorld, release: str, change: str, strategy: str = "HelmRollback") -> None:
    await fake.change(change, release, strategy)
    await fake.promote(release, "production", name=change, changeRequestRef={"name": change})
    await fake.settle()
    await fake.approve(change)
    await fake.advance(minutes=1)
    assert await fake.phase(change) == "Succeeded"


@pytest.fixture
async def rotated(fake: FakeWorld) -> FakeWorld:
    """The password was rotated, and has gone live with 1.1.0."""
    fake.helm._render = with_login
    store(fake, "revoked-one")
    emergency = {"approvals": [{"role": "ecab"}], "ratify": {"approvals": [{"role": "cab"}]}}
    rules = {"changeControl": PRODUCTION["changeControl"] | {"emergency": emergency}}
    await fake.environment("production", {**PRODUCTION, **rules, "valuesFrom": [{"kind": "Secret", "name": "db"}]})
    await deploy(fake, await fake.release("1.0.0"), "chg-1", "Uninstall")
    store(fake, "current-one")
    await deploy(fake, await fake.release("1.1.0"), "chg-2")
    return fake


async def test_the_command_can_ask_for_the_earlier_ones_and_the_record_says_so(rotated: FakeWorld) -> None:
    assert "either" in await jo(rotated, "rollback payments --env production --earlier-secrets --current-values", 2)
    assert NAMED in await jo(rotated, "rollback payments --env production --earlier-secrets")
    assert live(rotated) == ("1.0.0", "revoked-one")
    await rotated.advance(minutes=1)
    assert f"{NAMED}, as requested" in " ".join((await jo(rotated, "report change chg-2")).split())


async def test_an_emergency_tells_its_approver_of_the_earlier_ones(rotated: FakeWorld) -> None:
    await jo(rotated, "emergency rollback --env production --incident INC-1 --name inc --earlier-secrets")
    shown = await run_as(rotated, "erin", ["approve", "inc", "--role", "ecab"], rotated.stack)
    assert NAMED in " ".join(shown.output.split())
    await rotated.settle()
    assert live(rotated) == ("1.0.0", "revoked-one")


async def test_the_command_and_the_result_say_that_they_stay_and_nothing_shows_them(rotated: FakeWorld) -> None:
    said = await jo(rotated, "rollback payments --env production")
    assert KEPT in said
    assert "--earlier-secrets" in said
    assert live(rotated) == ("1.0.0", "current-one")
    assert KEPT in await rotated.succeeded_message(ROLLBACK)
    assert "into the Secret" in await jo(rotated, "rollback payments --env production --earlier-secrets", 1)
    assert "-one" not in said + str(rotated.cluster.all_raw())
    assert "to deploy today's" in await jo(
        rotated, "rollback payments --env production --to payments-1.0.0 --current-values --change chg-2", 1
    )


async def test_the_change_covers_a_rollback_that_keeps_the_values_which_run(rotated: FakeWorld) -> None:
    assert NAMED not in await jo(rotated, "rollback payments --env production --current-values")
    assert live(rotated) == ("1.0.0", "current-one")
    assert NAMED not in await rotated.succeeded_message(ROLLBACK)
    await rotated.advance(minutes=1)
    assert not (await rotated.status("Environment", "production")).get("configuration")


async def test_values_that_nobody_has_approved_do_not_slip_in_with_a_rollback(rotated: FakeWorld) -> None:
    store(rotated, "unapproved-one")
    spec = {"action": "Rollback", "currentValues": True, "changeRequestRef": {"name": "chg-2"}}
    await rotated.promote("payments-1.0.0", "production", name="from-git", **spec)
    await rotated.advance(minutes=1)
    assert live(rotated) == ("1.1.0", "current-one")
    assert "does not cover today's values" in str(await rotated.status("Promotion", "from-git"))

    await rotated.delete("Promotion", "from-git")
    line = "rollback payments --env production --current-values"
    assert "--reason and --assessment" in await jo(rotated, line, 1)
    await jo(rotated, f"{line} --reason Broken --assessment Small")
    await rotated.approve("payments-1.0.0-production-back")
    await rotated.settle()
    assert live(rotated) == ("1.0.0", "unapproved-one")


async def test_approvers_of_a_rollback_are_told(rotated: FakeWorld) -> None:
    await rotated.advance(days=2)
    await jo(rotated, "rollback payments --env production --reason Broken --assessment Small")
    (plan,) = (await rotated.status("ChangeRequest", "payments-1.0.0-production-back"))["plans"]
    assert plan["rollback"]["secrets"] == "Kept"
    for option in ("--current-values", "--earlier-secrets"):
        assert "abort" in await jo(rotated, f"rollback payments --env production {option}", 1)


async def test_an_emergency_can_keep_them(rotated: FakeWorld) -> None:
    await jo(rotated, "emergency rollback --env production --incident INC-1 --name inc --current-values")
    await rotated.approve("inc", "erin", role="ecab")
    await rotated.settle()
    assert live(rotated) == ("1.0.0", "current-one")


async def test_the_rollback_of_new_values_cannot_keep_them(rotated: FakeWorld) -> None:
    store(rotated, "third-one")
    await deploy(rotated, "payments-1.1.0", "chg-3")
    assert "only restores the values" in await jo(rotated, "rollback payments --env production --current-values", 1)
    spec = {"action": "Rollback", "currentValues": True, "changeRequestRef": {"name": "chg-3"}}
    await rotated.promote("payments-1.1.0", "production", name="from-git", **spec)
    await rotated.settle()
    assert await rotated.phase("from-git") != "Succeeded"
