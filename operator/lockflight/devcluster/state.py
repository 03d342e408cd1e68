"""Errors, files, ports, and folders of development clusters."""

import fcntl
import os
import random
import socket
import sys
from collections import deque
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from itertools import islice
from pathlib import Path


class DevClusterError(Exception):
    """Base class of all errors in this package."""


class ToolsMissingError(DevClusterError):
    """A program of the control plane is missing."""

    def __init__(self, missing: list[str], tools: Path) -> None:
        if os.environ.get("LOCKFLIGHT_TOOLS"):
            advice = "put them there, or unset LOCKFLIGHT_TOOLS"
        else:
            advice = "run `make setup`" if is_checkout() else "`lockflight dev up` sets them up"
        super().__init__(f"{', '.join(missing)} not found in {tools}: {advice}")


class NotUpError(DevClusterError):
    """There is no cluster in this state folder."""

    def __init__(self, state: Path) -> None:
        super().__init__(f"no cluster in {state}: run `lockflight dev up`")


class ProgramCrashedError(DevClusterError):
    """A program exited unexpectedly. The message contains the end of its log."""

    def __init__(self, name: str, log: Path, tail: str) -> None:
        super().__init__(f"{name} exited unexpectedly; the last lines of {log}:\n{tail}")
        self.name = name
        self.log = log
        self.tail = tail


class NotReadyError(DevClusterError):
    """A program is running but was not ready in time."""

    def __init__(self, what: str, seconds: float, detail: str) -> None:
        super().__init__(f"{what} not ready after {seconds:.0f} s: {detail}")


class CommandFailedError(DevClusterError):
    """A command failed. `stderr` contains its error output."""

    def __init__(self, argv: list[str], code: int, stderr: str) -> None:
        super().__init__(f"{' '.join(argv)}: exit code {code}: {stderr.strip()}")
        self.code = code
        self.stderr = stderr


# Files in the state folder


def private_folder(path: Path) -> Path:
    """Create a folder, including its parents, that only its owner can access."""
    path.mkdir(parents=True, exist_ok=True, mode=0o700)
    path.chmod(0o700)
    return path


@contextmanager
def exclusive(path: Path) -> Iterator[None]:
    """Wait for a lock file and hold it. The kernel releases it if the process dies."""
    with path.open("w") as file:
        fcntl.flock(file, fcntl.LOCK_EX)
        yield


def tail(path: Path, lines: int = 15) -> str:
    """The last lines of a log file, empty when there is none."""
    if not path.is_file():
        return ""
    with path.open("rb") as file:
        file.seek(max(0, path.stat().st_size - 32_768))
        return "\n".join(file.read().decode(errors="replace").splitlines()[-lines:])


# Free TCP ports


LOOPBACK = "127.0.0.1"

# Below the range for outgoing connections, so that no client can take a port before it is used.
_FIRST, _LAST = 20_000, 32_000
_MAX_CLAIMS = 128
_claims: deque[int] = deque()
"""File descriptors for the ports that this process has chosen last."""


def free_ports(count: int) -> list[int]:
    """`count` different free ports, in random order. Raises `OSError` if there are not enough."""
    candidates = random.sample(range(_FIRST, _LAST), _LAST - _FIRST)
    ports = list(islice(filter(_claim, candidates), count))
    if len(ports) < count:
        msg = f"fewer than {count} free ports between {_FIRST} and {_LAST}"
        raise OSError(msg)
    return ports


def _claim(port: int) -> bool:
    """Claim a port if it is free.

    Its program may start much later, and until then it looks free to a cluster that starts beside this one. So the
    UDP port of the same number is held as a marker, which the system releases however this process ends.
    """
    with socket.socket(type=socket.SOCK_STREAM) as probe, socket.socket(type=socket.SOCK_DGRAM) as marker:
        try:
            # The marker comes first, so that no probe is in the way of the program that a port was claimed for.
            marker.bind((LOOPBACK, port))
            probe.bind((LOOPBACK, port))
        except OSError:
            return False
        _claims.append(marker.detach())
    if len(_claims) > _MAX_CLAIMS:
        os.close(_claims.popleft())
    return True


def free_port() -> int:
    """A free port."""
    return free_ports(1)[0]


def listening(port: int) -> bool:
    """Whether something accepts connections on this loopback port."""
    with socket.socket(socket.AF_INET, socket.SOCK_STREAM) as probe:
        probe.settimeout(0.5)
        return probe.connect_ex((LOOPBACK, port)) == 0


# Folders


CONTROL_PLANE = (
    "etcd",
    "kube-apiserver",
    "kube-controller-manager",
    "kube-scheduler",
    "kwok",
    "registry",
    "kubectl",
    "helm",
)
"""Programs that the embedded cluster needs."""


CLIENT_TOOLS = ("kubectl", "helm", "registry")
"""Programs that are needed with any other cluster."""

_PACKAGE = Path(__file__).resolve().parents[1]


def is_checkout() -> bool:
    """Whether this code runs from a source checkout, and not from an installed wheel."""
    return _PACKAGE.parent.name == "operator" and (_PACKAGE.parents[1] / "tools" / "go.mod").is_file()


def project_root() -> Path:
    """The source checkout from which the package is installed, else the current folder."""
    return _PACKAGE.parents[1] if is_checkout() else Path.cwd()


def user_cache() -> Path:
    """Lockflight's folder in the user's cache."""
    # The XDG specification says to ignore a relative path.
    if (configured := Path(os.environ.get("XDG_CACHE_HOME", ""))).is_absolute():
        return configured / "lockflight"
    return Path.home() / ("Library/Caches" if sys.platform == "darwin" else ".cache") / "lockflight"


def _work_folder() -> Path:
    return project_root() / ".tools" if is_checkout() else user_cache()


def default_tools() -> Path:
    """The folder of programs: `LOCKFLIGHT_TOOLS`, else `.tools/bin` of the checkout or `bin` in the user's cache."""
    return Path(os.environ.get("LOCKFLIGHT_TOOLS") or _work_folder() / "bin").resolve()


def kubernetes_tools(version: str) -> Path:
    """The folder of programs for an older version of Kubernetes, such as 1.34."""
    return (_work_folder() / f"kubernetes-{version}").resolve()


def default_state(name: str = "default") -> Path:
    """The state folder of a named cluster. Raises `DevClusterError` for a path, because the folder gets deleted."""
    if name in {"", ".", ".."} or "/" in name:
        msg = f"'{name}' is no name for a cluster: use a word without slashes, such as --name trial"
        raise DevClusterError(msg)
    return _work_folder() / "dev" / name


def require_tools(tools: Path, names: tuple[str, ...]) -> None:
    """Raise `ToolsMissingError` unless every program has been built."""
    missing = [name for name in names if not (tools / name).is_file()]
    if missing:
        raise ToolsMissingError(missing, tools)


@dataclass(frozen=True)
class Layout:
    """Paths in a state folder."""

    root: Path

    @property
    def record(self) -> Path:
        """Ports and processes, as JSON."""
        return self.root / "cluster.json"

    @property
    def lock(self) -> Path:
        """The lock file for starting and stopping the cluster."""
        return self.root / "lock"

    @property
    def from_dev_up(self) -> Path:
        """An empty file, if `lockflight dev up` has created the cluster. The demo does not replace such a one."""
        return self.root / "from-dev-up"

    @property
    def admission(self) -> Path:
        """An optional AdmissionConfiguration for the API server, read when the cluster starts."""
        return self.root / "admission.yaml"

    @property
    def authentication(self) -> Path:
        """An optional AuthenticationConfiguration for the API server, which notices changes of it."""
        return self.root / "authentication.yaml"

    @property
    def no_calls_to_pods(self) -> Path:
        """An optional EgressSelectorConfiguration that leads nowhere. With it, the API server also skips webhooks."""
        return self.root / "no-calls-to-pods.yaml"

    @property
    def profiling(self) -> Path:
        """An optional empty file. With it, the API server serves profiles to administrators."""
        return self.root / "profiling"

    @property
    def pki(self) -> Path:
        """Certificates and keys."""
        return self.root / "pki"

    @property
    def logs(self) -> Path:
        """One log per program."""
        return self.root / "logs"

    @property
    def audit_log(self) -> Path:
        """The API server's audit log: one JSON event a line."""
        return self.root / "logs" / "audit.jsonl"

    def log(self, program: str) -> Path:
        """The log of a program."""
        return self.logs / f"{program}.log"

    def kubeconfig(self, name: str) -> Path:
        """The kubeconfig of a person, a component or (as `<namespace>.<name>`) a service account."""
        return self.root / "kubeconfigs" / f"{name}.kubeconfig"

    def data(self, program: str) -> Path:
        """The data folder of a program."""
        return self.root / "data" / program
