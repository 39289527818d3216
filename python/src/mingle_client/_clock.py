"""The clock of leases, and both forms of sleeping."""

import asyncio
import time

_CLOCK = getattr(time, "CLOCK_BOOTTIME", time.CLOCK_MONOTONIC)

TICK = 0.1
"""The seconds between two attempts, and the longest sleep of a lease, which a suspension could extend."""

async_sleep = asyncio.sleep


def sleep(seconds: float) -> None:
    # gevent may replace `time.sleep` after this module was imported.
    time.sleep(seconds)


def now() -> float:
    """Reads a monotonic clock that all processes share. On Linux, it continues while the machine is suspended."""
    return time.clock_gettime(_CLOCK)
