"""Finds the releases that a fix has displaced from a test environment, and says whether they can come back.

For example, hotfix 1.4.1 is tested in UAT in place of 1.5.0, which has to return there afterward. The answer is for an
application and not for one fix, because a second fix may have taken the place of the first.
"""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from datetime import datetime, timedelta

from lockflight.api.analysis import AnalysisState
from lockflight.api.common import Tier, parse_duration
from lockflight.api.environment import Environment
from lockflight.api.promotion import Phase, Promotion
from lockflight.api.release import DeploymentRecord, Release
from lockflight.insight.promotions.board import ordered
from lockflight.policy.history.outcomes import Outcomes
from lockflight.policy.history.soak_time import soaked_time
from lockflight.policy.promotions.progress import start_order
from lockflight.policy.releases.routes.status import successor_of
from lockflight.policy.releases.versions import version_order
from lockflight.policy.rules.baselines import (
    baseline_for_tier,
    merge_soak,
)
from lockflight.policy.rules.upstream_environments import upstream_environments

_AWAITED = {Phase.AWAITING_VERIFICATION: "verification", Phase.AWAITING_SIGN_OFF: "sign-off"}


@dataclass(frozen=True, slots=True)
class Displaced:
    """A release that belongs in a test environment in which a lower version runs."""

    environment: str
    release: Release
    """The release that was displaced, or the late fix that has since replaced it on its train."""
    fix: Release
    """The lower version that runs there instead."""
    obstacle: str | None
    """Why the environment is not free yet."""
    is_promoted: bool
    """Whether an open promotion brings it back already."""

    @property
    def is_due(self) -> bool:
        """Whether somebody should bring it back now."""
        return self.obstacle is None and not self.is_promoted

    def __str__(self) -> str:
        name = self.release.metadata.name
        if self.is_promoted:
            return f"{name} is on its way back to {self.environment}"
        if self.obstacle is not None:
            return f"{name} cannot return to {self.environment} yet: {self.obstacle}"
        return f"{name} can return to {self.environment}, in place of {self.fix.metadata.name}"


def has_displaced(releases: Sequence[Release]) -> bool:
    """A quick check whether ``find_displaced`` could return anything."""
    return any(deployment_record.displaced for release in releases for deployment_record in release.status.environments)


def find_displaced(
    releases: Sequence[Release],
    environments: Sequence[Environment],
    baselines: Sequence[Environment],
    promotions: Sequence[Promotion],
    now: datetime,
) -> Iterator[Displaced]:
    """Yield the displaced ``releases`` of one application, upstream first. ``environments`` are all of the stack."""
    by_name = {each.metadata.name: each for each in releases}
    own = [each for each in promotions if each.spec.release_ref.name in by_name]
    outcomes = Outcomes((*environments, *releases, *own))
    production = [each.metadata.name for each in environments if each.spec.tier is Tier.PRODUCTION]
    for environment in ordered(environments):
        name = environment.metadata.name
        if environment.spec.tier is Tier.PRODUCTION or environment.spec.retired:
            continue
        there = [each for each in own if each.spec.environment_ref.name == name]
        following = (each for each in environments if name in upstream_environments(each, environments))
        soaks = {each.metadata.name: _required_soak(each, baselines) for each in following if not each.spec.retired}
        if (displaced := _Place(environment, by_name, there, soaks, production, outcomes, now).displaced()) is not None:
            yield displaced


def _required_soak(environment: Environment, baselines: Sequence[Environment]) -> timedelta:
    baseline = baseline_for_tier(baselines, environment.spec.tier)
    return parse_duration(merge_soak(environment.spec, baseline.spec if baseline else None))


def _is_higher(release: Release, other: Release) -> bool:
    return version_order(release.spec.version) > version_order(other.spec.version)


@dataclass(frozen=True, slots=True)
class _Place:
    """An application in a test environment."""

    environment: Environment
    releases: Mapping[str, Release]
    promotions: Sequence[Promotion]
    soaks: Mapping[str, timedelta]
    """The soak time that each directly following environment requires, by its name."""
    production: Sequence[str]
    outcomes: Outcomes
    now: datetime

    def displaced(self) -> Displaced | None:
        running = filter(None, (self.releases.get(each.release) for each in self.environment.status.targets))
        fix = min(running, key=lambda each: version_order(each.spec.version), default=None)
        absent = [each for each in self._made_way() if fix is not None and _is_higher(each, fix)]
        if fix is None or not absent:
            return None
        absent.sort(key=lambda each: version_order(each.spec.version))
        # A lower version goes to production first, so it finishes its test first.
        release = next(filter(self._is_unfinished, absent), absent[-1])
        still_open = (each for each in self.promotions if not each.status.has_ended)
        is_promoted = any(each.spec.release_ref.name == release.metadata.name for each in still_open)
        return Displaced(self.environment.metadata.name, release, fix, self._obstacle(fix), is_promoted)

    def _made_way(self) -> Iterator[Release]:
        """Yield each displaced release, unless it or something newer has been here since, or it has failed."""
        deployment_records = [
            (each, deployment_record)
            for each in self.releases.values()
            if (deployment_record := self._deployment_record(each))
        ]
        for _, deployment_record in deployment_records:
            release = self.releases.get(deployment_record.displaced or "")
            later = (each for each, other in deployment_records if other.deployed_at > deployment_record.deployed_at)
            if release is None or not all(_is_higher(release, each) for each in later):
                continue
            while (successor := successor_of(release, self.releases.values())) is not None:
                release = successor
            # An adopted release is under no test, and a rollback to it would count against the fix.
            if release.spec.adopts is None and not self._has_failed(release):
                yield release

    def _deployment_record(self, release: Release) -> DeploymentRecord | None:
        uid = self.environment.metadata.uid
        return next((each for each in release.status.environments if each.environment_uid == uid), None)

    def _last_promotion(self, release: Release) -> Promotion | None:
        own = (each for each in self.promotions if each.spec.release_ref.name == release.metadata.name)
        return max((each for each in own if each.status.execution), key=start_order, default=None)

    def _has_failed(self, release: Release) -> bool:
        """Whether it was rejected here, or taken back here or in production."""
        meta, last = self.environment.metadata, self._last_promotion(release)
        places = (meta.name, *self.production)
        outcomes = (self.outcomes.of_release(meta.namespace, release.metadata.name, name) for name in places)
        is_rejected = last is not None and last.status.phase is Phase.REJECTED
        return is_rejected or any(outcome is not None and outcome.is_taken_back for outcome in outcomes)

    def _is_unfinished(self, release: Release) -> bool:
        deployment_record = self._deployment_record(release)
        return deployment_record is None or not deployment_record.signed or self._lacks_soak(release)

    def _obstacle(self, fix: Release) -> str | None:
        for each in self.promotions:
            if each.status.is_executing:
                return f"{each.spec.release_ref.name} is being deployed there"
        need = self._need_of(fix)
        return f"{fix.metadata.name} still needs its {need} there" if need else None

    def _need_of(self, fix: Release) -> str | None:
        if fix.status.back_merge is not None and fix.status.back_merge.backed_out:
            return None
        if (last := self._last_promotion(fix)) is not None:
            status = last.status
            if status.phase is not None and status.phase in _AWAITED:
                return _AWAITED[status.phase]
            if status.watch is not None and status.watch.state is AnalysisState.RUNNING:
                return "watch period"
            if any(each.state is AnalysisState.RUNNING for each in status.soak or ()):
                return "soak"
        return "soak" if self._lacks_soak(fix) else None

    def _lacks_soak(self, release: Release) -> bool:
        deployment_record = self._deployment_record(release)
        if deployment_record is None or not deployment_record.signed:
            return False
        reached = {each.name for each in release.status.environments if each.verified_at}
        soaked = soaked_time(deployment_record, self.now)
        return any(soaked < required for name, required in self.soaks.items() if name not in reached)
