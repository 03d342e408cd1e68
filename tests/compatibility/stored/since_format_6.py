"""The situations of ``record.py`` for what format 6 added. They run with the released commit's tests.

Each gets an empty folder, and returns its world.
"""

from unittest.mock import patch

from lockflight.policy.audit.retention import finished
from tests.workflow.audit import test_release_retention as retention
from tests.workflow.company import live
from tests.workflow.histories import test_debts as debts
from tests.workflow.histories import test_undoing as undoing
from tests.workflow.retention import prune
from tests.workflow.world import INTEGRATION, FakeWorld


async def candidate_would_undo_a_fix(folder):
    """1.1.0 is approved for the train of February 23, and lacks the values of emergency switch-off."""
    company = await live(folder)
    await undoing.switched_off(company)
    return company


async def loss_of_a_fix_accepted(folder):
    company = await candidate_would_undo_a_fix(folder)
    await company.run("carl", f"approve {undoing.CHANGE} --accept-loss switch-off")
    return company


async def train_held(folder):
    """1.1.0 is approved for the train of February 23."""
    company = await live(folder)
    await undoing.approved_candidate(company)
    await company.run("rita", "train hold --reason Legal")
    return company


async def debts_lapsed(folder):
    company = await live(folder)
    await debts.emergency(company)
    await company.run("jo", "rollback payments --env production --reason worse")
    return company


async def builds_pruned(_):
    """Of six builds, the first three have moved to the archive."""
    fake = FakeWorld()
    await fake.environment("integration", INTEGRATION)
    await retention.deploy_many(fake)
    await fake.advance(days=15)
    with patch.object(finished, "KEPT_PROMOTIONS", retention.KEPT):
        await prune(fake)
    return fake


SITUATIONS = (candidate_would_undo_a_fix, loss_of_a_fix_accepted, train_held, debts_lapsed, builds_pruned)
