"""What a kubelet would make of a Deployment: command, user, environment, and mounts."""

import re
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Any

Secrets = Callable[[str], Mapping[str, bytes]]
"""Returns the entries of the Secret with a name."""

ACCOUNT_FOLDER = "/var/run/secrets/kubernetes.io/serviceaccount"
_UNITS = {"Ki": 2**10, "Mi": 2**20, "Gi": 2**30}


@dataclass(frozen=True)
class Mount:
    """A folder of this machine, which is read-only, or else an empty one in memory."""

    path: str
    source: Path | None = None
    size: int = 2**30
    read_only: bool = False


@dataclass(frozen=True)
class Container:
    """One process to start. It has no capabilities, and cannot gain any."""

    name: str
    command: tuple[str, ...]
    user: str
    """UID:GID."""
    read_only_root: bool
    env: Mapping[str, str]
    mounts: tuple[Mount, ...]
    """Outer ones first."""


def container_of(
    deployment: Mapping[str, Any], secrets: Secrets, account: Mapping[str, bytes], folder: Path
) -> Container:
    """The only container of a Deployment. ``account`` has the files of its service account; files go to ``folder``."""
    pod = deployment["spec"]["template"]["spec"]
    (container,) = pod["containers"]
    security = pod["securityContext"] | container["securityContext"]
    volumes = {volume["name"]: volume for volume in pod.get("volumes", [])}
    mounts = [_mount(each, volumes[each["name"]], secrets, folder) for each in container.get("volumeMounts", [])]
    if pod.get("automountServiceAccountToken", True):
        mounts.append(Mount(ACCOUNT_FOLDER, _written(folder / ".account", account), read_only=True))
    env: dict[str, str] = {}
    for variable in container.get("env", []):
        env[variable["name"]] = _value(variable, env, secrets)
    return Container(
        deployment["metadata"]["name"],
        (*container["command"], *container.get("args", [])),
        f"{security['runAsUser']}:{security['runAsGroup']}",
        security.get("readOnlyRootFilesystem", False),
        env,
        tuple(sorted(mounts, key=lambda mount: mount.path)),
    )


def _value(variable: Mapping[str, Any], earlier: Mapping[str, str], secrets: Secrets) -> str:
    if "valueFrom" in variable:
        reference = variable["valueFrom"]["secretKeyRef"]
        return secrets(reference["name"])[reference["key"]].decode()

    def expanded(found: re.Match[str]) -> str:
        return "$" if found[0] == "$$" else earlier.get(found[1], found[0])

    return re.sub(r"\$\$|\$\((\w+)\)", expanded, variable.get("value", ""))


def _mount(mount: Mapping[str, Any], volume: Mapping[str, Any], secrets: Secrets, folder: Path) -> Mount:
    if "emptyDir" in volume:
        limit = volume["emptyDir"].get("sizeLimit", "1Gi")
        size = int(limit[:-2]) * _UNITS[limit[-2:]]
        return Mount(mount["mountPath"], size=size, read_only=mount.get("readOnly", False))
    assert "secret" in volume, (
        f"volume {volume['name']} is of an unknown kind: add it to tests/on_demand/image/containers.py"
    )
    entries = secrets(volume["secret"]["secretName"])
    items = volume["secret"].get("items") or [{"key": key, "path": key} for key in entries]
    files = {item["path"]: entries[item["key"]] for item in items}
    return Mount(mount["mountPath"], _written(folder / volume["name"], files), read_only=True)


def _written(folder: Path, files: Mapping[str, bytes]) -> Path:
    """A folder with the modes of a kubelet."""
    folder.mkdir(parents=True)
    folder.chmod(0o755)
    for name, content in files.items():
        (folder / name).write_bytes(content)
        (folder / name).chmod(0o644)
    return folder
