"""An execution that an error keeps from continuing."""

import pytest

from lockflight.api import reasons
from lockflight.api.promotion import Phase
from lockflight.workflow.promotions.interruptions import report_interruption
from tests.unit.workflow.promotions.site import HOUR, MINUTE, NOW, RETRY, SECOND, site_with


@pytest.fixture
async def site():
    return await site_with({"timeout": "5m"}, "upgrade payments-web")


async def report(site, after=0 * SECOND, *, outage=False):
    site.clock.advance(after)
    return await report_interruption(site.deps, await site.seen(), "it broke" + "." * 600, outage=outage)


@pytest.mark.parametrize(
    ("outage", "abort", "after", "phase"),
    [
        pytest.param(True, False, HOUR, Phase.DEPLOYING, id="an outage is waited for"),
        pytest.param(True, True, 5 * MINUTE, Phase.ABORTED, id="until somebody aborts"),
        pytest.param(False, False, 5 * MINUTE - SECOND, Phase.DEPLOYING, id="an error is tried again"),
        pytest.param(False, False, 5 * MINUTE, Phase.FAILED, id="until the timeout"),
    ],
)
async def test_how_long_it_is_tried_again(site, outage, abort, after, phase):
    if abort:
        site.abort()
    assert await report(site, outage=outage) == NOW + RETRY
    assert "it is tried again until" in site.state.waits_for
    await report(site, after, outage=outage)
    execution = site.state.execution
    assert (site.state.phase, execution.interrupted_at) == (phase, NOW)
    assert (execution.remediation, bool(execution.failure)) == (("Hold", True) if phase.final else (None, False))
    assert site.events.reasons.count(reasons.CANNOT_EVALUATE) == 1


async def test_without_the_environment_it_gets_ten_minutes_and_keeps_its_first_failure(site):
    site.set_execution(interrupted_at=NOW, failure="Helm failed")
    await site.delete("Environment", "integration")
    await report(site, 9 * MINUTE)
    assert site.state.phase is Phase.DEPLOYING
    await report(site, MINUTE)
    assert site.has_ended(Phase.FAILED, "left as it is")
    assert site.state.execution.failure == "Helm failed"


@pytest.mark.parametrize("status", [{"phase": Phase.SUCCEEDED}, {"phase": None}, {"execution": None}])
async def test_only_what_still_executes_is_reported(site, status):
    outdated = site.get()
    site.set(**status)
    await site.watch()
    await report_interruption(site.deps, outdated, "it broke", outage=True)
    assert site.cluster.writes == []


async def test_a_deleted_promotion_is_no_error(site):
    promotion = site.get()
    await site.delete("Promotion", "new")
    assert await report_interruption(site.deps, promotion, "it broke", outage=True) == NOW + RETRY


async def test_a_former_leader_neither_overwrites_nor_ends_it(site):
    site.before("patch Promotion new", site.set)
    await report(site)
    assert site.state.execution.interrupted_at is None
    site.set_execution(interrupted_at=NOW)
    site.lose_lease()
    await report(site, HOUR)
    assert site.state.phase is Phase.DEPLOYING
