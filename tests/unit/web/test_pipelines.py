"""The board and the pictures of pipelines."""

import re
from collections.abc import AsyncIterator
from copy import deepcopy
from datetime import datetime
from pathlib import Path

import pytest
from aiohttp.test_utils import TestClient, TestServer

from lockflight.api.environment import Environment
from lockflight.api.kinds import BY_NAME
from lockflight.insight.promotions.board import ordered
from lockflight.insight.promotions.pipeline import graph
from lockflight.web.entrance import ProxyEntrance
from lockflight.web.local import Access, connect
from lockflight.web.objects import WATCHED, Objects
from lockflight.web.server import application
from lockflight.web.visit import Site
from tests.compatibility.stored.fixtures import EVERYTHING, FORMATS
from tests.fakes.kube_api import READ, FakeUser, KubeApi
from tests.unit.web.bank import NOW, PEOPLE, ROOT, at, environment, obj, promotion, release
from tests.unit.web.busy_day import busy_day
from tests.unit.web.conftest import BASE, Open, kubeconfig_for
from tests.unit.web.test_pages import text

CHECKOUT = "/pipelines/payments/checkout"


@pytest.fixture
async def api() -> AsyncIterator[KubeApi]:
    server = KubeApi(*busy_day(), people=deepcopy(PEOPLE))
    async with server.serving():
        yield server


def missing(page: str, *texts: str) -> list[str]:
    return [each for each in texts if each not in page]


async def test_each_cell_says_one_thing_and_no_message(api: KubeApi, opened: Open) -> None:
    production = api.get("Environment", "payments", "production")
    production["status"]["unreachableClusters"] = [{"name": "dublin", "since": at(-0.01), "reason": "Unreachable"}]
    api.put(production)
    deploying = promotion("payments", "sepa", "2.6.0", "production", "Deploying")
    deploying["status"]["plan"]["namespace"] = "dublin/sepa-production"
    api.put(deploying)
    browser = await opened("jo")
    page = await text(browser, "/")
    assert not missing(
        page,
        "checkout in production: 3.4.0 , unreachable → 3.5.0 Needs 2 CAB approvals",
        "→ 3.2.0 Frozen until Jan 6",
        "→ 2.2.0 Train on Dec 30",
        "→ 2.2.0 Test failed, rolled back",
        "search in production: 1.2.0 , verified Manual rollback",
        "scoring in production: 2.3.0 , verified Drift: changed by hand",
        "→ 2.6.0 Cluster unreachable",
        "production dublin unreachable",
        "Freeze in lending (Production): Year-end interest run",
    )
    assert "the long message" not in page
    assert "frankfurt 3.4.0 Verified dublin 3.4.0 Unreachable" in await text(browser, CHECKOUT)


async def test_the_search_finds_applications_by_name_version_work_item_and_state(opened: Open) -> None:
    browser, found = await opened("jo"), {}
    for words in ("LOAN", "3.6.0", "mob-381", "digital sign-off", "nothing+like+it"):
        page = await (await browser.get(f"{BASE}/?stack=&find={words}")).text()
        found[words] = re.findall(r'id="row-\w+\.([^"]+)"', page)
    assert found == {
        "LOAN": ["loans"],
        "3.6.0": ["checkout"],
        "mob-381": ["mobile-api"],
        "digital sign-off": ["web-portal"],
        "nothing+like+it": [],
    }


async def test_a_failing_archive_is_above_the_board(api: KubeApi, opened: Open) -> None:
    production = api.get("Environment", "payments", "production")
    failing = {"type": "Archived", "status": "False", "reason": "ArchiveFailing", "message": "s3.example refuses"}
    production["status"]["conditions"] = [{**failing, "lastTransitionTime": at(-1)}]
    api.put(production)
    assert "The archive is failing: s3.example refuses" in await text(await opened("jo"), "/")


async def test_what_has_no_place_on_the_board_is_named(api: KubeApi, opened: Open) -> None:
    api.put(promotion("payments", "cards", "3.2.0", "production", "PhaseOfANewerVersion"))
    api.put(promotion("payments", "deleted", "1.0.0", "uat", "Waiting"))
    api.put(obj("Environment", "broken", "uat", {"tier": "UAT", "soak": "long"}, {}))
    page = await text(await opened("jo"), "/")
    assert not missing(
        page,
        "Environment broken/uat and 1 more cannot be read",
        "correct it with kubectl -n broken edit lfenv uat",
        "Promotion payments/cards-3.2.0-production: this web server is older",
        "without a release or environment: payments/deleted-1.0.0-uat",
    )
    api.people["bob-token"] = FakeUser("bob", rights=READ, only_in=("payments",))
    assert "broken" not in await text(await opened("bob"), "/")


def test_an_object_is_no_longer_unreadable_once_it_is_corrected_or_gone() -> None:
    objects, kind = Objects(), BY_NAME["Environment"]
    for name in ("corrected", "deleted", "unlisted", "left"):
        objects.put(kind, obj("Environment", "shop", name, {"tier": "Moon"}, {}))
    objects.put(kind, environment("shop", "corrected", "UAT", {}))
    objects.remove(kind, "shop", "deleted")
    assert len(objects.unreadable) == 2
    objects.keep_only(kind, None, {("shop", "left"), ("shop", "corrected")})
    assert list(objects.unreadable) == [("Environment", "shop", "left")]


async def test_freezes_mark_only_what_they_hold(api: KubeApi, opened: Open) -> None:
    spec = {"reason": "Incident", "timeZone": "UTC", "start": "2026-12-01T00:00:00", "applications": ["login"]}
    api.put(obj("FreezeWindow", ROOT, "incident", spec, {"phase": "Active", "active": {"start": at(-1)}}))
    api.put(environment("digital", "laptop", "Local", {}))
    dates = [{"name": "closing", "date": "12-01", "freeze": {"after": "2d"}, "tiers": ["Production"]}]
    api.put(obj("ReleaseCalendar", ROOT, "bank", {"timeZone": "Europe/Berlin", "criticalDates": dates}, {}))
    production = api.get("Environment", "payments", "production")
    api.put({**production, "spec": {**production["spec"], "calendarRef": {"name": "bank"}}})
    browser = await opened("jo")
    assert (await text(browser, "/pipelines/digital/login")).count("Frozen until lifted") == 4, "all but the laptop"
    search = await text(browser, "/pipelines/digital/search")
    assert (search.count("Frozen until"), search.count("Frozen until Dec 4")) == (1, 1), "only the date for its tier"
    assert not missing(await text(browser, "/"), "Freeze in all stacks (login)", "uat production Frozen until Dec 4")


async def test_a_pipeline_shows_what_runs_what_comes_and_the_gates_that_hold_it(opened: Open) -> None:
    browser = await opened("jo")
    assert not missing(
        await text(browser, CHECKOUT),
        "system-test After integration 3.5.0 Verified · 5d ago → 3.6.0 Deploying",
        "uat After load-test and system-test",
        "→ 3.5.0 Needs 2 CAB approvals Scheduled for Dec 3 Soaks until Dec 2",
    )
    assert "checkout 3.4.0 , verified → 3.5.0 Needs 2 CAB approvals" in await text(browser, "/pipelines/payments")
    for path in (
        "/pipelines/none",
        f"/pipelines/{ROOT}",
        "/pipelines/payments/none",
        f"{CHECKOUT}?release=cards-3.2.0",
    ):
        await text(browser, path, 404)


async def test_a_timeline_has_the_past_and_the_forecast(api: KubeApi, opened: Open) -> None:
    api.put(release("payments", "checkout", "3.7.0", hold={"reason": "<b>Wait</b>"}))
    browser = await opened("jo")
    assert not missing(
        await text(browser, CHECKOUT),
        "Timeline of 3.5.0",
        "Release Created Wed 25 Nov, 07:18 CET",
        "uat Passed Sun 29 Nov, 15:42 CET",
        "production Needs 2 CAB approvals Earliest Thu 3 Dec, 09:42 CET",
        "Waits for: soak time, change window. To act: CAB.",
    )
    # Without a promotion there, production follows after the soak time of three days.
    later = await text(browser, f"{CHECKOUT}?release=checkout-3.6.0")
    assert not missing(later, "system-test Deploying Since Tue 1 Dec", "production Not promoted yet Earliest Fri 4 Dec")
    assert "To act: platform team, whoever attests integration-tests." in later
    held = await text(browser, f"{CHECKOUT}?release=checkout-3.7.0")
    assert not missing(held, "On hold: &lt;b&gt;Wait&lt;/b&gt;", "integration Release on hold")


async def test_a_forecast_says_when_it_lacks_rules(api: KubeApi, opened: Open) -> None:
    api.people["bob-token"] = FakeUser("bob", rights=READ, only_in=("payments",))
    assert "that you may not read" in await text(await opened("bob"), CHECKOUT)
    assert "that you may not read" not in await text(await opened("jo"), CHECKOUT)


def drawn(**upstream: list[str]) -> list[tuple[list[str], list[tuple[float, float]]]]:
    manifests = (environment("shop", name, "UAT", {}, promotesFrom=names) for name, names in upstream.items())
    columns = graph(ordered(map(Environment.model_validate, manifests)))
    return [([s.environment.metadata.name if s.environment else "-" for s in c.slots], list(c.edges)) for c in columns]


def test_branches_are_side_by_side_and_long_edges_pass_between_them() -> None:
    assert drawn(a=[], b=["a"], c=["b"], d=["a", "c"]) == [
        (["a"], []),
        (["b", "-"], [(50, 25), (50, 75)]),
        (["c", "-"], [(25, 25), (75, 75)]),
        (["d"], [(75, 50), (25, 50)]),
    ]
    assert drawn(a=[], b=[], c=["b"], d=["a"])[1] == (["d", "c"], [(25, 25), (75, 75)]), "no edges cross"


def test_a_cycle_and_a_missing_upstream_are_still_drawn() -> None:
    assert drawn(a=["b", "gone"], b=["a"]) == [(["a"], []), (["b"], [(50, 50)])]


@pytest.mark.parametrize("format_", FORMATS)
async def test_everything_that_released_versions_stored_has_a_pipeline(format_: str, tmp_path: Path) -> None:
    api, pages = KubeApi(people=PEOPLE), []
    async with api.serving():
        (tmp_path / "kubeconfig").write_text(kubeconfig_for(api.url, "jo-token"))
        client = await connect(Access(kubeconfig=str(tmp_path / "kubeconfig")), lambda: NOW)
        for situation in (each for each in EVERYTHING if each.format == format_):
            objects, now = Objects(), datetime.fromisoformat(situation["now"])
            for each in situation["objects"]:
                if each["kind"] in (model.__name__ for model in WATCHED):
                    api.put(deepcopy(each))
                    objects.put(BY_NAME[each["kind"]], each)
            site = Site(objects=objects, now=lambda now=now: now, base=BASE, root=ROOT)
            server = TestServer(application(site, ProxyEntrance(client, lambda: NOW), hosts=()))
            async with TestClient(server, headers={"Authorization": "Bearer jo-token"}) as browser:
                board = await (await browser.get(f"{BASE}/")).text()
                assert not re.search(r"cannot be read|Gate \w+ closed", board), situation
                pages += [await text(browser, path) for path in set(re.findall(r'(/pipelines/[^"#]+)"', board))]
        await client.close()
    stores_missing_roles = format_ not in ("format-1", "format-2")
    sign_off = "Needs QA sign-off Since" if stores_missing_roles else "Needs sign-off Since"
    assert not missing(" ".join(pages), "Needs CAB approval Earliest now", "Test failed, rolled back Tue", sign_off)
