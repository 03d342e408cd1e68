"""Failures that were replaced: what approvers see of them, and what happens to those of earlier versions."""

import json

from lockflight.api.auditrecord import AuditAction
from lockflight.api.changerequest import ChangeRequest
from lockflight.insight.audit.rows import basis
from lockflight.workflow.notifications.requests import decisions
from tests.asking import requests_of
from tests.unit.cli.fakes import FakeApi, run
from tests.workflow.promotions.test_external_verification import attest, started
from tests.workflow.world import INTEGRATION, PRODUCTION, FakeWorld

REPLACED = "unit-tests first Failed, then Passed (by ci): the database was down"


def printed(fake: FakeWorld, *arguments: str) -> str:
    """The output of a command, on one line."""
    result = run(FakeApi(*(json.loads(json.dumps(raw)) for raw in fake.cluster.all_raw())), *arguments)
    assert result.stdout, result.output
    return " ".join(result.stdout.split())


async def replaced(fake: FakeWorld, release: str, **reason: str) -> None:
    await fake.attest(release, "unit-tests", "Failed")
    await fake.attest(release, "unit-tests", "Passed", **reason)


async def test_approvers_and_auditors_see_the_failure_and_the_reason(fake: FakeWorld) -> None:
    await fake.environment("production", PRODUCTION)
    release = await fake.release("1.0.0")
    await fake.change("chg-1", release)
    promotion = await fake.promote(release, "production")
    await fake.settle()
    await replaced(fake, release, reason="the database was down")
    await fake.settle()

    for command in (
        ("why", promotion, "--all"),
        ("diff", "chg-1"),
        ("cab", "agenda", "--meeting", "2099-01-01"),
        ("report", "change", "chg-1"),
        ("report", "release", release),
    ):
        assert REPLACED in printed(fake, *command), command
    (request,) = requests_of(ChangeRequest.model_validate(await fake.raw("ChangeRequest", "chg-1")))
    assert f"Replaced failures: {REPLACED}" in request.details

    await fake.approve("chg-1")
    await fake.settle()
    (applied,) = fake.records(AuditAction.APPLIED)
    assert applied.spec.facts["replacedFailures"][0]["reason"] == "the database was down"
    assert REPLACED in basis(applied, ratifications=None)


async def test_a_verification_that_failed_passes_in_the_next_promotion_only_with_a_reason(fake: FakeWorld) -> None:
    first = await started(fake, leave={"signOffs": [{"role": "business", "count": 1}]})
    await attest(fake, first, result="Failed", comment="open port")
    second = await fake.promote("payments-1.0.0", "integration", name="second")
    await fake.settle()
    status = await fake.status("Promotion", second)
    assert status["waitsFor"].endswith(f"(it failed in {first})")
    assert status["nextSteps"][0]["command"].endswith("--result RESULT --comment WHY")

    await attest(fake, second)
    assert await fake.phase(second) == "AwaitingVerification"
    await attest(fake, second, comment="the port is a decoy")
    assert await fake.phase(second) == "AwaitingSignOff"

    said = "pen-test in integration first Failed, then Passed (by sue): the port is a decoy; failure: open port"
    assert said in printed(fake, "why", second)
    (request,) = decisions(fake.process.deps, fake.stack)
    assert said in request.details
    await fake.environment("production", PRODUCTION)
    await fake.change("chg-1", "payments-1.0.0")
    await fake.settle()
    assert said in printed(fake, "diff", "chg-1")


async def _as_an_earlier_version_left_it(fake: FakeWorld, release: str) -> None:
    await replaced(fake, release)
    await fake.write_status("Release", release, {"legacyEvidence": None})
    await fake.restart()
    await fake.settle()


async def test_a_release_that_was_deployed_keeps_a_replacement_without_a_reason(fake: FakeWorld) -> None:
    await fake.environment("integration", INTEGRATION)
    release = await fake.release("1.0.0")
    await fake.promote(release, "integration")
    await fake.settle()
    await _as_an_earlier_version_left_it(fake, release)

    await fake.environment(
        "production", {**PRODUCTION, "promotesFrom": ["integration"], "entry": {"evidence": ["unit-tests"]}}
    )
    await fake.change("chg-1", release)
    promotion = await fake.promote(release, "production")
    await fake.settle()
    assert (await fake.gate(promotion, "Evidence"), await fake.gate(promotion, "Order")) == ("Passed", "Passed")
    assert "unit-tests first Failed, then Passed (by ci): no reason was given" in printed(fake, "diff", "chg-1")

    await replaced(fake, release)
    await fake.settle()
    assert await fake.gate(promotion, "Evidence") == "EvidenceFailed"


async def test_a_release_that_was_never_deployed_waits_for_the_reason(fake: FakeWorld) -> None:
    await fake.environment("integration", INTEGRATION)
    release = await fake.release("1.0.0")
    await fake.settle()
    await _as_an_earlier_version_left_it(fake, release)
    promotion = await fake.promote(release, "integration")
    await fake.settle()
    assert await fake.gate(promotion, "Evidence") == "EvidenceFailed"
    await fake.attest(release, "unit-tests", reason="the database was down")
    await fake.settle()
    assert await fake.phase(promotion) == "Succeeded"
