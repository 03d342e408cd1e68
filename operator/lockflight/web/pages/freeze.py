"""The forms that declare a freeze, now or for later, and that lift one."""

from collections.abc import Iterator, Sequence
from contextlib import suppress
from dataclasses import replace
from datetime import datetime, timedelta
from textwrap import shorten
from typing import Final

from lockflight.api.changerequest import ChangeRequest
from lockflight.api.common import ChangeType, Meta, Tier, abridged, counted
from lockflight.api.environment import Environment
from lockflight.api.freezewindow import FreezePhase, FreezeWindow, FreezeWindowSpec
from lockflight.api.promotion import Promotion
from lockflight.api.release import Release
from lockflight.insight.common.wording import at
from lockflight.insight.steps.wording import role_name
from lockflight.operations.calendar import freezes
from lockflight.operations.calendar.stop_names import check_freeze
from lockflight.operations.common.errors import AlreadyExistsError, InputError
from lockflight.operations.common.objects import create, get
from lockflight.operations.common.reading import readable_objects
from lockflight.policy.calendar.freezes import FreezeTime
from lockflight.policy.calendar.held_releases import held_releases
from lockflight.policy.calendar.windows import FOREVER, Target, freeze_selects
from lockflight.policy.common.object_names import numbered
from lockflight.web import actions, forms, offers
from lockflight.web.actions import Action
from lockflight.web.forms import Field, FieldError, Form, Line, Values
from lockflight.web.readable import ReadableObjects
from lockflight.web.session import PageSession
from lockflight.web.visit import Visit

_MAX_NAMED: Final = 20
_MAX_REASON: Final = 1024
_TYPING_TIME: Final = timedelta(minutes=10)
"""A start that is no longer ago than this means now."""
_TIERS: Final = tuple(
    (tier.value, "System test" if tier is Tier.SYSTEM_TEST else tier.value) for tier in reversed(Tier)
)
_STAYS_UNTIL_APPROVED: Final = "Lifting needs approval. Until then, the freeze stays in force."
_EXEMPT: Final = ((ChangeType.EMERGENCY.value, "Emergency changes"), (ChangeType.STANDARD.value, "Standard changes"))


@forms.page
async def declare(visit: Visit, values: Values) -> Form:
    """``/freeze``: ``stack``, ``start``, and ``end`` propose values."""
    visible, root = await visit.stacks(), visit.site.root
    namespaces = await offers.freezable(visit, visible)
    form = Form(title="Declare a freeze", back=Line("Calendar", visit.link("calendar")))
    if not namespaces:
        return replace(form, refusal="you may not declare freezes: ask for the permission to create freezewindows")
    namespace = values.get("stack") if values.get("stack") in namespaces else namespaces[0]
    stacks = visible if namespace == root else [namespace]
    objects = await visit.objects(stacks)
    form = replace(form, button="Declare the freeze", fields=_fields(visit, namespaces), can_preview=True)

    def write(app: PageSession, values: Values) -> str:
        spec = _checked_spec(app, visit, values, values.get("reason"))
        # Read first: a twin that is declared after this is either found, or has the same name.
        taken_names = {each.metadata.name for each in readable_objects(app, FreezeWindow, app.namespace)}
        if freezes.same_freeze(app, spec) is None:
            # The name is the same if the form is sent twice at once, also from two tabs or to two replicas.
            name = forms.fingerprint([values.all(field.name) for field in form.fields])[:10]
            with suppress(AlreadyExistsError):
                create(app, FreezeWindow, numbered(f"freeze-{name}", taken_names), spec.dump())
        return visit.link("calendar", month=spec.start[:7], sent="frozen")

    def prepare(app: PageSession) -> Action:
        try:
            spec = _checked_spec(app, visit, values, values.get("reason")[:_MAX_REASON] or actions.PLACEHOLDER)
        except FieldError as error:
            unknown = [Line("That depends on the values above.")]
            return Action(replace(form, errors={error.field: str(error)}, happens=unknown), write)
        if (twin := freezes.same_freeze(app, spec)) is not None:
            back = Line("Calendar", visit.link("calendar", month=spec.start[:7]))
            return Action(
                Form(title=form.title, back=back, refusal=f"this freeze exists already: {twin.metadata.name}")
            )
        freeze = FreezeWindow(metadata=Meta(name="planned", namespace=namespace), spec=spec)
        trains = [Line(text) for text in freezes.trains_frozen_by(app, freeze)]
        return Action(
            replace(form, command=_command(app, values, spec), missing=trains, basis=sorted(_over(app))), write
        )

    form = await actions.action_form(visit, values, namespace, form.title, form.back, prepare)
    if form.errors or form.send is None:
        return form
    freeze = FreezeWindow(metadata=Meta(name="planned", namespace=namespace), spec=_spec(visit, values, "planned"))
    happens = list(_effects(visit, values, objects, stacks, freeze))
    if not await offers.for_freeze(visit, freeze):
        happens.append(Line("You cannot lift it yourself.", detail="Approvers and governors can."))
    warnings = []
    if (wanted := values.get("stack")) and wanted != namespace:
        choices = ", ".join(name for name in namespaces if name != root) or "none"
        warnings.append(Line(f"You can freeze no stack {wanted}, only {choices}."))
    basis = [form.basis, [(line.text, line.detail) for line in (*warnings, *happens)]]
    return replace(form, warnings=warnings, happens=happens, basis=basis)


def _over(app: PageSession) -> set[str]:
    """The names of the freezes that are lifted or have ended. A form from before that must not bring one back."""
    found = readable_objects(app, FreezeWindow, app.namespace)
    return {
        each.metadata.name for each in found if freezes.requested_lift(each) or each.status.phase is FreezePhase.ENDED
    }


def _fields(visit: Visit, namespaces: Sequence[str]) -> list[Field]:
    stacks = [(name, "All stacks" if name == visit.site.root else name) for name in namespaces]
    return [
        Field("reason", "Reason", "textarea", required=True, help="Shown on every promotion that it blocks."),
        Field("stack", "Stack", "select", required=True, default=namespaces[0], choices=stacks),
        Field("tiers", "Tiers", "checkboxes", required=True, default=Tier.PRODUCTION.value, choices=_TIERS),
        Field("environments", "Only these environments", help="Names, with commas. Empty: all in those tiers."),
        Field("applications", "Only these applications", help="Names, with commas. Empty: all."),
        Field("futureNames", "Names that are yet to come", help="Those of the above that nothing has yet."),
        Field("start", "Start", "datetime-local", help=f"In {visit.zone.key}. Empty: now."),
        Field("end", "End", "datetime-local", help=f"In {visit.zone.key}. Empty: until it is lifted."),
        Field("exempt", "Let these pass", "checkboxes", default=ChangeType.EMERGENCY.value, choices=_EXEMPT),
    ]


def _checked_spec(app: PageSession, visit: Visit, values: Values, reason: str) -> FreezeWindowSpec:
    """Return the freeze that the form describes. Raises FieldError, also for a name that nothing has."""
    spec = _spec(visit, values, reason)
    try:
        check_freeze(app, spec, advice="if it is yet to come, also enter it under “Names that are yet to come”")
    except InputError as error:
        raise FieldError(error.field, error.problem) from error
    return spec


def _spec(visit: Visit, values: Values, reason: str) -> FreezeWindowSpec:
    """Return the freeze that the form describes, without checking its names. Raises FieldError."""
    start, end = actions.instant_of(visit, values, "start"), actions.instant_of(visit, values, "end")
    if start is not None and start < visit.now - _TYPING_TIME:
        raise FieldError("start", "this has passed: leave it empty to begin now")
    start = max(start or visit.now, visit.now)
    if end is not None and end <= start:
        raise FieldError("end", "this has to be in the future, and after the start")
    tiers = [tier for tier, _ in _TIERS if tier in values.all("tiers", Tier.PRODUCTION.value)]
    if not tiers:
        raise FieldError("tiers", "choose at least one")
    first, last = (freezes.wall_clock(time.astimezone(visit.zone)) if time else None for time in (start, end))
    exempt = [kind for kind, _ in _EXEMPT if kind in values.all("exempt", ChangeType.EMERGENCY.value)]
    names = {field: _names(values, field) for field in ("environments", "applications", "futureNames")}
    try:
        return freezes.freeze_spec(
            reason,
            visit.zone.key,
            str(first),
            last,
            tiers=tiers,
            exempt=exempt,
            future=names["futureNames"],
            environments=names["environments"],
            applications=names["applications"],
        )
    except InputError as error:
        raise FieldError(error.field.partition(".")[0], error.problem) from error


def _names(values: Values, field: str) -> list[str]:
    return list(dict.fromkeys(values.get(field).replace(",", " ").split()))


def _effects(
    visit: Visit, values: Values, objects: ReadableObjects, stacks: Sequence[str], freeze: FreezeWindow
) -> Iterator[Line]:
    tiers = {(e.metadata.namespace, e.metadata.name): e.spec.tier for e in objects.all(Environment, stacks)}
    only = freeze.spec.applications
    targets = {f"{stack}/{name}": Target(name, tier, only[0] if only else "") for (stack, name), tier in tiers.items()}
    frozen = [place for place, target in targets.items() if freeze_selects(freeze, target)]
    start, end = actions.instant_of(visit, values, "start"), actions.instant_of(visit, values, "end")
    period = f"From {_time(visit, start, 'now')} until {_time(visit, end, 'it is lifted')}"
    scope = "all stacks" if freeze.metadata.namespace == visit.site.root else freeze.metadata.namespace
    names = ", ".join(label for tier, label in _TIERS if tier in values.all("tiers", Tier.PRODUCTION.value))
    nothing = f"nothing of {', '.join(only)}" if only else "nothing"
    detail = abridged(frozen, _MAX_NAMED) or "There is no such environment."
    yield Line(f"{period}, {nothing} starts in {names} of {scope}.", detail=detail)
    if held := held_by(freeze, objects, stacks, visit.site.root):
        count = counted(len(held), "release")
        yield Line(f"It holds {count}{', unless deployed before' if start else ''}.", detail=abridged(held, _MAX_NAMED))
    else:
        yield Line("It holds nothing that is waiting or planned now.")
    exempt = [label.lower() for kind, label in _EXEMPT if kind in values.all("exempt", ChangeType.EMERGENCY.value)]
    yield Line(f"It lets {' and '.join(exempt)} pass." if exempt else "It also holds emergency changes.")
    yield Line("Deployments that have started finish, and an approved change can still be rolled back.")


def held_by(freeze: FreezeWindow, objects: ReadableObjects, stacks: Sequence[str], root: str) -> list[str]:
    """The releases of these stacks that a freeze would hold, each with its environment."""
    changes, promotions = objects.all(ChangeRequest, (*stacks, root)), objects.all(Promotion, stacks)
    return held_releases(freeze, changes, promotions, objects.all(Release, stacks), objects.all(Environment, stacks))


def _time(visit: Visit, instant: datetime | None, otherwise: str) -> str:
    return at(instant, visit.zone) if instant else otherwise


def _command(app: PageSession, values: Values, spec: FreezeWindowSpec) -> str:
    """Return the command that does the same as the form; empty for a freeze that begins later."""
    options = [f"--tier {tier.value}" for tier in spec.environments.tiers] if spec.environments else []
    options += [f"--env {name}" for name in _names(values, "environments")]
    options += [f"--application {name}" for name in spec.applications]
    options += [f"--future {name}" for name in spec.future_names or ()]
    options += [f"--exempt {kind.value}" for kind in spec.exempt.change_types] if spec.exempt else []
    options += [f"--end {spec.end} --time-zone {spec.time_zone}"] if spec.end else []
    return "" if values.get("start") else " ".join([app.command("freeze now --reason WHY"), *options])


@forms.page
async def lift(visit: Visit, values: Values) -> Form:
    """``/lift/{stack}/{name}``."""
    namespace, name = visit.request.match_info["stack"], visit.request.match_info["name"]
    title, back = "Lift a freeze", Line("Calendar", visit.link("calendar"))
    fields = [Field("reason", "Why is it lifted?", "textarea", required=True)]

    def prepare(app: PageSession) -> Action:
        freeze = get(app, FreezeWindow, name)
        needs, affected = freezes.approvals_for_lifting(freeze), freeze.status.affected

        def write(app: PageSession, values: Values) -> str:
            freezes.lift_freeze(app, name, values.get("reason"))
            return visit.link("calendar", sent="lifting" if needs else "lifted")

        requested = freezes.requested_lift(freeze)
        if requested is not None or freeze.status.phase is FreezePhase.ENDED:
            done = "lifted it" if freeze.spec.lift else "asked to lift it"
            refusal = f"somebody has {done} already: {requested.reason}" if requested else "it has ended"
            return Action(Form(title=title, back=back, refusal=refusal))
        write(app, actions.placeholders(fields))
        scope = "all stacks" if namespace == app.root else namespace
        ends = "ends, with all its later occurrences," if freeze.spec.recurrence else "ends"
        happens = [Line(f"The freeze {ends} for {scope}. This is final.", detail=freeze.spec.reason)]
        if affected:
            happens.append(
                Line("These promotions start as soon as their other gates are open.", detail=", ".join(affected))
            )
        others = [_still_covers(visit, other) for other in freezes.still_covering(app, freeze)]
        stays = [Line(_STAYS_UNTIL_APPROVED)] if freeze.status.governance else []
        form = Form(
            title=f"Lift the freeze “{shorten(freeze.spec.reason, 80, placeholder=' …')}”",
            back=back,
            button="Lift the freeze",
            fields=fields,
            warnings=[*stays, *others],
            happens=happens,
            missing=[
                Line(
                    f"Approval by {need.count} {role_name(need.role)}",
                    detail=app.command(f"rule approve lffw/{name} --role {need.role}"),
                )
                for need in needs
            ],
            basis=[freeze.metadata.uid, freeze.metadata.generation, affected, [line.text for line in others]],
            is_dangerous=True,
            command=app.command(f"freeze lift {name} --reason WHY"),
        )
        return Action(form, write, {"lift": "reason"})

    return await actions.action_form(visit, values, namespace, title, back, prepare)


def _still_covers(visit: Visit, other: FreezeTime) -> Line:
    meta, end = other.freeze.metadata, None if other.span.end == FOREVER else other.span.end
    return Line(
        f"Freeze {meta.namespace}/{meta.name} still covers the same, until {_time(visit, end, 'it is lifted')}.",
        visit.link("calendar", month=f"{max(other.span.start, visit.now).astimezone(visit.zone):%Y-%m}"),
        other.freeze.spec.reason,
    )
