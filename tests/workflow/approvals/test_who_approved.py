"""Reports name the persons whose approvals counted, and nobody else."""

from datetime import timedelta

from lockflight.api.auditrecord import AuditAction
from lockflight.api.changerequest import ChangeRequest
from lockflight.insight.audit.population import people, people_in, recorded_changes
from tests.unit.cli.fakes import FakeApi, run
from tests.workflow.changes.test_what_people_see import manifests
from tests.workflow.tickets import waiting_for_ticket
from tests.workflow.world import PRODUCTION


async def test_the_population_leaves_out_an_approval_that_an_edit_has_voided(fake):
    await fake.environment("production", PRODUCTION)
    await fake.change("chg", await fake.release("1.0.0"))
    await fake.settle()
    await fake.approve("chg", "alice")
    await fake.edit("ChangeRequest", "chg", rollbackPlan={"strategy": "Manual", "steps": ["hope"]})
    await fake.settle()
    await fake.approve("chg", "bob")
    await fake.promote("payments-1.0.0", "production")
    await fake.settle()

    now, day = fake.clock.now(), timedelta(days=1)
    (deployment,) = recorded_changes(fake.records(), now - day, now + day)
    assert deployment.approvers == ("bob (cab)",)


async def test_the_record_and_audit_show_agree_that_an_expired_approval_no_longer_stands(fake):
    control = {"normal": {"approvals": [{"role": "cab", "count": 1}], "validFor": "24h"}}
    await fake.environment("production", PRODUCTION | {"changeControl": control})
    await fake.change("chg", await fake.release("1.0.0"))
    await fake.settle()
    await fake.approve("chg", "alice")
    await fake.settle()
    for hours, is_named in ((1, True), (24, False)):
        await fake.advance(hours=hours)
        api = FakeApi(*manifests(fake), *(each.dump() for each in fake.records()))
        for command in (("report", "change", "chg"), ("audit", "show", "chg")):
            line = next(each for each in run(api, *command).stdout.splitlines() if "Approved by" in each)
            assert ("alice" in line) == is_named, (command, line)


async def test_the_record_of_a_freeze_exception_names_who_granted_it(fake):
    freeze = {"reason": "year end", "timeZone": "UTC", "start": "2020-01-01T00:00:00"}
    await fake.create("FreezeWindow", "year-end", freeze | {"override": {"approvals": [{"role": "cab"}]}})
    connector = await waiting_for_ticket(fake, freezeOverride={"windows": ["year-end"], "justification": "a law"})
    await fake.approve("chg-1", "bob")
    await fake.approve("chg-1", "bob", "Withdrawn")
    await connector.approve()
    await connector.answer()

    (record,) = fake.records(AuditAction.OVERRIDDEN)
    recorded = str(record.spec.facts["approvals"])
    assert ("alice" in recorded, "bob" in recorded) == (True, False), recorded


async def test_reports_on_records_of_older_operators_name_only_those_whom_the_gate_counted(fake):
    await fake.environment("production", PRODUCTION)
    await fake.change("chg", await fake.release("1.0.0"))
    await fake.settle()
    await fake.approve("chg", "alice")
    await fake.edit("ChangeRequest", "chg", title="another title", requestedBy="rita")
    await fake.settle()
    for person in ("rita", "bob"):
        await fake.approve("chg", person)
    await fake.promote("payments-1.0.0", "production")
    await fake.settle()

    def older(record):
        facts = {name: value for name, value in record.spec.facts.items() if name != "authorization"}
        return record.with_fields(spec=record.spec.with_fields(facts=facts))

    now, day = fake.clock.now(), timedelta(days=1)
    change = fake.process.store.get(ChangeRequest, fake.stack, "chg")
    for records in (fake.records(), [older(record) for record in fake.records()]):
        assert recorded_changes(records, now - day, now + day)[0].approvers == ("bob (cab)",)
        assert people_in(records)[1] == people(change, [], records)[1] == people(change, [], [])[1] == "bob (cab)"
