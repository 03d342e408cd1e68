"""The pages tell approvers which data a change deletes."""

from tests.fakes.kube_api import KubeApi
from tests.unit.web.conftest import BASE, Open


async def test_the_pages_name_the_data(api: KubeApi, opened: Open) -> None:
    change = api.get("ChangeRequest", "payments", "chg-1042")
    change["status"]["plans"][0]["removals"] = [
        {"object": "PersistentVolumeClaim/uploads", "effect": "Deleted"},
        {"object": "StatefulSet/db", "effect": "KeptByRollback", "detail": "its volumes"},
    ]
    api.put(change)
    browser = await opened("alice")

    page, board = [await (await browser.get(f"{BASE}/{path}")).text() for path in ("changes/payments/chg-1042", "cab")]

    assert "Deletes data: PersistentVolumeClaim uploads" in page
    assert "Deletes data: PersistentVolumeClaim uploads" in board
    assert "A rollback leaves data behind: StatefulSet db (its volumes)" in page
