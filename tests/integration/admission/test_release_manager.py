"""What the API server lets a release manager write, with the binding that ``process init`` generates."""

from collections.abc import Callable, Iterator
from contextlib import suppress
from dataclasses import replace

import pytest
import yaml
from click.testing import CliRunner

from lockflight.cli.main import cli
from lockflight.devcluster.access import Person
from lockflight.devcluster.external import ClusterLike

from .conftest import apply
from .world import MERGE_PATCH, ROOT, Caller, RefusedError, World, attempts, documents, entry

RITA, BOARD = "rita", "ann@bank.example"
BINDING = "lockflight-process-release-managers"
MOVED = [{"name": "2031.01", "production": "2031-01-14T09:00:00", "reason": "Later"}]
HOLD = {"train": {"name": "2031.01"}, "end": None}
LIFT = {"reason": "Go"}
INCIDENT = {"id": "INC-77", "severity": "Sev1", "openedAt": "2026-11-24T12:00:00Z"}

Act = Callable[[World], object]


@pytest.fixture(scope="module")
def bank(cluster: ClusterLike, world: World, tmp_path_factory: pytest.TempPathFactory) -> Iterator[World]:
    folder = tmp_path_factory.mktemp("process")
    written = CliRunner().invoke(cli, ["process", "init", str(folder), "--team=shop", "--offline", "--helm=none"])
    assert written.exit_code == 0, written.output
    (binding,) = (
        each for each in documents((folder / "people.yaml").read_text()) if each["metadata"]["name"] == BINDING
    )
    apply(cluster, yaml.safe_dump(binding))
    caller = Caller(cluster.add_person(Person(RITA, ("release-managers",))))
    there = replace(world, callers={**world.callers, RITA: caller})
    for _ in attempts("the binding is in force"):
        with suppress(RefusedError):
            there.make("promotions", RITA)
            break
    yield there
    caller.close()
    cluster.kubectl("delete", "clusterrolebinding", BINDING)


def edit(plural: str, by: str, *, made: dict[str, object] | None = None, in_root: bool = False, **spec: object) -> Act:
    def act(world: World) -> None:
        there = replace(world, namespace=ROOT) if in_root else world
        thing = there.make(plural, by, **(made or {}))
        try:
            world.send(RITA, "PATCH", thing.path, {"spec": spec}, MERGE_PATCH)
        finally:
            if in_root:
                world.send("admin", "DELETE", thing.path)

    return act


def decide(plural: str, role: str, by: str = "jo") -> Act:
    return lambda world: world.append_entries(RITA, world.planned(plural, who=by), entry(role))


def review(role: str = "release-manager", by: str = "jo", **spec: object) -> Act:
    def act(world: World) -> None:
        change = world.planned("changerequests", "the plan", by, **spec)
        world.observe(change, phase="Review")
        world.append(RITA, change, "review", {"role": role, "outcome": "Successful", "summary": "As planned"})

    return act


ALLOWED: dict[str, Act] = {
    "raise a change": lambda world: world.make("changerequests", RITA),
    "cancel a change": edit("changerequests", "jo", cancel={"reason": "Dropped"}),
    "abort a promotion": edit("promotions", "jo", abort=True),
    "hold a release": edit("releases", "jo", hold={"reason": "Wait"}),
    "end a team's hold of a train": edit("freezewindows", "jo", made=HOLD, lift=LIFT),
    "end their own hold for all stacks": edit("freezewindows", RITA, made=HOLD, in_root=True, lift=LIFT),
    "move a train": edit("releasecalendars", "admin", in_root=True, movedTrains=MOVED),
    "review a change": review(),
}
REFUSED: dict[str, tuple[Act, str]] = {
    "approve as cab": (decide("changerequests", "cab"), "you cannot approve as 'cab'"),
    "approve in their own role": (decide("changerequests", "release-manager"), "you cannot approve as"),
    "approve a move": (decide("releasecalendars", "cab", "admin"), 'cannot patch resource "releasecalendars/status"'),
    "sign off": (decide("promotions", "qa"), 'cannot patch resource "promotions/status"'),
    "add evidence": (decide("releases", "qa"), 'cannot patch resource "releases/status"'),
    "review as cab": (review("cab"), "you cannot review as 'cab'"),
    "review what they raised": (review(by=RITA), "four eyes"),
    "review an emergency": (review(type="Emergency", incident=INCIDENT), "cannot review an emergency"),
    "create a release": (lambda world: world.make("releases", RITA), 'cannot create resource "releases"'),
    "edit a release": (edit("releases", "jo", version="2.4.1"), "Invalid value"),
    "edit an environment": (edit("environments", "admin", soak="1m"), 'cannot patch resource "environments"'),
    "create a calendar": (lambda world: world.make("releasecalendars", RITA), "cannot create resource"),
    "edit a calendar": (edit("releasecalendars", "admin", timeZone="Asia/Tokyo"), "you cannot change this rule"),
    "edit a calendar with a move": (
        edit("releasecalendars", "admin", movedTrains=MOVED, train={"sprints": 1}),
        "you cannot change this rule",
    ),
    "lift a freeze": (edit("freezewindows", "jo", lift=LIFT), "you cannot lift this freeze"),
    "lift their own freeze": (edit("freezewindows", RITA, lift=LIFT), "you cannot lift this freeze"),
    "end the board's hold for all stacks": (
        edit("freezewindows", BOARD, made=HOLD, in_root=True, lift=LIFT),
        "you cannot lift this freeze",
    ),
    "narrow the board's hold for all stacks": (
        edit("freezewindows", BOARD, made=HOLD, in_root=True, applications=["other"]),
        "you cannot change this rule",
    ),
}


@pytest.mark.parametrize("action", ALLOWED)
def test_a_release_manager_may(bank: World, action: str) -> None:
    ALLOWED[action](bank)


@pytest.mark.parametrize("action", REFUSED)
def test_a_release_manager_may_not(bank: World, action: str) -> None:
    act, message = REFUSED[action]
    with pytest.raises(RefusedError) as refused:
        act(bank)
    assert message in refused.value.message


def test_the_board_can_end_a_release_managers_hold_for_all_stacks(bank: World) -> None:
    hold = replace(bank, namespace=ROOT).make("freezewindows", RITA, **HOLD)
    narrowed = bank.send(BOARD, "PATCH", hold.path, {"spec": {"applications": ["other"]}}, MERGE_PATCH)
    bank.send("admin", "DELETE", hold.path)
    assert narrowed["spec"]["applications"] == ["other"]


def test_the_right_to_patch_a_calendar_moves_no_train(bank: World) -> None:
    calendar = bank.make("releasecalendars", "admin")
    with pytest.raises(RefusedError, match="you cannot move trains: ask for the permission move or govern on"):
        bank.send("nosy", "PATCH", calendar.path, {"spec": {"movedTrains": MOVED}}, MERGE_PATCH)
