"""No option silently drops an earlier value."""

from collections.abc import Iterator

import click
import pytest

from lockflight.cli.commands import GlobalOption
from lockflight.cli.main import cli
from lockflight.cli.releases.builder import scope
from tests.unit.cli.fakes import FakeApi, data, environment, run


def commands(
    command: click.Command = cli, path: tuple[str, ...] = ()
) -> Iterator[tuple[tuple[str, ...], click.Command]]:
    yield path, command
    if isinstance(command, click.Group):
        context = click.Context(command)
        for name in command.list_commands(context):
            yield from commands(command.get_command(context, name), (*path, name))


def test_every_option_of_every_command_collects_or_refuses_a_second_value():
    tried = 0
    for path, command in commands():
        for option in command.params:
            if not isinstance(option, click.Option) or isinstance(option, GlobalOption) or option.multiple:
                continue
            name = option.opts[-1]
            if option.secondary_opts:
                arguments, expected = [name, option.secondary_opts[0]], "contradict each other"
            elif option.is_flag:
                continue
            else:
                arguments, expected = [name, *["1"] * option.nargs, name, *["2"] * option.nargs], "takes one value"
            result = run(FakeApi(), *path, *arguments)
            assert (result.exit_code, expected in result.stderr) == (2, True), (path, name, result.output)
            tried += 1
    assert tried > 200


def test_a_work_item_cannot_have_two_titles():
    with pytest.raises(click.UsageError, match="gives PAY-1 two titles"):
        scope(["PAY-1=Refunds", "PAY-1=Limits"], "1.0.0", None, None)


def test_the_same_value_twice_is_accepted():
    api = FakeApi(environment("production", "Production"))
    result = run(api, "-n", "payments", "freeze", "now", "--reason=Outage", "--reason", "Outage", "-n", "payments")
    assert result.exit_code == 0, result.output
    assert "warning" not in result.stderr


@pytest.mark.parametrize("arguments", ["-n a -n payments freeze now", "-n a freeze now --namespace payments"])
def test_the_last_global_option_counts_as_in_kubectl_with_a_warning(arguments):
    result = run(FakeApi(environment("production", "Production")), *arguments.split(), "--reason=Outage", "-o", "json")
    assert data(result)["metadata"]["namespace"] == "payments"
    assert "warning: --namespace payments replaces --namespace a\n" in result.stderr
