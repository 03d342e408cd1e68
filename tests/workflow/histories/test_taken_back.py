"""What was rolled back in production does not return unseen inside another release."""

import json

import pytest

from lockflight.workflow.notifications import requests
from tests.workflow.company import beginning, live
from tests.workflow.fixes import NEW, candidate_approved, candidate_is_live

SUCCESSOR = "payments-1.2.0-production"
ACCEPT = f"approve {SUCCESSOR} --accept-loss rollback-of-payments-1.1.0"


def runs(bank):
    return bank.cluster.raw("Environment", bank.stack, "production")["status"]["targets"][0]["version"]


async def raise_patch(bank, version):
    """It changes only the image, and has a standard change."""
    await bank.advance(minutes=5)
    values = {"greeting": "1.0.0", "image": "registry.example/app@sha256:" + version[-1] * 64}
    release = await bank.build("payments", version, values={"app": values})
    await bank.run("jo", f"change new --release {release} --env production --standard patch-upgrade", exit_code=None)
    return release


async def patch(bank, version):
    release = await raise_patch(bank, version)
    await bank.run("quinn", f"sign-off {release}-system-test --role qa")
    await bank.run("bea", f"sign-off {release}-uat --role business")


async def board(bank, change):
    for person in ("carl", "cora", "chris"):
        if (await bank.status("ChangeRequest", change)).get("missingApprovals"):
            await bank.run(person, f"approve {change} --role cab")


@beginning
async def patched(bank):
    await patch(bank, "1.0.1")
    await bank.until("2027-02-02", 12)


async def roll_back_at_night(bank):
    await bank.until("2027-02-04", 3)
    printed = await bank.run("jo", "emergency rollback payments --env production --incident INC-1 --name inc")
    await bank.run("erin", "approve inc --role ecab")
    await bank.run("carl", "change review inc --role cab --outcome Successful --summary mended --security-impact none")
    return printed


@beginning
async def successor_approved(bank):
    """1.1.0 runs, and 1.2.0 waits only for the train of March 23."""
    await candidate_is_live(bank)
    await bank.advance(minutes=5)
    release = await bank.tested("1.2.0")
    await bank.until("2027-03-16")
    await bank.accept(release, "business")
    await bank.approved(SUCCESSOR, release, "HelmRollback")
    await bank.until("2027-03-18")


@beginning
async def train_rolled_back(bank):
    await successor_approved(bank)
    printed = await bank.run("jo", "rollback payments --env production --reason 'Wrong fees' --assessment 'It ran'")
    await board(bank, "payments-1.0.0-production-back")
    assert runs(bank) == "1.0.0"
    return printed


async def delete_finished_promotions(bank):
    for each in [each for each in bank.cluster.all_raw() if each["kind"] == "Promotion"]:
        if each["spec"]["environmentRef"]["name"] == "production" and each["status"].get("finishedAt"):
            await bank.delete("Promotion", each["metadata"]["name"])
    await bank.settle()


async def test_a_patch_that_was_built_before_a_rollback_waits_for_one_acceptance(tmp_path):
    bank = await live(tmp_path)
    await patched(bank)
    await patch(bank, "1.0.2")
    assert "after this rollback, payments-1.0.2 waits" in await roll_back_at_night(bank)
    await bank.until("2027-02-04", 9)
    assert runs(bank) == "1.0.0"
    await bank.run("carl", "approve payments-1.0.2-production --accept-loss rollback-of-payments-1.0.1")
    assert runs(bank) == "1.0.2"


async def test_later_standard_changes_wait_until_an_accepted_release_has_gone_live(tmp_path):
    bank = await live(tmp_path)
    await patched(bank)
    await roll_back_at_night(bank)
    await patch(bank, "1.0.2")
    await bank.until("2027-02-09")
    assert runs(bank) == "1.0.0"
    why = await bank.run("jo", "why payments-1.0.2", exit_code=None)
    assert "has a standard change, and no approved release went live since payments-1.0.1 was rolled back" in why
    await bank.run("carl", "approve payments-1.0.2-production --accept-loss rollback-of-payments-1.0.1")
    assert runs(bank) == "1.0.2"
    await delete_finished_promotions(bank)
    await raise_patch(bank, "1.0.3")
    assert await bank.gate("payments-1.0.3-production", "Version") == "Passed"


async def test_everybody_learns_that_the_successor_waits_and_nobody_reads_of_a_fix(tmp_path):
    bank = await live(tmp_path)
    assert "after this rollback, payments-1.2.0 waits" in await train_rolled_back(bank)
    assert "0 of 1 release is ready" in await bank.run("rita", "train")
    assert "payments-1.2.0 may bring back payments-1.1.0" in await bank.run("carl", "cab agenda")
    assert ACCEPT in await bank.run("jo", f"why {SUCCESSOR}", exit_code=None)
    notices = {each.title for each in requests.notices(bank.process.deps, "payments")}
    assert notices == {"payments-1.2.0 would undo a rollback in production"}
    (asked,) = (each for each in requests.decisions(bank.process.deps, "payments") if each.name == SUCCESSOR)
    assert "may undo a rollback" in asked.title

    await delete_finished_promotions(bank)
    await bank.restart()
    await bank.until("2027-03-23")
    assert runs(bank) == "1.0.0"
    await bank.run("carl", asked.command)
    assert runs(bank) == "1.2.0"
    (undone,) = (await bank.status("Promotion", SUCCESSOR))["authorization"]["undoes"]
    assert (undone["route"], undone["acceptedBy"]) == ("Rollback", "carl")


async def test_whoever_rolls_back_a_train_learns_what_that_stops(tmp_path):
    bank = await live(tmp_path)
    await successor_approved(bank)
    printed = await bank.run("jo", "train rollback --train 2027.02 --reason 'Wrong fees'", exit_code=None)
    assert "after this rollback, payments-1.2.0 waits" in printed


async def test_an_emergency_names_what_it_brings_back_and_does_not_wait(tmp_path):
    bank = await live(tmp_path)
    await train_rolled_back(bank)
    await bank.run("jo", f"change cancel {SUCCESSOR} --reason 'It cannot wait.'")
    await bank.run("jo", f"abort {SUCCESSOR}", exit_code=None)
    options = "--env production --incident INC-2 --security-impact none --name inc"
    assert "may bring back payments-1.1.0" in await bank.run("jo", f"emergency deploy payments-1.2.0 {options}")
    await bank.run("erin", "approve inc --role ecab")
    assert runs(bank) == "1.2.0"


@pytest.mark.parametrize("has_promotions", [True, False])
async def test_an_upgrade_lists_what_will_wait_for_an_earlier_rollback(tmp_path, has_promotions):
    bank = await live(tmp_path)
    await train_rolled_back(bank)
    if not has_promotions:
        await delete_finished_promotions(bank)
    environment, change = await bank.raw("Environment", "production"), await bank.raw("ChangeRequest", SUCCESSOR)
    del environment["status"]["fixes"][0]["takenBack"], change["status"]["undoes"]
    bank.cluster.put(environment)
    bank.cluster.put(change)

    findings = json.loads(bank.read("upgrade", "check", "-o", "json").stdout)["findings"]
    assert [ACCEPT in each["fix"] for each in findings if each["reason"] == "RollbackUnseen"] == [True]
    await bank.restart()
    await bank.until("2027-03-23")
    assert runs(bank) == "1.0.0"


async def test_a_back_out_stops_the_successor_until_the_retry_has_succeeded(tmp_path):
    bank = await live(tmp_path)
    await candidate_approved(bank)
    await bank.until("2027-02-18")
    await bank.run("jo", f"{NEW} {await bank.build('payments', '1.2.0')}")
    await board(bank, SUCCESSOR)
    bank.helm.fail("payments-app")
    await bank.until("2027-02-23")
    assert [each["roles"] for each in (await bank.status("ChangeRequest", SUCCESSOR))["undoes"]] == [["cab"]]
    await bank.run("jo", "promote payments-1.1.0 --env production")
    assert runs(bank) == "1.1.0"
    assert "undoes" not in await bank.status("ChangeRequest", SUCCESSOR)
