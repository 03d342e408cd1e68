"""A command loads a module only when it uses it."""

import asyncio
import json
import subprocess
import sys

import pytest

from tests.workflow.world import PRODUCTION, FakeWorld

ON_DEMAND = "from lockflight.cli.loading import load_on_demand\nload_on_demand()\n"

COMMAND = """
import json, sys
import lockflight.cli.main
from lockflight.cli.app import App
from lockflight.cli.client import Identity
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
    def whoami(self):
        return Identity("alice", ())
    def can_i(self, verb, resource, namespace, name):
        return name == "cab"
    append = get

Connection.send
lockflight.cli.main.cli.main(sys.argv[1:], obj=App(server=Api(), chosen_root="root"), standalone_mode=False)
print(json.dumps([*sys.modules]))
"""


@pytest.mark.parametrize(("command", "most_modules"), [("why", 125), ("board", 175), ("approve", 200)])
async def test_a_common_command_loads_little(command, most_modules):
    """If it fails, look for a new constant or class that uses an import while its module is loaded."""
    world = FakeWorld()
    await world.environment("production", PRODUCTION)
    release = await world.release("1.0.0")
    change = await world.change("chg-1", release)
    name = await world.promote(release, "production")
    await world.settle()
    names = {"Environment": "production", "Release": release, "Promotion": name, "ChangeRequest": change}
    stored = json.dumps({kind: await world.raw(kind, each) for kind, each in names.items()}).encode()
    own = {"why": [name], "board": [], "approve": [change, "--yes"]}[command]
    arguments = [command, *own, "-n", world.stack]
    process = await asyncio.create_subprocess_exec(
        sys.executable, "-c", ON_DEMAND + COMMAND, *arguments, stdin=subprocess.PIPE, stdout=subprocess.PIPE
    )
    *printed, loaded = (await process.communicate(stored))[0].decode().splitlines()
    modules = json.loads(loaded)
    assert (change if command == "approve" else name) in " ".join(printed)
    needless = {"kubernetes", "aiohttp", "cryptography", "lockflight.policy.gates", "lockflight.workflow"}
    needless |= {"lockflight.api.models", "lockflight.policy.rules.effective", "lockflight.policy.audit.events"}
    assert needless & set(modules) == set()
    assert len([each for each in modules if each.startswith("lockflight")]) <= most_modules


def _printed(script: str) -> list[str]:
    command = [sys.executable, "-W", "error", "-c", script]
    done = subprocess.run(command, capture_output=True, text=True, check=False)
    assert (done.returncode, done.stderr) == (0, "")
    return done.stdout.splitlines()


@pytest.mark.parametrize(("library", "module"), [("fpdf", "writers.pdf"), ("minio", "adapters.archive_s3")])
def test_a_missing_extra_shows_when_its_module_is_imported(library, module):
    script = (
        f"import sys\nsys.modules[{library!r}] = None\ntry: import lockflight.{module}\nexcept ImportError: print(1)"
    )
    assert _printed(ON_DEMAND + script) == ["1"]
