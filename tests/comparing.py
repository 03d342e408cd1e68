"""One round of the operator's comparisons, without waiting for each environment's turn."""

import asyncio

from lockflight.workflow.targets.drift import compare


async def compare_targets(deps):
    """Unlike ``keep_comparing``, it lets unexpected errors through, so that a test fails on them."""
    await asyncio.gather(*(compare._compare_safely(deps, each) for each in compare._environments_to_compare(deps)))
