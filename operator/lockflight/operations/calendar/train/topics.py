"""Finds the reasons to discuss a release before a step for its whole train includes it, such as a hold or a failure.

An item that has such "topics" is not chosen by default.
"""

from collections.abc import Iterable, Iterator

from lockflight.api.changerequest import ChangePhase
from lockflight.api.environment import Environment
from lockflight.operations.calendar.train.listing import Member
from lockflight.policy.calendar.on_train import describe_stop
from lockflight.policy.releases.routes.status import route_warnings
from lockflight.policy.targets.health.text import TROUBLE


def topics_of(member: Member) -> Iterator[str]:
    """Yield the release's holds, and then its ``objections_to``."""
    if (hold := member.release.hold) is not None:
        yield f"is on hold: {hold.reason}"
    # While the whole train is held, its releases are still tested and approved.
    yield from (describe_stop(each) for each in member.passenger.stops if each.spec.applications)
    yield from objections_to(member)


def objections_to(member: Member) -> Iterator[str]:
    """Yield what speaks against the release besides holds, such as a rejection, a rollback, or a replacement."""
    passenger, last = member.passenger, member.changes[-1] if member.changes else None
    yield from filter(None, [passenger.left_behind])
    yield from passenger.rejections
    yield from (f"change {name} asks to replace it" for name in passenger.challengers)
    if last is not None and last.status.phase is ChangePhase.REJECTED:
        yield f"change {last.metadata.name} was rejected"
    elif last is not None and last.spec.cancel is not None:
        yield f"change {last.metadata.name} was canceled: {last.spec.cancel.reason}"
    yield from route_warnings(member.release)
    for outcome in (
        *passenger.earlier,
        *([passenger.outcome] if passenger.outcome and passenger.outcome.is_taken_back else ()),
    ):
        yield outcome.explain(member.view.zone)


def health_topics(member: Member, names: Iterable[str]) -> Iterator[str]:
    """Yield a line for each of these environments in which the release runs, and is not healthy right now."""
    environments = (member.objects.store.get(Environment, member.app.namespace, name) for name in names)
    for environment in filter(None, environments):
        targets = (each for each in environment.status.targets if member.name in each.running_releases)
        for health in filter(None, map(environment.health_of, targets)):
            if health.state in TROUBLE:
                # Without restarts and replicas, which would change the list while it is read.
                yield f"its health in {environment.metadata.name} is {health.state}"
