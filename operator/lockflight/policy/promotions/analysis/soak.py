"""Decides whether a release was healthy during its soak time, in which it has to run upstream before it may go on.

For example, production's ``soakMetrics`` are measured while the release runs in uat, and the results are stored in the
promotion to uat. So those who govern production decide what healthy means, and the gate only reads recorded facts.
"""

import math
from collections.abc import Iterable, Sequence
from dataclasses import dataclass, replace
from datetime import datetime

from lockflight.api.analysis import MAX_ANALYSES, Analysis, AnalysisState, MetricCheck
from lockflight.api.common import parse_duration
from lockflight.api.environment import EnvironmentSpec
from lockflight.api.promotion import Promotion
from lockflight.policy.common.digests import canonical_digest
from lockflight.policy.promotions.analysis.measuring import Subject, fewest_measurements, start_analysis
from lockflight.policy.promotions.analysis.reach import reach_of


@dataclass(frozen=True, slots=True)
class SoakCheck:
    """A check with the number of its intervals that cover the soak time."""

    rule: MetricCheck
    count: int

    @property
    def measurements(self) -> int:
        """How many are required. The first one stands for all the intervals in its range."""
        covered_by_first = max(reach_of(self.rule.query).covered // parse_duration(self.rule.interval), 1)
        return max(self.count - covered_by_first + 1, fewest_measurements(self.rule))

    @property
    def digest(self) -> str:
        """Identifies its analyses. After an edit of the rules, the time is measured again."""
        written = self.rule.model_dump(mode="json", by_alias=True, exclude_defaults=True)
        return canonical_digest([written, self.count])


def soak_checks(spec: EnvironmentSpec) -> tuple[SoakCheck, ...]:
    """What an environment requires of the soak in those upstream."""
    soak = parse_duration(spec.soak or "0s")
    checks = (spec.soak_metrics or ()) if soak else ()
    return tuple(SoakCheck(rule, math.ceil(soak / parse_duration(rule.interval))) for rule in checks)


def soak_analyses(
    recorded: Sequence[Analysis], checks: Iterable[SoakCheck], subjects: Sequence[Subject], since: datetime
) -> tuple[Analysis, ...]:
    """The analyses for a release that has been running since then. A result stays; an interrupted run starts again."""
    analyses: list[Analysis] = []
    # Another release may have run between its verification and ``since``.
    subjects = [replace(each, verifying_since=None) for each in subjects]
    for digest, check in {check.digest: check for check in checks}.items():
        own = [each for each in recorded if each.rule_digest == digest]
        is_current = bool(own) and all(each.started_at >= since.replace(microsecond=0) for each in own)
        if not is_current and result_of(own) is None:
            started = (
                start_analysis(check.rule.name, check.rule, check.measurements, each, since) for each in subjects
            )
            own = [each.with_fields(rule_digest=digest) for each in started]
        if len(analyses) + len(own) <= MAX_ANALYSES:
            analyses += own
    return tuple(analyses)


def result_of(analyses: Sequence[Analysis]) -> AnalysisState | None:
    """Failed if one cluster failed, Passed if all passed, and otherwise None."""
    states = {each.state for each in analyses}
    if AnalysisState.FAILED in states:
        return AnalysisState.FAILED
    return AnalysisState.PASSED if states == {AnalysisState.PASSED} else None


def deciding_analyses(check: SoakCheck, promotions: Sequence[Promotion]) -> tuple[Analysis, ...]:
    """The analyses that count, given the deployments of a release to one environment, the latest first.

    A healthy soak stays true until a later one fails. A failed one ends only with another deployment.
    """
    digest = check.digest
    found = [tuple(each for each in p.status.soak or () if each.rule_digest == digest) for p in promotions]
    decided = next((analyses for analyses in found if result_of(analyses) is not None), ())
    return decided if result_of(decided) is AnalysisState.PASSED else next(iter(found), ())
