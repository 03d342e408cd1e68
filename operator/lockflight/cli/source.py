"""``source check``: what the connector reads on a Git server, and what the gates make of it."""

import asyncio
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path
from typing import Final
from urllib.parse import urlsplit

import click
from pydantic import ValidationError

from lockflight.api.git_servers import GitServerEntry
from lockflight.api.reviews import Merge, Reviews, ReviewState, SourceReading, SourceRequest, branch_ref, tag_ref
from lockflight.cli.app import App, command_options, pass_app
from lockflight.cli.commands import Group
from lockflight.cli.tickets import end_with_summary, login_in, show_finding
from lockflight.insight.doctor.survey import Finding, Level
from lockflight.policy.source.approval import judge_merge
from lockflight.policy.source.chain import History
from lockflight.policy.terms.git_links import repository_name
from lockflight.policy.terms.git_refs import is_pattern
from lockflight.ports.errors import PortError

_LOGIN_KEYS: Final = ("token", "appId", "privateKey", "ca.crt")
_GAPS: Final = {
    "Diverged": "is not in the history of the revision: a force push, or the wrong order of the two",
    "TooLong": "is too far back for one release",
}


def _commit_given(_context: click.Context, _option: click.Parameter, text: str) -> str:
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
@click.option("--revision", required=True, callback=_commit_given, metavar="COMMIT", help="The commit of a release.")
@click.option(
    "--since", required=True, callback=_commit_given, metavar="COMMIT", help="The commit that runs before it."
)
@click.option(
    "--branch", "branches", multiple=True, help="As entry.branches; repeatable. [default: the default branch]"
)
@click.option("--tag", help="A tag that has to point to the revision.")
@click.option("--count", type=click.IntRange(1, 10), default=1, show_default=True, help="As entry.reviews.count.")
@click.option("--exempt", multiple=True, metavar="ACCOUNT", help="As entry.reviews.exempt; repeatable.")
@command_options
@pass_app
def check(
    app: App,
    *,
    repository: str,
    server_type: str,
    folder: Path,
    api_url: str | None,
    revision: str,
    since: str,
    branches: Sequence[str],
    tag: str | None,
    count: int,
    exempt: Sequence[str],
) -> None:
    """Read a range of commits as the connector does, and show which of them count as reviewed.

    REPOSITORY is a URL. It only reads, and needs no cluster, so it does not know identities.aliases.
    """
    name = repository_name(repository)
    if name is None:
        msg = "REPOSITORY has to be a URL such as https://github.com/bank/payments"
        raise click.UsageError(msg)
    entry = _entry(repository, name, server_type, api_url)
    named = [each for each in branches if not is_pattern(each)]
    if branches and not named:
        msg = "a Git server cannot be asked about a pattern: add --branch with the name of the revision's branch"
        raise click.UsageError(msg)
    try:
        refs = (*map(branch_ref, named), *([tag_ref(tag)] if tag else ()))
        request = SourceRequest(repository=name, revision=revision, refs=refs, since=(since,))
        rule = Reviews(count=count, exempt=tuple(exempt))
    except ValidationError as error:
        msg = f"a name is empty or too long, or there are too many: {error.errors()[0]['msg']}"
        raise click.UsageError(msg) from error
    findings = asyncio.run(_try(entry, login_in(folder, _LOGIN_KEYS), request, rule, branches))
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
    entry: GitServerEntry, secret: Mapping[str, bytes], request: SourceRequest, rule: Reviews, branches: Sequence[str]
) -> list[Finding]:
    from lockflight.adapters.clock import SystemClock
    from lockflight.adapters.git_servers import open_server
    from lockflight.connector.source_reading import read_source

    try:
        server = open_server(entry.type, entry.host, secret, SystemClock(), api_url=entry.api_url)
    except PortError as error:
        raise click.UsageError(str(error)) from error
    findings: list[Finding] = []
    try:
        repository = await server.repository(request.repository.partition("/")[2])
        findings.append(Finding("repository", Level.OK, f"{repository.path} has the ID {repository.id}"))
        if not branches:
            branches = [repository.default_branch]
            request = request.with_fields(refs=(branch_ref(branches[0]), *request.refs))
        # The reading takes an unknown commit for one that a force push has removed. Here, it is rather a typo.
        for commit in (request.revision, *request.since):
            await server.first_parents(repository, commit, commit)
        findings += _judged(request, await read_source(server, request), rule, branches)
    except PortError as error:
        findings.append(Finding("reading" if findings else "repository", Level.PROBLEM, str(error)))
    finally:
        await server.close()
    return findings


def _judged(
    request: SourceRequest, reading: SourceReading, rule: Reviews, branches: Sequence[str]
) -> Iterator[Finding]:
    revision, since = request.revision[:12], request.since[0]
    for tag in (ref.removeprefix(tag_ref("")) for ref in request.refs if ref.startswith(tag_ref(""))):
        if tag_ref(tag) in reading.refs:
            yield Finding("tag", Level.OK, f"{tag} points to {revision}")
        else:
            yield Finding("tag", Level.PROBLEM, f"{tag} does not exist, or does not point to {revision}")
    containing = [branch for branch in branches if branch_ref(branch) in reading.refs]
    if not containing:
        asked = " or ".join(each for each in branches if not is_pattern(each))
        yield Finding("branch", Level.PROBLEM, f"{revision} is not in {asked}", "merge it, or use --branch")
        return
    yield Finding("branch", Level.OK, f"{revision} is in {' and '.join(containing)}")
    chain = History(reading).chain(since)
    if chain.gap is not None:
        yield Finding("history", Level.PROBLEM, f"{since[:12]} {_GAPS.get(chain.gap, 'was not reached')}")
    elif not any(merge.pull_request for merge in chain.merges):
        yield Finding("history", Level.WARNING, "no pull request was found, so none was read", "use an earlier --since")
    else:
        yield Finding("history", Level.OK, f"{len(chain.commits)} commit(s) since {since[:12]}")
    verdicts = (_verdict(merge, rule, branches) for merge in chain.merges)
    yield from sorted(verdicts, key=lambda finding: finding.level is Level.OK)
    if reading.authors:
        yield Finding("authors", Level.OK, f"barred from deciding: {', '.join(reading.authors)}")


def _verdict(merge: Merge, rule: Reviews, branches: Sequence[str]) -> Finding:
    verdict, pull = judge_merge(merge, rule, branches), merge.pull_request
    name = merge.commits[0][:12] + (f" (pull request {pull.number})" if pull else "")
    text = verdict.problem or f"was approved by {', '.join(review.by for review in verdict.reviewers)}"
    return Finding("review", Level.PROBLEM if verdict.state is ReviewState.UNREVIEWED else Level.OK, f"{name} {text}")
