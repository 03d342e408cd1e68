"""`release create --dry-run` and `diff -f` under the rules that `process init` writes."""

import json
from pathlib import Path
from typing import Any

import pytest
import yaml

from tests.workflow.company import Company, live
from tests.workflow.previews import preview
from tests.workflow.releases.test_bought_software import BOUGHT, CHARTS, IMAGE
from tests.workflow.terminal import run_as
from tests.workflow.world import ROOT

_EVIDENCE = " ".join(f"--evidence {each}=Passed" for each in ("static-analysis", "unit-tests", "integration-tests"))


async def _printed(company: Company, options: str) -> dict[str, Any]:
    line = f"release create --application payments {options} {_EVIDENCE} --dry-run"
    result = await run_as(company, "jo", line.split(), company.stack)
    assert result.exit_code == 0, result.output
    return dict(yaml.safe_load(result.stdout))


async def _found(company: Company, *documents: dict[str, Any], code: int = 0) -> Any:
    result = await preview(company, *documents, options="-o json")
    assert result.exit_code == code, result.output
    return json.loads(result.stdout)


@pytest.mark.parametrize(
    "options",
    [
        "--version 1.0.0+cfg.1 --based-on payments-1.0.0",
        "--version 1.0.1 --chart oci://registry.example/app:1.0.0 --branch main --tag v1.0.1",
    ],
)
async def test_an_ordinary_release_is_not_refused(tmp_path: Path, options: str) -> None:
    company = await live(tmp_path)
    data = await _found(company, await _printed(company, f"{options} --set replicaCount=3"))
    assert [each["environment"] for each in data["plans"]] == ["integration", "system-test", "uat", "production"]
    assert {change["new"] for each in data["plans"] for change in each["changes"]} == {"3"}
    assert data["warnings"] == []


async def test_a_hotfix_may_displace_a_higher_version_that_is_being_tested(tmp_path: Path) -> None:
    company = await live(tmp_path)
    await company.build("payments", "1.1.0")
    options = "--version 1.0.1 --hotfix-of payments-1.0.0 --branch main --tag v1.0.1 --set replicaCount=3"
    data = await _found(company, await _printed(company, options))
    assert [change["new"] for change in data["plans"][-1]["changes"]] == ["3"]


async def test_the_values_of_a_stack_are_previewed_as_its_environments(tmp_path: Path) -> None:
    company = await live(tmp_path)
    values = yaml.safe_load((tmp_path / "teams/payments.yaml").read_text())
    assert (await _found(company, values))["objects"] == []

    production = values["environments"][-1].setdefault("spec", {})
    production["values"] = {"replicaCount": 5}
    data = await _found(company, values)
    assert [(each["environment"], each["changes"][0]["new"]) for each in data["plans"]] == [("production", "5")]
    assert "once it is approved" in data["warnings"][0]["message"]

    production["entry"] = {"branches": ["*"]}
    assert "entry.branches" in (await _found(company, values, code=1))["refused"][0]["message"]


async def test_an_edit_of_a_baseline_counts_for_the_new_release(tmp_path: Path) -> None:
    company = await live(tmp_path)
    new = await _printed(company, "--version 1.0.1 --chart oci://registry.example/app:1.0.0 --branch main --tag v1.0.1")
    stored = company.cluster.raw("Environment", ROOT, "production")
    spec = {**stored["spec"], "entry": {**stored["spec"]["entry"], "branches": ["release/*"]}}
    baseline = {**stored, "metadata": {"name": "production", "namespace": ROOT}, "spec": spec, "status": {}}
    (refusal,) = (await _found(company, new, baseline, code=1))["refused"]
    assert (refusal["environments"], "only release/* may enter" in refusal["message"]) == (["production"], True)


async def test_bought_software_needs_no_branch_unless_it_brings_another_image(tmp_path: Path) -> None:
    company = Company(tmp_path, "2027-01-11T09:00", BOUGHT)
    await company.settle()
    await company.approve_rules()
    company.charts.publish(f"{CHARTS}/db", "1.0.0")
    line = f"release create --application payments --version 1.0.0 --chart {CHARTS}/db --dry-run --set"
    other = IMAGE.replace("vendor", "stranger")
    printed = [await run_as(company, "jo", [*line.split(), f"image={each}"], company.stack) for each in (IMAGE, other)]
    bought, unlisted = (yaml.safe_load(each.stdout) for each in printed)

    assert (await _found(company, bought))["plans"][-1]["notes"][0].startswith(f"Bought software from {CHARTS}/db")
    refused = (await _found(company, unlisted, code=1))["refused"]
    assert all("entry.bought lacks registry.stranger.example/db" in each["message"] for each in refused)
