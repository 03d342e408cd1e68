"""Why an old release stays in the cluster. The rules are those of docs/retention.md."""

from datetime import timedelta
from typing import Any

import pytest

from lockflight.api.changerequest import ChangePhase, ChangeRequest
from lockflight.api.promotion import Phase
from lockflight.api.release import Release
from lockflight.api.standardchange import MOST_USES, StandardChange, StandardChangeStatus
from lockflight.policy.audit.retention.finished import KEPT_PROMOTIONS
from lockflight.policy.audit.retention.needs import Need
from lockflight.policy.audit.retention.reasons import reasons_to_stay
from tests.unit.policy.builders import IMAGE, NOW, OTHER_IMAGE, PLAN_DIGEST, component, digest, meta, use
from tests.unit.policy.retained import (
    ago,
    build,
    by_number,
    case,
    change_for,
    named,
    place,
    ran,
    refused,
    stack_of,
    target,
    was_in,
    with_meta,
)

ONE, TWO, THREE, HIGHEST = build(1), build(2), build(3), build(9)
OLD = ago(200)
DEBT = {"gate": "Review", "since": OLD, "due_by": OLD}
LAPSED = DEBT | {"lapsed": True, "settled_by": "nobody"}
SYNCED = {"kustomize.toolkit.fluxcd.io/name": "payments"}
SIGNING_UAT = {"exit": {"signOffs": [{"role": "qa", "count": 1}]}}
COMMIT = "a" * 40
IMAGE_DIGEST = IMAGE.partition("@")[2]


def staying(*objects: object, revisions: int = 0) -> dict[int, Need]:
    """Besides the highest version, if none is young."""
    found = by_number(reasons_to_stay(stack_of(HIGHEST, *objects, revisions=revisions), (), NOW, timedelta(days=14)))
    assert found.pop(9)
    return found


def on_train(until: float, *deployment_records: Any, number: int = 1, **fields: Any) -> Release:
    times = dict.fromkeys(("cut_off", "candidate", "production", "production_until"), ago(until))
    return build(
        number, *deployment_records, status={"trains": [{"calendar": "payments/a", "name": "t1", **times, **fields}]}
    )


def fixes(application: str) -> Any:
    fix = {"release": named(1), "version": "1.0.0", "route": "Hotfix", "created_at": OLD}
    record = {"application": application, "release": named(2), "version": "2.0.0", "at": OLD, "fixes": [fix]}
    return place("production", status={"fixes": [record]})


def waived(*entries: dict[str, Any]) -> Release:
    return build(
        1, status={"evidence": [{"type": "image-scan", "result": "NotApplicable", **each} for each in entries]}
    )


def irreversible(number: int, *deployment_records: Any) -> Release:
    return build(number, *deployment_records, components=[component(reversible=False)])


def later(count: int = KEPT_PROMOTIONS, to: str = "integration") -> list[object]:
    return [ran(9, to, days=1 + number, name=f"later-{to}-{number}") for number in range(count)]


LATER = later()
DRAFT = change_for(2, ChangePhase.NEW, environments=["uat", "production"])
LATE = {"kind": "Train", "message": "late"}


@pytest.mark.parametrize(
    ("expected", "objects"),
    [
        case("nothing keeps it", {}, ONE, ran(1), change_for(1), change_for(None), *LATER),
        case("Git manages it", {1: Need.MANAGED}, with_meta(ONE, labels=SYNCED), refused(1)),
        case("Git manages a lone release", {1: Need.MANAGED}, with_meta(ONE, labels=SYNCED)),
        case("Git manages its promotion", {1: Need.MANAGED}, with_meta(refused(1), labels=SYNCED)),
        case("Git manages its change", {1: Need.MANAGED}, with_meta(change_for(1), labels=SYNCED)),
        case("among the last 20 deployments", {1: Need.RECENT}, ONE, ran(1), *LATER[1:]),
        case("each environment has its own 20", {1: Need.RECENT}, ONE, ran(1, "uat"), *LATER),
        case("its deleted release counts for its application", {}, ran(1), *LATER),
        case("an old promotion names no application", {}, ONE, ran(1, status={"application": None}), *LATER),
        case("each application has its own 20", {1: Need.RECENT}, ran(1, status={"application": "ledger"}), *LATER),
        case("a removal after a deployment", {2: Need.REMOVAL}, ran(1), ran(2, days=200, action="Remove"), *LATER),
        case("a removal that follows nothing", {}, ran(2, action="Remove"), *LATER),
        case(
            "the highest that succeeded",
            {2: Need.HIGHEST},
            ONE,
            TWO,
            refused(1, phase=Phase.SUCCEEDED),
            refused(2, phase=Phase.SUCCEEDED),
        ),
        case(
            "the highest that was signed off",
            {2: Need.HIGHEST},
            *(build(number, was_in(signed_off_at=OLD)) for number in (2, 1)),
            build(3, was_in()),
        ),
        case("it waits for its train", {1: Need.TRAIN}, on_train(-1, was_in("uat")), place("uat")),
        case("its train has left", {}, on_train(1, was_in("uat")), place("uat")),
        case("production has it on record", {1: Need.FIX, 2: Need.FIX}, ONE, TWO, fixes("payments")),
        case("the fixes of another application", {}, ONE, TWO, fixes("ledger")),
        case("it was adopted", {1: Need.ADOPTED}, build(1, adopts="production")),
        case("a waiver for all", {1: Need.WAIVER}, waived({}, {"all_releases": True, "until": ago(-1)})),
        case("one that ends now", {}, waived({"all_releases": True, "until": NOW}, {"all_releases": True})),
        case("one for itself", {}, waived({"until": ago(-1)})),
        case(
            "the last to name a Helm release",
            {2: Need.HELM_RELEASE},
            *(build(number, components=[component("db")]) for number in (1, 2)),
        ),
        case(
            "the last to name it explicitly",
            {1: Need.HELM_RELEASE, 2: Need.HELM_RELEASE},
            build(1, components=[component("db", releaseName="payments-db")]),
            build(2, components=[component("db")]),
        ),
        case(
            "the last and the highest irreversible",
            {1: Need.IRREVERSIBLE, 3: Need.IRREVERSIBLE},
            *(irreversible(number, was_in(days=days)) for number, days in ((1, 100), (2, 300), (3, 200))),
        ),
        case(
            "irreversible by its promotion, which may have applied a part",
            {1: Need.IRREVERSIBLE, 2: Need.IRREVERSIBLE},
            ONE,
            ran(1, days=100, phase=Phase.FAILED, status={"irreversible": True}),
            refused(1, name="again"),
            irreversible(2, was_in()),
            *LATER,
        ),
        case("irreversible, but never applied", {}, irreversible(1), refused(1)),
        case("tests that were never made up for", {1: Need.LAPSED_TESTS}, change_for(1, status={"debts": [LAPSED]})),
        case("those of another release", {}, change_for(1, status={"debts": [LAPSED | {"release": named(2)}]})),
        case("a draft where nothing runs", {2: Need.DRAFT}, TWO, DRAFT),
        case("a draft for a deleted release", {2: Need.DRAFT}, DRAFT, place("uat", 9), place("production", 9)),
        case("a draft that was overtaken everywhere", {}, TWO, DRAFT, place("uat", 9), place("production", 9)),
        case("not in production", {2: Need.DRAFT, 1: Need.IN_USE}, TWO, DRAFT, place("uat", 9), place("production", 1)),
        case(
            "not in every cluster",
            {2: Need.DRAFT, 1: Need.IN_USE},
            *(TWO, DRAFT, place("uat", 9), place("production", 9, 1)),
        ),
        case(
            "not by its own version",
            {2: Need.DRAFT},
            *(TWO, DRAFT, place("uat", 9), place("production", target(9, version="2.0.0"))),
        ),
        case(
            "not by another application",
            {2: Need.DRAFT},
            *(TWO, DRAFT, place("uat", 9), place("production", target(9, "ledger"))),
        ),
        case("a change that nobody has seen", {2: Need.DRAFT}, TWO, change_for(2, None), place("production", 9)),
        case(
            "what an open change replaces, and what has used it",
            {1: Need.RELATED, 2: Need.RELATED, 3: Need.CHANGE},
            refused(2),
            change_for(
                3,
                ChangePhase.ASSESS,
                replaces={"release": named(1), "train": "t1"},
                status={"used_by": [use("uid-2-integration")]},
            ),
        ),
        case(
            "a list of releases counts only for its own stack",
            {1: Need.RELATED},
            change_for(
                None,
                ChangePhase.NEW,
                releases=[{"stack": "payments", "name": named(1)}, {"stack": "ledger", "name": named(2)}],
            ),
        ),
        case("the base of one that stays", {1: Need.RELATED}, build(9, includes=[named(1)])),
        case("whose place it has taken on a train", {1: Need.RELATED}, on_train(1, number=9, replaces=named(1))),
        case("what it has displaced", {1: Need.RELATED}, build(9, was_in(displaced=named(1)))),
        case(
            "the late fix that has replaced one that stays",
            {1: Need.MANAGED, 2: Need.RELATED},
            with_meta(ONE, labels=SYNCED),
            build(2, status={"route": LATE | {"replaces": {"release": named(1), "train": "t1"}}}),
            build(3, status={"route": LATE}),
        ),
        case(
            "the release under whose change a rollback ran",
            {1: Need.RELATED},
            *(change_for(1), change_for(None), refused(9, status={"change": "chg-1"})),
            refused(9, name="other", changeRequestRef={"name": "chg-0"}),
        ),
    ],
)
def test_what_retention_keeps_besides(expected: dict[int, Need], objects: tuple[object, ...]) -> None:
    assert staying(*objects) == expected


def test_as_many_deployments_stay_as_helm_keeps_revisions() -> None:
    assert staying(ONE, ran(1), *LATER, revisions=KEPT_PROMOTIONS + 1) == {1: Need.RECENT}


def test_the_release_to_which_a_rollback_has_returned_stays_with_the_one_that_it_undid() -> None:
    history = [build(number) for number in range(1, 6)] + [ran(1), ran(2, days=290), *LATER]
    for number, days in ((1, 280), (3, 270), (4, 260)):
        history.append(ran(number, days=days, action="Rollback", name=f"back-to-{number}"))
    assert 1 not in staying(*history)
    assert staying(*history, with_meta(TWO, labels=SYNCED))[1] is Need.RELATED


def pattern(*outcomes: str | None, others: int = 0) -> StandardChange:
    row = {"stack": "payments", "change": "chg-1", "generation": 1, "at": OLD}
    uses = [row | {"promotion_uid": "uid-use", "outcome": each} for each in outcomes]
    uses += [row | {"promotion_uid": f"uid-{number}", "outcome": "Succeeded"} for number in range(others)]
    return StandardChange.model_construct(
        metadata=type(ONE.metadata).model_validate(meta("patch")),
        status=StandardChangeStatus.model_validate({"uses": uses}),
    )


def standard(**fields: Any) -> ChangeRequest:
    row = {"environment": "production", "promotion_uid": "uid-use", "plan_digest": PLAN_DIGEST, "at": OLD}
    used_by = [row | {"finished": True} | fields]
    return change_for(1, type="Standard", standardChangeRef={"name": "patch"}, status={"used_by": used_by})


@pytest.mark.parametrize(
    ("expected", "objects"),
    [
        case("it has succeeded, and is counted", False, standard(), pattern("Succeeded")),
        case("it is counted as failed", True, standard(), pattern("Failed")),
        case("it is counted as running", True, standard(), pattern("Running")),
        case("it has failed later", True, standard(unhealthy=True), pattern("Succeeded")),
        case("it never finished", True, standard(finished=False), pattern("Succeeded")),
        case("a rollback is no use", False, standard(finished=False, rollback=True), pattern()),
        case("it is not counted yet", True, standard(), pattern(others=MOST_USES - 1)),
        case("later uses have pushed it out", False, standard(), pattern(others=MOST_USES)),
        case("its pattern was deleted", False, standard()),
    ],
)
def test_a_standard_change_stays_until_it_is_counted_as_a_success(expected: bool, objects: tuple[object, ...]) -> None:
    assert staying(*objects) == ({1: Need.STANDARD_CHANGE} if expected else {})


def with_items(number: int, *deployment_records: Any, item: int | None = None, **spec: Any) -> Release:
    return build(number, *deployment_records, scope=[{"id": f"PAY-{item or number}", "title": "work"}], **spec)


WORK = [with_items(number) for number in (1, 2, 3, 4)]
REVIEWS = {"entry": {"reviews": {}, "repositories": ["https://git.example/bank/payments"]}}


@pytest.mark.parametrize(
    ("expected", "objects"),
    [
        case("nobody judges anything", [], *WORK, place("integration", 2, entry={"taggedOnly": True})),
        case("production has nothing yet", [1, 2, 3, 4], *WORK, place("production")),
        case("production has some", [3, 4], *WORK, place("production", 2)),
        case(
            "an environment without judges does not count", [4], *WORK, place("production", 3), place("integration", 1)
        ),
        case(
            "nor does another application",
            [1, 2, 3],
            *WORK[:3],
            place("production", target(3, "ledger", release=named(3))),
            place("uat"),
        ),
        case("nor a deleted release", [1, 2], *WORK[:2], place("production", 3)),
        case("the lowest version decides", [2, 4], *WORK, place("production", 1), place("uat", 3, **SIGNING_UAT)),
        case("both have some", [4], *WORK, place("production", 3), place("uat", 3, **SIGNING_UAT)),
        case("only UAT has some", [1, 2, 4], *WORK, place("production"), place("uat", 3, **SIGNING_UAT)),
        case("UAT is the last environment", [4], *WORK, place("uat", 3, **SIGNING_UAT)),
        case("reviews are required", [3, 4], *WORK, place("integration", 2, **REVIEWS)),
        case(
            "a hotfix has only what its base has",
            [2, 3],
            *WORK[:3],
            build(4, type="Hotfix", basedOn={"name": named(1)}),
            place("production", 4),
        ),
        *(
            case(name, expected, *WORK, with_items(1, was_in(where, replaced_at=ago(days))), place("production", 3))
            for name, expected, where, days in (
                ("a rollback is still likely", [2, 4], "production", 13),
                ("it no longer is", [4], "production", 14),
                ("it would be where nobody judges", [4], "integration", 1),
            )
        ),
        case(
            "that rollback would be to a hotfix",
            [2],
            *WORK[:2],
            build(3, was_in("production", replaced_at=ago(1)), type="Hotfix", basedOn={"name": named(1)}),
            build(4, was_in("production")),
            place("production", 4),
        ),
        case(
            "the first build with an item is enough",
            [2],
            ONE,
            *(with_items(n, item=7) for n in (2, 3)),
            place("production", 1),
        ),
        case(
            "but the first after what runs stays, too",
            [1, 3],
            *(with_items(1, item=7), TWO, with_items(3, item=7), with_items(4, item=7)),
            *(place("production"), place("uat", 2, **SIGNING_UAT), place("system-test", 4, **SIGNING_UAT)),
        ),
        case(
            "reviewed commits",
            [2],
            *(ONE, THREE, place("production", 1)),
            build(2, status={"source": {"repository": "https://git.example/bank/payments", "revision": COMMIT}}),
        ),
    ],
)
def test_builds_stay_until_production_has_their_work(expected: list[int], objects: tuple[object, ...]) -> None:
    found = staying(*objects)
    in_use = {number for number, need in found.items() if need is Need.IN_USE}
    assert {number for number, need in found.items() if need is Need.UNRELEASED} == set(expected) - in_use


def test_a_build_stays_until_a_running_release_knows_its_authors() -> None:
    authored = build(1, source={"authors": ["ann@example"]})
    knowing = build(
        9, was_in(running_since=OLD), status={"contributions": [{"name": "ann@example", "versions": ["1.0.0"]}]}
    )
    assert staying(authored, place("production")) == {1: Need.AUTHORS}
    assert staying(authored, knowing, place("production")) == {}
    assert staying(authored, place("integration")) == {}


def scan(days: float, image: str = IMAGE_DIGEST, **fields: Any) -> dict[str, Any]:
    return {"image": image, "scanner": "trivy", "scanned_at": ago(days), **fields}


def scanned(number: int, *scans: dict[str, Any]) -> Release:
    return build(number, status={"scans": scans})


SAME = {"digest": HIGHEST.status.digest}
WITH_IMAGE = build(9, was_in(images=(IMAGE,)))
PLATFORM = digest("arm64")


@pytest.mark.parametrize(
    ("expected", "objects"),
    [
        case("the first with its content", [2], build(1, days=400, status=SAME), build(2, days=500, status=SAME)),
        case("and what that is built on", [1, 2], build(2, days=500, status=SAME, includes=[named(1)])),
        case(
            "the first with the content of what it relies on",
            [1, 2],
            *(build(9, was_in(displaced=named(2))), TWO, build(1, days=500, status={"digest": TWO.status.digest})),
        ),
        case(
            "unresolved releases share no content",
            [],
            *(build(n, days=600 - n, status={"digest": None}) for n in (1, 9)),
        ),
        case(
            "a failed watch of its content",
            [1],
            build(1, was_in("uat"), was_in(unhealthy="errors"), days=1, status=SAME),
        ),
        case("a failed watch of other content", [], build(1, was_in(unhealthy="errors"))),
        case("a later one with its content", [], build(1, was_in(), days=1, status=SAME)),
        case(
            "who has built its images",
            [1],
            build(9, was_in(commits=(COMMIT,))),
            *(build(1, source={"revision": COMMIT}), build(2, source={"revision": "b" * 40}), THREE),
        ),
        case(
            "it has built them itself",
            [],
            *(build(9, was_in(commits=(COMMIT,)), source={"revision": COMMIT}), build(1, source={"revision": COMMIT})),
        ),
        case("the latest scan of its image", [1], WITH_IMAGE, scanned(1, scan(5)), scanned(2, scan(6))),
        case("of each scanner", [1, 2], WITH_IMAGE, scanned(1, scan(5)), scanned(2, scan(6, scanner="grype"))),
        case("a scan of another image", [], WITH_IMAGE, scanned(1, scan(5, OTHER_IMAGE.partition("@")[2]))),
        case(
            "one that stays has that scan, too",
            [1],
            *(with_meta(scanned(1, scan(5)), labels=SYNCED), scanned(2, scan(5)), WITH_IMAGE),
        ),
        case(
            "the scan of a platform of its index",
            [1],
            build(
                9,
                was_in(images=(IMAGE,)),
                status={
                    "artifacts": [{"kind": "Image", "name": "app", "digest": IMAGE_DIGEST, "platforms": [PLATFORM]}]
                },
            ),
            scanned(1, scan(5, PLATFORM)),
        ),
        case("a report that is not taken in yet", [1], build(1, status={"scan_reports": [scan(5, type="image-scan")]})),
    ],
)
def test_the_proofs_of_a_release_stay_with_it(expected: list[int], objects: tuple[object, ...]) -> None:
    assert sorted(staying(*objects)) == expected
