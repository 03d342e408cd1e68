"""What people find on every page, and on those that give an overview: their stacks, outages, trains, and the audit."""

import asyncio
import re
from datetime import timedelta
from pathlib import Path
from zoneinfo import ZoneInfo

import pytest
from aiohttp import ClientSession, CookieJar

from lockflight.api.auditrecord import AuditAction, AuditRecordSpec, AuditSubject, record_name
from lockflight.policy.audit.chain import AuditEntry, genesis, head_of, next_record
from lockflight.ports.errors import RefusedError
from lockflight.web.local import Access, run
from tests.fakes.kube_api import READ, FakeUser, KubeApi
from tests.unit.web.bank import NOW, ROOT, at, change, environment, obj, promotion, release
from tests.unit.web.conftest import BASE, FORM, Browser, Open, kubeconfig_for
from tests.unit.web.meeting import RECORD, add_meeting
from tests.unit.web.test_pages import AUDIT, PAGES, text

WAITING = "/promotions/payments/payments-2.4.1-production"


def tabs(page: str) -> list[str]:
    return re.findall(r">(\w+)</a></li>", page.partition('aria-label="Pages"')[2].partition("</nav>")[0])


async def source(browser: Browser, path: str) -> str:
    answer = await browser.get(BASE + path)
    assert answer.status == 200, await answer.text()
    return await answer.text()


async def board_without_namespace(api: KubeApi, folder: Path, user: FakeUser) -> str:
    """The first page of ``lockflight ui`` in namespace default."""
    api.people["token"] = user
    (folder / "kubeconfig").write_text(kubeconfig_for(api.url, "token"))
    address = asyncio.get_running_loop().create_future()
    access = Access(kubeconfig=str(folder / "kubeconfig"))
    pages = asyncio.create_task(run(access, namespaces=["default"], root=ROOT, port=0, zone=ZoneInfo("UTC"),
                                    opened=address.set_result, now=lambda: NOW))  # fmt: skip
    try:
        await next(asyncio.as_completed((pages, address)))
        async with ClientSession(cookie_jar=CookieJar(unsafe=True)) as browser:
            board = (await browser.get(address.result())).url
            # It waits until everything was read.
            await browser.get(board / "cab")
            return await (await browser.get(board)).text()
    finally:
        pages.cancel()
        await asyncio.gather(pages, return_exceptions=True)


async def test_a_member_of_some_stacks_sees_them_without_options(api: KubeApi, tmp_path: Path) -> None:
    carol = FakeUser("carol", only_in=("payments", "ledger", ROOT), member_of=("payments", "ledger"))
    page = await board_without_namespace(api, tmp_path, carol)
    assert "refunds" in page
    assert "ledger" in page
    assert "notice bad" not in page
    assert "Europe/Berlin" in page, "the zone of the company's calendar"


async def test_whoever_reads_only_the_shared_rules_is_told_to_name_a_stack(api: KubeApi, tmp_path: Path) -> None:
    carol = FakeUser("carol", rights=frozenset({"list environments"}), only_in=(ROOT,))
    with pytest.raises(RefusedError, match="lockflight -n STACK ui"):
        await board_without_namespace(api, tmp_path, carol)


async def test_only_usable_tabs_are_shown_and_a_refusal_has_the_menu(api: KubeApi, opened: Open) -> None:
    assert "Audit" in tabs(await (await (await opened("vera")).get(f"{BASE}/")).text())
    assert tabs(await (await (await opened("stranger")).get(f"{BASE}/")).text()) == ["Board"]
    answer = await (await opened("carol")).get(f"{BASE}/audit")
    page = await answer.text()
    assert (answer.status, tabs(page)) == (403, ["Board", "CAB", "Calendar", "Trains", "Delivery"])
    assert "This page is for auditors" in page
    assert "auditrecords" not in page


def add_outage(api: KubeApi) -> None:
    """The cluster of production in both stacks is down."""
    for stack in ("payments", "ledger"):
        production = api.get("Environment", stack, "production")
        down = [{"name": "prod", "since": at(-0.01), "reason": "Unreachable"}]
        api.put({**production, "status": {**production["status"], "unreachableClusters": down}})
    closed = {"Binding": "ClusterNotReady", "Risk": "PlanMissing", "Drift": "CannotEvaluate"}
    gates = [{"name": g, "outcome": "Waiting", "reason": r, "message": "no answer"} for g, r in closed.items()]
    api.put(promotion("payments", "payments", "2.4.1", "production", "Waiting", gates=gates))


async def test_an_outage_is_one_banner_and_one_closed_gate(api: KubeApi, opened: Open) -> None:
    add_outage(api)
    page = await text(await opened("jo"), WAITING)
    assert page.count("Cluster prod has not answered since Tue 1 Dec, 14:15 CET (production of ledger, payments)") == 1
    assert re.findall(r"gate ([A-Z]\w+)", page) == ["Binding"]
    assert "Checked when the cluster is back: Risk, Drift." in page
    assert "labels the target namespace" not in page
    api.people["jo-token"].only_in = ("payments", ROOT)
    assert "(production of payments)" in await text(await opened("jo"), "/cab")


async def test_each_page_has_one_time_zone_and_names_it(api: KubeApi, opened: Open) -> None:
    add_meeting(api)
    browser = await opened("vera")
    await browser.post(f"{BASE}/me", data={"zone": "Asia/Tokyo"}, headers=FORM)
    for path in (*PAGES, *AUDIT, f"/changes/payments/{RECORD}"):
        page = (await (await browser.get(BASE + path)).text()).replace("</a>", "")
        shown = re.sub(r"<details>.*?</details>|<[^>]+>", " ", page.partition("<main")[2], flags=re.DOTALL)
        name, short = ("UTC", {"UTC", "Z"}) if path in AUDIT else ("Asia/Tokyo", {"JST"})
        assert re.search(rf"Times are in\s+{name}", shown), path
        assert set(re.findall(r"\d:\d\d ?(UTC|Z|CET|JST)\b", shown)) <= short, path


def add_train(api: KubeApi) -> None:
    """A second stack on the train, with a freeze that begins later and lasts beyond the train."""
    train = {"calendar": f"{ROOT}/bank", "name": "2026.12", "cutOff": at(-5.9), "candidate": at(-1.2),
             "production": at(-0.2), "productionUntil": at(1.8)}  # fmt: skip
    api.put(environment("lending", "production", "Production", {}, calendarRef={"name": "bank"}))
    in_time = {"start": at(1), "end": at(1.2)}
    api.put(change("payments", "chg-1042", "payments-2.4.1", "Refund limits for customers", schedule=in_time))
    api.put(release("lending", "loans", "1.1.0", trains=[train], days=9))
    api.put(obj("FreezeWindow", "lending", "close", {"reason": "Month end", "timeZone": "UTC",
                "start": "2026-12-01T08:00:00", "end": "2026-12-10T00:00:00"}, {}))  # fmt: skip


async def test_trains_shows_all_stacks_with_one_cause_and_a_link_each(api: KubeApi, opened: Open) -> None:
    add_train(api)
    page = await (await (await opened("jo")).get(f"{BASE}/trains")).text()
    assert re.findall(rf'<td class="why"><a href="{BASE}([^"]+)">([^<]+)</a>', page) == [
        ("/pipelines/lending/loans?release=loans-1.1.0", "Frozen until Dec 10"),
        ("/promotions/payments/payments-2.4.1-production", "Needs CAB approval"),
    ]
    assert "missed" not in page.partition('<section class="train">')[2].lower()


def seal(api: KubeApi, *entries: tuple[float, AuditAction, dict[str, object]]) -> None:
    """Replace the bank with one stack whose auditor relies on the operator's comparisons. Times are in hours."""
    for key in [key for key in api.objects if key[0] == "AuditRecord" or key[1] != ROOT]:
        api.delete(*key)
    api.put(environment("cards", "production", "Production", {}))
    api.people["vera-token"].rights = READ | {"list auditrecords"}
    head = genesis("cards")
    for hours, action, facts in entries:
        subject = AuditSubject(kind="Environment", namespace="cards", name="production", uid="uid")
        spec: AuditRecordSpec = next_record(
            "cards", head, AuditEntry(action, subject, key=str(hours), facts=facts), NOW + timedelta(hours=hours)
        )
        head = head_of(spec)
        record = obj("AuditRecord", ROOT, record_name("cards", spec.sequence), spec.dump(), {})
        api.put({key: value for key, value in record.items() if key != "status"})


RULES = (-9, AuditAction.RULES_CHANGED, {"generation": 1, "spec": {"tier": "Production"}})
REVERT = {"application": "cards", "namespace": "cards-production", "components": []}


def compared(hours: float, up_to: int) -> tuple[float, AuditAction, dict[str, object]]:
    return (
        hours,
        AuditAction.COMPARED,
        {"upTo": {"sequence": up_to, "hash": ""}, "namespaces": ["cards-production"], "revisions": 0},
    )


@pytest.mark.parametrize(
    ("entries", "verdict"),
    [
        ([RULES, compared(-3, 1)], "Verified up to Tue 1 Dec, 10:30 UTC"),
        ([RULES, compared(-3, 1), (-1, AuditAction.DRIFT_CORRECTED, REVERT)], "Verified up to Tue 1 Dec, 10:30 UTC"),
        # The comparison left out what had just happened.
        ([RULES, (-3.5, AuditAction.DRIFT_CORRECTED, REVERT), compared(-3, 1)], "Verified up to Tue 1 Dec, 10:00 UTC"),
        ([RULES], "Not verified No fault was found"),
    ],
)
async def test_the_audit_page_begins_with_what_is_verified(api: KubeApi, opened: Open, entries, verdict: str) -> None:
    seal(api, *entries)
    assert (await text(await opened("vera"), "/audit")).startswith(f"Audit {verdict}")


async def test_nothing_is_called_verified_if_a_record_is_missing(api: KubeApi, opened: Open) -> None:
    seal(api, RULES, (-8, *RULES[1:]), compared(-3, 2))
    api.delete("AuditRecord", ROOT, record_name("cards", 2))
    assert (await text(await opened("vera"), "/audit")).startswith("Audit Not verified: 1 problem Gap")


async def test_a_quarter_is_picked_with_one_click_and_is_what_is_downloaded(opened: Open) -> None:
    browser = await opened("vera")
    assert f"{BASE}/audit?quarter=2026-Q3" in await (await browser.get(f"{BASE}/audit")).text()
    page = await (await browser.get(f"{BASE}/audit?quarter=2026-Q3")).text()
    assert "No changes in this period" in page
    assert f"{BASE}/audit/changes.csv?quarter=2026-Q3" in page
    assert (await browser.get(f"{BASE}/audit?quarter=2026-Q5")).status == 400


async def test_pages_link_the_manual_and_the_governance_document_by_name(opened: Open) -> None:
    browser = await opened("vera")
    links = {name: path for path, name in re.findall(r'href="([^"]+)">([^<]+)</a>', await source(browser, "/"))}
    assert (await browser.get(links["Governance document"])).status == 200
    assert 'href="web.md"' in await source(browser, links["Manual"].removeprefix(BASE))
    assert '<h2 id="what-is-sent-and-when">' in await source(browser, "/manual/notifications.md")
    assert 'href="../charts' not in await source(browser, "/manual/install.md"), "the source code is not served"
    assert (await browser.get(f"{BASE}/manual/pictures/agenda.png")).content_type == "image/png"
    assert "Which gate applies when" in await source(browser, "/manual/gates")
    assert f'href="{BASE}/manual/runbooks/LockflightDown.md"' in await source(browser, "/manual/runbooks")
    assert (await browser.get(f"{BASE}/manual/..%2FREADME.md")).status == 404


async def test_the_agenda_filters_by_state(api: KubeApi, opened: Open) -> None:
    add_meeting(api)
    browser = await opened("alice")
    whole = await source(browser, "/cab")
    states = re.findall(r'<section id="([^"]+)"', whole)
    assert len(states) > 3
    assert re.findall(r'cab\?state=([-a-z]+)">', whole) == states
    for state in states:
        assert re.findall(r'<section id="([^"]+)"', await source(browser, f"/cab?state={state}")) == [state]
    assert (await browser.get(f"{BASE}/cab?state=ready")).status == 400


@pytest.mark.parametrize("words", ["inc-4711", "chg-77", "CHG7788", "stop+double"])
async def test_the_search_finds_a_change_and_its_application(api: KubeApi, opened: Open, words: str) -> None:
    emergency = change("payments", "chg-77", "payments-2.4.1", "Stop double refunds")
    emergency["spec"] |= {
        "type": "Emergency",
        "incident": {"id": "INC-4711", "severity": "Sev1", "openedAt": at(-1)},
        "externalRefs": [{"system": "servicenow", "id": "CHG7788"}],
    }
    api.put(emergency)
    browser = await opened("jo")
    page = await source(browser, f"/?find={words}")
    assert re.findall(r'id="row-\w+\.([^"]+)"', page) == ["payments"]
    assert re.findall(r"/changes/payments/([-\w]+)", page.partition('id="changes"')[2]) == ["chg-77"]
    assert "Nothing matches" in await source(browser, f"/?find={words}&stack=ledger")
