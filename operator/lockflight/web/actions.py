"""Turns an operation, such as a rollback, into a web form with a preview of its effects.

The operation first runs as a dry run, which shows what it would do, and whether the API server accepts it. Sending the
form runs it for real.
"""

from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from datetime import datetime
from typing import Final

from lockflight.api import reasons
from lockflight.api.changerequest import ChangeRequest
from lockflight.api.common import ChangeType, RiskLevel, RoleCount
from lockflight.api.environment import Environment
from lockflight.api.in_force import as_approved
from lockflight.api.kinds import CHANGE_REQUEST, PROMOTION
from lockflight.api.promotion import Action as PromotionAction
from lockflight.api.promotion import Promotion
from lockflight.api.release import Release
from lockflight.insight.common.wording import capitalized
from lockflight.insight.promotions.headline import goes_without_saying, verdict_headline
from lockflight.insight.steps.stack_objects import StackObjects
from lockflight.insight.steps.wording import role_name
from lockflight.operations.common.errors import InputError
from lockflight.operations.common.objects import parse
from lockflight.policy.calendar.freeze_overrides import freezes_to_override
from lockflight.policy.calendar.times import YEARS, InvalidTime, parse_wall_time, wall_time_to_instant
from lockflight.policy.changes.risk import failed_watch_in
from lockflight.policy.changes.status import required_approvals
from lockflight.policy.common.request import Request
from lockflight.policy.common.steps import name_of
from lockflight.policy.plans.model import HelmStatus, short_digest
from lockflight.policy.promotions.gate_input import PartialInput, with_observed
from lockflight.policy.rules.effective import normal_change_approvals
from lockflight.ports.errors import RefusedError
from lockflight.web.decisions import plain
from lockflight.web.forms import Field, FieldError, Form, Line, Values
from lockflight.web.session import PageSession
from lockflight.web.visit import Visit

PLACEHOLDER: Final = "preview"
"""Stands for each required text in the dry run of a preview, which does not depend on what is typed."""


@dataclass(frozen=True, slots=True)
class Action:
    """A form, and the operation that it runs."""

    form: Form
    run: Callable[[PageSession, Values], str] | None = None
    """Returns the address of the result."""
    paths: Mapping[str, str] | None = None
    """The names of the fields by their paths in the spec, if they differ."""


async def action_form(
    visit: Visit, values: Values, stack: str, title: str, back: Line, prepare: Callable[[PageSession], Action]
) -> Form:
    """The form that ``prepare`` makes in a dry run, or why the action is not possible. Raises PortError."""
    try:
        action = await PageSession(visit, stack, is_dry_run=True).run(prepare)
    except (RefusedError, InputError) as error:
        return Form(title=title, back=back, refusal=plain(error))
    if (run := action.run) is None:
        return action.form

    async def send() -> str:
        try:
            # So that no change is left behind whose promotion is refused.
            await PageSession(visit, stack, is_dry_run=True).run(lambda app: run(app, values))
            return await PageSession(visit, stack).run(lambda app: run(app, values))
        except InputError as error:
            raise _field_error(error, action) from error

    return replace(action.form, send=send)


def _field_error(error: InputError, action: Action) -> Exception:
    paths = {**{field.name: field.name for field in action.form.fields}, **(action.paths or {})}
    for path, name in paths.items():
        if f"{error.field}.".startswith(f"{path}."):
            return FieldError(name, error.problem)
    return RefusedError(error.message)


def placeholders(fields: Sequence[Field]) -> Values:
    """The values for the dry run of a preview."""
    texts = {field.name: field.default or PLACEHOLDER * field.required for field in fields}
    return Values({name: [text] for name, text in texts.items() if text}, is_sent=False)


def instant_of(visit: Visit, values: Values, name: str) -> datetime | None:
    """The time in a field, which is on the person's clock. Raises FieldError."""
    if not (text := values.get(name)):
        return None
    try:
        wall_time = parse_wall_time(text)
    except InvalidTime as error:
        raise FieldError(name, "this is not a date and time: write one such as 2026-12-18T18:00") from error
    if wall_time.year not in YEARS[1:-1]:
        raise FieldError(name, f"the year {wall_time.year} is not possible")
    return wall_time_to_instant(wall_time, visit.zone)


def pipeline_of(visit: Visit, stack: str, application: str) -> Line:
    """The page of an application."""
    return Line(f"Pipeline of {application}", visit.link("pipelines", stack, application))


# Promotions


def input_of(objects: StackObjects, release: Release, environment: str) -> PartialInput:
    """What the gates would get for a deployment."""
    return objects.forecast_input(release, environment).gate_input


def basis_of(app: PageSession, release: Release, target: Environment, changes: Sequence[ChangeRequest] = ()) -> object:
    """Return the data that must not change between showing a form and sending it: release, target, rules, and plans."""
    running = target.targets_of(release.spec.application)
    return [
        [release.metadata.uid, release.status.digest, target.metadata.uid, as_approved(target).metadata.generation],
        sorted(t.promotion_uid for t in running),
        [(c.metadata.uid, c.metadata.generation, c.status.plan_digest) for c in changes],
        [(write.kind.name, write.name) for write in app.api.writes],
    ]


def still_missing(
    visit: Visit, app: PageSession, objects: StackObjects, release: Release, name: str, *, ran_before: bool = False
) -> list[Line]:
    """The gates that would be closed for the promotion with this name, once the objects of the dry run exist.

    ``ran_before``: the release is the verified one that the running release has replaced.
    """
    new_change, promotion = None, objects.store.get(Promotion, app.namespace, name)
    for write in app.api.writes:
        if write.kind is CHANGE_REQUEST:
            objects.store.put(new_change := parse(app, ChangeRequest, write.manifest))
        elif write.kind is PROMOTION and write.manifest["metadata"]["name"] == name:
            promotion = parse(app, Promotion, write.manifest)
    if promotion is None:
        return []
    forecast_input = objects.forecast_input(release, promotion.spec.environment_ref.name, Request.of(promotion))
    if ran_before:
        forecast_input = replace(
            forecast_input, gate_input=_with_previous_revisions(forecast_input.gate_input, release)
        )
    lines = list(_approvals(forecast_input.gate_input, new_change)) if new_change else []
    # Only the operator compares a release with a pattern. What can be known without it has been checked.
    unjudged = [] if forecast_input.by_operator(reasons.STANDARD_PATTERN) else [reasons.STANDARD_PATTERN]
    unjudged += [reasons.CHANGE_CONTROL] if new_change else []
    # A late fix has its place on the train only once that is approved.
    unjudged += [reasons.CADENCE] if new_change and new_change.spec.replaces else []
    skipped, closed = [], [each for each in forecast_input.verdicts(visit.now) if not each.verdict.open]
    for named in closed:
        verdict = named.verdict
        if named.gate in unjudged or goes_without_saying(verdict.reason, [each.verdict.reason for each in closed]):
            continue
        if verdict.is_skipped_once_approved:
            skipped.append(named.gate)
            continue
        # The message would show the provisional name of the new change.
        is_undecided = new_change is not None and name_of(new_change) in verdict.blockers
        detail = "This is checked again once the change is approved." if is_undecided else verdict.with_command
        text = verdict_headline(named, visit.now, visit.zone).text
        if all(line.text != text for line in lines):
            lines.append(Line(text, detail=detail))
    if skipped:
        lines.append(
            Line(f"Once approved, it skips {', '.join(skipped)}", detail="That has to be made up for afterward.")
        )
    return lines


def _with_previous_revisions(gate_input: PartialInput, release: Release) -> PartialInput:
    """Add a stand-in for the previous Helm revision, which gates look for, but the status does not list."""
    verified = (p for p in gate_input.objects.other_promotions if p.status.verified_at is not None)
    uid = next((p.metadata.uid for p in verified if p.spec.release_ref.name == release.metadata.name), "")
    digest = short_digest(release.status.digest or "")
    previous = [
        replace(r, revision=r.revision - 1, status=HelmStatus.SUPERSEDED, release_digest=digest, promotion_uid=uid)
        for r in gate_input.observed.revisions
    ]
    others = tuple(_with_previous_revisions(other, release) for other in gate_input.other_clusters)
    return with_observed(
        replace(gate_input, other_clusters=others), revisions=(*previous, *gate_input.observed.revisions)
    )


def _approvals(gate_input: PartialInput, change: ChangeRequest) -> Iterator[Line]:
    """Yield the approvals that the rules require. The gate knows nothing of a change that is not assessed yet."""
    effective, release = gate_input.effective, gate_input.release
    control = effective.spec.change_control if effective else None
    if effective is None or release is None or control is None:
        return
    is_deployment = gate_input.request.action is PromotionAction.DEPLOY
    is_high = is_deployment and (bool(release.spec.irreversible()) or failed_watch_in(effective.name, release))
    freezes, calendars = (
        freezes_to_override(change, gate_input.objects.freezes),
        [gate_input.objects.calendar] if gate_input.objects.calendar else [],
    )
    needs = required_approvals(
        change, {effective.name: effective}, RiskLevel.HIGH if is_high else RiskLevel.LOW, freezes, calendars
    )
    if not needs:
        return
    detail = "You cannot approve it yourself."
    if change.spec.type is ChangeType.NORMAL and control.normal and control.normal.high_risk:
        more = f" If its risk is high, it needs {_people(normal_change_approvals(control.normal, RiskLevel.HIGH))}."
        detail += " Its risk is high." if is_high else more
    yield Line(f"Approval of the change by {_people(needs)}", detail=detail)


def _people(needs: Sequence[RoleCount]) -> str:
    return " and ".join(f"{need.count} {role_name(need.role)}" for need in needs)


def sentence(text: str) -> str:
    """A message as a sentence of its own."""
    return f"{capitalized(text)}."
