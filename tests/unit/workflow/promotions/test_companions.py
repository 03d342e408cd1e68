"""The gates of the other releases of a group, before one of them starts."""

from dataclasses import replace

import pytest

from lockflight.api import reasons
from lockflight.policy.common.request import Request
from lockflight.policy.releases.groups import Companion, Companions, ProgressInGroup
from lockflight.workflow.gates.gatherer import gather_cached
from lockflight.workflow.promotions.companions import check_companions, with_checked_gates
from tests.unit.policy.builders import altered
from tests.unit.workflow.promotions.site import site_with


@pytest.mark.parametrize(
    ("third", "sees_freeze"), [(ProgressInGroup.NOT_PROMOTED, True), (ProgressInGroup.DONE, False)]
)
async def test_those_that_wait_are_checked_and_before_the_first_start_with_fresh_reads(third, sees_freeze):
    site = await site_with(place="production")
    waiting = await site.seen()
    read = await gather_cached(site.deps, Request.of(waiting))
    members = (
        (ProgressInGroup.WAITING, waiting),
        (ProgressInGroup.UNDER_WAY, site.get("old")),
        (third, None),
        (ProgressInGroup.WAITING, None),
    )
    group = Companions(
        others=tuple(Companion(release=read.gate_input.release, progress=a, promotion=b) for a, b in members)
    )
    read = replace(read, gate_input=altered(read.gate_input, companions=group))
    site.freeze_before_watch()
    checked = await check_companions(site.deps, read.gate_input)
    gates, *others = (
        each.checked_gates for each in with_checked_gates(read, checked).gate_input.objects.companions.others
    )
    assert [bool(each.freezes) for each in gates if each.name == reasons.FREEZE] == [sees_freeze]
    assert others == [(), None, None]
