"""Handles an environment with several clusters, to which one promotion deploys one after the other ("waves").

Between two clusters, the promotion waits as it did before the first one, and the same gates decide about each start. If
one cluster fails, only that one is backed out, because the others were verified. What was deployed carries the digest
of all plans, so another promotion of the release sees where nothing is left to do. External steps are not supported,
because their results would not say for which cluster they are. An "address" is a namespace with its cluster.
"""

from collections import defaultdict
from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass, replace
from datetime import datetime, timedelta

from lockflight.api import reasons
from lockflight.api.address import address_of, cluster_of, namespace_in
from lockflight.api.analysis import AnalysisState, WatchStatus
from lockflight.api.common import LONG_AGO, grouped, parse_duration
from lockflight.api.environment import Environment, HelmRevision, RemovedTarget, TargetStatus
from lockflight.api.promotion import Action, Phase, Promotion, PromotionStatus, WaveStatus
from lockflight.api.release import Release
from lockflight.policy.common.digests import canonical_digest
from lockflight.policy.common.request import Request
from lockflight.policy.history.helm import target_history
from lockflight.policy.history.revisions import rollback_targets
from lockflight.policy.history.running_revisions import revisions_from_status, settled_revision
from lockflight.policy.history.targets import target_statuses
from lockflight.policy.plans.comparison import compare_objects, parts_to_apply
from lockflight.policy.plans.model import Plan, PlanProblem, Revision, short_digest
from lockflight.policy.promotions.analysis.watch import is_watching
from lockflight.policy.promotions.gate_input import PartialInput, TargetPromotions, with_observed
from lockflight.policy.promotions.progress import DONE_WAVE_STATES, clusters_with_release, execution_start, start_order
from lockflight.policy.targets.clusters.outage import CLUSTER_PROBLEMS
from lockflight.policy.targets.drift.manifest_comparison import Drift

# Promotions and targets, as they concern one cluster


def current_cluster(promotion: Promotion | Request) -> str:
    """The cluster that the components, the verification, and the plan in the status are about."""
    status = promotion.status
    left = [wave.cluster for wave in status.waves if wave.state not in DONE_WAVE_STATES]
    deployed = [wave.cluster for wave in status.waves if wave.state == "Deployed"]
    if left or deployed:
        return left[0] if left else deployed[-1]
    return cluster_of(status.plan.namespace) if status.plan else ""


def promotion_in(environment: Environment, promotion: Promotion, unverified: Sequence[Promotion] = ()) -> Promotion:
    """The promotion with what it did in the cluster that is selected in ``environment``."""
    has_clusters = promotion.status.waves or environment.clusters
    return _in_cluster(environment.cluster, promotion, unverified) if has_clusters else promotion


def _in_cluster(cluster: str, promotion: Promotion, unverified: Sequence[Promotion]) -> Promotion:
    """Return the promotion as if it had only this cluster, with the phase, times, and components of that wave.

    ``unverified`` is what ``_unverified_by_others`` finds among the promotions into the same environment.
    """
    status, plan = promotion.status, promotion.status.plan
    if plan is None:
        return promotion
    wave = next((w for w in status.waves if w.cluster == cluster), None)
    execution = status.execution
    if current_cluster(promotion) == cluster:
        if wave is None:
            return promotion
        if execution is not None and wave.started_at is not None:
            execution = execution.with_fields(started_at=wave.started_at)
        # The promotion failed, because earlier clusters keep the release. In this cluster, it was rolled back.
        rolled_back = status.phase is Phase.FAILED and wave.state == "RolledBack"
        phase = Phase.ROLLED_BACK if rolled_back else status.phase
        return promotion.with_fields(status=status.with_fields(phase=phase, execution=execution))
    if wave is None or wave.state != "Deployed":
        untouched = {"components": (), "deployed_at": None, "verified_at": None, "left": None}
        return promotion.with_fields(status=status.with_fields(**untouched))
    deployed = status.with_fields(
        phase=Phase.SUCCEEDED,
        plan=wave.plan or plan.with_fields(namespace=address_of(cluster, namespace_in(plan.namespace))),
        execution=execution.with_fields(started_at=wave.started_at, remediation=None) if execution else None,
        components=wave.components,
        verification=wave.verification,
        deployed_at=wave.deployed_at,
        verified_at=wave.verified_at,
        finished_at=wave.verified_at,
        left=None,
    )
    is_judged_later = any(_continues(each, promotion, cluster) for each in unverified)
    if _unverified_by_others([promotion]) or (is_judged_later and status.verified_at is None):
        # Others were asked to judge the release in all clusters, so this one shares the fate of the last.
        held = execution.with_fields(started_at=wave.started_at) if execution else None
        deployed = deployed.with_fields(
            phase=status.phase, execution=held, verified_at=None, finished_at=status.finished_at
        )
    return promotion.with_fields(status=deployed)


def _unverified_by_others(promotions: Iterable[Promotion]) -> list[Promotion]:
    """The promotions to several clusters whose external verifications have begun, but have not passed."""
    unverified = (each for each in promotions if each.status.waves and each.status.verified_at is None)
    return [each for each in unverified if any(row.role and row.started_at for row in each.status.verification)]


def _continues(retry: Promotion, promotion: Promotion, cluster: str) -> bool:
    """Whether ``retry`` has skipped the cluster because ``promotion`` had deployed its release there."""
    has_skipped = any(wave.cluster == cluster and wave.state == "Unchanged" for wave in retry.status.waves)
    is_later = start_order(retry) > start_order(promotion)
    return has_skipped and is_later and retry.spec.release_ref.name == promotion.spec.release_ref.name


def promotions_in(environment: Environment, promotions: Sequence[Promotion]) -> Sequence[Promotion]:
    """All promotions with what they did in the selected cluster; the same object if there was never more than one."""
    if not environment.clusters and not any(p.status.waves for p in promotions):
        return promotions
    unverified = _unverified_by_others(promotions)
    return tuple(promotion_in(environment, p, unverified) for p in promotions)


def promotions_at(address: str, promotions: Iterable[Promotion]) -> tuple[Promotion, ...]:
    """The promotions into one namespace, with what they did there. Helm counts revisions in each one separately."""
    given = tuple(promotions)
    cluster, unverified = cluster_of(address), _unverified_by_others(given)
    there = (_in_cluster(cluster, each, unverified) if each.status.waves else each for each in given)
    return tuple(each for each in there if each.status.plan is None or each.status.plan.namespace == address)


def _by_address(promotions: Iterable[Promotion]) -> Mapping[str, Sequence[Promotion]]:
    found = defaultdict[str, list[Promotion]](list)
    for promotion in promotions:
        if (plan := promotion.status.plan) is not None:
            addresses = (address_of(wave.cluster, namespace_in(plan.namespace)) for wave in promotion.status.waves)
            for address in {plan.namespace, *addresses}:
                found[address].append(promotion)
    return {address: promotions_at(address, concerned) for address, concerned in found.items()}


_Statuses = Callable[[str, Sequence[TargetStatus], Sequence[Promotion], Mapping[str, Release]], Sequence[TargetStatus]]
"""``target_statuses`` at an address. A caller can remember the results."""


def _anew(
    _address: str, shown: Sequence[TargetStatus], promotions: Sequence[Promotion], releases: Mapping[str, Release]
) -> Sequence[TargetStatus]:
    return target_statuses(shown, promotions, releases)


def environment_targets(
    environment: Environment,
    promotions: Sequence[Promotion],
    releases: Mapping[str, Release],
    statuses: _Statuses = _anew,
) -> tuple[TargetStatus, ...]:
    """What runs in the environment: one row for each application and cluster."""
    return targets_and_copies(environment, promotions, releases, statuses)[0]


def targets_and_copies(
    environment: Environment,
    promotions: Sequence[Promotion],
    releases: Mapping[str, Release],
    statuses: _Statuses = _anew,
) -> tuple[tuple[TargetStatus, ...], tuple[TargetStatus, ...]]:
    """What runs in the environment, and what is left behind: an application runs where it was deployed last."""
    rows, removals = (
        _installed(environment, promotions, releases, statuses),
        last_removals(environment.status.removed_targets or (), promotions),
    )
    # One promotion reaches its clusters one after the other, which makes none of them the newer place.
    arrived_at = {row.promotion_uid: row.deployed_at for row in sorted(rows, key=lambda row: row.deployed_at)}
    targets: list[TargetStatus] = []
    for selected in environment.by_cluster():
        here = sorted(
            filter(selected.concerns, rows),
            key=lambda row: (
                not row.is_failed_installation,
                arrived_at[row.promotion_uid],
                not environment.has_moved(row),
            ),
        )
        for application, row in sorted({row.application: row for row in here}.items()):
            removal = removals.get((application, selected.target_namespace(application)))
            # Removing an application does not put an old copy back into service. Rolling back its move does.
            is_retired = removal is not None and not removal.rollback and removal.removed_at >= row.deployed_at
            if not is_retired or not environment.has_moved(row):
                targets.append(row)
    places = {(row.application, row.namespace) for row in targets}
    return tuple(targets), tuple(row for row in rows if (row.application, row.namespace) not in places)


def _installed(
    environment: Environment, promotions: Sequence[Promotion], releases: Mapping[str, Release], statuses: _Statuses
) -> list[TargetStatus]:
    """One row for each application and namespace.

    A failed installation is only listed in a move, where a removal would otherwise find nothing but the old copy.
    """
    existing = {promotion.metadata.uid for promotion in promotions}
    # Without the promotion that removed an application, the one that deployed it would look like the last.
    removed_at = {
        (each.application, each.namespace): each.removed_at
        for each in environment.status.removed_targets or ()
        if each.promotion_uid not in existing
    }
    shown, into = grouped(environment.installed, lambda row: row.namespace), _by_address(promotions)
    rows = [
        row
        for address in sorted({*shown, *into})
        for row in statuses(address, shown[address], into.get(address, ()), releases)
        if row.deployed_at > removed_at.get((row.application, row.namespace), LONG_AGO)
    ]
    moving = {row.application for row in environment.installed if row.is_failed_installation}
    moving |= {row.application for row in rows if not row.is_failed_installation and environment.has_moved(row)}
    return [row for row in rows if not row.is_failed_installation or row.application in moving]


def removed_targets(
    environment: Environment, promotions: Sequence[Promotion], running: Iterable[TargetStatus]
) -> tuple[RemovedTarget, ...]:
    """The handovers, and the other removals while a promotion or a copy of the application still exists."""
    removals, rows = last_removals(environment.status.removed_targets or (), promotions), tuple(running)
    for target in rows:
        removals.pop((target.application, target.namespace), None)
    if not removals:
        return ()
    deployed = {each.application for each in promotions if each.spec.action is not Action.REMOVE}
    deployed |= {row.application for row in rows if environment.has_moved(row)}
    current = (_without_taken(each, rows, promotions) if each.kept_running else each for each in removals.values())
    needed = (each for each in current if each.kept_running or each.application in deployed)
    return tuple(sorted(needed, key=lambda each: each.removed_at))


def _without_taken(
    handover: RemovedTarget, running: Iterable[TargetStatus], promotions: Iterable[Promotion]
) -> RemovedTarget:
    """The handover without the Helm releases that were verified or uninstalled under another name since."""
    later = (row for row in running if row.namespace == handover.namespace and row.deployed_at >= handover.removed_at)
    taken = {each.helm_release for row in later if row.verified_at for each in row.revisions}
    removals = (each for each in promotions if each.spec.action is Action.REMOVE)
    for removal in promotions_at(handover.namespace, removals):
        if execution_start(removal) >= handover.removed_at:
            taken |= {each.helm_release for each in removal.status.components if each.state == "Removed"}
    kept = tuple(each for each in handover.kept_running or () if each.helm_release not in taken)
    return handover.with_fields(kept_running=kept or None, writers=handover.writers if kept else None)


def last_removals(
    shown: Iterable[RemovedTarget], promotions: Iterable[Promotion]
) -> dict[tuple[str, str], RemovedTarget]:
    """The last removal of each application from each namespace. ``shown`` are those in the status."""
    removals = {(each.application, each.namespace): each for each in shown}
    for there in _by_address(each for each in promotions if each.spec.action is Action.REMOVE).values():
        for removal in filter(None, map(_removal, sorted(there, key=start_order))):
            known = removals.get(place := (removal.application, removal.namespace))
            if known is None or (
                known.promotion_uid != removal.promotion_uid and known.removed_at <= removal.removed_at
            ):
                removals[place] = removal
    return removals


def _removal(promotion: Promotion) -> RemovedTarget | None:
    status = promotion.status
    has_removed = promotion.spec.action is Action.REMOVE and status.phase is Phase.SUCCEEDED
    if not has_removed or status.plan is None or status.execution is None:
        return None
    kept = tuple(HelmRevision(helm_release=c.helm_release, revision=c.previous_revision) for c in status.components)
    return RemovedTarget(
        application=promotion.application,
        namespace=status.plan.namespace,
        removed_at=status.execution.started_at,
        promotion_uid=promotion.metadata.uid,
        kept_running=kept if promotion.spec.hands_over else None,
        writers=promotion.spec.removal.writers if promotion.spec.removal else None,
        rollback=promotion.rolls_back or None,
    )


# Plans


def common_digest(digests: Mapping[str, str]) -> str:
    """One digest for what belongs to several clusters, in their order. Approvals are bound to that of their plans."""
    return canonical_digest({"clusters": [[cluster, digest] for cluster, digest in digests.items()]})


def common_plan_digest(waves: Iterable[WaveStatus]) -> str:
    """The digest of the plans for all clusters."""
    return common_digest({wave.cluster: wave.plan_digest for wave in waves})


def without_nothing_to_remove[T](found: Mapping[str, T], is_gone: Callable[[T], bool]) -> Mapping[str, T]:
    """Drop the clusters in which a removal has nothing to do, unless that is the case in all of them.

    ``found`` has a plan or a problem for each cluster. Clusters whose plan only records that the application is already
    gone (``is_gone``) are dropped too, unless no others are left.
    """
    needed = {
        cluster: each
        for cluster, each in found.items()
        if not isinstance(each, PlanProblem) or each.reason != reasons.NOTHING_TO_REMOVE
    }
    return {cluster: each for cluster, each in needed.items() if not is_gone(each)} or needed or found


def planned_waves(gate_inputs: Mapping[str, PartialInput]) -> tuple[WaveStatus, ...] | PlanProblem | None:
    """The clusters to deploy to, given an input of each; None if a plan is still missing.

    A cluster in which an earlier promotion has already done all of this is not touched again, unless that is the case
    in all of them. It does not even have to answer.
    """
    known = {cluster: as_recorded(s) for cluster, s in gate_inputs.items()}
    plans = without_nothing_to_remove(
        {cluster: s.observed.plan for cluster, s in known.items()}, lambda plan: isinstance(plan, Plan) and plan.is_gone
    )
    for cluster, problem in plans.items():
        if isinstance(problem, PlanProblem):
            return _problem_in(cluster, problem)
    digests = {cluster: plan.digest for cluster, plan in plans.items() if isinstance(plan, Plan)}
    if len(digests) < len(plans):
        return None
    steps = [step.name for plan in plans.values() if isinstance(plan, Plan) for step in plan.steps]
    if steps:
        message = (
            f"component {steps[0]} is an external step, and its result would not say for which cluster it is: use one "
            "Environment for each cluster"
        )
        return PlanProblem(reasons.STEPS_IN_SEVERAL_CLUSTERS, message, final=True)
    digest = common_digest(digests)
    done = {cluster for cluster in digests if _is_done(known[cluster], digest)}
    if len(done) == len(digests):
        done = set()
    for cluster in digests.keys() - done:
        problem = gate_inputs[cluster].observed.plan
        if isinstance(problem, PlanProblem):
            return _problem_in(cluster, problem)
    return tuple(
        WaveStatus(cluster=cluster, plan_digest=own, state="Unchanged" if cluster in done else "Pending")
        for cluster, own in digests.items()
    )


def _problem_in(cluster: str, problem: PlanProblem) -> PlanProblem:
    if problem.reason in CLUSTER_PROBLEMS:
        return problem
    where = f"in cluster {cluster}, "
    return replace(
        problem, message=where + problem.message, without_command=problem.without_command and where + problem.cause
    )


@dataclass(frozen=True, slots=True)
class RecordedDeployment:
    """What promotions have recorded of a release in one cluster of an environment with several."""

    row: TargetStatus
    plan_digest: str
    """The digest of the plan for this cluster; that in ``row`` covers all of them."""

    @property
    def revisions(self) -> tuple[Revision, ...]:
        """The revisions that Helm's storage should contain."""
        return revisions_from_status(self.row)


def recorded_deployment(
    environment: Environment, release: Release, promotions: Sequence[Promotion], releases: Mapping[str, Release]
) -> RecordedDeployment | None:
    """The last deployment to the selected cluster; None unless it was of ``release``.

    ``promotions`` are those of the application as they concern this cluster.
    """
    application = release.spec.application
    rows = target_statuses(environment.targets, promotions, releases)
    row = next((row for row in rows if row.application == application), None)
    if row is None or row.is_failed_installation or row.digest != release.status.digest:
        return None
    promotion = TargetPromotions.of(promotions).by_uid.get(row.promotion_uid)
    waves = promotion.status.waves if promotion is not None else ()
    digest = next((wave.plan_digest for wave in waves if wave.cluster == environment.cluster), None)
    return RecordedDeployment(row, digest) if digest is not None else None


def as_recorded(s: PartialInput) -> PartialInput:
    """Return a cluster's input. If the cluster is down, fill in what promotions recorded of this release there.

    Nothing is deployed with such an input: it can only show that the cluster needs no deployment.
    """
    lost = isinstance(s.observed.plan, PlanProblem) and s.observed.plan.reason == reasons.CLUSTER_NOT_READY
    if not lost or s.environment is None or s.release is None:
        return s
    recorded = recorded_deployment(s.environment, s.release, s.objects.other_promotions, s.objects.releases_by_name)
    if recorded is None:
        return s
    drift = s.environment.drift_of(s.release.spec.application)
    return with_observed(
        s,
        plan=Plan(recorded.row.namespace, (), recorded.plan_digest),
        revisions=recorded.revisions,
        drift=Drift(digest=drift.digest or "") if drift is not None else None,
    )


def unlisted_cluster(environment: Environment, cluster: str) -> PlanProblem | None:
    """Why a promotion that has begun does not continue in ``cluster``; None if the environment still lists it."""
    if environment.deploys_to(cluster):
        return None
    message = f"{environment.metadata.name} no longer deploys to cluster {cluster}: promote the release again"
    return PlanProblem(reasons.CLUSTER_NOT_LISTED, message, final=True)


def changed_plan(promotion: Promotion, cluster: str, digest: str) -> PlanProblem | None:
    """Why a promotion does not continue in ``cluster``; None if the plan is still the one from before the first
    cluster."""
    wave = next_wave(promotion.status)
    if wave is None or wave.cluster != cluster or wave.plan_digest == digest:
        return None
    message = f"what would be deployed to cluster {cluster} has changed since the promotion began in other clusters"
    return PlanProblem(reasons.PLAN_CHANGED, message)


def _is_done(s: PartialInput, digest: str) -> bool:
    """Whether the cluster runs what the promotion would deploy, verified and without drift."""
    if not isinstance(s.observed.plan, Plan) or s.release is None or s.request.action is Action.REMOVE:
        return False
    if isinstance(s.observed.drift, Drift) and s.observed.drift.digest:
        return False
    if s.request.action is Action.DEPLOY and _may_have_old_secrets(s, s.observed.plan):
        return False
    settled = [
        settled_revision(s.observed.revisions, name) for name in s.release.spec.helm_releases(s.request.environment)
    ]
    wanted, returns_to = short_digest(s.release.status.digest or ""), rollback_targets(s)
    return all(
        r is not None
        and r.release_digest == wanted
        # A rollback restores the configuration of that time, a deployment brings the current one.
        and (r == returns_to[r.helm_release] if r.helm_release in returns_to else r.plan == short_digest(digest))
        and target_history(s).is_verified(r)
        and not _lacks_watch(s, r)
        for r in settled
    )


def _lacks_watch(s: PartialInput, revision: Revision) -> bool:
    """Whether the cluster would have to be watched before others follow, but has not passed and is not watched now."""
    if s.effective is None or s.effective.spec.watch is None or s.request.action is not Action.DEPLOY:
        return False
    promotion = TargetPromotions.of(s.objects.other_promotions).by_uid.get(revision.promotion_uid)
    if promotion is None or s.environment is None:
        return True
    watch, cluster = promotion.status.watch, s.environment.cluster
    if watch is not None and watch.cluster in (None, cluster) and watch.state is not AnalysisState.CANCELED:
        return not (watch.state is AnalysisState.PASSED or is_watching(watch))
    return not any(wave.cluster == cluster and wave.watched_at for wave in promotion.status.waves)


def _may_have_old_secrets(s: PartialInput, plan: Plan) -> bool:
    """Whether a value from a Secret may have changed since it was deployed, which the plan's digest does not show."""
    if not any(part.secret for part in plan.parts):
        return False
    if s.observed.running_footprints is None or isinstance(s.observed.running_footprints, PlanProblem):
        return True
    changes = compare_objects(
        s.observed.running_footprints, parts_to_apply(s.observed.running_footprints, plan).values()
    )
    # A random field may contain such a value, and the digest of a random chart has none of them.
    is_random = any(each.unstable for each in plan.components)
    return any(each.keys or (is_random and not each.is_test) for each in changes)


# Progress


def next_wave(status: PromotionStatus) -> WaveStatus | None:
    """The next cluster, if the deployment has begun in others."""
    return next((wave for wave in status.waves if wave.state == "Pending"), None)


def clusters_after(promotion: Promotion | Request) -> tuple[str, ...]:
    """The clusters that follow the current one of a promotion that has begun."""
    current = current_cluster(promotion)
    return tuple(w.cluster for w in promotion.status.waves if w.state == "Pending" and w.cluster != current)


def is_between_clusters(promotion: Promotion | Request) -> bool:
    """Whether the promotion has deployed to some clusters and waits for the next one."""
    status = promotion.status
    waits = status.phase is not None and not status.phase.executing and not status.phase.final
    return waits and status.execution is not None and next_wave(status) is not None


def pause_between_clusters(environment: Environment | None) -> timedelta:
    """How long a deployment pauses after each cluster."""
    target = environment.spec.target if environment else None
    return parse_duration((target.pause_between_clusters if target else None) or "0s")


def pause_ends_at(promotion: Promotion | Request) -> datetime | None:
    """When the pause before the next cluster ends; None if there is no pause."""
    wave = next_wave(promotion.status) if is_between_clusters(promotion) else None
    return wave.starts_at if wave is not None else None


def begin_wave(waves: Iterable[WaveStatus], cluster: str, now: datetime) -> tuple[WaveStatus, ...]:
    """The waves when the deployment to ``cluster`` begins."""
    return tuple(w.with_fields(state="Deploying", started_at=now) if w.cluster == cluster else w for w in waves)


def finish_wave(status: PromotionStatus, now: datetime) -> PromotionStatus:
    """The status when the release is deployed to the current cluster, and verified there."""
    done = {
        "state": "Deployed",
        "deployed_at": status.deployed_at or now,
        "verified_at": now,
        "plan": status.plan.with_fields(removals=None) if status.plan else None,
        "components": status.components,
        "verification": tuple(row.with_fields(log="") for row in status.verification),
        "canaries": tuple(each.with_fields(images_before=None) for each in status.canaries or ()) or None,
    }
    return status.with_fields(waves=tuple(w.with_fields(**done) if w.state == "Deploying" else w for w in status.waves))


def turn_to_next_cluster(
    status: PromotionStatus,
    environment: Environment | None,
    action: Action,
    now: datetime,
    watch: WatchStatus | None,
    *,
    skips_pause: bool,
) -> PromotionStatus:
    """The status while the promotion waits for the next cluster. A rollback and a removal do not pause.

    ``watch`` is the watch period of the cluster that is done.
    """
    following = next_wave(status)
    if following is None or status.plan is None:
        return status
    pauses = action is Action.DEPLOY and not skips_pause
    starts_at = now + (pause_between_clusters(environment) if pauses else timedelta())
    starts_at = max(starts_at, watch.until) if watch is not None else starts_at
    return status.with_fields(
        watch=watch,
        waves=tuple(w.with_fields(starts_at=starts_at) if w == following else w for w in status.waves),
        plan=status.plan.with_fields(namespace=address_of(following.cluster, namespace_in(status.plan.namespace))),
        components=(),
        verification=(),
        deployed_at=None,
    )


def with_watch_result(waves: Iterable[WaveStatus], watch: WatchStatus) -> tuple[WaveStatus, ...]:
    """The waves, which remember a passed watch period because that of the next cluster replaces it."""
    passed_in = watch.cluster if watch.state is AnalysisState.PASSED else None
    return tuple(w.with_fields(watched_at=watch.finished_at) if w.cluster == passed_in else w for w in waves)


def end_waves(waves: Iterable[WaveStatus], *, taken_back: bool) -> tuple[WaveStatus, ...]:
    """The waves when the promotion ends. ``taken_back``: nothing of it is left in the current cluster."""
    ends = {"Pending": "NotStarted", "Deploying": "RolledBack" if taken_back else "Failed"}
    return tuple(w.with_fields(state=ends.get(w.state, w.state)) for w in waves)


def reopen_only_wave(waves: Sequence[WaveStatus]) -> tuple[WaveStatus, ...]:
    """The waves when a back-out begins. A single cluster is backed out even when it is done, if others fail it."""
    if len(waves) != 1:
        return tuple(waves)
    return (waves[0].with_fields(state="Deploying", verified_at=None),)


def describe_waves(promotion: Promotion, waves: Collection[WaveStatus]) -> str:
    """Which cluster is in which state after the promotion ended early, and what to do; empty without others."""
    done = clusters_with_release(waves)
    if not done or len(done) == len(waves):
        return ""
    release, environment = promotion.spec.release_ref.name, promotion.spec.environment_ref.name
    application = promotion.status.application or "APPLICATION"
    command = f"lockflight -n {promotion.metadata.namespace}"
    left = ", ".join(f"{wave.cluster} ({_WORDS[wave.state]})" for wave in waves if wave.cluster not in done)
    if promotion.spec.action is Action.REMOVE:
        how = "handed over" if promotion.spec.hands_over else "removed"
        return f"{application} was {how} in {', '.join(done)}, but not in {left}"
    if promotion.spec.action is Action.ROLLBACK:
        return (
            f"{release} is back in {', '.join(done)}, but not in {left}: to continue there, run {command} rollback "
            f"{application} --to {release} --env {environment}"
        )
    if promotion.status.adoption:
        return (
            f"{release} is adopted in {', '.join(done)}, but not in {left}: to continue there, run {command} promote "
            f"{release} --env {environment}"
        )
    back = (
        "it is irreversible, so there is no way back"
        if promotion.status.irreversible
        else f"to go back everywhere, run {command} rollback {application} --env {environment}"
    )
    return (
        f"{release} was deployed to {', '.join(done)}, but not to {left}: to continue there, run {command} promote "
        f"{release} --env {environment}; {back}"
    )


_WORDS = {
    "Pending": "not started",
    "NotStarted": "not started",
    "Deploying": "interrupted",
    "RolledBack": "rolled back",
    "Failed": "failed, left as it is",
}
