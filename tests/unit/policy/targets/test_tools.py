"""The artifact, and what Lockflight makes of the objects of Argo CD and Flux. Their states are from real runs."""

from typing import Any

import pytest

from lockflight.api.deployer import CONSENT_ANNOTATION, PIN_ANNOTATION, Deployer, DeployerType, Tool, deployer_in_plan
from lockflight.policy.plans.model import HelmStatus, PlanProblem, Ref, Revision
from lockflight.policy.targets.deployers import argocd, flux
from lockflight.policy.targets.deployers.artifact import build_artifact, unsupported_objects, unsupported_services
from lockflight.policy.targets.deployers.handover import leftovers
from lockflight.policy.targets.deployers.objects import ApplyRequest, Failed, Patch, Pending, Site
from lockflight.policy.targets.deployers.outside import applied_by_tool, needed_by_dry_run
from lockflight.policy.targets.drift.field_managers import added_by_others
from lockflight.policy.targets.health.readiness import is_awaited, not_ready, stuck_pods
from tests.fakes.tools import merged, unpacked

ARGO_CD = Site("retail", "prod", "eu/shop", "shop-web", Tool(DeployerType.ARGO_CD, "cd"))
FLUX = Site("retail", "prod", "eu/shop", "shop-web", Tool(DeployerType.FLUX, "cd"))
NEW, OLD = "sha256:" + "1" * 64, "sha256:" + "2" * 64
REQUEST = ApplyRequest("oci://registry.example/deployments", NEW, "now")


def obj(kind, name="a", api="v1", annotations=None, **fields):
    return {"apiVersion": api, "kind": kind, "metadata": {"name": name, "annotations": annotations or {}}, **fields}


def tool_object(**changes):
    annotations = {CONSENT_ANNOTATION: "retail/prod/shop-web", PIN_ANNOTATION: "now"}
    return merged(
        {"metadata": {"name": "web", "namespace": "cd", "generation": 2, "annotations": annotations}}, changes
    )


def application(**changes):
    spec = {"destination": {"name": "in-cluster", "namespace": "shop"}}
    return argocd.find(ARGO_CD, {argocd.APPLICATION: [merged(tool_object(spec=spec), changes)]})


def kustomization(source=None, **changes):
    pulled = merged(tool_object(status={"artifact": {"revision": NEW}}), source or {})
    return flux.find(FLUX, {flux.KUSTOMIZATION: [tool_object(**changes)], flux.SOURCE: [pulled]})


def ready(status, reason="", generation=2):
    return [{"type": "Ready", "status": status, "reason": reason, "message": "why", "observedGeneration": generation}]


def test_the_digest_depends_only_on_the_objects():
    objects = [obj("ConfigMap", data={"b": "no", "a": "x" * 70_000}), obj("ClusterRole")]
    reordered = [obj("ClusterRole"), obj("ConfigMap", data={"a": "x" * 70_000, "b": "no"})]
    test = obj("Pod", annotations={"helm.sh/hook": "test"})
    artifact = build_artifact(FLUX, objects, {})
    assert artifact == build_artifact(FLUX, [test, *reordered], {})
    # A later version must build the same from an old record, or a rollback would need a push.
    assert artifact.digest == "sha256:379e35af869a4b6efb7ec748fa0da15286bca21a395c02072d81eeb947ec3a49"
    assert [(o["metadata"].get("namespace"), o.get("data")) for o in unpacked(artifact)] == [
        (None, None),
        ("shop", objects[0]["data"]),
    ]


@pytest.mark.parametrize(("site", "option"), [(ARGO_CD, "Prune=false"), (FLUX, "disabled")])
def test_a_tool_prunes_neither_definitions_nor_what_helm_would_keep(site, option):
    kept = obj("PersistentVolumeClaim", annotations={"helm.sh/resource-policy": "keep"})
    packed = unpacked(build_artifact(site, [kept, obj("CustomResourceDefinition"), obj("Service")], {}))
    assert [o["kind"] for o in packed if option not in str(o)] == ["Service"]


@pytest.mark.parametrize(
    "outside",
    [
        obj("Secret", stringData={"password": "hunter2"}),
        obj("Job", annotations={"helm.sh/hook": "pre-upgrade,test"}),
        obj("Job", annotations={"argocd.argoproj.io/hook": "PreSync"}),
        obj("Job", annotations={"argocd.argoproj.io/hook": "Skip"}),
        obj("Job", spec={"ttlSecondsAfterFinished": 0}),
        obj("Job", name=""),
        obj("ConfigMap", name="other", data={"a": "hunter2 \x85"}),
        obj("Thing", spec=[{"\x7f": 1}]),
        obj("Service", annotations={"a": "\uffff"}),
    ],
)
def test_what_a_tool_cannot_apply_stays_out_of_the_artifact_and_needs_the_engine(outside):
    fine = [obj("Secret", name="empty", data={"filled-later": ""}), obj("Pod", annotations={"helm.sh/hook": "test"})]
    fine += [obj("ConfigMap", data={"a": "\u2028\u2029\ufeff\x1b"}), obj("CustomResourceDefinition", spec="\x80")]
    artifact = build_artifact(FLUX, fine, {})
    assert len(unpacked(artifact)) == 3
    assert build_artifact(FLUX, [*fine, outside], {}) == artifact
    assert unsupported_objects(fine, DeployerType.FLUX, has_engine=False) == ""
    assert unsupported_objects([*fine, outside], DeployerType.FLUX) == ""
    message = unsupported_objects([*fine, outside], DeployerType.FLUX, has_engine=False)
    assert "settings.helmEngine: engine" in message
    assert "hunter2" not in message


def test_only_the_tool_of_that_cluster_is_in_the_plan():
    own = {"name": "us", "type": "Flux", "repository": "oci://r.example/a", "url": "https://cd.example"}
    deployer = Deployer.model_validate({"type": "Helm", "clusters": [own]})
    assert deployer_in_plan(deployer, "eu") == deployer_in_plan(None, "") == {}
    assert deployer_in_plan(deployer, "us") == {"deployer": ["Flux", "flux-system", "oci://r.example/a"]}


@pytest.mark.parametrize(
    ("found", "reason", "text"),
    [
        (argocd.find(ARGO_CD, {argocd.APPLICATION: []}), "ToolObjectMissing", "lockflight.dev/target=shop"),
        (argocd.find(ARGO_CD, {argocd.APPLICATION: [tool_object()] * 2}), "ToolObjectInvalid", "keep it on one"),
        (application(metadata={"annotations": None}), "ToolObjectWithoutConsent", "applications.argoproj.io web"),
        (
            application(metadata={"annotations": {CONSENT_ANNOTATION: "retail/prod/db"}}),
            "ToolObjectMissing",
            "shop-web",
        ),
        (application(metadata={"deletionTimestamp": "then"}), "ToolObjectMissing", "being deleted"),
        (
            application(metadata={"annotations": {"argocd.argoproj.io/skip-reconcile": "true"}}),
            "ToolSuspended",
            "-n cd",
        ),
        (application(spec={"destination": {"name": "elsewhere"}}), "ToolObjectInvalid", "spec.destination"),
        (application(spec={"syncPolicy": {"syncOptions": ["Replace=true"]}}), "ToolObjectInvalid", "Replace=true"),
        (kustomization(spec={"suspend": True}), "ToolSuspended", "flux -n cd resume kustomization web"),
        (kustomization({"spec": {"suspend": True}}), "ToolSuspended", "resume source oci web"),
        (kustomization(spec={"images": [{}], "targetNamespace": "shop"}), "ToolObjectInvalid", "has spec.images, with"),
        (kustomization(spec={"wait": True}), "ToolObjectInvalid", "hold up a rollback"),
    ],
)
def test_an_unusable_object_names_the_cause(found, reason, text):
    problem = found if isinstance(found, PlanProblem) else found.problem()
    assert problem.reason == reason
    assert text in problem.message


def test_the_first_pin_replaces_everything_of_a_source_in_git():
    git = {"repoURL": "https://git.example", "path": "shop", "kustomize": {"images": ["other"]}}
    adopted = application(metadata={"annotations": {PIN_ANNOTATION: None}}, spec={"source": git})
    pinned = merged(adopted.obj, adopted.pin(REQUEST).changes)
    assert pinned["spec"]["source"] == {"repoURL": REQUEST.repository, "targetRevision": NEW, "path": "."}
    assert pinned["operation"] == {"initiatedBy": {"username": "lockflight"}, "sync": {"revision": NEW, "prune": True}}


def test_a_sync_that_has_not_begun_is_ended_and_not_mixed_with_the_one_before():
    waiting, later = {"sync": {"revision": NEW}}, ApplyRequest("", NEW, "later", "2026-12-01T09:00:00Z")
    changes = {"operation": waiting, "status": {"operationState": {"phase": "Failed", "retryCount": 5}}}
    while isinstance(step := application(**changes).pin(later), Patch):
        changes = merged(changes, step.changes)
    state = changes["status"]["operationState"]
    assert (state["phase"], state["operation"], state["startedAt"]) == ("Terminating", waiting, later.at)
    assert (changes["operation"], "retryCount" in state) == (waiting, False)


def test_a_running_sync_is_ended_before_the_next_pin():
    def during(phase):
        state = {"operationState": {"phase": phase}}
        return application(operation={"sync": {}}, status=state).pin(ApplyRequest("", NEW, "later"))

    assert during("Running").changes == {"status": {"operationState": {"phase": "Terminating"}}}
    assert isinstance(during("Terminating"), Pending)


@pytest.mark.parametrize(
    ("revision", "phase", "step"), [(NEW, "Succeeded", type(None)), (NEW, "Error", Failed), (OLD, "Succeeded", Patch)]
)
def test_only_a_sync_of_the_digest_counts(revision, phase, step):
    state = {"phase": phase, "syncResult": {"revision": revision}}
    assert isinstance(application(status={"operationState": state}).pin(REQUEST), step)


@pytest.mark.parametrize(
    ("status", "step"),
    [
        ({}, type(None)),
        ({"lastHandledReconcileAt": "before"}, Pending),
        ({"lastAppliedRevision": OLD}, Pending),
        ({"conditions": ready("True", generation=1)}, Pending),
        ({"conditions": ready("False", "DependencyNotReady")}, Pending),
        ({"conditions": ready("False", "ReconciliationFailed"), "lastAttemptedRevision": OLD}, Pending),
        ({"conditions": ready("False", "ReconciliationFailed")}, Failed),
    ],
)
def test_only_the_answer_of_flux_to_this_request_counts(status, step):
    done = {"lastHandledReconcileAt": "now", "lastAttemptedRevision": NEW, "lastAppliedRevision": NEW}
    found = kustomization(status={**done, "conditions": ready("True"), **status})
    assert isinstance(found.pin(REQUEST), step)


@pytest.mark.parametrize(
    ("reason", "message", "needs_repair"),
    [
        ("PruneFailed", 'no matches for kind "Scrape"', True),
        ("PruneFailed", "forbidden", False),
        ("ReconciliationFailed", 'no matches for kind "Scrape"', False),
    ],
)
def test_only_a_kind_that_flux_can_never_prune_has_to_leave_its_inventory(reason, message, needs_repair):
    conditions = [each | {"message": message} for each in ready("False", reason)]
    status = {"lastHandledReconcileAt": "now", "lastAttemptedRevision": NEW, "conditions": conditions}
    assert ("status.inventory" in kustomization(status=status).pin(REQUEST).message) == needs_repair


def test_flux_is_not_resumed_before_it_has_the_artifact():
    lost = {"status": {"artifact": {"revision": OLD}, "conditions": ready("False", "OCIArtifactPullFailed")}}
    found = kustomization(lost, metadata={"annotations": {PIN_ANNOTATION: "none"}}, spec={"suspend": True})
    assert (found.problem(), found.pin(REQUEST)) == (None, Pending("OCIArtifactPullFailed: why"))


def test_the_source_of_a_running_sync_is_recorded_before_the_pin_moves():
    source = {"repoURL": REQUEST.repository, "targetRevision": OLD, "path": "."}
    changes = {
        "spec": {"source": source},
        "operation": {"sync": {}},
        "status": {"operationState": {"phase": "Running"}},
    }
    for pinned in (OLD, NEW):
        changes = merged(changes, application(**changes).pin(ApplyRequest(REQUEST.repository, NEW, "later")).changes)
        assert changes["spec"]["source"]["targetRevision"] == pinned
        assert changes["status"]["operationState"]["syncResult"] == {"revision": OLD, "source": source}


def test_an_automatic_sync_of_the_digest_fails_without_its_retries():
    state = {"phase": "Running", "retryCount": 1, "message": "invalid", "syncResult": {"revision": NEW}}
    assert application(operation={"sync": {}}, status={"operationState": state}).pin(REQUEST) == Failed("invalid")


def test_flux_may_apply_a_failed_artifact_until_it_has_pulled_the_one_before():
    rolled_back = {"spec": {"ref": {"digest": OLD}}}
    assert kustomization(rolled_back).may_apply == {OLD, NEW}
    assert kustomization(rolled_back, metadata={"annotations": {PIN_ANNOTATION: "none"}}).may_apply == set()


def test_leftovers_of_a_failure_include_no_data():
    deployed, failed = (Revision("shop-web", 1, status) for status in (HelmStatus.DEPLOYED, HelmStatus.FAILED))
    before = [(deployed, [obj("Ingress", api="n/v1beta1"), obj("Service")]), (failed, [obj("PersistentVolumeClaim")])]
    assert leftovers(before, [obj("Ingress", api="n/v1")], "shop") == [Ref("v1", "Service", "a")]


@pytest.mark.parametrize(("annotations", "added"), [({"lockflight.dev/deployer": "Flux"}, 0), ({}, 1)])
def test_the_fields_of_a_tool_are_only_its_own_where_it_deploys(annotations, added):
    desired = obj("Deployment", spec={"template": {}, "strategy": {}})
    entry = {"manager": "kustomize-controller", "fieldsV1": {"f:spec": {"f:strategy": {}}}}
    live = {**desired, "metadata": {"annotations": annotations, "managedFields": [entry]}}
    assert len(list(added_by_others(desired, live))) == added


_ROLLED_OUT = dict.fromkeys(
    ("observedGeneration", "replicas", "updatedReplicas", "availableReplicas", "readyReplicas"), 2
)


@pytest.mark.parametrize(
    ("api", "kind", "spec", "status", "verdict"),
    [
        ("apps/v1", "Deployment", {"replicas": 2}, _ROLLED_OUT, "ready"),
        ("apps/v1", "Deployment", {"replicas": 2}, {**_ROLLED_OUT, "observedGeneration": 1}, "waits"),
        ("apps/v1", "Deployment", {"replicas": 2}, {**_ROLLED_OUT, "replicas": 3}, "waits"),
        ("apps/v1", "Deployment", {"paused": True}, {}, "ready"),
        ("apps/v1", "DaemonSet", {}, {}, "waits"),
        ("apps/v1", "StatefulSet", {"replicas": 2}, {**_ROLLED_OUT, "updatedReplicas": 1}, "waits"),
        ("batch/v1", "Job", {}, {"active": 1}, "waits"),
        ("batch/v1", "Job", {}, {"conditions": [{"type": "Failed", "status": "True"}]}, "failed"),
        ("v1", "PersistentVolumeClaim", {}, {"phase": "Pending"}, "ready"),
        ("cert-manager.io/v1", "Certificate", {}, {"conditions": ready("False")}, "waits"),
        ("example.com/v1", "Thing", "text", {"conditions": "text"}, "ready"),
    ],
)
def test_readiness(api, kind, spec, status, verdict):
    found = not_ready({"apiVersion": api, "kind": kind, "metadata": {"generation": 2}, "spec": spec, "status": status})
    assert ("ready" if found is None else "failed" if found.final else "waits") == verdict


def test_canaries_are_not_waited_for_here():
    assert not is_awaited(Ref("argoproj.io/v1alpha1", "Rollout", "web"), ())


def test_only_a_pod_of_a_failed_revision_is_replaced_out_of_turn():
    stateful_set = {
        "metadata": {"uid": "s"},
        "spec": {},
        "status": {"currentRevision": "good", "updateRevision": "good"},
    }
    pods = [
        {"metadata": {"ownerReferences": [{"uid": owner}], "labels": {"controller-revision-hash": revision}}}
        for owner, revision in (("s", "bad"), ("s", "good"), ("other", "bad"))
    ]
    assert stuck_pods(stateful_set, pods) == pods[:1]


@pytest.mark.parametrize(
    ("deployer", "policy", "kinds"),
    [
        (DeployerType.FLUX, "Merge", ["Rollout"]),
        (DeployerType.FLUX, "IfNotPresent", ["Service", "Rollout"]),
        (DeployerType.ARGO_CD, "IfNotPresent", ["Rollout"]),
    ],
)
def test_no_tool_resets_the_active_service_of_a_blue_green_rollout(deployer, policy, kinds):
    metadata = {"name": "web", "annotations": {"kustomize.toolkit.fluxcd.io/ssa": policy}}
    strategy = {"blueGreen": {"activeService": "web"}}
    rollout = {"kind": "Rollout", "metadata": {"name": "web"}, "spec": {"strategy": strategy}}
    service = {"kind": "Service", "metadata": metadata}
    assert [o["kind"] for o in applied_by_tool([service, rollout], deployer)] == kinds
    assert unsupported_services([[service, rollout]], deployer) == ""
    assert ("move the Service" in unsupported_services([[service], [rollout]], deployer)) == ("Service" not in kinds)


@pytest.mark.parametrize(
    ("cause", "waits"),
    [
        ('Get "https://eu.example/apis/apps/v1?timeout=32s": EOF', True),
        ("the server has asked for the client to provide credentials", True),
        ("the server could not find the requested resource", False),
    ],
)
def test_a_sync_is_only_repeated_if_it_has_not_reached_the_cluster(cause, waits):
    failure = {"status": "SyncFailed", "message": f"failed to discover server resources for group version v1: {cause}"}
    state = {"phase": "Failed", "finishedAt": "2", "syncResult": {"revision": NEW, "resources": [failure]}}
    assert isinstance(application(status={"operationState": state}).pin(REQUEST), Pending if waits else Failed)
    if waits:
        again = application(status={"operationState": state, "reconciledAt": "3"}).pin(REQUEST)
        assert "Argo CD cannot reach" in application(**again.changes).pin(REQUEST).message


def test_only_flux_needs_the_roles_of_bindings_and_the_accounts_of_pods_beforehand() -> None:
    def named(kind: str, name: str, **fields: Any) -> dict[str, Any]:
        return {"kind": kind, "metadata": {"name": name}, **fields}

    needed = [named("Role", "a"), named("ClusterRole", "b"), named("ServiceAccount", "c")]
    objects = [
        *needed,
        named("ClusterRole", "a"),
        named("ServiceAccount", "a"),
        named("RoleBinding", "a", roleRef={"kind": "Role", "name": "a"}),
        named("RoleBinding", "view", roleRef={"kind": "ClusterRole", "name": "view"}),
        named("ClusterRoleBinding", "b", roleRef={"kind": "ClusterRole", "name": "b"}),
        named("Pod", "c", spec={"serviceAccountName": "c"}),
    ]
    assert needed_by_dry_run(objects, DeployerType.FLUX) == needed
    assert needed_by_dry_run(objects, DeployerType.ARGO_CD) == []
