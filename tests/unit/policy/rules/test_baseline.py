"""Which Helm revisions live objects are compared with."""

import pytest

from lockflight.policy.history.target_status import baselines, revisions_fingerprint
from lockflight.policy.plans.model import HelmStatus, Revision
from tests.unit.policy.builders import promotion

API = "payments-api"


def revision(number: int, status: str = "deployed", *, uid: str = "p1", name: str = API) -> Revision:
    return Revision(name, number, HelmStatus(status), promotion_uid=uid)


def made(*numbers: int) -> list:  # type: ignore[type-arg]
    from lockflight.api.promotion import ComponentStatus

    rows = tuple(
        ComponentStatus(name="api", helm_release=API, previous_revision=0, revision=n, state="Deployed")
        for n in numbers
    )
    base = promotion()
    return [base.model_copy(update={"status": base.status.model_copy(update={"components": (row,)})}) for row in rows]


def test_a_promoted_revision_is_its_own_baseline() -> None:
    (found,) = baselines([revision(1)], made(1), expected=(), shown=None).releases
    assert found.newest == found.promoted == revision(1)


def test_a_newer_foreign_revision_is_compared_with_the_last_promoted_one() -> None:
    (found,) = baselines([revision(1, "superseded"), revision(2)], made(1), expected=(), shown=None).releases
    assert (found.newest.revision, found.promoted.revision) == (2, 1)


def test_without_promotions_the_deployed_revision_is_the_baseline() -> None:
    (found,) = baselines([revision(4, "superseded"), revision(5)], (), expected=(), shown=None).releases
    assert found.newest == found.promoted == revision(5)


def test_an_unfinished_revision_is_not_compared() -> None:
    found = baselines([revision(1), revision(2, "failed")], made(1, 2), expected=(), shown=None)
    assert (found.releases, found.unfinished) == ((), (API,))


@pytest.mark.parametrize("status", ["failed", "pending-rollback"])
def test_an_unfinished_foreign_revision_does_not_hide_drift(status: str) -> None:
    (found,) = baselines([revision(1), revision(2, status)], made(1), expected=(), shown=None).releases
    assert found.newest == found.promoted == revision(1)


def test_helm_releases_that_lockflight_never_deployed_are_ignored() -> None:
    assert baselines([revision(1, uid="")], (), expected=(), shown=None).releases == ()
    assert revisions_fingerprint([revision(1, uid="")]) == ""


def test_a_deleted_helm_release_is_reported_as_missing() -> None:
    assert baselines([], made(1), [API], shown=None).missing == (API,)


def test_the_fingerprint_lists_the_newest_revisions() -> None:
    assert (
        revisions_fingerprint([revision(1), revision(3), revision(2, name="payments-web")])
        == "payments-api:3,payments-web:2"
    )


def test_a_helm_release_reinstalled_by_hand_is_foreign() -> None:
    found = baselines([revision(1, uid="")], made(1), [API], shown=None)
    assert ([r.revision for r in found.foreign], found.releases, found.missing) == ([1], (), ())


def test_a_revision_without_labels_was_not_made_by_a_promotion() -> None:
    (found,) = baselines([revision(1, "superseded"), revision(2, uid="")], made(1, 2), expected=(), shown=None).releases
    assert (found.newest.revision, found.promoted.revision) == (2, 1)
