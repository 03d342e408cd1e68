"""Becomes the process of a container. `engines.Unshare` starts it in a new mount namespace, with a plan in JSON."""

import ctypes
import json
import os
import subprocess
import sys
from pathlib import Path
from typing import Any

_PR_SET_NO_NEW_PRIVS = 38


def mount(*arguments: str | Path) -> None:
    subprocess.run(["mount", *arguments], check=True)


def inside(root: Path, path: str) -> Path:
    """Where a path of the container is. Debian's link from /var/run to /run must not lead out of the image."""
    place = root
    for part in Path(os.path.normpath(path)).parts[1:]:
        place /= part
        if place.is_symlink():
            place = inside(root, str("/" / place.parent.relative_to(root) / place.readlink()))
    return place


def mount_all(root: Path, plan: dict[str, Any]) -> None:
    mount("--bind", root, root)
    mount("--rbind", "/proc", root / "proc")
    mount("-t", "tmpfs", "-o", "mode=755", "tmpfs", root / "dev")
    for device in ("null", "zero", "random", "urandom"):
        (root / "dev" / device).touch()
        mount("--bind", f"/dev/{device}", root / "dev" / device)
    read_only = [root] if plan["read_only_root"] else []
    for each in plan["mounts"]:
        place = inside(root, each["path"])
        place.mkdir(parents=True, exist_ok=True)
        if each["source"]:
            mount("--bind", each["source"], place)
        else:
            mount("-t", "tmpfs", "-o", f"size={each['size']},mode=1777", "tmpfs", place)
        read_only += [place] if each["read_only"] else []
    for place in read_only:
        mount("-o", "remount,bind,ro", place)


def enter(plan: dict[str, Any]) -> None:
    os.umask(0o022)
    mount_all(Path(plan["root"]), plan)
    ctypes.CDLL(None).prctl(_PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0)
    # Finding the program imports a module, which the new root may not have in the same place.
    os.get_exec_path()
    os.chroot(plan["root"])
    os.chdir("/")
    user, group = map(int, plan["user"].split(":"))
    os.setgroups([])
    os.setgid(group)
    os.setuid(user)
    os.execvpe(plan["command"][0], plan["command"], plan["env"])  # noqa: S606


if __name__ == "__main__":
    enter(json.loads(sys.argv[1]))
