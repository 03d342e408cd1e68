"""What notifications ask of people."""

from collections.abc import Iterator

from lockflight.api.changerequest import ChangeRequest
from lockflight.policy.notifications.message import Item
from lockflight.policy.notifications.requests import change_requests
from lockflight.policy.steps.changes import steps_to_authorize


def requests_of(change: ChangeRequest) -> Iterator[Item]:
    """The requests for the change's own steps, without a release or meetings."""
    return change_requests(change, None, (), steps_to_authorize(change, None))
