"""Collects the layers of Helm values from the store, to find values that a deployment would lose. Does no I/O.

For example, a hotfix omits the ``replicas: 6`` that production runs with, or a release lists values under "prdo". The
layers are the release's values, the environment's, and those of the release that runs. The operator and the commands
both use this file; ``lost_values.py`` adds the content of ConfigMaps and Secrets.
"""

from collections.abc import Collection, Iterable, Iterator
from dataclasses import replace
from functools import cache, partial

from lockflight.api.changerequest import ChangeRequest
from lockflight.api.common import ENVIRONMENT_LABEL, Tier
from lockflight.api.environment import Environment
from lockflight.api.release import Release
from lockflight.policy.common.request import Request
from lockflight.policy.plans.values.lost import Layers, Names
from lockflight.policy.plans.values.lost_model import LostValues
from lockflight.policy.promotions.gate_input import EffectiveEnvironment
from lockflight.policy.promotions.rollback import follows_history
from lockflight.policy.releases.services import names_ever_in, service_of
from lockflight.policy.rules.unknown_names import applications_in
from lockflight.workflow.calendar.unplaced import had_environment
from lockflight.workflow.gates.stored_input import bulk_changes, effective_environment
from lockflight.workflow.runtime.context import ReadContext, applications_of
from lockflight.workflow.runtime.keys import Index


def layers_of(
    context: ReadContext,
    release: Release,
    environment: Environment,
    effective: EffectiveEnvironment,
    running: Iterable[Release] = (),
) -> Layers:
    """Return the layers without the content of ``valuesFrom``. ``running`` has what Helm's storage shows."""
    store, stack = context.store, environment.metadata.namespace
    rows = [row for name in effective.names_of(release) for row in environment.targets_of(name)]
    # Specs and the plans of past deployments never change, and the environment tells when something else runs.
    with store.without_tracking():
        releases = store.siblings(stack, release.spec.application)
        recorded = (store.get(Release, stack, name) for row in rows for name in row.running_releases)
        found = {each.metadata.name: each for each in tuple(running) or recorded if each is not None}
        promotions = [(store.promotion(row.promotion_uid), row.namespace) for row in rows]
        productions = (each for each in store.list(Environment, stack) if each.spec.tier is Tier.PRODUCTION)
        others = [
            effective_environment(context, each)
            for each in (productions if release.spec.based_on else ())
            if each.metadata.name != effective.name and not each.spec.retired
        ]
    # The plan of a rollback names Helm's history instead of the sources.
    deployments = ((each, address) for each, address in promotions if each and not follows_history(Request.of(each)))
    plans = [plan for each, address in deployments if (plan := each.status.plan_at(address))]
    return Layers(
        release=release,
        environment=environment,
        effective=effective,
        names=Names(
            environments=partial(_tiers_elsewhere, context, stack, releases.values()),
            is_application=partial(_is_application, context, stack),
            services=cache(partial(_services, context, environment)),
        ),
        running=tuple(found.values()),
        running_sources={name for plan in plans for part in plan.components for name in part.values_from}
        if plans
        else None,
        releases=releases,
        other_productions=others,
    )


def _tiers_elsewhere(context: ReadContext, stack: str, releases: Iterable[Release], name: str) -> set[Tier] | None:
    """Return the tiers of other stacks' environments with this name; None if this stack has or had one, too.

    This tells a slip from a shared file: values for "qa", another stack's test environment, are not lost in production
    here. Values for a name that no stack has, or for another stack's production, probably are.
    """
    store = context.store
    if store.get(Environment, stack, name) is not None or had_environment(context, stack, name):
        return None
    if any(deployment_record.name == name for each in releases for deployment_record in each.status.environments):
        return None
    # No stack is woken by another. Whatever waits for this is checked regularly.
    with store.without_tracking():
        return {each.spec.tier for each in _environments(context, None) if each.metadata.name == name}


def _environments(context: ReadContext, stack: str | None) -> list[Environment]:
    root = context.options.root_namespace
    return [each for each in context.store.list(Environment, stack) if each.metadata.namespace != root]


def _is_application(context: ReadContext, stack: str, name: str, anywhere: bool) -> bool:  # noqa: FBT001
    # An application seldom stops being known, and whatever waits for one is checked regularly.
    with context.store.without_tracking():
        if name in context.store.applications(stack):
            return True
        environments = _environments(context, None if anywhere else stack)
        has_run = any(name in names_ever_in(each) for each in environments)
        return has_run or any(each == name for _, each in applications_of(context, environments))


def _services(context: ReadContext, environment: Environment) -> Collection[str]:
    """Return the applications that have a release, an entry, or a namespace there, unless they have left.

    All of them get the environment's shared Secrets. If two of those set ``db.password``, the later one wins for every
    application, and so one application would get another's password.
    """
    store, meta = context.store, environment.metadata
    namespaces = (n.name for n in store.namespaces_of(meta.namespace) if n.labels.get(ENVIRONMENT_LABEL) == meta.name)
    names = {
        *store.applications(meta.namespace),
        *(
            name
            for spec in environment.spec.by_cluster()
            for _, each in spec.levels()
            for name in each.applications or ()
        ),
        *applications_in(environment, namespaces),
    }
    return [name for name in names if service_of(environment, name).absence is None]


def open_changes_of(context: ReadContext, release: Release) -> Iterator[ChangeRequest]:
    """Yield the open changes that deploy the release, including bulk changes."""
    store, stack, name = context.store, release.metadata.namespace, release.metadata.name
    own = store.by_index(ChangeRequest, Index.CHANGES_OF_RELEASE, stack, name)
    for listed in (*own, *(each for each, part in bulk_changes(context, stack) if part.spec.release == name)):
        # Read it by name, too: the index alone does not track its status.
        change = store.get(ChangeRequest, listed.metadata.namespace, listed.metadata.name) or listed
        if change.is_open and not change.spec.removes:
            yield change


def as_accepted(
    context: ReadContext, release: Release, environment: str, found: Iterable[LostValues]
) -> Iterator[LostValues]:
    """Yield the losses, each with the approver who has accepted it in an open change, if any.

    An approver accepts a loss by its name, such as ``values-of-shop-1.2.0``. The change lists it in ``status.undoes``
    beside the undone hotfixes, which is why the field with that name is called ``fix``.
    """
    stack = release.metadata.namespace
    for lost in found:
        keys = {(environment, lost.name), (f"{stack}/{environment}", f"{stack}/{lost.name}")}
        rows = (
            row for each in (open_changes_of(context, release) if lost.name else ()) for row in each.status.undoes or ()
        )
        people = (row.accepted_by for row in rows if row.accepted_by and (row.environment, row.fix) in keys)
        yield replace(lost, accepted_by=next(people, ""))
