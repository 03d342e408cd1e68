"""Replays the deployments of one target in their order, to find out what became of each.

For example, 1.1 is deployed, then 1.2, then a rollback to 1.1: now 1.2 counts as rolled back, and 1.1 runs again. A
"stay" is the time of one release in the target, from its arrival on, and a "copy" is a stay in one cluster. What a
deleted promotion did is "unseen", and is inferred from the statuses of the releases and of the environment. A "row" is
an entry of the environment's ``status.targets``.
"""

from collections import defaultdict
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from datetime import datetime
from typing import Final, NamedTuple

from lockflight.api.address import cluster_of
from lockflight.api.common import Tier
from lockflight.api.environment import Environment, TargetStatus
from lockflight.api.promotion import Action, Phase
from lockflight.api.release import DeploymentRecord, Release, ReleaseType
from lockflight.api.running import PARTLY_REMOVED
from lockflight.policy.history.deployment import Deployment
from lockflight.policy.history.outcome import Outcome, State
from lockflight.policy.promotions.progress import DONE_WAVE_STATES
from lockflight.policy.releases.versions import is_version, version_order

_EVERYWHERE: Final = ""
"""The cluster of a deployment to an environment that has only one, or of which no more is known."""
_PRECEDENCE: Final = {state: index for index, state in enumerate(State)}


class _Step(NamedTuple):
    """What a deployment did in one cluster."""

    deployment: Deployment
    cluster: str
    started_at: datetime
    done_at: datetime | None = None
    """When it had deployed or removed everything there, unless it took that back, even in part."""
    is_backed_out: bool = False


def _steps(each: Deployment) -> Iterator[_Step]:
    if each.removes_old_copy or each.summary is not None:
        # A summary tells neither when its deployment ended, nor what a failure has left.
        return
    if each.action is Action.REMOVE:
        done_at = each.finished_at if each.phase is Phase.SUCCEEDED else None
    else:
        done_at = each.deployed_at if all(part.release == each.release for part in each.left) else None
    if not each.waves and each.remediation != "None":
        yield _Step(each, _EVERYWHERE, each.started_at, None if each.is_undone else done_at, each.is_undone)
    for wave in each.waves:
        started_at = wave.started_at or each.started_at
        if wave.state in DONE_WAVE_STATES:
            yield _Step(each, wave.cluster, started_at, wave.deployed_at or started_at)
        elif wave.state in ("Deploying", "Failed"):
            yield _Step(each, wave.cluster, started_at, done_at)
        elif wave.state == "RolledBack" and each.remediation != "None":
            yield _Step(each, wave.cluster, started_at, is_backed_out=True)


class _Since(NamedTuple):
    """The state of a release in one cluster, since when, what has caused that, and which version came next."""

    state: State
    at: datetime
    cause: Deployment | None = None
    successor: str | None = None


@dataclass(slots=True, eq=False)
class _Stay:
    """A release from its arrival on. It has no ``deployment`` if a back-out has brought it, or only a status tells."""

    release: str
    version: str
    deployment: Deployment | None = None
    clusters: dict[str, _Since] = field(default_factory=dict)
    is_partial: bool = False

    def clusters_in(self, state: State) -> tuple[str, ...]:
        return tuple(cluster for cluster, since in self.clusters.items() if since.state is state)


type _Copies = Sequence[tuple[_Stay, str]]
"""Stays, each with one of its clusters."""


class Replay:
    """Keeps what runs in each cluster while it goes through the deployments."""

    def __init__(
        self,
        releases: Mapping[str, Release],
        deployment_records: Mapping[str, DeploymentRecord],
        environment: Environment | None,
    ) -> None:
        """``deployment_records`` are those for this environment, by release."""
        self._releases, self._deployment_records, self._environment = releases, deployment_records, environment
        self._stays: list[_Stay] = []
        self._stay_by_uid: dict[str, _Stay] = {}
        self._running: list[tuple[_Stay, str]] = []
        self._started_at = defaultdict[datetime, list[Deployment]](list)
        """The promotions that have started in each second."""

    def play(self, deployments: Sequence[Deployment], name: str, application: str) -> tuple[Outcome, ...]:
        """The outcome of each release that has come to the environment with this ``name``, the earliest first."""
        for each in (each for each in deployments if each.deployment_record is None):
            self._started_at[each.started_at].append(each)
        for step in sorted((step for each in deployments for step in _steps(each)), key=lambda step: step.started_at):
            if step.deployment.deployment_record is not None:
                self._apply_deleted(step.deployment, step.deployment.deployment_record)
            else:
                self._apply(step)
        self._compare_with_statuses(deployments, application)
        return tuple(self._outcome(stay, name) for stay in self._stays)

    # What promotions have done.

    def _apply(self, step: _Step) -> None:
        deployment, cluster, done_at = step.deployment, step.cluster, step.done_at
        for stay, own in self._in(cluster):
            if (left_at := self._left_unseen(stay, own)) and left_at < step.started_at:
                self._end_unseen(stay, own, State.REPLACED, left_at)
        if done_at is None:
            if deployment.finished_at is not None and deployment.action is not Action.REMOVE:
                self._after_failure(step, deployment.finished_at)
        elif deployment.action is Action.REMOVE:
            self._end(self._in(cluster), _Since(State.after(deployment), done_at, deployment))
        else:
            stay = self._stay_of(deployment)
            if deployment.action is Action.ROLLBACK:
                self._roll_back(stay, cluster, _Since(State.ROLLED_BACK, done_at, deployment, stay.version))
            self._end(self._in(cluster), _Since(State.REPLACED, done_at, deployment, stay.version))
            self._arrive(stay, cluster, done_at)

    def _roll_back(self, to: _Stay, cluster: str, end: _Since) -> None:
        """A rollback undoes what runs, and the higher versions that came since the release to which it returns."""
        self._end([(stay, own) for stay, own in self._in(cluster) if stay.release != to.release], end)
        for stay in reversed(self._stays):
            replaced = [own for own in stay.clusters_in(State.REPLACED) if _overlap(own, cluster)]
            if stay.release == to.release and replaced:
                return
            if _is_higher(stay.version, to.version):
                # Without its own promotion and the next one, nothing tells whether it was replaced or removed.
                stay.clusters |= {own: end for own in replaced if stay.clusters[own].cause or not _is_deleted(stay)}

    def _after_failure(self, step: _Step, at: datetime) -> None:
        """Update what runs after a failed deployment, from the components that it found running (``left``)."""
        failed, cluster = step.deployment, step.cluster
        left = {each.release: each.version for each in failed.left if each.release}
        backed_out = _Since(State.BACKED_OUT, at, failed)
        if step.is_backed_out:
            self._stay_of(failed).clusters[cluster] = backed_out
        if not left:
            if step.is_backed_out and failed.remediation == "Uninstall":
                self._end([(stay, own) for stay, own in self._in(cluster) if _is_unverified(stay)], backed_out)
            return
        end = backed_out if step.is_backed_out else _Since(State.after(failed), at, failed, next(iter(left.values())))
        self._end([(stay, own) for stay, own in self._in(cluster) if stay.release not in left], end)
        for release, version in left.items():
            stay = next((stay for stay, _ in self._in(cluster) if stay.release == release), None)
            if stay is None:
                is_own = release == failed.release and not step.is_backed_out
                stay = self._stay_of(failed) if is_own else self._new_stay(release, version)
                self._arrive(stay, cluster, at)
            stay.is_partial = len(left) > 1 or stay.deployment is failed

    # What deleted promotions have done, according to the statuses of releases and of the environment.

    def _apply_deleted(self, deployment: Deployment, deployment_record: DeploymentRecord) -> None:
        if deployment_record.running_since or deployment_record.replaced_at:
            stay = _Stay(deployment.release, deployment.version, deployment)
            self._replace_unseen(
                self._running, stay, deployment_record.deployed_at, is_last=deployment_record.replaced_at is None
            )
            self._stays.append(stay)
            self._arrive(stay, _EVERYWHERE, deployment_record.deployed_at)
        elif deployment_record.rolled_back_at is not None:
            # It was never verified, so nothing tells whether it has replaced anything.
            stay = self._new_stay(deployment.release, deployment.version)
            stay.clusters[_EVERYWHERE] = _Since(State.ROLLED_BACK, deployment_record.rolled_back_at)

    def _compare_with_statuses(self, deployments: Sequence[Deployment], application: str) -> None:
        """Correct the result of the replay by what the environment's status shows to run in the end.

        Deleted promotions may have changed the target unseen. But the status may also be a moment behind the
        promotions, so a release that it does not show only ends if something else bears that out.
        """
        environment = self._environment
        rows = [each for each in environment.status.targets if each.application == application] if environment else []
        if {row.promotion_uid for row in rows} & {each.uid for each in deployments if each.is_undone}:
            # The environment's status still shows a deployment that has backed out, so it is out of date.
            return
        names = {each.promotion.metadata.name for each in deployments if each.promotion}

        def came_after(row: TargetStatus, at: datetime) -> bool:
            """Whether the row's deployment came after ``at``. A deleted promotion counts as last in its second."""
            return row.deployed_at > at or (row.deployed_at == at and row.promotion not in names)

        for stay, cluster in list(self._running):
            since = stay.clusters[cluster].at
            shown = [row for row in rows if _overlap(cluster, cluster_of(row.namespace))]
            # Replay and status agree that the release runs, but only the status may know that just a part does.
            if any(stay.release in _versions_in(row) for row in shown):
                is_mixed = _is_deleted(stay) and any(len(_versions_in(row)) > 1 for row in shown)
                stay.is_partial |= is_mixed or any(row.state == PARTLY_REMOVED for row in shown)
                if _is_deleted(stay) and environment is not None and environment.clusters:
                    self._limit_to_shown(stay, shown)
            # The status shows a later release, whose promotion was deleted.
            elif later := next((row for row in shown if came_after(row, since)), None):
                successor = _Stay(later.release, later.version)
                self._replace_unseen([(stay, cluster)], successor, later.deployed_at, is_last=True)
            elif left_at := self._left_unseen(stay, cluster):
                self._end_unseen(stay, cluster, State.UNKNOWN, left_at)
            elif _is_lost(stay, environment, application, cluster):
                self._end([(stay, cluster)], _Since(State.UNKNOWN, since))
        for row in rows:
            ends = (end for stay in self._stays for end in stay.clusters.values())
            # A row that a removal has made out of date must not bring its release back.
            if not any(_has_removed(end, row) and not came_after(row, end.at) for end in ends):
                self._add_shown(row, cluster_of(row.namespace) if environment and environment.clusters else _EVERYWHERE)

    def _limit_to_shown(self, stay: _Stay, rows: Sequence[TargetStatus]) -> None:
        """A deleted promotion does not tell its clusters, so its release runs only where the environment shows it."""
        clusters = [cluster_of(row.namespace) for row in rows if stay.release in _versions_in(row)]
        if len(clusters) < len(rows) and (stay, _EVERYWHERE) in self._running:
            self._running.remove((stay, _EVERYWHERE))
            self._running += ((stay, each) for each in clusters)
            stay.clusters |= dict.fromkeys(clusters, stay.clusters.pop(_EVERYWHERE))

    def _add_shown(self, row: TargetStatus, cluster: str) -> None:
        """Add what the environment shows where no promotion has left anything."""
        running = [stay for stay, _ in self._in(cluster)]
        for release, version in _versions_in(row).items():
            if all(_is_deleted(stay) and stay.release != release for stay in running):
                stay = self._new_stay(release, version)
                stay.is_partial = row.components is not None or row.state == PARTLY_REMOVED
                self._arrive(stay, cluster, row.deployed_at)

    def _left_unseen(self, stay: _Stay, cluster: str) -> datetime | None:
        """Return when the release was replaced, according to its deployment record, if no known promotion did that."""
        deployment_record, own = self._deployment_records.get(stay.release), stay.deployment
        if deployment_record is None or (at := deployment_record.replaced_at) is None:
            return None
        if at < stay.clusters[cluster].at or (own is not None and at == own.untracked_since):
            return None
        # The deployment that brought the release cannot have replaced it, even if both happened in one second.
        others = [
            each for each in self._started_at.get(at, ()) if each is not own or deployment_record.deployed_at < at
        ]
        return None if others else at

    def _replace_unseen(self, copies: _Copies, successor: _Stay, at: datetime, *, is_last: bool) -> None:
        """End the ``copies`` that ran when a deleted promotion brought ``successor``.

        Releases between the two may have been deleted as well. So the successor's version is only noted if it is the
        same release, or has not been replaced itself (``is_last``).
        """
        for stay, cluster in list(copies):
            is_named = is_last or stay.release == successor.release
            left_at = at if is_named else min(at, self._left_unseen(stay, cluster) or at)
            version = successor.version if is_named else None
            if _is_higher(stay.version, successor.version) and not self._is_under_test(successor.release):
                self._end([(stay, cluster)], _Since(State.ROLLED_BACK, left_at, successor=version))
            else:
                self._end_unseen(stay, cluster, State.REPLACED, left_at, version)

    def _end_unseen(self, stay: _Stay, cluster: str, state: State, at: datetime, successor: str | None = None) -> None:
        """End a stay whose successor's promotion is deleted. Its deployment record tells if that was a rollback."""
        deployment_record = self._deployment_records.get(stay.release)
        if (
            deployment_record is not None
            and deployment_record.rolled_back_at
            and deployment_record.deployed_at <= at
            and successor != stay.version
        ):
            state, at, successor = (
                State.ROLLED_BACK,
                deployment_record.replaced_at or deployment_record.rolled_back_at,
                None,
            )
        self._end([(stay, cluster)], _Since(state, at, successor=successor))

    def _is_under_test(self, name: str) -> bool:
        """Whether the release may replace a higher version without a rollback, as a new hotfix below production may."""
        if self._environment is not None and self._environment.spec.tier is Tier.PRODUCTION:
            return False
        release, deployment_record = self._releases.get(name), self._deployment_records.get(name)
        is_hotfix = release is not None and release.spec.type is ReleaseType.HOTFIX
        is_new = all(each.release != name for each in self._stays)
        return is_new and (is_hotfix or (deployment_record is not None and deployment_record.displaced is not None))

    # What runs.

    def _in(self, cluster: str) -> _Copies:
        return [(stay, own) for stay, own in self._running if _overlap(own, cluster)]

    def _end(self, copies: _Copies, end: _Since) -> None:
        for stay, cluster in copies:
            stay.clusters[cluster] = end
        self._running = [(stay, own) for stay, own in self._running if stay.clusters[own].state is State.RUNS]

    def _arrive(self, stay: _Stay, cluster: str, at: datetime) -> None:
        """Where an earlier deployment of the same release still runs, this one stands for it from now on."""
        for earlier, other in list(self._running):
            if earlier is not stay and earlier.release == stay.release:
                stay.clusters[other] = earlier.clusters[other]
                self._end([(earlier, other)], _Since(State.REPLACED, at, stay.deployment, stay.version))
                self._running.append((stay, other))
        stay.clusters[cluster] = _Since(State.RUNS, at)
        self._running.append((stay, cluster))

    def _stay_of(self, deployment: Deployment) -> _Stay:
        if deployment.uid not in self._stay_by_uid:
            self._stay_by_uid[deployment.uid] = self._new_stay(deployment.release, deployment.version, deployment)
        return self._stay_by_uid[deployment.uid]

    def _new_stay(self, release: str, version: str, deployment: Deployment | None = None) -> _Stay:
        self._stays.append(_Stay(release, version or release, deployment))
        return self._stays[-1]

    def _outcome(self, stay: _Stay, environment: str) -> Outcome:
        end = min(stay.clusters.values(), key=lambda each: (_PRECEDENCE[each.state], -each.at.timestamp()))
        runs, there, running = end.state is State.RUNS, stay.clusters_in(end.state), stay.clusters_in(State.RUNS)
        listed = self._environment.clusters if self._environment is not None and runs else ()
        waves = stay.deployment.waves if stay.deployment is not None else ()
        is_everywhere = _EVERYWHERE in there or set(there) >= {*(listed or (wave.cluster for wave in waves))}
        return Outcome(
            environment,
            stay.release,
            stay.version,
            end.state,
            end.at,
            deployment=stay.deployment,
            cause=end.cause,
            successor=end.successor,
            clusters=there if running and not is_everywhere else (),
            still_runs_in=() if runs else running,
            is_partial=stay.is_partial and runs,
        )


def _overlap(cluster: str, other: str) -> bool:
    return cluster == other or _EVERYWHERE in (cluster, other)


def _is_higher(version: str, other: str) -> bool:
    return is_version(version) and is_version(other) and version_order(version) > version_order(other)


def _is_deleted(stay: _Stay) -> bool:
    """Whether the stay's promotion was deleted, so that only the release's deployment record tells of it."""
    return stay.deployment is not None and stay.deployment.deployment_record is not None


def _is_unverified(stay: _Stay) -> bool:
    own = stay.deployment
    return own is not None and own.verified_at is None and not any(wave.verified_at for wave in own.waves)


def _versions_in(row: TargetStatus) -> Mapping[str, str]:
    """Return the version of each release that the row shows."""
    return {each.release: each.version for each in row.components or (row,) if each.release}


def _has_removed(end: _Since, row: TargetStatus) -> bool:
    """Whether ``end`` has removed what the row shows. The rollback of a move removes only the new copy."""
    plan = end.cause.promotion.status.plan if end.cause and end.cause.promotion else None
    return end.state.is_removed or bool(plan and plan.removes and plan.namespace == row.namespace)


def _is_lost(stay: _Stay, environment: Environment | None, application: str, cluster: str) -> bool:
    """Whether a release that the environment does not show is no longer tracked, as after a restore."""
    own = stay.deployment
    if own is not None and own.untracked_since is not None:
        return True
    if environment is None:
        return False
    created_at = environment.metadata.creation_timestamp
    return (
        _is_deleted(stay)
        or any(each.application == application for each in environment.status.unknown_targets or ())
        or (cluster != _EVERYWHERE and not environment.deploys_to(cluster))
        or (own is not None and created_at is not None and own.started_at < created_at)
    )
