"""Which gates apply to which action in which tier."""

from functools import cache
from typing import Any

import pytest

from lockflight.api.changerequest import ChangePhase
from lockflight.api.common import Tier
from lockflight.api.promotion import Outcome
from lockflight.policy.gates import GATES, evaluate_one
from lockflight.policy.plans.model import HelmStatus
from lockflight.policy.promotions.gate_input import PartialInput
from lockflight.policy.promotions.observed import RelatedApplication
from tests.gates import examples, with_all_gates
from tests.unit.policy.builders import (
    FIVE,
    NOW,
    calendar,
    change,
    component,
    deployment_record,
    environment,
    promotion,
    release,
    revision,
    use,
    world,
)

EVERYTHING: dict[str, Any] = {
    "promotesFrom": ["before"],
    "soak": "24h",
    "drift": {"mode": "Detect"},
    "hold": {"reason": "triage"},
    "calendarRef": {"name": "four-weekly"},
    "changeControl": {
        "changeSystemRef": {"name": "servicenow"},
        "normal": {"approvals": [{"role": "cab", "count": 2}]},
        "standard": {"catalog": [{"role": "cab", "count": 1}]},
    },
    "entry": {
        "branches": ["main"],
        "taggedOnly": True,
        "evidence": ["unit-tests"],
        "requireWindow": True,
        "artifacts": [{"match": "*", "signers": ["ci"]}],
    },
}
"""All that an environment can ask for."""
BROUGHT = "uid-payments-2.4.0-here"
ACTIONS = {"D": "Deploy", "R": "Rollback", "B": "BackOut", "X": "Remove"}
"""BackOut is the rollback that the change which brought the running release still covers."""
EXPECTED = """
                 Local  Integration  SystemTest  UAT   Production
Binding          DRBX   DRBX         DRBX        DRBX  DRBX
Rules            DRBX   DRBX         DRBX        DRBX  DRBX
Order            ----   DRB-         DRB-        DRB-  DRB-
Soak             ----   D---         D---        D---  D---
Source           ----   D---         D---        D---  D---
Artifacts        ----   DRB-         DRB-        DRB-  DRB-
Provenance       ----   D---         D---        D---  D---
Evidence         ----   D---         D---        D---  D---
Hold             DRBX   DRBX         DRBX        DRBX  DRBX
Version          ----   D---         D---        D---  D---
Requires         ----   DRBX         DRBX        DRBX  DRBX
Cadence          ----   DR-X         DR-X        DR-X  DR-X
Freeze           ----   DR-X         DR-X        DR-X  DR-X
ChangeWindow     ----   DR-X         DR-X        DR-X  DR-X
ChangeControl    ----   DRBX         DRBX        DRBX  DRBX
Ticket           ----   DR-X         DR-X        DR-X  DR-X
StandardPattern  ----   DR-X         DR-X        DR-X  DR-X
Risk             ----   DR-X         DR-X        DR-X  DR-X
RollbackPlan     ----   DRBX         DRBX        DRBX  DRBX
ReviewDebt       ----   DR-X         DR-X        DR-X  DR-X
DataPolicy       DRB-   DRB-         DRB-        DRB-  DRB-
AccessLadder     ----   DRBX         DRBX        DRBX  DRBX
Concurrency      DRBX   DRBX         DRBX        DRBX  DRBX
Drift            ----   DRB-         DRB-        DRB-  DRB-
Admission        ----   ----         ----        DRBX  DRBX
"""
ROWS = [*EXPECTED.strip().splitlines()[1:], *(f"{each.gate} {each.applies}" for each in examples())]
TABLE = {row[0]: dict(zip(Tier, row[1:], strict=True)) for row in map(str.split, ROWS)}


@cache
def asked(tier: Tier, action: str, change_type: str) -> PartialInput:
    """A promotion to an environment with all requirements, of a release with a new component."""
    here, before = environment("here", tier.value, **with_all_gates(EVERYTHING)), environment("before", tier.value)
    goes_back = action in ("Rollback", "BackOut")
    name = "payments-2.3.1" if goes_back else "payments-2.4.0"
    wanted = release(
        name.removeprefix("payments-"),
        passed=[deployment_record("before", name), deployment_record("here", name)],
        components=[component(), component("worker")],
    )
    brought = change(
        type=change_type,
        phase=ChangePhase.REVIEW if action == "BackOut" else ChangePhase.SCHEDULED,
        used_by=[use(BROUGHT, environment="here", finished=True)] if action == "BackOut" else [],
        release_name="payments-2.4.0" if action == "BackOut" else name,
        environments=["here"],
        action="Remove" if action == "Remove" else None,
    )
    return world(
        environment=here,
        stack_environments=(*FIVE, here, before),
        promotion=promotion(to="here", release_name=name, action="Rollback" if goes_back else action),
        release=wanted,
        releases_by_name={r.metadata.name: r for r in (release(), wanted)},
        calendar=calendar(cab={"minLeadTime": {"Normal": "60d"}}),
        related_applications={"ledger": RelatedApplication("ledger", release=release())},
        changes=(brought,),
        revisions=(
            revision(1, "2.3.1", status=HelmStatus.SUPERSEDED, promotion_uid="uid-payments-2.3.1-here"),
            revision(2, "2.4.0", promotion_uid=BROUGHT),
        ),
    )


def applies(gate: str, tier: Tier, action: str) -> bool:
    """Whether the gate has anything to say, of a normal or of a standard change."""
    verdicts = [evaluate_one(gate, asked(tier, action, kind), NOW) for kind in ("Normal", "Standard")]
    return any(verdict.outcome is not Outcome.NOT_APPLICABLE for verdict in verdicts)


@pytest.mark.parametrize("gate", GATES)
def test_each_gate_applies_to_the_actions_and_tiers_of_the_table(gate: str) -> None:
    found = {
        tier: "".join(letter if applies(gate, tier, action) else "-" for letter, action in ACTIONS.items())
        for tier in Tier
    }
    assert found == TABLE[gate]
