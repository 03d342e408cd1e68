"""A standard change passes only within its approved pattern."""

import json
from dataclasses import replace
from datetime import UTC, datetime, timedelta
from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st

from lockflight.api import reasons
from lockflight.api.common import RiskLevel
from lockflight.api.promotion import Outcome
from lockflight.api.standardchange import VersionBump
from lockflight.policy.changes.standard import PatternTarget, covers, exceeding
from lockflight.policy.plans import footprint
from lockflight.policy.plans.comparison import changed_objects
from lockflight.policy.plans.difference import compare_with_plan, version_step
from lockflight.policy.plans.model import Footprint, Plan, PlannedStep, PlanProblem
from tests.unit.policy.builders import altered, approval, change, environment, planned, verdict
from tests.unit.policy.catalog import APPROVED, deployment, part, patch_world, standard, standard_change, standard_use

TAG = {"image": {"tag": "2.3.1"}}
ROLE = {"kind": "Role", "metadata": {"name": "reader"}}


def test_a_patch_upgrade_passes_without_approval() -> None:
    s = patch_world()
    assert verdict(reasons.CHANGE_CONTROL, s).outcome is Outcome.PASSED
    found = verdict(reasons.STANDARD_PATTERN, s)
    assert found.outcome is Outcome.PASSED
    assert "version 2.3.1 → 2.3.2 (Patch)" in found.message
    assert found.retry_at == datetime(2027, 7, 1, tzinfo=UTC)


@pytest.mark.parametrize(
    ("after", "named"),
    [
        ({"values": {"image": {"tag": "2.3.2"}, "replicas": 9}}, "values /replicas (allowed: /image/tag)"),
        ({"values": {"image": "2.3.2"}}, "values /image"),
        ({"objects": (deployment(), ROLE)}, "Role reader added (allowed kinds: Deployment)"),
        ({"chart_version": "2.4.0"}, "chart of payments-app 2.3.1 → 2.4.0 (Minor), allowed is Patch"),
        ({"chart_version": "2.2.0"}, "chart of payments-app 2.3.1 → 2.2.0 (Down), lower versions are never allowed"),
        ({"chart": "elsewhere"}, "chart of payments-app payments → elsewhere"),
        ({"name": "payments-web"}, "component payments-web added"),
    ],
)
def test_differences_beyond_the_pattern_are_listed(after: dict[str, Any], named: str) -> None:
    given_ = {"values": TAG, **after}
    objects = given_.pop("objects", (deployment(),))
    found = verdict(reasons.STANDARD_PATTERN, patch_world((part(values=TAG),), (part(*objects, **given_),)))
    assert (found.outcome, found.reason) == (Outcome.WAITING, reasons.PATTERN_EXCEEDED)
    assert named in found.message
    assert found.message.endswith("create a normal change")


def test_external_steps_are_never_covered() -> None:
    s = patch_world()
    assert isinstance(s.observed.plan, Plan)
    step = PlannedStep("load", 1, "ops", "Load the tariffs.", timedelta(hours=1))
    found = verdict(reasons.STANDARD_PATTERN, altered(s, plan=replace(s.observed.plan, steps=(step,))))
    assert found.reason == reasons.PATTERN_EXCEEDED
    assert "step load, taken by others (ops): Load the tariffs. (external steps are not allowed)" in found.message


def test_all_differences_beyond_the_pattern_are_listed_at_once() -> None:
    after = part(deployment(), ROLE, values={"debug": True}, chart_version="3.0.0")
    message = verdict(reasons.STANDARD_PATTERN, patch_world((part(),), (after,), version="2.5.0")).message
    for words in ("version 2.3.1 → 2.5.0 (Minor)", "(Major)", "/debug", "Role reader"):
        assert words in message


def test_version_labels_and_checksums_are_ignored() -> None:
    labels = {"helm.sh/chart": "payments-2.3.1", "app.kubernetes.io/version": "2.3.1", "app": "payments"}
    before = deployment(labels=labels, annotations={"checksum/config": "abc"})
    after = deployment(
        labels={**labels, "helm.sh/chart": "payments-2.3.2"}, annotations={"checksum/config": "def", "note": "x"}
    )
    assert part(before).objects != part(after).objects
    after["metadata"]["annotations"].pop("note")
    assert part(before).objects == part(after).objects


def test_a_secret_names_its_keys_unless_it_gets_others() -> None:
    def secret(**data: str) -> dict[str, Any]:
        return {"kind": "Secret", "metadata": {"name": "db"}, "data": data}

    def changed(**data: str) -> list[str]:
        return list(map(str, changed_objects([part(secret(password="YQ=="))], [part(secret(**data))])))

    assert (changed(password="Yg=="), changed(user="YQ==")) == (["Secret db: password changed"], ["Secret db changed"])


def test_values_that_come_from_secrets_are_not_compared() -> None:
    running = part(values={"db": {"password": "old", "host": "a"}})
    public = {"db": {"password": "<Secret db>", "host": "a"}}
    after = part(values={"db": {"password": "new", "host": "a"}}, public=public)
    plan = replace(planned(), parts=(after,))
    assert compare_with_plan([running], plan, before="2.3.1", after="2.3.2").values == ()


@pytest.mark.parametrize(
    ("spoilt", "reason"),
    [
        ({"standard_change": None}, reasons.STANDARD_CHANGE_MISSING),
        ({"standard_change": standard("alice@example")}, reasons.CATALOG_APPROVALS_MISSING),
        ({"standard_change": standard("alice@example", "alice@example")}, reasons.CATALOG_APPROVALS_MISSING),
        ({"standard_change": standard("alice@example", "gina@example")}, reasons.CATALOG_APPROVALS_MISSING),
        (
            {"standard_change": standard("alice@example", "bob@example", validUntil="2026-11-30")},
            reasons.STANDARD_CHANGE_EXPIRED,
        ),
        (
            {
                "standard_change": standard("alice@example", "bob@example", maxUses=1),
                "standard_uses": (standard_use(),),
            },
            reasons.STANDARD_CHANGE_EXPIRED,
        ),
        ({"standard_uses": (standard_use(outcome="Failed"),)}, reasons.STANDARD_CHANGE_SUSPENDED),
        ({"running_footprints": ()}, reasons.NO_RUNNING_RELEASE),
        ({"running_footprints": None}, reasons.CANNOT_EVALUATE),
        ({"running_footprints": PlanProblem("HelmStorageUnreadable", "no answer")}, reasons.CANNOT_EVALUATE),
        ({"plan": None}, reasons.PLAN_MISSING),
    ],
)
def test_unknown_changes_close_the_gate(spoilt: dict[str, Any], reason: str) -> None:
    found = verdict(reasons.STANDARD_PATTERN, altered(patch_world(), **spoilt))
    assert (found.outcome, found.reason) == (Outcome.WAITING, reason)


def test_an_edited_pattern_needs_new_approvals() -> None:
    approved = APPROVED.status
    edited = standard(generation=2, title="More")
    s = altered(patch_world(), standard_change=edited.model_copy(update={"status": approved}))
    assert verdict(reasons.STANDARD_PATTERN, s).reason == reasons.CATALOG_APPROVALS_MISSING


def test_failures_of_an_earlier_generation_do_not_suspend_it() -> None:
    again = standard("alice@example", "bob@example", generation=2)
    s = altered(patch_world(), standard_change=again, standard_uses=(standard_use(outcome="Failed", generation=1),))
    assert verdict(reasons.STANDARD_PATTERN, s).outcome is Outcome.PASSED


def test_a_promotion_is_not_blocked_by_its_own_use() -> None:
    s = patch_world()
    once = standard("alice@example", "bob@example", maxUses=1)
    mine = standard_use(uid=s.request.actual_promotion.metadata.uid, outcome="Running")
    s = altered(s, standard_change=once, standard_uses=(mine,))
    assert verdict(reasons.STANDARD_PATTERN, s).outcome is Outcome.PASSED


def test_a_standard_change_is_valid_until_the_end_of_its_last_day() -> None:
    s = altered(patch_world(), standard_change=standard("alice@example", "bob@example", validUntil="2026-12-01"))
    last = datetime(2026, 12, 1, 23, 59, 59, tzinfo=UTC)
    assert verdict(reasons.STANDARD_PATTERN, s, last).outcome is Outcome.PASSED
    assert verdict(reasons.STANDARD_PATTERN, s, datetime(2026, 12, 2, tzinfo=UTC)).outcome is Outcome.WAITING


def test_a_normal_change_has_no_pattern() -> None:
    s = altered(patch_world(), changes=(change(release_name="payments-2.3.2"),))
    assert verdict(reasons.STANDARD_PATTERN, s).outcome is Outcome.NOT_APPLICABLE


def test_an_environment_without_a_catalog_accepts_no_standard_change() -> None:
    s = patch_world()
    production = environment()
    assert s.effective is not None
    plain = replace(s, effective=replace(s.effective, spec=production.spec))
    found = verdict(reasons.CHANGE_CONTROL, plain)
    assert (found.outcome, found.reason) == (Outcome.DENIED, reasons.CHANGE_TYPE_NOT_ALLOWED)


def test_a_rejected_standard_change_stays_rejected() -> None:
    rejected = standard_change()
    status = rejected.status.model_copy(update={"approvals": (approval("carl@example", decision="Rejected"),)})
    s = altered(patch_world(), changes=(rejected.model_copy(update={"status": status}),))
    assert verdict(reasons.CHANGE_CONTROL, s).reason == reasons.CHANGE_REJECTED


@pytest.mark.parametrize(
    ("before", "after", "step"),
    [
        ("2.3.1", "2.3.1", "Same"),
        ("2.3.1", "2.3.1+cfg.1", "Same"),
        ("2.3.1", "2.3.2", "Patch"),
        ("2.3.2-rc.1", "2.3.2", "Patch"),
        ("2.3.1", "2.4.0", "Minor"),
        ("2.3.1", "3.0.0", "Major"),
        ("2.3.1", "2.3.0", "Down"),
        ("nightly", "2.3.0", "Unknown"),
        ("nightly", "nightly", "Same"),
    ],
)
def test_the_size_of_a_version_change(before: str, after: str, step: str) -> None:
    assert version_step(before, after) == step


versions = st.tuples(*(st.integers(0, 3) for _ in range(3))).map(lambda v: ".".join(map(str, v)))


@given(versions, versions, st.sampled_from(VersionBump))
def test_a_version_change_is_allowed_up_to_the_configured_part(before: str, after: str, most: VersionBump) -> None:
    old, new = ([int(n) for n in v.split(".")] for v in (before, after))
    fixed = {VersionBump.PATCH: 2, VersionBump.MINOR: 1, VersionBump.MAJOR: 0}[most]
    assert version_step(before, after).within(most) == (new >= old and new[:fixed] == old[:fixed])


json_values = st.recursive(
    st.none() | st.booleans() | st.integers(-9, 9) | st.text("ab/~", max_size=3),
    lambda inner: st.lists(inner, max_size=3) | st.dictionaries(st.text("ab/~", max_size=2), inner, max_size=3),
    max_leaves=8,
)
objects_of_values = st.dictionaries(st.text("ab/~", min_size=1, max_size=2), json_values, max_size=3)


def leaves(values: dict[str, Any]) -> Footprint:
    return footprint.build_footprint(name="a", chart="a", chart_version="1.0.0", values=values, objects=())


@given(objects_of_values, objects_of_values)
def test_changed_values_are_listed_as_pointers(old: dict[str, Any], new: dict[str, Any]) -> None:
    found = compare_with_plan(
        [leaves(old)], replace(planned(), parts=(leaves(new),)), before="1.0.0", after="1.0.0"
    ).values
    assert bool(found) == (json.dumps(old, sort_keys=True) != json.dumps(new, sort_keys=True))


@given(objects_of_values, objects_of_values)
def test_a_pattern_for_all_values_covers_every_value(old: dict[str, Any], new: dict[str, Any]) -> None:
    found = compare_with_plan([leaves(old)], replace(planned(), parts=(leaves(new),)), before="1.0.0", after="1.0.0")
    keys = {"/" + pointer.split("/")[1] for _, pointer in found.values if pointer.count("/")}
    pattern = APPROVED.spec.pattern.model_copy(update={"may_change": tuple(sorted(keys))})
    assert exceeding(pattern, PatternTarget("production", "payments", found, RiskLevel.LOW)) == ()


def test_a_pattern_pointer_covers_its_children_only() -> None:
    assert covers("/image", "/image")
    assert covers("/image", "/image/tag")
    assert not covers("/image", "/imagePullSecrets")


def test_a_rejected_standard_change_permits_nothing() -> None:
    rejection = APPROVED.status.approvals[0].with_fields(by="carol@example", decision="Rejected")
    status = APPROVED.status.with_fields(approvals=(*APPROVED.status.approvals, rejection))
    found = verdict(reasons.STANDARD_PATTERN, patch_world(standard_change=APPROVED.with_fields(status=status)))
    assert (found.open, found.reason) == (False, reasons.CATALOG_REJECTED)


def test_another_target_a_failed_watch_and_an_unknown_difference_exceed_the_pattern() -> None:
    target = PatternTarget("uat", "ledger", "no answer", RiskLevel.LOW, unhealthy=True)
    assert exceeding(APPROVED.spec.pattern, target) == (
        "application ledger (allowed: payments)",
        "environment uat (allowed: production)",
        "a release that failed its watch period in uat",
        "no answer",
    )
