"""The connector is killed at every request that writes, to the change system or to the cluster."""

import re
from collections import Counter
from datetime import datetime, timedelta

import pytest

from lockflight.adapters.tickets.http import Http
from lockflight.connector.writer import UNDER_WAY
from tests.external.ticket_systems.rig import Rig
from tests.ticket_stand_ins import PRODUCTS, is_jira, stand_in
from tests.workflow.world import FakeWorld

MAX_WRITES = 300


class Killed(BaseException):
    """Nothing in the connector catches it."""


class MortalRig(Rig):
    """Its connector dies the first time that it tries each write, and another one starts."""

    def __init__(self, fake, server, *, after):
        super().__init__(fake, server)
        self.tried, self.after = set(), after
        self.hub.around = self.write

    async def write(self, what, write):
        # Another attempt has a later time, and may have another key or upload.
        what = re.sub(r"'temporaryAttachmentIds': \[[^]]*]", "", repr(what))
        what = re.sub(r"\d{4}-\d\d-\d\dT[\d:]+Z|lockflight-[0-9a-f]{12}|'by': '[^']*', ", "", what)
        if what in self.tried:
            return await write()
        self.tried.add(what)
        if len(self.tried) > MAX_WRITES:
            pytest.fail(f"each attempt looks like a new write: {what}")
        if self.after:
            await write()
        raise Killed

    async def step(self, seconds=20):
        try:
            await super().step(seconds)
        except Killed:
            await self.restart()

    async def until(self, condition, limit=UNDER_WAY * 8):
        await super().until(condition, limit)


async def own_ticket(rig):
    """A plan is replaced before the next one reaches production."""
    if not is_jira(rig.server):
        start = datetime.fromisoformat("2027-01-01T00:00")
        rig.people.add_blackout("New Year", start, start + timedelta(days=1))
        await rig.install(serviceNow={"blackouts": {}})
    first = await rig.submitted()
    await rig.fake.edit("ChangeRequest", "chg-1", title="another title")
    await rig.until(lambda: rig.record.get("number") not in (first, None) and "submitted" in rig.record["reported"])
    number = await through_production(rig)
    assert (rig.people.numbers(), rig.people.state(first)) == ([first, number], "Canceled")
    assert len(rig.comments(number)) == 3
    assert sum(raw["kind"] == "FreezeWindow" for raw in rig.fake.cluster.all_raw()) == (not is_jira(rig.server))


async def takeover(rig):
    number = rig.people.raise_ticket("by hand", "bob")
    rig.people.approve(number, "bob")
    await rig.request(ticket=number, schedule=None)
    await rig.until(lambda: "reading" in rig.record)
    rig.people.request_approval(number)
    await through_production(rig)
    assert (rig.people.numbers(), len(rig.comments(number))) == ([number], 4)


async def through_production(rig):
    number = rig.record["number"]
    rig.people.approve(number, "alice")
    await rig.until(lambda: "record" in rig.record["reported"])
    await rig.fake.review("chg-1")
    await rig.until(lambda: all("finished" in record["reported"] for record in rig.change["tickets"]))
    assert rig.decisions == [("alice@bank.example", "cab", "Approved")]
    assert await rig.fake.history("production") == [("1.0.0", "deployed")]
    assert rig.people.state(number) in ("Closed", "Completed")
    assert list(Counter(name for name, _ in rig.people.attachments(number)).values()) == [1, 1, 1]
    return number


@pytest.mark.parametrize("after", [False, True], ids=["before", "after"])
@pytest.mark.parametrize("scenario", [own_ticket, takeover])
@pytest.mark.parametrize("product", PRODUCTS)
async def test_killed_at_every_write(product, scenario, after, monkeypatch):
    send, fake = Http._send, FakeWorld()

    async def mortal_send(self, method, path, **options):
        if method == "GET" or path.endswith("/search/jql"):
            return await send(self, method, path, **options)
        # Jira's uploads differ only in their content.
        uploads = len(rig.record.get("reported", ())) if options["data"] else None
        what = method, path, options["params"], options["json"], uploads
        return await rig.write(what, lambda: send(self, method, path, **options))

    monkeypatch.setattr(Http, "_send", mortal_send)
    async with stand_in(product, fake.clock.now) as server:
        server.instance.search_lag = timedelta(days=1)
        rig = MortalRig(fake, server, after=after)
        try:
            await rig.install()
            await scenario(rig)
        finally:
            await rig.worker.close()
    print(f"killed at {len(rig.tried)} writes")
    assert len(rig.tried) > 15
