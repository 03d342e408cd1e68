"""Records what people have changed in a target by hand, without permission.

The operator creates one ChangeRequest (the "record") for each target, which has to be reviewed. While that is open,
each further modification is added to it as a "finding", such as a Deployment whose image was replaced.
"""

from collections.abc import Collection, Iterable, Sequence
from dataclasses import dataclass
from datetime import datetime, timedelta
from typing import Any, Final

from lockflight.api.change_records import FindingStatus
from lockflight.api.changerequest import ChangeRequest
from lockflight.api.environment import Environment, TargetStatus
from lockflight.api.environment_rules import DriftStatus
from lockflight.formats.findings import former_record_name, is_former_finding, translate_finding
from lockflight.policy.targets.drift.manifest_comparison import Difference

MAX_FINDINGS: Final = 64
"""How many findings a record can list."""
WRITTEN_UNTIL: Final = "until "
"""The prefix of ``revision`` in a finding from the end of emergency access, which no comparison sees again."""
_TITLE, _TEXT = 256, 1024
_PODS_OF: Final = "Pods of "
_ROLLOUT: Final = timedelta(minutes=10)
"""How long after a workload was changed its changed pods count as the same change."""


@dataclass(frozen=True, slots=True)
class UnauthorizedWrite:
    """One unauthorized change. ``by`` is empty if it is not known who made it."""

    object: str
    what: str
    by: str = ""
    revision: str = ""
    """The object's generation, or when the change was seen, so that a repeated change is a new finding."""

    def __str__(self) -> str:
        return f"{self.object}: {self.what}{f' (by {self.by})' if self.by else ''}"


def finding_of(difference: Difference) -> UnauthorizedWrite:
    """Convert a difference into a finding, without its revision."""
    description = f"{difference.field or difference.path} {difference.what}".lstrip()
    manager = f", field manager {difference.manager}" if difference.manager else ""
    # Pods are replaced all the time, so their owner is named instead.
    return UnauthorizedWrite(
        f"{_PODS_OF if difference.pod else ''}{difference.ref}"[:512],
        f"{description}{manager}"[:_TEXT],
        difference.by[:253],
    )


def continued_finding(difference: Difference, recorded: Collection[UnauthorizedWrite]) -> UnauthorizedWrite:
    """Return the finding for a difference. If an older operator recorded it in other words, return that one."""
    finding = finding_of(difference)
    if finding in recorded:
        return finding
    descriptions = (difference.what, difference.former_what or difference.what)
    same = (
        earlier
        for earlier in recorded
        if (earlier.object, earlier.by) == (finding.object, finding.by)
        and (
            translate_finding(earlier.what) == finding.what
            or is_former_finding(earlier.what, difference.path, difference.field, descriptions)
        )
    )
    return next(same, finding)


def record_name(environment: Environment, application: str, number: int) -> str:
    """Return the name of a target's record. It is predictable, so that concurrent findings end up in one record."""
    base = f"unauthorized-{environment.metadata.name}-{application}"
    if environment.clusters:
        # No name of an application contains a dot.
        base += f".{environment.cluster}"
    return base if number == 1 else f"{base}-{number}"


def record_names(environment: Environment, application: str, number: int) -> tuple[str, ...]:
    """Return the names under which a target's record can exist, today's first."""
    name = record_name(environment, application, number)
    return name, former_record_name(name)


def record_number(name: str, environment: Environment, application: str) -> int | None:
    """Return which of the records of a target has this name; None if none can have it."""
    # The second record of cluster eu would have the name of the first one of eu-2.
    others = (each for each in environment.by_cluster() if each.cluster != environment.cluster)
    if any(name in record_names(each, application, 1) for each in others):
        return None
    numbers = (1, int(ending)) if (ending := name.rpartition("-")[2]).isdecimal() else (1,)
    return next((number for number in numbers if name in record_names(environment, application, number)), None)


def is_record_of(change: ChangeRequest, environment: Environment, application: str) -> bool:
    """Return whether a change with the name of a target's record is one. Anybody may create a change with that name."""
    record = change.spec.unauthorized
    is_same_environment = change.spec.environments == (environment.metadata.name,)
    return record is not None and record.application == application and is_same_environment


def new_record_spec(environment: str, application: str, findings: Sequence[UnauthorizedWrite]) -> dict[str, Any]:
    """Return the spec of a new record. Its reason lists the findings, in case writing the status fails."""
    return {
        "type": "Emergency",
        "title": f"{application} in {environment} was changed without permission"[:_TITLE],
        "reason": "; ".join(map(str, findings))[:_TEXT] or "what runs differs from what was promoted",
        "environments": [environment],
        "unauthorized": {"application": application},
    }


def merge_findings(
    recorded: Sequence[FindingStatus], findings: Sequence[UnauthorizedWrite], now: datetime
) -> tuple[FindingStatus, ...]:
    """Add new findings to the known ones, without duplicates, up to the limit. The others go into the next record."""
    rows = {_key(row): row for row in (_as_row(finding, now) for finding in missing_findings(recorded, findings, now))}
    return (*recorded, *rows.values())[:MAX_FINDINGS]


def missing_findings(
    recorded: Sequence[FindingStatus], findings: Sequence[UnauthorizedWrite], now: datetime
) -> list[UnauthorizedWrite]:
    """Return the findings that are not among the recorded ones."""
    known = {_key(row) for row in recorded}
    return [finding for finding in findings if _key(_as_row(finding, now)) not in known]


def _as_row(finding: UnauthorizedWrite, now: datetime) -> FindingStatus:
    return FindingStatus(
        object=finding.object[:512],
        what=finding.what[:_TEXT],
        changed_by=finding.by[:253] or None,
        revision=finding.revision[:64],
        first_seen=now,
    )


def repeats_alert(record: ChangeRequest, index: int, changes: Iterable[ChangeRequest]) -> bool:
    """Return whether a finding is about the same change as an earlier one, so that it needs no alert of its own.

    That is another field of the same object, or a finding about a namespace, which the records of all its applications
    get. ``changes`` are those of the stack.
    """
    findings = record.status.findings
    if index >= len(findings):
        return False
    finding = findings[index]
    if finding.object.startswith("Namespace/"):
        same = ((row, c) for c in changes for row in c.status.findings if _key(row) == _key(finding))
        own = finding.first_seen, change_application(record)
        return any((row.first_seen, change_application(c)) < own for row, c in same)
    owner = owner_of(finding)
    within = _ROLLOUT if owner != finding.object else timedelta()
    return any(
        earlier.object in (finding.object, owner) and finding.first_seen - earlier.first_seen <= within
        for earlier in findings[:index]
    )


def owner_of(finding: FindingStatus) -> str:
    """Return the object of a finding, or the workload if it is about pods."""
    return finding.object.removeprefix(_PODS_OF)


def finding_outcome(
    finding: FindingStatus,
    environment: str,
    target: TargetStatus,
    row: DriftStatus | None,
    change: ChangeRequest | None,
) -> str:
    """Explain how a finding ended; ``change`` is the one that permitted the last promotion."""
    if target.deployed_at > finding.first_seen:
        accepted = change is not None and any(t.environment == environment for t in change.spec.accept_drift)
        permission = f" under change {change.metadata.name}" if change is not None else ""
        return f"{'accepted and replaced' if accepted else 'replaced'} by promotion {target.promotion}{permission}"[
            :512
        ]
    if row is not None and row.revert is not None and row.revert.last_at >= finding.first_seen:
        return f"reverted to release {target.shown_release}"[:512]
    return "reverted or changed again by somebody else, or permitted by a later rule"


def record_is_full(record: ChangeRequest) -> bool:
    return len(record.status.findings) >= MAX_FINDINGS


def _key(row: FindingStatus) -> tuple[str, str, str | None, str]:
    return row.object, translate_finding(row.what), row.changed_by, row.revision


def change_application(change: ChangeRequest) -> str:
    """The application that was modified without permission; empty for other changes."""
    return change.spec.unauthorized.application if change.spec.unauthorized else ""
