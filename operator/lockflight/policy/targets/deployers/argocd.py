"""Decides the next step of a deployment with Argo CD, from the Application as it was just read.

Lockflight "pins" the Application: it sets the target revision to the digest of an OCI artifact with the approved
objects. It then starts a sync and waits for the result. Each call of ``pin`` returns one step: a patch for the caller
to send, Pending, Failed, or None when the sync has succeeded. "The policy" is the admission policy that protects pinned
Applications.
"""

import re
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Final

from lockflight.api import reasons
from lockflight.api.address import namespace_in
from lockflight.api.common import Manifest
from lockflight.api.deployer import IN_CLUSTER, NO_ARTIFACT, NOT_PINNED, PIN_ANNOTATION, short_destination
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

APPLICATION: Final = ToolKind("argoproj.io/v1alpha1", "Application", "applications")
KINDS: Final = (APPLICATION,)

_SKIP_RECONCILE: Final = "argocd.argoproj.io/skip-reconcile"
_DESTRUCTIVE_OPTIONS: Final = ("Replace=true", "Force=true")
_MAX_CAUSE: Final = 400
_TERMINATE: Final = {"status": {"operationState": {"phase": "Terminating"}}}
_OWN_CLUSTER: Final = (IN_CLUSTER, "in-cluster")
_DESTINATION_ERRORS: Final = {
    # util/argo/argo.go
    re.compile("error getting cluster by"): reasons.DESTINATION_UNKNOWN,
    # controller/cache/cache.go, if the cluster cannot be cached
    re.compile("failed to get cluster info for"): reasons.DESTINATION_UNREACHABLE,
    # gitops-engine/pkg/utils/kube/kube.go. Once the cluster is cached, only a sync notices that it is away.
    re.compile(
        r'failed to discover server resources for group version \S+: (Get "|Unauthorized|the server has asked for)'
    ): reasons.DESTINATION_UNREACHABLE,
}
"""Argo CD has no codes for these, only its words."""
_REPEATED_BECAUSE: Final = "Repeated because"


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
        """Only the pinned digest, because a sync of another one is ended whenever the pin moves."""
        return self.while_pinned(self.pinned)

    def problem(self) -> PlanProblem | None:
        """Why Argo CD would not apply exactly the artifact."""
        what, place = describe(APPLICATION, self.obj), self.site.tool.namespace
        if annotation(self.obj, _SKIP_RECONCILE).lower() in ("true", "t", "1"):
            command = f"kubectl -n {place} annotate applications.argoproj.io {self.name} {_SKIP_RECONCILE}-"
            return suspended(f"Argo CD skips {what}", command)
        if not self._has_approved_destination:
            ((key, cluster),) = self.site.tool.application_destination.items()
            target = namespace_in(self.site.namespace)
            message = f"{what} has another spec.destination: set {key} {cluster} and namespace {target}"
            if self.site.tool.is_central and is_pinned(self.obj):
                message += f", and remove the annotation {PIN_ANNOTATION}, after upgrading the chart lockflight-stack"
            return PlanProblem(reasons.TOOL_OBJECT_INVALID, message)
        if options := [option for option in self._options if option in _DESTRUCTIVE_OPTIONS]:
            message = f"{what} has the sync option {options[0]}: remove it, and name objects in replace of the Release"
            return PlanProblem(reasons.TOOL_OBJECT_INVALID, message)
        fields = ("spec.sourceHydrator", "spec.syncPolicy.managedNamespaceMetadata")
        return unwanted_fields(APPLICATION, self.obj, fields, "with which Argo CD applies more than the plan")

    def delivery_problem(self) -> PlanProblem | None:
        """Why a sync would not reach the target, as Argo CD last saw it. That may be some minutes ago."""
        what, tool = describe(APPLICATION, self.obj), self.site.tool
        if tool.control_plane_namespace and not self.obj.get("status"):
            message = (
                f"Argo CD has not looked at {what}: add {tool.namespace} to application.namespaces in ConfigMap "
                f"{tool.home}/argocd-cmd-params-cm, and restart Argo CD"
            )
            return PlanProblem(reasons.TOOL_OBJECT_IGNORED, message)
        conditions = at(self.obj, "status", "conditions") or ()
        # A SyncError repeats the last sync's message, however old that is.
        messages = (str(each.get("message")) for each in conditions if each.get("type") != "SyncError")
        return next(filter(None, map(self._destination_problem, messages)), None)

    def pin(self, request: ApplyRequest) -> Step:
        """The next step until a sync of the artifact has succeeded."""
        if annotation(self.obj, PIN_ANNOTATION) != request.token:
            return self._claim_sync(request) or self._move_pin(request) or self._end_sync() or self._start_sync(request)
        phase = self._state.get("phase")
        if phase == "Running" and self._state.get("retryCount") and self.applied == request.digest:
            # An automatic sync has taken the place of ours, and would be repeated for minutes.
            return Failed(self._messages())
        if self.obj.get("operation") or phase in ("Running", "Terminating"):
            progress = self._messages() or ("it syncs" if phase else "it has not begun the sync: check that it runs")
            return Pending(self._cause_of_repetition or progress)
        if self.applied != request.digest:
            # A sync that began at the same time has taken the place of ours.
            return self._start_sync(request)
        return None if phase == "Succeeded" else self._after_failed_sync(request)

    def unpin(self, *, wait: bool = True) -> Step:
        """The next step toward an unreadable revision, with which Argo CD neither syncs nor prunes."""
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

    @property
    def _cause_of_repetition(self) -> str:
        notes = at(self.obj, "operation", "info") or ()
        return next((text_at(note, "value") for note in notes if note.get("name") == _REPEATED_BECAUSE), "")

    @property
    def _has_approved_destination(self) -> bool:
        destination, tool = at(self.obj, "spec", "destination") or {}, self.site.tool
        clusters = [str(destination[key]) for key in ("server", "name") if destination.get(key)]
        if tool.is_central:
            is_in_cluster = list(map(short_destination, clusters)) == [short_destination(tool.destination)]
        else:
            is_in_cluster = len(clusters) == 1 and clusters[0].rstrip("/") in _OWN_CLUSTER
        return is_in_cluster and destination.get("namespace") == namespace_in(self.site.namespace)

    def _destination_problem(self, error: str) -> PlanProblem | None:
        """The problem if a message of Argo CD is about the destination."""
        reason = next((reason for words, reason in _DESTINATION_ERRORS.items() if words.search(error)), None)
        if reason is None:
            return None
        tool = self.site.tool
        verb, advice = "cannot reach", "check its address and credentials in Argo CD"
        if reason == reasons.DESTINATION_UNKNOWN:
            verb, advice = "does not know", "add the cluster to Argo CD, or correct spec.deployer.destination"
        message = (
            f"Argo CD {verb} destination {tool.destination or IN_CLUSTER}: {advice}. It looks again within minutes, "
            f"or after kubectl -n {tool.namespace} annotate applications.argoproj.io {self.name} "
            f"argocd.argoproj.io/refresh=normal ({one_line(error)[:_MAX_CAUSE]})"
        )
        return PlanProblem(reason, message)

    def _after_failed_sync(self, request: ApplyRequest) -> Step:
        """Fail, unless the target cluster was unreachable: then sync again once Argo CD has reached it."""
        cause = self._destination_problem(self._messages())
        if cause is None or not request.waits_for_destination:
            return Failed(self._messages() or f"the sync ended in phase {self._state.get('phase')}")
        has_looked_again = text_at(self.obj, "status", "reconciledAt") > text_at(self._state, "finishedAt")
        if has_looked_again and self.delivery_problem() is None:
            return self._start_sync(request, repeated_because=cause.message)
        return Pending(cause.message)

    def _claim_sync(self, request: ApplyRequest) -> Patch | None:
        """Return a patch that ends a requested sync which Argo CD has not reported as begun, but may have read.

        If the sync were replaced instead, the policy would refuse Argo CD's report of it, which it would repeat
        forever.
        """
        operation = self.obj.get("operation")
        if not operation or self._end_sync() is not None:
            return None
        started = request.at or text_at(self.obj, "metadata", "creationTimestamp")
        state = {"phase": "Terminating", "operation": operation, "startedAt": started}
        # The state of the sync before goes first, or the two would be merged.
        return Patch(APPLICATION, self.obj, {"status": {"operationState": None if self._state else state}})

    def _move_pin(self, request: ApplyRequest) -> Patch | None:
        """Pin the new digest while a sync still runs: if Argo CD is down, it would apply the old one later."""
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
        """End the running sync, because Argo CD runs one at a time and repeats a failed one for minutes."""
        if not self.obj.get("operation"):
            return None
        if self._state.get("phase") == "Running":
            return Patch(APPLICATION, self.obj, _TERMINATE)
        is_ending = self._state.get("phase") == "Terminating"
        is_blocked = "sync window" in text_at(self._state, "message")
        cause = "a sync window blocks it" if is_blocked else "check that it runs"
        return Pending(f"it has not ended the sync before: {cause}") if is_ending else None

    def _start_sync(self, request: ApplyRequest, repeated_because: str = "") -> Patch:
        source = {"repoURL": request.repository, "targetRevision": request.digest, "path": "."}
        sync = {"revision": request.digest, "prune": True, "syncOptions": list(self._options) or None}
        notes = {"info": [{"name": _REPEATED_BECAUSE, "value": repeated_because}]} if repeated_because else {}
        changes = {
            **marked(request.token),
            "spec": {
                "project": self.site.project,
                "source": replacing(at(self.obj, "spec", "source"), source),
                "sources": None,
            },
            "operation": {"initiatedBy": {"username": "lockflight"}, "sync": sync, **notes},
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
