"""Describes what an Application, a Kustomization, or a HelmRelease deploys, in terms that Argo CD and Flux share.

``argocd.py`` and ``flux.py`` read such an object into an ``Origin``, from which ``lockflight adopt`` drafts a release.
"""

from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any, Final

from lockflight.api.common import Manifest
from lockflight.api.deployer import CONSENT_ANNOTATION, DeployerType
from lockflight.api.schema import annotation, at
from lockflight.builders.adoption.helm_record import HelmRecord
from lockflight.operations.common.errors import CliError
from lockflight.policy.promotions.status_text import join_names

Lookup = Callable[[str, str, str], Manifest]
"""Reads an object by kind, namespace, and name. Raises CliError."""

RESOURCES: Final = {
    "Application": "applications.argoproj.io",
    "ApplicationSet": "applicationsets.argoproj.io",
    "Kustomization": "kustomizations.kustomize.toolkit.fluxcd.io",
    "HelmRelease": "helmreleases.helm.toolkit.fluxcd.io",
    "GitRepository": "gitrepositories.source.toolkit.fluxcd.io",
    "HelmRepository": "helmrepositories.source.toolkit.fluxcd.io",
    "HelmChart": "helmcharts.source.toolkit.fluxcd.io",
    "OCIRepository": "ocirepositories.source.toolkit.fluxcd.io",
    "AppProject": "appprojects.argoproj.io",
    "ConfigMap": "configmaps",
    "Namespace": "namespaces",
    "Secret": "secrets",
}
ADOPTABLE: Final = ("Application", "Kustomization", "HelmRelease")


@dataclass(frozen=True, slots=True)
class GitPath:
    """A file or folder at one commit."""

    url: str
    revision: str
    path: str = "."


@dataclass(frozen=True, slots=True)
class Parameter:
    """One value, as ``helm --set`` or ``--set-string`` takes it."""

    name: str
    value: str
    is_text: bool = False


@dataclass(frozen=True, slots=True)
class ValuesFile:
    """A values file in Git, or at a path in the chart."""

    place: GitPath | str
    is_optional: bool = False


@dataclass(frozen=True, slots=True)
class Folder:
    """Which files of a folder without a kustomization are manifests."""

    recurse: bool = True
    include: str = ""
    exclude: str = ""


@dataclass(frozen=True, slots=True, kw_only=True)
class Part:
    """One source, which becomes one component."""

    name: str
    source: GitPath | Mapping[str, str]
    """A folder with a chart or manifests, or ``chart`` of a component."""
    helm_release: str = ""
    """The name with which a chart is rendered."""
    values: Sequence[Mapping[str, Any] | ValuesFile | Parameter] = ()
    """Later ones take precedence."""
    kustomize: Mapping[str, Any] = field(default_factory=dict)
    """What the tool adds to the kustomization."""
    common_metadata: Mapping[str, Mapping[str, str]] = field(default_factory=dict)
    """Labels and annotations that Flux sets on the objects themselves, not on their pods."""
    folder: Folder = Folder()
    variables: Mapping[str, str] | None = None
    """What Flux substitutes; None if it does not."""
    secrets_with_variables: Sequence[str] = ()
    secret_values: Mapping[str, Any] = field(default_factory=dict)
    """They take precedence over ``values``, and never enter a Release or a chart."""
    record: HelmRecord | None = None
    """What Helm has deployed of it; None if Helm has not, or that cannot be read."""
    is_post_rendered: bool = False
    """Whether the tool patches what the chart renders."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Origin:
    """An object of a tool that is adopted."""

    obj: Manifest
    namespace: str
    """For objects that name none."""
    parts: Sequence[Part]
    inventory: Sequence[tuple[str, str, str]] = ()
    """Group, kind, and name of what the tool has applied."""
    losses: Sequence[str] = ()
    """What cannot be carried over, and what to do about it."""
    application_set: Manifest | None = None
    """The one that generates it."""
    destination: str = ""
    """The name or server under which Argo CD knows the cluster to which it deploys; empty for its own."""

    @property
    def deployer(self) -> DeployerType:
        """The tool that the object belongs to."""
        return DeployerType.ARGO_CD if self.obj["kind"] == "Application" else DeployerType.FLUX

    @property
    def home(self) -> str:
        """For an Application: the namespace of Argo CD itself."""
        return str(at(self.obj, "status", "controllerNamespace") or self.obj["metadata"]["namespace"])


def title(obj: Manifest) -> str:
    """Return the object's kind, namespace, and name, for a message."""
    return f"{obj['kind']} {obj['metadata']['namespace']}/{obj['metadata']['name']}"


def refusal(obj: Manifest, cause: str) -> CliError:
    """The error for an object that cannot be adopted."""
    return CliError(f"{title(obj)} {cause}")


def check_adoptable(obj: Manifest, contents: Iterable[tuple[str, str, str]]) -> None:
    """Raise CliError if Lockflight already uses the object, or if its ``contents`` deploy in turn."""
    if annotation(obj, CONSENT_ANNOTATION):
        raise refusal(obj, f"already deploys {annotation(obj, CONSENT_ANNOTATION)} for Lockflight")
    nested = [
        f"{kind} {name}"
        for group, kind, name in contents
        if kind in (*ADOPTABLE, "ApplicationSet") and RESOURCES[kind].partition(".")[2] == group
    ]
    if nested:
        cause = f"delivers {join_names(nested, 3)}, whose workloads would pass no gate: adopt what it delivers instead"
        raise refusal(obj, cause)


def lost_fields(obj: Manifest, losses: Mapping[str, str]) -> list[str]:
    """Return a line for each of ``losses`` whose field, such as ``spec.dependsOn``, the object has."""
    return [f"{path}: {text}" for path, text in losses.items() if at(obj, *path.split("."))]
