"""A branch is cut from develop or main, and an approved pull request takes it to the other. With real git."""

import pytest

from lockflight.api.reviews import Reviews
from lockflight.connector.source_reading import read_source
from lockflight.policy.supply_chain.reviews.chain import CommitHistory
from lockflight.policy.supply_chain.reviews.commits import judge_commits
from tests.real_git import RealServer
from tests.workflow.supply_chain.test_branching import merge, request_for


@pytest.fixture
def server(tmp_path):
    repository = (made := RealServer(tmp_path)).create()
    repository.move("develop", repository.first, "dana")
    return made


async def unreviewed(server):
    """A second release of the commit, which relies on the reading of the first, has to find the same."""
    request = request_for(repository := server.create()).with_fields(branches=("main", "develop"))
    first, found = await read_source(server, request), []
    for history in (CommitHistory(first), CommitHistory(await read_source(server, request, others=[first]), [first])):
        chain = history.chain(repository.first)
        judged = judge_commits(chain.added, Reviews(), request.branches, undoing=chain.undoing)
        assert judged.keys() == set(repository.added(repository.first, request.revision))
        found.append({commit for commit, each in judged.items() if each.verdict.state != "Reviewed"})
    assert found[0] == found[1]
    return found[0]


@pytest.mark.parametrize("approver", ["rita", "outsider"])
@pytest.mark.parametrize(
    ("into_develop", "into_main", "afterwards"),
    [
        ("squash", "fast-forward", "the log lacks develop"),
        ("squash", "fast-forward", "develop catches up"),
        ("merge", "fast-forward", "nothing"),
        ("merge", "merge", "develop catches up"),
    ],
)
async def test_the_commits_of_develop_keep_their_verdicts(server, into_develop, into_main, afterwards, approver):
    repository = server.create()
    pushed = repository.push("develop", "dana")
    repository.push("work", "rita", start="develop")
    repository.review(opened := repository.open("work", "rita", "develop"), "dana")
    repository.merge(opened, into_develop)
    repository.push("next", "sam", start="develop")
    merged = merge(repository, "next", "sam", approver, into_main)
    if afterwards == "develop catches up":
        repository.move("develop", merged, "sam")
    elif afterwards == "the log lacks develop":
        repository.pushes = [each for each in repository.pushes if each.branch != "develop"]
    assert await unreviewed(server) == {pushed}


@pytest.mark.parametrize("written", [0, 1])
async def test_nobody_approves_her_own_commit_on_top_of_develop(server, written):
    repository = server.create()
    pushed = repository.push("develop", "dana")
    own = [repository.push("next", "sam", start="develop", written_by="rita" if n == written else None) for n in (0, 1)]
    merge(repository, "next", "sam", "rita", "fast-forward")
    assert await unreviewed(server) == {pushed, *own}


@pytest.mark.parametrize("style", ["merge", "fast-forward"])
async def test_a_push_that_was_taken_back_can_be_reviewed_and_return_to_develop(server, style):
    repository = server.create()
    repository.push("earlier", "dana")
    before = repository.move("develop", merge(repository, "earlier", approver="rita"), "dana")
    repository.move("work", repository.push("develop", "dana"), "dana")
    repository.move("develop", before, "dana")
    repository.push("work", "dana")
    repository.move("develop", merge(repository, "work", approver="rita", style=style), "dana")
    assert await unreviewed(server) == set()


@pytest.mark.parametrize("approver", ["rita", "outsider"])
@pytest.mark.parametrize("style", ["merge", "fast-forward"])
async def test_the_commits_of_main_keep_their_verdicts_when_it_catches_up_with_develop(server, style, approver):
    repository = server.create()
    pushed = repository.push("main", "dana")
    repository.push("fix", "rita")
    merge(repository, "fix", "rita", "dana", "squash")
    repository.push("back", "sam")
    repository.review(opened := repository.open("back", "sam", "develop"), approver)
    repository.move("main", repository.merge(opened, style), "sam")
    assert await unreviewed(server) == {pushed}


async def test_the_author_of_what_runs_can_approve_a_fast_forward_that_carries_it(server):
    repository = server.create()
    repository.first = repository.push("main", "rita")
    repository.push("back", "sam")
    repository.review(opened := repository.open("back", "sam", "develop"), "rita")
    repository.merge(opened, "fast-forward")
    merge(repository, "develop")
    assert await unreviewed(server) == set()


async def test_a_fast_forward_that_was_read_from_its_middle_hides_no_revert_from_a_longer_range(server):
    repository = server.create()
    repository.push("fix", "sam", line=3)
    fixed = merge(repository, "fix", "sam", "rita", "squash")
    repository.push("work", "dana", line=3, text="line")
    repository.review(opened := repository.open("work", "dana", "develop"), "rita")
    reverted = repository.merge(opened, "fast-forward")
    merge(repository, "develop")
    request = request_for(repository).with_fields(branches=("main", "develop"), since=(fixed, repository.first))
    history = CommitHistory(await read_source(server, request))
    assert [history.chain(since).undoing for since in request.since] == [(reverted,)] * 2
