"""Withdrawn sign-offs and evidence close later environments."""

from typing import Any

from lockflight.api.auditrecord import AuditAction
from tests.workflow.world import INTEGRATION, FakeWorld

SIGNED = {"exit": {"signOffs": [{"role": "business", "count": 1}]}}
FIRST = {**INTEGRATION, **SIGNED}


async def chain(fake: FakeWorld, count: int = 1, **entry: Any) -> str:
    """Environments first → second → third. The release passed the first one. Returns the name of its promotion."""
    needs = {"exit": {"signOffs": [{"role": "business", "count": count}]}}
    await fake.environment("first", {**FIRST, **needs, **entry})
    await fake.environment("second", {**INTEGRATION, "promotesFrom": ["first"]})
    promotion = await fake.promote(await fake.release("1.0.0"), "first")
    await fake.settle()
    for person in ("bea", "ben")[:count]:
        await fake.sign_off(promotion, person)
    await fake.settle()
    assert await fake.phase(promotion) == "Succeeded"
    return promotion


async def withdraw(fake: FakeWorld, promotion: str, person: str = "bea", decision: str = "Withdrawn") -> None:
    await fake.sign_off(promotion, person, decision=decision)
    await fake.settle()


async def condition(fake: FakeWorld, environment: str) -> tuple[str, str] | None:
    rows = (await fake.status("Environment", environment))["conditions"]
    return next(((r["status"], r["message"]) for r in rows if r["type"] == "UpstreamWithdrawn"), None)


async def test_a_withdrawn_sign_off_closes_later_environments(fake: FakeWorld) -> None:
    first = await chain(fake)
    await fake.freeze()
    second = await fake.promote("payments-1.0.0", "second")
    await fake.settle()
    assert await fake.gate(second, "Order") == "Passed"
    await withdraw(fake, first)
    assert await fake.gate(second, "Order") == "UpstreamResultWithdrawn"
    row = (await fake.status("Release", "payments-1.0.0"))["environments"][0]
    assert ("signedOffAt" in row, row["withdrawn"]) == (True, "bea withdrew, so it needs 1 sign-off from business")
    assert (await fake.status("Release", "payments-1.0.0")).get("passed") is None
    assert fake.records(AuditAction.WITHDRAWN)[-1].spec.by == "bea"


async def test_a_sign_off_that_is_withdrawn_while_helm_runs_stops_before_the_next_component(fake: FakeWorld) -> None:
    await fake.environment("first", FIRST)
    await fake.environment("second", {**INTEGRATION, "promotesFrom": ["first"]})
    first = await fake.promote(await fake.release("1.0.0", values={"api": {}, "web": {}}), "first")
    await fake.settle()
    await fake.sign_off(first, "bea")
    await fake.settle()

    def take_back(_: object) -> None:
        raw = fake.cluster.raw("Promotion", fake.stack, first)
        signed = raw["status"]["signOffs"]
        entries = [*signed, {**signed[0], "decision": "Withdrawn"}]
        fake.cluster.put({**raw, "status": {**raw["status"], "signOffs": entries}})

    fake.helm.observe = take_back
    second = await fake.promote("payments-1.0.0", "second")
    await fake.settle()
    assert await fake.phase(second) == "RolledBack"
    assert "before component web: gate Order closed: the sign-off of payments-1.0.0 in first was withdrawn" in (
        await fake.succeeded_message(second)
    )


async def test_a_new_sign_off_opens_later_environments_again(fake: FakeWorld) -> None:
    first = await chain(fake)
    await withdraw(fake, first)
    second = await fake.promote("payments-1.0.0", "second")
    again = await fake.promote("payments-1.0.0", "first", name="again")
    await fake.settle()
    assert (await fake.phase(second), await fake.phase(again)) == ("Waiting", "AwaitingSignOff")
    await fake.sign_off(again, "ben")
    await fake.settle()
    assert await fake.phase(second) == "Succeeded"


async def test_a_release_that_runs_already_stays_and_shows_the_withdrawal(fake: FakeWorld) -> None:
    first = await chain(fake)
    second = await fake.promote("payments-1.0.0", "second")
    await fake.settle()
    assert await condition(fake, "second") is None
    await withdraw(fake, first)
    assert await fake.phase(second) == "Succeeded"
    assert await fake.running("second") == {"app": "1.0.0"}
    status, message = await condition(fake, "second") or ("", "")
    assert (status, "the sign-off of payments-1.0.0 in first was withdrawn: bea" in message) == ("True", True)


async def test_all_later_environments_close(fake: FakeWorld) -> None:
    first = await chain(fake)
    await fake.promote("payments-1.0.0", "second")
    await fake.settle()
    await fake.environment("third", {**INTEGRATION, "promotesFrom": ["second"]})
    await withdraw(fake, first)
    third = await fake.promote("payments-1.0.0", "third")
    await fake.settle()
    assert (await fake.phase(third), await fake.gate(third, "Order")) == ("Waiting", "UpstreamResultWithdrawn")


async def test_other_sufficient_sign_offs_keep_the_gate_open(fake: FakeWorld) -> None:
    first = await chain(fake, count=2)
    await fake.edit("Environment", "first", **SIGNED)
    await fake.settle()
    await withdraw(fake, first)
    assert "withdrawn" not in (await fake.status("Release", "payments-1.0.0"))["environments"][0]


async def test_too_few_other_sign_offs_close_the_gate(fake: FakeWorld) -> None:
    first = await chain(fake, count=2)
    await withdraw(fake, first)
    words = (await fake.status("Release", "payments-1.0.0"))["environments"][0]["withdrawn"]
    assert words == "bea withdrew, so it needs 1 more sign-off from business"


async def test_a_late_rejection_closes_later_environments(fake: FakeWorld) -> None:
    first = await chain(fake)
    await withdraw(fake, first, "ben", "Rejected")
    assert (await fake.status("Release", "payments-1.0.0"))["environments"][0]["withdrawn"] == "ben rejected it later"


async def test_a_sign_off_can_be_withdrawn_after_a_late_abort(fake: FakeWorld) -> None:
    first = await chain(fake)
    await fake.edit("Promotion", first, abort=True)
    await fake.settle()
    raw = await fake.raw("Promotion", first)
    assert (raw["status"]["phase"], raw["status"]["observedGeneration"]) == ("Succeeded", raw["metadata"]["generation"])
    await withdraw(fake, first)
    assert "withdrawn" in (await fake.status("Release", "payments-1.0.0"))["environments"][0]


async def test_a_late_abort_does_not_withdraw_sign_offs(fake: FakeWorld) -> None:
    first = await chain(fake)
    await fake.edit("Promotion", first, abort=True)
    await fake.settle()
    assert "withdrawn" not in (await fake.status("Release", "payments-1.0.0"))["environments"][0]


async def test_a_sign_off_stays_withdrawn_after_the_promotion_is_deleted(fake: FakeWorld) -> None:
    first = await chain(fake)
    await withdraw(fake, first)
    uid = (await fake.raw("Promotion", first))["metadata"]["uid"]
    await fake.cluster.remove("Promotion", fake.stack, first, uid)
    await fake.restart()
    second = await fake.promote("payments-1.0.0", "second")
    await fake.settle()
    assert await fake.gate(second, "Order") == "UpstreamResultWithdrawn"


async def test_entries_written_while_the_operator_was_down_are_recorded(fake: FakeWorld) -> None:
    first = await chain(fake)
    await fake.sign_off(first, "bea", decision="Withdrawn")
    await fake.restart()
    assert "withdrawn" in (await fake.status("Release", "payments-1.0.0"))["environments"][0]
    assert [r.spec.by for r in fake.records(AuditAction.WITHDRAWN)] == ["bea"]


async def revoke(fake: FakeWorld, result: str, by: str = "ci") -> None:
    raw = await fake.raw("Release", "payments-1.0.0")
    entry = {"type": "scan", "result": result, "by": by, "releaseDigest": raw["status"]["digest"]}
    await fake._append(raw, "evidence", entry)
    await fake.settle()


async def scanned(fake: FakeWorld) -> str:
    """A promotion into second, held by a freeze; first asks for a scan, which there is."""
    await fake.environment("first", {**INTEGRATION, "entry": {"evidence": ["scan"]}})
    await fake.environment("second", {**INTEGRATION, "promotesFrom": ["first"]})
    first = await fake.promote(await fake.release("1.0.0"), "first")
    await fake.settle()
    await revoke(fake, "Passed")
    assert await fake.phase(first) == "Succeeded"
    await fake.freeze()
    second = await fake.promote("payments-1.0.0", "second")
    await fake.settle()
    assert await fake.gate(second, "Order") == "Passed"
    return second


async def test_revoked_evidence_closes_later_environments(fake: FakeWorld) -> None:
    second = await scanned(fake)
    await revoke(fake, "Withdrawn")
    assert await fake.gate(second, "Order") == "UpstreamResultWithdrawn"
    await revoke(fake, "Passed")
    assert await fake.gate(second, "Order") == "Passed"


async def test_evidence_that_fails_later_closes_later_environments(fake: FakeWorld) -> None:
    second = await scanned(fake)
    await revoke(fake, "Failed", by="scanner")
    assert await fake.gate(second, "Order") == "UpstreamResultWithdrawn"


async def test_evidence_that_somebody_else_still_reports_as_passed_counts(fake: FakeWorld) -> None:
    second = await scanned(fake)
    await revoke(fake, "Passed", by="other")
    await revoke(fake, "Withdrawn")
    assert await fake.gate(second, "Order") == "Passed"


async def test_evidence_required_only_afterwards_closes_nothing(fake: FakeWorld) -> None:
    second = await scanned(fake)
    await fake.edit("Environment", "first", entry={"evidence": ["scan", "another"]})
    await fake.settle()
    assert await fake.gate(second, "Order") == "Passed"
