"""Implements the Archive port with an S3-compatible store. Needs the extra ``s3``."""

import asyncio
import io
import os
from collections.abc import Callable, Sequence
from datetime import datetime
from pathlib import Path
from typing import Literal, ParamSpec, TypeVar
from urllib.parse import urlsplit

import certifi
import urllib3
from minio import Minio
from minio.commonconfig import COMPLIANCE, GOVERNANCE
from minio.credentials.credentials import Credentials
from minio.credentials.providers import Provider
from minio.error import MinioException, S3Error
from minio.retention import Retention

from lockflight.ports.errors import PortError, RefusedError, TamperedError, UnreachableError

P = ParamSpec("P")
T = TypeVar("T")


Lock = Literal["Off", "Governance", "Compliance"]

_MODES = {"Governance": GOVERNANCE, "Compliance": COMPLIANCE}
_REFUSED = ("AccessDenied", "InvalidAccessKeyId", "SignatureDoesNotMatch", "NoSuchBucket", "InvalidRequest")
_SECONDS = 10.0


class FolderCredentials(Provider):
    """Reads the keys from the files ``accessKey`` and ``secretKey`` for every request, so that they can be rotated."""

    def __init__(self, folder: Path) -> None:
        self._folder = folder

    def retrieve(self) -> Credentials:
        """Raises OSError if a file is missing."""
        access, secret = ((self._folder / name).read_text().strip() for name in ("accessKey", "secretKey"))
        return Credentials(access, secret)


class S3Archive:
    """Stores each name as one object. With ``lock``, the store itself enforces the retention period, which requires a
    bucket with object lock.

    ``endpoint`` is a URL such as https://s3.example.com. Without TLS, the keys stay secret but the records do not.
    """

    def __init__(
        self, endpoint: str, region: str, bucket: str, prefix: str, credentials: Path, lock: Lock = "Off"
    ) -> None:
        """Raises ValueError if the endpoint is not the URL of a host."""
        parts = urlsplit(endpoint)
        if parts.scheme not in ("http", "https") or not parts.netloc or parts.path.strip("/") or parts.query:
            msg = f"{endpoint!r} is not a valid endpoint: use https://host or https://host:port"
            raise ValueError(msg)
        self._bucket, self._lock = bucket, lock
        self._prefix = f"{prefix.strip('/')}/" if prefix.strip("/") else ""
        self._where = f"s3://{bucket}/{self._prefix} at {parts.netloc}"
        self._client = Minio(
            parts.netloc,
            secure=parts.scheme == "https",
            region=region,
            credentials=FolderCredentials(credentials),
            http_client=urllib3.PoolManager(
                timeout=urllib3.Timeout(connect=_SECONDS, read=_SECONDS),
                cert_reqs="CERT_REQUIRED",
                ca_certs=os.environ.get("SSL_CERT_FILE") or certifi.where(),
                retries=urllib3.Retry(total=2, backoff_factor=0.2, status_forcelist=[500, 502, 503, 504]),
            ),
        )

    async def put(self, name: str, content: bytes, until: datetime) -> None:
        """Store ``content`` under ``name``, read it back and compare it. Raises TamperedError, PortError."""
        await self._run_in_thread(self._put, name, content, until)

    async def get(self, name: str) -> bytes | None:
        """The content with this name; None if there is none. Raises PortError."""
        return await self._run_in_thread(self._read, name)

    async def names(self, folder: str, after: str = "") -> Sequence[str]:
        """The names that start with ``folder`` and follow ``after``, sorted. Raises PortError."""
        return await self._run_in_thread(self._names, folder, after)

    async def _run_in_thread(self, action: Callable[P, T], *arguments: P.args, **kwargs: P.kwargs) -> T:
        try:
            return await asyncio.to_thread(action, *arguments, **kwargs)
        except S3Error as problem:
            # The full text contains the request ID, for the operators of the store.
            msg = f"the archive {self._where} returned {problem.code}: {problem.message}"
            raise (RefusedError(msg) if problem.code in _REFUSED else UnreachableError(msg)) from problem
        except (MinioException, urllib3.exceptions.HTTPError, OSError) as problem:
            msg = f"the archive {self._where} does not answer: {type(problem).__name__}"
            raise UnreachableError(msg) from problem
        except ValueError as problem:
            msg = f"the archive {self._where}: {problem}"
            raise PortError(msg) from problem

    def _put(self, name: str, content: bytes, until: datetime) -> None:
        if self._read(name) is None:
            mode = _MODES.get(self._lock)
            self._client.put_object(
                self._bucket,
                self._prefix + name,
                io.BytesIO(content),
                len(content),
                content_type="application/jsonl",
                retention=Retention(mode, until) if mode else None,
            )
        if self._read(name) != content:
            msg = f"{name} in the archive {self._where} has different content than the sealed record"
            raise TamperedError(msg)

    def _read(self, name: str) -> bytes | None:
        try:
            answer = self._client.get_object(self._bucket, self._prefix + name)
        except S3Error as problem:
            if problem.code == "NoSuchKey":
                return None
            raise
        try:
            return answer.read()
        finally:
            answer.close()
            answer.release_conn()

    def _names(self, folder: str, after: str) -> list[str]:
        objects = self._client.list_objects(
            self._bucket,
            prefix=self._prefix + folder,
            start_after=self._prefix + after if after else None,
            recursive=True,
        )
        names = (str(item.object_name).removeprefix(self._prefix) for item in objects)
        return sorted(name for name in names if name > after)
