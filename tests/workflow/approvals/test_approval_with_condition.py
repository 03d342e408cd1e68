"""An approval under a condition does not start the deployment by itself."""

import json

import pytest

from lockflight.api.auditrecord import AuditAction
from lockflight.api.changerequest import ChangeRequest
from tests.asking import requests_of
from tests.workflow import test_standard as standard
from tests.workflow.changes import test_bulk as bulk
from tests.workflow.hubs import backed_up_hub
from tests.workflow.terminal import run_as
from tests.workflow.world import PRODUCTION

BACKUP = "Condition: only after the backup"


async def test_the_deployment_waits_until_somebody_confirms_the_condition(fake):
    await fake.environment("production", PRODUCTION)
    await fake.change("chg", await fake.release("1.0.0"))
    await fake.promote("payments-1.0.0", "production")
    await fake.settle()
    await fake.approve("chg", comment="Condition: only after the backup")
    await fake.settle()
    assert await fake.running("production") == {}


async def waiting(fake):
    await fake.environment("production", PRODUCTION)
    await fake.change("chg", await fake.release("1.0.0"))
    promotion = await fake.promote("payments-1.0.0", "production")
    await fake.settle()
    await fake.approve("chg", comment=BACKUP)
    await fake.settle()
    return promotion


@pytest.mark.parametrize("person", ["alice", "bob"])
async def test_a_confirmation_starts_the_deployment_and_is_sealed(fake, person):
    promotion = await waiting(fake)
    status = await fake.status("ChangeRequest", "chg")
    assert await fake.gate(promotion, "ChangeControl") == "ConditionUnmet"
    assert (status["phase"], status.get("missingApprovals") or None) == ("Authorize", None)
    assert "lockflight -n payments confirm chg --role cab" in status["nextSteps"][0]["command"]
    (request,) = requests_of(ChangeRequest.model_validate(await fake.raw("ChangeRequest", "chg")))
    assert (
        request.command == f"lockflight -n payments confirm chg --role cab --generation 1 --plan {status['planDigest']}"
    )

    (patch,) = json.loads(status["howToConfirm"].split("'")[1])
    await fake.approve("chg", person, **patch["value"])
    await fake.settle()

    assert await fake.phase(promotion) == "Succeeded"
    assert fake.records(AuditAction.APPROVED)[-1].spec.facts["confirms"] == [0]
    sealed = fake.records(AuditAction.APPLIED)[0].spec.facts["authorization"]
    condition = {"index": 0, "role": "cab", "by": "alice", "text": "only after the backup", "confirmedBy": person}
    confirmed_at = (await fake.status("ChangeRequest", "chg"))["observed"][1]["at"]
    assert sealed["conditions"] == [{**condition, "endedAt": confirmed_at}]
    assert [sealed["approvals"][0][key] for key in ("by", "condition", "confirmedBy")] == [
        "alice",
        condition["text"],
        person,
    ]


@pytest.mark.parametrize(
    "entries",
    [
        [{"person": "bob"}],
        [{}],
        [{"person": "bob"}, {"decision": "Withdrawn"}],
        [{"person": "bob", "takesBack": [0]}],
        [{"person": "bob"}, {"person": "carl", "onBehalfOf": "alice", "decision": "Withdrawn", "takesBack": [0]}],
        [{"person": "jo", "confirms": [0]}],
        [{"person": "bob", "role": "business", "confirms": [0]}],
        [{"person": "bob", "confirms": [1, -1, 7]}],
        [{"person": "bob", "confirms": [0], "decision": "Withdrawn"}],
        [{"person": "bob", "confirms": [0]}, {"person": "bob", "decision": "Withdrawn"}],
        [{"person": "bob"}, {"decision": "Withdrawn", "deferred": True}],
        [{"person": "bob"}, {"person": "carl", "onBehalfOf": "alice", "decision": "Withdrawn"}],
        [{"comment": "condition:and after lunch"}, {"confirms": [1]}],
        [{"person": "bob", "confirms": [2]}, {"comment": "Condition: and after lunch"}, {"confirms": [0]}],
    ],
)
async def test_what_does_not_confirm_a_condition(fake, entries):
    promotion = await waiting(fake)
    for entry in entries:
        await fake.approve("chg", **entry)
    await fake.settle()
    assert await fake.gate(promotion, "ChangeControl") == "ConditionUnmet"


@pytest.mark.parametrize("decision", ["Approved", "Withdrawn"])
async def test_a_condition_outlasts_an_edit_until_its_author_takes_it_back(fake, decision):
    promotion = await waiting(fake)
    await fake.edit("ChangeRequest", "chg", title="Without the backup")
    await fake.settle()
    await fake.approve("chg", "bob")
    await fake.settle()
    assert await fake.gate(promotion, "ChangeControl") == "ConditionUnmet"

    command = {"Approved": "approve", "Withdrawn": "withdraw"}[decision]
    shown = await run_as(fake, "alice", [command, "chg", "--yes"], "payments")
    await fake.settle()
    assert "condition 0 of alice (cab), not confirmed yet: only after the backup" in shown.output
    assert await fake.gate(promotion, "ChangeControl") == "ConditionUnmet"

    await run_as(fake, "alice", [command, "chg", "--take-back", "0", "--yes"], "payments")
    await fake.settle()
    assert await fake.phase(promotion) == "Succeeded"
    (sealed,) = fake.records(AuditAction.APPLIED)[0].spec.facts["authorization"]["conditions"]
    assert (sealed["takenBackBy"], "confirmedBy" in sealed) == ("alice", False)
    minutes = await run_as(fake, "bob", ["cab", "minutes", "--meeting", f"{fake.clock.now():%Y-%m-%d}"], "payments")
    assert f"taken back by alice, {fake.clock.now():%Y-%m-%d %H:%M}" in " ".join(minutes.output.split())


async def test_approvals_expire_while_they_wait_for_a_confirmation(fake):
    await waiting(fake)
    await fake.advance(days=8)
    assert (await fake.status("ChangeRequest", "chg"))["phase"] == "Expired"


async def test_a_condition_that_an_earlier_version_saw_stays_a_note(fake):
    promotion = await waiting(fake)
    raw = await fake.raw("ChangeRequest", "chg")
    del raw["status"]["observed"][0]["enforcesCondition"]
    fake.cluster.put(raw)
    await fake.settle()
    assert await fake.phase(promotion) == "Succeeded"


async def test_an_emergency_waits_for_a_condition_but_not_for_that_of_its_ratification(fake):
    emergency = {"approvals": [{"role": "ecab"}]}
    await fake.environment(
        "production", PRODUCTION | {"changeControl": PRODUCTION["changeControl"] | {"emergency": emergency}}
    )
    await fake.emergency("chg", await fake.release("1.0.0"))
    promotion = await fake.promote("payments-1.0.0", "production")
    await fake.settle()
    await fake.approve("chg", "erin", role="ecab", comment=BACKUP)
    await fake.settle()
    assert await fake.gate(promotion, "ChangeControl") == "ConditionUnmet"

    await fake.approve("chg", "erin", role="ecab", confirms=[0])
    await fake.settle()
    await fake.approve("chg", comment="Condition: a post-mortem")
    await fake.advance(minutes=1)

    assert await fake.phase(promotion) == "Succeeded"
    debts = (await fake.status("ChangeRequest", "chg"))["debts"]
    assert next(debt for debt in debts if debt["gate"] == "Ratification").get("settledBy")


async def test_one_confirmation_is_for_all_stacks_of_a_bulk_change(fake):
    for name in ("cards", "loans"):
        bulk.stack(fake, name)
        bulk.promote(fake, name)
    bulk.raised(fake, "cards", "loans")
    await fake.settle()
    await bulk.approve(fake, "alice", comment=BACKUP)
    assert bulk.gate(fake, "loans")[0] == "ConditionUnmet"
    first, *_ = fake.cluster.raw("Promotion", "cards", "go")["status"]["nextSteps"]
    assert first["command"].startswith("lockflight -n lockflight-system confirm cve")

    await bulk.approve(fake, "alice", confirms=[0])
    await fake.advance(minutes=1)
    assert {bulk.phase(fake, name) for name in ("cards", "loans")} == {"Succeeded"}


async def test_a_standard_change_waits_for_a_condition(fake):
    await standard.stack(fake)
    await fake.freeze()
    promotion = await standard.standard(fake, "1.0.1")
    await fake.approve("std-1.0.1", comment=BACKUP)
    await fake.delete("FreezeWindow", "stop")
    await fake.settle()
    assert await fake.gate(promotion, "ChangeControl") == "ConditionUnmet"

    await fake.approve("std-1.0.1", confirms=[0])
    await fake.settle()
    assert await fake.phase(promotion) == "Succeeded"


async def test_a_restore_keeps_a_condition():
    old = await backed_up_hub()
    await old.approve("chg-1.1.0", "bob", comment=BACKUP)
    await old.advance(minutes=1)
    await old.back_up()
    new = await old.lose()
    await new.restore()
    await new.resume()
    promotion = await new.promote("payments-1.1.0", "production")
    await new.settle()
    assert await new.gate(promotion, "ChangeControl") == "ConditionUnmet"
