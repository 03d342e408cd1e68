"""Tells the secret values of a Helm revision from its other values, and says which ones a rollback would change.

Helm stores all values of a revision merged. So each promotion records which paths came from Secrets, as digests,
because even a key may be confidential. What a Secret holds today says nothing about what runs.
"""

import json
from collections.abc import Collection, Iterable, Mapping
from dataclasses import dataclass, field
from functools import cached_property
from typing import Any

from lockflight.api.configuration import MAX_NAMED_VALUES, MAX_POINTER
from lockflight.api.release import WITHHELD
from lockflight.api.rollbacks import PATH_DIGEST_LENGTH, RollbackWay, SecretsOutcome
from lockflight.policy.common.digests import canonical_digest
from lockflight.policy.common.pointers import to_pointer
from lockflight.policy.plans.approved_objects import Objects
from lockflight.policy.plans.hooks import is_hook, name_of, runs_in_rollback
from lockflight.policy.plans.removals import is_lasting_hook
from lockflight.policy.plans.values.generated import Keys, secrets_in, values_of
from lockflight.policy.plans.values.of_release import ValuePath, by_path, with_value

Values = Mapping[str, Any]
Leaves = Mapping[ValuePath, Any]


def path_digest(path: ValuePath) -> str:
    """The form in which a status records a path."""
    return canonical_digest(list(path)).removeprefix("sha256:")[:PATH_DIGEST_LENGTH]


def secret_paths(real: Values, masked: Values) -> tuple[str, ...]:
    """The digests of the paths that come from Secrets, given the same values with those masked."""
    public = by_path(masked)
    return tuple(sorted(path_digest(path) for path, value in by_path(real).items() if public.get(path) != value))


def nested(leaves: Leaves) -> dict[str, Any]:
    """The Helm values that have exactly these. Of two that exclude each other, the later one counts."""
    values: dict[str, Any] = {}
    for path, leaf in leaves.items():
        values = with_value(values, path, leaf)
    return values


@dataclass(frozen=True)
class DeployedValues:
    """The values of one revision."""

    values: Values = field(default_factory=dict)
    paths: Collection[str] = ()
    """The digests of the paths that came from Secrets. If no promotion recorded them, those known from elsewhere."""
    public: Values | None = None
    """Only if no promotion recorded the paths: the values known not to be secret. Any other may be secret."""

    @cached_property
    def secret(self) -> Leaves:
        """The values that came from Secrets."""
        return {path: value for path, value in by_path(self.values).items() if path_digest(path) in self.paths}

    @cached_property
    def doubtful(self) -> Leaves:
        """The other values that may have come from a Secret, and so are never shown."""
        if self.public is None:
            return {}
        known = by_path(self.public)
        others = ((path, value) for path, value in by_path(self.values).items() if path not in self.secret)
        return {path: value for path, value in others if known.get(path) != value and not isinstance(value, bool)}


def changed_secrets(earlier: DeployedValues, running: Leaves, objects: Objects, *, is_adopted: bool) -> list[str]:
    """The pointers of the ``running`` secret values that a revision with ``objects`` does not have.

    An adopted revision never got the environment's values, and has its own secrets only in its objects.
    """
    then = by_path(earlier.values)
    stored = [text for obj in objects if obj.get("kind") == "Secret" for text in values_of(obj).values()]

    def is_same(path: ValuePath, value: Any) -> bool:
        if path not in then:
            return is_adopted
        return then[path] == value or (WITHHELD in str(then[path]) and str(value) in stored)

    return sorted(to_pointer(path) for path, value in running.items() if not is_same(path, value))


def changed_generated(earlier: Objects, running: Objects, generated: Keys, target: str) -> list[str]:
    """The keys that the running chart has generated, and for which the earlier revision has another value."""
    then, now = ({n: values_of(obj) for n, obj in secrets_in(each, target).items()} for each in (earlier, running))
    return sorted(
        f"{key} in {name}"
        for name, keys in generated.items()
        for key in keys & then.get(name, {}).keys() & now.get(name, {}).keys()
        if then[name][key] != now[name][key]
    )


def outdated_hook_secrets(earlier: Objects, running: Objects, target: str) -> list[str]:
    """The hook Secrets that other objects of the earlier revision name, and that still hold its values.

    A rollback does not apply them. One that the running revision has, too, holds the values that run.
    """
    users = json.dumps([obj.get("spec") for obj in earlier if not is_hook(obj)], default=str)
    current = secrets_in(running, target)
    return sorted(
        name
        for name, obj in secrets_in(earlier, target).items()
        if is_lasting_hook(obj) and not runs_in_rollback(obj) and name not in current and f'"{name_of(obj)}"' in users
    )


def rollback_way(rendered: Iterable[str], outcome: SecretsOutcome | None, returning: Iterable[str]) -> RollbackWay:
    """The way of a rollback, within the limits of a status."""
    names = list(dict.fromkeys(returning))
    return RollbackWay(
        rendered=tuple(rendered),
        secrets=outcome,
        returning=tuple(name[:MAX_POINTER] for name in names[:MAX_NAMED_VALUES]),
        count=len(names) or None,
    )
