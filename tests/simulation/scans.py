"""Vulnerability scans and waivers, which are mixed into the stories of some seeds."""

import random
from dataclasses import replace
from datetime import timedelta

from tests.scans import stored_findings
from tests.simulation.events import Events
from tests.simulation.judge.model import Scan
from tests.simulation.judge.scans import image_of

_FINDING = "CVE-1"


class Scanning(Events):
    async def scan_image(self, version: str, by: str = "ci", finds: bool = False, ahead: int = 0) -> str | None:
        """``ahead``: by how many days the scanner's clock is wrong."""
        await self.up_to_date()
        if (manifest := self._release(version)) is None or "digest" not in manifest["status"]:
            return None
        self.stage.world.clock.advance(timedelta(seconds=1))
        image, now = image_of(self.model, self.model.releases[version]), self.stage.world.clock.now()
        report = {"type": "image-scan", "image": image, "scanner": "trivy", "by": by}
        findings = stored_findings({_FINDING: "High"} if finds else {})
        at = (now + timedelta(days=ahead)).isoformat()
        await self._add(manifest, "scanReports", **report, scannedAt=at, findings=findings)
        scan = self.model.scans[image, by] = Scan(now, self.model.moment() if finds else 0)
        await self.up_to_date()
        scan.at = self.stage.world.clock.now()
        return f"{by} scans the image of {version}, and finds {_FINDING if finds else 'nothing'}"

    async def waive(self, version: str, by: str = "tess", minutes: int = 0) -> str | None:
        """Without ``minutes``, the waiver is withdrawn."""
        await self.up_to_date()
        if (manifest := self._release(version)) is None or "digest" not in manifest["status"]:
            return None
        until = self.stage.world.clock.now() + timedelta(minutes=minutes)
        word = {"result": "NotApplicable", "until": until.isoformat()} if minutes else {"result": "Withdrawn"}
        entry = {"type": "image-scan", "role": "security", "reason": "not reachable", "findings": [_FINDING], "by": by}
        await self._add(manifest, "evidence", **entry, **word, releaseDigest=manifest["status"]["digest"])
        if by != "dev":
            self.model.releases[version].waived_until = until if minutes else None
        await self.up_to_date()
        return f"{by} waives {_FINDING} for {version} " + (f"for {minutes} minutes" if minutes else "no longer")


def with_scans(history, chance: random.Random):
    """The same story in a production that requires scans."""
    steps, version = [], ""

    def add(action: str, **arguments: object) -> None:
        steps.append(
            replace(history.steps[0], action=action, arguments={"version": version, **arguments}, hurried=False)
        )

    for step in history.steps:
        if version and chance.random() < 0.15:
            match chance.choice(("finding", "finding", "clean", "waiver", "waiver", "withdrawal")):
                case "finding" | "clean" as result:
                    add("scan_image", by=chance.choice(("ci", "security")), finds=result == "finding")
                case "waiver":
                    add("waive", by=chance.choice(("tess", "tess", "dev")), minutes=chance.choice((10, 10_000)))
                case _:
                    add("waive")
        steps.append(step)
        if step.action == "release":
            version = step.arguments["version"]
            if chance.random() < 0.8:
                add("scan_image", ahead=chance.choice((0, 0, 30)))
    return replace(history, rules=replace(history.rules, scans=True), steps=tuple(steps))
