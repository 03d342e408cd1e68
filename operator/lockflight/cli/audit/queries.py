"""``audit``: queries for auditors, legal holds, and restoring the trail from its archive."""

from collections import deque
from collections.abc import Collection, Mapping, Sequence
from dataclasses import replace
from datetime import timedelta
from functools import partial
from pathlib import Path
from typing import Final
from zoneinfo import ZoneInfo

import click

from lockflight.api.auditrecord import AuditAction, AuditRecord, AuditRecordSpec
from lockflight.api.changerequest import ChangeRequest
from lockflight.api.common import Tier
from lockflight.cli import output
from lockflight.cli.app import App, command_options, pass_app
from lockflight.cli.audit.backup import accept_loss
from lockflight.cli.audit.custody import custody
from lockflight.cli.audit.document_files import Delivery, deliver, document_options
from lockflight.cli.audit.options import TIERS, archive_options, chosen_tier, parse_period, quarter_or_days
from lockflight.cli.audit.pack import export, heads_of, key_option, verify_pack
from lockflight.cli.changes.diff import read_change_diff, show_summary
from lockflight.cli.commands import Group
from lockflight.cli.options import environment_option, parse_time, root_option
from lockflight.insight.approvals.ratifications import Ratification, Ratifications
from lockflight.insight.audit import queries as view
from lockflight.insight.audit.chain_survey import ChainSurvey
from lockflight.insight.audit.packs import records_of_change
from lockflight.insight.audit.population import HEADERS, hands_in, people_in, unused_tickets, without_ticket
from lockflight.insight.audit.queries import left
from lockflight.insight.audit.record_choice import about_change, about_rules
from lockflight.insight.audit.rows import (
    RECORD_HEADERS,
    RULE_HEADERS,
    basis,
    describe_finding,
    edits_and_ends,
    finding_data,
    population_table,
    record_row,
    rule_row,
    ticket_exceptions,
)
from lockflight.insight.audit.rule_versions import rule_version, rules_for, rules_on
from lockflight.insight.changes.record import describe_approvers, with_holds
from lockflight.insight.changes.view import fact_of
from lockflight.insight.common.wording import short
from lockflight.insight.rules.environment_history import period_text
from lockflight.operations.audit.pruned import (
    PrunedFiles,
    described_change,
    is_about_files,
    is_pruned,
    observe_with_archive,
)
from lockflight.operations.audit.reports import OVERVIEW_SIGNATURES, audit_report
from lockflight.operations.audit.trail import Trail, archived_records, chosen_stacks, read_trail, wait_for_records
from lockflight.operations.common.errors import CliError, ForbiddenError, NotFoundError
from lockflight.operations.common.objects import get
from lockflight.operations.common.reading import zone_of_stack
from lockflight.policy.audit.archive import HOLD_ALL, LEGAL_HOLD_PREFIX, RESTORE_PREFIX, restore_order
from lockflight.policy.audit.chain import Finding, Flaw, head_of
from lockflight.policy.audit.retention.descriptions import Description
from lockflight.policy.calendar.times import InvalidTime, load_time_zone
from lockflight.policy.changes.account import account_of
from lockflight.policy.changes.account.course import with_recorded_covers
from lockflight.policy.changes.account.statements import Part
from lockflight.ports.audit import Archive
from lockflight.writers.notes import note

_COMPARED_WITHIN: Final = timedelta(hours=2)
"""The operator compares a deployment with Helm's storage an hour later."""


@click.group(cls=Group)
def audit() -> None:
    """Verify and query the audit trail."""


audit.add_command(custody)
audit.add_command(export)
audit.add_command(verify_pack)


@audit.command()
@click.option(
    "--chain-only",
    is_flag=True,
    help="Only verify the chains, without comparing them with Helm's releases and the objects.",
)
@click.option(
    "--checkpoint",
    "checkpoints",
    multiple=True,
    type=click.Path(path_type=Path, exists=True, dir_okay=False),
    help="Checkpoint that was stored elsewhere, to detect a truncated chain; repeat.",
)
@key_option
@archive_options
@root_option
@command_options
@pass_app
def verify(
    app: App, root: str, *, chain_only: bool, checkpoints: tuple[Path, ...], key: Path | None, archive: Archive | None
) -> None:
    """Verify the audit trail, and compare it with Helm's release Secrets and with the objects.

    Reports gaps, edited records, deployments without a record, records without a deployment, and objects that
    contradict a record. The exit code is 1 if there is a problem, or if something could not be compared. With
    the archive, chains are verified from their first record on, and so are the objects that have moved there.
    With --checkpoint, truncated and rewritten chains are detected.
    """
    heads = heads_of(checkpoints, key)

    def survey(stack: str) -> ChainSurvey:
        return ChainSurvey(stack, heads.get(stack, ()), complete=archive is not None, compares=not chain_only)

    # No hash covers the labels, so they must not hide a record from this check.
    trail = read_trail(app, root, archive, chosen_stacks(app), is_about_files, survey=survey, trusts_labels=False)
    chains, unreadable = trail.chains, trail.unreadable
    selected = [app.chosen_namespace] if app.chosen_namespace else sorted({*chains, *heads})
    surveys = [
        (trail.surveys.get(stack) or survey(stack), PrunedFiles(stack, chains.get(stack, []), archive))
        for stack in selected
    ]
    checked = [_chain_alone(*each) for each in surveys] if chain_only else _compared(app, root, surveys)
    findings = [*unreadable, *(finding for result in checked for finding in result.findings)]
    lost = [each.message for each in left(chains) if each.flaw is Flaw.GAP]
    pending = {result.stack: view.describe_not_compared(result.pending) for result in checked if result.pending}
    if app.as_data:
        output.show_data(
            app,
            {
                "stacks": [view.chain(result) for result in checked],
                "findings": list(map(finding_data, findings)),
                "pending": [{"stack": stack, "message": message} for stack, message in pending.items()],
                **({"acceptedLosses": lost} if lost else {}),
            },
        )
    else:
        rows = [
            (c["stack"], str(c["records"]), str(c["from"]), str(c["to"]), short(c["head"]), str(c["findings"]))
            for c in map(view.chain, checked)
        ]
        output.show_table(output.table(("Stack", "Records", "From", "To", "Head", "Findings"), rows))
        for finding in findings:
            output.line(describe_finding(finding))
        for stack, message in pending.items():
            output.line(f"Pending: {stack} is new, and {message}")
        for result in checked:
            if result.sealed is not None:
                at = f"{result.sealed.at:%Y-%m-%d %H:%M} UTC"
                note(f"{result.stack}: the operator last compared the records with Helm's storage on {at}")
        _noted(chains)
        for stack in selected if archive is None else ():
            if any(is_pruned(record.spec) for record in chains.get(stack, ())):
                note(f"{stack}: objects that have moved to the archive were not checked: give it, --archive")
    if findings:
        msg = f"the audit trail has {len(findings)} problem(s)"
        raise CliError(msg)


def _compared(app: App, root: str, surveys: Sequence[tuple[ChainSurvey, PrunedFiles]]) -> list[view.Checked]:
    observed = {survey.stack: observe_with_archive(app, files, lambda _: True) for survey, files in surveys}
    wait_for_records(app, root, [(survey, observed[survey.stack]) for survey, _ in surveys])
    due = app.now() - _COMPARED_WITHIN
    return [view.check_survey(survey, files.records, observed[survey.stack], due=due) for survey, files in surveys]


def _chain_alone(survey: ChainSurvey, files: PrunedFiles) -> view.Checked:
    checked = view.check_survey(survey, files.records, None)
    findings = list(checked.findings)
    deque(files.checked_objects(lambda _: True, findings), maxlen=0)
    return replace(checked, findings=tuple(dict.fromkeys(findings)))


@audit.command()
@click.option("--from", "start", required=True, metavar="DATE", help="First day, or a time in RFC 3339.")
@click.option("--to", "end", required=True, metavar="DATE", help="Last day, or the end time.")
@click.option("--tier", type=TIERS, help="Only environments of that tier. [default: all]")
@archive_options
@root_option
@command_options
@pass_app
def population(app: App, start: str, end: str, tier: str | None, root: str, archive: Archive | None) -> None:
    """List all changes in a period, for an auditor to sample from. Days are UTC.

    One row for each deployment, rollback, removal, activity, manual modification, and revert of drift. Also explains
    why the list is complete. If that cannot be shown, the exit code is 1.
    """
    (begin, finish), tier = parse_period(start, end), chosen_tier(tier)
    report = audit_report(app, root, view.Scope(begin, finish, tier), archive)
    recorded, rows = report.period, report.changes
    statement = view.statement(rows, recorded, begin, finish, tier)
    table = output.table(*population_table(rows), whole_words=True)
    unused = unused_tickets(recorded.records, begin, finish, tier)
    exceptions = list(ticket_exceptions(rows, unused))
    problems = list(map(describe_finding, recorded.findings))
    if app.output == "csv":
        click.echo(report.csv().encode(), nl=False)
        for text in (*exceptions, statement, *problems):
            note(text)
    elif app.as_data:
        output.show_data(
            app,
            {
                "from": f"{begin:%Y-%m-%dT%H:%M:%SZ}",
                "to": f"{finish:%Y-%m-%dT%H:%M:%SZ}",
                "tier": tier,
                "changes": [each.row() | _ratification(report.ratifications.of(each.change_uid)) for each in rows],
                "withoutTicket": [change.row() for change in without_ticket(rows)],
                "ticketsWithoutDeployment": [
                    {**ticket.data(), "stack": record.spec.stack, "change": record.spec.subject.name}
                    for record, ticket in unused
                ],
                "complete": not recorded.findings,
                "verifiedUpTo": recorded.verified_up_to and f"{recorded.verified_up_to:%Y-%m-%dT%H:%M:%SZ}",
                "statement": statement,
                "stacks": [view.chain(result) for result in recorded.checked],
                "findings": list(map(finding_data, recorded.findings)),
            },
        )
    else:
        output.show_table(table)
        for text in (*exceptions, statement):
            output.line(text)
        for text in problems:
            output.line(text, 2)
    if recorded.findings:
        msg = "the list may be incomplete: see the problems above"
        raise CliError(msg)


def _ratification(ratification: Ratification | None) -> dict[str, object]:
    if ratification is None:
        return {"ratifiers": [], "ratification": None}
    return {"ratifiers": list(ratification.ratifiers), "ratification": ratification.data()}


@audit.command()
@click.argument("quarter", required=False, metavar="[QUARTER]")
@click.option("--from", "start", metavar="DATE", help="First day, instead of QUARTER.")
@click.option("--to", "end", metavar="DATE", help="Last day, instead of QUARTER.")
@click.option(
    "--tier",
    type=TIERS,
    default=Tier.PRODUCTION.value,
    show_default=True,
    help="Environments of that tier.",
)
@click.option("--time-zone", "zone_name", metavar="ZONE", default="UTC", show_default=True, help="IANA time zone.")
@document_options
@archive_options
@root_option
@command_options
@pass_app
def overview(
    app: App,
    quarter: str | None,
    *,
    start: str | None,
    end: str | None,
    tier: str,
    zone_name: str,
    delivery: Delivery,
    root: str,
    archive: Archive | None,
) -> None:
    """Summarize a quarter for auditors, beginning with the exceptions.

    QUARTER looks like 2027-Q1; the default is the last complete one. Exceptions are unauthorized modifications,
    emergency changes, approvals after a rejection, freeze exceptions, late replacements, temporary access, failed
    deployments, rollbacks, tickets that do not match, and changes reviewed by an approver.
    """
    try:
        zone = load_time_zone(zone_name, "--time-zone")
    except InvalidTime as error:
        raise click.UsageError(str(error)) from error
    begin, finish = quarter_or_days(app, quarter, start, end, zone)
    report = audit_report(app, root, view.Scope(begin, finish, chosen_tier(tier)), archive)
    period = quarter or period_text(begin, finish, zone)
    deliver(app, report.overview(zone), delivery, zone, period=period, signatures=OVERVIEW_SIGNATURES)
    if not (quarter or start or report.changes):
        _note_current_quarter(app, tier, zone)


def _note_current_quarter(app: App, tier: str, zone: ZoneInfo) -> None:
    today = app.now().astimezone(zone)
    quarter = f"{today.year}-Q{(today.month + 2) // 3}"
    options = [
        *([f"--tier {tier}"] if tier != Tier.PRODUCTION.value else []),
        *([f"--time-zone {zone.key}"] if zone.key != "UTC" else []),
        *([f"--root-namespace {app.chosen_root}"] if app.chosen_root else []),
    ]
    command = " ".join([app.command_in(app.chosen_namespace, f"audit overview {quarter}"), *options])
    note(f"no changes were found in the last complete quarter; for the current one, run {command}")


def _noting_left_out(trail: Trail) -> Mapping[str, Sequence[AuditRecord]]:
    for finding in trail.unreadable:
        note(f"skipped: {finding.record}: {finding.message}")
    return trail.chains


@audit.command()
@click.argument("change")
@archive_options
@root_option
@command_options
@pass_app
def show(app: App, change: str, root: str, archive: Archive | None) -> None:
    """Show who approved a change, on which evidence, and its result."""
    chains = _noting_left_out(read_trail(app, root, archive, (app.namespace,), about_change(app.namespace, change)))
    # A bulk change is in the operator's namespace, but its promotions are in the stacks.
    selected = chains if app.namespace == root else {app.namespace: chains.get(app.namespace, [])}
    matching = records_of_change((r for chain in selected.values() for r in chain), app.namespace, change)
    if not matching:
        msg = f"there are no audit records of change {change} in {app.namespace}: check the name and --namespace"
        raise NotFoundError(_with_left(msg, chains, app.namespace))
    of_stack = chains.get(app.namespace, [])
    described = described_change(of_stack, app.namespace, change)
    # A hold is recorded for the release, but it has also stopped this change.
    matching = tuple(with_holds(described.change, matching, of_stack)) if described else matching
    if app.as_data:
        output.show_data(app, [record.spec.dump() for record in matching])
        return
    # For a change by hand, the roles that nobody has filled are left out, because nobody asked for it.
    by_hand = [r.spec for r in matching if r.spec.action is AuditAction.UNAUTHORIZED]
    if by_hand:
        output.line(f"{'Changed by:':<13}{hands_in(by_hand).describe()}")
    people = dict(zip(HEADERS, people_in(matching, described.change if described else None), strict=True))
    # If the records name no approver, the change as it was last recorded may still do so.
    if described and people["Approved by"] == "-":
        people["Approved by"] = describe_approvers(described.change, (), matching) or "-"
    for name, person in people.items():
        if person != "-" or not by_hand:
            output.line(f"{name + ':':<13}{person}")
    ratifications = Ratifications(r for stack in {root, *selected} for r in chains.get(stack, []))
    changes = dict.fromkeys(r.spec.subject.uid for r in matching if r.spec.subject.kind == "ChangeRequest")
    for ratification in filter(None, map(ratifications.of, changes)):
        output.line(f"Ratified by: {ratification.cell}" if ratification.ratifiers else ratification.sentence)
    zone = zone_of_stack(app, root) or ZoneInfo("UTC")
    _show_account(app, change, described, changes, zone, [each.spec for each in of_stack])
    output.show_table(output.table(RECORD_HEADERS, [record_row(r, zone, ratifications) for r in matching]))
    if described and (lines := list(edits_and_ends(described.change, [each.spec for each in of_stack], zone))):
        output.heading("Edits, and how decisions have ended")
        for text in lines:
            output.line(text, 2)
    for applied in (r for r in matching if r.spec.action is AuditAction.APPLIED):
        output.heading(f"Basis of {applied.spec.subject.name} ({applied.metadata.name})")
        for text in basis(applied, ratifications):
            output.line(text, 2)
    _noted({app.namespace: chains.get(app.namespace, [])})


def _show_account(
    app: App,
    name: str,
    described: Description | None,
    recorded_uids: Collection[str],
    zone: ZoneInfo,
    records: Sequence[AuditRecordSpec],
) -> None:
    """The request and the way of its release: from the change if the reader can get it, or else from its records."""
    try:
        change = get(app, ChangeRequest, name)
        # The name may have been given to another change since.
        is_recorded = change.metadata.uid in recorded_uids or bool(change.status.used_by)
        account = read_change_diff(app, with_recorded_covers(change, records)).account(zone) if is_recorded else None
    except ForbiddenError, NotFoundError:
        account = None
    if account is None and described is not None:
        account = account_of(with_recorded_covers(described.change, records), zone, release=described.release)
        note(f"the change is shown as record {described.record.metadata.name} has it")
    if account is None:
        command = app.command(f"report change {name}")
        note(f"the change itself was not read, so its request, tests, and sign-offs are not shown: {command}")
        return
    click.echo()
    show_summary(account, max_lines=None)
    output.facts(map(fact_of, (each for each in account.details if each.part in (Part.PEOPLE, Part.TIME))))
    click.echo()


@audit.command()
@environment_option
@click.option(
    "--on",
    "day",
    required=True,
    metavar="DATE",
    help="Date, which means the end of that day in UTC, or a time in RFC 3339.",
)
@archive_options
@root_option
@command_options
@pass_app
def rules(app: App, environment: str, day: str, root: str, archive: Archive | None) -> None:
    """Show which version of each rule applied to an environment at a given time, and who approved it."""
    instant = parse_time(day, last=True)
    trail = read_trail(app, root, archive, (app.namespace,), about_rules, subjects=(), until=instant)
    chains = _noting_left_out(trail)
    own = {stack: chains.get(stack, []) for stack in (app.namespace, root)}
    # The last record of a rule may only be in the archive.
    lacking = left(own, end=instant)
    missing_records = [f"{each.record} {each.message}" for each in trail.unreadable if each.flaw is Flaw.GAP]
    missing_records += (each.message for each in lacking if each.flaw is Flaw.NOT_COMPARED)
    if missing_records:
        msg = f"the rules at that time cannot be determined: {missing_records[0]}"
        raise CliError(msg)
    for loss in lacking:
        note(f"rules may be missing or outdated, because {loss.message}")
    all_records = [r for chain in own.values() for r in chain]
    in_force = rules_for(rules_on(all_records, instant), root, app.namespace, environment)
    if not in_force:
        until = f"{instant:%Y-%m-%dT%H:%M:%SZ}"
        msg = f"there is no audit record of environment {environment} in {app.namespace} before {until}"
        raise NotFoundError(msg)
    versions = [rule_version(record, all_records, instant) for record in in_force]
    if app.as_data:
        output.show_data(app, [{**rule_version.record.spec.dump(), **rule_version.data()} for rule_version in versions])
        return
    zone = zone_of_stack(app, root) or ZoneInfo("UTC")
    output.show_table(output.table(RULE_HEADERS, [rule_row(one, zone) for one in versions]))
    for one in versions:
        if one.changes:
            output.line(f"Changes in version {one.generation} of {one.name}:")
            for change in one.changes:
                output.line(change, 2)
    output.line("to see the complete rules, add -o yaml")


def _noted(chains: Mapping[str, Sequence[AuditRecord]]) -> None:
    """Print which parts of the chains were not checked."""
    for finding in left(chains):
        note(": ".join(filter(None, (finding.record, finding.message))))


def _with_left(text: str, chains: Mapping[str, Sequence[AuditRecord]], stack: str) -> str:
    return "; ".join([text, *(finding.message for finding in left({stack: chains.get(stack, [])}))])


_all = click.option("--all", "everything", is_flag=True, help="Apply to all stacks.")


@audit.command()
@click.argument("stack", required=False)
@_all
@click.option("--reason", required=True, help="Reason, such as the number of the case.")
@root_option
@command_options
@pass_app
def hold(app: App, stack: str | None, root: str, *, everything: bool, reason: str) -> None:
    """Put the audit records of STACK under legal hold. The API server then refuses to delete them.

    You need the verb hold on auditrecords/STACK (with --all: on auditrecords/all.stacks) in the operator's namespace.
    """
    key = _hold_subject(stack, everything=everything)
    text = f"{app.api.whoami().user}: {reason}"
    changed = app.api.annotate_namespace(root, {key: text})
    if app.as_data:
        output.show_data(app, changed)
    else:
        click.echo(f"audit records of {stack or 'all stacks'} are under legal hold: {text}")


@audit.command()
@click.argument("stack", required=False)
@_all
@root_option
@command_options
@pass_app
def unhold(app: App, stack: str | None, root: str, *, everything: bool) -> None:
    """End the legal hold on the audit records of STACK. Archived records may be deleted from the cluster again."""
    key = _hold_subject(stack, everything=everything)
    annotations = app.api.read_namespace(root)["metadata"].get("annotations") or {}
    if key in annotations:
        app.api.annotate_namespace(root, {key: None})
    result = "legal hold ended" if key in annotations else "there was no legal hold"
    click.echo(f"audit records of {stack or 'all stacks'}: {result}")


@audit.command()
@click.argument("stack")
@click.option(
    "--checkpoint",
    "checkpoints",
    multiple=True,
    type=click.Path(path_type=Path, exists=True, dir_okay=False),
    help="Checkpoint that was stored elsewhere, to detect a truncated archive; repeat.",
)
@key_option
@click.option("--dry-run", is_flag=True, help="Only verify the archive.")
@partial(archive_options, is_needed=True)
@root_option
@command_options
@pass_app
def restore(
    app: App,
    stack: str,
    root: str,
    *,
    checkpoints: tuple[Path, ...],
    key: Path | None,
    dry_run: bool,
    archive: Archive | None,
) -> None:
    """Continue the audit trail of STACK from the archive, in a cluster that lost its records.

    Verifies the archived chain from its first record on, and asks the operator to continue after the last one. The
    operator verifies the archive again. Its first new record has the action Imported, and names the last archived
    record and you. Approvals that were recorded before do not count in this cluster. You need the verb restore on
    auditrecords/STACK in the operator's namespace.
    """
    if archive is None:
        msg = "--archive is required: name the folder or bucket that contains the archived records"
        raise click.UsageError(msg)
    heads = heads_of(checkpoints, key)
    unreadable: list[Finding] = []
    records = archived_records(archive, stack, unreadable)
    survey = ChainSurvey.of(stack, records, heads.get(stack, ()), complete=True, compares=False)
    # Nothing vouches for what the archive alone says was accepted.
    survey.losses = ()
    findings = [*unreadable, *survey.flaws()]
    for finding in findings:
        output.line(describe_finding(finding))
    if findings or survey.last is None:
        msg = f"the archive does not contain a complete chain of {stack}, so the trail cannot be continued from it"
        advice = "copy back what is missing, or run lockflight restore, which can accept a loss (docs/backup.md)"
        raise CliError(msg, advice=advice)
    head = head_of(survey.last.spec)
    if not dry_run:
        app.api.annotate_namespace(root, {RESTORE_PREFIX + stack: restore_order(app.api.whoami().user, head)})
    if app.as_data:
        summary = {"stack": stack, "records": survey.count, "sequence": head.sequence, "hash": head.hash}
        output.show_data(app, {**summary, "ordered": not dry_run})
        return
    click.echo(f"{stack}: {survey.count} archived records, complete up to number {head.sequence} with hash {head.hash}")
    if stack not in heads:
        note(
            "the end of the archive may be missing: to rule this out, give a checkpoint that was stored elsewhere with "
            "--checkpoint"
        )
    if not dry_run:
        click.echo(f"restore requested: the operator writes {stack}-{head.sequence + 1:010} within two minutes")


audit.add_command(accept_loss)


def _hold_subject(stack: str | None, *, everything: bool) -> str:
    if everything == (stack is not None):
        msg = "give either STACK or --all"
        raise click.UsageError(msg)
    return LEGAL_HOLD_PREFIX + (stack or HOLD_ALL)
