"""The forms for an incident, after maya has rolled 1.1.0 back."""

import pytest

from tests.unit.web.test_forms import ACTORS, EMERGENCY, ROLLBACK, KubeApi, show
from tests.workflow.company import live
from tests.workflow.fixes import candidate_is_live


@pytest.fixture
async def api(tmp_path):
    company = await live(tmp_path)
    await candidate_is_live(company)
    await company.run("maya", "rollback payments --env production --reason INC-1")
    await company.build("payments", "1.1.1")
    found = KubeApi(*(each for each in company.cluster.all_raw() if each["kind"] != "AuditRecord"), people=ACTORS)
    async with found.serving():
        yield found


@pytest.mark.parametrize("path", [ROLLBACK, EMERGENCY])
async def test_a_second_rollback_is_not_offered(opened, path):
    page = await show(await opened("jo"), path)
    assert "payments-1.1.0 was already rolled back in production to payments-1.0.0, by maya" in page.text
    assert '<form class="action"' not in page.source


async def test_an_emergency_fix_names_the_rolled_back_version_that_it_contains(opened):
    page = await show(await opened("jo"), f"{EMERGENCY}?deploy=payments-1.1.1")
    assert "payments-1.1.1 contains payments-1.1.0, which was in production before. Rolled back by maya" in page.text
    assert "Another version instead: 1.1.0 (taken back before)" in page.text
