"""Decides when a release counts as a hotfix, which releases contain it, and by when it must be merged back.

A hotfix repairs what production runs, apart from the main line of development. It is "merged back" once a later regular
release lists it in ``spec.includes``. The calendar sets the deadline for that.
"""

from collections.abc import Collection, Iterable, Mapping
from datetime import datetime
from typing import Final

from lockflight.api import reasons
from lockflight.api.changerequest import ChangeRequest
from lockflight.api.common import Condition, RoleCount, condition, parse_duration
from lockflight.api.release import BackMerge, Release, ReleaseType
from lockflight.api.releasecalendar import DEFAULT_BACK_MERGE, HotfixCount, ReleaseCalendar
from lockflight.policy.approvals.required import merge_role_counts
from lockflight.policy.calendar.boarding import calendar_key
from lockflight.policy.common.commands import create_release_command
from lockflight.policy.common.verdicts import format_utc
from lockflight.policy.promotions.gate_input import PartialInput
from lockflight.policy.releases.fixes.undoing import Build
from lockflight.policy.releases.routes.route import route_of
from lockflight.policy.releases.versions import version_order


def counts_as_hotfix(s: PartialInput, now: datetime) -> bool:
    """Return whether the promotion's release is a hotfix that a change confirms."""
    return route_of(s, now).is_confirmed_hotfix


def hotfix_approvals(change: ChangeRequest, calendars: Iterable[ReleaseCalendar | None]) -> tuple[RoleCount, ...]:
    """Return the approvals that a change for a hotfix needs in addition to those of its environments."""
    if change.spec.hotfix is None:
        return ()
    return merge_role_counts(
        calendar.spec.hotfix.approvals for calendar in calendars if calendar and calendar.spec.hotfix
    )


# Merging hotfixes back


_SCHEDULED: Final = (None, ReleaseType.SCHEDULED)


def back_merge(
    hotfix: Release, production: Mapping[str, ReleaseCalendar | None], releases: Mapping[str, Release]
) -> BackMerge | None:
    """Return whether a hotfix has been merged back, and by when it must be; None until it was verified in production.

    ``production`` maps the environments of tier Production to their calendars; ``releases`` are those of the
    application, by name. What the status already says is kept, even if the calendar changes or a release is deleted.
    """
    previous = hotfix.status.back_merge
    if hotfix.spec.type is not ReleaseType.HOTFIX:
        return None
    if previous is None:
        deployed = [
            (row.deployed_at, row.name)
            for row in hotfix.status.environments
            if row.verified_at and row.name in production
        ]
        if not deployed:
            return None
        first_deployed_at, name = min(deployed)
        calendar = production[name]
        rule = calendar.spec.hotfix if calendar is not None else None
        within = parse_duration(rule.back_merge_within or DEFAULT_BACK_MERGE) if rule is not None else None
        previous = BackMerge(
            since=first_deployed_at,
            due_by=first_deployed_at + within if within is not None else None,
            calendar=calendar_key(calendar) if calendar is not None and within is not None else None,
        )
    if previous.merged_by is not None:
        return previous
    backed_out = _is_backed_out(hotfix, production.keys(), releases) or None
    return previous.with_fields(merged_by=_first_release_with(hotfix, releases), backed_out=backed_out)


def _is_backed_out(hotfix: Release, production: Collection[str], releases: Mapping[str, Release]) -> bool:
    """Whether production went back to a lower version wherever it had the hotfix, and has not got it again."""
    deployment_records = [each for each in hotfix.status.environments if each.name in production]
    if any(each.running_since is not None for each in deployment_records):
        return False
    if hotfix.status.back_merge is not None and hotfix.status.back_merge.backed_out:
        return True
    own = version_order(hotfix.spec.version)
    lower = [each for each in releases.values() if version_order(each.spec.version) < own]
    arrivals = [
        deployment_record
        for each in lower
        for deployment_record in each.status.environments
        if deployment_record.running_since
    ]
    return bool(deployment_records) and all(
        any(
            each.name == deployment_record.name and each.deployed_at >= deployment_record.deployed_at
            for each in arrivals
        )
        for deployment_record in deployment_records
    )


def back_merged_condition(hotfix: Release, now: datetime) -> Condition | None:
    """Return the condition BackMerged of a hotfix; None if production never had it."""
    merge_status, generation = hotfix.status.back_merge, hotfix.metadata.generation
    if merge_status is None:
        return None
    if merge_status.merged_by is not None:
        reason, message = reasons.MERGED, f"release {merge_status.merged_by} contains this hotfix"
    elif merge_status.backed_out:
        reason, message = (
            reasons.HOTFIX_BACKED_OUT,
            "this hotfix was rolled back, so no later release has to contain it",
        )
    elif merge_status.due_by is not None and now >= merge_status.due_by:
        reason = reasons.BACK_MERGE_OVERDUE
        due = format_utc(merge_status.due_by)
        message = f"no later release contains this hotfix (due {due}): merge it, then {_command(hotfix)}"
    else:
        reason, until = (
            reasons.BACK_MERGE_DUE,
            f" by {format_utc(merge_status.due_by)}" if merge_status.due_by is not None else "",
        )
        message = f"no later release contains this hotfix yet: merge it{until}, then {_command(hotfix)}"
    return condition(
        reasons.BACK_MERGED, merge_status.merged_by is not None, reason, message, generation=generation, now=now
    )


def count_hotfixes(calendar: ReleaseCalendar, releases: Iterable[Release]) -> HotfixCount | None:
    """Count the hotfixes whose deadline comes from ``calendar``; None if there are none."""
    rows = [
        (r, merge_status)
        for r in releases
        if (merge_status := r.status.back_merge) is not None and merge_status.calendar == calendar_key(calendar)
    ]
    open_ = sorted(
        (merge.due_by or merge.since, f"{release.metadata.namespace}/{release.metadata.name}")
        for release, merge in rows
        if not (merge.merged_by or merge.backed_out)
    )
    return HotfixCount(count=len(rows), not_merged=tuple(name for _, name in open_[:64])) if rows else None


def _first_release_with(hotfix: Release, releases: Mapping[str, Release]) -> str | None:
    """Return the lowest later release that contains the hotfix. Another hotfix does not count."""
    own_order, name = version_order(hotfix.spec.version), hotfix.metadata.name
    candidates = [
        (version_order(r.spec.version), r.metadata.name)
        for r in releases.values()
        if r.spec.type in _SCHEDULED and version_order(r.spec.version) > own_order and name in Build(r, releases).names
    ]
    return min(candidates)[1] if candidates else None


def _command(hotfix: Release) -> str:
    meta = hotfix.metadata
    return f"{create_release_command(meta.namespace, hotfix.spec.application)} --includes {meta.name}"
