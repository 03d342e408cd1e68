"""Which branches a pattern stands for, and which tags name a version."""

import re
from collections.abc import Iterable
from fnmatch import fnmatchcase
from typing import Final

from lockflight.api.environment import Entry

_NOT_IN_A_BRANCH: Final = re.compile(r"[\x00-\x20\x7f~^:?*\[\\]|\.\.|@\{|(^|/)[./]|[./]$")
"""What Git forbids in a name. A server might read ``hotfix/../main`` or ``hotfix/a~1`` as something else."""


def is_pattern(branch: str) -> bool:
    """Whether it has a ``*``, which stands for any text, including slashes."""
    return "*" in branch


def is_covered(pattern: str, patterns: Iterable[str]) -> bool:
    """Whether one of ``patterns`` matches every branch that ``pattern`` does."""
    return any(fnmatchcase(pattern, re.sub(r"[?\[]", r"[\g<0>]", each)) for each in patterns)


def matches_branch(branch: str | None, patterns: Iterable[str]) -> bool:
    """Whether the branch is listed, by its name or by a pattern."""
    if not branch:
        return False
    is_valid = _NOT_IN_A_BRANCH.search(branch) is None
    return is_covered(branch, (each for each in patterns if is_valid or not is_pattern(each)))


def listed_branches(entry: Entry) -> tuple[str, ...]:
    """``branches`` with ``fixBranches``; empty if any branch may enter."""
    return (*entry.branches, *(entry.fix_branches or ())) if entry.branches else ()


def is_fix_branch(branch: str | None, entry: Entry) -> bool:
    """Whether only ``fixBranches`` admits the branch."""
    return matches_branch(branch, listed_branches(entry)) and not matches_branch(branch, entry.branches or ())


def version_tags(application: str, version: str) -> tuple[str, ...]:
    """The tags that name this version. In a repository with several applications, they begin with its name."""
    prefixes = ("", *(f"{application}{separator}" for separator in "-/@" if application))
    return tuple(f"{prefix}{letter}{version}" for prefix in prefixes for letter in ("v", ""))
