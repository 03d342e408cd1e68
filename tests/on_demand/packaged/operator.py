"""``python -m tests.on_demand.packaged.operator FOLDER``: the operator, which compares a stack with Helm's storage on
request.

``audit verify`` relies on that comparison for other clusters, and the operator would take up to an hour to make it.
"""

import asyncio
import sys
from pathlib import Path

from lockflight import bootstrap, main
from lockflight.workflow.audit.helm_comparison import RecordComparer

_POLL_SECONDS = 0.3


async def compare_on_request(comparer: RecordComparer) -> None:
    """A request is a file with the name of the stack. It is deleted when the result is sealed."""
    requests = Path(sys.argv[1])
    while True:
        for request in requests.iterdir():  # noqa: ASYNC240 - a small folder
            await comparer.compare(request.name)
            request.unlink()
        await asyncio.sleep(_POLL_SECONDS)


if __name__ == "__main__":
    vars(bootstrap)["keep_comparing_records"] = compare_on_request
    sys.exit(main.main())
