"""The pages of the gates have every reason that a gate gives, with the outcome it comes with, and no other."""

import ast
import inspect
import re
from collections.abc import Callable, Iterator
from types import ModuleType

import pytest

from lockflight.api import reasons
from lockflight.api.promotion import Outcome
from lockflight.policy.changes import emergency, standard
from lockflight.policy.changes import rollback_strategies as strategies
from lockflight.policy.gates import GATES, dependents_first, rejections, together, unknown, unplaced, values_order
from lockflight.policy.history import passed_environments as upstream
from lockflight.policy.history import revisions, starting_point
from lockflight.policy.plans import add_ons, adoption
from lockflight.policy.plans import building as plan
from lockflight.policy.promotions import giving_way, waves
from lockflight.policy.supply_chain import provenance as judgment
from lockflight.policy.supply_chain.reviews import claims
from lockflight.policy.targets.clusters import readiness as clusters
from lockflight.workflow.plans.adoption import read_adopted
from tests.documents import ROOT

PAGES = ROOT / "docs" / "gates"
ROW = re.compile(r"^\| `(\w+)` \| (\w+) \|", re.MULTILINE)
SAYS = {
    "passed": Outcome.PASSED,
    "waiting": Outcome.WAITING,
    "denied": Outcome.DENIED,
    "_refused": Outcome.DENIED,
    **dict.fromkeys(("_polled", "behind", "problem", "_Problem"), Outcome.WAITING),
} | dict.fromkeys(
    ("until_edited", "until_owner", "needs_normal_change", "unfit", "ImpossibleStrategy"), Outcome.WAITING
)
COMMON = {
    reasons.PASSED: Outcome.PASSED,
    reasons.BYPASSED: Outcome.PASSED,
    reasons.NOT_APPLICABLE: Outcome.NOT_APPLICABLE,
    reasons.RELEASE_MISSING: Outcome.WAITING,
    reasons.ENVIRONMENT_MISSING: Outcome.WAITING,
    reasons.PLAN_MISSING: Outcome.WAITING,
    reasons.CANNOT_EVALUATE: Outcome.WAITING,
}
ALSO = {
    reasons.ORDER: (upstream, rejections, values_order, adoption.adopted_elsewhere, starting_point.refuse_adoption),
    reasons.HOLD: (unplaced,),
    reasons.REQUIRES: (together, dependents_first),
    reasons.CONCURRENCY: (giving_way,),
    reasons.SOURCE: (claims,),
    reasons.BINDING: (
        plan,
        add_ons,
        revisions,
        clusters,
        waves,
        adoption,
        read_adopted,
        starting_point.lost_starting_point,
    ),
    reasons.PROVENANCE: (judgment,),
    reasons.CHANGE_CONTROL: (emergency,),
    reasons.CHANGE_WINDOW: (unknown,),
    reasons.TICKET: (unknown,),
    reasons.ROLLBACK_PLAN: (strategies, unknown),
    reasons.STANDARD_PATTERN: (standard,),
}
"""Modules and functions in which reasons of a gate are found besides its own."""
CHOSEN_ELSEWHERE = {
    reasons.SOAK: {("CrashingUpstream", "Waiting")},
    reasons.SOURCE: {("NotOnBranch", "Waiting"), ("TagNotConfirmed", "Waiting")},
    reasons.EVIDENCE: {("HistoryDiverged", "Waiting"), (reasons.REVIEW_MISSING, "Waiting")},
    reasons.BINDING: {(reason, "Waiting") for reason in reasons.LOST_VALUES},
    reasons.VERSION: {
        (reasons.FIX_NOT_INCLUDED, "Waiting"),
        (reasons.ROLLBACK_UNSEEN, "Waiting"),
        (reasons.FIX_UNDONE, "Passed"),
    },
    reasons.ROLLBACK_PLAN: {(reasons.FIX_NOT_INCLUDED, "Waiting")},
    reasons.CADENCE: {(reasons.POSTPONEMENT_PENDING, "Waiting"), (reasons.MOVED_TRAIN_UNKNOWN, "Waiting")},
    reasons.FREEZE: {(reasons.FREEZE_UNPLACED, "Waiting")},
    reasons.CHANGE_CONTROL: {(reasons.OTHER_CHANGE_HELD, "Waiting"), (reasons.CHANGE_DEFERRED, "Waiting")},
}
"""Reasons that are chosen before the call, so that they are not written out in it."""
WITHOUT_OUTCOME = {(reasons.SYNC_WINDOW_CLOSED, "Waiting")}
"""The table of the reasons of Argo CD and Flux has no column for the outcome, because all of them wait."""


def page(gate: str) -> set[tuple[str, str]]:
    """(reason, outcome) as the page says."""
    return set(ROW.findall((PAGES / f"{gate.lower()}.md").read_text(encoding="utf-8")))


def said(code: ModuleType | Callable[..., object]) -> Iterator[tuple[str, str]]:
    """(reason, outcome) as the code says: constants given to passed(), waiting() and denied(), and final problems."""
    names = vars(inspect.getmodule(code))
    for call in ast.walk(ast.parse(inspect.getsource(code))):
        if not isinstance(call, ast.Call) or not isinstance(call.func, ast.Name):
            continue
        outcome = SAYS.get(call.func.id)
        if call.func.id == "PlanProblem":
            outcome = Outcome.DENIED if any(given.arg == "final" for given in call.keywords) else Outcome.WAITING
        for argument in call.args if outcome else ():
            for node in ast.walk(argument):
                if isinstance(node, ast.Attribute) and isinstance(node.value, ast.Name) and node.value.id == "reasons":
                    yield getattr(reasons, node.attr), str(outcome)
                elif isinstance(node, ast.Name) and isinstance(own := names.get(node.id), reasons.Reason):
                    yield own, str(outcome)


def given(gate: str) -> set[tuple[str, str]]:
    """All possible messages of a gate, without those on the common page."""
    modules = (inspect.getmodule(GATES[gate].evaluate), *ALSO.get(gate, ()))
    return {row for module in modules if module is not None for row in said(module)} - set(COMMON.items())


@pytest.mark.parametrize("gate", GATES)
def test_the_page_has_every_reason_of_the_gate_with_its_outcome(gate: str) -> None:
    assert given(gate) - page(gate) - WITHOUT_OUTCOME == set()


@pytest.mark.parametrize("gate", GATES)
def test_the_page_has_no_reasons_that_do_not_exist(gate: str) -> None:
    known = given(gate) | set(COMMON.items())
    if gate == reasons.CHANGE_CONTROL:
        # What became of the change is looked up, not written out.
        known |= {(reasons.CHANGE_REJECTED, "Denied"), (reasons.APPROVAL_EXPIRED, "Denied")}
    assert page(gate) - known - CHOSEN_ELSEWHERE.get(gate, set()) == set()


def test_the_overview_lists_all_gates_and_common_reasons() -> None:
    text = (PAGES / "README.md").read_text(encoding="utf-8")
    assert set(ROW.findall(text)) == {(reason, outcome.value) for reason, outcome in COMMON.items()}
    assert re.findall(r"^\| \[(\w+)\]", text, re.MULTILINE) == list(GATES)


@pytest.mark.parametrize("gate", GATES)
def test_the_gate_and_its_page_point_to_each_other(gate: str) -> None:
    assert f"docs/gates/{gate.lower()}.md" in (GATES[gate].evaluate.__doc__ or "")
    assert (PAGES / f"{gate.lower()}.md").read_text(encoding="utf-8").startswith(f"# {gate}\n")
