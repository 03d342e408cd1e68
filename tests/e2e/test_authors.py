"""A developer with only the rights from the charts answers, edits, and cancels a change."""

from collections.abc import Iterator
from http.cookiejar import CookieJar
from urllib.error import HTTPError
from urllib.parse import urlencode
from urllib.request import HTTPCookieProcessor, ProxyHandler, Request, build_opener
from zoneinfo import ZoneInfo

import pytest

from lockflight.web.local import Access, run
from tests.background import Background
from tests.e2e.stack import Stack
from tests.unit.web.conftest import FORM
from tests.unit.web.test_forms import Page
from tests.waiting import eventually

pytestmark = pytest.mark.embedded

ROOT = "lockflight-system"
PRODUCTION = {"promotesFrom": [], "changeControl": {"normal": {"approvals": [{"role": "cab", "count": 2}]}}}


@pytest.fixture
def background() -> Iterator[Background]:
    with Background() as found:
        yield found


def test_the_author_needs_no_further_rights(stack: Stack, background: Background) -> None:
    def send(form: str, **typed: str) -> str:
        """Returns what the form said."""
        address = f"{entrance.partition('/enter')[0]}/{form}/{stack.name}/chg"
        page = Page(pages.open(address).read().decode(), 200, address)
        try:
            pages.open(Request(address, urlencode(page.values | typed).encode(), FORM))  # noqa: S310
        except HTTPError as error:
            pytest.fail(Page(error.read().decode(), error.code, address).text)
        return page.text

    def facts(action: str) -> list[dict]:
        records = stack.objects("lfaudit", namespace=ROOT, labels=f"lockflight.dev/stack={stack.name}")
        return [record["spec"]["facts"] for record in records if record["spec"]["action"] == action]

    stack.install([{"name": "production", "tier": "Production", "spec": PRODUCTION}])
    release = stack.release("1.0.0")
    stack.change("chg", release)
    stack.approve("chg", "alice")
    deferral = {"role": "cab", "decision": "Withdrawn", "deferred": True, "comment": "Downtime?"}
    stack.append("bob", "lfchg", "chg", "approvals", deferral)
    opened, access = background.loop.create_future(), Access(kubeconfig=str(stack.cluster.kubeconfig("jo")))
    server = run(access, namespaces=[stack.name], root=ROOT, port=0, zone=ZoneInfo("UTC"), opened=opened.set_result)
    entrance, pages = (
        str(background.begin(server, opened)),
        build_opener(ProxyHandler({}), HTTPCookieProcessor(CookieJar())),
    )
    pages.open(entrance)

    send("answer", comment="Five minutes")
    (answer,) = stack.status("lfchg", "chg")["submissions"]
    assert (answer["by"], answer["answers"], answer["generation"]) == ("jo", [1], 1)
    assert "Saving voids the approval of alice (cab)" in send("edit", downtime="5m")
    assert stack.get("lfchg", "chg")["spec"]["impact"]["downtime"] == "5m"

    promote = ("promote", release, "--env", "production", "--change", "chg")
    assert stack.lockflight(*promote, "--reason", "Refunds", person="jo").returncode == 0
    send("cancel", reason="Next quarter")
    stack.wait_for_phase(f"{release}-production", "Rejected")
    eventually(lambda: any(each.get("statedReason") == "Refunds" for each in facts("Finished")), "the sealed reason")
    assert [each["comment"] for each in facts("Submitted")] == ["Five minutes"]
    refused = stack.lockflight(*promote, person="jo")
    assert (refused.returncode, "change new --release" in refused.stderr) == (1, True), refused.stderr
    assert len(stack.objects("lfpromo")) == 1
