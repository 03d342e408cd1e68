"""The adapters of Git servers with bad answers, logins, and limits. tests/contract has what all of them share."""

import difflib
import ssl
from dataclasses import replace
from datetime import UTC, datetime, timedelta
from functools import partial

import pytest
from aiohttp import web
from cryptography.hazmat.primitives.asymmetric import rsa
from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat

from lockflight.adapters import pki
from lockflight.adapters.git_servers import default_api_url
from lockflight.adapters.git_servers.contents import merge_lines
from lockflight.adapters.git_servers.diffs import are_same_changes
from lockflight.adapters.git_servers.pushes import Push, PushLog
from lockflight.adapters.git_servers.values import authors_of
from lockflight.ports.errors import GoneError, RefusedError, UnreachableError, UnreadableError
from lockflight.ports.git_servers import Author, Commit, RateLimitError, TooLongError
from lockflight.ports.tickets import LoginError
from tests.contract.test_git_servers import merged, standing_approvals
from tests.fakes.clock import START
from tests.fakes.git_stand_ins import STAND_INS, TOKEN, GitHubStandIn
from tests.fakes.git_stand_ins.github import APP_ID

only_github = pytest.mark.parametrize("stand_in", ["GitHub"], indirect=True)
only_gitlab = pytest.mark.parametrize("stand_in", ["GitLab"], indirect=True)


@pytest.fixture(params=STAND_INS)
async def stand_in(request):
    async with STAND_INS[request.param]() as running:
        yield running


@pytest.fixture
def repository(stand_in):
    return stand_in.git.create()


def editing(suffix, change):
    return lambda path, content: change(content) if path.endswith(suffix) else content


def each_with(**fields):
    return lambda items: [{**item, **fields} for item in items]


async def read_all(server, repository):
    facts = await server.repository(repository.path)
    head = repository.branches["main"]
    assert await server.contains(facts, "main", head)
    assert await server.tag(facts, "v1") == head
    return [
        await server.pull_request(facts, each) for each in await server.first_parents(facts, repository.first, head)
    ]


FAULTS = {
    "down": (lambda: web.Response(status=502, text="<html>Bad gateway"), UnreachableError),
    "page": (lambda: web.Response(text="<!DOCTYPE html><title>Sign in"), UnreadableError),
    "page for 404": (lambda: web.Response(status=404, text="<html>Not here"), UnreadableError),
    "cut": (lambda: web.Response(text='[{"id": 1'), UnreadableError),
    "empty": (lambda: web.Response(text=""), UnreadableError),
    "other JSON": (lambda: web.json_response({"ok": True}), UnreadableError),
    "null": (lambda: web.json_response(None), UnreadableError),
    "limit": (lambda: web.Response(status=429, text="Retry later"), RateLimitError),
    "login": (lambda: web.json_response({"message": "Bad credentials"}, status=401), LoginError),
    "right": (lambda: web.json_response({"message": f"not for {TOKEN}"}, status=403), RefusedError),
}


@pytest.mark.parametrize("fault", FAULTS)
async def test_a_fault_in_any_request_is_an_error_and_never_a_fact(stand_in, repository, fault):
    answer, expected = FAULTS[fault]
    repository.tag("v1", repository.change())
    server = stand_in.connect()
    facts = await read_all(server, repository)
    for number in range(len(stand_in.exchanges)):
        stand_in.exchanges.clear()
        stand_in.clock.advance(timedelta(minutes=2))
        stand_in.fault = lambda _, number=number: answer() if len(stand_in.exchanges) == number else None
        with pytest.raises(expected) as raised:
            await read_all(server, repository)
        assert type(raised.value) is expected
        assert TOKEN not in str(raised.value)
    stand_in.clock.advance(timedelta(minutes=2))
    stand_in.fault = lambda _: None
    assert await read_all(server, repository) == facts


@pytest.mark.parametrize(
    ("status", "headers", "text", "seconds"),
    [
        (403, {"X-RateLimit-Remaining": "0", "X-RateLimit-Reset": f"{START.timestamp() + 600:.0f}"}, "{}", 600),
        (403, {"X-RateLimit-Remaining": "0", "X-RateLimit-Reset": "9" * 400}, "{}", 3600),
        (403, {"X-RateLimit-Remaining": "0", "X-RateLimit-Reset": "1"}, "{}", 60),
        (403, {"X-RateLimit-Remaining": "9"}, '{"message": "You have exceeded a secondary rate limit."}', 60),
        (429, {"Retry-After": "90"}, "Retry later", 90),
    ],
)
@only_github
async def test_a_rate_limit_says_until_when_and_is_kept(stand_in, repository, status, headers, text, seconds):
    stand_in.fault = lambda _: web.Response(status=status, headers=headers, text=text)
    server = stand_in.connect()
    for _ in range(2):
        with pytest.raises(RateLimitError) as raised:
            await server.repository(repository.path)
    assert (raised.value.until, len(stand_in.exchanges)) == (START + timedelta(seconds=seconds), 1)


async def test_a_redirect_is_not_followed(stand_in, repository):
    async with GitHubStandIn() as other:
        stand_in.fault = lambda _: web.Response(status=301, headers={"Location": f"{other.url}/meta"})
        with pytest.raises(UnreadableError, match="renamed"):
            await stand_in.connect().repository(repository.path)
        assert other.exchanges == []


async def test_a_wrong_address_is_not_blamed_on_the_login(stand_in, repository):
    for url in (f"http://{stand_in.host}", f"{stand_in.url}/v9"):
        with pytest.raises(UnreadableError, match=f"is not the API of {stand_in.product}"):
            await stand_in.connect(url=url).repository(repository.path)
    with pytest.raises(GoneError, match="no repository bank/other"):
        await stand_in.connect().repository("bank/other")


def test_default_addresses():
    assert default_api_url("GitHub", "github.com") == "https://api.github.com"
    assert default_api_url("GitHub", "bank.ghe.com") == "https://api.bank.ghe.com"
    assert default_api_url("GitHub", "git.bank.example") == "https://git.bank.example/api/v3"
    assert default_api_url("GitLab", "git.bank.example:8443") == "https://git.bank.example:8443/api/v4"


async def test_tokens_as_people_save_them(stand_in, repository):
    for encoding in ("utf-8-sig", "utf-16"):
        await stand_in.connect({"token": f"{TOKEN} \r\n".encode(encoding)}).repository(repository.path)
    with pytest.raises(LoginError, match="the key token is not text"):
        await stand_in.connect({"token": b"t\xf6ken"}).repository(repository.path)
    for secret, cause in (({}, "key token"), ({"token": b"a\nb"}, "line break"), ({"token": b"old"}, "expired")):
        with pytest.raises(LoginError, match=cause):
            await stand_in.connect(secret).repository(repository.path)


async def test_a_private_ca(tmp_path):
    key, stand_in = pki.new_key(), GitHubStandIn()
    certificate = pki.self_signed(key, "127.0.0.1", datetime.now(UTC), timedelta(days=1)).public_bytes(Encoding.PEM)
    (tmp_path / "pair").write_bytes(certificate + pki.key_pem(key))
    stand_in.tls = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH)
    stand_in.tls.load_cert_chain(tmp_path / "pair")
    path = stand_in.git.create().path
    async with stand_in:
        assert (await stand_in.connect({"token": TOKEN.encode(), "ca.crt": certificate}).repository(path)).path == path
        with pytest.raises(UnreachableError, match="not trusted"):
            await stand_in.connect().repository(path)


@only_github
async def test_an_app_renews_its_token(stand_in, repository):
    key = rsa.generate_private_key(65537, 2048)
    pem = key.private_bytes(Encoding.PEM, PrivateFormat.TraditionalOpenSSL, NoEncryption())
    stand_in.app_key = key.public_key()
    server = stand_in.connect({"appId": f"{APP_ID}\n".encode(), "privateKey": pem.replace(b"\n", b"\r\n")})
    with pytest.raises(GoneError, match="no repository"):
        await server.repository("bank/without-the-app")
    assert standing_approvals(await merged(server, repository, repository.change())) == {"rita"}
    assert len(stand_in.app_tokens) == 1
    stand_in.clock.advance(timedelta(hours=1))
    await server.repository(repository.path)
    stand_in.app_tokens.clear()
    await server.repository(repository.path)
    for secret in ({"appId": b"1", "privateKey": pem}, {"appId": b"1", "privateKey": pem[:200]}, {"privateKey": pem}):
        with pytest.raises(LoginError):
            await stand_in.connect(secret).repository(repository.path)


async def test_a_list_with_a_gap_is_an_error(stand_in, repository):
    _, lost, head = (repository.push("main", "dana") for _ in range(3))

    def without(path, content):
        if isinstance(content, list):
            return [item for item in content if item.get("id") != lost]
        return {**content, "commits": [each for each in content.get("commits", ()) if each["sha"] != lost]}

    stand_in.edit = without
    with pytest.raises(UnreadableError, match="only a part"):
        await merged(stand_in.connect(), repository, head)


@only_gitlab
async def test_notes_that_gitlab_counts_but_hides_are_no_error(stand_in, repository):
    stand_in.edit = editing("/notes", lambda items: items[:1])
    assert standing_approvals(await merged(stand_in.connect(), repository, repository.change())) == {"rita"}


@only_github
async def test_reviews_that_end_early_are_an_error(stand_in, repository):
    stand_in.edit = editing("/timeline", lambda items: items[:1])
    with pytest.raises(UnreadableError, match="only a part"):
        await merged(stand_in.connect(), repository, repository.change())


@only_github
async def test_a_range_past_the_limit_is_refused_at_once(stand_in, repository):
    stand_in.edit = lambda path, content: {**content, "total_commits": 10_001}
    with pytest.raises(TooLongError):
        await merged(stand_in.connect(), repository, repository.change())
    assert len(stand_in.exchanges) == 3


async def test_an_open_pull_request_does_not_cover_its_commit(stand_in, repository):
    head = repository.push("feature", "dana")
    repository.review(repository.open("feature", "dana"), "rita")
    repository.move("main", head, "dana")
    assert await merged(stand_in.connect(), repository, head) is None


async def test_a_pull_request_that_came_along_does_not_lend_its_approval(stand_in, repository):
    small = repository.push("small", "dana")
    approved = repository.open("small", "dana")
    repository.review(approved, "rita")
    repository.move("large", small, "dana")
    repository.push("large", "dana")
    large = repository.pulls[repository.open("large", "dana")]
    sha = repository.merge(large.number)
    along = repository.pulls[approved]
    along.style, along.merged = "merge", replace(large.merged, head=small, merged_at=large.opened_at)
    assert (await merged(stand_in.connect(), repository, sha)).number == large.number


async def test_a_missing_push_is_awaited_and_then_unknown(stand_in, repository):
    for account in ("dana", "hidden", "dana"):
        repository.push("feature", account)
    sha = repository.merge(repository.open("feature", "dana"))
    repository.pushes = [push for push in repository.pushes if push.account != "hidden"]
    stand_in.clock.move_to(repository.now + timedelta(minutes=1))
    with pytest.raises(UnreachableError, match="not yet logged"):
        await merged(stand_in.connect(), repository, sha)
    stand_in.clock.advance(timedelta(minutes=5))
    pull = await merged(stand_in.connect(), repository, sha)
    assert (pull.pushers, pull.last_push) == (None, None)


async def test_a_pull_request_that_is_listed_late_is_no_direct_push(stand_in, repository):
    sha = repository.change()
    stand_in.fault = lambda request: (
        web.json_response([]) if request.path.endswith(("/pulls", "/merge_requests")) else None
    )
    stand_in.clock.move_to(repository.now + timedelta(seconds=30))
    with pytest.raises(UnreachableError, match="just pushed"):
        await merged(stand_in.connect(), repository, sha)
    stand_in.clock.advance(timedelta(minutes=5))
    assert await merged(stand_in.connect(), repository, sha) is None


async def test_a_fork_that_cannot_be_read_has_unknown_pushers(stand_in, repository):
    sha = repository.change()

    def from_fork(items):
        fork = {"id": 9, "full_name": "dana/payments"}
        return [{**item, "source_project_id": 9, "head": {**item.get("head", {}), "repo": fork}} for item in items]

    stand_in.edit = editing(("/pulls", "/merge_requests"), from_fork)
    assert (await merged(stand_in.connect(), repository, sha)).pushers is None


@only_github
async def test_a_merge_queue_adds_several_pull_requests_at_once(stand_in, repository):
    direct = repository.push("main", "dana")
    for style in ("rebase", "squash", "rebase", "merge"):
        name = f"feature-{len(repository.pulls)}"
        for _ in range(2):
            repository.push(name, "dana")
        head = repository.merge(repository.open(name, "dana"), style)
    batch = replace(repository.pushes[-1], before=direct)
    repository.pushes = [*(push for push in repository.pushes if not push.is_merge), batch]
    repository.tag("v1", head)
    pulls = [pull for pull in await read_all(stand_in.connect(), repository) if pull]
    assert [pull.commits for pull in pulls] == [each.merged.commits for each in reversed(repository.pulls.values())]
    assert all(pull.is_merged_unchanged for pull in pulls)


@only_github
@pytest.mark.parametrize("is_hidden", [False, True])
async def test_after_an_update_of_the_branch_the_changes_are_compared(stand_in, repository, is_hidden):
    own = repository.push("feature", "dana")
    base = repository.push("main", "dana")
    head = repository.push("feature", "dana")
    repository.commits[head] = replace(repository.commits[head], parents=(own, base))
    sha = repository.merge(repository.open("feature", "dana"), "squash")
    if is_hidden:
        repository.changes[sha] += ("backdoor",)
    assert (await merged(stand_in.connect(), repository, sha)).is_merged_unchanged is not is_hidden


@only_gitlab
async def test_pages_are_found_without_links(stand_in, repository):
    stand_in.has_links, stand_in.page_size = False, 1
    for _ in range(3):
        repository.tag("v1", repository.change())
    assert [pull.pushers for pull in await read_all(stand_in.connect(), repository)] == [("dana",)] * 3


@only_gitlab
async def test_a_merge_that_is_under_way_is_awaited(stand_in, repository):
    stand_in.edit = editing("/merge_requests", each_with(state="locked"))
    with pytest.raises(UnreachableError, match="still merging"):
        await merged(stand_in.connect(), repository, repository.change())


@only_gitlab
async def test_an_older_gitlab_has_the_time_of_an_approval_in_a_note(stand_in, repository):
    stand_in.has_approval_times = False
    pull = await merged(stand_in.connect(), repository, repository.change())
    assert [(each.account, each.at) for each in pull.reviews] == [("rita", repository.pulls[1].reviews[0].at)]


@only_gitlab
async def test_changes_that_gitlab_does_not_show_are_compared_by_hash(stand_in, repository):
    head = repository.push("feature", "dana")
    repository.push("main", "dana")
    sha = repository.merge(repository.open("feature", "dana"))
    stand_in.edit = editing("/compare", lambda found: {**found, "diffs": each_with(diff="")(found["diffs"])})
    assert (await merged(stand_in.connect(), repository, sha)).is_merged_unchanged
    altered = {"X-Gitlab-Blob-Id": "0" * 40}
    missing = partial(web.json_response, {"message": "404 Tree Not Found"}, status=404)

    def without_trees(request):
        return missing() if request.path.endswith("/tree") else None

    stand_in.fault = lambda request: (
        web.Response(headers=altered)
        if request.method == "HEAD" and request.query["ref"] == head
        else without_trees(request)
    )
    assert not (await merged(stand_in.connect(), repository, sha)).is_merged_unchanged
    stand_in.edit, stand_in.fault = editing("/compare", lambda _: {"diffs": [], "compare_timeout": True}), without_trees
    assert not (await merged(stand_in.connect(), repository, sha)).is_merged_unchanged
    stand_in.fault = lambda _: None
    assert (await merged(stand_in.connect(), repository, sha)).is_merged_unchanged, "the hashes of its files tell"


def diff(old, new):
    """Of two files with one letter in each line."""
    lines = difflib.unified_diff(list(old), list(new), "a/file", "b/file", lineterm="")
    return "\n".join(["diff --git a/file b/file", f"index {old}..{new} 100644", *lines, ""]).encode()


@pytest.mark.parametrize(
    ("reviewed", "merged_as", "is_same"),
    [
        (("abcdefg", "Abcdefg"), ("abcXefg", "AbcXefg"), True),
        (("abcdefg", "abcDefg"), ("XYabcdefZ", "XYabcDefZ"), True),
        (("abcdefghijklm", "abcDefghiJklm"), ("abcdefgWXYZhijklm", "abcDefgWXYZhiJklm"), True),
        (("abcdefg", "abcDefg"), ("abcdefg", "abcDefG"), False),
        (("abcdefg", "abcDefg"), ("abcdXfg", "abcDXfg"), False),
        (("ab__cd__ef", "ab_X_cd__ef"), ("ab__cd__ef", "ab__cd_X_ef"), False),
        (("ab_-_cd_-_ef", "ab_X-Y_cd_-_ef"), ("ab_-_cd_-_ef", "ab_-_cd_X-Y_ef"), False),
        (("abc", "abXc"), ("abc", "abc"), False),
    ],
)
def test_changes_may_shift_but_not_move(reviewed, merged_as, is_same):
    assert are_same_changes(diff(*reviewed), diff(*merged_as)) is is_same


@pytest.mark.parametrize(
    ("ours", "theirs", "expected"),
    [
        ("aBcd", "abCd", "aBCd"),
        ("aBcd", "aBcD", "aBcD"),
        ("aBcd", "aXcd", None),
        ("aXbcd", "aYbcd", None),
        ("ad", "abCd", None),
    ],
)
def test_edits_of_one_file_are_merged_unless_they_overlap(ours, theirs, expected):
    base, ours, theirs, expected = (each and "\n".join(each).encode() for each in ("abcd", ours, theirs, expected))
    assert merge_lines(base, ours, theirs) == expected


@pytest.mark.parametrize("by", ["dana", "rita"])
@pytest.mark.parametrize("adding", [(), ("backdoor",)])
async def test_an_update_of_the_branch_keeps_an_approval_unless_it_adds_something(stand_in, repository, by, adding):
    repository.push("feature", "dana")
    repository.review(number := repository.open("feature", "dana"), "rita")
    repository.push("main", "sam")
    repository.push_merge("feature", "main", by, adding=adding)
    pull = await merged(stand_in.connect(), repository, repository.merge(number))
    assert [each.is_for_same_changes for each in pull.reviews] == [not adding]
    assert ("rita" in pull.pushers) == (by == "rita" and bool(adding))


async def test_whoever_cuts_a_branch_does_not_hide_who_pushed_its_commits(stand_in, repository):
    repository.move("release", pushed := repository.push("other", "dana", written_by="laptop"), "sam")
    pull = await merged(stand_in.connect(), repository, repository.merge(repository.open("release", "sam")))
    assert pull.earlier_pushers == {pushed: "dana"}


@only_github
@pytest.mark.parametrize("style", ["squash", "merge"])
async def test_a_stack_counts_for_its_target_if_each_pull_request_has_its_own_commit(stand_in, repository, style):
    repository.move("upper", repository.push("lower", "dana"), "dana")
    repository.push("upper", "dana")
    repository.merge(repository.open("lower", "dana"), "squash")
    sha = repository.merge(repository.open("upper", "dana"), style)

    def stacked(item):
        base = {**item["base"], "ref": "lower" if item["number"] == 2 else "main"}
        return {**item, "base": base, "stack": {"base": {"ref": "main"}}}

    stand_in.edit = editing("/pulls", lambda items: list(map(stacked, items)))
    pull = await merged(stand_in.connect(), repository, sha)
    assert (pull.base_branch, pull.is_merged_unchanged) == (("main", True) if style == "squash" else ("lower", False))


def test_co_authors_as_people_write_them():
    message = (
        "Fix\r\n\r\nco-authored-by:Carl <carl@bank.example>\r\n Co-Authored-By: R <7+rita@users.noreply.github.com>"
    )
    assert authors_of("dana@bank.example", "dana", message) == (
        Author("dana@bank.example", "dana"),
        Author("carl@bank.example"),
        Author("7+rita@users.noreply.github.com", "rita"),
    )


async def test_a_push_that_newer_entries_have_moved_to_the_next_page_still_begins_its_branch():
    push = Push(branch="work", before="some earlier commit", after="head", account="dana", at=START)

    async def read(query):
        return ([push, replace(push, before=None, after=None)], None) if query else ([push], {"page": "2"})

    assert await PushLog(read, {}).leading_to("work", "head", [Commit(sha="head", parents=("base",))], START) == [push]


async def test_a_commit_of_an_unrelated_history_is_not_on_the_branch(stand_in, repository):
    repository.branches["pages"] = page = repository._commit((), (), ("index.html",))
    server = stand_in.connect()
    assert not await server.contains(await server.repository(repository.path), "main", page)
