"""The files and commands of docs/kubectl.md, each run by the person whose job it is."""

import re
import subprocess
from datetime import UTC, datetime
from typing import Any

import yaml

from tests.documents import ROOT
from tests.e2e.stack import Stack, eventually
from tests.external.gitops_tools.page import Page

_ROW = re.compile(r"^\| (\w+) .*\| `(/status/.*)` \| `(.*)` \|$", re.MULTILINE)
DECISIONS = {
    verb: f'[{{"op":"add","path":"{path}","value":{value}}}]'
    for verb, path, value in _ROW.findall((ROOT / "docs/kubectl.md").read_text())
}
"""The patches in the page's table, by the first word of their row."""


class Readers:
    """The people of a stack that was installed as the page says."""

    def __init__(self, stack: Stack) -> None:
        names = {
            "payments": stack.name,
            "registry.example": stack.cluster.registry,
            "charts/lockflight-stack": str(ROOT / "charts/lockflight-stack"),
            "2026-12-01T03:12": f"{datetime.now(UTC):%Y-%m-%dT%H:%M}",
        }
        self.stack, self.page, self.change = stack, Page("kubectl.md", names), f"{stack.name}-1.0.0-production"
        for file in ("stack.yaml", "release.yaml", "emergency.yaml", "rollback.yaml"):
            (stack.folder / file).write_text(self.page.file(file))
        stack.chart("1.0.0")
        self.shell("admin", self.page.command("helm upgrade"))

    def shell(self, person: str, command: str) -> str:
        cluster = self.stack.cluster
        environment = {**cluster.env, "KUBECONFIG": str(cluster.kubeconfig(person))}
        return subprocess.check_output(["sh", "-c", command], cwd=self.stack.folder, env=environment, text=True)

    def run(self, person: str, start: str) -> str:
        return self.shell(person, self.page.command(f"kubectl -n {self.stack.name} {start}"))

    def decide(self, person: str, verb: str) -> None:
        patch = ("--subresource=status", "--type=json", "-p", DECISIONS[verb])
        self.stack.kubectl("patch", "lfchg", self.change, *patch, person=person)

    def step(self, change: str, action: str, count: int | None = None) -> dict[str, Any]:
        """Wait until a change asks for this action."""

        def found() -> list[dict[str, Any]]:
            steps = self.stack.status("lfchg", change).get("nextSteps", ())
            return [each for each in steps if each["action"] == action and count in (None, each.get("count"))]

        return eventually(found, f"the step {action} of {change}")[0]

    def wait_for(self, change: str, field: str, text: str) -> None:
        eventually(lambda: text in self.stack.status("lfchg", change).get(field, ""), f"{text} in {field} of {change}")


def test_a_release_an_emergency_and_a_rollback(stack: Stack) -> None:
    people, name = Readers(stack), stack.name
    people.run("jo", "apply --server-side -f release.yaml")
    for person, environment in (("quinn", "system-test"), ("carol", "uat")):
        stack.wait_for_phase(f"{name}-1.0.0-{environment}", "AwaitingSignOff")
        assert f"sign off {name}-1.0.0 in {environment}" in people.run("jo", "get lfpromo")
        eventually(lambda: "/status/signOffs/-" in people.run("jo", "get lfrel"), "its command")
        people.run(person, f"patch lfpromo {name}-1.0.0-{environment}")
        stack.wait_for_phase(f"{name}-1.0.0-{environment}", "Succeeded")
    for person in ("alice", "bob"):
        assert "Deployment" in people.run(person, f"get lfchg {people.change}")
        people.run(person, "patch lfchg")
    stack.wait_for_phase(people.change, "Succeeded")
    people.wait_for(people.change, "phase", "Review")
    people.decide("bob", "review")
    people.wait_for(people.change, "phase", "Closed")

    stack.chart("1.0.1")
    people.run("jo", "apply --server-side -f emergency.yaml")
    people.shell("erin", eventually(lambda: people.run("erin", "get lfchg inc-77"), "the command that approves"))
    stack.wait_for_phase(f"{name}-1.0.1-production", "Succeeded")
    assert stack.deployed(f"{name}-production") == {f"{name}-app": "app-1.0.1"}
    people.step("inc-77", "Ratify", 2)
    people.shell("alice", people.run("alice", "get lfchg inc-77"))
    people.step("inc-77", "Ratify", 1)

    people.run("jo", "apply --server-side -f rollback.yaml")
    stack.wait_for_phase("back-to-1.0.0", "Succeeded")
    assert stack.deployed(f"{name}-production") == {f"{name}-app": "app-1.0.0"}


def test_the_other_decisions(stack: Stack) -> None:
    people = Readers(stack)
    people.run("jo", "apply --server-side -f release.yaml")
    people.wait_for(people.change, "howToApprove", "kubectl")
    people.decide("jo", "submit")
    people.decide("bob", "defer")
    people.wait_for(people.change, "howToSubmit", "ANSWER")
    people.decide("jo", "answer")
    eventually(lambda: "howToSubmit" not in stack.status("lfchg", people.change), "the answer to count")
    people.run("alice", "patch lfchg")
    people.step(people.change, "Approve", 1)
    people.decide("alice", "withdraw")
    people.step(people.change, "Approve", 2)
    people.decide("bob", "reject")
    people.wait_for(people.change, "phase", "Rejected")

    # The rejection of docs/changes.md.
    objects, second = yaml.safe_load_all(people.page.file("release.yaml")), f"{stack.name}-1.1.0-production"
    spec = next(each["spec"] for each in objects if each["kind"] == "ChangeRequest")
    stack.create("ChangeRequest", second, spec, person="jo")
    people.wait_for(second, "howToApprove", "kubectl")
    (rejection,) = (each for each in Page("changes.md", {"payments": stack.name}).commands() if '"Rejected"' in each)
    people.shell("bob", rejection)
    people.wait_for(second, "phase", "Rejected")
