"""Builds the row of boxes on a promotion's page, from request to result, and explains its phase and closed gates.

Sentences are made from reason codes and data, never from messages.
"""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from datetime import datetime
from typing import Final

from lockflight.api import reasons
from lockflight.api.analysis import AnalysisState
from lockflight.api.changerequest import ChangeRequest
from lockflight.api.common import RoleCount
from lockflight.api.freezewindow import FreezeWindow
from lockflight.api.promotion import Action, GateStatus, Phase, Promotion, WaveStatus
from lockflight.insight.promotions.headline import Headline, Tone, closed_gates
from lockflight.insight.steps.wording import role_name
from lockflight.policy.promotions.status_text import no_tests_in

_WORK: Final = {Action.DEPLOY: "Deployment", Action.ROLLBACK: "Rollback", Action.REMOVE: "Removal"}
_AFTER_DEPLOYMENT: Final = (Phase.VERIFYING, Phase.AWAITING_VERIFICATION, Phase.AWAITING_SIGN_OFF, Phase.SUCCEEDED)
_DONE: Final = Headline("Done", Tone.GOOD)
_WATCH: Final = {
    AnalysisState.RUNNING: Headline("Until", Tone.BUSY),
    AnalysisState.PASSED: Headline("Healthy", Tone.GOOD),
    AnalysisState.FAILED: Headline("Unhealthy", Tone.BAD),
    AnalysisState.INCONCLUSIVE: Headline("Had gaps", Tone.QUIET),
    AnalysisState.CANCELED: Headline("Canceled", Tone.QUIET),
}
_WAVE: Final = {
    "Deployed": _DONE,
    "Unchanged": Headline("Ran there already", Tone.GOOD),
    "RolledBack": Headline("Rolled back", Tone.BAD),
    "Failed": Headline("Failed", Tone.BAD),
}
_UNTIL: Final[Mapping[str, str]] = {
    reasons.SOAKING: "It has to keep running in the previous environment until",
    reasons.TRAIN_NOT_DUE: "It goes with its release train, on",
    reasons.TRAIN_MISSED: "It has missed its release train, and takes the next one on",
    reasons.LEAD_TIME_NOT_MET: "Its change has to be announced in advance, so it cannot start before",
    reasons.WINDOW_CLOSED: "The next change window opens on",
    reasons.SCHEDULE_NOT_STARTED: "Its change is scheduled for",
    reasons.TICKET_NOT_DUE: "Its ticket is planned for",
    reasons.PAUSE_BETWEEN_CLUSTERS: "The next cluster follows after a pause, on",
}
"""By reason, a sentence that ends with the time at which the gate opens."""


@dataclass(frozen=True, slots=True)
class Step:
    """One box in the picture of a promotion."""

    name: str
    state: Headline | None = None
    """None if the promotion has not come that far."""
    at: datetime | None = None
    is_current: bool = False
    cluster: str = ""


@dataclass(frozen=True, slots=True)
class Sentence:
    """A sentence without its period. A page ends it with the time ``at``, if there is one."""

    text: str
    at: datetime | None = None


def steps(promotion: Promotion, headline: Headline, *, needs_sign_off: bool = False) -> list[Step]:
    """The steps from the request to the result. ``headline`` is shown at the one where it waits, or has stopped."""
    status = promotion.status
    way = list(_way(promotion, needs_sign_off=needs_sign_off))
    has_ended = status.has_ended
    for position, step in enumerate(way):
        if step.state is None:
            way[position] = replace(step, state=headline, at=status.finished_at, is_current=not has_ended)
        if step.state is None or step.state.tone is Tone.BAD:
            break
    watch = status.watch
    if watch is not None:
        is_running = watch.state is AnalysisState.RUNNING
        name = f"Watch period in {watch.cluster}" if watch.cluster else "Watch period"
        watched = Step(name, _WATCH[watch.state], watch.until if is_running else watch.finished_at)
        after = [position for position, step in enumerate(way, 1) if step.cluster and step.cluster == watch.cluster]
        way.insert(after[0] if after else len(way), watched)
    return way


def _way(promotion: Promotion, *, needs_sign_off: bool) -> Iterator[Step]:
    """Yield all steps of the promotion. Only those that it has completed have a state."""
    status, action = promotion.status, promotion.spec.action
    has_succeeded = status.phase is Phase.SUCCEEDED
    is_verified = has_succeeded or status.verified_at is not None or status.phase is Phase.AWAITING_SIGN_OFF
    has_checks = any(check.state not in ("Pending", "Canceled") for check in status.verification)
    is_deployed = is_verified or has_checks or status.deployed_at is not None or status.phase in _AFTER_DEPLOYMENT
    has_started = is_deployed or status.execution is not None or status.phase is Phase.DEPLOYING

    def step(name: str, word: str, at: datetime | None, *, is_done: bool) -> Step:
        return Step(name, Headline(word, Tone.GOOD), at) if is_done else Step(name)

    yield step("Request", "Made", promotion.metadata.creation_timestamp, is_done=True)
    yield step("Gates", "Open", status.execution.started_at if status.execution else None, is_done=has_started)
    if status.waves and has_started:
        yield from map(_wave, status.waves)
    elif status.adoption:
        yield step("Adoption", "Done", status.deployed_at, is_done=is_deployed)
    else:
        yield step(
            "Handover" if promotion.spec.hands_over else _WORK[action], "Done", status.deployed_at, is_done=is_deployed
        )
        if action is not Action.REMOVE:
            yield (
                Step("Verification", _verification(promotion), status.verified_at)
                if is_verified
                else Step("Verification")
            )
    is_asked = bool(status.sign_offs) or status.phase is Phase.AWAITING_SIGN_OFF
    # Today's rules say nothing about a promotion that has succeeded under earlier ones.
    if is_asked or (needs_sign_off and action is Action.DEPLOY and not status.adoption and not has_succeeded):
        yield step("Sign-off", "Given", status.finished_at, is_done=has_succeeded)


def _verification(promotion: Promotion) -> Headline:
    """How the verifications of a verified promotion have ended. It says "Passed" only if all of them did."""
    checks = promotion.status.verification
    if untested := promotion.status.without_tests:
        return Headline(no_tests_in(untested).capitalize(), Tone.QUIET)
    if ignored := [check.name for check in checks if check.state == "Ignored"]:
        return Headline(f"Ignored {', '.join(ignored)}", Tone.QUIET)
    return Headline("Passed" if checks else "None required", Tone.GOOD)


def _wave(wave: WaveStatus) -> Step:
    state = _WAVE.get(wave.state)
    return Step(f"Cluster {wave.cluster}", state, wave.verified_at if state is _DONE else None, cluster=wave.cluster)


def describe_phase(promotion: Promotion) -> str:
    """What the phase means; empty where the operator's own message says more."""
    status, environment = promotion.status, promotion.spec.environment_ref.name
    match status.phase:
        case None:
            return "The operator has not looked at it yet"
        case Phase.WAITING | Phase.ON_HOLD if closed := len(closed_gates(promotion)):
            verb = "starts" if status.execution is None else "continues"
            return f"It {verb} by itself once {'the gate below is' if closed == 1 else 'the gates below are'} open"
        case Phase.AWAITING_SIGN_OFF:
            missing = _counted(status.missing_sign_offs or (), "sign-off") or "a sign-off"
            return f"It was deployed to {environment}, and needs {missing} before it can go further"
        case Phase.SUCCEEDED if promotion.spec.hands_over:
            return f"It was handed over, and kept running in {environment}"
        case Phase.SUCCEEDED if promotion.spec.action is Action.REMOVE:
            return f"It was removed from {promotion.spec.left_in or environment}"
        case Phase.SUCCEEDED if status.adoption:
            return f"It was adopted as it ran in {environment}, without a deployment and without tests"
        case Phase.SUCCEEDED:
            is_checked = bool(status.verification) and all(each.state == "Passed" for each in status.verification)
            again = " again" if promotion.spec.action is Action.ROLLBACK else ""
            if status.without_tests:
                return f"It was deployed to {environment}{again}, and had {no_tests_in(status.without_tests)}"
            return f"It was deployed to {environment}{again}{', and passed its verifications' if is_checked else ''}"
        case Phase.REJECTED if status.execution is None and closed_gates(promotion):
            return f"A gate has refused it, so nothing was changed in {environment}"
        case _:
            return ""


def _counted(needs: Sequence[RoleCount], decision: str) -> str:
    return " and ".join(f"{n.count} {decision}{'s' if n.count > 1 else ''} from {role_name(n.role)}" for n in needs)


def explain_gate(gate: GateStatus, change: ChangeRequest | None, freezes: Sequence[FreezeWindow]) -> list[Sentence]:
    """Why a gate is closed; empty where only its own message can say that. ``freezes`` are those that it names."""
    if gate.reason in _UNTIL and gate.retry_at is not None:
        return [Sentence(_UNTIL[gate.reason], gate.retry_at)]
    if gate.reason == reasons.FREEZE_ACTIVE and freezes and len(freezes) == len(gate.freezes):
        named = " and ".join(f"“{each.spec.reason}”" for each in freezes)
        held = f"The freeze {named} holds it" if len(freezes) == 1 else f"The freezes {named} hold it"
        return [Sentence(f"{held} until" if gate.retry_at else f"{held} until further notice", gate.retry_at)]
    if gate.reason == reasons.CLUSTER_NOT_READY:
        return [Sentence("The cluster does not answer. The promotion continues by itself when it is back")]
    if gate.reason == reasons.APPROVALS_MISSING and change is not None and (asked := change.status.roles_asked):
        needed = Sentence(f"Change {change.metadata.name} still needs {_counted(asked, 'approval')}")
        return [needed, *(Sentence(f"Not counted: {each.message}") for each in change.status.uncounted_approvals or ())]
    return []
