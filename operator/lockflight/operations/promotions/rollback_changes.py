"""Finds or creates the change of a rollback or a removal that no other change covers."""

from collections.abc import Iterable
from contextlib import suppress
from dataclasses import dataclass

from lockflight.api.changerequest import ChangeRequest, ChangeRequestSpec, Strategy
from lockflight.api.common import ChangeType, Ref, Tier
from lockflight.api.environment import Environment
from lockflight.api.promotion import Action
from lockflight.api.release import Release
from lockflight.api.removals import RemovalOptions
from lockflight.operations.changes.states import is_ahead
from lockflight.operations.common.errors import AlreadyExistsError, CliError
from lockflight.operations.common.manifests import Manifest
from lockflight.operations.common.objects import create, list_all, validated
from lockflight.operations.common.session import Session
from lockflight.operations.promotions.dry_run import DryRun
from lockflight.operations.promotions.promoting import TRIES, check_existing_promotion, requires_change
from lockflight.policy.changes.removal_text import removal_verb
from lockflight.policy.common.commands import emergency_rollback_command, promote_command
from lockflight.policy.common.object_names import numbered, promotion_name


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
