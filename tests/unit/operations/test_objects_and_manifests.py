"""Reading, signing, and editing objects, and waiting for the operator."""

from datetime import timedelta

import pytest

from lockflight.api.auditrecord import AuditRecord
from lockflight.api.common import (
    CREATOR_ANNOTATION,
    CREATOR_GROUPS_ANNOTATION,
    EDITORS_ANNOTATION,
    LAST_EDIT_ANNOTATION,
)
from lockflight.api.kinds import RELEASE
from lockflight.api.promotion import Promotion
from lockflight.api.release import Release
from lockflight.api.schema import TOO_DEEP
from lockflight.operations.common import objects
from lockflight.operations.common.errors import ForbiddenError, NotFoundError, TimedOutError, UnreachableError
from tests.unit.cli.fakes import NOW, STACK, lease
from tests.unit.operations.desk import (
    ROOT,
    Desk,
    Refused,
    ago,
    by,
    cases,
    edited,
    environment,
    expect,
    promotion,
    release,
    says,
)

GOOD = release("1.0.0")
NEWER, BROKEN = edited(release("2.0.0"), spec={"color": "red"}), edited(release("3.0.0"), spec={"version": "three"})


@cases(
    "manifest expected note",
    {
        "a valid object": (GOOD, "1.0.0", None),
        "one of a newer version": (NEWER, "2.0.0", "spec.color"),
        "one that is nested too deeply": ({**GOOD, TOO_DEEP: True}, Refused("nested more than"), None),
        "a wrong version": (BROKEN, Refused("not a semantic version"), None),
        "a version of the wrong type": (
            edited(GOOD, spec={"version": []}),
            Refused("spec.version: Input should"),
            None,
        ),
        "a wrong name": (edited(GOOD, spec={"application": "Pay"}), Refused("not a valid name"), None),
        "a pattern without advice": (
            edited(GOOD, spec={"chart": {"oci": "registry"}}),
            Refused("should match pattern"),
            None,
        ),
        "a wrong digest": (edited(GOOD, status={"digest": "abc"}), Refused("not a digest"), None),
    },
)
def test_parsing(manifest, expected, note):
    desk = Desk()
    expect(expected, lambda: objects.parse(desk, Release, manifest).spec.version)
    assert says(desk.notes, note)


@pytest.mark.parametrize("read", [objects.list_all, objects.stream_all])
def test_a_list_is_sorted_and_skips_an_invalid_object_with_one_warning(read):
    desk = Desk(NEWER, BROKEN, GOOD)
    for _ in range(2):
        assert [each.spec.version for each in read(desk, Release, STACK)] == ["1.0.0", "2.0.0"]
    assert list(desk.unreadable) == [("Release", STACK, "payments-3.0.0")]
    assert desk.notes.count("skipped") == 1
    assert "Release payments-2.0.0: this lockflight does not know spec.color" in desk.notes


def test_lists_are_only_kept_within_the_block():
    desk = Desk(GOOD)
    with objects.listing_once():
        objects.list_all(desk, Release, STACK)
        desk.api.put(release("2.0.0"))
        assert len(objects.list_all(desk, Release, STACK)) == 1
    assert len(objects.list_all(desk, Release, STACK)) == 2


def missing(model, name, *stored):
    with pytest.raises(NotFoundError) as error:
        objects.get(Desk(*stored), model, name)
    return str(error.value)


def test_a_wrong_name_gets_a_near_match_then_open_promotions_then_similar_ones():
    names = {"payments-1.0.0-uat": 1, "payments-1.0.1-uat": 1, "other": None}
    stored = [promotion("1.0.0", hours, name=name) for name, hours in names.items()]
    assert missing(Promotion, "payments-1.0.0-ua", *stored).endswith(
        "has payments-1.0.0-uat, other, payments-1.0.1-uat"
    )
    assert "has other, payments" in missing(Promotion, "payments", *stored)
    assert missing(Promotion, "payments").endswith("not found")


def test_only_five_similar_names_are_shown():
    stored = [release(f"1.0.{n}") for n in range(6)]
    assert "more" not in missing(Release, "payments", *stored[:5])
    assert missing(Release, "payments", *stored).endswith("payments-1.0.1, and 1 more")


def test_only_a_release_may_have_been_archived():
    pruned = environment(status={"pruned": {"promotionsUntil": ago(9)}})
    assert "release restore gone" in missing(Release, "gone", pruned, environment("uat"))
    assert "restore" not in missing(Release, "gone", environment()) + missing(Promotion, "gone", pruned)


@cases(
    "model annotations",
    {
        "a promotion names its creator": (Promotion, {CREATOR_ANNOTATION: "alice"}),
        "a release also her groups": (Release, {CREATOR_ANNOTATION: "alice", CREATOR_GROUPS_ANNOTATION: "staff"}),
        "a record nobody": (AuditRecord, None),
    },
)
def test_what_is_created_is_signed(model, annotations):
    for name, expected in (("own", "own"), (None, "made-x7k2p")):
        metadata = objects.create(Desk(), model, name, {}, "made-")["metadata"]
        assert (metadata["name"], metadata.get("annotations")) == (expected, annotations)


@pytest.mark.parametrize("edit", [objects.edit, objects.edit_by_name])
@cases(
    "user editors",
    {
        "the creator is no editor": ("jo", "bob"),
        "an editor is named once": ("bob", "bob"),
        "a new one is added": ("alice", "bob\nalice"),
    },
)
def test_an_edit_names_its_editor(edit, user, editors):
    stored = edited(
        edited(GOOD, metadata=by("jo")), metadata={"generation": 4, "annotations": {EDITORS_ANNOTATION: "bob"}}
    )
    annotations = edit(Desk(stored, user=user), RELEASE, stored, {"hold": {"reason": "bug"}})["metadata"]["annotations"]
    assert annotations[EDITORS_ANNOTATION] == editors
    assert annotations.get(LAST_EDIT_ANNOTATION) == (None if edit is objects.edit else f"uid-payments-1.0.0/5 {user}")


def test_the_first_editor_of_an_object_without_annotations():
    annotations = objects.edit(Desk(GOOD), RELEASE, GOOD, {"hold": {"reason": "bug"}})["metadata"]["annotations"]
    assert annotations == {EDITORS_ANNOTATION: "alice"}


def renewed(seconds_ago, version=1):
    return lease("operator-1", NOW - timedelta(seconds=seconds_ago), version)


def in_turn(*answers):
    """A function that returns or raises these, and then repeats the last."""
    remaining = list(answers)

    def answer():
        result = remaining.pop(0) if len(remaining) > 1 else remaining[0]
        if isinstance(result, Exception):
            raise result
        return result

    return answer


@cases(
    "answers phrase",
    {
        "it runs": ([renewed(14)], None),
        "nobody holds the Lease": ([lease("", NOW)], "no operator is running"),
        "it has expired": ([renewed(15)], "running since"),
        "it is from the future": ([renewed(-15)], "running since"),
        "it was never renewed": ([edited(renewed(0), spec={"renewTime": None})], "1970"),
        "it has no duration": ([edited(renewed(0), spec={"leaseDurationSeconds": None})], "running since"),
        "this clock is wrong": ([renewed(900), renewed(895, 2)], None),
        "there is none": ([NotFoundError("no Lease")], "has ever run"),
        "it may not be read": ([ForbiddenError("no right")], None),
    },
)
def test_whether_an_operator_is_missing(answers, phrase):
    desk = Desk()
    desk.api.leases = in_turn(*answers)
    assert says(objects.missing_operator(desk, ROOT), phrase)


AWAY = UnreachableError("no answer")


@cases(
    "answers error",
    {
        "the server is back, but no result": ([AWAY, None], TimedOutError),
        "it is away at the end": ([None, AWAY], UnreachableError),
    },
)
def test_waiting_ends_on_time_and_slows_down_after_a_minute(answers, error):
    desk = Desk()
    with pytest.raises(error):
        objects.wait_for(desk, timedelta(seconds=70), in_turn(*answers), lambda: "it waits")
    assert (desk.now() - NOW, desk.clock.slept) == (timedelta(seconds=70), 62)


def test_waiting_outlasts_an_outage():
    assert objects.wait_for(Desk(), timedelta(seconds=5), in_turn(AWAY, None, 0), str) == 0
