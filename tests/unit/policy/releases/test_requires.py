"""Required applications, and releases that were verified together."""

from datetime import timedelta
from typing import Any

import pytest

from lockflight.api import reasons
from lockflight.api.common import Tier
from lockflight.api.environment import TargetStatus
from lockflight.api.neighbors import MAX_NEIGHBORS, Beside
from lockflight.api.promotion import Outcome, Phase
from lockflight.api.release import Release
from lockflight.policy.plans.model import HelmStatus, Revision
from lockflight.policy.promotions.gate_input import PartialInput
from lockflight.policy.promotions.observed import RelatedApplication
from lockflight.policy.releases.related_applications import (
    NeighborQuery,
    find_neighbor,
    merge_neighbors,
    verified_neighbors,
    verified_together_in,
)
from tests.unit.policy.builders import (
    FIVE,
    NOW,
    altered,
    deployment_record,
    digest,
    meta,
    promotion,
    release,
    revision,
    verdict,
    world,
)

NEEDS = ({"application": "ledger", "version": ">=1.2 <2"},)


def ledger(version: str = "1.3.0", **spec: Any) -> Release:
    """A release of another application."""
    made = release(version, passed=(), **spec)
    given = made.model_dump(mode="json", by_alias=True, exclude_none=True)
    name = f"ledger-{version}"
    return Release.model_validate(
        {
            **given,
            "metadata": meta(name),
            "spec": {**given["spec"], "application": "ledger"},
            "status": {**given["status"], "digest": digest(name[::-1])},
        }
    )


def beside_ledger(needs: bool = True, **given: Any) -> PartialInput:
    """Payments 2.4.0 on its way, with a ledger as its neighbor."""
    tier = given.pop("environment", FIVE[4])
    action = given.pop("action", "Deploy")
    made = release(requires=NEEDS) if needs else release()
    there = RelatedApplication(
        "ledger", **{"release": ledger(), "verified": True, "tested_together_in": ("uat",), **given}
    )
    s = world(release=made, environment=tier, promotion=promotion(to=tier.metadata.name, action=action))
    return altered(s, related_applications={"ledger": there})


CLOSED: tuple[tuple[str, dict[str, Any]], ...] = (
    ("RequirementMissing", {"release": None}),
    ("RequirementNotMet", {"release": ledger("1.1.0")}),
    ("RequirementNotMet", {"release": ledger("2.0.0-rc.1")}),
    ("RequirementNotVerified", {"verified": False}),
    (reasons.REQUIREMENT_CHANGING, {"executing_promotion": "ledger-1.4.0-production"}),
    (reasons.CANNOT_EVALUATE, {"release": None, "problem": "Helm's storage cannot be read"}),
    (reasons.BREAKS_DEPENDENT, {"release": ledger(requires=[{"application": "payments", "version": "<2"}])}),
    (
        reasons.BREAKS_DEPENDENT,
        {
            "needs": False,
            "executing_promotion": "on-its-way",
            "pending_releases": (("on-its-way", ledger(requires=[{"application": "payments", "version": "<2"}])),),
        },
    ),
)


@pytest.mark.parametrize(("reason", "given"), CLOSED)
def test_incompatible_releases_wait(reason: str, given: dict[str, Any]) -> None:
    found = verdict(reasons.REQUIRES, beside_ledger(**given))
    assert (found.outcome, found.reason) == (Outcome.WAITING, reason)
    assert found.retry_at > NOW


@pytest.mark.parametrize(("reason", "given"), CLOSED)
def test_rollbacks_are_warned_but_not_blocked(reason: str, given: dict[str, Any]) -> None:
    found = verdict(reasons.REQUIRES, beside_ledger(action="Rollback", **given))
    assert (found.outcome, found.reason) == (Outcome.PASSED, reasons.REQUIREMENT_IGNORED)
    assert found.message


@pytest.mark.parametrize(
    ("action", "accepted", "is_open"),
    [("Deploy", "<2", False), ("Deploy", ">=2", True), ("Remove", ">=2", False), ("Rollback", "<2", True)],
)
def test_a_dependent_counts_while_its_version_is_unknown(action: str, accepted: str, is_open: bool) -> None:
    dependent = ledger(requires=[{"application": "payments", "version": accepted}])
    unknown = {"release": None, "problem": "Helm's storage cannot be read", "releases": {"ledger-1.3.0": dependent}}
    found = verdict(reasons.REQUIRES, beside_ledger(needs=False, action=action, **unknown))
    assert found.open is is_open
    assert is_open or (found.reason == reasons.CANNOT_EVALUATE and "Helm's storage cannot be read" in found.message)


def test_a_requirement_that_was_not_read_closes_the_gate() -> None:
    s = world(release=release(requires=NEEDS))
    assert verdict(reasons.REQUIRES, s).reason == reasons.CANNOT_EVALUATE


def test_the_gate_does_not_apply_without_requirements() -> None:
    assert verdict(reasons.REQUIRES, world()).outcome is Outcome.NOT_APPLICABLE


def test_the_required_application_must_run_here_verified() -> None:
    found = verdict(reasons.REQUIRES, beside_ledger())
    assert (found.outcome, found.reason) == (Outcome.PASSED, reasons.PASSED)
    assert "ledger-1.3.0" in found.message


@pytest.mark.parametrize("needs", [True, False])
def test_production_warns_of_untested_combinations(needs: bool) -> None:
    there = ledger(requires=[{"application": "payments", "version": ">=2"}])
    found = verdict(reasons.REQUIRES, beside_ledger(needs, release=there, tested_together_in=()))
    assert (found.outcome, found.reason) == (Outcome.PASSED, reasons.NOT_TESTED_TOGETHER)
    assert "never verified together" in found.message


def test_there_are_no_warnings_below_production() -> None:
    found = verdict(reasons.REQUIRES, beside_ledger(environment=FIVE[3], tested_together_in=()))
    assert found.reason == reasons.PASSED


def test_emergencies_cannot_skip_requirements() -> None:
    from lockflight.api.change_records import Bypass

    assert reasons.REQUIRES not in {b.value for b in Bypass}


def there(version: str = "1.3.0", **given: Any) -> Revision:
    """What runs of the ledger."""
    return revision(
        version=version,
        **{
            "helm_release": "ledger-app",
            "release_digest": (ledger(version).status.digest or "").removeprefix("sha256:")[:40],
            "promotion_uid": f"uid-ledger-{version}-production",
            **given,
        },
    )


def place(*promotions: Any, releases: tuple[Release, ...] = (ledger(),)) -> NeighborQuery:
    return NeighborQuery(
        "production", "ledger", {r.metadata.name: r for r in releases}, promotions, ("ledger-archive",)
    )


def brought(**given: Any) -> Any:
    return promotion("ledger-1.3.0-production", release_name="ledger-1.3.0", phase=Phase.SUCCEEDED, **given)


def test_helm_says_what_runs_and_promotions_say_what_is_verified() -> None:
    found = find_neighbor(place(brought(verified=NOW)), [there()])
    assert (found.release, found.verified) == (ledger(), True)
    assert not find_neighbor(place(brought()), [there()]).verified


@pytest.mark.parametrize("status", [HelmStatus.FAILED, HelmStatus.PENDING_UPGRADE, HelmStatus.UNINSTALLING])
def test_a_partly_deployed_release_is_not_verified(status: HelmStatus) -> None:
    assert not find_neighbor(place(brought(verified=NOW)), [there(status=status)]).verified


def test_an_uninstalled_release_does_not_run() -> None:
    assert find_neighbor(place(brought(verified=NOW)), [there(status=HelmStatus.UNINSTALLED)]).release is None


def test_foreign_helm_releases_do_not_count() -> None:
    assert find_neighbor(place(), [there(promotion_uid="")]).release is None


def test_applications_with_a_common_prefix_are_distinguished() -> None:
    other = there(helm_release="ledger-archive-app", release_digest="e" * 40)
    found = find_neighbor(place(), [other])
    assert (found.release, found.problem) == (None, "")


def test_a_deleted_release_has_an_unknown_version() -> None:
    assert "was deleted" in find_neighbor(place(releases=()), [there()]).problem


def test_a_mixture_of_two_releases_has_an_unknown_version() -> None:
    both = [there(), there("1.4.0", helm_release="ledger-web")]
    assert "partly deployed" in find_neighbor(place(releases=(ledger(), ledger("1.4.0"))), both).problem


def row(application: str, verified: Any) -> TargetStatus:
    return TargetStatus(
        application=application,
        namespace="n",
        release=f"{application}-1",
        version="1.0.0",
        digest=digest(application),
        plan_digest=digest("plan"),
        promotion_uid="u",
        promotion="p",
        state="Succeeded",
        deployed_at=NOW,
        verified_at=verified,
    )


def test_applications_verified_before_a_deployment_ran_alongside_it() -> None:
    rows = [row("a", NOW - timedelta(hours=1)), row("b", NOW + timedelta(seconds=1)), row("c", None)]
    assert [b.application for b in verified_neighbors(rows, NOW, ())] == ["a"]


def near(other: Release) -> Beside:
    return Beside(
        application=other.spec.application,
        release=other.metadata.name,
        version=other.spec.version,
        digest=other.status.digest or "",
    )


TIERS = {"local": Tier.LOCAL, "uat": Tier.UAT, "production": Tier.PRODUCTION}
UIDS = {name: f"uid-{name}" for name in TIERS}


def test_releases_count_as_tested_together_in_either_order() -> None:
    one = release(passed=(deployment_record("uat", beside=(near(ledger()),)),))
    assert verified_together_in(one, ledger(), "production", TIERS, UIDS) == ("uat",)
    assert verified_together_in(ledger(), one, "production", TIERS, UIDS) == ("uat",)


@pytest.mark.parametrize(
    "given",
    [
        {"name": "production"},
        {"name": "local"},
        {"name": "gone"},
        {"environment_uid": "another"},
        {"digest": digest("other")},
        {"beside": (near(ledger("1.2.0")),)},
    ],
)
def test_failed_promotions_do_not_prove_a_combination(given: dict[str, Any]) -> None:
    proof = deployment_record(given.pop("name", "uat"), **{"beside": (near(ledger()),), **given})
    assert verified_together_in(release(passed=(proof,)), ledger(), "production", TIERS, UIDS) == ()


def test_tested_combinations_are_unique_and_limited() -> None:
    many = [near(ledger(f"1.{n}.0")) for n in range(MAX_NEIGHBORS + 5)]
    many = [b.model_copy(update={"digest": f"sha256:{n:064x}"}) for n, b in enumerate(many)]
    kept = merge_neighbors(many[:3], [*many, many[-2]])
    assert len(kept) == MAX_NEIGHBORS
    assert kept[-1] == many[-2]
