"""The known failures that an earlier version let through, and that will need a person."""

from collections.abc import Iterator

from lockflight.api import reasons
from lockflight.api.changerequest import ChangeRequest
from lockflight.api.common import ChangeType, Tier
from lockflight.api.release import Release
from lockflight.insight.stack_objects import StackObjects
from lockflight.insight.upgrade_stops import WiderStop
from lockflight.policy.approvals.failures import failed_evidence
from lockflight.policy.changes.base_failures import bases_brought
from lockflight.policy.changes.leaving import normal_change_step
from lockflight.policy.changes.risk import used_environments
from lockflight.policy.changes.standard import is_unfit
from lockflight.policy.terms.companions import is_open
from lockflight.policy.terms.status_text import join_names


def failure_concerns(stack: StackObjects) -> Iterator[WiderStop]:
    """What will wait although no promotion may exist for it yet."""
    yield from _without_checks(stack)
    yield from _standard_changes(stack)


def _without_checks(stack: StackObjects) -> Iterator[WiderStop]:
    """The environments of tier SystemTest in which the last deployment of an application had nothing to run."""
    for name, effective in stack.effective_environments.items():
        spec, environment = effective.spec, effective.environment
        if spec.tier is not Tier.SYSTEM_TEST or spec.retired or spec.exit is None or environment is None:
            continue
        checks = {each.name for each in spec.exit.verification}
        untested = (each for each in environment.status.targets if each.no_tests and checks.issubset(each.no_tests))
        if applications := join_names(each.application for each in untested):
            message = f"no check runs for {applications}, so releases that have not passed it yet will not pass"
            fix = (
                "add a Helm test to the chart, or a Job or an external check to spec.exit.verification: "
                f"kubectl -n {stack.stack} edit lfenv {name}"
            )
            yield WiderStop(environment, reasons.UPSTREAM_NOT_PASSED, message, fix)


def _standard_changes(stack: StackObjects) -> Iterator[WiderStop]:
    """The open standard changes that would bring failed evidence to production."""
    productions = {name for name, each in stack.effective_environments.items() if each.spec.tier is Tier.PRODUCTION}
    for change in stack.store.list(ChangeRequest, stack.stack):
        if change.spec.type is not ChangeType.STANDARD or not is_open(change) or is_unfit(change):
            continue
        release = stack.store.get(Release, stack.stack, change.spec.release)
        ahead = productions.intersection(change.spec.environments).difference(used_environments(change))
        if release is None or not ahead:
            continue
        bases = bases_brought(release, stack.store.siblings(stack.stack, release.spec.application), ahead)
        if kinds := join_names(each.type for build in (release, *bases) for each in failed_evidence(build)):
            message = f"it will no longer cover {release.metadata.name}, which has failed evidence ({kinds})"
            yield WiderStop(
                change, reasons.PATTERN_EXCEEDED, message, normal_change_step(change, message).command or ""
            )
