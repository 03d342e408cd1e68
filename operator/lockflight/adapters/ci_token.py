"""Gets the OIDC token of the CI job in which this process runs. No message contains a token."""

import re
from collections.abc import Mapping
from dataclasses import dataclass, field
from datetime import datetime, timedelta
from http import HTTPStatus
from pathlib import Path
from typing import Final
from urllib.parse import urlencode

from lockflight.api.text import NotTextError, text_of
from lockflight.memory import files
from lockflight.policy.targets.clusters.tokens import token_time
from lockflight.ports.errors import RefusedError, UnreachableError
lazy from lockflight.adapters.answers import Service

TOKEN_VARIABLE: Final = "LOCKFLIGHT_ID_TOKEN"  # noqa: S105
MAX_BYTES: Final = 64 * 1024
TIMEOUT_SECONDS: Final = 20
MIN_LIFE: Final = timedelta(seconds=2)
"""With less, a token would expire on its way to the API server."""

_JWT: Final = re.compile(r"[-\w]+\.[-\w]+\.[-\w]+", re.ASCII)
_HOW_TO_GET_ONE: Final = {
    "GITHUB_ACTIONS": "give the job `permissions: {id-token: write}`",
    "GITLAB_CI": f"give the job `id_tokens: {{{TOKEN_VARIABLE}: {{aud: AUDIENCE}}}}`",
    "TF_BUILD": "give the step `env: {SYSTEM_ACCESSTOKEN: $(System.AccessToken)}`",
}


@dataclass(frozen=True, slots=True)
class JobToken:
    """The job's OIDC token. It is not verified here, only by the API server."""

    text: str = field(repr=False)
    expires: datetime


@dataclass(frozen=True, slots=True)
class _Service:
    """Where a CI system hands out tokens to its jobs."""

    name: str
    method: str
    url: str
    query: Mapping[str, str]
    headers: Mapping[str, str] = field(repr=False)
    key: str
    """Of the token in the answer."""


async def job_token(variables: Mapping[str, str], audience: str, file: Path | None, now: datetime) -> JobToken:
    """The token in ``file``, else in TOKEN_VARIABLE, else a new one from the CI system.

    Raises UnreachableError if another attempt may help, else RefusedError.
    """
    if file is not None:
        origin, text = str(file), _read(file)
        if_expired = "nothing has replaced the file: run the waiting command in a step that gets a new token"
    elif text := variables.get(TOKEN_VARIABLE, ""):
        origin = TOKEN_VARIABLE
        if_expired = "a variable cannot be renewed: give the job a longer timeout, or wait in a further job"
    else:
        service = _service(variables, audience)
        origin, text = service.name, await _request(service)
        if_expired = "it is new: correct the clock of this machine"
    text = text.strip()
    expires = token_time(text, "exp") if _JWT.fullmatch(text) else None
    if expires is None:
        msg = f"what {origin} gives is no OIDC token with an expiry: see docs/ci.md"
        raise RefusedError(msg)
    if expires - now < MIN_LIFE:
        msg = f"the token from {origin} expired at {expires:%Y-%m-%d %H:%M:%S} UTC, and {if_expired}"
        raise RefusedError(msg)
    return JobToken(text, expires)


def _read(file: Path) -> str:
    try:
        return text_of(files.read(file, MAX_BYTES))
    except (files.TooLargeError, NotTextError) as error:
        msg = f"{file} is no token: {error}"
        raise RefusedError(msg) from error
    except OSError as error:
        msg = f"{file} cannot be read ({error.strerror}): log in and run the command in the step that has the token"
        raise RefusedError(msg) from error


def _service(variables: Mapping[str, str], audience: str) -> _Service:
    url, secret = variables.get("ACTIONS_ID_TOKEN_REQUEST_URL"), variables.get("ACTIONS_ID_TOKEN_REQUEST_TOKEN")
    if url and secret:
        return _Service("GitHub", "GET", url, {"audience": audience}, {"Authorization": f"Bearer {secret}"}, "value")
    url, secret = variables.get("SYSTEM_OIDCREQUESTURI"), variables.get("SYSTEM_ACCESSTOKEN")
    if url and secret:
        # Without the last header, a refusal is a redirect to a login page.
        headers = {
            "Authorization": f"Bearer {secret}",
            "Content-Type": "application/json",
            "X-TFS-FedAuthRedirect": "Suppress",
        }
        return _Service("Azure Pipelines", "POST", url.rstrip("/"), {"api-version": "7.1"}, headers, "oidcToken")
    advice = (text for name, text in _HOW_TO_GET_ONE.items() if variables.get(name))
    msg = f"this job has no OIDC token: {next(advice, f'give --token-file FILE, or set {TOKEN_VARIABLE}')}"
    raise RefusedError(msg)


async def _request(issuer: _Service) -> str:
    url = f"{issuer.url}{'&' if '?' in issuer.url else '?'}{urlencode(issuer.query)}"
    advice, add_ca = "check the job's proxy, and run the job again", "name its CA in SSL_CERT_FILE"
    service = Service(f"the token service of {issuer.name}", TIMEOUT_SECONDS, MAX_BYTES, advice, add_ca)
    async with service.session() as session:
        answer = await service.ask(session, issuer.method, url, may_cut=True, headers=issuer.headers)
    if answer.status != HTTPStatus.OK:
        raise answer.error("" if answer.is_temporary else ": check the job's permissions")
    answer.expect_json()
    if issuer.key not in answer.fields:
        msg = f"the answer of {issuer.name} contains no token: {advice}"
        raise UnreachableError(msg)
    return str(answer.fields[issuer.key])
