"""A release with all that takes it along its route, from the store."""

from collections.abc import Mapping, Sequence

from lockflight.api.changerequest import ChangeRequest
from lockflight.api.common import Tier
from lockflight.api.environment import Environment
from lockflight.api.promotion import Promotion
from lockflight.api.release import Release
from lockflight.policy.approvals.chart_values import persons_in_force
from lockflight.policy.changes.bulk import part_for_stack
from lockflight.policy.changes.following import Follower, is_followed_to
from lockflight.policy.snapshot import EffectiveEnvironment
from lockflight.workflow.gather.rule_lookup import calendar_of
from lockflight.workflow.runtime.context import ReadContext
from lockflight.workflow.runtime.keys import Index


def follower_of(
    context: ReadContext,
    release: Release,
    environments: Mapping[str, EffectiveEnvironment],
    promotions: Sequence[Promotion],
) -> Follower:
    """Unless one of its changes is open, it does not read what only a promotion under them would need."""
    store, stack, root = context.store, release.metadata.namespace, context.options.root_namespace
    own = store.by_index(ChangeRequest, Index.CHANGES_OF_RELEASE, stack, release.metadata.name)
    bulk = (store.get(ChangeRequest, root, each.name) for each in release.status.bulk_changes or ())
    changes = (*own, *filter(None, (part_for_stack(each, stack) for each in bulk if each is not None)))
    if all(each.status.phase and each.status.phase.ended for each in changes):
        return Follower(release, environments, promotions, changes)
    calendars = {name: calendar_of(context, stack, each) for name, each in environments.items() if is_followed_to(each)}
    namespace = store.namespace(stack)
    return Follower(
        release,
        environments,
        promotions,
        changes,
        hotfix_rules={name: each.spec.hotfix for name, each in calendars.items() if each and each.spec.hotfix},
        restricted=namespace.restricted if namespace else (),
        persons=persons_in_force(context.options.persons, store.list(Environment, root), [Tier.PRODUCTION]),
    )
