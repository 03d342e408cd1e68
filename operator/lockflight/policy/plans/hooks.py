"""Recognizes a hook of a chart although it has a new name each time: random, or with a time or a revision in it."""

import re
from collections.abc import Callable, Iterator, Mapping, Sequence
from typing import Any, Final

from lockflight.api.common import Manifest
from lockflight.policy.live.facts import is_test_hook
from lockflight.policy.plans.same_text import is_same_text
from lockflight.policy.terms.plan import Hook

Objects = Sequence[Manifest]

_OWN_NAME: Final = "\0"
_NUMBER: Final = re.compile(r"\d+")
_MAX_RENAMED: Final = 200
"""How many hooks may be recognized under a new name, because each is compared with all that are gone."""


def is_hook(obj: Manifest) -> bool:
    """Whether Helm runs the object as a hook or a test."""
    return "helm.sh/hook" in ((obj.get("metadata") or {}).get("annotations") or {})


def hook_events(obj: Manifest) -> tuple[str, ...]:
    """When Helm runs the object, such as pre-upgrade or test; empty if it is no hook."""
    events = ((obj.get("metadata") or {}).get("annotations") or {}).get("helm.sh/hook") or ""
    return tuple(filter(None, (event.strip().lower() for event in str(events).split(","))))


def runs_a_test(obj: Manifest) -> bool:
    """Whether ``helm test`` runs the object and awaits its result. Other kinds of objects it only creates."""
    return obj.get("kind") in ("Pod", "Job") and not {"test", "test-success"}.isdisjoint(hook_events(obj))


def name_of(obj: Manifest) -> str:
    """The name of an object, or the prefix from which the API server generates it."""
    meta = obj.get("metadata") or {}
    return str(meta.get("name") or meta.get("generateName") or "?")


def with_name(obj: Manifest, name: str) -> Manifest:
    """The object with ``name`` wherever it has its own, such as in a label or as the name of a container."""
    own_name = name_of(obj)

    def replaced(value: Any) -> Any:
        if isinstance(value, Mapping):
            return {key: replaced(member) for key, member in value.items()}
        if isinstance(value, list):
            return [replaced(member) for member in value]
        return name if value == own_name else value

    return obj if name == own_name else dict(replaced(obj))


def without_name(obj: Manifest) -> Manifest:
    """A hook in a form that does not depend on its name; any other object unchanged."""
    return with_name(obj, _OWN_NAME) if is_hook(obj) else obj


def names_when_rendered_again(objects: Objects, again: Objects) -> dict[tuple[str, str], str]:
    """By kind and name: the name that a hook has in a second rendering. Helm keeps hooks in the order of the files."""
    hooks, hooks_again = ([obj for obj in rendering if is_hook(obj)] for rendering in (objects, again))
    if [obj.get("kind") for obj in hooks] != [obj.get("kind") for obj in hooks_again]:
        return {}
    return {(str(obj.get("kind")), name_of(obj)): name_of(same) for obj, same in zip(hooks, hooks_again, strict=True)}


def only_hooks_are_random(objects: Objects, again: Objects) -> bool:
    """Whether two renderings differ in nothing but their tests and the names of their hooks."""
    first, second = ([without_name(obj) for obj in each if not is_test_hook(obj)] for each in (objects, again))
    return first == second


def renamed_hooks(running: Sequence[Hook], planned: Sequence[Hook]) -> Iterator[tuple[Hook, Hook]]:
    """Each running hook that the plan has under another name, with that one."""
    running_names, planned_names = ({(hook.kind, hook.name) for hook in hooks} for hooks in (running, planned))
    gone = [hook for hook in running if (hook.kind, hook.name) not in planned_names][:_MAX_RENAMED]
    new = [hook for hook in planned if (hook.kind, hook.name) not in running_names][:_MAX_RENAMED]
    rules: tuple[Callable[[Hook, Hook], bool], ...] = (
        lambda old, hook: old.content == hook.content and _fits_name(old, hook),
        _fits_name,
    )
    for is_same in rules:
        for hook in tuple(new):
            old = next((old for old in gone if old.kind == hook.kind and is_same(old, hook)), None)
            if old is not None:
                gone.remove(old)
                new.remove(hook)
                yield old, hook


def _fits_name(running: Hook, planned: Hook) -> bool:
    """Whether the names differ only in numbers, or where the planned one is random."""
    if _NUMBER.sub("0", running.name) == _NUMBER.sub("0", planned.name):
        return True
    names = (planned.name, planned.name_again or planned.name, running.name)
    first, second, old = map(_without_counters, names)
    return is_same_text(*names, 1, hashes=True) or is_same_text(first, second, old, 1)


def _without_counters(name: str) -> str:
    """The name with 0 for each part that is a number, such as a revision or a part of a version."""
    return re.sub(r"\bv?\d+\b", "0", name)
