"""Storing objects from the API server, in any order."""

from typing import Any

import pytest
from structlog.testing import capture_logs

from lockflight.api.freezewindow import FreezeWindow
from lockflight.api.models import AnyObject
from lockflight.handlers.watch import Intake
from lockflight.policy.targets.access.guard import TargetNamespace
from lockflight.workflow.runtime.keys import Key
from lockflight.workflow.runtime.store import LiveStore
from tests.unit.runtime.objects import broken, freeze, namespace

KEY = Key("FreezeWindow", "payments", "year-end")
ODD = Key("FreezeWindow", "payments", "odd")


class Scene:
    """A store with a listener that records all changes."""

    def __init__(self) -> None:
        self.store = LiveStore()
        self.intake = Intake(self.store, report=lambda *_: None)
        self.heard: list[tuple[Key, str | None, str | None]] = []
        self.namespaces: list[str] = []
        self.store.listen(self._changed, self._namespace_changed)

    def saw(self, raw: dict[str, Any]) -> None:
        self.intake.on_update("FreezeWindow", raw)

    def gone(self, raw: dict[str, Any]) -> None:
        self.intake.on_delete("FreezeWindow", raw)

    @property
    def version(self) -> str | None:
        found = self.store.find(KEY)
        return found.metadata.resource_version if found else None

    def _changed(self, key: Key, old: AnyObject | None, new: AnyObject | None) -> None:
        versions = [each.metadata.resource_version if each else None for each in (old, new)]
        self.heard.append((key, versions[0], versions[1]))

    def _namespace_changed(self, old: TargetNamespace | None, new: TargetNamespace | None) -> None:
        changed = new or old
        assert changed is not None
        self.namespaces.append(changed.name)


@pytest.fixture
def scene() -> Scene:
    return Scene()


def test_listeners_get_the_old_and_the_new_state(scene: Scene) -> None:
    scene.saw(freeze(version=5))
    scene.saw(freeze(version=9))
    scene.gone(freeze(version=12))
    assert scene.heard == [(KEY, None, "5"), (KEY, "5", "9"), (KEY, "9", None)]


def test_an_identical_state_is_no_change(scene: Scene) -> None:
    scene.saw(freeze(version=5))
    scene.saw(freeze(version=5))
    assert scene.heard == [(KEY, None, "5")]


def test_an_older_state_is_ignored(scene: Scene) -> None:
    scene.saw(freeze(version=100))
    scene.saw(freeze(version=99))
    assert scene.version == "100"
    assert len(scene.heard) == 1


def test_the_operators_own_write_is_reported_once(scene: Scene) -> None:
    scene.saw(freeze(version=5))
    scene.store.put(FreezeWindow.model_validate(freeze(version=6)))
    scene.saw(freeze(version=6))
    assert scene.heard == [(KEY, None, "5"), (KEY, "5", "6")]


def test_a_late_deletion_event_keeps_the_recreated_object(scene: Scene) -> None:
    scene.saw(freeze(version=5, uid="old"))
    scene.saw(freeze(version=8, uid="new"))
    scene.gone(freeze(version=7, uid="old"))
    assert scene.version == "8"


def test_deleting_an_unknown_object_is_no_change(scene: Scene) -> None:
    scene.gone(freeze(version=7))
    assert scene.heard == []


def test_the_first_listing_reports_no_changes() -> None:
    store = LiveStore()
    Intake(store, report=lambda *_: None).on_update("FreezeWindow", freeze())
    assert store.find(KEY) is not None


def test_items_of_a_list_need_no_kind(scene: Scene) -> None:
    raw = freeze()
    del raw["kind"], raw["apiVersion"]
    scene.saw(raw)
    assert scene.version == "1"


def test_an_unreadable_object_is_logged_once_and_affects_no_other(scene: Scene) -> None:
    with capture_logs() as logs:
        scene.saw(broken(version=1))
        scene.saw(broken(version=2))
        scene.saw(freeze(version=3))
    assert [(entry["event"], entry["key"]) for entry in logs] == [
        ("an object cannot be parsed and is ignored", str(ODD))
    ]
    assert set(scene.store.unreadable_objects) == {ODD}
    assert scene.version == "3"


def test_parse_errors_do_not_contain_values(scene: Scene) -> None:
    scene.saw(broken())
    assert scene.store.unreadable_objects[ODD].startswith("spec.start")
    assert "secret-value" not in scene.store.unreadable_objects[ODD]


def test_a_different_parse_error_is_logged_again(scene: Scene) -> None:
    with capture_logs() as logs:
        scene.saw(broken(version=1))
        scene.saw(broken(version=2, why="reason"))
    assert len(logs) == 2


def test_an_object_leaves_the_store_while_it_is_unreadable(scene: Scene) -> None:
    scene.saw(freeze("odd", version=1))
    scene.saw(broken(version=2))
    assert scene.store.find(ODD) is None
    scene.saw(freeze("odd", version=3))
    assert scene.store.unreadable_objects == {}
    told_of_its_readability = (ODD, None, None)
    assert scene.heard == [
        (ODD, None, "1"),
        (ODD, "1", None),
        told_of_its_readability,
        (ODD, None, "3"),
        told_of_its_readability,
    ]


def test_a_deleted_unreadable_object_is_forgotten(scene: Scene) -> None:
    scene.saw(broken(version=1))
    scene.gone(broken(version=2))
    assert scene.store.unreadable_objects == {}
    assert scene.intake.versions("FreezeWindow") == {}


def test_relevant_changes_of_namespaces_are_reported(scene: Scene) -> None:
    scene.intake.on_update("Namespace", namespace(version=1, tier="UAT"))
    scene.intake.on_update("Namespace", namespace(version=2, tier="UAT"))
    scene.intake.on_update("Namespace", namespace(version=3, tier="Production"))
    assert scene.namespaces == ["payments-prod"] * 2
    assert scene.store.namespaces["payments-prod"].labels == {"tier": "Production"}


def test_a_deleted_namespace_is_forgotten(scene: Scene) -> None:
    scene.intake.on_update("Namespace", namespace(version=1))
    scene.intake.on_delete("Namespace", namespace(version=2))
    assert scene.store.namespaces == {}
    assert scene.namespaces == ["payments-prod"] * 2


def test_a_terminating_namespace_is_recognized(scene: Scene) -> None:
    raw = namespace()
    raw["metadata"]["deletionTimestamp"] = "2026-12-01T09:00:00Z"
    scene.intake.on_update("Namespace", raw)
    assert scene.store.namespaces["payments-prod"].terminating


def test_an_unreadable_object_gets_one_event() -> None:
    told: list[tuple[str, str, str]] = []
    intake = Intake(LiveStore(), lambda obj, problem: told.append((obj.kind, obj.metadata.name, problem)))
    identity = {"name": "deep", "namespace": "payments", "uid": "u", "resourceVersion": "7"}
    for version in ("7", "8"):
        intake.on_update(
            "Release", {"metadata": identity | {"resourceVersion": version}, "lockflight.dev/too-deep": True}
        )
    advice = "correct it with kubectl -n payments edit lfrel deep, or delete it"
    assert told == [("Release", "deep", f"it is nested deeper than 128 levels; {advice}")]
