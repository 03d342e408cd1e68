"""Finds the values in Secrets that a chart generates at random, such as a database password.

They count as data, because no rendering brings them back. They are recognized by differing between two renderings. Only
their keys are stored, in the plan and in its promotion; the values are only compared.
"""

import base64
import re
from collections import defaultdict
from collections.abc import Collection, Iterable, Mapping
from dataclasses import dataclass, field
from typing import Any, Final

from lockflight.api.common import GROUP, Manifest
from lockflight.api.promotion import Promotion
from lockflight.api.removals import MAX_GENERATED, MAX_NAME, GeneratedKeys
from lockflight.api.schema import at
from lockflight.policy.plans.approved_objects import Objects
from lockflight.policy.plans.data_objects import has_keys, object_name
from lockflight.policy.plans.manifests import secret_bytes
from lockflight.policy.plans.model import PlannedComponent
from lockflight.policy.plans.same_text import without_times
from lockflight.policy.targets.drift.facts import is_test_hook
from lockflight.policy.targets.drift.field_managers import FIELD_MANAGERS

Keys = Mapping[str, frozenset[str]]
"""Keys by Secret, which is named as in ``spec.deleteData``."""

_LEFT_BEHIND: Final = f"{GROUP}/generated"
"""On a live Secret: the generated keys that outlast the revision that had them."""
_CERTIFICATE: Final = re.compile(r"-----BEGIN CERTIFICATE-----[^-]*-----END CERTIFICATE-----")
_PRIVATE_KEY: Final = re.compile(r"-----BEGIN [A-Z ]*PRIVATE KEY-----[^-]*-----END [A-Z ]*PRIVATE KEY-----")
_SALTED_HASH: Final = re.compile(r"\$2[aby]\$\d\d\$[./A-Za-z0-9]{53}")
_MAX_PARTS: Final = 256
"""How many generated values are looked for in others, because each is compared with all."""


def secrets_in(objects: Iterable[Manifest], target: str) -> dict[str, Manifest]:
    """The Secrets by name, without those of tests."""
    secrets = (obj for obj in objects if obj.get("kind") == "Secret" and has_keys(obj) and not is_test_hook(obj))
    return {object_name(obj, target): obj for obj in secrets if at(obj, "metadata", "name")}


def values_of(secret: Manifest) -> dict[str, str]:
    """The values that are not empty, with one character for each byte."""
    data, plain = (each if isinstance(each := secret.get(name), Mapping) else {} for name in ("data", "stringData"))
    values = {key: _decoded(str(value)) for key, value in data.items() if value}
    return values | {key: _as_bytes(str(value)) for key, value in plain.items() if value}


def encoded(value: str) -> str:
    """One of ``values_of``, as the field data has it."""
    return base64.b64encode(value.encode("latin-1")).decode()


def lasting_values(secret: Manifest) -> dict[str, str]:
    """The values without what can be made anew at no loss: times, salted hashes, and certificates with their keys."""
    values = values_of(secret)
    has_certificate = any(map(_CERTIFICATE.search, values.values()))
    for pattern in (_CERTIFICATE, _SALTED_HASH, *((_PRIVATE_KEY,) if has_certificate else ())):
        values = {key: pattern.sub("", value) for key, value in values.items()}
    return dict(without_times(values))


def generated_keys(objects: Objects, again: Objects, target: str) -> Keys:
    """The keys that differ between two renderings. Not those that only contain others, as a URL does a password."""
    first, second = ({n: lasting_values(s) for n, s in secrets_in(each, target).items()} for each in (objects, again))
    random = {
        (name, key): (value, second[name][key])
        for name, values in first.items()
        for key, value in values.items()
        if second.get(name, {}).get(key, value) != value
    }
    parts = sorted(random.values(), key=lambda pair: len(pair[0]))[:_MAX_PARTS]
    return by_secret(place for place, pair in random.items() if not _is_made_of(pair, parts))


def by_secret(places: Iterable[tuple[str, str]]) -> Keys:
    """Pairs of a Secret and a key, grouped."""
    keys = defaultdict[str, set[str]](set)
    for name, key in places:
        keys[name].add(key)
    return {name: frozenset(each) for name, each in keys.items()}


def merged(*all_keys: Keys) -> Keys:
    """The keys that any of them has."""
    return by_secret((name, key) for keys in all_keys for name, each in keys.items() for key in each)


def generated_status(component: PlannedComponent) -> tuple[GeneratedKeys, ...] | None:
    """What the plan in a promotion's status says; None if the chart has no random parts, or too many for a status."""
    sizes = (len(component.generated), *(len(keys) for _, keys in component.generated))
    names = (each for name, keys in component.generated for each in (name, *keys))
    if not component.unstable or max(sizes) > MAX_GENERATED or any(len(name) > MAX_NAME for name in names):
        return None
    return tuple(GeneratedKeys(object=name, keys=tuple(sorted(keys))) for name, keys in component.generated)


def generated_by(promotion: Promotion | None, target: str, helm_release: str) -> Keys | None:
    """What the chart that a promotion deployed to ``target`` generates; None if that is not known."""
    planned = promotion.status.planned_component(target, helm_release) if promotion is not None else None
    if planned is None or (planned.unstable and planned.generated is None):
        return None
    return {each.object: frozenset(each.keys) for each in planned.generated or ()}


@dataclass(frozen=True, slots=True, kw_only=True)
class Generated:
    """What some revisions have generated."""

    known: Keys = field(default_factory=dict)
    possible: Keys = field(default_factory=dict)
    """All keys of the Secrets whose revisions do not say what was generated. They are kept, but close no gate."""

    @classmethod
    def of(cls, records: Iterable[tuple[Iterable[Manifest], Keys | None]], target: str) -> Generated:
        """Collect the keys from ``records``: the objects of each revision, with the result of ``generated_by``."""
        known, possible, judged = list[Keys](), list[Keys](), set[str]()
        for objects, keys in records:
            secrets = secrets_in(objects, target)
            if keys is None:
                possible.append({name: frozenset(values_of(obj)) for name, obj in secrets.items()})
            else:
                known.append({name: keys[name] for name in secrets.keys() & keys.keys()})
                judged.update(secrets)
        unjudged = {name: keys for name, keys in merged(*possible).items() if name not in judged}
        return cls(known=merged(*known), possible=unjudged)

    def keys(self, name: str) -> frozenset[str]:
        """Return the keys of this Secret that have to be kept."""
        return self.known.get(name) or self.possible.get(name) or frozenset()


def keys_left_behind(live: Manifest) -> frozenset[str]:
    """The generated keys of a live Secret that were kept when a revision ended."""
    named = str(at(live, "metadata", "annotations", _LEFT_BEHIND) or "").split(",")
    return frozenset(filter(None, named))


def patch_to_list_keys(live: Manifest, keys: Collection[str]) -> Manifest:
    """Return the patch that adds to ``keys_left_behind``. If a deployer sent it, its next apply could undo it."""
    return {"metadata": {"annotations": {_LEFT_BEHIND: ",".join(sorted(keys_left_behind(live).union(keys)))}}}


def metadata_to_leave_keys(live: Manifest, keys: Collection[str]) -> Manifest | None:
    """What to merge into the metadata of a Secret, so that a manifest without these keys does not remove them.

    Server-side apply only removes what its manager owns. A later manifest with the key takes it again.
    """
    given_up = {".", *(f"f:{key}" for key in keys)}

    def without_keys(entry: Manifest) -> Manifest:
        fields: dict[str, Any] = dict(entry.get("fieldsV1") or {})
        if entry.get("manager") not in FIELD_MANAGERS.values() or "f:data" not in fields:
            return entry
        owned = {key: value for key, value in fields.pop("f:data").items() if key not in given_up}
        return {**entry, "fieldsV1": {**fields, "f:data": owned} if owned else fields}

    before = list(at(live, "metadata", "managedFields") or ())
    entries = [without_keys(entry) for entry in before]
    return {"managedFields": entries} if entries != before else None


def _is_made_of(pair: tuple[str, str], parts: Iterable[tuple[str, str]]) -> bool:
    """Whether two renderings of a value differ only in shorter generated values."""
    first, second = pair
    for part, part_again in reversed([each for each in parts if len(each[0]) < len(pair[0]) and all(each)]):
        for form, form_again in ((part, part_again), (encoded(part), encoded(part_again))):
            if form in first and form_again in second:
                first, second = first.replace(form, "\0"), second.replace(form_again, "\0")
    return first == second


def _decoded(text: str) -> str:
    return _as_bytes(text) if (data := secret_bytes(text)) is None else data.decode("latin-1")


def _as_bytes(text: str) -> str:
    return text.encode(errors="replace").decode("latin-1")
