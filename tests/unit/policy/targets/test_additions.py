"""What admission and controllers may add to pods."""

import copy
from typing import Any

import pytest

from lockflight.admission.writers import Guard
from lockflight.api.environment import EnvironmentSpec
from lockflight.api.environment_rules import DriftRules
from lockflight.api.profiles import PodAdditions
from lockflight.policy.rules.tightening import accepted_additions, drift_rules_in_plan, merge_drift_rules
from lockflight.policy.targets.access.profiles import PROFILES, WORKLOAD_IDENTITY
from lockflight.policy.targets.drift.admitted import judge_admission
from lockflight.policy.targets.drift.facts import ref_of
from lockflight.policy.targets.drift.manifest_comparison import (
    NOTHING_IGNORED,
    added,
    compare_with_manifests,
    confirmed_drift,
    possible_drift,
)
from lockflight.workflow.targets.drift.workloads import describe_with_remedy

SPEC: dict[str, Any] = {
    "securityContext": {"runAsGroup": 1000},
    "volumes": [{"name": "keys", "secret": {"secretName": "keys"}}, {"name": "run", "emptyDir": {}}],
    "containers": [
        {
            "name": "web",
            "image": "registry.example/web",
            "command": ["/mnt/app/web"],
            "env": [{"name": "MODE", "value": "live"}],
            "envFrom": [{"configMapRef": {"name": "settings"}}],
            "securityContext": {"capabilities": {"drop": ["NET_RAW"]}},
            "volumeMounts": [{"name": "keys", "mountPath": "/secrets/keys"}, {"name": "run", "mountPath": "/var/run"}],
        }
    ],
}
JOB = {"apiVersion": "batch/v1", "kind": "Job", "metadata": {"name": "web"}, "spec": {"template": {"spec": SPEC}}}
SETTINGS = {
    "apiVersion": "v1",
    "kind": "ConfigMap",
    "metadata": {"name": "settings"},
    "data": {"AWS_REGION": "eu-west-1"},
}
EVERYTHING = PodAdditions.model_validate(dict.fromkeys(PodAdditions.model_fields, ("*",)))
EXTRA = {"name": "extra", "emptyDir": {}}


def of(*platforms: str) -> PodAdditions:
    return accepted_additions(None, Guard(platforms=platforms).additions())


def admitted(pod: dict[str, Any] | None = None, **container: Any) -> dict[str, Any]:
    """SPEC with more list items and map entries, and other values replaced."""
    spec = copy.deepcopy(SPEC)
    for target, fields in ((spec, pod or {}), (spec["containers"][0], container)):
        for key, value in fields.items():
            before = target.get(key)
            target[key] = (
                before + value if isinstance(before, list) else before | value if isinstance(before, dict) else value
            )
    return spec


def token(name: str, audience: str) -> dict[str, Any]:
    return {"name": name, "projected": {"sources": [{"serviceAccountToken": {"audience": audience, "path": "token"}}]}}


def mounted(path: str, volume: dict[str, Any] = EXTRA) -> dict[str, Any]:
    return admitted({"volumes": [volume]}, volumeMounts=[{"name": volume["name"], "mountPath": path}])


def messages(spec: dict[str, Any], accepted: PodAdditions, sidecars: tuple[str, ...] = ()) -> list[str]:
    owner = {"kind": "Job", "name": "web", "controller": True}
    pod = {"metadata": {"name": "web-1", "ownerReferences": [owner]}, "spec": spec}
    live = {ref_of(obj): obj for obj in (JOB, SETTINGS)}
    found = compare_with_manifests([JOB, SETTINGS], live, [pod], sidecars, additions=accepted)
    return [describe_with_remedy(found)] if found else []


def test_workload_identity_needs_no_setting() -> None:
    spec = mounted("/var/run/secrets/eks.amazonaws.com/serviceaccount", token("aws-iam-token", "sts.amazonaws.com"))
    spec["volumes"].reverse()
    spec["containers"][0]["env"] += [
        {"name": "AWS_ROLE_ARN", "value": "a"},
        {"name": "AWS_REGION", "value": "eu-west-1"},
    ]
    assert messages(spec, of()) == []


def test_the_name_of_a_known_token_does_not_accept_another_kind_of_volume() -> None:
    assert messages(admitted({"volumes": [{"name": "aws-iam-token", "secret": {"secretName": "keys"}}]}), of())


def test_the_message_names_the_setting_that_accepts_an_addition() -> None:
    spec = mounted("/var/run/cloud")
    spec["containers"][0]["env"].append({"name": "CLOUD_ROLE", "value": "reader"})
    text = " ".join(messages(spec, of()))
    assert "add {variables: [CLOUD_ROLE], volumes: [extra], mounts: [/var/run/cloud]} to spec.drift.additions" in text
    additions = {"variables": ["CLOUD_*"], "volumes": ["extra"], "mounts": ["/var/run/cloud"]}
    environment = EnvironmentSpec.model_validate({"tier": "Integration", "drift": {"additions": additions}})
    assert messages(spec, accepted_additions(environment, PodAdditions())) == []


def test_what_openshift_adds_is_accepted_with_its_profile() -> None:
    sources = [{"configMap": {"name": name}} for name in ("kube-root-ca.crt", "openshift-service-ca.crt")]
    spec = admitted(
        {
            "securityContext": {
                "fsGroup": 1000680000,
                "seLinuxOptions": {"level": "s0:c26,c15"},
                "seccompProfile": {"type": "RuntimeDefault"},
            },
            "volumes": [{"name": "kube-api-access-x", "projected": {"sources": sources}}],
        },
        securityContext={
            "runAsUser": 1000680000,
            "runAsNonRoot": True,
            "allowPrivilegeEscalation": False,
            "capabilities": {"drop": ["ALL", "NET_RAW"]},
        },
    )
    assert messages(spec, of("OpenShift")) == []
    assert "or OpenShift to guard.platforms" in messages(spec, of())[0]


def test_vaults_mount_is_accepted_beside_its_sidecar() -> None:
    spec = mounted("/vault/secrets", {"name": "vault-secrets", "emptyDir": {"medium": "Memory"}})
    spec["initContainers"] = [{"name": "vault-agent-init", "image": "vault"}]
    spec["volumes"].append({"name": "home-init", "emptyDir": {}})
    assert messages(spec, of("Vault"), ("vault",)) == []
    assert "entry.images.local" in " ".join(messages(spec, of("Vault")))
    verdict = judge_admission(
        {"metadata": {"name": "a"}, "spec": SPEC}, {"spec": spec}, accepted=WORKLOAD_IDENTITY, images=()
    )
    assert (verdict.sidecars, verdict.refused) == (("vault",), ())
    assert verdict.needed.dump() == {"volumes": ["vault-secrets"], "mounts": ["/vault/secrets"]}
    assert judge_admission(
        {"metadata": {"name": "a"}, "spec": SPEC}, {"spec": spec}, verdict.needed, ["vault"]
    ).accepted


NEVER = {
    "image": admitted(image="registry.example/other"),
    "argument": admitted(args=["--other"]),
    "container": admitted({"containers": [{"name": "other", "image": "other"}]}),
    "privileged": admitted(securityContext={"privileged": True}),
    "root": admitted(securityContext={"runAsUser": 0}),
    "root group": admitted({"securityContext": {"supplementalGroups": [0]}}),
    "capability": admitted(securityContext={"capabilities": {"drop": ["ALL", "NET_RAW"], "add": ["SYS_ADMIN"]}}),
    "fewer dropped": admitted(securityContext={"capabilities": {"drop": ["CHOWN"]}}),
    "group of the pod": admitted(securityContext={"runAsGroup": 2000}),
    "host path": admitted({"volumes": [{"name": "extra", "hostPath": {"path": "/"}}]}),
    "image volume": admitted({"volumes": [{"name": "extra", "image": {"reference": "other"}}]}),
    "token for the API server": admitted({"volumes": [token("aws-iam-token", "")]}),
    "same variable again": admitted(env=[{"name": "MODE", "value": "test"}]),
    "variable of envFrom": admitted(env=[{"name": "AWS_REGION", "value": "us-east-1"}]),
    "preloaded library": admitted(env=[{"name": "LD_PRELOAD", "value": "/run/a.so"}]),
    "volume of the chart": admitted(volumeMounts=[{"name": "keys", "mountPath": "/mnt/keys"}]),
    **{
        f"mount at {path}": mounted(path)
        for path in (
            "/",
            "/usr/bin",
            "/app",
            "/run/../app",
            "/runner",
            "/mnt/app",
            "/secrets",
            "/secrets/keys/a",
            "/run",
            "/var/run/secrets",
        )
    },
}


@pytest.mark.parametrize("what", NEVER)
def test_no_setting_accepts_what_changes_the_program_or_the_plan(what: str) -> None:
    assert messages(NEVER[what], EVERYTHING)


def test_the_verdict_says_what_no_setting_accepts() -> None:
    verdict = judge_admission(
        {"metadata": {"name": "a"}, "spec": SPEC}, {"spec": mounted("/app")}, accepted=WORKLOAD_IDENTITY, images=()
    )
    assert not verdict.accepted
    assert "No setting accepts these additions: /app could cover the program" in verdict.refused[0]


def test_a_variable_that_loads_code_has_to_be_named_in_full() -> None:
    spec = admitted(env=[{"name": "JAVA_TOOL_OPTIONS", "value": "-javaagent:/run/agent.jar"}])
    assert messages(spec, EVERYTHING)
    assert messages(spec, PodAdditions(variables=("JAVA_TOOL_OPTIONS",))) == []


def test_fields_that_decide_only_where_a_pod_runs_and_when_it_is_ready_do_not_count() -> None:
    placed = {
        "readinessGates": [{"conditionType": "a"}],
        "schedulerName": "fargate-scheduler",
        "tolerations": [{"key": "a"}],
    }
    assert messages(admitted(placed, resources={"requests": {"cpu": "500m"}}), of()) == []


def written_by(manager: str, variable: str) -> dict[str, Any]:
    """JOB after ``manager`` has added a variable and Reloader's annotation to its template."""
    key = "reloader.stakater.com/last-reloaded-from"
    template = {"metadata": {"annotations": {key: "a"}}, "spec": admitted(env=[{"name": variable, "value": "a"}])}
    env = {"f:env": {f'k:{{"name":"{variable}"}}': {".": {}, "f:name": {}, "f:value": {}}}}
    fields = {"f:metadata": {"f:annotations": {f"f:{key}": {}}}, "f:spec": {"f:containers": {'k:{"name":"web"}': env}}}
    entry = {"manager": manager, "operation": "Update", "fieldsV1": {"f:spec": {"f:template": fields}}}
    return {**JOB, "metadata": {"name": "web", "managedFields": [entry]}, "spec": {"template": template}}


def test_what_reloader_writes_is_no_drift_with_its_profile() -> None:
    live = written_by("Reloader", "STAKATER_SETTINGS_CONFIGMAP")
    assert len(possible_drift(JOB, live, NOTHING_IGNORED)) == 2
    assert possible_drift(JOB, live, NOTHING_IGNORED, of("Reloader")) == ()
    assert confirmed_drift(JOB, live, live, NOTHING_IGNORED, of("Reloader")) == ()
    assert added(JOB, live, NOTHING_IGNORED, of("Reloader")) == ()
    assert compare_with_manifests([JOB], {ref_of(JOB): live}, [], additions=of("Reloader"), injected=()) == ()


def test_a_variable_that_a_person_adds_to_a_workload_is_drift_even_if_admission_may_add_it() -> None:
    found = possible_drift(JOB, written_by("kubectl-set", "AWS_ROLE_ARN"), NOTHING_IGNORED, of(*PROFILES))
    assert "spec.template.spec.containers[web].env[AWS_ROLE_ARN]" in [each.field for each in found]


def test_the_pull_secret_that_openshift_adds_to_a_service_account_is_no_drift() -> None:
    account = {
        "apiVersion": "v1",
        "kind": "ServiceAccount",
        "metadata": {"name": "web"},
        "imagePullSecrets": [{"name": "a"}],
    }

    def drift(name: str, accepted: PodAdditions) -> bool:
        live = {**account, "imagePullSecrets": [{"name": "a"}, {"name": name}]}
        suspected = possible_drift(account, live, NOTHING_IGNORED, accepted)
        return bool(suspected or confirmed_drift(account, account, live, NOTHING_IGNORED, accepted))

    assert not drift("web-dockercfg-x7k2p", of("OpenShift"))
    assert drift("web-dockercfg-x7k2p", of())
    assert drift("other", of("OpenShift"))


def test_an_environment_cannot_accept_more_than_its_baseline() -> None:
    base, own = (DriftRules(additions=PodAdditions(variables=names)) for names in (("A", "B"), ("A", "C")))
    refused: list[str] = []
    assert merge_drift_rules(DriftRules(), base, lambda field, *_: refused.append(field)) == base
    merge_drift_rules(own, base, lambda field, *_: refused.append(field))
    assert refused == ["drift.additions.variables"]


@pytest.mark.parametrize(("ignore", "is_refused"), [(None, False), ((), True), (("/spec/replicas",), True)])
def test_additions_are_no_way_around_a_baseline_that_limits_what_is_ignored(ignore: Any, is_refused: bool) -> None:
    own = DriftRules(additions=PodAdditions(variables=("*",), managers=("kubectl*",)))
    refused: list[str] = []
    merge_drift_rules(own, DriftRules(ignore=ignore), lambda field, *_: refused.append(field))
    assert refused == (["drift.additions.variables", "drift.additions.managers"] if is_refused else [])


def test_additions_are_part_of_a_plan_only_if_the_environment_names_some() -> None:
    def in_plan(**additions: Any) -> Any:
        return drift_rules_in_plan(EnvironmentSpec.model_validate({"tier": "UAT", "drift": {"additions": additions}}))

    assert in_plan() == in_plan(variables=[]) == {}
    assert in_plan(variables=["B", "A"])["drift"]["additions"] == {"variables": ["A", "B"]}
