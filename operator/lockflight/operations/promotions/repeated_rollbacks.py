"""Notices that a rollback was ordered already, so that a second order does no more than the first.

In an incident, two people may order a rollback at once. The second must not go back by another release.
"""

import shlex
from contextlib import suppress
from dataclasses import dataclass
from datetime import UTC, datetime, tzinfo

from lockflight.api.environment import Environment
from lockflight.api.promotion import Action, Phase, Promotion
from lockflight.api.release import Release
from lockflight.api.rollbacks import SecretsOutcome
from lockflight.operations.common.errors import CliError
from lockflight.operations.common.session import Session
from lockflight.operations.promotions.promoting import check_existing_promotion
from lockflight.operations.promotions.running import history_of, last_deployment, runs_there
from lockflight.operations.releases.builds import list_for_application
from lockflight.policy.changes.account.statements import moment
from lockflight.policy.history.helm import HelmHistory
from lockflight.policy.history.way_back import Setting, changed_setting
from lockflight.policy.promotions.progress import execution_start, is_in_all_clusters


@dataclass(frozen=True, slots=True)
class EarlierOrder:
    """A rollback that somebody has ordered, and that waits, is being applied, or has brought what runs."""

    promotion: Promotion
    application: str
    undone: str | None
    """The release that it takes back, if that is known."""
    by: str
    at: datetime | None
    further: Release | None = None
    """The release before the one to which it returns."""
    setting: Setting = "values"
    """What it restores if it returns to the release that it takes back."""

    @property
    def has_failed(self) -> bool:
        """Whether it was applied, and did not pass its checks."""
        return self.promotion.status.has_ended and self.promotion.status.phase is not Phase.SUCCEEDED

    def describe(self, zone: tzinfo | None = UTC) -> str:
        """Who has rolled what back, and when."""
        spec, status, name = self.promotion.spec, self.promotion.status, self.promotion.metadata.name
        subject, to = (
            f"release {self.undone}" if self.undone else f"application {self.application}",
            spec.release_ref.name,
        )
        way = " by uninstalling it" if spec.action is Action.REMOVE else f" to {to}"
        way = f" to its earlier {self.setting}" if spec.action is Action.ROLLBACK and self.undone == to else way
        order = f"{self.by} on {moment(self.at, zone)}" if self.at else self.by
        order += f" ({spec.reason})" if spec.reason else ""
        place = f"in {spec.environment_ref.name}{way}"
        if self.promotion.status.has_ended:
            failure = f", but promotion {name} ended {status.phase}" if self.has_failed else ""
            return f"{subject} was already rolled back {place}, {order}{failure}"
        state = "has not started yet" if status.execution is None else f"is {status.phase}"
        return f"{subject} is already being rolled back {place}, ordered {order}: promotion {name} {state}"

    def way_further(self, app: Session, incident: str | None = None) -> str | None:
        """How to go further back, as an emergency if there is an ``incident``; None after an uninstall."""
        if self.promotion.spec.action is Action.REMOVE:
            return None
        spec, plan = self.promotion.spec, self.promotion.status.plan

        def command(to: str) -> str:
            again = f"rollback {self.application} --env {spec.environment_ref.name} --to {to}"
            return app.command(
                f"emergency {again} --incident {shlex.quote(incident)}" if incident else f"{again} --reason WHY"
            )

        further = "--to goes further back, but no earlier release was verified there"
        if self.further is not None:
            further = f"to go further back, run {command(self.further.metadata.name)}"
        way = plan.rollback if plan is not None and self.has_failed else None
        if way is None or not way.rendered or way.secrets is not SecretsOutcome.KEPT:
            return further
        earlier = command(f"{spec.release_ref.name} --earlier-secrets")
        return f"if it needs its earlier secret values, run {earlier}; {further}"


def rolled_back_already(
    app: Session, target: Environment, application: str | None, to: Release | None = None
) -> EarlierOrder | None:
    """Return the earlier order if the last change to the target is the rollback that is being asked for again.

    It is None if that rollback has to be repeated, or ``to`` asks for another one. Without ``application``, it is about
    the only one that runs, or that ran.
    """
    names = {each.application for each in target.status.targets or target.status.removed_targets or ()}
    application = to.spec.application if to else application or (names.pop() if len(names) == 1 else None)
    # No rollback may be called done while it is unknown what runs.
    if application is None or target.is_unknown(application):
        return None
    running = None
    with suppress(CliError):
        running = runs_there(app, target, application)
    history = history_of(app, target, application, running)
    last = history.last_change()
    # If nothing runs, only an uninstall can have done its work; a rollback to a release has not.
    if last is None or not last.rolls_back or (running is None and last.spec.action is Action.ROLLBACK):
        return None
    status, is_complete = last.status, running is not None and running.components is None
    # A rollback that has failed or is being aborted may be ordered again.
    if status.phase is not Phase.SUCCEEDED and (last.status.has_ended or last.spec.abort):
        # One that has only failed its checks has left nothing to roll back.
        is_applied = running is not None and running.promotion_uid == last.metadata.uid and is_in_all_clusters(status)
        if to is not None or not (is_applied and is_complete and last.spec.action is Action.ROLLBACK):
            return None
    # After drift, for example, the same release may be restored again.
    same = check_existing_promotion(app, to, target, Action.ROLLBACK, None) if to and _leads_to(last, to) else None
    if to is not None and (same is None or same.metadata.uid != last.metadata.uid):
        return None
    return describe_order(app, target, application, last)


def waiting_rollback(app: Session, target: Environment, release: Release, action: Action) -> EarlierOrder | None:
    """The order for the same way back that has not started."""
    wanted, application = (release.metadata.name, target.metadata.name, action), release.spec.application
    for each in list_for_application(app, Promotion, application):
        is_same = (each.spec.release_ref.name, each.spec.environment_ref.name, each.spec.action) == wanted
        is_open = not (each.status.has_ended or each.spec.abort or each.spec.removal)
        if is_same and is_open and each.status.execution is None:
            return describe_order(app, target, application, each)
    return None


def describe_order(app: Session, target: Environment, application: str, rollback: Promotion) -> EarlierOrder:
    """The order behind a rollback of the application."""
    history, further = history_of(app, target, application), None
    with suppress(CliError):
        earlier = last_deployment(app, target, runs_there(app, target, application)).earlier_releases
        # Until the rollback is applied, the release that it returns to is among the earlier ones.
        names, own = [each.metadata.name for each in earlier], rollback.spec.release_ref.name
        further = next(iter(earlier[names.index(own) + 1 :] if own in names else earlier), None)
    return _order(rollback, application, history, further)


def _leads_to(rollback: Promotion, release: Release) -> bool:
    return rollback.spec.action is Action.ROLLBACK and rollback.spec.release_ref.name == release.metadata.name


def _order(rollback: Promotion, application: str, history: HelmHistory, further: Release | None) -> EarlierOrder:
    meta = rollback.metadata
    # Until it is applied, what it takes back is what runs. A rollback of values takes back no release.
    others = (each for each in history.outcomes if each.deployment is None or each.deployment.uid != meta.uid)
    before = [
        each
        for each in others
        if each.promotion is None or execution_start(each.promotion) <= execution_start(rollback)
    ]
    undone = history.undone_by(rollback) or [each for each in before if each.runs] or before
    is_automatic = any(each.status.watch and each.status.watch.rollback == meta.name for each in history.promotions)
    by = "after a failed watch period" if is_automatic else f"by {meta.creator or 'an unknown user'}"
    at = rollback.status.finished_at or meta.creation_timestamp
    last = undone[-1] if undone else None
    setting = changed_setting(last.promotion if last else None, history.promotions) or "values"
    return EarlierOrder(rollback, application, last.release if last else None, by, at, further, setting)
