"""Settings of the operator, from environment variables with the prefix ``LOCKFLIGHT_``."""

import re
import secrets
import socket
from pathlib import Path
from typing import Annotated, Literal

from pydantic import Field, field_validator
from pydantic_settings import BaseSettings, NoDecode, SettingsConfigDict

from lockflight.admission.writers import Guard
from lockflight.api.git_servers import GitServerEntry
from lockflight.api.identities import NO_IDENTITIES, Identities
from lockflight.policy.plans.images import parse_image
from lockflight.policy.plans.registries import RegistryIdentity
from lockflight.policy.promotions.analysis.servers import MetricsServer
from lockflight.policy.targets.drift.facts import normalize_quantity

_KEY_BYTES = 32
_REGISTRY = r"^[A-Za-z0-9.-]+(:[0-9]{1,5})?$"


def _identity() -> str:
    """Unique per process, so that two processes on one host never assume they hold the same Lease."""
    return f"{socket.gethostname()}_{secrets.token_hex(4)}"


class Settings(BaseSettings):
    """All settings with unit, default and reason. Unknown or invalid values prevent the start and are named in the
    error."""

    model_config = SettingsConfigDict(env_prefix="LOCKFLIGHT_", frozen=True, env_ignore_empty=True)

    root_namespace: Annotated[str, Field(pattern=r"^[a-z0-9]([-a-z0-9]*[a-z0-9])?$", max_length=63)] = (
        "lockflight-system"
    )
    """Namespace of the operator, with its Lease, organization-wide freezes and baselines. Set by the chart."""

    identity: Annotated[str, Field(min_length=1, max_length=200)] = Field(default_factory=_identity)
    """Identity in the Lease. Default: the host name, which is the name of the pod, and a random suffix."""

    helm_binary: str = "helm"
    """Path or name of the helm 4 program."""

    helm_engine: Literal["engine", "program"] = "engine"
    """``engine`` runs Helm's actions in one long-running process, ``helm-engine``. ``program`` starts ``helm_binary``
    for each of them, which is slower. The operator also does this if the engine does not start."""

    cache_dir: Path = Path("/var/cache/lockflight")
    """Folder for charts and for Helm's home. It can be deleted at any time: charts are then pulled again."""

    helm_concurrency: Annotated[int, Field(ge=1, le=64)] = 4
    """Number of Helm actions that one stack may have at work in a cluster. Each takes up to 0.3 s of CPU, so more than
    two per core do not help. Those of the engine that wait for pods do not count."""

    reconcile_concurrency: Annotated[int, Field(ge=1, le=10_000)] = 16
    """Number of concurrently processed objects. Those that wait for Helm, a verification, or a registry do not
    count."""

    plain_http_registries: Annotated[tuple[str, ...], NoDecode] = ()
    """Registries (``host:port``, comma-separated) to contact without TLS, for loopback addresses and tests."""

    registry_identities: tuple[RegistryIdentity, ...] = ()
    """The registries that get tokens of the pod's cloud identity, as JSON: ``[{"host": …, "cloud": "AWS"}]``."""

    image_mirrors: dict[str, str] = {}
    """Where the images of other registries are, as JSON: ``{"docker.io": "registry.example/docker-hub"}``. The operator
    takes digests from there, and pods get their images from there."""

    chart_max_bytes: Annotated[int, Field(ge=1_024)] = 10_485_760
    """Maximum size of a chart archive in bytes. Helm stores chart and values in one Secret, limited by etcd to about 1
    MiB."""

    values_max_bytes: Annotated[int, Field(ge=1_024)] = 262_144
    """Maximum size of the values of one component in bytes, as canonical JSON, for the same reason."""

    history_max: Annotated[int, Field(ge=2, le=1_000)] = 10
    """Number of revisions that Helm keeps per release. A rollback needs at least two."""

    lease_seconds: Annotated[int, Field(ge=3, le=300)] = 15
    """Duration of the Lease in seconds, after which a standby takes over from a crashed operator. With short durations,
    a slow
    API server can cause a loss of the Lease.
    """

    http_port: Annotated[int, Field(ge=1, le=65_535)] = 8080
    """Port for /healthz, /readyz and /metrics on all addresses of the pod."""

    agents_port: Annotated[int, Field(ge=1, le=65_535)] | None = None
    """A port only for the agents of other clusters, which can be open to those who may not read the metrics."""

    log_level: Literal["debug", "info", "warning", "error"] = "info"
    """Minimum level of log messages."""

    resync_seconds: Annotated[float, Field(ge=1, le=86_400)] = 300
    """Interval in seconds for comparing the store with the API server and processing all unfinished objects again.
    Normally,
    watches report changes earlier. Each comparison lists the metadata of all kinds.
    """

    plan_retry_seconds: Annotated[float, Field(gt=0, le=3_600)] = 30
    """Delay in seconds before a failed request to the API server or a registry is repeated."""

    archive: Annotated[str, Field(pattern=r"^(|/.+|s3://[a-z0-9][-a-z0-9.]+(/.*)?)$")] = ""
    """Archive for audit records: a mounted folder or ``s3://bucket/prefix``. Empty: no archive, all records stay in the
    cluster.
    """

    archive_copy: Annotated[str, Field(pattern=r"^(|/.+|s3://[a-z0-9][-a-z0-9.]+(/.*)?)$")] = ""
    """Another folder, or a bucket, that gets a copy of an archive in a folder."""

    archive_endpoint: str = "https://s3.amazonaws.com"
    """URL of the S3-compatible store."""

    archive_region: str = "us-east-1"
    """Region of the bucket, which is part of every signature."""

    archive_credentials: Path | None = None
    """Folder with the files accessKey and secretKey, mounted from a Secret. Read for every request, so the keys can be
    rotated.
    """

    archive_workload_identity: bool = False
    """Whether the archive is used with the pod's identity in AWS instead of ``archive_credentials``."""

    archive_lock: Literal["Off", "Governance", "Compliance"] = "Off"
    """S3 object lock mode for archived records. The bucket must have been created with object lock."""

    archive_seconds: Annotated[float, Field(gt=0, le=86_400)] = 60
    """Interval in seconds for archiving new records."""

    archive_cluster_days: Annotated[int, Field(ge=1, le=3_650)] = 90
    """Days until archived records are deleted from the cluster."""

    archive_days: Annotated[int, Field(ge=1, le=36_500)] = 2_557
    """Days until records are deleted from the archive. Default: seven years. Enforced by the store if it has object
    lock."""

    object_days: Annotated[int, Field(ge=0, le=3_650)] = 90
    """Days until finished promotions and changes move to the archive, if there is one; 0: never."""

    build_days: Annotated[int, Field(ge=0, le=3_650)] = 0
    """Days until a release that did not reach UAT, and is no longer needed, moves to the archive; 0: never."""

    release_days: Annotated[int, Field(ge=0, le=3_650)] = 0
    """The same for a release that reached UAT or Production, or has a change."""

    checkpoint_url_file: Path | None = None
    """File with the URL to which signed checkpoints of the audit trail are posted. A file, because the URL may contain
    a token. None, or no such file: no checkpoints.
    """

    checkpoint_key_file: Path | None = None
    """File with the Ed25519 private key (PEM) that signs checkpoints and backups. Required with a URL. None: the key
    for backups is derived from ``secrets_key_file``."""

    restoring: bool = False
    """Whether the operator does nothing but restore a backup."""

    checkpoint_seconds: Annotated[float, Field(gt=0, le=86_400)] = 60
    """Seconds until a checkpoint is posted for new records. Without new records, one is posted every hour."""

    notification_hosts: Annotated[tuple[str, ...], NoDecode] = ()
    """Hosts to which notifications may be sent (comma-separated, ``*.example.com`` includes subdomains). Empty: all
    public ones. Hosts in private networks have to be named.
    """

    page_address: Annotated[str, Field(pattern=r"^(|https?://[^\s?#]+)$")] = ""
    """Where people open the web pages. Empty: notifications contain commands instead of links."""

    metrics_servers: tuple[MetricsServer, ...] = ()
    """The value ``metricsServers`` of the chart as JSON: the only servers that queries of environments are sent to."""

    git_servers: tuple[GitServerEntry, ...] = ()
    """The value ``gitServers`` of the chart as JSON. The operator only records it: the connector asks them."""

    metrics_credentials: Path = Path("/etc/lockflight/metrics")
    """Folder with a folder for each Secret that ``metrics_servers`` names."""

    trust_roots: dict[str, str] = Field(default_factory=dict)
    """The value ``trustRoots`` of the chart as JSON: the content of each trusted_root.json, by name."""

    guard: str = "{}"
    """The values ``guard`` of the chart as JSON, from which the expected admission policies are derived."""

    identities: Identities = NO_IDENTITIES
    """The values ``identities`` of the chart as JSON: how the gates and the admission policies tell persons apart."""

    secrets_key_file: Path | None = None
    """File with at least 32 random bytes, the key for digests of Secret contents in plans. None: no such digests are
    recorded.
    The digest has a key because a plain digest of a short secret can be guessed.
    """

    backup_seconds: Annotated[int, Field(ge=0, le=604_800)] = 3_600
    """Interval in seconds for backups, if there is an archive and a key; 0: only on order."""

    backup_days: Annotated[int, Field(ge=0, le=3_650)] = 0
    """Days until a backup is deleted from an archive in a folder; 0: never."""

    memory_limit: float = 0
    """The operator's limit, such as 1Gi, for the forecast of limits. 0: none."""

    web_memory_limit: float = 0
    """The same for the web pod."""

    etcd_bytes: float = 0
    """What Lockflight's objects may take in etcd, for the same forecast."""

    @field_validator("memory_limit", "web_memory_limit", "etcd_bytes", mode="before")
    @classmethod
    def _quantity(cls, value: object) -> str:
        return normalize_quantity(str(value))

    @field_validator("guard")
    @classmethod
    def _guard(cls, value: str) -> str:
        try:
            Guard.model_validate_json(value).writers_map()
        except KeyError as error:
            msg = f"unknown platform: {error}"
            raise ValueError(msg) from error
        return value

    @field_validator("secrets_key_file")
    @classmethod
    def _long_enough(cls, value: Path | None) -> Path | None:
        if value is not None and (not value.is_file() or value.stat().st_size < _KEY_BYTES):
            msg = f"{value} must be a file with at least {_KEY_BYTES} bytes"
            raise ValueError(msg)
        return value

    @field_validator("plain_http_registries", "notification_hosts", mode="before")
    @classmethod
    def _split(cls, value: object) -> object:
        if isinstance(value, str):
            return tuple(part.strip() for part in value.split(",") if part.strip())
        return value

    @field_validator("image_mirrors")
    @classmethod
    def _mirrors(cls, value: dict[str, str]) -> dict[str, str]:
        for registry, mirror in value.items():
            image = parse_image(f"{mirror}/image")
            if not re.match(_REGISTRY, registry) or image is None or image.registry != mirror.partition("/")[0]:
                msg = f"{registry!r}: {mirror!r} must have the form docker.io: registry.example/folder"
                raise ValueError(msg)
        return value

    @field_validator("notification_hosts")
    @classmethod
    def _notification_hosts(cls, value: tuple[str, ...]) -> tuple[str, ...]:
        for host in value:
            if not re.match(r"^(\*\.)?[A-Za-z0-9:][-A-Za-z0-9.:]*$", host):
                msg = f"{host!r} must be a host name such as hooks.example.com or *.example.com, without a port"
                raise ValueError(msg)
        return value

    @field_validator("plain_http_registries")
    @classmethod
    def _hosts(cls, value: tuple[str, ...]) -> tuple[str, ...]:
        for registry in value:
            if not re.match(_REGISTRY, registry):
                msg = f"{registry!r} must have the form host:port"
                raise ValueError(msg)
        return value
