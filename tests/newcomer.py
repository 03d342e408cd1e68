"""A new user who has this checkout and a shell, and runs the commands of README.md."""

import os
import re
import subprocess
import sys
from dataclasses import dataclass
from pathlib import Path

ROOT = Path(__file__).parents[1]
PATIENCE = 900
_PATIENCE_PER_LINE = 15
_SCRIPT = re.compile(r"^```sh\n(.*?)^```\n", re.MULTILINE | re.DOTALL)
_TRY_IT = re.compile(r"^## Try it yourself\n.*?^```sh\n(.*?)^```\n", re.MULTILINE | re.DOTALL)


@dataclass(frozen=True)
class Newcomer:
    """A new user."""

    cluster: str
    """The name of the user's cluster."""

    def run(self, *command: str, stdin: str = "", fails: bool = False) -> str:
        """Run a command. Return its output, including errors."""
        env = {key: value for key, value in os.environ.items() if key != "KUBECONFIG"}
        # As `. .venv/bin/activate` does.
        env |= {
            "LOCKFLIGHT_DEV_CLUSTER": self.cluster,
            "PATH": f"{Path(sys.executable).parent}{os.pathsep}{env['PATH']}",
        }
        done = subprocess.run(
            command,
            env=env,
            cwd=ROOT,
            input=stdin,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            timeout=PATIENCE + _PATIENCE_PER_LINE * len(stdin.splitlines()),
            check=False,
        )
        assert (done.returncode != 0) == fails, done.stdout
        return done.stdout

    def run_script(self, script: str) -> str:
        """Run lines of shell until one fails. Return their output, including errors."""
        return self.run("bash", "-e", "-o", "pipefail", stdin=script)

    def dev(self, *arguments: str, stdin: str = "", fails: bool = False) -> str:
        """Run a `lockflight dev` command. Return its output, including errors."""
        return self.run("lockflight", "dev", *arguments, stdin=stdin, fails=fails)


def readme_commands() -> str:
    """The commands in section "Try it yourself" of README.md."""
    found = _TRY_IT.search((ROOT / "README.md").read_text())
    assert found is not None
    return found[1]


def commands_of(page: str) -> str:
    """The commands in the ``sh`` blocks of a page, given by its path in the checkout."""
    return "".join(_SCRIPT.findall((ROOT / page).read_text()))
