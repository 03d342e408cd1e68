"""The gates about content: Artifacts, Provenance, Requires, DataPolicy, AccessLadder, and the way back."""

from dataclasses import replace

import pytest

from lockflight.api import reasons
from lockflight.api.artifacts import CheckedArtifact
from lockflight.api.changerequest import ChangePhase
from lockflight.api.environment_rules import DATA_CLASS_LABEL, AccessLevel
from lockflight.api.promotion import Phase
from lockflight.policy.gates.provenance import evaluate_debt
from lockflight.policy.plans.model import DataUse, HelmStatus, Ref
from lockflight.policy.promotions.observed import RelatedApplication
from lockflight.policy.targets.access.ladder import Ladder
from lockflight.policy.targets.access.rbac import Holding, RbacSubject
from lockflight.policy.targets.drift.manifest_comparison import Drift
from tests.unit.policy.builders import (
    BEFORE,
    FIVE,
    IMAGE,
    NOW,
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
    use,
    world,
)
from tests.unit.policy.tables.cases import STOP, ago, by_name, judge, wave, with_spec, with_status

TAGGED = "registry.example/payments:2.4.0"
TAGGED_AND_PINNED = f"{TAGGED}@{digest('image')}"
COPY = f"mirror.example/payments@{digest('image')}"
ROLLBACK, REMOVAL = {"promotion": promotion(action="Rollback")}, {"promotion": promotion(action="Remove")}
UNTESTED = reasons.IMAGE_NOT_TESTED_UPSTREAM


def with_images(**images):
    return environment("system-test", "SystemTest", entry={"images": images})


@pytest.mark.parametrize(
    ("image", "tested", "rules", "reason"),
    [
        (IMAGE, (IMAGE,), {"require": "Digest"}, reasons.PASSED),
        (TAGGED_AND_PINNED, (IMAGE,), {"require": "Digest"}, reasons.PASSED),
        (TAGGED, (TAGGED,), {"require": "Digest"}, reasons.IMAGE_NOT_PINNED),
        (TAGGED, (TAGGED,), {"require": "Versioned"}, reasons.PASSED),
        (TAGGED, ("registry.example/payments:2.3.0",), {"require": "Versioned"}, UNTESTED),
        (TAGGED_AND_PINNED, (TAGGED,), {"require": "Versioned"}, reasons.PASSED),
        (TAGGED_AND_PINNED, (TAGGED,), {"require": "Digest"}, UNTESTED),
        (OTHER_IMAGE, (IMAGE,), {}, UNTESTED),
        (OTHER_IMAGE, (IMAGE,), {"local": [OTHER_IMAGE]}, reasons.PASSED),
        (COPY, (IMAGE, OTHER_IMAGE), {}, UNTESTED),
        (COPY, (IMAGE, OTHER_IMAGE), {"registries": ["mirror.example"]}, reasons.PASSED),
    ],
)
def test_gate_artifacts_needs_the_images_that_were_tested_named_as_precisely_as_required(image, tested, rules, reason):
    made = release(passed=(deployment_record("integration", images=tested),))
    s = world(environment=with_images(**rules), release=made, plan=planned(images=[image]))
    assert judge(reasons.ARTIFACTS, s).reason == reason


@pytest.mark.parametrize(("require", "reason"), [("Digest", reasons.IMAGE_NOT_RESOLVED), ("Versioned", reasons.PASSED)])
def test_gate_artifacts_waits_for_a_digest_only_if_it_needs_one(require, reason):
    plan = replace(planned(images=[TAGGED]), unresolved_images={TAGGED: "no answer"})
    made = release(passed=(deployment_record("integration", images=(TAGGED,)),))
    assert (
        judge(reasons.ARTIFACTS, world(environment=with_images(require=require), release=made, plan=plan)).reason
        == reason
    )


RAN_HERE = release(passed=(deployment_record("production", images=(OTHER_IMAGE,)),))
OWN_REVISION = (revision(1, "2.4.0", status=HelmStatus.SUPERSEDED), revision(2, "2.5.0"))


@pytest.mark.parametrize(
    ("image", "given", "reason"),
    [
        (IMAGE, ROLLBACK | {"revisions": OWN_REVISION}, reasons.NOT_APPLICABLE),
        (IMAGE, {"revisions": OWN_REVISION}, reasons.UPSTREAM_NOT_PASSED),
        (IMAGE, ROLLBACK | {"revisions": OWN_REVISION, "other_promotions": (promotion(phase=Phase.FAILED),)}, UNTESTED),
        (IMAGE, ROLLBACK, UNTESTED),
        (OTHER_IMAGE, ROLLBACK, reasons.PASSED),
    ],
)
def test_gate_artifacts_lets_a_rollback_bring_only_what_was_verified_here(image, given, reason):
    s = world(release=RAN_HERE, plan=planned(images=[image]), **given)
    assert judge(reasons.ARTIFACTS, s).reason == reason


@pytest.mark.parametrize(
    ("kind", "base_proof", "rules", "reason"),
    [
        ("Config", {"images": (OTHER_IMAGE,)}, {}, reasons.PASSED),
        ("Config", {}, {}, UNTESTED),
        ("Config", {}, {"local": [OTHER_IMAGE]}, reasons.PASSED),
        ("Config", {"images": (OTHER_IMAGE,), "digest": digest("other")}, {}, reasons.UPSTREAM_NOT_PASSED),
        ("Hotfix", {}, {}, reasons.PASSED),
    ],
)
def test_gate_artifacts_lets_a_config_release_have_only_the_images_of_its_base(kind, base_proof, rules, reason):
    tested = (deployment_record("integration", "payments-2.3.1+cfg.1", images=(OTHER_IMAGE,)),)
    made = release("2.3.1+cfg.1", type=kind, basedOn={"name": "payments-2.3.1"}, passed=tested)
    base = release("2.3.1", passed=(deployment_record("production", "payments-2.3.1", **base_proof),))
    s = world(
        environment=with_images(**rules),
        release=made,
        plan=planned(images=[OTHER_IMAGE]),
        releases_by_name=by_name(base),
    )
    assert judge(reasons.ARTIFACTS, s).reason == reason


SIGNED = environment(entry={"artifacts": [{"match": "registry.example/*", "signers": ["build"]}]})
DEPLOYED = with_status(
    promotion(), artifacts=(CheckedArtifact(kind="Image", name="registry.example/payments", digest=digest("image")),)
)


@pytest.mark.parametrize(
    ("rules", "promotions", "is_known", "is_open"),
    [
        (environment(), (DEPLOYED,), True, True),
        (SIGNED, (DEPLOYED,), True, False),
        (environment(), (), False, False),
        (environment(), (with_status(DEPLOYED, waves=(wave("a", "Deployed"),)),), True, True),
        (environment(), (with_status(DEPLOYED, waves=(wave("a", "Deployed"), wave("b"))),), False, False),
    ],
)
def test_a_debt_of_provenance_is_judged_once_all_clusters_have_their_artifacts(rules, promotions, is_known, is_open):
    verdict = evaluate_debt(world(environment=rules, upstream_promotions=promotions), NOW)
    assert (verdict.reason != reasons.PLAN_MISSING, verdict.open) == (is_known, is_open)


@pytest.mark.parametrize(("rules", "reason"), [(SIGNED, reasons.PLAN_MISSING), (environment(), reasons.NOT_APPLICABLE)])
def test_gate_provenance_needs_a_plan_only_if_there_are_rules(rules, reason):
    assert judge(reasons.PROVENANCE, world(environment=rules, plan=None)).reason == reason


def ledger(accepts=None):
    requires = [{"application": "payments", "version": accepts}] if accepts else []
    return with_spec(release("1.0.0", requires=requires), application="ledger")


def beside(running=None, **given):
    return {
        "related_applications": {
            "ledger": RelatedApplication("ledger", running, verified=True, tested_together_in=("uat",), **given)
        }
    }


NEEDS_LEDGER = {"release": release(requires=[{"application": "ledger", "version": ">=1"}])}
COMING = {"pending_releases": (("next", ledger("<2")),)}


@pytest.mark.parametrize(
    ("given", "reason"),
    [
        (NEEDS_LEDGER, reasons.CANNOT_EVALUATE),
        (NEEDS_LEDGER | ROLLBACK, reasons.NOT_APPLICABLE),
        (NEEDS_LEDGER | REMOVAL, reasons.PASSED),
        (beside(ledger("<2")), reasons.BREAKS_DEPENDENT),
        (beside(ledger("<2")) | ROLLBACK, reasons.REQUIREMENT_IGNORED),
        (beside(ledger(">=2")) | ROLLBACK, reasons.PASSED),
        (beside(**COMING), reasons.PASSED),
        (beside(**COMING, executing_promotion="next"), reasons.BREAKS_DEPENDENT),
        (beside(ledger(">=2")) | REMOVAL, reasons.REQUIRED_BY_DEPENDENT),
        (beside(**COMING) | REMOVAL, reasons.REQUIRED_BY_DEPENDENT),
        (beside(ledger()) | REMOVAL, reasons.PASSED),
    ],
)
def test_gate_requires_protects_the_applications_that_depend_on_this_one(given, reason):
    assert judge(reasons.REQUIRES, world(**given)).reason == reason


def using(name="customers", of="app", in_chart=None, in_target=None, declared="Synthetic", namespace=None):
    ref = Ref("v1", "Secret", name)
    labels = world().observed.namespace.labels | ({DATA_CLASS_LABEL: namespace} if namespace else {})
    return world(
        release=release(components=[component(data=[{"name": "customers", "class": declared}])]),
        plan=replace(planned(), data=(DataUse(of, ref, "envFrom", in_chart),)),
        data_labels={ref: in_target} if in_target else {},
        namespace=replace(world().observed.namespace, labels=labels),
    )


@pytest.mark.parametrize(
    ("given", "contradicts"),
    [
        ({"in_chart": "Synthetic", "in_target": "Synthetic", "namespace": "Synthetic"}, False),
        ({"in_chart": "Production"}, True),
        ({"in_target": "Production"}, True),
        ({"in_target": "Production", "name": "shop-customers"}, True),
        ({"in_target": "Production", "name": "orders"}, False),
        ({"in_target": "Production", "of": "other"}, False),
        ({"in_target": "Production", "in_chart": "Synthetic", "name": "orders"}, True),
        ({"in_target": "Production", "name": "orders", "namespace": "Synthetic"}, True),
        ({"declared": "Production", "namespace": "Synthetic"}, True),
    ],
)
def test_gate_data_policy_needs_labels_that_agree_with_the_chart_the_release_and_the_namespace(given, contradicts):
    verdict = judge(reasons.DATA_POLICY, using(**given))
    assert verdict.reason == ("DataLabelContradicts" if contradicts else reasons.PASSED)


BACKUP, JO = RbacSubject("ServiceAccount", "backup", "velero"), RbacSubject("User", "jo")
OPERATES = [
    {
        "level": "View",
        "purpose": "Operations",
        "subjects": [{"kind": "ServiceAccount", "name": "backup", "namespace": "velero"}],
    }
]


def program(level=AccessLevel.ADMIN, binding="ClusterRoleBinding backup"):
    holding = Holding(BACKUP, level, binding)
    return Ladder((holding,), {"uat": (holding,)}, programs=frozenset({BACKUP}))


def person(here, upstream):
    return Ladder((Holding(JO, here, "RoleBinding jo"),), {"system-test": (Holding(JO, upstream, "RoleBinding jo"),)})


@pytest.mark.parametrize(
    ("ladder", "rules", "reason"),
    [
        (program(), environment(), reasons.PASSED),
        (program(), environment(programs=[]), "ProgramNotDeclared"),
        (program(), environment(programs=[{"namespace": "velero"}]), reasons.PASSED),
        (program(), environment(programs=[], access=OPERATES), reasons.PASSED),
        (program(AccessLevel.VIEW), environment(programs=[]), reasons.PASSED),
        (program(binding="RoleBinding backup"), environment(programs=[]), "AccessAboveCeiling"),
        (replace(program(), programs=frozenset()), environment(programs=[]), "AccessAboveCeiling"),
        (person(AccessLevel.ADMIN, AccessLevel.ADMIN), environment(promotesFrom=[]), "AccessAboveCeiling"),
        (person(AccessLevel.OPERATE, AccessLevel.OPERATE), FIVE[2], reasons.PASSED),
        (person(AccessLevel.OPERATE, AccessLevel.VIEW), FIVE[2], "AccessAboveUpstream"),
        (replace(person(AccessLevel.VIEW, AccessLevel.VIEW), upstream={}), FIVE[2], reasons.PASSED),
    ],
)
def test_gate_access_ladder_limits_people_and_the_programs_that_are_not_listed(ladder, rules, reason):
    assert judge(reasons.ACCESS_LADDER, world(environment=rules, ladder=ladder)).reason == reason


def going_back(to=BEFORE, reversible=True, phase=ChangePhase.IMPLEMENT, **given):
    """A rollback of 2.4.0, whose change has no rollback plan of its own. Before it, 2.3.1 ran, and 2.3.0."""
    bad = release(passed=(deployment_record("production"),), components=[component(reversible=reversible)])
    old = (revision(number, f"2.3.{number - 1}", status=HelmStatus.SUPERSEDED) for number in (1, 2))
    facts = {
        "release": to,
        "promotion": promotion("back", release_name=to.metadata.name, action="Rollback"),
        "changes": (change(used_by=(use("uid-payments-2.4.0-production"),), phase=phase, rollbackPlan=None),),
        "revisions": (*old, revision(3, "2.4.0")),
        "releases_by_name": by_name(OLDEST, BEFORE, bad, to),
        "drift": Drift(digest=digest("drift")),
    }
    return world(**{**facts, **given})


OLDEST = release("2.3.0", passed=(deployment_record("production", "payments-2.3.0", deployed_at=ago(99)),))
HIGHER = release("2.5.0", passed=(deployment_record("production", "payments-2.5.0"),))


@pytest.mark.parametrize(
    ("given", "rollback_plan", "drift"),
    [
        ({}, reasons.PASSED, reasons.BACK_OUT),
        ({"reversible": False}, reasons.IRREVERSIBLE, reasons.BACK_OUT),
        ({"reversible": False, "changes": ()}, reasons.IRREVERSIBLE, reasons.DRIFT_DETECTED),
        ({"phase": ChangePhase.CLOSED}, reasons.NO_ROLLBACK_PLAN, reasons.DRIFT_DETECTED),
        ({"changes": ()}, reasons.NO_MATCHING_CHANGE, reasons.DRIFT_DETECTED),
        ({"to": HIGHER}, "NotARollback", reasons.DRIFT_DETECTED),
    ],
)
def test_gates_rollback_plan_and_drift_let_only_a_covered_and_possible_back_out_pass(given, rollback_plan, drift):
    s = going_back(**given)
    assert (judge(reasons.ROLLBACK_PLAN, s).reason, judge(reasons.DRIFT, s).reason) == (rollback_plan, drift)


@pytest.mark.parametrize(("to", "is_open"), [(BEFORE, True), (OLDEST, False)])
def test_gate_hold_lets_a_rollback_return_to_a_held_release_only_if_that_ran_last(to, is_open):
    held = with_spec(to, hold=release(hold=STOP).spec.hold)
    assert judge(reasons.HOLD, going_back(held)).open is is_open


@pytest.mark.parametrize(
    ("failed", "reason"),
    [
        (release("2.5.0"), reasons.PASSED),
        (release("2.5.0", components=[component(reversible=False)]), reasons.DOWNGRADE),
        (BEFORE, reasons.CANNOT_EVALUATE),
    ],
)
def test_gate_version_keeps_older_code_from_a_migration_that_may_have_begun(failed, reason):
    revisions = (revision(), revision(2, "2.5.0", status=HelmStatus.FAILED))
    assert judge(reasons.VERSION, world(revisions=revisions, releases_by_name=by_name(BEFORE, failed))).reason == reason
