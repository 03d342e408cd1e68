"""Derives the facts that audit records of earlier versions of Lockflight lack from what those records do have.

For example, an old record of a start does not list the approvals that counted, but a gate's message in it names the
approvers. A guess is marked as inferred. No record is changed or made here.
"""

import re
from collections.abc import Callable, Iterable, Sequence
from typing import Final

from lockflight.api import reasons
from lockflight.api.promotion import Action, Execution, Phase, WaveStatus
from lockflight.policy.audit.events import Applied, Began, ChangeEnded, Course, Finished, Overridden, RecordedDecision
from lockflight.policy.history.deployment import Deployment

_APPROVERS: Final = re.compile(r" is approved by (.+?)(?:, until .*)?$")
_EXEMPTION: Final = re.compile(r"(?:^exempt from|\);) freeze (\S+) \(")
_AFTER_VERIFICATION: Final = (Phase.AWAITING_SIGN_OFF, Phase.SUCCEEDED)


# Old records Applied and Started lack the fact ``authorization``. The messages of their gates tell some of it.


def approvals(
    start: Began, earlier: Sequence[Began], standing_in: Callable[..., Sequence[RecordedDecision]]
) -> Sequence[RecordedDecision]:
    """Return the approvals that counted for a start. For an old record: those of the people whom ChangeControl named.

    If that gate named nobody, the approvals are marked as inferred. ``earlier`` are other starts, oldest first.
    ``standing_in`` selects the approvals that were valid for a generation and a plan digest.
    """
    if start.authorization is not None and start.authorization.approvals is not None:
        return RecordedDecision.like_each(start.authorization.approvals)
    change, verdict = start.under, start.verdict_of(reasons.CHANGE_CONTROL)
    standing = standing_in(change.approvals, change.generation, change.plan_digest)
    if verdict.outcome == "NotApplicable":
        return ()
    if verdict.reason == reasons.BACK_OUT:
        reverted = [each for each in earlier if _is_reverted_by(each, start)]
        return _inferred(approvals(reverted[-1], (), standing_in) if reverted else standing)
    if (named := _APPROVERS.search(verdict.message)) is None:
        return _inferred(standing)
    return [each for each in standing if f", {each.on_behalf_of or each.by}, " in f", {named[1]}, "]


def _inferred(decisions: Iterable[RecordedDecision]) -> list[RecordedDecision]:
    return [each.as_inferred() for each in decisions]


def _is_reverted_by(start: Began, back_out: Began) -> bool:
    uses = {(each.record.stack, each.environment, each.under.uid) for each in (start, back_out)}
    is_deployment = isinstance(start, Applied) and start.action is Action.DEPLOY
    return len(uses) == 1 and is_deployment and start.record.sequence < back_out.record.sequence


def overriding_approvals(override: Overridden, counted: Iterable[RecordedDecision]) -> Sequence[RecordedDecision]:
    """A guess at who let a start pass a freeze. A record Overridden listed all approvals, not only theirs."""
    listed = {(each.role, each.by) for each in override.approvals}
    return _inferred(each for each in counted if (each.role, each.by) in listed)


def listed_approvals(override: Overridden) -> Sequence[RecordedDecision]:
    """Return the approvals in a record of an overridden freeze. Without indexes, they are marked as inferred."""
    listed = override.approvals
    return listed if all(each.index is not None for each in listed) else _inferred(listed)


def freezes(start: Began) -> tuple[str, ...]:
    """Return the active freezes that the start was allowed to pass, as namespace/name."""
    if start.authorization is not None:
        return tuple(passed.freeze for passed in start.authorization.freezes)
    return tuple(_EXEMPTION.findall(start.verdict_of(reasons.FREEZE).message))


# Other records


def course(end: Finished, begun: Deployment | None) -> Course:
    """Return how a promotion went (its times and clusters), for a record of its end that lacks this fact."""
    starts = [index for index, each in enumerate(end.history) if each.phase is Phase.DEPLOYING]
    started_at = end.history[starts[0]].at if starts else begun.started_at if begun else None
    finished_at = end.history[-1].at if end.history else end.record.instant
    if started_at is None:
        return Course(finished_at=finished_at)
    remediation = begun.remediation if begun else None
    if end.phase in (Phase.FAILED, Phase.ABORTED) and all(each.state == "Pending" for each in end.components):
        remediation = remediation or "None"
    verified = (each.at for each in end.history if each.phase in _AFTER_VERIFICATION)
    verified_at = (begun.verified_at if begun else None) or next(verified, None)
    since_last_start = end.history[max(starts, default=0) :]
    known = {wave.cluster: wave.dump() for wave in (begun.waves if begun else ())}
    waves = (
        known.get(cluster, {}) | {"cluster": cluster, "state": state, "planDigest": end.plan_digest}
        for cluster, state in end.clusters.items()
    )
    execution = {"holder": "", "fencing": 0, "started_at": started_at, "remediation": remediation}
    return Course(
        execution=Execution.model_validate(execution),
        deployed_at=next((each.at for each in since_last_start if each.phase is Phase.VERIFYING), verified_at),
        verified_at=verified_at,
        finished_at=finished_at,
        waves=tuple(map(WaveStatus.model_validate, waves)),
    )


def left_changes(end: Finished, its_course: Course) -> bool:
    """Whether the promotion has left anything deployed. For an old record, this follows ``has_left_changes``."""
    if end.left_changes is not None:
        return end.left_changes
    if end.phase is Phase.ROLLED_BACK or its_course.execution is None:
        return False
    if any(wave.state == "Deployed" for wave in its_course.waves):
        return True
    if its_course.execution.remediation in ("Rollback", "Uninstall"):
        return any(each.state in ("Deployed", "Failed", "Aborted") for each in end.components)
    return its_course.execution.remediation != "None"


def decisions_behind(end: ChangeEnded, decided: Sequence[RecordedDecision]) -> Sequence[RecordedDecision]:
    """Return the decisions that counted for the starts under an ended change. If one names none, they are a guess."""
    if counted := {index for use in end.used_by for index in use.approvals or ()}:
        return [each for each in decided if each.index in counted]
    return _inferred(decided) if any(use.approvals is None for use in end.used_by) else decided


def target_of_record(name: str, targets: Iterable[tuple[str, str]]) -> tuple[str, str]:
    """Environment and application, which audit records of findings had only in the name of their change.

    Both may contain hyphens, so they are looked up in ``targets``. Empty if the name does not tell.
    """
    found = {
        (environment, application)
        for environment, application in targets
        if re.fullmatch(rf"unauthorised-{re.escape(f'{environment}-{application}')}(-[0-9]+)?", name)
    }
    return found.pop() if len(found) == 1 else ("", "")
