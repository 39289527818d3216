"""The ways of waiting that differ between the two clients, each in both forms."""

import asyncio
import threading

import anyio


class Flag:
    """An event that one caller waits for."""

    def __init__(self) -> None:
        self._event = threading.Event()
        self.set = self._event.set

    def wait(self, seconds: float) -> bool:
        return self._event.wait(min(seconds, threading.TIMEOUT_MAX))


class AsyncFlag:
    def __init__(self) -> None:
        self._event = asyncio.Event()
        self.set = self._event.set

    async def wait(self, seconds: float) -> bool:
        # Before Python 3.12, `asyncio.wait_for` can swallow a cancellation.
        with anyio.move_on_after(seconds):
            await self._event.wait()
        return self._event.is_set()
