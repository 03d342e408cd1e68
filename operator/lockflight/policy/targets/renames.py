"""Works out which applications of an environment were renamed or have left it, for the environment's status.

A "departure" is a removal, or a handover, which stops managing an application but leaves it running. If another
application then takes over the same Helm release, that is a "rename" instead. Only ``service_of`` interprets these
lists.
"""

from collections.abc import Iterable, Iterator, Mapping, Sequence

from lockflight.api.common import Tier
from lockflight.api.environment import Environment, RemovedTarget, TargetStatus
from lockflight.api.promotion import Action, Phase, Promotion
from lockflight.api.release import Release
from lockflight.api.services import Departure, Rename
from lockflight.policy.promotions.progress import execution_start, start_order
from lockflight.policy.promotions.waves import last_removals
from lockflight.policy.releases.services import service_of
from lockflight.policy.releases.versions import is_version, version_order


def with_service_pasts(
    environment: Environment,
    stack: Iterable[Environment],
    promotions: Sequence[Promotion],
    running: Sequence[TargetStatus],
    releases: Mapping[str, Release],
    recorded: Iterable[RemovedTarget] = (),
) -> Environment:
    """The environment with what its promotions and the other environments have shown since its status was written.

    ``running`` is what runs now. Of ``releases``, only those of the removals are needed. ``recorded`` are
    the removals in the audit trail: earlier versions noted none of this, and their promotions may be gone.
    """
    created_at, existing = environment.metadata.creation_timestamp, {each.metadata.uid for each in promotions}
    pruned = [
        each
        for each in recorded
        if each.promotion_uid not in existing and each.removed_at >= (created_at or each.removed_at)
    ]
    renames = _renames(environment, stack, last_removals(pruned, promotions).values(), running)
    renamed_at = {each.former_name: each.renamed_at for each in renames if each.renamed_at}
    departures = [
        each
        for each in _departures(environment, promotions, releases, pruned)
        # An application that was renamed has not left: it goes on under its new name.
        if not (each.application in renamed_at and renamed_at[each.application] >= each.left_at)
    ]
    status = environment.status.with_fields(renames=tuple(renames) or None, departures=tuple(departures) or None)
    return environment.with_fields(status=status)


def after_removals(
    environment: Environment, promotions: Iterable[Promotion], releases: Mapping[str, Release], release: Release
) -> Environment:
    """The environment as its status is about to be, if the release's service has only just left."""
    removals = [each for each in promotions if is_departure(each)]
    if not removals:
        return environment
    shown, rows = environment.status.departures or (), environment.status.targets
    names = service_of(environment, release.spec.application).names
    noted = with_service_pasts(environment, (), removals, rows, releases).status
    left_at = {each.application: each.left_at for each in noted.departures or () if each not in shown}
    gone = [
        row for row in rows if row.application in left_at.keys() & names and row.deployed_at <= left_at[row.application]
    ]
    return environment.with_fields(status=noted.with_fields(targets=tuple(row for row in rows if row not in gone)))


def is_departure(promotion: Promotion) -> bool:
    """Whether it has removed or handed over a service. Removing an old copy, or a back-out, does not."""
    spec, status = promotion.spec, promotion.status
    has_removed = spec.action is Action.REMOVE and status.phase is Phase.SUCCEEDED and status.execution is not None
    # An emergency that removes a first deployment counts as a rollback, but it is a decision of its own, too.
    is_back_out = status.authorization is not None and bool(status.authorization.back_out)
    return has_removed and not (spec.left_in or is_back_out)


def _renames(
    environment: Environment,
    stack: Iterable[Environment],
    removals: Iterable[RemovedTarget],
    running: Sequence[TargetStatus],
) -> list[Rename]:
    """Return the renames of other environments, then this one's, oldest first. Those in tier Local do not spread."""
    others = (each for each in stack if each.spec.tier is not Tier.LOCAL)
    elsewhere = (each.with_fields(renamed_at=None) for other in others for each in other.status.renames or ())
    known = environment.status.renames or ()
    unnoted = (each for each in removals if not _is_noted(each, known))
    new = _takeovers((*(environment.status.removed_targets or ()), *unnoted), running)
    renames = {(each.former_name, each.application): each for each in (*elsewhere, *known, *new)}
    return [each for _, each in sorted(renames.items(), key=lambda item: (_timestamp(item[1]), item[0]))]


def _timestamp(rename: Rename) -> float:
    return rename.renamed_at.timestamp() if rename.renamed_at else 0


def _is_noted(handover: RemovedTarget, renames: Iterable[Rename]) -> bool:
    times = (each.renamed_at for each in renames if each.former_name == handover.application)
    return any(renamed_at is not None and renamed_at >= handover.removed_at for renamed_at in times)


def _takeovers(handovers: Iterable[RemovedTarget], running: Sequence[TargetStatus]) -> Iterator[Rename]:
    for handover in handovers:
        kept = {each.helm_release for each in handover.kept_running or ()}
        for row in running if kept else ():
            has_followed = row.namespace == handover.namespace and row.deployed_at >= handover.removed_at
            has_taken = row.verified_at is not None and any(each.helm_release in kept for each in row.revisions)
            if has_followed and has_taken and row.application != handover.application:
                yield Rename(former_name=handover.application, application=row.application, renamed_at=row.deployed_at)


def _departures(
    environment: Environment,
    promotions: Sequence[Promotion],
    releases: Mapping[str, Release],
    pruned: Iterable[RemovedTarget],
) -> list[Departure]:
    """Return each application's last departure, oldest first. It stays after a return, which may be rolled back."""
    last = {each.application: each for each in environment.status.departures or ()}
    for promotion in sorted(filter(is_departure, promotions), key=start_order):
        application, left_at = promotion.application, execution_start(promotion)
        known = last.get(application)
        if known is None or (known.promotion_uid != promotion.metadata.uid and known.left_at <= left_at):
            last[application] = Departure(
                application=application,
                version=_last_version(environment, promotion, releases),
                left_at=left_at,
                promotion_uid=promotion.metadata.uid,
                handed_over=promotion.spec.hands_over or None,
            )
    existing = {each.metadata.uid for each in promotions}
    removals = (*pruned, *(environment.status.removed_targets or ()))
    for removal in sorted(removals, key=lambda each: each.removed_at, reverse=True):
        is_back = bool(environment.targets_of(removal.application))
        if not (removal.application in last or removal.promotion_uid in existing or removal.rollback or is_back):
            last[removal.application] = Departure(
                application=removal.application,
                left_at=removal.removed_at,
                promotion_uid=removal.promotion_uid,
                handed_over=bool(removal.kept_running) or None,
            )
    return sorted(last.values(), key=lambda each: (each.left_at, each.application))


def _last_version(environment: Environment, removal: Promotion, releases: Mapping[str, Release]) -> str | None:
    """Return the highest version that ran before the removal, or else that of the release that the removal names."""
    rows = environment.targets_of(removal.application)
    before = [row for row in rows if row.deployed_at <= execution_start(removal)]
    shown = (version for row in before for version in (row.version, *row.running_versions))
    release = releases.get(removal.spec.release_ref.name)
    return max(filter(is_version, shown), key=version_order, default=release.spec.version if release else None)
