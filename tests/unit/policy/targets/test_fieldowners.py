"""What others added to an object that Helm applied, and how its ownership moves to Helm."""

from typing import Any

from lockflight.policy.common.pointers import IgnoredFields
from lockflight.policy.targets.drift.field_managers import assign_to_helm, autoscaled
from lockflight.policy.targets.drift.manifest_comparison import added

NOTHING = IgnoredFields(())
APP = 'k:{"name":"app"}'


def deployment(env: list[dict[str, Any]] | None = None, **spec: Any) -> dict[str, Any]:
    container = {"name": "app", "image": "app:1", **({"env": env} if env is not None else {})}
    pod = {"containers": [container]}
    metadata = {"name": "app", "resourceVersion": "7"}
    return {
        "apiVersion": "apps/v1",
        "kind": "Deployment",
        "metadata": metadata,
        "spec": {"template": {"spec": pod}, **spec},
    }


def entry(manager: str, spec: dict[str, Any], operation: str = "Update", **given: Any) -> dict[str, Any]:
    return {
        "manager": manager,
        "operation": operation,
        "apiVersion": "apps/v1",
        "fieldsType": "FieldsV1",
        "fieldsV1": {"f:spec": spec},
        **given,
    }


def of_container(fields: dict[str, Any]) -> dict[str, Any]:
    return {"f:template": {"f:spec": {"f:containers": {APP: fields}}}}


def live(obj: dict[str, Any], *entries: dict[str, Any]) -> dict[str, Any]:
    own = entry("helm", of_container({".": {}, "f:name": {}, "f:image": {}}), "Apply")
    return {**obj, "metadata": {**obj["metadata"], "managedFields": [own, *entries]}}


def test_a_variable_added_with_kubectl_is_assigned_to_helm() -> None:
    hand = {".": {}, "f:name": {}, "f:value": {}}
    there = live(
        deployment([{"name": "HAND", "value": "made"}]),
        entry("kubectl-set", of_container({"f:env": {".": {}, 'k:{"name":"HAND"}': hand}})),
    )
    paths = added(deployment(), there, NOTHING)
    assert paths == (("spec", "template", "spec", "containers", 0, "env"),)
    (own,) = assign_to_helm(there, paths) or ()
    container = own["fieldsV1"]["f:spec"]["f:template"]["f:spec"]["f:containers"][APP]
    assert container["f:env"] == {".": {}, 'k:{"name":"HAND"}': hand}
    assert own["manager"] == "helm"


def test_only_the_added_variable_is_assigned_to_helm() -> None:
    mine, hand = {"name": "MINE", "value": "1"}, {"name": "HAND", "value": "made"}
    there = live(
        deployment([mine, hand], replicas=3),
        entry("kubectl-edit", {"f:replicas": {}} | of_container({"f:env": {'k:{"name":"HAND"}': {".": {}}}})),
    )
    wanted = deployment([mine], replicas=3)
    entries = assign_to_helm(there, added(wanted, there, NOTHING)) or ()
    (left,) = [e for e in entries if e["manager"] == "kubectl-edit"]
    assert left["fieldsV1"] == {"f:spec": {"f:replicas": {}}}


def test_added_fields_are_found_by_their_manager() -> None:
    there = live(deployment(minReadySeconds=9), entry("kubectl-patch", {"f:minReadySeconds": {}}))
    assert added(deployment(), there, NOTHING) == (("spec", "minReadySeconds"),)
    defaults = live(deployment(minReadySeconds=9))
    assert added(deployment(), defaults, NOTHING) == ()


def test_fields_of_controllers_keep_their_manager() -> None:
    scaled = entry("kube-controller-manager", {"f:replicas": {}}, subresource="scale")
    there = live(deployment(replicas=5), scaled, entry("kube-controller-manager", {"f:minReadySeconds": {}}))
    assert autoscaled(there)
    assert added(deployment(), there, NOTHING) == ()
    assert assign_to_helm(there, [("spec", "replicas")]) is None


def test_restarts_and_ignored_fields_keep_their_manager() -> None:
    restarted = {"kubectl.kubernetes.io/restartedAt": "2026-12-17T10:00:00Z"}
    obj = deployment(minReadySeconds=9)
    obj["spec"]["template"]["metadata"] = {"annotations": restarted}
    names = {"f:template": {"f:metadata": {"f:annotations": {"f:kubectl.kubernetes.io/restartedAt": {}}}}}
    wanted = deployment()
    wanted["spec"]["template"]["metadata"] = {"annotations": {"chart": "1"}}
    there = live(obj, entry("kubectl-rollout", {**names, "f:minReadySeconds": {}}))
    assert added(wanted, there, IgnoredFields(["/spec/minReadySeconds"])) == ()
