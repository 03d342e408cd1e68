"""The regulated bank of the example, as shipped, on a clock that tests move."""

import json
from collections.abc import Mapping
from datetime import UTC, datetime
from typing import Any, Final

from click.testing import Result

from tests.documents import ROOT as REPOSITORY
from tests.documents import parsed
from tests.unit.cli.fakes import Clock, run
from tests.workflow.terminal import reading
from tests.workflow.world import FakeWorld

EXAMPLE: Final = REPOSITORY / "manifests/examples/regulated-bank"
EVIDENCE: Final = ("static-analysis", "unit-tests", "integration-tests", "security-scan")
BOARD: Final = ("carl", "cora")
IMPACT: Final = {"security": "none", "customers": "none", "downtime": "0m"}
RULES: Final = ("Environment", "ReleaseCalendar", "FreezeWindow", "StandardChange")


class Bank(FakeWorld):
    """The example as shipped, on a clock that the test moves."""

    def __init__(self) -> None:
        super().__init__()
        self.cluster.put_namespace("payments", stack="payments", independence="Function")
        for file in ("organization/baselines.yaml", "organization/calendar.yaml", "organization/freezes.yaml"):
            self.apply(file)
        self.apply("stack/stack.yaml", "Environment")
        for environment, tier in (
            ("local", "Local"), ("integration", "Integration"), ("system-test", "SystemTest"), ("uat", "UAT"),
            ("production", "Production"),
        ):  # fmt: skip
            for application in ("payments", "cards", "lending"):
                self.cluster.put_namespace(
                    f"{application}-{environment}", stack="payments", environment=environment, tier=tier
                )

    def apply(self, file: str, *kinds: str) -> None:
        """Create the objects of a file of the example, as the platform team."""
        for obj in parsed((EXAMPLE / file).read_text(encoding="utf-8")):
            if obj and (not kinds or obj["kind"] in kinds):
                obj["metadata"].setdefault("annotations", {})["lockflight.dev/creator"] = "platform"
                self.cluster.put(obj)

    async def until(self, day: str, hour: int = 10) -> None:
        """Let the operator work until that hour in Frankfurt, in winter time."""
        self.clock.move_to(datetime.fromisoformat(day).replace(hour=hour - 1, tzinfo=UTC))
        await self.settle()

    async def approve_rules(self) -> None:
        """Two of the board approve every rule that waits for it."""
        for raw in self.cluster.all_raw():
            kind, meta = raw["kind"], raw["metadata"]
            if kind in RULES and raw["status"].get("howToApprove"):
                self.decide(kind, meta["namespace"], meta["name"], *BOARD)
        await self.settle()

    async def edit_rule(self, kind: str, name: str, **spec: Any) -> None:
        """Change fields of a rule for all stacks, as petra of the platform team."""
        raw = self.cluster.raw(kind, "lockflight-system", name)
        raw["metadata"].setdefault("annotations", {})["lockflight.dev/editors"] = "petra"
        await self.write({**raw, "spec": {**raw["spec"], **spec}})
        await self.settle()

    def decide(self, kind: str, namespace: str, name: str, *people: str, role: str = "cab", **more: Any) -> None:
        """Approvals as the API server stamps them."""
        raw = self.cluster.raw(kind, namespace, name)
        status = raw["status"]
        entries = [
            {
                "role": role, "decision": "Approved", "by": person, "generation": raw["metadata"]["generation"],
                "planDigest": status["planDigest"], **more,
            }
            for person in people
        ]  # fmt: skip
        raw["status"] = {**status, "approvals": [*status.get("approvals", ()), *entries]}
        self.cluster.put(raw)

    async def build(self, application: str, version: str, **spec: Any) -> str:
        """CI creates a release with its evidence."""
        name = f"{application}-{version}"
        evidence = [{"type": kind, "result": "Passed"} for kind in EVIDENCE]
        await self.release(version, name=name, application=application, evidence=evidence, **spec)
        await self.settle()
        return name

    async def pass_system_test(self, release: str) -> None:
        """Security and QA accept the release in System test, where it came by itself."""
        promotion = f"{release}-system-test"
        raw = await self.raw("Promotion", promotion)
        digest = raw["status"]["plan"]["digest"]
        said = {"verification": "pen-test", "role": "security", "result": "Passed", "by": "sam", "planDigest": digest}
        await self._append(raw, "attestations", said)
        await self.settle()
        await self.sign_off(promotion, "quinn", "qa")
        await self.settle()

    async def accept(self, release: str, *roles: str) -> None:
        """Business users and clients sign off in UAT."""
        for role in roles:
            await self.sign_off(f"{release}-uat", {"business": "bea", "client": "cleo"}[role], role)
        await self.settle()

    async def ask(self, name: str, release: str, strategy: str = "Uninstall", **spec: Any) -> None:
        """Raise a change for production."""
        await self.change(name, release, strategy, title=f"{release} to production", impact=IMPACT, **spec)
        await self.settle()

    async def exercise(self, name: str, schedule: Mapping[str, str]) -> None:
        """Raise a change for an exercise of disaster recovery."""
        activity = {"kind": "DRExercise", "description": "Fail the ledger over.", "duration": "2h"}
        spec = {
            "type": "Normal",
            "title": f"{name}: fail over the ledger database",
            "reason": "Yearly exercise",
            "activity": activity,
            "environments": ["production"],
            "risk": {"assessment": "Done last year in 40 minutes."},
            "impact": IMPACT,
            "rollbackPlan": {"strategy": "Manual", "steps": ["Fail back."]},
            "schedule": schedule,
        }
        await self.create("ChangeRequest", name, spec)
        await self.settle()

    def read(self, *arguments: str, namespace: str | None = None) -> Result:
        """What a person sees who runs a command now, and may not read Secrets."""
        api = reading(self)
        api.namespace = namespace or self.stack
        clock = Clock()
        clock.time = self.clock.now()
        return run(api, *arguments, clock=clock)


def rows(result: Result) -> dict[str, Mapping[str, Any]]:
    """The applications of ``lockflight train -o json``."""
    (train,) = json.loads(result.stdout)["trains"]
    return {row["application"]: row for row in train["applications"]}
