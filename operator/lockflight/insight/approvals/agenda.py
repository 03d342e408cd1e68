"""Builds the agenda of a meeting of the change advisory board (CAB), as a document and as data.

It lists the changes to decide on, the changes to review after they were carried out, and the edits of rules that wait
for approval. To ratify an emergency change is to approve it afterward.
"""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from datetime import UTC, date, datetime, time, tzinfo
from typing import Any, Final
from zoneinfo import ZoneInfo

from lockflight.api.changerequest import ChangePhase, ChangeRequest
from lockflight.api.models import Rule
from lockflight.api.next_steps import NextStep, StepAction
from lockflight.api.standardchange import StandardChange
from lockflight.insight.approvals.brief import history_beside_topics
from lockflight.insight.changes.view import dump_history
from lockflight.insight.common.document import Document, Facts, clean, document, section, table, text
from lockflight.insight.rules.rule import changed_settings, rule_warnings
from lockflight.insight.steps.wording import current, describe_step, dump_steps, is_due
from lockflight.insight.targets.drift import running_now
from lockflight.policy.approvals.asked_roles import is_too_early, why_not_ready
from lockflight.policy.changes.account import account_of
from lockflight.policy.changes.account.request import NO_SCHEDULE, subject
from lockflight.policy.changes.account.statements import Part, by_label
from lockflight.policy.changes.debts import open_debts
from lockflight.policy.changes.emergency_debts import owes_ratification
from lockflight.policy.rules.approved_versions import changes_since_approval
from lockflight.policy.rules.edits import rejection_of

_TO_DECIDE: Final = (None, ChangePhase.NEW, ChangePhase.ASSESS, ChangePhase.AUTHORIZE, ChangePhase.ON_HOLD)


@dataclass(frozen=True, slots=True)
class Agenda:
    """The items of a meeting."""

    day: date
    zone: ZoneInfo
    to_decide: tuple[ChangeRequest, ...]
    to_review: tuple[ChangeRequest, ...]
    """Emergencies to ratify, unauthorized modifications, and implemented changes without a review."""
    rules: tuple[Rule, ...]
    """Rules and standard changes that wait for approval."""
    all_changes: tuple[ChangeRequest, ...] = ()
    all_rules: tuple[Rule, ...] = ()
    """With ``all_changes``: everything that was read, since the minutes also cover what is no longer open."""
    zone_before: ZoneInfo | None = None
    """The time zone of the day before, if the calendar had another one then."""

    @property
    def begin(self) -> datetime:
        """When the day begins: where the day before ends, so that a new time zone loses no hour."""
        return datetime.combine(self.day, time(0), self.zone_before or self.zone)

    def is_on_day(self, instant: datetime) -> bool:
        return self.begin <= instant and instant.astimezone(self.zone).date() <= self.day

    @property
    def empty(self) -> bool:
        return not (self.to_decide or self.to_review or self.rules)


def agenda(
    changes: Iterable[ChangeRequest],
    rules: Iterable[Rule],
    day: date,
    zone: ZoneInfo,
    zone_before: ZoneInfo | None = None,
) -> Agenda:
    """The agenda for a day: everything that was raised by then and is still open."""

    def raised(change: ChangeRequest) -> bool:
        created = change.metadata.creation_timestamp
        return created is None or created.astimezone(zone).date() <= day

    raised_changes, all_rules = tuple(change for change in changes if raised(change)), tuple(rules)
    return Agenda(
        day,
        zone,
        tuple(change for change in raised_changes if is_to_decide(change, day, zone)),
        tuple(
            change
            for change in raised_changes
            if owes_ratification(change) or change.status.phase is ChangePhase.REVIEW
        ),
        tuple(rule for rule in all_rules if rule.status.how_to_approve and not rejection_of(rule)),
        raised_changes,
        all_rules,
        zone_before,
    )


def can_be_decided(change: ChangeRequest) -> bool:
    """Whether the change can be decided now. If not, its ``waitsFor`` says why."""
    status = change.status
    is_complete = status.plan_digest is not None and not status.missing_statements and not is_too_early(status)
    is_asked = status.phase in (ChangePhase.AUTHORIZE, ChangePhase.ON_HOLD) or _is_asked_by_steps(change)
    return (is_complete and is_asked) or owes_ratification(change)


def _is_asked_by_steps(change: ChangeRequest) -> bool:
    """Whether the change's next steps ask for a decision, as for a freeze, a lost fix, or an inherited condition."""
    own = (each for each in change.status.next_steps or () if each.is_on(change.kind, change.metadata))
    return any(each.action in (StepAction.APPROVE, StepAction.ACCEPT_LOSS, StepAction.CONFIRM) for each in own)


def why_board_waits(change: ChangeRequest, steps: Sequence[NextStep], now: datetime, zone: tzinfo) -> str:
    """Return why a change is not ready for a decision, and who has to act first; empty if it is ready.

    ``steps`` are its next steps. A decision is in vain if the first of them ends the change, or replaces its release.
    """
    own = [step for step in steps if step.action.is_decision and step.is_on(change.kind, change.metadata)]
    is_in_vain = any(each.action is StepAction.END or each.instead_of == change.spec.release for each in steps[:1])
    if can_be_decided(change) and (current(own, now) if own else not (is_in_vain or why_not_ready(change))):
        return ""
    reason = why_not_ready(change) if can_be_decided(change) else change.status.waits_for
    # A hold comes first, but must not hide what else the change lacks.
    others = (each for each in steps if each not in own and (each is steps[0] or is_due(each, now)))
    waits = "; and for ".join(describe_step(each, now, zone) for each in others)
    return ". ".join(filter(None, (reason, waits and f"Waits for {waits}"))) or "The operator has not processed it yet"


def is_to_decide(change: ChangeRequest, day: date, zone: ZoneInfo) -> bool:
    """Whether the CAB still has to decide, in time for the schedule."""
    schedule = change.spec.schedule
    is_open = change.status.phase in _TO_DECIDE or _is_asked_by_steps(change)
    return is_open and (schedule is None or schedule.end.astimezone(zone).date() >= day)


def agenda_facts(change: ChangeRequest, zone: ZoneInfo, *, with_plan: bool = True) -> Iterator[tuple[str, str]]:
    """Everything that the CAB needs to decide on a change, as names and texts."""
    account = account_of(change, zone)
    details = (d for d in account.details if d.part is not Part.PEOPLE and (with_plan or d.part is not Part.PLAN))
    yield from ((each.label, each.whole) for each in by_label((*account.summary, *details)))
    yield "Approvals", change.status.approvals_summary or "none required"
    if change.status.waits_for:
        yield "Waits for", change.status.waits_for


def earliest_start(change: ChangeRequest) -> datetime | None:
    """When its schedule and its train let the change start; None if it has neither."""
    return max((each.start for each in (change.spec.schedule, change.status.train) if each), default=None)


def why_to_review(change: ChangeRequest, now: datetime, zone: ZoneInfo, rules: Iterable[Rule]) -> str:
    """Return the ``review_tasks`` of a change, followed by what happened, on one line."""
    return "; ".join((review_tasks(change, now, zone, rules), *what_happened(change, zone)))


def review_tasks(change: ChangeRequest, now: datetime, zone: ZoneInfo, rules: Iterable[Rule]) -> str:
    """What the CAB still has to do about a change that was carried out. ``rules`` say what runs."""
    tasks = ["unauthorized modification", running_now(change, rules)] if change.spec.unauthorized else []
    tasks += ["emergency change: ratify it"] if owes_ratification(change) else []
    if due := min((each.due_by for each in open_debts(change)), default=None):
        tasks.append(f"{'overdue since' if due < now else 'due'} {due.astimezone(zone):%Y-%m-%d}")
    return "; ".join(filter(None, tasks)) or "review the result"


def what_happened(change: ChangeRequest, zone: tzinfo, *, is_brief: bool = False) -> list[str]:
    """Return the lines for whoever reviews a change: why and when it was carried out, and all that was unusual.

    ``is_brief`` leaves one line of a change about which nothing is unusual.
    """
    account = account_of(change, zone)
    statements = (*account.key(Part.OUTCOME, Part.REQUEST), *account.unusual)
    return [each.line for each in (statements[:1] if is_brief and not account.unusual else statements)]


def rule_name(rule: Rule) -> str:
    return f"{rule.kind} {rule.metadata.namespace}/{rule.metadata.name}"


def rule_differences(rule: Rule) -> tuple[str, ...]:
    """Return a line for each difference between a rule and its last approved version."""
    differences = changes_since_approval(rule)
    if differences is not None:
        return tuple(map(str, differences))
    if isinstance(rule, StandardChange):
        spec = rule.spec.dump()
        return (f"new: {rule.spec.title}", *_fields(spec.pop("pattern"), "pattern."), *_fields(spec, ""))
    return ("new: the whole rule has to be approved, which lockflight rule approve shows",)


def describe_rule_differences(rule: Rule) -> tuple[str, ...]:
    """Return the same differences in the words of ``lockflight rule approve``, followed by the rule's warnings."""
    settings = changed_settings(rule) if rule.status.approved_spec is not None else ()
    return (tuple(map(str, settings)) or rule_differences(rule)) + rule_warnings(rule)


def _fields(spec: Mapping[str, Any], prefix: str) -> Iterator[str]:
    for name, value in spec.items():
        words = ", ".join(map(str, value)) if isinstance(value, list | tuple) else value
        if name != "title":
            yield f"{prefix}{name}: {words}"


def dump_agenda(items: Agenda) -> dict[str, object]:
    """The agenda as data for programs."""
    return {
        "changes": [dump_item(change, items.zone) for change in items.to_decide],
        "toReview": [dump_item(change, items.zone) for change in items.to_review],
        "rules": [
            {
                "kind": rule.kind,
                "namespace": rule.metadata.namespace,
                "name": rule.metadata.name,
                "approvals": rule.status.approvals_summary,
                "differences": list(rule_differences(rule)),
            }
            for rule in items.rules
        ],
    }


def dump_item(change: ChangeRequest, zone: ZoneInfo) -> dict[str, object]:
    """A change on the agenda as data for programs."""
    spec, status = change.spec, change.status
    return {
        "namespace": change.metadata.namespace,
        "name": change.metadata.name,
        "title": spec.title,
        "type": spec.type.value,
        "release": spec.release,
        "activity": spec.activity.dump() if spec.activity else None,
        "environments": list(spec.environments),
        "impact": spec.impact.dump() if spec.impact else None,
        "risk": status.risk.dump() if status.risk else None,
        "approvals": status.approvals_summary,
        "planDigest": status.plan_digest,
        "plans": [plan.with_fields(all_changes=None).dump() for plan in status.plans],
        "covers": [each.dump() for each in status.covers],
        "custody": [each.dump() for each in status.custody or ()],
        "schedule": spec.schedule.dump() if spec.schedule else None,
        "conflicts": [row.dump() for row in status.conflicts],
        "nextFreeSlot": status.next_free_slot.dump() if status.next_free_slot else None,
        "freezes": [row.dump() for row in status.freezes],
        "notPassed": status.not_passed,
        "replacedFailures": [each.dump() for each in status.replaced_failures],
        "scans": [each.dump() for each in status.scans or ()],
        "externalRefs": [ref.dump() for ref in spec.external_refs],
        "phase": status.phase.value if status.phase else None,
        "waitsFor": status.waits_for,
        **dump_steps(status.next_steps),
        "findings": [finding.dump() for finding in status.findings],
        "history": dump_history(change),
        "train": status.train.dump() if status.train else None,
        "route": status.route.dump() if status.route else None,
        "replaces": spec.replaces.dump() if spec.replaces else None,
        "toDiscuss": list(to_discuss(change)),
        "facts": dict(agenda_facts(change, zone)),
    }


def risk(change: ChangeRequest) -> str:
    """The effective risk; a dash while it is not assessed."""
    return change.status.risk.effective.value if change.status.risk else "-"


def to_discuss(change: ChangeRequest) -> tuple[str, ...]:
    """Why the CAB should discuss a change instead of deciding on it together with others."""
    return account_of(change).topics


def from_history(change: ChangeRequest, zone: tzinfo = UTC) -> tuple[str, ...]:
    """Return the whole text of each statement about the change that the CAB has to discuss."""
    return tuple(each.line for each in account_of(change, zone).statements if each.topics)


def topics_of(change: ChangeRequest) -> tuple[str, ...]:
    """Return ``to_discuss`` without the warnings about past events, for pages that show those separately."""
    past = history_beside_topics(change).warnings()
    return tuple(topic for topic in to_discuss(change) if topic not in past)


def agenda_document(items: Agenda, now: datetime, stacks: str) -> Document:
    """The agenda, with everything that the CAB needs for its decisions."""
    zone = items.zone
    overview = [
        (
            c.metadata.name, c.spec.title, c.spec.type.value,
            account_of(c).risk,
            earliest_start(c) or NO_SCHEDULE,
            len(c.status.conflicts) or "none", any(f.closes_schedule for f in c.status.freezes),
            c.status.approvals_summary,
        )
        for c in items.to_decide
    ]  # fmt: skip
    headers = ("Change", "Title", "Type", "Risk", "Start", "Conflicts", "Inside a freeze", "Approvals")
    details = [
        section(
            f"{c.metadata.name}: {c.spec.title}",
            Facts(tuple((name, clean(value)) for name, value in agenda_facts(c, zone))),
        )
        for c in items.to_decide
    ]
    reviews = [
        (c.metadata.name, c.spec.title, subject(c), why_to_review(c, now, zone, items.all_rules))
        for c in items.to_review
    ]
    rules = [(rule_name(r), r.status.approvals_summary, "; ".join(describe_rule_differences(r))) for r in items.rules]
    return document(
        f"Change advisory board: agenda for {items.day:%Y-%m-%d}",
        f"{stacks}, as of {now.astimezone(zone):%Y-%m-%d %H:%M %Z}",
        section("Changes to decide", table(headers, overview, "There are no changes to decide.")),
        section("To ratify and to review", table(("Change", "Title", "What", "To do"), reviews, "Nothing.")),
        section("Rules and standard changes to approve", table(("Rule", "Approvals", "Changes"), rules, "None.")),
        *details,
        section("More", text("The page of each change has the rest, and so has: lockflight -n STACK diff CHANGE")),
        zone=zone,
    )
