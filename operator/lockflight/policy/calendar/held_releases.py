"""Lists the releases that a freeze holds back: those of changes scheduled during it, and of promotions that wait."""

from collections.abc import Iterable, Iterator, Sequence
from itertools import product

from lockflight.api.changerequest import ChangeRequest, Schedule
from lockflight.api.environment import Environment
from lockflight.api.freezewindow import FreezeWindow
from lockflight.api.promotion import Action, Phase, Promotion
from lockflight.api.release import Release
from lockflight.policy.calendar.windows import Target, freeze_occurrences, freeze_selects


def held_releases(
    freeze: FreezeWindow,
    changes: Sequence[ChangeRequest],
    promotions: Iterable[Promotion],
    releases: Iterable[Release],
    environments: Iterable[Environment],
) -> list[str]:
    """What the freeze holds back, such as ``payments-2.4.0 in payments/production``. Raises InvalidTime.

    These are the releases of changes that are planned during the freeze, the earliest first, and those that wait
    without a schedule.
    """
    applications = {_key(each): each.spec.application for each in releases}
    places, changes_by_key = {_key(each): each for each in environments}, {_key(each): each for each in changes}

    def selected(stack: str, release: str, names: Iterable[str], of_activity: Sequence[str] = ()) -> Iterator[str]:
        for name, application in product(names, of_activity or [applications.get((stack, release), "")]):
            if (stack, name) in places and freeze_selects(freeze, Target.of(places[stack, name], application)):
                yield f"{release} in {stack}/{name}"

    planned = []
    for (home, name), change in changes_by_key.items():
        spec = change.spec
        if spec.schedule is None or change.status.has_ended or _is_exempt(freeze, change):
            continue
        parts = [(row.stack, row.name) for row in spec.releases or ()] or [(home, spec.release or name)]
        of_activity = spec.activity.applications if spec.activity else ()
        rows = [row for stack, release in parts for row in selected(stack, release, spec.environments, of_activity)]
        if rows and _overlaps(freeze, spec.schedule):
            planned.append((spec.schedule.start, home, name, rows))
    held = [row for *_, rows in sorted(planned) for row in rows]
    for promotion in promotions:
        stack, asked = promotion.metadata.namespace, promotion.spec
        waits = promotion.status.phase in (None, Phase.WAITING, Phase.ON_HOLD) and asked.action is not Action.ROLLBACK
        own = changes_by_key.get((stack, promotion.status.change or ""))
        if waits and not (own and (own.spec.schedule or _is_exempt(freeze, own))):
            held += selected(stack, asked.release_ref.name, [asked.environment_ref.name])
    return list(dict.fromkeys(held))


def _key(obj: ChangeRequest | Environment | Release) -> tuple[str, str]:
    return obj.metadata.namespace, obj.metadata.name


def _is_exempt(freeze: FreezeWindow, change: ChangeRequest) -> bool:
    return freeze.spec.exempt is not None and change.spec.type in freeze.spec.exempt.change_types


def _overlaps(freeze: FreezeWindow, schedule: Schedule) -> bool:
    nearest = freeze_occurrences(freeze).around(schedule.start)
    return nearest.current is not None or (nearest.next is not None and nearest.next.start < schedule.end)
