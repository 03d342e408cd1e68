"""A vendor's chart under the rules that ``process init --bought`` writes."""

import csv
import json
import tarfile
from pathlib import Path
from typing import Any

import pytest

from tests.scans import DIGEST, stored_findings
from tests.workflow.bank import BOARD
from tests.workflow.company import Company
from tests.workflow.played_once import copy_of
from tests.workflow.targets.test_clusters import connect
from tests.workflow.world import ROOT

CHARTS = "https://charts.vendor.example/stable"
IMAGES = "registry.vendor.example/db"
IMAGE = f"{IMAGES}:16@{DIGEST}"
BOUGHT = f"--bought=payments={CHARTS}/db,{IMAGES}"
_READY: dict[str, Company] = {}


async def _company(folder: Path) -> Company:
    if not _READY:
        company = _READY["new"] = Company(folder, "2027-01-11T09:00", "--first-release", "2027-01-26", BOUGHT)
        company.unreported = {"regression", "performance", "security"}
        company.helm.without_tests.add("payments-app")
        await company.settle()
        await company.approve_rules()
    return copy_of(_READY["new"])


async def _release(company: Company, version: str, chart: str = f"{CHARTS}/db", image: str = IMAGE, **spec: Any) -> str:
    repository, _, name = chart.rpartition("/")
    address = {"repository": repository, "name": name, "version": version}
    parts = [{"name": "app", "chart": address | {"digest": company.charts.publish(chart, version)}}]
    parts[0]["values"] = {"image": image}
    await company.create(
        "Release", f"payments-{version}", {"application": "payments", "version": version, "components": parts, **spec}
    )
    await company.settle()
    return f"payments-{version}"


async def _scan(company: Company, release: str, findings: dict[str, str] | None = None) -> None:
    report = {"type": "image-scan", "image": DIGEST, "scanner": "trivy", "scannedAt": company.clock.now().isoformat()}
    report |= {"by": "ci", "findings": stored_findings(findings or {})}
    await company._append(await company.raw("Release", release), "scanReports", report)
    await company.advance(seconds=1)


async def _in_uat(folder: Path) -> Company:
    company = await _company(folder)
    release = await _release(company, "1.0.0")
    await _scan(company, release)
    await company.sign_off(f"{release}-system-test", "quinn", "qa")
    await company.ask("chg-1", release)
    await company.until("2027-01-20")
    await company.accept(release, "business")
    return company


async def _live(folder: Path) -> Company:
    if "live" not in _READY:
        company = await _in_uat(folder)
        company.decide("ChangeRequest", "payments", "chg-1", *BOARD)
        await company.until("2027-01-26")
        assert await company.running("production") == {"app": "1.0.0"}
        _READY["live"] = company
    return copy_of(_READY["live"])


async def _gate(company: Company, promotion: str, name: str) -> dict[str, Any]:
    return next(each for each in (await company.status("Promotion", promotion))["gates"] if each["name"] == name)


async def test_it_is_asked_for_a_scan_and_sign_offs_but_for_no_branch_or_test(tmp_path: Path) -> None:
    company = await _company(tmp_path)
    release = await _release(company, "1.0.0")
    assert await company.running("integration") == {"app": "1.0.0"}
    assert await company.gate(f"{release}-system-test", "Evidence") == "ScanMissing"
    assert (await company.status("Release", release)).get("obstacles", []) == []
    lines = (f"why {release}", f"plan {release} --env production", f"env show system-test --release {release}")
    said = "\n".join([await company.run("jo", line, exit_code=None) for line in lines])
    assert f"attest {release} --scan" in said
    assert [each for each in ("unit-tests", "regression", "performance", "merged to") if each in said] == []

    await _scan(company, release, {"CVE-1": "Critical"})
    assert await company.gate(f"{release}-system-test", "Evidence") == "FindingsNotWaived"


async def test_order_sign_offs_and_the_board_apply(tmp_path: Path) -> None:
    company = await _company(tmp_path)
    release = await _release(company, "1.0.0")
    await _scan(company, release)
    promotion = await company.promote(release, "production")
    await company.settle()
    assert (await company.status("Promotion", f"{release}-system-test"))["phase"] == "AwaitingSignOff"
    assert await company.gate(promotion, "Order") == "UpstreamNotPassed"
    assert await company.gate(promotion, "ChangeControl") == "NoMatchingChange"


async def test_approvers_read_that_it_is_bought(tmp_path: Path) -> None:
    company = await _in_uat(tmp_path)
    for line in ("diff chg-1", "cab agenda", "approve chg-1 --role cab --yes"):
        said = await company.run("alice", line)
        assert "bought software" in said.lower(), line
        assert [each for each in ("unit-tests", "performance", "commits for") if each in said] == [], line


async def test_auditors_read_it_also_after_the_baseline_has_changed(tmp_path: Path) -> None:
    company = await _live(tmp_path)
    for name in ("integration", "system-test", "uat", "production"):
        entry = company.cluster.raw("Environment", ROOT, name)["spec"]["entry"]
        await company.edit_rule("Environment", name, entry={key: entry[key] for key in entry if key != "bought"})
    await company.approve_rules()
    for line in ("report change chg-1", "report release payments-1.0.0", "audit show chg-1"):
        said = await company.run("audra", line)
        assert "bought software" in said.lower(), line
    await company.run("audra", f"audit export --to {tmp_path}/pack.tar.gz")
    with tarfile.open(tmp_path / "pack.tar.gz") as pack:
        record = pack.extractfile(next(name for name in pack.getnames() if name.endswith("changes/payments/chg-1.md")))
        assert record is not None
        assert f"| Bought software | from {CHARTS}/db" in record.read().decode()
    await company.run("audra", f"audit export --quarter 2027-Q1 --to {tmp_path}/quarter")
    (row,) = csv.DictReader((tmp_path / "quarter/changes.csv").read_text().splitlines())
    assert row["Bought from"] == f"{CHARTS}/db"
    starts = [each["spec"] for each in company.cluster.all_raw() if each["spec"].get("action") == "Applied"]
    assert [each["facts"]["bought"] for each in starts if "facts" in each] == [[f"{CHARTS}/db"]] * 4


@pytest.mark.parametrize(
    ("chart", "image", "lacking"),
    [
        (f"{CHARTS}/db-fork", IMAGE, f"{CHARTS}/db-fork"),
        (f"{CHARTS}-ours/db", IMAGE, f"{CHARTS}-ours/db"),
        (f"{CHARTS}/db", f"{IMAGES}-ours@{DIGEST}", f"{IMAGES}-ours"),
        (f"{CHARTS}/db", f"{IMAGES}/ours@{DIGEST}", f"{IMAGES}/ours"),
        (f"{CHARTS}/db", f"registry.vendor.example.org/db@{DIGEST}", "registry.vendor.example.org/db"),
    ],
)
async def test_any_other_chart_or_image_follows_the_ordinary_rules(
    tmp_path: Path, chart: str, image: str, lacking: str
) -> None:
    company = await _company(tmp_path)
    release = await _release(company, "1.0.0", chart, image)
    assert await company.running("integration") == {}
    said = await company.run("jo", f"why {release}", exit_code=None)
    assert "next: kubectl -n lockflight-system edit lfenv integration" in said
    assert "attest" not in said
    assert f"entry.bought lacks {lacking}; spec.source.branch is missing" in " ".join(said.split())


async def test_with_an_image_of_ours_it_passes_with_a_branch_and_our_tests(tmp_path: Path) -> None:
    company = await _company(tmp_path)
    evidence = [{"type": kind, "result": "Passed"} for kind in ("unit-tests", "static-analysis")]
    ours = f"registry.example/ours@{DIGEST}"
    release = await _release(company, "1.0.0", image=ours, source={"branch": "main"}, evidence=evidence)
    status = await company.status("Promotion", f"{release}-integration")
    assert (status["phase"], status.get("bought")) == ("AwaitingVerification", None)


async def test_an_image_that_only_the_values_of_one_environment_add_counts_there(tmp_path: Path) -> None:
    company = await _company(tmp_path)
    ours = {"system-test": {"values": {"image": f"registry.example/ours@{DIGEST}"}}}
    release = await _release(company, "1.0.0", environments=ours)
    await _scan(company, release)
    assert (await company.running("integration"), await company.running("system-test")) == ({"app": "1.0.0"}, {})
    assert await company.gate(f"{release}-system-test", "Source") == "NotBought"


async def test_it_goes_on_once_the_baseline_lists_its_image(tmp_path: Path) -> None:
    company = await _company(tmp_path)
    await _release(company, "1.0.0", image=f"busybox@{DIGEST}")
    entry = company.cluster.raw("Environment", ROOT, "integration")["spec"]["entry"]
    wider = [each | {"images": [IMAGES, "docker.io/library/busybox"]} for each in entry["bought"]]
    await company.edit_rule("Environment", "integration", entry=entry | {"bought": wider})
    assert await company.running("integration") == {"app": "1.0.0"}


async def test_a_stack_cannot_say_what_is_bought(tmp_path: Path) -> None:
    company = await _company(tmp_path)
    own = {"application": "payments", "charts": [f"{CHARTS}/fork"], "images": [IMAGES]}
    await company.edit("Environment", "integration", entry={"bought": [own]})
    await _release(company, "1.0.0", f"{CHARTS}/fork")
    assert await company.running("integration") == {}
    assert "only a baseline says what is bought" in json.dumps(await company.status("Environment", "integration"))


async def test_buying_another_application_leaves_approvals_in_force(tmp_path: Path) -> None:
    company = await _in_uat(tmp_path)
    before = (await company.status("ChangeRequest", "chg-1"))["planDigest"]
    entry = company.cluster.raw("Environment", ROOT, "production")["spec"]["entry"]

    async def digest_with(*bought: dict[str, Any]) -> str:
        await company.edit_rule("Environment", "production", entry=entry | {"bought": list(bought)})
        await company.approve_rules()
        return str((await company.status("ChangeRequest", "chg-1"))["planDigest"])

    (own,) = entry["bought"]
    assert await digest_with(own, own | {"application": "queue"}) == before
    assert await digest_with({key: own[key] for key in own if key != "scan"}) != before


async def test_an_emergency_needs_no_branch_and_owes_no_test(tmp_path: Path) -> None:
    company = await _live(tmp_path)
    await company.run(
        "jo", "emergency deploy payments-1.0.1 --env production --incident I-7 --name i-7 --set replicas=4 --yes"
    )
    await company.run("erin", "approve i-7 --role ecab --yes")
    await company.advance(minutes=1)
    assert await company.running("production") == {"app": "1.0.1"}
    debts = (await company.status("ChangeRequest", "i-7"))["debts"]
    assert "Evidence" not in {each["gate"] for each in debts}


@pytest.mark.parametrize(
    ("options", "release", "change"),
    [
        ("--version 1.0.1 --hotfix-of payments-1.0.0", "payments-1.0.1", {"hotfix": {"defect": "DB-1"}}),
        ("--version 1.0.0+cfg.1 --based-on payments-1.0.0", "payments-1.0.0-cfg.1", {}),
    ],
)
async def test_hotfixes_and_new_values_need_no_branch(
    tmp_path: Path, options: str, release: str, change: dict[str, Any]
) -> None:
    company = await _live(tmp_path)
    await company.run("jo", f"release create --application payments {options} --set replicas=4")
    await company.ask("chg-2", release, "HelmRollback", **change)
    company.decide("ChangeRequest", "payments", "chg-2", *BOARD)
    await company.settle()
    await company.sign_off(f"{release}-system-test", "quinn", "qa")
    await company.settle()
    await company.accept(release, "business")
    await company.until("2027-02-02")
    status = await company.status("Promotion", f"{release}-production")
    assert (status["phase"], status["bought"]) == ("Succeeded", [f"{CHARTS}/db"])


@pytest.mark.parametrize(
    ("image", "phase", "bought"),
    [(IMAGE, "Succeeded", [f"{CHARTS}/db"]), (f"registry.example/ours@{DIGEST}", "AwaitingVerification", None)],
)
async def test_an_image_of_ours_in_one_cluster_counts_for_all(
    tmp_path: Path, image: str, phase: str, bought: list[str] | None
) -> None:
    company = await _company(tmp_path)
    for name in ("eu", "us"):
        await connect(company, name)
        labels = {"stack": "payments", "environment": "integration", "tier": "Integration"}
        company.cluster.put_namespace(f"{name}/payments-integration", **labels)
    places = {"target": {"clusters": ["eu", "us"]}, "clusters": {"eu": {"values": {"image": image}}}}
    await company.edit("Environment", "integration", **places)
    evidence = [{"type": kind, "result": "Passed"} for kind in ("unit-tests", "static-analysis")]
    release = await _release(company, "1.0.0", source={"branch": "main"}, evidence=evidence)
    await company.advance(minutes=1)
    status = await company.status("Promotion", f"{release}-integration")
    assert (status["phase"], status.get("bought")) == (phase, bought)
