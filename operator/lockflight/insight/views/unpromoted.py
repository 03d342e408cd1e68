"""Releases that stop before an environment without a promotion that could say so."""

from collections import defaultdict
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass, replace

from lockflight.api import reasons
from lockflight.api.common import Tier, find
from lockflight.api.environment import Environment, Require
from lockflight.api.freezewindow import FreezeWindow
from lockflight.api.promotion import Action, Phase, Promotion
from lockflight.api.release import Refusal, Release
from lockflight.policy.calendar.aboard import describe_stop
from lockflight.policy.environments.upstream import upstream_environments
from lockflight.policy.terms.versions import version_order


@dataclass(frozen=True, slots=True)
class Unpromoted:
    """A release that waits for somebody to promote it, or that an environment has skipped or refused."""

    application: str
    environment: str
    release: str
    version: str
    lower_than: str | None = None
    """The version because of which it is not promoted automatically."""
    refusal: Refusal | None = None
    drop: FreezeWindow | None = None
    """What keeps it off its train."""

    @property
    def label(self) -> str:
        """Its state, for a cell of the board."""
        if self.refusal is not None:
            return "rejected"
        if self.drop is not None:
            return "dropped"
        return "skipped" if self.lower_than else "ready to promote"

    @property
    def text(self) -> str:
        """Why it is not there."""
        if self.refusal is not None:
            return self.refusal.message
        if self.drop is not None and self.drop.spec.train is not None:
            return f"Dropped from train {self.drop.spec.train.name}"
        return f"Skipped: lower than {self.lower_than}" if self.lower_than else "Ready to promote"

    def dump(self) -> dict[str, str]:
        """As data for programs."""
        state = {"state": "Skipped", "lowerThan": self.lower_than} if self.lower_than else {"state": "Ready"}
        if (refusal := self.refusal) is not None:
            state = {"state": "Refused", "gate": refusal.gate, "reason": refusal.reason, "message": refusal.message}
        elif self.drop is not None:
            state = {"state": "Dropped", "message": describe_stop(self.drop)}
        names = {"application": self.application, "environment": self.environment, "release": self.release}
        return {**names, "version": self.version, **state}


def find_unpromoted(
    environments: Sequence[Environment], releases: Iterable[Release], promotions: Iterable[Promotion]
) -> Iterator[Unpromoted]:
    """Those of one stack. ``environments`` are in order of promotion."""
    releases_of, promotions_of = defaultdict[str, list[Release]](list), defaultdict[str, list[Promotion]](list)
    for release in releases:
        releases_of[release.spec.application].append(release)
    for promotion in promotions:
        promotions_of[promotion.spec.release_ref.name].append(promotion)
    by_name = {each.metadata.name: each for each in environments}
    entrances = [
        _Entrance(each, [by_name.get(name) for name in upstream_environments(each, environments)])
        for each in environments
        if not each.spec.retired
    ]
    for _, own in sorted(releases_of.items()):
        application = _Application(own, [each for release in own for each in promotions_of[release.metadata.name]])
        yield from filter(None, map(application.ready_for, entrances))
        yield from filter(None, map(application.refused_by, entrances))
        if skipped := next(filter(None, map(application.skipped_by, entrances)), None):
            yield skipped


@dataclass(frozen=True, slots=True)
class _Entrance:
    environment: Environment
    upstream: Sequence[Environment | None]
    """None for one that does not exist."""

    @property
    def name(self) -> str:
        return self.environment.metadata.name

    @property
    def is_automatic(self) -> bool:
        spec = self.environment.spec
        return spec.tier.rank < Tier.UAT.rank if spec.auto_promote is None else spec.auto_promote

    def admits(self, release: Release) -> bool:
        """Whether the release has passed what comes before, and nothing in it is known to be refused here."""
        passed = {
            (each.name, each.environment_uid)
            for each in release.status.environments
            if each.signed and each.digest == release.status.digest
        }
        results = [each is not None and (each.metadata.name, each.metadata.uid) in passed for each in self.upstream]
        has_passed = any(results) if results and self.environment.spec.require is Require.ANY else all(results)
        is_refused = any(self.name in obstacle.environments for obstacle in release.status.obstacles)
        is_refused = is_refused or release.status.refusal_by(self.name) is not None
        may_move = release.status.digest is not None and release.hold is None and release.spec.adopts is None
        return has_passed and not is_refused and may_move


@dataclass(frozen=True, slots=True)
class _Application:
    releases: Sequence[Release]
    promotions: Sequence[Promotion]

    def ready_for(self, entrance: _Entrance) -> Unpromoted | None:
        """The highest release that runs upstream and has passed it, if it is news here and nobody has promoted it."""
        if entrance.environment.spec.tier is Tier.LOCAL or (entrance.is_automatic and not entrance.upstream):
            return None
        upstream = {target.release for each in filter(None, entrance.upstream) for target in each.status.targets}
        arrived = (each for each in self.releases if not entrance.upstream or each.metadata.name in upstream)
        release = max(filter(entrance.admits, arrived), key=lambda each: version_order(each.spec.version), default=None)
        if release is None or self._was_promoted(release, entrance):
            return None
        highest = self._highest_in(entrance)
        is_news = highest is None or version_order(release.spec.version) > version_order(highest)
        return _unpromoted(release, entrance) if is_news else None

    def skipped_by(self, entrance: _Entrance) -> Unpromoted | None:
        """The latest release, if the operator leaves it out as a lower version. For older ones, that is usual."""
        latest = max(self.releases, key=lambda each: str(each.metadata.creation_timestamp or ""))
        promotable = find(latest.status.conditions, reasons.PROMOTABLE)
        if promotable is None or promotable.reason != reasons.LOWER_VERSION or not entrance.is_automatic:
            return None
        highest = self._highest_in(entrance)
        is_lower = highest is not None and version_order(latest.spec.version) < version_order(highest)
        return _unpromoted(latest, entrance, highest) if is_lower and not self._was_promoted(latest, entrance) else None

    def refused_by(self, entrance: _Entrance) -> Unpromoted | None:
        """The release that was refused there last, unless a promotion has come since."""
        refused = ((each, refusal) for each in self.releases if (refusal := each.status.refusal_by(entrance.name)))
        last = max(refused, key=lambda pair: (pair[1].at, version_order(pair[0].spec.version)), default=None)
        if last is None:
            return None
        release, refusal = last
        times = (each.metadata.creation_timestamp for each in self._into(entrance))
        is_outdated = self._was_promoted(release, entrance) or any(each > refusal.at for each in filter(None, times))
        return None if is_outdated else replace(_unpromoted(release, entrance), refusal=refusal)

    def _into(self, entrance: _Entrance) -> Iterator[Promotion]:
        return (each for each in self.promotions if each.spec.environment_ref.name == entrance.name)

    def _was_promoted(self, release: Release, entrance: _Entrance) -> bool:
        """Whether it has been there, or has a promotion that says more. One that was aborted at once says nothing."""
        own = (each for each in self._into(entrance) if each.spec.release_ref.name == release.metadata.name)
        has_promotion = any(each.status.phase is not Phase.ABORTED or each.status.execution for each in own)
        return has_promotion or any(each.name == entrance.name for each in release.status.environments)

    def _highest_in(self, entrance: _Entrance) -> str | None:
        """The highest version that runs there, has succeeded there, or is on its way."""
        application = self.releases[0].spec.application
        promoted = {
            each.spec.release_ref.name
            for each in self._into(entrance)
            if each.spec.action is Action.DEPLOY and _is_open_or_counts(each, entrance)
        }
        versions = [each.version for each in entrance.environment.targets_of(application)]
        versions += [each.spec.version for each in self.releases if each.metadata.name in promoted]
        return max(versions, key=version_order, default=None)


def _is_open_or_counts(promotion: Promotion, entrance: _Entrance) -> bool:
    """After a rollback, people may promote a version below the one that was rolled back. The operator does not."""
    phase = promotion.status.phase
    return phase is None or not phase.final or (phase is Phase.SUCCEEDED and entrance.is_automatic)


def _unpromoted(release: Release, entrance: _Entrance, lower_than: str | None = None) -> Unpromoted:
    return Unpromoted(release.spec.application, entrance.name, release.metadata.name, release.spec.version, lower_than)
