"""Warns a person who sets a hold, a freeze, or a rejection of the deployments that have got too far to be stopped."""

from collections.abc import Callable, Iterator
from contextlib import suppress

from lockflight.api.changerequest import ChangeRequest, Strategy
from lockflight.api.environment import Environment
from lockflight.api.freezewindow import FreezeWindow
from lockflight.api.kinds import CHANGE_REQUEST
from lockflight.api.promotion import Action, Phase, Promotion
from lockflight.operations.common.errors import CliError
from lockflight.operations.common.objects import list_all, parse
from lockflight.operations.common.session import Session
from lockflight.operations.releases.builds import list_present
from lockflight.policy.calendar.windows import Target, freeze_selects
from lockflight.policy.promotions.progress import DEPLOYED_AND_WAITING, clusters_with_release

_BY_PEOPLE = (Strategy.MANUAL, Strategy.RESTORE, Strategy.ROLL_FORWARD)


def note_too_late(app: Session, is_meant: Callable[[Promotion], bool], *, in_all_stacks: bool = False) -> None:
    """Warn of the deployments that a hold or a decision does not stop: no gate is asked once everything is applied."""
    for each in filter(is_meant, _begun(app, in_all_stacks=in_all_stacks)):
        meta, phase = each.metadata, each.status.phase
        if phase is Phase.VERIFYING:
            abort = f"lockflight -n {meta.namespace} abort {meta.name}"
            app.note(f"! this does not stop promotion {meta.name}, which is {phase}: to stop it, run {abort}")
        elif phase in DEPLOYED_AND_WAITING and each.status.change is not None:
            app.note(f"! this does not stop promotion {meta.name}, and {_what_stays(each)}")


def note_too_late_for_change(app: Session, change: ChangeRequest) -> None:
    """Warn of the unfinished deployments under a change that can no longer be stopped."""
    if uids := {use.promotion_uid for use in change.status.used_by if not use.finished}:
        note_too_late(app, lambda each: each.metadata.uid in uids, in_all_stacks=change.spec.releases is not None)


def note_not_aborted(app: Session, freeze: FreezeWindow) -> None:
    """Warn of the deployments that a freeze with ``onRunning: Abort`` does not back out, or not in all clusters."""
    for each in _begun(app, in_all_stacks=app.namespace == app.root):
        with suppress(CliError):
            environments = list_all(app, Environment, each.metadata.namespace)
            own = (found for found in environments if found.metadata.name == each.spec.environment_ref.name)
            is_selected = any(freeze_selects(freeze, Target.of(found, each.application)) for found in own)
            if is_selected and (left := left_by_abort(app, each)):
                app.note(f"! this does not undo promotion {each.metadata.name}; {left}")


def left_by_abort(app: Session, promotion: Promotion) -> str | None:
    """What an abort does not back out, and how to undo that; None if nothing is known to stay."""
    status = promotion.status
    if status.phase in DEPLOYED_AND_WAITING:
        return _what_stays(promotion)
    if promotion.spec.action is not Action.DEPLOY or status.execution is None:
        return None
    if status.irreversible:
        return "nothing is backed out, because the release is irreversible: deploy a fix"
    if (strategy := _strategy_of(app, promotion)) in _BY_PEOPLE:
        return f"nothing is backed out, because the rollback plan of change {status.change} is {strategy}"
    clusters = clusters_with_release(status.waves)
    return _what_stays(promotion, f" in {', '.join(clusters)}") if clusters else None


def _what_stays(promotion: Promotion, where: str = "") -> str:
    """Say that the release stays deployed, with the command that rolls it back."""
    stack, environment = promotion.metadata.namespace, promotion.spec.environment_ref.name
    rollback = f"lockflight -n {stack} rollback {promotion.application} --env {environment}"
    return f"the release stays deployed{where}: to undo that, run {rollback}"


def _strategy_of(app: Session, promotion: Promotion) -> Strategy | None:
    """Return the rollback strategy of the promotion's change; None if there is none, or it cannot be read."""
    namespace, _, name = (promotion.status.change or "").rpartition("/")
    with suppress(CliError):
        if name:
            manifest = app.api.get(CHANGE_REQUEST, namespace or promotion.metadata.namespace, name)
            plan = parse(app, ChangeRequest, manifest).spec.rollback_plan
            return plan.strategy if plan else None
    return None


def _begun(app: Session, *, in_all_stacks: bool) -> Iterator[Promotion]:
    """The deployments that have begun, and that nobody has aborted, as far as the person may read them."""
    # The stop itself has been written, so no failure to read may make it look as if it had not.
    with suppress(CliError):
        for each in list_present(app, Promotion, None if in_all_stacks else app.namespace):
            is_open = not (each.status.has_ended or each.spec.abort)
            if is_open and each.spec.action is Action.DEPLOY and each.status.execution is not None:
                yield each
