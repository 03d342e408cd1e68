"""The judgment of a tool's settings. tests/external/gitops_tools/test_settings.py asks the real Argo CD."""

import json
import shlex
from dataclasses import replace
from datetime import UTC, datetime, timedelta

import pytest

from lockflight.api.deployer import DeployerType, Tool
from lockflight.policy.targets.deployers import argocd, flux
from lockflight.policy.targets.deployers.objects import Site
from lockflight.policy.targets.deployers.settings import installation
from lockflight.policy.targets.deployers.settings.judgment import IMPERSONATION, Effect, judge
from lockflight.policy.targets.deployers.settings.rbac import OWN_POLICY, missing_denials
from lockflight.policy.targets.deployers.settings.windows import closure
from tests.fakes.tool_settings import argo_settings, window

SITE = Site("shop", "production", "shop-production", "shop-web", Tool(DeployerType.ARGO_CD, "argocd"))
CENTRAL = Site("shop", "production", "eu/shop-production", "", replace(SITE.tool, runs_in="hub", destination="eu"))
PROJECT, SERVER = "lockflight-deployer-shop-production", "https://kubernetes.default.svc"
ORDINARY = argo_settings(SITE)
NOW = datetime(2026, 12, 1, 9, 0, 7, tzinfo=UTC)
"""A Tuesday."""
ENFORCED, METHOD = "application.sync.impersonation.enforced", "application.resourceTrackingMethod"


def application(**spec):
    usual = {
        "destination": {"server": SERVER, "namespace": "shop-production"},
        "syncPolicy": {"automated": {"selfHeal": True}},
    }
    return argocd.Application(SITE, {"metadata": {"namespace": "argocd", "name": "shop-web"}, "spec": usual | spec})


def flaws(settings, found=None, applied=(), site=SITE):
    return judge(site, settings, [found or application()], applied).flaws


def patch_in(flaw):
    return json.loads(shlex.split(flaw.fix[flaw.fix.index("kubectl") :])[-1])


def test_an_ordinary_installation_has_no_flaw():
    assert flaws(ORDINARY) == flaws(argo_settings(CENTRAL), site=CENTRAL) == ()


@pytest.mark.parametrize("value", ["false", "True", ""])
def test_only_the_word_true_enables_impersonation(value):
    (flaw,) = flaws(argo_settings(SITE, {IMPERSONATION: value}))
    assert (flaw.effect, patch_in(flaw)) == (Effect.STOPS_EVERYTHING, {"data": {IMPERSONATION: "true"}})


@pytest.mark.parametrize(
    ("metadata", "words"),
    [
        ({"ownerReferences": [{"kind": "ArgoCD", "name": "gitops"}]}, "patch argocd gitops --type=merge"),
        ({"labels": {"app.kubernetes.io/managed-by": "Helm"}}, "configs.cm"),
    ],
)
def test_a_setting_is_changed_where_it_lasts(metadata, words):
    (flaw,) = flaws(replace(ORDINARY, config={"metadata": {"namespace": "argocd", **metadata}}))
    assert words in flaw.fix


def account(server="*", namespace="shop-production", name=f"argocd:{PROJECT}"):
    return {"server": server, "namespace": namespace, "defaultServiceAccount": name}


@pytest.mark.parametrize(
    ("accounts", "is_fine"),
    [
        ([], False),
        ([account(namespace="other")], False),
        ([account(server="https://other.example")], False),
        ([account(name=PROJECT)], False),
        ([account(namespace="*", name="argocd:admin"), account()], False),
        ([account(server=SERVER), account(namespace="*", name="argocd:admin")], True),
        ([account(namespace="{shop,cart}-*")], True),
    ],
)
@pytest.mark.parametrize("enforced", ["true", "false"])
def test_the_first_matching_account_has_to_be_that_of_the_target(accounts, is_fine, enforced):
    assert (not flaws(argo_settings(SITE, {ENFORCED: enforced}, destinationServiceAccounts=accounts))) == is_fine


@pytest.mark.parametrize(("enforced", "is_fine"), [("true", True), ("false", False)])
def test_an_account_that_may_not_match_a_named_cluster_needs_enforcement(enforced, is_fine):
    accounts = [account("https://eu.example", name=f"argocd.hub.eu:{PROJECT}")]
    settings = argo_settings(CENTRAL, {ENFORCED: enforced}, destinationServiceAccounts=accounts)
    assert (not flaws(settings, site=CENTRAL)) == is_fine


@pytest.mark.parametrize(
    ("config", "is_fine"),
    [
        ({METHOD: "label"}, False),
        ({METHOD: "annotation+label", "application.instanceLabelKey": "app.kubernetes.io/instance"}, False),
        ({METHOD: "label", "application.instanceLabelKey": "team"}, False),
        ({METHOD: "label", "application.instanceLabelKey": "argocd.argoproj.io/instance"}, True),
        ({METHOD: "annotation", "application.instanceLabelKey": "app.kubernetes.io/instance"}, True),
    ],
)
def test_tracking_must_not_overwrite_a_label(config, is_fine):
    applied = [{"apiVersion": "v1", "kind": "Service", "metadata": {"labels": {"team": "shop"}}}]
    assert (not flaws(argo_settings(SITE, config), applied=applied)) == is_fine


@pytest.mark.parametrize(
    ("config", "words"),
    [
        ({"resource.exclusions": "- {apiGroups: [''], kinds: [Endpoints]}"}, ""),
        ({"resource.exclusions": "- {apiGroups: ['*.k8s.io']}"}, "every Ingress of"),
        ({"resource.exclusions": "- {kinds: ['*'], clusters: ['https://other.example']}"}, ""),
        ({"resource.inclusions": "- {apiGroups: [''], kinds: ['*']}"}, "every Ingress of"),
        ({"resource.inclusions": "- {apiGroups: [apps], clusters: ['https://other.example']}"}, ""),
        ({"resource.exclusions": "kinds: ["}, "cannot be read"),
        ({"resource.exclusions": "- {apiGroups: 3}"}, "cannot be read"),
    ],
)
def test_objects_that_argo_cd_would_leave_out_are_named(config, words):
    applied = [{"apiVersion": "v1", "kind": "Service"}, {"apiVersion": "networking.k8s.io/v1", "kind": "Ingress"}]
    found = flaws(argo_settings(SITE, config), applied=applied)
    assert [words in each.message for each in found] == ([True] if words else [])


@pytest.mark.parametrize(
    ("found", "words"),
    [
        (application(syncPolicy={}), "does not heal"),
        (application(syncPolicy={"automated": {"prune": True}}), "does not heal"),
        (application(syncPolicy={"automated": {"selfHeal": True, "enabled": False}}), "does not heal"),
        (
            application(
                syncPolicy={"automated": {"selfHeal": True}, "syncOptions": ["RespectIgnoreDifferences=true"]},
                ignoreDifferences=[{"kind": "Deployment"}],
            ),
            "no release changes",
        ),
        (flux.Kustomization(SITE, {"spec": {"dependsOn": [{"name": "a"}]}}, {}), "holds up"),
        (flux.Kustomization(SITE, {"spec": {"ignore": [{"paths": ["/spec"]}]}}, {}), "does not correct"),
    ],
)
def test_warnings(found, words):
    (flaw,) = flaws(ORDINARY, found)
    assert (flaw.effect, words in flaw.message) == (Effect.WARNS, True)


# Sync windows.


def closed(*windows, now=NOW, minutes=20):
    """From when to when, as day and time; None if it is open."""
    judged = judge(SITE, argo_settings(SITE, syncWindows=list(windows)), [application()])
    found = closure(judged.windows, now, timedelta(minutes=minutes))
    return found and tuple(f"{each:%d %H:%M}" if each else "" for each in (found.begins, found.opens))


@pytest.mark.parametrize(
    ("windows", "expected"),
    [
        ([window("deny", "0 8 * * *", "2h")], ("", "01 10:00")),
        ([window("deny", "0 8 * * *", "2h", manualSync=True)], None),
        ([window("deny", "0 8 * * *", "1h")], None),
        ([window("deny", "15 9 * * *", "1h")], ("01 09:15", "01 10:15")),
        ([window("deny", "30 9 * * *", "1h")], None),
        ([window("deny", "* * * * *", "1m")], ("", "")),
        ([window("deny", "* 8-9 * * MON-FRI", "1.5h")], ("", "01 11:29")),
        ([window("deny", "0 8 * * *", "2h"), window("deny", "10 10 * * *", "50m")], ("", "01 11:00")),
        ([window("deny", "0 0 20 11 *", "336h")], ("", "04 00:00")),
        # Argo CD takes one that never begins for active.
        ([window("deny", "0 0 30 2 *", "1h")], ("", "")),
        ([window("allow", "0 0 31 2 *", "1h")], None),
        # One of both days is enough, unless the other is a star.
        ([window("deny", "0 8 15 * 2", "2h")], ("", "01 10:00")),
        ([window("deny", "0 8 * * 3", "2h")], None),
        ([window("deny", "0 10 * * *", "1h", timeZone="Europe/Berlin")], ("", "01 10:00")),
        ([window("deny", "CRON_TZ=Europe/Berlin 0 10 * * *", "1h")], ("", "01 10:00")),
        ([window("deny", "0 10 * * *", "1h", timeZone="Nowhere")], None),
        ([window("allow", "0 22 * * sat", "4h")], ("", "05 22:00")),
        ([window("allow", "0 22 * * *", "4h", manualSync=True)], None),
        ([window("allow", "0 22 * * *", "4h", manualSync=True), window("allow", "0 21 * * *", "1h")], ("", "01 21:00")),
        ([window("allow", "0 8 * * *", "70m")], ("01 09:10", "02 08:00")),
        ([window("allow", "0 */4 * * *", "10m")], ("", "")),
        ([window("allow", "* * * * *", "1h")], None),
        ([window("allow", "0 8 * * *", "8h"), window("deny", "0 9 * * *", "1h")], ("", "01 10:00")),
        # An active deny window decides alone.
        ([window("allow", "0 22 * * *", "1h"), window("deny", "0 8 * * *", "3h", manualSync=True)], None),
    ],
)
def test_when_windows_block_a_sync(windows, expected):
    assert closed(*windows) == expected


def test_a_window_follows_the_clocks_when_they_are_changed():
    weekend = window("deny", "0 18 * * fri", "60h", timeZone="Europe/Berlin")
    assert closed(weekend, now=datetime(2027, 3, 27, 12, 0, 7, tzinfo=UTC)) == ("", "29 04:00")
    assert closed(weekend, now=datetime(2026, 10, 24, 12, 0, 7, tzinfo=UTC)) == ("", "26 05:00")


@pytest.mark.parametrize(
    ("selectors", "applies"),
    [
        ({}, False),
        ({"applications": ["cart-*"], "namespaces": ["*-production"]}, True),
        ({"applications": ["cart-*"], "namespaces": ["*-production"], "andOperator": True}, False),
        ({"applications": ["shop-*"], "clusters": ["https://*"], "andOperator": True}, True),
        ({"clusters": ["in-cluster"]}, False),
        ({"andOperator": True}, False),
    ],
)
def test_which_windows_apply(selectors, applies):
    assert bool(closed(window("deny", "0 8 * * *", "2h") | {"applications": [], **selectors})) == applies


@pytest.mark.parametrize(
    ("schedule", "duration"),
    [("@daily", "1h"), ("0 8 * * 7", "1h"), ("0 9-8 * * *", "1h"), ("*/0 * * * *", "1h"), ("0 8 * * *", "1d")],
)
def test_an_invalid_window_stops_everything(schedule, duration):
    (flaw,) = flaws(argo_settings(SITE, syncWindows=[window("deny", schedule, duration, manualSync=True)]))
    assert (flaw.effect, "spec.syncWindows[0]" in flaw.message) == (Effect.STOPS_EVERYTHING, True)


def test_windows_are_inherited_from_the_global_projects_that_select_the_project():
    selected = {"matchExpressions": [{"key": "team", "operator": "In", "values": ["shop"]}]}
    entries = [
        {"projectName": "all"},
        {"projectName": "some", "labelSelector": selected},
        {"projectName": "others", "labelSelector": {"matchLabels": {"team": "cart"}}},
        {"projectName": PROJECT},
    ]
    project = {"metadata": {"name": PROJECT, "labels": {"team": "shop"}}}
    config = {"data": {"globalProjects": json.dumps(entries)}}
    assert installation.global_project_names(config, project) == ["all", "some"]
    assert installation.global_project_names({"data": {"globalProjects": "["}}, project) == []

    spec = {"syncWindows": [window("deny", "0 8 * * *", "2h")]}
    inherited = {"metadata": {"namespace": "argocd", "name": "all"}, "spec": spec}
    (flaw,) = flaws(replace(ORDINARY, global_projects=(inherited,)))
    patch, reload = flaw.fix.split(" && ")
    assert "patch appproject all " in patch
    assert reload.startswith(f"kubectl -n argocd annotate appproject {PROJECT} --overwrite ")
    assert flaws(replace(ORDINARY, global_projects=({}, inherited))) == ()


# The API server.

ADMIN_DENIED = "\n".join(missing_denials({}, {}, ORDINARY.project)["role:admin"])


@pytest.mark.parametrize(
    ("policy", "subjects"),
    [
        ("g, ops, role:admin", []),
        ('p, role:dev, applications, "{get,sync}", */*, allow', []),
        ("p, role:dev, applications, update, */*, allow", []),
        ("p, role:dev, applications, *, cart/*, allow", []),
        ("p, role:dev, applicationsets, *, */*, allow", []),
        ("# p, role:dev, *, *, *, allow", []),
        ("p, role:dev, *, *, *, allow", ["role:dev"]),
        ("p,\tjo,applications,action/apps/Deployment/restart,*-production/shop-web,allow", ["jo"]),
        ('p, "cn=dev,ou=groups", applications, delete/*/Pod/*/*, */*, allow', ["cn=dev,ou=groups"]),
        ("p, role:dev, projects, update, *, allow", ["role:dev"]),
        ("p, jo, applications, *, */*, allow\ng, jo, role:admin\ng, role:admin, jo", []),
        ("p, jo, applications, delete/*, */*, allow\np, jo, applications, delete/*/*/*/*, */*, deny", []),
        ("p, jo, applications, delete/*, */*, allow\np, jo, applications, delete/*/Pod/*, */*, deny", ["jo"]),
        ("p, jo, applications, delete/*, */*, allow\np, jo, applications, delete/*, */shop-web, deny", ["jo"]),
        # Neither a star nor the default role stands for everybody.
        ("p, jo, applications, delete/*, */*, allow\np, *, applications, delete/*, */*, deny", ["jo"]),
        ("p, jo, applications, delete/*, */*, allow\np, role:readonly, applications, delete/*, */*, deny", ["jo"]),
    ],
)
def test_who_is_not_denied(policy, subjects):
    rbac = {"policy.csv": ADMIN_DENIED, "policy.team.csv": policy, "policy.default": "role:readonly"}
    assert list(missing_denials(rbac, {}, ORDINARY.project)) == subjects


@pytest.mark.parametrize(
    ("action", "obj", "is_open"),
    [
        ("^(get|sync)$", ".*", False),
        # It is also part of update/apps/Deployment/shop/gadget.
        ("get", ".*", True),
        ("^update/.*", "^cart/.*", False),
        ("^(a+)+$", ".*", True),
    ],
)
def test_regular_expressions(action, obj, is_open):
    rbac = {"policy.matchMode": "regex", "policy.csv": f"p, jo, applications, {action}, {obj}, allow"}
    assert ("jo" in missing_denials(rbac, {}, ORDINARY.project)) == is_open


@pytest.mark.parametrize(("mode", "star"), [("glob", "*"), ("regex", ".*")])
@pytest.mark.parametrize("no_inheritance", ["true", "false"])
def test_the_printed_rules_open_the_gate(mode, star, no_inheritance):
    roles = [{"name": "dev", "policies": [f"p, proj:{PROJECT}:dev, applications, {star}, {PROJECT}/{star}, allow"]}]
    config = {"server.rbac.disableApplicationFineGrainedRBACInheritance": no_inheritance}
    rbac = {
        "policy.matchMode": mode,
        "policy.csv": f'p, "cn=it\'s,ou=groups", applications, update, {star}, allow',
        OWN_POLICY: "# kept",
    }
    settings = replace(argo_settings(SITE, config, roles=roles), rbac={"data": rbac})
    assert flaws(settings) == ()

    settings = replace(settings, impersonating_server="argocd-server")
    (flaw,) = flaws(settings)
    assert flaw.effect is Effect.STOPS_DEPLOYMENTS
    assert "role:admin" in flaw.message
    assert f"proj:{PROJECT}:dev" in flaw.message
    assert ("cn=it's" in flaw.message) == (mode == "regex" or no_inheritance == "false")
    assert patch_in(flaw)["data"][OWN_POLICY].startswith("# kept\n")
    assert flaws(replace(settings, rbac={"data": rbac | patch_in(flaw)["data"]})) == ()


def test_a_rule_that_is_too_long_for_a_status_is_left_to_doctor():
    policy = "\n".join(f"p, team-{number}, *, *, *, allow" for number in range(50))
    (flaw,) = flaws(replace(ORDINARY, rbac={"data": {"policy.csv": policy}}, impersonating_server="argocd-server"))
    assert str(flaw).endswith("lockflight doctor prints the fix")
    assert "team-49" in flaw.fix


def deployment(account, image="argocd:v3.4.3", **container):
    pod = {"serviceAccountName": account, "containers": [{"name": "main", "image": image, **container}]}
    return {"spec": {"template": {"spec": pod}}}


def test_the_server_is_found_by_its_program():
    deployments = [
        deployment("chart", args=["/usr/local/bin/argocd-server", "--port=8080"]),
        deployment("openshift-gitops-argocd-server", command=["argocd-server"]),
        deployment("repositories", args=["/usr/local/bin/argocd-repo-server"]),
    ]
    assert installation.server_accounts(deployments) == ["chart", "openshift-gitops-argocd-server"]


@pytest.mark.parametrize(
    ("image", "fields", "impersonates"),
    [
        ("registry.example:5000/argocd:v3.4.3", ["roles"], False),
        ("argocd@sha256:0", ["roles"], False),
        ("argocd:v3.10.0", ["roles"], True),
        ("argocd@sha256:0", ["sourceIntegrity"], True),
        ("argocd@sha256:0", None, True),
    ],
)
def test_the_server_of_a_central_argo_cd_impersonates_from_3_5_on(image, fields, impersonates):
    schema = {"properties": {"spec": {"properties": dict.fromkeys(fields)}}} if fields else None
    schemas = {"components": {"schemas": {"io.argoproj.v1alpha1.AppProject": schema}}}
    assert bool(installation.central_server([deployment("a", image, args=["argocd-server"])], schemas)) == impersonates
