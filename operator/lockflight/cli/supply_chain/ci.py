"""``ci``: lets a pipeline log in with the OIDC token of its job, which the API server checks itself."""

import asyncio
import base64
import json
import os
import re
import sys
from contextlib import suppress
from pathlib import Path
from typing import Any, Final

import click

from lockflight.adapters import network
from lockflight.adapters.ci_token import JobToken, job_token
from lockflight.adapters.kubeconfig_files import MAX_BYTES
from lockflight.cli import output
from lockflight.cli.app import App, command_options, pass_app
from lockflight.cli.commands import Group
from lockflight.memory import files
from lockflight.operations.common.errors import CliError, UnreachableError
from lockflight.ports import errors
from lockflight.writers.notes import note

CONTEXT: Final = "lockflight-ci"
_EXEC_VERSION: Final = "client.authentication.k8s.io/v1"
_PAUSES: Final = (1, 4)
"""Seconds between the attempts to reach a token service."""

_audience_option = click.option(
    "--audience", default="lockflight", show_default=True, help="Audience to ask GitHub for. Others set it in the job."
)
_token_file_option = click.option(
    "--token-file",
    type=click.Path(path_type=Path),
    metavar="FILE",
    help="File with the token; read again before that expires. [default: $LOCKFLIGHT_ID_TOKEN, else ask GitHub Actions "
    "or Azure Pipelines]",
)


@click.group(cls=Group)
def ci() -> None:
    """Log in from a pipeline, without a stored secret."""


@ci.command()
@click.option("--server", required=True, metavar="URL", help="The API server of the hub.")
@click.option("--ca", type=click.Path(path_type=Path), metavar="FILE", help="Its CA. [default: this machine's CAs]")
@_audience_option
@_token_file_option
@command_options
@pass_app
def login(app: App, *, server: str, ca: Path | None, audience: str, token_file: Path | None) -> None:
    """Write a kubeconfig that gets the job's OIDC token whenever it needs one, and try it.

    The file contains no secret, and works for kubectl, too. It is written where commands look for it: --kubeconfig,
    $KUBECONFIG, or ~/.kube/config. -n becomes its namespace. Any other kubeconfig in that place is left alone.
    """
    if not re.fullmatch(r"https://[^\s/@?#]+(/[^\s?#]*)?", server):
        msg = "--server must be a URL without a user, such as https://hub.example:6443"
        raise click.UsageError(msg)
    path = _free_path(app.kubeconfig or os.environ.get("KUBECONFIG") or "~/.kube/config")
    cluster = {"server": server.rstrip("/"), **({"certificate-authority-data": _authority(ca)} if ca else {})}
    _token(app, audience, token_file)
    document = _kubeconfig(cluster, audience, token_file, app.chosen_namespace)
    try:
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(json.dumps(document, indent=2) + "\n", encoding="utf-8")
    except OSError as error:
        msg = f"{path} cannot be written ({error.strerror}): set KUBECONFIG to a file of this job"
        raise CliError(msg) from error
    try:
        user = app.api.whoami().user
    except UnreachableError:
        raise
    except CliError:
        note("the API server has to trust the issuer, audience, and claims of this job's token: see docs/ci.md")
        raise
    if app.as_data:
        output.show_data(app, {"user": user, "kubeconfig": str(path)})
    else:
        output.line(f"logged in as {user}, with {path}")


@ci.command()
@_audience_option
@_token_file_option
@command_options
@pass_app
def token(app: App, *, audience: str, token_file: Path | None) -> None:
    """Print the job's OIDC token as an ExecCredential. The kubeconfig of `ci login` runs this."""
    found = _token(app, audience, token_file)
    status = {"token": found.text, "expirationTimestamp": f"{found.expires:%Y-%m-%dT%H:%M:%SZ}"}
    click.echo(json.dumps({"apiVersion": _EXEC_VERSION, "kind": "ExecCredential", "status": status}))


def _token(app: App, audience: str, file: Path | None) -> JobToken:
    try:
        for pause in _PAUSES:
            with suppress(errors.UnreachableError):
                return asyncio.run(job_token(os.environ, audience, file, app.now()))
            app.sleep(pause)
        return asyncio.run(job_token(os.environ, audience, file, app.now()))
    except errors.UnreachableError as error:
        raise UnreachableError(str(error)) from error
    except errors.RefusedError as error:
        raise CliError(str(error)) from error


def _free_path(name: str) -> Path:
    """Return the path for the kubeconfig. Raises CliError if a file there is not from an earlier login."""
    if os.pathsep in name:
        msg = f"{name} lists several files: set KUBECONFIG to one file of this job"
        raise CliError(msg)
    path = Path(name).expanduser()
    if not path.is_file() or not path.stat().st_size:
        return path
    with suppress(OSError, ValueError, KeyError, TypeError, files.TooLargeError):
        if [each["name"] for each in json.loads(files.read(path, MAX_BYTES))["contexts"]] == [CONTEXT]:
            return path
    msg = f"{path} exists, and is not from an earlier login: set KUBECONFIG to a file of this job"
    raise CliError(msg)


def _authority(file: Path) -> str:
    try:
        pem = network.read_certificates(files.read(file, MAX_BYTES), str(file))
    except (OSError, files.TooLargeError) as error:
        msg = f"--ca {file} cannot be used: {getattr(error, 'strerror', None) or error}"
        raise click.UsageError(msg) from error
    return base64.b64encode(pem.encode()).decode()


def _kubeconfig(cluster: dict[str, str], audience: str, token_file: Path | None, stack: str | None) -> dict[str, Any]:
    # -P: the current folder is somebody's checkout, whose modules must not be imported.
    arguments = ["-P", "-m", "lockflight.cli.main", "ci", "token", f"--audience={audience}"]
    arguments += [f"--token-file={token_file.absolute()}"] if token_file else []
    plugin = {"apiVersion": _EXEC_VERSION, "command": sys.executable, "args": arguments, "interactiveMode": "Never"}
    context = {"cluster": CONTEXT, "user": CONTEXT, **({"namespace": stack} if stack else {})}
    return {
        "apiVersion": "v1",
        "kind": "Config",
        "current-context": CONTEXT,
        "contexts": [{"name": CONTEXT, "context": context}],
        "clusters": [{"name": CONTEXT, "cluster": cluster}],
        "users": [{"name": CONTEXT, "user": {"exec": plugin}}],
    }
