"""For the gates that judge a change, while there is none, or only one that gate ChangeControl refuses."""

from lockflight.api import reasons
from lockflight.policy.snapshot import GateInput
from lockflight.policy.terms.gate_steps import raise_change
from lockflight.policy.terms.verdicts import Verdict, waiting


def no_change_yet(inputs: GateInput, problem: str) -> Verdict:
    """The gate cannot judge anything before there is a change."""
    raising = raise_change(inputs.request, inputs.release.spec.application)
    closed = waiting(reasons.NO_MATCHING_CHANGE, f"{problem}: see gate ChangeControl", raising)
    return closed.consequence_of(reasons.CHANGE_CONTROL)


def unless_for_another_release(verdict: Verdict, inputs: GateInput) -> Verdict:
    """Nobody has to correct the change of another release, such as one that no longer covers its rollback."""
    change = inputs.change
    if verdict.open or change is None or change.spec.release in ("", inputs.release.metadata.name):
        return verdict
    return verdict.consequence_of(*verdict.follows_from, reasons.CHANGE_CONTROL)
