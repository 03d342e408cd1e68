"""Pushes the rendered objects that Argo CD or Flux will deploy to an OCI registry, with the operator's logins."""

from http import HTTPStatus
from typing import Final

from yarl import URL

from lockflight.adapters.answers import Answer
from lockflight.adapters.logins import Login
from lockflight.adapters.registry_client import REFUSALS, RegistryClient, RegistryConnection
from lockflight.api.schema import at
from lockflight.policy.common.digests import content_digest
from lockflight.policy.targets.deployers.artifact import MANIFEST_TYPE, Artifact
from lockflight.policy.targets.deployers.objects import one_line
from lockflight.ports.errors import RefusedError

_SECONDS: Final = 60.0


async def push_artifact(client: RegistryClient, repository: str, artifact: Artifact) -> None:
    """Upload what ``repository`` (oci://HOST/PATH) lacks. Raises PortError; UnreachableError if it may work later."""
    host, _, path = repository.removeprefix("oci://").partition("/")
    login = await client.logins.for_registry(host, path)
    async with client.connect(host, login, _SECONDS) as connection:
        upload = _Upload(client, connection, login, host, path)
        await upload.blob(artifact.config)
        await upload.blob(artifact.layer)
        await upload.manifest(artifact)


class _Upload:
    def __init__(
        self, client: RegistryClient, connection: RegistryConnection, login: Login, host: str, path: str
    ) -> None:
        self._client = client
        self._connection = connection
        self._login = login
        self._host = host
        self._path = path
        self._api = client.registry_url(host)

    async def blob(self, content: bytes) -> None:
        digest = content_digest(content)
        if await self._exists(f"blobs/{digest}"):
            return
        start = URL(f"{self._api}{self._path}/blobs/uploads/")
        answer = await self._write("POST", start, b"")
        # As it is written, because it may be signed.
        location = str(start.join(URL(answer.headers.get("Location", ""), encoded=True)))
        await self._write(
            "PUT", URL(f"{location}{'&' if '?' in location else '?'}digest={digest}", encoded=True), content
        )

    async def manifest(self, artifact: Artifact) -> None:
        """Upload the manifest under a tag made from its digest, because registries clean up what has no tag."""
        if not await self._exists(f"manifests/{artifact.digest}"):
            tag = f"lockflight-{artifact.digest.removeprefix('sha256:')}"
            await self._write("PUT", URL(f"{self._api}{self._path}/manifests/{tag}"), artifact.manifest, MANIFEST_TYPE)

    async def _exists(self, what: str) -> bool:
        answer = await self._connection.ask_registry("HEAD", self._api, self._path, what)
        return answer.status == HTTPStatus.OK

    async def _write(self, method: str, url: URL, content: bytes, kind: str = "application/octet-stream") -> Answer:
        answer = await self._connection.write_registry(method, url, content, kind, api=self._api, repository=self._path)
        if answer.is_success:
            return answer
        advice = "check that the repository exists and accepts OCI artifacts"
        if answer.status in REFUSALS:
            self._client.logins.refused(self._host)
            advice = f"the operator needs a login that may push there: {self._login.advice}"
        cause = one_line(f"HTTP {answer.status}", *_errors(answer))[:300]
        msg = f"registry {self._host} refuses the push to {self._path} ({cause}): {advice}"
        raise RefusedError(msg)


def _errors(answer: Answer) -> list[object]:
    """The messages in an answer that has the form of the distribution specification."""
    errors = answer.fields.get("errors")
    return [at(error, "message") for error in errors] if isinstance(errors, list) else []
