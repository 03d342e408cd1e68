"""Writes and reads checkpoints: the signed ends of the audit trail's chains, which are kept outside the cluster.

A chain whose last records were deleted is still consistent in itself. Only a checkpoint shows that it was once longer.
"""

import base64
import json
from collections.abc import Mapping
from dataclasses import dataclass
from datetime import UTC, datetime
from typing import Any, Final

import rfc8785

from lockflight.policy.audit.chain import Head

FORMAT: Final = "lockflight.dev/checkpoint/v1"


class InvalidCheckpoint(ValueError):  # noqa: N818
    """The text is not a valid checkpoint; the message says why."""


@dataclass(frozen=True, slots=True)
class Checkpoint:
    """The heads of all chains at one time."""

    at: str
    heads: Mapping[str, Head]
    signed: bytes
    """The signed bytes: canonical JSON (RFC 8785)."""
    signature: bytes


def checkpoint_content(heads: Mapping[str, Head], root: str, now: datetime) -> dict[str, Any]:
    """The content to sign: the heads of all chains. ``root`` is the operator's namespace."""
    return {
        "format": FORMAT,
        "at": now.astimezone(UTC).strftime("%Y-%m-%dT%H:%M:%SZ"),
        "root": root,
        "chains": [
            {"stack": stack, "sequence": head.sequence, "hash": head.hash} for stack, head in sorted(heads.items())
        ],
    }


def signed_bytes(content: Mapping[str, Any]) -> bytes:
    """The canonical JSON that is signed."""
    return rfc8785.dumps(dict(content))


def checkpoint_text(content: Mapping[str, Any], signature: bytes) -> bytes:
    """The signed checkpoint as one line of JSON."""
    return rfc8785.dumps({"checkpoint": dict(content), "signature": base64.b64encode(signature).decode()}) + b"\n"


def parse_checkpoint(content: bytes) -> Checkpoint:
    """Parse the output of ``checkpoint_text``. Raises InvalidCheckpoint."""
    try:
        data = json.loads(content)
        inner = data["checkpoint"]
        if inner["format"] != FORMAT:
            msg = f"its format is {inner['format']!r}, but this version only supports {FORMAT}"
            raise InvalidCheckpoint(msg)
        heads = {str(row["stack"]): Head(int(row["sequence"]), str(row["hash"])) for row in inner["chains"]}
        signature = base64.b64decode(data["signature"], validate=True)
        return Checkpoint(str(inner["at"]), heads, signed_bytes(inner), signature)
    except (ValueError, LookupError, TypeError, OverflowError, RecursionError) as error:
        if isinstance(error, InvalidCheckpoint):
            raise
        msg = f"this is not a valid checkpoint: {type(error).__name__} {error}"
        raise InvalidCheckpoint(msg) from error
