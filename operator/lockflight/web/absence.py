"""Builds the "not found" answer for an object. The pages cannot read the archive, so it names the command that can."""

from aiohttp import web

from lockflight.api.environment import Environment
from lockflight.insight.common.document_gaps import describe_absence
from lockflight.web.visit import Visit


async def not_in_cluster(visit: Visit, word: str, stack: str, name: str) -> web.HTTPNotFound:
    """Return the error for a missing "release", "promotion", or "change". Raises PortError."""
    objects = await visit.objects((stack,))
    if any(each.status.pruned for each in objects.all(Environment, (stack,))):
        return web.HTTPNotFound(text=describe_absence(word, stack, name))
    return web.HTTPNotFound(text=f"There is no {word} {name} in {stack}.")
