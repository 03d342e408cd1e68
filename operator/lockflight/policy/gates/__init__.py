"""Evaluates the gates, the checks that must all be open before a promotion may deploy a release to an environment.

All gates are always evaluated, so that people see everything that is missing. One that raises an exception is closed.
``s`` is the gates' input. Afterward, an approved emergency skips some closed gates, and the verdicts for the clusters
of one environment are merged.
"""

from collections.abc import Callable, Iterable, Mapping
from dataclasses import replace
from datetime import datetime
from typing import Final

from lockflight.api import reasons
from lockflight.api.common import Tier
from lockflight.api.promotion import Action
from lockflight.policy.changes.covered_rollback import back_out
from lockflight.policy.changes.owed_checks import with_owed_checks
from lockflight.policy.common.gate_steps import platform_repairs
from lockflight.policy.common.internal_errors import describe_exception
from lockflight.policy.common.verdicts import NamedVerdict, Verdict, not_applicable, waiting, without_consequences
from lockflight.policy.gates import (
    access_ladder,
    admission,
    artifacts,
    binding,
    cadence,
    change_control,
    change_window,
    concurrency,
    data_policy,
    drift,
    evidence,
    freeze,
    hold,
    order,
    provenance,
    requires,
    review_debt,
    risk,
    rollback_plan,
    rules,
    soak,
    source,
    standard_pattern,
    ticket,
    together,
    version,
)
from lockflight.policy.gates.bypass import emergency_bypass, may_skip_order
from lockflight.policy.gates.dependents_first import wait_for_dependents
from lockflight.policy.gates.gate import Gate, PromotionKind
from lockflight.policy.gates.several_clusters import merge_clusters
from lockflight.policy.gates.values_order import with_values_in_order
from lockflight.policy.promotions.gate_input import PartialInput, is_complete
from lockflight.policy.promotions.missing_objects import object_missing

GATES: Final[Mapping[str, Gate]] = {
    each.name: each
    for each in (
        binding.GATE,
        rules.GATE,
        order.GATE,
        soak.GATE,
        source.GATE,
        artifacts.GATE,
        provenance.GATE,
        evidence.GATE,
        hold.GATE,
        version.GATE,
        requires.GATE,
        cadence.GATE,
        freeze.GATE,
        change_window.GATE,
        change_control.GATE,
        ticket.GATE,
        standard_pattern.GATE,
        risk.GATE,
        rollback_plan.GATE,
        review_debt.GATE,
        data_policy.GATE,
        access_ladder.GATE,
        concurrency.GATE,
        drift.GATE,
        admission.GATE,
    )
}
"""Every gate by name, in the order in which people see them. A promotion starts only when each of them is open."""


def gates_where(has_trait: Callable[[Gate], bool]) -> tuple[str, ...]:
    """Return the names of the gates with a trait, in their order."""
    return tuple(name for name, gate in GATES.items() if has_trait(gate))


def evaluate_all(s: PartialInput, now: datetime) -> tuple[NamedVerdict, ...]:
    """Return every gate's verdict at ``now``, in display order, after applying what an emergency skips.

    A gate is open only if it is in all clusters of the environment.
    """
    verdicts = _evaluate_clusters(s, now, assume_approval=False)
    is_alone = s.objects.companions is None and s.request.action is Action.DEPLOY
    return without_consequences(verdicts if is_alone else _in_turn(s, verdicts, now))


def _in_turn(s: PartialInput, verdicts: tuple[NamedVerdict, ...], now: datetime) -> tuple[NamedVerdict, ...]:
    """Close gate Requires if the promotion could start, but must wait for its group or for other rollbacks."""
    by_gate = {each.gate: each.verdict for each in verdicts}
    try:
        waits = together.wait_for_companions(s, by_gate, now) or wait_for_dependents(s, by_gate, now)
    except Exception as error:  # noqa: BLE001 - a gate that fails is closed, whatever the cause
        waits = _internal_error(s, error)
    return tuple(replace(each, verdict=waits) if waits and each.gate == reasons.REQUIRES else each for each in verdicts)


def evaluate_as_approved(s: PartialInput, now: datetime) -> tuple[NamedVerdict, ...]:
    """Like ``evaluate_all``, but an emergency skips gates as if it were approved. Only for showing, never to decide."""
    return without_consequences(_evaluate_clusters(s, now, assume_approval=True))


def _evaluate_clusters(s: PartialInput, now: datetime, *, assume_approval: bool) -> tuple[NamedVerdict, ...]:
    if not s.other_clusters:
        return _evaluate_cluster(s, now, assume_approval=assume_approval)
    return merge_clusters(
        {
            each.environment.cluster if each.environment else "": _evaluate_cluster(
                each, now, assume_approval=assume_approval
            )
            for each in s.in_each_cluster
        }
    )


def _evaluate_cluster(s: PartialInput, now: datetime, *, assume_approval: bool) -> tuple[NamedVerdict, ...]:
    verdicts = {row.gate: row.verdict for row in evaluate(GATES, s, now)}
    bypass = emergency_bypass(s, verdicts[reasons.CHANGE_CONTROL])
    if bypass is not None:
        bypass = replace(bypass, approved=True) if assume_approval else bypass
        verdicts = bypass.apply(verdicts, GATES.values(), now, evaluate_one)
    verdicts[reasons.ORDER] = with_values_in_order(with_owed_checks(verdicts[reasons.ORDER], s), s)
    return tuple(NamedVerdict(name, verdict) for name, verdict in verdicts.items())


def may_read_secrets(s: PartialInput, now: datetime) -> bool:
    """Return whether the environment's Secrets may be read for the plan: only if Order is open or may be skipped."""
    return evaluate_one(reasons.ORDER, s, now).open or may_skip_order(s, now, evaluate_one)


def evaluate(names: Iterable[str], s: PartialInput, now: datetime) -> tuple[NamedVerdict, ...]:
    """Return the verdicts of the named gates at ``now``, without applying what an emergency skips."""
    return tuple(NamedVerdict(name, evaluate_one(name, s, now)) for name in names)


def evaluate_one(name: str, s: PartialInput, now: datetime) -> Verdict:
    """Return the verdict of one gate, without applying what an emergency skips.

    While the release or the environment is missing, every gate is closed without being asked.
    """
    try:
        if (exempt := exemption(name, s, now)) is not None:
            return not_applicable(exempt)
        if not is_complete(s):
            kind: Final = "Release" if s.release is None else "Environment"
            return object_missing(s.request, kind, s.objects.unreadable.get(kind))
        return GATES[name].evaluate(s, now)
    except Exception as error:  # noqa: BLE001 - a gate that fails is closed, whatever the cause
        return _internal_error(s, error)


def _internal_error(s: PartialInput, error: Exception) -> Verdict:
    message = f"this gate is closed because of an internal error ({describe_exception(error)})"
    return waiting(reasons.CANNOT_EVALUATE, message, platform_repairs(s.request, "report an error in Lockflight"))


_NOUNS: Final = {Action.DEPLOY: "deployment", Action.ROLLBACK: "rollback", Action.REMOVE: "removal"}


def applies(gate: str, action: Action, tier: Tier) -> bool:
    """Return whether ``gate`` applies to ``action`` in ``tier``; a rollback may still be exempt as a back-out."""
    return tier.rank >= GATES[gate].lowest_tier.rank and PromotionKind(action.value) in GATES[gate].kinds


def exemption(gate: str, s: PartialInput, now: datetime) -> str | None:
    """Return why ``gate`` does not apply to this promotion; None if it applies, or without a release or environment."""
    if s.release is None or s.effective is None:
        return None
    action, tier = s.request.action, s.effective.spec.tier
    if not applies(gate, action, tier):
        is_too_low = tier.rank < GATES[gate].lowest_tier.rank
        return f"not needed in tier {tier}" if is_too_low else f"not needed for a {_NOUNS[action]}"
    if s.adopts and not GATES[gate].guards_adoptions:
        return "not needed for an adoption, which deploys nothing"
    if PromotionKind.BACK_OUT not in GATES[gate].kinds:
        permission = back_out(s, now)
        return permission.message if permission is not None and permission.covered else None
    return None
