"""Objects that cannot be updated are deleted and created again, with what others have stored in them."""

from dataclasses import replace

import pytest

from lockflight.api.replacing import KeptField
from lockflight.ports.errors import NotLeaderError, RefusedError
from lockflight.ports.helm import HelmOutcome
from lockflight.workflow.targets.deployers import replace as carry_over
from lockflight.workflow.targets.deployers.replace import (
    may_replace,
    recorded_objects,
    replace_for_rollback,
    replace_for_upgrade,
    replace_unbound_claims,
    suspects_in_rollback,
)
from tests.unit.policy.builders import NOW, digest
from tests.unit.workflow.targets.deployers.bench import (
    APP,
    ARGO,
    CLAIM,
    DATABASE,
    DB,
    FAILED,
    SECRET,
    SETTINGS,
    SPARED,
    STORE,
    TIMEOUT,
    WEB,
    Bench,
    annotated,
    edited,
    obj,
    packed,
    ref,
)

SERVICE, JOB = obj("Service", "api"), obj("Job", "migrate")
FROZEN = edited(SETTINGS, immutable=True)
OPEN = edited(FROZEN, data={"token": ""})
"""The chart leaves a key for the application."""
FILLED = edited(
    OPEN,
    data={"token": "abc"},
    metadata={"managedFields": [{"manager": "app", "fieldsV1": {"f:data": {"f:token": {}}}}]},
)


def name_of(manifest):
    return f"{manifest['kind']}/{ref(manifest).name}"


def refusing(manifest, *, is_named=True, owner=APP, tool=None, **given):
    """The running revision has an object that the API server refuses to update."""
    bench = Bench(parts=["db", "app"], release={"replace": [name_of(manifest)]} if is_named else None, **given)
    bench.ran(APP, manifest, tool=tool)
    bench.put(manifest, owner)
    bench.cluster.fixed[ref(manifest).name] = ("spec",)
    return bench


async def upgrade(bench, *objects):
    run = bench.planned_run(*objects)
    return await replace_for_upgrade(run, run.planned.plan.components[-1], bench.job(*objects))


def changes(bench):
    return [each.partition("-for-lockflight-")[0] for each in bench.changes]


REPLACED = {
    "a Service is created at once": (SERVICE, {}, ["delete api", "apply api"]),
    "a Job waits for the hooks": (JOB, {}, ["delete migrate"]),
    "what a custom resource owns stays": (DATABASE, {}, ["orphan main", "apply main"]),
    "that of another component": (JOB, {"owner": DB}, ["delete migrate"]),
    "a tool is stopped first": (JOB, {"tool": ARGO}, [f"unpin {APP}", "delete migrate"]),
    "not without its name in the release": (JOB, {"is_named": False}, []),
    "a rollback needs the name, too": (SETTINGS, {"is_named": False, "action": "Rollback"}, []),
    "but not for an immutable ConfigMap": (
        FROZEN,
        {"is_named": False, "action": "Rollback"},
        ["orphan settings", "apply settings"],
    ),
    "a deployment does": (FROZEN, {"is_named": False}, []),
}


@pytest.mark.parametrize(("manifest", "given", "expected"), REPLACED.values(), ids=REPLACED)
async def test_what_is_replaced(manifest, given, expected):
    bench = refusing(manifest, **given)
    assert await upgrade(bench, manifest) is None
    assert bench.changes == expected
    assert (bench.stored_row().replaced, bench.stored_row(DB).replaced) == ((name_of(manifest),) * bool(expected), ())


async def test_the_name_of_one_object_lets_a_deployment_replace_no_other():
    bench = refusing(JOB)
    bench.ran(APP, FROZEN)
    bench.cluster.fixed = {"settings": ("data",)}
    assert (await upgrade(bench, JOB, FROZEN), bench.changes) == (None, [])


async def test_a_claim_is_never_replaced():
    bench = refusing(CLAIM, is_named=False)
    bench.note(APP, replaced=(name_of(CLAIM),))
    assert (await upgrade(bench, CLAIM), bench.changes) == (None, [])


async def test_an_object_that_can_be_updated_is_not_replaced():
    bench = refusing(SERVICE)
    bench.cluster.fixed.clear()
    assert (await upgrade(bench, SERVICE), bench.changes, bench.stored_row().replaced) == (None, [], ())


async def test_an_object_of_another_application_is_not_replaced():
    bench = refusing(JOB, owner="books-app")
    assert "does not belong to" in (await upgrade(bench, JOB)).message
    assert not bench.changes


@pytest.mark.parametrize("had_it", [APP, DB, None])
async def test_a_successor_keeps_the_password_that_a_revision_has_generated(had_it):
    bench = Bench(parts=["db", "app"], release={"replace": ["Secret/login"]})
    bench.put(SECRET)
    if had_it:
        bench.ran(had_it, SECRET)
    bench.cluster.fixed["login"] = ("type",)
    first, second = (edited(SECRET, data={"password": each}) for each in ("MQ==", "Mg=="))
    run = bench.planned_run(approved={"app": packed([first], again=[second])})
    await replace_for_upgrade(run, run.planned.plan.components[-1], bench.job(first))
    assert bench.live(SECRET)["data"] == (SECRET if had_it else first)["data"]


async def test_the_pods_of_a_stateful_set_are_stopped_if_its_successor_cannot_use_them():
    bench = refusing(STORE)
    labels = {"statefulset.kubernetes.io/pod-name": "store-0"}
    bench.cluster.put_pods({"metadata": {"name": "store-0", "labels": labels}, "spec": {}})
    await upgrade(bench, STORE)
    assert bench.changes == ["orphan store", "delete store-0"]


async def test_a_deletion_is_awaited_until_the_timeout_and_fenced_each_time():
    bench = refusing(JOB)
    bench.cluster.finalizing.add("migrate")
    assert "check its finalizers" in (await upgrade(bench, JOB)).message
    assert TIMEOUT <= bench.deps.now() - NOW < TIMEOUT * 1.1
    assert bench.deps.leadership.asked == len(bench.changes)


async def test_nothing_is_deleted_while_a_tool_would_bring_it_back():
    bench = refusing(JOB, tool=ARGO)
    bench.tools.errors["patch"] = RefusedError("forbidden")
    assert ((await upgrade(bench, JOB)).outcome, bench.changes) == (HelmOutcome.FAILED, [])


@pytest.mark.parametrize("tool_of", [None, APP, DB])
async def test_a_refused_deletion_needs_a_back_out_only_if_a_tool_was_stopped(tool_of):
    bench = refusing(JOB, tool=ARGO if tool_of == APP else None)
    if tool_of == DB:
        bench.ran(DB, JOB, tool=ARGO)
    bench.refuse("delete", "Job")
    assert "could not replace Job/migrate" in (await upgrade(bench, JOB)).message
    assert bench.stored_row().replaced == ("Job/migrate",) * bool(tool_of)


@pytest.mark.parametrize("namespace", [None, "shared"])
async def test_the_keys_of_others_are_carried_to_the_successor(namespace):
    desired, live = (edited(each, metadata={"namespace": namespace} if namespace else {}) for each in (OPEN, FILLED))
    bench = refusing(desired)
    bench.put(live)
    assert await upgrade(bench, desired) is None
    assert changes(bench) == ["apply keys", "orphan settings", "apply settings", "patch settings", "delete keys"]
    assert [*bench.cluster.objects] == [ref(desired)]
    await carry_over.set_keys_aside(bench.run(), desired, live, ())
    assert {each.namespace for each in bench.cluster.objects} == {namespace or ""}
    assert bench.live(desired)["data"] == {"color": "red", "token": "abc"}
    assert "immutable" not in bench.live(desired)


async def test_a_successor_is_applied_even_if_somebody_has_created_the_object_again():
    bench = refusing(FROZEN)
    delete = bench.cluster.delete_object

    async def delete_and_create(namespace, live, *, orphan):
        await delete(namespace, live, orphan=orphan)
        bench.put(SETTINGS)
        return True

    bench.cluster.delete_object = delete_and_create
    await upgrade(bench, FROZEN)
    assert bench.changes == ["orphan settings", "apply settings"]


async def test_without_keys_of_others_the_successor_is_immutable_at_once():
    bench = refusing(FROZEN)
    await upgrade(bench, FROZEN)
    assert bench.live(FROZEN)["immutable"]


@pytest.mark.parametrize(("ignored", "is_kept"), [(["/data/token"], True), ([], False)])
async def test_a_key_that_is_drift_is_not_carried_over(ignored, is_kept):
    bench = Bench(environment={"drift": {"ignore": ignored}})
    await carry_over.set_keys_aside(bench.run(), FROZEN, FILLED, ())
    assert changes(bench) == ["apply keys"] * is_kept


@pytest.mark.parametrize("successor_exists", [False, True])
async def test_another_process_finishes_a_replacement(successor_exists):
    bench = Bench(parts=["db", "app"])
    bench.note(APP, replaced=("ConfigMap/settings",))
    await carry_over.set_keys_aside(bench.run(effective=None), OPEN, FILLED, ())
    if successor_exists:
        bench.put(SETTINGS)
    await upgrade(bench, OPEN)
    assert changes(bench)[1:] == [*["apply settings"] * (not successor_exists), "patch settings", "delete keys"]
    assert bench.live(OPEN)["data"]["token"] == "abc"


@pytest.mark.parametrize("had_begun", [False, True])
async def test_after_a_refused_deletion_only_keys_of_an_earlier_attempt_stay_aside(had_begun):
    bench = refusing(OPEN)
    bench.put(FILLED)
    bench.note(APP, replaced=("ConfigMap/settings",) * had_begun)
    delete = bench.cluster.delete_object

    async def delete_only_copies(namespace, live, *, orphan):
        if live["metadata"]["name"] == "settings":
            raise RefusedError("forbidden")
        return await delete(namespace, live, orphan=orphan)

    bench.cluster.delete_object = delete_only_copies
    assert (await upgrade(bench, OPEN)).outcome is HelmOutcome.FAILED
    assert changes(bench) == ["apply keys", *["delete keys"] * (not had_begun)]


async def test_a_replacement_that_is_repeated_is_recorded_once():
    bench = refusing(JOB)
    bench.note(APP, replaced=("Job/migrate",))
    await upgrade(bench, JOB)
    assert bench.stored_row().replaced == ("Job/migrate",)


async def test_a_former_leader_neither_copies_keys_nor_creates_a_successor():
    bench = Bench()
    bench.lose_leadership()
    with pytest.raises(NotLeaderError):
        await carry_over.set_keys_aside(bench.run(), OPEN, FILLED, ())
    with pytest.raises(NotLeaderError):
        await carry_over.create_successor(bench.run(), OPEN, may_exist=False)
    assert not bench.changes


async def test_a_former_leader_leaves_the_keys_that_the_next_one_may_need():
    bench = Bench()
    await carry_over.set_keys_aside(bench.run(), OPEN, FILLED, ())
    bench.lose_leadership()
    with pytest.raises(NotLeaderError):
        await carry_over.discard_copy(bench.run(), OPEN)


async def test_only_secrets_and_config_maps_have_copies():
    bench = Bench()
    await carry_over.discard_copy(bench.run(), SERVICE)
    await carry_over.create_successor(bench.run(), SERVICE, may_exist=True)
    assert [verb for verb, *_ in bench.cluster.requests] == ["create"]


@pytest.mark.parametrize("is_kept", [False, True])
async def test_a_rollback_replaces_an_immutable_config_map_unless_it_may_stay_so(is_kept):
    bench = Bench()
    bench.ran(APP, SETTINGS, WEB)
    bench.ran(APP, FROZEN, WEB)
    bench.cluster.fixed["settings"] = ("immutable",)
    bench.note(APP, kept=(KeptField(object="ConfigMap/settings", field="immutable"),) if is_kept else None)
    assert await replace_for_rollback(bench.run(), APP, 1) is None
    assert bench.changes == ([] if is_kept else ["orphan settings", "apply settings"])


def test_without_its_release_a_back_out_replaces_only_what_was_replaced():
    bench = refusing(JOB)
    bench.note(APP, replaced=("Service/api",))
    assert may_replace(bench.run(), APP) == {"Service/api", "Job/migrate"}
    assert may_replace(bench.run(release=None), APP) == {"Service/api"}


@pytest.mark.parametrize(
    ("contents", "number", "expected"),
    [(None, 1, (WEB,)), (digest(f"{APP}-1"), 1, (WEB,)), (digest("before the edit"), 1, ()), (None, 7, ())],
    ids=["no digest", "unchanged", "edited", "missing"],
)
async def test_nothing_is_deleted_for_a_revision_that_helm_will_refuse(contents, number, expected):
    bench = Bench()
    bench.ran(APP, WEB, contents=contents)
    assert await recorded_objects(bench.run(), APP, number) == expected


async def test_a_rollback_suspects_changed_immutable_fields_and_all_claims():
    bench, earlier = Bench(), edited(WEB, spec={"selector": {"matchLabels": {"app": "web"}}})
    bench.ran(DB, WEB)
    bench.ran(APP, SERVICE, CLAIM)
    bench.revisions.append(replace(bench.revisions[-1], revision=2, status=FAILED))
    assert await suspects_in_rollback(bench.run(), APP, (earlier, SERVICE, CLAIM)) == (earlier, CLAIM)


UNBOUND = edited(annotated(CLAIM, SPARED), status={"phase": "Pending"})
CLAIMS = {
    "left behind without a volume": (UNBOUND, {}, True),
    "with a volume": (edited(UNBOUND, status={"phase": "Bound"}), {}, False),
    "not left behind": (edited(CLAIM, status={"phase": "Pending"}), {}, False),
    "it can be updated": (UNBOUND, {"fixed": ()}, False),
    "the component takes another one": (UNBOUND, {"taken": [obj("PersistentVolumeClaim", "other")]}, False),
    "no claim": (edited(UNBOUND, kind="PersistentVolume"), {}, False),
}


@pytest.mark.parametrize(("live", "given", "is_deleted"), CLAIMS.values(), ids=CLAIMS)
async def test_which_claim_is_created_anew(live, given, is_deleted):
    bench = Bench()
    bench.put(live)
    bench.cluster.fixed["uploads"] = given.get("fixed", ("spec.storageClassName",))
    taken = [ref(each) for each in given.get("taken", [live])]
    assert await replace_unbound_claims(bench.run(), bench.job(live), taken) is None
    assert bench.changes == ["delete uploads"] * is_deleted


async def test_a_claim_that_does_not_go_fails_the_deployment_after_the_timeout():
    bench = Bench()
    bench.put(UNBOUND)
    bench.cluster.fixed["uploads"], bench.cluster.finalizing = ("spec",), {"uploads"}
    assert (await replace_unbound_claims(bench.run(), bench.job(CLAIM), [ref(CLAIM)])).outcome is HelmOutcome.FAILED
    assert bench.deps.now() >= NOW + TIMEOUT
