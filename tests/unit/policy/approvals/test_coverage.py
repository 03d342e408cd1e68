"""Which releases a deployment covers."""

from typing import Any

import pytest

from lockflight.api.coverage import Coverage
from lockflight.api.release import Release
from lockflight.api.services import Departure
from lockflight.policy.approvals.coverage import (
    UndoneDeployments,
    contributions_to_keep,
    coverage,
    coverage_of_target,
    describe_work_items,
)
from lockflight.policy.promotions.status_text import describe_versions
from tests.unit.policy import builders


def release(version: str, **spec: Any) -> Release:
    source = {"repository": "git@github.com:bank/app.git", "tag": f"v{version}", "authors": [f"author of {version}"]}
    body = {
        "application": "app",
        "version": version,
        "chart": {"oci": "oci://registry.example/app", "version": "1.0.0"},
        "source": source,
        "scope": [{"id": f"PAY-{version.replace('+', '-')}", "title": "work"}],
    }
    return Release.model_validate({"metadata": {"name": version, "namespace": "app"}, "spec": body | spec})


def by_name(*releases: Release) -> dict[str, Release]:
    return {each.metadata.name: each for each in releases}


RELEASES = by_name(
    release("0.9.0"),
    release("1.0.0"),
    release("1.0.1", type="Hotfix", basedOn={"name": "1.0.0"}),
    release("1.1.0"),
    release("1.1.1", type="Hotfix", basedOn={"name": "1.0.1"}),
    release("1.2.0-rc.1"),
    release("1.2.0", includes=["1.0.1"]),
    release("1.2.0+cfg.1", type="Config", basedOn={"name": "1.2.0"}),
    release("1.2.0+cfg.2", type="Config", basedOn={"name": "1.2.0"}),
    release("1.10.0"),
)


@pytest.mark.parametrize(
    ("running", "new", "expected"),
    [
        ("1.0.0", "1.2.0", "1.2.0 1.2.0-rc.1 1.1.1 1.1.0 1.0.1"),
        pytest.param("", "1.0.0", "1.0.0 0.9.0", id="nothing runs"),
        pytest.param("1.2.0 1.0.1", "1.2.0", "1.2.0 1.2.0-rc.1 1.1.1 1.1.0", id="the oldest cluster counts"),
        pytest.param("1.1.0", "1.2.0", "1.2.0 1.2.0-rc.1 1.1.1 1.0.1", id="a lower hotfix that is merged late"),
        pytest.param("1.10.0", "1.2.0", "1.2.0", id="going back to a release with a hotfix"),
        pytest.param("1.2.0", "1.0.0", "1.0.0", id="going back"),
        pytest.param("1.2.0", "1.2.0", "1.2.0", id="the same again"),
        pytest.param("1.0.0", "1.1.1", "1.1.1 1.0.1", id="a hotfix lacks what came after its base"),
        pytest.param("1.1.1", "1.2.0-rc.1", "1.2.0-rc.1 1.1.0", id="so does one that runs"),
        pytest.param("1.2.0", "1.2.0+cfg.2", "1.2.0+cfg.2 1.2.0+cfg.1", id="configuration"),
        pytest.param("1.2.0-rc.1", "1.2.0+cfg.1", "1.2.0+cfg.1 1.2.0 1.0.1", id="configuration with its base"),
        pytest.param("1.2.0+cfg.1", "1.10.0", "1.10.0 1.2.0+cfg.2", id="by number, not by text"),
        pytest.param("1.1.5", "1.2.0", "1.2.0 1.2.0-rc.1 1.0.1", id="the running release was deleted"),
    ],
)
def test_covered_versions(running: str, new: str, expected: str) -> None:
    covers = coverage("production", RELEASES[new], RELEASES, running.split())
    assert list(covers.versions) == expected.split()
    assert {author.name for author in covers.authors} == {f"author of {version}" for version in expected.split()}
    assert [item.version for item in covers.work_items] == expected.split()


def test_there_is_a_comparison_with_each_running_release_but_none_for_going_back() -> None:
    covers = coverage("production", RELEASES["1.1.0"], RELEASES, ["0.9.0", "1.0.0", "1.2.0"])
    assert [each.url for each in covers.comparisons] == [
        "https://github.com/bank/app/compare/v0.9.0...v1.1.0",
        "https://github.com/bank/app/compare/v1.0.0...v1.1.0",
    ]


def test_after_a_move_to_another_repository_only_the_commits_are_named() -> None:
    new = release("2.0.0", source={"repository": "https://gitlab.com/bank/app", "revision": "5d6e7f8"})
    (comparison,) = coverage("production", new, RELEASES, ["1.0.0"]).comparisons
    assert (comparison.base, comparison.head, comparison.url) == ("v1.0.0", "5d6e7f8", None)


def test_of_hundreds_of_releases_all_authors_count_and_the_rest_is_cut() -> None:
    releases = by_name(*(release(f"1.{minor}.0") for minor in range(601)))
    covers = coverage("production", releases["1.600.0"], releases, ["1.0.0"])
    assert len(covers.authors) == 600
    assert describe_versions(covers).endswith("1.591.0 and 590 more (since 1.0.0)")
    assert describe_work_items(covers, 1) == ["PAY-1.600.0 work (1.600.0)", "and 599 more"]
    assert type(covers).model_validate(covers.dump()) == covers


def test_deleting_a_configuration_does_not_free_its_authors_for_the_next_one() -> None:
    running = RELEASES["1.2.0"]
    kept = contributions_to_keep(running, RELEASES, runs=True, is_in_production=True, is_furthest=False, deciding=())
    releases = by_name(
        running.with_fields(status=running.status.with_fields(contributions=kept)), RELEASES["1.2.0+cfg.2"]
    )
    covers = coverage("production", releases["1.2.0+cfg.2"], releases, ["1.2.0"])
    assert covers.versions == ("1.2.0+cfg.2", "1.2.0+cfg.1")
    assert "author of 1.2.0+cfg.1" in [each.name for each in covers.authors]


def test_the_running_release_keeps_only_what_it_lacks() -> None:
    kept = contributions_to_keep(
        RELEASES["1.2.0+cfg.1"], RELEASES, runs=True, is_in_production=True, is_furthest=False, deciding=()
    )
    assert [each.versions for each in kept] == [("1.10.0",), ("1.2.0+cfg.2",)]


def test_a_further_attempt_over_another_version_still_covers_what_the_first_one_brought() -> None:
    releases = by_name(*(builders.release(version) for version in ("2.1.0", "2.2.0", "2.3.1", "2.4.0")))
    first = coverage("production", releases["payments-2.4.0"], releases, ["2.1.0"])
    used = builders.change(used_by=(builders.use("first", finished=True),))
    used = used.with_fields(status=used.status.with_fields(covers=(first,)))
    covers = coverage_of_target(builders.world(releases_by_name=releases), used)
    assert covers is not None
    assert (covers.since, covers.versions) == (("2.1.0", "2.3.1"), ("2.4.0", "2.3.1", "2.2.0"))
    assert describe_versions(covers) == "2.4.0, 2.3.1, 2.2.0 (since 2.1.0)"


@pytest.mark.parametrize(
    ("known", "lacks"),
    [({}, None), ({"lacks_work_items": True}, True), ({"more_work_items": 1}, True), ({"since": ("1.0.1",)}, True)],
)
def test_the_work_items_of_an_undone_deployment_are_only_complete_if_its_own_were(known, lacks):
    earlier = Coverage(**{"environment": "production", "versions": ("1.1.0",), "since": ("1.0.0",), **known})
    undone = UndoneDeployments({"1.1.0"}, (earlier,))
    assert coverage("production", RELEASES["1.2.0"], RELEASES, ["1.0.0"], undone=undone).lacks_work_items is lacks


@pytest.mark.parametrize(("undone", "running"), [("0.9.0", ["1.0.0"]), ("1.1.0", [])])
def test_no_work_items_are_lacking_unless_an_undone_version_comes_again_over_a_running_one(undone, running):
    covers = coverage("production", RELEASES["1.2.0"], RELEASES, running, undone=UndoneDeployments({undone}, ()))
    assert covers.lacks_work_items is None


@pytest.mark.parametrize("is_back", [False, True])
def test_a_promotion_covers_that_its_application_had_left_unless_it_runs_again(is_back):
    left = Departure(application="payments", version="2.3.1", left_at=builders.ONE_HOUR_AGO, promotion_uid="removal")
    production = builders.environment()
    production = production.with_fields(status=production.status.with_fields(departures=(left,)))
    s = builders.world(environment=production, revisions=(builders.revision(),) if is_back else ())
    assert coverage_of_target(s, builders.change()).absence == (None if is_back else left)


def test_a_fix_that_a_release_lacks_is_not_listed_once_it_is_deleted():
    candidate, fix = release("1.1.0"), release("1.0.1")
    before = coverage("production", candidate, by_name(candidate, fix), ["1.0.0"], lacked={"1.0.1"})
    after = coverage("production", candidate, by_name(candidate), ["1.0.0"], before)
    assert (after.versions, after.authors) == (("1.1.0",), before.authors)
    assert "author of 1.0.1" in [each.name for each in after.authors]
