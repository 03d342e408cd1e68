"""Reverting drift."""

from dataclasses import replace
from typing import Any

import pytest

from lockflight.api.auditrecord import AuditAction
from lockflight.api.ballots import signed
from lockflight.insight.approvals.decisions import review_fields
from lockflight.policy.audit.record_comparison import compare
from lockflight.policy.plans.model import HelmStatus
from lockflight.ports.helm import HelmJob, Rendered
from tests.comparing import compare_targets
from tests.fakes.helm import rendering
from tests.fakes.tools import merged
from tests.workflow.audit.test_auditcheck import observed
from tests.workflow.targets.test_drift import RECORD, SIGNED, as_it_was, drift, drifted, look, running, scaled
from tests.workflow.world import UAT, FakeWorld

CORRECT = {"tier": "Integration", "autoPromote": False, "drift": {"mode": "Correct", "interval": "2m"}}
BACK = ("rollback without hooks", "payments-app")


def healing(world: FakeWorld) -> None:
    """Let Helm remove manual changes."""

    def healed() -> None:
        world.helm.mutate = as_it_was

    world.helm.on_rollback = healed


async def test_drift_is_reverted_after_it_was_recorded(fake: FakeWorld) -> None:
    await running(fake, spec=CORRECT)
    healing(fake)
    fake.helm.mutate = scaled()
    await look(fake)
    assert fake.helm.calls[-1] == BACK
    assert await fake.history("integration") == [("1.0.0", "superseded"), ("1.0.0", "deployed")]
    (record,) = fake.records(AuditAction.DRIFT_CORRECTED)
    assert record.spec.facts["drift"] == ["Deployment payments-app /spec/replicas is 5, promoted was 1"]
    assert record.spec.facts["asked"] == "spec.drift.mode Correct"
    assert compare(fake.records(), await observed(fake, "payments-integration")) == ()
    await look(fake)
    (row,) = await drift(fake)
    assert (row["state"], row["revert"]["tries"]) == ("Unchanged", 1)
    assert (await drifted(fake))["status"] == "False"
    following = await fake.promote(await fake.release("1.1.0"), "integration")
    await fake.settle()
    assert await fake.phase(following) == "Succeeded"


async def test_a_lasting_correction_disappears_from_status(fake: FakeWorld) -> None:
    await running(fake, spec=CORRECT)
    healing(fake)
    fake.helm.mutate = scaled()
    for _ in range(12):
        await look(fake)
    assert await drift(fake) == []
    assert fake.helm.calls.count(BACK) == 1


async def test_repeated_drift_is_no_longer_corrected_and_reported(fake: FakeWorld) -> None:
    await running(fake, spec=CORRECT)
    fake.helm.mutate = scaled()
    for _ in range(20):
        await look(fake)
    assert fake.helm.calls.count(BACK) == 3
    (row,) = await drift(fake)
    assert row["revert"]["tries"] == 3
    assert "reverted 3 times" in (await drifted(fake))["message"]


async def test_drift_is_reverted_at_most_once_per_interval(fake: FakeWorld) -> None:
    await running(fake, spec={**CORRECT, "drift": {"mode": "Correct", "interval": "10m"}})
    fake.helm.mutate = scaled()
    for _ in range(9):
        await look(fake)
    assert fake.helm.calls.count(BACK) == 1


async def test_mode_detect_reverts_nothing(fake: FakeWorld) -> None:
    await running(fake)
    fake.helm.mutate = scaled()
    for _ in range(9):
        await look(fake)
    assert BACK not in fake.helm.calls


async def test_a_freeze_delays_the_correction_and_status_says_so(fake: FakeWorld) -> None:
    await running(fake, spec=CORRECT)
    healing(fake)
    await fake.freeze()
    await fake.settle()
    fake.helm.mutate = scaled()
    await look(fake)
    await look(fake)
    assert BACK not in fake.helm.calls
    (row,) = await drift(fake)
    assert "these gates are closed: Freeze: freeze " in row["revert"]["message"]
    await fake.edit("FreezeWindow", "stop", lift={"reason": "over"})
    await fake.settle()
    await look(fake)
    await look(fake)
    await look(fake)
    assert fake.helm.calls.count(BACK) == 1


async def test_nothing_is_reverted_during_a_deployment(fake: FakeWorld) -> None:
    await running(fake, spec=CORRECT)
    fake.helm.mutate = scaled()
    with fake.process.deps.executions.reserve("payments-integration", "payments", "uid"):
        await look(fake)
    assert BACK not in fake.helm.calls


async def test_nothing_is_reverted_during_an_external_step_whatever_the_helm_release_is_called(fake: FakeWorld) -> None:
    await fake.environment("integration", CORRECT)
    app = {"name": "app", "chart": fake.chart(), "releaseName": "pay"}
    step = {"name": "step", "external": {"role": "ledger-team", "description": "Load the tariffs.", "timeout": "2h"}}
    for version, components in {"1.0.0": [app], "1.1.0": [step, app]}.items():
        await fake.promote(await fake.release(version, components=components), "integration")
        await fake.settle()
    fake.helm.mutate = scaled()
    await look(fake)
    assert [each["state"] for each in await drift(fake)] == ["Drifted"]
    assert fake.helm.calls == [("upgrade", "pay")]


async def test_a_failed_correction_is_reported_and_keeps_the_gate_closed(fake: FakeWorld) -> None:
    await running(fake, spec=CORRECT)
    fake.helm.mutate = scaled()
    fake.helm.fail("payments-app", "timed out")
    await look(fake)
    (row,) = await drift(fake)
    assert "could not be reverted: payments-app: timed out" in row["revert"]["message"]
    following = await fake.promote(await fake.release("1.1.0"), "integration")
    await look(fake)
    assert await fake.gate(following, "Drift") == "DriftDetected"


async def test_nothing_is_reverted_without_an_audit_record(fake: FakeWorld, monkeypatch: pytest.MonkeyPatch) -> None:
    await running(fake, spec=CORRECT)
    fake.helm.mutate = scaled()

    async def refuse(*_: Any, **__: Any) -> None:
        from lockflight.ports.errors import UnreachableError

        raise UnreachableError("the trail cannot be written")

    monkeypatch.setattr(fake.process.deps.audit, "seal", refuse)
    await look(fake)
    assert BACK not in fake.helm.calls


async def test_a_person_can_request_to_revert_drift(fake: FakeWorld) -> None:
    promotion = await running(fake, "uat", {**UAT, **SIGNED, "drift": {"mode": "Detect"}})
    await fake.sign_off(promotion, "bea")
    await fake.settle()
    healing(fake)
    fake.helm.mutate = scaled()
    await look(fake)
    (row,) = await drift(fake, "uat")
    await fake.edit("ChangeRequest", RECORD, revertDrift={"drift": "sha256:" + "0" * 64})
    await look(fake)
    assert BACK not in fake.helm.calls
    await fake.edit("ChangeRequest", RECORD, revertDrift={"drift": row["digest"]})
    await look(fake)
    await compare_targets(fake.process.deps)
    assert fake.helm.calls.count(BACK) == 1
    (record,) = fake.records(AuditAction.DRIFT_CORRECTED)
    assert record.spec.facts["asked"] == f"change {RECORD}"
    await look(fake)
    (found,) = (await fake.status("ChangeRequest", RECORD))["findings"]
    assert found["settled"] == "reverted to release payments-1.0.0"
    assert (await fake.status("ChangeRequest", RECORD))["phase"] == "Review"


@pytest.mark.parametrize("is_same_drift", [True, False])
async def test_a_review_reverts_exactly_the_drift_that_it_names(fake: FakeWorld, is_same_drift: bool) -> None:
    promotion = await running(fake, "uat", {**UAT, **SIGNED, "drift": {"mode": "Detect"}})
    await fake.sign_off(promotion, "bea")
    await fake.settle()
    healing(fake)
    fake.helm.mutate = scaled()
    await look(fake)
    (row,) = await drift(fake, "uat")
    entry = review_fields("cab", "WithIssues", "undo it", (), row["digest"] if is_same_drift else "sha256:" + "0" * 64)
    await fake.write_status("ChangeRequest", RECORD, {"review": [signed("alice", (), 1, **entry)]})
    await look(fake)
    await compare_targets(fake.process.deps)
    assert (await fake.status("ChangeRequest", RECORD))["phase"] == "Closed"
    assert fake.helm.calls.count(BACK) == is_same_drift
    (record,) = fake.records(AuditAction.REVIEWED)
    assert (record.spec.by, record.spec.facts["revertDrift"]) == ("alice", entry["revertDrift"])


async def test_a_pending_revision_of_a_killed_process_is_unlocked_first(fake: FakeWorld) -> None:
    await running(fake, spec=CORRECT)
    healing(fake)
    kept = fake.helm.deployed("payments-integration", "payments-app")
    assert kept is not None
    fake.helm.mutate = scaled()
    fake.helm.put("payments-integration", replace(kept.revision, revision=2, status=HelmStatus.PENDING_ROLLBACK))
    (target,) = (await fake.status("Environment", "integration"))["targets"]
    about_to = [{"helmRelease": "payments-app", "revision": 2}]
    await fake.write_status("Environment", "integration", {"targets": [{**target, "revisions": about_to}]})
    await fake.settle()
    await look(fake)
    assert fake.helm.calls.count(BACK) == 1
    assert (await fake.history("integration"))[-1] == ("1.0.0", "deployed")
    assert "HelmLockCleared" in [event.reason for event in fake.events.events]


async def test_nothing_is_reverted_during_a_manual_helm_action(fake: FakeWorld) -> None:
    await running(fake, spec=CORRECT)
    fake.helm.mutate = scaled()
    fake.helm.upgrade_by_hand("payments-integration", "payments-app", HelmStatus.PENDING_UPGRADE)
    await look(fake)
    assert BACK not in fake.helm.calls
    (row,) = await drift(fake)
    assert "wait until it ends" in row["revert"]["message"]


async def test_a_manually_uninstalled_release_is_installed_again_as_approved(fake: FakeWorld) -> None:
    await running(fake, spec=CORRECT)
    await fake.uninstalled_by_hand()
    await look(fake)
    assert await fake.running("integration") == {"app": "1.0.0"}
    await look(fake)
    assert (await drifted(fake))["status"] == "False"


async def test_the_running_release_can_be_promoted_again_while_a_newer_one_waits(fake: FakeWorld) -> None:
    await running(fake)
    await fake.uninstalled_by_hand()
    await look(fake)
    waiting = await fake.promote(await fake.release("1.1.0"), "integration")
    await fake.settle()
    assert await fake.gate(waiting, "Drift") == "DriftDetected"
    again = await fake.promote("payments-1.0.0", "integration", name="again")
    await fake.settle()
    assert await fake.phase(again) == "Succeeded"
    await look(fake)
    assert await fake.phase(waiting) == "Succeeded"


async def test_one_target_that_cannot_be_compared_does_not_hide_its_drift(fake: FakeWorld) -> None:
    promotion = await running(fake, "uat", {**UAT, **SIGNED, "drift": {"mode": "Detect"}})
    await fake.sign_off(promotion, "bea")
    await fake.settle()
    await fake.restart()
    row = (await fake.status("Promotion", promotion))["components"][0]
    # Helm keeps ten revisions: that of the promotion is none of them any more.
    await fake.write_status("Promotion", promotion, {"components": [{**row, "revision": 99}]})
    await fake.settle()
    fake.helm.mutate = scaled()
    await look(fake)
    assert (await drifted(fake, "uat"))["status"] == "True"


async def test_a_hold_on_the_environment_delays_the_correction(fake: FakeWorld) -> None:
    await running(fake, spec=CORRECT)
    fake.helm.mutate = scaled()
    await fake.edit("Environment", "integration", hold={"reason": "moving the database"})
    await fake.settle()
    await look(fake)
    assert BACK not in fake.helm.calls
    (row,) = await drift(fake)
    assert "moving the database" in row["revert"]["message"]


async def _revert_by_review(fake: FakeWorld, *, frozen: bool) -> None:
    promotion = await running(fake, "uat", {**UAT, **SIGNED, "drift": {"mode": "Detect"}})
    await fake.sign_off(promotion, "bea")
    if frozen:
        await fake.freeze()
    await fake.settle()
    healing(fake)
    fake.helm.mutate = scaled()
    await look(fake)
    (row,) = await drift(fake, "uat")
    entry = review_fields("cab", "WithIssues", "undo it", (), row["digest"])
    await fake.write_status("ChangeRequest", RECORD, {"review": [signed("alice", (), 1, **entry)]})
    for _ in range(3):
        await look(fake)


async def test_the_revert_of_a_review_waits_for_the_end_of_a_freeze(fake: FakeWorld) -> None:
    await _revert_by_review(fake, frozen=True)
    assert BACK not in fake.helm.calls
    await fake.edit("FreezeWindow", "stop", lift={"reason": "over"})
    for _ in range(3):
        await look(fake)
    assert fake.helm.calls.count(BACK) == 1


async def test_a_review_does_not_revert_the_same_change_by_hand_a_second_time(fake: FakeWorld) -> None:
    await _revert_by_review(fake, frozen=False)
    assert fake.helm.calls.count(BACK) == 1
    fake.helm.mutate = scaled()
    for _ in range(8):
        await look(fake)
    assert fake.helm.calls.count(BACK) == 1
    assert (await fake.status("ChangeRequest", f"{RECORD}-2"))["phase"] == "Review"


def _with_job(job: HelmJob) -> Rendered:
    seed = {
        "apiVersion": "batch/v1",
        "kind": "Job",
        "metadata": {"name": "seed"},
        "spec": {"ttlSecondsAfterFinished": 5},
    }
    service = {"apiVersion": "v1", "kind": "Service", "metadata": {"name": "web"}, "spec": {}}
    (workload,) = rendering(job).objects
    return Rendered((merged(workload, {"spec": {"minReadySeconds": 1}}), service, seed))


async def _correct_one_field(fake: FakeWorld) -> None:
    """The replicas are ignored, and have changed, too."""
    fake.helm._render = _with_job
    await running(fake, spec=merged(CORRECT, {"drift": {"ignore": ["/spec/replicas"]}}))
    edit = {"spec": {"minReadySeconds": 9, "replicas": 5}}
    fake.helm.mutate = lambda obj: merged(obj, edit) if obj["kind"] == "Deployment" else obj
    await look(fake)


async def test_a_correction_applies_only_the_drift(fake: FakeWorld) -> None:
    await _correct_one_field(fake)
    repair = fake.helm.options[-1].repair
    assert repair is not None
    assert repair.objects == ("Deployment/payments-app",)
    assert [(each.path, each.value) for each in repair.spared] == [(("spec", "replicas"), 5)]


async def test_the_helm_program_corrects_nothing_if_a_job_would_run_again(fake: FakeWorld) -> None:
    fake.process.deps.options = replace(fake.process.deps.options, helm_program=True)
    await _correct_one_field(fake)
    assert BACK not in fake.helm.calls
    assert "that would also run Job seed again: undo it by hand" in (await drift(fake))[0]["revert"]["message"]
