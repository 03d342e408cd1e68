"""A table of what happens to a change, and of the channels that have to say so. See docs/contributing/accounts.md.

The people of its histories write down what they do, and put a unique mark into each text, so the right answers never
come from Lockflight. A cell is one fact about one change in one channel, and ``table`` says what is due in it:

- The page, ``approve``, ``change review``, ``diff``, the record, and the evidence pack show every fact. The last two
  and ``audit show`` also give the time and the end of each decision.
- The page Audit and its CSV name exactly the approvals that counted, and Delivery counts a deployment under its train.
- Each other channel shows the fact, names its kind, or omits it for a reason that the table states.
- No channel denies a fact or shows a secret value.

Only ``tests/tables/transcripts`` checks the order of facts.
"""

import pytest

pytest.register_assert_rewrite(
    "tests.tables.accounts.channels", "tests.tables.accounts.histories", "tests.tables.accounts.people"
)
