"""The forms that stop a release on its way or let it continue: abort, hold, and resume a release or a canary."""

from collections.abc import Iterator

from lockflight.api.promotion import Promotion
from lockflight.api.release import Release
from lockflight.operations.calendar.freezes import hold_release
from lockflight.operations.calendar.under_way import left_by_abort
from lockflight.operations.common.objects import get
from lockflight.operations.promotions.canaries import choose_paused, resume_canary
from lockflight.operations.promotions.promoting import abort_promotion
from lockflight.operations.releases.builds import list_present
from lockflight.operations.releases.successors import successors_that_go_on
from lockflight.policy.promotions.attesting import resume_step
from lockflight.policy.promotions.progress import DEPLOYED_AND_WAITING
from lockflight.web import actions, forms
from lockflight.web.actions import Action
from lockflight.web.forms import Field, Form, Line, Values
from lockflight.web.session import PageSession
from lockflight.web.visit import Visit


@forms.page
async def hold(visit: Visit, values: Values) -> Form:
    """``/hold/{stack}/{name}``: a release."""
    return await _hold_form(visit, values, holds=True)


@forms.page
async def resume(visit: Visit, values: Values) -> Form:
    """``/resume/{stack}/{name}``: a release that is on hold."""
    return await _hold_form(visit, values, holds=False)


@forms.page
async def continue_canary(visit: Visit, values: Values) -> Form:
    """``/canary/{stack}/{name}``: the paused canary of a promotion; with ``canary``, that one of several."""
    stack, name = visit.request.match_info["stack"], visit.request.match_info["name"]
    address = visit.link("promotions", stack, name)
    title, back = f"Resume the canary of {name}", Line(f"promotion {name}", address)

    def prepare(app: PageSession) -> Action:
        promotion = get(app, Promotion, name)
        canary = choose_paused(app, promotion, visit.request.query.get("canary"))

        def write(app: PageSession, values: Values) -> str:
            resume_canary(app, promotion, canary, values.get("comment") or None)
            return address

        resume_canary(app, promotion, canary, None)
        release, environment = promotion.spec.release_ref.name, promotion.spec.environment_ref.name
        position = f" at {canary.position}" if canary.position else ""
        form = Form(
            title=title,
            back=back,
            button="Resume the canary",
            fields=[Field("comment", "Comment", "textarea", help="What you have checked.")],
            happens=[
                Line(
                    f"{canary.name} ends its pause{position}, and {release} gets more traffic in {environment}.",
                    detail="During a freeze or outside of the change window, it waits until the calendar allows that.",
                ),
                Line(f"The audit trail records your decision as {canary.role}. It counts for this pause alone."),
            ],
            basis=[promotion.metadata.uid, canary.name, canary.pause, len(promotion.status.attestations)],
            command=resume_step(promotion, canary).command or "",
        )
        return Action(form, write)

    return await actions.action_form(visit, values, stack, title, back, prepare)


@forms.page
async def abort(visit: Visit, values: Values) -> Form:
    """``/abort/{stack}/{name}``: a promotion."""
    stack, name = visit.request.match_info["stack"], visit.request.match_info["name"]
    address = visit.link("promotions", stack, name)
    title, back = f"Abort promotion {name}", Line(f"promotion {name}", address)

    def write(app: PageSession, values: Values) -> str:
        abort_promotion(app, name, values.get("reason"))
        return address

    def prepare(app: PageSession) -> Action:
        promotion = get(app, Promotion, name)
        write(app, values)
        if not app.api.writes:
            return Action(Form(title=title, back=back, refusal="somebody has aborted it already"))
        happens = list(_effects_of_abort(promotion, left_by_abort(app, promotion)))
        form = Form(
            title=title,
            back=back,
            button="Abort the promotion",
            fields=[Field("reason", "Why is it aborted?", "textarea", help="The audit trail keeps it.")],
            happens=happens,
            basis=[promotion.metadata.uid, [line.text for line in happens]],
            is_dangerous=True,
            command=app.command(f"abort {name}"),
        )
        return Action(form, write)

    return await actions.action_form(visit, values, stack, title, back, prepare)


def _effects_of_abort(promotion: Promotion, left: str | None) -> Iterator[Line]:
    """Yield the lines on what an abort does. ``left`` says what is not backed out, if anything."""
    release, environment = promotion.spec.release_ref.name, promotion.spec.environment_ref.name
    phase = promotion.status.phase
    if phase in DEPLOYED_AND_WAITING:
        yield Line(f"{release} stays deployed in {environment}, but does not pass it.", detail="To undo it, roll back.")
    elif phase is not None and phase.executing and left:
        yield Line(f"The deployment of {release} to {environment} stops, but {left}.")
    elif phase is not None and phase.executing:
        yield Line(f"The deployment of {release} stops, and what it has changed in {environment} is rolled back.")
    elif promotion.status.waves:
        yield Line(f"{release} is deployed to no further cluster of {environment}{f', but {left}' if left else ''}.")
    else:
        yield Line(f"{release} is not deployed to {environment}. Nothing there has changed yet.")
    yield Line("This is final. The release can be promoted again.")


async def _hold_form(visit: Visit, values: Values, *, holds: bool) -> Form:
    stack, name = visit.request.match_info["stack"], visit.request.match_info["name"]
    title = f"Put {name} on hold" if holds else f"Resume {name}"
    fields = [Field("reason", "Reason", "textarea", required=True, help="Shown on every promotion that it blocks.")]

    def prepare(app: PageSession) -> Action:
        release = get(app, Release, name)
        application, held = release.spec.application, release.hold
        back = actions.pipeline_of(visit, stack, application)

        def write(app: PageSession, values: Values) -> str:
            hold_release(app, name, values.get("reason") if holds else None)
            return visit.link("pipelines", stack, application, sent="held" if holds else "resumed")

        if holds == (held is not None):
            refusal = f"it is on hold already: {held.reason}" if held else "it is not on hold"
            return Action(Form(title=title, back=back, refusal=refusal))
        write(app, actions.placeholders(fields))
        waiting = [
            promotion
            for promotion in list_present(app, Promotion, stack)
            if promotion.spec.release_ref.name == name
            and not promotion.status.has_ended
            and not promotion.status.execution
        ]
        verb = "waits until the release is resumed" if holds else "starts as soon as all other gates are open"
        first = (
            Line("The hold ends, and the release can be promoted again.", detail=f"Its reason: {held.reason}")
            if held
            else Line("The release is not promoted to further environments. Where it runs, it stays.")
        )
        form = Form(
            title=title,
            back=back,
            button="Put on hold" if holds else "Resume",
            fields=fields if holds else (),
            happens=[
                first,
                *(Line(f"The promotion to {p.spec.environment_ref.name} {verb}.") for p in waiting),
                *map(Line, successors_that_go_on(app, name) if holds else ()),
            ],
            # A hold is never too late to be wanted, but whoever ends one has to know what starts.
            basis=[release.metadata.uid, held and [held.reason, [p.metadata.uid for p in waiting]]],
            command=app.command(f"hold {name} --reason WHY" if holds else f"unhold {name}"),
        )
        return Action(form, write, {"hold": "reason"})

    return await actions.action_form(
        visit, values, stack, title, Line(name, visit.link("releases", stack, name)), prepare
    )
