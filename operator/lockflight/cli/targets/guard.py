"""``guard``: lists refused writes to guarded namespaces, opens and ends break-glass access, and writes policy files."""

import json
import re
from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from dataclasses import asdict, dataclass, replace
from datetime import UTC
from pathlib import Path
from typing import IO, Any

import click
from pydantic import ValidationError

from lockflight.admission.shipped import HEADER, static_files
from lockflight.admission.writers import Guard
from lockflight.api.address import cluster_of, namespace_in
from lockflight.api.common import (
    BREAK_GLASS_ANNOTATION,
    BREAK_GLASS_ANNOTATIONS,
    BREAK_GLASS_CHANGE_ANNOTATION,
    BREAK_GLASS_REASON_ANNOTATION,
    BREAK_GLASS_UNTIL_ANNOTATION,
    GUARD_CHANGED_ANNOTATION,
    GUARD_LABEL,
    GUARD_WRITERS_ANNOTATION,
    STATIC_SUFFIX,
    TIER_LABEL,
    parse_duration,
)
from lockflight.api.environment import Environment
from lockflight.api.identities import Identities
from lockflight.builders.release_spec import read_values
from lockflight.cli import output
from lockflight.cli.app import App, command_options, pass_app
from lockflight.cli.commands import Group
from lockflight.cli.options import root_option
from lockflight.cli.targets.openings import covering_activity, show_writes
from lockflight.memory import MIB, files
from lockflight.operations.common.errors import CliError, NotFoundError
from lockflight.operations.common.manifests import Manifest
from lockflight.operations.common.objects import list_all
from lockflight.policy.targets.access.guard import SESSION_ANNOTATIONS, namespace_of, with_closed_session

POLICIES = ("lockflight-guard", "lockflight-guard-deletion", "lockflight-guard-root")
_FAILURE = "validation.policy.admission.k8s.io/validation_failure"
_REFUSED = re.compile(
    rf"ValidatingAdmissionPolicy '(lockflight-guard(?:-deletion|-root)?)(?:{re.escape(STATIC_SUFFIX)})?' "
    "with binding '[^']*' denied request: "
)
# The guard's message ends with the annotation line that would allow the request.
_LINE = re.compile(r"of the namespace: ((?:user|serviceaccount):\S+) (\S+) (\S+)")


@dataclass(frozen=True, slots=True)
class Refusal:
    """Denied requests of one user with the same verb and resource."""

    user: str
    request: str
    """Verb and resource."""
    times: int
    last: str
    """Time of the last request, in RFC 3339."""
    denied: bool
    """Whether a request was denied. Otherwise, requests were only reported."""
    line: str
    """The annotation line that would allow the requests; empty if they cannot be allowed."""


def events(lines: Iterable[str]) -> Iterator[Mapping[str, Any]]:
    """The audit events among ``lines``: one JSON object per line, optionally after a prefix. Also supports events
    inside a field ``log`` (AKS). Other lines are skipped.
    """
    for line in lines:
        start = line.find("{")
        if start < 0:
            continue
        try:
            event = json.loads(line[start:])
            inner = event.get("log") or event.get("properties", {}).get("log")
            if isinstance(inner, str):
                event = json.loads(inner)
        except ValueError, AttributeError, RecursionError:
            continue
        if isinstance(event, dict) and event.get("kind") == "Event" and "auditID" in event:
            yield event


def refusals(events: Iterable[Mapping[str, Any]], namespace: str) -> list[Refusal]:
    """Requests to ``namespace`` that the guard denied or reported, most frequent first."""
    by_request: dict[tuple[str, str], Refusal] = {}
    seen_events: set[tuple[str, str]] = set()
    for event in events:
        object_ref = event.get("objectRef") or {}
        guard_message = _guard_message(event) if object_ref.get("namespace") == namespace else None
        # The log contains one event for each stage of a request.
        event_key = (str(event["auditID"]), str(event.get("stage")))
        if guard_message is None or event.get("stage") == "RequestReceived" or event_key in seen_events:
            continue
        seen_events.add(event_key)
        message, denied = guard_message
        user = str((event.get("impersonatedUser") or event.get("user") or {}).get("username", ""))
        request = f"{event.get('verb', '')} {_resource(object_ref)}"
        line = _LINE.search(message)
        before = by_request.get((user, request))
        by_request[user, request] = Refusal(
            user,
            request,
            (before.times if before else 0) + 1,
            max(before.last if before else "", str(event.get("requestReceivedTimestamp", ""))),
            denied or (before.denied if before else False),
            " ".join(line.groups()) if line else "",
        )
    return sorted(by_request.values(), key=lambda r: (-r.times, r.user, r.request))


def suggestions(refused: Iterable[Refusal]) -> list[str]:
    """Annotation lines that would allow all requests, one per user and list of operations."""
    resources: dict[tuple[str, str], set[str]] = {}
    for refusal in refused:
        if refusal.line:
            subject, operation, resource = refusal.line.split(" ")
            resources.setdefault((subject, resource), set()).add(operation)
    lines: dict[tuple[str, str], list[str]] = {}
    for (subject, resource), operations in sorted(resources.items()):
        lines.setdefault((subject, ",".join(sorted(operations))), []).append(resource)
    return [f"{subject} {operations} {','.join(names)}" for (subject, operations), names in lines.items()]


def _resource(object_ref: Mapping[str, Any]) -> str:
    group, subresource = object_ref.get("apiGroup", ""), object_ref.get("subresource", "")
    dot, slash = "." if group else "", "/" if subresource else ""
    return f"{object_ref.get('resource', '')}{dot}{group}{slash}{subresource}"


def _guard_message(event: Mapping[str, Any]) -> tuple[str, bool] | None:
    """The guard's message, and whether it denied the request."""
    text = (event.get("annotations") or {}).get(_FAILURE)
    if text:
        for failure in json.loads(text):
            if str(failure.get("policy")).removesuffix(STATIC_SUFFIX) in POLICIES:
                return str(failure.get("message", "")), False
    message = str((event.get("responseStatus") or {}).get("message", ""))
    return (message, True) if _REFUSED.search(message) else None


_COUNTED = re.compile(
    r'^apiserver_validating_admission_policy_check_total\{(?=[^}]*policy="lockflight-guard(?:\.static\.k8s\.io)?")'
    r'[^}]*enforcement_action="(\w+)"[^}]*\} ([0-9.e+]+)$',
    re.MULTILINE,
)


_FOR_ACTIVITY = "3h55m"
"""Just below the default of guard.breakGlass.longest, because the API server's clock may differ."""
_hub_option = click.option(
    "--hub-context",
    metavar="CONTEXT",
    help="If NAMESPACE is in another cluster: the context of the one with the stack.",
)


@click.group(cls=Group)
def guard() -> None:
    """Show who is denied access to a guarded namespace, and grant break-glass access."""


@guard.command("try")
@click.argument("target", metavar="NAMESPACE")
@click.option(
    "--audit-log",
    "logs",
    multiple=True,
    type=click.File("rb"),
    help="Audit log of the API server, with one event per line; - is standard input; repeat.",
)
@command_options
@pass_app
def try_(app: App, target: str, logs: tuple[IO[bytes], ...]) -> None:
    """Show who was denied access to NAMESPACE, or would have been, and how to allow it.

    Without an audit log, shows only the number of requests in all namespaces, from the API server's metrics.
    """
    if not logs:
        _counts(app)
        return
    refused = refusals((event for log in logs for event in events(_lines(log))), target)
    if app.as_data:
        output.show_data(app, [asdict(refusal) for refusal in refused])
        return
    if not refused:
        click.echo(f"no request to {target} was denied, or would have been: {_state(app.api.read_namespace(target))}")
        return
    rows = tuple((r.user, r.request, str(r.times), r.last, "refused" if r.denied else "reported") for r in refused)
    output.show_table(output.Table(("who", "request", "times", "last", "guard"), rows))
    lines = suggestions(refused)
    if lines:
        click.echo(
            f"\nTo allow any of these, add the line to annotation {GUARD_WRITERS_ANNOTATION} of namespace {target}:\n"
        )
        click.echo("\n".join(lines))
    if any(not refusal.line for refusal in refused):
        click.echo("\nAccess to the inside of pods and to Helm's release records cannot be allowed this way.")


def _lines(log: IO[bytes]) -> Iterator[str]:
    try:
        yield from files.lines(log, 16 * MIB)
    except OSError as error:
        msg = f"--audit-log {log.name}: {error.strerror}: give a log with one event per line"
        raise click.UsageError(msg) from error


@guard.command("open")
@click.argument("target", metavar="NAMESPACE")
@click.option(
    "--reason",
    help="Reason, with the incident's number, for the Namespace and the audit record. Required without --change.",
)
@click.option("--change", metavar="CHANGE", help="An authorized activity, under which the work is recorded.")
@click.option(
    "--for",
    "length",
    metavar="DURATION",
    help="For how long, such as 30m. [default: 1h; with --change, until its schedule ends, but less than 4h]",
)
@_hub_option
@command_options
@pass_app
def open_(
    app: App, target: str, reason: str | None, length: str | None, change: str | None, hub_context: str | None
) -> None:
    """Open break-glass access: the break-glass group may write to NAMESPACE for a limited time.

    You need the verb break-glass on targetnamespaces/NAMESPACE. The condition BreakGlassActive shows open access.
    Without --change, it is recorded as an unauthorized change.
    """
    if reason is None and change is None:
        msg = "give --reason for an emergency, or --change for an activity"
        raise click.UsageError(msg)
    try:
        end = app.now() + parse_duration(length or (_FOR_ACTIVITY if change else "1h"))
    except ValueError as error:
        msg = f"--for {length!r}: write a duration such as 30m or 2h"
        raise click.UsageError(msg) from error
    if change is not None:
        with _in_this_cluster(app, target):
            namespace = app.api.read_namespace(target)
        activity, end = covering_activity(_on_hub(app, hub_context), namespace, change, end)
        reason = reason or activity.spec.title
    until = f"{end.astimezone(UTC):%Y-%m-%dT%H:%M:%SZ}"
    annotations = {
        BREAK_GLASS_CHANGE_ANNOTATION: f"{change} {until}" if change else None,
        BREAK_GLASS_UNTIL_ANNOTATION: until,
        BREAK_GLASS_REASON_ANNOTATION: reason,
        # The API server sets this itself, unless it is too old to do so.
        BREAK_GLASS_ANNOTATION: app.api.whoami().user,
    }
    with _in_this_cluster(app, target):
        changed = app.api.annotate_namespace(target, annotations)
    if app.as_data:
        output.show_data(app, changed)
        return
    click.echo(
        f"{f'access under change {change}' if change else 'emergency access'} to namespace {target} is open until "
        f"{until}; to end it: "
        f"{app.command_in(None, f'guard close {target}')}"
    )


@guard.command()
@click.argument("target", metavar="NAMESPACE")
@_hub_option
@command_options
@pass_app
def close(app: App, target: str, hub_context: str | None) -> None:
    """End break-glass access to NAMESPACE early, and list what was written while it was open."""
    with _in_this_cluster(app, target):
        namespace = app.api.read_namespace(target)
    annotations = namespace["metadata"].get("annotations") or {}
    if not annotations.keys() & set(BREAK_GLASS_ANNOTATIONS):
        click.echo(f"emergency access to namespace {target} was not open")
        return
    hub = _on_hub(app, hub_context)
    _end_session(app, namespace["metadata"])
    session = namespace_of(namespace["metadata"]).break_glass
    access = f"access under change {session.change}" if session and session.change else "emergency access"
    click.echo(f"{access} to namespace {target} has ended")
    show_writes(hub, namespace)


def _end_session(app: App, metadata: Manifest) -> None:
    """Remove the session from a Namespace, and leave a note of it for the operator.

    The API server adds the note itself, unless it is too old for that and the webhook is down.
    """
    name, annotations = metadata["name"], metadata["annotations"]
    values: dict[str, str | None] = {key: None for key in SESSION_ANNOTATIONS if key in annotations}
    if changes := with_closed_session(annotations.get(GUARD_CHANGED_ANNOTATION, ""), metadata):
        values[GUARD_CHANGED_ANNOTATION] = changes
    app.api.annotate_namespace(name, values)


def _on_hub(app: App, context: str | None) -> App:
    return replace(app, context=context, server=None) if context else app


@contextmanager
def _in_this_cluster(app: App, target: str) -> Iterator[None]:
    """If the namespace is not found, say in which other cluster it is. Only that cluster's API server guards it."""
    try:
        yield
    except NotFoundError as error:
        environments: Sequence[Environment] = ()
        for namespace in dict.fromkeys((None, app.chosen_namespace)):
            with suppress(CliError):
                environments = environments or list_all(app, Environment, namespace)
        addresses = (row.namespace for environment in environments for row in environment.status.targets)
        clusters = sorted({cluster_of(address) for address in addresses if namespace_in(address) == target} - {""})
        place = f"is in cluster {' and '.join(clusters)}, not in this one" if clusters else "is not in this cluster"
        msg = f"namespace {target} {place}: repeat this command with --context and the context of its cluster"
        raise NotFoundError(msg) from error


def _state(namespace: Manifest) -> str:
    labels = namespace["metadata"].get("labels") or {}
    if TIER_LABEL not in labels and GUARD_LABEL not in labels:
        return f"it is not guarded, because it has no label {TIER_LABEL}"
    return f"tier {labels.get(TIER_LABEL, 'unknown')}, {labels.get(GUARD_LABEL, 'guarded like its tier')}"


def _counts(app: App) -> None:
    counted: dict[str, int] = {}
    # Each binding of the policy has a series of its own.
    for action, number in _COUNTED.findall(app.api.metrics()):
        counted[action] = counted.get(action, 0) + int(float(number))
    if app.as_data:
        output.show_data(app, counted)
        return
    if not counted:
        msg = "the API server has no metrics of the guard: give its audit log with --audit-log FILE (see docs/guard.md)"
        raise CliError(msg)
    for action, number in sorted(counted.items()):
        click.echo(f"{action}: {number} requests in all guarded namespaces")
    click.echo("To see who sent them, give the audit log: --audit-log FILE (see docs/guard.md)")


@guard.command("policies")
@click.argument("folder", type=click.Path(file_okay=False, path_type=Path))
@click.option("--values", type=click.File("rb"), metavar="FILE", help="Values file of the operator's chart.")
@root_option
def write_policies(folder: Path, values: IO[bytes] | None, root: str) -> None:
    """Write the admission policies to FOLDER, for an API server that loads them from files.

    Give it the values with which the operator is installed: the policies depend on guard, identities, and
    serviceAccount. See docs/install.md for how the API server loads the files.
    """

    settings = read_values(values, "--values") if values else {}
    service_account = settings.get("serviceAccount") or {}
    if not isinstance(service_account, dict):
        msg = "the value serviceAccount is invalid: write its name in serviceAccount.name"
        raise click.ClickException(msg)
    account = service_account.get("name") or "lockflight"
    try:
        identities = Identities.model_validate(settings.get("identities") or {})
    except ValidationError as error:
        msg = f"the value identities is invalid: {error}"
        raise click.ClickException(msg) from error
    try:
        guard = Guard.model_validate(settings.get("guard") or {})
        policies = dict(static_files(guard, root, f"system:serviceaccount:{root}:{account}", identities))
    except (ValidationError, KeyError, ValueError) as error:
        msg = f"the value guard is invalid: {error}"
        raise click.ClickException(msg) from error
    for name, text in policies.items():
        path = folder / name
        path.parent.mkdir(parents=True, exist_ok=True)
        # The API server may read the folder at any time, so a file is never incomplete.
        files.replace(path, text.encode())
    for path in set(folder.glob("*/*.yaml")) - {folder / name for name in policies}:
        if files.beginning(path).startswith(HEADER.encode()):
            path.unlink()
    click.echo(f"{len(policies)} files written to {folder}")
