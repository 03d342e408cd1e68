"""All kinds with their names and printer columns.

Defining all models takes a third of a short command's time, so this module imports each only when it is asked for.
"""

from dataclasses import dataclass, field
from importlib import import_module
from typing import TYPE_CHECKING, Any, cast

if TYPE_CHECKING:
    from lockflight.api.models import AnyObject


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
    model: type[AnyObject] = field(compare=False)
    columns: tuple[Column, ...]

    if not TYPE_CHECKING:

        def __getattr__(self, name: str) -> Any:
            """Only called for an attribute that is not set, as ``_kind`` leaves the model."""
            if name == "model":
                object.__setattr__(self, name, getattr(import_module(f"lockflight.api.{self.name.lower()}"), self.name))
            return object.__getattribute__(self, name)


def _kind(name: str, plural: str, short: str, columns: tuple[Column, ...]) -> Kind:
    """A kind whose model is imported on first use, from the module of the same name."""
    kind = Kind(name, plural, short, cast("type[AnyObject]", None), columns)
    object.__delattr__(kind, "model")
    return kind


def _ready(kind: str, part: str) -> str:
    return f'.status.conditions[?(@.type=="{kind}")].{part}'


_READABLE = Column("Readable", _ready("Readable", "status"), priority=1)
_AGE = Column("Age", ".metadata.creationTimestamp", "date")
_NEXT_STEP = (Column("Who", ".status.nextSteps[0].who"), Column("Next step", ".status.nextSteps[0].what"))
"""New columns come after Age, because scripts count columns. A sentence comes last, where it pushes nothing aside."""
_ACTION = Column("Action", ".spec.action")

ENVIRONMENT = _kind(
    "Environment",
    "environments",
    "lfenv",
    (
        Column("Tier", ".spec.tier"),
        Column("Promotes from", ".spec.promotesFrom"),
        Column("Ready", _ready("Ready", "status")),
        Column("Running", ".status.running"),
        Column("Message", _ready("Ready", "message"), priority=1),
        _AGE,
        Column("Values pending", _ready("ConfigurationPending", "status")),
        Column("Approved", _ready("Approved", "status")),
    ),
)
RELEASE = _kind(
    "Release",
    "releases",
    "lfrel",
    (
        Column("Application", ".spec.application"),
        Column("Version", ".spec.version"),
        Column("Ready", _ready("Ready", "status")),
        Column("Passed", ".status.passedSummary"),
        Column("Train", ".status.train"),
        Column("Type", ".spec.type", priority=1),
        Column("BackMerged", _ready("BackMerged", "reason"), priority=1),
        Column("Message", _ready("Ready", "message"), priority=1),
        Column("Digest", ".status.digest", priority=1),
        _AGE,
        *_NEXT_STEP,
    ),
)
PROMOTION = _kind(
    "Promotion",
    "promotions",
    "lfpromo",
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
        _ACTION,
        *_NEXT_STEP,
    ),
)
CHANGE_REQUEST = _kind(
    "ChangeRequest",
    "changerequests",
    "lfchg",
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
        _ACTION,
        *_NEXT_STEP,
    ),
)
FREEZE_WINDOW = _kind(
    "FreezeWindow",
    "freezewindows",
    "lffw",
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
RELEASE_CALENDAR = _kind(
    "ReleaseCalendar",
    "releasecalendars",
    "lfcal",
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
DELEGATION = _kind(
    "Delegation",
    "delegations",
    "lfdel",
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

STANDARD_CHANGE = _kind(
    "StandardChange",
    "standardchanges",
    "lfstd",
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

CLUSTER = _kind(
    "Cluster",
    "clusters",
    "lfcl",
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

NOTIFIER = _kind(
    "Notifier",
    "notifiers",
    "lfntf",
    (
        Column("Asks", ".spec.asks"),
        Column("News", ".spec.news", priority=1),
        Column("Ready", _ready("Ready", "status")),
        Column("Last message", ".status.lastMessage", "date"),
        Column("Message", _ready("Ready", "message"), priority=1),
        _AGE,
    ),
)

CHANGE_SYSTEM = _kind(
    "ChangeSystem",
    "changesystems",
    "lfcs",
    (
        Column("Type", ".spec.type"),
        Column("URL", ".spec.url"),
        Column("Ready", _ready("Ready", "status")),
        Column("Connected", _ready("Connected", "status")),
        Column("Message", _ready("Connected", "message"), priority=1),
        _AGE,
    ),
)

AUDIT_RECORD = _kind(
    "AuditRecord",
    "auditrecords",
    "lfaudit",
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
