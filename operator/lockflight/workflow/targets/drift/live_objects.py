"""Compares the live objects of a target, and Helm's revisions, with what Lockflight last deployed there.

Anybody who runs Helm can copy Lockflight's labels onto a revision. So a "ledger", made from the statuses of promotions,
says which revisions are really Lockflight's.
"""

import asyncio
from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import replace
from itertools import chain
from typing import Any

from lockflight.api import reasons
from lockflight.api.address import namespace_in
from lockflight.api.deployer import tool_in
from lockflight.api.environment import Environment, EnvironmentSpec, TargetStatus
from lockflight.api.environment_rules import DriftState
from lockflight.api.promotion import Promotion
from lockflight.api.release import Release
from lockflight.api.running import PARTLY_REMOVED
from lockflight.policy.common.digests import canonical_digest
from lockflight.policy.common.pointers import IgnoredFields
from lockflight.policy.history.target_status import (
    NewestRevisions,
    RevisionLedger,
    baselines,
    installed_components,
    revision_ledger,
    revisions_fingerprint,
    tracked_promotions,
    unfinished_replacements,
    without_foreign_labels,
)
from lockflight.policy.plans.building import without_secret_data
from lockflight.policy.plans.images import with_planned_names
from lockflight.policy.plans.model import PlanProblem, Ref, Revision
from lockflight.policy.promotions.gate_input import EffectiveEnvironment
from lockflight.policy.promotions.pruning import by_identity, identity
from lockflight.policy.promotions.waves import promotion_in, promotions_at
from lockflight.policy.rules.tightening import accepted_additions, drift_ignored_fields, image_registries
from lockflight.policy.targets.deployers.handover import revisions_in_effect
from lockflight.policy.targets.deployers.objects import Site
from lockflight.policy.targets.deployers.pins import deploying_tool, pin_differences
from lockflight.policy.targets.drift.facts import is_temporary, ref_of
from lockflight.policy.targets.drift.manifest_comparison import (
    Difference,
    Drift,
    as_helm_applies,
    confirmed_drift,
    drift_of,
    missing_object,
    possible_drift,
)
from lockflight.policy.targets.drift.ownership import owner_of
from lockflight.policy.targets.places import how_to_regain_access
from lockflight.ports.errors import ConflictError, GoneError, PortError, RefusedError
from lockflight.workflow.plans.writers import writers_in
from lockflight.workflow.runtime.context import ReadContext
from lockflight.workflow.runtime.deps import Deps
from lockflight.workflow.runtime.keys import Index, target_value
from lockflight.workflow.runtime.store import Place
from lockflight.workflow.targets.claims import own_revisions
from lockflight.workflow.targets.clusters.readiness import observe_tool


async def read_revisions(  # noqa: PLR0913
    deps: Deps,
    stack: str,
    environment: str,
    namespace: str,
    application: str,
    *,
    fresh: bool = True,
    adopted: Collection[str] = (),
    current: Promotion | None = None,
) -> tuple[Revision, ...]:
    """Helm's history of an application. Lockflight's labels are removed from revisions that it did not create.

    ``current`` is the promotion that is executing; its status may not be written yet. Raises PortError.
    """
    try:
        revisions = await deps.helm.revisions(namespace, application, fresh=fresh, adopted=adopted)
    except RefusedError as error:
        if (known := deps.store.get(Environment, stack, environment)) is not None:
            msg = f"{error}: {how_to_regain_access(known, namespace)}"
            raise RefusedError(msg) from error
        raise
    return without_labels_of_others(deps, stack, environment, namespace, revisions, current)


def without_labels_of_others(
    deps: ReadContext,
    stack: str,
    environment: str,
    address: str,
    revisions: Sequence[Revision],
    current: Promotion | None = None,
) -> tuple[Revision, ...]:
    """The revisions at ``address``, with Lockflight's labels removed from those that it did not create."""
    names = {r.helm_release for r in revisions}
    if current is None:
        ledger = recorded_revisions(deps, stack, environment, address, names)
    else:
        others = {p.metadata.uid: p for p in promotions_revising(deps, stack, environment, names)}
        ledger = _ledger(deps, stack, environment, address, {**others, current.metadata.uid: current}.values())
    # Labels can name any promotion. Only those into this environment count.
    with deps.store.without_tracking():
        named = [p for uid in {r.promotion_uid for r in revisions} if (p := deps.store.promotion(uid)) is not None]
    here = (p for p in named if (p.metadata.namespace, p.spec.environment_ref.name) == (stack, environment))
    # After a restore, the ledger may leave out a promotion. That one counts as deleted, or else all its revisions would
    # look like somebody else's.
    existing = {p.metadata.uid for p in tracked_promotions(here)}
    return without_foreign_labels(revisions, replace(ledger, promotions=ledger.promotions | existing))


def recorded_revisions(
    deps: ReadContext, stack: str, environment: str, address: str, helm_releases: Iterable[str]
) -> RevisionLedger:
    """The revisions of these Helm releases that Lockflight created, from the status of promotions and environment."""
    names = tuple(sorted(set(helm_releases)))
    inputs: list[Place] = [(Index.PROMOTIONS_REVISING, stack, target_value(name, environment)) for name in names]
    # Recorded revisions never change, and callers read the promotions of the application anyway.
    with deps.store.without_tracking():
        return deps.store.cached(
            ("revisions", stack, environment, address, *names),
            [*inputs, (Environment, stack)],
            lambda: _ledger(deps, stack, environment, address, promotions_revising(deps, stack, environment, names)),
        )


def promotions_revising(
    deps: ReadContext, stack: str, environment: str, helm_releases: Iterable[str]
) -> tuple[Promotion, ...]:
    """The promotions into the environment that deployed or are deploying any of these Helm releases."""
    places = (target_value(name, environment) for name in dict.fromkeys(helm_releases))
    found = (p for place in places for p in deps.store.by_index(Promotion, Index.PROMOTIONS_REVISING, stack, place))
    return tuple({p.metadata.uid: p for p in found}.values())


def _ledger(
    deps: ReadContext, stack: str, environment: str, address: str, promotions: Iterable[Promotion]
) -> RevisionLedger:
    current = deps.store.get(Environment, stack, environment)
    if current is None:
        return revision_ledger(promotions, ())
    rows = [row for row in current.installed if row.namespace == address]
    kept = {r.helm_release: r.revision for each in current.handovers_in(address) for r in each.kept_running or ()}
    return replace(revision_ledger(promotions_at(address, promotions), rows), handed_over=kept)


def helm_release_ref(name: str) -> Ref:
    """Return the reference for a difference that concerns a whole Helm release instead of one object."""
    return Ref("helm.sh/v3", "HelmRelease", name)


_REMOVED_KINDS = ("PodSecurityPolicy",)
"""No supported Kubernetes has them, so an old record that names them is no drift."""


async def compare_target(  # noqa: PLR0913
    deps: Deps,
    environment: Environment,
    effective: EffectiveEnvironment,
    application: str,
    revisions: Sequence[Revision],
    live: Mapping[Ref, Mapping[str, Any]] | None = None,
    labels: dict[Ref, Mapping[str, str]] | None = None,
) -> Drift | PlanProblem:
    """Compare the target now. ``revisions`` are those of the application; ``live`` are objects that were just read.

    The labels of all live objects are added to ``labels``.
    """
    namespace = environment.target_namespace(application)
    promotions = _promotions_of(deps, environment, namespace, revisions)
    expected, shown = _expected_helm_releases(deps, environment, application), _shown(environment, application)
    if shown is not None and shown.state == PARTLY_REMOVED:
        # What a removal has uninstalled is not missing.
        expected &= {each.helm_release for each in revisions}
    # ``base`` pairs each Helm release's newest revision with the promoted one, and lists those without such a pair.
    base = baselines(revisions, promotions, expected, shown)
    missing = [Difference(helm_release_ref(name), "", "is missing") for name in base.missing]
    missing += [_unknown_revision(revision) for revision in base.foreign]
    missing += [_older_revision(revision, promoted) for revision, promoted in base.older]
    try:
        async with deps.working_on(namespace):
            releases = base.releases
            if environment.is_unknown(application):
                releases = tuple([await _returned_to(deps, namespace, each, revisions) for each in releases])
            objects = dict(live or {})
            comparisons = await _compare_releases(deps, namespace, releases, effective.spec, objects, revisions)
            if labels is not None:
                labels |= {ref: obj.get("metadata", {}).get("labels") or {} for ref, obj in objects.items()}
            pins = await compare_pins(deps, environment, effective, namespace, revisions)
    except _UnreadableError as error:
        return PlanProblem(reasons.HELM_STORAGE_UNREADABLE, str(error))
    except PortError as error:
        return PlanProblem(reasons.CANNOT_EVALUATE, str(error))
    differences = [*missing, *chain(*(fields for _, fields in comparisons), *pins.values())]
    to_roll_back = tuple(
        (comparison.promoted.helm_release, comparison.promoted.revision)
        for comparison, fields in comparisons
        if fields or pins.get(comparison.promoted.helm_release)
    )
    to_reinstall = (
        *base.missing,
        *(r.helm_release for r in (*base.foreign, *(revision for revision, _ in base.older))),
    )
    reported = environment.drift_of(application)
    stored = reported.digest if reported is not None else None
    return replace(
        drift_of(differences, namespace, revisions_fingerprint(revisions), base.unfinished, stored),
        to_roll_back=to_roll_back,
        to_reinstall=to_reinstall,
    )


async def compare_pins(
    deps: Deps, environment: Environment, effective: EffectiveEnvironment, namespace: str, revisions: Sequence[Revision]
) -> Mapping[str, Sequence[Difference]]:
    """By Helm release, how the objects of Argo CD or Flux differ from what Lockflight has pinned.

    No request is made for what Helm has deployed. Raises PortError, also if the tool's objects cannot be read.
    """
    meta, chosen = environment.metadata, tool_in(effective.spec.deployer, environment.cluster)
    differences = {}
    for name in sorted({revision.helm_release for revision in revisions if revision.tool is not None}):
        in_effect = revisions_in_effect(revisions, name)
        if (tool := deploying_tool(in_effect)) is None:
            continue
        found = await observe_tool(deps, Site(meta.namespace, meta.name, namespace, name, tool))
        if isinstance(found, PlanProblem) and found.reason in (reasons.TOOL_UNREADABLE, reasons.TOOL_TOO_OLD):
            msg = f"could not read what {tool.type.product} deploys of {name}: {found.message}"
            raise RefusedError(msg)
        # Lockflight itself unpins after a failure, and to replace objects.
        is_finished = len(in_effect) == 1 and name not in unfinished_replacements(
            _promotions_of(deps, environment, namespace, revisions)
        )
        # Once the environment has another deployer, the platform team may release the objects.
        must_be_pinned = is_finished and chosen is not None and chosen.without_repository == tool
        differences[name] = tuple(pin_differences(tool, found, in_effect, must_be_pinned=must_be_pinned))
    return differences


def _promotions_of(
    deps: Deps, environment: Environment, namespace: str, revisions: Sequence[Revision]
) -> Sequence[Promotion]:
    meta, names = environment.metadata, (revision.helm_release for revision in revisions)
    return promotions_at(namespace, promotions_revising(deps, meta.namespace, meta.name, names))


def last_reported_drift(
    environment: Environment, application: str, revisions: Sequence[Revision] | None = None
) -> Drift | PlanProblem:
    """The drift in the environment's status; empty if it was found for other revisions than ``revisions``."""
    row = environment.drift_of(application)
    now = revisions_fingerprint(revisions) if revisions is not None else row.revisions if row is not None else ""
    if row is None or row.revisions != now:
        return Drift(revisions=now)
    if row.state is DriftState.UNKNOWN:
        return PlanProblem(reasons.CANNOT_EVALUATE, row.message)
    differences = tuple(
        Difference(Ref("", obj.kind, obj.name), field.path, field.what, manager=field.manager or "")
        for obj in row.objects
        for field in obj.fields
    )
    return Drift(differences, row.digest or "", now, count=row.count)


async def read_application_revisions(
    deps: Deps, environment: Environment, application: str, release: str
) -> Sequence[Revision]:
    """The Helm revisions of one application. Raises PortError."""
    stack = environment.metadata.namespace
    adopted = deps.store.siblings(stack, application).adopted_helm_releases
    namespace = environment.target_namespace(application)
    revisions = await read_revisions(deps, stack, environment.metadata.name, namespace, application, adopted=adopted)
    known_release = deps.store.get(Release, stack, release)
    if known_release is None:
        names = _expected_helm_releases(deps, environment, application)
        return tuple(r for r in revisions if r.helm_release in names)
    return own_revisions(deps, known_release, environment.metadata.name, namespace, revisions)


class _UnreadableError(Exception):
    """A deployed revision cannot be read from Helm's storage."""


async def _compare_releases(
    deps: Deps,
    namespace: str,
    releases: Iterable[NewestRevisions],
    spec: EnvironmentSpec,
    live: dict[Ref, Mapping[str, Any]],
    revisions: Sequence[Revision],
) -> Sequence[tuple[NewestRevisions, Sequence[Difference]]]:
    """The differences of each Helm release. Adds the objects that it reads to ``live``."""
    recorded = [(base, *await _promoted_objects(deps, namespace, base)) for base in releases]
    refs = dict.fromkeys(
        ref for _, _, objects in recorded for obj in objects if (ref := ref_of(obj, namespace)) not in live
    )
    if refs:
        live |= (await deps.target.live(namespace, tuple(refs), pods=False)).objects
    results: list[tuple[NewestRevisions, Sequence[Difference]]] = []
    writers = writers_in(deps, namespace, spec, (obj for _, _, objects in recorded for obj in objects))
    for base, other, objects in recorded:
        fields = [other] if other is not None else []
        for obj in objects:
            ref = ref_of(obj, namespace)
            if ref not in live:
                fields += [] if ref.kind in _REMOVED_KINDS else [missing_object(obj, namespace)]
                continue
            if await _was_handed_over(deps, namespace, base.newest.helm_release, live[ref], revisions):
                continue
            expected = writers.with_allowed(obj, live[ref])
            found = await compare_object(deps, namespace, base.newest.helm_release, expected, live[ref], spec)
            fields += (replace(difference, ref=ref) for difference in found)
        results.append((base, fields))
    return results


async def _was_handed_over(
    deps: Deps, namespace: str, helm_release: str, live: Mapping[str, Any], revisions: Sequence[Revision]
) -> bool:
    """Whether Lockflight has applied the object with another component since, which is compared instead.

    If a Service moves from component "api" to "web", the older manifest in "api" would otherwise show false drift.
    """
    owner = owner_of(live, namespace_in(namespace))
    for revision in revisions_in_effect(revisions, owner) if owner != helm_release else ():
        objects = await _objects_of_revision(deps, namespace, revision) if revision.promotion_uid else None
        if identity(live, namespace) in by_identity(objects or (), namespace):
            return True
    return False


async def compare_object(
    deps: Deps,
    namespace: str,
    helm_release: str,
    recorded_object: Mapping[str, Any],
    live_object: Mapping[str, Any],
    spec: EnvironmentSpec,
) -> Sequence[Difference]:
    """The differences of one object. Suspected ones are confirmed by a dry run, which applies defaults."""
    ignored, additions = IgnoredFields(drift_ignored_fields(spec)), accepted_additions(spec, deps.options.additions)
    live_object = with_planned_names(live_object, [recorded_object], image_registries(spec))
    differences = await asyncio.to_thread(possible_drift, recorded_object, live_object, ignored, additions)
    if not differences:
        return ()
    try:
        reapplied = await deps.target.reapplied(namespace, as_helm_applies(recorded_object, helm_release, namespace))
        reapplied = with_planned_names(reapplied, [recorded_object], image_registries(spec))
        return confirmed_drift(recorded_object, reapplied, live_object, ignored, additions)
    except RefusedError, ConflictError, GoneError:
        # The API server no longer accepts the promoted object, so the live one must be different. That does not follow
        # if its version is no longer served: the same field can have another form in the served one.
        is_served = recorded_object.get("apiVersion") == live_object.get("apiVersion")
        return differences if is_served else tuple(each for each in differences if each.manager)


async def _promoted_objects(
    deps: Deps, namespace: str, base: NewestRevisions
) -> tuple[Difference | None, Sequence[Mapping[str, Any]]]:
    """Return the objects to expect of one Helm release, and a difference if somebody has made a newer revision.

    For example, Lockflight promoted revision 7, and somebody's ``helm upgrade`` made 8. That is drift, unless 8 has the
    same objects as 7, or 7 can no longer be read and 8 has to stand in for it.
    """
    newest = await _objects_of_revision(deps, namespace, base.newest)
    if base.newest == base.promoted:
        if newest is None:
            name = base.newest.helm_release
            msg = f"revision {base.newest.revision} of {name} in {namespace} is not readable as a Helm release"
            raise _UnreadableError(msg)
        return None, newest
    promoted = await _objects_of_revision(deps, namespace, base.promoted)
    if promoted is None and newest is not None:
        return None, newest
    if promoted is not None and newest is not None and _digest(promoted) == _digest(newest):
        return None, promoted
    return _unknown_revision(base.newest, _digest(newest) if newest is not None else ""), promoted or ()


async def _returned_to(
    deps: Deps, namespace: str, base: NewestRevisions, revisions: Sequence[Revision]
) -> NewestRevisions:
    """After an unrecorded rollback, compare with the promoted revision that has the same objects as the newest."""
    newest = await _objects_of_revision(deps, namespace, base.newest) if base.newest != base.promoted else None
    promoted = (each for each in revisions if each.promotion_uid and each.helm_release == base.newest.helm_release)
    for revision in promoted if newest is not None else ():
        if _digest(await _objects_of_revision(deps, namespace, revision) or ()) == _digest(newest or ()):
            return NewestRevisions(base.newest, revision)
    return base


def _unknown_revision(revision: Revision, value: str = "") -> Difference:
    description = f"is at revision {revision.revision}, which no promotion made"
    return Difference(helm_release_ref(revision.helm_release), "", description, value)


def _older_revision(revision: Revision, promoted: int) -> Difference:
    description = (
        f"is at revision {revision.revision}, although {promoted} was promoted: the cluster may have been restored "
        "from a backup"
    )
    return Difference(helm_release_ref(revision.helm_release), "", description)


async def _objects_of_revision(deps: Deps, namespace: str, revision: Revision) -> Sequence[Mapping[str, Any]] | None:
    # The list of revisions says whether somebody has changed the contents since they were read.
    recorded = await deps.revision_cache.recorded(deps.helm, namespace, revision)
    if recorded is None:
        return None
    return [obj for obj in recorded.objects if not is_temporary(obj)]


def _digest(objects: Sequence[Mapping[str, Any]]) -> str:
    return canonical_digest([without_secret_data(obj) for obj in objects])


def _shown(environment: Environment, application: str) -> TargetStatus | None:
    """What the environment shows in the application's target. Nothing is expected where a target has just moved."""
    row = environment.target_of(application)
    return row if row is not None and row.namespace == environment.target_namespace(application) else None


def _expected_helm_releases(deps: Deps, environment: Environment, application: str) -> set[str]:
    """The Helm releases of the promotion that is currently deployed."""
    row = _shown(environment, application)
    promotion = deps.store.promotion(row.promotion_uid) if row is not None else None
    return (
        {c.helm_release for c in installed_components(promotion_in(environment, promotion))}
        if promotion is not None
        else set()
    )
