"""What `make test` and CI must not leave out."""

import re
from pathlib import Path

import pytest
import yaml

from lockflight.admission.shipped import policies
from lockflight.api import reasons
from lockflight.policy.gates import GATES
from tests.documents import ROOT
from tests.integration.admission.attacks import ATTACKS
from tests.slow import BROAD, CORE, EXCEPT, PARTS, SLOW, is_slow, part_of


def in_make_test(module: Path) -> bool:
    return not is_slow(module.relative_to(ROOT).as_posix())


@pytest.mark.parametrize("pattern", [*SLOW, *BROAD, *EXCEPT, *CORE])
def test_the_list_of_slow_modules_names_only_what_exists(pattern: str) -> None:
    assert any(ROOT.glob(pattern))


def test_a_new_scenario_runs_for_every_change_but_not_in_make_test() -> None:
    assert {part_of(f"tests/{folder}/test_new.py") for folder in ("workflow", "workflow/histories")} == {"core"}


def test_make_test_uses_no_program_that_it_does_not_set_up() -> None:
    uses = re.compile(r'TOOLS / "cosign"|\$ cosign|bin/celcheck|^from (playwright|tests\.browser)', re.MULTILINE)
    folders = ("contract", "e2e", "integration", "compatibility", "unit", "workflow")
    modules = [each for folder in folders for each in (ROOT / "tests" / folder).rglob("test_*.py")]
    assert [each.name for each in modules if in_make_test(each) and uses.search(each.read_text())] == ["test_ci.py"]


def test_make_test_has_all_tests_of_the_gates() -> None:
    modules = list((ROOT / "tests/unit/policy/gates").glob("test_gate*.py"))
    assert [module.name for module in modules if not in_make_test(module)] == []


def test_make_test_names_every_gate_in_a_scenario() -> None:
    modules = [*(ROOT / "tests/workflow").rglob("test_*.py"), *(ROOT / "tests/unit/policy").rglob("test_*.py")]
    text = "".join(module.read_text() for module in modules if in_make_test(module))
    named = {getattr(reasons, name, None) for name in re.findall(r"\breasons\.([A-Z_]+)\b", text)}
    assert [gate for gate in GATES if gate not in named and f'"{gate}"' not in text] == []


WITHOUT_ATTACK = {
    "freeze-place": "test_freeze_place.py",
    "guard-changes": "test_guard.py",
    "notifiers": "test_strict_clients.py",
    "null-values": "test_null_values.py",
    "on-call-job": "test_on_call_job.py",
    "releases": "test_strict_clients.py",
}
"""Where a policy is tested that warns, guards against a slip, or has nothing to refuse while the API server stamps."""


@pytest.mark.parametrize("policy", [name.removesuffix(".yaml") for name in policies()])
def test_make_test_has_every_admission_policy_on_a_real_api_server(policy: str) -> None:
    modules = {attack.policy: "test_attacks.py" for attack in ATTACKS} | WITHOUT_ATTACK
    module = "test_stamps.py" if policy.startswith("stamp") else modules[policy]
    assert in_make_test(ROOT / "tests/integration/admission" / module)


def test_make_test_has_the_main_job_on_a_real_api_server() -> None:
    assert in_make_test(ROOT / "tests/e2e/test_main_job.py")


def test_each_part_has_tests_for_kind_that_can_run_on_the_real_node() -> None:
    """pytest fails if it selects nothing, and a tag would then publish nothing."""
    texts = {module.name: module.read_text() for module in (ROOT / "tests/e2e").glob("test_*.py")}
    marked = {name: text for name, text in texts.items() if "mark.real_pods" in text}
    assert {part_of(f"tests/e2e/{name}") for name in marked} == set(PARTS)
    assert [name for name, text in marked.items() if re.search(r"mark\.(embedded|own_cluster)", text)] == []


def test_tests_that_start_a_control_plane_are_left_out_on_other_clusters() -> None:
    starts = re.compile(r"Cluster\.up\(|tests\.e2e\.targets|tests\.packaged")
    texts = {module.name: module.read_text() for module in (ROOT / "tests/e2e").glob("test_*.py")}
    unmarked = [name for name, text in texts.items() if starts.search(text) and "mark.embedded" not in text]
    assert unmarked == [], "add pytest.mark.embedded to pytestmark"


def test_the_tests_run_on_the_python_of_the_image() -> None:
    (version,) = re.findall(r"^ARG PYTHON_IMAGE=\S+python:(\d+\.\d+)", (ROOT / "Dockerfile").read_text(), re.MULTILINE)
    assert version == (ROOT / ".python-version").read_text().strip()


@pytest.mark.parametrize("workflow", sorted((ROOT / ".github/workflows").iterdir()), ids=lambda path: path.name)
def test_a_job_names_the_version_of_its_runner(workflow: Path) -> None:
    """What an image with the label `latest` contains changes without a commit of ours."""
    jobs = yaml.safe_load(workflow.read_text())["jobs"]
    assert [name for name, job in jobs.items() if "latest" in job.get("runs-on", "")] == []
