"""When pages, commands, and messages may show the next steps of a status, instead of working them out."""

from typing import Any

from lockflight.api.next_steps import MAX_BARRED, MAX_STEPS, StepAction, StepObject
from lockflight.policy.common.steps import step
from lockflight.workflow.steps.objects import stored_steps
from tests.unit.policy import builders as b
from tests.unit.workflow.gather.installation import cases, with_status

APPROVE = step(StepAction.APPROVE, None, "approve", StepObject(kind="ChangeRequest", namespace=b.STACK, name="chg-1"))


def barring(count: int) -> Any:
    return APPROVE.with_fields(barred=tuple(f"person-{number}" for number in range(count)))


@cases(
    "steps, status, is_shown",
    {
        "there is room for one more": ([APPROVE] * (MAX_STEPS - 1), {}, True),
        "later ones may be missing": ([APPROVE] * MAX_STEPS, {}, False),
        "all who are barred are named": ([APPROVE, barring(MAX_BARRED - 1)], {}, True),
        "more may be barred": ([APPROVE, barring(MAX_BARRED)], {}, False),
        "the change was edited since": ([APPROVE], {"observed_generation": 0}, False),
        "somebody has decided since": ([APPROVE], {"observed": ()}, False),
    },
)
def test_stored_steps_are_shown_unless_they_may_be_cut_or_outdated(steps: Any, status: Any, is_shown: bool) -> None:
    assert stored_steps(with_status(b.change(), next_steps=steps, **status)) == (tuple(steps) if is_shown else None)
