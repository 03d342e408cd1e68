"""What people are told about an exception that nobody expected."""

from traceback import walk_tb
from typing import TYPE_CHECKING

from lockflight.api import reasons
from lockflight.api.common import find

if TYPE_CHECKING:
    from lockflight.api.models import Living


def describe_exception(error: Exception) -> str:
    """Return the exception's type and its last place in Lockflight, but not its text, which may quote a secret."""
    places = [(frame.f_globals.get("__name__", ""), line) for frame, line in walk_tb(error.__traceback__)]
    own = [f" in {module}:{line}" for module, line in places if module.startswith("lockflight.")]
    return type(error).__name__ + (own[-1] if own else "")


def internal_error_of(obj: Living) -> str | None:
    """A sentence that names the object, if its last reconciliation ended with an exception."""
    failed = find(obj.status.conditions, reasons.RECONCILED)
    return f"{obj.kind} {obj.metadata.name}: {failed.message}" if failed is not None else None
