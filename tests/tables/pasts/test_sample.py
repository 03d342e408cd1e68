"""A few cells that take each past and each action once, for a quick look after a change."""

import pytest

from tests.tables.pasts.actions import ACTIONS
from tests.tables.pasts.checks import check_cell
from tests.tables.pasts.pasts import PASTS

SAMPLE = (
    ("new", "train", "command"),
    ("installed", "new_values", "command"),
    ("adopted", "emergency", "command"),
    ("adopted_with_reused_defaults", "hotfix", "command"),
    ("adopted_and_hotfixed", "hotfix", "command"),
    ("patched", "rollback", "command"),
    ("hotfixed", "config_release", "command"),
    ("rolled_back", "standard_change", "yaml"),
    ("irreversible", "rollback", "yaml"),
    ("removed", "freeze", "yaml"),
    ("gone_and_removed", "train", "command"),
    ("removal_failed", "failed_deployment", "yaml"),
    ("removal_failed", "revert_of_drift", "yaml"),
    ("renamed", "hold", "command"),
    ("known_by_its_old_name", "freeze", "command"),
    ("removed_and_returned", "removal_before_the_train", "yaml"),
    ("renamed", "hold_of_train", "yaml"),
    ("moved", "removal", "command"),
    ("left_and_returned", "revert_of_drift", "command"),
    ("pruned", "rollback", "command"),
    ("moving_tag", "rollback", "command"),
    ("major_chart_upgrade", "rollback", "yaml"),
    ("in_two_clusters", "emergency", "yaml"),
    ("in_two_clusters", "removal", "yaml"),
    ("deployed_by_argo_cd", "rollback", "yaml"),
    ("deployed_by_flux", "new_values", "yaml"),
)


def test_it_has_every_past_and_every_action():
    assert {past for past, _, _ in SAMPLE} == PASTS.keys()
    assert {action for _, action, _ in SAMPLE} == ACTIONS.keys()


@pytest.mark.parametrize(("past", "action", "way"), SAMPLE)
async def test_cell(past, action, way, tmp_path):
    await check_cell(past, action, way, tmp_path)
