# Generated. Change the file in ../_async, and run tools/blocking.py.
"""Acquires and releases locks, and the lead of elections."""

import logging
import math
from contextlib import closing
from dataclasses import replace

from .. import _http
from .._clock import TICK, backoff, now, sleep
from .._http import Call
from .._line import Line, Lines
from .._renewer import Renewals, Renewer
from .._values import Json
from .._waiting import Flag, finish, settle
from ..errors import CouncilFull, Error, LeaseLost, LockHeld, Unavailable, Unreachable
from .connection import Connection

_LOG = logging.getLogger("mingle_client")
_HELD = LockHeld('it is held by another caller; see "mingle council status"', 423, "lock_held")
_RELEASE = 5.0


class Lease:
    """A lock or a lead, which is held for the time of a `with` block. A thread renews it.

    If it was lost meanwhile, the end of the block raises `LeaseLost`. A forked child can use `fence` and `lost`, but only the
    process that has acquired the lease renews and releases it.
    """

    def __init__(
        self, connection: Connection, renewals: Renewals, lines: Lines, call: Call, ttl: float, timeout: float | None
    ) -> None:
        self._connection, self._renewals, self._lines = connection, renewals, lines
        self._call, self._ttl, self._timeout = call, ttl, math.inf if timeout is None else timeout
        self._renewer: Renewer | None = None
        self._path = ""

    @property
    def _held(self) -> Renewer:
        if self._renewer is None:
            raise RuntimeError("the lease was not acquired; use it in a with statement")
        return self._renewer

    @property
    def fence(self) -> int:
        """A number that is higher for each new holder. Send it with each write, so that the storage can refuse old ones."""
        return self._held.fence

    @property
    def lost(self) -> bool:
        """True if the work must stop. If renewals fail, at least a fifth of the time to live is left for that."""
        return not self._held.left()

    def check(self) -> None:
        """Raises `LeaseLost` if the work must stop."""
        if self.lost:
            raise LeaseLost(f"the lease is lost: {self._held.error}", 410, "lease_lost")

    def wait(self, seconds: float = math.inf) -> bool:
        """Sleeps for this time, or until the lease is lost. Returns `lost`."""
        end = now() + seconds
        while (left := min(self._held.left(), end - now())) > 0:
            sleep(min(left, TICK))
        return self.lost

    def __enter__(self) -> "Lease":
        if self._renewer is not None:
            raise RuntimeError("a lease can be acquired only once; ask the client for a new one")
        try:
            sent, lease = self._wait_in_line(self._timeout) if self._timeout else settle(self._request)
            # After a wait, or an election among the voters, little of the lease may be left.
            if now() - sent > self._ttl / 5:
                sent, lease = self._repeat(Call("PUT", self._path), self._ttl)
            self._renewer = Renewer(self._renewals, lease, sent, self._ttl)
        except BaseException:
            if self._path:
                finish(lambda: self._release(0))
            raise
        return self

    def __exit__(self, raised: type[BaseException] | None, *_: object) -> None:
        try:
            if raised is None:
                self.check()
        finally:
            self._end()

    def _end(self) -> None:
        end = now() + min(self._held.left(), _RELEASE)
        if self._held.stop():
            finish(lambda: self._release(end - now()))

    def _release(self, seconds: float) -> None:
        try:
            self._repeat(Call("DELETE", self._path), seconds)
        except Error as error:
            _LOG.warning("the lease stays for up to %g s: %s", self._ttl, error)

    def _repeat(self, call: Call, seconds: float) -> tuple[float, Json]:
        """Repeats a call while the agent or the council is unavailable. Returns the time of the last one, and its result."""
        end = now() + seconds
        # The timeout applies to each address, so an agent that hangs must leave time for the next one.
        shares = min(len(self._connection.agents.endpoints), 2)
        while True:
            sent = now()
            try:
                return sent, self._connection.json(call, max((end - sent) / shares, 1))
            except (Unreachable, Unavailable):
                if now() + TICK >= end:
                    raise
            sleep(TICK)

    def _wait_in_line(self, timeout: float) -> tuple[float, Json]:
        """Waits behind the earlier callers of this client, and then at the agent."""
        began, is_first = now(), Flag()
        end = began + timeout
        with self._lines.join((self._call.path, self._call.parameters.get("among")), is_first.set) as line:
            while not is_first.wait(left if (left := end - now()) > 0 else 1):
                line.give_up_at(end)
            line.check(began, end, self._ttl)
            pauses = backoff()
            while True:
                try:
                    granted = settle(lambda: self._await_turn(line, end) if line.is_busy else self._request())
                except CouncilFull:
                    raise
                except (LockHeld, Unreachable, Unavailable) as error:
                    line.note(error)
                else:
                    line.note(_HELD)
                    return granted
                line.check(began, end, self._ttl)
                if not isinstance(line.obstacle, LockHeld):
                    sleep(max(min(next(pauses), end - now()), 0) if line.is_busy else TICK)

    def _request(self) -> tuple[float, Json]:
        """Returns the lease if the lock is free, and the time from which it counts."""
        return now(), self._remember(self._connection.json(self._call))

    def _remember(self, lease: Json) -> Json:
        """Keeps the ticket for the release, because a cancelled caller gets no result."""
        self._path = f"/v1/leases/{lease['ticket']}"
        return lease

    def _await_turn(self, line: Line, end: float) -> tuple[float, Json]:
        """Waits in the line of the council. The lease has an unknown age, and only a ticket."""
        call = replace(self._call, parameters={**self._call.parameters, "wait": "true"})
        with closing(self._connection.events(call)) as events:
            _, address = next(events)
            for kind, data in events:
                if kind == "turn" and data["ticket"]:
                    return -math.inf, self._remember(data)
                if kind == "turn":
                    raise _http.refusal(data["problem"])
                # Giving up at the start of the stream would often drop a ticket that is on its way.
                if kind == "still":
                    line.note(line.obstacle if isinstance(line.obstacle, LockHeld) else _HELD)
                    line.give_up_at(end)
        raise Unreachable(f"the stream of the agent at {address} has ended")
