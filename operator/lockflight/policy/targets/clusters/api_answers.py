"""Classifies a failed answer of a Kubernetes API server, and decides whether to repeat the request.

The command line, the web pages, and the operator all use it. It also recognizes answers that come from a proxy or a
login portal instead, so that their 403 or 404 is not taken for a missing right or object.
"""

from collections.abc import Mapping
from dataclasses import dataclass
from enum import Enum, auto
from typing import Any, Final

from lockflight.api.schema import map_at, maps_at, read_json

_MAX_ATTEMPTS: Final = 4
_MAX_PAUSE_SECONDS: Final = 5.0


class Meaning(Enum):
    """Why a request did not succeed."""

    INTERCEPTED = auto()
    """A proxy or a portal answered. That says nothing about rights or objects."""
    UNAUTHENTICATED = auto()
    FORBIDDEN = auto()
    REFUSED = auto()
    INVALID = auto()
    NOT_FOUND = auto()
    NOT_SERVED = auto()
    ALREADY_EXISTS = auto()
    CONFLICT = auto()
    SCHEMA_MISMATCH = auto()
    THROTTLED = auto()
    """The request was not carried out."""
    UNAVAILABLE = auto()
    """The request may have been carried out."""
    UNKNOWN = auto()
    EXPIRED = auto()
    """The server has forgotten the version of a list or a watch."""


_BY_STATUS: Final = {
    **dict.fromkeys((400, 405, 406, 413, 415, 422), Meaning.REFUSED),
    401: Meaning.UNAUTHENTICATED,
    403: Meaning.FORBIDDEN,
    404: Meaning.NOT_SERVED,
    407: Meaning.INTERCEPTED,
    409: Meaning.CONFLICT,
    410: Meaning.EXPIRED,
    429: Meaning.THROTTLED,
}
_FINAL: Final = frozenset(
    {
        Meaning.FORBIDDEN,
        Meaning.REFUSED,
        Meaning.INVALID,
        Meaning.NOT_FOUND,
        Meaning.ALREADY_EXISTS,
        Meaning.CONFLICT,
        Meaning.EXPIRED,
    }
)


@dataclass(frozen=True, slots=True, kw_only=True)
class Failure:
    """An answer that is not the requested one."""

    meaning: Meaning
    message: str = ""
    """The API server's own words, or what came instead of them. Empty if the answer has an unknown form."""
    is_page: bool = False
    names_object: bool = False
    invalid_fields: tuple[tuple[str, str], ...] = ()
    """Each with what is wrong with it."""
    retry_after: float | None = None
    continue_token: str = ""
    """With which an expired list could go on."""


NO_ANSWER: Final = Failure(meaning=Meaning.UNAVAILABLE)


def read_failure(status: int, headers: Mapping[str, str], body: bytes) -> Failure | None:
    """Classify an HTTP answer; None if it is a success."""
    is_success, first = 200 <= status < 300, body[:1024].lstrip(b"\xef\xbb\xbf \t\r\n")[:1]
    is_declared_page = "html" in headers.get("Content-Type", "").lower() and first != b"{"
    # The log of a pod may begin like a page.
    is_page = is_declared_page or (not is_success and first == b"<")
    if is_success and not is_page:
        return None
    if 300 <= status < 400:
        return Failure(meaning=Meaning.INTERCEPTED, message=f"a redirect (HTTP {status})")
    meaning = _BY_STATUS.get(status, Meaning.UNAVAILABLE if status >= 500 else Meaning.UNKNOWN)
    seconds = headers.get("Retry-After", "").strip()
    retry_after = float(seconds) if seconds.isdecimal() else None
    if is_page:
        holds_for_any_sender = meaning in (Meaning.UNAUTHENTICATED, Meaning.THROTTLED, Meaning.UNAVAILABLE)
        meaning = meaning if holds_for_any_sender else Meaning.INTERCEPTED
        return Failure(meaning=meaning, message=f"a web page (HTTP {status})", is_page=True, retry_after=retry_after)
    try:
        answer = map_at(read_json(body))
    except ValueError:
        answer = {}
    details = map_at(answer.get("details"))
    return Failure(
        meaning=_stated_meaning(status, answer) or meaning,
        message=str(answer.get("message") or ""),
        names_object=bool(details.get("name")),
        invalid_fields=_invalid_fields(details.get("causes")),
        retry_after=retry_after,
        continue_token=str(map_at(answer.get("metadata")).get("continue") or ""),
    )


def pause_before_retry(failure: Failure, method: str, attempt: int, *, is_patient: bool) -> float | None:
    """Seconds until the next attempt; None if there is none. The first attempt is 1.

    A write is repeated only if it was not carried out. A patient client repeats each read that may yet succeed; one for
    which a person waits, only if the server asks for it.
    """
    may_read_again = failure.meaning not in _FINAL and (is_patient or failure.retry_after is not None)
    may_repeat = failure.meaning is Meaning.THROTTLED or (method == "GET" and may_read_again)
    if not may_repeat or attempt >= _MAX_ATTEMPTS:
        return None
    return min(0.1 * 2.0**attempt if failure.retry_after is None else failure.retry_after, _MAX_PAUSE_SECONDS)


def _stated_meaning(status: int, answer: Mapping[str, Any]) -> Meaning | None:
    if answer.get("kind") != "Status":
        return None
    if status == 409 and answer.get("reason") == "AlreadyExists":
        return Meaning.ALREADY_EXISTS
    if status == 500 and str(answer.get("message")).startswith("failed to create typed "):
        return Meaning.SCHEMA_MISMATCH
    return {404: Meaning.NOT_FOUND, 422: Meaning.INVALID}.get(status)


def _invalid_fields(causes: object) -> tuple[tuple[str, str], ...]:
    named = [each for each in maps_at(causes) if each.get("field")]
    # A rule about a whole custom resource has the field <nil>.
    return tuple((str(each["field"]).replace("<nil>", ""), str(each.get("message") or "")) for each in named)
