"""A small checkout in which `make` can run its setup, with fakes for slow programs."""

import os
import shutil
import subprocess
import sys
import textwrap
from dataclasses import dataclass, field
from pathlib import Path

import pytest

from tests.documents import ROOT

sys.path.insert(0, str(ROOT / "tools"))

# Does what `go` does as far as the preparation asks for it. FAKE_GO_FAILS is the error of `go build`, which comes after
# the first program is finished.
FAKE_GO = """
    import os, sys
    from pathlib import Path

    command, *arguments = sys.argv[1:]
    if arguments == ["GOVERSION"]:
        print("go1.99.0")
    elif command == "env":
        print(os.environ.get("GOCACHE", os.environ["HOME"] + "/go-cache"))
        print(os.environ.get("GOMODCACHE", os.environ["HOME"] + "/go-modules"))
    elif command in ("vet", "test"):
        with open(os.environ["FAKE_LOG"], "a") as log:
            print("go", command, arguments[-1], file=log)
    elif command == "build":
        folder = Path(arguments[arguments.index("-o") + 1])
        packages = arguments[arguments.index("-o") + 2:]
        with open(os.environ["FAKE_LOG"], "a") as log:
            print("go build", *packages, file=log)
        for package in packages:
            names = [name for name in package.split("/") if name != "v3"]
            (folder / names[-1]).write_text("built from source")
            if failure := os.environ.get("FAKE_GO_FAILS"):
                sys.exit(failure)
"""

# Stands for the Python of the virtual environment: knows `pip install` only. FAKE_PIP_FAILS is its error.
FAKE_PYTHON = """
    import os, sys

    if "pip" in sys.argv:
        with open(os.environ["FAKE_LOG"], "a") as log:
            print("pip", *sys.argv[4:], file=log)
        sys.exit(os.environ.get("FAKE_PIP_FAILS"))
"""


@dataclass
class Checkout:
    """A folder with what `tools/bootstrap.py` reads, and a home of its own."""

    root: Path
    home: Path
    env: dict[str, str] = field(default_factory=dict)

    @property
    def bin(self) -> Path:
        return self.root / ".tools/bin"

    def command(self, *arguments: str) -> list[str]:
        return [sys.executable, str(self.root / "tools/bootstrap.py"), *arguments]

    def prepare(self, *arguments: str, **env: str) -> subprocess.CompletedProcess[str]:
        """Run the preparation as make does, standard error and output in one."""
        return subprocess.run(
            self.command(*arguments),
            env=self.env | env,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            check=False,
            timeout=120,
        )

    def log(self) -> list[str]:
        """What pip and go were asked to do."""
        log = Path(self.env["FAKE_LOG"])
        return log.read_text().splitlines() if log.exists() else []


@pytest.fixture
def checkout(tmp_path: Path) -> Checkout:
    """A checkout whose path has a space, with an empty virtual environment and without the network."""
    from provision.environment import DEVELOPMENT_LOCK, RUNTIME_LOCK
    from provision.files import digest

    root, home, programs = tmp_path / "my checkout", tmp_path / "home", tmp_path / "programs"
    ignored = shutil.ignore_patterns("__pycache__")
    shutil.copytree(ROOT / "tools", root / "tools", ignore=ignored)
    for name in ("pyproject.toml", DEVELOPMENT_LOCK, RUNTIME_LOCK):
        shutil.copy(ROOT / name, root)
    home.mkdir()
    _script(programs / "go", FAKE_GO)
    _script(root / ".venv/bin/python", FAKE_PYTHON)
    (root / ".venv/.made-for").write_text(digest(root / DEVELOPMENT_LOCK, root / RUNTIME_LOCK))
    env = {
        "PATH": f"{programs}{os.pathsep}/usr/bin{os.pathsep}/bin",
        "HOME": str(home),
        "FAKE_LOG": str(tmp_path / "log"),
        "LOCKFLIGHT_PREBUILT": "off",
        "LOCKFLIGHT_BROWSER": "/usr/bin/true",
    }
    return Checkout(root, home, env)


def _script(path: Path, text: str) -> None:
    path.parent.mkdir(parents=True, exist_ok=True)
    # Not `#!{sys.executable}`: that path may have spaces, too.
    code = textwrap.dedent(text).replace("'", "'\\''")
    path.write_text(f"#!/bin/sh\nexec '{sys.executable}' -I -S -c '{code}' \"$@\"\n")
    path.chmod(0o755)
