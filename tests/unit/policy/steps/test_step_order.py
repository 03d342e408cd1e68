"""The order in which people read next steps, and how many fit into a status."""

import pytest

from lockflight.api.next_steps import MAX_BARRED, MAX_STEPS, StepAction, StepObject
from lockflight.policy.common.steps import step
from lockflight.policy.steps.order import for_status, in_order
from tests.unit.policy.builders import NOW, hours

SOON, LATER = NOW + hours(1), NOW + hours(2)


def made(action, on="chg-1", what=None, **more):
    target = StepObject(kind="ChangeRequest", namespace="payments", name=on)
    return step(StepAction(action), None, what or action, target, **more)


@pytest.mark.parametrize(
    ("given", "expected"),
    [
        ((made("SignOff"), made("Approve")), "SignOff, Approve"),
        ((made("Wait", at=SOON), made("Approve")), "Approve, Wait"),
        ((made("Wait", at=SOON), made("Wait", "other", at=SOON)), "Wait"),
        ((made("UnderWay"), made("Approve")), "Approve, UnderWay"),
        ((made("Review", at=LATER), made("Wait", at=SOON), made("UnderWay")), "UnderWay, Wait, Review"),
        ((made("UnderWay"), made("Review", at=NOW), made("Approve", at=NOW - hours(1))), "Review, Approve, UnderWay"),
        ((made("Approve", later=True), made("Wait", at=SOON)), "Wait, later Approve"),
        ((made("Wait", at=LATER, later=True), made("Approve", by=SOON, later=True)), "later Approve, later Wait"),
        ((made("Approve"), made("Unhold")), "Unhold, Approve"),
        ((made("Unhold", later=True), made("Approve")), "Approve, later Unhold"),
        # An edit voids decisions and submissions, but only those of its own object.
        ((made("Approve"), made("Submit"), made("EditChange")), "EditChange, later Approve, later Submit"),
        ((made("Approve", "other"), made("Promote"), made("EditChange")), "Approve, Promote, EditChange"),
        # After an end, only what people still have to do elsewhere is left.
        ((made("Approve"), made("Wait"), made("Unhold"), made("End")), "End, Unhold"),
        ((made("EditChange"), made("End")), "End"),
        ((made("Review", "other"), made("End")), "End, Review"),
        ((made("End", later=True), made("Wait", later=True)), "later End, later Wait"),
        ((made("Approve", later=True), made("Approve")), "Approve"),
        ((made("Approve"), made("Approve", later=True)), "Approve"),
        ((made("Approve"), made("Approve", "other")), "Approve, Approve"),
        ((), ""),
    ],
)
def test_what_people_can_do_now_comes_first(given, expected):
    assert ", ".join(f"{'later ' * bool(each.later)}{each.what}" for each in in_order(given, NOW)) == expected


@pytest.mark.parametrize("deadlines", [(SOON, LATER), (LATER, SOON), (None, SOON), (SOON, None)])
def test_a_repeated_step_keeps_its_first_reason_and_its_earliest_deadline(deadlines):
    given = (made("Approve", why=f"reason {n}", by=by, time_zone=by and "UTC") for n, by in enumerate(deadlines))
    (only,) = in_order(given, NOW)
    assert (only.why, only.by, only.time_zone) == ("reason 0", SOON, "UTC")


def test_a_status_has_only_the_first_steps():
    steps = for_status(made("Approve", what=str(n)) for n in range(MAX_STEPS + 1))
    assert [each.what for each in steps] == [str(n) for n in range(MAX_STEPS)]
    assert steps[-1].why.endswith("(later steps that are not listed: 1)")
    assert for_status(()) is None


def test_texts_are_cut_and_commands_are_left_out_only_beyond_their_limits():
    def fitted(excess):
        sizes = {"what": 512, "why": 1024, "command": 2048, "kubectl": 4096}
        texts = {name: "x" * (size + excess) for name, size in sizes.items()}
        (only,) = for_status([made("Approve", barred=("x" * (253 + excess),) * (MAX_BARRED + excess), **texts)])
        return only

    whole, cut = fitted(0), fitted(1)
    assert (whole.what, whole.why, whole.command, whole.kubectl) == ("x" * 512, "x" * 1024, "x" * 2048, "x" * 4096)
    assert (cut.what, cut.why, cut.command, cut.kubectl) == ("x" * 511 + "…", "x" * 1023 + "…", None, None)
    assert whole.barred == cut.barred == ("x" * 253,) * MAX_BARRED
