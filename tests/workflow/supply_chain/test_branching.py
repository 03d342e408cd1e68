"""Reviews with develop and main, release branches, and bots; waivers; and a server that cannot answer."""

import re

import pytest

from lockflight.api.auditrecord import AuditAction
from lockflight.api.reviews import Reviews, SourceRequest
from lockflight.connector.source_reading import read_source
from lockflight.connector.sources import PATIENCE
from lockflight.policy.supply_chain.reviews.approval import is_exempt_author
from lockflight.policy.supply_chain.reviews.chain import CommitHistory
from lockflight.policy.supply_chain.reviews.commits import judge_commits
from lockflight.ports.errors import UnreachableError
from lockflight.ports.git_servers import UnprocessableError
from tests.fakes.git_server import FakeGitServer
from tests.real_git import RealServer
from tests.workflow.custody import Audited, exceptions


@pytest.fixture
async def bank(fake):
    made = Audited(fake)
    await fake.environment("production", made.production(branches=["main", "release/*"]))
    made.repository.move("develop", made.repository.first, "dana")
    return made


async def with_reviews(bank, **settings):
    entry = bank.entry(branches=["main", "release/*"], reviews=bank.entry()["reviews"] | settings)
    await bank.world.edit("Environment", "production", entry=entry)


async def verdict(bank, version="1.0.0", branch="main"):
    """Deploy the head of the branch. Returns Succeeded, or the message of gate Evidence."""
    release = await bank.release(version, bank.repository.branches[branch], source={"branch": branch})
    phase = await bank.deploy(release)
    return phase if phase == "Succeeded" else await bank.message(f"chg-{release}")


def merge(repository, branch, by="dana", approver=None, style="merge"):
    number = repository.open(branch, by)
    if approver:
        repository.review(number, approver)
    return repository.merge(number, style)


@pytest.mark.parametrize("way", ["merge", "fast-forward", "release branch"])
async def test_a_team_of_three_needs_no_outsider(bank, way):
    repository = bank.repository
    for author, reviewer in (("dana", "rita"), ("rita", "sam"), ("sam", "dana")):
        repository.change(author, [reviewer], base="develop")
    if way == "release branch":
        repository.move("next", repository.branches["develop"], "sam")
        repository.push("next", "sam")
        merge(repository, "next", "sam", "rita")
    else:
        merge(repository, "develop", style=way)
    assert await verdict(bank) == "Succeeded"


@pytest.mark.parametrize("settings", [{}, {"branches": []}])
async def test_an_outsider_does_not_make_up_for_a_direct_push_to_develop(bank, settings):
    await with_reviews(bank, **settings)
    pushed = bank.repository.push("develop", "dana")
    merge(bank.repository, "develop", approver="lee")
    assert (await verdict(bank)).startswith("Succeeded" if settings else f"commit {pushed[:12]} came without a pull")


async def test_a_build_of_develop_does_not_hide_its_direct_push_from_a_later_range():
    repository = (server := FakeGitServer()).create()
    repository.move("develop", repository.first, "dana")
    pushed = repository.push("develop", "dana")
    asked = {"repository": "git.example/bank/payments", "branches": ("main", "develop")}
    request = SourceRequest(revision=pushed, refs=("refs/heads/develop",), since=(repository.first,), **asked)
    build = await read_source(server, request)
    merged = merge(repository, "develop", approver="lee")
    request = SourceRequest(revision=merged, refs=("refs/heads/main",), since=(pushed, repository.first), **asked)
    merges = CommitHistory(await read_source(server, request, others=[build]), [build]).chain(repository.first).added
    assert judge_commits(merges, Reviews(), asked["branches"])[pushed].verdict.state == "Unreviewed"


async def test_a_detour_through_develop_does_not_make_up_for_a_direct_push_to_main(bank):
    repository = bank.repository
    pushed = repository.push("main", "dana")
    repository.push("feature", "sam")
    repository.review(number := repository.open("feature", "sam", "develop"), "rita")
    repository.merge(number)
    merge(repository, "develop")
    assert (await verdict(bank)).startswith(f"commit {pushed[:12]} came without a pull")


@pytest.mark.parametrize("is_whole", [True, False])
async def test_a_merge_needs_no_approval_only_if_it_carries_whole_pull_requests(bank, is_whole):
    repository = bank.repository
    repository.move("part", repository.push("fix", "dana"), "dana")
    repository.push("fix", "dana")
    repository.review(number := repository.open("fix", "dana", "develop"), "rita")
    repository.merge(number)
    pushed = repository.push_merge("main", "fix" if is_whole else "part", "dana")
    merge(repository, "develop")
    assert (await verdict(bank)).startswith("Succeeded" if is_whole else f"commit {pushed[:12]} came without a pull")


@pytest.mark.parametrize("style", ["merge", "fast-forward"])
async def test_a_pushed_merge_makes_no_release_of_the_middle_of_a_pull_request(bank, style):
    repository = bank.repository
    repository.move("part", middle := repository.push("work", "dana"), "dana")
    repository.push("work", "dana")
    merge(repository, "work", approver="rita", style=style)
    repository.move("main", repository.push_merge("part", "main", "dana"), "dana")
    if await verdict(bank) != "Succeeded":
        await bank.waive("payments-1.0.0", repository.first)
        await bank.settle()
    assert await bank.world.phase("chg-payments-1.0.0") == "Succeeded"
    assert await bank.deploy(await bank.release("1.1.0", middle)) == "Waiting"
    assert "force push" in await bank.message("chg-payments-1.1.0")


async def test_a_short_lived_branch_is_reviewed_when_it_is_merged(bank):
    bank.repository.push("release/1.0", "dana")
    merge(bank.repository, "release/1.0", approver="rita")
    assert await verdict(bank) == "Succeeded"


async def test_a_bot_that_cuts_a_branch_exempts_nobody_else(bank):
    await with_reviews(bank, exempt=["bot"])
    bank.repository.move("cut", bank.repository.push("other", "dana"), "bot")
    merge(bank.repository, "cut", "bot")
    assert "bot is exempt, but dana <dana@bank.example> is not" in await verdict(bank)


@pytest.mark.parametrize(
    ("pusher", "file", "passes"), [("bot", "VERSION", True), ("bot", "code", False), ("dana", "VERSION", False)]
)
async def test_a_bot_may_push_only_to_the_named_files(bank, pusher, file, passes):
    await with_reviews(bank, exempt=["bot"], versionFiles=["VERSION"])
    pushed = bank.repository.push("main", pusher, written_by="bot", file=file)
    assert (await verdict(bank) == "Succeeded") is passes
    if passes:
        assert exceptions(await bank.report()) == [("Exempt", f"{pushed[:12]} is by bot, who is exempt for its files")]


@pytest.mark.parametrize(("is_set", "written_by"), [(True, "dana"), (False, "dana"), (True, "rita")])
async def test_accepting_a_suggestion_is_a_setting(bank, is_set, written_by):
    await with_reviews(bank, acceptSuggestions=is_set)
    bank.repository.push("work", "dana", written_by=written_by)
    bank.repository.push("work", "dana", co_authors=["rita"])
    merge(bank.repository, "work", approver="rita")
    assert ("rita is an author" not in await verdict(bank)) is (is_set and written_by == "dana")


async def test_the_next_release_branch_drops_a_fix_and_hides_no_direct_push(bank):
    repository = bank.repository
    repository.move("release/1.0", repository.change(), "dana")
    fix = repository.change(base="release/1.0", style="squash")
    assert await verdict(bank, "1.0.0", "release/1.0") == "Succeeded"
    pushed = repository.push("main", "sam")
    await bank.release("1.1.0-dev.1")
    repository.move("release/1.1", repository.change(), "dana")
    assert (await verdict(bank, "1.1.0", "release/1.1")).startswith(f"commit {pushed[:12]} came without")
    await bank.waive("payments-1.1.0", fix, commits=[pushed])
    await bank.settle()

    report = await bank.report()
    assert (report["exitCode"], report["deployments"][-1]["dropped"]) == (0, [fix])
    assert [kind for kind, _ in exceptions(report)] == ["DirectPush", "Waiver", "Dropped"]


async def test_a_force_push_is_named_together_with_the_commits_without_a_review(bank):
    bank.repository.change()
    assert await verdict(bank) == "Succeeded"
    bank.repository.move("main", bank.repository.first, "dana")
    pushed = bank.repository.push("main", "dana")
    message = await verdict(bank, "1.1.0")
    assert ("force push" in message, f"also, commit {pushed[:12]}" in message) == (True, True)


async def test_a_waiver_covers_only_the_commits_that_the_gate_has_named(bank):
    repository = bank.repository
    repository.change()
    unapproved = repository.change(approvers=[])
    named = re.search(r"--commits (\S+)", await verdict(bank))[1].split(",")
    assert named == [unapproved[:12]]
    await with_reviews(bank, count=2)
    await bank.waive("payments-1.0.0", repository.first, commits=named)
    await bank.settle()
    assert (await bank.message("chg-payments-1.0.0")).startswith("pull request 1 has 1 of 2 approvals: ")


@pytest.mark.parametrize("error", [UnprocessableError("the diff takes too long"), UnreachableError("HTTP 500")])
async def test_a_lasting_error_for_one_pull_request_can_be_waived(bank, error):
    broken, ask = bank.repository.change(), bank.server.pull_request
    bank.repository.change()

    async def pull_request(repository, commit):
        if commit.sha == broken:
            raise error
        return await ask(repository, commit)

    bank.server.pull_request = pull_request
    assert ("keeps trying" in await verdict(bank)) is isinstance(error, UnreachableError)
    await bank.retry(PATIENCE)
    assert f"cannot be checked ({error})" in await bank.message("chg-payments-1.0.0")
    await bank.waive("payments-1.0.0", bank.repository.first)
    await bank.settle()
    (judged,) = bank.world.records(AuditAction.APPLIED)[-1].spec.facts["reviews"]
    assert [each["commits"] for each in judged["exceptions"]] == [bank.repository.with_own(broken)]


def request_for(repository):
    return SourceRequest(
        repository="git.example/bank/payments",
        revision=repository.branches["main"],
        refs=("refs/heads/main",),
        since=(repository.first,),
    )


def fail_to_list(bank, head):
    """Returns the method as it was."""
    ask = bank.server.between

    async def between(repository, base, asked):
        if asked == head:
            msg = "HTTP 500"
            raise UnreachableError(msg)
        return await ask(repository, base, asked)

    bank.server.between = between
    return ask


async def test_a_comparison_that_keeps_failing_is_tried_again(bank):
    working = fail_to_list(bank, bank.repository.change())
    await verdict(bank)
    await bank.retry(PATIENCE)
    assert "keeps trying: HTTP 500" in await bank.message("chg-payments-1.0.0")
    bank.server.between = working
    await bank.retry()
    assert await bank.world.phase("chg-payments-1.0.0") == "Succeeded"


async def test_a_comparison_that_keeps_failing_can_be_waived_and_stays_a_gap(bank):
    fail_to_list(bank, bank.repository.change())
    assert "can waive" not in await verdict(bank)
    for _ in range(3):
        await bank.retry(PATIENCE)
    assert f"--since {bank.repository.first} --commits none" in await bank.message("chg-payments-1.0.0")
    assert len((await bank.world.status("Release", "payments-1.0.0"))["source"]["joins"]) == 1
    await bank.waive("payments-1.0.0", bank.repository.first, commits=[bank.repository.branches["main"]])
    await bank.settle()
    assert await bank.world.phase("chg-payments-1.0.0") == "Waiting"
    await bank.waive("payments-1.0.0", bank.repository.first, commits=[])
    await bank.settle()
    assert await bank.world.phase("chg-payments-1.0.0") == "Succeeded"
    report = await bank.report()
    assert (report["exitCode"], [kind for kind, _ in exceptions(report)]) == (1, ["Gap", "Waiver"])
    assert "has not compared" in exceptions(report)[0][1]
    bank.repository.change()
    assert await verdict(bank, "1.1.0") == "Succeeded"


async def test_the_waiver_of_a_failed_comparison_covers_no_commit_that_is_read_later(bank):
    working = fail_to_list(bank, pushed := bank.repository.push("main", "dana"))
    release = await bank.release("1.0.0")
    await bank.settle()
    await bank.retry(PATIENCE)
    await bank.waive(release, bank.repository.first, commits=[])
    bank.server.between = working
    await bank.retry()
    assert await bank.deploy(release) == "Waiting"
    assert (await bank.message(f"chg-{release}")).startswith(f"commit {pushed[:12]} came without")


async def test_commits_are_named_although_the_dropped_ones_cannot_be_listed(bank):
    ran = bank.repository.change()
    assert await verdict(bank) == "Succeeded"
    bank.repository.move("main", bank.repository.first, "dana")
    pushed = bank.repository.push("main", "dana")
    fail_to_list(bank, ran)
    await verdict(bank, "1.1.0")
    await bank.retry(PATIENCE)
    assert f"HTTP 500; also, commit {pushed[:12]}" in await bank.message("chg-payments-1.1.0")


async def test_an_unreadable_develop_hides_no_direct_push(bank):
    fail_to_list(bank, pushed := bank.repository.push("develop", "dana"))
    bank.repository.move("next", pushed, "dana")
    merge(bank.repository, "next", approver="rita")
    await verdict(bank)
    await bank.retry(PATIENCE)
    message = await bank.message("chg-payments-1.0.0")
    assert message.startswith(f"commit {pushed[:12]} cannot be checked (it may have been pushed to develop")
    await bank.waive("payments-1.0.0", bank.repository.first, commits=[pushed])
    await bank.settle()
    assert await bank.world.phase("chg-payments-1.0.0") == "Succeeded"


def test_an_address_is_exempt_only_if_it_is_listed():
    names = ("bot", "bot <x@bank.example>", "bot@bank.example", "bot@other.example")
    assert [is_exempt_author(name, ["bot", "bot@bank.example"]) for name in names] == [True, True, True, False]


async def test_a_resumed_reading_knows_who_pushed_a_commit_first(tmp_path):
    repository = (server := RealServer(tmp_path)).create()
    pushed = repository.move("work", repository.push("other", "rita", written_by="nobody"), "dana")
    repository.push("work", "dana")
    merge(repository, "work", approver="rita")
    whole = await read_source(server, request_for(repository))
    begun = whole.ranges[0].with_fields(merges=whole.ranges[0].merges[:1])
    resumed = await read_source(server, request_for(repository), whole.with_fields(ranges=(begun,), joins=()))
    merges = CommitHistory(resumed).chain(repository.first).added
    assert "rita is an author" in judge_commits(merges, Reviews(), ["main"])[pushed].verdict.problem


async def test_a_server_that_is_down_never_becomes_an_exception(bank):
    bank.repository.change()
    bank.server.error = UnreachableError("git.example does not answer")
    await verdict(bank)
    await bank.retry(2 * PATIENCE)
    bank.server.error = None
    await bank.retry()
    assert await bank.world.phase("chg-payments-1.0.0") == "Succeeded"
