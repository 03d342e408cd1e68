"""What the audit records of earlier versions lack, derived from what they have. No record is changed or made here."""

import re
from collections.abc import Callable, Iterable, Mapping, Sequence
from typing import Any, Final

from lockflight.api import reasons
from lockflight.api.auditrecord import AuditRecordSpec
from lockflight.api.promotion import Action, Phase
from lockflight.policy.audit.events import Applied, ChangeEnded, Overridden, RecordedDecision, Start

_Facts = Mapping[str, Any]

_APPROVERS: Final = re.compile(r" is approved by (.+?)(?:, until .*)?$")
_EXEMPTION: Final = re.compile(r"(?:^exempt from|\);) freeze (\S+) \(")
_AFTER_VERIFICATION: Final = (Phase.AWAITING_SIGN_OFF, Phase.SUCCEEDED)


# Records Applied and Started without the fact ``authorization``. The messages of their gates tell some of it.


def approvals(
    start: Start, earlier: Sequence[Start], standing_in: Callable[..., Sequence[RecordedDecision]]
) -> Sequence[RecordedDecision]:
    """The approvals that counted. Without the fact: the standing ones of the people whom gate ChangeControl named.

    Where it named nobody, they are marked as inferred. ``earlier`` are other starts, oldest first.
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


def _is_reverted_by(start: Start, back_out: Start) -> bool:
    uses = {(each.record.stack, each.environment, each.under.uid) for each in (start, back_out)}
    is_deployment = isinstance(start, Applied) and start.action is Action.DEPLOY
    return len(uses) == 1 and is_deployment and start.record.sequence < back_out.record.sequence


def overriding_approvals(override: Overridden, counted: Iterable[RecordedDecision]) -> Sequence[RecordedDecision]:
    """A guess at who let a start pass a freeze. A record Overridden listed all approvals, not only theirs."""
    listed = {(each.role, each.by) for each in override.approvals}
    return _inferred(each for each in counted if (each.role, each.by) in listed)


def listed_approvals(override: Overridden) -> Sequence[RecordedDecision]:
    """Those in a record Overridden. They are a guess if they have no index, because then it listed all."""
    listed = override.approvals
    return listed if all(each.index is not None for each in listed) else _inferred(listed)


def freezes(start: Start) -> tuple[str, ...]:
    """The active freezes that it passed, as namespace/name."""
    if start.authorization is not None:
        return tuple(passed.freeze for passed in start.authorization.freezes)
    return tuple(_EXEMPTION.findall(start.verdict_of(reasons.FREEZE).message))


def authorization(start: AuditRecordSpec) -> _Facts:
    """Under which kind of change it started. What is not known is None."""
    change = start.facts.get("change") or {}
    is_back_out = any(each.get("reason") == reasons.BACK_OUT for each in start.facts.get("verdicts") or ())
    return {"changeType": change.get("type"), "incident": change.get("incident"), "backOut": is_back_out or None}


# Other records


def course(status: _Facts, end: AuditRecordSpec) -> dict[str, Any]:
    """The fact ``course`` for a record without it, from the history of phases and from the records before."""
    facts = end.facts
    history = [(step["phase"], step["at"]) for step in facts.get("history") or ()]
    starts = [at for phase, at in history if phase == Phase.DEPLOYING]
    found: dict[str, Any] = {"finishedAt": history[-1][1] if history else end.at}
    if not starts and "execution" not in status:
        return found
    execution = status.get("execution") or {"holder": "", "fencing": 0}
    found["execution"] = execution | ({"startedAt": starts[0]} if starts else {})
    states = [each["state"] for each in facts.get("components") or ()]
    has_stopped = facts["phase"] in (Phase.FAILED, Phase.ABORTED)
    if has_stopped and "remediation" not in execution and all(state == "Pending" for state in states):
        found["execution"]["remediation"] = "None"
    begun = {wave["cluster"]: wave for wave in status.get("waves", ())}
    found["waves"] = [
        begun.get(cluster, {}) | {"cluster": cluster, "state": state, "planDigest": facts["planDigest"]}
        for cluster, state in (facts.get("clusters") or {}).items()
    ]
    verified = (at for phase, at in history if phase in _AFTER_VERIFICATION)
    verified_at = status.get("verifiedAt") or next(verified, None)
    last_start = max((index for index, (phase, _) in enumerate(history) if phase == Phase.DEPLOYING), default=0)
    deployed_at = next((at for phase, at in history[last_start:] if phase == Phase.VERIFYING), verified_at)
    known = {"deployedAt": deployed_at, "verifiedAt": verified_at, "verification": status.get("verification")}
    return found | {name: value for name, value in known.items() if value is not None}


def decisions_behind(end: ChangeEnded, decided: Sequence[RecordedDecision]) -> Sequence[RecordedDecision]:
    """The decisions that the uses of a change name in the record of its end. Uses that name none leave a guess."""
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
