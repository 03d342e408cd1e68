"""The button and the form that resume a paused canary."""

from copy import deepcopy

import pytest

from tests.fakes.kube_api import READ, FakeUser, KubeApi
from tests.unit.web.bank import PEOPLE, at, bank, promotion
from tests.unit.web.conftest import Open
from tests.unit.web.test_forms import send, show

NAME = "payments-2.5.0-integration"
FORM = f"/canary/payments/{NAME}"
PAUSED = {"name": "Rollout/web", "component": "app", "state": "Paused", "role": "sre", "pause": "step-2", "step": 2,
          "steps": 4, "weight": 20, "dueBy": at(0.1)}  # fmt: skip


@pytest.fixture
async def api():
    sam = FakeUser("sam", ("sre",), READ | {"attest evidencetypes/sre", "patch promotions/status"})
    found = KubeApi(*bank(), people=deepcopy(PEOPLE) | {"sam-token": sam})
    found.put(promotion("payments", "payments", "2.5.0", "integration", "Deploying", canaries=[dict(PAUSED)]))
    async with found.serving():
        yield found


@pytest.mark.parametrize("path", [f"/promotions/payments/{NAME}", "/pipelines/payments/payments"])
async def test_only_the_role_is_offered_the_button(opened: Open, path: str) -> None:
    assert FORM in (await show(await opened("sam"), path)).source
    assert FORM not in (await show(await opened("carol"), path)).source


async def test_the_form_resumes_the_pause_that_it_shows_once(api: KubeApi, opened: Open) -> None:
    browser = await opened("sam")
    page = await show(browser, FORM)
    assert "step 2 of 4, weight 20%" in page.text
    assert (await send(browser, page, comment="looks fine")).status == 303
    await send(await opened("sam"), page, comment="looks fine")  # Another replica.
    (entry,) = api.get("Promotion", "payments", NAME)["status"]["attestations"]
    wanted = {"canary": "Rollout/web", "pause": "step-2", "role": "sre", "by": "sam", "comment": "looks fine"}
    assert wanted.items() <= entry.items()


async def test_a_form_that_was_left_open_does_not_resume_a_later_pause(api: KubeApi, opened: Open) -> None:
    browser = await opened("sam")
    page = await show(browser, FORM)
    status = api.get("Promotion", "payments", NAME)["status"]
    status["canaries"][0] |= {"pause": "step-4", "step": 4}
    assert ((await send(browser, page)).status, status["attestations"]) == (409, [])
