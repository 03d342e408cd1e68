"""Implements the ports GitServer, for GitHub, GitLab, and Gitea, and DeploymentLog, for the first two."""

from collections.abc import Callable, Mapping
from functools import partial
from typing import Final

from lockflight.adapters.git_servers.deployments import GitHubDeployments, GitLabDeployments
from lockflight.adapters.git_servers.gitea import Gitea
from lockflight.adapters.git_servers.github import GitHub
from lockflight.adapters.git_servers.github_http import AppHttp, GitHubHttp
from lockflight.adapters.git_servers.gitlab import GitLab
from lockflight.adapters.git_servers.http import GitHttp
from lockflight.adapters.git_servers.server import Server
from lockflight.ports.errors import RefusedError
from lockflight.ports.git_deployments import DeploymentLog
from lockflight.ports.operator import Clock

_SERVERS: Final[Mapping[str, type[Server]]] = {server.product: server for server in (GitHub, GitLab, Gitea)}


def default_api_url(server_type: str, host: str) -> str:
    """Return the URL of the server's API. GitHub's own clouds have it on another host."""
    if server_type == GitHub.product and (host == "github.com" or host.endswith(".ghe.com")):
        return f"https://api.{host}"
    return f"https://{host}{_SERVERS[server_type].api_path}"


def open_server(
    server_type: str,
    host: str,
    secret: Mapping[str, bytes],
    clock: Clock,
    *,
    api_url: str | None,
    on_request: Callable[[], None] = lambda: None,
) -> Server:
    """The adapter for a Git server. It calls ``on_request`` before each request. Raises RefusedError."""
    url = api_url or default_api_url(server_type, host)
    if server_type != GitHub.product:
        return _SERVERS[server_type](GitHttp(url, secret, clock, on_request), clock)
    is_app = "appId" in secret or "privateKey" in secret
    http = GitHubHttp(url, secret, clock, on_request, login_advice=", or appId and privateKey")
    return GitHub(http, clock, partial(AppHttp, url, secret, clock, on_request) if is_app else None)


def deployment_log(server: Server) -> DeploymentLog:
    """The deployments of a server that was opened with a login for them. Raises RefusedError."""
    if isinstance(server, Gitea):
        msg = "Gitea has no deployments: remove deploymentsSecretName from its entry in gitServers"
        raise RefusedError(msg)
    return GitHubDeployments(server) if isinstance(server, GitHub) else GitLabDeployments(server)
