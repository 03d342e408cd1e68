"""Tells the connector which commits of a release to look up on its Git server, and seals what it has found.

The operator writes ``status.sourceRequest``. The connector answers in ``status.source``, the "reading", which has the
pull requests of these commits and their reviews.
"""

from collections.abc import Collection, Iterator, Mapping, Sequence
from contextlib import nullcontext

from lockflight.api import reasons
from lockflight.api.changerequest import ChangeRequest
from lockflight.api.environment import Environment
from lockflight.api.promotion import Action, Promotion
from lockflight.api.release import Release, Source
from lockflight.api.reviews import MAX_JOINS, MAX_PEOPLE, SourceRequest
from lockflight.policy.changes.debts import open_debts
from lockflight.policy.common.request import Request
from lockflight.policy.gates import applies
from lockflight.policy.promotions.gate_input import EffectiveEnvironment
from lockflight.policy.releases.versions import version_order
from lockflight.policy.supply_chain.git import repository_name
from lockflight.policy.supply_chain.reviews.chain import is_answered
from lockflight.policy.supply_chain.reviews.claims import refs_to_confirm, refuse_claims, review_branches
from lockflight.policy.supply_chain.reviews.judgment import reading_entry
from lockflight.policy.supply_chain.reviews.origin import claimed_commit, running_commits, source_of, starts_in
from lockflight.workflow.history.passed_environments import current_targets
from lockflight.workflow.runtime.deps import Deps
from lockflight.workflow.runtime.keys import Index


def source_request(
    deps: Deps,
    release: Release,
    effective_environments: Mapping[str, EffectiveEnvironment],
    promotions: Collection[Promotion],
) -> SourceRequest | None:
    """``status.sourceRequest``: what the environments with ``entry.reviews`` need that the release may still enter."""
    stack = release.metadata.namespace
    asking = [(each, entry) for each in effective_environments.values() if (entry := each.spec.entry) and entry.reviews]
    if not asking:
        return None
    awaited = {each.spec.environment_ref.name for each in promotions if not each.status.has_ended}
    refs: list[str] = []
    since: list[str] = []
    branches: set[str] = set()
    exempt: set[str] = set()
    # Releases that nothing waits for do not subscribe to changes, because there may be thousands.
    with nullcontext() if awaited else deps.store.without_tracking():
        releases = deps.store.siblings(stack, release.spec.application)
        source = source_of(release, releases) or Source()
        for effective, entry in asking:
            is_judged = applies(reasons.SOURCE, Action.DEPLOY, effective.spec.tier) and not effective.spec.retired
            request = Request(stack=stack, release=release.metadata.name, environment=effective.name)
            if not is_judged or refuse_claims(request, release, releases, entry) is not None:
                continue
            branches.update(review_branches(entry))
            exempt.update((entry.reviews and entry.reviews.exempt) or ())
            for running in _replaced(deps, release, effective.name, is_awaited=effective.name in awaited):
                refs += refs_to_confirm(source, entry)
                since += (c for start in starts_in(effective, release, releases, running) for c in start.candidates)
    repository, revision = repository_name(source.repository or ""), claimed_commit(release, releases)
    if not refs or repository is None or revision is None:
        return None
    return SourceRequest(
        repository=repository,
        revision=revision,
        refs=tuple(sorted(set(refs))),
        since=tuple(sorted(set(since)))[:MAX_JOINS],
        branches=tuple(sorted(branches))[:MAX_PEOPLE],
        exempt=tuple(sorted(exempt))[:MAX_PEOPLE],
    )


def _replaced(deps: Deps, release: Release, name: str, *, is_awaited: bool) -> Iterator[Sequence[str]]:
    """The commits that the release would replace in the environment, and those that an emergency has replaced."""
    stack, application = release.metadata.namespace, release.spec.application
    environment = deps.store.get(Environment, stack, name)
    targets = [
        each for each in (current_targets(deps, environment) if environment else ()) if each.application == application
    ]
    is_higher = not targets or any(
        version_order(each.version) < version_order(release.spec.version) for each in targets
    )
    if is_awaited or is_higher:
        yield running_commits(release, deps.store.siblings(stack, application), targets, name)
    for change in deps.store.by_index(ChangeRequest, Index.CHANGES_OF_RELEASE, stack, release.metadata.name):
        for debt in open_debts(change):
            if debt.environment == name and debt.replaced_commits is not None:
                yield debt.replaced_commits


async def seal_reading(deps: Deps, release: Release) -> None:
    """Record the reading of a release once it answers the request. Raises PortError."""
    request, reading = release.status.source_request, release.status.source
    if request is None or reading is None:
        return
    with deps.store.without_tracking():
        releases = deps.store.siblings(release.metadata.namespace, release.spec.application)
    if is_answered(request, reading, (each.status.source for each in releases.values() if each.status.source)):
        await deps.audit.seal(release.metadata.namespace, reading_entry(release, reading))
