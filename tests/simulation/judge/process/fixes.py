"""Which fixes and rollbacks a release would undo, from when it was built, what it was built from, and its values."""

from collections.abc import Iterator

from tests.simulation.judge.model import PRODUCTION
from tests.simulation.judge.process.facts import Change, Facts, Promotion, Release, Target

_ROUTES = ("Emergency", "Hotfix", "Standard", "Values")


def deployments(target: Target) -> list[Promotion]:
    """The promotions with which fixes have reached production."""
    verified = (each for each in target.started if each.verified_at and not each.is_rollback)
    return [each for each in verified if each.route in _ROUTES and each.replaces is not each.release]


def declares(facts: Facts, release: Release, other: Release) -> bool:
    """Whether it is based on the other one, or includes it."""
    parts = [facts.releases[name] for name in (*release.spec.get("includes", ()), release.base) if name]
    return release is other or any(declares(facts, each, other) for each in parts)


def contains(facts: Facts, release: Release, other: Release, *, is_strict: bool) -> bool:
    """An ordinary build has the code of all that was built before it. Within one second, either may be the first."""
    release, other = facts.twins(release)[0], facts.twins(other)[0]
    if declares(facts, release, other):
        return True
    if release.base:
        return contains(facts, facts.releases[release.base], other, is_strict=is_strict)
    return release.built > other.built if is_strict else release.created >= other.created


def undone_by(facts: Facts, release: Release) -> Iterator[Release]:
    """The fixes that production has, and that it certainly lacks."""
    target = facts.target(release, PRODUCTION)
    if target.runs is None:
        return
    for promotion in deployments(target):
        fix = promotion.release
        if fix.spec.get("type") == "Config":
            before = facts.releases[fix.base].setting
            is_reverted = release.setting == before != target.runs.setting
            if is_reverted and not _is_ordinary_for(release, promotion, target):
                yield fix
        elif contains(facts, target.runs, fix, is_strict=True) and not contains(facts, release, fix, is_strict=False):
            yield fix


def perhaps_undone_by(facts: Facts, release: Release) -> Iterator[Release]:
    """Also the fixes that production may have lost in another way than by a rollback."""
    target = facts.target(release, PRODUCTION)
    for promotion in (each for each in target.started if each.route in _ROUTES or each.release.base):
        fix, known = promotion.release, target.last_known
        later = (each for each in target.started if each.started > promotion.started)
        is_rolled_back = any(each.undoes is fix and each.phase == "Succeeded" for each in later)
        if promotion.is_rollback or is_rolled_back:
            continue
        has_values = known is None or release.base == known.name or release.setting == known.setting
        if not has_values or not contains(facts, release, fix, is_strict=True):
            yield fix


def taken_back(facts: Facts, change: Change, *, is_strict: bool) -> Iterator[tuple[Promotion, Release]]:
    """The rollbacks and back-outs after which somebody has to look at the change, each with what it took back."""
    release, started = change.release, facts.target(change.release, PRODUCTION).started
    for promotion in started:
        gone = _taken_back_by(promotion, is_strict=is_strict)
        if gone is None or gone is release:
            continue
        live = [each for each in started if each.started > promotion.started and each.verified_at]
        if any(each.release.order == gone.order for each in live):
            continue
        if is_strict:
            is_older = not promotion.ended or release.built < promotion.ended
            is_answered = False
        else:
            is_older = promotion.started_at is not None and release.created < promotion.started_at
            words = (word for each in live if each.change and not each.is_rollback for word in each.change.words)
            is_answered = any(each.moment > promotion.started for each in words)
        if (is_older and release.order >= gone.order) or (change.type == "Standard" and not is_answered):
            yield promotion, gone


def _taken_back_by(promotion: Promotion, *, is_strict: bool) -> Release | None:
    if promotion.is_rollback:
        gone = promotion.undoes
        is_certain = gone is not None and gone.order > promotion.release.order and promotion.phase == "Succeeded"
        return gone if is_certain or is_strict else None
    if is_strict:
        return promotion.release if promotion.is_removal or promotion.phase != "Succeeded" else None
    is_new = promotion.replaces is None or promotion.replaces.order < promotion.release.order
    return promotion.release if promotion.phase == "RolledBack" and is_new else None


def _is_ordinary_for(release: Release, fix: Promotion, target: Target) -> bool:
    """Whether it was built after a train had brought that fix along. Its values are then the team's business."""
    later = (each for each in target.started if each.started > fix.started and each.verified_at)
    return any(each.route not in _ROUTES and each.release.built < release.built for each in later)
