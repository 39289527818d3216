"""Renews a lease on a thread, and times it with the clock of this machine."""

import mmap
import os
import threading
from contextlib import closing

from . import _gevent
from ._clock import TICK, now
from ._http import Call
from ._sync.connection import Connection
from ._values import Json
from .errors import Error, LeaseLost

Renewals = Connection
"""Renewals block, so that they go on while the program keeps its event loop busy."""


class Renewer:
    """A lease ends in time if the agent hangs, and continues if the agent restarts."""

    def __init__(self, connection: Renewals, lease: Json, sent: float, ttl: float) -> None:
        self.fence: int = lease["fence"]
        self._path = f"/v1/leases/{lease['ticket']}"
        self.error = "no renewal was confirmed in time"
        self._ttl, self._owner = ttl, os.getpid()
        # The memory is shared, so that a forked child sees the renewals of its parent.
        self._end = memoryview(mmap.mmap(-1, 8)).cast("d")
        self._extend(sent, lease)
        self._is_over, self._is_stopped = False, False
        # Its release wakes the thread. An event would depend on gevent's loop.
        self._stop = _gevent.real_lock()
        self._stop.acquire()
        if _gevent.is_active():
            _gevent.start_real_thread(lambda: self._run_apart(connection, sent))
        else:
            threading.Thread(target=self._run, args=[connection, sent], name="mingle lease", daemon=True).start()

    @property
    def is_own(self) -> bool:
        """False in a forked child."""
        return os.getpid() == self._owner

    def left(self) -> float:
        """Returns the seconds for which the holder may begin work. Once that is 0, it stays so."""
        left = self._end[0] - now()
        self._is_over = self._is_over or left <= 0
        return 0 if self._is_over else left

    def stop(self) -> bool:
        """Ends the lease here. Returns True if the caller must release it."""
        self._is_over = True
        if not self.is_own or self._is_stopped:
            return False
        self._end[0], self._is_stopped = 0, True
        self._stop.release()
        return True

    def _extend(self, sent: float, lease: Json) -> None:
        # The holder gets a fifth of the time to live to stop its work.
        self._end[0] = sent + lease["valid_ms"] / 1000 - self._ttl / 5

    def _run_apart(self, shared: Renewals, renewed: float) -> None:
        with closing(Renewals(shared.agents, shared.timeout)) as own:
            self._run(own, renewed)

    def _run(self, connection: Renewals, renewed: float) -> None:
        while not self._stop.acquire(timeout=max(renewed + self._ttl / 5 - now(), TICK)) and self.left():
            sent = now()
            try:
                # Each address gets this timeout. After an agent that hangs, the next one still has all of it before the end.
                lease = connection.json(Call("PUT", self._path), self._ttl / 4)
            except LeaseLost as error:
                self.error = str(error)
                break
            except Error as error:
                self.error = str(error)
            else:
                if self.left():
                    self._extend(renewed := sent, lease)
        self._end[0] = 0
