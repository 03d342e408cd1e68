"""When old objects leave, and what is noted about them. The rules are those of docs/retention.md."""

from datetime import timedelta
from typing import Any

import pytest

from lockflight.api.changerequest import ChangePhase
from lockflight.api.common import Tier
from lockflight.api.environment import PrunedUntil
from lockflight.api.promotion import Phase
from lockflight.policy.audit.retention.archived import (
    ArchivedObjects,
    archived_file,
    archived_path,
    digest_of_path,
    read_archived_file,
)
from lockflight.policy.audit.retention.finished import KEPT_PROMOTIONS, FinishedObjects
from lockflight.policy.audit.retention.marks import pruned_until
from lockflight.policy.audit.retention.needs import Need
from lockflight.policy.audit.retention.plan import Leaving, Periods, RetentionPlan, plan_retention
from lockflight.policy.releases.groups import ended_at
from tests.unit.policy.builders import NOW, digest, use
from tests.unit.policy.retained import ago, build, case, change_for, named, place, ran, refused, stack_of, was_in

PERIODS = Periods.in_days(builds=14, releases=90, finished=0)
PLACES = (place("integration"), place("system-test"), place("uat"), place("production"))
LATER = [ran(9, days=1 + number / 24, name=f"later-{number}") for number in range(KEPT_PROMOTIONS)]
HIGHEST = build(9)
DEBT = {"gate": "Review", "since": ago(200), "due_by": ago(200)}


def plan(*objects: object, periods: Periods = PERIODS) -> RetentionPlan:
    return plan_retention(stack_of(HIGHEST, *PLACES, *objects), periods, NOW)


def names(leaving: Leaving) -> list[str]:
    return [each.metadata.name for each in leaving.objects.objects]


def edited(days: float) -> dict[str, Any]:
    return {"conditions": [{"type": "Ready", "status": "True", "reason": "A", "last_transition_time": ago(days)}]}


def earlier(name: str) -> dict[str, Any]:
    row = {"environment_uid": "uid", "digest": digest("1"), "deployed_at": ago(300), "promotion_uid": "uid"}
    return {"earlier_passages": [row | {"name": name}]}


@pytest.mark.parametrize(
    ("expected", "objects"),
    [
        case("a build after 14 days", True, build(1, was_in("system-test", 14), days=14)),
        case("not before", False, build(1, days=13.9)),
        case("a release that was in UAT after 90", True, build(1, was_in("uat", 90))),
        case("not before either", False, build(1, was_in(), was_in("uat", 89.9))),
        case("one with a change is no build", False, build(1, days=20), change_for(1)),
        case("nor one that was in a deleted environment", False, build(1, was_in("former", 20))),
        case("nor one that was brought back", False, build(1, days=20, status=earlier("production"))),
        case(
            "nor one that failed in UAT",
            False,
            *(build(1), ran(1, "uat", 20)),
            *(ran(9, "uat", 1, name=f"later-{number}") for number in range(KEPT_PROMOTIONS)),
        ),
        case("one that UAT refused is", True, build(1), refused(1, "uat", 20)),
        case("days count from the end of a promotion", False, build(1), refused(1, finished=ago(13))),
        case("from its deployment", False, build(1, was_in(days=13))),
        case("from its replacement", False, build(1, was_in(replaced_at=ago(13)))),
        case("from the end of its change", False, build(1), change_for(1, status=edited(89))),
        case(
            "from the last edit of a draft that was overtaken",
            False,
            *(build(1), change_for(1, ChangePhase.NEW, status=edited(89)), place("production", 9)),
        ),
        case("the promotion of a deleted release", True, refused(1)),
        case("the change of a deleted release", True, change_for(1)),
    ],
)
def test_when_a_release_leaves(expected: bool, objects: tuple[object, ...]) -> None:
    planned = plan(*objects)
    assert [each.name for each in planned.leaving] == ([named(1)] if expected else [])
    assert planned.staying.get(named(1)) is (None if expected else Need.YOUNG)


def test_zero_days_mean_forever() -> None:
    objects = build(1), build(2, was_in("uat")), refused(3)
    planned = plan(*objects, periods=Periods.in_days(builds=0, releases=90, finished=0))
    assert [each.name for each in planned.leaving] == [named(2)]
    assert planned.staying.keys() == {named(1), named(9)}


def test_work_items_stay_for_the_days_of_builds_after_production_got_them() -> None:
    item = build(2, scope=[{"id": "PAY-1", "title": "work"}])
    for days, need in ((13, Need.UNRELEASED), (15, None)):
        before = build(1, was_in("production", replaced_at=ago(days)))
        assert plan(before, item, place("production", 9)).staying.get(named(2)) is need


def test_releases_leave_oldest_first_with_all_that_belongs_to_them() -> None:
    release = build(1, was_in(days=250), was_in("uat", 240))
    first, second = plan(release, refused(1, days=200), change_for(1, days=100), build(2)).leaving
    assert (names(first), names(second)) == ([named(2)], [named(1), "1-integration", "chg-1"])
    entry = second.entry(digest("file"))
    assert (entry.since, entry.until) == (ago(300), ago(100))
    assert (entry.promotions, entry.changes) == (("1-integration",), ("chg-1",))
    assert entry.release is not None
    assert (entry.release.version, entry.release.tier, entry.release.is_last_build) == ("1.0.0", Tier.UAT, None)


@pytest.mark.parametrize(("content", "is_last"), [("1", True), ("9", None)])
def test_the_record_says_whether_the_content_of_a_build_is_gone(content: str, is_last: bool | None) -> None:
    (leaving,) = plan(build(1, days=20, status={"digest": digest(content)})).leaving
    assert leaving.version is not None
    assert leaving.version.is_last_build is is_last


def test_finished_objects_leave_without_their_release_after_their_own_period() -> None:
    young = build(1, days=1), refused(1), change_for(1, environments=["integration"]), refused(1, days=29, name="new")
    objects = (*young, build(2), refused(2), change_for(None), *LATER)
    planned = plan(*objects, periods=Periods.in_days(builds=14, releases=90, finished=30))
    assert {each.name: names(each) for each in planned.leaving} == {
        named(2): [named(2), "2-integration"],
        named(1): ["1-integration", "chg-1"],
        "": ["chg-0"],
    }
    assert len(planned.leaving) == 3
    assert [each.name for each in plan(*objects).leaving] == [named(2)]


def back_to(number: int, days: float, **given: Any) -> object:
    return ran(number, days=days, action="Rollback", name=f"back-{days}", **given)


def used(number: int) -> dict[str, Any]:
    return {"used_by": [use(f"uid-{number}-integration", at=ago(300))]}


@pytest.mark.parametrize(
    ("expected", "objects"),
    [
        case("nothing spares it", [], build(1), ran(1), change_for(1, environments=["integration"])),
        case("it ended exactly that long ago", ["1-integration"], build(1), ran(1, days=90)),
        case("its end is not known", ["1-integration"], build(1), ran(1, finished=None)),
        case("it has not ended", ["1-integration", "new"], ran(1, phase=Phase.WAITING), ran(2, phase=None, name="new")),
        case("no higher version was promoted", ["again"], refused(9, name="again")),
        case(
            "the higher one was refused",
            ["1-uat"],
            build(1),
            build(2),
            refused(1, "uat"),
            refused(2, "uat", 1, name="later-2"),
        ),
        case(
            "a higher one is on its way",
            [],
            build(1),
            build(2),
            refused(2, "uat"),
            *(refused(n, "uat", phase=None, name=f"later-for-{n}") for n in (1, 9)),
        ),
        case(
            "it has used an open change",
            ["1-integration", "chg-2"],
            ran(1),
            change_for(2, ChangePhase.REVIEW, status=used(1)),
        ),
        case("it has used a closed one", [], ran(1), change_for(2, status=used(1))),
        case(
            "it ran under a change that owes",
            ["1-integration", "chg-2"],
            ran(1, status={"change": "chg-2"}),
            change_for(2, status={"debts": [DEBT]}),
        ),
        case("it ran under a closed one", [], ran(1, status={"change": "chg-2"}), change_for(2)),
        case(
            "one that stays asks for the change",
            ["chg-1"],
            change_for(1),
            refused(9, name="later-on", changeRequestRef={"name": "chg-1"}),
        ),
        case(
            "lapsed debts",
            ["chg-1"],
            change_for(1, status={"debts": [DEBT | {"settled_by": "a"}, DEBT | {"settled_by": "a", "lapsed": True}]}),
        ),
        case("settled debts", [], change_for(1, status={"debts": [DEBT | {"settled_by": "a"}]})),
        case("a young change", ["chg-1"], change_for(1, days=89)),
        case("the back-out of a deleted release", [], ran(1, phase=Phase.ROLLED_BACK)),
        case("a bulk change", ["chg-0"], change_for(None, releases=[{"stack": "ledger", "name": "a"}])),
        case(
            "a change that one environment would draft again",
            ["chg-1"],
            build(1),
            change_for(1, environments=["integration", "uat"]),
        ),
        case(
            "a removal after a deployment",
            ["2-integration"],
            ran(1, name="first"),
            ran(2, days=200, action="Remove"),
            build(1),
            build(2),
        ),
        case(
            "the last rollback, and the last to another release",
            ["back-250", "back-270"],
            *(back_to(1, 290), back_to(2, 280), back_to(2, 270), back_to(3, 260), back_to(3, 250)),
            back_to(3, 240, phase=Phase.FAILED, deployed=None),
        ),
        case(
            "what shows that a release was rolled back",
            ["2-integration", "back-260", "back-270", "back-280"],
            *(build(number) for number in (1, 2, 3, 4)),
            *(ran(1), ran(2, days=290), back_to(1, 280), back_to(3, 270), back_to(4, 260)),
        ),
        case(
            "the last back-out of a release that exists",
            ["second"],
            build(1),
            *(
                ran(1, days=days, phase=Phase.ROLLED_BACK, name=name)
                for name, days in (("second", 200), ("first", 250))
            ),
            ran(1, days=150, phase=Phase.FAILED),
        ),
    ],
)
def test_which_finished_objects_stay(expected: list[str], objects: tuple[object, ...]) -> None:
    orphans = (ran(8, days=1, name=f"later-orphan-{number}") for number in range(KEPT_PROMOTIONS))
    stack = stack_of(HIGHEST, *LATER, *orphans, *objects)
    leaving = FinishedObjects(stack.promotions, stack.changes, stack.releases).prunable(NOW - timedelta(days=90))
    left = {each.metadata.name for each in (*stack.promotions, *stack.changes)} - {e.metadata.name for e in leaving}
    assert sorted(name for name in left if not name.startswith("later-")) == expected


def test_a_change_has_ended_at_the_last_time_that_it_shows() -> None:
    assert ended_at(change_for(1)) == ago(300)
    assert ended_at(change_for(1, status=edited(5))) == ago(5)
    assert ended_at(change_for(1, status={"used_by": [use("uid", at=ago(6))]})) == ago(6)
    assert ended_at(change_for(1, status={"observed": [{"index": 0, "at": ago(7)}]})) == ago(7)
    assert ended_at(change_for(1, ChangePhase.REVIEW)) is ended_at(change_for(1, None)) is None


def test_an_environment_notes_the_latest_end_of_what_has_left_it() -> None:
    promotions = (ran(1, "uat", finished=ago(200)), ran(2, "uat"), ran(3, days=100))
    leaving = [ArchivedObjects(promotions=promotions, changes=(change_for(1, ChangePhase.NEW, 150),))]
    assert pruned_until(place("uat"), leaving) == PrunedUntil(promotions_until=ago(200))
    assert pruned_until(place("production"), leaving) == PrunedUntil(changes_until=ago(150))
    assert pruned_until(place("system-test"), leaving) is None
    before = PrunedUntil(promotions_until=ago(10), changes_until=ago(20))
    assert pruned_until(place("uat", status={"pruned": before}), leaving) == before


def test_a_file_in_the_archive_is_named_by_its_digest_and_the_same_at_any_time() -> None:
    objects = ArchivedObjects(release=build(1), promotions=(ran(1),))
    path, content = archived_path("payments", "", digest("file")), archived_file(objects)
    assert path.startswith("releases/payments/_/")
    assert (digest_of_path(path), digest_of_path("releases/payments/notes.txt")) == (digest("file"), "")
    assert content[4:8] == bytes(4), "the time in gzip's header"
    assert read_archived_file(path, content).dump() == objects.dump()
    with pytest.raises(ValueError, match=r"payments/_/.* cannot be read"):
        read_archived_file(path, b"no gzip")
