"""Which values a rollback would bring back."""

from typing import Any

from lockflight.policy.history.running_revisions import revisions_from_status
from lockflight.ports.errors import UnreachableError
from lockflight.workflow.plans.returning_values import current_values, find_returning_values
from tests.unit.policy import builders as b
from tests.unit.workflow.gather.installation import OLD, TARGET, cases, deployed, failing, row
from tests.unit.workflow.gather.test_gatherer_plans import BACK, replaced
from tests.unit.workflow.target import Target, effective

LARGER = b.environment(values={"replicaCount": 2})


@cases(
    "latest, promotion_uid, is_pending",
    {
        "Lockflight has applied today's": ({"replicaCount": 2}, "uid-later", False),
        "it has applied others": ({"replicaCount": 3}, "uid-later", True),
        "somebody has applied today's by hand": ({"replicaCount": 2}, "", True),
    },
)
async def test_a_rollback_names_the_values_that_return(latest: Any, promotion_uid: str, is_pending: bool) -> None:
    stack = replaced(BACK, LARGER)
    stack.put(deployed(OLD, 3, name="later", at=b.ONE_HOUR_AGO))
    stack.install(revisions_from_status(row(OLD, revision=3, promotion_uid=promotion_uid))[0], **latest)
    found = (await stack.fresh()).observed.returning_values
    assert (found.pointers, found.pending) == (("/replicaCount",), is_pending)


async def test_nothing_returns_with_a_deployment_or_if_the_values_are_the_same() -> None:
    for stack in (replaced(b.promotion(), LARGER), replaced(BACK)):
        assert (await stack.fresh()).observed.returning_values is None


async def test_what_returns_is_unknown_if_the_revision_cannot_be_read() -> None:
    async def unreadable(*_: Any) -> None:
        return None

    s = await replaced(BACK, LARGER).fresh()
    for recorded in (unreadable, failing(UnreachableError("no answer"))):
        stack = replaced(BACK, LARGER)
        stack.helm.recorded = recorded
        problem: Any = await find_returning_values(stack.deps, s, s.release, s.effective, TARGET)
        assert problem.reason == "CannotEvaluate"


@cases("adopts, own", {"adopted": ("production", {}), "regular": (None, {"own": 1})})
def test_an_adopted_release_is_compared_only_with_the_values_of_the_environment(adopts: Any, own: Any) -> None:
    real, _ = current_values(Target().release(adopts=adopts, values={"own": 1}), effective(LARGER), ())
    assert real == {"app": {"replicaCount": 2, **own}}
