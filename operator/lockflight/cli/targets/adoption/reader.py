"""Reads what ``adopt`` has to know of a cluster, in which Lockflight need not be installed."""

from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from functools import cached_property
from typing import Final
from urllib.parse import quote

import click

from lockflight.api.common import Manifest
from lockflight.api.deployer import DeployerType
from lockflight.api.schema import at, text_at
from lockflight.builders.adoption.argocd import check_pause_lasts, read_application
from lockflight.builders.adoption.flux import read_helm_release, read_kustomization
from lockflight.builders.adoption.origin import ADOPTABLE, RESOURCES, Origin, title
from lockflight.builders.adoption.projects import OldProject
from lockflight.cli.client import Api
from lockflight.operations.common.errors import CliError, ForbiddenError, NotFoundError
from lockflight.policy.plans.cluster_scoped import group_of
from lockflight.policy.targets.drift.facts import ref_of
from lockflight.writers.notes import note

_READERS: Final = dict(zip(ADOPTABLE, (read_application, read_kustomization, read_helm_release), strict=True))


class Reader:
    """Reads objects in whichever API version the cluster prefers."""

    def __init__(self, api: Api) -> None:
        self.api = api
        self._groups = {group["name"]: group for group in api.read("/apis")["groups"]}
        self._resources: dict[str, Sequence[Manifest]] = {}

    def origin(self, namespace: str, text: str) -> Origin:
        """Read the object of Argo CD or Flux that a value of ``--from`` names."""
        given, _, name = text.partition("/")
        kind = next((kind for kind in ADOPTABLE if kind.lower() == given.lower()), None)
        if kind is None or not name:
            msg = f"--from {text!r}: write application/NAME, kustomization/NAME, or helmrelease/NAME"
            raise click.UsageError(msg)
        origin = _READERS[kind](self._lookup(kind, namespace, name), self._lookup)
        check_pause_lasts(origin.application_set or origin.obj, self.applications)
        return origin

    @cached_property
    def namespaces(self) -> Mapping[str, Manifest]:
        """All namespaces, by name. Raises CliError."""
        return {each["metadata"]["name"]: each for each in self.api.items("/api/v1/namespaces")}

    @cached_property
    def applications(self) -> Sequence[Manifest]:
        """The Applications of Argo CD that the caller can see."""
        return self.visible("/apis/argoproj.io/v1alpha1/applications")

    def live(self, obj: Manifest, namespace: str) -> Manifest | None:
        """What runs of a manifest of a release in ``namespace``. Raises CliError."""
        ref, group = ref_of(obj), self._groups.get(group_of(obj), {})
        for version in (ref.api_version, *(each["groupVersion"] for each in group.get("versions", ()))):
            for resource in self._served(version):
                if resource["kind"] == ref.kind:
                    home = quote(at(obj, "metadata", "namespace") or namespace, safe="")
                    scope = f"namespaces/{home}/" if resource["namespaced"] else ""
                    with suppress(NotFoundError):
                        return self.api.read(f"{_root(version)}/{scope}{resource['name']}/{quote(ref.name, safe='')}")
        return None

    @cached_property
    def template_options(self) -> list[str]:
        """Return the options that make ``helm template`` see this cluster's version and APIs."""
        versions = [each["groupVersion"] for group in self._groups.values() for each in group["versions"]]
        apis = list(versions)
        for version in versions:
            # The server of an aggregated API may be down.
            with suppress(CliError):
                apis += (f"{version}/{resource['kind']}" for resource in self._served(version))
        return [f"--kube-version={self.api.read('/version')['gitVersion']}", *(f"--api-versions={api}" for api in apis)]

    def visible(self, path: str) -> Sequence[Manifest]:
        """List objects that only add to the notes; empty if that is forbidden, or the kind does not exist."""
        with suppress(ForbiddenError, NotFoundError):
            return self.api.items(path)
        return ()

    def pods(self, namespace: str) -> Sequence[Manifest]:
        """Return the namespace's pods; empty if the caller may not list them."""
        return self.visible(f"/api/v1/namespaces/{quote(namespace, safe='')}/pods")

    def optional(self, kind: str, namespace: str, name: str) -> Manifest:
        """Return an object; empty if it does not exist, or the caller may not read it."""
        with suppress(ForbiddenError, NotFoundError):
            return self._lookup(kind, namespace, name)
        return {}

    def projects(self, origins: Sequence[Origin]) -> list[OldProject]:
        """Return the AppProjects of the Applications. Raises CliError."""
        applications: dict[tuple[str, str], list[Manifest]] = {}
        for origin in (origin for origin in origins if origin.deployer is DeployerType.ARGO_CD):
            name = text_at(origin.obj, "spec", "project") or "default"
            applications.setdefault((origin.home, name), []).append(origin.obj)
        found = []
        for (home, name), own in applications.items():
            if project := self.optional("AppProject", home, name):
                rbac = self.optional("ConfigMap", home, "argocd-rbac-cm").get("data") or {}
                found.append(OldProject(project, own, rbac))
            else:
                note(f"! AppProject {home}/{name} cannot be read: its roles and sync windows are left out")
        return found

    def dependents(self, origins: Sequence[Origin]) -> Iterator[str]:
        """Objects of Flux that would wait forever for one that is deleted."""
        for origin in (origin for origin in origins if origin.deployer is DeployerType.FLUX):
            kind, own = origin.obj["kind"], origin.obj["metadata"]
            for other in self.visible(self._paths(kind, "")[0]):
                for needed in at(other, "spec", "dependsOn") or ():
                    namespace = needed.get("namespace") or other["metadata"]["namespace"]
                    if (namespace, needed["name"]) == (own["namespace"], own["name"]):
                        dependent = title({**other, "kind": kind})
                        yield f"{dependent} depends on {own['name']}: remove that before the last step"

    def _served(self, version: str) -> Sequence[Manifest]:
        """The resources of an API version, without subresources."""
        if version not in self._resources:
            with suppress(NotFoundError):
                listed = self.api.read(_root(version))["resources"]
                self._resources[version] = [each for each in listed if "/" not in each["name"]]
        return self._resources.get(version, ())

    def _lookup(self, kind: str, namespace: str, name: str) -> Manifest:
        for path in self._paths(kind, f"namespaces/{quote(namespace, safe='')}/" if namespace else ""):
            with suppress(NotFoundError):
                return self.api.read(f"{path}/{quote(name, safe='')}")
        msg = f"there is no {kind} {name} in namespace {namespace}: check its name and NAMESPACE"
        raise NotFoundError(msg)

    def _paths(self, kind: str, namespace: str) -> list[str]:
        """Return a kind's API path in each version of its group, because it may be missing in the newest."""
        plural, _, group = RESOURCES[kind].partition(".")
        if group and group not in self._groups:
            msg = f"this cluster has no {RESOURCES[kind]}: check --context"
            raise CliError(msg)
        roots = [f"/apis/{each['groupVersion']}" for each in self._groups[group]["versions"]] if group else ["/api/v1"]
        return [f"{root}/{namespace}{plural}" for root in roots]


def _root(version: str) -> str:
    return f"/apis/{quote(version)}" if "/" in version else "/api/v1"
