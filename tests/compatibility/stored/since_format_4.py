"""The situations of ``record.py`` for what format 4 added. They run with the released commit's tests."""

from datetime import timedelta

from lockflight.api.signatures import SLSA_V1
from lockflight.workflow.audit.helm_comparison import RecordComparer
from tests.workflow import test_provenance as provenance
from tests.workflow import test_standard as standard
from tests.workflow import tickets
from tests.workflow.approvals import test_approval_with_condition as conditions
from tests.workflow.custody import Audited
from tests.workflow.history import test_going_back as going_back
from tests.workflow.hubs import Hub
from tests.workflow.plans import test_deleting_data as deleting
from tests.workflow.promotions import test_waves as waves
from tests.workflow.promotions.test_metrics import WATCH, MeasuredWorld
from tests.workflow.reviews import URL
from tests.workflow.supply_chain import test_scans as scans
from tests.workflow.targets import test_central_argocd as central
from tests.workflow.targets import test_hooks_with_tools as hooks
from tests.workflow.targets.test_deployers import ARGO_CD, ToolWorld
from tests.workflow.world import IMAGE, INTEGRATION, PRODUCTION, FakeWorld


async def _approved(fake, release, strategy="Manual"):
    change = await fake.change(f"chg-{release}", release, strategy)
    await fake.promote(release, "production")
    await fake.settle()
    await fake.approve(change)
    await fake.settle()


async def _approved_and_frozen(fake, release):
    await fake.freeze()
    await _approved(fake, release)


def _to_whole_second(fake):
    """The command writes times without fractions."""
    fake.clock.move_to(fake.clock.now().replace(microsecond=0) + timedelta(seconds=1))


async def _compared(fake):
    """Only the operator can compare the audit trail with Helm's storage in other clusters."""
    await fake.advance(hours=2)
    await RecordComparer(fake.process.deps, fake.process.deps.audit).round()


async def condition_unmet(fake):
    await conditions.waiting(fake)


async def condition_confirmed(fake):
    await conditions.waiting(fake)
    await fake.approve("chg", "bob", confirms=[0])


async def reviewed_and_signed(fake):
    """1.0.0 runs, and 1.1.0 waits for a freeze. Each has a reviewed pull request, signatures, and provenance."""
    bank = Audited(fake)
    await fake.environment("production", bank.production(**provenance.entry(provenance=True)))
    for version, approve in (("1.0.0", _approved), ("1.1.0", _approved_and_frozen)):
        built = {"stated_repository": URL, "stated_commit": bank.repository.change()}
        release = await bank.release(version, source={"runUrl": f"{URL}/actions/runs/1", "startedBy": "dana"})
        for reference in (IMAGE, await provenance.chart_of(fake, release)):
            fake.artifact_signatures.sign(reference, pem=provenance.KEY)
            fake.artifact_signatures.sign(reference, SLSA_V1, pem=provenance.KEY, **built)
        await bank.settle()
        await approve(fake, release)
        await bank.settle()


async def review_waived(fake):
    bank = Audited(fake)
    await fake.environment("production", bank.production())
    release = await bank.release("1.1.0", bank.repository.push("main", "dana"))
    await bank.settle()
    await bank.waive(release, bank.repository.first)
    await _approved_and_frozen(fake, release)
    await bank.settle()


async def finding_waived(fake):
    """1.0.0 runs, and 1.1.0 waits for a freeze. The waiver of each ends after two days."""
    await fake.environment("production", PRODUCTION | scans.ENTRY)
    for version, mild, approve in (("1.0.0", "CVE-2", _approved), ("1.1.0", "CVE-3", _approved_and_frozen)):
        release = await fake.release(version)
        await fake.settle()
        _to_whole_second(fake)
        await scans.scan(fake, {**scans.HIGH, mild: "Low"}, release=release)
        _to_whole_second(fake)
        await scans.waive(fake, *scans.HIGH, release=release, days=2)
        await approve(fake, release)


async def finding_blocks(fake):
    await fake.environment("production", PRODUCTION | scans.ENTRY)
    await _approved(fake, await fake.release("1.0.0"))
    _to_whole_second(fake)
    await scans.scan(fake, scans.HIGH)


async def deletion_of_data_approved(fake):
    fake.helm._render = deleting._chart
    await fake.environment("production", PRODUCTION)
    await _approved(fake, await fake.release("1.0.0", values=deleting.WITH_CLAIM))
    await _approved_and_frozen(fake, await fake.release("1.1.0", deleteData=deleting.UPLOADS))


async def failed_release_created_again(fake):
    """The first Release of this content had failed evidence and a hold."""
    await fake.environment("production", PRODUCTION | {"entry": {"evidence": ["static-analysis"]}})
    release = await fake.release("1.0.0")
    await fake.settle()
    await fake.attest(release, "static-analysis", "Failed")
    await fake.edit("Release", release, hold={"reason": "the analysis failed"})
    await fake.advance(minutes=1)
    await fake.delete("Release", release)
    await fake.advance(minutes=1)
    await _approved(fake, await fake.release("1.0.0"))


async def rejected_change_deleted(fake):
    await standard.stack(fake)
    await fake.change("normal", await fake.release("1.0.1"), "HelmRollback")
    await fake.settle()
    await fake.approve("normal", "bob", "Rejected")
    await fake.settle()
    await fake.delete("ChangeRequest", "normal")


async def backed_out_and_proposed_again(fake):
    await fake.environment("production", PRODUCTION)
    await _approved(fake, await fake.release("1.0.0"))
    await _approved(fake, await fake.release("1.1.0"), "HelmRollback")
    await fake.advance(minutes=1)
    back_out = {"action": "Rollback", "reason": "it is slow", "changeRequestRef": {"name": "chg-payments-1.1.0"}}
    await fake.promote("payments-1.0.0", "production", name="back", **back_out)
    await fake.advance(minutes=1)
    await fake.change("again", "payments-1.1.0", "HelmRollback")


async def field_kept_by_a_rollback(fake):
    await going_back._grown(fake)
    await going_back._roll_back(fake)


async def hooks_with_argo_cd(fake):
    hooks._draw(fake, hooks.whole_chart)
    await fake.environment("integration", {**INTEGRATION, "deployer": ARGO_CD})
    await fake.deploy("1.0.0")
    await fake.deploy("1.1.0")


async def central_argo_cd(fake):
    await fake.set_up(central.CENTRAL)
    await fake.deploy("1.0.0")
    await fake.deploy("1.1.0")
    await _compared(fake)


async def metrics_between_clusters(fake):
    """The release is watched in eu, and us follows after two hours."""
    await waves.regions(fake, PRODUCTION | WATCH)
    await waves.approved(fake)
    await fake.minutes(2)


async def backed_up(fake):
    await fake.set_up()
    await _compared(fake)
    await fake.back_up()


async def emergency_owes_signatures(fake):
    await provenance.emergency(fake, await provenance.build(fake), "Provenance")


async def application_removed(fake):
    await fake.environment("integration", {**INTEGRATION, "entry": {"images": {"registries": ["registry.example"]}}})
    await fake.promote(await fake.release("1.0.0"), "integration")
    await fake.advance(minutes=1)
    await fake.promote("payments-1.0.0", "integration", name="remove", action="Remove")
    await fake.advance(minutes=1)
    await fake.delete("Promotion", "remove")


async def ticket_approved_by_a_member(fake):
    connector = await tickets.waiting_for_ticket(fake)
    await connector.install(members=[{"role": "cab", "groups": ["CAB"]}], pagesUrl="https://lockflight.example")
    member = {"account": "alice", "person": "alice", "role": "cab", "basis": "Group", "group": "CAB"}
    await connector.approve(approvers=[member | {"decision": "Approved"}], systemGeneration=2)


WORLDS = {
    condition_unmet: FakeWorld,
    condition_confirmed: FakeWorld,
    reviewed_and_signed: FakeWorld,
    review_waived: FakeWorld,
    finding_waived: FakeWorld,
    finding_blocks: FakeWorld,
    deletion_of_data_approved: FakeWorld,
    failed_release_created_again: FakeWorld,
    rejected_change_deleted: FakeWorld,
    backed_out_and_proposed_again: FakeWorld,
    field_kept_by_a_rollback: FakeWorld,
    hooks_with_argo_cd: ToolWorld,
    central_argo_cd: central.CentralWorld,
    metrics_between_clusters: MeasuredWorld,
    backed_up: Hub,
    emergency_owes_signatures: FakeWorld,
    application_removed: FakeWorld,
    ticket_approved_by_a_member: FakeWorld,
}
