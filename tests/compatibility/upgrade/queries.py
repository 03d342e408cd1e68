"""Runs the command lines on standard input with the ``lockflight`` on the path, and prints the results, as JSON.

Starting a process for each would take longer than the commands themselves.
"""

import json
import sys
from typing import Any

from click.testing import CliRunner

from lockflight.cli.main import cli


def result_of(arguments: list[str]) -> dict[str, Any]:
    done = CliRunner().invoke(cli, arguments, prog_name="lockflight", catch_exceptions=False)
    return {"args": arguments, "returncode": done.exit_code, "stdout": done.stdout, "stderr": done.stderr}


if __name__ == "__main__":
    print(json.dumps([result_of(arguments) for arguments in json.load(sys.stdin)]))
