"""How the three kinds of removal are named, so that nobody takes one for another."""

from collections.abc import Iterator

from lockflight.api.removals import RemovalOptions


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
    """What approvers have to know."""
    if options is None:
        yield f"Removes {release}"
    elif options.left_in:
        yield f"Removes only the copy of {release} that was left behind in {options.left_in}"
    else:
        yield f"Hands over {release}: it keeps running, and Lockflight no longer manages it"
        yield from (f"May then write in its namespace: {line}" for line in options.writers or ())
