"""What people read first is enough to decide on a change or to check it, and it is true."""

import re

import pytest

from lockflight.api.changerequest import ChangePlan, ChangeRequest, FreezeInSchedule
from lockflight.api.history import MAX_CHECKS, MAX_STAGES, CheckResult, StageResult
from lockflight.insight.changes.view import field_rows
from lockflight.policy.changes.account import account_of
from lockflight.policy.changes.background.stages import for_status
from tests.unit.policy.builders import NOW, change
from tests.unit.policy.changes.test_fieldchanges import field_changes
from tests.unit.policy.tables.cases import with_status
from tests.workflow.company import beginning, live
from tests.workflow.fixes import NEW
from tests.workflow.promotions.test_waves import approved, regions
from tests.workflow.world import PRODUCTION, FakeWorld

CHANGE = "payments-1.1.0-production"
ACCESS = {
    "environment": "production",
    "level": "Edit",
    "duration": "24h",
    "subjects": [{"kind": "Group", "name": "ops"}],
}


@beginning
async def accepted(company):
    release = await company.build("payments", "1.1.0")
    await company.run("jo", f"{NEW} {release}")
    await company.run("quinn", f"sign-off {release}-system-test --role qa")
    await company.until("2027-02-16")
    await company.run("bea", f"sign-off {release}-uat --role business")


@beginning
async def in_production(company):
    await accepted(company)
    for member in ("carl", "cora"):
        await company.run(member, f"approve {CHANGE} --role cab")
    await company.until("2027-02-23")
    assert await company.running("production") == {"app": "1.1.0"}


async def emergency(company):
    fix = await company.build("payments", "1.0.1", type="Hotfix", basedOn={"name": "payments-1.0.0"})
    await company.emergency("inc", fix, "HelmRollback", access=[ACCESS])
    await company.run("jo", f"promote {fix} --env production --change inc")
    return fix


def first_screen(printed):
    return "\n".join(printed.splitlines()[:25])


def in_order(text, *patterns):
    return re.search(".*".join(patterns), text, re.DOTALL) is not None


def first_page(record):
    return record.partition("## Request")[0]


async def said(world, name):
    change = ChangeRequest.model_validate(await world.raw("ChangeRequest", name))
    return {each.label: each.text for each in account_of(change).statements}


async def test_the_first_lines_of_approve_have_all_that_a_decision_needs_however_much_has_happened(tmp_path):
    await accepted(company := await live(tmp_path))
    steps = [f"Step {number}" for number in range(30)]
    await company.edit("ChangeRequest", CHANGE, rollbackPlan={"strategy": "HelmRollback", "steps": steps})
    await company.settle()
    for number in range(20):
        await company.run(f"member-{number}", f"cab defer {CHANGE} --role cab --reason 'Question {number}'")
    printed = await company.run("dora", f"diff {CHANGE}")

    checklist = r"\+ in system-test: smoke Passed; regression Passed", r"\+ in uat: signed off by bea"
    assert in_order(
        first_screen(printed), "what:", "reason:", "! history:", *checklist, "risk:", "rollback:", "schedule:"
    )
    assert "Step 29" not in first_screen(printed)
    assert in_order(printed, "see below", "Details", "Question 0", "Step 29")


async def test_an_emergency_that_grants_access_and_skips_uat_is_not_simply_low_nor_approved_in_bulk(tmp_path):
    (company := await live(tmp_path)).unreported = {"performance"}
    fix = await emergency(company)
    assert "inc: left out, to be discussed" in await company.run("erin", "cab approve --role ecab --yes")
    before = first_screen(await company.run("erin", "approve inc --role ecab"))
    assert in_order(before, "! temporary access: Edit in production for 24h: Group ops", "! may skip: .*later test")
    assert re.search(r"^\? evidence: .*performance is missing", before, re.MULTILINE)
    assert re.search(r"risk: Low, but it is an emergency that has not passed .*uat, and grants access", before)

    await company.run("jo", f"promote {fix} --env system-test")
    assert await company.running("production") == {"app": "1.0.1"}
    after = await company.run("carl", "approve inc --role cab")
    assert after.splitlines()[1].startswith("  carried out: deployment to production on 2027-02-01")
    assert in_order(
        first_screen(after),
        "! skipped: uat, with its tests",
        "the test results performance",
        "performance is missing",
        "risk: Low, but it skipped uat",
    )


async def test_the_first_page_of_a_record_has_everybody_in_order_and_no_digest(tmp_path):
    await in_production(company := await live(tmp_path))
    await company.run("carl", f"change review {CHANGE} --role cab --outcome Successful --summary Quiet")
    record = await company.run("audra", f"report change {CHANGE}")

    steps = re.findall(r"^\| 2027-(\d\d-\d\d) [^|]+ \| ([^|]+) \| ([^|]+) \|", first_page(record), re.MULTILINE)
    expected = [
        ("02-01", "Tested in system-test", "Lockflight"),
        ("02-01", "Signed off in system-test", "quinn (qa)"),
        ("02-16", "Signed off in uat", "bea (business)"),
        ("02-16", "Approved", "carl (cab)"),
        ("02-16", "Approved", "cora (cab)"),
        ("02-23", "Deployment to production", "Lockflight, automatically"),
        ("02-23", "Reviewed", "carl (cab)"),
    ]
    assert [step for step in steps if step in expected] == expected
    assert in_order(first_page(record), "was exactly the approved one", "carl has approved and reviewed it", "Built")
    assert re.search(r"\| Soak \| .*uat", record.partition("## Gates at the start")[2])
    assert "sha256" not in record.partition("## Approved plan")[0]


async def test_a_record_keeps_tests_and_sign_offs_whose_promotions_were_deleted(tmp_path):
    await in_production(company := await live(tmp_path))
    await company.delete("Promotion", "payments-1.1.0-system-test")
    await company.advance(minutes=1)
    record = await company.run("audra", f"report change {CHANGE}")
    assert in_order(
        first_page(record),
        "Tested in system-test",
        "smoke Passed",
        "regression Passed",
        "Signed off in system-test | quinn",
    )


async def test_the_next_release_is_discussed_with_the_rollback_that_it_contains(tmp_path):
    await in_production(company := await live(tmp_path))
    await company.run("jo", "rollback payments --env production --reason 'Cards are charged twice'")
    release = await company.build("payments", "1.2.0")
    await company.run("jo", f"{NEW} {release}")

    statements = await said(company, f"{release}-production")
    assert re.match(r"Contains payments-1.1.0. Rolled back by jo .*: Cards are charged twice", statements["History"])
    assert statements["Risk"] == "Medium, but it contains the rolled-back payments-1.1.0"
    assert "charged twice" in await company.run("cora", "cab approve --role cab --yes")
    assert not (await company.status("ChangeRequest", f"{release}-production")).get("approvals")


async def test_a_deployment_to_several_clusters_is_the_approved_one():
    await regions(fake := FakeWorld())
    await approved(fake)
    await fake.advance(hours=3)
    assert (await said(fake, "chg-1.0.0"))["Deployed as approved"].startswith("yes, ")


async def test_a_failed_attempt_with_an_earlier_plan_is_not_called_the_approved_one():
    await (fake := FakeWorld()).environment("production", PRODUCTION)
    await approved(fake)
    fake.helm.fail("payments-app", "timed out", at="wait")
    await approved(fake, "1.1.0", rollbackPlan={"strategy": "HelmRollback"})
    await fake.edit("Environment", "production", values={"replicaCount": 7})
    await fake.advance(minutes=1)
    statements = await said(fake, "chg-1.1.0")
    assert statements["Carried out"].endswith(": did not succeed")
    assert "was not the one that the change has now" in statements["Deployed as approved"]
    (plan,) = (await fake.status("ChangeRequest", "chg-1.1.0"))["plans"]
    assert "/replicaCount" in plan["summary"], "whoever approves the new plan reads of the new value"
    assert [each["new"] for each in plan["changes"]] == ["7"]


def test_a_status_keeps_failures_when_there_are_too_many_checks():
    checks = [CheckResult(name=f"test-{number}", result="Passed", comment="x" * 1024) for number in range(20)]
    stage = StageResult(
        stack="a", release="b", result="NotPassed", checks=(*checks, CheckResult(name="c", result="Failed"))
    )
    stored = for_status([stage, *(stage.with_fields(environment=f"env-{number}") for number in range(200))])

    assert (len(stored), stored[0].environment, stored[-1].environment) == (MAX_STAGES, None, "env-199")
    assert sum(len(each.checks) for each in stored) <= MAX_CHECKS
    assert {(each.checks[0].result, len(each.checks) + each.more_checks) for each in stored} == {("Failed", 21)}
    assert max(len(check.comment or "") for each in stored for check in each.checks) == 256


def test_a_test_of_the_chart_is_not_shown_as_deployed():
    def pod(name, **annotations):
        return {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": name, "annotations": annotations}}

    planned = [pod("check", **{"helm.sh/hook": "test"}), pod("web")]
    changes = tuple(field_changes([], planned, None, str))
    rows = field_rows(ChangePlan(environment="production", digest=f"sha256:{'a' * 64}", changes=changes))
    assert [row[0] for row in rows] == ["Pod check (only in a Helm test)", "Pod web"]


@pytest.mark.parametrize(("closes", "is_topic"), [((False, False), False), ((False, True), True)])
def test_a_freeze_that_leaves_no_time_in_one_environment_is_to_be_discussed(closes, is_topic):
    freezes = tuple(
        FreezeInSchedule(freeze="payments/audit", reason="Audit", environment=name, start=NOW, closes_schedule=closed)
        for name, closed in zip(("uat", "production"), closes, strict=True)
    )
    account = account_of(with_status(change(environments=["uat", "production"]), freezes=freezes), None)
    assert ("a freeze covers its schedule" in account.topics) is is_topic
