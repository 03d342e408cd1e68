"""The form in which two commits tell what they did. It holds no Python names, so it outlasts any renaming.

A transcript is one play, with a line of JSON for each step. A step has those of these keys that are not empty:

| key | content |
|---|---|
| `step` | what was done: the position and the values of the step, and the sentence that tells it |
| `objects` | by kind, namespace, and name: each object that has changed, or null if it was deleted |
| `passing` | by the same key: the statuses that the operator wrote and replaced within the step |
| `reads`, `writes` | the operator's requests in their order, with the actions of Helm and other tools |
| `events`, `notifications` | what the operator has sent |
| `commands` | by command line: `exit`, `stdout`, `stderr`, `reads`, `writes`, and the `files` that it wrote |
| `pages` | by path: `status` and `html` |
| `failures` | what the judge has found, and what has crashed |

Other commits write this form with their own code, so add keys, but change the meaning of none.
"""

import gzip
import json
from collections.abc import Iterable
from pathlib import Path
from typing import Any

Step = dict[str, Any]


def path_of(folder: Path, play: str) -> Path:
    return folder / f"{play.replace(':', '_')}.jsonl.gz"


def write(path: Path, lines: Iterable[str]) -> None:
    """An interrupted run leaves no half transcript in the cache."""
    draft = path.with_suffix(".draft")
    draft.write_bytes(gzip.compress("\n".join(lines).encode(), compresslevel=1))
    draft.replace(path)


def read(path: Path) -> list[Step]:
    return [json.loads(line) for line in gzip.decompress(path.read_bytes()).splitlines()]
