"""The entry point: help, names, missing libraries, exit codes."""

import os
import re
import subprocess
import sys
from pathlib import Path

import click
import pytest

from lockflight.cli.commands import EXIT_CODES, Entry, LazyGroup
from lockflight.cli.main import ENTRIES, cli
from lockflight.operations.common.errors import CliError
from tests.unit.cli.fakes import FakeApi, change, environment, release, run

LOCKFLIGHT = Path(sys.executable).with_name("lockflight")


def test_help_imports_no_command_and_no_heavy_library() -> None:
    script = (
        "import sys\nsys.argv = ['lockflight', '--help']\nfrom lockflight.cli.main import main\n"
        "try:\n    main()\nexcept SystemExit:\n    pass\n"
        "heavy = {'kubernetes', 'pydantic', 'rich', 'yaml', 'kopf', 'cryptography'} & set(sys.modules)\n"
        "assert not heavy, heavy\n"
    )
    done = subprocess.run([sys.executable, "-c", script], capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stderr
    assert "Promote releases" in done.stdout


def test_a_large_command_starts_without_a_search_for_garbage():
    script = (
        "import gc, sys\nsys.argv = ['lockflight', 'report', '--help']\nfrom lockflight.cli.main import main\n"
        "gc.collect()\ngc.callbacks.append(lambda phase, _: print(phase, file=sys.stderr))\n"
        "try:\n    main()\nfinally:\n    gc.callbacks.clear()\n"
    )
    done = subprocess.run([sys.executable, "-c", script], capture_output=True, text=True, check=True)
    assert "Generate the release strategy" in done.stdout
    assert done.stderr == ""


@pytest.mark.parametrize("name", list(ENTRIES))
def test_the_list_of_commands_shows_their_first_line(name: str) -> None:
    command = cli.get_command(click.Context(cli), name)
    assert command is not None
    assert " ".join((command.help or "").split("\n\n")[0].split()) == ENTRIES[name].help


def test_help_lists_every_command_and_exit_code() -> None:
    shown = run(FakeApi(), "--help").output
    for name in ENTRIES:
        assert re.search(rf"^  ([a-z-]+, )*{name}[, ]", shown, re.MULTILINE)
    flat = " ".join(shown.split())
    for code, text in EXIT_CODES:
        assert f"{code} {text}" in flat


@pytest.mark.parametrize(
    ("called", "name"), [("lockflight", "lockflight"), ("kubectl-lockflight", "kubectl lockflight")]
)
def test_usage_shows_the_name_of_the_called_program(called: str, name: str) -> None:
    program = LOCKFLIGHT.with_name(called)
    done = subprocess.run([program, "board", "--help"], capture_output=True, text=True, check=True)
    assert done.stdout.startswith(f"Usage: {name} board ")


def test_a_missing_library_only_affects_its_command() -> None:
    group = LazyGroup("x", entries={"gone": Entry("lockflight.cli.no_such_module", "gone", "Gone.")})
    with pytest.raises(CliError, match=r"needs the Python package lockflight.cli.no_such_module"):
        group.main(["gone"], standalone_mode=False)


def test_an_unknown_command_is_invalid_usage() -> None:
    assert run(FakeApi(), "bord").exit_code == 2


@pytest.mark.parametrize(
    ("old", "new"),
    [
        ("promote payments-1.0.0", "promote RELEASE --env ENVIRONMENT"),
        ("hold payments-1.0.0", "hold [RELEASE] --reason TEXT"),
        ("attest payments-1.0.0-uat load --result Passed", "attest RELEASE|PROMOTION [--step STEP]"),
        ("emergency --incident INC-77 rollback --env uat", "emergency rollback --incident"),
        ("emergency deploy payments-1.0.0 uat --incident INC-77", "emergency deploy RELEASE --env ENVIRONMENT"),
        ("delegate to --role cab --reason leave --end 2w", "delegate to USER --role ROLE"),
        ("stack rights --chart ./payments", "stack rights [CHART]"),
        ("promote payments-1.0.0 --environment uat", "Did you mean --env?"),
        ("audit overview --root lockflight", "Did you mean --root-namespace?"),
        ("change regularise", "Did you mean 'regularize'?"),
    ],
)
def test_a_usage_error_shows_the_correct_usage(old: str, new: str) -> None:
    result = run(FakeApi(), *old.split())
    assert result.exit_code == 2
    assert new in " ".join(result.stderr.split())


@pytest.mark.parametrize(
    ("line", "advice"),
    [
        ("promote payments-1.0.0 uat", "promote RELEASE --env ENVIRONMENT"),
        ("plan payments-1.0.0 --to uat", "Did you mean --env?"),
        ("emergency --incident I deploy payments-1.0.0 uat", "after the command: lockflight emergency deploy"),
        ("emergency --incident I rollback uat --application payments", "lockflight emergency rollback --incident"),
        ("change create --release payments-1.0.0 --env uat --title t", "Did you mean: lockflight change new"),
        ("create change --release payments-1.0.0 --env uat", "Did you mean: lockflight change new"),
        ("change new --release payments-1.0.0 --environment uat", "Did you mean --env?"),
        ("change cancel chg-1042 faulty", "change cancel CHANGE --reason"),
        ("change hold chg-1042 faulty", "change hold CHANGE --reason"),
        ("delegate to --to bob --role cab --reason leave --end 2w", "delegate to USER"),
        ("attest payments-1.0.0-uat load --role qa --result Failed", "[--step STEP]"),
        ("drift show uat", "drift show [APPLICATION] --env ENVIRONMENT"),
        ("drift show uat --application payments", "drift show [APPLICATION] --env ENVIRONMENT"),
        ("drift put-back uat", "revert"),
        ("drift take-over uat --change chg-1042", "accept"),
        ("freeze now --reason faulty --environment uat", "Did you mean --env?"),
        ("hold payments-1.0.0 faulty", "hold [RELEASE] --reason TEXT"),
        ("hold --env uat faulty", "hold [RELEASE] --reason TEXT"),
        ("audit hold payments --reason lawsuit --root ops", "Did you mean --root-namespace?"),
    ],
)
def test_a_value_in_the_wrong_place_is_never_guessed_at(line: str, advice: str) -> None:
    api = FakeApi(environment("uat", "UAT"), release("1.0.0"), change())
    result = run(api, *line.split())
    assert (result.exit_code, result.stdout, api.writes) == (2, "", [])
    assert advice in " ".join(result.stderr.split())


def test_global_options_can_be_before_or_after_the_command() -> None:
    before = run(FakeApi(), "-n", "other", "-o", "json", "board")
    after = run(FakeApi(), "board", "-n", "other", "-o", "json")
    assert before.output == after.output == '{\n  "stacks": []\n}\n'


def test_output_can_be_yaml() -> None:
    assert run(FakeApi(), "board", "-o", "yaml").output == "stacks: []\n"


@pytest.mark.parametrize(
    ("arguments", "advice"),
    [
        (("chnage",), "No such command 'chnage'. Did you mean 'change'?"),
        (("freeze", "create"), "No such command 'create'. Choose one of: correct, lift, now."),
    ],
)
def test_an_unknown_command_gets_a_suggestion(arguments: tuple[str, ...], advice: str) -> None:
    result = run(FakeApi(), *arguments)
    assert (result.exit_code, advice in result.stderr) == (2, True)


@pytest.mark.parametrize("shell", ["bash", "zsh", "fish"])
def test_completion_prints_a_script_for_the_shell(shell: str) -> None:
    assert "_LOCKFLIGHT_COMPLETE" in run(FakeApi(), "completion", shell).output


def _lockflight(*arguments: str, **environment: str) -> subprocess.CompletedProcess[str]:
    env = {"PATH": os.environ["PATH"], "HOME": "/nonexistent", **environment}
    return subprocess.run([LOCKFLIGHT, *arguments], env=env, capture_output=True, text=True, check=False, timeout=180)


def test_a_missing_kubeconfig_ends_with_5_in_one_line() -> None:
    done = _lockflight("board", KUBECONFIG="/nonexistent/config")
    assert done.returncode == 5
    assert done.stderr == (
        "error: no kubeconfig at /nonexistent/config: give --kubeconfig PATH or set KUBECONFIG; "
        "without a cluster, start a local one: lockflight dev up\n"
    )


@pytest.fixture
def kubeconfig(tmp_path: Path) -> Path:
    path = tmp_path / "config"
    path.write_text(
        "apiVersion: v1\nkind: Config\ncurrent-context: here\n"
        "clusters: [{name: c, cluster: {server: 'http://127.0.0.1:1'}}]\nusers: [{name: u, user: {token: x}}]\n"
        "contexts: [{name: here, context: {cluster: c, user: u, namespace: payments}}]\n"
    )
    return path


def test_an_unreachable_server_ends_with_5_in_one_line(kubeconfig: Path) -> None:
    done = _lockflight("--kubeconfig", str(kubeconfig), "board")
    assert done.returncode == 5
    assert re.fullmatch(
        r"error: the API server http://127.0.0.1:1 is not reachable \(.*refused.*\): check .*\n", done.stderr
    )


def test_an_unknown_context_ends_with_2_and_lists_the_existing_ones(kubeconfig: Path) -> None:
    done = _lockflight("--kubeconfig", str(kubeconfig), "--context", "there", "board")
    assert done.returncode == 2
    assert "choose one of: here" in done.stderr
