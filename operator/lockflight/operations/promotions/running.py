"""Reads what runs of an application in an environment, and its history, as far as people may read it."""

from dataclasses import replace

from lockflight.api.environment import Environment, TargetStatus
from lockflight.api.promotion import Action, Phase, Promotion
from lockflight.api.release import Release
from lockflight.operations.common.errors import CliError, ForbiddenError
from lockflight.operations.common.objects import get
from lockflight.operations.common.session import Session
from lockflight.operations.releases.builds import Scope, list_for_application, read_builds, releases_of_application
from lockflight.policy.changes.last_deployment import LastDeployment
from lockflight.policy.changes.rollback_strategies import Reversal
from lockflight.policy.history.helm import HelmHistory
from lockflight.policy.promotions.gate_input import ApplicationReleases, TargetPromotions
from lockflight.policy.promotions.progress import execution_start, is_in_all_clusters
from lockflight.policy.promotions.waves import environment_targets
from lockflight.policy.targets.places import copies_of

_STOPPED = (Phase.FAILED, Phase.ABORTED)


class NothingRunsError(CliError):
    """The environment lists nothing of the application."""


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
        msg = f"{application} does not run in {name}, which has {applications}"
        raise NothingRunsError(msg)
    msg = f"{name} has {applications}: choose the application with --application, or the release with --to"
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
        removals = (each for each in target.status.removed_targets or () if each.application == application)
        if any(each.removed_at >= execution_start(last) for each in removals):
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


def last_deployment(app: Session, target: Environment, running: TargetStatus) -> LastDeployment:
    """The deployment that a rollback of what runs would undo."""
    return LastDeployment(history_of(app, target, running.application, running), running)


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
