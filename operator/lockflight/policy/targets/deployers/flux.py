"""Decides the next step of a deployment with Flux, from the OCIRepository and Kustomization as they were just read.

Lockflight "pins" the OCIRepository to the digest of an artifact with the approved objects, and lets the Kustomization
apply it. Each call of ``pin`` returns one step: a patch for the caller to send, Pending, Failed, or None when it is
applied.
"""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Final

from lockflight.api import reasons
from lockflight.api.address import namespace_in
from lockflight.api.common import Manifest
from lockflight.api.deployer import NOT_PINNED, PIN_ANNOTATION, tool_account
from lockflight.api.schema import annotation, at, text_at
from lockflight.policy.plans.model import PlanProblem
from lockflight.policy.targets.deployers.objects import (
    ApplyRequest,
    Failed,
    FoundObjects,
    Patch,
    Pending,
    Site,
    Step,
    ToolKind,
    ToolObjects,
    consenting,
    describe,
    is_pinned,
    marked,
    one_line,
    replacing,
    suspended,
    unwanted_fields,
)

KUSTOMIZATION: Final = ToolKind("kustomize.toolkit.fluxcd.io/v1", "Kustomization", "kustomizations")
SOURCE: Final = ToolKind("source.toolkit.fluxcd.io/v1", "OCIRepository", "ocirepositories")
KINDS: Final = (KUSTOMIZATION, SOURCE)

_REQUESTED_AT: Final = "reconcile.fluxcd.io/requestedAt"
_FAILURES: Final = ("BuildFailed", "ReconciliationFailed", "PruneFailed", "HealthCheckFailed", "AccessDenied")
"""Reasons of the condition Ready that do not go away by waiting."""
_CHANGING_FIELDS: Final = (
    "spec.patches",
    "spec.images",
    "spec.components",
    "spec.postBuild",
    "spec.kubeConfig",
    "spec.decryption",
    "spec.commonMetadata",
    "spec.namePrefix",
    "spec.nameSuffix",
    "spec.force",
)
_NOT_THE_PLAN: Final = "with which Flux applies something else than the plan"


def find(site: Site, listed: Mapping[ToolKind, Sequence[Manifest]]) -> ToolObjects | PlanProblem:
    """The Kustomization and the OCIRepository of a component, among those with the label of its target."""
    kustomization, source = (consenting(site, kind, listed[kind]) for kind in KINDS)
    if isinstance(kustomization, PlanProblem):
        return kustomization
    return source if isinstance(source, PlanProblem) else Kustomization(site, kustomization, source)


@dataclass(frozen=True, slots=True)
class Kustomization(FoundObjects):
    """Implements ``ToolObjects``."""

    source: Manifest

    @property
    def repository(self) -> str:
        """From where Flux pulls."""
        return text_at(self.source, "spec", "url")

    @property
    def pinned(self) -> str:
        """The digest of the OCIRepository; empty unless Lockflight has pinned the Kustomization."""
        return text_at(self.source, "spec", "ref", "digest") if is_pinned(self.obj) else ""

    @property
    def applied(self) -> str:
        """The revision that the Kustomization last tried to apply."""
        return _digest(at(self.obj, "status", "lastAttemptedRevision"))

    @property
    def may_apply(self) -> frozenset[str]:
        """The pinned digest and the last one pulled, which Flux applies until it has pulled the new one."""
        return self.while_pinned(self.pinned, self._pulled)

    def problem(self) -> PlanProblem | None:
        """Why Flux would not apply exactly the artifact."""
        place, what = self.site.tool.namespace, describe(KUSTOMIZATION, self.obj)
        # Until the first pin, the Kustomization is meant to be suspended.
        for kind, obj in ((SOURCE, self.source), *([(KUSTOMIZATION, self.obj)] if is_pinned(self.obj) else [])):
            if at(obj, "spec", "suspend"):
                noun = "source oci" if kind is SOURCE else "kustomization"
                return suspended(f"{describe(kind, obj)} is suspended", f"flux -n {place} resume {noun} {self.name}")
        if self.source["metadata"]["name"] != self.name:
            message = f"{what} and {describe(SOURCE, self.source)} have different names: give both the same"
            return PlanProblem(reasons.TOOL_OBJECT_INVALID, message)
        is_elsewhere = at(self.obj, "spec", "targetNamespace") != namespace_in(self.site.namespace)
        changing = (*_CHANGING_FIELDS, *(["spec.targetNamespace"] if is_elsewhere else []))
        waiting = "which would hold up a rollback, and Lockflight waits for the objects itself"
        return (
            unwanted_fields(KUSTOMIZATION, self.obj, changing, _NOT_THE_PLAN)
            or unwanted_fields(KUSTOMIZATION, self.obj, ("spec.wait", "spec.healthChecks"), waiting)
            or unwanted_fields(SOURCE, self.source, ("spec.ignore", "spec.layerSelector"), _NOT_THE_PLAN)
        )

    def pin(self, request: ApplyRequest) -> Step:
        """Return the next step. The source is pinned first, since a resumed Kustomization applies what it has."""
        requested = marked(request.token, _REQUESTED_AT)
        if annotation(self.source, PIN_ANNOTATION) != request.token:
            ref = replacing(at(self.source, "spec", "ref"), {"digest": request.digest})
            return Patch(SOURCE, self.source, {**requested, "spec": {"url": request.repository, "ref": ref}})
        if self._pulled != request.digest:
            return Pending(_trouble(self.source) or "it has not pulled the artifact: check that source-controller runs")
        if is_pinned(self.obj) and at(self.obj, "spec", "suspend"):
            return Pending("somebody has suspended it")
        if annotation(self.obj, PIN_ANNOTATION) != request.token:
            spec = {
                "sourceRef": replacing(at(self.obj, "spec", "sourceRef"), {"kind": SOURCE.kind, "name": self.name}),
                "path": "./",
                "serviceAccountName": tool_account(self.site.namespace),
                "suspend": None,
            }
            return Patch(KUSTOMIZATION, self.obj, {**requested, "spec": spec})
        return self._result(request)

    def unpin(self, *, wait: bool = True) -> Step:
        """Suspend the Kustomization, because Flux otherwise keeps applying the last artifact that it pulled."""
        del wait
        changes = marked(NOT_PINNED)
        if is_pinned(self.obj):
            return Patch(KUSTOMIZATION, self.obj, {**changes, "spec": {"suspend": True}})
        return Patch(SOURCE, self.source, changes) if is_pinned(self.source) else None

    @property
    def _pulled(self) -> str:
        return _digest(at(self.source, "status", "artifact", "revision"))

    def _result(self, request: ApplyRequest) -> Step:
        ready, status = _ready(self.obj), self.obj.get("status") or {}
        # Somebody may have asked for another reconciliation since.
        is_handled = status.get("lastHandledReconcileAt") in (request.token, annotation(self.obj, _REQUESTED_AT))
        if is_handled and self.applied == request.digest:
            if ready.get("status") == "True" and _digest(status.get("lastAppliedRevision")) == request.digest:
                return None
            if ready.get("status") == "False" and ready.get("reason") in _FAILURES:
                return Failed(self._describe_failure(ready))
        trouble = _trouble(self.obj) if is_handled else ""
        return Pending(trouble or "it has not applied the artifact: check that kustomize-controller runs")

    def _describe_failure(self, ready: Manifest) -> str:
        """Flux keeps what it could not prune in its inventory, so a kind that is gone fails every later artifact."""
        is_kind_gone = ready.get("reason") == "PruneFailed" and "no matches for kind" in text_at(ready, "message")
        if not is_kind_gone:
            return _trouble(self.obj)
        return (
            f"{_trouble(self.obj).rstrip(';')}: before the next promotion, have the platform team delete the entries "
            f"of that kind from status.inventory: kubectl -n {self.site.tool.namespace} edit kustomization "
            f"{self.name} --subresource=status"
        )


def _digest(revision: object) -> str:
    """Flux writes ``tag@digest`` if it knows a tag."""
    return str(revision or "").rpartition("@")[2]


def _ready(obj: Manifest) -> Manifest:
    """The condition Ready; empty if it is about an earlier spec."""
    conditions, generation = at(obj, "status", "conditions") or (), obj["metadata"].get("generation")
    return next((c for c in conditions if (c.get("type"), c.get("observedGeneration")) == ("Ready", generation)), {})


def _trouble(obj: Manifest) -> str:
    ready = _ready(obj)
    return one_line(f"{ready.get('reason')}: {ready.get('message')}") if ready.get("status") == "False" else ""
