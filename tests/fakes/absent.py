"""Ports for the tests that have no other clusters, registries, receivers, or metrics servers."""

from collections.abc import Sequence
from datetime import datetime
from email.message import EmailMessage
from typing import Any

from lockflight.policy.notifications.addresses import Address, MailOAuth
from lockflight.policy.notifications.payloads import Post
from lockflight.policy.promotions.analysis.servers import MetricsServer
from lockflight.policy.targets.clusters.kubeconfig import ClusterAccess
from lockflight.policy.targets.clusters.tokens import Token
from lockflight.ports.clusters import AgentToken, Contact
from lockflight.ports.errors import UnreachableError
from lockflight.ports.kubernetes import Admission


class NoClusters:
    """Used if there are no other clusters."""

    async def connect(self, name: str, access: ClusterAccess) -> None:
        """Not possible."""
        del access
        msg = f"this operator cannot connect to cluster {name}"
        raise UnreachableError(msg)

    async def agent(self, name: str) -> ClusterAccess:
        """Not possible."""
        msg = f"this operator accepts no agent for cluster {name}"
        raise UnreachableError(msg)

    async def disconnect(self, name: str) -> None:
        """No effect."""

    async def contact(self, name: str, uid: str | None) -> Contact:
        """Not possible."""
        msg = f"cluster {name} is not connected"
        raise UnreachableError(msg)

    def admission(self, name: str) -> Admission:
        """Not possible."""
        msg = f"cluster {name} is not connected"
        raise UnreachableError(msg)


class NoTokens:
    """Used if there are no other clusters."""

    async def stored(self, cluster: str) -> str:
        """Nothing."""
        del cluster
        return ""

    async def renew(self, cluster: str, token: Token, origin: str) -> Token:
        """Not possible."""
        del token, origin
        msg = f"this operator renews no token for cluster {cluster}"
        raise UnreachableError(msg)

    def of_agent(self, cluster: str) -> AgentToken | None:
        """None."""
        del cluster
        return None

    async def renew_agent(self, cluster: str, token: Token, origin: str) -> Token:
        """Not possible."""
        return await self.renew(cluster, token, origin)


class NoImages:
    """Used if nobody can be asked: images stay as the charts name them."""

    async def resolve(self, image: str) -> str:
        """The same image."""
        return image

    def needs_resolving(self, image: str) -> bool:
        """Never."""
        del image
        return False


class NoNotify:
    """Used where nothing can be sent."""

    async def post(self, url: str, address: Address, post: Post) -> bytes:
        """Not possible."""
        del url, post
        msg = f"this operator cannot send to {address.host}"
        raise UnreachableError(msg)

    async def mail(
        self,
        address: Address,
        mail: EmailMessage,
        username: str,
        password: str | MailOAuth,
        recipients: Sequence[str] = (),
    ) -> None:
        """Not possible."""
        del mail, username, password, recipients
        msg = f"this operator cannot send to {address.host}"
        raise UnreachableError(msg)


class NoMetricsServers:
    """Used where the platform team has named no server."""

    async def query(self, server: MetricsServer, query: str, at: datetime) -> tuple[float, ...]:
        """Not possible."""
        del query, at
        msg = f"this operator cannot ask metrics server {server.name}"
        raise UnreachableError(msg)


def absent_ports(**given: Any) -> dict[str, Any]:
    """These arguments of ``Deps``. One that is ``given`` as None stays absent."""
    absent = {
        "clusters": NoClusters(),
        "images": NoImages(),
        "metrics_servers": NoMetricsServers(),
        "notify": NoNotify(),
        "tokens": NoTokens(),
    }
    return absent | {name: port for name, port in given.items() if port is not None}
