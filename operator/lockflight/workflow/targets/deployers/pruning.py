"""Moves objects from one component of a release to another, and deletes those that no component has anymore.

Helm sees one component at a time, and would delete a Service that moves to another chart, or a volume with data. So
such an object is first "spared": marked so that no deployer deletes it. Later it is "settled": handed to its new
component, kept, or deleted. A component that loses objects is a "donor". Each step starts from Helm's storage and the
live objects, so another process can continue after a crash. All functions raise PortError.
``policy/promotions/pruning.py`` has the rules.
"""

import asyncio
from collections import defaultdict
from collections.abc import Awaitable, Callable, Collection, Iterable, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace

from lockflight.api.address import cluster_of, namespace_in
from lockflight.api.common import Manifest
from lockflight.api.deployer import tool_in
from lockflight.api.promotion import Action
from lockflight.api.schema import at
from lockflight.policy.history.revisions import newest_revision
from lockflight.policy.history.target_status import obsolete_helm_releases
from lockflight.policy.plans.data_objects import (
    KINDS_WITH_DATA,
    claim_templates,
    has_keys,
    holds_data,
    is_custom,
    object_name,
)
from lockflight.policy.plans.definitions import DIGEST_LABEL, is_definition
from lockflight.policy.plans.hooks import is_hook, runs_in_removal, runs_in_rollback
from lockflight.policy.plans.immutable import kind_and_name
from lockflight.policy.plans.model import Ref, Revision
from lockflight.policy.plans.removals import LiveData, claims_of, is_scratch
from lockflight.policy.plans.values.generated import Generated
from lockflight.policy.promotions.pruning import (
    Identity,
    annotations_to_unspare,
    by_identity,
    identity,
    is_spared,
    lasting_hooks,
    metadata_to_spare,
    recent_revisions,
    stands_in_the_way,
    used_by_pods,
)
from lockflight.policy.targets.deployers.artifact import is_kept
from lockflight.policy.targets.deployers.handover import revisions_in_effect
from lockflight.policy.targets.drift.canary_objects import is_canary
from lockflight.policy.targets.drift.facts import has_pods, ref_of
from lockflight.policy.targets.drift.ownership import (
    is_owned_by,
    metadata_to_hand_over,
    metadata_to_leave_behind,
    owner_of,
)
from lockflight.ports.deployer import Rollback
from lockflight.ports.errors import PortError, RefusedError
from lockflight.ports.helm import ApplyOptions, HelmJob, HelmOutcome, HelmResult
from lockflight.workflow.plans.generated import read_generated
from lockflight.workflow.plans.recorded import objects_of
from lockflight.workflow.plans.removals import read_claims
from lockflight.workflow.plans.taking_over import find_claims
from lockflight.workflow.targets.deployers.deployers import stop_tools, uninstall
from lockflight.workflow.targets.deployers.generated import leave_keys
from lockflight.workflow.targets.deployers.live_metadata import edit_metadata
from lockflight.workflow.targets.deployers.pin import ActionError, Component, Transfer
from lockflight.workflow.targets.deployers.run import PlannedRun, Run, succeeded

_Versions = Mapping[Identity, Sequence[Manifest]]
"""The manifests that some revisions have of each object."""


async def plan_transfer(
    run: Run, helm_release: str, action: HelmJob | Rollback, returns_to: Iterable[Revision]
) -> Component | HelmResult:
    """Return the component with the objects that it gives up and gets, or the failure.

    Only the generated keys of Secrets are already marked here. In a rollback, ``returns_to`` has the revisions to which
    all components return.
    """
    applied = action.approved.planned if isinstance(action, HelmJob) else await _recorded(run, action.revision)
    objects, hooks = by_identity(applied, run.namespace), lasting_hooks(applied, run.namespace)
    component = run.component(helm_release)
    taken = await _find_taken(run, component, objects, action)
    if isinstance(taken, HelmResult):
        return taken
    versions = await _versions(run, component.in_effect)
    dropped = {key: each for key, each in versions.items() if key not in objects}
    by_component = await _wanted(run, returns_to) if dropped or taken else {}
    wanted = set[Identity]().union(*by_component.values())
    keys = {ref: key for key, obj in objects.items() if (ref := ref_of(obj, run.namespace)) in taken}
    # If two components have the same object, neither gives it up.
    taken = {r: owner for r, owner in taken.items() if owner == helm_release or keys[r] not in by_component[owner]}
    generated = await read_generated(run.deps, run.namespace, component.in_effect)
    spared, delayed = [], []
    for key, (ref, live) in (await _read_live(run, dropped)).items():
        if owner_of(live, namespace_in(run.namespace)) != helm_release and key not in wanted:
            continue
        if key in wanted or key in hooks or await _holds_data(run, dropped[key], live, generated):
            spared.append(ref)
        elif not stands_in_the_way(live):
            delayed.append(ref)
    before = (each[-1] for key, each in versions.items() if key in objects or key not in wanted)
    if isinstance(action, HelmJob) and run.promotion.spec.action is Action.DEPLOY:
        await leave_keys(run, Generated(known=generated.known), before, applied, action.options.may_delete)
    else:
        await leave_keys(run, generated, before, applied)
    donors = await donors_with_tools(run, helm_release, {keys[ref] for ref in taken})
    return replace(component, transfer=Transfer(tuple(spared), tuple(delayed), taken, donors))


async def _find_taken(
    run: Run, component: Component, objects: Mapping[Identity, Manifest], action: HelmJob | Rollback
) -> dict[Ref, str] | HelmResult:
    """The existing objects that the component gets, with their owners. Other applications keep what they have."""
    name, namespace, own = component.helm_release, namespace_in(run.namespace), own_helm_releases(run)
    deployer = run.effective.spec.deployer if run.effective is not None else None
    helm_checks_owners = isinstance(action, HelmJob) and tool_in(deployer, cluster_of(run.namespace)) is None
    # A rollback also gets back what was taken from the revision that still counts as deployed.
    also_running = isinstance(action, Rollback) and len(own) > 1
    running = await _versions(run, filter(None, [component.running]))
    new = [obj for key, obj in objects.items() if also_running or key not in running]
    if helm_checks_owners and not run.revisions:
        new = list(filter(_may_be_left_behind, new))
    found = await _readable(run, [ref_of(obj, run.namespace) for obj in new], run.deps.target.metadata)
    owners = {ref: owner for ref, live in found.items() if (owner := owner_of(live, namespace))}
    has_other_owners = not set(owners.values()).issubset(own)
    installed, former = await _installed_and_former(run) if has_other_owners else ((), ())
    taken = dict.fromkeys(await _former_hooks(run, {ref: found[ref] for ref in found.keys() - owners.keys()}), "")
    if isinstance(action, HelmJob) and run.release is not None:
        environment = run.promotion.spec.environment_ref.name
        claims = await find_claims(
            run.deps, run.release, environment, run.namespace, name, objects.values(), run.revisions
        )
        taken |= {each.ref: each.owner for each in claims if each.is_let_go}
    for ref, owner in owners.items():
        live = found[ref]
        if ref in taken:
            continue
        if owner in own or owner in former:
            if is_spared(live) or not is_owned_by(live, namespace, name):
                taken[ref] = owner
        elif not helm_checks_owners and not is_definition(live) and (owner in installed or "/" in owner):
            message = (
                f"{ref} belongs to Helm release {owner} of another application: remove it there, or rename it here"
            )
            return HelmResult(HelmOutcome.FAILED, message, summary=message)
    return taken


async def _former_hooks(run: Run, unowned: Mapping[Ref, Manifest]) -> list[Ref]:
    """Return the unowned objects that the application has created as hooks, except Jobs and pods.

    Helm does not mark hooks as its own. A Job or a pod that was taken over would count as done.
    """
    hooks = {ref: live for ref, live in unowned.items() if is_hook(live) and ref.kind not in ("Job", "Pod")}
    own = own_helm_releases(run) if hooks else ()
    recorded = [await _recorded(run, each) for each in run.revisions if each.helm_release in own]
    known = {identity(obj, run.namespace) for objects in recorded for obj in objects if is_hook(obj)}
    return sorted((ref for ref, live in hooks.items() if identity(live, run.namespace) in known), key=str)


async def _installed_and_former(run: Run) -> tuple[Collection[str], Collection[str]]:
    """The Helm releases in the namespace, and those of the application's releases that are not installed."""
    installed = {each.helm_release for each in await run.deps.helm.revisions(run.namespace, None)}
    releases = run.deps.store.siblings(run.promotion.metadata.namespace, run.application).values()
    return installed, {each for release in releases for each in release.spec.helm_releases()} - installed


def _may_be_left_behind(obj: Manifest) -> bool:
    is_of_kind = obj.get("kind") in KINDS_WITH_DATA or is_custom(obj)
    return is_of_kind or has_keys(obj) or bool(claim_templates(obj)) or is_kept(obj)


async def _wanted(run: Run, returns_to: Iterable[Revision]) -> Mapping[str, set[Identity]]:
    """By Helm release, the objects that it has when all components are applied; none for an unknown one."""
    wanted: dict[str, set[Identity]] = defaultdict(set)
    is_backing_out = run.status.execution is not None and run.status.execution.remediation is not None
    if isinstance(run, PlannedRun) and not is_backing_out:
        wanted |= await asyncio.to_thread(_planned, run)
    for revision in returns_to:
        if revision.revision:
            wanted[revision.helm_release] = set(await _objects(run, revision))
    return wanted


def _planned(run: PlannedRun) -> dict[str, set[Identity]]:
    """By Helm release, the objects of the plan. Slow: call it in a thread."""
    planned: dict[str, set[Identity]] = defaultdict(set)
    for component in run.planned.plan.components:
        if (approval := run.planned.approved.get(component.name)) is not None:
            revision = 2 if any(each.helm_release == component.helm_release for each in run.revisions) else 1
            planned[component.helm_release].update(by_identity(approval.of(revision).planned, run.namespace))
    return planned


async def donors_with_tools(run: Run, helm_release: str, taken: set[Identity]) -> tuple[Component, ...]:
    """The other components whose tools would bring back one of the ``taken`` objects."""
    if not taken or not any(each.tool for each in run.revisions):
        return ()
    revisions = await run.history()
    others = (replace(run.component(name), revisions=revisions) for name in own_helm_releases(run))
    with_tools = [each for each in others if each.helm_release != helm_release and each.tools]
    return tuple([each for each in with_tools if not taken.isdisjoint(await _versions(run, each.in_effect))])


async def has_lost_objects(run: Run, revision: Revision) -> bool:
    """Whether another component has applied objects of a revision since."""
    others = set(own_helm_releases(run)) - {revision.helm_release}
    refs = [ref_of(obj, run.namespace) for obj in (await _objects(run, revision)).values()] if others else []
    found = await _readable(run, refs, run.deps.target.metadata)
    return any(owner_of(live, namespace_in(run.namespace)) in others for live in found.values())


async def find_donors(run: Run, verified: Mapping[str, Revision | None]) -> list[Revision]:
    """Return the ``verified`` revisions that have lost objects to another component, and have to get them back.

    The other component has deleted such an object to replace it, or has applied it in an unverified revision.
    """
    own = own_helm_releases(run)
    targets = {name: revision for name in own if (revision := verified.get(name)) is not None}
    donors = []
    for name, target in targets.items():
        unverified = [
            each
            for each in run.revisions
            if each.helm_release in own
            and each.helm_release != name
            and each.revision > (targets[each.helm_release].revision if each.helm_release in targets else 0)
        ]
        replaced = {each for row in run.status.components if row.helm_release != name for each in row.replaced}
        objects = await _objects(run, target) if unverified or replaced else {}
        is_deleted = not replaced.isdisjoint(map(kind_and_name, objects.values()))
        if is_deleted or (objects and objects.keys() & (await _versions(run, unverified)).keys()):
            donors.append(target)
    return donors


async def takes_workloads(run: Run, helm_release: str) -> bool:
    """Whether the component has a workload that a back-out returns to another one."""
    rows = [row for row in run.status.components if row.previous_revision]
    objects = await _versions(run, run.component(helm_release).in_effect)
    targets = (run.component(row.helm_release).revision(row.previous_revision) for row in rows)
    return bool(objects) and any(
        key in objects and has_pods(each[0]) for key, each in (await _versions(run, targets)).items()
    )


async def prune(run: Run, may_delete: Collection[str] = ()) -> list[str]:
    """Once a release is ready, delete what it no longer has. Returns the objects with data that are kept.

    Most releases drop nothing, and need no request.
    """
    if isinstance(run, PlannedRun):
        history, names = run.target_history, [row.helm_release for row in run.status.components]
        recent = {name: set(await _versions(run, recent_revisions(history, name))) for name in names}
        planned = await asyncio.to_thread(_planned, run) if any(recent.values()) else defaultdict(set)
        if all(objects <= planned[name] for name, objects in recent.items()):
            return []
    return [*(await _settle(run, await _read_account(run), may_delete, deletes=True)).values()]


async def settle(run: Run, *, deletes: bool) -> list[str]:
    """After a failure, leave each object with a component that has it. With ``deletes``, also prune."""
    account = await _read_account(run)
    # The failure may have come between the preparation of the objects and the revision.
    kept = await _settle(run, replace(account, unsettled=account.versions.keys()), (), deletes=deletes)
    return [*kept.values()]


async def find_leftovers(run: Run) -> list[str]:
    """After a failure that is left as it is, the objects that a success would have deleted, workloads first."""
    account, namespace, own = await _read_account(run), namespace_in(run.namespace), own_helm_releases(run)
    newest = (newest_revision(run.revisions, row.helm_release) for row in run.status.components)
    wanted = set(await _versions(run, filter(None, newest)))
    if isinstance(run, PlannedRun):
        wanted.update(*(await asyncio.to_thread(_planned, run)).values())
    dropped = {key: each for key, each in account.versions.items() if key not in wanted and key not in account.hooks}
    left = sorted(
        (not has_pods(live), str(ref))
        for ref, live in (await _read_live(run, dropped)).values()
        if owner_of(live, namespace) in own and (is_spared(live) or not is_kept(live))
    )
    return [name for _, name in left]


async def uninstall_component(
    run: Run, component: Component, kept: list[str], may_delete: Collection[str] = ()
) -> HelmResult:
    """Uninstall a component, except objects that another one has or that hold data, which are added to ``kept``."""
    if (failure := await stop_tools(run.deps, component, run.timeout)) is not None:
        return failure
    name = component.helm_release
    try:
        account = await _read_account(run, name)
        with_data = await _settle(run, account, may_delete, deletes=True)
        left = (each[-1] for each in account.versions.values() if ref_of(each[-1], run.namespace) in with_data)
        await leave_keys(run, account.generated, left, ())
        newest = newest_revision(run.revisions, name)
        hooks = await _with_data(run, name, filter(runs_in_removal, await _recorded(run, newest) if newest else ()))
    except RefusedError as error:
        return ActionError(run.shown(str(ActionError.of(error)))).result()
    if run.running.helm_release is not None and run.running.aborted.is_set():
        return HelmResult(HelmOutcome.CANCELED, "aborted before it started")
    options = ApplyOptions(may_delete=tuple(sorted(may_delete)), hooks_with_data=hooks)
    result = await uninstall(run.deps, component, run.timeout, options)
    kept += with_data.values()
    if succeeded(result):
        # So that plain Helm can take them again, too. Lockflight does not need it.
        with suppress(PortError):
            await edit_metadata(run.deps, run.namespace, [*with_data], lambda *_: metadata_to_hand_over(name))
    return result


async def rollback_hooks_with_data(run: Run, helm_release: str, action: HelmJob | Rollback) -> tuple[str, ...]:
    """The names of the hooks of a rollback whose data Helm would delete, because it recreates what it runs."""
    objects = action.approved.planned if isinstance(action, HelmJob) else await _recorded(run, action.revision)
    return await _with_data(run, helm_release, filter(runs_in_rollback, objects))


async def _with_data(run: Run, helm_release: str, hooks: Iterable[Manifest]) -> tuple[str, ...]:
    versions = {
        identity(hook, run.namespace): [hook]
        for hook in hooks
        if at(hook, "metadata", "name") and _may_be_left_behind(hook) and not is_definition(hook)
    }
    for revision in run.component(helm_release).in_effect if versions else ():
        for obj in await _recorded(run, revision):
            versions.get(identity(obj, run.namespace), []).insert(0, obj)
    names = [
        object_name(versions[key][-1], run.namespace)
        for key, (_, live) in (await _read_live(run, versions)).items()
        if not is_scratch(live) and await _holds_data(run, versions[key], live, Generated())
    ]
    return tuple(sorted(names))


async def objects_kept_for_data(run: Run, helm_release: str) -> list[Ref]:
    """Return the objects that uninstalling the Helm release leaves, because they hold data."""
    account, namespace = await _read_account(run, helm_release), namespace_in(run.namespace)
    own = {key: account.versions[key] for key in account.unsettled if key not in account.holders}
    return [
        ref
        for key, (ref, live) in (await _read_live(run, own)).items()
        if owner_of(live, namespace) == helm_release and await _holds_data(run, own[key], live, account.generated)
    ]


async def objects_that_stay(run: Run, revision: Revision, refs: Collection[Ref]) -> set[Ref]:
    """Return the objects among ``refs`` that uninstalling the component of ``revision`` would not delete."""
    account = await _read_account(run, revision.helm_release)
    asked = {key: each for key, each in account.versions.items() if ref_of(each[-1], run.namespace) in refs}
    return {
        ref
        for key, (ref, live) in (await _read_live(run, asked)).items()
        if key in account.holders or await _holds_data(run, asked[key], live, account.generated)
    }


@dataclass(frozen=True, slots=True)
class _Account:
    """The objects in the recent revisions of an application."""

    versions: _Versions
    holders: Mapping[Identity, Sequence[str]]
    """The Helm releases that have an object now, first those of the promotion."""
    unsettled: Collection[Identity]
    """The objects that a component has given up, and that have to be handed over or deleted."""
    leaving: str
    """The Helm release that is about to be uninstalled, if any."""
    left_to_helm: Collection[Identity]
    """The objects in the newest revision of ``leaving``, which are all that Helm's uninstall looks at."""
    hooks: Collection[Identity]
    """The objects that a component now has as hooks, and that stay."""
    generated: Generated


async def _read_account(run: Run, leaving: str = "") -> _Account:
    history = replace(run.target_history, revisions=await run.history())
    versions, holders, unsettled = defaultdict[Identity, list[Manifest]](list), dict[Identity, list[str]](), set()
    hooks, revisions = set[Identity](), list[Revision]()
    for name in dict.fromkeys((*own_helm_releases(run), *filter(None, [leaving]))):
        in_effect = revisions_in_effect(history.revisions, name) if name != leaving else ()
        recent, held = set[Identity](), set[Identity]()
        for revision in dict.fromkeys((*recent_revisions(history, name), *in_effect)):
            revisions.append(revision)
            objects = await _recorded(run, revision)
            hooks.update(lasting_hooks(objects, run.namespace) if revision in in_effect else ())
            for key, obj in by_identity(objects, run.namespace).items():
                versions[key] += [] if obj in versions[key] else [obj]
                (held if revision in in_effect else recent).add(key)
        for key in held:
            holders.setdefault(key, []).append(name)
        if leaving in ("", name):
            unsettled |= recent - held
    newest = newest_revision(history.revisions, leaving)
    left_to_helm = set(await _objects(run, newest)) if newest else ()
    generated = await read_generated(run.deps, run.namespace, revisions)
    return _Account(versions, holders, unsettled, leaving, left_to_helm, hooks, generated)


async def _settle(run: Run, account: _Account, may_delete: Collection[str], *, deletes: bool) -> dict[Ref, str]:
    """Hand each object that a component has given up to the one that has it now, or else delete it, if ``deletes``.

    Objects with data are only deleted if ``may_delete`` names them. Returns those that are kept for their data, with
    their names.
    """
    namespace, own = namespace_in(run.namespace), {*own_helm_releases(run), account.leaving} - {""}
    held, kept, gone = dict[Ref, Sequence[str]](), dict[Ref, str](), dict[Identity, Manifest]()
    unsettled = {key: account.versions[key] for key in sorted(account.unsettled)}
    for key, (ref, live) in (await _read_live(run, unsettled)).items():
        owner, name = owner_of(live, namespace), object_name(unsettled[key][-1], run.namespace)
        # Others' objects are left alone, and so is a CRD that Lockflight has applied from the folder crds since.
        if owner not in own or (is_definition(live) and at(live, "metadata", "labels", DIGEST_LABEL)):
            continue
        if key in account.holders:
            # It stays, and only needs an edit if it is still marked, or does not yet belong to a component that has it.
            if is_spared(live) or owner not in account.holders[key] or _was_left_behind(live, namespace):
                held[ref] = account.holders[key]
        # Lockflight only deletes what it has kept the deployer from deleting, or what is being uninstalled.
        elif deletes and key not in account.hooks and (is_spared(live) or owner == account.leaving):
            if name not in may_delete and await _holds_data(run, unsettled[key], live, account.generated):
                kept[ref] = name
            # The uninstall deletes its own objects, and what the chart itself marks as kept stays.
            elif key not in account.left_to_helm and (is_spared(live) or not is_kept(live)):
                gone[key] = live

    def edit(ref: Ref, live: Manifest) -> Manifest | None:
        if ref in kept:
            return {**(metadata_to_spare(live) or {}), **metadata_to_leave_behind()}
        owner = owner_of(live, namespace)
        metadata = metadata_to_hand_over(owner if owner in held[ref] else held[ref][0])
        return {**metadata, "annotations": {**metadata["annotations"], **annotations_to_unspare(live)}}

    # Before an uninstall, the objects with data have to be marked, or Helm would delete them.
    edited = [*held, *(kept if account.leaving else ())]
    if edited or gone:
        await run.fence()
    await edit_metadata(run.deps, run.namespace, edited, edit)
    await _delete_unused(run, account, gone)
    return kept


def _was_left_behind(live: Manifest, namespace: str) -> bool:
    return is_kept(live) and not is_owned_by(live, namespace, owner_of(live, namespace))


async def _delete_unused(run: Run, account: _Account, objects: Mapping[Identity, Manifest]) -> None:
    held = (account.versions[key][-1] for key in account.holders) if objects else ()
    workloads = {str(obj["metadata"]["name"]) for obj in held if has_pods(obj) or is_canary(obj)}
    pods = (await run.deps.target.live(run.namespace, (), pods=True)).pods if workloads else ()
    used = used_by_pods(pods, workloads)
    # Workloads go before what they use.
    for key, live in sorted(objects.items(), key=lambda item: not has_pods(item[1])):
        if key not in used:
            await run.deps.target.delete_object(run.namespace, live, orphan=False)


def own_helm_releases(run: Run) -> list[str]:
    """Return the promotion's Helm releases, then those that earlier releases of its application have left."""
    names = [row.helm_release for row in run.status.components]
    if run.release is not None:
        releases = run.deps.store.siblings(run.promotion.metadata.namespace, run.application)
        names += obsolete_helm_releases(run.revisions, run.release, releases, frozenset(names))
    return list(dict.fromkeys(names))


async def _holds_data(run: Run, versions: Sequence[Manifest], live: Manifest, generated: Generated) -> bool:
    if generated.keys(object_name(live, run.namespace)):
        return True
    # A key that any of the revisions has is the chart's.
    if all(holds_data(recorded, live, run.deps.options.stateless_kinds) for recorded in versions):
        return True
    if not is_custom(live) or ref_of(live, run.namespace).namespace:
        return False
    claims, owners = await read_claims(run.deps, run.namespace)
    return bool(claims_of(live, LiveData(owners, claims)))


async def _recorded(run: Run, revision: Revision) -> Sequence[Manifest]:
    return await objects_of(run.deps, run.namespace, revision)


async def _objects(run: Run, revision: Revision) -> dict[Identity, Manifest]:
    return by_identity(await _recorded(run, revision), run.namespace)


async def _versions(run: Run, revisions: Iterable[Revision]) -> _Versions:
    versions = defaultdict(list)
    for revision in revisions:
        for key, obj in (await _objects(run, revision)).items():
            versions[key].append(obj)
    return dict(versions)


async def _read_live(run: Run, versions: _Versions) -> dict[Identity, tuple[Ref, Manifest]]:
    async def read(namespace: str, refs: Sequence[Ref]) -> Mapping[Ref, Manifest]:
        return (await run.deps.target.live(namespace, refs, pods=False)).objects

    keys = {ref_of(each[-1], run.namespace): key for key, each in versions.items()}
    return {keys[ref]: (ref, live) for ref, live in (await _readable(run, list(keys), read)).items()}


async def _readable(
    run: Run, refs: Sequence[Ref], read: Callable[[str, Sequence[Ref]], Awaitable[Mapping[Ref, Manifest]]]
) -> Mapping[Ref, Manifest]:
    """Read the objects, except those that the deployer may not read, and so could not delete either."""
    with suppress(RefusedError):
        return await read(run.namespace, refs) if refs else {}
    found: dict[Ref, Manifest] = {}
    for ref in refs:
        with suppress(RefusedError):
            found |= await read(run.namespace, [ref])
    return found
