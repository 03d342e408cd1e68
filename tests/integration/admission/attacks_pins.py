"""Attacks through the objects of Argo CD and Flux, which small CRDs stand in for."""

from collections.abc import Callable
from dataclasses import dataclass
from typing import Any
from uuid import uuid4

import yaml

from lockflight.api.deployer import CONSENT_ANNOTATION, PIN_ANNOTATION, TARGET_CLUSTER_LABEL, TARGET_LABEL, tool_account
from lockflight.policy.plans.model import pin_user

from .attacks_guard import DRY, Act, Tries
from .world import MERGE_PATCH, World, digest

IN_USE, FORMER = "shop-production", "shop-former"
"""A target namespace whose tool account has its rights, and one that has returned to Helm."""
ACCOUNT = tool_account(IN_USE)
REPOSITORY = "oci://registry.example/deployments"
PINNED, OTHER = digest("approved"), digest("something else")
SOURCE = {"repoURL": REPOSITORY, "targetRevision": PINNED, "path": "."}
GIT = {"repoURL": "https://git.example/shop.git", "targetRevision": "main", "path": "production"}
SERVER = "https://kubernetes.default.svc"

TOOL_KINDS = {
    "Application": ("argoproj.io", "applications"),
    "AppProject": ("argoproj.io", "appprojects"),
    "Kustomization": ("kustomize.toolkit.fluxcd.io", "kustomizations"),
    "OCIRepository": ("source.toolkit.fluxcd.io", "ocirepositories"),
    "HelmRelease": ("helm.toolkit.fluxcd.io", "helmreleases"),
    "ResourceSet": ("fluxcd.controlplane.io", "resourcesets"),
}


def _crd(kind: str, group: str, plural: str) -> dict[str, Any]:
    version = {
        "name": "v1alpha1" if group == "argoproj.io" else "v1",
        "served": True,
        "storage": True,
        "schema": {"openAPIV3Schema": {"type": "object", "x-kubernetes-preserve-unknown-fields": True}},
        "subresources": {} if group == "argoproj.io" else {"status": {}},
    }
    return {
        "apiVersion": "apiextensions.k8s.io/v1",
        "kind": "CustomResourceDefinition",
        "metadata": {"name": f"{plural}.{group}"},
        "spec": {
            "group": group,
            "scope": "Namespaced",
            "names": {"kind": kind, "plural": plural},
            "versions": [version],
        },
    }


CRDS = yaml.safe_dump_all(_crd(kind, *names) for kind, names in TOOL_KINDS.items())
RIGHTS = f"""
# Those who work with the tools, and a controller.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata: {{name: admission-tools}}
rules:
- {{apiGroups: {sorted({group for group, _ in TOOL_KINDS.values()})}, resources: ["*"], verbs: ["*"]}}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata: {{name: admission-tools}}
roleRef: {{apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: admission-tools}}
subjects:
- {{kind: User, name: ops, apiGroup: rbac.authorization.k8s.io}}
- {{kind: ServiceAccount, name: pod, namespace: admission}}
---
# What the stack's chart grants the tool's account, for every namespace in which attacks run.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata: {{name: admission-in-use}}
rules:
- {{apiGroups: [lockflight.dev], resources: [targetnamespaces], resourceNames: [{IN_USE}], verbs: [deploy]}}
- {{apiGroups: [lockflight.dev], resources: [destinations], resourceNames: [eu], verbs: [deploy]}}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata: {{name: admission-in-use}}
roleRef: {{apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: admission-in-use}}
subjects: [{{kind: Group, name: "system:serviceaccounts", apiGroup: rbac.authorization.k8s.io}}]
"""


@dataclass(frozen=True)
class ToolObject:
    """An object of Argo CD or Flux."""

    world: World
    kind: str
    name: str
    target: str = IN_USE

    @property
    def api_version(self) -> str:
        group = TOOL_KINDS[self.kind][0]
        return f"{group}/{'v1alpha1' if group == 'argoproj.io' else 'v1'}"

    @property
    def collection(self) -> str:
        return f"/apis/{self.api_version}/namespaces/{self.world.namespace}/{TOOL_KINDS[self.kind][1]}"

    @property
    def path(self) -> str:
        return f"{self.collection}/{self.name}"

    def manifest(self, spec: dict[str, Any], **annotations: str) -> dict[str, Any]:
        metadata = {
            "name": self.name,
            "labels": {TARGET_LABEL: self.target},
            "annotations": {CONSENT_ANNOTATION: "retail/production/shop", **annotations},
        }
        return {"apiVersion": self.api_version, "kind": self.kind, "metadata": metadata, "spec": spec}

    def patch(self, who: str, body: dict[str, Any], subresource: str = "") -> dict[str, Any]:
        return self.world.send(who, "PATCH", self.path + subresource, body, MERGE_PATCH)

    def patch_as_lockflight(self, body: dict[str, Any], target: str = "") -> dict[str, Any]:
        return self.world.send("admin", "PATCH", self.path, body, MERGE_PATCH, as_user=pin_user(target or self.target))

    def pinned_spec(self, artifact: str = PINNED) -> dict[str, Any]:
        """What Lockflight writes."""
        account = tool_account(self.target)
        source = {"kind": "OCIRepository", "name": self.name}
        specs: dict[str, dict[str, Any]] = {
            "Application": {"project": account, "source": SOURCE | {"targetRevision": artifact}},
            "Kustomization": {"serviceAccountName": account, "sourceRef": source, "path": "./", "suspend": False},
            "OCIRepository": {"url": REPOSITORY, "ref": {"digest": artifact}},
        }
        return specs[self.kind]

    def pin(self, artifact: str = PINNED, **more: Any) -> dict[str, Any]:
        return self.patch_as_lockflight({**annotated(artifact[-8:]), "spec": self.pinned_spec(artifact), **more})


def annotated(pin: str | None) -> dict[str, Any]:
    return {"metadata": {"annotations": {PIN_ANNOTATION: pin}}}


def in_git(kind: str, target: str = IN_USE) -> dict[str, Any]:
    """The spec of an object that deploys from Git, as before its adoption."""
    specs: dict[str, dict[str, Any]] = {
        "Application": {
            "project": "default",
            "destination": {"server": SERVER, "namespace": target},
            "source": GIT,
            "syncPolicy": {"automated": {"selfHeal": True, "prune": True}, "syncOptions": ["ServerSideApply=true"]},
        },
        "Kustomization": {
            "interval": "5m",
            "prune": True,
            "force": False,
            "sourceRef": {"kind": "GitRepository", "name": "shop"},
            "path": "./production",
        },
        "OCIRepository": {"interval": "5m", "url": REPOSITORY, "provider": "generic", "timeout": "60s"},
    }
    return specs[kind]


def unnamed(world: World, kind: str, target: str = IN_USE) -> ToolObject:
    return ToolObject(world, kind, f"shop-{uuid4().hex[:8]}", target)


def consenting(world: World, kind: str, target: str = IN_USE, **spec: Any) -> ToolObject:
    obj = unnamed(world, kind, target)
    world.send("ops", "POST", obj.collection, obj.manifest(in_git(kind, target) | spec))
    return obj


def pinned(world: World, kind: str, target: str = IN_USE) -> ToolObject:
    obj = consenting(world, kind, target)
    obj.pin()
    return obj


def _patch(kind: str, body: dict[str, Any], subresource: str = "") -> Act:
    return lambda world, who: pinned(world, kind).patch(who, body, subresource + DRY)


def _spec(kind: str, **spec: Any) -> Act:
    return _patch(kind, {"spec": spec})


def _create(kind: str, spec: dict[str, Any], name: str = "", **more: Any) -> Act:
    def act(world: World, who: str) -> None:
        obj = ToolObject(world, kind, name or "second")
        world.send(who, "POST", obj.collection + DRY, obj.manifest(spec) | more)

    return act


def _born_pinned(world: World, who: str) -> None:
    obj = unnamed(world, "Kustomization")
    world.send(who, "POST", obj.collection + DRY, obj.manifest(obj.pinned_spec(), **{PIN_ANNOTATION: "forged"}))


def _delete(kind: str, target: str = IN_USE, finalizer: str = "") -> Act:
    def act(world: World, who: str) -> None:
        obj = pinned(world, kind, target)
        if finalizer:
            obj.patch("ops", {"metadata": {"finalizers": [finalizer]}})
        world.send(who, "DELETE", obj.path + DRY)

    return act


def _as_lockflight(kind: str, body: Callable[[ToolObject], dict[str, Any]], target: str = "") -> Act:
    def act(world: World, who: str) -> None:
        obj = consenting(world, kind)
        obj.patch_as_lockflight(body(obj), target)

    return act


def _central(world: World, destination: str = "eu", pinned_for: str = "eu") -> ToolObject:
    """An Application of a central Argo CD for the cluster eu."""
    obj = consenting(world, "Application", destination={"name": destination, "namespace": IN_USE})
    obj.patch("ops", {"metadata": {"labels": {TARGET_CLUSTER_LABEL: "eu"}}})
    spec = obj.pinned_spec() | {"project": f"{ACCOUNT}.eu"}
    obj.patch_as_lockflight(annotated("1") | {"spec": spec}, f"{IN_USE}.{pinned_for}")
    return obj


def _patch_central(body: dict[str, Any]) -> Act:
    return lambda world, who: _central(world).patch(who, body, DRY)


def _sync(**sync: Any) -> Act:
    return _patch("Application", {"operation": {"sync": sync}})


def _resumed(**state: Any) -> Act:
    """A harmless request, with the status of a sync that is under way."""
    status = {"operationState": {"phase": "Running", **state}}
    return _patch("Application", {"operation": {"sync": {}}, "status": status})


def _project(name: str, account: str) -> Act:
    accounts = [{"server": "*", "namespace": "*", "defaultServiceAccount": account}]
    return _create("AppProject", {"destinationServiceAccounts": accounts}, name)


_PRUNES = "resources-finalizer.argocd.argoproj.io"
_POD = '{"apiVersion":"v1","kind":"Pod","metadata":{"name":"mine"}}'
_IN_PROJECT = in_git("Application") | {"project": ACCOUNT}
_APP, _KUSTOMIZATION, _REPOSITORY = "Application", "Kustomization", "OCIRepository"

_PINS: dict[str, Tries] = {
    "can only pin objects whose label": (
        (
            "the pin user of one target pins for another",
            "admin",
            _as_lockflight(_REPOSITORY, lambda o: annotated("1") | {"spec": o.pinned_spec()}, "shop-integration"),
        ),
        ("the pin user of one cluster pins for another", "admin", lambda world, _: _central(world, pinned_for="us")),
    ),
    "deploys without pinning it": (
        (
            "the operator lets Flux apply as another account",
            "admin",
            _as_lockflight(_KUSTOMIZATION, lambda _: {"spec": {"serviceAccountName": "kustomize-controller"}}),
        ),
        (
            "the operator syncs manifests in another project",
            "admin",
            _as_lockflight(_APP, lambda _: {"operation": {"sync": {"manifests": [_POD]}}}),
        ),
    ),
    "only Lockflight can set annotation": (
        ("a Kustomization that is pinned from birth", "super", _born_pinned),
        ("forging another pin", "super", _patch(_APP, annotated("forged"))),
    ),
    "is pinned, so it keeps label": (
        ("unpinning an OCIRepository", "super", _patch(_REPOSITORY, annotated(None))),
        ("unpinning an Application", "super", _patch(_APP, annotated("none"))),
        ("removing the target label", "super", _patch(_REPOSITORY, {"metadata": {"labels": None}})),
        (
            "withdrawing the consent",
            "super",
            _patch(_KUSTOMIZATION, {"metadata": {"annotations": {CONSENT_ANNOTATION: None}}}),
        ),
    ),
    "so it cannot be deleted": (
        ("deleting a pinned Application", "admin", _delete(_APP, finalizer=_PRUNES)),
        ("deleting a central Application", "super", lambda w, who: w.send(who, "DELETE", _central(w).path + DRY)),
        ("deleting a pinned Kustomization", "super", _delete(_KUSTOMIZATION)),
        ("deleting a pinned OCIRepository", "super", _delete(_REPOSITORY)),
    ),
    "would delete what runs in": (
        ("a former Application prunes what Helm runs", "super", _delete(_APP, FORMER, f"{_PRUNES}/background")),
        ("a former Kustomization prunes what Helm runs", "super", _delete(_KUSTOMIZATION, FORMER)),
    ),
}

_ARGO_CD: dict[str, Tries] = {
    "where nothing is synced that Lockflight has": (
        ("a second Application syncs in the project", "super", _create(_APP, _IN_PROJECT, operation={"sync": {}})),
    ),
    "Lockflight has pinned spec.source of": (
        ("another revision in an Application", "super", _spec(_APP, source={"targetRevision": OTHER})),
        ("another repository in an Application", "super", _spec(_APP, source={"repoURL": "oci://mine.example/a"})),
        ("another path in an Application", "super", _spec(_APP, source={"path": "other"})),
        ("an Application goes back to Git", "super", _spec(_APP, source=GIT)),
    ),
    "and its destination must be namespace": (
        ("another project", "super", _spec(_APP, project="default")),
        ("another destination namespace", "super", _spec(_APP, destination={"namespace": "other"})),
        ("another destination cluster", "super", _spec(_APP, destination={"server": None, "name": "other"})),
    ),
    "and keep its destination": (
        ("moving a central Application", "super", _patch_central({"spec": {"destination": {"name": "us"}}})),
        ("another project for a central Application", "super", _patch_central({"spec": {"project": ACCOUNT}})),
        ("pinning the destination of another cluster", "admin", lambda world, _: _central(world, "us")),
    ),
    "a pinned Application applies its artifact unchanged": (
        ("more sources in an Application", "super", _spec(_APP, sources=[GIT])),
        ("a source hydrator", "super", _spec(_APP, sourceHydrator={"drySource": GIT})),
        ("other images in an Application", "super", _spec(_APP, source={"kustomize": {"images": ["web=mine"]}})),
        ("a plugin in an Application", "super", _spec(_APP, source={"plugin": {"name": "mine"}})),
        ("excluding files of the artifact", "super", _spec(_APP, source={"directory": {"exclude": "*"}})),
        ("replacing instead of applying", "super", _spec(_APP, syncPolicy={"syncOptions": ["Replace=true"]})),
        (
            "labeling the namespace through Argo CD",
            "super",
            _spec(_APP, syncPolicy={"managedNamespaceMetadata": {"labels": {"a": "b"}}}),
        ),
        ("a field of a later Argo CD", "super", _spec(_APP, transformers=["mine"])),
    ),
    "from being corrected": (
        ("ignoring differences", "ops", _spec(_APP, ignoreDifferences=[{"kind": "*", "jsonPointers": ["/spec"]}])),
    ),
    "can only be synced to its pinned revision": (
        ("a sync to another revision", "super", _sync(revision=OTHER)),
        ("a sync of local manifests", "super", _sync(manifests=[_POD])),
        ("a sync from another source", "super", _sync(revision=PINNED, source=GIT)),
        ("a sync from several sources", "super", _sync(sources=[GIT], revisions=["main"])),
        ("a sync with other images", "super", _sync(source=SOURCE | {"kustomize": {"images": ["web=mine"]}})),
        ("argocd app rollback", "super", _sync(revision=OTHER, source=SOURCE | {"targetRevision": OTHER})),
        ("a forced sync", "super", _sync(syncStrategy={"hook": {"force": True}})),
        ("a sync that replaces", "super", _sync(syncOptions=["Replace=true"])),
    ),
    "describes a sync that was never requested": (
        ("local manifests in the status", "super", _resumed(operation={"sync": {"manifests": [_POD]}})),
        ("another revision in the status", "super", _resumed(syncResult={"revision": OTHER, "source": SOURCE})),
        ("another source in the status", "super", _resumed(syncResult={"revision": "", "source": GIT})),
    ),
    "belongs to the AppProject of the same name": (
        ("the account in another AppProject", "super", _project("default", f"argocd:{ACCOUNT}")),
        ("another account in the AppProject", "super", _project(ACCOUNT, "argocd:argocd-application-controller")),
        ("the account of another cluster", "super", _project(f"{ACCOUNT}.eu", f"argocd.hub.us:{ACCOUNT}")),
        ("a central account in a local project", "super", _project(ACCOUNT, f"argocd.hub.eu:{ACCOUNT}")),
        ("the account of another target", "super", _project(tool_account("shop-integration"), f"argocd:{ACCOUNT}")),
    ),
}

_FLUX: dict[str, Tries] = {
    "before Lockflight has pinned it": (
        (
            "a second Kustomization with the account",
            "super",
            _create(_KUSTOMIZATION, in_git(_KUSTOMIZATION) | {"serviceAccountName": ACCOUNT}),
        ),
    ),
    "is only for Kustomizations that Lockflight pins": (
        ("a HelmRelease with the account", "super", _create("HelmRelease", {"serviceAccountName": ACCOUNT})),
        ("a ResourceSet with the account", "super", _create("ResourceSet", {"serviceAccountName": ACCOUNT})),
    ),
    "Lockflight has pinned spec.url and spec.ref": (
        ("another digest in an OCIRepository", "super", _spec(_REPOSITORY, ref={"digest": OTHER})),
        ("a tag instead of the digest", "super", _spec(_REPOSITORY, ref={"digest": None, "tag": "latest"})),
        ("another registry in an OCIRepository", "super", _spec(_REPOSITORY, url="oci://mine.example/a")),
    ),
    "must apply path ./ of OCIRepository": (
        ("another source in a Kustomization", "super", _spec(_KUSTOMIZATION, sourceRef={"name": "mine"})),
        ("a Kustomization goes back to Git", "super", _spec(_KUSTOMIZATION, sourceRef={"kind": "GitRepository"})),
        ("a source in another namespace", "super", _spec(_KUSTOMIZATION, sourceRef={"namespace": "mine"})),
        ("another path in a Kustomization", "super", _spec(_KUSTOMIZATION, path="./other")),
        ("applying as Flux itself", "super", _spec(_KUSTOMIZATION, serviceAccountName=None)),
        ("another targetNamespace", "super", _spec(_KUSTOMIZATION, targetNamespace="other")),
    ),
    "a pinned Kustomization applies its artifact unchanged": (
        ("patches in a Kustomization", "super", _spec(_KUSTOMIZATION, patches=[{"patch": "[]"}])),
        ("other images in a Kustomization", "super", _spec(_KUSTOMIZATION, images=[{"name": "web", "newTag": "9"}])),
        ("components in a Kustomization", "super", _spec(_KUSTOMIZATION, components=["../mine"])),
        ("substituting variables", "super", _spec(_KUSTOMIZATION, postBuild={"substitute": {"a": "b"}})),
        ("another cluster for Flux", "super", _spec(_KUSTOMIZATION, kubeConfig={"secretRef": {"name": "mine"}})),
        ("decrypting the artifact", "super", _spec(_KUSTOMIZATION, decryption={"provider": "sops"})),
        ("a prefix for all names", "super", _spec(_KUSTOMIZATION, namePrefix="mine-")),
        ("metadata for all objects", "super", _spec(_KUSTOMIZATION, commonMetadata={"labels": {"a": "b"}})),
        ("recreating objects by force", "super", _spec(_KUSTOMIZATION, force=True)),
    ),
    "a pinned OCIRepository applies its artifact unchanged": (
        ("ignoring files, so that Flux prunes", "super", _spec(_REPOSITORY, ignore="*")),
        ("another layer of the artifact", "super", _spec(_REPOSITORY, layerSelector={"operation": "copy"})),
    ),
    "from being corrected": (("ignoring drift in Flux", "ops", _spec(_KUSTOMIZATION, ignore=[{"paths": ["/spec"]}])),),
    "only the controllers of Flux can write the status": (
        (
            "another download in the status",
            "super",
            _patch(_REPOSITORY, {"status": {"artifact": {"url": "http://mine.example/a.tgz"}}}, "/status"),
        ),
        (
            "more to prune in the status",
            "super",
            _patch(_KUSTOMIZATION, {"status": {"inventory": {"entries": [{"id": "a"}]}}}, "/status"),
        ),
    ),
}

POLICIES = {"pins": _PINS, "argocd": _ARGO_CD, "flux": _FLUX}
