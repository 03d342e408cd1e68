"""A person who types what Lockflight has printed, with a kubeconfig whose current namespace is another one."""

import asyncio
import itertools
import json
import subprocess
import uuid
from collections.abc import Iterator, Mapping, Sequence
from contextlib import chdir, contextmanager, nullcontext
from datetime import timedelta
from tempfile import TemporaryDirectory

from click.testing import Result

from lockflight.api.common import CREATOR_ANNOTATION
from lockflight.api.kinds import BY_NAME
from lockflight.cli.client import Identity
from lockflight.operations.common.manifests import Manifest
from tests.comparing import compare_targets
from tests.printed import PLACEHOLDER, problem_of
from tests.unit.cli.fakes import Clock, FakeApi, run
from tests.workflow.world import FakeWorld

TYPED = {
    "ROLE": "cab", "OUTCOME": "Successful", "SUMMARY": "it went well", "WHY": "it is mended", "TITLE": "New limits",
    "RISK": "small, tested", "IMPACT": "none", "RESULT": "Passed", "APPLICATION": "payments", "VERSION": "9.0.0",
    "CHART": "oci://registry.example/app:1.0.0", "TYPE": "unit-tests", "RANGE": ">=1", "STACK": "payments",
    "ANSWER": "Sam is on call",
}  # fmt: skip
"""What the person types for a placeholder, unless the situation says otherwise."""


def _objects_of(world: FakeWorld) -> dict[tuple[str, str, str], Manifest]:
    """They are the world's own. ``FakeApi`` only hands out copies, and replaces what is written."""
    objects = world.cluster.stored()
    for each in world.cluster.namespaces.values():
        metadata = {"name": each.name, "namespace": "", "labels": dict(each.labels)}
        objects["Namespace", "", each.name] = {"kind": "Namespace", "metadata": metadata}
    return objects


def reading(world: FakeWorld) -> FakeApi:
    """An API server with the objects of a world. What a command writes does not reach the world."""
    api = FakeApi()
    api.objects = _objects_of(world)
    return api


class _Api(FakeApi):
    """Reads and writes the objects of a world, and stamps them as the API server does."""

    namespace = "elsewhere"

    def __init__(self, world: FakeWorld, person: str) -> None:
        self.world, self.person = world, person
        super().__init__()
        self.refresh()

    def refresh(self) -> None:
        self.objects = _objects_of(self.world)

    def put(self, manifest) -> None:
        meta = manifest["metadata"]
        if (manifest["kind"], meta["namespace"], meta["name"]) not in self.objects:
            meta.setdefault("annotations", {}).setdefault(CREATOR_ANNOTATION, self.person)
            meta["uid"] = str(uuid.uuid4())
        self.world.cluster.put(manifest)
        self.refresh()

    def create(self, kind, namespace, body):
        if prefix := body["metadata"].get("generateName"):
            names = (f"{prefix}x7k{number}p" for number in itertools.count(2))
            name = next(each for each in names if (kind.name, namespace, each) not in self.objects)
            body = {**body, "metadata": {"name": name, **body["metadata"]}}
        return super().create(kind, namespace, body)

    def merge(self, kind, namespace, name, patch):
        super().merge(kind, namespace, name, patch)
        return self.get(kind, namespace, name)

    def append(self, kind, namespace, name, field, entry):
        stored = self.objects[kind.name, namespace, name]
        self.objects[kind.name, namespace, name] = {**stored, "status": {field: [], **stored["status"]}}
        return super().append(kind, namespace, name, field, entry)

    def whoami(self) -> Identity:
        return Identity(self.person, ("system:authenticated",))


class _Clock(Clock):
    """While a command waits, the operator works."""

    def __init__(self, api: _Api) -> None:
        self._api, self._loop = api, asyncio.get_running_loop()

    def now(self):
        return self._api.world.clock.now()

    def sleep(self, seconds: float) -> None:
        asyncio.run_coroutine_threadsafe(work(self._api.world, seconds), self._loop).result()
        self._api.refresh()


async def work(world: FakeWorld, seconds: float = 1) -> None:
    """Let the operator work, including the comparisons that it has asked for out of turn."""
    world.clock.advance(timedelta(seconds=seconds))
    await world.settle()
    if world.process.deps.comparisons.take_requests():
        await compare_targets(world.process.deps)
        await world.settle()


async def run_as(world: FakeWorld, person: str, arguments: Sequence[str], namespace: str = _Api.namespace) -> Result:
    """Run a command, and answer its question with yes. Neither RBAC nor admission policies refuse anything."""
    api = _Api(world, person)
    api.namespace = namespace
    return await asyncio.to_thread(run, api, *arguments, clock=_Clock(api), stdin="y\n", terminal=True)


async def type_in(
    world: FakeWorld, words: list[str], person: str, typed: Mapping[str, str] = TYPED, *, with_notes: bool = False
) -> str:
    """Fill in the placeholders of a printed command, run it, and answer its question with yes. Returns its output."""
    assert problem_of(words) is None, f"{' '.join(words)}: {problem_of(words)}"
    filled = [PLACEHOLDER.sub(lambda found: {**TYPED, **typed}[found[0]], word) for word in words]
    if filled[0] == "kubectl":
        return _objects_named_by(_Api(world, person), filled)
    with _in_checkout(filled[filled.index("--version") + 1]) if "--from-git" in filled else nullcontext():
        result = await run_as(world, person, filled[1:])
    assert result.exit_code == 0, f"{' '.join(filled)}: {result.output}"
    assert result.stdout.strip(), f"{' '.join(filled)}: {result.output}"
    return result.output if with_notes else result.stdout


@contextmanager
def _in_checkout(version: str) -> Iterator[None]:
    """Whoever creates a release stands in the application's repository, at the commit with its tag."""
    git = ["git", "-c", "user.name=dana", "-c", "user.email=dana@example.com"]
    with TemporaryDirectory() as folder, chdir(folder):
        for arguments in (["init", "-qb", "main"], ["commit", "-qm", "Fix", "--allow-empty"], ["tag", f"v{version}"]):
            subprocess.run([*git, *arguments], check=True)
        yield


def _objects_named_by(api: _Api, words: list[str]) -> str:
    """What a kubectl command would show or edit. tests/e2e/test_printed_commands.py runs the real program."""
    namespace = words[words.index("-n") + 1] if "-n" in words else None
    _, short, *rest = (word for word in words[1:] if word not in ("-n", "-A", namespace))
    kind = next(kind for kind in BY_NAME.values() if short in (kind.short, f"{kind.plural}.lockflight.dev"))
    found = [api.get(kind, str(namespace), rest[0])] if rest and rest[0] != "-o" else api.list(kind, namespace)
    assert found, f"{' '.join(words)} finds nothing"
    if "--type=merge" in words:
        api.merge(kind, str(namespace), rest[0], json.loads(words[-1]))
    if "--type=json" in words:
        (patch,) = json.loads(words[-1])
        entry = {**patch["value"], "by": api.person, "generation": found[0]["metadata"]["generation"]}
        api.append(kind, str(namespace), rest[0], patch["path"].split("/")[2], entry)
    return json.dumps(found)
