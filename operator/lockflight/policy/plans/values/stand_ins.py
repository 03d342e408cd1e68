"""Stand-ins for values from Secrets, so that plans never contain secrets.

Charts are rendered with a stand-in of the same type for each string and number. It depends only on the Secret and key,
so rotating a Secret does not change the plan. Before an apply, ``find_unapproved_difference`` checks that the chart
renders the same objects with the real values.
"""

import base64
import hashlib
import hmac
import json
import re
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from functools import cached_property, partial
from typing import Any, Final, NamedTuple
from urllib.parse import quote, quote_plus

from lockflight.policy.common.digests import canonical_digest
from lockflight.policy.common.yaml import YamlError, read_document
from lockflight.policy.plans.manifests import secret_bytes

CHECKSUM: Final = "checksum/"
"""Prefix of the annotations with which charts restart pods when a ConfigMap or Secret changed."""

SHORTEST: Final = 8
"""Shorter texts are not replaced, because they could also occur by chance."""
_INDENT: Final = re.compile(r"[ -]*")
_BASE64: Final = re.compile(r"[A-Za-z0-9+/]{11,}={0,2}")
_HASH: Final = re.compile(r"[0-9a-f]{40,128}")
_INT_FROM, _INTS = 20_000, 12_000
_MAX_RESTORED: Final = 64 * 1_048_576
"""So many characters of secret values are put back into one rendering: a chart may repeat one without end."""

Scalar = str | int | float


class SecretsRepeatedError(ValueError):
    """A chart repeats secret values so often that they would fill the memory."""


class Use(NamedTuple):
    """A secret value, where it comes from, and the first choice of a stand-in: its example, or a generated one."""

    source: str
    secret: Scalar
    first: Scalar


@dataclass(frozen=True)
class StandIns:
    """Maps each stand-in to the secret value that it replaces."""

    values: dict[Scalar, Scalar] = field(default_factory=dict)
    variants: Mapping[Use, Scalar] = field(default_factory=dict)
    """The stand-ins to take in place of first choices that could be mistaken."""
    uses: dict[Scalar, list[Use]] = field(default_factory=dict)
    """By first choice: the values that it was chosen for."""

    def __bool__(self) -> bool:
        return bool(self.values)

    def replace(self, value: Any, source: str, example: Any = None) -> Any:
        """Replace each string and number in ``value`` with a stand-in, and remember it.

        ``source`` identifies the Secret and the key. ``example`` may contain non-secret values of the same form.
        """
        if isinstance(value, Mapping):
            rows = example if isinstance(example, Mapping) else {}
            return {key: self.replace(member, f"{source}/{key}", rows.get(key)) for key, member in value.items()}
        if isinstance(value, list):
            members = [*example, *([None] * len(value))] if isinstance(example, list) else [None] * len(value)
            return [self.replace(member, f"{source}/{n}", members[n]) for n, member in enumerate(value)]
        if value is None or value == "" or isinstance(value, bool):
            return value
        first = example if type(example) is type(value) and example != "" else self.generate(value, source)
        if (use := Use(source, value, first)) not in self.uses.setdefault(first, []):
            self.uses[first].append(use)
        stand_in = self.variants.get(use, first)
        self.values[stand_in] = value
        return stand_in

    def generate(self, value: Scalar, source: str) -> Scalar:
        """A stand-in of the same type as ``value``."""
        seed = hashlib.sha256(source.encode())
        if isinstance(value, str):
            # 32 characters that are a name, a hexadecimal number and Base64, as far as charts look.
            return f"a{seed.hexdigest()[:31]}"
        number = _INT_FROM + int.from_bytes(seed.digest()[:4], "big") % _INTS
        while number in self.uses or number + 0.5 in self.uses:
            number += 1
        return number if isinstance(value, int) else number + 0.5

    @cached_property
    def pattern(self) -> re.Pattern[str]:
        """Matches the stand-ins in a text, longest first."""
        texts = sorted((s for s in self.values if isinstance(s, str) and len(s) >= SHORTEST), key=len, reverse=True)
        numbers = [str(number) for number in self.values if not isinstance(number, str)]
        parts = [*map(re.escape, texts), *(rf"(?<![0-9.]){re.escape(number)}(?![0-9])" for number in numbers)]
        return re.compile("|".join(parts) or r"(?!)")

    @cached_property
    def hashes(self) -> Mapping[str, str]:
        """Maps each hash of a stand-in that a template can compute to that of its secret value."""
        pairs = [[str(each).encode("utf-8", "surrogatepass") for each in pair] for pair in self.values.items()]
        functions = hashlib.sha1, hashlib.sha256, hashlib.sha512
        return {f(stand_in).hexdigest(): f(secret).hexdigest() for stand_in, secret in pairs for f in functions}

    def within(self, value: Any) -> bool:
        """Whether ``value`` is or contains a stand-in."""
        if isinstance(value, str):
            return value in self.values or self.pattern.search(value) is not None
        return isinstance(value, int | float) and not isinstance(value, bool) and value in self.values

    def secret(self, secret_value: str) -> Scalar:
        """The secret value for a stand-in that was found in a text."""
        return self.values[secret_value] if secret_value in self.values else self.values[json.loads(secret_value)]


NO_STAND_INS: Final = StandIns()


class FirstChoice(NamedTuple):
    """Objects as they are rendered without variants, and their stand-ins. Approvals bind to these."""

    objects: Sequence[Mapping[str, Any]]
    stand_ins: StandIns


def exposed_secrets_digest(
    objects: Sequence[Mapping[str, Any]], stand_ins: StandIns, key: bytes, first: FirstChoice | None = None
) -> str:
    """A keyed digest of the secret values used in ``objects`` outside of Secrets; empty if there are none.

    A variant only counts for a value that its ``first`` choice does not cover.
    """
    exposed = _exposed(objects, stand_ins)
    if first is not None:
        varied, exposed = exposed, _exposed(*first)
        for use, variant in stand_ins.variants.items():
            if str(variant) in varied and use.secret not in (use.first, exposed.get(str(use.first))):
                exposed[str(variant)] = use.secret
    if not exposed:
        return ""
    return "hmac-sha256:" + hmac.new(key, canonical_digest(exposed).encode(), hashlib.sha256).hexdigest()


def _exposed(objects: Sequence[Mapping[str, Any]], stand_ins: StandIns) -> dict[str, Any]:
    exposed: dict[str, Any] = {}
    for value in scalars(objects) if stand_ins else ():
        if not isinstance(value, str):
            exposed |= {str(value): stand_ins.values[value]} if value in stand_ins.values else {}
        elif value in stand_ins.values:
            exposed[value] = stand_ins.values[value]
        else:
            exposed |= {each: stand_ins.secret(each) for each in stand_ins.pattern.findall(value)}
    return exposed


def scalars(value: Any) -> Iterator[Any]:
    """Every string and number in ``value``, including keys."""
    if isinstance(value, Mapping):
        yield from value
        for member in value.values():
            yield from scalars(member)
    elif isinstance(value, list | tuple):
        for member in value:
            yield from scalars(member)
    elif value is not None and not isinstance(value, bool):
        yield value


def mask_stand_ins(text: str, stand_ins: StandIns) -> str:
    """``text`` with stand-ins replaced by ``<secret value>``, for messages."""
    return stand_ins.pattern.sub("<secret value>", text) if stand_ins else text


def restore_secrets(objects: Any, stand_ins: StandIns) -> Any:
    """Replace stand-ins with the secret values, to compare objects. Never show the result.

    Raises SecretsRepeatedError.
    """
    return _Restorer(stand_ins).restore(objects) if stand_ins else objects


class _Restorer:
    def __init__(self, stand_ins: StandIns) -> None:
        self._stand_ins = stand_ins
        self._left = _MAX_RESTORED

    def restore(self, value: Any) -> Any:
        if isinstance(value, Mapping):
            restored = {self.restore(key): self.restore(member) for key, member in value.items()}
            if value.get("kind") == "Secret" and isinstance(value.get("data"), Mapping):
                restored["data"] = {key: self._data(text) for key, text in value["data"].items()}
            if value.get("kind") == "Secret" and isinstance(value.get("stringData"), Mapping):
                restored["stringData"] = {key: self._inner(text) for key, text in restored["stringData"].items()}
            return restored
        if isinstance(value, list | tuple):
            return [self.restore(member) for member in value]
        if value is None or isinstance(value, bool):
            return value
        if value in self._stand_ins.values:
            return self._stand_ins.values[value]
        return self._stand_ins.pattern.sub(self._secret, value) if isinstance(value, str) else value

    def _secret(self, match: re.Match[str]) -> str:
        text = str(self._stand_ins.secret(match[0]))
        self._left -= len(text)
        if self._left < 0:
            raise SecretsRepeatedError
        return text

    def _data(self, text: Any) -> Any:
        """A value in the data of a Secret. The chart either encodes it, or expects a secret value in Base64."""
        if isinstance(text, str) and text.strip() in self._stand_ins.values:
            return self._stand_ins.values[text.strip()]
        return _in_base64(text, lambda decoded: self._inner(str(self.restore(decoded))))

    def _inner(self, text: Any) -> Any:
        """A text of a Secret with its hashes and its parts in Base64 restored, such as the login in a pull secret."""
        if not isinstance(text, str):
            return text
        restore = partial(self._stand_ins.pattern.sub, self._secret)
        text = _HASH.sub(lambda part: self._stand_ins.hashes.get(part[0], part[0]), text)
        return _BASE64.sub(lambda part: _in_base64(part[0], restore), text)


def _in_base64(text: Any, change: Callable[[str], str]) -> Any:
    """Change the text that ``text`` encodes, if it encodes one."""
    with suppress(UnicodeDecodeError):
        if (data := secret_bytes(str(text))) and (changed := change(data.decode()).encode()) != data:
            return base64.b64encode(changed).decode()
    return text


def find_unapproved_difference(
    planned: Sequence[Mapping[str, Any]], real: Sequence[Mapping[str, Any]], stand_ins: StandIns
) -> str | None:
    """The first field in which ``real`` objects differ from the approved ``planned`` ones, or None.

    Secret values in the place of their stand-ins, data of Secrets, and checksums may differ. The text has no secret.
    """
    if len(planned) != len(real):
        return f"it makes {len(planned)} objects of stand-ins and {len(real)} of the real values"
    for before, now in zip(planned, real, strict=True):
        path = _differs(before, now, stand_ins, "")
        if path is not None:
            meta = before.get("metadata") or {}
            return mask_stand_ins(
                f"{before.get('kind')} {meta.get('name', '?')}, field {path.strip('.') or 'kind'}", stand_ins
            )
    return None


def _differs(planned: Any, real: Any, stand_ins: StandIns, path: str) -> str | None:
    """The path of the first field that differs, or None."""
    if isinstance(planned, Mapping) and isinstance(real, Mapping):
        return _member_differs(planned, real, stand_ins, path)
    if isinstance(planned, list) and isinstance(real, list) and len(planned) == len(real):
        for index, (planned_item, real_item) in enumerate(zip(planned, real, strict=True)):
            if (item_path := _differs(planned_item, real_item, stand_ins, f"{path}[{index}]")) is not None:
                return item_path
        return None
    return None if _same(planned, real, stand_ins) else path


def _member_differs(planned: Mapping[Any, Any], real: Mapping[Any, Any], stand_ins: StandIns, path: str) -> str | None:
    """Of a Secret's data, only the keys are compared. Checksums in annotations may differ."""
    if len(planned) != len(real):
        return path
    free = ("data", "stringData") if planned.get("kind") == "Secret" and not path else ()
    for key, member in planned.items():
        name = str(restore_secrets(key, stand_ins))
        if name not in real:
            return f"{path}.{key}"
        if key in free and isinstance(member, Mapping) and isinstance(real[name], Mapping):
            member_path = f".{key}" if member.keys() != real[name].keys() else None
        elif path.endswith(".annotations") and key.startswith(CHECKSUM):
            member_path = None
        else:
            member_path = _differs(member, real[name], stand_ins, f"{path}.{key}")
        if member_path is not None:
            return member_path
    return None


def _same(planned: Any, real: Any, stand_ins: StandIns) -> bool:
    if planned is None or isinstance(planned, Mapping | list | bool):
        return type(planned) is type(real) and bool(planned == real)
    if type(planned) is type(real) and planned == real:
        return True
    if planned in stand_ins.values:
        return real in _as_yaml(stand_ins.values[planned])
    return isinstance(planned, str) and isinstance(real, str) and is_filled_in(planned, real, stand_ins)


def _as_yaml(secret: Scalar) -> list[Any]:
    """A secret value, and what YAML makes of it without quotes: the text 5432 becomes a number."""
    try:
        return [secret, str(secret), read_document(str(secret))]
    except YamlError:
        return [secret]


def is_filled_in(planned: str, real: str, stand_ins: StandIns) -> bool:
    """Whether ``real`` is ``planned`` with the secrets filled in, whether escaped for JSON, YAML, or a URL."""
    positions, end, line, searched = {0}, 0, 0, 0
    for match in stand_ins.pattern.finditer(planned):
        literal = planned[end : match.start()]
        # A line can be long and have many secrets, so it is not searched from its beginning each time.
        line, searched = max(line, planned.rfind("\n", searched, match.start()) + 1), match.start()
        indented = _INDENT.match(planned, line, match.start())
        indent = len(indented[0]) if indented is not None else 0
        ways = {match[0], *_escaped_forms(str(stand_ins.secret(match[0])), indent)}
        starts = {position + len(literal) for position in positions if real.startswith(literal, position)}
        positions = {at + len(form) for at in starts for form in ways if real.startswith(form, at)}
        end = match.end()
        if not positions:
            return False
    return any(real[at:] == planned[end:] for at in positions)


def _escaped_forms(secret: str, indent: int) -> Iterator[str]:
    """The ways in which a template may write a string into another."""
    yield secret
    yield quote(secret, safe="")
    yield quote_plus(secret)
    for text in (json.dumps(secret, ensure_ascii=False), json.dumps(secret)):
        escaped = text.replace("&", "\\u0026").replace("<", "\\u003c").replace(">", "\\u003e")
        yield from (text, text[1:-1], escaped, escaped[1:-1])
    yield "'" + secret.replace("'", "''") + "'"
    lines = secret.rstrip("\n").split("\n")
    for pad in (indent + 2, indent + 4):
        block = "".join(f"\n{' ' * pad if line else ''}{line}" for line in lines)
        yield from (f"|{block}", f"|-{block}", f"|+{block}")
