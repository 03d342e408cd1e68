"""Governance documents: the same facts in every format, and text from others is never markup or code."""

from collections.abc import Sequence
from datetime import UTC, datetime
from io import BytesIO
from pathlib import Path
from typing import Any

import pytest
from pypdf import PdfReader

from lockflight.api.auditrecord import AuditAction, AuditSubject, record_name
from lockflight.api.kinds import Kind
from lockflight.operations.common.errors import CliError
from lockflight.operations.common.manifests import Manifest
from lockflight.policy.audit.chain import AuditEntry, genesis, head_of, next_record
from tests.unit.cli.fakes import DIGEST, OTHER, STACK, FakeApi, change, data, environment, obj, promotion, release, run
from tests.unit.cli.reading import html_cells, html_tags, markdown_cells, pdf_text, squeezed

EVIL = "<script>alert('x')</script> | `a` *b* [c](javascript:d) & \\ <!-- -->"
HOSTILE = "Refund\u202elimits\x1b[31m\nnext # line"
IMAGE = "registry.example/payments/api@sha256:" + "c" * 64


def _history() -> FakeApi:
    """A release that is in production, after a failure, under an approved change."""
    stamps = {"lockflight.dev/creator": "jo@example.com"}
    said = {"role": "cab", "by": "alice", "groups": ["cab"], "generation": 3, "planDigest": OTHER}
    plan = {
        "digest": DIGEST,
        "namespace": "payments-production",
        "components": [
            {"name": "app", "chartDigest": DIGEST, "valuesDigest": DIGEST, "manifestDigest": OTHER, "images": [IMAGE]}
        ],
    }
    ran = {
        "execution": {"holder": "lf-0", "fencing": 1, "startedAt": "2026-11-23T20:00:00Z"},
        "plan": plan,
        "change": "chg-1042",
        "verifiedAt": "2026-11-23T20:04:00Z",
        "finishedAt": "2026-11-23T21:00:00Z",
        "verification": [
            {"name": "smoke", "state": "Passed", "finishedAt": "2026-11-23T20:03:00Z", "message": "3 tests"}
        ],
        "signOffs": [{"role": "business", "decision": "Approved", "by": "bea", "comment": EVIL, "planDigest": DIGEST}],
    }
    failed = obj(
        "Promotion",
        "first-try",
        {"releaseRef": {"name": "payments-2.4.0"}, "environmentRef": {"name": "production"}, "action": "Deploy"},
        {
            "phase": "RolledBack",
            "execution": {"holder": "lf-0", "fencing": 1, "startedAt": "2026-11-22T20:00:00Z"},
            "change": "chg-1042",
            "finishedAt": "2026-11-22T20:10:00Z",
            "verification": [{"name": "smoke", "state": "Failed", "message": HOSTILE}],
        },
    )
    asked = change(
        phase="Review",
        approvals=[
            {**said, "decision": "Approved", "comment": EVIL},
            {**said, "by": "bob", "decision": "Approved", "planDigest": DIGEST},
        ],
        observed=[{"index": 0, "at": "2026-11-20T09:00:00Z"}],
        usedBy=[
            {
                "environment": "production",
                "promotionUID": "uid-payments-2.4.0-production",
                "planDigest": DIGEST,
                "at": "2026-11-23T20:00:00Z",
                "finished": True,
                "approvals": [0],
            }
        ],
        risk={"effective": "High", "computed": "Medium", "declared": "High", "reasons": ["production: new image"]},
        review=[{"role": "cab", "outcome": "WithIssues", "summary": "Slow at first.", "by": "carol"}],
    )
    asked["metadata"] |= {"annotations": stamps, "generation": 3}
    asked["spec"]["title"] = EVIL
    passed = {
        "name": "production",
        "environmentUID": "uid-production",
        "digest": DIGEST,
        "deployedAt": "2026-11-23T20:02:00Z",
        "verifiedAt": "2026-11-23T20:04:00Z",
        "signedOffAt": "2026-11-23T21:00:00Z",
        "longestSoak": "15h",
    }
    word = {"type": "regression", "result": "Passed", "by": "system:serviceaccount:ci:tests", "releaseDigest": DIGEST}
    waiver = {
        "type": "integration-tests",
        "result": "NotApplicable",
        "role": "qa",
        "reason": EVIL,
        "by": "quinn",
        "releaseDigest": OTHER,
    }
    made = release(
        "2.4.0",
        {"environments": [passed], "evidence": [word, waiver]},
        requires=[{"application": "ledger", "version": ">=1.2 <2"}],
        scope=[{"id": "PAY-381", "title": EVIL}, {"id": "PAY-390", "title": HOSTILE}],
        evidence=[{"type": "unit-tests", "result": "Passed", "url": "https://ci.example/1?a=1&b=2"}],
        source={"branch": "main", "authors": ["Jo <jo@example.com>"]},
    )
    freeze = obj(
        "FreezeWindow",
        "year-end",
        {
            "reason": "Year end",
            "timeZone": "Europe/Berlin",
            "start": "2026-12-18T18:00:00",
            "end": "2027-01-05T00:00:00",
            "environments": {"tiers": ["Production"], "names": []},
        },
    )
    return FakeApi(
        environment("uat", "UAT"),
        environment("production", "Production", "2.4.0", promotesFrom=["uat"]),
        made,
        promotion("2.4.0", "production", "Succeeded", **ran),
        failed,
        asked,
        freeze,
    )


DOCUMENTS = (("change", "chg-1042"), ("release", "payments-2.4.0"), ("environment", "production"))


def _written(kind: str, name: str, form: str, *more: str) -> str:
    result = run(_history(), "report", kind, name, "--format", form, *more)
    assert result.exit_code == 0, result.output
    return result.stdout


def _expected(kind: str, name: str) -> list[str]:
    """Every text of the document, as its model has it."""
    said = data(run(_history(), "report", kind, name, "-o", "json"))
    found = [said["title"], said["subtitle"]]
    for section in said["sections"]:
        found.append(section["title"])
        for block in section["blocks"]:
            found += _texts(block)
    return found


def _texts(block: dict[str, Any]) -> list[str]:
    if "facts" in block:
        return [text for row in block["facts"].items() for text in row]
    if "table" in block:
        return [*block["table"][0], *(cell for row in block["table"] for cell in row.values())]
    return [block["text"]] if "text" in block else block["items"]


@pytest.mark.parametrize(("kind", "name"), DOCUMENTS)
def test_markdown_and_html_contain_the_text_of_the_document(kind: str, name: str) -> None:
    wanted = _expected(kind, name)
    assert len(wanted) > 60
    assert markdown_cells(_written(kind, name, "md")) == wanted
    assert html_cells(_written(kind, name, "html")) == wanted


@pytest.mark.parametrize(("kind", "name"), DOCUMENTS)
def test_the_pdf_contains_the_text_of_the_document_in_order(kind: str, name: str) -> None:
    result = run(_history(), "report", kind, name, "--format", "pdf")
    assert result.exit_code == 0, result.output
    text, place = pdf_text(result.stdout_bytes), 0
    for wanted in map(squeezed, _expected(kind, name)):
        place = text.find(wanted, place)
        assert place >= 0, wanted
        place += len(wanted)


@pytest.mark.parametrize(("kind", "name"), DOCUMENTS)
def test_untrusted_text_is_escaped_in_html(kind: str, name: str) -> None:
    page = _written(kind, name, "html")
    tags, attributes = html_tags(page)
    assert "&lt;script&gt;alert" in page
    assert tags <= {
        *("html", "head", "meta", "title", "style", "body", "h1", "h2", "p"),
        *("table", "thead", "tbody", "tr", "th", "td", "ol", "li"),
    }
    assert attributes <= {"lang", "charset", "name", "content", "http-equiv", "class", "scope"}
    assert "default-src 'none'" in page


@pytest.mark.parametrize(("kind", "name"), DOCUMENTS)
def test_untrusted_text_is_escaped_in_markdown(kind: str, name: str) -> None:
    text = _written(kind, name, "md")
    assert "<script>" not in text
    assert "](javascript" not in text
    rows = [line for line in text.splitlines() if line.startswith("|")]
    assert all(line.endswith(" |") for line in rows)


def test_versions_and_names_in_markdown_are_readable_without_a_viewer() -> None:
    text = _written("release", "payments-2.4.0", "md")
    assert "| Version | 2.4.0 |" in text
    assert "production (Production)" in text


def test_the_record_of_a_standard_change_states_the_impact_on_security_of_its_pattern() -> None:
    api = _history()
    followed = change("chg-2001")
    followed["spec"] |= {"type": "Standard", "standardChangeRef": {"name": "patch"}}
    followed["spec"].pop("impact", None)
    pattern = {
        "title": "Patch",
        "pattern": {"applications": ["payments"], "environments": ["production"], "kinds": ["Deployment"]},
        "securityImpact": "closes known vulnerabilities",
        "validUntil": "2027-06-30",
    }
    api.put(followed)
    api.put(obj("StandardChange", "patch", pattern))
    result = run(api, "report", "change", "chg-2001", "--format", "md")
    assert "closes known vulnerabilities" in result.stdout, result.output


def test_control_characters_become_blanks() -> None:
    for form in ("md", "html"):
        text = _written("release", "payments-2.4.0", form)
        assert not {"\u202e", "\x1b"} & set(text)
        assert "Refund limits" in text


def test_the_change_record_has_decisions_deployments_and_review() -> None:
    wanted = _expected("change", "chg-1042")
    for fact in (
        "Normal: CAB, risk assessment, rollback plan",
        "jo@example.com",
        "2026-11-20 09:00 UTC",
        "this version",
        "an earlier version",
        "Return to the release that ran before (HelmRollback)",
        "RolledBack",
        "Succeeded",
        "WithIssues",
        "No step is on record so far.",
    ):
        assert fact in wanted, fact


def test_the_release_note_has_scope_evidence_approvals_verification_and_deployments() -> None:
    wanted = _expected("release", "payments-2.4.0")
    sections = [
        s["title"] for s in data(run(_history(), "report", "release", "payments-2.4.0", "-o", "json"))["sections"]
    ]
    assert {"Scope", "Evidence", "Changes and approvals", "Verification and sign-offs", "Deployments"} <= set(sections)
    for fact in ("PAY-381", "https://ci.example/1?a=1&b=2", "alice", "smoke", "15h", "production (Production)"):
        assert fact in wanted, fact
    assert IMAGE[: -len("c" * 52)] in wanted, "digests are shortened"
    assert "sha256:" + "c" * 64 in wanted, "and in full in the appendix"


def test_evidence_has_its_author_and_whether_the_digest_matches() -> None:
    said = data(run(_history(), "report", "release", "payments-2.4.0", "-o", "json"))
    rows = next(s for s in said["sections"] if s["title"] == "Evidence")["blocks"][0]["table"]
    assert [(r["Evidence"], r["Source"], r["By"]) for r in rows] == [
        ("unit-tests", "by the build", "-"),
        ("regression", "attested", "system:serviceaccount:ci:tests"),
        ("integration-tests", "attested for another version", "quinn"),
    ]
    assert rows[2]["Reason"].startswith("qa: <script>")


def test_the_history_shows_the_inherited_rules_of_an_environment() -> None:
    said = data(run(_history(), "report", "environment", "production", "-o", "json"))
    rules = said["sections"][0]["blocks"][0]["facts"]
    assert (rules["Previous environments"], rules["Drift"], rules["Automatic promotion"]) == ("uat", "Detect", "no")
    assert "change control" in rules["Weaker than its tier requires"].lower().replace("changecontrol", "change control")


def test_documents_list_access() -> None:
    api = _history()
    held = {"namespace": "payments-production", "subject": "Group admins", "level": "Admin", "via": "RoleBinding x"}
    api.objects["Environment", STACK, "production"]["status"]["access"] = [{**held, "foreign": True}]
    said = data(run(api, "report", "environment", "production", "-o", "json"))
    (row,) = next(s for s in said["sections"] if s["title"] == "Who has access")["blocks"][0]["table"]
    assert (row["Who"], row["Level"], row["In the environment"]) == ("Group admins", "Admin", "not declared")
    boxed = {
        "environment": "production",
        "level": "Operate",
        "duration": "2h",
        "subjects": [{"kind": "User", "name": "ines"}],
    }
    spec = api.objects["ChangeRequest", STACK, "chg-1042"]["spec"]
    spec |= {"type": "Emergency", "access": [boxed]}
    spec["incident"] = {"id": "INC-77", "severity": "Sev1", "openedAt": "2026-11-20T08:00:00Z"}
    text = run(api, "report", "change", "chg-1042", "-o", "yaml").stdout
    assert "Operate in production for 2h: User ines" in text
    assert "INC-77, Sev1, opened 2026-11-20 08:00 UTC" in text


def test_the_history_counts_by_outcome_and_type_of_change() -> None:
    said = data(run(_history(), "report", "environment", "production", "-o", "json"))
    figures = next(s for s in said["sections"] if s["title"] == "Figures")["blocks"][0]["facts"]
    assert (figures["Deployments started"], figures["Succeeded"], figures["Failed or rolled back"]) == ("2", "1", "1")
    assert (figures["Under Normal changes"], figures["Under Emergency changes"]) == ("2", "0")


def test_the_history_is_limited_to_the_chosen_days() -> None:
    shown = _written("environment", "production", "md", "--from", "2026-11-23", "--to", "2026-11-23")
    assert "first-try" not in shown.replace("\\", "")
    assert "payments-2.4.0-production" in shown.replace("\\", "")
    result = run(_history(), "report", "environment", "production", "--from", "2026-11-24", "--to", "2026-11-23")
    assert (result.exit_code, "is not before" in result.stderr) == (2, True)


def _changes_between(api: FakeApi, start: str, end: str) -> tuple[list[str], str]:
    """The changes in the report on production, and the number of unauthorized ones found."""
    said = data(run(api, "report", "environment", "production", "--from", start, "--to", end, "-o", "json"))
    sections = {s["title"]: s["blocks"] for s in said["sections"]}
    rows = sections["Changes"][0].get("table", [])
    return [row["Change"] for row in rows], sections["Figures"][0]["facts"]["Unauthorized changes found"]


def test_the_history_lists_changes_with_events_in_the_period() -> None:
    api = _history()
    created = {"creationTimestamp": "2026-12-17T09:00:00Z"}
    exercise = change("exercise", phase="Closed")
    exercise["metadata"] |= created
    exercise["spec"]["activity"] = {"kind": "DRExercise", "description": "Fail over.", "duration": "2h"}
    exercise["spec"]["schedule"] = {"start": "2027-01-09T20:00:00Z", "end": "2027-01-09T23:00:00Z"}
    del exercise["spec"]["releaseRef"]
    row = {"object": "Deployment/api", "what": "QUEUE_LIMIT was added", "firstSeen": "2027-02-11T10:00:00Z"}
    by_hand = change("by-hand", phase="Review", findings=[row])
    by_hand["metadata"] |= created
    by_hand["spec"] |= {"type": "Emergency", "unauthorized": {"application": "payments"}}
    del by_hand["spec"]["releaseRef"]
    api.put(exercise)
    api.put(by_hand)
    assert _changes_between(api, "2027-01-01", "2027-01-31") == (["exercise"], "0")
    assert _changes_between(api, "2027-02-01", "2027-03-31") == (["by-hand"], "1")
    assert "by-hand" not in _changes_between(api, "2026-12-01", "2026-12-31")[0]


@pytest.mark.parametrize(("kind", "name"), DOCUMENTS)
def test_every_document_names_the_people_of_a_change(kind: str, name: str) -> None:
    api = _history()
    meta = api.objects["Promotion", STACK, "payments-2.4.0-production"]["metadata"]
    meta["annotations"] = {"lockflight.dev/creator": "rel@example.com"}
    text = run(api, "report", kind, name, "--format", "md").stdout.replace("\\", "")
    row = ["chg-1042", "jo@example.com", "alice (cab)", "rel@example.com", "carol (cab)"]
    if kind == "change":
        assert all(f"| {person}" in text.partition("## Request")[0] for person in row[1:])
    else:
        assert "| " + " | ".join(row) + " |" in text


def test_a_verification_that_never_ran_is_not_shown_as_running() -> None:
    api = _history()
    rows = api.objects["Promotion", STACK, "first-try"]["status"]["verification"]
    rows.append({"name": "regression", "state": "Running"})
    said = data(run(api, "report", "change", "chg-1042", "-o", "json"))
    shown = next(s for s in said["sections"] if s["title"] == "Verification")["blocks"][0]["table"]
    assert {row["Verification"]: row["Result"] for row in shown}["regression"] == "Canceled"


def test_the_format_follows_from_the_file_extension(tmp_path: Path) -> None:
    for name, start in (("a.html", "<!doctype html>"), ("a.md", "# Release payments 2.4.0"), ("a.PDF", "%PDF-")):
        result = run(_history(), "report", "release", "payments-2.4.0", "--file", str(tmp_path / name))
        assert (result.exit_code, result.stdout) == (0, "")
        assert (tmp_path / name).read_bytes().startswith(start.encode())


def test_a_document_that_cannot_be_written_is_reported(tmp_path: Path) -> None:
    result = run(_history(), "report", "release", "payments-2.4.0", "--file", str(tmp_path / "no" / "a.md"))
    assert (result.exit_code, "cannot be written" in result.stderr) == (1, True)


def test_a_missing_object_ends_with_3() -> None:
    for kind, _ in DOCUMENTS:
        assert run(_history(), "report", kind, "nothing").exit_code == 3


def test_empty_sections_say_so() -> None:
    api = FakeApi(environment("uat", "UAT"), release("1.0.0"))
    text = run(api, "report", "release", "payments-1.0.0").stdout
    for words in (
        "does not state its scope",
        "There is no change for it",
        "It was not deployed",
        "There are no decisions",
    ):
        assert words in text


def _sealed(*entries: AuditEntry) -> list[Manifest]:
    """The records of the stack's chain."""
    head, found = genesis(STACK), []
    for number, one in enumerate(entries):
        spec = next_record(STACK, head, one, datetime(2026, 11, 20, 9, number, tzinfo=UTC))
        name = record_name(STACK, spec.sequence)
        found.append(
            {
                "apiVersion": "lockflight.dev/v1alpha1",
                "kind": "AuditRecord",
                "metadata": {"name": name, "namespace": "lockflight-system"},
                "spec": spec.dump(),
            }
        )
        head = head_of(spec)
    return found


def test_the_history_includes_deployments_of_deleted_promotions() -> None:
    api = _history()
    subject = AuditSubject(kind="Promotion", namespace=STACK, name="long-ago", uid="uid-long-ago")
    common = {"environment": "production", "release": "payments-1.9.0", "changeName": "chg-1"}
    applied = {**common, "application": "payments", "version": "1.9.0", "action": "Deploy", "tier": "Production"}
    for record in _sealed(
        AuditEntry(AuditAction.APPLIED, subject, facts=applied),
        AuditEntry(AuditAction.FINISHED, subject, facts={**common, "phase": "Succeeded"}),
    ):
        api.put(record)
    said = data(run(api, "report", "environment", "production", "-o", "json"))
    table = next(s for s in said["sections"] if s["title"] == "Deployments that are only in the audit trail")
    (row,) = table["blocks"][0]["table"]
    assert (row["Promotion"], row["What"], row["Outcome"]) == ("long-ago", "version 1.9.0", "Succeeded")
    uat = data(run(api, "report", "environment", "uat", "-o", "json"))
    assert "Deployments that are only in the audit trail" not in {s["title"] for s in uat["sections"]}


def test_the_change_record_lists_audit_records_with_hashes() -> None:
    api = _history()
    subject = AuditSubject(kind="ChangeRequest", namespace=STACK, name="chg-1042", uid="uid-chg-1042")
    (record,) = _sealed(AuditEntry(AuditAction.APPROVED, subject, by="alice", facts={"role": "cab"}))
    api.put(record)
    text = run(api, "report", "change", "chg-1042").stdout
    assert record["spec"]["hash"] in text
    assert "There are no audit records" not in text


def test_a_document_says_if_the_audit_trail_could_not_be_read() -> None:
    class WithoutTrail(FakeApi):
        def list(self, kind: Kind, namespace: str | None, selector: str | None = None) -> Sequence[Manifest]:
            if kind.name == "AuditRecord":
                msg = "auditrecords.lockflight.dev is forbidden"
                raise CliError(msg)
            return super().list(kind, namespace, selector)

    api = _history()
    blind = WithoutTrail(*api.objects.values())
    text = run(blind, "report", "change", "chg-1042").stdout
    assert "The audit records are missing, because whoever generated this document may not read them." in text


def test_a_pdf_has_a_cover_a_guide_lines_for_signatures_and_an_appendix() -> None:
    options = ("--organization", "Example Bank", "--owner", "Change management")
    period = ("--from", "2026-10-01", "--to", "2026-12-31")
    result = run(_history(), "report", "environment", "production", "--format", "pdf", *options, *period)
    cover, guide, content, *_ = [page.extract_text() for page in PdfReader(BytesIO(result.stdout_bytes)).pages]
    for words in ("Environment production", "Example Bank", "Change management", "2026-10-01", "Prepared by"):
        assert words in cover
    assert "How to read this document" in guide
    assert "Requirements" not in guide, "the guide has a page of its own"
    assert "Requirements" in content
    text = pdf_text(result.stdout_bytes)
    assert text.index("RoleNameDateSignature") < text.index("Appendix:digestsinfull")


def test_a_pdf_can_be_archived() -> None:
    """It has what PDF/A-2u requires: its version, a color profile, all fonts, and no encryption."""
    reader = PdfReader(BytesIO(run(_history(), "report", "change", "chg-1042", "--format", "pdf").stdout_bytes))
    root: Any = reader.trailer["/Root"]
    metadata = root["/Metadata"].get_data().decode()
    assert "<pdfaid:part>2</pdfaid:part>" in metadata
    assert "<pdfaid:conformance>U</pdfaid:conformance>" in metadata
    (intent,) = root["/OutputIntents"]
    assert intent["/S"] == "/GTS_PDFA1"
    assert intent["/DestOutputProfile"].get_data()
    assert "/ID" in reader.trailer
    assert not reader.is_encrypted
    fonts = [font.get_object() for page in reader.pages for font in page["/Resources"]["/Font"].values()]  # type: ignore[index]
    assert fonts
    for font in fonts:
        assert "/ToUnicode" in font
        assert "/FontFile2" in font["/DescendantFonts"][0]["/FontDescriptor"]


def test_the_record_of_an_unauthorized_change_asks_for_a_review_and_not_for_approvals() -> None:
    by_hand = change(
        "by-hand",
        phase="Review",
        approvalsSummary="0/2 cab",
        waitsFor="changed without permission; needs a review",
    )
    by_hand["metadata"]["annotations"] = {
        "lockflight.dev/creator": "system:serviceaccount:lockflight-system:lockflight"
    }
    by_hand["spec"] |= {"type": "Emergency", "unauthorized": {"application": "payments"}}
    del by_hand["spec"]["releaseRef"]
    said = data(run(FakeApi(by_hand), "report", "change", "by-hand", "-o", "json"))
    summary, _ = said["sections"][0]["blocks"]
    assert "Approved by" not in summary["facts"]
    assert summary["facts"]["Open"] == "changed without permission; needs a review"
    assert said["sections"][2]["blocks"][0]["table"][0]["Who"] == "Lockflight"
