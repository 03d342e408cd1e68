"""Defines the store's keys and indexes, and tracks which reconciliation has read which objects.

When an object changes, those that have read it are reconciled again, but only if a part has changed that ``relevant``
returns. For example, a new message in a Release's status wakes no promotion.
"""

from collections import defaultdict
from collections.abc import Callable, Iterable, Iterator
from contextlib import AbstractContextManager, contextmanager
from contextvars import ContextVar
from enum import StrEnum
from typing import Final, NamedTuple

from lockflight.api import reasons
from lockflight.api.auditrecord import AuditRecord
from lockflight.api.changerequest import ChangePhase, ChangeRequest
from lockflight.api.changesystem import ChangeSystem
from lockflight.api.cluster import Cluster
from lockflight.api.common import find
from lockflight.api.configuration import CHECK_CONFIGURATION_ANNOTATION
from lockflight.api.delegation import Delegation
from lockflight.api.environment import Environment
from lockflight.api.freezewindow import FreezeWindow
from lockflight.api.in_force import InForce
from lockflight.api.models import AnyObject, Rule
from lockflight.api.next_steps import StepAction
from lockflight.api.notifier import Notifier
from lockflight.api.promotion import Phase, Promotion
from lockflight.api.release import Release
from lockflight.api.releasecalendar import ReleaseCalendar
from lockflight.api.standardchange import StandardChange
from lockflight.policy.changes.debts import open_debts
from lockflight.policy.changes.emergency_debts import environments_with_debts
from lockflight.policy.history.soak_time import interruptions_of
from lockflight.policy.promotions.analysis.rules import invalid_queries
from lockflight.policy.promotions.queue import gates_seen_by_peers
from lockflight.policy.releases.fixes.undoing import is_fix
from lockflight.policy.releases.fixes.undone_text import awaiting_acceptance
lazy from lockflight.policy.gates.in_advance.obstacles import gates_closed_despite_approval

NAMESPACE = "Namespace"
"""A key kind that is not a Lockflight kind; its namespace is empty."""
NEXT_STEPS = "NextSteps"
"""Another key kind without an object. It stands for updating the next steps of the release with that name."""


class Key(NamedTuple):
    """Kind, namespace and name of one object."""

    kind: str
    namespace: str
    name: str

    def __str__(self) -> str:
        return f"{self.kind} {self.namespace}/{self.name}"


def key_of(obj: AnyObject) -> Key:
    return Key(obj.kind, obj.metadata.namespace, obj.metadata.name)


class Index(StrEnum):
    """The indexes of the store."""

    RELEASES_OF_APPLICATION = "releases of an application"
    VERSIONS_OF_APPLICATION = "releases of an application, whatever their status"
    RELEASES_REQUIRING = "releases that require an application"
    RELEASES_UNDOING = "releases that would undo a fix"
    HOTFIXES_OF_CALENDAR = "hotfixes whose deadline a calendar sets"
    PROMOTIONS_OF_RELEASE = "promotions of a release"
    PROMOTIONS_INTO = "promotions into an environment"
    PROMOTIONS_OF_APPLICATION = "promotions of an application"
    PROMOTIONS_INTO_TARGET = "promotions of an application into an environment"
    ROLLBACKS_OF_APPLICATION = "rollbacks of an application"
    PROMOTIONS_REVISING = "promotions that made revisions of a Helm release"
    PROMOTIONS_ON_HOLD = "promotions that are on hold"
    PROMOTIONS_IN_USE = "promotions that cannot be deleted"
    EXECUTING_IN = "promotions that execute in an environment"
    PROMOTIONS_UNDER = "promotions under a change"
    CHANGES_FOR = "changes that name an environment"
    CHANGES_OF_RELEASE = "changes that bring a release"
    CHANGES_SCHEDULED = "changes with a schedule"
    CHANGES_FOLLOWING = "changes that follow a standard change"
    BULK_CHANGES_FOR = "bulk changes that name a stack, or a release of it"
    ACCESS_FOR = "changes that ask for access to an environment"
    OPENINGS_IN = "changes under which the guard of a namespace was open"
    UNAUTHORIZED_IN = "records of unauthorized changes to an application in an environment"
    OWING_FOR = "changes that owe something for an environment"
    CHANGES_TO_DECIDE = "changes that may be waiting for somebody's decision"
    CHANGES_APPROVED = "changes that are approved and were not used yet"
    PROMOTIONS_WAITING = "promotions with a closed gate"
    PROMOTIONS_UNDER_WAY = "promotions that have started and not ended"
    CHANGES_NAMING = "changes that name a release, whatever their status"
    CHANGES_TOGETHER = "changes whose release belongs together with others in an environment"
    CHANGES_REPLACING = "open changes that ask for the place of a candidate"
    EMERGENCIES_FOR = "open emergencies that name a release and an environment"
    OPEN_ROLLBACKS_IN = "rollbacks in an environment that have not ended"


def _executing(promotion: Promotion) -> Iterable[str]:
    return (promotion.spec.environment_ref.name,) if promotion.status.is_executing else ()


def _promotion_entries(promotion: Promotion) -> Iterable[tuple[Index, str]]:
    yield Index.PROMOTIONS_OF_RELEASE, promotion.spec.release_ref.name
    yield Index.PROMOTIONS_INTO, promotion.spec.environment_ref.name
    if promotion.status.phase is Phase.ON_HOLD:
        yield Index.PROMOTIONS_ON_HOLD, ""
    if promotion.status.in_use:
        yield Index.PROMOTIONS_IN_USE, ""
    for name in _executing(promotion):
        yield Index.EXECUTING_IN, name
    earlier = (component for wave in promotion.status.waves for component in wave.components)
    for component in (*promotion.status.components, *earlier):
        yield Index.PROMOTIONS_REVISING, target_value(component.helm_release, promotion.spec.environment_ref.name)
    if promotion.status.change:
        yield Index.PROMOTIONS_UNDER, promotion.status.change
    phase = promotion.status.phase
    if phase in (Phase.WAITING, Phase.ON_HOLD):
        yield Index.PROMOTIONS_WAITING, ""
    elif phase is not None and not phase.final:
        yield Index.PROMOTIONS_UNDER_WAY, ""
    if promotion.rolls_back and not promotion.status.has_ended:
        yield Index.OPEN_ROLLBACKS_IN, promotion.spec.environment_ref.name


def application_entries(promotion: Promotion, application: str) -> Iterable[tuple[Index, str, str]]:
    """The index entries that depend on its Release: index, namespace, and value.

    ``application`` is empty if the Release does not exist.
    """
    stack = promotion.metadata.namespace
    yield Index.PROMOTIONS_OF_APPLICATION, stack, application
    if promotion.spec.left_in:
        return
    yield Index.PROMOTIONS_INTO_TARGET, stack, target_value(application, promotion.spec.environment_ref.name)
    if promotion.rolls_back:
        yield Index.ROLLBACKS_OF_APPLICATION, stack, application


def target_value(application: str, environment: str) -> str:
    """The value in PROMOTIONS_INTO_TARGET and UNAUTHORIZED_IN; with a Helm release's name, in PROMOTIONS_REVISING."""
    return f"{environment}/{application}"


_UNDECIDED: Final = (ChangePhase.AUTHORIZE, ChangePhase.ON_HOLD, ChangePhase.REVIEW)


def _entries_of_environments(change: ChangeRequest) -> Iterable[tuple[Index, str]]:
    for name in change.spec.environments:
        yield Index.CHANGES_FOR, name
        if change.spec.access:
            yield Index.ACCESS_FOR, name
        if change.spec.unauthorized is not None:
            yield Index.UNAUTHORIZED_IN, target_value(change.spec.unauthorized.application, name)
        if change.spec.together:
            yield Index.CHANGES_TOGETHER, name
        if change.is_emergency and change.spec.release and change.is_open:
            yield Index.EMERGENCIES_FOR, name


def _change_entries(change: ChangeRequest) -> Iterable[tuple[Index, str]]:
    yield from _entries_of_environments(change)
    for namespace in dict.fromkeys(opening.namespace for opening in change.status.openings or ()):
        yield Index.OPENINGS_IN, namespace
    if change.spec.release:
        yield Index.CHANGES_OF_RELEASE, change.spec.release
        yield Index.CHANGES_NAMING, change.spec.release
    if change.spec.replaces is not None and change.is_open:
        yield Index.CHANGES_REPLACING, ""
    if change.spec.schedule is not None:
        yield Index.CHANGES_SCHEDULED, ""
    if change.spec.standard_change_ref is not None:
        yield Index.CHANGES_FOLLOWING, change.spec.standard_change_ref.name
    for row in change.spec.releases or ():
        yield Index.BULK_CHANGES_FOR, row.stack
        yield Index.BULK_CHANGES_FOR, f"{row.stack}/{row.name}"
    for name in environments_with_debts(change):
        yield Index.OWING_FOR, name
    yield from _entries_for_notifications(change)


def _entries_for_notifications(change: ChangeRequest) -> Iterable[tuple[Index, str]]:
    status = change.status
    if status.phase is ChangePhase.SCHEDULED:
        yield Index.CHANGES_APPROVED, ""
    may_accept = any(each.action is StepAction.ACCEPT_LOSS for each in status.next_steps or ())
    is_asked = status.missing_approvals or status.unmet_conditions or may_accept
    concerns_somebody = is_asked or status.uncounted_approvals or status.missing_statements
    if status.phase in _UNDECIDED or concerns_somebody or awaiting_acceptance(change) or open_debts(change):
        yield Index.CHANGES_TO_DECIDE, ""


def _release_entries(release: Release) -> Iterable[tuple[Index, str]]:
    yield Index.RELEASES_OF_APPLICATION, release.spec.application
    yield Index.VERSIONS_OF_APPLICATION, release.spec.application
    for required in release.spec.requires:
        yield Index.RELEASES_REQUIRING, required.application
    if any(each.gate == reasons.VERSION for each in release.status.obstacles):
        yield Index.RELEASES_UNDOING, ""
    if release.status.back_merge is not None and release.status.back_merge.calendar:
        yield Index.HOTFIXES_OF_CALENDAR, release.status.back_merge.calendar


_BY_KIND: Final[dict[str, Callable[..., Iterable[tuple[Index, str]]]]] = {
    "Promotion": _promotion_entries,
    "ChangeRequest": _change_entries,
    "Release": _release_entries,
}


def index_entries(obj: AnyObject) -> Iterable[tuple[Index, str, str]]:
    """The index entries of an object: index, namespace, and value."""
    entries_of = _BY_KIND.get(obj.kind)
    return ((index, obj.metadata.namespace, value) for index, value in entries_of(obj)) if entries_of else ()


Topic = Key | tuple[str, str, str]
"""What can be read: an object, whether or not it exists; a list, which is a key without a name; or an index entry."""

_Reader = tuple[Key | None, set[Topic]]

_CURRENT: Final[ContextVar[_Reader | None]] = ContextVar("reconciliation", default=None)


class Reads:
    """The keys that read each topic in their last reconciliation. Reads outside of :meth:`during` are not tracked."""

    def __init__(self) -> None:
        self._readers: dict[Topic, set[Key]] = defaultdict(set)
        self._topics: dict[Key, tuple[Topic, ...]] = {}
        self._shared: dict[Topic, Topic] = {}
        """One instance of each topic, because thousands of old releases read the same ones."""

    @contextmanager
    def during(self, key: Key) -> Iterator[None]:
        """Track reads inside the block, and in tasks started there, as reads of ``key``.

        They replace the previous reads of ``key``, or are added to them if the block raises.
        """
        before, topics = set(self._topics.get(key, ())), set[Topic]()
        raised = True
        try:
            with _Reading(key, topics):
                yield
            raised = False
        finally:
            if raised:
                topics |= before
            self._replace(key, before, topics)

    def note(self, *topics: Topic) -> None:
        """Record that the current reconciliation reads ``topics``."""
        current = _CURRENT.get()
        if current is None:
            return
        key, noted = current
        for topic in topics:
            if topic not in noted:
                noted.add(topic)
                if key is not None:
                    # Immediately, because a change may arrive before the reconciliation ends.
                    self._readers[topic].add(key)

    def collected(self) -> AbstractContextManager[set[Topic]]:
        """Collect reads inside the block, for a cached result: pass them to :meth:`note` whenever it is used."""
        return _Reading(None, set())

    def readers(self, topics: Iterable[Topic]) -> set[Key]:
        """The keys that read any of ``topics``."""
        return {key for topic in topics for key in self._readers.get(topic, ())}

    def _replace(self, key: Key, before: set[Topic], now: set[Topic]) -> None:
        for topic in before - now:
            readers = self._readers[topic]
            readers.discard(key)
            if not readers:
                del self._readers[topic]
                self._shared.pop(topic, None)
        if now:
            self._topics[key] = tuple(self._shared.setdefault(topic, topic) for topic in now)
        else:
            self._topics.pop(key, None)


class _Reading:
    """Notes the reads in a block. It is entered hundreds of times for one deployment, so it is no generator."""

    __slots__ = ("_reader", "_token")

    def __init__(self, key: Key | None, topics: set[Topic]) -> None:
        self._reader = key, topics

    def __enter__(self) -> set[Topic]:
        self._token = _CURRENT.set(self._reader)
        return self._reader[1]

    def __exit__(self, *_: object) -> None:
        _CURRENT.reset(self._token)


# Which changes of an object matter to those who read it.
#
# A field that is left out here must not influence the reconciliation of any other object.


_LOOKUP_INDEXES = frozenset(
    {
        Index.CHANGES_APPROVED,
        Index.CHANGES_NAMING,
        Index.CHANGES_SCHEDULED,
        Index.CHANGES_TO_DECIDE,
        Index.CHANGES_TOGETHER,
        Index.BULK_CHANGES_FOR,
        Index.PROMOTIONS_UNDER_WAY,
        Index.PROMOTIONS_WAITING,
        Index.RELEASES_REQUIRING,
    }
)
"""Indexes that are only used to find objects. Callers then also read the objects by name."""


def changed_entries(old: AnyObject | None, new: AnyObject | None) -> Iterator[Topic]:
    """The index entries that were added, removed, or changed."""
    before, after = _index_outlines(old), _index_outlines(new)
    for entry in before.keys() | after.keys():
        if before.get(entry) != after.get(entry):
            index, _, value = entry
            yield entry
            yield index, "", value


def _index_outlines(obj: AnyObject | None) -> dict[tuple[Index, str, str], object]:
    if obj is None:
        return {}
    relevant_part = relevant(obj)
    # Of a version, only what never changes is read, and whether it is a fix.
    version = obj.metadata.uid, isinstance(obj, Release) and is_fix(obj)
    outlines = dict.fromkeys(_LOOKUP_INDEXES, _outline(obj)) | {Index.VERSIONS_OF_APPLICATION: version}
    return {entry: outlines.get(entry[0], relevant_part) for entry in index_entries(obj)}


def _outline(obj: AnyObject) -> object:
    """Return what readers of a lookup index depend on: the object's spec, and whether a change has ended."""
    ended = isinstance(obj, ChangeRequest) and obj.status.has_ended
    return obj.metadata.uid, obj.metadata.generation, ended


def relevant(obj: AnyObject) -> tuple[object, ...]:
    """The part of an object that other reconciliations depend on."""
    seen_approvals = len(obj.status.observed) if isinstance(obj, Rule) else None
    return obj.metadata.uid, obj.metadata.generation, version_in_force(obj), seen_approvals, _of_status(obj)


def version_in_force(obj: AnyObject) -> InForce | None:
    """With the generation, this says which spec an object has: an approved edit changes it without a new generation."""
    return obj.status.in_force if isinstance(obj, Rule) else None


def _of_status(obj: AnyObject) -> object:
    match obj:
        case Promotion():
            return _promotion(obj)
        case Release():
            return _release(obj)
        case ChangeRequest():
            return obj.status.with_fields(next_steps=None)
        case StandardChange():
            return obj.status
        case FreezeWindow():
            return obj.status.lifted_at, obj.status.approvals, obj.status.governance
        case Environment():
            # A change shows which of the added fields it removes.
            drift = tuple(each.digest for each in obj.status.drift if each.digest)
            servers = obj.status.metrics_servers, obj.status.git_servers
            soaks = tuple((row.digest, each) for row in obj.status.health or () for each in interruptions_of(row))
            places = obj.status.removed_targets, tuple((e.release, e.namespace) for e in obj.status.left_behind or ())
            fixes = tuple((each.fixes, each.taken_back) for each in obj.status.fixes or () if each.can_be_undone)
            mixed = tuple(each.running_releases for each in obj.status.targets if each.components)
            pasts = places, mixed, obj.status.renames, obj.status.departures, fixes, obj.status.failed_migrations
            return obj.status.approvals, obj.status.governance, servers, invalid_queries(obj), drift, soaks, pasts
        case ReleaseCalendar():
            # Gate Cadence names who has to approve an edit that would delay a train.
            asked = obj.status.how_to_approve, obj.status.missing_approvals
            return obj.status.approvals, obj.status.governance, asked
        case Cluster():
            return tuple((each.type, each.status, each.reason) for each in obj.status.conditions)
        case ChangeSystem():
            return obj.status.approvals, tuple((each.type, each.status, each.reason) for each in obj.status.conditions)
        case Delegation() | Notifier() | AuditRecord():
            return None


def _promotion(promotion: Promotion) -> object:
    """Return what others depend on of a promotion: its phase, place in the queue, sign-offs, and analyses.

    Its gates and its plan are left out, because they change too often.
    """
    status = promotion.status
    waiting = status.phase is not None and not status.phase.final
    return (
        status.phase,
        gates_seen_by_peers(promotion) if waiting else (),
        any(each.reason in (*reasons.WAITS_FOR_COMPANIONS, reasons.DEPENDENT_GOES_FIRST) for each in status.gates),
        gates_closed_despite_approval(promotion),
        status.sign_offs,
        status.uncounted_sign_offs,
        promotion.metadata.annotations.get(CHECK_CONFIGURATION_ANNOTATION),
        (watch.state, watch.remediation, watch.rollback, watch.unrecorded) if (watch := status.watch) else None,
        tuple((each.state, each.blind_since) for each in status.soak or ()),
    )


def _release(release: Release) -> object:
    """Return what others depend on of a release: everything except what is only shown to people."""
    status = release.status
    ready = find(status.conditions, reasons.READY)
    return (
        status.digest,
        status.components,
        status.images,
        status.artifacts,
        status.evidence,
        status.scan_reports,
        status.scans,
        status.environments,
        status.rejections,
        status.trains,
        status.route,
        status.late_for,
        status.followed,
        status.back_merge,
        status.source,
        (ready.status, ready.reason, ready.message) if ready else None,
    )
