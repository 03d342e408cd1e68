"""Builds the notifications that ask people for a decision: an approval, a sign-off, a review, or a test result.

Each is an ``Item`` of a message, made from a next step of a change, a promotion, or a rule. Its ID stays the same while
the request lasts, so that people are asked once, and reminded shortly before the deadline.
"""

from collections.abc import Collection, Iterable, Iterator, Sequence
from dataclasses import replace
from datetime import datetime, timedelta
from itertools import groupby
from typing import Final

from lockflight.api.canaries import CanaryState
from lockflight.api.changerequest import ChangePhase, ChangeRequest
from lockflight.api.common import LONG_AGO, ChangeType, shown
from lockflight.api.coverage import Coverage
from lockflight.api.environment import Environment
from lockflight.api.environment_rules import RATIFICATION
from lockflight.api.history import EventType
from lockflight.api.in_force import as_approved, as_written
from lockflight.api.models import Rule
from lockflight.api.next_steps import NextStep, StepAction
from lockflight.api.promotion import Phase, Promotion
from lockflight.api.release import Release
from lockflight.policy.approvals.asked_roles import asks_again, decide_by, why_not_ready
from lockflight.policy.approvals.coverage import describe_comparison, describe_work_items
from lockflight.policy.approvals.decision_steps import review_step
from lockflight.policy.approvals.decisions import reviews
from lockflight.policy.approvals.persons import Persons
from lockflight.policy.approvals.rights import AssumedRights
from lockflight.policy.approvals.separation_of_duties import same_person
from lockflight.policy.calendar.meetings import Meeting
from lockflight.policy.calendar.unplaced import holds_in
from lockflight.policy.changes.account import account_of
from lockflight.policy.changes.account.request import subject
from lockflight.policy.changes.account.statements import HISTORY, Account, Basic, Part, Weight
from lockflight.policy.changes.covered_rollback import review_waits_until
from lockflight.policy.changes.debts import describe_debt, open_debts
from lockflight.policy.changes.emergency_debts import owes_ratification
from lockflight.policy.changes.review import reviewing_role
from lockflight.policy.common.verdicts import format_utc
from lockflight.policy.notifications.message import Item, item_about, plain
from lockflight.policy.promotions.attesting import results_to_report, resume_step
from lockflight.policy.promotions.canaries.progress import running_canaries
from lockflight.policy.promotions.gate_input import EffectiveEnvironment
from lockflight.policy.promotions.replaced_results import describe_replacement
from lockflight.policy.promotions.status_text import describe_versions, is_in_stack
from lockflight.policy.releases.failed_evidence import replaced_failures
from lockflight.policy.releases.fixes.undone_text import awaiting_acceptance, undone_rows, what_it_would_do
from lockflight.policy.releases.routes.status import route_warnings
from lockflight.policy.rules.approval_steps import rule_steps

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
_APPROVED: Final = (ChangePhase.SCHEDULED, ChangePhase.IMPLEMENT)


def change_requests(
    change: ChangeRequest,
    release: Release | None,
    meetings: Iterable[Meeting],
    steps: Iterable[NextStep],
) -> Iterator[Item]:
    """The decisions among the ``steps`` of a change, except its review.

    ``meetings`` are the board's next ones in its environments.
    """
    meeting, use = _deciding_meeting(change, meetings), change.status.change_system
    # People are asked once, so the request waits for the link to the ticket. An emergency does not.
    lacks_link = use is not None and use.needs_ticket and use.ticket is None and change.spec.type is ChangeType.NORMAL
    own = [each for each in steps if each.is_on(change.kind, change.metadata) and each.at is None]
    is_approved = change.status.phase in _APPROVED
    asks_for_approval = any(each.action is StepAction.APPROVE and not each.later for each in own)
    for step in own:
        if step.action in (StepAction.APPROVE, StepAction.RATIFY) and not lacks_link:
            yield _approval_request(change, release, step, meeting)
        elif step.action is StepAction.CONFIRM:
            yield _confirmation_request(change, step)
        elif step.action is StepAction.ACCEPT_LOSS and (is_approved or not (asks_for_approval or step.later)):
            # Otherwise, the request for its approval names the loss.
            yield _acceptance_request(change, step)


def _request(subject: ChangeRequest | Promotion | Rule, step: NextStep, item_type: str, *identity: str | None) -> Item:
    """What all requests take from their step.

    Notifiers have stored the IDs that they sent, so ``identity`` must never change for a request.
    """
    return replace(
        item_about(subject, item_type, plain(f"{step.what[:1].upper()}{step.what[1:]}"), step.who, *identity),
        command=step.command or "",
        role=step.who or "",
        not_for=frozenset(step.barred or ()),
        is_later=bool(step.later),
    )


def _change_request(change: ChangeRequest, step: NextStep, heading: str, *identity: str) -> Item:
    digest = change.status.plan_digest
    return replace(
        _request(change, step, "change.approvalRequested", digest, *identity),
        title=plain(f"{heading}: {change.spec.title}"),
        page=("changes", change.metadata.namespace, change.metadata.name),
        due=decide_by(change),
        environments=environments_of(change),
        data={"planDigest": digest or ""},
    )


def _approval_request(change: ChangeRequest, release: Release | None, step: NextStep, meeting: Meeting | None) -> Item:
    """Build the request for an approval. It is due at the next meeting that could decide, so people are reminded."""
    is_ratification, role = step.action is StepAction.RATIFY, step.who or ""
    heading, decision = f"{step.action.value} {change.metadata.name}", step.action.value.lower()
    again = [f"again/{len(change.status.approvals)}"] if asks_again(change) else []
    item = _change_request(change, step, heading, decision, *_answers(change, role), *again)
    return replace(
        item,
        details=_about_change(change, release, step, meeting),
        due=meeting.at if meeting else step.by if is_ratification else item.due,
        meeting=meeting.at if meeting else None,
        not_for=item.not_for | _unable(change, role),
        remind_from=step.by if is_ratification else None,
        lists={"obstacles": [gate.dump() for gate in change.status.obstacles]},
        details_by_stack={
            row.stack: _about_change(change, release, step, meeting, row.stack) for row in change.spec.releases or ()
        },
    )


def _answers(change: ChangeRequest, role: str) -> Iterator[str]:
    """Identifies each answer to a deferral in that role, so that the role is asked again after it."""
    deferrals = {index for index, entry in enumerate(change.status.approvals) if entry.role == role}
    for index, submission in enumerate(change.status.submissions):
        if not deferrals.isdisjoint(submission.answers or ()):
            yield f"answer/{index}"


def _confirmation_request(change: ChangeRequest, step: NextStep) -> Item:
    conditions = [each for each in change.status.unmet_conditions or () if each.role == step.who]
    texts = [plain(f"Condition of {each.by}: {each.text}") for each in conditions]
    heading = f"Confirm the condition of {change.metadata.name}"
    return replace(
        _change_request(change, step, heading, *(f"confirm/{each.index}" for each in conditions[-1:])),
        details=(*texts, *_history(change, without_conditions=True)),
        details_by_stack={
            row.stack: (*texts, *_history(change, row.stack, without_conditions=True))
            for row in change.spec.releases or ()
        },
    )


def _acceptance_request(change: ChangeRequest, step: NextStep) -> Item:
    if not (losses := awaiting_acceptance(change)):
        heading = f"Decide whether {change.metadata.name} may go on despite a rejected sign-off"
        return replace(_change_request(change, step, heading, "accept"), details=(plain(step.why or "", _MAX_LINE),))
    heading = f"Decide whether {change.metadata.name} may {what_it_would_do(losses)}"
    ways = "It waits until the team replaces the release, or one approver accepts the loss."
    return replace(
        _change_request(change, step, heading, "accept", *(each.fix for each in losses)),
        details=(*_undone(change), *(plain(each.message, _MAX_LINE) for each in change.status.obstacles), ways),
        details_by_stack={row.stack: (*_undone(change, row.stack), ways) for row in change.spec.releases or ()},
    )


def _undone(change: ChangeRequest, stack: str | None = None) -> Iterator[str]:
    lines = (plain(f"{topic}: {text}", _MAX_LINE) for topic, text in undone_rows(change, stack))
    yield from shown(lines, _MAX_CONCERNS + 1)


def _deciding_meeting(change: ChangeRequest, meetings: Iterable[Meeting]) -> Meeting | None:
    """The first meeting that has the change on its agenda, unless that is too late. Only normal changes wait for it."""
    raised, due = change.metadata.creation_timestamp or LONG_AGO, decide_by(change)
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
    step: NextStep,
    meeting: Meeting | None,
    stack: str | None = None,
) -> tuple[str, ...]:
    """Return the lines that describe a change to its approvers. Of a bulk change, only the part in ``stack``."""
    account = account_of(change, release=release, stack=stack)
    covers = [each for each in change.status.covers if is_in_stack(each.environment, stack)]
    brought = (line for each in covers for line in _brought(each, max(1, _MAX_WORK_ITEMS // len(covers))))
    return (
        plain(f"{subject(change, stack)}, {change.spec.type.value} change, risk: {account.risk}", _MAX_LINE),
        _missing(step, "approval", meeting),
        *([plain(f"Not ready. {why_not_ready(change) or 'Other steps come first'}")] if step.later else []),
        *_lines(account, (Part.OUTCOME, Part.REQUEST, Part.WAY, Part.WAY_BACK, Part.TIME)),
        *ticket_link(change),
        *brought,
    )


def _lines(account: Account, parts: Collection[Part]) -> Iterator[str]:
    """All that is unusual, and the key statements of these parts. Of many with one label, the page has the rest."""
    summary = account.with_short_history(_MAX_CONCERNS, _MAX_COMMENT).summary
    shown = (
        each
        for each in summary
        if each.weight is Weight.UNUSUAL or (each.part in parts and each.basic is not Basic.SUBJECT)
    )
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
    """Yield lines on the releases that are deployed, their work items, and commits; none if the title says it all."""
    if covers is None or not (covers.versions[1:] or covers.work_items or covers.comparisons):
        return
    yield plain(f"Releases for {covers.environment}: {describe_versions(covers)}")
    yield from (plain(f"- {item}") for item in describe_work_items(covers, limit))
    yield from shown((plain(f"Commits: {describe_comparison(each)}", _MAX_LINE) for each in covers.comparisons), 5)


def _what_is_new(covers: Coverage | None, release: Release | None) -> list[str]:
    """Return lines on all that the release brings to the environment or, if that is unknown, on its own work items."""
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
    persons: Persons,
) -> Iterator[Item]:
    """Like ``review_requests_among``, for callers that do not have the steps of the change."""
    role, has_debts = reviewing_role(effective), any(row.gate != RATIFICATION for row in open_debts(change))
    is_reviewed = not has_debts and reviews(change, release).evaluate_entries(AssumedRights(persons=persons))[0]
    if change.status.phase is ChangePhase.REVIEW and role is not None and not is_reviewed:
        yield from review_requests_among([review_step(change, release, role, (), now)], change, now)


def review_requests_among(steps: Iterable[NextStep], change: ChangeRequest, now: datetime) -> Iterator[Item]:
    """The review that a change needs after it was carried out, and what an emergency has skipped.

    It is requested when the change does not cover a rollback anymore, but at least a day before it is overdue.
    """
    meta = change.metadata
    step = next((each for each in steps if each.action is StepAction.REVIEW and each.is_on(change.kind, meta)), None)
    if step is None:
        return
    waiting_since = review_waits_until(change) or meta.creation_timestamp or LONG_AGO
    waiting_since = min(waiting_since, step.by - DUE_SOON) if step.by else waiting_since
    if now < waiting_since:
        return
    owed = [row for row in open_debts(change) if row.gate != RATIFICATION]
    open_debts_text = [f"Still open: {', '.join(describe_debt(row, now) for row in owed)}"] if owed else []
    if step.by is not None:
        open_debts_text.append(
            "Once something is overdue, other changes to the same application and environment have to wait."
        )
    needed = tuple(map(plain, (*open_debts_text, "Needed: a review by somebody who was not involved.")))
    yield replace(
        _request(change, step, REVIEW_REQUESTED, "review", *(row.gate for row in owed)),
        at=waiting_since,
        title=plain(f"Review {meta.name}: {change.spec.title}"),
        details=(*needed, *_history(change)),
        details_by_stack={row.stack: (*needed, *_history(change, row.stack)) for row in change.spec.releases or ()},
        page=("changes", meta.namespace, meta.name),
        due=step.by,
        remind_from=step.by or waiting_since + REMINDER,
        environments=environments_of(change),
    )


def promotion_requests(
    promotion: Promotion, steps: Iterable[NextStep], release: Release | None, url: str | None
) -> Iterator[Item]:
    """The sign-offs among the steps of a promotion, and the results to report. ``url`` is where people try it."""
    meta, status = promotion.metadata, promotion.status
    environment, plan = promotion.spec.environment_ref.name, status.plan.digest if status.plan else ""
    version = (
        f"{status.application or promotion.spec.release_ref.name} {release.spec.version if release else ''}".strip()
    )
    waiting_since = status.verified_at or status.deployed_at or meta.creation_timestamp or LONG_AGO
    for step in (each for each in steps if each.action is StepAction.SIGN_OFF):
        replaced = [describe_replacement(each) for each in replaced_failures(release, (promotion,))] if release else []
        yield replace(
            _request(promotion, step, "promotion.signOffRequested", plan, "sign off"),
            at=waiting_since,
            title=plain(f"Sign off {version} in {environment}"),
            details=(
                "It is deployed there and has passed its checks.",
                *([plain(f"Try it: {url}", _MAX_LINE)] if url else []),
                *_replaced(replaced),
                *(plain(f"Warning: {each}", _MAX_LINE) for each in route_warnings(release, promotion)),
                _missing(step, "sign-off"),
                *_what_is_new(status.covers, release),
            ),
            data={"url": url} if url else {},
            page=("sign-off", meta.namespace, meta.name),
            environments=((meta.namespace, environment),),
        )
    is_running = status.phase in (Phase.DEPLOYING, Phase.VERIFYING, Phase.AWAITING_VERIFICATION)
    for name, step in results_to_report(promotion) if is_running else ():
        yield replace(
            _request(promotion, step, "promotion.resultRequested", plan, name),
            at=waiting_since,
            title=plain(f"Report the result of {name}: {version} in {environment}"),
            page=("promotions", meta.namespace, meta.name),
            due=step.by,
            environments=((meta.namespace, environment),),
        )


def rule_requests(rule: Rule) -> Iterator[Item]:
    """The approvals that a changed rule is waiting for."""
    meta, hold = rule.metadata, hold_news(rule)
    for step in rule_steps(rule):
        request = _request(rule, step, "rule.approvalRequested", str(meta.generation), "approve")
        needed = f"{step.count} more as {step.who}; see the CAB page for what has changed."
        yield replace(
            request,
            title=plain(f"{request.title}: {hold[0]}") if hold else request.title,
            details=(hold[1], needed) if hold else (needed,),
            page=("cab",),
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
    """Return the ID under which a sent request is remembered. When the ID changes, the request is sent again.

    It changes near the deadline and, for what people owe after a change, every week from then on.
    """
    if item.remind_from is not None and now >= item.remind_from:
        return f"{item.id}!{min((now - item.remind_from) // REMINDER, 99)}"
    if item.meeting is not None and is_due_soon(item, now):
        # A change that a meeting leaves undecided is requested again before the next deadline. The status has room for
        # two characters.
        return f"{item.id}!{item.meeting.toordinal() % 256:02x}"
    return f"{item.id}!" if is_due_soon(item, now) else item.id


def _missing(step: NextStep, decision: str, meeting: Meeting | None = None) -> str:
    """Such as "Needs 2 approvals as cab by 2027-02-18 13:00Z", with the meeting that could give them first."""
    by = step.by or (meeting.at if meeting else None)
    text = f"Needs {step.count} {decision}{'' if step.count == 1 else 's'} as {step.who}"
    text += f" by {format_utc(by)}" if by else ""
    if meeting is None:
        return text
    return f"{text} (CAB meeting {meeting.name}{'' if meeting.at == by else f' at {format_utc(meeting.at)}'})"


def canary_requests(promotion: Promotion) -> Iterator[Item]:
    """One request for each pause that nobody has decided about, and for each other wait."""
    meta, spec = promotion.metadata, promotion.spec
    decided = {(entry.canary, entry.pause) for entry in promotion.status.attestations if entry.pause}
    subject = f"{spec.release_ref.name} in {spec.environment_ref.name}"
    for canary in running_canaries(promotion):
        if not canary.state.is_held or canary.due_by is None or (canary.name, canary.pause) in decided:
            continue
        is_paused, position = canary.state is CanaryState.PAUSED, f" at {canary.position}" if canary.position else ""
        resume = resume_step(promotion, canary).command if is_paused else None
        item_type = "promotion.resumeRequested" if is_paused else "promotion.canaryWaiting"
        title = plain(f"Resume or abort {canary.name}: {subject}" if is_paused else f"{canary.name} waits: {subject}")
        # Each pause has its own deadline, in each cluster.
        identity = canary.role, canary.name, canary.state.value, canary.due_by.isoformat()
        yield replace(
            item_about(promotion, item_type, title, *identity),
            details=(
                f"It is paused{position}." if is_paused else plain(f"It waits{position}: {canary.message}", 512),
                f"Unless it continues, it is aborted at {format_utc(canary.due_by)}.",
            ),
            page=("promotions", meta.namespace, meta.name),
            command=resume or f"lockflight -n {meta.namespace} why {meta.name}",
            role=canary.role,
            due=canary.due_by,
            environments=((meta.namespace, spec.environment_ref.name),),
            data={"canary": canary.name},
        )


# Says that an edit of an Environment sets or ends a hold, in the messages that ask people to approve it.


def hold_news(rule: Rule) -> tuple[str, str] | None:
    """What the waiting edit does to holds, and what an approval of it means; None if it touches none."""
    if not isinstance(rule, Environment):
        return None
    before, after = _holds(as_approved(rule)), _holds(as_written(rule))
    if new := [f"{what} was put on hold ({reason})" for what, reason in after.items() if before.get(what) != reason]:
        meaning = "The hold counts already, without an approval. If you approve it, ending it needs approval, too."
        return "; ".join(new), meaning
    if ended := [f"the hold of {what} ({reason}) is to end" for what, reason in before.items() if what not in after]:
        return "; ".join(ended), "It stays on hold until this is approved."
    return None


def _holds(environment: Environment) -> dict[str, str]:
    """The reasons, by what is held."""
    name, hold = environment.metadata.name, environment.spec.hold
    of_applications = {f"{each} in {name}": held.reason for each, held in holds_in(environment).items()}
    return ({name: hold.reason} if hold else {}) | of_applications
