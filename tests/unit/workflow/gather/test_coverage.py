"""What those who sign off accept, and which authors a release remembers."""

from typing import Any

from lockflight.api.coverage import Coverage
from lockflight.policy.rules.effective import merge_baseline
from lockflight.workflow.approvals import coverage
from tests.unit.policy import builders as b
from tests.unit.policy.builders import altered
from tests.unit.workflow.gather.installation import PRODUCTION, Installation, cases, row, showing, with_status

UAT = b.environment("uat", "UAT", exit={"signOffs": [{"role": "owner", "count": 1}]})
RELEASES = {version: b.release(version, passed=()) for version in ("2.1.0", "2.2.0", "2.3.1", "2.4.0")}
RECORDED = Coverage(environment="uat", versions=("1.0.0",))
IN_PRODUCTION = showing(row(RELEASES["2.1.0"]))


def gate_input(**given: Any) -> Any:
    releases = {each.metadata.name: each for each in RELEASES.values()}
    return b.world(**{"environment": UAT, "releases_by_name": releases, **given})


@cases(
    "objects, given, since",
    {
        "production lacks more": ([IN_PRODUCTION], {}, ("2.1.0", "2.3.1")),
        "production has only another application": ([showing(row(application="cards"))], {}, ()),
        "production is empty, so everything is new": ([PRODUCTION], {}, ()),
        "there is no production": ([], {}, ("2.3.1",)),
        "a rollback is signed off too": ([], {"promotion": b.promotion(action="Rollback")}, ("2.3.1",)),
        "another cluster lags": (
            [],
            {"other_clusters": (gate_input(revisions=(b.revision(version="2.2.0"),)),)},
            ("2.2.0", "2.3.1"),
        ),
    },
)
def test_sign_offs_cover_everything_since(objects: list[Any], given: dict[str, Any], since: tuple[str, ...]) -> None:
    covers = coverage.covered_by_sign_offs(Installation(*objects).deps, gate_input(**given))
    assert covers is not None
    assert covers.since == since


@cases(
    "given, covers",
    {
        "what was recorded stays": ({"promotion": with_status(b.promotion(), covers=RECORDED)}, RECORDED),
        "the release was deleted": ({"release": None}, None),
        "the environment was deleted": ({"effective": None}, None),
        "no exit criteria": ({"environment": b.FIVE[0]}, None),
        "no sign-offs": (
            {
                "environment": b.environment(
                    "test", "Integration", exit={"verification": [{"name": "a", "helmTest": {}}]}
                )
            },
            None,
        ),
        "an adoption": ({"release": b.release(adopts="uat", passed=())}, None),
        "a removal": ({"promotion": b.promotion(action="Remove")}, None),
    },
)
def test_nothing_new_is_covered(given: dict[str, Any], covers: Coverage | None) -> None:
    assert coverage.covered_by_sign_offs(Installation().deps, gate_input(**given)) == covers


def test_a_promotion_of_an_older_operator_gets_its_coverage_only_from_production() -> None:
    deps = Installation(IN_PRODUCTION).deps
    covers = coverage.with_covered_releases(deps, gate_input()).request.status.covers
    assert covers is not None
    assert covers.versions == ("2.4.0", "2.3.1", "2.2.0")
    alone = altered(gate_input(), environments=())
    assert coverage.with_covered_releases(deps, alone).request.status.covers is None


def test_undone_deployments_are_the_higher_releases_that_were_there_with_what_they_covered() -> None:
    def covering(version: str) -> Coverage:
        return Coverage(environment="production", versions=(version,))

    places = {"2.1.0": "production", "2.2.0": "production", "2.3.1": "uat", "2.4.0": "production"}
    releases = {
        v: b.release(v, passed=[b.deployment_record(place), b.deployment_record("local")])
        for v, place in places.items()
    }
    site = Installation(
        with_status(b.change("used", used_by=[b.use("u")]), covers=[covering("1.0.1")]),
        with_status(b.change("unused"), covers=[covering("1.0.2")]),
        with_status(b.promotion(), covers=covering("1.0.3")),
        b.promotion("without"),
        UAT,
    )

    def undone(*running: str) -> Any:
        return coverage.undone_deployments(site.deps, b.STACK, ["production"], releases, running)

    assert undone("2.1.0") is None, "nothing was pruned, so the releases themselves tell"
    site.put(showing(pruned={}))
    assert undone() is None
    found = undone("2.1.0", "2.2.0")
    assert (found.versions, found.covers) == (["2.2.0", "2.4.0"], [covering("1.0.1"), covering("1.0.3")])


def release_by(author: str, version: str, *passed: Any) -> Any:
    return b.release(version, passed=passed, source={"branch": "main", "authors": [author]})


def left(name: str) -> Any:
    return b.deployment_record(name, running_since=None)


@cases(
    "own, other, stack, names",
    {
        "it is furthest": (
            [b.deployment_record("production")],
            [left("production")],
            (UAT, PRODUCTION),
            ["ann@example"],
        ),
        "one in production remembers": (
            [b.deployment_record("uat")],
            [b.deployment_record("production")],
            (UAT, PRODUCTION),
            [],
        ),
        "the other has left production": (
            [b.deployment_record("uat")],
            [left("production")],
            (UAT, PRODUCTION),
            ["ann@example"],
        ),
        "none has reached production": (
            [b.deployment_record("local")],
            [b.deployment_record("uat")],
            (*b.FIVE, UAT),
            ["ann@example"],
        ),
        "it runs in UAT too": (
            [b.deployment_record("local"), b.deployment_record("uat")],
            [b.deployment_record("uat")],
            (b.FIVE[0], UAT),
            ["ann@example"],
        ),
        "there is no production": ([b.deployment_record("local")], [b.deployment_record("uat")], (b.FIVE[0], UAT), []),
        "nobody decides": ([b.deployment_record("local")], [], b.FIVE[:2], []),
    },
)
def test_a_running_release_remembers_earlier_authors(own: Any, other: Any, stack: Any, names: list[str]) -> None:
    site = Installation(release_by("ann@example", "2.3.1", *other))
    environments = [merge_baseline(each, None, stack) for each in stack]
    kept = coverage.kept_contributions(site.deps, release_by("bo@example", "2.4.0", *own), environments, runs=True)
    assert [each.name for each in kept if "@example" in each.name and each.name != "ci-robot@example"] == names


def test_a_release_that_no_longer_runs_keeps_the_authors_of_deleted_ones() -> None:
    release = with_status(RELEASES["2.4.0"], contributions=[{"name": "old@example", "versions": ["2.0.0"]}])
    kept = coverage.kept_contributions(Installation().deps, release, [merge_baseline(UAT, None, [UAT])], runs=False)
    assert kept == release.status.contributions
