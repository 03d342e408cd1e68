"""tools/as_of.py moves the clock of a command and of its children, and nothing else."""

import signal
import subprocess
import sys

import as_of
from suites import needs

from tests.documents import ROOT

CLOCKS = """
date -u +%Y-%m-%d
perl -e 'print((gmtime)[5] + 1900, "\\n")'
GIT_AUTHOR_NAME=a GIT_AUTHOR_EMAIL=a git var GIT_AUTHOR_IDENT | cut -c 7-11
exit 3
"""
"""They call clock_gettime, time, and gettimeofday."""


def test_each_way_to_read_the_clock_gives_the_date():
    command = [sys.executable, str(ROOT / "tools/as_of.py"), "2040-01-07T10:00Z", "sh", "-c", CLOCKS]
    done = subprocess.run(command, capture_output=True, text=True)
    if needs.linux_on_amd64():
        assert "It needs Linux on x86-64" in done.stderr
    else:
        assert (done.stdout.split(), done.returncode) == (["2040-01-07", "2040", "22095"], 3)


def test_a_program_that_is_killed_as_it_starts_does_not_end_the_run(monkeypatch):
    requests = []

    def killed(_):
        raise ProcessLookupError

    monkeypatch.setattr(as_of, "vdso_of", killed)
    monkeypatch.setattr(as_of, "ptrace", lambda *request: requests.append(request))
    as_of.resume(4711, as_of.PTRACE_EVENT_EXEC << 16 | signal.SIGTRAP << 8, {})
    assert requests == [(as_of.PTRACE_CONT, 4711, 0)]
