"""Variants of stand-ins that could be mistaken for something else.

People choose examples, so two values can have the same one, or it can be a plain text of the chart, or be too short to
be found in a URL. A number can also be a plain one by chance. The wrong secret value would then be put back, and the
plan would hide or invent a change. So such a stand-in is replaced with a unique variant, if the chart makes the same
objects of it. The plan's digest is still that of the first choice: it does not depend on which variants were taken.
"""

import hashlib
import json
import string
from collections.abc import Iterator, Mapping, Sequence
from typing import Final

from lockflight.api import reasons
from lockflight.api.next_steps import DELIVERY_TEAM
from lockflight.policy.plans.building import secret_used_by_gates
from lockflight.policy.plans.chance import fixed_fields
from lockflight.policy.plans.footprint import data_uses
from lockflight.policy.plans.model import Advice, PlanProblem
from lockflight.policy.plans.renderings import Objects, Renderings
from lockflight.policy.plans.values.stand_ins import (
    SHORTEST,
    Scalar,
    SecretsRepeatedError,
    StandIns,
    Use,
    find_unapproved_difference,
    restore_secrets,
)

_CLASSES: Final = (string.digits, string.ascii_lowercase, string.ascii_uppercase)
_CHANGED: Final = 4
"""So many letters and digits of an example differ in a variant."""


def variants_of(stand_ins: StandIns, objects: Objects) -> dict[Use, list[Scalar]]:
    """For each stand-in in ``objects`` that could be mistaken: the variants to try, best first."""
    shared = {each[0].first for each in _shared(stand_ins)}
    uses = (use for each in stand_ins.uses.values() for use in each)
    doubtful = [use for use in uses if use.first in shared or _may_be_mistaken(use, objects)]
    if not doubtful:
        return {}
    text, taken, found = json.dumps(objects), StandIns(uses=dict(stand_ins.uses)), dict[Use, list[Scalar]]()
    for use in doubtful:
        for variant in _variants(use, taken):
            if variant not in taken.uses and str(variant) not in text:
                taken.uses[variant] = []
                found.setdefault(use, []).append(variant)
    return found


def _may_be_mistaken(use: Use, objects: Objects) -> bool:
    if use.first != use.secret:
        return not isinstance(use.first, str) or use.first != StandIns().generate(use.secret, use.source)
    # An example that is the real value is right however a chart transforms it, unless gates mistake a name for it.
    one = StandIns({use.first: use.secret})
    return bool(secret_used_by_gates(objects, one)) or any(one.within(each.ref.name) for each in data_uses("", objects))


def _variants(use: Use, taken: StandIns) -> Iterator[Scalar]:
    """A generated stand-in in place of a short one, then the same with other characters at the end or in the middle."""
    text, seed = str(use.first), f"variant {taken.uses[use.first].index(use)} of {use.source}"
    if len(text) < SHORTEST or not isinstance(use.first, str):
        yield taken.generate(use.secret, seed)
    if isinstance(use.first, float):
        return
    changeable = [(at, kind) for at, character in enumerate(text) for kind in _CLASSES if character in kind]
    for places in (changeable[-_CHANGED:], changeable[len(changeable) // 2 :][:_CHANGED]):
        characters = list(text)
        for (at, kind), chance in zip(places, hashlib.sha256(seed.encode()).digest(), strict=False):
            # Hexadecimal numbers stay such.
            others = (kind if kind.isdigit() else kind[:6]).replace(text[at], "")
            characters[at] = others[chance % len(others)]
        yield type(use.first)("".join(characters))


def is_rendered_alike(
    first: Sequence[Renderings], varied: Sequence[Renderings], variants: Mapping[Use, Scalar]
) -> bool:
    """Whether the components only have the ``variants`` in the place of their first choices."""
    back = StandIns({variant: use.first for use, variant in variants.items()})
    pairs = ((one.of(n), other.of(n)) for one, other in zip(first, varied, strict=True) for n in (1, 2))
    try:
        return not any(
            find_unapproved_difference(fixed_fields(*other) or (), fixed_fields(*one) or (), back)
            for one, other in pairs
        )
    except SecretsRepeatedError:
        return False


def shared_example(stand_ins: StandIns, objects: Objects) -> PlanProblem | None:
    """The problem of an example in ``objects`` that still stands for different values; None if there is none."""
    for first, second, *_ in _shared(stand_ins):
        if restore_secrets(objects, StandIns({first.first: ""})) != list(objects):
            cause = (
                f"{first.source} and {second.source} have the same example, and the chart takes no variant of it, so "
                "the plan cannot tell which of them changes"
            )
            return PlanProblem.advising(
                reasons.DEPENDS_ON_SECRET, cause, Advice(DELIVERY_TEAM, "give each its own example")
            )
    return None


def _shared(stand_ins: StandIns) -> Iterator[list[Use]]:
    """For each stand-in that stands for different values: a use of each of them."""
    for each in stand_ins.uses.values():
        by_secret = {use.secret: use for use in each if use not in stand_ins.variants}
        if len(by_secret) > 1:
            yield list(by_secret.values())
