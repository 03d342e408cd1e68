"""What the connector may expect of each GitServer: the fake, the stand-ins, and in tests/external/gitea a real
Gitea."""

import pytest

from lockflight.ports.errors import GoneError
from lockflight.ports.git_servers import Decision, Heads
from tests.fakes.git_server import FakeGitServer
from tests.fakes.git_stand_ins import GitHubStandIn, GitLabStandIn

UNKNOWN = "0123456789" * 4


async def merged(server, repository, sha):
    """The pull request that ended in the newest commit, ``sha``."""
    facts = await server.repository(repository.path)
    return await server.pull_request(facts, (await server.first_parents(facts, repository.first, sha))[0])


def standing_approvals(pull):
    latest = {review.account: review for review in pull.reviews}.values()
    return {
        review.account
        for review in latest
        if review.decision is Decision.APPROVED and review.can_write and pull.last_push < review.at <= pull.merged_at
    }


def emails(authors):
    return {author.email.removesuffix("@bank.example") for author in authors}


class GitServerContract:
    rebase = "rebase"
    """The style that adds several commits without a merge commit."""

    async def test_names_and_hashes_that_lead_nowhere(self, server, repository):
        facts = await server.repository(repository.path.upper())
        assert (facts.path, facts.default_branch, facts.id.isdecimal()) == (repository.path, "main", True)
        for path in ("bank/other", "bank/../admin", "bank/payments?x=1", ""):
            with pytest.raises(GoneError):
                await server.repository(path)
        for sha in (UNKNOWN, repository.first[:12], "main"):
            with pytest.raises(GoneError):
                await server.contains(facts, "main", sha)
            with pytest.raises(GoneError):
                await server.first_parents(facts, sha, repository.first)
            with pytest.raises(GoneError):
                await server.first_parents(facts, repository.first, sha)
        for name in ("missing", "mai", "../branches/main", "main#", "main?", "main~0", "ma%69n", "", "zürich"):
            assert not await server.contains(facts, name, repository.first)
            assert await server.tag(facts, name) is None

    async def test_branches_and_tags_are_told_apart(self, server, repository):
        side = repository.push("release/2.4", "dana")
        head = repository.push("main", "dana")
        repository.tag("main", side)
        repository.tag("payments/v2.4+1", head)
        facts = await server.repository(repository.path)
        assert await server.contains(facts, "main", head)
        assert await server.contains(facts, "main", repository.first)
        assert await server.contains(facts, "release/2.4", side)
        assert not await server.contains(facts, "main", side)
        assert not await server.contains(facts, "payments/v2.4+1", head)
        assert await server.tag(facts, "payments/v2.4+1") == head
        assert await server.tag(facts, "release/2.4") is None
        repository.tag("payments/v2.4+1", side)
        assert await server.tag(facts, "payments/v2.4+1") == side

    async def test_history_follows_first_parents_until_a_force_push(self, server, repository):
        side = repository.push("side", "dana")
        merge = repository.change(by="emil")
        direct = repository.push("main", "dana", co_authors=["carl"])
        facts = await server.repository(repository.path)
        path = await server.first_parents(facts, repository.first, direct)
        assert [commit.sha for commit in path] == [direct, merge]
        assert emails(path[0].authors) == {"dana", "carl"}
        assert "emil" in emails(path[1].authors)
        assert await server.pull_request(facts, path[0]) is None
        assert await server.first_parents(facts, direct, direct) == []
        assert await server.first_parents(facts, direct, merge) is None
        repository.move("main", side, "dana")
        assert await server.first_parents(facts, direct, side) is None
        assert not await server.contains(facts, "main", direct)

    @pytest.mark.parametrize("style", ["merge", "squash", "rebase"])
    async def test_a_merge_covers_its_own_commits_and_no_direct_push(self, server, repository, style):
        style = self.rebase if style == "rebase" else style
        if style == "fast-forward":
            direct = repository.push("main", "dana")
        repository.push("feature", "emil", written_by="fred", co_authors=["carl"])
        number = repository.open("feature", "dana")
        head = repository.push("feature", "dana")
        if style != "fast-forward":
            direct = repository.push("main", "dana")
        repository.review(number, "rita")
        sha = repository.merge(number, style)
        repository.push("feature", "late")
        facts = await server.repository(repository.path)
        path = await server.first_parents(facts, repository.first, sha)
        pull = await server.pull_request(facts, path[0])
        assert (pull.number, pull.base_repository_id, pull.base_branch) == (number, facts.id, "main")
        assert (pull.head, pull.merge_commit, pull.is_merged_unchanged) == (head, sha, True)
        assert [*pull.commits, direct] == [commit.sha for commit in path]
        assert len(pull.commits) == (2 if style == self.rebase else 1)
        assert (pull.opener, pull.pushers, emails(pull.authors)) == ("dana", ("dana", "emil"), {"fred", "carl", "dana"})
        assert standing_approvals(pull) == {"rita"}
        assert [await server.pull_request(facts, commit) for commit in path[1:]] == [None] * len(pull.commits)

    async def test_where_a_branch_has_been_and_which_commits_keep_its_changes(self, server, repository):
        side = repository.push("side", "dana")
        fix, later = repository.change(), repository.push("main", "dana")
        repository.move("cut", later, "dana")
        facts = await server.repository(repository.path)
        assert await server.heads(facts, "main", {side, fix}) == Heads((fix, repository.first), is_complete=True)
        assert await server.heads(facts, "cut", {fix, later}) == Heads((later,), is_complete=True)
        assert [await server.keeps_changes(facts, side, fix, each) for each in (later, side)] == [True, False]

    async def test_a_merge_by_hand_is_not_what_was_reviewed(self, server, repository):
        pull = await merged(server, repository, repository.change(style="by-hand"))
        assert standing_approvals(pull) == {"rita"}
        assert not pull.is_merged_unchanged
        assert pull.merged_at.year < 2099

    async def test_only_some_approvals_stand(self, server, repository):
        repository.readers.add("reader")
        repository.push("feature", "dana")
        number = repository.open("feature", "dana")
        repository.review(number, "early")
        repository.push("feature", "dana")
        repository.review(number, "rita", Decision.CHANGES_REQUESTED)
        for account in ("rita", "reader", "dismissed", "doubter"):
            repository.review(number, account)
        repository.dismiss(number, "dismissed")
        repository.review(number, "doubter", Decision.CHANGES_REQUESTED)
        assert standing_approvals(await merged(server, repository, repository.merge(number))) == {"rita"}

    async def test_a_force_push_outdates_approvals_and_hides_no_pusher(self, server, repository):
        other = repository.push("other", "dana")
        repository.push("feature", "emil")
        number = repository.open("feature", "dana")
        repository.review(number, "rita")
        repository.move("feature", other, "dana")
        pull = await merged(server, repository, repository.merge(number))
        assert (pull.head, pull.pushers, standing_approvals(pull)) == (other, ("dana", "emil"), set())

    async def test_a_new_base_branch_outdates_approvals(self, server, repository):
        repository.move("feature", repository.push("unreviewed", "dana"), "dana")
        repository.push("feature", "dana")
        number = repository.open("feature", "dana", base="unreviewed")
        repository.review(number, "rita")
        repository.retarget(number, "main")
        pull = await merged(server, repository, repository.merge(number))
        assert (pull.base_branch, standing_approvals(pull)) == ("main", set())
        assert not any(review.is_for_same_changes for review in pull.reviews)

    @pytest.mark.parametrize("style", ["merge", "squash"])
    async def test_an_approval_does_not_cover_what_a_force_push_drops_from_the_base(self, server, repository, style):
        repository.move("feature", repository.push("main", "dana"), "dana")
        repository.push("feature", "dana")
        number = repository.open("feature", "dana")
        repository.review(number, "rita")
        repository.move("main", repository.first, "dana")
        pull = await merged(server, repository, repository.merge(number, style))
        assert (standing_approvals(pull), [each.is_for_same_changes for each in pull.reviews]) == (set(), [False])

    async def test_branches_part_at_their_merge_base(self, server, repository):
        fork = repository.push("main", "dana")
        side, head = repository.push("side", "dana"), repository.push("main", "dana")
        facts = await server.repository(repository.path)
        assert (await server.branch(facts, "side"), await server.branch(facts, "missing")) == (side, None)
        assert (set(await server.between(facts, side, head)), await server.between(facts, head, fork)) == ({head}, {})
        assert list(await server.merge_bases(facts, side, head)) == [fork]
        pushed = await server.pushed_files(facts, (await server.between(facts, fork, side))[side])
        assert (pushed.account, len(pushed.paths)) == ("dana", 1)

    async def test_pushers_of_a_lasting_branch_end_with_its_last_merge(self, server, repository):
        for account in ("rita", "dana"):
            repository.push("develop", account)
            sha = repository.merge(repository.open("develop", account))
        pull = await merged(server, repository, sha)
        assert (pull.pushers, emails(pull.authors), pull.is_merged_unchanged) == (("dana",), {"dana"}, True)


class TestFake(GitServerContract):
    @pytest.fixture
    def server(self):
        return FakeGitServer()

    @pytest.fixture
    def repository(self, server):
        return server.create()


class _WithStandIn(GitServerContract):
    @pytest.fixture
    async def stand_in(self):
        async with self.product() as running:
            running.page_size = 2
            yield running

    @pytest.fixture
    def server(self, stand_in):
        return stand_in.connect()

    @pytest.fixture
    def repository(self, stand_in):
        return stand_in.git.create()


class TestGitHub(_WithStandIn):
    product = GitHubStandIn


class TestGitLab(_WithStandIn):
    product = GitLabStandIn
    rebase = "fast-forward"
