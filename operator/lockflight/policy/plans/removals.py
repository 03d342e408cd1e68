"""Finds the objects that a promotion and its rollback would delete, and whether data is lost with them.

An example is a PersistentVolumeClaim that the new chart no longer has. First the manifests are compared, which gives
the "suspects" that may hold data. The caller reads those from the cluster, and their live state decides.
"""

from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from functools import cached_property
from typing import Final

from lockflight.api.address import namespace_in
from lockflight.api.common import Manifest
from lockflight.api.promotion import Action
from lockflight.api.removals import MAX_DETAIL, MAX_NAME, Effect, Removal
from lockflight.api.schema import annotation, at
from lockflight.policy.plans.approved_objects import Objects, identity_of
from lockflight.policy.plans.data_objects import (
    KINDS_WITH_DATA,
    claim_templates,
    data_finalizers,
    deletes_claims,
    has_keys,
    is_custom,
    keys_of_others,
    may_be_stateful,
    object_name,
)
from lockflight.policy.plans.definitions import is_definition
from lockflight.policy.plans.difference import PlanDifference
from lockflight.policy.plans.hooks import hook_events, is_hook
from lockflight.policy.plans.model import Ref
from lockflight.policy.plans.values.generated import Generated, Keys, secrets_in, values_of
from lockflight.policy.promotions.status_text import join_names
from lockflight.policy.targets.drift.facts import is_test_hook, ref_of
from lockflight.policy.targets.drift.field_managers import autoscaled
from lockflight.policy.targets.drift.ownership import SPARED, has_keep_policy

_Identity = tuple[str, str]
"""API group, and the name in the form of ``object_name``."""

_AUTOSCALERS: Final = ("HorizontalPodAutoscaler", "ScaledObject")
_MAX_REPLICAS: Final = 100_000
_DELETE_POLICY: Final = "helm.sh/hook-delete-policy"
ANY_OBJECT: Final = "*"
"""Stands for the objects of a Helm release whose record cannot be read."""
_ASKS_TO_STAY: Final = "helm.sh/resource-policy: keep"
_BEFORE, _AFTER = "before-hook-creation", "hook-succeeded"


@dataclass(frozen=True, slots=True)
class InPlace:
    """The objects of a revision that may be live."""

    objects: Objects
    by_tool: bool = False
    """Argo CD or Flux applied them, which never delete a CRD."""
    is_leftover: bool = False
    """Whether the revision failed after the deployed one. Data that only it has stays, unless in ``deleteData``."""
    generated: Keys | None = field(default_factory=dict)
    """What its chart generates; None if that is not known."""


@dataclass(frozen=True, slots=True)
class ToApply:
    """The objects of a planned component, with its hooks."""

    objects: Objects
    is_upgrade: bool
    generated: Keys = field(default_factory=dict)


@dataclass(frozen=True, slots=True)
class LiveData:
    """What was read of the target."""

    objects: Mapping[Ref, Manifest]
    """Those of ``Transition.suspects`` that exist, and the StatefulSets that own one of ``claims``."""
    claims: Objects = ()
    """The metadata of all claims, if a custom resource is removed."""
    lost: Keys = field(default_factory=dict)
    """The generated values that a deployment replaces, or has no place for."""
    of_others: Collection[str] = ()
    """The names of the objects of other Helm releases, if it removes hooks. A hook does not say whose it is."""


@dataclass(frozen=True)
class Transition:
    """What runs in a target, and what is to run there."""

    target: str
    action: Action
    running: Sequence[InPlace]
    """For each Helm release, the deployed revision comes first."""
    planned: Sequence[ToApply]
    allowed: Collection[str]
    """The objects whose data may be deleted."""
    has_engine: bool = True
    """Whether the Helm engine applies it. Unlike the helm program, it can keep a hook, and volumes in a rollback."""
    stateless: Collection[str] = ()
    """The kinds of custom resources whose finalizers delete no data."""

    @cached_property
    def suspects(self) -> tuple[Manifest, ...]:
        """The objects that may lose data, which the caller has to read from the cluster to find out."""
        dropped = (obj for obj, _ in self._dropped if self._may_hold_data(obj))
        shrinking = (new for _, new in self._staying if deletes_claims(new, "whenScaled"))
        return (*dropped, *self._recreated_hooks, *shrinking, *self._dropped_hooks)

    @property
    def removes_hooks(self) -> bool:
        """Whether it is a removal of a release that has hooks."""
        return self.action is Action.REMOVE and bool(self._dropped_hooks)

    def hooks_to_delete(self, live: LiveData) -> list[Manifest]:
        """Return the hooks that a removal deletes, because Helm's uninstall leaves all of them."""
        judged = ((hook, self._of_dropped_hook(hook, live)) for hook in self._dropped_hooks)
        return [hook for hook, removal in judged if removal is not None and not staying_objects([removal])]

    @property
    def drops_custom_resources(self) -> bool:
        """Whether it removes an object that an operator may have made the owner of claims."""
        return any(map(is_custom, (*(obj for obj, _ in self._dropped), *self._dropped_hooks)))

    def removals(self, live: LiveData) -> tuple[Removal, ...]:
        """Return all that the promotion and its rollback would remove, the worst first."""
        found = [
            *(removal for obj, source in self._dropped for removal in self._of_dropped(obj, source, live)),
            *(removal for hook in self._dropped_hooks if (removal := self._of_dropped_hook(hook, live))),
            *(removal for hook in self._recreated_hooks if (removal := self._of_hook(hook, live))),
            *(removal for old, new in self._staying for removal in self._of_stateful_set(old, new, live)),
            *self._of_generated_keys(live),
            *(self._of_rollback() if self.action is Action.DEPLOY else ()),
        ]
        return worst_first((*found, *(_removal(name, Effect.ALLOWED) for name in self.allowed)))

    def _identity(self, obj: Manifest) -> _Identity:
        return identity_of(obj)[0], object_name(obj, self.target)

    @cached_property
    def _before(self) -> Mapping[_Identity, tuple[Manifest, InPlace]]:
        found: dict[_Identity, tuple[Manifest, InPlace]] = {}
        for source in self.running:
            for obj in source.objects:
                if not is_hook(obj):
                    found.setdefault(self._identity(obj), (obj, source))
        return found

    @cached_property
    def _after(self) -> Mapping[_Identity, Manifest]:
        """The planned objects of all components together, because one that moves between them is not deleted."""
        return {self._identity(obj): obj for part in self.planned for obj in part.objects if not is_hook(obj)}

    @cached_property
    def _dropped(self) -> Sequence[tuple[Manifest, InPlace]]:
        """The running objects that the plan lacks. With the Helm engine, one that becomes a hook stays."""
        hooks = (obj for part in self.planned for obj in part.objects if self.has_engine and is_lasting_hook(obj))
        staying = {*self._after, *map(self._identity, hooks)}
        return [each for identity, each in self._before.items() if identity not in staying]

    @cached_property
    def _dropped_hooks(self) -> Sequence[Manifest]:
        """The hooks that the plan lacks: all in a removal, and otherwise those that outlast their run."""
        others = {*self._before, *(self._identity(obj) for part in self.planned for obj in part.objects)}
        hooks: dict[_Identity, Manifest] = {}
        for obj in (obj for source in self.running for obj in source.objects if is_hook(obj)):
            lasts = is_lasting_hook(obj) and obj.get("kind") not in ("Job", "Pod")
            if at(obj, "metadata", "name") and (lasts or self.action is Action.REMOVE):
                hooks.setdefault(self._identity(obj), obj)
        return [hook for identity, hook in hooks.items() if identity not in others]

    @cached_property
    def _generated(self) -> Generated:
        return Generated.of(((source.objects, source.generated) for source in self.running), self.target)

    @cached_property
    def _staying(self) -> Sequence[tuple[Manifest, Manifest]]:
        """The StatefulSets with volumes that stay in the release: as they run, and as planned."""
        pairs = ((old, self._after.get(identity)) for identity, (old, _) in self._before.items())
        return [(old, new) for old, new in pairs if new is not None and claim_templates(old)]

    @cached_property
    def _recreated_hooks(self) -> Sequence[Manifest]:
        """The hooks that may hold data, and that Helm deletes when they run. It never does that to a CRD."""
        hooks = (obj for part in self.planned for obj in part.objects if hook_runs(obj, is_upgrade=part.is_upgrade))
        return [
            hook
            for hook in hooks
            if self.action is Action.DEPLOY
            and self._may_hold_data(hook)
            and not is_definition(hook)
            and _delete_policies(hook) & {_BEFORE, _AFTER}
        ]

    def _may_hold_data(self, obj: Manifest) -> bool:
        is_of_kind = obj.get("kind") in KINDS_WITH_DATA or may_be_stateful(obj, self.stateless)
        return bool(at(obj, "metadata", "name")) and (is_of_kind or has_keys(obj) or bool(claim_templates(obj)))

    def _live(self, obj: Manifest, live: LiveData) -> Manifest | None:
        return live.objects.get(ref_of(obj, self.target))

    def _keys_of_others(self, obj: Manifest, current: Manifest) -> list[str]:
        """The keys that neither ``obj`` nor any running revision has."""
        recorded = (each for source in self.running for each in source.objects if each.get("kind") == obj.get("kind"))
        same = [each for each in recorded if self._identity(each) == self._identity(obj)]
        return sorted(set.intersection(*(set(keys_of_others(each, current)) for each in (obj, *same))))

    def _data_in(self, obj: Manifest, current: Manifest, live: LiveData) -> str | None:
        """The data that goes with the object: empty for the object itself, None if there is none."""
        if obj.get("kind") in KINDS_WITH_DATA:
            return "all objects of this kind" if is_definition(obj) else ""
        if deletes_claims(current, "whenDeleted"):
            return "its volumes"
        if has_keys(obj) and (keys := self._keys_of_others(obj, current)):
            return f"keys that others wrote: {join_names(keys, 5)}"
        if is_custom(obj) and ref_of(obj, self.target).namespace == "" and (claims := claims_of(obj, live)):
            return f"its volumes: {join_names(claims, 5)}"
        if finalizers := data_finalizers(obj, current, self.stateless):
            return f"what its finalizer cleans up: {join_names(finalizers, 2)}"
        return None

    def _deletion(self, name: str, detail: str) -> Removal:
        if self.action is not Action.DEPLOY:
            return _removal(name, Effect.KEPT, detail)
        return _removal(name, Effect.DELETED if name in self.allowed else Effect.NOT_ALLOWED, detail)

    def _of_dropped(self, obj: Manifest, source: InPlace, live: LiveData) -> Iterator[Removal]:
        """Yield what happens to an object that the plan no longer has, and to its data.

        It stays if it asks for that, or if Lockflight keeps it. Otherwise it goes, but a deployment only deletes data
        that the release names in ``deleteData``.
        """
        name, current = object_name(obj, self.target), self._live(obj, live) if self._may_hold_data(obj) else obj
        # An object that is gone already has nothing to lose.
        if current is None:
            return
        data, is_named = self._data_in(obj, current, live), name in self.allowed
        # Generated values that move to another Secret, or of which it is not known, stay without closing the gate.
        is_spare_copy = False
        if data is None and (generated := self._generated.keys(name)):
            data, is_spare_copy = _describe_generated(generated), name not in live.lost
        asks_to_keep = (_asks_to_keep(obj), _asks_to_keep(current))
        # Helm reads the annotation from the live object in an upgrade, and from its record when it uninstalls.
        is_kept = all(asks_to_keep) if is_named else any(asks_to_keep) or (source.is_leftover and data is not None)
        if is_kept or (not is_named and (is_spare_copy or (source.by_tool and is_definition(obj)))):
            found = None if data is None else _removal(name, Effect.KEPT, data)
            # It holds no data, but approvers must not read that it is removed.
            if found is None and asks_to_keep[0 if self.action is Action.REMOVE else 1]:
                yield _removal(name, Effect.STAYS, _ASKS_TO_STAY)
        elif data is not None:
            found = self._deletion(name, data)
        else:
            # Others may still write to it, so approvers have to see whatever the release names.
            gone = _removal(name, Effect.DELETED if is_named else Effect.REMOVED)
            yield _removal(name, Effect.KEPT, "its volumes") if claim_templates(obj) else gone
            return
        if found is not None:
            yield found
            # Its volumes can only be kept by leaving the StatefulSet itself in place.
            if found.effect is Effect.KEPT and claim_templates(obj):
                yield _removal(name, Effect.STAYS, "deleting it would delete its volumes")

    def _of_dropped_hook(self, hook: Manifest, live: LiveData) -> Removal | None:
        name, current = object_name(hook, self.target), self._live(hook, live)
        is_created_now = self.action is Action.REMOVE and any(each.endswith("-delete") for each in hook_events(hook))
        if current is None and (not is_created_now or is_scratch(hook)):
            return None
        data = self._data_in(hook, current or hook, live)
        if data is None and (generated := self._generated.keys(name)):
            data = _describe_generated(generated)
        if data is not None:
            return _removal(name, Effect.STAYS if claim_templates(hook) else Effect.KEPT, data)
        if self.action is not Action.REMOVE:
            return _removal(name, Effect.STAYS, "a hook")
        if _asks_to_keep(hook) or _asks_to_keep(current or hook):
            return _removal(name, Effect.STAYS, _ASKS_TO_STAY)
        is_elsewhere = current is not None and at(current, "metadata", "namespace") != namespace_in(self.target)
        if is_elsewhere or ref_of(hook, self.target).namespace or is_among_objects(name, live.of_others):
            return _removal(name, Effect.STAYS, "a hook that others may use")
        return _removal(name, Effect.KEPT, "its volumes") if claim_templates(hook) else _removal(name, Effect.REMOVED)

    def _of_hook(self, hook: Manifest, live: LiveData) -> Removal | None:
        current = self._live(hook, live)
        # What a hook deletes once it has succeeded is only there because an earlier run failed.
        if current is None or is_scratch(current):
            return None
        name, data = object_name(hook, self.target), self._data_in(hook, current, live)
        can_be_kept = self.has_engine and hook.get("kind") in KINDS_WITH_DATA and name not in self.allowed
        if data is None or (can_be_kept and _asks_to_keep(hook)):
            return None
        return self._deletion(name, f"a hook that Helm deletes{data and f'; {data}'}")

    def _of_generated_keys(self, live: LiveData) -> Iterator[Removal]:
        """Yield what happens to the generated keys of the Secrets that stay in the release."""
        for name, secret in secrets_in((obj for part in self.planned for obj in part.objects), self.target).items():
            if name in live.lost:
                yield self._deletion(name, f"it replaces or drops {_describe_generated(live.lost[name])}")
            elif self.action is not Action.DEPLOY and (left := self._generated.keys(name) - values_of(secret).keys()):
                yield _removal(name, Effect.KEPT, _describe_generated(left))

    def _of_stateful_set(self, old: Manifest, new: Manifest, live: LiveData) -> Iterator[Removal]:
        name, current = object_name(new, self.target), self._live(new, live)
        if unused := [template for template in claim_templates(old) if template not in claim_templates(new)]:
            yield _removal(name, Effect.KEPT, f"the volumes of {join_names(unused, 5)}, which its pods no longer get")
        before, after = ([obj for obj, _ in self._before.values()], self._after.values())
        if current is not None and deletes_claims(new, "whenScaled"):
            has_foreign_autoscaler = autoscaled(current) and not _has_autoscaler(old, before)
            is_autoscaled = has_foreign_autoscaler or _has_autoscaler(new, after)
            if detail := _volumes_scaled_away(old, current, new, is_autoscaled=is_autoscaled):
                # Only the engine can make a rollback retain them.
                can_decide = self.has_engine or self.action is Action.DEPLOY
                yield self._deletion(name, detail) if can_decide else _removal(name, Effect.DELETED, detail)
        goes_back = self.action is Action.DEPLOY and deletes_claims(old, "whenScaled")
        if goes_back and (detail := _volumes_scaled_away(new, new, old, is_autoscaled=_has_autoscaler(old, before))):
            yield _removal(name, Effect.KEPT_BY_ROLLBACK if self.has_engine else Effect.DELETED_BY_ROLLBACK, detail)

    def _of_rollback(self) -> Iterator[Removal]:
        """Yield what a rollback would do to the objects that the release adds. CRDs always stay."""
        deployed = {identity for identity, (_, source) in self._before.items() if not source.is_leftover}
        generated = {name: keys for part in self.planned for name, keys in part.generated.items()}
        for identity, obj in self._after.items():
            keys = generated.get(identity[1], frozenset())
            if new := keys.difference(values_of(self._before[identity][0]) if keys and identity in deployed else ()):
                yield _removal(identity[1], Effect.KEPT_BY_ROLLBACK, _describe_generated(new))
            elif identity in deployed or is_definition(obj):
                continue
            elif obj.get("kind") in KINDS_WITH_DATA or claim_templates(obj):
                yield _removal(identity[1], Effect.KEPT_BY_ROLLBACK, "its volumes" if claim_templates(obj) else "")
            elif self.running and not _asks_to_keep(obj):
                detail = "unless it has a finalizer" if may_be_stateful(obj, self.stateless) else ""
                yield _removal(identity[1], Effect.REMOVED_BY_ROLLBACK, detail)


def worst_first(removals: Iterable[Removal]) -> tuple[Removal, ...]:
    """Return the removals without duplicates, with those that delete data first."""
    ordered = sorted(set(removals), key=lambda each: (list(Effect).index(each.effect), each.object, each.detail or ""))
    deleting = [each for each in ordered if each.deletes_data]
    deleted = {each.object for each in deleting}
    allowed = [each for each in ordered if each.effect is Effect.ALLOWED and each.object not in deleted]
    harmless = [each for each in ordered if not each.deletes_data and each.effect is not Effect.ALLOWED]
    return (*deleting, *allowed, *harmless)


def is_among_objects(name: str, names: Collection[str]) -> bool:
    """Whether Helm releases with the objects ``names`` may have this one."""
    return name in names or ANY_OBJECT in names


def staying_objects(removals: Iterable[Removal]) -> set[str]:
    """The names of the objects that are not deleted. Of a StatefulSet that is Kept, only the volumes may be left."""
    return {
        each.object
        for each in removals
        if each.effect is Effect.STAYS or (each.effect is Effect.KEPT and not each.object.startswith("StatefulSet/"))
    }


def with_staying(difference: PlanDifference, removals: Iterable[Removal]) -> PlanDifference:
    """The difference for people to read, in which nothing is called removed that stays."""
    staying = staying_objects(removals)
    objects = (
        replace(each, action="left behind")
        if each.action == "removed" and f"{each.kind}/{each.name}" in staying
        else each
        for each in difference.objects
    )
    return replace(difference, objects=tuple(objects))


def owning_stateful_sets(claims: Objects) -> tuple[Ref, ...]:
    """The StatefulSets with which claims would be deleted. A custom resource may own those in turn."""
    owners = (owner for claim in claims for owner in _owners(claim) if owner[:2] == ("apps", "StatefulSet"))
    return tuple(dict.fromkeys(Ref("apps/v1", "StatefulSet", name) for _, _, name in owners))


def claims_of(obj: Manifest, live: LiveData) -> list[str]:
    """The names of the claims that Kubernetes deletes with the object."""

    def owners(claim: Manifest) -> set[tuple[str, str, str]]:
        between = (live.objects.get(ref) for ref in owning_stateful_sets([claim]))
        return _owners(claim).union(*(_owners(each) for each in between if each is not None))

    return sorted(identity_of(claim)[2] for claim in live.claims if identity_of(obj) in owners(claim))


def _owners(obj: Manifest) -> set[tuple[str, str, str]]:
    references = at(obj, "metadata", "ownerReferences") or ()
    return {identity_of({**each, "metadata": {"name": each.get("name")}}) for each in references}


def _removal(name: str, effect: Effect, detail: str = "") -> Removal:
    return Removal(object=name[:MAX_NAME], effect=effect, detail=detail[:MAX_DETAIL] or None)


def _asks_to_keep(obj: Manifest) -> bool:
    return has_keep_policy(obj) and not annotation(obj, SPARED)


def _describe_generated(keys: Iterable[str]) -> str:
    return f"generated values: {join_names(sorted(keys), 5)}"


def is_scratch(obj: Manifest) -> bool:
    """Whether it is a hook that Helm deletes once it has succeeded."""
    return is_hook(obj) and _AFTER in _delete_policies(obj)


def is_lasting_hook(obj: Manifest) -> bool:
    """Whether it is a hook that stays in the cluster, so that pods can use it like any other object."""
    return is_hook(obj) and not is_test_hook(obj) and not is_scratch(obj)


def hook_runs(obj: Manifest, *, is_upgrade: bool) -> bool:
    """Whether an upgrade, or else an installation, runs the object as a hook."""
    action = "upgrade" if is_upgrade else "install"
    return not {f"pre-{action}", f"post-{action}"}.isdisjoint(hook_events(obj))


def _delete_policies(hook: Manifest) -> set[str]:
    return {word.strip().lower() for word in annotation(hook, _DELETE_POLICY).split(",")} - {""} or {_BEFORE}


def _has_autoscaler(workload: Manifest, objects: Iterable[Manifest]) -> bool:
    targets = (at(obj, "spec", "scaleTargetRef") or {} for obj in objects if obj.get("kind") in _AUTOSCALERS)
    return any((target.get("kind"), target.get("name")) == identity_of(workload)[1:] for target in targets)


def may_lose_pods(live: Manifest, planned: Manifest) -> bool:
    """Whether a StatefulSet may have pods that ``planned`` lacks. An earlier attempt may have begun to remove them."""
    replicas = max(at(live, part, "replicas") or 0 for part in ("spec", "status"))
    wanted = _ordinals(planned, at(planned, "spec", "replicas"))
    return any(number not in wanted for number in _ordinals(live, replicas))


def volumes_lost_by_revert(recorded: Manifest, live: Manifest, *, has_engine: bool) -> str:
    """The volumes that Kubernetes deletes if a StatefulSet is applied again as recorded; empty if there are none."""
    if not deletes_claims(recorded, "whenScaled"):
        return ""
    return _volumes_scaled_away(recorded, live, recorded, is_autoscaled=has_engine and autoscaled(live))


def _volumes_scaled_away(recorded: Manifest, current: Manifest, planned: Manifest, *, is_autoscaled: bool) -> str:
    """The volumes of the pods that a StatefulSet no longer has once ``planned`` is applied; empty if there are none."""
    running, wanted = at(current, "spec", "replicas"), at(planned, "spec", "replicas")
    is_unmanaged = wanted is None and at(recorded, "spec", "replicas") is None
    if is_unmanaged or (is_autoscaled and wanted != 0):
        wanted = running
    before, after = _ordinals(current, running), _ordinals(planned, wanted)
    gone = (f"{identity_of(planned)[2]}-{number}" for number in before if number not in after)
    return f"the volumes of pods {pods}" if (pods := join_names(gone, 5)) else ""


def _ordinals(stateful_set: Manifest, replicas: object) -> range:
    first = at(stateful_set, "spec", "ordinals", "start")
    start = first if isinstance(first, int) else 0
    return range(start, start + min(replicas if isinstance(replicas, int) else 1, _MAX_REPLICAS))
