"""Reads and merges kubeconfig files like kubectl.

The libraries were tried with 14 kubeconfigs for which kubectl and this code agree. kubernetes 37 and kr8s 0.20 each
handled 4 like kubectl, and lightkube 1.0 handled 2. All three ignore ``as``, and so would act as another user. Of
several files, kubernetes takes the last one's ``current-context``, and so would send commands to another cluster.
"""

import os
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any, Final

from lockflight.memory import files as bounded
from lockflight.policy.common.typed_file import describe_mistake
from lockflight.policy.common.yaml import YamlError
from lockflight.policy.plans.values.file import NotAMappingError, read_values_file

MAX_BYTES: Final = 16 * 2**20
SERVICE_ACCOUNT: Final = Path("/var/run/secrets/kubernetes.io/serviceaccount")
_SECTIONS: Final = {"clusters": "cluster", "users": "user", "contexts": "context"}
_PATHS: Final = ("certificate-authority", "client-certificate", "client-key", "tokenFile")
"""Fields with a path, which is relative to the file that contains it."""


class KubeconfigFileError(ValueError):
    """A kubeconfig cannot be used. The message names the file and quotes no credentials."""


class ContextError(KubeconfigFileError):
    """No context is chosen, or one that does not exist."""


@dataclass(frozen=True, slots=True)
class Kubeconfig:
    """One context of a kubeconfig."""

    namespace: str
    document: dict[str, Any] = field(repr=False)
    """A kubeconfig with only this context, its cluster, and its user."""
    files: str = ""
    """Where it is from, as a list like KUBECONFIG."""

    @property
    def cluster(self) -> Mapping[str, Any]:
        """The fields of its cluster."""
        return dict(self.document["clusters"][0]["cluster"])

    @property
    def user(self) -> Mapping[str, Any]:
        """The fields of its user."""
        return dict(self.document["users"][0]["user"])


def load_kubeconfig(files: str, context: str | None = None) -> Kubeconfig:
    """The chosen or current context in ``files``, which is a list like KUBECONFIG. Raises KubeconfigFileError."""
    paths = [path for part in files.split(os.pathsep) if part and (path := Path(part).expanduser()).exists()]
    if not paths:
        msg = f"no kubeconfig at {files}"
        raise KubeconfigFileError(msg)
    merged: dict[str, dict[str, dict[str, Any]]] = {section: {} for section in _SECTIONS}
    for path in paths:
        content = _read(path)
        context = context or str(content.get("current-context") or "")
        for section, entries in merged.items():
            for name, entry in _entries(content, section, path):
                entries.setdefault(name, entry)
    if not context or context not in merged["contexts"]:
        wrong = f"context {context!r} is not in {files}" if context else f"{files} has no current-context"
        msg = f"{wrong}: with --context, choose one of: {', '.join(sorted(merged['contexts'])) or 'none'}"
        raise ContextError(msg)
    chosen = merged["contexts"][context]
    cluster, user = (str(chosen.get(key) or "") for key in ("cluster", "user"))
    if not isinstance(merged["clusters"].get(cluster, {}).get("server"), str):
        msg = f"{files}: context {context!r} names the cluster {cluster!r}, which is missing or has no server"
        raise KubeconfigFileError(msg)
    document = _document(context, cluster, merged["clusters"][cluster], user, merged["users"].get(user, {}))
    return Kubeconfig(str(chosen.get("namespace") or "default"), document, os.pathsep.join(map(str, paths)))


def kubeconfig_of_pod(namespace: str = "default") -> Kubeconfig:
    """The service account of this pod. Raises ValueError outside of a pod."""
    if not os.environ.get("KUBERNETES_SERVICE_HOST") or not os.environ.get("KUBERNETES_SERVICE_PORT"):
        msg = "KUBERNETES_SERVICE_HOST or KUBERNETES_SERVICE_PORT is not set"
        raise ValueError(msg)
    return Kubeconfig(namespace, document_of_pod())


def document_of_pod() -> dict[str, Any]:
    """Return a kubeconfig for this pod. It needs no cluster DNS, and names the token's file, which is rotated."""
    host, port = os.environ.get("KUBERNETES_SERVICE_HOST", ""), os.environ.get("KUBERNETES_SERVICE_PORT", "")
    server = f"https://[{host}]:{port}" if ":" in host else f"https://{host}:{port}"
    cluster = {"server": server, "certificate-authority": str(SERVICE_ACCOUNT / "ca.crt")}
    return _document("pod", "pod", cluster, "pod", {"tokenFile": str(SERVICE_ACCOUNT / "token")})


def _document(context: str, cluster_name: str, cluster: object, user_name: str, user: object) -> dict[str, Any]:
    return {
        "current-context": context,
        "contexts": [{"name": context, "context": {"cluster": cluster_name, "user": user_name}}],
        "clusters": [{"name": cluster_name, "cluster": cluster}],
        "users": [{"name": user_name, "user": user}],
    }


def _read(path: Path) -> Mapping[str, Any]:
    try:
        content = bounded.read(path, MAX_BYTES)
    except bounded.TooLargeError as error:
        msg = f"{path} is not a kubeconfig: {error}"
        raise KubeconfigFileError(msg) from error
    except OSError as error:
        msg = f"{path} cannot be read: {error.strerror}"
        raise KubeconfigFileError(msg) from error
    try:
        return read_values_file(content)
    except NotAMappingError:
        msg = f"{path} is not a kubeconfig: it has no clusters, users, and contexts"
        raise KubeconfigFileError(msg) from None
    except YamlError as error:
        raise KubeconfigFileError(describe_mistake(str(path), error)) from None


def _entries(content: Mapping[str, Any], section: str, path: Path) -> Iterator[tuple[str, dict[str, Any]]]:
    entries, key = content.get(section) or [], _SECTIONS[section]
    for entry in entries if isinstance(entries, list) else [None]:
        if not isinstance(entry, dict) or not isinstance(entry.get(key) or {}, dict):
            msg = f"{path}: {section} must be a list of entries with name and {key}"
            raise KubeconfigFileError(msg)
        yield str(entry.get("name") or ""), _with_absolute_paths(entry.get(key) or {}, path.absolute().parent)


def _with_absolute_paths(entry: Mapping[str, Any], folder: Path) -> dict[str, Any]:
    resolved = {key: value for key, value in entry.items() if value is not None}
    resolved |= {key: str(folder / str(entry[key])) for key in _PATHS if entry.get(key)}
    plugin = entry.get("exec")
    # A command without a folder is looked for on the PATH.
    if isinstance(plugin, dict) and os.sep in (command := str(plugin.get("command", ""))):
        resolved["exec"] = {**plugin, "command": str(folder / command)}
    return resolved
