"""The servers that the platform team has named, and who may ask which. Nothing that a stack writes is an address."""

from collections.abc import Iterable
from typing import Annotated
from urllib.parse import urlsplit

from pydantic import ConfigDict, Field, field_validator

from lockflight.api.common import Label, Name, Schema
from lockflight.policy.terms.digests import shorten_path


class MetricsServer(Schema):
    """An entry of the chart value metricsServers. Entries can have the same name: the first that applies is used."""

    model_config = ConfigDict(hide_input_in_errors=True)

    name: Label
    url: Annotated[str, Field(pattern=r"^https?://[^\s?#]+$")]
    """Without ``/api/v1``."""
    stacks: tuple[str, ...] = ()
    """The stacks that may use it; empty: all."""
    clusters: tuple[str, ...] = ()
    """The target clusters whose metrics it has; empty: all, and the hub."""
    tenant: Annotated[str, Field(pattern=r"^[!-~]+$")] | None = None
    """For Mimir and Cortex: the header X-Scope-OrgID."""
    secret_name: Name | None = None
    """The Secret with the credentials, which the chart mounts."""

    @field_validator("url")
    @classmethod
    def _without_login(cls, value: str) -> str:
        if "@" in urlsplit(value).netloc:
            msg = "must not contain a login: put username and password into the Secret that secretName names"
            raise ValueError(msg)
        return value.rstrip("/").removesuffix("/api/v1")


def find_server(servers: Iterable[MetricsServer], name: str, stack: str | None, cluster: str) -> MetricsServer | None:
    """The entry for a stack and a cluster, which is empty for the hub. A baseline has no stack, and may name any."""
    for server in servers:
        for_stack = not server.stacks or stack in server.stacks
        for_cluster = not server.clusters or cluster in server.clusters
        if server.name == name and (stack is None or (for_stack and for_cluster)):
            return server
    return None


def describe_servers(servers: Iterable[MetricsServer], stack: str | None = None) -> list[str]:
    """Where the queries of a stack go, or those of all stacks, one line for each entry. Credentials are left out."""

    def describe(server: MetricsServer) -> str:
        limits = {
            "tenant": server.tenant,
            "stacks": "" if stack else ",".join(sorted(server.stacks)),
            "clusters": ",".join(sorted(server.clusters)),
        }
        given = (f"{name}={value}" for name, value in limits.items() if value)
        return shorten_path(" ".join((server.name, server.url, *given)))

    return [describe(server) for server in servers if stack is None or not server.stacks or stack in server.stacks]


def missing_server(name: str, stack: str | None, cluster: str) -> str:
    """The message if ``find_server`` finds none. It does not tell whether other stacks have one of that name."""
    where = (f" for stack {stack}" if stack else "") + (f" and cluster {cluster}" if cluster else "")
    return (
        f"there is no metrics server {name}{where}: correct the name, or have the platform team add it to the chart "
        "value metricsServers"
    )
