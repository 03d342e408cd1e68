"""The store of all watched objects."""

from lockflight.api.environment import Environment
from lockflight.api.promotion import HistoryEntry, Outcome, Phase, Promotion
from lockflight.policy.targets.access.guard import TargetNamespace
from lockflight.workflow.runtime.keys import Key, key_of
from lockflight.workflow.runtime.store import Store
from tests.unit.policy.builders import NOW, environment, promotion, release


def _long(phase: Phase) -> Promotion:
    made = promotion(phase=phase, gates={"Order": Outcome.PASSED}, started=NOW, deployed=NOW)
    history = (HistoryEntry(phase=phase, at=NOW),)
    return made.model_copy(update={"status": made.status.model_copy(update={"history": history})})


def test_an_object_can_be_read_by_model_and_by_key() -> None:
    store, made = Store(), release()
    assert store.put(made) is None
    assert store.get(type(made), "payments", made.metadata.name) == made
    assert store.find(key_of(made)) == made
    assert store.get(Environment, "payments", made.metadata.name) is None
    assert store.put(made) == made


def test_a_list_can_be_limited_to_a_namespace() -> None:
    store = Store()
    here, there = environment(), environment(namespace="shop")
    for obj in (here, there, release()):
        store.put(obj)
    assert list(store.list(Environment, "payments")) == [here]
    assert {e.metadata.namespace for e in store.list(Environment)} == {"payments", "shop"}
    assert list(store.list(Environment, "elsewhere")) == []
    assert dict(store.sizes()) == {"Environment": 2, "Release": 1}


def test_removing_an_object_returns_it() -> None:
    store, made = Store(), release()
    store.put(made)
    assert store.remove(key_of(made)) == made
    assert store.remove(key_of(made)) is None
    assert store.find(key_of(made)) is None


def test_the_store_can_change_while_it_is_listed() -> None:
    store = Store()
    for name in ("a", "b"):
        store.put(environment(name))
    for found in store.list(Environment):
        store.remove(key_of(found))
    assert list(store.list(Environment)) == []


def test_an_unreadable_object_is_forgotten_when_fixed_or_deleted() -> None:
    store, made = Store(), environment()
    store.unreadable_objects[key_of(made)] = "spec.tier: not a tier"
    store.put(made)
    assert store.unreadable_objects == {}
    gone = Key("FreezeWindow", "payments", "odd")
    store.unreadable_objects[gone] = "spec.start: not a time"
    store.remove(gone)
    assert store.unreadable_objects == {}


def test_large_fields_of_finished_promotions_are_dropped() -> None:
    store = Store()
    for phase, kept in ((Phase.SUCCEEDED, False), (Phase.AWAITING_SIGN_OFF, True)):
        made = _long(phase)
        store.put(made)
        found = store.get(Promotion, "payments", made.metadata.name)
        assert found is not None
        assert (bool(found.status.gates), bool(found.status.history)) == (kept, kept)
        outcome = (found.status.phase, found.status.execution, found.status.deployed_at, found.status.plan)
        assert outcome == (phase, made.status.execution, NOW, made.status.plan)


def test_namespaces_can_be_read_by_name() -> None:
    store, made = Store(), TargetNamespace("payments-production", {})
    assert store.put_namespace(made) is None
    assert store.namespaces == {"payments-production": made}
    store.remove_namespace("payments-production")
    store.remove_namespace("payments-production")
    assert store.namespaces == {}
