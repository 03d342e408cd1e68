"""Decides which closed gates an approved emergency change skips, and what it then owes.

For example, a fix during an incident may go to production without its soak time. The gate is shown as Bypassed, and
becomes a "debt" that has to be made up for later. The environment's emergency "terms" say what may be skipped. To skip
gate Order, the release must still have passed a shorter path of environments.

A test environment without change control lets an emergency for production skip only sign-offs. The release's record of
passing keeps those, so that each later environment asks for them again. In production, the emergency then owes them.
"""

from collections.abc import Callable, Collection, Iterator, Mapping
from dataclasses import dataclass, replace
from datetime import datetime

from lockflight.api import reasons
from lockflight.api.change_records import Bypass
from lockflight.api.changerequest import ChangeRequest
from lockflight.api.common import Tier
from lockflight.api.environment import Require
from lockflight.api.next_steps import NextStep
from lockflight.api.promotion import Outcome
from lockflight.policy.approvals.decision_steps import approval_step
from lockflight.policy.changes.emergency import may_skip_environment
from lockflight.policy.common.steps import under_way
from lockflight.policy.common.verdicts import SkippedGate, Verdict, waiting
from lockflight.policy.gates.gate import Gate
from lockflight.policy.history.passed_environments import check_environment, find_deployment_record, skipped_sign_offs
from lockflight.policy.promotions.gate_input import (
    EffectiveEnvironment,
    GateInput,
    PartialInput,
    is_complete,
    with_owed,
)
from lockflight.policy.releases.routes.automatic import leading_to
from lockflight.policy.releases.routes.route import emergencies_ahead
from lockflight.policy.rules.tightening import EmergencyTerms, emergency_terms
from lockflight.policy.supply_chain.reviews.judgment import replaced_commits, reviews_of
from lockflight.policy.supply_chain.scans.judgment import unscanned_images

Judge = Callable[[str, PartialInput, datetime], Verdict]
"""Evaluates a gate by its name. It is passed in, because the module that has all gates imports this one."""


@dataclass(frozen=True, slots=True)
class EmergencyBypass:
    """What an emergency skips. Until it is ``approved``, the gates to skip stay closed."""

    gate_input: PartialInput
    change: ChangeRequest
    terms: EmergencyTerms
    approved: bool

    def apply(
        self, verdicts: Mapping[str, Verdict], gates: Collection[Gate], now: datetime, evaluate_one: Judge
    ) -> dict[str, Verdict]:
        """Return the verdicts, with the gates that this emergency skips."""
        result, s = dict(verdicts), self.gate_input
        shortcut = _shorter_path(s, self.terms) if result[reasons.ORDER].reason == reasons.UPSTREAM_NOT_PASSED else None
        if shortcut is not None and evaluate_one(reasons.ORDER, shortcut[0], now).open:
            s, owes = shortcut
            result[reasons.ORDER] = self._skipped(result[reasons.ORDER], owes)
            # Images and soak time are compared with the environments that the release did pass.
            result |= {gate.name: evaluate_one(gate.name, s, now) for gate in gates if gate.compares_with_upstream}
        for gate, skip in ((each.name, each.skip) for each in gates if each.skip is not None):
            verdict = result[gate]
            if skip.owed_as in self.terms.bypass and not verdict.open and verdict.reason in skip.reasons:
                images = unscanned_images(s, now) if gate == reasons.EVIDENCE else None
                commits = _unproven_since(s, gate)
                owed = SkippedGate(skip.owed_as.value, verdict.message, replaced_commits=commits, images=images)
                owed = replace(owed, evidence=verdict.evidence)
                result[gate] = self._skipped(verdict, (owed,))
        return result

    def _skipped(self, verdict: Verdict, owes: tuple[SkippedGate, ...]) -> Verdict:
        name, incident = self.change.metadata.name, self.change.spec.incident
        if not self.approved:
            s = self.gate_input
            is_controlled = s.effective is not None and s.effective.spec.change_control is not None
            see = "gate ChangeControl" if is_controlled else f"lockflight -n {s.stack} why {name}"
            message = f"{verdict.message}; emergency {name} skips this gate once it is approved: see {see}"
            # Waiting, not Denied, because a denial would end the promotion.
            closed = waiting(verdict.reason, message, *self._steps_to_approve(), retry_at=verdict.retry_at)
            return replace(closed, evidence=verdict.evidence, is_skipped_once_approved=True).behind(self.change)
        message = (
            f"skipped by emergency {name} ({incident.id if incident else ''}), to be made up for: {verdict.message}"
        )
        return Verdict(Outcome.PASSED, reasons.BYPASSED, message, skipped_gates=owes)

    def _steps_to_approve(self) -> list[NextStep]:
        change = self.change
        needs = change.status.roles_asked if change.status.plan_digest is not None else self.terms.approvals
        approvals = [approval_step(change, need.role, need.count) for need in needs]
        return approvals or [under_way(f"the operator to count the approvals of change {change.metadata.name}", change)]


def _unproven_since(s: PartialInput, gate: str) -> tuple[str, ...] | None:
    """If reviews of pull requests are skipped, return the commits that run now, from which they are owed.

    These have to be stored, because after the deployment, the emergency's own commit runs.
    """
    lacks_reviews = gate == reasons.EVIDENCE and any(each.has_open_gap or each.unreviewed for each in reviews_of(s))
    return replaced_commits(s) if lacks_reviews or gate == reasons.SOURCE else None


def emergency_bypass(s: PartialInput, change_control: Verdict) -> EmergencyBypass | None:
    """Return what the promotion's emergency skips, or None. ``change_control`` is the verdict of that gate."""
    if s.effective is not None and s.effective.spec.change_control is None:
        return _on_the_way_to_production(s)
    change, rule = s.change, _own_terms(s)
    if change is None or rule is None or s.release is None:
        return None
    if change_control.outcome in (Outcome.DENIED, Outcome.NOT_APPLICABLE):
        return None
    if change_control.reason == reasons.BACK_OUT:
        # The original change already permits this rollback.
        return None
    return EmergencyBypass(s, change, rule, approved=change_control.outcome is Outcome.PASSED)


def _own_terms(s: PartialInput) -> EmergencyTerms | None:
    """The environment's terms for the promotion's change; None unless that is an emergency which it accepts."""
    is_emergency = s.change is not None and s.change.is_emergency
    return emergency_terms(s.effective.spec.change_control) if is_emergency and s.effective is not None else None


def _on_the_way_to_production(s: PartialInput) -> EmergencyBypass | None:
    """What an emergency for production skips in an earlier environment that has no change control of its own."""
    if s.effective is None or s.effective.spec.change_control is not None:
        return None
    found = (
        EmergencyBypass(s, change, replace(terms, bypass=frozenset({Bypass.SIGN_OFFS})), is_approved)
        for change, production, is_approved in emergencies_ahead(s)
        if (terms := _terms_with_sign_offs(production)) is not None
    )
    return max(found, key=lambda each: each.approved, default=None)


def _terms_with_sign_offs(environment: EffectiveEnvironment) -> EmergencyTerms | None:
    terms = emergency_terms(environment.spec.change_control)
    return terms if terms is not None and Bypass.SIGN_OFFS in terms.bypass else None


@dataclass(frozen=True, slots=True)
class EarlierSignOffs:
    """Sign-offs that a test environment asks for, and that the rules of a production after it let an emergency skip."""

    production: EffectiveEnvironment
    entered: EffectiveEnvironment
    given_in: tuple[str, ...]
    stop_emergency: bool
    """Whether an emergency has to pass ``entered``, whose own change control does not let it skip them."""


def earlier_sign_offs(environments: Mapping[str, EffectiveEnvironment]) -> Iterator[EarlierSignOffs]:
    """Yield the sign-offs in a stack's test environments that an emergency for production may skip."""
    signing = {name for name, each in environments.items() if each.spec.exit and each.spec.exit.sign_offs}
    for production in (each for each in environments.values() if each.spec.tier is Tier.PRODUCTION):
        if (terms := _terms_with_sign_offs(production)) is None:
            continue
        for entered in leading_to(production, environments).values():
            given_in = tuple(name for name in entered.promotes_from if name in signing)
            if given_in and entered.spec.tier is not Tier.PRODUCTION:
                insists = entered.spec.change_control is not None and _terms_with_sign_offs(entered) is None
                yield EarlierSignOffs(
                    production, entered, given_in, insists and not may_skip_environment(terms, entered)
                )


def skips(s: PartialInput, gate: Gate, verdict: Verdict) -> bool:
    """Return whether the change is an emergency that skips this closed gate once it is approved."""
    rule, skip = _own_terms(s), gate.skip
    return rule is not None and skip is not None and skip.owed_as in rule.bypass and verdict.reason in skip.reasons


def may_skip_order(s: PartialInput, now: datetime, evaluate_one: Judge) -> bool:
    """Return whether the promotion's emergency, approved or not, may skip the environments that are missing."""
    rule = ahead.terms if (ahead := _on_the_way_to_production(s)) is not None else _own_terms(s)
    shortcut = _shorter_path(s, rule) if rule is not None else None
    return shortcut is not None and evaluate_one(reasons.ORDER, shortcut[0], now).open


@dataclass(frozen=True, slots=True)
class _UpstreamProof:
    """Environments that the release passed, and the debts for those that are skipped."""

    environments: tuple[str, ...]
    debts: tuple[SkippedGate, ...] = ()


def _shorter_path(s: PartialInput, rule: EmergencyTerms) -> tuple[PartialInput, tuple[SkippedGate, ...]] | None:
    """Return an input that requires only environments that were passed, and the debts; None if not allowed."""
    if not is_complete(s):
        return None
    effective = s.effective
    unsigned = frozenset(s.objects.upstream) if Bypass.SIGN_OFFS in rule.bypass else frozenset()
    inputs = with_owed(s, sign_offs=unsigned)
    proof = _proof_before(inputs, effective, rule, frozenset({effective.name}))
    if proof is None or not proof.debts:
        return None
    shortened = replace(
        effective,
        promotes_from=proof.environments,
        spec=effective.spec.with_fields(require=Require.ALL),
    )
    owed = frozenset(row.upstream for row in proof.debts if row.gate == Bypass.SIGN_OFFS)
    return with_owed(replace(s, effective=shortened), sign_offs=owed), proof.debts


def _proof_before(
    inputs: GateInput, effective: EffectiveEnvironment, rule: EmergencyTerms, visited: frozenset[str]
) -> _UpstreamProof | None:
    """Return the proof for everything upstream of ``effective``; ``visited`` stops at cycles."""
    candidates = [
        _proof_of(inputs, name, rule, visited | {name}) for name in effective.promotes_from if name not in visited
    ]
    proofs = [proof for proof in candidates if proof is not None]
    if effective.spec.require is Require.ANY:
        return min(proofs, key=lambda proof: len(proof.debts), default=None)
    if not proofs or len(proofs) < len(effective.promotes_from):
        return None
    return _UpstreamProof(
        tuple(dict.fromkeys(name for proof in proofs for name in proof.environments)),
        tuple(dict.fromkeys(row for proof in proofs for row in proof.debts)),
    )


def _proof_of(inputs: GateInput, name: str, rule: EmergencyTerms, visited: frozenset[str]) -> _UpstreamProof | None:
    """Return the proof for one environment, or for those before it if the emergency may skip it."""
    verdict = check_environment(inputs, name)
    if verdict.open:
        release = inputs.release.metadata.name
        deployment_records = filter(
            None, (find_deployment_record(inputs, each) for each in (name, *skipped_sign_offs(inputs, name)))
        )
        debts = (
            SkippedGate(Bypass.SIGN_OFFS, f"{release} is not signed off in {each.name} yet", each.name)
            for each in deployment_records
            if each.signed_off_at is None
        )
        return _UpstreamProof((name,), tuple(debts))
    environment = inputs.objects.upstream.get(name)
    if (
        verdict.reason != reasons.UPSTREAM_NOT_PASSED
        or environment is None
        or not may_skip_environment(rule, environment)
    ):
        return None
    proof = _proof_before(inputs, environment, rule, visited)
    return replace(proof, debts=(SkippedGate(Bypass.ORDER, verdict.message, name), *proof.debts)) if proof else None
