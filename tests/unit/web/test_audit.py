"""The auditor's page, its three downloads, and the commands have one scope and one wording."""

import csv
import hashlib
import html
import io
import json
import re
from collections.abc import AsyncIterator
from copy import deepcopy
from datetime import datetime, timedelta
from itertools import groupby

import pytest

from lockflight.api.auditrecord import AuditRecord
from lockflight.cli.audit.pack import read
from lockflight.cli.audit.pack import read as read_pack
from lockflight.insight.audit import packs as audit
from lockflight.insight.audit.chain_survey import ChainSurvey
from lockflight.insight.audit.population import recorded_changes
from lockflight.web import trail
from lockflight.web.pages import audit as audit_page
from lockflight.web.pages import downloads
from lockflight.web.person import Person
from lockflight.writers import markdown
from tests import trails
from tests.fakes.kube_api import KubeApi
from tests.unit.cli.fakes import FakeApi, data, run
from tests.unit.web.bank import NOW, ROOT
from tests.unit.web.conftest import BASE, Browser, Open
from tests.unit.web.quarter import deployments, payments, quarter
from tests.unit.web.test_pages import text

RECORD = r"\b[a-z]+-\d{10}\b"


@pytest.fixture
async def api() -> AsyncIterator[KubeApi]:
    found = quarter()
    async with found.serving():
        yield found


@pytest.fixture
async def ines(opened: Open, monkeypatch: pytest.MonkeyPatch) -> Browser:
    """The auditor's browser. Setting a PDF is slow, so she gets its document as Markdown."""
    monkeypatch.setattr(downloads, "_pdf", lambda _, document, *rest: markdown.write(document).encode())
    return await opened("ines")


async def downloaded(browser: Browser, page: str, name: str) -> bytes:
    (address,) = re.findall(rf'href="([^"]+)">Download {name}<', page)
    answer = await browser.get(html.unescape(address))
    assert answer.status == 200, await answer.text()
    return await answer.read()


def rows_of(sheet: bytes) -> list[dict[str, str]]:
    return list(csv.DictReader(io.StringIO(sheet.decode("utf-8-sig"))))


def listed_in(overview: str) -> list[str]:
    return re.findall(RECORD, overview.partition("## All changes")[2].partition("\n## ")[0])


@pytest.mark.parametrize(
    ("query", "count", "verdict"),
    [
        ("", 5, "Verified up to Tue 1 Dec, 12:30 UTC"),
        ("?tier=all", 7, "Verified up to Tue 1 Dec, 12:30 UTC"),
        ("?tier=Integration", 2, "Verified up to Tue 1 Dec, 12:30 UTC"),
        ("?stack=payments", 3, "Verified up to Tue 1 Dec, 12:30 UTC"),
        ("?quarter=2026-Q3", 1, "Verified for the whole period"),
        ("?quarter=2026-Q2", 0, "Verified for the whole period"),
        ("?from=2026-11-01&to=2026-11-01&tier=&stack=", 2, "Verified for the whole period"),
    ],
)
async def test_the_page_and_its_downloads_list_the_same_changes(ines, tmp_path, query, count, verdict) -> None:
    page = await (await ines.get(f"{BASE}/audit{query}")).text()
    shown = re.findall(rf'class="record">({RECORD})', page)[::-1]
    sheet, overview = await downloaded(ines, page, "CSV"), (await downloaded(ines, page, "PDF")).decode()
    (tmp_path / "pack").write_bytes(await downloaded(ines, page, "the pack"))
    files = read(tmp_path / "pack")
    report, scope = files[audit.REPORT].decode(), audit.scope_of(files)
    assert len(shown) == count
    assert [row["Record"] for row in rows_of(sheet)] == listed_in(overview) == listed_in(report) == shown
    assert all(
        verdict in each
        for each in (re.sub("<[^>]+>", "", page), overview, report, *(r["Completeness"] for r in rows_of(sheet)))
    )

    assert (audit.check(files), files[audit.CHANGES]) == ((), sheet)
    packed = [record for chain in audit.chains_of(files, hold=lambda record: record) for record in chain.records]
    period = map(datetime.fromisoformat, (scope["from"], scope["to"]))
    assert [each.record.metadata.name for each in recorded_changes(packed, *period, scope["tier"])] == shown


async def test_earlier_addresses_of_downloads_give_what_they_gave(ines: Browser, tmp_path) -> None:
    async def get(name: str) -> bytes:
        return await (await ines.get(f"{BASE}/audit/{name}")).read()

    assert len(rows_of(await get("changes.csv?quarter=2026-Q4"))) == 7, "all tiers"
    assert len(listed_in((await get("overview.pdf?quarter=2026-Q4")).decode())) == 5, "production"
    (tmp_path / "pack").write_bytes(await get("pack.tar.gz?stack=payments"))
    chains = audit.chains_of(read(tmp_path / "pack"), hold=lambda record: record)
    assert [(chain.stack, len(chain.records)) for chain in chains] == [(ROOT, 2), ("payments", len(payments()))]


async def test_the_sheet_says_the_type_what_became_of_it_the_freeze_and_who_ratified(ines: Browser) -> None:
    answer = await ines.get(f"{BASE}/audit/changes.csv?quarter=2026-Q4&stack=payments&tier=Production")
    again, third, back = rows_of(await answer.read())
    assert list(back)[9:] == [
        "Record", "Type", "What became of it", "During freeze", "Ratified by", "Completeness", "Ratification",
    ]  # fmt: skip
    assert again["What became of it"].startswith("Replaced by 1.2.0 on 2026-10-02 at ")
    assert re.fullmatch(r"Rolled back by jo on .* UTC in an emergency: Refunds fail", third["What became of it"])
    assert [back[name] for name in ("Type", "Approved by", "Ratified by", "During freeze", "What became of it")] == [
        "Emergency", "erin (ecab)", "alice (cab), bob (cab)", "payments/year-end", "Runs",
    ]  # fmt: skip


def test_the_summary_of_the_overview_agrees_with_its_lists() -> None:
    overview = data(run(FakeApi(*payments()), "audit", "overview", "2026-Q4", "-o", "json"))
    blocks = {section["title"]: section["blocks"][0] for section in overview["sections"]}
    summary = blocks["Summary"]["facts"]
    lists = {title.removeprefix("Exceptions: "): each["table"] for title, each in blocks.items() if ": " in title}
    del lists["Appendix: digests in full"]
    assert {title: summary[title.capitalize()] for title in lists} == {
        "emergency changes": "1",
        "rejected, and later approved": "1",
        "freeze exceptions": "1",
        "failed deployments and rollbacks": "1",
        "reviewed by an approver of the same change": "1",
    }
    assert (summary["Exceptions"], summary["Also under Emergency changes"]) == ("5", "1 rollback")
    assert lists["reviewed by an approver of the same change"][0]["Change"] == "again", "alice only ratified inc-77"
    assert lists["failed deployments and rollbacks"][0]["During freeze"] == "payments/year-end"
    rejected = lists["rejected, and later approved"][0]
    assert [rejected[name] for name in ("Change", "Rejected by", "Reason", "Approved by")] == [
        "again", "alice (cab)", "No <b>load</b> test", "bob (cab)",
    ]  # fmt: skip


def test_the_records_of_older_operators_name_the_freeze_too() -> None:
    manifests = deepcopy(payments())
    for each in manifests:
        each["spec"]["facts"].pop("authorization", None)
    changes = recorded_changes(map(AuditRecord.model_validate, manifests), NOW - timedelta(days=90), NOW)
    assert [change.freezes for change in changes if change.freezes] == [("payments/year-end",)]


def test_commands_tell_ratifiers_from_approvers() -> None:
    shown = run(FakeApi(*payments()), "audit", "show", "inc-77").stdout
    assert "Approved by: erin (ecab)\n" in shown
    assert "Ratified by: alice (cab), bob (cab)\n" in shown
    assert not re.search(r"Approved.*(alice|bob)", shown)
    period = ("--from", "2026-10-01", "--to", "2026-12-31")
    changes = data(run(FakeApi(*payments()), "audit", "population", *period, "-o", "json"))["changes"]
    assert changes[-1]["ratifiers"] == ["alice (cab)", "bob (cab)"]


async def test_the_page_calls_the_operator_lockflight_and_keeps_text_as_text(ines: Browser) -> None:
    page = await (await ines.get(f"{BASE}/audit?tier=all")).text()
    assert "Started by Lockflight" in page
    assert "serviceaccount" not in page
    assert {row["By"] for row in rows_of(await downloaded(ines, page, "CSV"))} == {"Lockflight", "jo"}
    assert "Rejected by alice (cab) in change rejected: No &lt;b&gt;load&lt;/b&gt; test" in page


@pytest.mark.parametrize(
    ("change", "verdict"),
    [
        ("rejected", "Rejected by alice (cab)"),
        ("third", "Approved by alice (cab) 1.2.0 in production: Rolled back by jo on Oct 2 at "),
        ("inc-77", "Approved by erin (ecab) Ratified by alice (cab), bob (cab)."),
    ],
)
async def test_the_page_of_a_change_begins_with_its_verdict(ines: Browser, change: str, verdict: str) -> None:
    assert f"Who approved {change} {verdict}" in await text(ines, f"/audit/changes/payments/{change}")


@pytest.mark.parametrize(("page", "words"), [("2", "3 to 4 of 5"), ("99", "5 to 5 of 5"), ("-²", "1 to 2 of 5")])
async def test_a_long_list_has_pages(ines: Browser, monkeypatch, page: str, words: str) -> None:
    monkeypatch.setattr(audit_page, "PAGE_SIZE", 2)
    assert words in await text(ines, f"/audit?list=unknown&page={page}")


@pytest.mark.parametrize("fresh", ["again=yes", "tier=all"])
async def test_the_kept_report_of_a_long_trail_says_when_it_was_checked(api, ines, monkeypatch, fresh: str) -> None:
    monkeypatch.setattr(trail, "_LONG_TRAIL", 1)
    said = f"as they were read and checked at {NOW:%H:%M} UTC"
    first = await text(ines, "/audit")
    api.delete("AuditRecord", ROOT, "ledger-0000000002")

    kept, again = await text(ines, "/audit?page=2"), await text(ines, f"/audit?{fresh}")

    assert [(said in page, "Verified up to" in page) for page in (first, kept, again)] == [
        (False, True), (True, True), (False, False),
    ]  # fmt: skip


@pytest.mark.parametrize(("long", "minutes"), [(1000, 5), (1, 0)], ids=["short trail", "expired"])
async def test_any_other_visit_checks_the_records_again(api, ines, monkeypatch, long: int, minutes: int) -> None:
    monkeypatch.setattr(trail, "_LONG_TRAIL", long)
    monkeypatch.setattr(trail, "_KEPT_FOR", timedelta(minutes=minutes))
    assert "Verified up to" in await text(ines, "/audit")
    api.delete("AuditRecord", ROOT, "ledger-0000000002")

    assert "Not verified" in await text(ines, "/audit")


async def test_nobody_gets_the_kept_report_of_another_person(ines: Browser, monkeypatch) -> None:
    monkeypatch.setattr(trail, "_LONG_TRAIL", 1)
    await text(ines, "/audit")
    monkeypatch.setattr(Person, "name", property(lambda _: "ivan"), raising=False)

    assert "Check again now" not in await text(ines, "/audit")


def test_a_stack_is_compared_as_soon_as_all_of_its_records_are_read(monkeypatch) -> None:
    """The records of ledger-0000000002 come between those of ledger."""
    stacks = ("ledger", "ledger-0000000002", "shop")
    server, steps, add = FakeApi(*(each for stack in stacks for each in deployments(stack, 2))), [], ChainSurvey.add
    monkeypatch.setattr(ChainSurvey, "add", lambda self, record: (steps.append(self.stack), add(self, record)))
    monkeypatch.setattr(server, "bound_namespaces", lambda stack: steps.append(f"compare {stack}") or ())

    run(server, "audit", "population", "--from", "2026-10-01", "--to", "2026-12-31")

    assert [step for step, _ in groupby(steps)] == [
        "ledger", stacks[1], "ledger", "compare ledger", f"compare {stacks[1]}", "shop", "compare shop",
    ]  # fmt: skip


async def test_a_missing_comparison_is_said_alike_everywhere(api: KubeApi, ines: Browser) -> None:
    api.delete("AuditRecord", ROOT, "ledger-0000000005")
    page = await (await ines.get(f"{BASE}/audit")).text()
    said = "No fault was found, but the list is NOT shown to be complete"
    assert said in page
    assert said in (await downloaded(ines, page, "PDF")).decode()
    assert {row["Completeness"] for row in rows_of(await downloaded(ines, page, "CSV"))} == {"Not verified"}


def test_the_pack_of_a_quarter_has_one_link_on_each_side_and_all_records_of_its_changes(tmp_path) -> None:
    server, pack = FakeApi(*payments()), tmp_path / "pack"
    assert run(server, "audit", "export", "--quarter", "2026-Q3", "--to", str(pack)).exit_code == 0
    times = [json.loads(line)["spec"]["at"] for line in (pack / "records/payments.jsonl").read_text().splitlines()]
    assert [at < "2026-10" for at in times[-2:]] == [True, False]
    verified = run(FakeApi(), "audit", "verify-pack", str(pack))
    assert (verified.exit_code, "2026-07-01T00:00:00Z" in verified.stdout) == (0, True)
    assert "--key" not in (pack / "report.md").read_text() + verified.output


Q3, Q4 = ("--quarter", "2026-Q3"), ("--quarter", "2026-Q4")
EMERGENCY = r'.*"inc-77".*\n'


@pytest.mark.parametrize(
    ("period", "name", "edit", "is_older", "code", "said"),
    [
        (Q4, "changes.csv", ("", ""), False, 0, "the pack is consistent"),
        (Q3, "changes.csv", ("", ""), False, 0, "Not compared: changes.csv: column What became of it in 1 row"),
        (Q4, "changes.csv", (EMERGENCY, ""), False, 1, "Gap: changes.csv: the change of record payments-"),
        (Q4, "changes.csv", ("erin", "eve"), False, 1, "Edited: changes.csv: column Approved by of row payments-"),
        (Q4, "report.md", (r"\|.*Customers get no.*\n", ""), False, 1, "Edited: report.md, Exceptions: freeze"),
        ((), "report.md", ("erin", "eve"), False, 1, "Edited: report.md, payments: column approvers"),
        (Q4, "changes.csv", (EMERGENCY, ""), True, 1, "Gap: changes.csv"),
        (Q4, "changes.csv", ("erin", "eve"), True, 0, "Not compared: the cells of the pack's tables"),
    ],
)
def test_the_tables_of_a_pack_are_computed_again(tmp_path, period, name, edit, is_older, code, said) -> None:
    pack = tmp_path / "pack"
    assert run(FakeApi(*payments()), "audit", "export", *period, "--to", str(pack)).exit_code == 0
    edited = re.sub(*edit, (pack / name).read_text()).encode()
    manifest = json.loads((pack / "manifest.json").read_text())
    next(each for each in manifest["files"] if each["name"] == name)["sha256"] = hashlib.sha256(edited).hexdigest()
    if is_older:
        del manifest["tables"]
    (pack / name).write_bytes(edited)
    (pack / "manifest.json").write_text(json.dumps(manifest))

    verified = run(FakeApi(), "audit", "verify-pack", str(pack))

    assert (verified.exit_code, said in verified.output) == (code, True), verified.output


@pytest.mark.parametrize(("kept", "said"), [(slice(None), ""), (slice(-2), "end at"), (slice(2, None), "begin at")])
def test_a_pack_says_where_its_records_do_not_reach_beyond_its_period(tmp_path, kept: slice, said: str) -> None:
    whole, cut = tmp_path / "whole", tmp_path / "cut"
    assert run(FakeApi(*payments()), "audit", "export", "--quarter", "2026-Q3", "--to", str(whole)).exit_code == 0
    files = read_pack(whole)
    records = {
        chain.stack: chain.records[kept]
        for chain in audit.chains_of(files, hold=lambda record: record)
        if chain.stack == "payments"
    }
    trails.write_pack(cut, trails.pack(records, {}, "", NOW, audit.scope_of(files)))
    ends = data(run(FakeApi(), "audit", "verify-pack", str(cut), "-o", "json"))["openEnds"]
    assert [said in text for text in ends] == ([True] if said else [])


@pytest.mark.parametrize(
    "wrong", [("--tier", "UAT"), ("--from", "2026-10-01"), ("--quarter", "2026-Q4", "--until", "2026-10-01")]
)
def test_a_pack_needs_one_whole_period_or_none(tmp_path, wrong: tuple[str, ...]) -> None:
    assert run(FakeApi(), "audit", "export", *wrong, "--to", str(tmp_path / "pack")).exit_code == 2


def test_the_overview_says_where_a_rollback_went_and_how_often_an_emergency_was_used() -> None:
    manifests = deepcopy(payments())
    *_, deployment, rollback = (each["spec"]["facts"] for each in manifests if each["spec"]["action"] == "Applied")
    deployment |= {key: rollback[key] for key in ("change", "changeName")}
    overview = run(FakeApi(*manifests), "audit", "overview", "2026-Q4", "--format", "md").stdout
    assert "| Emergency changes | 2 uses of 1 change: 1 deployment, 1 rollback |" in overview
    what = f"back from {deployment['version']} to version {rollback['version']}"
    assert f"| {what} |" in overview
    records = map(AuditRecord.model_validate, manifests)
    *_, last = recorded_changes(records, NOW - timedelta(days=365), NOW + timedelta(days=365))
    assert (last.row()["what"], last.row()["version"]) == (what, rollback["version"])
    sheet = run(FakeApi(*manifests), "audit", "population", "--from", "2026-10-01", "--to", "2026-12-31", "-o", "csv")
    assert list(csv.reader(io.StringIO(sheet.stdout)))[-1][4] == what


def test_a_rollback_names_no_version_before_it_that_may_never_have_run() -> None:
    records = [AuditRecord.model_validate(each) for each in payments()]
    *_, deployment, rollback = (each for each in records if each.spec.action == "Applied")
    without_its_end = [
        each for each in records if each in (deployment, rollback) or each.spec.sequence > rollback.spec.sequence
    ]
    *_, last = recorded_changes(without_its_end, NOW - timedelta(days=365), NOW + timedelta(days=365))
    assert last.what == f"back to version {rollback.spec.facts['version']}"


def test_an_emergency_is_listed_with_the_outcome_with_which_it_was_closed() -> None:
    manifests = deepcopy(payments())
    by_action = {
        each["spec"]["action"]: each["spec"] for each in manifests if each["spec"]["subject"]["name"] == "inc-77"
    }
    review, end = by_action["Reviewed"], by_action["Finished"]
    review["facts"]["outcome"], end["facts"]["outcome"] = "Successful", "BackedOut"
    overview = run(FakeApi(*manifests), "audit", "overview", "2026-Q4", "--format", "md").stdout
    assert f"BackedOut, although {review['by']} reviewed it as Successful" in overview


async def test_the_page_of_a_change_has_its_request_although_the_object_is_gone(ines: Browser) -> None:
    _, _, recorded = (await text(ines, "/audit/changes/payments/third")).partition("The change on record")
    assert all(each in recorded for each in ("Reason", "Assessment", "Rollback", "Plan for production")), recorded


async def test_a_misspelled_stack_is_not_taken_for_all(ines: Browser) -> None:
    answer = await ines.get(f"{BASE}/audit?stack=paymnets")
    assert (answer.status, "There is no stack paymnets. There are:" in await answer.text()) == (404, True)


async def test_the_record_of_a_change_links_to_its_pdf(ines: Browser) -> None:
    address = re.findall(r'href="([^"]+/audit/changes/[^"]+)"', await (await ines.get(f"{BASE}/audit")).text())[0]
    assert f'href="{address.replace("/audit", "")}/record.pdf"' in await (await ines.get(address)).text()


async def test_after_a_missing_start_the_page_of_a_change_does_not_know_what_runs(api: KubeApi, ines: Browser) -> None:
    starts = (each for each in payments() if each["spec"]["action"] == "Applied")
    lost = next(each for each in starts if each["spec"]["subject"]["name"] == "payments-1.2.0-production")
    api.delete("AuditRecord", ROOT, lost["metadata"]["name"])

    assert "Not known to run" in await text(ines, "/audit/changes/payments/again")
