"""What the approvers of a change see of each environment. It is current until the change is used, and then stays."""

import pytest

from lockflight.api.authorization import Authorization
from lockflight.api.coverage import Coverage
from lockflight.api.custody import CustodySummary
from lockflight.api.fixes import MAX_UNDONE, UndoneFix
from lockflight.api.promotion import Phase
from lockflight.api.release import EarlierDeploymentRecord
from lockflight.api.scans import Scan, ScanSummary
from lockflight.api.services import Departure
from lockflight.policy.changes.bulk import with_all_targets
from lockflight.policy.common.long_lists import within_limits
from lockflight.workflow.changes.contents import covered_releases, summarize_custody, summarize_scans
from lockflight.workflow.changes.undone import with_undone_fixes
from tests.unit.policy.builders import (
    IMAGE,
    NOW,
    OTHER_IMAGE,
    change,
    deployment_record,
    environment,
    planned,
    promotion,
    revision,
    use,
)
from tests.unit.policy.tables.cases import ago, with_spec, with_status
from tests.unit.workflow.changes.objects import (
    FIXED,
    HOTFIX,
    NEXT,
    OLD,
    OUTAGE,
    PRODUCTION,
    RELEASE,
    UAT,
    activity,
    assessment,
    bulk_change,
    edited,
    effective_of,
    holding,
    in_clusters,
    pinned,
    running,
)

USED = {"used_by": [use("uid-1")]}
DROPPED = {"environments": ["uat"], **USED}
"""It was used in production, which its spec no longer names."""
UNREAD = assessment(delta="storage cannot be read", revisions=(), replaced=())


@pytest.mark.parametrize(
    ("made", "answer", "since"),
    [
        pytest.param(change(), assessment(), ("2.3.1",), id="an upgrade"),
        pytest.param(change(), assessment(revisions=(), replaced=()), (), id="nothing runs"),
        pytest.param(change(), assessment(delta="no content"), ("2.3.1",), id="the version is known"),
        pytest.param(change(), UNREAD, ("stored",), id="what runs is unknown"),
        pytest.param(change(), in_clusters(assessment(), UNREAD), ("stored",), id="unknown in one cluster"),
        pytest.param(
            change(),
            in_clusters(assessment(), assessment(replaced=(revision(1, "2.2.0"),))),
            ("2.2.0", "2.3.1"),
            id="the clusters differ",
        ),
        pytest.param(change(), OUTAGE, ("stored",), id="no plan"),
        pytest.param(change(), assessment(adopts=True), ("stored",), id="an adoption brings nothing"),
        pytest.param(change(**USED), assessment(), ("stored",), id="used"),
        pytest.param(change(**DROPPED), assessment(), ("stored",), id="used, and no longer named"),
        pytest.param(change(action="Remove"), assessment(), None, id="a removal"),
    ],
)
def test_what_a_change_covers(made, answer, since):
    made = with_status(made, covers=(Coverage(environment="production", since=("stored",)),))
    covers = covered_releases(holding(PRODUCTION, OLD, RELEASE), made, {"production": answer})
    assert [each.since for each in covers] == ([] if since is None else [since])


@pytest.mark.parametrize(("releases", "objects"), [({}, [pinned("2.3.5")]), ({"ledger-2.3.5": pinned("2.3.5")}, [])])
def test_a_change_covers_the_releases_in_between_also_under_a_former_name(releases, objects):
    (covers,) = covered_releases(
        holding(OLD, RELEASE, *objects), change(), {"production": assessment(releases=releases)}
    )
    assert "2.3.5" in covers.versions


def test_a_change_says_that_its_application_had_left():
    left = Departure(application="payments", version="2.3.1", left_at=ago(9), promotion_uid="uid-removal")
    deps = holding(with_status(PRODUCTION, departures=(left,)), OLD, RELEASE)
    (covers,) = covered_releases(deps, change(), {"production": assessment(revisions=(), replaced=())})
    assert covers.absence == left


REVIEWS = {"repositories": ["https://git.example/bank/payments"], "reviews": {}}
ARTIFACTS = {"artifacts": [{"match": "registry.example/*", "signers": ["ci"]}]}
SCANS = {"scan": {"failOn": "High", "maxAge": "1w"}}
CURRENT_OR_STORED = [
    pytest.param(change(), assessment(), "current", id="planned"),
    pytest.param(change(), OUTAGE, "stored", id="no plan"),
    pytest.param(edited(change()), OUTAGE, None, id="no plan after an edit"),
    pytest.param(change(**USED), assessment(), "stored", id="used"),
    pytest.param(edited(change(**USED)), assessment(), "stored", id="edited after its use"),
    pytest.param(change(action="Remove"), assessment(), None, id="a removal"),
]


async def custody(entry, made, answer):
    deps = holding(environment(promotesFrom=[], entry=entry), OLD, RELEASE)
    return await summarize_custody(deps, made, {"production": answer}, effective_of(deps))


@pytest.mark.parametrize(
    ("made", "answer", "expected"),
    [
        *CURRENT_OR_STORED,
        pytest.param(change(**DROPPED), OUTAGE, "stored", id="used, and no longer named"),
        pytest.param(change(), assessment(adopts=True), None, id="an adoption"),
    ],
)
async def test_the_summary_of_custody(made, answer, expected):
    made = with_status(made, custody=(CustodySummary(environment="production", waivers=7),))
    found = await custody(REVIEWS, made, answer)
    assert (found and [each.waivers for each in found]) == {"current": [0], "stored": [7], None: None}[expected]


@pytest.mark.parametrize(
    ("entry", "expected"), [(REVIEWS, (True, False)), (ARTIFACTS, (False, True)), (SCANS, None), (None, None)]
)
async def test_only_what_the_environment_requires_is_counted(entry, expected):
    found = await custody(entry, change(), assessment())
    assert (found and (found[0].reviews is not None, found[0].builds is not None)) == expected


async def test_nothing_is_counted_without_rules_or_without_the_environment():
    for deps, target in ((holding(UAT), UAT), (holding(), environment(promotesFrom=[], entry=REVIEWS))):
        environments = {"production": effective_of(holding(target))[target.metadata.name]}
        assert await summarize_custody(deps, change(), {"production": assessment()}, environments) is None


async def scans(made, answer, *objects, entry=SCANS):
    deps = holding(environment(promotesFrom=[], entry=entry), RELEASE, *objects)
    return await summarize_scans(deps, made, {"production": answer}, effective_of(deps))


@pytest.mark.parametrize(("made", "answer", "expected"), CURRENT_OR_STORED)
async def test_the_summary_of_scans(made, answer, expected):
    found = await scans(with_status(made, scans=(ScanSummary(environment="production", images=7),)), answer)
    assert (found and [each.images for each in found]) == {"current": [1], "stored": [7], None: None}[expected]


async def test_scans_are_summarized_where_they_are_required_also_for_a_change_in_use():
    assert await scans(change(), assessment(), entry=REVIEWS) is None
    assert [
        each.unscanned for each in await scans(change(environments=["typo", "production"], **USED), assessment())
    ] == [1]


def scanned(subject, *images):
    rows = (Scan(image=each.partition("@")[2], scanner="trivy", scanned_at=NOW, by="scanner") for each in images)
    return with_status(subject, scans=tuple(rows))


@pytest.mark.parametrize(
    ("in_us", "is_verified", "expected"),
    [
        pytest.param(IMAGE, True, (1, True), id="the same images"),
        pytest.param(OTHER_IMAGE, True, (2, False), id="the clusters differ"),
        pytest.param(IMAGE, False, (1, False), id="what runs is unknown"),
    ],
)
async def test_findings_are_only_compared_with_what_is_known_to_run_everywhere(in_us, is_verified, expected):
    subject = scanned(RELEASE, IMAGE, OTHER_IMAGE)
    before = scanned(
        pinned("2.3.1", passed=[deployment_record("production", "payments-2.3.1")] if is_verified else []), IMAGE
    )
    answer = in_clusters(assessment(release=subject), assessment(release=subject, plan=planned(images=[in_us])))
    (summary,) = await scans(change(), answer, subject, before)
    assert (summary.images, summary.compared_down_to is not None, summary.unscanned) == (*expected, 0)


def loss(fix, name="production", **given):
    return UndoneFix(environment=name, fix=fix, route="Hotfix", message="undone", **given)


def deployment(name="1", phase=Phase.DEPLOYING, undoes=("authorized",)):
    authorization = Authorization(undoes=tuple(map(loss, undoes)) or None)
    return with_status(promotion(name, phase=phase, started=ago(1)), authorization=authorization)


async def undone(made, *objects):
    made = with_status(made, undoes=(loss("stored"), loss("elsewhere", "uat")))
    deps = holding(FIXED, OLD, HOTFIX, RELEASE, with_spec(made, environments=("production",)), *objects)
    status = (await with_undone_fixes(deps, made)).status
    return status.undoes and [each.fix for each in status.undoes]


DONE, BACK = use("uid-1", finished=True), use("uid-back").with_fields(rollback=True)
NO_FIXES = FIXED.status.fixes[0].with_fields(application="cards", fixes=())
BEFORE = EarlierDeploymentRecord(
    **deployment_record("production").model_dump(include=set(EarlierDeploymentRecord.model_fields))
)
BROUGHT_BACK = with_status(RELEASE, earlier_passages=(BEFORE,))
NOW_UNDONE = ["payments-2.3.2"]


@pytest.mark.parametrize(
    ("uses", "objects", "expected"),
    [
        pytest.param([], [], NOW_UNDONE, id="not used"),
        pytest.param([use("uid-1", environment="uat")], [deployment()], NOW_UNDONE, id="used elsewhere"),
        pytest.param([use("uid-1")], [deployment()], ["authorized"], id="deploying"),
        pytest.param([use("uid-1")], [deployment(undoes=())], None, id="deploying, and it undid nothing"),
        pytest.param([use("uid-1")], [deployment(phase=Phase.ROLLED_BACK)], NOW_UNDONE, id="it may try again"),
        pytest.param([use("uid-1")], [promotion("1")], NOW_UNDONE, id="about to start"),
        pytest.param([DONE], [], ["stored"], id="finished, and the promotion is gone"),
        pytest.param([DONE], [promotion("1")], ["stored"], id="finished under an older version"),
        pytest.param([use("uid-0"), DONE], [deployment()], ["authorized"], id="the last attempt counts"),
        pytest.param(
            [use("uid-1"), BACK],
            [deployment(phase=Phase.ROLLED_BACK), deployment("back", undoes=["by-rollback"])],
            ["authorized"],
            id="backed out",
        ),
        pytest.param([BACK], [deployment("back", undoes=["by-rollback"])], ["by-rollback"], id="only a rollback"),
    ],
)
async def test_a_change_shows_what_it_would_undo_and_then_what_it_has_undone(uses, objects, expected):
    assert await undone(change(used_by=uses), *objects) == expected


@pytest.mark.parametrize(
    ("made", "objects", "expected"),
    [
        pytest.param(change(action="Remove"), [], ["stored", "elsewhere"], id="a removal is left alone"),
        pytest.param(with_all_targets(bulk_change()), [], ["payments/payments-2.3.2"], id="bulk"),
        pytest.param(change(release_name="gone"), [], None, id="no release"),
        pytest.param(change(environments=["typo"]), [], None, id="no environment"),
        pytest.param(change(), [PRODUCTION], None, id="no fix"),
        pytest.param(change(), [NEXT, running(FIXED, NEXT)], None, id="overtaken"),
        pytest.param(change(), [NEXT, running(FIXED, HOTFIX, NEXT)], None, id="overtaken in one cluster"),
        pytest.param(
            change(),
            [with_status(FIXED, fixes=(NO_FIXES, *FIXED.status.fixes))],
            NOW_UNDONE,
            id="another application has none",
        ),
        pytest.param(change(), [NEXT, running(FIXED, NEXT), BROUGHT_BACK], NOW_UNDONE, id="brought back"),
        pytest.param(activity(), [], None, id="an activity"),
        pytest.param(change(), [running(FIXED, RELEASE)], NOW_UNDONE, id="its own version is no higher one"),
        pytest.param(
            change(),
            [NEXT, running(FIXED, NEXT), pinned(passed=[deployment_record("production")])],
            NOW_UNDONE,
            id="a return",
        ),
        pytest.param(
            change(), [NEXT, running(FIXED, NEXT), pinned(passed=[deployment_record()])], None, id="overtaken after UAT"
        ),
    ],
)
async def test_only_a_change_that_can_deploy_undoes_a_fix(made, objects, expected):
    assert await undone(made, *objects) == expected


async def test_a_loss_that_holds_a_bulk_change_back_is_never_cut_off():
    name = "payments/production"
    accepted = [loss(f"accepted-{n}", name, accepted_by="carl") for n in range(MAX_UNDONE)]
    made = bulk_change(used_by=[DONE.with_fields(environment=name)])
    made = with_status(made, undoes=(*accepted, loss("open", name, roles=("cab",))))
    status = within_limits((await with_undone_fixes(holding(), made)).status, made.status)
    assert (status.undoes[0].fix, len(status.undoes), status.unlisted) == ("open", MAX_UNDONE, {"undoes": 1})
