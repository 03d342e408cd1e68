"""What a notifier remembers as sent, in each stored situation. Run with a released version, it writes ``asked.json``:

cp tests/compatibility/stored/{asked.py,fixtures.py,format-6.json.xz} ../released/tests/compatibility/stored
cd ../released && PYTHONPATH=operator:. python -m tests.compatibility.stored.asked
../lockflight/tests/compatibility/stored/asked.json
"""

import asyncio
import json
import sys
from pathlib import Path

from tests.compatibility.stored.fixtures import EVERYTHING, Stored
from tests.workflow.test_notifications import ALL_NEWS, notifier
from tests.workflow.world import ROOT, FakeWorld

FORMAT = "format-6"
_ROLES = ["business", "cab", "dba", "ecab", "qa", "release-manager", "security", "tester"]


async def asked_in(world: FakeWorld) -> list[list[str]]:
    """Start the operator with a notifier for everything. Returns its ``status.asked`` soon, and two days later."""
    await world.restart()
    post, asked = await notifier(world, namespace=ROOT, asks=_ROLES, news=ALL_NEWS), []
    for days in (0, 2):
        await post.later(days=days)
        await post.later(minutes=2)
        asked.append(sorted(world.cluster.raw("Notifier", ROOT, "channel")["status"].get("asked", ())))
    return asked


def _is_recorded(stored: Stored) -> bool:
    return stored.format == FORMAT and not stored.name.startswith(("Cluster", "Notifier", "canary", "metrics"))


if __name__ == "__main__":
    found = {each.name: asyncio.run(asked_in(each.world())) for each in EVERYTHING if _is_recorded(each)}
    rows = (f"{json.dumps(name)}: {json.dumps(asked)}" for name, asked in found.items() if any(asked))
    Path(sys.argv[1]).write_text("{\n" + ",\n".join(rows) + "\n}\n")
