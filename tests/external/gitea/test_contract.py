"""The contract of GitServer with a real Gitea, and what only real Git can show."""

import pytest

from lockflight.adapters.git_servers import open_server
from lockflight.ports.errors import RefusedError, UnreadableError
from lockflight.ports.tickets import LoginError
from tests.contract.test_git_servers import GitServerContract, merged, standing_approvals
from tests.external.gitea.server import CONNECTOR
from tests.fakes.clock import FakeClock

LINES = [f"line {number}\n" for number in range(40)]


@pytest.fixture
async def connect(gitea):
    opened = []

    def connect(token=gitea.token, url=gitea.api_url):
        opened.append(open_server("Gitea", gitea.host, {"token": token.encode()}, FakeClock(), api_url=url))
        return opened[-1]

    yield connect
    for each in opened:
        await each.close()


@pytest.fixture
def server(connect):
    return connect()


class TestGitea(GitServerContract):
    pass


@pytest.mark.parametrize("style", ["merge", "squash", "rebase", "rebase-merge"])
async def test_changes_to_the_same_file_are_no_difference(server, repository, style):
    repository.push("main", "dana", files={"code": "".join(LINES)})
    repository.push("feature", "dana", files={"code": "".join([*LINES, "end\n"]), "logo": "\0one"})
    repository.push("feature", "dana")
    number = repository.open("feature", "dana")
    repository.push("main", "dana", files={"code": "".join(["start\n", *LINES[:-3], "near the end\n", *LINES[-2:]])})
    assert (await merged(server, repository, repository.merge(number, style))).is_merged_unchanged


@pytest.mark.parametrize("files", [{"logo": "\0two"}, {"code": "  return\n"}], ids=["binary", "indentation"])
async def test_a_merge_by_hand_cannot_alter_a_reviewed_file(server, repository, files):
    head = repository.push("feature", "dana", files={"logo": "\0one", "code": "return\n"})
    number = repository.open("feature", "dana")
    repository.git("checkout", "--quiet", "--detach", repository.first)
    repository.git("merge", "--quiet", "--no-ff", "--no-commit", head)
    repository.write(files)
    repository.git("commit", "--quiet", "--message", "Merge")
    sha = repository.move("main", repository.git("rev-parse", "HEAD"), "dana")
    repository.call("POST", f"/pulls/{number}/merge", {"Do": "manually-merged", "MergeCommitID": sha})
    assert not (await merged(server, repository, sha)).is_merged_unchanged


async def test_a_rebase_does_not_bring_back_what_a_merge_commit_has_hidden(server, repository):
    repository.push("feature", "dana", files={"backdoor": "open\n"})
    head = repository.push("feature", "dana")
    base = repository.push("main", "dana")
    repository.git("checkout", "--quiet", "--detach", head)
    repository.git("merge", "--quiet", "--no-ff", "--no-commit", base)
    repository.git("rm", "--quiet", "--force", "backdoor")
    repository.git("commit", "--quiet", "--message", "Update the branch")
    repository.move("feature", repository.git("rev-parse", "HEAD"), "dana")
    sha = repository.merge(repository.open("feature", "dana"), "rebase")
    assert repository.git("show", f"{sha}:backdoor") == "open"
    # The last commit alone is what reviewers saw. The one before it is left without a pull request.
    assert (await merged(server, repository, sha)).commits == (sha,)


async def test_a_fast_forward_does_not_hide_a_direct_push(server, repository):
    head = repository.push("feature", "dana")
    direct = repository.push("main", "dana")
    repository.git("checkout", "--quiet", "--detach", head)
    repository.git("merge", "--quiet", "--no-edit", direct)
    repository.move("feature", repository.git("rev-parse", "HEAD"), "dana")
    sha = repository.merge(repository.open("feature", "dana"), "fast-forward")
    assert not (await merged(server, repository, sha)).is_merged_unchanged
    assert (await merged(server, repository, repository.change(style="fast-forward"))).is_merged_unchanged


async def test_long_lists_and_a_deleted_branch(server, repository):
    for _ in range(60):
        repository.write()
        repository.git("commit", "--quiet", "--message", "More", by="dana")
    repository.move("feature", repository.git("rev-parse", "HEAD"), "dana")
    number = repository.open("feature", "dana")
    for _ in range(55):
        repository.call("POST", f"/pulls/{number}/reviews", {"event": "COMMENT", "body": "Why?"}, "rita")
    repository.review(number, "rita")
    sha = repository.merge(number, "fast-forward")
    repository.call("DELETE", "/branches/feature")
    pull = await merged(server, repository, sha)
    assert (len(pull.commits), pull.pushers, standing_approvals(pull)) == (60, ("dana",), {"rita"})


async def test_the_draft_of_a_review_is_no_error(server, repository):
    repository.push("feature", "dana", files={"code": "one\n"})
    number = repository.open("feature", "dana")
    repository.call("POST", f"/pulls/{number}/reviews", {"event": "PENDING", "body": "Not yet."}, "sam")
    repository.review(number, "rita")
    assert standing_approvals(await merged(server, repository, repository.merge(number))) == {"rita"}


@pytest.mark.parametrize("style", ["merge", "squash"])
async def test_a_stacked_pull_request_keeps_its_approval_when_it_gets_its_target(server, repository, style):
    repository.branches["upper"] = repository.push("lower", "dana", files={"src/code": "".join(LINES)})
    repository.push("upper", "dana", files={"src/other": "more\n"})
    repository.review(upper := repository.open("upper", "dana", "lower"), "rita")
    repository.merge(repository.open("lower", "dana"), style)
    repository.retarget(upper, "main")
    pull = await merged(server, repository, repository.merge(upper, style))
    assert (pull.is_merged_unchanged, [each.is_for_same_changes for each in pull.reviews]) == (True, [True])
    assert pull.commits == (pull.merge_commit,)


async def test_somebody_who_hides_their_activity_is_an_unknown_pusher(server, repository, gitea):
    gitea.call("PATCH", "/user/settings", {"hide_activity": True}, by="shy")
    for account in ("dana", "shy", "dana"):
        repository.push("feature", account)
    pull = await merged(server, repository, repository.merge(repository.open("feature", "dana")))
    assert (pull.pushers, pull.last_push) == (None, None)


async def test_wrong_settings_are_told_apart(connect, repository, gitea):
    for url in (f"http://{gitea.host}", f"http://{gitea.host}/api/v4", f"{gitea.api_url}/repos"):
        with pytest.raises(UnreadableError, match="apiUrl"):
            await connect(url=url).repository(repository.path)
    with pytest.raises(LoginError):
        await connect("0" * 40).repository(repository.path)
    with pytest.raises(RefusedError, match="read:issue"):
        await merged(connect(gitea.new_token(CONNECTOR, "read:repository")), repository, repository.change())
