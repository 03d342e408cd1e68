"""The reasons that keep a promotion from starting, and which of them is the only one."""

import re
from collections.abc import Mapping
from typing import Any, NamedTuple

from lockflight.policy.gates import GATES
from tests.documents import ROOT

_ROW = re.compile(r"^\| `(\w+)` \| (?!Passed \||NotApplicable \|)", re.MULTILINE)
ANY_GATE = "any gate"
_COMMON = ("ReleaseMissing", "EnvironmentMissing", "PlanMissing", "CannotEvaluate")
_ORIGINS = {
    "UpstreamNotPassed": "Order",
    "NoMatchingChange": "ChangeControl",
    "PlanMissing": "Binding",
    "ReleaseNotReady": "Binding",
}
"""Other gates only repeat these reasons."""
_WITHOUT_A_TARGET = ("CannotEvaluate", "SelfTestPending")
"""What other gates say while gate Binding gives them nothing to look at."""


class Reason(NamedTuple):
    gate: str
    name: str

    def __str__(self) -> str:
        return f"{self.name} ({self.gate})"


def all_reasons() -> set[Reason]:
    """From the pages of the gates, which tests/unit/policy/gates/test_gate_pages.py holds against the code."""
    pages = {gate: gate.lower() for gate in GATES} | {ANY_GATE: "README"}
    return {
        reason_of(gate, name)
        for gate, page in pages.items()
        for name in _ROW.findall((ROOT / "docs" / "gates" / f"{page}.md").read_text().partition("## Reasons")[2])
    }


def reason_of(gate: str, name: str) -> Reason:
    return Reason(ANY_GATE if name in _COMMON else gate, name)


def closed_in(status: Mapping[str, Any]) -> set[Reason]:
    closed = (each for each in status.get("gates", ()) if each["outcome"] in ("Waiting", "Denied"))
    return {reason_of(each["name"], each["reason"]) for each in closed}


def only_obstacle(status: Mapping[str, Any]) -> set[Reason]:
    """Empty unless the status of a promotion has exactly one. A gate that refers to another one does not count."""
    gates = [each for each in status.get("gates", ()) if not _is_echo(each)]
    obstacles = closed_in({"gates": gates})
    if any(each.gate == "Binding" for each in obstacles):
        obstacles = {each for each in obstacles if each.name not in _WITHOUT_A_TARGET}
    return obstacles if len(obstacles) == 1 else set()


def _is_echo(gate: Mapping[str, Any]) -> bool:
    origin = _ORIGINS.get(gate["reason"], gate["name"])
    return origin != gate["name"] or gate.get("message", "").endswith("see gate Order")
