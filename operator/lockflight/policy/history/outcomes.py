"""What became of each deployment: it runs, or it was replaced, rolled back, or removed. And the words for that.

A promotion's phase stays Succeeded whatever happens later. So pages, commands, and reports ask here.
"""

from bisect import bisect_left
from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping, Sequence
from copy import copy
from dataclasses import dataclass, field
from datetime import UTC, datetime
from typing import Final, Self

from lockflight.api.address import cluster_of
from lockflight.api.changerequest import ChangeRequest
from lockflight.api.common import ChangeType, Tier
from lockflight.api.environment import Environment, TargetStatus
from lockflight.api.promotion import Action, Phase, Promotion, WaveStatus
from lockflight.api.release import Passage, Release, ReleaseType
from lockflight.policy.history.outcome import Outcome, State
from lockflight.policy.terms.progress import PARTLY_REMOVED, execution_start, has_left_changes
from lockflight.policy.terms.same_second import in_start_order
from lockflight.policy.terms.versions import version_order

_EVERYWHERE: Final = ""
"""The cluster of a promotion to an environment that has only one."""
_NEVER: Final = datetime.max.replace(tzinfo=UTC)


class Outcomes:
    """The outcomes of all deployments among some objects, which may be of several stacks. Other kinds are ignored.

    Promotions are enough. Releases add the versions, releases and environments what deleted promotions have left, and
    changes the reasons for rollbacks that had a change of their own.
    """

    def __init__(self, objects: Iterable[object] = ()) -> None:
        self._releases: dict[tuple[str, str], Release] = {}
        self._environments: dict[tuple[str, str], Environment] = {}
        self._changes: dict[tuple[str, str], ChangeRequest] = {}
        promotions: dict[tuple[str, str], Promotion] = {}
        for each in objects:
            if isinstance(each, Promotion):
                promotions[each.metadata.namespace, each.metadata.name] = each
            elif isinstance(each, Release):
                self._releases[each.metadata.namespace, each.metadata.name] = each
            elif isinstance(each, Environment):
                self._environments[each.metadata.namespace, each.metadata.name] = each
            elif isinstance(each, ChangeRequest):
                self._changes[each.metadata.namespace, each.metadata.name] = each
        self._promotions = defaultdict[tuple[str, str, str], list[Promotion]](list)
        self._applications = {key: release.spec.application for key, release in self._releases.items()}
        for promotion in promotions.values():
            if promotion.status.execution is not None and not promotion.spec.left_in:
                stack, _, application = target = self._target(promotion)
                self._promotions[target].append(promotion)
                self._applications.setdefault((stack, promotion.spec.release_ref.name), application)
        self._by_uid = {each.metadata.uid: each for each in promotions.values()}
        self._automatic = {
            (stack, each.status.watch.rollback) for (stack, _), each in promotions.items() if each.status.watch
        }
        self._orphans = defaultdict[tuple[str, str, str], dict[str, Passage]](dict)
        for (stack, name), release in self._releases.items():
            for passage in self._without_promotion(release):
                self._orphans[stack, passage.name, release.spec.application][name] = passage
        self._known: dict[tuple[str, str, str], _Known] = {}

    def _without_promotion(self, release: Release) -> list[Passage]:
        """Where it was replaced or rolled back, and the promotion that had deployed it was deleted."""
        ended = (each for each in release.status.environments if _left_at(each) != _NEVER)
        return [each for each in ended if each.promotion_uid not in self._by_uid]

    def with_release(self, release: Release) -> Self:
        """The same with all that this release knows, if it was given without its passages."""
        stack, name = release.metadata.namespace, release.metadata.name
        passages = self._without_promotion(release)
        if not passages or self._releases.get((stack, name)) is release:
            return self
        outcomes = copy(self)
        outcomes._orphans, outcomes._known = copy(self._orphans), {}  # noqa: SLF001
        for passage in passages:
            target = stack, passage.name, release.spec.application
            outcomes._orphans[target] = self._orphans.get(target, {}) | {name: passage}  # noqa: SLF001
        return outcomes

    def _of(self, target: tuple[str, str, str]) -> _Known:
        if target not in self._known:
            self._known[target] = _Known(self._replay(*target))
        return self._known[target]

    def of_application(self, stack: str, application: str, environment: str) -> tuple[Outcome, ...]:
        """The outcome of each deployment of the application to the environment, the earliest first."""
        return self._of((stack, environment, application)).outcomes

    def history(self, stack: str, release: str, environment: str) -> tuple[Outcome, ...]:
        """The outcome of each deployment of the release to the environment, the earliest first."""
        known = self._of((stack, environment, self._applications.get((stack, release), "")))
        return tuple(known.by_release.get(release, ()))

    def of_release(self, stack: str, release: str, environment: str) -> Outcome | None:
        """How the release stands in the environment now; None if no deployment there is known."""
        latest_first = reversed(self.history(stack, release, environment))
        return max(latest_first, key=lambda outcome: (outcome.runs, outcome.at), default=None)

    def setbacks(self, stack: str, release: str, environment: str) -> tuple[Outcome, ...]:
        """Each time that the release was rolled back or removed there, even if it runs again. The earliest first."""
        taken_back = (outcome for outcome in self.history(stack, release, environment) if outcome.is_taken_back)
        once = {outcome.ended_by and outcome.ended_by.metadata.name: outcome for outcome in taken_back}
        return tuple(sorted(once.values(), key=lambda outcome: outcome.at))

    def setbacks_in(self, stack: str, environment: str) -> list[Outcome]:
        """The same for all releases."""
        promoted = (
            each for target, own in self._promotions.items() if target[:2] == (stack, environment) for each in own
        )
        orphaned = (name for target, own in self._orphans.items() if target[:2] == (stack, environment) for name in own)
        releases = sorted({*orphaned, *(each.spec.release_ref.name for each in promoted)})
        setbacks = (outcome for release in releases for outcome in self.setbacks(stack, release, environment))
        return sorted(setbacks, key=lambda outcome: outcome.at)

    def places_with_setbacks(self, stack: str) -> list[tuple[str, str]]:
        """Application and environment of each rollback or removal that was started in a stack."""
        return sorted(
            (application, environment)
            for (namespace, environment, application), promotions in self._promotions.items()
            if namespace == stack and any(each.spec.action is not Action.DEPLOY for each in promotions)
        )

    def last_setback(self, stack: str, application: str, environment: str) -> Outcome | None:
        """The release that was last rolled back or removed on request, unless another deployment has come since."""
        for outcome in reversed(self.of_application(stack, application, environment)):
            if outcome.state in (State.ROLLED_BACK, State.REMOVED, State.HANDED_OVER):
                return outcome
            was_deployed = outcome.promotion is not None and outcome.promotion.spec.action is Action.DEPLOY
            has_stayed = outcome.state is not State.BACKED_OUT or outcome.runs
            if has_stayed and (was_deployed or outcome.state is State.REPLACED):
                return None
        return None

    def of_promotion(self, promotion: Promotion) -> Outcome | None:
        """What became of what a promotion brought; None if it has brought nothing."""
        return self._of(self._target(promotion)).by_promotion.get(promotion.metadata.name)

    def undone_by(self, promotion: Promotion) -> tuple[Outcome, ...]:
        """What a rollback or a removal has taken back, each release once. The last one ran until then."""
        outcomes = self._of(self._target(promotion)).outcomes
        undone = (outcome for outcome in outcomes if outcome.is_taken_back and _is_same(outcome.ended_by, promotion))
        return tuple({outcome.release: outcome for outcome in undone}.values())

    def of_change(self, change: ChangeRequest) -> tuple[Outcome, ...]:
        """Of what was brought under a change, without rollbacks to what ran before it. The earliest first."""
        uids = {use.promotion_uid for use in change.status.used_by}
        used = (self._by_uid[uid] for uid in uids if uid in self._by_uid)
        own = (each for each in used if not self._reverts_own_change(each))
        return tuple(filter(None, map(self.of_promotion, sorted(in_start_order(own), key=_order))))

    def _target(self, promotion: Promotion) -> tuple[str, str, str]:
        stack = promotion.metadata.namespace
        release = self._releases.get((stack, promotion.spec.release_ref.name))
        application = release.spec.application if release else promotion.application
        return stack, promotion.spec.environment_ref.name, application

    def _replay(self, stack: str, name: str, application: str) -> tuple[Outcome, ...]:
        promotions, environment = (
            self._promotions.get((stack, name, application), []),
            self._environments.get((stack, name)),
        )
        tier = environment.spec.tier if environment is not None else None
        orphans = self._orphans.get((stack, name, application), {})
        replay = _Replay(stack, self._releases, orphans, tier)
        replaced_at = self._replaced_by_deleted(stack, name, promotions)
        steps = (step for each in in_start_order(promotions) for step in _steps(each))
        for step in sorted(steps, key=lambda step: step.order):
            replay.apply(step, replaced_at)
        if environment is not None:
            replay.compare_with(environment, application)
        replay.note_deleted_rollbacks(name)
        replay.add_remaining(orphans)
        return tuple(self._outcome(stay, stack, name, environment) for stay in replay.stays)

    def _replaced_by_deleted(self, stack: str, name: str, promotions: Sequence[Promotion]) -> dict[str, datetime]:
        """By release: when its passage says that it was replaced, if none of the promotions began then."""
        explained = {execution_start(each) for each in promotions}
        explained.update(filter(None, (each.restored.untracked_since for each in promotions if each.restored)))
        releases = filter(None, (self._releases.get((stack, each.spec.release_ref.name)) for each in promotions))
        return {
            release.metadata.name: passage.replaced_at
            for release in releases
            for passage in release.status.environments
            if passage.name == name and passage.replaced_at is not None and passage.replaced_at not in explained
        }

    def _outcome(self, stay: _Stay, stack: str, name: str, environment: Environment | None) -> Outcome:
        order = list(State)
        end = min(stay.places.values(), key=lambda each: (order.index(each.state), -each.at.timestamp()))
        listed = environment.clusters if environment is not None and end.state is State.RUNS else ()
        waves = stay.promotion.status.waves if stay.promotion is not None else ()
        there = stay.clusters_in(end.state)
        is_everywhere = _EVERYWHERE in there or set(there) >= {*(listed or (wave.cluster for wave in waves))}
        is_gone = end.state is not State.RUNS and not stay.clusters_in(State.RUNS)
        cause = end.promotion if end.state in (State.ROLLED_BACK, State.REMOVED, State.HANDED_OVER) else None
        is_automatic = cause is not None and self._is_automatic(cause)
        return Outcome(
            name,
            stay.release,
            _version(self._releases.get((stack, stay.release)), stay.release),
            end.state,
            end.at,
            promotion=stay.promotion,
            ended_by=end.promotion,
            successor=end.successor and _version(self._releases.get((stack, end.successor)), end.successor),
            by=cause.metadata.creator if cause is not None and not is_automatic else None,
            is_automatic=is_automatic,
            is_emergency=cause is not None and self.is_emergency(cause),
            reason="It failed its watch period" if is_automatic else self._reason(end),
            clusters=() if is_everywhere or is_gone else there,
            still_runs_in=() if end.state is State.RUNS else stay.clusters_in(State.RUNS),
            is_partial=stay.is_partial and end.state is State.RUNS,
            came_automatically=stay.promotion is not None and self._is_automatic(stay.promotion),
        )

    def _is_automatic(self, rollback: Promotion) -> bool:
        return (rollback.metadata.namespace, rollback.metadata.name) in self._automatic

    def _reverts_own_change(self, promotion: Promotion) -> bool:
        """Whether it is a rollback under the change of the deployment that it undoes."""
        status = promotion.status
        if not promotion.rolls_back or status.change is None:
            return False
        if status.authorization is not None:
            return bool(status.authorization.back_out)
        peers = self._promotions[self._target(promotion)]
        return any(each.spec.action is Action.DEPLOY and each.status.change == status.change for each in peers)

    def _own_change(self, promotion: Promotion) -> ChangeRequest | None:
        namespace, _, name = (promotion.status.change or "").rpartition("/")
        change = self._changes.get((namespace or promotion.metadata.namespace, name))
        return None if self._reverts_own_change(promotion) else change

    def is_emergency(self, promotion: Promotion) -> bool:
        """Whether a rollback or a removal had an emergency change of its own."""
        authorization = promotion.status.authorization
        if authorization is not None:
            return authorization.change_type is ChangeType.EMERGENCY and not authorization.back_out
        change = self._own_change(promotion)
        return change is not None and change.spec.type is ChangeType.EMERGENCY

    def _reason(self, end: _Place) -> str | None:
        if end.promotion is None or end.state is State.REPLACED:
            return None
        if end.state is State.BACKED_OUT:
            return end.promotion.status.execution.failure if end.promotion.status.execution else None
        change = self._own_change(end.promotion)
        return end.promotion.spec.reason or (change.spec.reason if change is not None else None)


class _Known:
    """The outcomes of one application in one environment, the earliest first, and indexes of them."""

    def __init__(self, outcomes: tuple[Outcome, ...]) -> None:
        self.outcomes = outcomes
        self.by_promotion = {
            outcome.promotion.metadata.name: outcome for outcome in outcomes if outcome.promotion is not None
        }
        self.by_release = defaultdict[str, list[Outcome]](list)
        for outcome in outcomes:
            self.by_release[outcome.release].append(outcome)


def _version(release: Release | None, name: str) -> str:
    return release.spec.version if release is not None else name


def _left_at(passage: Passage) -> datetime:
    """Only a release that was verified has a ``replaced_at``."""
    return passage.replaced_at or passage.rolled_back_at or _NEVER


def _is_same(one: Promotion | None, other: Promotion) -> bool:
    return one is not None and one.metadata.name == other.metadata.name


def _order(promotion: Promotion, wave: WaveStatus | None = None) -> tuple[datetime, datetime]:
    """When a promotion began, or began in one cluster, and when it ended."""
    status = promotion.status
    started_at = (wave.started_at if wave else None) or (status.execution.started_at if status.execution else _NEVER)
    return started_at, status.finished_at or _NEVER


@dataclass(frozen=True, slots=True)
class _Step:
    """What a promotion did in one cluster."""

    promotion: Promotion
    cluster: str
    order: tuple[datetime, datetime]
    done_at: datetime | None = None
    """When it had deployed or removed everything there, unless it took that back."""
    is_backed_out: bool = False


def _remediation(promotion: Promotion) -> str | None:
    return promotion.status.execution.remediation if promotion.status.execution else None


def _steps(promotion: Promotion) -> Iterator[_Step]:
    status, remediation = promotion.status, _remediation(promotion)
    if promotion.spec.action is Action.REMOVE:
        done_at = status.finished_at if status.phase is Phase.SUCCEEDED else None
    else:
        done_at = status.deployed_at
    if not status.waves and remediation != "None":
        is_backed_out = status.finished_at is not None and not has_left_changes(promotion)
        yield _Step(promotion, _EVERYWHERE, _order(promotion), None if is_backed_out else done_at, is_backed_out)
    for wave in status.waves:
        order = _order(promotion, wave)
        if wave.state in ("Deployed", "Unchanged"):
            yield _Step(promotion, wave.cluster, order, wave.deployed_at or order[0])
        elif wave.state in ("Deploying", "Failed"):
            yield _Step(promotion, wave.cluster, order, done_at)
        elif wave.state == "RolledBack" and remediation != "None":
            yield _Step(promotion, wave.cluster, order, is_backed_out=True)


@dataclass(frozen=True, slots=True)
class _Place:
    """The state of a deployment in one cluster, since when, and which promotion has ended it."""

    state: State
    at: datetime
    promotion: Promotion | None = None
    successor: str | None = None


@dataclass(slots=True)
class _Stay:
    """One deployment, by cluster."""

    release: str
    promotion: Promotion | None
    places: dict[str, _Place] = field(default_factory=dict)
    is_partial: bool = False

    @property
    def is_unverified(self) -> bool:
        status = self.promotion.status if self.promotion is not None else None
        return status is not None and status.verified_at is None and not any(wave.verified_at for wave in status.waves)

    @property
    def known_since(self) -> datetime:
        """When its promotion began. Without one, the first time that is known of it."""
        return _order(self.promotion)[0] if self.promotion else min(each.at for each in self.places.values())

    def clusters_in(self, state: State) -> tuple[str, ...]:
        return tuple(cluster for cluster, place in self.places.items() if place.state is state)


class _Replay:
    """Follows the promotions of one application to one environment, in the order in which they changed it."""

    def __init__(
        self, stack: str, releases: dict[tuple[str, str], Release], orphans: dict[str, Passage], tier: Tier | None
    ) -> None:
        """``orphans`` are, by release, the passages here whose promotions were deleted."""
        self._stack, self._releases, self._tier = stack, releases, tier
        self._orphans = {
            passage.replaced_at: (_Stay(release, None), passage.deployed_at) for release, passage in orphans.items()
        }
        self.stays: list[_Stay] = []
        self._by_promotion: dict[str, _Stay] = {}
        self._running: list[tuple[_Stay, str]] = []

    def apply(self, step: _Step, replaced_at: Mapping[str, datetime]) -> None:
        """``replaced_at`` says, by release, when a promotion that is gone has replaced it."""
        promotion, release = step.promotion, step.promotion.spec.release_ref.name
        self._add_orphan_before(step, replaced_at)
        self._end_replaced(step, replaced_at)
        if promotion.spec.action is Action.REMOVE:
            if step.done_at is not None:
                removed = State.HANDED_OVER if promotion.spec.hands_over else State.REMOVED
                state = State.ROLLED_BACK if promotion.rolls_back else removed
                self._end(self._in(step.cluster), _Place(state, step.done_at, promotion))
        elif step.done_at is not None and not _has_left_others(promotion, step):
            if promotion.spec.action is Action.ROLLBACK:
                self._roll_back(step, _Place(State.ROLLED_BACK, step.done_at, promotion, release))
            self._end(self._in(step.cluster), _Place(State.REPLACED, step.done_at, promotion, release))
            self._arrive(self._stay_of(promotion), step.cluster, step.done_at)
        elif promotion.status.finished_at is not None:
            self._after_failure(step, promotion.status.finished_at)

    def _end_replaced(self, step: _Step, replaced_at: Mapping[str, datetime]) -> None:
        """End what was replaced before the step, without naming a successor."""
        for stay, cluster in self._in(step.cluster):
            at = replaced_at.get(stay.release)
            if at is not None and stay.places[cluster].at <= at < step.order[0]:
                self._end([(stay, cluster)], _Place(State.REPLACED, at))

    def _add_orphan_before(self, step: _Step, replaced_at: Mapping[str, datetime]) -> None:
        """What ran until this promotion began, if only the passage of its release still says so."""
        execution = step.promotion.status.execution
        if execution is None or execution.started_at not in self._orphans:
            return
        orphan, deployed_at = self._orphans[execution.started_at]
        if any(stay.release == orphan.release for stay, _ in self._in(step.cluster)):
            return
        # Whole releases between them may be gone, too. So it only counts as the successor of what it has rolled back.
        replaced = {name: at for name, at in replaced_at.items() if not self._is_higher(name, orphan.release)}
        self._end_replaced(step, replaced)
        if not orphan.places:
            self.stays.append(orphan)
        for stay, cluster in self._in(step.cluster):
            self._end_by_deleted(stay, cluster, orphan.release, deployed_at)
        self._arrive(orphan, step.cluster, deployed_at)

    def _roll_back(self, step: _Step, end: _Place) -> None:
        """A rollback undoes what runs, and the higher versions that came since the release to which it returns."""
        release = step.promotion.spec.release_ref.name
        self._end([(stay, cluster) for stay, cluster in self._in(step.cluster) if stay.release != release], end)
        for stay in reversed(self.stays):
            clusters = [cluster for cluster in stay.clusters_in(State.REPLACED) if _overlap(cluster, step.cluster)]
            if stay.release == release and clusters:
                return
            if self._is_higher(stay.release, release):
                stay.places |= dict.fromkeys(clusters, end)

    def _is_higher(self, name: str, other_name: str) -> bool:
        one, other = self._releases.get((self._stack, name)), self._releases.get((self._stack, other_name))
        return (
            one is not None
            and other is not None
            and version_order(one.spec.version) > version_order(other.spec.version)
        )

    def _after_failure(self, step: _Step, at: datetime) -> None:
        """What runs is what the promotion found when it had failed, and had backed out if it could."""
        promotion = step.promotion
        left = dict.fromkeys(each.release for each in promotion.status.left or () if each.release)
        backed_out = _Place(State.BACKED_OUT, at, promotion)
        if step.is_backed_out:
            self._stay_of(promotion).places[step.cluster] = backed_out
        if not left:
            has_uninstalled = step.is_backed_out and _remediation(promotion) == "Uninstall"
            if has_uninstalled:
                self._end([each for each in self._in(step.cluster) if each[0].is_unverified], backed_out)
            return
        has_returned = promotion.spec.action is Action.ROLLBACK
        replaced = _Place(State.ROLLED_BACK if has_returned else State.REPLACED, at, promotion, next(iter(left)))
        gone = [(stay, cluster) for stay, cluster in self._in(step.cluster) if stay.release not in left]
        self._end(gone, backed_out if step.is_backed_out else replaced)
        self._keep_running(list(left), step, at)

    def _keep_running(self, left: Sequence[str], step: _Step, at: datetime) -> None:
        """Note that the releases which a failed promotion has ``left`` run, whole or in part."""
        promotion = step.promotion
        for name in left:
            stay = next((stay for stay, _ in self._in(step.cluster) if stay.release == name), None)
            if stay is None:
                is_own = name == promotion.spec.release_ref.name and not step.is_backed_out
                stay = self._stay_of(promotion) if is_own else self._new_stay(name, None)
                self._arrive(stay, step.cluster, at)
            stay.is_partial = len(left) > 1 or (stay.promotion is promotion and step.done_at is None)

    def compare_with(self, environment: Environment, application: str) -> None:
        """The environment knows what deleted promotions have left. It may be a moment behind the others."""
        targets = [each for each in environment.status.targets if each.application == application]
        is_unknown = any(each.application == application for each in environment.status.unknown_targets or ())
        for stay, cluster in list(self._running):
            shown = [each for each in targets if _overlap(cluster, cluster_of(each.namespace))]
            since = stay.places[cluster].at
            if any(stay.release in _releases_of(each) for each in shown):
                stay.is_partial |= any(each.state == PARTLY_REMOVED for each in shown)
            elif later := next((each for each in shown if self._came_after(each, since)), None):
                self._end_by_deleted(stay, cluster, later.release, later.deployed_at)
            elif is_unknown or _is_lost(stay.promotion, environment, cluster):
                self._end([(stay, cluster)], _Place(State.UNKNOWN, since))
        for target in targets:
            self._add_if_missing(target, cluster_of(target.namespace) if environment.clusters else _EVERYWHERE)

    def note_deleted_rollbacks(self, environment: str) -> None:
        """The passage of a release knows whether the deleted promotion that has replaced it was a rollback."""
        for name, stay in {each.release: each for each in self.stays}.items():
            release = self._releases.get((self._stack, name))
            passages = (each for each in release.status.environments if each.name == environment) if release else ()
            for passage in (each for each in passages if each.rolled_back_at is not None):
                unexplained = [each for each in stay.clusters_in(State.REPLACED) if not stay.places[each].promotion]
                stay.places |= dict.fromkeys(unexplained, _Place(State.ROLLED_BACK, _left_at(passage)))

    def add_remaining(self, orphans: Mapping[str, Passage]) -> None:
        """Add the deployments of which only a passage tells. One that nothing has followed may have been removed."""
        told = {
            stay.release
            for stay in self.stays
            if stay.release in orphans
            for place in stay.places.values()
            if place.state is State.RUNS or place.at >= orphans[stay.release].deployed_at
        }
        for release in sorted(orphans.keys() - told, key=lambda name: (_left_at(orphans[name]), name), reverse=True):
            passage = orphans[release]
            index = bisect_left(self.stays, _left_at(passage), key=lambda stay: stay.known_since)
            state = State.REPLACED if index < len(self.stays) else State.UNKNOWN
            end = _Place(State.ROLLED_BACK if passage.rolled_back_at else state, _left_at(passage))
            self.stays.insert(index, _Stay(release, None, {_EVERYWHERE: end}))

    def _came_after(self, target: TargetStatus, at: datetime) -> bool:
        """Whether the target was deployed after ``at``. If its promotion is gone, that was the last of its second."""
        is_orphaned = target.promotion not in self._by_promotion
        return target.deployed_at > at or (is_orphaned and target.deployed_at == at)

    def _add_if_missing(self, target: TargetStatus, cluster: str) -> None:
        """Add what the environment shows where no promotion has left anything, unless it was removed since."""
        places = (place for stay in self.stays for place in stay.places.values())
        was_removed = any(_has_removed(place, target) and not self._came_after(target, place.at) for place in places)
        if self._in(cluster) or was_removed:
            return
        for release in _releases_of(target):
            stay = self._new_stay(release, None)
            stay.is_partial = target.components is not None or target.state == PARTLY_REMOVED
            self._arrive(stay, cluster, target.deployed_at)

    def _end_by_deleted(self, stay: _Stay, cluster: str, successor: str, at: datetime) -> None:
        """A deleted promotion brought ``successor``. Only a hotfix under test is deployed over a higher version."""
        release = self._releases.get((self._stack, successor))
        is_hotfix = release is not None and release.spec.type is ReleaseType.HOTFIX
        is_new_hotfix = is_hotfix and not any(each.release == successor and each.places for each in self.stays)
        is_under_test = is_new_hotfix and self._tier is not Tier.PRODUCTION
        is_rollback = self._is_higher(stay.release, successor) and not is_under_test
        state = State.ROLLED_BACK if is_rollback else State.REPLACED
        self._end([(stay, cluster)], _Place(state, at, successor=successor))

    def _in(self, cluster: str) -> list[tuple[_Stay, str]]:
        return [(stay, own) for stay, own in self._running if _overlap(own, cluster)]

    def _end(self, running: Sequence[tuple[_Stay, str]], end: _Place) -> None:
        for stay, cluster in running:
            stay.places[cluster] = end
        self._running = [(stay, cluster) for stay, cluster in self._running if stay.places[cluster].state is State.RUNS]

    def _arrive(self, stay: _Stay, cluster: str, at: datetime) -> None:
        """Where an earlier deployment of the same release still runs, this one stands for it from now on."""
        for earlier, other in list(self._running):
            if earlier is not stay and earlier.release == stay.release:
                place = earlier.places[other]
                self._end([(earlier, other)], _Place(State.REPLACED, at, stay.promotion, stay.release))
                stay.places[other] = place
                self._running.append((stay, other))
        stay.places[cluster] = _Place(State.RUNS, at)
        self._running.append((stay, cluster))

    def _stay_of(self, promotion: Promotion) -> _Stay:
        name = promotion.metadata.name
        if name not in self._by_promotion:
            self._by_promotion[name] = self._new_stay(promotion.spec.release_ref.name, promotion)
        return self._by_promotion[name]

    def _new_stay(self, release: str, promotion: Promotion | None) -> _Stay:
        self.stays.append(_Stay(release, promotion))
        return self.stays[-1]


def _has_removed(end: _Place, target: TargetStatus) -> bool:
    """The rollback of a move removes only the new copy."""
    plan = end.promotion.status.plan if end.promotion is not None else None
    return end.state.is_removed or bool(plan and plan.removes and plan.namespace == target.namespace)


def _overlap(cluster: str, other: str) -> bool:
    return cluster == other or _EVERYWHERE in (cluster, other)


def _has_left_others(promotion: Promotion, step: _Step) -> bool:
    """Whether components of other releases run where the promotion ended, because its back-out failed halfway."""
    ended_there = all(wave.state == "Failed" for wave in promotion.status.waves if wave.cluster == step.cluster)
    return ended_there and any(each.release != promotion.spec.release_ref.name for each in promotion.status.left or ())


def _releases_of(target: TargetStatus) -> list[str]:
    return list(dict.fromkeys(each.release for each in target.components or (target,) if each.release))


def _is_lost(promotion: Promotion | None, environment: Environment, cluster: str) -> bool:
    """Whether nobody follows what a promotion deployed: after a restore, or in a former environment or cluster."""
    if cluster != _EVERYWHERE and not environment.deploys_to(cluster):
        return True
    if promotion is None:
        return False
    created_at = environment.metadata.creation_timestamp
    is_older = created_at is not None and _order(promotion)[0] < created_at
    return is_older or (promotion.restored is not None and promotion.restored.untracked_since is not None)
