"""No command that decides ignores an option silently, or takes a placeholder for a statement."""

import re
import shlex
from collections.abc import Iterator

import click
import pytest

from lockflight.cli.commands import GlobalOption
from lockflight.cli.main import cli
from lockflight.policy.common.placeholders import PLACEHOLDERS
from tests.documents import ROOT as REPOSITORY
from tests.unit.cli import test_attest, test_attest_release, test_emergency
from tests.unit.cli.fakes import (
    DIGEST,
    STACK,
    FakeApi,
    change,
    environment,
    freeze,
    obj,
    promotion,
    proof,
    release,
    run,
)
from tests.unit.cli.test_process import WAITING
from tests.workflow.world import ROOT

STEP, BUILD = test_attest.NAME, test_attest_release.NAME
VERSION = "--generation 7 | --plan sha256:0"
DECIDE = f"--role ecab | --comment x | --on-behalf-of bob | {VERSION}"
ON_RULE = "--role ecab | --comment x"
TRIED = {
    "approve chg-1042 --role cab --yes": f"{DECIDE} | --condition x | --accept-loss fix | --take-back 0",
    "reject chg-1042 --role cab --yes": DECIDE,
    "withdraw chg-1042 --role cab --yes": f"{DECIDE} | --take-back 0",
    "confirm conditional --role cab --yes": f"{DECIDE} | --only 5",
    "cab approve --role cab --yes": f"{ON_RULE} | --on-behalf-of bob | --condition x | --except chg-1042 | "
    "--selector team=x | --meeting 2020-01-01",
    "cab defer chg-1042 --role cab --reason a --yes": "--role ecab | --reason x",
    **{
        f"rule {verb} lfenv/uat --role cab --yes": f"{ON_RULE} | {VERSION}"
        for verb in ("approve", "reject", "withdraw")
    },
    "process approve --yes": ON_RULE,
    "sign-off payments-2.4.0-uat --role qa --yes": "--role business | --comment x | --reject | --withdraw",
    "change submit chg-1042": ON_RULE,
    "change review done --role cab --outcome Failed --summary a --yes": "--role ecab | --outcome BackedOut | "
    "--summary x | --accept Soak | --security-impact x | --revert-drift",
    "change cancel chg-1042 --reason a": "--reason x",
    "change hold chg-1042 --reason a": "--reason x",
    "change override chg-1042 --freeze a --reason a": "--freeze x | --reason x",
    "delegate to dan --role cab --reason a --end 2d": "--role ecab | --reason x | --end 3d | --name x | "
    "--start 2026-12-01T00:00:00Z",
    "freeze now --reason a": "--reason x | --tier UAT | --env uat | --application x | --exempt Emergency | --end 4h | "
    "--time-zone Asia/Tokyo | --abort | --override cab | --override-emergency ecab | --name x | --future x",
    "freeze correct misspelled --replace prod=production": "--replace prod=uat | --future x",
    "hold --env production --reason a": "--env uat | --application x | --reason x | --future | --instead-of x",
    "unhold --env held": "--env uat | --application x",
}
"""Command lines that write something, each with options that have to change what it writes, or be refused."""
ATTESTING = (
    "--step load | --type x | --junit junit.xml | --sarif scan.sarif | --ignore-report x | --attestation none | "
    "--scan scan.json | --allow-empty-scan | --waive CVE-2 | --all-releases | --until 9d | --fail-on note | "
    "--result Failed | --run false | --env uat | --role x | --reason x | --url https://ci.example | --reviewer x | "
    "--author x | --since abc | --commits none | --comment x"
)
TRIED |= dict.fromkeys(
    (
        f"attest {STEP} --step other --result Passed",
        f"attest {BUILD} --type unit-tests --result Passed",
        f"attest {BUILD} --type unit-tests --result NotApplicable --role qa --reason a",
        f"attest {BUILD} --waive CVE-1 --until 5d --role qa --reason a",
    ),
    ATTESTING,
)
ON_TRAIN = "--train --all-namespaces --except"
OF_INCIDENT = (
    "--env --severity --incident --opened-at --reason --security-impact --strategy --step --past-freeze --name"
)
OF_NEW_CHANGE = "--env --change --reason --assessment --security-impact --step"
CONTENT = (
    "--application --version --hotfix-of --includes --replace --delete-data --take-over --release-name --requires "
    "--drop-values "
    "--chart --chart-version --repo --digest --component --manifests --push --plain-http --helm --values --env-values "
    "--set --evidence --ignore-report --from-git --repository --revision --branch --tag --author --scope "
    "--current-images --irreversible --set-json --path --scope-since"
)
READ = {
    "abort": "--reason",
    "audit accept-loss": "--reason",
    "audit hold": "--all --reason",
    "audit unhold": "--all",
    "canary resume": "--canary --comment",
    "canary skip": "--canary --reason",
    "change answer": "--comment",
    "change regularize": "--severity --incident --opened-at",
    "change unhold": "",
    "delegate revoke": "--reason",
    "drift accept": "--env --change --digest",
    "drift revert": "--env",
    "emergency deploy": f"{OF_INCIDENT} {CONTENT}",
    "emergency remove": f"{OF_INCIDENT} --left-in",
    "emergency rollback": f"{OF_INCIDENT} --to --current-values --earlier-secrets",
    "freeze lift": "--reason",
    "guard close": "--hub-context",
    "guard open": "--reason --change --for --hub-context",
    "promote": "--env --change --rollback --reason --wait",
    "remove": f"{OF_NEW_CHANGE} --keep-running --writer --left-in",
    "rollback": f"{OF_NEW_CHANGE} --to --current-values --earlier-secrets",
    "train drop": f"{ON_TRAIN} --reason",
    "train hold": f"{ON_TRAIN} --reason",
    "train move": f"{ON_TRAIN} --to --reason",
    "train promote": f"{ON_TRAIN} --env",
    "train raise": f"{ON_TRAIN} --assessment --security-impact --together",
    "train review": f"{ON_TRAIN} --role --summary",
    "train rollback": f"{ON_TRAIN} --reason --assessment",
    "train sign-off": f"{ON_TRAIN} --env --role --comment",
    "train unhold": ON_TRAIN,
}
"""Commands that need a longer history, with the options whose way through their code has been checked by reading."""
OF_ALL = {"--yes", "--timeout", "--root-namespace", "--namespace", "--output", "--as", "--context", "--kubeconfig"}
"""They say how to ask, wait, connect, or print. --namespace is tried below."""
DECIDE_NOTHING = (
    "adopt", "audit custody", "audit export", "audit overview", "audit population", "audit restore", "audit rules",
    "audit show", "audit verify", "audit verify-pack", "backup", "board", "bring-back", "cab agenda", "cab minutes",
    "calendar", "change edit", "change new", "change reopen", "chart", "ci", "clusters", "compare",
    "completion", "demo", "dev", "diff", "doctor", "drift show", "env", "guard policies", "guard try", "plan",
    "process check", "process init", "process rehearse", "release", "report", "restore", "retention", "rights",
    "source", "stack", "status", "tickets", "ui", "upgrade", "values", "verify", "wait", "whoami", "why",
)  # fmt: skip


def commands(group: click.Group = cli, path: str = "") -> Iterator[tuple[str, click.Command]]:
    for word in group.list_commands(click.Context(group)):
        name, command = f"{path}{word}", group.get_command(click.Context(group), word)
        if name not in DECIDE_NOTHING and command is not None:
            yield from commands(command, f"{name} ") if isinstance(command, click.Group) else [(name, command)]


@pytest.mark.parametrize(("name", "command"), [*commands()], ids=lambda each: each if isinstance(each, str) else "")
def test_every_option_of_a_command_that_decides_is_accounted_for(name: str, command: click.Command) -> None:
    tried = [examples for line, examples in TRIED.items() if line.startswith(f"{name} ")]
    assert tried or name in READ, "add it to TRIED, or to DECIDE_NOTHING"
    known = OF_ALL | set(" ".join([*tried, READ.get(name, "")]).split())
    options = [each for each in command.params if isinstance(each, click.Option)]
    assert [each.opts for each in options if not known & set(each.opts)] == []
    assert any(isinstance(each, GlobalOption) for each in options), "it needs command_options, which checks its intent"


def api(line: str = "") -> FakeApi:
    """A withdrawal needs an approval that it can take back."""
    approvals = [{"role": "cab", "decision": "Approved", "by": "alice"}] if "withdraw " in line else []
    step, plan = test_attest.promotion(), {"digest": DIGEST, "namespace": "payments-uat"}
    step["status"]["steps"].append({"name": "other", "state": "Authorized", "role": "ops"})
    condition = {"index": 0, "role": "cab", "by": "bob", "text": "a backup"}
    governed = {"tier": "UAT", "governance": {"approvals": [{"role": "cab", "count": 2}]}}
    return FakeApi(
        step,
        test_attest_release.release(),
        promotion("2.4.0", "uat", "AwaitingSignOff", plan=plan),
        freeze("a"),
        freeze("misspelled", environments={"names": ["prod"]}),
        change(submissions=[], approvals=approvals),
        change("conditional", unmetConditions=[condition], phase="Scheduled"),
        change("done", phase="Review", review=[]),
        environment("production", "Production"),
        environment("held", "Integration", hold={"reason": "a"}),
        obj("Environment", "uat", governed, {**WAITING, "approvals": approvals}),
    )


def with_option(line: str, example: str) -> list[str]:
    option = example.split()[0]
    return shlex.split(f"{re.sub(rf' {option} [^ ]+', '', line)} {example}")


@pytest.mark.parametrize("line", TRIED)
def test_each_option_changes_the_decision_or_is_refused_or_named(line: str, tmp_path, monkeypatch) -> None:
    monkeypatch.chdir(tmp_path)
    result = run(usual := api(line), *shlex.split(line))
    assert (result.exit_code, bool(usual.writes)) == (0, True), result.output
    ignored = []
    for example in (*TRIED[line].split(" | "), "--namespace elsewhere"):
        result = run(server := api(line), *with_option(line, example))
        if server.objects == usual.objects and f"{example.split()[0]} has no effect" not in result.stderr:
            ignored.append(example)
    assert ignored == []


@pytest.mark.parametrize(
    "line",
    [
        "cab approve --role cab --yes --selector ''",
        "train sign-off --yes --env ''",
        "train hold --reason a --yes --train ' '",
        "unhold --env held --application ''",
        "hold --env production --reason a --application ''",
        "audit unhold ''",
    ],
)
def test_an_unset_variable_does_not_widen_a_decision(line: str) -> None:
    result = run(server := api(), *shlex.split(line))
    assert (result.exit_code, server.writes) == (2, [])
    assert "is empty, and so narrows nothing" in result.stderr


def test_all_stacks_outrank_the_namespace_with_a_warning() -> None:
    server = FakeApi({"kind": "Namespace", "metadata": {"namespace": "", "name": ROOT}})
    result = run(server, "-n", STACK, "audit", "hold", "--all", "--reason", "case 7")
    assert "--all replaces --namespace payments" in result.stderr
    assert server.writes
    assert "-A replaces --namespace payments" in run(api(), "-n", STACK, "train", "unhold", "-A").stderr
    assert "replaces" not in run(api(), "-n", STACK, "board", "-A").stderr


def test_the_reason_of_a_step_is_kept_and_its_link_is_no_reason() -> None:
    line = f"attest {STEP} --step load --result Passed --url https://ci.example"
    server = api()
    assert "--url has no effect" in run(server, *line.split()).stderr
    run(server, *line.split(), "--reason", "a flaky test", "--comment", "run 8")
    entries = server.objects["Promotion", STACK, STEP]["status"]["attestations"]
    assert [each.get("comment") for each in entries] == [None, "a flaky test; run 8"]


def test_a_withdrawal_says_when_it_does_not_reach_all_releases() -> None:
    waive = f"attest {BUILD} --waive CVE-1 --role security --all-releases"
    elsewhere = run(server := api(), *waive.split(), "--result", "Withdrawn")
    assert (elsewhere.exit_code, len(server.writes)) == (1, 1)
    assert f"is withdrawn only for {BUILD}" in elsewhere.stderr
    run(server, *waive.split(), "--until", "5d", "--reason", "unused")
    assert run(server, *waive.split(), "--result", "Withdrawn").exit_code == 0


@pytest.mark.parametrize("line", ["rollback payments", "emergency rollback payments --incident INC-1"])
def test_a_rollback_is_only_for_the_application_that_is_named(line: str) -> None:
    other = proof("2.3.0")
    other["metadata"]["name"], other["spec"]["application"] = "billing-2.3.0", "billing"
    result = run(server := test_emergency.api(other), *line.split(), "--env", "production", "--to", "billing-2.3.0")
    assert "is a release of billing: name one of payments" in result.stderr
    assert server.writes == []


def test_an_emergency_keeps_its_rollback_steps_and_refuses_another_version() -> None:
    server = test_emergency.api(release("2.4.1"))
    assert "is payments 2.4.1" in run(server, *test_emergency.DEPLOY, "--version", "2.4.2").stderr
    assert server.writes == []
    run(server, *test_emergency.DEPLOY, "--step", "Drain the queue", "--name", "inc", "--version", "v2.4.1")
    assert server.objects["ChangeRequest", STACK, "inc"]["spec"]["rollbackPlan"]["steps"] == ["Drain the queue"]


def test_a_refused_approval_does_not_repeat_how_to_approve_an_earlier_generation() -> None:
    server = FakeApi(change(observedGeneration=2, waitsFor="run lockflight -n payments confirm chg-1042 --role cab"))
    result = run(server, "approve", "chg-1042", "--role", "cab", "--yes")
    assert "has not planned this generation yet" in result.stderr
    assert "confirm" not in result.stderr


# Placeholders


@pytest.mark.parametrize(
    "line",
    [
        "change review done --role cab --outcome Failed --summary SUMMARY --yes",
        "change review done --role cab --outcome Failed --summary a --security-impact ' IMPACT' --yes",
        "train review --summary TEXT --yes",
        "approve chg-1042 --role cab --condition TEXT --yes",
        "cab defer chg-1042 --role cab --reason WHY --yes",
        f"attest {BUILD} --type unit-tests --result NotApplicable --role qa --reason WHY",
        f"attest {STEP} --step load --result Passed --comment WHY",
        f"change new --release {BUILD} --env production --assessment RISK",
        "change edit chg-1042 --strategy Manual --step a --step HOW",
        f"hold {BUILD} --reason REASON",
    ],
)
def test_a_placeholder_is_no_statement(line: str) -> None:
    result = run(server := api(), *shlex.split(line))
    assert (result.exit_code, server.writes) == (2, [])
    assert "is only a placeholder" in result.stderr


def test_a_script_that_says_no_is_heard_in_spite_of_a_placeholder() -> None:
    server = api()
    assert "recorded without" in run(server, "reject", "chg-1042", "--role=cab", "--comment=REASON", "-y").stderr
    (entry,) = server.objects["ChangeRequest", STACK, "chg-1042"]["status"]["approvals"]
    assert (entry["decision"], entry.get("comment")) == ("Rejected", None)
    assert run(server, *f"attest {STEP} --step load --result Failed --comment WHY".split()).exit_code == 0


def test_all_placeholders_that_messages_print_for_statements_are_known() -> None:
    fields = "summary|reason|comment|assessment|security-?impact|customer-impact|condition|title|hotfix|incident"
    printed = re.compile(rf'(?:--(?i:{fields}) |"(?i:{fields})": ?")([A-Z]{{3,}})(?![-\w])')
    sources = (REPOSITORY / "operator").rglob("*.py")
    found = {word for each in sources for word in printed.findall(each.read_text())}
    assert found | {"HOW"} == set(PLACEHOLDERS)
