"""Decides when a promotion has to give way to more important work on its target.

In production, planned work waits for an open emergency or rollback. In a test environment, an automatic promotion waits
while another release is being tested there. Newer builds wait for an external test only for its ``protectedFor``: with
its whole ``timeout``, one crashed pipeline would stop a service for days. ``s`` is the gates' input.
"""

from collections.abc import Iterator
from datetime import datetime

from lockflight.api import reasons
from lockflight.api.common import Tier, parse_duration
from lockflight.api.next_steps import DELIVERY_TEAM, StepAction, StepObject
from lockflight.api.promotion import Action, Promotion
from lockflight.api.release import Release, ReleaseType
from lockflight.policy.changes.covered_rollback import undoes_installation
from lockflight.policy.common.commands import promote_command
from lockflight.policy.common.gate_steps import in_progress
from lockflight.policy.common.steps import patch_spec, step
from lockflight.policy.common.verdicts import Verdict, format_utc, waiting
from lockflight.policy.history.soak_time import soak_ends_at
from lockflight.policy.promotions.external_steps import external_verifications, running_verifications
from lockflight.policy.promotions.gate_input import GateInput, PartialInput
from lockflight.policy.promotions.incidents import OpenIncident
from lockflight.policy.promotions.precedence import Rank, is_approved, open_incidents, rank_of
from lockflight.policy.promotions.queue import (
    approved_and_waiting,
    next_to_be_tested,
    removes_drift,
    yields_to_approval,
)
from lockflight.policy.releases.routes.route import route_of
from lockflight.policy.releases.routes.status import takes_train
from lockflight.policy.releases.routes.two_lines import displaced_release, is_on_its_way, tests_under_way
from lockflight.policy.targets.handovers import is_automatic


def incidents_ahead(s: PartialInput, now: datetime) -> list[OpenIncident]:
    """The incidents that a promotion waits for: those of its service, of its group, and of what these require."""
    incidents = list(open_incidents(s, now))
    if not incidents or s.release is None or s.effective is None or s.request.has_begun:
        return []
    if rank_of(s, s.request, now) is Rank.INCIDENT or s.adopts or removes_drift(s) or undoes_installation(s, now):
        return []
    group = (s.release, *(each.release for each in (s.objects.companions.others if s.objects.companions else ())))
    is_removal = s.request.action is Action.REMOVE
    required = () if is_removal else (row.application for each in group for row in each.spec.requires)
    names = {name for each in (*group, *required) for name in s.effective.names_of(each)}
    return [each for each in incidents if each.application in names]


def waits_for_incident(s: GateInput, now: datetime) -> Verdict | None:
    """Return a verdict while planned work has to leave production to an emergency or a rollback."""
    if (first := next(iter(incidents_ahead(s, now)), None)) is None:
        return None
    command = f"lockflight -n {s.stack}"
    kind, ending = "rollback", f"{command} abort {first.name}"
    if first.is_emergency:
        kind, ending = "emergency", f"{command} change cancel {first.name} --reason WHY"
    message = (
        f"{kind} {first.name} of {first.application} goes first, until it is deployed or has ended, and at most until "
        f"{format_utc(first.until)}: see {command} why {first.name}; if it is no longer needed, run {ending}"
    )
    # An emergency may have no promotion yet, so its release says what it needs.
    ahead = ("Release", first.release) if first.is_emergency else ("Promotion", first.name)
    wait = in_progress(s.request, f"{kind} {first.name}, which goes first").with_fields(at=first.until)
    verdict = waiting(reasons.INCIDENT_GOES_FIRST, message, wait, retry_at=first.until)
    return verdict.behind(StepObject(kind=ahead[0], namespace=s.stack, name=ahead[1]))


def gives_way(s: GateInput, now: datetime) -> Verdict | None:
    """Return a verdict while an automatic promotion would cut short what others test; otherwise None.

    Displacing a test is a person's decision, so a promotion that somebody has created or confirmed never gives way. One
    that follows its route (``spec.follows``) waits for confirmation before it displaces a higher version, and for the
    tests of releases of at least its own rank. Other automatic ones also wait for protected verifications.
    """
    promotion, release = s.request.promotion, s.release
    if promotion is None or s.effective.spec.tier is Tier.PRODUCTION:
        return None
    spec = promotion.spec
    if not is_automatic(s) or spec.confirmed or s.request.action is not Action.DEPLOY or s.request.has_begun:
        return None
    command = promote_command(s.stack, release.metadata.name, s.effective.name)
    higher = displaced_release(s) if spec.follows is not None else None
    # A release that was given up delays no other.
    if higher is not None and higher.metadata.name not in s.objects.given_up:
        request, name = s.request, higher.metadata.name
        what = f"confirm that {request.release} enters {request.environment}"
        kubectl = patch_spec(request.subject, {"confirmed": True}) if request.promotion else None
        confirm = step(
            StepAction.PROMOTE, DELIVERY_TEAM, what, request.subject, displaces=name, command=command, kubectl=kubectl
        )
        message = f"it would displace {name}, which is a person's decision"
        return waiting(reasons.WOULD_DISPLACE, message, confirm).because_of(higher)
    tests = [] if spec.follows else list(_protected_verifications(s, release, now))
    # Integration takes every build, and a fix whose change asks for a route enters wherever builds do.
    is_ranked = spec.follows or (s.effective.spec.tier.rank > Tier.INTEGRATION.rank and not s.objects.route_changes)
    if is_ranked:
        own = rank_of(s, s.request, now)
        tests = [*(each for each in tests_for_changes(s, now) if rank_of(s, each[0], now) <= own), *tests]
    # An approved release does not wait for the test of a lower release that it replaces on the same train.
    if is_approved(s, release.metadata.name):
        tests = [each for each in tests if not yields_to_approval(s, each[0])]
    for other, until in tests:
        end = f", at most until {format_utc(until)}" if until else ""
        message = f"{other} is being tested here{end}: wait, or displace it with {command}"
        under_test = (each for each in tests_under_way(s) if each.spec.release_ref.name == other)
        wait = in_progress(s.request, f"the test of {other} in {s.effective.name}").with_fields(at=until)
        return waiting(reasons.TEST_IN_PROGRESS, message, wait, retry_at=until).behind(*under_test)
    # Nothing is being tested, but another release has the first claim to the environment.
    if is_ranked and (ahead := next_to_be_tested(s, now) or place_kept(s, now)) is not None:
        message = f"{ahead.spec.release_ref.name} is next to be tested here: wait, or go ahead with {command}"
        wait = in_progress(s.request, f"the test of {ahead.spec.release_ref.name} in {s.effective.name}")
        return waiting(reasons.TEST_IN_PROGRESS, message, wait).behind(ahead)
    return None


def place_kept(s: PartialInput, now: datetime) -> Promotion | None:
    """Return the waiting promotion of an approved, lower release, which is tested first unless ours is a fix."""
    is_ordinary = not s.objects.route_changes and rank_of(s, s.request, now) is not Rank.INCIDENT
    is_for_tests = s.request.environment not in s.objects.production_environments
    return approved_and_waiting(s, now) if is_ordinary and is_for_tests else None


def displaced_by_approval(s: PartialInput, now: datetime) -> str | None:
    """Return the approved release that holds this environment only until the requested release is approved, too."""
    kept = place_kept(s, now)
    names = [*(name for name, _ in tests_for_changes(s, now)), *([kept.spec.release_ref.name] if kept else ())]
    return next((name for name in names if yields_to_approval(s, name)), None)


def _protected_verifications(s: GateInput, release: Release, now: datetime) -> Iterator[tuple[str, datetime | None]]:
    """The releases whose results are awaited, each with the end of its protection. No fix waits for them."""
    for peer in tests_under_way(s):
        awaited, since = (
            {each.name for each in running_verifications(peer.status.verification)},
            peer.status.deployed_at,
        )
        checks = external_verifications(peer, s.effective)
        periods = [
            parse_duration(each.protected_for) for name, each in checks if each.protected_for and name in awaited
        ]
        if since is not None and periods and now < since + max(periods):
            route = route_of(s, now)
            if route.is_usual and route.request is None and release.spec.type is not ReleaseType.HOTFIX:
                yield peer.spec.release_ref.name, since + max(periods)


def tests_for_changes(s: PartialInput, now: datetime) -> Iterator[tuple[str, datetime | None]]:
    """The other releases with a submitted change that still need their verification, sign-off, or soak here."""
    release, environment = s.release, s.request.environment
    if release is None or environment in s.objects.production_environments:
        return
    under_test = {each.spec.release_ref.name for each in tests_under_way(s)}
    running = (each.release for each in s.environment.targets_of(release.spec.application)) if s.environment else ()
    replaced = {each.spec.replaces.release for each in s.objects.route_changes if each.spec.replaces}
    for name in sorted({*under_test, *running} - {release.metadata.name, *replaced, *s.objects.given_up}):
        other = s.objects.releases_by_name.get(name)
        if other is None or rank_of(s, name, now) is Rank.BUILD or not is_on_its_way(s, other):
            continue
        if name in under_test:
            yield name, None
        elif (end := _end_of_soak(s, other, environment)) is not None and now < end:
            yield name, end


def urgent_test(s: PartialInput, now: datetime) -> tuple[str, datetime | None] | None:
    """Return the first of ``tests_for_changes`` that outranks the request, or has its rank but alone needs no train."""

    def urgency(rank: Rank, release: Release) -> tuple[Rank, bool]:
        return rank, takes_train(release)

    if s.release is None:
        return None
    own, releases = urgency(rank_of(s, s.request, now), s.release), s.objects.releases_by_name
    tests = tests_for_changes(s, now)
    return next(((name, end) for name, end in tests if urgency(rank_of(s, name, now), releases[name]) < own), None)


def _end_of_soak(s: PartialInput, release: Release, environment: str) -> datetime | None:
    soaks = [each.effective.spec.soak for each in s.objects.destinations if environment in each.effective.promotes_from]
    required = max(map(parse_duration, filter(None, soaks)), default=None)
    deployment_record = next(
        (each for each in release.status.environments if each.name == environment and each.signed), None
    )
    if not required or deployment_record is None or deployment_record.running_since is None:
        return None
    return soak_ends_at(deployment_record, deployment_record.running_since, required)
