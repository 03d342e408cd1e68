"""Break-glass sessions in the annotations of a Namespace."""

from datetime import UTC, datetime, timedelta

from lockflight.policy.targets.access.guard import break_glass_session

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
