"""``cab``: agenda, decisions, and minutes of a meeting of the change advisory board."""

import shlex
from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import replace
from datetime import date, datetime, time, timedelta
from functools import partial
from itertools import tee
from typing import Any
from zoneinfo import ZoneInfo

import click

from lockflight.api.changerequest import ChangeRequest
from lockflight.api.environment import Environment
from lockflight.api.releasecalendar import ReleaseCalendar
from lockflight.cli import output
from lockflight.cli.app import App, command_options, pass_app
from lockflight.cli.approvals.decide import DecisionOptions, condition_option, decide_on_changes, own_role_option
from lockflight.cli.audit.document_files import Delivery, deliver, document_options
from lockflight.cli.audit.options import archive_options
from lockflight.cli.commands import Group
from lockflight.cli.options import (
    behalf_option,
    changes_argument,
    comment_option,
    root_option,
    selector_option,
    yes_option,
)
from lockflight.insight.approvals import agenda as view
from lockflight.insight.approvals import minutes as minutes_view
from lockflight.insight.approvals.agenda import agenda_document
from lockflight.insight.audit.pruned import overlaps, with_archived
from lockflight.operations.approvals.agenda import ALL_NAMESPACES, ServerListing, read_agenda
from lockflight.operations.audit.pruned import pruned_files
from lockflight.operations.audit.trail import archived_stacks
from lockflight.operations.common.errors import CliError, ForbiddenError
from lockflight.operations.common.objects import list_all
from lockflight.operations.common.reading import zone_of_calendars
from lockflight.operations.common.stacks import calendars_of_stack
from lockflight.policy.changes.account import account_of
from lockflight.policy.changes.account.request import subject
from lockflight.policy.changes.account.statements import Part, by_label
from lockflight.policy.changes.emergency_debts import owes_ratification
from lockflight.policy.common.kubectl import approve_arguments
from lockflight.ports.audit import Archive
from lockflight.writers.notes import note


@click.group(cls=Group)
def cab() -> None:
    """Hold a meeting of the change advisory board (CAB): agenda, decisions, minutes."""


def _meeting(function: Callable[..., Any]) -> Callable[..., Any]:
    return click.option(
        "--meeting",
        type=click.DateTime(["%Y-%m-%d"]),
        metavar="DATE",
        help="Date of the meeting, such as 2026-12-01. [default: today]",
    )(function)


_everywhere = click.option("-A", "--all-namespaces", is_flag=True, help="All stacks that you may see.")


@cab.command()
@_meeting
@selector_option
@_everywhere
@click.option("--all", "everything", is_flag=True, help="Show all facts of each change, as the documents do.")
@document_options
@root_option
@command_options
@pass_app
def agenda(
    app: App,
    *,
    meeting: datetime | None,
    selector: str | None,
    all_namespaces: bool,
    everything: bool,
    delivery: Delivery,
    root: str,
) -> None:
    """List what the CAB has to decide, ratify, and review.

    Lists undecided changes that were raised by the day of the meeting and whose schedule has not ended by then,
    emergencies to ratify, unauthorized modifications and other changes to review, and rules that wait for approval.
    Each change has its risk, its approvals, and all that is unusual about it.
    """
    items = _agenda(app, meeting, selector, root, everywhere=all_namespaces)
    if delivery.form or delivery.target:
        report = agenda_document(items, app.now(), _stacks(app, everywhere=all_namespaces))
        deliver(app, report, delivery, items.zone, period=f"{items.day:%Y-%m-%d}", signatures=())
        return
    if app.as_data:
        output.show_data(app, view.dump_agenda(items))
        return
    if items.empty:
        note("nothing to decide")
        return
    _show(items, app.now(), everything=everything)
    if items.to_decide:
        selected = f" -l {shlex.quote(selector)}" if selector else ""
        for namespace in _namespaces(items.to_decide):
            differences = app.command_in(namespace, "diff CHANGE")
            approval = app.command_in(namespace, f"cab approve --meeting {items.day} --role ROLE")
            facts = "" if everything else "for all facts, add --all; "
            note(f"{facts}for all differences: {differences}; to approve: {approval}{selected}")
    for namespace in sorted(set(_namespaces(items.to_review)) - set(_namespaces(items.to_decide))):
        note(f"for all that happened: {app.command_in(namespace, 'diff CHANGE')}")
    for rule in items.rules:
        approval = app.command_in(rule.metadata.namespace, approve_arguments(rule, "--role ROLE"))
        note(f"to approve a rule: {approval}")


def _namespaces(changes: Sequence[ChangeRequest]) -> list[str]:
    return sorted({change.metadata.namespace for change in changes})


def _show(items: view.Agenda, now: datetime, *, everything: bool) -> None:
    for change in items.to_decide:
        output.heading(f"{change.metadata.namespace}/{change.metadata.name}: {change.spec.title}")
        kind, account = f"{change.spec.type.value} change", account_of(change, items.zone)
        approvals = change.status.approvals_summary or "none required"
        bought = "; bought software" if any(plan.bought for plan in change.status.plans) else ""
        brief = f"{kind}: {subject(change)}{bought}; risk: {account.risk}; approvals: {approvals}"
        output.line(kind if everything else brief, 2)
        if waits_for := _why_not_ready(change, now, items.zone):
            output.line(f"Not ready: {waits_for}", 2)
        not_passed = () if waits_for else (each for each in account.key(Part.WAY) if each.result == "NotPassed")
        unusual = ((each.label, each.whole) for each in by_label((*account.unusual, *not_passed)))
        for name, text in view.agenda_facts(change, items.zone) if everything else unusual:
            output.line(f"{name}: {text}", 2)
        if everything:
            click.echo()
    if items.to_review:
        output.heading("To ratify and to review")
        for change in items.to_review:
            output.line(f"{change.metadata.namespace}/{change.metadata.name}: {change.spec.title}", 2)
            output.line(view.review_tasks(change, now, items.zone, items.all_rules), 4)
            for text in view.what_happened(change, items.zone, is_brief=not everything):
                output.line(text, 4)
    if items.rules:
        output.heading("Rules and standard changes to approve")
        for rule in items.rules:
            output.line(f"{view.rule_name(rule)}: {rule.status.approvals_summary or 'no approvals yet'}", 2)
            for difference in view.describe_rule_differences(rule):
                output.line(difference, 4)


def _why_not_ready(change: ChangeRequest, now: datetime, zone: ZoneInfo) -> str:
    return view.why_board_waits(change, change.status.next_steps or (), now, zone)


def _agenda(app: App, meeting: datetime | None, selector: str | None, root: str, *, everywhere: bool) -> view.Agenda:
    stacks = app.visible_stacks() if everywhere else [app.namespace]
    for_zone, calendars = tee(_calendars(app, root, stacks))
    zone, places = zone_of_calendars(for_zone), [ALL_NAMESPACES] if everywhere and app.whereabouts.sees_all else stacks
    return read_agenda(ServerListing(app, selector), places, root, _day(app, meeting, zone), zone, calendars)


def _calendars(app: App, root: str, stacks: Sequence[str]) -> Iterator[ReleaseCalendar]:
    """Yield the calendars that the stacks follow, those of the current one first. They are read as they are needed."""
    current = app.chosen_namespace or app.api.namespace
    sessions = (replace(app, chosen_namespace=name) for name in sorted(stacks, key=lambda name: name != current))
    return (
        calendar
        for each in sessions
        for calendar in calendars_of_stack(each, None, root, list_all(each, Environment, each.namespace))
    )


def _day(app: App, meeting: datetime | None, zone: ZoneInfo) -> date:
    return meeting.date() if meeting else app.now().astimezone(zone).date()


def _stacks(app: App, *, everywhere: bool) -> str:
    if everywhere and app.whereabouts.sees_all:
        return "All stacks"
    names = app.whereabouts.visible_stacks if everywhere else [app.namespace]
    return f"Stack{'s' if names[1:] else ''} {', '.join(names)}"


@cab.command()
@_meeting
@selector_option
@click.option("--except", "left_out", multiple=True, metavar="CHANGE", help="Leave this change out; repeat.")
@own_role_option
@comment_option
@condition_option
@behalf_option
@yes_option
@root_option
@command_options
@pass_app
def approve(
    app: App,
    *,
    meeting: datetime | None,
    selector: str | None,
    left_out: Sequence[str],
    role: str | None,
    comment: str | None,
    condition: str | None,
    on_behalf_of: str | None,
    yes: bool,
    root: str,
) -> None:
    """Approve the changes on the agenda, one by one, except those that are left out.

    Shows each change and asks. Each approval is bound to the plan that was shown. With --yes, whatever is not
    ready or has to be discussed is left out, such as an emergency, a high risk, or a setback: approve those by name.
    """
    items = _agenda(app, meeting, selector, root, everywhere=False)
    ratify = [change for change in items.to_review if owes_ratification(change)]
    changes = [*items.to_decide, *ratify]
    unknown = sorted(set(left_out) - {change.metadata.name for change in changes})
    if unknown:
        # Stop at a typo, which would approve a change that should have been left out.
        msg = f"--except {', '.join(unknown)}: not on the agenda, which has {_change_names(changes) or 'nothing'}"
        raise click.UsageError(msg)
    is_left_out = partial(_is_left_out, app, items.zone, role, yes=yes)
    wanted = (change for change in changes if change.metadata.name not in left_out)
    to_approve = [change.metadata.name for change in wanted if not is_left_out(change)]
    if not to_approve:
        if not changes and not app.chosen_namespace:
            _check_other_stacks(app, items, selector, role)
        note(f"nothing to approve in {app.namespace}")
        return
    options = DecisionOptions(role, comment, yes, on_behalf_of, condition)
    # Each change is read again at its turn, and with --yes nobody sees what has become of it.
    decide_on_changes(app, to_approve, "Approved", options, is_left_out if yes else None)


def _is_left_out(app: App, zone: ZoneInfo, role: str | None, change: ChangeRequest, *, yes: bool) -> bool:
    """Whether a change is not approved together with the others. Says why, and also warns if it is not ready."""
    name = change.metadata.name
    if not view.can_be_decided(change):
        note(f"{name}: cannot be decided yet: {change.status.waits_for or 'not processed'}")
        return True
    command = app.command(approve_arguments(change, f"--role {role or 'ROLE'}"))
    if yes and (history := view.from_history(change, zone)):
        note(f"{name}: left out, to be discussed. {'. '.join(history)}. To approve it: {command}")
        return True
    if too_early := _why_not_ready(change, app.now(), zone):
        way_out = f"It is left out. To approve it: {command}" if yes else f"To leave it out, add --except {name}"
        note(f"{name}: not ready. {too_early}. {way_out}")
        return yes
    return False


@cab.command()
@changes_argument
@own_role_option
@click.option("--reason", required=True, metavar="TEXT", help="What has to happen before you decide.")
@yes_option
@command_options
@pass_app
def defer(app: App, *, changes: Sequence[str], role: str | None, reason: str, yes: bool) -> None:
    """Defer your decision on changes, with a reason for the minutes.

    Planned work waits until the requester answers, or you decide or withdraw. Others can still decide. Your own
    approval, if any, is withdrawn.
    """
    decide_on_changes(app, changes, "Deferred", DecisionOptions(role, reason, yes))


def _check_other_stacks(app: App, items: view.Agenda, selector: str | None, role: str | None) -> None:
    """Raises CliError if the current namespace may only be the wrong one: changes wait elsewhere, or it is no stack."""
    try:
        others = view.agenda(list_all(app, ChangeRequest, None, selector), [], items.day, items.zone)
    except ForbiddenError:
        namespaces = [] if list_all(app, Environment, app.namespace) else ["STACK"]
    else:
        namespaces = _namespaces([*others.to_decide, *filter(owes_ratification, others.to_review)])
    if namespaces:
        selected = f" -l {shlex.quote(selector)}" if selector else ""
        in_role = f" --role {role}" if role else ""
        commands = [app.command_in(each, f"cab approve --meeting {items.day}{in_role}") for each in namespaces]
        msg = f"no change waits in the current namespace, {app.namespace}: name the stack"
        raise CliError("\n  ".join([f"{msg}:", *(command + selected for command in commands)]))


@cab.command()
@_meeting
@selector_option
@_everywhere
@click.option("--present", multiple=True, metavar="NAME", help="Who attended; repeat.")
@click.option("--absent", multiple=True, metavar="NAME", help="Who was invited and did not attend; repeat.")
@document_options
@partial(archive_options, unless="selector")
@root_option
@command_options
@pass_app
def minutes(
    app: App,
    *,
    meeting: datetime | None,
    selector: str | None,
    all_namespaces: bool,
    present: Sequence[str],
    absent: Sequence[str],
    delivery: Delivery,
    root: str,
    archive: Archive | None = None,
) -> None:
    """Write the minutes of a day: who decided, decisions, conditions, and deferred items.

    Prints Markdown, or writes a document that can be signed: --file minutes.pdf. Attendance is listed only if you
    give it. Changes that have left the cluster come from the archive.
    """
    if archive is not None and selector:
        msg = "--selector cannot choose among archived changes: leave out --selector or --archive"
        raise click.UsageError(msg)
    items = _agenda(app, meeting, selector, root, everywhere=all_namespaces)
    lost: list[str] = []
    if archive is not None:
        items, lost = _with_archived_changes(app, root, items, archive, everywhere=all_namespaces)
    if app.as_data and not (delivery.form or delivery.target):
        decisions = minutes_view.decisions(items)
        rows = [minutes_view.dump_decision(decision) for decision in decisions]
        deferred = [change.metadata.name for change, _ in minutes_view.deferred(items, app.now()).values()]
        gap = minutes_view.gap_of_minutes(items) if archive is None else " ".join(lost)
        output.show_data(app, {"decisions": rows, "deferred": deferred, **({"notIncluded": gap} if gap else {})})
        return
    stacks = _stacks(app, everywhere=all_namespaces)
    written = minutes_view.minutes_document(
        items, app.now(), stacks, present, absent, has_archive=archive is not None, lost=lost
    )
    deliver(app, written, delivery, items.zone, period=f"{items.day:%Y-%m-%d}", signatures=("Chair", "Secretary"))


def _with_archived_changes(
    app: App, root: str, items: view.Agenda, archive: Archive, *, everywhere: bool
) -> tuple[view.Agenda, list[str]]:
    """Return the agenda with the archived changes of that day, and sentences on what the archive has lost."""
    begin, end = items.begin, datetime.combine(items.day, time(0), items.zone) + timedelta(days=1)
    stacks: Iterable[str] = [app.namespace]
    if everywhere:
        # A stack of which the archive has nothing must not go unnoticed.
        stacks = sorted(
            {*app.whereabouts.visible_stacks, *(archived_stacks(archive) if app.whereabouts.sees_all else ())}
        )
    files = [pruned_files(app, root, stack, archive, begin) for stack in stacks]
    archived = [
        each
        for of_stack in files
        for each in of_stack.objects(lambda entry: bool(entry.changes) and overlaps(entry, begin, end))
    ]
    changes = with_archived(ChangeRequest, items.all_changes, archived)
    lost = [text for of_stack in files for text in of_stack.lost(begin)]
    return view.agenda(changes, items.all_rules, items.day, items.zone, items.zone_before), lost


def _change_names(changes: Sequence[ChangeRequest]) -> str:
    return ", ".join(change.metadata.name for change in changes)
