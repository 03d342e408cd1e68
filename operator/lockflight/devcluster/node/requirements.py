"""Checks that this machine can run the embedded cluster's real node, and pushes the images that the node needs."""

import http.client
import json
import os
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path
from typing import Any

from lockflight.devcluster.state import DevClusterError, default_state, private_folder, project_root

CGROUPS = Path("/sys/fs/cgroup")
PROGRAMS = (
    "bridge",
    "containerd",
    "containerd-shim-runc-v2",
    "coredns",
    "host-local",
    "kube-proxy",
    "kubelet",
    "runc",
)
IMAGES = ("lockflight", "pause")
_PACKAGES = {"ip": "iproute2", "nft": "nftables", "mount": "mount", "unshare": "util-linux"}
_ELSEWHERE = "containers usually lack them, so run this command outside of any container"


class CannotRunNodeError(DevClusterError):
    """This machine does not meet the requirements of a real node."""

    def __init__(self, missing: list[str]) -> None:
        lines = "".join(f"\n- {line}" for line in missing)
        super().__init__(f"--real-node cannot run on this machine. It is missing:{lines}")


def built() -> Path:
    """Return the folder of the programs that `make real-node` builds."""
    return project_root() / ".tools" / "node" / "bin"


def image(name: str) -> Path:
    """Return the OCI layout of an image that `make real-node` builds."""
    return built().parent / "images" / name


def check_machine() -> None:
    """Raise `CannotRunNodeError`, with a list of everything that is missing, if a real node cannot run here."""
    if sys.platform != "linux":
        raise CannotRunNodeError(["containers need Linux: use a virtual machine with Linux, or kind"])
    missing = [*_missing_rights(), *_missing_packages(), *_missing_cgroups()]
    # This needs root and the commands checked above.
    missing += [*([] if missing else _refused_containers()), *_missing_programs()]
    if missing:
        raise CannotRunNodeError(missing)


def _missing_rights() -> list[str]:
    if os.geteuid() == 0:
        return []
    return ['root rights: run this command, and later `lockflight dev down`, with `sudo env "PATH=$PATH"` before it']


def _missing_packages() -> list[str]:
    packages = sorted({package for command, package in _PACKAGES.items() if not shutil.which(command)})
    return [f"programs of this system: run `apt-get install {' '.join(packages)}`"] if packages else []


def _missing_cgroups() -> list[str]:
    if (CGROUPS / "memory").is_dir():
        return []
    controllers = CGROUPS / "cgroup.controllers"
    if controllers.is_file() and {"cpu", "memory", "pids"} <= set(controllers.read_text().split()):
        return []
    return [f"control groups for cpu, memory and pids in {CGROUPS}: {_ELSEWHERE}"]


def _refused_containers() -> list[str]:
    """Try to create namespaces, and to mount an overlay file system on the disk of the state folder."""
    with tempfile.TemporaryDirectory(dir=private_folder(default_state().parent)) as folder:
        lower, upper, work, merged = (private_folder(Path(folder, name)) for name in ("lower", "upper", "work", "all"))
        namespaces = ("unshare", "--mount", "--net", "--pid", "--ipc", "--uts", "--fork")
        layers = f"lowerdir={lower},upperdir={upper},workdir={work}"
        command = [*namespaces, "mount", "-t", "overlay", "overlay", "-o", layers, str(merged)]
        tried = subprocess.run(command, capture_output=True, text=True, check=False)
    if tried.returncode == 0:
        return []
    return [f"namespaces and overlay file systems: {_ELSEWHERE}. The kernel said: {tried.stderr.strip()}"]


def _missing_programs() -> list[str]:
    files = [built() / name for name in PROGRAMS] + [image(name) / "index.json" for name in IMAGES]
    return [] if all(path.is_file() for path in files) else ["kubelet, containerd and images: run `make real-node`"]


def push(registry: str, layout: Path, repository: str, tag: str) -> str:
    """Push the image in an OCI layout. Return its reference, `HOST:PORT/REPOSITORY@sha256:…`."""
    (described,) = json.loads((layout / "index.json").read_text())["manifests"]
    manifest = json.loads(_blob(layout, described["digest"]).read_text())
    connection = http.client.HTTPConnection(registry, timeout=60)
    try:
        for blob in (manifest["config"], *manifest["layers"]):
            _push_blob(connection, layout, repository, blob["digest"])
        path = f"/v2/{repository}/manifests/{tag}"
        body = _blob(layout, described["digest"]).read_bytes()
        _send(connection, "PUT", path, body, {"Content-Type": described["mediaType"]}, expected_status=201)
    finally:
        connection.close()
    return f"{registry}/{repository}@{described['digest']}"


def _push_blob(connection: http.client.HTTPConnection, layout: Path, repository: str, digest: str) -> None:
    if _send(connection, "HEAD", f"/v2/{repository}/blobs/{digest}", None, {}).status == 200:
        return
    location = _send(connection, "POST", f"/v2/{repository}/blobs/uploads/", b"", {}, expected_status=202).headers[
        "Location"
    ]
    path = f"{location}{'&' if '?' in location else '?'}digest={digest}"
    with _blob(layout, digest).open("rb") as content:
        size = str(_blob(layout, digest).stat().st_size)
        headers = {"Content-Type": "application/octet-stream", "Content-Length": size}
        _send(connection, "PUT", path, content, headers, expected_status=201)


def _send(
    connection: http.client.HTTPConnection,
    method: str,
    path: str,
    body: Any,
    headers: dict[str, str],
    expected_status: int = 0,
) -> http.client.HTTPResponse:
    connection.request(method, path, body, headers)
    answer = connection.getresponse()
    error = answer.read().decode(errors="replace")
    if expected_status and answer.status != expected_status:
        msg = f"cannot push an image to the registry: {method} {path} returned {answer.status} {error}"
        raise DevClusterError(msg)
    return answer


def _blob(layout: Path, digest: str) -> Path:
    return layout / "blobs" / digest.replace(":", "/")
