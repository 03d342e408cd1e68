"""Hotfixes: when a release counts as one, which releases contain it, and by when it must be merged back."""

from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass
from datetime import datetime
from typing import Final

from lockflight.api import reasons
from lockflight.api.changerequest import ChangeRequest
from lockflight.api.common import ChangeType, Condition, RoleCount, condition, find, parse_duration
from lockflight.api.release import BackMerge, Release, ReleaseType
from lockflight.api.releasecalendar import DEFAULT_BACK_MERGE, HotfixCount, HotfixRule, ReleaseCalendar
from lockflight.policy.approvals.decisions import change_approvals_for_target
from lockflight.policy.approvals.required import lacks_submission, merge_role_counts
from lockflight.policy.calendar.boarding import calendar_key
from lockflight.policy.changes.emergency import is_emergency
from lockflight.policy.snapshot import Snapshot
from lockflight.policy.terms.commands import create_release_command
from lockflight.policy.terms.digests import change_digest
from lockflight.policy.terms.plan import HelmStatus, short_digest
from lockflight.policy.terms.versions import version_order


@dataclass(frozen=True, slots=True)
class HotfixStatus:
    """Whether a release counts as a hotfix, and ``why`` or why not."""

    counts: bool
    reason: str
    until: datetime | None = None
    """When the approval expires."""


def hotfix_status(s: Snapshot, now: datetime) -> HotfixStatus | None:
    """Return whether the promotion's release counts as a hotfix; None if it has another type."""
    release = s.release
    if release is None or release.spec.type is not ReleaseType.HOTFIX:
        return None
    problem = wrong_base(s)
    if problem is not None:
        return HotfixStatus(counts=False, reason=problem)
    results = [_confirmed_by(s, change, now) for change in _candidates(s)]
    unconfirmed = HotfixStatus(counts=False, reason=f"no open change confirms that {release.metadata.name} is a hotfix")
    return next((each for each in results if each.counts), results[0] if results else unconfirmed)


def counts_as_hotfix(s: Snapshot, now: datetime) -> bool:
    """Return whether the promotion's release is a hotfix that a change confirms."""
    status = hotfix_status(s, now)
    return status is not None and status.counts


def hotfix_rule(s: Snapshot) -> HotfixRule | None:
    """Return the hotfix rules in the calendar of the promotion's environment."""
    return s.calendar.spec.hotfix if s.calendar is not None else None


def shorter_path(s: Snapshot, now: datetime) -> HotfixRule | None:
    """Return the calendar's hotfix rules if the release counts as a hotfix and they include the environment's tier."""
    if s.release is None or s.release.spec.type is not ReleaseType.HOTFIX or s.effective is None:
        return None
    declared = hotfix_rule(s)
    if declared is None or s.effective.spec.tier not in declared.tiers:
        return None
    return declared if counts_as_hotfix(s, now) else None


def hotfix_approvals(change: ChangeRequest, calendars: Iterable[ReleaseCalendar | None]) -> tuple[RoleCount, ...]:
    """Return the approvals that a change for a hotfix needs in addition to those of its environments."""
    if change.spec.hotfix is None:
        return ()
    return merge_role_counts(
        calendar.spec.hotfix.approvals for calendar in calendars if calendar and calendar.spec.hotfix
    )


def wrong_base(s: Snapshot) -> str | None:
    """Return why the release is not based on what production runs; None if it is.

    For a promotion to production, Helm's storage says what runs; otherwise, the status of the releases.
    """
    release = s.release
    if release is None or release.spec.based_on is None:
        return "spec.basedOn is missing"
    name, base = release.spec.based_on.name, s.releases_by_name.get(release.spec.based_on.name)
    if base is None or base.status.digest is None:
        return f"spec.basedOn: release {name} of {release.spec.application} does not exist in {s.stack}"
    if version_order(release.spec.version) <= version_order(base.spec.version):
        return (
            f"spec.version {release.spec.version} is not higher than {base.spec.version}, the version of spec.basedOn"
        )
    if s.effective is not None and s.effective.name in s.production_environments:
        if s.plan is not None:
            running = _what_runs_instead(s, base, release)
            if running is None:
                return None
            return f"spec.basedOn is {name}, but {s.effective.name} runs {running}: base the hotfix on what runs there"
        if s.promotion.status.execution is not None:
            # The base was checked before the start. What runs now is already the result of this promotion.
            return None
    if not any(_runs_in_production(s, each) for each in (base, release)):
        return f"spec.basedOn is {name}, but production does not run it: base the hotfix on what runs there"
    return None


def _what_runs_instead(s: Snapshot, base: Release, hotfix: Release) -> str | None:
    """What Helm's storage shows in place of the base or the hotfix; None if it shows those."""
    if _runs_in_another_cluster(s, (base, hotfix)):
        return None
    expected = {short_digest(each.status.digest) for each in (base, hotfix) if each.status.digest is not None}
    deployed = [each for each in s.revisions if each.status is HelmStatus.DEPLOYED]
    if not deployed:
        return "nothing"
    unexpected = sorted({each.version or "something else" for each in deployed if each.release_digest not in expected})
    return ", ".join(unexpected).replace("_", "+") if unexpected else None


def hotfix_origin(release: Release, releases: Mapping[str, Release]) -> Release | None:
    """Return the hotfix that ``release`` is, or that it is a Config release of; None if neither."""
    visited: set[str] = set()
    while release.spec.type is ReleaseType.CONFIG and release.spec.based_on is not None:
        base = releases.get(release.spec.based_on.name)
        if base is None or base.metadata.name in visited:
            return None
        visited.add(base.metadata.name)
        release = base
    return release if release.spec.type is ReleaseType.HOTFIX else None


def contains_hotfix(release: Release, hotfix: str, releases: Mapping[str, Release]) -> bool:
    """Return whether ``release`` contains the hotfix, directly or through the releases that it includes."""
    pending, visited = [release.metadata.name], set[str]()
    while pending:
        name = pending.pop()
        if name == hotfix:
            return True
        visited.add(name)
        spec = release.spec if name == release.metadata.name else (ancestor := releases.get(name)) and ancestor.spec
        if spec:
            based = (spec.based_on.name,) if spec.based_on else ()
            pending += [other for other in (*spec.includes, *based) if other not in visited]
    return False


def _runs_in_another_cluster(s: Snapshot, releases: Iterable[Release]) -> bool:
    """Return whether one of these runs in any cluster of the environment. Until a promotion has reached all of them,
    others run something else."""
    if s.environment is None or not s.environment.clusters:
        return False
    verified = {row.digest for row in s.environment.status.targets if row.verified_at is not None}
    return any(each.status.digest in verified for each in releases)


def _runs_in_production(s: Snapshot, release: Release) -> bool:
    return release.status.digest in s.running_in_clusters or any(
        row.name in s.production_environments
        and row.environment_uid == s.upstream_uids.get(row.name)
        and row.digest == release.status.digest
        and row.running_since is not None
        for row in release.status.environments
    )


def _candidates(s: Snapshot) -> Iterator[ChangeRequest]:
    """Yield the changes that may confirm the hotfix: with change control, only the promotion's own."""
    controlled = s.effective is not None and s.effective.spec.change_control is not None
    if controlled:
        yield from (s.change,) if s.change is not None else ()
    else:
        yield from s.hotfix_changes


def _confirmed_by(s: Snapshot, change: ChangeRequest, now: datetime) -> HotfixStatus:
    """Return whether this change confirms the hotfix and has the calendar's hotfix approvals."""
    name, spec, status = change.metadata.name, change.spec, change.status
    ended = status.phase is not None and status.phase.ended and status.observed_generation == change.metadata.generation
    if ended or spec.cancel is not None or spec.hold is not None or change.metadata.deletion_timestamp is not None:
        return HotfixStatus(counts=False, reason=f"change {name} has ended or is on hold")
    if s.release is None or spec.release != s.release.metadata.name:
        return HotfixStatus(counts=False, reason=f"change {name} is for another release")
    if change.metadata.creator is None or lacks_submission(change, s.rights.persons):
        command = f"lockflight -n {change.metadata.namespace} change submit {name}"
        return HotfixStatus(counts=False, reason=f"no person has submitted change {name}: {command}")
    if is_emergency(change):
        return _confirmed_by_emergency(s, change)
    if spec.type is not ChangeType.NORMAL or spec.hotfix is None:
        return HotfixStatus(counts=False, reason=f"change {name} does not confirm it: set its spec.hotfix.defect")
    declared = hotfix_rule(s)
    if declared is None:
        return HotfixStatus(counts=False, reason="the environment's calendar has no hotfix rules (spec.hotfix)")
    current_plan = status.plan_digest if status.plan_digest == change_digest(status.plans) else None
    count = change_approvals_for_target(s, change, declared.approvals, current_plan).count(s.rights, now)
    if count.complete:
        people = ", ".join(count.people)
        return HotfixStatus(
            counts=True, reason=f"change {name} ({spec.hotfix.defect}), approved by {people}", until=count.until
        )
    if count.rejected_by:
        return HotfixStatus(counts=False, reason=f"change {name} was rejected by {count.rejected_by}")
    return HotfixStatus(
        counts=False,
        reason=f"change {name} lacks hotfix approvals: it needs {count.missing}",
    )


def _confirmed_by_emergency(s: Snapshot, change: ChangeRequest) -> HotfixStatus:
    """Return whether this is an approved emergency for production, without any rejection."""
    name, status = change.metadata.name, change.status
    approved = find(status.conditions, reasons.APPROVED)
    is_approved = (
        approved is not None
        and approved.status == "True"
        and approved.observed_generation == change.metadata.generation
        and not any(entry.decision == "Rejected" for entry in status.approvals)
    )
    if not set(change.spec.environments) & s.production_environments:
        return HotfixStatus(counts=False, reason=f"emergency {name} is not for an environment of tier Production")
    if len(status.observed) != len(status.approvals):
        # Gate ChangeControl counts the approvals itself, so it may be open before the change's status says so.
        return HotfixStatus(counts=False, reason=f"the latest decision on emergency {name} is still being processed")
    if not is_approved:
        return HotfixStatus(counts=False, reason=f"emergency {name} is not approved")
    return HotfixStatus(counts=True, reason=f"emergency {name} is approved")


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
    return previous.with_fields(merged_by=_first_release_with(hotfix, releases))


def back_merged_condition(hotfix: Release, now: datetime) -> Condition | None:
    """Return the condition BackMerged of a hotfix; None if production never had it."""
    merge_status, generation = hotfix.status.back_merge, hotfix.metadata.generation
    if merge_status is None:
        return None
    if merge_status.merged_by is not None:
        reason, message = reasons.MERGED, f"release {merge_status.merged_by} contains this hotfix"
    elif merge_status.due_by is not None and now >= merge_status.due_by:
        reason = reasons.BACK_MERGE_OVERDUE
        due = _utc(merge_status.due_by)
        message = f"no later release contains this hotfix (due {due}): merge it, then {_command(hotfix)}"
    else:
        reason, until = (
            reasons.BACK_MERGE_DUE,
            f" by {_utc(merge_status.due_by)}" if merge_status.due_by is not None else "",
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
        (f.due_by or f.since, f"{r.metadata.namespace}/{r.metadata.name}") for r, f in rows if not f.merged_by
    )
    return HotfixCount(count=len(rows), not_merged=tuple(name for _, name in open_[:64])) if rows else None


def _first_release_with(hotfix: Release, releases: Mapping[str, Release]) -> str | None:
    """Return the lowest later release that contains the hotfix. Another hotfix does not count."""
    own_order, name = version_order(hotfix.spec.version), hotfix.metadata.name
    candidates = [
        (version_order(r.spec.version), r.metadata.name)
        for r in releases.values()
        if r.spec.type in _SCHEDULED
        and version_order(r.spec.version) > own_order
        and contains_hotfix(r, name, releases)
    ]
    return min(candidates)[1] if candidates else None


def _command(hotfix: Release) -> str:
    meta = hotfix.metadata
    return f"{create_release_command(meta.namespace, hotfix.spec.application)} --includes {meta.name}"


def _utc(when: datetime) -> str:
    return f"{when:%Y-%m-%d %H:%MZ}"
