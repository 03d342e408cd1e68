"""The operator and the connector in memory, with a stand-in on loopback, all on one clock that the test moves."""

from datetime import timedelta

from lockflight.adapters.tickets import open_system
from lockflight.api.common import API_VERSION, CREATOR_ANNOTATION
from lockflight.api.tickets import CONNECTOR_ACCOUNT
from lockflight.connector.cluster import Cluster
from lockflight.connector.worker import Pace, Worker
from lockflight.ports.errors import ConflictError, GoneError
from tests.ticket_stand_ins import LOGIN, spec_of
from tests.workflow.world import ROOT

CONNECTOR = f"system:serviceaccount:{ROOT}:{CONNECTOR_ACCOUNT}"
CONTROL = {
    "changeSystemRef": {"name": "itsm"},
    "normal": {"approvals": [{"role": "cab", "count": 1}]},
    "emergency": {"approvals": [{"role": "ecab", "count": 1}], "bypass": ["Ticket"]},
}
PRODUCTION = {"tier": "Production", "promotesFrom": [], "changeControl": CONTROL}
SCHEDULE = {"start": "2026-12-01T08:00:00Z", "end": "2026-12-01T18:00:00Z"}


class Hub:
    """The fake cluster, with the stamps of the API server. Every write passes through ``around``."""

    def __init__(self, cluster):
        self.cluster, self.login = cluster, LOGIN
        self.get, self.list, self.stream = cluster.get, cluster.list, cluster.stream
        self.around = lambda _what, write: write()

    async def secret(self, namespace, name):
        if self.login is None:
            raise GoneError(f"{namespace}/{name}")
        return self.login

    async def create(self, obj):
        return await self.around(obj, lambda: self.cluster.create(obj))

    async def remove(self, *name):
        await self.around(name, lambda: self.cluster.remove(*name))

    async def patch_status(self, kind, namespace, name, status, **options):
        if "tickets" in status:
            status = {"tickets": [{"by": CONNECTOR, **record} for record in status["tickets"]]}
        return await self.around(status, lambda: self.cluster.patch_status(kind, namespace, name, status, **options))

    async def append_approval(self, change, approval):
        meta = change.metadata
        raw = self.cluster.raw("ChangeRequest", meta.namespace, meta.name)
        if raw["metadata"]["resourceVersion"] != meta.resource_version:
            raise ConflictError(meta.name)
        entries = [*raw["status"].get("approvals", ()), {**approval.dump(), "by": CONNECTOR}]
        return await self.patch_status("ChangeRequest", meta.namespace, meta.name, {"approvals": entries})


class Rig:
    """Change chg-1 brings release 1.0.0 to production with promotion p."""

    def __init__(self, fake, server):
        self.fake, self.server, self.people, self.faults = fake, server, server.instance, server.faults
        self.hub = Hub(fake.cluster)
        self._start()

    def _start(self):
        self.cluster = Cluster(self.hub, ROOT, lambda: None)
        self.worker = Worker("itsm", self.cluster, self.fake.clock, open_system, Pace())

    async def restart(self):
        await self.worker.close()
        self._start()

    async def install(self, **spec):
        """Create or edit the ChangeSystem."""
        try:
            raw = self.system
        except KeyError:
            metadata = {"name": "itsm", "namespace": ROOT, "annotations": {CREATOR_ANNOTATION: "petra"}}
            raw = {"apiVersion": API_VERSION, "kind": "ChangeSystem", "metadata": metadata}
            await self.fake.environment("production", PRODUCTION)
        await self.fake.write({**raw, "spec": spec_of(self.server, **spec)})

    async def request(self, *, promote=True, emergency=False, **spec):
        release = await self.fake.release("1.0.0", scope=[{"id": "PAY-7", "title": "Instant payments"}])
        if emergency:
            await self.fake.emergency("chg-1", release, **spec)
        else:
            await self.fake.change("chg-1", release, **{"schedule": SCHEDULE, **spec})
        if promote:
            await self.promote()

    async def promote(self):
        await self.fake.promote("payments-1.0.0", "production", name="p")

    async def submitted(self, **spec):
        """The number of a ticket whose approvers are asked."""
        await self.request(**spec)
        await self.until(lambda: "submitted" in self.record.get("reported", ()) and "reading" in self.record)
        return self.record["number"]

    async def step(self, seconds=5):
        await self.fake.settle()
        for obj in self.fake.cluster.everything():
            self.cluster.remember(obj)
        while await self.worker.step():
            pass
        await self.fake.advance(seconds=seconds)

    async def run(self, seconds):
        for _ in range(seconds // 5):
            await self.step()

    async def until(self, condition, limit=timedelta(minutes=4)):
        end = self.fake.clock.now() + limit
        await self.step()
        while not condition():
            assert self.fake.clock.now() < end, (self.change.get("tickets"), self.system["status"], self.closed_gates)
            await self.step()

    async def deployed(self):
        await self.until(lambda: self.promotion.get("phase") == "Succeeded")

    async def held_by(self, reason):
        """The message of gate Ticket, once it is closed for this reason. Nothing was deployed."""
        await self.until(lambda: self.closed_gates.get("Ticket", ("",))[0] == reason)
        assert await self.fake.running("production") == {}
        return self.closed_gates["Ticket"][1]

    def description(self, number):
        """What agents read first. In Jira, that goes on in an internal comment."""
        return "\n".join([self.people.description(number), *filter(_is_description, self.people.comments(number))])

    def comments(self, number):
        """Those after ``description``."""
        return [each for each in self.people.comments(number) if not _is_description(each)]

    def _status(self, kind, name):
        try:
            return self.fake.cluster.raw(kind, self.fake.stack, name).get("status", {})
        except KeyError:
            return {}

    @property
    def system(self):
        return self.fake.cluster.raw("ChangeSystem", ROOT, "itsm")

    @property
    def change(self):
        return self._status("ChangeRequest", "chg-1")

    @property
    def promotion(self):
        return self._status("Promotion", "p")

    @property
    def record(self):
        return (self.change.get("tickets") or [{}])[-1]

    @property
    def closed_gates(self):
        gates = self.promotion.get("gates", ())
        return {g["name"]: (g["reason"], g["message"]) for g in gates if g["outcome"] in ("Waiting", "Denied")}

    @property
    def decisions(self):
        return [(each["onBehalfOf"], each["role"], each["decision"]) for each in self.change.get("approvals", ())]


def _is_description(comment):
    return comment.startswith("{noformat}\nThe whole plan is in the attachment")


async def approved(rig):
    """The number of a ticket that would let a promotion start."""
    number = await rig.submitted(promote=False)
    rig.people.approve(number, "alice")
    await rig.until(lambda: rig.decisions)
    return number
