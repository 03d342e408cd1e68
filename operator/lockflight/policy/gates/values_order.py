"""Keeps gate Order closed until the new Helm values of a change have passed its earlier environments.

Suppose a change brings new values for the running release to prod-eu and then prod-us. The release passed prod-eu long
ago, and the record of that names only its digest, which leaves out the values of an Environment. Without this check,
the new values could reach prod-us first.
"""

from lockflight.api import reasons
from lockflight.api.changerequest import ChangeRequest
from lockflight.api.configuration import ConfigurationState
from lockflight.api.environment import Require
from lockflight.api.promotion import Action, Phase, Promotion
from lockflight.policy.changes.dead_end_steps import cancel_step
from lockflight.policy.common.gate_steps import (
    in_progress,
)
from lockflight.policy.common.verdicts import Verdict, waiting
from lockflight.policy.history.passed_environments import find_deployment_record
from lockflight.policy.promotions.gate_input import PartialInput
from lockflight.policy.promotions.progress import start_order
from lockflight.policy.releases.build_steps import (
    promote_to,
)


def with_values_in_order(order: Verdict, s: PartialInput) -> Verdict:
    """The verdict of gate Order, closed while an earlier environment of the change has yet to pass with its values.

    This is no part of the gate's own function, because that one also decides whether Secrets may be read, and a change
    needs the plans of all its environments before it can be approved for the first.
    """
    change, behind = s.change, environments_behind(s)
    if not order.open or change is None or s.release is None or not behind:
        return order
    name, here = behind[0], s.request.environment
    problem = f"change {change.metadata.name} brings new values to {name} before {here}"
    if under_way := [each for each in _deployments(s, name) if not each.status.has_ended]:
        promotion = f"promotion {under_way[0].metadata.name}"
        verdict = waiting(
            reasons.VALUES_NOT_UPSTREAM, f"{problem}: wait for {promotion}", in_progress(s.request, promotion)
        )
        return verdict.behind(*under_way)
    if _is_undone(change, name):
        problem = f"{problem}, but they did not hold there"
        return waiting(
            reasons.VALUES_NOT_UPSTREAM, f"{problem}, so it takes another change", cancel_step(change, problem)
        )
    return waiting(reasons.VALUES_NOT_UPSTREAM, problem, promote_to(s.release, name))


def environments_behind(s: PartialInput) -> list[str]:
    """The upstream environments of the promotion's change that it has to wait for, the earliest first."""
    change = s.change
    if change is None or s.effective is None or change.is_emergency or s.request.action is not Action.DEPLOY:
        return []
    upstream = [name for name in change.spec.environments if name in s.objects.upstream]
    behind = [name for name in upstream if not _has_its_values(s, change, name)]
    direct = set(upstream) & set(s.effective.promotes_from)
    if s.effective.spec.require is Require.ANY and direct - set(behind):
        return []
    return sorted(behind, key=lambda name: any(each in behind for each in s.objects.upstream[name].promotes_from))


def _has_its_values(s: PartialInput, change: ChangeRequest, name: str) -> bool:
    """Whether the release has passed the environment with what the change brings there, or it brings nothing."""
    deployment_record = find_deployment_record(s, name)
    if deployment_record is None or deployment_record.signed_off_at is None or not deployment_record.promotion_uid:
        # The rest of the gate judges a release that has never passed there. A forecast's proof names no promotion.
        return True
    uses = [each.at for each in change.status.used_by if each.environment == name and not each.rollback]
    if uses:
        has_finished = any(each.finished for each in change.status.used_by if each.environment == name)
        return (has_finished or deployment_record.signed_off_at > max(uses)) and not _is_undone(change, name)
    # They may have come under another change, or without any where none is required.
    started = [each for each in _deployments(s, name) if each.status.execution is not None]
    if started and max(started, key=start_order).status.phase is not Phase.SUCCEEDED:
        return False
    raised_at = change.metadata.creation_timestamp
    if (
        s.objects.upstream[name].spec.change_control is None
        and raised_at is not None
        and deployment_record.deployed_at >= raised_at
    ):
        return True
    # The plan is more recent, and the Environment also knows of values that change no object there.
    changes_objects = any(each.environment == name and each.changes for each in change.status.plans)
    environment, application = s.objects.upstream[name].environment, s.release.spec.application if s.release else ""
    rows = environment.status.configuration if environment else ()
    is_pending = any(each.application == application and each.state is ConfigurationState.PENDING for each in rows)
    return not (changes_objects or is_pending)


def _is_undone(change: ChangeRequest, name: str) -> bool:
    """Whether the change's last deployment to the environment was rolled back, rejected, or unhealthy."""
    last = next((each for each in reversed(change.status.used_by) if each.environment == name), None)
    return last is not None and bool(last.rollback or last.failed_later)


def _deployments(s: PartialInput, name: str) -> list[Promotion]:
    return [
        p
        for p in s.objects.upstream_promotions
        if p.spec.environment_ref.name == name and p.spec.action is Action.DEPLOY
    ]
