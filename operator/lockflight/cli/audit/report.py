"""``report``: generates governance documents and delivery metrics from the objects in the cluster."""

from collections.abc import Iterable, Sequence
from datetime import timedelta
from zoneinfo import ZoneInfo

import click

from lockflight.api.changerequest import ChangeRequest
from lockflight.api.common import Tier
from lockflight.api.environment import Environment
from lockflight.api.promotion import Promotion
from lockflight.api.release import Release
from lockflight.api.releasecalendar import ReleaseCalendar, TrainStatus
from lockflight.cli import output
from lockflight.cli.app import App, command_options, pass_app
from lockflight.cli.audit.document_files import Delivery, deliver, document_options
from lockflight.cli.audit.options import archive_options
from lockflight.cli.commands import Command, Group
from lockflight.cli.options import helm_option, parse_time, root_option, unresolved_root_option
from lockflight.cli.rules.process_sources import (
    InvalidFileError,
    contradictions,
    rbac_after_applying,
    read_files,
    rules_after_applying,
)
from lockflight.insight.audit.pruned import with_archived
from lockflight.insight.common.document import Document
from lockflight.insight.history.cadence import (
    HEADERS,
    RECENT,
    cadence_document,
    delivery_document,
    describe_gap,
    figures,
    first_counted,
    recent_rows,
    verdict,
)
from lockflight.insight.history.maturity import Maturity, Thresholds, TrainMetrics, counted_since, maturity
from lockflight.insight.releases.note import release_note
from lockflight.insight.rules.environment_history import environment_history, period_text
from lockflight.insight.rules.process.rules import Process
from lockflight.insight.rules.strategy.document import PERIOD, SIGNATURES, strategy_document
from lockflight.insight.rules.strategy.installation import Installation
from lockflight.operations.audit.documents import Sources
from lockflight.operations.audit.pruned import pruned_files
from lockflight.operations.audit.reports import CHANGE_SIGNATURES, change_document
from lockflight.operations.audit.trail import delivery_records
from lockflight.operations.common.discovery import DEFAULT_ROOT
from lockflight.operations.common.errors import CliError
from lockflight.operations.common.objects import list_all
from lockflight.operations.common.stacks import calendars_of_stack
from lockflight.operations.rules.strategy import process_document
from lockflight.policy.calendar.times import InvalidTime
from lockflight.policy.calendar.trains import past_trains
from lockflight.policy.history.deliveries import DeliveryHistory, DeliveryRecords
from lockflight.policy.history.delivery_figures import RecentFigures, recent_figures
from lockflight.ports.audit import Archive
from lockflight.writers.notes import note


@click.command(cls=Command)
@click.argument("change")
@document_options
@archive_options
@root_option
@command_options
@pass_app
def change(app: App, change: str, *, delivery: Delivery, root: str, archive: Archive | None) -> None:
    """Generate a change record: what was requested, decided, done, and reviewed."""
    document, zone = change_document(app, change, root, archive)
    deliver(app, document, delivery, zone, signatures=CHANGE_SIGNATURES)


@click.command(cls=Command)
@click.argument("release")
@document_options
@archive_options
@root_option
@command_options
@pass_app
def release(app: App, release: str, *, delivery: Delivery, root: str, archive: Archive | None) -> None:
    """Generate a release note: scope, evidence, approvals, verification, and deployments."""
    release_object, records = Sources(app, root, archive).of_release(release)
    deliver(app, release_note(release_object, records), delivery, records.zone)


@click.command(cls=Command)
@click.argument("environment")
@click.option("--from", "start", metavar="DATE", help="First day, or a time. [default: the beginning]")
@click.option("--to", "end", metavar="DATE", help="Last day, or the end time. [default: now]")
@document_options
@archive_options
@root_option
@command_options
@pass_app
def environment(
    app: App,
    environment: str,
    *,
    start: str | None,
    end: str | None,
    delivery: Delivery,
    root: str,
    archive: Archive | None,
) -> None:
    """Generate the history of an environment: what ran there, under which changes, and when it was frozen."""
    begins = parse_time(start) if start else None
    ends = parse_time(end, last=True) if end else app.now() + timedelta(seconds=1)
    if begins is not None and begins >= ends:
        msg = f"--from {start} is not before --to {end or 'now'}"
        raise click.UsageError(msg)
    environment_object, records = Sources(app, root, archive).of_environment(environment, begins, ends)
    period = period_text(begins, ends, records.zone)
    deliver(app, environment_history(environment_object, records, begins, ends), delivery, records.zone, period=period)


@click.command("process", cls=Command)
@click.argument("paths", nargs=-1, metavar="[PATH]...")
@document_options
@unresolved_root_option
@helm_option
@command_options
@pass_app
def _process(app: App, *, paths: Sequence[str], delivery: Delivery, helm: str) -> None:
    """Generate the environment and release strategy: the rules in sentences, to be signed.

    It says for each control whether a breach is prevented, is detected, rests on somebody's word, or is not checked.
    Then come the environments, the promotion flow, the cadence, the change types, who approved which version, and who
    holds which role. Without PATH, it describes the rules in force in the cluster: of the stack in -n, or else of all.
    What you may not read is marked as unknown; auditors may read all. With PATH, it is a draft from those files, such
    as the folder of process init, and needs no cluster.
    """
    if paths:
        document, zone = _draft(app, paths, helm)
    else:
        document, zone = process_document(app, [app.chosen_namespace] if app.chosen_namespace else ())
    deliver(app, document, delivery, zone, period=PERIOD, signatures=SIGNATURES, is_offline=bool(paths))


def _draft(app: App, paths: Sequence[str], helm: str) -> tuple[Document, ZoneInfo]:
    """Build the process document from rules in files instead of the cluster. Raises CliError."""
    root, stack = app.chosen_root or DEFAULT_ROOT, app.chosen_namespace
    sources = read_files(paths, root, helm, stack or root)
    if problems := [*contradictions(sources), *(finding for source in sources for finding in source.findings)]:
        raise InvalidFileError("\n".join(f"{each.rule}: {each.message}" for each in problems))
    rules = rules_after_applying(None, sources, app.now())
    chosen = [rule for rule in rules if stack in (None, root) or rule.metadata.namespace in (root, stack)]
    process = Process(chosen, root, app.now())
    if not process.stages:
        msg = f"{', '.join(paths)} has no environments of {stack or 'a stack'}: name the files of the teams, too"
        raise InvalidFileError(msg)
    systems = {name: system for source in sources for name, system in source.change_systems.items()}
    installation = Installation(rbac=rbac_after_applying(sources, root, helm))
    return strategy_document(process, systems.values(), files=", ".join(paths), installation=installation)


_DEFAULT = Thresholds()
_SHARE = click.FloatRange(0, 1)


@click.group(cls=Group)
def report() -> None:
    """Generate the release strategy, change records, release notes, histories, and metrics."""


report.add_command(change)
report.add_command(release)
report.add_command(environment)
report.add_command(_process)


@report.command()
@click.option(
    "--trains",
    "count",
    type=click.IntRange(1, 52),
    default=6,
    show_default=True,
    help="Number of trains, counted back from now.",
)
@click.option(
    "--calendar", "name", metavar="NAME", help="Name of the ReleaseCalendar. [default: the one that production follows]"
)
@click.option(
    "--min-trains",
    type=int,
    default=_DEFAULT.trains,
    show_default=True,
    help="Minimum number of trains with deployments.",
)
@click.option(
    "--max-failure-rate", type=_SHARE, default=_DEFAULT.change_failure_rate, show_default=True,
    help="Highest acceptable change failure rate.",
)  # fmt: skip
@click.option(
    "--max-emergencies", type=_SHARE, default=_DEFAULT.emergency_share, show_default=True,
    help="Highest acceptable share of emergency changes.",
)  # fmt: skip
@click.option(
    "--min-automated", type=_SHARE, default=_DEFAULT.automated_share, show_default=True,
    help="Lowest share of passed environments with an automated check.",
)  # fmt: skip
@document_options
@archive_options
@root_option
@command_options
@pass_app
def cadence(
    app: App,
    *,
    count: int,
    name: str | None,
    min_trains: int,
    max_failure_rate: float,
    max_emergencies: float,
    min_automated: float,
    delivery: Delivery,
    root: str,
    archive: Archive | None = None,
) -> None:
    """Assess whether tests are mature enough for a faster release cadence.

    Shows for each train: the deployments to production, how many of them failed or were rolled back, emergencies,
    hotfixes, the share of promotions that passed an environment with an automated check, and the median time from the
    creation of a release to production. Below are the delivery figures (DORA) of the last 30 and 90 days, as metrics
    show them. The figures come from the audit trail. If you may not read it, deleted objects are not counted.
    """
    limits = Thresholds(min_trains, max_failure_rate, max_emergencies, min_automated)
    environments = [e for e in list_all(app, Environment, app.namespace) if e.spec.tier is Tier.PRODUCTION]
    calendars = calendars_of_stack(app, name, root, environments)
    if not environments and not calendars:
        msg = f"{app.namespace} has no environment of tier Production: name a calendar with --calendar"
        raise CliError(msg)
    recorded, names = delivery_records(app, root, archive), [e.metadata.name for e in environments]
    stack = app.namespace
    history = _history(app, root, recorded or DeliveryRecords(), names, archive)
    recent = recent_figures(history, names, app.now())
    trains = _last(app, calendars[0], count) if calendars else ()
    since = counted_since(calendars[0], trains, app.now()) if calendars else None
    gap = describe_gap(recorded, first_counted(trains, app.now(), since))
    if gap and not app.as_data:
        note(gap)
    if not calendars:
        _without_trains(app, recent, delivery, gap)
        return
    calendar = calendars[0]
    metrics = maturity(trains, history, names, limits, since=since)
    if delivery.form or delivery.target:
        cadence_report = cadence_document(stack, calendar, metrics, recent, app.now(), gap=gap)
        deliver(app, cadence_report, delivery, ZoneInfo(calendar.spec.time_zone))
        return
    if app.as_data:
        output.show_data(app, _data(calendar, metrics, recent, limits) | _gap_data(gap))
        return
    output.heading(f"{stack}: calendar {calendar.metadata.namespace}/{calendar.metadata.name}")
    output.show_table(output.table(HEADERS, figures(metrics)))
    click.echo()
    output.show_table(output.table(RECENT, recent_rows(recent)))
    click.echo()
    output.line(verdict(calendar, metrics))


def _history(
    app: App, root: str, recorded: DeliveryRecords, production: Sequence[str], archive: Archive | None
) -> DeliveryHistory:
    """Read the history of deliveries from audit records and objects. Older records lack a release's creation time."""
    stack, archived = app.namespace, list[object]()
    if archive is not None:
        files = pruned_files(app, root, stack, archive)
        archived += files.objects(lambda entry: entry.release is None or entry.release.tier is Tier.PRODUCTION)
    return recorded.history(
        with_archived(Promotion, list_all(app, Promotion, stack), archived),
        with_archived(Release, list_all(app, Release, stack), archived),
        with_archived(ChangeRequest, list_all(app, ChangeRequest, stack), archived),
        production,
    )


def _gap_data(gap: str) -> dict[str, object]:
    return {"notCounted": gap} if gap else {}


def _without_trains(app: App, recent: Sequence[RecentFigures], delivery: Delivery, gap: str) -> None:
    """Show the delivery figures of a stack that follows no calendar."""
    if delivery.form or delivery.target:
        deliver(app, delivery_document(app.namespace, recent, gap), delivery, ZoneInfo("UTC"))
    elif app.as_data:
        rows = [_recent_data(row) for row in recent]
        output.show_data(app, {"calendar": None, "trains": [], "recent": rows, **_gap_data(gap)})
    else:
        output.show_table(output.table(RECENT, recent_rows(recent)))
        note("no environment of tier Production follows a ReleaseCalendar: for trains, name one with --calendar")


def _last(app: App, calendar: ReleaseCalendar, count: int) -> Sequence[TrainStatus]:
    """The last ``count`` trains whose production period has started, with the names that they had. Raises CliError."""
    try:
        return past_trains(calendar, app.now())[-count:]
    except InvalidTime as error:
        raise CliError(str(error)) from error


def _data(
    calendar: ReleaseCalendar, metrics: Maturity, recent: Iterable[RecentFigures], limits: Thresholds
) -> dict[str, object]:
    return {
        "calendar": f"{calendar.metadata.namespace}/{calendar.metadata.name}",
        "trains": [_train_data(row) for row in metrics.trains],
        "total": _train_data(metrics.total),
        "recent": [_recent_data(row) for row in recent],
        "thresholds": {
            "minTrains": limits.trains,
            "maxChangeFailureRate": limits.change_failure_rate,
            "maxEmergencyShare": limits.emergency_share,
            "minAutomatedShare": limits.automated_share,
        },
        "ready": metrics.ready,
        "against": list(metrics.against),
    }


def _recent_data(row: RecentFigures) -> dict[str, object]:
    figures = row.figures
    return {
        "environment": row.environment,
        "window": row.window,
        "deployments": figures.deployments,
        "changeFailureRate": figures.failure_ratio,
        "reworkRate": figures.rework_ratio,
        **({"rollbacks": figures.rollbacks} if figures.rollbacks else {}),
        **({"emergencies": figures.emergencies} if figures.emergencies else {}),
        "leadTimeSeconds": _seconds(figures.lead_time),
        "slowLeadTimeSeconds": _seconds(figures.slow_lead_time),
        "recoveryTimeSeconds": _seconds(figures.recovery_time),
    }


def _seconds(value: timedelta | None) -> int | None:
    return None if value is None else int(value.total_seconds())


def _train_data(row: TrainMetrics) -> dict[str, object]:
    return {
        "train": row.train,
        "deployments": row.deployments,
        "failed": row.failed,
        "emergencies": row.emergencies,
        "hotfixes": row.hotfixes,
        **({"rollbacks": row.rollbacks} if row.rollbacks else {}),
        "passages": row.deployment_records,
        "automated": row.automated,
        "changeFailureRate": row.change_failure_rate,
        "emergencyShare": row.emergency_share,
        "automatedShare": row.automated_share,
        "leadTimeSeconds": _seconds(row.lead_time),
    }
