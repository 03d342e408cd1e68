"""The ports with which a command runs the operator's planner: they only read, with the rights of its user.

Helm's storage and the live objects are in Secrets and in guarded namespaces. So what runs is taken from the status of
the environments, and rendered again from its Release. Each port notes what it had to assume.
"""

import asyncio
import base64
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field, replace
from typing import Any, cast

from lockflight.adapters.own_helm import OwnHelm
from lockflight.api.address import cluster_of
from lockflight.api.common import Manifest
from lockflight.api.deployer import tool_in
from lockflight.api.environment import Environment, TargetStatus
from lockflight.api.release import Release, ResolvedImage
from lockflight.insight.steps.stack_objects import StackObjects
from lockflight.operations.common.errors import ForbiddenError, NotFoundError
from lockflight.policy.approvals.rights import ASSUMED_RIGHTS, Question
from lockflight.policy.audit.release_records import ReleaseRecords
from lockflight.policy.history.running_revisions import revisions_from_status
from lockflight.policy.plans.cluster_scoped import ClusterKinds
from lockflight.policy.plans.images import parse_image, repository_of
from lockflight.policy.plans.model import PlanProblem, Ref, Revision
from lockflight.policy.plans.values.stand_ins import restore_secrets
from lockflight.policy.targets.drift.facts import ref_of
from lockflight.ports.charts import ImageError, Images, MissingImageError
from lockflight.ports.errors import PortError, RefusedError
from lockflight.ports.helm import HelmJob, Recorded, Rendered, RenderError
from lockflight.ports.kubernetes import Live
from lockflight.workflow.plans.planning import plan_for
from lockflight.workflow.plans.rendering import EXAMPLE_SUFFIX
from lockflight.workflow.runtime.caches import Planned
from lockflight.workflow.runtime.deps import Deps
from lockflight.workflow.runtime.lookups import Lookups


@dataclass(slots=True)
class Gaps:
    """What the ports could not find out."""

    sources: set[tuple[str, str]] = field(default_factory=set)
    """The kind and the name of each entry of ``valuesFrom`` that was not read."""
    images: set[str] = field(default_factory=set)
    """The images whose tag could not be resolved to a digest."""
    lookups: set[str] = field(default_factory=set)
    """The target namespaces in which a chart may call ``lookup``."""
    updates: dict[str, set[str]] = field(default_factory=dict)
    """By target namespace: the objects of which a field changes that may be immutable."""
    running: dict[tuple[str, str], PlanProblem] = field(default_factory=dict)
    """By target namespace and application: why what runs cannot be rendered again."""
    refused_values: list[Mapping[str, Any]] = field(default_factory=list)
    """The values with which a chart has not rendered."""


@dataclass(frozen=True, slots=True)
class Inputs:
    """What a preview gets besides Lockflight's objects."""

    helm: OwnHelm
    config_maps: Mapping[tuple[str, str], Manifest]
    """The ConfigMaps in the user's files, by namespace and name."""
    read_config_map: Callable[[str, str], Manifest]
    """Reads a ConfigMap from the cluster, by namespace and name. Raises CliError."""
    example_values: bytes
    """The values that take the place of each Secret."""


def preview_deps(before: StackObjects, after: StackObjects, inputs: Inputs, gaps: Gaps) -> Deps:
    """What the planner needs for the objects ``after`` the merge. What runs was deployed with those ``before``."""
    as_deployed = _deps(before, replace(inputs, config_maps={}), gaps, _OneRendering(inputs.helm), _NoRegistries())
    helm = _RenderedAgain(inputs.helm, before, as_deployed, gaps)
    deps = _deps(after, inputs, gaps, helm, _OwnImages(inputs.helm, after, gaps))
    return replace(deps, target=cast("Any", _AsDeployed(helm, gaps)))


def _deps(objects: StackObjects, inputs: Inputs, gaps: Gaps, helm: Any, images: Images) -> Deps:
    hub: Any = _Hub(objects, inputs, gaps)
    return Deps(
        **dict.fromkeys(("hub", "target", "admission", "events", "metrics", "leadership", "audit"), hub),
        **dict.fromkeys(("clusters", "tokens", "notify", "metrics_servers"), hub),
        clock=cast("Any", objects),
        helm=helm,
        charts=inputs.helm.charts,
        images=images,
        store=objects.store,
        options=replace(objects.options, has_only_example_secrets=True),
        lookups=_NoLookups(),
    )


class _Refusing:
    """A port that refuses each request without a method here. The planner treats that like a missing permission."""

    def __getattr__(self, name: str) -> Any:
        async def refuse(*_args: object, **_options: object) -> None:
            msg = f"a preview cannot ask the cluster for this ({name})"
            raise RefusedError(msg)

        return refuse


class _Hub(_Refusing):
    """The operator's cluster, with its audit trail and its events. What the planner writes stays in memory."""

    def __init__(self, objects: StackObjects, inputs: Inputs, gaps: Gaps) -> None:
        self._store, self._inputs, self._gaps = objects.store, inputs, gaps

    async def config(self, kind: str, namespace: str, name: str, key: str) -> bytes | None:
        if kind == "Secret":
            self._gaps.sources.add((kind, name))
            return None if key.endswith(EXAMPLE_SUFFIX) else self._inputs.example_values
        try:
            found = self._inputs.config_maps.get((namespace, name)) or self._inputs.read_config_map(namespace, name)
        except NotFoundError:
            return None
        except ForbiddenError:
            self._gaps.sources.add((kind, name))
            return b"{}"
        text, encoded = ((found.get(part) or {}).get(key) for part in ("data", "binaryData"))
        return str(text).encode() if text is not None else encoded and base64.b64decode(encoded)

    async def patch_status(self, _kind: str, namespace: str, name: str, status: Manifest, **_: object) -> Release:
        """The planner only adds the digests of images to a release."""
        release = self._store.get(Release, namespace, name)
        assert release is not None  # noqa: S101
        version = str(int(release.metadata.resource_version or 0) + 1)
        # Its environments are planned at the same time.
        images = {
            each.name: each for each in (*release.status.images, *map(ResolvedImage.model_validate, status["images"]))
        }
        written = release.status.with_fields(images=tuple(images.values()))
        return release.with_fields(metadata=release.metadata.with_fields(resource_version=version), status=written)

    async def may(self, user: str, groups: Sequence[str], verb: str, _group: str, *place: str, **_: object) -> bool:
        resource, namespace, name = place
        return bool(ASSUMED_RIGHTS.may(Question(namespace, user, tuple(groups), verb, resource, name)))

    async def release_records(self, _stack: str) -> ReleaseRecords:
        return ReleaseRecords()

    async def rule(self, *_subject: str) -> None:
        return None

    async def account(self) -> str:
        return ""

    def emit(self, *_event: object) -> None:
        return None


class _NoLookups(Lookups):
    """Looks up no signatures, because only the operator has the roots of trust with which they are verified."""

    def is_due(self, *_args: object, **_options: object) -> bool:
        return False


class _Helm(_Refusing):
    """A Helm for previews. Charts see the hub's version and APIs, also in other clusters."""

    def __init__(self, helm: OwnHelm) -> None:
        self._helm = helm

    async def cluster_kinds(self, _namespace: str) -> ClusterKinds:
        return self._helm.capabilities.cluster_kinds

    async def capabilities_digest(self, _namespace: str) -> str:
        return self._helm.capabilities.digest


class _OneRendering(_Helm):
    """A Helm that renders each running release only once, with the number of the revision that runs."""

    def __init__(self, helm: OwnHelm) -> None:
        super().__init__(helm)
        self.numbers: dict[tuple[str, str], int] = {}
        """The revision that runs, by target namespace and Helm release."""
        self._tasks: dict[tuple[str, str, str], asyncio.Task[Rendered]] = {}

    async def render(self, job: HelmJob) -> Rendered:
        if (key := (job.namespace, job.helm_release, job.release_uid)) not in self._tasks:
            job = replace(job, revision=self.numbers.get(key[:2], 1))
            self._tasks[key] = asyncio.create_task(self._helm.rendered(job))
        return await self._tasks[key]


class _RenderedAgain(_Helm):
    """Answers for Helm's storage with the releases that the environments report."""

    def __init__(self, helm: OwnHelm, before: StackObjects, as_deployed: Deps, gaps: Gaps) -> None:
        super().__init__(helm)
        self._before, self._as_deployed, self._gaps = before, as_deployed, gaps
        self._running = {(row.namespace, each.helm_release): (place, row, each) for place, row, each in self._rows()}
        numbers = {key: revision.revision for key, (_, _, revision) in self._running.items()}
        cast("_OneRendering", as_deployed.helm).numbers = numbers
        self.objects: dict[str, dict[Ref, Manifest]] = {}
        """What was rendered again so far, by target namespace."""

    def _rows(self) -> Iterator[tuple[Environment, TargetStatus, Revision]]:
        for environment in self._before.store.list(Environment, self._before.stack):
            deployer = self._before.effective_environments[environment.metadata.name].spec.deployer
            for row in environment.status.targets:
                tool = tool_in(deployer, cluster_of(row.namespace))
                for revision in revisions_from_status(row):
                    yield environment.in_cluster_of(row), row, replace(revision, tool=tool and tool.without_repository)

    async def render(self, job: HelmJob) -> Rendered:
        if self._helm.looks_up(job.chart):
            self._gaps.lookups.add(job.namespace)
        try:
            return await self._helm.rendered(job)
        except RenderError:
            self._gaps.refused_values.append(job.values)
            raise

    async def revisions(
        self, namespace: str, application: str | None, *, adopted: Collection[str] = (), **_: object
    ) -> tuple[Revision, ...]:
        return tuple(
            revision
            for (place, name), (_, _, revision) in self._running.items()
            if place == namespace and (application is None or name.startswith(f"{application}-") or name in adopted)
        )

    async def recorded(self, namespace: str, helm_release: str, _number: int) -> Recorded:
        environment, row, revision = self._running[namespace, helm_release]
        stack, name = self._before.stack, environment.metadata.name
        release = self._before.store.siblings(stack, row.application).behind(revision)
        parts = release.spec.parts(name) if release else ()
        part = next((each for each in parts if each.helm_release(row.application) == helm_release), None)
        planned: Planned | PlanProblem = PlanProblem("", f"the Release that {helm_release} runs was deleted")
        if release is not None and part is not None:
            effective = self._before.effective_environments[name]
            planned = await plan_for(self._as_deployed, stack, release, environment, effective, namespace, secrets=True)
        if isinstance(planned, PlanProblem):
            self._gaps.running[namespace, row.application] = planned
            raise PortError(planned.message)
        assert part is not None  # noqa: S101
        objects = tuple(restore_secrets(planned.approved[part.name].of(1).planned, planned.stand_ins))
        self.objects.setdefault(namespace, {}).update((ref_of(obj, namespace), obj) for obj in objects)
        chart = next(each for each in planned.plan.parts if each.name == helm_release)
        return Recorded(chart.chart, chart.chart_version, planned.values[part.name], objects)


class _AsDeployed(_Refusing):
    """A target namespace in which nobody has changed anything, and in which each object can be updated."""

    def __init__(self, helm: _RenderedAgain, gaps: Gaps) -> None:
        self._helm, self._gaps = helm, gaps

    async def metadata(self, namespace: str, refs: Sequence[Ref]) -> Mapping[Ref, Manifest]:
        objects = self._helm.objects.get(namespace, {})
        return {ref: objects[ref] for ref in refs if ref in objects}

    async def live(self, namespace: str, refs: Sequence[Ref], **_: object) -> Live:
        # With a Secret to find, a chart that cannot look it up here would seem to replace its password.
        can_find = namespace not in self._gaps.lookups
        return Live(await self.metadata(namespace, [ref for ref in refs if can_find or ref.kind != "Secret"]))

    async def refused_update(self, namespace: str, obj: Manifest) -> None:
        self._gaps.updates.setdefault(namespace, set()).add(f"{obj['kind']} {obj['metadata'].get('name')}")


class _NoRegistries:
    """Asks no registry, because what runs has the digests in the status of its release, and no others."""

    def needs_resolving(self, image: str) -> bool:
        return bool(image)

    async def resolve(self, image: str) -> str:
        raise ImageError(image)


class _OwnImages:
    """Asks the registries with the user's login. The operator's mirrors are known from the images of other releases."""

    def __init__(self, helm: OwnHelm, objects: StackObjects, gaps: Gaps) -> None:
        releases = objects.store.list(Release, objects.stack)
        by_age = sorted(releases, key=lambda each: each.metadata.creation_timestamp or objects.now())
        self._known = {row.name: row.reference for each in by_age for row in each.status.images}
        mirrors = {}
        for image, reference in self._known.items():
            if name := parse_image(image):
                is_direct = repository_of(image) == repository_of(reference)
                mirrors[name.registry] = (
                    "" if is_direct else repository_of(reference).removesuffix(f"/{name.repository}")
                )
        hosts = [part.chart.oci.split("/")[2] for each in by_age for part in each.spec.parts() if part.chart.oci]
        self._images = helm.images({registry: place for registry, place in mirrors.items() if place}, hosts)
        self._gaps = gaps

    def needs_resolving(self, image: str) -> bool:
        return self._images.needs_resolving(image)

    async def resolve(self, image: str) -> str:
        try:
            return await self._images.resolve(image)
        except MissingImageError:
            raise
        except ImageError:
            self._gaps.images.add(image)
            # Most tags never move, so the digest that another release has got is the best guess.
            with suppress(KeyError):
                return self._known[image]
            raise
