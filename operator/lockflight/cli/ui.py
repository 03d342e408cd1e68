"""``ui``: the web pages on this machine, with the user's own permissions."""

import asyncio
import gc
import logging
import os
import sys
import webbrowser
from contextlib import suppress
from pathlib import Path
from zoneinfo import ZoneInfo

import click
import structlog

from lockflight.cli.app import App, command_options, local_zone_name, pass_app
from lockflight.cli.commands import Command
from lockflight.cli.options import unresolved_root_option
from lockflight.operations.common.errors import CliError
from lockflight.ports.errors import PortError
from lockflight.web import import_parts_only
from lockflight.web.local import Access, namespace_of, run
from lockflight.writers.notes import note


@click.command(cls=Command)
@click.option("--port", type=click.IntRange(0, 65535), default=0, help="Port on 127.0.0.1. [default: any free port]")
@click.option("--no-browser", is_flag=True, help="Only print the address.")
@unresolved_root_option
@command_options
@pass_app
def ui(app: App, *, port: int, no_browser: bool) -> None:
    """Open the web pages in a browser: board, approvals, and sign-offs.

    Shows all stacks that you may read. Name a stack with -n if your rights there are not from its chart. The pages
    run on this machine and use your kubeconfig. Whatever you decide there is recorded under your name. The
    address works once, for one browser; Ctrl-C ends the pages.
    """
    # Until the first objects were read: what is loaded and read at the start stays in memory.
    gc.disable()
    import_parts_only()
    structlog.configure(
        wrapper_class=structlog.make_filtering_bound_logger(logging.WARNING),
        logger_factory=structlog.PrintLoggerFactory(sys.stderr),
    )
    access = Access(kubeconfig=_kubeconfig(app), context=app.context, impersonate=app.impersonate)
    # Connecting the command line as well would take a tenth of a second, but it knows what to do without a kubeconfig.
    namespace = app.chosen_namespace or namespace_of(access) or app.namespace

    def opened(address: str) -> None:
        click.echo(f"The pages are ready: {address}")
        note("Ctrl-C ends them")
        sys.stdout.flush()
        if not no_browser and app.terminal():
            webbrowser.open(address)

    try:
        with suppress(KeyboardInterrupt):
            asyncio.run(
                run(
                    access,
                    namespaces=[namespace],
                    root=app.chosen_root,
                    port=port,
                    zone=ZoneInfo(local_zone_name() or "UTC"),
                    opened=opened,
                )
            )
    except PortError as error:
        raise CliError(str(error)) from error
    except OSError as error:
        msg = f"port {port} cannot be used: {error.strerror}"
        raise CliError(msg) from error


def _kubeconfig(app: App) -> str:
    return app.kubeconfig or os.environ.get("KUBECONFIG") or str(Path.home() / ".kube" / "config")
