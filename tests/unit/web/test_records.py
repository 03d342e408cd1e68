"""Reports are complete, or say what they lack. A change by hand shows what was changed and what runs.

Pages and commands are asked about the same objects.
"""

from collections.abc import Awaitable, Callable
from copy import deepcopy
from datetime import timedelta
from pathlib import Path
from typing import Any

import pytest

from lockflight.api.auditrecord import AuditAction, AuditSubject, record_name
from lockflight.operations.common.errors import ForbiddenError
from lockflight.policy.audit.chain import AuditEntry, genesis, head_of, next_record
from tests.fakes.kube_api import KubeApi, Manifest
from tests.scans import SUMMARIES
from tests.unit.cli.fakes import FakeApi, run
from tests.unit.web.bank import NOW, ROOT, at, bank, change, digest, obj
from tests.unit.web.conftest import Open
from tests.unit.web.quarter import sealed
from tests.unit.web.test_pages import text

RECORD = "unauthorized-production-payments"
SCALED = "is 5, promoted was 4"
QUARTER = ("audit", "overview", "2026-Q4")
RULES: tuple[tuple[str, str, dict[str, Any]], ...] = (
    ("ReleaseCalendar", "bank", {"timeZone": "Europe/Berlin"}),
    ("FreezeWindow", "year-end", {"environments": {"tiers": ["Production"]}}),
    ("FreezeWindow", "load-test", {"environments": {"tiers": ["UAT"]}}),
    ("Environment", "regulated", {"tier": "Production"}),
    ("StandardChange", "patch", {"title": "Patches"}),
)


def _company_wide_rules() -> list[Manifest]:
    head, records = genesis(ROOT), []
    for kind, name, spec in RULES:
        subject = AuditSubject(kind=kind, namespace=ROOT, name=name, uid=f"uid-{name}")
        entry = AuditEntry(AuditAction.RULES_CHANGED, subject, by="petra", facts={"generation": 1, "spec": spec})
        record = next_record(ROOT, head, entry, NOW - timedelta(days=20))
        head = head_of(record)
        meta = {"name": record_name(ROOT, record.sequence), "namespace": ROOT}
        records.append({"kind": "AuditRecord", "metadata": meta, "spec": record.dump()})
    return records


def _scaled_by_hand(*, phase: str = "Review") -> list[Manifest]:
    """Production with drift, and the record of it."""
    where = {"name": "production", "namespace": "payments"}
    production = next(
        deepcopy(o) for o in bank() if o["kind"] == "Environment" and where.items() <= o["metadata"].items()
    )
    objects = [{"kind": "Deployment", "name": "web", "fields": [{"path": "/spec/replicas", "what": SCALED}]}]
    drift = {"application": "payments", "namespace": "payments-production", "state": "Drifted", "since": at(-1)}
    production["status"]["drift"] = [{**drift, "digest": digest("drift"), "objects": objects, "count": 1}]
    spec = {
        "type": "Emergency",
        "title": "payments in production was changed without permission",
        "reason": "found by the operator",
        "environments": ["production"],
        "unauthorized": {"application": "payments"},
    }
    finding = {"object": "Deployment web", "what": f"spec.replicas {SCALED}", "changedBy": "gus", "firstSeen": at(-1)}
    return [production, obj("ChangeRequest", "payments", RECORD, spec, {"phase": phase, "findings": [finding]})]


def _for_commands(*objects: Manifest) -> FakeApi:
    """The bank. Commands read audit records strictly, and those have no status."""
    return FakeApi(*({key: value for key, value in o.items() if value != {}} for o in (*bank(), *objects)))


def _printed(objects: list[Manifest], *arguments: str) -> str:
    result = run(_for_commands(*objects), *arguments)
    assert result.exit_code == 0, result.output
    return " ".join(result.stdout.split())


Shown = Callable[[list[Manifest], str | tuple[str, ...]], Awaitable[str]]


@pytest.fixture
def shown(api: KubeApi, opened: Open) -> Shown:
    """The text of a page, or of a command, at the bank with further objects."""

    async def show(objects: list[Manifest], where: str | tuple[str, ...]) -> str:
        if isinstance(where, tuple):
            return _printed(objects, *where)
        for each in objects:
            api.put(each)
        return await text(await opened("vera"), where)

    return show


@pytest.mark.parametrize("where", [QUARTER, (*QUARTER, "-n", "payments"), "/audit"])
async def test_the_changed_rules_of_a_period_include_company_wide_ones(shown: Shown, where: Any) -> None:
    found = await shown(_company_wide_rules(), where)
    assert [name for kind, name, _ in RULES if f"{kind} {ROOT}/{name}" not in found] == []
    assert "may lack company-wide rules" not in found


@pytest.mark.parametrize("where", [QUARTER, "/audit"])
@pytest.mark.parametrize(("kept", "cause"), [((), "no audit record of"), ((0, 2), "Gap"), ((3, 4), "in the archive")])
async def test_changed_rules_say_so_if_company_wide_records_are_missing(
    shown: Shown, where: Any, kept: tuple[int, ...], cause: str
) -> None:
    found = await shown([_company_wide_rules()[index] for index in kept], where)
    assert cause in found.partition("This list may lack company-wide rules")[2]


@pytest.mark.parametrize("where", [QUARTER, "/audit"])
@pytest.mark.parametrize(
    ("approved", "effect"),
    [(None, "Not approved: version 1 stayed in force"), (2, "Took effect on 2026-"), (3, "in force until version 3")],
)
async def test_changed_rules_say_what_became_of_an_edit(shown: Shown, where: Any, approved: int, effect: str) -> None:
    rule = AuditSubject(kind="ReleaseCalendar", namespace=ROOT, name="bank", uid="uid-bank")
    edit = {"generation": 2, "staysInForce": 1, "creator": "jo", "editors": ["petra"]}
    entries = [AuditEntry(AuditAction.RULES_CHANGED, rule, "generation/2", facts=edit)]
    if approved:
        replaced = {"generation": approved, "replaces": 1}
        entries.append(AuditEntry(AuditAction.TOOK_EFFECT, rule, f"generation/{approved}", facts=replaced))
    found = await shown(sealed(ROOT, [(NOW - timedelta(days=1), each) for each in entries]), where)
    assert effect in found.partition("one of jo, petra")[2]


def test_the_history_of_an_environment_lists_the_changed_rules_that_apply_to_it() -> None:
    found = _printed(_company_wide_rules(), "report", "environment", "production", "--to", "2026-12-01")
    assert [name for kind, name, _ in RULES if f"{kind} {ROOT}/{name}" not in found] == ["load-test"]


def test_the_report_in_an_evidence_pack_lists_company_wide_rules(tmp_path: Path) -> None:
    _printed(_company_wide_rules(), "audit", "export", "-n", "payments", "--to", str(tmp_path / "pack"))
    assert f"FreezeWindow {ROOT}/year-end" in (tmp_path / "pack/report.md").read_text()


@pytest.mark.parametrize("where", [("report", "release", "payments-2.4.1"), "/releases/payments/payments-2.4.1"])
async def test_a_release_shows_the_bulk_change_that_brings_it(shown: Shown, where: Any) -> None:
    bulk = change(ROOT, "quarterly-patch", "", "Patch everything")
    del bulk["spec"]["releaseRef"]
    bulk["spec"]["releases"] = [{"stack": "payments", "name": "payments-2.4.1"}]
    assert "quarterly-patch" in await shown([bulk], where)


@pytest.mark.parametrize("where", ["/cab", "/changes/payments/chg-1042"])
async def test_the_board_sees_waived_findings(shown: Shown, where: str) -> None:
    waiting = next(deepcopy(each) for each in bank() if each["metadata"]["name"] == "chg-1042")
    waiting["status"]["scans"] = [SUMMARIES["waived"]]
    found = await shown([waiting], where)
    assert ("has waived vulnerabilities" if where == "/cab" else "Before you decide Vulnerabilities in") in found
    assert "waived: CVE-1 until 2027-01-01 00:00Z by tess as qa" in found


def test_a_report_says_what_its_reader_may_not_read() -> None:
    said = f"you may not read the baselines in {ROOT}, the bulk changes in {ROOT}, the freezes in {ROOT}."
    commands = _for_commands()
    list_anywhere = commands.list

    def list_in_stack(kind: Any, namespace: str | None, *selector: Any) -> Any:
        if namespace == ROOT:
            msg = "forbidden"
            raise ForbiddenError(msg)
        return list_anywhere(kind, namespace, *selector)

    commands.list = list_in_stack  # type: ignore[method-assign,assignment]
    for report in (("release", "payments-2.4.1"), ("environment", "production"), ("change", "chg-1042")):
        assert said in run(commands, "report", *report).stdout


@pytest.mark.parametrize(
    "where",
    [
        ("diff", RECORD),
        ("report", "change", RECORD),
        ("cab", "agenda", "--meeting", "2026-12-01", "--format", "md"),
        f"/changes/payments/{RECORD}",
        "/cab",
    ],
)
async def test_a_change_by_hand_shows_what_was_changed_and_what_runs(shown: Shown, where: Any) -> None:
    found = await shown(_scaled_by_hand(), where)
    assert [words for words in ("Deployment web", SCALED, "gus", "payments-2.3.1") if words not in found] == []
    assert "nothing runs" not in found


@pytest.mark.parametrize("where", [("diff", "chg-1042"), "/changes/payments/chg-1042"])
async def test_the_next_change_does_not_show_the_promoted_value_as_running(shown: Shown, where: Any) -> None:
    found = await shown(_scaled_by_hand(), where)
    assert f"was changed by hand: Deployment web /spec/replicas {SCALED}" in found
    assert "object field promoted planned" in found.lower()


@pytest.mark.parametrize(
    ("where", "mark"),
    [
        (("board",), "2.3.1 →2.4.1 (drift)"),
        ("/", "2.3.1 , verified Drift: changed by hand"),
        (("report", "environment", "production"), f"Deployment web /spec/replicas {SCALED}"),
        ("/environments/payments/production", f"Deployment web /spec/replicas {SCALED}"),
    ],
)
async def test_the_board_and_the_environment_mark_drift(shown: Shown, where: Any, mark: str) -> None:
    assert (await shown(_scaled_by_hand(), where)).count(mark) == 1


async def test_the_page_of_an_environment_counts_an_unauthorized_change_after_its_review(shown: Shown) -> None:
    found = await shown(_scaled_by_hand(phase="Closed"), "/environments/payments/production")
    assert "Unauthorized changes found 1" in found
