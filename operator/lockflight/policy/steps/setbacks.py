"""Adjusts the next steps after a "setback": a step that asks for another version, for example after a failed test.

Until that fix is built, nobody should be asked to approve the failed release. Afterward, the steps of the fix take the
place of the failed release's, so that people see how to go on.
"""

from collections.abc import Callable, Iterator, Sequence
from datetime import datetime

from lockflight.api.changerequest import ChangeRequest
from lockflight.api.common import Tier
from lockflight.api.models import Rule
from lockflight.api.next_steps import DELIVERY_TEAM, NextStep, StepAction
from lockflight.api.promotion import Promotion
from lockflight.api.release import Boarded, Release, ReleaseType
from lockflight.api.routes import Replacement
from lockflight.policy.common.commands import create_release_command
from lockflight.policy.releases.build_steps import fixed_version
from lockflight.policy.releases.failed_evidence import failed_evidence
from lockflight.policy.releases.routes.advice import change_command, place_to_take
from lockflight.policy.releases.routes.automatic import ReleaseInStack
from lockflight.policy.releases.routes.status import is_past_cut_off
from lockflight.policy.releases.versions import build_order, parse_version, version_order
from lockflight.policy.rules.approval_steps import purpose_of_edit
from lockflight.policy.rules.edits import rejection_of
from lockflight.policy.steps.changes import (
    rollbacks_elsewhere,
    with_news,
)
from lockflight.policy.steps.destinations import (
    destinations_of,
    own_changes,
    unused_in,
)
from lockflight.policy.steps.due_dates import DueDates
from lockflight.policy.steps.entering import (
    overtaken_step,
    replacing_step,
)
from lockflight.policy.steps.objects import Objects, release_named, release_of
from lockflight.policy.steps.order import in_order

_IN_VAIN = (
    StepAction.APPROVE,
    StepAction.CONFIRM,
    StepAction.SIGN_OFF,
    StepAction.RAISE_CHANGE,
    StepAction.EDIT_CHANGE,
    StepAction.SUBMIT,
    StepAction.PROMOTE,
    StepAction.REPORT,
)
_OUTLAST_A_FIX = (StepAction.UNHOLD, StepAction.RATIFY, StepAction.REVIEW)


class Setbacks:
    """Follows setbacks to their fixes. ``steps_of`` returns a release's steps without doing that."""

    def __init__(self, objects: Objects, now: datetime, steps_of: Callable[[Release], Sequence[NextStep]]) -> None:
        self._objects, self._now, self._steps_of = objects, now, steps_of
        self.dates = DueDates(objects, now, self.place_for)
        self._places: dict[str, Replacement | None] = {}
        self._fixes: list[str] = []
        """Those whose steps are being worked out. They may wait for the very release that they replace."""

    def followed(self, steps: Sequence[NextStep]) -> Iterator[NextStep]:
        """Yield the steps, where one that asks for another version is replaced by that version's steps once it exists.

        Until then, decisions on the failed release are postponed. Afterward, its only steps are those for its holds,
        which the fix inherits, and for the debts of its changes.
        """
        setbacks = {each.instead_of: each for each in reversed(steps) if each.instead_of and not each.later}
        failed = {name: release_named(self._objects, each.object.namespace, name) for name, each in setbacks.items()}
        fixes = {name: self._fix_of(release, setbacks[name]) for name, release in failed.items() if release}
        for each in steps:
            name = each.instead_of or (self._release_behind(each) if setbacks else "")
            release, fix, setback = failed.get(name), fixes.get(name), setbacks.get(name)
            if release is None or setback is None:
                # If a failed release was deleted, no time can be promised, so waits are dropped.
                yield from () if each.action is StepAction.WAIT and None in failed.values() else (each,)
            elif fix is not None and each is setback:
                yield from self._overtaken(release, fix, each) or _going_on(each, fix, self._steps_of_fix(fix, each))
            elif fix is not None:
                yield from (each,) if each.action in _OUTLAST_A_FIX and not each.instead_of else ()
            elif each.instead_of:
                yield _keeping_its_route(each, self._objects.in_stack(release), self.dates.train_of(release), self._now)
            else:
                yield each.with_fields(later=True) if each.action in _IN_VAIN and setback.builds_a_version else each

    def _overtaken(self, release: Release, fix: Release, setback: NextStep) -> list[NextStep]:
        """Once its fix is live, there is nothing to go on with, and only the change of the release is left to end."""
        unused = own_changes(release, filter(unused_in, self._objects.in_stack(release).changes))
        if setback.action is not StepAction.END or not unused or destinations_of(self._objects.in_stack(fix)):
            return []
        return [overtaken_step(release, unused, fix, f"{fix.metadata.name} has gone live instead")]

    def _fix_of(self, release: Release, setback: NextStep) -> Release | None:
        in_stack = self._objects.in_stack(release)
        fixes = (
            each
            for each in self._objects.siblings(release)
            if _may_fix(each, in_stack, is_final=setback.builds_a_version) and each.metadata.name not in self._fixes
        )
        return max(fixes, key=lambda each: (bool(each.status.late_for), version_order(each.spec.version)), default=None)

    def _steps_of_fix(self, fix: Release, setback: NextStep) -> list[NextStep]:
        """Return the fix's steps that are due. If it is headed for a later train, it first asks for the earlier one."""
        in_stack = self._objects.in_stack(fix)
        if not destinations_of(in_stack):
            return []
        if asking := [found for change in in_stack.changes for found in self.asking_for_place(change, fix)]:
            return asking[:1]
        self._fixes.append(fix.metadata.name)
        # Through a group or a requirement, its steps can lead back to the release that it fixes.
        failed = setback.instead_of
        onward = [
            each
            for each in self._steps_of(fix)
            if each.action in _OUTLAST_A_FIX or failed not in (each.instead_of, self._release_behind(each))
        ]
        steps = [each for each in in_order(self.followed(onward), self._now) if not each.later]
        self._fixes.pop()
        return steps if setback.action is StepAction.END else without_ends(steps)

    def asking_for_place(self, change: ChangeRequest, fix: Release) -> list[NextStep]:
        """The edit with which the change of a late fix keeps the train of the candidate that has had a setback."""
        is_editable = own_changes(fix, [change]) and unused_in(change) and not change.status.used_by
        if not is_editable or change.spec.replaces or (place := self.place_for(fix)) is None:
            return []
        asking = replacing_step(change, place, f"without that, it is too late for train {place.train}")
        return [self.dates.dated(asking, release_named(self._objects, fix.metadata.namespace, place.release))]

    def place_for(self, release: Release) -> Replacement | None:
        """Return the place on a train that the release should ask for, as the fix of the release that has it."""
        name, now = release.metadata.name, self._now
        if name not in self._places:
            self._places[name] = None
            others = (each for each in self._objects.siblings(release) if build_order(each) < build_order(release))
            is_late = any(is_past_cut_off(each, now) for each in others)
            destinations = destinations_of(self._objects.in_stack(release)) if is_late else ()
            inputs = self._objects.planned(release, destinations[0]) if destinations else None
            if inputs is not None and (place := place_to_take(inputs, now)) is not None:
                candidate = inputs.objects.releases_by_name[place.release]
                steps = self._steps_of(candidate)
                setbacks = [each.builds_a_version for each in steps if each.instead_of == place.release]
                failed = self._objects.in_stack(candidate)
                is_fix = (setbacks or candidate.hold) and _may_fix(release, failed, is_final=any(setbacks))
                self._places[name] = place if is_fix or release.status.late_for else None
        return self._places[name]

    def _release_behind(self, found: NextStep) -> str:
        """The name of the release on which the step is taken, or on whose promotion or change."""
        obj = self._objects.find(found.object)
        reference = obj.spec.release_ref if isinstance(obj, Promotion | ChangeRequest) else None
        return reference.name if reference else found.object.name if isinstance(obj, Release) else ""


def _may_fix(other: Release, failed: ReleaseInStack, *, is_final: bool) -> bool:
    """Whether ``other`` counts as the fix of a release that has had a setback.

    Nothing says what a build fixes, so this goes by two signs: it is a patch of the failed release, and it was built
    after all that has happened to that. One of them is enough if the setback ``is_final``.
    """
    release = failed.release
    if other.status.digest is None or version_order(other.spec.version) <= version_order(release.spec.version):
        return False
    if any(each.release == release.metadata.name for each in other.status.late_for or ()):
        return True
    own, theirs = parse_version(release.spec.version), parse_version(other.spec.version)
    is_patch = (own.major, own.minor) == (theirs.major, theirs.minor)
    times = [release.metadata.creation_timestamp, *(each.status.finished_at for each in failed.promotions)]
    times += (each.at for each in release.status.rejections or ())
    times += (each.rolled_back_at for each in release.status.environments)
    built = other.metadata.creation_timestamp
    is_newer = built is not None and all(built >= each for each in times if each is not None)
    if not is_final:
        return is_patch and is_newer
    # Failed evidence has no time, so a later build may be no answer to it.
    return is_patch or (is_newer and release.spec.based_on is None and not failed_evidence(release))


def _keeping_its_route(setback: NextStep, failed: ReleaseInStack, train: Boarded | None, now: datetime) -> NextStep:
    """Return the step with the option that keeps the next version on the failed one's route or train."""
    release = failed.release
    meta, base = release.metadata, release.spec.based_on
    builds = setback.command == create_release_command(meta.namespace, release.spec.application)
    if base is not None and release.spec.type is ReleaseType.HOTFIX:
        return setback.with_fields(command=f"{setback.command} --hotfix-of {base.name}") if builds else setback
    routes = (each.spec.routes for each in failed.environments.values())
    if train is None or now < train.cut_off or not any(each and each.replacement_approvals for each in routes):
        return setback
    # A late fix that has yet to get the place of its candidate has none to hand on.
    route, asked = release.status.route, (each.release for each in release.status.late_for or ())
    place = meta.name if route is not None and route.replaces else next(asked, meta.name)
    late = f"a fix is past the cut-off of train {train.name}, unless its change is raised with --replaces {place}"
    return setback.with_fields(why=f"{setback.why}; {late}" if setback.why else late)


def _going_on(setback: NextStep, fix: Release, steps: list[NextStep]) -> list[NextStep]:
    """Return the ``steps`` of the fix in place of the setback. If the setback was an End, so is the first of them."""
    name, meta = fix.metadata.name, fix.metadata
    link = f"{name} can take the place of {setback.instead_of} after this setback: {setback.why}"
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


def after_rollback(in_stack: ReleaseInStack, now: datetime) -> Iterator[NextStep]:
    """The step for a release that was rolled back, until a change asks for it or production has a higher version."""
    release = in_stack.release
    # While the release still runs in another region, its rollback there comes before a fix.
    if any(unused_in(each) or rollbacks_elsewhere(each, now) for each in in_stack.changes):
        return
    for deployment_record in release.status.environments:
        effective = in_stack.environments.get(deployment_record.name)
        if not deployment_record.rolled_back_at or not effective or effective.spec.tier is not Tier.PRODUCTION:
            continue
        targets = effective.environment.targets_of(release.spec.application) if effective.environment else ()
        if targets and all(version_order(each.version) < version_order(release.spec.version) for each in targets):
            raising = f"raise a new change: {change_command(release, deployment_record.name)}"
            again = raising if effective.spec.change_control else "promote it again"
            why = f"it was rolled back in {deployment_record.name}; only if the release was not at fault, {again}"
            yield fixed_version(release, f"because {release.metadata.name} was rolled back").with_fields(why=why)
            return


def without_ends(steps: Sequence[NextStep]) -> list[NextStep]:
    """Return the steps of a required release without its ends, which do not end the release that requires it."""
    others = [each for each in steps if each.action is not StepAction.END or each.instead_of]
    return [
        each.with_fields(action=StepAction.REPAIR) if each.action is StepAction.END else each
        for each in others or steps
    ]


def with_history(found: NextStep, objects: Objects) -> NextStep:
    """The step with what has happened to its object that whoever takes it may not know."""
    obj = objects.find(found.object) if found.action.needs_people else None
    if isinstance(obj, Rule) and (entry := rejection_of(obj)) is not None:
        comment = f' ("{entry.comment}")' if entry.comment else ""
        edit = f"{purpose_of_edit(obj) or 'the last version of '}{obj.kind} {obj.metadata.name}"
        return found.with_fields(why=f"{found.why}; {entry.by} has rejected {edit}{comment}")
    if isinstance(obj, ChangeRequest) and found.action in (StepAction.RATIFY, StepAction.REVIEW):
        return found.with_fields(why=with_news(found.why or "", release_of(objects, obj)))
    return found
