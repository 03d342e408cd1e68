"""Decides which promotions the operator creates once a change is raised, so that its release "follows" it.

This applies with ``spec.routes.automatic`` (docs/routes.md). A change gets one promotion per environment on the way to
production, and only where its release has never been. Whatever ends that promotion, the next one is a person's
decision. All are created at once, so that their closed gates show early. ``autoPromote`` instead would send every
build, with or without a change, and bar nobody from signing off.
"""

from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass, field

from lockflight.api.changerequest import ChangeRequest
from lockflight.api.common import Tier
from lockflight.api.environment import Require
from lockflight.api.promotion import MAX_RAISERS, Action, ChangeRef, Following, Phase, Promotion
from lockflight.api.release import MAX_FOLLOWED, Followed, Release, ReleaseType
from lockflight.api.releasecalendar import HotfixRule
from lockflight.policy.approvals.persons import BUILT_IN, Persons
from lockflight.policy.approvals.separation_of_duties import lacks_submission
from lockflight.policy.changes.bulk import change_name_in_stack
from lockflight.policy.changes.standard import is_unfit
from lockflight.policy.common.object_names import numbered, promotion_name
from lockflight.policy.promotions.automatic import AutomaticPromotion, moves_by_itself
from lockflight.policy.promotions.gate_input import EffectiveEnvironment
from lockflight.policy.releases.base_release import all_deployment_records
from lockflight.policy.releases.versions import version_order
from lockflight.policy.targets.absence import why_it_stays_away


@dataclass(frozen=True, slots=True)
class ReleaseInStack:
    """A release in its stack, with its own promotions and the changes that name it."""

    release: Release
    environments: Mapping[str, EffectiveEnvironment]
    promotions: Sequence[Promotion]
    changes: Sequence[ChangeRequest]
    hotfix_rules: Mapping[str, HotfixRule] = field(default_factory=dict)
    """By production environment."""
    restricted: Collection[str] = ()
    """The environments to which only certain people may promote."""
    persons: Persons = BUILT_IN


def is_followed_to(production: EffectiveEnvironment) -> bool:
    """Whether releases follow the changes for this environment."""
    routes = production.spec.routes
    return production.spec.tier is Tier.PRODUCTION and routes is not None and bool(routes.automatic)


def followed_destination(name: str, environments: Mapping[str, EffectiveEnvironment]) -> str | None:
    """The production environment whose changes take releases into this environment; None if there is none."""
    effective = environments.get(name)
    if effective is None or effective.spec.auto_promote or _is_manual(effective):
        return None
    destinations = sorted(filter(is_followed_to, environments.values()), key=lambda each: each.name != name)
    return next((each.name for each in destinations if name in leading_to(each, environments)), None)


def missing_change(in_stack: ReleaseInStack, name: str) -> str | None:
    """Return the production environment whose change, once raised, would take the release into environment ``name``."""
    production = followed_destination(name, in_stack.environments)
    if production is None or in_stack.release.spec.adopts is not None or not _may_enter(in_stack, name):
        return None
    has_change = any(_is_open(each) and production in each.spec.environments for each in in_stack.changes)
    return production if not has_change and _is_ahead_of(in_stack, in_stack.environments[production]) else None


def followed_changes(in_stack: ReleaseInStack) -> tuple[Followed, ...]:
    """Return the environments in which each open change has had its promotion, even if that promotion was deleted."""
    open_changes = {each.metadata.uid: each for each in in_stack.changes if _is_open(each)}
    rows = [each for each in in_stack.release.status.followed or () if each.change_uid in open_changes]
    rows += [
        Followed(environment=promotion.spec.environment_ref.name, change_uid=uid)
        for uid, change in open_changes.items()
        for promotion in in_stack.promotions
        if _serves(promotion, change)
    ]
    return tuple(sorted(set(rows), key=lambda each: (each.environment, each.change_uid)))[:MAX_FOLLOWED]


def following_promotions(in_stack: ReleaseInStack) -> Iterator[AutomaticPromotion]:
    """The promotions to create now. They pass every gate, and most of them wait for days."""
    release, followed = in_stack.release, followed_changes(in_stack)
    # With a full list, an abort might be forgotten.
    if not moves_by_itself(release) or len(followed) >= MAX_FOLLOWED:
        return
    stack, taken = release.metadata.namespace, {each.metadata.name for each in in_stack.promotions}
    for name, change in _environments_on_its_way(in_stack).items():
        has_had_one = Followed(environment=name, change_uid=change.metadata.uid) in followed
        if has_had_one or not _may_enter(in_stack, name, change):
            continue
        meta = change.metadata
        reference = ChangeRef(name=meta.name, namespace=meta.namespace if meta.namespace != stack else None)
        yield AutomaticPromotion(
            numbered(promotion_name(release.metadata.name, name), taken),
            name,
            follows=Following(change=change_name_in_stack(change, stack), raised_by=_raisers(change)),
            change=reference if name in change.spec.environments else None,
        )


def _environments_on_its_way(in_stack: ReleaseInStack) -> dict[str, ChangeRequest]:
    """Map each environment to the change that takes the release there, preferring one that names it."""
    environments: dict[str, ChangeRequest] = {}
    for production in filter(is_followed_to, in_stack.environments.values()):
        change = _only_change(in_stack, production.name)
        if change is not None and _is_ahead_of(in_stack, production):
            environments = dict.fromkeys(_route(in_stack, production, change), change) | environments
            if production.name in environments:
                environments[production.name] = change
    return environments


def _only_change(in_stack: ReleaseInStack, environment: str) -> ChangeRequest | None:
    """Return the one change that the release can follow; None for several, or for an emergency.

    Among several, people choose. An emergency comes with its own promotions.
    """
    changes = [each for each in in_stack.changes if _is_open(each) and environment in each.spec.environments]
    changes = [each for each in changes if not is_unfit(each)] or changes
    if len(changes) != 1:
        return None
    (change,) = changes
    is_raised = change.metadata.creator is not None and not lacks_submission(change, in_stack.persons)
    is_used = any(each.environment == environment for each in change.status.used_by)
    can_bar_everybody = len(_raisers(change)) <= MAX_RAISERS
    is_excluded = is_used or change.spec.hold or change.is_emergency
    return change if is_raised and can_bar_everybody and not is_excluded else None


def _is_ahead_of(in_stack: ReleaseInStack, production: EffectiveEnvironment) -> bool:
    """Whether the release is new to production. Otherwise, the change is for a rollback, values, or a retry."""
    spec = in_stack.release.spec
    running = production.environment.targets_of(spec.application) if production.environment else ()
    is_newer = all(version_order(each.version) < version_order(spec.version) for each in running)
    return is_newer and not _has_been_in(in_stack, production.name)


def _route(in_stack: ReleaseInStack, production: EffectiveEnvironment, change: ChangeRequest) -> Iterator[str]:
    """The environments of the route that the release does not enter by ``autoPromote``."""
    is_hotfix = change.spec.hotfix is not None and in_stack.release.spec.type is ReleaseType.HOTFIX
    rule = in_stack.hotfix_rules.get(production.name) if is_hotfix else None
    way = leading_to(production, in_stack.environments)
    skipped = {
        name for name, each in way.items() if rule and each is not production and each.spec.tier not in rule.tiers
    }
    for name, each in way.items():
        comes_anyway = each.spec.auto_promote and skipped.isdisjoint(each.promotes_from)
        needs_other_change = each.spec.tier is Tier.PRODUCTION and name not in change.spec.environments
        if not (name in skipped or comes_anyway or needs_other_change):
            yield name


def leading_to(
    production: EffectiveEnvironment, environments: Mapping[str, EffectiveEnvironment]
) -> dict[str, EffectiveEnvironment]:
    """The environment, and all that a release has to pass before. Where any one of several will do, people choose."""
    way, remaining = {}, [production]
    while remaining:
        each = remaining.pop()
        if each.name not in way and each.spec.tier is not Tier.LOCAL:
            way[each.name] = each
            if each.spec.require is not Require.ANY or len(each.promotes_from) == 1:
                remaining += (environments[name] for name in each.promotes_from if name in environments)
    return way


def _may_enter(in_stack: ReleaseInStack, name: str, change: ChangeRequest | None = None) -> bool:
    release, effective = in_stack.release, in_stack.environments[name]
    is_closed = effective.spec.retired or effective.problems or release.status.refusal_by(name)
    still_open = (each for each in _into(in_stack, name) if not each.status.has_ended)
    is_under_way = any(change is None or not _is_stranded(in_stack, each, change) for each in still_open)
    if is_closed or is_under_way or _is_manual(effective) or name in in_stack.restricted:
        return False
    return not _has_been_in(in_stack, name) and not why_it_stays_away(
        release, effective, in_stack.environments.values()
    )


def _is_stranded(in_stack: ReleaseInStack, promotion: Promotion, change: ChangeRequest) -> bool:
    """Whether the promotion waits under a deleted or unfit change, so that one under ``change`` supersedes it."""
    spec, stack = promotion.spec, promotion.metadata.namespace
    if spec.follows is None or spec.change_request_ref is None or promotion.status.execution or is_unfit(change):
        return False
    followed = (each for each in in_stack.changes if change_name_in_stack(each, stack) == spec.follows.change)
    return all(map(is_unfit, followed))


def _is_manual(effective: EffectiveEnvironment) -> bool:
    """Whether the environment or its baseline sets ``autoPromote: false``. The default of a tier does not count."""
    written = (each.spec.auto_promote for each in (effective.environment, effective.baseline) if each is not None)
    return next((each for each in written if each is not None), None) is False


def _has_been_in(in_stack: ReleaseInStack, name: str) -> bool:
    has_deployment_record = any(each.name == name for each in all_deployment_records(in_stack.release))
    return has_deployment_record or any(each.status.execution is not None for each in _into(in_stack, name))


def _into(in_stack: ReleaseInStack, name: str) -> Iterator[Promotion]:
    return (each for each in in_stack.promotions if each.spec.environment_ref.name == name)


def _is_open(change: ChangeRequest) -> bool:
    has_ended = change.status.has_ended
    return not (has_ended or change.spec.cancel or change.spec.removes or change.metadata.deletion_timestamp)


def _serves(promotion: Promotion, change: ChangeRequest) -> bool:
    """Whether the promotion is, or was, the change's. An expired one is not, because an edit may revive the change."""
    spec, ended_at, raised_at = promotion.spec, promotion.status.finished_at, change.metadata.creation_timestamp
    if spec.action is not Action.DEPLOY or promotion.status.phase is Phase.EXPIRED:
        return False
    if ended_at is not None and raised_at is not None and ended_at < raised_at:
        return False
    if spec.change_request_ref is not None:
        return spec.change_request_ref.name == change.metadata.name
    # An abort also counts for a change for another production environment, which needs the same test.
    if spec.follows is None or spec.abort:
        return True
    return spec.follows.change == change_name_in_stack(change, promotion.metadata.namespace)


def _raisers(change: ChangeRequest) -> tuple[str, ...]:
    """Who has created, submitted, or edited the change. An edit, such as the end of a hold, can set off promotions."""
    submitters = (each.by for each in reversed(change.status.submissions))
    return tuple(dict.fromkeys(filter(None, (change.metadata.creator, *submitters, *sorted(change.metadata.editors)))))
