"""What people read in a ticket: its fields, the plan, and the change record."""

from collections.abc import Iterable, Iterator
from hashlib import sha256
from typing import Final

from lockflight.api.changerequest import ChangePlan, ChangeRequest
from lockflight.api.common import ChangeType
from lockflight.api.history import EventType
from lockflight.insight.documents.change import change_record
from lockflight.insight.documents.model import Material
from lockflight.insight.views import change as view
from lockflight.insight.views.immutable import describe_immutable
from lockflight.policy.approvals.failures import describe_replacements
from lockflight.policy.changes.removal_words import removal_effects
from lockflight.policy.changes.removals import data_losses, removal_notes
from lockflight.policy.changes.route_status import change_warnings, route_rows
from lockflight.policy.changes.story import describe_strategy, story_of
from lockflight.policy.custody.line import custody_rows
from lockflight.policy.plans.whole_difference import WholeChange
from lockflight.policy.scans.summary import findings_to_discuss, scan_rows, scan_topics
from lockflight.policy.terms.undone_text import undone_rows
from lockflight.policy.terms.verdicts import format_utc
from lockflight.ports.tickets import Attachment, Draft
from lockflight.writers import html

MAX_LINE: Final = 600
"""In the description, which ServiceNow limits to 4,000 characters. The attachment has everything."""
HISTORY: Final = "history-"
"""Begins the names under which a ticket was told the history."""
_MAX_CONCERNS: Final = 4
_MAX_ANSWERS: Final = 2
_MAX_COMMENT: Final = 160


def draft(change: ChangeRequest, key: str, pages_url: str | None = None) -> Draft:
    """The fields of the ticket for the current plan. ``pages_url`` is the address of the web pages."""
    meta, spec, risk, required = change.metadata, change.spec, change.status.risk, change.status.required_approvals
    history = (*story_of(change).shortened(_MAX_CONCERNS, _MAX_COMMENT), *_answers(change))
    where = f"The whole plan is in the attachment {plan_name(key)}."
    if pages_url:
        where += f"\nThe change in Lockflight: {pages_url.rstrip('/')}/changes/{meta.namespace}/{meta.name}"
    lines = (line if len(line) <= MAX_LINE else f"{line[:MAX_LINE]}…" for line in _facts(change, history))
    return Draft(
        key=key,
        type=spec.type,
        title=spec.title,
        description="\n".join((where, *lines)),
        reason=spec.reason,
        risk=risk.effective if risk else None,
        start=spec.schedule.start if spec.schedule else None,
        end=spec.schedule.end if spec.schedule else None,
        rollback_plan="\n".join(_rollback_plan(change)),
        unauthorized=spec.unauthorized is not None,
        roles=tuple(need.role for need in required) if required else None,
        difference="\n".join(_differences(change)).strip(),
    )


def plan_attachment(change: ChangeRequest, key: str) -> Attachment:
    """All that an approval is about, with the whole difference."""
    facts = _facts(change, (*story_of(change).warnings(), *_answers(change)))
    lines = [change.spec.title, "", *facts, "", f"Reason: {change.spec.reason}", "", *_rollback_plan(change)]
    text = "\n".join([*lines, *_differences(change), ""])
    return Attachment(plan_name(key), "text/plain", text.encode(errors="replace"), for_approvers=True)


def takeover_comment(change: ChangeRequest, key: str, pages_url: str | None = None) -> str:
    """Tells the people of an existing ticket what it now stands for."""
    description = draft(change, key, pages_url).description
    return f"This ticket now stands for a plan. Only approvals given from now on count.\n{description}"


def history_name(change: ChangeRequest) -> str | None:
    """Changes with each new event, except for the rejection that ends the change. None if there is none."""
    concerns = story_of(change).concerns
    events = [each.event for each in concerns if not (each.is_own and each.event.type is EventType.REJECTED)]
    # Their order changes when an event gets its time.
    text = repr(sorted(repr((each.type.value, each.change, each.promotion, each.by, each.comment)) for each in events))
    text += "ended" * sum(bool(each.ended) for each in events)
    # Mild findings change every day, and are not worth a comment.
    findings = [(each.environment, each.blocking, each.waivers) for each in change.status.scans or ()]
    text += "".join(_answers(change)) + (repr(findings) if scan_topics(change) else "")
    text += "".join((*_custody(change), *change_warnings(change)))
    has_news = events or scan_topics(change) or change.status.custody or change_warnings(change)
    return HISTORY + sha256(text.encode(errors="replace")).hexdigest()[:12] if has_news else None


def history_comment(change: ChangeRequest) -> str:
    """For what happens after the ticket was opened. Its fields and its attachment stay as people may have read them."""
    history = story_of(change).shortened(2 * _MAX_CONCERNS, _MAX_COMMENT)
    lines = (*history, *_answers(change), *_findings(change), *_custody(change), *change_warnings(change))
    return "\n".join(("Before you decide: this is what has happened so far. The plan is the same.", *lines))


def _findings(change: ChangeRequest) -> Iterator[str]:
    return (" ".join(line.split())[:MAX_LINE] for line in findings_to_discuss(change)[:_MAX_CONCERNS])


def record_attachment(change: ChangeRequest, material: Material, name: str) -> Attachment:
    """The change record, as ``lockflight report change`` writes it."""
    return Attachment(f"{name}.html", "text/html", html.write(change_record(change, material)).encode(errors="replace"))


def plan_name(key: str) -> str:
    """The name of the attachment with the plan."""
    return f"{key}-plan.txt"


def plan_line(environment: str, digest: str) -> str:
    """The same in the attachment and in the comment on a deployment, so that people can compare the two."""
    return f"Plan for {environment}: {digest}"


def _facts(change: ChangeRequest, history: Iterable[str]) -> Iterator[str]:
    meta, spec, status = change.metadata, change.spec, change.status
    impact, incident, override = spec.impact, spec.incident, spec.freeze_override
    facts = (
        ("Change", f"{meta.namespace}/{meta.name}, generation {meta.generation}"),
        ("Digest of the change", status.plan_digest),
        ("Type", "Unauthorized" if spec.unauthorized else spec.type.value),
        ("Removes" if spec.removes and not spec.removal else "Subject", status.subject),
        *(("Action", line) for line in (removal_effects(spec.release, spec.removal) if spec.removal else ())),
        *data_losses(change),
        *undone_rows(change),
        *(("History", line) for line in history),
        ("Activity", spec.activity and spec.activity.description),
        ("Environments", ", ".join(spec.environments)),
        ("Created by", meta.creator),
        ("Schedule", spec.schedule and f"{format_utc(spec.schedule.start)} to {format_utc(spec.schedule.end)}"),
        (
            "Standard change",
            spec.type is ChangeType.STANDARD and spec.standard_change_ref and spec.standard_change_ref.name,
        ),
        ("Incident", incident and f"{incident.id} ({incident.severity})"),
        *route_rows(change),
        ("Hotfix for", spec.hotfix and spec.hotfix.defect),
        ("Exception from freezes", override and f"{', '.join(override.windows)}: {override.justification}"),
        *(("Temporary access", f"{each.level} in {each.environment} for {each.duration}") for each in spec.access),
        ("Accepts drift in", ", ".join(each.environment for each in spec.accept_drift)),
        ("Not passed", status.not_passed),
        ("Sign-offs", ". ".join(story_of(change).sign_offs)),
        ("Replaced failures", ". ".join(describe_replacements(change))),
        *scan_rows(change),
        ("Risk", status.risk and "; ".join((status.risk.effective.value, *status.risk.reasons))),
        ("Assessment", spec.risk and spec.risk.assessment),
        ("Impact on security", impact and impact.security),
        ("Impact on customers", impact and impact.customers),
        ("Expected downtime", impact and impact.downtime),
        *((f"Changes in {plan.environment}", plan.summary) for plan in status.plans),
        *view.coverage_rows(status.covers),
        *custody_rows(change),
        *(("Found", f"{finding.object}: {finding.what}") for finding in status.findings),
    )
    # On one line, so that nobody's text can pass for another fact.
    return (f"{name}: {' '.join(str(value).split())}" for name, value in facts if value)


def _answers(change: ChangeRequest) -> Iterator[str]:
    """What the authors have last answered to deferrals, each on one line."""
    for answer in [each for each in change.status.submissions if each.answers][-_MAX_ANSWERS:]:
        yield f"Answer of {answer.by} to a deferral: {' '.join((answer.comment or '').split())[:MAX_LINE]}"


def _custody(change: ChangeRequest) -> list[str]:
    """Commits may be read, and images signed, after the ticket was opened."""
    return [f"{name}: {line}" for name, line in custody_rows(change)]


def _rollback_plan(change: ChangeRequest) -> Iterator[str]:
    if plan := change.spec.rollback_plan:
        until = f", until {format_utc(plan.until)}" if plan.until else ""
        yield f"Rollback: {describe_strategy(plan.strategy)} ({plan.strategy}){until}"
        yield from (f"{number}. {step}" for number, step in enumerate(plan.steps, 1))


def _differences(change: ChangeRequest) -> Iterator[str]:
    for plan in change.status.plans:
        yield from ("", plan_line(plan.environment, plan.digest), f"Difference in {plan.environment}")
        yield from _difference(plan)


def _difference(plan: ChangePlan) -> Iterator[str]:
    whole = view.whole_difference(plan)
    listed = [WholeChange(each.object, each.how, each.field, each.old, each.new) for each in plan.changes]
    yield from ("  " * (depth + 1) + line for depth, line in view.whole_lines(whole.changes if whole else listed))
    yield from view.whole_notes(whole) if whole else view.field_notes(plan)
    yield from removal_notes(plan.removals)
    yield from map(describe_immutable, plan.immutable)
