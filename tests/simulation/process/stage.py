"""The generated process in memory. Whatever people write passes the judge, also from the command line."""

import copy
import itertools
from collections.abc import AsyncIterator, Mapping
from contextlib import asynccontextmanager
from datetime import date, datetime, timedelta
from functools import cache
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any, Self

from lockflight.api.changerequest import ChangeRequest
from lockflight.api.promotion import Promotion
from tests.simulation.hub import HubStage, HubWorld
from tests.simulation.judge.model import FINAL, PRODUCTION, UAT
from tests.simulation.judge.process import checks
from tests.simulation.judge.process.facts import BASELINE, OPERATOR, SYSTEM_TEST, Facts, Settings
from tests.simulation.stage import Manifest
from tests.simulation.witness import Attempt, Onlooker
from tests.unit.cli.fakes import copied
from tests.workflow.company import Company
from tests.workflow.world import ROOT

_HEAD_START = timedelta(days=15)
"""The company begins so long before its first train."""
_BASELINES = {PRODUCTION: BASELINE, UAT: "uat baseline"}


@cache
def _generated(settings: Settings) -> Company:
    """A company that has just applied its files. Its operator never runs."""
    begin = f"{date.fromisoformat(settings.first_release) - _HEAD_START}T09:00"
    options = ("--first-release", settings.first_release, "--approvals", str(settings.approvals))
    place = ("--time-zone", settings.time_zone, *(("--country", settings.country) if settings.country else ()))
    with TemporaryDirectory() as folder:
        return Company(
            Path(folder), begin, *options, teams=[f"payments={','.join(settings.applications)}"], place=place
        )


def _with_later_name(manifest: Manifest, settings: Settings) -> Manifest:
    """The first step of docs/renaming-and-moving.md, except that holds and freezes never get the new name."""
    spec, meta, name = manifest["spec"], manifest["metadata"], settings.later_name
    if name and manifest["kind"] == "Environment" and meta["namespace"] != ROOT:
        namespaces = {name: f"{settings.applications[0]}-{meta['name']}"}
        return manifest | {"spec": spec | {"target": spec.get("target", {}) | {"namespaces": namespaces}}}
    if name and manifest["kind"] == "StandardChange":
        pattern = spec["pattern"] | {"applications": [*settings.applications, name]}
        return manifest | {"spec": spec | {"pattern": pattern}}
    return manifest


def name_in_model(manifest: Manifest) -> str | None:
    """None for the rules of the lower tiers, which need no approval."""
    name = manifest["metadata"]["name"]
    if manifest["kind"] != "Environment":
        return name
    return _BASELINES.get(name) if manifest["metadata"]["namespace"] == ROOT else name if name in _BASELINES else None


class ProcessStage(HubStage):
    model: Facts

    def __init__(self, model: Facts) -> None:
        super().__init__(HubWorld(), model, _Witness)
        company = _generated(model.settings)
        self.world.clock.move_to(company.clock.now())
        self.cluster.namespaces |= company.cluster.namespaces
        self.cluster.deployers |= company.cluster.deployers
        for manifest in company.cluster.all_raw():
            del manifest["metadata"]["uid"]
            self.put(_with_later_name(manifest, model.settings), "platform")
        self.failing_tests: set[str] = set()
        """Releases whose next regression test fails."""
        self.without_load_test: set[str] = set()
        self._new_process()
        self._listen()

    def copy(self) -> Self:
        """The same company in a world of its own. Its operator starts when the stage is settled."""
        cluster, model = self.cluster, self.model
        versions, moments = next(cluster._versions), next(model._moments)
        cluster._versions, model._moments = itertools.count(versions), itertools.count(moments)
        unchanging = (self.world.metrics, *cluster._states.values(), *self.witness.records)
        memo: dict[int, Any] = {id(each): each for each in unchanging} | {
            id(self.world.process): None,
            id(cluster._objects): copied(cluster._objects),
            id(cluster._last_parsed): {},
            id(cluster._versions): itertools.count(versions),
            id(model._moments): itertools.count(moments),
        }
        twin = copy.deepcopy(self, memo)
        twin._new_process()
        twin.is_running = False
        return twin

    def put(self, manifest: Manifest, by: str) -> None:
        self.cluster.put(manifest)
        if name := name_in_model(manifest):
            now = self.now().replace(microsecond=0)
            self.model.written(manifest["kind"], name, copy.deepcopy(manifest["spec"]), by, now)

    def add(self, manifest: Manifest, field: str, entry: Manifest) -> None:
        """Append to a list in the status, as it is now."""
        meta = manifest["metadata"]
        stored = self.objects[manifest["kind"], meta["namespace"], meta["name"]]
        status, entry = stored.get("status", {}), {"generation": stored["metadata"]["generation"], **entry}
        self.cluster.put(stored | {"status": status | {field: [*status.get(field, ()), entry]}})
        named = {number for key in ("confirms", "takesBack", "answers") for number in entry.get(key, ())}
        for each in (each for each in status.get("inheritedPauses", ()) if each["number"] in named):
            confirmed_in = name_in_model(manifest) if each["number"] in entry.get("confirms", ()) else None
            text = "hold" if each["type"] == "Held" else each["text"]
            self.model.ended_elsewhere(each["change"], text, confirmed_in)
        self.model.appended(manifest["kind"], name_in_model(manifest), field, entry, self.now())

    async def write(self, manifest: Manifest) -> None:
        self.put(manifest, "jo")

    def delete(self, manifest: Manifest) -> None:
        super().delete(manifest)
        self.model.deleted(manifest["kind"], manifest["metadata"]["name"])

    async def archive_option(self) -> str:
        """What an auditor adds to a command."""
        return ""

    def _new_process(self) -> None:
        self.world.process = self.world.start()
        self.witness.attach(self.world.process)

    async def _others_work(self) -> None:
        """CI reports the tests of what was just deployed."""
        if any(each.phase == "AwaitingVerification" and each.is_open for each in self.model.promotions.values()):
            await self.interrupt("AwaitingVerification")
        for manifest in self.all("Promotion"):
            if manifest.get("status", {}).get("phase") == "AwaitingVerification":
                self._report_tests(manifest)

    def _report_tests(self, manifest: Manifest) -> None:
        promotion, status = self.model.promotions[manifest["metadata"]["name"]], manifest["status"]
        release = promotion.release
        for test in sorted(checks.TESTS[promotion.environment] - promotion.results.keys()):
            result = "Failed" if release.name in self.failing_tests else "Passed"
            self.failing_tests.discard(release.name)
            entry = {"verification": test, "role": test, "result": result, "planDigest": status["plan"]["digest"]}
            self.add(manifest, "attestations", entry | {"by": "ci"})
        if (
            promotion.environment == SYSTEM_TEST
            and not release.load_test
            and release.name not in self.without_load_test
        ):
            self.report_evidence(release.name, "performance", "Passed")

    def report_evidence(self, release: str, of_type: str, result: str) -> None:
        manifest = self.find("Release", release)
        entry = {"type": of_type, "result": result, "by": "ci", "releaseDigest": manifest["status"]["digest"]}
        is_correction = self.model.releases[release].evidence.get(of_type) == "Failed"
        self.add(manifest, "evidence", entry | ({"reason": "the test was wrong"} if is_correction else {}))


class _Witness(Onlooker):
    stage: ProcessStage
    model: Facts

    def version_in(self, values: Mapping[str, Any]) -> str:
        """The name of the release. Environments add values of their own."""
        own = {key: value for key, value in values.items() if key != "replicaCount"}
        adopted = {each.release for each in self.model.promotions.values() if each.is_adoption and each.verified_at}
        deployable = (each for each in self.model.releases.values() if not each.adopts or each in adopted)
        names = [each.name for each in deployable if each.values == own]
        # The same release may exist under two names of its service.
        return self.promotion.release.name if self.promotion and self.promotion.release.name in names else names[0]

    def has_acted(self, address: str) -> None:
        if self.promotion is not None:
            checks.has_acted(self.model, self.promotion, self.stage.now())

    def tested(self, address: str, helm_release: str) -> None:
        """Only the tests that CI reports are judged."""

    def written(self, obj: object) -> None:
        if isinstance(obj, Promotion):
            self._promotion_written(obj, self.stage.now())
        elif isinstance(obj, ChangeRequest) and obj.status.phase == "Closed":
            self.model.changes[obj.metadata.name].is_closed = True

    def _promotion_written(self, obj: Promotion, now: datetime) -> None:
        facts, name, status = self.model, obj.metadata.name, obj.status
        if name not in facts.promotions or facts.promotions[name].is_deleted:
            facts.written("Promotion", name, obj.spec.dump(), OPERATOR, now)
        promotion, phase = facts.promotions[name], status.phase.value if status.phase else "Waiting"
        if phase == "Deploying" and not promotion.started:
            change = facts.changes.get((status.change or "").rpartition("/")[2])
            checks.started(facts, promotion, change if promotion.environment == PRODUCTION else None, now)
        if status.verified_at is not None:
            checks.verified(facts, promotion, now)
        why = next((each.message for each in status.conditions if each.type == "Succeeded"), "")
        if phase != promotion.phase and phase in FINAL and phase != "Succeeded":
            self.stage.log.append(f"    {name} ends as {phase}")
        checks.entered(facts, promotion, phase, why, now)

    @asynccontextmanager
    async def action(self, address: str, helm_release: str, version: str | None) -> AsyncIterator[Attempt]:
        application, attempt = helm_release.removesuffix("-app"), Attempt()
        environment, release = address.removeprefix(f"{application}-"), self.model.releases.get(version)
        self.stage.replaces_pods(address)
        checks.acts(self.model, self.promotion, application, environment, release, self.stage.now())
        try:
            yield attempt
        finally:
            target = self.model.targets[application, environment]
            target.is_broken = not attempt.succeeded
            target.runs = release if attempt.succeeded else target.runs
            if environment in (UAT, PRODUCTION) or target.is_broken:
                what = f"{environment} gets {version}" if version else f"{application} is uninstalled in {environment}"
                self.stage.log.append(f"    {what}{'' if attempt.succeeded else ', which fails'}")
