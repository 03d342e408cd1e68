"""Finds what must not be released as a manifest, and leaves out what belongs to the cluster.

Objects in another namespace are refused, because moving them would miss references to it. Secrets with data are
refused, because whoever can pull the chart can read all overlays.
"""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from typing import Any, Final

from lockflight.api.common import abridged
from lockflight.builders.manifests.chart import document_of, stored_size
from lockflight.builders.manifests.sources import MAX_BYTES, SourceObject
from lockflight.memory import MIB
from lockflight.operations.common.errors import CliError
from lockflight.policy.plans.cluster_scoped import group_of
from lockflight.policy.plans.hooks import ARGO_HOOK, as_helm_hook
from lockflight.policy.plans.manifests import MOST_OBJECTS
from lockflight.policy.promotions.status_text import join_names

_MAX_STORED: Final = MIB * 9 // 10
"""Helm's record is a Secret, and needs some of its 1 MiB for itself."""
_MAX_OBJECT_BYTES: Final = 3 * MIB
"""The limit of a request to the API server."""
_MAX_PROBLEMS: Final = 5
_HELM_HOOK: Final = "helm.sh/hook"
_HELM_EVENTS: Final = frozenset(
    {"test", "test-success"}
    | {f"{when}-{action}" for when in ("pre", "post") for action in ("install", "upgrade", "rollback", "delete")}
)
_ARGO_WAVE: Final = "argocd.argoproj.io/sync-wave"
_SET_BY_SERVER: Final = ("uid", "resourceVersion", "generation", "creationTimestamp", "managedFields", "selfLink")
_LAST_APPLIED: Final = "kubectl.kubernetes.io/last-applied-configuration"


@dataclass(frozen=True, slots=True)
class Target:
    """Where an environment deploys the application."""

    environment: str
    namespace: str
    further_namespaces: frozenset[str] = frozenset()


def releasable(objects: Sequence[SourceObject], targets: Sequence[Target]) -> list[Mapping[str, Any]]:
    """The objects as they are released. Raises CliError with what is wrong with them, at all or in ``targets``."""
    objects = [replace(obj, content=as_helm_hook(obj.content)) for obj in objects]
    problems = [(obj, problem) for obj in objects for problem in _problems_of(obj)]
    problems += [problem for target in targets for problem in _other_namespaces(objects, target)]
    problems += _duplicates(objects, {target.namespace for target in targets})
    if problems:
        lines = [f"{obj.location()}: {obj.title} {problem}" for obj, problem in problems]
        raise CliError(abridged(lines, _MAX_PROBLEMS, "\n"))
    released = [_without_server_fields(obj) for obj in objects if not _is_namespace(obj)]
    if problem := _size_problem(released):
        msg = f"{join_names((str(obj.path) for obj in objects), limit=3)}: {problem}"
        raise CliError(msg)
    return released


def remarks(objects: Sequence[SourceObject]) -> Iterator[str]:
    """Yield a warning for each thing in the manifests that has no effect, although its author may expect one."""
    for obj in filter(_is_namespace, objects):
        settings = sorted({*(obj.metadata.get("labels") or ()), *obj.annotations})
        lost = f"; ask the platform team to set what you need of {', '.join(settings)}" if settings else ""
        yield f"{obj.path}: {obj.title} is left out, because namespaces belong to the stack{lost}"
    others = (obj for obj in objects if ARGO_HOOK not in obj.annotations)
    if waved := next((obj for obj in others if _ARGO_WAVE in obj.annotations), None):
        yield f"{waved.path}: {_ARGO_WAVE} has no effect with Helm or Flux: to deploy in steps, use several components"


def _problems_of(obj: SourceObject) -> Iterator[str]:
    content, annotations = obj.content, obj.annotations
    if _is_core(obj, "Secret") and (content.get("data") or content.get("stringData")):
        yield (
            "has data, which everybody who can pull the release could read: remove it, and use an ExternalSecret, a "
            "SealedSecret, or a Secret that already exists in the target namespace"
        )
    if group_of(content) == "kustomize.config.k8s.io":
        yield "is input for Kustomize: call the file kustomization.yaml, and name its folder"
    elif not (obj.metadata.get("name") or (obj.metadata.get("generateName") and _HELM_HOOK in annotations)):
        yield "has no metadata.name: give it one"
    if _HELM_HOOK in annotations:
        if unknown := {event.strip().lower() for event in str(annotations[_HELM_HOOK]).split(",")} - _HELM_EVENTS:
            yield f"has the unknown {_HELM_HOOK} {min(unknown)!r}, so Helm would skip it: remove the annotation"
    elif ARGO_HOOK in annotations:
        advice = f"remove it, or add a {_HELM_HOOK}"
        yield f"is a {annotations[ARGO_HOOK]} hook of Argo CD, but would be applied like any other object: {advice}"
    try:
        if len(document_of(content)) > _MAX_OBJECT_BYTES:
            yield f"is larger than the {_MAX_OBJECT_BYTES // MIB} MiB that the API server accepts: split it"
    except ValueError:
        yield "has a number or a character that JSON cannot represent: remove it"


def _other_namespaces(objects: Sequence[SourceObject], target: Target) -> Iterator[tuple[SourceObject, str]]:
    """Yield one object for each foreign namespace. None is moved, as RoleBindings and host names would not follow."""
    seen = {None, "", target.namespace, *target.further_namespaces}
    for obj in sorted(objects, key=_is_namespace):
        namespace = obj.metadata.get("name" if _is_namespace(obj) else "namespace")
        if namespace not in seen:
            seen.add(namespace)
            yield (
                obj,
                (
                    f"is for namespace {namespace}, but environment {target.environment} deploys to "
                    f"{target.namespace}: write namespace: {target.namespace}, or name no namespace"
                ),
            )


def _duplicates(objects: Sequence[SourceObject], target_namespaces: set[str]) -> Iterator[tuple[SourceObject, str]]:
    first: dict[tuple[str, str, str], SourceObject] = {}
    for obj in objects:
        namespace = obj.metadata.get("namespace") or ""
        key = (group_of(obj.content), obj.title, "" if namespace in target_namespaces else namespace)
        if key in first and obj.metadata.get("name") and not _is_namespace(obj):
            yield obj, f"is also in {first[key].path}: remove one of them"
        first.setdefault(key, obj)


def _size_problem(objects: Sequence[Mapping[str, Any]]) -> str | None:
    if not objects:
        return "there are only namespaces, and deploying nothing would delete what runs"
    if len(objects) > MOST_OBJECTS or sum(len(document_of(obj)) for obj in objects) > MAX_BYTES:
        return f"there are more than {MOST_OBJECTS:,} objects or {MAX_BYTES // MIB} MiB: split them into components"
    if (size := stored_size(objects)) > _MAX_STORED:
        return (
            f"the objects take {size // 1024} KiB in the Secret in which Helm stores them, but the limit is "
            f"{_MAX_STORED // 1024} KiB: split them into components"
        )
    return None


def _without_server_fields(obj: SourceObject) -> Mapping[str, Any]:
    """Remove what ``kubectl get -o yaml`` adds, which the API server would refuse, or which repeats Secret data."""
    metadata = {key: value for key, value in obj.metadata.items() if key not in _SET_BY_SERVER}
    if _LAST_APPLIED in obj.annotations:
        metadata["annotations"] = {key: value for key, value in obj.annotations.items() if key != _LAST_APPLIED}
    content = {key: value for key, value in obj.content.items() if key != "status" or "uid" not in obj.metadata}
    return {**content, "metadata": metadata}


def _is_namespace(obj: SourceObject) -> bool:
    return _is_core(obj, "Namespace")


def _is_core(obj: SourceObject, kind: str) -> bool:
    return obj.content["kind"] == kind and group_of(obj.content) in ("", "core")
