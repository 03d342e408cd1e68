"""Which repositories an environment accepts, and in which branches reviews count."""

from lockflight.api.environment import Entry
from lockflight.api.reviews import DEFAULT_REVIEW_BRANCHES
from lockflight.policy.terms.git_links import is_among_repositories
from lockflight.policy.terms.git_refs import listed_branches


def allows_repository(entry: Entry | None, address: str | None) -> bool:
    """Whether ``entry.repositories`` lists the repository, however it is spelled. False without such a list."""
    return entry is not None and is_among_repositories(address or "", entry.repositories or ())


def review_branches(entry: Entry, *, with_default: bool = True) -> tuple[str, ...]:
    """The names and patterns of the branches where reviews count."""
    return tuple(dict.fromkeys((*listed_branches(entry), *development_branches(entry, with_default=with_default))))


def development_branches(entry: Entry, *, with_default: bool = True) -> tuple[str, ...]:
    """``entry.reviews.branches``."""
    further = entry.reviews.branches if entry.reviews else ()
    default = DEFAULT_REVIEW_BRANCHES if with_default else ()
    return default if further is None else further
