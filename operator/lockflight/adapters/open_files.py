"""The limit on open files, which includes connections. Shells on macOS begin with 256."""

import sys
from contextlib import suppress


def raise_open_file_limit(wanted: int) -> int:
    """Let this process open so many files, as far as the system permits. Returns how many of them it may open."""
    if sys.platform == "win32":
        return wanted
    import resource

    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    if soft == resource.RLIM_INFINITY or soft >= wanted:
        return wanted
    with suppress(ValueError, OSError):
        resource.setrlimit(
            resource.RLIMIT_NOFILE, (wanted if hard == resource.RLIM_INFINITY else min(wanted, hard), hard)
        )
    return resource.getrlimit(resource.RLIMIT_NOFILE)[0]
