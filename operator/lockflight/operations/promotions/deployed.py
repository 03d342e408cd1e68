"""Finds out whether what a promotion has deployed still runs, with the values that it would get now.

Promoting a release again creates no new promotion unless that would change something, which is decided here. "Peers"
are the other promotions of the application.
"""

from collections.abc import Sequence
from contextlib import suppress
from datetime import datetime, timedelta
from secrets import token_hex
from typing import Final

from lockflight.api import reasons
from lockflight.api.analysis import AnalysisState
from lockflight.api.common import find
from lockflight.api.configuration import CHECK_CONFIGURATION_ANNOTATION, ConfigurationState, ConfigurationStatus
from lockflight.api.environment import Environment
from lockflight.api.health import HealthState
from lockflight.api.kinds import PROMOTION
from lockflight.api.next_steps import StepAction
from lockflight.api.promotion import Action, Phase, Promotion
from lockflight.api.release import Release
from lockflight.api.running import PARTLY_REMOVED
from lockflight.operations.common.errors import ForbiddenError, TimedOutError
from lockflight.operations.common.objects import get, missing_operator, wait_for
from lockflight.operations.common.session import Session
from lockflight.policy.promotions.analysis.watch import is_watched
from lockflight.policy.promotions.progress import failed_watch, has_left_changes

_STATUS_FOLLOWS: Final = timedelta(minutes=1)
"""Time after which the environment's status reflects a promotion."""


_ANSWERED_WITHIN: Final = timedelta(minutes=1)


def still_runs(
    promotion: Promotion, application: str, environment: Environment, peers: Sequence[Promotion], now: datetime
) -> bool:
    """Whether nothing has replaced, damaged, or removed what a successful promotion deployed."""
    if any(_came_after(peer, promotion, application) for peer in peers):
        return False
    running = environment.targets_of(application)
    if own := [target for target in running if target.promotion_uid == promotion.metadata.uid]:
        return all(target.state != PARTLY_REMOVED for target in own)
    # The environment's status is updated after the promotion's, so a newer promotion determines what runs.
    deployed, finished = promotion.status.deployed_at, promotion.status.finished_at
    if running:
        return deployed is not None and all(deployed > target.deployed_at for target in running)
    refs = (promotion.spec.release_ref.name, promotion.spec.environment_ref.name, Action.REMOVE)
    removed = any((p.spec.release_ref.name, p.spec.environment_ref.name, p.spec.action) == refs for p in peers)
    return finished is not None and now - finished < _STATUS_FOLLOWS and not removed


def _came_after(peer: Promotion, promotion: Promotion, application: str) -> bool:
    """Whether ``peer`` began to change the same target later, and was not rolled back."""
    own, other = promotion.status.execution, peer.status.execution
    if own is None or other is None or peer.metadata.uid == promotion.metadata.uid or peer.spec.left_in:
        return False
    same_target = peer.spec.environment_ref.name == promotion.spec.environment_ref.name
    removed_nothing = peer.spec.action is Action.REMOVE and not has_left_changes(peer)
    undone = (
        removed_nothing
        or peer.status.phase is Phase.ROLLED_BACK
        or (peer.status.phase is Phase.ABORTED and other.remediation in ("Rollback", "None"))
    )
    is_later = other.started_at > own.started_at
    return same_target and peer.application == application and is_later and not undone


def why_deploy_again(
    app: Session, promotion: Promotion, application: str, environment: Environment, release: Release | None
) -> str | None:
    """Return why the running release has to be deployed again; None if that would change nothing.

    Either the target is no longer as the promotion has left it, or the release lacks a result there that only a new
    promotion can give it. The values are compared last, because the operator has to be asked for that.
    """
    if any(map(environment.has_moved, environment.targets_of(application))):
        return "its target has moved"
    execution, created_at = promotion.status.execution, environment.metadata.creation_timestamp
    if execution is not None and created_at is not None and execution.started_at < created_at:
        return "the environment was created again since, and only a new promotion passes it"
    digests = {promotion.status.release_digest, release.status.digest if release else None}
    if len(digests - {None}) > 1:
        return "with other content, because the release was created again"
    drifts = [drift for drift in environment.status.drift if drift.application == application and drift.digest]
    deployed_at = promotion.status.deployed_at
    if promotion.status.phase is not Phase.SUCCEEDED and deployed_at is not None:
        # The status may still show the drift that this promotion has just removed, and a new one would supersede it.
        drifts = [drift for drift in drifts if drift.since >= deployed_at]
    if drifts:
        return "the target has drifted"
    checked = (each for each in environment.status.health or () if each.promotion_uid == promotion.metadata.uid)
    if any(each.state is HealthState.GONE for each in checked):
        return "its workloads are gone"
    deployment_records = release.status.environments if release is not None and not is_watched(promotion) else ()
    # A watch period without a result does not make up for an earlier one that failed.
    is_unhealthy = any(each.unhealthy and each.promotion_uid == promotion.metadata.uid for each in deployment_records)
    failed_soak = any(each.state is AnalysisState.FAILED for each in promotion.status.soak or ())
    if failed_watch(promotion) or is_unhealthy or failed_soak:
        return "its metrics were unhealthy, and are measured again"
    if any(each.needs_check and each.promotion_uid == promotion.metadata.uid for each in deployment_records):
        return "no check ran there, and only a new promotion runs one"
    if release is not None and _has_lost_sign_off(promotion, release):
        return "its sign-off no longer counts, and only a new promotion can be signed off"
    is_deployment = promotion.spec.action is Action.DEPLOY
    # Only a deployment is compared with today's values, since a rollback may have restored earlier ones.
    return configuration_change(app, promotion, application, environment) if is_deployment else None


def why_test_again(promotion: Promotion, peers: Sequence[Promotion]) -> str | None:
    """Why a later environment waits for another promotion here; None if none does."""
    waiting = (
        each for each in peers if each.spec.release_ref == promotion.spec.release_ref and not each.status.has_ended
    )
    gates = (gate for each in waiting for gate in each.status.gates if gate.reason == reasons.IMAGE_NOT_TESTED_UPSTREAM)
    is_asked = any(step.action is StepAction.PROMOTE for gate in gates for step in gate.steps or ())
    has_tags = any("@" not in image for each in promotion.status.planned_components for image in each.images)
    return "an image ran there by its tag, and a later environment needs its digest" if is_asked and has_tags else None


def why_verify_again(promotion: Promotion, others: Sequence[Promotion]) -> str | None:
    """Why a release that requires this one waits for another promotion, such as after a ``helm rollback`` by hand."""
    if promotion.status.verified_at is None:
        return None
    for other in others:
        if other.spec.environment_ref != promotion.spec.environment_ref or other.status.has_ended:
            continue
        gates = (gate for gate in other.status.gates if gate.reason == reasons.REQUIREMENT_NOT_VERIFIED)
        steps = (step for gate in gates for step in gate.steps or () if step.action is StepAction.PROMOTE)
        if any(step.object.name == promotion.spec.release_ref.name for step in steps):
            return f"it was changed since it was verified, and {other.spec.release_ref.name} requires it"
    return None


def _has_lost_sign_off(promotion: Promotion, release: Release) -> bool:
    """Whether the sign-off that ended this promotion was taken back, or somebody has rejected the release since.

    A withdrawn sign-off of an earlier promotion does not count.
    """
    own = environment, signed_off_at = promotion.spec.environment_ref.name, promotion.status.finished_at
    if any(each.environment == environment and each.voids(signed_off_at) for each in release.status.rejections or ()):
        return True
    return any(each.withdrawn and (each.name, each.signed_off_at) == own for each in release.status.environments)


def configuration_change(app: Session, promotion: Promotion, application: str, environment: Environment) -> str | None:
    """How the values have changed since the promotion deployed them, or may have; None if they have not.

    Only the operator may read all values, and it does so at intervals, so it is asked to compare them now.
    """
    answer = _ask_operator(app, promotion, application, environment)
    if answer is None:
        return _why_by_status(application, environment)
    if answer.state is ConfigurationState.CURRENT:
        return None
    if answer.state is ConfigurationState.PENDING:
        return f"the configuration has changed: {answer.message}"
    return f"what runs could not be compared with the configuration: {answer.message}"


def _ask_operator(
    app: Session, promotion: Promotion, application: str, environment: Environment
) -> ConfigurationStatus | None:
    """The result of a comparison that begins after this call; None if there is no answer.

    The operator compares, because people who promote usually may not read Secrets.
    """
    if find(environment.status.conditions, reasons.CONFIGURATION_PENDING) is None or missing_operator(app, app.root):
        return None
    name = promotion.metadata.name

    def answer() -> ConfigurationStatus | None:
        # If somebody else has asked since, the answer to them is just as good.
        request = get(app, Promotion, name).metadata.annotations.get(CHECK_CONFIGURATION_ANNOTATION)
        statuses = get(app, Environment, environment.metadata.name).status.configuration
        return next((s for s in statuses if request and (s.application, s.request) == (application, request)), None)

    with suppress(ForbiddenError, TimedOutError):
        patch = {"metadata": {"annotations": {CHECK_CONFIGURATION_ANNOTATION: token_hex(8)}}}
        app.api.merge(PROMOTION, app.namespace, name, patch)
        return wait_for(app, _ANSWERED_WITHIN, answer, lambda: "")
    return None


def _why_by_status(application: str, environment: Environment) -> str | None:
    """Answer ``configuration_change`` from the stored status. What the operator may not have seen counts as changed."""
    status = environment.status
    pending = find(status.conditions, reasons.CONFIGURATION_PENDING)
    states = {entry.application: entry.state for entry in status.configuration}
    # A condition that names no application counts for all.
    summed_up = pending is not None and pending.status != "False" and not states
    if summed_up or states.get(application, ConfigurationState.CURRENT) is not ConfigurationState.CURRENT:
        return "the configuration has changed"
    is_outdated = pending is not None and status.observed_generation != environment.metadata.generation
    if environment.spec.all_sources(application) or is_outdated:
        return "the operator did not say whether the configuration has changed"
    return None
