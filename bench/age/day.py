"""What is measured on a hub of any age: a restart, a backup, an emergency, everyday commands, and every page."""

import os
import re
import signal
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass, field
from http import HTTPStatus
from statistics import median
from time import monotonic, time
from urllib.error import HTTPError
from urllib.request import Request, urlopen

from bench.age.hub import PATIENCE, READER, SERVICES, STACKS, WEB_HOST, Hub
from bench.age.originals import CANDIDATE, RUNNING
from bench.age.processes import OPERATOR, WEB, Running, as_pod, as_process, enforced_limit, restarts, wait_for_process
from bench.audit import AuditLog
from bench.commands import LOCKFLIGHT
from bench.processes import Cost, cpu_of, peak_memory_of, timed, timed_programs
from bench.profile import live_heap
from bench.table import Row
from bench.world import until
from lockflight.devcluster import Cluster
from lockflight.devcluster.operator import NAMESPACE

RESTART = "restart until a deployment"
EMERGENCY = "emergency deploy"
COMMANDS = ("why", "board", "report release")
BOARD, TRAINS = "page /", "page /trains"
AUDIT, AUDIT_AGAIN = "page /audit", "page /audit?page=2"
_ROUNDS = 3
_CAUGHT_UP = 500
_STACK, _RELEASE = STACKS[0], f"{SERVICES[0]}-{RUNNING}"
_PAGES = (
    f"pipelines/{_STACK}",
    f"pipelines/{_STACK}/{SERVICES[0]}",
    f"promotions/{_STACK}/{_RELEASE}-production",
    f"changes/{_STACK}/{_RELEASE}-production",
    f"sign-off/{_STACK}/{_RELEASE}-uat",
    f"rules/{NAMESPACE}/standardchanges/patch-upgrade",
    f"releases/{_STACK}/{_RELEASE}",
    f"environments/{_STACK}/production",
    "cab",
    "cab/minutes",
    "calendar",
    "calendar.ics",
    "delivery",
    "audit",
    "audit?page=2",
    f"audit/changes/{_STACK}/{_RELEASE}-production",
    f"audit/rules/{_STACK}/production",
    "me",
)


@dataclass
class Day:
    """The results."""

    costs: dict[str, Cost] = field(default_factory=dict)
    peaks: dict[str, int] = field(default_factory=dict)
    """By program, in MiB."""
    live_heap: int = 0
    """Of the API server with full caches and no work, in MiB."""

    def note(self, what: str, cost: Cost, pid: int = 0) -> None:
        """Keep and print a result."""
        self.costs[what] = cost
        peak = f", peak {peak_memory_of(pid)} MiB" if pid else ""
        print(f"  {what}: {cost.seconds:.2f} s, CPU {cost.cpu:.2f} s{peak}", flush=True)


def measure(hub: Hub, *, pods: bool) -> Day:
    """With ``pods``, the operator is also killed during the emergency. Raises RuntimeError if a pod ends otherwise."""
    day, start = Day(live_heap=live_heap(hub.cluster)), as_pod if pods else as_process
    build, log = _new_build(hub), AuditLog(hub.cluster.audit_log)
    began = monotonic()
    with start(hub, OPERATOR) as operator:
        hub.wait_for(f"{build}-integration", "AwaitingVerification")
        day.note(RESTART, Cost(monotonic() - began, cpu_of(operator.pid)), operator.pid)
        with _timed(day, "then, until everything is evaluated", operator):
            wait_for_queue(operator)
        print(f"  writes since the start: {sum(request.writes for request in log.of_operator())}")
        with _timed(day, "backup", operator):
            hub.call("petra", *LOCKFLIGHT, "backup", "--timeout", f"{PATIENCE}s")
        day.peaks[OPERATOR] = peak_memory_of(operator.pid)
        _run_commands(hub, day)
        with start(hub, WEB) as web:
            _open_pages(hub, day, web)
            if pods:
                _check_pods(hub, {OPERATOR: operator, WEB: web})
        _emergency(hub, day, operator, kills=pods)
    # The API server has been started anew since the hub read its state.
    programs = Cluster.attach(hub.cluster.state).status()
    (server,) = (each.pid for each in programs if each.name == "kube-apiserver" and each.pid)
    day.peaks["kube-apiserver"] = peak_memory_of(server)
    return day


@contextmanager
def _timed(day: Day, what: str, running: Running) -> Iterator[None]:
    with timed(lambda: cpu_of(running.pid)) as cost:
        yield
    day.note(what, cost, running.pid)


def catch_up(hub: Hub, *, pods: bool) -> Row:
    """Turn retention on, and deploy a build once releases leave. It does not wait until all have left."""
    hub.install_chart(retains=True, pods=pods)
    with (as_pod if pods else as_process)(hub, OPERATOR) as operator:

        def releases() -> float:
            return _metric(operator, 'objects{kind="Release"}')

        until(releases, "the first list", PATIENCE, pause=2)
        before = releases()
        until(lambda: releases() < before, "a release to leave", PATIENCE, pause=2)
        began, used = monotonic(), cpu_of(operator.pid)
        hub.wait_for(f"{_new_build(hub)}-integration", "AwaitingVerification")
        deployed = monotonic() - began
        until(lambda: releases() <= before - _CAUGHT_UP, f"{_CAUGHT_UP} releases to leave", PATIENCE, pause=2)
        rate, cpu = (before - releases()) / (monotonic() - began), cpu_of(operator.pid) - used
        print(
            f"  {before - releases():.0f} releases have left: CPU {cpu:.1f} s, peak {peak_memory_of(operator.pid)} MiB"
        )
    return "  retention catches up; a deployment meanwhile", f"{rate:.1f} a second; {deployed:.1f} s", "", "", ""


def _new_build(hub: Hub) -> str:
    return hub.build(SERVICES[0], f"2.{int(time())}.0")


def _metric(operator: Running, name: str) -> float:
    """0 while the operator does not have it."""
    with suppress(OSError), urlopen(f"{operator.url}/metrics", timeout=PATIENCE) as answer:  # noqa: S310
        return sum(map(float, re.findall(rf"^lockflight_{re.escape(name)} (.*)", answer.read().decode(), re.MULTILINE)))
    return 0


def _run_commands(hub: Hub, day: Day) -> None:
    arguments = ((f"{SERVICES[0]}-{CANDIDATE}",), (), (_RELEASE,))
    for command, more in zip(COMMANDS, arguments, strict=True):
        person = "audra" if command == "report release" else "jo"
        day.note(command, _median([_command(hub, person, *command.split(), *more) for _ in range(_ROUNDS)]))


def _command(hub: Hub, person: str, *arguments: str) -> Cost:
    with timed_programs() as cost:
        hub.call(person, *LOCKFLIGHT, "-n", _STACK, *arguments)
    return cost


def _median(costs: list[Cost]) -> Cost:
    return Cost(median(each.seconds for each in costs), median(each.cpu for each in costs))


def page_reader(hub: Hub, web: Running) -> Callable[[str], tuple[int, str]]:
    """A function that opens an address, and returns the status and the content."""
    headers = {"Host": WEB_HOST, "Authorization": f"Bearer {hub.cluster.token('default', READER)}"}

    def read(address: str) -> tuple[int, str]:
        try:
            answer = urlopen(Request(web.url + address, headers=headers), timeout=PATIENCE)  # noqa: S310
        except HTTPError as error:
            answer = error
        with answer:
            return answer.status, answer.read().decode(errors="replace")

    return read


def wait_for_board(read: Callable[[str], tuple[int, str]]) -> None:
    """Wait until the web server has read the cluster."""

    def is_complete() -> bool:
        try:
            status, text = read("/")
        except OSError:
            return False
        return status == HTTPStatus.OK and "partial=yes" not in text

    until(is_complete, "the whole board", PATIENCE, pause=3)


def wait_for_queue(operator: Running) -> None:
    """Wait until the operator has read and evaluated everything."""
    until(lambda: _metric(operator, 'objects{kind="Release"}'), "the first list", PATIENCE, pause=2)
    until(lambda: not _metric(operator, "queue_depth"), "an empty queue", 2 * PATIENCE, pause=2)


def _open_pages(hub: Hub, day: Day, web: Running) -> None:
    read = page_reader(hub, web)

    def opened(path: str) -> Cost:
        with timed(lambda: cpu_of(web.pid)) as cost:
            status, text = read(f"/{path}")
        if status != HTTPStatus.OK:
            raise ConnectionError(f"/{path}: {status}: {text[-1500:]}")
        return cost

    with _timed(day, "web: until it has read everything", web):
        wait_for_board(read)
    for path in ("", "trains", *_PAGES):
        rounds = 1 if path in _PAGES else _ROUNDS
        day.note(f"page /{path}", _median([opened(path) for _ in range(rounds)]), web.pid)
    day.peaks[WEB] = peak_memory_of(web.pid)


def _check_pods(hub: Hub, pods: dict[str, Running]) -> None:
    for deployment, running in pods.items():
        if restarts(hub, deployment):
            raise RuntimeError(f"the container of {deployment} has ended")
        print(f"  {deployment} has stayed within the {enforced_limit(running.pid)} MiB of its control group")


def _emergency(hub: Hub, day: Day, operator: Running, *, kills: bool) -> None:
    """For a candidate that no earlier run has used."""
    candidates = (f"{service}-{CANDIDATE}" for service in SERVICES[1:])
    release = next(each for each in candidates if not hub.status("changerequest", each))
    options = ("--env", "production", "--incident", "INC-1", "--name", release)
    day.note(EMERGENCY, _command(hub, "jo", *EMERGENCY.split(), release, *options))
    began, used = monotonic(), 0.0 if kills else cpu_of(operator.pid)
    if kills:
        os.kill(operator.pid, signal.SIGKILL)
    _command(hub, "erin", "approve", release, "--role", "ecab", "--yes")
    hub.wait_for(f"{release}-production", "Succeeded")
    seconds = monotonic() - began
    if kills:
        again = wait_for_process(hub, OPERATOR)
        day.note("from killing the operator until the emergency is live", Cost(seconds, cpu_of(again)), again)
        if restarts(hub, OPERATOR) != 1:
            raise RuntimeError("the operator has ended once more")
    else:
        day.note("from its approval until the emergency is live", Cost(seconds, cpu_of(operator.pid) - used))
        day.peaks[OPERATOR] = peak_memory_of(operator.pid)
