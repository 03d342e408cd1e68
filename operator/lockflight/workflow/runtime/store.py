"""Keeps all watched objects in memory, with indexes, and knows which reconciliations have read each one.

A reconciliation runs again when an object changes that it has read, or has looked for in vain. So there is no list of
triggers, in which a missing entry would leave a release waiting. Read through a narrow index instead of filtering a
list, or every change wakes you. The store can be stale: before anything irreversible, ``gates/confirm.py`` compares it
with the API server.
"""

import operator
from collections import Counter, OrderedDict, defaultdict, deque
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from contextlib import AbstractContextManager
from typing import Any, NamedTuple, cast

from lockflight.api.changerequest import ENDED, ChangeRequest
from lockflight.api.common import STACK_LABEL, Condition, Ref
from lockflight.api.evidence import Evidence
from lockflight.api.models import AnyObject
from lockflight.api.promotion import Promotion, VerificationStatus
from lockflight.api.release import Boarded, Chart, Obstacle, Release, ResolvedComponent, Source
from lockflight.api.restored import server_uid
from lockflight.memory.sharing import Sharing
from lockflight.policy.common.request import Request
from lockflight.policy.promotions.analysis.watch import is_monitored, without_measurements
from lockflight.policy.promotions.gate_input import ApplicationReleases, TargetPromotions
from lockflight.policy.targets.access.guard import TargetNamespace
from lockflight.workflow.runtime.keys import (
    NAMESPACE,
    Index,
    Key,
    Reads,
    Topic,
    application_entries,
    changed_entries,
    index_entries,
    key_of,
    relevant,
    target_value,
)

Place = tuple[type[AnyObject], str] | tuple[Index, str, str]
"""The objects of a kind in a namespace, or those with a value in an index."""
_MAX_KEPT = 4096
_MAX_DELETED = 1024
_APPLICATION = Index.RELEASES_OF_APPLICATION
_UNREADABLE = "objects that do not parse"
_APPLICATIONS = "applications"
_NAMESPACES_OF_STACK = "namespaces of a stack"


class UnreadableStatus(NamedTuple):
    """What is needed to write the conditions of an object that does not parse."""

    version: str
    generation: int
    conditions: Sequence[Mapping[str, Any]] | None
    """None if not even they could be read."""


class Store:
    """Objects by kind, namespace, and name.

    It tracks what each reconciliation reads: :meth:`readers` returns which ones must run again after a change.
    """

    def __init__(self) -> None:
        self._buckets: dict[tuple[str, str], dict[str, AnyObject]] = defaultdict(dict)
        self.namespaces: dict[str, TargetNamespace] = {}
        self._of_stack: dict[str, dict[str, TargetNamespace]] = defaultdict(dict)
        self._listed: dict[str, dict[tuple[str, ...], tuple[AnyObject, ...]]] = {}
        self._indexed: dict[tuple[Index, str, str], dict[str, AnyObject]] = defaultdict(dict)
        self._applications: dict[str, set[str]] = defaultdict(set)
        """By namespace: the applications with a release."""
        self._changes: Counter[Place] = Counter()
        """How often what is in a place has changed."""
        self._kept: OrderedDict[tuple[str, ...], tuple[tuple[int, ...], set[Topic], object]] = OrderedDict()
        self._derived: dict[Key, tuple[tuple[object, ...], object]] = {}
        self._siblings: dict[tuple[str, str], ApplicationReleases] = {}
        self._others: dict[tuple[Index, str, str], dict[str | None, TargetPromotions]] = {}
        self._by_uid: dict[str, Promotion] = {}
        self._deleted: deque[str] = deque(maxlen=_MAX_DELETED)
        self._reads = Reads()
        self._sharing: Sharing | None = None
        """It takes longer than storing does, so only a store that lasts has it."""
        self.unreadable_objects: dict[Key, str] = {}
        """Objects that do not parse, and why. Gates that refer to them stay closed."""
        self.unreadable_status: dict[Key, UnreadableStatus] = {}

    def put(self, obj: AnyObject) -> AnyObject | None:
        """Add or update an object; returns the previous state."""
        key = key_of(obj)
        self.unreadable_objects.pop(key, None)
        self.unreadable_status.pop(key, None)
        bucket = self._buckets[key.kind, key.namespace]
        previous = bucket.get(key.name)
        if previous is None or not _same(previous, obj):
            stored = bucket[key.name] = _trimmed(obj)
            if self._sharing and (isinstance(stored, Release) or _has_ended(stored)):
                self._sharing.share(stored)
            self._index(previous, stored)
            self._listed.pop(key.kind, None)
            self._changes[type(obj), key.namespace] += 1
        return previous

    def remove(self, key: Key) -> AnyObject | None:
        """Remove an object; returns its last state."""
        self.unreadable_objects.pop(key, None)
        self.unreadable_status.pop(key, None)
        self._listed.pop(key.kind, None)
        self._derived.pop(key, None)
        removed = self._buckets[key.kind, key.namespace].pop(key.name, None)
        if removed is not None:
            self._changes[type(removed), key.namespace] += 1
            self._index(removed, None)
        return removed

    def remove_deleted(self, obj: AnyObject) -> None:
        """Remove an object whose deletion the watch has yet to report. An earlier event does not bring it back."""
        self._deleted.append(server_uid(obj.metadata))
        if (stored := self.find(key_of(obj))) is not None and server_uid(stored.metadata) == server_uid(obj.metadata):
            self.remove(key_of(obj))

    def get[T: AnyObject](self, kind: type[T], namespace: str, name: str) -> T | None:
        """An object by kind, namespace, and name."""
        self._reads.note(Key(kind.__name__, namespace, name))
        obj = self._buckets[kind.__name__, namespace].get(name)
        return obj if isinstance(obj, kind) else None

    def has(self, key: Key, version: str) -> bool:
        """Whether the object is known in this resourceVersion or a later one, even if it does not parse."""
        if (obj := self.find(key)) is not None:
            return not newer(version, obj.metadata.resource_version)
        return key in self.unreadable_status and not newer(version, self.unreadable_status[key].version)

    def find(self, key: Key) -> AnyObject | None:
        """An object by its key."""
        return self._buckets[key.kind, key.namespace].get(key.name)

    def list[T: AnyObject](self, kind: type[T], namespace: str | None = None) -> Iterator[T]:
        """All objects of a kind, in one namespace or in all."""
        self._reads.note(Key(kind.__name__, namespace or "", ""))
        if namespace is not None:
            buckets = [self._buckets.get((kind.__name__, namespace), {})]
        else:
            buckets = [bucket for (name, _), bucket in list(self._buckets.items()) if name == kind.__name__]
        for bucket in buckets:
            for obj in list(bucket.values()):
                if isinstance(obj, kind):
                    yield obj

    def list_cached[T: AnyObject](self, kind: type[T], *namespaces: str) -> tuple[T, ...]:
        """All objects of a kind in these namespaces. Returns the same tuple until one of that kind changes."""
        self._reads.note(*(Key(kind.__name__, namespace, "") for namespace in namespaces))
        cached = self._listed.setdefault(kind.__name__, {})
        objects = cached.get(namespaces)
        if objects is None:
            objects = cached[namespaces] = tuple(o for ns in dict.fromkeys(namespaces) for o in self.list(kind, ns))
        return cast("tuple[T, ...]", objects)

    def by_index[T: AnyObject](self, kind: type[T], index: Index, namespace: str | None, value: str) -> tuple[T, ...]:
        """The objects of a kind with ``value`` in an index, in one namespace or in all, oldest entry first."""
        self._reads.note((index, namespace or "", value))
        if namespace is not None:
            namespaces = [namespace]
        else:
            namespaces = [place for name, place in self._buckets if name == kind.__name__]
        # All objects in an index are of one kind.
        return cast(
            "tuple[T, ...]", tuple(o for n in namespaces for o in self._indexed.get((index, n, value), {}).values())
        )

    def promotion(self, uid: str) -> Promotion | None:
        """A promotion by its UID, in any namespace."""
        match = self._by_uid.get(uid)
        if match is not None:
            self._reads.note(key_of(match))
        return match

    def requiring(self, stack: str, names: tuple[str, ...]) -> Sequence[Release]:
        """The releases that require an application under one of these names, wherever they are."""
        found = (each for name in names for each in self.by_index(Release, Index.RELEASES_REQUIRING, stack, name))
        return tuple({each.metadata.name: each for each in found}.values())

    def promotions_of(self, namespace: str, application: str) -> tuple[Promotion, ...]:
        """All promotions of an application's releases."""
        return self.by_index(Promotion, Index.PROMOTIONS_OF_APPLICATION, namespace, application)

    def promotions_into(self, stack: str, application: str, environment: str) -> tuple[Promotion, ...]:
        """The promotions of an application into an environment. Those whose Release was deleted have no application."""
        return self.by_index(Promotion, Index.PROMOTIONS_INTO_TARGET, stack, target_value(application, environment))

    def others_into_target(self, asking: Promotion | Request) -> TargetPromotions:
        """The other promotions into the same target, including executing ones whose Release was deleted.

        Returns the same tuple until one of them changes.
        """
        request = asking if isinstance(asking, Request) else Request.of(asking)
        if request.left_in:
            return TargetPromotions(())
        stack, environment = request.stack, request.environment
        release = self.get(Release, stack, request.release)
        application = release.spec.application if release else ""
        place, of_deleted = (
            (Index.PROMOTIONS_INTO_TARGET, stack, target_value(each, environment)) for each in (application, "")
        )
        self._reads.note(place, of_deleted)
        lost = self._in_both((Index.EXECUTING_IN, stack, environment), of_deleted) if application else ()
        uid, known = request.promotion.metadata.uid if request.promotion else None, self._others.setdefault(place, {})
        if uid not in known:
            into = self._indexed.get(place, {})
            known[uid] = TargetPromotions(
                p for p in into.values() if isinstance(p, Promotion) and p.metadata.uid != uid
            )
        return TargetPromotions((*known[uid], *lost)) if lost else known[uid]

    def _in_both(self, *places: tuple[Index, str, str]) -> tuple[Promotion, ...]:
        """The promotions that are in two indexes, at the cost of the smaller one."""
        fewer, more = sorted((self._indexed.get(place, {}) for place in places), key=len)
        return tuple(obj for name, obj in fewer.items() if name in more and isinstance(obj, Promotion))

    def siblings(self, namespace: str, application: str) -> ApplicationReleases:
        """The releases of one application by name. Returns the same mapping until one of them changes."""
        self._reads.note((_APPLICATION, namespace, application))
        application_releases = self._siblings.get((namespace, application))
        if application_releases is None:
            releases = self.by_index(Release, _APPLICATION, namespace, application)
            application_releases = self._siblings[namespace, application] = ApplicationReleases(
                {r.metadata.name: r for r in releases}
            )
        return application_releases

    def cached[V](self, key: tuple[str, ...], depends_on: Sequence[Place], make: Callable[[], V]) -> V:
        """The cached result of ``make``; called again after a change in one of the places in ``depends_on``."""
        versions = tuple(self._changes[place] for place in depends_on)
        entry = self._kept.get(key)
        if entry is None or entry[0] != versions:
            with self._reads.collected() as topics:
                entry = self._kept[key] = versions, topics, make()
            self._kept.move_to_end(key)
            if len(self._kept) > _MAX_KEPT:
                self._kept.popitem(last=False)
        self._reads.note(*entry[1])
        return cast("V", entry[2])

    def derived[V](self, key: Key, inputs: tuple[object, ...], make: Callable[[], V]) -> V:
        """The result of ``make`` for an object; called again unless ``inputs`` are the very same as last time."""
        entry = self._derived.get(key)
        if entry is None or not are_identical(entry[0], inputs):
            entry = self._derived[key] = inputs, make()
        return cast("V", entry[1])

    def applications(self, namespace: str) -> set[str]:
        """The applications with a release in the namespace."""
        self._reads.note((_APPLICATIONS, namespace, ""))
        return set(self._applications[namespace])

    def _index(self, before: AnyObject | None, after: AnyObject | None) -> None:
        """Update the index entries of an object. Entries that stay the same keep their position."""
        self._place(before, after, self._entries(before), self._entries(after))
        if isinstance(before, Promotion):
            self._by_uid.pop(before.metadata.uid, None)
        if isinstance(after, Promotion):
            self._by_uid[after.metadata.uid] = after
        if isinstance(before or after, Release):
            self._index_release(*(obj if isinstance(obj, Release) else None for obj in (before, after)))

    def _index_release(self, before: Release | None, after: Release | None) -> None:
        """Update what depends on the application of a release."""
        for release in filter(None, (before, after)):
            stack, application = release.metadata.namespace, release.spec.application
            self._siblings.pop((stack, application), None)
            if (_APPLICATION, stack, application) in self._indexed:
                self._applications[stack].add(application)
            else:
                self._applications[stack].discard(application)
        old, new = (release.spec.application if release is not None else "" for release in (before, after))
        existing = after or before
        if existing is None or old == new:
            return
        place = Index.PROMOTIONS_OF_RELEASE, existing.metadata.namespace, existing.metadata.name
        for promotion in self._indexed.get(place, {}).values():
            if isinstance(promotion, Promotion):
                was, now = (set(application_entries(promotion, each)) for each in (old, new))
                self._place(promotion, promotion, was, now)

    def _entries(self, obj: AnyObject | None) -> set[tuple[Index, str, str]]:
        entries = set(index_entries(obj)) if obj is not None else set()
        if isinstance(obj, Promotion):
            entries.update(application_entries(obj, self._application_of(obj)))
        return entries

    def _application_of(self, promotion: Promotion) -> str:
        """The application of its Release; empty if that does not exist."""
        release = self._buckets["Release", promotion.metadata.namespace].get(promotion.spec.release_ref.name)
        return release.spec.application if isinstance(release, Release) else ""

    def _place(
        self,
        before: AnyObject | None,
        after: AnyObject | None,
        old: set[tuple[Index, str, str]],
        new: set[tuple[Index, str, str]],
    ) -> None:
        for place in old | new:
            self._changes[place] += 1
            self._others.pop(place, None)
        if before is not None:
            for place in old - new:
                self._indexed[place].pop(before.metadata.name, None)
                if not self._indexed[place]:
                    del self._indexed[place]
        if after is not None:
            for place in new:
                self._indexed[place][after.metadata.name] = after

    def namespace(self, name: str) -> TargetNamespace | None:
        """A namespace by its name."""
        self._reads.note(Key(NAMESPACE, "", name))
        return self.namespaces.get(name)

    def namespaces_of(self, stack: str) -> tuple[TargetNamespace, ...]:
        """The target namespaces of a stack, by their label."""
        self._reads.note((_NAMESPACES_OF_STACK, "", stack))
        return tuple(self._of_stack.get(stack, {}).values())

    def unreadable(self, kinds: Collection[str], *namespaces: str) -> Mapping[Key, str]:
        """The objects of these kinds and namespaces that do not parse, and why."""
        self._reads.note(*((_UNREADABLE, namespace, "") for namespace in namespaces))
        return {
            key: problem
            for key, problem in self.unreadable_objects.items()
            if key.kind in kinds and key.namespace in namespaces
        }

    def tracking_reads(self, key: Key) -> AbstractContextManager[None]:
        """Track reads inside the block: ``key`` is reconciled again when any of that changes."""
        return self._reads.during(key)

    def without_tracking(self) -> AbstractContextManager[object]:
        """Do not track reads inside the block. Add a comment that says why that is safe."""
        return self._reads.collected()

    def readers(self, key: Key, old: AnyObject | None, new: AnyObject | None) -> set[Key]:
        """The keys to reconcile after ``key`` changed from ``old`` to ``new``.

        None means that it did not exist; twice None, that it stopped or started to be unreadable.
        """
        if old is None and new is None:
            return self._reads.readers({key, (_UNREADABLE, key.namespace, "")})
        topics = set(changed_entries(old, new))
        if old is None or new is None or relevant(old) != relevant(new):
            topics |= {key, Key(key.kind, key.namespace, ""), Key(key.kind, "", "")}
            obj = new or old
            if isinstance(obj, Promotion):
                topics.update(application_entries(obj, self._application_of(obj)))
            if isinstance(obj, Release) and (old is None or new is None):
                releases = self._indexed.get((_APPLICATION, key.namespace, obj.spec.application), {})
                if releases.keys() <= {key.name}:
                    # The first or the last of its application.
                    topics.add((_APPLICATIONS, key.namespace, ""))
        return self._reads.readers(topics)

    def readers_of_namespace(self, old: TargetNamespace | None, new: TargetNamespace | None) -> set[Key]:
        """The keys to reconcile after a namespace changed."""
        topics = set[Topic]()
        for target_namespace in filter(None, (old, new)):
            topics |= {
                Key(NAMESPACE, "", target_namespace.name),
                (_NAMESPACES_OF_STACK, "", target_namespace.labels.get(STACK_LABEL, "")),
            }
        return self._reads.readers(topics)

    def put_namespace(self, namespace: TargetNamespace) -> TargetNamespace | None:
        """Add or update a namespace; returns the previous state."""
        previous = self.namespaces.get(namespace.name)
        if previous is not None:
            del self._of_stack[previous.labels.get(STACK_LABEL, "")][namespace.name]
        self.namespaces[namespace.name] = namespace
        self._of_stack[namespace.labels.get(STACK_LABEL, "")][namespace.name] = namespace
        return previous

    def remove_namespace(self, name: str) -> None:
        """Remove a namespace."""
        if (removed := self.namespaces.pop(name, None)) is not None:
            del self._of_stack[removed.labels.get(STACK_LABEL, "")][name]

    def sizes(self) -> Mapping[str, int]:
        """The number of objects per kind."""
        sizes: dict[str, int] = defaultdict(int)
        for (kind, _), bucket in self._buckets.items():
            sizes[kind] += len(bucket)
        return sizes


def are_identical(some: Sequence[object], others: Sequence[object]) -> bool:
    """Whether both contain the very same objects. Stored objects are replaced when they change."""
    return len(some) == len(others) and all(map(operator.is_, some, others, strict=True))


def _same(one: AnyObject, other: AnyObject) -> bool:
    """Whether both are the same version of the same object."""
    version = other.metadata.resource_version
    return bool(version) and (one.metadata.uid, one.metadata.resource_version) == (other.metadata.uid, version)


def _has_ended(obj: AnyObject) -> bool:
    if isinstance(obj, ChangeRequest):
        return obj.status.phase in ENDED
    return isinstance(obj, Promotion) and obj.status.has_ended


def _trimmed(obj: AnyObject) -> AnyObject:
    """The object without large fields that are not needed any more: most objects are finished promotions."""
    if isinstance(obj, Promotion) and obj.status.has_ended:
        # External results are small, and a later promotion and its approvers have to know of a failure.
        # The proofs in the Release and the Environment name the verifications without tests.
        # Of the others, the change's checklist needs only name and result, which all promotions can share.
        kept = tuple(
            row if row.role is not None or row.no_tests else VerificationStatus(name=row.name, state=row.state)
            for row in obj.status.verification
        )
        slim = {"gates": (), "verification": kept, "forecast": None, "history": ()}
        status = obj.status.with_fields(**slim)
        return obj.with_fields(status=status if is_monitored(obj) else without_measurements(status))
    if isinstance(obj, ChangeRequest) and obj.status.phase in ENDED and any(p.all_changes for p in obj.status.plans):
        plans = tuple(plan.with_fields(all_changes=None) for plan in obj.status.plans)
        return obj.with_fields(status=obj.status.with_fields(plans=plans))
    return obj


Listener = Callable[[Key, AnyObject | None, AnyObject | None], None]
NamespaceListener = Callable[[TargetNamespace | None, TargetNamespace | None], None]


def newer(version: str, than: str) -> bool:
    """Whether a resourceVersion is newer; True if unknown. Kubernetes 1.35 guarantees that they are ordered."""
    if version.isdecimal() and than.isdecimal():
        return int(version) > int(than)
    return True


class LiveStore(Store):
    """A Store that receives watch events, lists and the operator's own writes in any order.

    An older or identical state has no effect, so the operator's own writes are known before their events arrive.

    Changes are reported only after :meth:`listen`, so that the first listing does not count as thousands of changes.
    """

    def __init__(self) -> None:
        super().__init__()
        self._sharing = Sharing(Boarded, Chart, Condition, Evidence, Obstacle, Ref, ResolvedComponent, Source)
        self._told: Listener | None = None
        self._namespace_told: NamespaceListener | None = None

    def listen(self, changed: Listener, namespace_changed: NamespaceListener) -> None:
        """From now on call ``changed`` (key, old, new) and ``namespace_changed`` (old, new) after each change."""
        self._told = changed
        self._namespace_told = namespace_changed

    def put(self, obj: AnyObject) -> AnyObject | None:
        """Store ``obj`` if it is newer. Returns the previous state."""
        key = key_of(obj)
        before = self.find(key)
        if before is not None and not newer(obj.metadata.resource_version, before.metadata.resource_version):
            return before
        if before is None and server_uid(obj.metadata) in self._deleted:
            return None
        was_unreadable = key in self.unreadable_objects
        super().put(obj)
        self._tell(key, before, obj)
        if was_unreadable:
            self._tell(key, None, None)
        return before

    def remove(self, key: Key) -> AnyObject | None:
        """Remove an object. Returns its last state."""
        was_unreadable = key in self.unreadable_objects
        before = super().remove(key)
        if before is not None or was_unreadable:
            self._tell(key, before, None)
        return before

    def put_broken(self, key: Key, problem: str, status: UnreadableStatus | None) -> bool:
        """Mark an object as not parseable. Returns whether that is new."""
        is_new = self.unreadable_objects.get(key) != problem
        if is_new:
            self.remove(key)
            self.unreadable_objects[key] = problem
        if status is not None:
            self.unreadable_status[key] = status
        if is_new:
            self._tell(key, None, None)
        return is_new

    def put_namespace(self, namespace: TargetNamespace) -> TargetNamespace | None:
        """Store a namespace, and tell the listener if it has changed. Returns the previous state."""
        before = super().put_namespace(namespace)
        if before != namespace and self._namespace_told is not None:
            self._namespace_told(before, namespace)
        return before

    def remove_namespace(self, name: str) -> None:
        """Forget a namespace."""
        before = self.namespaces.get(name)
        if before is not None:
            super().remove_namespace(name)
            if self._namespace_told is not None:
                self._namespace_told(before, None)

    def _tell(self, key: Key, before: AnyObject | None, after: AnyObject | None) -> None:
        if self._told is not None:
            self._told(key, before, after)
