"""The command ``bring-back``, which promotes releases again after a fix has displaced them from test environments."""

import click

from lockflight.api.release import Release
from lockflight.cli import output
from lockflight.cli.app import App, command_options, pass_app
from lockflight.cli.commands import Command
from lockflight.cli.options import reason_option
from lockflight.operations.common.errors import CliError, NotFoundError
from lockflight.operations.releases import bring_back as operation
from lockflight.operations.releases.builds import list_present
from lockflight.writers.notes import note


@click.command("bring-back", cls=Command)
@click.argument("application")
@click.option("--interrupt", is_flag=True, help="Also where the fix still needs its verification, sign-off, or soak.")
@reason_option
@command_options
@pass_app
def bring_back(app: App, *, application: str, interrupt: bool, reason: str | None) -> None:
    """Bring back to all test environments what fixes have displaced.

    It promotes each displaced release again, or the release that has replaced it on its train. It leaves out
    environments that have had a newer version since, and those that the fix still needs: run it again later.
    """
    applications = sorted({each.spec.application for each in list_present(app, Release, app.namespace)})
    if application not in applications:
        msg = f"{app.namespace} has no application {application}: it has {', '.join(applications) or 'none'}"
        raise NotFoundError(msg)
    comebacks = operation.bring_back(app, application, interrupts=interrupt, reason=reason)
    if app.as_data:
        output.show_data(app, {"application": application, "items": list(map(_dump, comebacks))})
    elif not comebacks:
        output.line(f"nothing to bring back: no release of {application} is displaced")
    else:
        for each in (each for each in comebacks if each.result != "refused"):
            output.line(each.message + (f" (promotion {each.promotion} {each.result})" if each.promotion else ""))
    for warning in operation.missing_hotfixes(app, comebacks):
        note(f"! {warning}")
    if any(each.result == "postponed" for each in comebacks):
        note(f"once the fix is done there, run {app.command(f'bring-back {application}')}")
    if refusals := [each.message for each in comebacks if each.result == "refused"]:
        raise CliError("; ".join(refusals))


def _dump(comeback: operation.Comeback) -> dict[str, str | None]:
    return {
        "environment": comeback.displaced.environment,
        "release": comeback.displaced.release.metadata.name,
        "result": comeback.result,
        "message": comeback.message,
        "promotion": comeback.promotion,
    }
