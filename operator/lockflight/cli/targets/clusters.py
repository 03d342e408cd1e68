"""``clusters``: shows the target clusters and who deploys there, and prepares the connection of another one."""

import base64
from collections.abc import Sequence

import click
import yaml

from lockflight.api import reasons
from lockflight.api.cluster import DEFAULT_KEY, Cluster, agent_account
from lockflight.api.common import Condition, find, format_duration, parse_duration
from lockflight.api.environment import Environment
from lockflight.cli import output
from lockflight.cli.app import App, command_options, pass_app
from lockflight.cli.commands import Group
from lockflight.cli.objects import note_missing_operator
from lockflight.cli.options import root_option
from lockflight.insight.common.wording import when
from lockflight.operations.common.errors import NotFoundError
from lockflight.operations.common.manifests import manifest
from lockflight.operations.common.objects import list_all
from lockflight.policy.targets.clusters.tokens import read_token
from lockflight.writers.notes import note

_MAX_NAME_LENGTH = 40
_VALID_FOR = click.option(
    "--valid-for",
    default="90d",
    show_default=True,
    metavar="DURATION",
    help="How long each token is valid, such as 90d. The API server may grant less.",
)


@click.group(cls=Group, invoke_without_command=True)
@root_option
@command_options
@pass_app
@click.pass_context
def clusters(ctx: click.Context, app: App, *, root: str) -> None:
    """Show the clusters to which releases are deployed, and connect others.

    Lists each cluster with its state and the environments of all stacks that deploy there.
    """
    if ctx.invoked_subcommand is not None:
        return
    cluster_objects = list_all(app, Cluster, root)
    environments = [e for e in list_all(app, Environment, None) if e.metadata.namespace != root]
    if app.as_data:
        output.show_data(app, {"clusters": [_data(each, environments) for each in cluster_objects]})
        return
    rows = [["the hub", "-", "-", "-", _deployed_by("", environments)]]
    rows += [
        [
            each.metadata.name,
            _state(find(each.status.conditions, reasons.READY)),
            _state(find(each.status.conditions, reasons.GUARDED)),
            each.status.kubernetes_version or "-",
            _deployed_by(each.metadata.name, environments),
        ]
        for each in cluster_objects
    ]
    output.show_table(output.table(["cluster", "ready", "guarded", "version", "environments"], rows))
    for each in cluster_objects:
        for kind in (reasons.READY, reasons.GUARDED):
            condition = find(each.status.conditions, kind)
            if condition is not None and condition.status != "True":
                since_text = when(condition.last_transition_time)
                note(f"{each.metadata.name} is not {kind.lower()} since {since_text}: {condition.message}")
        renewal = find(each.status.conditions, reasons.TOKEN_RENEWED)
        if renewal is not None and renewal.status == "False":
            note(f"{each.metadata.name}: {renewal.message}")
        elif each.status.credentials_expire is not None:
            renewed = ", and are renewed before" if renewal is not None else ""
            expires = when(each.status.credentials_expire)
            note(f"the credentials of {each.metadata.name} expire at {expires}{renewed}")
        if each.status.clock_difference:
            note(f"the clock of {each.metadata.name} differs from the hub's by {each.status.clock_difference}")
    note_missing_operator(app, root)


@clusters.command("init")
@click.argument("name")
@_VALID_FOR
@click.option(
    "--service-account",
    default="lockflight",
    show_default=True,
    help="Service account from the chart lockflight-target.",
)
@root_option
@command_options
@pass_app
def initialize(app: App, *, name: str, valid_for: str, service_account: str, root: str) -> None:
    """Print a Secret and a Cluster that let the hub deploy to the cluster of the current context.

    Install the chart lockflight-target there first. Then pipe the output to the hub:
    lockflight --context prod-eu clusters init prod-eu | kubectl --context hub apply -f -
    """
    if len(name) > _MAX_NAME_LENGTH:
        msg = f"the name of a Cluster has at most {_MAX_NAME_LENGTH} characters"
        raise click.UsageError(msg)
    token = _new_token(app, root, service_account, valid_for, "install the chart lockflight-target first")
    server, authority = app.api.address()
    kubeconfig = {
        "apiVersion": "v1",
        "kind": "Config",
        "current-context": name,
        "contexts": [{"name": name, "context": {"cluster": name, "user": name}}],
        "clusters": [
            {
                "name": name,
                "cluster": {
                    "server": server,
                    **({"certificate-authority-data": base64.b64encode(authority).decode()} if authority else {}),
                },
            }
        ],
        "users": [{"name": name, "user": {"token": token}}],
    }
    secret = f"{name}-kubeconfig"
    output.show_documents(
        [
            {
                "apiVersion": "v1",
                "kind": "Secret",
                "metadata": {"name": secret, "namespace": root},
                "stringData": {DEFAULT_KEY: yaml.safe_dump(kubeconfig, sort_keys=False)},
            },
            manifest(Cluster, root, name, {"kubeconfigSecretRef": {"name": secret}}),
        ]
    )


def _new_token(app: App, namespace: str, service_account: str, valid_for: str, advice: str) -> str:
    """A token of a service account. Raises NotFoundError with ``advice`` if that does not exist."""
    try:
        lifetime = parse_duration(valid_for)
    except ValueError as error:
        raise click.UsageError(f"--valid-for: {error}") from error
    try:
        text = app.api.token(namespace, service_account, int(lifetime.total_seconds()))
    except NotFoundError as error:
        msg = f"service account {service_account} does not exist in {namespace}: {advice}"
        raise NotFoundError(msg) from error
    token = read_token(text)
    if token is not None:
        shortened = token.lifetime < lifetime
        limit = f" (the API server allows {format_duration(token.lifetime)}, not {valid_for})" if shortened else ""
        note(
            f"the token expires at {when(token.expires)}{limit}: connect the cluster before then. "
            "From then on, the operator renews it"
        )
    return text


@clusters.command("agent")
@click.argument("name")
@_VALID_FOR
@click.option(
    "--url",
    help="HTTPS address of the operator on the hub, with a certificate that the agent trusts. [default: through the "
    "hub's API server]",
)
@root_option
@command_options
@pass_app
def agent(app: App, *, name: str, valid_for: str, url: str | None, root: str) -> None:
    """Print the Secret with which the agent in cluster NAME connects to the hub of the current context.

    Add NAME to clusters.agents of the operator's chart first. Then pipe the output to the other cluster:
    lockflight --context hub clusters agent prod-eu | kubectl --context prod-eu apply -f -
    """
    token = _new_token(app, root, agent_account(name), valid_for, "add it to clusters.agents of the operator's chart")
    server, authority = app.api.address()
    content = {
        "cluster": name,
        "url": url or f"{server}/api/v1/namespaces/{root}/services/lockflight:http/proxy",
        "token": token,
        "ca.crt": "" if url else authority.decode(),
    }
    metadata = {"name": "lockflight-agent", "namespace": root}
    output.show_documents([{"apiVersion": "v1", "kind": "Secret", "metadata": metadata, "stringData": content}])


def _state(condition: Condition | None) -> str:
    return {"True": "yes", "False": "no"}.get(condition.status, "unknown") if condition is not None else "unknown"


def _deployed_by(cluster: str, environments: Sequence[Environment]) -> str:
    names = [f"{e.metadata.namespace}/{e.metadata.name}" for e in environments if e.deploys_to(cluster)]
    return ", ".join(names) or "none"


def _data(cluster: Cluster, environments: Sequence[Environment]) -> dict[str, object]:
    return {
        "name": cluster.metadata.name,
        "status": cluster.status.dump(),
        "environments": [
            {"stack": e.metadata.namespace, "name": e.metadata.name}
            for e in environments
            if e.deploys_to(cluster.metadata.name)
        ],
    }
