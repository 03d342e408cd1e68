"""The help is grouped by who uses it, and typical mistakes get the right command."""

import shlex
from pathlib import Path

import pytest

from lockflight.cli.guide import AUDIENCES, LISTS, MEANT_COMMANDS
from lockflight.cli.main import ENTRIES, cli
from lockflight.cli.releases.evidence import parse_evidence
from tests.documents import ROOT
from tests.printed import problem_of
from tests.unit.cli.fakes import FakeApi, change, data, environment, run


def test_every_command_is_in_exactly_one_group() -> None:
    grouped = [name for audience in AUDIENCES for name in audience.commands]
    assert sorted(grouped) == sorted(ENTRIES), "add the command to AUDIENCES in cli/guide.py"


def test_the_help_fits_on_a_screen_and_says_where_to_start() -> None:
    lines = run(FakeApi(), "--help").output.splitlines()
    assert len(lines) <= 55
    assert max(map(len, lines)) <= 80
    assert [line for line in lines if line.endswith(":")] == ["Options:", *(f"{each.title}:" for each in AUDIENCES)]
    assert lines[lines.index("Start here:") + 1].split()[0] == "demo,"


def test_the_reference_has_the_groups_of_the_help() -> None:
    headings = [line[3:] for line in (ROOT / "docs/cli.md").read_text().splitlines() if line.startswith("## ")]
    titles = [audience.title for audience in AUDIENCES]
    assert [heading for heading in headings if heading in titles] == titles
    assert headings[headings.index("Auditors") + 1].startswith("lockflight audit ")


@pytest.mark.parametrize(
    ("typed", "same"),
    [("help", "--help"), ("help freeze now --reason", "freeze now --help"), ("freeze help", "freeze --help")],
)
def test_help_is_also_a_word(typed: str, same: str) -> None:
    result = run(FakeApi(), *typed.split())
    assert (result.exit_code, result.output) == (0, run(FakeApi(), *same.split()).output)


def test_the_help_has_a_short_option(monkeypatch: pytest.MonkeyPatch) -> None:
    # Click keeps the help option of a command's first context, and other tests make contexts without its settings.
    monkeypatch.setattr(cli, "_help_option", None)
    result = run(FakeApi(), "-h")
    assert (result.exit_code, result.output) == (0, run(FakeApi(), "--help").output)


@pytest.mark.parametrize(
    ("typed", "advice"),
    [
        ("get releases", "lockflight board; for a plain list: kubectl -n STACK get releases.lockflight.dev"),
        ("release list", "lockflight board"),
        ("releases -n payments", "lockflight board"),
        ("list changes", "lockflight cab agenda"),
        ("freeze ls", "lockflight calendar"),
        ("get pods", "lockflight board"),
        ("create release", "Did you mean: lockflight release create"),
        ("change approve chg-1", "Did you mean: lockflight approve"),
        ("promotion abort x", "Did you mean: lockflight abort"),
        ("deploy payments-1.0.0", "Did you mean: lockflight promote RELEASE --env ENVIRONMENT"),
        ("cancel x", "lockflight abort PROMOTION, or lockflight change cancel CHANGE"),
        ("version", "lockflight --version"),
        ("Sign-Off", "Did you mean 'sign-off'"),
        ("board --stack payments", "Did you mean --namespace?"),
        ("board --json", "Write -o json."),
        ("board payments", "Name a stack with -n."),
        ("promote payments-1.0.0 --to uat", "Did you mean --env?"),
        ("promote --release payments-1.0.0 --env uat", "Give the RELEASE as an argument"),
        ("promote payments 1.0.0 --env uat", "A release has one name, such as payments-1.0.0."),
        ("promote payments-1.0.0 --env uat --force", "No option opens a gate"),
        ("--env uat promote payments-1.0.0", "The options of a command go after its name."),
        ("freeze now -m outage", "Did you mean --reason?"),
        ("freeze now --reason year end", "Put the text of --reason in quotes."),
        ("freeze now --reason x --env uat production", "Repeat --env for each value."),
        ("freeze now production --reason x", "Name an environment with --env"),
    ],
)
def test_a_typical_mistake_gets_advice_and_changes_nothing(typed: str, advice: str) -> None:
    api = FakeApi()
    result = run(api, *typed.split())
    assert (result.exit_code, api.writes) == (2, [])
    assert advice in result.stderr


def test_all_advice_is_a_complete_command() -> None:
    commands = {each for meant in MEANT_COMMANDS.values() for each in meant.split(" | ")} - {"--version"}
    commands |= {command for command, _ in LISTS.values()}
    problems = {each: problem_of(["lockflight", "-n", "STACK", *shlex.split(each)]) for each in commands}
    assert not {command: problem for command, problem in problems.items() if problem}


def test_why_points_to_diff_for_a_change() -> None:
    result = run(FakeApi(change()), "why", "chg-1042")
    assert (result.exit_code, "lockflight -n payments diff chg-1042" in result.stderr) == (0, True)


def test_a_choice_is_accepted_in_any_case_and_stored_in_its_own() -> None:
    result = run(
        FakeApi(environment("uat", "UAT")), "freeze", "now", "--reason", "outage", "--tier", "uat", "-o", "json"
    )
    assert data(result)["spec"]["environments"]["tiers"] == ["UAT"]


@pytest.mark.parametrize(("typed", "result"), [("passed", "Passed"), ("FAILED:https://ci.example/1", "Failed")])
def test_a_stated_result_is_accepted_in_any_case(typed: str, result: str) -> None:
    (parsed,) = parse_evidence([f"unit-tests={typed}"], leave_out=())
    assert parsed.evidence.result == result


def test_a_folder_named_passed_is_still_judged_by_its_reports(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    Path("passed").mkdir()
    Path("passed/junit.xml").write_text('<testsuite tests="1"><testcase name="a"><failure/></testcase></testsuite>')
    (parsed,) = parse_evidence(["unit-tests=passed"], leave_out=())
    assert parsed.evidence.result == "Failed"
