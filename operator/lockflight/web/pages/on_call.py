"""The forms for an incident: roll back, and raise an emergency."""

from collections.abc import Iterator, Sequence
from dataclasses import replace
from typing import Final

from aiohttp import web

from lockflight.api.change_records import Incident, IncidentSeverity
from lockflight.api.consequences import ConsequenceKind
from lockflight.api.environment import Environment, TargetStatus
from lockflight.api.kinds import CHANGE_REQUEST
from lockflight.api.promotion import Action as PromotionAction
from lockflight.api.release import Release
from lockflight.insight.steps.stack_objects import StackObjects
from lockflight.operations.changes import emergencies
from lockflight.operations.changes import raising as changes
from lockflight.operations.changes.consequences import consequences_in
from lockflight.operations.common.objects import get
from lockflight.operations.common.stacks import read_stack
from lockflight.operations.promotions import rollbacks
from lockflight.operations.promotions.promoting import ensure_promotion, requires_change
from lockflight.operations.promotions.repeated_rollbacks import EarlierOrder, rolled_back_already, waiting_rollback
from lockflight.operations.promotions.rollback_changes import (
    RollbackRequest,
    ensure_change,
    plan_to_undo,
    usable_change,
)
from lockflight.operations.promotions.running import last_deployment, runs_there
from lockflight.operations.releases.builds import Scope
from lockflight.policy.calendar.freezes import freezes_for_target
from lockflight.policy.calendar.windows import Target
from lockflight.policy.changes.account.consequences import Order
from lockflight.policy.history.migrations import may_follow
from lockflight.policy.releases.versions import highest_running, version_order
from lockflight.web import actions, change_fields, forms
from lockflight.web.actions import Action
from lockflight.web.change_fields import rollback_plan
from lockflight.web.consequences import warnings_of
from lockflight.web.forms import Field, FieldError, Form, Line, Values
from lockflight.web.pages.promote import ROLLBACK_FIELDS
from lockflight.web.session import PageSession
from lockflight.web.visit import Visit

_MAX_OTHERS: Final = 5
_MARKS: Final = {
    ConsequenceKind.WAS_TAKEN_BACK: "taken back before",
    ConsequenceKind.CONTAINS_ROLLED_BACK: "contains a rolled-back version",
}
_REASON: Final = Field("reason", "Why is it rolled back?", "textarea", help="The audit trail keeps it.")
_CHANGE_FIELDS: Final = (replace(_REASON, required=True), change_fields.ASSESSMENT)


@forms.page
async def roll_back(visit: Visit, values: Values) -> Form:
    """``/rollback/{stack}/{environment}/{name}``: an application, to the release before or to that in ``to``."""
    stack, environment, application = _place(visit)
    title, current_values = f"Roll back {application} in {environment}", _wants_current_values(visit)
    back = actions.pipeline_of(visit, stack, application)

    def prepare(app: PageSession) -> Action:
        target, objects = get(app, Environment, environment), read_stack(app, app.root, scope=Scope(application))
        if (earlier := _rolled_back_already(visit, app, target, application)) is not None:
            return Action(_ordered_before(visit, title, earlier))
        running = runs_there(app, target, application)
        retreat, others = _way_back(visit, app, target, running)
        waiting = waiting_rollback(app, target, retreat.release, retreat.action)
        release, change, is_chosen = retreat.release, retreat.change, bool(visit.request.query.get("to"))
        request = RollbackRequest(retreat.action, release, target, earlier_secrets=retreat.earlier_secrets)
        is_direct = not request.removes and (not is_chosen or change is not None)
        if change is None and requires_change(target):
            change = usable_change(app, request)
        fields = _CHANGE_FIELDS if change is None and requires_change(target) else (_REASON,)

        def write(app: PageSession, values: Values) -> str:
            stated = replace(request, reason=values.get("reason"), assessment=values.get("assessment"))
            name = change or ensure_change(app, stated)[0]
            promotion, _ = ensure_promotion(
                app,
                release.metadata.name,
                environment,
                name,
                stated.action,
                stated.reason,
                current_values=current_values,
                earlier_secrets=retreat.earlier_secrets,
            )
            return str(promotion["metadata"]["name"])

        promotion = write(app, actions.placeholders(fields))
        if not app.api.writes:
            return Action(
                _ordered_before(visit, title, waiting) if waiting else _under_way(visit, title, stack, promotion)
            )
        happens = [_goes_back(retreat, running, environment)]
        if change is not None:
            namespace, _, name = change.rpartition("/")
            happens.append(Line(f"It runs under change {change}.", visit.link("changes", namespace or stack, name)))
        happens += [
            Line(f"Change {write.name} is raised, and its approvers are asked.")
            for write in app.api.writes
            if write.kind is CHANGE_REQUEST
        ]
        options = f" --to {release.metadata.name}" if is_chosen else ""
        options += " --current-values" if current_values else " --earlier-secrets" * retreat.earlier_secrets
        form = Form(
            title=title,
            back=back,
            button=f"{'Uninstall' if request.removes else 'Roll back to'} {release.spec.version}",
            fields=fields,
            happens=happens,
            warnings=list(warnings_of(visit, app, objects, retreat.order(target))),
            missing=actions.still_missing(visit, app, objects, release, promotion, ran_before=is_direct),
            others=_other_versions(visit, app, objects, retreat.order(target), others),
            basis=[change, actions.basis_of(app, release, target)],
            is_dangerous=True,
            command=app.command(f"rollback {application} --env {environment}{options} --reason WHY"),
        )
        return Action(
            form,
            lambda app, values: visit.link("promotions", stack, write(app, values)),
            {"risk.assessment": "assessment"},
        )

    return await actions.action_form(visit, values, stack, title, back, prepare)


@forms.page
async def emergency(visit: Visit, values: Values) -> Form:
    """``/emergency/{stack}/{environment}/{name}``: roll back in an emergency, or deploy the release in ``deploy``."""
    stack, environment, application = _place(visit)
    fix = visit.request.query.get("deploy")
    current_values = not fix and _wants_current_values(visit)
    title = (
        f"Emergency: deploy {fix} to {environment}" if fix else f"Emergency: roll back {application} in {environment}"
    )
    back = actions.pipeline_of(visit, stack, application)

    def prepare(app: PageSession) -> Action:
        target, objects = get(app, Environment, environment), read_stack(app, app.root, scope=Scope(application))
        if not fix and (earlier := _rolled_back_already(visit, app, target, application)) is not None:
            return Action(_ordered_before(visit, title, earlier))
        running = runs_there(app, target, application)
        if fix:
            release, others = _fix(app, objects, target, fix, running)
            action, effect = PromotionAction.DEPLOY, _replaces(release, running, environment)
            plan = changes.possible_draft(app, release, target).get("rollbackPlan")
            command = app.command(f"emergency deploy {fix} --env {environment} --incident INCIDENT")
            order = Order(action=action, release=release, environment=environment)
        else:
            retreat, others = _way_back(visit, app, target, running, is_emergency=True)
            if (waiting := waiting_rollback(app, target, retreat.release, retreat.action)) is not None:
                return Action(_ordered_before(visit, title, waiting, "; to order it anew, abort that first"))
            release, action, effect = retreat.release, retreat.action, _goes_back(retreat, running, environment)
            plan = plan_to_undo(app, RollbackRequest(action, release, target))
            command = app.command(f"emergency rollback {application} --env {environment} --incident INCIDENT")
            command += "" if action is PromotionAction.REMOVE else f" --to {release.metadata.name}"
            command += " --current-values" if current_values else " --earlier-secrets" * retreat.earlier_secrets
            order = retreat.order(target)
        fields = [*_incident_fields(visit, objects, release, target), *(() if plan else ROLLBACK_FIELDS)]

        def described(app: PageSession, values: Values) -> emergencies.Emergency:
            incident = _incident(visit, values)
            return emergencies.Emergency(
                release,
                target,
                action,
                incident,
                plan or rollback_plan(values) or {},
                values.get("reason") or None,
                freezes=values.all("freezes"),
                earlier_secrets=order.earlier_secrets,
                name=emergencies.free_change_name(
                    app, values.get("incident"), release.metadata.name, environment, action
                ),
            )

        way = emergencies.environments_to_pass(app, described(app, actions.placeholders(fields)))

        def write(app: PageSession, values: Values) -> str:
            request = described(app, values)
            change, _ = emergencies.ensure_emergency_change(app, request)
            name, reason = change["metadata"]["name"], None if fix else request.reason
            promotion, _ = ensure_promotion(
                app,
                release.metadata.name,
                environment,
                name,
                action,
                reason,
                current_values=current_values,
                earlier_secrets=order.earlier_secrets,
                for_emergency=True,
            )
            emergencies.promote_for_tests(app, release.metadata.name, way)
            return str(promotion["metadata"]["name"])

        promotion = write(app, actions.placeholders(fields))
        form = Form(
            title=title,
            back=back,
            button="Raise the emergency",
            fields=fields,
            happens=[
                Line("An emergency change is raised, and its approvers are asked.", detail="It is reviewed afterward."),
                *(Line(f"It is first promoted to {each}, in place of what is tested there.") for each in way),
                effect,
            ],
            warnings=list(warnings_of(visit, app, objects, replace(order, is_emergency=True))),
            missing=actions.still_missing(visit, app, objects, release, promotion),
            others=_other_versions(visit, app, objects, order, others),
            basis=actions.basis_of(app, release, target),
            is_dangerous=True,
            command=command,
        )
        paths = {"rollbackPlan": "steps", "rollback_plan": "steps", "freezeOverride": "freezes"}
        return Action(form, lambda app, values: visit.link("promotions", stack, write(app, values)), paths)

    return await actions.action_form(visit, values, stack, title, back, prepare)


def _place(visit: Visit) -> tuple[str, str, str]:
    info = visit.request.match_info
    return info["stack"], info["environment"], info["name"]


def _way_back(
    visit: Visit, app: PageSession, target: Environment, running: TargetStatus, *, is_emergency: bool = False
) -> tuple[rollbacks.Retreat, list[Release]]:
    """How to go back, and the latest other releases that ran there."""
    name = visit.request.query.get("to")
    to = _of_application(app, name, running) if name else None
    retreat = rollbacks.choose_retreat(app, target, running, to, is_emergency=is_emergency)
    retreat = rollbacks.with_current_values(retreat) if _wants_current_values(visit) else retreat
    retreat = rollbacks.with_earlier_secrets(retreat) if visit.request.query.get("values") == "earlier" else retreat
    earlier = last_deployment(app, target, running).earlier_releases
    return retreat, [other for other in earlier if other.metadata.name != retreat.release.metadata.name][:_MAX_OTHERS]


def _wants_current_values(visit: Visit) -> bool:
    return visit.request.query.get("values") == "current"


def _other_versions(
    visit: Visit, app: PageSession, objects: StackObjects, order: Order, releases: Sequence[Release]
) -> list[Line]:
    """Links to the same form for other releases, each marked if it has a rollback in its past."""
    is_fix, lines = order.action is PromotionAction.DEPLOY, []
    for release in releases:
        other = replace(order, release=release, action=order.action if is_fix else PromotionAction.ROLLBACK)
        kinds = {each.kind for each in consequences_in(app, objects, other)}
        mark = next((f" ({text})" for kind, text in _MARKS.items() if kind in kinds), "")
        link = visit.request.rel_url.with_query({"deploy" if is_fix else "to": release.metadata.name})
        lines.append(Line(release.spec.version + mark, str(link)))
    return lines


def _rolled_back_already(visit: Visit, app: PageSession, target: Environment, application: str) -> EarlierOrder | None:
    name = visit.request.query.get("to")
    to = get(app, Release, name) if name else None
    is_own = to is None or to.spec.application == application
    return rolled_back_already(app, target, application, to) if is_own else None


def _ordered_before(visit: Visit, title: str, earlier: EarlierOrder, more: str = "") -> Form:
    meta, further = earlier.promotion.metadata, earlier.further
    back = Line(f"promotion {meta.name}", visit.link("promotions", meta.namespace, meta.name))
    others = [further] if further is not None and earlier.promotion.spec.action is PromotionAction.ROLLBACK else []
    links = [Line(r.spec.version, str(visit.request.rel_url.with_query(to=r.metadata.name))) for r in others]
    return Form(title=title, back=back, refusal=earlier.describe(visit.zone) + more, others=links)


def _fix(
    app: PageSession, objects: StackObjects, target: Environment, name: str, running: TargetStatus
) -> tuple[Release, list[Release]]:
    """The release to deploy, and the highest others that are newer than what runs."""
    releases = objects.store.siblings(objects.stack, running.application)
    newer = [
        release
        for release in releases.values()
        if release.metadata.name != name
        and may_follow(target, release, releases)
        and version_order(release.spec.version) > highest_running(running)
    ]
    newer.sort(key=lambda release: version_order(release.spec.version))
    # A fix is usually the next version, not the one that is being developed.
    return _of_application(app, name, running), newer[:_MAX_OTHERS]


def _of_application(app: PageSession, name: str, running: TargetStatus) -> Release:
    release = get(app, Release, name)
    if release.spec.application != running.application:
        raise web.HTTPNotFound(text=f"{name} is not a release of {running.application}.")
    return release


def _replaces(release: Release, running: TargetStatus, environment: str) -> Line:
    return Line(
        f"{release.spec.version} replaces {running.shown_version} in {environment} as soon as all gates are open."
    )


def _goes_back(retreat: rollbacks.Retreat, running: TargetStatus, environment: str) -> Line:
    if retreat.action is PromotionAction.REMOVE:
        return Line(
            f"{running.shown_version} is uninstalled from {running.namespace} as soon as all gates are open.",
            detail="Its data stays.",
        )
    if what := retreat.restores:
        return Line(f"{running.version} gets its earlier {what} in {environment} as soon as all gates are open.")
    return _replaces(retreat.release, running, environment)


def _under_way(visit: Visit, title: str, stack: str, promotion: str) -> Form:
    back = Line(f"promotion {promotion}", visit.link("promotions", stack, promotion))
    return Form(title=title, back=back, refusal=f"promotion {promotion} does this already")


def _incident_fields(visit: Visit, objects: StackObjects, release: Release, target: Environment) -> Iterator[Field]:
    yield Field("incident", "Incident", required=True, help="Its number, such as INC-77.", max_length=64)
    severities: Sequence[str] = sorted(emergencies.accepted_severities(target) or IncidentSeverity)
    choices = [(str(severity), str(severity)) for severity in severities]
    yield Field("severity", "Severity", "radio", required=True, default=choices[0][0], choices=choices)
    yield Field("reason", "What is wrong?", "textarea")
    place = Target.of(target, release)
    freezes = freezes_for_target(
        actions.input_of(objects, release, target.metadata.name).objects.freezes, place, visit.now
    )
    if overridable := [active.freeze for active in freezes.active if active.freeze.spec.override]:
        choices = [(freeze.metadata.name, freeze.spec.reason) for freeze in overridable]
        yield Field(
            "freezes", "Ask to override a freeze", "checkboxes", choices=choices, help="Needs its own approval."
        )


def _incident(visit: Visit, values: Values) -> dict[str, object]:
    number = values.get("incident")
    if len(number.split()) != 1:
        raise FieldError("incident", "write its number without spaces, such as INC-77")
    opened_at = visit.now.replace(microsecond=0)
    return Incident(id=number, severity=IncidentSeverity(values.get("severity")), opened_at=opened_at).dump()
