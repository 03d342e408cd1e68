"""Checks for ``lockflight doctor`` that the operator has each trust root with which environments verify signatures."""

from collections.abc import Iterator

from lockflight.insight.doctor.survey import Finding, Level, Survey
from lockflight.policy.supply_chain.trusted_signers import anchors_of


def roots(survey: Survey) -> Iterator[Finding]:
    """A finding for each root that the operator's chart lacks."""
    trusts = (entry.trust for each in survey.environments if (entry := each.spec.entry) and entry.trust)
    for name in anchors_of(trusts, survey.chart.get("trustRoots", {})).missing_roots:
        yield Finding(
            "signatures",
            Level.PROBLEM,
            f"entry.trust names the root {name}, which the operator lacks",
            f"upgrade its chart with --set-file trustRoots.{name}=trusted_root.json",
        )
