"""Keeps the token of the connection to another cluster valid: the hub's there, or the agent's on the hub.

Renewed tokens go into a Secret of their own: Git or a secret store would overwrite the configured one, and whoever may
write that one can change the server's address. The operator renews for agents, too, which may not reach the hub's API
server.
"""

from dataclasses import dataclass, replace
from datetime import datetime, timedelta

from lockflight.api import reasons
from lockflight.api.cluster import Cluster
from lockflight.api.common import Condition, condition, find
from lockflight.policy.targets.clusters.kubeconfig import ClusterAccess
from lockflight.policy.targets.clusters.tokens import Token, origin_of, read_token, token_in_force, token_time
from lockflight.ports.errors import PortError
from lockflight.workflow.runtime.deps import Deps
from lockflight.workflow.runtime.state import RenewalAttempt


@dataclass(frozen=True, slots=True)
class Credentials:
    """What is known about the credentials of a connection."""

    issued: datetime | None = None
    expires: datetime | None = None
    token: Token | None = None
    """None if they cannot be renewed, like a client certificate."""
    origin: str = ""
    """Identifies the token that a person configured, from which all renewed ones descend."""
    is_first: bool = False
    """Whether the token is still the one that a person configured."""
    renewal: Condition | None = None


async def of_kubeconfig(deps: Deps, name: str, access: ClusterAccess) -> tuple[ClusterAccess, Credentials]:
    """The access of a kubeconfig with its renewed token, if it has one. Raises PortError if the hub does not answer."""
    if read_token(access.token) is None:
        return access, Credentials(access.issued, access.expires)
    origin = origin_of(access.token, access.server)
    text = token_in_force(access.token, origin, await deps.tokens.stored(name), deps.clock.now())
    credentials = _credentials(text, origin, is_first=text == access.token)
    return replace(access, token=text, issued=credentials.issued, expires=credentials.expires), credentials


def of_agent(deps: Deps, name: str) -> Credentials | None:
    """Return the credentials of the cluster's agent; None if it is not connected."""
    token = deps.tokens.of_agent(name)
    if token is None:
        return None
    return _credentials(token.text, token.origin, is_first=token.origin == origin_of(token.text))


async def renew_if_due(deps: Deps, cluster: Cluster, credentials: Credentials) -> Credentials:
    """Renew the token if that is due, and return the credentials with the condition TokenRenewed.

    The first token is renewed at once, so that a missing permission shows while somebody is looking.
    """
    name, token, now = cluster.metadata.name, credentials.token, deps.clock.now()
    if token is None:
        return credentials
    attempt = None
    if credentials.is_first or now >= token.renews_at:
        attempt = deps.last_seen.renewals.get(name)
        if attempt is None or attempt.origin != credentials.origin or now >= attempt.retry_at:
            renew = deps.tokens.renew if cluster.spec.kubeconfig_secret_ref is not None else deps.tokens.renew_agent
            try:
                token, problem = await renew(name, token, credentials.origin), ""
            except PortError as error:
                problem = str(error)
            retry_at = now + token.retry_after(_failing_for(cluster, now))
            attempt = deps.last_seen.renewals[name] = RenewalAttempt(credentials.origin, retry_at, problem)
    renewal = _condition(cluster, token, attempt.problem if attempt is not None else "", now)
    return replace(credentials, issued=token.issued, expires=token.expires, token=token, renewal=renewal)


def _credentials(text: str, origin: str, *, is_first: bool) -> Credentials:
    return Credentials(token_time(text, "iat"), token_time(text, "exp"), read_token(text), origin, is_first)


def _failing_for(cluster: Cluster, now: datetime) -> timedelta:
    before = find(cluster.status.conditions, reasons.TOKEN_RENEWED)
    return now - before.last_transition_time if before is not None and before.status == "False" else timedelta()


def _condition(cluster: Cluster, token: Token, problem: str, now: datetime) -> Condition:
    expires = f"{token.expires:%Y-%m-%d %H:%M}Z"
    return condition(
        reasons.TOKEN_RENEWED,
        not problem,
        reasons.RENEWAL_FAILED if problem else reasons.RENEWED,
        f"the token expires at {expires} and cannot be renewed: {problem}"
        if problem
        else f"the token is valid until {expires}, and is renewed at {token.renews_at:%Y-%m-%d %H:%M}Z",
        generation=cluster.metadata.generation,
        now=now,
    )
