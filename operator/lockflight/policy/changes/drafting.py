"""Drafts the change for a release, where the environment asks the operator for that (``changeControl.draft``).

The file also chooses the rollback plan that a new change proposes.
"""

from collections.abc import Iterator, Mapping, Sequence

from lockflight.api.changerequest import ChangeRequest, ChangeRequestSpec, DeclaredRisk, RollbackPlan, Strategy
from lockflight.api.common import ChangeType, Ref
from lockflight.api.promotion import Action, Promotion
from lockflight.api.release import Release
from lockflight.policy.changes.risk import Risk
from lockflight.policy.changes.rollback_strategies import Reversal, advised_strategy
from lockflight.policy.promotions.automatic import (
    higher_version_promoted,
    moves_by_itself,
    upstream_passed,
    was_deployed_to,
)
from lockflight.policy.promotions.gate_input import EffectiveEnvironment
from lockflight.policy.targets.absence import why_it_stays_away


def environments_to_draft_for(
    release: Release,
    environments: Mapping[str, EffectiveEnvironment],
    uids: Mapping[str, str],
    promotions: Sequence[Promotion],
    releases: Sequence[Release],
    changes: Sequence[ChangeRequest],
) -> Iterator[str]:
    """Yield the environments that this release may enter next and that need a draft.

    No second change is drafted after one was rejected, canceled, or expired. ``promotions`` and ``releases`` are those
    that ``ApplicationHistory`` selects, ``changes`` those of the stack.
    """
    if not moves_by_itself(release):
        return
    name = release.metadata.name
    requested = {e for change in changes if change.spec.release == name for e in change.spec.environments}
    for environment, effective in sorted(environments.items()):
        control = effective.spec.change_control
        if control is None or not control.draft or effective.problems or environment in requested:
            continue
        into_environment = [p for p in promotions if p.spec.environment_ref.name == environment]
        own = (p for p in into_environment if p.spec.release_ref.name == name and p.spec.action is Action.DEPLOY)
        has_open_promotion = any(not p.status.has_ended for p in own)
        may_enter_next = (
            bool(effective.promotes_from)
            and upstream_passed(release, effective, environments, uids)
            and not was_deployed_to(release, environment, uids)
            and not higher_version_promoted(release, into_environment, releases)
            and why_it_stays_away(release, effective, environments.values()) is None
        )
        if has_open_promotion or may_enter_next:
            yield environment


def draft_change(  # noqa: PLR0913
    release: Release,
    environment: str,
    risk: Risk | None,
    *,
    first: bool,
    irreversible: bool,
    pattern: str | None,
    reversals: Sequence[Reversal] = (),
) -> ChangeRequestSpec:
    """Return a Standard change if ``pattern`` names one that fits, or else a Normal one.

    Without ``risk``, the assessment is left to the person who creates the change. With ``reversals``, the rollback
    plan is one that they accept.
    """
    usual_plan = draft_rollback_plan(release, first=first, irreversible=irreversible)
    name, version = release.spec.application, release.spec.version
    title, what = f"{name} {version} to {environment}", "is to be deployed to"
    if release.awaits_adoption:
        title, what = f"Adopt {name} {version} in {environment}", "already runs, and is to be the starting point of"
    return ChangeRequestSpec(
        type=ChangeType.STANDARD if pattern else ChangeType.NORMAL,
        title=title[:256],
        reason=f"{release.metadata.name} {what} {environment}, which requires a change.",
        release_ref=Ref(name=release.metadata.name),
        environments=(environment,),
        standard_change_ref=Ref(name=pattern) if pattern else None,
        risk=DeclaredRisk(assessment=_assessment(risk)) if risk else None,
        rollback_plan=possible_rollback_plan(release, reversals) if reversals else usual_plan,
    )


def _assessment(risk: Risk) -> str:
    reasons = "; ".join(risk.reasons) or "nothing increases it"
    text = f"Drafted by Lockflight. Computed risk: {risk.level} ({reasons}). Check this before you submit the change."
    return text[:1024]


def draft_rollback_plan(release: Release, *, first: bool, irreversible: bool) -> RollbackPlan | None:
    """Return the release's own rollback plan, or else one with Helm; None if people have to write it."""
    if release.awaits_adoption:
        step = "Nothing is deployed. To undo the adoption, hand the service back to its old deployer (docs/leaving.md)."
        return RollbackPlan(strategy=Strategy.MANUAL, steps=(step,))
    plan = release.spec.rollback_plan
    if plan is not None and not (first and plan.strategy is Strategy.HELM_ROLLBACK):
        return RollbackPlan(strategy=plan.strategy, steps=plan.steps)
    if irreversible:
        return None
    return RollbackPlan(
        strategy=Strategy.UNINSTALL if first else Strategy.HELM_ROLLBACK, steps=plan.steps if plan else ()
    )


def possible_rollback_plan(release: Release, targets: Sequence[Reversal]) -> RollbackPlan | None:
    """Return a plan that passes gate RollbackPlan in all ``targets``; None if people have to write it."""
    is_irreversible = any(each.irreversible for each in targets)
    plan = draft_rollback_plan(release, first=all(each.is_empty for each in targets), irreversible=is_irreversible)
    if plan is None or not any(each.objection(plan.strategy) for each in targets):
        return plan
    if (strategy := advised_strategy(targets)) is not Strategy.MANUAL:
        return RollbackPlan(strategy=strategy)
    former_name = next((each.former_name for each in targets if each.former_name), None)
    if former_name is None or is_irreversible:
        return None
    step = f"Deploy a new version of {release.spec.application} with the charts and values that {former_name} had."
    return RollbackPlan(strategy=Strategy.ROLL_FORWARD, steps=(step,))
