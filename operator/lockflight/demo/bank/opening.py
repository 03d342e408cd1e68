"""``lockflight demo --bank``: starts a cluster, fills it, and serves its pages until the visitor ends them."""

import asyncio
import fcntl
import logging
import os
import shlex
import signal
import sys
import webbrowser
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path
from time import monotonic
from typing import Final

import structlog
from rich.console import Console
from rich.text import Text

from lockflight.cli.app import ROOT_VARIABLE
from lockflight.demo.acts import Transcript
from lockflight.demo.bank.company import PEOPLE
from lockflight.demo.bank.entrance import serve_bank
from lockflight.demo.bank.history import History
from lockflight.demo.narrator import DemoError
from lockflight.devcluster import Cluster, DevClusterError
from lockflight.devcluster.external import discard_state
from lockflight.devcluster.install import install_programs
from lockflight.devcluster.operator import ensure_operator
from lockflight.devcluster.state import CONTROL_PLANE, Layout, default_state, private_folder
from lockflight.operations.common.errors import CliError
from lockflight.ports.errors import PortError

_LOG: Final = "bank"


def open_bank(name: str, *, keep: bool, opens_browser: bool) -> None:
    """Replace the embedded cluster with that name by a new bank, and serve it until Ctrl-C. Raises CliError."""
    state = default_state(name)
    install_programs(CONTROL_PLANE)
    # Otherwise, the end of the first bank would delete the second one.
    with (private_folder(state.parent) / f"{name}.lock").open("w") as lock:
        try:
            fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError as error:
            msg = "this bank is open in another terminal: end it there with Ctrl-C, or open a second one with --name"
            raise CliError(msg) from error
        _run(name, keep=keep, opens_browser=opens_browser)


def _run(name: str, *, keep: bool, opens_browser: bool) -> None:
    # Commands that run in this process take over sys.stdout.
    console = Console(file=sys.stdout, soft_wrap=True, highlight=False, markup=False)
    state, started_at = default_state(name), monotonic()

    def progress(line: str) -> None:
        console.print(Text.assemble((f"{monotonic() - started_at:4.0f} s  ", "dim"), line))

    def opened(address: str) -> None:
        progress("ready")
        console.print(f"\nThe bank is open: {address}", style="bold")
        console.print(_how_to_use(name, keep=keep))
        if opens_browser:
            webbrowser.open(address)

    console.print("Lockflight's sample bank", style="bold")
    console.print("Its people first do their work on a new cluster on this machine, which takes a few minutes.")
    structlog.configure(
        wrapper_class=structlog.make_filtering_bound_logger(logging.WARNING),
        logger_factory=structlog.PrintLoggerFactory(sys.stderr),
    )
    discard_state(state)
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    cluster, stays, has_failed = None, False, False
    try:
        cluster = Cluster.up(state, people=PEOPLE, detached=keep)
        progress(f"Kubernetes answers at {cluster.server}")
        ensure_operator(cluster)
        progress("the operator runs")
        _fill(cluster, progress)
        stays = keep
        with suppress(KeyboardInterrupt):
            asyncio.run(serve_bank(cluster.kubeconfig, opened))
    except (DemoError, DevClusterError, PortError) as error:
        has_failed = True
        msg = f"the sample bank stopped: {error}\nIts commands and logs are in {Layout(state).logs}."
        raise CliError(msg) from error
    finally:
        if cluster is not None and not stays:
            cluster.down(purge=not has_failed)


def _fill(cluster: Cluster, progress: Callable[[str], None]) -> None:
    # For the lockflight commands that run in this process: nothing of the visitor's own cluster may reach them.
    environment = {name: value for name, value in cluster.env.items() if name != ROOT_VARIABLE}
    os.environ.clear()
    os.environ.update(environment)
    transcript = Transcript()
    try:
        History(cluster, transcript, progress).play()
    finally:
        transcript.close()
        cluster.log(_LOG).write_text("".join(f"{entry}\n" for entry in transcript), encoding="utf-8")


def _how_to_use(name: str, *, keep: bool) -> str:
    program = Path(sys.executable).with_name("lockflight")
    command = shlex.quote(str(program)) if program.is_file() else "lockflight"
    end = f"the pages. To end the cluster: {command} dev down --name {name}" if keep else "the bank, and deletes it."
    return (
        "That address works once, for one browser. In another terminal, run commands as one of the people:\n"
        f"  {command} dev as --name {name} maya lockflight train -A\n"
        f"Ctrl-C ends {end}"
    )
