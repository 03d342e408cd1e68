"""Whatever a CRD accepts, the operator and the commands handle: one field at a time, in a story that reads it."""

import asyncio
import json
from dataclasses import replace

import pytest
from hypothesis import example, given
from hypothesis import strategies as st

from lockflight.policy import gates
from lockflight.policy.promotions import expected_duration
from lockflight.policy.promotions.analysis.servers import MetricsServer
from lockflight.workflow.notifications.delivery import Delivery
from tests.accepted import accepts, edges, fields_of, values
from tests.comparing import compare_targets
from tests.exploring import examples
from tests.fakes.clusters import OtherCluster
from tests.fakes.metrics_servers import FakeMetricsServers
from tests.kubeconfigs import kubeconfig, text
from tests.scans import DIGEST, stored_findings
from tests.unit.cli.fakes import Clock, FakeApi, run
from tests.workflow.scenarios import JOB
from tests.workflow.world import IMAGE, ROOT, SMOKE, FakeWorld

CAB = [{"role": "cab"}]
THRESHOLD = {"max": 1, "relative": {"maxIncreasePercent": 10}}
METRIC = {"server": "main", "query": 'errors{namespace="{namespace}"}', "threshold": THRESHOLD}
CHECKS = [{"name": "errors", **METRIC}]
INTEGRATION = {
    "tier": "Integration",
    "soak": "1m",
    "soakMetrics": CHECKS,
    "watch": {"duration": "1m", "metrics": CHECKS},
    "drift": {"mode": "Detect"},
    "exit": {"verification": [*SMOKE["verification"], JOB, {"name": "errors", "metrics": {**METRIC, "count": 1}}]},
}
PRODUCTION = {
    "tier": "Production",
    "promotesFrom": [],
    "changeControl": {
        "standard": {"catalog": CAB},
        "normal": {"approvals": CAB},
        "emergency": {"approvals": CAB, "ratify": {}, "bypass": ["Evidence"]},
    },
}
CALENDAR = {
    "timeZone": "Pacific/Kiritimati",
    "sprint": {"start": "2026-11-02"},
    "train": {},
    "movedTrains": [{"name": "2027.3", "production": "2027-02-11T09:00:00", "reason": "audit"}],
    "holidays": {"country": "DE", "dates": ["2026-12-24"]},
    "cab": {"meetings": [{"name": "weekly", "rrule": "FREQ=WEEKLY;BYDAY=TU", "at": "14:00"}], "minLeadTime": {}},
    "changeWindows": [{"name": "daily", "types": ["Normal"], "rrule": "FREQ=DAILY;BYHOUR=20", "duration": "20h"}],
    "criticalDates": [{"name": "year-end", "date": "12-31", "freeze": {"before": "2bd", "after": "1d"}}],
    "hotfix": {"tiers": ["UAT", "Production"], "approvals": CAB},
}
FREEZE = {"reason": "stop", "timeZone": "America/Adak", "start": "2026-12-05T00:00:00"}
PATTERN = {
    "applications": ["payments"],
    "environments": ["production"],
    "mayChange": ["/greeting"],
    "kinds": ["Deployment"],
}
TODAY = {"start": "2026-12-01T08:00:00Z", "end": "2026-12-02T08:00:00Z"}
ACCESS = {"environment": "production", "level": "View", "subjects": [{"kind": "User", "name": "sam"}], "duration": "1h"}


class Stack(FakeWorld):
    """Sets one field in every object of a kind that has its parent."""

    def __init__(self, kind="", path="", value=None):
        super().__init__()
        self.kind, self.path, self.value, self.was_set = kind, path.replace("*", "Normal").split("."), value, False
        deps = self.process.deps
        deps.metrics_servers = FakeMetricsServers(self.clock)
        deps.options = replace(deps.options, metrics_servers=(MetricsServer(name="main", url="http://main.example"),))

    async def create(self, kind, name, spec):
        spec = json.loads(json.dumps(spec))
        if kind == self.kind:
            self._set(spec, *self.path)
        await super().create(kind, name, spec)

    def _set(self, parent, name, *rest):
        for each in parent if isinstance(parent, list) else [parent]:
            if not rest:
                each[name] = [self.value] if isinstance(each.get(name), list) else self.value
                self.was_set = True
            elif name in each:
                self._set(each[name], *rest)

    async def ship(self, release, change, environment="production", **promotion):
        await self.promote(release, environment, changeRequestRef={"name": change}, **promotion)
        await self.settle()
        await self.approve(change)
        await self.advance(minutes=2)

    def look(self, *commands):
        clock = Clock()
        clock.time = self.clock.now()
        for words in commands:
            assert run(FakeApi(*self.cluster.all_raw()), "-n", "payments", *words, clock=clock).exit_code in (0, 1)


async def measured(stack):
    await stack.environment("integration", INTEGRATION)
    await stack.environment("test", {"tier": "SystemTest"})
    for version in ("1.0.0", "1.1.0"):
        await stack.release(version)
        for minutes in (0, 2, 2):
            await stack.advance(minutes=minutes)
    await compare_targets(stack.process.deps)


async def attested(stack):
    external = {"name": "pen-test", "external": {"role": "security"}}
    await stack.environment("integration", {"tier": "Integration", "exit": {"verification": [external]}})
    await stack.release("1.0.0")


async def stepped(stack):
    await stack.environment("integration", {"tier": "Integration"})
    step = {"name": "schema", "external": {"role": "dba", "description": "Migrate.", "timeout": "1h"}}
    await stack.release("1.0.0", components=[{"name": "app", "chart": stack.chart()}, step])


async def required(stack):
    await stack.create_target_namespace("integration", "Integration", "ledger")
    await stack.environment("integration", {"tier": "Integration"})
    await stack.release("1.0.0-01", name="ledger", application="ledger")
    await stack.release("1.0.0", requires=[{"application": "ledger", "version": ">=0.1"}])


async def approved(stack):
    await stack.environment("production", PRODUCTION)
    await stack.change("normal", await stack.release("1.0.0"), schedule=TODAY)
    await stack.ship("payments-1.0.0", "normal")


async def urgent(stack):
    await stack.environment("production", {**PRODUCTION, "entry": {"evidence": ["load-test"]}})
    await stack.emergency("urgent", await stack.release("1.0.0"), access=[ACCESS])
    await stack.ship("payments-1.0.0", "urgent")


async def exercised(stack):
    await stack.environment("production", PRODUCTION)
    await stack.release("1.0.0")
    activity = {"kind": "DRExercise", "description": "Fail over.", "duration": "2h"}
    await stack.change("exercise", "", "Manual", releaseRef=None, activity=activity, schedule=TODAY)
    await stack.settle()
    await stack.approve("exercise")


async def by_train(stack):
    await stack.create("ReleaseCalendar", "trains", CALENDAR)
    await stack.environment("production", {**PRODUCTION, "calendarRef": {"name": "trains"}})
    await stack.change("normal", await stack.release("1.0.0"), schedule=TODAY)
    await stack.ship("payments-1.0.0", "normal")


async def frozen(stack):
    await stack.create("FreezeWindow", "once", FREEZE)
    await stack.create("FreezeWindow", "monthly", {**FREEZE, "recurrence": {"rrule": "FREQ=MONTHLY", "duration": "2h"}})
    await attested(stack)


async def in_waves(stack):
    clusters = [f"region-{number}" for number in range(16)]
    stack.cluster.configs["Secret", ROOT, "access", "kubeconfig"] = text(kubeconfig())
    for name in clusters:
        stack.clusters.clusters[name] = OtherCluster()
        spec = {"kubeconfigSecretRef": {"name": "access"}}
        stack.cluster.put({"kind": "Cluster", "metadata": {"name": name, "namespace": ROOT}, "spec": spec})
        stack.cluster.put_namespace(f"{name}/payments-first", stack="payments", environment="first", tier="Integration")
    await stack.create("Environment", "first", {"tier": "Integration", "target": {"clusters": clusters}})
    await stack.environment("test", {"tier": "SystemTest"})
    await stack.release("1.0.0")
    await stack.settle()
    stack.look(["plan", "payments-1.0.0", "--env", "test"])


async def standard(stack):
    entry = {"title": "Patch", "pattern": PATTERN, "securityImpact": "none", "validUntil": "2027-12-31"}
    await stack.create("StandardChange", "patch", entry)
    await approved(stack)
    raw = await stack.raw("StandardChange", "patch")
    approval = {"role": "cab", "decision": "Approved", "by": "alice", "planDigest": raw["status"]["planDigest"]}
    await stack._append(raw, "approvals", approval)
    release = await stack.release("1.0.1")
    await stack.change("patch", release, "HelmRollback", type="Standard", standardChangeRef={"name": "patch"})
    await stack.promote(release, "production")


async def delegated(stack):
    await stack.create(
        "Delegation", "leave", {"from": "jo", "to": "alice", "roles": ["cab"], "reason": "leave", **TODAY}
    )
    await approved(stack)


async def scanned(stack):
    await stack.environment("integration", {"tier": "Integration", "entry": {"scan": {"failOn": "High"}}})
    release = await stack.release("1.0.0")
    await stack.settle()
    scan = {"type": "image-scan", "image": DIGEST, "scanner": "trivy", "scannedAt": stack.clock.now().isoformat()}
    await stack._append(
        await stack.raw("Release", release), "scanReports", {**scan, "by": "ci", "findings": stored_findings({})}
    )
    await stack.advance(seconds=1)


async def signed(stack):
    pem = "-----BEGIN PUBLIC KEY-----\nYQ==\n-----END PUBLIC KEY-----\n"
    entry = {
        "trust": {"keys": [{"name": "ci", "pem": pem}]},
        "artifacts": [{"match": "registry.example/*", "signers": ["ci"]}],
    }
    release = await stack.release("1.0.0")
    await stack.settle()
    (component,) = (await stack.status("Release", release))["components"]
    for reference in (IMAGE, f"registry.example/app@{component['chartDigest']}"):
        stack.artifact_signatures.sign(reference, pem=pem)
    await stack.environment("production", {**PRODUCTION, "entry": entry})
    await stack.ship(release, await stack.change("normal", release))


async def notified(stack):
    stack.cluster.configs["Secret", "payments", "channel", "url"] = b"https://hooks.example/a"
    to = {"webhook": {"secretRef": {"name": "channel"}}}
    await stack.create("Notifier", "daily", {"to": to, "news": ["Deployed"], "digest": {"timeZone": "America/Adak"}})
    await stack.settle()
    delivery = Delivery(stack.process.deps, stack.process.deps.audit)
    await delivery.round()
    await approved(stack)
    await stack.advance(days=1)
    await delivery.round()
    assert "lastMessage" in await stack.status("Notifier", "daily")


STORIES = (
    (scanned, "Environment", "entry.scan"),
    (signed, "Environment", "entry.trust.keys.notAfter"),
    (notified, "Notifier", "digest"),
    (attested, "Environment", "exit.verification.external"),
    (
        measured,
        "Environment",
        "soak watch drift timeout exit.verification.helmTest exit.verification.job exit.verification.metrics",
    ),
    (approved, "Environment", "timeout changeControl.normal"),
    (urgent, "Environment", "changeControl.emergency"),
    (approved, "Release", "version source components.chart"),
    (stepped, "Release", "components.external"),
    (required, "Release", "requires"),
    (approved, "ChangeRequest", "schedule impact rollbackPlan"),
    (by_train, "ChangeRequest", "schedule"),
    (urgent, "ChangeRequest", "incident access"),
    (exercised, "ChangeRequest", "activity schedule"),
    (by_train, "ReleaseCalendar", "sprint train movedTrains holidays cab changeWindows criticalDates hotfix"),
    (frozen, "FreezeWindow", "start end recurrence"),
    (standard, "StandardChange", "validUntil"),
    (delegated, "Delegation", "start end"),
)
"""Each story, with the beginnings of the paths that it reads."""
FIELDS = [
    (story, kind, path)
    for story, kind, beginnings in STORIES
    for path, schema in fields_of(kind).items()
    if path.startswith(tuple(beginnings.split()))
    and ("[0-9]" in schema.get("pattern", "") or schema.get("format") == "date")
]


@pytest.fixture(autouse=True, scope="module")
def _gates_hide_no_exception():
    def raise_again(error):
        raise error

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(gates, "describe_exception", raise_again)
        yield


async def tell(story, kind, path, value):
    stack = Stack(kind, path, value)
    await story(stack)
    await stack.settle()
    assert stack.was_set
    stack.look(["board"], ["why", "payments-1.0.0"], ["calendar"])


@pytest.mark.parametrize(
    ("story", "kind", "path", "value"),
    [(story, kind, path, value) for story, kind, path in FIELDS for value in edges(fields_of(kind)[path])],
)
async def test_extreme_values(story, kind, path, value):
    await tell(story, kind, path, value)


@examples(25)
@given(st.sampled_from(FIELDS), st.data())
def test_generated_values(field, data):
    story, kind, path = field
    asyncio.run(tell(story, kind, path, data.draw(values(fields_of(kind)[path]))))


async def ship_named(application, component, environment, name):
    stack = Stack()
    stack.cluster.put_namespace("target", stack="payments", environment=environment, tier="Production")
    await stack.create("Environment", environment, {**PRODUCTION, "target": {"namespace": "target"}})
    await stack.release("1.0.0", name=name, application=application, values={component: {}})
    await stack.change(name, name, environments=[environment])
    await stack.ship(name, name, environment, name=name)
    stack.look(["board"], ["why", name], ["diff", name])
    return await stack.phase(name)


NAMES = (
    fields_of("Release")["application"],
    fields_of("Release")["components.name"],
    fields_of("ChangeRequest")["environments"],
    fields_of("Promotion")["releaseRef.name"],
)


@examples(8)
@given(st.tuples(*map(values, NAMES)))
@example(tuple(edges(schema)[0] for schema in NAMES))
def test_generated_names(names):
    assert asyncio.run(ship_named(*names)) == "Succeeded"


async def test_the_longest_names_of_rules_and_of_a_release_that_is_promoted_automatically():
    stack, (name,) = Stack(), edges(NAMES[-1])
    await stack.create("ReleaseCalendar", name, CALENDAR)
    await stack.create("FreezeWindow", name, {**FREEZE, "start": "2026-11-01T00:00:00", "end": "2026-12-02T00:00:00"})
    await stack.environment("integration", {"tier": "Integration"})
    await stack.environment("production", {**PRODUCTION, "promotesFrom": None, "calendarRef": {"name": name}})
    await stack.change(name, await stack.release("1.0.0", name=name), schedule=TODAY)
    await stack.settle()
    await stack.advance(days=2)
    assert await stack.running("integration") == {"app": "1.0.0"}
    assert all(accepts(NAMES[-1], raw["metadata"]["name"]) for raw in stack.cluster.all_raw())


async def test_a_commit_hash_with_a_leading_zero_is_deployed_and_stops_no_later_change():
    stack = Stack()
    await stack.environment("production", PRODUCTION)
    for version, raise_change in (("2.0.0-0439268", stack.change), ("2.0.0", stack.emergency)):
        release = await stack.release(version)
        await stack.ship(release, await raise_change(version, release, "Manual"))
        assert await stack.running("production") == {"app": version}


async def test_a_standard_change_can_be_valid_forever():
    stack = Stack("StandardChange", "validUntil", "9999-12-31")
    await standard(stack)
    await stack.settle()
    assert await stack.running("production") == {"app": "1.0.1"}


async def test_the_longest_timeout_for_each_of_many_hooks(monkeypatch):
    monkeypatch.setattr(expected_duration, "_hook_runs", lambda _: 12)
    await tell(by_train, "Environment", "timeout", edges(fields_of("Environment")["timeout"])[-1])


async def test_the_longest_pause_between_each_of_many_clusters():
    path = "target.pauseBetweenClusters"
    await tell(in_waves, "Environment", path, edges(fields_of("Environment")[path])[-1])
