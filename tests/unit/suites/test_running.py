"""`make test-all` in a small repository, with real make and git."""

import os
import shutil
import signal
import subprocess
import sys
from dataclasses import dataclass
from pathlib import Path

import pytest

from tests.documents import ROOT
from tests.waiting import eventually

CATALOG = """
from suites.real_catalog import Suite

SUITES = (
    Suite("bad", (("bad",), ("never",))),
    Suite("good", (("good",),)),
    Suite("rootless", (("never",),), needs=(lambda: "it needs root",)),
    Suite("clone", (("clean",),), in_new_clone=True),
    Suite("edits", (("edits",),)),
    Suite("endless", (("endless",),)),
    Suite("late", (("waits",),), minutes=0),
    Suite("last", (("good",),)),
)
"""
MAKEFILE = """
test-all:
\t@"$(PYTHON)" tools/test_all.py $(ARGS)
good never:
\t@echo $@ $(ARGS) $(SHARD) $(KUBECONFIG) >> "$(NOTES)/ran"
bad:
\t@echo what went wrong; false
clean:
\t@rm Makefile
edits:
\t@echo >> Makefile
waits:
\t@"$(PYTHON)" -c 'import signal; signal.pause()'
endless:
\t@"$(PYTHON)" detach.py "$(NOTES)/pid"
\t@$(MAKE) waits
"""
# Leaves a process without a parent, in a session of its own, like a detached cluster.
DETACH = """
import os, signal, sys
if os.fork() == 0:
    if sys.platform == "linux":
        os.setsid()
    with open(sys.argv[1], "w") as file:
        file.write(str(os.getpid()))
    signal.pause()
"""


@dataclass
class Repository:
    root: Path
    notes: Path

    def commit(self) -> str:
        git = ["git", "-C", str(self.root), "-c", "user.name=t", "-c", "user.email=t@example.org"]
        for arguments in (["init", "-q"], ["add", "."], ["commit", "-q", "--allow-empty", "--no-gpg-sign", "-m", "x"]):
            subprocess.run([*git, *arguments], check=True)
        return subprocess.check_output([*git, "rev-parse", "HEAD"], text=True)[:8]

    def start(self, arguments: str, *variables: str) -> subprocess.Popen[str]:
        command = ["make", "test-all", f"ARGS={arguments}", f"PYTHON={sys.executable}", f"NOTES={self.notes}"]
        return subprocess.Popen(
            [*command, *variables], cwd=self.root, stdout=subprocess.PIPE, text=True, start_new_session=True
        )

    def run(self, arguments: str, *variables: str) -> tuple[bool, dict[str, str]]:
        """Whether it succeeded, and the lines of the table."""
        return finish(self.start(arguments, *variables))

    def ran(self) -> list[str]:
        return (self.notes / "ran").read_text().splitlines()


def finish(process: subprocess.Popen[str]) -> tuple[bool, dict[str, str]]:
    rows = [line.split() for line in process.communicate(timeout=180)[0].split("\n\n")[-2].strip().splitlines()]
    assert rows[0] == ["suite", "result", "time", "commit"]
    return process.returncode == 0, {row[0]: " ".join(row[1:]) for row in rows[1:]}


@pytest.fixture
def repository(tmp_path: Path) -> Repository:
    root = tmp_path / "my checkout"
    for package in ("suites", "provision"):
        shutil.copytree(ROOT / "tools" / package, root / "tools" / package)
    shutil.copy(ROOT / "tools/test_all.py", root / "tools")
    (root / "tools/suites/catalog.py").rename(root / "tools/suites/real_catalog.py")
    (root / "tools/suites/catalog.py").write_text(CATALOG)
    (root / "Makefile").write_text(MAKEFILE)
    (root / "detach.py").write_text(DETACH)
    shutil.copy(ROOT / ".gitignore", root)
    made = Repository(root, tmp_path)
    made.commit()
    return made


def test_it_continues_after_a_failure_and_runs_only_that_again(repository: Repository) -> None:
    commit = repository.commit()
    for _ in range(2):
        succeeded, rows = repository.run("bad good")
        assert not succeeded
        assert rows["bad"].startswith("FAILED 0:")
        assert rows["bad"].endswith(f"{commit} see dist/test-all/bad.log")
        assert rows["good"].split()[::2] == ["passed", commit]
        assert repository.ran() == ["good"]
        log = repository.root / "dist/test-all/bad.log"
        assert "what went wrong" in log.read_text()
        log.unlink()


def test_a_suite_that_cannot_run_has_not_passed(repository: Repository) -> None:
    succeeded, rows = repository.run("rootless good")
    assert not succeeded
    assert rows["rootless"].startswith("CANNOT RUN")
    assert rows["rootless"].endswith("it needs root")
    assert repository.ran() == ["good"]


def test_a_pass_counts_only_for_the_same_commit_without_changes(repository: Repository) -> None:
    repository.run("good")
    repository.commit()
    repository.run("good")
    assert len(repository.ran()) == 2
    (repository.root / "new").touch()
    for _ in range(2):
        assert repository.run("good")[1]["good"].endswith("+dirty")
    (repository.root / "new").unlink()
    assert repository.run("good")[0]
    assert len(repository.ran()) == 5
    repository.run("good --again")
    assert len(repository.ran()) == 6


def test_a_change_during_a_suite_makes_its_result_dirty(repository: Repository) -> None:
    assert repository.run("edits")[1]["edits"].endswith("+dirty")


def test_variables_of_the_caller_do_not_narrow_a_suite(repository: Repository) -> None:
    assert repository.run("good", "SHARD=1/9", "KUBECONFIG=production")[0]
    assert repository.ran() == ["good"]


def test_a_suite_in_a_new_clone_leaves_the_checkout_alone(repository: Repository) -> None:
    assert repository.run("clone")[0]
    assert (repository.root / "Makefile").is_file()


def test_a_suite_that_hangs_is_stopped_and_the_next_one_runs(repository: Repository) -> None:
    succeeded, rows = repository.run("late last")
    assert (succeeded, rows["late"][:9], rows["last"][:6]) == (False, "TIMED OUT", "passed")


def test_ctrl_c_leaves_nothing_running_and_still_prints_the_table(repository: Repository) -> None:
    process, note = repository.start("good endless last"), repository.notes / "pid"
    try:
        detached = int(eventually(lambda: note.is_file() and note.read_text(), "the suite to start"))
    finally:
        os.killpg(process.pid, signal.SIGINT)
    succeeded, rows = finish(process)
    assert not succeeded
    assert [row[:6] for row in rows.values()] == ["passed", "INTERR", "NOT RU"]
    with pytest.raises(ProcessLookupError):
        os.kill(detached, 0)
