"""Recomputes the plan digests that earlier versions of Lockflight stored, so that approvals survive an upgrade.

An approval names the digest of a plan. Today's formula gives another digest than the first one, "version 1", which
would void the approval. So a stored digest is kept while version 1 still gives it for today's inputs, unless the plan
has something that version 1 did not cover (ADR 0189). Today's code is repeated here on purpose: these results must
never change. Version 1 rendered charts with the values from Secrets, so checking it does that, too.

The last two functions reconstruct the environment's rules under which such an old plan was approved.
"""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import replace
from typing import Any, Final

from pydantic import ValidationError

from lockflight.api.auditrecord import AuditRecordSpec
from lockflight.api.environment import Environment, EnvironmentSpec
from lockflight.formats import spellings
from lockflight.policy.approvals.context import RULES_IN_CONTEXT
from lockflight.policy.audit.events import RuleEvent
from lockflight.policy.common.digests import canonical_digest
from lockflight.policy.plans.model import Plan, PlannedComponent
from lockflight.policy.rules.effective import merge_baseline

Objects = Sequence[Mapping[str, Any]]

_RULES: Final = frozenset({"promotesFrom", "require", "soak", "entry", "changeControl", "exit", "data", "drift"})
_CONTAINERS: Final = ("containers", "initContainers", "ephemeralContainers")


def rules(current: Mapping[str, Any]) -> Mapping[str, Any] | None:
    """Return an environment's rules in version 1's spelling; None if one is newer, so that nobody has approved it."""
    return spellings.former("Environment.spec", dict(current)) if current.keys() <= _RULES else None


def component(planned: PlannedComponent, install: tuple[Objects, Objects], upgrade: Objects) -> PlannedComponent | None:
    """Return the component as version 1 planned it; None if version 1 would miss something that gets applied.

    ``install`` has two renderings for an installation, with the values from Secrets and with images as the chart names
    them. If they differ, as with a random password, the chart is "unstable", and its objects are not hashed.
    ``upgrade`` is a rendering for an upgrade. Version 1 made none, so it has to match the installation.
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
    """Return version 1's digest of a deployment. ``target`` is stack, environment, tier, application, and namespace."""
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
    """Return version 1's digest of a plan that uninstalls Helm releases."""
    removes = [
        [each.helm_release, each.release_digest, each.plan] if each.plan else [each.helm_release, each.revision]
        for each in plan.removes
    ]
    return canonical_digest({"action": "Remove", "target": list(target), "rules": former_rules, "removes": removes})


def _without_secret_data(obj: Mapping[str, Any]) -> Mapping[str, Any]:
    if obj.get("kind") != "Secret":
        return obj
    fields = (field for field in ("data", "stringData") if isinstance(obj.get(field), Mapping))
    return {**obj, **{field: dict.fromkeys(obj[field], "") for field in fields}}


def _images(value: Any) -> Iterator[str]:
    """Yield the images of all containers and image volumes, at any depth of an object."""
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


# A plan's "context" is a digest of the rules that its approvers relied on. An old plan has none, so it gets a
# ``formerContext`` from the audit trail. While today's context equals that one, the change keeps its digest.


def rules_when_approved(
    environment: Environment, baseline: Environment | None, approval: AuditRecordSpec, edits: Iterable[AuditRecordSpec]
) -> EnvironmentSpec:
    """Return the environment's effective rules at the time of ``approval``, the audit record of an approval.

    ``edits`` are the audit records of edits to the environment and its baseline. Without one, today's spec is used.
    """
    earlier = {
        spec.subject.uid: recorded
        for spec in edits
        if (recorded := RuleEvent.of(spec).spec)
        and (spec.sequence < approval.sequence if spec.stack == approval.stack else spec.at <= approval.at)
    }

    def as_approved(rule: Environment) -> Environment:
        with suppress(KeyError, ValidationError):
            return rule.with_fields(spec=EnvironmentSpec.model_validate(earlier[rule.metadata.uid]))
        return rule

    return merge_baseline(as_approved(environment), baseline and as_approved(baseline), ()).spec


def with_added_rules(approved: EnvironmentSpec, current: EnvironmentSpec) -> EnvironmentSpec:
    """Return ``approved`` plus the context's rules that were unset then: no approver has relied on their absence."""
    lacking = (name for name, is_whole in RULES_IN_CONTEXT.items() if is_whole is True and not getattr(approved, name))
    added = {name: getattr(current, name) for name in lacking}
    if approved.target is None or approved.target.pause_between_clusters is None:
        added["target"] = current.target
    return approved.with_fields(**added)
