"""The rejected sign-offs that stop a release, and the commands that end them: for gates, commands, and pages."""

from collections.abc import Collection, Iterable

from lockflight.api.rejections import REJECTION_PREFIX, SignOffRejection
from lockflight.api.release import Release


def standing_rejections(release: Release | None) -> list[SignOffRejection]:
    """Those that nobody has ended."""
    return [each for each in (release.status.rejections if release else None) or () if each.end is None]


def is_rejected(release: Release) -> bool:
    """Whether its last test somewhere was rejected, and nobody has ended that. Earlier versions only kept the first."""
    has_ended = release.status.rejections and not standing_rejections(release)
    return not has_ended and any(each.rejected_in for each in release.status.environments)


def names_to_accept(rejections: Iterable[SignOffRejection]) -> list[str]:
    """Each name once: several people may have rejected the same promotion."""
    return list(dict.fromkeys(each.name for each in rejections))


def describe_accepted(names: Collection[str]) -> str:
    """What follows "accepts" for the names in an approval's ``acceptsLossOf``."""
    fixes = [name for name in names if not name.startswith(REJECTION_PREFIX)]
    rejected = [name.removeprefix(REJECTION_PREFIX) for name in names if name not in fixes]
    parts = (("the loss of", fixes), ("the rejection of the sign-off in", rejected))
    return " and ".join(f"{words} {', '.join(listed)}" for words, listed in parts if listed)


def accept_options(rejections: Iterable[SignOffRejection]) -> str:
    """The options of ``approve`` with which an approver accepts them."""
    return " ".join(f"--accept-loss {name}" for name in names_to_accept(rejections))
