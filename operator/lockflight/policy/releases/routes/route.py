"""Decides the route of a release to production: which one it takes, on whose authority, and what that exempts it from.

The usual route is the release train. An approved change can grant another: an emergency, a hotfix, a standard change,
new values, or a late fix, which replaces a release on a train after the cut-off. A hotfix, for example, may need no
train, and may "displace" a higher version in a test environment. A "destination" is a production environment.

Gates, the queue, forecasts, and advice all ask ``route_of``. It is worked out anew for each input ``s`` and time, so a
route ends with its authority. See docs/routes.md and ADR 0258. What bought software is exempt from, on any route, is
in ``bought``.
"""

from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass, replace
from datetime import datetime
from typing import Final

from lockflight.api import reasons
from lockflight.api.change_records import Bypass
from lockflight.api.changerequest import ChangeRequest
from lockflight.api.common import RoleCount, Tier, find
from lockflight.api.release import Release, ReleaseType
from lockflight.api.releasecalendar import HotfixRule, ReleaseCalendar
from lockflight.api.routes import MAX_ROUTE_TEXT, Replacement, RouteKind, RouteStatus
from lockflight.policy.approvals.decisions import change_approvals_for_target
from lockflight.policy.approvals.required import merge_role_counts
from lockflight.policy.approvals.separation_of_duties import lacks_submission
from lockflight.policy.calendar.boarding import board_late
from lockflight.policy.common.digests import change_digest
from lockflight.policy.history.helm import target_history
from lockflight.policy.promotions.gate_input import Assumption, EffectiveEnvironment, PartialInput, once_per_input
from lockflight.policy.releases.base_release import wrong_base
from lockflight.policy.releases.routes.asked import (
    AskedRoute,
    goes_back,
    has_only_new_values,
    is_production,
    needs_base,
)
from lockflight.policy.releases.routes.replacement import first_place, why_it_cannot_replace
from lockflight.policy.releases.versions import version_order
from lockflight.policy.rules.tightening import emergency_terms

_NOUNS: Final = {
    RouteKind.EMERGENCY: "an emergency",
    RouteKind.HOTFIX: "a hotfix",
    RouteKind.STANDARD: "a standard change",
    RouteKind.VALUES: "new values",
    RouteKind.ROLLBACK: "a rollback",
    RouteKind.TRAIN: "a replacement",
}
"""Each route's name in messages, in order of precedence: of several that are granted, the first counts."""


@dataclass(frozen=True, slots=True, kw_only=True)
class RouteRequest:
    """A route that was asked for, but does not hold."""

    kind: RouteKind
    problem: str

    def __str__(self) -> str:
        """What a closed gate adds to its message."""
        return f"not exempt as {_NOUNS[self.kind]}: {self.problem}"


@dataclass(frozen=True, slots=True, kw_only=True)
class Route:
    """A release's route, and what it means in the promotion's environment. The default is exempt from nothing."""

    kind: RouteKind = RouteKind.TRAIN
    authority: str = ""
    change: str | None = None
    until: datetime | None = None
    """When the authority expires."""
    needs_train: bool = True
    needs_lead_time: bool = True
    may_displace: bool = False
    """Whether it may enter a test environment that runs any higher version."""
    is_confirmed_hotfix: bool = False
    """Whether the release passes the freezes that exempt hotfixes."""
    shorter_path: HotfixRule | None = None
    """The calendar's hotfix rule, if the release only has to pass the tiers that this rule lists."""
    replaces: Replacement | None = None
    runs_here: bool = False
    """Whether the release has passed this environment and runs in it, so that only values can change."""
    request: RouteRequest | None = None

    def __str__(self) -> str:
        """The route and its authority."""
        if self.replaces is not None:
            return f"replaces {self.replaces.release} on train {self.replaces.train}: {self.authority}"
        if self.is_usual:
            return f"takes the usual route{self.note}"
        return f"goes as {_NOUNS[self.kind]}: {self.authority}"

    @property
    def is_usual(self) -> bool:
        """Whether it takes its own train, which needs nobody's permission."""
        return self.kind is RouteKind.TRAIN and self.change is None

    @property
    def is_emergency(self) -> bool:
        """Whether it is an emergency, approved or not."""
        return RouteKind.EMERGENCY in (self.kind, self.request.kind if self.request is not None else None)

    @property
    def note(self) -> str:
        """Why a route that was asked for does not help, to be appended to a message."""
        return f" ({self.request})" if self.request is not None else ""

    def status(self) -> RouteStatus:
        """The route as it is shown and recorded."""
        return RouteStatus(
            kind=self.kind,
            message=str(self)[:MAX_ROUTE_TEXT],
            change=self.change,
            replaces=self.replaces,
            needs_train=(self.kind is RouteKind.HOTFIX and self.needs_train) or None,
            requested=self.request.kind if self.request is not None else None,
        )


@once_per_input
def route_of(s: PartialInput, now: datetime, *, for_gates: bool = True) -> Route:
    """Return the route of the promotion's release.

    With ``for_gates``, the promotion's own change is mostly taken as approved: gates ChangeControl and StandardPattern
    judge it, and other gates should not repeat their objection. Pass False for what people see before the start.
    """
    if s.release is None or s.effective is None:
        return Route()
    answers = [
        _answer(request, now, is_judged_elsewhere=for_gates and request.is_own)
        for request in _requests(s, s.release, s.effective)
    ]
    routes = (each for each in answers if isinstance(each, Route))
    # An approved route goes before one that is only granted for tests, which still has its ``request``.
    permitted = min(routes, key=lambda each: each.request is not None, default=None)
    route = permitted or _without_change(s, s.release, [each for each in answers if isinstance(each, RouteRequest)])
    if returns_without_lead_time(s):
        route = replace(route, needs_lead_time=False)
    # An emergency has debts for the gates that it skips. That its release already runs must not cancel them.
    is_under_emergency = s.change is not None and s.change.is_emergency
    if not is_under_emergency and has_only_new_values(s, s.release):
        as_values = Route(kind=RouteKind.VALUES, authority=f"it already runs in {s.effective.name}")
        return replace(permitted or as_values, runs_here=True, needs_train=False)
    return route


def emergencies_ahead(s: PartialInput) -> Iterator[tuple[ChangeRequest, EffectiveEnvironment, bool]]:
    """Yield each usable emergency of the release, a production that it has yet to enter, and if it is approved."""
    for change in (each for each in s.objects.route_changes if each.is_emergency):
        request = _Request.of(s, change, is_own=False)
        if request is None or _why_unusable(request) or _has_rejection(change):
            continue
        ahead = set(change.spec.environments) - {use.environment for use in change.status.used_by}
        is_approved = isinstance(_approved_by_status(request), Route)
        yield from ((change, each, is_approved) for each in s.objects.productions_ahead if each.name in ahead)


def replacement_approvals(change: ChangeRequest, environments: Iterable[EffectiveEnvironment]) -> tuple[RoleCount, ...]:
    """Return the approvals that a change needs because its release replaces a candidate."""
    rules = (each.spec.routes for each in environments if change.spec.replaces is not None)
    return merge_role_counts(each.replacement_approvals or () for each in rules if each is not None)


def asks_to_skip_lead_time(change: ChangeRequest, effective: EffectiveEnvironment, calendar: ReleaseCalendar) -> bool:
    """Return whether the change needs no lead time in that environment once its route is permitted."""
    if change.spec.hotfix is not None:
        return calendar.spec.hotfix is not None and effective.spec.tier in calendar.spec.hotfix.tiers
    # The rules for replacements are those of production, and hold before it, too.
    is_enabled = effective.spec.tier is not Tier.PRODUCTION or bool(replacement_approvals(change, [effective]))
    return change.spec.replaces is not None and is_enabled


def returns_without_lead_time(s: PartialInput) -> bool:
    """Return whether it goes back to the verified release before the running one, and the calendar exempts that."""
    cab = s.objects.calendar.spec.cab if s.objects.calendar is not None else None
    if cab is None or not cab.exempt_rollbacks or s.release is None or not goes_back(s, s.release):
        return False
    history = target_history(s)
    running = max(map(version_order, history.last_versions()))
    earlier = (each for each in history.verified_releases() if version_order(each.spec.version) < running)
    last = next(earlier, None)
    return last is not None and history.releases.is_build(s.release, last.status.digest or "", last.spec.version)


def _returns_without_train(s: PartialInput, release: Release) -> bool:
    return s.enables(RouteKind.ROLLBACK) and goes_back(s, release)


def _without_change(s: PartialInput, release: Release, refused: Sequence[RouteRequest]) -> Route:
    """The route if no change permits a special one."""
    if _returns_without_train(s, release):
        return Route(kind=RouteKind.ROLLBACK, authority="it returns to an earlier version", needs_train=False)
    if not refused and release.spec.type is ReleaseType.HOTFIX:
        problem = f"no open change confirms that {release.metadata.name} is a hotfix"
        if len(s.objects.changes) > 1:
            problem = "several changes match: see gate ChangeControl"
        return Route(request=RouteRequest(kind=RouteKind.HOTFIX, problem=wrong_base(s) or problem))
    return Route(request=next(iter(refused), None))


@dataclass(frozen=True, slots=True, kw_only=True)
class _Request(AskedRoute):
    """A route that is asked for, with methods that build the two possible answers."""

    def permitted(self, authority: str) -> Route:
        return Route(kind=self.kind, authority=authority, change=self.name, may_displace=self.destination is not None)

    def refused(self, problem: str) -> RouteRequest:
        return RouteRequest(kind=self.kind, problem=problem)


def _requests(s: PartialInput, release: Release, effective: EffectiveEnvironment) -> list[_Request]:
    """Return the changes' requests for routes, by precedence. Before production, changes for production count, too."""
    is_controlled = effective.spec.change_control is not None
    # A back-out runs under the change of another release, whose route is not its own.
    own = (s.change,) if is_controlled and s.change and s.change.spec.release == release.metadata.name else ()
    others = () if is_controlled and is_production(s) else s.objects.route_changes
    asked = [
        *(_Request.of(s, each, is_own=True) for each in own),
        *(_Request.of(s, each, is_own=False) for each in others),
    ]
    requests = (
        each for each in filter(None, asked) if each.is_own or each.destination is not None or not is_controlled
    )
    return sorted(requests, key=lambda request: list(_NOUNS).index(request.kind))


def _answer(request: _Request, now: datetime, *, is_judged_elsewhere: bool) -> Route | RouteRequest:
    """Grant or refuse one request. ``is_judged_elsewhere`` means that another gate checks the change's approvals."""
    control = request.effective.spec.change_control
    if is_judged_elsewhere and request.kind is RouteKind.STANDARD and control and control.standard is not None:
        authority = f"standard change {request.name} needs a change window instead of a train"
        return replace(request.permitted(authority), needs_train=False)
    if (problem := _why_unusable(request) or request.obstacle) is not None:
        return request.refused(problem)
    match request.kind:
        case RouteKind.EMERGENCY:
            return _emergency(request, now)
        case RouteKind.HOTFIX:
            return _hotfix(request, now, is_judged_elsewhere=is_judged_elsewhere)
        case RouteKind.TRAIN:
            return _replacement(request, now)
        case RouteKind.VALUES if is_judged_elsewhere:
            return replace(request.permitted(f"change {request.name}"), needs_train=request.needs_train)
        case _:
            return _between_trains(request)


def _why_unusable(request: _Request) -> str | None:
    change, name = request.change, request.name
    spec, status = change.spec, change.status
    ended = status.has_ended and status.observed_generation == change.metadata.generation
    if ended or spec.cancel is not None or spec.hold is not None or change.metadata.deletion_timestamp is not None:
        return f"change {name} has ended or is on hold"
    if spec.release != request.release.metadata.name:
        return f"change {name} is for another release"
    if change.metadata.creator is None or lacks_submission(change, request.s.observed.rights.persons):
        return f"no person has submitted change {name}"
    return wrong_base(request.s) if needs_base(request.kind, request.release) else None


def _emergency(request: _Request, now: datetime) -> Route | RouteRequest:
    """Decide on an emergency's route. In its own environments, it skips gates by ``bypass`` instead, and owes them."""
    is_hotfix = request.release.spec.type is ReleaseType.HOTFIX
    if request.s.objects.production_environments.isdisjoint(request.change.spec.environments):
        return request.refused(f"emergency {request.name} is not for an environment of tier Production")
    if request.destination is None and not (is_hotfix or request.is_own):
        return request.refused(request.not_enabled)
    terms = emergency_terms((request.destination or request).effective.spec.change_control)
    may_skip_train = request.destination is not None and terms is not None and Bypass.CADENCE in terms.bypass
    needs_train = (request.is_own or not may_skip_train) and not _returns_without_train(request.s, request.release)
    # A promotion's start marks all decisions as seen without updating the condition Approved, so that may be stale.
    has_started = any(use.promotion_uid in request.s.request.own_uids for use in request.change.status.used_by)
    if request.is_own and terms is not None and (has_started or _has_unseen_decision(request.change)):
        # Gate ChangeControl counts the approvals itself, so the promotion may start before the status shows them.
        route = _approved_by(request, terms.approvals, "an emergency", now)
    else:
        route = _approved_by_status(request)
    if isinstance(route, RouteRequest):
        return _before_approval(request, route, needs_train=needs_train)
    route = replace(route, needs_train=needs_train)
    return _confirmed(request, route) if is_hotfix else route


def _hotfix(request: _Request, now: datetime, *, is_judged_elsewhere: bool) -> Route | RouteRequest:
    defect, rule = request.change.spec.hotfix.defect if request.change.spec.hotfix else "", request.hotfix_rule
    if rule is not None:
        route = _approved_by(request, rule.approvals, defect, now)
    elif is_judged_elsewhere:
        route = request.permitted(f"change {request.name} ({defect})")
    else:
        route = _approved_by_status(request)
    if isinstance(route, RouteRequest):
        return _before_approval(request, route, needs_train=rule is None)
    return route if rule is None else _confirmed(request, route)


def _confirmed(request: _Request, route: Route) -> Route:
    """The route with what the calendar grants a confirmed hotfix."""
    route, rule = replace(route, is_confirmed_hotfix=True, may_displace=True), request.hotfix_rule
    if request.needs_train:
        return route
    # Only a release of type Hotfix may skip tiers: gate Order checks its whole path again if the confirmation ends.
    shorter_path = rule if request.release.spec.type is ReleaseType.HOTFIX else None
    return replace(route, needs_train=False, needs_lead_time=False, shorter_path=shorter_path)


def _replacement(request: _Request, now: datetime) -> Route | RouteRequest:
    destination, wanted = request.destination, request.change.spec.replaces
    if destination is None or wanted is None:
        return request.refused(request.not_enabled)
    if problem := why_it_cannot_replace(request.s, request.release, wanted, destination.calendar, now):
        return request.refused(problem)
    route = _approved_by(request, destination.routes.replacement_approvals or (), "after the cut-off", now)
    if isinstance(route, RouteRequest):
        return _before_approval(request, route, needs_train=False)
    wanted = first_place(request.s, request.release, wanted)
    place = board_late(destination.calendar, wanted, now, request.release) if destination.calendar is not None else None
    until = min(filter(None, (route.until, place.production_until if place else None)), default=None)
    return replace(route, replaces=wanted, needs_lead_time=False, until=until)


def _between_trains(request: _Request) -> Route | RouteRequest:
    """Decide on the route of a standard change, or of a normal one for a Config release of what production runs."""
    route = _approved_by_status(request)
    if isinstance(route, RouteRequest):
        return _before_approval(request, route, needs_train=request.needs_train)
    return replace(route, needs_train=request.needs_train)


def _approved_by(request: _Request, needs: Sequence[RoleCount], what: str, now: datetime) -> Route | RouteRequest:
    """Count the approvals that the route itself needs. Production may need more of them."""
    s, change, name = request.s, request.change, request.name
    plan = change.status.plan_digest if change.status.plan_digest == change_digest(change.status.plans) else None
    under_its_rules = s.under_rules_of(request.destination) if request.destination else s
    count = change_approvals_for_target(under_its_rules, change, needs, plan, now=now).count(s.observed.rights, now)
    if count.rejected_by:
        return request.refused(f"change {name} was rejected by {count.rejected_by}")
    if count.complete:
        needed = sum(need.count for need in needs)
        surplus = f"; the route needs {needed} of them" if len(count.people) > needed else ""
        route = request.permitted(f"change {name} ({what}), approved by {', '.join(count.people)}{surplus}")
        return replace(route, until=count.until)
    purpose = "replacement" if request.kind is RouteKind.TRAIN else request.kind.lower()
    problem = f"change {name} lacks {purpose} approvals: it needs {count.missing}"
    return _awaiting(request, problem, count.missing_counts())


def _approved_by_status(request: _Request) -> Route | RouteRequest:
    """Grant the route if the change's status says Approved.

    Only its reconciliation compares with what production runs.
    """
    change, status = request.change, request.change.status
    subject = f"{'emergency' if change.is_emergency else 'change'} {request.name}"
    if _has_unseen_decision(change):
        return _awaiting(
            request, f"the latest decision on {subject} is still being processed", status.missing_approvals
        )
    approved = find(status.conditions, reasons.APPROVED)
    if approved is None or approved.observed_generation != change.metadata.generation or _has_rejection(change):
        return request.refused(f"{subject} is not approved")
    if approved.status != "True":
        return _awaiting(request, f"{subject} is not approved: {approved.message}", status.missing_approvals)
    pattern = change.spec.standard_change_ref
    return request.permitted(f"{subject} fits pattern {pattern.name}" if pattern else f"{subject} is approved")


def _awaiting(request: _Request, problem: str, missing: Sequence[RoleCount] | None) -> Route | RouteRequest:
    """Refuse the route for lack of approvals, or grant it in a forecast that assumes them."""
    if missing and Assumption.ROUTE in request.s.assumed:
        return request.permitted(f"change {request.name}, once it is approved")
    return request.refused(problem)


def _has_unseen_decision(change: ChangeRequest) -> bool:
    return len(change.status.observed) != len(change.status.approvals)


def _has_rejection(change: ChangeRequest) -> bool:
    return any(entry.decision == "Rejected" for entry in change.status.approvals)


def _before_approval(request: _Request, refusal: RouteRequest, *, needs_train: bool) -> Route | RouteRequest:
    """Return the route if the rules let the release be tested before its change is approved; else the refusal."""
    destination = request.destination
    if destination is None or is_production(request.s) or _has_rejection(request.change):
        return refusal
    uses_secrets = bool(destination.effective.spec.secrets(request.release.spec.application))
    needs_test_first = uses_secrets and request.change.status.plan_digest is None
    # During an incident, there is no time to have an edit of the rules approved.
    setting, by_default = destination.routes.test_before_approval, request.kind is RouteKind.EMERGENCY
    if setting or (setting is None and by_default and needs_test_first):
        route = request.permitted(f"change {request.name} is not approved yet, but may be tested first")
        return replace(route, needs_train=needs_train, request=refusal)
    if needs_test_first:
        return request.refused(
            f"{destination.effective.name} takes values from a Secret, so change {request.name} can be approved only "
            "after the tests: the platform team sets spec.routes.testBeforeApproval, in its baseline if it has one "
            "(docs/routes.md)"
        )
    return refusal
