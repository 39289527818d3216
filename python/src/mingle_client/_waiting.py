"""The ways of waiting that differ between the two clients, each in both forms."""

import asyncio
import inspect
import math
import threading
from collections.abc import Awaitable, Callable
from typing import TypeVar

import anyio

from . import _gevent
from ._clock import TICK

T = TypeVar("T")
_GRACE = [0.01] * 20
"""The pauses for which a cancelled request goes on. There are many, so that a busy loop gets enough rounds to read an answer."""


class Flag:
    """An event that one caller waits for."""

    def __init__(self) -> None:
        self._event = threading.Event()
        self.set = self._event.set

    def wait(self, seconds: float) -> bool:
        return self._event.wait(min(seconds, threading.TIMEOUT_MAX))


class AsyncFlag:
    def __init__(self) -> None:
        self._future: asyncio.Future[None] = asyncio.Future()

    def set(self) -> None:
        if not self._future.done():
            self._future.set_result(None)

    async def wait(self, seconds: float) -> bool:
        # Timeouts that work by cancelling can swallow a cancellation that arrives at the same time.
        await asyncio.wait([self._future], timeout=None if seconds == math.inf else seconds)
        return self._future.done()


def finish(cleanup: Callable[[], T]) -> T:
    """Runs a cleanup. If that is interrupted, runs it once more before the interruption goes on."""
    try:
        return cleanup()
    except BaseException as error:
        if not isinstance(error, Exception):
            cleanup()
        raise


async def async_finish(cleanup: Callable[[], Awaitable[T]]) -> T:
    # A scope of anyio cancels each await, and asyncio only one. A separate task would not survive the end of `asyncio.run`.
    with anyio.CancelScope(shield=True):
        try:
            result = await cleanup()
        except asyncio.CancelledError:
            await cleanup()
            raise
    return result


def settle(request: Callable[[], T]) -> T:
    """Runs a request. If the caller is cancelled, the request gets a moment to read an answer that is on its way."""
    return _gevent.settle(request, _GRACE) if _gevent.is_active() else request()


async def async_settle(request: Callable[[], Awaitable[T]]) -> T:
    task, pauses = asyncio.ensure_future(request()), iter(_GRACE)

    async def end() -> None:
        while not task.done():
            if (pause := next(pauses, None)) is None:
                task.cancel()
            await asyncio.wait([task], timeout=pause or TICK)
        if not task.cancelled():
            # asyncio logs an error that was never retrieved.
            task.exception()

    try:
        await asyncio.wait([task])
    except asyncio.CancelledError:
        await async_finish(end)
        raise
    finally:
        task.cancel()
    return task.result()


def complete(result: object) -> None:
    """Refuses the result of a function whose body has not run, so that it does not count as a success."""
    if inspect.iscoroutine(result):
        result.close()
    if inspect.isawaitable(result):
        raise TypeError("the job was not awaited; use AsyncClient for an async function, and await each call in it")
    if inspect.isgenerator(result) or inspect.isasyncgen(result):
        raise TypeError("the job is a generator, so it has not run; give a function without yield")


async def async_complete(result: object) -> None:
    complete(await result if inspect.isawaitable(result) else result)
