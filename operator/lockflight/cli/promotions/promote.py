"""``promote``, ``abort``, and ``verify rerun``: create and abort promotions."""

from collections.abc import Callable
from datetime import timedelta

import click

from lockflight.api import reasons
from lockflight.api.common import find
from lockflight.api.environment import Environment
from lockflight.api.kinds import PROMOTION
from lockflight.api.promotion import Action, Phase, Promotion
from lockflight.api.release import Release, ReleaseType
from lockflight.cli import output
from lockflight.cli.app import App, command_options, pass_app
from lockflight.cli.commands import Command, Group
from lockflight.cli.objects import note_missing_operator, show_unchanged
from lockflight.cli.options import (
    environment_option,
    promotion_argument,
    reason_option,
    release_argument,
    timeout_option,
)
from lockflight.cli.promotions.waits import waits_for_upstream
from lockflight.insight.steps.wording import describe_standstill, describe_wait
from lockflight.operations.calendar.under_way import left_by_abort
from lockflight.operations.changes.consequences import read_consequences
from lockflight.operations.common.errors import CliError
from lockflight.operations.common.objects import create, get, parse, wait_for
from lockflight.operations.promotions.deployed import configuration_change
from lockflight.operations.promotions.dry_run import DryRun
from lockflight.operations.promotions.next_steps import Standstills
from lockflight.operations.promotions.promoting import abort_promotion, ensure_promotion, free_name, on_call_mark
from lockflight.operations.releases.builds import promotions_of
from lockflight.policy.changes.account.consequences import Order
from lockflight.policy.promotions.progress import DEPLOYED_AND_WAITING
from lockflight.writers.notes import Progress, note

_STARTED = (Phase.DEPLOYING, Phase.VERIFYING)


@click.command(cls=Command)
@release_argument
@environment_option
@click.option(
    "--change",
    metavar="CHANGE",
    help="Change to run under; for a bulk change, NAMESPACE/NAME. [default: the open change for both]",
)
@click.option("--rollback", is_flag=True, help="Roll back to RELEASE, which ran there before.")
@reason_option
@click.option("--wait", is_flag=True, help="Wait until the promotion has ended; exit code 0 only if it succeeded.")
@timeout_option
@command_options
@pass_app
def promote(
    app: App,
    *,
    release: str,
    environment: str,
    change: str | None,
    rollback: bool,
    wait: bool,
    timeout: timedelta,
    reason: str | None,
) -> None:
    """Promote a release to an environment.

    Nothing is deployed until all gates are open. If there already is an open promotion of the release to the
    environment, it is kept. A release that is already running is deployed again if the environment's values have
    changed since, also those in a ConfigMap or Secret, or if the target has drifted.

    If the promotion could only be rejected, none is created, and the error says what to run instead.
    """
    action = Action.ROLLBACK if rollback else Action.DEPLOY
    created, result = ensure_promotion(app, release, environment, change, action, reason)
    promotion = parse(app, Promotion, created)
    name = promotion.metadata.name
    if result == "created":
        note_consequences(app, Order(action=action, release=get(app, Release, release), environment=environment))
    if not (app.as_data and wait):
        output.show_object(app, created, PROMOTION.plural, result)
    if not wait:
        if not app.as_data:
            note_next_step(app, promotion)
        return
    deadline = app.now() + timeout
    if promotion.status.phase in _STARTED and action is Action.DEPLOY:
        # It has read the values before this command, so they may have changed since.
        deployed = _wait_until(app, name, timeout, lambda phase: phase.final or phase in DEPLOYED_AND_WAITING)
        if deployed.status.phase in (Phase.SUCCEEDED, *DEPLOYED_AND_WAITING):
            name = _repeat_if_changed(app, deployed, change)
    _wait_until(app, name, deadline - app.now(), lambda phase: phase.final)
    _show_result(app, name, is_old=promotion.status.has_ended)


def note_consequences(app: App, order: Order) -> bool:
    """Print what follows from an order. Returns whether there is anything."""
    consequences = read_consequences(app, order)
    for each in consequences:
        note(f"! {each}")
    return bool(consequences)


def note_next_step(app: App, promotion: Promotion) -> None:
    """Say what will happen to a promotion that is not waited for."""
    name, phase = promotion.metadata.name, promotion.status.phase
    if phase is Phase.SUCCEEDED:
        note(_nothing_to_deploy(promotion))
        return
    if phase in _STARTED and promotion.spec.action is Action.DEPLOY:
        note(f"{name} has started already: if values have changed since, promote again when it has ended")
    note(f"to see what it is waiting for: {app.command(f'why {name}')}")


def _nothing_to_deploy(promotion: Promotion) -> str:
    release, environment = promotion.spec.release_ref.name, promotion.spec.environment_ref.name
    message = f"nothing to deploy: {release} runs in {environment} since promotion {promotion.metadata.name} succeeded"
    if promotion.status.adoption:
        message += "; it was adopted, so new values of the environment only come with a new version"
    return message


def _repeat_if_changed(app: App, deployed: Promotion, change: str | None) -> str:
    """The name of the promotion that deploys the current values: ``deployed``, or a new one."""
    release, environment = deployed.spec.release_ref.name, deployed.spec.environment_ref.name
    why = configuration_change(app, deployed, deployed.application, get(app, Environment, environment))
    if why is None:
        return deployed.metadata.name
    created, result = ensure_promotion(app, release, environment, change, Action.DEPLOY)
    if not app.as_data:
        output.show_object(app, created, PROMOTION.plural, result)
    return str(created["metadata"]["name"])


def _wait_until(app: App, name: str, timeout: timedelta, is_reached: Callable[[Phase], bool]) -> Promotion:
    progress, standstills = Progress("waiting"), Standstills(app)

    def look() -> Promotion | None:
        promotion = get(app, Promotion, name)
        phase = promotion.status.phase or Phase.WAITING
        waits_for = describe_wait(promotion.status.next_steps, app.now()) or promotion.status.waits_for
        if not phase.final:
            progress.report(f"{phase.value}: {waits_for or 'not evaluated yet'}")
        if phase is Phase.WAITING and waits_for_upstream(promotion):
            release = get(app, Release, promotion.spec.release_ref.name)
            # Hotfixes and emergencies skip environments once their change is approved.
            may_skip = release.spec.type is ReleaseType.HOTFIX or release.status.route is not None
            for step in (
                () if may_skip else standstills.find(release, promotion.spec.environment_ref.name, progress.last)
            ):
                msg = f"promotion {name} stays open, but does not start by itself: {describe_standstill(step)}"
                raise CliError(msg)
        return promotion if is_reached(phase) else None

    return wait_for(
        app, timeout, look, lambda: f"promotion {name} is still {progress.last}; see {app.command(f'why {name}')}"
    )


def _show_result(app: App, name: str, *, is_old: bool) -> None:
    """Print how a promotion ended; ``is_old``: before this command. Raises CliError unless it succeeded."""
    manifest = app.api.get(PROMOTION, app.namespace, name)
    finished = parse(app, Promotion, manifest)
    if app.as_data:
        output.show_data(app, manifest)
    if finished.status.phase is not Phase.SUCCEEDED:
        raise CliError(describe_result(app, finished))
    if not app.as_data:
        output.line(f"promotion {name} succeeded")
        if is_old:
            output.line(_nothing_to_deploy(finished))


def describe_result(app: App, promotion: Promotion) -> str:
    """The result of a promotion, on one line."""
    summary = find(promotion.status.conditions, reasons.SUCCEEDED)
    phase = promotion.status.phase.value if promotion.status.phase else "unknown"
    message = f": {summary.message}" if summary and summary.message else ""
    name = promotion.metadata.name
    return f"promotion {name} ended {phase}{message}; see {app.command(f'why {name}')}"


@click.command(cls=Command)
@promotion_argument
@reason_option
@command_options
@pass_app
def abort(app: App, promotion: str, reason: str | None) -> None:
    """Abort a promotion. A deployment that is under way is backed out.

    A release that only waits for its sign-off, or for the tests of others, stays deployed: use rollback to undo it.
    """
    manifest, result = abort_promotion(app, promotion, reason)
    current = parse(app, Promotion, manifest)
    output.show_object(app, manifest, PROMOTION.plural, result)
    if app.as_data or current.status.has_ended:
        return
    if left := left_by_abort(app, current):
        note(left)
    note(f"to see how the operator ends it: {app.command(f'why {promotion}')}")
    note_missing_operator(app, app.root)


MOST = 5
"""Maximum number of failed verifications of a release in an environment."""


@click.group(cls=Group)
def verify() -> None:
    """Manage the verification of a promotion."""


@verify.command()
@promotion_argument
@reason_option
@command_options
@pass_app
def rerun(app: App, *, promotion: str, reason: str | None) -> None:
    """Run the failed verification of a promotion again.

    Creates a new promotion of the same release under the same change. It passes all gates again, deploys the same
    content, and verifies it. It replaces a promotion that still awaits verification or sign-off.
    """
    previous = get(app, Promotion, promotion)
    phase, failed = previous.status.phase, any(row.state == "Failed" for row in previous.status.verification)
    release, environment = previous.spec.release_ref.name, previous.spec.environment_ref.name
    same_request = [p for p in promotions_of(app, release) if p.spec.environment_ref.name == environment]
    under_way = next((p for p in same_request if p.metadata.name != promotion and not p.status.has_ended), None)
    can_rerun = phase in DEPLOYED_AND_WAITING or (previous.status.has_ended and failed)
    # The promotion of an earlier run of this command supersedes one that was still waiting.
    if previous.spec.action is not Action.DEPLOY or not (can_rerun or (phase is Phase.SUPERSEDED and under_way)):
        msg = (
            f"promotion {promotion} is {phase or Phase.WAITING}, and none of its verifications failed, so there is "
            f"nothing to run again; see {app.command(f'why {promotion}')}"
        )
        raise CliError(msg)
    if under_way is not None:
        msg = f"promotion {under_way.metadata.name} is already promoting {release} to {environment}"
        if under_way.spec.action is not Action.DEPLOY or under_way.spec.abort:
            raise CliError(msg)
        note(msg)
        show_unchanged(app, under_way)
        return
    tries = sum(any(row.state == "Failed" for row in p.status.verification) for p in same_request)
    if tries >= MOST:
        msg = f"the verification of {release} failed in {environment} {tries} times: fix it, and release a new version"
        raise CliError(msg)
    named = previous.change_name if previous.spec.change_request_ref else None
    dry_run = DryRun(app, release, environment)
    # The other fields belong to whoever ordered the previous one, such as the operator or somebody on call.
    spec = previous.spec.dump({"release_ref", "environment_ref", "change_request_ref", "action", "reason"})
    spec |= on_call_mark(app, dry_run, dry_run.check(named)) | ({"reason": reason} if reason else {})
    name = free_name(release, environment, Action.DEPLOY, {p.metadata.name for p in same_request})
    created = create(app, Promotion, name, spec)
    output.show_object(app, created, PROMOTION.plural, f"created, to verify {release} in {environment} again")
