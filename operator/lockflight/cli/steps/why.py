"""``why``: what a promotion, a release, or a change waits for."""

from contextlib import suppress

import click

from lockflight.api.promotion import Promotion
from lockflight.cli.app import App, command_options, pass_app
from lockflight.cli.commands import Command
from lockflight.cli.objects import note_missing_operator
from lockflight.cli.options import promotion_or_release_argument, root_option
from lockflight.cli.steps.why_details import explain_in_detail
from lockflight.cli.steps.why_steps import is_at_rest, show_state, show_steps
from lockflight.operations.common.errors import NotFoundError
from lockflight.operations.common.objects import get
from lockflight.policy.common.internal_errors import internal_error_of
from lockflight.policy.releases.routes.status import route_lines
from lockflight.writers.notes import note


@click.command(cls=Command)
@promotion_or_release_argument
@click.option("--all", "everything", is_flag=True, help="Also show the open gates, the forecast, and all measurements.")
@root_option
@command_options
@pass_app
def why(app: App, promotion: str, root: str, *, everything: bool) -> None:
    """Say who has to do what next for a release, a promotion, or a change.

    An application stands for its current release. The first three lines name the step, its command, and its cause. The
    later steps and the closed gates follow. With -o json, the steps are in nextSteps, and the promotions of a release
    are in items.
    """
    explain_named(app, promotion, root, everything=everything)


def explain_named(app: App, name: str, root: str, *, everything: bool) -> None:
    """Explain the promotion with this name, or else the release, or else the change."""
    promotion = None
    if not everything and not app.as_data:
        with suppress(NotFoundError):
            promotion = get(app, Promotion, name)
    if (
        promotion is None
        or not promotion.status.next_steps
        or not is_at_rest(promotion)
        or internal_error_of(promotion)
    ):
        explain_in_detail(app, name, root, everything=everything)
        return
    show_steps(name, promotion.status.next_steps, app.now())
    show_state(promotion, promotion.status.next_steps, route_lines(None, promotion))
    note_missing_operator(app, root)
    note(f"to see all gates and details: {app.command(f'why {name} --all')}")
