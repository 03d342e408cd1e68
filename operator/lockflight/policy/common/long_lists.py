"""Cuts the lists of a status to the lengths that the CRDs allow, and counts what is left out in ``status.unlisted``.

Decisions read the whole lists, which are only cut when the status is written. A list belongs here only if cutting it
cannot make a later decision more lenient: it is only shown, or it names what is allowed. The exception is what an
environment remembers of applications that have left, because that has to end somewhere.
"""

from collections.abc import Callable, Mapping, Sequence
from typing import Any, Final, cast

from pydantic.alias_generators import to_camel

from lockflight.api.changerequest import MAX_OVERLAPS, ChangeRequestStatus
from lockflight.api.common import MAX_FREEZES, MAX_TARGETS, MOST_IMAGES
from lockflight.api.consequences import MAX_CONSEQUENCES
from lockflight.api.environment import EnvironmentStatus
from lockflight.api.failures import MAX_REPLACED_FAILURES
from lockflight.api.fixes import MAX_FIXED_APPLICATIONS, MAX_UNDONE
from lockflight.api.neighbors import MAX_NEIGHBORS
from lockflight.api.obstacles import MAX_BLOCKING_FREEZES, MAX_OBSTACLES
from lockflight.api.promotion import MAX_HISTORY_ENTRIES, MAX_REPEATED_HOOKS, HistoryEntry, PromotionStatus
from lockflight.api.release import MAX_BULK_CHANGES, MAX_EARLIER_PASSAGES, ReleaseStatus
from lockflight.api.removals import MAX_DELETE_DATA, MAX_HARMLESS, Effect, Removal
from lockflight.api.replacing import MAX_REPLACED
from lockflight.api.scans import MAX_SUMMARIES
from lockflight.api.services import MAX_REMEMBERED

_Limit = int | Callable[[Sequence[Any]], tuple[Any, ...]] | Mapping[str, "_Limit"]


def _worst_removals(removals: Sequence[Removal]) -> tuple[Removal, ...]:
    of_data = [each for each in removals if each.deletes_data or each.effect is Effect.ALLOWED]
    harmless = [each for each in removals if not each.deletes_data and each.effect is not Effect.ALLOWED]
    return (*of_data[:MAX_DELETE_DATA], *harmless[:MAX_HARMLESS])


def _first_and_latest(history: Sequence[HistoryEntry]) -> tuple[HistoryEntry, ...]:
    """Keep the latest entries and the first, from which gates read since when the promotion has waited."""
    return history[0], *history[1:][1 - MAX_HISTORY_ENTRIES :]


def _latest(limit: int) -> _Limit:
    return lambda rows: tuple(rows[-limit:])


_FORGETTING: Final = ("departures", "failedMigrations", "fixes", "leftBehind", "removedTargets", "renames")
"""What these lists leave out may or may not be found again, so their count is the most that were left out at once."""
_GROWING: Final = ("history", "repeatedHooks")
"""These lists are never computed again, but added to, so that their counts add up."""
_IMAGES: Final = {"images": MOST_IMAGES, "other_images": MOST_IMAGES}
_LIMITS: Final[Mapping[type, Mapping[str, _Limit]]] = {
    ChangeRequestStatus: {
        "conflicts": MAX_OVERLAPS,
        "consequences": MAX_CONSEQUENCES,
        "freezes": MAX_OVERLAPS,
        "obstacles": MAX_OBSTACLES,
        "obstacles[]": {"freezes": MAX_BLOCKING_FREEZES},
        "plans[]": {"immutable": MAX_REPLACED, "removals": _worst_removals},
        "replaced_failures": MAX_REPLACED_FAILURES,
        "scans": MAX_SUMMARIES,
        "undoes": MAX_UNDONE,
        "used_by[]": {"freezes": MAX_FREEZES},
    },
    EnvironmentStatus: {
        "departures": _latest(MAX_REMEMBERED),
        "failed_migrations": MAX_TARGETS,
        "fixes": MAX_FIXED_APPLICATIONS,
        "left_behind": MAX_TARGETS,
        "removed_targets": _latest(MAX_TARGETS),
        "renames": _latest(MAX_REMEMBERED),
    },
    PromotionStatus: {
        "authorization": {"freezes": MAX_FREEZES, "undoes": MAX_UNDONE},
        "beside": MAX_NEIGHBORS,
        "components[]": {"kept": MAX_REPLACED, "left_out": MAX_REPLACED, "repeated_hooks": MAX_REPEATED_HOOKS},
        "gates[]": {"freezes": MAX_FREEZES},
        "history": _first_and_latest,
        "plan": {"components[]": _IMAGES, "removals": _worst_removals},
    },
    ReleaseStatus: {
        "bulk_changes": MAX_BULK_CHANGES,
        "earlier_passages": MAX_EARLIER_PASSAGES,
        "environments[]": {**_IMAGES, "commits": MOST_IMAGES},
    },
}
"""For each field: how many entries it holds, which of them, or the limits inside it. ``[]`` means in each entry."""


def within_limits[Status](status: Status, stored: Status) -> Status:
    """``status`` as it can be written in place of ``stored``. It says what its lists leave out."""
    if type(status) not in _LIMITS:
        return status
    counted, unlisted = getattr(stored, "unlisted", None) or {}, dict[str, int]()
    # After a conflict, ``stored`` was read again, so that equal lists are no longer the same objects.
    is_read_again = getattr(status, "unlisted", None) is not getattr(stored, "unlisted", None)

    def cut(value: Any, old: Any, limit: _Limit, path: str) -> Any:
        if not value:
            return value
        if isinstance(limit, Mapping):
            fields: dict[str, Any] = {}
            for key, inner in limit.items():
                name = key.removesuffix("[]")
                new, before = fields.get(name, getattr(value, name)), getattr(old, name, None)
                if not (path or counted) and new is before:
                    # It is not written again.
                    continue
                at = f"{path}.{to_camel(name)}"
                if name == key:
                    fields[name] = cut(new, before, inner, at)
                else:
                    rows = dict(enumerate(before or ()))
                    fitted = tuple(cut(row, rows.get(n), inner, f"{at}[{n}]") for n, row in enumerate(new))
                    fields[name] = new if fitted == new else fitted
            is_same = all(each is getattr(value, name) for name, each in fields.items())
            return value if is_same else value.with_fields(**fields)
        kept, field = value[:limit] if isinstance(limit, int) else limit(value), path.removeprefix(".")
        # A list that was not computed again has been cut before.
        was_cut = value is old or (is_read_again and value == old) or field.endswith(_GROWING)
        known, more = counted.get(field, 0), len(value) - len(kept)
        if more := max(known, more) if field in _FORGETTING else more + (known if was_cut else 0):
            unlisted[field] = more
        return kept if len(kept) < len(value) else value

    return cast(Status, cut(status, stored, _LIMITS[type(status)], "").with_fields(unlisted=unlisted or None))


def describe_unlisted(unlisted: Mapping[str, int] | None) -> list[str]:
    """A sentence for each list that was cut."""
    return [
        f"The list status.{field} is too long: some entries are left out ({count})"
        for field, count in (unlisted or {}).items()
    ]
