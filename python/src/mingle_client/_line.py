"""Lines up the callers of one client that want the same lock. Only the first of them sends requests."""

import copy
import math
import os
from collections import deque
from collections.abc import Callable, Hashable, Iterator
from contextlib import AbstractContextManager, contextmanager

from ._clock import now
from ._gevent import real_lock
from .errors import Error, LockHeld, Stopping, TooManyRequests, Unreachable

_RESTART = 60.0
"""The longest seconds that a waiter allows for a restart of its agent."""


class Line:
    """The waiters for one lock. They share the last answer, so that they do not each wait for an agent that has failed."""

    def __init__(self) -> None:
        self.waiters: deque[Callable[[], None]] = deque()
        self.obstacle: Error | None = None
        self._noted = self._worked = -math.inf
        self._is_restarting = False

    @property
    def is_busy(self) -> bool:
        """True if the agent works, and only other callers are in the way."""
        return isinstance(self.obstacle, LockHeld | TooManyRequests)

    def note(self, obstacle: Error) -> None:
        """Records why the lock cannot be acquired at present."""
        self.obstacle, self._noted = obstacle, now()
        if self.is_busy:
            self._worked, self._is_restarting = self._noted, False
        elif isinstance(obstacle, Unreachable | Stopping):
            # This lasts through other errors, because an agent that has just started does not know the council yet.
            self._is_restarting = True

    def give_up_at(self, end: float) -> None:
        """Raises the obstacle from this time on."""
        if self.obstacle and now() >= end:
            raise copy.copy(self.obstacle) from self.obstacle.__cause__

    def check(self, began: float, end: float, ttl: float) -> None:
        """Raises the obstacle unless the first waiter should make another attempt."""
        # Otherwise a steady flow of callers could pass on an old error for ever.
        if self._noted >= began:
            patience = _RESTART if self._is_restarting else ttl
            self.give_up_at(end if self.is_busy else min(end, self._worked + patience))


class Lines:
    """The lines that have waiters. A forked child begins without any."""

    def __init__(self) -> None:
        self._by_process: dict[int, tuple[AbstractContextManager[bool], dict[Hashable, Line]]] = {}

    @contextmanager
    def join(self, name: Hashable, wake: Callable[[], None]) -> Iterator[Line]:
        """Keeps a place for the time of the block, and calls `wake` when it is the first."""
        mutex, lines = self._by_process.setdefault(os.getpid(), (real_lock(), {}))
        with mutex:
            line = lines.setdefault(name, Line())
            line.waiters.append(wake)
            first = line.waiters[0]
        try:
            first()
            yield line
        finally:
            with mutex:
                line.waiters.remove(wake)
                if line.waiters:
                    first = line.waiters[0]
                else:
                    del lines[name]
            first()
