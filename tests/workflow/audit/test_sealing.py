"""What is recorded in the audit trail, and when."""

from unittest.mock import ANY

import pytest

from lockflight.api.auditrecord import AuditAction
from lockflight.api.environment import Environment
from lockflight.api.promotion import Promotion
from lockflight.api.release import Release
from lockflight.policy.audit.due_entries import hold_entry
from lockflight.policy.changes.unauthorized import UnauthorizedWrite
from lockflight.ports.errors import RefusedError
from lockflight.workflow.audit.trail import seal_promotion
from lockflight.workflow.targets.access.unauthorized import record_findings
from tests.trails import verify_records
from tests.workflow.faults import Killed, Strike
from tests.workflow.scenarios import failing_component
from tests.workflow.world import INTEGRATION, PRODUCTION, SMOKE, FakeWorld

UNPERMITTED = "unauthorized-production-payments"
SIGNED = {**SMOKE, "signOffs": [{"role": "business"}]}


async def released(world: FakeWorld) -> str:
    """A release that was deployed to production under a change, verified, and signed off. Returns the promotion's
    name.
    """
    await world.environment("production", {**PRODUCTION, "exit": SIGNED})
    release = await world.release("1.0.0")
    await world.change("chg-1", release)
    await world.settle()
    await world.approve("chg-1")
    promotion = await world.promote(release, "production")
    await world.settle()
    await world.sign_off(promotion, "carol")
    await world.settle()
    return promotion


def sealed(world: FakeWorld) -> list[tuple[str, str]]:
    """The decisions and steps, without the records that hold a change itself."""
    return [(r.spec.action.value, r.spec.subject.name) for r in world.records() if r.spec.action != "Described"]


async def test_a_release_to_production_leaves_one_record_per_decision(fake: FakeWorld) -> None:
    promotion = await released(fake)
    assert sealed(fake) == [
        ("RulesChanged", "production"),
        ("Approved", "chg-1"),
        ("Applied", promotion),
        ("Verified", promotion),
        ("SignedOff", promotion),
        ("Finished", promotion),
    ]
    assert verify_records(fake.stack, fake.records()) == ()


async def test_the_record_of_a_deployment_names_its_approvals_and_evidence(fake: FakeWorld) -> None:
    promotion = await released(fake)
    (record,) = fake.records(AuditAction.APPLIED)
    facts, status = record.spec.facts, await fake.status("Promotion", promotion)
    assert facts["plan"] == status["plan"]
    assert facts["releaseDigest"] == (await fake.status("Release", "payments-1.0.0"))["digest"]
    assert {v["gate"] for v in facts["verdicts"]} >= {"ChangeControl", "Order", "Freeze"}
    assert all(v["outcome"] in ("Passed", "NotApplicable") for v in facts["verdicts"])
    assert [(a["by"], a["role"], a["decision"]) for a in facts["change"]["approvals"]] == [("alice", "cab", "Approved")]
    (rules,) = fake.records(AuditAction.RULES_CHANGED)
    assert [(r["kind"], r["name"], r["digest"]) for r in facts["rules"]] == [
        ("Environment", "production", rules.spec.facts["digest"])
    ]
    assert facts["creator"] == "jo"


async def test_a_decision_is_recorded_with_the_person(fake: FakeWorld) -> None:
    await released(fake)
    approved, signed = fake.records(AuditAction.APPROVED, AuditAction.SIGNED_OFF)
    assert (approved.spec.by, approved.spec.facts["role"]) == ("alice", "cab")
    assert (signed.spec.by, signed.spec.facts["role"]) == ("carol", "business")


async def test_the_record_exists_before_helm_starts(fake: FakeWorld) -> None:
    there: list[int] = []
    fake.helm.observe = lambda _: there.append(len(fake.records(AuditAction.APPLIED)))
    await released(fake)
    assert there == [1]


async def test_nothing_is_applied_without_an_audit_record(fake: FakeWorld) -> None:
    await fake.environment("integration", {**INTEGRATION, "exit": SMOKE})
    release = await fake.release("1.0.0")
    await fake.settle()
    fake.cluster.refused["create", "AuditRecord"] = RefusedError("refused by a policy")
    promotion = await fake.promote(release, "integration")
    await fake.settle()
    await fake.advance(minutes=2)
    assert fake.helm.calls == []
    assert "audit trail cannot be written" in (await fake.status("Promotion", promotion))["waitsFor"]
    assert "AuditRecordMissing" in fake.events.reasons

    fake.cluster.refused.clear()
    await fake.advance(minutes=1)
    assert await fake.phase(promotion) == "Succeeded"
    assert [action for action, _ in sealed(fake)][-3:] == ["Applied", "Verified", "Finished"]


async def test_nothing_is_rolled_back_without_an_audit_record(fake: FakeWorld) -> None:
    await fake.environment("integration", INTEGRATION)
    await fake.promote(await fake.release("1.0.0"), "integration")
    await fake.settle()
    bad = await fake.promote(await fake.release("1.1.0", values={"app": {"unschedulable": True}}), "integration")
    fake.helm.observe = lambda _: fake.cluster.refused.update(
        {("create", "AuditRecord"): RefusedError("refused by a policy")}
    )
    await fake.settle()
    assert ("rollback", "payments-app") not in fake.helm.calls
    fake.cluster.refused.clear()
    await fake.advance(minutes=1)
    assert await fake.phase(bad) == "RolledBack"
    (record,) = fake.records(AuditAction.ROLLED_BACK)
    assert (record.spec.subject.name, record.spec.facts["way"]) == (bad, "Rollback")
    assert "resource not ready" in record.spec.facts["why"]


async def test_a_rejected_change_is_recorded_with_its_end(fake: FakeWorld) -> None:
    await fake.environment("production", PRODUCTION)
    await fake.change("chg-1", await fake.release("1.0.0"))
    await fake.settle()
    await fake.approve("chg-1", decision="Rejected")
    await fake.settle()
    assert sealed(fake)[1:] == [
        ("AdverseEvent", ANY),
        ("ReleaseRejected", ANY),
        ("Refused", "chg-1"),
        ("Finished", "chg-1"),
    ]
    assert fake.records()[-1].spec.facts["phase"] == "Rejected"


async def test_a_promotion_that_never_deployed_is_recorded_with_its_verdicts(fake: FakeWorld) -> None:
    await fake.environment("production", PRODUCTION)
    promotion = await fake.promote(await fake.release("1.0.0"), "production")
    await fake.settle()
    await fake.edit("Promotion", promotion, abort=True)
    await fake.settle()
    (record,) = fake.records(AuditAction.FINISHED)
    assert record.spec.facts["phase"] == "Aborted"
    assert {v["gate"]: v["outcome"] for v in record.spec.facts["verdicts"]}["ChangeControl"] != "Passed"


async def test_an_abort_a_hold_and_its_end_are_recorded_with_who_is_known_to_have_done_it(fake: FakeWorld) -> None:
    async def edit(kind: str, name: str, last: str | None, **spec: object) -> None:
        raw = await fake.raw(kind, name)
        meta, stamps = raw["metadata"], {"lockflight.dev/editors": "dora"}
        if last:
            stamps["lockflight.dev/last-edit"] = f"{meta['uid']}/{meta['generation'] + 1} {last}"
        spec = {key: value for key, value in (raw["spec"] | spec).items() if value is not None}
        await fake.write({**raw, "metadata": meta | {"annotations": meta["annotations"] | stamps}, "spec": spec})
        await fake.settle()

    await fake.environment("production", PRODUCTION)
    release = await fake.release("1.0.0")
    promotion = await fake.promote(release, "production")
    await fake.settle()
    await edit("Promotion", promotion, None, abort=True)
    await edit("Release", release, None, hold={"reason": "A defect"})
    await edit("Release", release, "jo", hold=None)
    await edit("Release", release, None, hold={"reason": "Another"})
    await edit("Release", release, "alice", hold=None)
    records = fake.records(AuditAction.ABORTED, AuditAction.PUT_ON_HOLD, AuditAction.RESUMED)
    assert [(r.spec.action.value, r.spec.by or r.spec.facts["oneOf"]) for r in records] == [
        ("Aborted", "dora"),
        ("PutOnHold", "dora"),
        ("Resumed", "jo"),
        ("PutOnHold", ["dora", "jo"]),
        ("Resumed", ["dora", "jo"]),
    ]


async def test_an_abort_that_came_too_late_is_not_recorded(fake: FakeWorld) -> None:
    name = await released(fake)
    await fake.edit("Promotion", name, abort=True)
    promotion = Promotion.model_validate(await fake.raw("Promotion", name))
    await seal_promotion(fake.process.deps, promotion)
    assert promotion.status.phase == "Succeeded"
    assert not fake.records(AuditAction.ABORTED)


async def test_deleting_a_release_on_hold_is_no_new_hold(fake: FakeWorld) -> None:
    name = await fake.release("1.0.0", hold={"reason": "A defect"})
    await fake.settle()
    raw = await fake.raw("Release", name)
    # What the API server does for a deletion in the foreground, which is the default of Argo CD.
    raw["metadata"] |= {"generation": 2, "deletionTimestamp": "2026-12-01T09:00:00Z"}
    assert hold_entry(Release.model_validate(raw)) is None


async def test_every_version_of_a_rule_is_recorded_with_its_diff(fake: FakeWorld) -> None:
    await fake.environment("production", {**PRODUCTION, "soak": "24h", "promotesFrom": ["uat"]})
    await fake.settle()
    await fake.edit("Environment", "production", soak="1h")
    await fake.settle()
    await fake.delete("Environment", "production")
    await fake.settle()
    new, edited, gone = fake.records(AuditAction.RULES_CHANGED)
    assert "diff" not in new.spec.facts
    assert edited.spec.facts["diff"] == [{"path": "/soak", "from": "24h", "to": "1h"}]
    assert gone.spec.facts["deleted"] is True
    assert new.spec.by == edited.spec.by == "jo"


async def test_a_rule_that_was_created_again_starts_a_new_history(fake: FakeWorld) -> None:
    await fake.freeze()
    await fake.settle()
    await fake.delete("FreezeWindow", "stop")
    await fake.freeze()
    await fake.restart()
    assert [r.spec.key for r in fake.records(AuditAction.RULES_CHANGED)] == ["generation/1", "gone", "generation/1"]
    first, _, again = fake.records(AuditAction.RULES_CHANGED)
    assert first.spec.subject.uid != again.spec.subject.uid


async def test_a_rule_deleted_while_the_operator_was_down_is_recorded_at_startup(fake: FakeWorld) -> None:
    await fake.freeze()
    await fake.settle()
    await fake.delete("FreezeWindow", "stop")
    await fake.restart()
    assert [r.spec.key for r in fake.records(AuditAction.RULES_CHANGED)] == ["generation/1", "gone"]


async def test_the_next_process_adds_a_missing_final_record(fake: FakeWorld) -> None:
    undisturbed = FakeWorld()
    promotion = await _promoted(undisturbed)
    patches = [n for n, call in enumerate(undisturbed.faults.calls, 1) if call == f"patch Promotion {promotion}"]
    # The last one only says that it may be deleted.
    fake.faults.strike = Strike(patches[-2], "after")
    with pytest.raises(Killed):
        await _promoted(fake)
    assert (await fake.phase(promotion), (await fake.status("Promotion", promotion))["inUse"]) == ("Succeeded", True)
    assert fake.records(AuditAction.FINISHED) == []
    await fake.restart()
    (record,) = fake.records(AuditAction.FINISHED)
    assert record.spec.facts["phase"] == "Succeeded"
    assert record.spec.facts["history"], "read from the cluster: the store keeps less"


async def _promoted(world: FakeWorld) -> str:
    await world.environment("integration", INTEGRATION)
    promotion = await world.promote(await world.release("1.0.0"), "integration")
    await world.settle()
    return promotion


async def test_the_approval_of_a_standard_change_is_recorded(fake: FakeWorld) -> None:
    pattern = {
        "applications": ["payments"],
        "environments": ["production"],
        "versionBump": "Patch",
        "kinds": ["Deployment"],
        "maxRisk": "Low",
    }
    await fake.create(
        "StandardChange",
        "patch",
        {"title": "Patch", "pattern": pattern, "securityImpact": "none", "validUntil": "2099-12-31"},
    )
    await fake.settle()
    said = {"role": "cab", "decision": "Approved", "by": "alice", "groups": ["cab"], "generation": 1}
    await fake.write_status("StandardChange", "patch", {"approvals": [said]})
    await fake.settle()
    assert sealed(fake) == [("RulesChanged", "patch"), ("Approved", "patch")]
    assert (fake.records()[-1].spec.by, fake.records()[-1].spec.groups) == ("alice", ("cab",))


async def unauthorized(world: FakeWorld) -> None:
    """Somebody changed production by hand, and the operator found it."""
    await world.environment("production", PRODUCTION)
    await world.settle()
    environment = world.process.store.get(Environment, "payments", "production")
    assert environment is not None
    await record_findings(
        world.process.deps, environment, "payments", [UnauthorizedWrite("Deployment/app", "image differs", "eve", "7")]
    )
    await world.settle()


REVIEW = {"role": "cab", "outcome": "Failed", "summary": "undone", "by": "carla", "generation": 1}


async def test_unauthorized_changes_are_recorded_with_review_and_end(fake: FakeWorld) -> None:
    await unauthorized(fake)
    await fake.write_status("ChangeRequest", UNPERMITTED, {"review": [REVIEW]})
    await fake.settle()
    assert sealed(fake)[1:] == [(action, UNPERMITTED) for action in ("Unauthorized", "Reviewed", "Finished")]
    (found,) = fake.records(AuditAction.UNAUTHORIZED)
    assert (found.spec.by, found.spec.facts["changedBy"], found.spec.facts["what"]) == (None, "eve", "image differs")
    (reviewed,) = fake.records(AuditAction.REVIEWED)
    assert reviewed.spec.by == "carla"
    assert reviewed.spec.facts["outcome"] == "Failed"
    assert reviewed.spec.facts["summary"] == "undone"


async def test_the_submission_of_a_change_is_recorded(fake: FakeWorld) -> None:
    await fake.environment("production", PRODUCTION)
    await fake.change("chg-1", await fake.release("1.0.0"))
    await fake.settle()
    said = {"role": "requester", "comment": "mine", "by": "rita", "groups": ["rm"], "generation": 1}
    await fake.write_status("ChangeRequest", "chg-1", {"submissions": [said]})
    await fake.settle()
    (record_,) = fake.records(AuditAction.SUBMITTED)
    assert (record_.spec.by, record_.spec.groups, record_.spec.facts["comment"]) == ("rita", ("rm",), "mine")


async def test_a_decision_added_after_the_end_is_recorded_too(fake: FakeWorld) -> None:
    await unauthorized(fake)
    await fake.write_status("ChangeRequest", UNPERMITTED, {"review": [REVIEW]})
    await fake.settle()
    await fake.write_status("ChangeRequest", UNPERMITTED, {"review": [REVIEW, {**REVIEW, "by": "doris"}]})
    await fake.settle()
    assert [r.spec.by for r in fake.records(AuditAction.REVIEWED)] == ["carla", "doris"]
    before = len(fake.records())
    await fake.restart()
    assert len(fake.records()) == before


async def test_the_next_process_records_a_rollback_whose_result_was_not_written(fake: FakeWorld) -> None:
    undisturbed = FakeWorld()
    await failing_component(undisturbed)
    await undisturbed.settle()
    await failing_component(fake)
    fake.faults.strike = Strike(undisturbed.faults.calls.index("rollback payments-web") + 1, "after")
    with pytest.raises(Killed):
        await fake.settle()
    await fake.restart()
    components = fake.records(AuditAction.FINISHED)[-1].spec.facts["components"]
    assert [(each["state"], each["revision"]) for each in components] == [("RolledBack", 3)] * 2
