"""Histories in which something happens between an approval and its deployment, or to the service itself.

The first seeds are the plots as they are written here. In all others, drawn plots follow each other, with twists and
scattered actions, and in some, people keep doing what ``why`` says.
"""

from collections.abc import Callable
from dataclasses import replace
from typing import Any

from tests.simulation.history import History
from tests.simulation.judge.model import PRODUCTION, UAT
from tests.simulation.judge.process.facts import INTEGRATION, PATH, SYSTEM_TEST, Settings
from tests.simulation.process.rules import EDITS
from tests.simulation.process.stories import Author, Steps, settings_of, step, with_advice

_NEW_NAME = "invoices"
_BOTH = ("payments", "ledger")


class PastAuthor(Author):
    on_releases = Author.on_releases | {
        "remove": {"environment": (PRODUCTION, *PATH), "keep_running": (False, True)},
        **{each: {} for each in ("drop", "accept_loss", "upgrade_by_hand")},
    }
    general = Author.general | {
        "edit_rules": {"what": (*EDITS, "cadence", "cadence")},
        "freeze": Author.general["freeze"] | {"one_application": (False, True)},
        **{each: {} for each in ("hold_train", "unhold_train", "rename")},
    }

    def scheduled(self, **build: Any) -> tuple[str, Steps]:
        release = self.label()
        return release, [step("build", release=release, **build), *self.on_its_train(release)]

    def on_its_train(self, release: str) -> Steps:
        """It gets all that it needs, and waits for the release day."""
        steps = [*self.to_uat(release), step("wait_for", release=release, environment=UAT)]
        return [*steps, step("sign_off", release=release), *self.approved(release)]

    def approved(self, release: str, **change: Any) -> Steps:
        return [
            step("change", release=release, **change),
            *(step(each, release=release) for each in ("approve", "promote")),
        ]

    def urgent_fix(self, kind: str) -> Steps:
        """It takes the test environments away from the candidate."""
        release, tests = self.label(), (SYSTEM_TEST,) if kind == "hotfix" else (INTEGRATION, SYSTEM_TEST)
        return [
            step("build", release=release, kind=kind),
            *self.approved(release, kind="Emergency"),
            *(step("promote", release=release, environment=each) for each in tests),
            step("review", release=release),
        ]

    def late_fix_for_candidate(self) -> tuple[str, Steps, Steps]:
        """The steps that ask for its place, and those that get it through."""
        fix = self.label()
        asks = [step("build", release=fix, kind="late"), step("change", release=fix, kind="Replacement")]
        passes = [step("approve", release=fix), *self.to_uat(fix), step("sign_off", release=fix)]
        return fix, [*asks, step("promote", release=fix)], passes

    def removal(self, *environments: str, keep_running: bool = False) -> Steps:
        runs = self.label()
        steps = [step("recall", release=runs)]
        steps += [step("remove", release=runs, environment=each, keep_running=keep_running) for each in environments]
        return [*steps, step("approve", release=runs), step("wait_for", release=runs), step("review", release=runs)]

    # Fixes

    def fix_before_the_train(self, *kinds: str, way_on: str = "accept_loss") -> Steps:
        """Production is fixed after the candidate has soaked."""
        candidate, steps = self.scheduled()
        steps.append(step("wait", hours=26))
        for kind in kinds:
            steps += (
                self.fix(kind, "Standard", (INTEGRATION, SYSTEM_TEST)) if kind == "patch" else self.urgent_fix(kind)
            )
        due = step("wait_for", release=candidate)
        steps += [step("approve", release=candidate), step("promote", release=candidate), due]
        if way_on == "replacement":
            fix, asks, passes = self.late_fix_for_candidate()
            return [*steps, *asks, *passes, step("wait_for", release=fix)]
        return [*steps, step(way_on, release=candidate)]

    def values_forgotten(self) -> Steps:
        """A later build takes back what a Config release has set."""
        fix = self.urgent_fix("config")
        release, steps = self.scheduled(flaw="forgets values")
        return [*fix, *steps, step("wait_for", release=release), step("accept_loss", release=release)]

    def hotfix_in_a_group(self) -> Steps:
        """The hotfix gets a higher number than the member of the group."""
        pair = self.label(), self.label()
        steps = [step("build", release=each, kind="patch", other=each == pair[1]) for each in pair]
        steps += [each for release in pair for each in self.to_uat(release)]
        steps.append(step("wait_for", release=pair[0], environment=UAT))
        for release, other in (pair, pair[::-1]):
            steps += [step("sign_off", release=release), *self.approved(release, together=other)]
        return [*steps, *self.urgent_fix("hotfix"), step("wait_for", release=pair[1])]

    # Trains

    def late_fix_on_a_stopped_train(self, *, is_dropped: bool = False) -> Steps:
        candidate, steps = self.scheduled()
        fix, asks, passes = self.late_fix_for_candidate()
        drop, hold = step("drop", release=candidate), step("hold_train")
        steps += self.pick([drop, *asks], [*asks, drop]) if is_dropped else self.pick([*asks, hold], [hold, *asks])
        steps += [*passes, step("wait_for", release=fix)]
        return [*steps, *self.pick([], [step("wait", hours=4 * 24)]), step("unhold_train")]

    def hold_and_new_calendar(self, what: str = "cadence") -> Steps:
        release, steps = self.scheduled()
        edit, hold = [step("edit_rules", what=what), step("approve_rules")], step("hold_train")
        steps += self.pick([*edit, hold], [hold, *edit])
        return [*steps, step("wait_for", release=release), step("unhold_train")]

    def repairs_beside_a_held_train(self) -> Steps:
        """An emergency goes live and is rolled back, so that the train has no fix to undo."""
        (release, steps), earlier = self.scheduled(), self.label()
        steps += [step("hold_train"), step("wait_for", release=release)]
        steps += [*self.urgent_fix(self.pick("config", "hotfix", "patch")), step("recall", release=earlier, back=1)]
        steps += [step("change", release=earlier), step("approve", release=earlier)]
        steps += [step("promote", release=earlier, rollback=True), step("approve", release=release)]
        return [*steps, step("unhold_train")]

    # The service

    def retired(self, *, keep_running: bool = False) -> Steps:
        """It is removed while its next release waits for the train. Later, a new release brings it back."""
        candidate, steps = self.scheduled()
        steps += [step("edit_change", release=candidate, plan=True), step("approve", release=candidate)]
        steps += [*self.removal(PRODUCTION, keep_running=keep_running), step("wait_for", release=candidate)]
        steps += [step(each, release=candidate) for each in ("promote", "abort", "cancel")]
        release, returns = self.scheduled()
        return [*steps, *returns, step("wait_for", release=release)]

    def older_version_returns(self, *, keep_running: bool = True) -> Steps:
        older = self.label()
        newer, steps = self.scheduled(flaw=self.pick("irreversible", ""))
        steps += [step("wait_for", release=newer), step("review", release=newer), step("recall", release=older, back=1)]
        steps += [*self.removal(PRODUCTION, keep_running=keep_running), step("upgrade_by_hand", release=newer)]
        return [*steps, *self.approved(older), step("wait_for", release=older)]

    def new_name(self) -> Steps:
        return [*self.removal(*PATH, keep_running=True), step("rename")]

    def stops_of_the_old_name(self, *, is_frozen_first: bool = False) -> Steps:
        """The first release of the new name meets a hold and a freeze, each alone."""
        steps = self.new_name()
        release, scheduled = self.scheduled()
        hold = step("hold_production", one_application=True), step("hold_production", held=False)
        freeze = step("freeze", one_application=True), step("lift")
        (first, end_of_first), (second, end_of_second) = (freeze, hold) if is_frozen_first else (hold, freeze)
        steps += [*scheduled, first, step("wait_for", release=release), second]
        return [*steps, end_of_first, step("approve_rules"), end_of_second, step("approve_rules")]

    def rejected_under_the_old_name(self) -> Steps:
        """A patch is rejected. Under the new name, it comes again as a standard change."""
        runs, rejected, renamed, again = (self.label() for _ in range(4))
        steps = [step("recall", release=runs)]
        steps += [step("remove", release=runs, environment=each, keep_running=True) for each in PATH[:-1]]
        steps += [step("build", release=rejected, kind="patch"), step("change", release=rejected)]
        steps += [step("decide", release=rejected, word="Rejected"), *self.new_name()]
        steps += [step("release_again", release=renamed, of=runs), *self.on_its_train(renamed)]
        steps += [step("wait_for", release=renamed), step("release_again", release=again, of=rejected)]
        steps += [step("change", release=again, kind="Standard"), *self.to_uat(again), step("sign_off", release=again)]
        return [*steps, step("promote", release=again), step("wait_for", release=again)]


class _PlainAuthor(PastAuthor):
    """Always takes the first choice, and no chance."""

    def chance(self, probability: float) -> bool:
        return False

    def pick(self, *choices: Any) -> Any:
        return choices[0]


def _plot(method: Callable[..., Steps], *arguments: Any, **options: Any) -> Callable[[PastAuthor], Steps]:
    return lambda author: method(author, *arguments, **options)


_PLOTS = (
    _plot(PastAuthor.fix_before_the_train, "config"),
    _plot(PastAuthor.fix_before_the_train, "patch"),
    _plot(PastAuthor.fix_before_the_train, "hotfix", "patch", way_on="replacement"),
    PastAuthor.hotfix_in_a_group,
    PastAuthor.late_fix_on_a_stopped_train,
    _plot(PastAuthor.late_fix_on_a_stopped_train, is_dropped=True),
    PastAuthor.hold_and_new_calendar,
    PastAuthor.retired,
    PastAuthor.older_version_returns,
    PastAuthor.stops_of_the_old_name,
    PastAuthor.rejected_under_the_old_name,
    PastAuthor.repairs_beside_a_held_train,
    PastAuthor.values_forgotten,
    _plot(PastAuthor.fix_before_the_train, "patch", way_on="obey"),
    _plot(PastAuthor.hold_and_new_calendar, "later train"),
    _plot(PastAuthor.stops_of_the_old_name, is_frozen_first=True),
    _plot(PastAuthor.retired, keep_running=True),
    _plot(PastAuthor.older_version_returns, keep_running=False),
)


def history_of(seed: int) -> History:
    if seed < len(_PLOTS):
        author, plots, settings = _PlainAuthor(seed), [_PLOTS[seed]], Settings()
    else:
        author, settings = PastAuthor(seed), settings_of(seed)
        plots = [
            author.pick(*_PLOTS),
            author.pick(*_PLOTS, PastAuthor.train, PastAuthor.standard, PastAuthor.emergency),
        ]
    first = author.train()
    if PastAuthor.hotfix_in_a_group in plots:
        first, settings = author.interleaved(first, author.train(other=True)), replace(settings, applications=_BOTH)
    steps = [step("approve_rules"), *first, *(each for plot in plots for each in plot(author))]
    steps = author.scattered(steps, author.pick(0, 1, 2, 4, 6))
    history = History(replace(settings, later_name=_NEW_NAME), tuple(steps))
    return with_advice(history, author.random) if author.chance(0.3) else history
