"""Builds the plan of a promotion from rendered charts, and rejects objects that a stack may not deploy."""

import hashlib
import hmac
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import replace
from typing import Any, Final

from lockflight.api import reasons
from lockflight.api.common import Tier, parse_duration
from lockflight.api.release import Release
from lockflight.api.schema import map_at
from lockflight.policy.common.digests import canonical_digest
from lockflight.policy.plans.add_ons import (
    further_resources,
    namespace_problem,
    rbac_problem,
    wildcard_problem,
    wildcard_roles,
)
from lockflight.policy.plans.canaries import planned_canaries, unfollowed_canaries
from lockflight.policy.plans.cluster_scoped import NAMESPACES, ClusterScope, belongs_to_lockflight, cluster_scoped
from lockflight.policy.plans.images import images_of, other_images
from lockflight.policy.plans.model import Plan, PlannedComponent, PlannedStep, PlanProblem
from lockflight.policy.plans.same_text import without_times
from lockflight.policy.plans.values.stand_ins import (
    NO_STAND_INS,
    FirstChoice,
    StandIns,
    exposed_secrets_digest,
    mask_stand_ins,
    scalars,
)

NOTHING_CLUSTER_SCOPED: Final = ClusterScope()
_HELM_RECORD: Final = "sh.helm.release."
_HELM_TYPE: Final = "helm.sh/release.v1"


def component_plan(  # noqa: PLR0913
    *,
    name: str,
    helm_release: str,
    chart_digest: str,
    values: Mapping[str, Any],
    values_from: Sequence[str],
    objects: Sequence[Mapping[str, Any]],
    namespace: str,
    reversible: bool,
    unstable: bool,
    names: Sequence[str] = (),
    cluster: ClusterScope = NOTHING_CLUSTER_SCOPED,
    stand_ins: StandIns = NO_STAND_INS,
    first: FirstChoice | None = None,
    key: bytes = b"",
) -> PlannedComponent | PlanProblem:
    """Return the plan of one component. ``values`` contain no secrets; ``objects`` are the rendered chart.

    If the chart renders differently each time (``unstable``), ``names`` are the objects that it always renders. It was
    rendered with placeholders (``stand_ins``) for secret values. If one ends up outside of a Secret, the plan contains
    a digest of the real value, keyed with ``key``. If some are variants, the digest is of their ``first`` choice.
    """
    checks = (
        _not_allowed_in_cluster(objects, name, cluster),
        namespace_problem(objects, namespace, name, cluster),
        wildcard_problem(objects, name, cluster),
        rbac_problem(objects, namespace, name, cluster.operator),
        _helm_record_problem(objects, name),
    )
    if problems := [found for found in checks if found is not None]:
        return replace(problems[0], message=mask_stand_ins("; ".join(found.message for found in problems), stand_ins))
    judged = secret_used_by_gates(objects, stand_ins)
    if judged is not None:
        message = f"component {name} takes {judged} from a Secret, but gates check it: move that value to a ConfigMap"
        return PlanProblem(reasons.DEPENDS_ON_SECRET, message)
    try:
        values_digest = canonical_digest(values)
        public = [without_secret_data(obj) for obj in objects]
        first = first and first._replace(objects=[without_secret_data(obj) for obj in first.objects])
        leaked = exposed_secrets_digest(public, stand_ins, key, first)
        bound = first.objects if first else public
        # A chart that renders differently each time is bound by its chart, its values, and the names of its objects.
        stable = without_times([*bound, leaked] if leaked else bound)
        manifest = canonical_digest(["unstable", *names] if unstable else stable)
    except ValueError as error:
        return PlanProblem(reasons.NOT_CANONICAL, f"component {name}: {error}", final=True)
    return PlannedComponent(
        name=name,
        helm_release=helm_release,
        chart_digest=chart_digest,
        values_digest=values_digest,
        manifest_digest=manifest,
        images=tuple(sorted({image for obj in objects for image in images_of(obj)})),
        other_images=other_images(objects, stand_ins.within),
        values_from=tuple(values_from),
        reversible=reversible,
        unstable=unstable,
        further_resources=further_resources(objects, namespace, cluster),
        wildcard_roles=wildcard_roles(objects),
        canaries=planned_canaries(objects),
        unfollowed_canaries=unfollowed_canaries(objects),
    )


def build_plan(  # noqa: PLR0913
    *,
    stack: str,
    environment: str,
    tier: Tier,
    application: str,
    namespace: str,
    components: Sequence[PlannedComponent],
    rules: Mapping[str, Any],
    secrets: Sequence[Mapping[str, Any]],
    secrets_key: bytes,
    steps: Sequence[PlannedStep] = (),
    requires: Sequence[tuple[str, str]] = (),
    replaceable: Sequence[str] = (),
    deletable: Sequence[str] = (),
) -> Plan:
    """The plan of a target. ``rules`` are those that approvals rely on: changing them invalidates the approvals."""
    digest = canonical_digest(
        {
            "target": [stack, environment, tier.value, application, namespace],
            "rules": rules,
            "components": [
                {
                    "name": c.name,
                    "helmRelease": c.helm_release,
                    "chart": c.chart_digest,
                    "values": c.values_digest,
                    "manifest": c.manifest_digest,
                    "images": list(c.images),
                    "reversible": c.reversible,
                    **({"furtherResources": list(c.further_resources)} if c.further_resources else {}),
                    **({"wildcardRoles": list(c.wildcard_roles)} if c.wildcard_roles else {}),
                }
                for c in components
            ],
            **({"steps": [_step(step) for step in steps]} if steps else {}),
            **({"requires": [list(row) for row in requires]} if requires else {}),
            **({"replace": sorted(replaceable)} if replaceable else {}),
            **({"deleteData": sorted(deletable)} if deletable else {}),
        }
    )
    keyed = ""
    if secrets and secrets_key:
        contents = canonical_digest(list(secrets)).encode()
        keyed = "sha256:" + hmac.new(secrets_key, contents, hashlib.sha256).hexdigest()
    return Plan(
        namespace=namespace, components=tuple(components), digest=digest, secrets_digest=keyed, steps=tuple(steps)
    )


def _step(step: PlannedStep) -> dict[str, Any]:
    return {
        "name": step.name,
        "after": step.after,
        "role": step.role,
        "description": step.description,
        "timeout": int(step.timeout.total_seconds()),
        "reversible": step.reversible,
    }


def secret_used_by_gates(objects: Sequence[Mapping[str, Any]], stand_ins: StandIns) -> str | None:
    """What in ``objects`` comes from a Secret although gates check it, as text; None if nothing does."""
    if not stand_ins:
        return None
    for obj in objects:
        meta = obj.get("metadata") or {}
        identity = [
            obj.get("kind"),
            obj.get("apiVersion"),
            *(meta.get(k) for k in ("name", "generateName", "namespace")),
        ]
        if any(stand_ins.within(text) for text in identity):
            return f"kind, name or namespace of a {mask_stand_ins(str(obj.get('kind')), stand_ins)}"
        if any(stand_ins.within(image) for image in images_of(obj)):
            return f"an image of {obj['kind']} {meta.get('name')}"
        if obj.get("kind") == "Secret" and any(stand_ins.within(text) for text in _helm_fields(obj)):
            return f"type or a label of Secret {meta.get('name')}"
        if obj.get("kind") in _RIGHTS and any(stand_ins.within(text) for text in scalars(obj)):
            return f"a part of {obj['kind']} {meta.get('name')}"
    return None


_RIGHTS: Final = frozenset({"Role", "RoleBinding", "ClusterRole", "ClusterRoleBinding", "ServiceAccount"})


def _not_allowed_in_cluster(
    objects: Sequence[Mapping[str, Any]], component: str, cluster: ClusterScope
) -> PlanProblem | None:
    """All cluster-scoped objects that the environment does not allow; None if there are none."""
    cluster_objects = tuple(cluster_scoped(objects, cluster.kinds))
    not_allowed = [(resource, obj) for resource, obj in cluster_objects if resource not in cluster.allowed]
    if not_allowed:
        message = (
            f"component {component} contains {len(not_allowed)} cluster-scoped object(s), which a stack cannot deploy: "
            f"{_named(obj for _, obj in not_allowed)}. Disable them in the chart's values (such as rbac.create, "
            "crds.enabled), and have the platform team install those that the application needs."
        )
        resources = {resource for resource, _ in not_allowed}
        if can_be_allowed := sorted(resources - {NAMESPACES}):
            message += (
                " If the application is a cluster add-on, the platform team can allow them in the environment: "
                f"spec.target.clusterResources: [{', '.join(can_be_allowed)}]"
            )
        if NAMESPACES in resources:
            message += " Namespaces cannot be allowed"
        return PlanProblem(reasons.CLUSTER_SCOPED, message, final=True)
    reserved = _named(obj for _, obj in cluster_objects if belongs_to_lockflight(obj))
    if reserved:
        message = f"component {component} contains {reserved}: these names are reserved for Lockflight"
        return PlanProblem(reasons.CLUSTER_SCOPED, message, final=True)
    return None


def _named(objects: Iterable[Mapping[str, Any]]) -> str:
    return ", ".join(f"{obj['kind']} {(obj.get('metadata') or {}).get('name', '?')}" for obj in objects)


def _helm_record_problem(objects: Sequence[Mapping[str, Any]], component: str) -> PlanProblem | None:
    """Refuse Secrets that look like Helm's own records, with which a chart could fake its history."""
    records = _named(obj for obj in objects if obj.get("kind") == "Secret" and _helm_record(obj))
    if not records:
        return None
    message = (
        f"component {component} contains {records}, which Helm would read as a release record: remove it from the chart"
    )
    return PlanProblem(reasons.HELM_STORAGE_SECRET, message, final=True)


def _helm_record(secret: Mapping[str, Any]) -> bool:
    """Whether Helm would read this Secret as a release record. Helm finds them by label, not by name."""
    meta = secret.get("metadata") or {}
    if any(str(meta.get(key)).startswith(_HELM_RECORD) for key in ("name", "generateName")):
        return True
    return secret.get("type") == _HELM_TYPE or map_at(secret, "metadata", "labels").get("owner") == "helm"


def _helm_fields(secret: Mapping[str, Any]) -> Iterator[Any]:
    """The fields by which Helm recognizes its release records."""
    yield secret.get("type")
    yield from map_at(secret, "metadata", "labels")
    yield map_at(secret, "metadata", "labels").get("owner")


def without_secret_data(obj: Mapping[str, Any]) -> Mapping[str, Any]:
    """A Secret with empty values; any other object unchanged."""
    if obj.get("kind") != "Secret":
        return obj
    copy = dict(obj)
    for field in ("data", "stringData"):
        if isinstance(obj.get(field), Mapping):
            copy[field] = dict.fromkeys(obj[field], "")
    return copy


def external_steps(release: Release) -> tuple[PlannedStep, ...]:
    """The external steps of a release, with their positions."""
    return tuple(
        PlannedStep(
            name=step.name,
            after=after,
            role=step.external.role,
            description=step.external.description,
            timeout=parse_duration(step.external.timeout),
            reversible=step.reversible,
        )
        for after, step in release.spec.steps()
        if step.external is not None
    )
