"""Holds the web server's store: the objects for lists and overviews, kept up to date by watches.

The page of a single object reads it anew with the person's own credentials. So this store keeps only "outlines",
without the details that only those pages show. Pages read it through ``readable.py``, which applies the person's
rights.
"""

import asyncio
from collections import defaultdict
from collections.abc import AsyncIterator, Collection, Iterable, Mapping
from contextlib import suppress
from functools import lru_cache
from typing import Any, Final, NamedTuple

import structlog
from pydantic import ValidationError

from lockflight.api.changerequest import ChangePhase, ChangeRequest
from lockflight.api.common import API_VERSION, Condition, Ref
from lockflight.api.environment import Environment
from lockflight.api.kinds import BY_NAME, Kind
from lockflight.api.models import RULE_MODELS, AnyObject
from lockflight.api.promotion import Phase, Promotion
from lockflight.api.release import Boarded, Obstacle, Release, Source
from lockflight.api.schema import TOO_DEEP
from lockflight.api.unreadable import advice
from lockflight.insight.promotions.board import Stack, stacks
from lockflight.memory.sharing import Sharing
from lockflight.policy.approvals.persons import Persons, persons_of

log = structlog.get_logger()


WATCHED: Final = (*RULE_MODELS, Release, Promotion, ChangeRequest)
"""The kinds that overviews show."""

_PAUSE: Final = 0.3
"""Seconds for which changes are collected before pages are notified."""
_LAST_APPLIED: Final = "kubectl.kubernetes.io/last-applied-configuration"
"""A copy of the whole object, which kubectl and Argo CD leave."""
_PROMOTION_DETAILS: Final = (
    "gates", "forecast", "plan", "components", "steps", "verification", "beside", "history", "attestations", "soak",
)  # fmt: skip
_COMPONENT_OUTLINE: Final = ("name", "helmRelease", "revision", "state")
"""What it takes to tell what became of a release."""
_RELEASE_DETAILS: Final = ("components", "environments", "evidence", "rollbackPlan")
_RELEASE_OUTLINE: Final = (
    "observedGeneration", "conditions", "nextSteps", "digest", "trains", "route", "obstacles", "earlierHold", "pruned",
    "bulkChanges", "rejections",
)  # fmt: skip
_FINAL_PHASES: Final = frozenset(phase.value for phase in Phase if phase.final)
_ENDED_PHASES: Final = frozenset(phase.value for phase in ChangePhase if phase.ended)


class Omitted(NamedTuple):
    """A summary of what a release's outline lacks, which tells whether it is worth reading in full."""

    deployment_records: tuple[str, ...] = ()
    """The environments in which it has been."""
    helm_releases: tuple[str, ...] = ()
    """The names that it gives to Helm releases."""
    is_irreversible: bool = False


class Objects:
    """Lockflight's objects by kind, namespace, and name."""

    def __init__(self) -> None:
        self._kinds: dict[str, dict[str, dict[str, AnyObject]]] = defaultdict(lambda: defaultdict(dict))
        self._sharing = Sharing(Boarded, Condition, Obstacle, Ref, Source)
        self._omitted: dict[tuple[str, str], Omitted] = {}
        self._versions: dict[str, int] = defaultdict(int)
        self._stacks: dict[str, tuple[int, Stack | None]] = {}
        self._changed: dict[asyncio.Event, set[str]] = {}
        self._unread: set[str] = set()
        self._complete = asyncio.Event()
        self._complete.set()
        self.first_page = asyncio.Event()
        """Set when a page was made from the first objects."""
        self.missing: dict[tuple[str, str | None], None] = {}
        """Kinds that may not be read anymore, with the namespace; None: in all namespaces."""
        self.unreadable: dict[tuple[str, str, str], str] = {}
        """What to do about each object that this version cannot read, by kind, namespace, and name."""

    def put(self, kind: Kind, manifest: Mapping[str, Any]) -> None:
        """Store an object without its details. One that this version cannot read is only noted in ``unreadable``."""
        meta = manifest["metadata"]
        if manifest.get(TOO_DEEP):
            self._put_unreadable(kind, meta["namespace"], meta["name"], None)
            return
        try:
            obj = kind.model.model_validate(
                {"apiVersion": API_VERSION, "kind": kind.name, **overview(kind, manifest)}, extra="ignore"
            )
        except ValidationError as error:
            log.warning("skipped an object", kind=kind.name, namespace=meta["namespace"], name=meta["name"],
                        problem=error.errors()[0]["msg"])  # fmt: skip
            self._put_unreadable(kind, meta["namespace"], meta["name"], error)
            return
        self.unreadable.pop((kind.name, meta["namespace"], meta["name"]), None)
        if kind.model in (Release, Promotion, ChangeRequest):
            self._sharing.share(obj)
        self._kinds[kind.name][meta["namespace"]][meta["name"]] = obj
        if kind.model is Release:
            self._omitted[meta["namespace"], meta["name"]] = _omitted_from(manifest)
        self._tell(meta["namespace"])

    def _put_unreadable(self, kind: Kind, namespace: str, name: str, error: ValidationError | None) -> None:
        self._kinds[kind.name][namespace].pop(name, None)
        self.unreadable[kind.name, namespace, name] = advice(kind.name, namespace, name, error, "this web server")
        self._tell(namespace)

    def put_written(self, kind: Kind, manifest: Mapping[str, Any]) -> None:
        """Store an object as a write returned it, unless the watch was faster and has brought a later state."""
        meta = manifest["metadata"]
        stored = self._kinds[kind.name][meta["namespace"]].get(meta["name"])
        if stored is None or not _is_older(meta["resourceVersion"], stored.metadata.resource_version):
            self.put(kind, manifest)

    def remove(self, kind: Kind, namespace: str, name: str) -> None:
        """Forget an object."""
        if kind.model is Release:
            self._omitted.pop((namespace, name), None)
        was_unreadable = self.unreadable.pop((kind.name, namespace, name), None) is not None
        if self._kinds[kind.name][namespace].pop(name, None) is not None or was_unreadable:
            self._tell(namespace)

    def keep_only(self, kind: Kind, namespace: str | None, names: Collection[tuple[str, str]]) -> None:
        """Forget all objects of a kind, in a namespace or in all, except those named."""
        by_namespace = self._kinds[kind.name]
        for each_namespace in [namespace] if namespace is not None else list(by_namespace):
            for name in [name for name in by_namespace[each_namespace] if (each_namespace, name) not in names]:
                self.remove(kind, each_namespace, name)
        for kind_name, each_namespace, name in list(self.unreadable):
            if kind_name == kind.name and namespace in (None, each_namespace) and (each_namespace, name) not in names:
                self.remove(kind, each_namespace, name)

    def all[T: AnyObject](self, model: type[T], namespaces: Iterable[str] | None = None) -> list[T]:
        """Objects of a kind in these namespaces, or in all, sorted by namespace and name."""
        by_namespace = self._kinds[model.__name__]
        selected = sorted(by_namespace if namespaces is None else set(namespaces) & by_namespace.keys())
        return [by_namespace[ns][name] for ns in selected for name in sorted(by_namespace[ns])]  # type: ignore[misc]

    def get[T: AnyObject](self, model: type[T], namespace: str, name: str) -> T | None:
        """One object."""
        return self._kinds[model.__name__].get(namespace, {}).get(name)  # type: ignore[return-value]

    def omitted(self, release: Release) -> Omitted:
        """The gist of what the store has left out of a release."""
        return self._omitted.get((release.metadata.namespace, release.metadata.name), Omitted())

    @property
    def persons(self) -> Persons:
        """Who is behind which name, by the settings in the status of the environments."""
        by_namespace = self._kinds[Environment.__name__].values()
        return persons_of(e for by_name in by_namespace for e in by_name.values() if isinstance(e, Environment))

    def namespaces(self) -> list[str]:
        """The namespaces that have an Environment, even if it cannot be read."""
        names = {name for name, environments in self._kinds[Environment.__name__].items() if environments}
        return sorted(names | {namespace for kind, namespace, _ in self.unreadable if kind == Environment.__name__})

    def version(self, namespace: str) -> int:
        """Rises with each change of an object in the namespace."""
        return self._versions.get(namespace, 0)

    def stack(self, namespace: str) -> Stack | None:
        """The board of a stack; None if it has no environments."""
        version = self._versions[namespace]
        cached = self._stacks.get(namespace)
        if cached is None or cached[0] != version:
            namespaces = (namespace,)
            built = stacks(
                self.all(Environment, namespaces), self.all(Release, namespaces), self.all(Promotion, namespaces)
            )
            cached = self._stacks[namespace] = (version, built[0] if built else None)
        return cached[1]

    def lose(self, kind: Kind, namespace: str | None) -> None:
        """Forget the objects of a kind, in a namespace or in all, because they may not be read anymore."""
        self.missing[kind.name, namespace] = None
        self.keep_only(kind, namespace, ())
        self._tell_all()

    # Reading for the first time

    def expect(self, kinds: Iterable[str]) -> None:
        """These kinds are being read. Until all of them are complete, pages are not told about changes."""
        self._unread |= set(kinds)
        self._complete.clear()

    def complete(self, kind: str) -> None:
        """All objects of the kind are here."""
        self._unread.discard(kind)
        if not self._unread and not self._complete.is_set():
            self._complete.set()
            self._tell_all()

    @property
    def is_complete(self) -> bool:
        """Whether all kinds were read."""
        return self._complete.is_set()

    async def wait_until_complete(self, seconds: float) -> bool:
        """Wait until all kinds were read. Returns False if that takes longer."""
        with suppress(TimeoutError):
            async with asyncio.timeout(seconds):
                await self._complete.wait()
        return self.is_complete

    # Telling pages that something changed

    def _tell(self, namespace: str) -> None:
        self._versions[namespace] += 1
        if self.is_complete:
            self._tell_pages((namespace,))

    def _tell_all(self) -> None:
        self._tell_pages(self._versions)

    def _tell_pages(self, namespaces: Iterable[str]) -> None:
        for event, names in self._changed.items():
            names.update(namespaces)
            event.set()

    async def changes(self, silence: float) -> AsyncIterator[frozenset[str]]:
        """The namespaces in which something changed, again and again. Empty after ``silence`` seconds without any."""
        event = asyncio.Event()
        names = self._changed[event] = set[str]()
        try:
            while True:
                with suppress(TimeoutError):
                    async with asyncio.timeout(silence):
                        await event.wait()
                    await asyncio.sleep(_PAUSE)
                changed = frozenset(names)
                # Cleared before the page is told, because that takes time, in which more may change.
                names.clear()
                event.clear()
                yield changed
        finally:
            del self._changed[event]


def _is_older(version: str, than: str) -> bool:
    return version.isdecimal() and than.isdecimal() and int(version) < int(than)


def overview(kind: Kind, manifest: Mapping[str, Any]) -> Mapping[str, Any]:
    """The object without what only its own page shows: finished objects are many, and their details are large."""
    meta = _without(manifest["metadata"], ("managedFields",))
    if annotations := meta.get("annotations"):
        meta["annotations"] = _without(annotations, (_LAST_APPLIED,))
    spec, status = manifest.get("spec") or {}, manifest.get("status") or {}
    if kind is BY_NAME["Release"]:
        spec, status = _without(spec, _RELEASE_DETAILS), _outline_of_release(status)
    elif kind is BY_NAME["Promotion"] and status.get("phase") in _FINAL_PHASES:
        status = _outline_of_promotion(status)
    elif kind is BY_NAME["ChangeRequest"] and status.get("phase") in _ENDED_PHASES:
        status = _without(status, ("plans", "findings"))
    origin = {"restored": manifest["restored"]} if manifest.get("restored") else {}
    return {"metadata": meta, "spec": spec, "status": status, **origin}


def _omitted_from(release: Mapping[str, Any]) -> Omitted:
    components = (release.get("spec") or {}).get("components") or ()
    deployment_records = (release.get("status") or {}).get("environments") or ()
    names = (
        name for each in components for name in (each.get("releaseName"), *(each.get("releaseNames") or {}).values())
    )
    return _shared(
        Omitted(
            tuple(each.get("name") for each in deployment_records),
            tuple(filter(None, names)),
            any(each.get("reversible") is False for each in (release.get("spec") or {}, *components)),
        )
    )


@lru_cache(maxsize=1024)
def _shared(omitted: Omitted) -> Omitted:
    """Return one shared instance for the thousands of summaries that are equal."""
    return omitted


def _outline_of_release(status: Mapping[str, Any]) -> dict[str, Any]:
    outline = _only(status, _RELEASE_OUTLINE)
    # Only a release that runs somewhere can be ready for the next environment. What a fix displaced is due later.
    deployment_records = status.get("environments") or ()
    if deployment_records and (
        status.get("inUse") or any(deployment_record.get("displaced") for deployment_record in deployment_records)
    ):
        outline["environments"] = [
            {**deployment_record, "images": [], "beside": []} for deployment_record in deployment_records
        ]
    return outline


def _outline_of_promotion(status: Mapping[str, Any]) -> dict[str, Any]:
    outline = _without(status, _PROMOTION_DETAILS)
    if components := status.get("components"):
        outline["components"] = [_only(component, _COMPONENT_OUTLINE) for component in components]
    if failed := [check for check in status.get("verification") or () if check.get("state") == "Failed"]:
        outline["verification"] = [{**check, "log": "", "analysis": None} for check in failed]
    if "watch" in outline:
        outline["watch"] = {**outline["watch"], "analyses": []}
    return outline


def _only(fields: Mapping[str, Any], keys: Iterable[str]) -> dict[str, Any]:
    return {key: fields[key] for key in keys if key in fields}


def _without(fields: Mapping[str, Any], keys: Collection[str]) -> dict[str, Any]:
    return {key: value for key, value in fields.items() if key not in keys}
