"""``python -m tests.on_demand.replay.record FOLDER PLAY…`` plays with this checkout, and writes a transcript of each
play.

Later commits find this module by the end of its path, ``replay/record.py``, and call it with these arguments.
"""

import asyncio
import base64
import gc
import json
import logging
import os
import random
import socket
import sys
import time
import traceback
from contextlib import ExitStack
from pathlib import Path
from tempfile import TemporaryDirectory

import structlog

import lockflight
from tests.compatibility.stored.asked import asked_in
from tests.compatibility.stored.fixtures import Stored
from tests.loopback.sitecustomize import Guard
from tests.on_demand.replay import transcript
from tests.on_demand.replay.reader import Reader
from tests.on_demand.replay.recorder import Recorder, wrap_with
from tests.simulation import history
from tests.simulation.process import situations
from tests.simulation.process.obeying import ProcessActions
from tests.simulation.sorts import seeds_in
from tests.simulation.stage import Stage
from tests.workflow.targets.test_drift import look

_NEVER_AT_REST = ("Cluster", "Notifier", "canary paused")
"""Stored situations that only the commands read: the operator lacks their Secrets, or keeps waiting."""


class _Spectator:
    """Ends a step of the transcript after each step of a history, and after each action within a step."""

    def __init__(self, recorder: Recorder, stack: ExitStack) -> None:
        self._recorder, self._is_reading = recorder, True
        self._advice: dict[tuple[str, str, str], object] = {}
        """The next steps of each object, when the commands were last asked about it."""
        wrap_with(stack, situations, "_live_company", self._prepare)
        wrap_with(stack, history, "play_on", self._play)
        wrap_with(stack, history, "_take", self._take)
        wrap_with(stack, ProcessActions, "aside", self._aside)

    def _prepare(self, real, settings) -> Stage:
        """Many seeds share this beginning. It is played once in a process, so no transcript may have it."""
        recorder, self._recorder, self._is_reading = self._recorder, Recorder(), False
        try:
            return real(settings)
        finally:
            self._recorder, self._is_reading = recorder, True

    async def _play(self, real, stage: Stage, played: history.History) -> history.Outcome:
        """Twins come here twice."""
        recorder = self._recorder
        with recorder.attached():
            outcome = await real(stage, played)
            recorder.changes_in(stage.world)
            if self._is_reading:
                reader = Reader(stage.world, recorder)
                reader.ask_everything()
                await reader.open_pages()
        self._advice.clear()
        recorder.end_step("the history ends")
        return outcome

    async def _take(self, real, stage: Stage, actions, step: history.Step, position: int, outcome) -> None:
        taken = len(outcome.taken)
        await real(stage, actions, step, position, outcome)
        is_taken = position in outcome.taken[taken:]
        number = f"{outcome.taken.index(position) + 1}. " if is_taken else ""
        told = next(line for line in reversed(stage.log) if line.startswith(number)) if is_taken else "not possible"
        values = json.dumps(list(step.arguments.values()), default=str)
        self._end(stage, f"{position + 1} {values}: {told.removeprefix(number)}", is_at_rest=not step.hurried)

    async def _aside(self, real, actions: ProcessActions, action) -> bool:
        mark = len(actions.stage.log)
        if is_taken := await real(actions, action):
            self._end(actions.stage, actions.stage.log[mark].strip(), is_at_rest=True)
        return is_taken

    def _end(self, stage: Stage, what: str, *, is_at_rest: bool) -> None:
        self._recorder.changes_in(stage.world)
        if self._is_reading and is_at_rest and not stage.is_interrupted:
            advice = {key: obj.get("status", {}).get("nextSteps") for key, obj in stage.objects.items()}
            if news := [
                stage.objects[key] for key, steps in advice.items() if steps and steps != self._advice.get(key)
            ]:
                Reader(stage.world, self._recorder).ask_about(news)
            self._advice = advice
        self._recorder.end_step(what)


def _play_seed(name: str, recorder: Recorder) -> None:
    with ExitStack() as stack:
        _Spectator(recorder, stack)
        outcome = history.play(seeds_in(name)[0].history())
    recorder.step["failures"] += map(str, outcome.findings)
    recorder.end_step("the judge speaks")


async def _play_stored(stored: Stored, recorder: Recorder) -> None:
    world = stored.world()
    recorder.changes_in(world)
    reader = Reader(world, recorder)
    reader.ask_everything()
    _verify_documents(stored, reader)
    await reader.open_pages()
    recorder.end_step("the data is read as it was stored")
    if stored.name.startswith(_NEVER_AT_REST):
        return
    await world.restart()
    recorder.changes_in(world)
    Reader(world, recorder).ask_about(
        [each for each in world.cluster.all_raw() if each.get("status", {}).get("nextSteps")]
    )
    recorder.end_step("the operator starts")
    await look(world)
    recorder.changes_in(world)
    recorder.end_step("it compares the targets")
    await asked_in(world)
    recorder.changes_in(world)
    recorder.end_step("a notifier is added, and two days pass")


def _verify_documents(stored: Stored, reader: Reader) -> None:
    """The pack, the checkpoint, and the archive that the released version wrote."""
    files = {f"pack/{name}": text for name, text in stored["pack"].items()}
    files |= {f"archive/{name}": text for name, text in stored["archive"].items()}
    with TemporaryDirectory() as folder:
        for name, text in (files | {"key.pem": stored["key"], "checkpoint": stored["checkpoint"]}).items():
            path = Path(folder, name)
            path.parent.mkdir(parents=True, exist_ok=True)
            path.write_bytes(base64.b64decode(text) if name.endswith(".sig") else text.encode())
        archive = f" --archive {folder}/archive" if stored["archive"] else ""
        reader.run(f"audit verify-pack {folder}/pack --key {folder}/key.pem")
        reader.run(f"audit verify --checkpoint {folder}/checkpoint --key {folder}/key.pem{archive}")


def record(play: str) -> list[str]:
    """The transcript of a seed, such as ``story:4``, or of stored data, such as ``format-7:train held``."""
    recorder = Recorder()
    try:
        if play.startswith("format-"):
            random.seed(0)
            with recorder.attached(), asyncio.Runner() as runner:
                runner.get_loop().set_default_executor(history._WithoutThreads())
                runner.run(_play_stored(Stored(*play.split(":")), recorder))
        else:
            _play_seed(play, recorder)
    except Exception as error:  # noqa: BLE001 - the report shows it, and the other plays go on
        recorder.step["failures"].append(f"the play crashes: {''.join(traceback.format_exception(error)[-3:])}")
        recorder.end_step("the play crashes")
    return recorder.lines


def main(folder: str, *plays: str) -> None:
    assert Path(lockflight.__file__).is_relative_to(Path.cwd()), f"{lockflight.__file__} is not of this checkout"
    structlog.configure(wrapper_class=structlog.make_filtering_bound_logger(logging.CRITICAL))
    gc.freeze()
    gc.set_threshold(50_000)
    with socket.socket() as closed_port:
        closed_port.bind(("127.0.0.1", 0))
        Guard(os.devnull, f"http://127.0.0.1:{closed_port.getsockname()[1]}").install()
        for play in plays:
            began = time.process_time()
            transcript.write(transcript.path_of(Path(folder), play), record(play))
            print(f"{time.process_time() - began:6.2f} s  {play}", flush=True)


if __name__ == "__main__":
    main(*sys.argv[1:])
