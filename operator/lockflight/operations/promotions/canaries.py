"""Records a person's decision to resume a paused canary (a gradual rollout), or to skip its analysis."""

from collections.abc import Iterable

from lockflight.api.canaries import CanaryStatus
from lockflight.api.kinds import PROMOTION
from lockflight.api.promotion import Promotion
from lockflight.operations.common.errors import CliError
from lockflight.operations.common.manifests import Manifest
from lockflight.operations.common.objects import signed_entry
from lockflight.operations.common.permissions import append_result
from lockflight.operations.common.session import Session
from lockflight.policy.promotions.canaries.progress import paused_canaries, running_canaries


def choose_paused(app: Session, promotion: Promotion, name: str | None) -> CanaryStatus:
    """The paused canary with this name, or the only one. Raises CliError."""
    return _choose(app, promotion, paused_canaries(promotion), name, "is paused")


def choose_running(app: Session, promotion: Promotion, name: str | None) -> CanaryStatus:
    """The unfinished canary with this name, or the only one. Raises CliError."""
    return _choose(app, promotion, running_canaries(promotion), name, "is running")


def resume_canary(app: Session, promotion: Promotion, canary: CanaryStatus, comment: str | None) -> Manifest:
    """Decide to end the pause that ``canary`` shows, and no later one. Returns the promotion."""
    return _decide(app, promotion, canary, pause=canary.pause, comment=comment)


def skip_canary(app: Session, promotion: Promotion, canary: CanaryStatus, reason: str) -> Manifest:
    """Decide to skip the remaining steps. Returns the promotion. Raises CliError without an emergency."""
    if not canary.may_skip:
        name = promotion.metadata.name
        msg = (
            f"skipping the analysis needs an emergency change, and promotion {name} has none: let the canary "
            f"finish, or run {app.command(f'abort {name}')} and promote the release under an emergency change"
        )
        raise CliError(msg)
    return _decide(app, promotion, canary, skip=True, comment=reason)


def _choose(
    app: Session, promotion: Promotion, candidates: Iterable[CanaryStatus], name: str | None, condition: str
) -> CanaryStatus:
    found = [each for each in candidates if name in (None, each.name)]
    if len(found) > 1:
        msg = f"more than one canary {condition}: add --canary {' or --canary '.join(each.name for each in found)}"
        raise CliError(msg)
    if not found:
        own = promotion.metadata.name
        msg = f"no canary {f'{name} ' if name else ''}of promotion {own} {condition}: see {app.command(f'why {own}')}"
        raise CliError(msg)
    return found[0]


def _decide(app: Session, promotion: Promotion, canary: CanaryStatus, **fields: object) -> Manifest:
    meta, plan = promotion.metadata, promotion.status.plan
    about = {"canary": canary.name, "role": canary.role, "planDigest": plan.digest if plan else None}
    entry = signed_entry(app, meta.generation, result="Passed", **about, **fields)
    return append_result(app, PROMOTION, meta.name, "attestations", entry)
