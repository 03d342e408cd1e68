"""Creates and aborts promotions. Asking for the same promotion twice creates only one."""

from collections.abc import Sequence
from functools import partial
from itertools import chain

from lockflight.api import reasons
from lockflight.api.changerequest import ChangeRequest
from lockflight.api.common import Tier
from lockflight.api.environment import Environment
from lockflight.api.kinds import PROMOTION
from lockflight.api.promotion import Action, Phase, Promotion
from lockflight.api.release import Release
from lockflight.api.removals import RemovalOptions
from lockflight.operations.common.errors import AlreadyExistsError, CliError, ForbiddenError
from lockflight.operations.common.manifests import Manifest
from lockflight.operations.common.objects import create, edit_by_name, get, list_all, parse
from lockflight.operations.common.permissions import is_on_call, may
from lockflight.operations.common.session import Session
from lockflight.operations.common.successors import require_no_successor
from lockflight.operations.promotions.deployed import still_runs, why_deploy_again, why_test_again, why_verify_again
from lockflight.operations.promotions.dry_run import DryRun, new_change_command
from lockflight.operations.releases.builds import list_for_application
from lockflight.policy.approvals.rights import is_only_on_call
from lockflight.policy.common.object_names import numbered, promotion_name
from lockflight.policy.history.way_back import changed_setting
from lockflight.policy.promotions.progress import DEPLOYED_AND_WAITING

TRIES = 3
"""Number of attempts if others create promotions with the same name at the same time."""


def ensure_promotion(  # noqa: PLR0913
    app: Session,
    release_name: str,
    environment_name: str,
    change: str | None,
    action: Action,
    reason: str | None = None,
    removal: RemovalOptions | None = None,
    *,
    current_values: bool = False,
    earlier_secrets: bool = False,
    for_emergency: bool = False,
) -> tuple[Manifest, str]:
    """Create the promotion if needed. Returns it with ``created``, ``confirmed``, or ``unchanged``.

    ``for_emergency``: the caller has raised its emergency, which a preview does not store. Raises CliError, also if the
    operator would certainly reject it.
    """
    # Check that both exist, because otherwise the promotion would wait forever.
    release, environment = get(app, Release, release_name), get(app, Environment, environment_name)
    spec: dict[str, object] = {
        "releaseRef": {"name": release_name},
        "environmentRef": {"name": environment_name},
        "action": action.value,
        **({"removal": removal.dump()} if removal else {}),
        **({"currentValues": True} if current_values else {}),
        **({"earlierSecrets": True} if earlier_secrets else {}),
    }
    if reason := (reason or "").strip():
        spec["reason"] = reason
    for _ in range(TRIES):
        peers = list_for_application(app, Promotion, release.spec.application)
        relevant = _not_following_others(peers, change)
        existing = _existing_promotion(app, relevant, release, environment, action, removal, change)
        if isinstance(existing, Promotion) and _abort_if_stranded(app, existing, change):
            existing = None
        if isinstance(existing, Promotion):
            check_same_values(app, existing, current_values=current_values, earlier_secrets=earlier_secrets)
            _check_same_change(existing, change)
            return _confirm(app, existing)
        if existing is not None:
            app.note(f"{release_name} already runs in {environment_name}, but {existing}")
        dry_run = DryRun(app, release_name, environment_name, action, removal)
        named = dry_run.check(change)
        dry_run.note_displaced_tests()
        dry_run.note_rejections()
        if action is not Action.ROLLBACK:
            spec |= on_call_mark(app, dry_run, named, for_emergency=for_emergency)
        name = free_name(release_name, environment_name, action, {p.metadata.name for p in peers})
        try:
            created = create(app, Promotion, name, spec | _change_reference(named))
        except AlreadyExistsError:
            continue
        if existing is not None and change is None and requires_change(environment):
            _note_missing_change(app, release_name, environment_name)
        return created, "created"
    subject = f"{release_name} to {environment_name}"
    msg = f"somebody else keeps creating promotions of {subject}: check {app.command('board')}, then try again"
    raise CliError(msg)


def on_call_mark(app: Session, dry_run: DryRun, change: str | None, *, for_emergency: bool = False) -> dict[str, bool]:
    """The field of a new promotion's spec with which the API server accepts it from somebody on call."""
    return {"onCall": True} if (for_emergency or dry_run.is_on_call_work(change)) and is_on_call(app) else {}


def _abort_if_stranded(app: Session, existing: Promotion, change: str | None) -> bool:
    """Abort a promotion whose change is gone, if another change can carry a new one. Returns whether it did."""
    spec, gone = existing.spec, existing.change_name
    lacks_change = any(each.reason == reasons.CHANGE_MISSING for each in existing.status.gates)
    if not lacks_change or existing.status.execution is not None or change == gone:
        return False
    dry_run = DryRun(app, spec.release_ref.name, spec.environment_ref.name, spec.action, spec.removal)
    foreseen = dry_run.foreseen(change)
    if foreseen.refusal is not None or not foreseen.usable or gone in foreseen.usable:
        return False
    abort_promotion(app, existing.metadata.name)
    app.note(f"aborted promotion {existing.metadata.name}, because its change {gone} does not exist")
    return True


def _confirm(app: Session, existing: Promotion) -> tuple[Manifest, str]:
    """Make an automatic promotion that still waits the user's own, as if they had created it."""
    manifest, status = app.api.get(PROMOTION, app.namespace, existing.metadata.name), existing.status
    gives_way = existing.spec.only_follows or any(each.reason == reasons.TEST_IN_PROGRESS for each in status.gates)
    if gives_way and not existing.spec.confirmed and status.execution is None:
        DryRun(app, existing.spec.release_ref.name, existing.spec.environment_ref.name).note_displaced_tests()
        try:
            return edit_by_name(app, PROMOTION, manifest, {"confirmed": True}), "confirmed"
        except CliError as error:
            if not isinstance(error, ForbiddenError) and not is_only_on_call(partial(may, app)):
                raise
            app.note(f"you may not edit {existing.metadata.name}, so it will not displace what others test")
    return manifest, "unchanged"


def _change_reference(change: str | None) -> dict[str, object]:
    namespace, _, name = (change or "").rpartition("/")
    return {"changeRequestRef": {"name": name, **({"namespace": namespace} if namespace else {})}} if change else {}


def _note_missing_change(app: Session, release: str, environment: str) -> None:
    """Say how to get a change for deploying a release again, unless an unused one is open."""
    for change in list_all(app, ChangeRequest, app.namespace):
        is_used = any(use.finished and use.environment == environment for use in change.status.used_by)
        is_for_it = change.spec.release == release and environment in change.spec.environments
        if is_for_it and not is_used and not change.status.has_ended:
            return
    command = new_change_command(app, release, environment)
    app.note(f"that needs a new change: run {command}, and promote again once it is approved")


def requires_change(environment: Environment) -> bool:
    """Whether promotions need a change, as far as the environment itself says."""
    return environment.spec.change_control is not None or environment.spec.tier is Tier.PRODUCTION


def check_existing_promotion(
    app: Session,
    release: Release,
    environment: Environment,
    action: Action,
    change: str | None,
    removal: RemovalOptions | None = None,
) -> Promotion | None:
    """The promotion that does this already, or has done it. Raises CliError if it runs under another change."""
    peers = list_for_application(app, Promotion, release.spec.application)
    existing = _existing_promotion(app, _not_following_others(peers, change), release, environment, action, removal)
    if not isinstance(existing, Promotion):
        return None
    _check_same_change(existing, change)
    return existing


def _not_following_others(peers: Sequence[Promotion], change: str | None) -> list[Promotion]:
    """Leave out the promotions that wait because of another change, so that they do not block an emergency."""
    return [p for p in peers if not (change and p.spec.follows and not p.status.execution and p.change_name != change)]


def _existing_promotion(  # noqa: PLR0913
    app: Session,
    peers: Sequence[Promotion],
    release: Release,
    environment: Environment,
    action: Action,
    removal: RemovalOptions | None,
    change: str | None = None,
) -> Promotion | str | None:
    """Return the promotion that does, or has done, this; a reason as text if it has to be repeated; or None."""
    application = release.spec.application
    same_request = [
        p
        for p in peers
        if (p.spec.release_ref.name, p.spec.environment_ref.name, p.spec.action)
        == (release.metadata.name, environment.metadata.name, action)
        and p.spec.left_in == (removal.left_in if removal else None)
    ]
    still_open = [p for p in same_request if not p.status.has_ended and not p.spec.abort]
    under_way = next((p for p in still_open if p.status.phase not in DEPLOYED_AND_WAITING), None)
    if under_way is not None and under_way.spec.removal != removal:
        msg = f"promotion {under_way.metadata.name} is open, and removes {release.metadata.name} with other options"
        raise CliError(msg, advice=f"run {app.command(f'abort {under_way.metadata.name}')} first")
    if under_way is not None:
        return under_way
    succeeded = (p for p in same_request if p.status.phase is Phase.SUCCEEDED)
    running = (p for p in succeeded if still_runs(p, application, environment, peers, app.now()))
    deployed = next(chain(still_open, running), None)
    if deployed is not None:
        return (
            why_deploy_again(app, deployed, application, environment, release)
            or why_test_again(deployed, peers)
            or why_verify_again(deployed, peers)
            or deployed
        )
    if action is Action.ROLLBACK:
        _refuse_rollback_to_running(app, peers, release, environment, change)
    return None


def _refuse_rollback_to_running(
    app: Session, peers: Sequence[Promotion], release: Release, environment: Environment, change: str | None
) -> None:
    """Raise CliError if the release runs there, because a rollback to it would succeed and change nothing."""
    name, application = release.metadata.name, release.spec.application
    if any(drift.application == application and drift.digest for drift in environment.status.drift):
        return
    for peer in peers:
        request = (peer.spec.release_ref.name, peer.spec.environment_ref.name, peer.spec.action, peer.status.phase)
        is_deployment = request == (name, environment.metadata.name, Action.DEPLOY, Phase.SUCCEEDED)
        if is_deployment and still_runs(peer, application, environment, peers, app.now()):
            there = (p for p in peers if p.spec.environment_ref == peer.spec.environment_ref)
            same_target = (p for p in there if p.application == application)
            if change is not None and change == peer.status.change and changed_setting(peer, same_target):
                return
            again = app.command(f"promote {name} --env {environment.metadata.name}")
            msg = (
                f"{name} is what runs in {environment.metadata.name}, so there is nothing to roll back: to undo a "
                f"change of values, restore them, then run {again}"
            )
            raise CliError(msg)


def check_same_values(app: Session, existing: Promotion, *, current_values: bool, earlier_secrets: bool) -> None:
    """Raise CliError if a rollback is open, or has been done, with other values than those that are asked for."""
    name, spec = existing.metadata.name, existing.spec
    asked = (current_values, earlier_secrets)
    if (bool(spec.current_values), bool(spec.earlier_secrets)) == asked or (
        existing.status.has_ended and not any(asked)
    ):
        return
    way = existing.status.rollback_way
    if earlier_secrets and existing.status.has_ended and way is not None and way.drops_secrets:
        return
    secrets = "values and secret" if spec.earlier_secrets else "values, but not the earlier secret" * earlier_secrets
    values = "today's" if spec.current_values else f"the earlier {secrets}".strip()
    if existing.status.has_ended:
        again = app.command(f"promote {spec.release_ref.name} --env {spec.environment_ref.name}")
        msg = f"promotion {name} has rolled back already, with {values} values"
        wanted = "put the earlier ones into the Secret, and" if earlier_secrets else "to deploy today's,"
        raise CliError(msg, advice=f"{wanted} run {again}")
    msg = f"promotion {name} is open, and rolls back with {values} values"
    raise CliError(msg, advice=f"run {app.command(f'abort {name}')} first")


def _check_same_change(existing: Promotion, change: str | None) -> None:
    current_change = existing.change_name
    # A removal that was written as YAML without a change finds the one that the command has just raised.
    finds_it = existing.spec.action is Action.REMOVE and current_change is None and not existing.status.has_ended
    if change and change != current_change and not finds_it:
        if existing.status.has_ended:
            environment, release = existing.spec.environment_ref.name, existing.spec.release_ref.name
            change_text = f" under change {current_change}" if current_change else ""
            msg = (
                f"{release} already runs in {environment}: promotion {existing.metadata.name} deployed it{change_text}"
            )
            raise CliError(msg)
        state = f"runs under {current_change}" if current_change else "names no change"
        meta = existing.metadata
        msg = f"promotion {meta.name} exists and {state}"
        raise CliError(msg, advice=f"lockflight -n {meta.namespace} abort {meta.name} first")


def free_name(release: str, environment: str, action: Action, taken_names: set[str]) -> str:
    """``<release>-<environment>``, ``…-rollback`` or ``…-remove``, then ``…-2`` and so on."""
    suffix = {Action.ROLLBACK: "-rollback", Action.REMOVE: "-remove"}.get(action, "")
    return numbered(promotion_name(release, environment) + suffix, taken_names)


def abort_promotion(app: Session, name: str, reason: str | None = None) -> tuple[Manifest, str]:
    """Abort a promotion, and return it with ``aborted`` or ``unchanged``. Raises CliError if it ended otherwise."""
    promotion, reason = get(app, Promotion, name), (reason or "").strip() or None
    manifest = app.api.get(PROMOTION, app.namespace, name)
    if promotion.status.phase is Phase.ABORTED or _still_open(app, manifest).spec.abort:
        require_no_successor(app, promotion)
        if reason not in (None, promotion.spec.abort_reason):
            app.note("it was aborted before, so your reason is not recorded")
        return manifest, "unchanged"
    manifest = edit_by_name(app, PROMOTION, manifest, {"abort": True, **({"abortReason": reason} if reason else {})})
    # It can end between reading and writing.
    _still_open(app, manifest)
    return manifest, "aborted"


def _still_open(app: Session, manifest: Manifest) -> Promotion:
    """Parse the promotion. Raises CliError if it has ended."""
    promotion = parse(app, Promotion, manifest)
    if promotion.status.has_ended:
        msg = f"promotion {promotion.metadata.name} has ended already: {promotion.status.phase}"
        raise CliError(msg)
    return promotion
