"""What a release would undo, under few rules: with a Git server, in a bulk change, and over many fixes."""

from typing import Any

import pytest

from lockflight.api.fixes import MAX_FIXED_VALUES
from tests.workflow.played_once import played_once
from tests.workflow.reviews import GitWorld
from tests.workflow.terminal import run_as
from tests.workflow.world import PRODUCTION, ROOT, FakeWorld

BOARD = {"normal": {"approvals": [{"role": "cab", "count": 1}]}}
RULES = PRODUCTION | {"promotesFrom": [], "changeControl": BOARD | {"emergency": {"approvals": [{"role": "ecab"}]}}}


async def deploy(fake: FakeWorld, release: str, *, is_emergency: bool = False, **spec: Any) -> str:
    """Raise its change, approve it, and promote it, a minute after what came before. Returns the promotion."""
    await fake.advance(minutes=1)
    await (fake.emergency if is_emergency else fake.change)(f"chg-{release}", release, "Manual")
    await fake.settle()
    await fake.approve(f"chg-{release}", "erin" if is_emergency else "alice", role="ecab" if is_emergency else "cab")
    promotion = await fake.promote(release, "production", **spec)
    await fake.settle()
    return promotion


async def live(fake: FakeWorld, release: str, **options: Any) -> None:
    promotion = await deploy(fake, release, **options)
    assert await fake.phase(promotion) == "Succeeded", (await fake.status("Promotion", promotion))["waitsFor"]


@played_once
async def configured(fake: FakeWorld, number: int, **values: Any) -> str:
    spec = {"type": "Config", "basedOn": {"name": "payments-1.0.0"}, "values": {"app": {"greeting": "1.0.0", **values}}}
    await live(fake, name := await fake.release(f"1.0.0+cfg.{number}", name=f"cfg-{number}", **spec))
    return name


async def undone(fake: FakeWorld, release: str) -> list[str]:
    await fake.change(f"chg-{release}", release, "Manual")
    await fake.settle()
    return [each["fix"] for each in (await fake.status("ChangeRequest", f"chg-{release}")).get("undoes", ())]


@pytest.fixture
@played_once
async def running(fake: FakeWorld) -> FakeWorld:
    await fake.environment("production", RULES)
    await live(fake, await fake.release("1.0.0"))
    return fake


@pytest.mark.parametrize(
    ("fixed_commit", "expected"),
    [("earlier", []), ("later", ["payments-1.0.1"]), ("running", ["payments-1.0.1"])],
    ids=["a commit that it has", "a commit that it lacks", "a rebuild of what ran"],
)
async def test_a_git_server_can_show_that_an_older_build_has_the_fix(
    fake: FakeWorld, fixed_commit: str, expected: list[str]
) -> None:
    git = GitWorld(fake)
    await fake.environment("production", RULES | {"entry": git.entry()})

    async def go_live(release: str, **options: Any) -> None:
        promotion = await deploy(fake, release, **options)
        await git.settle()
        assert await fake.phase(promotion) == "Succeeded", (await fake.status("Promotion", promotion))["waitsFor"]

    commits = {"running": git.repository.change()}
    first = await git.release("1.0.0")
    await git.settle()
    await go_live(first)
    commits["earlier"] = git.repository.change()
    candidate = await git.release("1.1.0", git.repository.change())
    commits["later"] = git.repository.change()
    await fake.advance(minutes=1)
    fix = await git.release("1.0.1", commits[fixed_commit])
    await git.settle()
    await go_live(fix, is_emergency=True)
    assert await undone(fake, candidate) == expected


async def test_a_new_number_for_old_content_is_no_later_build(running: FakeWorld) -> None:
    await running.release("1.1.0")
    await running.advance(minutes=1)
    await live(running, await running.release("1.0.1"), is_emergency=True)
    assert await undone(running, await running.release("1.2.0")) == []
    relabeled = await running.release("1.3.0", values={"app": {"greeting": "1.1.0"}})
    assert await undone(running, relabeled) == ["payments-1.0.1"]


async def test_a_value_is_free_once_a_regular_release_has_kept_it_until_that_is_rolled_back(running: FakeWorld) -> None:
    fix = await configured(running, 1, instant=False)
    await live(running, await running.release("1.1.0", values={"app": {"instant": False}}))
    later = await running.release("1.2.0")
    assert await undone(running, later) == []

    await running.promote(fix, "production", name="back", action="Rollback")
    await running.emergency("inc", fix, "Manual")
    await running.settle()
    await running.approve("inc", "erin", role="ecab")
    await running.settle()
    assert await running.phase("back") == "Succeeded"
    undoes = (await running.status("ChangeRequest", f"chg-{later}"))["undoes"]
    assert [each["fix"] for each in undoes if each["route"] != "Rollback"] == [fix]


async def test_the_record_keeps_what_can_be_undone_and_does_not_grow(running: FakeWorld) -> None:
    await configured(running, 1, instant=False)
    for number in range(2, 8):
        await configured(running, number, instant=False, timeout=number)
    (record,) = (await running.status("Environment", "production"))["fixes"]
    assert [each["release"] for each in record["fixes"]] == ["cfg-1", "cfg-5", "cfg-6", "cfg-7"]
    assert await undone(running, await running.release("1.1.0", values={"app": {"timeout": 7}})) == ["cfg-1"]


async def test_a_value_that_two_fixes_have_changed_does_not_return_to_what_it_was_at_first(running: FakeWorld) -> None:
    await configured(running, 1, timeout=30)
    last = await configured(running, 2, timeout=60)
    assert await undone(running, await running.release("1.1.0")) == [last]
    assert await undone(running, await running.release("1.2.0", values={"app": {"timeout": 45}})) == []


async def test_more_values_than_fit_are_compared_as_a_whole(running: FakeWorld) -> None:
    limits = {f"limit{number}": number for number in range(MAX_FIXED_VALUES + 1)}
    fix = await configured(running, 1, limits=limits)
    assert await undone(running, await running.release("1.1.0", values={"app": {"limits": limits}})) == []
    assert await undone(running, await running.release("1.2.0")) == [fix]


async def test_a_value_that_the_environment_sets_is_not_lost(running: FakeWorld) -> None:
    await configured(running, 1, instant=False)
    await running.edit("Environment", "production", values={"instant": False})
    assert await undone(running, await running.release("1.1.0")) == []


async def test_a_bulk_change_names_the_fix_with_its_stack(running: FakeWorld) -> None:
    await configured(running, 1, instant=False)
    release = await running.release("1.1.0")
    spec = {
        "type": "Normal",
        "title": "A library",
        "reason": "It is old.",
        "releases": [{"stack": "payments", "name": release}],
        "environments": ["production"],
        "risk": {"assessment": "small"},
        "impact": {"security": "none"},
        "rollbackPlan": {"strategy": "HelmRollback"},
    }
    metadata = {"name": "all", "namespace": ROOT, "annotations": {"lockflight.dev/creator": "sam"}}
    running.cluster.put({"kind": "ChangeRequest", "metadata": metadata, "spec": spec})
    promotion = await running.promote(release, "production")

    async def accept(fix: str) -> None:
        await running.settle()
        raw = running.cluster.raw("ChangeRequest", ROOT, "all")
        entry = {"role": "cab", "decision": "Approved", "by": "alice", "generation": 1, "acceptsLossOf": [fix]}
        approvals = [*raw["status"].get("approvals", ()), entry | {"planDigest": raw["status"]["planDigest"]}]
        running.cluster.put({**raw, "status": {**raw["status"], "approvals": approvals}})
        await running.settle()

    await accept("cfg-1")
    assert await running.gate(promotion, "Version") == "FixNotIncluded"
    assert "payments/cfg-1" in running.cluster.raw("ChangeRequest", ROOT, "all")["status"]["howToAcceptLoss"]
    await accept("payments/cfg-1")
    assert await running.phase(promotion) == "Succeeded"


async def test_a_fix_follows_its_service_through_a_rename(running: FakeWorld) -> None:
    fix = await configured(running, 1, instant=False)
    await running.edit("Environment", "production", target={"namespaces": {"shop": "payments-production"}})
    handover = {"action": "Remove", "removal": {"keepRunning": True}}
    await running.change("leave", fix, "Manual", **handover)
    await running.settle()
    await running.approve("leave", "alice")
    await running.promote(fix, "production", name="leave", **handover)
    await running.settle()
    assert await running.phase("leave") == "Succeeded"

    async def shop(version: str, **values: Any) -> str:
        part = {"name": "app", "chart": running.chart(), "values": {"greeting": version, **values}}
        components = [part | {"releaseName": "payments-app"}]
        return await running.release(version, name=f"shop-{version}", application="shop", components=components)

    await running.advance(minutes=1)
    early = await shop("1.2.0")
    assert await undone(running, early) == [fix]
    await running.advance(minutes=1)
    await live(running, await shop("1.1.0", instant=False))
    assert [each["application"] for each in (await running.status("Environment", "production"))["fixes"]] == ["shop"]
    assert [each["fix"] for each in (await running.status("ChangeRequest", f"chg-{early}"))["undoes"]] == [fix]


async def test_a_rollback_that_was_approved_before_a_fix_needs_its_loss_accepted(running: FakeWorld) -> None:
    await live(running, await running.release("1.1.0"))
    await running.change("back", "payments-1.0.0", "Manual")
    await running.settle()
    await running.approve("back")
    fix = await running.release("1.1.1", type="Hotfix", basedOn={"name": "payments-1.1.0"})
    await live(running, fix, is_emergency=True)

    await running.promote(
        "payments-1.0.0", "production", name="back", action="Rollback", changeRequestRef={"name": "back"}
    )
    await running.settle()
    assert await running.gate("back", "RollbackPlan") == "FixNotIncluded"
    await running.delete("Promotion", "back")
    await running.settle()
    assert f"undoes emergency fix {fix}" in (await run_as(running, "jo", ["why", "back"], running.stack)).output
    await running.promote(
        "payments-1.0.0", "production", action="Rollback", changeRequestRef={"name": "back"}, name="again"
    )

    assert (await run_as(running, "alice", ["approve", "back", "--accept-loss", fix], running.stack)).exit_code == 0
    await running.settle()
    assert await running.running("production") == {"app": "1.0.0"}
