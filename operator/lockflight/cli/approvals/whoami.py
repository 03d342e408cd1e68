"""``whoami``: how a name is understood, and what the caller may decide."""

from collections import defaultdict
from collections.abc import Mapping, Sequence
from contextlib import suppress

import click

from lockflight.api.environment import Environment
from lockflight.cli import output
from lockflight.cli.app import App, command_options, pass_app
from lockflight.cli.commands import Command
from lockflight.cli.options import root_option
from lockflight.insight.approvals.roles import required_roles
from lockflight.insight.approvals.whoami import StackDuties, describe, dump_identity, duties_in, permissions_to_check
from lockflight.operations.common.errors import ForbiddenError
from lockflight.operations.common.objects import list_all
from lockflight.policy.approvals.persons import Identity, persons_of
from lockflight.writers import notes


@click.command(cls=Command)
@click.argument("names", metavar="[NAME]...", nargs=-1)
@root_option
@command_options
@pass_app
def whoami(app: App, *, names: Sequence[str], root: str) -> None:
    """Show how your name is understood, and what you may decide.

    Shows the stack that -n names, or else all of your stacks. With NAME, shows instead how these user names
    or Git authors are understood, such as 'Sam <sam@bank.example>', and whether they count as you.
    """
    stacks = _environments_by_stack(app, root)
    if not any(stacks.values()):
        notes.note(
            f"you may read no environment in {app.namespace}, so the platform team's settings for names are not "
            "known here: name your stack with -n"
        )
    persons = persons_of(environment for environments in stacks.values() for environment in environments)
    caller = app.api.whoami()
    identity = persons.identify(caller.user)
    if names:
        _show_names(app, identity, [persons.identify(name) for name in names])
        return
    duties = [_duties(app, identity, stack, [*stacks[stack], *stacks[root]]) for stack in sorted(stacks)]
    duties = [each for each in duties if each.stack != root or each.may or root == app.namespace]
    if app.as_data:
        data = {"groups": list(caller.groups), "stacks": [each.dump() for each in duties]}
        output.show_data(app, dump_identity(identity) | data)
        return
    output.line(describe(identity))
    click.echo()
    output.show_table(output.table(["stack", "may"], [(each.stack, each.summary) for each in duties]))
    for each in duties:
        for note in each.notes:
            notes.note(f"! {each.stack}: {note}")


def _show_names(app: App, caller: Identity, others: Sequence[Identity]) -> None:
    if app.as_data:
        output.show_data(app, [dump_identity(other) | {"countsAsYou": other.may_be(caller)} for other in others])
        return
    for other in others:
        output.line(f"{describe(other)}{' (counts as you)' if other.may_be(caller) else ''}")


def _environments_by_stack(app: App, root: str) -> Mapping[str, Sequence[Environment]]:
    """Return the readable environments by stack. The operator's namespace is always a key, for its bulk changes."""
    stacks: defaultdict[str, list[Environment]] = defaultdict(list, {root: []})
    if app.chosen_namespace is None:
        with suppress(ForbiddenError):
            for environment in list_all(app, Environment, None):
                stacks[environment.metadata.namespace].append(environment)
            return dict(stacks)
    own_stacks = [] if app.chosen_namespace else app.whereabouts.stacks
    named = [] if own_stacks and app.whereabouts.stacks_instead_of(app.namespace) else [app.namespace]
    for namespace in {*named, *own_stacks, root}:
        stacks[namespace] = []
        with suppress(ForbiddenError):
            stacks[namespace] += list_all(app, Environment, namespace)
    return dict(stacks)


def _duties(app: App, identity: Identity, stack: str, environments: Sequence[Environment]) -> StackDuties:
    roles = {role for environment in environments for role in required_roles(environment.spec.dump())}
    permissions = permissions_to_check(app.api.own_rules(stack), roles)
    granted = {each for each in permissions if app.api.can_i(each.verb, each.resource, stack, each.name)}
    return duties_in(stack, identity, granted)
