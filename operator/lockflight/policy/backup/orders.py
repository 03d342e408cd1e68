"""How people ask the operator for a backup or a restore, and how it answers: annotations on its namespace."""

import json
import re
from dataclasses import asdict, dataclass
from enum import StrEnum
from typing import Final

from lockflight.api.common import GROUP
from lockflight.policy.audit.archive import HOLD_ALL, RESTORE_PREFIX

BACKUP_PREFIX: Final = f"backup.{GROUP}/"
BACKUP_ORDER: Final = BACKUP_PREFIX + HOLD_ALL
RESTORE_ORDER: Final = RESTORE_PREFIX + HOLD_ALL
BACKUP_ANSWER: Final = f"answer.{GROUP}/backup"
RESTORE_ANSWER: Final = f"answer.{GROUP}/restore"

LATEST: Final = "latest"
SNAPSHOT: Final = "snapshot"
"""In place of a backup's name: what is in the cluster, whose etcd was restored."""
NAME_PATTERN: Final = r"[a-z0-9][-a-z0-9]{0,62}"

MAX_NOTES: Final = 200
"""Notes in an answer. The audit trail has more."""
_MAX_MESSAGE: Final = 16_384


@dataclass(frozen=True, slots=True)
class Order:
    """A request for a backup or a restore. The API server makes sure that ``user`` wrote it, and may."""

    user: str
    id: str
    """Distinguishes it from earlier orders."""
    backup: str = LATEST
    dry_run: bool = False

    def __str__(self) -> str:
        return f"{self.user}: {self.id} {self.backup}{' dry-run' if self.dry_run else ''}"


def parse_order(text: str) -> Order | None:
    """The order in an annotation; None if it is not one."""
    match = re.fullmatch(rf"(.{{1,253}}): ([0-9a-f]{{1,32}}) ({NAME_PATTERN})( dry-run)?", text)
    return Order(match[1], match[2], match[3], bool(match[4])) if match else None


class State(StrEnum):
    """What became of an order."""

    STARTED = "Started"
    DONE = "Done"
    FAILED = "Failed"


@dataclass(frozen=True, slots=True)
class Answer:
    """The operator's answer to an order."""

    order: str
    state: State
    message: str = ""
    backup: str = ""
    notes: tuple[str, ...] = ()
    """What is not restored as it was, and why."""
    unfinished: str = ""
    """The backup that is partly restored. The operator does nothing else until it is complete."""

    def __str__(self) -> str:
        more = [f"and {len(self.notes) - MAX_NOTES} more"] if len(self.notes) > MAX_NOTES else []
        shortened = {"message": self.message[:_MAX_MESSAGE], "notes": [*self.notes[:MAX_NOTES], *more]}
        return json.dumps(asdict(self) | shortened)


def parse_answer(text: str) -> Answer | None:
    """The answer in an annotation; None if it is not one."""
    try:
        data = json.loads(text)
        return Answer(**data | {"state": State(data["state"]), "notes": tuple(data["notes"])})
    except (ValueError, KeyError, TypeError):
        return None
