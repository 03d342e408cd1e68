"""Translates command lines of earlier versions, so that the commands themselves know only today's.

An old form always lacks something that today's form requires, or has something that today's form refuses. So no
command line is valid in both, and one that is valid today is never touched.
"""

import re
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from typing import Final

import click


@dataclass(frozen=True, slots=True)
class OldForm:
    """An old and today's way to write a command. A placeholder in capitals stands for the same value in both.

    Options that are not named are passed on, and so are the arguments if the old form names none.
    """

    old: str
    new: str


_WITH_ROOT: Final = (
    "rights",
    *(f"report {name}" for name in ("change", "environment", "release")),
    *(f"audit {name}" for name in ("export", "hold", "population", "restore", "rules", "show", "unhold", "verify")),
)

OLD_FORMS: Final = (
    OldForm("promote RELEASE ENV", "promote RELEASE --env ENV"),
    OldForm("plan RELEASE --to ENV", "plan RELEASE --env ENV"),
    OldForm("emergency --incident ID deploy RELEASE ENV", "emergency deploy RELEASE --env ENV --incident ID"),
    OldForm(
        "emergency --incident ID rollback ENV [--application APPLICATION]",
        "emergency rollback [APPLICATION] --env ENV --incident ID",
    ),
    OldForm("change create --environment ENV", "change create --env ENV"),
    OldForm("change new --environment ENV", "change new --env ENV"),
    OldForm("change cancel CHANGE REASON", "change cancel CHANGE --reason REASON"),
    OldForm("change hold CHANGE REASON", "change hold CHANGE --reason REASON"),
    OldForm("change regularise CHANGE", "change regularize CHANGE"),
    OldForm("delegate to --to USER", "delegate to USER"),
    # Without --role and --result, a second argument is more likely a report from a glob that the shell has expanded.
    OldForm(
        "attest PROMOTION STEP --role ROLE --result RESULT", "attest PROMOTION --step STEP --role ROLE --result RESULT"
    ),
    OldForm("drift show ENV [--application APPLICATION]", "drift show [APPLICATION] --env ENV"),
    OldForm("drift put-back ENV [--application APPLICATION]", "drift revert [APPLICATION] --env ENV"),
    OldForm("drift take-over ENV", "drift accept --env ENV"),
    OldForm("freeze now --environment ENV", "freeze now --env ENV"),
    OldForm("hold RELEASE REASON", "hold RELEASE --reason REASON"),
    OldForm("hold --env ENV REASON", "hold --env ENV --reason REASON"),
    *(OldForm(f"{command} --root NAMESPACE", f"{command} --root-namespace NAMESPACE") for command in _WITH_ROOT),
)

_PIECE: Final = re.compile(r"(?P<optional>\[)?(?:(?P<option>--[a-z-]+) )?(?P<placeholder>[A-Z]+)]?|(?P<name>[a-z-]+)")


@dataclass(slots=True)
class Pattern:
    """One side of an OldForm."""

    path: list[str] = field(default_factory=list)
    arguments: list[str] = field(default_factory=list)
    options: dict[str, str] = field(default_factory=dict)
    """The placeholder of each option."""
    required: set[str] = field(default_factory=set)
    leading: set[str] = field(default_factory=set)
    """Options that stand before the subcommand."""

    @classmethod
    def parse(cls, text: str) -> "Pattern":
        """Read a usage line such as ``drift show ENV [--application APPLICATION]``."""
        pattern = cls()
        for piece in _PIECE.finditer(text):
            if piece["name"]:
                pattern.path.append(piece["name"])
                pattern.leading = set(pattern.options)
            elif piece["option"]:
                pattern.options[piece["option"]] = piece["placeholder"]
                if not piece["optional"]:
                    pattern.required.add(piece["option"])
            else:
                pattern.arguments.append(piece["placeholder"])
        return pattern


@dataclass(frozen=True, slots=True)
class _Option:
    """An option on a command line."""

    name: str
    value: str | None
    leading: bool
    """Whether it stands before the first word that is no option."""

    def words(self) -> list[str]:
        return [self.name] if self.value is None else [self.name, self.value]


def translate(ctx: click.Context, args: list[str]) -> list[str]:
    """Today's form of ``args``, which begin with the name of a command. An old form gets a warning."""
    for form in OLD_FORMS:
        if form.old.partition(" ")[0] == args[0] and (translated := _translate(ctx, form, args[1:])) is not None:
            click.echo(f"warning: `{form.old}` is deprecated: use `{ctx.command_path} {form.new}`", err=True)
            return translated
    return args


def _translate(ctx: click.Context, form: OldForm, args: Sequence[str]) -> list[str] | None:
    """The whole command line in today's form; None if ``args`` are not written in the old one."""
    old, new = Pattern.parse(form.old), Pattern.parse(form.new)
    subcommand = old.path[1:]
    parsed = _split(args, _takes_value(ctx, new.path) | dict.fromkeys(old.options, True))
    if parsed is None:
        return None
    options, words = parsed
    arguments = words[len(subcommand) :]
    names = {option.name for option in options}
    leading = {option.name for option in options if option.leading and subcommand}
    if (
        words[: len(subcommand)] != subcommand
        or (old.arguments and len(arguments) != len(old.arguments))
        or not old.required <= names
        or not (old.leading <= leading if old.leading else not leading)
        or names & (new.options.keys() - old.options.keys())
    ):
        return None
    values = {placeholder: [value] for placeholder, value in zip(old.arguments, arguments, strict=False)}
    for name, placeholder in old.options.items():
        values[placeholder] = [option.value or "" for option in options if option.name == name]
    return [
        *new.path,
        *(word for option in options if option.name not in old.options for word in option.words()),
        *(word for name, each in new.options.items() for value in values[each] for word in (name, value)),
        "--",
        *arguments[len(old.arguments) :],
        *(value for placeholder in new.arguments for value in values[placeholder]),
    ]


def _takes_value(ctx: click.Context, path: Sequence[str]) -> dict[str, bool]:
    """For each option of today's command, whether a value follows it."""
    for name in path:
        command = ctx.command.get_command(ctx, name) if isinstance(ctx.command, click.Group) else None
        if command is None:
            msg = f"an old form leads to {' '.join(path)}, which is not a command"
            raise LookupError(msg)
        ctx = click.Context(command, parent=ctx, info_name=name)
    options = [each for each in ctx.command.get_params(ctx) if isinstance(each, click.Option)]
    return {name: not option.is_flag for option in options for name in (*option.opts, *option.secondary_opts)}


def _split(args: Sequence[str], takes_value: Mapping[str, bool]) -> tuple[list[_Option], list[str]] | None:
    """The options and the other words, as Click reads them; None if an option is unknown or malformed."""
    options: list[_Option] = []
    words: list[str] = []
    rest = list(args)
    while rest:
        word = rest.pop(0)
        if word == "--":
            return options, [*words, *rest]
        if word == "-" or not word.startswith("-"):
            words.append(word)
            continue
        is_long = word.startswith("--")
        name, attached, value = word.partition("=") if is_long else (word[:2], word[2:], word[2:])
        if name not in takes_value:
            return None
        if takes_value[name]:
            if not attached and not rest:
                return None
            options.append(_Option(name, value if attached else rest.pop(0), leading=not words))
            continue
        if attached and is_long:
            return None
        options.append(_Option(name, None, leading=not words))
        if attached:
            rest.insert(0, f"-{attached}")  # More short options in the same word, as in -yojson.
    return options, words
