"""``source check``: what the connector reads on a Git server, and what the gates make of it."""

import asyncio
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path
from typing import Final
from urllib.parse import urlsplit

import click
from pydantic import ValidationError

from lockflight.adapters.clock import SystemClock
from lockflight.adapters.git_servers import open_server
from lockflight.api.git_servers import GitServerEntry
from lockflight.api.reviews import (
    DEFAULT_REVIEW_BRANCHES,
    Reviews,
    ReviewState,
    SourceReading,
    SourceRequest,
    branch_ref,
    tag_ref,
)
from lockflight.cli.app import App, command_options, pass_app
from lockflight.cli.changes.tickets import login_in
from lockflight.cli.commands import Group
from lockflight.cli.findings import end_with_summary, show_finding
from lockflight.connector.commit_reading import NOT_MERGED
from lockflight.connector.source_reading import read_open, read_source
from lockflight.insight.doctor.survey import Finding, Level
from lockflight.operations.common.objects import first_problem
from lockflight.policy.approvals.persons import BUILT_IN
from lockflight.policy.approvals.separation_of_duties import is_among
from lockflight.policy.supply_chain.git import is_pattern, repository_name
from lockflight.policy.supply_chain.reviews.chain import Chain, CommitHistory, authors_in
from lockflight.policy.supply_chain.reviews.commits import JudgedCommit, dropping_pull_requests, judge_commits
from lockflight.policy.supply_chain.reviews.messages import describe_dropping
from lockflight.ports.errors import PortError

_LOGIN_KEYS: Final = ("token", "appId", "privateKey", "ca.crt")
_GAPS: Final = {
    "Diverged": "is not in the history of the revision: a force push, or a branch that --branch lacks",
    "TooLong": "is too far back for one release",
}


def _commit_given(_context: click.Context, _option: click.Parameter, text: str | None) -> str | None:
    if text is None:
        return None
    commit = text.strip().lower()
    if len(commit) not in (40, 64) or not set(commit) <= set("0123456789abcdef"):
        msg = "use the full ID of a commit, as `git rev-parse` prints it"
        raise click.BadParameter(msg)
    return commit


@click.group(cls=Group)
def source() -> None:
    """Check the connection to GitHub, GitLab, or Gitea."""


@source.command()
@click.argument("repository")
@click.option(
    "--type",
    "server_type",
    type=click.Choice(["GitHub", "GitLab", "Gitea"], case_sensitive=False),
    required=True,
    help="The kind of server.",
)
@click.option(
    "--login",
    "folder",
    type=click.Path(exists=True, file_okay=False, path_type=Path),
    required=True,
    metavar="DIRECTORY",
    help="Has one file for each key of the Secret: token, or appId and privateKey, and optionally ca.crt.",
)
@click.option("--api-url", metavar="URL", help="As apiUrl in gitServers. [default: where that kind has its API]")
@click.option("--revision", callback=_commit_given, metavar="COMMIT", help="The commit of a release.")
@click.option("--since", callback=_commit_given, metavar="COMMIT", help="The commit that runs before it.")
@click.option(
    "--pull-request",
    "number",
    type=click.IntRange(1),
    metavar="NUMBER",
    help="Judge this open pull request as if it were merged now, in place of --revision and --since.",
)
@click.option(
    "--branch", "branches", multiple=True, help="As entry.branches; repeatable. [default: the default branch]"
)
@click.option("--tag", help="A tag that has to point to the revision.")
@click.option("--count", type=click.IntRange(1, 10), default=1, show_default=True, help="As entry.reviews.count.")
@click.option("--exempt", multiple=True, metavar="ACCOUNT", help="As entry.reviews.exempt; repeatable.")
@click.option(
    "--review-branch",
    "review_branches",
    multiple=True,
    default=DEFAULT_REVIEW_BRANCHES,
    show_default=True,
    metavar="BRANCH",
    help="As entry.reviews.branches; repeatable.",
)
@click.option("--accept-suggestions", is_flag=True, help="As entry.reviews.acceptSuggestions.")
@click.option(
    "--version-file", "version_files", multiple=True, metavar="PATH", help="As entry.reviews.versionFiles; repeatable."
)
@command_options
@pass_app
def check(
    app: App,
    *,
    repository: str,
    server_type: str,
    folder: Path,
    api_url: str | None,
    revision: str | None,
    since: str | None,
    branches: Sequence[str],
    tag: str | None,
    count: int,
    exempt: Sequence[str],
    number: int | None,
    review_branches: Sequence[str],
    accept_suggestions: bool,
    version_files: Sequence[str],
) -> None:
    """Read a range of commits or an open pull request as the connector does, and show which of them count as reviewed.

    REPOSITORY is a URL. It only reads, and needs no cluster, so it does not know identities.aliases.
    """
    is_range = bool(revision and since) and number is None
    is_pull_request = number is not None and not (revision or since or tag)
    if not (is_range or is_pull_request):
        msg = "give either --revision and --since, or --pull-request"
        raise click.UsageError(msg)
    name = repository_name(repository)
    if name is None:
        msg = "REPOSITORY has to be a URL such as https://github.com/bank/payments"
        raise click.UsageError(msg)
    entry = _entry(repository, name, server_type, api_url)
    named = [each for each in branches if not is_pattern(each)]
    if branches and not named and number is None:
        msg = "a Git server cannot be asked about a pattern: add --branch with the name of the revision's branch"
        raise click.UsageError(msg)
    try:
        refs = (*map(branch_ref, named), *([tag_ref(tag)] if tag else ()))
        request = SourceRequest(
            repository=name,
            revision=revision or NOT_MERGED,
            refs=refs,
            since=(since,) if since else (),
            branches=(*branches, *review_branches),
            exempt=tuple(exempt),
        )
        rule = Reviews(
            count=count, exempt=tuple(exempt), accept_suggestions=accept_suggestions, version_files=tuple(version_files)
        )
    except ValidationError as error:
        msg = first_problem(error)
        raise click.UsageError(msg) from error
    findings = asyncio.run(_try(entry, login_in(folder, _LOGIN_KEYS), request, rule, number))
    for finding in findings:
        show_finding(app, finding)
    end_with_summary(app, findings)


def _entry(address: str, name: str, server_type: str, api_url: str | None) -> GitServerEntry:
    # The port of an SSH address is not that of the API.
    port = urlsplit(address.strip()).port if address.strip().startswith(("http://", "https://")) else None
    host = name.partition("/")[0] + (f":{port}" if port else "")
    try:
        return GitServerEntry(host=host, type=server_type, secret_name="login", api_url=api_url)  # noqa: S106
    except ValidationError as error:
        msg = "--api-url has to be a URL without a login, such as https://git.bank.example/api/v4"
        raise click.UsageError(msg) from error


async def _try(
    entry: GitServerEntry, secret: Mapping[str, bytes], request: SourceRequest, rule: Reviews, number: int | None
) -> list[Finding]:
    try:
        server = open_server(entry.type, entry.host, secret, SystemClock(), api_url=entry.api_url)
    except PortError as error:
        raise click.UsageError(str(error)) from error
    findings: list[Finding] = []
    try:
        repository = await server.repository(request.repository.partition("/")[2])
        findings.append(Finding("repository", Level.OK, f"{repository.path} has the ID {repository.id}"))
        if not any(ref.startswith(branch_ref("")) for ref in request.refs):
            default = repository.default_branch
            request = request.with_fields(
                refs=(branch_ref(default), *request.refs), branches=(default, *request.branches)
            )
        if number is not None:
            findings += _reviews(await read_open(server, repository, request, number), rule, request.branches)
            return findings
        # The reading takes an unknown commit for one that a force push has removed. Here, it is rather a typo.
        for commit in (request.revision, *request.since):
            await server.between(repository, commit, commit)
        findings += _judged(request, await read_source(server, request), rule)
    except PortError as error:
        findings.append(Finding("reading" if findings else "repository", Level.PROBLEM, str(error)))
    finally:
        await server.close()
    return findings


def _judged(request: SourceRequest, reading: SourceReading, rule: Reviews) -> Iterator[Finding]:
    revision, since = request.revision[:12], request.since[0]
    for tag in (ref.removeprefix(tag_ref("")) for ref in request.refs if ref.startswith(tag_ref(""))):
        if tag_ref(tag) in reading.refs:
            yield Finding("tag", Level.OK, f"{tag} points to {revision}")
        else:
            yield Finding("tag", Level.PROBLEM, f"{tag} does not exist, or does not point to {revision}")
    branches = [ref.removeprefix(branch_ref("")) for ref in request.refs if ref.startswith(branch_ref(""))]
    containing = [branch for branch in branches if branch_ref(branch) in reading.refs]
    if not containing:
        yield Finding(
            "branch", Level.PROBLEM, f"{revision} is not in {' or '.join(branches)}", "merge it, or use --branch"
        )
        return
    yield Finding("branch", Level.OK, f"{revision} is in {' and '.join(containing)}")
    chain = CommitHistory(reading).chain(since)
    if chain.gap is not None:
        yield Finding("history", Level.PROBLEM, f"{since[:12]} {_GAPS.get(chain.gap, 'was not reached')}")
    elif chain.dropped and not chain.added:
        yield Finding("history", Level.PROBLEM, f"{revision} precedes {since[:12]}: the wrong order of the two")
    elif not any(merge.pull_request for merge in chain.added):
        yield Finding("history", Level.WARNING, "no pull request was found, so none was read", "use an earlier --since")
    else:
        yield Finding("history", Level.OK, f"{len(chain.added_commits)} commit(s) since {since[:12]}")
    if chain.dropped:
        yield Finding("history", Level.WARNING, f"it drops {', '.join(commit[:12] for commit in chain.dropped)}")
    yield from _reviews(chain, rule, request.branches)


def _reviews(chain: Chain, rule: Reviews, branches: Sequence[str]) -> Iterator[Finding]:
    """One finding for each pull request, and for each commit without one."""
    merges = chain.added
    judged = judge_commits(merges, rule, branches, undoing=chain.undoing)
    deciding = {each.through.commits[0]: each for each in judged.values() if each.through is each.merge}
    yield from sorted(map(_verdict, deciding.values()), key=lambda finding: finding.level is Level.OK)
    for number in dropping_pull_requests(chain.dropping, judged):
        yield Finding("review", Level.WARNING, describe_dropping([number]))
    authors = dict.fromkeys(authors_in(merges))
    if authors:
        yield Finding("authors", Level.OK, f"barred from deciding: {', '.join(authors)}")
    pulls = [merge.pull_request for merge in merges if merge.pull_request]
    accounts = {
        name for pull in pulls for name in (pull.opener, *(pull.pushers or ()), *(each.by for each in pull.reviews))
    }
    addresses = [name for name in authors if "@" in name and " <" not in name]
    if unknown := [address for address in addresses if not is_among(address, accounts, BUILT_IN)]:
        yield Finding(
            "authors",
            Level.WARNING,
            f"no account is known for {', '.join(unknown)}, so the authors could approve their own commits",
            "add each address to its account, or to the chart value identities.aliases",
        )


def _verdict(judged: JudgedCommit) -> Finding:
    commit, verdict, pull = judged.merge.commits[0], judged.verdict, judged.merge.pull_request
    name = commit[:12] + (f" (pull request {pull.number})" if pull else "")
    if pull and not commit.strip("0"):
        name = f"pull request {pull.number}"
    approved = f"was approved by {', '.join(review.by for review in verdict.reviewers)}"
    text = verdict.problem or (approved if verdict.reviewers else "only merges other commits")
    return Finding("review", Level.PROBLEM if verdict.state is ReviewState.UNREVIEWED else Level.OK, f"{name} {text}")
