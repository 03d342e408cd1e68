"""Builds a promotion's ``Authorization``, the record of what permitted its start, once all gates are open.

It lists the approvals that counted, the gates that an emergency skipped, the freezes that were exempted or overridden,
and the fixes that the promotion undoes. All later readers use this record, and never work that out again. "Back-out"
here means a rollback that the original change still covers.
"""

from collections.abc import Iterable, Iterator, Sequence
from datetime import datetime

from lockflight.api import reasons
from lockflight.api.authorization import Authorization, PassedFreeze
from lockflight.api.changerequest import ChangeRequest
from lockflight.api.promotion import Outcome
from lockflight.policy.approvals.counted import counted_approvals
from lockflight.policy.calendar.freeze_overrides import (
    active_freezes,
    freeze_exempts,
    freeze_override,
    freezes_for_promotion,
    promotion_target,
)
from lockflight.policy.calendar.freezes import freeze_key, freezes_for_target
from lockflight.policy.calendar.times import InvalidTime
from lockflight.policy.changes.covered_rollback import undoes_installation
from lockflight.policy.common.verdicts import NamedVerdict
from lockflight.policy.promotions.gate_input import PartialInput
from lockflight.policy.promotions.urgency import may_skip_metrics, terms_of_promotion
from lockflight.policy.releases.fixes.acceptance import all_losses


def authorization(s: PartialInput, verdicts: Sequence[NamedVerdict], now: datetime) -> Authorization:
    """Return what permits the promotion to start, given that all ``verdicts`` are open."""
    control = s.effective.spec.change_control if s.effective else None
    freezes = tuple(dict.fromkeys(_passed_freezes(s, now))) if _freezes_apply(verdicts) else ()
    undoes = all_losses(s, now) or None
    if control is None or s.change is None:
        unsigned = (
            tuple(dict.fromkeys(owed.upstream for each in verdicts for owed in each.verdict.skipped_gates)) or None
        )
        skipped = _skipped_gates(verdicts)
        permit = Authorization(approvals=(), skipped=skipped, skipped_sign_offs=unsigned)
        return permit.with_fields(freezes=freezes, undoes=undoes)
    is_back_out = any(each.verdict.reason == reasons.BACK_OUT for each in verdicts)
    if is_back_out:
        freezes = _freezes_during_back_out(s, now)
    indexes = _approvals_of_deployment(s, s.change) if is_back_out else approvals_of_change(verdicts)
    overriding = [index for freeze in freezes for index in freeze.overridden_by]
    terms = None if is_back_out else terms_of_promotion(s)
    return Authorization(
        change_type=s.change.spec.type,
        incident=s.change.spec.incident,
        back_out=True if is_back_out else None,
        undoes_installation=undoes_installation(s, now) or None,
        approvals=None if indexes is None else counted_approvals(s.change, (*indexes, *overriding)),
        conditions=tuple(condition for each in verdicts for condition in each.verdict.conditions) or None,
        skipped=_skipped_gates(verdicts),
        may_skip_metrics=True if terms is not None and may_skip_metrics(terms) else None,
    ).with_fields(freezes=freezes, undoes=undoes)


def _freezes_apply(verdicts: Sequence[NamedVerdict]) -> bool:
    return any(each.gate == reasons.FREEZE and each.verdict.outcome is Outcome.PASSED for each in verdicts)


def _skipped_gates(verdicts: Sequence[NamedVerdict]) -> tuple[str, ...]:
    return tuple(dict.fromkeys(skipped.gate for each in verdicts for skipped in each.verdict.skipped_gates))


def approvals_of_change(verdicts: Iterable[NamedVerdict]) -> tuple[int, ...]:
    """Return the indexes of the approvals that opened gate ChangeControl."""
    return next((each.verdict.approvals for each in verdicts if each.gate == reasons.CHANGE_CONTROL), ())


def _approvals_of_deployment(s: PartialInput, change: ChangeRequest) -> tuple[int, ...] | None:
    """The approvals of the deployment that a back-out reverts; None if an older operator started that."""
    environment = s.request.environment
    uses = [use for use in change.status.used_by if use.environment == environment and not use.rollback]
    return uses[-1].approvals if uses else None


def _freezes_during_back_out(s: PartialInput, now: datetime) -> tuple[PassedFreeze, ...]:
    """No freeze stops a back-out, but auditors ask which were active. An invalid calendar must not stop it either."""
    target = promotion_target(s)
    if target is None:
        return ()
    try:
        active = freezes_for_promotion(s, target, now).active
    except InvalidTime:
        active = freezes_for_target(s.objects.freezes, target, now).active
    return tuple(dict.fromkeys(PassedFreeze(freeze=freeze_key(each.freeze)) for each in active))


def _passed_freezes(s: PartialInput, now: datetime) -> Iterator[PassedFreeze]:
    for freeze in active_freezes(s, now):
        if freeze_exempts(s, freeze, now):
            yield PassedFreeze(freeze=freeze_key(freeze))
        elif (override := freeze_override(s, freeze, now)) and override.granted and override.count:
            yield PassedFreeze(freeze=freeze_key(freeze), overridden_by=override.count.counted)
