"""Somebody's own GitServer, which has only the six methods and the fields that were first released."""

from dataclasses import MISSING, fields
from types import SimpleNamespace

import pytest

from lockflight.api.reviews import Reviews
from lockflight.connector.source_reading import read_source
from lockflight.policy.supply_chain.reviews.chain import CommitHistory
from lockflight.policy.supply_chain.reviews.commits import judge_commits
from lockflight.ports.git_servers import GitServer, PullRequest
from tests.real_git import RealServer
from tests.workflow.custody import Audited, exceptions
from tests.workflow.supply_chain.test_branching import merge, request_for, verdict
from tests.workflow.test_random_histories import HONEST, SLIPS, Work


def basic(server):
    async def pull_request(repository, commit):
        pull = await server.pull_request(repository, commit)
        required = (each.name for each in fields(PullRequest) if each.default is each.default_factory is MISSING)
        return pull and PullRequest(**{name: getattr(pull, name) for name in required})

    methods = {name: getattr(server, name) for name in vars(GitServer) if not name.startswith("_")}
    assert methods.keys() == {"close", "contains", "first_parents", "pull_request", "repository", "tag"}
    return SimpleNamespace(**methods | {"pull_request": pull_request})


@pytest.fixture
async def bank(fake):
    made = Audited(fake)
    made.server = basic(made.server)
    await fake.environment("production", made.production())
    made.repository.move("develop", made.repository.first, "dana")
    return made


async def test_reviewed_work_passes_and_a_force_push_does_not(bank):
    repository = bank.repository
    repository.push("old", "dana")
    for style in ("merge", "squash", "rebase"):
        ran = repository.change(style=style)
    assert await verdict(bank) == "Succeeded"
    repository.change("rita", ["sam"])
    repository.push_merge("old", "main", "dana")
    merge(repository, "old", approver="rita")
    repository.change(base="develop")
    merge(repository, "develop")
    assert await verdict(bank, "1.1.0") == "Succeeded"
    report = await bank.report()
    assert {each["id"] for each in report["deployments"][-1]["commits"]} == set(repository.added(ran))
    assert (report["exitCode"], exceptions(report)) == (0, [])
    repository.move("main", ran, "dana")
    repository.change()
    assert "force push" in await verdict(bank, "1.2.0")


async def test_no_approval_hides_a_direct_push_to_develop(bank):
    repository = bank.repository
    repository.move("next", pushed := repository.push("develop", "dana"), "sam")
    repository.push("next", "sam")
    merge(repository, "next", approver="lee")
    assert (await verdict(bank)).startswith(
        f"commit {pushed[:12]} cannot be checked (it may have been pushed to develop"
    )


@pytest.mark.parametrize("seed", [1, 4])
async def test_every_commit_is_listed_and_none_without_a_review_passes(tmp_path, seed):
    repository = (server := RealServer(tmp_path)).create()
    work = Work(repository, seed)
    work.play(work.random.sample((*HONEST, *SLIPS), 6))
    request = request_for(repository).with_fields(branches=("main", "develop"))
    chain = CommitHistory(await read_source(basic(server), request)).chain(repository.first)
    judged = judge_commits(chain.added, Reviews(exempt=("bot",)), request.branches)
    assert judged.keys() == set(repository.added(repository.first, request.revision))
    with_changes = (judged[commit] for commit in work.unreviewed if not judged[commit].merge.clean)
    assert {each.verdict.state for each in with_changes} == {"Unreviewed"}
