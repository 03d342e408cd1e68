"""The page of a change tells approvers which objects would be replaced."""

from tests.fakes.kube_api import KubeApi
from tests.unit.web.conftest import BASE, Open


async def test_the_page_of_a_change_says_what_is_replaced(api: KubeApi, opened: Open) -> None:
    change = api.get("ChangeRequest", "payments", "chg-1042")
    replaced = {"object": "StatefulSet/db", "fields": ["spec.volumeClaimTemplates"], "replacement": "Allowed"}
    change["status"]["plans"][0]["immutable"] = [replaced]
    api.put(change)

    page = await (await (await opened("alice")).get(f"{BASE}/changes/payments/chg-1042")).text()

    assert "StatefulSet db (spec.volumeClaimTemplates): it will be deleted and created again" in page
    assert "Its volumes are kept" in page
