"""GitHub and GitLab on loopback, written from their API documents. Both serve the repositories of a FakeGitServer."""

from tests.fakes.git_stand_ins.base import TOKEN
from tests.fakes.git_stand_ins.github import GitHubStandIn
from tests.fakes.git_stand_ins.gitlab import GitLabStandIn

STAND_INS = {"GitHub": GitHubStandIn, "GitLab": GitLabStandIn}

__all__ = ["STAND_INS", "TOKEN", "GitHubStandIn", "GitLabStandIn"]
