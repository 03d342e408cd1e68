"""Run a command, and print the processor time of everything that it started: processor_time.py make test.

`time` counts only processes that their parents waited for, and so it misses the control planes of the tests.
"""

import ctypes
import os
import resource
import shlex
import sys
import time

PR_SET_CHILD_SUBREAPER = 36


def main(command: list[str]) -> int:
    """Returns the exit code of the command."""
    if not command:
        sys.exit(__doc__)
    # Processes that lose their parent become our children. Only Linux can do that.
    adopts = sys.platform == "linux" and ctypes.CDLL(None).prctl(PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0) == 0
    began = time.monotonic()
    pid = os.posix_spawnp(command[0], command, os.environ)
    ended, status = os.wait()
    while ended != pid:
        ended, status = os.wait()
    complete = not children_remain() and adopts
    usage = resource.getrusage(resource.RUSAGE_CHILDREN)
    print(
        f"{shlex.join(command)}: {usage.ru_utime + usage.ru_stime:.0f} s of processor time in "
        f"{time.monotonic() - began:.0f} s{'' if complete else ', not counting detached processes that still run'}"
    )
    code = os.waitstatus_to_exitcode(status)
    return code if code >= 0 else 128 - code


def children_remain(seconds: float = 5) -> bool:
    """Collect the processes that end within this time, and say whether any are left."""
    deadline = time.monotonic() + seconds
    while time.monotonic() < deadline:
        try:
            if os.waitpid(-1, os.WNOHANG)[0] == 0:
                time.sleep(0.05)
        except ChildProcessError:
            return False
    return True


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
