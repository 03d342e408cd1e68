"""Pages and commands about one stack read its audit records and the operator's, and say the same as from all."""

from collections.abc import AsyncIterator

import pytest

from lockflight.api.auditrecord import ACTION_LABEL
from lockflight.api.common import STACK_LABEL
from lockflight.operations.audit import trail
from tests.fakes.kube_api import KubeApi, Manifest
from tests.fakes.labels import is_selected
from tests.unit.cli.fakes import FakeApi, run
from tests.unit.web.bank import ROOT
from tests.unit.web.conftest import BASE, Browser, Open
from tests.unit.web.quarter import deployments, quarter

QUARTER = ("--from", "2026-10-01", "--to", "2026-12-31")


def labeled() -> KubeApi:
    """The stack ledger has only records. One of payments has lost its labels."""
    api = quarter()
    for manifest in deployments("cards", 2):
        api.put(manifest)
    api.put({**(model := api.get("Environment", "payments", "production")), "metadata": _in_cards(model)})
    for (kind, _, name), record in api.objects.items():
        if kind == "AuditRecord" and name != "payments-0000000002":
            record["metadata"]["labels"] = {
                STACK_LABEL: record["spec"]["stack"],
                ACTION_LABEL: record["spec"]["action"],
            }
    return api


def _in_cards(environment: Manifest) -> Manifest:
    return {**environment["metadata"], "namespace": "cards", "uid": "cards"}


@pytest.fixture
async def api() -> AsyncIterator[KubeApi]:
    found = labeled()
    async with found.serving():
        yield found


async def text(browser: Browser, path: str) -> str:
    answer = await browser.get(BASE + path)
    assert answer.status == 200
    return await answer.text()


def read_everything(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(trail, "_selectors", lambda *_: (None,))


class Counting(FakeApi):
    def __init__(self, *objects: Manifest) -> None:
        super().__init__(*objects)
        self.stacks_read: set[str] = set()

    def stream(self, kind, namespace, selector=None):
        items = [each for each in self.list(kind, namespace) if is_selected(each, selector)]
        self.stacks_read.update(each["spec"]["stack"] for each in items if each["kind"] == "AuditRecord")
        return iter(sorted(items, key=lambda each: each["metadata"]["name"]))


@pytest.mark.parametrize(
    "command",
    [("population", *QUARTER), ("overview", "2026-Q4"), ("rules", "--env", "production", "--on", "2026-12-01")],
    ids=lambda command: command[0],
)
def test_a_command_reads_no_records_of_other_stacks(command: tuple[str, ...], monkeypatch: pytest.MonkeyPatch) -> None:
    api = Counting(*labeled().objects.values())
    result = run(api, "-n", "payments", "audit", *command)
    assert api.stacks_read == {"payments", ROOT}
    read_everything(monkeypatch)
    assert run(api, "-n", "payments", "audit", *command).output == result.output


def test_a_wrong_label_hides_no_record_from_verification() -> None:
    api = Counting(*labeled().objects.values())
    last = max(key for key in api.objects if key[2].startswith("payments-0"))
    api.objects[last]["metadata"]["labels"][STACK_LABEL] = "ledger"
    api.objects[last]["spec"]["by"] = "mallory"
    result = run(api, "-n", "payments", "audit", "verify", "--chain-only")
    assert result.exit_code == 1
    assert last[2] in result.output


@pytest.mark.parametrize(
    "path", ["/audit?stack=payments", "/audit/rules/payments/production", "/audit/changes.csv?stack=payments"]
)
async def test_a_page_reads_no_records_of_other_stacks(
    api: KubeApi, opened: Open, path: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    browser = await opened("ines")
    page = await text(browser, path)
    assert not [name for kind, name in api.read if kind == "AuditRecord" and name.startswith("cards-")]
    read_everything(monkeypatch)
    assert await text(browser, path) == page


async def test_a_stack_that_is_gone_can_still_be_chosen(opened: Open) -> None:
    browser = await opened("ines")
    assert "ledger" in await text(browser, "/audit?stack=payments")
    assert "-n ledger audit population" in await text(browser, "/audit?stack=ledger")
