"""Keeps the list of an application's fixes and rollbacks in a production environment (the "record") up to date.

``undoing.py`` compares each later release with it. A fix is an emergency, a hotfix, a standard change, or new values.
An "arrival" is a deployment that has replaced what ran, and "taken back" is what a rollback or a back-out has removed.

The record is in the status of the Environment, which cannot be deleted while something runs, because most people may
not read the audit trail. Promotions and the audit trail continue it, or begin it if an earlier operator kept none.
Builds are compared with the time at which a fix was built: that of its deployment would stop every build made during
its tests.
"""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from datetime import UTC, datetime
from typing import Final

from lockflight.api.common import ChangeType, Tier
from lockflight.api.environment import Environment, EnvironmentSpec, TargetStatus
from lockflight.api.fixes import MAX_FIXES, ApplicationFixes, Fix, Successor, TakenBack
from lockflight.api.promotion import Action, Phase
from lockflight.api.release import Release, ReleaseType
from lockflight.api.routes import RouteKind
from lockflight.policy.history.deployment import Deployment
from lockflight.policy.history.history import History
from lockflight.policy.promotions.gate_input import PartialInput
from lockflight.policy.promotions.observed import if_read
from lockflight.policy.releases.fixes.undoing import (
    Build,
    Loss,
    undone_by,
    undone_rollback,
    values_in_force,
)
from lockflight.policy.releases.fixes.values import changed_values, with_originals
from lockflight.policy.releases.services import Service, service_of
from lockflight.policy.releases.versions import version_order, without_config
from lockflight.policy.supply_chain.reviews.origin import commit_of

_KEPT_FOR_ROLLBACKS: Final = 3
"""How many of the latest fixes and rollbacks stay on record in any case, because a rollback may return to them."""
_NOTHING: Final = "0.0.0-0"
"""The version after a first deployment was taken back."""
_LONG_AGO: Final = datetime.fromtimestamp(0, UTC)
_FIX_ROUTES: Final = (RouteKind.EMERGENCY, RouteKind.HOTFIX, RouteKind.STANDARD)
_APPROVED_BY_PERSONS: Final = (ChangeType.NORMAL, ChangeType.EMERGENCY)
_ROUTE_OF_CHANGE: Final = {ChangeType.EMERGENCY: RouteKind.EMERGENCY, ChangeType.STANDARD: RouteKind.STANDARD}


@dataclass(frozen=True, slots=True, kw_only=True)
class Production:
    """One application in an environment of tier Production."""

    environment: Environment
    rules: EnvironmentSpec
    service: Service
    history: History

    @property
    def releases(self) -> Mapping[str, Release]:
        return self.history.releases

    @property
    def is_deploying(self) -> bool:
        """Whether what runs is about to change, so that it must not be put on record yet."""
        return any(each.promotion and not each.has_settled for each in self.history.known)

    def record(self) -> ApplicationFixes | None:
        """The record in the environment's status, continued with the promotions since. None if nothing has arrived."""
        application, until = self.service.names[0], self.service.ran_as
        rows = (
            each
            for each in self.environment.status.fixes or ()
            if each.application == application or (each.application in until and each.at <= until[each.application])
        )
        record = max(rows, key=lambda each: (each.at, each.application == application), default=None)
        arrivals = [*filter(None, map(_as_arrival, self.history.known))]
        taken_back = self._taken_back(record, arrivals)
        arrivals = [each for each in arrivals if not _is_failed_rollback(each)]
        if record is not None:
            uids, last = [each.uid for each in arrivals], record
            seen = uids.index(last.promotion_uid) + 1 if last.promotion_uid in uids else 0
            arrivals = arrivals[seen:] if seen else [each for each in arrivals if each.started_at > last.at]
        for arrival in arrivals:
            record = self._after(record, arrival)
        if record is None and taken_back:
            # The first deployment was backed out.
            record = self.with_running(None, taken_back[-1].release, _NOTHING)
        return record and record.with_fields(application=application, taken_back=taken_back or None)

    def _taken_back(self, record: ApplicationFixes | None, arrivals: Sequence[Deployment]) -> tuple[TakenBack, ...]:
        """Return the rollbacks and back-outs that the record, the promotions, and the audit trail show, oldest first.

        The whole history is read, because earlier versions of the operator kept the record without its rollbacks.
        """
        found = {each.version: each for each in (record.taken_back if record else None) or ()}
        came: list[Deployment] = []
        back_outs = (
            TakenBack(release=each.release, version=each.version, at=each.backed_out_at)
            for each in self.history.known
            if each.backed_out_at is not None and each.version
        )
        events: list[Deployment | TakenBack] = [*arrivals, *back_outs]
        for event in sorted(events, key=lambda each: each.at if isinstance(each, TakenBack) else each.started_at):
            left = _taken_back_by(event, came)
            if isinstance(event, Deployment) and not _is_failed_rollback(event):
                came.append(event)
                if event.verified_at is not None:
                    found = {each.version: each for each in self._outlasting(found.values(), event)}
            if left is not None and (left.version not in found or found[left.version].at < left.at):
                found[left.version] = left
        return tuple(sorted(found.values(), key=lambda each: each.at))

    def _outlasting(self, taken_back: Iterable[TakenBack], live: Deployment) -> Iterator[TakenBack]:
        """Yield the rollbacks that still count after ``live``; with ``has_successor`` if its approvers knew of them."""
        release = self.releases.get(live.release)
        built_at = live.origin.created_at or (release.metadata.creation_timestamp if release else None) or _LONG_AGO
        is_approved = live.change_type in _APPROVED_BY_PERSONS
        for each in taken_back:
            if live.started_at < each.at or (live.rolls_back and live.version != each.version):
                yield each
            elif live.version != each.version:
                is_informed = _knows_rollbacks(live) or (is_approved and built_at >= each.at)
                yield each.with_fields(has_successor=True) if is_informed else each

    def with_running(self, record: ApplicationFixes | None, release: str, version: str) -> ApplicationFixes:
        """Return the record continued with a release that runs, although no known promotion has brought it."""
        at, uid = (record.at, record.promotion_uid) if record else (_LONG_AGO, "")
        return self._after(record, Deployment(release=release, version=version, started_at=at, uid=uid))

    def trimmed(self, record: ApplicationFixes) -> ApplicationFixes:
        """Return the record without the old fixes and rollbacks that no release, present or future, can undo anymore.

        For example, an old hotfix stays while a higher version still lacks it: that version would otherwise pass, and
        bring the bug back.
        """
        older, rollbacks = record.fixes[:-_KEPT_FOR_ROLLBACKS], record.taken_back or ()
        if not older and len(rollbacks) <= _KEPT_FOR_ROLLBACKS:
            return record
        name, running = self.environment.metadata.name, self.releases.get(record.release)
        lowest = version_order(record.version)
        ahead = [each for each in self.releases.values() if version_order(each.spec.version) > lowest]
        open_rollbacks = [
            rollback
            for rollback in rollbacks[:-_KEPT_FOR_ROLLBACKS]
            if any(undone_rollback(each, rollback, is_standard=True) for each in ahead) or not rollback.has_successor
        ]
        record = record.with_fields(
            taken_back=(*open_rollbacks, *rollbacks[-_KEPT_FOR_ROLLBACKS:])[-MAX_FIXES:] or None
        )
        if not older:
            return record
        lacked = {
            loss.fix.release for each in ahead for loss in undone_by(each, record, self.releases, name, self.rules)
        }

        def binds_later_builds(fix: Fix) -> bool:
            is_open = fix.undone_by is None and fix.merged_by is None
            must_be_declared = fix.is_opaque or (fix.is_hotfix and fix.included_by is None)
            return is_open and bool(must_be_declared or values_in_force(fix, running, name, self.rules))

        binding = [each for each in older if binds_later_builds(each)]
        fixes = [each for each in record.fixes if each not in older or each in binding or each.release in lacked]
        dropped, (oldest, *others) = fixes[:-MAX_FIXES], fixes[-MAX_FIXES:]
        if any(each in binding for each in dropped):
            # The oldest remaining fix stands for the dropped ones: a build that is older than they are is also older
            # than it. ``is_opaque`` makes releases prove that they contain it.
            oldest = oldest.with_fields(is_opaque=True, undone_by=None)
        return record.with_fields(fixes=(oldest.with_fields(only_values=None) if dropped else oldest, *others))

    def _after(self, record: ApplicationFixes | None, arrival: Deployment) -> ApplicationFixes:
        """Return the record after one arrival. Going to a lower version drops the fixes above that version."""
        own, fixes = version_order(arrival.version), record.fixes if record else ()
        release = self.releases.get(arrival.release)
        release = release if release is not None and release.spec.version == arrival.version else None
        if record is not None and own <= version_order(record.version):
            if _is_unproven(arrival):
                return record
            fixes = tuple(_as_of(each, arrival.version) for each in fixes if version_order(each.version) <= own)
        else:
            base = self._unseen_base(record, release)
            if base is not None:
                record = self._after(
                    record,
                    Deployment(release=base.metadata.name, version=base.spec.version, started_at=arrival.started_at),
                )
            fixes = self._fixes_with(record, arrival, release)
        return ApplicationFixes.model_construct(
            application=self.service.names[0],
            release=arrival.release,
            version=arrival.version,
            promotion_uid=arrival.uid,
            at=arrival.started_at,
            fixes=fixes,
            taken_back=record.taken_back if record else None,
        )

    def _unseen_base(self, record: ApplicationFixes | None, release: Release | None) -> Release | None:
        """Return the release's base if the record has missed it, and it ran here or is a hotfix; otherwise None."""
        base = self.releases.get(release.spec.based_on.name) if release and release.spec.based_on else None
        if release is None or base is None or version_order(base.spec.version) >= version_order(release.spec.version):
            return None
        is_new = record is None or version_order(base.spec.version) > version_order(record.version)
        has_run = any(each.name == self.environment.metadata.name for each in base.status.environments)
        return base if is_new and (has_run or base.spec.type is ReleaseType.HOTFIX) else None

    def _fixes_with(
        self, record: ApplicationFixes | None, arrival: Deployment, release: Release | None
    ) -> tuple[Fix, ...]:
        """The fixes after a higher version has arrived."""
        name, kind = self.environment.metadata.name, release.spec.type if release else arrival.origin.type
        build = Build(release, self.releases) if release else None
        times = (arrival.origin.created_at, build.created_at if build else None)
        successor = Successor(version=arrival.version, created_at=min(filter(None, times), default=arrival.started_at))
        own = self._as_fix(record, arrival, release, successor.created_at)
        losses = undone_by(release, record, self.releases, name, self.rules) if release else ()
        lost = {each.fix.release for each in losses if each.lacks_fix}
        is_scheduled = kind in (None, ReleaseType.SCHEDULED) or own is None

        def followed(fix: Fix) -> Fix:
            if _is_unproven(arrival):
                return fix
            if fix.undone_by is not None or fix.release in lost:
                return fix.with_fields(undone_by=fix.undone_by or successor)
            return fix.with_fields(
                included_by=fix.included_by or (successor if fix.is_hotfix and is_scheduled else None),
                merged_by=fix.merged_by or (None if own else successor),
            )

        return (*map(followed, record.fixes if record else ()), *([own] if own else ()))

    def _as_fix(
        self, record: ApplicationFixes | None, arrival: Deployment, release: Release | None, built_at: datetime
    ) -> Fix | None:
        """Return the entry for the record if the release has reached production as a fix; None if it has not.

        A fix is an emergency, a hotfix, a standard change, or new values. The entry has what later shows whether a
        build contains it: its times, its commit, and its changed values. ``release`` is None if it was deleted.
        """
        kind = release.spec.type if release else arrival.origin.type
        lacks_base = release is not None and Build(release, self.releases).origin.spec.type is ReleaseType.CONFIG
        # Without an earlier release on record, only its type tells that it has no code of its own.
        only_values = without_config(record.version) == without_config(arrival.version) if record else lacks_base
        shown = release.status.route.kind if release and release.status.route else None
        of_change = (
            _ROUTE_OF_CHANGE.get(arrival.change_type) if arrival.change_type and not arrival.rolls_back else None
        )
        # The change or the release may have been deleted, so the first source that shows a fix counts.
        routes = (of_change, shown, RouteKind.HOTFIX if kind is ReleaseType.HOTFIX else None)
        route = next((each for each in routes if each in _FIX_ROUTES), RouteKind.VALUES if only_values else None)
        if route is None:
            return None
        earlier = self.releases.get(record.release) if record else None
        commit, earlier_commit = (commit_of(each, self.releases) if each else None for each in (release, earlier))
        # If the fix only rebuilds the same commit, as with a patched base image, having that commit proves nothing.
        has_own_commit = earlier_commit not in (None, commit)
        values = changed_values(release, earlier, self.environment.metadata.name) if release and earlier else ()
        values_at = (release.metadata.creation_timestamp if release else None) or built_at
        return Fix(
            release=arrival.release,
            version=arrival.version,
            route=route,
            # New values are as old as their Release, and not as the code that they are for.
            created_at=values_at if only_values else built_at,
            committed_at=Build(release, self.releases).committed_at if release and not only_values else None,
            commit=commit if has_own_commit else None,
            is_hotfix=kind is ReleaseType.HOTFIX or None,
            only_values=only_values or None,
            values=with_originals(values, record.fixes if record else ()),
            # Without both releases, nobody can tell which values it has changed.
            is_opaque=(only_values and not (release and earlier)) or None,
        )


def would_take_back(history: History, running: TargetStatus, to: Release | None, at: datetime) -> TakenBack | None:
    """Return what a rollback to a release, or an uninstall, would put on record as taken back."""
    came = [each for each in map(_as_arrival, history.known) if each and not _is_failed_rollback(each)]
    if not any(each.uid == running.promotion_uid or each.started_at > running.deployed_at for each in came):
        # Its promotion was deleted.
        came.append(Deployment(running.release, running.deployed_at, version=running.version))
    return _taken_back_by(Deployment("", at, version=to.spec.version if to else _NOTHING, rolls_back=True), came)


def _taken_back_by(event: Deployment | TakenBack, came: Sequence[Deployment]) -> TakenBack | None:
    """Return the release, or only its values, that a rollback or back-out removes.

    ``came`` are the earlier arrivals.
    """
    running = came[-1] if came else None
    own, before = version_order(event.version), version_order(running.version if running else _NOTHING)
    if isinstance(event, TakenBack):
        return None if own < before else event.with_fields(only_values=own == before or None)
    if running is None or not event.rolls_back:
        return None
    left = TakenBack(release=running.release, version=running.version, at=event.verified_at or event.started_at)
    if own < before:
        return left
    has_new_values = not running.rolls_back and any(each.release == running.release for each in came[-2:-1])
    return left.with_fields(only_values=True) if own == before and has_new_values else None


def _as_of(fix: Fix, version: str) -> Fix:
    """Return the fix as it was at that version: without later releases having included, merged, or undone it."""

    def kept(successor: Successor | None) -> Successor | None:
        return successor if successor and version_order(successor.version) <= version_order(version) else None

    return fix.with_fields(
        included_by=kept(fix.included_by), merged_by=kept(fix.merged_by), undone_by=kept(fix.undone_by)
    )


def _as_arrival(each: Deployment) -> Deployment | None:
    """The deployment if its release has taken the place of what ran, or may have."""
    is_unreadable = each.summary is not None and each.summary.unreadable is not None
    if is_unreadable or not each.has_left_changes or not (each.has_settled or _is_unproven(each)):
        return None
    if each.action is Action.REMOVE:
        # Any other removal leaves the fixes on record, for the day on which the application returns.
        return each._replace(version=_NOTHING) if each.rolls_back else None
    return each if each.version else None


def _is_unproven(arrival: Deployment) -> bool:
    """Whether only audit records newer than a restored backup show the arrival. It may add a fix, but closes none."""
    return arrival.summary is not None and bool(arrival.summary.is_unproven)


def _is_failed_rollback(arrival: Deployment) -> bool:
    """Whether the arrival is a rollback that did not succeed, so that what it was to take back may still run."""
    return arrival.rolls_back and arrival.phase in (Phase.FAILED, Phase.ABORTED, None)


def _knows_rollbacks(arrival: Deployment) -> bool:
    """Whether the arrival could undo rollbacks, and a person has approved or accepted it since all of them."""
    permit = arrival.promotion and arrival.promotion.status.authorization
    accepted = [each.accepted_by for each in (permit and permit.undoes) or () if each.is_rollback]
    return bool(accepted) and None not in accepted


def fixes_of(s: PartialInput) -> ApplicationFixes | None:
    """The record for the target of a promotion; None below tier Production."""
    if s.release is None or s.environment is None or s.effective is None:
        return None
    if s.effective.spec.tier is not Tier.PRODUCTION:
        return None
    production = Production(
        environment=s.environment,
        rules=s.effective.spec,
        service=service_of(s.environment, s.release),
        history=History(
            s.environment,
            s.objects.other_promotions,
            s.objects.releases_by_name,
            recorded=if_read(s.observed.recorded_promotions, ()),
        ),
    )
    record = production.record()
    # Helm's storage may be ahead of the status.
    for each in _one_of_each_content(s.observed.running_releases):
        if record is None or version_order(each.spec.version) > version_order(record.version):
            record = production.with_running(record, each.metadata.name, each.spec.version)
    return record


def losses_shown(
    release: Release,
    releases: Mapping[str, Release],
    environment: Environment,
    rules: EnvironmentSpec,
    *,
    coming: Release | None = None,
) -> tuple[Loss, ...]:
    """What a release would undo according to the status of the environment, which is a moment behind its promotions.

    ``coming`` is a fix that counts unless it has been there already.
    """
    if rules.tier is not Tier.PRODUCTION:
        return ()
    name, service = environment.metadata.name, service_of(environment, release)
    production = Production(
        environment=environment, rules=rules, service=service, history=History(environment, (), releases)
    )
    record = production.record()
    if record is None:
        # The status has no record yet, so the releases tell what runs.
        for each in releases.values():
            if any(
                deployment_record.name == name and deployment_record.running_since
                for deployment_record in each.status.environments
            ):
                record = production.with_running(record, each.metadata.name, each.spec.version)
    is_new = coming is not None and all(each.name != name for each in coming.status.environments)
    if coming and is_new and (record is None or version_order(coming.spec.version) > version_order(record.version)):
        record = production.with_running(record, coming.metadata.name, coming.spec.version)
    return undone_by(release, record, releases, name, rules)


def _one_of_each_content(releases: Iterable[Release]) -> Iterable[Release]:
    """Return one release for each digest, preferring a hotfix, because any of them may be what runs."""
    hotfixes_last = sorted(releases, key=lambda each: each.spec.type is ReleaseType.HOTFIX)
    return {each.status.digest: each for each in hotfixes_last}.values()
