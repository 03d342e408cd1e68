"""Finds what will need attention after an upgrade to this version, for ``lockflight upgrade check``.

The new command reads the objects of the installed operator. Each private function looks for one thing that the new
version treats differently, such as an approval that will no longer count.
"""

import json
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from datetime import datetime
from typing import TYPE_CHECKING, Final

from lockflight.api import reasons
from lockflight.api.changerequest import Approval, ChangePhase, ChangeRequest
from lockflight.api.cluster import Cluster
from lockflight.api.common import STATIC_SUFFIX, Manifest, Tier, find, format_duration, grouped
from lockflight.api.environment import Environment
from lockflight.api.freezewindow import FreezeWindow
from lockflight.api.kinds import BY_NAME
from lockflight.api.models import AnyObject
from lockflight.api.notifier import Notifier
from lockflight.api.promotion import Action, Phase, Promotion, SignOff
from lockflight.api.release import Release
from lockflight.api.releasecalendar import ReleaseCalendar
from lockflight.api.standardchange import StandardChange
from lockflight.formats import spellings
from lockflight.insight.steps.stack_objects import StackObjects
from lockflight.insight.upgrade.finding import UpgradeFinding, UpgradeLevel, attention, info
from lockflight.insight.upgrade.patterns import compared_anew
from lockflight.insight.upgrade.stops import new_waits, unchecked_removals, wider_stops
from lockflight.insight.upgrade.tickets import ticket_concerns
from lockflight.insight.upgrade.trains import new_times
from lockflight.insight.upgrade.waiting_releases import failure_concerns, waiting_releases, waits_for_values
from lockflight.policy.approvals.persons import BUILT_IN, Persons
from lockflight.policy.changes.bulk import part_for_stack
from lockflight.policy.changes.edit_steps import completing_step, submit_step
from lockflight.policy.changes.lifecycle import missing_statements
from lockflight.policy.changes.standard import is_unfit
from lockflight.policy.common.steps import add_command
from lockflight.policy.gates.bypass import earlier_sign_offs
from lockflight.policy.plans.definitions import goes_back
from lockflight.policy.plans.values.merging import ValuesSourceError, parse_values
from lockflight.policy.plans.values.stand_ins import scalars
from lockflight.policy.promotions.analysis.reach import LONG_RANGE
from lockflight.policy.promotions.analysis.rules import SHORTEN_RANGE, waits_for_ranges
from lockflight.policy.releases.failed_evidence import standing_failures
from lockflight.policy.releases.fixes.undone_text import describe_ways_on, waiting_reason
from lockflight.policy.releases.routes.status import held_candidates
from lockflight.policy.releases.versions import parse_chart_version
from lockflight.policy.rules.effective import NO_STANDARD_CHANGES, baseline_problems
from lockflight.policy.targets.clusters.readiness import OLDEST_TARGET_VERSION, target_upgrade_command
from lockflight.policy.targets.deployers.objects import Site
from lockflight.policy.targets.deployers.settings.judgment import Effect, SettingsJudgment, unreadable

if TYPE_CHECKING:
    from semver import Version

_CHART_LABEL: Final = "helm.sh/chart"
_VERSION_LABEL: Final = "app.kubernetes.io/version"
_MAX_VALUES_FILE: Final = 1_048_576
_LATER_KINDS: Final = frozenset({"ChangeSystem", "Cluster", "Notifier"})
"""The API server also refuses these if the installed version does not have them. They hold no decisions."""
_END: Final = "end-of-the-file"


@dataclass(frozen=True, slots=True, kw_only=True)
class InstalledVersion:
    """What was read of the installed version."""

    root: str
    """The operator's namespace."""
    stored: Sequence[tuple[Manifest, AnyObject | str]]
    """Each object as it is stored, with its model, or why this version cannot read it."""
    stack: str | None = None
    """The one that was read; None for all."""
    namespaces: Mapping[str, Sequence[str]] = field(default_factory=dict)
    """The target namespaces by stack, if they may be listed."""
    values_files: Mapping[tuple[str, str, str], str] = field(default_factory=dict)
    """The texts that environments take from ConfigMaps, by namespace, name, and key."""
    operator: Manifest | None = None
    """The operator's Deployment."""
    policies: Sequence[str] | None = None
    """Names of the validating admission policies that are known to be in force; None if they were not read."""
    refused: Sequence[tuple[str, str]] = ()
    """What the caller may not read, with its namespace."""
    persons: Persons = BUILT_IN
    argo_cd: Sequence[tuple[Site, SettingsJudgment | None]] = ()
    """The targets of Argo CD, each with what its settings mean; None if it runs in another cluster."""

    @property
    def objects(self) -> list[AnyObject]:
        """The objects that can be read."""
        return [obj for _, obj in self.stored if not isinstance(obj, str)]


def findings(installation: InstalledVersion, version: str, now: datetime) -> list[UpgradeFinding]:
    """Everything to know before the upgrade to ``version``, what needs attention first."""
    found = [
        *_not_checked(installation),
        *_as_stored(installation),
        *_values_files(installation),
        *_argo_cd(installation),
        *_operator(installation),
        *_target_clusters(installation, version),
        *ticket_concerns(installation.objects, installation.root),
        *_wider_stops(installation, now),
        *_personal_notifiers(installation),
    ]
    by_namespace = grouped(installation.objects, lambda each: each.metadata.namespace)
    root, persons = installation.root, installation.persons
    for namespace, objects in by_namespace.items():
        shared = by_namespace.get(root, []) if namespace != root else []
        rules = [obj for obj in (*objects, *shared) if isinstance(obj, Environment)]
        # Without their baselines, valid environments would look invalid.
        if ("Environment", root) not in installation.refused:
            stack = StackObjects(namespace, root, rules, now)
            found += _invalid_environments(stack)
            found += _skipped_sign_offs(stack) if namespace != root else ()
            found += _undone_fixes(namespace, root, [*objects, *shared], now) if namespace != root else ()
            whole = StackObjects(namespace, root, [*objects, *shared], now)
            found += (*new_waits(whole), *failure_concerns(whole), *unchecked_removals(whole))
            targets = installation.namespaces.get(namespace, ())
            found += waits_for_values(whole, targets, installation.values_files)
        found += _older_stack_chart(namespace, objects, root, version)
        found += _standing_failures(objects)
        found += _exchanged_changes(namespace, objects, shared)
        found += _replanned_rollbacks(objects)
        found += compared_anew(filter(_is_open_change, objects), objects)
        found += new_times(objects, shared, now)
        for obj in objects:
            found += _deciders(obj, persons)
            if isinstance(obj, ChangeRequest):
                found += _statements(obj, by_namespace, persons)
            elif isinstance(obj, Promotion):
                found += _running(obj)
            elif isinstance(obj, Environment):
                found += _later_measurements(obj)
    return sorted(dict.fromkeys(found), key=lambda f: (f.level is UpgradeLevel.INFO, f.namespace, f.reason, f.subject))


def _not_checked(installation: InstalledVersion) -> Iterator[UpgradeFinding]:
    by_namespace: dict[str, list[str]] = {}
    for what, namespace in installation.refused:
        by_namespace.setdefault(namespace, []).append(what)
    has_targets = any(
        each.cluster for obj in installation.objects if isinstance(obj, Environment) for each in obj.by_cluster()
    )
    for namespace, refused in by_namespace.items():
        fix = "ask for the permission, or let the platform team run this check"
        if not namespace and "Environment" in refused:
            fix = f"check one stack with -n, {fix}"
        message = f"you may not read these in {namespace or 'the whole cluster'}, so they were not checked"
        hides_targets = has_targets and not namespace and "Cluster" in refused
        level = UpgradeLevel.INFO if _LATER_KINDS.issuperset(refused) and not hides_targets else UpgradeLevel.ATTENTION
        yield UpgradeFinding(level, reasons.NOT_CHECKED, namespace, ", ".join(refused), message, fix)


def _as_stored(installation: InstalledVersion) -> Iterator[UpgradeFinding]:
    for manifest, obj in installation.stored:
        kind, meta = manifest["kind"], manifest["metadata"]
        edit = f"kubectl -n {meta['namespace']} edit {BY_NAME[kind].plural}.lockflight.dev {meta['name']}"
        if isinstance(obj, str):
            fix = f"correct it with {edit}, or delete it"
            if kind == "AuditRecord":
                fix = f"do not upgrade before you know why: lockflight -n {meta['namespace']} audit verify"
            message = f"this version cannot read it: {obj}"
            yield UpgradeFinding(
                UpgradeLevel.ATTENTION, reasons.UNREADABLE, meta["namespace"], f"{kind} {meta['name']}", message, fix
            )
        elif isinstance(obj, Environment) or _is_open_change(obj):
            # Nobody applies the others again, or can edit them.
            path, spec = f"{kind}.spec", manifest.get("spec")
            if spellings.translate(path, spec) != spec:
                old = [each for _, each in spellings.below(path) if f'"{each.old}"' in json.dumps(spec)]
                message = f"{', '.join(f'{each.old} is now {each.new}' for each in old)}; both keep working"
                fix = "nothing; like any edit, a new spelling needs the object's approvals again"
                yield info(obj, reasons.OLD_SPELLING, message, fix)


def _is_open_change(obj: AnyObject) -> bool:
    """Whether it is a change under which something may still be deployed."""
    return isinstance(obj, ChangeRequest) and not obj.status.has_ended and obj.status.phase is not ChangePhase.REVIEW


def _invalid_environments(stack: StackObjects) -> Iterator[UpgradeFinding]:
    for environment in stack.store.list(Environment, stack.stack):
        name = environment.metadata.name
        if stack.stack == stack.options.root_namespace:
            problems = baseline_problems(environment.spec)
        else:
            problems = () if environment.spec.retired else stack.effective_environments[name].problems
        for problem in problems:
            fix = f"change it where it is maintained, or with kubectl -n {stack.stack} edit lfenv {name}"
            if problem == NO_STANDARD_CHANGES:
                fix = f"add changeControl.standard to the baseline in {stack.options.root_namespace}, or {fix}"
            yield attention(environment, reasons.ENVIRONMENT_INVALID, problem, fix)


def _skipped_sign_offs(stack: StackObjects) -> Iterator[UpgradeFinding]:
    for each in earlier_sign_offs(stack.effective_environments):
        if each.entered.spec.change_control is None:
            entered, production = each.entered.name, each.production.name
            message = (
                f"an approved emergency for {production} will enter it without the sign-offs in "
                f"{', '.join(each.given_in)}, and owe them"
            )
            fix = f"nothing, or take SignOffs out of changeControl.emergency.bypass of {production}"
            yield UpgradeFinding(
                UpgradeLevel.INFO, reasons.SKIPS_EARLIER_SIGN_OFFS, stack.stack, f"Environment {entered}", message, fix
            )


def _undone_fixes(stack: str, root: str, objects: Sequence[AnyObject], now: datetime) -> Iterator[UpgradeFinding]:
    for change, release, undone in waiting_releases(stack, root, objects, now):
        is_refused = any(each.refused for each in undone)
        outcome = "not be deployed" if is_refused else "wait"
        message = f"it will {outcome} under change {change.metadata.name}: {'; '.join(each.message for each in undone)}"
        reason = reasons.HOTFIX_NOT_INCLUDED if is_refused else waiting_reason(undone)
        ways = describe_ways_on(release, undone, change)
        yield attention(release, reason, message, ways if is_refused else f"after the upgrade, {ways}")


def _wider_stops(installation: InstalledVersion, now: datetime) -> Iterator[UpgradeFinding]:
    # Without these, right names would look wrong.
    if not any(what in ("Environment", "Release", "ReleaseCalendar") for what, _ in installation.refused):
        objects, is_all = installation.objects, installation.stack is None
        yield from wider_stops(objects, installation.namespaces, installation.root, now, is_all=is_all)


def _personal_notifiers(installation: InstalledVersion) -> Iterator[UpgradeFinding]:
    """Note that a person's Notifier will send only what they may read. Only the operator can check their rights."""
    for each in installation.objects:
        if isinstance(each, Notifier) and each.spec.person and not each.status.accounts:
            message = f"it will only send what {each.spec.person} may read; their rights were not checked"
            fix = f"after the upgrade, see whether it is ready: kubectl -n {each.metadata.namespace} get lfntf"
            yield info(each, reasons.PERSON_WITHOUT_RIGHTS, message, fix)


def _deciders(obj: AnyObject, persons: Persons) -> Iterator[UpgradeFinding]:
    """Approvals and sign-offs that something still depends on, by names that can no longer decide."""
    entries: Iterable[Approval | SignOff] = ()
    if isinstance(obj, Promotion) and obj.status.phase is Phase.AWAITING_SIGN_OFF:
        entries = obj.status.sign_offs
    elif isinstance(obj, Environment | FreezeWindow | ReleaseCalendar | StandardChange) or (
        isinstance(obj, ChangeRequest) and _is_open_change(obj)
    ):
        entries = obj.status.approvals
    latest = {
        ((entry.on_behalf_of if isinstance(entry, Approval) else None) or entry.by, entry.role): entry
        for entry in entries
        if entry.generation == obj.metadata.generation
    }
    for (name, role), entry in latest.items():
        # Accounts of Kubernetes never counted.
        if not name or entry.decision != "Approved" or name.startswith(("system:", "lockflight:")):
            continue
        if cause := persons.identify(name).cause:
            message = f"the decision as {role} will not count: {name} {cause.text}"
            yield attention(obj, reasons.DECIDER_NOT_A_PERSON, message, f"decide again: {cause.fix}")


def _standing_failures(objects: Sequence[AnyObject]) -> Iterator[UpgradeFinding]:
    """Failed evidence that an earlier version let its reporter replace without a reason."""
    deployed = grouped((obj for obj in objects if isinstance(obj, Promotion)), lambda each: each.spec.release_ref.name)
    for release in objects:
        if not isinstance(release, Release) or release.status.legacy_evidence is not None:
            continue
        meta, status = release.metadata, release.status
        accepted = release.status.excused_evidence(deployed[meta.name])
        upgraded = release.with_fields(status=status.with_fields(legacy_evidence=accepted))
        for (kind, by), last in {(entry.type, entry.by): entry for entry in status.evidence}.items():
            if last.result != "Failed" and any(failure.by == by for failure in standing_failures(upgraded, kind)):
                message = (
                    f"{by} replaced Failed by {last.result} for {kind} without a reason, so the failure will stand"
                )
                attest = f"lockflight -n {meta.namespace} attest {meta.name} --type {kind} --result {last.result}"
                fix = f"after the upgrade, as {by}: {attest} --reason WHY"
                yield attention(release, reasons.FAILURE_STANDS, message, fix)


def _exchanged_changes(
    stack: str, objects: Sequence[AnyObject], shared: Sequence[AnyObject]
) -> Iterator[UpgradeFinding]:
    """The late fixes that will inherit a hold, and the changes under which a release that is stuck may go on."""
    releases = {each.metadata.name: each for each in objects if isinstance(each, Release)}
    bulk = (each for each in shared if isinstance(each, ChangeRequest) and each.spec.releases is not None)
    own = (each for each in objects if isinstance(each, ChangeRequest))
    changes = list(filter(_is_open_change, filter(None, (part_for_stack(each, stack) for each in (*own, *bulk)))))
    causes = (reasons.PATTERN_EXCEEDED, reasons.CHANGE_MISSING, reasons.AMBIGUOUS_CHANGE)
    waiting = (each for each in objects if isinstance(each, Promotion) and each.status.phase is Phase.WAITING)
    stuck = {each.spec.release: f"release {each.spec.release}" for each in changes if is_unfit(each)} | {
        each.spec.release_ref.name: f"promotion {each.metadata.name}"
        for each in waiting
        if any(gate.reason in causes for gate in each.status.gates)
    }
    command = f"lockflight -n {stack}"
    for change in changes:
        release, wanted = releases.get(change.spec.release), change.spec.replaces
        for held in held_candidates(release, wanted, releases) if release and wanted else ():
            message, fix = f"it will inherit the hold of {held.metadata.name}", f"{command} unhold {held.metadata.name}"
            yield attention(change, reasons.RELEASE_HELD, message, f"when that is settled, run {fix}")
        is_used_up = {each.environment for each in change.status.used_by if each.finished} >= {
            *change.spec.environments
        }
        if change.spec.release in stuck and not (is_unfit(change) or is_used_up):
            message = f"{stuck[change.spec.release]} is stuck, and may go on under this change"
            fix = f"if it must not, run {command} hold {change.spec.release} --reason WHY"
            yield attention(change, reasons.AMBIGUOUS_CHANGE, message, fix)


def _replanned_rollbacks(objects: Sequence[AnyObject]) -> Iterator[UpgradeFinding]:
    """The open changes for a lower version that somebody has approved, and that are still to be carried out.

    Only the operator can compare their plans. But the environment names other values, which the plan has not shown.
    """
    releases = {each.metadata.name: each for each in objects if isinstance(each, Release)}
    environments = {each.metadata.name: each for each in objects if isinstance(each, Environment)}
    for change in (each for each in objects if isinstance(each, ChangeRequest) and _is_open_change(each)):
        release = releases.get(change.spec.release)
        if release is None or not change.status.approvals or change.spec.removes:
            continue
        done = {use.environment for use in change.status.used_by if use.finished or not use.rollback}
        for environment in filter(
            None, (environments.get(name) for name in change.spec.environments if name not in done)
        ):
            running = environment.targets_of(release.spec.application)
            if not any(goes_back(each.version, release.spec.version) for each in running):
                continue
            message = f"its plan in {environment.metadata.name} will be what the rollback applies"
            if (returning := environment.values_returning_with(release.metadata.name)) is not None:
                message += f", which voids its approvals unless it has currentValues: its values of {returning} differ"
            else:
                message += ", and needs new approvals if that differs, which only the new operator can check"
            fix = f"after the upgrade, see lockflight -n {change.metadata.namespace} why {change.metadata.name}"
            yield attention(change, reasons.PLAN_CHANGED, message, fix)


def _statements(
    change: ChangeRequest, by_namespace: Mapping[str, Sequence[AnyObject]], persons: Persons
) -> Iterator[UpgradeFinding]:
    """Report the statements that an open change lacks, and that only the new version will ask for."""
    status = change.status
    if not _is_open_change(change) or change.spec.unauthorized is not None:
        return
    stacks = [each.stack for each in change.spec.releases or ()] or [change.metadata.namespace]
    production = any(
        isinstance(obj, Environment)
        and obj.spec.tier is Tier.PRODUCTION
        and obj.metadata.name in change.spec.environments
        for stack in stacks
        for obj in by_namespace.get(stack, ())
    )
    asked = {condition.reason for condition in status.conditions}
    keeps_rules = any(change.stored_digest(plan.environment) for plan in status.plans)
    is_new = {
        "spec.impact.security": not keeps_rules and reasons.SECURITY_IMPACT_MISSING not in asked,
        "status.submissions": reasons.NOT_SUBMITTED not in asked,
    }
    known = {statement.field for statement in status.missing_statements or ()}
    for statement in missing_statements(change, persons, production=production):
        if is_new.get(statement.field) and statement.field not in known:
            message = f"it cannot be approved without {statement.field}"
            is_edit = statement.field.startswith("spec.")
            remedy = add_command(
                statement.message, [completing_step(change, [statement]) if is_edit else submit_step(change)]
            )
            yield attention(change, reasons.STATEMENT_MISSING, message, remedy)


def _running(promotion: Promotion) -> Iterator[UpgradeFinding]:
    meta, status = promotion.metadata, promotion.status
    if status.phase is None or not status.phase.executing:
        return
    # Without a record of its revisions, the lock that an interrupted rollback leaves looks like somebody else's.
    is_unrecorded = promotion.spec.action is Action.ROLLBACK and not any(each.made for each in status.components)
    outcome = "it may fail if it is interrupted" if is_unrecorded else "the new operator will continue it"
    fix = f"to avoid the interruption, wait until it ends: kubectl -n {meta.namespace} get promotions.lockflight.dev -w"
    finding = attention if is_unrecorded else info
    yield finding(promotion, reasons.DEPLOYMENT_RUNNING, f"it is {status.phase}; {outcome}", fix)


def _later_measurements(environment: Environment) -> Iterator[UpgradeFinding]:
    for rule, reach in waits_for_ranges(environment.spec):
        yield (attention if reach > LONG_RANGE else info)(
            environment,
            reasons.MEASURES_LATER,
            f"spec.{rule} will wait {format_duration(reach)}, until its query's range covers only the new release",
            f"if that is too long, {SHORTEN_RANGE}",
        )


def _values_files(installation: InstalledVersion) -> Iterator[UpgradeFinding]:
    for (namespace, name, key), text in installation.values_files.items():
        if text.endswith("\n"):
            continue
        try:
            values = parse_values(text + _END, key, _MAX_VALUES_FILE + len(_END), secret=False)
        except ValuesSourceError:
            continue
        if any(isinstance(value, str) and value.endswith(f"{_END}\n") for value in scalars(values)):
            message = (
                f"key {key} ends in a block of text without a line break. Like Helm, this version adds one, and "
                "earlier ones did not: then plans with these values need new approvals"
            )
            fix = (
                f"begin the block with |- to keep the value, or add the line break: kubectl -n {namespace} edit "
                f"configmap {name}"
            )
            yield UpgradeFinding(
                UpgradeLevel.ATTENTION, reasons.VALUES_READ_DIFFERENTLY, namespace, f"ConfigMap {name}", message, fix
            )


def _argo_cd(installation: InstalledVersion) -> Iterator[UpgradeFinding]:
    """Report Argo CD settings that will matter. Earlier versions did not read them, nor had the right to."""
    environments = (each for each in installation.objects if isinstance(each, Environment))
    checked = {
        (e.metadata.namespace, e.metadata.name)
        for e in environments
        if find(e.status.conditions, reasons.DEPLOYER_READY)
    }
    for site, judged in installation.argo_cd:
        subject = f"Environment {site.environment}"
        if judged is None and (site.stack, site.environment) not in checked:
            flaw = unreadable(site, f"from here, because it runs in cluster {site.tool_cluster}", installation.root)
            message = f"{flaw.message}. Deployments will wait until the operator may read them"
            yield UpgradeFinding(UpgradeLevel.ATTENTION, reasons.NOT_CHECKED, site.stack, subject, message, flaw.fix)
        for flaw in judged.flaws if judged is not None else ():
            level = UpgradeLevel.INFO if flaw.effect is Effect.WARNS else UpgradeLevel.ATTENTION
            message = (
                flaw.message if level is UpgradeLevel.INFO else f"deployments will wait at gate Binding: {flaw.message}"
            )
            yield UpgradeFinding(level, flaw.reason, site.stack, subject, message, flaw.fix)


def _older_stack_chart(stack: str, objects: Iterable[AnyObject], root: str, version: str) -> Iterator[UpgradeFinding]:
    for obj in objects:
        installed = _version(obj.metadata.labels.get(_CHART_LABEL, "").removeprefix("lockflight-stack-"))
        if installed and installed < parse_chart_version(version) and isinstance(obj, Environment):
            release = obj.metadata.annotations.get("meta.helm.sh/release-name", stack)
            namespace = obj.metadata.annotations.get("meta.helm.sh/release-namespace", root)
            is_supported = installed >= parse_chart_version(OLDEST_TARGET_VERSION)
            when = "afterwards" if is_supported else "right after the operator's upgrade"
            fix = f"{when}: helm upgrade {release} charts/lockflight-stack -n {namespace} --reset-then-reuse-values"
            yield UpgradeFinding(
                UpgradeLevel.INFO,
                reasons.OLDER_CHART,
                stack,
                "chart lockflight-stack",
                f"it has version {installed}",
                fix,
            )


def _version(label: str) -> Version | None:
    try:
        return parse_chart_version(label)
    except ValueError:
        return None


def _operator(installation: InstalledVersion) -> Iterator[UpgradeFinding]:
    root, deployment, policies = installation.root, installation.operator, installation.policies
    if policies is not None:
        own = [name for name in policies if name.startswith("lockflight")]
        if not own or any(name.endswith(STATIC_SUFFIX) for name in own):
            message = (
                f"the API server {'loads them' if own else 'shows none, so it has to load them'} from files. Until "
                "those match the operator, nothing enters UAT or Production"
            )
            fix = (
                "right before the upgrade, on every control-plane node: lockflight guard policies FOLDER --values FILE"
            )
            yield UpgradeFinding(
                UpgradeLevel.ATTENTION, reasons.POLICIES_FROM_FILES, "", "admission policies", message, fix
            )
    if deployment is None:
        return
    for container in deployment["spec"]["template"]["spec"]["containers"][:1]:
        if digest := container.get("image", "").partition("@")[2]:
            message = f"image.digest is {digest}, and reusing the chart's values would keep that image"
            fix = "upgrade with --set image.digest=DIGEST"
            yield UpgradeFinding(UpgradeLevel.INFO, reasons.IMAGE_KEPT, root, "Deployment lockflight", message, fix)


def _target_clusters(installation: InstalledVersion, version: str) -> Iterator[UpgradeFinding]:
    """Report the other clusters whose chart has to be upgraded, too.

    No version records the chart of another cluster, and agents do not report theirs. But a guarded cluster has the
    policies of its hub's version or of an earlier one, and its condition says which.
    """
    root = installation.root
    labels = (installation.operator or {}).get("metadata", {}).get("labels") or {}
    hub, oldest = _version(labels.get(_VERSION_LABEL, "")), parse_chart_version(OLDEST_TARGET_VERSION)
    stop = "promotions to its UAT and Production environments, emergencies included, will wait until its chart follows"
    for cluster in installation.objects:
        if not isinstance(cluster, Cluster) or cluster.metadata.namespace != root:
            continue
        command = target_upgrade_command(cluster.metadata.name, root)
        guarded = find(cluster.status.conditions, reasons.GUARDED)
        if hub is None or guarded is None or guarded.status != "True":
            cause = "the operator's version is unknown" if hub is None else "the operator has not found it guarded"
            message = f"its chart cannot be judged, because {cause}. If it is older than {oldest}, {stop}"
            listing = f"helm --kube-context {cluster.metadata.name} list -n {root}"
            fix = f"see its version with {listing}; if it is older, run right after the operator's upgrade: {command}"
            yield attention(cluster, reasons.NOT_CHECKED, message, fix)
        elif hub < oldest or (hub == oldest and cluster.status.has_older_chart):
            message = f"its chart lockflight-target is older than {oldest}, so {stop}"
            fix = f"right after the operator's upgrade: {command}"
            yield attention(cluster, reasons.POLICIES_NOT_ENFORCED, message, fix)
        elif hub < parse_chart_version(version) or cluster.status.has_older_chart:
            message = "its chart lockflight-target is one release behind, and keeps working"
            fix = f"afterwards, upgrade the stacks' charts in that cluster, and its own: {command}"
            yield info(cluster, reasons.OLDER_CHART, message, fix)
