"""Drafts the components of the release with which ``lockflight adopt`` takes over what Argo CD or Flux deploys.

An ``Origin`` is the tool's object, such as an Application, and each of its sources becomes a component. The "losses"
are the settings and objects that cannot be carried over.
"""

import json
import re
from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from itertools import chain
from pathlib import Path
from typing import Any, Final

from lockflight.api.common import Manifest
from lockflight.api.deployer import DeployerType
from lockflight.api.release import DEFAULT_COMPONENT
from lockflight.api.schema import at
from lockflight.builders.adoption.build import Builder, Built
from lockflight.builders.adoption.helm_record import leaves
from lockflight.builders.adoption.origin import Origin, check_adoptable, refusal, title
from lockflight.builders.adoption.withheld import Secrecy
from lockflight.builders.manifests.chart import GeneratedChart, generate_chart
from lockflight.builders.manifests.checks import releasable
from lockflight.builders.manifests.sources import SourceObject
from lockflight.builders.release_spec import merged
from lockflight.operations.common.discovery import DEFAULT_ROOT
from lockflight.operations.common.errors import CliError
from lockflight.policy.plans.adoption import lost_hooks
from lockflight.policy.plans.cluster_scoped import group_of
from lockflight.policy.plans.hooks import argo_phases, as_helm_hook, is_hook, name_of, with_helm_hooks
from lockflight.policy.plans.images import images_of
from lockflight.policy.promotions.status_text import join_names
from lockflight.policy.targets.deployers.artifact import unsupported_objects
from lockflight.policy.targets.deployers.outside import any_secret_data, applied_by_tool, has_checksum
from lockflight.policy.targets.drift.facts import has_pods

_MAX_COMPONENT: Final = 40
_MAX_HELM_RELEASE: Final = 52
_MIN_SECRET: Final = 6
"""A shorter text is in the objects by chance."""


@dataclass(frozen=True, slots=True)
class Goal:
    """Where the workloads are going."""

    stack: str
    application: str
    environment: str
    version: str
    deployer: DeployerType
    cluster: str = ""
    """The Cluster of the workloads; empty for the hub."""
    context: str = ""
    """Its context in the caller's kubeconfig."""
    stack_values: Sequence[str] = ()
    """The files with the values of the stack, if the caller has named them."""
    root: str = DEFAULT_ROOT
    secrecy: Secrecy = Secrecy()


@dataclass(frozen=True, slots=True)
class DraftedComponent:
    """A component whose chart may still have to be pushed."""

    name: str
    helm_release: str
    chart: Mapping[str, str] | GeneratedChart
    settings: Mapping[str, Any]
    """Its other fields in the Release."""
    objects: Sequence[Manifest]
    origin: Origin | None = None
    withheld: Mapping[str, str] = field(default_factory=dict, repr=False)
    """The secrets among its values, by path."""


@dataclass(frozen=True, slots=True)
class Draft:
    """What is adopted."""

    origins: Sequence[Origin]
    target: str
    components: Sequence[DraftedComponent]
    losses: Sequence[str]
    secret_values: Mapping[str, Any] = field(default_factory=dict)
    """For ``valuesFrom`` of the Environment."""
    kept_secrets: Sequence[str] = ()
    """Those that an adopted Helm release has and the new release lacks, so that they would be deleted."""
    former_manager: str = ""
    """The namespace of an Argo CD to which its operator gives more rights in the target than the tier allows."""
    neighbors: Sequence[str] = ()
    """Other services in the target that still need their deployer."""

    @property
    def objects(self) -> list[Manifest]:
        """What runs all the time: the objects of all components, without hooks."""
        return [obj for component in self.components for obj in component.objects if not is_hook(obj)]


def draft_components(origins: Sequence[Origin], builder: Builder, goal: Goal) -> Draft:
    """One component for each source. Raises click.ClickException."""
    secret_values = secret_values_of(origins)
    sources = [
        (origin, builder.build(replace(part, secret_values=secret_values), origin.namespace))
        for origin in origins
        for part in origin.parts
    ]
    target = _target(sources)
    kept_secrets: list[str] = []
    components: list[DraftedComponent] = []
    losses = [f"{title(origin.obj)}: {loss}" for origin in origins for loss in origin.losses]
    for origin, built in sources:
        _check_source(origin, built, target, goal.deployer)
        name = _unique_name(built.part.name if len(sources) > 1 else "", goal, [each.name for each in components])
        left_out = {id(obj): why for obj in built.objects if built.chart is None and (why := _stays_behind(obj))}
        losses += (f"{obj['kind']} {name_of(obj)} {left_out[id(obj)]}" for obj in built.objects if id(obj) in left_out)
        objects = with_helm_hooks(obj for obj in built.objects if id(obj) not in left_out)
        notes = list(built.notes)
        if goal.deployer is not DeployerType.HELM:
            notes += (
                *_keyed_checksums(objects, goal.deployer),
                *_exposed_secrets(objects, secret_values, goal.deployer),
            )
        losses += (f"{title(origin.obj)}: {note}" for note in notes)
        if built.part.record is not None:
            recorded = (obj for obj in built.objects if obj["kind"] == "Secret" and not is_hook(obj))
            kept_secrets += (name_of(obj) for obj in recorded if id(obj) in left_out)
        if not objects:
            continue
        if goal.deployer is not DeployerType.HELM and (problem := unsupported_objects(objects, goal.deployer)):
            cause = f"cannot be deployed with {goal.deployer.product} as it is: {problem}. Or add --deployer helm"
            raise refusal(origin.obj, cause)
        components.append(replace(_component(name, built, objects, goal), origin=origin))
    if not components:
        msg = f"nothing can be released: {'; '.join(losses[:3])}"
        raise CliError(msg)
    losses += _not_in_the_sources(origins, [obj for _, built in sources for obj in built.objects])
    return Draft(origins, target, components, losses, secret_values, kept_secrets)


def _check_source(origin: Origin, built: Built, target: str, deployer: DeployerType) -> None:
    """Raise CliError if the source cannot be adopted, as when a chart's Argo CD hooks would be lost under Helm."""
    check_adoptable(origin.obj, [(group_of(obj), obj["kind"], name_of(obj)) for obj in built.objects])
    if built.chart is None:
        return
    if (origin.namespace or "default") != target:
        raise refusal(origin.obj, f"renders its chart for another namespace than {target}: correct that first")
    leaves_argo_cd = (origin.deployer, deployer) == (DeployerType.ARGO_CD, DeployerType.HELM)
    if leaves_argo_cd and (problem := lost_hooks(built.objects)):
        raise refusal(origin.obj, f"cannot be deployed with Helm as it is: {problem}")


def secret_values_of(origins: Sequence[Origin]) -> Mapping[str, Any]:
    """Merge the secret values of all sources, as an application's charts share ``valuesFrom``. Raises CliError."""
    parts = [(origin, part) for origin in origins for part in origin.parts]
    values = merged([part.secret_values for _, part in parts])
    shared = dict(leaves(values))
    for origin, part in parts:
        own = leaves(part.record.values) if part.record is not None else ()
        if clashes := [path for path, value in own if shared.get(path, value) != value]:
            cause = (
                f"has another {join_names(clashes, 3)} than the Secret of another HelmRelease, but all charts of "
                "an application get its valuesFrom: adopt them as separate applications, or let one of the charts "
                "refer to an existing Secret first"
            )
            raise refusal(origin.obj, cause)
    return values


def _keyed_checksums(objects: Sequence[Manifest], deployer: DeployerType) -> Iterator[str]:
    if not any_secret_data(objects):
        return
    workloads = (obj for obj in applied_by_tool(objects, deployer) if has_pods(obj))
    restarted = [obj for obj in workloads if has_checksum(obj.get("spec"))]
    if restarted:
        names = join_names((f"{obj['kind']} {name_of(obj)}" for obj in restarted), 5)
        yield (
            f"the next release replaces the pods of {names}: their checksum annotations change once, because in "
            "an artifact they would let its readers test guesses of the chart's Secrets. To keep them, add --deployer "
            "helm"
        )


def _exposed_secrets(objects: Sequence[Manifest], values: Mapping[str, Any], deployer: DeployerType) -> Iterator[str]:
    """Warn of secret values in objects that the tool would get. It is an early hint: gate Binding checks exactly."""
    artifact = json.dumps(applied_by_tool(objects, deployer))
    texts = ((path, value) for path, value in leaves(values) if isinstance(value, str) and len(value) >= _MIN_SECRET)
    if exposed := [path for path, text in texts if json.dumps(text)[1:-1] in artifact]:
        yield (
            f"the value of {join_names(exposed, 5)} is also in objects that {deployer.product} would get. If the chart "
            "puts it there, the next release waits at the gate Binding: add --deployer helm"
        )


def _target(sources: Sequence[tuple[Origin, Built]]) -> str:
    """The namespace of the workloads, or else that of most objects. Raises CliError."""
    placed = [
        (at(obj, "metadata", "namespace") or origin.namespace, has_pods(obj))
        for origin, built in sources
        for obj in built.objects
    ]
    with_pods = sorted({namespace for namespace, is_workload in placed if is_workload and namespace})
    if len(with_pods) > 1:
        msg = f"there are workloads in {join_names(with_pods, 5)}, but an application has one namespace: split them"
        raise CliError(msg)
    named = with_pods or [name for name, _ in Counter(namespace for namespace, _ in placed if namespace).most_common()]
    if not named:
        raise refusal(sources[0][0].obj, "names no namespace, but an application needs one: set it first")
    return str(named[0])


def _unique_name(wanted: str, goal: Goal, taken: Sequence[str]) -> str:
    room = min(_MAX_COMPONENT, _MAX_HELM_RELEASE - len(goal.application)) - len("-99")
    name = re.sub("[^a-z0-9]+", "-", wanted.lower()).removeprefix(f"{goal.application}-")[:room].strip("-")
    name = name or DEFAULT_COMPONENT
    return next(each for each in (name, *(f"{name}-{number}" for number in range(2, 100))) if each not in taken)


def _stays_behind(obj: Manifest) -> str:
    """Why a manifest is not released; empty if it is. Nothing deletes such an object."""
    if (group_of(obj), obj["kind"]) in (("", "Namespace"), ("core", "Namespace")):
        return "stays as it is: namespaces belong to the platform team"
    if obj["kind"] == "Secret" and (obj.get("data") or obj.get("stringData")):
        return "stays as it is, and nothing maintains it: replace it with an ExternalSecret or a SealedSecret"
    if argo_phases(obj) and not is_hook(as_helm_hook(obj)):
        return "is a hook for which Helm has no event, and no longer runs: see docs/manifests.md"
    return ""


def _component(name: str, built: Built, objects: Sequence[Manifest], goal: Goal) -> DraftedComponent:
    usual_name = f"{goal.application}-{name}"
    if built.chart is not None:
        part = built.part
        values, withheld = built.withhold(goal.secrecy)
        settings: dict[str, Any] = {"releaseName": part.helm_release, **({"values": values} if values else {})}
        return DraftedComponent(name, part.helm_release, built.chart, settings, objects, withheld=withheld)
    released = releasable([SourceObject(obj, Path(built.part.name)) for obj in objects], ())
    chart = generate_chart(f"{usual_name}-manifests", goal.version, {goal.environment: released})
    # The objects belong to that Helm release, and no other one may take them.
    helm_release = usual_name if built.part.record is None else built.part.helm_release
    named = {} if helm_release == usual_name else {"releaseName": helm_release}
    settings = {**named, "manifests": {"environments": [goal.environment]}}
    return DraftedComponent(name, helm_release, chart, settings, released)


def _not_in_the_sources(origins: Sequence[Origin], objects: Sequence[Manifest]) -> Iterator[str]:
    built = {(obj["kind"], name_of(obj)) for obj in objects}
    for origin in origins:
        if missing := [f"{kind} {name}" for _, kind, name in origin.inventory if (kind, name) not in built]:
            yield f"{title(origin.obj)} also has {join_names(missing, 8)}: not in the draft, so it stays as it is"


def images_by_tag(objects: Sequence[Manifest], pods: Sequence[Manifest]) -> Mapping[str, str]:
    """The images that have no digest, each with the digest that pods run; empty if they do not agree on one."""
    running: dict[str, set[str]] = {}
    for pod in pods:
        containers = (*(at(pod, "spec", "containers") or ()), *(at(pod, "spec", "initContainers") or ()))
        images = {container["name"]: container.get("image") for container in containers}
        lists = (at(pod, "status", name) or () for name in ("containerStatuses", "initContainerStatuses"))
        for status in chain.from_iterable(lists):
            if "@" in status.get("imageID", ""):
                running.setdefault(images.get(status["name"]) or "", set()).add(status["imageID"].rpartition("@")[2])
    tagged = sorted({image for obj in objects for image in images_of(obj) if "@" not in image})
    return {image: min(digests) if len(digests := running.get(image, set())) == 1 else "" for image in tagged}


def restart_warning(images: Mapping[str, str]) -> str:
    """Warn that the next release will restart the pods of these images, which ``images_by_tag`` has found."""
    pinned = (f"{image}@{digest}" if digest else image for image, digest in images.items())
    return (
        f"the next release pins the digest of {join_names(pinned, 8)}, which replaces the pods that have only the tag"
    )
