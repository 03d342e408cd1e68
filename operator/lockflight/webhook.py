"""Runs the mutating webhook that "stamps" requests: ``python -m lockflight.webhook``.

A stamp is the name of the real user, added to what they write, such as an approval. The webhook is only needed where
the API server has no MutatingAdmissionPolicy. It runs apart from the operator, which reads charts and talks to
registries: whoever takes over the operator must not get to change people's requests.
"""

import asyncio
import base64
import json
import signal
import ssl
import sys
from contextlib import suppress
from dataclasses import replace
from datetime import UTC, datetime
from pathlib import Path
from typing import Annotated, Any, Final

import structlog
from aiohttp import web
from pydantic import Field
from pydantic_settings import BaseSettings, SettingsConfigDict

from lockflight.adapters.api_client import KubeClient, path_of
from lockflight.adapters.serving_certificate import MountedCertificate, OwnCertificate
from lockflight.admission.stamps import MARK, STAMPS, Installation, Request
from lockflight.api.identities import NO_IDENTITIES, Identities
from lockflight.logs import configure_logging
from lockflight.policy.approvals.persons import Persons
from lockflight.ports.errors import PortError

log = structlog.get_logger()

_MAX_REVIEW_BYTES: Final = 8 * 1024 * 1024
"""A review has two versions of an object, and the API server accepts 3 MiB for each."""
_REFRESH_SECONDS: Final = 10.0
_RETRY_SECONDS: Final = 1.0


class WebhookSettings(BaseSettings):
    """Settings of the webhook, from environment variables."""

    model_config = SettingsConfigDict(env_prefix="LOCKFLIGHT_WEBHOOK_", frozen=True, env_ignore_empty=True)

    port: Annotated[int, Field(ge=1, le=65535)] = 10250
    address: str | None = None
    """The address to listen on. None: all."""

    host_name: str
    """The name under which the API server calls the webhook."""

    certificate_folder: Path | None = None
    """A folder with ``tls.crt`` and ``tls.key``. None: the webhook makes and publishes a certificate itself."""

    operator: str
    """The operator's user name."""

    break_glass_group: str
    identities: Identities = NO_IDENTITIES


class Webhook:
    """Answers admission reviews. It never refuses a request: that is left to the validating policies."""

    def __init__(self, settings: WebhookSettings, client: KubeClient) -> None:
        """Raises OSError if the certificate in the settings cannot be used."""
        self._settings = settings
        self._client = client
        self._installation = Installation(settings.operator, settings.break_glass_group, Persons(settings.identities))
        folder = settings.certificate_folder
        self._certificate = (
            MountedCertificate(folder) if folder else OwnCertificate(client, settings.host_name, datetime.now(UTC))
        )
        self._ready = False

    async def serve(self) -> None:
        """Answer, and keep the certificate valid, until cancelled. Raises OSError if the port is in use."""
        app = web.Application(client_max_size=_MAX_REVIEW_BYTES)
        app.add_routes([web.get("/readyz", self._readiness), web.post("/{stamp}", self._review)])
        runner = web.AppRunner(app, access_log=None, shutdown_timeout=3)
        await runner.setup()
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        context.sni_callback = self._choose_certificate
        try:
            await web.TCPSite(runner, self._settings.address, self._settings.port, ssl_context=context).start()
            log.info("started", port=self._settings.port)
            await self._refresh_forever()
        finally:
            await runner.cleanup()

    def _choose_certificate(self, connection: ssl.SSLSocket | ssl.SSLObject, *_: object) -> None:
        connection.context = self._certificate.context

    async def _refresh_forever(self) -> None:
        while True:
            try:
                await self._certificate.refresh(datetime.now(UTC))
                self._ready = True
            except (PortError, OSError) as error:
                log.warning("the certificate cannot be published or renewed; trying again", problem=str(error))
            await asyncio.sleep(_REFRESH_SECONDS if self._ready else _RETRY_SECONDS)

    async def _readiness(self, _: web.Request) -> web.Response:
        if not self._ready:
            raise web.HTTPServiceUnavailable(text="the certificate is not published yet")
        return web.Response(text="ready")

    async def _review(self, call: web.Request) -> web.Response:
        name = call.match_info["stamp"]
        if name not in STAMPS:
            raise web.HTTPNotFound
        try:
            asked = (await call.json())["request"]
            response: dict[str, Any] = {"uid": asked["uid"], "allowed": True}
            request = Request.of(asked)
            if name == MARK and not request.by_deployer:
                namespace = await self._client.get(path_of("api", "v1", "namespaces", request.namespace))
                request = replace(request, namespace_object=namespace)
            patch = STAMPS[name](request, self._installation)
        except (ValueError, KeyError, TypeError, AttributeError, RecursionError) as error:
            raise web.HTTPBadRequest(text="this is not an AdmissionReview for an object") from error
        except PortError as error:
            log.warning("the namespace cannot be read, so the object is not marked", problem=str(error))
            raise web.HTTPServiceUnavailable(text=str(error)) from error
        if patch:
            response |= {"patchType": "JSONPatch", "patch": base64.b64encode(json.dumps(patch).encode()).decode()}
        return web.json_response({"apiVersion": "admission.k8s.io/v1", "kind": "AdmissionReview", "response": response})


async def _run(settings: WebhookSettings) -> None:
    client = await KubeClient.connect()
    try:
        serving = asyncio.create_task(Webhook(settings, client).serve())
        for number in (signal.SIGTERM, signal.SIGINT):
            asyncio.get_running_loop().add_signal_handler(number, serving.cancel)
        with suppress(asyncio.CancelledError):
            await serving
    finally:
        await client.close()


def main() -> int:
    """Run until stopped. Exit codes: 0 after a signal, 1 if it cannot start, 2 for invalid settings."""
    try:
        settings = WebhookSettings()
    except ValueError as error:
        print(f"invalid settings (LOCKFLIGHT_WEBHOOK_…): {error}", file=sys.stderr)
        return 2
    configure_logging("info")
    try:
        asyncio.run(_run(settings))
    except (PortError, OSError) as error:
        log.error("cannot start", problem=str(error))
        return 1
    return 0


if __name__ == "__main__":
    sys.exit(main())
