"""Checks and creates an emergency change, and the promotions to the test environments that it cannot skip.

Repeating the request creates nothing twice, and one that could only be rejected is refused before anybody is asked.
"""

import re
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Any

from lockflight.api import reasons
from lockflight.api.changerequest import ChangeRequest, ChangeRequestSpec, RollbackPlan, Strategy
from lockflight.api.common import ChangeType, Ref, Tier
from lockflight.api.environment import Environment
from lockflight.api.kinds import CHANGE_REQUEST
from lockflight.api.promotion import Action
from lockflight.api.release import Release
from lockflight.api.removals import RemovalOptions
from lockflight.operations.changes.raising import draft
from lockflight.operations.common.errors import AlreadyExistsError, CliError
from lockflight.operations.common.manifests import Manifest
from lockflight.operations.common.objects import create, get, list_all, validated
from lockflight.operations.common.session import Session
from lockflight.operations.promotions.dry_run import DryRun
from lockflight.operations.promotions.promoting import check_existing_promotion, ensure_promotion
from lockflight.policy.changes.removal_text import removal_verb
from lockflight.policy.changes.review import NOT_ASSESSED
from lockflight.policy.changes.rollback_strategies import Reversal
from lockflight.policy.common.object_names import numbered, promotion_name
from lockflight.policy.rules.tightening import DEFAULT_SEVERITIES


@dataclass(frozen=True, slots=True)
class Emergency:
    """A deployment, rollback, or removal because of an incident."""

    release: Release
    target: Environment
    action: Action
    incident: Mapping[str, Any]
    rollback_plan: Mapping[str, Any]
    reason: str | None = None
    security: str = NOT_ASSESSED
    freezes: Sequence[str] = ()
    """The names of the freezes to override."""
    name: str | None = None
    earlier_secrets: bool = False
    removal: RemovalOptions | None = None


def drafted_rollback_plan(release: Release, target: Environment, reversals: Sequence[Reversal]) -> RollbackPlan | None:
    """How to roll a deployment back; None if a person has to describe it."""
    plan = draft(release, target, None, reversals).get("rollbackPlan")
    return RollbackPlan.model_validate(plan) if plan else None


def ensure_emergency_change(app: Session, request: Emergency) -> tuple[Manifest, str]:
    """Create the change if needed. Returns it with ``created`` or ``unchanged``. Raises CliError, InputError."""
    check_emergency(app, request)
    return _ensure_change(app, *_change_for(app, request), request.action)


def check_emergency(app: Session, request: Emergency) -> None:
    """Raise CliError or InputError if the emergency could only be rejected. Its release need not exist yet."""
    (name, spec), release = _change_for(app, request), request.release
    # Check this first: a promotion under another change would block the new one.
    if check_existing_promotion(app, release, request.target, request.action, name, request.removal) is not None:
        return
    dry_run = DryRun(
        app, release.metadata.name, request.target.metadata.name, request.action, request.removal, planned=release
    )
    _refuse_dead_end(dry_run, name, spec)
    is_new = not release.metadata.uid
    for environment in dry_run.way(spec, name) if is_new and dry_run.has_one_way else ():
        there = DryRun(app, release.metadata.name, environment, planned=release)
        refusal = there.foreseen().refusal
        # Only the change lets it replace a higher version there.
        there.refuse(None if refusal and refusal.gate == reasons.VERSION else refusal)


def environments_to_pass(app: Session, request: Emergency) -> tuple[str, ...]:
    """The environments that the release still needs, and that the emergency cannot skip."""
    if request.action is not Action.DEPLOY:
        return ()
    name, spec = _change_for(app, request)
    return DryRun(app, request.release.metadata.name, request.target.metadata.name).way(spec, name)


def promote_for_tests(app: Session, release: str, environments: Sequence[str]) -> list[tuple[Manifest, str]]:
    """Promote an emergency's release to the test environments, which is not automatic after a higher version.

    These promotions pass the usual gates. A refusal is only noted, because somebody else may create the promotion.
    """
    promotions = []
    for environment in environments:
        try:
            promotions.append(ensure_promotion(app, release, environment, None, Action.DEPLOY, for_emergency=True))
        except CliError as error:
            app.note(f"! it still has to pass {environment}: {error.message}")
    return promotions


def _change_for(app: Session, request: Emergency) -> tuple[str, ChangeRequestSpec]:
    release, target, action, incident = request.release, request.target, request.action, request.incident
    _check_severity(incident, target)
    release_name, environment = release.metadata.name, target.metadata.name
    what = {
        Action.DEPLOY: f"deploy {release_name} to {environment}",
        Action.ROLLBACK: f"roll {environment} back to {release_name}",
        Action.REMOVE: f"{removal_verb(request.removal)} {release_name} from {environment}",
    }[action]
    reason = request.reason or incident["id"]
    past = {"windows": list(request.freezes), "justification": reason} if request.freezes else None
    spec = validated(
        ChangeRequestSpec,
        {
            "type": ChangeType.EMERGENCY,
            "title": f"{incident['id']}: {what}"[:256],
            "reason": reason,
            "incident": incident,
            "release_ref": Ref(name=release_name),
            "action": "Remove" if action is Action.REMOVE else None,
            "removal": request.removal,
            "earlier_secrets": request.earlier_secrets or None,
            "environments": (environment,),
            "rollback_plan": request.rollback_plan,
            "impact": {"security": request.security},
            "freeze_override": past,
        },
    )
    return request.name or _usable_name(app, _name(incident["id"], release_name, environment, action)), spec


def _usable_name(app: Session, name: str) -> str:
    """Number the name if a change that has it was restored only for its debts, as the incident may need it again."""
    changes = list_all(app, ChangeRequest, app.namespace)
    return numbered(name, {each.metadata.name for each in changes if each.debts_only})


def _refuse_dead_end(dry_run: DryRun, name: str, spec: ChangeRequestSpec) -> None:
    """Raise CliError if the promotion would be rejected, so that nobody is woken up to approve it."""
    foreseen = dry_run.foreseen(name)
    dry_run.refuse(foreseen.refusal or dry_run.misfit(spec, name))
    if name in foreseen.spent:
        msg = f"change {name} already exists and has ended or is used up"
        raise CliError(msg, advice="choose another name with --name")


def free_change_name(app: Session, incident: str, release: str, environment: str, action: Action) -> str:
    """Return the change's usual name, with a number if an earlier change of that name was used or has ended.

    The name of an open change is returned as it is, so that a second attempt raises no second change.
    """
    changes = list_all(app, ChangeRequest, app.namespace)
    over = (c for c in changes if c.spec.cancel or c.status.used_by or c.status.has_ended)
    return numbered(_name(incident, release, environment, action), {change.metadata.name for change in over})


def accepted_severities(target: Environment) -> Sequence[str]:
    """The severities of the emergencies that the environment accepts; empty if it does not say."""
    control = target.spec.change_control
    rule, is_production = control.emergency if control else None, target.spec.tier is Tier.PRODUCTION
    return (rule.severities or DEFAULT_SEVERITIES) if rule else DEFAULT_SEVERITIES if is_production else ()


def _check_severity(incident: Mapping[str, Any], target: Environment) -> None:
    """Raise CliError if the environment does not accept emergencies of this severity."""
    allowed, severity = accepted_severities(target), str(incident["severity"])
    if allowed and severity not in allowed:
        msg = (
            f"{target.metadata.name} only accepts emergencies of severity {', '.join(allowed)}, but "
            f"{incident['id']} is {severity}: raise a normal change: "
            f"lockflight -n {target.metadata.namespace} change new --release RELEASE --env {target.metadata.name}"
        )
        raise CliError(msg)


def _ensure_change(app: Session, name: str, spec: ChangeRequestSpec, action: Action) -> tuple[Manifest, str]:
    """Create the change, unless it already exists with the same content, so that the command can be repeated."""
    try:
        return create(app, ChangeRequest, name, spec.dump()), "created"
    except AlreadyExistsError:
        existing = get(app, ChangeRequest, name)
    # The title only repeats other fields.
    ignored = {"incident": None, "title": ""}
    if action is not Action.DEPLOY and spec.rollback_plan and spec.rollback_plan.strategy is Strategy.ROLL_FORWARD:
        # Its drafted plan names what ran when it was raised.
        ignored["rollback_plan"] = None
    is_unchanged = existing.spec.with_fields(**ignored) == spec.with_fields(**ignored)
    number = existing.spec.incident.id if existing.spec.incident else None
    ended = existing.status.has_ended
    if not is_unchanged or ended or spec.incident is None or number != spec.incident.id:
        reason = "has ended" if ended else "has other content"
        msg = f"change {name} already exists and {reason}"
        raise CliError(msg, advice="choose another name with --name")
    return app.api.get(CHANGE_REQUEST, app.namespace, name), "unchanged"


def _name(incident: str, release: str, environment: str, action: Action) -> str:
    """The incident's ID, reduced to the characters allowed in an object's name."""
    number = re.sub(r"[^a-z0-9]+", "-", incident.lower()).strip("-") or "emergency"
    return promotion_name(f"{number}-{release}", f"{environment}-remove" if action is Action.REMOVE else environment)
