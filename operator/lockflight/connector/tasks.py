"""Decides from a change's status what still has to be written to its ticket, such as a comment or a new state.

A "record" is an entry of ``status.tickets``, whose list ``reported`` names what was already written.
"""

from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from datetime import datetime
from hashlib import sha256
from typing import Final, Self

from lockflight.api import reasons
from lockflight.api.change_records import Bypass, ReviewOutcome
from lockflight.api.changerequest import BEGUN, ChangePhase, ChangeRequest, Use
from lockflight.api.common import ChangeType, find
from lockflight.api.promotion import Action, Phase, Promotion
from lockflight.api.removals import RemovalOptions
from lockflight.api.tickets import TicketApproval, TicketRecord, TicketStage
from lockflight.connector.content import HISTORY, history_comment, history_name, plan_line
from lockflight.policy.changes.outcome import outcome_of_uses
from lockflight.policy.changes.removal_text import removal_noun
from lockflight.policy.changes.tickets import current_ticket
from lockflight.policy.common.verdicts import format_utc
from lockflight.policy.promotions.progress import failed_watch
from lockflight.ports.tickets import Step

FINISHED: Final = "finished"
"""In ``reported``: the connector is done with this ticket."""
MAX_REPORTED_USES: Final = 56
"""How many starts are reported. Each takes up to three of the 256 entries of ``reported``, and findings take 64."""
MAX_REPORTED_HISTORIES: Final = 5
MAX_REPORTED_REFUSALS: Final = 10

_REFUSAL: Final = "refusal-"
_MOVABLE: Final = (TicketStage.READY, TicketStage.IMPLEMENTING)


@dataclass(frozen=True, slots=True)
class Deployment:
    """The little that is kept of each promotion."""

    action: Action
    release: str
    phase: Phase | None
    message: str
    failed_later: bool = False
    """Whether its metrics failed while it was watched."""
    is_adoption: bool = False
    removal: RemovalOptions | None = None

    @classmethod
    def of(cls, promotion: Promotion) -> Self:
        """The summary of a promotion."""
        result = find(promotion.status.conditions, reasons.SUCCEEDED)
        spec = promotion.spec
        message, failed_later = result.message if result else "", failed_watch(promotion) is not None
        return cls(
            spec.action,
            spec.release_ref.name,
            promotion.status.phase,
            message,
            failed_later,
            bool(promotion.status.adoption),
            spec.removal,
        )


@dataclass(frozen=True, slots=True)
class Open:
    """Create or take over a ticket, and attach the plan. Without ``key``, it has no record yet."""

    key: str | None = None
    name: str = "open"


@dataclass(frozen=True, slots=True)
class Trace:
    """Find out whether a ticket that is no longer needed was created."""

    key: str
    name: str = "trace"


@dataclass(frozen=True, slots=True)
class Report:
    """Write something back, in this order, and then add ``name`` to ``reported``."""

    key: str
    name: str
    comment: str = ""
    attaches_record: bool = False
    step: Step | None = None
    outcome: ReviewOutcome | None = None
    for_approvers: bool = False


Task = Open | Trace | Report


def polled_ticket(change: ChangeRequest, system: str) -> TicketRecord | None:
    """The record whose ticket has to be read."""
    record = change.status.tickets[-1] if change.status.tickets else None
    if record is None or record.system != system or record.attached_at is None or FINISHED in record.reported:
        return None
    return None if is_over(change, record) else record


def tasks(change: ChangeRequest, system: str, deployments: Mapping[str, Deployment]) -> list[Task]:
    """All that is left to do. ``deployments`` has the promotions by UID."""
    status, records = change.status, change.status.tickets or ()
    use, current = status.change_system, current_ticket(change)
    found: list[Task] = []
    is_known = status.observed_generation == change.metadata.generation
    needed = use is not None and use.name == system and use.needs_ticket and is_known and not change.status.has_ended
    # A plan can come back after its ticket was canceled.
    if needed and (current is None or current is not records[-1] or FINISHED in current.reported):
        found.append(Open())
    for record in records:
        if record.system != system or FINISHED in record.reported:
            continue
        is_needed = not is_over(change, record)
        if record.id is None and not is_needed:
            found.append(Trace(record.key))
        elif record.attached_at is None and is_needed:
            found += [Open(record.key)] if needed and record is current else []
        else:
            reports = [each for each in _reports(change, record, deployments) if each.name not in record.reported]
            found += reports or ([] if is_needed else [_last_report(change, record)])
    return found


def is_over(change: ChangeRequest, record: TicketRecord) -> bool:
    """Whether nothing will rest on this ticket anymore."""
    return change.status.has_ended or _is_superseded(change, record)


def _is_superseded(change: ChangeRequest, record: TicketRecord) -> bool:
    """Whether another ticket, or an edit before the work began, has made this ticket obsolete."""
    if record is not (change.status.tickets or ())[-1]:
        return True
    return record.generation != change.metadata.generation and change.status.phase not in (*BEGUN, ChangePhase.CLOSED)


def _uses(change: ChangeRequest, record: TicketRecord) -> list[Use]:
    """What was deployed under this ticket. An emergency may get its ticket afterwards."""
    records = change.status.tickets or ()

    def owner(at: datetime) -> TicketRecord:
        earlier = [each for each in records if each.attached_at and (each.creating_since or at) <= at]
        return earlier[-1] if earlier and change.spec.type is not ChangeType.EMERGENCY else records[-1]

    return [use for use in change.status.used_by[-MAX_REPORTED_USES:] if owner(use.at) is record]


def _reports(change: ChangeRequest, record: TicketRecord, deployments: Mapping[str, Deployment]) -> Iterator[Report]:
    key, status = record.key, change.status
    if not (record.taken_over or is_over(change, record)):
        yield Report(key, "submitted", step=Step.SUBMIT)
        if _is_between_approvals(change, record):
            yield Report(key, "submitted-again", step=Step.SUBMIT)
    for use in _uses(change, record):
        yield from _deployment_reports(key, use, deployments.get(use.promotion_uid))
    if _is_superseded(change, record):
        return
    yield from _history_reports(change, record)
    yield from _refusal_reports(change, record)
    for index, finding in enumerate(status.findings):
        by = f", by {finding.changed_by}" if finding.changed_by else ""
        text = (
            f"Changed without approval{by}, found at {format_utc(finding.first_seen)}: {finding.object}: {finding.what}"
        )
        yield Report(key, f"finding-{index}", text)
    if change.spec.activity is not None and status.phase in BEGUN:
        yield Report(key, "activity", "The activity is authorized: its time has begun.")
    stage = record.reading.stage if record.reading else None
    if status.phase is ChangePhase.IMPLEMENT and stage is TicketStage.READY:
        yield Report(key, "implementing", step=Step.START)
    if status.phase is ChangePhase.REVIEW:
        yield Report(key, "record", attaches_record=True)
        # The operator has to see the ticket approved before that debt is settled.
        owed = any(debt.gate == Bypass.TICKET and debt.settled_by is None for debt in status.debts)
        if stage in _MOVABLE and not owed and change.spec.unauthorized is None:
            yield Report(key, "implemented", step=Step.FINISH, outcome=_outcome(change, deployments))


def _is_between_approvals(change: ChangeRequest, record: TicketRecord) -> bool:
    """Whether the ticket is approved, but more approvals are needed, as between Jira's peer review and CAB."""
    reading = record.reading
    if reading is None or (reading.stage, reading.approval) != (TicketStage.OPEN, TicketApproval.APPROVED):
        return False
    return not reading.approvers or bool(change.status.missing_approvals)


def _refusal_reports(change: ChangeRequest, record: TicketRecord) -> Iterator[Report]:
    """Tells people that an approval which the ticket shows does not count, as long as that matters."""
    is_decided = change.status.has_ended or (
        change.status.phase is ChangePhase.REVIEW and not change.status.missing_approvals
    )
    if is_decided or record.reading is None:
        return
    has_room = sum(name.startswith(_REFUSAL) for name in record.reported) < MAX_REPORTED_REFUSALS
    for approver in record.reading.approvers or ():
        if approver.refusal and has_room:
            name = _REFUSAL + sha256(approver.decision.encode()).hexdigest()[:12]
            yield Report(record.key, name, f"In Lockflight, {approver.refusal}.", for_approvers=True)


def _history_reports(change: ChangeRequest, record: TicketRecord) -> Iterator[Report]:
    """Yield a comment on new events in the change's history, until the change is used."""
    has_room = sum(name.startswith(HISTORY) for name in record.reported) < MAX_REPORTED_HISTORIES
    if has_room and not change.status.used_by and not change.status.has_ended and (name := history_name(change)):
        yield Report(record.key, name, history_comment(change), for_approvers=True)


def _deployment_reports(key: str, use: Use, deployment: Deployment | None) -> Iterator[Report]:
    action = Action.ROLLBACK if use.rollback else deployment.action if deployment else Action.DEPLOY
    removal = removal_noun(deployment.removal if deployment else None).capitalize()
    noun = {Action.DEPLOY: "Deployment", Action.ROLLBACK: "Rollback", Action.REMOVE: removal}[action]
    if deployment is not None and deployment.is_adoption:
        noun = "Adoption"
    subject = f"{noun} in {use.environment}" + (f" (release {deployment.release})" if deployment else "")
    started = f"{subject} started at {format_utc(use.at)}.\n{plan_line(use.environment, use.plan_digest)}"
    yield Report(key, f"start-{use.promotion_uid}", started)
    recorded = Phase.REJECTED if use.rejected else Phase.SUCCEEDED if use.finished else None
    phase = deployment.phase if deployment else recorded
    if phase is not None and phase.final:
        result = {Phase.SUCCEEDED: "succeeded", Phase.ROLLED_BACK: "failed and was rolled back", Phase.FAILED: "failed"}
        text = f"{subject} {result.get(phase, f'ended as {phase.value}')}.\n{deployment.message if deployment else ''}"
        yield Report(key, f"result-{use.promotion_uid}", text.strip())
    if afterwards := list(_afterwards(subject, use, deployment)):
        yield Report(key, f"watch-{use.promotion_uid}", "\n".join(afterwards))


def _afterwards(subject: str, use: Use, deployment: Deployment | None) -> Iterator[str]:
    if use.unhealthy or (deployment and deployment.failed_later):
        yield f"{subject} failed while its metrics were watched."
    if use.unwatched:
        yield f"{subject}: its watch period has no result, because values were missing, or something else ran."
    if use.rolled_back_by:
        yield f"{subject}: promotion {use.rolled_back_by} was started under another change to roll it back."


def _outcome(change: ChangeRequest, deployments: Mapping[str, Deployment]) -> ReviewOutcome:
    """What the deployments say, until people have reviewed the change."""

    def current(use: Use) -> Use:
        if (known := deployments.get(use.promotion_uid)) is None:
            return use
        return use.with_fields(
            rollback=use.rollback or known.action is Action.ROLLBACK,
            finished=use.finished or known.phase is Phase.SUCCEEDED,
            unhealthy=use.unhealthy or known.failed_later,
        )

    uses = [current(use) for use in change.status.used_by]
    finished = {use.environment.rpartition("/")[2] for use in uses if use.finished}
    return outcome_of_uses(uses, is_complete=not uses or finished.issuperset(change.spec.environments))


def _last_report(change: ChangeRequest, record: TicketRecord) -> Report:
    """Return the report that closes or cancels a ticket which is no longer needed."""
    status, named = change.status, change.spec.ticket
    # A ticket that was taken over belongs to people.
    keeps = record.taken_over or (named is not None and named.upper() == (record.number or "").upper())
    if _is_superseded(change, record):
        text = "The change or its plan was edited. Approvals given so far do not count for the new plan."
        if _uses(change, record):
            step, outcome = None if keeps else Step.CLOSE, ReviewOutcome.WITH_ISSUES
            return Report(record.key, FINISHED, text, attaches_record=True, step=step, outcome=outcome)
    else:
        condition = find(status.conditions, reasons.APPROVED)
        text = f"The change has ended as {status.phase}. {condition.message if condition else ''}".strip()
        if status.phase is ChangePhase.CLOSED:
            outcome = status.outcome or (status.review[-1].outcome if status.review else ReviewOutcome.SUCCESSFUL)
            return Report(record.key, FINISHED, text, attaches_record=True, step=Step.CLOSE, outcome=outcome)
    return Report(record.key, FINISHED, text, step=None if keeps else Step.CANCEL)
