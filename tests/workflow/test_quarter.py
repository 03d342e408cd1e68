"""A quarter at the regulated bank of the example, from the first sprint to the audit, with its reports."""

import json
from datetime import UTC, datetime
from typing import Final

from lockflight.api.auditrecord import AuditAction
from lockflight.api.environment import Environment
from lockflight.policy.changes.unauthorized import UnauthorizedWrite
from lockflight.workflow.audit.helm_comparison import RecordComparer
from lockflight.workflow.audit.trail import AuditTrail
from lockflight.workflow.targets.access.unauthorized import record_findings
from tests.workflow.bank import BOARD, Bank, rows

JANUARY: Final = {"start": "2027-01-07T10:00:00+01:00", "end": "2027-01-07T16:00:00+01:00"}


async def test_the_bank_example_plays_a_quarter() -> None:
    bank = Bank()
    bank.apply("organization/notifiers.yaml")
    await bank.settle()
    await bank.approve_rules()

    # First sprint of train 2026.13: three applications are built and tested.
    apps = {"payments": "payments-2.4.0", "cards": "cards-5.1.0", "lending": "lending-1.9.0"}
    for application, release in apps.items():
        await bank.build(application, release.removeprefix(f"{application}-"))
        await bank.pass_system_test(release)
        await bank.ask(f"chg-{application}", release, schedule=JANUARY)
        await bank.promote(release, "uat")
        await bank.promote(release, "production")
    await bank.until("2026-12-29", 12)
    for application in ("payments", "cards"):
        await bank.accept(apps[application], "business", "client")
    await bank.accept(apps["lending"], "client")

    # The director asks what goes live on 7 January, what is at risk, and why.
    await bank.until("2027-01-05", 9)
    found = rows(bank.read("train", "2027-01-07", "-o", "json"))
    assert {name: row["standing"] for name, row in found.items()} == {
        "payments": "On track", "cards": "On track", "lending": "At risk",
    }  # fmt: skip
    (missing, *_) = found["lending"]["missing"]
    assert (missing["environment"], missing["who"], missing["now"]) == ("uat", "business", True)
    # The business has until the board's last meeting, and the board's turn comes after that.
    assert [row["by"] for row in found["lending"]["missing"]] == ["2027-01-05T13:00:00Z", None]
    assert found["lending"]["actBy"] == "2027-01-05T13:00:00Z"
    agenda = bank.read("cab", "agenda", "--all").stdout
    assert "Not passed: uat" in agenda

    # The board approves two changes in its meeting; both releases go live.
    for name in ("chg-payments", "chg-cards"):
        bank.decide("ChangeRequest", "payments", name, *BOARD)
    await bank.settle()
    minutes = bank.read("cab", "minutes", "--absent", "chris").stdout
    assert "| carl | cab | " in minutes
    assert "| chg-lending | lending-1.9.0 to production |" in minutes
    assert rows(bank.read("train", "-o", "json"))["payments"]["standing"] == "Ready"
    await bank.until("2027-01-07", 11)
    for application in ("payments", "cards"):
        await bank.sign_off(f"{apps[application]}-production", "bea")
    await bank.until("2027-01-12", 9)
    found = rows(bank.read("train", "2026.13", "-o", "json"))
    assert [found[name]["standing"] for name in ("payments", "cards", "lending")] == ["Live", "Live", "Missed"]
    assert "it is on train 2027.01 now" in found["lending"]["why"]

    # A hotfix takes the shorter path, while the next version is in System test.
    await bank.build("payments", "2.5.0")
    fix = await bank.build("payments", "2.4.1", type="Hotfix", basedOn={"name": "payments-2.4.0"})
    fixed_by = {"start": "2027-01-12T09:00:00+01:00", "end": "2027-01-14T18:00:00+01:00"}
    await bank.ask("chg-fix", fix, "HelmRollback", hotfix={"defect": "PAY-512"}, schedule=fixed_by)
    bank.decide("ChangeRequest", "payments", "chg-fix", *BOARD)
    await bank.promote(fix, "system-test")
    await bank.settle()
    await bank.pass_system_test(fix)
    await bank.promote(fix, "uat")
    await bank.promote(fix, "production")
    await bank.settle()
    await bank.accept(fix, "business", "client")
    await bank.until("2027-01-13", 12)
    await bank.sign_off(f"{fix}-production", "bea")

    # The business accepts lending after all, so that it can take the next train.
    await bank.accept("lending-1.9.0", "business")
    next_train = {"start": "2027-01-26T10:00:00+01:00", "end": "2027-01-26T16:00:00+01:00"}
    await bank.ask("chg-lending-2", "lending-1.9.0", schedule=next_train)
    bank.decide("ChangeRequest", "payments", "chg-lending-2", *BOARD)
    await bank.promote("lending-1.9.0", "production", name="lending-1.9.0-production-2")

    # Two exercises with the same database want the same night. The board sees that and approves one.
    night = {"start": "2027-01-23T20:00:00+01:00", "end": "2027-01-23T23:00:00+01:00"}
    for name in ("chg-failover", "chg-backup"):
        await bank.exercise(name, night)
    assert "Conflicts: chg-failover in production, 2027-01-23 20:00 to 23:00 CET" in bank.read("cab", "agenda").stdout
    bank.decide("ChangeRequest", "payments", "chg-failover", *BOARD)
    await bank.until("2027-01-23", 21)
    await bank.until("2027-01-24", 9)

    # Somebody changes production by hand, through emergency access.
    environment = bank.process.store.get(Environment, "payments", "production")
    assert environment is not None
    by_hand = UnauthorizedWrite("Deployment/payments-app", "env QUEUE_LIMIT was added", "hank", "7")
    await record_findings(bank.process.deps, environment, "payments", [by_hand])
    await bank.settle()
    assert "Found: Deployment/payments-app" in bank.read("cab", "agenda").stdout

    # Lending takes the next train. The board reviews everything.
    await bank.until("2027-01-26", 12)
    await bank.sign_off("lending-1.9.0-production-2", "bea")
    await bank.settle()
    for name in ("chg-payments", "chg-cards", "chg-fix", "chg-failover", "unauthorized-production-payments"):
        await bank.review(name, "carl" if name == "chg-cards" else "rhea")
    await bank.settle()

    # The operator compares its records with Helm's storage, so that the audit needs nobody's Secrets.
    trail = bank.process.deps.audit
    assert isinstance(trail, AuditTrail)
    bank.clock.move_to(datetime(2027, 4, 1, 9, tzinfo=UTC))
    quarter = ("--from", "2027-01-01", "--to", "2027-03-31", "--tier", "Production")
    unproven = bank.read("audit", "population", *quarter)
    assert (unproven.exit_code, "was not compared yet" in unproven.stdout) == (1, True)
    await RecordComparer(bank.process.deps, trail).round()
    result = bank.read("audit", "population", *quarter, "-o", "json")
    assert result.exit_code == 0, result.output
    told = json.loads(result.stdout)
    assert told["complete"]
    assert [(row["kind"], row["application"], row["change"], row["by"]) for row in told["changes"]] == [
        ("Deployment", "payments", "chg-payments", ["jo"]),
        ("Deployment", "cards", "chg-cards", ["jo"]),
        ("Deployment", "payments", "chg-fix", ["jo"]),
        ("Activity", "", "chg-failover", ["jo"]),
        ("By hand", "payments", "unauthorized-production-payments", ["hank"]),
        ("Deployment", "lending", "chg-lending-2", ["jo"]),
    ]
    overview = bank.read("audit", "overview", "2027-Q1").stdout
    assert overview.index("## Exceptions: unauthorized modifications") < overview.index("## All changes")
    assert "| chg-cards | payments | carl |" in overview, "the reviewer had approved the change"
    assert "2/2 cab" in bank.read("report", "change", "chg-payments").stdout
    rules = bank.read("audit", "rules", "--env", "production", "--on", "2027-01-10").stdout
    assert "carl (cab), cora (cab)" in rules
    assert "Notifier" in rules
    assert "not approved" not in rules, "notifiers need no approval"
    applied = next(r for r in bank.records(AuditAction.APPLIED) if r.spec.facts.get("changeName") == "chg-payments")
    assert "ReleaseCalendar" in {rule["kind"] for rule in applied.spec.facts["rules"]}
