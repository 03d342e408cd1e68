"""A restore keeps what changes from after the backup owe, and lets nothing start under them."""

import json
import tarfile
from dataclasses import replace
from datetime import timedelta

import pytest

from lockflight.policy.audit.retention.copies import copies_folder
from lockflight.policy.changes.covered_rollback import back_out_until
from lockflight.policy.changes.temporary_access import grants_access
from lockflight.policy.targets.access.guard import BreakGlassSession
from lockflight.ports.audit import DocumentArchive
from lockflight.ports.errors import GoneError
from lockflight.workflow.audit.archive import Retention
from lockflight.workflow.audit.retention.copying import ChangeCopier
from lockflight.workflow.gates.stored_input import changes_with_debts
from lockflight.workflow.targets.access.unauthorized import reconcile_break_glass
from tests.fakes.manifests import FakeManifests
from tests.workflow.hubs import Hub, backed_up_hub
from tests.workflow.played_once import played_once
from tests.workflow.retention import as_folder
from tests.workflow.targets.test_break_glass import RECORD
from tests.workflow.targets.test_clusters import THERE
from tests.workflow.terminal import run_as
from tests.workflow.test_after_restore import EMERGENCY, runs
from tests.workflow.world import PRODUCTION

FIX = "payments-1.1.1"
ACCESS = {"environment": "production", "level": "View", "subjects": [{"kind": "User", "name": "sam"}], "duration": "4h"}
RULES = {**EMERGENCY, "orderDownTo": "Integration", "ratify": {"approvals": [{"role": "cab", "count": 2}]}}


async def said(hub: Hub, person: str, line: str, exit_code: int = 0) -> str:
    result = await run_as(hub, person, line.split(), "payments")
    assert result.exit_code == exit_code, result.output
    await hub.settle()
    return result.output


async def copy_changes(hub: Hub) -> None:
    await ChangeCopier(hub.process.deps, DocumentArchive(hub.archive, Retention().archive)).round()


async def set_rules(hub: Hub) -> None:
    await hub.edit("Environment", "production", changeControl={**PRODUCTION["changeControl"], "emergency": RULES})
    await hub.edit("Environment", "integration", autoPromote=False)


@played_once
async def after_an_emergency() -> Hub:
    """The release and its emergency "inc" are from after the backup. One of two has ratified it."""
    hub = await backed_up_hub()
    await set_rules(hub)
    await hub.settle()
    await hub.back_up()
    await hub.emergency("inc", await hub.release("1.1.1"), "HelmRollback", access=[ACCESS])
    await hub.promote(FIX, "integration")
    await hub.settle()
    promotion = await hub.promote(FIX, "production")
    await hub.settle()
    await hub.approve("inc", "erin", role="ecab")
    await hub.advance(minutes=1)
    assert await hub.phase(promotion) == "Succeeded"
    await hub.approve("inc", "alice")
    await hub.settle()
    return hub


async def restored(hub: Hub, *, archived: bool = True) -> tuple[Hub, str]:
    hub = await hub.lose(archived=archived)
    await set_rules(hub)
    answer = await hub.restore()
    assert answer.state == "Done", answer.message
    await hub.resume()
    return hub, "\n".join(answer.notes)


async def owed(hub: Hub, change: str = "inc") -> dict[str, str]:
    debts = (await hub.status("ChangeRequest", change))["debts"]
    return {
        f"{each['gate']} {each.get('upstream', '')}".strip(): each["dueBy"] for each in debts if "settledBy" not in each
    }


@pytest.mark.parametrize("source", ["copy", "records", "backup"])
async def test_the_cab_ratifies_and_reviews_an_emergency_after_a_restore(source, tmp_path):
    hub = await after_an_emergency()
    if source == "copy":
        await copy_changes(hub)
    if source == "backup":
        await hub.back_up()
        await hub.approve("inc", "alice")
        await hub.settle()
    before = await owed(hub)
    hub, notes = await restored(hub)

    assert await owed(hub) == before
    assert (await hub.raw("ChangeRequest", "inc"))["spec"]["reason"] == "a test"
    assert "ChangeRequest payments/inc still owes " in notes
    assert "Ratification, Review" in notes
    assert "inc" in await said(hub, "bob", "cab agenda")
    await said(hub, "bob", "approve inc --role cab --yes")
    assert "Ratification" not in await owed(hub)
    accepts = " ".join(f"--accept {gate}" for gate in {each.split()[0] for each in before} - {"Ratification", "Review"})
    await said(hub, "bob", f"change review inc --role cab --outcome Successful --summary Fine {accepts}")
    status = await hub.status("ChangeRequest", "inc")
    assert (status["phase"], status["outcome"], await hub.findings()) == ("Closed", "Successful", [])
    assert "ratified by alice, bob" in json.dumps(status["debts"])
    assert "deleted" not in await said(hub, "audra", f"report change inc --archive {as_folder(hub, tmp_path)}")


async def test_nothing_starts_under_a_restored_change_and_its_overdue_debts_stop_the_next_one():
    hub, _ = await restored(await after_an_emergency())
    await hub.release("1.1.1")
    under_it = {"changeRequestRef": {"name": "inc"}}
    await hub.promote(FIX, "production", name="again", **under_it)
    await hub.promote("payments-1.0.0", "production", name="back", action="Rollback", **under_it)
    await hub.promote(FIX, "production", name="unnamed")
    await hub.settle()
    for promotion in ("again", "back"):
        assert await hub.gate(promotion, "ChangeControl") == "ApprovalUsed"
    assert "NoMatchingChange" in str(await hub.gate("unnamed", "ChangeControl"))
    assert (await runs(hub), len(await hub.helm.revisions(THERE, "payments"))) == ("1.1.1", 2)

    [change] = [each for each in hub.cluster.everything() if each.metadata.name == "inc"]
    assert (back_out_until(change), grants_access(change, "production", hub.clock.now())) == (None, False)

    hub.clock.move_to(hub.clock.now().replace(day=20))
    await hub.restart()
    await hub.settle()
    assert await hub.gate("unnamed", "ReviewDebt") == "DebtOverdue"
    assert changes_with_debts(hub.process.store, "payments", "production", "billing") == ()


@pytest.mark.parametrize("is_same", [True, False])
async def test_only_the_release_that_went_live_makes_up_for_a_skipped_environment(is_same):
    hub, _ = await restored(await after_an_emergency())
    assert f"create {FIX} again with digest sha256:" in str((await hub.status("ChangeRequest", "inc"))["debts"])
    await hub.release("1.1.1", values={"app": {} if is_same else {"replicas": 9}})
    await hub.promote(FIX, "integration")
    await hub.settle()
    assert "Order uat" in await owed(hub)
    assert ("--accept Order" in str((await hub.status("ChangeRequest", "inc"))["nextSteps"])) is not is_same
    promotion = await hub.promote(FIX, "uat")
    await hub.settle()
    await hub.sign_off(promotion, "carol")
    await hub.settle()
    assert ("Order uat" not in await owed(hub)) is is_same


async def test_a_restored_change_stays_without_effect_through_the_next_backup_and_restore():
    hub, _ = await restored(await after_an_emergency())
    before = await owed(hub)
    await hub.back_up()
    hub, _ = await restored(hub)
    assert (await owed(hub), await hub.findings()) == (before, [])
    assert (await hub.raw("ChangeRequest", "inc"))["restored"]["debtsOnly"]["application"] == "payments"


async def test_a_decision_that_only_a_copy_has_is_asked_for_again():
    hub = await after_an_emergency()
    await hub.archiver().round()
    await hub.approve("inc", "bob")
    await hub.advance(minutes=1)
    assert "Ratification" not in await owed(hub)
    await copy_changes(hub)
    hub, _ = await restored(hub, archived=False)
    assert "Ratification" in await owed(hub)
    assert [each["by"] for each in (await hub.status("ChangeRequest", "inc"))["approvals"]] == ["erin", "alice"]


async def test_a_damaged_copy_does_not_lose_a_debt():
    hub = await after_an_emergency()
    await copy_changes(hub)
    for path in await hub.archive.names(copies_folder("payments", "inc")):
        hub.archive.contents[path] = b"damaged"
    before = await owed(hub)
    assert await owed((await restored(hub))[0]) == before


async def test_a_change_whose_namespace_is_gone_is_named_and_does_not_prevent_the_restore(monkeypatch):
    create = FakeManifests.create

    async def without_namespace(self, manifest, *, dry_run=False):
        if manifest["metadata"]["name"] == "inc":
            msg = "namespace not found"
            raise GoneError(msg)
        return await create(self, manifest, dry_run=dry_run)

    monkeypatch.setattr(FakeManifests, "create", without_namespace)
    hub, notes = await restored(await after_an_emergency())
    assert "Review. It cannot be restored (namespace not found)" in notes
    assert "inc" not in hub.names("ChangeRequest")


async def test_a_change_that_was_closed_or_never_used_is_not_restored(tmp_path):
    hub = await after_an_emergency()
    await hub.approve("inc", "bob")
    await hub.review("inc", accepts=["Order"])
    await hub.emergency("unused", FIX, "HelmRollback")
    await hub.settle()
    await hub.approve("unused", "erin", role="ecab")
    await hub.settle()
    await copy_changes(hub)
    hub, notes = await restored(hub)
    assert not {"inc", "unused"} & hub.names("ChangeRequest")
    assert "still owes" not in notes
    assert "deleted" not in await said(hub, "audra", f"report change inc --archive {as_folder(hub, tmp_path)}")


async def test_the_exceptions_for_auditors_name_the_restore_with_its_debts(tmp_path):
    hub, _ = await restored(await after_an_emergency())
    options = f"--from 2026-12-01 --until 2026-12-01 --archive {as_folder(hub, tmp_path / 'archive')}"
    await said(hub, "audra", f"audit export {options} --to {tmp_path / 'pack.tar.gz'}")
    with tarfile.open(tmp_path / "pack.tar.gz") as pack:
        [report] = [pack.extractfile(each).read().decode() for each in pack if each.name.endswith("report.md")]
    assert "| petra | inc owed Order of uat, Ratification, Review |" in report


async def open_guard(hub: Hub, namespace: str) -> None:
    session = BreakGlassSession("jo", "INC-1", hub.clock.now().replace(microsecond=0) + timedelta(hours=1))
    hub.cluster.namespaces[namespace] = replace(hub.cluster.namespaces[namespace], break_glass=session)
    hub.process.store.put_namespace(hub.cluster.namespaces[namespace])
    await reconcile_break_glass(hub.process.deps, namespace)
    await hub.settle()


async def test_no_record_says_that_nothing_was_written_in_a_namespace_that_was_lost_with_its_guard_open():
    hub = await backed_up_hub()
    await open_guard(hub, hub.target("uat"))
    hub = await hub.lose()
    await hub.restore()
    await hub.resume()
    [finding] = (await hub.status("ChangeRequest", "unauthorized-uat-payments"))["findings"]
    assert finding["settled"].endswith("not known: what was written before the hub was lost")


async def test_a_restored_activity_is_reviewed_and_no_longer_authorized():
    hub = await backed_up_hub()
    now = hub.clock.now()
    spec = {
        "releaseRef": None,
        "activity": {"kind": "Maintenance", "description": "vacuum", "duration": "1h"},
        "schedule": {"start": f"{now:%FT%TZ}", "end": f"{now + timedelta(hours=8):%FT%TZ}"},
    }
    await hub.change("work", "", "Manual", **spec)
    await hub.settle()
    await hub.approve("work")
    await hub.settle()
    assert (await hub.status("ChangeRequest", "work"))["phase"] == "Implement"
    hub = await hub.lose()
    await hub.restore()
    await hub.resume()
    status = await hub.status("ChangeRequest", "work")
    authorized = next(each["status"] for each in status["conditions"] if each["type"] == "Authorized")
    assert (status["phase"], authorized, await hub.findings()) == ("Review", "False", [])


async def test_a_normal_change_and_emergency_access_from_after_the_backup_still_need_their_reviews():
    hub = await backed_up_hub()
    await hub.promote("payments-1.1.0", "production")
    await hub.advance(minutes=1)
    await open_guard(hub, THERE)
    [finding] = (await hub.status("ChangeRequest", RECORD))["findings"]

    hub = await hub.lose()
    notes = "\n".join((await hub.restore()).notes)
    await hub.resume()
    agenda = await said(hub, "bob", "cab agenda")
    assert (await hub.status("ChangeRequest", RECORD))["findings"][0].items() >= finding.items()
    await hub.review(RECORD, "jo")
    for name in ("chg-1.1.0", RECORD):
        await hub.settle()
        assert (f"{name} still owes Review" in notes, name in agenda) == (True, True)
        assert (await hub.status("ChangeRequest", name))["phase"] == "Review"
        await hub.review(name)
        await hub.settle()
        assert (await hub.status("ChangeRequest", name))["outcome"] == "Successful"
    assert await hub.findings() == []


async def test_a_rejected_release_is_neither_held_nor_sent_to_production_again():
    hub = await backed_up_hub()
    await hub.approve("chg-1.1.0", "bob", decision="Rejected", comment="No capacity plan")
    await hub.promote("payments-1.1.0", "production", changeRequestRef={"name": "chg-1.1.0"})
    await hub.settle()
    assert await hub.phase("payments-1.1.0-production") == "Rejected"
    hub = await hub.lose()
    notes = "\n".join((await hub.restore()).notes)
    await hub.resume()
    assert ("unhold" in notes, "pass production" in notes, await runs(hub)) == (False, False, "1.0.0")
    assert "chg-1.1.0" not in hub.names("ChangeRequest")


async def test_a_release_whose_promotion_was_aborted_is_held_and_the_advice_says_why():
    hub = await backed_up_hub()
    await hub.promote("payments-1.1.0", "production", abort=True)
    await hub.settle()
    hub = await hub.lose()
    notes = "\n".join((await hub.restore()).notes)
    assert "its promotion to production ended as Aborted after the backup, so it is on hold" in notes
    assert "pass production" not in notes
