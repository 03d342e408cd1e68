"""Keeps a repeated command from answering "unchanged" while a later attempt at the same deployment goes on.

The first promotion and the first change are called ``RELEASE-ENVIRONMENT``, and later ones get a number. So somebody
who types the usual name most likely means the later one.
"""

from lockflight.api.changerequest import ChangeRequest
from lockflight.api.models import AnyObject
from lockflight.api.promotion import Promotion
from lockflight.operations.common.errors import CliError
from lockflight.operations.common.objects import list_all
from lockflight.operations.common.session import Session
from lockflight.operations.releases.builds import promotions_of


def require_no_successor(app: Session, obj: AnyObject) -> None:
    """Raise CliError if a promotion or a change is over, and another one is open for the same."""
    others: list[Promotion] | list[ChangeRequest] = []
    if isinstance(obj, Promotion) and (obj.status.has_ended or obj.spec.abort):
        others = [
            each
            for each in promotions_of(app, obj.spec.release_ref.name)
            if (each.spec.environment_ref, each.spec.action) == (obj.spec.environment_ref, obj.spec.action)
            and not (each.status.has_ended or each.spec.abort)
        ]
    elif isinstance(obj, ChangeRequest) and not obj.is_open:
        subject = {"release_ref", "releases", "activity", "environments", "removal"}
        changes = list_all(app, ChangeRequest, app.namespace)
        others = [each for each in changes if each.is_open and each.spec.dump(subject) == obj.spec.dump(subject)]
    if others:
        msg = f"{obj.metadata.name} is over, but {others[0].metadata.name} is open for the same"
        raise CliError(msg, advice="if you mean that one, give its name")
