"""``release create``: creates a release, usually from a CI pipeline."""

from datetime import timedelta
from typing import Final

import click

from lockflight.api import reasons
from lockflight.api.common import find
from lockflight.api.kinds import RELEASE
from lockflight.api.promotion import Phase
from lockflight.api.release import Release
from lockflight.cli import output
from lockflight.cli.app import App, command_options, pass_app
from lockflight.cli.commands import Entry, LazyGroup
from lockflight.cli.options import release_version, timeout_option
from lockflight.cli.promotions.promote import describe_result
from lockflight.cli.releases.builder import ReleaseRequest, build_release
from lockflight.cli.releases.evidence import ReportsCommand
from lockflight.cli.releases.options import Content, content_options
from lockflight.insight.steps.wording import describe_standstill, describe_wait
from lockflight.operations.common.errors import CliError, TimedOutError
from lockflight.operations.common.objects import get, missing_operator, wait_for
from lockflight.operations.promotions.next_steps import Standstills
from lockflight.operations.releases.builds import promotions_of
from lockflight.writers.notes import note

_LOOKED_AT_WITHIN: Final = timedelta(seconds=15)
"""How long ``create`` waits for warnings about later environments."""
_COMMANDS: Final = {
    "create": Entry(__name__, "create", "Create a release, which is immutable."),
    "restore": Entry("lockflight.cli.audit.retention", "restore", "Bring back a release from the archive."),
}


@click.group(cls=LazyGroup, entries=_COMMANDS)
def release() -> None:
    """Create a release, or bring one back from the archive."""


@release.command(cls=ReportsCommand)
@click.option("--application", required=True, help="Name of the application.")
@click.option("--version", callback=release_version, required=True, help="Semantic version.")
@click.option(
    "--based-on",
    metavar="RELEASE",
    help="Create a Config release: new values for this release, same charts and images. Version: X+cfg.N.",
)
@content_options
@click.option("--train", metavar="NAME", help="Take a later train than the first possible one.")
@click.option("--hold", "hold_reason", metavar="REASON", help="Create the release on hold, for this reason.")
@click.option("--name", help="Name of the object. [default: APPLICATION-VERSION]")
@click.option(
    "--wait",
    metavar="[ENVIRONMENT]",
    is_flag=False,
    flag_value="",
    help="Wait until its charts are resolved or, with ENVIRONMENT, until it has passed that environment. "
    "Fails at once if it will not get there by itself.",
)
@click.option("--dry-run", is_flag=True, help="Only print the Release, for Git. Nothing is created or pushed.")
@timeout_option
@command_options
@pass_app
def create(
    app: App,
    *,
    application: str,
    version: str,
    based_on: str | None,
    content: Content,
    train: str | None,
    hold_reason: str | None,
    name: str | None,
    wait: str | None,
    dry_run: bool,
    timeout: timedelta,
) -> None:
    """Create a release, which is immutable.

    Running it again with the same content changes nothing; other content under the same version is an error. Warns
    about everything that will stop it in a later environment: a missing tag, images whose digest cannot be found,
    evidence that does not count, cluster-scoped objects. The exit code is 1 if a chart turns out to be unusable within
    15 s.
    """
    request = ReleaseRequest(name or default_name(application, version), application, version, content, based_on, train)
    if dry_run and wait is not None:
        msg = "--dry-run creates nothing to wait for: leave out --wait"
        raise click.UsageError(msg)
    planned = build_release(app, request)
    if dry_run:
        manifest = planned.for_git(app, hold_reason)
        if app.as_data:
            output.show_data(app, manifest)
        else:
            output.show_documents([manifest])
        return
    created, result = planned.create(app, hold_reason)
    if not app.as_data or wait is None:
        output.show_object(app, created, RELEASE.plural, result)
    if wait is not None:
        _wait(app, created["metadata"]["name"], wait or None, timeout)
    else:
        _warn(app, created["metadata"]["name"])


def default_name(application: str, version: str) -> str:
    """``<application>-<version>``, converted to a valid object name."""
    return f"{application}-{version}".lower().replace("+", "-")


def _warn(app: App, name: str) -> None:
    """Wait until the operator has processed the release, then print what will stop it later.

    Raises CliError if a chart cannot be used.
    """
    state = [f"the operator has not processed {name} yet"]

    def look() -> Release | None:
        release = get(app, Release, name)
        _check_charts(release)
        ready = find(release.status.conditions, reasons.READY)
        if ready and ready.status == "False" and release.status.digest is None:
            state[0] = f"release {name} is not resolved yet: {ready.message}; the operator tries again"
        return release if find(release.status.conditions, reasons.PROMOTABLE) else None

    if missing_operator(app, app.root) is None:
        try:
            _print_warnings(wait_for(app, _LOOKED_AT_WITHIN, look, lambda: ""))
        except TimedOutError:
            pass
        else:
            return
    note(f"{state[0]}: check {app.command('board')} later")


def _check_charts(release: Release, environment: str | None = None) -> None:
    """Raise CliError if the operator has found that a chart cannot be used, at all or in ``environment``."""
    name = release.metadata.name
    stalled = find(release.status.conditions, reasons.STALLED)
    if stalled and stalled.status == "True" and stalled.observed_generation == release.metadata.generation:
        msg = f"release {name} cannot be resolved: {stalled.message}"
        raise CliError(msg)
    promotable = find(release.status.conditions, reasons.PROMOTABLE)
    failures = (obstacle for obstacle in release.status.obstacles if obstacle.gate == reasons.BINDING)
    is_affected = environment is None or any(environment in obstacle.environments for obstacle in failures)
    if promotable and promotable.reason in (reasons.CHART_UNUSABLE, reasons.UNSUPPORTED_BY_TOOL) and is_affected:
        msg = f"release {name} cannot be deployed: {promotable.message}"
        raise CliError(msg)


def _print_warnings(release: Release) -> bool:
    """Print what will stop the release in later environments. Returns False if this is not known yet."""
    for each in release.status.obstacles:
        names = ", ".join(each.environments)
        consequence = f"it will wait before {names}" if each.waits else f"{names} will reject it"
        note(f"! {consequence}: {each.message}")
    promotable = find(release.status.conditions, reasons.PROMOTABLE)
    if promotable is not None and promotable.reason == reasons.LOWER_VERSION:
        note(f"! {promotable.message}")
    return promotable is not None


def _wait(app: App, name: str, environment: str | None, timeout: timedelta) -> None:
    state = f"passed {environment}" if environment else "resolved"
    last_message = [f"release {name} is not {state} yet"]
    reported: list[bool] = []
    noted: list[str] = []
    standstills = Standstills(app)

    def look() -> Release | None:
        release = get(app, Release, name)
        _check_charts(release, environment)
        if not any(reported):
            reported.append(_print_warnings(release))
        if environment is None:
            ready = find(release.status.conditions, reasons.READY)
            last_message[0] = f"release {name} is not resolved yet{': ' + ready.message if ready else ''}"
            return release if release.status.digest else None
        if has_passed(release, environment):
            return release
        progress = _progress(app, release, environment, standstills)
        # Right after its creation, a release has no promotion yet. Only what lasts is worth a line.
        if progress == last_message[0] and progress not in noted:
            note(progress)
            noted.append(progress)
        last_message[0] = progress
        return None

    release = wait_for(app, timeout, look, lambda: f"{last_message[0]}; see {app.command('board')}")
    if environment is None and not any(reported):
        _warn(app, name)
    if app.as_data:
        output.show_data(app, app.api.get(RELEASE, app.namespace, release.metadata.name))
    else:
        output.line(f"release {name} is {state}" if not environment else f"release {name} has {state}")


def has_passed(release: Release, environment: str) -> bool:
    """Whether the release, with its current content, was verified and signed off in the environment."""
    return any(
        p.name == environment and p.signed and p.digest == release.status.digest for p in release.status.environments
    )


def _progress(app: App, release: Release, environment: str, standstills: Standstills) -> str:
    """The progress of the release. Raises CliError if it can no longer pass the environment."""
    own = promotions_of(app, release.metadata.name)
    own.sort(key=lambda p: (p.metadata.creation_timestamp or app.now(), p.metadata.name))
    latest = {p.spec.environment_ref.name: p for p in own}
    name, phases = release.metadata.name, tuple((p.metadata.name, p.status.phase) for p in own)
    for step in standstills.find(release, environment, phases):
        if standstills.is_known or step.environment not in latest:
            msg = f"release {name} does not pass {environment} by itself: {describe_standstill(step)}"
            raise CliError(msg)
    # Without the environments, it is not known which promotions are on the way.
    for promotion in () if standstills.is_known else latest.values():
        if promotion.status.has_ended and promotion.status.phase is not Phase.SUCCEEDED:
            raise CliError(describe_result(app, promotion))
    waiting = [p for p in latest.values() if not p.status.has_ended]
    if waiting:
        name, status = waiting[-1].metadata.name, waiting[-1].status
        waits_for = describe_wait(status.next_steps, app.now()) or status.waits_for
        return f"{name} is {(status.phase or Phase.WAITING).value}: {waits_for or 'not evaluated yet'}"
    waits_for = describe_wait(release.status.next_steps, app.now()) or "no promotion of it is open"
    return f"release {name} has not passed {environment}, and {waits_for}"
