"""Applications that were removed and kept running, for another deployer or for another name."""

from lockflight.api.environment import Environment
from lockflight.api.promotion import Phase
from lockflight.api.release import Release
from lockflight.policy.environments.running import TargetHistory
from lockflight.policy.snapshot import Snapshot


def former_names(environment: Environment, release: Release) -> tuple[str, ...]:
    """The other applications that have handed over a Helm release of ``release``, in any cluster."""
    if not environment.status.removed_targets:
        return ()
    application, wanted = release.spec.application, release.spec.helm_releases(environment.metadata.name)
    names = {
        handover.application
        for each in environment.by_cluster()
        for handover in each.handovers_in(each.target_namespace(application))
        if any(kept.helm_release in wanted for kept in handover.kept_running or ())
    }
    return tuple(sorted(names - {application}))


def predecessors(environment: Environment, release: Release) -> tuple[str, ...]:
    """The same, and those that still have to hand one over, so that both changes can be approved together."""
    application, wanted = release.spec.application, release.spec.helm_releases(environment.metadata.name)
    names = set(former_names(environment, release))
    if not environment.targets_of(application):
        places = {each.target_namespace(application) for each in environment.by_cluster()}
        rows = (row for row in environment.status.targets if row.namespace in places)
        names |= {row.application for row in rows if any(each.helm_release in wanted for each in row.revisions)}
    return tuple(sorted(names))


def was_handed_over(s: Snapshot) -> bool:
    """Whether the application of a promotion was handed over in its target, and has not been deployed there since."""
    if s.environment is None or s.release is None:
        return False
    application = s.release.spec.application
    handovers = s.environment.handovers_in(s.environment.target_namespace(application))
    if any(each.application == application for each in handovers):
        return True
    # The status of the environment follows a moment later.
    last = TargetHistory.of(s).last_change() if any(each.spec.hands_over for each in s.other_promotions) else None
    is_own = last is not None and last.status.application == application
    return last is not None and is_own and last.spec.hands_over and last.status.phase is Phase.SUCCEEDED


def is_automatic(s: Snapshot) -> bool:
    """Whether the operator has created the promotion."""
    meta = s.promotion.metadata
    # One that is only imagined, for a change or a forecast, has no creator either.
    return meta.may_be_by_operator and bool(meta.resource_version and s.effective and s.effective.spec.auto_promote)
