"""A new leader knows since when no operator can have seen a decision."""

from copy import deepcopy
from datetime import timedelta

from lockflight.adapters.lease import Election
from lockflight.ports.errors import GoneError
from tests.contenders import DURATION, HandClock

HOUR = 3600


class OneLease:
    """An API server with nothing else."""

    lease = None

    async def get(self, _path):
        if self.lease is None:
            msg = "not found"
            raise GoneError(msg)
        return deepcopy(self.lease)

    async def write(self, _method, _path, body):
        self.lease = deepcopy(body)
        self.lease["metadata"]["resourceVersion"] = "1"
        return deepcopy(self.lease)


async def lead(api, clock, *, seconds, then_down):
    """One process takes the Lease, and gives it back. Returns the length of the outage before it."""
    election = Election(api, clock, namespace="root", name="lockflight", identity=str(clock.seconds), duration=DURATION)
    await election.hold_once()
    clock.seconds += seconds
    await election.give_back()
    clock.seconds += then_down
    return election.outage and election.outage.until - election.outage.since


async def test_an_outage_begins_with_the_last_renewal_and_outlasts_a_leader_that_crashes_at_once():
    api, clock = OneLease(), HandClock()

    assert await lead(api, clock, seconds=HOUR, then_down=2 * HOUR) is None
    assert await lead(api, clock, seconds=5, then_down=HOUR) == timedelta(hours=2)
    assert await lead(api, clock, seconds=HOUR, then_down=1) == timedelta(hours=3, seconds=5)
    assert await lead(api, clock, seconds=5, then_down=1) == timedelta(seconds=1)

    api.lease["metadata"]["annotations"]["lockflight.dev/outage-since"] = "no time"
    assert await lead(api, clock, seconds=5, then_down=1) == timedelta(seconds=1)
