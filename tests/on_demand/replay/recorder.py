"""Stands at the fakes, and writes down what passes through them.

It attaches itself from outside, so that it can be lent to a commit whose simulation knows nothing about it.
"""

import dataclasses
import inspect
import itertools
import json
import re
import secrets
import shlex
import tempfile
import uuid
from collections import Counter, defaultdict
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from functools import partial, wraps
from pathlib import Path
from typing import Any
from unittest.mock import patch

from click.testing import CliRunner, Result

from tests.fakes import FakeCluster, FakeHelm, FakeNotify, RecordingEvents
from tests.on_demand.replay.transcript import Step
from tests.simulation.hub import _Hub
from tests.unit.cli.fakes import FakeApi
from tests.workflow.faults import Faults
from tests.workflow.world import FakeWorld

_READING_VERBS = ("get", "list", "review", "labels", "dry run", "apply")
"""The operator applies an object only as a dry run."""
_REQUESTS_OF_COMMANDS = {
    "get": ("reads", "get"),
    "list": ("reads", "list"),
    "items": ("reads", "list"),
    "config": ("reads", "get"),
    "lease": ("reads", "get Lease"),
    "read_namespace": ("reads", "get Namespace"),
    "bound_namespaces": ("reads", "list Namespace"),
    "helm_secrets": ("reads", "list Secret"),
    "can_i": ("reads", "review SelfSubjectAccessReview"),
    "own_rules": ("reads", "review SelfSubjectRulesReview"),
    "may": ("reads", "review SubjectAccessReview"),
    "whoami": ("reads", "review SelfSubjectReview"),
    "create": ("writes", "create"),
    "merge": ("writes", "patch"),
    "append": ("writes", "append"),
    "annotate_namespace": ("writes", "annotate Namespace"),
}
_CACHED = " (may be cached)"
_TEMPORARY_FOLDER = re.compile(re.escape(str(Path(tempfile.gettempdir(), tempfile.gettempprefix()))) + r"\w{8}")


class Recorder:
    """Records one play. ``end_step`` turns all that has happened since the last call into a line."""

    def __init__(self) -> None:
        self.lines: list[str] = []
        self.step: Step = defaultdict(list, commands={}, pages={}, passing={})
        self._objects: dict[str, str] = {}
        self._command: Step | None = None
        self._is_in_request = False

    def changes_in(self, world: FakeWorld) -> None:
        """Note the objects that are new, different, or gone."""
        objects = {key: json.dumps(obj, sort_keys=True, default=str) for key, obj in _objects_of(world)}
        changed = {key: json.loads(text) for key, text in objects.items() if self._objects.get(key) != text}
        self.step["objects"] = changed | dict.fromkeys(self._objects.keys() - objects.keys())
        self._objects, passing = objects, self.step["passing"]
        for key, statuses in passing.items():
            if statuses[-1] == json.loads(objects.get(key, "{}")).get("status"):
                statuses.pop()
        self.step["passing"] = {key: statuses for key, statuses in passing.items() if statuses}

    def end_step(self, what: str) -> None:
        step = {key: value for key, value in self.step.items() if value} | {"step": what}
        self.lines.append(_TEMPORARY_FOLDER.sub("TMP", json.dumps(step, sort_keys=True)))
        self.step = defaultdict(list, commands={}, pages={}, passing={})

    @contextmanager
    def attached(self) -> Iterator[None]:
        """Listen at the fakes, and give the same values in every run for what is random."""
        numbers = itertools.count(1)
        with ExitStack() as stack:
            wrap = partial(wrap_with, stack)
            stack.enter_context(patch.object(secrets, "token_hex", lambda size: f"{next(numbers):0{2 * size}x}"))
            stack.enter_context(patch.object(secrets, "token_urlsafe", lambda size: "x" * size))
            wrap(FakeCluster, "put", _with_uid)
            wrap(_Hub, "put", _with_uid)
            wrap(FakeCluster, "_check_request", self._request)
            wrap(FakeCluster, "stream", self._list)
            wrap(FakeCluster, "may", self._review)
            wrap(FakeCluster, "patch_status", self._status)
            wrap(Faults, "around", self._action)
            wrap(FakeHelm, "test", partial(self._helm, "writes", "test HelmRelease"))
            wrap(FakeHelm, "revisions", partial(self._helm, "reads", "list HelmRevision"))
            wrap(FakeHelm, "recorded", partial(self._helm, "reads", "get HelmRevision"))
            wrap(RecordingEvents, "emit", self._event)
            wrap(FakeNotify, "post", self._post)
            wrap(CliRunner, "invoke", self._invoke)
            for api in (FakeApi, *FakeApi.__subclasses__()):
                for name in _REQUESTS_OF_COMMANDS.keys() & vars(api).keys():
                    wrap(api, name, partial(self._request_of_command, *_REQUESTS_OF_COMMANDS[name]))
            yield

    def _request(self, real, cluster, verb, kind, namespace, name) -> None:
        self.step["reads" if verb in _READING_VERBS else "writes"].append(_words(verb, kind, namespace, name))
        real(cluster, verb, kind, namespace, name)

    async def _list(self, real, cluster, kind, namespace=None, selector=""):
        if selector:
            self.step["reads"].append(_words("select", kind, selector))
        async for obj in real(cluster, kind, namespace, selector):
            yield obj

    async def _review(self, real, cluster, *arguments, **options):
        """The adapter may answer from its cache, unless the answer has to be fresh."""
        allowed = await real(cluster, *arguments, **options)
        self.step["reads"][-1] += "" if options.get("fresh", True) else _CACHED
        return allowed

    async def _status(self, real, cluster, kind, namespace, name, *arguments, **options):
        patched = await real(cluster, kind, namespace, name, *arguments, **options)
        status = cluster.raw(kind, namespace, name).get("status")
        self.step["passing"].setdefault(f"{kind} {namespace}/{name}", []).append(status)
        return patched

    def _action(self, real, faults, what, *arguments):
        """What Helm, Argo CD, and Flux do. The requests to the hub also pass here, but are noted by ``_request``."""
        if not what.startswith(("create ", "patch ", "delete ")):
            verb, _, name = what.partition(" ")
            self.step["writes"].append(_words(verb, name and "HelmRelease", name))
        return real(faults, what, *arguments)

    def _helm(self, part, request, real, helm, *arguments, **options):
        words = _words(request, *(each for each in arguments if isinstance(each, str | int)))
        self.step[part].append(words + ("" if options.get("fresh", True) else _CACHED))
        return real(helm, *arguments, **options)

    def _event(self, real, events, obj, severity, reason, message) -> None:
        self.step["events"].append(f"{reason} {obj.kind} {obj.metadata.name} {severity}: {message}")
        real(events, obj, severity, reason, message)

    def _post(self, real, notify, url, address, post):
        self.step["notifications"].append(json.loads(post.body))
        return real(notify, url, address, post)

    def _invoke(self, real, runner, cli, arguments, **options) -> Result:
        commands, line = self.step["commands"], _TEMPORARY_FOLDER.sub("TMP", shlex.join(arguments))
        names = itertools.chain([line], (f"{line} #{number}" for number in itertools.count(2)))
        command = self._command = commands[next(name for name in names if name not in commands)] = defaultdict(list)
        try:
            result = real(runner, cli, arguments, **options)
        finally:
            self._command = None
        command |= {"exit": result.exit_code, "stdout": result.stdout, "stderr": result.stderr}
        return result

    def _request_of_command(self, part, request, real, api, *arguments, **options):
        """The fake answers some requests with its own methods, which are no further requests."""
        if self._command is None or self._is_in_request:
            return real(api, *arguments, **options)
        words = (getattr(each, "name", each) for each in (*arguments, *options.values()))
        self._command[part].append(_words(request, *(each for each in words if isinstance(each, str))))
        self._is_in_request = True
        try:
            return real(api, *arguments, **options)
        finally:
            self._is_in_request = False


def wrap_with(stack: ExitStack, owner: Any, name: str, wrapper: Callable[..., Any]) -> None:
    """Until the stack closes, calls of a function go to ``wrapper``, which gets the function as its first argument."""
    real = inspect.getattr_static(owner, name)
    stack.enter_context(patch.object(owner, name, wraps(real)(lambda *given, **named: wrapper(real, *given, **named))))


def _words(*words: Any) -> str:
    return " ".join(str(each) for each in words if each)


def _with_uid(real, cluster, obj):
    """A UID follows from the name. If it were counted, one more write would change all later UIDs and hashes."""
    raw = obj if isinstance(obj, dict) else obj.dump()
    metadata = raw["metadata"]
    key = raw["kind"], metadata["namespace"], metadata["name"]
    if not metadata.get("uid") and key not in cluster._objects:
        lives = vars(cluster).setdefault("lives_of_names", Counter())
        lives[key] += 1
        raw = raw | {"metadata": metadata | {"uid": str(uuid.uuid5(uuid.NAMESPACE_OID, f"{key} {lives[key]}"))}}
    return real(cluster, raw)


def _objects_of(world: FakeWorld) -> Iterator[tuple[str, Any]]:
    """Resource versions are left out: they only count the writes, and those are compared by themselves."""
    cluster = world.cluster
    for (kind, namespace, name), obj in cluster.stored().items():
        metadata = {key: value for key, value in obj["metadata"].items() if key != "resourceVersion"}
        yield f"{kind} {namespace}/{name}", obj | {"metadata": metadata}
    for name, namespace in cluster.namespaces.items():
        session = namespace.break_glass and dataclasses.astuple(namespace.break_glass)
        yield f"Namespace {name}", {"labels": dict(namespace.labels), "breakGlass": session}
    for name, annotations in cluster.annotations.items():
        yield f"Annotations {name}", annotations
    for (namespace, kind, name), obj in cluster.rbacs.items():
        yield f"{kind} {namespace}/{name}", obj
    for (namespace, name), history in world.helm._kept.items():
        for kept in history:
            revision = kept.revision
            labels = revision.version, revision.release_digest, revision.plan, revision.promotion_uid
            content = {"status": revision.status, "labels": labels, "chart": kept.chart_digest, "values": kept.values}
            yield f"HelmRevision {namespace}/{name}.v{revision.revision}", content
