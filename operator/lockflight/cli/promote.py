"""``promote``, ``abort``, and ``verify rerun``: create and abort promotions."""

from collections.abc import Callable, Sequence
from datetime import timedelta
from itertools import chain

import click

from lockflight.api import reasons
from lockflight.api.changerequest import ChangeRequest
from lockflight.api.common import Tier, find
from lockflight.api.environment import Environment
from lockflight.api.kinds import PROMOTION
from lockflight.api.promotion import Action, Phase, Promotion
from lockflight.api.release import Release
from lockflight.cli import output
from lockflight.cli.app import App, command_options, pass_app
from lockflight.cli.client import Manifest
from lockflight.cli.commands import AlreadyExistsError, CliError, Command, Group
from lockflight.cli.deployed import configuration_change, still_runs, why_deploy_again
from lockflight.cli.objects import create, edit, get, list_all, note_missing_operator, parse, wait_for
from lockflight.cli.options import ROOT, environment_option, promotion_argument, release_argument, timeout_option
from lockflight.policy.changes.automatic import promotion_name
from lockflight.policy.environments.targets import promoted_application

TRIES = 3
"""Number of attempts if others create promotions with the same name at the same time."""
_WAITS = (Phase.AWAITING_VERIFICATION, Phase.AWAITING_SIGN_OFF)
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
@click.option("--wait", is_flag=True, help="Wait until the promotion has ended; exit code 0 only if it succeeded.")
@timeout_option
@command_options
@pass_app
def promote(
    app: App, *, release: str, environment: str, change: str | None, rollback: bool, wait: bool, timeout: timedelta
) -> None:
    """Promote a release to an environment.

    Nothing is deployed until all gates are open. If there already is an open promotion of the release to the
    environment, it is kept. A release that is already running is deployed again if the environment's values have
    changed since, also those in a ConfigMap or Secret, or if the target has drifted.
    """
    action = Action.ROLLBACK if rollback else Action.DEPLOY
    created, result = ensure_promotion(app, release, environment, change, action)
    promotion = parse(Promotion, created)
    name = promotion.metadata.name
    if not (app.as_data and wait):
        output.show_object(app, created, PROMOTION.plural, result)
    if not wait:
        if not app.as_data:
            note_next_step(app, promotion)
        return
    deadline = app.now() + timeout
    if promotion.status.phase in _STARTED and action is Action.DEPLOY:
        # It has read the values before this command, so they may have changed since.
        deployed = _wait_until(app, name, timeout, lambda phase: phase.final or phase in _WAITS)
        if deployed.status.phase in (Phase.SUCCEEDED, *_WAITS):
            name = _repeat_if_changed(app, deployed, change)
    _wait_until(app, name, deadline - app.now(), lambda phase: phase.final)
    _show_result(app, name, is_old=_over(promotion))


def note_next_step(app: App, promotion: Promotion) -> None:
    """Say what will happen to a promotion that is not waited for."""
    name, phase = promotion.metadata.name, promotion.status.phase
    if phase is Phase.SUCCEEDED:
        output.note(_nothing_to_deploy(promotion))
        return
    if phase in _STARTED and promotion.spec.action is Action.DEPLOY:
        output.note(f"{name} has started already: if values have changed since, promote again when it has ended")
    output.note(f"to see what it is waiting for: {app.command(f'why {name}')}")


def _nothing_to_deploy(promotion: Promotion) -> str:
    release, environment = promotion.spec.release_ref.name, promotion.spec.environment_ref.name
    return f"nothing to deploy: {release} runs in {environment} since promotion {promotion.metadata.name} succeeded"


def _repeat_if_changed(app: App, deployed: Promotion, change: str | None) -> str:
    """The name of the promotion that deploys the current values: ``deployed``, or a new one."""
    release, environment = deployed.spec.release_ref.name, deployed.spec.environment_ref.name
    why = configuration_change(app, deployed, promoted_application(deployed), get(app, Environment, environment))
    if why is None:
        return deployed.metadata.name
    created, result = ensure_promotion(app, release, environment, change, Action.DEPLOY)
    if not app.as_data:
        output.show_object(app, created, PROMOTION.plural, result)
    return str(created["metadata"]["name"])


def ensure_promotion(
    app: App, release_name: str, environment_name: str, change: str | None, action: Action
) -> tuple[Manifest, str]:
    """Create the promotion if needed. Returns it with ``created`` or ``unchanged``. Raises CliError for a conflict."""
    # Check that both exist, because otherwise the promotion would wait forever.
    release, environment = get(app, Release, release_name), get(app, Environment, environment_name)
    spec: dict[str, object] = {
        "releaseRef": {"name": release_name},
        "environmentRef": {"name": environment_name},
        "action": action.value,
    }
    if change:
        namespace, _, name = change.rpartition("/")
        spec["changeRequestRef"] = {"name": name, **({"namespace": namespace} if namespace else {})}
    for _ in range(TRIES):
        peers = list_all(app, Promotion, app.namespace)
        existing = _existing_promotion(app, peers, release, environment, action)
        if isinstance(existing, Promotion):
            _check_same_change(existing, change)
            return app.api.get(PROMOTION, app.namespace, existing.metadata.name), "unchanged"
        name = free_name(release_name, environment_name, action, {p.metadata.name for p in peers})
        try:
            created = create(app, Promotion, name, spec)
        except AlreadyExistsError:
            continue
        if existing is not None:
            output.note(f"{release_name} already runs in {environment_name}, but {existing}")
            if change is None and requires_change(environment):
                _note_missing_change(app, release_name, environment_name)
        return created, "created"
    subject = f"{release_name} to {environment_name}"
    msg = f"somebody else keeps creating promotions of {subject}: check {app.command('board')}, then try again"
    raise CliError(msg)


def _note_missing_change(app: App, release: str, environment: str) -> None:
    """Say how to get a change for deploying a release again, unless an unused one is open."""
    for change in list_all(app, ChangeRequest, app.namespace):
        phase = change.status.phase
        is_used = any(use.finished and use.environment == environment for use in change.status.used_by)
        is_for_it = change.spec.release == release and environment in change.spec.environments
        if is_for_it and not is_used and not (phase and phase.ended):
            return
    command = app.command(
        f"change new --release {release} --env {environment} --assessment RISK --security-impact IMPACT"
    )
    output.note(f"that needs a new change: run {command}, and promote again once it is approved")


def requires_change(environment: Environment) -> bool:
    """Whether promotions need a change, as far as the environment itself says."""
    return environment.spec.change_control is not None or environment.spec.tier is Tier.PRODUCTION


def check_existing_promotion(app: App, release: Release, environment: Environment, action: Action, change: str) -> None:
    """Raise CliError if the existing promotion runs under another change."""
    existing = _existing_promotion(app, list_all(app, Promotion, app.namespace), release, environment, action)
    if isinstance(existing, Promotion):
        _check_same_change(existing, change)


def _existing_promotion(
    app: App, peers: Sequence[Promotion], release: Release, environment: Environment, action: Action
) -> Promotion | str | None:
    """The promotion that does, or has done, what is asked for. If one has to be repeated, why."""
    application = release.spec.application
    same_request = [
        p
        for p in peers
        if (p.spec.release_ref.name, p.spec.environment_ref.name, p.spec.action)
        == (release.metadata.name, environment.metadata.name, action)
    ]
    still_open = [p for p in same_request if not _over(p) and not p.spec.abort]
    under_way = next((p for p in still_open if p.status.phase not in _WAITS), None)
    if under_way is not None:
        return under_way
    succeeded = (p for p in same_request if p.status.phase is Phase.SUCCEEDED)
    running = (p for p in succeeded if still_runs(p, application, environment, peers, app.now()))
    deployed = next(chain(still_open, running), None)
    if deployed is not None:
        return why_deploy_again(app, deployed, application, environment) or deployed
    if action is Action.ROLLBACK:
        _refuse_rollback_to_running(app, peers, release, environment)
    return None


def _refuse_rollback_to_running(
    app: App, peers: Sequence[Promotion], release: Release, environment: Environment
) -> None:
    """Raise CliError if the release is what runs there, because a rollback to it would succeed and change nothing."""
    name, application = release.metadata.name, release.spec.application
    if any(drift.application == application and drift.digest for drift in environment.status.drift):
        return
    for peer in peers:
        request = (peer.spec.release_ref.name, peer.spec.environment_ref.name, peer.spec.action, peer.status.phase)
        is_deployment = request == (name, environment.metadata.name, Action.DEPLOY, Phase.SUCCEEDED)
        if is_deployment and still_runs(peer, application, environment, peers, app.now()):
            again = app.command(f"promote {name} --env {environment.metadata.name}")
            msg = (
                f"{name} is what runs in {environment.metadata.name}, so there is nothing to roll back: to undo a "
                f"change of values, restore them, then run {again}"
            )
            raise CliError(msg)


def _check_same_change(existing: Promotion, change: str | None) -> None:
    ref = existing.spec.change_request_ref
    current_change = (f"{ref.namespace}/{ref.name}" if ref.namespace else ref.name) if ref else existing.status.change
    if change and change != current_change:
        if _over(existing):
            environment, release = existing.spec.environment_ref.name, existing.spec.release_ref.name
            change_text = f" under change {current_change}" if current_change else ""
            msg = (
                f"{release} already runs in {environment}: promotion {existing.metadata.name} deployed it{change_text}"
            )
            raise CliError(msg)
        state = f"runs under {current_change}" if current_change else "names no change"
        meta = existing.metadata
        msg = f"promotion {meta.name} exists and {state}: lockflight -n {meta.namespace} abort {meta.name} first"
        raise CliError(msg)


def free_name(release: str, environment: str, action: Action, taken_names: set[str]) -> str:
    """``<release>-<environment>``, ``…-rollback`` or ``…-remove``, then ``…-2`` and so on."""
    suffix = {Action.ROLLBACK: "-rollback", Action.REMOVE: "-remove"}.get(action, "")
    base = promotion_name(release, environment) + suffix
    number, name = 1, base
    while name in taken_names:
        number += 1
        name = f"{base}-{number}"
    return name


def _wait_until(app: App, name: str, timeout: timedelta, is_reached: Callable[[Phase], bool]) -> Promotion:
    reported: list[str] = []

    def look() -> Promotion | None:
        promotion = get(app, Promotion, name)
        phase = promotion.status.phase or Phase.WAITING
        message = f"{phase.value}: {promotion.status.waits_for or 'not evaluated yet'}"
        if not phase.final and (not reported or reported[-1] != message):
            output.note(message)
            reported.append(message)
        return promotion if is_reached(phase) else None

    return wait_for(
        app,
        timeout,
        look,
        lambda: (
            f"promotion {name} is still {reported[-1] if reported else 'waiting'}; see {app.command(f'why {name}')}"
        ),
    )


def _show_result(app: App, name: str, *, is_old: bool) -> None:
    """Print how a promotion ended; ``is_old``: before this command. Raises CliError unless it succeeded."""
    manifest = app.api.get(PROMOTION, app.namespace, name)
    finished = parse(Promotion, manifest)
    if app.as_data:
        output.show_data(app, manifest)
    if finished.status.phase is not Phase.SUCCEEDED:
        raise CliError(describe_result(app, finished))
    if not app.as_data:
        output.line(_nothing_to_deploy(finished) if is_old else f"promotion {name} succeeded")


def describe_result(app: App, promotion: Promotion) -> str:
    """The result of a promotion, on one line."""
    summary = find(promotion.status.conditions, reasons.SUCCEEDED)
    phase = promotion.status.phase.value if promotion.status.phase else "unknown"
    message = f": {summary.message}" if summary and summary.message else ""
    name = promotion.metadata.name
    return f"promotion {name} ended {phase}{message}; see {app.command(f'why {name}')}"


@click.command(cls=Command)
@promotion_argument
@command_options
@pass_app
def abort(app: App, promotion: str) -> None:
    """Abort a promotion, and roll back what it has already deployed."""
    manifest = app.api.get(PROMOTION, app.namespace, promotion)
    current, result = _still_open(manifest), "unchanged"
    if not current.spec.abort:
        manifest, result = edit(app, PROMOTION, manifest, {"abort": True}), "aborted"
        # It can end between reading and writing.
        current = _still_open(manifest)
    output.show_object(app, manifest, PROMOTION.plural, result)
    if app.as_data:
        return
    if current.status.phase in _WAITS:
        rollback = f"rollback {promoted_application(current)} --env {current.spec.environment_ref.name}"
        output.note(f"the release stays deployed: to undo that, run {app.command(rollback)}")
    output.note(f"to see how the operator ends it: {app.command(f'why {promotion}')}")
    note_missing_operator(app, ROOT)


def _still_open(manifest: Manifest) -> Promotion:
    """The promotion. Raises CliError if it has ended."""
    promotion = parse(Promotion, manifest)
    if promotion.status.phase and promotion.status.phase.final:
        msg = f"promotion {promotion.metadata.name} has ended already: {promotion.status.phase.value}"
        raise CliError(msg)
    return promotion


MOST = 5
"""Maximum number of failed verifications of a release in an environment."""


@click.group(cls=Group)
def verify() -> None:
    """Manage the verification of a promotion."""


@verify.command()
@promotion_argument
@command_options
@pass_app
def rerun(app: App, *, promotion: str) -> None:
    """Run the failed verification of a promotion again.

    Creates a new promotion of the same release under the same change. It passes all gates again, deploys the same
    content, and verifies it. It replaces a promotion that still awaits verification or sign-off.
    """
    previous = get(app, Promotion, promotion)
    phase, failed = previous.status.phase, any(row.state == "Failed" for row in previous.status.verification)
    if previous.spec.action is not Action.DEPLOY or not (
        phase in _WAITS or (phase is not None and phase.final and failed)
    ):
        msg = (
            f"promotion {promotion} is {phase or Phase.WAITING}, and none of its verifications failed, so there is "
            f"nothing to run again; see {app.command(f'why {promotion}')}"
        )
        raise CliError(msg)
    release, environment = previous.spec.release_ref.name, previous.spec.environment_ref.name
    same_request = [
        p
        for p in list_all(app, Promotion, app.namespace)
        if (p.spec.release_ref.name, p.spec.environment_ref.name) == (release, environment)
    ]
    under_way = next((p for p in same_request if p.metadata.name != promotion and not _over(p)), None)
    if under_way is not None:
        msg = f"promotion {under_way.metadata.name} is already promoting {release} to {environment}"
        raise CliError(msg)
    tries = sum(any(row.state == "Failed" for row in p.status.verification) for p in same_request)
    if tries >= MOST:
        msg = f"the verification of {release} failed in {environment} {tries} times: fix it, and release a new version"
        raise CliError(msg)
    spec = {key: value for key, value in previous.spec.dump().items() if key != "abort"}
    name = free_name(release, environment, Action.DEPLOY, {p.metadata.name for p in same_request})
    created = create(app, Promotion, name, spec)
    output.show_object(app, created, PROMOTION.plural, f"created, to verify {release} in {environment} again")


def _over(promotion: Promotion) -> bool:
    return promotion.status.phase is not None and promotion.status.phase.final
