"""Tells from audit records which version of each rule was in force at a time, and who had approved it."""

from collections import Counter
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from datetime import datetime
from typing import Any, Final, NamedTuple

from lockflight.api.auditrecord import AuditAction, AuditRecord
from lockflight.api.common import Meta
from lockflight.api.freezewindow import FreezeWindow, FreezeWindowSpec
from lockflight.insight.audit.population import approvers
from lockflight.insight.rules.rule import replaced_spec, without_edit
from lockflight.policy.approvals.counted import standing_approvals
from lockflight.policy.audit.events import DECISION_WORDS, Decided, Difference, RulesChanged, TookEffect
from lockflight.policy.audit.rule_edits import CHART_VALUES_KINDS, DELETED_RULE_KEY, json_differences
from lockflight.policy.calendar.windows import freeze_occurrences
from lockflight.policy.plans.values.secrecy import mask_secrets, numbered_mask
from lockflight.policy.rules.approved_versions import field_changes


def rules_on(records: Iterable[AuditRecord], instant: datetime) -> tuple[AuditRecord, ...]:
    """The version of each rule object that was in force at ``instant``, by kind, namespace and name."""
    latest = {_name_of(r): r for r in versions_that_took_effect(records, instant)}
    return tuple(r for _, r in sorted(latest.items()) if r.spec.key != DELETED_RULE_KEY)


def rules_for(records: Iterable[AuditRecord], root: str, stack: str, environment: str) -> list[AuditRecord]:
    """The rules among ``records`` that apply to an environment; empty if it is not among them."""
    versions = list(records)
    of_environment = next((r for r in versions if _name_of(r) == ("Environment", stack, environment)), None)
    if of_environment is None:
        return []
    tier = RulesChanged.of(of_environment.spec).tier
    return [
        r
        for r in versions
        if (r.spec.subject.kind != "Environment" and not RulesChanged.of(r.spec).is_personal)
        or r is of_environment
        or (r.spec.subject.namespace == root and RulesChanged.of(r.spec).tier == tier)
    ]


def _name_of(record: AuditRecord) -> tuple[str, str, str]:
    subject = record.spec.subject
    return subject.kind, subject.namespace, subject.name


def versions_that_took_effect(records: Iterable[AuditRecord], instant: datetime) -> list[AuditRecord]:
    """The records of rules until ``instant`` in their order, without the edits that were not approved by then."""
    actions = (AuditAction.RULES_CHANGED, AuditAction.TOOK_EFFECT)
    known = [r for r in records if r.spec.action in actions and r.spec.instant <= instant]
    approved = {(r.spec.subject.uid, r.spec.key) for r in known if r.spec.action is AuditAction.TOOK_EFFECT}
    return [
        r
        for r in sorted(known, key=lambda r: (r.spec.stack, r.spec.sequence))
        if r.spec.action is AuditAction.RULES_CHANGED
        and (RulesChanged.of(r.spec).stays_in_force is None or (r.spec.subject.uid, r.spec.key) in approved)
    ]


class RuleState(NamedTuple):
    """Whether a version of a rule applied."""

    text: str
    is_approved: bool = True
    """Whether it had the approvals that it needed."""
    is_over: bool = False
    """Whether it is a freeze that had ended, or was lifted."""


_IN_FORCE: Final = RuleState("in force")
_GOVERNED: Final = ("ChangeSystem", "Environment", "FreezeWindow", "ReleaseCalendar")
"""Kinds for which governance requires approvals."""


@dataclass(frozen=True, slots=True)
class RuleVersion:
    """One version of a rule object at a given time."""

    record: AuditRecord
    approvers: tuple[str, ...]
    standing: RuleState
    changes: tuple[str, ...]
    """The differences from the version that was in force before."""
    took_effect: datetime | None = None
    """For an edit that waited for its approval: when it got that."""

    @property
    def since(self) -> datetime:
        """From when this version applied."""
        return self.took_effect or self.record.spec.instant

    @property
    def name(self) -> str:
        """Kind, namespace, and name."""
        subject = self.record.spec.subject
        return f"{subject.kind} {subject.namespace}/{subject.name}"

    @property
    def generation(self) -> int | None:
        """Number of the version."""
        return RulesChanged.of(self.record.spec).generation

    @property
    def state(self) -> str:
        """Whether this version applied, in words."""
        return self.standing.text

    @property
    def is_in_force(self) -> bool:
        """Whether it had the approvals that it needed."""
        return self.standing.is_approved

    @property
    def is_over(self) -> bool:
        """Whether it is a freeze that had ended, or was lifted."""
        return self.standing.is_over

    def data(self) -> dict[str, Any]:
        """Return the approvers and the state as data, since the record itself lacks them."""
        return {"approvedBy": list(self.approvers), "state": self.state}


def rule_version(record: AuditRecord, records: Sequence[AuditRecord], instant: datetime) -> RuleVersion:
    """The version in ``record`` as of ``instant``; ``records`` are those of the stack and of the operator."""
    spec, version = record.spec, RulesChanged.of(record.spec)
    own = [each for each in records if each.spec.subject.uid == spec.subject.uid]
    edits = _unapproved_edits(version, own, instant)
    # An edit that undoes another one is the same version.
    generations = {each.generation for each in (version, *edits) if _has_same_spec(each, version)}
    digest = _digest_with_identities(version, records, instant)
    decisions = [
        each
        for each in Decided.among(own)
        if each.record.action in DECISION_WORDS
        and each.generation in generations
        and digest in (None, each.plan_digest)
        and each.record.instant <= instant
    ]
    effect = next((each for each in TookEffect.among(own) if each.record.key == spec.key), None)
    changes = tuple(
        str(change)
        for row in _differences(version, effect, own)
        for change in field_changes(row["path"], row.get("from"), row.get("to"))
    )
    state = _state(version, decisions, _required(version, records, instant))
    if state == _IN_FORCE and spec.subject.kind == "FreezeWindow":
        state = _state_of_freeze(version.spec, decisions, instant)
    if edits and (latest := edits[-1].generation) not in generations:
        state = state._replace(text=f"{state.text}; version {latest} was not approved")
    return RuleVersion(record, approvers(decisions), state, changes, effect.record.instant if effect else None)


def _has_same_spec(one: RulesChanged, other: RulesChanged) -> bool:
    """Whether two versions have the same spec. The digests decide if only one of them has its secrets masked."""
    return one.spec == other.spec or (one.digest is not None and one.digest == other.digest)


def _state_of_freeze(recorded: Mapping[str, Any], decisions: Sequence[Decided], instant: datetime) -> RuleState:
    """Whether a freeze that had its approvals still applied, or would."""
    try:
        spec = FreezeWindowSpec.model_validate(recorded, extra="ignore")
        nearest = freeze_occurrences(FreezeWindow(metadata=Meta(name="recorded", namespace=""), spec=spec)).around(
            instant
        )
    except ValueError:
        return _IN_FORCE
    if spec.train is not None and spec.lift is None:
        return RuleState(f"in force for train {spec.train.name}")
    approved = Counter(each.role for each in standing_approvals(decisions))
    needs = spec.override.approvals if spec.override else ()
    if spec.lift is not None and all(approved[need.role] >= need.count for need in needs):
        return RuleState("lifted", is_over=True)
    return _IN_FORCE if nearest.current or nearest.next else RuleState("ended", is_over=True)


def _differences(version: RulesChanged, effect: TookEffect | None, own: Sequence[AuditRecord]) -> Iterable[Difference]:
    """Return what changed since the version in force. A record's own diff may be against an edit that never was."""
    replaced = next((each for each in RulesChanged.among(own) if effect and each.generation == effect.replaces), None)
    old = replaced_spec(replaced, version, own) if replaced else without_edit(version.spec, version.diff or ())
    return json_differences(*mask_secrets([old, version.spec], numbered_mask()))


def _unapproved_edits(version: RulesChanged, own: Iterable[AuditRecord], instant: datetime) -> list[RulesChanged]:
    """Return the later edits that waited for approval while ``version`` stayed in force, oldest first."""
    edits = (each for each in RulesChanged.among(own) if each.stays_in_force and each.record.instant <= instant)
    return sorted((e for e in edits if e.stays_in_force == version.generation), key=lambda each: each.generation or 0)


def _digest_with_identities(version: RulesChanged, records: Sequence[AuditRecord], instant: datetime) -> str | None:
    """Return the digest that a baseline's approvals need if the operator's chart values, which it covers, changed."""
    in_force = rules_on((r for r in records if r.spec.subject.kind in CHART_VALUES_KINDS), instant)
    for values in RulesChanged.among(sorted(in_force, key=lambda each: -each.spec.sequence)):
        for baseline in values.baselines:
            if baseline.uid == version.record.subject.uid and baseline.generation >= (version.generation or 0):
                return baseline.plan_digest
    return None


def _state(version: RulesChanged, decisions: Sequence[Decided], needs: Mapping[str, int]) -> RuleState:
    """Whether the version was in force. New freezes are in force at once."""
    kind, new, holds_train = version.record.subject.kind, version.generation == 1, "train" in version.spec
    if kind in CHART_VALUES_KINDS and needs:
        return RuleState("in force where the baseline is approved")
    if kind not in _GOVERNED or not needs or (kind == "FreezeWindow" and (new or holds_train)):
        return _IN_FORCE
    if any(each.decision == "Rejected" for each in decisions):
        return RuleState("rejected: nothing could be promoted under it", is_approved=False)
    counts = Counter(each.role for each in standing_approvals(decisions))
    missing = [f"{count - counts[role]} of {role}" for role, count in needs.items() if counts[role] < count]
    return RuleState(f"not approved: lacked {', '.join(missing)}", is_approved=False) if missing else _IN_FORCE


def _required(version: RulesChanged, records: Iterable[AuditRecord], instant: datetime) -> dict[str, int]:
    """The approvals that rules needed at that time, by role, from the governance of baselines and environments."""
    environments = rules_on((each for each in records if each.spec.subject.kind == "Environment"), instant)
    needs: dict[str, int] = {}
    for environment in (each for each in RulesChanged.among(environments) if version.tier in (None, each.tier)):
        for need in (environment.spec.get("governance") or {}).get("approvals") or ():
            role = str(need.get("role"))
            needs[role] = max(needs.get(role, 0), int(need.get("count") or 1))
    return needs
