"""Argo CD: pin a digest in an Application, start a sync, and read its result."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Final

from lockflight.api import reasons
from lockflight.api.address import namespace_in
from lockflight.api.common import Manifest
from lockflight.api.deployer import NO_ARTIFACT, NOT_PINNED, PIN_ANNOTATION, tool_account
from lockflight.policy.terms.plan import PlanProblem
from lockflight.policy.tools.objects import (
    Failed,
    FoundObjects,
    Patch,
    Pending,
    Request,
    Site,
    Step,
    ToolKind,
    ToolObjects,
    annotation,
    at,
    consenting,
    describe,
    is_pinned,
    marked,
    one_line,
    replacing,
    text_at,
    unwanted_fields,
)

APPLICATION: Final = ToolKind("argoproj.io/v1alpha1", "Application", "applications")
KINDS: Final = (APPLICATION,)

_SKIP_RECONCILE: Final = "argocd.argoproj.io/skip-reconcile"
_DESTRUCTIVE_OPTIONS: Final = ("Replace=true", "Force=true")
_TERMINATE: Final = {"status": {"operationState": {"phase": "Terminating"}}}
_OWN_CLUSTER: Final = (("server", "https://kubernetes.default.svc"), ("name", "in-cluster"))


def find(site: Site, listed: Mapping[ToolKind, Sequence[Manifest]]) -> ToolObjects | PlanProblem:
    """The Application of a component, among those with the label of its target."""
    found = consenting(site, APPLICATION, listed[APPLICATION])
    return found if isinstance(found, PlanProblem) else Application(site, found)


def pulls_artifacts(schema: Manifest) -> bool:
    """Whether the Application's OpenAPI schema is that of Argo CD 3.1 or later, which also added this field."""
    path = ("spec", "syncPolicy", "automated", "enabled")
    return at(schema, *(key for name in path for key in ("properties", name))) is not None


@dataclass(frozen=True, slots=True)
class Application(FoundObjects):
    """Implements ``ToolObjects``."""

    @property
    def repository(self) -> str:
        """From where Argo CD pulls."""
        return text_at(self.obj, "spec", "source", "repoURL")

    @property
    def pinned(self) -> str:
        """The target revision; empty unless Lockflight has pinned the Application."""
        return text_at(self.obj, "spec", "source", "targetRevision") if is_pinned(self.obj) else ""

    @property
    def applied(self) -> str:
        """The revision of the last sync."""
        return text_at(self._state, "syncResult", "revision") or text_at(self._state, "operation", "sync", "revision")

    @property
    def may_apply(self) -> frozenset[str]:
        """A sync of another digest is ended whenever the pin moves."""
        return self.while_pinned(self.pinned)

    def problem(self) -> PlanProblem | None:
        """Why Argo CD would not apply exactly the artifact."""
        what, place = describe(APPLICATION, self.obj), self.site.tool.namespace
        if annotation(self.obj, _SKIP_RECONCILE).lower() in ("true", "t", "1"):
            command = f"kubectl -n {place} annotate applications.argoproj.io {self.name} {_SKIP_RECONCILE}-"
            return PlanProblem(reasons.TOOL_SUSPENDED, f"Argo CD skips {what}: to resume it, run {command}")
        destination, target = at(self.obj, "spec", "destination") or {}, namespace_in(self.site.namespace)
        is_local = any(str(destination.get(key)).rstrip("/") == value for key, value in _OWN_CLUSTER)
        if destination.get("namespace") != target or not is_local:
            message = f"{what} has another spec.destination: set server {_OWN_CLUSTER[0][1]} and namespace {target}"
            return PlanProblem(reasons.TOOL_OBJECT_INVALID, message)
        if options := [option for option in self._options if option in _DESTRUCTIVE_OPTIONS]:
            message = f"{what} has the sync option {options[0]}: remove it, and name objects in replace of the Release"
            return PlanProblem(reasons.TOOL_OBJECT_INVALID, message)
        fields = ("spec.sourceHydrator", "spec.syncPolicy.managedNamespaceMetadata")
        return unwanted_fields(APPLICATION, self.obj, fields, "with which Argo CD applies more than the plan")

    def pin(self, request: Request) -> Step:
        """The next step until a sync of the artifact has succeeded."""
        if annotation(self.obj, PIN_ANNOTATION) != request.token:
            return self._claim_sync(request) or self._move_pin(request) or self._end_sync() or self._start_sync(request)
        phase = self._state.get("phase")
        if phase == "Running" and self._state.get("retryCount") and self.applied == request.digest:
            # An automatic sync has taken the place of ours, and would be repeated for minutes.
            return Failed(self._messages())
        if self.obj.get("operation") or phase in ("Running", "Terminating"):
            return Pending(
                self._messages() or ("it syncs" if phase else "it has not begun the sync: check that it runs")
            )
        if self.applied != request.digest:
            # A sync that began at the same time has taken the place of ours.
            return self._start_sync(request)
        return None if phase == "Succeeded" else Failed(self._messages() or f"the sync ended in phase {phase}")

    def unpin(self, *, wait: bool = True) -> Step:
        """Argo CD neither syncs nor prunes while it cannot read its source."""
        if not is_pinned(self.obj):
            return None
        ending = self._end_sync()
        if isinstance(ending, Patch) or (ending is not None and wait):
            return ending
        # Argo CD resumes no sync whose operation is gone.
        changes = {**marked(NOT_PINNED), "spec": {"source": {"targetRevision": NO_ARTIFACT}}, "operation": None}
        return Patch(APPLICATION, self.obj, changes)

    @property
    def _state(self) -> Manifest:
        return at(self.obj, "status", "operationState") or {}

    @property
    def _options(self) -> Sequence[str]:
        return at(self.obj, "spec", "syncPolicy", "syncOptions") or ()

    def _claim_sync(self, request: Request) -> Patch | None:
        """End a sync that has not been reported as begun, instead of replacing it: Argo CD may have read it already.

        The policy would refuse its report of a replaced sync, and Argo CD would repeat that forever.
        """
        operation = self.obj.get("operation")
        if not operation or self._end_sync() is not None:
            return None
        started = request.at or text_at(self.obj, "metadata", "creationTimestamp")
        state = {"phase": "Terminating", "operation": operation, "startedAt": started}
        # The state of the sync before goes first, or the two would be merged.
        return Patch(APPLICATION, self.obj, {"status": {"operationState": None if self._state else state}})

    def _move_pin(self, request: Request) -> Patch | None:
        """The pin does not wait for a sync to end: if Argo CD is down, it would apply the old digest afterward."""
        is_moved = (self.repository, self.pinned) == (request.repository, request.digest)
        if is_moved or not self.pinned or self._end_sync() is None:
            return None
        if not self._state.get("syncResult"):
            # Argo CD would take the source from the spec, and the policy only admits a result from a recorded one.
            result = {"revision": self.applied or self.pinned, "source": at(self.obj, "spec", "source")}
            state = {"phase": "Terminating", "syncResult": result}
            return Patch(APPLICATION, self.obj, {"status": {"operationState": state}})
        source = {"repoURL": request.repository, "targetRevision": request.digest}
        return Patch(APPLICATION, self.obj, {"spec": {"source": source}, **_TERMINATE})

    def _end_sync(self) -> Step:
        """Argo CD runs one sync at a time, and repeats a failed automatic one for minutes."""
        if not self.obj.get("operation"):
            return None
        if self._state.get("phase") == "Running":
            return Patch(APPLICATION, self.obj, _TERMINATE)
        is_ending = self._state.get("phase") == "Terminating"
        return Pending("it has not ended the sync before: check that it runs") if is_ending else None

    def _start_sync(self, request: Request) -> Patch:
        source = {"repoURL": request.repository, "targetRevision": request.digest, "path": "."}
        sync = {"revision": request.digest, "prune": True, "syncOptions": list(self._options) or None}
        changes = {
            **marked(request.token),
            "spec": {
                "project": tool_account(self.site.namespace),
                "source": replacing(at(self.obj, "spec", "source"), source),
                "sources": None,
            },
            "operation": {"initiatedBy": {"username": "lockflight"}, "sync": sync},
            # Argo CD merges the state of a sync into that of the last one.
            "status": {"operationState": None},
        }
        return Patch(APPLICATION, self.obj, changes)

    def _messages(self) -> str:
        """The message of the sync and those of the objects that failed, which it often repeats."""
        message = str(self._state.get("message") or "")
        failures = (
            f"{each.get('kind')} {each.get('name')}: {each.get('message')}"
            for each in at(self._state, "syncResult", "resources") or ()
            if each.get("status") == "SyncFailed" and str(each.get("message")) not in message
        )
        return one_line(message, *failures)
