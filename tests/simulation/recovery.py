"""The end of a history: the trouble is over, and people do what the messages ask. Invariants 11 to 13."""

import re
from collections.abc import Awaitable, Mapping
from typing import Any

from tests.simulation.judge.model import FINAL, PRODUCTION, UAT, order
from tests.simulation.mistakes import Mistaken
from tests.simulation.people import BOARD
from tests.simulation.readings import read_reports, read_status
from tests.simulation.reasons import Reason
from tests.simulation.stage import Manifest

_ROUNDS = 5


class Actions(Mistaken):
    """Everything that a step can be."""

    def release_in(self, arguments: Mapping[str, Any]) -> str | None:
        """The name of the release that a step is about."""
        model = self.model
        named = model.changes.get(arguments.get("change")) or model.promotions.get(arguments.get("promotion"))
        version = arguments.get("version") or (named and named.version)
        return f"{self.stage.stack}-{version}" if version else None

    async def look(self) -> set[Reason]:
        if any(each.replaced_by_hand for each in self.model.targets.values()):
            # It shows as drift once the target has been compared.
            await self.stage.compare()
            await self.stage.settle()
        return read_status(self.stage) if self.stage.is_running else set()

    async def look_back(self) -> None:
        await read_reports(self.stage)

    async def recover(self, then: str = "") -> str:
        """``then`` is ``release`` or ``rollback``: what has to work afterwards."""
        await self.give_up()
        await self._end_trouble()
        await self._let_work_end()
        if then:
            await self._settle_debts()
            await (self._release_again() if then == "release" else self._go_back())
        goal = {"release": ", and bring a new release to production", "rollback": ", and go back", "": ""}[then]
        return f"the trouble ends, and people do what the messages ask{goal}"

    async def _do(self, action: Awaitable[str | None]) -> None:
        mark = len(self.stage.log)
        if sentence := await action:
            self.stage.log.insert(mark, f"  - {sentence}")

    async def _end_trouble(self) -> None:
        world = self.stage.world
        world.faults.strike = None
        world.helm._failures.clear()
        await self.fail_tests(failing=False)
        await self.lose_tests(lost=False)
        await self.error_rate(0)
        for what in sorted(self.model.troubles):
            await self.trouble(what, begins=False)
        for person in sorted(self.model.leavers):
            await self.leave(person, leaves=False)

    async def _let_work_end(self) -> None:
        model = self.model
        for _ in range(_ROUNDS):
            await self.up_to_date()
            if not model.executing():
                break
            await self.wait(8)
        busy = [f"{each.name} is still {each.phase}: {self._why(each.name)}" for each in model.executing()]
        model.expect(11, "the end of the trouble", not busy, "; ".join(busy))

    async def _settle_debts(self) -> None:
        stage = self.stage
        for promotion in stage.all("Promotion"):
            await self._do(self.abort(promotion["metadata"]["name"]))
        for freeze in stage.all("FreezeWindow"):
            await self._do(self.lift(freeze["metadata"]["name"]))
        await self._do(self.hold_production(held=False))
        await self.approve_rules()
        await self.up_to_date()
        debtors = [each["metadata"]["name"] for each in stage.all("ChangeRequest") if _owes(each)]
        if any(each.watch == "Running" for each in self.model.promotions.values()) and debtors:
            await self.wait(45)
        for name in debtors:
            await self._do(self.ratify(name))
            await self.up_to_date()
            await self._do(self.cancel(name))
            await self._do(self.review(name, "BackedOut", accepts=True))
            await self.up_to_date()
            manifest = stage.find("ChangeRequest", name)
            message = f"{name} cannot be settled: {manifest['status'].get('waitsFor')}"
            self.model.expect(12, "debts", not _owes(manifest), message)

    async def _release_again(self) -> None:
        version, change, promotion = "9.0.0", "chg-last", "last"
        claim = "may delete" if any(each.has_claim for each in self.model.releases.values()) else ""
        await self._do(self.release(version, ("app", "web"), claim=claim))
        if self.model.rules.uat:
            await self._do(self.promote("last-uat", version, environment=UAT))
            await self.wait(3)
            await self._do(self.sign_off("last-uat"))
        await self._do(self.change(change, version))
        await self._do(self.promote(promotion, version, change))
        await self._follow_messages(promotion, change)
        has_succeeded = self.model.promotions[promotion].phase == "Succeeded"
        self.model.expect(
            12, "a normal change", has_succeeded, f"{version} does not get through: {self._why(promotion)}"
        )

    async def _go_back(self) -> None:
        """Undo the last deployment, if its plan promised that."""
        model = self.model
        places = [model.targets[place] for place in model.rules.places(PRODUCTION)]
        last = places[0].last
        if last is None or last.action != "Deploy" or last.change is None or last.change.strategy != "HelmRollback":
            return
        version = last.first_start.replaces
        there = [each for target in places for each in (*target.runs.values(), *target.half_applied.values())]
        if (
            version == last.version
            or last.version not in there
            or not all(version in target.verified for target in places)
        ):
            return
        if any(order(each) > order(version) for target in places for each in target.irreversible):
            return
        lost = {each.version for each in model.promotions.values() if each.is_lost}
        if version in lost:
            # Records from after the backup prove nothing, so people go back further.
            proven = set.intersection(*({*target.verified} for target in places)) - lost
            version = max((each for each in proven if order(each) < order(version)), key=order, default="")
            if not version or any(order(each) > order(version) for target in places for each in target.irreversible):
                return
        for needed in sorted({version, *lost}):
            if self._release(needed) is None:
                await self._do(self.recreate_release(needed))
        await self._do(self.change("chg-back", version, strategy="Manual"))
        await self._do(self.promote("back", version, "chg-back", action="Rollback"))
        await self._follow_messages("back", "chg-back")
        is_back = all({*target.runs.values()} == {version} for target in places)
        model.expect(11, "a way back", is_back, f"there is no way back to {version}: {self._why('back')}")

    async def _follow_messages(self, promotion: str, change: str) -> None:
        for _ in range(2 * _ROUNDS):
            await self.up_to_date()
            status = self.stage.status("Promotion", promotion)
            if status["phase"] in FINAL:
                return
            closed = {gate["reason"] for gate in status.get("gates", ()) if gate["outcome"] == "Waiting"}
            await self._do(self._remedy(closed, change, promotion))

    async def _remedy(self, reasons: set[str], change: str, promotion: str) -> str | None:
        facts = self.model.changes[change]
        if facts.strategy != "Manual" and reasons & {
            "NoRollbackTarget",
            "Irreversible",
            "FirstDeployment",
            "NotFirstDeployment",
        }:
            facts.strategy = "Manual"
            return await self.edit_change(change, rollbackPlan={"strategy": "Manual", "steps": ["ask"]})
        drift = self.stage.status("Environment", PRODUCTION).get("drift", ())
        if "DriftDetected" in reasons and not facts.accepts_drift:
            digests = [each["digest"] for each in drift if "digest" in each]
            digests += re.findall(r"--digest (sha256:\w+)", str(self.stage.status("Promotion", promotion)["gates"]))
            if not digests:
                await self.stage.compare()
                return None
            facts.accepts_drift = True
            accepted = [{"environment": PRODUCTION, "drift": each} for each in digests]
            return await self.edit_change(change, acceptDrift=accepted[:1])
        running = {version for each in self.model.targets.values() for version in each.runs.values()}
        if "CannotEvaluate" in reasons and (lost := [each for each in sorted(running) if not self._release(each)]):
            return await self.recreate_release(lost[0])
        if reasons & {"ScanMissing", "ScanOutdated"}:
            return await self.scan_image(self.model.promotions[promotion].version)
        if "FindingsNotWaived" in reasons:
            return await self.waive(self.model.promotions[promotion].version, minutes=10_000)
        if "ReleaseHeld" in reasons:
            return await self.hold_release(self.model.promotions[promotion].version, held=False)
        if reasons & {"ReviewMissing", "HistoryDiverged"}:
            return await self.waive_reviews(promotion)
        if emergencies := re.findall(r"change cancel ([\w.-]+)", self._message_of(promotion, "IncidentGoesFirst")):
            return await self.cancel(emergencies[0])
        if "ApprovalsMissing" in reasons:
            return await self.approve(change)
        if lost := re.findall(r"--accept-loss ([\w.-]+)", str(self.stage.status("Promotion", promotion)["gates"])):
            return await self._decide(change, BOARD[0], acceptsLossOf=sorted(set(lost)))
        return await self.wait(125 if "LeadTimeNotMet" in reasons else 21)

    def _message_of(self, promotion: str, reason: str) -> str:
        gates = self.stage.status("Promotion", promotion)["gates"]
        return next((each["message"] for each in gates if each["reason"] == reason), "")

    def _why(self, promotion: str) -> str:
        conditions = self.stage.status("Promotion", promotion).get("conditions", ())
        return next((each["message"] for each in conditions if each["type"] == "Succeeded"), "")


def _owes(change: Manifest) -> bool:
    status = change.get("status", {})
    is_unreviewed = "unauthorized" in change["spec"] and status.get("phase") == "Review"
    return is_unreviewed or any("settledBy" not in debt for debt in status.get("debts", ()))
