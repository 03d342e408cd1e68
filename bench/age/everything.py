"""Times every command and every page once, so that the worst can be found. ``workload.py`` has the lists."""

import json
import re
import shlex
import shutil
import subprocess
from collections.abc import Iterable, Iterator, Mapping
from datetime import UTC, datetime, timedelta
from functools import cache
from pathlib import Path
from zoneinfo import ZoneInfo

import click

from bench.age.day import page_reader, wait_for_board, wait_for_queue
from bench.age.hub import PATIENCE, STACKS, Hub
from bench.age.processes import OPERATOR, WEB, as_process
from bench.age.workload import NOT_TIMED, PAGES, READING, WRITING, Use
from bench.commands import LOCKFLIGHT
from bench.processes import Cost, cpu_of, timed, timed_programs
from bench.table import Row
from bench.world import EVIDENCE, until
from lockflight.cli.main import cli
from lockflight.operations.audit.reports import quarter_period
from lockflight.policy.audit.retention.archived import RELEASES_FOLDER
from lockflight.web import pages

_IN_STACK = ("-n", STACKS[0])


def unlisted() -> list[str]:
    """The commands and pages that are neither timed nor excused."""
    timed = {_name(use) for use in (*READING, *WRITING, *PAGES) if use.plain}
    return [name for name in (*_commands(), *_routes()) if name not in timed and name not in NOT_TIMED]


def measure(hub: Hub) -> Iterator[Row]:
    """The rows of the table. The hub has to be new, because the commands that write tell one story."""
    yield "each once: processor time and clock time; kubectl get", "", "", "", ""
    shutil.rmtree(hub.cluster.data("files"))
    yield from time_commands(hub, READING)
    with as_process(hub, OPERATOR) as operator:
        wait_for_queue(operator)
        yield from time_commands(hub, WRITING)
    yield from time_pages(hub, PAGES)
    yield from ((f"  {name}", f"not timed: {reason}", "", "", "") for name, reason in NOT_TIMED.items())


def time_commands(hub: Hub, uses: Iterable[Use]) -> Iterator[Row]:
    """Run each command in the first stack."""
    for use in uses:
        if not use.plain:
            hub.call(use.person, *use.text.split())
            continue
        if use.after:
            kind, name, phase = use.after.split()
            until(lambda: hub.status(kind, name).get("phase") == phase, use.after, PATIENCE, pause=1)  # noqa: B023
        arguments = shlex.split(use.text.format_map(_blanks(hub)))
        command = (*LOCKFLIGHT, *_IN_STACK, *arguments, *(["--yes"] if use in WRITING else []))
        environment = hub.cluster.env_for(use.person) | hub.python_env
        with timed_programs() as cost:
            done = subprocess.run(command, env=environment, input="", capture_output=True, text=True, check=False)
        yield _row(hub, use, cost, done.returncode, done.stdout + done.stderr)


def time_pages(hub: Hub, uses: Iterable[Use]) -> Iterator[Row]:
    """Open each page, once the web server has read the cluster."""
    blanks = _blanks(hub)
    with as_process(hub, WEB) as web:
        read = page_reader(hub, web)
        wait_for_board(read)
        for use in uses:
            with timed(lambda: cpu_of(web.pid)) as cost:
                status, text = read(use.text.format_map(blanks))
            yield _row(hub, use, cost, status, text)


def _row(hub: Hub, use: Use, cost: Cost, code: int, output: str) -> Row:
    """What was refused has not done its work, so its row says so. The output of each stays in the hub's folder."""
    name, plain = _name(use), _plain_seconds(hub, use.plain)
    (hub.cluster.data("outputs") / re.sub(r"\W", "_", name)).write_text(output)
    remark = "" if code in use.codes else f"REFUSED: {code}"
    return (
        f"  {name}",
        f"CPU {cost.cpu:.2f} s, {cost.seconds:.2f} s",
        f"{plain:.2f} s",
        f"{cost.seconds / plain:.1f}",
        remark,
    )


@cache
def _plain_seconds(hub: Hub, arguments: str) -> float:
    with timed_programs() as cost:
        hub.call("admin", "kubectl", *_IN_STACK, "get", *arguments.split())
    return cost.seconds


def _blanks(hub: Hub) -> Mapping[str, object]:
    """What the texts of the workload leave open."""
    now, files = datetime.now(UTC), hub.cluster.data("files")
    flux = {
        "name": "test",
        "tier": "Integration",
        "spec": {"deployer": {"type": "Flux", "repository": "oci://a.example/b"}},
    }
    (files / "flux.yaml").write_text(json.dumps({"stack": "team6", "applications": ["svc0"], "environments": [flux]}))
    begin, end = quarter_period(None, now, ZoneInfo("UTC"))
    chart = json.loads((hub.folder / "component.json").read_text())["chart"]
    train = hub.status("release", "svc6-1.15.0")["trains"][0]
    by_hand = (each for each in hub.api().listed("changerequests", STACKS[0]) if "unauthorized" in each["spec"])
    return {
        "unauthorized": next((each["metadata"]["name"] for each in by_hand), ""),
        "files": files,
        "process": hub.folder / "process",
        "archive": hub.archive,
        "archived": min(hub.archive.glob(f"{RELEASES_FOLDER}{STACKS[0]}/svc0-*")).name,
        "chart": Path(__file__).with_name("chart"),
        "oci": f"{chart['oci']}:{chart['version']}@{chart['digest']}",
        "evidence": " ".join(f"--evidence {each}=Passed" for each in (*EVIDENCE, "performance")),
        "today": now.date(),
        "quarter": f"{begin.year}-Q{(begin.month + 2) // 3}",
        "first": begin.date(),
        "last": end.date() - timedelta(days=1),
        "schedule": f"--schedule-start {train['production']} --schedule-end {train['productionUntil']}",
        "later": f"{datetime.fromisoformat(train['production']) + timedelta(days=1):%FT%R}",
    }


def _name(use: Use) -> str:
    """Its command, or the route of its page."""
    if use.person:
        return max((name for name in _commands() if f"{use.text} ".startswith(f"{name} ")), key=len)
    path = use.text.partition("?")[0]
    return next(route for route in _routes() if re.fullmatch(re.sub(r"\{.*?\}", "[^/]+", route), path))


@cache
def _commands(group: click.Command = cli) -> list[str]:
    if not isinstance(group, click.Group):
        return [""]
    context = click.Context(group)
    inner = ((name, group.get_command(context, name)) for name in group.list_commands(context))
    names = [f"{name} {rest}".strip() for name, command in inner if command for rest in _commands(command)]
    return ["", *names] if group.invoke_without_command and group is not cli else names


def _routes() -> list[str]:
    return [path for method, path, _ in pages.PAGES if method == "GET"]
