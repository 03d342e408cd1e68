"""Finds who else may write to objects in a target namespace, and which of their fields a deployment removes.

A field that an autoscaler has written is expected, but one that a person has set by hand is drift.
"""

from collections.abc import Iterable, Sequence

from lockflight.api.common import GUARD_LABEL, TIER_LABEL, Manifest, Tier
from lockflight.api.environment import EnvironmentSpec
from lockflight.api.environment_rules import DriftMode
from lockflight.policy.common.pointers import IgnoredFields
from lockflight.policy.plans.model import Revision
from lockflight.policy.plans.writers import Writers, keys_of_others, removed_fields, rules_of
from lockflight.policy.rules.tightening import accepted_additions, drift_ignored_fields, drift_mode
from lockflight.policy.targets.access.guard import is_guarded, writer_lines
from lockflight.policy.targets.access.ladder import has_on_call
from lockflight.policy.targets.deployers.handover import revisions_in_effect
from lockflight.policy.targets.drift.facts import Path, is_temporary, ref_of
from lockflight.policy.targets.drift.field_managers import assign_to_helm, changed_by_others
from lockflight.workflow.plans.recorded import objects_of
from lockflight.workflow.runtime.deps import Deps


def writers_in(deps: Deps, namespace: str, spec: EnvironmentSpec | None, manifests: Iterable[Manifest]) -> Writers:
    """Return the expected writers of the namespace, without a request. ``spec`` is None if it is not known."""
    found, options = deps.store.namespace(namespace), deps.options
    labels, settings = (found.labels, found.settings) if found is not None else ({}, frozenset[str]())
    is_enforced = labels.get(TIER_LABEL) in options.guarded and labels.get(GUARD_LABEL) != "Audit"
    return Writers(
        is_guarded=is_guarded(settings) and is_enforced,
        is_controlled=spec is None or spec.tier.rank >= Tier.UAT.rank,
        checks_drift=spec is not None and drift_mode(spec) is not DriftMode.OFF,
        lines=(*writer_lines(settings), *options.writers),
        profile_lines=options.profile_writers,
        rules=rules_of(manifests),
        has_on_call=spec is not None and has_on_call(spec.access or ()),
    )


def ignored_in(spec: EnvironmentSpec | None) -> IgnoredFields:
    """The fields of ``spec.drift.ignore``."""
    return IgnoredFields(drift_ignored_fields(spec) if spec is not None else ())


async def read_roles(
    deps: Deps, namespace: str, revisions: Sequence[Revision], live: Iterable[Manifest]
) -> list[Manifest]:
    """Return the RBAC objects of all components, but only if others have written keys into ``live``.

    They tell whether the application's own pods may have written those keys. Raises PortError.
    """
    names = {each.helm_release for each in revisions} if any(map(keys_of_others, live)) else ()
    roles: list[Manifest] = []
    for revision in (each for name in names for each in revisions_in_effect(revisions, name) if each.promotion_uid):
        roles += (obj for obj in await objects_of(deps, namespace, revision) if rules_of([obj]))
    return roles


async def read_removed_fields(
    deps: Deps,
    namespace: str,
    spec: EnvironmentSpec | None,
    manifests: Iterable[Manifest],
    revisions: Sequence[Revision],
    *,
    with_changed: bool = False,
) -> list[tuple[Manifest, tuple[Path, ...]]]:
    """Return each live object of ``manifests`` with the fields that others added and a deployment removes.

    ``with_changed`` adds the manifest's own fields that others have changed, because the next revision may not have
    them. Raises PortError.
    """
    objects = {ref_of(obj, namespace): obj for obj in manifests if not is_temporary(obj)}
    live = (await deps.target.live(namespace, tuple(objects), pods=False)).objects if objects else {}
    ignored, additions = ignored_in(spec), accepted_additions(spec, deps.options.additions)
    roles = await read_roles(deps, namespace, revisions, live.values())
    writers = writers_in(deps, namespace, spec, (*objects.values(), *roles))

    def fields(desired: Manifest, current: Manifest) -> tuple[Path, ...]:
        changed = (path for path in changed_by_others(desired, current) if with_changed and not ignored.covers(path))
        return tuple(dict.fromkeys((*removed_fields(desired, current, ignored, additions, writers), *changed)))

    found = ((obj, fields(objects[ref], obj)) for ref, obj in live.items())
    # What nobody else owns, such as an addition by admission, cannot be taken away.
    owned = ((obj, tuple(path for path in paths if assign_to_helm(obj, [path]))) for obj, paths in found)
    return [(obj, paths) for obj, paths in owned if paths]
