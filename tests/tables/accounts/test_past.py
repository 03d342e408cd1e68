"""No document takes back what it has said about the past."""

import pytest

from tests.tables.accounts.past import changes_of_the_past


@pytest.mark.parametrize("name", ["train", "second_thoughts", "second_attempt", "refused_emergency"])
async def test_no_statement_about_the_past_changes_later(name, tmp_path):
    found = await changes_of_the_past(name, tmp_path)

    assert found.statements > 100
    assert not found.changes, "\n".join(found.changes)
