"""Other applications that a release requires, that require it, or that it has to wait for."""

from dataclasses import replace
from typing import Any

from lockflight.api.promotion import Phase
from lockflight.ports.errors import UnreachableError
from lockflight.workflow.releases import related_applications as related
from lockflight.workflow.releases.groups import companions_of
from lockflight.workflow.runtime.keys import key_of
from tests.unit.policy import builders as b
from tests.unit.workflow.gather.installation import (
    NEW,
    OLD,
    PRODUCTION,
    Installation,
    cases,
    deployed,
    failing,
    release_of,
    row,
    showing,
    with_status,
)


def requires(application: str) -> list[dict[str, str]]:
    return [{"application": application, "version": ">=1.0.0"}]


CARDS, SHOP = release_of("cards"), release_of("shop", requires=requires("payments"))
NEEDS_CARDS, REMOVAL = b.release(requires=requires("cards")), b.promotion(action="Remove")
SHOP_WAITS = b.promotion("shop", release_name="shop-1.0.0")


@cases(
    "objects, promotion, names",
    {
        "what it requires": ([], b.promotion(), ["cards"]),
        "what runs and requires it": ([deployed(SHOP)], b.promotion(), ["cards", "shop"]),
        "what is being deployed": ([deployed(SHOP, phase=Phase.DEPLOYING)], b.promotion(), ["cards", "shop"]),
        "not what only waits": ([SHOP_WAITS], b.promotion(), ["cards"]),
        "nor for a rollback": ([SHOP_WAITS], b.promotion(action="Rollback"), ["cards"]),
        "a removal needs nothing, and looks at what waits": ([SHOP_WAITS], REMOVAL, ["shop"]),
        "not at what has ended": ([with_status(SHOP_WAITS, phase=Phase.ABORTED)], REMOVAL, []),
        "or whose release was deleted": ([b.promotion("x", release_name="deleted")], REMOVAL, []),
    },
)
async def test_the_related_applications(objects: list[Any], promotion: Any, names: list[str]) -> None:
    deps, s = Installation(PRODUCTION, SHOP, *objects).deps, b.world(release=NEEDS_CARDS, promotion=promotion)
    assert list(related.neighbors_from_status(deps, s)) == names
    assert list(await related.read_neighbors(deps, s, fresh=True)) == names
    for missing in (replace(s, release=None), replace(s, environment=None)):
        assert (
            related.neighbors_from_status(deps, missing)
            == await related.read_neighbors(deps, missing, fresh=True)
            == {}
        )


def test_a_promotion_of_an_application_that_requires_it_wakes_a_promotion() -> None:
    site = Installation(PRODUCTION, SHOP)
    with site.store.tracking_reads(key_of(REMOVAL)):
        related.neighbors_from_status(site.deps, b.world())
    assert site.store.readers(key_of(SHOP_WAITS), None, SHOP_WAITS) == {key_of(REMOVAL)}


def cards_in(namespace: str = "cards-production", *objects: Any) -> Installation:
    site = Installation(*b.FIVE, CARDS, deployed(CARDS, namespace=namespace), *objects)
    site.namespace(namespace)
    site.install(related.revisions_from_status(row(CARDS))[0], namespace)
    return site


async def cards(site: Installation, *, fresh: bool = True, **given: Any) -> Any:
    return (await related.read_neighbors(site.deps, b.world(**{"release": NEEDS_CARDS, **given}), fresh=fresh))["cards"]


@cases(
    "labels, runs",
    {"of the stack": ({}, True), "of another": ({"stack": "x"}, False), "terminating": ({"terminating": True}, False)},
)
async def test_an_application_runs_only_in_a_namespace(labels: dict[str, Any], runs: bool) -> None:
    site = cards_in()
    site.cluster.put_namespace("cards-production", **{"stack": b.STACK, **labels})
    assert ((await cards(site)).verified, (await cards(site, fresh=False)).verified) == (runs, True)


async def test_an_application_whose_target_has_moved_still_runs_where_it_was() -> None:
    assert (await cards(cards_in("old"), environment=showing(row(CARDS, "old")))).verified


async def test_helms_storage_that_cannot_be_read_is_a_problem() -> None:
    site = cards_in()
    site.helm.reach = failing(UnreachableError("no answer"))
    assert "no answer" in (await cards(site)).problem


async def test_other_environments_and_applications_with_longer_names_do_not_count() -> None:
    longer = release_of("cards-api")
    site = cards_in("cards-production", longer, deployed(CARDS, to="uat", phase=Phase.DEPLOYING), showing(row(longer)))
    site.install(related.revisions_from_status(row(longer))[0], "cards-production")
    found = await cards(site)
    assert (found.verified, found.problem, found.executing_promotion) == (True, "", "")


async def test_a_joint_test_upstream_is_known_also_from_the_status() -> None:
    beside = {"application": "cards", "release": "cards-1.0.0", "version": "1.0.0", "digest": CARDS.status.digest}
    release, site = b.release(requires=requires("cards"), passed=[b.deployment_record(beside=[beside])]), cards_in()
    assert (await cards(site, release=release)).tested_together_in == ("uat",)
    assert (await cards(site, release=release, effective=None)).tested_together_in == ()
    assert related.neighbors_from_status(site.deps, b.world(release=release))["cards"].tested_together_in == ("uat",)


def test_with_several_clusters_only_what_runs_in_this_one_or_in_all_counts() -> None:
    rows = row(CARDS, "eu/cards-production"), row(release_of("cards", "2.0.0"), "us/cards-production")
    others = (row(each, f"{name}/{each.spec.application}-production") for each in (SHOP, OLD) for name in ("eu", "us"))
    environment = showing(*rows, *others, environment=b.environment(target={"clusters": ["eu", "us"]}))
    deps = Installation(environment, CARDS).deps
    s = b.world(release=NEEDS_CARDS, environment=environment.in_cluster("eu"))
    assert related.neighbors_from_status(deps, s)["cards"].release.metadata.name == "cards-1.0.0"
    assert [
        each.application for each in related.verified_alongside(deps, b.STACK, "production", "payments", b.NOW)
    ] == ["shop"]
    assert related.verified_alongside(deps, b.STACK, "deleted", "payments", b.NOW) == ()


def test_among_very_many_neighbors_the_related_ones_come_first() -> None:
    crowd = (row(release_of(f"app-{number}"), f"app-{number}-production") for number in range(70))
    environment = showing(*crowd, row(CARDS, "cards-production"), row(SHOP, "shop-production"))
    deps = Installation(environment, NEEDS_CARDS, SHOP).deps
    neighbors = related.verified_alongside(deps, b.STACK, "production", "payments", b.NOW)
    assert [each.application for each in neighbors[:3]] == ["cards", "shop", "app-0"]


TOGETHER = b.change(together=["cards-1.0.0"])


def companions(*objects: Any, change: Any = TOGETHER, **given: Any) -> Any:
    return companions_of(Installation(NEW, CARDS, change, *objects).store, b.world(**{"changes": (change,), **given}))


@cases(
    "objects, given, waits",
    {
        "its change lists another": ([], {}, True),
        "another change lists it": (
            [b.change("other", release_name="cards-1.0.0", together=["payments-2.4.0"])],
            {"change": b.change()},
            True,
        ),
        "nobody lists anything": ([], {"change": b.change()}, False),
        "an emergency": ([], {"change": b.emergency(together=["cards-1.0.0"])}, False),
        "no change": ([], {"changes": ()}, False),
        "no release": ([], {"release": None}, False),
        "a rollback": ([], {"promotion": b.promotion(action="Rollback")}, False),
        "a removal": ([], {"promotion": REMOVAL}, False),
        "it has begun": ([], {"promotion": b.promotion(started=b.NOW)}, False),
        "it runs there already": ([deployed(NEW)], {}, False),
        "it runs in another environment": ([deployed(NEW, to="uat")], {}, True),
        "it takes the place of one that is listed": (
            [b.change("other", release_name="cards-1.0.0", together=["payments-2.3.9"])],
            {"change": b.change(replaces={"release": "payments-2.3.9", "train": "t"})},
            True,
        ),
    },
)
def test_when_a_promotion_waits_for_others(objects: list[Any], given: dict[str, Any], waits: bool) -> None:
    found = companions(*objects, **given)
    assert (found and ([each.release.metadata.name for each in found.others], found.unknown, found.is_retry)) == (
        (["cards-1.0.0"], {}, False) if waits else None
    )


def test_without_its_environment_a_promotion_waits_for_nobody() -> None:
    assert companions_of(Installation(NEW).store, replace(b.world(changes=(TOGETHER,)), environment=None)) is None


def test_a_missing_release_is_named_with_the_change_that_lists_it() -> None:
    other = b.change("other", release_name="cards-1.0.0", together=["deleted"])
    assert companions(other).unknown == {"deleted": "other"}


def test_of_two_versions_of_an_application_the_higher_one_is_waited_for() -> None:
    versions = release_of("cards", "9.0.0"), release_of("cards", "10.0.0")
    found = companions(*versions, change=b.change(together=[each.metadata.name for each in versions]))
    assert [each.release.spec.version for each in found.others] == ["10.0.0"]


def test_what_runs_beside_them_is_known_and_a_second_attempt_is_one() -> None:
    environment = showing(row(SHOP, verified_at=None), row(CARDS), row(release_of("deleted")))
    attempts = deployed(NEW, name="first", phase=Phase.FAILED, remediation="Uninstall", verified=None), b.promotion()
    found = companions(SHOP, environment=environment)
    assert (sorted(found.running), found.unverified) == (["cards", "shop"], {"shop"})
    assert [each.progress.name for each in found.others] == ["DONE"]
    assert companions(*attempts).is_retry


def test_a_promotion_whose_release_is_not_in_the_store_yet_waits_too() -> None:
    found: Any = companions_of(Installation(CARDS).store, b.world(changes=(TOGETHER,)))
    assert (len(found.others), found.unknown, found.is_retry) == (1, {}, False)


def test_a_hold_on_a_release_that_it_waits_for_wakes_a_promotion() -> None:
    store = Installation(NEW, CARDS).store
    with store.tracking_reads(key_of(REMOVAL)):
        assert companions_of(store, b.world(changes=(TOGETHER,)))
    assert store.readers(key_of(CARDS), CARDS, with_status(CARDS, digest=None)) == {key_of(REMOVAL)}


def test_a_release_whose_first_attempt_has_failed_waits_again() -> None:
    assert companions(deployed(NEW, name="first", phase=Phase.FAILED, remediation="Uninstall", verified=None))


@cases("namespace, needs", {"here": ("old", True), "in a cluster that was left": ("lost/old", False)})
def test_a_copy_needs_only_what_runs_in_its_cluster(namespace: str, needs: bool) -> None:
    moved = row(release_of("shop", "2.0.0"), "shop-production")
    environment = with_status(showing(row(OLD), moved), left_behind=(row(SHOP, namespace),))
    found = related.dependents_of(Installation(environment, SHOP).deps, environment, "payments")
    assert [each.left_in for each in found] == [namespace] * needs
