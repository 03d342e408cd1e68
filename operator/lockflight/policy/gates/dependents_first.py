"""Makes a rollback wait, for 15 minutes at most, for those of the applications that require the current version.

If web requires api 2, and both are being rolled back, web goes first. This only ever closes gate Requires.
"""

from collections.abc import Mapping
from datetime import datetime, timedelta
from typing import Final

from lockflight.api import reasons
from lockflight.api.promotion import Outcome
from lockflight.policy.common.steps import under_way
from lockflight.policy.common.verdicts import Verdict, format_utc, waiting
from lockflight.policy.promotions.gate_input import PartialInput

MAX_WAIT: Final = timedelta(minutes=15)
"""Three times Helm's usual timeout."""


def wait_for_dependents(s: PartialInput, verdicts: Mapping[str, Verdict], now: datetime) -> Verdict | None:
    """The verdict of gate Requires if the rollback could start, but others go first. An emergency never waits."""
    ahead = [
        each.rollback_ahead for each in s.observed.related_applications.values() if each.rollback_ahead is not None
    ]
    if not ahead or not all(each.open for each in verdicts.values()) or (s.change and s.change.is_emergency):
        return None
    stored = s.request.status.gates
    if stored and all(each.outcome in (Outcome.PASSED, Outcome.NOT_APPLICABLE) for each in stored):
        # Its turn has come before, so the wait does not begin again.
        return None
    # The status keeps the end of the wait.
    until = next((each.retry_at for each in stored if each.reason == reasons.DEPENDENT_GOES_FIRST), None)
    until = until or now + MAX_WAIT
    if now >= until:
        return None
    first, names = ahead[0], ", ".join(each.metadata.name for each in ahead)
    message = (
        f"what requires the version that it takes back is rolled back first, by promotion {names}: it starts when "
        f"that is applied or stopped, at {format_utc(until)} at the latest"
    )
    step = under_way(f"promotion {first.metadata.name}, which goes first", first)
    return waiting(reasons.DEPENDENT_GOES_FIRST, message, step, retry_at=until).because_of(*ahead)
