"""``lockflight doctor`` on clusters that are described path by path."""

import base64
import copy
import json
from datetime import timedelta

import pytest
import yaml
from click.testing import CliRunner

from lockflight.api.deployer import DeployerType, Tool
from lockflight.cli.app import App
from lockflight.cli.client import Identity
from lockflight.cli.main import cli
from lockflight.operations.common.errors import CliError, ForbiddenError, NotFoundError
from lockflight.policy.audit.backup.format import backup_name
from lockflight.policy.audit.backup.orders import BACKUP_ANSWER, Answer, OrderState
from lockflight.policy.targets.deployers.objects import Site
from lockflight.policy.targets.deployers.settings.installation import config_path, project_path
from tests.company_network import OldAuthority, Server
from tests.fakes.tool_settings import argo_settings, window
from tests.unit.cli.fakes import DIGEST, NOW, FakeApi, environment, obj, release

RBAC = "/apis/rbac.authorization.k8s.io/v1"
OPERATOR = "/apis/apps/v1/namespaces/lockflight-system/deployments/lockflight"
ECR = "111122223333.dkr.ecr.eu-central-1.amazonaws.com"


class Cluster(FakeApi):
    def __init__(self):
        super().__init__()
        self.paths = {"/version": {"gitVersion": "v1.37.2"}, "/apis": {"groups": []}}
        self.user, self.denied, self.forbidden = "sam@bank.example", set(), set()
        self.admit = lambda obj: obj["metadata"].update(annotations={"lockflight.dev/creator": self.user})
        self.tried = []

    def has(self, path, kind, *items):
        self.paths[path] = {"kind": f"{kind}List", "items": list(items)}

    def runs(self, namespace, name, **variables):
        self.has("/apis/apps/v1/deployments", "Deployment", workload(namespace, name, **variables))

    def installs(self, **variables):
        backups = {"LOCKFLIGHT_ARCHIVE": "/archive", "LOCKFLIGHT_BACKUP_SECONDS": "3600"}
        self.paths[OPERATOR] = workload("lockflight-system", "lockflight", **backups | variables)
        self.pod["volumes"] = [{"name": "secrets-digest", "secret": {"secretName": "lockflight-secrets-digest"}}]

    @property
    def pod(self):
        return self.paths[OPERATOR]["spec"]["template"]["spec"]

    def answers(self, state, age, message=""):
        answer = Answer("", state, message, backup_name(NOW - age, snapshot=False) if age else "")
        self.paths["/api/v1/namespaces/lockflight-system"] = {"metadata": {"annotations": {BACKUP_ANSWER: str(answer)}}}

    def binds(self, rule, **subject):
        binding = {"metadata": {"name": "b"}, "roleRef": {"kind": "ClusterRole", "name": "r"}, "subjects": [subject]}
        self.has(f"{RBAC}/clusterroles", "ClusterRole", {"metadata": {"name": "r"}, "rules": [rule]})
        self.has(f"{RBAC}/clusterrolebindings", "ClusterRoleBinding", binding)

    def maps_roles(self, text):
        self.paths["/api/v1/namespaces/kube-system/configmaps/aws-auth"] = {"data": {"mapRoles": text}}

    def read(self, path):
        path = path.partition("?")[0]
        if path in self.forbidden:
            raise ForbiddenError(path)
        if path not in self.paths:
            raise NotFoundError(path)
        return self.paths[path]

    def dry_run(self, path, body):
        self.tried.append(path)
        admitted = copy.deepcopy(body)
        admitted["metadata"].setdefault("name", "generated")
        self.admit(admitted)
        return admitted

    def review(self, kind, spec):
        return {"status": {"allowed": spec["resourceAttributes"]["resource"] not in self.denied}}

    def whoami(self):
        return Identity(self.user, ())


def workload(namespace, name, **variables):
    container = {"name": "app", "image": "app:1", "env": [{"name": k, "value": v} for k, v in variables.items()]}
    pod = {"serviceAccountName": name, "containers": [container]}
    return {"metadata": {"name": name, "namespace": namespace}, "spec": {"template": {"metadata": {}, "spec": pod}}}


def may(verb, resource, group=""):
    return {"apiGroups": [group], "resources": [resource], "verbs": [verb]}


@pytest.fixture
def cluster():
    return Cluster()


@pytest.fixture
def doctor(cluster, tmp_path):
    def run(*options, values=None):
        if values is not None:
            (tmp_path / "values.yaml").write_text(yaml.safe_dump(values))
            options += ("--values", str(tmp_path / "values.yaml"))
        app = App(server=cluster, now=lambda: NOW, sleep=lambda _: None)
        return CliRunner().invoke(cli, ["doctor", *options], obj=app, catch_exceptions=False)

    return run


@pytest.fixture
def findings(doctor):
    """The findings other than OK as text, and the fixing values."""

    def run(*options, values=None):
        result = doctor("-o", "json", *options, values=values)
        data = json.loads(result.stdout)
        assert result.exit_code == bool(data["problems"])
        found = [each for each in data["findings"] if each["level"] != "OK"]
        return "\n".join("{level} {check}: {message}; {fix}".format(**each) for each in found), data["values"]

    return run


@pytest.fixture
def unreached(monkeypatch):
    """Registries answer without being asked."""
    from lockflight.cli.doctor import registries

    def answers(_, url):
        host = url.split("/")[2]
        return registries.RegistryProbe(host, int(host.partition(":")[2] or 443), registries.Reach.ANSWERS)

    monkeypatch.setattr(registries, "_probe", answers)


def test_an_ordinary_cluster_has_no_findings(cluster, doctor):
    result = doctor()
    assert (result.exit_code, result.stdout.splitlines()[-1]) == (0, "0 problem(s), 0 warning(s)")
    assert cluster.tried == ["/api/v1/namespaces/default/pods"]
    assert cluster.writes == []


@pytest.mark.parametrize(
    ("version", "expected"),
    [("v1.30.3", "Problem version"), ("v1.31.4", ""), ("v1.34.1-rc.0", ""), ("unknown", "Warning version")],
)
def test_versions(cluster, findings, version, expected):
    cluster.paths["/version"] = {"gitVersion": version}
    assert findings()[0].partition(":")[0] == expected


def test_a_webhook_that_does_not_answer(cluster, findings):
    cluster.paths["/version"] = {"gitVersion": "v1.34.3"}
    cluster.installs()
    assert findings()[0] == ""
    cluster.admit = lambda _: None
    assert "installs the webhook" in findings()[0]
    path = "/apis/admissionregistration.k8s.io/v1/mutatingwebhookconfigurations"
    cluster.has(path, "MutatingWebhookConfiguration", {"metadata": {"name": "lockflight-stamps"}})
    assert "describe deployment lockflight-webhook" in findings()[0]


def test_autopilot_takes_only_a_narrow_webhook(cluster, findings):
    cluster.paths["/version"] = {"gitVersion": "v1.34.3"}
    cluster.has("/api/v1/nodes", "Node", {"metadata": {"name": "gk3-production-pool-1-0a1b2c3d-x7k2"}})
    _, values = findings()
    assert values == {"admission": {"webhook": {"markBreakGlass": False}}}
    assert findings(values=values) == ("", {})


def test_advised_lists_keep_what_is_installed(cluster, findings):
    cluster.paths["/version"] = {"gitVersion": "v1.36.1-eks-2d5f260"}
    cluster.installs(LOCKFLIGHT_GUARD='{"platforms": ["KEDA"]}')
    cluster.runs("tools", "reloader-reloader")
    _, values = findings()
    assert values == {"guard": {"platforms": ["KEDA", "EKS", "Reloader"], "namespaces": {"Reloader": "tools"}}}
    assert findings(values=values) == ("", {})


def test_calico_may_run_in_kube_system(cluster, findings):
    cluster.runs("kube-system", "calico-node")
    assert findings()[1] == {"guard": {"platforms": ["Calico"]}}


@pytest.mark.parametrize(("verb", "is_listed"), [("update", True), ("list", False)])
def test_controllers_without_a_profile(cluster, findings, verb, is_listed):
    cluster.binds(may(verb, "secrets"), kind="ServiceAccount", namespace="tools", name="copier")
    assert ("Warning controllers: tools/copier" in findings()[0]) is is_listed


def test_additions_to_pods_get_a_profile(cluster, findings):
    cluster.runs("shop", "web")
    cluster.admit = lambda pod: pod["spec"]["containers"][0]["env"].append({"name": "TRACE_HOST", "value": "x"})
    text, values = findings("--pods-in", "shop")
    assert "Problem pods: admission adds TRACE_HOST to Deployment web in shop" in text
    assert findings("--pods-in", "shop", values=values) == ("", {})


@pytest.mark.parametrize(
    ("change", "expected"),
    [
        (lambda containers: containers[0].update(image="mirror/app:1"), "that no setting accepts"),
        (lambda containers: containers.append({"name": "mesh", "image": "mesh:1"}), "add mesh:1 to spec.entry.images"),
    ],
)
def test_images_never_get_a_profile(cluster, findings, change, expected):
    cluster.admit = lambda pod: change(pod["spec"]["containers"])
    text, values = findings()
    assert expected in text
    assert values == {}


def test_a_refused_pod_does_not_end_the_checks(cluster, findings):
    def refuse(_):
        msg = "exceeded quota"
        raise CliError(msg)

    cluster.admit = refuse
    assert "Warning pods: a pod in default could not be tried: exceeded quota" in findings()[0]


def test_names_that_are_not_persons(cluster, findings):
    cluster.user = "kube:admin"
    session = "arn:aws:sts::111122223333:assumed-role/Admin/lee"
    cluster.binds(may("approve", "approvalroles", "lockflight.dev"), kind="User", name=session)
    text, _ = findings()
    assert "Warning names: kube:admin cannot be attributed" in text
    assert f"Problem names: {session} has an approval role" in text


@pytest.mark.parametrize(
    ("role", "username", "expected"),
    [
        ("Nodes", "system:node:{{EC2PrivateDNSName}}", ""),
        ("Admin", "", ""),
        ("AWSReservedSSO_Board_0123", "sso:{{SessionNameRaw}}", ""),
        ("Admin", "admin:{{SessionName}}", "can approve under any name"),
        ("Admin", "ops", "would count as a person: ops"),
    ],
)
def test_names_from_aws_auth(cluster, findings, role, username, expected):
    cluster.maps_roles(f"- rolearn: arn:aws:iam::111122223333:role/{role}\r\n  username: '{username}'\r\n")
    text, values = findings()
    assert expected in text
    assert bool(text) == bool(expected)
    assert not values or findings(values=values) == ("", {})


@pytest.mark.parametrize("text", ["- [", "just text", "- 7\n- {username: 7}", "---\n- username: ops"])
def test_an_odd_aws_auth_does_not_end_the_checks(cluster, doctor, text):
    cluster.maps_roles(text)
    assert "problem(s)" in doctor().stdout


def test_rights(cluster, findings):
    cluster.denied = {"clusterroles"}
    cluster.binds(may("*", "*", "*"), kind="Group", name="sre")
    text, _ = findings()
    assert "Problem rights: you may not escalate clusterroles" in text
    assert "Warning rights: Group sre (Admin through ClusterRoleBinding b)" in text


def test_what_cannot_be_read_is_never_reported_as_fine(cluster, findings):
    cluster.forbidden = {"/api/v1/nodes"}
    assert "Problem rights: these could not be read, so the checks are incomplete: nodes" in findings()[0]


@pytest.mark.usefixtures("unreached")
def test_logins_and_ports_of_registries(findings):
    options = ("--registry", f"oci://{ECR}/charts", "--registry", "harbor.example:8443")
    _, values = findings(*options)
    assert values == {
        "networkPolicy": {"egressPorts": [443, 6443, 8443]},
        "registryCredentials": {"workloadIdentity": [{"host": ECR, "cloud": "AWS"}]},
    }
    assert findings(*options, values=values) == ("", {})


@pytest.mark.usefixtures("unreached")
def test_a_stored_login_that_works_is_not_replaced(findings):
    """Workload identity takes precedence, so it would stop every release until the cloud is set up."""
    text, values = findings("--registry", "bank.azurecr.io", values={"registryCredentials": {"secretName": "logins"}})
    assert text.startswith("Warning registries: the operator has only stored passwords")
    assert ("Problem" in text, values) == (False, {})


@pytest.mark.usefixtures("unreached")
@pytest.mark.parametrize("was_pulled", [True, False])
def test_a_public_registry_in_a_cloud_needs_no_login(cluster, findings, was_pulled):
    cluster.paths["/apis"] = {"groups": [{"name": "lockflight.dev"}]}
    pulled = [{"name": "app", "chartDigest": DIGEST, "archiveDigest": DIGEST}] if was_pulled else []
    chart = {"oci": "oci://us-docker.pkg.dev/vendor/charts/app", "version": "1.0.0"}
    cluster.put(release("1.0.0", {"components": pulled}, chart=chart))
    assert (findings() == ("", {})) is was_pulled


def test_a_bundle_that_is_not_utf_8_is_found(cluster, findings, tmp_path):
    """kubectl create configmap puts such a file into binaryData."""
    content = base64.b64encode(OldAuthority(tmp_path).pem.decode().encode("utf-16")).decode()
    cluster.paths["/api/v1/namespaces/lockflight-system/configmaps/ca"] = {"binaryData": {"ca-bundle.crt": content}}
    assert findings(values={"caBundle": {"configMapName": "ca"}}) == ("", {})


def test_a_hub_without_backups_is_told_so(cluster, findings, doctor):
    assert "these values will make none" in doctor().stdout
    cluster.installs(LOCKFLIGHT_ARCHIVE="")
    assert findings()[0].startswith("Warning backups: nothing is backed up: ")
    cluster.installs()
    assert findings(values={"secretsDigest": {"secretName": ""}}) == ("", {})
    cluster.pod["volumes"] = []
    assert "Warning backups: nothing is backed up, because the operator has no key" in findings()[0]


def test_the_last_backup_is_judged(cluster, findings, doctor):
    cluster.installs()
    cluster.paths["/apis"] = {"groups": [{"name": "lockflight.dev"}]}
    cluster.put(environment("integration", "Integration"))
    assert "Warning backups: nothing is backed up yet" in findings()[0]
    cluster.answers(OrderState.DONE, timedelta(hours=2))
    assert "a restore needs your copy of Secret lockflight-secrets-digest" in doctor().stdout
    cluster.answers(OrderState.DONE, timedelta(hours=3))
    assert "is overdue" in findings()[0]
    cluster.answers(OrderState.FAILED, None, "the volume is full")
    assert "nothing is backed up, because the last attempt failed; the volume is full" in findings()[0]


@pytest.mark.usefixtures("unreached")
def test_a_port_that_the_chart_opens_is_not_asked_for(findings):
    values = {"settings": {"imageMirrors": {"docker.io": "harbor.example:8443/hub"}}}
    assert findings("--registry", "harbor.example:8443", values=values) == ("", {})


def test_a_proxy_from_a_secret_counts(cluster, findings):
    cluster.runs("kube-system", "dns", HTTPS_PROXY="http://proxy.example:3128")
    cluster.installs()
    variable = {"name": "HTTPS_PROXY", "valueFrom": {"secretKeyRef": {"name": "proxy", "key": "url"}}}
    cluster.paths[OPERATOR]["spec"]["template"]["spec"]["containers"][0]["env"].append(variable)
    assert findings() == ("", {})


def test_an_own_profile_can_be_moved(findings):
    guard = {"profiles": [{"name": "Backup", "namespace": "backup"}], "namespaces": {"Backup": "tools"}}
    assert findings(values={"guard": guard}) == ("", {})


def test_a_registry_with_a_private_ca(findings, tmp_path):
    authority = OldAuthority(tmp_path)
    with Server(authority.server()).running() as server:
        server.response = (401, b"{}", "application/json")
        options = ("--registry", f"127.0.0.1:{server.port}")
        assert "Problem ca: neither a public CA nor caBundle" in findings(*options)[0]
        assert findings(*options, values={"caBundle": {"pem": authority.pem.decode()}}) == ("", {})
    assert "Warning registries: from this machine" in findings(*options)[0]


@pytest.mark.parametrize(
    ("bundle", "expected"), [({"pem": "text"}, "contains no certificate"), ({"configMapName": "ca"}, "does not exist")]
)
def test_a_bundle_that_cannot_be_used(findings, bundle, expected):
    assert expected in findings(values={"caBundle": bundle})[0]


def test_the_password_of_a_proxy_is_not_printed(cluster, doctor, findings):
    cluster.runs("kube-system", "dns", https_proxy="http://ops:s3cr/et@proxy.example:3128/", no_proxy="a.example, b")
    assert findings()[1] == {"proxy": {"url": "http://proxy.example:3128", "noProxy": ["a.example", "b"]}}
    assert "s3cr" not in doctor().output + doctor("--registry", "https://ops:s3cr@harbor.example").output


@pytest.mark.parametrize(
    "values", [{"guard": {"platforms": ["Eks"]}}, {"guard": []}, {"proxy": {"url": 1}}, {"identities": {"x": 1}}]
)
def test_invalid_values_are_named(doctor, values):
    result = doctor(values=values)
    assert result.exit_code == 1
    assert "the chart's values are invalid" in result.stderr


def test_saved_values_replace_no_file(cluster, doctor, tmp_path):
    cluster.runs("keda", "keda-operator")
    file = tmp_path / "platform.yaml"
    doctor("--save-values", str(file))
    cluster.runs("velero", "velero")
    assert doctor("--save-values", str(file)).exit_code == 2
    assert yaml.safe_load(file.read_text()) == {"guard": {"platforms": ["KEDA"]}}


def with_target(cluster):
    cluster.paths["/apis"] = {"groups": [{"name": "lockflight.dev"}]}
    labels = {"lockflight.dev/stack": "payments", "lockflight.dev/environment": "production"}
    cluster.has("/api/v1/namespaces", "Namespace", {"metadata": {"name": "payments-production", "labels": labels}})


def test_a_deployer_that_only_the_baseline_names_comes_with_the_values_for_the_chart(cluster, findings, monkeypatch):
    monkeypatch.setattr("lockflight.cli.doctor.survey.probe_registries", lambda *_: [])
    baseline = environment("rules", "Production", deployer={"type": "Flux", "repository": "oci://r.example/a"})
    baseline["metadata"]["namespace"] = "lockflight-system"
    cluster.put(baseline)
    cluster.put(environment("production", "Production"))
    with_target(cluster)
    for name in ("kustomizations.kustomize", "ocirepositories.source"):
        definition = f"/apis/apiextensions.k8s.io/v1/customresourcedefinitions/{name}.toolkit.fluxcd.io"
        cluster.paths[definition] = {"spec": {"versions": [{"name": "v1", "served": True}]}}
    cluster.denied.add("kustomizations")
    assert 'deployer: {type: Flux, namespace: flux-system, repository: "oci://r.example/a"}' in findings()[0]


@pytest.mark.parametrize(("pending", "is_reported"), [("True", False), ("False", True)])
def test_the_rights_to_pin_are_reported_once_a_switch_is_done(cluster, findings, pending, is_reported):
    condition = {"type": "ConfigurationPending", "status": pending, "reason": "Any", "message": ""}
    status = {"conditions": [condition | {"lastTransitionTime": "2026-01-01T00:00:00Z"}]}
    cluster.put(environment("production", "Production") | {"status": status})
    with_target(cluster)
    role = {"metadata": {"name": "lockflight-pin-payments-production", "namespace": "argocd"}, "rules": []}
    cluster.has(f"{RBAC}/roles", "Role", role)
    command = "kubectl -n argocd delete role,rolebinding,clusterrole,clusterrolebinding lockflight-pin-payments-prod"
    assert (command in findings()[0]) == is_reported


def test_what_keeps_argo_cd_from_deploying_is_found(cluster, findings, monkeypatch):
    probed = []
    monkeypatch.setattr("lockflight.cli.doctor.survey.probe_registries", lambda urls, _: probed.extend(urls) or [])
    deployer = {"type": "ArgoCD", "repository": "oci://artifacts.example/deployments"}
    cluster.put(environment("production", "Production", deployer=deployer))
    cluster.put(release("2.4.0"))
    with_target(cluster)
    assert "Argo CD is not installed" in findings()[0]

    schema = {}
    version = {"name": "v1alpha1", "served": True, "schema": {"openAPIV3Schema": schema}}
    definition = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions/applications.argoproj.io"
    cluster.paths[definition] = {"spec": {"versions": [version]}}
    assert "Argo CD is too old" in findings()[0]

    for name in ("spec", "syncPolicy", "automated", "enabled"):
        schema = schema.setdefault("properties", {}).setdefault(name, {})
    cluster.denied.add("applications")
    text = findings()[0]
    for words in ("impersonation is off", "may not patch applications", "AppProject argocd/", "no Application in"):
        assert words in text
    assert "https://artifacts.example/v2/" in probed

    pinned = {"metadata": {"name": "a", "annotations": {"lockflight.dev/pin": "1"}}, "spec": {"project": "default"}}
    cluster.has("/apis/argoproj.io/v1alpha1/namespaces/argocd/applications", "Application", pinned)
    assert "has not consented" in findings()[0]
    assert "deploys with another account" in findings()[0]


def test_a_central_argo_cd_is_checked_where_it_runs(cluster, findings, monkeypatch):
    monkeypatch.setattr("lockflight.cli.doctor.survey.probe_registries", lambda *_: [])
    deployer = {"type": "ArgoCD", "repository": "oci://artifacts.example/deployments", "runsIn": "tools"}
    cluster.put(environment("production", "Production", deployer=deployer))
    cluster.put(release("2.4.0"))
    with_target(cluster)
    assert "Argo CD" not in findings()[0]

    schema = {}
    version = {"name": "v1alpha1", "served": True, "schema": {"openAPIV3Schema": schema}}
    definition = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions/applications.argoproj.io"
    cluster.paths[definition] = {"spec": {"versions": [version]}}
    for name in ("spec", "syncPolicy", "automated", "enabled"):
        schema = schema.setdefault("properties", {}).setdefault(name, {})
    cluster.put(
        environment("production", "Production", deployer=deployer | {"runsIn": "hub"}, target={"cluster": "eu"})
    )
    cluster.denied.add("applications")
    text = findings()[0]
    assert "lockflight:pin:payments-production.eu may not patch applications" in text
    assert "the label lockflight.dev/target-cluster=eu" in text


@pytest.mark.parametrize(
    ("entry", "says"),
    [
        ({"url": "https://aps-workspaces.eu-west-1.amazonaws.com/workspaces/ws-1"}, "set login: AWS"),
        ({"url": "https://a.westeurope.prometheus.monitor.azure.com", "login": "Azure"}, "no identity in Azure"),
        ({"url": "https://thanos-querier.openshift-monitoring.svc:9092", "login": "OpenShift"}, "byNamespace: true"),
        ({"url": "http://a.example", "login": "AWS"}, "metricsServers.0 is invalid"),
        ({"url": "http://a.example"}, "asks one server about eu, us together"),
    ],
)
def test_metrics_servers_need_their_login_and_queries_their_cluster(cluster, findings, entry, says):
    cluster.installs(LOCKFLIGHT_METRICS_SERVERS=json.dumps([{"name": "main", **entry}]))
    cluster.paths["/apis"] = {"groups": [{"name": "lockflight.dev"}]}
    watch = {"duration": "1h", "metrics": [{"name": "up", "server": "main", "query": "up", "threshold": {"min": 1}}]}
    cluster.put(environment("integration", "Integration", target={"clusters": ["eu", "us"]}, watch=watch))
    assert says in findings()[0]


def test_a_trust_root_that_the_operator_lacks_is_named(cluster, findings):
    cluster.installs(LOCKFLIGHT_TRUST_ROOTS=json.dumps({"public": "{}"}))
    cluster.paths["/apis"] = {"groups": [{"name": "lockflight.dev"}]}
    identities = [{"root": root, "issuer": "https://ci.example", "subject": "a"} for root in ("public", "github")]
    cluster.put(environment("integration", "Integration", entry={"trust": {"sigstore": {"identities": identities}}}))
    said = " ".join(findings()[0].split())
    assert "--set-file trustRoots.github=" in said
    assert "trustRoots.public" not in said


def test_a_range_that_holds_up_releases_for_long_is_named(cluster, findings):
    cluster.installs(LOCKFLIGHT_METRICS_SERVERS=json.dumps([{"name": "main", "url": "https://main.example"}]))
    cluster.paths["/apis"] = {"groups": [{"name": "lockflight.dev"}]}
    check = {"name": "budget", "server": "main", "query": "increase(errors[30d])", "threshold": {"max": 1}}
    cluster.put(environment("integration", "Integration", watch={"duration": "1h", "metrics": [check]}))
    assert "watch.metrics[budget] of payments/integration waits" in findings()[0]


@pytest.mark.parametrize("may_read_rules", [True, False])
def test_the_settings_of_argo_cd_are_judged_only_if_all_were_read(cluster, findings, monkeypatch, may_read_rules):
    monkeypatch.setattr("lockflight.cli.doctor.survey.probe_registries", lambda *_: [])
    cluster.put(environment("production", "Production", deployer={"type": "ArgoCD", "repository": "oci://r.example/a"}))
    with_target(cluster)
    schema = {"properties": {"enabled": {}}}
    for name in ("automated", "syncPolicy", "spec"):
        schema = {"properties": {name: schema}}
    version = {"name": "v1alpha1", "served": True, "schema": {"openAPIV3Schema": schema}}
    definition = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions/applications.argoproj.io"
    cluster.paths[definition] = {"spec": {"versions": [version]}}
    site = Site("payments", "production", "payments-production", "", Tool(DeployerType.ARGO_CD, "argocd"))
    settings = argo_settings(site, syncWindows=[window("deny", "* * * * *", "1h")])
    cluster.paths[config_path(site, "argocd-cm")] = settings.config
    cluster.paths[project_path(site, site.project)] = settings.project
    cluster.has("/apis/argoproj.io/v1alpha1/namespaces/argocd/applications", "Application", {"metadata": {"name": "a"}})
    if not may_read_rules:
        cluster.forbidden.add(config_path(site, "argocd-rbac-cm"))
    text = findings()[0]
    assert ("p, role:admin, applications, delete/*" in text) == ("no opening is in sight" in text) == may_read_rules
    assert ("the settings of Argo CD in argocd" in text) != may_read_rules
    assert "does not heal itself" in text


@pytest.mark.parametrize(("verb", "warns"), [("get", True), ("update", False)])
def test_an_emergency_group_that_cannot_write_is_a_warning(cluster, doctor, verb, warns):
    cluster.installs()
    cluster.paths["/apis"] = {"groups": [{"name": "lockflight.dev"}]}
    cluster.put(environment("production", "Production", "2.4.0"))
    cluster.binds(may(verb, "deployments", "apps"), kind="Group", name="lockflight-break-glass")
    assert ("lockflight-break-glass cannot write in payments-production" in " ".join(doctor().output.split())) == warns


@pytest.mark.parametrize(
    ("verb", "names", "warns"),
    [
        ("break-glass", [], False),
        ("break-glass", ["payments-production"], False),
        ("break-glass", ["cards-production"], True),
        ("*", [], True),
    ],
)
def test_a_guard_without_an_incident_manager_is_a_warning(cluster, doctor, verb, names, warns):
    cluster.installs()
    cluster.paths["/apis"] = {"groups": [{"name": "lockflight.dev"}]}
    cluster.put(environment("production", "Production", "2.4.0"))
    rule = {"apiGroups": ["lockflight.dev"], "resources": ["targetnamespaces"], "verbs": [verb], "resourceNames": names}
    cluster.binds(rule, kind="Group", name="incident")
    assert ("can open the guard of payments-production" in " ".join(doctor().output.split())) == warns


@pytest.mark.parametrize(("approved", "is_named"), [("False", True), ("True", False)])
def test_rules_that_nobody_has_approved_yet_are_a_warning(cluster, findings, approved, is_named):
    cluster.paths["/apis"] = {"groups": [{"name": "lockflight.dev"}]}
    condition = {"type": "Approved", "status": approved, "reason": "ApprovalsMissing", "message": ""}
    status = {"conditions": [{**condition, "lastTransitionTime": "2026-11-24T10:00:00Z"}]}
    cluster.put(obj("Environment", "production", {"tier": "Production"}, status))
    assert ("until their rules are approved: payments/production" in findings()[0]) == is_named
