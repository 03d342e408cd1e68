"""Turns the rules about changes into sentences for the process document: approvals, routes, patterns, and tickets."""

from collections.abc import Iterator
from typing import Final

from lockflight.api.changesystem import ChangeSystemSpec
from lockflight.api.common import counted
from lockflight.api.environment import ChangeControl, Independence, NormalChange, StandardControl
from lockflight.api.environment_rules import EmergencyControl
from lockflight.api.routes import RouteKind, RouteRules
from lockflight.api.standardchange import StandardChangeSpec
from lockflight.insight.rules.strategy.calendars import describe_exceptions, describe_selector
from lockflight.insight.rules.strategy.words import (
    Sentences,
    Statement,
    Topic,
    duration,
    long_date,
    people,
    quoted,
    series,
    statements,
)
from lockflight.policy.approvals.required import merge_role_counts
from lockflight.policy.changes.account.request import SKIPPED

_ROUTES: Final = {
    RouteKind.TRAIN: "the candidate of a train",
    RouteKind.STANDARD: "a standard change",
    RouteKind.HOTFIX: "a hotfix",
    RouteKind.EMERGENCY: "an emergency",
    RouteKind.ROLLBACK: "a rollback",
    RouteKind.VALUES: "new configuration for the running release",
}
_WITHOUT_TRAIN: Final = (RouteKind.STANDARD, RouteKind.ROLLBACK, RouteKind.VALUES)
"""The routes that need no train once enabled. For hotfixes the calendar decides, and for emergencies ``bypass``."""
_INDEPENDENCE: Final = {
    Independence.PERSON: "Nobody may approve a change that they requested or edited, or whose release they created "
    "or wrote.",
    Independence.FUNCTION: "Nobody may approve a change that they requested or edited, or whose release they wrote, "
    "and nobody who is able to create releases or promotions may approve any.",
}


def describe_change_control(control: ChangeControl) -> Iterator[Statement]:
    """Yield a statement for each setting of an environment's ``changeControl``."""
    yield from statements(Topic.CHANGES, _all_types(control))
    yield from statements(Topic.NORMAL, _normal(control.normal) if control.normal else ())
    yield from statements(Topic.STANDARD, _standard(control.standard) if control.standard else ())
    yield from statements(Topic.EMERGENCY, _emergency(control.emergency) if control.emergency else ())


def _all_types(control: ChangeControl) -> Sentences:
    yield "Change control", "Nothing is deployed without an approved change that has a rollback plan."
    if control.independence:
        yield "Independence", _INDEPENDENCE[control.independence]
    if control.attempts:
        yield "Attempts", f"One approval permits up to {counted(control.attempts, 'promotion')}."
    if control.draft is not None:
        yield "Drafts", f"Lockflight drafts {'a' if control.draft else 'no'} change for a release that is ready."
    if control.change_system_ref:
        yield "Tickets", f"Every change needs an approved ticket in {control.change_system_ref.name}."
    if control.relays:
        yield "Relayed approvals", f"{series(control.relays)} may record approvals on behalf of people."


def _normal(normal: NormalChange) -> Sentences:
    yield "Approvals", f"A normal change needs a risk assessment and {people(normal.approvals)}."
    if normal.high_risk:
        yield (
            "High risk",
            f"A change of high risk needs {people(merge_role_counts([normal.approvals, normal.high_risk]))} instead.",
        )
    if normal.valid_for_train:
        yield (
            "Validity",
            "For a change that takes a train, an approval lasts until the train's time in production ends.",
        )
    elif normal.valid_for_train is not None:
        yield "Validity", "Taking a train does not extend an approval."
    if normal.valid_for:
        other = "Otherwise, an" if normal.valid_for_train else "An"
        yield "Validity", f"{other} approval lasts {duration(normal.valid_for)}."
        yield "Validity", "If the change has a schedule, its approvals last until that ends."


def _standard(standard: StandardControl) -> Sentences:
    pattern = f"It must fit a pattern that has {people(standard.catalog)}."
    yield "Pre-approval", f"A standard change needs no approval of its own. {pattern}"
    if standard.suspend_after_failures:
        failures = counted(standard.suspend_after_failures, "failed use")
        yield "Suspension", f"After {failures}, a pattern is suspended until it is edited and approved again."


def _emergency(emergency: EmergencyControl) -> Sentences:
    if emergency.severities:
        yield "Incident", f"An emergency change needs an incident of severity {series(emergency.severities, 'or')}."
    yield "Emergency approval", f"Before it starts, an emergency change needs {people(emergency.approvals)}."
    if emergency.bypass is not None:
        skipped = series(text for gate, text in SKIPPED.items() if gate in emergency.bypass)
        yield "What it may skip", f"An emergency may skip {skipped or 'nothing'}."
    if emergency.order_down_to:
        yield "What it may skip", f"It must still pass the environments up to tier {emergency.order_down_to}."
    if emergency.ratify and emergency.ratify.approvals:
        approvals = people(emergency.ratify.approvals)
        yield "Ratification", f"Afterward, it must be ratified with {approvals}, not from those who approved it."
    if emergency.ratify and emergency.ratify.within:
        yield "Ratification", f"The ratification is due {duration(emergency.ratify.within)} after its first use."
    if emergency.review_within:
        due = f"are due {duration(emergency.review_within)} after its first use"
        yield "Review", f"A review by an independent person, and everything that was skipped, {due}."


def describe_routes(routes: RouteRules) -> Sentences:
    """What the routes to an environment permit in the test environments before it."""
    if routes.enabled:
        enabled = series((text for kind, text in _ROUTES.items() if kind in routes.enabled), "or")
        yield "Routes", f"A release may displace a newer version in the test environments if it is {enabled}."
    if at_once := series((_ROUTES[kind] for kind in _WITHOUT_TRAIN if kind in routes.enabled), "or"):
        yield "Routes", f"A release needs no train, in UAT or in production, if it is {at_once}."
    if routes.test_before_approval is not None:
        moment = (
            "as soon as its change is raised" if routes.test_before_approval else "only once its change is approved"
        )
        yield "Routes", f"In test environments, a release has its route {moment}."
    if routes.automatic is not None:
        who = "Once its change is raised, Lockflight promotes" if routes.automatic else "Somebody has to promote"
        yield "Routes", f"{who} a release along its route, on which it passes all gates."
    if routes.replacement_approvals:
        yield (
            "Late fixes",
            (
                "After the cut-off, a fix may replace the candidate of a train if its change has "
                f"{people(routes.replacement_approvals)}. It needs no lead time, but all tests and sign-offs, and the "
                "usual approvals before production."
            ),
        )


def describe_pattern(spec: StandardChangeSpec) -> Iterator[Statement]:
    """All that a StandardChange says."""
    pattern = spec.pattern
    values = f"Only the values {series(pattern.may_change)}" if pattern.may_change else "No values"
    uses = f", for at most {counted(spec.max_uses, 'use')}" if spec.max_uses else ""
    sentences = [
        ("Scope", f"{quoted(spec.title)} applies to {series(pattern.applications)} in {series(pattern.environments)}."),
        ("Limits", f"The version may rise by at most a {pattern.version_bump.lower()} step."),
        ("Limits", f"{values} may change, and only objects of kind {series(pattern.kinds, 'or')}."),
        ("Limits", f"The computed risk may be at most {pattern.max_risk.lower()}."),
        *([("Impact on security", quoted(spec.security_impact))] if spec.security_impact else ()),
        ("Validity", f"It can be used through {long_date(spec.valid_until)} (UTC){uses}."),
    ]
    return statements(Topic.STANDARD, sentences)


def describe_ticket_system(spec: ChangeSystemSpec) -> Iterator[Statement]:
    """Whose approvals in a ChangeSystem count, and what it freezes."""
    return statements(Topic.CHANGES, _ticket_system(spec))


def _ticket_system(spec: ChangeSystemSpec) -> Sentences:
    yield "System", f"Tickets are kept in {spec.type} at {spec.url}."
    for each in spec.roles:
        yield "Approvers", f"An approval by the group {quoted(each.group)} counts in role {each.role}."
    if spec.default_role:
        yield "Approvers", f"Any other approval counts in role {spec.default_role}, if its author holds that."
    for role in spec.members or ():
        holders = [*(f"group {name}" for name in role.groups), *(f"account {name}" for name in role.accounts)]
        yield "Approvers", f"Role {role.role} is held by {series(holders) or 'nobody'}."
    for person in spec.people:
        yield "Names", f"Account {person.account} belongs to {person.person}."
    if spec.jira and spec.jira.standard_transition:
        transition = quoted(spec.jira.standard_transition)
        yield "Standard changes", f"Their tickets become ready without people, by the transition {transition}."
    if blackouts := spec.service_now.blackouts if spec.service_now else None:
        schedules = f"The blackout schedules {series(blackouts.names)}" if blackouts.names else "All blackout schedules"
        frozen = describe_selector(blackouts.environments) if blackouts.environments else "tier Production"
        zone = f"Those without a time zone use {blackouts.time_zone or 'UTC'}."
        yield (
            "Blackouts",
            f"{schedules} freeze {frozen}. {zone} {describe_exceptions(blackouts.exempt, blackouts.override)}",
        )
