"""Merges with several merge bases, as real git makes them."""

import pytest

from lockflight.adapters.git_servers.contents import _shows_lines
from lockflight.ports.git_servers import Commit, Repository
from tests.real_git import SHARED, RealServer

REPOSITORY = Repository(id="1", path="bank/payments")


@pytest.fixture
def server(tmp_path):
    server = RealServer(tmp_path)
    git = server.create()
    git.move("develop", git.first, "dana")
    return server


def release_and_hotfix(git, version):
    git.push(f"release-{version}", "dana", start="develop", line=10, text=version)
    git.push(f"hotfix-{version}", "dana", line=200, text=version)
    for base in ("main", "develop"):
        for branch in ("hotfix", "release"):
            git.push_merge(base, f"{branch}-{version}", "dana")
    assert len(git.bases("main", "develop")) == 2


async def verdicts(server, tree=None):
    """Whether the merge of develop into main is clean, and whether it is what a pull request has shown."""
    git = server.create()
    parents = git.branches["main"], git.branches["develop"]
    sha = git.commit(tree or git.merged(*parents), parents, "dana")
    is_clean = await server.is_clean_merge(REPOSITORY, Commit(sha=sha, parents=parents, authors=()))
    return is_clean, await server._has_changes_of(REPOSITORY, *parents, parents[0], sha)


async def test_merge_is_clean_although_the_bases_have_two_bases_themselves(server):
    git = server.create()
    for version in ("1.1", "1.2", "1.3"):
        release_and_hotfix(git, version)
    git.push("develop", "dana", line=10, text="1.4")
    git.push("main", "dana", line=300)
    merged = git.merged(git.branches["main"], git.branches["develop"])

    assert await verdicts(server) == (True, True)
    assert await verdicts(server, git.edited(merged)) == (False, False)
    # What the release alone would give as the base: the hotfix is gone.
    assert await verdicts(server, git.edited(merged, 200, "1.2")) == (False, False)


@pytest.mark.parametrize("also", [None, 10])
async def test_approval_does_not_cover_a_revert_that_the_diff_from_one_base_hides(server, also):
    git = server.create()
    release_and_hotfix(git, "1.1")
    git.push("develop", "dana", line=200, text="line")
    git.push("develop", "dana", line=also)
    assert "200" not in git.git("diff", git.branches["release-1.1"], git.branches["develop"], "--", SHARED).split()

    assert await verdicts(server) == (True, False)


def test_a_visible_edit_does_not_cover_the_loss_of_the_line_next_to_it():
    start, base = b"a\nx\nb\n", b"a\ncheck\nx\nb\n"
    assert _shows_lines(start, base, base, b"a\ncheck\ny\nb\n")
    assert not _shows_lines(start, base, base, b"a\ny\nb\n")


@pytest.mark.parametrize(("resolution", "is_clean"), [("both", True), ("release", False), ("line", False)])
async def test_where_the_bases_conflict_both_sides_have_to_agree(server, resolution, is_clean):
    git = server.create()
    bases = [git.push(branch, "dana", line=10, text=branch) for branch in ("release", "hotfix")]
    for branch, text in (("main", "both"), ("develop", resolution)):
        git.move(branch, git.commit(git.edited(git.first, 10, text), bases, "dana"), "dana")
    git.push("develop", "dana", line=100)
    git.push("main", "dana", line=300)
    expected = git.edited(git.branches["main"], 100)

    assert await verdicts(server, None if is_clean else expected) == (is_clean, is_clean)


@pytest.mark.parametrize(("text", "stands"), [("upper", True), ("line", False)])
async def test_approval_of_a_whole_stack_covers_its_rest_unless_that_undoes_the_lower_part(server, text, stands):
    git = server.create()
    git.push("lower", "dana", line=10, text="lower")
    git.push("upper", "dana", start="lower", line=10, text=text)
    git.push("upper", "dana")
    git.review(upper := git.open("upper", "dana", "develop"), "rita")
    git.merge(git.open("lower", "dana"))
    git.retarget(upper, "main")
    merged = git.merge(upper)
    pull = await server.pull_request(REPOSITORY, Commit(sha=merged, parents=(upper.onto, upper.head), authors=()))
    assert [each.is_for_same_changes for each in pull.reviews] == [stands]
