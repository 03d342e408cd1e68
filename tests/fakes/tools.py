"""Argo CD in memory: it syncs as soon as it is asked to, and its revisions are those of a FakeHelm."""

import gzip
import io
import tarfile
from collections import defaultdict
from collections.abc import Awaitable, Callable, Mapping, Sequence
from dataclasses import replace
from typing import Any

import yaml

from lockflight.api.address import namespace_in
from lockflight.api.common import Manifest
from lockflight.api.deployer import CONSENT_ANNOTATION
from lockflight.policy.common.digests import canonical_digest
from lockflight.policy.plans import model
from lockflight.policy.plans.hooks import hook_events, name_of, with_helm_hooks
from lockflight.policy.plans.model import HelmStatus, PlanProblem, Ref, Revision
from lockflight.policy.targets.deployers import argocd
from lockflight.policy.targets.deployers.artifact import FILE, Artifact
from lockflight.policy.targets.deployers.objects import Patch, Site, ToolObjects
from lockflight.policy.targets.drift.facts import ref_of
from lockflight.policy.targets.drift.manifest_comparison import as_helm_applies
from lockflight.ports.charts import PulledChart
from lockflight.ports.errors import PortError
from lockflight.ports.helm import HelmJob, HelmOutcome, HelmResult, Recorded
from lockflight.ports.tools import ChartFacts, NewRevision, Preview, RevisionStep
from tests.fakes.helm import FakeHelm, StoredRevision

_READY = dict.fromkeys(("replicas", "updatedReplicas", "availableReplicas", "readyReplicas"), 1)


def merged(old: Any, patch: Any) -> Any:
    """Apply a merge patch."""
    if not isinstance(patch, Mapping):
        return patch
    old = old if isinstance(old, Mapping) else {}
    return {
        k: merged(old.get(k), patch[k]) if k in patch else old[k]
        for k in {**old, **patch}
        if patch.get(k, 0) is not None
    }


def unpacked(artifact: Artifact) -> list[dict[str, Any]]:
    """The objects in an artifact."""
    with tarfile.open(fileobj=io.BytesIO(gzip.decompress(artifact.layer))) as archive:
        file = archive.extractfile(FILE)
        assert file is not None
        return list(yaml.safe_load_all(file))


class FakeTools:
    """``around`` gets every call that changes something, with its name."""

    def __init__(self, helm: FakeHelm, around: Callable[[str, Callable[[], Awaitable[None]]], Awaitable[None]]) -> None:
        self._helm, self._around = helm, around
        self._read_helms = helm.recorded
        helm.recorded = self._recorded  # type: ignore[method-assign]
        self._records: dict[tuple[str, str, int], Recorded] = {}
        self._applied: dict[str, list[dict[str, Any]]] = {}
        self.applications: dict[str, dict[str, Any]] = {}
        """By target namespace."""
        self.application_sets: dict[str, dict[str, Any]] = {}
        self.registry: dict[str, Artifact] = {}
        self.push_error: PortError | None = None
        self.is_running = True
        self.synced: list[str] = []
        """The digest of each sync."""
        self.own: dict[str, dict[Ref, Mapping[str, Any]]] = defaultdict(dict)
        """By target namespace: what Lockflight has applied itself."""
        self.hooks: list[str] = []
        """The event and the name of each hook that has run."""
        self.failing_hooks: set[str] = set()
        self.hook_that_does_not_stop = ""
        """The error with which stopping hooks fails."""
        self._finished_events: set[tuple[str, str, str]] = set()
        """By namespace and Helm release: the events whose hooks have succeeded for the newest revision."""
        self.reads_cluster = False
        self.looked_up: list[str] = []
        """The values of the Secrets that a chart reads, in Base64."""

    def add_application(self, namespace: str, consent: str) -> None:
        """What the platform team creates."""
        destination = {"server": "https://kubernetes.default.svc", "namespace": namespace_in(namespace)}
        metadata = {"name": "shop", "namespace": "argocd", "annotations": {CONSENT_ANNOTATION: consent}}
        self.applications[namespace] = {"metadata": metadata, "spec": {"destination": destination}}

    def pinned(self, namespace: str) -> str:
        """The digest in the Application."""
        return str(self.applications[namespace]["spec"]["source"]["targetRevision"])

    def live(self, namespace: str) -> Mapping[Ref, Mapping[str, Any]]:
        """What Argo CD has applied while it is pinned, or else what Helm has."""
        applied = self._applied.get(namespace, ()) if self.pinned_in(namespace) else ()
        by_tool = {ref_of(obj, namespace): {**obj, "status": _READY} for obj in applied}
        return {**self._helm.live(namespace), **by_tool, **self.own[namespace]}

    def pinned_in(self, namespace: str) -> bool:
        """Whether Argo CD deploys there."""
        return namespace in self.applications and argocd.is_pinned(self.applications[namespace])

    async def observe(self, site: Site) -> ToolObjects | PlanProblem:
        application = self.applications.get(site.namespace)
        if application is not None and application.get("operation") and self.is_running:
            application = self.applications[site.namespace] = self._sync(site.namespace, application)
        return argocd.find(site, {argocd.APPLICATION: [application] if application else []})

    async def application_set(self, site: Site, name: str) -> Manifest | None:
        return self.application_sets.get(name)

    async def patch(self, site: Site, patch: Patch) -> None:
        async def call() -> None:
            self.applications[site.namespace] = merged(self.applications[site.namespace], patch.changes)

        await self._around("pin", call)

    async def push(self, repository: str, artifact: Artifact) -> None:
        async def call() -> None:
            if self.push_error is not None:
                raise self.push_error
            self.registry[f"{repository}@{artifact.digest}"] = artifact

        await self._around("push", call)

    async def read_chart(self, chart: PulledChart, approved: Sequence[Manifest]) -> ChartFacts:
        return ChartFacts("app", "1.0.0", reads_cluster=self.reads_cluster)

    async def apply_definitions(self, namespace: str, objects: Sequence[Manifest], *, only_missing: bool) -> None:
        raise AssertionError(objects)

    async def begin_revision(self, namespace: str, revision: NewRevision) -> None:
        async def call() -> None:
            if model.ARTIFACT_LABEL not in revision.labels:
                await self._helm.begin_revision(namespace, revision)
                return
            if revision.is_resumed:
                self._helm.mark(namespace, revision.helm_release, revision.status)
                return
            self._finished_events -= {
                each for each in self._finished_events if each[:2] == (namespace, revision.helm_release)
            }
            labels, key = revision.labels, (namespace, revision.helm_release, revision.revision)
            names = (model.RELEASE_DIGEST_LABEL, model.PLAN_LABEL, model.PROMOTION_LABEL, model.VERSION_LABEL)
            digest, plan_digest, uid, version = (labels[name] for name in names)
            made = Revision(*key[1:], revision.status, digest, plan_digest, uid, version)
            self._helm.put(namespace, replace(made, tool=model.tool_of(labels), artifact=labels[model.ARTIFACT_LABEL]))
            self._records[key] = Recorded(
                "app", "1.0.0", revision.values, tuple(revision.objects), canonical_digest(key)
            )

        await self._around("record", call)

    async def preview(self, job: HelmJob) -> Preview | HelmResult:
        objects = with_helm_hooks(self._helm._applied(job))
        difference = job.approved.find_difference(objects, job.namespace, job.revision)
        return (
            Preview(objects, self.looked_up) if difference is None else HelmResult(HelmOutcome.FAILED, str(difference))
        )

    async def run_hooks(self, step: RevisionStep, event: str) -> HelmResult:
        hooks = [obj for obj in step.revision.objects if event in hook_events(obj) and not self.has_run(step, event)]

        async def call() -> None:
            self.hooks += [f"{event} {name_of(obj)}" for obj in hooks]
            if not self.failing_hooks.intersection(map(name_of, hooks)):
                self._finished_events.add((step.namespace, step.revision.helm_release, event))

        await self._around(event or "stop-hooks", call)
        failed = next((name for name in map(name_of, hooks) if name in self.failing_hooks), None)
        if failed is not None:
            return HelmResult(HelmOutcome.FAILED, f"{event} hooks failed: Job {failed} failed")
        return HelmResult(HelmOutcome.SUCCEEDED)

    def has_run(self, step: RevisionStep, event: str) -> bool:
        """Like the engine, it leaves these hooks out when the revision is resumed."""
        return (step.namespace, step.revision.helm_release, event) in self._finished_events

    async def stop_hooks(self, namespace: str, helm_release: str) -> HelmResult:
        error = self.hook_that_does_not_stop
        return HelmResult(HelmOutcome.FAILED if error else HelmOutcome.SUCCEEDED, error)

    async def apply_own(self, step: RevisionStep, objects: Sequence[Manifest]) -> HelmResult:
        async def call() -> None:
            name, namespace = step.revision.helm_release, step.namespace
            self.own[namespace] |= {ref_of(obj, namespace): as_helm_applies(obj, name, namespace) for obj in objects}

        await self._around("apply", call)
        return HelmResult(HelmOutcome.SUCCEEDED)

    async def end_revision(self, namespace: str, helm_release: str, revision: int, *, deployed: bool) -> None:
        async def call() -> None:
            history = self._helm._kept[namespace, helm_release]
            for index, kept in enumerate(history):
                if deployed and kept.revision.status is HelmStatus.DEPLOYED:
                    history[index] = replace(kept, revision=replace(kept.revision, status=HelmStatus.SUPERSEDED))
            self._helm.mark(namespace, helm_release, HelmStatus.DEPLOYED if deployed else HelmStatus.FAILED)

        await self._around("end", call)

    async def mark_applied_by_helm(self, namespace: str, helm_release: str, revision: int) -> None:
        history: list[StoredRevision] = self._helm._kept[namespace, helm_release]
        history[-1] = replace(history[-1], revision=replace(history[-1].revision, tool=None, artifact=""))

    async def _recorded(self, namespace: str, helm_release: str, revision: int) -> Recorded | None:
        own = self._records.get((namespace, helm_release, revision))
        return own or await self._read_helms(namespace, helm_release, revision)

    def _sync(self, namespace: str, application: dict[str, Any]) -> dict[str, Any]:
        source = application["spec"]["source"]
        artifact = self.registry.get(f"{source['repoURL']}@{source['targetRevision']}")
        state = {"operation": application["operation"], "phase": "Succeeded", "message": "successfully synced"}
        self.synced.append(source["targetRevision"])
        if artifact is None:
            state |= {"phase": "Error", "message": "ComparisonError: cannot get digest for revision"}
        elif any(obj.get("spec", {}).get("replicas", 0) < 0 for obj in unpacked(artifact)):
            state |= {"phase": "Failed", "message": "one or more objects failed to apply: spec.replicas: Invalid value"}
        else:
            self._applied[namespace] = unpacked(artifact)
        return {**application, "operation": None, "status": {"operationState": state}}
