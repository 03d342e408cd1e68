"""Objects move between components and keep their UIDs, and nothing is deleted while it is needed."""

import pytest

from lockflight.policy.targets.drift.ownership import SPARED
from tests.e2e.layouts import CLAIM, REFUSED, Application, Manifest, explore, manifest
from tests.e2e.stack import Stack, eventually

INTEGRATION = {"name": "integration", "tier": "Integration"}
WEB = "Deployment/web"


@pytest.fixture
def application(stack: Stack) -> Application:
    stack.install([INTEGRATION])
    return Application(stack)


def web(settings: str, **annotations: str) -> Manifest:
    """A Deployment that reads a ConfigMap."""
    deployment = manifest(WEB, "any")
    template = deployment["spec"]["template"]
    template["metadata"]["annotations"] = annotations
    template["spec"]["containers"][0]["envFrom"] = [{"configMapRef": {"name": settings}}]
    return deployment


def test_generated_objects_keep_their_uids(application: Application) -> None:
    explore(application, seed=1, steps=6)


def test_old_pods_of_a_later_component_keep_their_settings(application: Application) -> None:
    application.ends(application.release({"red": ["ConfigMap/one"], "blue": [WEB]}, {WEB: web("one")}))
    before, second = application.uids(), {"red": ["ConfigMap/two"], "blue": [WEB]}

    stuck = application.release(second, {WEB: web("two", **{"lockflight.dev/kwok-never-ready": "true"})})
    eventually(lambda: "two" in str(application.get(WEB)["spec"]), "the rollout")
    assert application.get("ConfigMap/one")
    application.stack.kubectl("patch", "lfpromo", stuck, "--type=merge", "-p", '{"spec": {"abort": true}}')
    application.stack.wait_for_phase(stuck, "Aborted")
    assert application.uids() == before

    application.ends(application.release(second, {WEB: web("two")}))
    assert application.uids().keys() == {"ConfigMap/two", WEB}

    # Nobody waits for the pods of a paused Deployment.
    paused = web("one")
    paused["spec"]["paused"] = True
    application.ends(application.release({"red": ["ConfigMap/one"], "blue": [WEB]}, {WEB: paused}))
    assert SPARED in application.get("ConfigMap/two")["metadata"]["annotations"]
    application.ends(application.release({"red": ["ConfigMap/one"], "blue": [WEB]}, {WEB: web("one")}))
    assert not application.get("ConfigMap/two")


def test_data_is_kept_on_every_way_back_and_taken_again(application: Application) -> None:
    kept = f"kept with its data, for a later release to take again: {CLAIM}"
    assert kept in application.ends(application.release({"red": [CLAIM, REFUSED]}), "RolledBack")
    uids = application.uids()
    assert uids.keys() == {CLAIM}

    application.ends(application.release({"green": [WEB]}))
    without = application.version
    for layout in ({"green": [WEB, CLAIM]}, {"green": [WEB], "blue": [CLAIM]}):
        application.ends(application.release(layout))
        uids = application.check(layout, application.version, uids)
        assert kept in application.roll_back(without)
        assert application.uids() == uids

    application.ends(application.release({"green": [WEB, CLAIM]}))
    application.ends(application.release({"green": [WEB, REFUSED]}, deleteData=[CLAIM]), "RolledBack")
    assert application.uids() == uids
    application.ends(application.release({"green": [WEB]}, deleteData=[CLAIM]))
    assert not application.get(CLAIM)

    application.ends(application.release({"green": [WEB], "blue": [CLAIM]}))
    application.ends(application.release({"green": [WEB]}, deleteData=[CLAIM]))
    assert not application.get(CLAIM)


def test_a_rollback_gets_back_what_a_held_release_has_taken(stack: Stack) -> None:
    stack.install([{**INTEGRATION, "spec": {"onFailure": "Hold", "drift": {"mode": "Detect"}}}])
    application, first = Application(stack), {"red": [WEB, CLAIM, "Service/web"]}
    application.ends(application.release(first))
    uids = application.uids()

    application.ends(application.release({"green": first["red"], "blue": [REFUSED]}), "Failed")
    application.roll_back("1.0.0")
    application.check(first, "1.0.0", uids)


def test_an_object_of_another_application_is_never_taken(stack: Stack) -> None:
    stack.install([INTEGRATION])
    application = Application(stack)
    application.ends(application.release({"red": [WEB, "ConfigMap/one"]}))
    application.ends(application.release({"red": [WEB]}))
    theirs = ("--set-json", 'objects=[{"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "one"}}]')
    stack.helm("install", "other", str(stack.folder / "objects-1.0.0.tgz"), "-n", application.namespace, *theirs)
    before = application.get("ConfigMap/one")

    application.ends(application.release({"green": [WEB, "ConfigMap/one"]}), "RolledBack")
    assert application.get(WEB)["metadata"]["annotations"]["meta.helm.sh/release-name"] == f"{stack.name}-red"
    back = stack.promote(f"{stack.name}-1.0.0", "integration", name="back", action="Rollback")
    assert "ConfigMap one belongs to Helm release other" in application.ends(back, "RolledBack")
    assert application.get("ConfigMap/one") == before


def test_two_components_cannot_have_the_same_object(application: Application) -> None:
    application.ends(application.release({"red": [CLAIM]}))
    uids = application.uids()
    assert "invalid ownership" in application.ends(
        application.release({"green": [CLAIM], "red": [CLAIM]}), "RolledBack"
    )
    application.check({"red": [CLAIM]}, "1.0.0", uids)


def test_a_workload_that_moves_keeps_the_replicas_of_its_autoscaler(application: Application) -> None:
    scaler, deployment = "HorizontalPodAutoscaler/web", manifest(WEB, "any")
    deployment["spec"]["replicas"] = 1
    target = {"apiVersion": "apps/v1", "kind": "Deployment", "name": "web"}
    spec = {"scaleTargetRef": target, "minReplicas": 2, "maxReplicas": 3}
    objects = {WEB: deployment, scaler: {**manifest(scaler, "any"), "apiVersion": "autoscaling/v2", "spec": spec}}
    application.ends(application.release({"red": [WEB, scaler], "blue": []}, objects))
    eventually(lambda: application.get(WEB)["status"].get("readyReplicas") == 2, "the autoscaler")

    def pods() -> set[str]:
        return {pod["metadata"]["uid"] for pod in application.stack.objects("pod", namespace=application.namespace)}

    before = pods()
    application.ends(application.release({"red": [WEB], "blue": [scaler]}, objects))
    application.ends(application.release({"red": [], "blue": [WEB, scaler]}, objects))
    application.roll_back("1.0.1")
    assert pods() == before
