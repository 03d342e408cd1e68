"""The adapters are tested in the operator's event loop, whose sockets and subprocesses are not those of asyncio."""

from lockflight.adapters.event_loop import EventLoop


def pytest_asyncio_loop_factories():
    return {"operator": EventLoop}
