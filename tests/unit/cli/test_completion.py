"""The shell completes names from the API server."""

import pytest
from click.shell_completion import ShellComplete

from lockflight.cli.app import App
from lockflight.cli.main import cli
from lockflight.operations.common.errors import UnreachableError
from tests.unit.cli.fakes import FakeApi, change, environment, promotion, release


def _offered(api: FakeApi, arguments: list[str], incomplete: str = "") -> list[str]:
    shell = ShellComplete(cli, {"obj": App(server=api)}, "lockflight", "_LOCKFLIGHT_COMPLETE")
    return [item.value for item in shell.get_completions(arguments, incomplete)]


@pytest.mark.parametrize(
    ("arguments", "incomplete", "offered"),
    [
        (["why"], "", ["payments-2.4.0-uat"]),
        (["promote"], "pay", ["payments-2.3.0", "payments-2.4.0"]),
        (["promote", "payments-2.4.0", "--env"], "", ["production", "uat"]),
        (["-n", "payments", "approve"], "chg", ["chg-1042"]),
        (["-n", "elsewhere", "approve"], "chg", []),
        (["diff"], "x", []),
    ],
)
def test_names_of_objects_are_completed(arguments: list[str], incomplete: str, offered: list[str]) -> None:
    api = FakeApi(
        release("2.4.0"),
        release("2.3.0"),
        environment("uat", "UAT"),
        environment("production", "Production"),
        promotion("2.4.0", "uat"),
        change(),
    )
    assert _offered(api, arguments, incomplete) == offered


def test_completion_is_silent_if_the_server_is_unreachable(monkeypatch: pytest.MonkeyPatch) -> None:
    def away(*_: object) -> None:
        raise UnreachableError("away")

    api = FakeApi()
    monkeypatch.setattr(api, "list", away)
    assert _offered(api, ["why"]) == []
