"""Each reason of a PlanProblem has a step, and only a fault of the release asks for another version."""

import ast
from collections.abc import Iterator

import pytest

from lockflight.api import reasons
from lockflight.api.next_steps import PLATFORM_TEAM, StepAction
from lockflight.policy.gates.plan_problems import STEPS
from lockflight.policy.plans.model import Advice, PlanProblem
from tests.documents import ROOT
from tests.unit.policy.builders import verdict, world

MAKERS = ("PlanProblem", "PlanProblem.advising", "ChartError", "ValuesSourceError", "FlawedSetting")
CHOSEN_BEFORE_THE_CALL = {
    "adapters/chart_downloads.py": {reasons.REGISTRY_REFUSED, reasons.REGISTRY_UNREACHABLE},
    "operations/plans/preview_ports.py": set(),
    "policy/plans/values/merging.py": set(),
    "policy/targets/deployers/argocd.py": {reasons.DESTINATION_UNKNOWN, reasons.DESTINATION_UNREACHABLE},
    "workflow/gates/gatherer.py": {reasons.CLUSTER_NOT_READY, reasons.HELM_STORAGE_UNREADABLE},
}
"""By file: the reasons of the calls that take theirs from a variable."""
WITHOUT_AN_ENTRY = {
    reasons.RELEASE_NOT_READY,
    reasons.ALREADY_MANAGED,
    reasons.SELF_HEALING_OFF,
    reasons.SYNC_WINDOW_CLOSED,
}
"""The first has the step for the release's own reason, the second is gate Order's, and the others only warn."""


def reasons_in_the_source() -> Iterator[str]:
    package = ROOT / "operator" / "lockflight"
    for path in package.rglob("*.py"):
        text = path.read_text(encoding="utf-8")
        if not any(f"{maker}(" in text for maker in MAKERS):
            continue
        for call in ast.walk(ast.parse(text)):
            if not isinstance(call, ast.Call) or (maker := ast.unparse(call.func)) not in MAKERS:
                continue
            reason = ast.unparse(call.args[maker == "FlawedSetting"])
            if reason.startswith("reasons."):
                yield getattr(reasons, reason.removeprefix("reasons."))
            elif not reason.endswith(".reason"):
                yield from CHOSEN_BEFORE_THE_CALL[path.relative_to(package).as_posix()]


def test_each_reason_has_a_step_and_each_step_a_reason() -> None:
    assert set(STEPS) == {*reasons_in_the_source(), reasons.CACHE_FULL} - WITHOUT_AN_ENTRY


@pytest.mark.parametrize("final", [False, True])
@pytest.mark.parametrize("reason", STEPS)
def test_the_step_has_no_places_left(reason: str, *, final: bool) -> None:
    found = verdict(reasons.BINDING, world(plan=PlanProblem(reason, "so", final)))
    assert found.reason == reason
    assert "{" not in f"{found.steps[0].what} {found.steps[0].command}"


@pytest.mark.parametrize(
    ("reason", "final", "actions"),
    [
        (reasons.VALUES_MISSING, False, [StepAction.REPAIR]),
        (reasons.VALUES_TOO_LARGE, False, [StepAction.REPAIR]),
        (reasons.VALUES_TOO_LARGE, True, [StepAction.END]),
        (reasons.DIGEST_MISMATCH, False, [StepAction.UNDER_WAY]),
        (reasons.DIGEST_MISMATCH, True, [StepAction.END]),
        (reasons.REGISTRY_UNREACHABLE, False, [StepAction.UNDER_WAY]),
        (reasons.CHART_NOT_FOUND, True, [StepAction.REPAIR, StepAction.PROMOTE]),
    ],
)
def test_only_a_fault_of_the_release_ends_it(reason: str, *, final: bool, actions: list[StepAction]) -> None:
    found = verdict(reasons.BINDING, world(plan=PlanProblem(reason, "so", final)))
    assert [each.action for each in found.steps] == actions


def test_the_advice_of_a_problem_is_the_step_and_leaves_the_message() -> None:
    problem = PlanProblem.advising(
        reasons.TOOL_SUSPENDED, "it is off", Advice(PLATFORM_TEAM, "resume it", "flux resume")
    )
    found = verdict(reasons.BINDING, world(tool_problem=problem))
    assert problem.message == "it is off; the platform team has to resume it: flux resume"
    assert (found.message, found.with_command) == ("it is off", "it is off; resume it: flux resume")
