"""Histories that bring one release into some state, from which an obedient user takes over.

Each begins with a copy of a company whose first train has left. The release goes a part of its ordinary way on one
route, and meets troubles that nobody ends. Before it, or beside it, there may be an emergency, a rollback, or a rival.
"""

import itertools
from collections.abc import Callable
from dataclasses import replace
from functools import cache

from tests.simulation.history import History, Outcome, Step, play_alone
from tests.simulation.judge.model import PRODUCTION, UAT
from tests.simulation.judge.process.facts import INTEGRATION, SYSTEM_TEST, Facts, Settings
from tests.simulation.process.people import AUTHOR_ON_THE_BOARD
from tests.simulation.process.rules import DELAYS, EDITS
from tests.simulation.process.stage import ProcessStage
from tests.simulation.process.stories import Author, Steps, step

COMPANIES = (
    Settings(),
    Settings("2027-03-09", approvals=3),
    Settings("2027-11-16", "America/New_York", "", approvals=1),
)
"""The next train of the second one follows Easter, and that of the third one comes right before the year-end freeze."""
WITH_TWO_APPLICATIONS = Settings(applications=("payments", "ledger"))
_MANNERS = ("prompt", "wayward", "late", "late", "doubting", "doubting")
_BUILD_FLAWS = ("by a member", "by a member", "irreversible", "no load test", "forgets hotfixes", "develop", "untagged")
_CHANGE_FLAWS = ("no assessment", "no security impact", "no plan", "no steps", "uninstall")


def history_of(seed: int) -> History:
    author = _Author(seed)
    plot = author.pick(*_PLOTS)
    release, steps = plot(author)
    settings = author.company or author.pick(*COMPANIES)
    manner = {"manner": author.pick(*_MANNERS), "kubectl": author.chance(0.3), "seed": seed}
    steps += [step("edit_rules", what=author.pick(*EDITS, *DELAYS))] if author.chance(0.1) else []
    return after_first_train(settings, *steps, step("follow", release=release, **manner))


def after_first_train(settings: Settings, *steps: Step) -> History:
    return History(settings, steps, played_by=_play_on_a_copy, looks_back=False)


def _play_on_a_copy(history: History) -> Outcome:
    return play_alone(history, _live_company(history.rules).copy())


@cache
def _live_company(settings: Settings) -> ProcessStage:
    """1.0.0 of each application has just gone live, and has been reviewed."""
    labels, steps = settings.applications, [step("approve_rules")]
    steps += [step("build", release=each, other=each != labels[0]) for each in labels]
    actions = [("change", {}), ("sign_off", {"environment": SYSTEM_TEST}), ("wait_for", {"environment": UAT})]
    actions += [(each, {}) for each in ("sign_off", "approve", "wait_for", "review")]
    steps += [
        step(action, release=each, **arguments) for (action, arguments), each in itertools.product(actions, labels)
    ]
    stage = ProcessStage(Facts(settings))
    outcome = play_alone(History(settings, (*steps, step("wait", hours=6 * 24)), looks_back=False), stage)
    assert not outcome.findings, outcome
    assert all(stage.model.targets[each, PRODUCTION].runs for each in labels), outcome.story
    stage.log.clear()
    stage.model.reached.clear()
    return stage


class _Author(Author):
    company: Settings | None = None
    """If the plot needs a certain one."""

    # Ordinary ways

    def way(self, release: str, kind: str = "", change: str = "", **options: object) -> Steps:
        """All that people do for a release before it is due in production."""
        flaw = self.pick(*_BUILD_FLAWS) if self.chance(0.15) else ""
        omission = self.pick(*_CHANGE_FLAWS) if self.chance(0.15) else ""
        tests = [step("sign_off", release=release, environment=SYSTEM_TEST)]
        tests += [step("wait_for", release=release, environment=UAT)] if not (kind or change) else []
        tests += [step("sign_off", release=release)]
        paperwork = step("change", release=release, kind=change, flaw=omission, **options)
        approval = step("approve", release=release, fewer=self.pick("", "", 1))
        first, second = sorted(self.random.randint(0, len(tests)) for _ in range(2))
        # A fix asks for its route at once.
        first = 0 if change or kind else first
        steps = [*tests[:first], paperwork, *tests[first:second], approval, *tests[second:]]
        return [step("build", release=release, kind=kind, flaw=flaw), *steps]

    def part_of(self, way: Steps, at_least: int = 1) -> Steps:
        return way[: max(self.random.randint(at_least, len(way)) for _ in range(2))]

    def troubled(self, release: str, steps: Steps) -> tuple[str, Steps]:
        """Time may pass before and after the troubles."""
        troubles = [each for _ in range(self.pick(0, 1, 1, 1, 2, 2, 3)) for each in self.trouble(release)]
        return release, [*steps, *self.some_time(release), *troubles, *self.some_time(release)]

    def some_time(self, release: str) -> Steps:
        waits = (step("wait", hours=self.pick(5, 26, 4 * 24, 9 * 24)), step("wait_for", release=release))
        return [self.pick(*waits)] if self.chance(0.25) else []

    def trouble(self, release: str) -> Steps:
        def on(action: str, **arguments: object) -> Steps:
            return [step(action, release=release, **arguments)]

        environment = self.pick(SYSTEM_TEST, UAT, UAT)
        return self.pick(
            on("defer", by=self.pick("carl", "chris")),
            on("decide", condition=True),
            on("decide", word=self.pick("Rejected", "Rejected", "Withdrawn")),
            on("decide", by=self.pick("jo", AUTHOR_ON_THE_BOARD)),
            on("cancel"),
            on("edit_change", plan=True),
            on(self.pick("hold_release", "hold_change")),
            [step("hold_production", one_application=self.chance(0.5))],
            [step("freeze", exempt=self.chance(0.5), also_uat=self.chance(0.3)), *self.pick([], [step("lift")])],
            [step("hold_train")],
            on("drop"),
            on("abort", environment=self.pick(environment, PRODUCTION)),
            on("sign_off", environment=environment, word=self.pick("Withdrawn", "Withdrawn", "Rejected")),
            [
                step("edit_rules", what=self.pick(*EDITS)),
                *self.pick([], [step("approve_rules", fewer=self.pick(0, 1))]),
            ],
            self.pick([step("leave")], on("load_test", result="Failed"), [*on("fail"), *on("wait_for"), step("mend")]),
        )

    def urgent_fix(self, kind: str = "hotfix") -> tuple[str, Steps]:
        """An emergency goes live, and owes all that it has skipped."""
        fix, tests = self.label(), (SYSTEM_TEST,) if kind == "hotfix" else (INTEGRATION, SYSTEM_TEST)
        steps = [step("build", release=fix, kind=kind), step("change", release=fix, kind="Emergency")]
        steps += [step("approve", release=fix)]
        return fix, [
            *steps,
            *(step("promote", release=fix, environment=each, unless_there=True) for each in (*tests, PRODUCTION)),
        ]

    def candidate_in_uat(self) -> tuple[str, Steps]:
        """It has a change, and perhaps all that it needs."""
        release = self.label()
        steps = [step("build", release=release), step("change", release=release)]
        steps += [
            step("sign_off", release=release, environment=SYSTEM_TEST),
            step("wait_for", release=release, environment=UAT),
        ]
        rest = [step("approve", release=release), step("sign_off", release=release), step("wait", hours=26)]
        return release, [*steps, *rest[: self.pick(0, 1, 2, 3, 3)]]

    # Plots: the release to follow, and what happens before

    def on_a_train(self) -> tuple[str, Steps]:
        release = self.label()
        return self.troubled(release, self.part_of(self.way(release)))

    def as_a_fix(self) -> tuple[str, Steps]:
        """On a free way, or behind a candidate. The last of these exceeds its standard pattern."""
        kind, change = self.pick(*[("hotfix", "Hotfix"), ("patch", "Standard")] * 2, ("config", ""), ("", "Standard"))
        before, release = self.candidate_in_uat()[1] if kind and self.chance(0.4) else [], self.label()
        return self.troubled(release, [*before, *self.part_of(self.way(release, kind, change), 2)])

    def in_an_emergency(self) -> tuple[str, Steps]:
        before = self.candidate_in_uat()[1] if self.chance(0.4) else []
        fix, steps = self.urgent_fix(self.pick("hotfix", "hotfix", "patch", "config"))
        return self.troubled(fix, [*before, *self.part_of(steps, 2)])

    def with_a_late_fix(self) -> tuple[str, Steps]:
        (candidate, steps), fix = self.candidate_in_uat(), self.label()
        steps += self.part_of(self.way(fix, "late", "Replacement"), 2)
        if self.chance(0.7):
            return self.troubled(fix, steps)
        return candidate, [
            *steps,
            *self.pick([], [step("cancel", release=fix)], [step("decide", release=fix, word="Rejected")]),
        ]

    def overtaken(self) -> tuple[str, Steps]:
        """Another build follows, for the same train or for the next one."""
        first, second = self.label(), self.label()
        steps = [*self.part_of(self.way(first)), *self.part_of(self.way(second)[:4])]
        return self.troubled(self.pick(first, first, second), steps)

    def after_an_emergency(self) -> tuple[str, Steps]:
        """Its debts are open, and become overdue."""
        (fix, steps), release = self.urgent_fix(), self.label()
        steps += [step("sign_off", release=fix, environment=SYSTEM_TEST)] if self.chance(0.5) else []
        return self.troubled(self.pick(release, release, fix), [*steps, *self.part_of(self.way(release))])

    def behind_an_emergency(self) -> tuple[str, Steps]:
        """Production is fixed while the candidate waits, and that may be taken back."""
        candidate, steps = self.candidate_in_uat()
        fix, fixing = self.urgent_fix(self.pick("hotfix", "patch", "patch", "config"))
        return self.troubled(candidate, [*steps, *fixing, *self.pick([], [step("back_out", release=fix)])])

    def going_back(self) -> tuple[str, Steps]:
        (fix, steps), earlier = self.urgent_fix(self.pick("hotfix", "patch")), self.label()
        steps += [step("review", release=fix), step("recall", release=earlier, back=1)]
        rollback = [step("change", release=earlier, kind=self.pick("", "Emergency"))]
        rollback += [step("promote", release=earlier, rollback=True), step("approve", release=earlier, fewer=1)]
        return self.troubled(earlier, [*steps, *self.part_of(rollback)])

    def in_a_group(self) -> tuple[str, Steps]:
        self.company, pair = WITH_TWO_APPLICATIONS, (self.label(), self.label())
        first, second = (self.way(release, together=other) for release, other in (pair, pair[::-1]))
        second[0] = replace(second[0], arguments={**second[0].arguments, "other": True})
        _, steps = self.troubled(self.pick(*pair), self.part_of(self.interleaved(first, second), 6))
        return self.pick(*pair), steps

    def with_a_requirement(self) -> tuple[str, Steps]:
        """It needs the next version of the other application, whose team does only what its own steps say."""
        self.company, (release, needed) = WITH_TWO_APPLICATIONS, (self.label(), self.label())
        own, theirs = self.way(release), self.way(needed)
        own[0] = step("build", release=release, flaw="requires the next")
        theirs[0] = replace(theirs[0], arguments={**theirs[0].arguments, "other": True})
        steps = self.interleaved(self.part_of(theirs) if self.chance(0.9) else [], self.part_of(own))
        return release, self.troubled(self.pick(release, needed, needed), steps)[1]

    def in_a_freeze(self) -> tuple[str, Steps]:
        """At the end of the year, or in one without an end. It is exempt, or may ask for an override at any time."""
        if self.chance(0.4):
            self.company, frozen = COMPANIES[-1], step("wait", hours=self.pick(29, 30, 35) * 24)
        else:
            frozen = step("freeze", override=True, exempt=self.chance(0.3))
        release = self.label()
        kind, change = self.pick(("", ""), ("config", ""), ("hotfix", "Hotfix"), ("patch", "Standard"), (None, None))
        release, way = self.urgent_fix() if kind is None else (release, self.way(release, kind, change))
        raised = next(number for number, each in enumerate(way, 1) if each.action == "change")
        steps = self.part_of(way, raised)
        if self.chance(0.4 if kind is None else 0.9):
            steps.insert(self.random.randint(raised, len(steps)), step("ask_for_override", release=release))
        return self.troubled(release, [frozen, *steps])


_PLOTS: tuple[Callable[[_Author], tuple[str, Steps]], ...] = (
    *(_Author.on_a_train, _Author.as_a_fix) * 3,
    *(_Author.in_an_emergency, _Author.with_a_late_fix, _Author.overtaken, _Author.after_an_emergency),
    *(_Author.behind_an_emergency, _Author.going_back, _Author.in_a_group),
    *(_Author.with_a_requirement, _Author.in_a_freeze),
)
