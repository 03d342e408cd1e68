"""Guesses which Helm values are secrets, such as a password written into a Release, and masks them in copies.

Helm does not mark secrets, so the guess is from a value's name and text. Every mask that is stored in place of a value,
as in an audit record, begins with ``WITHHELD``, and values that contain one are never deployed.
"""

import hmac
import json
import re
from base64 import b64encode
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from typing import Any, Final
from urllib.parse import quote, quote_plus

from lockflight.api.release import WITHHELD

_PASSWORD: Final = r"(?:pass(?:word|wd|phrase)|pwd|(?<!by)pass|token)s?"  # noqa: S105
_KEY: Final = (
    r"(?:secrets?|credentials?|authorization|dsn|salt|connection[-_]?string|webhook[-_]?url"
    r"|(?:api|access|account|secret|private|license|signing|encryption|master|auth|app|client)[-_.]?keys?)"
)
_PASSWORD_NAME: Final = re.compile(rf"{_PASSWORD}[-_]?\d*(?:\.value)?$", re.IGNORECASE)
_KEY_NAME: Final = re.compile(rf"{_KEY}(?:\.value)?$|(?:secrets|credentials|passwords|tokens)\.[^.]+$", re.IGNORECASE)
_REFERENCE_NAME: Final = re.compile(
    r"(?:existing[-\w]*|pull|tls|env[-_]?(?:from|vars))[-_.]?secrets?$|secrets\.name$", re.IGNORECASE
)
_OBJECT_NAME: Final = re.compile(r"[a-z0-9][-.a-z0-9]{0,252}")
_PASSWORD_IN_URL: Final = re.compile(r"(://[^\s/:@]{0,256}:)((?!\$[({])[^\s/]{1,256})(?=@)")
_BEFORE_SECRET: Final = (
    rf"""\bBearer (?=\w)|(?<![-\w])--[-\w.]{{0,64}}(?:{_PASSWORD}|{_KEY}) +(?=["']?[^-\s"'$])"""
    rf"""|(?:(?<!proxy_){_PASSWORD}|{_KEY})["']?(?:\n *value)?[ \t]{{0,64}}[:=][ \t]{{0,64}}"""
    r"""(?=["']?(?!\$[({]|\{\{|true\b|false\b)[^\s"'])"""
    rf"""|<[-\w.:]{{0,64}}{_PASSWORD}>\s{{0,256}}(?!\$[({{]|\{{\{{|true\b|false\b)(?=[^\s<]|<!\[CDATA)"""
)
_BLOCK: Final = r"[|>][-+]?\s*\n(?P<indent> +)\S.*(?:\n\s*?(?<=\n)(?P=indent).*)*"
_ASSIGNED_SECRET: Final = re.compile(rf"({_BEFORE_SECRET})({_BLOCK}|[|>](?s:.*)|.+)", re.IGNORECASE)
"""The rest of its line counts as secret, or its block of YAML. If that has no plain end, the rest of the text does."""
_WORD: Final = r"""["']*((?:(?!</)[^\s"',;&])+)"""
_FIRST_WORDS: Final = re.compile(rf"(?:^|{_BEFORE_SECRET}){_WORD}", re.IGNORECASE)
"""In the rest of a line: the secret itself, and the others that are assigned there."""
_SECRET_IN_TEXT: Final = re.compile(
    rf"{_PASSWORD_IN_URL.pattern}|{_BEFORE_SECRET}|PRIVATE KEY-----"
    r"|://[-\w]{20,256}@|hooks\.slack\.com/|\beyJ[-\w]{8,256}\.eyJ",
    re.IGNORECASE,
)
SALTED_HASH: Final = re.compile(r"\$(?:2[abxy]|apr1|argon2id)\$")
MIN_LENGTH: Final = 4
"""A shorter number is no secret, and a shorter text is part of another one by chance."""
MASKED: Final = "(secret)"
"""Stands for a secret in a text for people."""
_LEFT_OUT: Final = f"{WITHHELD}-value"
_STORED_MASK: Final = re.compile(rf"{WITHHELD}-[0-9a-f]{{16}}|{_LEFT_OUT}")
_PLAIN_WORD: Final = re.compile(r"[a-z][-a-z]{0,15}|\d{1,8}")
_ESCAPED_BY_GO: Final = str.maketrans({each: f"\\u{ord(each):04x}" for each in "&<>"})
_JSON_TEXTS: Final = frozenset({"approvedSpec", "kubectl.kubernetes.io/last-applied-configuration"})
"""The fields and annotations that contain a copy of the spec as JSON text."""
_FREE_FORM: Final = frozenset({"values", "template"})
"""The fields of Lockflight's objects whose content is the user's own: Helm values, and the spec of a Job."""

Mask = Callable[[str], str]
"""Gives the text that stands for a secret."""


def can_be_secret(value: object) -> bool:
    """Whether a single value is more than nothing, a switch, or a small number."""
    text = str(value).strip()
    is_small_number = not isinstance(value, str) and len(text) < MIN_LENGTH
    return value is not None and text.lower() not in ("", "true", "false") and not is_small_number


def looks_secret(meaning: str, value: object, *, names_object: bool = False) -> bool:
    """Whether a single value looks like a secret. ``map_values`` explains ``meaning``.

    ``names_object`` says that the value is known to be the name of an object.
    """
    if not can_be_secret(value):
        return False
    text = str(value).strip()
    if _PASSWORD_NAME.search(meaning) or _SECRET_IN_TEXT.search(text) or SALTED_HASH.search(text):
        return True
    is_reference = names_object or (_REFERENCE_NAME.search(meaning) and _OBJECT_NAME.fullmatch(text))
    return _KEY_NAME.search(meaning) is not None and not is_reference


def map_values(value: Any, change: Callable[[str, str, Any], Any], path: str = "", meaning: str = "") -> Any:
    """A copy with ``change(path, meaning, value)`` in place of each single value.

    A path is like ``.env.0.value``. Its meaning has no positions, but the name of a pair of name and value, or the
    option that an argument belongs to: ``.env.DB_PASSWORD``.
    """
    if isinstance(value, Mapping):
        named = {"value": value.get("name", value.get("key", "value"))}
        return {k: map_values(each, change, f"{path}.{k}", f"{meaning}.{named.get(k, k)}") for k, each in value.items()}
    if isinstance(value, list | tuple):
        return [map_values(v, change, f"{path}.{i}", _option_before(value, i) or meaning) for i, v in enumerate(value)]
    return change(path, meaning, value)


def _option_before(arguments: Sequence[Any], index: int) -> str:
    """Return the option, such as ``--password``, whose value the argument at ``index`` is; empty if none."""
    is_value = index > 0 and not str(arguments[index]).startswith(("-", "$("))
    return arguments[index - 1] if is_value and re.fullmatch(r"--?[a-z][-\w.]*", str(arguments[index - 1])) else ""


def mask_values(values: Any, mask: Mask, meaning: str = "") -> Any:
    """Helm values with a mask for each secret. What surrounds it in a URL or a file stays, and so do earlier masks."""

    def in_place(found: re.Match[str]) -> str:
        return found[0] if _is_mask(found[2]) else found[1] + mask(found[2])

    def masked(_path: str, meaning: str, value: Any) -> Any:
        if not looks_secret(meaning, value) or _is_mask(text := str(value)):
            return value
        if looks_secret(meaning, _PASSWORD_IN_URL.sub("://?", _ASSIGNED_SECRET.sub("?", text))):
            return mask(text)
        return _PASSWORD_IN_URL.sub(in_place, _ASSIGNED_SECRET.sub(in_place, text))

    return map_values(values, masked, meaning=meaning)


def mask_secrets(content: Any, mask: Mask = lambda _: _LEFT_OUT) -> Any:
    """Any JSON that holds objects of Lockflight or their specs, with ``mask_values`` applied to their values."""
    if isinstance(content, Mapping):
        return {name: _mask_field(name, each, mask) for name, each in content.items()}
    return [mask_secrets(each, mask) for each in content] if isinstance(content, list | tuple) else content


def _mask_field(name: str, content: Any, mask: Mask) -> Any:
    if name in _JSON_TEXTS and isinstance(content, str):
        with suppress(ValueError, RecursionError):
            masked = mask_secrets(real := json.loads(content), mask)
            return content if masked == real else json.dumps(masked, ensure_ascii=False)
    return (mask_values if name in _FREE_FORM else mask_secrets)(content, mask)


def numbered_mask() -> Mask:
    """For people who compare versions, without a key: the same secret gets the same number."""
    numbers: dict[str, int] = {}
    return lambda secret: f"(secret {numbers.setdefault(secret, len(numbers) + 1)})"


def keyed_mask(key: bytes, subject: str) -> Mask:
    """For records: masks that show whether a secret has changed. Those of other subjects cannot be compared."""

    def mask(secret: str) -> str:
        message = f"mask\0{subject}\0{secret}".encode(errors="replace")
        return f"{WITHHELD}-{hmac.digest(key, message, 'sha256').hex()[:16]}"

    return mask


def has_stored_mask(content: object) -> bool:
    """Whether any JSON lacks a secret, because it is from a record or from the archive."""
    return _STORED_MASK.search(str(content)) is not None


def secrets_by_path(content: Any) -> dict[str, Any]:
    """The whole values that ``mask_secrets`` changes."""
    masked = _by_path(mask_secrets(content))
    return {path: value for path, value in _by_path(content).items() if value != masked[path]}


def _by_path(content: Any) -> dict[str, Any]:
    found: dict[str, Any] = {}
    map_values(content, lambda path, _, value: found.setdefault(path, value))
    return found


def secrets_among(values: Iterable[Any], specs: Iterable[Any] = ()) -> frozenset[str]:
    """The secrets in some Helm values and specs, for ``hide_secrets``."""
    found: set[str] = set()

    def note(secret: str) -> str:
        found.add(secret)
        return ""

    mask_secrets([*({"values": each} for each in values), *specs], note)
    return frozenset(found)


def hide_secrets(text: str, secrets: Iterable[str]) -> str:
    """A text for people without these secrets, in the forms that charts give them, and without passwords in URLs.

    A secret such as ``payments`` is only hidden where it stands alone, and not in the names that have it by chance.
    """
    forms = {form for secret in secrets for form in _forms(secret) if len(form) >= MIN_LENGTH and form in text}
    patterns = [
        rf"(?<![-\w./]){each}(?![-\w])" if _PLAIN_WORD.fullmatch(each) else re.escape(each)
        for each in sorted(forms, key=len, reverse=True)
    ]
    text = _PASSWORD_IN_URL.sub(r"\1***", text)
    return re.sub("|".join(patterns), MASKED, text) if patterns else text


def _forms(secret: str) -> Iterator[str]:
    for text in {secret, *_FIRST_WORDS.findall(secret.lstrip())}:
        yield from quoted_forms(text)


def quoted_forms(secret: str) -> Iterator[str]:
    """Yield the forms in which a text may contain the secret: as it is, encoded, escaped, and line by line."""
    data = secret.encode(errors="replace")
    yield from (secret, " ".join(secret.split()), quote(data, safe=""), quote_plus(data), b64encode(data).decode())
    for escaped in (json.dumps(secret)[1:-1], json.dumps(secret, ensure_ascii=False)[1:-1]):
        yield from (escaped, escaped.translate(_ESCAPED_BY_GO))
    yield from (line.strip() for line in secret.splitlines())


def _is_mask(text: str) -> bool:
    return text == WITHHELD or _STORED_MASK.fullmatch(text) is not None
