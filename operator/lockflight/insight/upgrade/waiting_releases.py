"""Finds, for ``upgrade check``, the releases that will newly wait: for failed tests, undone fixes, or lost values."""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import replace
from datetime import datetime
from typing import Final

from lockflight.api import reasons
from lockflight.api.auditrecord import AuditRecord
from lockflight.api.changerequest import ChangePhase, ChangeRequest
from lockflight.api.common import STACK_LABEL, ChangeType, Tier
from lockflight.api.environment import Environment
from lockflight.api.fixes import UndoneFix
from lockflight.api.models import AnyObject
from lockflight.api.promotion import Action
from lockflight.api.release import Release
from lockflight.insight.steps.stack_objects import StackObjects
from lockflight.insight.upgrade.finding import UpgradeFinding, attention
from lockflight.policy.audit.release_records import ReleaseRecords
from lockflight.policy.changes.bulk import part_for_stack
from lockflight.policy.changes.dead_end_steps import normal_change_step
from lockflight.policy.changes.risk import used_environments
from lockflight.policy.changes.standard import is_unfit
from lockflight.policy.plans.values.lost import lost_values, sources_to_read
from lockflight.policy.plans.values.merging import ValuesSourceError, parse_source
from lockflight.policy.promotions.gate_input import with_objects, with_observed
from lockflight.policy.promotions.status_text import join_names
from lockflight.policy.promotions.urgency import serves_emergency
from lockflight.policy.releases.base_release import bases_brought
from lockflight.policy.releases.failed_evidence import failed_evidence
from lockflight.policy.releases.fixes.acceptance import undone_fixes
from lockflight.policy.releases.fixes.undone_text import ways_on_from
from lockflight.policy.releases.services import service_of
from lockflight.policy.targets.access.guard import TargetNamespace
from lockflight.workflow.plans.value_layers import layers_of


def failure_concerns(stack: StackObjects) -> Iterator[UpgradeFinding]:
    """What will wait although no promotion may exist for it yet."""
    yield from _without_checks(stack)
    yield from _standard_changes(stack)


def _without_checks(stack: StackObjects) -> Iterator[UpgradeFinding]:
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
            yield attention(environment, reasons.UPSTREAM_NOT_PASSED, message, fix)


def _standard_changes(stack: StackObjects) -> Iterator[UpgradeFinding]:
    """The open standard changes that would bring failed evidence to production."""
    productions = {name for name, each in stack.effective_environments.items() if each.spec.tier is Tier.PRODUCTION}
    for change in stack.store.list(ChangeRequest, stack.stack):
        if change.spec.type is not ChangeType.STANDARD or not change.is_open or is_unfit(change):
            continue
        release = stack.store.get(Release, stack.stack, change.spec.release)
        ahead = productions.intersection(change.spec.environments).difference(used_environments(change))
        if release is None or not ahead:
            continue
        bases = bases_brought(release, stack.store.siblings(stack.stack, release.spec.application), ahead)
        if kinds := join_names(each.type for build in (release, *bases) for each in failed_evidence(build)):
            message = f"it will no longer cover {release.metadata.name}, which has failed evidence ({kinds})"
            yield attention(
                change, reasons.PATTERN_EXCEEDED, message, normal_change_step(change, message).command or ""
            )


# The releases that will wait after an upgrade, because they would undo what the installed version forgot.


def waiting_releases(
    stack: str, root: str, objects: Sequence[AnyObject], now: datetime
) -> Iterator[tuple[ChangeRequest, Release, tuple[UndoneFix, ...]]]:
    """Each open change with its release in the stack, if that will wait. ``objects`` include those of ``root``."""
    changes = (each for each in objects if isinstance(each, ChangeRequest) and _may_deploy(each, stack))
    if not (parts := [(each, part) for each in changes if (part := part_for_stack(each, stack)) is not None]):
        return
    gates = StackObjects(stack, root, [each for each in objects if not isinstance(each, AuditRecord)], now)
    records = _records_of(stack, objects)
    for change, part in parts:
        release, used = (
            gates.store.get(Release, stack, part.spec.release),
            {each.environment for each in part.status.used_by if each.finished},
        )
        for name in (each for each in part.spec.environments if each not in used):
            environment = gates.store.get(Environment, stack, name)
            if release is None or environment is None:
                continue
            names = (*service_of(environment, release).ran_as, release.spec.application)
            recorded = tuple(each for application in names for each in records.promotions(application, name))
            s = with_observed(gates.forecast_input(release, name).gate_input, recorded_promotions=recorded)
            s = with_objects(s, changes=(part,), bulk_change=change if change is not part else None)
            undone = tuple(each for each in undone_fixes(s, now) if each.blocks)
            if environment.status.fixes is not None:
                # An operator that keeps the record already holds the release back for fixes, and perhaps for rollbacks.
                known = {each.fix for each in change.status.undoes or ()}
                undone = tuple(each for each in undone if each.is_rollback and each.fix not in known)
            if undone:
                yield change, release, undone


def _may_deploy(change: ChangeRequest, stack: str) -> bool:
    status, spec = change.status, change.spec
    is_open = not status.has_ended and status.phase is not ChangePhase.REVIEW
    return is_open and not spec.removes and bool(spec.releases or (spec.release and change.metadata.namespace == stack))


def _records_of(stack: str, objects: Iterable[AnyObject]) -> ReleaseRecords:
    specs = (each.spec for each in objects if isinstance(each, AuditRecord) and each.spec.stack == stack)
    return ReleaseRecords(sorted(specs, key=lambda each: each.sequence))


# The promotions that will newly wait for values that a chart would not get.


_MAX_VALUES_FILE: Final = 1_048_576


def waits_for_values(
    stack: StackObjects, namespaces: Iterable[str], files: Mapping[tuple[str, str, str], str]
) -> Iterator[UpgradeFinding]:
    """Yield the promotions that may wait for values. ``namespaces`` are the stack's targets.

    ``files`` are texts from ConfigMaps, by namespace, name, and key.
    """
    for name in namespaces:
        stack.store.put_namespace(TargetNamespace(name, {STACK_LABEL: stack.stack}))
    for s in stack.waiting_promotions():
        is_known = any(each.reason in reasons.LOST_VALUES for each in s.request.status.gates)
        if s.release is None or s.environment is None or s.effective is None:
            continue
        if is_known or s.request.action is not Action.DEPLOY:
            continue
        layers, read = layers_of(stack, s.release, s.environment, s.effective), {}
        sources = sources_to_read(layers)
        for source in (each for each in sources if each.kind == "ConfigMap"):
            if text := files.get((s.stack, source.name, source.key)):
                with suppress(ValuesSourceError):
                    read[source] = parse_source(source, text, source.title, _MAX_VALUES_FILE)
        for lost in lost_values(replace(layers, sources=read)):
            if lost.stops(is_emergency=serves_emergency(s)):
                fix = ways_on_from(lost, s.objects.bulk_change or s.change)
                yield attention(s.request.actual_promotion, lost.reason, f"it will wait: {lost.problem}", fix)
        if unread := join_names((each.title for each in sources if each not in read), 4):
            message = (
                f"this check has not read {unread}. The promotion will wait if shared Secrets set the same value, or "
                "if it is a fix that drops values, or whose values are all overridden"
            )
            fix = f"see lockflight -n {s.stack} values {s.release.metadata.name} --env {s.effective.name}"
            yield attention(s.request.actual_promotion, reasons.NOT_CHECKED, message, fix)
