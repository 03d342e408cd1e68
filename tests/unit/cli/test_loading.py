"""A command loads modules, models, and methods only when it uses them, and behaves as if it had loaded them all."""

import asyncio
import json
import lzma
import subprocess
import sys
from pathlib import Path

import pytest

from tests.workflow.world import PRODUCTION, FakeWorld

ON_DEMAND = "from lockflight.cli.loading import load_on_demand\nload_on_demand()\n"
STORED = max((Path(__file__).parents[2] / "compatibility" / "stored").glob("format-*.json.xz"))

COMMAND = """
import json, sys
import lockflight.cli.main
from lockflight.cli.app import App
from lockflight.cli.connection import Connection

stored = json.load(sys.stdin)

class Api:
    def get(self, kind, *_):
        return stored[kind.name]
    def list(self, kind, *_):
        return [stored[kind.name]] if kind.name in stored else []
    stream = list
    def lease(self, *_):
        return {"spec": {}}

Connection.send
lockflight.cli.main.cli.main(sys.argv[1:], obj=App(server=Api()), standalone_mode=False)
from lockflight.api import deferred
print(json.dumps([[*sys.modules], [model.__name__ for model in deferred._finished]]))
"""


@pytest.mark.parametrize(
    ("command", "most_modules", "most_models", "needless_models"),
    [("why", 125, 40, {"Release", "Environment", "ChangeRequest"}), ("board", 175, 60, {"ChangeRequest", "Notifier"})],
)
async def test_a_command_that_shows_a_status_loads_little(command, most_modules, most_models, needless_models):
    """If it fails, look for a new constant or class that uses an import while its module is loaded."""
    world = FakeWorld()
    await world.environment("production", PRODUCTION)
    release = await world.release("1.0.0")
    name = await world.promote(release, "production")
    await world.settle()
    names = {"Environment": "production", "Release": release, "Promotion": name}
    stored = json.dumps({kind: await world.raw(kind, each) for kind, each in names.items()}).encode()
    arguments = [command, *([name] if command == "why" else []), "-n", world.stack, "--root-namespace", "root"]
    process = await asyncio.create_subprocess_exec(
        sys.executable, "-c", ON_DEMAND + COMMAND, *arguments, stdin=subprocess.PIPE, stdout=subprocess.PIPE
    )
    *printed, loaded = (await process.communicate(stored))[0].decode().splitlines()
    modules, models = json.loads(loaded)
    assert name in " ".join(printed)
    needless = {"kubernetes", "aiohttp", "cryptography", "lockflight.policy.gates", "lockflight.workflow"}
    assert (needless & set(modules), needless_models & set(models)) == (set(), set())
    assert len([each for each in modules if each.startswith("lockflight")]) <= most_modules
    assert len(models) <= most_models


MODELS = """
import json, sys
from pydantic import ValidationError
from lockflight.api import deferred
from lockflight.api.kinds import BY_NAME

def changed(value, change):
    if isinstance(value, dict):
        return change({name: changed(each, change) for name, each in value.items()})
    return [changed(each, change) for each in value] if isinstance(value, list) else value

def read(validate, given, **options):
    try:
        obj = validate(given, **options)
    except ValidationError as error:
        return str(error)
    only = {"spec": True, "status": {"conditions": {0: {"type"}}}}
    return (
        obj.dump(),
        obj.model_dump(exclude_unset=True, exclude={"metadata": {"name"}}),
        obj.model_dump(mode="json", include=only),
        obj.model_dump_json(by_alias=True, exclude_defaults=True),
        obj.with_fields().model_dump_json() == validate(given, **options).model_dump_json(),
    )

deferred.MOST_HANDOVERS = int(sys.argv[1])
for obj in json.load(sys.stdin):
    model, newer = BY_NAME[obj["kind"]].model, changed(obj, lambda part: part | {"newer": "1"})
    damaged = changed(obj, lambda part: {n: [7] if n.endswith(("At", "y")) else each for n, each in part.items()})
    for given in (obj, newer, damaged):
        print(ascii((read(model.model_validate, given), read(model.model_validate_json, json.dumps(given)))))
    print(ascii(read(model.model_validate, newer, extra="ignore")))
print(len(deferred._finished) > 0, deferred._has_sketches)
"""


def _printed(script: str, *arguments: str, given: object = None) -> list[str]:
    command = [sys.executable, "-W", "error", "-c", script, *arguments]
    done = subprocess.run(command, input=json.dumps(given), capture_output=True, text=True, check=False)
    assert (done.returncode, done.stderr) == (0, "")
    return done.stdout.splitlines()


def _paths(value: object, path: str) -> set[str]:
    """Of the objects in a value."""
    if isinstance(value, dict):
        return {path}.union(*(_paths(each, f"{path}.{name}") for name, each in value.items()))
    return set().union(*(_paths(each, path) for each in value)) if isinstance(value, list) else set()


def _stored_objects() -> list[object]:
    """A few that have all nested models that the latest format has."""
    chosen, seen = [], set()
    for situation in json.loads(lzma.decompress(STORED.read_bytes())).values():
        for obj in situation["objects"]:
            if new := _paths(obj, obj["kind"]) - seen:
                chosen.append(obj)
                seen |= new
    return chosen


def test_a_command_reads_and_writes_objects_as_the_operator_does():
    objects = _stored_objects()
    *expected, state = _printed(MODELS, "0", given=objects)
    assert (len(expected) > 100, state) == (True, "False False")
    assert _printed(ON_DEMAND + MODELS, "0", given=objects) == [*expected, "True True"]
    # After many objects, it changes to ordinary models, in the middle of one.
    assert _printed(ON_DEMAND + MODELS, "1000", given=objects) == [*expected, "True False"]


DATACLASSES = """
import copy, pickle
from dataclasses import FrozenInstanceError, dataclass, field, replace

@dataclass(frozen=True, slots=True, order=True)
class Base:
    number: int
    secret: str = field(default="hidden", repr=False, compare=False)

@dataclass(frozen=True, slots=True, kw_only=True)
class Derived(Base):
    names: tuple = field(default_factory=tuple)
    def __repr__(self):
        return f"own {Base.__repr__(self)}"

class Plain(Base):
    pass

@dataclass
class Mutable:
    number: int
    def __post_init__(self):
        self.number += 1

plain = Plain(1)
plain.other = 2
print(plain, plain.other, Derived(1, names=("a",)), replace(Base(1), number=2), Mutable(1), Mutable.__hash__)
print(Base(1) == Base(1, "other"), Base(1) == Derived(1), Base(1) < Base(2), len({Base(1), Base(1), Base(2)}))
print(pickle.loads(pickle.dumps(Derived(1))) == copy.deepcopy(Derived(1)))
for attempt in ("Base(1).number = 2", "Base(1).other = 2", "del Derived(1).names", "plain.number = 2", "Base()"):
    try:
        exec(attempt)
    except (FrozenInstanceError, TypeError) as error:
        print(repr(error))
"""


def test_dataclasses_behave_as_usual():
    expected = _printed(DATACLASSES)
    assert len(expected) == 8
    assert _printed(ON_DEMAND + DATACLASSES) == expected


@pytest.mark.parametrize(("library", "module"), [("fpdf", "writers.pdf"), ("minio", "adapters.archive_s3")])
def test_a_missing_extra_shows_when_its_module_is_imported(library, module):
    script = (
        f"import sys\nsys.modules[{library!r}] = None\ntry: import lockflight.{module}\nexcept ImportError: print(1)"
    )
    assert _printed(ON_DEMAND + script) == ["1"]
