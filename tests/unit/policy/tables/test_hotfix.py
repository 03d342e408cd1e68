"""Hotfixes and other versions: what a release contains, whose work a change covers, and when a fix is merged back."""

from dataclasses import replace

import pytest

from lockflight.api import reasons
from lockflight.api.coverage import Contribution, Coverage
from lockflight.api.fixes import ApplicationFixes, Fix, TakenBack
from lockflight.api.release import BackMerge
from lockflight.api.reviews import SourceReading
from lockflight.policy.approvals.coverage import (
    contained_releases,
    contributions_to_keep,
    coverage,
    coverage_of_target,
    running_versions,
)
from lockflight.policy.plans.model import HelmStatus
from lockflight.policy.releases.fixes.undoing import Build
from lockflight.policy.releases.routes.hotfix import back_merge, back_merged_condition, count_hotfixes, hotfix_approvals
from tests.unit.policy.builders import (
    FIVE,
    NOW,
    altered,
    calendar,
    change,
    deployment_record,
    emergency,
    release,
    revision,
    use,
    world,
)
from tests.unit.policy.tables.cases import SECOND, ago, by_name, judge, with_status


def made(version, kind=None, base=None, passed=(), **spec):
    """A release whose only author has the name of its version."""
    based = {"basedOn": {"name": f"payments-{base}"}} if base else {}
    return release(version, passed=passed, type=kind, creator=None, source={"authors": [version]}, **based, **spec)


def in_production(version, at, **given):
    return (deployment_record("production", f"payments-{version}", deployed_at=ago(at), **given),)


ONE, FIX, TWO, THREE = made("1.0.0"), made("1.0.2", "Hotfix", "1.0.0"), made("2.0.0"), made("3.0.0")
BETWEEN = made("1.0.1")
MERGED = made("3.0.0", includes=["payments-1.0.2"])
VALUES = [made(f"1.0.2+cfg.{number}", "Config", "1.0.2") for number in (1, 2, 3)]


@pytest.mark.parametrize(
    ("new", "others", "running", "versions"),
    [
        (THREE, (ONE, TWO), ["1.0.0"], ("3.0.0", "2.0.0")),
        (THREE, (ONE, TWO), [], ("3.0.0", "2.0.0", "1.0.0")),
        (THREE, (ONE, TWO), ["1.0.0", "2.0.0"], ("3.0.0", "2.0.0")),
        (TWO, (ONE, THREE), ["1.5.0"], ("2.0.0",)),
        (FIX, (ONE, BETWEEN), ["1.0.0"], ("1.0.2",)),
        (FIX, (BETWEEN,), ["1.0.0"], ("1.0.2", "1.0.1")),
        (TWO, (ONE, BETWEEN, FIX), ["1.0.2"], ("2.0.0", "1.0.1")),
        (THREE, (ONE, FIX, TWO), ["2.0.0"], ("3.0.0",)),
        (MERGED, (ONE, FIX, TWO), ["2.0.0"], ("3.0.0", "1.0.2")),
        (MERGED, (ONE, FIX, TWO), ["1.0.2", "2.0.0"], ("3.0.0", "2.0.0", "1.0.2")),
        (MERGED, (ONE, FIX, made("2.0.0", includes=["payments-1.0.2"])), ["2.0.0"], ("3.0.0",)),
        (MERGED, (ONE, FIX, made("4.0.0")), ["4.0.0"], ("3.0.0",)),
        (made("3.0.0", includes=["payments-1.0.1", "gone"]), (BETWEEN, TWO), ["2.0.0"], ("3.0.0",)),
        (VALUES[1], (ONE, BETWEEN, FIX, *VALUES), ["1.0.2"], ("1.0.2+cfg.2", "1.0.2+cfg.1")),
    ],
)
def test_coverage_has_the_versions_and_authors_that_a_running_release_lacks(new, others, running, versions):
    covers = coverage("production", new, by_name(*others), running)
    assert (covers.versions, {each.name for each in covers.authors}) == (versions, set(versions))


def test_coverage_keeps_the_authors_of_deleted_releases():
    before = coverage("production", THREE, by_name(ONE, TWO), ["1.0.0"])
    assert coverage("production", THREE, by_name(ONE), ["1.0.0"], before) == before
    keeper = with_status(ONE, contributions=(Contribution(name="2.0.0", versions=("2.0.0",)),))
    assert coverage("production", THREE, by_name(keeper), ["1.0.0"]) == before


def test_coverage_names_creators_and_who_started_the_build():
    other = release("2.0.0", source={"startedBy": "sid"}, creator="ci")
    assert {each.name for each in coverage("production", THREE, by_name(other), []).authors} == {"3.0.0", "ci", "sid"}


@pytest.mark.parametrize(
    ("runs", "is_in_production", "kept"),
    [(True, True, ["3.0.0"]), (True, False, ["1.0.0", "3.0.0"]), (False, True, ["gone"])],
)
def test_coverage_is_kept_by_the_release_that_runs(runs, is_in_production, kept):
    recorded = (Contribution(name="gone", versions=("2.5.0",)), Contribution(name="3.0.0", versions=("3.0.0",)))
    own, releases = with_status(TWO, contributions=recorded), by_name(ONE, TWO, THREE)
    found = contributions_to_keep(
        own, releases, runs=runs, is_in_production=is_in_production, is_furthest=False, deciding=()
    )
    assert [each.name for each in found] == kept
    assert contained_releases(THREE, releases | by_name(made("4.0.0"))) == [TWO, ONE]


def test_coverage_counts_from_nothing_if_one_target_runs_nothing_known():
    runs = [revision(version="1.0.2_cfg.1"), revision(version="9.0.0", status=HelmStatus.UNINSTALLED)]
    assert running_versions(runs, [revision(version="1.0.0")]) == ("1.0.0", "1.0.2+cfg.1")
    assert running_versions(runs, [revision(version="")]) == ()


def under(previous=None, **given):
    covers = (Coverage(environment="uat", since=("0.1.0",)), *filter(None, [previous]))
    return with_status(change(**{"release_name": "payments-3.0.0", **given}), covers=covers)


SINCE_ONE = Coverage(environment="production", since=("1.0.0",), versions=("3.0.0", "2.0.0"))
USED = {"used_by": (use("a", environment="uat"), use("b"))}


@pytest.mark.parametrize(
    ("asked", "running", "since"),
    [
        (under(), "2.0.0", ("2.0.0",)),
        (under(**USED), "2.0.0", ("2.0.0",)),
        (under(SINCE_ONE), "3.0.0", ("3.0.0",)),
        (under(SINCE_ONE, used_by=(use("a", environment="uat"),)), "3.0.0", ("3.0.0",)),
        (under(SINCE_ONE, **USED), "3.0.0", ("1.0.0",)),
        (under(SINCE_ONE, **USED), "0.9.0", ("0.9.0", "1.0.0")),
        (under(SINCE_ONE.with_fields(since=()), **USED), "2.0.0", ()),
        (under(action="Remove"), "2.0.0", None),
        (under(release_name="payments-2.0.0"), "2.0.0", None),
        (under(environments=["uat"]), "2.0.0", None),
    ],
)
def test_coverage_of_a_further_attempt_includes_what_the_change_has_already_brought(asked, running, since):
    s = world(release=THREE, revisions=(revision(version=running),), releases_by_name=by_name(ONE, TWO))
    covers = coverage_of_target(s, asked)
    assert (covers and covers.since) == since
    assert (
        coverage_of_target(altered(s, plan=None), asked) is coverage_of_target(replace(s, release=None), asked) is None
    )


RULES = calendar(hotfix={"tiers": ["UAT", "Production"], "approvals": [{"role": "cab"}], "backMergeWithin": "24h"})


def fixed(**given):
    return made("1.0.2", "Hotfix", "1.0.0", in_production("1.0.2", 10, **given))


def base(at, **given):
    return made("1.0.0", passed=in_production("1.0.0", at, **given))


STOPPED = fixed(running_since=None)
DUE = BackMerge(since=ago(10), due_by=ago(-14), calendar="payments/four-weekly")


@pytest.mark.parametrize(
    ("hotfix", "others", "expected"),
    [
        (fixed(), (), DUE),
        (fixed(signed_off_at=None), (), DUE),
        (fixed(verified_at=None), (), None),
        (made("1.0.2", "Hotfix", "1.0.0", (deployment_record(),)), (), None),
        (base(10), (), None),
        (fixed(), (TWO, made("2.0.1", "Hotfix", "1.0.2"), made("1.0.1", includes=["payments-1.0.2"])), DUE),
        (fixed(), (made("4.0.0", includes=["payments-3.0.0"]), MERGED), DUE.with_fields(merged_by="payments-3.0.0")),
        (with_status(fixed(), back_merge=DUE.with_fields(merged_by="gone")), (), DUE.with_fields(merged_by="gone")),
        (STOPPED, (base(10),), DUE.with_fields(backed_out=True)),
        (STOPPED, (base(11),), DUE),
        (STOPPED, (base(5, running_since=None),), DUE),
        (STOPPED, (made("1.0.0", passed=(deployment_record(deployed_at=NOW),)),), DUE),
        (STOPPED, (made("2.0.0", passed=in_production("2.0.0", 5)),), DUE),
        (with_status(STOPPED, back_merge=DUE.with_fields(backed_out=True)), (), DUE.with_fields(backed_out=True)),
        (with_status(fixed(), back_merge=DUE.with_fields(backed_out=True)), (base(5),), DUE),
        (with_status(FIX, back_merge=DUE), (), DUE),
    ],
)
def test_a_hotfix_in_production_has_to_be_merged_back_unless_it_was_rolled_back(hotfix, others, expected):
    assert back_merge(hotfix, {"production": RULES}, by_name(hotfix, *others)) == expected


@pytest.mark.parametrize("rules", [None, calendar()])
def test_without_rules_for_hotfixes_the_merge_has_no_deadline(rules):
    assert back_merge(fixed(), {"production": rules}, {}) == BackMerge(since=ago(10))


@pytest.mark.parametrize(
    ("given", "reason", "is_open"),
    [
        ({"due_by": NOW + SECOND}, reasons.BACK_MERGE_DUE, True),
        ({"due_by": None}, reasons.BACK_MERGE_DUE, True),
        ({"due_by": NOW}, reasons.BACK_MERGE_OVERDUE, True),
        ({"due_by": NOW, "backed_out": True}, reasons.HOTFIX_BACKED_OUT, False),
        ({"due_by": NOW, "merged_by": "next"}, reasons.MERGED, False),
    ],
)
def test_the_merge_of_a_hotfix_is_overdue_from_its_deadline_on(given, reason, is_open):
    hotfix = with_status(FIX, back_merge=DUE.with_fields(**given))
    found = back_merged_condition(hotfix, NOW)
    assert (found.reason, found.status == "True") == (reason, reason == reasons.MERGED)
    assert bool(count_hotfixes(RULES, [hotfix, TWO]).not_merged) is is_open
    assert count_hotfixes(calendar("other"), [hotfix]) is back_merged_condition(FIX, NOW) is None


def test_new_values_for_a_hotfix_are_still_that_hotfix():
    circle = made("5.0.0", "Config", "5.0.0")
    releases = by_name(ONE, FIX, circle)
    orphan = made("6.0.0", "Config", "gone")
    origins = [Build(each, releases).origin for each in (FIX, VALUES[0], ONE, circle, orphan)]
    assert origins == [FIX, FIX, ONE, circle, orphan]


@pytest.mark.parametrize(
    ("new", "given", "reason"),
    [
        (THREE, {}, reasons.HOTFIX_NOT_INCLUDED),
        (MERGED, {}, reasons.PASSED),
        (FIX, {}, reasons.PASSED),
        (BETWEEN, {}, reasons.DOWNGRADE),
        (THREE, {"environment": FIVE[3]}, reasons.PASSED),
        (THREE, {"running_releases": (TWO,)}, reasons.CANNOT_EVALUATE),
        (made("1.0.3", "Hotfix", "1.0.2"), {}, reasons.PASSED),
        (made("1.0.3", "Hotfix", "1.0.0"), {}, reasons.BASE_NOT_RUNNING),
        (made("1.0.3", "Hotfix", "gone"), {}, reasons.BASE_MISSING),
        (made("1.0.3", "Hotfix"), {}, reasons.BASE_MISSING),
        (made("1.0.3", "Hotfix", "gone"), {"environment": FIVE[3]}, reasons.PASSED),
    ],
)
def test_gate_version_keeps_the_hotfix_that_production_runs(new, given, reason):
    revisions = (revision(1, "1.0.0", status=HelmStatus.SUPERSEDED), revision(2, "1.0.2"))
    s = world(release=new, revisions=revisions, releases_by_name=by_name(ONE, FIX), **given)
    assert judge(reasons.VERSION, s).reason == reason


OPAQUE = Fix(release="payments-2.3.1", version="2.3.1", route="Emergency", created_at=ago(10), is_opaque=True)
TAKEN_BACK = TakenBack(release="payments-2.3.5", version="2.3.5", at=ago(5))


@pytest.mark.parametrize(
    ("fixes", "taken_back", "reason"),
    [
        ((OPAQUE,), (), reasons.FIX_UNDONE),
        ((), (TAKEN_BACK,), reasons.PASSED),
        ((OPAQUE,), (TAKEN_BACK,), reasons.FIX_UNDONE),
    ],
    ids=["a fix", "a rollback", "both"],
)
def test_gate_version_records_that_an_emergency_undoes_a_fix(fixes, taken_back, reason):
    last = {"application": "payments", "release": "payments-2.3.1", "version": "2.3.1", "at": ago(9)}
    production = with_status(FIVE[-1], fixes=(ApplicationFixes(**last, fixes=fixes, taken_back=taken_back),))
    verdict = judge(reasons.VERSION, world(environment=production, changes=(emergency(),)))
    assert (verdict.open, verdict.reason) == (True, reason)
    assert all(each.release in verdict.message for each in (*fixes, *taken_back))


def test_coverage_has_the_authors_that_the_git_server_names():
    read = with_status(THREE, source=SourceReading.model_construct(authors=("gil",)))
    assert {each.name for each in coverage("production", read, {}, []).authors} == {"3.0.0", "gil"}


def test_coverage_follows_the_bases_of_what_a_release_includes():
    second = made("1.0.3", "Hotfix", "1.0.2")
    new = made("3.0.0", includes=["payments-1.0.3"])
    assert coverage("production", new, by_name(ONE, FIX, second, TWO), ["2.0.0"]).versions == (
        "3.0.0",
        "1.0.3",
        "1.0.2",
    )


def test_an_author_of_a_covered_release_cannot_approve_even_before_the_status_names_them():
    by_alice = release("2.3.5", source={"authors": ["alice@example"]})
    assert judge(reasons.CHANGE_CONTROL, world(releases_by_name=by_name(by_alice))).reason == reasons.APPROVALS_MISSING


def test_coverage_of_a_bulk_change_is_kept_for_each_stack():
    assert coverage_of_target(world(bulk_change=change()), change()).environment == "payments/production"


@pytest.mark.parametrize(
    ("second", "back_in", "backed_out"),
    [
        ({"running_since": None}, ("production", "second"), True),
        ({"running_since": None}, ("production",), None),
        ({}, ("production", "second"), None),
    ],
)
def test_a_hotfix_is_rolled_back_only_if_every_production_environment_went_back(second, back_in, backed_out):
    proofs = (
        *STOPPED.status.environments,
        deployment_record("second", deployed_at=ago(8), **second),
        deployment_record(),
    )
    lower = made("1.0.0", passed=[deployment_record(name, deployed_at=ago(5)) for name in back_in])
    found = back_merge(with_status(FIX, environments=proofs), {"production": RULES, "second": None}, by_name(lower))
    assert found == DUE.with_fields(backed_out=backed_out)


def test_a_hotfix_needs_the_approvals_of_the_calendars_that_have_rules_for_it():
    assert (
        hotfix_approvals(change(hotfix={"defect": "PAY-1"}), [None, calendar(), RULES]) == RULES.spec.hotfix.approvals
    )


@pytest.mark.parametrize(
    ("running", "limit", "kept"),
    [
        ("5.0.0", 9, ("1.0.0", "4.0.0")),
        ("0.1.0", 9, ("1.0.0", "2.0.0", "3.0.0", "4.0.0")),
        ("0.1.0", 2, ("1.0.0", "4.0.0")),
    ],
)
def test_an_authors_first_and_last_version_stand_for_those_that_run_or_do_not_fit(monkeypatch, running, limit, kept):
    monkeypatch.setattr("lockflight.policy.approvals.coverage.MAX_VERSIONS", limit)
    by_ann = (release(f"{major}.0.0", passed=(), creator=None, source={"authors": ["ann"]}) for major in range(1, 5))
    own = made(running)
    found = contributions_to_keep(
        own, by_name(own, *by_ann), runs=True, is_in_production=True, is_furthest=True, deciding=()
    )
    assert found == (Contribution(name="ann", versions=kept),)
