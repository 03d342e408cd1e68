"""What follows when a step asks for another version than a release, whichever gate or event has caused that."""

from collections.abc import Iterator
from datetime import datetime

from lockflight.api.common import Tier
from lockflight.api.next_steps import DELIVERY_TEAM, NextStep, StepAction
from lockflight.api.release import Release, ReleaseType
from lockflight.policy.changes.following import Follower
from lockflight.policy.changes.route_advice import change_command
from lockflight.policy.changes.route_status import takes_train
from lockflight.policy.steps.destinations import unused_in
from lockflight.policy.terms.build_steps import fixed_version
from lockflight.policy.terms.commands import create_release_command
from lockflight.policy.terms.versions import parse_version, version_order


def builds_a_version(setback: NextStep) -> bool:
    """Whether the step asks for another version, and not only for another attempt with the same one."""
    return setback.action in (StepAction.END, StepAction.REPAIR)


def may_fix(other: Release, failed: Follower, *, is_final: bool) -> bool:
    """Whether ``other`` counts as the fix of a release that has had a setback.

    Nothing says what a build fixes, so this goes by two signs: it is a patch of the failed release, and it was built
    after the last promotion of that ended. One of them is enough if the setback ``is_final``.
    """
    release = failed.release
    if other.status.digest is None or version_order(other.spec.version) <= version_order(release.spec.version):
        return False
    if any(each.release == release.metadata.name for each in other.status.late_for or ()):
        return True
    own, theirs = parse_version(release.spec.version), parse_version(other.spec.version)
    is_patch = (own.major, own.minor) == (theirs.major, theirs.minor)
    times = filter(None, (release.metadata.creation_timestamp, *(p.status.finished_at for p in failed.promotions)))
    built = other.metadata.creation_timestamp
    is_newer = built is not None and all(built >= each for each in times)
    if not is_final:
        return is_patch and is_newer
    return is_patch or (is_newer and release.spec.based_on is None)


def keeping_its_route(setback: NextStep, failed: Follower, now: datetime) -> NextStep:
    """The step with what the next version needs so that it goes live no later than the failed one would have."""
    release = failed.release
    meta, base = release.metadata, release.spec.based_on
    builds = setback.command == create_release_command(meta.namespace, release.spec.application)
    if base is not None and release.spec.type is ReleaseType.HOTFIX:
        return setback.with_fields(command=f"{setback.command} --hotfix-of {base.name}") if builds else setback
    train = next((each for each in release.status.trains if each.cut_off <= now < each.production_until), None)
    routes = (each.spec.routes for each in failed.environments.values())
    if train is None or not takes_train(release) or not any(each and each.replacement_approvals for each in routes):
        return setback
    late = f"a fix is past the cut-off of train {train.name}, unless its change is raised with --replaces {meta.name}"
    return setback.with_fields(why=f"{setback.why}; {late}" if setback.why else late)


def going_on(setback: NextStep, fix: Release, steps: list[NextStep]) -> list[NextStep]:
    """The ``steps`` of the fix in place of the one that has asked for it. An end stays one, but says how to go on."""
    name, meta = fix.metadata.name, fix.metadata
    link = f"{name} was built after this setback: {setback.why}"
    linked = [each.with_fields(why=f"{each.why}; {link}" if each.why else link) for each in steps]
    # The first one keeps the rank of the setback.
    linked[:1] = [each.with_fields(instead_of=each.instead_of or setback.instead_of) for each in linked[:1]]
    if setback.action is not StepAction.END:
        return linked or [setback]
    if not linked or not linked[0].action.needs_people or linked[0].action is StepAction.END:
        what, command = f"go on with {name} instead", f"lockflight -n {meta.namespace} why {name}"
        return [setback.with_fields(who=DELIVERY_TEAM, what=what, command=command, kubectl=None)]
    first, *others = linked
    ending = {"action": StepAction.END, "object": setback.object, "environment": setback.environment}
    return [first.with_fields(**ending, gate=setback.gate, reason=setback.reason), *others]


def after_rollback(follower: Follower) -> Iterator[NextStep]:
    """The step for a release that was rolled back, until a change asks for it or production has a higher version."""
    release = follower.release
    for passage in () if any(map(unused_in, follower.changes)) else release.status.environments:
        effective = follower.environments.get(passage.name)
        if not passage.rolled_back_at or not effective or effective.spec.tier is not Tier.PRODUCTION:
            continue
        targets = effective.environment.targets_of(release.spec.application) if effective.environment else ()
        if targets and all(version_order(each.version) < version_order(release.spec.version) for each in targets):
            raising = f"raise a new change: {change_command(release, passage.name)}"
            again = raising if effective.spec.change_control else "promote it again"
            why = f"it was rolled back in {passage.name}; only if the release was not at fault, {again}"
            yield fixed_version(release, f"because {release.metadata.name} was rolled back").with_fields(why=why)
            return
