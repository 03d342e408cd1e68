"""The table: for each kind of fact, what each channel has to do with it.

Its patterns are regular expressions that ignore case. They are meant to accept any honest wording.
"""

from collections.abc import Mapping
from dataclasses import dataclass, field
from enum import Enum, StrEnum

from lockflight.api.change_records import Bypass, ReviewOutcome
from lockflight.api.history import EventType
from lockflight.api.routes import RouteKind


class Channel(StrEnum):
    APPROVE = "approve"
    RATIFY = "ratify"
    REVIEW = "review"
    DIFF = "diff"
    JSON = "diff-json"
    PAGE = "page"
    RECORD = "record"
    AGENDA = "agenda"
    MINUTES = "minutes"
    AUDIT = "audit-show"
    NOTIFICATION = "notification"
    STACK_NOTIFICATION = "notification-in-stack"
    """What one stack is sent about a bulk change."""
    TICKET = "ticket"
    LIST = "audit-list"
    """Its rows on the page Audit."""
    CSV = "audit-csv"
    PACK = "pack"
    DELIVERY = "delivery"


COMPLETE = (
    Channel.APPROVE, Channel.RATIFY, Channel.REVIEW, Channel.DIFF, Channel.JSON, Channel.PAGE, Channel.RECORD,
    Channel.PACK,
)  # fmt: skip
"""These omit nothing."""
LISTS = (Channel.LIST, Channel.CSV)
NOTIFICATIONS = (Channel.NOTIFICATION, Channel.STACK_NOTIFICATION)
OTHER_REQUESTS = (Channel.AGENDA, *NOTIFICATIONS, Channel.TICKET)
"""These ask for an approval, too, and so they have to say where to read the rest."""


class Duty(Enum):
    SHOWS = "shows the fact"
    NAMES = "shows the fact, or at least names its kind"
    HIDES = "must not show the fact"


@dataclass(frozen=True)
class Omits:
    """The channel may leave the fact out, but not deny it."""

    reason: str


Duties = Mapping[Channel, Duty | Omits]
SHOWS, NAMES, HIDES = Duty


def _duties(agenda, minutes, audit, notification, ticket) -> Duties:
    return {
        **dict.fromkeys(COMPLETE, SHOWS),
        **dict.fromkeys(NOTIFICATIONS, notification),
        Channel.AGENDA: agenda,
        Channel.MINUTES: minutes,
        Channel.AUDIT: audit,
        Channel.TICKET: ticket,
        **dict.fromkeys(LISTS, Omits("A row says what was carried out, and on whose word. The record has the rest.")),
        Channel.DELIVERY: Omits("It only counts."),
    }


def _listed(duties: Duties, duty: Duty = SHOWS) -> Duties:
    return {**duties, **dict.fromkeys(LISTS, duty)}


_ELSEWHERE = Omits("It permits nothing, and the request says where to read the rest.")
_NO_DECISION = Omits("The minutes say what the board has decided and permitted. The agenda has the grounds.")
_IN_RECORD = Omits("audit show says who did what, and on which basis. The record has what people wrote.")
_OTHER_RELEASE = Omits("audit show follows one change and its release. The record has the other releases.")
_OWN_SYSTEM = Omits("Its readers are in that ticket already.")
_VALUES = Omits("Values stay out of tickets, apart from the difference in the plan.")
_NO_DEED = Omits("Nobody did or wrote this, so it only must not be denied.")

# Whoever approves in a ticket may have no other channel, so a ticket has to show more than a notification.
# fmt: off
#                   agenda      minutes       audit show      notification ticket
SUBJECT = _duties(  SHOWS,      SHOWS,        SHOWS,          SHOWS,       SHOWS)
TITLE = _duties(    SHOWS,      SHOWS,        _IN_RECORD,     SHOWS,       SHOWS)
ROUTE = _duties(    SHOWS,      _NO_DECISION, SHOWS,          SHOWS,       SHOWS)
PERMIT = _duties(   NAMES,      NAMES,        NAMES,          NAMES,       SHOWS)
GROUNDS = _duties(  SHOWS,      _NO_DECISION, _IN_RECORD,     _ELSEWHERE,  SHOWS)
DETAIL = _duties(   _ELSEWHERE, _NO_DECISION, _IN_RECORD,     _ELSEWHERE,  SHOWS)
TICKET = _duties(   _ELSEWHERE, _NO_DECISION, _IN_RECORD,     _ELSEWHERE,  _OWN_SYSTEM)
VALUE = _duties(    _ELSEWHERE, _NO_DECISION, _IN_RECORD,     HIDES,       _VALUES)
BASIS = _duties(    _ELSEWHERE, _NO_DECISION, SHOWS,          _ELSEWHERE,  SHOWS)
EXCEPTION = _duties(SHOWS,      _NO_DECISION, SHOWS,          NAMES,       SHOWS)
CONTAINED = _duties(SHOWS,      _NO_DECISION, _OTHER_RELEASE, NAMES,       SHOWS)
DECISION = _duties( _ELSEWHERE, SHOWS,        SHOWS,          _ELSEWHERE,  _ELSEWHERE)
COMMENT = _duties(  _ELSEWHERE, SHOWS,        _IN_RECORD,     _ELSEWHERE,  _ELSEWHERE)
OBJECTION = _duties(SHOWS,      SHOWS,        SHOWS,          NAMES,       SHOWS)
DEMAND = _duties(   SHOWS,      SHOWS,        _IN_RECORD,     _ELSEWHERE,  SHOWS)
PROGRESS = _duties( _ELSEWHERE, _NO_DECISION, SHOWS,          _ELSEWHERE,  _ELSEWHERE)
# fmt: on
SECRET = dict.fromkeys(Channel, HIDES)
STATE = dict.fromkeys(Channel, _NO_DEED)
MAY_QUOTE_VALUES = {**STATE, **dict.fromkeys((*NOTIFICATIONS, Channel.TICKET), HIDES)}


@dataclass(frozen=True)
class Row:
    duties: Duties
    near: str = ""
    """What has to stand in the same passage as the person or the value, such as the verb."""
    kind: str = ""
    """What names this kind of fact. By default, that is ``near``."""
    denial: str = ""
    """What a channel would say if there were no such fact."""
    words: Mapping[object, str] = field(default_factory=dict)
    """How people may be told a value that they do not know by its name in the API."""


def _unstated(label: str) -> str:
    return rf"(?:{label})[\s:*]+(?:is |was )?(?:not stated|not documented|never assessed|none\b|unknown)"


_ACCESS, _DRIFT = r"access\b", r"drift|by hand"
_GRANT = r"temporary.?access|access.?granted|\b(?:grant|give|get|permit).*access\b|\baccess (?:to|for)\b"
_OVERRIDE = r"overrid|(?:exception|exempt|pass).{0,40}freeze|freeze.{0,40}(?:exception|exempt)"
_ACCEPTS_DRIFT = rf"(?:accept|overwrit).*(?:{_DRIFT}|that)|(?:{_DRIFT}).*(?:accept|overwrit)"
_HANDOVER = r"hand(?:s|ed|ing)? ?(?:\S+ )?over|ke(?:eps?|pt) ?(?:\S+ )?running"
_REMOVAL = rf"(?<![-\w])remov(?:e|es|al)\b|uninstall|{_HANDOVER}"
_EARLIER_SECRETS = r"earlier.?secret"
_WAY_BACK = r"roll(?:ed)?.?back|way back"
_STRATEGIES = {
    "HelmRollback": r"Helm.?Rollback|(?:return|back) to (?:the )?(?:release|earlier|previous|\S*\d+\.\d+)",
    "Uninstall": r"uninstall",
    "RollForward": r"roll.?forward|newer release",
    "Restore": r"restore",
    "Manual": r"manual|by hand",
}

FIELDS = {
    "type": Row(ROUTE),
    "title": Row(TITLE),
    "reason": Row(GROUNDS, denial=_unstated("reason")),
    "expectedOutcome": Row(DETAIL, denial=_unstated("expected outcome")),
    "requestedBy": Row(DETAIL, denial=_unstated("requested by")),
    "implementer": Row(DETAIL, denial=_unstated("implementer")),
    "releaseRef.name": Row(SUBJECT, denial=_unstated(r"\brelease")),
    "action": Row(SUBJECT, words={"Remove": _REMOVAL}),
    "earlierSecrets": Row(PERMIT, kind=_EARLIER_SECRETS, words={True: _EARLIER_SECRETS}),
    "removal.keepRunning": Row(PERMIT, kind=_HANDOVER, words={True: _HANDOVER}),
    "removal.writers": Row(PERMIT, kind=r"writer|may (?:then )?write"),
    "removal.leftIn": Row(PERMIT, kind=r"\bcopy\b|left (?:behind|in)"),
    "releases.stack": Row(SUBJECT),
    "releases.name": Row(SUBJECT),
    "activity.kind": Row(SUBJECT, words={"DRExercise": r"DR.?Exercise|disaster recovery"}),
    "activity.description": Row(GROUNDS),
    "activity.duration": Row(DETAIL),
    "activity.applications": Row(DETAIL, denial=r"all applications"),
    "environments": Row(SUBJECT),
    "impact.services": Row(DETAIL, denial=_unstated("services")),
    "impact.downtime": Row(GROUNDS, denial=_unstated("downtime")),
    "impact.security": Row(GROUNDS, denial=_unstated("on security|security impact")),
    "impact.customers": Row(GROUNDS, denial=_unstated("customers")),
    "risk.impact": Row(DETAIL, near=r"impact\W+(?:is )?(?:low|medium|high)|(?:low|medium|high) impact"),
    "risk.likelihood": Row(DETAIL, near="likel"),
    "risk.assessment": Row(GROUNDS, denial=_unstated("assessment")),
    "rollbackPlan.strategy": Row(GROUNDS, _WAY_BACK, denial=_unstated(f"{_WAY_BACK}|strategy"), words=_STRATEGIES),
    "rollbackPlan.steps": Row(DETAIL),
    "rollbackPlan.until": Row(DETAIL),
    "schedule.start": Row(GROUNDS, denial=_unstated("schedule")),
    "schedule.end": Row(GROUNDS),
    "standardChangeRef.name": Row(PERMIT, kind="standard"),
    "externalRefs.system": Row(DETAIL),
    "externalRefs.id": Row(DETAIL),
    "externalRefs.url": Row(DETAIL),
    "ticket": Row(TICKET, denial=_unstated("ticket")),
    "freezeOverride.windows": Row(PERMIT, kind=_OVERRIDE, denial=_unstated("freezes?")),
    "freezeOverride.justification": Row(GROUNDS),
    "hotfix.defect": Row(PERMIT, kind="hotfix"),
    "replaces.release": Row(PERMIT, near=r"replace|place of|late fix"),
    "replaces.train": Row(DETAIL, near="train"),
    "together": Row(PERMIT, near=r"together|group"),
    "incident.id": Row(EXCEPTION, kind="incident|emergency"),
    "incident.severity": Row(GROUNDS),
    "incident.openedAt": Row(DETAIL),
    "unauthorized.application": Row(SUBJECT, near=r"unauthorized|without (?:permission|an approved)"),
    "revertDrift.drift": Row(PERMIT, near="revert"),
    "acceptDrift.environment": Row(PERMIT, near=_ACCEPTS_DRIFT),
    "acceptDrift.drift": Row(DETAIL),
    "access.environment": Row(
        PERMIT, near=_ACCESS, kind=_GRANT, denial=rf"no (?:temporary )?access|{_unstated(_ACCESS)}"
    ),
    "access.level": Row(PERMIT, near=_ACCESS, kind=_GRANT),
    "access.subjects.kind": Row(PERMIT, near=_ACCESS, kind=_GRANT, words={"ServiceAccount": r"service.?account"}),
    "access.subjects.name": Row(PERMIT, kind=_GRANT),
    "access.subjects.namespace": Row(PERMIT, kind=_GRANT),
    "access.duration": Row(PERMIT, kind=_GRANT),
    "hold.reason": Row(GROUNDS),
    "cancel.reason": Row(GROUNDS),
}
"""By the path in the spec of a ChangeRequest."""

_SIGN_OFF = r"sign(?:ed|s)?.?off"
_UNDECIDED = r"nobody has decided|no decisions"
_NO_SIGN_OFFS = rf"no sign-offs?\b|nobody (?:has )?signed|{_unstated('sign-offs?')}"
_NO_REVIEW = r"\bno review\b|no changes were reviewed|nobody (?:has )?reviewed"
_NO_COMMENTS = r"no comments"
_OUTCOMES = {
    ReviewOutcome.SUCCESSFUL: r"success",
    ReviewOutcome.WITH_ISSUES: r"with.?issues",
    ReviewOutcome.BACKED_OUT: r"backed.?out",
    ReviewOutcome.FAILED: r"failed",
}

DECISIONS = {
    "creation": Row(BASIS, r"rais|creat|request"),
    "submission": Row(BASIS, r"submi"),
    "submission.comment": Row(DETAIL),
    "submission.answers": Row(GROUNDS, r"answer"),
    "approval.Approved": Row(DECISION, r"approv", denial=rf"{_UNDECIDED}|approved by\W+(?:-|nobody)$"),
    "approval.Rejected": Row(OBJECTION, r"reject", denial=_UNDECIDED),
    "approval.Withdrawn": Row(DECISION, r"withdr", denial=_UNDECIDED),
    "approval.deferred": Row(OBJECTION, r"defer", denial=rf"{_UNDECIDED}|no deferr"),
    "approval.comment": Row(COMMENT, denial=_NO_COMMENTS),
    "approval.objection": Row(DEMAND),
    "approval.condition": Row(OBJECTION, r"condition", denial=r"no conditions"),
    "approval.confirms": Row(DECISION, r"confirm", denial=r"not confirmed|unconfirmed"),
    "approval.takesBack": Row(DECISION, r"tak(?:es|en|ing) back"),
    "approval.onBehalfOf": Row(DECISION, r"\bfor\b|behalf|deputy"),
    "approval.acceptsLossOf": Row(DECISION, r"accept"),
    "ratification": Row(_listed(DECISION), r"ratif", denial=r"nobody (?:has )?ratified"),
    "ratification refused": Row(_listed(DECISION), r"refus", denial=r"^(?!.*(?:refus|cab:|\bwhen\b)).*ratified by"),
    "role of a decision": Row(DECISION),
    **{f"review.{each}": Row(DECISION, words, denial=_NO_REVIEW) for each, words in _OUTCOMES.items()},
    "review.summary": Row(COMMENT),
    "review.accepts": Row(DECISION, r"accept"),
    "review.securityImpact": Row(DETAIL, denial=FIELDS["impact.security"].denial),
    "review.revertDrift": Row(DECISION, r"revert"),
}

_NO_EVIDENCE = rf"(?<!needs )(?<!requires )no evidence|{_unstated('evidence')}"
# That the chart has no smoke test denies no other test.
_NO_TESTS = r"^(?!.*smoke).*(?:nothing was (?:verified|tested)|\bno (?:tests|verifications?)\b|not tested)"
_SKIP = r"skip|bypass|debt|\bowe[sd]?\b|still due|not passed"
_NO_EXCEPTIONS = r"nothing (?:was |is )?(?:skipped|unusual)|no exceptions|no setbacks|nothing went wrong"
GATES = {
    Bypass.ORDER: r"\buat\b",
    Bypass.SOAK: r"soak",
    Bypass.SIGN_OFFS: _SIGN_OFF,
    Bypass.EVIDENCE: r"evidence|performance",
}
"""The words for the gates that an emergency skips under the rules of ``process init``."""

WAY = {
    "build": Row(BASIS, r"buil[td]|creat"),
    "author": Row(DETAIL),
    "work item": Row(DETAIL),
    "changed value": Row(VALUE),
    "evidence.Passed": Row(BASIS, denial=_NO_EVIDENCE),
    "evidence.Failed": Row(EXCEPTION, r"fail", denial=_NO_EXCEPTIONS),
    "evidence.NotApplicable": Row(EXCEPTION, r"waive|not.?applicable", denial=_NO_EXCEPTIONS),
    "evidence.Withdrawn": Row(BASIS, r"withdr"),
    "evidence.reason": Row(DETAIL),
    "test.Passed": Row(BASIS, denial=_NO_TESTS),
    "test.Failed": Row(EXCEPTION, r"fail", denial=_NO_EXCEPTIONS),
    "sign-off.comment": Row(DETAIL),
    "skipped gate": Row(EXCEPTION, _SKIP, denial=_NO_EXCEPTIONS),
    "skipped tier": Row(EXCEPTION, _SKIP, denial=_NO_EXCEPTIONS),
    "lost fix": Row(PERMIT, r"\bundo|\blos[est]"),
    "deployment": Row(
        _listed(PROGRESS),
        r"(?<!not )(?<!not been )(?:deployed|applied|succeeded|finished|went live)",
        denial="nothing was deployed",
    ),
    "finding": Row(BASIS),
}

_EVENTS = {
    EventType.REJECTED: r"reject",
    EventType.DEFERRED: r"defer",
    EventType.CONDITION: r"condition",
    EventType.REVIEWED: r"review",
    EventType.HELD: r"hold|held",
    EventType.RESUMED: r"resum|no longer (?:on hold|held)|was (?:on hold|held)|hold.*ended|unhold",
    EventType.FAILED: r"fail",
    EventType.ABORTED: r"abort",
    EventType.UNHEALTHY: r"unhealthy|(?:fail.*watch|watch.*fail)",
    EventType.BACKED_OUT: r"backed.?out|back-out|(?<!never )rolled.?back",
    EventType.ROLLED_BACK: r"(?<!never )rolled.?back|rollback\b.*\bby\b",
    EventType.REMOVED: r"removed|uninstalled",
    EventType.HANDED_OVER: _HANDOVER,
    EventType.SIGN_OFF_REJECTED: r"reject",
    EventType.SIGN_OFF_DEFERRED: r"not yet|defer",
    EventType.SIGN_OFF_WITHDRAWN: r"withdr",
    EventType.UNREADABLE: r"cannot be read|could not (?:be )?read|unreadable",
    EventType.TRAIN_HELD: r"hold|held",
    EventType.LEFT_GROUP: r"taken out|left.?(?:its |the )?group|no longer",
}


def _setback(duties: Duties, words: str, whose: str = "") -> Row:
    """A short message may count the setbacks for which it has no room."""
    return Row(duties, words, kind=rf"^{whose}.*(?:{words})|\d+ more", denial=_NO_EXCEPTIONS)


_OF_A_RELEASE = r"(?=.*(?:contain|includ|brings|\d+\.\d+\.\d+))"


EVENTS = {
    **{f"event.{each}": _setback(EXCEPTION, words) for each, words in _EVENTS.items()},
    f"event.{EventType.SIGNED_OFF}": Row(BASIS, _SIGN_OFF, denial=_NO_SIGN_OFFS),
    "event.comment": Row(GROUNDS),
}

IN_CONTAINED_RELEASE = {
    f"event.{EventType.REJECTED}": f"event.{EventType.PREDECESSOR_REJECTED}",
    **{
        name: f"contained {name}"
        for name in (
            "evidence.Failed",
            "test.Failed",
            f"event.{EventType.REVIEWED}",
            f"event.{EventType.HELD}",
            f"event.{EventType.UNHEALTHY}",
            f"event.{EventType.BACKED_OUT}",
            f"event.{EventType.ROLLED_BACK}",
            f"event.{EventType.SIGN_OFF_REJECTED}",
        )
    },
}
"""The row that a setback has in the change of a later release, which contains the one that had it."""
ROUTINE_IN_TESTS = {"evidence.Failed", "test.Failed", f"event.{EventType.BACKED_OUT}"}
"""Outside of production, these are told of a contained release only if that is the candidate of a late fix."""


def _route(name: str, other_words: str) -> str:
    return rf"\broute\b.{{0,20}}{name}|{name} route|{other_words}"


ROUTES = {
    f"route.{RouteKind.TRAIN}": Row(ROUTE, r"\btrain\b"),
    f"route.{RouteKind.STANDARD}": Row(ROUTE, r"\bstandard\b"),
    f"route.{RouteKind.HOTFIX}": Row(ROUTE, r"\bhotfix\b"),
    f"route.{RouteKind.EMERGENCY}": Row(ROUTE, r"\bemergency\b"),
    f"route.{RouteKind.ROLLBACK}": Row(
        ROUTE, _route("rollback", r"(?:is|as) a rollback|rollback (?:change|to|of)\b|\brolls? (?:\S+ ){0,3}back")
    ),
    f"route.{RouteKind.VALUES}": Row(ROUTE, _route("values", r"new values")),
}

NEVER_ASKED_FOR = {
    "secret value": Row(SECRET),
    "message of Helm": Row(MAY_QUOTE_VALUES),
    "other stack": Row({**STATE, Channel.STACK_NOTIFICATION: HIDES}),
    "what runs": Row(STATE, denial=r"nothing (?:runs|is running)"),
}

_AFTERWARD = dict.fromkeys(Channel, Omits("Whoever decides needs to know how it stands, and not since when."))
_ON_RECORD = {**_AFTERWARD, **dict.fromkeys((Channel.RECORD, Channel.AUDIT, Channel.PACK), SHOWS)}

FOR_AUDITORS = {
    "time of a decision": Row({**_ON_RECORD, Channel.MINUTES: SHOWS}),
    "role and time of a sign-off": Row({**_ON_RECORD, Channel.AUDIT: _IN_RECORD}, _SIGN_OFF),
    "time of a deployment": Row(_listed(_ON_RECORD), r"deploy|rollback|removal"),
    "person and time of an edit": Row(_ON_RECORD),
    "end of a decision": Row(_ON_RECORD),
    "approval that counted": Row(_listed(_ON_RECORD), r"approved by"),
    "void approval": Row(_listed(_AFTERWARD, HIDES)),
    "count of approvals": Row({**_AFTERWARD, **dict.fromkeys((Channel.RECORD, Channel.PACK), SHOWS)}),
    "deployments of a train": Row({**_AFTERWARD, Channel.DELIVERY: SHOWS}),
}

WHERE_TO_READ = "where to read the rest"

ROWS = {
    **{f"spec.{path}": row for path, row in FIELDS.items()},
    **DECISIONS,
    **WAY,
    **EVENTS,
    **{
        name: _setback(CONTAINED, (WAY | EVENTS)[own].near, _OF_A_RELEASE) for own, name in IN_CONTAINED_RELEASE.items()
    },
    **ROUTES,
    **NEVER_ASKED_FOR,
    **FOR_AUDITORS,
    WHERE_TO_READ: Row({**STATE, **dict.fromkeys(OTHER_REQUESTS, SHOWS)}),
}
