"""Reads from a release's status which rejected sign-offs still stop it, for gates, commands, and pages.

An approver of its change can end one with ``approve --accept-loss NAME``. ``rejected_sign_offs.py`` computes that
status.
"""

from collections.abc import Collection, Iterable

from lockflight.api.rejections import REJECTION_PREFIX, SignOffRejection
from lockflight.api.release import Release


def standing_rejections(release: Release | None) -> list[SignOffRejection]:
    """Return the release's rejected sign-offs that nobody has ended."""
    return [each for each in (release.status.rejections if release else None) or () if each.end is None]


def is_rejected(release: Release) -> bool:
    """Whether the release's last test somewhere was rejected, and nobody has ended that rejection."""
    has_ended = release.status.rejections and not standing_rejections(release)
    return not has_ended and any(each.rejected_in for each in release.status.environments)


def names_to_accept(rejections: Iterable[SignOffRejection]) -> list[str]:
    """Each name once: several people may have rejected the same promotion."""
    return list(dict.fromkeys(each.name for each in rejections))


def describe_accepted(names: Collection[str]) -> str:
    """Return the words that follow "accepts" for the names in an approval's ``acceptsLossOf``."""
    fixes = [name for name in names if not name.startswith(REJECTION_PREFIX)]
    rejected = [name.removeprefix(REJECTION_PREFIX) for name in names if name not in fixes]
    parts = (("the loss of", fixes), ("the rejection of the sign-off in", rejected))
    return " and ".join(f"{words} {', '.join(listed)}" for words, listed in parts if listed)


def accept_options(rejections: Iterable[SignOffRejection]) -> str:
    """The options of ``approve`` with which an approver accepts them."""
    return " ".join(f"--accept-loss {name}" for name in names_to_accept(rejections))
