"""What a promotion and its rollback remove, and when that loses data."""

from collections.abc import Sequence
from typing import Any

import pytest

from lockflight.api.promotion import Action, PromotionStatus
from lockflight.api.removals import MAX_DELETE_DATA, MAX_HARMLESS
from lockflight.policy.changes.removal_text import describe_refusal
from lockflight.policy.common.long_lists import within_limits
from lockflight.policy.plans.data_objects import holds_data
from lockflight.policy.plans.removals import InPlace, LiveData, ToApply, Transition
from lockflight.policy.targets.drift.facts import ref_of
from tests.unit.policy.builders import plan_status

Json = dict[str, Any]
TARGET = "shop-production"
KEEP = {"helm.sh/resource-policy": "keep"}


def _object(kind: str, name: str, api: str = "v1", annotations: Json | None = None, **rest: Any) -> Json:
    return {"apiVersion": api, "kind": kind, "metadata": {"name": name, "annotations": annotations or {}}, **rest}


def _with(obj: Json, **metadata: Any) -> Json:
    return {**obj, "metadata": obj["metadata"] | metadata}


def _database(replicas: int | None = 3, template: str = "data", start: int = 0, **policy: str) -> Json:
    spec = {
        "replicas": replicas,
        "ordinals": {"start": start},
        "volumeClaimTemplates": [{"metadata": {"name": template}}],
        "persistentVolumeClaimRetentionPolicy": policy,
    }
    return _object("StatefulSet", "db", "apps/v1", spec=spec)


def _hook(obj: Json, events: str = "pre-install,pre-upgrade", policy: str = "") -> Json:
    annotations = {"helm.sh/hook": events, "helm.sh/hook-delete-policy": policy}
    return _with(obj, annotations=obj["metadata"]["annotations"] | annotations)


def _owned(obj: Json, owner: Json) -> Json:
    reference = {"apiVersion": owner["apiVersion"], "kind": owner["kind"], "name": owner["metadata"]["name"]}
    return _with(obj, ownerReferences=[reference])


CLAIM = _object("PersistentVolumeClaim", "uploads")
SERVICE = _object("Service", "web")
SECRET = _object("Secret", "keys", data={"own": "YQ==", "tls.key": ""})
CRD = _object("CustomResourceDefinition", "carts.shop.example", "apiextensions.k8s.io/v1")
POSTGRES = _object("Cluster", "pg", "postgres.example/v1")
SCALING = _database(whenScaled="Delete")
AUTOSCALER = _object(
    "HorizontalPodAutoscaler", "db", "autoscaling/v2", spec={"scaleTargetRef": {"kind": "StatefulSet", "name": "db"}}
)


def _removals(
    before: Sequence[Json] | Sequence[InPlace],
    *after: Sequence[Json],
    live: Sequence[Json] | None = None,
    allowed: Sequence[str] = (),
    action: Action = Action.DEPLOY,
    has_engine: bool = True,
) -> list[str]:
    running = [each if isinstance(each, InPlace) else InPlace([each]) for each in before]
    objects = [obj for each in running for obj in each.objects] if live is None else live
    planned = [ToApply(each, is_upgrade=True) for each in after]
    transition = Transition(TARGET, action, running, planned, allowed, has_engine)
    claims = [obj for obj in objects if obj["kind"] == CLAIM["kind"]]
    found = transition.removals(LiveData({ref_of(obj, TARGET): obj for obj in objects}, claims))
    return [f"{each.effect} {each}" for each in found]


@pytest.mark.parametrize(
    ("obj", "name", "text"),
    [
        (CLAIM, "PersistentVolumeClaim/uploads", "PersistentVolumeClaim uploads"),
        (_with(CLAIM, namespace=TARGET), "PersistentVolumeClaim/uploads", "PersistentVolumeClaim uploads"),
        (_with(CLAIM, namespace="other"), "PersistentVolumeClaim/other/uploads", "PersistentVolumeClaim other/uploads"),
        (_object("PersistentVolume", "disk"), "PersistentVolume/disk", "PersistentVolume disk"),
        (
            CRD,
            "CustomResourceDefinition/carts.shop.example",
            "CustomResourceDefinition carts.shop.example (all objects of this kind)",
        ),
        (_database(whenDeleted="Delete"), "StatefulSet/db", "StatefulSet db (its volumes)"),
    ],
)
def test_data_goes_only_if_a_deployment_names_it(obj: Json, name: str, text: str) -> None:
    assert holds_data(obj, obj, ())
    assert _removals([obj], []) == [f"NotAllowed {text}"]
    assert _removals([obj], [], allowed=[name]) == [f"Deleted {text}"]
    runs_on = ["Stays StatefulSet db (deleting it would delete its volumes)"] if name == "StatefulSet/db" else []
    kept = [f"Kept {text}", *runs_on]
    assert _removals([obj], [], action=Action.ROLLBACK) == _removals([obj], action=Action.REMOVE) == kept
    assert _removals([obj], [], live=[]) == []
    assert _removals([obj], [], [obj]) == []
    assert _removals([_with(obj, annotations=KEEP)], []) == kept


def test_what_holds_no_data_is_only_listed() -> None:
    assert _removals([SERVICE, SECRET], [_object("Service", "new"), CLAIM, CRD]) == [
        "KeptByRollback PersistentVolumeClaim uploads",
        "Removed Secret keys",
        "Removed Service web",
        "RemovedByRollback Service new",
    ]
    assert _removals([], [SERVICE]) == []
    assert _removals([_with(SERVICE, annotations=KEEP)], []) == ["Stays Service web (helm.sh/resource-policy: keep)"]


def test_the_annotation_of_the_live_object_counts_unless_the_operator_has_set_it() -> None:
    assert _removals([CLAIM], [], live=[_with(CLAIM, annotations=KEEP)])[0].startswith("Kept")
    spared = _with(CLAIM, annotations=KEEP | {"lockflight.dev/spared": "true"})
    assert _removals([CLAIM], [], live=[spared])[0].startswith("NotAllowed")


@pytest.mark.parametrize(
    ("live", "expected"),
    [
        ({"own": "Yg==", "tls.key": ""}, "Removed Secret keys"),
        ({"own": "YQ==", "tls.key": "Yg=="}, "NotAllowed Secret keys (keys that others wrote: tls.key)"),
        ({"session": "Yg=="}, "NotAllowed Secret keys (keys that others wrote: session)"),
    ],
)
def test_a_secret_holds_data_if_others_have_filled_a_key(live: Json, expected: str) -> None:
    assert _removals([SECRET], [], live=[SECRET | {"data": live}]) == [expected]


def test_neither_string_data_nor_a_token_is_data_of_others() -> None:
    written = _object("Secret", "keys", stringData={"own": "a"})
    token = _object("Secret", "keys", type="kubernetes.io/service-account-token")
    for recorded in (written, token):
        assert _removals([recorded], [], live=[SECRET]) == ["Removed Secret keys"]


def test_approvers_see_all_that_the_release_names() -> None:
    """A key may be written, or another release may bring the claim, after they have approved."""
    assert _removals([SECRET], [], allowed=["Secret/keys", "PersistentVolumeClaim/uploads"]) == [
        "Deleted Secret keys",
        "Allowed PersistentVolumeClaim uploads",
    ]


def test_volumes_that_kubernetes_retains_are_no_alarm() -> None:
    assert _removals([_database()], []) == ["Kept StatefulSet db (its volumes)"]
    assert _removals([_database()], [_database(1)]) == []
    assert _removals([_database(whenDeleted="Delete")], [_database(template="disk", whenDeleted="Delete")]) == [
        "Kept StatefulSet db (the volumes of data, which its pods no longer get)"
    ]


@pytest.mark.parametrize(
    ("after", "pods"),
    [
        ([_database(2, whenScaled="Delete")], "db-2"),
        ([_database(None, whenScaled="Delete")], "db-1, db-2"),
        ([_database(start=1, whenScaled="Delete")], "db-0"),
        ([_database(0, whenScaled="Delete"), AUTOSCALER], "db-0, db-1, db-2"),
        ([_database(1, whenScaled="Delete"), AUTOSCALER], ""),
        ([_database(1, whenScaled="Retain")], ""),
        ([SCALING], ""),
    ],
)
def test_scaling_down_deletes_volumes(after: list[Json], pods: str) -> None:
    found = [each for each in _removals([SCALING], after) if each.startswith("NotAllowed")]
    assert found == ([f"NotAllowed StatefulSet db (the volumes of pods {pods})"] if pods else [])


def test_the_live_number_of_replicas_counts() -> None:
    assert _removals([SCALING], [SCALING], live=[_database(4, whenScaled="Delete")]) == [
        "NotAllowed StatefulSet db (the volumes of pods db-3)"
    ]


def test_a_rollback_that_scales_down_is_announced_and_not_stopped() -> None:
    larger, volumes = _database(4, whenScaled="Delete"), "StatefulSet db (the volumes of pods db-3)"
    assert _removals([SCALING], [larger]) == [f"KeptByRollback {volumes}"]
    assert _removals([larger], [SCALING], action=Action.ROLLBACK) == [f"Kept {volumes}"]
    assert _removals([SCALING], [larger], has_engine=False) == [f"DeletedByRollback {volumes}"]
    assert _removals([larger], [SCALING], action=Action.ROLLBACK, has_engine=False) == [f"Deleted {volumes}"]


@pytest.mark.parametrize(
    ("hook", "deletes"),
    [
        (_hook(CLAIM), True),
        (_hook(CLAIM, policy="hook-failed, before-hook-creation"), True),
        (_hook(CLAIM, policy="hook-failed"), False),
        (_hook(CLAIM, policy="hook-succeeded,before-hook-creation"), False),
        (_hook(CLAIM, events="pre-install"), False),
        (_hook(_with(CLAIM, annotations=KEEP)), False),
        (_hook(CRD), False),
        (_hook(SECRET), False),
    ],
)
def test_a_hook_that_exists_is_deleted_before_it_runs_again(hook: Json, *, deletes: bool) -> None:
    expected = ["NotAllowed PersistentVolumeClaim uploads (a hook that Helm deletes)"] if deletes else []
    assert _removals([hook], [hook]) == expected
    assert _removals([hook], [hook], live=[]) == _removals([hook], [], live=[]) == []


def test_a_deployment_names_the_hooks_that_it_leaves_behind() -> None:
    hooks = [_hook(CLAIM), _hook(SECRET), _hook(_object("Job", "migrate"))]
    assert _removals(hooks, []) == ["Kept PersistentVolumeClaim uploads", "Stays Secret keys (a hook)"]


def test_a_removal_leaves_a_hook_outside_of_its_namespace() -> None:
    role = _hook(_object("ClusterRole", "migrate"))
    assert _removals([role], action=Action.REMOVE) == ["Stays ClusterRole migrate (a hook that others may use)"]


def test_a_claim_that_becomes_a_hook_stays_only_with_the_engine_and_if_the_hook_lasts() -> None:
    idle, deleted = _hook(CLAIM, events="pre-install"), ["NotAllowed PersistentVolumeClaim uploads"]
    assert _removals([CLAIM], [idle]) == []
    assert _removals([CLAIM], [idle], has_engine=False) == deleted
    assert _removals([CLAIM], [_hook(CLAIM, events="pre-install", policy="hook-succeeded")]) == deleted
    assert _removals([CLAIM], [_hook(CLAIM, events="test")]) == deleted
    assert _removals([CLAIM], [_hook(CLAIM)]) == [f"{deleted[0]} (a hook that Helm deletes)"]


@pytest.mark.parametrize(
    ("metadata", "expected"),
    [
        ({}, "Removed Cluster pg"),
        ({"finalizers": ["db"]}, "NotAllowed Cluster pg (what its finalizer cleans up: db)"),
        ({"finalizers": ["db"], "annotations": KEEP}, "Kept Cluster pg (what its finalizer cleans up: db)"),
        ({"finalizers": ["db"], "deletionTimestamp": "2026-12-01T00:00:00Z"}, "Removed Cluster pg"),
    ],
)
def test_a_custom_resource_holds_data_if_the_live_one_has_a_finalizer(metadata: Json, expected: str) -> None:
    assert _removals([POSTGRES], [], live=[_with(POSTGRES, **metadata)]) == [expected]


def test_a_custom_resource_with_a_finalizer_is_data_as_a_hook_and_in_a_rollback() -> None:
    hook = _hook(POSTGRES)
    (removal,) = _removals([hook], [hook], live=[_with(hook, finalizers=["db"])])
    assert removal.startswith("NotAllowed Cluster pg (a hook that Helm deletes")
    assert _removals([SERVICE], [SERVICE, POSTGRES]) == ["RemovedByRollback Cluster pg (unless it has a finalizer)"]


def test_a_custom_resource_holds_the_claims_that_it_owns() -> None:
    expected = ["NotAllowed Cluster pg (its volumes: uploads)"]
    assert _removals([POSTGRES], [], live=[POSTGRES, _owned(CLAIM, POSTGRES)]) == expected
    between = [_owned(CLAIM, _database()), _owned(_database(), POSTGRES)]
    assert _removals([POSTGRES], [], live=[POSTGRES, *between]) == expected
    assert _removals([POSTGRES], [], live=[POSTGRES, CLAIM, _owned(_database(), POSTGRES)]) == ["Removed Cluster pg"]


def test_what_no_deployer_would_delete_is_no_alarm() -> None:
    assert _removals([InPlace([CRD], by_tool=True)], [])[0].startswith("Kept")
    assert _removals([InPlace([]), InPlace([CLAIM], is_leftover=True)], []) == ["Kept PersistentVolumeClaim uploads"]


def test_very_many_fit_into_a_status_and_a_message() -> None:
    objects = [_object(kind, f"a{number}") for kind in ("Service", CLAIM["kind"]) for number in range(300)]
    transition = Transition(TARGET, Action.DEPLOY, [InPlace(objects)], [], ())
    found = transition.removals(LiveData({ref_of(obj): obj for obj in objects}))
    assert describe_refusal(found).endswith("and likewise for 268 more")
    status = within_limits(
        PromotionStatus().with_fields(plan=plan_status().with_fields(removals=found)), PromotionStatus()
    )
    assert len(PromotionStatus.model_validate(status.dump()).plan.removals) == MAX_DELETE_DATA + MAX_HARMLESS
    assert status.unlisted == {"plan.removals": 600 - MAX_DELETE_DATA - MAX_HARMLESS}
