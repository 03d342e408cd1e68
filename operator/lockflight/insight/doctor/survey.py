"""Defines the input and output of the checks of ``lockflight doctor``.

The command first reads all that it needs from the cluster into a ``Survey``. Each check is then a pure function from
the survey to ``Finding`` objects.
"""

import json
from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from datetime import datetime
from enum import StrEnum
from functools import cached_property
from typing import Any, Final

from lockflight.admission.writers import PLATFORMS, Guard
from lockflight.api.common import Manifest, abridged
from lockflight.api.deployer import Tool
from lockflight.api.environment import Environment, EnvironmentSpec
from lockflight.api.identities import Identities
from lockflight.api.release import Release
from lockflight.api.schema import at
from lockflight.insight.steps.stack_objects import StackObjects
from lockflight.policy.audit.backup.orders import Answer
from lockflight.policy.audit.limits.report import LimitsReport
from lockflight.policy.plans.registries import RegistryIdentity
from lockflight.policy.targets.deployers.objects import Site, ToolKind
from lockflight.policy.targets.deployers.settings.installation import ArgoSettings

_AZURE_CLIENT: Final = "azure.workload.identity/client-id"
SET_AZURE_IDENTITY: Final = (
    f"set {_AZURE_CLIENT} in serviceAccount.annotations to the client ID of its managed identity"
)
_MAX_LISTED: Final = 6
_MAX_BACKUP_SECONDS: Final = 604_800
_FORMS: Final[Mapping[str, type]] = {
    "caBundle.pem": str,
    "caBundle.configMapName": str,
    "caBundle.key": str,
    "proxy.url": str,
    "networkPolicy.egressPorts": list,
    "settings.plainHttpRegistries": list,
    "settings.imageMirrors": dict,
    "serviceAccount.annotations": dict,
}


class Level(StrEnum):
    """How much a finding matters."""

    OK = "OK"
    WARNING = "Warning"
    """It depends on what you are going to do, or could not be judged from here."""
    PROBLEM = "Problem"
    """Something will not work."""


@dataclass(frozen=True, slots=True)
class Finding:
    """One result of a check."""

    check: str
    level: Level
    message: str
    fix: str = ""
    values: Manifest = field(default_factory=dict)
    """Values of the operator's chart that fix it."""

    def dump(self) -> dict[str, Any]:
        return {
            "check": self.check,
            "level": self.level.value,
            "message": self.message,
            "fix": self.fix,
            "values": dict(self.values),
        }


@dataclass(frozen=True)
class ChartValues:
    """The values of the operator's chart."""

    values: Manifest

    def get(self, path: str, default: Any = None) -> Any:
        """The value at a path such as ``proxy.url``; ``default`` if it is missing or empty."""
        value = at(self.values, *path.split("."))
        return default if value in (None, "") else value

    def validate(self) -> None:
        """Raise ValueError if a value that the checks read has the wrong form."""
        own = {profile.name for profile in self.guard.profiles}
        if unknown := {*self.guard.platforms, *(self.guard.namespaces.keys() - own)} - PLATFORMS.keys():
            msg = f"guard has no profile {first_few(sorted(unknown))}"
            raise ValueError(msg)
        _ = self.identities, self.registry_identities
        if self.get("backups.seconds", 0) not in range(_MAX_BACKUP_SECONDS + 1):
            msg = f"backups.seconds must be a number from 0 to {_MAX_BACKUP_SECONDS}"
            raise ValueError(msg)
        for path, form in _FORMS.items():
            if not isinstance(self.get(path, form()), form):
                msg = f"{path} must be {'a list' if form is list else 'a map' if form is dict else 'text'}"
                raise ValueError(msg)

    @property
    def has_azure_identity(self) -> bool:
        return _AZURE_CLIENT in self.get("serviceAccount.annotations", {})

    @cached_property
    def guard(self) -> Guard:
        return Guard.model_validate(self.get("guard", {}))

    @cached_property
    def identities(self) -> Identities:
        return Identities.model_validate(self.get("identities", {}))

    @cached_property
    def registry_identities(self) -> tuple[RegistryIdentity, ...]:
        """The registries that get tokens of the operator's identity in a cloud."""
        return tuple(map(RegistryIdentity.model_validate, self.get("registryCredentials.workloadIdentity", ())))


@dataclass(frozen=True, slots=True)
class DryRun:
    """What admission made of an object that was not stored."""

    namespace: str
    subject: str
    """What the object stands for, such as Deployment web."""
    sent: Manifest
    admitted: Manifest | None = None
    refusal: str = ""


class Reach(StrEnum):
    """How a connection to a registry ended."""

    ANSWERS = "Answers"
    UNTRUSTED = "Untrusted"
    """Neither a public CA nor the bundle has signed its certificate."""
    FAILED = "Failed"


@dataclass(frozen=True, slots=True)
class RegistryProbe:
    """A connection from the caller's machine to a registry or chart repository."""

    host: str
    """With its port, unless that is 443."""
    port: int
    reach: Reach
    problem: str = ""
    is_proxied: bool = False


@dataclass(frozen=True, slots=True, kw_only=True)
class ToolTarget:
    """A target namespace that Argo CD or Flux deploys."""

    stack: str
    environment: str
    namespace: str
    applications: Collection[str]
    """The applications that have releases, and deploy to this namespace."""
    tool: Tool
    is_installed: bool
    is_recent: bool
    objects: Mapping[ToolKind, Sequence[Manifest]]
    """The tool's objects, such as Applications, that are labeled for this target."""
    missing_rights: Sequence[str]
    argo_cd: ArgoSettings | None = None
    """None for Flux, and if the caller may not read them."""

    def site(self, helm_release: str = "") -> Site:
        return Site(self.stack, self.environment, self.namespace, helm_release, self.tool)


@dataclass(frozen=True, slots=True, kw_only=True)
class Survey:
    """Everything that the checks may know."""

    root: str
    """The operator's namespace."""
    chart: ChartValues
    git_version: str
    caller: str
    now: datetime
    is_installed: bool = False
    operator_problem: str = ""
    """Why no operator is running."""
    api_groups: Sequence[str] = ()
    nodes: Sequence[Manifest] = ()
    workloads: Sequence[Manifest] = ()
    """Deployments, DaemonSets, and StatefulSets."""
    webhooks: Sequence[str] = ()
    """Names of mutating webhook configurations."""
    rbac: Sequence[Manifest] = ()
    """Roles and bindings of the cluster and of all namespaces."""
    environments: Sequence[Environment] = ()
    releases: Sequence[Release] = ()
    """Without past builds."""
    targets: Mapping[str, tuple[str, str]] = field(default_factory=dict)
    """Stack and environment of each target namespace."""
    pods: Sequence[DryRun] = ()
    stamp: DryRun | None = None
    """An Environment without a creator, which admission has to fill in."""
    missing_rights: Sequence[str] = ()
    """The rights that the caller lacks to install Lockflight or, once it is installed, that the operator lacks."""
    aws_auth: str = ""
    """``mapRoles`` of the ConfigMap aws-auth."""
    cluster_proxy: Manifest = field(default_factory=dict)
    """The Proxy object of OpenShift."""
    registries: Sequence[RegistryProbe] = ()
    bundle_problem: str = ""
    """Why the CA bundle that the values name cannot be used."""
    unread: Sequence[str] = ()
    tool_targets: Sequence[ToolTarget] = ()
    last_backup: Answer | None = None
    """The result of the operator's last attempt to make a backup."""
    application_sets: Sequence[Manifest] = ()
    """The ApplicationSets that generate the Applications of ``tool_targets``."""
    limits_report: LimitsReport = field(default_factory=LimitsReport)

    def rules_of(self, stack: str, environment: str) -> EnvironmentSpec | None:
        """The spec of an environment, merged with its baseline; None if there is no such environment."""
        rules = [each for each in self.environments if each.metadata.namespace in (stack, self.root)]
        effective = StackObjects(stack, self.root, rules, self.now).effective_environments.get(environment)
        return effective.spec if effective else None


def installed_values(deployment: Manifest, account: Manifest, network_policy: Manifest | None) -> dict[str, Any]:
    """Reconstruct the chart values that the checks need from installed objects, as Argo CD and Kustomize keep none."""
    pod = deployment["spec"]["template"]["spec"]
    env = pod["containers"][0].get("env", ())
    variables = {each["name"]: each.get("value", "") for each in env}
    # A URL with a password is usually kept in a Secret.
    proxies = (
        "the proxy that extraEnv names" if "valueFrom" in each else each.get("value")
        for each in env
        if each["name"].upper() == "HTTPS_PROXY"
    )
    volumes = {each["name"]: each for each in pod.get("volumes", ())}
    bundle = volumes.get("ca-bundle", {}).get("configMap")
    # The first rule is for DNS, and those with addresses are for the clouds' token services.
    rules = [rule for rule in (network_policy or {}).get("spec", {}).get("egress", ())[1:] if not rule.get("to")]
    secrets = {name: volume.get("secret", {}).get("secretName") for name, volume in volumes.items()}
    archive = variables.get("LOCKFLIGHT_ARCHIVE", "")
    return {
        "archive": {"kind": "S3" if archive.startswith("s3://") else "Directory" if archive else "None"},
        "backups": {"seconds": int(variables.get("LOCKFLIGHT_BACKUP_SECONDS") or 0)},
        "retention": {
            "buildDays": int(variables.get("LOCKFLIGHT_BUILD_DAYS") or 0),
            "releaseDays": int(variables.get("LOCKFLIGHT_RELEASE_DAYS") or 0),
        },
        "checkpoints": {"secretName": secrets.get("checkpoints")},
        # Not secretName, which is empty in the values if Helm has generated the Secret.
        "secretsDigest": {"mounted": secrets.get("secrets-digest")},
        "restoring": variables.get("LOCKFLIGHT_RESTORING") == "true",
        "guard": json.loads(variables.get("LOCKFLIGHT_GUARD") or "{}"),
        "identities": json.loads(variables.get("LOCKFLIGHT_IDENTITIES", "").replace("$$", "$") or "{}"),
        "metricsServers": json.loads(variables.get("LOCKFLIGHT_METRICS_SERVERS", "").replace("$$", "$") or "[]"),
        "trustRoots": json.loads(variables.get("LOCKFLIGHT_TRUST_ROOTS", "").replace("$$", "$") or "{}"),
        "settings": {"plainHttpRegistries": variables.get("LOCKFLIGHT_PLAIN_HTTP_REGISTRIES", "").split(",")},
        "registryCredentials": {
            "secretName": secrets.get("registry"),
            "workloadIdentity": json.loads(variables.get("LOCKFLIGHT_REGISTRY_IDENTITIES") or "[]"),
        },
        "serviceAccount": {"annotations": account.get("metadata", {}).get("annotations")},
        "caBundle": {"configMapName": bundle["name"], "key": bundle["items"][0]["key"]} if bundle else {},
        "proxy": {"url": next(filter(None, proxies), None)},
        "networkPolicy": {
            "enabled": network_policy is not None,
            "egressPorts": [port["port"] for rule in rules for port in rule.get("ports", ())],
        },
    }


def first_few(names: Iterable[str]) -> str:
    """A list in a sentence, which names only the first few of many."""
    return abridged(dict.fromkeys(names), _MAX_LISTED)
