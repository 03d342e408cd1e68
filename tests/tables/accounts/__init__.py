"""A table of what happens to a change, and of the channels that have to say so. See docs/contributing/accounts.md."""

import pytest

pytest.register_assert_rewrite(
    "tests.tables.accounts.channels", "tests.tables.accounts.histories", "tests.tables.accounts.people"
)
