"""Run commands of ``lockflight`` as a person, on a real cluster."""

import subprocess
from collections.abc import Callable
from datetime import datetime

from click.testing import CliRunner

from lockflight.cli.app import App
from lockflight.cli.main import cli
from lockflight.devcluster.external import ClusterLike


def run_lockflight(
    cluster: ClusterLike, person: str, *arguments: str, now: Callable[[], datetime] | None = None
) -> subprocess.CompletedProcess[str]:
    """Run a command as ``person`` in this process, because starting a new one takes a second of processor time.

    ``now`` is the clock of the command, for clusters whose operator has a clock that tests move.

    ``tests/integration/cli`` and ``tests/integration/devcluster`` show that the installed program works.
    """
    app = App(now=now) if now is not None else None
    result = CliRunner().invoke(cli, arguments, obj=app, env=cluster.env_for(person), prog_name="lockflight")
    crash = "" if result.exception is None or isinstance(result.exception, SystemExit) else repr(result.exception)
    return subprocess.CompletedProcess(arguments, result.exit_code, result.stdout, result.stderr + crash)
