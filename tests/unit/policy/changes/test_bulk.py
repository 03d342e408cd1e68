"""Bulk changes, as a whole and as seen by each stack."""

from lockflight.api import reasons
from lockflight.api.changerequest import ChangePlan, ChangeRequest, StackRelease
from lockflight.api.common import condition
from lockflight.api.promotion import Outcome
from lockflight.policy.approvals.separation_of_duties import barred_from_approving
from lockflight.policy.changes import bulk
from lockflight.policy.common.digests import change_digest
from tests.unit.policy.builders import (
    NOW,
    PLAN_DIGEST,
    ROOT,
    approval,
    change,
    digest,
    meta,
    release,
    use,
    verdict,
    world,
)

PLANS = (
    ChangePlan(environment="payments/production", digest=PLAN_DIGEST),
    ChangePlan(environment="ledger/production", digest=digest("ledger")),
)
WHOLE = change_digest(PLANS)


def made(
    *, approved: bool = True, generation: int = 1, by: tuple[str, ...] = ("alice@example", "bob@example")
) -> ChangeRequest:
    """A bulk change over two stacks, approved by two of the board."""
    rows = tuple(StackRelease(stack=name, name=f"{name}-2.4.0") for name in ("payments", "ledger"))
    one = change(approvals=[approval(who, plan_digest=WHOLE) for who in by])
    said = condition(reasons.APPROVED, approved, "Approved", "0/3 cab", generation=generation, now=NOW)
    status = one.status.model_copy(update={"plans": PLANS, "plan_digest": WHOLE, "conditions": (said,)})
    spec = one.spec.model_copy(update={"release_ref": None, "releases": rows})
    metadata = one.metadata.model_validate(meta("cve", ROOT))
    return one.model_copy(update={"metadata": metadata, "spec": spec, "status": status})


def judged(whole: ChangeRequest) -> tuple[Outcome, str]:
    mine = bulk.part_for_stack(whole, "payments")
    assert mine is not None
    found = verdict(reasons.CHANGE_CONTROL, world(changes=(mine,), bulk_change=whole))
    return found.outcome, found.reason


def test_a_bulk_change_has_a_target_for_each_stack_and_environment() -> None:
    assert bulk.with_all_targets(made()).spec.environments == ("payments/production", "ledger/production")
    assert bulk.with_all_targets(change()) == change()


def test_the_part_for_a_stack_has_plain_names_and_the_uid_of_the_bulk_change() -> None:
    whole = made()
    uses = (use("a", environment="ledger/production"), use("b", environment="payments/production"))
    whole = whole.model_copy(update={"status": whole.status.model_copy(update={"used_by": uses})})
    mine = bulk.part_for_stack(whole, "ledger")
    assert mine is not None
    assert mine.spec.release == "ledger-2.4.0"
    assert [(plan.environment, plan.digest) for plan in mine.status.plans] == [("production", digest("ledger"))]
    assert [(row.environment, row.promotion_uid) for row in mine.status.used_by] == [("production", "a")]
    assert (mine.metadata, mine.status.plan_digest) == (whole.metadata, WHOLE)
    assert bulk.part_for_stack(whole, "fx") is None
    assert bulk.part_for_stack(change(), "fx") == change()


def test_the_approvals_of_a_bulk_change_count_in_each_stack() -> None:
    assert judged(made()) == (Outcome.PASSED, reasons.PASSED)
    assert judged(made(by=("alice@example",)))[1] == reasons.APPROVALS_MISSING
    assert judged(made(by=("alice@example", "ann@example")))[1] == reasons.APPROVALS_MISSING


def test_a_bulk_change_must_be_approved_for_all_stacks() -> None:
    assert judged(made(approved=False))[1] == reasons.APPROVALS_MISSING
    # A word about another generation says nothing.
    assert judged(made(generation=2))[1] == reasons.APPROVALS_MISSING


def test_a_changed_plan_in_one_stack_voids_the_approvals_in_all() -> None:
    whole = made()
    other = (PLANS[0], PLANS[1].model_copy(update={"digest": digest("other")}))
    whole = whole.model_copy(update={"status": whole.status.model_copy(update={"plans": other})})
    assert judged(whole)[1] == reasons.PLAN_CHANGED


def test_a_part_without_its_bulk_change_permits_nothing() -> None:
    mine = bulk.part_for_stack(made(), "payments")
    assert mine is not None
    assert verdict(reasons.CHANGE_CONTROL, world(changes=(mine,))).reason == reasons.PLAN_CHANGED


def test_authors_of_any_of_the_releases_cannot_approve() -> None:
    other = release(source={"authors": ["Lea <lea@example>"]}, creator="robot-2")
    barred = barred_from_approving(made(), bulk.combined_release(made(), [release(), other]))
    assert {"ann@example", "lea@example", "robot-2", "ci-robot@example"} <= barred.keys()


def test_a_promotion_refers_to_a_bulk_change_with_its_namespace() -> None:
    assert bulk.change_name_in_stack(made(), "payments") == f"{ROOT}/cve"
    assert bulk.change_name_in_stack(change(), "payments") == "chg-1042"
