"""Sets up what Helm runs with: its own home folder, few variables, a kubeconfig for impersonation, and limited memory.

This file also reads the cluster's capabilities that charts see, and splits the output of ``helm template``.
"""

import asyncio
import os
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any, Final

import structlog
import yaml

from lockflight.adapters.kubeconfig_files import KubeconfigFileError, document_of_pod, load_kubeconfig
from lockflight.adapters.network import NO_WAY_OUT, go_environment, proxy_for
from lockflight.adapters.process import run
from lockflight.memory import MIB
from lockflight.policy.common.digests import canonical_digest
from lockflight.policy.common.yaml import Budget
from lockflight.policy.plans.cluster_scoped import ClusterKinds, resource_name
from lockflight.policy.plans.manifests import ManifestError, read_manifest
from lockflight.policy.targets.clusters.kube_context import IMPERSONATION_DETAILS
from lockflight.policy.targets.drift.facts import is_test_hook
from lockflight.ports.helm import Rendered, RenderError
lazy from lockflight.adapters.api_client import KubeClient

_PASSED_ON = ("HELM_REGISTRY_CONFIG", "SSL_CERT_DIR", "SSL_CERT_FILE")
_PATH = "/usr/local/bin:/usr/bin:/bin"


class HelmEnvironment:
    """Helm's working folder below ``root``, and the environment variables for each use."""

    def __init__(self, root: Path, kubeconfig: str | None = None, *, server: str = "") -> None:
        """``kubeconfig``: a file. Default: ``KUBECONFIG``, or else the pod's service account.

        ``server``: HTTPS address of the API server if other servers have to be out of reach during actions.
        """
        self._server = server
        self._home = root / "helm"
        # Next to Helm's home, not inside: the home is a separate volume, and the container runtime creates its parent
        # folders as root, so that the operator could not write there.
        self.scratch = root / "scratch"
        """Location of private temporary folders."""
        self.plugins = self._home / "data" / "plugins"
        """Where Helm looks for plugins."""
        for folder in (self._home, self.scratch):
            folder.mkdir(mode=0o700, parents=True, exist_ok=True)
        files = kubeconfig or os.environ.get("KUBECONFIG")
        # Without a kubeconfig, Helm would ignore impersonation.
        self._kubeconfig = self._for_deployers(files) if files else self._write(document_of_pod())

    @property
    def registry_credentials(self) -> Path:
        """The file from which Helm takes the credentials for registries. It may be missing."""
        return Path(os.environ.get("HELM_REGISTRY_CONFIG") or self._home / "config" / "registry" / "config.json")

    def offline(self) -> Mapping[str, str]:
        """For pulling charts: without access to the cluster."""
        return {**self._basics(), **go_environment(self._home)}

    def _basics(self) -> Mapping[str, str]:
        home = str(self._home)
        passed = {name: os.environ[name] for name in _PASSED_ON if name in os.environ}
        return {
            "HELM_CACHE_HOME": f"{home}/cache",
            "HELM_CONFIG_HOME": f"{home}/config",
            "HELM_DATA_HOME": f"{home}/data",
            "HELM_DRIVER": "secret",
            "HOME": home,
            "PATH": _PATH,
            "TMPDIR": str(self.scratch),
            **passed,
        }

    def isolated(self) -> Mapping[str, str]:
        """For rendering: without access to the cluster or, by HTTP, to any other host."""
        return {**self._basics(), "HTTP_PROXY": NO_WAY_OUT, "HTTPS_PROXY": NO_WAY_OUT, "NO_PROXY": ""}

    def cluster(self) -> Mapping[str, str]:
        """For actions in the cluster."""
        only = {}
        if self._server:
            # The helm program follows redirects. By HTTPS, it only gets to servers with a certificate of the cluster.
            only = {"HTTP_PROXY": NO_WAY_OUT, "HTTPS_PROXY": proxy_for(self._server) or "", "NO_PROXY": ""}
        return {**self.offline(), **only, "KUBECONFIG": self._kubeconfig}

    def _for_deployers(self, files: str) -> str:
        """Return a kubeconfig without the operator's impersonated groups, which Helm would give every deployer."""
        try:
            kubeconfig = load_kubeconfig(files)
        except KubeconfigFileError:
            # Charts are also rendered without a cluster. The operator does not start with such a file.
            return files
        if not any(kubeconfig.user.get(name) for name in IMPERSONATION_DETAILS):
            return files
        user = {name: value for name, value in kubeconfig.user.items() if name not in IMPERSONATION_DETAILS}
        return self._write({**kubeconfig.document, "users": [{**kubeconfig.document["users"][0], "user": user}]})

    def _write(self, config: Mapping[str, Any]) -> str:
        path = self._home / "kubeconfig"
        path.touch()
        path.chmod(0o600)
        path.write_text(yaml.safe_dump({"apiVersion": "v1", "kind": "Config", **config}))
        return str(path)


# Limits the memory of the helm program during rendering, because templates can request any amount.


log = structlog.get_logger()

HEADROOM: Final = 384 * MIB
"""Charts that render to 14 MiB need less than 200 MiB. The two that one stack can start fit into the limit."""
_FIRST, _LAST, _STEP = 1_280 * MIB, 16_384 * MIB, 64 * MIB


class HelmMemory:
    """Limits the address space, because the operating system offers no better limit.

    Go reserves more than a GiB of address space but uses little of it. Therefore the minimum that ``helm`` needs to
    start is measured once, and HEADROOM is added for the chart.
    """

    def __init__(self, helm: str, env: Mapping[str, str], folder: Path) -> None:
        self._helm = helm
        self._env = env
        self._folder = folder
        self._found: asyncio.Task[int | None] | None = None

    async def limit(self) -> int | None:
        """In bytes; None if memory cannot be limited, which is logged."""
        if self._found is None:
            self._found = asyncio.create_task(self._measure())
        return await asyncio.shield(self._found)

    async def _measure(self) -> int | None:
        for size in range(_FIRST, _LAST, _STEP):
            argv = [self._helm, "version", "--short"]
            result = await run(argv, env=self._env, cwd=self._folder, seconds=30, memory=size)
            if result.code == 0:
                return size + HEADROOM
        log.warning("helm does not start with limited memory: charts can use any amount during rendering")
        return None


def ran_out_of_memory(output: str) -> bool:
    """Whether the output of a Go program says that it ran out of memory."""
    return "out of memory" in output or "cannot allocate memory" in output


# Read what ``helm template`` prints, and ask what the cluster can do.


DISCOVERY = "application/json;g=apidiscovery.k8s.io;v=v2;as=APIGroupDiscoveryList"


@dataclass(frozen=True, slots=True)
class Capabilities:
    """The content of ``.Capabilities`` in charts: the server's version, and its API versions with and without kind."""

    kube_version: str
    api_versions: tuple[str, ...]
    cluster_kinds: ClusterKinds = field(default_factory=dict)
    """Not visible to charts."""
    digest: str = ""
    """Of what is visible to charts."""
    silent_groups: frozenset[str] = frozenset()
    """Those of aggregated APIs that do not answer."""

    def lacks(self, kinds: Iterable[tuple[str, str]]) -> frozenset[tuple[str, str]]:
        """The named groups and kinds that certainly exist in no version."""
        served = {(each.partition("/")[0], each.rpartition("/")[2]) for each in self.api_versions}
        return frozenset((group, kind) for group, kind in kinds if group not in self.silent_groups) - served


async def discover(client: KubeClient) -> Capabilities:
    """Read the cluster's version and APIs, with three requests. Raises PortError."""
    version = await client.get("/version")
    return capabilities_of(version, [await client.get(root, accept=DISCOVERY) for root in ("/api", "/apis")])


def capabilities_of(version: Mapping[str, Any], lists: Iterable[Mapping[str, Any]]) -> Capabilities:
    """From the answers of an API server for /version, and for /api and /apis in the format ``DISCOVERY``."""
    api_versions: set[str] = set()
    cluster_kinds: dict[tuple[str, str], str] = {}
    silent: set[str] = set()
    for group in (group for each in lists for group in each.get("items") or ()):
        api_versions.update(_versions(group))
        cluster_kinds.update(_cluster_kinds(group))
        if any(each.get("freshness") == "Stale" for each in group.get("versions") or ()):
            silent.add(group["metadata"].get("name", ""))
    visible = [str(version["gitVersion"]), *sorted(api_versions)]
    return Capabilities(visible[0], tuple(visible[1:]), cluster_kinds, canonical_digest(visible), frozenset(silent))


def split(*texts: str) -> Rendered:
    """Manifests and hooks that an apply runs, apart from the tests. Raises RenderError."""
    budget = Budget()
    try:
        objects = [obj for text in texts for obj in read_manifest(text, budget)]
    except ManifestError as error:
        msg = f"the chart renders to something that cannot be applied: {error}"
        raise RenderError(msg) from None
    tests = [is_test_hook(obj) for obj in objects]
    return Rendered(
        tuple(obj for obj, test in zip(objects, tests, strict=True) if not test),
        tuple(obj for obj, test in zip(objects, tests, strict=True) if test),
    )


def _versions(group: Mapping[str, Any]) -> Iterator[str]:
    """What Helm sees of a group. It leaves out the versions of an aggregated API that does not answer."""
    answering = [version for version in group.get("versions") or () if version.get("freshness") != "Stale"]
    for api_version, resources in _resources({**group, "versions": answering}):
        yield api_version
        # Helm also lists the kinds of subresources, such as apps/v1/Scale.
        for resource in (*resources, *(sub for parent in resources for sub in parent.get("subresources") or ())):
            kind = (resource.get("responseKind") or {}).get("kind")
            if kind:
                yield f"{api_version}/{kind}"


def _cluster_kinds(group: Mapping[str, Any]) -> Iterator[tuple[tuple[str, str], str]]:
    for api_version, resources in _resources(group):
        for resource in resources:
            if resource.get("scope") == "Cluster" and resource.get("responseKind"):
                name = resource_name(api_version.rpartition("/")[0], resource["resource"])
                yield (api_version, resource["responseKind"]["kind"]), name


def _resources(group: Mapping[str, Any]) -> Iterator[tuple[str, Sequence[Mapping[str, Any]]]]:
    """The API versions of a group, each with its resources."""
    name = group["metadata"].get("name", "")
    for version in group.get("versions") or ():
        api_version = f"{name}/{version['version']}" if name else str(version["version"])
        yield api_version, version.get("resources") or ()
