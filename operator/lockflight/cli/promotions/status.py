"""The command ``status``, which runs ``board`` or ``why``."""

import click

from lockflight.cli.app import App, command_options, pass_app
from lockflight.cli.commands import Command
from lockflight.cli.options import complete_releases, root_option
from lockflight.cli.promotions.board import show_stacks
from lockflight.cli.steps.why import explain_named


@click.command(cls=Command)
@click.argument("name", required=False, metavar="[RELEASE|PROMOTION]", shell_complete=complete_releases)
@click.option("-A", "--all-namespaces", is_flag=True, help="All stacks that you may see.")
@root_option
@command_options
@pass_app
def status(app: App, name: str | None, *, all_namespaces: bool, root: str) -> None:
    """Show the state of the stack, or of one release or promotion.

    Without a name, this is the same as board; with one, the same as why.
    """
    if name is None:
        show_stacks(app, root, all_namespaces=all_namespaces)
    elif all_namespaces or app.output == "csv":
        msg = f"-A and -o csv are for the whole board: leave them out, or leave out {name}"
        raise click.UsageError(msg)
    else:
        explain_named(app, name, root, everything=False)
