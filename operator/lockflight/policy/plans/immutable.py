"""Selects the objects of a plan that may change an immutable field, and decides which of them may be replaced.

An example is a Deployment with a new selector. Only these candidates get a dry run on the API server. An object that it
refuses has to be deleted and created again, which the Release must allow in ``spec.replace``.
"""

from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import Any, Final

from lockflight.api.common import Manifest, shown
from lockflight.api.release import Release
from lockflight.api.replacing import (
    MAX_FIELD_LENGTH,
    MAX_FIELDS,
    ImmutableChange,
    ReplacementPolicy,
)
from lockflight.api.schema import at, list_at
from lockflight.policy.history.running_revisions import revisions_since_complete, running_revisions
from lockflight.policy.plans.approved_objects import ApprovedObjects, Objects, identity_of
from lockflight.policy.plans.model import Revision, short_digest
from lockflight.policy.plans.values.stand_ins import CHECKSUM
from lockflight.policy.promotions.pruning import by_identity, identity
from lockflight.policy.promotions.status_text import join_names
from lockflight.policy.releases.versions import version_order

_RBAC: Final = "rbac.authorization.k8s.io"
_SELECTOR: Final = ("spec.selector",)
_IMMUTABLE: Final[Mapping[tuple[str, str], tuple[str, ...]]] = {
    ("", "ConfigMap"): (),
    ("", "Secret"): ("type",),
    ("", "ServiceAccount"): (),
    ("admissionregistration.k8s.io", "MutatingWebhookConfiguration"): (),
    ("admissionregistration.k8s.io", "ValidatingWebhookConfiguration"): (),
    ("apiextensions.k8s.io", "CustomResourceDefinition"): ("spec.scope", "spec.names.kind"),
    ("apps", "DaemonSet"): _SELECTOR,
    ("apps", "Deployment"): _SELECTOR,
    ("apps", "ReplicaSet"): _SELECTOR,
    ("apps", "StatefulSet"): (*_SELECTOR, "spec.serviceName", "spec.podManagementPolicy", "spec.volumeClaimTemplates"),
    ("autoscaling", "HorizontalPodAutoscaler"): (),
    ("batch", "CronJob"): (),
    ("networking.k8s.io", "Ingress"): (),
    ("networking.k8s.io", "NetworkPolicy"): (),
    ("policy", "PodDisruptionBudget"): (),
    (_RBAC, "ClusterRole"): (),
    (_RBAC, "ClusterRoleBinding"): ("roleRef",),
    (_RBAC, "Role"): (),
    (_RBAC, "RoleBinding"): ("roleRef",),
}
"""For the kinds that ordinary releases change: the only fields that can be immutable. In others, any can."""
_ASSIGNED: Final[Mapping[str, tuple[str, ...]]] = {"PersistentVolumeClaim": ("volumeName", "storageClassName")}
"""Fields of a spec that charts look up, so that a plan lacks them although they stay."""
_NO_CONTENT: Final = frozenset({"apiVersion", "kind", "metadata", "status"})
_ABSENT = sentinel("_ABSENT")
_REPLACEABLE: Final = (ReplacementPolicy.ALLOWED, ReplacementPolicy.NOT_ALLOWED)


@dataclass(frozen=True, slots=True)
class Candidate:
    """An object as it would be applied, and its changed fields that may be immutable."""

    obj: Manifest
    fields: tuple[str, ...]


def kind_and_name(obj: Manifest) -> str:
    """The object as ``spec.replace`` names it."""
    _, kind, name = identity_of(obj)
    return f"{kind}/{name}"


def revisions_in_place(revisions: Iterable[Revision], helm_release: str) -> tuple[Revision, ...]:
    """The revisions whose objects may be live: the one that runs, and the last one that failed since."""
    history = revisions_since_complete(revisions, helm_release)
    ended = [each for each in history if not each.status.pending]
    return tuple(dict.fromkeys((*running_revisions(history), *ended[-1:])))


def expected_objects(
    objects: Objects, plan: ApprovedObjects, running: Objects, target: str, *, checksums: bool = True
) -> Iterator[Manifest]:
    """The rendered ``objects`` as Helm would apply them, without hooks.

    What a rendering cannot know is taken from the ``running`` objects, because charts keep it with ``lookup``: values
    that are random in the ``plan``, assigned ones and, without ``checksums``, annotations that depend on secret values.
    """
    first, second, before = (by_identity(each, target) for each in (plan.planned, plan.planned_again, running))
    for key, obj in by_identity(objects, target).items():
        if key in before:
            settled = _settled(obj, first.get(key), second.get(key), before[key], checksums=checksums)
            yield _with_assigned(settled, before[key])
        else:
            yield obj


def candidates(expected: Iterable[Manifest], recorded: Sequence[Objects], target: str) -> tuple[Candidate, ...]:
    """The objects that differ from one of the ``recorded`` revisions in fields that may be immutable."""
    revisions = [by_identity(objects, target) for objects in recorded]
    found = []
    for obj in expected:
        key = identity(obj, target)
        earlier = [revision[key] for revision in revisions if key in revision]
        fields = dict.fromkeys(field for before in earlier for field in _changed_fields(before, obj))
        if fields:
            found.append(Candidate(obj, tuple(fields)))
    return tuple(found)


def allowed_replacements(
    release: Release, revisions: Sequence[Revision], by_digest: Mapping[str, Release]
) -> frozenset[str]:
    """Return the objects that may be replaced: those in the release's ``spec.replace``, and in that of later ones.

    A rollback has to replace again what the releases since then have replaced.
    """
    digest, allowed = short_digest(release.status.digest or ""), set(release.spec.replace or ())
    own = {
        r.helm_release: r.revision for r in sorted(revisions, key=lambda r: r.revision) if r.release_digest == digest
    }
    for revision in revisions:
        other = by_digest.get(revision.release_digest)
        if other is None or not other.spec.replace:
            continue
        if revision.helm_release in release.spec.helm_releases():
            is_later = revision.revision > own.get(revision.helm_release, revision.revision)
        else:
            # The history of a component that was added or renamed since has no revision to compare with.
            is_later = version_order(other.spec.version) > version_order(release.spec.version)
        if is_later:
            allowed.update(other.spec.replace)
    return frozenset(allowed)


def immutable_change(
    candidate: Candidate, refused: Sequence[str], allowed: Collection[str], *, is_data: bool
) -> ImmutableChange:
    """The result for an object whose update the API server refuses because of the ``refused`` fields."""
    name = kind_and_name(candidate.obj)
    # For some kinds, the API server only names the spec, or the status that it would no longer fit.
    precise = [f for f in refused if f not in ("", "spec") and not f.startswith("status.")] or candidate.fields
    replacement = ReplacementPolicy.ALLOWED if name in allowed else ReplacementPolicy.NOT_ALLOWED
    return ImmutableChange(
        object=name,
        fields=shown((field[:MAX_FIELD_LENGTH] for field in precise), MAX_FIELDS),
        replacement=ReplacementPolicy.NEVER if is_data else replacement,
    )


def describe_obstacle(changes: Sequence[ImmutableChange]) -> str | None:
    """Why the release cannot be deployed, and what to do; None if all of these objects may be replaced."""
    never = [change for change in changes if change.replacement is ReplacementPolicy.NEVER]
    unnamed = [change for change in changes if change.replacement is ReplacementPolicy.NOT_ALLOWED]
    parts = []
    if never:
        parts.append(
            f"the release changes immutable fields of {join_names(map(str, never), 5)}, which is never replaced, "
            "because its data would be lost: create a release that keeps these fields as they are in the cluster, "
            "where a rollback may have left a later value"
        )
    if unnamed:
        options = replace_options(changes)
        parts.append(
            f"the release changes immutable fields of {join_names(map(str, unnamed), 5)}: create a release that keeps "
            f"them, or one that may delete and create the objects again, with the options {options}"
        )
    return "; ".join(parts) or None


def replace_options(changes: Sequence[ImmutableChange]) -> str:
    """The options with which a release may replace all of these objects that can be."""
    return " ".join(f"--replace {change.object}" for change in changes if change.replacement in _REPLACEABLE)


def describe_outcomes(changes: Sequence[ImmutableChange]) -> Iterator[str]:
    """What happens to the objects that are no obstacle."""
    for replacement, verb in ((ReplacementPolicy.ALLOWED, "replaces"), (ReplacementPolicy.KEPT, "keeps fields of")):
        if names := [str(change) for change in changes if change.replacement is replacement]:
            yield f"{verb} {join_names(names, 5)}"


def _settled(value: Any, first: Any, second: Any, running: Any, *, checksums: bool) -> Any:
    """The value, with what is running wherever two renderings of it differ."""
    if running is None or (first == second and checksums):
        return value
    if isinstance(value, Mapping):
        return {
            key: _member(running, key) or member
            if not checksums and str(key).startswith(CHECKSUM)
            else _settled(member, *(_member(each, key) for each in (first, second, running)), checksums=checksums)
            for key, member in value.items()
        }
    if isinstance(value, list):
        return [
            _settled(member, *(_member(each, index) for each in (first, second, running)), checksums=checksums)
            for index, member in enumerate(value)
        ]
    return value if first == second else running


def _member(value: Any, key: str | int) -> Any:
    if isinstance(value, list):
        return value[key] if isinstance(key, int) and key < len(value) else None
    return value.get(key) if isinstance(value, Mapping) else None


def _with_assigned(obj: Manifest, running: Manifest) -> Manifest:
    kept = {
        field: value
        for field in _ASSIGNED.get(str(obj.get("kind")), ())
        if (value := _value(running, f"spec.{field}")) is not _ABSENT and _value(obj, f"spec.{field}") in (_ABSENT, "")
    }
    return {**obj, "spec": {**(obj.get("spec") or {}), **kept}} if kept else obj


def _changed_fields(before: Manifest, after: Manifest) -> Iterator[str]:
    group, kind, _ = identity_of(after)
    paths: Iterable[str] | None = _IMMUTABLE.get((group, kind))
    if paths is None or before.get("immutable") is True:
        specs = [spec for obj in (before, after) if isinstance(spec := obj.get("spec"), Mapping)]
        top = {*before, *after} - _NO_CONTENT - ({"spec"} if specs else set())
        paths = sorted({*top, *(f"spec.{key}" for spec in specs for key in spec)})
    yield from (path for path in paths if _value(before, path) != _value(after, path))
    if kind == "CustomResourceDefinition" and _version_names(before) - _version_names(after):
        # Objects may be stored in the version that goes.
        yield "spec.versions"


def _version_names(definition: Manifest) -> set[str]:
    return {str(at(each, "name")) for each in list_at(definition, "spec", "versions")}


def _value(obj: Manifest, path: str) -> object:
    value = at(obj, *path.split("."))
    return _ABSENT if value is None else value
