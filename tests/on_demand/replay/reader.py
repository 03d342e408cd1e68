"""Asks the commands and the web pages that only read, as somebody would who wants to know everything."""

import traceback
from collections import defaultdict
from collections.abc import Collection, Iterable, Iterator
from concurrent.futures import ThreadPoolExecutor
from datetime import timedelta
from http import HTTPStatus
from pathlib import Path
from tempfile import TemporaryDirectory
from types import SimpleNamespace
from typing import Any
from unittest.mock import patch

from lockflight.cli.audit import pack
from lockflight.policy.plans import model as plan
from tests.fakes.kube_api import KubeApi
from tests.on_demand.replay.recorder import Recorder
from tests.simulation.browser import browser_for
from tests.simulation.pages import READERS
from tests.unit.cli.fakes import Clock, FakeApi, lease, run
from tests.workflow.world import ROOT, FakeWorld

Manifest = dict[str, Any]

_MAX_NEWEST = 3
_PERIOD = timedelta(days=365)
_PRODUCTION = "production"
_QUESTIONS = {
    "Release": ("why {name}", f"plan {{name}} --env {_PRODUCTION}"),
    "Promotion": ("why {name}",),
    "ChangeRequest": ("why {name}",),
}
"""What is asked about an object whenever its next steps have changed."""
_RECORDS = {
    "Release": ("status {name}", "report release {name}", f"values {{name}} --env {_PRODUCTION}"),
    "Promotion": ("status {name}",),
    "ChangeRequest": ("status {name}", "diff {name}", "report change {name}", "audit show {name}"),
    "Environment": (
        "env show {name}",
        "drift show --env {name}",
        "report environment {name} --from {first} --to {last}",
        "audit rules --env {name} --on {last}",
    ),
}
_OVERVIEWS = (
    "board",
    "status",
    "train",
    "calendar",
    "cab agenda",
    "cab minutes",
    "report cadence",
    "audit verify",
    "audit population --from {first} --to {last}",
    "audit custody --from {first} --to {last}",
    "audit overview --from {first} --to {last}",
)
_PAGES_OF_KINDS = {
    "Release": ("/releases/{stack}/{name}", "/pipelines/{stack}/{application}?release={name}"),
    "Promotion": ("/promotions/{stack}/{name}",),
    "ChangeRequest": ("/changes/{stack}/{name}", "/audit/changes/{stack}/{name}"),
    "Environment": ("/environments/{stack}/{name}?days=365",),
}
_PAGES = ("/", "/cab", "/cab/minutes", "/calendar", "/trains", "/delivery", "/audit?from={first}&to={last}")


class Reader:
    """Reads the world as it is at this moment, and changes nothing in it."""

    def __init__(self, world: FakeWorld, recorder: Recorder) -> None:
        self._world, self._recorder, self._objects = world, recorder, [*world.cluster.stored().values()]
        self._clock = Clock()
        self._clock.time = now = world.clock.now()
        self._period = {"first": f"{now - _PERIOD:%Y-%m-%d}", "last": f"{now:%Y-%m-%d}"}
        self._api = self._server()

    def ask_about(self, changed: Collection[Manifest]) -> None:
        """Reading costs more than playing, so only ``why`` of a release is asked for JSON, too."""
        for line in self._filled(_QUESTIONS, changed):
            self.run(line)
        for line in self._filled({"Release": ("why {name} -o json",)}, changed):
            self.run(line)

    def ask_everything(self) -> None:
        overviews = (each.format(**self._period) for each in _OVERVIEWS)
        subjects = self._subjects()
        for line in (*overviews, *self._filled(_QUESTIONS, subjects), *self._filled(_RECORDS, subjects)):
            self.run(line)
            self.run(f"{line} -o json")
        with TemporaryDirectory() as folder:
            target = Path(folder, "pack")
            exported = self.run(f"audit export --to {target}")
            files = sorted(each for each in target.rglob("*") if each.is_file())
            exported["files"] = {str(each.relative_to(target)): each.read_text() for each in files}
            self.run(f"audit verify-pack {target}")

    def run(self, line: str) -> dict[str, Any]:
        """Returns what was recorded. The command gets a thread, because it may start an event loop of its own."""
        signatures = patch.object(pack, "_registries", lambda *_, **__: self._world.artifact_signatures)
        with signatures, ThreadPoolExecutor(1) as thread:
            error = thread.submit(run, self._api, *line.split(), clock=self._clock).exception()
        if error:
            self._recorder.step["failures"].append(f"{line} crashes: {''.join(traceback.format_exception(error)[-2:])}")
        return next(reversed(self._recorder.step["commands"].values()))

    async def open_pages(self) -> None:
        paths = [*(each.format(**self._period) for each in _PAGES), *self._filled(_PAGES_OF_KINDS, self._subjects())]
        api = KubeApi(*self._objects, people=READERS)
        async with browser_for(SimpleNamespace(now=self._clock.now), api) as browser:
            for path in paths:
                answer = await browser.get(path)
                self._recorder.step["pages"][path] = {"status": answer.status, "html": await answer.text()}
                if answer.status >= HTTPStatus.INTERNAL_SERVER_ERROR:
                    self._recorder.step["failures"].append(f"page {path} fails with status {answer.status}")

    def _subjects(self) -> list[Manifest]:
        """Of each kind, the oldest object and the newest ones. Production is the environment that says most."""
        by_kind = defaultdict(list)
        for obj in sorted(self._objects, key=_age):
            by_kind[obj["kind"]].append(obj)
        del by_kind["Environment"][:-1]
        return [obj for oldest, *others in filter(None, by_kind.values()) for obj in (oldest, *others[-_MAX_NEWEST:])]

    def _filled(self, forms: dict[str, tuple[str, ...]], objects: Iterable[Manifest]) -> Iterator[str]:
        stack = self._world.stack
        own = (each for each in objects if each.get("kind") in forms and each["metadata"]["namespace"] == stack)
        for obj in sorted(own, key=lambda each: (each["kind"], each["metadata"]["name"])):
            names = {"stack": stack, "name": obj["metadata"]["name"], "application": obj["spec"].get("application")}
            yield from (form.format(**names, **self._period) for form in forms[obj["kind"]])

    def _server(self) -> FakeApi:
        """An API server with the objects, the target namespaces, and the Secrets in which Helm keeps its revisions."""
        world, api, now = self._world, FakeApi(), self._clock.now()
        api.objects, api.leases = world.cluster.stored(), lambda: lease("operator-1", now)
        for name, namespace in world.cluster.namespaces.items():
            if "/" not in name and name != ROOT:
                api.put({"kind": "Namespace", "metadata": {"name": name, "namespace": "", "labels": namespace.labels}})
        api.secrets = {name: [] for name in world.cluster.namespaces if "/" not in name and name != ROOT}
        api.bound_namespaces = lambda stack: FakeApi.bound_namespaces(api, stack) if stack == world.stack else []
        for (namespace, name), history in world.helm._kept.items():
            for revision in (each.revision for each in history if namespace in api.secrets):
                labels = {"name": name, "status": revision.status.value, plan.PLAN_LABEL: revision.plan}
                api.secrets[namespace].append(
                    {
                        "name": f"sh.helm.release.v1.{name}.v{revision.revision}",
                        "labels": labels | {plan.PROMOTION_LABEL: revision.promotion_uid},
                        "creationTimestamp": f"{revision.created_at or now:%Y-%m-%dT%H:%M:%SZ}",
                    }
                )
        return api


def _age(obj: Manifest) -> tuple[bool, str, str]:
    metadata = obj["metadata"]
    return metadata["name"] == _PRODUCTION, metadata["creationTimestamp"], metadata["name"]
