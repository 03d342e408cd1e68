"""The commands of docs/adopt.md, on a new embedded cluster with the rules of ``process init``."""

import json
import os
import re
import shlex
import shutil
from collections.abc import Iterator, Mapping
from pathlib import Path

import pytest
import yaml

from lockflight.api.release import WITHHELD
from lockflight.assets import asset
from tests.adopters import NAMESPACES, PROCESS, REHEARSE, Adopter
from tests.apiserver import connected
from tests.newcomer import Newcomer, commands_of

pytestmark = pytest.mark.cluster(own=True)

PASSWORD = "hunter2"
LOGIN = """
apiVersion: v1
kind: Secret
metadata: {name: "{{ .Release.Name }}-login"}
data: {login: {{ .Values.login | default "none" | b64enc }}}
"""
VERSIONS = dict(zip(NAMESPACES, ("1.3.0", "1.2.0", "1.1.0", "1.0.0"), strict=True))
ENVIRONMENTS = ("integration", "system-test", "uat", "production")


@pytest.fixture
def company(tmp_path: Path) -> Iterator[Adopter]:
    company = Adopter(Newcomer(f"adopt-{os.getpid()}"), tmp_path)
    chart = shutil.copytree(asset("charts/sample-app"), tmp_path / "chart")
    (chart / "templates/login.yaml").write_text(LOGIN)
    (chart / "values.schema.json").unlink()
    try:
        company.newcomer.dev("up")
        yield company
    finally:
        company.newcomer.dev("down", "--purge")


def install(company: Adopter, chart: Path, services: Mapping[str, str]) -> None:
    """With plain Helm, in a different version in each environment. ``services`` have further options."""
    for namespace, version in VERSIONS.items():
        options = (
            f"{company.publish(chart, version)} --version {version} --plain-http -n {namespace} --create-namespace"
        )
        commands = (f"helm install {name} {options} {own} --wait" for name, own in services.items())
        company.run("\n".join((f"suffix={namespace.removeprefix('pay-')}", *commands)))


def adopt_as_documented(company: Adopter) -> None:
    company.run(f"{PROCESS[1]}\nkubectl apply -f process\n{REHEARSE}")
    pods, commands = company.pods(), commands_of("docs/adopt.md").replace("\\\n", "").splitlines()
    assert len(commands) <= 10

    company.follow(commands[:4])
    old_deployer = "kubectl -n pay-prod scale deployment/web --replicas=2 --dry-run=server"
    company.run(old_deployer)
    company.follow(commands[4:])

    assert re.findall(r"^\w.*", (company.folder / "adopted/steps.txt").read_text(), re.MULTILINE) == commands[2:]
    assert company.pods() == pods
    assert PASSWORD not in company.files()
    assert "denied" in company.run(f"! {old_deployer}")
    rows = json.loads(company.run("lockflight -n payments adopt --check -o json 2>/dev/null"))
    assert {row["verdict"] for row in rows} == {"Managed"}
    assert "helm upgrade" not in company.run("lockflight process check process")


def take_a_train_and_roll_back(company: Adopter) -> None:
    for file in (company.folder / "adopted/values/payments").iterdir():
        file.write_text(file.read_text().replace(WITHHELD, "rotated"))
    values = " ".join(f"--env-values {name}=adopted/values/payments/{name}.yaml" for name in ENVIRONMENTS)
    running = (
        "kubectl -n pay-prod get secret/payments-prod-login deploy/payments-prod -o jsonpath='{..data}{..template}'"
    )
    listing = "; ".join(f"helm list -q -n {namespace}" for namespace in VERSIONS)
    adopted, helm_releases = company.run(running), company.run(listing)
    company.run(f"""
        keep={company.publish(company.folder / "chart", "1.4.0")} build 1.4.0 {values}
        as jo attest payments-1.4.0-integration --step regression --run true
        as jo attest payments-1.4.0-system-test --step regression --run true
        as jo attest payments-1.4.0-system-test --step security --run true
        as jo attest payments-1.4.0 --type performance --env system-test --run true
        {REHEARSE}
        as jo wait payments-1.4.0-system-test --for SignOff
        as quinn sign-off payments-1.4.0-system-test --role qa --yes
        as jo promote payments-1.4.0 --env uat
        as jo wait payments-1.4.0-uat --for SignOff
        as carol sign-off payments-1.4.0-uat --role business --yes
        as jo change new --release payments-1.4.0 --env production --assessment Small --security-impact none
        for person in alice bob; do as $person approve payments-1.4.0-production --role cab --yes; done
        as jo promote payments-1.4.0 --env production --wait --timeout 3m
    """)
    assert "1.4.0" in company.run(running)
    assert company.run(listing) == helm_releases
    company.run("as jo rollback payments --env production --yes")
    company.run("kubectl -n payments wait lfpromo --all --for=jsonpath={.status.phase}=Succeeded --timeout=3m")
    assert company.run(running) == adopted
    assert company.run("kubectl -n payments get lfchg -o jsonpath='{..spec.unauthorized}'") == ""


def leave(company: Adopter) -> None:
    """With the commands of docs/leaving.md. A handover has a high risk, so a third member of the CAB agrees."""
    pods, page = company.pods(), commands_of("docs/leaving.md")
    names = {
        "billing-1.0.0": "web-1.0.0-adopted-production",
        "billing-production": "pay-prod",
        "billing-app": "web",
        "oci://registry.example/charts/billing": f"{company.registry}/sample-app --plain-http",
        "configmaps,": "configmaps,secrets,",
        "group:billing-ci": "user:lockflight-dev-admin",
        "lockflight -n payments remove billing": "as jo remove web",
    }
    for example, own in names.items():
        page = page.replace(example, own)
    approve = r"for person in alice bob dora; do as $person \1 --yes; done"
    company.run(re.sub(r"lockflight -n payments (approve .*)", approve, page[page.index("WRITER=") :]))
    assert company.pods() <= pods


def test_a_team_is_adopted_without_a_restart_and_goes_on_from_there(company: Adopter) -> None:
    install(company, company.folder / "chart", dict.fromkeys(("payments-$suffix", "web"), f"--set login={PASSWORD}"))
    adopt_as_documented(company)
    take_a_train_and_roll_back(company)
    leave(company)


def _definition(obj: Mapping[str, str]) -> dict[str, object]:
    (group, version), plural = obj["apiVersion"].split("/"), f"{obj['kind'].lower()}s".replace("ys", "ies")
    schema = {"openAPIV3Schema": {"type": "object", "x-kubernetes-preserve-unknown-fields": True}}
    versions = [{"name": version, "served": True, "storage": True, "schema": schema}]
    spec = {
        "group": group,
        "scope": "Namespaced",
        "names": {"kind": obj["kind"], "plural": plural},
        "versions": versions,
    }
    head = {"apiVersion": "apiextensions.k8s.io/v1", "kind": "CustomResourceDefinition"}
    return {**head, "metadata": {"name": f"{plural}.{group}"}, "spec": spec}


TOOL_OBJECTS = """
apiVersion: source.toolkit.fluxcd.io/v1
kind: OCIRepository
metadata: {name: chart}
spec: {url: "REGISTRY/sample-app"}
---
apiVersion: helm.toolkit.fluxcd.io/v2
kind: HelmRelease
metadata: {name: shop}
spec: {chartRef: {kind: OCIRepository, name: chart}, targetNamespace: shop-live, valuesFrom: [{kind: Secret, name: db}]}
status: {history: [{name: shop, status: deployed, chartVersion: 1.0.0, version: 1}]}
---
apiVersion: argoproj.io/v1alpha1
kind: Application
metadata: {name: shop}
spec: {destination: {name: in-cluster, namespace: shop-int}}
status:
  history: [{revision: 1.0.0, source: {repoURL: "HOST", chart: sample-app, helm: {values: "login: hunter2"}}}]
"""


def test_the_steps_for_argo_cd_and_flux_build_one_stack_and_write_no_secret(company: Adopter) -> None:
    """No tool runs here, only its objects exist. tests/external/gitops_tools and tests/external/helm_controller have
    the real ones."""
    chart = f"{company.publish(company.folder / 'chart', '1.0.0')} --plain-http --set login={PASSWORD}"
    objects = TOOL_OBJECTS.replace("REGISTRY", company.registry).replace(
        "HOST", company.registry.removeprefix("oci://")
    )
    definitions = yaml.safe_dump_all(map(_definition, yaml.safe_load_all(objects)))
    company.run(f"""
        for name in tools shop-int shop-live; do kubectl create namespace $name; done
        echo {shlex.quote(definitions)} | kubectl create -f -
    """)
    connected(Path(company.run("printenv KUBECONFIG").strip())).wait_for_crds()
    company.run(f"""
        echo {shlex.quote(objects)} | kubectl -n tools create -f -
        helm install shop {chart} -n shop-live --wait
        helm -n shop-live get manifest shop | kubectl -n shop-int apply --field-manager=argocd-controller -f -
        kubectl -n shop-int rollout status deployment/shop
        kubectl -n shop-live get secret -l owner=helm -o yaml | sed s/shop-live/tools/ | kubectl create -f -
        kubectl -n shop-live delete secret -l owner=helm
    """)
    pods = company.pods()

    for options in (
        "--from application/shop --env integration --tier Integration --output-dir a",
        "--from helmrelease/shop --env production --tier Production --output-dir b --stack-values a/stack-values.yaml",
    ):
        steps = company.run(
            f"lockflight -n shop adopt tools {options} --deployer helm --plain-http --group-prefix= 2>log"
        )
        approve = r"lockflight dev as alice lockflight -n shop approve \1 --yes"
        planned = r"kubectl -n shop wait lfchg \1 --for=jsonpath={.status.planDigest}"
        steps = re.sub(r"lockflight -n shop wait (\S+)", rf"{planned}\n{approve}\n\g<0> --timeout 1m", steps)
        company.run(steps.replace("--wait", "--wait --timeout 1m"))

    assert company.pods() == pods
    assert [text for text in (PASSWORD, "aHVudGVyMg") if text in company.files()] == []
    assert PASSWORD in company.run(
        "kubectl -n shop get secret shop-production-values -o jsonpath={.data.*} | base64 -d"
    )
    sources = "{.spec.valuesFrom[*].name}/{.spec.applications.shop.valuesFrom[*].name}"
    assert company.run(f"kubectl -n shop get lfenv production -o jsonpath='{sources}'") == "/shop-production-values"
    assert "integration" in company.run("kubectl -n shop get lfenv production -o jsonpath={.spec.promotesFrom}")
