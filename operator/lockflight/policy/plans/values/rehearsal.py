"""Finds out whether a deployment keeps or replaces the values that a chart has generated, such as a password.

Charts keep such a value by reading the live Secret with Helm's ``lookup``. So the chart is rendered twice with
"stand-ins", made-up Secrets with the same keys. They have none of the real values: nobody has approved the chart yet,
and it could leak one. The result for each value is its "outcome".
"""

import hashlib
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from functools import cached_property
from typing import Final

from lockflight.api.common import Manifest
from lockflight.api.schema import at
from lockflight.policy.common.pointers import child_path
from lockflight.policy.plans.approved_objects import Objects
from lockflight.policy.plans.values.generated import (
    Keys,
    by_secret,
    encoded,
    keys_left_behind,
    lasting_values,
    secrets_in,
    values_of,
)
from lockflight.policy.plans.values.secrecy import MASKED
from lockflight.policy.plans.whole_difference import WholeChange

_KEPT: Final = "(kept)"

Place = tuple[str, str]
"""A Secret and one of its keys."""


@dataclass(frozen=True, slots=True, kw_only=True)
class GeneratedOutcomes:
    """What a deployment does with the generated values in the live Secrets."""

    lost: Keys = field(default_factory=dict)
    """The keys to which the deployment gives another value, or for which it has no place."""
    renewed: frozenset[Place] = frozenset()
    """The keys that are generated anew. Unlike ``lost``, this includes keys that only contain a generated value."""
    kept: frozenset[Place] = frozenset()
    """The keys that are random in the plan, but stay as they are."""

    def shown_in(self, changes: Iterable[WholeChange]) -> Iterator[WholeChange]:
        """The changed fields of the plan, in which a value that stays does not look like one that is replaced."""
        kept = {
            (name.replace("/", " ", 1), child_path(data, key))
            for name, key in self.kept
            for data in ("data", "stringData")
        }
        for change in changes:
            is_kept = change.random and (change.object, change.field) in kept
            yield replace(change, old=change.old and MASKED, new=_KEPT, random=False) if is_kept else change


@dataclass(frozen=True, kw_only=True)
class Rehearsal:
    """The input of a rehearsal, which renders the chart with stand-ins. Its mappings have Secrets by name."""

    target: str
    planned: Mapping[str, Manifest]
    planned_again: Mapping[str, Manifest]
    running: Mapping[str, Manifest]
    live: Mapping[str, Manifest]
    generated: Keys
    """The keys that the running revisions, or the plan, generate."""

    @cached_property
    def random(self) -> frozenset[Place]:
        """The live keys whose planned values differ each time, with certificates."""
        planned = {name: obj for name, obj in self.planned.items() if name in self.live}
        differing = _differing(planned, self.planned_again)
        return frozenset((name, key) for name, key in differing if key in values_of(self.live[name]))

    @cached_property
    def guarded(self) -> frozenset[Place]:
        """The keys of live Secrets whose generated values must not be lost."""
        found = set[Place]()
        for name, live in self.live.items():
            # Once a revision has such a key again, its promotion says whether it is still generated.
            left = keys_left_behind(live).difference(values_of(self.running.get(name, {})))
            has_again = left.intersection(values_of(self.planned.get(name, {})))
            keys = has_again.union(self.generated.get(name, ())).intersection(values_of(live))
            found.update((name, key) for key in keys)
        return frozenset(found)

    def stand_ins(self) -> list[Manifest]:
        """What ``lookup`` is to find. Planned values are used where possible, because a chart may parse them."""
        return [self._stand_in(name, live) for name, live in sorted(self.live.items())]

    def outcomes(self, renderings: tuple[Objects, Objects] | None, real: Iterable[Manifest]) -> GeneratedOutcomes:
        """Return which generated values the deployment loses, renews, and keeps.

        ``renderings`` are what it applies if ``lookup`` finds the ``stand_ins``. If they are None, each key that the
        plan has is assumed to stay. ``real`` are the planned Secrets with their real values: a release that sets a
        value to what it already is loses nothing.
        """
        if renderings is None:
            gone = ((name, key) for name, key in self.guarded if key not in values_of(self.planned.get(name, {})))
            return GeneratedOutcomes(lost=by_secret(gone))
        first, second = (secrets_in(each, self.target) for each in renderings)
        applied = [value for obj in first.values() for value in values_of(obj).values()]
        given = [value for obj in real for value in values_of(obj).values()]
        differing = _differing(first, second)
        renewed = frozenset(
            (name, key)
            for name, key in differing & self.random
            if lasting_values(first[name]).get(key) != lasting_values(second[name]).get(key)
        )

        def is_lost(name: str, key: str) -> bool:
            if name in self.planned and name not in first:
                # A hook that does not run now, or a Secret that the chart only renders if it is missing.
                return False
            if (name, key) in self.random and key in values_of(first[name]):
                return (name, key) in renewed
            stand_in = values_of(self._stand_in(name, self.live[name]))[key]
            return not _is_in(stand_in, applied) and not _is_in(values_of(self.live[name])[key], given)

        lost = {place for place in self.guarded if is_lost(*place)}
        return GeneratedOutcomes(lost=by_secret(lost), renewed=renewed, kept=self.random - differing - lost)

    def _stand_in(self, name: str, live: Manifest) -> Manifest:
        planned = self.planned.get(name, {})
        # A protected key that the plan sets gets a made-up value, to tell a looked-up value from the planned one.
        usable = {
            key: value
            for key, value in values_of(planned).items()
            if (name, key) in self.random or (name, key) not in self.guarded
        }
        data = {key: usable.get(key) or hashlib.sha256(f"{name}/{key}".encode()).hexdigest() for key in values_of(live)}
        identity = {key: value for key in ("name", "namespace") if (value := at(live, "metadata", key))}
        return {
            "apiVersion": "v1",
            "kind": "Secret",
            "metadata": {**(planned.get("metadata") or {}), **identity},
            "type": live.get("type") or "Opaque",
            "data": {**dict.fromkeys(live.get("data") or (), ""), **{k: encoded(v) for k, v in data.items()}},
        }


def _differing(first: Mapping[str, Manifest], second: Mapping[str, Manifest]) -> frozenset[Place]:
    again = {name: values_of(obj) for name, obj in second.items() if name in first}
    return frozenset(
        (name, key)
        for name, values in again.items()
        for key, value in values_of(first[name]).items()
        if values.get(key) != value
    )


def _is_in(value: str, texts: Sequence[str]) -> bool:
    return any(value in text for text in texts)
