"""What the coverage of an undone deployment says about the work items of the next one."""

from lockflight.api.coverage import Coverage
from lockflight.policy.approvals.coverage import UndoneDeployments, coverage
from tests.unit.policy.retained import build
from tests.unit.policy.tables.cases import by_name


def test_an_undone_deployment_that_lists_no_versions_accounts_for_no_work_items():
    undone = UndoneDeployments({"2.0.0"}, (Coverage(environment="production", since=("1.0.0",)),))
    releases = by_name(*map(build, (1, 2, 3)))
    assert coverage("production", build(3), releases, ["1.0.0"], undone=undone).lacks_work_items
