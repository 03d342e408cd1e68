"""The forms for the authors of a change: edit it, answer a deferral, end an inherited hold, and cancel it."""

from collections.abc import Callable, Iterator, Sequence
from contextlib import suppress
from dataclasses import replace
from typing import Any

from lockflight.api.change_records import REQUESTER
from lockflight.api.changerequest import ChangeRequest, Strategy
from lockflight.api.common import ChangeType, Tier
from lockflight.api.environment import Environment
from lockflight.api.promotion import Promotion
from lockflight.api.release import Release
from lockflight.insight.promotions.headline import change_waited_for
from lockflight.operations.changes import raising as changes
from lockflight.operations.changes.states import (
    why_no_hold_to_end,
    why_not_answerable,
    why_not_cancelable,
    why_not_editable,
)
from lockflight.operations.common.errors import ForbiddenError, NotFoundError
from lockflight.operations.common.objects import get, list_all, parse
from lockflight.operations.releases.builds import list_present
from lockflight.policy.approvals.answers import inherited_holds, standing_deferrals
from lockflight.policy.approvals.rights import APPROVAL_ROLES
from lockflight.policy.approvals.separation_of_duties import lacks_submission
from lockflight.policy.changes.dead_end_steps import can_become_normal
from lockflight.policy.changes.tickets import current_ticket
from lockflight.web import actions, change_fields, forms
from lockflight.web.actions import Action
from lockflight.web.forms import Field, FieldError, Form, Line, Values
from lockflight.web.person import Right
from lockflight.web.session import PageSession
from lockflight.web.visit import Visit

_Prepare = Callable[[PageSession, ChangeRequest, Form], Action]
"""Completes a form that has its title and its way back."""


async def _form(
    visit: Visit, values: Values, verb: str, why_not: Callable[[ChangeRequest], str | None], complete: _Prepare
) -> Form:
    stack, name = visit.request.match_info["stack"], visit.request.match_info["name"]
    form = Form(title=f"{verb} change {name}", back=Line(f"change {name}", visit.link("changes", stack, name)))

    def prepare(app: PageSession) -> Action:
        change = get(app, ChangeRequest, name)
        refusal = why_not(change)
        return Action(replace(form, refusal=refusal)) if refusal else complete(app, change, form)

    return await actions.action_form(visit, values, stack, form.title, form.back, prepare)


def _result(visit: Visit, change: ChangeRequest, sent: str) -> str:
    return visit.link("changes", change.metadata.namespace, change.metadata.name, sent=sent)


@forms.page
async def edit(visit: Visit, values: Values) -> Form:
    """``/edit/{stack}/{name}``."""
    stack = visit.request.match_info["stack"]
    may_submit = await visit.person.may(Right("submit", APPROVAL_ROLES, stack, REQUESTER))

    def complete(app: PageSession, change: ChangeRequest, form: Form) -> Action:
        name, fields = change.metadata.name, list(_fields(visit, app, change))

        def write(app: PageSession, values: Values) -> str:
            written, is_changed = changes.edit_change(app, change, _statements(visit, change, fields, values))
            if not is_changed:
                raise FieldError("", "you have changed nothing")
            edited = parse(app, ChangeRequest, written)
            if may_submit and not app.is_dry_run and lacks_submission(edited, visit.persons):
                changes.submit_change(app, name, edited.metadata.generation)
            return _result(visit, change, "edited")

        # The API server says whether the person may edit it.
        probe, _ = changes.edit_change(app, change, {"title": f"{actions.PLACEHOLDER} {change.metadata.generation}"})
        voided = list(changes.voided_by_edit(change))
        happens = list(_effects_of_edit(change, voided))
        if lacks_submission(parse(app, ChangeRequest, probe), visit.persons):
            submitted = "It is submitted in your name." if may_submit else "Somebody has to submit it again."
            happens.append(Line(submitted, detail="A program has created it."))
        return Action(
            replace(
                form,
                button="Save the change",
                fields=fields,
                warnings=[Line(f"Saving voids {', and '.join(voided)}.")] if voided else [],
                happens=happens,
                basis=[change.metadata.uid, change.metadata.generation, voided],
                is_edit=True,
                command=app.command(f"change edit {name} --assessment RISK"),
                leave="Leave it as it is",
            ),
            write,
            change_fields.PATHS,
        )

    return await _form(visit, values, "Edit", why_not_editable, complete)


def _effects_of_edit(change: ChangeRequest, voided: Sequence[str]) -> Iterator[Line]:
    if voided:
        yield Line("The change has to be approved again.", detail="You cannot approve it yourself.")
    else:
        yield Line("No approval is lost, because none counts yet.", detail="You cannot approve it afterward.")
    if change.spec.releases:
        yield Line("This concerns all its stacks.", detail=", ".join(each.stack for each in change.spec.releases))
    if change.status.change_system is not None:
        yield Line(f"The edited change needs its own approval in {change.status.change_system.name}.")
    for deferral in standing_deferrals(change):
        yield Line(
            f"The deferral of {deferral.by} stays until it is answered or they decide.",
            detail=deferral.entry.comment or "",
        )
    for statement in change.status.missing_statements or ():
        if statement.field.startswith("spec."):
            yield Line("It still needs this from you:", detail=statement.message)


def _fields(visit: Visit, app: PageSession, change: ChangeRequest) -> Iterator[Field]:
    spec, schedule = change.spec, change.spec.schedule
    targets = [each for each in list_all(app, Environment, app.namespace) if each.metadata.name in spec.environments]
    if can_become_normal(change) and spec.standard_change_ref is not None:
        choices = [(spec.type.value, f"Standard: {spec.standard_change_ref.name}"), (ChangeType.NORMAL.value, "Normal")]
        needs = "People approve a normal change. It needs what could go wrong, and the impact on security."
        yield Field(
            "type", "Type of the change", "radio", required=True, default=spec.type.value, choices=choices, help=needs
        )
    states_security = bool(spec.impact and spec.impact.security)
    is_production = states_security or any(each.spec.tier is Tier.PRODUCTION for each in targets)
    yield from change_fields.description(
        spec.dump(),
        is_normal=spec.type is ChangeType.NORMAL,
        needs_security=spec.type is not ChangeType.STANDARD and is_production,
    )
    yield from change_fields.rollback(spec.dump().get("rollbackPlan"), _strategy_of_helm(app, change, targets))
    yield from change_fields.times(visit, *((schedule.start, schedule.end) if schedule else ()))
    freezes = (freeze for gate in change.status.obstacles for freeze in gate.freezes)
    if overridable := {f.name: f.reason for f in freezes if f.override and not f.override_requested}:
        choices = list(overridable.items())
        yield Field(
            "freezes", "Ask to override a freeze", "checkboxes", choices=choices, help="Needs its own approval."
        )


def _strategy_of_helm(app: PageSession, change: ChangeRequest, targets: Sequence[Environment]) -> Strategy | None:
    """Return the rollback strategy with which Helm could undo the change in all environments; None if there is none.

    For releases in other stacks, the change keeps the strategy that it has.
    """
    spec = change.spec
    if spec.activity is not None or spec.removes:
        return None
    release = None
    with suppress(NotFoundError):
        release = get(app, Release, spec.release) if spec.release else None
    strategies = {changes.strategy_of_helm(app, release, target) for target in targets} if release else set()
    if len(strategies) == 1:
        return strategies.pop()
    is_uninstall = spec.rollback_plan is not None and spec.rollback_plan.strategy is Strategy.UNINSTALL
    return Strategy.UNINSTALL if is_uninstall else Strategy.HELM_ROLLBACK


def _statements(visit: Visit, change: ChangeRequest, fields: Sequence[Field], values: Values) -> dict[str, Any]:
    """Return only the fields that the person has edited. A field may show less than the spec, such as no seconds."""
    edited = {field.name for field in fields if values.get(field.name) != field.initial}
    statements: dict[str, Any] = {name: values.get(name) for name in ("title", "reason") if name in edited}
    if "type" in edited:
        for name in ("assessment", "security"):
            if not values.get(name):
                raise FieldError(name, "a normal change needs this")
        statements |= changes.as_normal(change)
    if "assessment" in edited:
        statements["risk"] = {"assessment": values.get("assessment") or None}
    if impact := {name: values.get(name) or None for name in change_fields.IMPACTS if name in edited}:
        statements["impact"] = impact
    plan = change.spec.rollback_plan
    if "steps" in edited or plan is None or plan.strategy != values.get("strategy"):
        statements["rollbackPlan"] = change_fields.rollback_plan(values)
    has_expired = change.spec.schedule is not None and change.spec.schedule.end <= visit.now
    if edited & {"start", "end"} or has_expired:
        statements["schedule"] = change_fields.schedule(visit, values)
    if "freezes" in edited:
        before = change.spec.freeze_override.windows if change.spec.freeze_override else ()
        windows = list(dict.fromkeys((*before, *values.all("freezes"))))
        statements["freezeOverride"] = {"windows": windows, "justification": values.get("reason")}
    return statements


@forms.page
async def answer(visit: Visit, values: Values) -> Form:
    """``/answer/{stack}/{name}``."""
    fields = [Field("comment", "Your answer", "textarea", required=True)]

    def complete(app: PageSession, change: ChangeRequest, form: Form) -> Action:
        name, deferrals = change.metadata.name, standing_deferrals(change)

        def write(app: PageSession, values: Values) -> str:
            changes.answer_deferrals(app, name, values.get("comment"))
            return _result(visit, change, "answered")

        write(app, actions.placeholders(fields))
        happens = [
            Line("The approvers are asked again.", detail="They see your answer next to the question."),
            Line("The deferral no longer keeps the change from starting."),
            Line("No approval is lost, because the change stays as it is.", detail="You cannot approve it afterward."),
        ]
        if lacks_submission(change, visit.persons):
            happens.append(Line("The change is submitted in your name.", detail="A program has created it."))
        if (ticket := current_ticket(change)) is not None and ticket.id is not None:
            happens.append(Line(f"Ticket {ticket.number or ticket.id} in {ticket.system} does not get the answer."))
        return Action(
            replace(
                form,
                button="Send the answer",
                fields=fields,
                warnings=[Line(f"{each.by} asks:", detail=each.entry.comment or "") for each in deferrals],
                happens=happens,
                basis=[change.metadata.uid, [each.index for each in deferrals]],
                command=app.command(f"change answer {name} --comment TEXT"),
            ),
            write,
        )

    return await _form(visit, values, "Answer the deferral of", why_not_answerable, complete)


@forms.page
async def end_hold(visit: Visit, values: Values) -> Form:
    """``/end-hold/{stack}/{name}``."""

    def complete(app: PageSession, change: ChangeRequest, form: Form) -> Action:
        holds = [each for each in inherited_holds(change) if not each.open_in]

        def write(app: PageSession, _values: Values) -> str:
            changes.end_inherited_holds(app, change)
            return _result(visit, change, "hold-ended")

        write(app, actions.placeholders([]))
        happens = [
            Line("The hold no longer keeps the change from starting."),
            Line("No approval is lost, because the change stays as it is.", detail="You cannot approve it afterward."),
        ]
        return Action(
            replace(
                form,
                button="End the hold",
                warnings=[Line(f"Change {each.change} was put on hold:", detail=each.text or "") for each in holds],
                happens=happens,
                basis=[change.metadata.uid, [each.number for each in holds]],
                command=app.command(f"change unhold {change.metadata.name}"),
            ),
            write,
        )

    return await _form(visit, values, "End the inherited hold of", why_no_hold_to_end, complete)


@forms.page
async def cancel(visit: Visit, values: Values) -> Form:
    """``/cancel/{stack}/{name}``."""
    fields = [Field("reason", "Why is it canceled?", "textarea", required=True)]

    def complete(app: PageSession, change: ChangeRequest, form: Form) -> Action:
        def write(app: PageSession, values: Values) -> str:
            changes.cancel_change(app, change.metadata.name, values.get("reason"))
            return _result(visit, change, "canceled")

        write(app, actions.placeholders(fields))
        happens = list(_effects_of_cancel(visit, app, change))
        return Action(
            replace(
                form,
                button="Cancel the change",
                fields=fields,
                happens=happens,
                basis=[change.metadata.uid, [(line.text, line.detail) for line in happens]],
                is_dangerous=True,
                command=app.command(f"change cancel {change.metadata.name} --reason WHY"),
                leave="Keep the change",
            ),
            write,
            {"cancel": "reason"},
        )

    return await _form(visit, values, "Cancel", why_not_cancelable, complete)


def _effects_of_cancel(visit: Visit, app: PageSession, change: ChangeRequest) -> Iterator[Line]:
    stacks = [each.stack for each in change.spec.releases or ()]
    scope = f" in {', '.join(stacks)}" if stacks else ""
    yield Line(f"Nothing more is deployed under this change{scope}. This is final.", detail=change.spec.title)
    if change.status.used_by:
        yield Line("What it has deployed stays, and still has to be reviewed.")
    for promotion in _waiting_promotions(app, change):
        meta = promotion.metadata
        yield Line(f"Promotion {meta.name} ends as Rejected.", visit.link("promotions", meta.namespace, meta.name))
    if change.spec.incident is not None:
        yield Line(f"Incident {change.spec.incident.id} then needs another change.")
    if (ticket := current_ticket(change)) is not None and ticket.id is not None:
        yield Line(f"Ticket {ticket.number or ticket.id} in {ticket.system} no longer permits anything.")


def _waiting_promotions(app: PageSession, change: ChangeRequest) -> Iterator[Promotion]:
    """Yield the promotions that wait under the change, in the stacks that the person may read."""
    meta = change.metadata
    for stack in [each.stack for each in change.spec.releases or ()] or [meta.namespace]:
        with suppress(ForbiddenError):
            known = list_all(app, ChangeRequest, stack) if stack == meta.namespace else [change]
            for promotion in list_present(app, Promotion, stack):
                found = change_waited_for(promotion, known)
                is_its_own = found is not None and found.metadata.uid == meta.uid
                if is_its_own and not promotion.status.has_ended and promotion.status.execution is None:
                    yield promotion
