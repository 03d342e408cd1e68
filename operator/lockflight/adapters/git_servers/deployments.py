"""Shows promotions as deployments in GitHub and GitLab.

The connector remembers nothing, so each report first reads what the server already shows.
"""

from typing import Final

from lockflight.adapters.git_servers.http import GitHttp, Json
from lockflight.adapters.git_servers.server import Server
from lockflight.adapters.git_servers.values import time_of
from lockflight.adapters.tickets.http import BadRequestError
from lockflight.ports.git_deployments import DeploymentState, GitDeployment

_TASK: Final = "deploy:lockflight"
"""Workflows that deploy on the event ``deployment`` can tell by this that it is only a report."""
_MAX_DESCRIPTION: Final = 140
_MAX_EARLIER: Final = 10
"""How far back the deployment is searched that a successful one replaces."""
_STATES: Final = {
    DeploymentState.RUNNING: ("in_progress", "running"),
    DeploymentState.SUCCEEDED: ("success", "success"),
    DeploymentState.FAILED: ("failure", "failed"),
    DeploymentState.CANCELED: ("error", "canceled"),
}
"""In GitHub, and in GitLab."""


class _Deployments:
    def __init__(self, server: Server) -> None:
        self._server = server

    async def close(self) -> None:
        """Close the connections."""
        await self._server.close()


class GitHubDeployments(_Deployments):
    """Implements DeploymentLog."""

    async def report(self, repository: str, deployment: GitDeployment, *, may_create: bool) -> None:
        """See DeploymentLog."""
        name = (await self._server.repository(repository)).path
        http, path = self._server.http_for(name), f"/repos/{name}/deployments"
        query = {"environment": deployment.environment, "task": _TASK, "per_page": "100"}
        state, payload = _STATES[deployment.state][0], {"promotion": deployment.key}
        with http.parsing():
            own = [each async for each in http.items(path, {**query, "sha": deployment.commit})]
            found = next((each for each in own if each["payload"] == payload), None)
            if found is None and not may_create:
                return
            if found is not None and await _state_of(http, path, found) in (state, "inactive"):
                return
            number = int((found or await _create(http, path, deployment, payload))["id"])
            # First, so that a crash cannot leave it out. GitHub does this itself only outside of production.
            if deployment.state is DeploymentState.SUCCEEDED and deployment.is_production:
                earlier = [each for each in await http.get(path, query) if each["id"] < number]
                await _retire(http, path, sorted(earlier, key=lambda each: -each["id"])[:_MAX_EARLIER])
            status = {
                "state": state,
                "description": deployment.description[:_MAX_DESCRIPTION],
                "log_url": deployment.url,
            }
            await http.request("POST", f"{path}/{number}/statuses", body=status)


async def _create(http: GitHttp, path: str, deployment: GitDeployment, payload: Json) -> Json:
    body = {
        "ref": deployment.commit,
        "task": _TASK,
        "environment": deployment.environment,
        "production_environment": deployment.is_production,
        "description": deployment.description[:_MAX_DESCRIPTION],
        "payload": payload,
        # By default, GitHub merges the default branch into the ref, and demands that all checks have passed.
        "auto_merge": False,
        "required_contexts": [],
    }
    created: Json = (await http.request("POST", path, body=body)).content
    return created


async def _state_of(http: GitHttp, path: str, deployment: Json) -> str | None:
    statuses = [each async for each in http.items(f"{path}/{int(deployment['id'])}/statuses", {"per_page": "100"})]
    return max(statuses, key=lambda each: each["id"])["state"] if statuses else None


async def _retire(http: GitHttp, path: str, earlier: list[Json]) -> None:
    for deployment in earlier:
        state = await _state_of(http, path, deployment)
        if state == "success":
            await http.request("POST", f"{path}/{int(deployment['id'])}/statuses", body={"state": "inactive"})
        if state in ("success", "inactive"):
            return


class GitLabDeployments(_Deployments):
    """Implements DeploymentLog. GitLab stores no key, so a deployment is known by its commit and its time."""

    async def report(self, repository: str, deployment: GitDeployment, *, may_create: bool) -> None:
        """See DeploymentLog."""
        project = await self._server.repository(repository)
        http, path = self._server.http_for(project.path), f"/projects/{project.id}/deployments"
        status = _STATES[deployment.state][1]
        query = {"environment": deployment.environment, "order_by": "id", "sort": "desc", "per_page": "100"}
        with http.parsing():
            # Those with a job are CI's own.
            own = [each for each in await http.get(path, query) if not each["deployable"]]
            same = [each for each in own if each["sha"] == deployment.commit]
            since = [each for each in same if time_of(each["created_at"]) >= deployment.started_at]
            if any(each["status"] == status for each in since):
                return
            # Whenever it was created: the server's clock may be behind.
            running = next((each for each in same if each["status"] == "running"), None)
            if running is None and may_create:
                await self._create(http, path, deployment, status)
            elif running is not None and deployment.state is not DeploymentState.RUNNING:
                await http.request("PUT", f"{path}/{int(running['id'])}", body={"status": status})

    async def _create(self, http: GitHttp, path: str, deployment: GitDeployment, status: str) -> None:
        body = {"environment": deployment.environment, "sha": deployment.commit, "status": status}
        ref = deployment.tag or deployment.branch or deployment.commit
        try:
            await http.request("POST", path, body={**body, "ref": ref, "tag": bool(deployment.tag)})
        except BadRequestError:
            # The branch was deleted, as is usual by the time of a rollback.
            await http.request("POST", path, body={**body, "ref": deployment.commit, "tag": False})
