"""What the API server's audit log says: who asked what, and when it was answered."""

import json
from collections.abc import Collection, Iterable, Iterator
from dataclasses import dataclass
from datetime import UTC, datetime
from pathlib import Path
from time import monotonic, sleep
from typing import Any

from lockflight.admission.manifest import OPERATOR

_REVISION = "sh.helm.release.v1."


@dataclass(frozen=True, slots=True)
class Request:
    """One answered request."""

    user: str
    acting_as: str
    verb: str
    resource: str
    namespace: str
    name: str
    answered: datetime
    dry_run: bool = False

    @property
    def writes(self) -> bool:
        """Whether it changes something other than the leader Lease."""
        if self.dry_run or self.resource == "leases" or self.resource.endswith("reviews"):
            return False
        return self.verb in ("create", "update", "patch", "delete", "deletecollection")


class AuditLog:
    """The part of the log that is written from now on."""

    def __init__(self, file: Path) -> None:
        self._file = file
        self._offset = self._unread = file.stat().st_size
        self.began = datetime.now(UTC)

    def of_operator(self) -> Iterator[Request]:
        """The requests of the operator and its Helm, oldest first."""
        return (request for request in self._requests(OPERATOR) if request.user == OPERATOR)

    def new_of_operator(self) -> list[Request]:
        """The same, but only those since the last call, so that polling does not read the log again and again."""
        with self._file.open("rb") as file:
            file.seek(self._unread)
            complete, newline, _ = file.read().rpartition(b"\n")
        self._unread += len(complete + newline)
        return [request for request in _parsed(complete.splitlines(), OPERATOR) if request.user == OPERATOR]

    def seconds_until_deployed(self, helm_releases: Collection[str]) -> float:
        """Until Helm's last write for any of these releases was answered, which marks a revision as deployed."""
        writes = (r for r in self._requests(_REVISION) if r.resource == "secrets" and r.writes)
        last = {r.name.removeprefix(_REVISION).rpartition(".v")[0]: r.answered for r in writes}
        if missing := sorted(set(helm_releases) - last.keys()):
            raise RuntimeError(f"{len(missing)} Helm releases were not deployed, for example {missing[0]}")
        return (max(last[name] for name in helm_releases) - self.began).total_seconds()

    def _requests(self, containing: str) -> Iterator[Request]:
        with self._file.open("rb") as lines:
            lines.seek(self._offset)
            yield from _parsed(lines, containing)


def _parsed(lines: Iterable[bytes], containing: str) -> Iterator[Request]:
    for line in lines:
        if containing.encode() not in line:
            continue
        try:
            event = json.loads(line)
        except ValueError:
            # The API server is still writing this line.
            continue
        if event["stage"] == ("ResponseStarted" if event["verb"] == "watch" else "ResponseComplete"):
            yield _request(event)


def wait_until_quiet(file: Path, seconds: float = 3, *, limit: float = 900) -> None:
    """Return when the operator has changed nothing for ``seconds``. Raises TimeoutError after ``limit`` seconds."""
    deadline = monotonic() + limit
    while monotonic() < deadline:
        log = AuditLog(file)
        sleep(seconds)
        if not any(request.writes for request in log.of_operator()):
            return
    raise TimeoutError(f"the operator still changes objects after {limit:.0f} s")


def _request(event: dict[str, Any]) -> Request:
    target = event.get("objectRef", {})
    resource = target.get("resource", "") + ("/" + target["subresource"] if target.get("subresource") else "")
    return Request(
        user=event["user"].get("username", ""),
        acting_as=event.get("impersonatedUser", {}).get("username", ""),
        verb=event["verb"],
        resource=resource,
        namespace=target.get("namespace", ""),
        name=target.get("name", ""),
        answered=datetime.fromisoformat(event["stageTimestamp"]),
        dry_run="dryRun=All" in event.get("requestURI", ""),
    )
