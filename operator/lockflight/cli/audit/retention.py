"""``retention`` shows what would move to the archive, and ``release restore`` brings a release back from there."""

from collections import Counter
from datetime import timedelta
from functools import partial
from typing import Final

import click

from lockflight.api.kinds import RELEASE
from lockflight.api.release import Release
from lockflight.cli import output
from lockflight.cli.app import App, command_options, pass_app
from lockflight.cli.audit.options import archive_options
from lockflight.cli.commands import Command
from lockflight.cli.options import timeout_option
from lockflight.operations.audit.retention import read_stack_for_retention, restore_release, wait_until_proven
from lockflight.operations.common.errors import NotFoundError
from lockflight.policy.audit.retention.plan import Periods, plan_retention
from lockflight.ports.audit import Archive
from lockflight.writers.notes import note

_DAYS: Final = click.IntRange(0, 3_650)
_LEAVES: Final = "nothing needs it, so it would move to the archive"


@click.command(cls=Command)
@click.argument("application", required=False)
@click.option("--build-days", type=_DAYS, default=14, show_default=True, help="As retention.buildDays in the chart.")
@click.option("--release-days", type=_DAYS, default=90, show_default=True, help="As retention.releaseDays.")
@command_options
@pass_app
def retention(app: App, *, application: str | None, build_days: int, release_days: int) -> None:
    """Show which releases would move to the archive, and why the others stay.

    With APPLICATION, it lists each release. It deletes nothing: the operator does that, once its chart has these
    settings, unless the stack is under a legal hold.
    """
    stack = read_stack_for_retention(app)
    if application is not None and application not in stack.by_application:
        known = ", ".join(sorted(stack.by_application)) or "none"
        msg = f"{app.namespace} has no application {application}: it has {known}"
        raise NotFoundError(msg)
    periods = Periods.in_days(builds=build_days, releases=release_days, finished=0)
    staying = plan_retention(stack, periods, app.now()).staying
    names = [application] if application else sorted(stack.by_application)
    releases = [each for name in names for each in reversed(stack.by_application[name])]
    reasons = {each.metadata.name: str(staying.get(each.metadata.name, _LEAVES)) for each in releases}
    if app.as_data:
        items = [
            {
                "application": each.spec.application,
                "release": each.metadata.name,
                "stays": each.metadata.name in staying,
                "reason": reasons[each.metadata.name],
            }
            for each in releases
        ]
        output.show_data(app, {"buildDays": build_days, "releaseDays": release_days, "items": items})
        return
    if application:
        output.show_table(output.table(("RELEASE", "WHY"), list(reasons.items())))
    elif releases:
        counts = Counter(reasons.values()).most_common()
        output.show_table(output.table(("RELEASES", "WHY"), [(str(count), reason) for reason, count in counts]))
    output.line(
        f"{len(reasons.keys() - staying.keys())} of {len(reasons)} releases would move to the archive with "
        f"retention.buildDays {build_days} and retention.releaseDays {release_days}"
    )


@click.command(cls=Command)
@click.argument("release")
@partial(archive_options, is_needed=True)
@timeout_option
@command_options
@pass_app
def restore(app: App, *, release: str, archive: Archive | None, timeout: timedelta) -> None:
    """Bring back a release from the archive, so that a rollback can return to it.

    Its bases come back with it. To be promoted, it has to pass each environment again.
    """
    if archive is None:
        msg = "this hub has no bucket: give the archive with --archive, such as a copy of its volume (docs/archive.md)"
        raise click.UsageError(msg)
    *bases, (manifest, result) = restore_release(app, archive, release)
    for base, _ in bases:
        note(f"restored its base {base['metadata']['name']}")
    output.show_object(app, manifest, RELEASE.plural, result)
    _advise(app, wait_until_proven(app, release, timeout))


def _advise(app: App, release: Release) -> None:
    name, status = release.metadata.name, release.status
    deployment_records = (
        *(each.as_deployment_record() for each in status.earlier_passages or ()),
        *status.environments,
    )
    last = max(
        (each for each in deployment_records if each.verified_at), key=lambda each: each.deployed_at, default=None
    )
    if last is None:
        note(f"! nothing on record shows that {name} was verified anywhere, so no rollback can return to it")
    else:
        command = app.command(f"rollback {release.spec.application} --env {last.name} --to {name}")
        note(f"it was last verified in {last.name}: to return to it, run {command}")
