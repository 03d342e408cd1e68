"""A history, and how it is played."""

import asyncio
import random
import traceback
from collections.abc import Awaitable, Callable, Mapping
from concurrent.futures import Future, ThreadPoolExecutor
from dataclasses import dataclass, field, fields
from typing import Any

from tests.simulation.judge.model import Finding, Model, Rules
from tests.simulation.memory import MemoryStage
from tests.simulation.readings import read_reports, read_status
from tests.simulation.recovery import Actions
from tests.simulation.stage import RestlessError, Stage

_PREPARATIONS = ("release", "change", "crash", "fail", "fail_tests", "error_rate")
"""Steps after which the operator has nothing to do that could not wait for the next one."""


@dataclass(frozen=True)
class Step:
    """A call of a method of ``Actions``. If it is ``hurried``, the next step comes before the operator has seen it."""

    action: str
    arguments: Mapping[str, Any] = field(default_factory=dict)
    hurried: bool = False


@dataclass(frozen=True)
class History:
    rules: Rules
    steps: tuple[Step, ...]
    afterwards: Callable[[Stage], Awaitable[None]] | None = None
    """A further reading at the end."""


@dataclass
class Outcome:
    findings: list[Finding] = field(default_factory=list)
    reached: set[tuple[int, str]] = field(default_factory=set)
    closed_alone: dict[str, int] = field(default_factory=dict)
    """By gate: after how many steps it was first the only thing that stopped a promotion."""
    taken: list[int] = field(default_factory=list)
    """The positions of the steps that were possible."""
    found_after: dict[Finding, int] = field(default_factory=dict)
    """How many steps had been tried when each finding came."""
    story: list[str] = field(default_factory=list)
    passes: int = 0
    """The number of reconciliations."""


async def play_on(stage: Stage, history: History) -> Outcome:
    model, actions = stage.model, Actions(stage)
    outcome = Outcome(model.findings, model.reached, story=stage.log)
    stage.log.append(_describe(history.rules))
    try:
        await actions.set_up()
        for position, step in enumerate(history.steps):
            await _take(stage, actions, step, position, outcome)
            for finding in model.findings:
                outcome.found_after.setdefault(finding, position + 1)
        await actions.up_to_date()
        read_status(stage)
        await read_reports(stage)
        if history.afterwards is not None:
            await history.afterwards(stage)
    except RestlessError as error:
        model.expect(11, "the operator comes to rest", False, str(error))
    except Exception as error:  # noqa: BLE001 - a history that raises an error is a finding, and is shrunk like one
        place = traceback.extract_tb(error.__traceback__)[-1]
        model.expect(
            11, f"{type(error).__name__} in {place.name}", False, "".join(traceback.format_exception(error)[-4:])
        )
    outcome.passes = stage.passes
    return outcome


async def _take(stage: Stage, actions: Actions, step: Step, position: int, outcome: Outcome) -> None:
    mark = len(stage.log)
    sentence = await getattr(actions, step.action)(**step.arguments)
    if not sentence:
        return
    outcome.taken.append(position)
    line = f"{len(outcome.taken)}. {sentence}{', and at once:' if step.hurried else ''}"
    stage.log.insert(mark if step.action in ("wait", "recover") else len(stage.log), line)
    if not step.hurried and step.action not in _PREPARATIONS:
        await stage.settle()
        for gate in read_status(stage) if stage.is_running else ():
            outcome.closed_alone.setdefault(gate, position + 1)


def _describe(rules: Rules) -> str:
    chosen = [
        (each.name, getattr(rules, each.name)) for each in fields(rules) if getattr(rules, each.name) != each.default
    ]
    words = [
        name if value is True else f"{name} {', '.join(value) if isinstance(value, tuple) else value}"
        for name, value in chosen
    ]
    return f"Production with {'; '.join(words).replace('_', ' ') or 'the simplest rules'}."


class _WithoutThreads(ThreadPoolExecutor):
    """Threads would make the course of a history depend on the machine."""

    def submit(self, function: Callable[..., Any], /, *arguments: Any, **options: Any) -> Future[Any]:
        future: Future[Any] = Future()
        try:
            future.set_result(function(*arguments, **options))
        except Exception as error:  # noqa: BLE001 - it is raised where the result is awaited
            future.set_exception(error)
        return future


def play(history: History) -> Outcome:
    """Play it in memory. The same history always has the same outcome."""
    state, loop = random.getstate(), asyncio.new_event_loop()
    loop.set_default_executor(_WithoutThreads())
    # The operator waits for a random time after a conflict.
    random.seed(0)
    try:
        return loop.run_until_complete(play_on(MemoryStage(Model(history.rules)), history))
    finally:
        loop.close()
        random.setstate(state)
