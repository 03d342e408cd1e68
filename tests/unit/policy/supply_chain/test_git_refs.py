"""Patterns of branches, and the tags of a version."""

import pytest

from lockflight.api.environment import Entry
from lockflight.policy.rules.tightening import check_branches
from lockflight.policy.supply_chain.git import matches_branch, version_tags

PATTERNS = ("main", "release/*", "v[12]", "a?")


@pytest.mark.parametrize("branch", ["main", "release/1.0", "release/cards/1.0"])
def test_branches_that_match(branch: str) -> None:
    assert matches_branch(branch, PATTERNS)


@pytest.mark.parametrize(
    "branch",
    [None, "Main", "main2", "my/release/1", "release/", "release/../x", "release/1~1", "release/*", "v1", "ab"],
)
def test_branches_that_do_not_match(branch: str | None) -> None:
    assert not matches_branch(branch, PATTERNS)


@pytest.mark.parametrize(
    ("field", "branches", "is_allowed"),
    [
        ("branches", ["release/1.0", "release/2.*"], True),
        ("branches", ["release*"], False),
        ("branches", ["hotfix/1"], False),
        ("branches", [], False),
        ("fixBranches", ["hotfix/cards-*", "release/*"], True),
        ("fixBranches", [], True),
        ("fixBranches", ["*"], False),
    ],
)
def test_an_environment_can_only_narrow_its_baseline(field: str, branches: list[str], *, is_allowed: bool) -> None:
    baseline, refused = Entry(branches=("main", "release/*"), fix_branches=("hotfix/*",)), []
    check_branches(Entry.model_validate({field: branches}), baseline, lambda name, *_: refused.append(name))
    assert refused == ([] if is_allowed else [f"entry.{field}"])


def test_a_tag_may_name_its_own_application() -> None:
    tags = set(version_tags("cards", "1.0.0"))
    assert tags >= {"1.0.0", "v1.0.0", "cards-1.0.0", "cards/v1.0.0", "cards@1.0.0"}
    assert tags.isdisjoint({"loans-1.0.0", "cards-api-1.0.0", "cards-1.0.1"})
