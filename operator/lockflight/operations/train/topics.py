"""What has to be discussed before a release goes on with the others."""

from collections.abc import Iterator

from lockflight.api.changerequest import ChangePhase
from lockflight.operations.train.listing import Member


def topics_of(member: Member) -> Iterator[str]:
    """That somebody has stopped it, that it has failed, or that it may lose its place."""
    if (hold := member.release.hold) is not None:
        yield f"is on hold: {hold.reason}"
    yield from objections_to(member)


def objections_to(member: Member) -> Iterator[str]:
    """The same without its hold."""
    passenger, last = member.passenger, member.changes[-1] if member.changes else None
    yield from passenger.rejections
    yield from (f"change {name} asks to replace it" for name in passenger.challengers)
    if last is not None and last.status.phase is ChangePhase.REJECTED:
        yield f"change {last.metadata.name} was rejected"
    elif last is not None and last.spec.cancel is not None:
        yield f"change {last.metadata.name} was canceled: {last.spec.cancel.reason}"
    for fate in (*passenger.earlier, *([passenger.fate] if passenger.fate and passenger.fate.is_taken_back else ())):
        yield fate.explain(member.view.zone)
