"""The files and commands of docs/gitops.md, from the first release to an emergency, with nothing but kubectl."""

import re
import shlex
from datetime import UTC, datetime
from pathlib import Path

import yaml

from lockflight.devcluster.state import CommandFailedError
from tests.e2e.stack import EVIDENCE, Stack, eventually
from tests.external.gitops_tools.page import Page

SYNC_OPTIONS = "argocd.argoproj.io/sync-options"
FAILS_IN_PRODUCTION = """
apiVersion: batch/v1
kind: Job
metadata: {name: migrate, annotations: {helm.sh/hook: post-upgrade}}
spec:
  backoffLimit: 0
  template:
    metadata:
      annotations: {lockflight.dev/kwok-fail: "{{ hasSuffix "production" .Release.Namespace }}"}
    spec:
      restartPolicy: Never
      containers: [{name: migrate, image: "{{ .Values.image }}"}]
"""


class Team:
    """It syncs the folder ``delivery`` as Argo CD does, and does what the statuses say."""

    def __init__(self, stack: Stack) -> None:
        self.stack, self.name, self._synced = stack, stack.name, set[tuple[str, str]]()
        self.page = Page("gitops.md", {"payments": stack.name, "registry.example": stack.cluster.registry})
        init = shlex.split(self.page.command("lockflight stack init").partition(" > ")[0])
        printed = stack.lockflight(*init[1:], "--group-prefix", "", person="admin")
        assert printed.returncode == 0, printed.stderr
        self.rules = list(filter(None, yaml.safe_load_all(printed.stdout)))
        self.apply_rules()

    def apply_rules(self) -> None:
        self.stack.cluster.kubectl("apply", "--server-side", "-f", "-", stdin=yaml.safe_dump_all(self.rules))

    def sync(self, *files: str) -> None:
        objects, account = (
            list(yaml.safe_load_all("---\n".join(files))),
            f"--as=system:serviceaccount:{self.name}:gitops",
        )
        for each in objects:
            each["metadata"]["annotations"] = {"argocd.argoproj.io/tracking-id": "delivery"}
        self.stack.kubectl(account, "apply", "--server-side", "-f", "-", stdin=yaml.safe_dump_all(objects))
        in_git = {(each["kind"].lower(), each["metadata"]["name"]) for each in objects}
        left = {each for each in sorted(self._synced - in_git) if not self._prune(account, *each)}
        self._synced = in_git | left

    def _prune(self, account: str, kind: str, name: str) -> bool:
        if "Prune=false" in self.stack.get(kind, name)["metadata"]["annotations"].get(SYNC_OPTIONS, ""):
            return False
        try:
            self.stack.kubectl(account, "delete", f"{kind}s.lockflight.dev", name)
        except CommandFailedError as error:
            # The annotation follows a moment after an object is needed.
            if "lockflight-in-use" not in error.stderr:
                raise
            return False
        return True

    def file(self, version: str) -> str:
        text = self.page.file(f"delivery/{self.name}.yaml").replace("1.0.0", version)
        plan = self.page.file(f"delivery/{self.name}.yaml, in the spec of the ChangeRequest").splitlines()[1]
        return text if version == "1.0.0" else re.sub("rollbackPlan: .*", plan, text)

    def ask(self, start: str) -> str:
        return self.stack.cluster.kubectl(*shlex.split(self.page.command(f"kubectl -n {self.name} {start}"))[1:])

    def follow(self, person: str, kind: str, name: str, field: str) -> None:
        command = eventually(lambda: self.stack.status(kind, name).get(field), f"{field} of {name}")
        filled_in = command.replace("SUMMARY", "It went well").replace("IMPACT", "none")
        self.stack.cluster.kubectl(*shlex.split(filled_in)[1:], person=person)
        eventually(lambda: self.stack.status(kind, name).get(field) != command, f"{field} of {name} to go")

    def release(self, version: str, phase: str = "Succeeded") -> None:
        name = f"{self.name}-{version}"
        self.stack.chart(version)
        self.sync(self.file(version))
        self.follow("carol", "lfpromo", f"{name}-uat", "howToSignOff")
        if version == "1.0.0":
            eventually(lambda: "/status/submissions/-" in self.ask("get lfchg"), "the command that submits")
        self.follow("jo", "lfchg", name, "howToSubmit")
        self.follow("alice", "lfchg", name, "howToApprove")
        self.stack.wait_for_phase(f"{name}-production", phase)

    def runs(self, version: str) -> None:
        eventually(lambda: self.ask("get lfenv") == f"{self.name}-{version}", f"{version} to run")
        assert self.stack.deployed(f"{self.name}-production") == {f"{self.name}-app": f"app-{version}"}


def _add_migration(chart: Path) -> None:
    (chart / "templates/migrate.yaml").write_text(FAILS_IN_PRODUCTION)


def test_git_and_kubectl_are_enough_for_the_second_day(stack: Stack) -> None:
    team, name = Team(stack), stack.name
    team.release("1.0.0")
    team.follow("bob", "lfchg", f"{name}-1.0.0", "howToReview")
    promotions = [f"lfpromo/{name}-1.0.0-{environment}" for environment in ("uat", "production")]
    stack.kubectl("wait", *promotions, "--for=jsonpath={.status.inUse}=false", "--timeout=3m")
    team.release("1.1.0")

    # git revert, once the tool has pruned all that it may.
    team.sync(team.file("1.1.0"))
    team.sync(team.file("1.0.0"))
    stack.wait_for_phase(f"{name}-1.0.0-production", "Rejected")
    assert "runs in" not in stack.condition("lfpromo", f"{name}-1.0.0-integration", "Succeeded")["message"]
    team.runs("1.1.0")

    team.sync(team.file("1.1.0"), team.page.file("delivery/rollback.yaml"))
    stack.wait_for_phase(f"{name}-back-from-1.1.0", "Succeeded")
    team.runs("1.0.0")

    stack.chart("1.2.0", edit=_add_migration)
    team.release("1.2.0", "RolledBack")
    assert "migrate" in team.ask("get lfpromo")
    team.runs("1.0.0")
    cancel = team.page.file(f"delivery/{name}.yaml, in the spec of the failed change").splitlines()[1]
    failed = team.file("1.2.0").replace("  rollbackPlan:", f"  {cancel}\n  rollbackPlan:")
    team.sync(failed)
    team.follow("bob", "lfchg", f"{name}-1.2.0", "howToReview")

    production = next(
        each for each in team.rules if each["kind"] == "Environment" and each["spec"]["tier"] == "Production"
    )
    rule = team.page.file(f"stack/{name}.yaml, in spec.changeControl of the Environment production")
    production["spec"]["changeControl"] |= yaml.safe_load(rule)
    team.apply_rules()
    stack.chart("1.0.1")
    opened = f'openedAt: "{datetime.now(UTC):%Y-%m-%dT%H:%M:00Z}"'
    team.sync(failed, re.sub('openedAt: ".*"', opened, team.page.file("delivery/inc-77.yaml")))
    team.follow("jo", "lfchg", "inc-77", "howToSubmit")
    team.follow("alice", "lfchg", "inc-77", "howToApprove")
    stack.wait_for_phase(f"{name}-1.0.1-production", "Succeeded")
    team.runs("1.0.1")
    team.follow("carol", "lfpromo", f"{name}-1.0.1-uat", "howToSignOff")
    team.follow("bob", "lfchg", "inc-77", "howToApprove")
    team.follow("bob", "lfchg", "inc-77", "howToReview")
    eventually(lambda: stack.status("lfchg", "inc-77")["phase"] == "Closed", "the emergency to close")


def test_the_commands_for_evidence_and_for_an_external_step_work(stack: Stack) -> None:
    petra = [{"kind": "User", "name": "petra"}]
    stack.install([{"name": "integration", "tier": "Integration"}], people={"attesters": {"ops": petra}})
    step = {"name": "load", "external": {"role": "ops", "description": "Load the tariffs.", "timeout": "1h"}}
    components = [{"name": "app", "chart": {"oci": stack.chart()[0], "version": "1.0.0"}}, step]
    source = {"branch": "main", "tag": "v1.0.0"}
    spec = {"application": stack.name, "version": "1.0.0", "source": source, "components": components}
    evidence = [{"type": kind, "result": "Passed"} for kind in EVIDENCE[1:]]
    stack.create("Release", f"{stack.name}-1.0.0", {**spec, "evidence": evidence})
    promotion = stack.promote(f"{stack.name}-1.0.0", "integration")

    def commands() -> list[str]:
        rows = stack.status("lfpromo", promotion).get("forecast", {}).get("waitingFor", [])
        # Until the release has its digest, only lockflight can add evidence.
        return [row["command"] for row in rows if row.get("command", "").startswith("kubectl")]

    eventually(lambda: len(commands()) == 1, "the command for the missing evidence")
    stack.cluster.kubectl(*shlex.split(commands()[0].replace("RESULT", "Passed"))[1:], person="jo")
    command = eventually(lambda: stack.status("lfpromo", promotion).get("howToAttest"), "the step")
    stack.cluster.kubectl(*shlex.split(command.replace("RESULT", "Passed"))[1:], person="petra")
    assert "howToAttest" not in stack.wait_for_phase(promotion, "Succeeded")
