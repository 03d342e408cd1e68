"""Writes the main help, grouped by who uses each command, and suggests what to type after a wrong command or option.

It is only loaded for help and errors.
"""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from difflib import get_close_matches
from itertools import takewhile
from typing import Final

import click


@dataclass(frozen=True, slots=True)
class Audience:
    """A section of the help. ``tasks`` says what commands are for, by their names with commas between them."""

    title: str
    tasks: Mapping[str, str]

    @property
    def commands(self) -> list[str]:
        """The names of its commands."""
        return [name for names in self.tasks for name in names.split(", ")]


AUDIENCES: Final = (
    Audience(
        "Start here",
        {
            "demo, dev": "Watch a demo; run a cluster on this machine",
            "board, status, ui": "See what runs where, here or in a browser",
            "why": "Ask what a release is waiting for",
            "whoami, completion": "See what you may decide; set up your shell",
        },
    ),
    Audience(
        "Developers and CI",
        {
            "ci, release, attest": "Log in; create a release; add its test results",
            "plan, promote, verify": "Take it to an environment",
            "change, wait": "Request a change, and wait for its approval",
            "env, values, compare": "See an environment's rules and values",
        },
    ),
    Audience(
        "Testers and the change advisory board (CAB)",
        {
            "sign-off": "Say whether what you tested may go on",
            "diff, approve, reject": "See what a change modifies, and decide",
            "confirm, withdraw": "Confirm a condition; take back an approval",
            "cab, rule, delegate": "Hold a meeting; approve rules; name a deputy",
        },
    ),
    Audience(
        "On call and release managers",
        {
            "rollback, emergency": "Go back, or deploy a fix during an incident",
            "bring-back": "Return to testing what a fix has displaced",
            "abort, canary, remove": "Stop or steer a deployment; uninstall",
            "freeze, hold, unhold": "Keep deployments from starting",
            "calendar, train": "See what goes live when",
            "drift, guard": "See changes by hand; get break-glass access",
        },
    ),
    Audience("Auditors", {"audit, report, rights": "Verify the trail; get records; see who may what"}),
    Audience(
        "Platform teams",
        {
            "process": "Set up the company's whole release process",
            "stack, adopt": "Set up a team's environments, or adopt what runs",
            "clusters, source, tickets": "Connect other clusters, Git servers, ServiceNow, or Jira",
            "doctor, chart, upgrade": "Check, install, and upgrade Lockflight",
            "backup, restore": "Save all objects, and bring them back",
            "retention": "Show which releases would move to the archive",
        },
    ),
)


def write_commands(formatter: click.HelpFormatter) -> None:
    """Write the sections of the main help, with the same columns in each."""
    width = max(len(names) for audience in AUDIENCES for names in audience.tasks)
    for audience in AUDIENCES:
        with formatter.section(audience.title):
            formatter.write_dl([(names.ljust(width), task) for names, task in audience.tasks.items()])


def _by_word(answers: Mapping[str, str]) -> Mapping[str, str]:
    return {word: answer for words, answer in answers.items() for word in words.split(", ")}


# Words that are no command

MAX_CHOICES: Final = 12
"""An error message lists the commands of a group up to this number."""

MEANT_COMMANDS: Final = _by_word(
    {
        "deploy, rollout, sync": "promote RELEASE --env ENVIRONMENT",
        "undo": "rollback APPLICATION --env ENVIRONMENT",
        "delete, uninstall": "remove APPLICATION --env ENVIRONMENT",
        "stop": "abort PROMOTION",
        "cancel": "abort PROMOTION | change cancel CHANGE --reason WHY",
        "pause": "hold RELEASE --reason WHY",
        "resume": "unhold RELEASE | canary resume PROMOTION",
        "unfreeze, lift, thaw": "freeze lift NAME --reason WHY",
        "describe, explain, logs, gates": "why RELEASE",
        "history, log": "report environment ENVIRONMENT | audit show CHANGE",
        "agenda, approvals, pending": "cab agenda",
        "minutes": "cab minutes",
        "deny": "reject CHANGE --role ROLE",
        "evidence": "attest RELEASE --junit FILE",
        "init, setup": "stack init NAME",
        "install": "doctor | chart lockflight",
        "up, start": "dev up",
        "down": "dev down",
        "web, dashboard": "ui",
        "login": "whoami | ci login --server URL",
        "version": "--version",
    }
)
"""Words from other tools, and subcommands without their group. A bar separates two possible meanings."""

_LISTING: Final = frozenset({"get", "list", "ls", "show"})

LISTS: Final = {
    "release": ("board", "releases"),
    "application": ("board", "releases"),
    "app": ("board", "releases"),
    "promotion": ("board", "promotions"),
    "environment": ("board", "environments"),
    "env": ("board", "environments"),
    "change": ("cab agenda", "changerequests"),
    "changerequest": ("cab agenda", "changerequests"),
    "freeze": ("calendar", "freezewindows"),
    "freezewindow": ("calendar", "freezewindows"),
    "stack": ("board -A", ""),
    "cluster": ("clusters", ""),
}
"""For each thing that people want listed: the command that shows it, and its resource for kubectl."""


def advise_on_command(ctx: click.Context, args: Sequence[str]) -> str:
    """What to type instead of ``args``, which begin with a word that the group of ``ctx`` does not know."""
    root, names = ctx.find_root(), _commands_of(ctx.command, ctx)
    group = [] if ctx is root else [ctx.info_name or ""]
    word, *arguments = (each.lower() for each in takewhile(lambda each: not each.startswith("-"), args))
    typed = [*group, word, *arguments][:2]
    if listing := _advise_on_listing(root.command_path, typed):
        return listing
    if meant := list(_meant_commands(root, typed, is_in_group=bool(group))):
        return f"Did you mean: {', or '.join(f'{root.command_path} {command}' for command in meant)}"
    if similar := get_close_matches(word, names, n=2, cutoff=0.65):
        return f"Did you mean {' or '.join(map(repr, similar))}?"
    return f"Choose one of: {', '.join(names)}." if len(names) <= MAX_CHOICES else ""


def _commands_of(command: click.Command | None, ctx: click.Context) -> list[str]:
    return command.list_commands(ctx) if isinstance(command, click.Group) else []


def _advise_on_listing(program: str, typed: Sequence[str]) -> str:
    """Suggest a command for attempts to list things, such as ``get releases`` or ``release list``."""
    things = [word.removesuffix("s") for word in typed if word.removesuffix("s") in LISTS]
    is_only_a_plural = len(typed) == 1 and typed[0].endswith("s") and bool(things)
    if not (_LISTING & set(typed) or is_only_a_plural):
        return ""
    if not things:
        return f"To see what runs where: {program} board" if typed[0] in _LISTING else ""
    command, resource = LISTS[things[0]]
    full_list = f"; for a plain list: kubectl -n STACK get {resource}.lockflight.dev" if resource else ""
    return f"For an overview: {program} {command}{full_list}"


def _meant_commands(root: click.Context, typed: Sequence[str], *, is_in_group: bool) -> Iterator[str]:
    """Yield the commands that may be meant by words such as ``create release``, ``change approve``, or ``deploy``."""
    names = _commands_of(root.command, root)
    first, second = typed[0], "".join(typed[1:])
    if {first, second} == {"change", "create"}:
        yield "change new"
        return
    if second in names and isinstance(root.command, click.Group):
        subcommands = _commands_of(root.command.get_command(root, second), root)
        if first in subcommands:
            yield f"{second} {first}"
            return
        if not subcommands and first in LISTS:
            yield second
            return
    if not is_in_group and first in MEANT_COMMANDS:
        yield from MEANT_COMMANDS[first].split(" | ")


# Options and arguments that a command does not have

_MEANT_OPTIONS: Final = _by_word(
    {
        "--stack, --team, --project": "--namespace",
        "-e, --to, --target, --stage": "--env",
        "-a": "--application",
        "-m, --message, --reason, --comment, --note": "--reason --comment --summary",
        "-r, --as-role": "--role",
        "--until, --for, --duration": "--end",
        "-w, --watch, --follow": "--wait",
        "-v": "--version",
        "-f": "--values --file",
        "--evidence": "--junit --sarif --type",
        "--all": "--all-namespaces",
        "--format": "--output",
    }
)

_NO_SUCH_THING: Final = _by_word(
    {
        "-m, --message, --reason, --comment, --note": "This command has no place to record a reason.",
        "--json": "Write -o json.",
        "--yaml": "Write -o yaml.",
        "--force, --skip-gates": "No option opens a gate: `why` says what does, and `emergency` is for incidents.",
        "--dry-run": "`plan` and `diff` show what would happen, also for files with `diff -f`, and change nothing.",
        "--set": "Values come from files, which are part of the release: `release create --values FILE`.",
        "-A, --all-namespaces": "This command works on one stack: name it with -n.",
    }
)

_SENTENCES: Final = frozenset({"--reason", "--comment", "--condition", "--title", "--assessment", "--summary"})


def advise_on_option(command: click.Command, option: str) -> str:
    """What to type instead of an option that the command does not have; empty if nothing is known."""
    names = [name for each in command.params for name in each.opts if name.startswith("--")]
    meant = [name for name in _MEANT_OPTIONS.get(option, "").split() if name in names]
    similar = meant or [name for name in names if name.startswith(option) or option.startswith(name)]
    if similar:
        return f"Did you mean {' or '.join(similar)}?"
    for argument in (each for each in command.params if isinstance(each, click.Argument)):
        placeholder = argument.human_readable_name
        if option.startswith("--") and option.removeprefix("--").upper() in placeholder:
            return f"Give the {placeholder.strip('[].')} as an argument, without {option}."
    if isinstance(command, click.Group) and option not in _NO_SUCH_THING:
        return "The options of a command go after its name."
    return _NO_SUCH_THING.get(option, "")


def advise_on_extra_argument(command: click.Command, extra: str, args: Sequence[str]) -> str:
    """What a word for which the command has no place may have been meant for."""
    options = {name: each for each in command.params if isinstance(each, click.Option) for name in each.opts}
    position = args.index(extra) if extra in args else 0
    option_before = args[position - 2] if position >= 2 else ""
    if option_before in options and options[option_before].multiple:
        return f"Repeat {option_before} for each value."
    if option_before in _SENTENCES:
        return f"Put the text of {option_before} in quotes."
    takes_release = any("RELEASE" in each.human_readable_name for each in command.params)
    if takes_release and position and extra[:1].isdigit():
        return f"A release has one name, such as {args[position - 1]}-{extra}."
    if command.name == "sign-off":
        return "It takes one promotion. For several, use train sign-off NAME...; name a stack with -n."
    places = {"--release": "a release with --release", "--env": "an environment with --env", "-n": "a stack with -n"}
    named = [text for option, text in places.items() if option in options]
    return f"Name {', and '.join(named)}." if named else ""
