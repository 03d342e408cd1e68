"""A stack whose operator has a metrics server."""

from dataclasses import replace

from lockflight.api.auditrecord import AuditAction
from lockflight.policy.notifications.news import news_item
from lockflight.policy.promotions.analysis.servers import MetricsServer
from tests.fakes.metrics_servers import FakeMetricsServers
from tests.workflow.played_once import played_once
from tests.workflow.world import INTEGRATION, PRODUCTION, SMOKE, FakeWorld

RULE = {"server": "main", "query": 'errors{namespace="{namespace}",version=~"{version}"}', "threshold": {"max": 0.01}}
ERRORS = {"name": "errors", **RULE}
WATCH = {"watch": {"duration": "30m", "metrics": [ERRORS]}}
EMERGENCIES = {
    "changeControl": {**PRODUCTION["changeControl"], "emergency": {"approvals": [{"role": "cab"}], "bypass": ["Soak"]}}
}


def verified(**rule):
    return {
        "exit": {"verification": [{"name": "errors", "metrics": {**RULE, "count": 3, **rule}}, *SMOKE["verification"]]}
    }


class MeasuredWorld(FakeWorld):
    servers = (MetricsServer(name="main", url="http://main.example"),)
    prometheus = None

    def start(self):
        process = super().start()
        self.prometheus = self.prometheus or FakeMetricsServers(self.clock)
        process.deps.metrics_servers = self.prometheus
        process.deps.options = replace(process.deps.options, metrics_servers=self.servers)
        return process

    async def minutes(self, count):
        for _ in range(count):
            await self.advance(minutes=1)

    async def deploy(self, version, environment="integration", strategy="HelmRollback", raise_change=None, **spec):
        release = f"payments-{version}" if spec.pop("exists", False) else await self.release(version, **spec)
        if environment == "production":
            first = not await self.running(environment)
            await (raise_change or self.change)(f"chg-{version}", release, "Uninstall" if first else strategy)
            await self.settle()
            await self.approve(f"chg-{version}")
        promotion = await self.promote(release, environment)
        await self.settle()
        return promotion

    @played_once
    async def upgrade(self, environment, rules, **given):
        """Deploy 1.0.0 without the rules, and 1.1.0 with them."""
        spec = PRODUCTION | EMERGENCIES if environment == "production" else INTEGRATION
        await self.run_for_an_hour(environment, spec)
        await self.environment(environment, spec | rules)
        return await self.deploy("1.1.0", environment, **given)

    @played_once
    async def run_for_an_hour(self, environment, spec):
        await self.environment(environment, spec)
        await self.deploy("1.0.0", environment)
        await self.advance(hours=1)

    async def analysis(self, promotion):
        checks = (await self.status("Promotion", promotion))["verification"]
        return next(each["analysis"] for each in checks if each["name"] == "errors")

    async def watched(self, promotion):
        return (await self.status("Promotion", promotion))["watch"]

    async def condition(self, kind, name, condition):
        conditions = (await self.status(kind, name))["conditions"]
        return next((each for each in conditions if each["type"] == condition), None)

    def news(self):
        return [item for record in self.records(AuditAction.MEASURED) if (item := news_item(record.spec))]
