"""Whether approvers are warned as for a rollback, which a change does not say that it is."""

from typing import Any

from lockflight.api.consequences import ConsequenceKind
from lockflight.workflow.changes.consequences import with_consequences
from tests.unit.policy import builders as b
from tests.unit.workflow.gather.installation import Installation, cases, row, showing

HERE = (b.deployment_record("production"),)


@cases(
    "running, passed, is_rollback",
    {
        "a lower version that has run here": ("2.5.0", HERE, True),
        "a lower version that has only run elsewhere": ("2.5.0", None, False),
        "a higher version that has run here": ("2.3.1", HERE, False),
        "the version that runs": ("2.4.0", HERE, False),
    },
)
def test_only_a_rollback_warns_of_a_requirement_that_never_ran(running: str, passed: Any, is_rollback: bool) -> None:
    release, change = b.release(passed=passed, requires=[{"application": "ledger", "version": ">=1.1"}]), b.change()
    site = Installation(showing(row(b.release(running))), b.release(running), release)
    kinds = [each.kind for each in with_consequences(site.deps, change, change.status).consequences or ()]
    assert kinds == [ConsequenceKind.LACKS_REQUIREMENT] * is_rollback
