"""entry.reviews: the Git server confirms the source, and the reviews of every commit since what runs."""

import json
from datetime import timedelta
from typing import Any

import pytest

from lockflight.api.auditrecord import AuditAction
from lockflight.api.reviews import ReviewedRange, SourceReading
from lockflight.policy.supply_chain.reviews.chain import CommitHistory
from lockflight.ports.errors import UnreachableError
from tests.workflow.played_once import played_once
from tests.workflow.reviews import URL, GitWorld
from tests.workflow.world import INTEGRATION, PRODUCTION, UAT, FakeWorld

DOWN = UnreachableError("git.example does not answer")


@pytest.fixture
@played_once
async def git(fake: FakeWorld) -> GitWorld:
    """Integration requires reviews, and runs 1.0.0."""
    git = GitWorld(fake)
    await fake.environment("integration", INTEGRATION | {"entry": git.entry()})
    git.repository.change()
    assert await outcome(git, await git.release("1.0.0")) == "Succeeded"
    return git


async def outcome(git: GitWorld, release: str, environment: str = "integration", **spec: Any) -> str:
    """Promote it. Returns the phase, or the reasons of the closed gates."""
    await git.settle()
    promotion = await git.world.promote(release, environment, **spec)
    return await state(git, promotion)


async def state(git: GitWorld, promotion: str) -> str:
    await git.settle()
    status = await git.world.status("Promotion", promotion)
    closed = [gate["reason"] for gate in status["gates"] if gate["outcome"] in ("Waiting", "Denied")]
    return " ".join(closed) or str(status["phase"])


def recorded(git: GitWorld) -> ReviewedRange:
    """What the last deployment relied on."""
    (judged,) = git.world.records(AuditAction.APPLIED)[-1].spec.facts["reviews"]
    return ReviewedRange.model_validate(judged)


async def test_nothing_is_read_without_the_rule(fake: FakeWorld) -> None:
    git = GitWorld(fake)
    await fake.environment("integration", INTEGRATION | {"entry": {"repositories": [URL]}})
    git.repository.push("main", "dana")
    assert await outcome(git, await git.release("1.0.0")) == "Succeeded"
    assert git.server.calls == 0
    assert "sourceRequest" not in await fake.status("Release", "payments-1.0.0")
    assert "reviews" not in fake.records(AuditAction.APPLIED)[-1].spec.facts


async def test_ranges_are_joined_read_once_and_sealed_before_the_deployment(git: GitWorld) -> None:
    running = git.repository.branches["main"]
    commits = [git.repository.change(style="squash")]
    await git.release("1.1.0")
    commits.insert(0, git.repository.change(by="dave"))
    assert await outcome(git, await git.release("1.2.0")) == "Succeeded"

    assert await git.message("payments-1.2.0-integration") == (
        f"3 commits in 2 pull requests since {running[:12]}, all reviewed; static-analysis Passed by jo; "
        "unit-tests Passed by jo"
    )
    own = (await git.world.status("Release", "payments-1.2.0"))["source"]
    stored = [commit for each in own["ranges"] for merge in each["merges"] for commit in merge["commits"]]
    assert stored == git.repository.with_own(commits[0])
    assert {"dana", "dave", "dana <dana@bank.example>"} <= set(own["authors"])
    *earlier, applied = git.world.records(AuditAction.SOURCE_READ, AuditAction.APPLIED)
    assert applied.spec.action is AuditAction.APPLIED
    sealed = {each.spec.facts.get("digest"): each.spec.facts.get("reading") for each in earlier}
    first, *others = (SourceReading.model_validate(sealed[digest]) for digest in recorded(git).readings)
    assert list(CommitHistory(first, others).chain(running).added_commits) == git.repository.with_own(*commits)


async def test_the_claim_of_the_pipeline_is_not_enough(git: GitWorld) -> None:
    pushed = git.repository.push("main", "dana")
    git.repository.change()
    claim = {"type": "pull-request", "result": "Passed", "reviewers": ["rita"]}
    evidence = [claim, *({"type": kind, "result": "Passed"} for kind in ("static-analysis", "unit-tests"))]
    assert await outcome(git, await git.release("1.1.0", evidence=evidence)) == "ReviewMissing"
    assert (await git.message("payments-1.1.0-integration")).startswith(f"commit {pushed[:12]} came without a pull")


async def test_a_failure_that_somebody_reports_still_counts(git: GitWorld) -> None:
    git.repository.change()
    release = await git.release("1.1.0")
    await git.settle()
    await git.world.attest(release, "pull-request", "Failed")
    assert await outcome(git, release) == "EvidenceFailed"


async def test_another_application_of_the_repository_does_not_end_the_range(git: GitWorld) -> None:
    pushed = git.repository.push("main", "dana")
    starts = [*git.entry()["reviews"]["startingCommits"], {"application": "ledger", "commit": pushed}]
    await git.world.edit("Environment", "integration", entry=git.entry(reviews={"startingCommits": starts}))
    await git.world.create_target_namespace("integration", "Integration", "ledger")
    git.repository.change()
    assert await outcome(git, await git.release("5.0.0", name="ledger-5.0.0", application="ledger")) == "Succeeded"
    git.repository.change()
    assert await outcome(git, await git.release("1.1.0")) == "ReviewMissing"


async def test_a_later_starting_commit_skips_nothing_while_a_release_runs(git: GitWorld) -> None:
    starts = [{"application": "payments", "commit": git.repository.push("main", "dana")}]
    await git.world.edit("Environment", "integration", entry=git.entry(reviews={"startingCommits": starts}))
    git.repository.change()
    assert await outcome(git, await git.release("1.1.0")) == "ReviewMissing"


async def test_a_force_push_is_a_gap_until_somebody_else_waives_it(git: GitWorld) -> None:
    running = git.repository.branches["main"]
    git.repository.move("main", git.repository.first, "dana")
    git.repository.change(by="dave")
    release = await git.release("1.1.0")
    assert await outcome(git, release) == "HistoryDiverged"
    promotion = f"{release}-integration"
    assert f"--since {running} " in await git.world.succeeded_message(promotion)

    await git.waive(release, running, by="dave")
    await git.waive(release, git.repository.first, by="wendy")
    assert await state(git, promotion) == "HistoryDiverged"
    await git.waive(release, running)
    assert await state(git, promotion) == "Succeeded"
    assert (recorded(git).gap, recorded(git).gap_waived_by, recorded(git).commits) == ("Diverged", "walter", 2)


# Waivers


async def test_a_waiver_needs_its_range_and_somebody_who_is_no_author(git: GitWorld) -> None:
    running, pushed = git.repository.branches["main"], git.repository.push("main", "dana", co_authors=["cora"])
    release = await git.release("1.1.0")
    await git.world.settle()
    await git.waive(release, running, by="cora@bank.example")
    await git.waive(release, None)
    assert await outcome(git, release) == "ReviewMissing"
    message = await git.message(promotion := f"{release}-integration")
    assert "cora@bank.example waived it, but is an author of the release's commits" in message
    assert "walter waived it without --since" in message

    await git.waive(release, running)
    assert await state(git, promotion) == "Succeeded"
    assert (await git.message(promotion)).startswith(f"commit {pushed[:12]} came without a pull request (waived by w")
    assert [(each.commits, each.state) for each in recorded(git).exceptions] == [((pushed,), "Waived")]


async def test_a_waiver_covers_no_earlier_commits_in_another_environment(git: GitWorld) -> None:
    await git.world.environment("uat", UAT | {"promotesFrom": ["integration"], "entry": git.entry()})
    earlier = git.repository.push("main", "dana")
    await git.release("1.1.0")
    await git.settle()
    await git.waive("payments-1.1.0", git.repository.first)
    assert await outcome(git, "payments-1.1.0") == "Succeeded"
    later = git.repository.push("main", "dana")
    release = await git.release("1.2.0")
    await git.settle()
    await git.waive(release, earlier)
    assert await outcome(git, release) == "Succeeded"

    assert await outcome(git, release, "uat") == "ReviewMissing"
    message, _, _command = (await git.message(f"{release}-uat")).partition("; lockflight ")
    assert (earlier[:12] in message, later[:12] in message) == (True, False)


async def test_a_waiver_does_not_replace_the_reading(git: GitWorld) -> None:
    running, git.server.error = git.repository.branches["main"], DOWN
    git.repository.change()
    release = await git.release("1.1.0")
    await git.settle()
    await git.waive(release, running)
    assert await outcome(git, release) == "SourceNotRead ReviewsNotRead"
    assert "git.example does not answer" in await git.message(f"{release}-integration")
    assert git.sources.failing() == {"git.example": 1}

    git.server.error = None
    await git.retry()
    assert await state(git, f"{release}-integration") == "Succeeded"
    assert "problem" not in (await git.world.status("Release", release))["source"]
    assert git.sources.failing() == {"git.example": 0}


# Releases that do not simply follow the one that runs


async def test_the_first_release_needs_a_starting_commit(fake: FakeWorld) -> None:
    git = GitWorld(fake)
    await fake.environment("integration", INTEGRATION | {"entry": git.entry(reviews={})})
    git.repository.change()
    assert await outcome(git, await git.release("1.0.0")) == "StartingCommitMissing"
    assert "add payments to entry.reviews.startingCommits" in await fake.succeeded_message("payments-1.0.0-integration")
    await fake.edit("Environment", "integration", entry=git.entry())
    assert await state(git, "payments-1.0.0-integration") == "Succeeded"


async def test_a_new_rule_begins_at_what_runs_and_skips_releases_that_were_never_read(fake: FakeWorld) -> None:
    git = GitWorld(fake)
    await fake.environment("integration", INTEGRATION)
    running = git.repository.push("main", "dana")
    assert await outcome(git, await git.release("1.0.0")) == "Succeeded"
    await fake.edit("Environment", "integration", entry=git.entry(reviews={}))
    await git.release("1.1.0", git.repository.change(), source={"branch": "feature"})
    git.repository.change()
    assert await outcome(git, await git.release("1.2.0")) == "Succeeded"
    assert (recorded(git).since, recorded(git).commits) == (running, 4)
    assert "source" not in await fake.status("Release", "payments-1.1.0")


@pytest.mark.parametrize(("approvers", "expected"), [(["rita"], "Succeeded"), ([], "ReviewMissing")])
async def test_the_commits_of_a_deleted_release_are_read_again(
    git: GitWorld, approvers: list[str], expected: str
) -> None:
    await git.release("1.1.0", git.repository.change(approvers=approvers))
    release = await git.release("1.2.0", git.repository.change())
    await git.settle()
    git.world.cluster.delete("Release", "payments", "payments-1.1.0")
    await git.world.promote(release, "integration")
    await git.world.settle()
    assert await git.world.gate(f"{release}-integration", "Evidence") == "ReviewsNotRead"
    assert await state(git, f"{release}-integration") == expected


async def test_a_release_that_is_created_again_is_read_again(git: GitWorld) -> None:
    await git.release("1.1.0", git.repository.change())
    await git.settle()
    git.world.cluster.delete("Release", "payments", "payments-1.1.0")
    assert await outcome(git, await git.release("1.1.0", git.repository.push("main", "dana"))) == "ReviewMissing"


async def test_a_rollback_does_not_wait_and_the_next_release_begins_at_it(git: GitWorld) -> None:
    first = git.repository.branches["main"]
    await git.release("1.1.0", git.repository.push("main", "dana"))
    await git.settle()
    await git.waive("payments-1.1.0", first)
    assert await outcome(git, "payments-1.1.0") == "Succeeded"
    release = await git.release("1.2.0", git.repository.change(by="dave"))
    await git.settle()
    git.server.error = DOWN
    assert await outcome(git, "payments-1.0.0", name="back", action="Rollback") == "Succeeded"
    assert "reviews" not in git.world.records(AuditAction.APPLIED)[-1].spec.facts

    assert await outcome(git, release) == "ReviewsNotRead"
    git.server.error = None
    await git.retry()
    assert await state(git, f"{release}-integration") == "ReviewMissing"
    assert "dana" in (await git.world.status("Release", release))["source"]["authors"]


async def test_a_rollback_to_a_release_that_was_created_again_skips_no_commits(git: GitWorld) -> None:
    assert await outcome(git, await git.release("1.1.0", git.repository.change())) == "Succeeded"
    git.world.cluster.delete("Release", "payments", "payments-1.0.0")
    await git.retry()
    claims_more = await git.release("1.0.0", git.repository.push("main", "dana"))
    assert await outcome(git, claims_more, name="back", action="Rollback") == "Succeeded"
    assert await outcome(git, await git.release("1.2.0", git.repository.change())) == "ReviewMissing"


@pytest.mark.parametrize("fate_of_base", ["kept", "deleted", "created again"])
async def test_a_hotfix_and_the_release_after_it(git: GitWorld, fate_of_base: str) -> None:
    await git.world.edit("Environment", "integration", entry=git.entry(branches=["main", "hotfix"]))
    base = git.repository.branches["hotfix"] = git.repository.branches["main"]
    later = git.repository.change()
    hotfix = {"type": "Hotfix", "basedOn": {"name": "payments-1.0.0"}, "source": {"branch": "hotfix"}}
    assert await outcome(git, await git.release("1.0.1", git.repository.change(base="hotfix"), **hotfix)) == "Succeeded"
    assert (recorded(git).since, recorded(git).commits) == (base, 2)
    if fate_of_base != "kept":
        git.world.cluster.delete("Release", "payments", "payments-1.0.0")
    if fate_of_base == "created again":
        await git.retry()
        await git.release("1.0.0", later)

    # The fix is made again on main, so the hotfix is no ancestor.
    assert (
        await outcome(git, await git.release("1.1.0", git.repository.change(), includes=["payments-1.0.1"]))
        == "Succeeded"
    )
    fix = git.repository.with_own(git.repository.branches["hotfix"])
    assert (recorded(git).since, recorded(git).base, list(recorded(git).dropped)) == (fix[0], base, fix)
    assert (recorded(git).commits, recorded(git).gap) == (4, None)


async def test_a_hotfix_that_never_ran_does_not_hide_a_force_push(git: GitWorld) -> None:
    await git.release("0.9.0", git.repository.first)
    await git.release("0.9.1", type="Hotfix", basedOn={"name": "payments-0.9.0"})
    git.repository.move("main", git.repository.first, "dana")
    assert await outcome(git, await git.release("1.1.0", git.repository.change())) == "HistoryDiverged"


async def test_a_config_release_is_judged_by_the_commit_of_its_base(git: GitWorld) -> None:
    running = git.repository.branches["main"]
    config = {
        "type": "Config",
        "basedOn": {"name": "payments-1.0.0"},
        "source": {"repository": "https://a.example/b/c"},
    }
    assert await outcome(git, await git.release("1.0.0+cfg.1", name="config-1", **config)) == "Succeeded"
    await git.release("1.1.0", git.repository.push("main", "dana"))
    config = {"type": "Config", "basedOn": {"name": "payments-1.1.0"}}
    assert "ReviewMissing" in await outcome(git, await git.release("1.1.0+cfg.1", running, name="config-2", **config))


# Gate Source


async def test_a_tag_may_be_pushed_late_but_not_elsewhere(git: GitWorld) -> None:
    await git.world.edit("Environment", "integration", entry=git.entry(taggedOnly=True))
    release = await git.release("1.1.0", git.repository.change(), source={"tag": "v1.1.0"})
    assert await outcome(git, release) == "TagNotConfirmed"
    git.repository.tag("v1.1.0", git.repository.first)
    await git.retry()
    assert await state(git, f"{release}-integration") == "TagNotConfirmed"
    git.repository.tag("v1.1.0", git.repository.branches["main"])
    await git.retry(timedelta(seconds=10))
    assert await state(git, f"{release}-integration") == "Succeeded"


async def test_commits_are_only_read_once_the_branch_has_them(git: GitWorld) -> None:
    release = await git.release("1.1.0", git.repository.push("feature", "dana"))
    unknown = await git.release("1.2.0", "f" * 40)
    assert await outcome(git, release) == "NotOnBranch ReviewsNotRead"
    assert await outcome(git, unknown) == "NotOnBranch ReviewsNotRead"
    assert not (await git.world.status("Release", release))["source"]["ranges"]


@pytest.mark.parametrize(
    ("source", "expected"),
    [
        ({"repository": "git@GIT.example:Bank/Payments.git"}, "Succeeded"),
        ({"repository": "ssh://git@git.example:2222/bank/payments/"}, "Succeeded"),
        ({"repository": "https://ci:hunter2@git.example/bank/payments.git"}, "Succeeded"),
        ({"repository": "https://ci:hunter2@git.example/dana/payments"}, "RepositoryNotAllowed"),
        ({"repository": "https://ci:hunter2/x@git.example/bank/payments"}, "RepositoryNotAllowed"),
        ({"repository": "https://git.example@other.example/bank/payments"}, "RepositoryNotAllowed"),
        ({"revision": "9fceb02"}, "RevisionMissing"),
        ({"branch": "develop"}, "BranchNotAllowed"),
    ],
)
async def test_how_a_release_names_its_source(git: GitWorld, source: dict[str, str], expected: str) -> None:
    calls = git.server.calls
    release = await git.release("1.1.0", git.repository.change(), source=source)
    assert (await outcome(git, release)).split()[0] == expected
    assert (git.server.calls > calls) == (expected == "Succeeded")
    written = [raw.get("status") if raw["kind"] == "Release" else raw for raw in git.world.cluster.all_raw()]
    assert "hunter2" not in json.dumps([*written, *(each.dump() for each in git.world.records())])


async def test_no_login_is_sent_to_a_host_that_the_chart_does_not_name(git: GitWorld) -> None:
    other = "https://other.example/bank/payments"
    await git.world.edit("Environment", "integration", entry=git.entry(repositories=[other]))
    await git.retry()
    calls, git.secrets_read = git.server.calls, []
    release = await git.release("1.1.0", git.repository.change(), source={"repository": other})
    assert await outcome(git, release) == "SourceNotRead ReviewsNotRead"
    assert "other.example is not in the chart value gitServers" in await git.message(f"{release}-integration", "Source")
    assert (git.server.calls, git.secrets_read) == (calls, [])


async def test_each_environment_judges_the_same_facts_by_its_current_rules(git: GitWorld) -> None:
    await git.world.environment("uat", UAT | {"promotesFrom": ["integration"], "entry": (entry := git.entry())})
    await git.world.edit("Environment", "uat", entry=entry | {"reviews": entry["reviews"] | {"count": 2}})
    release = await git.release("1.1.0", git.repository.change())
    assert await outcome(git, release) == "Succeeded"
    assert await outcome(git, release, "uat") == "ReviewMissing"
    assert "pull request 2 has 1 of 2 approvals" in await git.message(f"{release}-uat")
    git.server.error = DOWN
    await git.world.edit("Environment", "uat", entry=entry)
    assert await state(git, f"{release}-uat") == "AwaitingSignOff"


# Authors cannot decide


async def test_an_approval_by_somebody_who_turns_out_to_be_an_author_does_not_count(fake: FakeWorld) -> None:
    git = GitWorld(fake)
    await fake.environment("production", PRODUCTION | {"entry": git.entry()})
    # The release that holds the commit is not among the versions that the change covers.
    await git.release("9.0.0", git.repository.change(by="alice"))
    await git.settle()
    release = await git.release("1.0.0")
    await fake.change("chg-1", release)
    promotion = await fake.promote(release, "production")
    await fake.settle()
    await fake.approve("chg-1", "alice")
    await fake.settle()
    assert await fake.gate(promotion, "ChangeControl") == "Passed"

    assert await state(git, promotion) == "ApprovalsMissing"
    (covers,) = (await fake.status("ChangeRequest", "chg-1"))["covers"]
    assert "alice" in [each["name"] for each in covers["authors"]]
    await fake.approve("chg-1", "rita")
    assert await state(git, promotion) == "Succeeded"


async def test_nor_does_a_sign_off_upstream(fake: FakeWorld) -> None:
    git = GitWorld(fake)
    await fake.environment("uat", UAT)
    await fake.environment("production", PRODUCTION | {"promotesFrom": ["uat"], "entry": git.entry()})
    git.server.error = DOWN
    release = await git.release("1.0.0", git.repository.change(by="bea"))
    assert await outcome(git, release, "uat") == "AwaitingSignOff"
    await fake.sign_off(f"{release}-uat", "bea")
    assert await state(git, f"{release}-uat") == "Succeeded"

    git.server.error = None
    await git.retry()
    await fake.change("chg-1", release)
    assert "UpstreamResultWithdrawn" in await outcome(git, release, "production")
    assert "the Git server names bea as an author" in await git.message(f"{release}-production", "Order")
    assert await outcome(git, release, "uat", name="again") == "AwaitingSignOff"
    await fake.sign_off("again", "ben")
    await git.settle()
    await fake.approve("chg-1")
    assert await state(git, f"{release}-production") == "Succeeded"


# Emergencies

EMERGENCY = {"approvals": [{"role": "ecab"}], "bypass": ["Evidence"], "ratify": {"approvals": [{"role": "cab"}]}}


@pytest.fixture
@played_once
async def production(fake: FakeWorld) -> GitWorld:
    """Production requires reviews, and runs 1.0.0."""
    git = GitWorld(fake)
    control = PRODUCTION["changeControl"] | {"emergency": EMERGENCY}
    await fake.environment("production", PRODUCTION | {"entry": git.entry(), "changeControl": control})
    assert await deploy(git, await git.release("1.0.0", git.repository.change()), "Uninstall") == "Succeeded"
    return git


async def deploy(git: GitWorld, release: str, strategy: str = "HelmRollback", *, is_emergency: bool = False) -> str:
    create = git.world.emergency if is_emergency else git.world.change
    change = await create(f"chg-{release}", release, strategy)
    await outcome(git, release, "production", changeRequestRef={"name": change})
    await git.world.approve(change, "erin", role="ecab" if is_emergency else "cab")
    return await state(git, f"{release}-production")


async def owes_evidence(git: GitWorld, release: str) -> bool:
    await git.settle()
    debts = (await git.world.status("ChangeRequest", f"chg-{release}"))["debts"]
    (debt,) = [each for each in debts if each["gate"] == "Evidence"]
    return "settledBy" not in debt


async def test_an_emergency_owes_the_reading_until_the_server_is_back(production: GitWorld) -> None:
    git = production
    git.server.error = DOWN
    release = await git.release("1.1.0", git.repository.change())
    assert await deploy(git, release, is_emergency=True) == "Succeeded"
    assert (recorded(git).gap, await owes_evidence(git, release)) == ("Unread", True)
    git.server.error = None
    await git.retry()
    assert not await owes_evidence(git, release)
    assert git.world.records(AuditAction.SOURCE_READ)[-1].spec.facts["release"] == release


@pytest.mark.parametrize("is_down", [False, True])
async def test_neither_running_nor_a_later_release_pays_for_a_direct_push(production: GitWorld, is_down: bool) -> None:
    git, before = production, production.repository.branches["main"]
    git.server.error = DOWN if is_down else None
    release = await git.release("1.1.0", git.repository.push("main", "dana"))
    assert await deploy(git, release, is_emergency=True) == "Succeeded"
    git.server.error = None
    await git.retry()
    assert await deploy(git, await git.release("1.2.0", git.repository.change())) == "Succeeded"
    assert await owes_evidence(git, release)
    await git.waive(release, before)
    assert not await owes_evidence(git, release)


async def test_an_emergency_skips_no_known_violation(production: GitWorld) -> None:
    git = production
    fork = await git.release("1.1.0", git.repository.change(), source={"repository": "https://git.example/dana/pay"})
    assert (await deploy(git, fork, is_emergency=True)).startswith("RepositoryNotAllowed")
    unmerged = await git.release("1.2.0", git.repository.push("feature", "dana"))
    assert await deploy(git, unmerged, is_emergency=True) == "NotOnBranch"
    git.repository.move("main", git.repository.first, "dana")
    assert (
        await deploy(git, await git.release("1.3.0", git.repository.change()), is_emergency=True) == "HistoryDiverged"
    )
    assert await git.world.running("production") == {"app": "1.0.0"}


# Patterns, and starting commits in plans


async def test_the_server_confirms_a_branch_that_a_pattern_admits(git: GitWorld) -> None:
    await git.world.edit("Environment", "integration", entry=git.entry(fixBranches=["release/*"]))
    base = git.repository.branches["release/1.0"] = git.repository.branches["main"]
    source = {"branch": "release/1.0"}
    fix = await git.release("1.0.1", git.repository.change(base="release/1.0"), source=source)
    assert await outcome(git, fix) == "Succeeded"
    assert "NotOnBranch" in await outcome(git, await git.release("1.0.2", git.repository.change(), source=source))
    # The next build of main lacks the fix, which is no force push.
    assert await outcome(git, await git.release("1.1.0")) == "Succeeded"
    assert (recorded(git).base, recorded(git).dropped[0]) == (base, git.repository.branches["release/1.0"])


@pytest.mark.parametrize(
    ("edited", "is_from_earlier_version", "stays"),
    [("cards", False, True), ("payments", False, False), ("cards", True, False)],
)
async def test_a_plan_depends_only_on_the_starting_commit_of_its_application(
    fake: FakeWorld, edited: str, *, is_from_earlier_version: bool, stays: bool
) -> None:
    git = GitWorld(fake)

    def entry(commits: dict[str, str]) -> dict[str, Any]:
        starts = [{"application": name, "commit": commit} for name, commit in commits.items()]
        return git.entry(reviews={"startingCommits": starts})

    commits = {"payments": git.repository.first, "loans": "a" * 40}
    await fake.environment("production", PRODUCTION | {"entry": entry(commits)})
    release = await git.release("1.0.0", git.repository.change())
    await git.settle()
    if is_from_earlier_version:
        await fake.write_status("Release", release, {"ownStartingCommitOnly": None})
    await fake.change("chg-1", release)
    await git.settle()
    before = (await fake.status("ChangeRequest", "chg-1"))["planDigest"]
    await fake.restart()
    assert (await fake.status("ChangeRequest", "chg-1"))["planDigest"] == before
    await fake.edit("Environment", "production", entry=entry(commits | {edited: git.repository.branches["main"]}))
    await git.settle()
    assert ((await fake.status("ChangeRequest", "chg-1"))["planDigest"] == before) is stays
