"""Objects that ran before their first deployment, and edits of metadata beside other writers."""

from dataclasses import replace

import pytest

from lockflight.ports.errors import ConflictError, GoneError, RefusedError
from lockflight.workflow.targets.deployers.live_metadata import edit_metadata
from lockflight.workflow.targets.deployers.take_over import take_over_objects, why_not_uninstall
from tests.unit.policy.builders import NOW, ONE_HOUR_AGO
from tests.unit.workflow.targets.deployers.bench import (
    APP,
    CLAIM,
    DB,
    FAILED,
    SETTINGS,
    TARGET,
    WEB,
    Bench,
    edited,
    hook,
    ref,
)

TAKEOVERS = {
    "the first deployment": ([], True),
    "after a failed one": ([(APP, True)], True),
    "after that of another component": ([(DB, False)], True),
    "not once a revision was deployed": ([(APP, False), (APP, True)], False),
}


@pytest.mark.parametrize(("history", "is_taken"), TAKEOVERS.values(), ids=TAKEOVERS)
@pytest.mark.parametrize("is_asked", [True, False])
async def test_which_deployment_takes_over_what_runs(is_asked, history, is_taken):
    bench = Bench(release={"takeOver": True} if is_asked else None)
    for name, has_failed in history:
        bench.ran(name, **{"status": FAILED} if has_failed else {})
    bench.put(WEB, "")
    bench.put(SETTINGS, "")
    await take_over_objects(bench.planned_run(), bench.job(WEB, hook(SETTINGS)))
    assert (bench.owner(WEB), bench.owner(SETTINGS)) == (APP if is_asked and is_taken else None, None)


async def test_an_ignored_field_is_not_given_to_helm():
    bench = Bench(release={"takeOver": True}, environment={"drift": {"ignore": ["/spec/replicas"]}})
    entry = {"manager": "kubectl", "operation": "Apply", "fieldsV1": {"f:spec": {"f:replicas": {}, "f:template": {}}}}
    bench.put(edited(WEB, spec={"replicas": 3}, metadata={"managedFields": [entry]}), "")
    await take_over_objects(bench.planned_run(), bench.job(WEB))
    helm = next(each for each in bench.live(WEB)["metadata"]["managedFields"] if each["manager"] == "helm")
    assert helm["fieldsV1"] == {"f:spec": {"f:template": {}}}


UNINSTALLS = {
    "a workload ran before": (WEB, ONE_HOUR_AGO, True),
    "the deployment has created it": (WEB, NOW, False),
    "a claim stays anyway": (CLAIM, ONE_HOUR_AGO, False),
    "so does a hook": (hook(SETTINGS), ONE_HOUR_AGO, False),
}


@pytest.mark.parametrize(("manifest", "created", "stays"), UNINSTALLS.values(), ids=UNINSTALLS)
async def test_a_failed_first_deployment_stays_if(manifest, created, stays):
    bench = Bench()
    first, second = bench.ran(APP, manifest, status=FAILED), bench.ran(APP, status=FAILED)
    bench.put(edited(manifest, metadata={"creationTimestamp": created.isoformat()}))
    cause = await why_not_uninstall(bench.run(), [second, replace(first, created_at=NOW)])
    assert ("what ran before: Deployment web" in cause) if stays else cause is None
    assert await why_not_uninstall(bench.run(), [first]) is None


def failing(*errors):
    """The first edits of the ConfigMap end with these errors."""
    bench, left = Bench(), list(errors)
    patch = bench.cluster.merge_metadata

    async def merge_metadata(namespace, live, metadata):
        if left and live["kind"] == "ConfigMap":
            raise left.pop(0)
        await patch(namespace, live, metadata)

    bench.cluster.merge_metadata = merge_metadata
    bench.put(SETTINGS)
    bench.put(WEB)
    return bench


async def label(bench):
    await edit_metadata(bench.deps, TARGET, [ref(SETTINGS), ref(CLAIM), ref(WEB)], lambda *_: {"labels": {"a": "b"}})


async def test_only_the_object_that_somebody_has_changed_meanwhile_is_edited_again():
    bench = failing(GoneError("gone"), *[ConflictError("changed")] * 6)
    await label(bench)
    assert bench.changes == ["patch web", "patch settings"]


@pytest.mark.parametrize("errors", [[ConflictError("changed")] * 8, [RefusedError("forbidden")]])
async def test_an_edit_that_fails_is_reported_after_the_others_were_made(errors):
    bench = failing(*errors)
    with pytest.raises(type(errors[0])):
        await label(bench)
    assert bench.changes == ["patch web"]


@pytest.mark.parametrize("whole", [False, True])
async def test_the_data_of_an_object_is_only_read_on_request(whole):
    bench, seen = failing(), []
    await edit_metadata(bench.deps, TARGET, [ref(SETTINGS)], lambda _, live: seen.append("data" in live), whole=whole)
    assert (seen, bench.changes) == ([whole], [])
