"""Defines the labels with which commands and pages leave out old builds when they list objects.

A build is a release with its promotions and changes, and ``past_builds.py`` decides when it is "past". A view that
begins to show older builds has to extend that file. The past is labeled, and not the present, because that would hide
whatever the operator has not seen yet. No gate depends on these labels.
"""

from collections.abc import Iterable
from enum import StrEnum
from typing import Final

from lockflight.api.changerequest import ChangeRequest
from lockflight.api.common import GROUP, Meta
from lockflight.api.environment import Environment
from lockflight.api.promotion import Promotion
from lockflight.policy.changes.debts import is_open_or_owes, named_releases

PAST_LABEL: Final = f"{GROUP}/past"
"""Only on the objects of a past build. Its value is a ``Past``."""
PAST_OF_LABEL: Final = f"{GROUP}/past-of"
"""Names the application. Set with ``PAST_LABEL`` but removed later, so no object is missed between two listings."""


class Past(StrEnum):
    """Who still needs a past build, besides the questions about its own application."""

    NOTABLE = "Notable"
    """The view of the next train, with its forecasts."""
    ORDINARY = "Ordinary"
    """Nobody."""


PRESENT: Final = f"!{PAST_LABEL}"
"""A label selector, like the next one."""
PRESENT_OR_NOTABLE: Final = f"{PAST_LABEL} notin ({Past.ORDINARY})"


def has_returned(meta: Meta) -> bool:
    """Whether the object has just ceased to be past. The rest of its build may still have the label."""
    return PAST_OF_LABEL in meta.labels and PAST_LABEL not in meta.labels


def needed_releases(objects: Iterable[object]) -> set[tuple[str, str]]:
    """Return stack and name of each release that runs, has to be fixed, or has a promotion or an unfinished change."""
    names: set[tuple[str, str]] = set()
    for obj in objects:
        match obj:
            case Promotion():
                names.add((obj.metadata.namespace, obj.spec.release_ref.name))
            case Environment():
                running = [name for row in obj.installed for name in (row.release, *row.running_releases)]
                running += (each.release for each in obj.status.failed_migrations or ())
                names.update((obj.metadata.namespace, name) for name in running)
            case ChangeRequest() if is_open_or_owes(obj):
                names |= named_releases(obj)
    return names
