"""The pages Trains and Delivery say what all objects say, and leave the details of past builds unread."""

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path

import pytest
from aiohttp.test_utils import TestClient, TestServer

from lockflight.api.kinds import BY_NAME
from lockflight.api.promotion import Promotion
from lockflight.web import details, stack_cache
from lockflight.web.entrance import ProxyEntrance
from lockflight.web.local import Access, connect
from lockflight.web.objects import WATCHED, Objects
from lockflight.web.pages import delivery
from lockflight.web.server import application
from lockflight.web.visit import Site
from tests.fakes.kube_api import READ, FakeUser, KubeApi
from tests.unit.web.conftest import Browser, Open, kubeconfig_for
from tests.workflow.fleet import Fleet, small_fleet
from tests.workflow.histories.test_undoing import emergency
from tests.workflow.releases.test_past_builds import aged_fleet, past, prune
from tests.workflow.world import ROOT


@asynccontextmanager
async def pages(fleet: Fleet, folder: Path) -> AsyncIterator[tuple[Browser, KubeApi]]:
    manifests = [each for each in fleet.cluster.all_raw() if each["kind"] != "AuditRecord"]
    api, objects, now = KubeApi(*manifests, people={"jo-token": FakeUser("jo")}), Objects(), fleet.clock.now
    for (kind, _, _), manifest in api.objects.items():
        if BY_NAME[kind].model in WATCHED:
            objects.put(BY_NAME[kind], manifest)
    async with api.serving():
        (folder / "kubeconfig").write_text(kubeconfig_for(api.url, "jo-token"))
        client = await connect(Access(kubeconfig=str(folder / "kubeconfig")), now)
        server = TestServer(
            application(Site(objects=objects, now=now, root=ROOT), ProxyEntrance(client, now), hosts=())
        )
        try:
            async with TestClient(server, headers={"Authorization": "Bearer jo-token"}) as browser:
                yield browser, api
        finally:
            await client.close()


async def text(browser: Browser, path: str) -> str:
    answer = await browser.get(path)
    assert answer.status == 200, await answer.text()
    return await answer.text()


async def compare(fleet: Fleet, folder: Path, *paths: str) -> tuple[str, set[str]]:
    """The first page, and the objects that it has read. Each page has to be the one that whole lists give."""

    async def whole(person, _readable, model, stack, *_):
        return await person.list_all(model, stack)

    async with pages(fleet, folder) as (browser, api):
        with pytest.MonkeyPatch.context() as patch:
            patch.setattr(stack_cache, "_KEPT", 0)
            patch.setattr(details, "_FEW", 0)
            as_lists = await text(browser, paths[0])
            api.read.clear()
            patch.setattr(details, "_LISTED_PER_REQUEST", 0)
            shown = [await text(browser, paths[0])]
            read = {name for _, name in api.read}
            shown += [await text(browser, path) for path in paths[1:]]
        assert as_lists == shown[0], "a list has the same effect as single requests"
        with pytest.MonkeyPatch.context() as patch:
            patch.setattr("lockflight.web.train_objects.with_details", whole)
            patch.setattr(delivery, "with_details", whole)
            assert shown == [await text(browser, path) for path in paths]
    return shown[0], read


async def test_past_builds_are_not_read_and_the_pages_stay_the_same(tmp_path: Path) -> None:
    fleet = await small_fleet(tmp_path)
    fleet.services = {"shop": ("api", "web")}
    with fleet.team("shop"):
        await fleet.build("api", "1.0.1")
        await fleet.build("api", "1.0.2")
    await fleet.build_all("1.1.0")
    await fleet.through_uat("2027-02-16")
    await fleet.to_production("--together")
    page, _ = await compare(fleet, tmp_path, "/trains")
    assert "api-1.1.0" in page

    await fleet.until("2027-02-20")
    await emergency(fleet, await fleet.build("api", "1.0.3", type="Hotfix", basedOn={"name": "api-1.0.0"}))
    await fleet.build("ledger", "1.1.0")
    page, _ = await compare(fleet, tmp_path, "/trains")
    assert "Lacks a hotfix" in page
    assert "Waits for api in its group: Lacks a hotfix" in page

    await fleet.run("rita", "train drop web --reason 'Not ready'")
    await fleet.run("rita", "train hold --reason 'No go'")
    page, _ = await compare(fleet, tmp_path, "/trains")
    assert "Dropped" in page
    assert "No go" in page

    await fleet.until("2027-02-26")
    page, read = await compare(fleet, tmp_path, "/trains", "/trains?day=2027-01-26", "/trains?day=2027-02-23")
    assert "ledger-1.1.0" in page
    assert not [name for name in read if name.startswith("api-1.0.1")]
    _, read = await compare(fleet, tmp_path, "/delivery", "/delivery?stack=shop")
    assert read
    assert all("production" in name for name in read)


async def test_labeled_builds_are_left_out_of_the_train_and_of_forms(tmp_path: Path) -> None:
    fleet = await aged_fleet(tmp_path)
    page, read = await compare(fleet, tmp_path, "/trains", "/trains?day=2027-02-23")
    assert "web-1.1.0" in page
    assert not [name for name in read if "1.0.1" in name]
    async with pages(fleet, tmp_path) as (browser, api):
        for path in ("/promote/shop/uat/web-1.1.0", "/rollback/shop/integration/web"):
            await text(browser, path)
        assert {name for _, name in api.read if name in past(fleet)} == {"web-1.0.1", "web-1.0.2"}


async def test_pages_follow_names_to_releases_that_are_gone(tmp_path: Path) -> None:
    fleet = await aged_fleet(tmp_path)
    for kind, name in (("Release", "web-1.0.1"), ("Release", "web-1.0.0"), ("Promotion", "api-1.0.0-production")):
        prune(fleet, kind, name)
    changes = [each["metadata"] for each in fleet.cluster.all_raw() if each["kind"] == "ChangeRequest"]
    async with pages(fleet, tmp_path) as (browser, _):
        for path in (
            *("/", "/trains", "/calendar", "/delivery", "/pipelines/shop/web", "/pipelines/shop/api"),
            *("/promotions/shop/web-1.0.1-integration", "/releases/shop/api-1.0.0", "/environments/shop/production"),
            *(f"/changes/{each['namespace']}/{each['name']}" for each in changes),
        ):
            await text(browser, path)
        for path in ("/releases/shop/web-1.0.1", "/pipelines/shop/web?release=web-1.0.1"):
            answer = await browser.get(path)
            assert answer.status == 404
            assert "moved to the archive" in await answer.text()


def test_the_store_holds_equal_parts_once_and_no_copy_of_the_manifest() -> None:
    objects, annotations = Objects(), {"kubectl.kubernetes.io/last-applied-configuration": "{}", "team": "shop"}
    for name, environment in (("a", "integration"), ("b", "integration"), ("c", "uat")):
        meta = {"name": name, "namespace": "shop", "annotations": annotations}
        spec = {"releaseRef": {"name": name}, "environmentRef": {"name": environment}}
        objects.put(BY_NAME["Promotion"], {"metadata": meta, "spec": spec})
    held = objects.all(Promotion)
    assert [each.spec.environment_ref.name for each in held] == ["integration", "integration", "uat"]
    assert [each.metadata.annotations for each in held] == [{"team": "shop"}] * 3
    assert len({id(each.metadata.annotations) for each in held}) < len(held)
    assert held[0].spec.environment_ref is held[1].spec.environment_ref


async def test_a_train_does_not_look_empty_to_somebody_who_may_not_read_releases(api: KubeApi, opened: Open) -> None:
    api.people["jo-token"] = FakeUser("jo", rights=READ - {"list releases"})
    answer = await (await opened("jo")).get("/secret/trains")
    assert answer.status == 403
