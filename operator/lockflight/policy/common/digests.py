"""Computes the digests of releases, changes, and other content: SHA-256 over canonical JSON (RFC 8785)."""

import hashlib
import json
from collections.abc import Iterable, Mapping, Sequence
from typing import Any, Final

import rfc8785

from lockflight.api.changerequest import ChangePlan
from lockflight.api.release import Release
from lockflight.formats.spellings import former_release
from lockflight.policy.common.pointers import shorten_path

_MAX_SAFE_INTEGER: Final = 2**53 - 1
_PLAIN_JSON: Final = json.JSONEncoder(ensure_ascii=False, check_circular=False, sort_keys=True, separators=(",", ":"))


def canonical_digest(value: Any, *, strict: bool = False) -> str:
    """Return ``sha256:…`` over the canonical JSON of ``value``. Raises ValueError naming the invalid field.

    ``strict``: large integers are invalid, too, so that any implementation of RFC 8785 can check the digest.
    """
    try:
        return content_digest(canonical_json(value))
    except ValueError as error:
        if isinstance(error, rfc8785.IntegerDomainError) and not strict:
            # RFC 8785 has no integers beyond 2^53, but CRDs do: maximum: 9223372036854775807. No JSON begins like this.
            exact = json.dumps(value, sort_keys=True, separators=(",", ":"), allow_nan=False)
            return content_digest(f"exact:{exact}".encode())
        location, cause = _invalid_field(value) or ("", error)
        msg = f"{location or 'the value'} cannot be written as canonical JSON: {cause}"
        raise ValueError(msg) from error


def content_digest(content: bytes) -> str:
    """``sha256:`` and the hexadecimal digest, as registries and signatures name content."""
    return f"sha256:{hashlib.sha256(content).hexdigest()}"


def canonical_json(value: Any) -> bytes:
    """The value as RFC 8785 writes it. Raises ValueError."""
    return _PLAIN_JSON.encode(value).encode() if _is_plain(value) else rfc8785.dumps(value)


def _is_plain(value: Any) -> bool:
    """Whether the module json, which is much faster, writes the value as RFC 8785 does.

    They differ in fractions, in large integers, and in the order of keys beyond ASCII.
    """
    kind = type(value)
    if kind is dict:
        for key, item in value.items():
            if type(key) is not str or not key.isascii() or not (type(item) is str or _is_plain(item)):
                return False
        return True
    if kind is list or kind is tuple:
        return all(map(_is_plain, value))
    return isinstance(value, str) or value is None or kind is bool or (kind is int and abs(value) <= _MAX_SAFE_INTEGER)


def _invalid_field(value: Any, path: str = "") -> tuple[str, ValueError] | None:
    """The innermost field that cannot be written as canonical JSON, and the error."""
    members: Iterable[tuple[str, Any]] = ()
    if isinstance(value, Mapping):
        members = ((f"{path}.{key}" if path else str(key), item) for key, item in value.items())
    elif isinstance(value, list | tuple):
        members = ((f"{path}[{index}]", item) for index, item in enumerate(value))
    found = (_invalid_field(item, shorten_path(member_path)) for member_path, item in members)
    inner = next((culprit for culprit in found if culprit is not None), None)
    if inner is not None:
        return inner
    try:
        rfc8785.dumps(value)
    except ValueError as error:
        return path, error
    return None


def release_digest(release: Release, chart_digests: Mapping[str, str]) -> str:
    """The release's identity: components (name, chart digest, values) and the configuration for each environment.

    Raises ValueError where values cannot be written as canonical JSON, KeyError where a chart is not resolved.
    """
    return canonical_digest(release_content(release, chart_digests))


def has_its_digest(release: Release, chart_digests: Mapping[str, str]) -> bool:
    """Whether ``status.digest`` is that of the release's content, in any spelling. Raises like ``release_digest``."""
    content = release_content(release, chart_digests)
    return any(canonical_digest(each) == release.status.digest for each in (content, former_release(content)))


def release_content(release: Release, chart_digests: Mapping[str, str]) -> dict[str, Any]:
    """What the digest of a release covers."""
    return {
        "components": [
            {"name": part.name, "chart": chart_digests[part.name], "values": part.values or {}}
            for part in release.spec.parts()
        ],
        "environments": {name: values.dump() for name, values in sorted((release.spec.environments or {}).items())},
        # Absent where there are none, so that such a release has the digest that it always had.
        **({"steps": steps} if (steps := _steps(release)) else {}),
        **({"data": data} if (data := _data(release)) else {}),
        **({"replace": sorted(release.spec.replace)} if release.spec.replace else {}),
        **({"deleteData": sorted(release.spec.delete_data)} if release.spec.delete_data else {}),
        **({"takeOver": True} if release.spec.take_over else {}),
        **({"adopts": release.spec.adopts} if release.spec.adopts else {}),
        **({"manifests": manifests} if (manifests := _manifests(release)) else {}),
    }


def _manifests(release: Release) -> dict[str, list[str]]:
    """The components with generated charts, and the environments for which they have overlays."""
    return {part.name: sorted(part.manifests.environments or ()) for part in release.spec.parts() if part.manifests}


def _steps(release: Release) -> list[Any]:
    return [[after, step.name, step.external.dump()] for after, step in release.spec.steps() if step.external]


def _data(release: Release) -> list[Any]:
    """The data that the release contains, by component."""
    return sorted([component, each.name, each.class_.value] for component, each in release.spec.data())


def change_base(plans: Iterable[ChangePlan], now: Mapping[str, str]) -> str:
    """Return one digest of everything that runs in all targets; ``now`` replaces the digests in the status."""
    return canonical_digest({plan.environment: now.get(plan.environment, plan.base or "") for plan in plans})


def change_digest(plans: Sequence[ChangePlan]) -> str:
    """The digest of all plans of a change, with their contexts. Approvals are bound to it."""
    return canonical_digest(
        {
            # Earlier versions had no context. Their digest stays for as long as it is the one of their approvals.
            plan.environment: plan.digest if plan.context == plan.former_context else [plan.digest, plan.context]
            for plan in plans
        }
    )
