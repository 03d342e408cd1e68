"""Answers a command that was repeated, and warns if no operator is running to process its objects."""

from lockflight.api.models import AnyObject
from lockflight.cli import output
from lockflight.cli.app import App
from lockflight.operations.common.objects import kind_of, missing_operator
from lockflight.writers.notes import note

_FIX = "kubectl -n {root} get pods shows why; on an embedded cluster: lockflight dev up"


def note_missing_operator(app: App, root: str) -> None:
    """Print a warning if no operator holds the leader Lease in ``root``."""
    problem = missing_operator(app, root)
    if problem is not None:
        note(f"{problem}, so nothing is being processed: {_FIX.format(root=root)}")


def show_unchanged(app: App, obj: AnyObject) -> None:
    """Answer a command that was repeated."""
    output.show_object(app, obj.dump(), kind_of(type(obj)).plural, "unchanged")
