"""Whether Lockflight created a Helm revision: the recorded number counts, never labels alone."""

import pytest

from lockflight.api.environment import HelmRevision, TargetStatus
from lockflight.api.promotion import ComponentStatus, Promotion
from lockflight.policy.history.target_status import revision_ledger, without_foreign_labels
from lockflight.policy.plans.model import HelmStatus, Revision
from tests.unit.policy.builders import NOW, promotion

API = "payments-api"


def made(name: str, *numbers: int, remediation: str | None = None) -> Promotion:
    """A promotion that made these revisions."""
    found = promotion(name, started=None)
    row = ComponentStatus(name="api", helm_release=API, made=numbers, revision=numbers[-1], state="Deployed")
    execution = {"holder": "operator-1", "fencing": 1, "startedAt": "2026-11-24T10:00:00Z", "remediation": remediation}
    status = found.status.model_validate({**found.status.dump(), "execution": execution})
    return found.model_copy(update={"status": status.model_copy(update={"components": (row,)})})


def target(number: int, promotion_uid: str = "uid-one") -> TargetStatus:
    revisions = (HelmRevision(helm_release=API, revision=number),)
    return TargetStatus.model_construct(
        application="payments", deployed_at=NOW, revisions=revisions, promotion_uid=promotion_uid
    )


def revision(number: int, uid: str) -> Revision:
    return Revision(API, number, HelmStatus.SUPERSEDED, release_digest="d", plan="p", promotion_uid=uid, version="1")


ONE, TWO = made("one", 1), made("two", 2)
FIRST, SECOND = ONE.metadata.uid, TWO.metadata.uid


@pytest.mark.parametrize(
    ("promotions", "targets", "labels", "own"),
    [
        ([ONE, TWO], [], [FIRST, SECOND], [1, 2]),
        # `helm upgrade` by hand copies the label.
        ([ONE], [], [FIRST, FIRST], [1]),
        # Lockflight was about to make revision 2, and somebody else did.
        ([ONE, TWO], [], [FIRST, FIRST], [1]),
        # A rollback keeps the label of the revision that it goes back to.
        ([ONE, made("back", 2, 3, remediation="Rollback")], [], [FIRST, "uid-back", FIRST], [1, 2, 3]),
        # A put-back stands on the environment.
        ([ONE], [target(2)], [FIRST, FIRST], [1, 2]),
        # Its promotion was deleted: the original counts, a copy does not.
        ([TWO], [], ["gone", SECOND], [1, 2]),
        ([made("three", 3)], [], ["gone", "gone", "uid-three"], [1, 3]),
        # A deleted promotion installed it anew. Only the one that the environment shows can have.
        ([ONE], [target(1, "gone")], ["gone", "gone"], [1]),
        ([ONE], [target(1, "gone")], ["forged"], []),
        # A revision that a chart brought, above everything that was recorded.
        ([ONE], [], [FIRST, "forged"], [1]),
    ],
)
def test_foreign_revisions_are_recognized(
    promotions: list[Promotion], targets: list[TargetStatus], labels: list[str], own: list[int]
) -> None:
    history = [revision(number, uid) for number, uid in enumerate(labels, 1)]
    found = without_foreign_labels(history, revision_ledger(promotions, targets))
    assert [r.revision for r in found if r.promotion_uid] == own
    assert all((r.release_digest, r.plan, r.version) == ("", "", "") for r in found if not r.promotion_uid)
