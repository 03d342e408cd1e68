"""Describes drift in words: what differs from the last promotion, and what was recorded about it."""

from collections.abc import Iterable
from datetime import tzinfo
from typing import Final

from lockflight.api import reasons
from lockflight.api.changerequest import ChangeRequest
from lockflight.api.common import Tier, find
from lockflight.api.environment import Environment
from lockflight.api.environment_rules import DriftMode, DriftState, DriftStatus
from lockflight.insight.common.wording import when

FINDING_HEADERS: Final = ("object", "difference", "changed by", "detected", "resolved")


def drift_in(environment: Environment, application: str | None = None) -> tuple[DriftStatus, ...]:
    """The targets that have drifted, in all clusters; only those of ``application`` if it is given."""
    drifted = (row for row in environment.status.drift if row.state is DriftState.DRIFTED)
    return tuple(row for row in drifted if application in (None, row.application))


def without_listed_drift(environment: Environment) -> list[str]:
    """Return the lines for an environment that lists no drift, which may also mean that nothing was compared."""
    name, conditions = environment.metadata.name, environment.status.conditions
    live = find(conditions, reasons.LIVE_OBJECTS_MATCH)
    if live is not None and live.status == "False":
        lines = [f"{name} differs from what was applied: {live.message}"]
    elif live is not None and live.status == "Unknown":
        lines = [f"not everything in {name} could be compared: {live.message}"]
    else:
        lines = []
    if not _detects_drift(environment):
        return [*lines, f"drift is not detected in {name}, because spec.drift.mode is Off: set it to Detect"]
    if lines:
        return [*lines, "the next drift check (spec.drift.interval) lists the fields"]
    return [
        f"no drift is known in {name}: at the last check, the compared fields (spec.drift) were found to match what "
        "was last promoted; a change shows up within spec.drift.interval"
    ]


def _detects_drift(environment: Environment) -> bool:
    """Whether drift is checked. The condition also reflects the baseline, but is missing if the mode was always Off."""
    drifted = find(environment.status.conditions, reasons.DRIFTED)
    if drifted is not None:
        return drifted.reason != reasons.NOT_APPLICABLE
    mode = environment.spec.drift.mode if environment.spec.drift else None
    return environment.spec.tier is Tier.PRODUCTION if mode is None else mode is not DriftMode.OFF


def drift_lines(drift: DriftStatus) -> list[str]:
    """One line for each difference, and one for those that the status does not list."""
    lines = [
        " ".join(filter(None, (obj.kind, obj.name, field.path, field.what)))
        for obj in drift.objects
        for field in obj.fields
    ]
    unlisted = drift.count - len(lines)
    return [*lines, f"and {unlisted} more"] if unlisted > 0 else lines


def finding_rows(change: ChangeRequest, zone: tzinfo | None) -> list[tuple[str, ...]]:
    """What was changed without permission, as rows below ``FINDING_HEADERS``."""
    return [
        (f.object, f.what, f.changed_by or "unknown", when(f.first_seen, zone), f.settled or "-")
        for f in change.status.findings
    ]


def running_now(change: ChangeRequest, objects: Iterable[object]) -> str:
    """For a record of unauthorized changes, the release in its target; empty unless ``objects`` has its environment."""
    record, stack = change.spec.unauthorized, change.metadata.namespace
    for obj in objects if record is not None else ():
        if (
            isinstance(obj, Environment)
            and obj.metadata.namespace == stack
            and obj.metadata.name in change.spec.environments
        ):
            releases = dict.fromkeys(
                each.shown_release for each in (obj.targets_of(record.application) if record else ())
            )
            return f"{', '.join(releases) or 'nothing'} runs there now"
    return ""
