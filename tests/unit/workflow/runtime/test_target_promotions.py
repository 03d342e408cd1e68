"""The promotions into a target: which ones count, and who has to be reconciled after a change."""

from lockflight.api.promotion import Phase
from lockflight.workflow.runtime.keys import Key, key_of
from lockflight.workflow.runtime.store import Store
from tests.unit.policy.builders import STACK, promotion, release


def test_a_promotion_that_executes_holds_its_target_although_its_release_was_deleted() -> None:
    store = Store()
    lost = [promotion(f"lost-{phase}", release_name="gone", phase=phase) for phase in Phase]
    for obj in (release("1.0.0"), *lost):
        store.put(obj)
    found = store.others_into_target(promotion("mine", release_name="payments-1.0.0"))
    assert {p.metadata.name for p in found} == {"lost-Deploying", "lost-Verifying"}


def test_a_promotion_is_reconciled_again_when_another_one_into_its_target_changes() -> None:
    store = Store()
    for obj in (release("1.0.0"), release("1.1.0"), release("1.2.0", application="ledger")):
        store.put(obj)
    mine, reader = promotion("mine", release_name="payments-1.0.0"), Key("Promotion", STACK, "mine")
    store.put(mine)
    with store.tracking_reads(reader):
        store.others_into_target(mine)
    waits = promotion("other", release_name="payments-1.1.0")
    store.put(waits)
    assert reader in store.readers(key_of(waits), None, waits)
    elsewhere = promotion("elsewhere", release_name="payments-1.1.0", to="uat")
    of_others = promotion("of-others", release_name="payments-1.2.0")
    for each in (elsewhere, of_others):
        store.put(each)
        assert reader not in store.readers(key_of(each), None, each)


def test_an_unrelated_change_leaves_the_result_as_it_is() -> None:
    store = Store()
    for obj in (release("1.0.0"), promotion("old", release_name="payments-1.0.0", phase=Phase.SUCCEEDED)):
        store.put(obj)
    mine = promotion("mine", release_name="payments-1.0.0")
    found = store.others_into_target(mine)
    store.put(promotion("elsewhere", release_name="payments-1.0.0", to="uat"))
    assert store.others_into_target(mine) is found
