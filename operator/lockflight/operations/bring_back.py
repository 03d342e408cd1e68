"""Brings back to the test environments what fixes have displaced."""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass

from lockflight.api.promotion import Action
from lockflight.api.release import Release
from lockflight.insight.displaced import Displaced
from lockflight.operations.errors import CliError, UnreachableError
from lockflight.operations.objects import list_all
from lockflight.operations.promotions import ensure_promotion
from lockflight.operations.reading import read_displaced
from lockflight.operations.session import Session
from lockflight.policy.changes.hotfix import contains_hotfix, hotfix_origin


@dataclass(frozen=True, slots=True)
class Comeback:
    """What was done in one environment."""

    displaced: Displaced
    result: str
    """``created`` or ``unchanged`` for a promotion; otherwise ``postponed`` or ``refused``."""
    message: str
    promotion: str | None = None


def bring_back(app: Session, application: str, *, interrupts: bool = False) -> list[Comeback]:
    """Promote what was displaced wherever the fix is done, or with ``interrupts`` everywhere.

    A refusal in one environment does not stop the others. Raises CliError if the stack cannot be read.
    """
    return [_promote(app, each, interrupts=interrupts) for each in read_displaced(app, application)]


def _promote(app: Session, displaced: Displaced, *, interrupts: bool) -> Comeback:
    if displaced.obstacle is not None and not (interrupts or displaced.is_promoted):
        return Comeback(displaced, "postponed", str(displaced))
    name, environment, fix = displaced.release.metadata.name, displaced.environment, displaced.fix.metadata.name
    try:
        promotion, result = ensure_promotion(app, name, environment, None, Action.DEPLOY, f"Brought back after {fix}")
    except UnreachableError:
        raise
    except CliError as error:
        return Comeback(displaced, "refused", f"{environment}: {error.format_message()}")
    message = f"{name} returns to {environment} as soon as all gates are open"
    return Comeback(displaced, result, message, promotion["metadata"]["name"])


def missing_hotfixes(app: Session, comebacks: Sequence[Comeback]) -> Iterator[str]:
    """Warnings about releases that come back, but cannot follow the hotfix to production."""
    releases = {each.metadata.name: each for each in list_all(app, Release, app.namespace)}
    pairs = {(each.displaced.release.metadata.name, each.displaced.fix.metadata.name): each for each in comebacks}
    for (name, _), comeback in pairs.items():
        hotfix = hotfix_origin(comeback.displaced.fix, releases)
        if hotfix is None or (hotfix.status.back_merge is not None and hotfix.status.back_merge.backed_out):
            continue
        if not contains_hotfix(comeback.displaced.release, hotfix.metadata.name, releases):
            yield (
                f"{name} lacks hotfix {hotfix.metadata.name}, so it cannot follow that to production: create a version "
                f"with --includes {hotfix.metadata.name}; after the cut-off, raise its change with --replaces {name}"
            )
