"""What an emergency still owes, and what has settled its other debts."""

import pytest

from lockflight.api.artifacts import CheckedArtifact
from lockflight.api.environment_rules import Debt
from lockflight.api.promotion import Outcome, Phase
from lockflight.api.reviews import SourceReading
from lockflight.api.scans import Scan
from lockflight.policy.approvals.decisions import change_approvals
from lockflight.ports.errors import ConflictError
from lockflight.workflow.changes.debts import debts_of_rollback, owe_metrics, settle_debts
from tests.fakes import FakeArtifactSignatures
from tests.unit.policy.builders import (
    EMERGENCY,
    EVERYBODY,
    FIVE,
    IMAGE,
    NOW,
    change,
    deployment_record,
    emergency,
    environment,
    hours,
    lenient,
    promotion,
    reviewed,
    use,
)
from tests.unit.policy.tables.cases import ago, stack, with_metadata, with_spec, with_status
from tests.unit.workflow.changes.objects import (
    NEXT,
    OLD,
    RELEASE,
    actions,
    effective_of,
    holding,
    pinned,
    put,
    running,
    stored,
)
from tests.workflow.test_provenance import KEY, entry

USED = {"used_by": [use("uid-1", at=ago(5), finished=True)]}
TESTED = pinned(passed=[deployment_record("uat")])
SOAKS = with_spec(lenient(), soak="72h")


def debt(gate, **given):
    return Debt(**{"gate": gate, "environment": "production", "since": ago(5), "due_by": NOW + hours(9)} | given)


def deployed(name, subject, at, **given):
    times = {"started": ago(at), "deployed": ago(at), "verified": ago(at), "finished": ago(at)}
    about = {"release_name": subject.metadata.name, "release_digest": subject.status.digest}
    return with_status(promotion(name, phase=Phase.SUCCEEDED, **about, **times, **given), application="payments")


ORDER = debt("Order", upstream="uat")
STILL_RUNS = (running(lenient(), RELEASE), deployed("1", RELEASE, 5))


def replaced(**given):
    return running(lenient(), NEXT), NEXT, deployed("1", RELEASE, 5), deployed("2", NEXT, 1, **given)


async def settled(debts, *objects, made=None):
    made = with_status(made or emergency(**USED), debts=tuple(debts))
    deps = holding(*stack(lenient()), OLD, RELEASE, made, *objects)
    environments = {"production": effective_of(deps)["production"]}
    ballot = change_approvals(
        made, (), tuple(environments.values()), release=RELEASE, plan_digest=made.status.plan_digest
    )
    return deps, *await settle_debts(deps, made, environments, RELEASE, ballot, EVERYBODY)


@pytest.mark.parametrize(
    ("owed", "objects", "how"),
    [
        pytest.param(ORDER, [TESTED], "Order: passed uat", id="it has passed UAT since"),
        pytest.param(debt("SignOffs", upstream="uat"), [TESTED], "SignOffs: passed uat", id="it was signed off"),
        pytest.param(debt("Evidence"), [], "Evidence", id="the evidence is there"),
        pytest.param(
            debt("Order", upstream="uat", release="payments-2.3.1"),
            [pinned("2.3.1", [deployment_record("uat")])],
            "passed uat",
            id="the debt is about another release",
        ),
    ],
)
async def test_a_debt_is_settled_when_its_gate_opens(owed, objects, how):
    _, (found,), _, next_check = await settled([owed], *STILL_RUNS, *objects)
    assert how in found.settled_by
    assert (found.lapsed, found.how_to_settle, next_check) == (None, None, None)


@pytest.mark.parametrize(
    ("owed", "objects", "step"),
    [
        pytest.param(ORDER, [], "promote payments-2.4.0", id="not tested yet"),
        pytest.param(debt("Order", upstream="system-test"), [TESTED], "integration", id="the first one on its way"),
        pytest.param(debt("ChangeWindow"), [], "review change chg-77", id="an open window makes up for nothing"),
        pytest.param(debt("Provenance"), [], "--accept Provenance", id="no artifact is on record"),
        pytest.param(debt("PauseBetweenClusters"), [], "--role cab", id="a pause cannot be made up for"),
        pytest.param(debt("Metrics"), [], "--accept Metrics", id="metrics cannot be measured afterwards"),
        pytest.param(debt("Evidence", release="gone"), [], "--accept Evidence", id="the release is gone"),
        pytest.param(debt("Evidence", environment="gone"), [], "--accept Evidence", id="the environment is gone"),
        pytest.param(debt("Review", environment=None), [], "--role cab", id="the review"),
        pytest.param(debt("Ratification", environment=None), [], "approve chg-77 --role cab", id="the ratification"),
    ],
)
async def test_an_open_debt_says_how_to_settle_it(owed, objects, step):
    _, (found,), _, _ = await settled([owed], *STILL_RUNS, *objects)
    assert found.settled_by is None
    assert step in found.how_to_settle


async def test_the_change_is_looked_at_again_when_its_first_release_has_soaked():
    longer = pinned("2.3.1", [deployment_record("uat", running_since=ago(60), deployed_at=ago(60))])
    debts = debt("Soak"), debt("Soak", release="payments-2.3.1")
    _, found, _, next_check = await settled(debts, promotion("1", phase=Phase.DEPLOYING), SOAKS, TESTED, longer)
    assert ([each.settled_by for each in found], next_check) == ([None, None], NOW + hours(12))


OWES_TOO = with_status(emergency("chg-78", release_name="payments-2.5.0"), debts=(ORDER,))
ARTIFACT = {"kind": "Image", "name": IMAGE.partition("@")[0], "digest": IMAGE.partition("@")[2]}
COMMITS = ("a" * 40,)


@pytest.mark.parametrize(
    ("owed", "objects", "lapse"),
    [
        pytest.param(ORDER, replaced(gates={"Order": Outcome.PASSED}), "which passed Order", id="a tested successor"),
        pytest.param(ORDER, replaced(), "did not need Order", id="a successor that did not need it"),
        pytest.param(debt("Metrics"), replaced(), "did not need Metrics", id="a test without a gate"),
        pytest.param(ORDER, [promotion("1", phase=Phase.FAILED)], "never ran", id="it never ran"),
        pytest.param(ORDER, [*replaced(), OWES_TOO], None, id="the successor owes the same"),
        pytest.param(debt("ChangeWindow"), replaced(), None, id="a decision never lapses"),
    ],
)
async def test_a_test_is_no_longer_owed_for_a_release_that_has_left(owed, objects, lapse):
    _, (found,), _, _ = await settled([owed], *objects)
    assert lapse in found.settled_by if lapse else found.settled_by is None
    assert bool(found.lapsed) == bool(lapse)


async def test_a_debt_that_the_successor_owes_too_names_that():
    _, (found,), _, _ = await settled([ORDER], *replaced(), OWES_TOO)
    assert "payments-2.5.0" in found.how_to_settle


async def test_a_test_that_was_made_up_for_does_not_count_as_lapsed():
    _, (found,), _, _ = await settled([ORDER], *replaced(), TESTED)
    assert (found.settled_by, found.lapsed) == ("Order: passed uat", None)


async def test_a_lapsed_debt_stays_marked_while_others_are_open():
    _, (found, _), _, _ = await settled(
        [ORDER.with_fields(settled_by="left", lapsed=True), debt("Metrics")], *STILL_RUNS
    )
    assert found.lapsed


async def test_a_promotion_that_was_created_again_under_its_name_settles_nothing():
    made = with_status(emergency(**USED), debts=(ORDER,))
    deps = holding(*FIVE, OLD, RELEASE, made, *replaced())
    deps.hub.delete("Promotion", "payments", "2")
    ballot = change_approvals(made, (), (), release=RELEASE, plan_digest=None)
    for namesakes in ([], [with_metadata(deployed("2", NEXT, 1, gates={"Order": Outcome.PASSED}), uid="another")]):
        for each in namesakes:
            deps.hub.put(each)
        (found,), _, _ = await settle_debts(deps, made, effective_of(deps), RELEASE, ballot, EVERYBODY)
        assert found.settled_by is None


URL, HEAD = "https://git.example/bank/payments", "b" * 40
ENTRY = {"repositories": [URL], "reviews": {}, "evidence": ["unit-tests"]}
REVIEWS = with_spec(lenient(), entry=environment(entry=ENTRY).spec.entry)
FROM_GIT = pinned(source={"repository": URL, "revision": HEAD, "branch": "main", "tag": "v2.4.0"})
READ = SourceReading(
    repository_id="1",
    repository="git.example/bank/payments",
    revision=HEAD,
    refs=("refs/heads/main", "refs/tags/v2.4.0"),
)


@pytest.mark.parametrize(
    ("commits", "reading", "objects", "is_settled"),
    [
        pytest.param((HEAD,), READ, [running(REVIEWS, FROM_GIT), deployed("1", FROM_GIT, 5)], True, id="nothing new"),
        pytest.param((HEAD,), None, [running(REVIEWS, FROM_GIT), deployed("1", FROM_GIT, 5)], False, id="not read"),
        pytest.param(COMMITS, READ, [running(REVIEWS, FROM_GIT), deployed("1", FROM_GIT, 5)], False, id="unreviewed"),
        pytest.param(None, READ, [running(REVIEWS, FROM_GIT), deployed("1", FROM_GIT, 5)], True, id="none are owed"),
        pytest.param(COMMITS, READ, [*replaced(), running(REVIEWS, NEXT)], False, id="the successor has its commits"),
        pytest.param((HEAD,), READ, [*replaced(), running(REVIEWS, NEXT)], True, id="replaced, and reviewed"),
        pytest.param(COMMITS, READ, [REVIEWS, promotion("1", phase=Phase.FAILED)], True, id="it never ran"),
    ],
)
async def test_the_reviews_of_an_emergency_are_owed_while_its_commits_may_run(commits, reading, objects, is_settled):
    subject = with_status(FROM_GIT, source=reading)
    deps, (found,), _, _ = await settled([debt("Evidence", replaced_commits=commits)], subject, *objects)
    assert (found.settled_by is not None) == is_settled, found
    assert len(actions(deps)) == (commits == (HEAD,) and is_settled)


@pytest.mark.parametrize(
    ("commits", "is_replaced", "lapses"), [((HEAD,), True, True), (COMMITS, True, False), ((HEAD,), False, False)]
)
async def test_owed_evidence_lapses_with_its_release_once_the_commits_are_reviewed(commits, is_replaced, lapses):
    subject = with_status(with_spec(FROM_GIT, evidence=()), source=READ)
    objects = (*replaced(), running(REVIEWS, NEXT)) if is_replaced else (running(REVIEWS, subject), STILL_RUNS[1])
    deps, (found,), _, _ = await settled([debt("Evidence", replaced_commits=commits)], subject, *objects)
    assert (bool(found.lapsed), found.settled_by is not None, len(actions(deps))) == (lapses, lapses, lapses)


async def test_a_debt_without_commits_does_not_ask_for_reviews_that_were_never_owed():
    subject = with_status(FROM_GIT, source=READ)
    before = pinned("2.3.1", source={"repository": URL, "revision": COMMITS[0], "branch": "main"})
    _, (found,), _, _ = await settled(
        [debt("Evidence")], subject, before, running(REVIEWS, before), promotion("1", phase=Phase.DEPLOYING)
    )
    assert found.settled_by is not None


@pytest.mark.parametrize(
    ("ratify", "role"), [({"approvals": [{"role": "board"}]}, "board"), (EMERGENCY["ratify"], "cab")]
)
async def test_the_role_that_ratifies_is_asked_for_the_review(ratify, role):
    debts = debt("Ratification", environment=None), debt("Review", environment=None)
    _, (_, review), ratification, _ = await settled(debts, lenient(ratify=ratify))
    assert (ratification.count.needs[0].role, f"--role {role}" in review.how_to_settle) == (role, True)


@pytest.mark.parametrize("is_signed", [True, False])
async def test_the_signatures_of_what_an_emergency_has_deployed_are_looked_up_until_they_are_there(is_signed):
    target = with_spec(lenient(), entry=environment(entry=entry()).spec.entry)
    made = with_status(emergency(**USED), debts=(debt("Provenance"), debt("Metrics")))
    started = with_status(deployed("1", RELEASE, 5), artifacts=(CheckedArtifact.model_validate(ARTIFACT),))
    deps = holding(running(target, RELEASE), RELEASE, made, started)
    deps.artifact_signatures = FakeArtifactSignatures()
    if is_signed:
        deps.artifact_signatures.sign(IMAGE, pem=KEY)
    ballot = change_approvals(made, (), (), release=RELEASE, plan_digest=None)
    (found, _), _, _ = await settle_debts(deps, made, effective_of(deps), RELEASE, ballot, EVERYBODY)
    assert (found.settled_by is not None) == is_signed


@pytest.mark.parametrize(
    ("owed", "is_scanned", "is_settled"), [((IMAGE,), True, True), ((IMAGE,), False, False), (None, False, True)]
)
async def test_the_images_that_an_emergency_has_deployed_without_a_scan_owe_one(owed, is_scanned, is_settled):
    target = with_spec(lenient(), entry=environment(entry={"scan": {"failOn": "High", "maxAge": "1w"}}).spec.entry)
    scan = Scan(image=ARTIFACT["digest"], scanner="trivy", scanned_at=NOW, by="scanner")
    deps = holding(running(target, RELEASE), with_status(RELEASE, scans=(scan,) * is_scanned), STILL_RUNS[1])
    made = put(deps, with_status(emergency(**USED), debts=(debt("Evidence", images=owed),)))
    ballot = change_approvals(made, (), (), release=RELEASE, plan_digest=None)
    (found,), _, _ = await settle_debts(deps, made, effective_of(deps), RELEASE, ballot, EVERYBODY)
    assert (found.settled_by is not None) == is_settled


async def test_an_unauthorized_change_owes_a_review_and_is_not_ratified():
    made = emergency(releaseRef=None, incident=None, unauthorized={"application": "payments"})
    _, (found,), ratification, _ = await settled([], made=made)
    assert (found.gate, ratification, "--role cab" in found.how_to_settle) == ("Review", None, True)
    _, (found,), _, _ = await settled([debt("Order")], made=with_status(made, review=()))
    assert found.settled_by is None
    _, (found,), _, _ = await settled([], made=with_status(made, review=(reviewed(),)))
    assert "carla@example" in found.settled_by


@pytest.mark.parametrize(
    ("made", "action", "is_owed"),
    [
        (emergency(), "Rollback", True),
        (emergency(), "Deploy", False),
        (emergency(), "Remove", False),
        (change(), "Rollback", False),
    ],
)
def test_an_emergency_that_goes_back_owes_the_lapsed_tests_of_that_release(made, action, is_owed):
    earlier = emergency("earlier", release_name="payments-2.3.1")
    deps = holding(with_status(earlier, debts=(ORDER.with_fields(settled_by="left", lapsed=True),)))
    debts = debts_of_rollback(deps, made, promotion(release_name="payments-2.3.1", action=action))
    assert [(each.release, each.settled_by) for each in debts] == [("payments-2.3.1", None)] * is_owed


async def test_skipped_metrics_are_owed_once_and_no_other_debt_is_lost():
    deps, skipping = holding(), with_status(promotion(), change="chg-77")
    await owe_metrics(deps, skipping, "no server")
    made = put(deps, with_status(emergency(), debts=(ORDER,)))
    for _ in range(2):
        await owe_metrics(deps, skipping, "no server")
    assert [each.gate for each in stored(deps, made).status.debts] == ["Order", "Metrics"]


async def test_the_debt_for_metrics_is_not_written_over_a_newer_status():
    deps = holding(emergency())
    get = deps.hub.get

    async def get_before_another_write(*key):
        found = await get(*key)
        put(deps, with_status(found, debts=(ORDER,)))
        return found

    deps.hub.get = get_before_another_write
    with pytest.raises(ConflictError):
        await owe_metrics(deps, with_status(promotion(), change="chg-77"), "no server")
