"""What went live after the last backup still restricts, and people learn how production gets running again."""

import re

import pytest

from tests.fakes.archive import FakeArchive
from tests.fakes.manifests import FakeKey, FakeManifests
from tests.workflow.company import Company, live
from tests.workflow.hubs import Hub, backed_up_hub
from tests.workflow.played_once import played_once
from tests.workflow.targets.test_clusters import THERE
from tests.workflow.terminal import run_as
from tests.workflow.world import EVIDENCE, PRODUCTION

EMERGENCY = {
    "severities": ["Sev1"],
    "approvals": [{"role": "ecab", "count": 1}],
    "bypass": ["Order", "Soak", "SignOffs"],
}


async def runs(hub: Hub) -> str:
    return max(await hub.helm.revisions(THERE, "payments"), key=lambda each: each.revision).version


async def allow_emergencies(hub: Hub) -> None:
    await hub.edit("Environment", "production", changeControl={**PRODUCTION["changeControl"], "emergency": EMERGENCY})
    await hub.edit("Environment", "integration", autoPromote=False)


@played_once
async def restored_after_a_fix() -> Hub:
    """1.2.0 is approved. 1.1.1, which was built later, has gone live in an emergency after the last backup."""
    hub = await backed_up_hub()
    await allow_emergencies(hub)
    candidate = await hub.release("1.2.0")
    await hub.advance(days=1)
    fix = await hub.release("1.1.1")
    for release in (fix, candidate):
        await hub.promote(release, "integration")
        await hub.settle()
        promotion = await hub.promote(release, "uat")
        await hub.settle()
        await hub.sign_off(promotion, "carol")
        await hub.settle()
    await hub.change("train", candidate, "HelmRollback")
    await hub.settle()
    await hub.approve("train")
    await hub.advance(minutes=1)
    await hub.back_up()
    await hub.emergency("inc", fix, "HelmRollback")
    await hub.promote(fix, "production")
    await hub.settle()
    await hub.approve("inc", "erin", role="ecab")
    await hub.advance(minutes=10)
    hub = await hub.lose()
    await allow_emergencies(hub)
    assert (await hub.restore()).state == "Done"
    await hub.resume()
    return hub


async def test_a_fix_from_after_the_backup_is_not_undone_under_earlier_approvals():
    hub = await restored_after_a_fix()
    promotion = await hub.promote("payments-1.2.0", "production")
    await hub.resume()
    assert await runs(hub) == "1.1.1"
    assert "FixNotIncluded" in str(await hub.gate(promotion, "Version"))


async def test_no_lower_version_replaces_what_went_live_after_the_backup_and_was_lost():
    hub = await restored_after_a_fix()
    hub.helm._kept.clear()
    promotion = await hub.promote("payments-1.1.0", "production")
    await hub.resume()
    assert not await hub.helm.revisions(THERE, "payments")
    assert "Downgrade" in str(await hub.gate(promotion, "Version"))


async def said(hub: Hub, line: str) -> str:
    return (await run_as(hub, "jo", line.split(), "payments")).output


async def assert_unknown(hub: Hub, last_started: str) -> None:
    """No command and no gate takes production for empty."""
    unknown = f"unknown (last started: {last_started})"
    assert unknown in await said(hub, "board")
    assert unknown in await said(hub, "rollback payments --env production --yes")
    release = await hub.approved_release("1.3.0", "Uninstall")
    assert f"what runs there is {unknown}" in await said(hub, "diff chg-1.3.0")
    promotion = await hub.promote(release, "production")
    await hub.settle()
    assert "NotFirstDeployment" in str(await hub.gate(promotion, "RollbackPlan"))
    assert await runs(hub) == last_started
    refusal = await said(hub, f"emergency deploy {release} --env production --incident INC-1")
    assert "it is not known what runs here" in refusal


async def test_what_was_deployed_after_the_backup_is_unknown_and_not_absent():
    hub = await backed_up_hub()
    await hub.promote("payments-1.1.0", "production")
    await hub.settle()
    hub = await hub.lose()
    await hub.restore()
    await hub.resume()
    await assert_unknown(hub, "1.1.0")


async def created_again(*, survives: bool) -> Hub:
    hub = await backed_up_hub()
    await hub.remove_stack()
    if not survives:
        hub.helm._kept.clear()
    await hub.advance(minutes=5)
    await hub.install()
    await hub.resume()
    return hub


async def test_what_runs_in_a_stack_that_was_created_again_is_unknown_and_not_absent():
    await assert_unknown(await created_again(survives=True), "1.0.0")


async def test_a_stack_that_was_created_again_is_empty_if_helm_says_so():
    assert "unknown" not in await said(await created_again(survives=False), "board")


async def test_a_restore_deploys_nothing_where_production_has_survived():
    hub = await (await backed_up_hub()).lose()
    notes = (await hub.restore()).notes
    assert notes[0] == "Environment payments/production still runs payments-1.0.0: nothing is deployed"
    await hub.resume()
    assert len(await hub.helm.revisions(THERE, "payments")) == 1
    (uat,) = (each for each in notes if each.startswith("Environment payments/uat"))
    await said(hub, uat.partition("run lockflight ")[2])
    await hub.settle()
    assert await hub.running("uat") == {"app": "1.1.0"}


class CompanyHub(Company, Hub):
    """A company whose production is on the hub, with namespaces for a second application."""

    def with_archive(self, archive: FakeArchive) -> CompanyHub:
        self.archive, self.key, self.manifests = archive, FakeKey(), FakeManifests(self.cluster)
        self.chart_values = {}
        for name, namespace in list(self.cluster.namespaces.items()):
            if name.startswith("payments-"):
                labels = {key.removeprefix("lockflight.dev/"): value for key, value in namespace.labels.items()}
                self.cluster.put_namespace(name.replace("payments", "billing"), **labels)
        return self

    async def lost_and_restored(self) -> tuple[CompanyHub, list[str]]:
        """The new hub, and what its restore says about the environments."""
        await self.archiver().round()
        new = await installed_again(self.folder / "new")
        new.with_archive(self.archive).clock.move_to(self.clock.now())
        await new.restart()
        answer = await new.restore()
        assert answer.state == "Done", answer.message
        await new.resume()
        return new, [each for each in answer.notes if each.startswith("Environment payments/")]

    async def deploy_in_emergency(self, *commands: str) -> None:
        printed = "".join([await self.run("jo", each.replace("INCIDENT", "INC-1")) for each in commands])
        changes = dict.fromkeys(re.findall(r"approve (inc-1\S+)", printed))
        assert len(changes) == len(commands), printed
        await self.run("erin", f"approve {' '.join(changes)} --role ecab --yes")
        await self.advance(minutes=15)


@played_once
async def installed_again(folder) -> CompanyHub:
    return CompanyHub(folder, "2027-01-11T09:00", "--first-release", "2027-01-26")


@played_once
async def company_hub(folder) -> CompanyHub:
    company = await live(folder)
    company.__class__ = CompanyHub
    await company.with_archive(FakeArchive()).restart()
    return company


def emergency_for(release: str) -> str:
    return f"lockflight -n payments emergency deploy {release} --env production --incident INCIDENT"


async def test_the_commands_of_a_restore_bring_production_back_in_the_order_of_dependencies(tmp_path):
    hub = await company_hub(tmp_path)
    billing = await hub.build("billing", "1.0.0", requires=[{"application": "payments", "version": ">=1"}])
    await hub.deploy_in_emergency(emergency_for(billing))
    before = {row["release"]: row["digest"] for row in (await hub.status("Environment", "production"))["targets"]}
    await hub.back_up()

    hub, notes = await hub.lost_and_restored()
    commands = [each.rpartition(" run ")[2] for each in notes[:2]]
    assert commands == [emergency_for("payments-1.0.0"), emergency_for(billing)]
    assert "approve CHANGE..." in notes[2]
    assert "it has to pass system-test again" in notes[1]
    for note in (each for each in notes if "/system-test ran payments" in each or "/integration ran payments" in each):
        await hub.run("jo", note.rpartition(" run ")[2])
    await hub.run("jo", re.findall(r"lockflight -n payments unhold [^,]+", notes[1])[0])
    await hub.deploy_in_emergency(*(each.replace("INCIDENT", "INC-1-again") for each in commands))
    after = {row["release"]: row["digest"] for row in (await hub.status("Environment", "production"))["targets"]}
    assert after == before


async def test_a_restore_names_what_went_live_after_the_backup_instead_of_what_it_replaced(tmp_path):
    hub = await company_hub(tmp_path)
    await hub.back_up()
    await hub.deploy_in_emergency(emergency_for(await hub.build("payments", "1.0.1")))

    hub, (note, *_) = await hub.lost_and_restored()
    assert "got payments-1.0.1 (sha256:" in note
    assert note.endswith(f"create it again with that digest, test it again, and run {emergency_for('payments-1.0.1')}")
    await hub.run("jo", emergency_for("payments-1.0.0").replace("INCIDENT", "INC-2"), exit_code=None)
    await hub.run("erin", "approve inc-2-payments-1.0.0-production --role ecab --yes", exit_code=None)
    assert not await hub.running("production")
    await hub.deploy_in_emergency(emergency_for(await hub.build("payments", "1.0.1")))
    assert await hub.running("production") == {"app": "1.0.1"}


BASE = {"name": "payments-1.0.0"}


async def create_fix(hub: CompanyHub, kind: str, version: str) -> None:
    base = "--hotfix-of" if kind == "Hotfix" else "--based-on"
    evidence = " ".join(f"--evidence {each['type']}=Passed" for each in EVIDENCE)
    content = f"--version {version} {base} payments-1.0.0 --set replicas=4 --branch main --tag v{version}"
    await hub.run("jo", f"release create --name fix --application payments {content} {evidence}")


@played_once
async def with_fix_after_backup(folder, kind: str, version: str) -> CompanyHub:
    hub = await company_hub(folder)
    await hub.back_up()
    await create_fix(hub, kind, version)
    await hub.deploy_in_emergency(emergency_for("fix"))
    return hub


@pytest.mark.parametrize("is_in_backup", [True, False])
@pytest.mark.parametrize(("kind", "version"), [("Hotfix", "1.0.1"), ("Config", "1.0.0+cfg.1")])
async def test_a_fix_that_was_lost_returns_although_its_base_does_not_run(tmp_path, kind, version, is_in_backup):
    hub = await with_fix_after_backup(tmp_path, kind, version)
    if is_in_backup:
        await hub.back_up()

    hub, (note, *_) = await hub.lost_and_restored()
    if not is_in_backup:
        await create_fix(hub, kind, version)
    for command in re.findall(r"lockflight -n payments unhold [^,]+", note):
        await hub.run("jo", command)
    await hub.deploy_in_emergency(note.rpartition(" run ")[2].replace("INCIDENT", "INC-1-again"))
    assert [row["version"] for row in (await hub.status("Environment", "production"))["targets"]] == [version]


@played_once
async def restored_without_a_hotfix(folder) -> CompanyHub:
    hub = await company_hub(folder)
    await hub.back_up()
    await hub.deploy_in_emergency(emergency_for(await hub.build("payments", "1.0.1", type="Hotfix", basedOn=BASE)))
    return (await hub.lost_and_restored())[0]


@pytest.mark.parametrize("version", ["1.0.1", "1.0.2"])
async def test_no_other_hotfix_of_its_base_takes_the_place_of_a_lost_one(tmp_path, version):
    hub = await restored_without_a_hotfix(tmp_path)
    other = await hub.build("payments", version, type="Hotfix", basedOn=BASE, values={"app": {"replicas": 9}})
    promotion = await hub.promote(other, "production")
    await hub.settle()
    assert ("VersionReused" if version == "1.0.1" else "BaseNotRunning") in str(await hub.gate(promotion, "Version"))
