"""No two promotions wait for each other, whatever their ranks, requirements, and groups."""

import random
from dataclasses import replace
from graphlib import TopologicalSorter
from itertools import permutations, product
from typing import Any

import pytest

from lockflight.api import reasons
from lockflight.api.promotion import Outcome, Promotion
from lockflight.api.release import Release
from lockflight.policy.common.request import Request
from lockflight.policy.gates import GATES
from lockflight.policy.promotions.giving_way import incidents_ahead
from lockflight.policy.promotions.incidents import OpenIncident, Planned, Work, needed_work
from lockflight.policy.promotions.queue import promotion_ahead
from lockflight.policy.releases.dependents import Dependent
from lockflight.policy.releases.groups import Companion, Companions, ProgressInGroup
from tests.unit.policy.builders import FIVE, NOW, altered, change, hours, promotion, release, world

READY = dict.fromkeys(GATES, Outcome.PASSED)
APPLICATIONS = ("ledger", "payments", "search", "web")
PRODUCTION = world()


def built(application: str, version: str, **requires: str) -> Release:
    rows = [{"application": name, "version": allowed} for name, allowed in requires.items()]
    made = release(version, application=application, requires=rows)
    return made.with_fields(metadata=made.metadata.with_fields(name=f"{application}-{version}"))


def incident(application: str, needs: frozenset[Work] = frozenset(), age: float = 1) -> OpenIncident:
    name = f"{application}-1.0.1"
    return OpenIncident(
        name=name, is_emergency=True, application=application, release=name, since=NOW - hours(age), needs=needs
    )


@pytest.mark.parametrize("environment", [each for each in FIVE if each.metadata.name in ("system-test", "production")])
def test_no_three_promotions_queue_behind_each_other(environment: Any) -> None:
    name, base = environment.metadata.name, world(environment=environment)
    kinds: dict[str, dict[str, Any]] = {
        "rollback": {"action": "Rollback"},
        "change": {},
        "frozen": {"gates": {**READY, reasons.FREEZE: Outcome.WAITING}},
        "begun": {"started": NOW - hours(1)},
        "build": {},
    }

    def waiting(kind: str, age: int) -> Promotion:
        given = {"gates": READY, "created": NOW - hours(age), **kinds[kind]}
        return promotion(f"{kind}-{age}", release_name=f"{kind}-{age}", to=name, **given)

    made = {(kind, age): waiting(kind, age) for kind, age in product(kinds, (2, 3, 4))}
    changes = tuple(change(release_name=f"{kind}-{age}") for kind, age in made if kind in ("change", "frozen"))
    for chosen in product(kinds, repeat=3):
        three = [made[each] for each in zip(chosen, (4, 3, 2), strict=True)]
        waits: dict[str, set[str]] = {each.metadata.name: set() for each in three}
        for own, other in permutations(three, 2):
            s = altered(base, request=Request.of(own), other_promotions=(other,), submitted_changes=changes)
            waits[own.metadata.name] |= (
                {other.metadata.name} if promotion_ahead(s, now=NOW, urgent=False, overtakes=False) else set()
            )
        first, *_ = TopologicalSorter(waits).static_order()
        if sorted(chosen) == ["build", "change", "rollback"]:
            assert first.startswith("rollback")
        if name != "production" and chosen == ("build", "build", "change"):
            assert first == "change-2"


@pytest.mark.parametrize("seed", range(4))
def test_no_emergency_waits_for_planned_work_that_waits_for_an_emergency(seed: int) -> None:
    dice = random.Random(seed)  # noqa: S311 - seeded test data
    running, held = {each: built(each, "1.0.0") for each in APPLICATIONS}, 0

    def with_requirements(application: str, version: str) -> Release:
        return built(
            application, version, **{e: ">=2.0.0" for e in APPLICATIONS if e != application and dice.random() < 0.2}
        )

    for _ in range(50):
        planned = {each: with_requirements(each, "2.0.0") for each in APPLICATIONS}
        group = dice.sample(APPLICATIONS, dice.choice((0, 2, 3)))
        mates = {each: [planned[o] for o in group if each in group and o != each] for each in APPLICATIONS}
        waiting = [Planned(planned[each], group=tuple(mates[each])) for each in APPLICATIONS]
        fixes = [with_requirements(each, "1.0.1") for each in dice.sample(APPLICATIONS, dice.choice((1, 2)))]
        incidents = tuple(
            incident(e.spec.application, needed_work(Planned(e), waiting, running, unverified=())) for e in fixes
        )
        for each in fixes:
            # All that has to be able to start before the fix can.
            before, pending = set[str](), [row.application for row in each.spec.requires]
            while pending:
                before.add(name := pending.pop())
                others = (*planned[name].spec.requires, *(mate.spec for mate in mates[name]))
                pending += {other.application for other in others} - before
            for name in APPLICATIONS:
                companions = tuple(Companion(release=mate, progress=ProgressInGroup.WAITING) for mate in mates[name])
                s = altered(
                    PRODUCTION,
                    request=Request.of(promotion(release_name=planned[name].metadata.name)),
                    release=planned[name],
                    companions=Companions(others=companions),
                    incidents=incidents,
                )
                is_held = bool(incidents_ahead(s, NOW))
                held += is_held
                if name in before:
                    assert not is_held
                elif len(fixes) == 1:
                    specs = [member.spec for member in (planned[name], *mates[name])]
                    related = {row.application for spec in specs for row in (spec, *spec.requires)}
                    assert is_held == (each.spec.application in related)
    assert held


@pytest.mark.parametrize(
    ("urgent", "other", "is_needed"),
    [
        (Planned(built("payments", "2.0.0")), Planned(built("web", "1.1.0", payments=">=1.0.0")), True),
        (Planned(built("payments", "2.0.0")), Planned(built("web", "1.1.0", payments="<2.0.0")), False),
        (Planned(built("payments", "1.0.1")), Planned(built("web", "1.1.0")), False),
        (Planned(built("payments", "1.0.0"), removes=True), Planned(built("web", "1.1.0")), True),
        (Planned(built("shop", "1.0.1"), takes_over=("web",)), Planned(built("web", "1.0.0"), removes=True), True),
        (Planned(built("shop", "1.0.1")), Planned(built("web", "1.0.0"), removes=True), False),
    ],
)
def test_an_emergency_needs_what_makes_room_for_it(urgent: Planned, other: Planned, is_needed: bool) -> None:
    unknown = Dependent(built("web", "1.0.0", payments="<2.0.0"), urgent.release.spec.application, is_certain=False)
    assert (other.work in needed_work(replace(urgent, dependents=(unknown,)), [other], {}, unverified=())) is is_needed


@pytest.mark.parametrize(
    ("given", "age", "waits"),
    [
        ({}, 23.9, True),
        ({}, 24, False),
        ({}, -1, False),
        ({"action": "Remove"}, 1, True),
        ({"action": "Rollback"}, 1, False),
        ({"started": NOW - hours(2)}, 1, False),
    ],
)
def test_only_planned_work_that_has_not_begun_waits_and_only_for_a_day(given: Any, age: float, waits: bool) -> None:
    s = altered(PRODUCTION, request=Request.of(promotion(**given)), incidents=(incident("payments", age=age),))
    assert bool(incidents_ahead(s, NOW)) is waits
