"""Break-glass sessions in the annotations of a Namespace."""

from datetime import UTC, datetime, timedelta

import pytest

from lockflight.policy.targets.access.guard import break_glass_session, closed_sessions, namespace_of

UNTIL = datetime(2026, 3, 3, 12, tzinfo=UTC)
ANNOTATIONS = {
    "lockflight.dev/break-glass": "jo",
    "lockflight.dev/break-glass-reason": "INC-1",
    "lockflight.dev/break-glass-until": "2026-03-03T12:00:00Z",
}


def test_a_namespace_without_annotations_has_no_session() -> None:
    assert break_glass_session({"lockflight.dev/guard-writers": "user:jo delete pods"}) is None


def test_a_session_has_its_user_reason_and_end() -> None:
    glass = break_glass_session(ANNOTATIONS)
    assert glass is not None
    assert str(glass) == "by jo until 2026-03-03T12:00:00Z: INC-1"


def test_a_session_expires_at_its_end() -> None:
    glass = break_glass_session(ANNOTATIONS)
    assert glass is not None
    assert [glass.is_expired(UNTIL + timedelta(seconds=s)) for s in (-1, 0, 1)] == [False, True, True]


def test_a_session_with_an_invalid_end_is_expired() -> None:
    glass = break_glass_session({"lockflight.dev/break-glass-until": "tomorrow"})
    assert glass is not None
    assert glass.is_expired(UNTIL)
    assert str(glass) == "by somebody until ?: "


@pytest.mark.parametrize(
    ("written", "owns", "ends"),
    [
        ("10:30", ["guard-changed"], [None, "10:30"]),
        ("09:30", ["guard-changed"], ["09:30", None]),
        ("10:00", ["guard-changed"], [None, None]),
        ("10:30", ["guard-changed", "break-glass-until"], [None, None]),
    ],
    ids=["guard close", "kubectl closed the second", "the same client opened the second", "it has opened a third"],
)
def test_only_the_write_that_noted_a_closing_tells_its_time(written, owns, ends) -> None:
    note = "\n".join(
        f"closed\t=2026-03-03T{at}:00Z\t=jo\t=INC-1\t=2026-03-03T12:00:00Z\t=" for at in ("09:00", "10:00")
    )
    fields = {"f:metadata": {"f:annotations": {".": {}, **{f"f:lockflight.dev/{name}": {} for name in owns}}}}
    namespace = namespace_of(
        {"name": "shop", "managedFields": [{"time": f"2026-03-03T{written}:00Z", "fieldsV1": fields}]}
    )
    assert [each.ended_at and f"{each.ended_at:%H:%M}" for each in closed_sessions(note, namespace.noted_at)] == ends
