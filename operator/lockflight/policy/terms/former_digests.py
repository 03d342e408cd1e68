"""Digests as version 1 computed them, so that decisions from before an upgrade can still be checked.

A stored digest is kept for as long as its own computation gives it for today's inputs. See ADR 0189.

This module repeats some of today's code on purpose: its results must never change.

A digest is not kept if the plan has something that the earlier version did not cover, or if a correction changes what
is applied. Version 1 rendered charts with the values from Secrets, so checking it does that, too.
"""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from typing import Any, Final

from lockflight.api import legacy
from lockflight.api.changerequest import ChangePhase, ChangePlan, ChangeRequest
from lockflight.api.promotion import Promotion
from lockflight.api.release import Release
from lockflight.policy.terms.digests import canonical_digest, change_digest, release_content
from lockflight.policy.terms.plan import DIGEST_VERSION, Plan, PlannedComponent

VERSION_1: Final = 1

Objects = Sequence[Mapping[str, Any]]

_RULES: Final = frozenset({"promotesFrom", "require", "soak", "entry", "changeControl", "exit", "data", "drift"})
_CONTAINERS: Final = ("containers", "initContainers", "ephemeralContainers")
_MAX_QUOTED: Final = 100


# Which digests to keep


@dataclass(frozen=True, slots=True)
class StoredDigest:
    """A plan digest that an earlier version of Lockflight stored, and on which something relies."""

    digest: str
    is_version_1: bool = False
    """False if the version is not known."""

    def needs_check(self, current: str) -> bool:
        """Whether to compare it with the digest of version 1, given today's."""
        return self.is_version_1 or self.digest != current


def stored_in_change(change: ChangeRequest, environment: str) -> StoredDigest | None:
    """The digest to keep for the change's plan of an environment; None if there is none."""
    status, generation = change.status, change.metadata.generation
    plan = next((plan for plan in status.plans if plan.environment == environment), None)
    if plan is None or status.observed_generation != generation:
        return None
    if plan.former_digest is not None:
        return StoredDigest(plan.former_digest)
    if plan.digest_version is not None:
        return StoredDigest(plan.digest, is_version_1=True) if plan.digest_version == VERSION_1 else None
    is_approved = status.phase in (ChangePhase.SCHEDULED, ChangePhase.IMPLEMENT)
    if not (is_approved or status.used_by or any(entry.generation == generation for entry in status.approvals)):
        return None
    # Both versions can give the same digest, but only the first approved a change without this statement.
    return StoredDigest(plan.digest, is_version_1=is_approved and not change.spec.states_security_impact)


def stored_for_promotion(promotion: Promotion, change: ChangeRequest | None) -> StoredDigest | None:
    """The digest to keep for a promotion: its own once it has begun, before that the one of its change."""
    plan = promotion.status.plan
    if promotion.status.execution is None or plan is None:
        return stored_in_change(change, promotion.spec.environment_ref.name) if change is not None else None
    if plan.digest_version not in (None, VERSION_1):
        return None
    return StoredDigest(plan.digest, is_version_1=plan.digest_version == VERSION_1)


def with_version(change: ChangeRequest, plan: ChangePlan, version: int = DIGEST_VERSION) -> ChangePlan:
    """The new ``plan`` of the change with the version of its digest, and the stored digest that could not be kept."""
    stored = stored_in_change(change, plan.environment)
    former = stored.digest if stored is not None and stored.digest != plan.digest else None
    return plan.with_fields(digest_version=version, former_digest=former)


def digest_before_upgrade(plans: Sequence[ChangePlan]) -> str | None:
    """The digest that a change had before an upgrade; None if it still has that."""
    if not any(plan.former_digest for plan in plans):
        return None
    return change_digest([ChangePlan(environment=p.environment, digest=p.former_digest or p.digest) for p in plans])


def lacks_security_impact(change: ChangeRequest) -> bool:
    """Whether the change has to add this statement for production. Adding it would void approvals of version 1."""
    is_exempt = any(plan.digest_version == VERSION_1 for plan in change.status.plans)
    return not (change.spec.states_security_impact or is_exempt)


# Version 1


def rules(current: Mapping[str, Any]) -> Mapping[str, Any] | None:
    """An environment's rules as they were in digests; None if one of them did not exist, so that nobody approved it."""
    return legacy.former("Environment.spec", dict(current)) if current.keys() <= _RULES else None


def rule_spec(kind: str, spec: Mapping[str, Any]) -> dict[str, Any]:
    """The spec of a rule object as it was in digests."""
    former: dict[str, Any] = legacy.former(f"{kind}.spec", dict(spec))
    return former


def release_digest(release: Release, chart_digests: Mapping[str, str]) -> str:
    """The digest of a release. Raises like today's function."""
    content = release_content(release, chart_digests)
    if "data" in content:
        path = "Release.spec.components[].data[].class"
        content["data"] = sorted([*names, legacy.former(path, class_)] for *names, class_ in content["data"])
    return canonical_digest(content)


def component(planned: PlannedComponent, install: tuple[Objects, Objects], upgrade: Objects) -> PlannedComponent | None:
    """A component as it was planned; None if that left out something that would be applied.

    ``install`` are two renderings for an installation, with the values from Secrets and with images as the chart names
    them. ``upgrade`` is one for an upgrade, which version 1 did not render.
    """
    objects, unstable = install[0], install[0] != install[1]
    if planned.further_resources or planned.wildcard_roles:
        return None
    if len(upgrade) != len(objects) if unstable else upgrade != objects:
        return None
    return replace(
        planned,
        manifest_digest=canonical_digest("unstable" if unstable else [_without_secret_data(obj) for obj in objects]),
        images=tuple(sorted({image for obj in objects for image in _images(obj)})),
    )


def plan_digest(
    plan: Plan,
    components: Iterable[PlannedComponent],
    *,
    target: Sequence[str],
    former_rules: Mapping[str, Any],
    requires: Sequence[tuple[str, str]],
) -> str:
    """The digest of a deployment. ``target`` is stack, environment, tier, application, and namespace."""
    steps = [
        {
            "name": step.name,
            "after": step.after,
            "role": step.role,
            "description": step.description,
            "timeout": int(step.timeout.total_seconds()),
            "reversible": step.reversible,
        }
        for step in plan.steps
    ]
    return canonical_digest(
        {
            "target": list(target),
            "rules": former_rules,
            "components": [
                {
                    "name": each.name,
                    "helmRelease": each.helm_release,
                    "chart": each.chart_digest,
                    "values": each.values_digest,
                    "manifest": each.manifest_digest,
                    "images": list(each.images),
                    "reversible": each.reversible,
                }
                for each in components
            ],
            **({"steps": steps} if steps else {}),
            **({"requires": [list(requirement) for requirement in requires]} if requires else {}),
        }
    )


def removal_digest(plan: Plan, *, target: Sequence[str], former_rules: Mapping[str, Any]) -> str:
    """The digest of a removal."""
    removes = [
        [each.helm_release, each.release_digest, each.plan] if each.plan else [each.helm_release, each.revision]
        for each in plan.removes
    ]
    return canonical_digest({"action": "Remove", "target": list(target), "rules": former_rules, "removes": removes})


def drift_description(kind: str, path: Sequence[str | int], before: Any, now: Any, absent: object) -> str:
    """What happened to a field, in the words that were part of the digest of drift."""
    if now is absent or before is absent:
        return "is missing" if now is absent else "was added"
    is_quoted = path[-1] == "image" or all(isinstance(value, bool | int | float) for value in (before, now))
    if kind == "Secret" or path[0] in ("data", "binaryData", "stringData") or not is_quoted:
        return "was changed"
    return f"is {_quoted(now)}, promoted was {_quoted(before)}"


def _quoted(value: Any) -> str:
    text = str(value).lower() if isinstance(value, bool) else str(value)
    return text if len(text) <= _MAX_QUOTED else f"{text[: _MAX_QUOTED - 1]}…"


def _without_secret_data(obj: Mapping[str, Any]) -> Mapping[str, Any]:
    if obj.get("kind") != "Secret":
        return obj
    fields = (field for field in ("data", "stringData") if isinstance(obj.get(field), Mapping))
    return {**obj, **{field: dict.fromkeys(obj[field], "") for field in fields}}


def _images(value: Any) -> Iterator[str]:
    if isinstance(value, list):
        for member in value:
            yield from _images(member)
    elif isinstance(value, Mapping):
        for key, member in value.items():
            is_list = isinstance(member, list) and key in (*_CONTAINERS, "volumes")
            for item in member if is_list else ():
                image = item.get("image") if isinstance(item, Mapping) else None
                if key == "volumes":
                    image = image.get("reference") if isinstance(image, Mapping) else None
                if isinstance(image, str):
                    yield image
            yield from _images(member)
