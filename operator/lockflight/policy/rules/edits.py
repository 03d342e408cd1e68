"""Reads from an object who has edited it, and whether the edit of a rule waits for approval or was rejected.

Admission policies stamp the creator and the editors on each object as annotations.
"""

from collections.abc import Iterable

from lockflight.api.changerequest import Approval
from lockflight.api.common import Meta
from lockflight.api.freezewindow import FreezeWindow
from lockflight.api.governance import is_edit_rejected
from lockflight.api.in_force import has_edit
from lockflight.api.models import Rule
from lockflight.api.releasecalendar import ReleaseCalendar


def editor_since(meta: Meta, generation: int | None, editors: Iterable[str]) -> str | None:
    """Return who has made all edits since ``generation``, which had these ``editors``; None if that is not certain."""
    is_one_edit = generation == meta.generation - 1
    if meta.last_editor is not None and is_one_edit:
        return meta.last_editor
    if not meta.editors:
        return meta.creator
    added = meta.editors - frozenset(editors)
    return next(iter(added)) if len(added) == 1 and is_one_edit else None


def rejection_of(rule: Rule) -> Approval | None:
    """The entry that has rejected the current version."""
    generation, status = rule.metadata.generation, rule.status
    return next((each for each in status.approvals if each.rejects(generation, status.plan_digest)), None)


def has_open_edit(rule: Rule) -> bool:
    """Whether the rule has an edit that is neither in force nor rejected. One that was undone does not count."""
    return has_edit(rule) and rejection_of(rule) is None


def has_stopping_edit(rule: FreezeWindow | ReleaseCalendar) -> bool:
    """Whether what an edit forbids or delays counts already. It does until a role that governs the rule rejects it."""
    return has_edit(rule) and not is_edit_rejected(rule.status, rule.metadata.generation)
