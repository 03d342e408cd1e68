"""Starts, monitors, and stops a development cluster's processes, and keeps their IDs and ports in its state folder.

That file is the "record". With it, a later command, such as ``lockflight dev down``, finds the processes again.
"""

import json
import os
import signal
import subprocess
import sys
import time
from collections.abc import Callable, Iterable, Mapping, Sequence
from contextlib import suppress
from dataclasses import asdict, dataclass, field, replace
from pathlib import Path

from lockflight.adapters.pki import write_private
from lockflight.devcluster.access import Person
from lockflight.devcluster.programs import Program
from lockflight.devcluster.state import (
    Layout,
    NotReadyError,
    NotUpError,
    ProgramCrashedError,
    free_ports,
    private_folder,
    tail,
)


@dataclass(frozen=True)
class Process:
    """A process. ``mark`` distinguishes it from a later process with the same PID."""

    pid: int
    mark: str

    @property
    def alive(self) -> bool:
        """Whether the process is still running. A zombie is not."""
        # Collect the exit code of our own child process, which would otherwise remain as a zombie.
        with suppress(ChildProcessError):
            os.waitpid(self.pid, os.WNOHANG)
        return bool(self.mark) and start_mark(self.pid) == self.mark


def start_mark(pid: int) -> str:
    """Boot time and start time of a process; empty if it is not running or a zombie."""
    if sys.platform != "linux":
        # The output must not depend on language and time zone.
        env = {**os.environ, "LC_ALL": "C", "TZ": "UTC"}
        command = ["ps", "-o", "stat=", "-o", "lstart=", "-p", str(pid)]
        listed = subprocess.run(command, env=env, capture_output=True, text=True, check=False).stdout.strip()
        state, _, started = listed.partition(" ")
        return "" if not state or state.startswith("Z") else started.strip()
    try:
        stat = Path(f"/proc/{pid}/stat").read_text()
    except FileNotFoundError, ProcessLookupError:
        return ""
    # The command name may contain spaces, so count the fields after its closing parenthesis.
    fields = stat[stat.rindex(")") + 2 :].split()
    state, started = fields[0], fields[19]
    if state in "ZX":
        return ""
    return f"{Path('/proc/sys/kernel/random/boot_id').read_text().strip()}:{started}"


def start(
    argv: Sequence[str | Path], *, env: Mapping[str, str], log: Path, cwd: Path, stdin: int | None = None
) -> Process:
    """Start a program in its own session, and append its output to `log`.

    This way, Ctrl+C in the terminal does not reach the program.
    """
    with log.open("ab") as output:
        # Not used as a context manager, because the process has to keep running.
        started = subprocess.Popen(
            [str(a) for a in argv],
            env=dict(env),
            cwd=cwd,
            stdin=subprocess.DEVNULL if stdin is None else stdin,
            stdout=output,
            stderr=subprocess.STDOUT,
            start_new_session=True,
        )
    # Avoids a warning by Popen about a running child process. Process.alive collects the exit code.
    started.returncode = 0
    return Process(started.pid, start_mark(started.pid))


def stop(processes: Iterable[Process], grace: float = 5.0) -> None:
    """Send SIGTERM to all processes and their groups, and SIGKILL to the remaining ones after `grace` seconds."""
    remaining = [p for p in processes if p.alive]
    for process in remaining:
        _signal_group(process, signal.SIGTERM)
    deadline = time.monotonic() + grace
    while remaining and time.monotonic() < deadline:
        time.sleep(0.02)
        remaining = [p for p in remaining if p.alive]
    for process in remaining:
        _signal_group(process, signal.SIGKILL)
    while any(p.alive for p in remaining):
        time.sleep(0.02)


def _signal_group(process: Process, number: signal.Signals) -> None:
    if process.alive:
        with suppress(ProcessLookupError):
            os.killpg(process.pid, number)


# Record of a cluster in its state folder


@dataclass(frozen=True)
class Record:
    """Ports, processes, and people of a cluster. Ports do not change, so that kubeconfigs survive a restart."""

    tools: Path
    nodes: int
    ports: dict[str, int]
    people: dict[str, tuple[str, ...]] = field(default_factory=dict)
    processes: dict[str, Process] = field(default_factory=dict)
    real_node: bool = False
    """Whether the cluster has a real node instead of fake ones."""

    @property
    def is_embedded(self) -> bool:
        """Whether the control plane runs here. For any other cluster, only the registry does."""
        return "kube-apiserver" in self.ports

    def with_process(self, name: str, process: Process) -> Record:
        """Add or replace a process."""
        return replace(self, processes={**self.processes, name: process})

    def with_person(self, person: Person) -> Record:
        """Add or replace a person."""
        return replace(self, people={**self.people, person.name: person.groups})

    def with_ports(self, names: Sequence[str]) -> Record:
        """Choose a free port for each name that has none."""
        # Recorded ports look free while their programs are not running.
        unused = (port for port in free_ports(len(self.ports) + len(names)) if port not in self.ports.values())
        return replace(self, ports=dict(zip(names, unused, strict=False)) | self.ports)

    def without_process(self, name: str) -> Record:
        """Remove a process."""
        return replace(self, processes={n: process for n, process in self.processes.items() if n != name})

    def without_processes(self) -> Record:
        """Remove all processes."""
        return replace(self, processes={})

    def save(self, layout: Layout) -> None:
        """Write the record to the state folder."""
        content = {**asdict(self), "tools": str(self.tools)}
        write_private(layout.record, json.dumps(content, indent=2).encode())


def load(layout: Layout) -> Record:
    """Read the record of a state folder. Raises `NotUpError` if there is none."""
    try:
        content = json.loads(layout.record.read_text())
    except FileNotFoundError:
        raise NotUpError(layout.root) from None
    processes = {name: Process(**process) for name, process in content["processes"].items()}
    people = {name: tuple(groups) for name, groups in content["people"].items()}
    real_node = content.get("real_node", False)
    return Record(Path(content["tools"]), content["nodes"], content["ports"], people, processes, real_node)


# Supervisor


_WATCHDOG = "watchdog"
_ADOPTED = "adopted:"
# Ten times what an idle machine needs, because machines in CI may be busy.
_PATIENCE = 120.0
# Like terminationGracePeriodSeconds of a pod.
_FAREWELL = 30.0


@dataclass(frozen=True)
class ProgramStatus:
    """The status of a program, with its port, if any, and its log."""

    name: str
    pid: int | None
    alive: bool
    port: int | None
    log: Path


class Supervisor:
    """Manages the programs of a state folder, and keeps its record up to date."""

    def __init__(self, layout: Layout, record: Record) -> None:
        """Use an existing record without starting anything."""
        self.layout = layout
        self.record = record

    @classmethod
    def attach(cls, layout: Layout) -> Supervisor:
        """The supervisor of a state folder. Raises `NotUpError` if there is no record."""
        return cls(layout, load(layout))

    def launch(self, program: Program) -> None:
        """Start a program unless it is running."""
        if self.alive(program.name):
            return
        env = {
            "PATH": os.environ.get("PATH", os.defpath),
            "HOME": str(self.layout.root),
            "TMPDIR": str(private_folder(self.layout.data("tmp"))),
            # Collect garbage half as often: processor time is scarcer than memory.
            "GOGC": "200",
            **{name: os.environ.get(name, "") for name in ("GOMAXPROCS", "GOMEMLIMIT")},
            **program.env,
        }
        argv: list[str | Path] = [program.executable or self.record.tools / program.name, *program.args]
        log = self.layout.log(program.name)
        self._remember(program.name, start(argv, env=env, log=log, cwd=self.layout.root))

    def wait(self, name: str, condition: Callable[[], bool]) -> None:
        """Wait until a program is ready.

        Raises `ProgramCrashedError` as soon as any program ends, `NotReadyError` after two minutes.
        """
        deadline = time.monotonic() + _PATIENCE
        while not condition():
            self.check()
            if time.monotonic() > deadline:
                log = self.layout.log(name)
                raise NotReadyError(name, _PATIENCE, f"the last lines of {log}:\n{tail(log)}")
            time.sleep(0.05)

    def alive(self, name: str) -> bool:
        """Whether a program runs."""
        process = self.record.processes.get(name)
        return process is not None and process.alive

    def status(self, names: Sequence[str]) -> list[ProgramStatus]:
        """The status of programs, including those that were never started."""
        statuses = []
        for name in names:
            process = self.record.processes.get(name)
            pid = process.pid if process else None
            statuses.append(
                ProgramStatus(name, pid, self.alive(name), self.record.ports.get(name), self.layout.log(name))
            )
        return statuses

    @property
    def launched(self) -> list[str]:
        """The names of all programs that `launch` has started."""
        return [name for name in self.record.processes if name != _WATCHDOG and not name.startswith(_ADOPTED)]

    def check(self) -> None:
        """Raise `ProgramCrashedError`, with the tail of its log, for a program that exited unexpectedly."""
        for program in self.status(self.launched):
            if not program.alive:
                raise ProgramCrashedError(program.name, program.log, tail(program.log))

    def reserve_port(self, name: str) -> int:
        """The port with this name. The first call chooses a free one."""
        self.reload()
        if name not in self.record.ports:
            self.record = self.record.with_ports([name])
            self.record.save(self.layout)
        return self.record.ports[name]

    def remember_person(self, person: Person) -> None:
        """Record a person, so that the kubeconfig can be updated if the server's address changes."""
        self.reload()
        self.record = self.record.with_person(person)
        self.record.save(self.layout)

    def adopt(self, name: str, pid: int) -> None:
        """Register a process that was started elsewhere. `stop` also stops it, but `check` ignores it."""
        # Programs may have been started again elsewhere. Without their process IDs, they could not be stopped.
        self.reload()
        self._remember(f"{_ADOPTED}{name}", Process(pid, start_mark(pid)))

    def beside(self, name: str) -> ProgramStatus | None:
        """The status of a registered process; None if there is none."""
        process = self.record.processes.get(f"{_ADOPTED}{name}")
        if process is None:
            return None
        return ProgramStatus(name, process.pid, process.alive, self.record.ports.get(name), self.layout.log(name))

    def dismiss(self, name: str) -> None:
        """Stop a registered process, if there is one."""
        self.end(f"{_ADOPTED}{name}")

    def end(self, name: str) -> None:
        """Stop a program, if it was started, and forget it."""
        process = self.record.processes.get(name)
        if process is not None:
            stop([process], grace=_FAREWELL)
            self.record = self.record.without_process(name)
            self.record.save(self.layout)

    def tie_to_caller(self) -> None:
        """Stop all programs when this process ends for any reason."""
        if self.alive(_WATCHDOG):
            return
        # The watchdog reads from a pipe that the kernel closes when this process ends, even after SIGKILL.
        reading, _held_open = os.pipe()
        argv: list[str | Path] = [sys.executable, "-P", "-m", "lockflight.devcluster.watchdog", self.layout.root]
        log = self.layout.log(_WATCHDOG)
        self._remember(_WATCHDOG, start(argv, env=os.environ, log=log, cwd=Path("/"), stdin=reading))
        os.close(reading)

    def reload(self) -> bool:
        """Read the record again, in case another process has changed it. False if the state folder was deleted."""
        try:
            self.record = load(self.layout)
        except NotUpError:
            return False
        return True

    def stop(self) -> None:
        """Stop every program. Can be repeated."""
        watchdog = self.record.processes.get(_WATCHDOG)
        store = self.record.processes.get("etcd")
        # The operator first: it needs the API server to finish with Helm and to release its Lease.
        adopted = [p for name, p in self.record.processes.items() if name.startswith(_ADOPTED)]
        stop(adopted, grace=_FAREWELL)
        stop(p for p in self.record.processes.values() if p not in (watchdog, store))
        # etcd after the others, because the API server needs it for a clean shutdown.
        stop([store] if store else [])
        self.record = self.record.without_processes()
        self.record.save(self.layout)
        # The watchdog last: it completes the shutdown if this process is killed. It may also be the caller.
        if watchdog is not None and watchdog.pid != os.getpid():
            stop([watchdog])

    def _remember(self, name: str, process: Process) -> None:
        self.record = self.record.with_process(name, process)
        self.record.save(self.layout)
