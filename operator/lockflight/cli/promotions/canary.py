"""``canary``: decisions about the canaries of a promotion."""

import click

from lockflight.api.canaries import CanaryStatus
from lockflight.api.kinds import PROMOTION
from lockflight.api.promotion import Promotion
from lockflight.cli import output
from lockflight.cli.app import App, command_options, pass_app
from lockflight.cli.commands import Command, Group
from lockflight.cli.options import comment_option, promotion_argument
from lockflight.operations.common.manifests import Manifest
from lockflight.operations.common.objects import get
from lockflight.operations.promotions.canaries import choose_paused, choose_running, resume_canary, skip_canary

_name_option = click.option("--canary", "name", metavar="KIND/NAME", help="Which one, if there are several.")


@click.group(cls=Group)
def canary() -> None:
    """Decide about a canary of Argo Rollouts or Flagger. To abort one, abort its promotion."""


@canary.command(cls=Command)
@promotion_argument
@_name_option
@comment_option
@command_options
@pass_app
def resume(app: App, *, promotion: str, name: str | None, comment: str | None) -> None:
    """Resume a canary that is at a manual pause.

    The decision is for this pause alone, and goes into the audit trail. It counts if you have the verb attest on
    evidencetypes/ROLE, where ROLE is spec.canary.role of the environment.
    """
    current = get(app, Promotion, promotion)
    chosen = choose_paused(app, current, name)
    _show(app, resume_canary(app, current, chosen, comment), chosen, "resumed")


@canary.command(cls=Command)
@promotion_argument
@_name_option
@click.option("--reason", metavar="TEXT", required=True, help="Why the analysis cannot be waited for.")
@command_options
@pass_app
def skip(app: App, *, promotion: str, name: str | None, reason: str) -> None:
    """Skip the remaining steps and analyses of a canary. The promotion has to run under an emergency change.

    It needs the same permission as resume, and goes into the audit trail.
    """
    current = get(app, Promotion, promotion)
    chosen = choose_running(app, current, name)
    _show(app, skip_canary(app, current, chosen, reason), chosen, "skipped")


def _show(app: App, written: Manifest, chosen: CanaryStatus, verb: str) -> None:
    position, by = f" at {chosen.position}" if chosen.position else "", written["status"]["attestations"][-1]["by"]
    output.show_object(app, written, PROMOTION.plural, f"{chosen.name} {verb}{position} by {by}")
