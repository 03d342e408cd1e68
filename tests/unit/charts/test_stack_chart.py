"""The chart of a stack."""

from typing import Any

import pytest

from lockflight.api.environment import Environment
from lockflight.api.environment_rules import LADDER_ROLES
from lockflight.policy.audit.retention.prune_guard import ARGO_CD, FLUX
from lockflight.policy.plans.model import access_user, deployer_user

from .helm import ROOT, ChartError, find, names, rights, run, template

SMALL: dict[str, Any] = {
    "stack": "payments",
    "environments": [
        {"name": "integration", "tier": "Integration"},
        {
            "name": "production",
            "tier": "Production",
            "spec": {"changeControl": {"normal": {"approvals": [{"role": "lead"}]}}},
        },
    ],
    "people": {
        "releasers": [{"kind": "Group", "name": "developers"}],
        "approvers": {"lead": [{"kind": "User", "name": "alice"}]},
        "signers": {"qa": [{"kind": "Group", "name": "testers"}]},
        "governors": [{"kind": "Group", "name": "platform"}],
        "viewers": [{"kind": "ServiceAccount", "name": "board", "namespace": "tools"}],
    },
}


def test_the_chart_lints() -> None:
    text = run("lint", str(ROOT / "charts/lockflight-stack"), "--strict", values=SMALL)
    assert "1 chart(s) linted, 0 chart(s) failed" in text


def test_each_environment_and_application_has_a_namespace_bound_to_it() -> None:
    objects = template("lockflight-stack", SMALL | {"applications": ["api", "web"]})

    assert names(objects, "Namespace") == {
        "payments", "api-integration", "web-integration", "api-production", "web-production",
    }  # fmt: skip
    labels = find(objects, "Namespace", "web-production")["metadata"]["labels"]
    assert {k: v for k, v in labels.items() if k.startswith("lockflight.dev/")} == {
        "lockflight.dev/stack": "payments",
        "lockflight.dev/environment": "production",
        "lockflight.dev/tier": "Production",
    }


def test_the_namespaces_are_those_the_operator_derives() -> None:
    values = SMALL | {
        "environments": [{"name": "uat", "tier": "UAT", "spec": {"target": {"namespace": "t-{application}"}}}]
    }
    objects = template("lockflight-stack", values)
    environment = Environment.model_validate(find(objects, "Environment", "uat"))
    assert environment.target_namespace("payments") in names(objects, "Namespace")


def test_the_models_accept_every_environment() -> None:
    objects = template("lockflight-stack", SMALL)
    found = [Environment.model_validate(o) for o in objects if o["kind"] == "Environment"]
    assert [(e.metadata.name, e.spec.tier.value) for e in found] == [
        ("integration", "Integration"),
        ("production", "Production"),
    ]


def test_the_operator_may_be_the_deployers_of_this_stack_and_nobody_else() -> None:
    objects = template("lockflight-stack", SMALL)
    for environment, more in (("integration", ()), ("production", ("lockflight:probe",))):
        name, target = f"lockflight-stack-payments.{environment}-impersonate", f"payments-{environment}"
        users = (deployer_user(target), access_user(target), *more)
        assert rights(find(objects, "ClusterRole", name)) == {("", "users", user, "impersonate") for user in users}
        (subject,) = find(objects, "ClusterRoleBinding", name)["subjects"]
        assert subject == {"kind": "ServiceAccount", "name": "lockflight", "namespace": "lockflight-system"}
    assert len(names(objects, "ClusterRoleBinding")) == 2


def test_the_user_of_access_rights_binds_the_roles_of_the_ladder_each_by_name_and_nothing_else() -> None:
    objects = template("lockflight-stack", SMALL)
    rbac = "rbac.authorization.k8s.io"
    assert rights(find(objects, "Role", "lockflight-access", "payments-production")) == {
        *((rbac, "rolebindings", "", verb) for verb in ("create", "patch", "delete")),
        *((rbac, "clusterroles", name, "bind") for name in (*LADDER_ROLES, "lockflight-access-on-call")),
    }
    (subject,) = find(objects, "RoleBinding", "lockflight-access", "payments-production")["subjects"]
    assert (subject["kind"], subject["name"]) == ("User", access_user("payments-production"))


def test_the_roles_of_the_ladder_hold_what_the_built_in_ones_hold() -> None:
    objects = template("lockflight")
    selected = {
        name: {key for each in find(objects, "ClusterRole", name)["aggregationRule"]["clusterRoleSelectors"]
               for key in each["matchLabels"]}
        for name in LADDER_ROLES
    }  # fmt: skip
    built_in = {name: {key for key in keys if key.startswith("rbac.")} for name, keys in selected.items()}
    view, edit = (f"rbac.authorization.k8s.io/aggregate-to-{name}" for name in ("view", "edit"))
    assert built_in == dict(zip(LADDER_ROLES, ({view}, {view}, {view, edit}), strict=True))


def test_the_probe_could_create_a_config_map_where_a_guard_refuses_it_and_nothing_else() -> None:
    objects = template("lockflight-stack", SMALL)
    assert rights(find(objects, "Role", "lockflight-probe", "payments-production")) == {
        ("", "configmaps", "", "create")
    }
    (subject,) = find(objects, "RoleBinding", "lockflight-probe", "payments-production")["subjects"]
    assert (subject["kind"], subject["name"]) == ("User", "lockflight:probe")
    places = {o["metadata"]["namespace"] for o in objects if o["metadata"]["name"] == "lockflight-probe"}
    assert places == {"payments-production"}


def test_in_a_stack_the_operator_reads_a_config_map_or_secret_by_name_only() -> None:
    role = find(template("lockflight-stack", SMALL), "Role", "lockflight-operator", "payments")
    assert rights(role) == {("", "configmaps", "", "get"), ("", "secrets", "", "get")}


def test_a_deployer_works_in_its_own_namespace() -> None:
    objects = template("lockflight-stack", SMALL)
    (subject,) = find(objects, "RoleBinding", "lockflight-deployer", "payments-production")["subjects"]
    assert (subject["kind"], subject["name"]) == ("User", deployer_user("payments-production"))
    granted = rights(find(objects, "Role", "lockflight-deployer", "payments-production"))
    # Helm's storage, what the sample application brings, and a Helm test.
    assert {("", "secrets", "", "create"), ("apps", "deployments", "", "patch"), ("", "pods", "", "create")} <= granted
    assert not {r for r in granted if r[1] in {"roles", "rolebindings"}}


def test_a_deployer_can_be_given_more() -> None:
    extra = {"apiGroups": ["gateway.networking.k8s.io"], "resources": ["httproutes"], "verbs": ["create"]}
    objects = template("lockflight-stack", SMALL | {"deployer": {"extraRules": [extra]}})
    role = find(objects, "Role", "lockflight-deployer", "payments-production")
    assert ("gateway.networking.k8s.io", "httproutes", "", "create") in rights(role)


def bound(objects: list[dict[str, Any]], name: str) -> tuple[str, set[str]]:
    binding = find(objects, "RoleBinding", name, "payments")
    assert binding["roleRef"]["name"] == name
    return binding["roleRef"]["kind"], {s["name"] for s in binding["subjects"]}


@pytest.mark.parametrize(
    ("people", "role", "resource", "name", "verb", "job"),
    [
        ("approvers", "lockflight-approve-lead", "approvalroles", "lead", "approve review", "approver"),
        ("signers", "lockflight-sign-off-qa", "approvalroles", "qa", "sign-off", "signer"),
        ("attesters", "lockflight-attest-unit-tests", "evidencetypes", "unit-tests", "attest", "attester"),
        ("waivers", "lockflight-waive-lead", "approvalroles", "lead", "waive", "waiver"),
        ("deputies", "lockflight-deputize-cab", "approvalroles", "cab", "deputize", "deputy"),
        ("relays", "lockflight-relay-cab", "approvalroles", "cab", "relay", "relay"),
    ],
)
def test_permissions_to_decide_are_granted_by_role_name(
    people: str, role: str, resource: str, name: str, verb: str, job: str
) -> None:
    objects = template("lockflight-stack", SMALL | {"people": {people: {name: [{"kind": "Group", "name": "them"}]}}})
    assert rights(find(objects, "Role", role)) == {("lockflight.dev", resource, name, each) for each in verb.split()}
    assert bound(objects, role) == ("Role", {"them"})
    assert bound(objects, f"lockflight-{job}") == ("ClusterRole", {"them"})


def _attesters(attesters: dict[str, Any]) -> dict[str, set[str]]:
    """Who attests which type, where the developers release and production asks for a scan."""
    people = {"releasers": [{"kind": "Group", "name": "developers"}], "attesters": attesters}
    where = [{"name": "production", "tier": "Production", "spec": {"entry": {"evidence": ["security-scan"]}}}]
    objects = template("lockflight-stack", SMALL | {"people": people, "environments": where})
    roles = [name for name in names(objects, "Role") if name.startswith("lockflight-attest-")]
    return {name.removeprefix("lockflight-attest-"): bound(objects, name)[1] for name in roles}


BUILT = ("static-analysis", "unit-tests", "integration-tests", "security-scan")


def test_the_releasers_attest_what_is_asked_for_until_somebody_is_named() -> None:
    everything = {kind: {"developers"} for kind in BUILT}
    assert _attesters({}) == everything
    ops = [{"kind": "Group", "name": "ops"}]
    assert _attesters({"tariff-load": ops}) == everything | {"tariff-load": {"ops"}}
    assert _attesters({"security-scan": ops}) == {"security-scan": {"ops"}}


@pytest.mark.parametrize(
    ("people", "job"),
    [("releasers", "release-manager"), ("governors", "governor"), ("auditors", "auditor"), ("viewers", "viewer")],
)
def test_people_are_bound_to_the_job_they_do(people: str, job: str) -> None:
    objects = template("lockflight-stack", SMALL | {"people": {people: [{"kind": "User", "name": "them"}]}})
    assert bound(objects, f"lockflight-{job}") == ("ClusterRole", {"them"})


def test_everybody_in_a_stack_reads_the_rules_for_all_stacks_and_nothing_else_there() -> None:
    people = {"approvers": {"cab": [{"kind": "Group", "name": "board"}]}, "viewers": [{"kind": "User", "name": "pat"}]}
    objects = template("lockflight-stack", SMALL | {"people": people})
    binding = find(objects, "RoleBinding", "lockflight-stack-payments", "lockflight-system")
    assert {subject["name"] for subject in binding["subjects"]} == {"board", "pat"}
    role = find(template("lockflight"), "Role", binding["roleRef"]["name"], "lockflight-system")
    shared = {"changesystems", "environments", "freezewindows", "releasecalendars", "standardchanges"}
    assert {(kind, verb) for _, kind, _, verb in rights(role)} == {
        (kind, verb) for kind in shared for verb in ("get", "list", "watch")
    }


def test_every_job_bound_is_one_that_the_operators_chart_brings() -> None:
    them = [{"kind": "User", "name": "them"}]
    lists = dict.fromkeys(("releasers", "governors", "auditors", "viewers"), them)
    named = {key: {"cab": them} for key in ("approvers", "signers", "attesters", "waivers", "deputies", "relays")}
    objects = template("lockflight-stack", SMALL | {"people": lists | named})
    bindings = [o for o in objects if o["kind"] == "RoleBinding" and o["roleRef"]["kind"] == "ClusterRole"]
    assert len(bindings) == 10
    assert {b["roleRef"]["name"] for b in bindings} <= names(template("lockflight"), "ClusterRole")


@pytest.mark.parametrize("kind", ["Role", "ClusterRole"])
def test_no_permission_is_granted_by_wildcard(kind: str) -> None:
    objects = template("lockflight-stack", SMALL) + template("lockflight")
    granted = {right for o in objects if o["kind"] == kind and "rules" in o for right in rights(o)}
    assert granted
    assert not {right for right in granted if any("*" in part for part in right)}


def test_namespaces_remain_after_the_chart_is_uninstalled() -> None:
    objects = template("lockflight-stack", SMALL)
    kept = {"helm.sh/resource-policy": "keep", **ARGO_CD, **FLUX}
    assert [o["metadata"]["annotations"] for o in objects if o["kind"] == "Namespace"] == [kept] * 3


def test_an_environment_stays_when_its_file_leaves_git() -> None:
    objects = template("lockflight-stack", SMALL)
    assert [o["metadata"]["annotations"] for o in objects if o["kind"] == "Environment"] == [ARGO_CD | FLUX] * 2


def test_the_account_that_syncs_from_git_releases_attests_and_deletes() -> None:
    objects = template("lockflight-stack", SMALL | {"gitops": {"serviceAccount": "gitops"}})
    account = {"kind": "ServiceAccount", "name": "gitops", "namespace": "payments"}
    assert find(objects, "ServiceAccount", "gitops", "payments")
    roles = {obj["roleRef"]["name"] for obj in objects if obj["kind"] == "RoleBinding" and account in obj["subjects"]}
    assert roles == {
        "lockflight-gitops",
        "lockflight-release-manager",
        "lockflight-attester",
        "lockflight-attest-static-analysis",
        "lockflight-attest-unit-tests",
        "lockflight-attest-integration-tests",
        "lockflight-shared-rules",
        "lockflight-member-payments",
    }


@pytest.mark.parametrize(
    ("change", "complaint"),
    [
        ({"stack": ""}, "stack"),
        ({"stack": "Payments"}, "stack"),
        ({"environments": [{"name": "prod", "tier": "Prod"}]}, "tier"),
        ({"environments": [{"name": "prod"}]}, "tier"),
        ({"environments": [{"name": "prod", "tier": "UAT", "spec": {"tier": "Local"}}]}, "spec"),
        (
            {"environments": [{"name": "x", "tier": "UAT", "spec": {"target": {"namespace": "payments"}}}]},
            "own namespace",
        ),
        (
            {
                "environments": [
                    {"name": n, "tier": "UAT", "spec": {"target": {"namespace": "same"}}} for n in ("a", "b")
                ]
            },
            "set another spec.target.namespace for one of them",
        ),
        ({"applications": ["a" * 40], "environments": [{"name": "e" * 40, "tier": "UAT"}]}, "more than 63"),
        ({"people": {"approvers": {"cab": [{"kind": "ServiceAccount", "name": "ci", "namespace": "x"}]}}}, "kind"),
        ({"people": {"releasers": [{"kind": "ServiceAccount", "name": "ci"}]}}, "namespace"),
        (
            {"deployer": {"rules": [{"apiGroups": ["*"], "resources": ["pods"], "verbs": ["get"]}]}},
            "apiGroups is '[*]'",
        ),
        (
            {"deployer": {"extraRules": [{"apiGroups": [""], "resources": ["*"], "verbs": ["get"]}]}},
            "resources is '[*]'",
        ),
        (
            {"deployer": {"extraRules": [{"apiGroups": [""], "resources": ["users"], "verbs": ["impersonate"]}]}},
            "verbs has 'impersonate'",
        ),
        ({"applications": [f"app-{number}" for number in range(257)]}, "maxItems"),
        ({"surprise": True}, "surprise"),
    ],
)
def test_values_that_make_no_sense_are_refused(change: dict[str, Any], complaint: str) -> None:
    with pytest.raises(ChartError, match=complaint):
        template("lockflight-stack", SMALL | change)


def test_the_stack_holds_so_many_objects_at_most() -> None:
    quota = find(template("lockflight-stack", SMALL | {"quota": {"promotions": 7}}), "ResourceQuota", "lockflight")
    assert quota["metadata"]["namespace"] == "payments"
    assert quota["spec"]["hard"]["count/promotions.lockflight.dev"] == "7"
    assert not names(template("lockflight-stack", SMALL), "ResourceQuota")
    with pytest.raises(ChartError):
        template("lockflight-stack", SMALL | {"quota": {"pods": 7}})


@pytest.mark.parametrize(("cluster", "expected"), [("", {"old"}), ("eu", {"api-test", "kept"}), ("us", {"older"})])
def test_the_deployer_has_rights_in_exceptional_and_former_namespaces(cluster: str, expected: set[str]) -> None:
    spec = {"target": {"cluster": "eu", "namespaces": {"web": "kept"}}}
    environment = {"name": "test", "tier": "Integration", "formerNamespaces": ["old", "us/older"], "spec": spec}
    values = {"cluster": cluster, "applications": ["api", "web"], "environments": [environment]}
    objects = template("lockflight-stack", SMALL | values)

    assert names(objects, "Namespace") - {"payments"} == expected
    assert {subject["name"] for obj in objects for subject in obj.get("subjects", ())} >= set(
        map(deployer_user, expected)
    )
