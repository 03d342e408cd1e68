"""The Git servers that the platform team has named: the value ``gitServers`` of the operator's chart."""

from collections.abc import Iterable
from typing import Annotated, Literal

from pydantic import ConfigDict, Field

from lockflight.api.common import Name, Schema


class GitServerEntry(Schema):
    """The only places that get a login. Nothing that a stack writes is an address."""

    model_config = ConfigDict(hide_input_in_errors=True)

    host: Annotated[str, Field(pattern=r"^[a-z0-9]([-a-z0-9.]*[a-z0-9])?(:[0-9]{1,5})?$", max_length=200)]
    type: Literal["GitHub", "GitLab", "Gitea"]
    secret_name: Name
    """The Secret with the login that reads, and optionally ``ca.crt``."""
    api_url: Annotated[str, Field(pattern=r"^https?://[^\s?#@]+$", max_length=256)] | None = None
    """Default: where this type of server has its API."""
    deployments_secret_name: Name | None = None
    """The Secret with the login that reports deployments. None: they are not reported."""


def find_git_server(servers: Iterable[GitServerEntry], repository: str) -> GitServerEntry | None:
    """The entry for a repository ``HOST/OWNER/NAME``. Ports differ between SSH and HTTPS, so they are not compared."""
    host = repository.partition("/")[0]
    return next((server for server in servers if server.host.partition(":")[0] == host), None)


def describe_git_servers(servers: Iterable[GitServerEntry]) -> list[str]:
    """Return a line for each server, with its host, its type, and its API, but without its login."""
    return [" ".join(filter(None, (server.host, server.type, server.api_url))) for server in servers]
