"""Makes the requests of an aiohttp session follow a kubeconfig: for the pages, the operator, and the agent."""

import asyncio
import os
import ssl
from collections.abc import Callable
from datetime import datetime
from functools import cached_property

import aiohttp
from yarl import URL

from lockflight.adapters.kube_credentials import Credentials, Proof
from lockflight.adapters.kubeconfig_files import Kubeconfig, kubeconfig_of_pod, load_kubeconfig
from lockflight.policy.targets.clusters.kube_context import FieldError
from lockflight.ports.errors import PortError


class KubeMiddleware:
    """Adds credentials, impersonation, and the settings of TLS and the proxy. It precedes ``through_proxy``."""

    def __init__(self, credentials: Credentials) -> None:
        self.credentials = credentials
        self._renewal: asyncio.Task[None] | None = None

    @classmethod
    async def log_in(
        cls, kubeconfig: Kubeconfig, impersonate: str | None = None, now: Callable[[], datetime] | None = None
    ) -> KubeMiddleware:
        """Raises PortError if the login fails, and ValueError or OSError for what cannot be used."""
        credentials = await asyncio.to_thread(Credentials, kubeconfig, impersonate, now, is_session=True)
        if setting := credentials.socks_setting:
            msg = (
                f"{setting} names a SOCKS proxy, which is not supported: name an HTTP proxy, or run kubectl proxy "
                "and use its address as the server"
            )
            raise FieldError(msg)
        return cls(credentials)

    @classmethod
    async def of_service(cls, files: str | None = None) -> KubeMiddleware:
        """Logs in with ``files``, ``KUBECONFIG``, or the pod's service account, in this order. Raises PortError."""
        files = files or os.environ.get("KUBECONFIG")
        try:
            return await cls.log_in(load_kubeconfig(files) if files else kubeconfig_of_pod())
        except (OSError, ValueError) as error:
            msg = f"no valid credentials for a cluster ({files or 'no KUBECONFIG, so those of the pod'}): {error}"
            raise PortError(msg) from error

    async def proof(self, refused: Proof | None = None) -> Proof:
        """Valid credentials; if possible, others than the refused ones. Raises PortError."""
        is_renewing = self._renewal is not None and not self._renewal.done()
        if not is_renewing and (refused is not None or self.credentials.is_due()):
            self._renewal = asyncio.create_task(asyncio.to_thread(self.credentials.renew, refused))
        if self._renewal is not None and not self._renewal.done():
            # All requests share one login, which may take a person longer than any of them waits.
            await asyncio.shield(self._renewal)
        return self.credentials.proof()

    async def __call__(self, request: aiohttp.ClientRequest, send: aiohttp.ClientHandlerType) -> aiohttp.ClientResponse:
        """A request with credentials of its own gets nothing of the kubeconfig's user."""
        context = self.credentials.context
        if _origin(request.url) != _origin(URL(context.server)):
            # Kopf follows redirects, and each of them comes through here.
            msg = f"{context.server} redirects to another address, which is not followed"
            raise aiohttp.ClientConnectionError(msg)
        request.server_hostname = context.server_name or None
        if not context.allows_compression:
            request.headers["Accept-Encoding"] = "identity"
        if "Authorization" in request.headers:
            self._route(request, self._tls_without_certificate)
            return await send(request)
        if "Impersonate-User" not in request.headers:
            request.headers.extend(context.impersonation)
        try:
            proof = await self.proof()
            response = await send(self._with_proof(request, proof))
            if response.status != 401:
                return response
            try:
                renewed = await self.proof(refused=proof)
            except BaseException:
                response.close()
                raise
        except PortError as error:
            # Kopf and the agent try again after this one.
            raise aiohttp.ClientConnectionError(str(error)) from error
        if renewed == proof:
            return response
        response.close()
        return await send(self._with_proof(request, renewed))

    @cached_property
    def _tls_without_certificate(self) -> ssl.SSLContext:
        return self.credentials.new_tls_context()

    def _with_proof(self, request: aiohttp.ClientRequest, proof: Proof) -> aiohttp.ClientRequest:
        request.headers.popall("Authorization", None)
        if proof.authorization:
            request.headers["Authorization"] = proof.authorization
        self._route(request, proof.tls)
        return request

    def _route(self, request: aiohttp.ClientRequest, tls: ssl.SSLContext) -> None:
        # For each attempt, because through_proxy takes the password out of the URL.
        proxy = self.credentials.context.proxy
        request.update_proxy(URL(proxy) if proxy else None, None, None)
        # aiohttp has no setter. It keeps connections apart by this, so none with an old certificate is used again.
        request._ssl = tls  # noqa: SLF001


def _origin(url: URL) -> tuple[str, str | None, int | None]:
    return url.scheme, url.host, url.port
