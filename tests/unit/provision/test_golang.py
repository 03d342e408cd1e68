"""Programs are built from what `tools/go.mod` pins."""

import re
import subprocess
import sys
from pathlib import Path

import pytest
from provision.environment import Environment
from provision.golang import GoBuild, Progress, numbers, program_name, required_modules, version_flags
from provision.programs import PACKAGES, VERIFIER
from provision.steps import ProvisionError, Step, spoken

from tests.documents import ROOT
from tests.unit.provision.conftest import Checkout


def test_every_pinned_program_is_built_and_no_other() -> None:
    pinned = re.findall(r'_ "(\S+)"', (ROOT / "tools/tools.go").read_text())
    ours = {f"./{path.parent.name}" for path in (ROOT / "tools").glob("*/main.go")}
    assert sorted([*PACKAGES.values(), *(package[1:] for package in VERIFIER.values())]) == sorted({*pinned, *ours})


def test_the_verifier_has_the_versions_of_the_other_programs_where_it_can() -> None:
    ours, theirs = (required_modules(ROOT / folder / "go.mod") for folder in ("tools/sigstore-verifier", "tools"))
    assert not [name for name in ours.keys() & theirs.keys() if numbers(ours[name]) < numbers(theirs[name])]


def test_the_demo_does_not_wait_for_programs_that_it_can_do_without(checkout: Checkout) -> None:
    assert checkout.prepare("--demo").returncode == 0
    assert {file.name for file in checkout.bin.iterdir() if file.is_file()} == set(PACKAGES) - {"celcheck"}
    assert checkout.prepare().returncode == 0
    assert checkout.log()[-3:] == [
        "go build ./celcheck",
        "go build ../sigstore-verifier",
        "go build github.com/sigstore/cosign/v3/cmd/cosign",
    ]


def test_make_test_does_not_wait_for_programs_that_only_other_tests_start(checkout: Checkout) -> None:
    assert checkout.prepare("--quick").returncode == 0
    assert {file.name for file in checkout.bin.iterdir() if file.is_file()} == {*PACKAGES} - {"celcheck"}
    assert checkout.prepare().returncode == 0
    assert checkout.log()[-3:] == [
        "go build ./celcheck",
        "go build ../sigstore-verifier",
        "go build github.com/sigstore/cosign/v3/cmd/cosign",
    ]


def test_a_program_of_ours_is_built_again_when_its_source_changes(checkout: Checkout) -> None:
    assert checkout.prepare("--only", "helm,celcheck").returncode == 0
    (checkout.root / "tools/celcheck/main.go").write_text("package main // changed\n")
    assert checkout.prepare("--only", "helm,celcheck").returncode == 0
    assert checkout.log()[-1] == "go build ./celcheck"


def test_a_changed_go_test_runs_again_and_builds_no_program(checkout: Checkout) -> None:
    def set_up_and_check() -> list[str]:
        before = len(checkout.log())
        assert checkout.prepare("--only", "helm-engine").returncode == 0
        subprocess.run([sys.executable, checkout.root / "tools/vet.py"], env=checkout.env, check=True)
        return checkout.log()[before:]

    assert "go build ./helm-engine" in set_up_and_check()
    assert set_up_and_check() == []
    (checkout.root / "tools/helm-engine/gone_test.go").write_text("package main // changed\n")
    assert set_up_and_check() == ["go vet ./helm-engine", "go test ./helm-engine"]


def test_programs_are_told_the_versions_that_go_mod_requires(tmp_path: Path) -> None:
    go_mod = tmp_path / "go.mod"
    go_mod.write_text("go 1.30.1\n\nrequire (\n\thelm.sh/helm/v4 v4.9.2\n\tk8s.io/kubernetes v1.41.7\n)\n")
    modules = required_modules(go_mod)
    flags = version_flags(modules)
    assert modules["go"] == "1.30.1"
    assert "-X k8s.io/component-base/version.gitVersion=v1.41.7" in flags
    assert "-X k8s.io/client-go/pkg/version.gitMinor=41" in flags
    assert "-X helm.sh/helm/v4/internal/version.version=v4.9.2" in flags


def test_a_new_version_of_a_module_makes_other_programs(checkout: Checkout) -> None:
    build = GoBuild(checkout.root / "tools", checkout.root / ".tools", Environment(checkout.root))
    before = build.recipe(PACKAGES["helm"])
    with (checkout.root / "tools/go.sum").open("a") as file:
        file.write("example.org/new v1.0.0 h1:x\n")
    assert build.recipe(PACKAGES["helm"]) != before


@pytest.mark.parametrize(
    ("version", "enough"), [("go1.26.0", True), ("go1.27", True), ("go1.26.8", True), ("go1.25.9", False), ("", False)]
)
def test_a_go_version_older_than_go_mod_requires_is_not_used(version: str, *, enough: bool) -> None:
    assert (numbers(version) >= numbers("1.26.0")) is enough


def test_go_calls_a_program_by_its_last_folder_without_the_major_version() -> None:
    assert program_name("go.etcd.io/etcd/server/v3") == "server"
    assert program_name("k8s.io/kubernetes/cmd/kubectl") == "kubectl"


def test_the_remaining_time_is_estimated_from_the_remaining_sources(monkeypatch: pytest.MonkeyPatch) -> None:
    now = 100.0
    monkeypatch.setattr("provision.golang.time.monotonic", lambda: now)
    progress = Progress({"tiny": 10, "small": 990, "large": 3000})
    now += 60
    progress.begins("tiny")
    assert progress.seconds_left() is None, "it is too early for an estimate"
    progress.begins("small")
    assert progress.seconds_left() == 900, "a quarter of the sources takes a sixteenth of the time"
    assert spoken(180) == "about 3 min"
    assert spoken(31) == "about 30 s"


def test_a_failing_command_shows_the_end_of_its_output() -> None:
    with pytest.raises(ProvisionError, match=r"failed with exit code 3\nsh -c(.|\n)*cannot find it"):
        Step("Trying").run(["sh", "-c", "echo cannot find it; exit 3"])
