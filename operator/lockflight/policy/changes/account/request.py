"""Builds the statements that describe to approvers what a change asks for, such as "Reason: …" or "May skip: …".

They cover its subject and reason, all that an approval permits besides the deployment, who raised it, its risk, its
rollback plan, and its schedule. Each statement is ``unusual`` (a warning), ``key`` (on the first screen), or a
``detail``. Its ``topics`` are reasons to discuss the change instead of approving it together with others.
"""

from collections.abc import Iterable, Iterator, Sequence
from dataclasses import replace
from datetime import datetime, tzinfo
from typing import Final

from lockflight.api.change_records import Bypass
from lockflight.api.changerequest import ChangeRequest, Impact, Strategy
from lockflight.api.common import ChangeType, RiskLevel
from lockflight.api.consequences import ConsequenceKind
from lockflight.api.environment_rules import TemporaryAccess
from lockflight.api.history import EventType
from lockflight.api.routes import RouteKind
from lockflight.api.standardchange import StandardChange
from lockflight.policy.changes.account.statements import Basic, Part, Statement, Weight, detail, key, moment, unusual
from lockflight.policy.changes.background.text import Story
from lockflight.policy.changes.obstacles import describe_closed_gates
from lockflight.policy.changes.removal_text import removal_effects, removal_noun, removal_verb
from lockflight.policy.changes.review import stated_security_impact
from lockflight.policy.changes.tickets import shown_ticket
from lockflight.policy.plans.model import short_digest
from lockflight.policy.releases.routes.status import change_warnings, route_rows
from lockflight.policy.rules.unknown_names import names_warning

HIGH_RISK: Final = "high risk"
NO_SCHEDULE: Final = "no fixed time"
NOT_STATED: Final = "not stated"
SKIPPED: Final = {
    Bypass.CADENCE: "the release train",
    Bypass.CHANGE_WINDOW: "change windows",
    Bypass.SOAK: "the soak time",
    Bypass.SIGN_OFFS: "sign-offs",
    Bypass.ORDER: "later test environments",
    Bypass.EVIDENCE: "test results that are missing",
    Bypass.REVIEW_DEBT: "what is overdue from earlier emergencies",
    Bypass.TICKET: "the ticket",
    Bypass.METRICS: "metrics that have no value",
    Bypass.PROVENANCE: "signatures that are missing",
    Bypass.PAUSE_BETWEEN_CLUSTERS: "the pause between clusters",
}
"""What an emergency skips with each gate."""
_CONSEQUENCES: Final = {
    ConsequenceKind.HELD: "Held",
    ConsequenceKind.BREAKS_DEPENDENT: "Breaks",
    ConsequenceKind.LACKS_REQUIREMENT: "Requires",
    ConsequenceKind.KEEPS_RUNNING: "Goes on running",
    ConsequenceKind.STILL_RUNS: "Rolled back elsewhere",
}
_STRATEGIES: Final = {
    Strategy.HELM_ROLLBACK: "Return to the release that ran before",
    Strategy.UNINSTALL: "Uninstall the application",
    Strategy.ROLL_FORWARD: "No way back: people fix it with a newer release",
    Strategy.RESTORE: "People restore it from a backup",
    Strategy.MANUAL: "People undo it by hand",
}
"""How a change is rolled back, for people who do not know Helm."""
_ROUTES_OF_TYPES: Final = (RouteKind.STANDARD, RouteKind.EMERGENCY)
_TAKEN_BACK: Final = (EventType.ROLLED_BACK, EventType.BACKED_OUT)


def subject(change: ChangeRequest, stack: str | None = None) -> str:
    """What the change is about, and where. Of a bulk change, only what it releases in ``stack``, if that is given."""
    spec = change.spec
    environments = ", ".join(spec.environments)
    if spec.activity is not None:
        return f"{spec.activity.kind.value} in {environments}: {spec.activity.description}"
    if spec.unauthorized is not None:
        return f"{spec.unauthorized.application} in {environments}"
    if spec.removes:
        return f"{removal_verb(spec.removal)} {spec.release} from {environments}"
    releases = ", ".join(f"{each.stack}/{each.name}" for each in spec.releases or () if stack in (None, each.stack))
    return f"{releases or spec.release} to {environments}"


def request_statements(change: ChangeRequest, zone: tzinfo | None, stack: str | None) -> Iterator[Statement]:
    """Yield what the change is for, why, what it permits, and its route to production."""
    spec = change.spec
    yield Statement(Part.REQUEST, Weight.KEY, "What", subject(change, stack), basic=Basic.SUBJECT)
    yield Statement(Part.REQUEST, Weight.KEY, "Reason", spec.reason, basic=Basic.REASON)
    if spec.expected_outcome:
        yield detail(Part.REQUEST, "Expected outcome", spec.expected_outcome)
    if (incident := spec.incident) is not None:
        text = f"{incident.id}, {incident.severity.value}, opened {moment(incident.opened_at, zone)}"
        yield replace(key(Part.REQUEST, "Incident", text), topics=("emergency",))
    if (activity := spec.activity) is not None:
        applications = ", ".join(activity.applications) or "all applications"
        yield key(Part.REQUEST, "Activity", f"{activity.kind.value} of {applications}, takes {activity.duration}")
    if spec.standard_change_ref is not None:
        yield key(Part.REQUEST, "Standard change", f"follows {spec.standard_change_ref.name}")
    if spec.unauthorized is not None:
        text = "yes: detected by Lockflight, without an approved change"
        yield unusual(Part.REQUEST, "Unauthorized", text, "unauthorized")
    yield from _permissions(change)
    yield from _consequences(change, stack)
    # The route of a bulk change has warnings about all of its stacks.
    yield from _route(change) if stack is None else ()
    if stack is None and (warning := names_warning(change)):
        yield unusual(Part.REQUEST, "Unknown names", warning)
    yield from _departures(change, zone)
    yield from _references(change)


def _consequences(change: ChangeRequest, stack: str | None) -> Iterator[Statement]:
    """Yield the side effects that the operator has found. Each is a reason to discuss the change."""
    for each in change.status.consequences or ():
        if stack in (None, each.stack):
            text = f"in {each.stack}, {each.message}" if change.spec.releases else each.message
            label, more = _CONSEQUENCES.get(each.kind, "Consequence"), (each.command,) if each.command else ()
            yield Statement(Part.REQUEST, Weight.UNUSUAL, label, text, more, topics=(text,))


def _permissions(change: ChangeRequest) -> Iterator[Statement]:
    """Yield what an approval permits besides deploying the release."""
    spec = change.spec
    if spec.removes:
        effects = "; ".join(removal_effects(spec.release, spec.removal))
        text = effects if spec.removal else "Remove: the application is uninstalled"
        yield unusual(Part.REQUEST, "Action", text, removal_noun(spec.removal))
    if spec.earlier_secrets:
        text = "a rollback under this change does not keep those that run"
        yield unusual(Part.REQUEST, "Asks for the earlier secret values", text, "asks for earlier secret values")
    has_ended = " (ended with the change at the latest)" if change.status.has_ended else ""
    for access in spec.access:
        yield unusual(Part.REQUEST, "Temporary access", describe_access(access) + has_ended, "grants temporary access")
    if (override := spec.freeze_override) is not None:
        windows = ", ".join(override.windows)
        text = f"{windows}: {override.justification}"
        yield unusual(Part.REQUEST, "Freeze exceptions requested", text, f"requests an exception from {windows}")
    for accepted in spec.accept_drift:
        text = f"overwrites what was changed by hand in {accepted.environment} ({short_digest(accepted.drift)[:12]})"
        yield unusual(Part.REQUEST, "Accepts drift", text, "overwrites a change by hand")
    if spec.revert_drift is not None:
        text = f"restores what was last promoted ({short_digest(spec.revert_drift.drift)[:12]})"
        yield unusual(Part.REQUEST, "Reverts drift", text)
    if may_skip := change.status.may_skip:
        skipped = ", ".join(text for gate, text in SKIPPED.items() if gate in may_skip)
        yield unusual(Part.REQUEST, "May skip", skipped)
    for text, ways_past in describe_closed_gates(change):
        yield Statement(Part.REQUEST, Weight.UNUSUAL, "Also held by", text, ways_past)


def describe_access(access: TemporaryAccess) -> str:
    """Describe temporary access by its level, environment, duration, and who gets it."""
    names = (f"{each.kind} {f'{each.namespace}/' if each.namespace else ''}{each.name}" for each in access.subjects)
    return f"{access.level} in {access.environment} for {access.duration}: {', '.join(names)}"


def _route(change: ChangeRequest) -> Iterator[Statement]:
    spec, route = change.spec, change.status.route
    follows_from_type = route is not None and not {route.kind, route.requested}.isdisjoint(_ROUTES_OF_TYPES)
    # The incident and the lateness are topics already.
    route_topics = [route.message] if route and spec.type is not ChangeType.EMERGENCY and not spec.replaces else []
    for label, text in route_rows(change):
        topics = {"Route": route_topics, "Late": [f"late: {text}"], "Warnings": change_warnings(change)}.get(label, ())
        weights = {"Route": Weight.DETAIL if follows_from_type else Weight.UNUSUAL, "Together with": Weight.KEY}
        yield Statement(Part.REQUEST, weights.get(label, Weight.UNUSUAL), label, text, topics=tuple(topics))
    if route is not None and route.kind is RouteKind.VALUES:
        yield unusual(Part.REQUEST, "New values", "the release's tests and sign-offs do not cover them")
    if spec.hotfix is not None:
        yield unusual(Part.REQUEST, "Hotfix for", spec.hotfix.defect, f"hotfix for {spec.hotfix.defect}")


def _departures(change: ChangeRequest, zone: tzinfo | None) -> Iterator[Statement]:
    """Warn if a late fix lacks the schedule, group, or rollback plan of the change for the release that it replaces."""
    spec, terms = change.spec, change.status.history.candidate if change.status.history else None
    if terms is None or spec.replaces is None:
        return
    lost = []
    if (
        terms.start
        and terms.end
        and (not spec.schedule or (spec.schedule.start, spec.schedule.end) != (terms.start, terms.end))
    ):
        lost.append(f"the schedule {period(terms.start, terms.end, zone)}")
    if others := [name for name in terms.together if name not in (spec.together or ())]:
        lost.append(f"going together with {', '.join(others)}")
    if terms.strategy and terms.strategy != (spec.rollback_plan and spec.rollback_plan.strategy):
        lost.append(f"the rollback plan {terms.strategy}")
    if lost:
        text = f"change {terms.change}, which had {'; '.join(lost)}"
        yield unusual(Part.REQUEST, "Departs from", text, f"departs from {text}")


def _about_ticket(text: str, more: Iterable[str] = (), url: str | None = None) -> Statement:
    return Statement(Part.REQUEST, Weight.DETAIL, "Ticket", text, tuple(more), url, basic=Basic.TICKET)


def _references(change: ChangeRequest) -> Iterator[Statement]:
    spec, use, ticket = change.spec, change.status.change_system, shown_ticket(change)
    if use is not None and (ticket is not None or use.ticket):
        number = (ticket.number or ticket.id) if ticket else use.ticket
        state = f", {ticket.reading.state}" if ticket and ticket.reading else ""
        problems = (each.message for each in (ticket.problem, ticket.warning) if each) if ticket else ()
        yield _about_ticket(f"{number} in {use.name}{state}", problems, use.url)
    elif spec.ticket is not None:
        yield _about_ticket(f"asks to take over {spec.ticket}")
    elif use is not None and use.needs_ticket:
        yield _about_ticket(f"not opened in {use.name} yet")
    for reference in spec.external_refs:
        yield detail(Part.REQUEST, "References", f"{reference.system} {reference.id}", url=reference.url)


def people_statements(change: ChangeRequest, zone: tzinfo | None) -> Iterator[Statement]:
    """Yield who has raised, edited, and submitted the change. Only the names from the API server are certain."""
    spec, meta = change.spec, change.metadata
    names = {
        "Requested by (as stated)": spec.requested_by,
        "Created by (authenticated)": meta.creator,
        "Edited by (authenticated)": ", ".join(sorted(meta.editors)),
        "Created": meta.creation_timestamp and moment(meta.creation_timestamp, zone),
        "Implementer": spec.implementer,
    }
    yield from (detail(Part.PEOPLE, label, text) for label, text in names.items() if text)
    for each in (each for each in change.status.submissions if not each.answers):
        yield detail(Part.PEOPLE, "Submitted by", ": ".join(filter(None, (each.by, each.comment))))


# Risk


def risk_caveat(change: ChangeRequest, story: Story) -> str:
    """Return what a reader might expect to raise the risk level, such as "but it skipped uat"; usually empty.

    The risk's points only measure what the plan changes. They are not raised, because that would void approvals.
    """
    status = change.status
    if status.risk is None or status.risk.effective is RiskLevel.HIGH:
        return ""
    caveats = []
    environments, unsigned = _skipped_in(change, Bypass.ORDER), _skipped_in(change, Bypass.SIGN_OFFS)
    if skipped := " and ".join(filter(None, (environments, unsigned and f"the sign-offs in {unsigned}"))):
        caveats.append(f"skipped {skipped}")
    elif status.not_passed and Bypass.ORDER in (status.may_skip or ()):
        caveats.append(f"is an emergency that has not passed {status.not_passed}")
    if change.spec.access:
        caveats.append(f"grants access to {', '.join(dict.fromkeys(each.environment for each in change.spec.access))}")
    targets = change.spec.environments
    events = (concern.event for concern in story.concerns if concern.event.environment in targets)
    if contained := dict.fromkeys(each.release for each in events if each.predecessor and each.type in _TAKEN_BACK):
        caveats.append(f"contains the rolled-back {', '.join(map(str, contained))}")
    return f"but it {', and '.join(caveats)}" if caveats else ""


def _skipped_in(change: ChangeRequest, gate: Bypass) -> str:
    """The earlier environments for which an emergency has skipped that gate."""
    names = dict.fromkeys(each.upstream for each in change.status.debts if each.gate == gate and each.upstream)
    return ", ".join(reversed(names))


def risk_reasons(change: ChangeRequest) -> list[str]:
    """Return the reasons for the change's risk level."""
    risk, plans = change.status.risk, change.status.plans
    if risk is None:
        return []
    computed = plans[0].risk_reasons if len(plans) == 1 and plans[0].risk_reasons else risk.reasons
    is_declared = risk.declared is not None and risk.declared.rank > risk.computed.rank
    return [*([f"declared {risk.effective.value} by the requester"] if is_declared else []), *computed]


def risk_statements(
    change: ChangeRequest, risk: str, pattern: StandardChange | None, stack: str | None
) -> Iterator[Statement]:
    """Yield the change's risk and impact. ``pattern`` is the StandardChange that it follows, if that was read."""
    spec, computed, declared = change.spec, change.status.risk, change.spec.risk
    is_high = computed is not None and computed.effective is RiskLevel.HIGH
    yield replace(key(Part.RISK, "Risk", risk), topics=(HIGH_RISK,) if is_high else ())
    # The reasons of a bulk change name the objects of all stacks.
    if stack is None and (reasons := "; ".join(risk_reasons(change))):
        yield key(Part.RISK, "Computed from", reasons)
    if declared is not None and declared.impact is not None:
        yield detail(Part.RISK, "Declared", f"impact {declared.impact}, likelihood {declared.likelihood}")
    if declared is not None and declared.assessment:
        yield key(Part.RISK, "Assessment", declared.assessment)
    impact, security = spec.impact or Impact(), stated_security_impact(change)
    if security is None and spec.standard_change_ref is not None:
        # The board has stated it when it approved the pattern.
        security = pattern.spec.security_impact if pattern else f"see standard change {spec.standard_change_ref.name}"
    stated = {
        "Impact on security": security,
        "Impact on customers": impact.customers,
        "Expected downtime": impact.downtime,
    }
    for label, text in stated.items():
        yield key(Part.IMPACT, label, text) if text else detail(Part.IMPACT, label, NOT_STATED)
    if impact.services:
        yield detail(Part.IMPACT, "Services", ", ".join(impact.services))


def way_back_statement(change: ChangeRequest, zone: tzinfo | None) -> Statement:
    """Describe the change's rollback plan."""
    plan = change.spec.rollback_plan
    if plan is None:
        return key(Part.WAY_BACK, "Rollback", NOT_STATED)
    until = f", until {moment(plan.until, zone)}" if plan.until else ""
    steps = (f"{number}. {step}" for number, step in enumerate(plan.steps, 1))
    return key(Part.WAY_BACK, "Rollback", f"{_STRATEGIES[plan.strategy]} ({plan.strategy}){until}", steps)


# Time


def time_statements(change: ChangeRequest, zone: tzinfo | None) -> Iterator[Statement]:
    """Yield when the change may start, and the holds, conflicts, and freezes that affect that."""
    spec, status = change.spec, change.status
    schedule = schedule_of(change, zone)
    # Once it was used, people want to know when it ran.
    yield (detail if status.used_by else key)(Part.TIME, "Schedule", schedule or NO_SCHEDULE)
    if spec.hold is not None:
        yield unusual(Part.TIME, "On hold", spec.hold.reason)
    if spec.cancel is not None:
        # A change that has ended cannot be edited, so its last editor has canceled it.
        editor = change.metadata.last_editor
        yield unusual(Part.TIME, "Canceled", f"{spec.cancel.reason} (by {editor})" if editor else spec.cancel.reason)
    if status.conflicts:
        others = ", ".join(dict.fromkeys(each.change for each in status.conflicts))
        yield unusual(Part.TIME, "Conflicts", conflicts(change, zone), f"conflicts with {others}")
    if status.freezes:
        topics = ["a freeze covers its schedule"] if any(each.closes_schedule for each in status.freezes) else []
        yield unusual(Part.TIME, "Freezes", "; ".join(freezes_in_schedule(change, zone)), *topics)


def schedule_of(change: ChangeRequest, zone: tzinfo | None) -> str:
    """Describe the change's schedule and train; empty if it has neither."""
    schedule, train = change.spec.schedule, change.status.train
    parts = [period(schedule.start, schedule.end, zone)] if schedule else []
    if train is not None:
        parts.append(f"with train {train.name}, from {moment(train.start, zone)}")
    elif (history := change.status.history) is not None and history.train:
        parts.append(f"with train {history.train}")
    return ", ".join(parts)


def period(start: datetime, end: datetime | None, zone: tzinfo | None) -> str:
    if end is None:
        return f"{moment(start, zone)} until lifted"
    begins, ends = start.astimezone(zone), end.astimezone(zone)
    return f"{begins:%Y-%m-%d %H:%M} to {f'{ends:%H:%M %Z}' if begins.date() == ends.date() else moment(end, zone)}"


def conflicts(change: ChangeRequest, zone: tzinfo | None) -> str:
    """Describe the other changes at the same time, and the next free slot."""
    texts = [
        f"{each.change} in {each.environment}, {period(each.start, each.end, zone)}"
        f"{', which goes first' if each.goes_first else ''}"
        for each in change.status.conflicts
    ]
    slot = change.status.next_free_slot
    if texts and slot is not None:
        texts.append(f"next free slot: {period(slot.start, slot.end, zone)}")
    return "; ".join(texts) or "none"


def freezes_in_schedule(change: ChangeRequest, zone: tzinfo | None) -> Sequence[str]:
    """Describe each freeze during the change's schedule."""
    return [
        f"{each.freeze} ({each.reason}) in {each.environment}, {period(each.start, each.end, zone)}"
        f"{'; NOTHING CAN START IN THIS SCHEDULE' if each.closes_schedule else ''}"
        for each in change.status.freezes
    ]
