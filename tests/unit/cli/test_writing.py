"""Objects say who created and edited them, where the API server cannot stamp it."""

from lockflight.admission.authors import STAMPED
from lockflight.api.common import (
    CREATOR_ANNOTATION,
    CREATOR_GROUPS_ANNOTATION,
    EDITORS_ANNOTATION,
    LAST_EDIT_ANNOTATION,
)
from lockflight.operations.common.manifests import SIGNED
from tests.unit.cli.fakes import STACK, FakeApi, environment, release, run


def _annotations(api: FakeApi, name: str = "payments-2.4.0") -> dict[str, str]:
    found: dict[str, str] = api.objects["Release", STACK, name]["metadata"]["annotations"]
    return {key: value for key, value in found.items() if key != LAST_EDIT_ANNOTATION}


def _of(creator: str, *editors: str) -> FakeApi:
    found = release("2.4.0")
    found["metadata"]["annotations"] = {
        CREATOR_ANNOTATION: creator,
        **({EDITORS_ANNOTATION: "\n".join(editors)} if editors else {}),
    }
    return FakeApi(found)


def test_a_new_object_has_its_creator() -> None:
    api = FakeApi()
    run(api, *("release", "create", "--application", "payments", "--version", "2.4.0", "--chart", "oci://r/c"))
    assert _annotations(api) == {
        CREATOR_ANNOTATION: "alice",
        CREATOR_GROUPS_ANNOTATION: "cab\nsystem:authenticated",
    }


def test_an_edit_adds_its_editor_once() -> None:
    api = _of("jo", "kim")
    run(api, "hold", "payments-2.4.0", "--reason", "triage")
    run(api, "hold", "payments-2.4.0", "--reason", "still triage")
    assert _annotations(api) == {CREATOR_ANNOTATION: "jo", EDITORS_ANNOTATION: "kim\nalice"}


def test_the_creator_is_not_listed_as_an_editor() -> None:
    api = _of("alice")
    run(api, "hold", "payments-2.4.0", "--reason", "triage")
    assert _annotations(api) == {CREATOR_ANNOTATION: "alice"}


def test_an_edit_without_changes_is_not_sent() -> None:
    api = _of("jo")
    assert run(api, "unhold", "payments-2.4.0").stdout.endswith("unchanged\n")
    run(api, "hold", "payments-2.4.0", "--reason", "triage")
    assert run(api, "hold", "payments-2.4.0", "--reason", "triage").stdout.endswith("unchanged\n")
    assert len(api.writes) == 1


def test_a_freeze_has_its_creator() -> None:
    api = FakeApi(environment("uat", "UAT"))
    run(api, "freeze", "now", "--reason", "x", "--name", "f", "--time-zone", "UTC")
    assert api.objects["FreezeWindow", STACK, "f"]["metadata"]["annotations"] == {CREATOR_ANNOTATION: "alice"}


def test_every_stamped_kind_is_signed_by_the_command_line() -> None:
    assert {kind.plural for kind in SIGNED} == set(STAMPED)
