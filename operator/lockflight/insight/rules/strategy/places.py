"""Gives ``judgments.py`` one environment within its stack: which environments lie before it, and who may skip them."""

from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass
from functools import cached_property

from lockflight.api.change_records import Bypass
from lockflight.api.common import Tier
from lockflight.api.environment import Entry, EnvironmentSpec, Require
from lockflight.insight.rules.process.rules import Process, Stage
from lockflight.insight.rules.strategy.holders import Holders
from lockflight.insight.rules.strategy.installation import Installation
from lockflight.insight.rules.strategy.stages import enforced_spec
from lockflight.insight.rules.strategy.words import series
from lockflight.policy.changes.emergency import may_skip_environment
from lockflight.policy.rules.tightening import EmergencyTerms, emergency_terms


@dataclass(frozen=True, kw_only=True)
class Place:
    """One environment, with all that is known about its surroundings."""

    stage: Stage
    stack: Sequence[Stage]
    process: Process
    installation: Installation
    holders: Holders | None
    is_draft: bool

    @property
    def spec(self) -> EnvironmentSpec:
        """Its rules as the gates see them."""
        return self._specs[self.stage.effective.name]

    @cached_property
    def _specs(self) -> dict[str, EnvironmentSpec]:
        return {each.effective.name: enforced_spec(each) for each in self.stack}

    def entry_of(self, stage: Stage) -> Entry:
        """What a release needs to enter an environment of the stack."""
        return self._specs[stage.effective.name].entry or Entry()

    def on_the_way(self, has_rule: Callable[[Stage], object], start: Stage | None = None) -> list[Stage]:
        """The nearest environments with a rule, one of which every release enters on its way here, or to ``start``.

        It is empty if there is a way around them.
        """
        by_name = {each.effective.name: each for each in self.stack if each.effective.spec.tier is not Tier.LOCAL}
        known: dict[str, list[Stage]] = {}

        def search(stage: Stage) -> list[Stage]:
            name = stage.effective.name
            if has_rule(stage):
                return [stage]
            if name not in known:
                # Invalid rules can have a cycle.
                known[name] = []
                ways = [search(by_name[each]) if each in by_name else [] for each in stage.effective.promotes_from]
                if stage.effective.spec.require is not Require.ANY:
                    known[name] = next(filter(None, ways), [])
                elif all(ways):
                    known[name] = list({each.effective.name: each for way in ways for each in way}.values())
            return known[name]

        return search(start or self.stage)

    def later(self) -> Iterator[Stage]:
        """This environment, and those that a release can only enter after it."""
        return (each for each in self.stack if self.on_the_way(lambda other: other is self.stage, each))

    def _emergencies(self) -> Iterator[EmergencyTerms]:
        return filter(None, (emergency_terms(each.effective.spec.change_control) for each in self.stack))

    def who_skips(self, stages: Sequence[Stage], gate: Bypass | None) -> list[str]:
        """The kinds of change that may skip one of these environments, or that gate."""
        tests = [each.effective for each in stages if each.effective.spec.tier is not Tier.PRODUCTION]
        hotfixes = [each.calendar.spec.hotfix for each in self.stack if each.calendar and each.calendar.spec.hotfix]
        skips = {
            "hotfix": any(each.spec.tier not in hotfix.tiers for hotfix in hotfixes for each in tests),
            "emergency": any(
                gate in terms.bypass or any(may_skip_environment(terms, each) for each in tests)
                for terms in self._emergencies()
            ),
        }
        return [kind for kind, may_skip in skips.items() if may_skip]

    def exceptions(self, stages: Sequence[Stage], gate: Bypass | None = None, what: str = "this") -> str:
        """Return ``who_skips`` as a sentence to append to another one; empty if no change may skip them."""
        kinds = self.who_skips(stages, gate)
        return f" An approved {series(kinds, 'or')} may skip {what}." if kinds else ""
