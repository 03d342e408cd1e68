"""The checks of ``lockflight doctor``: what will go wrong on a cluster, and the chart values that prevent it."""

from collections.abc import Iterable
from functools import reduce
from typing import Any

from lockflight.insight.doctor import (
    access,
    backups,
    connections,
    deployers,
    limits,
    metrics,
    platform,
    pods,
    signatures,
)
from lockflight.insight.doctor.survey import Finding, Level, Survey
from lockflight.policy.plans.values.file import merge_values

_CHECKS = (
    platform.version,
    platform.operator,
    platform.unapproved_rules,
    platform.profiles,
    platform.other_controllers,
    pods.admission,
    access.names,
    access.rights,
    deployers.tools,
    connections.registries,
    connections.proxy,
    connections.ca_bundle,
    metrics.servers,
    signatures.roots,
    backups.last_backup,
    backups.whole_archive,
    limits.next_limit,
    limits.expiring_rules,
)


def diagnose(survey: Survey) -> list[Finding]:
    """The findings of all checks, in the order of the checks."""
    findings = [finding for check in _CHECKS for finding in check(survey)]
    if survey.unread:
        message = f"these could not be read, so the checks are incomplete: {', '.join(survey.unread)}"
        findings.append(Finding("rights", Level.PROBLEM, message, "run this as an administrator of the cluster"))
    return findings


def fixing_values(findings: Iterable[Finding]) -> dict[str, Any]:
    """The chart values that the findings ask for. Helm replaces lists, so each one is complete."""
    return reduce(merge_values, (finding.values for finding in findings), {})
