"""Sets up the programs of the embedded cluster, with the script that `make demo` runs."""

import os
import re
import subprocess
import sys
import tomllib
from collections.abc import Sequence
from pathlib import Path

from lockflight.assets import asset
from lockflight.devcluster import supervisor
from lockflight.devcluster.state import (
    CONTROL_PLANE,
    DevClusterError,
    Layout,
    NotUpError,
    default_tools,
    is_checkout,
    kubernetes_tools,
    require_tools,
    user_cache,
)

_VERSIONED = ("kube-apiserver", "kube-controller-manager", "kube-scheduler")


def install_programs(names: Sequence[str] = (*CONTROL_PLANE, "sigstore-verifier")) -> None:
    """Download or build what the user's cache lacks, and print the progress. Raises `DevClusterError`.

    Does nothing in a checkout, where `make` does this, or if `LOCKFLIGHT_TOOLS` names a folder that the user manages.
    """
    if is_checkout() or os.environ.get("LOCKFLIGHT_TOOLS"):
        return
    cache = user_cache()
    if not _bootstrap("--cache", str(cache), "--substitutes", "--only", ",".join(names)):
        msg = (
            f"the programs could not be set up in {cache}: see above. To use another folder, set XDG_CACHE_HOME; "
            "to use programs that you already have, set LOCKFLIGHT_TOOLS"
        )
        raise DevClusterError(msg)


def kubernetes_versions() -> list[str]:
    """The minor versions that a cluster can have, oldest first. The last one is the default."""
    pins = tomllib.loads(asset("tools/prebuilt.toml").read_text())
    default = re.findall(r"k8s\.io/kubernetes v(\d+\.\d+)", asset("tools/go.mod").read_text())[0]
    return [*sorted({pin["kubernetes"] for pin in pins.values() if "kubernetes" in pin}), default]


def install_kubernetes(version: str) -> Path:
    """The folder of programs for a version of Kubernetes, which is downloaded if needed. Raises `DevClusterError`."""
    usual, versions = default_tools(), kubernetes_versions()
    if version not in versions:
        msg = f"Kubernetes {version} has no pinned download: choose one of {', '.join(versions)}"
        raise DevClusterError(msg)
    if version == versions[-1]:
        # The folder may have the demo's substitutes, which are older.
        users_own = os.environ.get("LOCKFLIGHT_TOOLS")
        if not (users_own or _bootstrap("--cache", str(usual.parent), "--only", ",".join(_VERSIONED))):
            msg = f"Kubernetes {version} could not be set up in {usual}: see above"
            raise DevClusterError(msg)
        return usual
    folder = kubernetes_tools(version)
    if folder == usual:
        return folder
    require_tools(usual, tuple(name for name in CONTROL_PLANE if name not in _VERSIONED))
    if not _bootstrap("--cache", str(folder.parent), "--kubernetes", version):
        msg = f"Kubernetes {version} could not be set up in {folder}: see above"
        raise DevClusterError(msg)
    for program in usual.iterdir():
        link = folder / program.name
        if program.is_file() and program.name not in _VERSIONED and link.resolve() != program.resolve():
            link.unlink(missing_ok=True)
            link.symlink_to(program)
    return folder


def tools_for(state: Path, version: str | None) -> Path:
    """The programs for the cluster in ``state``. Without ``version``, it keeps the one that it has.

    Raises `DevClusterError` for a downgrade, and for an upgrade while the cluster runs.
    """
    versions = kubernetes_versions()
    try:
        record = supervisor.load(Layout(state))
    except NotUpError:
        return install_kubernetes(version) if version else default_tools()
    current = next((older for older in versions if record.tools == kubernetes_tools(older)), versions[-1])
    if version in versions and version != current:
        has, down = f"cluster {state.name} has Kubernetes {current}", f"lockflight dev down --name {state.name}"
        if versions.index(version) < versions.index(current):
            msg = f"{has} and cannot be downgraded: choose another --name, or delete it: {down} --purge"
            raise DevClusterError(msg)
        if any(process.alive for process in record.processes.values()):
            msg = f"{has} and is running. To upgrade it, stop it first: {down}"
            raise DevClusterError(msg)
    keeps_default = version is None and current == versions[-1]
    return default_tools() if keeps_default else install_kubernetes(version or current)


def _bootstrap(*arguments: str) -> bool:
    """Run the script, which prints its progress and its errors. Returns whether it succeeded."""
    # The script imports its neighbors, which PYTHONSAFEPATH would prevent.
    environment = {name: value for name, value in os.environ.items() if name != "PYTHONSAFEPATH"}
    command = [sys.executable, str(asset("tools/bootstrap.py")), *arguments]
    return subprocess.run(command, env=environment, check=False).returncode == 0
