"""Answers what gates and people need to know about an application that was handed over.

A handover is a removal that uninstalls nothing: Lockflight stops managing the application, and its pods keep running
for another deployer. Drift is not detected there until a deployment "takes it back". To rename an application, people
hand it over and deploy it under the new name, which "takes over" what runs. With a field such as ``renamedFrom``
instead, any gate that forgot to ask for both names could be bypassed. A "copy" is what stays in the old namespace after
a target has moved. It is removed on request, because only people know when traffic has moved.
"""

from collections.abc import Iterator
from datetime import datetime

from lockflight.api.environment import Environment
from lockflight.api.promotion import Action, Phase
from lockflight.api.release import Release
from lockflight.policy.history.helm import target_history
from lockflight.policy.promotions.gate_input import GateInput, PartialInput
from lockflight.policy.promotions.progress import has_left_changes, start_order
from lockflight.policy.releases.services import service_of
from lockflight.policy.targets.absence import is_from_before


def describe_takeovers(environment: Environment, release: Release) -> Iterator[str]:
    """Say what a deployment would take over or take back in its target. No standard change covers that."""
    application = release.spec.application
    namespace = environment.target_namespace(application)
    yield from (f"takes over what runs as application {name}" for name in service_of(environment, release).takes_over)
    if any(each.application == application for each in environment.handovers_in(namespace)):
        yield "takes back what was handed over"
    if _has_copy_in_target(environment, application):
        yield f"returns to the copy that was left behind in {namespace}"


def _has_copy_in_target(environment: Environment, application: str) -> bool:
    place = application, environment.target_namespace(application)
    copies = (row for row in environment.status.left_behind or () if not row.is_failed_installation)
    return any((row.application, row.namespace) == place for row in copies)


def lost_fixes(environment: Environment) -> dict[str, str]:
    """By application with fixes on record: its last version, if that is no longer listed although nobody removed it.

    That is the state after the loss of a hub. A hotfix with that version may return, although its base does not run.
    """
    running = {row.application for row in environment.status.targets}
    return {
        each.application: each.version
        for each in environment.status.fixes or ()
        if each.application not in running and service_of(environment, each.application).absence is None
    }


def awaiting_new_name(environment: Environment) -> Iterator[tuple[str, str]]:
    """Application and version of what was handed over, and still runs as it did then."""
    kept = {each.application for each in environment.status.removed_targets or () if each.kept_running}
    for left in (service_of(environment, application).absence for application in kept):
        if left is not None and left.handed_over and left.version:
            yield left.application, left.version


def is_unwatched(s: PartialInput) -> bool:
    """Whether drift is not detected in the target of a promotion, because what is there was handed over or left."""
    if s.environment is None or s.release is None:
        return False
    is_copy = _has_copy_in_target(s.environment, s.release.spec.application)
    return is_copy or bool(handed_over_at(s) or service_of(s.environment, s.release).handed_over_by)


def handed_over_at(s: PartialInput) -> datetime | None:
    """When the application of a promotion was handed over, unless it has been deployed there since."""
    if s.environment is None or s.release is None:
        return None
    application = s.release.spec.application
    handovers = s.environment.handovers_in(s.environment.target_namespace(application))
    if not s.environment.targets_of(application) and not s.request.left_in:
        # The target may have moved since.
        handovers = tuple(each for each in s.environment.status.removed_targets or () if each.kept_running)
    if times := [each.removed_at for each in handovers if each.application == application]:
        return max(times)
    # The status of the environment follows a moment later.
    last = target_history(s).last_change() if any(each.spec.hands_over for each in s.objects.other_promotions) else None
    if last is None or last.status.application != application or not last.spec.hands_over:
        return None
    # The history leaves out this promotion, whose gates are asked again when its drift is reverted.
    own = s.request.promotion
    has_taken_back = own is not None and has_left_changes(own) and start_order(own) > start_order(last)
    return last.status.finished_at if last.status.phase is Phase.SUCCEEDED and not has_taken_back else None


def may_take_back(s: GateInput, handover: datetime) -> bool:
    """Whether a person has asked for this deployment since the handover, or asks what it would need."""
    return (
        s.request.action is Action.DEPLOY and not is_from_before(s.request.promotion, handover) and not is_automatic(s)
    )


def is_automatic(s: GateInput) -> bool:
    """Whether the operator has created the promotion."""
    if (promotion := s.request.promotion) is None:
        return False
    if promotion.spec.follows is not None:
        return promotion.spec.only_follows
    meta = promotion.metadata
    return meta.may_be_by_operator and bool(meta.resource_version and s.effective.spec.auto_promote)
