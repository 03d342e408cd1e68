"""Developers see promotions as deployments in GitHub and GitLab."""

import asyncio
from datetime import timedelta

import pytest
from aiohttp import web

from lockflight.adapters.git_servers import deployment_log
from lockflight.api.git_servers import GitServerEntry
from lockflight.api.kinds import BY_NAME
from lockflight.connector.git_deployments import FIRST_PAUSE, GitDeployments
from lockflight.connector.git_logins import GitLogins
from tests.fakes.git_stand_ins import STAND_INS, TOKEN
from tests.workflow.promotions.test_waves import APP, regions
from tests.workflow.world import INTEGRATION, PRODUCTION, ROOT

URL = "https://git.example/bank/payments"
ENTRY = {"entry": {"repositories": [URL]}}
TARGET = "integration/payments/payments"
WORDS = {"in_progress": "running", "failure": "failed", "error": "canceled"}
only_github = pytest.mark.parametrize("rig", ["GitHub"], indirect=True)
only_gitlab = pytest.mark.parametrize("rig", ["GitLab"], indirect=True)


class Rig:
    def __init__(self, world, server):
        self.world, self.server, self.repository = world, server, server.git.create()
        self.restart()

    def restart(self):
        async def read_secret(name):
            return {"token": TOKEN.encode() if name == "writer" else b"reader"}

        names = {"secret_name": "reader", "deployments_secret_name": "writer"}
        entries = [GitServerEntry(host="git.example", type=self.server.product, **names)]
        clock = self.world.clock
        logins = GitLogins(
            entries, read_secret, lambda _, secret, __: deployment_log(self.server.connect(secret)), clock
        )
        self.connector = GitDeployments(self.world.cluster, ROOT, logins, clock, "https://lockflight.example/")

    async def release(self, version, **source):
        commit = self.repository.push("main", "dana")
        self.repository.tag(f"v{version}", commit)
        claims = {"repository": URL, "revision": commit, "branch": "main", "tag": f"v{version}", **source}
        return await self.world.release(version, source=claims), commit

    async def deploy(self, version, environment="integration", **source):
        await self.world.advance(minutes=1)
        release, commit = await self.release(version, **source)
        if environment == "production":
            await self.world.change(f"chg-{version}", release, "Uninstall" if version == "1.0.0" else "HelmRollback")
        await self.world.promote(release, environment)
        await self.world.settle()
        if environment == "production":
            await self.world.approve(f"chg-{version}")
            await self.world.advance(seconds=10)
        return commit

    async def shown(self):
        """After the connector has seen all promotions, and has done what is due."""
        cluster = self.world.cluster
        for each in (each for each in cluster.everything() if each.kind == "Promotion"):
            self.connector.put(
                BY_NAME["Promotion"], cluster.raw("Promotion", each.metadata.namespace, each.metadata.name)
            )
        while await self.connector.step():
            pass
        return [(name, commit, WORDS.get(state, state)) for name, commit, state in self.server.shown()]

    @property
    def replaced(self):
        return "inactive" if self.server.product == "GitHub" else "success"


@pytest.fixture(params=STAND_INS)
async def rig(request, fake):
    async with STAND_INS[request.param](fake.clock) as server:
        await fake.environment("integration", INTEGRATION | ENTRY)
        yield Rig(fake, server)


async def test_each_change_of_state_is_written_once_also_across_restarts(rig, fake):
    release, commit = await rig.release("1.0.0")
    await fake.promote(release, "integration")
    await fake.until_hanging()
    for _ in range(2):
        assert await rig.shown() == [(TARGET, commit, "running")]
        rig.restart()
    fake.may_continue.set()
    await asyncio.wait_for(fake.task, 60)
    for _ in range(2):
        rig.restart()
        assert await rig.shown() == [(TARGET, commit, "success")]
    assert len(rig.server.writes) == (3 if rig.server.product == "GitHub" else 2)
    requests = len(rig.server.exchanges)
    await rig.shown()
    assert len(rig.server.exchanges) == requests


async def test_a_failure_a_rollback_and_a_config_release(rig, fake):
    first = await rig.deploy("1.0.0")
    fake.helm.fail(APP)
    failed, second = await rig.deploy("1.1.0"), await rig.deploy("1.2.0")
    await rig.shown()
    await fake.advance(minutes=1)
    await fake.promote("payments-1.0.0", "integration", name="back", action="Rollback")
    await fake.settle()
    await rig.shown()
    await fake.advance(minutes=1)
    config = await fake.release(
        "1.2.0+cfg.1", name="config", type="Config", basedOn={"name": "payments-1.2.0"}, source={}
    )
    promotion = await fake.promote(config, "integration")
    await fake.settle()
    assert await fake.phase(promotion) == "Succeeded", await fake.succeeded_message(promotion)
    expected = [
        (first, rig.replaced),
        (failed, "failed"),
        (second, rig.replaced),
        (first, rig.replaced),
        (second, "success"),
    ]
    for _ in range(2):
        assert [row[1:] for row in await rig.shown()] == expected
        rig.restart()


async def test_each_cluster_has_a_deployment_and_production_ends_the_one_before(rig, fake):
    await fake.delete("Environment", "integration")
    await regions(fake, PRODUCTION | ENTRY)
    # That step may have replaced the cluster with a copy.
    rig.restart()
    eu, us = (f"production/payments/payments/{cluster}" for cluster in ("eu", "us"))
    first = await rig.deploy("1.0.0", "production")
    assert await rig.shown() == [(eu, first, "success")]
    await fake.advance(hours=2)
    await rig.shown()
    second = await rig.deploy("1.1.0", "production")
    await rig.shown()
    fake.helm.fail(APP)
    await fake.advance(hours=2)
    expected = [(eu, first, rig.replaced), (us, first, "success"), (eu, second, "success"), (us, second, "failed")]
    assert await rig.shown() == expected


async def test_old_promotions_only_end_what_is_still_running(rig, fake):
    await rig.deploy("1.0.0")
    await fake.advance(days=2)
    assert (await rig.shown(), rig.server.exchanges) == ([], [])
    await rig.deploy("1.1.0")
    await fake.advance(hours=2)
    release, commit = await rig.release("1.2.0")
    await fake.promote(release, "integration")
    await fake.until_hanging()
    assert await rig.shown() == [(TARGET, commit, "running")]
    fake.may_continue.set()
    await asyncio.wait_for(fake.task, 60)
    await fake.advance(hours=5)
    rig.restart()
    assert await rig.shown() == [(TARGET, commit, "success")]


@only_github
async def test_only_repositories_of_the_rules_are_written_to(rig, fake):
    await fake.environment("integration", INTEGRATION)
    await rig.deploy("1.0.0")
    assert await fake.phase("payments-1.0.0-integration") == "Succeeded"
    await rig.shown()
    await fake.environment("integration", INTEGRATION | {"entry": {"repositories": [f"{URL}-other"]}})
    rig.restart()
    assert (await rig.shown(), rig.server.exchanges) == ([], [])


async def test_a_lost_answer_makes_no_second_deployment(rig, fake):
    commit = await rig.deploy("1.0.0")
    rig.server.edit = lambda path, content: 1 / 0 if isinstance(content, dict) and "sha" in content else content
    await rig.shown()
    assert (len(rig.server.deployments), rig.connector.failures) == (1, {"git.example": 1})
    rig.server.edit = lambda path, content: content
    fake.clock.advance(FIRST_PAUSE)
    assert (await rig.shown(), len(rig.server.deployments)) == ([(TARGET, commit, "success")], 1)


async def test_after_a_rate_limit_the_order_is_kept(rig, fake):
    first, second = await rig.deploy("1.0.0"), await rig.deploy("1.1.0")
    rig.server.fault = lambda _: web.Response(status=429, headers={"Retry-After": "3600"})
    await rig.shown()
    fake.clock.advance(timedelta(minutes=59))
    assert (await rig.shown(), len(rig.server.exchanges)) == ([], 1)
    rig.server.fault = lambda _: None
    fake.clock.advance(timedelta(minutes=30))
    assert await rig.shown() == [(TARGET, first, rig.replaced), (TARGET, second, "success")]


async def test_a_refused_deployment_neither_stops_nor_overtakes_the_next(rig, fake):
    first = await rig.deploy("1.0.0")
    second = await rig.deploy("1.1.0")
    missing = rig.repository.commits.pop(first)
    assert await rig.shown() == [(TARGET, second, "success")]
    rig.repository.commits[first] = missing
    fake.clock.advance(FIRST_PAUSE)
    assert await rig.shown() == [(TARGET, second, "success")]


@only_github
async def test_github_gets_a_link_and_no_names(rig):
    await rig.deploy("1.0.0")
    await rig.shown()
    assert rig.server.writes[-1].body == {
        "state": "success",
        "description": "Deployment of payments 1.0.0",
        "log_url": "https://lockflight.example/promotions/payments/payments-1.0.0-integration",
    }


@only_gitlab
async def test_gitlab_gets_the_commit_if_the_branch_is_gone(rig):
    commit = await rig.deploy("1.0.0", branch="deleted", tag=None)
    await rig.shown()
    assert [(each["ref"], each["tag"]) for each in rig.server.deployments] == [(commit, False)]
