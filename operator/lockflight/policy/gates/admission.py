"""Gate Admission: the API server enforces the policies that protect approvals and target namespaces.

Without those admission policies, anybody could forge an approval. The operator regularly checks them in a "self-test",
and this gate only reads its last result.
"""

from datetime import datetime
from typing import Final

from lockflight.api import reasons
from lockflight.api.common import Tier
from lockflight.api.next_steps import PLATFORM_TEAM
from lockflight.policy.common.gate_steps import in_progress, repair
from lockflight.policy.common.verdicts import RECHECK_INTERVAL, Verdict, passed, waiting
from lockflight.policy.gates.gate import Gate
from lockflight.policy.gates.unknown import not_read
from lockflight.policy.plans.model import Advice
from lockflight.policy.promotions.gate_input import GateInput

_FIX_ON_HUB: Final = Advice(
    PLATFORM_TEAM,
    "reinstall the admission policies (helm upgrade of the operator's chart, or lockflight guard policies FOLDER if "
    "the API server loads them from files), and check the API server's audit log for who changed them",
)
_TESTING: Final = "the operator to test the admission policies"


def evaluate(inputs: GateInput, now: datetime) -> Verdict:
    """See docs/gates/admission.md."""
    self_test, recheck_at = inputs.observed.admission, now + RECHECK_INTERVAL
    if self_test is None:
        return waiting(
            reasons.SELF_TEST_PENDING,
            "the self-test of the admission policies has not run yet: wait a few seconds",
            in_progress(inputs.request, _TESTING),
            retry_at=recheck_at,
        ).consequence_of(reasons.BINDING)
    if self_test.problems:
        steps = (repair(inputs.request, each.who, each.what, each.command) for each in self_test.fixes or [_FIX_ON_HUB])
        return waiting(reasons.POLICIES_NOT_ENFORCED, "; ".join(self_test.problems), *steps, retry_at=recheck_at)
    if self_test.unknown:
        again = in_progress(inputs.request, f"{_TESTING} again; if this stays, tell the platform team")
        return not_read(inputs, "; ".join(self_test.unknown), again, retry_at=recheck_at)
    other_webhooks = (
        f"; other webhooks may modify objects: {', '.join(self_test.other_mutators)}"
        if self_test.other_mutators
        else ""
    )
    return passed(f"the admission policies are unchanged and enforced{other_webhooks}")


GATE: Final = Gate(
    reasons.ADMISSION,
    evaluate,
    lowest_tier=Tier.UAT,
    guards_drift_reverts=True,
    stops_deployment=True,
    no_obstacles=frozenset({reasons.SELF_TEST_PENDING}),
    asks_for=lambda _spec: ("admission policies in force", "the platform team"),
)
