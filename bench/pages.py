"""The web pages with 10,000 releases, in front of an API server in memory: are they fast enough for a board meeting?

``lockflight ui`` is a process of its own, so that the memory is its own, too. The API server in memory answers at once.
``approve_together`` measures what a real one adds to the decisions.
"""

import asyncio
import gzip
import os
import re
import sys
from collections.abc import AsyncIterator, Awaitable, Iterable, Iterator, Mapping, Sequence
from contextlib import AsyncExitStack, asynccontextmanager
from datetime import UTC, datetime, timedelta
from http import HTTPStatus
from pathlib import Path
from tempfile import TemporaryDirectory
from time import perf_counter
from typing import Any

import aiohttp
from tests.fakes.kube_api import KubeApi, Manifest
from tests.unit.web.bank import PEOPLE, change, digest, environment, promotion, release
from tests.unit.web.busy_day import gate
from tests.unit.web.conftest import FORM, kubeconfig_for

from bench.processes import cpu_of, memory_of

STACKS, APPLICATIONS, VERSIONS = 200, 10, 5
"""10,000 releases of 2,000 applications."""
TOGETHER = 30
PAGES = 200
ROUNDS = 5
ENVIRONMENTS = {"integration": "Integration", "system-test": "SystemTest", "uat": "UAT", "production": "Production"}

Row = tuple[str, str, str, str, str]


def measure() -> list[Row]:
    """The rows of the table."""
    return asyncio.run(_measure())


def approve_together(kubeconfig: Path, stack: str, plans: Mapping[str, str]) -> Row:
    """Approve changes of a real cluster in one go. ``plans`` are the plan digests by name of the change."""
    return asyncio.run(_approve_together(kubeconfig, stack, plans))


async def _approve_together(kubeconfig: Path, stack: str, plans: Mapping[str, str]) -> Row:
    shown = [f"{stack}/{name}/1/{plan}" for name, plan in plans.items()]
    async with opened(kubeconfig, "-n", stack) as (_, browser, base):
        await read_completely(browser, f"{base}/cab")
        began = perf_counter()
        await _approve(browser, base, shown)
        return (
            f"pages: {len(shown)} approvals together, real API server",
            f"{perf_counter() - began:.2f} s",
            "",
            "",
            "2 s",
        )


async def _measure() -> list[Row]:
    api = KubeApi(*_objects(), people=PEOPLE)
    async with AsyncExitStack() as running:
        await running.enter_async_context(api.serving())
        kubeconfig = Path(running.enter_context(TemporaryDirectory())) / "kubeconfig"
        kubeconfig.write_text(kubeconfig_for(api.url, "alice-token"))
        started = perf_counter()
        process, browser, base = await running.enter_async_context(opened(kubeconfig))

        async def timed(what: str, work: Awaitable[Any], goal: str = "1 s", times: int = 1) -> Row:
            began, used = perf_counter(), cpu_of(process.pid)
            await work
            took, cpu = (perf_counter() - began) / times, (cpu_of(process.pid) - used) / times
            return f"pages: {what}", f"{took:.2f} s, CPU {cpu:.2f} s", "", "", goal

        first = f"{base}/"
        words = f"{perf_counter() - started:.1f} s, CPU {cpu_of(process.pid):.1f} s"
        rows = [("pages: start to first page, 10,000 releases", words, "", "", "1 s")]
        await read_completely(browser, agenda := f"{base}/cab")
        rows.append(("pages: start until everything was read", f"CPU {cpu_of(process.pid):.1f} s", "", "", ""))
        rows.append(await timed("the board, first time with everything", _page(browser, first)))
        size = await _page(browser, first)
        decided = [f"team{n:03}/chg-{n}/2/{digest(f'plans chg-{n}')}" for n in range(TOGETHER)]
        rows.append(await timed("the board", _page(browser, first, ROUNDS), times=ROUNDS))
        rows.append(("pages: the board, compressed", f"{size / 1024:.0f} KB", "", "", "50 KB"))
        for what, path in (("a stack", "team007"), ("an application, with forecast", "team007/app0")):
            address = f"{base}/pipelines/{path}"
            rows.append(await timed(f"the pipeline of {what}, first time", _page(browser, address)))
            rows.append(await timed(f"the pipeline of {what}", _page(browser, address, ROUNDS), times=ROUNDS))
        rows.append(await timed("a search", _page(browser, f"{base}/?find=app-1+team007", ROUNDS), times=ROUNDS))
        rows.append(await timed("the agenda", _page(browser, agenda, ROUNDS), times=ROUNDS))
        rows.append(await timed(f"{TOGETHER} approvals together", _approve(browser, base, decided), "2 s"))
        async with _open_pages(browser, base) as streams:
            rows.append(await timed(f"a change visible on {PAGES} open pages", _news(api, browser, base, streams)))
        rows.append(("pages: memory", f"{memory_of(process.pid)} MiB", "", "", "300 MiB"))
        return rows


def _objects() -> Iterator[Manifest]:
    for number in range(STACKS):
        stack = f"team{number:03}"
        applications = [f"app{n}" for n in range(APPLICATIONS)]
        for name, tier in ENVIRONMENTS.items():
            yield environment(stack, name, tier, dict.fromkeys(applications, (f"1.{VERSIONS - 1}.0", 3)))
        for application in applications:
            for version in range(VERSIONS):
                yield release(stack, application, f"1.{version}.0", ("APP-1", "Something new"))
                yield promotion(stack, application, f"1.{version}.0", "uat", "Succeeded")
        gates = [gate("ChangeControl", "ApprovalsMissing", roles=["cab"])]
        yield promotion(stack, "app0", f"1.{VERSIONS - 1}.0", "production", "Waiting", gates=gates)
        if number < TOGETHER:
            # The titles of a meeting, in as many stacks.
            yield change(stack, f"chg-{number}", f"app0-1.{VERSIONS - 1}.0", f"Patch {number}", schedule=_soon())


def _soon() -> dict[str, str]:
    now = datetime.now(UTC)
    return {
        "start": f"{now + timedelta(days=2):%Y-%m-%dT%H:%M:%SZ}",
        "end": f"{now + timedelta(days=3):%Y-%m-%dT%H:%M:%SZ}",
    }


@asynccontextmanager
async def opened(
    kubeconfig: Path, *options: str
) -> AsyncIterator[tuple[asyncio.subprocess.Process, aiohttp.ClientSession, str]]:
    """``lockflight ui``, a browser that has entered, and the base of all addresses."""
    command = (sys.executable, "-m", "lockflight.cli.main", "--kubeconfig", str(kubeconfig), *options, "ui",
               "--no-browser")  # fmt: skip
    process = await asyncio.create_subprocess_exec(*command, stdout=asyncio.subprocess.PIPE, env=dict(os.environ))
    try:
        assert process.stdout is not None
        found = re.search(rb"http://\S+", await process.stdout.readline())
        assert found, "lockflight ui printed no address"
        address = found[0].decode()
        connector = aiohttp.TCPConnector(limit=0)
        async with aiohttp.ClientSession(cookie_jar=aiohttp.CookieJar(unsafe=True), connector=connector) as browser:
            async with browser.get(address, allow_redirects=True) as answer:
                answer.raise_for_status()
            yield process, browser, address.partition("/enter")[0]
    finally:
        process.terminate()
        await process.wait()


async def _page(browser: aiohttp.ClientSession, address: str, times: int = 1) -> int:
    """Load a page repeatedly. Returns its compressed size."""
    text = b""
    for _ in range(times):
        async with browser.get(address) as answer:
            text = await answer.read()
            answer.raise_for_status()
    return len(gzip.compress(text, 6))


async def read_completely(browser: aiohttp.ClientSession, address: str) -> None:
    """Wait until a page is there that needs everything. Until then, it says so after a while."""
    while True:
        async with browser.get(address) as answer:
            if answer.status != HTTPStatus.SERVICE_UNAVAILABLE:
                answer.raise_for_status()
                return


async def _approve(browser: aiohttp.ClientSession, base: str, shown: Sequence[str]) -> None:
    """From the click until the page says that all decisions were accepted."""
    form = [("role", "cab"), ("decision", "Approved"), ("send", "yes"), *(("change", value) for value in shown)]
    async with browser.post(f"{base}/cab", data=form, headers=FORM) as answer:
        page = await answer.text()
    assert f"{len(shown)} approved</h1>" in page, page


@asynccontextmanager
async def _open_pages(browser: aiohttp.ClientSession, base: str) -> AsyncIterator[list[aiohttp.ClientResponse]]:
    """The event streams that notify open pages of changes."""
    async with AsyncExitStack() as stack:
        address = f"{base}/live?stack=team007"
        streams = [await stack.enter_async_context(browser.get(address)) for _ in range(PAGES)]
        for stream in streams:
            await stream.content.readline()
        yield streams


async def _news(
    api: KubeApi, browser: aiohttp.ClientSession, base: str, streams: Iterable[aiohttp.ClientResponse]
) -> None:
    """The time from a change in the cluster until all open pages were notified and one of them has loaded its part
    again.
    """
    api.put(promotion("team007", "app1", "1.4.0", "production", "OnHold", gates=[gate("Freeze", "FreezeActive")]))
    await asyncio.gather(*map(_told, streams))
    async with browser.get(f"{base}/?stack=team007") as answer:
        assert "Frozen until lifted" in await answer.text()


async def _told(stream: aiohttp.ClientResponse) -> None:
    async for line in stream.content:
        if line == b"event: changed\n":
            return
