"""Which fields a rollback may leave as they are. tests/integration asks the API server which ones it has to."""

from typing import Any

import pytest

from lockflight.policy.plans.one_way import values_to_keep, with_kept

Object = dict[str, Any]
COMPLETE = {"conditions": [{"type": "Complete", "status": "True"}]}


def _object(api_version: str, kind: str, **fields: Any) -> Object:
    return {"apiVersion": api_version, "kind": kind, "metadata": {"name": "it"}, **fields}


def _job(image: str, **more: Any) -> Object:
    return _object("batch/v1", "Job", spec={"template": {"spec": {"containers": [{"image": image}]}}}, **more)


def _database(**spec: Any) -> Object:
    return _object("db.example/v1", "Database", spec=spec)


def _set(*claims: str, size: str = "1Gi", **spec: Any) -> Object:
    templates = [{"metadata": {"name": name}, "spec": {"size": size}} for name in claims]
    return _object("apps/v1", "StatefulSet", spec={"volumeClaimTemplates": templates, **spec})


def _service(address: str) -> Object:
    return _object("v1", "Service", spec={"clusterIP": address})


def _deployment(app: str) -> Object:
    return _object("apps/v1", "Deployment", spec={"selector": {"matchLabels": {"app": app}}})


CASES = {
    "size": (_database(size=1, replicas=1), _database(size=2, replicas=2), "spec.size", ["spec.size"]),
    "version": (_database(engineVersion=15), _database(engineVersion=16), "spec.engineVersion", []),
    "image in a list": (_database(parts=[{"image": "a"}]), _database(parts=[{"image": "b"}]), "spec.parts[0]", []),
    "selector": (_deployment("a"), _deployment("b"), "spec.selector", []),
    "finished job": (_job("a"), _job("b", status=COMPLETE), "spec.template", ["spec.template"]),
    "running job": (_job("a"), _job("b"), "spec.template", []),
    "larger claims": (_set("data"), _set("data", size="2Gi"), "spec", ["spec.volumeClaimTemplates"]),
    "other claims": (_set("data"), _set("files"), "spec", []),
    "names of pods": (_set(serviceName="a"), _set(serviceName="b"), "spec", []),
    "address": (_service("10.0.0.1"), _service("10.0.0.2"), "spec.clusterIPs[0]", ["spec.clusterIP"]),
    "headless": (_service("None"), _service("10.0.0.2"), "spec.clusterIPs[0]", []),
    "data": (_object("v1", "ConfigMap", data={"a": "1"}), _object("v1", "ConfigMap", data={"a": "2"}), "data", []),
}


@pytest.mark.parametrize("case", CASES)
def test_a_field_stays_only_if_the_application_is_still_the_earlier_one(case: str) -> None:
    earlier, live, refused, expected = CASES[case]
    assert [each.status.field for each in values_to_keep(earlier, live, [refused], is_data=False)] == expected


def test_only_sizes_are_quoted_and_other_objects_stay_as_they_are() -> None:
    earlier = _database(size="1Gi", login="first")
    kept = values_to_keep(earlier, _database(size="2Gi", login="second"), ["spec"], is_data=False)
    assert [str(each.status) for each in kept] == ["spec.size (2Gi) of Database it", "spec.login of Database it"]
    assert (with_kept(earlier, kept)["spec"]["size"], earlier["spec"]["size"]) == ("2Gi", "1Gi")
    elsewhere = earlier | {"metadata": {"name": "it", "namespace": "other"}}
    assert with_kept(elsewhere, kept) == elsewhere
