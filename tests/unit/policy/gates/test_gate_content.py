"""Source, Artifacts, Evidence, Hold and Version: what the release is made of."""

from typing import Any

import pytest

from lockflight.api import reasons
from lockflight.api.environment import ImagePolicy
from lockflight.api.promotion import Outcome
from lockflight.policy.gates.artifacts import satisfies_policy
from lockflight.policy.plans.model import HelmStatus, PlanProblem
from tests.unit.policy.builders import (
    IMAGE,
    OTHER_IMAGE,
    change,
    component,
    deployment_record,
    digest,
    environment,
    planned,
    promotion,
    release,
    revision,
    verdict,
    world,
)

TAGGED = environment(entry={"branches": ["main", "develop"], "taggedOnly": True})


@pytest.mark.parametrize(
    ("source", "reason"),
    [
        ({"branch": "main", "tag": "v2.4.0"}, reasons.PASSED),
        ({"branch": "develop", "tag": "2.4.0"}, reasons.PASSED),
        ({"branch": "feature/x", "tag": "v2.4.0"}, reasons.BRANCH_NOT_ALLOWED),
        ({"tag": "v2.4.0"}, reasons.BRANCH_NOT_ALLOWED),
        (None, reasons.BRANCH_NOT_ALLOWED),
        ({"branch": "main"}, reasons.NOT_TAGGED),
        ({"branch": "main", "tag": "v2.4.1"}, reasons.NOT_TAGGED),
        ({"branch": "main", "tag": "release-2.4.0"}, reasons.NOT_TAGGED),
        ({"branch": "main", "tag": "vv2.4.0"}, reasons.NOT_TAGGED),
    ],
)
def test_the_source_must_be_merged_and_tagged(source: dict[str, Any] | None, reason: str) -> None:
    found = verdict(reasons.SOURCE, world(environment=TAGGED, release=release(source=source)))
    assert found.reason == reason
    assert found.outcome is (Outcome.PASSED if reason == reasons.PASSED else Outcome.DENIED)


def test_without_requirements_any_source_may_enter() -> None:
    assert verdict(reasons.SOURCE, world(release=release(source=None))).outcome is Outcome.NOT_APPLICABLE
    s = world(environment=TAGGED, promotion=promotion(action="Rollback"), release=release(source=None))
    assert verdict(reasons.SOURCE, s).outcome is Outcome.NOT_APPLICABLE


DIGEST = "@" + digest("x")


@pytest.mark.parametrize(
    ("image", "by_digest", "versioned"),
    [
        ("registry.example/app" + DIGEST, True, True),
        ("registry.example/app:1.0" + DIGEST, True, True),
        ("registry.example/app:latest" + DIGEST, True, True),
        ("registry.example/app:1.0", False, True),
        ("app:1.0", False, True),
        ("registry.example/app", False, False),
        ("registry.example:5000/app", False, False),
        ("registry.example:5000/app:1.0", False, True),
        ("registry.example/app:latest", False, False),
        ("registry.example/app@sha256:short", False, False),
        ("registry.example/app:latest@sha256:" + "A" * 64, False, False),
    ],
)
def test_images_must_be_as_precise_as_required(image: str, by_digest: bool, versioned: bool) -> None:
    assert satisfies_policy(image, ImagePolicy.DIGEST) is by_digest
    assert satisfies_policy(image, ImagePolicy.VERSIONED) is versioned
    assert satisfies_policy(image, ImagePolicy.ANY)


def test_production_takes_images_by_digest_only() -> None:
    found = verdict(reasons.ARTIFACTS, world(plan=planned(images=("registry.example/app:1.0",))))
    assert (found.outcome, found.reason) == (Outcome.DENIED, reasons.IMAGE_NOT_PINNED)
    assert "registry.example/app:1.0 of component app" in found.message


def test_an_untested_image_is_reported_with_its_component() -> None:
    found = verdict(reasons.ARTIFACTS, world(plan=planned(images=(IMAGE, OTHER_IMAGE))))
    assert (found.outcome, found.reason) == (Outcome.DENIED, reasons.IMAGE_NOT_TESTED_UPSTREAM)
    assert f"{OTHER_IMAGE} of component app" in found.message
    assert IMAGE not in found.message


def test_the_same_digest_with_another_tag_is_the_same_image() -> None:
    tagged = IMAGE.replace("@", ":2.4.0@")
    assert verdict(reasons.ARTIFACTS, world(plan=planned(images=(tagged,)))).open
    assert verdict(reasons.ARTIFACTS, world(release=release(passed=(deployment_record(images=(tagged,)),)))).open


def test_images_with_and_without_digest_differ() -> None:
    lenient = environment("uat", "SystemTest", promotesFrom=["integration"])
    rows = (deployment_record("integration", images=("registry.example/app:1.0" + DIGEST,)),)
    s = world(environment=lenient, release=release(passed=rows), plan=planned(images=("registry.example/app:1.0",)))
    assert verdict(reasons.ARTIFACTS, s).reason == reasons.IMAGE_NOT_TESTED_UPSTREAM


def test_an_environment_can_allow_its_own_images() -> None:
    where = environment(entry={"images": {"local": [OTHER_IMAGE]}})
    assert verdict(reasons.ARTIFACTS, world(environment=where, plan=planned(images=(IMAGE, OTHER_IMAGE)))).open


def test_images_that_ran_upstream_unsigned_do_not_count() -> None:
    rows = (deployment_record("uat", signed_off_at=None),)
    found = verdict(reasons.ARTIFACTS, world(release=release(passed=rows)))
    assert (found.outcome, found.reason) == (Outcome.WAITING, reasons.UPSTREAM_NOT_PASSED)


def test_images_that_ran_in_a_local_environment_only_do_not_count() -> None:
    where = environment(promotesFrom=["local", "uat"], require="Any")
    rows = (deployment_record("local", images=(OTHER_IMAGE,)), deployment_record("uat"))
    s = world(environment=where, release=release(passed=rows), plan=planned(images=(OTHER_IMAGE,)))
    assert verdict(reasons.ARTIFACTS, s).reason == reasons.IMAGE_NOT_TESTED_UPSTREAM


def test_an_entry_environment_has_no_upstream_to_compare_with() -> None:
    where = environment(promotesFrom=[])
    s = world(environment=where, release=release(passed=()), plan=planned(images=(OTHER_IMAGE,)))
    assert verdict(reasons.ARTIFACTS, s).open


def test_a_changed_chart_is_denied() -> None:
    made = release(components=[component("app"), component("web")])
    pinned = made.status.components
    swapped = made.status.model_copy(
        update={"components": (pinned[0], pinned[1].model_copy(update={"chart_digest": digest("swapped")}))}
    )
    s = world(release=made.model_copy(update={"status": swapped}), plan=planned("app", "web"))
    found = verdict(reasons.ARTIFACTS, s)
    assert (found.outcome, found.reason) == (Outcome.DENIED, "ChartNotPinned")
    assert "web" in found.message


@pytest.mark.parametrize("plan", [None, PlanProblem("RenderFailed", "bad values", final=True)])
def test_without_a_plan_nothing_is_known_about_artifacts(plan: PlanProblem | None) -> None:
    assert verdict(reasons.ARTIFACTS, world(plan=plan)).reason == reasons.PLAN_MISSING


TESTED = environment(entry={"evidence": ["unit-tests", "pen-test"]})


@pytest.mark.parametrize(
    ("given", "reason"),
    [
        ({"unit-tests": "Passed", "pen-test": "Passed", "extra": "Failed"}, reasons.PASSED),
        ({"unit-tests": "Passed"}, reasons.EVIDENCE_MISSING),
        ({}, reasons.EVIDENCE_MISSING),
        ({"unit-tests": "Failed", "pen-test": "Passed"}, reasons.EVIDENCE_FAILED),
        ({"unit-tests": "Failed"}, reasons.EVIDENCE_FAILED),
    ],
)
def test_all_required_evidence_must_have_passed(given: dict[str, str], reason: str) -> None:
    evidence = [{"type": kind, "result": result} for kind, result in given.items()]
    found = verdict(reasons.EVIDENCE, world(environment=TESTED, release=release(evidence=evidence)))
    assert found.reason == reason
    assert found.open is (reason == reasons.PASSED)


def test_a_passed_result_does_not_outweigh_a_failed_one() -> None:
    evidence = [
        {"type": "unit-tests", "result": "Failed"},
        {"type": "unit-tests", "result": "Passed"},
        {"type": "pen-test", "result": "Passed"},
    ]
    found = verdict(reasons.EVIDENCE, world(environment=TESTED, release=release(evidence=evidence)))
    assert found.reason == reasons.EVIDENCE_FAILED


def test_a_release_on_hold_cannot_enter_further_environments() -> None:
    held = release(hold={"reason": "found in triage"})
    found = verdict(reasons.HOLD, world(release=held))
    assert (found.outcome, found.reason) == (Outcome.WAITING, reasons.RELEASE_HELD)
    assert "found in triage" in found.message


def test_a_release_on_hold_is_not_deployed_again_where_it_was_verified() -> None:
    reached = release(hold={"reason": "x"}, passed=(deployment_record("uat"), deployment_record("production")))
    assert not verdict(reasons.HOLD, world(release=reached)).open
    failed = release(
        hold={"reason": "x"}, passed=(deployment_record("uat"), deployment_record("production", verified_at=None))
    )
    assert not verdict(reasons.HOLD, world(release=failed)).open


def test_a_change_on_hold_blocks_its_promotion() -> None:
    found = verdict(reasons.HOLD, world(changes=(change(hold={"reason": "wait for Ann"}),)))
    assert (found.reason, "wait for Ann" in found.message) == (reasons.CHANGE_HELD, True)


@pytest.mark.parametrize(
    ("runs", "version", "open_"),
    [
        ("2.3.1", "2.4.0", True),
        ("2.4.0", "2.4.0", True),
        ("2.4.1", "2.4.0", False),
        ("2.10.0", "2.9.0", False),
        ("2.4.0", "2.4.0-rc.1", False),
        ("2.4.0-rc.1", "2.4.0", True),
        ("2.4.0_cfg.2", "2.4.0+cfg.1", False),
        ("", "2.4.0", True),
    ],
)
def test_a_lower_version_needs_an_explicit_rollback(runs: str, version: str, open_: bool) -> None:
    made = release(version)
    found = verdict(reasons.VERSION, world(release=made, revisions=(revision(version=runs),)))
    assert found.open is open_
    if not open_:
        assert (found.outcome, found.reason) == (Outcome.DENIED, reasons.DOWNGRADE)
        assert found.steps[0].what == f"create a release with a higher version than {runs.replace('_', '+')}", (
            "it never ran here"
        )


def test_the_highest_version_among_the_components_counts() -> None:
    mixed = (revision(version="2.3.1"), revision(version="2.5.0", helm_release="payments-web"))
    assert not verdict(reasons.VERSION, world(revisions=mixed)).open


def test_only_deployed_revisions_count_as_running() -> None:
    after_rollback = (
        revision(1, "2.3.1", status=HelmStatus.SUPERSEDED),
        revision(2, "2.5.0", status=HelmStatus.SUPERSEDED),
        revision(3, "2.3.1"),
    )
    assert verdict(reasons.VERSION, world(revisions=after_rollback)).open


def test_a_version_that_cannot_be_read_closes_the_gate() -> None:
    found = verdict(reasons.VERSION, world(revisions=(revision(version="latest"),)))
    assert (found.outcome, found.reason) == (Outcome.WAITING, reasons.CANNOT_EVALUATE)


def test_a_rollback_may_lower_the_version() -> None:
    s = world(promotion=promotion(action="Rollback"), revisions=(revision(version="9.0.0"),))
    assert verdict(reasons.VERSION, s).outcome is Outcome.NOT_APPLICABLE
