"""Asks what a person may do, so that nothing is offered that the API server then forbids."""

from lockflight.api.common import CANARY
from lockflight.api.kinds import PROMOTION, RELEASE, Kind
from lockflight.operations.common.errors import CliError, ForbiddenError, InputError, UnreachableError
from lockflight.operations.common.manifests import Manifest, trial_promotion
from lockflight.operations.common.session import Session
from lockflight.policy.approvals.rights import APPROVAL_ROLES, ATTEST, EVIDENCE_TYPES, RESPOND, WAIVE


def may(app: Session, verb: str, resource: str, name: str = "") -> bool | None:
    """Whether the person has a permission in the stack; None if the API server does not tell."""
    try:
        return app.api.can_i(verb, resource, app.namespace, name)
    except UnreachableError:
        raise
    except CliError:
        return None


def is_on_call(app: Session) -> bool:
    """Whether the person is on call in the stack. A wildcard does not count; the made-up verb CANARY reveals one."""
    return bool(may(app, *RESPOND)) and not may(app, CANARY, PROMOTION.plural)


def may_promote(app: Session, environment: str) -> bool:
    """False if the API server would forbid a promotion there. Few people may read who the stack's promoters are."""
    try:
        app.api.try_create(PROMOTION, app.namespace, trial_promotion(environment, app.api.whoami().user))
    except UnreachableError:
        raise
    except (CliError, InputError) as error:
        return not isinstance(error, ForbiddenError)
    return True


def append_result(app: Session, kind: Kind, name: str, field: str, entry: Manifest) -> Manifest:
    """Append evidence, a waiver, or the result of a step. Raises CliError, which names a missing permission."""
    try:
        return app.api.append(kind, app.namespace, name, field, entry)
    except ForbiddenError as error:
        # To somebody who may attest nothing, RBAC only says that they cannot patch the status.
        role, is_waiver = entry.get("role") or entry["type"], kind is RELEASE and "role" in entry
        verb, resource = (WAIVE, APPROVAL_ROLES) if is_waiver else (ATTEST, EVIDENCE_TYPES)
        if may(app, verb, resource, role) is not False:
            raise
        people = f"people.{'waivers' if is_waiver else 'attesters'}.{role}"
        msg = f"you do not have the permission {verb} on {resource}/{role} in {app.namespace}"
        advice = f"ask the platform team to add you to {people} of the chart lockflight-stack"
        raise ForbiddenError(msg, advice=advice) from error
