"""Writes the texts that people read in a ticket: its fields, its comments, the attached plan, and the change record.

They are made from the change's "account", the description that commands and pages show, too.
"""

from collections.abc import Iterator
from hashlib import sha256
from typing import Final

from lockflight.api.changerequest import ChangePlan, ChangeRequest
from lockflight.api.history import EventType
from lockflight.insight.changes import view
from lockflight.insight.changes.immutable import describe_immutable
from lockflight.insight.changes.record import change_record
from lockflight.insight.common.document import Material
from lockflight.policy.changes.account import account_of
from lockflight.policy.changes.account.request import NOT_STATED
from lockflight.policy.changes.account.statements import Account, Basic, Part
from lockflight.policy.changes.background.text import story_of
from lockflight.policy.changes.removal_text import removal_notes
from lockflight.policy.plans.whole_difference import WholeChange
from lockflight.policy.releases.routes.status import change_warnings
from lockflight.policy.supply_chain.custody import custody_rows
from lockflight.policy.supply_chain.scans.summary import scan_topics
from lockflight.ports.tickets import Attachment, Draft
from lockflight.writers import html

MAX_LINE: Final = 600
"""In the description, which ServiceNow limits to 4,000 characters. The attachment has everything."""
HISTORY: Final = "history-"
"""The prefix in ``reported`` for comments about the change's history."""
_MAX_CONCERNS: Final = 4
_MAX_ANSWERS: Final = 2
_MAX_COMMENT: Final = 160


def draft(change: ChangeRequest, key: str, pages_url: str | None) -> Draft:
    """The fields of the ticket for the current plan. ``pages_url`` is the address of the web pages."""
    meta, spec, risk, required = change.metadata, change.spec, change.status.risk, change.status.required_approvals
    account = account_of(change).with_short_history(_MAX_CONCERNS, _MAX_COMMENT)
    where = f"The whole plan is in the attachment {plan_name(key)}."
    if pages_url:
        where += f"\nThe change in Lockflight: {pages_url.rstrip('/')}/changes/{meta.namespace}/{meta.name}"
    lines = (line if len(line) <= MAX_LINE else f"{line[:MAX_LINE]}…" for line in _facts(account))
    return Draft(
        key=key,
        type=spec.type,
        title=spec.title,
        description="\n".join((where, *lines)),
        where=where,
        reason=spec.reason,
        risk=risk.effective if risk else None,
        start=spec.schedule.start if spec.schedule else None,
        end=spec.schedule.end if spec.schedule else None,
        rollback_plan="\n".join(_rollback_plan(account)),
        unauthorized=spec.unauthorized is not None,
        roles=tuple(need.role for need in required) if required else None,
        difference="\n".join(_differences(change)).strip(),
    )


def plan_attachment(change: ChangeRequest, key: str) -> Attachment:
    """All that an approval is about, with the whole difference."""
    account = account_of(change)
    lines = [change.spec.title, "", *_facts(account), "", f"Reason: {change.spec.reason}", "", *_rollback_plan(account)]
    text = "\n".join([*lines, *_differences(change), ""])
    return Attachment(plan_name(key), "text/plain", text.encode(errors="replace"), for_approvers=True)


def takeover_comment(change: ChangeRequest, key: str, pages_url: str | None) -> str:
    """Return the comment that tells the people of an existing ticket which plan it now stands for."""
    description = draft(change, key, pages_url).description
    return f"This ticket now stands for a plan. Only approvals given from now on count.\n{description}"


def history_name(change: ChangeRequest) -> str | None:
    """Return a name that changes with each new event in the change's history; None if there is none."""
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
    """Return the comment on events since the ticket was opened, whose fields stay as people have read them."""
    account = account_of(change).with_short_history(2 * _MAX_CONCERNS, _MAX_COMMENT)
    lines = (each.line[:MAX_LINE] for each in (*account.unusual, *account.key(Part.WAY)))
    return "\n".join(("Before you decide: this is what has happened so far. The plan is the same.", *lines))


def record_attachment(change: ChangeRequest, material: Material, name: str) -> Attachment:
    """The change record, as ``lockflight report change`` writes it."""
    return Attachment(f"{name}.html", "text/html", html.write(change_record(change, material)).encode(errors="replace"))


def plan_name(key: str) -> str:
    """The name of the attachment with the plan."""
    return f"{key}-plan.txt"


def plan_line(environment: str, digest: str) -> str:
    """Return the line that names a plan, which the attachment and the comment on a deployment both have."""
    return f"Plan for {environment}: {digest}"


def _facts(account: Account) -> Iterator[str]:
    """Yield the account's lines, the most important first, because a description may be cut."""
    change = account.change
    meta, spec = change.metadata, change.spec
    yield f"Change: {meta.namespace}/{meta.name}, generation {meta.generation}"
    yield from [f"Digest of the change: {change.status.plan_digest}"] if change.status.plan_digest else []
    yield f"Type: {'Unauthorized' if spec.unauthorized else spec.type.value}"
    for each in (*account.summary, *account.details):
        if (
            each.part is not Part.WAY_BACK
            and each.basic not in (Basic.REASON, Basic.TICKET)
            and each.text != NOT_STATED
        ):
            yield f"{each.label}: {each.whole}"


def _answers(change: ChangeRequest) -> Iterator[str]:
    """What the authors have last answered to deferrals, each on one line."""
    answers = [each for each in change.status.submissions if each.answers]
    if earlier := len(answers[:-_MAX_ANSWERS]):
        yield f"Earlier answers to deferrals, which are only in the change: {earlier}"
    for answer in answers[-_MAX_ANSWERS:]:
        yield f"Answer of {answer.by} to a deferral: {' '.join((answer.comment or '').split())[:MAX_LINE]}"


def _custody(change: ChangeRequest) -> list[str]:
    """Return the lines on reviews and signatures, which may arrive after the ticket was opened."""
    return [f"{name}: {line}" for name, line in custody_rows(change)]


def _rollback_plan(account: Account) -> Iterator[str]:
    for each in account.of(Part.WAY_BACK) if account.change.spec.rollback_plan else ():
        yield from (f"{each.label}: {each.text}", *each.more)


def _differences(change: ChangeRequest) -> Iterator[str]:
    for plan in change.status.plans:
        yield from ("", plan_line(plan.environment, plan.digest), f"Difference in {plan.environment}")
        yield from _difference(plan)


def _difference(plan: ChangePlan) -> Iterator[str]:
    whole = view.whole_difference(plan)
    listed = [
        WholeChange(each.object, each.how, each.field, each.old, each.new, test=bool(each.test))
        for each in plan.changes
    ]
    yield from ("  " * (depth + 1) + line for depth, line in view.whole_lines(whole.changes if whole else listed))
    yield from view.whole_notes(whole) if whole else view.field_notes(plan)
    yield from removal_notes(plan.removals)
    yield from map(describe_immutable, plan.immutable)
