"""What counts as drift of a target, and which revisions are Lockflight's own."""

from dataclasses import replace
from typing import Any

import pytest

from lockflight.api.deployer import DeployerType, Tool
from lockflight.api.promotion import Phase
from lockflight.policy.history.target_status import revisions_fingerprint
from lockflight.policy.plans.model import HelmStatus, PlanProblem
from lockflight.policy.rules.effective import merge_baseline
from lockflight.policy.targets.drift.manifest_comparison import Drift, as_helm_applies
from lockflight.ports.errors import ConflictError, GoneError, RefusedError, UnreachableError
from lockflight.ports.helm import Rendered
from lockflight.workflow.targets.drift import live_objects
from tests.unit.policy import builders as b
from tests.unit.workflow.gather.installation import (
    OLD,
    PRODUCTION,
    TARGET,
    Installation,
    cases,
    deployed,
    failing,
    handover,
    row,
    showing,
    with_meta,
    with_status,
)

APP, SHOWN = "payments-app", showing(row())


def by_hand(number: int, **given: Any) -> Any:
    return b.revision(number, promotion_uid="", release_digest="", plan="", version="", **given)


def scaled(obj: Any) -> Any:
    return {**obj, "spec": {**obj["spec"], "replicas": 7}}


async def compare(site: Installation, environment: Any = SHOWN, **given: Any) -> Any:
    revisions, effective = await site.helm.revisions(TARGET, "payments"), merge_baseline(environment, None, [])
    return await live_objects.compare_target(site.deps, environment, effective, "payments", revisions, **given)


def target(*history: tuple[Any, int | None], objects: Any = None) -> Installation:
    """Revisions with their number of replicas; None if Helm's storage cannot decode one."""
    site = Installation(SHOWN, OLD, *([deployed()] if objects is None else objects))
    for revision, replicas in history:
        if replicas is None:
            site.helm.put(TARGET, revision)
        else:
            site.install(revision, replicaCount=replicas)
    return site


FIRST, UNREADABLE = (b.revision(), 1), (b.revision(), None)


@cases(
    "history, words, to_roll_back, to_reinstall",
    {
        "as promoted": ([FIRST], [], False, False),
        "upgraded by hand to the same": ([FIRST, (by_hand(2), 1)], [], False, False),
        "upgraded by hand": ([FIRST, (by_hand(2), 3)], ["no promotion made", "replicas"], True, False),
        "to something unreadable": ([FIRST, (by_hand(2), None)], ["no promotion made"], True, False),
        "the promoted one is unreadable": ([UNREADABLE, (by_hand(2), 3)], [], False, False),
        "both are unreadable": ([UNREADABLE, (by_hand(2), None)], ["no promotion made"], True, False),
        "uninstalled": ([], ["is missing"], False, True),
        "installed again by hand": ([(by_hand(1), 1)], ["no promotion made"], False, True),
    },
)
async def test_drift_of_helms_history(history: Any, words: list[str], to_roll_back: bool, to_reinstall: bool) -> None:
    drift = await compare(target(*history))
    assert len(drift.differences) == len(words)
    assert all(any(word in each.readable for each in drift.differences) for word in words)
    assert (drift.to_roll_back, drift.to_reinstall) == (((APP, 1),) * to_roll_back, (APP,) * to_reinstall)


async def test_accepted_drift_does_not_cover_another_upgrade_by_hand() -> None:
    sites = [target(FIRST, (by_hand(2), replicas)) for replicas in (3, 4)]
    for site in sites:
        site.cluster.lives = target(FIRST).helm.live
    assert len({(await compare(site)).digest for site in sites}) == 2


async def test_a_cluster_that_was_restored_from_a_backup_is_installed_again() -> None:
    promotion = deployed(OLD, 2)
    recorded = [promotion.status.components[0].with_fields(contents=b.digest("contents"))]
    drift = await compare(target(FIRST, objects=[with_status(promotion, components=recorded)]))
    assert ("restored" in drift.differences[0].readable, drift.to_reinstall) == (True, (APP,))


async def test_nothing_is_expected_where_a_target_has_just_moved() -> None:
    for environment in (showing(row(namespace="old")), PRODUCTION):
        assert not (await compare(target(), environment)).differences


async def test_what_cannot_be_read_is_never_in_sync() -> None:
    assert (await compare(target(UNREADABLE))).reason == "HelmStorageUnreadable"
    site = target(FIRST)
    site.cluster.refused["get", "Deployment"] = UnreachableError("no answer")
    assert (await compare(site)).reason == "CannotEvaluate"


async def test_objects_that_were_just_read_are_not_read_again_and_their_labels_are_returned() -> None:
    site, labels = target(FIRST), dict[Any, Any]()
    ((ref, obj),) = site.helm.live(TARGET).items()
    live = {ref: {**scaled(obj), "metadata": {**obj["metadata"], "labels": {"class": "live"}}}}
    site.cluster.refused["get", "Deployment"] = UnreachableError("no answer")
    assert (await compare(site, live=live, labels=labels)).to_roll_back
    assert labels == {ref: {"class": "live"}}


@cases(
    "kind, annotations, is_missing",
    {
        "an ordinary one": ("ConfigMap", {}, True),
        "a hook": ("ConfigMap", {"helm.sh/hook": "pre-install"}, False),
        "a kind that Kubernetes has dropped": ("PodSecurityPolicy", {}, False),
    },
)
async def test_an_object_that_does_not_exist(kind: str, annotations: Any, is_missing: bool) -> None:
    site, obj = target(FIRST), {"apiVersion": "v1", "kind": kind, "metadata": {"name": "a", "annotations": annotations}}
    site.helm._render, site.cluster.lives = lambda _: Rendered((obj,)), lambda _: {}
    assert len((await compare(site)).differences) == is_missing


@cases(
    "other, name, is_drift",
    {
        "Lockflight has applied it with another component": (b.revision(helm_release="payments-db"), APP, False),
        "that component does not contain it": (b.revision(helm_release="payments-db"), "another", True),
        "somebody has installed that by hand": (by_hand(1, helm_release="payments-db"), APP, True),
    },
)
async def test_an_object_that_names_another_helm_release(other: Any, name: str, is_drift: bool) -> None:
    site = target(FIRST)
    render, ((ref, obj),) = site.helm._render, site.helm.live(TARGET).items()
    site.helm._render = lambda job: render(replace(job, helm_release=job.values.get("name", APP)))
    site.install(other, replicaCount=7, name=name)
    site.cluster.lives = lambda _: {ref: as_helm_applies(scaled(obj), "payments-db", TARGET)}
    assert ((APP, 1) in (await compare(site)).to_roll_back) == is_drift


@cases(
    "earlier, is_unknown, is_drift",
    {
        "to a promoted revision": (b.revision(), True, False),
        "although the history is known": (b.revision(), False, True),
        "to one that was made by hand": (by_hand(1), True, True),
    },
)
async def test_a_rollback_that_nobody_recorded(earlier: Any, is_unknown: bool, is_drift: bool) -> None:
    site = target(
        (earlier, 1),
        (b.revision(2, promotion_uid="uid-second"), 2),
        (by_hand(3), 1),
        (b.revision(helm_release="payments-db"), 1),
        objects=[],
    )
    environment = showing(unknown_targets=[{"application": "payments"}] if is_unknown else None)
    drift = await compare(site, environment)
    assert (bool(drift.differences), drift.to_roll_back) == (is_drift, ((APP, 2),) * is_drift)


@pytest.mark.parametrize("error", [RefusedError, ConflictError, GoneError])
@cases(
    "version, manager, is_drift",
    {
        "its version is served": ("apps/v1", None, True),
        "the field may have another form now": ("apps/v2", None, False),
        "somebody has written it": ("apps/v2", "kubectl-edit", True),
    },
)
async def test_a_difference_whose_dry_run_is_refused(error: Any, version: str, manager: Any, is_drift: bool) -> None:
    site = target(FIRST)
    (obj,) = site.helm.live(TARGET).values()
    fields = (
        [{"manager": manager, "operation": "Update", "fieldsV1": {"f:spec": {"f:replicas": {}}}}] if manager else []
    )
    live = {**scaled(obj), "apiVersion": version, "metadata": {**obj["metadata"], "managedFields": fields}}
    site.cluster.refused["apply", "Deployment"] = error("refused")
    assert await live_objects.compare_object(site.deps, TARGET, APP, obj, obj, PRODUCTION.spec) == ()
    assert bool(await live_objects.compare_object(site.deps, TARGET, APP, obj, live, PRODUCTION.spec)) == is_drift


ARGO_CD = {"type": "ArgoCD", "namespace": "argocd", "repository": "oci://registry.example/deployments"}
PINNED = b.revision(tool=Tool(DeployerType.ARGO_CD, "argocd"))
FAILED = replace(PINNED, revision=2, status=HelmStatus.FAILED)
REPLACING = with_status(
    deployed(), components=[{"name": "app", "helm_release": APP, "state": "Failed", "replaced": ["Job/migrate"]}]
)


@cases(
    "deployer, revisions, objects, is_drift",
    {
        "it has deployed what runs": (ARGO_CD, [PINNED], [], True),
        "Helm has": (ARGO_CD, [b.revision()], [], False),
        "Helm has since": (ARGO_CD, [replace(PINNED, status=HelmStatus.SUPERSEDED), b.revision(2)], [], False),
        "the environment has gone back to Helm": (None, [PINNED], [], False),
        "or to another Argo CD": ({**ARGO_CD, "namespace": "other"}, [PINNED], [], False),
        "Lockflight has unpinned it after a failure": (ARGO_CD, [PINNED, FAILED], [], False),
        "or to replace an object": (ARGO_CD, [PINNED], [REPLACING], False),
    },
)
async def test_a_missing_pin_is_drift(deployer: Any, revisions: Any, objects: Any, is_drift: bool) -> None:
    environment = b.environment(deployer=deployer)
    effective, deps = merge_baseline(environment, None, []), Installation(*objects).deps
    pins = await live_objects.compare_pins(deps, environment, effective, TARGET, revisions)
    assert any(pins.values()) == is_drift


@cases("reason", {"unreadable": ("ToolUnreadable",), "too old": ("ToolTooOld",)})
async def test_pins_that_cannot_be_read_are_not_compared(reason: str) -> None:
    async def observe(_: Any) -> PlanProblem:
        return PlanProblem(reason, "no")

    site = target((PINNED, 1))
    environment = showing(row(), environment=b.environment(deployer=ARGO_CD))
    assert (await compare(site, environment)).to_roll_back == ((APP, 1),)
    site.tools.observe = observe
    assert (await compare(site, environment)).reason == "CannotEvaluate"


def test_reported_drift_holds_only_for_the_revisions_for_which_it_was_found() -> None:
    revisions, found = [b.revision()], {"application": "payments", "namespace": TARGET, "since": b.NOW}
    field = {"path": "spec.replicas", "what": "is 7", "manager": "kubectl"}
    found |= {"revisions": revisions_fingerprint(revisions), "digest": b.digest("d"), "count": 1}
    drifted = showing(drift=[{**found, "state": "Drifted", "objects": [{"kind": "A", "name": "a", "fields": [field]}]}])
    for given in (revisions, None):
        drift: Any = live_objects.last_reported_drift(drifted, "payments", given)
        assert (drift.digest, [each.manager for each in drift.differences]) == (b.digest("d"), ["kubectl"])
    newer = [b.revision(2)]
    assert live_objects.last_reported_drift(drifted, "payments", newer) == Drift(revisions=revisions_fingerprint(newer))
    assert live_objects.last_reported_drift(PRODUCTION, "payments") == Drift()
    unknown = showing(drift=[{**found, "state": "Unknown"}])
    assert isinstance(live_objects.last_reported_drift(unknown, "payments", revisions), PlanProblem)


def without_components(**given: Any) -> Any:
    return with_status(deployed(**given), components=())


@cases(
    "objects, given, is_own",
    {
        "its promotion has recorded it": ([PRODUCTION, deployed()], {}, True),
        "without the environment": ([deployed()], {}, True),
        "its promotion has recorded another": ([PRODUCTION, deployed(OLD, 5)], {}, False),
        "its promotion has made none": ([PRODUCTION, without_components()], {}, False),
        "a deleted promotion": ([SHOWN], {}, True),
        "the running promotion is not stored yet": (
            [PRODUCTION, without_components()],
            {"current": deployed(phase=Phase.DEPLOYING)},
            True,
        ),
        "recorded for another namespace": ([PRODUCTION, deployed(namespace="old")], {}, False),
        "shown by the environment": ([SHOWN, without_components()], {}, True),
        "shown for another namespace": ([showing(row(namespace="old")), without_components()], {}, False),
    },
)
async def test_labels_count_only_on_revisions_that_lockflight_made(objects: Any, given: Any, is_own: bool) -> None:
    site = Installation(*objects)
    site.install(b.revision())
    (revision,) = await live_objects.read_revisions(site.deps, b.STACK, "production", TARGET, "payments", **given)
    assert bool(revision.promotion_uid) == is_own


def test_a_promotion_into_another_place_says_nothing_about_a_revision() -> None:
    def labels(*objects: Any) -> Any:
        deps = Installation(SHOWN, *objects).deps
        return live_objects.without_labels_of_others(deps, b.STACK, "production", TARGET, [b.revision(), b.revision(2)])

    assert labels(with_meta(without_components(), namespace="other")) == labels()
    assert [bool(each.promotion_uid) for each in labels()] == [True, False]
    for elsewhere, is_own in (
        (without_components(to="uat", name="payments-2.3.1-production"), True),
        (without_components(), False),
    ):
        deps = Installation(PRODUCTION, elsewhere).deps
        (revision,) = live_objects.without_labels_of_others(deps, b.STACK, "production", TARGET, [b.revision()])
        assert bool(revision.promotion_uid) == is_own


async def test_what_others_have_upgraded_since_a_handover_is_no_longer_lockflights() -> None:
    site = target(FIRST, (by_hand(2), 3))
    site.put(showing(removed_targets=[handover("payments", APP)]))
    revisions = await live_objects.read_revisions(site.deps, b.STACK, "production", TARGET, "payments")
    assert [each.promotion_uid for each in revisions] == ["", ""]


async def test_a_refusal_says_how_to_regain_access() -> None:
    site = Installation(showing(row(namespace="old")))
    site.helm.reach = failing(RefusedError("forbidden"))
    for namespace, words in (("old", "formerNamespaces"), (TARGET, "^forbidden: .* with production in environments")):
        with pytest.raises(RefusedError, match=words):
            await live_objects.read_revisions(site.deps, b.STACK, "production", namespace, "payments")


async def test_without_its_release_an_application_has_the_helm_releases_of_its_promotion() -> None:
    site = target(FIRST, (by_hand(1, helm_release="payments-db"), 1))
    for release, count in (("deleted", 1), (OLD.metadata.name, 2)):
        revisions = await live_objects.read_application_revisions(site.deps, SHOWN, "payments", release)
        assert [each.helm_release for each in revisions] == [APP, "payments-db"][:count]
