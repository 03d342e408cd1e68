"""What the pages show and offer after a migration has failed."""

import re

from tests.fakes.kube_api import KubeApi
from tests.unit.web.conftest import Open
from tests.unit.web.test_forms import api as api
from tests.unit.web.test_forms import show
from tests.workflow.company import live
from tests.workflow.history.test_migrations import MIGRATION, NO_WAY_BACK, OLD, hotfix_of, migration_has_failed


async def test_the_board_has_the_plan_and_only_a_right_fix_is_offered(
    api: KubeApi, opened: Open, tmp_path, monkeypatch
) -> None:
    company = await live(tmp_path / "process")
    await migration_has_failed(company)
    await company.build("payments", "1.1.1", **hotfix_of(OLD))
    await company.build("payments", "1.1.2", irreversible=["app"], **hotfix_of(MIGRATION))
    monkeypatch.setattr("tests.unit.web.conftest.NOW", company.clock.now())
    api.objects = KubeApi(*company.cluster.all_raw()).objects
    browser = await opened("jo")

    board = (await show(browser, "/")).text
    for words in (NO_WAY_BACK, "change chg-2: RollForward", "1. Stop the batch jobs.", f"--hotfix-of {MIGRATION}"):
        assert words in board

    pipeline = (await show(browser, "/pipelines/payments/payments")).source
    assert set(re.findall(r"/emergency/payments/production/payments([^\"]*)", pipeline)) == {"?deploy=payments-1.1.2"}
    assert "/rollback/payments/production/" not in pipeline
    form = (await show(browser, "/emergency/payments/production/payments?deploy=payments-1.1.2")).text
    assert ("Raise the emergency" in form, "1.1.1" in form) == (True, False)
