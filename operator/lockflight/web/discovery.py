"""Finds the operator's namespace, and the stacks of somebody who may not list anything in all namespaces."""

from collections.abc import Iterable

from lockflight.operations.common.discovery import DEFAULT_ROOT, RulesReview, root_in, stacks_in
from lockflight.ports.errors import RefusedError
from lockflight.web.person import Person, Right


async def own_stacks(person: Person, root: str) -> list[str]:
    """The stacks that name the person. This is a hint where to look, and permits nothing. Raises PortError."""
    return stacks_in(await _review(person, root))


async def root_and_own_stacks(person: Person, chosen_root: str | None) -> tuple[str, list[str]]:
    """The operator's namespace and ``own_stacks``, usually with one request. Raises PortError."""
    if chosen_root:
        return chosen_root, await own_stacks(person, chosen_root)
    review = await _review(person, DEFAULT_ROOT)
    root = root_in(review)
    return root, stacks_in(review) if root == DEFAULT_ROOT else await own_stacks(person, root)


async def _review(person: Person, namespace: str) -> RulesReview:
    try:
        return await person.own_rules(namespace)
    except RefusedError:
        return {}


async def sees_any_stack(person: Person, namespaces: Iterable[str]) -> bool:
    """Whether the person may read more than the rules for all stacks. Raises PortError."""
    return bool(await person.may_each(Right("list", "promotions", name) for name in namespaces))
