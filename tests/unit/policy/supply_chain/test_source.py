"""Reading a Git server, joining readings, and judging merges."""

import json
from collections.abc import Callable
from dataclasses import replace
from datetime import timedelta
from typing import Any

import pytest

from lockflight.api.coverage import Contribution, Coverage
from lockflight.api.environment import Entry
from lockflight.api.identities import Identities
from lockflight.api.reviews import GapCause, Merge, Reviews, SourceReading, SourceRequest, branch_ref
from lockflight.connector import source_reading
from lockflight.connector.source_reading import read_source
from lockflight.policy.approvals.coverage import describe_authors
from lockflight.policy.approvals.persons import Persons
from lockflight.policy.rules.tightening import check_review_rules, merge_repositories, merge_reviews
from lockflight.policy.supply_chain.git import without_login
from lockflight.policy.supply_chain.reviews.approval import judge_merge
from lockflight.policy.supply_chain.reviews.chain import CommitHistory
from lockflight.ports.errors import RefusedError
from lockflight.ports.git_servers import Commit, Decision, PullRequest, RateLimitError, Repository
from tests.fakes.git_server import FakeGitServer, FakeRepository

NAME = "git.example/bank/payments"


def commits_of(chain):
    return tuple(commit for merge in chain.merges for commit in merge.commits)


@pytest.fixture
def server() -> FakeGitServer:
    return FakeGitServer()


@pytest.fixture
def repository(server: FakeGitServer) -> FakeRepository:
    return server.create()


def request(repository: FakeRepository, since: str | None = None, branch: str = "main") -> SourceRequest:
    name, revision = f"git.example/{repository.facts.path}", repository.branches[branch]
    return SourceRequest(
        repository=name, revision=revision, refs=(branch_ref(branch),), since=(since or repository.first,)
    )


async def last_merge(server: FakeGitServer, repository: FakeRepository) -> Merge:
    """As the API server stores it."""
    reading = SourceReading.model_validate((await read_source(server, request(repository))).dump())
    return CommitHistory(reading).chain(repository.first).merges[0]


# Approvals


def _approved_then(act: Callable[[FakeRepository], object]) -> Callable[[FakeRepository], object]:
    return lambda repository: (repository.review(1, "rita"), act(repository))


def _approved_after(act: Callable[[FakeRepository], object]) -> Callable[[FakeRepository], object]:
    return lambda repository: (act(repository), repository.review(1, "rita"))


@pytest.mark.parametrize(
    ("act", "problem"),
    [
        (lambda r: r.review(1, "rita"), ""),
        (_approved_after(lambda r: r.review(1, "rita", Decision.CHANGES_REQUESTED)), ""),
        (lambda r: None, "has 0 of 1 approvals"),
        (lambda r: r.review(1, "Dana"), "Dana is an author"),
        (lambda r: r.review(1, "helper[bot]"), "is not a person"),
        (_approved_after(lambda r: r.push("work", "rita", written_by="dana")), "rita is an author"),
        (_approved_after(lambda r: r.push("work", "dana", written_by="rita")), "rita is an author"),
        (_approved_after(lambda r: r.push("work", "dana", co_authors=["rita"])), "rita is an author"),
        (_approved_after(lambda r: r.readers.add("rita")), "rita has no write access"),
        (_approved_then(lambda r: r.push("work", "dana")), "rita approved before the last push"),
        (_approved_then(lambda r: r.retarget(1, "main")), "rita approved before the last push"),
        (_approved_then(lambda r: r.dismiss(1, "rita")), "rita was dismissed"),
        (_approved_then(lambda r: r.review(1, "RITA", Decision.CHANGES_REQUESTED)), "RITA requested changes"),
    ],
)
async def test_which_approvals_count(server: FakeGitServer, repository: FakeRepository, act: Any, problem: str) -> None:
    repository.push("work", "dana")
    repository.open("work", "dana")
    act(repository)
    repository.merge(1)
    repository.review(1, "late")
    verdict = judge_merge(await last_merge(server, repository), Reviews(), ["main"])
    assert (verdict.state, problem in verdict.problem) == ("Unreviewed" if problem else "Reviewed", True)


@pytest.mark.parametrize(
    ("facts", "problem"),
    [
        ({"pushers": None}, "does not say who pushed"),
        ({"last_push": None}, "does not say who pushed"),
        ({"head": "b" * 40}, "approved before the last push"),
        ({"is_merged_unchanged": False}, "does not confirm its merge"),
        ({"base_branch": "feature"}, "was merged into feature"),
        ({"base_repository_id": "a fork"}, "came without a pull request"),
    ],
)
async def test_what_the_server_does_not_confirm_is_not_reviewed(
    server: FakeGitServer, repository: FakeRepository, facts: dict[str, Any], problem: str
) -> None:
    repository.change()
    repository.pulls[1].merged = replace(repository.pulls[1].merged, **facts)
    verdict = judge_merge(await last_merge(server, repository), Reviews(), ["main"])
    assert (verdict.state, problem in verdict.problem) == ("Unreviewed", True)


async def test_an_approval_in_the_second_of_the_push_does_not_count(
    server: FakeGitServer, repository: FakeRepository
) -> None:
    repository.change()
    pull = repository.pulls[1]
    pull.merged = replace(pull.merged, last_push=pull.reviews[0].at + timedelta(milliseconds=500))
    assert judge_merge(await last_merge(server, repository), Reviews(), ["main"]).state == "Unreviewed"


async def test_aliases_are_applied_to_stored_facts(server: FakeGitServer, repository: FakeRepository) -> None:
    repository.change(approvers=["rita", "rk-42"])
    merge = await last_merge(server, repository)

    def judged(count: int, **aliases: str) -> str:
        rows = [{"person": f"{person}@bank.example", "names": names.split()} for person, names in aliases.items()]
        return judge_merge(merge, Reviews(count=count), ["main"], Persons(Identities(aliases=rows))).state

    assert (judged(2), judged(2, rita="rk-42"), judged(1, rita="rk-42")) == ("Reviewed", "Unreviewed", "Reviewed")
    assert judged(1, somebody="dana rita rk-42") == "Unreviewed"


@pytest.mark.parametrize(
    ("opener", "pusher", "style", "state"),
    [
        ("renovate[bot]", "renovate[bot]", "squash", "Exempt"),
        ("renovate[bot]", "dana", "squash", "Unreviewed"),
        ("dana", "renovate[bot]", "squash", "Unreviewed"),
        ("renovate[bot]", "renovate[bot]", "by-hand", "Unreviewed"),
    ],
)
async def test_an_exemption_goes_by_accounts(
    server: FakeGitServer, repository: FakeRepository, opener: str, pusher: str, style: Any, state: str
) -> None:
    repository.push("work", pusher, written_by="renovate[bot]")
    repository.merge(repository.open("work", opener), style)
    assert (
        judge_merge(await last_merge(server, repository), Reviews(exempt=("Renovate[bot]",)), ["main"]).state == state
    )


# Chains


async def test_a_rebase_is_one_merge_and_only_its_end_is_reviewed(
    server: FakeGitServer, repository: FakeRepository
) -> None:
    for _ in range(3):
        repository.push("work", "dana")
    repository.review(repository.open("work", "dana"), "rita")
    repository.merge(1, "rebase")
    commits = [each.sha for each in repository.first_parents(repository.branches["main"])][:3]
    history = CommitHistory(whole := await read_source(server, request(repository)))
    assert judge_merge(history.chain(commits[1]).merges[0], Reviews(), ["main"]).state == "Reviewed"
    assert [merge.commits for merge in history.chain(repository.first).merges] == [tuple(commits)]
    assert [merge.commits for merge in history.chain(commits[1]).merges] == [(commits[0],)]
    inside = await read_source(server, request(repository).with_fields(revision=commits[1]), others=[whole])
    (part,) = CommitHistory(inside, [whole]).chain(repository.first).merges
    assert (part.commits, judge_merge(part, Reviews(), ["main"]).state) == (tuple(commits[1:]), "Unreviewed")
    assert (history.reaches(commits[2]), history.reaches("c" * 40)) == (True, False)


async def test_the_readings_of_a_fork_are_not_joined(server: FakeGitServer, repository: FakeRepository) -> None:
    repository.change()
    earlier = await read_source(server, request(repository))
    repository.change()
    reading = await read_source(server, request(repository), others=[earlier])
    assert CommitHistory(reading, [earlier]).chain(repository.first).gap is None
    for fork in (earlier.with_fields(repository_id="2"), earlier.with_fields(repository="other.example/bank/payments")):
        assert CommitHistory(reading, [fork]).chain(repository.first).gap is GapCause.UNREAD


async def test_a_repository_that_was_replaced_is_not_read_on(server: FakeGitServer, repository: FakeRepository) -> None:
    reading = await read_source(server, request(repository))
    server.create()
    with pytest.raises(RefusedError, match="was replaced by another repository"):
        await read_source(server, request(repository), reading)


async def test_what_runs_may_come_in_with_a_merged_branch(server: FakeGitServer, repository: FakeRepository) -> None:
    repository.branches["stable"] = repository.first
    running = repository.change(base="stable")
    on_main = repository.change()
    merged = repository.merge(repository.open("stable", "dana"))
    chain = CommitHistory(await read_source(server, request(repository, running))).chain(running)
    assert (commits_of(chain), chain.base, chain.gap) == ((merged, on_main), repository.first, None)
    assert chain.added_commits == (merged, *repository.with_own(on_main))


@pytest.mark.parametrize("style", ["merge", "rebase"])
async def test_a_branch_that_leaves_from_inside_a_pull_request_has_diverged(
    server: FakeGitServer, repository: FakeRepository, style: Any
) -> None:
    for _ in range(2):
        repository.push("work", "dana")
    running = repository.merge(repository.open("work", "dana"), style)
    repository.move("release/1", repository.added(repository.first)[-1], "dana")
    repository.change(base="release/1")
    asked = request(repository, running, "release/1").with_fields(branches=("main", "release/*"))
    assert CommitHistory(await read_source(server, asked)).chain(running).gap is GapCause.DIVERGED


class LimitedServer(FakeGitServer):
    """Refuses every 350th look-up of a pull request."""

    lookups = 0

    async def pull_request(self, repository: Repository, commit: Commit) -> PullRequest | None:
        self.lookups += 1
        if self.lookups % 350 == 0:
            msg = "the limit is used up"
            raise RateLimitError(msg, timedelta(hours=1), self.repositories[repository.path].now)
        return await super().pull_request(repository, commit)


async def test_a_thousand_pull_requests_are_read_once_across_rate_limits() -> None:
    server = LimitedServer()
    repository = server.create()
    for number in range(1000):
        repository.change(f"developer-{number % 40}", ["a-first-reviewer"], "squash")
    saved: list[SourceReading | None] = [None]

    async def save(reading: SourceReading) -> None:
        saved.append(reading)

    for _ in range(2):
        with pytest.raises(RateLimitError):
            await read_source(server, request(repository), saved[-1], save=save)
        assert CommitHistory(saved[-1]).chain(repository.first).gap is GapCause.UNREAD
    reading = await read_source(server, request(repository), saved[-1], save=save)
    chain = CommitHistory(SourceReading.model_validate(reading.dump())).chain(repository.first)
    assert (len(commits_of(chain)), chain.gap, server.lookups) == (1000, None, 1002)
    assert len(json.dumps(reading.dump(), separators=(",", ":"))) < 520_000
    assert len(saved) < 20


@pytest.mark.parametrize(("limit", "value"), [("MAX_NEW_COMMITS", 2), ("MAX_BYTES", 600)])
async def test_a_range_that_is_too_long_is_a_gap_and_never_cut(
    server: FakeGitServer, repository: FakeRepository, monkeypatch: pytest.MonkeyPatch, limit: str, value: int
) -> None:
    monkeypatch.setattr(source_reading, limit, value)
    for name in ("ann", "bob", "cy"):
        repository.change(name)
    reading = await read_source(server, request(repository))
    assert CommitHistory(reading).chain(repository.first).gap is GapCause.TOO_LONG
    assert {"ann", "bob", "cy"} <= set(reading.authors)


async def test_a_flood_of_co_authors_frees_no_account(server: FakeGitServer, repository: FakeRepository) -> None:
    repository.change("walter", [])
    for number in range(3):
        repository.branches["work"] = repository.branches["main"]
        repository.push("work", "dana", co_authors=[f"a-{number}-{each}" for each in range(520)])
        repository.merge(repository.open("work", "dana"))
    reading = SourceReading.model_validate((await read_source(server, request(repository))).dump())
    assert CommitHistory(reading).chain(repository.first).gap is None
    assert {"dana", "walter"} <= set(reading.authors)
    # One of those who are left out may have reviewed it.
    assert "more than 512 people" in {merge.problem for each in reading.ranges for merge in each.merges}


async def test_a_new_release_finds_a_pull_request_that_was_listed_late(
    server: FakeGitServer, repository: FakeRepository
) -> None:
    repository.change()
    late = repository.pulls.pop(1)
    earlier = await read_source(server, request(repository))
    repository.pulls[1] = late
    reading = await read_source(server, request(repository), others=[earlier])
    assert CommitHistory(reading, [earlier]).last_pull_request.number == 1


# Rules

START = {"application": "payments", "commit": "a" * 40}
BASE = {"count": 2, "exempt": ["bot"], "startingCommits": [START]}


@pytest.mark.parametrize(
    ("own", "expected", "refused"),
    [
        ({}, BASE, []),
        ({"count": 3, "exempt": []}, BASE | {"count": 3, "exempt": []}, []),
        ({"count": 1}, BASE, ["entry.reviews.count"]),
        ({"exempt": ["BOT", "dana"]}, BASE, ["entry.reviews.exempt"]),
        ({"startingCommits": [START | {"commit": "b" * 40}]}, BASE, ["entry.reviews.startingCommits[payments]"]),
        (
            {"startingCommits": [START | {"application": "ledger"}]},
            BASE | {"startingCommits": [START | {"application": "ledger"}, START]},
            [],
        ),
    ],
)
def test_a_stack_can_only_tighten_the_reviews(
    own: dict[str, Any], expected: dict[str, Any], refused: list[str]
) -> None:
    fields: list[str] = []
    merged = merge_reviews(Reviews(**own), Reviews(**BASE), lambda name, *_: fields.append(name))
    assert (merged.dump(), fields) == (expected, refused)


def test_a_stack_can_only_narrow_the_repositories_and_reviews_need_some() -> None:
    fields: list[str] = []
    base = Entry(repositories=("https://git.example/bank/a", "https://git.example/bank/b"))
    narrower, other = ("https://git.example/Bank/A.git",), ("https://git.example/dana/a",)
    assert merge_repositories(Entry(repositories=narrower), base, lambda name, *_: fields.append(name)) == narrower
    assert (
        merge_repositories(Entry(repositories=other), base, lambda name, *_: fields.append(name)) == base.repositories
    )
    check_review_rules(Entry(reviews=Reviews()), lambda name, *_: fields.append(name))
    assert fields == ["entry.repositories", "entry.repositories", "entry.branches"]


# What people read


def test_one_person_is_listed_once() -> None:
    names = ["Dana Roe <dana@bank.example>", "dana", "dana@bank.example", "dana@partner.example", "dr-7"]
    names += ["dr-7 <dana@bank.example>", "renovate[bot]", "renovate[bot] <1+renovate[bot]@users.noreply.github.com>"]
    covers = Coverage(environment="production", authors=[Contribution(name=name, versions=()) for name in names])
    assert describe_authors(covers) == f"{names[0]}, dana@partner.example, {names[-1]}"


@pytest.mark.parametrize(
    ("address", "shown"),
    [
        ("https://ci:hunter2@git.example/bank/a.git", "https://git.example/bank/a.git"),
        ("https://ci:hun/te@r2@git.example/bank/a?token=hunter2", "https://git.example/bank/a"),
        ("git@git.example:bank/a.git", "git@git.example:bank/a.git"),
    ],
)
def test_an_address_is_shown_without_its_login(address: str, shown: str) -> None:
    assert without_login(address) == shown
