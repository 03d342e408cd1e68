"""Chooses how to roll back or remove an application, and finds or creates the change that this requires.

Start with ``choose_retreat``. A "retreat" is the way back: an earlier release, earlier values, or an uninstall. The
change of a deployment also "covers" the rollback that it has planned, which then needs no new approval.
"""

from collections.abc import Iterable
from contextlib import suppress
from dataclasses import dataclass, replace
from itertools import takewhile

from lockflight.api.changerequest import ChangeRequest, ChangeRequestSpec, Strategy
from lockflight.api.common import ChangeType, Ref, Tier
from lockflight.api.configuration import ReturningValues
from lockflight.api.environment import Environment, TargetStatus
from lockflight.api.promotion import Action, Phase, Promotion
from lockflight.api.release import Release
from lockflight.api.removals import RemovalOptions
from lockflight.operations.changes.states import is_ahead
from lockflight.operations.common.errors import AlreadyExistsError, CliError, ForbiddenError, NotFoundError
from lockflight.operations.common.manifests import Manifest
from lockflight.operations.common.objects import create, get, list_all, validated
from lockflight.operations.common.session import Session
from lockflight.operations.promotions.dry_run import DryRun
from lockflight.operations.promotions.promoting import TRIES, check_existing_promotion, requires_change
from lockflight.operations.releases.builds import Scope, list_for_application, read_builds, releases_of_application
from lockflight.policy.changes.account.consequences import Order
from lockflight.policy.changes.bulk import change_name_in_stack
from lockflight.policy.changes.covered_rollback import back_out_until, has_replaced_for_good, plans_uninstall
from lockflight.policy.changes.removal_text import removal_verb
from lockflight.policy.changes.rollback_strategies import Reversal
from lockflight.policy.common.commands import emergency_rollback_command, promote_command
from lockflight.policy.common.object_names import numbered, promotion_name
from lockflight.policy.history.helm import HelmHistory
from lockflight.policy.history.way_back import changed_only_values, release_before, way_back
from lockflight.policy.promotions.gate_input import ApplicationReleases, TargetPromotions
from lockflight.policy.promotions.progress import is_in_all_clusters
from lockflight.policy.promotions.waves import environment_targets
from lockflight.policy.releases.versions import highest_running, version_order
from lockflight.policy.targets.places import copies_of

_STOPPED = (Phase.FAILED, Phase.ABORTED)


class NothingRunsError(CliError):
    """The environment lists nothing of the application."""


@dataclass(frozen=True, slots=True)
class RollbackRequest:
    """A requested rollback or removal, with the options for its change."""

    action: Action
    release: Release
    target: Environment
    reason: str | None = None
    assessment: str | None = None
    steps: tuple[str, ...] = ()
    security: str | None = None
    removal: RemovalOptions | None = None
    current_values: bool = False
    earlier_secrets: bool = False

    @property
    def removes(self) -> bool:
        """Whether the application is removed."""
        return self.action is Action.REMOVE


@dataclass(frozen=True, slots=True, kw_only=True)
class Retreat:
    """How what runs is rolled back: by a rollback to ``release``, or by removing it."""

    action: Action
    release: Release
    change: str | None
    """The change that covers it, so that nobody has to approve it."""
    restores_values: bool = False
    """Whether ``release`` keeps running, with the values that it had before."""
    returning: ReturningValues | None = None
    """The environment's earlier values that come back with ``release``."""
    keeps_values: bool = False
    """Whether it takes today's values instead."""
    earlier_secrets: bool = False
    """Whether it also brings back the earlier secret values."""
    values_change: str | None = None
    """The change that has only changed values, if an emergency goes back further than that."""

    def order(self, target: Environment) -> Order:
        """Return the retreat as an order, whose consequences can be looked up."""
        return Order(
            action=self.action,
            release=self.release,
            environment=target.metadata.name,
            uninstalls=self.action is Action.REMOVE,
            current_values=self.keeps_values,
            earlier_secrets=self.earlier_secrets,
            values_change=self.values_change,
        )

    def describe(self, target: Environment, running: TargetStatus) -> str:
        """What follows "roll back", such as "to payments-1.0.0"."""
        name = self.release.metadata.name
        if self.action is Action.REMOVE:
            others = (row.namespace for row in target.targets_of(running.application) if not target.has_moved(row))
            return f"by uninstalling {name} from {', '.join(sorted({running.namespace, *others}))}"
        return f"to the earlier values of {name}" if self.restores_values else f"to {name}"


def with_current_values(retreat: Retreat) -> Retreat:
    """The same way back with today's values of the environment. Raises CliError if it cannot take them."""
    name = retreat.release.metadata.name
    if retreat.action is Action.REMOVE or retreat.restores_values:
        plan = f"uninstalls {name}" if retreat.action is Action.REMOVE else f"only restores the values of {name}"
        msg = f"this rollback {plan}"
        raise CliError(msg, advice="leave out --current-values, or name an earlier release with --to")
    if retreat.release.spec.adopts is not None:
        msg = f"{name} was adopted, so it only returns with its own values"
        raise CliError(msg, advice="leave out --current-values, or deploy a fix")
    needs_own_change = retreat.returning is not None and retreat.returning.pending
    return replace(retreat, returning=None, keeps_values=True, change=None if needs_own_change else retreat.change)


def with_earlier_secrets(retreat: Retreat) -> Retreat:
    """The same way back with the secret values of that time. Raises CliError if it cannot take them."""
    if retreat.action is Action.REMOVE:
        msg = f"this rollback uninstalls {retreat.release.metadata.name}"
        raise CliError(msg, advice="leave out --earlier-secrets, or name an earlier release with --to")
    return replace(retreat, earlier_secrets=True)


def choose_retreat(
    app: Session, target: Environment, running: TargetStatus, to: Release | None = None, *, is_emergency: bool = False
) -> Retreat:
    """The way back that all commands and pages order: to ``to``, or else as the last deployment's change has planned.

    Raises CliError if there is none.
    """
    history = _history(app, target, running)
    name, change = _last_change(app, history, running)
    cover = name if change is None or _still_covers(app, change) else None
    if to is None and name is not None and _is_undone_by_uninstalling(history, target, running, change):
        # Once its change is over, an earlier release is the milder way out.
        is_only_way = is_emergency and not earlier_releases(app, target, running)
        if cover is not None or is_only_way:
            return Retreat(action=Action.REMOVE, release=get(app, Release, running.release), change=cover)
    last = history.promotions.by_uid.get(_last_deployment_uid(history, running))
    has_new_values = last is not None and changed_only_values(last, history.promotions)
    values_change = cover if has_new_values and (to is None or to.metadata.name == running.release) else None
    if values_change is not None and not is_emergency:
        release = get(app, Release, running.release)
        return Retreat(action=Action.ROLLBACK, release=release, change=cover, restores_values=True)
    release = to or ran_before(app, target, running)
    refuse_closed_way(app, target, running, release)
    return Retreat(
        action=Action.ROLLBACK,
        release=release,
        change=covering_change(app, target, running, release),
        returning=target.values_returning_with(release.metadata.name),
        values_change=values_change,
    )


def _is_undone_by_uninstalling(
    history: HelmHistory, target: Environment, running: TargetStatus, change: ChangeRequest | None
) -> bool:
    """Whether going back means uninstalling. ``change`` is None if it may not be read; the gate decides then."""
    if change is None:
        is_last = _last_deployment_uid(history, running) == running.promotion_uid
        deployment = history.promotions.by_uid.get(running.promotion_uid) if is_last else None
        is_deployment = deployment is not None and deployment.spec.action is Action.DEPLOY
        return is_deployment and release_before(history, deployment) is None and not running.adopted
    deployed = {use.promotion_uid for use in change.status.used_by if not use.rollback}
    is_its_work = running.promotion_uid in deployed
    return plans_uninstall(change) and is_its_work and not has_replaced_for_good(history, target, deployed)


def runs_there(app: Session, target: Environment, application: str | None) -> TargetStatus:
    """The status of the application, or of the only running one. Raises CliError if there is not one.

    The promotions are included, because the operator updates the Environment's status a moment after a promotion ends.
    """
    name = target.metadata.name
    builds = read_builds(app, app.namespace, Scope(application), [target])
    promotions = [p for p in builds.promotions if p.spec.environment_ref.name == name]
    releases = {release.metadata.name: release for release in builds.releases}
    # If clusters differ, go back from the latest release, unless an unfinished rollback has brought that one.
    rollbacks = (p for p in promotions if p.spec.action is Action.ROLLBACK)
    halfway = {p.metadata.uid for p in rollbacks if not is_in_all_clusters(p.status)}
    found = sorted(
        environment_targets(target, promotions, releases),
        key=lambda row: (row.promotion_uid not in halfway, row.deployed_at),
    )
    targets = sorted({row.application: row for row in found}.values(), key=lambda row: row.application)
    rows = [row for row in targets if application in (None, row.application)]
    known = [row.application for row in targets]
    unknown = [each for each in target.status.unknown_targets or () if each.application not in known]
    asked = [each for each in unknown if application in (None, each.application)]
    if len(rows) == 1 and not asked:
        # A failure has changed a cluster later than the same deployment reached the others.
        mixed = (row for row in found if row.components and row.release == rows[0].release)
        return next(mixed, rows[0])
    if len(asked) == 1 and not rows:
        command = app.command(f"emergency rollback --to RELEASE --env {name} --incident INCIDENT")
        msg = f"what runs of {asked[0].application} in {name} is {asked[0]} until its next promotion there"
        raise CliError(msg, advice=f"promote a release, or in an incident, run {command}")
    applications = ", ".join([*known, *(f"perhaps {each.application}" for each in unknown)]) or "nothing"
    if application:
        msg = f"{application} does not run in {name}, where {applications} runs"
        raise NothingRunsError(msg)
    msg = f"in {name} runs {applications}: choose the application with --application, or the release with --to"
    raise CliError(msg)


def release_to_remove(
    app: Session, target: Environment, application: str, left_in: str | None = None
) -> tuple[Release, str]:
    """The release that a removal names, and what people are told is removed. Raises CliError if there is none.

    The Environment does not list a first installation that Helm never completed, but its objects may have stayed.
    """
    try:
        row = copy_in(target, application, left_in) if left_in else runs_there(app, target, application)
    except NothingRunsError:
        last = history_of(app, target, application).last_change()
        if last is None or last.status.deployed_at is not None or last.status.phase not in _STOPPED:
            raise
        name = last.spec.release_ref.name
        return get(app, Release, name), f"what is left of {name}"
    return get(app, Release, row.running_releases[0]), row.shown_release


def copy_in(target: Environment, application: str, namespace: str) -> TargetStatus:
    """The copy of the application that was left behind there. Raises CliError if there is none."""
    copies = {row.namespace: row for row in copies_of(target, application)}
    if namespace not in copies:
        msg = f"{target.metadata.name} has left no copy of {application} behind in {namespace}"
        raise CliError(f"{msg}, but in {', '.join(copies)}" if copies else msg)
    return copies[namespace]


def ran_before(app: Session, target: Environment, running: TargetStatus) -> Release:
    """The previous verified release. Raises CliError if there is none."""
    name, deployed = target.metadata.name, earlier_releases(app, target, running)
    history = _history(app, target, running)
    deleted = _deleted_release_before(history, running, deployed[0] if deployed else None)
    if deployed:
        if deleted:
            app.note(
                f"! {deleted} ran in {name} later, but was deleted: to return to that, {_how_to_restore(app, deleted)}"
            )
        return deployed[0]
    if deleted:
        msg = f"{deleted} ran in {name} before {running.release}, but its Release was deleted"
        raise CliError(msg, advice=_how_to_restore(app, deleted))
    which = "verified release" if any(each.release != running.release for each in history.deployments) else "release"
    msg = f"no {which} of {running.application} ran in {name} before {running.release}"
    removal = f"remove {running.application} --env {name}"
    advice = f"deploy a fix, or remove it with {app.command(removal)}"
    if requires_change(target):
        urgent = app.command(f"emergency remove {running.application} --env {name} --incident INCIDENT")
        advice += f" --reason WHY --assessment RISK; in an incident, run {urgent}"
    raise CliError(f"{msg}, so there is nothing to go back to", advice=advice)


def release_to_return_to(app: Session, name: str) -> Release:
    """The release that somebody has named. Raises NotFoundError, with how to bring it back."""
    try:
        return get(app, Release, name)
    except NotFoundError as error:
        raise NotFoundError(error.problem, advice=f"if it was deleted, {_how_to_restore(app, name)}") from error


def _how_to_restore(app: Session, name: str) -> str:
    command = app.command(f"release restore {name}")
    return f"create it again with the same version and content, or if retention has archived it, run {command}"


def _deleted_release_before(history: HelmHistory, running: TargetStatus, existing: Release | None) -> str | None:
    """The last verified release before the one that runs, if it is gone, and came later than ``existing``."""
    arrivals = [each.deployed_at for each in history.verified_deployment_records(existing)] if existing else []
    verified = (each for each in reversed(history.known) if each.verified_at and each.action is not Action.REMOVE)
    gone = (each for each in verified if each.release not in history.releases)
    last = next((each for each in gone if each.started_at <= running.deployed_at), None)
    return last.release if last is not None and all(at < last.started_at for at in arrivals) else None


def earlier_releases(app: Session, target: Environment, running: TargetStatus) -> list[Release]:
    """The verified releases that ran before what runs now, the latest first. A higher version is no way back.

    If a later deployment has not completed, the first is the release that it began to replace.
    """
    history = _history(app, target, running)
    last = history.promotions.by_uid.get(_last_deployment_uid(history, running))
    highest = version_order(running.version)
    # Only lower versions beside it are the work of a failed rollback, which must not be taken back to where it began.
    is_going_back = highest_running(running) <= highest and running.running_versions != (running.version,)
    is_half_replaced = (running.components is not None and not is_going_back) or (
        last is not None and _has_begun_to_replace(last, running, history)
    )
    others = [each for each in history.verified_releases() if is_half_replaced or each.metadata.name != running.release]
    # Only a release with a higher version needs the costly check of ``way_back``.
    return [
        release
        for release in others
        if version_order(release.spec.version) <= highest or way_back(history, release).higher_than is None
    ]


def _has_begun_to_replace(last: Promotion, running: TargetStatus, history: HelmHistory) -> bool:
    """Whether ``last`` is an incomplete deployment of another release, or of the one that runs in another way."""
    if last.spec.release_ref.name != running.release:
        return last.spec.action is Action.DEPLOY
    if last.spec.action is not Action.DEPLOY or last.status.deployed_at is not None or last.status.plan is None:
        return False
    # The digest of a plan covers the deployer, but not the values from Secrets.
    return last.status.plan.digest != running.plan_digest or changed_only_values(last, history.promotions)


def refuse_closed_way(app: Session, target: Environment, running: TargetStatus, release: Release) -> None:
    """Raise CliError if gate RollbackPlan would deny the rollback, so that nobody is asked to approve it."""
    history, name = _history(app, target, running), release.metadata.name
    # Only a deployment that has succeeded uninstalls the Helm releases that it no longer has.
    current = history.releases.get(running.release) if running.is_verified else None
    way = way_back(history, release, installed=current.spec.helm_releases(history.environment) if current else None)
    problem = f"{target.metadata.name} cannot go back to {name}: {way.obstacle}"
    if way.irreversible is not None or way.lost:
        raise CliError(problem, advice="deploy a new version instead")
    if way.higher_than is not None:
        raise CliError(problem, advice=f"run {app.command(f'promote {name} --env {target.metadata.name}')}")


def expected_reversals(app: Session, release: Release, target: Environment) -> list[Reversal]:
    """What gate RollbackPlan will find for a deployment in each cluster, as far as people can read it."""
    application = release.spec.application
    try:
        history = history_of(app, target, application)
    except ForbiddenError:
        history = HelmHistory(target)
    rows = {row.namespace: row for row in target.installed if row.application == application}
    return [
        Reversal.expected(replace(history, shown=rows.get(each.target_namespace(application))), release, each)
        for each in target.by_cluster()
    ]


def _history(app: Session, target: Environment, running: TargetStatus) -> HelmHistory:
    return history_of(app, target, running.application, running)


def history_of(app: Session, target: Environment, application: str, running: TargetStatus | None = None) -> HelmHistory:
    """The history of a target, as far as people can read it."""
    name = target.metadata.name
    releases = releases_of_application(app, application)
    promotions = TargetPromotions(
        p
        for p in list_for_application(app, Promotion, application)
        if p.spec.environment_ref.name == name and p.application == application and not p.spec.left_in
    )
    return HelmHistory(target, promotions, ApplicationReleases(releases), shown=running)


def covering_change(app: Session, target: Environment, running: TargetStatus, release: Release) -> str | None:
    """The change under which the running release was deployed, if it still covers the rollback.

    A bulk change is named ``namespace/name``.
    """
    before = next(iter(earlier_releases(app, target, running)), None)
    if before is None or before.metadata.name != release.metadata.name:
        return None
    history = _history(app, target, running)
    name, change = _last_change(app, history, running)
    uids = [use.promotion_uid for use in change.status.used_by] if change else [_last_deployment_uid(history, running)]
    first = next(filter(None, map(history.promotions.by_uid.get, uids)), None)
    if release.metadata.name != running.release == release_before(history, first):
        # The change has found that release running, such as to give it new values, and covers no earlier one.
        return None
    return name if change is None or (_still_covers(app, change) and not plans_uninstall(change)) else None


def _last_change(app: Session, history: HelmHistory, running: TargetStatus) -> tuple[str | None, ChangeRequest | None]:
    """The name of the change of the last deployment, and that change if it may be read."""
    last, uid = history.last_change(), _last_deployment_uid(history, running)
    named = last.status.change if last is not None else None
    bulk_namespace = (named or "").rpartition("/")[0]
    namespaces = app.namespace, bulk_namespace or app.root
    try:
        for change in (each for namespace in namespaces for each in list_all(app, ChangeRequest, namespace)):
            if any(use.promotion_uid == uid and not use.rollback for use in change.status.used_by):
                return change_name_in_stack(change, app.namespace), change
    except ForbiddenError:
        # A team may not be allowed to read bulk changes. The gate knows whether this one still covers the rollback.
        return named if bulk_namespace else None, None
    return None, None


def _last_deployment_uid(history: HelmHistory, running: TargetStatus) -> str:
    """The UID of the promotion that a rollback would undo. That may be one that has failed, and was left in place."""
    last = history.last_change()
    if last is not None and (last.spec.action is Action.DEPLOY or last.status.phase is Phase.SUCCEEDED):
        return last.metadata.uid
    # An uninstall or a rollback that has failed can be ordered again, and still undoes the deployment before it.
    later = takewhile(lambda each: each.uid != running.promotion_uid, reversed(history.known))
    since = (each for each in later if each.started_at >= running.deployed_at)
    left = (each.uid for each in since if each.action is Action.DEPLOY and each.has_left_changes)
    return next(left, running.promotion_uid)


def _still_covers(app: Session, change: ChangeRequest) -> bool:
    # Right after a deployment, the change has the use, but may not have the phase Implement yet.
    is_open, until = not change.status.has_ended, back_out_until(change)
    return is_open and (until is None or app.now() < until)


def ensure_change(app: Session, request: RollbackRequest) -> tuple[str | None, Manifest | None]:
    """The name of the only matching open change or of a new one, and the new one. Raises CliError.

    There is no name if the environment requires no change.
    """
    if not requires_change(request.target):
        return None, None
    for _ in range(TRIES):
        if (name := usable_change(app, request)) is not None:
            return name, None
        changes = list_all(app, ChangeRequest, app.namespace)
        taken_names = {c.metadata.name for c in changes} | {key[2] for key in app.unreadable}
        # If somebody else is raising the same change right now, theirs is used.
        with suppress(AlreadyExistsError):
            created = _raised(app, request, taken_names)
            return created["metadata"]["name"], created
    msg = f"somebody else keeps creating changes for {request.release.metadata.name}"
    raise CliError(msg, advice="choose one with --change")


def usable_change(app: Session, request: RollbackRequest) -> str | None:
    """The change of the promotion that does this already, or else the open one under which it may start.

    Raises CliError if there are several, or if no change would help, so that nobody is asked to approve one.
    """
    existing = check_existing_promotion(app, request.release, request.target, request.action, None, request.removal)
    if existing is not None and (name := existing.change_name) is not None:
        return name
    dry_run = DryRun(app, request.release.metadata.name, request.target.metadata.name, request.action, request.removal)
    dry_run.refuse(dry_run.foreseen().refusal)
    changes = list_all(app, ChangeRequest, app.namespace)
    own = (each for each in changes if each.spec.release == request.release.metadata.name)
    return open_change(request, (each for each in own if not dry_run.foreseen(each.metadata.name).spent))


def open_change(request: RollbackRequest, changes: Iterable[ChangeRequest]) -> str | None:
    """The open change that matches. Raises CliError if there are several."""
    release, environment = request.release.metadata.name, request.target.metadata.name
    fitting = [
        c.metadata.name
        for c in changes
        if c.spec.release == release
        and environment in c.spec.environments
        and (c.spec.removes, c.spec.removal) == (request.removes, request.removal)
        and is_ahead(c)
    ]
    if len(fitting) > 1:
        msg = f"{', '.join(sorted(fitting))} all match {release} in {environment}"
        raise CliError(msg, advice="choose one with --change")
    return next(iter(fitting), None)


def _raised(app: Session, request: RollbackRequest, taken_names: set[str]) -> Manifest:
    release, environment = request.release.metadata.name, request.target.metadata.name
    if not request.reason or not request.assessment:
        advice = "create it with --reason and --assessment, or choose one with --change"
        if not request.removes and request.target.spec.tier is Tier.PRODUCTION:
            urgent = emergency_rollback_command(app.namespace, request.release.spec.application, release, environment)
            advice += f"; a normal change waits for its lead time and approvals, so in an incident, run {urgent}"
        msg = f"{environment} requires a change, and no open one matches"
        raise CliError(msg, advice=advice)
    verb, suffix = (removal_verb(request.removal), "remove") if request.removes else ("back to", "back")
    spec = validated(
        ChangeRequestSpec,
        {
            "type": ChangeType.NORMAL,
            "title": f"{verb} {release} in {environment}"[:256],
            "reason": request.reason,
            "release_ref": Ref(name=release),
            "action": "Remove" if request.removes else None,
            "removal": request.removal,
            "earlier_secrets": request.earlier_secrets or None,
            "environments": (environment,),
            "risk": {"assessment": request.assessment},
            "impact": {"security": request.security or _default_security_impact(request)},
            "rollback_plan": plan_to_undo(app, request),
        },
    )
    name = numbered(f"{promotion_name(release, environment)}-{suffix}", taken_names)
    return create(app, ChangeRequest, name, spec.dump())


def plan_to_undo(app: Session, request: RollbackRequest) -> dict[str, object]:
    """The rollback plan of a rollback or a removal. Only a deployment brings back what those take away."""
    # The version of an old copy may be lower than the one that runs.
    rows, own = request.target.parts_of(request.release.spec.application), request.release.metadata.name
    lost = [row for row in rows if request.removes or row.release != own]
    running = max(lost, key=lambda row: row.deployed_at).release if lost else own
    command = promote_command(app.namespace, running, request.target.metadata.name)
    return {"strategy": Strategy.ROLL_FORWARD, "steps": list(request.steps) or [*_before_return(request), command]}


def _before_return(request: RollbackRequest) -> list[str]:
    """What has to be done before a promotion can bring back what was removed."""
    if request.removal is None:
        return []
    place = request.removal.left_in
    return [f"Set the target back to {place}." if place else "Stop the other deployer, and restore the guard."]


def _default_security_impact(request: RollbackRequest) -> str:
    if request.removal is not None and request.removal.left_in:
        return "The old copy is removed, and with it all access to it."
    if request.removal is not None:
        return "The application keeps running. Gates and drift detection no longer apply to it under this name."
    if request.removes:
        return "The application is removed, and with it all access to it."
    return f"Security fixes that came after {request.release.metadata.name} are undone."
