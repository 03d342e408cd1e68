"""Known failures, and how people end a no by name."""

from tests.simulation.judge.model import UAT
from tests.simulation.judge.process.facts import SYSTEM_TEST, Promotion
from tests.simulation.judge.process.obstacles import Case
from tests.simulation.people import to_answer
from tests.simulation.process.people import SIGNERS
from tests.simulation.process.steering import Steerers


class Stoppers(Steerers):
    # Failures

    async def nightly_tests(self, release: str, result: str = "Failed") -> str | None:
        """No environment requires them."""
        await self.up_to_date()
        facts = self._existing(release)
        if facts is None or facts.evidence.get("e2e-tests", "Passed") == result:
            return None
        if "digest" not in self.stage.status("Release", facts.name):
            return None
        self.stage.report_evidence(facts.name, "e2e-tests", result)
        return f"CI reports the nightly tests of {facts.name} as {result}"

    async def crash(self, release: str) -> str | None:
        """In UAT, once its soak is complete."""
        if self.stage.is_interrupted or (facts := self._existing(release)) is None:
            return None
        await self.up_to_date()
        target, now = self.model.target(facts, UAT), self.stage.now()
        supposed = Promotion("", {"environmentRef": {"name": UAT}}, facts, 0, now)
        soaked_at = Case(self.model, supposed, now, is_strict=True).end_of_soak()
        if target.runs is not facts or target.crashes_since or soaked_at is None or soaked_at > now:
            return None
        await self.stage.let_crash(f"{facts.application}-{UAT}")
        if target.runs is facts:
            target.crashes_since = facts.crashed = self.model.moment()
        return f"{facts.name} keeps crashing in uat"

    async def replace_by_hand(self, release: str) -> str | None:
        """In system-test, before QA has signed it off."""
        await self.up_to_date()
        waiting = [each for each in self._promotions(release, SYSTEM_TEST) if each.phase == "AwaitingSignOff"]
        if self.stage.is_interrupted or not waiting:
            return None
        service = waiting[-1].release.application
        self.stage.world.helm.upgrade_by_hand(f"{service}-{SYSTEM_TEST}", f"{service}-app", **self._new_values())
        self.model.targets[service, SYSTEM_TEST].is_replaced = self.model.has_drifted = True
        return f"somebody runs helm upgrade for {service} in system-test"

    # Ends

    async def answer(self, release: str) -> str | None:
        """The requester answers all questions, and ends the holds that the change has inherited."""
        await self.up_to_date()
        change, manifest = self._change(release)
        if change is None or not (numbers := to_answer(manifest)):
            return None
        self.stage.add(manifest, "submissions", {"role": "requester", "answers": numbers, "comment": "Yes", "by": "jo"})
        return f"jo answers what is open about {change.name}"

    async def take_back_condition(self, release: str) -> str | None:
        await self.up_to_date()
        change, manifest = self._change(release)
        unmet = manifest.get("status", {}).get("unmetConditions") if manifest else None
        if not unmet or change.uses or unmet[0]["by"] in self.model.leavers:
            return None
        return self._decide(release, unmet[0]["by"], takesBack=[unmet[0]["index"]])

    async def accept_rejection(self, release: str) -> str | None:
        """One member approves, and names the rejected sign-offs."""
        await self.up_to_date()
        change, _ = self._change(release)
        if change is None or change.uses or change.type != "Normal" or not (members := self._members_for(change)):
            return None
        rejected = (each for where in SIGNERS for each in self._promotions(release, where))
        names = [f"rejection-in-{each.name}" for each in rejected if self._reading().is_rejected(each)]
        return self._decide(release, members[-1], acceptsLossOf=names) if names else None

    async def take_back(self, release: str, environment: str = UAT) -> str | None:
        """The author of a rejected sign-off takes it back."""
        await self.up_to_date()
        for promotion in self._promotions(release, environment):
            for person, word in {each.person: each for each in promotion.sign_offs}.items():
                if word.decision == "Rejected":
                    entry = {"role": SIGNERS[environment][0], "decision": "Withdrawn", "by": person}
                    manifest = self.stage.find("Promotion", promotion.name)
                    self.stage.add(manifest, "signOffs", entry | {"planDigest": word.entry["planDigest"]})
                    return f"{person} takes back the rejection of {promotion.release.name} in {environment}"
        return None
