"""``kubectl lockflight ui``: the pages on this machine, with the credentials of a kubeconfig."""

import asyncio
import secrets
import socket
from collections.abc import Awaitable, Callable, Mapping, Sequence
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta
from typing import Any, Final
from zoneinfo import ZoneInfo

from kubernetes.aio import config as kube_config
from kubernetes.aio.client import Configuration

from lockflight.adapters.api_client import KubeClient, api_client
from lockflight.adapters.kubeconfig_files import KubeconfigFileError, load_kubeconfig
from lockflight.adapters.login_plugin import log_in
from lockflight.ports.errors import PortError, RefusedError
from lockflight.web.discovery import root_and_own_stacks, sees_any_stack
from lockflight.web.entrance import LocalEntrance
from lockflight.web.objects import Objects
from lockflight.web.pages import load
from lockflight.web.person import Person
from lockflight.web.reading import Reading
from lockflight.web.server import application, serve
from lockflight.web.visit import Site, templates

LOOPBACK: Final = "127.0.0.1"
_RENEWED_AFTER: Final = timedelta(seconds=60)
"""How long credentials are used before the kubeconfig is asked again: a program in it may give new ones."""
_Load = Callable[[Configuration], Awaitable[None]]


@dataclass(frozen=True, slots=True, kw_only=True)
class Access:
    """Which cluster, and as whom."""

    kubeconfig: str
    context: str | None = None
    impersonate: str | None = None


async def connect(access: Access, now: Callable[[], datetime]) -> KubeClient:
    """A client that renews its credentials as kubectl does. Raises PortError."""
    configuration = Configuration()
    try:
        document = load_kubeconfig(access.kubeconfig, access.context).document
        renew = await _load(document, configuration, now)
    except KubeconfigFileError as error:
        raise PortError(str(error)) from error
    except (kube_config.ConfigException, OSError, ValueError) as error:
        msg = f"{access.kubeconfig} cannot be used: {error}"
        raise PortError(msg) from error
    configuration.refresh_api_key_hook = _renewal(renew, now)  # type: ignore[assignment]
    api = api_client(configuration)
    api.user_agent = "lockflight-ui"
    if access.impersonate:
        api.set_default_header("Impersonate-User", access.impersonate)  # type: ignore[no-untyped-call]
    return KubeClient(api)


async def _load(document: Mapping[str, Any], configuration: Configuration, now: Callable[[], datetime]) -> _Load:
    """Fill in the configuration, and return what brings its credentials up to date."""
    (user,), (cluster,) = document["users"], document["clusters"]
    plugin = user["user"].get("exec")
    login = await log_in(plugin, cluster["cluster"]) if isinstance(plugin, dict) else None
    if login is not None:
        document = {**document, "users": [{**user, "user": dict(login.user)}]}
    loader = await kube_config.load_kube_config_from_dict(document, client_configuration=configuration)  # type: ignore[no-untyped-call]

    async def again(configuration: Configuration) -> None:
        nonlocal login
        if login is None:
            await loader.load_and_set(configuration)
        elif login.expires is None or login.expires - now() <= 2 * _RENEWED_AFTER:
            login = await log_in(plugin, cluster["cluster"])
            if "token" in login.user:
                configuration.api_key["BearerToken"] = f"Bearer {login.user['token']}"

    return again


def _renewal(again: _Load, now: Callable[[], datetime]) -> _Load:
    last_use, busy = [now()], asyncio.Lock()

    async def renew(configuration: Configuration) -> None:
        async with busy:
            if now() - last_use[0] >= _RENEWED_AFTER:
                last_use[0] = now()
                await again(configuration)

    return renew


def namespace_of(access: Access) -> str | None:
    """The namespace of the kubeconfig's context; None if there is no such file or context."""
    try:
        return load_kubeconfig(access.kubeconfig, access.context).namespace
    except KubeconfigFileError:
        return None


async def run(  # noqa: PLR0913
    access: Access,
    *,
    namespaces: Sequence[str],
    root: str | None,
    port: int,
    zone: ZoneInfo,
    opened: Callable[[str], None],
    now: Callable[[], datetime] = lambda: datetime.now(UTC),
) -> None:
    """Serve the pages until canceled. ``opened`` gets the address. Raises PortError, and OSError for a port in use.

    Without ``root``, the operator's namespace is found in the cluster.
    """
    client, objects = await connect(access, now), Objects()
    try:
        person = Person(client, "", (), now)
        root, stacks = await root_and_own_stacks(person, root)
        namespaces = [*namespaces, *stacks]
        reading = Reading(client, objects, [*namespaces, root])
        # The browser's first page needs all of this, and the API server takes its time.
        readable, *_ = await asyncio.gather(
            reading.begin(),
            asyncio.to_thread(load, "board.show"),
            asyncio.to_thread(templates().get_template, "board.html"),
        )
        if not readable or not (set(objects.namespaces()) - {root} or await sees_any_stack(person, namespaces)):
            # Most people have rights in the namespaces of their stacks alone, and cannot list all namespaces.
            msg = f"you may read nothing in {', '.join(namespaces)}: choose your stack: lockflight -n STACK ui"
            raise RefusedError(msg)
        base = f"/{secrets.token_urlsafe(16)}"
        entrance = LocalEntrance(client, base, now)
        chosen_port = port or _free_port()
        hosts = {f"{name}:{chosen_port}" for name in (LOOPBACK, "localhost")}
        site = Site(objects=objects, now=now, base=base, root=root, zone=zone)
        runner = await serve(application(site, entrance, hosts), [(LOOPBACK, chosen_port)])
        try:
            opened(f"http://{LOOPBACK}:{chosen_port}{entrance.path}")
            await reading.run()
        finally:
            await runner.cleanup()
    finally:
        await client.close()


def _free_port() -> int:
    with socket.socket() as probe:
        probe.bind((LOOPBACK, 0))
        return int(probe.getsockname()[1])
