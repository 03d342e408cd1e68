"""Which releases nobody may delete. The rules are those of docs/retention.md."""

from typing import Any

import pytest

from lockflight.api.changerequest import ChangePhase
from lockflight.api.promotion import Phase
from lockflight.api.release import Release
from lockflight.policy.audit.retention.needs import Need, mark_after_use, needs
from tests.unit.policy.retained import (
    ago,
    build,
    by_number,
    case,
    change_for,
    named,
    place,
    ran,
    stack_of,
    target,
    was_in,
)

ONE = build(1)
OLD = ago(200)
DEBT = {"gate": "Review", "since": OLD, "due_by": OLD}


def verified(environment: str, days: float, **fields: Any) -> Any:
    return was_in(environment, days, **{"verified_at": ago(days), **fields})


def part_of(number: int | None) -> dict[str, Any]:
    row = {"helm_release": "payments-app", "revision": 1, "version": "1.0.0", "release_digest": "a", "plan": "a"}
    return row | {"release": number and named(number), "promotion_uid": "uid", "verified": True}


def hotfix(**back_merge: Any) -> Release:
    return build(1, status={"back_merge": {"since": OLD, **back_merge}})


RUNS = {3: Need.IN_USE}


@pytest.mark.parametrize(
    ("expected", "objects"),
    [
        case("nothing needs it", {}, ONE, ran(1), change_for(1), place("production")),
        case("its status says that it runs", {1: Need.IN_USE}, build(1, status={"in_use": True})),
        case("an environment runs it", RUNS, place("integration", 3)),
        case("it was left behind in a cluster", RUNS, place("uat", status={"left_behind": [target(3)]})),
        case("a part runs", RUNS | {1: Need.IN_USE}, place("uat", target(3, components=[part_of(1), part_of(None)]))),
        case("its promotion is new", RUNS, ran(3, phase=None)),
        case("its promotion waits", RUNS, ran(3, phase=Phase.WAITING)),
        case("its finished promotion is in use", RUNS, ran(3, status={"in_use": True})),
        case("its change is submitted", {1: Need.CHANGE}, change_for(1, ChangePhase.ASSESS)),
        case("its closed change owes", {1: Need.CHANGE}, change_for(1, status={"debts": [DEBT]})),
        case("drafts protect nothing", {}, change_for(1, ChangePhase.NEW), change_for(2, None)),
        case("a change without a release", {}, change_for(None, ChangePhase.ASSESS)),
        case(
            "a bulk change lists it",
            {1: Need.CHANGE},
            build(1, status={"bulk_changes": [{"name": "all", "environments": ["production"]}]}),
        ),
        case("a hotfix is not merged back", RUNS | {1: Need.BACK_MERGE}, hotfix(), place("uat", 3)),
        case("it is merged back", RUNS, hotfix(merged_by=named(3)), place("uat", 3)),
        case("it was backed out", RUNS, hotfix(backed_out=True), place("uat", 3)),
        case("its application runs no more", {}, hotfix(), place("uat", target(3, "ledger"))),
        case(
            "bases and included fixes, through others",
            RUNS | {1: Need.BASE, 2: Need.BASE},
            build(2, includes=[named(1)]),
            build(3, type="Hotfix", basedOn={"name": named(2)}),
            place("uat", 3),
        ),
        case(
            "a base that runs",
            RUNS | {1: Need.IN_USE},
            build(3, includes=[named(1)]),
            place("uat", 3),
            ran(1, phase=None),
        ),
        case("the base of what nothing needs", {}, build(2, includes=[named(1)])),
        *(
            case(f"the way back in {name}", RUNS | {1: need}, build(1, verified(name, 9)), place(name, 3))
            for name, need in (
                ("production", Need.WAY_BACK),
                ("uat", Need.WAY_BACK),
                ("system-test", Need.LAST_VERIFIED),
            )
        ),
        case(
            "the way back is the lower version that arrived last",
            RUNS | {1: Need.WAY_BACK, 2: Need.LAST_VERIFIED},
            build(1, verified("uat", 8)),
            build(2, verified("uat", 9, verified_at=ago(1))),
            place("uat", 3),
        ),
        case("never to what was not verified", RUNS, build(1, was_in("uat")), place("uat", 3)),
        case(
            "never to a higher version", RUNS | {4: Need.LAST_VERIFIED}, build(4, verified("uat", 9)), place("uat", 3)
        ),
        case(
            "never to what runs",
            RUNS | {1: Need.WAY_BACK},
            build(1, verified("uat", 9)),
            build(3, verified("uat", 8, running_since=ago(8))),
            place("uat", 3),
        ),
        case(
            "never into a former environment of that name",
            RUNS | {1: Need.LAST_VERIFIED},
            build(1, verified("uat", 9, environment_uid="uid-former")),
            place("uat", 3),
        ),
        case(
            "the last verified apart from what runs",
            {1: Need.LAST_VERIFIED},
            *(build(1, verified("integration", 9)), build(2, verified("integration", 8, running_since=ago(8)))),
        ),
        case(
            "the last verified of each environment",
            {1: Need.LAST_VERIFIED, 3: Need.LAST_VERIFIED},
            build(1, verified("integration", 9, verified_at=ago(1))),
            build(2, verified("integration", 8)),
            build(3, verified("system-test", 20)),
        ),
    ],
)
def test_what_is_still_needed(expected: dict[int, Need], objects: tuple[object, ...]) -> None:
    found = needs(stack_of(*objects))
    assert by_number(found) == expected
    assert all(found)


def test_people_may_delete_what_only_retention_keeps() -> None:
    protected = {Need.IN_USE, Need.CHANGE, Need.WAY_BACK, Need.BACK_MERGE, Need.HOLD, Need.HOLD_BY_NAME, Need.BASE}
    assert {each for each in Need if each.forbids_deletion} == protected


@pytest.mark.parametrize(
    ("expected", "objects"),
    [
        case("an ordinary build", None, ONE),
        case("it has reached UAT", Need.IN_USE.value, build(1, was_in("uat")), place("uat")),
        case("a change names it", Need.IN_USE.value, ONE, change_for(1, ChangePhase.ASSESS)),
        case(
            "a bulk change lists it",
            Need.IN_USE.value,
            build(1, status={"bulk_changes": [{"name": "all", "environments": ["production"]}]}),
        ),
    ],
)
def test_only_an_ordinary_build_is_unprotected_while_an_environment_still_shows_it(
    expected: str | None, objects: tuple[object, ...]
) -> None:
    stack = stack_of(*objects, place("integration", 1))
    assert mark_after_use(stack.releases[named(1)], stack) == expected
