"""Extends Click's commands and groups: they are imported only when called, and give advice on wrong usage."""

import copy
import importlib
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Any, Final

import click
from click.shell_completion import get_completion_class

from lockflight.operations.common.errors import FAILED, NOT_FOUND, OK, TIMED_OUT, UNREACHABLE, USAGE, CliError
lazy from lockflight.cli.guide import advise_on_command, advise_on_extra_argument, advise_on_option
lazy from lockflight.cli.names import TAKES
lazy from lockflight.policy.audit.facts import USE_NEWER, UnreadableRecordError

EXIT_CODES = (
    (OK, "done"),
    (FAILED, "denied, or what the command waited for failed"),
    (USAGE, "invalid usage"),
    (NOT_FOUND, "not found"),
    (TIMED_OUT, "timed out"),
    (UNREACHABLE, "the API server cannot be reached"),
)

YES: Final = f"{__name__}.yes"
"""Is in the context's ``meta`` if a command that has no --yes of its own was given one."""


class GlobalOption(click.Option):
    """An option that is allowed before and after a command's name. As in kubectl, the last value counts."""


def check_repeated_options(ctx: click.Context, args: Sequence[str]) -> None:
    """Raise click.UsageError if an option that takes one value is given two; Click would drop the first.

    Global options only warn, because aliases and wrappers of kubectl rely on overriding them.
    """
    parameters = [copy.copy(parameter) for parameter in ctx.command.get_params(ctx)]
    options = [option for option in parameters if isinstance(option, click.Option) and not option.multiple]
    for option in options:
        option.multiple = True
    parser = click.Command(ctx.command.name, params=parameters, add_help_option=False).make_parser(ctx)
    try:
        given, _, _ = parser.parse_args(list(args))
    except click.UsageError:
        return  # The command's own parser reports it.
    for option in options:
        values = list(dict.fromkeys(given.get(option.name or "", ())))
        name = max(option.opts, key=len)
        if isinstance(option, GlobalOption):
            earlier = ctx.meta.setdefault(f"{__name__}.{option.name}", [])
            for value in values:
                if earlier and earlier[-1] != value:
                    click.echo(f"warning: {name} {value} replaces {name} {earlier[-1]}", err=True)
                earlier.append(value)
        elif len(values) > 1 and option.is_flag:
            flags = [
                flag for other in options if other.name == option.name for flag in (*other.opts, *other.secondary_opts)
            ]
            msg = f"{' and '.join(flags)} contradict each other: give one of them"
            raise click.UsageError(msg, ctx)
        elif len(values) > 1:
            msg = f"{name} takes one value, but is given {len(values)}: give it once"
            raise click.UsageError(msg, ctx)


class _ChoiceInAnyCase(click.Choice[str]):
    """Accepts ``passed`` for ``Passed``. Click's own setting for that would also show the choices in lower case."""

    def convert(self, value: Any, param: click.Parameter | None, ctx: click.Context | None) -> str:
        meant = [choice for choice in self.choices if str(choice).lower() == str(value).lower()]
        return super().convert(meant[0] if len(meant) == 1 else value, param, ctx)


def _note_yes(ctx: click.Context, _: click.Parameter, is_given: object) -> None:
    if is_given:
        ctx.meta[YES] = True


class Command(click.Command):
    """A command whose usage line contains the required options."""

    def __init__(self, *args: Any, **kwargs: Any) -> None:
        """Every command takes --yes, so that nobody has to remember which ones ask."""
        super().__init__(*args, **kwargs)
        if all("--yes" not in each.opts for each in self.params):
            yes = click.Option(["-y", "--yes"], is_flag=True, hidden=True, expose_value=False, callback=_note_yes)
            self.params = [*self.params, yes]

    def collect_usage_pieces(self, ctx: click.Context) -> list[str]:
        """Arguments, required options, then the rest."""
        parameters = self.get_params(ctx)
        arguments = [piece for parameter in parameters for piece in parameter.get_usage_pieces(ctx)]
        required = [
            f"{parameter.opts[0]} {parameter.make_metavar(ctx)}"
            for parameter in parameters
            if isinstance(parameter, click.Option) and parameter.required
        ]
        return [*arguments, *required, *([self.options_metavar] if self.options_metavar else [])]

    def format_help_text(self, ctx: click.Context, formatter: click.HelpFormatter) -> None:
        """Write the description, and which other names the command takes."""
        super().format_help_text(ctx, formatter)
        if takes := TAKES.get(ctx.command_path.removeprefix(ctx.find_root().command_path).strip()):
            formatter.write_paragraph()
            with formatter.indentation():
                formatter.write_text(takes.describe())

    def parse_args(self, ctx: click.Context, args: list[str]) -> list[str]:
        """Refuse repeated options, and say what to type instead of an unknown option or an extra argument."""
        if ctx.resilient_parsing:
            return super().parse_args(ctx, args)
        check_repeated_options(ctx, args)
        for parameter in self.params:
            if type(parameter.type) is click.Choice and parameter.type.case_sensitive:
                parameter.type = _ChoiceInAnyCase(parameter.type.choices)
        takes_extra, ctx.allow_extra_args = ctx.allow_extra_args, True
        try:
            extra = super().parse_args(ctx, list(args))
        except click.NoSuchOption as error:
            raise _with_advice(error, ctx) from None
        if extra and not takes_extra:
            msg = f"Got unexpected extra argument ({extra[0]}). {self.advise_on_extra(extra, args)}"
            raise click.UsageError(msg.rstrip(), ctx)
        return extra

    def invoke(self, ctx: click.Context) -> Any:
        """Run the command, and turn a damaged audit record, which any report can meet, into a CliError."""
        try:
            return super().invoke(ctx)
        except ValueError as error:
            if isinstance(error, UnreadableRecordError):
                raise CliError(str(error), advice=USE_NEWER) from error
            raise

    def advise_on_extra(self, extra: Sequence[str], args: Sequence[str]) -> str:
        """What to type instead of the ``extra`` words among ``args``; empty if nothing is known."""
        return advise_on_extra_argument(self, extra[0], args)


def _with_advice(error: click.NoSuchOption, ctx: click.Context) -> click.NoSuchOption:
    option = error.option_name
    advice = advise_on_option(ctx.command, option)
    return click.NoSuchOption(option, f"No such option {option!r}. {advice}", ctx=ctx) if advice else error


def _help_of(ctx: click.Context, words: Sequence[str]) -> str:
    """The help of the command that the first of the words name."""
    for word in words:
        command = ctx.command.get_command(ctx, word) if isinstance(ctx.command, click.Group) else None
        if command is None:
            break
        ctx = click.Context(command, parent=ctx, info_name=word)
    return ctx.get_help()


class Group(click.Group):
    """A group of commands that suggests a command for an unknown name."""

    command_class = Command

    def resolve_command(
        self, ctx: click.Context, args: list[str]
    ) -> tuple[str | None, click.Command | None, list[str]]:
        """Find the command. Raises click.UsageError that says what to type instead of an unknown one."""
        name = args[0]
        if name in self.list_commands(ctx) or name.startswith("-"):
            return super().resolve_command(ctx, args)
        if name == "help" and not ctx.resilient_parsing:
            click.echo(_help_of(ctx, args[1:]))
            ctx.exit()
        msg = f"No such command {name!r}. {advise_on_command(ctx, args)}"
        raise click.UsageError(msg.rstrip(), ctx)

    def format_commands(self, ctx: click.Context, formatter: click.HelpFormatter) -> None:
        """Write the table of commands, each with its whole first sentence."""
        commands = [(name, self.get_command(ctx, name)) for name in self.list_commands(ctx)]
        rows = [(name, command.get_short_help_str(200)) for name, command in commands if command]
        with formatter.section("Commands"):
            formatter.write_dl(rows)

    def parse_args(self, ctx: click.Context, args: list[str]) -> list[str]:
        """Refuse repeated options, and show the correct position of one that was given before its command."""
        if not ctx.resilient_parsing:
            check_repeated_options(ctx, args)
        words = tuple(args)  # Parsing consumes the list.
        try:
            return super().parse_args(ctx, args)
        except click.NoSuchOption as error:
            option = error.option_name
            typed = [(word, self.commands[word]) for word in words if word in self.commands]
            for name, command in typed[:1] or self.commands.items():
                if any(option in each.opts for each in command.params):
                    msg = f"{option} goes after the command: {ctx.command_path} {name} {option}"
                    raise click.UsageError(msg, ctx) from error
            raise _with_advice(error, ctx) from None


@dataclass(frozen=True, slots=True)
class Entry:
    """Module and attribute of a command, and the first line of its help."""

    module: str
    attribute: str
    help: str


class LazyGroup(Group):
    """A group that imports a command only when it is called, so that a missing library breaks only that command."""

    def __init__(self, *args: Any, entries: Mapping[str, Entry], **kwargs: Any) -> None:
        """``entries`` maps command names to commands."""
        super().__init__(*args, **kwargs)
        self.entries = entries

    def list_commands(self, ctx: click.Context) -> list[str]:
        """The names of all commands."""
        return list(self.entries)

    def get_command(self, ctx: click.Context, cmd_name: str) -> click.Command | None:
        """Import the command."""
        entry = self.entries.get(cmd_name)
        if entry is None:
            return None
        command = getattr(importlib.import_module(entry.module), entry.attribute)
        if not isinstance(command, click.Command):
            msg = f"{entry.module}.{entry.attribute} is not a command"
            raise TypeError(msg)
        return command

    def invoke(self, ctx: click.Context) -> Any:
        """Run the command. Raises CliError if a library is missing, which only shows when it is first used."""
        try:
            return super().invoke(ctx)
        except ModuleNotFoundError as error:
            msg = f"this command needs the Python package {error.name}: pip install {error.name}"
            raise CliError(msg) from error

    def format_commands(self, ctx: click.Context, formatter: click.HelpFormatter) -> None:
        """Write the table of commands without importing them."""
        with formatter.section("Commands"):
            formatter.write_dl([(name, entry.help) for name, entry in self.entries.items()])


@click.command(cls=Command)
@click.argument("shell", type=click.Choice(["bash", "zsh", "fish"]))
def completion(shell: str) -> None:
    """Print the completion script for your shell.

    For bash: source <(lockflight completion bash)
    """
    cli = click.get_current_context().find_root().command
    script = get_completion_class(shell)
    if script is None:
        msg = f"no completion for {shell}"
        raise click.UsageError(msg)
    click.echo(script(cli, {}, "lockflight", "_LOCKFLIGHT_COMPLETE").source())
