"""Tracks a Kubernetes list request over several pages, and decides what to do when its continue token has expired.

All pages of a list show the same instant. An API server forgets that instant after about five minutes, and then offers
a token with which the rest of the list shows the present instead. The caller sends the requests; this module does no
I/O.

Only a list of audit records accepts that token, because records never change: they are added at the end of the trail,
and archived from its beginning. Any other list fails: a gate must not judge a mixture of two instants, and a watch that
began at the second one would miss the changes to the first pages.
"""

from collections.abc import Callable, Mapping
from typing import Any, Final

_Page = dict[str, Any]

_PAGE_SIZE: Final = "500"


class Paging:
    """The progress of one list. Send ``query`` until it is None, and pass each answer to ``take`` or ``resume``."""

    def __init__(self, path: str, query: Mapping[str, str], error: Callable[[str], Exception]) -> None:
        """``error`` makes the exception that is raised if the list cannot be completed."""
        self._resource, self._error = path.rpartition("/")[2], error
        self._first_query = {"limit": _PAGE_SIZE, **query}
        self.query: Mapping[str, str] | None = self._first_query
        self._last_record = ""
        self._is_resuming = False
        self._held_back: _Page | None = None

    def take(self, answer: _Page) -> _Page | None:
        """The next page of the list; None if another request has to come first.

        The first page after ``resume`` is held back until the record before it is known to exist still. Otherwise,
        records between the two could have left for the archive, which would look like a gap in their chain.
        """
        page = answer
        if self._held_back is not None:
            if not answer.get("items"):
                raise self._expired()
            page, self._held_back = self._held_back, None
        elif self._is_resuming and self._last_record:
            self._held_back, self.query = answer, {"fieldSelector": f"metadata.name={self._last_record}"}
            return None
        self._is_resuming = False
        if self._is_of_records and page.get("items"):
            self._last_record = page["items"][-1].get("metadata", {}).get("name", "")
        token = (page.get("metadata") or {}).get("continue")
        self.query = {**self._first_query, "continue": token} if token else None
        return page

    def resume(self, token: str) -> None:
        """Continue after the server has answered that the list expired. ``token`` is the one it offers, if any."""
        if not token or not self._is_of_records or self._is_resuming:
            raise self._expired()
        self._is_resuming, self.query = True, {**self._first_query, "continue": token}

    @property
    def _is_of_records(self) -> bool:
        return self._resource == "auditrecords"

    def _expired(self) -> Exception:
        return self._error(f"listing {self._resource} took so long that the API server has ended the list: try again")
