"""Says in a few words what a promotion waits for or how it ended, such as "Needs 2 CAB approvals".

Such a headline is made from reason codes and data, never from messages. An "outcome" is what became of a deployment
afterward, such as a later rollback.
"""

import re
from collections.abc import Collection, Iterable, Iterator, Sequence
from dataclasses import dataclass
from datetime import datetime, timedelta, tzinfo
from enum import StrEnum
from typing import Final

from lockflight.api.analysis import AnalysisState
from lockflight.api.canaries import CanaryState
from lockflight.api.changerequest import ChangeRequest
from lockflight.api.common import RoleCount, find
from lockflight.api.next_steps import Meaning, StepAction, meaning_of
from lockflight.api.promotion import Action, GateStatus, Outcome, Phase, Promotion, SignOff
from lockflight.api.reasons import SHARED, SUCCEEDED, Awaits
from lockflight.api.release import Refusal
from lockflight.insight.common.wording import capitalized
from lockflight.insight.steps.wording import role_name
from lockflight.policy.common.verdicts import NamedVerdict
from lockflight.policy.history.outcome import Outcome as DeploymentOutcome
from lockflight.policy.history.outcome import State
from lockflight.policy.history.outcomes import Outcomes


class Tone(StrEnum):
    """What kind of news something is, most urgent first. Each has its own icon, so color is never the only sign."""

    BAD = "bad"
    UNREACHABLE = "unreachable"
    DRIFT = "drift"
    PEOPLE = "people"
    """Somebody has to act."""
    BUSY = "busy"
    HELD = "held"
    FROZEN = "frozen"
    TIME = "time"
    """It continues by itself."""
    ROLLBACK = "rollback"
    GOOD = "good"
    QUIET = "quiet"


@dataclass(frozen=True, slots=True)
class Headline:
    """One thing to know, such as "Needs 2 CAB approvals"."""

    text: str
    tone: Tone


_RANK_AND_TONE: Final = {
    Awaits.CONNECTION: (1, Tone.UNREACHABLE),
    Awaits.HOLD: (2, Tone.HELD),
    Awaits.FREEZE: (2, Tone.FROZEN),
    Awaits.DRIFT: (3, Tone.DRIFT),
    Awaits.REPAIR: (3, Tone.BAD),
    Awaits.NOTHING: (3, Tone.BAD),
    Awaits.PEOPLE: (3, Tone.PEOPLE),
    Awaits.UPSTREAM: (3, Tone.TIME),
    # An edit of the change voids its approvals, so they come after everything else that people have to do.
    Awaits.APPROVAL: (4, Tone.PEOPLE),
    Awaits.TIME: (5, Tone.TIME),
    Awaits.OTHER_GATE: (6, Tone.TIME),
}
_BY_ACTION: Final = {
    StepAction.SUBMIT: Headline("Waits for its requester", Tone.PEOPLE),
    StepAction.EDIT_CHANGE: Headline("Change needs an edit", Tone.PEOPLE),
    StepAction.END: Headline("Cannot go on", Tone.BAD),
}
"""The steps on a change that come before its approval."""
_WATCHED: Final = {
    AnalysisState.RUNNING: Headline("Being watched", Tone.BUSY),
    AnalysisState.FAILED: Headline("Unhealthy", Tone.BAD),
    AnalysisState.INCONCLUSIVE: Headline("Watch had gaps", Tone.QUIET),
}
"""The states of a watch period that say more than "Passed"."""
_TONE_OF_STATE: Final = {State.RUNS: Tone.GOOD, State.ROLLED_BACK: Tone.ROLLBACK, State.BACKED_OUT: Tone.BAD}
_PLACE: Final = re.compile(r"\{(\w+)\}")
_MONTHS_WITHOUT_YEAR: Final = timedelta(days=300)


def headline(
    promotion: Promotion,
    now: datetime,
    zone: tzinfo,
    changes: Iterable[ChangeRequest] = (),
    outcome: DeploymentOutcome | None = None,
) -> Headline:
    """The one thing to know about a promotion. With its change among ``changes``, missing approvals are counted.

    ``outcome`` is what became of it. If its release was taken back, that matters more than how it ended.
    """
    status = promotion.status
    if status.phase is None:
        return Headline("Not processed yet", Tone.TIME)
    if status.phase.final:
        is_news = outcome is not None and outcome.is_taken_back and status.phase is not Phase.ROLLED_BACK
        return outcome_headline(outcome, now, zone) if outcome is not None and is_news else _ended(promotion, outcome)
    if status.phase.executing:
        return _executing(promotion)
    if status.phase is Phase.AWAITING_SIGN_OFF:
        return Headline(describe_not_yet(promotion) or needs(status.missing_sign_offs or (), "sign-off"), Tone.PEOPLE)
    if status.phase is Phase.AWAITING_VERIFICATION:
        pending = [row.name for row in status.verification if row.role and not row.done]
        return Headline(f"Needs {pending[0]} result" if len(pending) == 1 else "Needs test results", Tone.PEOPLE)
    if gates := closed_gates(promotion):
        change = change_waited_for(promotion, changes)
        return _of_step_on_change(promotion, change) or gate_headline(gates[0], now, zone, change)
    return reason_headline(_reason(promotion)) if _reason(promotion) in SHARED else Headline("Waiting", Tone.TIME)


def _of_step_on_change(promotion: Promotion, change: ChangeRequest | None) -> Headline | None:
    """Return the headline of the first step if it is taken on the change. The gate may only show the effect."""
    first = next(iter(promotion.status.next_steps or ()), None)
    if change is None or first is None or first.later or not first.is_on(change.kind, change.metadata):
        return None
    if first.action is StepAction.APPROVE and change.status.roles_asked:
        return Headline(needs(change.status.roles_asked, "approval"), Tone.PEOPLE)
    is_for_approval = first.reason is None or meaning_of(first.reason).awaits is Awaits.APPROVAL
    return _BY_ACTION.get(first.action) if is_for_approval else None


def reason_headline(reason: str, stored: Meaning | None = None) -> Headline:
    """The words of a reason, without its details."""
    meaning = meaning_of(reason, stored)
    return Headline(meaning.words, _RANK_AND_TONE[meaning.awaits][1])


def refusal_headline(refusal: Refusal | GateStatus) -> Headline:
    """Why a gate has refused a release for good."""
    return Headline(meaning_of(refusal.reason, refusal.meaning).words, Tone.BAD)


def outcome_headline(outcome: DeploymentOutcome, now: datetime, zone: tzinfo) -> Headline:
    """What became of a release."""
    return Headline(outcome.describe(zone, now), _TONE_OF_STATE.get(outcome.state, Tone.QUIET))


def since_then(
    promotion: Promotion, outcomes: Outcomes, zone: tzinfo | None, now: datetime | None = None
) -> Iterator[str]:
    """What a promotion has taken back, what became of it, and each other time that its release was taken back."""
    stack, spec = promotion.metadata.namespace, promotion.spec
    own, undone = outcomes.of_promotion(promotion), outcomes.undone_by(promotion)
    if spec.reason and all(outcome.reason != spec.reason for outcome in undone):
        yield f"Reason: {spec.reason}"
    yield from (f"{outcome.version}: {outcome.explain(zone, now)}" for outcome in undone if outcome != own)
    if own is not None and (own.is_taken_back or own.clusters):
        yield own.explain(zone, now)
    place = stack, spec.release_ref.name, spec.environment_ref.name
    told = [outcome.ended_by for outcome in (own, *undone) if outcome is not None and outcome.is_taken_back]
    others = (outcome for outcome in outcomes.setbacks(*place) if outcome.ended_by not in told)
    yield from (f"Another deployment of {outcome.version} here: {outcome.explain(zone, now)}" for outcome in others)
    current = outcomes.of_release(*place)
    if own is not None and own.is_taken_back and not own.runs and current is not None and current.runs:
        yield f"{current.version} runs in {current.environment} now, from another promotion"


def not_yet(promotion: Promotion) -> list[SignOff]:
    """Return the deferred sign-offs that stand: each is its author's last, in a role whose sign-off is missing."""
    status = promotion.status
    if status.phase is not Phase.AWAITING_SIGN_OFF:
        return []
    missing = {need.role for need in status.missing_sign_offs or ()}
    last = {(entry.by, entry.role): entry for entry in status.sign_offs}
    return [entry for entry in last.values() if entry.choice == "Deferred" and (entry.role in missing or not missing)]


def describe_not_yet(promotion: Promotion) -> str:
    """Such as "QA: not yet"; empty if nobody has said so."""
    roles = ", ".join(dict.fromkeys(role_name(entry.role) for entry in not_yet(promotion)))
    return f"{capitalized(roles)}: not yet" if roles else ""


def closed_gates(promotion: Promotion) -> list[GateStatus]:
    """The closed gates, that of the next step first. Of the others, what people can do precedes what takes time."""

    first = next((step.gate for step in promotion.status.next_steps or ()), None)

    def rank(gate: GateStatus) -> tuple[bool, int, float]:
        meaning = meaning_of(gate.reason, gate.meaning)
        opens = gate.retry_at.timestamp() if gate.retry_at and "{time}" in (meaning.detail or "") else 0
        return gate.name != first, 0 if gate.outcome is Outcome.DENIED else _RANK_AND_TONE[meaning.awaits][0], -opens

    return sorted(
        (gate for gate in promotion.status.gates if gate.outcome in (Outcome.WAITING, Outcome.DENIED)), key=rank
    )


def goes_without_saying(reason: str, others: Collection[str]) -> bool:
    """Whether ``reason`` only repeats one of the other reasons, and so need not be shown."""
    return reason in SHARED and SHARED[reason].echoes in others


def gate_headline(gate: GateStatus, now: datetime, zone: tzinfo, change: ChangeRequest | None = None) -> Headline:
    """Why a gate is closed."""
    known, places = reason_headline(gate.reason, gate.meaning), dict[str, str]()
    if gate.retry_at is not None:
        places = {
            "on": "at" if _is_today(gate.retry_at, now, zone) else "on",
            "time": day_or_time(gate.retry_at, now, zone),
        }
    if change is not None and change.status.roles_asked:
        places["approvals"] = _counted(change.status.roles_asked, "approval")
    elif gate.roles and len(gate.roles) == 1:
        places["approvals"] = f"{role_name(gate.roles[0])} approval"
    if gate.evidence:
        places["evidence"] = gate.evidence[0] + (f" and {len(gate.evidence) - 1} more" if gate.evidence[1:] else "")
    try:
        text = _PLACE.sub(lambda place: places[place[1]], meaning_of(gate.reason, gate.meaning).detail or known.text)
    except KeyError:
        text = known.text
    return Headline(text, Tone.BAD if gate.outcome is Outcome.DENIED else known.tone)


def verdict_headline(named: NamedVerdict, now: datetime, zone: tzinfo) -> Headline:
    """Why a gate would be closed, in a forecast or a preview."""
    verdict = named.verdict
    gate = GateStatus.model_construct(
        name=named.gate,
        outcome=verdict.outcome,
        reason=verdict.reason,
        retry_at=verdict.retry_at,
        evidence=verdict.evidence,
    )
    return gate_headline(gate, now, zone)


def change_waited_for(promotion: Promotion, changes: Iterable[ChangeRequest]) -> ChangeRequest | None:
    """The change that a waiting promotion is under. If nothing names one, it is the only one that matches."""
    stack, ref = promotion.metadata.namespace, promotion.spec.change_request_ref
    named = next((gate.change for gate in promotion.status.gates if gate.change), None)
    if ref is not None or named is not None:
        namespace, _, name = (f"{ref.namespace or ''}/{ref.name}" if ref else named or "").rpartition("/")
        key = namespace or stack, name
        return next((c for c in changes if (c.metadata.namespace, c.metadata.name) == key), None)
    matching = [
        change
        for change in changes
        if (change.metadata.namespace, change.spec.release) == (stack, promotion.spec.release_ref.name)
        and promotion.spec.environment_ref.name in change.spec.environments
        and not change.status.has_ended
    ]
    return matching[0] if len(matching) == 1 else None


def needs(missing: Sequence[RoleCount], decision: str) -> str:
    """Such as "Needs 2 CAB approvals", "Needs QA sign-off", or, with several roles, "Needs 3 approvals"."""
    return f"Needs {_counted(missing, decision)}"


def _counted(missing: Sequence[RoleCount], decision: str) -> str:
    total = sum(need.count for need in missing)
    role = f"{role_name(missing[0].role)} " if len(missing) == 1 else ""
    return f"{total} {role}{decision}s" if total > 1 else f"{role}{decision}"


def day_or_time(instant: datetime, now: datetime, zone: tzinfo) -> str:
    """Such as "14:00" for today, "Jan 6" for another day, and "Jan 6, 2028" if the year is not obvious."""
    local = instant.astimezone(zone)
    if _is_today(instant, now, zone):
        return f"{local:%H:%M}"
    return f"{local:%b} {local.day}" + (f", {local.year}" if abs(instant - now) > _MONTHS_WITHOUT_YEAR else "")


def _is_today(instant: datetime, now: datetime, zone: tzinfo) -> bool:
    return instant.astimezone(zone).date() == now.astimezone(zone).date()


def _reason(promotion: Promotion) -> str:
    succeeded = find(promotion.status.conditions, SUCCEEDED)
    return succeeded.reason if succeeded else ""


def _executing(promotion: Promotion) -> Headline:
    status, reason = promotion.status, _reason(promotion)
    if meaning_of(reason).awaits is Awaits.NOTHING:
        return reason_headline(reason)
    if status.execution is not None and status.execution.stuck:
        return Headline("Retrying after an error", Tone.BAD)
    step = next((step for step in status.steps if step.state == "Authorized"), None)
    if step is not None:
        return Headline(f"Needs step {step.name}", Tone.PEOPLE)
    canaries = [each for each in status.canaries or () if not each.state.ended and each.due_by is not None]
    if any(each.state is CanaryState.PAUSED for each in canaries):
        return Headline("Canary paused", Tone.PEOPLE)
    if any(each.state is CanaryState.WAITING for each in canaries):
        return Headline("Canary waits", Tone.PEOPLE)
    if canaries and promotion.spec.action is Action.DEPLOY:
        return Headline(f"Canary at {canaries[0].weight}%" if canaries[0].weight else "Canary", Tone.BUSY)
    doing = {
        Action.DEPLOY: "Deploying",
        Action.ROLLBACK: "Rolling back",
        Action.REMOVE: "Handing over" if promotion.spec.hands_over else "Removing",
    }
    text = "Verifying" if status.phase is Phase.VERIFYING else doing[promotion.spec.action]
    wave = next((n for n, wave in enumerate(status.waves, 1) if wave.state == "Deploying"), None)
    return Headline(f"{text}, cluster {wave} of {len(status.waves)}" if wave else text, Tone.BUSY)


def _ended(promotion: Promotion, outcome: DeploymentOutcome | None) -> Headline:
    """Return how a promotion has ended, in a few words that say more than its phase.

    Succeeded alone would call a rollback, an adoption, a removal, or an unhealthy release "Passed".
    """
    status, reason = promotion.status, _reason(promotion)
    tested = any(row.state == "Failed" for row in status.verification)
    match status.phase:
        case Phase.SUCCEEDED if promotion.rolls_back:
            by_operator = promotion.metadata.creator is not None and promotion.metadata.may_be_by_operator
            # If the promotion does not name its creator, the history may still know that the operator has ordered it.
            is_automatic = by_operator or bool(outcome and outcome.deployment and outcome.deployment.is_automatic)
            return Headline("Automatic rollback" if is_automatic else "Manual rollback", Tone.ROLLBACK)
        case Phase.SUCCEEDED if status.adoption:
            return Headline("Adopted", Tone.QUIET)
        case Phase.SUCCEEDED if status.watch is not None and status.watch.state in _WATCHED:
            return _WATCHED[status.watch.state]
        case Phase.SUCCEEDED if promotion.spec.removal is not None:
            return Headline("Handed over" if promotion.spec.hands_over else "Old copy removed", Tone.GOOD)
        case Phase.SUCCEEDED:
            return Headline("Removed" if promotion.spec.action is Action.REMOVE else "Passed", Tone.GOOD)
        case Phase.ROLLED_BACK:
            return Headline("Test failed, rolled back" if tested else "Failed, rolled back", Tone.BAD)
        # Such a reason names a setback, which says more than the phase.
        case Phase.FAILED | Phase.SUPERSEDED if meaning_of(reason).awaits is Awaits.NOTHING:
            return reason_headline(reason)
        case Phase.FAILED:
            return Headline("Test failed" if tested else "Failed", Tone.BAD)
        # The gate that has ended it knows the cause best.
        case Phase.REJECTED | Phase.EXPIRED:
            gate = next((each for each in status.gates if each.reason == reason), None)
            words = SHARED[reason].words if reason in SHARED else status.phase.value
            return refusal_headline(gate) if gate else Headline(words, Tone.BAD)
        case _:
            return Headline("Aborted" if status.phase is Phase.ABORTED else "Superseded", Tone.QUIET)
