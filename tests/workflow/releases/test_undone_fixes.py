"""A pull request into develop brings a fix of main and undoes it, so that its reviewers see neither. With real git."""

import re
from dataclasses import replace

import pytest

from lockflight.adapters.git_servers.contents import keeps_lines
from lockflight.connector import undoing
from lockflight.insight.supply_chain.report import WHOLE_TRAIL, custody_of
from lockflight.policy.supply_chain.custody import custody_rows, custody_topics
from tests.real_git import RealServer
from tests.workflow.custody import Audited
from tests.workflow.supply_chain.test_branching import merge, verdict
from tests.workflow.test_custody import stored
from tests.workflow.world import INTEGRATION

REFUSAL = "may undo changes of the release's branch"
REMARK = "pull request 2 may undo earlier changes without showing that to its reviewers"


@pytest.fixture
async def bank(fake, tmp_path):
    made = Audited(fake, RealServer(tmp_path))
    await fake.environment("production", made.production(branches=["main", "release/*"]))
    made.repository.move("develop", made.repository.first, "dana")
    return made


def pull(repository, branch, by, base):
    repository.review(opened := repository.open(branch, by, base), "rita")
    return repository.merge(opened)


def fix(repository, base="main"):
    repository.push("fix", "sam", line=3)
    return pull(repository, "fix", "sam", base)


def work(repository, way, source="main"):
    """dana takes the fix into her branch, and rita approves that for develop."""
    own = repository.push("work", "dana", start=source if way == "branch and revert" else "develop")
    if way == "ours":
        repository.move(
            "work", repository.commit(f"{own}^{{tree}}", [own, repository.branches[source]], "dana"), "dana"
        )
    elif way != "branch and revert":
        repository.push_merge("work", source, "dana")
    if way != "ours":
        repository.push("work", "dana", line=3 if "revert" in way else 4, text="line" if "revert" in way else "new")
    return pull(repository, "work", "dana", "develop")


def to_main(repository, way):
    if way == "fast-forward":
        return repository.move("main", repository.branches["develop"], "dana")
    return merge(repository, "develop") if way == "pull request" else repository.push_merge("main", way, "dana")


@pytest.mark.parametrize(
    ("way", "source", "carried", "has_run"),
    [
        ("ours", "main", "pull request", False),
        ("ours", "main", "pull request", True),
        ("ours", "main", "fast-forward", True),
        ("merge and revert", "main", "pull request", True),
        ("merge and revert", "fix", "develop", False),
        ("branch and revert", "main", "fast-forward", False),
    ],
)
async def test_gate_and_audit_name_the_commit_with_which_main_loses_the_fix(bank, way, source, carried, has_run):
    repository = bank.repository
    fixed = fix(repository)
    assert not has_run or await verdict(bank, "0.9.0") == "Succeeded"
    work(repository, way, source)
    losing = to_main(repository, carried)
    assert "changed 3\n" not in repository.git("show", f"{losing}:src/settings")
    message = await verdict(bank)
    assert REFUSAL in message
    named = re.search(r"--commits (\S+)", message)[1].split(",")
    await bank.waive("payments-1.0.0", fixed if has_run else repository.first, commits=named)
    await bank.settle()
    commits = (await bank.report())["deployments"][-1]["commits"]
    assert {each["id"]: each["review"] for each in commits if each["review"] != "Reviewed"} == {losing: "Waived"}


def forget_pushes(repository, *heads):
    repository.pushes = [each for each in repository.pushes if each.branch != "main" or each.after not in heads]


@pytest.mark.parametrize(
    ("way", "missing"), [("ours", "both"), ("branch and revert", "the fix"), ("edit of the next line", "both")]
)
async def test_a_fast_forward_hides_nothing_if_the_log_lacks_pushes(bank, way, missing):
    fixed = fix(repository := bank.repository)
    work(repository, way)
    last = to_main(repository, "fast-forward")
    forget_pushes(repository, fixed, last if missing == "both" else fixed)
    assert ("Succeeded" if way == "edit of the next line" else REFUSAL) in await verdict(bank)


async def remarks(bank, branch="main"):
    """Deploys the branch. Returns whether the approvers, the gate, and the audit say what was not checked."""
    release = await bank.release("1.0.0", bank.repository.branches[branch], source={"branch": branch})
    name = await bank.propose(release)
    change = await stored(bank, name)
    line = "".join(text for _, text in custody_rows(change)) if custody_topics(change) else ""
    await bank.world.approve(name)
    await bank.world.promote(release, "production", name=name)
    await bank.settle()
    assert await bank.world.phase(name) == "Succeeded"
    message = await bank.message(name)
    assert ("all reviewed" in message) is not (REMARK in message)
    listed = [(each["kind"], each["details"]) for each in (await bank.report())["exceptions"]]
    return ["1 pull request may undo earlier changes" in line, REMARK in message, ("NotChecked", REMARK) in listed]


@pytest.mark.parametrize("way", ["ours", "merge and revert", "edit of the next line"])
async def test_a_new_branch_that_has_the_commit_of_a_fix_without_its_changes_is_listed(bank, way):
    fix(repository := bank.repository)
    assert await verdict(bank, "0.9.0") == "Succeeded"
    repository.move("release/1.0", work(repository, way), "dana")
    assert await remarks(bank, "release/1.0") == [way != "edit of the next line"] * 3


@pytest.mark.parametrize("style", ["merge", "fast-forward"])
async def test_a_fix_that_is_undone_on_its_way_back_to_main_is_listed(bank, style):
    repository = bank.repository
    repository.move("release/0.9", repository.first, "sam")
    fix(repository, "release/0.9")
    assert await verdict(bank, "0.9.0", "release/0.9") == "Succeeded"
    repository.push("back", "dana", start="release/0.9", line=3, text="line")
    merge(repository, "back", approver="rita", style=style)
    await bank.release("1.0.0-rc.1")
    await bank.settle()
    assert await remarks(bank) == [True] * 3


async def test_what_is_too_much_to_ask_without_the_log_is_listed(bank, monkeypatch):
    monkeypatch.setattr(undoing, "_MAX_LOOKUPS", 1)
    fixed = fix(repository := bank.repository)
    work(repository, "ours")
    forget_pushes(repository, fixed, to_main(repository, "fast-forward"))
    assert await remarks(bank) == [True] * 3


async def test_a_merge_of_the_feature_branch_itself_hides_nothing(bank):
    fix(repository := bank.repository)
    work(repository, "merge and revert")
    losing = to_main(repository, "work")
    merge(repository, "develop", approver="lee")
    assert (await verdict(bank)).startswith(f"commit {losing[:12]} {REFUSAL}")


@pytest.mark.parametrize("text", ["line", "changed"])
async def test_a_pull_request_that_is_merged_as_a_fast_forward_hides_nothing(bank, text):
    repository = bank.repository
    repository.push("fix", "sam", line=3)
    merge(repository, "fix", "sam", "rita", "squash")
    assert await verdict(bank, "0.9.0") == "Succeeded"
    repository.push("work", "dana", line=3, text=text)
    repository.review(opened := repository.open("work", "dana", "develop"), "rita")
    repository.merge(opened, "fast-forward")
    to_main(repository, "fast-forward")
    assert (REFUSAL if text == "line" else "Succeeded") in await verdict(bank)


@pytest.mark.parametrize("approver", ["sam", "dana"])
async def test_a_colleague_can_approve_the_merge_that_shows_the_loss(bank, approver):
    repository = bank.repository
    repository.push("other", "sam")
    pull(repository, "other", "sam", "develop")
    fix(repository)
    work(repository, "ours")
    merge(repository, "develop", "rita", approver)
    assert ("Succeeded" if approver == "sam" else "dana is an author") in await verdict(bank)


@pytest.mark.parametrize("carried", ["pull request", "fast-forward"])
@pytest.mark.parametrize("case", ["edit of the next line", "visible revert", "restored"])
async def test_what_loses_nothing_unseen_needs_no_approval(bank, case, carried):
    fix(repository := bank.repository)
    if case == "visible revert":
        repository.push_merge("develop", "main", "sam")
    work(repository, case if case == "edit of the next line" else "merge and revert")
    if case == "restored":
        repository.push("again", "sam", start="develop", line=3)
        pull(repository, "again", "sam", "develop")
    to_main(repository, carried)
    assert await verdict(bank) == "Succeeded"


async def test_an_old_branch_may_resolve_a_conflict_with_develop(bank):
    repository = bank.repository
    repository.push("work", "dana")
    fix(repository, "develop")
    merge(repository, "develop")
    assert await verdict(bank, "0.9.0") == "Succeeded"
    work(repository, "ours", "develop")
    merge(repository, "develop")
    assert await verdict(bank) == "Succeeded"


async def test_a_release_branch_may_correct_a_feature_and_go_back_to_develop(bank):
    await bank.world.environment("integration", INTEGRATION | {"entry": bank.entry(branches=["develop", "main"])})
    fix(repository := bank.repository, "develop")
    repository.push("next", "dana", start="develop", line=3, text="corrected")
    pull(repository, "next", "dana", "main")
    build = await bank.release(
        "1.0.0-dev.1", repository.push_merge("develop", "main", "sam"), source={"branch": "develop"}
    )
    promotion = await bank.world.promote(build, "integration")
    merge(repository, "develop")
    assert (await verdict(bank)).endswith("all reviewed")
    assert await bank.world.phase(promotion) == "Succeeded"
    audited = custody_of(replace(WHOLE_TRAIL, tier=None), bank.world.records(), shared=()).deployments
    assert {commit.review for each in audited for commit in each.commits} == {"Reviewed"}


@pytest.mark.parametrize(
    ("changed", "kept", "lost"),
    [("aXbc", "aXYbZ", "aYbc"), ("ac", "aYc", "abcY"), ("aXc", "YXY", "aXbc"), ("bac", "bacY", "abcY")],
    ids=["added", "removed", "replaced", "moved"],
)
def test_a_change_is_kept_whatever_happens_around_it(changed, kept, lost):
    base, changed, kept, lost = ("\n".join([*each, ""]).encode() for each in ("abc", changed, kept, lost))
    assert (keeps_lines(base, changed, kept), keeps_lines(base, changed, lost)) == (True, False)
