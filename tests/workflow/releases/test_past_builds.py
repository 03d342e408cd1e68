"""Commands leave past builds unread, and say the same as with whole lists."""

import asyncio
import copy
import shlex
from collections.abc import Iterable
from pathlib import Path

import pytest

from lockflight.cli.app import App
from lockflight.operations.releases import builds
from lockflight.policy.releases.past_labels import PAST_LABEL, PAST_OF_LABEL
from lockflight.ports.errors import RefusedError
from lockflight.workflow.releases.past_builds import label_past_builds
from tests.unit.cli.fakes import Clock, run
from tests.workflow.fleet import Fleet, small_fleet
from tests.workflow.histories.test_undoing import emergency
from tests.workflow.terminal import _Api

BOARDS = ("board", "board -A -o json")
OVERVIEWS = (*BOARDS, "train -o json")
CHART = "--chart oci://registry.example/app:1.0.0 --branch main"
ABOUT_WEB = (
    "why web-1.1.0",
    "why web-1.0.1",
    "why web-1.0.1-integration -o json",
    "why web-1.0.0-production",
    "plan web-1.1.0 --env production",
    "env show uat --release web-1.0.2",
    "wait web-1.0.1-uat --step regression --timeout 1s",
    "promote web-1.0.1 --env integration",
    "promote web-1.1.0 --env uat",
    "rollback web --env integration",
    "change new --release web-1.1.0 --env production --assessment low --security-impact none",
    "emergency deploy web-1.1.0 --env production --incident INC-1 --security-impact none",
    f"release create --application web --version 1.2.0 {CHART}",
    f"release create --application web --version 1.0.1 --name again {CHART}",
)
_AGED: list[Fleet] = []


class Reading(_Api):
    """Notes which objects lists have returned. What a command writes does not reach the world."""

    namespace = "shop"

    def __init__(self, fleet: Fleet, *, has_labels: bool) -> None:
        super().__init__(fleet, "jo")
        self.listed: set[str] = set()
        self.objects = copy.deepcopy(self.objects)
        for obj in () if has_labels else self.objects.values():
            for label in (PAST_LABEL, PAST_OF_LABEL):
                obj["metadata"].get("labels", {}).pop(label, None)

    def list(self, kind, namespace, selector=None):
        items = super().list(kind, namespace, selector)
        self.listed.update(each["metadata"]["name"] for each in items)
        return items

    def put(self, manifest) -> None:
        meta = manifest["metadata"]
        self.objects[manifest["kind"], meta["namespace"], meta["name"]] = manifest


async def aged_fleet(folder: Path) -> Fleet:
    """March 1. Two services have had the builds 1.0.1 and 1.0.2, which missed its train, and have 1.1.0 in test."""
    if not _AGED:
        fleet = await small_fleet(folder)
        fleet.stack, fleet.services = "shop", {"shop": ("api", "web")}
        await fleet.build_all("1.0.1")
        await fleet.build_all("1.0.2")
        await fleet.until("2027-02-26")
        await fleet.build_all("1.1.0")
        await fleet.run("quinn", "train sign-off --role qa")
        await fleet.until("2027-03-01")
        await label(fleet)
        _AGED.append(fleet)
    return await _AGED[0].copy()


async def label(fleet: Fleet) -> None:
    await label_past_builds(fleet.process.deps)


def prune(fleet: Fleet, kind: str, name: str) -> None:
    """Remove an object, and say in the environment that retention has been at work."""
    fleet.cluster.delete(kind, "shop", name)
    raw = fleet.cluster.raw("Environment", "shop", "integration")
    fleet.cluster.put({**raw, "status": {**raw["status"], "pruned": {"promotionsUntil": "2027-02-02T00:00:00Z"}}})


def past(fleet: Fleet, kind: str = "Release") -> dict[str, str]:
    metas = (each["metadata"] for each in fleet.cluster.all_raw() if each["kind"] == kind)
    return {each["name"]: each["labels"][PAST_LABEL] for each in metas if PAST_LABEL in each.get("labels", {})}


async def listed_by(fleet: Fleet, lines: Iterable[str]) -> set[str]:
    """What the commands list. Each has to say the same where no object has a label, as just after an upgrade."""
    listed: set[str] = set()
    for line in lines:
        labeled, upgraded = Reading(fleet, has_labels=True), Reading(fleet, has_labels=False)
        said = []
        for api in (labeled, upgraded):
            clock = Clock()
            clock.time = fleet.clock.now()
            said.append((await asyncio.to_thread(run, api, *shlex.split(line), clock=clock)).output)
        assert said[0] == said[1], line
        assert "Usage:" not in said[0], said[0]
        listed |= labeled.listed
    return listed


async def test_commands_read_only_the_past_of_their_own_application(tmp_path: Path) -> None:
    fleet = await aged_fleet(tmp_path)
    assert past(fleet) == {
        "api-1.0.1": "Ordinary",
        "web-1.0.1": "Ordinary",
        "api-1.0.2": "Notable",
        "web-1.0.2": "Notable",
    }
    assert "api-1.0.1-integration" in past(fleet, "Promotion")
    history = {*past(fleet), *past(fleet, "Promotion")}

    assert not history & await listed_by(fleet, BOARDS)
    assert history & await listed_by(fleet, ["train -o json"]) == {name for name in history if "1.0.2" in name}
    assert history & await listed_by(fleet, ABOUT_WEB) == {name for name in history if name.startswith("web-")}
    assert history <= await listed_by(fleet, ["train 2027-02-23"])


async def test_the_past_is_read_again_only_when_something_has_left_the_present(tmp_path: Path) -> None:
    fleet = await aged_fleet(tmp_path)
    api = Reading(fleet, has_labels=True)
    app = App(server=api)
    names = builds.releases_of_application(app, "web").keys()
    api.listed.clear()
    assert builds.releases_of_application(app, "web").keys() == names
    assert "web-1.0.1" not in api.listed
    api.objects["Release", "shop", "web-1.1.0"]["metadata"]["labels"] = {PAST_LABEL: "Notable", PAST_OF_LABEL: "web"}
    assert builds.releases_of_application(app, "web").keys() == names


async def test_labeling_causes_no_other_work(tmp_path: Path) -> None:
    fleet = await aged_fleet(tmp_path)
    await fleet.build("web", "1.1.1")
    await fleet.build("web", "1.1.2")
    await fleet.until("2027-03-02")
    fleet.process.take()
    await label(fleet)
    assert past(fleet)["web-1.1.1"] == "Notable", "its train has not left"
    assert not fleet.process.take()
    assert "web-1.1.1" not in await listed_by(fleet, ["board"])
    assert "web-1.1.1" in await listed_by(fleet, ["train"])

    fleet.cluster.requests.clear()
    await label(fleet)
    assert not fleet.cluster.requests


async def test_a_label_that_lags_behind_hides_nothing(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    fleet = await aged_fleet(tmp_path)

    async def refuse(*_: object) -> None:
        raise RefusedError("no labels today")

    with monkeypatch.context() as patch:
        patch.setattr(fleet.cluster, "label", refuse)
        await fleet.run("jo", "rollback web --env integration")
        await fleet.run("jo", "change new --release api-1.0.1 --env production --assessment low --security-impact none")
        await label(fleet)
        assert "web-1.0.2" in past(fleet)
        assert "1.0.2 (1.1.0 rolled back)" in await fleet.run("jo", "board")
        assert {"web-1.0.2", "api-1.0.1"} <= await listed_by(fleet, OVERVIEWS)
        patch.setattr(builds, "_MAX_LOOKUPS", 0)
        assert "api-1.0.2" in await listed_by(fleet, ["board"])

    await fleet.restart()
    assert "web-1.0.2" not in past(fleet), "it runs"
    assert "web-1.0.2-integration" in await listed_by(fleet, ["board"])
    await label(fleet)
    await label(fleet)
    assert past(fleet).keys() == {"web-1.0.1", "api-1.0.2"}
    assert not past(fleet).keys() & await listed_by(fleet, BOARDS)


async def test_a_copied_label_is_removed_before_the_promotion_starts(tmp_path: Path) -> None:
    fleet = await aged_fleet(tmp_path)
    old = fleet.cluster.raw("Promotion", "shop", "web-1.0.1-integration")
    meta = {"name": "copy", "namespace": "shop", "labels": old["metadata"]["labels"]}
    spec = {"releaseRef": {"name": "web-1.1.0"}, "environmentRef": {"name": "production"}}
    fleet.cluster.put({"apiVersion": old["apiVersion"], "kind": "Promotion", "metadata": meta, "spec": spec})
    await fleet.settle()
    assert "copy" not in past(fleet, "Promotion")
    assert "copy" in await fleet.run("jo", "board")


async def test_the_past_of_production_and_of_deleted_releases(tmp_path: Path) -> None:
    fleet = await aged_fleet(tmp_path)
    await emergency(fleet, await fleet.build("web", "1.0.3", type="Hotfix", basedOn={"name": "web-1.0.0"}))
    await fleet.run("jo", "rollback web --env production")
    await fleet.run("rita", "train drop api --reason 'Not ready'")
    await fleet.build("api", "1.1.1")
    for name in ("api-1.0.1", "api-1.0.2"):
        fleet.cluster.delete("Release", "shop", name)
    await fleet.until("2027-04-20")
    await label(fleet)
    assert "api-1.0.1-integration" in past(fleet, "Promotion")
    lines = (*OVERVIEWS, "why api-1.0.1-integration", "why web-1.0.3", "plan web-1.1.0 --env production")
    await listed_by(fleet, lines)
    assert "archive" not in await fleet.run("jo", "why api-1.0.1", exit_code=3)
    for line in ("why web-1.0.1", "promote web-1.0.1 --env uat"):
        twin = await fleet.copy()
        prune(twin, "Release", "web-1.0.1")
        assert "release restore web-1.0.1" in await twin.run("jo", line, exit_code=3)
