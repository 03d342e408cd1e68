"""Implements the Images port: asks registries for the digests of image tags, with the logins that charts use.

The client is our own, because the Helm engine, which has a library for it, is not everywhere that the operator runs.
"""

import asyncio
import re
from collections.abc import Mapping
from datetime import datetime, timedelta
from http import HTTPStatus
from typing import Final

from lockflight.adapters.answers import Answer
from lockflight.adapters.logins import Login
from lockflight.adapters.registry_client import MAX_MANIFEST_BYTES, REFUSALS, RegistryClient
from lockflight.memory.places import Places
from lockflight.policy.common.digests import content_digest
from lockflight.policy.plans.images import BY_DIGEST, ImageName, parse_image, repository_of
from lockflight.ports.charts import ImageError, MissingImageError
from lockflight.ports.errors import BusyError, PortError, UnreachableError
from lockflight.ports.operator import Clock

_SECONDS: Final = 10.0
"""For one image. Plans wait for the answer."""
_MAX_PER_STACK_AND_REGISTRY: Final = 8
_KEPT: Final = timedelta(minutes=1)
"""How long an answer counts for other releases that are created at the same time."""
_AVOIDED: Final = timedelta(seconds=30)
"""How long a registry is not asked again after it did not answer."""
_MAX_NAME_LENGTH: Final = 400
_DIGEST: Final = re.compile(r"sha256:[0-9a-f]{64}")
_ASK_AGAIN_WITH_GET: Final = (HTTPStatus.NOT_FOUND, HTTPStatus.METHOD_NOT_ALLOWED, HTTPStatus.FORBIDDEN)
"""Nexus answers HEAD with 404 for an image that GET makes it fetch. And only a body shows the page of a proxy."""


class ImageRegistries:
    """Resolves tags to digests. Answers are kept for a minute, so releases with the same images ask only once."""

    def __init__(self, clock: Clock, client: RegistryClient, mirrors: Mapping[str, str]) -> None:
        """``mirrors``: by registry, where its images are instead."""
        self._clock = clock
        self._client = client
        self._mirrors = mirrors
        self._asking: dict[ImageName, asyncio.Task[str]] = {}
        self._known: dict[ImageName, tuple[datetime, str]] = {}
        self._silent: dict[str, tuple[datetime, str]] = {}
        self._places: dict[str, Places] = {}

    def needs_resolving(self, image: str) -> bool:
        """Whether the image is named by tag, or has a mirror."""
        name = parse_image(image)
        return BY_DIGEST.search(image) is None or (name is not None and name.registry in self._mirrors)

    async def resolve(self, image: str) -> str:
        """The image by digest, and from its registry's mirror if there is one. Raises ImageError."""
        name = parse_image(image)
        if name is None or len(image) > _MAX_NAME_LENGTH:
            msg = f"{image[:_MAX_NAME_LENGTH]} is not the name of an image: correct it in the chart's values"
            raise MissingImageError(msg)
        mirror = self._mirrors.get(name.registry)
        reference = image
        if mirror is not None:
            host, _, path = mirror.partition("/")
            name = ImageName(host, f"{path}/{name.repository}" if path else name.repository, name.tag)
            reference = f"{host}/{name.repository}{image.removeprefix(repository_of(image))}"
        return reference if BY_DIGEST.search(image) else f"{reference}@{await self._digest(name)}"

    async def _digest(self, name: ImageName) -> str:
        """The current digest of a tag. Everybody who asks at the same time gets the same answer."""
        now = self._clock.now()
        self._known = {key: row for key, row in self._known.items() if now - row[0] < _KEPT}
        if name in self._known:
            return self._known[name][1]
        task = self._asking.get(name)
        if task is None:
            task = self._asking[name] = asyncio.create_task(self._request_digest(name))
            task.add_done_callback(lambda request: self._remember_digest(name, request))
        # If one caller is canceled, the others still get the answer.
        return await asyncio.shield(task)

    def _remember_digest(self, name: ImageName, task: asyncio.Task[str]) -> None:
        del self._asking[name]
        if not task.cancelled() and task.exception() is None:
            self._known[name] = (self._clock.now(), task.result())

    async def _request_digest(self, name: ImageName) -> str:
        silent = self._silent.get(name.registry)
        if silent is not None and self._clock.now() - silent[0] < _AVOIDED:
            raise ImageError(silent[1])
        try:
            login = await self._client.logins.for_registry(name.registry, name.repository, any_port=True)
        except PortError as error:
            raise ImageError(str(error)) from None
        try:
            async with self._places.setdefault(name.registry, Places(_MAX_PER_STACK_AND_REGISTRY, reserve=8)).taken():
                answer = await self._manifest(name, login)
        except PortError as error:
            if isinstance(error, BusyError) or not isinstance(error, UnreachableError):
                raise ImageError(str(error)) from None
            message = f"{error}; or name a mirror in settings.imageMirrors of the operator's chart"
            self._silent[name.registry] = (self._clock.now(), message)
            raise ImageError(message) from None
        if answer.status in REFUSALS:
            self._client.logins.refused(name.registry)
        return _digest_in(answer, name, login)

    async def _manifest(self, name: ImageName, login: Login) -> Answer:
        """Asks with HEAD first, which does not count for Docker Hub's rate limit."""
        async with self._client.connect(name.registry, login, _SECONDS) as connection:
            question = (self._client.registry_url(name.registry), name.repository, f"manifests/{name.tag}")
            answer = await connection.ask_registry("HEAD", *question)
            no_digest = answer.status == HTTPStatus.OK and _announced_digest(answer) is None
            if no_digest or answer.status in _ASK_AGAIN_WITH_GET:
                return await connection.ask_registry("GET", *question)
            return answer


def _announced_digest(answer: Answer) -> str | None:
    digest = answer.headers.get("Docker-Content-Digest", "")
    return digest if _DIGEST.fullmatch(digest) else None


def _digest_in(answer: Answer, name: ImageName, login: Login) -> str:
    """Return the digest in the registry's answer. Raises ImageError."""
    if answer.status == HTTPStatus.OK:
        if digest := _announced_digest(answer):
            return digest
        if answer.body.lstrip().startswith(b"{") and len(answer.body) <= MAX_MANIFEST_BYTES:
            # Registries may leave the header out.
            return content_digest(answer.body)
    if answer.status in REFUSALS or (answer.status == HTTPStatus.NOT_FOUND and login.unusable):
        msg = f"registry {name.registry} refuses access to {name}: {login.advice}"
    elif answer.status == HTTPStatus.NOT_FOUND:
        msg = f"{name} does not exist: push it, or correct the name in the chart's values"
        raise MissingImageError(msg)
    else:
        msg = (
            f"registry {name.registry} sent no manifest for {name} (HTTP {answer.status}): check the name in the "
            "chart's values, or name a mirror in settings.imageMirrors of the operator's chart"
        )
    raise ImageError(msg)
