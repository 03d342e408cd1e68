"""Decisions that objects are waiting for, as items of messages."""

from collections.abc import Collection, Iterable, Iterator, Sequence
from dataclasses import replace
from datetime import UTC, datetime, timedelta
from itertools import groupby, islice
from typing import Final

from lockflight.api.changerequest import ChangePhase, ChangeRequest
from lockflight.api.common import ChangeType
from lockflight.api.coverage import Coverage
from lockflight.api.environment import Environment
from lockflight.api.environment_rules import RATIFICATION
from lockflight.api.history import EventType
from lockflight.api.kinds import BY_NAME
from lockflight.api.kinds import Rule as Rule
from lockflight.api.promotion import Phase, Promotion
from lockflight.api.release import Release
from lockflight.policy.account import account_of
from lockflight.policy.account.content import is_in_stack
from lockflight.policy.account.request import subject
from lockflight.policy.account.statements import HISTORY, Account, Part, Weight
from lockflight.policy.approvals.coverage import describe_comparison, describe_work_items
from lockflight.policy.approvals.decisions import reviews
from lockflight.policy.approvals.failures import replaced_failures
from lockflight.policy.approvals.replaced import describe_replacement
from lockflight.policy.approvals.required import barred_from_reviewing, editors_of, same_person
from lockflight.policy.calendar.meetings import Meeting
from lockflight.policy.changes.asked import decide_by
from lockflight.policy.changes.back_out import back_out_until
from lockflight.policy.changes.decision_request import DecisionRequest
from lockflight.policy.changes.emergency import owes_ratification
from lockflight.policy.changes.lifecycle import (
    asked_to_accept,
    asked_to_approve,
    asked_to_confirm,
    asked_to_sign_off,
    roles_asked,
)
from lockflight.policy.changes.review import review_command_for
from lockflight.policy.changes.review import reviewing_role as reviewing_role
from lockflight.policy.changes.route_status import route_warnings
from lockflight.policy.notifications.message import Item, item_id, plain
from lockflight.policy.snapshot import EffectiveEnvironment
from lockflight.policy.terms.debts import describe_debt, open_debts
from lockflight.policy.terms.persons import BUILT_IN, Persons
from lockflight.policy.terms.rights import AssumedRights
from lockflight.policy.terms.status_text import describe_versions
from lockflight.policy.terms.undone_text import accept_command, awaiting_acceptance, undone_rows, what_is_undone
from lockflight.policy.terms.verdicts import format_utc

DUE_SOON: Final = timedelta(days=1)
"""How long before the deadline a decision is requested for the second and last time."""
REMINDER: Final = timedelta(days=7)
"""How often a review is requested again."""
REVIEW_REQUESTED: Final = "change.reviewRequested"
_MAX_LINE: Final = 1200
"""Long enough for a link, or for the message of a gate with its command."""
_MAX_WORK_ITEMS: Final = 20
"""How many work items a request lists. Its page has the others."""
_MAX_REPLACED: Final = 5
_MAX_CONCERNS: Final = 5
_MAX_COMMENT: Final = 200
_LONG_AGO: Final = datetime.min.replace(tzinfo=UTC)


def change_requests(change: ChangeRequest, release: Release | None, meetings: Iterable[Meeting] = ()) -> Iterator[Item]:
    """The approvals that a change is waiting for. ``meetings`` are the board's next ones in its environments."""
    meta, status = change.metadata, change.status
    meeting = _deciding_meeting(change, meetings)
    yield from _confirmation_requests(change, release)
    yield from _acceptance_requests(change, release)
    use = status.change_system
    if use is not None and use.needs_ticket and use.ticket is None and change.spec.type is ChangeType.NORMAL:
        # People are asked once, so the request waits for the link. An emergency does not.
        return
    for asked in asked_to_approve(change, release):
        request = replace(asked, by=meeting.at) if meeting else asked
        decision = "ratify" if owes_ratification(change) else "approve"
        yield Item(
            id=item_id(meta.uid, request.role, status.plan_digest, decision, *_answers(change, request.role)),
            type="change.approvalRequested",
            stack=meta.namespace,
            kind=change.kind,
            name=meta.name,
            at=meta.creation_timestamp or _LONG_AGO,
            title=plain(f"{decision.capitalize()} {meta.name}: {change.spec.title}"),
            details=_about_change(change, release, request, meeting),
            page=("changes", meta.namespace, meta.name),
            command=f"lockflight -n {meta.namespace} approve {meta.name} --role {request.role}",
            role=request.role,
            due=request.by,
            meeting=meeting.at if meeting else None,
            not_for=request.decided | request.barred.keys() | _unable(change, request.role),
            remind_from=request.by if owes_ratification(change) else None,
            environments=environments_of(change),
            data={"planDigest": status.plan_digest or ""},
            lists={"obstacles": [gate.dump() for gate in status.obstacles]},
            details_by_stack={
                row.stack: _about_change(change, release, request, meeting, row.stack)
                for row in change.spec.releases or ()
            },
        )


def _answers(change: ChangeRequest, role: str) -> Iterator[str]:
    """Identifies each answer to a deferral in that role, so that the role is asked again after it."""
    deferrals = {index for index, entry in enumerate(change.status.approvals) if entry.role == role}
    for index, submission in enumerate(change.status.submissions):
        if not deferrals.isdisjoint(submission.answers or ()):
            yield f"answer/{index}"


def _confirmation_requests(change: ChangeRequest, release: Release | None) -> Iterator[Item]:
    meta, status = change.metadata, change.status
    for asked in asked_to_confirm(change, release):
        conditions = [each for each in status.unmet_conditions or () if each.role == asked.role]
        texts = [plain(f"Condition of {each.by}: {each.text}") for each in conditions]
        yield Item(
            id=item_id(meta.uid, asked.role, status.plan_digest, f"confirm/{conditions[-1].index}"),
            type="change.approvalRequested",
            stack=meta.namespace,
            kind=change.kind,
            name=meta.name,
            at=meta.creation_timestamp or _LONG_AGO,
            title=plain(f"Confirm the condition of {meta.name}: {change.spec.title}"),
            details=(*texts, *_history(change, without_conditions=True)),
            page=("changes", meta.namespace, meta.name),
            command=f"lockflight -n {meta.namespace} confirm {meta.name} --role {asked.role}",
            role=asked.role,
            due=asked.by,
            not_for=frozenset(asked.barred),
            environments=environments_of(change),
            data={"planDigest": status.plan_digest or ""},
            details_by_stack={
                row.stack: (*texts, *_history(change, row.stack, without_conditions=True))
                for row in change.spec.releases or ()
            },
        )


def _acceptance_requests(change: ChangeRequest, release: Release | None) -> Iterator[Item]:
    """For a change that is approved otherwise. Until then, the request for its approval names the loss."""
    meta, status, losses = change.metadata, change.status, awaiting_acceptance(change)
    if status.phase is not ChangePhase.SCHEDULED and status.phase is not ChangePhase.IMPLEMENT:
        return
    ways = "It waits until the team replaces the release, or one approver accepts the loss."
    for asked in asked_to_accept(change, release):
        yield Item(
            id=item_id(meta.uid, asked.role, status.plan_digest, "accept", *(each.fix for each in losses)),
            type="change.approvalRequested",
            stack=meta.namespace,
            kind=change.kind,
            name=meta.name,
            at=meta.creation_timestamp or _LONG_AGO,
            title=plain(f"Decide whether {meta.name} may undo {what_is_undone(losses)}: {change.spec.title}"),
            details=(*_undone(change), ways),
            page=("changes", meta.namespace, meta.name),
            command=f"{accept_command(change, losses)} --role {asked.role}",
            role=asked.role,
            due=asked.by,
            not_for=frozenset(asked.barred),
            environments=environments_of(change),
            data={"planDigest": status.plan_digest or ""},
            details_by_stack={row.stack: (*_undone(change, row.stack), ways) for row in change.spec.releases or ()},
        )


def _undone(change: ChangeRequest, stack: str | None = None) -> Iterator[str]:
    return (plain(f"{topic}: {text}", _MAX_LINE) for topic, text in islice(undone_rows(change, stack), _MAX_CONCERNS))


def _deciding_meeting(change: ChangeRequest, meetings: Iterable[Meeting]) -> Meeting | None:
    """The first meeting that has the change on its agenda, unless that is too late. Only normal changes wait for it."""
    raised, due = change.metadata.creation_timestamp or _LONG_AGO, decide_by(change)
    if change.spec.type is not ChangeType.NORMAL or owes_ratification(change):
        return None
    in_time = (m for m in meetings if raised < m.submit_by and (due is None or m.at < due))
    return min(in_time, key=lambda meeting: meeting.at, default=None)


def _unable(change: ChangeRequest, role: str) -> frozenset[str]:
    """People whose approval in that role does not count, and would not count if they gave it again."""
    status = change.status
    uncounted = (each for each in status.uncounted_approvals or () if each.role == role and not each.reason.is_outdated)
    return frozenset(same_person(status.approvals[each.index].by or "") for each in uncounted)


def _about_change(
    change: ChangeRequest,
    release: Release | None,
    request: DecisionRequest,
    meeting: Meeting | None,
    stack: str | None = None,
) -> tuple[str, ...]:
    """Of a bulk change, only what it releases in ``stack``, if that is given."""
    account = account_of(change, release=release, stack=stack)
    covers = [each for each in change.status.covers if is_in_stack(each.environment, stack)]
    brought = (line for each in covers for line in _brought(each, max(1, _MAX_WORK_ITEMS // len(covers))))
    return (
        plain(f"{subject(change, stack)}, {change.spec.type.value} change, risk: {account.risk}", _MAX_LINE),
        _missing(request, "approval") + (f" (CAB meeting {meeting.name})" if meeting else ""),
        *_lines(account, (Part.OUTCOME, Part.REQUEST, Part.WAY, Part.WAY_BACK, Part.TIME)),
        *ticket_link(change),
        *brought,
    )


def _lines(account: Account, parts: Collection[Part]) -> Iterator[str]:
    """All that is unusual, and the key statements of these parts. Of many with one label, the page has the rest."""
    summary = account.with_short_history(_MAX_CONCERNS, _MAX_COMMENT).summary
    shown = (each for each in summary if each.weight is Weight.UNUSUAL or (each.part in parts and each.label != "What"))
    for label, group in groupby(shown, key=lambda each: each.label):
        statements = list(group)
        limit = len(statements) if label == HISTORY else _MAX_CONCERNS
        for each in statements[:limit]:
            yield plain(replace(each, more=()).line, _MAX_LINE)
            yield from (f"  {plain(text, _MAX_LINE)}" for text in each.more[:_MAX_CONCERNS])
            yield from [f"  and {len(each.more) - _MAX_CONCERNS} more"] if each.more[_MAX_CONCERNS:] else []
        yield from [f"{label}: and {len(statements) - limit} more"] if statements[limit:] else []


def _history(change: ChangeRequest, stack: str | None = None, *, without_conditions: bool = False) -> list[str]:
    """What has happened, and how its release has fared. ``without_conditions`` leaves out the change's own."""
    account = account_of(change, stack=stack)
    if without_conditions:
        story = account.story
        others = (each for each in story.concerns if not (each.is_own and each.event.type is EventType.CONDITION))
        account = replace(account, story=replace(story, concerns=tuple(others)))
    return list(_lines(account, (Part.OUTCOME, Part.WAY)))


def ticket_link(change: ChangeRequest) -> Iterator[str]:
    """The line with the number and the address of its ticket, if it has one."""
    use = change.status.change_system
    if use is not None and use.ticket is not None:
        yield plain(f"Ticket {use.ticket} in {use.name} {use.url or ''}", _MAX_LINE)


def _brought(covers: Coverage | None, limit: int = _MAX_WORK_ITEMS) -> Iterator[str]:
    """The releases, their work items, and the comparison in Git; nothing if the title says it all."""
    if covers is None or not (covers.versions[1:] or covers.work_items or covers.comparisons):
        return
    yield plain(f"Releases for {covers.environment}: {describe_versions(covers)}")
    yield from (plain(f"- {item}") for item in describe_work_items(covers, limit))
    yield from (plain(f"Commits: {describe_comparison(each)}", _MAX_LINE) for each in covers.comparisons[:4])


def _what_is_new(covers: Coverage | None, release: Release | None) -> list[str]:
    """As on the page: all that the release brings or, if that is not known, its own work items."""
    lines, scope = list(_brought(covers)), release.spec.scope if release else ()
    if not (covers and (covers.work_items or covers.comparisons)):
        lines += [plain(f"- {item.id} {item.title or ''}") for item in scope[:_MAX_WORK_ITEMS]]
        lines += [f"- and {len(scope) - _MAX_WORK_ITEMS} more"] if len(scope) > _MAX_WORK_ITEMS else []
    return ["What is new:", *lines] if lines else []


def _replaced(descriptions: Sequence[str]) -> Iterator[str]:
    """The first few replaced failures; the page has all of them."""
    yield from map(plain, descriptions[:_MAX_REPLACED])
    if len(descriptions) > _MAX_REPLACED:
        yield f"{len(descriptions) - _MAX_REPLACED} more failure(s) were replaced."


def review_requests(
    change: ChangeRequest,
    release: Release | None,
    effective: Sequence[EffectiveEnvironment],
    now: datetime,
    persons: Persons = BUILT_IN,
) -> Iterator[Item]:
    """The review that a change needs after it was carried out, and what an emergency has skipped.

    It is requested when the change does not cover a rollback anymore, but at least a day before it is overdue.
    """
    meta, status = change.metadata, change.status
    owed = [row for row in open_debts(change) if row.gate != RATIFICATION]
    if status.phase is not ChangePhase.REVIEW or (
        not owed and reviews(change, release).evaluate_entries(AssumedRights(persons=persons))[0]
    ):
        return
    due = min((row.due_by for row in owed), default=None)
    waiting_since = back_out_until(change) or meta.creation_timestamp or _LONG_AGO
    waiting_since = min(waiting_since, due - DUE_SOON) if due else waiting_since
    role = reviewing_role(effective)
    if role is None or now < waiting_since:
        return
    open_debts_text = [f"Still open: {', '.join(describe_debt(row, now) for row in owed)}"] if owed else []
    if due is not None:
        open_debts_text.append(
            "Once something is overdue, other changes to the same application and environment have to wait."
        )
    needed = tuple(map(plain, (*open_debts_text, "Needed: a review by somebody who was not involved.")))
    yield Item(
        id=item_id(meta.uid, role, "review", *(row.gate for row in owed)),
        type=REVIEW_REQUESTED,
        stack=meta.namespace,
        kind=change.kind,
        name=meta.name,
        at=waiting_since,
        title=plain(f"Review {meta.name}: {change.spec.title}"),
        details=(*needed, *_history(change)),
        details_by_stack={row.stack: (*needed, *_history(change, row.stack)) for row in change.spec.releases or ()},
        page=("changes", meta.namespace, meta.name),
        command=review_command_for(change, role),
        role=role,
        due=due,
        not_for=frozenset(barred_from_reviewing(change, release)),
        remind_from=due or waiting_since + REMINDER,
        environments=environments_of(change),
    )


def sign_off_requests(
    promotion: Promotion,
    effective: EffectiveEnvironment | None,
    release: Release | None,
    persons: Persons = BUILT_IN,
    url: str | None = None,
) -> Iterator[Item]:
    """The sign-offs and reported results that a promotion is waiting for. ``url`` is where people try the release."""
    meta, status = promotion.metadata, promotion.status
    environment, plan = promotion.spec.environment_ref.name, status.plan.digest if status.plan else ""
    version = (
        f"{status.application or promotion.spec.release_ref.name} {release.spec.version if release else ''}".strip()
    )
    waiting_since = status.verified_at or status.deployed_at or meta.creation_timestamp or _LONG_AGO
    if effective is not None:
        replaced = [describe_replacement(each) for each in replaced_failures(release, (promotion,))] if release else []
        for request in asked_to_sign_off(promotion, effective, release, persons):
            yield Item(
                id=item_id(meta.uid, request.role, plan, "sign off"),
                type="promotion.signOffRequested",
                stack=meta.namespace,
                kind=promotion.kind,
                name=meta.name,
                at=waiting_since,
                title=plain(f"Sign off {version} in {environment}"),
                details=(
                    "It is deployed there and has passed its checks.",
                    *([plain(f"Try it: {url}", _MAX_LINE)] if url else []),
                    *_replaced(replaced),
                    *(plain(f"Warning: {each}", _MAX_LINE) for each in route_warnings(release, promotion)),
                    _missing(request, "sign-off"),
                    *_what_is_new(status.covers, release),
                ),
                data={"url": url} if url else {},
                page=("sign-off", meta.namespace, meta.name),
                command=f"lockflight -n {meta.namespace} sign-off {meta.name} --role {request.role}",
                role=request.role,
                not_for=request.decided | request.barred.keys(),
                environments=((meta.namespace, environment),),
            )
    if status.phase not in (Phase.DEPLOYING, Phase.VERIFYING, Phase.AWAITING_VERIFICATION):
        return
    reports = [(row.role, row.name, row.due_by) for row in status.verification
               if row.state in ("Pending", "Running")]  # fmt: skip
    reports += [(row.role, row.name, row.due_by) for row in status.steps if row.state == "Authorized"]
    for role, name, due in reports:
        if role is not None:
            yield Item(
                id=item_id(meta.uid, role, plan, name),
                type="promotion.resultRequested",
                stack=meta.namespace,
                kind=promotion.kind,
                name=meta.name,
                at=waiting_since,
                title=plain(f"Report the result of {name}: {version} in {environment}"),
                page=("promotions", meta.namespace, meta.name),
                command=f"lockflight -n {meta.namespace} attest {meta.name} --step {name} --role {role} "
                "--result RESULT",
                role=role,
                due=due,
                environments=((meta.namespace, environment),),
            )


def rule_requests(rule: Rule) -> Iterator[Item]:
    """The approvals that a changed rule is waiting for."""
    meta, status = rule.metadata, rule.status
    if not status.how_to_approve:
        return
    name = f"{BY_NAME[rule.kind].short}/{meta.name}"
    for need in roles_asked(status):
        role = need.role
        yield Item(
            id=item_id(meta.uid, role, str(meta.generation), "approve"),
            type="rule.approvalRequested",
            stack=meta.namespace,
            kind=rule.kind,
            name=meta.name,
            at=meta.creation_timestamp or _LONG_AGO,
            title=f"Approve {rule.kind} {meta.name}",
            details=(f"{need.count} more as {role}; see the CAB page for what has changed.",),
            page=("cab",),
            command=f"lockflight -n {meta.namespace} rule approve {name} --role {role}",
            role=role,
            not_for=frozenset(editors_of(meta, "the rule")),
            environments=((meta.namespace, meta.name),) if isinstance(rule, Environment) else (),
        )


def environments_of(change: ChangeRequest) -> tuple[tuple[str, str], ...]:
    """The environments of a change, with their stack."""
    stacks = [row.stack for row in change.spec.releases or ()] or [change.metadata.namespace]
    return tuple((stack, environment) for stack in stacks for environment in change.spec.environments)


def is_due_soon(item: Item, now: datetime) -> bool:
    """Whether the decision is due soon."""
    return item.due is not None and item.due - now <= DUE_SOON


def reminder_id(item: Item, now: datetime) -> str:
    """What to remember once the decision was requested. It is requested again when this changes.

    That is the case near its deadline and, for what people owe after a change, every week from then on.
    """
    if item.remind_from is not None and now >= item.remind_from:
        return f"{item.id}!{min((now - item.remind_from) // REMINDER, 99)}"
    if item.meeting is not None and is_due_soon(item, now):
        # A change that a meeting leaves undecided is requested again before the next deadline. The status has room for
        # two characters.
        return f"{item.id}!{item.meeting.toordinal() % 256:02x}"
    return f"{item.id}!" if is_due_soon(item, now) else item.id


def _missing(request: DecisionRequest, decision: str) -> str:
    due = f" by {format_utc(request.by)}" if request.by else ""
    return f"Needs {request.missing} {decision}{'' if request.missing == 1 else 's'} as {request.role}{due}"
