"""Reads and patches objects, runs Jobs, and reads logs in a target namespace.

Every request impersonates the namespace's "deployer", a user that only exists in RBAC and has rights only there.
"""

import asyncio
import re
from collections.abc import Collection, Mapping, Sequence
from contextlib import suppress
from datetime import datetime, timedelta
from functools import partial
from typing import Any, Final

from lockflight.adapters.api_client import (
    APPLY_PATCH,
    MERGE_PATCH,
    AlreadyExistsError,
    KubeClient,
    SchemaMismatchError,
    items_of,
    path_of,
)
from lockflight.adapters.api_resources import ApiResource, ApiResources
from lockflight.api.common import GROUP, format_duration, grouped
from lockflight.api.schema import METADATA, METADATA_LIST
from lockflight.policy.plans.model import Ref, deployer_user
from lockflight.policy.targets.drift.field_managers import HELM
from lockflight.ports.errors import GoneError, PortError
from lockflight.ports.kubernetes import JobResult, Live
from lockflight.ports.operator import Clock

_FEW = 2
_WHOLE = "application/json"
_EVENT_SELECTORS: Final = ("type=Warning", "type=Normal,involvedObject.kind=PersistentVolumeClaim")
"""That no volume fits a claim is a normal event."""
_MAX_EVENT_PAGES: Final = 8


class LiveObjects:
    """Objects in target namespaces. Several objects of one kind are read with a single list request."""

    def __init__(self, client: KubeClient) -> None:
        self._client = client
        self._resources = ApiResources(client)

    async def read(self, namespace: str, refs: Sequence[Ref], *, pods: bool) -> Live:
        """Read objects and, with ``pods``, all pods. Raises PortError; RefusedError if permissions are missing."""
        objects, running = await asyncio.gather(self._read(namespace, refs), self._pods(namespace) if pods else _none())
        return Live(objects, tuple(running))

    async def warnings(self, namespace: str) -> Sequence[Mapping[str, Any]]:
        """The warning events, and all events of claims. Raises PortError."""
        path, events = path_of("api", "v1", "namespaces", namespace, "events"), list[Mapping[str, Any]]()
        for selector in _EVENT_SELECTORS:
            pages = self._client.pages(path, {"fieldSelector": selector}, impersonate=deployer_user(namespace))
            for _ in range(_MAX_EVENT_PAGES):
                if (page := await anext(pages, None)) is None:
                    break
                events += items_of(page)
        return events

    async def reapplied(self, namespace: str, obj: Mapping[str, Any]) -> Mapping[str, Any]:
        """Dry run of a server-side apply with Helm's field manager. Raises PortError; GoneError for an unknown kind."""

        async def send(resource: ApiResource) -> Mapping[str, Any]:
            patch = partial(
                self._client.write,
                "PATCH",
                resource.path(obj["metadata"].get("namespace") or namespace, str(obj["metadata"]["name"])),
                {**obj, "apiVersion": resource.api_version},
                impersonate=deployer_user(namespace),
            )
            query = {"dryRun": "All", "fieldManager": HELM}
            try:
                # JSON is YAML.
                return await patch(query={**query, "force": "true"}, content_type=APPLY_PATCH)
            except SchemaMismatchError:
                # Such as a variable that is listed twice. The Helm engine applies these objects as a patch, too.
                return await patch(query={**query, "fieldValidation": "Ignore"}, content_type=MERGE_PATCH)

        return await self._resources.request(str(obj.get("apiVersion", "")), str(obj.get("kind", "")), send)

    async def own_fields(
        self, namespace: str, obj: Mapping[str, Any], managed_fields: Sequence[Mapping[str, Any]]
    ) -> None:
        """Replace managedFields of the object. Raises PortError; ConflictError if it has changed since it was read."""
        await self.merge_metadata(namespace, obj, {"managedFields": list(managed_fields)})

    async def merge_metadata(self, namespace: str, obj: Mapping[str, Any], metadata: Mapping[str, Any]) -> None:
        """Patch the metadata of the object. Raises PortError; ConflictError if it has changed since it was read."""
        meta = obj["metadata"]
        patch = {"resourceVersion": meta["resourceVersion"], **metadata}
        await self._resources.request(
            str(obj["apiVersion"]),
            str(obj["kind"]),
            lambda resource: self._client.write(
                "PATCH",
                resource.path(meta.get("namespace") or namespace, str(meta["name"])),
                {"metadata": patch},
                query={"fieldManager": HELM},
                content_type=MERGE_PATCH,
                impersonate=deployer_user(namespace),
            ),
        )

    async def patch(self, namespace: str, ref: Ref, patch: Mapping[str, Any], subresource: str = "") -> None:
        """Merge-patch an object or a subresource of it. Raises PortError."""
        await self._resources.request(
            ref.api_version,
            ref.kind,
            lambda resource: self._client.write(
                "PATCH",
                resource.path(ref.namespace or namespace, *filter(None, (ref.name, subresource))),
                patch,
                query={"fieldManager": "lockflight"},
                content_type=MERGE_PATCH,
                impersonate=deployer_user(namespace),
            ),
        )

    async def metadata(self, namespace: str, refs: Sequence[Ref]) -> Mapping[Ref, Mapping[str, Any]]:
        """Only the metadata of objects, so that no Secret values are transferred. Raises PortError."""
        return await self._read(namespace, refs, only_metadata=True)

    async def claims(self, namespace: str) -> Sequence[Mapping[str, Any]]:
        """Only the metadata of all PersistentVolumeClaims. Raises PortError."""
        path = path_of("api", "v1", "namespaces", namespace, "persistentvolumeclaims")
        return items_of(await self._client.get(path, impersonate=deployer_user(namespace), accept=METADATA_LIST))

    async def kinds(self, group: str, plurals: Collection[str]) -> Sequence[tuple[str, str]]:
        """API version and kind of these resources of an API group, or with ``*``, of all. Raises PortError."""
        served = await self._resources.of_group(group)
        return [(each.api_version, kind) for kind, each in served.items() if {each.plural, "*"} & set(plurals)]

    async def all_metadata(self, namespace: str, api_version: str, kind: str) -> Sequence[Mapping[str, Any]]:
        """Only the metadata of all objects of a namespaced kind. Raises PortError."""

        async def send(resource: ApiResource) -> Sequence[Mapping[str, Any]]:
            if not resource.namespaced:
                return ()
            path, head = resource.path(namespace), {"apiVersion": resource.api_version, "kind": kind}
            answer = await self._client.get(path, impersonate=deployer_user(namespace), accept=METADATA_LIST)
            return [{**item, **head} for item in items_of(answer)]

        try:
            return await self._resources.request(api_version, kind, send)
        except GoneError:
            return ()

    async def _read(
        self, namespace: str, refs: Sequence[Ref], *, only_metadata: bool = False
    ) -> Mapping[Ref, Mapping[str, Any]]:
        """Read the objects in groups that one request can list."""
        kinds = grouped(refs, lambda each: (each.api_version, each.kind, each.namespace)).values()
        found = await asyncio.gather(*(self._read_kind(namespace, each, only_metadata=only_metadata) for each in kinds))
        return {ref: obj for objects in found for ref, obj in objects.items()}

    async def _read_kind(
        self, namespace: str, refs: Sequence[Ref], *, only_metadata: bool = False
    ) -> Mapping[Ref, Mapping[str, Any]]:
        """The objects that exist. They have another API version if the API server no longer serves theirs."""
        as_deployer = deployer_user(namespace)
        api_version, kind, place = refs[0].api_version, refs[0].kind, refs[0].namespace or namespace
        if kind == "CustomResourceDefinition" and len(refs) >= _FEW and not only_metadata:
            # A list would contain those of all add-ons in the cluster, which can take hundreds of MiB.
            return {ref: obj for ref in refs for obj in (await self._read_kind(namespace, [ref])).values()}
        one_type, list_type = (METADATA, METADATA_LIST) if only_metadata else (_WHOLE, _WHOLE)

        async def send(resource: ApiResource) -> Mapping[Ref, Mapping[str, Any]]:
            head = {"apiVersion": resource.api_version, "kind": kind}
            if len(refs) < _FEW:
                path = resource.path(place, refs[0].name)
                return {refs[0]: {**await self._client.get(path, impersonate=as_deployer, accept=one_type), **head}}
            answer = await self._client.get(resource.path(place), impersonate=as_deployer, accept=list_type)
            # Items in a list have no kind of their own.
            items_by_name = {str(item["metadata"]["name"]): {**item, **head} for item in items_of(answer)}
            return {ref: items_by_name[ref.name] for ref in refs if ref.name in items_by_name}

        try:
            return await self._resources.request(api_version, kind, send)
        except GoneError:
            return {}

    async def _pods(self, namespace: str) -> Sequence[Mapping[str, Any]]:
        path = path_of("api", "v1", "namespaces", namespace, "pods")
        return items_of(await self._client.get(path, impersonate=deployer_user(namespace)))


async def _none() -> Sequence[Mapping[str, Any]]:
    return ()


# The end of pod logs, read as the target's virtual deployer and limited in size.


_LINES: Final = ("200", "20", "1")
"""Numbers of lines to request. Smaller ones follow if long lines exceed the size limit."""
_BYTES: Final = 65_536
_SECONDS: Final = 5.0
"""Timeout per container, for nodes that do not answer."""
_CONTAINERS: Final = 4
_PERMANENT_PROBLEMS: Final = frozenset({"InvalidImageName", "ErrImageNeverPull"})
_STUCK: Final = _PERMANENT_PROBLEMS | {"ErrImagePull", "ImagePullBackOff", "CreateContainerConfigError"}
_ESCAPES: Final = re.compile(r"\x1b\[[0-9;?]*[ -/]*[@-~]")
_CONTROLS: Final = re.compile(r"[\x00-\x08\x0b-\x1f\x7f-\x9f]")


class PodLogs:
    """The end of the logs of a pod, or of a Job's latest pod."""

    def __init__(self, client: KubeClient) -> None:
        self._client = client

    async def of_job(self, namespace: str, job: str) -> str:
        """Empty if there is no pod; the reason if the log cannot be read. Never raises PortError."""
        try:
            pods = await self.pods(namespace, job)
        except PortError as error:
            return _unreadable_log(error)
        newest = max(pods, key=lambda pod: str(pod["metadata"].get("creationTimestamp", "")), default=None)
        return await self.of_pod(namespace, newest) if newest is not None else ""

    async def of_pod_or_job(self, namespace: str, name: str) -> str:
        """The log of the pod with this name, or else of the Job. Raises PortError if pods cannot be read."""
        path = path_of("api", "v1", "namespaces", namespace, "pods", name)
        try:
            pod = await self._client.get(path, impersonate=deployer_user(namespace))
        except GoneError:
            return await self.of_job(namespace, name)
        return await self.of_pod(namespace, pod)

    async def of_pod(self, namespace: str, pod: Mapping[str, Any]) -> str:
        """The logs of all containers, with their names if there are several."""
        names = [str(each["name"]) for each in pod["spec"]["containers"][:_CONTAINERS]]
        parts = []
        for name in names:
            try:
                text = await self.tail(namespace, str(pod["metadata"]["name"]), name)
            except PortError as error:
                text = _unreadable_log(error)
            parts.append(f"== {name}\n{text}" if len(names) > 1 else text)
        return "\n".join(parts)

    async def pods(self, namespace: str, job: str) -> Sequence[Mapping[str, Any]]:
        """The pods of a Job. Raises PortError."""
        path = path_of("api", "v1", "namespaces", namespace, "pods")
        query = {"labelSelector": f"batch.kubernetes.io/job-name={job}", "limit": "50"}
        return items_of(await self._client.get(path, query, impersonate=deployer_user(namespace)))

    async def tail(self, namespace: str, pod: str, container: str, *, previous: bool = False) -> str:
        """The log of one container or, with ``previous``, of its run before the last restart. Raises PortError."""
        path = path_of("api", "v1", "namespaces", namespace, "pods", pod, "log")
        text = b""
        for lines in _LINES:
            query = {"container": container, "tailLines": lines, "limitBytes": str(_BYTES)}
            if previous:
                query["previous"] = "true"
            # The node should enforce the limit; it is enforced here as well.
            text = await self._client.text(
                path, query, limit=_BYTES, seconds=_SECONDS, impersonate=deployer_user(namespace)
            )
            if len(text) < _BYTES:
                break
        return readable(text)


def readable(text: bytes) -> str:
    """Text for a status, without colors and control characters."""
    without_escapes = _ESCAPES.sub("", text.decode(errors="replace").replace("\r\n", "\n"))
    return _CONTROLS.sub("", without_escapes).strip("\n")


def container_problem(pods: Sequence[Mapping[str, Any]]) -> tuple[str, bool] | None:
    """Why a container of these pods cannot start, and whether waiting is pointless; None if nothing prevents it."""
    for pod in pods:
        status = pod.get("status") or {}
        for container in (*(status.get("initContainerStatuses") or ()), *(status.get("containerStatuses") or ())):
            waits = (container.get("state") or {}).get("waiting") or {}
            reason = waits.get("reason")
            if reason in _STUCK:
                text = " ".join(f"{reason}: {waits.get('message') or container.get('image') or ''}".split())
                return f"container {container.get('name')} cannot start: {text[:500]}", reason in _PERMANENT_PROBLEMS
    return None


def _unreadable_log(problem: PortError) -> str:
    return f"[its log cannot be read: {' '.join(str(problem).split())[:300]}]"


_POLL: Final = timedelta(milliseconds=250)
_POLL_SLOW: Final = timedelta(seconds=5)
_KEPT: Final = timedelta(days=1)
_STARTS_WITHIN: Final = timedelta(seconds=2)
"""Time before checking why a Job has not started."""
_STUCK_LIMIT: Final = timedelta(seconds=30)
"""Time after which an image that cannot be pulled counts as a failure. Short registry outages are tolerated."""


class Jobs:
    """Runs one Job per verification."""

    def __init__(self, client: KubeClient, clock: Clock) -> None:
        self._client = client
        self._clock = clock
        self._logs = PodLogs(client)

    async def run(self, namespace: str, name: str, template: Mapping[str, Any], timeout: timedelta) -> None:
        """Create the Job unless the name exists. The API server also enforces ``timeout``. Raises PortError."""
        spec = dict(template.get("spec") or {})
        longest = max(1, int(timeout.total_seconds()))
        spec["activeDeadlineSeconds"] = min(longest, int(spec.get("activeDeadlineSeconds") or longest))
        # No retries by default. The template can enable them.
        spec.setdefault("backoffLimit", 0)
        spec.setdefault("ttlSecondsAfterFinished", int(_KEPT.total_seconds()))
        labels = {f"{GROUP}/verification": "true"}
        job = {
            "apiVersion": "batch/v1",
            "kind": "Job",
            "metadata": {"name": name, "namespace": namespace, "labels": labels},
            "spec": spec,
        }
        path = path_of("apis", "batch", "v1", "namespaces", namespace, "jobs")
        with suppress(AlreadyExistsError):
            await self._client.write("POST", path, job, impersonate=deployer_user(namespace))

    async def result(self, namespace: str, name: str, timeout: timedelta) -> JobResult:
        """Wait for the result. A Job that disappears or cannot start has failed. Raises PortError."""
        started_at, pause, stuck_since = self._clock.now(), _POLL, None
        while True:
            try:
                job = await self._client.get(_job_path(namespace, name), impersonate=deployer_user(namespace))
            except GoneError:
                return JobResult(succeeded=False, message=f"Job {name} was deleted before it finished")
            now = self._clock.now()
            outcome = _job_outcome(job, timeout)
            if outcome is None and now >= started_at + timeout:
                outcome = False, f"Job {name} did not finish within {format_duration(timeout)}"
            if outcome is not None:
                return JobResult(*outcome, log=await self._logs.of_job(namespace, name))
            if now >= started_at + _STARTS_WITHIN:
                stuck_since, problem = await self._startup_problem(namespace, name, job, stuck_since)
                if problem is not None:
                    await self._end(namespace, name)
                    return JobResult(succeeded=False, message=f"Job {name}: {problem}")
            await self._clock.sleep(pause)
            pause = min(pause * 1.5, _POLL_SLOW)

    async def _startup_problem(
        self, namespace: str, name: str, job: Mapping[str, Any], stuck_since: datetime | None
    ) -> tuple[datetime | None, str | None]:
        """Since when a container has been unable to start, and the reason once that has lasted long enough."""
        if (job.get("status") or {}).get("ready"):
            return None, None
        try:
            obstacle = container_problem(await self._logs.pods(namespace, name))
        except PortError:
            # Without permission to read pods, wait for the end of the Job.
            return stuck_since, None
        if obstacle is None:
            return None, None
        text, hopeless = obstacle
        stuck_since = stuck_since or self._clock.now()
        return stuck_since, text if hopeless or self._clock.now() - stuck_since >= _STUCK_LIMIT else None

    async def _end(self, namespace: str, name: str) -> None:
        """Stop the Job, which would otherwise continue until its deadline."""
        body = {"apiVersion": "v1", "kind": "DeleteOptions", "propagationPolicy": "Background"}
        with suppress(PortError):
            await self._client.write("DELETE", _job_path(namespace, name), body, impersonate=deployer_user(namespace))


def _job_path(namespace: str, name: str) -> str:
    return path_of("apis", "batch", "v1", "namespaces", namespace, "jobs", name)


def _job_outcome(job: Mapping[str, Any], timeout: timedelta) -> tuple[bool, str] | None:
    """Whether the Job succeeded, and its message; None if it has not ended."""
    for condition in (job.get("status") or {}).get("conditions") or ():
        if condition.get("status") != "True":
            continue
        if condition.get("type") == "Complete":
            return True, ""
        if condition.get("type") == "Failed":
            message = ": ".join(filter(None, (condition.get("reason"), condition.get("message"))))
            if condition.get("reason") == "DeadlineExceeded":
                # Kubernetes reports that the deadline was exceeded, but not its length.
                message = f"did not finish within {format_duration(timeout)}: {message}"
            return False, message or "the Job failed"
    return None
