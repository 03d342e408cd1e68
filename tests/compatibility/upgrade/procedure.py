"""The commands of docs/upgrade.md, run as they are written there."""

import re
import subprocess

from tests.compatibility.upgrade.installation import HUB, NEW_DIGEST, TARGET, Installation, run
from tests.documents import ROOT

_COMMAND = re.compile(r"^    (\S(?:.*\\\n)*.*)$", re.MULTILINE)


def commands(heading: str) -> list[str]:
    """The commands of the section with this heading."""
    page = (ROOT / "docs/upgrade.md").read_text(encoding="utf-8")
    (section,) = (part for part in re.split(r"^## ", page, flags=re.MULTILINE) if part.startswith(f"{heading}\n"))
    return _COMMAND.findall(section)


def attempt(site: Installation, command: str, **variables: str) -> subprocess.CompletedProcess[str]:
    """Run a command in a shell that has the page's variables."""
    env = site.administrator_env() | {"HUB": HUB, "TARGET": TARGET, "CLUSTER": HUB, "DIGEST": NEW_DIGEST, **variables}
    return run("bash", "-euc", command, env=env, check=False)


def follow(site: Installation, command: str, **variables: str) -> None:
    """Run a command, and fail unless it succeeds."""
    assert_success(attempt(site, command, **variables))


def assert_success(done: subprocess.CompletedProcess[str]) -> None:
    """Fail with the output of a command unless it has succeeded."""
    assert done.returncode == 0, f"exit code {done.returncode}: {done.stderr}{done.stdout}"
