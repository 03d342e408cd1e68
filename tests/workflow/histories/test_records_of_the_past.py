"""What minutes and records say about a decision is true, and stays so whatever happens afterward."""

import re
from hashlib import sha256

from lockflight.policy.targets.access.selftest import tampering_entry
from tests.workflow.company import live
from tests.workflow.fixes import NEW

CHANGE = "payments-1.1.0-production"


async def approved(company, version="1.1.0"):
    release = await company.build("payments", version)
    await company.run("jo", f"{NEW} {release}")
    for person in ("carl", "cora"):
        await company.run(person, f"approve {release}-production --role cab")
    await company.run("quinn", f"sign-off {release}-system-test --role qa")


async def in_uat(folder):
    """February 16. Release 1.1.0 is approved, and lacks only the sign-off of the business."""
    company = await live(folder)
    await company.advance(minutes=5)
    company.approved_on = company.clock.now().date()
    await approved(company)
    await company.until("2027-02-16")
    return company


def rows(document, text):
    return [line for line in document.splitlines() if text in line]


async def test_minutes_and_record_name_what_was_covered_then_after_another_release_has_overtaken_it(tmp_path):
    company = await in_uat(tmp_path)
    minutes = f"cab minutes --meeting {company.approved_on}"
    before = rows(await company.run("carl", minutes), "(since ")
    await company.run("bea", "sign-off payments-1.1.0-uat --role business")
    await company.run("sam", "hold payments-1.1.0 --reason 'Suspected leak'")
    await company.until("2027-03-01")
    await approved(company, "1.2.0")
    await company.until("2027-03-16")
    await company.run("bea", "sign-off payments-1.2.0-uat --role business")
    await company.until("2027-03-24")

    assert await company.running("production") == {"app": "1.2.0"}
    assert "1.1.0 (since 1.0.0)" in before[0]
    assert rows(await company.run("carl", minutes), "(since ") == before
    await company.run("jo", f"change cancel {CHANGE} --reason Overtaken")
    assert "since 1.2.0" not in await company.run("carl", f"report change {CHANGE}")


async def test_the_record_says_who_held_the_release_and_who_ended_that(tmp_path):
    company = await in_uat(tmp_path)
    await company.run("bea", "sign-off payments-1.1.0-uat --role business")
    await company.run("sam", "hold payments-1.1.0 --reason 'Suspected leak'")
    await company.until("2027-02-23")
    await company.run("lena", "unhold payments-1.1.0")

    record = await company.run("carl", f"report change {CHANGE}")

    assert await company.running("production") == {"app": "1.1.0"}
    assert re.search(r"2027-02-16.*Release put on hold.*sam.*Suspected leak", record)
    assert re.search(r"2027-02-23.*Hold of the release ended.*lena", record)
    assert re.search(r"Resumed.*lena", record)


async def test_an_approval_that_its_author_turns_into_a_rejection_is_not_counted(tmp_path):
    company = await in_uat(tmp_path)
    await company.run("carl", f"reject {CHANGE} --role cab --reason 'No capacity plan'")

    for command in (f"report change {CHANGE}", "cab minutes --meeting 2027-02-16"):
        assert set(re.findall(r"\d/2 cab", await company.run("carl", command))) == {"1/2 cab"}


async def test_a_rejection_in_a_test_is_not_called_a_changed_plan(tmp_path):
    company = await in_uat(tmp_path)
    await company.run("bea", "sign-off payments-1.1.0-uat --role business --reject --comment Rounding")

    record = await company.run("carl", f"report change {CHANGE}")

    assert "Plan changed" not in record
    assert "a rejection was reported for its release after the approval of carl, cora" in record


async def test_an_approval_that_no_longer_counts_is_marked_where_it_stands(tmp_path):
    company = await in_uat(tmp_path)
    await company.run("jo", f"change edit {CHANGE} --assessment 'It changes data'")
    await company.run("carl", f"approve {CHANGE} --role cab")

    first, second, again = rows(await company.run("carl", f"diff {CHANGE}"), "cab: Approved by")

    assert "carl (void because the change was edited by jo)" in first
    assert "cora (does not count" in second
    assert again.endswith("carl")


async def test_minutes_say_when_a_change_went_live_and_defer_nothing_at_a_future_meeting(tmp_path):
    company = await in_uat(tmp_path)
    await company.run("bea", "sign-off payments-1.1.0-uat --role business")
    await company.until("2027-02-23")
    await company.run("jo", f"{NEW} {await company.build('payments', '1.2.0')}")

    assert rows(await company.run("carl", f"cab minutes --meeting {company.approved_on}"), "2027-02-23")
    assert "There are no deferred items" in await company.run("carl", "cab minutes --meeting 2027-03-18")


def as_before_the_upgrade(company, **fields):
    """Version 0.5.0 kept none of this, and does not write a change again that has ended."""
    raw = company.cluster.raw("ChangeRequest", "payments", CHANGE)
    status = raw["status"]
    status["history"].pop("formerCovers", None)
    status.pop("voidApprovals", None)
    for each in status["observed"]:
        del each["required"]
    company.cluster.put({**raw, "status": {**status, **fields}})


async def test_a_change_that_was_rejected_before_the_upgrade_has_the_right_count(tmp_path):
    company = await in_uat(tmp_path)
    await company.run("carl", f"reject {CHANGE} --role cab --reason 'No capacity plan'")
    as_before_the_upgrade(company, approvalsSummary="2/2 cab")

    for command in (f"report change {CHANGE}", "cab minutes --meeting 2027-02-16", "report release payments-1.1.0"):
        assert set(re.findall(r"\d/2 cab", await company.run("carl", command))) == {"1/2 cab"}
    order = re.findall(r"CET +(Refused|ReleaseRejected) ", await company.run("carl", f"audit show {CHANGE}"))
    assert order == ["Refused", "ReleaseRejected"]


async def test_what_a_change_covered_that_was_overtaken_before_the_upgrade_comes_from_the_audit_trail(tmp_path):
    company = await in_uat(tmp_path)
    await company.run("sam", "hold payments-1.1.0 --reason 'Suspected leak'")
    await company.until("2027-03-01")
    await approved(company, "1.2.0")
    await company.until("2027-03-16")
    await company.run("bea", "sign-off payments-1.2.0-uat --role business")
    await company.until("2027-03-24")
    await company.run("jo", f"change cancel {CHANGE} --reason Overtaken")
    as_before_the_upgrade(company)

    for command in (f"report change {CHANGE}", f"audit show {CHANGE}"):
        assert set(re.findall(r"1\.1\.0 \(since (\S+)\)", await company.run("carl", command))) == {"1.0.0"}
    assert "since 1.2.0" not in await company.run("carl", f"cab minutes --meeting {company.approved_on}")


async def test_the_overview_says_what_an_edit_of_a_rule_changed_and_who_rejected_it(tmp_path):
    company = await live(tmp_path)
    await company.edit_rule("Environment", "production", soak="1h")
    await company.run("carl", "-n lockflight-system rule reject environment/production --role cab --reason 'Too short'")
    await company.edit_rule("Environment", "production", soak="12h")
    await company.edit_rule("ReleaseCalendar", "releases", criticalDates=[])

    overview = await company.run("carl", "audit overview 2027-Q1")

    assert re.search(r"petra.*Rejected by carl \(cab\) on 2027-02-01 .*: Too short.*/soak: \w+ → 1h", overview)
    assert "/soak: 24h → 12h" in overview
    assert re.search(r"/criticalDates/0 is removed.*year-end", overview)


async def test_one_failed_self_test_is_one_exception(tmp_path):
    company = await live(tmp_path)
    for names in (["guard", "authors"], ["guard"]):
        await company.advance(hours=1)
        for name in names:
            entry = tampering_entry(("ValidatingAdmissionPolicy", name), f"{name} differs", company.clock.now())
            await company.process.deps.audit.seal("lockflight-system", entry)

    listed = rows(await company.run("carl", "audit overview 2027-Q1"), " differs")

    assert [each.split(" | ")[1] for each in listed] == ["guard, authors", "guard"]


async def test_verify_pack_notices_an_edited_record_of_a_change(tmp_path):
    company, pack = await in_uat(tmp_path), tmp_path / "pack"
    await company.run("carl", f"audit export --quarter 2027-Q1 --to {pack}")
    record, manifest = pack / f"changes/payments/{CHANGE}.md", pack / "manifest.json"
    before = sha256(record.read_bytes()).hexdigest()
    record.write_text(record.read_text().replace("cora", "dora"))
    manifest.write_text(manifest.read_text().replace(before, sha256(record.read_bytes()).hexdigest()))

    said = await company.run("carl", f"audit verify-pack {pack}", exit_code=1)

    assert f"changes/payments/{CHANGE}.md: it is not what the records say" in said
