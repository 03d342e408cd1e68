"""Without an archive, the audit records tell the whole change after a person has deleted it, or its stack."""

import json

import pytest

from lockflight.api.auditrecord import AuditAction
from lockflight.cli.audit.pack import read
from lockflight.policy.targets.access.guard import TargetNamespace
from lockflight.workflow.audit import trail
from tests.trails import verify_records
from tests.workflow.terminal import run_as
from tests.workflow.world import PRODUCTION, FakeWorld

STATED = {
    "reason": "Delivers PAY-341",
    "risk": {"assessment": "Locks the ledger for a minute"},
    "rollbackPlan": {"strategy": "Manual", "steps": ["Unlock the ledger."]},
}
WORDS = ("PAY-341", "Locks the ledger", "Unlock the ledger")
OF_THE_CHANGE = ("Exceptions", "Request", "Impact and risk", "Rollback plan", "Approved plan", "Decisions", "Review")


async def reach(world, stage):
    await world.environment("production", PRODUCTION)
    await world.change("chg", release := await world.release("1.0.0"), **STATED)
    await world.settle()
    if stage != "Authorize":
        await world.approve("chg")
    if stage in ("Review", "Closed"):
        await world.promote(release, "production")
    await world.advance(minutes=1)
    if stage == "Closed":
        await world.review("chg")
        await world.settle()
    assert (await world.status("ChangeRequest", "chg"))["phase"] == stage


async def remove_stack(world, *, is_terminating=True):
    """The operator sees each kind go, and the changes last."""
    if is_terminating:
        world.cluster.namespaces["payments"] = TargetNamespace("payments", {}, terminating=True)
    for kind in ("Promotion", "Release", "Environment", "ChangeRequest"):
        for raw in [each for each in world.cluster.all_raw() if each["kind"] == kind]:
            await world.delete(kind, raw["metadata"]["name"])
        await world.advance(minutes=1)


async def say(world, *arguments):
    return await run_as(world, "audra", list(arguments), "payments")


async def sections(world, name="chg"):
    result = await say(world, "report", "change", name)
    assert result.exit_code == 0, result.output
    assert "--archive" not in result.output
    return dict(each.split("\n", 1) for each in result.stdout.split("\n## ")[1:])


def descriptions(world):
    return [each.spec.facts["changeRequest"] for each in world.records(AuditAction.DESCRIBED)]


@pytest.mark.parametrize(
    ("stage", "is_terminating"),
    [("Authorize", True), ("Scheduled", True), ("Scheduled", False), ("Review", True), ("Closed", True)],
)
async def test_the_record_of_a_change_is_the_same_after_its_stack_is_gone(fake, stage, is_terminating):
    await reach(fake, stage)
    before = await sections(fake)
    await remove_stack(fake, is_terminating=is_terminating)
    after = await sections(fake)
    assert "is no longer in the cluster" in after["Not included"]
    assert f"| Phase | {stage} |" in after["Summary"]
    for title in OF_THE_CHANGE:
        assert after[title] == before[title]
    assert after.get("Gates at the start") == before.get("Gates at the start")
    assert all(word in "".join(after.values()) for word in WORDS)


async def test_the_trail_and_the_packs_show_a_deleted_change(fake, tmp_path):
    await reach(fake, "Closed")
    await remove_stack(fake)
    shown = (await say(fake, "audit", "show", "chg")).stdout
    assert all(word in shown for word in WORDS), shown
    for name, period in {"whole": (), "quarter": ("--quarter", "2026-Q4")}.items():
        result = await say(fake, "audit", "export", "--to", str(tmp_path / name), *period)
        assert result.exit_code == 0, result.output
        (change,) = map(json.loads, read(tmp_path / name)["objects/payments.jsonl"].splitlines())
        assert (change["spec"]["reason"], change["status"]["phase"]) == (STATED["reason"], "Closed")
        assert (await say(fake, "audit", "verify-pack", str(tmp_path / name))).exit_code == 0


async def test_a_rollback_after_the_end_of_a_deleted_change_is_told(fake):
    await reach(fake, "Closed")
    await fake.change("second", release := await fake.release("1.1.0"), "HelmRollback")
    await fake.settle()
    await fake.approve("second")
    await fake.promote(release, "production")
    await fake.advance(minutes=1)
    await fake.review("second")
    await fake.change("back", "payments-1.0.0", "HelmRollback")
    await fake.settle()
    await fake.approve("back")
    await fake.promote(
        "payments-1.0.0", "production", name="back", action="Rollback", changeRequestRef={"name": "back"}
    )
    await fake.advance(minutes=1)
    assert await fake.phase("back") == "Succeeded"
    await remove_stack(fake)
    assert "1.1.0 in production: Rolled back" in (await sections(fake, "second"))["Not included"]
    assert "Rolled back" not in (await sections(fake))["Not included"]


async def test_the_last_edit_and_the_last_change_of_a_name_are_shown(fake):
    await reach(fake, "Scheduled")
    await fake.delete("ChangeRequest", "chg")
    await fake.change("chg", "payments-1.0.0", reason="Another attempt")
    await fake.settle()
    await fake.edit("ChangeRequest", "chg", reason="Corrected")
    await fake.settle()
    await fake.delete("ChangeRequest", "chg")
    assert "| Corrected |" in (await sections(fake))["Request"]


async def test_the_use_of_a_change_is_on_record_before_its_deployment(fake):
    await reach(fake, "Review")
    records = [each.spec for each in fake.records(AuditAction.DESCRIBED, AuditAction.APPLIED)]
    start = next(number for number, each in enumerate(records) if each.action is AuditAction.APPLIED)
    assert records[start - 1].facts["changeRequest"]["status"]["usedBy"]


async def test_time_and_restarts_add_no_record(fake):
    await reach(fake, "Review")
    before = descriptions(fake)
    await fake.advance(hours=3)
    await fake.restart()
    assert descriptions(fake) == before
    assert len(before) <= 5


@pytest.mark.parametrize("stage", ["Scheduled", "Closed"])
async def test_an_upgrade_adds_one_record_for_each_change(monkeypatch, stage):
    async def nothing(*_):
        pass

    world = FakeWorld()
    with monkeypatch.context() as patch:
        patch.setattr(trail, "_describe", nothing)
        await reach(world, stage)
    before = world.records()
    await world.restart()
    await world.restart()
    assert [each.spec.action for each in world.records() if each not in before] == [AuditAction.DESCRIBED]
    assert not verify_records("payments", world.records())
    await remove_stack(world)
    assert "PAY-341" in (await sections(world))["Request"]


async def test_no_archive_is_advised_for_a_change_that_was_deleted_before_the_upgrade(fake, monkeypatch):
    async def nothing(*_):
        pass

    monkeypatch.setattr(trail, "_describe", nothing)
    await reach(fake, "Closed")
    await remove_stack(fake)
    said = (await say(fake, "report", "change", "chg")).output
    assert ("audit show chg" in said, "archive" in said) == (True, False)
