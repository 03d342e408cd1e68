"""A company that writes its process, and adopts its services with the commands of the manual."""

import re
import shlex
from dataclasses import dataclass
from pathlib import Path

from tests.newcomer import ROOT, Newcomer, commands_of

NAMESPACES = ("pay-int", "pay-test", "pay-uat", "pay-prod")
PROCESS = commands_of("docs/process.md").splitlines()
REHEARSAL = (ROOT / "tests/rehearsal.sh").read_text()
SHORTHANDS = "\n".join(line for line in REHEARSAL.splitlines() if re.match(r"\w+\(\)", line))
REHEARSE = """
as admin process rehearse process | kubectl apply -f -
for person in alice bob; do lockflight dev as $person lockflight process approve --yes; done
"""


@dataclass
class Adopter:
    """Its administrator's shell."""

    newcomer: Newcomer
    folder: Path
    registry: str = ""

    def run(self, script: str) -> str:
        login = "export KUBECONFIG=$(lockflight dev as admin printenv KUBECONFIG)"
        tools = f"PATH=$PWD/.tools/bin:$PATH; cd {shlex.quote(str(self.folder))}"
        return self.newcomer.run_script("\n".join((tools, login, SHORTHANDS, script)))

    def publish(self, chart: Path, version: str) -> str:
        """Returns the chart's address without its version."""
        address = re.findall(r"(oci://[^/]+/[^:@]+)", self.newcomer.dev("push", str(chart), "--version", version))[-1]
        self.registry = address.rpartition("/")[0]
        return address

    def pods(self) -> set[str]:
        return set(self.run("kubectl get pods -A -o jsonpath='{.items[*].metadata.uid}'").split())

    def follow(self, commands: list[str]) -> None:
        """Each as the person whose job it is."""
        for command in commands:
            if "cab approve" in command:
                self.run("kubectl -n payments wait lfchg --all --for=jsonpath={.status.planDigest} --timeout=10m")
            if "process approve" in command:
                self.run("kubectl -n payments wait lfenv uat production --for=jsonpath={.status.howToApprove}")
            if " approve" in command:
                self.run(f"for person in alice bob; do lockflight dev as $person {command} --yes; done")
            elif "adopted/releases" in command:
                self.run(f"lockflight dev as jo {command}")
            else:
                self.run(command.replace("oci://registry.example/charts", f"{self.registry} --plain-http"))

    def files(self) -> str:
        return " ".join(file.read_text() for file in self.folder.rglob("*") if file.is_file())
