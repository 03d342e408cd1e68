"""Stories in which a no has to last under the simulation's own rules, which have no trains. Invariant 30.

The first seeds are the themes alone, under the simplest rules that they need. All others are drawn like any story.
"""

from collections.abc import Callable
from dataclasses import replace
from typing import Any

from tests.simulation.history import History
from tests.simulation.judge.model import Rules
from tests.simulation.people import TYPOS
from tests.simulation.stories import Author


def _misplaced_freezes(author: Author) -> None:
    author.prepare(author.kind())
    names = [f"freeze-{next(author.numbers)}" for _ in TYPOS]
    for name, typo, earlier in zip(names, TYPOS, ("", *names), strict=False):
        author.add("freeze", name=name, typo=typo)
        author.add("lift", freeze=earlier) if earlier else author.promote()
    author.add("lift", freeze=names[-1])


def _critical_date(author: Author) -> None:
    author.prepare(author.kind())
    author.add("critical_date")
    author.go()
    author.add("wait", minutes=24 * 60)


def _passed_on(author: Author) -> None:
    """A condition outlasts a new approval, and a question a quorum. With a hold, they outlast their change."""
    author.prepare(release={"patch": True})
    author.add("decide", change=author.change, person="alice", condition=True)
    author.add("decide", change=author.change, person="alice")
    author.promote()
    author.add("defer", change=author.change, person="bob")
    if not author.chance(0.5):
        author.add("confirm", change=author.change)
    author.add("hold_change", change=author.change)
    author.abort()
    author.add(author.pick("cancel", "answer", "edit_change"), change=author.change)
    author.raise_change(kind=author.kind())
    author.approve()
    author.go()
    author.add("answer", change=author.change)
    author.add("confirm", change=author.change)


def _outvoted(author: Author) -> None:
    author.release()
    author.add("sign_off", promotion=(first := author.pass_uat(sign=False)), word="Rejected")
    author.add("sign_off", promotion=author.pass_uat(sign=False), person="quentin")
    author.raise_change(kind=author.kind())
    author.approve()
    author.go()
    author.add("sign_off", promotion=first, word="Withdrawn")
    author.pass_uat()
    author.approve()
    author.go()


def _stopped_during_the_only_action(author: Author) -> None:
    author.prepare(release={"components": ("app",)})
    author.say_no(author.pick("release", "change", "production", "reject"))
    author.steps[-1] = replace(author.steps[-1], within="Deploying")
    author.go()
    author.calm_down()


def _known_failure(author: Author, action: str) -> None:
    author.prepare(author.pick("Standard", "Normal", "Emergency") if action == "nightly_tests" else author.kind())
    author.add(action, version=author.version)
    author.go()
    author.approve()
    author.let_it_run()


def _untested(author: Author) -> None:
    """Upstream, the only required check finds nothing to run."""
    author.add("lose_tests")
    author.prepare(author.kind())
    author.go()
    author.add("lose_tests", lost=False)


_THEMES: tuple[tuple[Callable[[Author], None], dict[str, Any]], ...] = (
    (_misplaced_freezes, {}),
    (_critical_date, {"governed": False, "lead_time": False}),
    (_passed_on, {"tickets": False}),
    (_outvoted, {"uat": True}),
    (_stopped_during_the_only_action, {"deployer": "Helm"}),
    (lambda author: _known_failure(author, "nightly_tests"), {"standard_changes": True}),
    (lambda author: _known_failure(author, "crash_upstream"), {"uat": True}),
    (_untested, {"uat": True, "system_test": True, "smoke_test": True, "metrics": False}),
)


class _PlainAuthor(Author):
    """Always takes the first choice, and no chance."""

    def chance(self, probability: float) -> bool:
        return False

    def pick(self, *choices: Any) -> Any:
        return choices[0]


def history_of(seed: int) -> History:
    theme, needs = _THEMES[seed % len(_THEMES)]
    if seed >= len(_THEMES):
        return Author(seed, theme, replace(Author(seed).rules, **needs)).write()
    author = _PlainAuthor(seed, theme, Rules(**needs))
    if author.rules.standard_changes:
        author.ship(twists=0, kind="Normal")
    theme(author)
    return History(author.rules, tuple(author.steps))
