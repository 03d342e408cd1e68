"""Ranks the promotions that want the same target: emergencies and rollbacks, then what has a change, then other builds.

An "incident" is an open emergency or rollback. Nothing waits in a queue for a lower rank, and what an incident needs
has the rank of the incident. So no two promotions wait for each other. In production, planned work also waits for an
emergency that is not ready yet, or every release train could overtake it. ``s`` is the gates' input.
"""

from collections.abc import Iterator
from datetime import datetime
from enum import IntEnum

from lockflight.api import reasons
from lockflight.api.changerequest import ChangeRequest
from lockflight.api.common import find
from lockflight.api.promotion import Action, Promotion
from lockflight.policy.common.request import Request
from lockflight.policy.promotions.gate_input import PartialInput
from lockflight.policy.promotions.incidents import OpenIncident, Work


class Rank(IntEnum):
    """The lowest value goes first."""

    INCIDENT = 0
    CHANGE = 1
    BUILD = 2


def rank_of(s: PartialInput, subject: Request | Promotion | str, now: datetime) -> Rank:
    """The rank of a promotion into the input's target, or of a release that runs there.

    Where a change is required, nothing starts without one, and no emergency without its approval. Elsewhere, an
    emergency only has its rank once it is approved. A deployment that has begun ranks at least as one with a change.
    """
    if isinstance(subject, str):
        work, rolls_back, has_begun = Work(subject), False, False
    else:
        request = subject if isinstance(subject, Request) else Request.of(subject)
        work = Work(request.release, request.action is Action.REMOVE)
        rolls_back, has_begun = request.rolls_back, request.has_begun
    if rolls_back or any(work in each.needs for each in open_incidents(s, now)):
        return Rank.INCIDENT
    changes = [each for each in s.objects.submitted_changes if Work(each.spec.release, each.spec.removes) == work]
    is_controlled = s.effective is not None and s.effective.spec.change_control is not None
    for change in (each for each in changes if each.is_emergency):
        is_for_here = is_controlled and s.request.environment in change.spec.environments
        if is_for_here or _is_approved(change):
            return Rank.INCIDENT
    needs_change = is_controlled and not isinstance(subject, str)
    return Rank.CHANGE if changes or needs_change or has_begun else Rank.BUILD


def is_approved(s: PartialInput, release: str) -> bool:
    """Whether a release that runs in the target, or is promoted there, has an approved change, and is still wanted."""
    changes = (
        each for each in s.objects.submitted_changes if Work(each.spec.release, each.spec.removes) == Work(release)
    )
    return release not in s.objects.given_up and any(map(_is_approved, changes))


def _is_approved(change: ChangeRequest) -> bool:
    approved = find(change.status.conditions, reasons.APPROVED)
    return approved is not None and approved.status == "True"


def is_abandoned(s: PartialInput, peer: Promotion, now: datetime) -> bool:
    """Whether ``peer`` is an unstarted deployment of a release that was given up, and that no incident needs."""
    is_unstarted = peer.spec.action is Action.DEPLOY and peer.status.execution is None
    return (
        is_unstarted and peer.spec.release_ref.name in s.objects.given_up and rank_of(s, peer, now) is not Rank.INCIDENT
    )


def open_incidents(s: PartialInput, now: datetime) -> Iterator[OpenIncident]:
    """The incidents of any service in the environment that hold back planned work at this time."""
    return (each for each in s.objects.incidents if each.since <= now < each.until)
