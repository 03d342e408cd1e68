"""Histories in which somebody says no, others try the ways around, and the no is then ended by name. Invariant 30.

Each begins with a copy of a company whose first train has left. The first seeds are the plots as they are written here.
In all others, the choices are drawn, actions are scattered, and often an obedient user has to end the no.
"""

from collections.abc import Callable
from dataclasses import replace
from typing import Any, NamedTuple

from tests.simulation.history import History, Step
from tests.simulation.judge.model import UAT
from tests.simulation.judge.process.facts import SYSTEM_TEST, Settings
from tests.simulation.people import TYPOS
from tests.simulation.process.pasts import PastAuthor
from tests.simulation.process.rules import DELAYS, EDITS
from tests.simulation.process.situations import COMPANIES, WITH_TWO_APPLICATIONS, after_first_train
from tests.simulation.process.stories import Author, Steps, step


class _Plot(NamedTuple):
    release: str
    """The one that is stopped."""
    stop: Steps
    end: Steps


def _on(release: str, *actions: str, **arguments: Any) -> Steps:
    return [step(each, release=release, **arguments) for each in actions]


class _Author(PastAuthor):
    on_releases = Author.on_releases | {
        "nightly_tests": {"result": ("Failed", "Passed")},
        "deputy_decides": {"word": ("Approved", "Withdrawn")},
        "take_back": {"environment": (SYSTEM_TEST, UAT)},
        **{
            each: {}
            for each in ("defer", "answer", "take_back_condition", "accept_rejection", "crash", "replace_by_hand")
        },
    }
    general = Author.general | {
        "edit_rules": {"what": (*EDITS, *DELAYS)},
        "freeze": Author.general["freeze"] | {"typo": ("", *TYPOS)},
        "hold_production": Author.general["hold_production"] | {"typo": (False, True)},
        "correct_names": {"other": (False, True), "future": (False, True)},
    }

    def due(self, release: str) -> Steps:
        return _on(release, "wait_for")

    def second_change(self, release: str) -> Steps:
        return _on(release, "cancel", "change", "approve", "promote")

    def patch(self, **build: Any) -> tuple[str, Steps]:
        """It takes a standard change, and is signed off."""
        release = self.label()
        steps = [*_on(release, "build", kind="patch", **build), *_on(release, "change", kind="Standard")]
        return release, [*steps, *_on(release, "sign_off", environment=SYSTEM_TEST), *_on(release, "sign_off")]

    # Stops that cannot be placed

    def correction(self) -> Step:
        return step("correct_names", **self.pick({"other": True}, {"future": True}, {}))

    def misplaced_freeze(self, typo: str = "") -> _Plot:
        release, steps = self.scheduled()
        steps += [step("freeze", typo=typo or self.pick(*TYPOS)), *self.due(release)]
        return _Plot(release, steps, [self.correction(), step("lift"), step("approve_rules")])

    def misspelled_hold(self) -> _Plot:
        release, steps = self.scheduled()
        steps += [step("hold_production", typo=True), *self.due(release)]
        return _Plot(release, steps, [self.correction(), step("hold_production", held=False)])

    def emergency_beside_misplaced_stops(self) -> _Plot:
        stops = [step("freeze", typo=self.pick(*TYPOS)), step("hold_production", typo=True)]
        fix = self.urgent_fix(self.pick("hotfix", "patch", "config"))
        return _Plot(fix[0].arguments["release"], [*stops, *fix[:-1]], fix[-1:])

    # Trains

    def delayed_train(self, what: str = "", end: str = "") -> _Plot:
        release, steps = self.scheduled()
        steps += [step("edit_rules", what=what or self.pick(*DELAYS)), *self.due(release)]
        ends = {"approve": step("approve_rules"), "reject": step("approve_rules", word="Rejected")}
        ends["undo"] = step("undo_edits")
        return _Plot(release, steps, [ends[end or self.pick(*ends)], step("wait", hours=4), *self.due(release)])

    def submitted_late_fix(self) -> _Plot:
        candidate, steps = self.scheduled()
        fix, asks, _ = self.late_fix_for_candidate()
        end = self.pick(_on(fix, "cancel"), _on(fix, "decide", word="Rejected"))
        return _Plot(candidate, [*steps, *asks[:2], *self.due(candidate)], end)

    def unapproved_rival(self) -> _Plot:
        release, rival = self.label(), self.label()
        steps = [*_on(release, "build"), *_on(release, "sign_off", environment=SYSTEM_TEST)]
        steps += [*_on(release, "change", "approve"), *_on(rival, "build")]
        steps += [*_on(rival, "sign_off", environment=SYSTEM_TEST), *_on(rival, "change")]
        steps += self.pick(_on(rival, "decide", word="Rejected"), _on(rival, "cancel"), [])
        end = [*_on(release, "wait_for", "sign_off", environment=UAT), *self.due(release)]
        return _Plot(release, steps, end)

    # Decisions

    def condition_and_new_approval(self) -> _Plot:
        release, steps = self.scheduled()
        steps += [*_on(release, "decide", condition=True), *self.pick(_on(release, "edit_change"), [])]
        steps += [*_on(release, "decide", "approve"), *self.due(release)]
        return _Plot(release, steps, _on(release, self.pick("confirm", "take_back_condition")))

    def deferred(self) -> _Plot:
        release, steps = self.scheduled()
        steps += [*_on(release, "defer", by=self.pick("conrad", "carl")), *_on(release, "approve"), *self.due(release)]
        return _Plot(release, steps, _on(release, "answer", "approve"))

    def inherited(self, no: str = "") -> _Plot:
        """By the next change, or by a twin that is approved already."""
        release, steps = self.scheduled()
        noes = {
            "hold": (_on(release, "hold_change"), [*_on(release, "hold_change", held=False), *_on(release, "answer")]),
            "condition": (_on(release, "decide", condition=True), _on(release, "confirm")),
            "deferral": (_on(release, "defer", by=self.pick("conrad", "carl")), _on(release, "answer")),
        }
        says, ends = noes[no or self.pick(*noes)]
        twin = [*_on(release, "change"), *says, *self.pick(_on(release, "cancel"), _on(release, "drop_change"), [])]
        steps += self.pick([*says, *self.second_change(release)], twin)
        return _Plot(release, [*steps, *self.due(release)], [*ends, *_on(release, "approve")])

    def withdrawal_without_delegation(self) -> _Plot:
        release, steps = self.scheduled()
        steps += self.pick([], [step("delegate", begins_in=3)], [step("delegate")])
        return _Plot(release, [*steps, *_on(release, "deputy_decides", word="Withdrawn")], self.due(release))

    def config_of_a_held_release(self) -> _Plot:
        base, config = self.label(), self.label()
        steps = [*self.pick(_on(base, "build"), _on(base, "recall")), *_on(base, "hold_release")]
        steps += [*_on(config, "build", kind="late config"), *_on(config, "change")]
        return _Plot(config, steps, _on(base, "hold_release", held=False))

    def held_during_the_only_action(self) -> _Plot:
        release, steps = self.scheduled()
        (hold,) = self.pick(_on(release, "hold_release"), _on(release, "hold_change"), [step("hold_production")])
        return _Plot(release, [*steps, replace(hold, within="Deploying"), *self.due(release)], [])

    # Sign-offs

    def outvoted(self) -> _Plot:
        release, steps = self.scheduled()
        where = self.pick(UAT, SYSTEM_TEST)
        again = [*_on(release, "promote", environment=where)]
        again += _on(release, "sign_off", environment=where, colleague=True)
        steps += [*_on(release, "sign_off", environment=where, word="Rejected"), *again]
        on_its_way = [*_on(release, "approve", "promote"), *self.due(release)]
        ends = self.pick(_on(release, "take_back", environment=where), _on(release, "accept_rejection"))
        end = [*ends, *again, *on_its_way]
        return _Plot(release, [*steps, *on_its_way], end)

    def signed_off_for_something_else(self) -> _Plot:
        release = self.label()
        steps = [*_on(release, "build", "change", "replace_by_hand"), *self.to_uat(release)]
        steps += _on(release, "wait_for", environment=UAT)
        return _Plot(release, steps, _on(release, "abort", "promote", "sign_off", environment=SYSTEM_TEST))

    # Failures and incidents

    def standard_with_failed_evidence(self, when: str = "") -> _Plot:
        is_early = (when or self.pick("early", "late")) == "early"
        release, steps = self.patch(flaw="failed scan" * is_early)
        steps += [] if is_early else _on(release, "nightly_tests")
        steps += [*self.due(release), step("wait", hours=2)]
        return _Plot(release, steps, [*self.second_change(release), *self.due(release)])

    def crashing(self) -> _Plot:
        release, steps = self.pick(self.scheduled, self.scheduled, self.patch)()
        steps += [step("wait", hours=25), *_on(release, "crash"), *self.due(release)]
        return _Plot(release, steps, _on(release, "decide"))

    def incident_of_what_it_requires(self) -> _Plot:
        (release, steps), fix = self.scheduled(flaw="requires this"), self.label()
        steps += [*_on(release, "hold_release"), *self.due(release), *_on(fix, "build", kind="hotfix", other=True)]
        steps += [*_on(fix, "change", kind="Emergency"), *_on(release, "hold_release", held=False)]
        return _Plot(release, steps, self.pick(_on(fix, "cancel"), [step("wait", hours=26)]))


class _PlainAuthor(_Author):
    """Always takes the first choice, and no chance."""

    def chance(self, probability: float) -> bool:
        return False

    def pick(self, *choices: Any) -> Any:
        return choices[0]


_PLOTS: tuple[tuple[Callable[..., _Plot], *tuple[str, ...]], ...] = (
    *((_Author.misplaced_freeze, each) for each in TYPOS),
    (_Author.misspelled_hold,),
    (_Author.emergency_beside_misplaced_stops,),
    (_Author.delayed_train, "later train", "reject"),
    (_Author.delayed_train, "holiday on release day", "approve"),
    (_Author.delayed_train, "later hour", "approve"),
    (_Author.delayed_train, "critical date", "undo"),
    (_Author.submitted_late_fix,),
    (_Author.unapproved_rival,),
    (_Author.condition_and_new_approval,),
    (_Author.deferred,),
    *((_Author.inherited, each) for each in ("hold", "condition", "deferral")),
    (_Author.withdrawal_without_delegation,),
    (_Author.config_of_a_held_release,),
    (_Author.held_during_the_only_action,),
    (_Author.outvoted,),
    (_Author.signed_off_for_something_else,),
    *((_Author.standard_with_failed_evidence, each) for each in ("early", "late")),
    (_Author.crashing,),
    (_Author.incident_of_what_it_requires,),
)
_ONLY_PLAIN = ((_Author.delayed_train, "misnamed train", "undo"),)
"""An obedient user cannot know which train was meant."""
_WITH_LEDGER = (_Author.misspelled_hold, _Author.incident_of_what_it_requires)


def history_of(seed: int) -> History:
    plain = (*_PLOTS, *_ONLY_PLAIN)
    method, *arguments = plain[seed] if seed < len(plain) else _PLOTS[seed % len(_PLOTS)]
    if seed < len(plain):
        plot = method(_PlainAuthor(seed), *arguments)
        return after_first_train(WITH_TWO_APPLICATIONS if method in _WITH_LEDGER else Settings(), *plot.stop, *plot.end)
    author = _Author(seed)
    plot, settings = method(author), WITH_TWO_APPLICATIONS if method in _WITH_LEDGER else author.pick(*COMPANIES)
    follows = _on(
        plot.release, "follow", manner=author.pick("prompt", "wayward"), kubectl=author.chance(0.3), seed=seed
    )
    is_obedient = author.chance(0.5)
    steps = author.scattered([*plot.stop, *([] if is_obedient else plot.end)], author.pick(0, 0, 1, 2, 4))
    return after_first_train(settings, *steps, *([step("mend"), *follows] if is_obedient else []))
