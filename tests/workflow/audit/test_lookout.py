"""The operator measures its growth across restarts, and the alerts and ``doctor`` get the same forecast."""

import json
from dataclasses import dataclass, field
from datetime import timedelta

from click.testing import CliRunner

from lockflight.cli.app import App
from lockflight.cli.main import cli
from lockflight.policy.audit.limits.report import ANNOTATION, LEASE, Limit
from lockflight.policy.audit.limits.usage import Capacity
from lockflight.workflow.audit.limits import Lookout
from tests.unit.cli.test_doctor import Cluster
from tests.workflow.test_standard import approve, stack
from tests.workflow.world import ROOT, FakeWorld

DAY = 86_400


@dataclass
class FakeMeter:
    used: int = 0
    size: int = 1_000
    saved: list[str] = field(default_factory=lambda: ["not an outlook"])

    def peak_memory(self) -> int:
        return 0

    async def volume(self) -> dict[Limit, tuple[int, int]]:
        return {Limit.ARCHIVE_SPACE: (self.used, self.size - self.used)}

    async def load(self) -> str:
        return self.saved[-1]

    async def save(self, text: str) -> None:
        self.saved.append(text)


async def look(fake: FakeWorld, meter: FakeMeter) -> list[str]:
    """One round of a new process, and then what ``doctor`` says about limits and rules."""
    deps = fake.process.deps
    await Lookout(deps, deps.audit, meter, Capacity(), int).round()  # type: ignore[arg-type]
    cluster = Cluster()
    cluster.installs()
    lease = {"metadata": {"annotations": {ANNOTATION: meter.saved[-1]}}}
    cluster.paths[f"/apis/coordination.k8s.io/v1/namespaces/{ROOT}/leases/{LEASE}"] = lease
    result = CliRunner().invoke(
        cli, ["doctor", "-o", "json"], obj=App(server=cluster, now=fake.clock.now, sleep=lambda _: None)
    )
    findings = (each for each in json.loads(result.stdout)["findings"] if each["check"] in ("limits", "rules"))
    return ["{level}: {message}; {fix}".format(**each) for each in findings]


async def test_a_volume_that_fills_up_is_forecast_after_a_week(fake: FakeWorld) -> None:
    meter = FakeMeter()
    assert await look(fake, meter) == [
        "OK: releases pile up, and the default limits hold about 15,000; a forecast needs a week of measurements; "
        "to stop it from growing, set retention.buildDays: 14, retention.releaseDays: 90 (docs/retention.md)"
    ]
    for _ in range(7):
        fake.clock.advance(timedelta(days=1))
        meter.used += 10
        (said,) = await look(fake, meter)
    assert said.startswith("OK: the next one: the space on the archive's volume is 7% used, and lasts 93 more day(s)")

    meter.size, written = 500, len(meter.saved)
    until = fake.clock.now().date() + timedelta(days=43)
    for _ in range(2):
        assert await look(fake, meter) == [
            "Warning: the space on the archive's volume is 14% used, and lasts 43 more day(s) at the present rate, "
            f"until {until}; enlarge the volume, or set backups.days"
        ]
    assert len(meter.saved) == written + 1
    assert fake.metrics.current["limit_remaining_seconds"] == [(43 * DAY, {"limit": "ArchiveSpace"})]


async def test_a_standard_change_is_named_until_its_extension_is_approved(fake: FakeWorld) -> None:
    last_day, meter = fake.clock.now().date() + timedelta(days=40), FakeMeter()
    await stack(fake, validUntil=str(last_day))
    await fake.edit("StandardChange", "patch", validUntil="2099-12-31")
    await fake.settle()
    assert (await look(fake, meter))[1:] == [
        f"Warning: StandardChange payments/patch expires after {last_day}; extend spec.validUntil, and have that "
        "approved: kubectl -n payments edit lfstd patch"
    ]
    labels = {"stack": "payments", "kind": "StandardChange", "rule": "patch"}
    assert fake.metrics.current["rule_remaining_seconds"] == [(40 * DAY, labels)]

    await approve(fake)
    assert (await look(fake, meter))[1:] == fake.metrics.current["rule_remaining_seconds"] == []
