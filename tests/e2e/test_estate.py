"""A team's whole estate, under the rules and with only the rights from ``process init``.

Production is two clusters with different values. The team runs its own service, ledger, and a database that it has
bought. An administrator only installs.
"""

import json
import shlex
import shutil
from collections.abc import Iterator
from functools import partial
from http.server import SimpleHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from threading import Thread
from unittest.mock import Mock

import pytest
import yaml

from lockflight.devcluster.access import Person
from lockflight.devcluster.external import push_chart
from tests.apiserver import connected
from tests.documents import ROOT
from tests.e2e.company import CI, Company
from tests.e2e.following import follow
from tests.e2e.stack import EVIDENCE
from tests.e2e.targets import Target, pushed
from tests.scans import DIGEST, trivy
from tests.waiting import eventually

pytestmark = [pytest.mark.embedded, pytest.mark.own_cluster]

CHART = ROOT / "tests/data/charts/service"
REGIONS = {
    "eu": {"values": {"region": "Frankfurt"}},
    "us": {
        "values": {"region": "Ohio"},
        "applications": {
            "ledger": {"valuesFrom": [{"kind": "Secret", "name": "ledger-us", "key": "key", "targetPath": "password"}]}
        },
    },
}
TESTED = " ".join(f"--evidence {kind}=Passed" for kind in EVIDENCE)
STATEMENTS = "--env production --assessment 'It was tested.' --security-impact none"


@pytest.fixture
def vendor(tmp_path) -> Iterator[str]:
    """The URL of a classic Helm repository, which serves the folder ``vendor``."""
    (tmp_path / "vendor").mkdir()
    files = partial(SimpleHTTPRequestHandler, directory=tmp_path / "vendor")
    with ThreadingHTTPServer(("127.0.0.1", 0), files) as server:
        Thread(target=server.serve_forever).start()
        yield f"http://127.0.0.1:{server.server_port}"
        server.shutdown()


@pytest.fixture
def regions(operator, tmp_path) -> Iterator[list[Target]]:
    with pushed(operator, "eu", tmp_path / "eu") as eu, pushed(operator, "us", tmp_path / "us") as us:
        yield [eu, us]


def copy_of_chart(folder: Path, version: str, **values) -> Path:
    shutil.copytree(CHART, folder, dirs_exist_ok=True)
    for file, edit in (("Chart.yaml", {"name": folder.name, "version": version}), ("values.yaml", values)):
        (folder / file).write_text(yaml.safe_dump(yaml.safe_load((folder / file).read_text()) | edit))
    return folder


def our_build(version: str) -> str:
    return f"--application ledger --version {version} --branch main --tag v{version} --author sam {TESTED}"


def in_both_regions(values: dict) -> None:
    (production,) = (each["spec"] for each in values["environments"] if each["name"] == "production")
    production["target"]["clusters"], production["clusters"] = list(REGIONS), REGIONS


def running(regions: list[Target], application: str) -> dict[str, tuple]:
    """The text, region, and replicas of an application in production, by cluster."""
    found = {}
    for region in regions:
        api, namespace = connected(region.cluster.kubeconfig("admin")), f"shop-{application}-production"
        for deployment in api.listed("deployment", namespace):
            variables = deployment["spec"]["template"]["spec"]["containers"][0]["env"]
            found[region.name] = (*(each["value"] for each in variables), deployment["spec"]["replicas"])
    return found


def test_an_estate_from_the_preview_to_an_incident(operator, clock, regions, vendor, tmp_path):
    company = Company(Mock(), operator.cluster, clock, tmp_path)
    stack, run = company.stacks["shop"], company.run
    for person in (Person("cora", ("cab",)), Person("olga", ("on-call",))):
        company.cluster.add_person(person)
    vendors_image = f"{company.cluster.registry}/vendor/db"
    options = f"--group on-call=on-call --bought db={vendor}/db,{vendors_image}"
    company.install({"shop": ["ledger", "db"]}, options, edit=in_both_regions)
    for region in regions:
        region.add(stack)
    stack.kubectl("create", "secret", "generic", "ledger-us", "--from-literal=key=only-for-ohio")
    company.approve_rules()

    def runs(application: str, text: str, replicas: int) -> None:
        expected = {"eu": (text, "Frankfurt", replicas), "us": (text, "Ohio", replicas)}
        eventually(lambda: running(regions, application) == expected, f"{application} to run as {expected}")

    def go_live(release: str) -> list[str]:
        return follow(company, "lfrel", release, live=f"{release}-production")

    # The vendor's chart needs a scan, and neither a branch nor our tests. Our own chart comes from a folder.
    stack.helm(
        "package",
        str(copy_of_chart(tmp_path / "db", "5.0.0", image=f"{vendors_image}@{DIGEST}")),
        "-d",
        f"{tmp_path}/vendor",
    )
    stack.helm("repo", "index", f"{tmp_path}/vendor")
    run(CI, f"-n shop release create --application db --version 5.0.0 --chart {vendor}/db")
    scan = trivy(CreatedAt=clock.now().isoformat(), Metadata={"RepoDigests": [f"{vendors_image}@{DIGEST}"]})
    (tmp_path / "scan.json").write_text(json.dumps(scan))
    run(CI, f"-n shop attest db-5.0.0 --scan {tmp_path}/scan.json")
    chart = f"--chart {copy_of_chart(tmp_path / 'ledger', '1.0.0')} --push oci://{company.cluster.registry}/shop"
    run(CI, f"-n shop release create {our_build('1.0.0')} {chart} --plain-http --set text=first")
    follow(company, "lfrel", "ledger-1.0.0", until="Approve")
    assert "Report" not in follow(company, "lfrel", "db-5.0.0", until="Approve")
    agenda = run("alice", "-n shop cab agenda --all")
    assert agenda.count("Bought software") == 1, agenda
    for release in ("ledger-1.0.0", "db-5.0.0"):
        follow(company, "lfrel", release, before=clock.now())
    for release in ("ledger-1.0.0", "db-5.0.0"):
        go_live(release)
    runs("ledger", "first", 1)
    runs("db", "none", 1)
    secrets = [region.cluster.kubectl("get", "secret", "-n", "shop-ledger-production") for region in regions]
    assert ["Opaque" in each for each in secrets] == [False, True]

    # The team changes a size without an approver, and somebody on call takes it back.
    size = "--version 1.0.0+cfg.1 --based-on ledger-1.0.0 --set production:replicas=3"
    run("sam", f"-n shop release create --application ledger {size} {TESTED}")
    run("sam", "-n shop change new --release ledger-1.0.0-cfg.1 --env production --standard small-config")
    assert "Approve" not in go_live("ledger-1.0.0-cfg.1")
    runs("ledger", "first", 3)
    run("olga", "-n shop rollback ledger --env production --reason INC-76")
    runs("ledger", "first", 1)

    # The preview of a migration shows a slip, and then the field that the CAB will see. Each sees it once.
    file, migration = tmp_path / "release.yaml", "--set text=second --set migration=add-column --irreversible"
    chart = f"--chart {push_chart(company.cluster, copy_of_chart(tmp_path / 'ledger', '1.1.0'))}"
    for_git = f"release create {our_build('1.1.0')} {chart} {migration} --dry-run"
    written = stack.lockflight(*shlex.split(for_git), person=CI).stdout
    file.write_text(written.replace("branch: main", "branch: feature/x"))
    assert "feature/x" in run("sam", f"-n shop diff -f {file} --plain-http", exit_code=1)
    file.write_text(written)
    preview = run("sam", f"-n shop diff -f {file} --plain-http")
    assert "risk: High" in preview
    assert [each for each in stack.objects("lfrel") if each["spec"]["version"] == "1.1.0"] == []
    stack.kubectl("apply", "-f", str(file), person=CI)
    way_back = "--strategy RollForward --step 'Correct the migration.'"
    run("sam", f"-n shop change new --release ledger-1.1.0 {STATEMENTS} {way_back}")
    follow(company, "lfrel", "ledger-1.1.0", until="Approve")
    shown = run("alice", "-n shop diff ledger-1.1.0-production")
    assert (preview.count("env[TEXT].value"), shown.count("env[TEXT].value")) == (1, 1)
    go_live("ledger-1.1.0")
    runs("ledger", "second", 1)

    # Production is down. No rollback crosses the migration, and one emergency repairs both regions.
    assert "cannot be rolled back" in run(
        "olga", "-n shop rollback ledger --env production --reason INC-77", exit_code=1
    )
    fix = "--hotfix-of ledger-1.1.0 --set text=repaired"
    run(CI, f"-n shop release create {our_build('1.1.1')} {fix}")
    assert "release manager" in run("olga", f"-n shop change new --release ledger-1.1.1 {STATEMENTS}", exit_code=1)
    raised = run("olga", f"-n shop emergency deploy ledger-1.1.1 --env production --incident INC-77 {way_back}")
    assert "forbidden" not in raised
    (emergency,) = (each for each in stack.objects("lfchg") if each["spec"]["type"] == "Emergency")
    assert follow(company, "lfchg", emergency["metadata"]["name"], until="Ratify").count("Approve") == 1
    runs("ledger", "repaired", 1)

    assert "Bought software" in run("audra", "-n shop report change db-5.0.0")
    run("audra", "-n shop audit verify")
