"""Describes one promotion from its status: what it waits for, what to do about each closed gate, and its progress."""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from datetime import tzinfo
from typing import Final

from lockflight.api import reasons
from lockflight.api.address import cluster_of, namespace_in
from lockflight.api.analysis import AnalysisState, WatchStatus
from lockflight.api.common import find
from lockflight.api.environment import Environment, TargetStatus
from lockflight.api.failure_log import FAILURE_LOGS, FailureLog, StoredLog
from lockflight.api.next_steps import StepAction
from lockflight.api.promotion import Action, GateStatus, Outcome, Phase, Promotion
from lockflight.api.release import Release
from lockflight.api.removals import Effect
from lockflight.insight.common.wording import when
from lockflight.insight.promotions.board import running_version
from lockflight.insight.steps.wording import dump_steps, instruction
from lockflight.policy.changes.removal_text import describe_removals, removal_verb
from lockflight.policy.common.long_lists import describe_unlisted
from lockflight.policy.history.outcome import Outcome as DeploymentOutcome
from lockflight.policy.promotions.progress import authorized_step, failed_watch
from lockflight.policy.promotions.replaced_results import describe_replacement, replaced_results
from lockflight.policy.promotions.status_text import describe_analysis, describe_canary, describe_versions
from lockflight.policy.targets.clusters.outage import gates_waiting_for_cluster
from lockflight.policy.targets.health.text import health_of_promotion
from lockflight.policy.targets.places import describe_left_behind


def next_step(gate: GateStatus, promotion: Promotion) -> str:
    """What to do about a closed gate, on one line; empty if another gate is the cause.

    Once the promotion has ended, only a gate that denied it has a next step.
    """
    if not gate.steps or _is_outdated(gate, promotion):
        return ""
    if (stored := promotion.status.next_steps) is not None:
        # One edit of a change may open several gates, and is listed under the first of them.
        edits = {each.object.name for each in gate.steps if each.action is StepAction.EDIT_CHANGE}
        shared = (each for each in stored if each.action is StepAction.EDIT_CHANGE and each.object.name in edits)
        return next(map(instruction, (*(each for each in stored if each.gate == gate.name), *shared)), "")
    step = gate.steps[0]
    if promotion.status.has_ended and step.action is StepAction.RAISE_CHANGE and promotion.spec.action is Action.DEPLOY:
        # Only the release's steps know whether it has got a change since, and which options keep its route.
        return f"see how it goes on: lockflight -n {promotion.metadata.namespace} why {promotion.spec.release_ref.name}"
    return instruction(step)


def _is_outdated(gate: GateStatus, promotion: Promotion) -> bool:
    """Whether the promotion has ended for another reason, so that the gate is no longer evaluated."""
    return promotion.status.has_ended and gate.outcome is not Outcome.DENIED


def current_result(promotion: Promotion) -> str:
    """The message of the condition Succeeded."""
    succeeded = find(promotion.status.conditions, reasons.SUCCEEDED)
    return succeeded.message if succeeded else ""


MARKS: Final = {Outcome.PASSED: "✓", Outcome.NOT_APPLICABLE: "·", Outcome.WAITING: "…", Outcome.DENIED: "✗"}
_ORDER = (Outcome.DENIED, Outcome.WAITING, Outcome.PASSED, Outcome.NOT_APPLICABLE)
_LOG_LINES = 10
_REPEATED = "it may have run twice, because an interruption lost its result"

PROGRESS_HEADERS: Final = ("what", "state", "revision", "message")
"""The columns of ``progress``."""


@dataclass(frozen=True, slots=True)
class GateView:
    """A gate in one line, and for a closed one what to do."""

    gate: GateStatus
    text: str
    next_step: str = ""
    next_check: str = ""

    @property
    def closed(self) -> bool:
        """Whether the gate blocks the promotion."""
        return closed(self.gate)


def closed(gate: GateStatus) -> bool:
    """Whether the gate blocks the promotion."""
    return gate.outcome in (Outcome.WAITING, Outcome.DENIED)


def sorted_gates(gates: Sequence[GateStatus]) -> list[GateStatus]:
    """Denied gates first, then waiting ones, then open ones."""
    return sorted(gates, key=lambda g: _ORDER.index(g.outcome))


def title(promotion: Promotion, outcome: DeploymentOutcome | None = None) -> str:
    """Name and phase. ``outcome`` is what became of it."""
    phase = promotion.status.phase or Phase.WAITING
    if phase is Phase.SUCCEEDED and outcome is not None and outcome.is_taken_back:
        what = "Rolled back" if outcome.is_rolled_back else "Removed"
        return f"{promotion.metadata.name}: {what} after it had succeeded"
    is_outdated = phase is Phase.SUCCEEDED and failed_watch(promotion) is not None
    return f"{promotion.metadata.name}: {'Failed its watch period' if is_outdated else phase.value}"


def runs_instead(promotion: Promotion, environment: Environment | None) -> str | None:
    """What runs now, if what the promotion has deployed was replaced or removed since; else None."""
    status = promotion.status
    has_ended = status.has_ended and status.finished_at is not None
    if environment is None or not has_ended or status.execution is None or promotion.spec.action is Action.REMOVE:
        return None
    name = environment.metadata.name
    targets = _targets_of(promotion, environment)
    if not targets:
        # The environment follows a moment after a first deployment, so this is no proof of a removal.
        return f"{name} lists no release of {status.application} now" if status.verified_at else None
    is_replaced = any(
        each.components
        or (each.promotion_uid != promotion.metadata.uid and each.deployed_at >= status.execution.started_at)
        for each in targets
    )
    if not is_replaced:
        return None
    described = (
        f"{running_version(each) if each.components else each.release} runs in {cluster_of(each.namespace) or name}"
        for each in targets
    )
    return f"now {', '.join(described)}"


def _targets_of(promotion: Promotion, environment: Environment | None) -> tuple[TargetStatus, ...]:
    return environment.targets_of(promotion.status.application or "") if environment is not None else ()


def describe_watch(watch: WatchStatus) -> str:
    """Describe the result of watching metrics after a deployment, and name the rollback if one was created."""
    if watch.rollback is None:
        return f"{watch.message} (to go back: {watch.command})" if watch.command else watch.message
    failed = "; ".join(describe_analysis(each) for each in watch.analyses if each.state is AnalysisState.FAILED)
    return f"{failed}; promotion {watch.rollback} was created to roll back to {watch.rollback_to}"


def summary(promotion: Promotion, environment: Environment | None) -> Iterator[str]:
    """The release, the environment, and the phase of a promotion. With its ``environment``, also what runs now."""
    spec, status = promotion.spec, promotion.status
    phase = status.phase or Phase.WAITING
    preposition = "from" if spec.action is Action.REMOVE else "to"
    verb = removal_verb(spec.removal).capitalize() if spec.removal else spec.action.value
    if status.adoption:
        verb, preposition = "Adopt", "in"
    yield f"{verb} {spec.release_ref.name} {preposition} {spec.environment_ref.name}"
    instead = runs_instead(promotion, environment)
    if instead is not None:
        yield instead
    change = promotion.change_name
    if change:
        yield f"under change {change}"
    if status.covers is not None and status.covers.versions[1:]:
        yield f"brings {describe_versions(status.covers)}"
    if find(status.conditions, reasons.SUCCEEDED) is None:
        yield "the operator has not processed it yet"
    elif instead is not None and phase is Phase.SUCCEEDED and _targets_of(promotion, environment):
        yield f"it was {'adopted' if status.adoption else 'deployed'}{' and verified' * status.is_checked} at the time"
    elif result := _stopping_gates(promotion) or current_result(promotion):
        yield result if instead is None else f"when it ended: {result}"
    if status.watch is not None:
        yield f"watch period {status.watch.state.value}: {describe_watch(status.watch)}"
    yield from health_of_promotion(promotion, environment)
    if environment is not None and status.application and status.deployed_at:
        yield from describe_left_behind(environment, status.application)
    yield from notes(promotion)


def _stopping_gates(promotion: Promotion) -> str:
    """Return "stopped at gate X", to replace a result that only repeats the messages of closed gates."""
    result = find(promotion.status.conditions, reasons.SUCCEEDED)
    gates = [each for each in promotion.status.gates if closed(each) and not _is_outdated(each, promotion)]
    causes = [each for each in gates if result is not None and each.reason == result.reason]
    main = next((each for each in causes if each.steps or each.behind_blockers), next(iter(causes), None))
    return f"stopped at gate {main.name}" if main is not None else ""


def notes(promotion: Promotion) -> Iterator[str]:
    """What it replaces or deletes, which failed results were replaced, and what a running promotion waits for."""
    status, phase = promotion.status, promotion.status.phase
    replaced = [name for component in status.components for name in component.replaced]
    if replaced:
        yield f"deleted, to be created again because of immutable fields: {', '.join(replaced)}"
    removals = status.plan.removals if status.plan is not None else None
    yield from (
        f"planned: {topic}: {names}"
        for topic, names in describe_removals(removals, (Effect.DELETED, Effect.KEPT, Effect.STAYS))
    )
    yield from describe_unlisted(status.unlisted)
    yield from map(describe_replacement, replaced_results(promotion))
    is_running = phase in (Phase.DEPLOYING, Phase.VERIFYING, Phase.AWAITING_VERIFICATION)
    # Measurements have rows of their own.
    is_measured = phase is Phase.VERIFYING and any(each.analysis is not None for each in status.verification)
    if (is_running or authorized_step(status.steps) is not None) and not is_measured and status.waits_for:
        yield f"waits for: {status.waits_for}"


def progress(promotion: Promotion) -> list[tuple[str, str, str, str]]:
    """How far deployment and verification came. Empty before the deployment starts."""
    status = promotion.status
    if status.execution is None:
        return []
    rows: list[tuple[str, str, str, str]] = [(f"cluster {w.cluster}", w.state, "-", "") for w in status.waves]
    rows += [(c.helm_release, c.state, str(c.revision or "-"), c.message) for c in status.components]
    rows += [(f"hook {name}", "Repeated", "-", _REPEATED) for c in status.components for name in c.repeated_hooks or ()]
    rows += [(c.name, c.state.value, "-", describe_canary(c)) for c in status.canaries or ()]
    rows += [(f"step {s.name}", s.state, "-", s.message or f"result to be reported by {s.role}") for s in status.steps]
    rows += [
        (
            f"verification {v.name}",
            v.outcome,
            "-",
            v.message or (f"result to be reported by {v.role}" if v.role else ""),
        )
        for v in status.verification
    ]
    uncounted = {each.index for each in status.uncounted_sign_offs or ()}
    for index, entry in enumerate(status.sign_offs):
        state = "Not counted" if entry.choice == "Approved" and index in uncounted else entry.choice
        rows.append((f"sign-off {entry.role}", state, "-", ": ".join(filter(None, (entry.by or "?", entry.comment)))))
    return rows


def logs(promotion: Promotion) -> Iterator[tuple[str, list[str]]]:
    """The last lines of the logs of what has failed, or the command that prints them, each with a title."""
    if log := promotion.status.failure_log:
        title = f"Log of container {log.container} in pod {log.pod}"
        yield title, log.text.splitlines()[-_LOG_LINES:] if log.text else _how_to_read(log)
    for row in promotion.status.verification:
        if row.state == "Failed" and (row.log or row.stored_log):
            lines = _how_to_read(row.stored_log) if row.stored_log else row.log.splitlines()[-_LOG_LINES:]
            yield f"Log of verification {row.name}", lines


def _how_to_read(log: FailureLog | StoredLog) -> list[str]:
    cluster, namespace = cluster_of(log.target or ""), namespace_in(log.target or "")
    template = f'{{{{index .data "{log.secret_key}" | base64decode}}}}'
    return [
        f"It can have the data of customers. If you may read logs {f'in cluster {cluster}' if cluster else 'there'}:",
        f"kubectl -n {namespace} get secret {FAILURE_LOGS} -o go-template='{template}'",
    ]


def gates(promotion: Promotion, zone: tzinfo | None = None, *, everything: bool = False) -> list[GateView]:
    """Return the gates, closed ones first. Those that do not apply or wait for a cluster need ``everything``."""
    unjudged = waiting_for_cluster(promotion)
    return [
        _gate(promotion, gate, zone)
        for gate in sorted_gates(promotion.status.gates)
        if everything or (gate.outcome is not Outcome.NOT_APPLICABLE and gate.name not in unjudged)
    ]


def waiting_for_cluster(promotion: Promotion) -> list[str]:
    """The gates that cannot be checked, and so stay closed, until the cluster is back."""
    unjudged = gates_waiting_for_cluster({gate.name: gate.reason for gate in promotion.status.gates if closed(gate)})
    return [gate.name for gate in promotion.status.gates if gate.name in unjudged]


def _gate(promotion: Promotion, gate: GateStatus, zone: tzinfo | None) -> GateView:
    reason = "" if gate.reason == gate.outcome.value else f" {gate.reason}"
    is_stale = closed(gate) and _is_outdated(gate, promotion)
    message = "it was still closed when the promotion ended" if is_stale else gate.message
    text = f"{gate.name}{reason}{f': {message}' if message else ''}"
    shown = gate.model_copy(update={"message": message})
    if not closed(gate) or _is_outdated(gate, promotion):
        return GateView(shown, text)
    return GateView(shown, text, next_step(gate, promotion), when(gate.retry_at, zone) if gate.retry_at else "")


def ahead(promotion: Promotion, release: Release) -> list[str]:
    """Why later environments will reject the release."""
    environment = promotion.spec.environment_ref.name
    rows = [
        (", ".join(n for n in each.environments if n != environment), each.message) for each in release.status.obstacles
    ]
    return [f"{names}: {message}" for names, message in rows if names]


def dump(promotion: Promotion) -> dict[str, object]:
    """The promotion as data for programs."""
    status = promotion.status
    return {
        "promotion": promotion.metadata.name,
        "release": promotion.spec.release_ref.name,
        "environment": promotion.spec.environment_ref.name,
        "action": promotion.spec.action.value,
        "phase": (status.phase or Phase.WAITING).value,
        "waitsFor": status.waits_for,
        **dump_steps(status.next_steps),
        "change": status.change,
        **({"route": status.route.dump()} if status.route else {}),
        "gates": [
            g.dump() | ({"next": step} if closed(g) and (step := next_step(g, promotion)) else {})
            for g in sorted_gates(status.gates)
        ],
        "forecast": status.forecast.dump() if status.forecast else None,
        **({"waves": [wave.dump() for wave in status.waves]} if status.waves else {}),
        "components": [c.dump() for c in status.components],
        **({"canaries": [canary.dump() for canary in status.canaries]} if status.canaries else {}),
        "steps": [s.dump() for s in status.steps],
        "verification": [v.dump() for v in status.verification],
        **({"watch": status.watch.dump()} if status.watch else {}),
        **({"soak": [each.dump() for each in status.soak]} if status.soak else {}),
        "signOffs": [s.dump() for s in status.sign_offs],
        "history": [h.dump() for h in status.history],
        **({"unlisted": status.unlisted} if status.unlisted else {}),
    }
