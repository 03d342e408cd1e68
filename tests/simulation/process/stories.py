"""Makes a history of the generated process from a seed.

Settings, plots, and twists are drawn independently of each other. A plot is the ordinary way of a release on one route.
A twist is put right before a release is due, and taken back afterwards, so that it is the only obstacle. Then actions
are scattered over the whole history, also into the middle of deployments.
"""

import itertools
import random
from collections.abc import Callable, Iterator
from dataclasses import replace
from typing import Any

from tests.simulation.history import History, Step
from tests.simulation.judge.model import PRODUCTION, UAT
from tests.simulation.judge.process.facts import BOARD, INTEGRATION, PATH, PATTERN, SYSTEM_TEST, Settings
from tests.simulation.phases import INTERRUPTIBLE
from tests.simulation.process.people import AUTHOR_ON_THE_BOARD, BUILD_FLAWS, CHANGE_FLAWS
from tests.simulation.process.rules import EDITS

_FIRST_RELEASES = ("2027-01-26", "2027-03-09", "2027-04-27", "2027-10-12", "2027-11-16", "2027-12-14", "2027-12-16")
"""Before Easter and the changes of the clocks, before the holidays in May, and before the year-end freeze."""
_PLACES = (("Europe/Berlin", "DE"), ("Europe/Berlin", "DE"), ("America/New_York", ""), ("Australia/Sydney", ""))
_KINDS = ("regular", "late", "patch", "hotfix", "config")
_CHANGES = ("Normal", "Hotfix", "Replacement", "Standard", "Emergency")
Actions = dict[str, dict[str, tuple[Any, ...]]]
_ARGUMENTS: Actions = {
    "build": {"kind": _KINDS, "flaw": ("", "", *BUILD_FLAWS), "other": (False, True)},
    "recall": {"back": (0, 1, 2)},
    "load_test": {"result": ("Passed", "Failed")},
    "hold_release": {"held": (True, False)},
    "promote": {"environment": PATH, "rollback": (False, False, True), "names_change": (True, False)},
    "abort": {"environment": PATH},
    "sign_off": {
        "environment": (SYSTEM_TEST, UAT),
        "word": ("Approved", "Rejected", "Withdrawn"),
        "colleague": (False, True),
    },
    "change": {"kind": _CHANGES, "flaw": ("", "", *CHANGE_FLAWS)},
    "approve": {"fewer": (0, 1)},
    "decide": {"by": (*BOARD[:3], "jo"), "word": ("Approved", "Rejected", "Withdrawn"), "condition": (False, True)},
    "edit_change": {"plan": (False, True)},
    "hold_change": {"held": (True, False)},
    "review": {"outcome": ("Successful", "Failed")},
    "wait_for": {"environment": (UAT, PRODUCTION)},
    "prune": {"kind": ("", "", "Promotion", "ChangeRequest")},
    "obey": {"number": (0, 0, 1, 2)},
    **{each: {} for each in ("fail_test", "fail", "back_out", "deputy_decides", "confirm", "cancel")},
    **{each: {} for each in ("drop_change", "recreate")},
}
"""What an action on a release can be given."""
_GENERAL: Actions = {
    "edit_rules": {"what": EDITS},
    "approve_rules": {"fewer": (0, 0, 1), "word": ("Approved", "Approved", "Rejected")},
    "hold_production": {"held": (True, False, False), "one_application": (False, True)},
    "freeze": {"exempt": (False, True), "also_uat": (False, True)},
    "delegate": {"begins_in": (0, 0, 3), "days": (2, 30)},
    "leave": {"leaves": (True, False)},
    "wait": {"hours": (2, 26, 4 * 24, 9 * 24)},
    **{each: {} for each in ("undo_edits", "lift", "revoke", "restart")},
}
_ORDINARY = ("build", "sign_off", "promote", "change", "approve", "wait_for")
_LASTING = ("freeze", "hold_production")
Steps = list[Step]


def history_of(seed: int, plots: int = 2) -> History:
    return History(settings_of(seed), tuple(_with_twins(Author(seed).write(plots), seed)))


def _with_twins(steps: Steps, seed: int) -> Iterator[Step]:
    """Some fixes get a second change, which the same people approve, before that one is edited.

    The operator then knows their rights from the first one. Drawn separately, so that it changes no other steps.
    """
    draw, routes = random.Random(f"twins {seed}").random, {}  # noqa: S311 - it has to be repeatable
    for each in steps:
        release = each.arguments.get("release")
        if each.action == "change":
            routes[release] = each.arguments.get("kind")
        is_edit = each.action == "edit_change" and each.arguments.get("plan") and not each.within
        if is_edit and routes.get(release) in ("Hotfix", "Replacement") and draw() < 0.5:
            yield step("wait_for", release=release)
            yield from (step("change", release=release, kind=routes[release]), step("approve", release=release))
        yield each


def long_history_of(seed: int) -> History:
    """Most of a year."""
    return history_of(seed, plots=12)


def group_history_of(seed: int) -> History:
    """The releases of two applications belong together, on the first train and on the next."""
    author = Author(seed)
    steps = [step("approve_rules"), *author.group(), *author.group(author.pick("", "requires the next"))]
    settings = replace(settings_of(seed), applications=("payments", "ledger"))
    return History(settings, tuple(author.scattered(steps, author.pick(0, 0, 1, 3))))


def adoption_history_of(seed: int) -> History:
    """The application already runs. It is adopted, a release follows, and somebody tries to adopt once more."""
    author = Author(seed)
    steps = [step("approve_rules"), *(step("deploy_by_hand", environment=each) for each in PATH)]
    steps += [*author.adoption(), *author.pick(*_PLOTS)(author), *author.false_adoption()]
    return History(settings_of(seed), tuple(author.scattered(steps, author.pick(0, 0, 1, 3))))


def advised_history_of(seed: int) -> History:
    """Another history, in which people ask ``why`` all the time, mostly after trouble, and do what it says."""
    draw = random.Random(f"advice {seed}")  # noqa: S311 - it has to be repeatable
    history = draw.choice((history_of, history_of, history_of, group_history_of, adoption_history_of))(seed)
    return with_advice(history, draw)


def with_advice(history: History, draw: random.Random) -> History:
    steps, releases = [], []
    for each in (each for each in history.steps if each.action != "follow_plan"):
        steps.append(each)
        releases += filter(None, [each.arguments.get("release")])
        if releases and draw.random() < (0.1 if each.action in _ORDINARY else 0.5):
            release = draw.choice((releases[-1], releases[-1], draw.choice(releases)))
            numbers = draw.choices(_ARGUMENTS["obey"]["number"], k=draw.randint(1, 3))
            steps += (step("obey", release=release, number=number) for number in numbers)
    return replace(history, steps=tuple(steps))


def settings_of(seed: int) -> Settings:
    pick = random.Random(f"settings {seed}").choice  # noqa: S311 - it has to be repeatable
    applications = pick((("payments",), ("payments", "ledger")))
    return Settings(pick(_FIRST_RELEASES), *pick(_PLACES), pick((1, 2, 2, 3)), applications)


def step(action: str, /, **arguments: Any) -> Step:
    return Step(action, {name: value for name, value in arguments.items() if value != ""})


class Author:
    on_releases: Actions = _ARGUMENTS
    general: Actions = _GENERAL
    """What is scattered over a history."""

    def __init__(self, seed: int) -> None:
        self.random = random.Random(f"process {seed}")  # noqa: S311 - it has to be repeatable
        self.numbers = itertools.count(1)
        self.with_flawed_change: set[str] = set()

    def chance(self, probability: float) -> bool:
        return self.random.random() < probability

    def pick(self, *choices: Any) -> Any:
        return self.random.choice(choices)

    def label(self) -> str:
        return f"r{next(self.numbers)}"

    def write(self, plots: int) -> Steps:
        steps = self.scattered([*self.beginning(), *self.plots(plots)], self.pick(0, 1, 2, 4) * plots)
        return [*steps, *([step("follow_plan", kind=self.pick(*_KINDS))] if self.chance(0.3) else [])]

    def plots(self, count: int) -> Steps:
        return [each for _ in range(count) for each in self.pick(*_PLOTS)(self)]

    def beginning(self) -> Steps:
        """The rules are approved, and the first train leaves."""
        first = self.train()
        if self.chance(0.15):
            first = self.interleaved(first, self.train(other=True))
        if self.chance(0.85):
            return [step("approve_rules", but=PATTERN if self.chance(0.1) else ""), *first]
        first.insert(next(n for n, each in enumerate(first) if each.action == "wait_for") + 1, step("approve_rules"))
        return first

    def interleaved(self, *plots: Steps) -> Steps:
        return [each for group in itertools.zip_longest(*plots) for each in group if each is not None]

    def scattered(self, steps: Steps, count: int) -> Steps:
        """Any action, with any arguments, at any place."""
        actions = self.on_releases | self.general
        for _ in range(count):
            position = self.random.randrange(1, len(steps))
            labels = [each.arguments["release"] for each in steps[: position + 1] if "release" in each.arguments]
            action = self.pick(*actions)
            arguments = {name: self.pick(*values) for name, values in actions[action].items()}
            if action in self.on_releases:
                earlier = labels[-1:] * 3 + labels[-12::4] or ["r1"]
                arguments["release"] = self.label() if action in ("build", "recall") else self.pick(*earlier)
            steps.insert(position, replace(step(action, **arguments), within=self.pick("", "", *INTERRUPTIBLE)))
            if action in _LASTING:
                later = self.random.randint(position + 1, min(position + 12, len(steps)))
                end = step("lift") if action == "freeze" else step("hold_production", held=False)
                steps[later:later] = [end, step("approve_rules")]
        return steps

    # The parts of a release's way

    def build(self, release: str, kind: str = "", **options: Any) -> Step:
        flaws = ("fix branch",) * 6 * (kind in ("hotfix", "patch", "late")) + BUILD_FLAWS
        return step("build", release=release, kind=kind, flaw=self.pick(*flaws) if self.chance(0.15) else "", **options)

    def change(self, release: str, kind: str = "") -> Step:
        flaw = self.pick(*CHANGE_FLAWS) if self.chance(0.2) else ""
        self.with_flawed_change |= {release} if flaw else set()
        return step("change", release=release, kind=kind, flaw=flaw)

    def to_uat(self, release: str, *, by_hand: tuple[str, ...] = ()) -> Steps:
        return [
            *(step("promote", release=release, environment=each) for each in by_hand),
            step("sign_off", release=release, environment=SYSTEM_TEST),
            step("promote", release=release, environment=UAT),
        ]

    def to_production(self, release: str, *last: Step, rollback: bool = False) -> Steps:
        """``last`` is what it still needs. One of these may come too late, or else there are twists."""
        needed, before, after = list(last), [], []
        if needed and self.chance(0.25):
            after.append(needed.pop(self.random.randrange(len(needed))))
        twists = [self.pick(*_TWISTS)(self, release) for _ in range(self.pick(0, 1, 1, 2, 3))]
        # Each twist begins before the one before it ends.
        for number, (begins, _) in enumerate(twists):
            (after if number or after else before).extend(begins)
            after += twists[number - 1][1] if number else []
        after += twists[-1][1] if twists else []
        if after and not before and twists:
            # The late step comes once the first twist has begun.
            after.insert(len(twists[0][0]), after.pop(0))
        if release in self.with_flawed_change:
            after += [step("edit_change", release=release), step("approve", release=release)]
        promote = step("promote", release=release, rollback=rollback or "", names_change=self.chance(0.7) and "")
        again = replace(promote, arguments={**promote.arguments, "unless_there": self.chance(0.9)})
        wait = step("wait_for", release=release)
        return [*needed, *before, promote, wait, *after, *([again, wait] if after else [])]

    def aftermath(self, release: str) -> Steps:
        steps = [step("back_out", release=release)] if self.chance(0.15) else []
        if self.chance(0.7):
            steps.append(step("review", release=release))
        if self.chance(0.3):
            steps += [
                step("recall", release=(old := self.label()), back=self.pick(0, 1, 2)),
                step("prune", release=old),
            ]
        return steps

    # Plots

    def train(self, other: bool = False) -> Steps:
        release = self.label()
        paperwork = [self.change(release), step("approve", release=release)]
        is_early, sign_off = self.chance(0.4), step("sign_off", release=release)
        return [
            self.build(release, other=other or "") if release != "r1" else step("build", release=release),
            *self.to_uat(release),
            *paperwork[: 1 + is_early],
            step("wait_for", release=release, environment=UAT),
            *self.to_production(release, sign_off, *paperwork[1 + is_early :]),
            *self.aftermath(release),
        ]

    def adoption(self) -> Steps:
        steps = []
        for environment in PATH[:-1]:
            release = self.label()
            steps += [step(each, release=release, environment=environment) for each in ("describe", "promote")]
        steps += self.false_adoption() if self.chance(0.6) else []
        release = self.label()
        steps += [step("describe", release=release), self.change(release)]
        return [*steps, *self.to_production(release, step("approve", release=release)), *self.aftermath(release)]

    def false_adoption(self) -> Steps:
        """What does not run, what runs in UAT, or what ran until the approval. Later, also what Lockflight deployed."""
        release = self.label()
        claim, meanwhile = self.pick(({"is_true": False}, []), ({"environment": UAT}, []), ({}, ["deploy_by_hand"]))
        return [
            step("describe", release=release, **claim),
            step("change", release=release, kind=self.pick("", "", "Emergency", "Standard")),
            step("approve", release=release),
            *map(step, meanwhile),
            *(step(each, release=release) for each in ("promote", "wait_for", "abort", "cancel")),
        ]

    def two_applications(self) -> Steps:
        release = self.label()
        dependent = [step("build", release=release, flaw=self.pick("requires this", "requires the next"))]
        dependent += [*self.to_uat(release), self.change(release), step("wait_for", release=release, environment=UAT)]
        dependent += self.to_production(release, step("sign_off", release=release), step("approve", release=release))
        return self.interleaved(dependent, self.train(other=True))

    def group(self, requirement: str = "") -> Steps:
        """One of two is in trouble when both are due, or fails. Or something urgent comes while they wait."""
        pair = payments, ledger = self.label(), self.label()
        steps = [step("build", release=ledger, other=True)]
        steps += [step("build", release=payments, flaw=requirement)]
        steps += [each for release in pair for each in self.to_uat(release)]
        steps += [step("wait_for", release=ledger, environment=UAT)]
        for release, other in (pair, pair[::-1]):
            steps += [step("sign_off", release=release), step("change", release=release, together=other)]
        troubled, fine = self.pick(pair, pair[::-1])
        approve, promote = step("approve", release=troubled), step("promote", release=troubled, unless_there=True)
        again = [step("change", release=troubled, together=fine), approve, promote]
        fix = self.label()
        late = [
            step("build", release=fix, kind="late", other=troubled == ledger),
            step("change", release=fix, kind="Replacement"),
        ]
        late += [step("approve", release=fix), *self.to_uat(fix), step("sign_off", release=fix)]
        before, after = self.pick(
            ([promote], [step("restart"), approve]),
            ([approve], [promote]),
            ([promote, step("decide", release=troubled, word="Rejected")], again),
            ([approve, promote, step("fail", release=ledger)], [step("promote", release=ledger, unless_there=True)]),
            ([approve, promote, *late], [step("promote", release=fix), step("wait_for", release=fix)]),
            ([promote], [*self.pick(self.emergency, self.rollback)(), approve]),
            *(([approve, promote, *begins], ends) for begins, ends in (self.pick(*_TWISTS)(self, troubled),) * 2),
        )
        steps += [step("approve", release=fine), step("promote", release=fine), *before]
        steps += [step("wait_for", release=fine), *after, step("wait_for", release=troubled)]
        # They may have missed their train by now.
        steps += [step("approve", release=each) for each in pair]
        return [*steps, *self.aftermath(ledger), *self.aftermath(payments)]

    def candidate(self) -> tuple[str, Steps]:
        """A train's release is being tested in UAT."""
        release = self.label()
        return release, [self.build(release), *self.to_uat(release), step("wait_for", release=release, environment=UAT)]

    def late_fix(self) -> Steps:
        candidate, steps = self.candidate()
        if self.chance(0.5):
            steps.append(step("sign_off", release=candidate, word="Rejected"))
        else:
            steps += [step("sign_off", release=candidate), self.change(candidate), step("approve", release=candidate)]
            steps.append(step("promote", release=candidate))
        return [*steps, *self.fix("late", "Replacement", ())]

    def fix(self, kind: str, change: str, by_hand: tuple[str, ...]) -> Steps:
        release = self.label()
        tests = [*self.to_uat(release, by_hand=by_hand)]
        permission = step("approve", release=release, only_one=kind != "config" or "")
        tests.insert(self.pick(0, 0, len(tests)), permission)
        if by_hand:
            # The promotions may have been denied before the permission.
            tests += [
                replace(each, arguments={**each.arguments, "unless_there": True}) if each.action == "promote" else each
                for each in self.to_uat(release, by_hand=by_hand)
            ]
        needed = step("sign_off", release=release), step("approve", release=release)
        return [
            self.build(release, kind),
            self.change(release, change),
            *tests,
            *self.to_production(release, *needed),
            *self.aftermath(release),
        ]

    def between_trains(self, kind: str, change: str) -> Steps:
        """On a free way, or behind the next train's release."""
        if self.chance(0.6):
            return self.fix(kind, change, ())
        candidate, steps = self.candidate()
        steps += self.fix(kind, change, (SYSTEM_TEST,) if kind == "hotfix" else (INTEGRATION, SYSTEM_TEST))
        again = [step("promote", release=candidate, environment=UAT), self.change(candidate)]
        needed = step("sign_off", release=candidate), step("approve", release=candidate)
        return [*steps, *again, *self.to_production(candidate, *needed)]

    def hotfix(self) -> Steps:
        return self.between_trains("hotfix", "Hotfix")

    def standard(self) -> Steps:
        return self.between_trains("patch", "Standard")

    def config(self) -> Steps:
        return self.between_trains("config", "Normal")

    def something_waits(self) -> Steps:
        """For an approval, while something urgent comes."""
        release = self.label()
        other = [step("recall", release=release), step("change", release=release), step("promote", release=release)]
        return self.pick([], other, *([step("edit_rules", what=each)] for each in EDITS))

    def emergency(self) -> Steps:
        release = self.label()
        return [
            *self.something_waits(),
            self.build(release, self.pick("hotfix", "hotfix", "patch", "regular")),
            self.change(release, "Emergency"),
            *self.to_production(release, step("approve", release=release)),
            *([step("wait", hours=9 * 24)] if self.chance(0.3) else self.aftermath(release)),
        ]

    def rollback(self, back: int = 0) -> Steps:
        release = self.label()
        return [
            *self.something_waits(),
            step("recall", release=release, back=back or self.pick(1, 1, 1, 2)),
            self.change(release, self.pick("", "Emergency")),
            *self.to_production(release, step("approve", release=release), rollback=True),
            *self.aftermath(release),
        ]

    def new_values(self) -> Steps:
        release = self.label()
        steps = [step("edit_rules", what="values"), step("approve_rules"), step("recall", release=release)]
        return [*steps, self.change(release), *self.to_production(release, step("approve", release=release))]

    def second_attempt(self) -> Steps:
        """Somebody has said no to a patch, and it comes again under another change."""
        release = self.label()
        steps = [step("build", release=release, kind="patch"), step("change", release=release, kind="Standard")]
        steps += [*self.to_uat(release), step("sign_off", release=release), step("cancel", release=release)]
        steps += [step("change", release=release), step("approve", release=release)]
        goes_live = [step("promote", release=release), step("wait_for", release=release)]
        tested_again = [
            step("promote", release=release, environment=UAT),
            step("sign_off", release=release, colleague=True),
        ]
        steps += self.pick(
            [*goes_live, step("back_out", release=release), step("review", release=release)],
            [step("decide", release=release, word="Rejected")],
            [step("decide", release=release, condition=True)],
            [step("hold_change", release=release)],
            [step("sign_off", release=release, word="Rejected"), *tested_again],
        )
        steps += self.pick([], [step("prune", release=release)], [step("drop_change", release=release)])
        steps += [
            step("recreate", release=release),
            step("change", release=release, kind=self.pick("Standard", "Standard", "")),
        ]
        return [*steps, *self.to_production(release)]

    # Twists: what begins one, and what ends it

    def held(self, release: str) -> tuple[Steps, Steps]:
        approve = step("approve", release=release)
        return self.pick(
            ([step("hold_release", release=release)], [step("hold_release", release=release, held=False)]),
            ([step("hold_change", release=release)], [step("hold_change", release=release, held=False), approve]),
            (
                [step("hold_production", one_application=self.pick(True, ""))],
                [step("hold_production", held=False), step("approve_rules")],
            ),
        )

    def frozen(self, _release: str) -> tuple[Steps, Steps]:
        lift = [step("lift"), step("approve_rules", fewer=1), step("approve_rules")]
        return [step("freeze", exempt=self.pick(True, ""))], lift

    def spoiled(self, release: str) -> tuple[Steps, Steps]:
        how = self.pick(
            [step("edit_change", release=release, plan=True)],
            [step("edit_change", release=release)],
            [step("decide", release=release, word="Withdrawn")],
            [step("leave")],
            [step("edit_rules", what=self.pick("values", "soak")), step("approve_rules")],
            [step("load_test", release=release, result="Failed"), step("load_test", release=release)],
        )
        return how, [step("approve", release=release), step("leave", leaves=False)]

    def improper(self, release: str) -> tuple[Steps, Steps]:
        """One approval is replaced by one that may not count."""
        deputy = step("deputy_decides", release=release)
        instead = self.pick(
            [step("decide", release=release, by=self.pick("jo", "dev", AUTHOR_ON_THE_BOARD))],
            [deputy],
            [step("delegate", begins_in=3), deputy],
            [step("delegate"), deputy, step("revoke")],
            [step("delegate"), deputy, step("leave")],
            [step("delegate", days=2), deputy],
            [step("delegate"), deputy],
        )
        ends = [step("approve", release=release), step("leave", leaves=False)]
        return [step("decide", release=release, word="Withdrawn"), *instead], ends

    def conditional(self, release: str) -> tuple[Steps, Steps]:
        return [step("decide", release=release, condition=True)], [step("confirm", release=release)]

    def taken_back(self, release: str) -> tuple[Steps, Steps]:
        environment = self.pick(UAT, UAT, SYSTEM_TEST)
        no = step("sign_off", release=release, environment=environment, word=self.pick("Rejected", "Withdrawn"))
        again = step("sign_off", release=release, environment=environment, colleague=True)
        return [no], [step("promote", release=release, environment=environment), again]

    def failed(self, release: str) -> tuple[Steps, Steps]:
        return self.pick(
            ([step("fail", release=release)], []),
            ([step("load_test", release=release, result="Failed")], [step("load_test", release=release)]),
            (
                [step(self.pick("cancel", "drop_change"), release=release)],
                [self.change(release), step("approve", release=release)],
            ),
            (
                [step("decide", release=release, word="Rejected")],
                [self.change(release), step("approve", release=release)],
            ),
        )

    def edited_rules(self, _release: str) -> tuple[Steps, Steps]:
        edit = step("edit_rules", what=self.pick(*EDITS))
        return self.pick(([edit], [step("undo_edits")]), ([edit, step("approve_rules", fewer=self.pick("", 1))], []))

    def told(self, release: str) -> tuple[Steps, Steps]:
        """The twist is ended by whatever the message recommends."""
        begins, _ = self.pick(self.held, self.spoiled, self.conditional, self.taken_back, self.failed)(release)
        return begins, [step("obey", release=release)] * 2


_PLOTS: tuple[Callable[[Author], Steps], ...] = (
    *(Author.train, Author.standard, Author.hotfix, Author.emergency) * 2,
    *(Author.late_fix, Author.two_applications, Author.config, Author.rollback, Author.new_values),
    Author.second_attempt,
)
_TWISTS: tuple[Callable[[Author, str], tuple[Steps, Steps]], ...] = (
    *(Author.held, Author.spoiled, Author.improper, Author.told) * 2,
    *(Author.frozen, Author.conditional, Author.taken_back, Author.failed, Author.edited_rules),
)
