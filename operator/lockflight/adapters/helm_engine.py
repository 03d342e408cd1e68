"""Runs Helm commands in one long-running Go process, the "engine" (tools/helm-engine), or with the helm program.

The engine is faster, and asks the operator before it applies anything. Requests and answers are lines of JSON on its
standard input and output. The program ignores parts of a plan, so it never stands in for an engine that fails.
"""

import asyncio
import json
import os
import signal
from collections.abc import Callable, Mapping, Sequence
from contextlib import nullcontext, suppress
from dataclasses import dataclass, field, replace
from functools import cache
from pathlib import Path
from typing import Any, Final

import structlog

from lockflight.adapters.helm_program import HelmEnvironment, HelmMemory, ran_out_of_memory
from lockflight.adapters.process import (
    Finished,
    finish_despite_cancellation,
    program,
    run,
    stopped_with_parent,
    with_limited_memory,
)
from lockflight.memory.places import current_work, mostly_waiting
from lockflight.ports.errors import UnreachableError

log = structlog.get_logger()

_RENDER_GRACE = 1.0
RENDERER_IDLE_SECONDS = 10.0
"""An engine that renders takes 60 MiB while it does nothing, and 0.1 s to start again."""
_SLOW_RENDERING_SECONDS = 2.0
"""After this time, a rendering that is not urgent only gets the processor time that others leave."""
_LOWEST_PRIORITY = 19
_FOR_ACTIONS = 384 * 1_048_576
"""What actions may use in addition to a rendering, because several run at once. If a chart takes more, Helm ends
instead of the operator's container."""
_MAX_ACTION_OUTPUT = 8 * 1_048_576
"""A preview prints the Secrets that the chart has looked up."""


Approve = Callable[[Sequence[Mapping[str, Any]]], str | None]
"""Returns why Helm may not apply these objects; None if it may."""


@cache
def find_engine(name: str) -> str | None:
    """The path of the engine; None if it is not installed. A process gets one answer, for all clusters."""
    try:
        return program(name)
    except FileNotFoundError as error:
        log.warning(
            "the Helm engine is not installed, so the helm program is used, which cannot deploy Rollouts or follow "
            "spec.helm. To choose it without this warning, set settings.helmEngine: program in the operator's chart",
            error=str(error),
        )
        return None


class HelmCommands:
    """Runs Helm's commands. Charts are rendered in processes without credentials or network, and with little memory."""

    def __init__(self, helm: str, environment: HelmEnvironment, engine: str) -> None:
        """``engine``: name or path of the engine; empty for the program only. Raises FileNotFoundError without
        ``helm``."""
        self._helm = program(helm)
        self._environment = environment
        # The engine needs as much to start as the program.
        self._memory = HelmMemory(self._helm, environment.isolated(), environment.scratch)
        self._engine = find_engine(engine) if engine else None
        self._cluster = HelmEngine(self._engine, environment.cluster(), environment.scratch) if self._engine else None
        self._idle_renderers: list[HelmEngine] = []
        self._renderers: list[HelmEngine] = []
        self._retirements: dict[HelmEngine, asyncio.TimerHandle] = {}
        self._closing: set[asyncio.Task[None]] = set()

    @property
    def has_engine(self) -> bool:
        """Whether the engine runs the commands, and not the helm program."""
        return self._engine is not None

    async def act(  # noqa: PLR0913
        self,
        args: Sequence[str],
        *,
        seconds: float,
        before: Callable[[], None],
        separate_process: bool = False,
        listed_version: str = "",
        approve: Approve | None = None,
        engine_args: Sequence[str] = (),
    ) -> Finished:
        """Run a command that has access to the cluster. ``before`` is called right before Helm begins.

        ``approve``: see ``HelmEngine.run``. For the helm program, its post-renderer does the same.

        ``listed_version``: see ``HelmEngine.run``.

        ``separate_process``: in a process of its own, after it was interrupted together with others.

        ``engine_args``: further arguments that the helm program does not have.

        Raises EngineError.
        """
        if self._cluster is not None and self._engine is not None:
            limit = await self._memory.limit()
            engine = self._cluster
            if separate_process:
                engine = HelmEngine(self._engine, self._environment.cluster(), self._environment.scratch)
            try:
                # A process of its own takes as much memory while it waits as while it works, so it keeps its slot.
                with nullcontext() if separate_process else mostly_waiting():
                    return await engine.run(
                        [*args, *engine_args],
                        seconds=seconds,
                        max_out=_MAX_ACTION_OUTPUT,
                        before=before,
                        memory=limit + _FOR_ACTIONS if limit else None,
                        listed_version=listed_version,
                        approve=approve,
                    )
            finally:
                if separate_process:
                    await finish_despite_cancellation(engine.close())
        return await run(
            stopped_with_parent([self._helm, *args]),
            env=self._environment.cluster(),
            cwd=self._environment.scratch,
            seconds=seconds,
            before=before,
        )

    async def render(self, args: Sequence[str], *, folder: Path, seconds: float, max_out: int) -> Finished:
        """Run ``helm template``. Raises EngineError.

        Each process renders one chart at a time, so that a chart can exhaust only its own.
        """
        memory = await self._memory.limit()
        if self._engine is not None:
            return await self._render(args, seconds=seconds, max_out=max_out, memory=memory)
        return await run(
            [self._helm, *args],
            env=self._environment.isolated(),
            memory=memory,
            cwd=folder,
            seconds=seconds,
            max_out=max_out,
            grace=_RENDER_GRACE,
        )

    async def close(self) -> None:
        """End the processes of the engine after their commands were canceled."""
        for retirement in self._retirements.values():
            retirement.cancel()
        engines = [*self._renderers, *([self._cluster] if self._cluster else [])]
        await asyncio.gather(*(engine.close() for engine in engines), *self._closing)

    async def _render(self, args: Sequence[str], *, seconds: float, max_out: int, memory: int | None) -> Finished:
        assert self._engine is not None  # noqa: S101  checked by the caller
        if self._idle_renderers:
            renderer = self._idle_renderers.pop()
            self._retirements.pop(renderer).cancel()
        else:
            renderer = HelmEngine(self._engine, self._environment.isolated(), self._environment.scratch)
            self._renderers.append(renderer)
        loop, work = asyncio.get_running_loop(), current_work()
        slow = loop.call_later(_SLOW_RENDERING_SECONDS, lambda: None if work.is_urgent else renderer.lower_priority())
        try:
            while True:
                result = await renderer.run(args, seconds=seconds, max_out=max_out, grace=_RENDER_GRACE, memory=memory)
                # Earlier charts may have left less memory than a new process has.
                if not ran_out_of_memory(result.err) or renderer.is_new():
                    return result
        finally:
            slow.cancel()
            self._idle_renderers.append(renderer)
            self._retirements[renderer] = loop.call_later(RENDERER_IDLE_SECONDS, self._retire, renderer)
            if renderer.has_low_priority:
                # Only root could raise it again.
                self._retire(renderer)

    def _retire(self, renderer: HelmEngine) -> None:
        self._retirements.pop(renderer).cancel()
        self._idle_renderers.remove(renderer)
        self._renderers.remove(renderer)
        closing = asyncio.create_task(renderer.close())
        self._closing.add(closing)
        closing.add_done_callback(self._closing.discard)


_START_SECONDS: Final = 60.0
"""The engine starts in 0.1 s. This is for machines on which everything else starts at the same time."""
_MAX_LINE_BYTES: Final = 64 * 1_048_576
_FIRST_ERRORS: Final = 65_536
_GRACE: Final = 20.0
_PROTOCOL: Final = 3
"""An engine with another protocol might apply something without asking."""


class EngineError(UnreachableError):
    """The engine cannot be started. That is an outage: the command has not begun, and is tried again."""


@dataclass(slots=True, eq=False)
class _Process:
    """A running engine, and the commands that wait for its answer."""

    process: asyncio.subprocess.Process
    waiting: dict[int, asyncio.Future[Finished]] = field(default_factory=dict)
    approvals: dict[int, Approve] = field(default_factory=dict)
    """By command: decides whether Helm may apply what it rendered."""
    answering: set[asyncio.Task[None]] = field(default_factory=set)
    commands: int = 0
    ended: bool = False
    readers: tuple[asyncio.Task[None], ...] = ()
    errors: bytes = b""

    def send(self, request: Mapping[str, Any]) -> None:
        """Queue a request. If the process has ended, its reader answers."""
        assert self.process.stdin is not None  # noqa: S101  a pipe was asked for
        if not self.process.stdin.is_closing():
            self.process.stdin.write(json.dumps(request).encode() + b"\n")

    async def answer(self, number: int, objects: Sequence[Mapping[str, Any]]) -> None:
        """Tell a command whether Helm may apply these objects."""
        approve = self.approvals.get(number)
        refused: str | None = "nobody approved anything"
        if approve is not None:
            try:
                refused = await asyncio.to_thread(approve, objects)
            except Exception as error:  # noqa: BLE001  whatever cannot be compared is not applied
                refused = f"it cannot be compared with the plan ({type(error).__name__})"
        if not self.ended:
            self.send({"id": number, "answers": True, "refused": refused or ""})

    def kill(self) -> None:
        """End it at once. Everything that it runs fails."""
        if self.process.returncode is None:
            with suppress(ProcessLookupError):
                os.killpg(self.process.pid, signal.SIGKILL)


class HelmEngine:
    """One engine process, started with the first command, and again after it has ended."""

    def __init__(self, program: str, env: Mapping[str, str], folder: Path) -> None:
        """``env`` decides what it may do: without KUBECONFIG, it only renders charts."""
        self._program = program
        self._env = env
        self._folder = folder
        self._process: _Process | None = None
        self._starting = asyncio.Lock()
        self._last_id = 0
        self.has_low_priority = False

    async def run(  # noqa: PLR0913
        self,
        args: Sequence[str],
        *,
        seconds: float,
        max_out: int = 65_536,
        grace: float = _GRACE,
        memory: int | None = None,
        before: Callable[[], None] = lambda: None,
        listed_version: str = "",
        approve: Approve | None = None,
    ) -> Finished:
        """Run a helm command to its end; see ``process.run``, which does the same with a program. Raises EngineError.

        ``listed_version`` is the resourceVersion at which Helm's storage was just listed, so that the engine need not
        wait for the latest state again.

        ``approve`` is called with all objects before an upgrade applies any of them. Without it, upgrades fail.

        A command that is canceled, or takes longer than ``seconds``, has ``grace`` seconds to record its result. If it
        does not, the engine is killed, and with it everything else that it runs.
        """
        engine = await self._started(memory)
        # Nothing else can run between the two: the command begins before the next suspension.
        before()
        if engine.ended:
            return _ENGINE_ENDED
        self._last_id += 1
        number = self._last_id
        answer: asyncio.Future[Finished] = asyncio.get_running_loop().create_future()
        engine.waiting[number] = answer
        if approve is not None:
            engine.approvals[number] = approve
        engine.commands += 1
        engine.send({"id": number, "args": list(args), "maxOutput": max_out, "seen": listed_version})
        try:
            is_finished, _ = await asyncio.wait({answer}, timeout=seconds)
        except asyncio.CancelledError:
            await finish_despite_cancellation(_cancel(engine, number, answer, grace))
            raise
        if is_finished:
            return answer.result()
        finished = await _cancel(engine, number, answer, grace)
        return Finished(finished.code, finished.out, finished.err, timed_out=True)

    def lower_priority(self) -> None:
        """Let all other processes go first."""
        if self._process is not None and not self._process.ended:
            pid, self.has_low_priority = self._process.process.pid, True
            with suppress(OSError):
                # By its process group, because each thread has a priority of its own.
                os.setpriority(os.PRIO_PGRP, pid, _LOWEST_PRIORITY)
                # Outside of a container, Linux shares the processor among sessions first, and it has its own.
                Path(f"/proc/{pid}/autogroup").write_text(str(_LOWEST_PRIORITY))

    def is_new(self) -> bool:
        """Whether its process has run at most one command."""
        return self._process is None or self._process.commands <= 1

    async def close(self) -> None:
        """End the process after everything that it runs was canceled and recorded."""
        engine, self._process = self._process, None
        if engine is None:
            return
        assert engine.process.stdin is not None  # noqa: S101  a pipe was asked for
        engine.process.stdin.close()
        finished, _ = await asyncio.wait(engine.readers, timeout=_GRACE)
        if len(finished) < len(engine.readers):
            engine.kill()
            await asyncio.wait(engine.readers)

    async def _started(self, memory: int | None) -> _Process:
        async with self._starting:
            if self._process is None or self._process.ended:
                # Whoever is canceled meanwhile leaves a process for the next command.
                await finish_despite_cancellation(self._start_or_retry(memory))
            assert self._process is not None  # noqa: S101  it has started
            return self._process

    async def _start_or_retry(self, memory: int | None) -> None:
        with suppress(EngineError):
            await self._start(memory)
            return
        try:
            await self._start(memory)
        except EngineError as error:
            msg = f"the Helm engine does not start ({error}): if that lasts, check the operator's memory and image"
            raise EngineError(msg) from error

    async def _start(self, memory: int | None) -> None:
        try:
            process = await asyncio.create_subprocess_exec(
                *stopped_with_parent(with_limited_memory([self._program], memory)),
                stdin=asyncio.subprocess.PIPE,
                stdout=asyncio.subprocess.PIPE,
                stderr=asyncio.subprocess.PIPE,
                env=dict(self._env),
                cwd=self._folder,
                start_new_session=True,
                limit=_MAX_LINE_BYTES,
            )
        except OSError as error:
            raise EngineError(str(error)) from error
        engine = _Process(process)
        errors = asyncio.create_task(_read_errors(engine))
        assert process.stdout is not None  # noqa: S101  a pipe was asked for
        hello = b""
        with suppress(TimeoutError):
            hello = await asyncio.wait_for(process.stdout.readline(), _START_SECONDS)
        if not hello.startswith(b"{") or json.loads(hello).get("protocol") != _PROTOCOL:
            engine.kill()
            await errors
            await process.wait()
            if hello.startswith(b"{"):
                msg = "it belongs to another version of Lockflight"
                raise EngineError(msg)
            cause = engine.errors.decode(errors="replace").partition("Error: ")[2].partition("\n")[0]
            raise EngineError(cause or f"it ended with code {process.returncode} before it was ready")
        engine.readers = (errors, asyncio.create_task(_read_answers(engine, errors)))
        self._process = engine


_ENGINE_ENDED = Finished(-1, b"", "Error: the Helm engine ended unexpectedly", interrupted=True)


async def _cancel(engine: _Process, number: int, answer: asyncio.Future[Finished], grace: float) -> Finished:
    """Returns when the command has ended, if need be with the engine."""
    if not engine.ended:
        engine.send({"id": number, "cancel": True})
    finished, _ = await asyncio.wait({answer}, timeout=grace)
    if not finished:
        log.warning("a Helm action did not end after it was canceled: the Helm engine is started again")
        engine.kill()
        await asyncio.wait({answer})
    return answer.result()


async def _read_answers(engine: _Process, errors: asyncio.Task[None]) -> None:
    """Pass the answers on until the process ends. All other commands have failed then."""
    assert engine.process.stdout is not None  # noqa: S101  a pipe was asked for
    overflowed = False
    try:
        while line := await engine.process.stdout.readline():
            _pass_on(engine, line)
            # It may be a whole chart, and the next line may not come for hours.
            del line
    except ValueError:
        # A line that is too long or, from an engine that was killed, not complete.
        overflowed = True
    finally:
        engine.ended = True
        engine.kill()
        await engine.process.wait()
        await asyncio.wait({errors}, timeout=1.0)
        died = replace(_ENGINE_ENDED, overflowed=overflowed)
        if ran_out_of_memory(engine.errors.decode(errors="replace")):
            died = replace(died, err="Error: the Helm engine ran out of memory")
        for waiting in engine.waiting.values():
            if not waiting.done():
                waiting.set_result(died)
        engine.waiting.clear()


def _pass_on(engine: _Process, line: bytes) -> None:
    """Handle one line of the engine's output. Raises ValueError if it is incomplete."""
    answer = json.loads(line)
    if "objects" in answer:
        task = asyncio.create_task(engine.answer(answer["id"], answer["objects"]))
        engine.answering.add(task)
        task.add_done_callback(engine.answering.discard)
        return
    engine.approvals.pop(answer["id"], None)
    waiting = engine.waiting.pop(answer["id"], None)
    if waiting is not None and not waiting.done():
        waiting.set_result(_finished(answer))


async def _read_errors(engine: _Process) -> None:
    """Keep the first errors, which only a crash writes. They are not logged, because they may contain secret values."""
    assert engine.process.stderr is not None  # noqa: S101  a pipe was asked for
    while chunk := await engine.process.stderr.read(_FIRST_ERRORS):
        engine.errors = (engine.errors + chunk)[:_FIRST_ERRORS]


def _finished(answer: Mapping[str, Any]) -> Finished:
    error = str(answer.get("error", ""))
    return Finished(
        code=1 if error else 0,
        out=str(answer["output"]).encode(),
        err=f"Error: {error}" if error else "",
        overflowed=bool(answer.get("overflowed")),
    )
