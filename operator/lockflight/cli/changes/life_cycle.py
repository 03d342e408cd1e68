"""``change submit``, ``review``, ``hold``, ``cancel``, ``regularize``, and ``wait``: commands for existing changes."""

from collections.abc import Mapping, Sequence
from contextlib import suppress
from dataclasses import replace
from datetime import timedelta
from typing import Any

import click

from lockflight.api import reasons
from lockflight.api.change_records import Bypass, Incident, IncidentSeverity, ReviewOutcome
from lockflight.api.changerequest import ChangeRequest
from lockflight.api.common import Condition, find
from lockflight.api.kinds import CHANGE_REQUEST
from lockflight.api.promotion import Action, Phase, Promotion
from lockflight.cli import output
from lockflight.cli.app import App, command_options, pass_app
from lockflight.cli.approvals.decide import own_role_option
from lockflight.cli.changes.diff import read_change_diff, show_change_diff
from lockflight.cli.commands import Command
from lockflight.cli.objects import show_unchanged
from lockflight.cli.options import (
    RoleType,
    change_argument,
    combined,
    comment_option,
    complete_changes,
    confirm,
    timeout_option,
    yes_option,
)
from lockflight.cli.promotions.waits import wait_for_sign_off, wait_for_step
from lockflight.insight.steps.wording import describe_wait
from lockflight.insight.targets.drift import drift_lines
from lockflight.operations.approvals.decisions import Assessment, Decider, change_of
from lockflight.operations.approvals.subjects import REVIEW, review_warning
from lockflight.operations.calendar.stop_names import freezes_to_ask_for
from lockflight.operations.calendar.under_way import note_too_late_for_change
from lockflight.operations.changes import raising as changes
from lockflight.operations.common.errors import CliError
from lockflight.operations.common.objects import edit, get, validated, wait_for
from lockflight.operations.common.reading import zone_of_stack
from lockflight.operations.releases.builds import list_present
from lockflight.policy.approvals.answers import inherited_holds
from lockflight.policy.changes.debts import SETTLED_BY_REVIEW, acceptance, open_debts
from lockflight.policy.common.steps import add_command
from lockflight.policy.promotions.attesting import results_to_report
from lockflight.writers.notes import note

_PAUSED = (reasons.CHANGE_HELD, reasons.OTHER_CHANGE_HELD, reasons.CHANGE_DEFERRED, reasons.CONDITION_UNMET)


@click.command(cls=Command)
@change_argument
@click.option("--role", default="requester", show_default=True, type=RoleType(), help="The role in which you submit.")
@comment_option
@command_options
@pass_app
def submit(app: App, *, change: str, role: str, comment: str | None) -> None:
    """Submit a change that a service account created. You cannot approve it afterwards."""
    change_request = get(app, ChangeRequest, change)
    if change_request.status.has_ended:
        msg = f"change {change} is {change_request.status.phase}: raise another one"
        raise CliError(msg)
    generation, user = change_request.metadata.generation, app.api.whoami().user
    if any(
        (each.by, each.generation, each.role, each.comment) == (user, generation, role, comment or None)
        and not each.answers
        for each in change_request.status.submissions
    ):
        show_unchanged(app, change_request)
        return
    written = changes.submit_change(app, change, generation, role, comment=comment)
    by = written["status"]["submissions"][-1]["by"]
    output.show_object(app, written, CHANGE_REQUEST.plural, f"submitted as {role} by {by}")


@click.command(cls=Command)
@change_argument
@click.option("--comment", "--reason", "comment", required=True, metavar="TEXT", help="The answer. Kept permanently.")
@command_options
@pass_app
def answer(app: App, *, change: str, comment: str) -> None:
    """Answer those who have deferred a change, so that it can start. The agenda shows it next to their question.

    This voids no approval. You cannot approve the change afterwards.
    """
    written, is_new = changes.answer_deferrals(app, change, comment)
    output.show_object(app, written, CHANGE_REQUEST.plural, "answered" if is_new else "unchanged")


@click.command(cls=Command)
@change_argument
@own_role_option
@click.option(
    "--outcome", required=True, type=click.Choice([o.value for o in ReviewOutcome]), help="Outcome of the change."
)
@click.option("--summary", required=True, metavar="TEXT", help="What happened, and lessons learned. Kept permanently.")
@click.option(
    "--accept",
    "accepts",
    multiple=True,
    type=click.Choice([b.value for b in Bypass]),
    help="A check skipped in the emergency that you accept permanently; repeat.",
)
@click.option(
    "--security-impact",
    "security",
    metavar="TEXT",
    help="Impact on security, or none. Required if an emergency has left that to the review.",
)
@click.option("--revert-drift", is_flag=True, help="For an unauthorized change: have the operator revert it.")
@yes_option
@command_options
@pass_app
def review(
    app: App,
    *,
    change: str,
    role: str | None,
    outcome: str,
    summary: str,
    accepts: Sequence[str],
    yes: bool,
    revert_drift: bool,
    security: str | None,
) -> None:
    """Record the outcome of a change, and close it.

    You cannot review a change that you requested, edited, or carried out. An emergency change closes once all
    skipped checks have been made up for, or accepted in a role that may ratify it.
    """
    decider = Decider(app)
    to_decide = decider.read(CHANGE_REQUEST, change, REVIEW)
    change_request = change_of(to_decide)
    assessment = Assessment(ReviewOutcome(outcome), summary, role or "", accepts, security_impact=security or "")
    if decider.has_recorded(to_decide, lambda role: replace(assessment, role=role).fields(), role) and not revert_drift:
        show_unchanged(app, change_request)
        return
    assessment = decider.check_review(to_decide, assessment, is_script=yes)
    drift = decider.drift(change_request) if revert_drift else None
    if revert_drift and drift is None:
        msg = f"change {change} records no drift that is still there: leave out --revert-drift"
        raise CliError(msg)
    if drift is not None:
        assessment = replace(assessment, drift=drift.digest, reverts=True)
    if not app.as_data:
        show_change_diff(read_change_diff(app, change_request), zone_of_stack(app))
        for line in drift_lines(drift) if drift else ():
            output.line(f"to revert: {line}", 2)
    _note_remaining_debts(change_request, accepts)
    if warning := review_warning(change_request, decider.name):
        note(f"! {warning}")
    if not confirm(app, f"Review {change} as {assessment.role}: {outcome}?", yes=yes):
        note(f"{change}: nothing was changed")
        return
    written = decider.record(to_decide, change_request.metadata.generation, assessment.fields())
    output.show_object(
        app, written, CHANGE_REQUEST.plural, f"reviewed as {assessment.role} by {decider.name}: {outcome}"
    )


def _note_remaining_debts(change: ChangeRequest, accepts: Sequence[str]) -> None:
    settled = {*accepts, *SETTLED_BY_REVIEW}
    if options := acceptance(debt for debt in open_debts(change) if debt.gate not in settled):
        note(
            f"! {change.metadata.name} stays open until its skipped checks are made up for, and overdue ones block "
            f"other changes. To accept them permanently instead, review it in a role that ratifies, with{options}"
        )


def _edited(app: App, change: str, spec: Mapping[str, Any], result: str) -> None:
    manifest = app.api.get(CHANGE_REQUEST, app.namespace, change)
    if all(manifest["spec"].get(key) == value for key, value in spec.items()):
        output.show_object(app, manifest, CHANGE_REQUEST.plural, "unchanged")
        return
    output.show_object(app, edit(app, CHANGE_REQUEST, manifest, dict(spec)), CHANGE_REQUEST.plural, result)


@click.command(cls=Command)
@change_argument
@click.option("--reason", required=True, help="Reason, stored in the object.")
@command_options
@pass_app
def hold(app: App, change: str, reason: str) -> None:
    """Put a change on hold. It then has to be approved again.

    Nothing starts under it, and no other change brings its release there, except for an emergency or a rollback.
    """
    _edited(app, change, {"hold": {"reason": reason}}, "held")
    note_too_late_for_change(app, get(app, ChangeRequest, change))


def _note_what_goes_on(app: App, name: str) -> None:
    """Warn of a deployment that has got too far, and of one of the release under another change, such as a bulk one."""
    change = get(app, ChangeRequest, name)
    note_too_late_for_change(app, change)
    spec, promotions = change.spec, list[Promotion]()
    with suppress(CliError):
        promotions += list_present(app, Promotion, app.namespace)
    for each in promotions:
        is_same = each.spec.release_ref.name == spec.release and each.spec.environment_ref.name in spec.environments
        is_stopped = each.status.has_ended or any(gate.reason in _PAUSED for gate in each.status.gates)
        other = each.change_name
        has_other_change = other not in (None, name, f"{app.namespace}/{name}")
        if is_same and each.spec.action is Action.DEPLOY and has_other_change and not is_stopped:
            stop = app.command(f"hold {spec.release} --reason WHY")
            note(f"! {spec.release} still goes ahead under change {other}: to stop it, run {stop}")


@click.command(cls=Command)
@change_argument
@command_options
@pass_app
def unhold(app: App, change: str) -> None:
    """End the hold on a change. It then has to be approved again.

    If it has none of its own, this ends those that it has inherited from earlier changes, and voids no approval.
    """
    current = get(app, ChangeRequest, change)
    if current.spec.hold is not None or not inherited_holds(current):
        _edited(app, change, {"hold": None}, "no longer held")
        return
    sources = ", ".join(dict.fromkeys(each.change for each in inherited_holds(current) if not each.open_in))
    written = changes.end_inherited_holds(app, current)
    output.show_object(app, written, CHANGE_REQUEST.plural, f"no longer held by {sources}")


@click.command(cls=Command)
@change_argument
@click.option("--freeze", "freezes", multiple=True, required=True, help="Freeze to override; repeat.")
@click.option("--reason", required=True, help="Why the change cannot wait until the freeze ends.")
@command_options
@pass_app
def override(app: App, change: str, freezes: Sequence[str], reason: str) -> None:
    """Ask to override a freeze. The change then has to be approved again, also by those whom the freeze names.

    This edits the change, so you cannot approve it afterwards.
    """
    before = get(app, ChangeRequest, change).spec.freeze_override
    windows = freezes_to_ask_for(app, before.windows if before else (), freezes)
    _edited(app, change, {"freezeOverride": {"windows": windows, "justification": reason}}, "asks for an override")


@click.command(cls=Command)
@change_argument
@click.option("--reason", required=True, help="Reason, stored in the object.")
@command_options
@pass_app
def cancel(app: App, change: str, reason: str) -> None:
    """Cancel a change permanently. What was already done under it still has to be reviewed."""
    written, is_changed = changes.cancel_change(app, change, reason)
    output.show_object(app, written, CHANGE_REQUEST.plural, "canceled" if is_changed else "unchanged")
    _note_what_goes_on(app, change)


def incident_of(incident: str, severity: str, opened_at: str | None, now: str) -> dict[str, Any]:
    """An incident for the change's spec. Raises click.UsageError."""
    return validated(Incident, {"id": incident, "severity": severity, "openedAt": opened_at or now}).dump()


incident_options = combined(
    click.option(
        "--severity",
        type=click.Choice([s.value for s in IncidentSeverity]),
        default=IncidentSeverity.SEV1.value,
        show_default=True,
        help="How bad the incident is.",
    ),
    click.option("--incident", required=True, metavar="ID", help="The incident's number, such as INC-77."),
    click.option("--opened-at", metavar="TIME", help="When it was opened: RFC 3339 with offset. [default: now]"),
)


@click.command(cls=Command)
@change_argument
@incident_options
@command_options
@pass_app
def regularize(app: App, *, change: str, incident: str, severity: str, opened_at: str | None) -> None:
    """Attribute an unauthorized change to an incident. It still has to be reviewed."""
    change_request = get(app, ChangeRequest, change)
    if change_request.spec.unauthorized is None:
        msg = f"change {change} was authorized: only unauthorized changes can be regularized"
        raise CliError(msg)
    known = change_request.spec.incident
    opened = known.opened_at if known is not None and known.id == incident else app.now()
    fields = incident_of(incident, severity, opened_at, opened.isoformat())
    _edited(app, change, {"incident": fields}, f"regularized with {incident}")


_SIGN_OFF = "SignOff"


@click.command(cls=Command)
@click.argument("change", metavar="CHANGE|PROMOTION", shell_complete=complete_changes)
@click.option("--step", metavar="STEP", help="Wait for this step of a promotion instead of a change.")
@click.option(
    "--for",
    "condition_type",
    type=click.Choice([reasons.AUTHORIZED, reasons.APPROVED, _SIGN_OFF]),
    default=reasons.AUTHORIZED,
    show_default=True,
    help="Approved: has all approvals. Authorized: may also be carried out right now. SignOff: the promotion can be "
    "signed off.",
)
@timeout_option
@command_options
@pass_app
def wait(app: App, *, change: str, step: str | None, condition_type: str, timeout: timedelta) -> None:
    """Wait until a change may be carried out. Meant for pipelines.

    Use it in a pipeline before a deployment with Argo CD, for example. With --step, waits until a promotion
    exists and has reached an external step or verification. Report its result with lockflight attest. With
    --for SignOff, waits until a promotion is deployed and verified.

    Fails as soon as the change or the release can no longer get there.
    """
    if condition_type == _SIGN_OFF:
        if step is not None:
            msg = "--step and --for SignOff wait for different things: give one of them"
            raise click.UsageError(msg)
        _for_sign_off(app, change, timeout)
        return
    if step is not None:
        _for_step(app, change, step, timeout)
        return
    last_message = [f"change {change} has not been evaluated yet"]

    def look() -> tuple[ChangeRequest, Condition] | None:
        change_request = get(app, ChangeRequest, change)
        status = change_request.status
        condition = find(status.conditions, condition_type)
        if (
            condition is not None
            and condition.status == "True"
            and condition.observed_generation == change_request.metadata.generation
        ):
            return change_request, condition
        if status.has_ended:
            msg = f"change {change} is {status.phase}: {condition.message if condition else 'no decision was made'}"
            raise CliError(msg)
        if status.next_steps:
            last_message[0] = f"change {change} {describe_wait(status.next_steps, app.now())}"
        elif condition is not None:
            last_message[0] = condition.message
        return None

    change_request, condition = wait_for(app, timeout, look, lambda: last_message[0])
    if app.as_data:
        output.show_data(app, change_request.dump())
    else:
        output.line(f"change {change} is {condition_type}: {condition.message}", 0)


def _for_sign_off(app: App, promotion: str, timeout: timedelta) -> None:
    current = wait_for_sign_off(app, promotion, timeout)
    if app.as_data:
        output.show_data(app, current.dump())
    elif current.status.phase is Phase.SUCCEEDED:
        output.line(f"promotion {promotion} has succeeded, so it needs no further sign-off", 0)
    else:
        output.line(f"promotion {promotion} can be signed off: {current.status.waits_for or ''}", 0)


def _for_step(app: App, promotion: str, step: str, timeout: timedelta) -> None:
    current = wait_for_step(app, promotion, step, timeout)
    if app.as_data:
        output.show_data(app, current.dump())
    else:
        is_step = any(row.name == step for row in current.status.steps if row.state == "Authorized")
        subject, state = ("step", reasons.AUTHORIZED) if is_step else ("verification", "open")
        report = (each for name, each in results_to_report(current) if name == step)
        output.line(
            add_command(f"{subject} {step} of {promotion} is {state}: {current.status.waits_for or ''}", report), 0
        )
