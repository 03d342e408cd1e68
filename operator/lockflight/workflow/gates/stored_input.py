"""Builds the part of the gates' input that comes from Lockflight's own objects in the store. Does no I/O.

For one request, it finds the release, the effective environment, the freezes, and the changes that could authorize it.
The operator and ``lockflight plan`` both use it. ``gatherer.py`` then adds what has to be read from clusters.
"""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import replace
from datetime import datetime
from typing import Protocol

from lockflight.api import reasons
from lockflight.api.changerequest import ChangePhase, ChangeRequest, Use
from lockflight.api.common import Tier, find
from lockflight.api.delegation import Delegation
from lockflight.api.environment import Environment
from lockflight.api.freezewindow import FreezeWindow
from lockflight.api.promotion import Action, Promotion
from lockflight.api.release import Release
from lockflight.policy.approvals.decisions import separation_unenforced
from lockflight.policy.approvals.rights import ASSUMED_RIGHTS, Question, Rights
from lockflight.policy.changes import bulk
from lockflight.policy.changes.adverse_events import standing_events
from lockflight.policy.changes.bulk import part_for_stack
from lockflight.policy.changes.covered_rollback import changes_for_rollback
from lockflight.policy.changes.emergency_debts import has_debts_for
from lockflight.policy.changes.risk import rollback_rehearsals
from lockflight.policy.changes.standard import is_unfit
from lockflight.policy.common.request import Request
from lockflight.policy.history.helm import HelmHistory
from lockflight.policy.history.migrations import failed_migration
from lockflight.policy.history.running_revisions import revisions_from_status, running_revisions
from lockflight.policy.plans.model import Revision
from lockflight.policy.promotions.analysis.rules import metric_rules
from lockflight.policy.promotions.analysis.servers import longest_delay
from lockflight.policy.promotions.gate_input import (
    ApplicationReleases,
    Destination,
    EffectiveEnvironment,
    GateInput,
    PartialInput,
    RelatedObjects,
    Settings,
    TargetPromotions,
    is_complete,
    with_objects,
)
from lockflight.policy.promotions.observed import Observed
from lockflight.policy.promotions.waves import promotions_in
from lockflight.policy.releases.routes.asked import requested_route
from lockflight.policy.releases.routes.automatic import ReleaseInStack, is_followed_to
from lockflight.policy.releases.services import service_of
from lockflight.policy.rules.baselines import baseline_for_tier
from lockflight.policy.rules.chart_values import persons_in_force
from lockflight.policy.rules.effective import allowed_attempts, merge_baseline
from lockflight.workflow.audit.adverse_events import shown_events
from lockflight.workflow.calendar.unplaced import unplaced_stops
from lockflight.workflow.gates.precedence import with_precedence
from lockflight.workflow.releases.groups import companions_of
from lockflight.workflow.rules.lookup import (
    calendar_of,
    change_systems_of,
    standard_change_of,
    tier_calendars,
    untracked_uses_of,
)
from lockflight.workflow.runtime.context import ReadContext
from lockflight.workflow.runtime.keys import Index, Key, key_of
from lockflight.workflow.runtime.state import LastSeen
from lockflight.workflow.runtime.store import Store
from lockflight.workflow.targets.claims import other_owners

_RULES = ("Environment", "FreezeWindow", "ReleaseCalendar")


def build_gate_input(
    context: ReadContext,
    request: Request,
    release: Release | None = None,
    environments: tuple[Environment, ...] | None = None,
) -> PartialInput:
    """The input of the gates from the store, without anything from the target namespace or Helm.

    ``release`` and ``environments`` take the place of the stored ones.
    """
    store, root = context.store, context.options.root_namespace
    stack, name = request.stack, request.environment
    stored = store.get(Release, stack, request.release)
    release, environments = release or stored, environments or tuple(store.list(Environment, stack))
    environment = next((each for each in environments if each.metadata.name == name), None)
    changes, route_changes = candidate_changes(context, request), route_changes_of(context, stored)
    change = changes[0] if len(changes) == 1 else None
    bulk_change = change if change is not None and change.spec.releases is not None else None
    # A bulk change is approved in its own namespace, so only delegations from there count.
    delegating = dict.fromkeys((root,) if bulk_change else (root, stack))
    other_promotions = store.others_into_target(request)
    standard = standard_change_of(context, change) if change else None
    related = RelatedObjects(
        unreadable=_unreadable_references(store, request),
        environments=environments,
        freezes=store.list_cached(FreezeWindow, root, stack),
        delegations=tuple(each for namespace in delegating for each in store.list(Delegation, namespace)),
        standard_change=standard,
        standard_uses=untracked_uses_of(context, standard) if standard else (),
        changes=tuple(filter(None, (bulk.part_for_stack(each, stack) for each in changes))),
        bulk_change=bulk_change,
        followed_change=_change_followed_by(context, request),
        route_changes=route_changes if bulk_change is None else (),
        environment_changes=_changes_of_requests(context, (request, *map(Request.of, other_promotions.open))),
        changes_with_debts=changes_with_debts(store, stack, name, release),
        releases_by_name=store.siblings(stack, release.spec.application) if release is not None else {},
        other_promotions=other_promotions,
        upstream_promotions=store.by_index(Promotion, Index.PROMOTIONS_OF_RELEASE, stack, request.release),
        orphaned_promotions=orphaned_promotions(context, stack, name),
    )
    events = standing_events(release, {}, shown_events(context, release, change)) if standard and release else ()
    effective, persons = None, context.options.persons
    if environment is not None:
        effective = effective_environment(context, environment, environments)
        has_emergency = any(each.is_emergency for each in (*changes, *route_changes))
        related = _with_rules(context, request, related, effective, has_emergency=has_emergency)
        persons = persons_in_force(persons, store.list(Environment, root), [environment.spec.tier])
    observed, settings = (
        Observed(rights=Rights(persons=persons), adverse_events=events),
        settings_of(context, effective),
    )
    s: PartialInput = GateInput(
        request, release, environment, effective, objects=related, observed=observed, settings=settings
    )
    if environment is None:
        return s
    if is_complete(s):
        s = _where_it_acts(_with_past(context, s))
        if (companions := companions_of(store, s)) is not None:
            s = with_objects(s, companions=companions)
    return with_precedence(store, s, (own_part for _, own_part in bulk_changes(context, stack)), context.now())


def _with_past(context: ReadContext, s: GateInput) -> GateInput:
    """Add the application's history to the input: failed migrations, tested rollbacks, and former names."""
    related, request, release, effective = s.objects, s.request, s.release, s.effective
    failed_migrations, promotions, releases = {}, related.other_promotions, related.releases_by_name
    for production in related.productions:
        # The status of the promotion's own environment may be behind the promotions into it.
        newer = promotions if production.metadata.name == request.environment else ()
        if failed := failed_migration(production, release.spec.application, newer, releases):
            failed_migrations[production.metadata.name] = failed
    rehearsed: tuple[str, ...] = ()
    if effective.spec.change_control is not None:
        tiers = {each.metadata.name: each.spec.tier for each in related.environments}
        rehearsed = rollback_rehearsals(release, possible_rehearsals(context, release), tiers, effective.spec.tier)
    if request.action is Action.DEPLOY:
        promotions, releases = with_former_names(context, s.environment, release, promotions)
    return with_objects(
        s,
        failed_migrations=failed_migrations,
        rollback_tested_in=rehearsed,
        other_promotions=promotions,
        releases_by_name=releases,
    )


def _where_it_acts[Input: PartialInput](s: Input) -> Input:
    """For a removal, point the environment at the namespace to empty, which may be one that was left behind."""
    if s.request.action is not Action.REMOVE or s.environment is None or s.release is None:
        return s
    return replace(s, environment=s.environment.for_removal(s.release.spec.application, s.request.removal))


def with_former_names(
    context: ReadContext, environment: Environment, release: Release, promotions: tuple[Promotion, ...]
) -> tuple[tuple[Promotion, ...], ApplicationReleases]:
    """Return a target's promotions and its application's releases; during a rename, also those of the old name.

    So versions, hotfixes, and irreversible releases count as they did, and a failure returns to what ran before.
    """
    store, stack, name = context.store, release.metadata.namespace, environment.metadata.name
    releases = store.siblings(stack, release.spec.application)
    for former in service_of(environment, release).takes_over:
        earlier = store.promotions_into(stack, former, name)
        promotions = TargetPromotions((*promotions, *(each for each in earlier if each.status.finished_at)))
        releases = ApplicationReleases({**store.siblings(stack, former), **releases})
    return promotions, releases


def _unreadable_references(store: Store, request: Request) -> dict[str, str]:
    """By kind: why the promotion's Release or Environment cannot be read."""
    names = {"Release": request.release, "Environment": request.environment}
    return {
        kind: problem
        for kind, name in names.items()
        if (problem := store.unreadable_objects.get(Key(kind, request.stack, name))) is not None
    }


def settings_of(context: ReadContext, effective: EffectiveEnvironment | None = None) -> Settings:
    """What the gates of an environment have to know about the installation."""
    options, rules = context.options, [rule for _, rule in metric_rules(effective.spec)] if effective else []
    return Settings(
        helm_program=options.helm_program,
        metrics_delay=longest_delay(options.metrics_servers, rules, options.metrics_delay),
        trust_roots=options.trust_roots,
        image_mirrors=options.image_mirrors,
    )


def _with_rules(
    context: ReadContext,
    request: Request,
    related: RelatedObjects,
    effective: EffectiveEnvironment,
    *,
    has_emergency: bool,
) -> RelatedObjects:
    """Add the objects that the environment's rules refer to, such as its calendar and upstream environments."""
    stack = request.stack
    return replace(
        related,
        upstream=_upstream_environments(context, related, effective),
        destinations=tuple(_destinations(context, request, related, effective)),
        productions_ahead=tuple(each for _, each in _productions(context, related, effective)) if has_emergency else (),
        calendar=calendar_of(context, stack, effective),
        tier_calendars=tier_calendars(context, stack, effective),
        unplaced=unplaced_stops(context, effective, related.freezes),
        change_system=next(iter(change_systems_of(context, [effective]).values()), None),
    )


def in_cluster[Input: PartialInput](s: Input, cluster: str) -> Input:
    """The input as it concerns one cluster of an environment with several."""
    if s.environment is None:
        return s
    environment = s.environment.in_cluster(cluster)
    others = TargetPromotions.of(promotions_in(environment, s.objects.other_promotions))
    return _where_it_acts(with_objects(replace(s, environment=environment), other_promotions=others))


def effective_environment(
    context: ReadContext, environment: Environment, stack: tuple[Environment, ...] | None = None
) -> EffectiveEnvironment:
    """An environment with the baseline of its tier applied. The other environments are the store's, or ``stack``."""
    return apply_baseline(
        context,
        environment,
        tuple(context.store.list(Environment, context.options.root_namespace)),
        stack or tuple(context.store.list(Environment, environment.metadata.namespace)),
    )


def apply_baseline(
    context: ReadContext, environment: Environment, baselines: Iterable[Environment], stack: Iterable[Environment]
) -> EffectiveEnvironment:
    """An environment with the baseline of its tier applied. Rules that cannot be parsed are reported as problems."""
    baseline = baseline_for_tier(baselines, environment.spec.tier)
    environments = tuple(stack)
    effective = context.store.derived(
        key_of(environment),
        (environment, baseline, *environments),
        lambda: merge_baseline(environment, baseline, environments),
    )
    namespaces = (environment.metadata.namespace, context.options.root_namespace)
    unread = sorted(
        f"{key} cannot be read: {problem}" for key, problem in context.store.unreadable(_RULES, *namespaces).items()
    )
    stack_namespace = context.store.namespace(environment.metadata.namespace)
    unheld = separation_unenforced(effective, stack_namespace.labels if stack_namespace else {})
    return replace(effective, problems=(*effective.problems, *unheld, *unread)) if unheld or unread else effective


def candidate_changes(context: ReadContext, request: Request) -> tuple[ChangeRequest, ...]:
    """Return the change that the promotion uses or names, or else the open ones for its release and environment.

    If none is open, return the one that was refused while the promotion was waiting, so that the promotion ends, too.
    """
    stack, environment = request.stack, request.environment
    name = request.status.change or _referenced_change(request)
    if name is not None:
        named_change = _find_change(context, stack, name)
        return (named_change,) if named_change else ()
    if request.action is Action.ROLLBACK:
        changes = context.store.by_index(ChangeRequest, Index.CHANGES_FOR, stack, environment)
    else:
        changes = context.store.by_index(ChangeRequest, Index.CHANGES_OF_RELEASE, stack, request.release)
    covering = [change for change in changes if _change_covers(change, request)]
    for bulk_change, own_part in bulk_changes(context, stack):
        if _change_covers(own_part, request):
            # Read it by name, too: the index alone does not track its status (see runtime/keys.py).
            context.store.get(ChangeRequest, bulk_change.metadata.namespace, bulk_change.metadata.name)
            covering.append(bulk_change)
    current = tuple(c for c in covering if not c.status.has_ended)
    # A command that only asks in advance also gets unusable changes, so that it can say why they permit nothing.
    explaining = current if request.previewed_at is not None else ()
    if request.action is not Action.ROLLBACK:
        current = _chosen_for_deployment(context, request, current) or explaining
    elif len(current) > 1 or any(c.spec.release == request.release for c in current):
        current = _chosen_for_rollback(context, request, current) or explaining
    answers = {refused_at: c for c in covering if (refused_at := _refused_at(c, request)) is not None}
    return current or ((answers[max(answers)],) if answers else ())


def _chosen_for_deployment(
    context: ReadContext, request: Request, changes: tuple[ChangeRequest, ...]
) -> tuple[ChangeRequest, ...]:
    """Return the changes that can authorize the request, or else those that it has waited for, to explain why not."""
    name, created = request.environment, request.created_at
    names = name, bulk.qualified_name(request.stack, name)

    def uses(change: ChangeRequest) -> list[Use]:
        there = (use for use in change.status.used_by if use.environment in names)
        return [use for use in there if use.promotion_uid not in request.own_uids]

    def is_used_up(change: ChangeRequest) -> bool:
        environment = context.store.get(Environment, request.stack, name) if uses(change) else None
        control = effective_environment(context, environment).spec.change_control if environment else None
        has_no_attempt_left = len(uses(change)) >= allowed_attempts(control)
        return has_no_attempt_left or any(use.finished or use.unhealthy for use in uses(change))

    usable = tuple(each for each in changes if each.spec.cancel is None and not is_used_up(each))
    # A change in Review cannot be canceled to make way for another.
    usable = tuple(each for each in usable if each.status.phase is not ChangePhase.REVIEW) or usable
    awaited = (each for each in changes if all(created is not None and created < use.at for use in uses(each)))
    return tuple(each for each in usable if not is_unfit(each)) or usable or tuple(awaited)


def _chosen_for_rollback(
    context: ReadContext, request: Request, changes: tuple[ChangeRequest, ...]
) -> tuple[ChangeRequest, ...]:
    store, stack = context.store, request.stack
    release = store.get(Release, stack, request.release)
    environment = store.get(Environment, stack, request.environment)
    if release is None or environment is None:
        return changes
    history = HelmHistory(
        environment, store.others_into_target(request), store.siblings(stack, release.spec.application)
    )
    own_parts = [part for each in changes if (part := bulk.part_for_stack(each, stack)) is not None]
    chosen = {each.metadata.uid for each in changes_for_rollback(own_parts, release, history, context.now())}
    return tuple(each for each in changes if each.metadata.uid in chosen)


def bulk_changes(context: ReadContext, stack: str) -> Iterator[tuple[ChangeRequest, ChangeRequest]]:
    """The bulk changes that contain a release of ``stack``, each with the part for that stack."""
    root = context.options.root_namespace
    for bulk_change in (
        context.store.by_index(ChangeRequest, Index.BULK_CHANGES_FOR, root, stack) if stack != root else ()
    ):
        own_part = bulk.part_for_stack(bulk_change, stack)
        if own_part is not None:
            yield bulk_change, own_part


def _change_followed_by(context: ReadContext, request: Request) -> ChangeRequest | None:
    """The change in the promotion's spec.follows."""
    follows = request.promotion.spec.follows if request.promotion else None
    return _find_change(context, request.stack, follows.change) if follows else None


def _referenced_change(request: Request) -> str | None:
    """The change in spec.changeRequestRef, as ``namespace/name`` if it is in another namespace."""
    ref, stack = request.change, request.stack
    if ref is None or ref.namespace in (None, stack):
        return ref.name if ref else None
    return bulk.qualified_name(ref.namespace or "", ref.name)


def _find_change(context: ReadContext, stack: str, name: str) -> ChangeRequest | None:
    """A change of the stack, or a bulk change in the operator's namespace that includes the stack."""
    namespace, separator, plain_name = name.rpartition("/")
    if not separator:
        change = context.store.get(ChangeRequest, stack, plain_name)
        return change if change is not None and change.spec.releases is None else None
    change = (
        context.store.get(ChangeRequest, namespace, plain_name)
        if namespace == context.options.root_namespace != stack
        else None
    )
    return change if change is not None and bulk.includes_stack(change, stack) else None


def _change_covers(change: ChangeRequest, request: Request) -> bool:
    """Whether the change covers the promotion. A rollback uses the change of the deployment that it reverts."""
    environment = request.environment
    asked = request.action is Action.REMOVE, request.removal
    is_for_it = environment in change.spec.environments and (change.spec.removes, change.spec.removal) == asked
    if not is_for_it or change.debts_only:
        return False
    return change.spec.release == request.release or (
        request.action is Action.ROLLBACK and any(use.environment == environment for use in change.status.used_by)
    )


def _refused_at(change: ChangeRequest, request: Request) -> datetime | None:
    """When the change was rejected, expired, or canceled, if the promotion already existed."""
    approved, created = find(change.status.conditions, reasons.APPROVED), request.created_at
    if not change.status.has_ended or approved is None or approved.status != "False":
        return None
    return approved.last_transition_time if created is None or approved.last_transition_time >= created else None


def route_changes_of(context: ReadContext, release: Release | None) -> tuple[ChangeRequest, ...]:
    """The open changes that ask for a route for the release."""
    if release is None:
        return ()
    meta = release.metadata
    changes = context.store.by_index(ChangeRequest, Index.CHANGES_NAMING, meta.namespace, meta.name)
    still_open = (each for each in changes if not each.status.has_ended)
    asking = (each for each in still_open if requested_route(each, release) is not None)
    # Read them by name, too: the index alone does not track their status.
    return tuple(context.store.get(ChangeRequest, meta.namespace, each.metadata.name) or each for each in asking)


def release_in_stack(
    context: ReadContext,
    release: Release,
    environments: Mapping[str, EffectiveEnvironment],
    promotions: Sequence[Promotion],
) -> ReleaseInStack:
    """Return the release with the environments, promotions, and changes that decide where it goes next.

    What only a promotion under a change would need is read only if one of the changes is open.
    """
    store, stack, root = context.store, release.metadata.namespace, context.options.root_namespace
    own = store.by_index(ChangeRequest, Index.CHANGES_OF_RELEASE, stack, release.metadata.name)
    bulk = (store.get(ChangeRequest, root, each.name) for each in release.status.bulk_changes or ())
    changes = (*own, *filter(None, (part_for_stack(each, stack) for each in bulk if each is not None)))
    if all(each.status.has_ended for each in changes):
        return ReleaseInStack(release, environments, promotions, changes)
    calendars = {name: calendar_of(context, stack, each) for name, each in environments.items() if is_followed_to(each)}
    namespace = store.namespace(stack)
    return ReleaseInStack(
        release,
        environments,
        promotions,
        changes,
        hotfix_rules={name: each.spec.hotfix for name, each in calendars.items() if each and each.spec.hotfix},
        restricted=namespace.restricted if namespace else (),
        persons=persons_in_force(context.options.persons, store.list(Environment, root), [Tier.PRODUCTION]),
    )


def _productions(
    context: ReadContext, objects: RelatedObjects, start: EffectiveEnvironment, *, needs_routes: bool = False
) -> Iterator[tuple[Environment, EffectiveEnvironment]]:
    """Yield the production environments that come after ``start``, or only ``start`` if it is one itself."""
    for environment in objects.productions:
        effective = effective_environment(context, environment, objects.environments)
        if needs_routes and effective.spec.routes is None:
            continue
        if start.spec.tier is Tier.PRODUCTION:
            leads_there = start.name == effective.name
        else:
            leads_there = start.name in _upstream_environments(context, objects, effective)
        if leads_there:
            yield environment, effective


def _destinations(
    context: ReadContext, request: Request, objects: RelatedObjects, start: EffectiveEnvironment
) -> Iterator[Destination]:
    """The environments with routes to which ``start`` leads."""
    for environment, effective in _productions(context, objects, start, needs_routes=True):
        if effective.spec.routes is not None:
            calendar = calendar_of(context, environment.metadata.namespace, effective)
            parts = (part for row in environment.status.targets for part in row.parts)
            deployed = frozenset((each.application, each.digest) for each in parts)
            yield Destination(
                effective=effective,
                routes=effective.spec.routes,
                calendar=calendar,
                deployed=deployed,
                unused_change=_unused_change(context, request, effective.name),
            )


def _unused_change(context: ReadContext, request: Request, environment: str) -> str | None:
    stack, release = request.stack, request.release
    for change in context.store.by_index(ChangeRequest, Index.CHANGES_OF_RELEASE, stack, release):
        has_ended = change.status.has_ended
        if environment in change.spec.environments and not (has_ended or change.spec.removes or change.status.used_by):
            return change.metadata.name
    return None


def _upstream_environments(
    context: ReadContext, objects: RelatedObjects, effective: EffectiveEnvironment
) -> dict[str, EffectiveEnvironment]:
    """The environments that lead to this one, directly or through others."""
    by_name = {e.metadata.name: e for e in objects.environments}
    upstream: dict[str, EffectiveEnvironment] = {}
    pending = list(effective.promotes_from)
    while pending:
        name = pending.pop()
        if name in by_name and name not in upstream:
            upstream[name] = effective_environment(context, by_name[name], objects.environments)
            pending += upstream[name].promotes_from
    return upstream


def orphaned_promotions(context: ReadContext, stack: str, environment: str) -> tuple[Promotion, ...]:
    """The promotions into an environment whose Release was deleted."""
    return context.store.promotions_into(stack, "", environment)


def _changes_of_requests(context: ReadContext, requests: Iterable[Request]) -> tuple[ChangeRequest, ...]:
    """The changes of these requests: their schedules decide which one goes first."""
    by_uid: dict[str, ChangeRequest] = {}
    for request in requests:
        stack, environment = request.stack, request.environment
        ref, release = request.change, request.release
        named_change = context.store.get(ChangeRequest, stack, ref.name) if ref else None
        changes = (
            *([named_change] if named_change else ()),
            *context.store.by_index(ChangeRequest, Index.CHANGES_OF_RELEASE, stack, release),
            *(own_part for _, own_part in bulk_changes(context, stack)),
        )
        by_uid |= {change.metadata.uid: change for change in changes if environment in change.spec.environments}
    return tuple(by_uid.values())


def possible_rehearsals(context: ReadContext, release: Release) -> tuple[Promotion, ...]:
    """Return the promotions that may have tested the release's rollback: its own, and all rollbacks."""
    store, stack = context.store, release.metadata.namespace
    return (
        *store.by_index(Promotion, Index.PROMOTIONS_OF_RELEASE, stack, release.metadata.name),
        *store.by_index(Promotion, Index.ROLLBACKS_OF_APPLICATION, stack, release.spec.application),
    )


def releases_in_production(
    gate_input: PartialInput, revisions: tuple[Revision, ...], effective: EffectiveEnvironment
) -> tuple[Release, ...]:
    """The releases that are deployed in a target of tier Production."""
    if effective.spec.tier is not Tier.PRODUCTION:
        return ()
    running = {(r.version, r.release_digest) for r in running_revisions(revisions)}
    by_labels = ApplicationReleases.of(gate_input.objects.releases_by_name).by_labels
    return tuple(release for labels in sorted(running) for release in by_labels.get(labels, ()))


def helm_releases_of_others(
    context: ReadContext, release: Release, environment: Environment, revisions: Iterable[Revision] | None
) -> dict[str, str]:
    """Helm releases in the same namespace that belong to other applications, with the application.

    Without ``revisions`` from Helm's storage, according to the status of the environment.
    """
    namespace = environment.target_namespace(release.spec.application)
    shown = (each for row in environment.installed if row.namespace == namespace for each in revisions_from_status(row))
    return other_owners(
        context, release, environment.metadata.name, namespace, shown if revisions is None else revisions
    )


def changes_with_debts(
    store: Store, stack: str, environment: str, application: Release | str | None
) -> tuple[ChangeRequest, ...]:
    """The changes of a stack with open obligations for a target, under any of its names, from the store."""
    owing = store.by_index(ChangeRequest, Index.OWING_FOR, stack, environment)
    stored = store.get(Environment, stack, environment) if owing else None
    own_name = application.spec.application if isinstance(application, Release) else application
    names = service_of(stored, application).names if stored and application else (own_name,)
    return tuple(
        change
        for change in owing
        if any(has_debts_for(change, environment, name, _application(store, change)) for name in names)
    )


def _application(store: Store, change: ChangeRequest) -> str | None:
    release = store.get(Release, change.metadata.namespace, change.spec.release) if change.spec.release else None
    restored = change.debts_only.application if change.debts_only else None
    return restored or (release.spec.application if release else None)


class _ExpectedRights(Rights):
    """The last answers. Whoever was not asked about yet, such as a new approver, is expected to hold the role."""

    def may(self, question: Question) -> bool | None:
        answer = self.answers.get(question)
        return ASSUMED_RIGHTS.may(question) if answer is None else answer


class _ContextWithLastSeen(ReadContext, Protocol):
    """The part of the operator's Deps that has no ports."""

    @property
    def last_seen(self) -> LastSeen:
        """What was last read from the clusters."""


def remember_input(deps: _ContextWithLastSeen, gate_input: PartialInput) -> None:
    """Keep what was observed for a promotion that goes on waiting, for ``expected_input``."""
    # The objects are taken from the store again. Kept here, their outdated versions would stay in memory.
    clusters = gate_input.in_each_cluster
    observed = tuple((each.environment.cluster if each.environment else None, each.observed) for each in clusters)
    deps.last_seen.record_observed(gate_input.request.actual_promotion.metadata.uid, observed)


def expected_input(deps: _ContextWithLastSeen, promotion: Promotion) -> PartialInput | None:
    """Return an input from current objects and the last pass's observations; None if there was no pass.

    It only predicts whether a promotion is about to start. Never start or end anything because of it.
    """
    observed = deps.last_seen.take_observed(promotion.metadata.uid)
    if observed is None:
        return None
    s = build_gate_input(deps, Request.of(promotion))
    first, *others = (_as_last_read(s, cluster, last) for cluster, last in observed)
    return replace(first, other_clusters=tuple(others))


def _as_last_read(s: PartialInput, cluster: str | None, last: Observed) -> PartialInput:
    observed = replace(
        last,
        rights=_ExpectedRights(last.rights.answers, persons=s.observed.rights.persons),
        adverse_events=s.observed.adverse_events or last.adverse_events,
        # The store's objects may have another context, and other signatures, than those of the last reading.
        context=None,
        unchecked_artifacts=frozenset(),
    )
    return replace(s if cluster is None else in_cluster(s, cluster), observed=observed)
