"""The first visit of the page Trains with 60 services, in a young and in an old installation.

The history is that of ``age``, but it is played and served in memory, so a run needs no cluster.
"""

import asyncio
from collections.abc import Iterator
from datetime import UTC, datetime, timedelta
from functools import partial
from pathlib import Path
from tempfile import TemporaryDirectory

from tests.fakes.kube_api import FakeUser, KubeApi
from tests.unit.web.conftest import kubeconfig_for
from tests.workflow.company import Company
from tests.workflow.process import Process

from bench.age.copies import Copier
from bench.age.history import Age, objects_of_stack
from bench.age.hub import SERVICES, STACKS, TRAIN_INTERVAL
from bench.age.originals import CANDIDATE, MERGED, RUNNING, SHIPPED, TESTED, Object, Originals
from bench.age.retention import retain
from bench.pages import opened, read_completely
from bench.processes import cpu_of
from bench.table import Row
from lockflight.devcluster.operator import NAMESPACE

AGES = (Age(300, retains=True), Age(75_000, per_day=5, retains=True))
_TRAINS_BEFORE = 12


class _Bank(Company):
    def start(self) -> Process:
        process = super().start()
        # Many services take many passes.
        process.settle = partial(process.settle, 5000)
        return process


def measure() -> Iterator[Row]:
    """The rows of the table."""
    with TemporaryDirectory(prefix="lockflight-trains-") as name:
        originals = asyncio.run(_play(Path(name)))
        for age in AGES:
            cpu = asyncio.run(_first_visit(list(_objects(originals, age)), Path(name) / "kubeconfig"))
            yield f"Trains after {age.builds:,} builds: CPU time of the first visit", f"{cpu:.2f} s", "", "", ""


async def _play(folder: Path) -> Originals:
    """The builds that ``bench.age.originals`` plays on a real cluster."""
    began = datetime.now(UTC)
    # A train has left last week, so the next one takes today's builds.
    tuesday = began.date() - timedelta(days=began.weekday() + 6) - _TRAINS_BEFORE * TRAIN_INTERVAL
    teams = [f"{stack}={','.join(SERVICES)}" for stack in STACKS]
    company = _Bank(
        folder, f"{began:%FT%T}", "--first-release", str(tuesday), teams=teams, place=("--time-zone", "UTC")
    )
    await company.settle()
    await company.approve_rules()
    rules = company.cluster.all_raw()
    for version in (TESTED, SHIPPED, MERGED, RUNNING, CANDIDATE):
        release = await company.build(SERVICES[0], version, values={"app": {"greeting": "Hello", "message": version}})
        if version != MERGED:
            await company.run("quinn", f"sign-off {release}-system-test --role qa")
        if version in (SHIPPED, RUNNING):
            await _take_train(company, release)
    played = [
        obj
        for obj in company.cluster.all_raw()
        if STACKS[0] in (obj["metadata"]["namespace"], obj["spec"].get("stack"))
    ]
    return Originals(began.isoformat(), rules, played)


async def _take_train(company: Company, release: str) -> None:
    train, change = company.cluster.raw("Release", STACKS[0], release)["status"]["trains"][0], f"{release}-production"

    async def move_to(date: str, days_later: int = 0) -> None:
        company.clock.move_to(datetime.fromisoformat(train[date]) + timedelta(days=days_later))
        await company.settle()

    await company.run(
        "jo", f"change new --release {release} --env production --assessment Tried --security-impact none"
    )
    await move_to("candidate")
    await company.run("bea", f"sign-off {release}-uat --role business")
    for person in ("carl", "cora"):
        await company.run(person, f"approve {change} --role cab")
    await move_to("production")
    await company.run("rita", f"change review {change} --role release-manager --outcome Successful --summary Fine")
    await move_to("productionUntil", days_later=1)


def _objects(originals: Originals, age: Age) -> Iterator[Object]:
    copier = Copier(originals)
    builds = copier.builds(age.builds // len(STACKS) // len(SERVICES), age.per_day)
    retained = retain(copier, builds, removes_releases=age.retains)
    yield from (
        obj for obj in originals.rules if obj["metadata"]["namespace"] == NAMESPACE and obj["kind"] != "AuditRecord"
    )
    for stack in STACKS:
        yield from objects_of_stack(copier, builds, retained, stack, is_labeled=age.is_labeled)


async def _first_visit(objects: list[Object], kubeconfig: Path) -> float:
    api = KubeApi(*objects, people={"jo-token": FakeUser("jo")})
    async with api.serving():
        await asyncio.to_thread(kubeconfig.write_text, kubeconfig_for(api.url, "jo-token"))
        async with opened(kubeconfig) as (process, browser, base):
            await read_completely(browser, f"{base}/cab")
            before = cpu_of(process.pid)
            async with browser.get(f"{base}/trains", raise_for_status=True) as answer:
                page = await answer.text()
            used = cpu_of(process.pid) - before
    assert page.count(f'<span class="quiet">{CANDIDATE}</span>') == len(STACKS) * len(SERVICES), "rows are missing"
    return used
