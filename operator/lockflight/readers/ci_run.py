"""Reads a CI run's commit, branch, tag, and URL from the variables of GitHub, GitLab, Azure Pipelines, or Jenkins."""

from collections.abc import Mapping
from dataclasses import dataclass
from urllib.parse import quote


@dataclass(frozen=True, slots=True)
class CiRun:
    """A run of a pipeline. That of a pull request has neither branch nor tag: its commit may be a trial merge."""

    revision: str | None = None
    branch: str | None = None
    tag: str | None = None
    url: str | None = None

    def for_commit(self, revision: str) -> CiRun:
        """Return only what also holds for this commit, since a job can check out another commit or repository."""
        return self if self.revision == revision else CiRun(url=self.url)


def read_ci_run(variables: Mapping[str, str]) -> CiRun:
    """The run that these environment variables describe; an empty one outside of CI."""
    given = {name: value for name, value in variables.items() if value}
    if "GITHUB_ACTIONS" in given:
        url = _filled("{GITHUB_SERVER_URL}/{GITHUB_REPOSITORY}/actions/runs/{GITHUB_RUN_ID}", given)
        return _with_ref(given.get("GITHUB_SHA"), given.get("GITHUB_REF", ""), url)
    if "GITLAB_CI" in given:
        return CiRun(*map(given.get, ("CI_COMMIT_SHA", "CI_COMMIT_BRANCH", "CI_COMMIT_TAG", "CI_PIPELINE_URL")))
    if "TF_BUILD" in given:
        url = _filled("{SYSTEM_COLLECTIONURI}/{SYSTEM_TEAMPROJECT}/_build/results?buildId={BUILD_BUILDID}", given)
        return _with_ref(given.get("BUILD_SOURCEVERSION"), given.get("BUILD_SOURCEBRANCH", ""), url)
    if "JENKINS_URL" in given:
        # For a tag or a pull request, BRANCH_NAME holds the name of that.
        branch = None if given.keys() & {"TAG_NAME", "CHANGE_ID"} else given.get("BRANCH_NAME")
        return CiRun(given.get("GIT_COMMIT"), branch, given.get("TAG_NAME"), given.get("BUILD_URL"))
    return CiRun()


def _with_ref(revision: str | None, ref: str, url: str | None) -> CiRun:
    branch, tag = (ref.removeprefix(kind) if ref.startswith(kind) else None for kind in ("refs/heads/", "refs/tags/"))
    return CiRun(revision, branch, tag, url)


def _filled(url: str, variables: Mapping[str, str]) -> str | None:
    """Fill variables into a URL; None if one is missing."""
    parts = {name: quote(value.rstrip("/"), safe=":/@%", errors="replace") for name, value in variables.items()}
    try:
        return url.format_map(parts)
    except KeyError:
        return None
