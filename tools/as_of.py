"""Run a command as of another date: as_of.py 2030-01-05T10:00+01:00 make test. It needs Linux on x86-64.

The command and everything that it starts see a clock that runs on from there: Python, the API server, etcd, Helm, and
Git. The machine's clock stays as it is, and so do the times of files. Run `make setup` first, because certificates
of download servers are not valid on every date. What the command leaves running is killed.

Programs read the time through the vDSO, a few functions that the kernel maps into each process. libfaketime misses
Go programs, which call them directly. So this follows the processes as a debugger does, and gives each new program a
private copy of these functions that adds the difference.
"""

import ctypes
import os
import platform
import signal
import struct
import sys
import time
from contextlib import suppress
from datetime import datetime
from pathlib import Path

PTRACE_CONT, PTRACE_SEIZE, PTRACE_LISTEN = 7, 0x4206, 0x4208
PTRACE_EVENT_EXEC, PTRACE_EVENT_STOP = 4, 128
FOLLOW_FORK_VFORK_CLONE_EXEC = 0b11110
KILL_WHEN_WE_EXIT = 0x100000
WAIT_FOR_THREADS_TOO = 0x40000000

REPLACEMENTS = {
    "clock_gettime": (
        "b8e4000000 0f05"  # mov eax, SYS_clock_gettime; syscall
        "85c0 7510"  # test eax, eax; jnz end
        "85ff 7405"  # test edi, edi (CLOCK_REALTIME); jz add
        "83ff05 7507"  # cmp edi, CLOCK_REALTIME_COARSE; jne end
        "488106 {seconds}"  # add: add [rsi], seconds
        "c3"  # end: ret
    ),
    "gettimeofday": (
        "b860000000 0f05"  # mov eax, SYS_gettimeofday; syscall
        "4885ff 7407"  # test rdi, rdi; jz end
        "488107 {seconds}"  # add [rdi], seconds
        "c3"  # end: ret
    ),
    "time": (
        "b8c9000000 0f05"  # mov eax, SYS_time; syscall
        "4805 {seconds}"  # add rax, seconds
        "4885ff 7403"  # test rdi, rdi; jz end
        "488907"  # mov [rdi], rax
        "c3"  # end: ret
    ),
}
"""The machine code of each function of the vDSO that tells the date."""

_JUMP = struct.Struct("<Bi")
_JMP = 0xE9
_MAX_SECONDS = 2**31 - 1
_libc = ctypes.CDLL(None, use_errno=True)


def main(arguments: list[str]) -> int:
    """Returns the exit code of the command."""
    if not arguments[1:] or (sys.platform, platform.machine()) != ("linux", "x86_64"):
        sys.exit(__doc__)
    patches = patches_for(seconds_until(arguments[0]))
    command = start_followed(arguments[1:])
    # Ctrl-C reaches the command, whose cleanup has to be followed, too.
    signal.signal(signal.SIGINT, signal.SIG_IGN)
    while True:
        pid, status = os.waitpid(-1, WAIT_FOR_THREADS_TOO)
        if os.WIFSTOPPED(status):
            resume(pid, status, patches)
        elif pid == command:
            code = os.waitstatus_to_exitcode(status)
            return code if code >= 0 else 128 - code


def seconds_until(text: str) -> int:
    """How far the clock has to be moved. A time without an offset is local."""
    try:
        seconds = round(datetime.fromisoformat(text).timestamp() - time.time())
    except ValueError:
        sys.exit(f"{text} is not a date: write one such as 2030-01-05T10:00+01:00")
    if abs(seconds) > _MAX_SECONDS:
        sys.exit(f"{text} is more than 68 years away: choose a nearer date")
    return seconds


def patches_for(seconds: int) -> dict[int, bytes]:
    """What to write at which offset of the vDSO: the replacements at its unused end, and a jump to each of them."""
    vdso, functions = vdso_of(os.getpid()), ctypes.CDLL("linux-vdso.so.1")
    patches, place = {}, len(vdso)
    for name, text in REPLACEMENTS.items():
        code = bytes.fromhex(text.format(seconds=struct.pack("<i", seconds).hex()))
        place -= len(code)
        entry = ctypes.c_void_p.from_buffer(functions[f"__vdso_{name}"]).value or 0
        offset = entry - vdso.start
        patches |= {place: code, offset: _JUMP.pack(_JMP, place - offset - _JUMP.size)}
    if any(ctypes.string_at(vdso.start + place, len(vdso) - place)):
        sys.exit("the vDSO of this kernel has no room for another clock: use a virtual machine with that date")
    return patches


def vdso_of(pid: int) -> range:
    """The addresses of the vDSO in a process; none if the process has just been killed."""
    for line in Path(f"/proc/{pid}/maps").read_bytes().splitlines():
        if line.endswith(b"[vdso]"):
            return range(*(int(address, 16) for address in line.split()[0].split(b"-")))
    return range(0)


def start_followed(command: list[str]) -> int:
    """Start the command once this process follows it. Returns its ID."""
    reading, writing = os.pipe()
    if (pid := os.fork()) == 0:
        os.close(writing)
        os.read(reading, 1)
        # Python ignores this signal, and the command would inherit that.
        signal.signal(signal.SIGPIPE, signal.SIG_DFL)
        try:
            os.execvp(command[0], command)  # noqa: S606
        except OSError as error:
            print(f"{command[0]}: {error.strerror}", file=sys.stderr)
            os._exit(127)
    # Without us, the programs that it starts would get the machine's date.
    if ptrace(PTRACE_SEIZE, pid, FOLLOW_FORK_VFORK_CLONE_EXEC | KILL_WHEN_WE_EXIT) != 0:
        os.kill(pid, signal.SIGKILL)
        sys.exit(f"cannot follow the command ({os.strerror(ctypes.get_errno())}): run it where ptrace is allowed")
    os.close(writing)
    return pid


def resume(pid: int, status: int, patches: dict[int, bytes]) -> None:
    """Let a thread continue that the kernel has stopped for us. If it has been killed meanwhile, nothing happens."""
    event, received = status >> 16, os.WSTOPSIG(status)
    if event == PTRACE_EVENT_EXEC:
        move_clock(pid, patches)
    was_told_to_stop = event == PTRACE_EVENT_STOP and received != signal.SIGTRAP
    ptrace(PTRACE_LISTEN if was_told_to_stop else PTRACE_CONT, pid, 0 if event else received)


def move_clock(pid: int, patches: dict[int, bytes]) -> None:
    """Patch the vDSO of a new program, which can be killed at any moment."""
    with suppress(ProcessLookupError):
        if vdso := vdso_of(pid):
            with Path(f"/proc/{pid}/mem").open("r+b", buffering=0) as memory:
                for offset, code in patches.items():
                    os.pwrite(memory.fileno(), code, vdso.start + offset)


def ptrace(request: int, pid: int, data: int) -> int:
    """The system call. Returns -1 if it fails."""
    return int(_libc.ptrace(ctypes.c_long(request), pid, None, ctypes.c_void_p(data)))


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
