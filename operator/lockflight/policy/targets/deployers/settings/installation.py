"""Says which settings of an Argo CD installation are read, at which API paths, and what they mean together.

The operator and the command line read the same ConfigMaps, AppProjects, and Deployments, and ``judgment.py`` judges
them. One question is whether Argo CD's API server can impersonate the service account that deploys, since its users
could then edit the target namespace past all gates.
"""

import re
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from itertools import takewhile
from typing import Any, Final

from lockflight.api.common import Manifest
from lockflight.api.deployer import tool_account
from lockflight.api.schema import at, text_at
from lockflight.policy.common.yaml import YamlError, read_document
from lockflight.policy.plans.replacing import selector_matches
from lockflight.policy.targets.deployers.argocd import APPLICATION
from lockflight.policy.targets.deployers.objects import Site

CONFIG: Final = "argocd-cm"
RBAC_CONFIG: Final = "argocd-rbac-cm"
SCHEMAS_PATH: Final = f"/openapi/v3/apis/{APPLICATION.api_version}"

_SERVER: Final = "argocd-server"
_NAME: Final = re.compile(r"[a-z0-9][-.a-z0-9]*")
_IMAGE_VERSION: Final = re.compile(r":v?([0-9])\.([0-9]+)\.[0-9]")
_SERVER_IMPERSONATES_FROM: Final = (3, 5)


@dataclass(frozen=True, slots=True)
class ArgoSettings:
    """The settings that concern one target. An object that does not exist is empty."""

    config: Manifest = field(default_factory=dict)
    rbac: Manifest = field(default_factory=dict)
    project: Manifest = field(default_factory=dict)
    global_projects: tuple[Manifest, ...] = ()
    """In the order of ``global_project_names``."""
    impersonating_server: str = ""
    """The service account of an API server of Argo CD that can act as the target's account; empty if none can."""

    @property
    def data(self) -> Mapping[str, str]:
        """The keys of argocd-cm."""
        return self.config.get("data") or {}

    @property
    def projects(self) -> tuple[Manifest, ...]:
        """The project, and those from which it inherits. Argo CD stops at the first that is missing."""
        return (self.project, *takewhile(bool, self.global_projects))


def config_path(site: Site, name: str) -> str:
    """The path of a ConfigMap of Argo CD."""
    return f"/api/v1/namespaces/{site.tool.home}/configmaps/{name}"


def project_path(site: Site, name: str) -> str:
    """The path of an AppProject."""
    return f"/apis/{APPLICATION.api_version}/namespaces/{site.tool.home}/appprojects/{name}"


def deployments_path(site: Site) -> str:
    """The path of Argo CD's Deployments."""
    return f"/apis/apps/v1/namespaces/{site.tool.home}/deployments"


def rights_to_read(site: Site) -> list[dict[str, str]]:
    """What the user that pins needs for these paths, as the attributes of SubjectAccessReviews."""
    rights = [
        *({"verb": "get", "group": "", "resource": "configmaps", "name": name} for name in (CONFIG, RBAC_CONFIG)),
        {"verb": "get", "group": "argoproj.io", "resource": "appprojects"},
        {"verb": "list", "group": "apps", "resource": "deployments"},
    ]
    return [{**each, "namespace": site.tool.home} for each in rights]


def listed_in(config: Manifest, key: str) -> list[Manifest]:
    """The entries of a key of argocd-cm that holds a list in YAML. Raises ValueError."""
    entries = read_document(text_at(config, "data", key)) or []
    if not isinstance(entries, list) or not all(isinstance(each, Mapping) for each in entries):
        msg = "it is not a list of mappings"
        raise YamlError(msg)
    return entries


def global_project_names(config: Manifest, project: Manifest) -> list[str]:
    """The projects from which this one inherits. See ``GetGlobalProjects`` in util/argo/argo.go."""
    labels, own = at(project, "metadata", "labels") or {}, text_at(project, "metadata", "name")
    try:
        entries = listed_in(config, "globalProjects")
        names = [text_at(e, "projectName") for e in entries if selector_matches(e.get("labelSelector") or {}, labels)]
    except ValueError, TypeError, AttributeError:
        # Argo CD ignores the whole key then.
        return []
    return [name for name in takewhile(_NAME.fullmatch, names) if name != own]


def server_accounts(deployments: Sequence[Manifest]) -> list[str]:
    """The service accounts of the API server. Its chart and its operator can give them any name."""
    accounts = (text_at(pod, "serviceAccountName") or "default" for pod, _ in _servers(deployments))
    return list(dict.fromkeys(accounts)) or [_SERVER]


def impersonation_reviews(site: Site, server: str) -> list[dict[str, Any]]:
    """The specs of SubjectAccessReviews that ask whether a service account may act as that of the target."""
    home = site.tool.home
    groups = ["system:serviceaccounts", f"system:serviceaccounts:{home}", "system:authenticated"]
    account = {"resource": "serviceaccounts", "namespace": home, "name": tool_account(site.namespace)}
    # The second one is Kubernetes' constrained impersonation.
    ways = ({"verb": "impersonate"}, {"verb": "impersonate:serviceaccount", "group": "authentication.k8s.io"})
    who = {"user": f"system:serviceaccount:{home}:{server}", "groups": groups}
    return [{**who, "resourceAttributes": account | way} for way in ways]


def central_server(deployments: Sequence[Manifest], schemas: Manifest) -> str:
    """Return the account of a central Argo CD's API server if it can impersonate the target's; otherwise "".

    That server has the same credentials as the controller, so only the version decides. An image may have no tag, and
    CRDs may lag behind, so a recent version in either counts.
    """
    tags = (_IMAGE_VERSION.search(text_at(container, "image")) for _, container in _servers(deployments))
    has_recent_image = any((int(tag[1]), int(tag[2])) >= _SERVER_IMPERSONATES_FROM for tag in tags if tag)
    spec = at(schemas, "components", "schemas", "io.argoproj.v1alpha1.AppProject", "properties", "spec", "properties")
    has_old_schema = spec is not None and "sourceIntegrity" not in spec
    return "" if has_old_schema and not has_recent_image else server_accounts(deployments)[0]


def _servers(deployments: Sequence[Manifest]) -> Iterator[tuple[Manifest, Manifest]]:
    """Yield the pod spec and the container of each API server of Argo CD."""
    for pod in (at(each, "spec", "template", "spec") for each in deployments):
        for container in at(pod, "containers") or ():
            program = [*(container.get("command") or ()), *(container.get("args") or ())][:1]
            if container.get("name") == _SERVER or any(each.rpartition("/")[2] == _SERVER for each in program):
                yield pod, container
