"""The pages have no archive. They name the command if something that belongs on them was pruned."""

from collections.abc import AsyncIterator
from datetime import timedelta

import pytest

from tests.fakes.kube_api import KubeApi
from tests.unit.web.bank import NOW, PEOPLE, bank
from tests.unit.web.conftest import BASE, Open


@pytest.fixture
async def api() -> AsyncIterator[KubeApi]:
    """The last promotion to production that was pruned ended 60 days ago."""
    server = KubeApi(*bank(), people=PEOPLE)
    until = f"{NOW - timedelta(days=60):%Y-%m-%dT%H:%M:%SZ}"
    server.get("Environment", "payments", "production")["status"]["pruned"] = {"promotionsUntil": until}
    async with server.serving():
        yield server


async def test_only_a_period_with_pruned_objects_needs_the_archive(opened: Open) -> None:
    browser = await opened("vera")
    for days, is_incomplete in ((30, False), (90, True)):
        answer = await browser.get(f"{BASE}/environments/payments/production?days={days}")
        assert answer.status == 200
        assert ("--archive ARCHIVE" in await answer.text()) == is_incomplete


async def test_what_is_not_in_the_cluster_may_be_in_the_archive(opened: Open) -> None:
    browser = await opened("vera")
    for page, report in (("releases", "release old"), ("changes", "change old"), ("promotions", "release RELEASE")):
        answer = await browser.get(f"{BASE}/{page}/payments/old")
        assert answer.status == 404
        assert f"lockflight -n payments report {report} --archive ARCHIVE" in await answer.text()
