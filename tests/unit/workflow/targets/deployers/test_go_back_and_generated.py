"""What a rollback leaves as it is, or leaves out."""

from dataclasses import replace

import pytest

from lockflight.api.replacing import KeptField
from lockflight.ports.deployer import Rollback
from lockflight.workflow.targets.deployers.go_back import with_kept_fields
from tests.unit.policy.builders import NOW, promotion, world
from tests.unit.workflow.targets.deployers.bench import (
    APP,
    CLAIM,
    CRD,
    DATABASE,
    DB,
    GENERATED,
    SECRET,
    STORE,
    TARGET,
    TIMEOUT,
    WEB,
    Bench,
    edited,
    obj,
    packed,
    ref,
)

SMALL, LARGE = (edited(CLAIM, spec={"resources": {"requests": {"storage": size}}}) for size in ("1Gi", "2Gi"))
SIZE = KeptField(object="PersistentVolumeClaim/uploads", field="spec.resources.requests.storage", value="2Gi")
ORDERED, PARALLEL = (edited(STORE, spec={"podManagementPolicy": each}) for each in ("OrderedReady", "Parallel"))
SHRINKING = edited(STORE, spec={"replicas": 1, "persistentVolumeClaimRetentionPolicy": {"whenScaled": "Delete"}})
GROWN = edited(SHRINKING, spec={"replicas": 3})


def definition(*fields):
    schema = {"openAPIV3Schema": {"type": "object", "properties": {each: {"type": "string"} for each in fields}}}
    return edited(CRD, spec={"versions": [{"name": "v1", "storage": True, "schema": schema}]})


def returning(earlier, live, *, is_refused=False, **row):
    bench = Bench(action="Rollback")
    first = bench.ran(APP, earlier, **row)
    bench.ran(APP, *filter(None, [live]))
    if live is None:
        bench.cluster.objects.clear()
    bench.cluster.fixed[ref(earlier).name] = ("spec",) * is_refused
    return bench, Rollback(first, TIMEOUT)


def kept(action):
    return [each.path[-1] for each in action.options.kept]


KEPT = {
    "a volume does not shrink": (SMALL, LARGE, True, ["storage"]),
    "what the API server accepts returns": (ORDERED, PARALLEL, False, []),
    "a refused policy stays": (ORDERED, PARALLEL, True, ["podManagementPolicy"]),
    "pods that go keep their volumes": (SHRINKING, GROWN, False, ["whenScaled"]),
    "no pod goes": (GROWN, SHRINKING, False, []),
    "Kubernetes keeps the volumes anyway": (edited(STORE, spec={"replicas": 1}), GROWN, False, []),
    "the StatefulSet is gone": (SHRINKING, None, False, []),
    "added fields of a CRD stay": (definition("a"), definition("a", "b"), False, ["versions"]),
    "none were added": (definition("a"), definition("a"), False, []),
    "the CRD is gone": (definition("a"), None, False, []),
}


@pytest.mark.parametrize(("earlier", "live", "is_refused", "expected"), KEPT.values(), ids=KEPT)
async def test_which_fields_a_rollback_keeps(earlier, live, is_refused, expected):
    bench, rollback = returning(earlier, live, is_refused=is_refused)
    assert kept(await with_kept_fields(bench.run(), APP, rollback)) == expected
    assert [each.field.rpartition(".")[2] for each in bench.stored_row().kept or ()] == expected
    assert (bench.stored_row(DB).kept, bench.stored_row().left_out) == (None, None)


@pytest.mark.parametrize(("earlier", "live", "expected"), [(ORDERED, PARALLEL, []), (SMALL, LARGE, ["storage"])])
async def test_what_may_be_replaced_keeps_nothing_unless_it_is_a_claim(earlier, live, expected):
    bench, rollback = returning(earlier, live, is_refused=True)
    bench.note(APP, replaced=(f"{live['kind']}/{ref(live).name}",))
    assert kept(await with_kept_fields(bench.run(), APP, rollback)) == expected


async def test_the_helm_program_keeps_nothing():
    bench, rollback = returning(SMALL, LARGE, is_refused=True)
    deps = replace(bench.deps, options=replace(bench.deps.options, helm_program=True))
    assert await with_kept_fields(bench.run(deps=deps), APP, rollback) == rollback


@pytest.mark.parametrize("verb", ["get", "dry run"])
async def test_a_refusal_is_left_to_the_deployer(verb):
    bench, rollback = returning(edited(SHRINKING, spec={"podManagementPolicy": "Parallel"}), GROWN)
    bench.refuse(verb, "StatefulSet")
    assert kept(await with_kept_fields(bench.run(), APP, rollback)) == ["whenScaled"] * (verb == "dry run")


OTHER = KeptField(object="Service/api", field="spec.clusterIP")
EARLIER = {
    "what the revision has kept": ({"kept": (OTHER,)}, [SIZE, OTHER]),
    "not a size that has grown again": ({"kept": (SIZE.with_fields(value="1Gi"),)}, [SIZE]),
    "nothing": ({}, [SIZE]),
    "not what a later revision of its promotion has kept": ({"kept": (OTHER,), "made": (1, 5), "revision": 5}, [SIZE]),
    "not that of another revision": ({"kept": (OTHER,), "revision": 5}, [SIZE]),
}


@pytest.mark.parametrize(("row", "expected"), EARLIER.values(), ids=EARLIER)
async def test_a_rollback_to_a_rollback_also_names(row, expected):
    bench, rollback = returning(SMALL, LARGE, is_refused=True, **row)
    await with_kept_fields(bench.run(gate_input=world()), APP, rollback)
    assert [*bench.stored_row().kept] == expected


async def test_a_revision_number_means_that_of_this_component_since_its_last_installation():
    bench, rollback = returning(WEB, WEB, kept=(SIZE,))
    made = bench.deps.store.promotion(rollback.revision.promotion_uid)
    own = made.status.components[0].with_fields(kept=(OTHER,))
    rows = own.with_fields(name="db", helm_release=DB, kept=(SIZE,)), own
    later = promotion("later", started=NOW)
    bench.deps.store.put(later.with_fields(status=later.status.with_fields(components=rows)))
    await with_kept_fields(bench.run(gate_input=world()), APP, rollback)
    assert bench.stored_row().kept == (OTHER,)


@pytest.mark.parametrize("renders_again", [False, True])
async def test_objects_of_a_kind_that_is_gone_are_left_out_and_named(renders_again):
    bench = Bench(action="Rollback")
    first = bench.ran(APP, WEB, DATABASE)
    bench.helm.gone.add(("db.example", "Database"))
    gone_kinds = bench.helm.gone_kinds

    async def only_fresh(namespace, kinds, *, fresh):
        return await gone_kinds(namespace, kinds if fresh else (), fresh=fresh)

    bench.helm.gone_kinds = only_fresh
    action = bench.job(WEB, DATABASE) if renders_again else Rollback(first, TIMEOUT)
    action = await with_kept_fields(bench.run(), APP, action)
    assert (action.options.left_out, bench.stored_row().left_out) == (bench.helm.gone, ("Database/main",))
    if renders_again:
        assert [*action.approved.planned] == [*action.approved.planned_again] == [WEB]


@pytest.mark.parametrize("field", ["data", "stringData"])
@pytest.mark.parametrize("namespace", ["", TARGET])
async def test_a_rollback_that_renders_again_keeps_the_live_password(field, namespace):
    def secret(password):
        metadata = {"namespace": namespace} if namespace else {}
        return obj("Secret", "login", metadata=metadata, **{field: {"user": "YQ==", "password": password}})

    bench, passwords = Bench(parts=["app"], action="Rollback"), iter(f"abc{each}" for each in range(10))
    first = bench.ran(APP, SECRET, generated=GENERATED)
    bench.helm.renders = lambda _: [secret(next(passwords))]
    run = bench.planned_run(approved={"app": packed([secret("MQ==")], again=[secret("Mg==")])})
    action = await with_kept_fields(run, APP, bench.job(secret("MQ==")))
    expected = {("data", "password"): "Yg=="} | ({(field, "password"): None} if field == "stringData" else {})
    assert {each.path: each.value for each in action.options.kept} == expected
    assert {each.namespace for each in action.options.kept} == {namespace}
    assert bench.stored_row().kept is None
    assert kept(await with_kept_fields(run, APP, Rollback(first, TIMEOUT))) == []


async def test_a_rollback_without_secrets_reads_nothing():
    bench = Bench(action="Rollback")
    bench.ran(APP, WEB)
    assert kept(await with_kept_fields(bench.planned_run(WEB), APP, bench.job(WEB))) == []
    assert not bench.cluster.requests
