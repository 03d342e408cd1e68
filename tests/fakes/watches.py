"""Watches that know whether a read is current by repeating it in secret."""

from contextlib import contextmanager
from contextvars import ContextVar
from copy import deepcopy
from functools import partial

from lockflight.ports.errors import PortError
from lockflight.ports.kubernetes import RecordedReads

_RECORDED = ContextVar("recorded reads", default=None)


class FakeWatches:
    """Follows live objects and Helm's revisions. Like real watches, it misses a read that was not recorded."""

    def __init__(self, deps):
        self.are_broken, self.count = False, 0
        """``count`` is the number of reads, without the secret ones."""
        deps.target.live = partial(self._read, deps.target.live)
        deps.helm.revisions = partial(self._read, deps.helm.revisions)
        deps.new_reads = partial(_Reads, self)

    async def _read(self, method, *arguments, **options):
        read, result = partial(method, *arguments, **options), None
        self.count += 1
        try:
            result = await read()
        finally:
            if (recorded := _RECORDED.get()) is not None:
                recorded.append((read, deepcopy(result)))
        return result


class _Reads(RecordedReads):
    def __init__(self, watches):
        self._watches, self._reads, self._is_watched = watches, [], False

    @contextmanager
    def recording(self):
        token = _RECORDED.set(self._reads)
        try:
            yield
        finally:
            _RECORDED.reset(token)

    async def watch(self):
        self._is_watched = True

    async def are_current(self):
        try:
            are_equal = [await read() == result for read, result in self._reads]
        except PortError:
            return False
        return self._is_watched and not self._watches.are_broken and all(are_equal)
