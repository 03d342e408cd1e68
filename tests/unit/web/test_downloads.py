"""The files for auditors and the CAB."""

import asyncio
import csv
import io
import threading

import pytest
from aiohttp import web
from pypdf import PdfReader

from lockflight.cli.audit.pack import read
from lockflight.insight.audit import packs as audit
from lockflight.web.pages import downloads
from lockflight.web.workers import Worker
from tests.fakes.kube_api import KubeApi
from tests.unit.web.bank import ROOT
from tests.unit.web.conftest import BASE, Open


async def test_a_quarter_as_csv_has_no_formula_and_says_if_it_may_be_incomplete(api: KubeApi, opened: Open) -> None:
    api.get("AuditRecord", ROOT, "payments-0000000003")["spec"]["facts"]["application"] = "=cmd|'/c calc'!A1"
    answer = await (await opened("vera")).get(f"{BASE}/audit/changes.csv?quarter=2026-Q4")
    assert answer.content_disposition.filename == "changes-2026-Q4-not-shown-complete.csv"
    (row,) = csv.DictReader(io.StringIO((await answer.read()).decode("utf-8-sig")))
    assert (row["Application"], row["Change"], row["Approved by"]) == ("'=cmd|'/c calc'!A1", "chg-1031", "alice (cab)")


async def test_the_chain_of_custody_says_in_the_file_that_nothing_was_checked(opened: Open) -> None:
    vera = await opened("vera")
    assert f"{BASE}/audit/custody.csv?" in await (await vera.get(f"{BASE}/audit")).text()
    answer = await vera.get(f"{BASE}/audit/custody.csv?quarter=2026-Q4")
    assert answer.content_disposition.filename.startswith("custody-2026-Q4")
    *exceptions, row = csv.DictReader(io.StringIO((await answer.read()).decode("utf-8-sig")))
    assert [each["Exception"] for each in exceptions] == ["NotChecked", "NotChecked"]
    assert (row["Approved by"], row["Review"], "nothing was checked" in row["Completeness"]) == (
        "alice (cab)",
        "",
        True,
    )


async def test_the_audit_page_offers_the_process_as_files(opened: Open) -> None:
    vera = await opened("vera")
    page = await (await vera.get(f"{BASE}/audit")).text()
    for form in ("html", "md"):
        assert f"{BASE}/audit/process.{form}?" in page
        answer = await vera.get(f"{BASE}/audit/process.{form}?stack=payments")
        assert (answer.content_disposition.type, answer.content_disposition.filename[-3:]) == (
            "attachment",
            f".{form}"[-3:],
        )
        assert "releases of the stack payments reach production" in await answer.text()
        assert "had no right to read who holds which role" in await answer.text()
    assert (await vera.get(f"{BASE}/audit/process.exe")).status == 404


async def test_the_pack_can_be_verified(opened: Open, tmp_path) -> None:
    (tmp_path / "pack").write_bytes(await (await (await opened("vera")).get(f"{BASE}/audit/pack.tar.gz")).read())
    files = read(tmp_path / "pack")
    assert not audit.check(files)
    assert [(chain.stack, len(chain.records)) for chain in audit.chains_of(files, hold=lambda record: record)] == [
        ("payments", 5)
    ]


@pytest.mark.parametrize(
    ("path", "words"),
    [
        ("/audit/overview.pdf?quarter=2026-Q4", "2026-Q4"),
        ("/cab/minutes.pdf?day=2026-12-01", "Secretary"),
        ("/audit/process.pdf", "Chair of the change"),
        ("/changes/payments/chg-1042/record.pdf", "Refund limits for customers"),
    ],
)
async def test_a_pdf_names_who_has_prepared_it(opened: Open, path: str, words: str) -> None:
    answer = await (await opened("vera")).get(BASE + path)
    text = " ".join(page.extract_text() for page in PdfReader(io.BytesIO(await answer.read())).pages)
    assert words in text
    assert "vera@bank.example" in text


@pytest.mark.parametrize(
    ("who", "path", "status", "words"),
    [
        ("jo", "/audit/changes.csv", 403, "cannot read auditrecords"),
        ("jo", "/audit/custody.csv", 403, "cannot read auditrecords"),
        ("jo", "/audit/overview.pdf", 403, "cannot read auditrecords"),
        ("jo", "/audit/pack.tar.gz", 403, "cannot read auditrecords"),
        ("vera", "/audit/changes.csv?quarter=2026-Q5", 400, "is not a quarter"),
        ("vera", "/audit/changes.csv?from=2026-12-01", 400, "is not a date"),
        ("vera", "/audit/overview.pdf?tier=prod", 400, "is not a tier"),
        ("vera", "/audit/overview.pdf?quarter=2026-Q4", 413, "Choose a shorter period"),
        ("vera", "/changes/payments/none/record.pdf", 404, "not found"),
    ],
)
async def test_what_cannot_be_downloaded_says_why(opened: Open, monkeypatch, who, path, status, words) -> None:
    monkeypatch.setattr(downloads, "MAX_PDF_ROWS", 0)
    answer = await (await opened(who)).get(BASE + path)
    assert (answer.status, words in await answer.text()) == (status, True)


async def test_pages_and_forms_answer_while_a_file_is_made(opened: Open, monkeypatch) -> None:
    began, may_end = threading.Event(), threading.Event()
    monkeypatch.setattr(downloads, "_tar_file", lambda _: began.set() or (may_end.wait(60) and b"pack"))
    browser = await opened("vera")
    download = asyncio.ensure_future(browser.get(f"{BASE}/audit/pack.tar.gz"))
    assert await asyncio.to_thread(began.wait, 60)
    for path in ("/", "/audit", "/hold/payments/payments-2.4.1"):
        assert (await browser.get(BASE + path)).status == 200
    assert not download.done()
    may_end.set()
    assert await (await download).read() == b"pack"


async def test_work_beyond_the_queue_is_refused_at_once() -> None:
    worker, may_end = Worker("downloads", threads=1, max_waiting=1), threading.Event()
    accepted = [asyncio.ensure_future(worker(lambda: may_end.wait(60))) for _ in range(2)]
    with pytest.raises(web.HTTPServiceUnavailable):
        await asyncio.ensure_future(worker(lambda: True))
    may_end.set()
    assert await asyncio.gather(*accepted) == [True, True]
    assert await worker(lambda: True)
