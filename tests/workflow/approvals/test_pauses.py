"""A hold, a condition, and a deferral stop planned work for their release under every change, and end only by name."""

import json

import pytest

from lockflight.api.auditrecord import AuditAction
from lockflight.api.common import EDITORS_ANNOTATION, LAST_EDIT_ANNOTATION
from tests.workflow.changes import test_bulk as bulk
from tests.workflow.company import live
from tests.workflow.fixes import candidate_approved, replacement
from tests.workflow.terminal import run_as
from tests.workflow.world import PRODUCTION

RELEASE = "payments-1.0.0"
PAUSES = {"hold": "OtherChangeHeld", "condition": "ConditionUnmet", "deferral": "ChangeDeferred"}
"""With the reason for which another change waits."""
ENDS = {
    "hold": ("lena", "change unhold new"),
    "condition": ("carl", "confirm new --role cab"),
    "deferral": ("lena", "change answer new --comment ANSWER"),
}


async def say(fake, person, line, exit_code=0):
    words = line.removeprefix("lockflight ").replace("ANSWER", "Olga").split()
    asks = {"approve", "withdraw", "confirm", "defer"} & set(words)
    result = await run_as(fake, person, [*words, *["--yes"] * bool(asks)], "payments")
    assert result.exit_code == exit_code, result.output
    await fake.settle()
    return result.output


async def pause(fake, kind, change="old", release=RELEASE):
    await fake.change(change, release)
    await fake.settle()
    if kind == "hold":
        await fake.edit("ChangeRequest", change, hold={"reason": "Unsafe"})
    elif kind == "condition":
        await fake.approve(change, "bob", comment="Condition: only after the backup")
    else:
        await fake.approve(change, "bob", decision="Withdrawn", deferred=True, comment="Who is on call?")
    await fake.settle()


async def paused(fake, kind, rules=PRODUCTION):
    await fake.environment("production", rules)
    await fake.release("1.0.0")
    await pause(fake, kind)


async def next_change(fake, name="new", release=RELEASE, strategy="Uninstall"):
    """An approved change, and its promotion."""
    await fake.change(name, release, strategy)
    promotion = await fake.promote(release, "production", name=name, changeRequestRef={"name": name})
    await fake.settle()
    await fake.approve(name)
    await fake.settle()
    return promotion


async def cancel(fake, change="old"):
    await fake.edit("ChangeRequest", change, cancel={"reason": "Try again"})
    await fake.settle()


async def delete(fake, change="old"):
    fake.cluster.delete("ChangeRequest", "payments", change)
    await fake.settle()


async def expire(fake, change="old"):
    await fake.edit("ChangeRequest", change, schedule={"start": "2020-01-01T00:00:00Z", "end": "2020-01-02T00:00:00Z"})
    await fake.settle()
    assert (await fake.status("ChangeRequest", change))["phase"] == "Expired"


async def reject(fake, change="old"):
    await fake.approve(change, "carl", decision="Rejected", comment="No")
    await fake.settle()


async def first_step(fake, promotion):
    return (await fake.status("Promotion", promotion))["nextSteps"][0]


@pytest.mark.parametrize("end", [cancel, delete, expire, reject])
@pytest.mark.parametrize("kind", PAUSES)
async def test_the_next_change_inherits_a_pause_and_the_printed_step_ends_it(fake, kind, end):
    await paused(fake, kind)
    await end(fake)
    promotion = await next_change(fake)
    assert (await fake.gate(promotion, "ChangeControl"), await fake.running("production")) == (PAUSES[kind], {})

    person, line = ENDS[kind]
    if kind == "condition":
        line += f" --generation 1 --plan {(await fake.status('ChangeRequest', 'new'))['planDigest']}"
    assert (await first_step(fake, promotion))["command"] == f"lockflight -n payments {line}"
    await say(fake, person, line)

    assert await fake.phase(promotion) == "Succeeded"
    events = (each.spec.facts["adverseEvent"] for each in fake.records(AuditAction.ADVERSE_EVENT))
    assert [each["liftedBy"] for each in events if each.get("lifted")] == [person]


@pytest.mark.parametrize("kind", PAUSES)
async def test_kubectl_ends_an_inherited_pause(fake, kind):
    await paused(fake, kind)
    await delete(fake)
    promotion = await next_change(fake)

    (patch,) = json.loads((await first_step(fake, promotion))["kubectl"].split("'")[1])
    raw, field = await fake.raw("ChangeRequest", "new"), patch["path"].split("/")[2]
    entry = {"generation": 1, **patch["value"], "by": ENDS[kind][0]}
    fake.cluster.put({**raw, "status": {**raw["status"], field: [*raw["status"].get(field, ()), entry]}})
    await fake.settle()

    assert await fake.phase(promotion) == "Succeeded"


@pytest.mark.parametrize("kind", PAUSES)
async def test_a_pause_of_an_open_twin_stops_an_approved_change_until_it_is_ended_there(fake, kind):
    await paused(fake, kind)
    promotion = await next_change(fake)
    assert await fake.gate(promotion, "ChangeControl") == PAUSES[kind]

    person, line = ENDS[kind]
    await say(fake, person, line.replace("new", "old"))
    assert await fake.phase(promotion) == "Succeeded"


async def test_the_hold_of_an_open_twin_cannot_be_ended_in_the_other_change(fake):
    await paused(fake, "hold")
    promotion = await next_change(fake)
    command = "lockflight -n payments change unhold old"
    assert (await first_step(fake, promotion))["command"] == command
    assert command in await say(fake, "lena", "change unhold new", exit_code=1)

    await cancel(fake)
    assert (await first_step(fake, promotion))["command"] == "lockflight -n payments change unhold new"


async def test_a_twin_that_is_put_on_hold_again_stops_the_other_again(fake):
    await paused(fake, "hold")
    await fake.change("new", RELEASE)
    await say(fake, "lena", "change unhold old")
    await say(fake, "lena", "change hold old --reason Again")
    promotion = await fake.promote(RELEASE, "production", changeRequestRef={"name": "new"})
    await fake.approve("new")
    await fake.settle()
    assert await fake.gate(promotion, "ChangeControl") == "OtherChangeHeld"


@pytest.mark.parametrize("kind", PAUSES)
async def test_a_pause_that_was_ended_stays_ended_when_that_change_is_deleted(fake, kind):
    await paused(fake, kind)
    await cancel(fake)
    await fake.change("new", RELEASE)
    await fake.settle()
    await say(fake, *ENDS[kind])
    await cancel(fake, "new")
    await delete(fake, "new")
    assert await fake.phase(await next_change(fake, "third")) == "Succeeded"


async def test_a_confirmation_that_was_withdrawn_passes_the_condition_on(fake):
    await paused(fake, "condition")
    await delete(fake)
    await fake.change("new", RELEASE)
    await fake.settle()
    await say(fake, "carl", "confirm new")
    await say(fake, "carl", "withdraw new")
    await delete(fake, "new")
    assert await fake.gate(await next_change(fake, "third"), "ChangeControl") == "ConditionUnmet"


async def test_an_entry_cannot_confirm_a_condition_before_it_is_inherited(fake):
    await fake.environment("production", PRODUCTION)
    await fake.change("new", await fake.release("1.0.0"))
    await fake.settle()
    await fake.approve("new", confirms=[100])
    await fake.settle()
    await pause(fake, "condition")
    promotion = await fake.promote(RELEASE, "production", changeRequestRef={"name": "new"})
    await fake.settle()
    assert await fake.gate(promotion, "ChangeControl") == "ConditionUnmet"


@pytest.mark.parametrize(
    ("kind", "line"), [("condition", "withdraw new --take-back 100"), ("deferral", "withdraw new")]
)
async def test_its_author_takes_back_an_inherited_pause(fake, kind, line):
    await paused(fake, kind)
    await cancel(fake)
    promotion = await next_change(fake)
    await say(fake, "carl", line, exit_code=1)
    await say(fake, "bob", line)
    assert await fake.phase(promotion) == "Succeeded"


async def test_a_pause_stops_only_the_environments_that_its_change_has_named(fake):
    await fake.environment("spare", PRODUCTION)
    await paused(fake, "hold")
    await fake.change("elsewhere", RELEASE, environments=["spare"])
    await fake.settle()
    assert "inheritedPauses" not in await fake.status("ChangeRequest", "elsewhere")

    await fake.edit("ChangeRequest", "old", environments=["spare"])
    await fake.settle()
    assert [each["change"] for each in (await fake.status("ChangeRequest", "elsewhere"))["inheritedPauses"]] == ["old"]
    assert await fake.gate(await next_change(fake), "ChangeControl") == "OtherChangeHeld"


@pytest.mark.parametrize("kind", PAUSES)
async def test_an_emergency_waits_neither_for_another_change_nor_for_an_answer(fake, kind):
    emergency = {"approvals": [{"role": "ecab"}]}
    await paused(fake, kind, PRODUCTION | {"changeControl": PRODUCTION["changeControl"] | {"emergency": emergency}})
    await fake.emergency("inc", RELEASE)
    promotion = await fake.promote(RELEASE, "production", changeRequestRef={"name": "inc"})
    await fake.settle()
    await fake.approve("inc", "eve", role="ecab", decision="Withdrawn", deferred=True, comment="Why?")
    await fake.approve("inc", "erin", role="ecab")
    await fake.settle()
    assert await fake.phase(promotion) == "Succeeded"


@pytest.mark.parametrize("kind", PAUSES)
async def test_a_rollback_waits_neither_for_another_change_nor_for_an_answer(fake, kind):
    await fake.environment("production", PRODUCTION)
    await fake.release("1.0.0")
    await next_change(fake, "first")
    await fake.change("second", await fake.release("1.1.0"), "HelmRollback")
    await fake.promote("payments-1.1.0", "production")
    await fake.settle()
    await fake.approve("second")
    await fake.advance(days=3)
    await pause(fake, kind)
    await cancel(fake)

    await fake.change("back", RELEASE, "HelmRollback")
    promotion = await fake.promote(
        RELEASE, "production", name="back", action="Rollback", reason="Errors", changeRequestRef={"name": "back"}
    )
    await fake.settle()
    assert {each["action"] for each in (await fake.status("Promotion", promotion))["nextSteps"]} == {"Approve"}
    await fake.approve("back", "carl", decision="Withdrawn", deferred=True, comment="Why?")
    await fake.approve("back")
    await fake.settle()
    assert await fake.phase(promotion) == "Succeeded"


@pytest.mark.parametrize("kind", PAUSES)
async def test_a_pipeline_that_waits_for_the_next_change_waits_for_the_pause(fake, kind):
    async def authorized():
        conditions = (await fake.status("ChangeRequest", "new"))["conditions"]
        return next(each["reason"] for each in conditions if each["type"] == "Authorized")

    await paused(fake, kind)
    await cancel(fake)
    await fake.change("new", RELEASE)
    await fake.settle()
    await fake.approve("new")
    await fake.settle()
    assert await authorized() == PAUSES[kind]
    await say(fake, *ENDS[kind])
    assert await authorized() == "Authorized"


async def paused_after_integration(fake, kind):
    """A Config release takes the images of its base, which therefore has to have run somewhere."""
    await fake.environment("integration", {"tier": "Integration"})
    await paused(fake, kind, PRODUCTION | {"promotesFrom": ["integration"]})


async def config_of(fake, base=RELEASE, number=1):
    spec = {"type": "Config", "basedOn": {"name": base}, "values": {"app": {"replicas": number + 1}}}
    await fake.settle()
    return await fake.release(f"1.0.0+cfg.{number}", name=f"{RELEASE}-cfg.{number}", **spec)


@pytest.mark.parametrize("end", [cancel, delete])
@pytest.mark.parametrize("kind", PAUSES)
async def test_a_config_release_inherits_a_pause_and_the_printed_step_ends_it(fake, kind, end):
    await paused_after_integration(fake, kind)
    await end(fake)
    promotion = await next_change(fake, release=await config_of(fake, await config_of(fake), 2))
    assert (await fake.gate(promotion, "ChangeControl"), await fake.running("production")) == (PAUSES[kind], {})

    person, line = ENDS[kind]
    if kind == "condition":
        line += f" --generation 1 --plan {(await fake.status('ChangeRequest', 'new'))['planDigest']}"
    assert (await first_step(fake, promotion))["command"] == f"lockflight -n payments {line}"
    await say(fake, person, line)
    assert await fake.phase(promotion) == "Succeeded"
    events = (each.spec.facts["adverseEvent"] for each in fake.records(AuditAction.ADVERSE_EVENT))
    assert [each.get("liftedBy") for each in events] == [None, person]


@pytest.mark.parametrize("kind", PAUSES)
async def test_a_config_release_goes_on_once_the_pause_is_ended_in_the_change_of_its_base(fake, kind):
    await paused_after_integration(fake, kind)
    promotion = await next_change(fake, release=await config_of(fake))
    assert await fake.gate(promotion, "ChangeControl") == PAUSES[kind]
    person, line = ENDS[kind]
    await say(fake, person, line.replace("new", "old"))
    assert await fake.phase(promotion) == "Succeeded"


async def test_the_config_release_of_what_has_gone_live_inherits_no_pause(fake):
    await fake.environment("production", PRODUCTION)
    await next_change(fake, "first", await fake.release("1.0.0"))
    await fake.advance(days=3)
    await pause(fake, "hold")
    assert await fake.phase(await next_change(fake, "values", await config_of(fake), "HelmRollback")) == "Succeeded"


@pytest.mark.parametrize("kind", PAUSES)
async def test_a_later_build_inherits_no_pause(fake, kind):
    await paused(fake, kind)
    assert await fake.phase(await next_change(fake, release=await fake.release("1.1.0"))) == "Succeeded"


@pytest.mark.parametrize(
    ("kind", "line"),
    [
        ("hold", "change hold chg-2 --reason Unsafe"),
        ("condition", "approve chg-2 --condition 'Only after the backup' --yes"),
        ("deferral", "cab defer chg-2 --reason 'Who is on call?' --yes"),
    ],
)
async def test_a_late_fix_inherits_the_pause_of_its_candidate(tmp_path, kind, line):
    company = await live(tmp_path)
    await candidate_approved(company)
    await company.run("sam" if kind == "hold" else "alice", line)
    late = await replacement(company)
    await company.sign_off(f"{late}-system-test", "quinn", "qa")
    await company.run("cora", f"approve {late}-production --role cab --yes")
    await company.accept(late, "business")
    await company.until("2027-02-23")
    assert await company.running("production") == {"app": "1.0.0"}
    assert await company.gate(f"{late}-production", "ChangeControl") == PAUSES[kind]
    # Of these pauses, only a condition is for the CAB to end.
    assert (f"{late}-production:" in await company.run("cora", "cab agenda")) is (kind == "condition")

    await company.run(ENDS[kind][0], ENDS[kind][1].replace("new", f"{late}-production").replace("ANSWER", "Olga"))
    assert await company.running("production") == {"app": "1.1.1"}


async def test_the_rejection_of_a_twin_voids_the_approvals_until_people_have_seen_it(fake):
    await fake.environment("production", PRODUCTION)
    for name in ("old", "new"):
        await fake.change(name, RELEASE if name == "new" else await fake.release("1.0.0"))
    await fake.settle()
    await fake.approve("new")
    await fake.settle()
    await reject(fake)
    promotion = await fake.promote(RELEASE, "production", changeRequestRef={"name": "new"})
    await fake.settle()
    assert await fake.gate(promotion, "ChangeControl") == "ApprovalsMissing"

    assert "Rejected by carl: No" in await say(fake, "alice", "approve new")
    assert await fake.phase(promotion) == "Succeeded"


async def test_a_bulk_change_waits_in_the_stack_whose_own_change_is_on_hold(fake):
    for name in ("cards", "loans"):
        bulk.stack(fake, name)
        bulk.promote(fake, name)
    bulk.raised(fake, "cards", "loans")
    raw = fake.cluster.raw("ChangeRequest", "lockflight-system", "cve")
    spec = {key: value for key, value in raw["spec"].items() if key != "releases"}
    release = next(each["name"] for each in raw["spec"]["releases"] if each["stack"] == "loans")
    metadata = {"name": "own", "namespace": "loans", "annotations": raw["metadata"]["annotations"]}
    stops = {"hold": {"reason": "Unsafe"}, "cancel": {"reason": "In bulk"}}
    fake.cluster.put({**raw, "metadata": metadata, "spec": {**spec, "releaseRef": {"name": release}, **stops}})
    await fake.settle()
    await bulk.approve(fake, "alice")
    await fake.advance(minutes=1)
    assert (bulk.phase(fake, "cards"), bulk.gate(fake, "loans")[0]) == ("Succeeded", "OtherChangeHeld")

    await say(fake, "lena", "-n lockflight-system change unhold cve")
    await fake.advance(minutes=1)
    assert bulk.phase(fake, "loans") == "Succeeded"


async def test_a_deferral_stops_an_approved_change_until_it_is_answered(tmp_path):
    company = await live(tmp_path)
    await candidate_approved(company)
    await company.until("2027-02-18", 15)
    await company.run("dora", "cab defer chg-2 --reason 'Who is on call?' --yes")
    minutes = await company.run("dora", "cab minutes --meeting 2027-02-18")
    assert "approved, but waits for an answer" in " ".join(minutes.split())
    await company.until("2027-02-23")
    assert await company.running("production") == {"app": "1.0.0"}
    assert "change answer chg-2 --comment ANSWER" in await company.run("lena", "why payments-1.1.0-production")

    await company.run("lena", "change answer chg-2 --comment 'Olga is.'")
    assert await company.running("production") == {"app": "1.1.0"}


async def test_whoever_is_not_content_with_the_answer_defers_again(fake):
    await paused(fake, "deferral")
    await say(fake, "bob", "cab defer old --reason Again", exit_code=1)
    await say(fake, "lena", "change answer old --comment Nobody")
    await say(fake, "bob", "cab defer old --reason Somebody?")
    promotion = await fake.promote(RELEASE, "production")
    await fake.approve("old")
    await fake.settle()
    assert await fake.gate(promotion, "ChangeControl") == "ChangeDeferred"

    await fake.approve("old", "dan", onBehalfOf="bob")
    await fake.settle()
    assert await fake.gate(promotion, "ChangeControl") == "ChangeDeferred"

    assert "this takes back your deferral: Somebody?" in await say(fake, "bob", "approve old")
    assert await fake.phase(promotion) == "Succeeded"


async def test_a_held_twin_stops_the_train(tmp_path):
    company = await live(tmp_path)
    await candidate_approved(company)
    await company.ask("chg-3", "payments-1.1.0", "HelmRollback")
    assert "still goes ahead" not in await company.run("carl", "change hold chg-3 --reason Unsafe")
    await company.until("2027-02-23")
    assert await company.running("production") == {"app": "1.0.0"}

    await company.run("carl", "change unhold chg-3")
    assert await company.running("production") == {"app": "1.1.0"}


async def test_nobody_withdraws_for_another_person_without_a_delegation(tmp_path):
    company = await live(tmp_path)
    await candidate_approved(company)
    refusal = await company.run("dan", "withdraw chg-2 --role cab --on-behalf-of carl --yes", exit_code=1)
    assert "you have no delegation from carl for cab now, so you cannot withdraw" in refusal

    await company.approve("chg-2", "dan", decision="Withdrawn", onBehalfOf="carl")
    await company.settle()
    assert (await company.status("ChangeRequest", "chg-2"))["approvalsSummary"] == "2/2 cab"
    (record,) = company.records(AuditAction.WITHDRAWN)
    assert (record.spec.by, record.spec.facts["noDelegationFrom"]) == ("dan", "carl")
    assert "onBehalfOf" not in record.spec.facts
    for line in ("diff chg-2", f"cab minutes --meeting {company.clock.now():%Y-%m-%d}"):
        shown = " ".join((await company.run("alice", line)).split())
        assert "for carl" not in shown
        assert "for lack of a delegation" in shown


async def test_a_deputys_withdrawal_stands_when_the_delegation_is_deleted(tmp_path):
    company = await live(tmp_path)
    await candidate_approved(company)
    await company.run("carl", "delegate to dan --role cab --reason Vacation --end 2w --name away")
    await company.run("dan", "withdraw chg-2 --role cab --on-behalf-of carl --yes")
    company.cluster.delete("Delegation", "payments", "away")
    await company.settle()
    assert (await company.status("ChangeRequest", "chg-2"))["approvalsSummary"] == "1/2 cab"


@pytest.mark.parametrize("is_edited_unseen", [False, True])
async def test_the_end_of_a_hold_names_only_a_person_whose_edit_is_known_to_have_ended_it(fake, is_edited_unseen):
    async def edit(person, **fields):
        raw = await fake.raw("ChangeRequest", "old")
        meta, spec = raw["metadata"], {key: value for key, value in (raw["spec"] | fields).items() if value is not None}
        stamps = {EDITORS_ANNOTATION: "lena", LAST_EDIT_ANNOTATION: f"{meta['uid']}/{meta['generation'] + 1} {person}"}
        await fake.write({**raw, "metadata": meta | {"annotations": meta["annotations"] | stamps}, "spec": spec})

    await paused(fake, "hold")
    await edit("jo", title="Edited while on hold")
    await fake.settle()
    await edit("lena", hold=None)
    if is_edited_unseen:
        await edit("jo", title="Edited afterward")
    await fake.restart()

    events = (each.spec.facts["adverseEvent"] for each in fake.records(AuditAction.ADVERSE_EVENT))
    assert [each.get("liftedBy") for each in events if each["lifted"]] == [None if is_edited_unseen else "lena"]
