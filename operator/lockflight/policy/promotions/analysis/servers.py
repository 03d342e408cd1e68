"""Defines the metrics servers in the operator's chart value ``metricsServers``, and finds the one that a stack may ask.

Only the platform team gives addresses. A stack's rules refer to a server by name, so they cannot send queries
elsewhere.
"""

import re
from collections.abc import Iterable, Iterator, Sequence
from datetime import timedelta
from enum import StrEnum
from typing import Annotated, Final, Self
from urllib.parse import urlsplit

from pydantic import ConfigDict, Field, field_validator, model_validator

from lockflight.api.analysis import MetricRule
from lockflight.api.common import Duration, Label, Name, Schema, parse_duration
from lockflight.policy.common.pointers import shorten_path

DEFAULT_DELAY: Final = timedelta(seconds=30)
"""What VictoriaMetrics itself allows for samples to arrive (-search.latencyOffset)."""


class MetricsLogin(StrEnum):
    """An identity that the operator's pod has anyway."""

    AWS = "AWS"
    AZURE = "Azure"
    GOOGLE = "Google"
    OPENSHIFT = "OpenShift"
    """The token of its service account."""


MANAGED_HOSTS: Final = {
    MetricsLogin.AWS: re.compile(
        r"(.+\.)?aps-workspaces(-fips)?\.(?P<region>[a-z0-9-]+)\.((vpce\.)?amazonaws\.(com|com\.cn|eu)|api\.aws)"
    ),
    MetricsLogin.AZURE: re.compile(r".+\.(?P<audience>prometheus\.monitor\.azure\.(com|us|cn))"),
    MetricsLogin.GOOGLE: re.compile(r"monitoring\.googleapis\.com"),
    MetricsLogin.OPENSHIFT: re.compile(r".+\.openshift-monitoring\.svc(\.cluster\.local)?"),
}
"""For advice, and to derive settings. The name of a host never decides that it gets a token."""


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
    """For Mimir, Cortex, and Thanos: the headers X-Scope-OrgID and THANOS-TENANT."""
    secret_name: Name | None = None
    """The Secret with the credentials, which the chart mounts."""
    login: MetricsLogin | None = None
    """Instead of the Secret's token or password."""
    delay: Duration | None = None
    """How long it takes until the server has all samples of a point in time."""
    by_namespace: bool = False
    """Whether each request names the target namespace, as OpenShift's tenancy port and prom-label-proxy demand."""
    namespace: str = ""
    """Not a chart value: for one request, the target namespace."""
    lookback: Duration | None = None
    """Not a chart value: for one request, how old the last sample of a series may be."""

    @property
    def host(self) -> str:
        """The host in ``url``, in lower case."""
        return urlsplit(self.url).hostname or ""

    @property
    def entry(self) -> Self:
        """The server as the chart value defines it, without the fields that are set for one request."""
        return self.with_fields(namespace="", lookback=None)

    def asked_about(self, namespace: str) -> Self:
        """For requests about a target namespace."""
        return self.with_fields(namespace=namespace) if self.by_namespace else self

    def delay_or(self, default: timedelta) -> timedelta:
        """Its delay, if it names one."""
        return default if self.delay is None else parse_duration(self.delay)

    def has_metrics_of(self, cluster: str) -> bool:
        """Whether it applies to a cluster, which is empty for the hub. OpenShift's own server knows no other."""
        if self.clusters:
            return cluster in self.clusters
        return not cluster or self.login is not MetricsLogin.OPENSHIFT

    @field_validator("url")
    @classmethod
    def _without_login(cls, value: str) -> str:
        if "@" in urlsplit(value).netloc:
            msg = "must not contain a login: put username and password into the Secret that secretName names"
            raise ValueError(msg)
        return value.rstrip("/").removesuffix("/api/v1")

    @model_validator(mode="after")
    def _protects_login(self) -> Self:
        if self.login is not None and not self.url.startswith("https://"):
            msg = f"login {self.login} needs a url with https"
            raise ValueError(msg)
        if self.login is MetricsLogin.OPENSHIFT and self.secret_name is not None:
            msg = "login OpenShift trusts only the cluster's service CA: remove secretName"
            raise ValueError(msg)
        return self


def managed_by(server: MetricsServer) -> MetricsLogin | None:
    """The login that a server needs, judged by its name."""
    return next((login for login, hosts in MANAGED_HOSTS.items() if hosts.fullmatch(server.host)), None)


def find_server(servers: Iterable[MetricsServer], name: str, stack: str | None, cluster: str) -> MetricsServer | None:
    """The entry for a stack and a cluster, which is empty for the hub. A baseline has no stack, and may name any."""
    for server in servers:
        for_stack = not server.stacks or stack in server.stacks
        if server.name == name and (stack is None or (for_stack and server.has_metrics_of(cluster))):
            return server
    return None


def longest_delay(servers: Iterable[MetricsServer], rules: Iterable[MetricRule], default: timedelta) -> timedelta:
    """The longest delay of the servers that these rules name."""
    names = {rule.server for rule in rules}
    return max((server.delay_or(default) for server in servers if server.name in names), default=timedelta())


def mixed_clusters(
    servers: Sequence[MetricsServer], rule: MetricRule, stack: str, clusters: Iterable[str]
) -> Iterator[list[str]]:
    """Yield the groups of clusters whose metrics a rule cannot tell apart, because they share a server.

    The new release in the first cluster would then be judged by the previous release, which still runs in the others.
    """
    if "{cluster}" in rule.query or "{version}" in rule.query:
        return
    groups: dict[tuple[str, str | None, str | None], list[str]] = {}
    for cluster in clusters:
        if server := find_server(servers, rule.server, stack, cluster):
            groups.setdefault((server.url, server.tenant, server.secret_name), []).append(cluster)
    yield from (group for group in groups.values() if len(group) > 1)


def describe_servers(servers: Iterable[MetricsServer], stack: str | None = None) -> list[str]:
    """Where the queries of a stack go, or those of all stacks, one line for each entry. Credentials are left out."""

    def describe(server: MetricsServer) -> str:
        limits = {
            "tenant": server.tenant,
            "stacks": "" if stack else ",".join(sorted(server.stacks)),
            "clusters": ",".join(sorted(server.clusters)),
            "delay": server.delay,
            "byNamespace": "true" if server.by_namespace else "",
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
