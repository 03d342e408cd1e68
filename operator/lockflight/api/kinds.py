"""All kinds with their names and printer columns."""

from dataclasses import dataclass
from typing import get_args

from lockflight.api.auditrecord import AuditRecord
from lockflight.api.changerequest import ChangeRequest
from lockflight.api.changesystem import ChangeSystem
from lockflight.api.cluster import Cluster
from lockflight.api.delegation import Delegation
from lockflight.api.environment import Environment
from lockflight.api.freezewindow import FreezeWindow
from lockflight.api.notifier import Notifier
from lockflight.api.promotion import Promotion
from lockflight.api.release import Release
from lockflight.api.releasecalendar import ReleaseCalendar
from lockflight.api.standardchange import StandardChange

Living = (
    Environment
    | Release
    | Promotion
    | ChangeRequest
    | FreezeWindow
    | ReleaseCalendar
    | StandardChange
    | Delegation
    | Cluster
    | Notifier
    | ChangeSystem
)
"""The kinds that have a status and are watched and reconciled."""

AnyObject = Living | AuditRecord
"""All Lockflight kinds."""

Rule = Environment | FreezeWindow | ReleaseCalendar | StandardChange | ChangeSystem
"""The kinds that hold rules: people approve each version, and it is on the agenda of the board until they have."""
RULE_MODELS: tuple[type[Rule], ...] = get_args(Rule)


@dataclass(frozen=True, slots=True)
class Column:
    """A column of ``kubectl get``. Columns with priority 1 are only shown with ``-o wide``."""

    name: str
    path: str
    type: str = "string"
    priority: int = 0


@dataclass(frozen=True, slots=True)
class Kind:
    """A kind with its names and printer columns."""

    name: str
    plural: str
    short: str
    model: type[AnyObject]
    columns: tuple[Column, ...]


def _ready(kind: str, field: str) -> str:
    return f'.status.conditions[?(@.type=="{kind}")].{field}'


_READABLE = Column("Readable", _ready("Readable", "status"), priority=1)
_AGE = Column("Age", ".metadata.creationTimestamp", "date")

ENVIRONMENT = Kind(
    "Environment",
    "environments",
    "lfenv",
    Environment,
    (
        Column("Tier", ".spec.tier"),
        Column("Promotes from", ".spec.promotesFrom"),
        Column("Ready", _ready("Ready", "status")),
        Column("Running", ".status.running"),
        Column("Message", _ready("Ready", "message"), priority=1),
        _AGE,
    ),
)
RELEASE = Kind(
    "Release",
    "releases",
    "lfrel",
    Release,
    (
        Column("Application", ".spec.application"),
        Column("Version", ".spec.version"),
        Column("Ready", _ready("Ready", "status")),
        Column("Passed", ".status.passed"),
        Column("Train", ".status.train"),
        Column("Type", ".spec.type", priority=1),
        Column("BackMerged", _ready("BackMerged", "reason"), priority=1),
        Column("Message", _ready("Ready", "message"), priority=1),
        Column("Digest", ".status.digest", priority=1),
        _AGE,
    ),
)
PROMOTION = Kind(
    "Promotion",
    "promotions",
    "lfpromo",
    Promotion,
    (
        Column("Release", ".spec.releaseRef.name"),
        Column("Environment", ".spec.environmentRef.name"),
        Column("Phase", ".status.phase"),
        Column("Reason", _ready("Succeeded", "reason")),
        Column("Waits for", ".status.waitsFor", priority=1),
        Column("Change", ".status.change", priority=1),
        Column("Plan", ".status.plan.digest", priority=1),
        _READABLE,
        _AGE,
    ),
)
CHANGE_REQUEST = Kind(
    "ChangeRequest",
    "changerequests",
    "lfchg",
    ChangeRequest,
    (
        Column("Type", ".spec.type"),
        Column("Release", ".status.subject"),
        Column("Approvals", ".status.approvalsSummary"),
        Column("Phase", ".status.phase"),
        Column("Reason", _ready("Approved", "reason")),
        Column("Risk", ".status.risk.effective", priority=1),
        Column("Ticket", ".status.changeSystem.url", priority=1),
        Column("Schedule", ".spec.schedule.start", priority=1),
        Column("Waits for", ".status.waitsFor", priority=1),
        Column("Plan", ".status.planDigest", priority=1),
        _READABLE,
        _AGE,
    ),
)
FREEZE_WINDOW = Kind(
    "FreezeWindow",
    "freezewindows",
    "lffw",
    FreezeWindow,
    (
        Column("Phase", ".status.phase"),
        Column("Active until", ".status.active.end"),
        Column("Next", ".status.next.start"),
        Column("Ready", _ready("Ready", "status")),
        Column("Reason", ".spec.reason"),
        Column("Zone", ".spec.timeZone", priority=1),
        Column("Start", ".spec.start", priority=1),
        Column("End", ".spec.end", priority=1),
        Column("Recurs", ".spec.recurrence.rrule", priority=1),
        _AGE,
    ),
)
RELEASE_CALENDAR = Kind(
    "ReleaseCalendar",
    "releasecalendars",
    "lfcal",
    ReleaseCalendar,
    (
        Column("Train", ".status.train"),
        Column("Cut-off", ".status.cutOff"),
        Column("Zone", ".spec.timeZone"),
        Column("Ready", _ready("Ready", "status")),
        Column("Sprint start", ".status.sprint.start", priority=1),
        Column("Message", _ready("Ready", "message"), priority=1),
        _AGE,
    ),
)
DELEGATION = Kind(
    "Delegation",
    "delegations",
    "lfdel",
    Delegation,
    (
        Column("From", ".spec.from"),
        Column("To", ".spec.to"),
        Column("Roles", ".spec.roles"),
        Column("Phase", ".status.phase"),
        Column("Until", ".spec.end"),
        _READABLE,
        _AGE,
    ),
)

STANDARD_CHANGE = Kind(
    "StandardChange",
    "standardchanges",
    "lfstd",
    StandardChange,
    (
        Column("Title", ".spec.title"),
        Column("Ready", _ready("Ready", "status")),
        Column("Approvals", ".status.approvalsSummary"),
        Column("Used", ".status.used", "integer"),
        Column("Valid until", ".spec.validUntil"),
        Column("Message", _ready("Ready", "message"), priority=1),
        _AGE,
    ),
)

CLUSTER = Kind(
    "Cluster",
    "clusters",
    "lfcl",
    Cluster,
    (
        Column("Ready", _ready("Ready", "status")),
        Column("Guarded", _ready("Guarded", "status")),
        Column("Version", ".status.kubernetesVersion"),
        Column("Last contact", ".status.lastContact", "date"),
        Column("Clock", ".status.clockDifference", priority=1),
        Column("Message", _ready("Ready", "message"), priority=1),
        _AGE,
    ),
)

NOTIFIER = Kind(
    "Notifier",
    "notifiers",
    "lfntf",
    Notifier,
    (
        Column("Asks", ".spec.asks"),
        Column("News", ".spec.news", priority=1),
        Column("Ready", _ready("Ready", "status")),
        Column("Last message", ".status.lastMessage", "date"),
        Column("Message", _ready("Ready", "message"), priority=1),
        _AGE,
    ),
)

CHANGE_SYSTEM = Kind(
    "ChangeSystem",
    "changesystems",
    "lfcs",
    ChangeSystem,
    (
        Column("Type", ".spec.type"),
        Column("URL", ".spec.url"),
        Column("Ready", _ready("Ready", "status")),
        Column("Connected", _ready("Connected", "status")),
        Column("Message", _ready("Connected", "message"), priority=1),
        _AGE,
    ),
)

AUDIT_RECORD = Kind(
    "AuditRecord",
    "auditrecords",
    "lfaudit",
    AuditRecord,
    (
        Column("Action", ".spec.action"),
        Column("Kind", ".spec.subject.kind"),
        Column("Subject", ".spec.subject.name"),
        Column("By", ".spec.by"),
        Column("At", ".spec.at"),
        Column("Stack", ".spec.stack", priority=1),
        Column("Hash", ".spec.hash", priority=1),
    ),
)

LIVING = (
    ENVIRONMENT,
    RELEASE,
    PROMOTION,
    CHANGE_REQUEST,
    FREEZE_WINDOW,
    RELEASE_CALENDAR,
    STANDARD_CHANGE,
    DELEGATION,
    CLUSTER,
    NOTIFIER,
    CHANGE_SYSTEM,
)
"""The kinds that are watched and reconciled."""
KINDS = (*LIVING, AUDIT_RECORD)
BY_NAME = {kind.name: kind for kind in KINDS}
BY_PLURAL = {kind.plural: kind for kind in KINDS}
