"""entry.reviews with several clusters, tickets, bulk changes, governance, and backups; and the connector's pace."""

import asyncio
from dataclasses import replace
from datetime import timedelta

import pytest

from lockflight.api.auditrecord import AuditAction
from lockflight.policy.audit.backup.orders import OrderState
from lockflight.ports.git_servers import RateLimitError, Repository
from tests.fakes.git_server import FakeGitServer
from tests.waiting import MAX_WAIT
from tests.workflow.changes import test_bulk
from tests.workflow.hubs import ENVIRONMENTS, Hub
from tests.workflow.promotions import test_waves
from tests.workflow.reviews import SERVER, GitWorld
from tests.workflow.rules.test_governance import BASE, HERE, _decide, _stack, _state_in_audit
from tests.workflow.supply_chain.test_reviews import DOWN, deploy, outcome, recorded, state
from tests.workflow.targets.test_clusters import connect
from tests.workflow.tickets import TICKETED, Connector
from tests.workflow.world import INTEGRATION, PRODUCTION, FakeWorld


async def test_each_cluster_is_judged_from_what_it_runs(fake: FakeWorld) -> None:
    git = GitWorld(fake)
    await test_waves.regions(fake, entry=git.entry())
    first = git.repository.change()
    await deploy(git, await git.release("1.0.0"), "Uninstall")
    await git.retry(timedelta(hours=3))
    release = await git.release("1.1.0", git.repository.push("main", "dana"))
    assert await deploy(git, release) == "ReviewMissing"
    await git.waive(release, first)
    await git.retry()
    assert test_waves.versions(fake) == {"eu": "1.1.0", "us": "1.0.0"}

    await fake.attest(release, "pull-request", "Withdrawn", "walter")
    await git.retry(timedelta(hours=3))
    assert await state(git, f"{release}-production") == "ReviewMissing"
    await git.waive(release, first)
    await git.retry()
    assert test_waves.versions(fake) == {"eu": "1.1.0", "us": "1.1.0"}
    assert (recorded(git).since, recorded(git).commits) == (first, 1)


async def test_an_author_cannot_approve_in_a_ticket(fake: FakeWorld) -> None:
    git, connector = GitWorld(fake), Connector(fake)
    await connector.install()
    await fake.environment("production", TICKETED | {"entry": git.entry()})
    release = await git.release("1.0.0", git.repository.change(by="alice"))
    await fake.change("chg-1", release)
    promotion = await fake.promote(release, "production")
    await fake.settle()
    await connector.approve()
    await git.settle()
    assert await fake.gate(promotion, "ChangeControl") == "ApprovalsMissing"
    assert "an author of the release's commits" in await git.message(promotion, "ChangeControl")


async def test_nor_a_bulk_change(fake: FakeWorld) -> None:
    git = GitWorld(fake)
    await fake.environment("production", PRODUCTION | {"entry": git.entry()})
    await git.release("1.0.1", git.repository.change(by="alice"))
    test_bulk.raised(fake, "payments")
    test_bulk.promote(fake, "payments")
    await fake.settle()
    await test_bulk.approve(fake, "alice")
    await git.retry()
    assert await state(git, "go") == "ApprovalsMissing"
    await test_bulk.approve(fake, "bob")
    await git.retry()
    assert await state(git, "go") == "Succeeded"


async def test_a_hotfix_replaces_a_later_release_in_a_lower_tier(fake: FakeWorld) -> None:
    git = GitWorld(fake)
    rules = {"entry": git.entry(branches=["main", "hotfix"])}
    await fake.environment("uat", {"tier": "UAT", "promotesFrom": [], **rules})
    await fake.environment("production", PRODUCTION | {"promotesFrom": ["uat"]})
    base = git.repository.branches["hotfix"] = git.repository.change()
    first = await git.release("1.0.0")
    assert await outcome(git, first, "uat") == "AwaitingSignOff"
    await fake.sign_off(f"{first}-uat", "bea")
    assert await deploy(git, first, "Uninstall") == "Succeeded"
    assert await outcome(git, await git.release("1.1.0", git.repository.change()), "uat") == "AwaitingSignOff"

    hotfix = {"type": "Hotfix", "basedOn": {"name": first}, "source": {"branch": "hotfix"}}
    fix = await git.release("1.0.1", git.repository.change(base="hotfix"), **hotfix)
    await outcome(git, fix, "uat")
    dropped = " ".join(commit[:12] for commit in git.repository.added(base))
    assert f"it drops commits {dropped}; 2 commits in 1 pull request since" in await git.message(f"{fix}-uat")


@pytest.mark.parametrize("merges_back", [False, True])
async def test_develop_and_main_may_take_turns(fake: FakeWorld, merges_back: bool) -> None:
    git = GitWorld(fake)
    repository = git.repository
    await fake.environment("integration", INTEGRATION | {"entry": git.entry(branches=["main", "develop"])})
    repository.branches["develop"] = repository.first

    def merge(branch: str, base: str) -> str:
        repository.review(number := repository.open(branch, "dana", base), "rita")
        return repository.merge(number)

    for minor in range(3):
        on_develop = await git.release(
            f"1.{minor}.0-dev", repository.change(base="develop"), source={"branch": "develop"}
        )
        assert await outcome(git, on_develop) == "Succeeded"
        assert await outcome(git, await git.release(f"1.{minor}.0", merge("develop", "main"))) == "Succeeded"
        if merges_back:
            merge("main", "develop")
    repository.move("main", repository.branches["develop"], "dana")
    assert await outcome(git, await git.release("2.0.0", repository.change())) == (
        "Succeeded" if merges_back else "HistoryDiverged"
    )


async def test_other_git_servers_are_recorded_and_need_approval(fake: FakeWorld) -> None:
    promotion = await _stack(fake)
    _decide(fake, BASE, "ann", "ben")
    await fake.settle()
    assert "GitServers" not in [each.spec.subject.kind for each in fake.records()]
    fake.process = fake.start()
    fake.process.deps.options = replace(fake.process.deps.options, git_servers=(SERVER,))
    await fake.watch()
    fake.process.listen()
    await fake.settle()
    _decide(fake, HERE, "ann", "ben")
    await fake.settle()
    assert await fake.gate(promotion, "Rules") == "RuleApprovalsMissing"
    assert _state_in_audit(fake, BASE[2]).startswith("not approved")
    (record,) = [each for each in fake.records() if each.spec.subject.kind == "GitServers"]
    assert record.spec.facts["spec"] == {"servers": ["git.example Gitea"]}

    _decide(fake, BASE, "ann", "ben")
    await fake.settle()
    assert await fake.phase(promotion) == "Succeeded"


async def test_a_restored_hub_keeps_its_readings() -> None:
    old = Hub()
    git = GitWorld(old)
    await connect(old)
    await old.install()
    await old.edit("Environment", "production", entry=git.entry())
    release = await git.release("1.0.0", git.repository.change(by="alice"))
    await git.settle()
    await outcome(git, release, "uat")
    await old.sign_off(f"{release}-uat", "carol")
    await old.advance(minutes=1)
    await old.back_up()

    new = git.world = await old.lose()
    await new.create("Environment", "production", ENVIRONMENTS["production"] | {"entry": git.entry()})
    assert (answer := await new.restore()).state is OrderState.DONE, answer.message
    await new.resume()
    git.sources, git.server.error = git.start(), DOWN
    assert await deploy(git, release, "Uninstall") == "Succeeded"
    assert await new.findings() == []
    assert recorded(git).readings == tuple(each.spec.facts["digest"] for each in new.records(AuditAction.SOURCE_READ))


# The connector


class SlowServer(FakeGitServer):
    """Never answers about bank/payments."""

    async def repository(self, path: str) -> Repository:
        if path == "bank/payments":
            await asyncio.Event().wait()
        return await super().repository(path)


async def test_a_slow_repository_does_not_delay_another(fake: FakeWorld) -> None:
    git = GitWorld(fake, SlowServer())
    ledger, url = git.server.create("bank/ledger"), "https://git.example/bank/ledger"
    await fake.environment(
        "integration", INTEGRATION | {"entry": git.entry(repositories=[*git.entry()["repositories"], url])}
    )
    await git.release("1.0.0")
    await git.release("2.0.0", ledger.first, name="z-ledger", application="z-ledger", source={"repository": url})
    await fake.settle()
    git.watch()
    running = asyncio.create_task(git.sources.run())
    try:
        async with asyncio.timeout(MAX_WAIT):
            while "source" not in await fake.status("Release", "z-ledger"):  # noqa: ASYNC110 - it yields
                await asyncio.sleep(0)
    finally:
        running.cancel()
        await asyncio.wait([running])
    assert "source" not in await fake.status("Release", "payments-1.0.0")


async def test_nothing_is_asked_until_a_rate_limit_ends(fake: FakeWorld) -> None:
    git = GitWorld(fake)
    await fake.environment("integration", INTEGRATION | {"entry": git.entry()})
    hour = timedelta(hours=1)
    git.server.error = RateLimitError("git.example limits the rate", hour, fake.clock.now() + hour)
    await git.release("1.0.0", git.repository.change())
    release = await git.release("1.1.0", git.repository.change())
    await outcome(git, release)
    git.server.error = None
    await git.retry(timedelta(minutes=50))
    assert "git.example limits the rate" in await git.message(f"{release}-integration", "Source")
    assert git.server.calls == 1
    await git.retry(timedelta(minutes=11))
    assert await state(git, f"{release}-integration") == "Succeeded"
