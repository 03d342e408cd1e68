"""A table of the pasts that a service can have, and of what people then do. See docs/contributing/pasts.md."""

import pytest

pytest.register_assert_rewrite("tests.tables.pasts.actions", "tests.tables.pasts.checks")
