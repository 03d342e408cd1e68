"""Defines ``App``, the context that every command gets as ``app``: API server, namespace, output format, and clock.

It also adds the global options, such as ``-n`` and ``-o``. "Root" is the operator's namespace.
"""

import os
import shlex
import sys
import time
from collections.abc import Callable
from dataclasses import dataclass, field
from datetime import UTC, datetime
from functools import wraps
from typing import TYPE_CHECKING, Any, Final, cast
lazy from zoneinfo import available_timezones

import click

from lockflight.cli.commands import YES, GlobalOption
from lockflight.cli.intent import check_intent
from lockflight.operations.common.errors import CliError, ForbiddenError, NotFoundError
from lockflight.writers.notes import note
lazy from lockflight.cli.client import Server
lazy from lockflight.cli.csv_output import check_is_list
lazy from lockflight.cli.names import with_names_resolved
lazy from lockflight.cli.whereabouts import Whereabouts

if TYPE_CHECKING:
    from lockflight.cli.client import Api


ROOT_VARIABLE: Final = "LOCKFLIGHT_ROOT_NAMESPACE"

_UNSET_NAMESPACE: Final = "default"
"""The namespace of a context that names none."""

_WITHOUT_ONE_STACK: Final = frozenset({"adopt", "ui", "whoami"})
"""Commands that look for no stack: they draft a new one, or show all."""

_ONLY_READING: Final = frozenset(
    {"status", "why", "diff", "plan", "calendar", "values", "compare", "report", "env", "rights"}
    | {"cab agenda", "cab minutes", "drift show", "audit show", "audit rules"}
)
"""Commands, and groups of commands, that change nothing and permit nothing."""

_QUICK: Final = frozenset({"board", "status", "why"})
"""Commands whose time is mostly that of their imports. They resolve names themselves."""

type _Whereabouts = Whereabouts
"""A dataclass evaluates its annotations, but not an alias, so the import stays lazy."""


@dataclass(slots=True)
class App:
    """The context of one invocation. It connects to the API server on first use."""

    kubeconfig: str | None = None
    context: str | None = None
    impersonate: str | None = None
    output: str = "table"
    chosen_namespace: str | None = None
    now: Callable[[], datetime] = lambda: datetime.now(UTC)
    sleep: Callable[[float], None] = time.sleep
    terminal: Callable[[], bool] = lambda: sys.stdin.isatty() and sys.stdout.isatty()
    """Whether input and output are a terminal, so that the command can ask questions."""
    server: Api | None = None
    unreadable: dict[tuple[str, str, str], str] = field(default_factory=dict)
    """The problems of objects that lists have left out so far, by kind, namespace, and name."""
    chosen_root: str | None = None
    """The operator's namespace from ``--root-namespace``."""
    finds_stack: bool = False
    """Whether the caller's only stack replaces a namespace that is no stack."""
    _used_namespace: str | None = None
    _whereabouts: _Whereabouts | None = None

    @property
    def api(self) -> Api:
        """The API server. Raises UnreachableError if none is configured."""
        if self.server is None:
            self.server = Server(self.kubeconfig, self.context, self.impersonate)
        return self.server

    @property
    def whereabouts(self) -> Whereabouts:
        """The operator's namespace and the caller's stacks."""
        if self._whereabouts is None:
            self._whereabouts = Whereabouts(self.api, self.chosen_root or os.environ.get(ROOT_VARIABLE))
        return self._whereabouts

    @property
    def namespace(self) -> str:
        """The namespace from ``-n``, else from the kubeconfig's context, else the caller's only stack.

        Raises click.UsageError if that leaves several stacks.
        """
        if self.chosen_namespace:
            self._used_namespace = self.chosen_namespace
        elif self._used_namespace is None:
            is_unset = self.finds_stack and self.api.namespace == _UNSET_NAMESPACE
            self._used_namespace = self._stack_instead_of(_UNSET_NAMESPACE) if is_unset else self.api.namespace
        return self._used_namespace

    def _stack_instead_of(self, namespace: str) -> str:
        stacks = self.whereabouts.stacks_instead_of(namespace)
        if not stacks:
            return namespace
        if len(stacks) > 1:
            raise click.UsageError(self.whereabouts.advise(namespace))
        self.note(f"using your only stack, {stacks[0]}")
        return stacks[0]

    def run_in_stack(self, command: Callable[[], Any], *, only_reads: bool) -> Any:
        """Run a command. If it fails in a namespace that is no stack, name the caller's stacks, or read the only one.

        So a namespace from ``-n`` or from the context costs no request as long as it is right.
        """
        try:
            return command()
        except (ForbiddenError, NotFoundError) as error:
            namespace = self._used_namespace
            if namespace is None or not (stacks := self._stacks_after_failure(namespace)):
                raise
            # A write may be meant for the context's namespace, if that is a stack which the caller cannot see.
            if self.chosen_namespace or len(stacks) > 1 or not only_reads:
                msg = f"{self.whereabouts.advise(namespace)} ({error.message})"
                raise type(error)(msg) from error
        self._used_namespace = self._stack_instead_of(namespace)
        return command()

    def _stacks_after_failure(self, namespace: str) -> list[str]:
        try:
            return self.whereabouts.stacks_instead_of(namespace)
        except CliError:
            # The command's own error says more.
            return []

    @property
    def root(self) -> str:
        """The operator's namespace: from the option, else from the variable, else from the cluster."""
        return self.chosen_root or self.whereabouts.root

    def visible_stacks(self) -> list[str]:
        """The stacks for -A, with a note if there may be others. Raises CliError."""
        names = self.whereabouts.visible_stacks
        if not self.whereabouts.sees_all:
            self.note(f"you may not read all stacks, so this is only for {', '.join(names)}")
        return names

    def note(self, text: str) -> None:
        """Print a note to standard error."""
        note(text)

    def command(self, rest: str) -> str:
        """A command to run next, in the same namespace and cluster, whichever are current by then."""
        return self.command_in(self.namespace, rest)

    def command_in(self, namespace: str | None, rest: str) -> str:
        """A command to run next in the same cluster. ``namespace`` is None if it does not work in a stack."""
        options = {"-n": namespace, "--context": self.context, "--kubeconfig": self.kubeconfig}
        given = [word for option, value in options.items() if value for word in (option, value)]
        return f"{shlex.join(['lockflight', *given])} {rest}"

    @property
    def as_data(self) -> bool:
        """Whether the output is JSON, YAML, or CSV."""
        return self.output != "table"


pass_app = click.make_pass_decorator(App, ensure=True)


def _choose(name: str) -> Callable[[click.Context, click.Parameter, Any], Any]:
    def callback(ctx: click.Context, _param: click.Parameter, value: Any) -> Any:
        if value is not None:
            setattr(ctx.find_object(App) or ctx.ensure_object(App), name, value)
        return value

    return callback


def global_options[F: Callable[..., Any]](command: F, *, hidden: bool = False) -> F:
    """Add the global options. They are allowed before and after a command's name, but only shown in the main help."""
    for option in (
        click.option(
            "-o",
            "--output",
            type=click.Choice(["table", "json", "yaml", "csv"]),
            metavar="FORMAT",
            help="table (default), json, yaml, or csv for lists.",
            **_common("output", hidden=hidden),
        ),
        click.option(
            "--as", "impersonate", metavar="USER", help="User to impersonate.", **_common("impersonate", hidden=hidden)
        ),
        click.option(
            "-n",
            "--namespace",
            metavar="NAMESPACE",
            help="Stack. [default: the context's, or your only one]",
            **_common("chosen_namespace", hidden=hidden),
        ),
        click.option(
            "--context", metavar="CONTEXT", help="Context in the kubeconfig.", **_common("context", hidden=hidden)
        ),
        click.option(
            "--kubeconfig",
            metavar="PATH",
            help="[default: $KUBECONFIG, ~/.kube/config]",
            **_common("kubeconfig", hidden=hidden),
        ),
    ):
        command = option(command)
    return command


def _common(field_name: str, *, hidden: bool) -> dict[str, Any]:
    return {
        "cls": GlobalOption,
        "expose_value": False,
        "callback": _choose(field_name),
        "hidden": hidden,
        "is_eager": True,
    }


def command_options[F: Callable[..., Any]](command: F) -> F:
    """Add the global options to a command, without showing them in its help, and find its namespaces."""

    @wraps(command)
    def checked(*args: Any, **kwargs: Any) -> Any:
        ctx, name = click.get_current_context(), running_command()
        app = ctx.ensure_object(App)
        if app.output == "csv" and ctx.invoked_subcommand is None:
            check_is_list(name)
        only_reads = name == "train" or bool({name, name.partition(" ")[0]} & _ONLY_READING)
        if not only_reads:
            check_intent(ctx, name, app.chosen_namespace)
        if "root" in kwargs and ctx.invoked_subcommand is None:
            kwargs["root"] = app.root
        app.finds_stack = name not in _WITHOUT_ONE_STACK and not kwargs.get("all_namespaces")
        if not app.finds_stack:
            return command(*args, **kwargs)

        def run() -> Any:
            if name in _QUICK:
                return command(*args, **kwargs)
            yes = bool(kwargs.get("yes")) or YES in ctx.meta
            given = with_names_resolved(app, name, kwargs, only_reads=only_reads, yes=yes, can_ask=app.terminal())
            return command(*args, **given)

        return app.run_in_stack(run, only_reads=only_reads)

    return global_options(cast("F", checked), hidden=True)


def running_command() -> str:
    """The name of the command that is running, such as "drift show"; empty outside of one."""
    names: list[str] = []
    ctx = click.get_current_context(silent=True)
    while ctx is not None and ctx.parent is not None:
        names.insert(0, ctx.info_name or "")
        ctx = ctx.parent
    return " ".join(names)


def local_zone_name() -> str | None:
    """The IANA name of this machine's time zone; None if unknown."""
    name = os.environ.get("TZ", "").lstrip(":")
    if not name:
        target = os.path.realpath("/etc/localtime")
        name = target.partition("zoneinfo/")[2]
    return name if name in available_timezones() else None
