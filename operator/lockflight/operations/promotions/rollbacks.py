"""Chooses how to roll back an application.

Start with ``choose_retreat``. A "retreat" is the way back: an earlier release, earlier values, or an uninstall. The
change of a deployment also "covers" the rollback that it has planned, which then needs no new approval.
"""

from dataclasses import dataclass, replace

from lockflight.api.changerequest import ChangeRequest
from lockflight.api.configuration import ReturningValues
from lockflight.api.environment import Environment, TargetStatus
from lockflight.api.promotion import Action
from lockflight.api.release import Release
from lockflight.operations.common.errors import CliError, ForbiddenError, NotFoundError
from lockflight.operations.common.objects import get, list_all
from lockflight.operations.common.session import Session
from lockflight.operations.promotions.promoting import requires_change
from lockflight.operations.promotions.running import last_deployment
from lockflight.policy.changes.account.consequences import Order
from lockflight.policy.changes.bulk import change_name_in_stack
from lockflight.policy.changes.covered_rollback import still_covers
from lockflight.policy.changes.last_deployment import LastDeployment
from lockflight.policy.history.way_back import Setting, way_back


@dataclass(frozen=True, slots=True, kw_only=True)
class Retreat:
    """How what runs is rolled back: by a rollback to ``release``, or by removing it."""

    action: Action
    release: Release
    change: str | None
    """The change that covers it, so that nobody has to approve it."""
    restores: Setting | None = None
    """What is restored if ``release`` keeps running."""
    returning: ReturningValues | None = None
    """The environment's earlier values that come back with ``release``."""
    keeps_values: bool = False
    """Whether it takes today's values instead."""
    earlier_secrets: bool = False
    """Whether it also brings back the earlier secret values."""
    goes_beyond: tuple[str, Setting] | None = None
    """The change that has only changed a setting, if an emergency goes back further than that."""

    def order(self, target: Environment) -> Order:
        """Return the retreat as an order, whose consequences can be looked up."""
        return Order(
            action=self.action,
            release=self.release,
            environment=target.metadata.name,
            uninstalls=self.action is Action.REMOVE,
            current_values=self.keeps_values,
            earlier_secrets=self.earlier_secrets,
            goes_beyond=self.goes_beyond,
        )

    def describe(self, target: Environment, running: TargetStatus) -> str:
        """What follows "roll back", such as "to payments-1.0.0"."""
        name = self.release.metadata.name
        if self.action is Action.REMOVE:
            others = (row.namespace for row in target.targets_of(running.application) if not target.has_moved(row))
            return f"by uninstalling {name} from {', '.join(sorted({running.namespace, *others}))}"
        return f"to the earlier {self.restores} of {name}" if self.restores else f"to {name}"


def with_current_values(retreat: Retreat) -> Retreat:
    """The same way back with today's values of the environment. Raises CliError if it cannot take them."""
    name = retreat.release.metadata.name
    if retreat.action is Action.REMOVE or retreat.restores:
        plan = f"only restores the {retreat.restores} of {name}" if retreat.restores else f"uninstalls {name}"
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
    last = last_deployment(app, target, running)
    name, change = _change_of(app, last)
    cover = name if change is None or still_covers(change, app.now()) else None
    is_installation = to is None and name is not None and last.is_undone_by_uninstalling(target, change)
    # Once its change is over, an earlier release is the milder way out.
    if is_installation and (cover is not None or (is_emergency and not last.earlier_releases)):
        return Retreat(action=Action.REMOVE, release=get(app, Release, running.release), change=cover)
    setting = last.setting if to is None or to.metadata.name == running.release else None
    if cover and setting and not is_emergency:
        release = get(app, Release, running.release)
        return Retreat(action=Action.ROLLBACK, release=release, change=cover, restores=setting)
    release = to or _ran_before(app, target, last)
    _refuse_closed_way(app, last, release)
    return Retreat(
        action=Action.ROLLBACK,
        release=release,
        change=cover if last.plans_return_to(release, change) else None,
        returning=target.values_returning_with(release.metadata.name),
        goes_beyond=(cover, setting) if cover and setting else None,
    )


def _change_of(app: Session, last: LastDeployment) -> tuple[str | None, ChangeRequest | None]:
    """The name of the deployment's change (``namespace/name`` for a bulk change), and the change if it may be read."""
    promotion = last.history.last_change()
    named = promotion.status.change if promotion is not None else None
    bulk_namespace = (named or "").rpartition("/")[0]
    namespaces = app.namespace, bulk_namespace or app.root
    try:
        for change in (each for namespace in namespaces for each in list_all(app, ChangeRequest, namespace)):
            if any(use.promotion_uid == last.uid and not use.rollback for use in change.status.used_by):
                return change_name_in_stack(change, app.namespace), change
    except ForbiddenError:
        # A team may not be allowed to read bulk changes. The gate knows whether this one still covers the rollback.
        return named if bulk_namespace else None, None
    return None, None


def _ran_before(app: Session, target: Environment, last: LastDeployment) -> Release:
    """The previous verified release. Raises CliError if there is none."""
    name, history, running = target.metadata.name, last.history, last.running
    deployed, deleted = last.earlier_releases, last.deleted_release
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


def _refuse_closed_way(app: Session, last: LastDeployment, release: Release) -> None:
    """Raise CliError if gate RollbackPlan would deny the rollback, so that nobody is asked to approve it."""
    history, running, name = last.history, last.running, release.metadata.name
    # Only a deployment that has succeeded uninstalls the Helm releases that it no longer has.
    current = history.releases.get(running.release) if running.is_verified else None
    way = way_back(history, release, installed=current.spec.helm_releases(history.environment) if current else None)
    problem = f"{history.environment} cannot go back to {name}: {way.obstacle}"
    if way.irreversible is not None or way.lost:
        raise CliError(problem, advice="deploy a new version instead")
    if way.higher_than is not None:
        raise CliError(problem, advice=f"run {app.command(f'promote {name} --env {history.environment}')}")


def release_to_return_to(app: Session, name: str) -> Release:
    """The release that somebody has named. Raises NotFoundError, with how to bring it back."""
    try:
        return get(app, Release, name)
    except NotFoundError as error:
        raise NotFoundError(error.problem, advice=f"if it was deleted, {_how_to_restore(app, name)}") from error


def _how_to_restore(app: Session, name: str) -> str:
    command = app.command(f"release restore {name}")
    return f"create it again with the same version and content, or if retention has archived it, run {command}"
