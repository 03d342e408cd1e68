"""The two checkouts that are compared. Each plays with its own operator, simulation, and recorder.

Both use your ``.venv``. A commit without ``replay/record.py`` is lent today's recorder. The other commit's files and
transcripts stay in ``.tools/replay``.
"""

import hashlib
import os
import shutil
import subprocess
import sys
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from pathlib import Path
from tempfile import TemporaryDirectory

from tests.documents import ROOT
from tests.on_demand.replay import transcript

CACHE = ROOT / ".tools/replay"
_PROGRAMS = ROOT / ".tools/bin"
_HERE = Path(__file__).parent
_RECORDING = ("__init__.py", "reader.py", "record.py", "recorder.py", "transcript.py")
"""The files that a commit without a recorder is lent."""


class CannotPlayError(Exception):
    """A side has left no transcripts."""


@dataclass(frozen=True)
class Side:
    name: str
    source: Path
    transcripts: Path
    hash_seed: int = 0

    def lacks(self, plays: Sequence[str]) -> list[str]:
        """A play with a failure is tried again, because the machine may have been the cause."""
        return [each for each in plays if not self._has_sound(each)]

    def _has_sound(self, play: str) -> bool:
        return transcript.path_of(self.transcripts, play).exists() and all("failures" not in s for s in self.read(play))

    def read(self, play: str) -> list[transcript.Step]:
        return transcript.read(transcript.path_of(self.transcripts, play))

    def play(self, plays: Sequence[str]) -> None:
        """Nothing of the caller's environment reaches the commands, which behave differently in CI, for example."""
        module = ".".join(_recorder_in(self.source).relative_to(self.source).with_suffix("").parts)
        self.transcripts.mkdir(parents=True, exist_ok=True)
        with TemporaryDirectory() as home:
            env = {"HOME": home, "TZ": "UTC", "PYTHONUTF8": "1", "PYTHONHASHSEED": str(self.hash_seed)}
            env |= {"PATH": f"{_PROGRAMS}:{os.defpath}", "PYTHONPATH": str(self.source / "operator")}
            command = [sys.executable, "-m", module, self.transcripts, *plays]
            with (self.transcripts / "seconds.log").open("a") as log:
                done = subprocess.run(command, cwd=self.source, env=env, stdout=log, stderr=subprocess.PIPE, text=True)
        if done.returncode:
            msg = f"{self.name} cannot be played with {_recorder_in(self.source)}:\n{done.stderr[-2000:]}"
            raise CannotPlayError(msg)


def _recorder_in(source: Path) -> Path | None:
    return next(source.glob("tests/**/replay/record.py"), None)


def this_checkout(transcripts: Path, hash_seed: int) -> Side:
    """With the edits that are not committed, so its transcripts are never kept for another run."""
    shutil.rmtree(transcripts, ignore_errors=True)
    return Side("this checkout", ROOT, transcripts, hash_seed)


def other_commit(name: str) -> Side:
    """The commit's files and transcripts are kept in the cache. It uses the programs of this checkout."""
    command = ["git", "rev-parse", "--verify", "--quiet", "--end-of-options", f"{name}^{{commit}}"]
    commit = subprocess.run(command, cwd=ROOT, capture_output=True, text=True).stdout.strip()
    if not commit:
        msg = f"commit {name} is not in this clone: check the name, or run git fetch --unshallow"
        raise CannotPlayError(msg)
    folder = CACHE / commit[:12]
    source, lent, version = folder / "source", folder / "lent", "own"
    if not source.exists():
        folder.mkdir(parents=True, exist_ok=True)
        with TemporaryDirectory(dir=folder) as draft:
            archive = subprocess.run(["git", "archive", "--prefix=source/", commit], cwd=ROOT, capture_output=True)
            archive.check_returncode()
            subprocess.run(["tar", "-x", "-f", "-", "-C", draft], input=archive.stdout, check=True)
            Path(draft, "source/.tools").mkdir()
            Path(draft, "source/.tools/bin").symlink_to(_PROGRAMS)
            Path(draft, "source").rename(source)
    if lent.exists() or _recorder_in(source) is None:
        lent.touch()
        (borrower := source / _HERE.relative_to(ROOT)).mkdir(parents=True, exist_ok=True)
        for file in _RECORDING:
            shutil.copyfile(_HERE / file, borrower / file)
        version = hashlib.sha256(b"".join((_HERE / file).read_bytes() for file in _RECORDING)).hexdigest()[:12]
    return Side(commit[:9], source, folder / f"transcripts-{version}")


def play_side_by_side(sides: Sequence[Side], plays: Sequence[str], jobs: int) -> None:
    """The sides that lack transcripts share ``jobs`` processes."""
    work = [(side, lacking) for side in sides if (lacking := side.lacks(plays))]
    count = max(1, jobs // len(work))
    shares = [(side, lacking[start::count]) for side, lacking in work for start in range(min(count, len(lacking)))]
    with ThreadPoolExecutor(jobs) as pool:
        list(pool.map(lambda share: share[0].play(share[1]), shares))
