"""Computes which environments a release has passed, and what runs in an environment, from the stored promotions.

The statuses of the Release and the Environment show the same, but only after they were reconciled, and on a busy
operator, promotions come first. So what gates need is computed again before a start. Waiting for the other
reconciliations would delay every promotion, and could not tell when they are complete. A new gate that reads such a
status needs a case in tests/workflow/runtime/test_outdated_status.py.
"""

from collections.abc import Mapping

from lockflight.api.environment import Environment, TargetStatus
from lockflight.api.promotion import Promotion
from lockflight.api.release import DeploymentRecord, Release
from lockflight.policy.history.passed_environments import updated_deployment_records
from lockflight.policy.promotions.gate_input import EffectiveEnvironment
from lockflight.policy.promotions.waves import targets_and_copies
from lockflight.policy.releases.relevant_builds import ApplicationHistory
from lockflight.workflow.runtime.deps import Deps
from lockflight.workflow.runtime.keys import Index


def current_deployment_records(
    deps: Deps,
    release: Release,
    environments: Mapping[str, Environment],
    effective_environments: Mapping[str, EffectiveEnvironment],
) -> tuple[DeploymentRecord, ...]:
    """Return ``status.environments`` of the release, updated with what promotions have done since."""
    needs = {name: tuple(e.spec.exit.sign_offs) if e.spec.exit else () for name, e in effective_environments.items()}
    promotions = _relevant_promotions(deps, release)
    return updated_deployment_records(
        release.status.environments, release, promotions, environments, deps.clock.now(), needs, deps.options.persons
    )


def current_targets(deps: Deps, environment: Environment) -> tuple[TargetStatus, ...]:
    """The targets in the environment's status, updated with everything that its promotions have done since."""
    return current_targets_and_copies(deps, environment)[0]


def current_targets_and_copies(
    deps: Deps, environment: Environment
) -> tuple[tuple[TargetStatus, ...], tuple[TargetStatus, ...]]:
    """Return ``current_targets``, and the installations that a move has left running in old namespaces."""
    stack = environment.metadata.namespace
    promotions = deps.store.by_index(Promotion, Index.PROMOTIONS_INTO, stack, environment.metadata.name)
    # Only immutable fields are used: application and version.
    with deps.store.without_tracking():
        releases = [deps.store.get(Release, stack, name) for name in {p.spec.release_ref.name for p in promotions}]
    return targets_and_copies(environment, promotions, {r.metadata.name: r for r in releases if r is not None})


def application_history(deps: Deps, release: Release) -> ApplicationHistory:
    """The history of the release's application. Changes of it do not trigger a reconciliation."""
    store, stack, application = deps.store, release.metadata.namespace, release.spec.application
    indexes = (Index.PROMOTIONS_OF_APPLICATION, Index.RELEASES_OF_APPLICATION)
    with store.without_tracking():
        return store.cached(
            ("history", stack, application),
            [(index, stack, application) for index in indexes],
            lambda: ApplicationHistory(store.promotions_of(stack, application), store.siblings(stack, application)),
        )


def _relevant_promotions(deps: Deps, release: Release) -> tuple[Promotion, ...]:
    """Return the release's promotions, and those that can replace it, or restore it when they fail."""
    history = application_history(deps, release)
    if history.is_deploying or any(row.running_since is not None for row in release.status.environments):
        # This read only subscribes to changes. Old releases do not, because there may be thousands.
        deps.store.promotions_of(release.metadata.namespace, release.spec.application)
    return history.promotions_for(release)
