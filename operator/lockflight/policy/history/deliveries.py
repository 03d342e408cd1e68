"""Collects the deployments from which the delivery (DORA) figures are computed.

They come from the audit trail, so deleting an object changes no figure. An object in the cluster is only used where the
trail does not tell: it has not ended, or its records are archived or may not be read.
"""

from collections import defaultdict
from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass
from datetime import datetime
from typing import Final

from lockflight.api.auditrecord import LINK_ACTIONS, AuditAction, AuditRecordSpec
from lockflight.api.changerequest import ChangeRequest
from lockflight.api.common import Tier, grouped
from lockflight.api.promotion import Promotion
from lockflight.api.release import Release, ReleaseType
from lockflight.policy.audit.events import Applied, ChangeEnded, Finished, Measured, PromotionEvent, Verified
from lockflight.policy.audit.losses import AcceptedGaps, Gap, losses_after, unaccepted
from lockflight.policy.history.deployment import Deployment, Origin
from lockflight.policy.history.history import History
from lockflight.policy.history.sources import origin_of, started
from lockflight.policy.history.trail import ABOUT_DEPLOYMENTS, after_record

_OF_PROMOTIONS: Final = (*ABOUT_DEPLOYMENTS, AuditAction.MEASURED)
DELIVERY_ACTIONS: Final = (*_OF_PROMOTIONS, *LINK_ACTIONS)
"""The actions of the audit records that the figures need."""


@dataclass(frozen=True, slots=True, kw_only=True)
class DeliveryHistory:
    """The deployments of one stack, as ``policy.history.delivery_figures`` takes them."""

    targets: Sequence[History]
    rolled_back: frozenset[str]
    """The UIDs of the deployments that were rolled back, according to their changes."""
    never_started: Sequence[tuple[str, datetime]]
    """Environment and end of each promotion that ended before it had started."""

    def started_in(self, environments: Collection[str] | None = None) -> list[Deployment]:
        """What has started in these environments, or in any, the earliest first."""
        targets = (each for each in self.targets if environments is None or each.environment in environments)
        return sorted((each for target in targets for each in target.known), key=lambda each: each.started_at)


class DeliveryRecords:
    """Collects the deployments of one stack from its records, which must be added in the order of their sealing."""

    def __init__(self, records: Iterable[AuditRecordSpec] = (), *, only_production: bool = False) -> None:
        self._only_production = only_production
        self._production: set[str] = set()
        self._deployments: dict[str, Deployment] = {}
        self._origins: dict[str, Origin] = {}
        """By release. One that was deleted and created again keeps the time of its first creation."""
        self._never_started: dict[str, tuple[str, datetime]] = {}
        self._rolled_back: set[str] = set()
        self._lacking_permit: set[str] = set()
        """The UIDs of those whose start is archived, and whose end does not say what had permitted it."""
        self._first: tuple[int, datetime] | None = None
        self._has_link = False
        self.losses: tuple[AcceptedGaps, ...] = ()
        self.stack = ""
        self.has_unreadable = False
        """Whether something was left out, because it is not in a form that this version knows."""
        for spec in records:
            self.add(spec)

    @property
    def archived_before(self) -> datetime | None:
        """The time of the first record that was added, if earlier ones are only in the archive; otherwise None."""
        first = self._first
        return first[1] if self._has_link and first and unaccepted(Gap(1, first[0] - 1), self.losses) else None

    def add(self, spec: AuditRecordSpec) -> None:
        """Note what a record says. It never raises, because figures must not keep the trail from being written."""
        self.stack, self.losses = spec.stack, losses_after(spec, self.losses)
        self._first = self._first or (spec.sequence, spec.instant)
        self._has_link |= spec.action in LINK_ACTIONS
        try:
            if spec.action in _OF_PROMOTIONS and (event := PromotionEvent.at(spec)):
                self._add_to_promotion(event)
            elif spec.action is AuditAction.FINISHED and (change := ChangeEnded.at(spec)):
                self._rolled_back.update(use.promotion_uid for use in change.used_by if use.rolled_back_by)
        except ValueError:
            self.has_unreadable = True

    def _add_to_promotion(self, event: PromotionEvent) -> None:
        uid = event.record.subject.uid
        if isinstance(event, Applied) and event.tier is Tier.PRODUCTION:
            self._production.add(event.environment)
        if self._only_production and event.environment not in self._production:
            return
        if (deployment := after_record(self._deployments.get(uid), event)) is not None:
            if (
                isinstance(event, Finished)
                and uid not in self._deployments
                and not (event.course and event.course.authorization)
            ):
                self._lacking_permit.add(uid)
            self._deployments[uid] = _with_figures(deployment, event)
        elif isinstance(event, Finished):
            self._never_started[uid] = (
                event.environment,
                (event.course and event.course.finished_at) or event.record.instant,
            )
        if isinstance(event, Applied) and event.version and not self._origins.get(event.release, Origin()).created_at:
            self._origins[event.release] = _origin(event)

    def history(
        self,
        promotions: Iterable[Promotion],
        releases: Iterable[Release],
        changes: Iterable[ChangeRequest],
        environments: Collection[str] | None = None,
    ) -> DeliveryHistory:
        """Return the recorded deployments, completed from the stack's objects where the records do not tell.

        With ``environments``, releases that were never promoted to those are left out.
        """
        promotions, recorded = tuple(promotions), tuple(self._deployments.values())
        by_name = {each.metadata.name: each for each in releases}
        changes_by_name = {each.metadata.name: each for each in changes}
        ended = {each.metadata.uid: each for each in promotions if each.status.has_ended}
        never_started = self._never_started | {
            uid: (each.spec.environment_ref.name, at)
            for uid, each in ended.items()
            if each.status.execution is None and (at := each.status.finished_at or each.metadata.creation_timestamp)
        }
        if environments is not None:
            needed = {each.release for each in recorded if each.environment in environments}
            needed |= {p.spec.release_ref.name for p in promotions if p.spec.environment_ref.name in environments}
            recorded = tuple(each for each in recorded if each.release in needed)
            promotions = tuple(each for each in promotions if each.spec.release_ref.name in needed)
        found = {each.uid: each for each in recorded}
        whole = {each.uid for each in recorded if each.phase is not None} - self._lacking_permit
        found |= (
            (each.uid, each)
            for each in started((p for p in promotions if p.metadata.uid not in whole), by_name, (), changes_by_name)
        )
        uses = (use for change in changes_by_name.values() for use in change.status.used_by)
        return DeliveryHistory(
            targets=_by_target((self._completed(each, by_name, changes_by_name) for each in found.values()), by_name),
            rolled_back=frozenset((*self._rolled_back, *(use.promotion_uid for use in uses if use.rolled_back_by))),
            never_started=tuple(never_started.values()),
        )

    def _completed(
        self, each: Deployment, releases: Mapping[str, Release], changes: Mapping[str, ChangeRequest]
    ) -> Deployment:
        """Add what the release tells, and the UID of the change, because a later change may reuse the name."""
        release, origin = releases.get(each.release), self._origins.get(each.release)
        if release is not None and (origin is None or origin.created_at in (None, release.metadata.creation_timestamp)):
            origin = origin_of(release)
        named = self._deployments.get(each.uid, each).change
        change = changes.get(named or "")
        return each._replace(
            version=each.version or (release.spec.version if release else ""),
            origin=origin or Origin(),
            change=change.metadata.uid if change else named,
        )


def _by_target(deployments: Iterable[Deployment], releases: Mapping[str, Release]) -> list[History]:
    targets = grouped(
        sorted(deployments, key=lambda each: each.started_at), lambda each: (each.application, each.environment)
    )
    siblings = defaultdict[str, dict[str, Release]](dict)
    for name, release in releases.items():
        siblings[release.spec.application][name] = release
    return [History(name, (), siblings[application], sealed=own) for (application, name), own in targets.items()]


def _origin(start: Applied) -> Origin:
    if (origin := start.origin) is not None:
        return Origin(origin.type, origin.created_at, origin.committed_at, origin.train)
    return Origin(ReleaseType.HOTFIX if start.commit and start.commit.hotfix else None)


def _with_figures(deployment: Deployment, event: PromotionEvent) -> Deployment:
    """Add the facts of the record that only the figures need."""
    if isinstance(event, Applied):
        # The operator keeps the deployments of all stacks in memory, and messages are long.
        route = event.route and event.route.with_fields(message="", warnings=None)
        if (permit := event.authorization) is None:
            return deployment._replace(route=route, incident=event.under.incident)
        return deployment._replace(route=route, incident=permit.incident, change_type=permit.change_type)
    if isinstance(event, Measured) and event.has_failed_watch and event.until is not None:
        return deployment._replace(unhealthy_at=event.finished_at or event.record.instant)
    checks = event.verification if isinstance(event, Verified) and not event.record.key else ()
    if isinstance(event, Finished) and event.course is not None:
        checks = event.course.verification
    return deployment._replace(is_checked=True) if any(each.state == "Passed" for each in checks) else deployment
