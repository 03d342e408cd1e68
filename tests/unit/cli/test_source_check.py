"""lockflight source check"""

import asyncio
import json

import pytest
from click.testing import CliRunner

from lockflight.cli.main import cli
from tests.fakes.git_stand_ins import STAND_INS, TOKEN


@pytest.fixture(params=STAND_INS)
async def server(request):
    async with STAND_INS[request.param]() as running:
        yield running


@pytest.fixture
def repository(server):
    return server.git.create()


@pytest.fixture
def check(server, repository, tmp_path):
    (tmp_path / "token").write_text(f"{TOKEN}\n")

    async def check(*arguments, url="git@git.example:bank/payments.git"):
        """The exit code, and the level and message of each finding."""
        options = {"--type": server.product.lower(), "--login": str(tmp_path), "--api-url": server.url, "-o": "json"}
        options |= {"--revision": repository.branches["main"], "--since": repository.first}
        options |= dict(zip(arguments[::2], arguments[1::2], strict=True))
        if "--pull-request" in options:
            del options["--revision"], options["--since"]
        command = ["source", "check", url, *(word for option in options.items() for word in option)]
        result = await asyncio.to_thread(CliRunner().invoke, cli, command, catch_exceptions=False)
        assert TOKEN not in result.output
        if result.exit_code == 2:
            return 2, result.stderr
        return result.exit_code, [
            (each["level"].lower(), each["message"]) for each in json.loads(result.stdout)["findings"]
        ]

    return check


def problems(result):
    assert result[0] == 1
    return [message for level, message in result[1] if level == "problem"]


@pytest.mark.parametrize("by_server", [False, True])
async def test_a_commit_that_is_dropped_from_the_lower_pull_request_is_not_reviewed_with_the_upper(
    check, repository, by_server
):
    wanted = repository.push("lower", "dana", file="limits")
    repository.move("upper", repository.push("lower", "dana", file="login-for-debugging"), "dana")
    repository.push("upper", "dana", file="screen")
    lower, upper = repository.open("lower", "dana"), repository.open("upper", "dana", base="lower")
    repository.review(upper, "rita")
    repository.move("lower", wanted, "dana")
    repository.review(lower, "rita")
    repository.merge(lower)
    repository.retarget(upper, "main", by_server=by_server)
    merged = repository.merge(upper)
    (problem,) = problems(await check())
    assert problem.startswith(f"{merged[:12]} (pull request 2)")
    assert "rita approved before the last push" in problem


@pytest.mark.parametrize("server", ["GitLab"], indirect=True)
@pytest.mark.parametrize("base", ["lower", "main"])
async def test_on_gitlab_the_upper_merge_request_of_a_stack_keeps_its_approval(check, repository, base):
    repository.move("upper", repository.push("lower", "dana"), "dana")
    repository.push("upper", "dana")
    lower, upper = repository.open("lower", "dana"), repository.open("upper", "dana", base=base)
    for number in (upper, lower):
        repository.review(number, "rita")
    repository.merge(lower)
    if base == "lower":
        repository.retarget(upper, "main", by_server=True)
    repository.merge(upper)
    assert (await check())[0] == 0


@pytest.mark.parametrize("server", ["GitLab"], indirect=True)
async def test_an_approval_does_not_cover_a_push_that_gitlab_did_not_show_yet(check, repository, server):
    def with_a_late_version(path, content):
        if path.endswith("/versions"):
            content[0]["created_at"] = f"{repository.now:%Y-%m-%dT%H:%M:%S}.000Z"
        return content

    server.edit = with_a_late_version
    repository.push("feature", "dana")
    number = repository.open("feature", "dana")
    repository.push("feature", "dana")
    repository.review(number, "rita")
    repository.merge(number)
    assert "rita approved before the last push" in problems(await check())[0]


async def test_a_force_push_that_drops_nothing_of_a_pull_request_leaves_its_approval(check, repository):
    repository.push("feature", "dana")
    repository.push("main", "emil")
    number = repository.open("feature", "dana")
    repository.review(number, "rita")
    repository.move("main", repository.first, "emil")
    repository.merge(number)
    assert (await check())[0] == 0


async def test_it_judges_as_the_gates_do(check, repository, server):
    reviewed = repository.change()
    repository.tag("v1", reviewed)
    code, findings = await check("--tag", "v1")
    assert code == 0
    assert ("ok", f"{reviewed[:12]} (pull request 1) was approved by rita") in findings
    assert problems(await check("--count", "2")) == [f"{reviewed[:12]} (pull request 1) has 1 of 2 approvals"]
    direct = repository.push("main", "emil")
    repository.change(by="renovate", approvers=())
    exempt = ("--exempt=renovate", "--exempt=renovate@bank.example")
    assert problems(await check(*exempt)) == [f"{direct[:12]} came without a pull request"]
    assert "does not point to" in problems(await check("--tag", "v1"))[0]
    assert "is not in develop" in problems(await check("--branch", "develop"))[0]
    assert "wrong order" in problems(await check("--revision", reviewed, "--since", direct))[0]
    assert server.writes == []


async def test_it_judges_a_pull_request_before_its_merge(check, repository):
    repository.move("develop", repository.first, "dana")
    repository.change(base="develop")
    pushed, release = repository.push("develop", "dana"), str(repository.open("develop", "dana"))
    assert problems(await check("--pull-request", release)) == [f"{pushed[:12]} came without a pull request"]
    repository.push("work", "dana", co_authors=["laptop"])
    number = repository.open("work", "dana")
    assert problems(await check("--pull-request", str(number))) == [f"pull request {number} has 0 of 1 approvals"]
    repository.review(number, "rita")
    code, findings = await check("--pull-request", str(number))
    assert (code, ("ok", f"pull request {number} was approved by rita") in findings) == (0, True)
    assert [message.partition(",")[0] for level, message in findings if level == "warning"] == [
        "no account is known for laptop@bank.example"
    ]
    assert "no open pull request 1" in problems(await check("--pull-request", "1"))[0]


async def test_each_mistake_is_named(check, server, tmp_path):
    assert "is not the API of" in problems(await check("--api-url", f"{server.url}/wrong"))[0]
    assert "no repository bank/other" in problems(await check(url="https://git.example/bank/other"))[0]
    assert "lacks commit 111111111111" in problems(await check("--since", "1" * 40))[0]
    assert [level for level, _ in (await check())[1]] == ["ok", "ok", "warning"]
    for arguments, cause in (
        (("--branch", "release/*"), "about a pattern"),
        (("--since", "HEAD~5"), "git rev-parse"),
        (("--api-url", f"ftp://{server.host}"), "has to be a URL"),
        (("--api-url", f"http://dana:{TOKEN}@{server.host}"), "without a login"),
        (("--api-url", "http://git.example/api"), "only sent over TLS"),
        (("--exempt", ""), "at least 1 character"),
    ):
        code, message = await check(*arguments)
        assert (code, cause in message) == (2, True), message
    assert (await check(url="payments"))[0] == 2
    (tmp_path / "token").write_text("expired")
    assert "does not accept the login" in problems(await check())[0]
