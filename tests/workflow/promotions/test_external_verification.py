"""External verifications, reported by people or pipelines."""

from collections.abc import Mapping
from typing import Any

import pytest

from lockflight.api.auditrecord import AuditAction
from tests.workflow.world import INTEGRATION, SMOKE, FakeWorld

PEN_TEST = {"name": "pen-test", "external": {"role": "security", "timeout": "72h"}}
LOAD = {"name": "load", "external": {"role": "performance", "timeout": "8h"}}
SIGNED = {"signOffs": [{"role": "business", "count": 1}]}


async def started(fake: FakeWorld, *checks: Mapping[str, Any], version: str = "1.0.0", **more: Any) -> str:
    """A promotion to an environment with these external verifications, after Lockflight's own have passed."""
    leave = {"verification": list(checks or (PEN_TEST,)), **more.pop("leave", {})}
    await fake.environment("integration", {**INTEGRATION, "exit": leave, **more})
    promotion = await fake.promote(await fake.release(version), "integration")
    await fake.settle()
    return promotion


async def attest(
    fake: FakeWorld, promotion: str, name: str = "pen-test", result: str = "Passed", by: str = "sue", **more: object
) -> None:
    raw = await fake.raw("Promotion", promotion)
    digest = raw["status"]["plan"]["digest"]
    entry = {"role": "security", "verification": name, "result": result, "by": by, "planDigest": digest}
    await fake._append(raw, "attestations", {**entry, **more})
    await fake.settle()


async def rows(fake: FakeWorld, promotion: str) -> dict[str, str]:
    return {row["name"]: row["state"] for row in (await fake.status("Promotion", promotion))["verification"]}


async def test_external_verification_starts_after_lockflights_own(fake: FakeWorld) -> None:
    promotion = await started(fake, PEN_TEST, *SMOKE["verification"])
    assert await fake.phase(promotion) == "AwaitingVerification"
    assert await rows(fake, promotion) == {"smoke": "Passed", "pen-test": "Running"}
    status = await fake.status("Promotion", promotion)
    assert (
        "lockflight -n payments attest payments-1.0.0-integration --step pen-test --role security"
        in status["nextSteps"][0]["command"]
    )
    assert '{"role":"security","verification":"pen-test","result":"RESULT",' in status["howToAttest"]
    assert (status.get("verifiedAt"), status.get("inUse", False)) == (None, False)


async def test_an_entitled_person_can_report_the_verification_as_passed(fake: FakeWorld) -> None:
    promotion = await started(fake)
    await attest(fake, promotion, comment="report 7")
    assert await fake.phase(promotion) == "Succeeded"
    row = (await fake.status("Promotion", promotion))["verification"][0]
    assert (row["state"], row["message"]) == ("Passed", "reported by sue: report 7")
    sealed = fake.records(AuditAction.ATTESTED, AuditAction.VERIFIED)
    assert (sealed[0].spec.by, sealed[0].spec.facts["verification"]) == ("sue", "pen-test")
    assert sealed[-1].spec.facts["verification"][0]["state"] == "Passed"


async def test_sign_offs_come_after_external_verification(fake: FakeWorld) -> None:
    promotion = await started(fake, leave=SIGNED)
    await attest(fake, promotion)
    assert await fake.phase(promotion) == "AwaitingSignOff"
    await fake.sign_off(promotion, "bea")
    await fake.settle()
    assert await fake.phase(promotion) == "Succeeded"


async def test_soaking_begins_when_the_last_verification_passed(fake: FakeWorld) -> None:
    promotion = await started(fake)
    await fake.advance(hours=5)
    assert "runningSince" not in (await fake.status("Release", "payments-1.0.0"))["environments"][0]
    await attest(fake, promotion)
    row = (await fake.status("Release", "payments-1.0.0"))["environments"][0]
    verified = (await fake.status("Promotion", promotion))["verifiedAt"]
    assert row["runningSince"] == row["verifiedAt"] == verified


@pytest.mark.parametrize(
    "wrong",
    [
        {"role": "others"},
        {"planDigest": "sha256:" + "0" * 64},
        {"generation": 7},
        {"by": ""},
        {"name": "another"},
        {"by": "lara"},
        {"by": "root"},
    ],
    ids=str,
)
async def test_a_result_that_does_not_count_leaves_the_verification_open(
    fake: FakeWorld, wrong: Mapping[str, Any]
) -> None:
    fake.cluster.leavers.add("lara")
    fake.cluster.wildcards.add("root")
    promotion = await started(fake)
    await attest(fake, promotion, **wrong)
    assert (await fake.phase(promotion), await rows(fake, promotion)) == (
        "AwaitingVerification",
        {"pen-test": "Running"},
    )


async def test_status_says_why_a_result_does_not_count(fake: FakeWorld) -> None:
    promotion = await started(fake)
    await attest(fake, promotion, role="performance")
    assert "not counted: pen-test: sue reported as role performance, not security" in await fake.succeeded_message(
        promotion
    )


async def test_all_external_verifications_have_to_pass(fake: FakeWorld) -> None:
    promotion = await started(fake, PEN_TEST, LOAD)
    await attest(fake, promotion)
    assert await rows(fake, promotion) == {"pen-test": "Passed", "load": "Running"}
    await attest(fake, promotion, "load", role="performance")
    assert await fake.phase(promotion) == "Succeeded"


async def test_a_failed_external_verification_triggers_a_rollback(fake: FakeWorld) -> None:
    first = await started(fake)
    await attest(fake, first)
    second = await fake.promote(await fake.release("1.1.0"), "integration")
    await fake.settle()
    await attest(fake, second, result="Failed", comment="open port")
    assert await fake.phase(second) == "RolledBack"
    assert "verification pen-test failed: reported by sue: open port" in await fake.succeeded_message(second)
    assert await fake.running("integration") == {"app": "1.0.0"}


async def test_with_on_failure_hold_a_failed_verification_changes_nothing(fake: FakeWorld) -> None:
    promotion = await started(fake, onFailure="Hold")
    await attest(fake, promotion, result="Failed")
    assert await fake.phase(promotion) == "Failed"
    assert await fake.running("integration") == {"app": "1.0.0"}


async def test_a_failed_verification_is_reported_even_if_the_configuration_changed(fake: FakeWorld) -> None:
    promotion = await started(fake, onFailure="Hold")
    await fake.edit("Environment", "integration", values={"greeting": "another"})
    await fake.settle()
    await attest(fake, promotion, result="Failed")
    assert "verification pen-test failed" in await fake.succeeded_message(promotion)


async def test_a_verification_can_pass_after_the_configuration_changed(fake: FakeWorld) -> None:
    promotion = await started(fake)
    await fake.edit("Environment", "integration", values={"greeting": "another"})
    await fake.settle()
    await attest(fake, promotion)
    assert await fake.phase(promotion) == "Succeeded"


async def test_a_verification_without_a_result_in_time_has_failed(fake: FakeWorld) -> None:
    promotion = await started(fake, onFailure="Hold")
    await fake.advance(hours=71, minutes=59)
    assert await fake.phase(promotion) == "AwaitingVerification"
    await fake.advance(minutes=1)
    assert await fake.phase(promotion) == "Failed"
    assert "role security reported no result by" in await fake.succeeded_message(promotion)


async def test_external_verification_does_not_block_a_newer_deployment(fake: FakeWorld) -> None:
    first = await started(fake)
    second = await fake.promote(await fake.release("1.1.0"), "integration")
    await fake.settle()
    assert (await fake.phase(first), await fake.phase(second)) == ("Superseded", "AwaitingVerification")
    assert await rows(fake, first) == {"pen-test": "Canceled"}
    await attest(fake, second)
    assert await fake.phase(second) == "Succeeded"


async def test_a_late_result_does_not_revive_a_superseded_promotion(fake: FakeWorld) -> None:
    first = await started(fake)
    await fake.promote(await fake.release("1.1.0"), "integration")
    await fake.settle()
    await attest(fake, first, result="Failed")
    assert await fake.phase(first) == "Superseded"
    assert await fake.running("integration") == {"app": "1.1.0"}


async def test_an_abort_during_external_verification_leaves_the_release_deployed(fake: FakeWorld) -> None:
    promotion = await started(fake)
    await fake.edit("Promotion", promotion, abort=True)
    await fake.settle()
    assert await fake.phase(promotion) == "Aborted"
    assert [t["release"] for t in (await fake.status("Environment", "integration"))["targets"]] == ["payments-1.0.0"]
    assert "signedOffAt" not in (await fake.status("Release", "payments-1.0.0"))["environments"][0]


async def test_a_verification_added_while_waiting_is_required_too(fake: FakeWorld) -> None:
    promotion = await started(fake)
    await fake.edit("Environment", "integration", exit={"verification": [PEN_TEST, LOAD]})
    await attest(fake, promotion)
    assert await rows(fake, promotion) == {"pen-test": "Passed", "load": "Running"}


async def test_nothing_is_decided_while_the_environment_is_missing(fake: FakeWorld) -> None:
    promotion = await started(fake)
    uid = (await fake.raw("Environment", "integration"))["metadata"]["uid"]
    await fake.cluster.remove("Environment", fake.stack, "integration", uid)
    await fake.restart()
    await attest(fake, promotion)
    assert await fake.phase(promotion) == "AwaitingVerification"
    assert "its environment was deleted" in await fake.succeeded_message(promotion)
    # The operator has to come to rest, also after the time for the result is up.
    await fake.advance(hours=73)
    assert await fake.phase(promotion) == "AwaitingVerification"


async def test_another_process_continues_to_wait(fake: FakeWorld) -> None:
    promotion = await started(fake)
    await fake.restart()
    assert await fake.phase(promotion) == "AwaitingVerification"
    await attest(fake, promotion)
    assert await fake.phase(promotion) == "Succeeded"


async def test_a_rollback_needs_no_external_verification(fake: FakeWorld) -> None:
    first = await started(fake)
    await attest(fake, first)
    second = await fake.promote(await fake.release("1.1.0"), "integration")
    await fake.settle()
    await attest(fake, second)
    back = await fake.promote("payments-1.0.0", "integration", name="back", action="Rollback")
    await fake.settle()
    assert await fake.phase(back) == "Succeeded"
