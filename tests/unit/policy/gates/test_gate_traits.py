"""Which gates count where follows from the traits of each gate."""

import ast

import pytest

from lockflight.api import reasons
from lockflight.api.change_records import Bypass
from lockflight.api.reasons import Reason
from lockflight.policy.changes.debts import SETTLED_BY_REVIEW
from lockflight.policy.gates import GATES, revert_decision
from lockflight.policy.gates.forecast.forecast import TIMED
from lockflight.policy.gates.in_advance import refusals
from lockflight.policy.gates.in_advance.change_decision import ACTIVITY_GATES
from lockflight.policy.gates.in_advance.obstacles import AUTHORIZED_GATES
from tests.documents import ROOT
from tests.gates import OWN_REASONS, examples

SOURCES = ROOT / "operator" / "lockflight"
SKIPS = [each.skip for each in GATES.values() if each.skip]


def test_whatever_an_environment_may_let_emergencies_skip_belongs_to_a_gate():
    no_gates = {Bypass.SIGN_OFFS, Bypass.METRICS}
    assert {skip.owed_as for skip in SKIPS} == set(Bypass) - no_gates


@pytest.mark.parametrize(
    ("constant", "gates"),
    [
        (ACTIVITY_GATES, "Rules Hold Cadence Freeze ChangeWindow Ticket ReviewDebt"),
        (AUTHORIZED_GATES, "Rules Hold Cadence Freeze ChangeWindow Ticket"),
        (revert_decision.GATES, "Binding Rules Freeze Admission"),
        (refusals.OF_RELEASE, "Rules Order Source Evidence DataPolicy"),
        (refusals.OF_TARGET, "Version RollbackPlan"),
        (refusals.OF_CHANGE, "ChangeControl ChangeWindow Ticket"),
        (tuple(sorted(TIMED)), "Cadence ChangeWindow Freeze Order Soak"),
        (tuple(sorted(SETTLED_BY_REVIEW)), "Cadence ChangeWindow PauseBetweenClusters"),
    ],
)
def test_each_list_of_gates_has_these_in_this_order(constant, gates):
    tested_on_their_own = {each.gate for each in examples()}
    assert [each for each in constant if each not in tested_on_their_own] == gates.split()


@pytest.mark.parametrize(
    "path",
    [*sorted(SOURCES.glob("policy/steps/*.py")), SOURCES / "insight/promotions/headline.py"],
    ids=lambda path: path.stem,
)
def test_the_walk_and_the_headlines_name_no_gate_and_ask_for_none_of_their_reasons(path):
    tree = ast.parse(path.read_text())
    of_gates = {name for name, value in vars(reasons).items() if isinstance(value, Reason) or value in tuple(GATES)}
    of_gates |= dict(OWN_REASONS).keys()
    # A step's own field reason says why a release has no promotion, and shares some of its values with the gates.
    given = [node.value for node in ast.walk(tree) if isinstance(node, ast.keyword) and node.arg == "reason"]
    given += [value for node in ast.walk(tree) if isinstance(node, ast.Dict) for value in node.values]
    written = {id(part) for value in given for part in ast.walk(value)}
    used = (
        ast.unparse(node)
        for node in ast.walk(tree)
        if isinstance(getattr(node, "ctx", None), ast.Load) and id(node) not in written
    )
    modules = {node.module or "" for node in ast.walk(tree) if isinstance(node, ast.ImportFrom)}
    of_all_gates = {"lockflight.policy.gates.gate", "lockflight.policy.gates.in_advance.refusals"}
    assert {each for each in modules if each.startswith("lockflight.policy.gates.")} <= of_all_gates
    assert of_gates.intersection(name.removeprefix("reasons.") for name in used) == set()


def test_a_reason_has_one_bearing():
    found = [reason for gate in GATES.values() for reason in gate.bearings]
    assert len(found) == len(set(found))
