"""Choosing a person in the sample bank has the protections of ``lockflight ui``."""

import asyncio
from collections.abc import AsyncIterator
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path

import pytest
from aiohttp import ClientSession, CookieJar
from click.testing import CliRunner
from yarl import URL

from lockflight.cli.main import cli
from lockflight.demo.bank.company import EMPLOYEES
from lockflight.demo.bank.entrance import serve_bank
from tests.documents import ROOT
from tests.fakes.kube_api import FakeUser, KubeApi
from tests.unit.web.bank import PEOPLE, bank
from tests.unit.web.conftest import FORM, kubeconfig_for


@dataclass
class Bank:
    """The pages, and the browser that has entered them."""

    address: URL
    browser: ClientSession

    @property
    def people(self) -> URL:
        return self.address.parent / "people"

    async def choose(self, name: str, headers: dict[str, str] = FORM) -> int:
        async with self.browser.post(
            self.people, data={"person": name}, headers=headers, allow_redirects=False
        ) as sent:
            return sent.status

    async def page(self, path: str) -> str:
        async with self.browser.get(self.address.parent / path) as answer:
            return await answer.text()

    async def is_chosen(self, name: str) -> bool:
        return f">{name}</a>" in await self.page("me")


@pytest.fixture
async def entered(tmp_path: Path) -> AsyncIterator[Bank]:
    people = {f"{each.name}-token": FakeUser(each.name) for each in EMPLOYEES}
    people["alice-token"] = PEOPLE["alice-token"]
    people["lena-token"] = FakeUser("lena", only_in=("lending",))
    api = KubeApi(*bank(), people=people)

    def kubeconfig_of(name: str) -> Path:
        (tmp_path / name).write_text(kubeconfig_for(api.url, f"{name}-token"))
        return tmp_path / name

    async with api.serving(), ClientSession(cookie_jar=CookieJar(unsafe=True)) as browser:
        address = asyncio.get_running_loop().create_future()
        pages = asyncio.create_task(serve_bank(kubeconfig_of, address.set_result))
        await asyncio.wait({pages, address}, return_when=asyncio.FIRST_COMPLETED)
        async with browser.get(address.result()) as answer:
            assert (answer.status, answer.url.name) == (200, "people")
        yield Bank(URL(address.result()), browser)
        pages.cancel()
        with suppress(asyncio.CancelledError):
            await pages


async def test_the_chosen_person_has_only_their_own_rights_and_tasks(entered: Bank) -> None:
    rows = (await entered.page("people")).split('<div id="')
    assert [row.partition('"')[0] for row in rows if " to approve" in row] == ["alice"]

    assert await entered.choose("alice") == 303
    assert await entered.is_chosen("alice")
    assert "stack-payments" in await entered.page("")

    assert await entered.choose("lena") == 303
    assert "stack-payments" not in await entered.page("")


async def test_only_a_button_in_the_browser_that_entered_chooses_one_of_the_sample_people(entered: Bank) -> None:
    assert entered.address.host == "127.0.0.1"
    assert await entered.choose("alice", {"Sec-Fetch-Site": "cross-site", "Sec-Fetch-Mode": "navigate"}) == 403
    assert await entered.choose("alice", {"Sec-Fetch-Site": "same-origin", "Sec-Fetch-Mode": "cors"}) == 403
    assert await entered.choose("alice", {}) == 403
    assert await entered.choose("alice", FORM | {"Host": "bank.example"}) == 421
    assert await entered.choose("admin") == 404
    async with ClientSession() as other:
        assert await Bank(entered.address, other).choose("alice") == 401
        for address in (entered.people, entered.address):
            async with other.get(address) as answer:
                assert answer.status == 401
                assert answer.headers["X-Frame-Options"] == "DENY"

    assert await entered.is_chosen("quinn")


@pytest.mark.parametrize("cluster", ["kubeconfig", "kind"])
def test_the_bank_refuses_every_cluster_but_the_embedded_one(cluster: str) -> None:
    result = CliRunner().invoke(cli, ["demo", "--bank"], env={"LOCKFLIGHT_CLUSTER": cluster})
    assert result.exit_code == 2
    assert "only on the embedded cluster" in result.output


def test_the_operators_image_cannot_choose_a_person() -> None:
    assert serve_bank.__module__.split(".")[1] in (ROOT / "tools/image-excludes.txt").read_text().split()
