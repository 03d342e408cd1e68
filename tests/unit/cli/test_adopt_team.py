"""``adopt`` for a team, and ``--check``. tests/integration/devcluster/test_adopt_page.py has a real cluster."""

import base64
import copy
import gzip
import json
import tarfile
from pathlib import Path
from typing import Any

import pytest
import yaml

from lockflight.api.release import WITHHELD
from lockflight.builders.adoption.build import Builder
from lockflight.builders.adoption.withheld import Secrecy, text_paths
from lockflight.builders.adoption.yaml_edit import edited
from lockflight.builders.local_chart import LocalChart
from lockflight.operations.common.errors import CliError, ForbiddenError, NotFoundError
from tests.unit.cli.fakes import DIGEST, FakeApi, run

TEAM = """\
stack: payments
applications: [api]   # ours
environments:
- name: uat
  tier: UAT
  spec:
    target: {namespace: "{application}-uat"}
# The last one.
- name: production
  tier: Production
  spec:
    promotesFrom: [uat]
people: {releasers: &all [{kind: Group, name: developers}], viewers: *all}
"""
ADOPT = ("adopt", "--stack-values=team.yaml", "--env=production=prod", "--charts=oci://none/c", "--charts=oci://own/c")
KINDS = {"Deployment": "apps/v1", "ClusterRole": "rbac.authorization.k8s.io/v1", "Monitor": "example.org/v1"}


def rendered(name: str, values: dict[str, Any]) -> list[dict[str, Any]]:
    container = {"name": "web", "image": f"web@{DIGEST}", "env": [{"name": "A", "value": values.get("password", "a")}]}
    container |= {"ports": [{"containerPort": 53, "protocol": each} for each in ("TCP", "UDP")]}
    spec = {"replicas": values.get("replicas", 1), "paused": False, "template": {"spec": {"containers": [container]}}}
    kinds = {"Deployment": {"spec": spec}, **{kind: {} for kind in values.get("kinds", ())}}
    return [{"apiVersion": KINDS[k], "kind": k, "metadata": {"name": name}, **rest} for k, rest in kinds.items()]


class Cluster(FakeApi):
    """With services of plain Helm."""

    def install(self, namespace: str, name: str, labels: Any = None, version: str = "1.4.0", **values: Any) -> Any:
        """Returns the live Deployment."""
        objects, chart = (
            rendered(name, values),
            {"metadata": {"name": "web", "version": version, "appVersion": "1.16.0"}},
        )
        record = {"name": name, "chart": chart, "config": values, "manifest": yaml.safe_dump_all(objects)}
        history = self.secrets.setdefault(namespace, [])
        labels = {"name": name, "status": "deployed", "version": str(len(history) + 1), **(labels or {})}
        history.append({"name": f"{name}.v{labels['version']}", "namespace": namespace, "labels": labels})
        data = {"release": base64.b64encode(base64.b64encode(gzip.compress(json.dumps(record).encode())))}
        self.put({"kind": "Secret", "metadata": history[-1], "data": data})
        self.objects.setdefault(("Namespace", "", namespace), {"metadata": {"name": namespace, "labels": {}}})
        owner = {"meta.helm.sh/release-name": name, "meta.helm.sh/release-namespace": namespace}
        del objects[0]["spec"]["paused"]
        for obj in objects:
            self.put({**obj, "metadata": {"name": name, "namespace": namespace, "annotations": owner}})
        return self.objects["Deployment", namespace, name]

    def label(self, namespace: str, **labels: str) -> None:
        own = {f"lockflight.dev/{key}": value for key, value in labels.items()}
        self.objects["Namespace", "", namespace]["metadata"]["labels"] = own

    def items(self, path: str) -> Any:
        *_, place, resource = path.split("/")
        if place == "closed":
            raise ForbiddenError(f"{resource} is forbidden")
        return [obj for (k, n, _), obj in self.objects.items() if f"{k.lower()}s" == resource and n in (place, "")]

    def read(self, path: str) -> Any:
        if "/namespaces/" not in path:
            resources = [{"kind": kind, "name": kind, "namespaced": True} for kind in KINDS]
            return {"groups": [], "gitVersion": "v1.36.0", "resources": resources}
        *_, namespace, kind, name = path.split("/")
        return self.config(kind, namespace, name)


@pytest.fixture
def api(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Cluster:
    def pull(_: Builder, chart: dict[str, str]) -> tuple[Path, dict[str, str]]:
        if "none" in chart["oci"] or chart["version"] == "9.0.0":
            raise CliError("not found")
        tarfile.open(tmp_path.parent / chart["version"], "w").close()
        return tmp_path.parent / chart["version"], {**chart, "digest": DIGEST}

    def manifest(chart: LocalChart, name: str, _: str, values: dict[str, Any], **__: bool) -> Any:
        return rendered(name, {"password": "b"} if chart.path.endswith("8.0.0") else values)

    monkeypatch.setattr(Builder, "pull", pull)
    monkeypatch.setattr(LocalChart, "manifest", manifest)
    monkeypatch.setattr("lockflight.cli.targets.adoption.team.render_stack", lambda *_: "")
    monkeypatch.chdir(tmp_path)
    Path("team.yaml").write_text(TEAM)
    return Cluster()


def files() -> dict[str, str]:
    return {str(file): file.read_text() for file in Path().rglob("*") if file.is_file()}


def verdicts(api: Cluster, *arguments: str) -> dict[str, str]:
    rows = json.loads(run(api, *arguments, "--check", "-o", "json").stdout)
    return {r["application"] or r["namespace"]: " ".join([r["verdict"], *r["refusals"], *r["notes"]]) for r in rows}


def test_the_check_names_each_obstacle_and_needs_no_lockflight(api: Cluster, monkeypatch: pytest.MonkeyPatch) -> None:
    def not_installed(*_: object) -> None:
        raise NotFoundError("not installed")

    monkeypatch.setattr(api, "list", not_installed)
    api.install("prod", "failed")
    api.install("prod", "failed", {"status": "failed", "version": "10"})
    api.install("prod", "good")
    api.install("prod", "ours", {"lockflight.dev/promotion": "uid"})
    api.install("prod", "edited")["spec"]["template"]["spec"]["containers"][0]["env"] = []
    api.install("prod", "dns")["spec"]["template"]["spec"]["containers"][0]["ports"].pop()
    api.install("prod", "unpublished", version="9.0.0")
    api.install("prod", "overwritten", version="8.0.0")
    api.install("prod", "add-on", kinds=["ClusterRole"])
    api.install("prod", "monitored", kinds=["Monitor"])
    api.install("prod", "with.dot")
    api.install("closed", "hidden")
    api.install("theirs", "foreign")
    api.label("theirs", stack="cards")
    pod = copy.deepcopy(api.install("prod", "meshed")["spec"]["template"])
    pod["spec"]["containers"].append({"name": "proxy", "image": "proxy:1"})
    owner = {"kind": "ReplicaSet", "name": "meshed-1", "controller": True}
    metadata = {"name": "p", "namespace": "prod", "labels": {"pod-template-hash": "1"}, "ownerReferences": [owner]}
    api.put({**pod, "kind": "Pod", "metadata": metadata})
    for name, annotations in {"plain": {}, "shop": {"argocd.argoproj.io/tracking-id": "shop:apps/x"}}.items():
        api.put({"kind": "Deployment", "metadata": {"name": name, "namespace": "prod", "annotations": annotations}})

    found = verdicts(api, "adopt", "pr*", "closed", "theirs", "typo", *ADOPT[3:])

    assert (found.pop("good"), found.pop("ours")) == ("Ready", "Managed")
    assert found.pop("monitored").startswith("Ready the deployer needs rights for monitors")
    assert found.pop("shop").startswith("Separate adopt it with argocd --from application/shop")
    refusals = {
        "failed": "helm -n prod rollback failed 1",
        "edited": "edited outside of Helm",
        "dns": "helm -n prod get manifest dns | kubectl -n prod apply --server-side",
        "unpublished": "9.0.0 was not found",
        "overwritten": "does not render what runs",
        "add-on": "does not allow clusterroles",
        "with.dot": "cannot be described as a Release",
        "closed": "forbidden",
        "foreign": "belongs to stack cards",
        "meshed": "entry.images.local",
        "plain": "no Helm release",
        "typo": "no such namespace",
    }
    assert found.keys() == refusals.keys()
    assert {k: text for k, text in found.items() if refusals[k] not in text or not text.startswith("Refused")} == {}
    assert (api.writes, files()) == ([], {"team.yaml": TEAM})


def test_the_check_says_what_does_not_fit_the_stack(api: Cluster) -> None:
    api.install("odd", "lost")
    api.install("prod", "web")
    api.install("web-uat", "web")
    api.label("web-uat", stack="cards")
    found = verdicts(api, *ADOPT, "odd", "prod")
    assert ("fits none of" in found["lost"], "web-uat belongs to stack cards" in found["web"]) == (True, True)


def test_a_refused_service_stops_no_other_and_keeps_its_deployer(api: Cluster) -> None:
    api.install("web-uat", "web-uat", version="1.5.0", kinds=["Monitor"])
    api.install("prod", "web-prod", password="hunter2")
    api.install("prod", "api", {"status": "pending-upgrade"})
    api.install("api-uat", "api")
    api.label("api-uat", stack="payments", environment="uat")

    result, written = run(api, *ADOPT), files()

    assert (result.exit_code, api.writes, "hunter2" in f"{result.output}{written}") == (1, [], False)
    release, change = yaml.safe_load_all(written["adopted/releases/web.production.yaml"])
    assert change["spec"]["releaseRef"]["name"] == "web-1.4.0-adopted-production"
    chart = {"oci": "oci://own/c/web", "version": "1.4.0", "digest": DIGEST}
    assert release["spec"]["components"] == [
        {"name": "app", "releaseName": "web-prod", "chart": chart, "values": {"password": WITHHELD}}
    ]
    assert sorted(file.stem for file in Path("adopted/promotions").iterdir()) == [
        "api.uat",
        "web.production",
        "web.uat",
    ]
    team = TEAM.replace("[api]", "[api, web]").replace("[uat]\n", "[uat]\n    target:\n      namespace: prod\n")
    assert written["team.yaml"].startswith(f"{team}needs:\n  web-adopted:")
    assert "in (prod,web-uat)' lockflight.dev/guard=Audit\n" in result.stdout
    assert "kubectl label namespace web-uat lockflight.dev/guard-\n" in result.stdout


@pytest.mark.parametrize(
    ("given", "names", "removed"),
    [
        ((), ("api-prod", {"uat": "api-uat"}), 0),
        (("uat/app=new",), ("api-prod", {"uat": "new"}), 1),
        (("new",), ("new", None), 2),
    ],
)
def test_the_next_release_keeps_the_helm_release_of_each_environment(
    api: Cluster, given: Any, names: Any, removed: int
) -> None:
    api.install("api-uat", "api-uat")
    api.install("prod", "api-prod")
    run(api, *ADOPT)
    for name, tier in {"uat": "UAT", "production": "Production"}.items():
        release = next(yaml.safe_load_all(files()[f"adopted/releases/api.{name}.yaml"]))
        api.put(release)
        api.put(
            {
                **release,
                "kind": "Environment",
                "metadata": {"name": name, "namespace": "payments"},
                "spec": {"tier": tier},
            }
        )
    create = ["release", "create", "--application=api", "--version=1.5.0", "--chart=oci://registry.example/c"]
    create += (f"--release-name={each}" for each in given)

    assert run(api, *create).stderr.count("removes the Helm release") == removed
    assert "unchanged" in run(api, *create).stdout
    (component,) = api.objects["Release", "payments", "api-1.5.0"]["spec"]["components"]
    assert (component["releaseName"], component.get("releaseNames")) == names


def test_a_run_can_be_repeated_and_follows_the_old_deployer(api: Cluster) -> None:
    api.install("prod", "api")
    assert run(api, *ADOPT).exit_code == 0
    first, name = files(), "adopted/releases/api.production.yaml"
    api.put(next(yaml.safe_load_all(first[name])))
    assert (run(api, *ADOPT).exit_code, files()) == (0, first)

    api.install("prod", "api", replicas=2)
    assert "--reason outdated" in run(api, *ADOPT).stdout
    assert "api-1.4.0-adopted-production-2" in files()[name]

    api.install("prod", "api", {"status": "failed"})
    assert (run(api, *ADOPT).exit_code, name in files()) == (1, False)


def test_an_add_on_changes_rules_only_on_request(api: Cluster) -> None:
    api.install("prod", "api", kinds=["ClusterRole"])
    assert (run(api, *ADOPT).exit_code, files()["team.yaml"]) == (1, TEAM)
    assert run(api, *ADOPT, "--allow-add-ons").exit_code == 0
    assert (run(api, *ADOPT).exit_code, "clusterResources" in files()["team.yaml"]) == (0, True)


def test_all_clusters_of_an_environment_have_to_run_the_same(api: Cluster, monkeypatch: pytest.MonkeyPatch) -> None:
    clusters = {"eu": Cluster(), "admin@us": Cluster()}
    monkeypatch.setattr("lockflight.cli.app.Server", lambda _, context, __: clusters[context])
    Path("team.yaml").write_text(TEAM.replace("promotesFrom: [uat]", "target: {clusters: [eu, us]}"))
    for replicas, cluster in enumerate(clusters.values(), 1):
        cluster.install("prod", "api")
        cluster.install("prod", "web", replicas=replicas)

    printed = run(api, *ADOPT, "--target-context=us=admin@us").stdout

    assert [file.stem for file in Path("adopted/releases").iterdir()] == ["api.production"]
    assert "cluster us has to run the same" in printed
    assert ("--kube-context=admin@us --set=cluster=us" in printed, "--context=eu label" in printed) == (True, True)


@pytest.mark.parametrize(
    ("option", "message"),
    [
        ("--env=staging=x", "has no environment staging"),
        ("--env=uat={app}-uat", "is no namespace"),
        ("--env=uat", "write uat=NAMESPACE"),
        ("--env=production=other", "one name two values"),
        ("--repo=https://jo:hunter2@charts.example", "without a user or a password"),
        ("--only=typo", "no such service"),
        ("--namespace=cards", "is for stack payments"),
        ("--output-dir=.", "adopt did not write"),
        ("--push=oci://own/c", "needs --from"),
    ],
)
def test_wrong_options_write_nothing(api: Cluster, option: str, message: str) -> None:
    api.install("prod", "api")
    result = run(api, *ADOPT, option)
    assert (result.exit_code, message in result.stderr, files()) == (2, True, {"team.yaml": TEAM})


SECRET = """
db: {password: postgres, pin: 4711, url: "postgres://app:s3cret@db/app"}
env: [{name: API_KEY, value: k-123}]
options: -Xmx1g -Dtrust.password=changeit
license: ZW5jb2RlZA==
config: "user: a\\nseed: inside-a-file"
probe: in-a-header
unmarked: known-to-the-caller
"""
PUBLIC = """
user: postgres
existingSecret: login
tolerations: [{key: dedicated}]
automountServiceAccountToken: true
dsnTemplate: postgres://app:$(PASSWORD)@db/app
token: named-by-the-caller
"""


def test_of_the_values_in_a_secret_only_switches_and_small_numbers_are_public() -> None:
    assert list(text_paths({"user": "app", "code": 471108, "port": 27017, "tls": False})) == ["user", "code"]


def test_secrets_are_found_by_name_content_and_use() -> None:
    data = {"pin": "4711", "user": "postgres", "file": "app:\n  user: a\n  seed: inside-a-file"}
    objects = [
        {"kind": "Secret", "metadata": {"name": "login"}, "stringData": data, "data": {"license": "ZW5jb2RlZA=="}},
        {"kind": "Pod", "spec": {"containers": [{"image": "postgres:17", "args": ["Basic aW4tYS1oZWFkZXI="]}]}},
    ]
    values, secrets = Secrecy(["unm*"], ["token"]).withhold(yaml.safe_load(SECRET + PUBLIC), objects)
    assert " ".join(secrets) == "db.password db.pin db.url env.0.value options license config probe unmarked"
    assert values["env"] == [{"name": "API_KEY", "value": WITHHELD}]


@pytest.mark.parametrize(
    "values",
    [
        "args: [--user, app, --password, hunter22, --no-token, --verbose]",
        "command: migrate --api-key hunter22",
        "env: [{key: DB_PASSWORD, value: hunter22}]",
        "env: {DB_PASSWORD_2: hunter22}",
        "{db: {password: hunter22}, probe: mysqladmin -phunter22 ping}",
        "notify: https://hooks.slack.com/services/T0/B0/hunter22",
        "repository: https://hunter22hunter22hunter22@git.example/app",
        "login: eyJhbGciOiJub25lIn0.eyJzdWIiOiJjaSJ9.hunter22",
    ],
)
def test_a_secret_is_found_although_the_chart_puts_it_into_no_secret(values: str) -> None:
    public, secrets = Secrecy().withhold(yaml.safe_load(values), [])
    assert ("hunter22" in str(public), len(secrets)) == (False, 2 if "probe" in values else 1)


@pytest.mark.parametrize(
    "file", ["ci: $2a$10$abcdefghijklmnopqrstuv", '{"auth": "Y2k6YSJiL2M="}', "?p=a%22b%2Fc", r'"a\"b/c"']
)
def test_a_secret_is_found_although_the_chart_hashes_or_encodes_it(file: str) -> None:
    secret = {
        "kind": "Secret",
        "metadata": {"name": "gateway"},
        "data": {"a": base64.b64encode(file.encode()).decode()},
    }
    assert list(Secrecy().withhold({"users": {"ci": 'a"b/c'}, "fullname": "gateway"}, [secret])[1]) == ["users.ci"]


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("a:\n  - x # one\n# two\nb: [x]", "a:\n  - x # one\n  - z\n# two\nb: [x]\n"),
        ("a:\n- x # one\nb: [x]\n", "a:\n- x # one\n- z\nb: [x]\n"),
        ("b: &same [x]\na: *same\n", "a:\n- x\n- z\nb:\n- x\n"),
    ],
)
def test_a_file_keeps_its_comments_unless_that_would_change_its_meaning(text: str, expected: str) -> None:
    assert edited(text, {"a": ["x", "z"], "b": ["x"]}) == expected
