"""Formats the chain of custody of a period (see ``report.py``) for terminals, spreadsheets, and programs."""

from collections.abc import Iterator, Mapping, Sequence
from typing import Any, Final

from lockflight.api import reasons
from lockflight.api.artifacts import CheckedArtifact
from lockflight.api.common import counted
from lockflight.insight.audit.population import RecordedChange, describe_approval
from lockflight.insight.common.wording import one_line
from lockflight.insight.supply_chain.deployments import Commit, Deployment, short
from lockflight.insight.supply_chain.exceptions import CustodyException
from lockflight.insight.supply_chain.report import Custody
from lockflight.policy.audit.events import Decided
from lockflight.policy.supply_chain.artifacts.facts import statement_of

EXCEPTION_HEADERS: Final = ("Exception", "At", "Environment", "Application", "Version", "Details", "Record")
RANGE_HEADERS: Final = ("Environment", "Application", "From", "To", "Deployments", "Commits", "Ranges")
COMMIT_HEADERS: Final = ("Commit", "Pull request", "Authors", "Review", "Reviewers")
SHEET_HEADERS: Final = (
    *EXCEPTION_HEADERS, *COMMIT_HEADERS,
    "Repository", "Charts and images", "Plan", "Sign-offs", "Change", "Approved by", "Outcome", "Completeness",
)  # fmt: skip
_MAX_IN_CELL: Final = 32


def exception_row(exception: CustodyException) -> tuple[str, ...]:
    """A row below ``EXCEPTION_HEADERS``."""
    return _row(exception.kind.value, exception.change, exception.text)


def range_rows(custody: Custody) -> Iterator[tuple[str, ...]]:
    """Rows below ``RANGE_HEADERS``."""
    for each in _ranges(custody):
        first, last = short(each["from"]), short(each["to"])
        counts = str(each["deployments"]), str(each["commits"])
        yield f"{each['stack']}/{each['environment']}", each["application"], first, last, *counts, each["state"]


def commit_row(commit: Commit, *, whole_id: bool = False) -> tuple[str, ...]:
    """A row below ``COMMIT_HEADERS``."""
    pull = commit.merge.pull_request
    return (
        commit.id if whole_id else short(commit.id),
        f"#{pull.number}" if pull else "merge" if commit.merge.clean else "direct push",
        ", ".join(commit.authors),
        commit.review.value,
        ", ".join(commit.reviewers),
    )


def deployment_title(deployment: Deployment) -> str:
    """What was deployed where, and when."""
    first = deployment.first
    return f"{first.at:%Y-%m-%d %H:%MZ} {first.title} in {first.record.spec.stack}/{first.environment}"


def deployment_facts(custody: Custody, deployment: Deployment) -> Mapping[str, Sequence[str]]:
    """The links of the chain after the commits, under the names of their columns."""
    return {
        "Repository": [deployment.repository],
        "Charts and images": [describe_artifact(each) for each in deployment.artifacts] or _unchecked(deployment),
        "Plan": [deployment.events[0].plan_digest or ""],
        "Sign-offs": [*map(describe_approval, Decided.among(custody.sign_offs_of(deployment)))],
        "Change": [deployment.first.change or ""],
        "Approved by": list(dict.fromkeys(name for start in deployment.starts for name in start.approvers)),
        "Outcome": [_outcome(start) for start in deployment.starts],
    }


def describe_artifact(artifact: CheckedArtifact) -> str:
    """Describe a chart or an image by its name, its digest, and what the audit trail says about its signatures."""
    signed = dict.fromkeys(
        f"{statement.noun} by {each.signer}" for each in artifact.signatures if (statement := statement_of(each))
    )
    built = [f"built from {short(artifact.commit)}"] if artifact.commit else []
    name = "@".join(filter(None, (artifact.name, artifact.digest)))
    return f"{name}: {', '.join(filter(None, (*signed, *built, artifact.problem))) or 'no signature counted'}"


def summary(custody: Custody) -> str:
    """The result in one sentence."""
    commits = len({commit.id for each in custody.deployments for commit in each.commits})
    counts = f"{counted(commits, 'commit')} in {counted(len(custody.deployments), 'deployment')}"
    return f"{counts}, {counted(len(custody.exceptions), 'exception')}" + (
        f": {custody.failure}." if custody.failure else "."
    )


def sheet_rows(custody: Custody, completeness: str) -> list[tuple[str, ...]]:
    """The exceptions, then a row for each commit of each deployment, or one for a deployment without commits."""
    rows: list[Sequence[str]] = [exception_row(each) for each in custody.exceptions]
    for deployment in custody.deployments:
        start = _row("", deployment.first, deployment.first.title)
        links = [_cell(lines) for lines in deployment_facts(custody, deployment).values()]
        commits = [commit_row(each, whole_id=True) for each in deployment.commits] or [("",) * len(COMMIT_HEADERS)]
        rows += ((*start, *commit, *links) for commit in commits)
    width = len(SHEET_HEADERS) - 1
    return [(*map(one_line, row), *[""] * (width - len(row)), completeness) for row in rows]


def as_data(custody: Custody) -> dict[str, Any]:
    return {
        "exceptions": exception_data(custody),
        "ranges": list(_ranges(custody)),
        "deployments": [_deployment_data(custody, each) for each in custody.deployments],
    }


def exception_data(custody: Custody) -> list[dict[str, Any]]:
    """The exceptions for programs."""
    return [{"kind": each.kind.value, **_where(each.change), "details": each.text} for each in custody.exceptions]


def _deployment_data(custody: Custody, deployment: Deployment) -> dict[str, Any]:
    facts = deployment_facts(custody, deployment)
    return {
        "kind": deployment.first.kind.value,
        **_where(deployment.first),
        "repository": deployment.repository or None,
        "revision": deployment.revision,
        "since": deployment.since,
        "refs": list(deployment.refs),
        "gap": deployment.gap or None,
        "dropped": list(deployment.dropped),
        "commits": [_commit_data(each) for each in deployment.commits],
        "artifacts": [each.dump() for each in deployment.artifacts],
        "images": _images(deployment),
        "planDigest": deployment.events[0].plan_digest,
        "signOffs": facts["Sign-offs"],
        "change": deployment.first.change,
        "approvers": facts["Approved by"],
        "starts": [
            {"cluster": start.cluster, "outcome": start.outcome, "record": start.record.metadata.name}
            for start in deployment.starts
        ],
    }


def _commit_data(commit: Commit) -> dict[str, Any]:
    pull = commit.merge.pull_request
    return {
        "id": commit.id,
        "pullRequest": pull.number if pull else None,
        "authors": list(commit.authors),
        "review": commit.review.value,
        "reviewers": list(commit.reviewers),
        "problem": commit.problem or None,
        "waivedBy": commit.waived_by or None,
    }


def _cell(lines: Sequence[str]) -> str:
    """Join a limited number of lines. Each commit's row repeats the cell, which may have at most 32,767 characters."""
    more = [f"and {len(lines) - _MAX_IN_CELL} more: see -o json"] if len(lines) > _MAX_IN_CELL else []
    return "; ".join((*lines[:_MAX_IN_CELL], *more))


def _where(change: RecordedChange) -> dict[str, Any]:
    row = change.row()
    fields = {name: row[name] for name in ("at", "stack", "environment", "application", "record")}
    return {**fields, "version": change.version}


def _row(exception: str, change: RecordedChange, details: str) -> tuple[str, ...]:
    spec = change.record.spec
    when, where = f"{change.at:%Y-%m-%d %H:%MZ}", f"{spec.stack}/{change.environment}"
    return exception, when, where, change.application, change.version or "", details, change.record.metadata.name


def _ranges(custody: Custody) -> Iterator[dict[str, Any]]:
    for (stack, environment, application), deployments in custody.by_place.items():
        completed = [each for each in deployments if each.is_deployed]
        state = "Joined" if deployments[0].must_join else reasons.NOT_CHECKED
        yield {
            "stack": stack,
            "environment": environment,
            "application": application,
            "from": deployments[0].since,
            "to": completed[-1].revision if completed else deployments[0].since,
            "deployments": len(deployments),
            "commits": len({commit.id for each in deployments for commit in each.commits}),
            "state": "Gap" if any(each.gap for each in deployments) else state,
        }


def _images(deployment: Deployment) -> list[str]:
    return list(dict.fromkeys(image for start in deployment.events for image in start.images))


def _unchecked(deployment: Deployment) -> list[str]:
    return [f"{image}: not checked" for image in _images(deployment)]


def _outcome(start: RecordedChange) -> str:
    return (f"{start.cluster}: " if start.cluster else "") + (start.outcome or "not finished")
