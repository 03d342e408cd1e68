"""Keeps secrets out of the OCI artifact that Argo CD or Flux deploys, since everybody who can pull it can read it.

Secrets themselves are never in it, but a chart may copy a password into a ConfigMap, or put its checksum into an
annotation. To find copies, the chart is rendered twice with "stand-ins", made-up values in place of the secret ones,
and once with other values. What differs between the first two is random; what differs only in the third depends on a
secret. Checksums are replaced with keyed digests, so that nobody can test guesses against them.
"""

import base64
import hashlib
import hmac
import json
import re
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from typing import Any, Final

from lockflight.api.common import Manifest
from lockflight.api.deployer import DeployerType
from lockflight.policy.plans.hooks import name_of
from lockflight.policy.plans.same_text import is_same_text, without_times
from lockflight.policy.plans.values.stand_ins import StandIns, mask_stand_ins, scalars
from lockflight.policy.targets.deployers.objects import Site
from lockflight.policy.targets.deployers.outside import (
    any_secret_data,
    applied_by_tool,
    has_secret_data,
    is_checksum,
    texts_in,
)

Objects = Sequence[Manifest]

_METADATA: Final = ("annotations", "labels")
_MIN_SECRET_LENGTH: Final = 6
"""Shorter texts could occur in a random one by chance."""
_HASH: Final = re.compile("[0-9a-fA-F]{16,}")
_WORD: Final = re.compile("[A-Za-z0-9+/]{8,}={0,2}")
_PUBLIC: Final = re.compile("-----BEGIN (CERTIFICATE|PUBLIC KEY)-----[^-]*-----END \\1-----")
_BCRYPT: Final = re.compile(r"\$2[aby]\$\d\d\$")
_FROM_VALUES: Final = "it depends on a value from a Secret"
_GENERATED: Final = "it has what the chart generates for a Secret"
_ADVICE: Final = (
    "and everybody who can pull the artifact could read it, so let the chart refer to the Secret there, move the value "
    "to a ConfigMap if it is not secret, or use the deployer Helm"
)


def with_keyed_checksums(site: Site, objects: Objects, planned: tuple[Objects, Objects], key: bytes) -> list[Manifest]:
    """The objects with keyed digests in place of the artifact's checksums, with which guesses could be tested.

    These change when the checksums do. Without Secrets, only what differs from the two ``planned`` renderings can be
    about one. An approval allows that in labels and annotations.
    """
    has_secrets = any_secret_data(objects)
    known, again = (set(texts_in(list(each), *_METADATA)) for each in planned)
    random_names = {name for name, _ in known ^ again}
    known_hashes = {found for _, value in known for found in _HASH.findall(value)}

    def digest(text: str) -> str:
        # With the target, so that a release in another one cannot compute it.
        message = json.dumps(["checksum", site.namespace, site.helm_release, text]).encode()
        return hmac.new(key, message, hashlib.sha256).hexdigest()

    def keyed_hash(found: re.Match[str]) -> str:
        text = found[0]
        return text if text in known_hashes or text.isdigit() else digest(text)[: len(text)]

    def keyed(field: str, name: str, value: str) -> str:
        is_annotation = field == "annotations"
        if is_annotation and is_checksum(name, value):
            return digest(value) if has_secrets or (name, value) not in known else value
        # Other fields, such as a selector, may repeat a random value.
        may_be_repeated = name in random_names and not (is_annotation and _HASH.fullmatch(value))
        return value if may_be_repeated else _HASH.sub(keyed_hash, value)

    def replaced(value: Any, field: str = "", name: str = "") -> Any:
        if isinstance(value, Mapping):
            return {each: replaced(member, name, each) for each, member in value.items()}
        if isinstance(value, list):
            return [replaced(member) for member in value]
        return keyed(field, name, value) if field in _METADATA and isinstance(value, str) else value

    in_artifact = set(map(id, applied_by_tool(objects, site.tool.type)))
    return [replaced(obj) if id(obj) in in_artifact else obj for obj in objects]


def find_copied_secret(artifact: Objects, planned: Objects, looked_up: Collection[str]) -> str:
    """The first object with one of the values that ``lookup`` found in Secrets, and what to do; empty if there is none.

    They are in Base64. ``planned`` is the artifact without the cluster: where it has a random text, an approval allows
    any.
    """
    words = _words(map(_decoded, looked_up))
    if not words:
        return ""
    planned_texts = {text for text in scalars(planned) if isinstance(text, str)}
    public = "\n".join(reading for text in planned_texts for reading in _readings(text))
    for obj in artifact:
        new_texts = (text for text in scalars(obj) if isinstance(text, str) and text not in planned_texts)
        new = "\n".join(reading for text in new_texts for reading in _readings(text))
        if any(word in new and word not in public for word in words):
            name = name_of(obj) if name_of(obj) in planned_texts else "with a random name"
            return f"{obj.get('kind')} {name}: it has what lookup found in a Secret, {_ADVICE}"
    return ""


def other_examples(value: Any) -> Any:
    """Example values that all differ from these, and probably have the same format."""
    if isinstance(value, Mapping):
        return {key: other_examples(member) for key, member in value.items()}
    if isinstance(value, list):
        return [other_examples(member) for member in value]
    if isinstance(value, str):
        return re.sub(r"[A-Za-z0-9](?=[^A-Za-z0-9]*$)", lambda last: _neighbor(last[0]), value)
    return value if value is None or isinstance(value, bool) else value + 1


def _neighbor(character: str) -> str:
    first, second = "01" if character.isdigit() else "AB" if character.isupper() else "ab"
    return second if character == first else first


def find_leak(planned: tuple[Objects, Objects], other: Objects | None, stand_ins: StandIns, tool: DeployerType) -> str:
    """The first field of the artifact that would reveal a secret, and what to do; empty if there is none.

    ``planned`` has two renderings with ``stand_ins``, and ``other`` one with other secret values: whatever a chart does
    with a value, the result differs. Without ``other``, only the stand-ins themselves are found.

    The text has nothing of ``other``, which may have the real values.
    """
    renderings = (*planned, planned[0] if other is None else other)
    search = _Search(stand_ins, _generated_words(*planned), all(map(any_secret_data, renderings)), other is not None)
    first, again, others = (applied_by_tool(each, tool) for each in renderings)
    if len(first) != len(again):
        # The number of objects is random.
        again = first
    elif len(first) != len(others):
        return f"these objects: their number depends on a value from a Secret, {_ADVICE}"
    for obj, *same in zip(first, again, others if len(others) == len(first) else first, strict=True):
        for path, cause in search.leaks(obj, same[0], same[1], ""):
            place = f"{obj.get('kind')} {name_of(obj)}, field {path.strip('.') or 'kind'}"
            return f"{mask_stand_ins(place, stand_ins)}: {cause}, {_ADVICE}"
    return ""


@dataclass(frozen=True, slots=True)
class _Search:
    stand_ins: StandIns
    generated: frozenset[str]
    checksums_are_keyed: bool
    has_other: bool

    def leaks(self, first: Any, again: Any, other: Any, path: str) -> Iterator[tuple[str, str]]:
        """Yield the path and the cause of each leak, given the same field from the three renderings."""
        if self.has_other and first == other:
            return
        versions = first, again, other
        if all(isinstance(each, Mapping) for each in versions) and first.keys() == again.keys() == other.keys():
            is_keyed = self.checksums_are_keyed and path.endswith(".annotations")
            for key in first:
                if not (is_keyed and is_checksum(key, other[key])):
                    yield from self.leaks(first[key], again[key], other[key], f"{path}.{key}")
        elif all(isinstance(each, list) for each in versions) and len(first) == len(again) == len(other):
            for index, members in enumerate(zip(*versions, strict=True)):
                yield from self.leaks(members[0], members[1], members[2], f"{path}[{index}]")
        elif cause := self._cause(first, again, other):
            yield path, cause

    def _cause(self, first: Any, again: Any, other: Any) -> str:
        is_random = first != again
        if self.has_other and not _is_same_apart_from_chance(first, again, other):
            return _FROM_VALUES
        if self.has_other and not is_random:
            return ""
        texts = [text for value in scalars(first) for text in _readings(str(value))]
        # The hash of a password is salted, so it is random, too.
        is_hashed = is_random and any(map(_BCRYPT.search, texts))
        if self.stand_ins and (is_hashed or any(map(self.stand_ins.within, (first, *texts)))):
            return _FROM_VALUES
        return _GENERATED if is_random and any(word in text for text in texts for word in self.generated) else ""


def _is_same_apart_from_chance(first: Any, again: Any, other: Any) -> bool:
    """Whether ``other`` differs from two renderings only in times, and where they differ from each other."""
    if first == again:
        return bool(without_times(first) == without_times(other))
    if all(isinstance(each, str) for each in (first, again, other)):
        return is_same_text(first, again, other, 1)
    return _shape(first) != _shape(again) or _shape(first) == _shape(other)


def _shape(value: Any) -> object:
    if isinstance(value, Mapping):
        return set(value)
    return len(value) if isinstance(value, list) else type(value)


def _generated_words(first: Objects, again: Objects) -> frozenset[str]:
    """The random parts of Secrets, apart from times and certificates."""
    others = set(map(without_times, _secret_words(again)))
    return frozenset(word for word in _secret_words(first) if without_times(word) not in others)


def _secret_words(objects: Objects) -> set[str]:
    return _words(
        _decoded(str(value)) if field == "data" else str(value)
        for obj in filter(has_secret_data, objects)
        for field in ("data", "stringData")
        for value in (obj.get(field) or {}).values()
    )


def _words(values: Iterable[str]) -> set[str]:
    """What to search for: each value of a Secret and its longer parts, apart from times and certificates."""
    words = (word for value in values for word in _parts(_PUBLIC.sub("", value).strip()))
    return {word for word in words if len(word) >= _MIN_SECRET_LENGTH and not _PUBLIC.match(_decoded(word))}


def _parts(text: str) -> Iterator[str]:
    timeless = without_times(text)
    yield from (timeless, *_WORD.findall(timeless))
    if timeless == text:
        return
    # Digits in a password can look like a time, so it is searched for as it is written, too.
    for part in (text, *_WORD.findall(text)):
        rest = without_times(part)
        is_only_time = not rest.strip("0")
        if not is_only_time and rest in timeless:
            yield part


def _readings(text: str) -> Iterator[str]:
    """The text, and what its parts in Base64 say. Without certificates, which have a part of their private key."""
    for reading in (text, *map(_decoded, _WORD.findall(text))):
        yield _PUBLIC.sub("", reading)


def _decoded(text: str) -> str:
    with suppress(ValueError):
        return base64.b64decode(text).decode(errors="replace")
    return ""
