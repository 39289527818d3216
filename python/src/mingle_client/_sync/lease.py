# Generated. Change the file in ../_async, and run tools/blocking.py.
"""Acquires and releases locks, and the lead of elections."""

import logging
import math
from contextlib import closing
from dataclasses import replace

from .. import _http
from .._clock import TICK, now, sleep
from .._http import Call
from .._renewer import Renewals, Renewer
from .._values import Json
from ..errors import Error, LeaseLost, LockHeld, Stopping, TooManyRequests, Unavailable, Unreachable
from .connection import Connection

_LOG = logging.getLogger("mingle_client")
_RESTART = 60.0
"""The longest seconds that a waiter allows for a restart of its agent."""
_RELEASE = 5.0


class Lease:
    """A lock or a lead, which is held for the time of a `with` block. A thread renews it.

    If it was lost meanwhile, the end of the block raises `LeaseLost`. A forked child can use `fence` and `lost`, but only the
    process that has acquired the lease renews and releases it.
    """

    def __init__(self, connection: Connection, renewals: Renewals, call: Call, ttl: float, timeout: float | None) -> None:
        self._connection, self._renewals, self._call, self._ttl, self._timeout = connection, renewals, call, ttl, timeout
        self._renewer: Renewer | None = None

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
            sent = now()
            lease = self._connection.json(self._call)
        except (LockHeld, TooManyRequests) as held:
            if self._timeout == 0:
                raise
            ticket = self._await_turn(held, math.inf if self._timeout is None else sent + self._timeout)
            sent, lease = self._repeat(Call("PUT", f"/v1/leases/{ticket}"), self._ttl)
        # After an election among the voters, little of the lease may be left.
        if now() - sent > self._ttl / 5:
            sent, lease = self._repeat(Call("PUT", f"/v1/leases/{lease['ticket']}"), self._ttl)
        self._renewer = Renewer(self._renewals, lease, sent, self._ttl)
        return self

    def __exit__(self, raised: type[BaseException] | None, *_: object) -> None:
        left = self._held.left()
        try:
            if raised is None:
                self.check()
        finally:
            if self._held.stop():
                try:
                    self._repeat(Call("DELETE", self._held.path), min(left, _RELEASE))
                except Error as error:
                    _LOG.warning("the lease stays for up to %g s: %s", self._ttl, error)

    def _repeat(self, call: Call, seconds: float) -> tuple[float, Json]:
        """Repeats a call while the agent or the council is unavailable. Returns the time of the last one, and its result."""
        end = now() + seconds
        while True:
            sent = now()
            try:
                return sent, self._connection.json(call, max(end - sent, 1))
            except (Unreachable, Unavailable):
                if now() + TICK >= end:
                    raise
            sleep(TICK)

    def _await_turn(self, held: Error, end: float) -> str:
        """Returns the ticket. If the agent restarts, it joins the line again, at its end."""
        call, last_event = replace(self._call, parameters={**self._call.parameters, "wait": "true"}), now()
        is_restarting = False
        while True:
            try:
                with closing(self._connection.events(call)) as events:
                    for kind, data in events:
                        if kind == "turn" and data["ticket"]:
                            return str(data["ticket"])
                        if kind == "turn":
                            raise _http.refusal(data["problem"])
                        if now() >= end:
                            raise held
                        if kind == "still":
                            last_event = now()
            except TooManyRequests:
                if (last_event := now()) >= end:
                    raise
            except (Unreachable, Unavailable) as error:
                # An agent that has just started does not know the council yet.
                is_restarting = is_restarting or isinstance(error, Unreachable | Stopping)
                if not is_restarting or now() >= min(end, last_event + _RESTART):
                    raise
            sleep(TICK)
