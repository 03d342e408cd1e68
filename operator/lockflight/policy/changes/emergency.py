"""Decides whether the environments of an emergency change accept it, and which environments it may skip.

An emergency needs an incident that is severe enough, and rules that permit emergencies.
"""

from collections.abc import Mapping
from datetime import datetime

from lockflight.api import reasons
from lockflight.api.change_records import Bypass
from lockflight.api.changerequest import ChangeRequest
from lockflight.policy.changes.dead_end_steps import make_way
from lockflight.policy.changes.edit_steps import incident_time_step, until_edited
from lockflight.policy.common.verdicts import Verdict, denied, format_utc, passed, waiting
from lockflight.policy.promotions.gate_input import EffectiveEnvironment
from lockflight.policy.rules.tightening import (
    EmergencyTerms,
    emergency_terms,
)


def emergency_terms_of(
    change: ChangeRequest, effective_environments: Mapping[str, EffectiveEnvironment]
) -> tuple[EmergencyTerms, ...]:
    """Return the emergency rules of all environments that the change names or was used in."""
    names = dict.fromkeys((*change.spec.environments, *(use.environment for use in change.status.used_by)))
    terms = (
        emergency_terms(effective_environments[name].spec.change_control)
        for name in names
        if name in effective_environments
    )
    return tuple(each for each in terms if each is not None)


def refuse_emergency(change: ChangeRequest, environment: str, rule: EmergencyTerms, now: datetime) -> Verdict | None:
    """Return why the environment does not accept this emergency; None if it does."""
    name, incident = change.metadata.name, change.spec.incident
    if incident is None:
        message = f"change {name} has no incident: add spec.incident"
        return waiting(reasons.SEVERITY_NOT_ALLOWED, message, make_way(change, message))
    if incident.severity not in rule.severities:
        message = (
            f"{incident.id}, the incident of change {name}, has severity {incident.severity}, but {environment} "
            f"accepts emergencies only for {', '.join(rule.severities)}: create a normal change"
        )
        # Nobody is advised to rate an incident higher in order to get through.
        return waiting(reasons.SEVERITY_NOT_ALLOWED, message, make_way(change, message))
    if incident.opened_at > now:
        message = (
            f"spec.incident.openedAt of change {name} is in the future ({format_utc(incident.opened_at)}): correct it"
        )
        return until_edited(change, reasons.INCIDENT_IN_FUTURE, message, incident_time_step(change), incident.opened_at)
    return None


def check_emergency(
    change: ChangeRequest, effective_environments: Mapping[str, EffectiveEnvironment], now: datetime
) -> Verdict | None:
    """Return whether all its environments accept the emergency; None if the change is no emergency."""
    if not change.is_emergency:
        return None
    for name in change.spec.environments:
        rule = (
            emergency_terms(effective_environments[name].spec.change_control)
            if name in effective_environments
            else None
        )
        if rule is None:
            message = f"spec.type is Emergency, but {name} does not accept emergencies: create a normal change"
            return denied(reasons.CHANGE_TYPE_NOT_ALLOWED, message, make_way(change, message))
        objection = refuse_emergency(change, name, rule, now)
        if objection is not None:
            return objection
    return passed()


def may_skip_environment(rule: EmergencyTerms, environment: EffectiveEnvironment) -> bool:
    """Return whether an emergency may skip an environment of that tier."""
    lowest = rule.order_down_to
    return Bypass.ORDER in rule.bypass and lowest is not None and environment.spec.tier.rank > lowest.rank
