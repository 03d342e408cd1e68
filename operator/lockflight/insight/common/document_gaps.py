"""Writes the sentences that say what a report lacks, because old objects have moved to the archive or were lost.

The audit records tell what was moved (pruned). Readers who may not read those have ``status.pruned`` of environments
and releases instead. The parameter ``m`` holds the objects from which the report is made.
"""

import shlex
from collections.abc import Collection, Iterable, Iterator, Sequence
from datetime import datetime
from typing import Final

from lockflight.api.auditrecord import AuditRecord
from lockflight.api.changerequest import ChangeRequest
from lockflight.api.environment import Environment
from lockflight.api.promotion import Promotion
from lockflight.api.release import DeploymentRecord, Release
from lockflight.insight.audit.pruned import archived_before, entries_in, is_of_release, names_in, names_of, subjects_of
from lockflight.insight.common.document import Material
from lockflight.policy.audit.losses import Gap, describe_gaps, describe_losses, losses_in
from lockflight.policy.audit.record_comparison import ActualState, compare
from lockflight.policy.audit.retention.descriptions import Description

WITH_ARCHIVE: Final = "--archive ARCHIVE"
NOT_KNOWN: Final = "Not known here, because promotions were deleted or archived."
"""In place of an empty table that is made from promotions."""
_OBJECTS: Final = "releases, promotions, or changes that belong in it have moved to the archive"


def gaps_of_release(m: Material, release: Release) -> list[str]:
    """Return the sentences on what a release note lacks."""
    name = release.metadata.name
    own = (names_in(entry) for entry in entries_in(m.records or (), m.stack) if is_of_release(entry, release))
    lacks_objects = (
        bool(set().union(*own) - names_of(_objects(m)))
        or (m.records is None and bool(release.status.pruned))
        or _lacks_deployments(m, [release])
        or any(_was_pruned(m, each.name, each.deployed_at) for each in release.status.earlier_passages or ())
    )
    return _gaps(
        m,
        f"lockflight -n {m.stack} report release {name}",
        release.metadata.creation_timestamp,
        lacks_objects=lacks_objects,
        orphans=deployment_records_without_promotion(m, [release]),
    )


def gaps_of_change(m: Material, change: ChangeRequest, own_records: Sequence[AuditRecord]) -> list[str]:
    """Return the sentences on what the document about a change lacks."""
    known = {each.metadata.uid for each in _objects(m)}
    uses = (use for use in change.status.used_by if use.promotion_uid not in known)
    releases = [each for each in m.releases if each.metadata.name == change.spec.release]
    # A rejected promotion leaves no trace in the change or the release, so it may have been pruned unnoticed.
    may_lack_promotions = any(each.status.pruned for each in releases) and any(
        _was_pruned(m, name, change.metadata.creation_timestamp) for name in change.spec.environments
    )
    lacks_objects = (
        _lacks_subjects(m, own_records)
        or any(_was_pruned(m, use.environment, use.at) for use in uses)
        or (m.records is None and may_lack_promotions)
        or _lacks_deployments(m, releases if change.status.used_by else (), change.spec.environments)
    )
    command = f"lockflight -n {m.stack} report change {change.metadata.name}"
    return _gaps(m, command, change.metadata.creation_timestamp, lacks_objects=lacks_objects)


def remarks_on_description(description: Description) -> list[str]:
    """Return the remarks for a deleted change that is shown from its copy in an audit record."""
    record, omitted = description.record, ", ".join(f"status.{each}" for each in description.omitted)
    source = f"audit record {record.metadata.name} has it, from {record.spec.at}"
    return [
        f"This change is no longer in the cluster, and is shown as {source}.",
        *([f"That record had no room for {omitted}."] if omitted else []),
    ]


def remarks_on_copy(
    change: ChangeRequest, made_at: datetime, records: Sequence[AuditRecord] | None, *, is_described: bool
) -> list[str]:
    """Return the remarks for a deleted change that is shown from the archive, and where the audit trail disagrees."""
    meta = change.metadata
    shown = (
        "Its release and promotions come from"
        if is_described
        else "This change is no longer in the cluster. Apart from the audit trail, this document shows"
    )
    source = f"{shown} its copy in the archive, from {_time(made_at)}."
    own = [each for each in records or () if each.spec.subject.uid == meta.uid]
    if not own:
        return [f"{source} That copy was not compared with the audit trail."]
    first = next(each for each in records or () if each.spec.stack == meta.namespace)
    findings = compare(own if first in own else [first, *own], ActualState(changes=[change]))
    return [source, *(f"The audit trail does not confirm that copy: {each.message}." for each in findings)]


def gaps_of_environment(
    m: Material,
    environment: Environment,
    period: tuple[datetime | None, datetime],
    promotions: Iterable[Promotion],
    own_records: Sequence[AuditRecord],
) -> list[str]:
    """Return the sentences on what an environment's history lacks, given its promotions and records."""
    (start, end), name, pruned = period, environment.metadata.name, environment.status.pruned
    if m.records is None:
        times = filter(None, (pruned.promotions_until, pruned.changes_until) if pruned else ())
        lacks_objects = any(start is None or start <= until for until in times)
    else:
        deployed = {each.spec.release_ref.name for each in promotions}
        releases = (each for each in m.releases if each.metadata.name in deployed)
        lacks_objects = _lacks_subjects(m, own_records) or _lacks_deployments(m, releases, [name])
    options = [*([f"--from {_time(start)}"] if start else []), *([f"--to {_time(end)}"] if end <= m.now else [])]
    command = f"lockflight -n {m.stack} report environment {name}"
    orphans = deployment_records_without_promotion(m, m.releases, name, period)
    return _gaps(m, " ".join([command, *options]), start, lacks_objects=lacks_objects, orphans=orphans)


def deployment_records_without_promotion(
    m: Material,
    releases: Iterable[Release],
    environment: str | None = None,
    period: tuple[datetime | None, datetime | None] = (None, None),
) -> list[DeploymentRecord]:
    """The deployments of these releases whose promotions the document lacks, whoever has deleted them."""
    if not m.has_promotions:
        return []
    (start, end), known = period, {each.metadata.uid for each in _objects(m)}
    return [
        deployment_record
        for release in releases
        for deployment_record in release.status.environments
        if deployment_record.promotion_uid
        and deployment_record.promotion_uid not in known
        and environment in (None, deployment_record.name)
        if (start is None or start <= deployment_record.promoted_at)
        and (end is None or deployment_record.promoted_at < end)
    ]


def with_pruned_changes(environments: Iterable[Environment], since: datetime) -> list[str]:
    """The stacks from which changes have moved to the archive that were open after ``since``."""
    pruned = ((each.metadata.namespace, each.status.pruned) for each in environments)
    return sorted({stack for stack, row in pruned if row and row.changes_until and since <= row.changes_until})


def describe_absence(word: str, stack: str, name: str) -> str:
    """Say that a "release", "promotion", or "change" is not in the cluster, and how to look in the archive."""
    quoted = "RELEASE" if word == "promotion" else shlex.quote(name)
    command = f"lockflight -n {stack} report release {quoted} --archive ARCHIVE"
    if word == "change":
        command = f"lockflight -n {stack} report change {quoted} --archive ARCHIVE"
    return f"The {word} {name} is not in the cluster. If it has moved to the archive, run: {command}"


def describe_gap(problem: str, command: str) -> str:
    """The sentence for the section "Not included"."""
    return f"This document is incomplete, because {problem}. For all of it, run: {command} {WITH_ARCHIVE}"


def lost_since(stack: str, records: Sequence[AuditRecord], gaps: Sequence[Gap], since: datetime | None) -> list[str]:
    """Return a sentence for each accepted loss of records, and for the archive's ``gaps``, from ``since`` on."""
    causes = list(describe_losses(stack, losses_in(records, stack), since))
    if relevant := [each for each in gaps if each.overlaps(since, None)]:
        causes.append(f"the archive lacks {describe_gaps(stack, relevant)}")
    return [f"This document may be incomplete, because {cause}." for cause in causes]


def _gaps(
    m: Material, command: str, since: datetime | None, *, lacks_objects: bool, orphans: Iterable[DeploymentRecord] = ()
) -> list[str]:
    problems = [_OBJECTS] if lacks_objects else []
    begin = archived_before(m.records or (), m.stack)
    if begin is not None and (since is None or since < begin):
        problems.append(f"the audit records before {begin:%Y-%m-%d} are only in the archive")
    stacks = sorted({record.spec.stack for record in m.records or ()})
    lost = [text for stack in stacks or [m.stack] for text in lost_since(stack, m.records or (), m.archive_gaps, since)]
    may_be_archived = lacks_objects and not m.has_archive
    if not may_be_archived and (places := ", ".join(sorted({each.name for each in orphans}))):
        lost.append(f"This document is incomplete, because promotions were deleted that had deployed to {places}.")
    return lost if m.has_archive or not problems else [describe_gap(", and ".join(problems), command), *lost]


def _objects(m: Material) -> Iterator[Release | Promotion | ChangeRequest]:
    yield from (*m.others, *m.releases, *m.promotions, *m.changes)


def _lacks_subjects(m: Material, records: Sequence[AuditRecord]) -> bool:
    """Whether a record is about a pruned object that is not at hand, in any stack: a bulk change spans several."""
    missing, stacks = subjects_of(records) - names_of(_objects(m)), {record.spec.stack for record in records}
    return any(missing & names_in(entry) for stack in stacks for entry in entries_in(m.records or (), stack))


def _lacks_deployments(m: Material, releases: Iterable[Release], environments: Collection[str] | None = None) -> bool:
    """Whether a promotion was pruned that has deployed one of the releases there, or has replaced it."""
    promotions = [each for each in _objects(m) if isinstance(each, Promotion)]
    known = {each.metadata.uid for each in promotions}
    for release in releases:
        for deployment_record in release.status.environments:
            if environments is not None and deployment_record.name not in environments:
                continue
            if deployment_record.promotion_uid not in known and _was_pruned(
                m, deployment_record.name, deployment_record.deployed_at
            ):
                return True
            if _was_pruned(m, deployment_record.name, deployment_record.replaced_at) and not _has_successor(
                release, deployment_record, promotions
            ):
                return True
    return False


def _has_successor(release: Release, deployment_record: DeploymentRecord, promotions: Iterable[Promotion]) -> bool:
    at, target = deployment_record.replaced_at, (deployment_record.name, release.spec.application)
    return at is None or any(
        each.status.execution.started_at <= at <= (each.status.finished_at or at)
        for each in promotions
        if each.status.execution and each.metadata.uid != deployment_record.promotion_uid
        if (each.spec.environment_ref.name, each.status.application or release.spec.application) == target
    )


def _was_pruned(m: Material, environment: str, at: datetime | None) -> bool:
    """Whether a promotion that ran in the environment at this time may have moved to the archive."""
    pruned = next((each.status.pruned for each in m.environments if each.metadata.name == environment), None)
    return bool(at and pruned and pruned.promotions_until and at <= pruned.promotions_until)


def _time(instant: datetime) -> str:
    return instant.isoformat(timespec="seconds").replace("+00:00", "Z")
