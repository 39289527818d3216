"""The clock of leases, and both forms of sleeping."""

import asyncio
import random
import time
from collections.abc import Iterator

# Windows has neither.
_CLOCK: int | None = getattr(time, "CLOCK_BOOTTIME", getattr(time, "CLOCK_MONOTONIC", None))

TICK = 0.1
"""The seconds between two attempts, and the longest sleep of a lease, which a suspension could extend."""

async_sleep = asyncio.sleep


def sleep(seconds: float) -> None:
    # gevent may replace `time.sleep` after this module was imported.
    time.sleep(seconds)


def backoff() -> Iterator[float]:
    """Yields the pauses after `TooManyRequests`. They grow, so that retries leave the processor to the holders of locks."""
    longest = 1
    while True:
        yield random.SystemRandom().uniform(longest / 2, longest)
        longest = min(2 * longest, 8)


def now() -> float:
    """Reads a monotonic clock that all processes share. On Linux, it continues while the machine is suspended."""
    return time.monotonic() if _CLOCK is None else time.clock_gettime(_CLOCK)
