"""The commands that take one step for all releases on a train, such as ``train promote``.

They are generated from the steps in ``operations/calendar/train/``. Each lists its items, asks once, and then acts.
"""

from collections import Counter
from collections.abc import Callable, Sequence
from dataclasses import replace
from functools import partial
from typing import Any

import click

from lockflight.cli import output
from lockflight.cli.app import App, command_options, pass_app
from lockflight.cli.commands import Command, Group
from lockflight.cli.options import combined, confirm, root_option, yes_option
from lockflight.insight.common.wording import at
from lockflight.operations.calendar.train.listing import (
    Item,
    Listing,
    Outcome,
    Question,
    Result,
    Step,
    carry_out,
    read_listing,
)
from lockflight.operations.calendar.train.steps import STEPS
from lockflight.operations.common.errors import CliError, UnreachableError
from lockflight.writers.notes import note

_HELP = """{purpose}

Shows a list and asks once. Without NAME, it takes {default}. NAME is an application or a release, also as STACK/NAME.
One that is refused stops no other. Run the command again after an interruption.
"""


class DayArgument(click.Argument):
    """The optional DAY of ``train``. It is left out of usage lines, where it would appear for each step."""

    def get_usage_pieces(self, ctx: click.Context) -> list[str]:
        return []


class TrainGroup(Group):
    """``train [DAY]`` shows a train, and ``train STEP`` steers it."""

    def __init__(self, **kwargs: Any) -> None:
        super().__init__(invoke_without_command=True, subcommand_metavar="[DAY|TRAIN|STEP]", **kwargs)
        for step in STEPS.values():
            self.add_command(_command(step))

    def parse_args(self, ctx: click.Context, args: list[str]) -> list[str]:
        """Take a first word that names a step as that step, and not as a day."""
        if args and args[0] in self.commands:
            return super().parse_args(ctx, ["", *args])
        ctx.allow_interspersed_args, ctx.allow_extra_args = True, False
        # Unlike a group, it reads no command from what is left.
        extra = Command(self.name, params=self.params).parse_args(ctx, args)
        if (step := ctx.params.get("day")) in self.commands:
            msg = f"the step comes first, and its options after it: {ctx.command_path} {step} --help"
            raise click.UsageError(msg, ctx)
        return extra


def stack_names(app: App, root: str, *, everywhere: bool) -> list[str]:
    """The chosen stack, or all that the person may read."""
    return [name for name in app.visible_stacks() if name != root] if everywhere else [app.namespace]


def _option(question: Question) -> Callable[[Any], Any]:
    kind: dict[str, Any] = {"metavar": question.metavar} if question.metavar else {"flag_value": "yes"}
    aliases = ["--reason"] if question.name == "comment" else []
    return click.option(f"--{question.name}", *aliases, required=question.required, help=f"{question.label}.", **kind)


def _command(step: Step) -> click.Command:
    text = _HELP.format(purpose=step.purpose, default="all that need no discussion" if step.preselects else "none")

    @click.command(step.name, cls=Command, help=text)
    @click.argument(
        "names", nargs=-1, required=not step.preselects, metavar="[NAME]..." if step.preselects else "NAME..."
    )
    @combined(*map(_option, step.questions))
    @click.option(
        "--train", "day", metavar="DAY|TRAIN", help="The train. [default: the one in production, or the next one]"
    )
    @click.option("-A", "--all-namespaces", is_flag=True, help="All stacks that you may see.")
    @click.option("--except", "left_out", multiple=True, metavar="NAME", help="Leave this one out; repeat.")
    @yes_option
    @root_option
    @command_options
    @pass_app
    def run(app: App, /, **given: Any) -> None:
        answers = {each.name: (given.pop(each.name.replace("-", "_")) or "").strip() for each in step.questions}
        if empty := next((each for each in step.questions if each.required and not answers[each.name]), None):
            msg = f"--{empty.name} must not be empty"
            raise click.UsageError(msg)
        _take(app, step, answers, **given)

    return run


def _take(
    app: App,
    step: Step,
    answers: dict[str, str],
    *,
    names: Sequence[str],
    left_out: Sequence[str],
    day: str | None,
    all_namespaces: bool,
    yes: bool,
    root: str,
) -> None:
    """List the step's items, ask, and carry them out. Raises CliError at the end if one was refused."""
    stacks = stack_names(app, root, everywhere=all_namespaces)
    read = partial(read_listing, step, lambda name: replace(app, chosen_namespace=name), stacks, day, answers)
    listing = read()
    named, unwanted = _named(listing, names), _named(listing, left_out)
    items = [each for each in (named if names else listing.items) if each not in unwanted]
    chosen = [each for each in items if step.is_preselected(each) or (names and each.act is not None)]
    if not app.as_data:
        _show(listing, items, chosen)
    else:
        for item in chosen:
            for warning in item.warnings:
                note(f"warning: {item.key}: {warning}")
    results = [
        Result(item=each, outcome=Outcome.DONE_BEFORE if each.is_done else Outcome.REFUSED, text=each.text)
        for each in items
        if each.act is None
    ]
    if chosen and not confirm(app, f"{step.verb}: {len(chosen)} of {len(items)}?", yes=yes):
        note("nothing was changed")
        return
    shown = {each.key: each.fingerprint for each in chosen}
    for result in carry_out(read() if chosen and not yes else listing, shown, answers):
        results.append(result)
        if not app.as_data:
            output.line(
                f"{result.item.key}: {'' if result.outcome is Outcome.DONE else f'{result.outcome}: '}{result.text}"
            )
    if not all_namespaces and not step.is_for_calendar:
        _note_other_stacks(app, listing)
    _conclude(app, stacks, results, [each for each in items if each.act is not None and each not in chosen])


def _note_other_stacks(app: App, listing: Listing) -> None:
    """Warn that only this stack is affected, if its calendar is shared with other stacks."""
    is_shared = any(view.calendar.partition("/")[0] != app.namespace for view in listing.views)
    if is_shared and not (app.whereabouts.sees_all and app.whereabouts.visible_stacks == [app.namespace]):
        note(f"this is only for {app.namespace}, not for other stacks on the train: -A covers all that you may see")


def _named(listing: Listing, names: Sequence[str]) -> list[Item]:
    """Return the named items.

    An unknown name raises click.UsageError, as a typo could include what should be left out.
    """

    def names_of(item: Item) -> set[str]:
        own = set(filter(None, (item.name, item.application, item.release)))
        return own | {f"{item.stack}/{name}" for name in own}

    if unknown := set(names).difference(*map(names_of, listing.items)):
        known = ", ".join(dict.fromkeys(each.application or each.name for each in listing.items)) or "nothing"
        msg = f"{', '.join(sorted(unknown))}: not on the list, which has {known}"
        raise click.UsageError(msg)
    return [item for item in listing.items if names_of(item) & set(names)]


def _show(listing: Listing, items: Sequence[Item], chosen: Sequence[Item]) -> None:
    for view in listing.views:
        output.heading(f"Train {view.train.name}: production from {at(view.train.production, view.zone)}")
    rows = []
    for item in items:
        if item.act is None:
            state = "done before" if item.is_done else "not possible"
        else:
            state = "yes" if item in chosen else "to discuss"
        rows.append((item.stack, item.name, state, item.text))
        rows += [("", "", "", f"! {text}") for text in (*item.topics, *item.warnings)]
    if rows:
        output.show_table(output.table(("stack", "name", "chosen", "what"), rows))
    for item in items:
        if item.move is not None:
            output.heading(f"The dates of train {item.move.train} after the move")
            for line in item.move.date_lines():
                output.line(line, 2)
            output.heading(f"For rules.yaml, in the spec of ReleaseCalendar {item.name}")
            for line in item.move.yaml.splitlines():
                output.line(line.lstrip(), len(line) - len(line.lstrip()))


def _conclude(app: App, stacks: Sequence[str], results: Sequence[Result], to_discuss: Sequence[Item]) -> None:
    """Report the results. Raises CliError if an item was refused, and UnreachableError after an outage."""
    if app.as_data:
        outcomes = [
            *((each.item, each.outcome.value, each.text) for each in results),
            *((each, "to discuss", "; ".join(each.topics)) for each in to_discuss),
        ]
        data = [
            {"namespace": i.stack, "name": i.name, "result": result, "message": text} for i, result, text in outcomes
        ]
        output.show_data(app, {"stacks": list(stacks), "items": data})
    counts = Counter(each.outcome for each in results)
    note(", ".join(f"{counts[each]} {each}" for each in Outcome if counts[each]) or "nothing was done")
    if to_discuss:
        names = " ".join(dict.fromkeys(each.key for each in to_discuss))
        note(f"left out, to be discussed; to take them, run the command again with: {names}")
    if counts[Outcome.UNKNOWN]:
        msg = "the cluster did not answer: run the command again, which does nothing twice"
        raise UnreachableError(msg)
    if refused := [each.item.key for each in results if each.outcome is Outcome.REFUSED]:
        msg = f"refused: {', '.join(refused)}"
        raise CliError(msg)
