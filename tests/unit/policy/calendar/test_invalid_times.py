"""An invalid calendar or freeze is evaluated at every pass, for as long as nobody corrects it."""

import weakref
from contextlib import suppress
from datetime import timedelta

import pytest

from lockflight.policy.calendar.recurrence import recurrence
from lockflight.policy.calendar.times import InvalidTime, holidays


class Input:
    """Stands for all that the caller has read."""


@pytest.mark.parametrize(
    "evaluate",
    [lambda: holidays(dates=["2027-02-30"]), lambda: recurrence("FREQ=NEVER", "2027-01-01", "UTC", timedelta(hours=1))],
    ids=["holidays", "recurrence"],
)
def test_an_error_does_not_keep_its_callers_in_memory(evaluate):
    def one_pass():
        read = Input()
        with suppress(InvalidTime):
            evaluate()
        return weakref.ref(read)

    assert one_pass()() is None
