"""Answers questions about the history of one target: what ran when, what ran before, and what became of it.

It joins promotions, the audit trail, and each release's "deployment record", the entry in its status that says when it
passed an environment. Any of them may have been deleted. ``helm.py`` adds the questions about Helm's revisions.
"""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import KW_ONLY, dataclass, replace
from datetime import datetime
from functools import cached_property
from itertools import chain, dropwhile, takewhile
from typing import NamedTuple

from lockflight.api.changerequest import ChangeRequest
from lockflight.api.common import grouped
from lockflight.api.environment import Environment
from lockflight.api.promotion import Action, Phase, Promotion
from lockflight.api.release import DeploymentRecord, Release
from lockflight.api.release_record import RecordedPromotion
from lockflight.policy.history.deployment import Deployment
from lockflight.policy.history.outcome import Outcome
from lockflight.policy.history.replay import Replay
from lockflight.policy.history.sources import started, with_deployment_records
from lockflight.policy.promotions.progress import execution_start


class RunningPeriod(NamedTuple):
    """A period in which a release ran and was verified; ``until`` is None if it still does."""

    since: datetime
    until: datetime | None = None


@dataclass(frozen=True)
class History:
    """All that is known about one application in one environment. Nothing is worked out before it is asked for."""

    place: Environment | str
    """The environment, or only its name."""
    promotions: Sequence[Promotion] = ()
    releases: Mapping[str, Release] = frozendict()
    _: KW_ONLY
    recorded: Sequence[RecordedPromotion] = ()
    """The operator's summary of the audit trail."""
    sealed: Sequence[Deployment] = ()
    """Deployments that were read from the audit trail itself, in their order. They stand in for all promotions."""
    changes: Mapping[str, ChangeRequest] = frozendict()
    """By the name that promotions have for them. They tell the reasons for rollbacks."""
    application: str = ""
    """With it, the outcomes are compared with what the environment shows."""

    @property
    def environment(self) -> str:
        """The name of the environment."""
        return self.place if isinstance(self.place, str) else self.place.metadata.name

    @cached_property
    def known(self) -> Sequence[Deployment]:
        """The deployments that promotions and the audit trail tell of, the earliest first."""
        return self.sealed or started(self.promotions, self.releases, self.recorded, self.changes)

    @cached_property
    def deployments(self) -> Sequence[Deployment]:
        """The ``known`` deployments, plus those of which only a release's deployment record is left."""
        deployment_records = [
            (release, each) for release in self.releases.values() for each in self.deployment_records(release)
        ]
        return with_deployment_records(self.known, deployment_records)

    @cached_property
    def positions(self) -> Mapping[str, int]:
        """The index of each deployment in ``known``, by the UID of its promotion."""
        return {each.uid: index for index, each in enumerate(self.known)}

    # What became of each deployment.

    @cached_property
    def outcomes(self) -> tuple[Outcome, ...]:
        """The outcome of each arrival of a release in the target, the earliest first."""
        deployment_records = {
            name: each for name, release in self.releases.items() for each in self.deployment_records(release)
        }
        environment = self.place if self.application and isinstance(self.place, Environment) else None
        return Replay(self.releases, deployment_records, environment).play(
            self.deployments, self.environment, self.application
        )

    @cached_property
    def outcomes_by_uid(self) -> Mapping[str, Outcome]:
        """By the UID of the promotion that has brought the release."""
        return {each.deployment.uid: each for each in self.outcomes if each.deployment and each.deployment.uid}

    @cached_property
    def outcomes_by_release(self) -> Mapping[str, Sequence[Outcome]]:
        """By the name of the release."""
        return grouped(self.outcomes, lambda each: each.release)

    def undone_by(self, promotion: Promotion) -> tuple[Outcome, ...]:
        """Return the outcome of each release that a rollback or a removal took back. The last is the one that ran."""
        ended = (each for each in self.outcomes if each.cause and each.cause.uid == promotion.metadata.uid)
        return tuple({each.release: each for each in ended if each.is_taken_back}.values())

    # What ran before.

    def before(self, promotion: Promotion) -> Deployment | None:
        """Return the last verified deployment before a started promotion; None for the first, or after a removal.

        A removal whose promotion was deleted leaves no trace. So a deployment whose own promotion was deleted counts
        only if ``promotion`` found a Helm release installed.
        """
        status, last = promotion.status, None
        components = (*status.components, *(each for wave in status.waves for each in wave.components))
        has_found_something = any(each.previous_revision for each in components)
        for each in self._until(promotion):
            if each.verified_at is not None and (each.promotion or has_found_something):
                last = each
            elif _has_removed(each):
                last = None
        return last

    def since_verified(self, promotion: Promotion) -> Sequence[Deployment]:
        """Return the deployments from the last verified one before ``promotion`` on, or else from ``promotion`` on."""
        whole = self._with(promotion)
        uid = first.uid if (first := whole.before(promotion)) else promotion.metadata.uid
        return [*dropwhile(lambda each: each.uid != uid, whole.known)]

    def failed_periods(self, promotion: Promotion) -> Iterator[tuple[datetime, datetime]]:
        """When something ran before a promotion that was never verified, or failed its watch period; the latest first.

        Such a period ends with the back-out, or else when the next healthy deployment was verified.
        """
        replaced_at = execution_start(promotion)
        for each in reversed([*self._until(promotion)]):
            if each.action is Action.REMOVE or each.deployment_record is not None:
                continue
            if each.verified_at is not None and not each.has_failed:
                replaced_at = each.verified_at
            elif each.remediation == "Rollback" and each.phase is not Phase.FAILED:
                yield each.started_at, each.finished_at or replaced_at
            else:
                yield each.started_at, (each.backed_out_at if each.summary else None) or replaced_at

    def _until(self, promotion: Promotion) -> Iterable[Deployment]:
        """Return the deployments before ``promotion``; none if it has not started."""
        uid = promotion.metadata.uid
        return (
            takewhile(lambda e: e.uid != uid, self._with(promotion).deployments) if promotion.status.execution else ()
        )

    def _with(self, promotion: Promotion) -> History:
        """Return the history with this version of ``promotion``, which it may lack, or have with an older status."""
        if any(each is promotion for each in self.promotions):
            return self
        others = (each for each in self.promotions if each.metadata.uid != promotion.metadata.uid)
        return replace(self, promotions=(*others, promotion))

    # What has left traces.

    @property
    def lasting(self) -> list[Deployment]:
        """The deployments and rollbacks that did not take everything back, the earliest first."""
        kept = (each for each in self.known if each.has_left_changes and each.backed_out_at is None)
        return [each for each in kept if each.action is not Action.REMOVE]

    def was_unhealthy(self, release: str) -> bool:
        """Whether the last verified deployment of a release has failed its watch period."""
        own = (each for each in reversed(self.known) if each.release == release and each.action is Action.DEPLOY)
        return next((each.has_failed for each in own if each.verified_at is not None), False)

    # When releases ran.

    def deployment_records(self, release: Release) -> Iterator[DeploymentRecord]:
        """Yield the release's records for this environment, not for a deleted one of the same name."""
        return filter(self._is_here, release.status.environments)

    def verified_deployment_records(self, release: Release) -> Iterator[DeploymentRecord]:
        """Yield the records that show its content as verified here, also those of a deleted Release."""
        earlier = (each.as_deployment_record() for each in release.status.earlier_passages or ())
        deployment_records = filter(self._is_here, chain(release.status.environments, earlier))
        return (each for each in deployment_records if each.verified_at and each.digest == release.status.digest)

    def verified_releases(self) -> list[Release]:
        """The releases that were verified here, the one that arrived last first."""
        deployment_records = (
            (next(self.verified_deployment_records(each), None), each) for each in self.releases.values()
        )
        arrivals = [
            (deployment_record.deployed_at, release)
            for deployment_record, release in deployment_records
            if deployment_record is not None
        ]
        return [release for _, release in sorted(arrivals, key=lambda arrival: arrival[0], reverse=True)]

    def _is_here(self, deployment_record: DeploymentRecord) -> bool:
        if isinstance(self.place, str):
            return deployment_record.name == self.place
        return (
            deployment_record.name == self.place.metadata.name
            and deployment_record.environment_uid == self.place.metadata.uid
        )

    def running_periods(self, release: str, digest: str, stored: DeploymentRecord | None) -> list[RunningPeriod]:
        """The periods in which a release ran, from the last one that its ``stored`` deployment record knows.

        Whatever starts to change the target ends a period. If that is undone, another one begins.
        """
        periods, since = [], stored.running_since if stored else None
        uncounted = self._uncounted(stored)
        if stored is not None and since is None and any(each.started_at == stored.replaced_at for each in uncounted):
            # The deployment that replaced the release may still back out, and then the release runs again.
            since = stored.replaced_at
        for each in uncounted:
            ran = since is not None
            if since is not None:
                periods.append(RunningPeriod(since, each.started_at))
            if each.verified_at is not None:
                since = each.verified_at if (each.release, each.digest) == (release, digest) else None
            else:
                is_as_before = each.is_undone and (each.phase is not Phase.FAILED or each.action is Action.REMOVE)
                since = each.finished_at if ran and is_as_before else None
            if since is not None and each.untracked_since is not None:
                periods.append(RunningPeriod(since, max(since, each.untracked_since)))
                since = None
        return periods if since is None else [*periods, RunningPeriod(since)]

    def _uncounted(self, stored: DeploymentRecord | None) -> Sequence[Deployment]:
        """Return the deployments that ``stored`` has not counted yet. Earlier ones may be incomplete by now."""
        deployments = [each for each in self.known if not each.removes_old_copy]
        if stored is None or (counted_until := stored.running_since or stored.replaced_at) is None:
            return deployments
        later = [each for each in deployments if each.started_at >= counted_until]
        if stored.deployed_at != counted_until:
            return later
        # The release arrived in that very second, in which older operators may have started other promotions (ADR
        # 0389).
        own = [each for each in deployments if (each.digest, each.deployed_at) == (stored.digest, counted_until)]
        counted = own if stored.running_since is None else () if own else later
        uids = {each.uid for each in counted if each.ran_within(counted_until)}
        return [each for each in later if each.uid not in uids]


def _has_removed(deployment: Deployment) -> bool:
    """Whether it is a removal that has removed at least a part."""
    components = deployment.promotion.status.components if deployment.promotion else ()
    has_removed = deployment.phase is Phase.SUCCEEDED or any(each.state == "Removed" for each in components)
    return deployment.action is Action.REMOVE and has_removed
