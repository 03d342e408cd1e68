"""Opens the archive for a command: the one that its options name, or else the bucket of the hub.

The operator's chart names the bucket in a ConfigMap. That says where to look, but never where a login may go: whoever
administers the cluster could otherwise collect its auditors' signed requests. So a store other than Amazon S3 is only
asked at an address that the reader has given. Amazon S3 is no default either: there, a stranger can own the name of a
bucket that is in the company's store.

Lockflight serves no archived files itself, because a bucket already checks people's rights by prefix.
"""

import re
import threading
from collections.abc import Awaitable, Callable, Mapping, Sequence
from concurrent.futures import Future
from dataclasses import dataclass
from datetime import datetime
from pathlib import Path
from typing import TYPE_CHECKING, Final, cast

from lockflight.adapters.archive import open_archive
from lockflight.adapters.cloud_identity import personal_s3_endpoint
from lockflight.cli.app import App
from lockflight.memory import files
from lockflight.operations.common.errors import CliError, ForbiddenError, UnreachableError
from lockflight.ports.audit import Archive
from lockflight.ports.errors import PortError

if TYPE_CHECKING:
    from lockflight.adapters.archive_s3 import S3Archive


_DEFAULT_REGION: Final = "us-east-1"
_CONFIG_MAP: Final = "lockflight-archive"
_BUCKET: Final = re.compile(r"s3://[a-z0-9][-a-z0-9.]+(/.*)?")
_REGION: Final = re.compile(r"[-\w]+", re.ASCII)
_AMAZON_S3: Final = re.compile(r"https://s3(-fips)?(\.dualstack)?(\.[a-z]{2}(-[a-z]+)+-[0-9])?\.amazonaws\.com(\.cn)?")
_PATIENCE_SECONDS: Final = 10.0
"""For the login and the first answer of a bucket that nobody has asked for."""


@dataclass(frozen=True, slots=True)
class ArchiveChoice:
    """What the options of a command say about the archive. None stands for an option that was not given."""

    location: str | None
    endpoint: str | None
    region: str | None
    keys: Path | None

    def require(self, app: App) -> Archive | None:
        """The archive that was named, or else the hub's bucket; None if there is neither. Raises CliError."""
        if self.location:
            return self._open_named(app, self.location)
        bucket = _bucket_of_hub(app)
        return self._open_bucket(bucket["location"], bucket, unattended=False) if bucket else None

    def run_with_bucket[T](self, app: App, command: Callable[[Archive | None], T]) -> T:
        """Run a command with the hub's bucket. If the caller cannot use that, say why, and run it without an archive.

        Commands read all that they need before they write anything, so the first attempt leaves nothing behind.
        """
        if not (bucket := _bucket_of_hub(app)):
            return command(None)
        try:
            return command(_OptionalArchive(self._open_in_time(bucket)))
        except _UnusableError as error:
            problem = str(error)
        except ForbiddenError as error:
            # With an archive, some reports need the records in the cluster, which few people may read.
            problem = error.problem
        app.note(f"this leaves out the archive {bucket['location']}: {problem}")
        return command(None)

    def _open_in_time(self, bucket: Mapping[str, str]) -> S3Archive:
        """Open the bucket. Raises _UnusableError, also if a login helper or the network does not answer in time."""
        result = Future["S3Archive"]()

        def connect() -> None:
            try:
                archive = cast("S3Archive", self._open_bucket(bucket["location"], bucket, unattended=True))
                archive.check_connection()
                result.set_result(archive)
            except Exception as error:  # noqa: BLE001 - the command works without it, whatever is wrong with a login
                result.set_exception(_UnusableError(error))

        # Unlike the thread of a pool, a daemon does not keep the command from ending.
        threading.Thread(target=connect, daemon=True).start()
        try:
            return result.result(_PATIENCE_SECONDS)
        except TimeoutError:
            msg = f"no answer within {_PATIENCE_SECONDS:.0f} s: name it with --archive to wait, or give --no-archive"
            raise _UnusableError(msg) from None

    def _open_named(self, app: App, location: str) -> Archive:
        if not location.startswith("s3://"):
            return open_archive(location)
        try:
            bucket = {} if self.endpoint else _bucket_of_hub(app)
        except UnreachableError:
            bucket = {}
        is_hubs = _name_of(bucket.get("location", "")) == _name_of(location)
        return self._open_bucket(location, bucket if is_hubs else {}, unattended=False)

    def _endpoint_for(self, location: str, hub: Mapping[str, str]) -> str:
        """The reader's store, or else Amazon S3 if the hub says so. Raises CliError, ValueError."""
        if endpoint := self.endpoint or personal_s3_endpoint():
            return endpoint
        if not hub:
            msg = (
                f"it is not known which store has {location}: name it in AWS_ENDPOINT_URL_S3 or --archive-endpoint, "
                "which is https://s3.amazonaws.com for Amazon S3"
            )
            raise CliError(msg)
        if not _AMAZON_S3.fullmatch(hub["endpoint"]):
            msg = (
                f"the cluster says that the archive is at {hub['endpoint']!r}, but your login only goes where you "
                "send it: if that is your store, name it in AWS_ENDPOINT_URL_S3 or --archive-endpoint"
            )
            raise CliError(msg)
        return hub["endpoint"]

    def _open_bucket(self, location: str, hub: Mapping[str, str], *, unattended: bool) -> Archive:
        """Open an S3 bucket. ``hub`` is what the hub says about it; empty if it is not the hub's bucket."""
        keys = self.keys
        for file in (keys / "accessKey", keys / "secretKey") if keys else ():
            try:
                files.check(file, files.MAX_KEY_BYTES)
            except OSError as error:
                msg = f"--archive-keys {file}: {error.strerror}"
                raise CliError(msg) from error
        try:
            endpoint, region = self._endpoint_for(location, hub), self.region or hub.get("region", _DEFAULT_REGION)
            return open_archive(
                location, endpoint=endpoint, region=region, credentials=keys, personal_login=True, unattended=unattended
            )
        except ValueError as error:
            raise CliError(str(error)) from error


def _name_of(location: str) -> str:
    return location.removeprefix("s3://").partition("/")[0]


def _bucket_of_hub(app: App) -> Mapping[str, str]:
    """Return the location, endpoint, and region of the hub's bucket; empty for none. Raises UnreachableError."""
    try:
        data = app.api.config("ConfigMap", app.root, _CONFIG_MAP).get("data") or {}
    except UnreachableError:
        raise
    except CliError:
        return {}
    bucket = {key: str(data.get(key, "")) for key in ("location", "endpoint", "region")}
    # Any other location would be a folder of the reader. In Amazon S3, the region becomes a part of the host's name.
    is_valid = _BUCKET.fullmatch(bucket["location"]) and _REGION.fullmatch(bucket["region"])
    return bucket if is_valid and bucket["location"].isprintable() else {}


class _UnusableError(Exception):
    """The caller cannot read the hub's bucket. It is no PortError, so that no report takes it for a finding."""


@dataclass(frozen=True, slots=True)
class _OptionalArchive:
    """An archive whose first failure ends the attempt to use it."""

    archive: S3Archive

    async def put(self, name: str, content: bytes, until: datetime) -> None:
        await self.archive.put(name, content, until)

    async def get(self, name: str) -> bytes | None:
        return await _or_unusable(self.archive.get(name))

    async def names(self, folder: str, after: str = "") -> Sequence[str]:
        return await _or_unusable(self.archive.names(folder, after))

    async def denies(self, folder: str) -> bool:
        return await _or_unusable(self.archive.denies(folder))


async def _or_unusable[T](request: Awaitable[T]) -> T:
    try:
        return await request
    except PortError as error:
        raise _UnusableError(error) from error
