"""Decides what follows from a failed watch period: a rollback by another promotion, or a decision by people.

The watch period checks a release's metrics for some time after its promotion has succeeded. The rollback is automatic
only if a healthy release ran before, and the change's rollback plan still permits it. ``s`` is the gates' input.
"""

from collections.abc import Iterable, Sequence
from datetime import datetime

from lockflight.api.analysis import WatchStatus
from lockflight.api.changerequest import ChangePhase, ChangeRequest, Strategy
from lockflight.api.environment import Environment, OnFailure
from lockflight.api.promotion import Promotion
from lockflight.api.release import DeploymentRecord, Release
from lockflight.policy.changes.covered_rollback import back_out_until, uses_with_setbacks
from lockflight.policy.common.verdicts import format_utc
from lockflight.policy.history.helm import target_history
from lockflight.policy.history.passed_environments import updated_deployment_records
from lockflight.policy.history.way_back import way_back
from lockflight.policy.promotions.analysis.watch import time_for_answers
from lockflight.policy.promotions.gate_input import PartialInput, with_objects


def with_remediation(watch: WatchStatus, s: PartialInput, later: Sequence[Promotion], now: datetime) -> WatchStatus:
    """The failed watch period with what is done about it. ``later`` are the promotions that have started since."""
    before = target_history(s).before(s.request.actual_promotion)
    target = before.release if before is not None else None
    if later:
        outcome = f"promotion {later[0].metadata.name} has changed the environment since, so nothing is rolled back"
        return watch.with_fields(remediation="Hold", message=f"{watch.message}; {outcome}")
    obstacle = _obstacle_in_release(s, target) or _obstacle_in_plan(s, now) or too_late(watch, now)
    if obstacle is None:
        return watch.with_fields(
            remediation="Rollback", rollback_to=target, message=f"{watch.message}; a rollback to {target} follows"
        )
    environment, application = s.request.environment, s.request.status.application
    can_go_back = target not in (None, s.request.release) and _obstacle_on_the_way(s, target) is None
    return watch.with_fields(
        remediation="Hold",
        rollback_to=target,
        message=f"{watch.message}; left as it is, because {obstacle}: a person has to decide"[:2048],
        command=f"lockflight -n {s.stack} rollback {application} --env {environment}" if can_go_back else None,
    )


def _obstacle_in_release(s: PartialInput, target: str | None) -> str | None:
    if s.release is None or s.effective is None:
        return "its release or its environment was deleted"
    if target is None:
        return "no verified release ran there before"
    if target == s.release.metadata.name:
        return "only its configuration has changed"
    if target not in s.objects.releases_by_name:
        return f"release {target}, which ran before, was deleted"
    if _was_unhealthy(s, s.objects.releases_by_name[target]):
        return f"release {target}, which ran before, failed its own watch period"
    if s.release.spec.irreversible() or s.request.status.steps:
        return "it has irreversible components or external steps"
    obstacle = _obstacle_on_the_way(s, target)
    return f"release {target} ran before, but {obstacle}" if obstacle else None


def _obstacle_on_the_way(s: PartialInput, target: str | None) -> str | None:
    """Return why gate RollbackPlan would refuse a rollback to the release named ``target``; None if it would not."""
    release = s.objects.releases_by_name.get(target or "")
    history = target_history(
        with_objects(s, other_promotions=(*s.objects.other_promotions, s.request.actual_promotion))
    )
    installed = {each.helm_release for each in s.request.status.components}
    return way_back(history, release, installed=installed).obstacle if release is not None else None


def _was_unhealthy(s: PartialInput, release: Release) -> bool:
    """Whether the release failed a watch period here. Its status may not show the last one yet."""
    is_known = target_history(s).in_all_clusters.was_unhealthy(release.metadata.name)
    return is_known or _has_failure(release.status.environments, s.request.environment)


def _has_failure(deployment_records: Iterable[DeploymentRecord], environment: str) -> bool:
    return any(each.name == environment and each.unhealthy for each in deployment_records)


def is_recorded(
    promotion: Promotion,
    release: Release | None,
    environment: Environment | None,
    change: ChangeRequest | None,
    now: datetime,
) -> bool:
    """Whether the release and the change have stored the watch period's result, and no longer need the promotion."""
    if change is not None and uses_with_setbacks(change, [promotion]) != change.status.used_by:
        return False
    if release is None or environment is None:
        return True
    name, stored = environment.metadata.name, release.status.environments
    updated = updated_deployment_records(stored, release, [promotion], {name: environment}, now)
    return _has_failure(stored, name) or not _has_failure(updated, name)


def _obstacle_in_plan(s: PartialInput, now: datetime) -> str | None:
    name, change = s.request.status.change, s.change
    if s.effective is None or s.effective.spec.change_control is None or name is None:
        holds = s.effective is not None and s.effective.spec.on_failure is OnFailure.HOLD
        return "spec.onFailure of the environment is Hold" if holds else None
    if change is None or change.spec.rollback_plan is None:
        return f"change {name} was deleted"
    if change.spec.rollback_plan.strategy is not Strategy.HELM_ROLLBACK:
        return f"the rollback plan of change {name} is {change.spec.rollback_plan.strategy}"
    until = back_out_until(change)
    if change.status.phase not in (ChangePhase.IMPLEMENT, ChangePhase.REVIEW) or until is None or now >= until:
        return f"change {name} no longer covers a rollback"
    return None


def too_late(watch: WatchStatus, now: datetime) -> str | None:
    """Why nobody expects a rollback anymore, as after a long downtime of the operator; None if it may follow."""
    grace = max(map(time_for_answers, watch.analyses))
    return f"the watch period ended at {format_utc(watch.until)}" if now > watch.until + grace else None
