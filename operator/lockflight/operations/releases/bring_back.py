"""Promotes again the releases that a fix has displaced from the test environments.

For example, 1.5.0 returns to UAT after the hotfix 1.4.1 was tested there in its place.
"""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass

from lockflight.api.environment import Environment
from lockflight.api.promotion import Action
from lockflight.insight.releases.displaced import Displaced
from lockflight.operations.common.errors import CliError, UnreachableError
from lockflight.operations.common.objects import list_all
from lockflight.operations.common.reading import read_displaced
from lockflight.operations.common.session import Session
from lockflight.operations.promotions.promoting import ensure_promotion
from lockflight.operations.releases.builds import releases_of_application
from lockflight.policy.releases.fixes.record import losses_shown


@dataclass(frozen=True, slots=True)
class Comeback:
    """What was done in one environment."""

    displaced: Displaced
    result: str
    """``created``, ``confirmed``, or ``unchanged`` for a promotion; otherwise ``postponed`` or ``refused``."""
    message: str
    promotion: str | None = None


def bring_back(
    app: Session, application: str, *, interrupts: bool = False, reason: str | None = None
) -> list[Comeback]:
    """Promote what was displaced wherever the fix is done, or with ``interrupts`` everywhere.

    A refusal in one environment does not stop the others. Raises CliError if the stack cannot be read.
    """
    return [_promote(app, each, reason, interrupts=interrupts) for each in read_displaced(app, application)]


def _promote(app: Session, displaced: Displaced, reason: str | None, *, interrupts: bool) -> Comeback:
    if displaced.obstacle is not None and not (interrupts or displaced.is_promoted):
        return Comeback(displaced, "postponed", str(displaced))
    name, environment, fix = displaced.release.metadata.name, displaced.environment, displaced.fix.metadata.name
    why = f"Brought back after {fix}{f': {reason}' if reason else ''}"
    try:
        promotion, result = ensure_promotion(app, name, environment, None, Action.DEPLOY, why)
    except UnreachableError:
        raise
    except CliError as error:
        return Comeback(displaced, "refused", f"{environment}: {error.format_message()}")
    message = f"{name} returns to {environment} as soon as all gates are open"
    return Comeback(displaced, result, message, promotion["metadata"]["name"])


def missing_hotfixes(app: Session, comebacks: Sequence[Comeback]) -> Iterator[str]:
    """Warnings about releases that come back, but cannot follow the fix to production."""
    environments = list_all(app, Environment, app.namespace)
    pairs = {(each.displaced.release.metadata.name, each.displaced.fix.metadata.name): each for each in comebacks}
    for (name, _), comeback in pairs.items():
        release, fix = comeback.displaced.release, comeback.displaced.fix
        own = releases_of_application(app, release.spec.application)
        losses = (loss for each in environments for loss in losses_shown(release, own, each, each.spec, coming=fix))
        fixes = {loss.fix.release: loss for loss in losses if not (loss.is_rollback or loss.taken_back)}
        for lacked, loss in fixes.items():
            late = f"after the cut-off, raise its change with --replaces {name}"
            if loss.is_undeclared_hotfix:
                yield (
                    f"{name} lacks hotfix {lacked}, so it cannot follow that to production: create a version with "
                    f"--includes {lacked}; {late}"
                )
            else:
                yield (
                    f"{name} would undo {lacked} in production: have the loss accepted, or create a version that "
                    f"contains it; {late}"
                )
