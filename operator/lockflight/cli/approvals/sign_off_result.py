"""Warns a person who has just signed off if the operator finds that the release had been replaced by hand.

What they have tested was then something else, and the sign-off does not count.
"""

from typing import Final

from lockflight.api import reasons
from lockflight.api.common import find
from lockflight.api.promotion import Phase, Promotion
from lockflight.cli.app import App
from lockflight.operations.common.errors import CliError
from lockflight.operations.common.objects import get

_PAUSES: Final = (0, 0.2, 0.3, 0.5, 1, 1, 2)
"""In seconds. The operator usually needs less than one. Without an operator, the sign-off is counted later."""


def check_that_it_counts(app: App, before: Promotion) -> None:
    """Wait a moment for the operator. Raises CliError if somebody had replaced the release."""
    for pause in _PAUSES:
        app.sleep(pause)
        try:
            status = get(app, Promotion, before.metadata.name).status
        except CliError:
            # The sign-off is recorded, and must not seem to have failed.
            return
        result = find(status.conditions, reasons.SUCCEEDED)
        if result is not None and result.reason == reasons.REPLACED_BY_HAND:
            raise CliError(result.message)
        if status.phase is not Phase.AWAITING_SIGN_OFF or status.waits_for != before.status.waits_for:
            return
