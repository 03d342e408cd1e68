"""Changes to the guard of a namespace are recorded as unauthorized changes."""

from dataclasses import replace
from datetime import timedelta

import pytest

from lockflight.api.changerequest import ChangeRequest
from lockflight.policy.targets.access.guard import TargetNamespace, guard_settings
from lockflight.workflow.targets.access import unauthorized
from tests.workflow.world import UAT, FakeWorld

NAME = "payments-uat"
RECORD = "unauthorized-uat-payments"
LABELS = {
    "lockflight.dev/stack": "payments",
    "lockflight.dev/environment": "uat",
    "lockflight.dev/tier": "UAT",
}
WRITERS = "lockflight.dev/guard-writers"
SUPER = "user:super update deployments.apps"


@pytest.fixture
async def fake() -> FakeWorld:
    """Payments runs in uat."""
    made = FakeWorld()
    await made.environment("uat", UAT)
    await made.promote(await made.release("1.0.0"), "uat")
    await made.settle()
    await seen(made)
    return made


async def seen(fake: FakeWorld, labels: dict[str, str] = LABELS, writers: str = "", changed: str = "") -> None:
    found = TargetNamespace(NAME, labels, settings=guard_settings(labels, {WRITERS: writers}), guard_changed=changed)
    fake.cluster.namespaces[NAME] = found
    fake.process.store.put_namespace(found)
    await unauthorized.reconcile_guard_changes(fake.process.deps, NAME)
    await fake.settle()


async def findings(fake: FakeWorld) -> list[tuple[str | None, str]]:
    if fake.process.store.get(ChangeRequest, "payments", RECORD) is None:
        return []
    rows = (await fake.status("ChangeRequest", RECORD))["findings"]
    return [(row.get("changedBy"), row["what"]) for row in rows if row["object"] == f"Namespace/{NAME}"]


async def test_a_temporary_writer_is_recorded_with_the_person_who_added_it(fake: FakeWorld) -> None:
    """Also where the operator was down meanwhile: the API server keeps it on the Namespace."""
    await seen(fake, changed=f"super\t+writer={SUPER}\nsuper\t-writer={SUPER}")
    assert await findings(fake) == [("super", f"the guard was changed: now writes there: {SUPER}")]
    assert fake.cluster.namespaces[NAME].guard_changed == ""


async def test_another_namespace_for_the_tools_account_is_recorded_but_not_its_removal(fake: FakeWorld) -> None:
    for annotations in ({"lockflight.dev/tool-namespace": "mine"}, {}):
        found = TargetNamespace(NAME, LABELS, settings=guard_settings(LABELS, annotations))
        fake.process.store.put_namespace(found)
        await unauthorized.reconcile_guard_changes(fake.process.deps, NAME)
        await fake.settle()
    assert await findings(fake) == [(None, "the guard was changed: now lockflight.dev/tool-namespace=mine")]


async def test_a_change_is_recorded_once_when_another_follows_at_once(
    fake: FakeWorld, monkeypatch: pytest.MonkeyPatch
) -> None:
    added, both = f"super\t+writer={SUPER}", f"super\t+writer={SUPER}\nsuper\t-writer={SUPER}"
    forget = fake.cluster.forget_guard_changes

    async def forget_too_late(namespace: str, annotation: str) -> None:
        if annotation == added:
            fake.cluster.namespaces[NAME] = replace(fake.cluster.namespaces[NAME], guard_changed=both)
        fake.clock.advance(timedelta(seconds=2))
        await forget(namespace, annotation)

    monkeypatch.setattr(fake.cluster, "forget_guard_changes", forget_too_late)
    await seen(fake, changed=added)
    assert fake.cluster.namespaces[NAME].guard_changed == ""
    # The watch is late: it still shows the changes.
    fake.process.store.put_namespace(replace(fake.cluster.namespaces[NAME], guard_changed=both))
    await unauthorized.reconcile_guard_changes(fake.process.deps, NAME)
    assert await findings(fake) == [("super", f"the guard was changed: now writes there: {SUPER}")]


async def test_without_annotations_the_operator_compares_the_guard_itself(fake: FakeWorld) -> None:
    await seen(fake, writers=SUPER)
    await seen(fake)
    assert await findings(fake) == [(None, f"the guard was changed: now writes there: {SUPER}")]


@pytest.mark.parametrize(
    ("labels", "what"),
    [
        ({**LABELS, "lockflight.dev/guard": "Audit"}, "now lockflight.dev/guard=Audit"),
        ({}, "no longer lockflight.dev/environment=uat"),
        ({**LABELS, "lockflight.dev/tier": "Local"}, "no longer lockflight.dev/tier=UAT"),
    ],
    ids=["a guard that only reports", "bound no longer", "another tier"],
)
async def test_changed_guard_labels_are_recorded(fake: FakeWorld, labels: dict[str, str], what: str) -> None:
    await seen(fake, labels)
    ((_, said),) = await findings(fake)
    assert what in said


async def test_removing_a_writer_is_no_finding(fake: FakeWorld) -> None:
    await seen(fake, changed=f"super\t-writer={SUPER}")
    assert await findings(fake) == []
    assert fake.cluster.namespaces[NAME].guard_changed == ""


async def test_nothing_is_recorded_for_an_empty_namespace() -> None:
    fake = FakeWorld()
    await fake.environment("uat", UAT)
    await fake.settle()
    await seen(fake, changed=f"super\t+writer={SUPER}")
    assert await findings(fake) == []
    assert fake.cluster.namespaces[NAME].guard_changed == ""


async def test_a_namespace_that_left_its_stack_while_no_operator_ran_is_recorded(fake: FakeWorld) -> None:
    changed = "super\t" + "\t".join(f"-{setting}" for setting in sorted(guard_settings(LABELS, {})))
    fake.cluster.namespaces[NAME] = TargetNamespace(NAME, {}, guard_changed=changed)
    await fake.restart()
    fake.process.store.put_namespace(fake.cluster.namespaces[NAME])
    fake.process.resync()
    await fake.settle()
    assert [by for by, _ in await findings(fake)] == ["super"]
