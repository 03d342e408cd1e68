"""Computes the risk of a change (Low, Medium, or High), which can raise the number of approvals that it needs.

Points are added for what the plan changes, such as a major version or new permissions, and for how earlier promotions
went.
"""

from collections.abc import Collection, Iterable, Iterator, Mapping
from dataclasses import dataclass, replace
from itertools import islice
from typing import Final

from lockflight.api.changerequest import (
    LEFT_TO_REVIEW,
    ChangeRequest,
    DeclaredRisk,
)
from lockflight.api.common import ChangeType, RiskLevel, Tier
from lockflight.api.promotion import FAILED_PHASES, Action, Phase, Promotion
from lockflight.api.release import DeploymentRecord, EarlierDeploymentRecord, Release
from lockflight.api.release_record import RecordedPromotion
from lockflight.api.removals import Removal
from lockflight.api.replacing import ImmutableChange
from lockflight.policy.changes.removal_text import deleted_data
from lockflight.policy.common.digests import canonical_digest
from lockflight.policy.history.deployment import Deployment
from lockflight.policy.history.helm import target_history
from lockflight.policy.history.history import History
from lockflight.policy.history.running_revisions import running_revisions
from lockflight.policy.plans.adoption import nothing_changes
from lockflight.policy.plans.difference import PlanDifference, VersionStep, compare_with_plan, running_version
from lockflight.policy.plans.model import DIGEST_VERSION, Plan, PlanProblem, Revision
from lockflight.policy.plans.removals import with_staying
from lockflight.policy.promotions.gate_input import DEPLOYED_PHASES, GateInput, once_per_input
from lockflight.policy.promotions.observed import if_read
from lockflight.policy.promotions.progress import failed_watch
from lockflight.policy.promotions.status_text import join_names
from lockflight.policy.releases.builds import deployed_build, is_other_build
from lockflight.policy.releases.services import service_of
from lockflight.policy.targets.handovers import describe_takeovers

RIGHTS: Final = frozenset({"Role", "RoleBinding", "ClusterRole", "ClusterRoleBinding"})
"""Kinds that grant permissions."""
ACCESS: Final = RIGHTS | {"ServiceAccount", "Secret"}
"""Kinds that concern permissions or credentials."""
DATA: Final = frozenset({"PersistentVolumeClaim", "StatefulSet", "Job", "CronJob"})
"""Kinds that contain data or, like migrations, change it."""
NETWORK: Final = frozenset(
    {"Service", "Ingress", "NetworkPolicy", "Gateway", "HTTPRoute", "GRPCRoute", "TLSRoute", "TCPRoute", "UDPRoute"}
)
"""Kinds that determine who can reach the application."""
MEDIUM_FROM: Final = 3
HIGH_FROM: Final = 6
HISTORY_LENGTH: Final = 10
"""How many earlier promotions are checked for failures."""


@dataclass(frozen=True, slots=True)
class RiskFacts:
    tier: Tier
    delta: PlanDifference | str
    """How the plan differs from what runs, or an explanation if that is not known."""
    irreversible: tuple[str, ...] = ()
    """Components that cannot be rolled back."""
    failed: int = 0
    ended: int = 0
    """How many of the application's last promotions here have ended, of which ``failed`` failed."""
    rehearsed: tuple[str, ...] = ()
    """Lower environments in which this release has been rolled back."""
    immutable: tuple[ImmutableChange, ...] = ()
    """Objects that cannot be updated."""
    digest_version: int = DIGEST_VERSION
    """The version of the plan's format. People approved it with the risk that this version computes."""
    unhealthy: bool = False
    """Whether this release has failed a watch period here."""
    removals: tuple[Removal, ...] = ()


@dataclass(frozen=True, slots=True)
class Risk:
    level: RiskLevel
    reasons: tuple[str, ...]
    unhealthy: bool = False
    """Whether the release has failed a watch period there, so that people have to decide about it."""
    deleted_data: str = ""
    """The data that it deletes or may delete, as text. People have to decide about that, too."""


def compute_risk(facts: RiskFacts) -> Risk:
    """Add up the points: 3 are Medium, 6 are High. What is irreversible or was unhealthy here is High."""
    if isinstance(facts.delta, str):
        return Risk(RiskLevel.HIGH, (f"it is not known what would change: {facts.delta}",))
    difference = with_staying(facts.delta, facts.removals)
    # A plan is judged by the factors of its version, because a higher risk would void its approvals.
    if facts.digest_version < 2:
        facts = replace(facts, immutable=())
        difference = replace(difference, workloads=(), images=(), host_access=())
    factors = [*_target_factors(facts), *_delta_factors(difference)]
    total = sum(points for points, _ in factors)
    level = RiskLevel.HIGH if total >= HIGH_FROM else RiskLevel.MEDIUM if total >= MEDIUM_FROM else RiskLevel.LOW
    reasons = [f"+{points} {reason}" for points, reason in factors]
    if facts.unhealthy:
        level = RiskLevel.HIGH
        reasons.insert(0, "High: this release failed its watch period here")
    if facts.irreversible:
        level = RiskLevel.HIGH
        reasons.insert(0, f"High: {', '.join(facts.irreversible)} cannot be rolled back")
    if deleted := deleted_data(facts.removals):
        level = RiskLevel.HIGH
        reasons.insert(0, f"High: {deleted}")
    return Risk(level, tuple(reasons), facts.unhealthy, deleted)


def declared_risk(risk: DeclaredRisk | None) -> RiskLevel | None:
    """Return the average of the declared impact and likelihood, rounded up; None if one is missing."""
    if risk is None or risk.impact is None or risk.likelihood is None:
        return None
    return list(RiskLevel)[(risk.impact.rank + risk.likelihood.rank + 1) // 2]


def highest_risk(levels: Iterable[RiskLevel | None]) -> RiskLevel:
    """Return the highest of the known levels, or Low if there are none."""
    return max((level for level in levels if level is not None), key=lambda level: level.rank, default=RiskLevel.LOW)


def failure_history(history: History, environment: str, ignored_promotions: Collection[str]) -> tuple[int, int]:
    """Return how many of the last deployments to ``environment`` failed, and how many have ended.

    ``ignored_promotions`` are UIDs.
    """
    ended = (
        each
        for each in reversed(history.known)
        if each.action is Action.DEPLOY and each.phase in (*DEPLOYED_PHASES, *FAILED_PHASES)
        if each.uid not in ignored_promotions and (each.summary or each.environment == environment)
    )
    latest = [*map(_counts_as_failure, islice(ended, HISTORY_LENGTH))]
    return sum(latest), len(latest)


def _counts_as_failure(each: Deployment) -> bool:
    # Operators that recorded no authorization did not count failed watch periods. Counting those now would raise the
    # risk, and void approvals.
    is_old = each.promotion is not None and each.promotion.status.authorization is None
    return each.phase in FAILED_PHASES if is_old else each.has_failed


def failed_watch_in(
    environment: str,
    release: Release,
    ignored_promotions: Collection[str] = (),
    promotions: Iterable[Promotion] = (),
    recorded: Collection[RecordedPromotion] = (),
) -> bool:
    """Return whether the release failed a watch period in the environment, and has not passed one since.

    The watch period is the time after a deployment in which its metrics are observed. ``promotions`` into the
    environment and their records, ``recorded``, show whether the same content has failed under another name. The
    target's history is not used, because it omits failures in a deleted Environment of the same name.
    """
    deployment_record = next((each for each in release.status.environments if each.name == environment), None)
    if (
        deployment_record is not None
        and deployment_record.unhealthy
        and deployment_record.promotion_uid not in ignored_promotions
    ):
        return True
    verified_at = deployment_record.verified_at if deployment_record is not None else None
    return any(
        verified_at is None or verified_at < (watch.finished_at or watch.until)
        for each in promotions
        if (watch := failed_watch(each)) is not None
        and (each.status.application, each.status.release_digest) == (release.spec.application, release.status.digest)
        and each.spec.release_ref.name != release.metadata.name
        and each.metadata.uid not in ignored_promotions
        and not is_other_build(deployed_build(each, recorded), release)
    )


def rollback_rehearsals(
    release: Release, promotions: Iterable[Promotion], tiers: Mapping[str, Tier], tier: Tier
) -> tuple[str, ...]:
    """Return the environments of lower tiers in which this release was rolled back, automatically or by people.

    What matters is that a rollback was tried, so it counts even if a later release ran by then.
    """
    deployment_records: tuple[EarlierDeploymentRecord | DeploymentRecord, ...] = (
        *(release.status.earlier_passages or ()),
        *release.status.environments,
    )
    arrived = {row.name: row.deployed_at for row in deployment_records if row.digest == release.status.digest}
    rehearsed = set()
    for promotion in promotions:
        name = promotion.spec.environment_ref.name
        if name not in tiers or tiers[name].rank >= tier.rank:
            continue
        same_release = promotion.spec.release_ref.name == release.metadata.name
        automatic = same_release and promotion.status.phase is Phase.ROLLED_BACK
        deployed_at = promotion.status.deployed_at
        manual = (
            not same_release
            and promotion.spec.action is Action.ROLLBACK
            and promotion.status.phase in DEPLOYED_PHASES
            and deployed_at is not None
            and name in arrived
            and arrived[name] < deployed_at
        )
        if automatic or manual:
            rehearsed.add(name)
    return tuple(sorted(rehearsed))


def _target_factors(facts: RiskFacts) -> Iterator[tuple[int, str]]:
    if facts.immutable:
        yield MEDIUM_FROM, f"immutable fields change: {join_names(map(str, facts.immutable), 5)}"
    if facts.tier is Tier.PRODUCTION:
        yield 1, "tier Production"
    if facts.failed:
        yield min(facts.failed, 2), f"{facts.failed} of the last {facts.ended} promotions here failed"
    if not facts.rehearsed:
        yield 1, "its rollback is untested: this release was never rolled back in a lower environment"


def _delta_factors(difference: PlanDifference) -> Iterator[tuple[int, str]]:
    # Tests are no part of what runs. The permissions that they get count, as do their images and access to nodes.
    objects = [change for change in difference.objects if not change.is_test or change.kind in RIGHTS]
    if difference.first:
        yield 2, "return after an absence" if difference.version.absence else "first deployment"
    else:
        yield from _version_factors(difference)
        size = len(objects)
        if size > 3:
            yield (2 if size > 10 else 1), f"{size} objects change"
        if difference.workloads:
            yield 2, f"new workloads: {join_names(difference.workloads, 5)}"
        if difference.images:
            yield 1, f"new images: {join_names(difference.images, 5)}"
    if difference.host_access:
        yield HIGH_FROM, f"access to nodes: {join_names(difference.host_access, 5)}"
    yield from _add_on_factors(difference)
    # In a first deployment, everything is new. Only permissions and data count in addition.
    access, network = (RIGHTS, frozenset()) if difference.first else (ACCESS, NETWORK)
    for points, description, kinds in ((2, "access", access), (2, "data", DATA), (1, "network", network)):
        touched = [str(change) for change in objects if change.kind in kinds]
        if touched:
            yield points, f"{description}: {join_names(touched, 5)}"
    if difference.steps:
        yield 2, join_names(difference.steps, 2)


def _add_on_factors(difference: PlanDifference) -> Iterator[tuple[int, str]]:
    """Yield points for wildcard roles and objects in further namespaces. Unchanged ones are a risk, too."""
    roles, further = difference.wildcard_roles, difference.further_objects
    if roles.changed or roles.kept:
        yield (HIGH_FROM if roles.changed else 2), f"roles with wildcards: {roles}"
    if further.changed or further.kept:
        yield (MEDIUM_FROM if further.changed else 1), f"in further namespaces: {further}"


def _version_factors(difference: PlanDifference) -> Iterator[tuple[int, str]]:
    points = {VersionStep.MINOR: 1, VersionStep.MAJOR: 2, VersionStep.DOWN: 2, VersionStep.UNKNOWN: 2}
    largest = max((difference.version, *difference.charts), key=lambda move: points.get(move.step, 0))
    if largest.step in points:
        yield points[largest.step], str(largest)
    if difference.replaced:
        yield 1, join_names(difference.replaced, 5)


@once_per_input
def target_difference(inputs: GateInput) -> PlanDifference | str:
    """Return what would change in the target, or an explanation if that is not known."""
    plan, running = inputs.observed.plan, inputs.observed.running_footprints
    if not isinstance(plan, Plan):
        return plan.message if plan else "there is no plan yet"
    if inputs.adopts:
        return nothing_changes(inputs.release)
    if running is None or isinstance(running, PlanProblem):
        return running.message if running else "it has not been read yet what runs there"
    return compare_with_plan(
        running,
        plan,
        before=running_version(inputs.observed.revisions),
        after=inputs.release.spec.version,
        takeovers=describe_takeovers(inputs.environment, inputs.release),
        absence=service_of(inputs.environment, inputs.release).absence,
    )


def target_risk(inputs: GateInput) -> Risk:
    """Return the computed risk of this target. Earlier promotions under the same change do not count."""
    plan, change = inputs.observed.plan, inputs.change
    own_uses = {use.promotion_uid for use in change.status.used_by} if change else set()
    recorded = if_read(inputs.observed.recorded_promotions, ())
    failed, ended = failure_history(target_history(inputs).in_all_clusters, inputs.effective.name, own_uses)
    earlier = (*inputs.objects.other_promotions, *inputs.objects.orphaned_promotions)
    return compute_risk(
        RiskFacts(
            tier=inputs.effective.spec.tier,
            delta=target_difference(inputs),
            irreversible=plan.irreversible if isinstance(plan, Plan) else (),
            failed=failed,
            ended=ended,
            rehearsed=inputs.objects.rollback_tested_in,
            immutable=if_read(inputs.observed.immutable, ()),
            removals=inputs.observed.removals if isinstance(inputs.observed.removals, tuple) else (),
            digest_version=plan.digest_version if isinstance(plan, Plan) else DIGEST_VERSION,
            unhealthy=failed_watch_in(inputs.effective.name, inputs.release, own_uses, earlier, recorded),
        )
    )


def effective_risk(change: ChangeRequest, levels: Mapping[str, RiskLevel]) -> RiskLevel:
    """Return the highest of the declared and the computed levels; ``levels`` replace those in the status."""
    on_record = {plan.environment: plan.risk for plan in change.status.plans}
    return highest_risk((declared_risk(change.spec.risk), *{**on_record, **levels}.values()))


def running_digest(revisions: Iterable[Revision]) -> str:
    """Return one digest of everything that runs in a target."""
    running = {
        r.helm_release: [r.plan, r.release_digest] if r.plan else [r.revision] for r in running_revisions(revisions)
    }
    return canonical_digest(running)


def running_base(s: GateInput) -> str:
    """Return one digest of everything that runs in the environment, in all of its clusters."""
    return s.observed.running or running_digest(s.observed.revisions)


def used_environments(change: ChangeRequest) -> frozenset[str]:
    return frozenset(use.environment for use in change.status.used_by)


def security_impact_advice(change: ChangeRequest) -> str:
    """How to state the impact on security of a change that has none."""
    if change.spec.type is ChangeType.EMERGENCY:
        return f"describe it, write none, or write {LEFT_TO_REVIEW} so that the review states it"
    if change.spec.impact is not None and change.spec.impact.is_left_to_review:
        return "only an emergency may leave it to the review, so describe it, or write none"
    return "describe it, or write none"
