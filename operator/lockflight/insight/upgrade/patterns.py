"""Finds, for ``upgrade check``, the open changes that may exceed their standard pattern or get a higher risk.

Only the operator can render their charts, so these are warnings and no certainty.
"""

from collections.abc import Iterable, Iterator, Sequence
from typing import Final

from lockflight.api import reasons
from lockflight.api.changerequest import ChangeRequest
from lockflight.api.environment import Environment
from lockflight.api.models import AnyObject
from lockflight.api.release import Release
from lockflight.insight.upgrade.finding import UpgradeFinding, attention
from lockflight.policy.changes.risk import used_environments
from lockflight.policy.changes.standard import is_unfit

_NOT_COMPARED: Final = "renders differently each time"
"""Earlier versions have stored this as a reason for the risk, in place of the reasons that the objects give."""


def compared_anew(open_changes: Iterable[AnyObject], objects: Sequence[AnyObject]) -> Iterator[UpgradeFinding]:
    """Yield a warning for each such change. ``objects`` are those of the changes' stack."""
    releases = {each.metadata.name: each for each in objects if isinstance(each, Release)}
    environments = {each.metadata.name: each for each in objects if isinstance(each, Environment)}
    for change in (each for each in open_changes if isinstance(each, ChangeRequest)):
        ahead = set(change.spec.environments) - used_environments(change)
        fix = f"after the upgrade, see lockflight -n {change.metadata.namespace} why {change.metadata.name}"
        factors = (each for plan in change.status.plans if plan.environment in ahead for each in plan.risk_reasons)
        if any(each.endswith(_NOT_COMPARED) for each in factors):
            message = "the objects of its chart with random values will count, so its risk may rise"
            yield attention(change, reasons.NOT_CHECKED, f"{message}, and it may need more approvals", fix)
        release = releases.get(change.spec.release)
        if release is None or change.spec.standard_change_ref is None or is_unfit(change):
            continue
        named = (environments[name] for name in ahead if name in environments)
        running = (target for each in named for target in each.targets_of(release.spec.application))
        if any(_changes_more_than_values(releases.get(each.release), release) for each in running):
            message = "it has another chart or a moved tag, and will wait if that changes more than its pattern allows"
            yield attention(change, reasons.NOT_CHECKED, message, fix)


def _changes_more_than_values(running: Release | None, release: Release) -> bool:
    if running is None:
        return True
    old, new = ({part.name: part.chart_digest for part in each.status.components} for each in (running, release))
    images = {each.name: each.reference for each in running.status.images}
    return old != new or any(images.get(each.name, each.reference) != each.reference for each in release.status.images)
