"""A range of 1,000 commits, each with a pull request of its own, fits into GitHub's 5,000 requests an hour."""

import pytest

from lockflight.api.reviews import Reviews, SourceRequest
from lockflight.connector.source_reading import read_source
from lockflight.policy.supply_chain.reviews.chain import CommitHistory
from lockflight.policy.supply_chain.reviews.commits import judge_commits
from tests.fakes.git_stand_ins import GitHubStandIn


@pytest.mark.parametrize("base", ["main", "develop"])
async def test_a_thousand_pull_requests_take_four_requests_each(base):
    async with GitHubStandIn() as stand_in:
        repository, server = stand_in.git.create(), stand_in.connect()
        repository.move("develop", repository.first, "dana")
        for number in range(1000):
            head = repository.change(
                approvers=[f"reviewer{number % 20}"], style=("merge", "squash", "rebase")[number % 3], base=base
            )
        if base == "develop":
            repository.move("main", head, "dana")
        request = SourceRequest(
            repository="git.example/bank/payments",
            revision=head,
            refs=("refs/heads/main",),
            since=(repository.first,),
            branches=("main", "develop"),
        )
        chain = CommitHistory(await read_source(server, request)).chain(repository.first)
    states = [each.verdict.state for each in judge_commits(chain.added, Reviews(), request.branches).values()]
    assert (chain.gap, states) == (None, ["Reviewed"] * 1334)
    assert len(stand_in.exchanges) <= 4100
