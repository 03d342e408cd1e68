"""Downloads a chart's archive, and says why that failed. Only what is certain to fail again is final.

Helm does the download, except from a classic repository with a login: Helm would send the password along when that
redirects to another port or to a subdomain.
"""

import asyncio
import json
import re
import shutil
import tempfile
from collections.abc import Iterator, Sequence
from contextlib import contextmanager, suppress
from http import HTTPStatus
from pathlib import Path
from urllib.parse import urlsplit

from yarl import URL

from lockflight.adapters import network
from lockflight.adapters.answers import Answer, is_page, rate_limit
from lockflight.adapters.chart_index import MAX_INDEX_BYTES, chart_reference, resolve_reference
from lockflight.adapters.helm_program import HelmEnvironment
from lockflight.adapters.logins import Login
from lockflight.adapters.process import Finished, program, run
from lockflight.adapters.registry_client import REFUSALS, RegistryClient
from lockflight.api import reasons
from lockflight.api.release import Chart
from lockflight.memory import MIB, files
from lockflight.ports.charts import CacheError, ChartError
from lockflight.ports.errors import BusyError, PortError, RefusedError, UnreachableError

_PULL_SECONDS = 60.0
_PROBE_SECONDS = 10.0
_PROBE_BYTES = 1_024
_DIGEST = re.compile(r"^Digest: (sha256:[0-9a-f]{64})\s*$", re.MULTILINE)
_STATUS = re.compile(r"(?:status code:?|failed to fetch \S+ :|status:) ([1-5][0-9][0-9])\b", re.IGNORECASE)
_ADDRESS = re.compile(r'"[^"]*"|\S*/\S*')
"""URLs and names in Helm's messages. A digest can contain 404, and a chart can be named mismatch."""
_MISSING = re.compile(r"not found|name unknown|manifest unknown|no chart (version|name) found", re.IGNORECASE)
_REFUSED = re.compile(r": (401|403)\b|unauthorized|access denied|denied:|credential not found", re.IGNORECASE)
_QUERY = re.compile(r'(https?://[^\s"?]*)\?[^\s"]*')
"""Registries redirect to addresses with a signature, which is as good as a password."""
_FIRST_LAYER = re.compile(r'"layers".{0,1000}?"digest":\s*"(sha256:[0-9a-f]{64})"', re.DOTALL)
_HELPER = "docker-credential-"
_FETCHED = re.compile(r"failed to fetch (\S+) :")
_NO_CHART = re.compile(r"mediatype|descriptors", re.IGNORECASE)
_NO_ROOM = re.compile(
    r"no space left on device|disk quota exceeded|file too large|read-only file system", re.IGNORECASE
)
# A transfer that was cut off, or an error page of a proxy.
_INCOMPLETE = re.compile(r"mismatch (response )?content-(length|type)|unexpected EOF|connection reset", re.IGNORECASE)
_DIFFERS = re.compile(r"mismatch|invalid digest", re.IGNORECASE)
_INSPECTED_UP_TO = 32 * MIB
"""Archives over the size limit are searched for further problems, up to this size."""


@contextmanager
def disk(folder: Path) -> Iterator[None]:
    """Raise CacheError instead of OSError. Use it around nothing but work with files in ``folder``."""
    try:
        yield
    except OSError as error:
        raise CacheError(_disk_error(folder, error.strerror or str(error))) from error


def _disk_error(folder: Path, reason: str) -> str:
    return f"the operator cannot write to {folder}: {reason}; make room there, or give its pod a larger volume"


class ChartDownloads:
    """Downloads charts. A login reaches Helm in a private file that exists only for that download."""

    def __init__(self, helm: str, environment: HelmEnvironment, client: RegistryClient, max_bytes: int) -> None:
        """Raises FileNotFoundError without the helm program."""
        self._helm = program(helm)
        self._environment = environment
        self._client = client
        self._max_bytes = max_bytes

    async def download(self, chart: Chart, digest: str | None) -> tuple[bytes, str | None]:
        """The archive and, from a registry, the digest of its manifest. Raises ChartError."""
        try:
            self._client.check_rate_limit(chart_host(chart))
            if chart.oci is None:
                data, manifest_digest = await self._from_repository(chart), None
            else:
                login = await self._client.logins.for_registry(chart_host(chart), urlsplit(chart.oci).path)
                data, output = await self._with_helm(chart, digest, login)
                manifest_digest = _reported_digest(chart, output)
        except ChartError:
            raise
        except PortError as error:
            reason = reasons.REGISTRY_REFUSED if isinstance(error, RefusedError) else reasons.REGISTRY_UNREACHABLE
            raise ChartError(reason, str(error), final=False) from None
        except network.NetworkError as error:
            raise _unreachable(str(error)) from None
        if is_page(data):
            raise _unreachable(network.explain_answer(self._address(chart), HTTPStatus.OK, "text/html") or "")
        return data, manifest_digest

    # Classic repositories

    async def _from_repository(self, chart: Chart) -> bytes:
        host = chart_host(chart)
        try:
            repository = URL(chart.repository or "")
        except ValueError:
            return (await self._with_helm(chart, None, Login()))[0]
        login = (await self._client.logins.stored()).for_repository(host, repository.path)
        if login and repository.scheme != "https" and host not in self._client.plain_http:
            login = Login(advice="no password is sent without TLS: use https://, or set settings.plainHttpRegistries")
        if not login.headers:
            return (await self._with_helm(chart, None, Login(advice=login.advice, unusable=login.unusable)))[0]
        try:
            return await self._with_login(chart, repository, login)
        except RefusedError:
            # The login may be meant for a registry on the same host, next to a public repository.
            with suppress(PortError):
                return (await self._with_helm(chart, None, Login()))[0]
            raise

    async def _with_login(self, chart: Chart, repository: URL, login: Login) -> bytes:
        limit = max(self._max_bytes, _INSPECTED_UP_TO)
        async with self._client.connect(chart_host(chart), login, _PULL_SECONDS, any_address=True) as connection:
            index_url = resolve_reference(repository, "index.yaml")
            index = _content(await connection.download(index_url, MAX_INDEX_BYTES, origin=repository), chart, login)
            reference = await asyncio.to_thread(_reference_in, index, chart)
            if not reference.startswith("oci://"):
                url = resolve_reference(repository, reference)
                if url.origin() != repository.origin():
                    login = Login(advice=f"its index refers to {url.host}, which does not get the login: fix the index")
                data = _content(await connection.download(url, limit, origin=repository), chart, login)
                if len(data) > limit:
                    raise too_large(len(data), self._max_bytes)
                return data
        return (await self._with_helm(chart, None, Login(), [reference, "--version", chart.version]))[0]

    # Helm

    async def _with_helm(
        self, chart: Chart, digest: str | None, login: Login, reference: Sequence[str] = ()
    ) -> tuple[bytes, str]:
        """The archive, and what Helm printed. Raises PortError."""
        with _scratch(self._environment.scratch) as folder:
            result = await self._helm_pull(chart, reference or pull_reference(chart, digest), login, Path(folder))
            if result.code == 0:
                data = await asyncio.to_thread(_archive, Path(folder), chart, self._max_bytes)
                return data, _printed(result)
        raise await self._failure(chart, digest, login, result)

    async def _helm_pull(self, chart: Chart, reference: Sequence[str], login: Login, folder: Path) -> Finished:
        host, env = chart_host(chart), self._environment.offline()
        stored = await self._client.logins.stored()
        helpers = [name for name in stored.helpers.values() if shutil.which(_HELPER + name, path=env["PATH"])]
        if config := stored.for_helm(host, login, helpers):
            with disk(self._environment.scratch):
                files.replace(folder / "logins.json", json.dumps(config).encode(), is_private=True)
        plain_http = ["--plain-http"] if chart.oci and host in self._client.plain_http else []
        folders = ["--destination", str(folder), "--content-cache", str(folder / "content")]
        env = {**env, "HELM_REGISTRY_CONFIG": str(folder / "logins.json")}
        argv = [self._helm, "pull", *reference, *plain_http, *folders]
        return await run(argv, env=env, cwd=folder, seconds=_PULL_SECONDS, grace=2.0)

    async def _failure(self, chart: Chart, digest: str | None, login: Login, result: Finished) -> PortError:
        output, whole, status = _error_of(result, login)
        error, host = whole[:500], chart_host(chart)
        if result.timed_out:
            return _unreachable(f"{host} did not answer within {_PULL_SECONDS:g} s")
        if no_room := _NO_ROOM.search(error):
            return CacheError(_disk_error(self._environment.scratch, no_room[0].lower()))
        contacted = re.findall(r'"(https://[^"]+)": ', whole)
        if explanation := network.explain_go(whole, contacted[-1] if contacted else self._address(chart)):
            return _unreachable(explanation)
        verdict = _verdict(chart, login, status, error, _ADDRESS.sub("", whole))
        try:
            probed = await self._probe(chart, digest, login, output)
        except UnreachableError as no_answer:
            if verdict.final or isinstance(no_answer, BusyError):
                return no_answer
            probed = None
        except PortError as page:
            return page
        if status == HTTPStatus.TOO_MANY_REQUESTS:
            return self._client.pause(host, rate_limit(host, None))
        if verdict.reason == reasons.REGISTRY_REFUSED or probed in REFUSALS:
            self._client.logins.refused(host)
            return _refused(chart, login, error)
        if verdict.reason == reasons.CHART_NOT_FOUND and chart.oci is not None:
            if probed != HTTPStatus.NOT_FOUND:
                return _unreachable(f"{host} gives changing answers about {chart_title(chart)} ({error})")
            if digest is not None and (served := await self._current_digest(chart, login)):
                msg = f"{chart_title(chart)} has digest {served}, but the release pins {digest}"
                return ChartError(reasons.DIGEST_MISMATCH, msg, final=True)
        return verdict

    async def _probe(self, chart: Chart, digest: str | None, login: Login, output: str) -> int:
        """Ask once more for what Helm did not get, and return the status. Raises PortError.

        Helm reports neither Retry-After nor that an answer was the page of a proxy.
        """
        host = chart_host(chart)
        async with self._client.connect(host, login, _PROBE_SECONDS, any_address=True) as connection:
            if chart.oci is None:
                repository, fetched = URL(chart.repository or ""), _FETCHED.search(output)
                url = resolve_reference(repository, fetched[1] if fetched else "index.yaml")
                return (await connection.download(url, _PROBE_BYTES, origin=repository)).status
            api, name = self._client.registry_url(host), urlsplit(chart.oci).path.strip("/")
            answer = await connection.ask_registry(
                "GET", api, name, f"manifests/{digest or chart.version.replace('+', '_')}"
            )
            # Blobs often come from another host, which a proxy may treat differently.
            if answer.status == HTTPStatus.OK and (layer := _FIRST_LAYER.search(answer.body.decode(errors="replace"))):
                answer = await connection.ask_registry("GET", api, name, f"blobs/{layer[1]}", _PROBE_BYTES)
            return answer.status

    async def _current_digest(self, chart: Chart, login: Login) -> str | None:
        """The current digest of the version's tag, for the error message about a missing digest."""
        with _scratch(self._environment.scratch) as folder:
            result = await self._helm_pull(chart, pull_reference(chart, None), login, Path(folder))
        match = _DIGEST.search(_printed(result)) if result.code == 0 else None
        return match.group(1) if match else None

    def _address(self, chart: Chart) -> str:
        host = chart_host(chart)
        return chart.repository or f"{'http' if host in self._client.plain_http else 'https'}://{host}"


def _error_of(result: Finished, login: Login) -> tuple[str, str, int | None]:
    """Helm's error on one line, the same without passwords, and the HTTP status in it."""
    output = " ".join(result.err.rpartition("Error: ")[2].split())
    whole = network.without_passwords(_QUERY.sub(r"\1", login.redact(output)))
    return output, whole, int(match[1]) if (match := _STATUS.search(whole)) else None


def failure_of_pull(chart: Chart, result: Finished, advice: str) -> ChartError:
    """What a failed ``helm pull`` means, without asking the host again. ``advice`` says how to log in."""
    login = Login(advice=advice)
    _, whole, status = _error_of(result, login)
    error = "no answer in time" if result.timed_out else whole[:500]
    return _verdict(chart, login, status, error, _ADDRESS.sub("", whole))


def pulled_archive(chart: Chart, folder: Path, result: Finished, max_bytes: int) -> tuple[bytes, str | None]:
    """What ``helm pull`` has put into ``folder`` and, from a registry, its digest. Raises ChartError."""
    return _archive(folder, chart, max_bytes), _reported_digest(chart, _printed(result)) if chart.oci else None


def _verdict(chart: Chart, login: Login, status: int | None, error: str, words: str) -> ChartError:
    """What Helm's error means. ``words`` is the error without addresses."""
    host = chart_host(chart)
    if status is not None and (status >= HTTPStatus.INTERNAL_SERVER_ERROR or status == HTTPStatus.REQUEST_TIMEOUT):
        return _unreachable(f"{host}: {error}")
    if _INCOMPLETE.search(error):
        return _unreachable(f"{host} sent only a part of {chart_title(chart)}: it is pulled again ({error})")
    if status in REFUSALS:
        return _refused(chart, login, error)
    if _DIFFERS.search(words):
        return ChartError(reasons.DIGEST_MISMATCH, f"{chart_title(chart)}: {error}", final=True)
    if _NO_CHART.search(words):
        return ChartError(reasons.CHART_UNREADABLE, f"{chart_title(chart)} is not a chart: {error}", final=True)
    if _REFUSED.search(words):
        return _refused(chart, login, error)
    if status == HTTPStatus.NOT_FOUND or _MISSING.search(words):
        return _refused(chart, login, error) if login.unusable else _not_found(chart, error)
    return _unreachable(f"{host}: {error}")


def _content(answer: Answer, chart: Chart, login: Login) -> bytes:
    """Return the body of a successful answer. Raises PortError for any other."""
    if answer.status == HTTPStatus.OK:
        return answer.body
    said = f"HTTP {answer.status}"
    if answer.status in REFUSALS:
        raise RefusedError(str(_refused(chart, login, said)))
    if answer.status == HTTPStatus.NOT_FOUND:
        raise _not_found(chart, said)
    raise _unreachable(f"{chart_host(chart)} does not send {chart_title(chart)} ({said}): check the address")


def _reference_in(index: bytes, chart: Chart) -> str:
    if len(index) > MAX_INDEX_BYTES:
        msg = f"the index of {chart.repository} is larger than {MAX_INDEX_BYTES // MIB} MiB: use a smaller repository"
        raise _unreachable(msg)
    try:
        reference = chart_reference(index, chart.name or "", chart.version)
    except ValueError as error:
        msg = f"{chart.repository} has no valid index.yaml ({error}): check the address"
        raise _unreachable(msg) from None
    if reference is None:
        raise _not_found(chart, "the index does not list it")
    return reference


def _unreachable(message: str) -> ChartError:
    return ChartError(reasons.REGISTRY_UNREACHABLE, message, final=False)


def _refused(chart: Chart, login: Login, error: str) -> ChartError:
    msg = f"{chart_host(chart)} refuses access to {chart_title(chart)}: {login.advice} ({error})"
    return ChartError(reasons.REGISTRY_REFUSED, msg, final=False)


def _not_found(chart: Chart, error: str) -> ChartError:
    msg = f"{chart_title(chart)} does not exist: push it, or create a release with an existing chart ({error})"
    return ChartError(reasons.CHART_NOT_FOUND, msg, final=True)


def _scratch(folder: Path) -> tempfile.TemporaryDirectory[str]:
    with disk(folder):
        return tempfile.TemporaryDirectory(dir=folder, prefix="pull-")


def pull_reference(chart: Chart, digest: str | None) -> Sequence[str]:
    """The arguments with which ``helm pull`` names the chart."""
    if chart.oci is not None:
        return (f"{chart.oci}@{digest}",) if digest else (chart.oci, "--version", chart.version)
    return (chart.name or "", "--repo", chart.repository or "", "--version", chart.version)


def _archive(folder: Path, chart: Chart, allowed: int) -> bytes:
    archives = [*folder.glob("*.tgz")]
    if len(archives) != 1:
        raise ChartError(
            reasons.CHART_UNREADABLE, f"{chart_title(chart)}: helm pull did not produce an archive", final=True
        )
    size = archives[0].stat().st_size
    if size > max(allowed, _INSPECTED_UP_TO):
        raise too_large(size, allowed)
    return archives[0].read_bytes()


def _printed(result: Finished) -> str:
    """Both outputs of ``helm pull``: version 4.3 reports the digest on the first, and 4.1 on the second."""
    return f"{result.out.decode(errors='replace')}\n{result.err}"


def _reported_digest(chart: Chart, output: str) -> str:
    match = _DIGEST.search(output)
    if match is None:
        raise ChartError(
            reasons.CHART_UNREADABLE, f"{chart_title(chart)}: helm pull did not report a digest", final=True
        )
    return match.group(1)


def chart_host(chart: Chart) -> str:
    """The host of its registry or repository, with the port."""
    return urlsplit(chart.oci or chart.repository or "").netloc


def chart_title(chart: Chart) -> str:
    """The chart in a message."""
    location = chart.oci or f"{chart.name} in {chart.repository}"
    return f"chart {location} {chart.version}"


def too_large(size: int, allowed: int) -> ChartError:
    """The error for an archive over the limit."""
    msg = (
        f"the chart's archive has {size / MIB:.1f} MiB, but the limit is {allowed / MIB:.1f} MiB: remove large files, "
        "or raise settings.chartMaxBytes in the operator's chart"
    )
    return ChartError(reasons.CHART_TOO_LARGE, msg, final=True)
