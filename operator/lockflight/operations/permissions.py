"""Asks what a person may do, so that nothing is offered that the API server then forbids."""

from lockflight.api.kinds import PROMOTION
from lockflight.operations.errors import CliError, ForbiddenError, InputError, UnreachableError
from lockflight.operations.manifests import trial_promotion
from lockflight.operations.session import DryRunApi, Session


def may(app: Session, verb: str, resource: str, name: str = "") -> bool | None:
    """Whether the person has a permission in the stack; None if the API server does not tell."""
    try:
        return app.api.can_i(verb, resource, app.namespace, name)
    except UnreachableError:
        raise
    except CliError:
        return None


def may_promote(app: Session, environment: str) -> bool:
    """False if the API server would forbid a promotion there. Few people may read who the stack's promoters are."""
    if not isinstance(api := app.api, DryRunApi):
        return True
    try:
        api.try_create(PROMOTION, app.namespace, trial_promotion(environment, app.api.whoami().user))
    except UnreachableError:
        raise
    except (CliError, InputError) as error:
        return not isinstance(error, ForbiddenError)
    return True
