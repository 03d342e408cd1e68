"""The web server in the cluster: ``python -m lockflight.web.main``, configured by environment variables."""

import asyncio
import signal
import sys
from datetime import UTC, datetime
from pathlib import Path
from typing import Annotated, Literal
from urllib.parse import urlsplit
from zoneinfo import ZoneInfo

from lockflight.memory import files
from lockflight.web import import_parts_only

if __name__ == "__main__":
    import_parts_only()

import structlog
from pydantic import Field, ValidationError, field_validator
from pydantic_settings import BaseSettings, SettingsConfigDict

from lockflight.adapters.api_client import KubeClient
from lockflight.logs import configure_logging
from lockflight.memory.allocator import configure_allocator
from lockflight.ports.errors import PortError
from lockflight.web.calendar_links import CalendarLinks
from lockflight.web.entrance import Entrance, ProxyEntrance
from lockflight.web.identity_provider import Provider
from lockflight.web.objects import Objects
from lockflight.web.oidc import OidcEntrance
from lockflight.web.reading import Reading
from lockflight.web.server import application, serve
from lockflight.web.visit import Site, zone_of

log = structlog.get_logger()

_NAME = r"^[a-z0-9]([-a-z0-9]*[a-z0-9])?$"


class Settings(BaseSettings):
    """All settings, from variables with the prefix ``LOCKFLIGHT_WEB_``."""

    model_config = SettingsConfigDict(env_prefix="LOCKFLIGHT_WEB_", frozen=True, env_ignore_empty=True)

    address: Annotated[str, Field(pattern=r"^https://[^/\s]+(/[^\s?#]*[^/\s?#])?$")]
    """Where people open the pages, such as https://lockflight.example. Requests for other hosts are refused."""

    root_namespace: Annotated[str, Field(pattern=_NAME, max_length=63)] = "lockflight-system"
    """Namespace of the operator."""

    login: Literal["Proxy", "OIDC"] = "Proxy"
    """``Proxy``: a proxy in front logs people in and passes on their token. ``OIDC``: these pages do it."""

    oidc_issuer: str = ""
    """URL of the identity provider."""

    oidc_client_id: str = ""
    """What the provider knows these pages as. The API server has to accept this audience."""

    oidc_client_secret_file: Path | None = None
    """File with the client secret; none for a public client."""

    oidc_scopes: str = ""
    """What is asked for. Default: those of openid, profile, email, groups, and offline_access that the provider has."""

    oidc_token: Literal["id", "access"] = "id"  # noqa: S105  which of the two tokens
    """Which token the API server accepts: ``id``, or ``access`` on AKS."""

    calendar_key_file: Path | None = None
    """File with the key that signs calendar links; without it, there are none."""

    calendar_revoked: tuple[str, ...] = ()
    """Calendar links that ended early, as a JSON list: IDs of links, and users all of whose links end."""

    time_zone: str = "UTC"
    """For people who chose none."""

    http_port: Annotated[int, Field(ge=1, le=65_535)] = 8080
    """Port on all addresses of the pod."""

    log_level: Literal["debug", "info", "warning", "error"] = "info"
    """Minimum level of log messages."""

    @field_validator("time_zone")
    @classmethod
    def _known(cls, name: str) -> str:
        if zone_of(name) is None:
            msg = f"{name!r} is not an IANA time zone: write one such as Europe/Berlin"
            raise ValueError(msg)
        return name


def main() -> int:
    """Run until stopped. Exit codes: 0 after a signal, 1 after a failure, 2 for invalid settings."""
    try:
        settings = Settings()
    except ValidationError as error:
        first = error.errors()[0]
        print(f"invalid settings: LOCKFLIGHT_WEB_{str(first['loc'][0]).upper()}: {first['msg']}", file=sys.stderr)
        return 2
    configure_logging(settings.log_level)
    configure_allocator()
    try:
        return asyncio.run(_run(settings))
    except (PortError, OSError, ValueError) as error:
        log.error("cannot continue", problem=str(error))
        return 1


async def _run(settings: Settings) -> int:
    stopped = asyncio.Event()
    for number in (signal.SIGTERM, signal.SIGINT):
        asyncio.get_running_loop().add_signal_handler(number, stopped.set)
    client, objects = await KubeClient.connect(), Objects()
    address = urlsplit(settings.address)
    entrance = _entrance(settings, client, address.path)
    key = settings.calendar_key_file
    links = CalendarLinks(client, key.read_bytes().strip(), settings.calendar_revoked, _now) if key else None
    site = Site(objects=objects, calendar_links=links, now=_now, base=address.path, root=settings.root_namespace,
                zone=ZoneInfo(settings.time_zone), log_out=entrance.log_out_link(), reader="these pages")  # fmt: skip
    try:
        reading = Reading(client, objects, [settings.root_namespace])
        await reading.begin()
        runner = await serve(application(site, entrance, {address.netloc.lower()}), [("0.0.0.0", settings.http_port)])  # noqa: S104  a pod
        log.info("started", address=settings.address, login=settings.login)
        try:
            task = asyncio.create_task(reading.run())
            waits = asyncio.create_task(stopped.wait())
            await asyncio.wait({task, waits}, return_when=asyncio.FIRST_COMPLETED)
            if task.done():
                task.result()
            task.cancel()
            return 0
        finally:
            await runner.cleanup()
    finally:
        await client.close()


def _entrance(settings: Settings, client: KubeClient, base: str) -> Entrance:
    """Return the configured way to log in. Raises ValueError for missing settings, and OSError for a bad file."""
    if settings.login == "Proxy":
        return ProxyEntrance(client, _now)
    if not settings.oidc_issuer.startswith("https://") or not settings.oidc_client_id:
        msg = "login OIDC needs LOCKFLIGHT_WEB_OIDC_ISSUER (https://…) and LOCKFLIGHT_WEB_OIDC_CLIENT_ID"
        raise ValueError(msg)
    file = settings.oidc_client_secret_file
    provider = Provider(
        issuer=settings.oidc_issuer,
        client_id=settings.oidc_client_id,
        client_secret=files.read_key(file) if file else None,
        scopes=settings.oidc_scopes,
        token=settings.oidc_token,
        address=settings.address.removesuffix(base) if base else settings.address,
    )
    return OidcEntrance(client, provider, base, _now)


def _now() -> datetime:
    return datetime.now(UTC)


if __name__ == "__main__":
    sys.exit(main())
