"""Branches, ``entry.repositories``, and ``entry.reviews``: a stack can only tighten those of its baseline."""

from collections.abc import Callable

from lockflight.api.environment import Entry
from lockflight.api.reviews import DEFAULT_REVIEW_BRANCHES, Reviews
from lockflight.policy.terms.git_links import is_among_repositories
from lockflight.policy.terms.git_refs import is_covered, listed_branches

Refuse = Callable[[str, object, str], None]


def check_branches(own: Entry, base: Entry, refuse: Refuse) -> None:
    """An environment may admit no branch that its baseline does not, and those for fixes only for fixes."""
    if not base.branches:
        return
    # An empty list allows every branch.
    is_narrower = bool(own.branches) and all(is_covered(each, base.branches) for each in own.branches or ())
    if own.branches is not None and not is_narrower:
        refuse("entry.branches", list(own.branches), f"a subset of {list(base.branches)}")
    if others := [each for each in own.fix_branches or () if not is_covered(each, listed_branches(base))]:
        refuse("entry.fixBranches", others, f"a subset of {list(listed_branches(base))}")


def merge_repositories(own: Entry, base: Entry, refuse: Refuse) -> tuple[str, ...] | None:
    """The repositories of an environment, which must be among those of its baseline."""
    if own.repositories is None or base.repositories is None:
        return own.repositories or base.repositories
    if others := [each for each in own.repositories if not is_among_repositories(each, base.repositories)]:
        refuse("entry.repositories", ", ".join(others), "repositories of the baseline")
        return base.repositories
    return own.repositories


def merge_reviews(own: Reviews | None, base: Reviews | None, refuse: Refuse) -> Reviews | None:
    """Return the stricter of an environment's and its baseline's rules for reviews.

    Each attempt to loosen the baseline is passed to ``refuse``, and the baseline's value then applies, so the result is
    never weaker than that. A stack can name the starting commits that its baseline does not.
    """
    if own is None or base is None:
        return own or base
    if own.count and base.count and own.count < base.count:
        refuse("entry.reviews.count", own.count, f"at least {base.count}")
    inherited = {name.casefold() for name in base.exempt or ()}
    if others := [name for name in own.exempt or () if name.casefold() not in inherited]:
        refuse("entry.reviews.exempt", ", ".join(others), "accounts that the baseline exempts")
    # Fewer branches are no stricter: a direct push to a branch that is left out needs only a later pull request.
    branches = DEFAULT_REVIEW_BRANCHES if base.branches is None else base.branches
    if own.branches is not None and set(own.branches) != set(branches):
        refuse("entry.reviews.branches", list(own.branches), f"{list(branches)}, as the baseline says")
    if own.accept_suggestions and not base.accept_suggestions:
        refuse("entry.reviews.acceptSuggestions", "true", "false, as the baseline says")
    if files := [path for path in own.version_files or () if path not in (base.version_files or ())]:
        refuse("entry.reviews.versionFiles", ", ".join(files), "files that the baseline lists")
    # The baseline's entries come last, so they win where both name an application.
    starts = {each.application: each for each in (*(own.starting_commits or ()), *(base.starting_commits or ()))}
    for each in own.starting_commits or ():
        if each != starts[each.application]:
            name = f"entry.reviews.startingCommits[{each.application}]"
            refuse(name, each.commit, f"{starts[each.application].commit}, as the baseline says")
    return Reviews(
        count=max(filter(None, (own.count, base.count)), default=None),
        # A stack's own list only counts if it is a part of the baseline's. The same goes for the version files.
        exempt=base.exempt if own.exempt is None or others else own.exempt,
        branches=base.branches,
        # A stack can turn this off, but not on.
        accept_suggestions=None if own.accept_suggestions is False else base.accept_suggestions,
        version_files=base.version_files if own.version_files is None or files else own.version_files,
        starting_commits=tuple(starts.values()) or None,
    )


def check_review_rules(entry: Entry | None, refuse: Refuse) -> None:
    """Reviews prove nothing unless it is known where they count: anybody can merge into a fork or a branch."""
    if entry is None or entry.reviews is None:
        return
    for name, allowed in (("repositories", entry.repositories), ("branches", entry.branches)):
        if not allowed:
            refuse(f"entry.{name}", "absent", "set, because entry.reviews counts only pull requests into those")
