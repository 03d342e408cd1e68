"""Words the warnings about what a promotion takes away, for approvers and for messages.

A ``Removal`` is one object that the plan deletes or leaves behind, and gives a text such as "deletes data:
PersistentVolumeClaim uploads". ``RemovalOptions`` belong to the removal of a whole application, which is an uninstall,
a handover to another tool, or the removal of a copy that was left behind in a former namespace.
"""

from collections.abc import Collection, Iterable, Iterator, Mapping
from typing import Final

from lockflight.api.removals import MAX_DELETE_DATA, Effect, Removal, RemovalOptions
from lockflight.policy.promotions.status_text import join_names

_MAX_NAMED: Final = 8
_MAX_OPTIONS: Final = 32
_DELETES: Final = "deletes data"
_TOPICS: Final[Mapping[Effect, str]] = {
    Effect.NOT_ALLOWED: _DELETES,
    Effect.DELETED: _DELETES,
    Effect.ALLOWED: "may delete data",
    Effect.DELETED_BY_ROLLBACK: "a rollback deletes data",
    Effect.KEPT: "leaves data behind",
    Effect.STAYS: "does not delete",
    Effect.KEPT_BY_ROLLBACK: "a rollback leaves data behind",
    Effect.FIELDS_REMOVED: "removes what others have added",
    Effect.REMOVED_BY_ROLLBACK: "a rollback removes",
}
LOSSES: Final = frozenset({Effect.NOT_ALLOWED, Effect.DELETED, Effect.ALLOWED, Effect.DELETED_BY_ROLLBACK})
"""The effects that lose data, which every approver has to see."""


def describe_removals(
    removals: Iterable[Removal] | None, effects: Collection[Effect], limit: int = MAX_DELETE_DATA
) -> Iterator[tuple[str, str]]:
    """A topic, such as "deletes data", with up to ``limit`` of its objects, for each of ``effects`` that occurs."""
    names: dict[str, list[str]] = {}
    for removal in removals or ():
        if removal.effect in effects:
            names.setdefault(_TOPICS[removal.effect], []).append(str(removal))
    return ((topic, join_names(objects, limit)) for topic, objects in names.items())


def removal_notes(removals: Collection[Removal] | None) -> Iterator[str]:
    """Yield why the promotion will not start, if so, and the effects on objects that lose no data."""
    harmless = (Effect.FIELDS_REMOVED, Effect.KEPT, Effect.STAYS, Effect.KEPT_BY_ROLLBACK, Effect.REMOVED_BY_ROLLBACK)
    if refusal := describe_refusal(removals):
        yield f"The promotion will not start, because {refusal}"
    yield from (f"{topic.capitalize()}: {names}" for topic, names in describe_removals(removals, harmless))


def deleted_data(removals: Iterable[Removal]) -> str:
    """Such as "deletes data: PersistentVolumeClaim uploads"; empty if the promotion neither does nor may."""
    topics = describe_removals(removals, LOSSES - {Effect.DELETED_BY_ROLLBACK}, _MAX_NAMED)
    return "; ".join(f"{topic}: {names}" for topic, names in topics)


def describe_refusal(removals: Iterable[Removal] | None) -> str:
    """Why the release cannot be deployed, and what to do; empty if it names all the data that it deletes."""
    deleting = [each for each in removals or () if each.deletes_data]
    unnamed = [each for each in deleting if each.effect is Effect.NOT_ALLOWED]
    if not unnamed:
        return ""
    names = list(dict.fromkeys(each.object for each in deleting))
    options = " ".join(f"--delete-data {name}" for name in names[:_MAX_OPTIONS])
    more = f", and likewise for {len(names) - _MAX_OPTIONS} more" if len(names) > _MAX_OPTIONS else ""
    return (
        f"the release {deleted_data(unnamed)}: create a release that keeps this data, or one that may delete it, "
        f"with the options {options}{more}"
    )


# How the three kinds of removal are named, so that nobody takes one for another.


def removal_noun(options: RemovalOptions | None) -> str:
    """Such as "handover". It can be followed by "of RELEASE" or "in ENVIRONMENT"."""
    if options is not None and options.left_in:
        return "removal of the old copy"
    return "handover" if options is not None and options.keep_running else "removal"


def removal_verb(options: RemovalOptions | None) -> str:
    """Such as "hand over". It is followed by the release."""
    if options is not None and options.left_in:
        return "remove the old copy of"
    return "hand over" if options is not None and options.keep_running else "remove"


def removal_effects(release: str, options: RemovalOptions | None) -> Iterator[str]:
    """Yield the sentences that tell approvers what the removal does."""
    if options is None:
        yield f"Removes {release}"
    elif options.left_in:
        yield f"Removes only the copy of {release} that was left behind in {options.left_in}"
    else:
        yield f"Hands over {release}: it keeps running, and Lockflight no longer manages it"
        yield from (f"May then write in its namespace: {line}" for line in options.writers or ())
