"""The recipe for signed evidence, as docs/gates/evidence.md prints it, with the real cosign."""

import re
import shlex
import subprocess
from pathlib import Path

import pytest

from tests.documents import ROOT
from tests.e2e.stack import Stack
from tests.e2e.test_evidence import BUILT, KIND, PEOPLE

pytestmark = pytest.mark.embedded

(RECIPE,) = (
    [line.removeprefix("$ ") for line in block.splitlines()]
    for block in re.findall(r"```console\n(.*?)```", (ROOT / "docs/gates/evidence.md").read_text(), re.DOTALL)
    if "$ cosign" in block
)


def test_the_documented_recipe_opens_the_gate_and_a_signed_failure_closes_it(stack: Stack, tmp_path: Path) -> None:
    def shell(command: str) -> None:
        environment = {"PATH": f"{ROOT / '.tools/bin'}:/usr/bin:/bin", "HOME": str(tmp_path), "COSIGN_PASSWORD": ""}
        done = subprocess.run(
            ["/bin/sh", "-c", command], cwd=tmp_path, env=environment, capture_output=True, text=True, check=False
        )
        assert done.returncode == 0, done.stderr

    def follow(version: str, result: str = "PASSED", options: str = "", cosign_options: str = "") -> str:
        """Run the recipe for a release. Returns what ``lockflight attest`` says."""
        reference, digest = stack.chart(version)
        chart = f"{reference.removeprefix('oci://')}@{digest}"
        *preparation, attest = RECIPE
        for command in preparation:
            ours = command.replace("registry.example/charts/payments@sha256:…", chart).replace("PASSED", result)
            shell(ours.replace("cosign attest", f"cosign attest {cosign_options}"))
        attest = attest.replace("payments", stack.name).replace("2.4.0", version)
        _, *arguments = shlex.split(
            f"{attest} {options}".replace("signed.json", shlex.quote(f"{tmp_path}/signed.json"))
        )
        done = stack.lockflight(*arguments, person="petra")
        assert done.returncode == 0, done.stderr
        return done.stdout + done.stderr

    shell("cosign generate-key-pair")
    entry = {"signed": [KIND], "trust": {"keys": [{"name": "ci", "pem": (tmp_path / "cosign.pub").read_text()}]}}
    spec = {"entry": entry, "autoPromote": False}
    stack.install([{"name": "integration", "tier": "Integration", "spec": spec}], people=PEOPLE)

    first = stack.promote(stack.release("1.0.0", evidence=BUILT), "integration")
    follow("1.0.0")
    stack.wait_for_phase(first, "Succeeded")

    # In the format of cosign 2. The second download has both attestations.
    second = stack.promote(stack.release("1.1.0", evidence=BUILT), "integration")
    old_format = "--new-bundle-format=false"
    follow("1.1.0", "FAILED", cosign_options=old_format)
    assert "add --reason" in follow("1.1.0", cosign_options=old_format)
    stack.wait_for_gate(second, "Evidence", "EvidenceFailed")
    follow("1.1.0", options="--reason 'the database was down'", cosign_options=old_format)
    stack.wait_for_phase(second, "Succeeded")
    why = " ".join(stack.lockflight("why", second, "--all", person="jo").stdout.split())
    assert f"{KIND} first Failed, then Passed (by petra): the database was down" in why
