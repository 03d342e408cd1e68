"""Refuses options that a person has not really filled in, and warns of options that have no effect.

Examples are a placeholder such as WHY copied from a hint, and an empty value from an unset shell variable, with which a
command would apply to more than was meant.
"""

from collections.abc import Collection, Iterator
from typing import Final

import click
from click.core import ParameterSource

from lockflight.policy.common.placeholders import placeholder_error
from lockflight.writers.notes import note

_STATEMENTS: Final = frozenset(
    {"--assessment", "--condition", "--customer-impact", "--description", "--hold", "--hotfix", "--incident"}
    | {"--reason", "--security-impact", "--step", "--summary", "--title"}
)
"""--comment is checked where it is demanded, because a rejection is recorded whatever its comment says."""
_NARROWING: Final = {
    **dict.fromkeys(("audit hold", "audit unhold"), ("stack",)),
    **dict.fromkeys(("hold", "unhold"), ("application",)),
    "cab approve": ("selector",),
    "train": ("day", "env"),
}
"""By command or group: the parameters without which a decision covers more."""


def check_intent(ctx: click.Context, name: str, namespace: str | None) -> None:
    """Raise click.UsageError for a placeholder, and for an empty value, as of an unset variable, that would widen the
    decision of the command ``name``. ``namespace`` is the one from ``-n``."""
    narrowing = _NARROWING.get(name) or _NARROWING.get(name.partition(" ")[0]) or ()
    for parameter in _given(ctx):
        value, flag = ctx.params[str(parameter.name)], parameter.opts[0]
        texts = [each for each in (value if isinstance(value, tuple) else [value]) if isinstance(each, str)]
        if flag in _STATEMENTS and (error := next(filter(None, map(placeholder_error, texts)), None)):
            msg = f"{flag} {error}"
            raise click.UsageError(msg, ctx)
        if parameter.name in narrowing and not all(map(str.strip, texts)):
            msg = f"{parameter.get_error_hint(ctx)} is empty, and so narrows nothing: give it a value, or leave it out"
            raise click.UsageError(msg, ctx)
        if namespace and narrowing and parameter.name in ("all_namespaces", "everything"):
            # As in kubectl. Aliases put -n in front, and messages advise adding -A.
            note(f"warning: {flag} replaces --namespace {namespace}, so this is not only for that stack")


def warn_of_unused(used: Collection[str], case: str) -> None:
    """Name the options that were given, but are not ``used`` in this ``case`` of the running command."""
    for each in _given(click.get_current_context()):
        if isinstance(each, click.Option) and each.opts[0] not in used:
            note(f"warning: {each.opts[0]} has no effect {case}")


def _given(ctx: click.Context) -> Iterator[click.Parameter]:
    """The command's own parameters that are on the command line."""
    own = (each for each in ctx.command.params if each.expose_value)
    return (each for each in own if ctx.get_parameter_source(str(each.name)) is ParameterSource.COMMANDLINE)
