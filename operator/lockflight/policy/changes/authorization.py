"""States once, when all gates are open, what permits a start. Nothing else works that out again."""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from datetime import datetime
from typing import Any

from lockflight.api import reasons
from lockflight.api.authorization import Authorization, CountedApproval, PassedFreeze
from lockflight.api.changerequest import Approval, ChangeRequest
from lockflight.api.common import ChangeType
from lockflight.api.promotion import Outcome
from lockflight.policy.approvals.conditions import condition_of
from lockflight.policy.approvals.required import same_person
from lockflight.policy.audit.chain import PERSON, REPRESENTED_PERSON
from lockflight.policy.calendar.freezes import freeze_key, freezes_for_target
from lockflight.policy.calendar.times import InvalidTime
from lockflight.policy.changes.emergency import emergency_approvers, may_skip_metrics
from lockflight.policy.changes.override import (
    active_freezes,
    freeze_exempts,
    freeze_override,
    freezes_for_promotion,
    promotion_target,
)
from lockflight.policy.environments.urgency import terms_of_promotion
from lockflight.policy.snapshot import Snapshot
from lockflight.policy.terms.persons import BUILT_IN
from lockflight.policy.terms.verdicts import NamedVerdict


def authorization(s: Snapshot, verdicts: Sequence[NamedVerdict], now: datetime) -> Authorization:
    """Return what permits the promotion to start, given that all ``verdicts`` are open."""
    control = s.effective.spec.change_control if s.effective else None
    freezes = tuple(dict.fromkeys(_passed_freezes(s, now)))[:64] if _freezes_apply(verdicts) else ()
    if control is None or s.change is None:
        return Authorization(approvals=(), freezes=freezes)
    is_back_out = any(each.verdict.reason == reasons.BACK_OUT for each in verdicts)
    if is_back_out:
        freezes = _freezes_during_back_out(s, now)[:64]
    indexes = _approvals_of_deployment(s, s.change) if is_back_out else approvals_of_change(verdicts)
    overriding = [index for freeze in freezes for index in freeze.overridden_by]
    terms = None if is_back_out else terms_of_promotion(s)
    return Authorization(
        change_type=s.change.spec.type,
        incident=s.change.spec.incident,
        back_out=True if is_back_out else None,
        approvals=None if indexes is None else counted_approvals(s.change, (*indexes, *overriding)),
        conditions=tuple(condition for each in verdicts for condition in each.verdict.conditions) or None,
        freezes=freezes,
        skipped=_skipped_gates(verdicts),
        may_skip_metrics=True if terms is not None and may_skip_metrics(terms) else None,
    )


def _freezes_apply(verdicts: Sequence[NamedVerdict]) -> bool:
    return any(each.gate == reasons.FREEZE and each.verdict.outcome is Outcome.PASSED for each in verdicts)


def _skipped_gates(verdicts: Sequence[NamedVerdict]) -> tuple[str, ...]:
    return tuple(dict.fromkeys(skipped.gate for each in verdicts for skipped in each.verdict.skipped_gates))


def approvals_of_change(verdicts: Iterable[NamedVerdict]) -> tuple[int, ...]:
    """Return the indexes of the approvals that opened gate ChangeControl."""
    return next((each.verdict.approvals for each in verdicts if each.gate == reasons.CHANGE_CONTROL), ())


def counted_approvals(change: ChangeRequest, indexes: Iterable[int]) -> tuple[CountedApproval, ...]:
    """Return the approvals of the change at these indexes, oldest first."""
    entries = {index: change.status.approvals[index] for index in sorted(indexes)}
    confirmers = {
        (earlier, entry.role): _person(entry)
        for index, entry in entries.items()
        for earlier in entry.confirms or ()
        if earlier < index
    }

    def counted(index: int, entry: Approval) -> CountedApproval:
        # Whoever confirms their own condition replaces the approval that has it.
        own = (
            n for n in entry.confirms or () if 0 <= n < index and _person(change.status.approvals[n]) == _person(entry)
        )
        source = index if condition_of(entry) else next(own, index)
        condition = condition_of(change.status.approvals[source])
        return CountedApproval(
            index=index,
            role=entry.role,
            by=entry.by or "",
            on_behalf_of=entry.on_behalf_of,
            ticket=entry.ticket,
            condition=condition,
            confirmed_by=confirmers.get((source, entry.role)) if condition else None,
        )

    return tuple(counted(index, entry) for index, entry in entries.items())


def _person(entry: Approval) -> str:
    return entry.on_behalf_of or entry.by or ""


def _approvals_of_deployment(s: Snapshot, change: ChangeRequest) -> tuple[int, ...] | None:
    """The approvals of the deployment that a back-out reverts; None if an older operator started that."""
    environment = s.promotion.spec.environment_ref.name
    uses = [use for use in change.status.used_by if use.environment == environment and not use.rollback]
    return uses[-1].approvals if uses else None


def _freezes_during_back_out(s: Snapshot, now: datetime) -> tuple[PassedFreeze, ...]:
    """No freeze stops a back-out, but auditors ask which were active. An invalid calendar must not stop it either."""
    target = promotion_target(s)
    if target is None:
        return ()
    try:
        active = freezes_for_promotion(s, target, now).active
    except InvalidTime:
        active = freezes_for_target(s.freezes, target, now).active
    return tuple(dict.fromkeys(PassedFreeze(freeze=freeze_key(each.freeze)) for each in active))


def _passed_freezes(s: Snapshot, now: datetime) -> Iterator[PassedFreeze]:
    for freeze in active_freezes(s, now):
        if freeze_exempts(s, freeze, now):
            yield PassedFreeze(freeze=freeze_key(freeze))
        elif (override := freeze_override(s, freeze, now)) and override.granted and override.count:
            yield PassedFreeze(freeze=freeze_key(freeze), overridden_by=override.count.counted)


def approvals_in_status(change: ChangeRequest) -> Sequence[Mapping[str, Any]]:
    """The approvals that counted when the change was used, or else those that count now."""
    status = change.status
    sealed = {*(index for use in status.used_by for index in use.approvals or ()), *(status.counted_approvals or ())}
    if sealed:
        return [each.dump() for each in counted_approvals(change, sealed)]
    uncounted = {each.index for each in status.uncounted_approvals or ()}
    roles = {need.role for need in status.required_approvals or ()} or {entry.role for entry in status.approvals}
    entries = [{**entry.dump(), "index": index} for index, entry in enumerate(status.approvals)]
    current = {"generation": change.metadata.generation, "planDigest": status.plan_digest, "approvals": entries}
    standing = [
        each for each in standing_approvals(current) if each["index"] not in uncounted and each["role"] in roles
    ]
    # Where one board approves and ratifies, only the time tells them apart.
    started_it = emergency_approvers(change) if change.spec.type is ChangeType.EMERGENCY else None
    if not started_it:
        return standing
    return [each for each in standing if same_person(each.get("onBehalfOf") or each["by"]) in started_it]


def standing_approvals(change: Mapping[str, Any]) -> list[Mapping[str, Any]]:
    last_decisions = {(decider(entry), str(entry.get("role"))): entry for entry in change.get("approvals") or ()}
    return [
        entry
        for entry in last_decisions.values()
        if entry.get("decision") == "Approved"
        and change.get("planDigest") in (None, entry.get("planDigest"))
        and (change.get("generation") is None or entry.get("generation") in (None, change["generation"]))
    ]


def decider(entry: Mapping[str, Any]) -> str:
    """The ID of the person whose decision an entry is: as it was recorded, or else by the built-in forms of names."""
    name, fact = (entry["onBehalfOf"], REPRESENTED_PERSON) if entry.get("onBehalfOf") else (entry.get("by"), PERSON)
    identity = BUILT_IN.identify(str(name))
    return str(entry.get(fact) or (identity.id if identity.is_person else name))
