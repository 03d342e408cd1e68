"""What became of each deployment, according to the audit records alone. The words are those of ``Outcome``."""

from collections.abc import Iterable, Mapping
from dataclasses import replace
from datetime import datetime
from typing import Any

from lockflight.api.address import cluster_of
from lockflight.api.auditrecord import AuditAction, AuditRecord, AuditRecordSpec
from lockflight.api.common import ChangeType
from lockflight.api.promotion import Action, Phase
from lockflight.api.removals import recorded_options
from lockflight.policy.audit.deliveries import is_back_out, is_uninstall_rollback
from lockflight.policy.audit.events import LOCKFLIGHT, name_in
from lockflight.policy.history.outcome import Outcome, State


class RecordedFates:
    """Follows the records of starts, which must be in the order in which they were sealed."""

    def __init__(self, records: Iterable[AuditRecord]) -> None:
        self._ends: dict[str, AuditRecordSpec] = {}
        self._verified: dict[tuple[str, str], AuditRecordSpec] = {}
        self._back_outs: dict[str, AuditRecordSpec] = {}
        self._outcomes: dict[str, Outcome] = {}
        self._before: dict[str, list[AuditRecord]] = {}
        by_place: dict[tuple[object, ...], list[AuditRecord]] = {}
        self._lost: dict[tuple[str, object], AuditRecordSpec] = {}
        """By stack and namespace: the last restore that did not know what runs there."""
        for record in records:
            spec = record.spec
            if spec.action is AuditAction.RESTORED:
                self._lost |= {(spec.stack, each.get("namespace")): spec for each in spec.facts.get("lost") or ()}
            elif spec.action is AuditAction.APPLIED:
                place = spec.stack, spec.facts.get("environment"), spec.facts.get("application"), _cluster(spec)
                by_place.setdefault(place, []).append(record)
            elif spec.action is AuditAction.FINISHED:
                self._ends[spec.subject.uid] = spec
            elif spec.action is AuditAction.VERIFIED:
                self._verified.setdefault((spec.subject.uid, _cluster(spec)), spec)
            elif spec.action is AuditAction.ROLLED_BACK:
                self._back_outs[spec.subject.uid] = spec
        for starts in by_place.values():
            self._follow(starts)

    def of(self, start: AuditRecord) -> Outcome | None:
        """What became of what it brought. None for a removal, and if a failure or a running promotion leaves doubt."""
        return self._outcomes.get(start.metadata.name)

    def was_deployed(self, start: AuditRecord) -> bool:
        """Whether all that it brought was deployed, and it did not back out."""
        return self._done_at(start.spec) is not None and self._backed_out(start.spec) is None

    def version_before(self, start: AuditRecord) -> str | None:
        """The version that was there when it started; None if the records leave doubt."""
        before = [each.spec for each in self._before.get(start.metadata.name, ())]
        restore = self._lost.get((start.spec.stack, start.spec.facts.get("namespace")))
        is_lost = restore is not None and any(each.sequence < restore.sequence for each in before)
        if is_lost or not any(map(self._done_at, before)):
            return None
        versions = {str(each.facts.get("version")) for each in before}
        return versions.pop() if len(versions) == 1 else None

    def _follow(self, starts: Iterable[AuditRecord]) -> None:
        """The starts in one place."""
        earlier: list[AuditRecord] = []
        may_run: list[AuditRecord] = []
        for start in starts:
            action = start.spec.facts.get("action")
            left_in = recorded_options(start.spec.facts).left_in
            if left_in and any(each.spec.facts.get("namespace") != left_in for each in may_run):
                continue
            if action == Action.ROLLBACK:
                self._before[start.metadata.name] = list(may_run)
            if back_out := self._backed_out(start.spec):
                self._outcomes[start.metadata.name] = back_out
                continue
            if done_at := self._done_at(start.spec):
                for each in may_run:
                    self._outcomes[each.metadata.name] = _ended(each.spec, start, done_at)
                for each in self._passed_over(earlier, start.spec) if action == Action.ROLLBACK else ():
                    self._outcomes[each.metadata.name] = _ended(each.spec, start, done_at)
                may_run = []
            if action != Action.REMOVE:
                earlier.append(start)
                may_run.append(start)
        if len(may_run) == 1 and (since := self._done_at(may_run[0].spec)):
            last = may_run[0].spec
            restore = self._lost.get((last.stack, last.facts.get("namespace")))
            is_lost = restore is not None and last.sequence < restore.sequence
            self._outcomes[may_run[0].metadata.name] = _outcome(last, State.UNKNOWN if is_lost else State.RUNS, since)

    def _passed_over(self, earlier: list[AuditRecord], rollback: AuditRecordSpec) -> list[AuditRecord]:
        """What was deployed and replaced since the version to which a rollback returns. It undoes those, too."""
        since: list[AuditRecord] = []
        for start in reversed(earlier):
            if start.spec.facts.get("version") == rollback.facts.get("version"):
                return since
            if (outcome := self.of(start)) and outcome.state is State.REPLACED:
                since.append(start)
        return []

    def _backed_out(self, start: AuditRecordSpec) -> Outcome | None:
        """Its outcome, if it failed or was aborted, and returned to what ran before."""
        end, back_out = self._ends.get(start.subject.uid), self._back_outs.get(start.subject.uid)
        if end is None:
            return None
        phase, state = end.facts.get("phase"), _state_in(end.facts, start)
        is_undone = phase == Phase.ROLLED_BACK or (phase == Phase.ABORTED and back_out is not None)
        if not (state == "RolledBack" if state else is_undone):
            return None
        # An abort is no failure.
        outcome = _outcome(start, State.ROLLED_BACK if phase == Phase.ABORTED else State.BACKED_OUT, end.instant)
        return replace(outcome, reason=back_out.facts.get("why") if back_out else None)

    def _done_at(self, start: AuditRecordSpec) -> datetime | None:
        """When everything was deployed or removed there; None if the records do not say that it was."""
        end, verified = self._ends.get(start.subject.uid), self._verified.get((start.subject.uid, _cluster(start)))
        if end is None or len(end.facts.get("clusters") or ()) > 1:
            proof = verified or (end if end and _state_in(end.facts, start) == "Deployed" else None)
            return proof.instant if proof else None
        verifying = [step["at"] for step in end.facts.get("history") or () if step["phase"] == Phase.VERIFYING]
        if verifying:
            return datetime.fromisoformat(verifying[0])
        if verified is not None:
            return verified.instant
        return end.instant if end.facts.get("phase") == Phase.SUCCEEDED else None


def _cluster(spec: AuditRecordSpec) -> str:
    return cluster_of(str(spec.facts.get("namespace", "")))


def _state_in(end: Mapping[str, Any], start: AuditRecordSpec) -> str | None:
    state: str | None = (end.get("clusters") or {}).get(_cluster(start))
    return state


def _outcome(start: AuditRecordSpec, state: State, at: datetime) -> Outcome:
    facts = start.facts
    return Outcome(str(facts.get("environment")), str(facts.get("release")), str(facts.get("version")), state, at)


def _ended(start: AuditRecordSpec, following: AuditRecord, at: datetime) -> Outcome:
    """The outcome of a deployment that another promotion has ended."""
    facts = following.spec.facts
    successor, action = str(facts.get("version")), facts.get("action")
    is_undone = action == Action.ROLLBACK and successor != start.facts.get("version")
    if not is_undone and action != Action.REMOVE:
        return replace(_outcome(start, State.REPLACED, at), successor=successor)
    is_automatic = name_in(following, facts.get("creator")) == LOCKFLIGHT
    is_emergency = (facts.get("change") or {}).get("type") == ChangeType.EMERGENCY
    removed = State.HANDED_OVER if recorded_options(facts).keep_running else State.REMOVED
    return replace(
        _outcome(start, State.ROLLED_BACK if is_undone or is_uninstall_rollback(following.spec) else removed, at),
        successor=successor if is_undone else None,
        by=None if is_automatic else facts.get("creator"),
        is_automatic=is_automatic,
        is_emergency=is_emergency and not is_back_out(following.spec),
        reason=facts.get("statedReason"),
    )
