"""The connector stays within its budget of requests, however many changes are open."""

from datetime import timedelta

import pytest

from lockflight.api.changerequest import ChangeRequest
from tests.external.ticket_systems.rig import approved
from tests.ticket_stand_ins import is_jira


@pytest.mark.parametrize("situation", ["waiting", "all about to start", "all fail to be written"])
async def test_fewer_than_30_requests_a_minute_with_1000_open_changes(rig, situation):
    """Without the operator. The tickets are copies of one, because creating 1,000 is not what is counted."""
    number, fake = await approved(rig), rig.fake
    raw = fake.cluster.raw("ChangeRequest", "payments", "chg-1")
    record = raw["status"]["tickets"][0]
    if situation == "all about to start":
        raw["status"]["changeSystem"]["readingRequestedAt"] = f"{fake.clock.now():%Y-%m-%dT%H:%M:%SZ}"
    for index in range(2, 1001):
        key = f"lockflight-{index:012x}"
        if is_jira(rig.server):
            issue = rig.people.issue(rig.people.raise_ticket("copy", "bob"))
            ticket = {"id": issue["id"], "number": issue["keys"][-1]}
            rig.people.approve(ticket["number"], "alice")
        else:
            original = rig.people.change(number)
            values = {name: value for name, value in original.items() if name != "sys_id"}
            ticket = {"id": rig.people.add("change_request", values)["sys_id"], "number": number}
            (approval,) = rig.people.find("sysapproval_approver", sysapproval=original["sys_id"], state="approved")
            values = {name: value for name, value in approval.items() if name != "sys_id"}
            rig.people.add("sysapproval_approver", values | {"sysapproval": ticket["id"]})["sys_updated_by"] = "alice"
        status = raw["status"] | {"tickets": [record | ticket | {"key": key}]}
        status["approvals"] = [entry | {"ticket": key} for entry in status["approvals"]]
        if situation == "all fail to be written":
            status["findings"] = [{"object": "a", "what": "b", "firstSeen": "2026-12-01T09:00:00Z"}]
        rig.cluster.remember(
            fake.cluster.put({**raw, "metadata": {"name": key, "namespace": "payments"}, "status": status})
        )
    rig.faults.read_only = True
    while await rig.worker.step():
        pass
    rig.server.exchanges.clear()
    started = fake.clock.now()
    for second in range(1, 131):
        fake.clock.advance(timedelta(seconds=1))
        await rig.worker.step()
        if second == 60 and situation == "all about to start":
            changes = [c for c in await fake.cluster.list("ChangeRequest") if isinstance(c, ChangeRequest)]
            assert sum(change.status.tickets[0].reading.answers is not None for change in changes) >= 999
    times = [each.at for each in rig.server.exchanges]
    busiest = max(sum(first <= time < first + timedelta(minutes=1) for time in times) for first in times)
    print(f"requests in the busiest minute: {busiest}")
    assert busiest < 30
    queue = rig.worker._reader.queue("itsm")
    assert len(queue) == 1000
    assert min(each.read_at for each in queue) >= started + timedelta(seconds=65)
