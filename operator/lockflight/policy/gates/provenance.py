"""Gate Provenance: trusted signers vouch for every chart and image of the plan, and for its commit.

The "plan" is what the release renders to in this environment. policy/supply_chain/provenance.py judges the signatures
and attestations against the environment's rules, and this file joins the results into one verdict. An emergency may
skip a missing signature, and ``evaluate_debt`` later checks whether it was added.
"""

from collections.abc import Iterable, Sequence
from dataclasses import replace
from datetime import datetime
from typing import Final

from lockflight.api import reasons
from lockflight.api.artifacts import Artifact, CheckedArtifact
from lockflight.api.change_records import Bypass
from lockflight.api.common import abridged
from lockflight.api.promotion import Outcome
from lockflight.policy.common.verdicts import RECHECK_INTERVAL, Verdict, not_applicable, passed
from lockflight.policy.gates.gate import ONLY_DEPLOY, Bearing, Gate, Skip
from lockflight.policy.gates.unknown import plan_missing
from lockflight.policy.plans.model import Plan
from lockflight.policy.promotions.gate_input import GateInput
from lockflight.policy.releases.build_steps import (
    with_steps_of,
)
from lockflight.policy.supply_chain.artifacts.listing import artifacts_of_promotions, plan_artifacts, started_here
from lockflight.policy.supply_chain.artifacts.rules import artifact_rules
from lockflight.policy.supply_chain.provenance import judge_artifacts, worst_first

_NO_RULES: Final = "this environment requires no signatures on charts and images"
_MAX_SHOWN: Final = 5


def evaluate(inputs: GateInput, now: datetime) -> Verdict:
    """See docs/gates/provenance.md."""
    plan = inputs.observed.plan
    if not artifact_rules(inputs.effective):
        return not_applicable(_NO_RULES)
    if not isinstance(plan, Plan):
        return plan_missing(inputs)
    return _check(inputs, plan_artifacts(inputs.release, plan), now)


def evaluate_debt(inputs: GateInput, now: datetime) -> Verdict:
    """Return the verdict on what an emergency has deployed; closed while that is not known for all clusters."""
    promotions = started_here(inputs)
    deployed = artifacts_of_promotions(promotions)
    is_under_way = any(wave.state == "Pending" for each in promotions for wave in each.status.waves)
    if not deployed or is_under_way:
        return plan_missing(inputs, "it is not known what was deployed")
    return _check(inputs, deployed, now) if artifact_rules(inputs.effective) else not_applicable(_NO_RULES)


def _check(inputs: GateInput, artifacts: Iterable[Artifact], now: datetime) -> Verdict:
    judgments = judge_artifacts(inputs, artifacts, now)
    problems = worst_first(problem for each in judgments for problem in each.problems)
    if not problems:
        return passed(_describe([each.checked for each in judgments]))
    worst, message = problems[0], abridged((each.message for each in problems), _MAX_SHOWN, "; ")
    # No event announces a new signature.
    retry_at = None if worst.outcome is Outcome.DENIED else now + RECHECK_INTERVAL
    return with_steps_of(replace(worst, message=message, retry_at=retry_at), problems)


def _describe(artifacts: Sequence[CheckedArtifact]) -> str:
    signers = sorted({signature.signer or "" for each in artifacts for signature in each.signatures})
    charts = sum(each.kind == "Chart" for each in artifacts)
    parts = [f"{charts} chart(s) and {len(artifacts) - charts} image(s) signed by {', '.join(signers)}"]
    for commit, built_for in dict.fromkeys((each.commit, each.built_for) for each in artifacts if each.commit):
        count = sum(each.commit == commit for each in artifacts)
        parts.append(f"{count} built from {commit[:12]}" + (f", as in {built_for}" if built_for else ""))
    return "; ".join(parts)


GATE: Final = Gate(
    reasons.PROVENANCE,
    evaluate,
    bearings=dict.fromkeys((reasons.PROVENANCE_MISMATCH, reasons.ARTIFACT_NOT_PINNED), Bearing.ENDS_RELEASE),
    kinds=ONLY_DEPLOY,
    guards_adoptions=False,
    skip=Skip(
        owed_as=Bypass.PROVENANCE,
        reasons=frozenset(
            {
                reasons.PROVENANCE_MISSING,
                reasons.SBOM_MISSING,
                reasons.SIGNATURE_MISSING,
                reasons.SIGNATURES_UNREADABLE,
            }
        ),
    ),
)
