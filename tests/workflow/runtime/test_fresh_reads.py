"""Before a start, the gates decide on what the API server has just returned, however far the watches are behind."""

from collections.abc import Iterator
from contextvars import ContextVar
from dataclasses import dataclass, field
from typing import Any

import pytest

from lockflight.workflow.gates import confirm
from lockflight.workflow.promotions import reconcile
from lockflight.workflow.runtime.keys import Index, Key, Reads
from tests.workflow import test_standard as standard
from tests.workflow.world import INTEGRATION, UAT, FakeWorld

NOT_CONFIRMED = {
    # The labels of other namespaces than the target, and whether a rule of the confirmed kinds does not parse.
    "Namespace",
    "namespaces of a stack",
    "objects that do not parse",
    # They are dropped from the input unless somebody has decided for another person, and then they are confirmed.
    "Delegation",
}
"""Have gates/confirm.py confirm a new input of a gate, instead of adding it here."""


def kind_in(index: Index | str) -> str:
    """Each index is described by a text that begins with what it lists."""
    kinds = {"promotions": "Promotion", "rollbacks": "Promotion", "releases": "Release", "applications": "Release"}
    kinds |= dict.fromkeys(("changes", "bulk", "open"), "ChangeRequest")
    return kinds.get(index.split()[0], index)


@dataclass
class _Gathering:
    """One fresh read of the gates' input, up to its decision."""

    confirmed: set[tuple[str, str]] = field(default_factory=set)
    from_store: list[Any] = field(default_factory=list)

    def not_confirmed(self) -> Iterator[str]:
        for topic in self.from_store:
            place = (topic.kind, topic.namespace) if isinstance(topic, Key) else (kind_in(topic[0]), topic[1])
            if place not in self.confirmed:
                yield place[0]


@pytest.fixture
def gatherings(monkeypatch: pytest.MonkeyPatch) -> list[_Gathering]:
    """Notes what the API server confirms, and what is looked up in the store, from each fresh read to its decision."""
    current, decided = ContextVar[_Gathering | None]("gathering", default=None), list[_Gathering]()
    decide, evaluate, note, listing = (
        reconcile._decide_from_fresh_reads,
        reconcile._evaluate,
        Reads.note,
        confirm._confirm,
    )

    async def deciding(*arguments, **named):
        with current.set(_Gathering()):
            return await decide(*arguments, **named)

    def confirming(deps, listed):
        if (gathering := current.get()) is not None:
            gathering.confirmed.add((listed.kind.__name__, listed.namespace))
        return listing(deps, listed)

    def evaluated(*arguments):
        result = evaluate(*arguments)
        if (gathering := current.get()) is not None:
            decided.append(gathering)
            current.set(None)
        return result

    def noted(self, *topics):
        if (gathering := current.get()) is not None:
            gathering.from_store += topics
        note(self, *topics)

    monkeypatch.setattr(reconcile, "_decide_from_fresh_reads", deciding)
    monkeypatch.setattr(confirm, "_confirm", confirming)
    monkeypatch.setattr(reconcile, "_evaluate", evaluated)
    monkeypatch.setattr(Reads, "note", noted)
    return decided


async def test_a_start_looks_up_only_what_was_confirmed(fake: FakeWorld, gatherings: list[_Gathering]) -> None:
    await fake.environment("integration", INTEGRATION)
    await fake.environment("uat", UAT | {"promotesFrom": ["integration"], "exit": {"signOffs": [{"role": "business"}]}})
    await fake.environment("production", standard.CONTROLLED | {"promotesFrom": ["uat"]})
    await fake.create(
        "StandardChange",
        "patch",
        {"title": "Patch", "pattern": standard.PATTERN, "securityImpact": "none", "validUntil": "2099-12-31"},
    )
    await fake.settle()
    await standard.approve(fake)

    async def promoted(release: str, environment: str, **spec: Any) -> str:
        promotion = await fake.promote(release, environment, **spec)
        await fake.settle()
        return promotion

    async def tested(version: str) -> str:
        release = await fake.release(version)
        await promoted(release, "integration")
        await fake.sign_off(await promoted(release, "uat"), "bea")
        return release

    first = await tested("1.0.0")
    await fake.change("normal", first)
    promotions = [await promoted(first, "production")]
    await fake.approve("normal")
    await fake.settle()
    second = await tested("1.0.1")
    await fake.change("standard", second, "HelmRollback", type="Standard", standardChangeRef={"name": "patch"})
    promotions.append(await promoted(second, "production"))
    promotions.append(await promoted(first, "production", name="back", action="Rollback"))
    promotions.append(await promoted(second, "integration", name="away", action="Remove"))

    assert [await fake.phase(each) for each in promotions] == ["Succeeded"] * 4
    assert len(gatherings) >= 8
    assert {name for each in gatherings for name in each.not_confirmed()} == NOT_CONFIRMED


@pytest.mark.parametrize("is_raised", [True, False])
async def test_a_start_gives_way_to_an_emergency_that_no_watch_has_reported(fake: FakeWorld, is_raised: bool) -> None:
    await fake.environment("integration", INTEGRATION)
    await fake.environment("production", standard.CONTROLLED | {"promotesFrom": ["integration"]})
    planned, fix = await fake.release("1.0.0"), await fake.release("1.0.1")
    await fake.promote(planned, "integration")
    await fake.settle()
    await fake.change("normal", planned)
    promotion = await fake.promote(planned, "production")
    await fake.settle()
    await fake.approve("normal")
    await fake.watch()

    if is_raised:
        incident = {"id": "INC-1", "severity": "Sev1", "openedAt": fake.clock.now().isoformat()}
        await fake.change("urgent", fix, type="Emergency", incident=incident)
    await fake.process.settle()

    assert await fake.phase(promotion) == ("Waiting" if is_raised else "Succeeded")
