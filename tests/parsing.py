"""Parses a command line of ``lockflight`` without running it."""

from collections.abc import Sequence
from dataclasses import dataclass
from typing import Any

import click

from lockflight.cli.app import App
from lockflight.cli.main import cli


@dataclass(frozen=True)
class Parsed:
    """What a command line means."""

    command: str
    parameters: dict[str, Any]
    global_options: tuple[str | None, ...]


def parse(words: Sequence[str]) -> Parsed:
    """``words`` follow the name of the program. Raises click.UsageError."""
    app = App()
    ctx = cli.make_context("lockflight", list(words), obj=app)
    while isinstance(ctx.command, click.Group) and (rest := [*ctx._protected_args, *ctx.args]):
        name, command, rest = ctx.command.resolve_command(ctx, rest)
        assert command is not None
        ctx = command.make_context(name, rest, parent=ctx)
    options = (app.kubeconfig, app.context, app.chosen_namespace, app.impersonate, app.output)
    return Parsed(ctx.command_path.removeprefix("lockflight "), ctx.params, options)
