"""Time passes, finished objects are pruned, and the judge is told what status and reports say."""

import json
from datetime import datetime, timedelta

from lockflight.api.release import Release
from lockflight.policy.audit.retention.needs import rollback_releases
from lockflight.workflow.audit.helm_comparison import RecordComparer
from tests.simulation.judge.model import PRODUCTION, UAT
from tests.simulation.judge.process import checks
from tests.simulation.judge.process.facts import Promotion
from tests.simulation.people import ENDED
from tests.simulation.process.rules import Rulers
from tests.simulation.process.stage import ProcessStage
from tests.simulation.process.terminal import run_as
from tests.simulation.reasons import Reason, closed_in, only_obstacle
from tests.simulation.stage import Manifest

_MAX_STOPS = 8
"""How often the operator gets to work during one wait."""


class Watchers(Rulers):
    def __init__(self, stage: ProcessStage) -> None:
        super().__init__(stage)
        self._alone: set[Reason] = set()
        self._judged: set[Promotion] = set()
        """Those that have ended."""

    async def look(self) -> set[Reason]:
        """Whenever the operator is at rest. Returns each reason that has alone stopped a promotion, and rightly so."""
        stage, facts = self.stage, self.model
        for promotion in facts.promotions.values():
            if promotion.started or promotion.is_deleted or promotion in self._judged:
                continue
            if not promotion.is_open:
                self._judged.add(promotion)
            status = stage.status("Promotion", promotion.name)
            closed = [each for each in status.get("gates", ()) if each["outcome"] in ("Waiting", "Denied")]
            why = "; ".join(f"{each['reason']}: {each['message']}" for each in closed)
            forecast = status.get("forecast", {}).get("earliestStart")
            if checks.waits(facts, promotion, why, forecast and datetime.fromisoformat(forecast), stage.now()):
                self._alone |= only_obstacle(status)
        for environment in (UAT, PRODUCTION):
            shown = self.stage.objects["Environment", stage.stack, environment].get("status", {}).get("targets", ())
            # In state Mixed, only the components say what runs. These applications have one.
            versions = {each["application"]: each.get("components", [each])[0]["version"] for each in shown}
            checks.check_shown(facts, environment, versions)
        return self._alone

    async def look_back(self) -> None:
        total = (await self._figures())["total"]
        checks.check_figures(self.model, total["deployments"], total["failed"])
        deps = self.stage.world.process.deps
        await RecordComparer(deps, deps.audit).round()
        verified = await run_as(self.stage, "audrey", f"audit verify{await self.stage.archive_option()}")
        # What plain Helm has deployed is a finding until it is adopted.
        has_unadopted = any(
            target.by_hand and not any(each.is_adoption and each.verified_at for each in target.started)
            for target in self.model.targets.values()
        )
        is_right = verified.exit_code == 0 or has_unadopted or self.model.has_drifted
        self.model.expect(7, "audit verify", is_right, f"nobody has tampered, but: {verified.output}")

    async def _figures(self) -> Manifest:
        line = f"report cadence --trains 40 -o json{await self.stage.archive_option()}"
        return json.loads((await run_as(self.stage, "audrey", line)).stdout)

    # Time

    async def wait(self, hours: int) -> str | None:
        return await self.wait_until(self.stage.now() + timedelta(hours=hours))

    async def wait_for(self, release: str, environment: str = PRODUCTION) -> str | None:
        """Until the calendar lets the release in, whatever else it lacks."""
        if (facts := self.labels.get(release)) is None:
            return None
        waiting = [each for each in self._promotions(release, environment) if each.is_open and not each.started]
        supposed = Promotion("", {"environmentRef": {"name": environment}}, facts, 0, self.stage.now())
        promotion = waiting[-1] if waiting else supposed
        target = self.model.target(facts, environment)
        if not waiting and target.runs is facts and not target.left:
            return None
        return await self.wait_until(checks.due_time(self.model, promotion, self.stage.now()))

    async def wait_until(self, end: datetime) -> str | None:
        """Only its own timers wake the operator."""
        stage = self.stage
        if stage.is_interrupted or end <= stage.now():
            return None
        await stage.settle()
        for stop in range(_MAX_STOPS, -1, -1):
            if stage.now() >= end:
                break
            stage.world.clock.move_to(checks.worth_a_look(self.model, stage.now(), end) if stop else end)
            await stage.settle()
            await self.look()
        return f"it becomes {end.astimezone(self.model.calendar.zone):%a %Y-%m-%d %H:%M}"

    # Pruning

    async def prune(self, release: str, kind: str = "") -> str | None:
        """Git drops the finished objects of a release, or those of one kind, as far as the operator allows that."""
        stage = self.stage
        if stage.is_interrupted:
            return await self._delete(self._finished(release, kind))
        await self.up_to_date()
        if not (finished := self._finished(release, kind)):
            return None
        before = await self._verdicts_and_figures(finished)
        sentence = await self._delete(finished)
        for (what, was), now in zip(before.items(), (await self._verdicts_and_figures(finished)).values(), strict=True):
            changed = {key: (value, now.get(key)) for key, value in was.items() if now.get(key) != value}
            self.model.expect(20, what, not changed, f"after {sentence}, these differ: {changed}")
        return sentence

    def _finished(self, label: str, kind: str) -> list[Manifest]:
        stage, name = self.stage, self.release_in({"release": label})
        own = {
            of: [each for each in stage.all(of) if each["spec"]["releaseRef"]["name"] == name]
            for of in ("Promotion", "ChangeRequest")
        }
        # Promotions that the operator has created are not in Git.
        finished = [
            each
            for each in own["Promotion"]
            if (facts := self.model.promotions.get(each["metadata"]["name"])) is not None
            and not facts.is_open
            and facts.environment in (UAT, PRODUCTION)
        ]
        finished += [each for each in own["ChangeRequest"] if each.get("status", {}).get("phase") in ENDED]
        is_needed = name in rollback_releases(stage.world.process.store.list(Release, stage.stack))
        has_open_change = any(each not in finished for each in own["ChangeRequest"])
        if not is_needed and not has_open_change and (manifest := stage.find("Release", name or "")):
            finished += [manifest] if "status" in manifest else []
        return [each for each in finished if kind in ("", each["kind"]) and not each["status"].get("inUse")]

    async def _delete(self, manifests: list[Manifest]) -> str | None:
        for manifest in manifests:
            self.stage.delete(manifest)
        return f"Git prunes {', '.join(each['metadata']['name'] for each in manifests)}" if manifests else None

    async def _verdicts_and_figures(self, deleted: list[Manifest]) -> dict[str, Manifest]:
        """Those of promotions that name nothing that is deleted."""
        self.stage.world.process.add_everything()
        await self.stage.settle()
        names = {each["metadata"]["name"] for each in deleted if each["kind"] != "Promotion"}
        verdicts = {
            each.name: sorted(map(str, closed_in(self.stage.status("Promotion", each.name))))
            for each in self.model.promotions.values()
            if each.is_open and not each.started and each.spec.get("changeRequestRef", {}).get("name") not in names
        }
        return {"verdicts": verdicts, "figures": (await self._figures())["total"]}

    async def drop_change(self, release: str) -> str | None:
        """An unused change is deleted with its file, whatever was said about it."""
        change, manifest = self._change(release)
        await self.up_to_date()
        if change is None or change.uses or self.stage.status("ChangeRequest", change.name).get("inUse"):
            return None
        return await self._delete([manifest])

    async def recreate(self, release: str) -> str | None:
        """Its file is back in Git."""
        facts = self.labels.get(release)
        if facts is None or not facts.is_deleted:
            return None
        await self.stage.create("Release", facts.name, dict(facts.spec))
        return f"{facts.name} is created again"
