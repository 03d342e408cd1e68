"""Commands that several messages tell people to run. What the reader replaces is in capitals, such as ROLE."""

import shlex

from lockflight.api.address import cluster_of, namespace_in
from lockflight.api.removals import RemovalOptions


def review_command(namespace: str, change: str, role: str) -> str:
    """The command that reviews a change."""
    return f"lockflight -n {namespace} change review {change} --role {role} --outcome OUTCOME --summary SUMMARY"


def create_change_command(stack: str, release: str, environment: str, strategy: str | None = None) -> str:
    """The command that raises a normal change. Without a rollback ``strategy``, one that finds a possible one."""
    command = (
        f"lockflight -n {stack} change new --release {release} --env {environment} --title TITLE --reason WHY "
        "--assessment RISK --security-impact IMPACT"
    )
    return command if strategy is None else f"{command} --strategy {strategy}{step_option(strategy)}"


def schedule_command(namespace: str, change: str, start: str) -> str:
    """The command that gives a change a schedule of the default length. ``start`` is in RFC 3339."""
    return f"lockflight -n {namespace} change edit {change} --schedule-start {start}"


def step_option(strategy: str) -> str:
    """The option for the steps, after a space, if people carry out this rollback strategy."""
    return "" if strategy in ("HelmRollback", "Uninstall") else " --step HOW"


def create_release_command(stack: str, application: str = "APPLICATION") -> str:
    """The command that creates a new version of an application.

    A release cannot be edited, and gate Source refuses one that does not name its branch, so this reads it from Git.
    """
    create = f"lockflight -n {stack} release create --application {application}"
    return f"{create} --version VERSION --chart CHART --from-git"


def emergency_rollback_command(stack: str, application: str, release: str, environment: str) -> str:
    """The command that returns to a release under an emergency change."""
    return (
        f"lockflight -n {stack} emergency rollback {application} --to {release} --env {environment} --incident INCIDENT"
    )


def promote_command(stack: str, release: str, environment: str) -> str:
    """The command that promotes a release."""
    return f"lockflight -n {stack} promote {release} --env {environment}"


def remove_command(
    stack: str,
    application: str,
    environment: str,
    options: RemovalOptions | None = None,
    incident: str | None = None,
    *,
    raises_change: bool,
) -> str:
    """The command that removes an application, or hands it over."""
    words = removal_words(application, environment, options, incident, raises_change=raises_change)
    return f"lockflight -n {stack} {words}"


def removal_words(
    application: str, place: str, options: RemovalOptions | None, incident: str | None = None, *, raises_change: bool
) -> str:
    """What follows the stack in the command for a removal from an environment. An ``incident`` makes it urgent."""
    why = " --reason WHY --assessment RISK --security-impact IMPACT" if raises_change else ""
    verb, why = ("remove", why) if incident is None else ("emergency remove", f" --incident {shlex.quote(incident)}")
    return f"{verb} {application} --env {place}{why}{removal_flags(options)}"


def removal_flags(options: RemovalOptions | None) -> str:
    """The flags of ``lockflight remove`` for these options, each after a space."""
    if options is None:
        return ""
    if options.left_in:
        return f" --left-in {options.left_in}"
    return " --keep-running" + "".join(f" --writer {shlex.quote(line)}" for line in options.writers or ())


def edit_environment_command(stack: str, environment: str) -> str:
    """The command that edits the rules of an environment."""
    return f"kubectl -n {stack} edit lfenv {environment}"


def unhold_environment_command(namespace: str, environment: str, application: str) -> str:
    """The command that ends the hold of an environment, or of one application there."""
    command = f"lockflight -n {namespace} unhold --env {environment}"
    return f"{command} --application {application}" if application else command


def plan_command(stack: str, release: str, environment: str) -> str:
    """The command that shows all steps of a release to an environment."""
    return f"lockflight -n {stack} plan {release} --env {environment}"


def close_guard_command(address: str) -> str:
    """The command that ends break-glass access to a target namespace, which may be in another cluster."""
    command = f"lockflight guard close {namespace_in(address)}"
    cluster = cluster_of(address)
    return f"{command} --context CONTEXT (your context for cluster {cluster})" if cluster else command
