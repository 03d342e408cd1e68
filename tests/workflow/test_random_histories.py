"""Teams work at random with real git. The gate and the audit name exactly the commits that nobody has reviewed."""

import itertools
import random
import re

import pytest

from lockflight.api.auditrecord import AuditAction
from lockflight.api.reviews import ReviewedRange
from tests.real_git import RealServer
from tests.workflow.custody import Audited

TEAM = ("dana", "rita", "sam")
HONEST = ("approved", "updated", "updated by the reviewer", "by the bot")
SLIPS = ("not approved", "approved by the author", "pushed to", "evil update", "evil merge", "a person's commit")


class Work:
    """Each act notes the commits that it leaves without a review."""

    def __init__(self, repository, seed):
        self.repository, self.random, self.unreviewed = repository, random.Random(seed), set()  # noqa: S311
        self._names, self._lines = (f"work-{number}" for number in itertools.count()), itertools.count(0, 2)
        repository.move("develop", repository.first, "dana")

    def play(self, ways):
        acts = [lambda way=way: self.pull_request(way) for way in ways]
        acts += [self.direct_push, self.detour, self.between_branches, self.between_branches, self.crossing]
        self.random.shuffle(acts)
        for act in acts:
            act()
        self.between_branches("develop", "main")

    def _push(self, branch, by, start, **options):
        line = next(self._lines) if self.random.random() < 0.5 else None
        return self.repository.push(branch, by, start=start, line=line, **options)

    def _base(self):
        return self.random.choice(("develop", "develop", "main"))

    def direct_push(self):
        base = self._base()
        self.unreviewed.add(self._push(base, self.random.choice(TEAM), base))

    def pull_request(self, way, base=None):
        repository, base, branch = self.repository, base or self._base(), next(self._names)
        author, reviewer, other = self.random.sample(TEAM, 3)
        is_bot = way in ("by the bot", "a person's commit")
        opener = "bot" if is_bot else author
        self._push(branch, opener, base, written_by=author if way == "a person's commit" else None)
        if self.random.random() < 0.3:
            self._push(branch, opener, base)
        pull = repository.open(branch, other if way == "approved by the author" else opener, base)
        if not is_bot and way != "not approved":
            repository.review(pull, author if way == "approved by the author" else reviewer)
        if "update" in way:
            self.pull_request("approved", base)
            by = reviewer if way == "updated by the reviewer" else author
            repository.push_merge(branch, base, by, is_evil=way == "evil update")
        if way == "pushed to":
            self._push(branch, author, base)
        merged = repository.merge(pull, "by-hand" if way == "evil merge" else self.random.choice(("merge", "squash")))
        if way in SLIPS:
            self.unreviewed.update(repository.added(pull.onto, merged))

    def detour(self):
        """An approved pull request into a branch where reviews do not count, which is then merged without one."""
        repository, base, scratch = self.repository, self._base(), next(self._names)
        start = repository.move(scratch, repository.branches[base], "dana")
        self.pull_request("approved", scratch)
        self.unreviewed.update(repository.added(start, repository.branches[scratch]))
        repository.push_merge(base, scratch, "dana")

    def crossing(self):
        """A release branch and hotfixes each go into both branches. Then develop rewrites a line of the release."""
        repository, line = self.repository, next(self._lines)
        branches = [next(self._names) for _ in range(self.random.choice((2, 3)))]
        repository.push(branches[0], "dana", start="develop", line=line, text="released")
        for hotfix in branches[1:]:
            self._push(hotfix, "dana", "main")
        for branch, base in itertools.product(branches, ("develop", "main")):
            self._approved(branch, base)
        repository.push(feature := next(self._names), "dana", start="develop", line=line, text="next")
        self._approved(feature, "develop")
        assert len(repository.bases("main", "develop")) >= len(branches)
        self.between_branches("develop", "main")

    def _approved(self, branch, base):
        self.repository.review(pull := self.repository.open(branch, "dana", base), "outsider")
        self.repository.merge(pull)

    def between_branches(self, source=None, target=None):
        """Whoever approves it, that changes nothing about the commits that it carries."""
        repository = self.repository
        source, target = (source, target) if source else self.random.sample(("develop", "main"), 2)
        if not repository.added(repository.branches[target], repository.branches[source]):
            return
        way = self.random.choice(("pushed", "evil", "rita", "outsider"))
        if way in ("pushed", "evil"):
            merged = repository.push_merge(target, source, "sam", is_evil=way == "evil")
            self.unreviewed.update([merged] if way == "evil" else ())
        else:
            repository.review(pull := repository.open(source, "dana", target), way)
            repository.merge(pull)


@pytest.mark.parametrize("seed", range(4))
async def test_exactly_the_unreviewed_commits_are_named(fake, tmp_path, seed):
    bank = Audited(fake, RealServer(tmp_path))
    repository, work, ran = bank.repository, Work(bank.repository, seed), bank.repository.first
    await fake.environment("production", bank.production(reviews=bank.entry()["reviews"] | {"exempt": ["bot"]}))
    ways, expected = work.random.sample((*HONEST, *SLIPS), 10), []
    for version, some in (("1.0.0", ways[:5]), ("1.1.0", ways[5:])):
        work.play(some)
        added = repository.added(ran, repository.branches["main"])
        expected.append((sorted(added), work.unreviewed & set(added)))
        release = await bank.release(version)
        assert await bank.deploy(release) == "Waiting"
        named = re.search(r"--commits (\S+)", await bank.message(f"chg-{release}"))[1].split(",")
        await bank.waive(release, ran, commits=named)
        await bank.settle()
        assert await fake.phase(f"chg-{release}") == "Succeeded"
        judged = ReviewedRange.model_validate(fake.records(AuditAction.APPLIED)[-1].spec.facts["reviews"][0])
        waived = {commit for each in judged.exceptions if each.state == "Waived" for commit in each.commits}
        assert (judged.commits, waived) == (len(added), expected[-1][1])
        ran = repository.branches["main"]

    report = await bank.report()
    commits = [each["commits"] for each in report["deployments"]]
    listed = [(sorted(c["id"] for c in each), {c["id"] for c in each if c["review"] == "Waived"}) for each in commits]
    assert (report["exitCode"], listed) == (0, expected)
    assert not [commit for each in commits for commit in each if commit["review"] == "Unreviewed"]
