"""What the change advisory board (CAB) decides and reviews in a meeting."""

from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass
from datetime import UTC, date, datetime, tzinfo
from typing import Any, Final
from zoneinfo import ZoneInfo

from lockflight.api.changerequest import ChangePhase, ChangeRequest
from lockflight.api.common import ChangeType, RiskLevel
from lockflight.api.environment_rules import RATIFICATION, REVIEW
from lockflight.api.kinds import Rule as Rule
from lockflight.api.standardchange import StandardChange
from lockflight.insight.documents.model import Document, Facts, clean, document, section, table
from lockflight.insight.views.brief import history_beside_topics
from lockflight.insight.views.change import conflicts, coverage_rows, dump_history, freezes, schedule_of, subject
from lockflight.insight.views.drift import running_now
from lockflight.insight.views.rule import changed_settings, rejection_of
from lockflight.policy.approvals.failures import describe_replacements
from lockflight.policy.changes.answers import standing_deferrals
from lockflight.policy.changes.asked import is_too_early
from lockflight.policy.changes.emergency import owes_ratification
from lockflight.policy.changes.removals import LOSSES, data_losses, describe_removals
from lockflight.policy.changes.route_status import change_warnings, describe_lateness, has_own_route, route_rows
from lockflight.policy.changes.story import describe_rollback_plan, story_of
from lockflight.policy.custody.line import custody_rows, custody_to_discuss, custody_topics
from lockflight.policy.gates.rules import changes_since_approval
from lockflight.policy.scans.summary import findings_to_discuss, scan_rows, scan_topics
from lockflight.policy.terms.debts import open_debts
from lockflight.policy.terms.undone_text import awaiting_acceptance, undone_rows

HIGH_RISK: Final = "high risk"
NO_SCHEDULE: Final = "no fixed time"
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
    """What the minutes may be about, too."""

    @property
    def empty(self) -> bool:
        """Whether there is nothing to do."""
        return not (self.to_decide or self.to_review or self.rules)


def agenda(changes: Iterable[ChangeRequest], rules: Iterable[Rule], day: date, zone: ZoneInfo) -> Agenda:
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
    )


def can_be_decided(change: ChangeRequest) -> bool:
    """Whether the change can be decided now. If not, its ``waitsFor`` says why."""
    status = change.status
    is_complete = status.plan_digest is not None and not status.missing_statements and not is_too_early(status)
    is_asked = status.phase in (ChangePhase.AUTHORIZE, ChangePhase.ON_HOLD) or bool(awaiting_acceptance(change))
    return (is_complete and is_asked) or owes_ratification(change)


def is_to_decide(change: ChangeRequest, day: date, zone: ZoneInfo) -> bool:
    """Whether the board still has to decide, in time for the schedule."""
    schedule = change.spec.schedule
    is_open = change.status.phase in _TO_DECIDE or bool(awaiting_acceptance(change))
    return is_open and (schedule is None or schedule.end.astimezone(zone).date() >= day)


def facts_to_decide(change: ChangeRequest, zone: ZoneInfo) -> Iterator[tuple[str, str]]:
    """Everything that the board needs to decide on a change, as names and texts."""
    spec, status = change.spec, change.status
    impact = spec.impact
    yield "What", subject(change)
    yield from data_losses(change)
    yield from undone_rows(change)
    yield from route_rows(change)
    story = story_of(change)
    if warnings := story.warnings(zone):
        yield "History", ". ".join(warnings)
    for plan in status.plans:
        yield f"Changes in {plan.environment}", plan.summary or "not planned yet"
    yield from coverage_rows(status.covers)
    yield from custody_rows(change)
    yield from scan_rows(change)
    if status.risk is not None:
        reasons = f": {'; '.join(status.risk.reasons)}" if status.risk.reasons else ""
        yield "Risk", f"{status.risk.effective.value}{reasons}"
    if spec.risk is not None and spec.risk.assessment:
        yield "Assessment", spec.risk.assessment
    yield "Schedule", schedule_of(change, zone) or NO_SCHEDULE
    yield "Conflicts", conflicts(change, zone)
    yield "Freezes", freezes(change, zone)
    if spec.release or spec.releases:
        yield "Tests and UAT", f"not passed: {status.not_passed}" if status.not_passed else "all environments passed"
    if story.sign_offs:
        yield "Sign-offs", ". ".join(story.sign_offs)
    if status.replaced_failures:
        yield "Replaced failures", ". ".join(describe_replacements(change))
    yield "Expected downtime", (impact.downtime if impact else None) or "not stated"
    yield "Affected customers", (impact.customers if impact else None) or "not stated"
    yield "Impact on security", (impact.security if impact else None) or "not stated"
    yield "Rollback", describe_rollback_plan(spec.rollback_plan)
    yield "Approvals", status.approvals_summary or "none required"
    if status.waits_for:
        yield "Waits for", status.waits_for


def earliest_start(change: ChangeRequest) -> datetime | None:
    """When its schedule and its train let the change start; None if it has neither."""
    return max((each.start for each in (change.spec.schedule, change.status.train) if each), default=None)


def why_to_review(change: ChangeRequest, now: datetime, zone: ZoneInfo, rules: Iterable[Rule] = ()) -> str:
    """What the board still has to do about a change that was carried out. ``rules`` say what runs."""
    parts = []
    if change.spec.unauthorized is not None:
        findings = [
            f"{f.object}: {f.what}{f' (by {f.changed_by})' if f.changed_by else ''}" for f in change.status.findings
        ]
        parts.append(f"unauthorized modification: {'; '.join(findings) or change.spec.reason}")
        parts += filter(None, [running_now(change, rules)])
    if owes_ratification(change):
        parts.append("emergency change: ratify it")
    if owed := dict.fromkeys(row.gate for row in open_debts(change) if row.gate not in (RATIFICATION, REVIEW)):
        parts.append(f"owes {', '.join(owed)}")
    due = [row.due_by for row in open_debts(change) if row.due_by is not None]
    if due:
        first = min(due)
        parts.append(f"{'overdue since' if first < now else 'due'} {first.astimezone(zone):%Y-%m-%d}")
    return "; ".join([*(parts or ["review the result"]), *story_of(change).warnings(zone)])


def rule_name(rule: Rule) -> str:
    """Kind, namespace, and name."""
    return f"{rule.kind} {rule.metadata.namespace}/{rule.metadata.name}"


def rule_differences(rule: Rule) -> tuple[str, ...]:
    """What has changed since the last approval."""
    differences = changes_since_approval(rule)
    if differences is not None:
        return tuple(map(str, differences))
    if isinstance(rule, StandardChange):
        spec = rule.spec.dump()
        return (f"new: {rule.spec.title}", *_fields(spec.pop("pattern"), "pattern."), *_fields(spec, ""))
    return ("new: the whole rule has to be approved, which lockflight rule approve shows",)


def describe_rule_differences(rule: Rule) -> tuple[str, ...]:
    """``rule_differences`` for people, in the words of ``lockflight rule approve``."""
    settings = changed_settings(rule) if rule.status.approved_spec is not None else ()
    return tuple(map(str, settings)) or rule_differences(rule)


def _fields(spec: Mapping[str, Any], prefix: str) -> Iterator[str]:
    for name, value in spec.items():
        text = ", ".join(map(str, value)) if isinstance(value, list | tuple) else value
        if name != "title":
            yield f"{prefix}{name}: {text}"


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
        "findings": [finding.dump() for finding in status.findings],
        "history": dump_history(change),
        "train": status.train.dump() if status.train else None,
        "route": status.route.dump() if status.route else None,
        "replaces": spec.replaces.dump() if spec.replaces else None,
        "toDiscuss": list(to_discuss(change)),
        "facts": dict(facts_to_decide(change, zone)),
    }


def risk(change: ChangeRequest) -> str:
    """The effective risk; a dash while it is not assessed."""
    return change.status.risk.effective.value if change.status.risk else "-"


def to_discuss(change: ChangeRequest) -> tuple[str, ...]:
    """Why the board should discuss a change instead of deciding on it together with others."""
    return (*topics_of(change), *history_beside_topics(change).topics())


def from_history(change: ChangeRequest, zone: tzinfo = UTC) -> tuple[str, ...]:
    """What happened before that nobody may approve without having seen it."""
    checks = (*describe_replacements(change), *custody_to_discuss(change), *findings_to_discuss(change))
    return (*story_of(change).topics(zone), *checks, *route_topics(change), *_undone_topics(change))


def _undone_topics(change: ChangeRequest) -> Iterator[str]:
    return (text for _, text in undone_rows(change))


def route_topics(change: ChangeRequest) -> tuple[str, ...]:
    """That it is late, and why its tests say less than usual."""
    late = [f"late: {describe_lateness(change.spec.replaces)}"] if change.spec.replaces else []
    return (*late, *change_warnings(change))


def topics_of(change: ChangeRequest) -> tuple[str, ...]:
    """The part of ``to_discuss`` that is about the change as it is now, for pages that show its history next to it."""
    spec, status = change.spec, change.status
    topics = [HIGH_RISK] if is_high_risk(change) else []
    topics += dict.fromkeys(topic for plan in status.plans for topic, _ in describe_removals(plan.removals, LOSSES))
    if spec.type is ChangeType.EMERGENCY:
        topics.append("emergency")
    elif status.route is not None and has_own_route(change) and spec.replaces is None:
        topics.append(status.route.message)
    topics += (*route_topics(change), *_undone_topics(change))
    if any(e.decision == "Approved" and e.plan_digest != status.plan_digest for e in status.approvals):
        topics.append("its plan changed after an approval")
    if status.not_passed:
        topics.append(f"has not passed {status.not_passed}")
    topics += map(str, standing_deferrals(change))
    if spec.accept_drift:
        topics.append("overwrites a change by hand")
    if status.replaced_failures:
        topics.append(f"{', '.join(dict.fromkeys(each.check for each in status.replaced_failures))} failed at first")
    topics += custody_topics(change)
    topics += scan_topics(change)
    if status.conflicts:
        topics.append(f"conflicts with {', '.join(dict.fromkeys(row.change for row in status.conflicts))}")
    if any(row.closes_schedule for row in status.freezes):
        topics.append("a freeze covers its schedule")
    if spec.freeze_override is not None:
        topics.append(f"requests an exception from {', '.join(spec.freeze_override.windows)}")
    return tuple(topics)


def is_high_risk(change: ChangeRequest) -> bool:
    """Whether the board should discuss the change."""
    return change.status.risk is not None and change.status.risk.effective is RiskLevel.HIGH


def agenda_document(items: Agenda, now: datetime, stacks: str) -> Document:
    """The agenda, with everything that the board needs for its decisions."""
    zone = items.zone
    overview = [
        (
            c.metadata.name, c.spec.title, c.spec.type.value,
            c.status.risk.effective.value if c.status.risk else None,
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
            Facts(tuple((name, clean(value)) for name, value in facts_to_decide(c, zone))),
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
        zone=zone,
    )
