"""Command lines of earlier versions mean what they meant, and say how they are written today."""

import shlex

import click
import pytest
from click.shell_completion import ShellComplete

from lockflight.cli.main import cli
from lockflight.cli.old_forms import OLD_FORMS
from tests.parsing import parse
from tests.unit.cli.fakes import FakeApi, change, data, environment, release, run

SAME = [
    ("promote r uat --wait", "promote r --env uat --wait"),
    ("-n shop promote --change uat r prod -ojson", "-n shop promote r --env prod --change uat -o json"),
    ("promote r --timeout=5m uat", "promote r --env uat --timeout 5m"),
    ("plan --to=uat r", "plan r --env uat"),
    (
        "emergency --severity Sev2 --incident deploy -n shop deploy r prod --application shop --reason rollback",
        "emergency deploy r --env prod --incident deploy --severity Sev2 -n shop --application shop --reason rollback",
    ),
    ("emergency --incident I rollback prod --to r", "emergency rollback --env prod --incident I --to r"),
    ("emergency --incident I rollback prod --application shop", "emergency rollback shop --env prod --incident I"),
    (
        "change create --environment uat --environment prod --title t --reason --environment",
        "change create --env uat --env prod --title t --reason --environment",
    ),
    ("change new --release r --environment prod", "change new --release r --env prod"),
    ("change cancel c 'not needed'", "change cancel c --reason 'not needed'"),
    ("change hold c -- '-n is wrong'", "change hold c --reason '-n is wrong'"),
    ("change regularise c --incident I", "change regularize c --incident I"),
    ("delegate to --to bob --role cab --reason leave --end 2w", "delegate to bob --role cab --reason leave --end 2w"),
    ("attest p load --role qa --result Passed", "attest p --step load --role qa --result Passed"),
    ("drift show uat", "drift show --env uat"),
    ("drift show uat --application shop", "drift show shop --env uat"),
    ("drift put-back uat --application shop -yn stack", "drift revert shop --env uat --yes -n stack"),
    ("drift take-over uat --change c", "drift accept --env uat --change c"),
    ("freeze now --reason x --environment a --environment b", "freeze now --reason x --env a --env b"),
    ("hold r triage", "hold r --reason triage"),
    ("hold --env uat --application shop triage", "hold --env uat --application shop --reason triage"),
    ("audit hold shop --root ops --reason case", "audit hold shop --root-namespace ops --reason case"),
    ("report change c --root=ops", "report change c --root-namespace ops"),
]


@pytest.mark.parametrize(("old", "new"), SAME)
def test_an_old_form_means_the_same_as_the_new_one(old: str, new: str, capsys: pytest.CaptureFixture[str]) -> None:
    expected = parse(shlex.split(new))
    assert capsys.readouterr().err == ""
    assert parse(shlex.split(old)) == expected
    (warning,) = capsys.readouterr().err.splitlines()
    assert f"use `lockflight {expected.command} " in warning


@pytest.mark.parametrize("form", OLD_FORMS, ids=lambda form: form.old)
def test_no_old_form_is_valid_today(form, monkeypatch: pytest.MonkeyPatch) -> None:
    """Otherwise, a command line would have two meanings. This holds with every option that is required today."""
    monkeypatch.setattr("lockflight.cli.old_forms.OLD_FORMS", ())
    required = {
        "change create": "--title t --reason r",
        "change regularise": "--incident I",
        "delegate to": "--role cab --reason r --end 2w",
        "drift take-over": "--change c",
        "freeze now": "--reason r",
    }.get(" ".join(form.old.split()[:2]), "")
    words = f"{form.old.partition(' [')[0]} {required}".replace("RESULT", "Passed").lower().split()
    with pytest.raises(click.UsageError, match=r"No such|extra argument|Missing parameter: (env|reason)|goes after"):
        parse([word.replace("passed", "Passed") for word in words])


@pytest.mark.parametrize(
    "line",
    [
        "promote r uat --env prod",
        "promote r uat prod",
        "promote r --bogus uat",
        "plan r --to uat --env prod",
        "plan r --to uat --to prod",
        "emergency rollback shop --incident I",
        "emergency --incident I rollback shop --env prod",
        "drift show shop --application other --env uat",
        "hold r triage --reason other",
        "hold r",
        "change --reason x cancel c",
        "attest r --junit a.xml b.xml",
    ],
)
def test_a_mixture_of_both_forms_is_not_guessed_at(line: str) -> None:
    with pytest.raises(click.UsageError):
        parse(line.split())


def test_the_warning_leaves_the_output_alone() -> None:
    api = FakeApi(environment("uat", "UAT"), release("1.0.0"))
    result = run(api, "promote", "payments-1.0.0", "uat", "-o", "json")
    assert data(result)["spec"]["environmentRef"] == {"name": "uat"}
    assert result.stderr == "warning: `promote RELEASE ENV` is deprecated: use `lockflight promote RELEASE --env ENV`\n"


def test_a_change_is_created_without_what_became_required() -> None:
    api = FakeApi(environment("production", "Production"), release("1.0.0"), change())
    line = "change create --release payments-1.0.0 --environment production --title t --reason r -o json"
    assert data(run(api, *line.split()))["spec"]["environments"] == ["production"]


@pytest.mark.parametrize(
    ("words", "typed", "offered"),
    [("drift", "", ["accept", "revert", "show"]), ("audit verify", "--ro", ["--root-namespace"])],
)
def test_completion_offers_only_new_forms(words: str, typed: str, offered: list[str]) -> None:
    items = ShellComplete(cli, {}, "lockflight", "_LOCKFLIGHT_COMPLETE").get_completions(words.split(), typed)
    assert [item.value for item in items] == offered
