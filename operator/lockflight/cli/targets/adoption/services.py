"""Finds, for ``adopt``, the services that run in namespaces, and whether Helm, Argo CD, or Flux deploys each."""

import re
from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from enum import StrEnum
from fnmatch import fnmatchcase
from typing import Any, Final
from urllib.parse import quote

import click

from lockflight.api.common import Manifest, grouped
from lockflight.api.schema import annotation, at, text_at
from lockflight.builders.adoption.argocd import tracking_application
from lockflight.builders.adoption.helm_record import HelmRecord, read_record
from lockflight.builders.stack_values import StackEnvironment
from lockflight.cli.targets.adoption.reader import Reader
from lockflight.cli.targets.adoption.stack import APPLICATION
from lockflight.policy.plans.hooks import is_hook
from lockflight.policy.plans.model import PROMOTION_LABEL
from lockflight.policy.targets.drift.field_managers import APPLIED_BY_ANNOTATION
from lockflight.policy.targets.drift.ownership import owner_of

_WORKLOADS: Final = {"deployments": "apps", "statefulsets": "apps", "daemonsets": "apps", "cronjobs": "batch"}
_FLUX_LABELS: Final = {"helmrelease": "helm.toolkit.fluxcd.io", "kustomization": "kustomize.toolkit.fluxcd.io"}


class Verdict(StrEnum):
    """Whether a service can be adopted."""

    READY = "Ready"
    REFUSED = "Refused"
    MANAGED = "Managed"
    """Lockflight has deployed or adopted it already."""
    SEPARATE = "Separate"
    """It needs a run of its own, with ``--from``."""


@dataclass(frozen=True, slots=True)
class Place:
    """A namespace, and what it is in the stack."""

    cluster: str
    namespace: str
    environment: StackEnvironment | None = None
    application: str = ""
    """Empty if applications share it."""

    def without_suffix(self, name: str) -> str:
        """``api`` for a Helm release ``api-prod``, so that it has one name in all environments."""
        own = (self.namespace, self.environment.name, self.namespace.rpartition("-")[2]) if self.environment else ()
        return next((name.removesuffix(f"-{each}") for each in own if name.endswith(f"-{each}")), name)


@dataclass(slots=True)
class Service:
    """One application in one namespace, and what is found out about it."""

    place: Place
    application: str
    deployer: str = "Helm"
    origin: tuple[str, str, str] | None = None
    """Kind, namespace, and name of the object of Argo CD or Flux that deploys it."""
    helm_releases: list[str] = field(default_factory=list)
    records: list[HelmRecord] = field(default_factory=list)
    refusals: list[str] = field(default_factory=list)
    notes: list[str] = field(default_factory=list)
    version: str = ""
    components: list[dict[str, Any]] = field(default_factory=list)
    needs: Mapping[str, Any] = field(default_factory=dict)
    """For ``needs`` of the stack's values."""

    @property
    def verdict(self) -> Verdict:
        """Whether it can be adopted, according to what has been found so far."""
        by_deployer = {"Helm": Verdict.READY, "Lockflight": Verdict.MANAGED}
        return Verdict.REFUSED if self.refusals else by_deployer.get(self.deployer, Verdict.SEPARATE)

    @property
    def environment(self) -> str:
        """The name of its environment; empty if its namespace fits none."""
        return self.place.environment.name if self.place.environment else ""


def places_in(
    cluster: str, reader: Reader, environments: Sequence[StackEnvironment], wanted: Sequence[str]
) -> list[Place]:
    """The ``wanted`` namespaces, or else all that fit an environment. Raises CliError."""
    names = [each for each in wanted if "*" not in each]
    if cluster or len(names) < len(wanted) or not wanted:
        found = [name for name in reader.namespaces if any(fnmatchcase(name, each) for each in wanted or ["*"])]
        names = found if cluster else [*names, *found]
    own = [each for each in environments if cluster in each.clusters()]
    places = (_place(cluster, name, own) for name in sorted(set(names)))
    return [place for place in places if wanted or place.environment]


def _place(cluster: str, namespace: str, environments: Sequence[StackEnvironment]) -> Place:
    """Match a namespace to an environment.

    The most specific pattern wins: ``{application}-uat`` over ``{application}``.
    """
    for environment in sorted(environments, key=lambda each: -len(each.namespace(""))):
        if found := re.fullmatch(environment.namespace("(.+)"), namespace):
            is_shared = APPLICATION not in environment.namespace(APPLICATION)
            return Place(cluster, namespace, environment, "" if is_shared else found[1])
    return Place(cluster, namespace)


def services_in(
    place: Place, reader: Reader, managed: Mapping[str, str], unfinished: Collection[str] = ()
) -> list[Service]:
    """Return everything that runs in the namespace, by service and by who deploys it. Raises CliError.

    Helm's storage is read first, and then the workloads, which show what a tool deploys or no Helm release has.
    ``managed`` has the applications of known Helm releases. The adoption of ``unfinished`` ones can be repeated.
    """
    histories = grouped(reader.api.helm_secrets(place.namespace), lambda each: text_at(each, "labels", "name"))
    services: dict[tuple[str, str], Service] = {}
    tools: list[tuple[str, str, str] | None] = []
    for name, history in sorted(histories.items()):
        history.sort(key=lambda each: text_at(each, "labels", "version").zfill(12))
        # Helm may keep the history of a release that no longer runs.
        if text_at(history[-1], "labels", "status") == "uninstalled":
            continue
        is_managed = name not in unfinished and any(at(each, "labels", PROMOTION_LABEL) for each in history)
        record = None if is_managed else _running(reader, place.namespace, history)
        # Flux stores Helm releases, too, but what has to be adopted is its own object.
        if isinstance(record, HelmRecord) and (tool := next(filter(None, map(_flux_object, record.objects)), None)):
            tools.append(tool)
            continue
        application = place.application or managed.get(name) or place.without_suffix(name)
        key = application, "Lockflight" if is_managed else "Helm"
        service = services.setdefault(key, Service(place, *key))
        service.helm_releases.append(name)
        service.records += [record] if isinstance(record, HelmRecord) else []
        # In place of a record, there may be the reason why it cannot be adopted.
        service.refusals += [record] if isinstance(record, str) else []
    for resource, obj in _workloads(reader, place.namespace):
        name, owner = obj["metadata"]["name"], owner_of(obj, place.namespace)
        tool = _flux_object(obj) or tracking_application(obj, reader.applications)
        own = next((each for each in services.values() if owner in each.helm_releases), None)
        if own is None and tool is None:
            refusal = f"no Helm release here has {resource}/{name}: see docs/manifests.md#objects-that-already-run"
            services[name, resource] = Service(place, name, "other", refusals=[refusal])
        # A tool that also applies a Helm release's objects would go on changing them after its adoption.
        elif tool is not None and (own is None or own.deployer == "Helm"):
            tools.append(tool)
            if own is not None:
                own.refusals.append(f"{tool[0]}/{tool[2]} deploys {resource}/{name}, too: adopt that instead")
    return [*services.values(), *(_of_tool(place, reader, *each) for each in dict.fromkeys(tools) if each)]


def _running(reader: Reader, namespace: str, history: Sequence[Manifest]) -> HelmRecord | str:
    """The newest revision, or why it cannot be adopted."""
    name, status, number = (text_at(history[-1], "labels", key) for key in ("name", "status", "version"))
    if status != "deployed":
        good = [each["labels"].get("version") for each in history if each["labels"].get("status") == "deployed"]
        way_back = f", or run helm -n {namespace} rollback {name} {good[-1]}" if good else ""
        return f"revision {number} of Helm release {name} is {status}: complete an upgrade{way_back}"
    # An unfinished adoption has copied that revision without its chart.
    original = next((each for each in reversed(history) if not at(each, "labels", PROMOTION_LABEL)), history[-1])
    try:
        return read_record(reader.api.config("Secret", namespace, original["name"]))
    except click.ClickException as error:
        return error.message


def _workloads(reader: Reader, namespace: str) -> Iterator[tuple[str, Manifest]]:
    """Yield the workloads, without those that a controller has created, hooks, and those applied for Lockflight."""
    for resource, group in _WORKLOADS.items():
        found = reader.api.items(f"/apis/{group}/v1/namespaces/{quote(namespace, safe='')}/{resource}")
        for obj in found:
            if not (at(obj, "metadata", "ownerReferences") or is_hook(obj) or annotation(obj, APPLIED_BY_ANNOTATION)):
                yield resource, obj


def _flux_object(obj: Manifest) -> tuple[str, str, str] | None:
    """Return the kind, namespace, and name of the Flux object that has applied ``obj``, if any."""
    labels = at(obj, "metadata", "labels") or {}
    for kind, group in _FLUX_LABELS.items():
        if name := labels.get(f"{group}/name"):
            return kind, labels.get(f"{group}/namespace", ""), name
    return None


def _of_tool(place: Place, reader: Reader, kind: str, home: str, name: str) -> Service:
    is_argo_cd = kind == "application"
    service = Service(place, place.application or place.without_suffix(name), "Argo CD" if is_argo_cd else "Flux")
    service.origin = kind, home, name
    try:
        if not is_argo_cd or reader.applications:
            reader.origin(home, f"{kind}/{name}")
    except click.ClickException as error:
        service.refusals.append(error.message)
    else:
        service.notes.append(f"adopt it with {home} --from {kind}/{name}: see docs/adopt.md#from-argo-cd-or-flux")
    return service
