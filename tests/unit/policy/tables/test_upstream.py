"""When a release has passed an environment, and what its promotions leave as the proof."""

from dataclasses import replace

import pytest

from lockflight.api import reasons
from lockflight.api.artifacts import CheckedArtifact
from lockflight.api.evidence import EvidenceWord
from lockflight.api.promotion import Action, Outcome, Phase, SignOff
from lockflight.api.reviews import SourceReading
from lockflight.api.routes import RouteStatus
from lockflight.policy.approvals.persons import BUILT_IN
from lockflight.policy.history.passed_environments import (
    UpstreamPath,
    check_environment,
    check_whole_path,
    find_deployment_record,
    may_have_withdrawn_results,
    revoked_evidence,
    updated_deployment_records,
    upstream_is_satisfied,
    upstream_path,
    withdrawn_sign_off,
)
from lockflight.policy.promotions.gate_input import OwedByEmergency
from tests.unit.policy.builders import (
    FIVE,
    IMAGE,
    NOW,
    OTHER_IMAGE,
    PLAN_DIGEST,
    altered,
    deployment_record,
    digest,
    environment,
    promotion,
    release,
    world,
)
from tests.unit.policy.tables.cases import (
    ago,
    effective,
    into,
    judge,
    needs,
    stack,
    watch,
    wave,
    with_metadata,
    with_spec,
    with_status,
)

QUINN, RITA = "quinn@example", "rita@example"
UAT = environment("uat", "UAT", exit={"signOffs": [{"role": "qa"}]})
OURS = digest("payments-2.4.0")


def sign(by=QUINN, decision="Approved", role="qa", plan=PLAN_DIGEST):
    return SignOff(role=role, decision=decision, by=by, generation=1, plan_digest=plan)


def in_uat(name="payments-2.4.0-uat", at=48, phase=Phase.SUCCEEDED, **given):
    """A promotion that was deployed so many hours ago. By default, it made the proof of ``deployment_record``."""
    times = {"started": ago(at), "deployed": ago(at), "verified": ago(at), "finished": ago(at)}
    return promotion(name, **{"to": "uat", "phase": phase, "sign_offs": (sign(),), **times, **given})


WITHDRAWN = (sign(), sign(decision="Withdrawn"))


@pytest.mark.parametrize(
    ("entries", "required", "says"),
    [
        ((sign(),), needs(qa=1), None),
        (WITHDRAWN, needs(qa=1), f"{QUINN} withdrew, so it needs 1 sign-off from qa"),
        (WITHDRAWN, None, f"{QUINN} withdrew"),
        (WITHDRAWN, (), None),
        ((*WITHDRAWN, sign(RITA)), needs(qa=1), None),
        ((*WITHDRAWN, sign(RITA)), None, f"{QUINN} withdrew"),
        ((*WITHDRAWN, sign(RITA), sign()), None, None),
        ((*WITHDRAWN, sign(role="business")), None, f"{QUINN} withdrew"),
        ((sign(), sign(decision="Withdrawn", role="business")), None, None),
        ((sign(), sign(RITA, "Withdrawn")), None, None),
        ((sign(), sign()), None, None),
        ((sign(decision="Withdrawn"), sign(decision="Withdrawn")), None, None),
        ((sign(plan=digest("other")), sign(decision="Withdrawn")), None, None),
        ((sign(), sign(RITA, "Rejected")), (), f"{RITA} rejected it later"),
        ((sign(),), needs(qa=2), None),
    ],
)
def test_a_sign_off_is_withdrawn_by_its_person_if_too_few_are_left(entries, required, says):
    assert withdrawn_sign_off(in_uat(sign_offs=entries), release(), required, persons=BUILT_IN) == says


@pytest.mark.parametrize(("author", "is_void"), [(QUINN, True), (RITA, False)])
def test_a_sign_off_is_void_when_the_git_server_names_its_person_as_an_author(author, is_void):
    made = with_status(release(), source=SourceReading.model_construct(authors=(author,)))
    assert (
        bool(withdrawn_sign_off(in_uat(sign_offs=(sign(), sign(None))), made, needs(qa=2), persons=BUILT_IN)) is is_void
    )


def word(result, by="ci", **given):
    return EvidenceWord(**{"type": "load", "result": result, "by": by, "release_digest": OURS, **given})


CLAIMED = [{"type": "other", "result": "Passed"}, {"type": "load", "result": "Passed"}]


@pytest.mark.parametrize(
    ("words", "claims", "is_revoked"),
    [
        ((), [], False),
        ((word("Passed"),), [], False),
        ((word("Failed"),), [], True),
        ((word("Passed"), word("Withdrawn")), [], True),
        ((word("Passed", "oidc:ann@example"), word("Withdrawn", "ann@example")), [], True),
        ((word("Passed", "lab"), word("Withdrawn")), [], False),
        ((word("Withdrawn"), word("Passed")), [], False),
        ((word("Withdrawn", type="other"),), [], False),
        ((word("Withdrawn", release_digest=digest("other")),), [], False),
        ((word("Withdrawn").with_fields(findings=("CVE-1",)),), [], False),
        ((word("Withdrawn"),), CLAIMED, False),
        ((word("Withdrawn"),), CLAIMED[:1], True),
        ((word("Withdrawn", "ci-robot@example"),), CLAIMED, True),
    ],
)
def test_evidence_is_revoked_by_a_failure_or_when_all_who_gave_it_withdraw(words, claims, is_revoked):
    made = with_status(release(evidence=claims), evidence=words)
    assert bool(revoked_evidence(made, environment(entry={"evidence": ["load"]}).spec, persons=BUILT_IN)) is is_revoked
    assert may_have_withdrawn_results(made) or not is_revoked


@pytest.mark.parametrize(("given", "may"), [({}, False), ({"withdrawn": "no"}, True), ({"unhealthy": "no"}, True)])
def test_the_quick_check_finds_withdrawals_in_any_proof(given, may):
    made = release(passed=(deployment_record("integration"), deployment_record(**given)))
    assert may_have_withdrawn_results(with_status(made, evidence=(word("Passed"),))) is may


@pytest.mark.parametrize(
    "given",
    [{"name": "integration", "environment_uid": "uid-uat"}, {"digest": digest("x")}, {"environment_uid": "old"}],
)
def test_a_proof_is_about_this_digest_and_this_very_environment(given):
    assert find_deployment_record(world(release=release(passed=(deployment_record(**given),))), "uat") is None


def checked(*proofs, promotions=(), environments=(UAT,), **given):
    made = release(passed=proofs or None)
    s = world(stack_environments=stack(*environments), release=made, upstream_promotions=promotions, **given)
    return check_environment(s, "uat").reason


OWED = {"owed": OwedByEmergency(sign_offs=frozenset({"uat"}))}
RETIRED = {"environments": (with_spec(UAT, retired=True),)}
WHOLE_PATH = {"upstream": {each.metadata.name: effective(each) for each in FIVE[1:4]}}
FAILED_WATCH = with_status(in_uat(), watch=watch())


@pytest.mark.parametrize(
    ("proofs", "given", "reason"),
    [
        ((), {}, reasons.PASSED),
        ((deployment_record("integration"),), {}, reasons.UPSTREAM_NOT_PASSED),
        ((deployment_record(signed_off_at=None),), {}, reasons.UPSTREAM_NOT_PASSED),
        ((deployment_record(signed_off_at=None),), OWED, reasons.PASSED),
        ((deployment_record(verified_at=None),), OWED, reasons.UPSTREAM_NOT_PASSED),
        ((deployment_record(withdrawn="no"),), {}, reasons.UPSTREAM_RESULT_WITHDRAWN),
        ((deployment_record(withdrawn="no"),), OWED, reasons.UPSTREAM_RESULT_WITHDRAWN),
        ((deployment_record(unhealthy="errors"),), OWED, reasons.UNHEALTHY_UPSTREAM),
        ((deployment_record(), deployment_record("integration")), WHOLE_PATH, reasons.PASSED),
        (
            (deployment_record(), deployment_record("integration", unhealthy="errors")),
            WHOLE_PATH,
            reasons.UPSTREAM_RESULT_WITHDRAWN,
        ),
        (
            (deployment_record(), deployment_record("integration", withdrawn="no")),
            WHOLE_PATH,
            reasons.UPSTREAM_RESULT_WITHDRAWN,
        ),
        ((), {"upstream": {}}, reasons.UPSTREAM_MISSING),
        ((), {"upstream": {"uat": effective(FIVE[0])}}, reasons.UPSTREAM_IS_LOCAL),
        ((), RETIRED, reasons.PASSED),
        ((deployment_record("integration"),), RETIRED, reasons.UPSTREAM_RETIRED),
        ((deployment_record(verified_at=None),), RETIRED, reasons.UPSTREAM_RETIRED),
        ((deployment_record(signed_off_at=None),), RETIRED, reasons.UPSTREAM_NOT_PASSED),
    ],
)
def test_an_environment_is_passed_when_verified_signed_off_and_healthy(proofs, given, reason):
    assert checked(*proofs, **given) == reason


@pytest.mark.parametrize(
    ("there", "given", "reason"),
    [
        (in_uat(), {}, reasons.PASSED),
        (in_uat(phase=Phase.REJECTED), {}, reasons.UPSTREAM_SIGN_OFF_REJECTED),
        (in_uat("earlier", phase=Phase.REJECTED), {}, reasons.PASSED),
        (in_uat(phase=Phase.EXPIRED), {}, reasons.PASSED),
        (FAILED_WATCH, {}, reasons.UNHEALTHY_UPSTREAM),
        (with_metadata(FAILED_WATCH, uid="earlier"), {}, reasons.PASSED),
        (with_status(FAILED_WATCH, verified_at=None), {}, reasons.PASSED),
        (with_spec(FAILED_WATCH, action=Action.ROLLBACK), {}, reasons.PASSED),
        (in_uat(sign_offs=WITHDRAWN), {}, reasons.UPSTREAM_RESULT_WITHDRAWN),
        (in_uat(sign_offs=WITHDRAWN), OWED, reasons.UPSTREAM_RESULT_WITHDRAWN),
        (in_uat(sign_offs=WITHDRAWN, to="integration"), {}, reasons.PASSED),
        (in_uat(sign_offs=WITHDRAWN, finished=ago(99)), {}, reasons.PASSED),
        (in_uat(sign_offs=WITHDRAWN, phase=Phase.FAILED), {}, reasons.PASSED),
        (in_uat(sign_offs=WITHDRAWN, action="Rollback"), {}, reasons.PASSED),
    ],
)
def test_the_promotion_behind_a_proof_counts_before_the_proof_shows_it(there, given, reason):
    assert checked(promotions=(there,), **given) == reason


def test_a_withdrawal_is_looked_up_in_the_promotion_that_was_signed_off():
    there = in_uat(sign_offs=WITHDRAWN, finished=ago(7))
    assert checked(deployment_record(signed_off_at=ago(7)), promotions=(there,)) == reasons.UPSTREAM_RESULT_WITHDRAWN


LEFT, RIGHT = (environment(name, "UAT", promotesFrom=["integration"]) for name in ("left", "right"))


@pytest.mark.parametrize(
    ("require", "passed", "rejected", "outcome"),
    [
        ("All", ("left", "right"), (), Outcome.PASSED),
        ("All", ("left",), (), Outcome.WAITING),
        ("All", ("left",), ("right",), Outcome.DENIED),
        ("All", (), ("right",), Outcome.DENIED),
        ("Any", ("left",), ("right",), Outcome.PASSED),
        ("Any", (), (), Outcome.WAITING),
        ("Any", (), ("left",), Outcome.WAITING),
        ("Any", (), ("left", "right"), Outcome.DENIED),
    ],
)
def test_gate_order_needs_all_or_any_and_denies_when_no_way_is_left(require, passed, rejected, outcome):
    s = into(
        environment(promotesFrom=["left", "right"], require=require),
        LEFT,
        RIGHT,
        release=release(passed=[deployment_record(name) for name in (*passed, *rejected)]),
        upstream_promotions=tuple(in_uat(f"payments-2.4.0-{name}", phase=Phase.REJECTED) for name in rejected),
    )
    verdict = judge(reasons.ORDER, s)
    assert verdict.outcome is outcome
    assert (verdict.reason == reasons.UPSTREAM_NOT_PASSED) is (outcome is Outcome.WAITING)
    path = upstream_path(s, NOW)
    assert path == UpstreamPath(("left", "right"), any_of_them=require == "Any")
    assert upstream_is_satisfied(dict.fromkeys(passed), path) is verdict.open


@pytest.mark.parametrize(
    ("proof", "is_open"),
    [
        (deployment_record("production", signed_off_at=None), True),
        (deployment_record("production", verified_at=None), False),
        (deployment_record(), False),
    ],
)
def test_gate_order_lets_a_rollback_go_to_what_was_verified_here(proof, is_open):
    s = world(promotion=promotion(action="Rollback"), release=release(passed=(proof,)))
    assert judge(reasons.ORDER, s).reason == (reasons.PASSED if is_open else reasons.NEVER_VERIFIED_IN_ENVIRONMENT)


@pytest.mark.parametrize(
    ("require", "passed", "exempt", "is_open"),
    [
        ("All", ("last", "left", "right", "integration"), (), True),
        ("All", ("last", "left", "integration"), (), False),
        ("All", ("last", "left", "right"), (), False),
        ("All", ("last", "left", "right"), ("Integration",), True),
        ("All", ("last", "integration"), ("UAT",), True),
        ("All", ("left", "right", "integration"), ("UAT",), False),
        ("Any", ("last", "left", "integration"), (), True),
        ("Any", ("last", "integration"), (), False),
    ],
)
def test_the_whole_path_skips_exempt_tiers_but_never_the_last_environment(require, passed, exempt, is_open):
    last = environment("last", "UAT", promotesFrom=["left", "right"], require=require)
    made = release(passed=[deployment_record(name) for name in passed], type="Hotfix")
    s = into(environment(promotesFrom=["last"]), last, LEFT, RIGHT, release=made)
    assert check_whole_path(s, "last", exempt).open is is_open


def test_the_whole_path_ends_at_a_cycle_and_is_closed_at_a_missing_environment():
    s = world(release=release(passed=[deployment_record(), deployment_record("system-test")]))
    uat = s.objects.upstream["uat"]
    circle = {"uat": uat, "system-test": replace(uat, name="system-test", promotes_from=("uat",))}
    assert check_whole_path(altered(s, upstream=circle), "uat", exempt=()).open
    assert check_whole_path(s, "uat", ("UAT",)).reason == reasons.UPSTREAM_MISSING


OLD_UAT = with_metadata(UAT, creation_timestamp=ago(100))


def proof(*promotions, before=None, there=OLD_UAT):
    """The proof for UAT after these promotions."""
    environments = {"uat": there} if there else {}
    rows = updated_deployment_records(
        [before] if before else [], release(), promotions, environments, NOW, {"uat": needs(qa=1)}
    )
    return rows[0] if rows else None


def again(phase=Phase.SUCCEEDED, **given):
    """A later promotion, with another image."""
    times = {"started": ago(9), "deployed": ago(8), "verified": ago(7), "finished": ago(6)}
    return in_uat("again", phase=phase, **{**times, "images": (OTHER_IMAGE,), **given})


@pytest.mark.parametrize(
    ("later", "before", "times", "image", "by"),
    [
        (again(), None, (8, 7, 6), OTHER_IMAGE, "again"),
        (again(), deployment_record(withdrawn="no"), (8, 7, 6), OTHER_IMAGE, "again"),
        (again(Phase.AWAITING_SIGN_OFF), None, (8, 7, None), OTHER_IMAGE, "again"),
        (again(Phase.AWAITING_SIGN_OFF), deployment_record(), (8, 7, 48), IMAGE, "again"),
        (again(Phase.AWAITING_SIGN_OFF), deployment_record(signed_off_at=None), (8, 7, None), OTHER_IMAGE, "again"),
        (again(Phase.REJECTED), deployment_record(), (8, 7, None), OTHER_IMAGE, "again"),
        (again(action="Rollback"), deployment_record(), (8, 7, 48), IMAGE, "2.4.0-uat"),
        (again(Phase.FAILED, verified=None), deployment_record(), (48, 48, 48), IMAGE, "2.4.0-uat"),
        (again(Phase.FAILED, verified=None), None, (8, None, None), None, "again"),
        (again(), deployment_record(deployed_at=ago(1)), (1, 48, 48), IMAGE, "2.4.0-uat"),
        (again(), deployment_record(deployed_at=ago(8)), (8, 7, 6), OTHER_IMAGE, "again"),
        (again(), deployment_record(deployed_at=ago(1), promotion_uid="uid-again"), (8, 7, 6), OTHER_IMAGE, "again"),
    ],
)
def test_a_proof_has_the_times_and_images_of_its_latest_deployment(later, before, times, image, by):
    row = proof(later, before=before)
    assert (row.deployed_at, row.verified_at, row.signed_off_at) == tuple(each and ago(each) for each in times)
    assert (row.images, row.withdrawn) == (tuple(filter(None, [image])), None)
    assert row.promotion_uid.endswith(by)
    assert row.environment_uid == "uid-uat"


@pytest.mark.parametrize(
    "given",
    [
        {"to": "integration"},
        {"release_name": "payments-2.5.0", "release_digest": OURS},
        {"release_digest": digest("other")},
        {"started": ago(101)},
        {"started": None},
        {"deployed": None, "verified": None},
    ],
)
def test_only_a_deployment_of_this_digest_to_this_environment_makes_a_proof(given):
    assert proof(again(**given)) is None
    assert proof(again(started=ago(100))) is not None


def test_a_proof_goes_with_its_digest_or_a_new_environment_of_its_name():
    assert proof(before=deployment_record(digest=digest("other"))) is None
    assert proof(before=deployment_record(environment_uid="old")) is None
    assert proof(again(), before=deployment_record(), there=None).deployed_at == ago(8)
    unresolved = with_status(release(), digest=None)
    assert updated_deployment_records([deployment_record()], unresolved, (), {"uat": UAT}, NOW) == (
        deployment_record(),
    )


@pytest.mark.parametrize(
    ("there", "is_withdrawn"),
    [
        (again(sign_offs=WITHDRAWN), True),
        (again(sign_offs=(*WITHDRAWN, sign(RITA))), False),
        (in_uat("earlier", 60, sign_offs=WITHDRAWN), False),
        (in_uat(sign_offs=WITHDRAWN, action="Rollback"), False),
        (in_uat(sign_offs=WITHDRAWN, phase=Phase.FAILED), False),
    ],
)
def test_a_proof_shows_the_withdrawal_of_its_own_sign_off(there, is_withdrawn):
    assert bool(proof(there, before=deployment_record()).withdrawn) is is_withdrawn


@pytest.mark.parametrize(
    ("watched", "unhealthy"),
    [
        (None, None),
        (watch("Passed"), None),
        (watch(), "errors"),
        (watch("Running"), "before"),
        (watch("Canceled"), "before"),
    ],
)
def test_only_a_healthy_deployment_clears_a_failed_watch_period(watched, unhealthy):
    assert (
        proof(with_status(again(), watch=watched), before=deployment_record(unhealthy="before")).unhealthy == unhealthy
    )


@pytest.mark.parametrize(
    ("before", "watched", "times", "unhealthy"),
    [
        (None, watch(), (ago(8), None), "errors"),
        (deployment_record(), watch(), (ago(8),), "errors"),
        (deployment_record(deployed_at=ago(8)), watch(), (ago(9), ago(8)), "errors"),
        (deployment_record(deployed_at=ago(7)), watch(), (ago(8),), None),
        (deployment_record(), watch(), (None,), None),
        (deployment_record(), watch("Passed"), (ago(8),), None),
    ],
)
def test_a_watch_period_that_fails_between_clusters_spoils_the_proof(before, watched, times, unhealthy):
    waves = tuple(wave(f"c{number}", deployed_at=at) for number, at in enumerate(times))
    row = proof(
        with_status(again(Phase.FAILED, deployed=None, verified=None), watch=watched, waves=waves), before=before
    )
    assert (row.unhealthy, row.verified_at) == (unhealthy, before and before.verified_at)


def test_a_rollback_does_not_clear_a_watch_period_that_failed_between_clusters():
    failed = again(Phase.FAILED, deployed=None, verified=None)
    unhealthy = with_status(failed, watch=watch(), waves=(wave("a", deployed_at=ago(8)),))
    promotions = in_uat(at=48), unhealthy, in_uat("back", 2, action="Rollback")
    stored = proof(*promotions)
    assert (stored.unhealthy, stored.deployed_at) == ("errors", ago(2))
    assert proof(*promotions, before=stored) == stored


def test_a_proof_keeps_the_proven_commits_and_what_its_route_did():
    facts = ({"commit": "a"}, {"commit": "b", "problem": "unsigned"}, {})
    artifacts = tuple(CheckedArtifact.model_construct(**each) for each in facts)
    assert proof(with_status(again(), artifacts=artifacts)).commits == ("a",)
    before = deployment_record(displaced="first", warnings=("old",))
    for given, kept in (({"displaces": "next"}, ("next", ("old",))), ({"warnings": ("new",)}, ("first", ("new",)))):
        row = proof(with_status(again(), route=RouteStatus(kind="Hotfix", message="fix", **given)), before=before)
        assert (row.displaced, row.warnings) == kept


def test_a_proof_says_since_when_the_release_runs_and_how_long_it_ran():
    first = in_uat(at=48)
    assert (proof(first).running_since, proof(first).replaced_at) == (ago(48), None)
    row = proof(first, in_uat("next", 40, release_name="payments-2.5.0"))
    assert (row.running_since, row.replaced_at, row.longest_soak) == (None, ago(40), "8h")
    assert proof(first, before=deployment_record(longest_soak="20h")).longest_soak == "20h"


def test_evidence_that_an_upstream_environment_required_counts_there_after_it_was_passed():
    strict = with_spec(UAT, entry=environment(entry={"evidence": ["load"]}).spec.entry)
    s = world(stack_environments=stack(strict), release=with_status(release(), evidence=(word("Failed"),)))
    assert judge(reasons.ORDER, s).reason == reasons.UPSTREAM_RESULT_WITHDRAWN


def test_the_proof_of_a_deleted_environment_is_kept_even_for_another_digest():
    assert proof(before=deployment_record(digest=digest("other")), there=None) == deployment_record(
        digest=digest("other")
    )
