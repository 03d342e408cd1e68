"""Writes and parses "orders", with which people ask the operator for a backup or a restore, and its answers.

Both are annotations on the operator's namespace. If the archive lacks audit records ("gaps"), a restore only goes on
with an order that accepts exactly those as lost.
"""

import json
import re
from collections.abc import Mapping, Sequence
from dataclasses import asdict, dataclass
from datetime import datetime
from enum import StrEnum
from typing import Final

from lockflight.api.common import GROUP, shown
from lockflight.policy.audit.archive import HOLD_ALL, RESTORE_PREFIX
from lockflight.policy.audit.backup.format import BackupError
from lockflight.policy.audit.losses import AcceptedGaps, Gap, describe_gaps, loss_code

BACKUP_PREFIX: Final = f"backup.{GROUP}/"
BACKUP_ORDER: Final = BACKUP_PREFIX + HOLD_ALL
RESTORE_ORDER: Final = RESTORE_PREFIX + HOLD_ALL
BACKUP_ANSWER: Final = f"answer.{GROUP}/backup"
RESTORE_ANSWER: Final = f"answer.{GROUP}/restore"

LATEST: Final = "latest"
SNAPSHOT: Final = "snapshot"
"""In place of a backup's name: what is in the cluster, whose etcd was restored."""
LOSS: Final = "accept-loss"
"""In place of a backup's name: restore nothing, but list or accept what the archive of this hub lacks."""
CODE_PATTERN: Final = r"[0-9a-f]{16}"
MAX_REASON: Final = 256
NAME_PATTERN: Final = r"[a-z0-9][-a-z0-9]{0,62}"

MAX_NOTES: Final = 200
"""Notes in an answer. The audit trail has more."""
_MAX_LISTED_GAPS: Final = 20
_MAX_MESSAGE: Final = 16_384


@dataclass(frozen=True, slots=True)
class BackupOrder:
    """A request for a backup or a restore. The API server makes sure that ``user`` wrote it, and may."""

    user: str
    id: str
    """Distinguishes it from earlier orders."""
    backup: str = LATEST
    dry_run: bool = False
    loss: str = ""
    """The code of the gaps that the user accepts."""
    reason: str = ""

    def __str__(self) -> str:
        accepts = f" accepts {self.loss} {self.reason}" if self.loss else ""
        return f"{self.user}: {self.id} {self.backup}{' dry-run' if self.dry_run else ''}{accepts}"


def parse_order(text: str) -> BackupOrder | None:
    """The order in an annotation; None if it is not one."""
    accepts = rf"(?: accepts ({CODE_PATTERN}) (\S.{{0,{MAX_REASON - 1}}}))?"
    # The shortest name counts, because the reason can look like another order.
    match = re.fullmatch(rf"(.{{1,253}}?): ([0-9a-f]{{1,32}}) ({NAME_PATTERN})( dry-run)?{accepts}", text)
    return BackupOrder(match[1], match[2], match[3], bool(match[4]), match[5] or "", match[6] or "") if match else None


def accepted_by(order: BackupOrder, gaps: Mapping[str, Sequence[Gap]], now: datetime) -> dict[str, AcceptedGaps]:
    """The gaps as losses, by stack. Raises BackupError, which lists them, unless the order accepts exactly these."""
    code = loss_code(gaps)
    if gaps and order.loss != code:
        backup = {LATEST: "", SNAPSHOT: " --snapshot"}.get(order.backup, f" {order.backup}")
        command = "audit accept-loss" if order.backup == LOSS else f"restore{backup} --accept-loss"
        lines = [
            *(["the gaps are not those that you have accepted"] if order.loss else []),
            "the archive does not have the audit trail in full: give the operator the complete archive or, if the "
            f"following is lost for good, run lockflight {command} {code} --reason WHY",
            *(f"Gap: {describe_gaps(stack, own, _MAX_LISTED_GAPS)}" for stack, own in sorted(gaps.items())),
        ]
        raise BackupError("\n".join(lines))
    return {stack: AcceptedGaps(order.user, now, order.reason, tuple(own)) for stack, own in gaps.items()}


class OrderState(StrEnum):
    """What became of an order."""

    STARTED = "Started"
    DONE = "Done"
    FAILED = "Failed"


@dataclass(frozen=True, slots=True)
class Answer:
    """The operator's answer to an order."""

    order: str
    state: OrderState
    message: str = ""
    backup: str = ""
    notes: tuple[str, ...] = ()
    """What is not restored as it was, and why."""
    unfinished: str = ""
    """The backup that is partly restored. The operator does nothing else until it is complete."""

    def __str__(self) -> str:
        shortened = {"message": self.message[:_MAX_MESSAGE], "notes": shown(self.notes, MAX_NOTES + 1)}
        return json.dumps(asdict(self) | shortened)


def parse_answer(text: str) -> Answer | None:
    """The answer in an annotation; None if it is not one."""
    try:
        data = json.loads(text)
        return Answer(**data | {"state": OrderState(data["state"]), "notes": tuple(data["notes"])})
    except ValueError, KeyError, TypeError:
        return None
