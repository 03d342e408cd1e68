"""Chooses the button (an ``Offer``) that leads from a next step, such as "approve the change", to its form."""

from collections.abc import Sequence
from dataclasses import dataclass, replace
from typing import Literal

from lockflight.api.changerequest import ChangeRequest
from lockflight.api.freezewindow import FreezeWindow
from lockflight.api.kinds import BY_NAME, CHANGE_REQUEST, FREEZE_WINDOW, PROMOTION, RELEASE
from lockflight.api.next_steps import NextStep, StepAction
from lockflight.api.promotion import Action, Promotion
from lockflight.api.release import Release
from lockflight.operations.changes.states import why_not_answerable, why_not_cancelable, why_not_editable
from lockflight.policy.promotions.canaries.progress import paused_canaries
from lockflight.web.readable import ReadableObjects
from lockflight.web.visit import Visit


@dataclass(frozen=True, slots=True)
class Offer:
    """A button that opens a form."""

    label: str
    link: str
    tone: Literal["", "primary", "next", "danger"] = ""
    """Only ``with_main`` makes one primary. ``next`` is for what moves something else on."""
    about: str = ""
    """For those who hear the label without what is around it."""


def with_main(offers: Sequence[Offer], main: Offer | None) -> list[Offer]:
    """The main button, and then the offers that lead elsewhere."""
    if main is None:
        return list(offers)
    return [replace(main, tone="primary"), *(each for each in offers if each.link != main.link)]


def button_for(visit: Visit, objects: ReadableObjects, step: NextStep) -> Offer | None:
    """Return the step's button; None if no page has a form for it. The person's rights are not checked here."""
    kind, stack, name = step.object.kind, step.object.namespace, step.object.name
    if not step.action.needs_people:
        return None
    if kind == CHANGE_REQUEST.name:
        change = objects.get(ChangeRequest, stack, name)
        form = _on_change(visit, objects, step, change) if change else None
        return form or Offer("Open the change", visit.link("changes", stack, name))
    if kind == PROMOTION.name:
        promotion = objects.get(Promotion, stack, name)
        return _on_promotion(visit, objects, step, promotion) if promotion else None
    if kind == RELEASE.name:
        release = objects.get(Release, stack, name)
        return _on_release(visit, step, release, step.environment) if release else None
    if kind == FREEZE_WINDOW.name and step.action is StepAction.UNHOLD:
        freeze = objects.get(FreezeWindow, stack, name)
        # A train has a hold in each stack, and its form ends them together. It cannot end one for all stacks.
        if freeze is not None and freeze.spec.train is not None and stack != visit.site.root:
            return Offer("Resume", visit.link("trains", "unhold", day=freeze.spec.train.name))
        return Offer("Lift the freeze", visit.link("lift", stack, name))
    is_approval = step.action is StepAction.APPROVE
    return Offer("Open the rule", visit.link("rules", stack, BY_NAME[kind].plural, name)) if is_approval else None


def _on_change(visit: Visit, objects: ReadableObjects, step: NextStep, change: ChangeRequest) -> Offer | None:
    stack, name = change.metadata.namespace, change.metadata.name
    release = objects.get(Release, stack, change.spec.release)
    is_unsubmitted = any(each.field == "status.submissions" for each in change.status.missing_statements or ())
    if step.action is StepAction.SUBMIT and is_unsubmitted:
        if release is None or change.spec.removes:
            return None
        form = visit.link("promote", stack, change.spec.environments[0], release.metadata.name)
        return Offer(f"Submit the change for {release.spec.version}", form)
    if step.action is StepAction.SUBMIT and why_not_answerable(change) is None:
        return Offer("Answer the deferral", visit.link("answer", stack, name))
    if step.action is StepAction.EDIT_CHANGE and why_not_editable(change) is None:
        label = f"Edit the change for {release.spec.version}" if release else "Edit the change"
        return Offer(label, visit.link("edit", stack, name))
    if step.action is StepAction.END and why_not_cancelable(change) is None:
        return Offer("Cancel the change", visit.link("cancel", stack, name))
    return None


def _on_promotion(visit: Visit, objects: ReadableObjects, step: NextStep, promotion: Promotion) -> Offer | None:
    stack, name, spec = promotion.metadata.namespace, promotion.metadata.name, promotion.spec
    if step.action is StepAction.SIGN_OFF:
        return Offer("Try it and sign off", visit.link("sign-off", stack, name))
    if step.action is StepAction.REPORT:
        paused = next((each.name for each in paused_canaries(promotion) if each.role == step.who), None)
        return (
            Offer(f"Resume {paused}", visit.link("canary", stack, name, canary=paused), about=name) if paused else None
        )
    release = objects.get(Release, stack, spec.release_ref.name)
    if release is None or spec.action is not Action.DEPLOY or step.action is StepAction.UNHOLD:
        return None
    return _on_release(visit, step, release, spec.environment_ref.name)


def _on_release(visit: Visit, step: NextStep, release: Release, environment: str | None) -> Offer | None:
    stack, name, version = release.metadata.namespace, release.metadata.name, release.spec.version
    if step.action is StepAction.UNHOLD:
        return Offer(f"Resume {version}", visit.link("resume", stack, name))
    if environment is not None and step.action is StepAction.PROMOTE:
        return Offer(f"Promote {version} to {environment}", visit.link("promote", stack, environment, name))
    if environment is not None and step.action is StepAction.RAISE_CHANGE:
        form = visit.link("promote", stack, environment, name, replaces=step.displaces)
        return Offer(f"Raise a change for {version}", form)
    return None
