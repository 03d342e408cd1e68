"""The real command line, on the objects of a stage."""

import asyncio
import copy
import itertools
import json
import shlex
from concurrent.futures import ThreadPoolExecutor
from datetime import datetime, timedelta

from click.testing import Result
from pydantic import ValidationError

from lockflight.api.common import CREATOR_ANNOTATION, EDITORS_ANNOTATION
from lockflight.api.kinds import BY_NAME
from lockflight.cli.client import Identity
from lockflight.operations.common.errors import CliError
from tests.simulation.process.stage import ProcessStage
from tests.unit.cli.fakes import Clock, FakeApi, lease, run


class _Api(FakeApi):
    """Stamps what is written as the API server does. Neither RBAC nor admission policies refuse anything."""

    def __init__(self, stage: ProcessStage, person: str) -> None:
        super().__init__()
        self._stage, self._person = stage, person
        self.leases = lambda: lease("operator-1", stage.now())
        self.refresh()

    def refresh(self) -> None:
        self.objects = dict(self._stage.objects)
        for each in self._stage.cluster.namespaces.values():
            metadata = {"name": each.name, "namespace": "", "labels": dict(each.labels)}
            self.objects["Namespace", "", each.name] = {"kind": "Namespace", "metadata": metadata}

    def put(self, manifest) -> None:
        meta = manifest["metadata"]
        annotations = meta.setdefault("annotations", {})
        if (manifest["kind"], meta["namespace"], meta["name"]) in self.objects:
            editors = (*annotations.get(EDITORS_ANNOTATION, "").split(","), self._person)
            annotations[EDITORS_ANNOTATION] = ",".join(dict.fromkeys(filter(None, editors)))
        else:
            annotations[CREATOR_ANNOTATION], meta["uid"] = self._person, ""
        self._stage.put(copy.deepcopy(manifest), self._person)
        self.refresh()

    def create(self, kind, namespace, body):
        if prefix := body["metadata"].get("generateName"):
            names = (f"{prefix}x7k{number}p" for number in itertools.count(2))
            # The API server would hardly draw the name of a pruned object again.
            model = self._stage.model
            used = {*model.promotions, *model.changes, *(name for of, _, name in self.objects if of == kind.name)}
            name = next(each for each in names if each not in used)
            body = {**body, "metadata": {"name": name, **body["metadata"]}}
        return self.get(kind, namespace, super().create(kind, namespace, body)["metadata"]["name"])

    def merge(self, kind, namespace, name, patch):
        super().merge(kind, namespace, name, patch)
        return self.get(kind, namespace, name)

    def append(self, kind, namespace, name, field, entry):
        self._stage.add(self.get(kind, namespace, name), field, dict(entry))
        self.refresh()
        return self.get(kind, namespace, name)

    def whoami(self) -> Identity:
        return Identity(self._person, ("system:authenticated",))


class _Clock(Clock):
    """While a command waits, the operator works."""

    def __init__(self, stage: ProcessStage, api: _Api) -> None:
        self._stage, self._api, self._loop = stage, api, asyncio.get_running_loop()

    def now(self) -> datetime:
        return self._stage.now()

    def sleep(self, seconds: float) -> None:
        asyncio.run_coroutine_threadsafe(self._work(seconds), self._loop).result()
        self._api.refresh()

    async def _work(self, seconds: float) -> None:
        self._stage.world.clock.advance(timedelta(seconds=seconds))
        await self._stage.settle()


def run_kubectl_as(stage: ProcessStage, person: str, words: list[str]) -> str:
    """Run ``kubectl patch``, or ``echo MANIFEST | kubectl create -f -``. Returns the refusal, if there is one."""
    api = _Api(stage, person)
    try:
        if words[0] == "echo":
            assert words[2:] == ["|", "kubectl", "create", "-f", "-"], words
            manifest = json.loads(words[1])
            api.create(BY_NAME[manifest["kind"]], manifest["metadata"]["namespace"], manifest)
        elif "patch" in words:
            _patch(api, words, person)
        else:
            return "it does not say which field to set"
    except (CliError, ValidationError) as error:
        return str(error)
    return ""


def _patch(api: _Api, words: list[str], person: str) -> None:
    """A merge patch, or a JSON patch that adds to a list in the status."""
    resource, name = words[words.index("patch") + 1 :][:2]
    kind = next(each for each in BY_NAME.values() if resource.partition(".")[0] in (each.short, each.name.lower()))
    namespace, text = (words[words.index(option) + 1] for option in ("-n", "-p"))
    if isinstance(patch := json.loads(text), dict):
        api.merge(kind, namespace, name, patch)
        return
    for operation in patch:
        _, part, field, end = operation["path"].split("/")
        assert (operation["op"], part, end) == ("add", "status", "-"), operation
        stamps = {"releaseDigest": api.get(kind, namespace, name)["status"]["digest"]} if field == "evidence" else {}
        api.append(kind, namespace, name, field, {**stamps, **operation["value"], "by": person})


async def run_as(stage: ProcessStage, person: str, line: str) -> Result:
    """Run a command, and answer its question with yes. The command and the operator take turns."""
    api, arguments = _Api(stage, person), shlex.split(line.removeprefix("lockflight "))
    clock = _Clock(stage, api)
    with ThreadPoolExecutor(1) as thread:
        return await asyncio.wrap_future(thread.submit(run, api, *arguments, clock=clock, stdin="y\n", terminal=True))
