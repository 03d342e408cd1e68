"""Stories under settings that were not chosen for them, with actions at places where no story has them."""

import random
from dataclasses import replace
from typing import Any

from tests.simulation.history import History, Step
from tests.simulation.judge.model import UAT, Rules
from tests.simulation.mistakes import MISTAKES
from tests.simulation.people import BOARD
from tests.simulation.phases import INTERRUPTIBLE
from tests.simulation.scans import with_scans
from tests.simulation.stories import BYPASS, THEMES, Author

_SWITCHES = ("uat", "standard_changes", "smoke_test", "metrics", "watch", "corrects_drift")
_RARE_SWITCHES = ("tickets", "governed", "lead_time", "signatures", "reviews")
_VERSION, _CHANGE, _PROMOTION, _NEW = ("a version",), ("a change",), ("a promotion",), ("a new name",)
_EITHER = (True, False)
_ARGUMENTS: dict[str, dict[str, tuple[Any, ...]]] = {
    **{each: {"version": _VERSION} for each in ("sign", "recreate_release")},
    **{
        each: {"change": _CHANGE}
        for each in ("approve", "outsider_approves", "confirm", "ratify", "edit_change", "cancel")
    },
    **{each: {"change": _CHANGE, "held": _EITHER} for each in ("hold_change", "hold_ticket")},
    **{each: {"promotion": _PROMOTION} for each in ("abort", "waive_reviews")},
    **{each: {} for each in ("approve_rules", "fail_tests", "crash", "roll_back_by_hand")},
    "scan": {"version": _VERSION, "result": ("Failed", "Passed")},
    "hold_release": {"version": _VERSION, "held": _EITHER},
    "sign_off": {"promotion": _PROMOTION, "word": ("Approved", "Rejected", "Withdrawn")},
    "change": {"name": _NEW, "version": _VERSION, "kind": ("Normal", "Emergency", "Standard")},
    "decide": {"change": _CHANGE, "person": BOARD, "word": ("Approved", "Rejected", "Withdrawn")},
    "review": {"change": _CHANGE, "outcome": ("Successful", "Failed")},
    "promote": {"name": _NEW, "version": _VERSION, "change": _CHANGE, "environment": ("production", "production", UAT)},
    "back_out": {"name": _NEW, "change": _CHANGE},
    "delete": {"kind": ("Promotion",), "name": _PROMOTION},
    "freeze": {"name": ("scattered",), "exempt": _EITHER, "aborts": _EITHER},
    "lift": {"freeze": ("scattered",)},
    "hold_production": {"held": _EITHER},
    "edit_rules": {"replicas": (5, 6)},
    "error_rate": {"value": (0, 0.2, None)},
    "fail": {"component": ("app", "web")},
    "trouble": {"what": ("metrics", "tickets", "registry", "rights", "access"), "begins": _EITHER},
    "leave": {"person": BOARD[:1], "leaves": _EITHER},
}
_AT_REST = {"wait": {"minutes": (3, 15, 26 * 60)}, "by_hand": {"helm": _EITHER}, "restart": {}, "back_up": {}}
"""These need an operator that is not in the middle of something."""
_MISTAKES_PER_HISTORY = 14


def history_of(seed: int) -> History:
    chance = random.Random(f"mixed {seed}")  # noqa: S311 - it has to be repeatable
    history = Author(seed, chance.choice(THEMES)[0], _rules(chance)).write()
    steps = list(history.steps)
    for number in range(chance.randint(2, 6)):
        position = chance.randrange(3, len(steps))
        steps.insert(position, _any_step(chance, steps[: position + 1], f"x{number}"))
    history = replace(history, steps=tuple(steps))
    return with_scans(history, chance) if chance.random() < 0.1 else history


def _rules(chance: random.Random) -> Rules:
    switches = {each: chance.random() < 0.5 for each in _SWITCHES} | {
        each: chance.random() < 0.2 for each in _RARE_SWITCHES
    }
    return Rules(
        clusters=chance.choice(((), (), ("eu",), ("eu", "us"))),
        deployer=chance.choice(("Helm", "Helm", "Helm", "ArgoCD", "Flux")),
        quorum=chance.choice((1, 2)),
        emergency_role=chance.choice(("ecab", "cab")),
        bypass=tuple(each for each in BYPASS if chance.random() < 0.5),
        soak=switches["uat"] and chance.random() < 0.5,
        soak_metrics=switches["uat"] and chance.random() < 0.5,
        **switches,
    )


def _any_step(chance: random.Random, earlier: list[Step], new_name: str) -> Step:
    """About something that the story has just mentioned."""

    def recent(argument: str, *actions: str) -> tuple[str, ...]:
        names = [each.arguments[argument] for each in earlier if each.action in actions]
        return (*names[-2:], *names[-1:]) or ("1.0.0",)

    known = {
        _VERSION: recent("version", "release"),
        _CHANGE: recent("name", "change"),
        _PROMOTION: recent("name", "promote", "back_out"),
        _NEW: (new_name,),
    }
    action = chance.choice([*_ARGUMENTS, *_AT_REST])
    arguments = {name: chance.choice(known.get(each, each)) for name, each in (_ARGUMENTS | _AT_REST)[action].items()}
    return Step(action, arguments, within="" if action in _AT_REST else chance.choice(("", *INTERRUPTIBLE[:2])))


def history_of_mistakes(seed: int) -> History:
    """Consecutive seeds go through all mistakes, in an order of their own. The release at the end has none."""
    names = [*MISTAKES, *MISTAKES][seed * _MISTAKES_PER_HISTORY % len(MISTAKES) :][:_MISTAKES_PER_HISTORY]
    random.Random(f"mistakes {seed}").shuffle(names)  # noqa: S311 - it has to be repeatable
    attempts = (each for name in names for each in (Step("attempt", {"mistake": name}), Step("give_up", hurried=True)))
    first = (
        Step("release", {"version": "1.0.0"}),
        Step("change", {"name": "chg", "version": "1.0.0"}),
        Step("approve", {"change": "chg"}, hurried=True),
        Step("promote", {"name": "first", "version": "1.0.0", "change": "chg"}),
    )
    return History(Rules(standard_changes=True), (*first, *attempts, Step("recover", {"then": "release"})))
