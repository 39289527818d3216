"""Decides which agents a request may go to, and in which order."""

import math
import re
from collections.abc import Mapping

import httpx

from . import _http
from ._clock import now
from ._endpoint import Agents, Endpoint
from ._http import Call
from .errors import Refused, Unconfirmed, Unreachable

FAILURES = (httpx.TransportError, Unreachable, Refused)
"""The errors for `Failover.advance`."""

_ANY_AGENT = re.compile(r"/v1/((council/(locks|elections|jobs)|leases|kv|watch/kv)/.+|(watch/)?services(/.+)?|members)")
_CONNECT = 1.0
"""The seconds for a connection while another address remains. Packets to a missing agent may be dropped without an error."""
_AVOIDED = 30.0
"""The seconds for which an address comes last after a failure."""


class Failover:
    """The attempts of one request."""

    def __init__(self, agents: Agents, call: Call, timeout: float) -> None:
        self._call, self._timeout = call, timeout
        self._is_repeatable = call.method == "GET" or call.path.startswith("/v1/leases/")
        self._is_pinned = len(agents.endpoints) > 1 and not _is_movable(call)
        self.endpoint, *self._remaining = agents.endpoints[:1] if self._is_pinned else sorted(agents.endpoints, key=_rank)
        self._errors: list[tuple[Endpoint, Unreachable | Refused]] = []

    @property
    def _connect(self) -> float:
        return min(self._timeout, _CONNECT) if self._remaining else self._timeout

    def request(self, headers: Mapping[str, str]) -> httpx.Request:
        """Returns the request for the present `endpoint`."""
        return self._call.request(self.endpoint, headers, self._timeout, self._connect)

    def commit(self) -> None:
        """Rules out further attempts, because the caller has seen a part of the response."""
        self._remaining, self._errors = [], []

    def advance(self, cause: httpx.TransportError | Unreachable | Refused) -> None:
        """Moves `endpoint` to the next agent if that is safe and may help. Otherwise raises the error for the caller."""
        # `Unconfirmed` has the status 504 but concerns other members. Later reads should find the write on this agent.
        if isinstance(cause, Refused) and (not 502 <= cause.status <= 504 or isinstance(cause, Unconfirmed)):
            raise cause
        self.endpoint.failed_at = now()
        if isinstance(cause, httpx.TransportError):
            self._errors.append((self.endpoint, _http.unreachable(self.endpoint, cause, self._timeout, self._connect)))
        else:
            self._errors.append((self.endpoint, cause))
        if self._remaining and (self._is_repeatable or isinstance(cause, httpx.ConnectError | httpx.ConnectTimeout)):
            self.endpoint = self._remaining.pop(0)
        elif (summary := self._summary()) is cause:
            raise cause
        else:
            raise summary from cause

    def _summary(self) -> Unreachable | Refused:
        _, last = self._errors[-1]
        if self._is_pinned and isinstance(last, Unreachable):
            return Unreachable(f"{last}; this request concerns one agent, so it does not move to the other addresses")
        if len(self._errors) == 1:
            return last
        text = f"the request failed at {len(self._errors)} addresses:"
        for number, (endpoint, error) in enumerate(self._errors, 1):
            text += f" ({number}) {endpoint.shown}: {error}" if isinstance(error, Refused) else f" ({number}) {error}"
        # A response such as `NoMajority` tells the caller more than the silence of another agent.
        refusals = [error for _, error in self._errors if isinstance(error, Refused)]
        return Refused.of(text, refusals[-1].status, refusals[-1].code) if refusals else Unreachable(text)


def _is_movable(call: Call) -> bool:
    """Returns True if any agent can serve the request."""
    return bool(_ANY_AGENT.fullmatch(call.path)) or (call.method == "POST" and call.path in ("/v1/events", "/v1/queries"))


def _rank(endpoint: Endpoint) -> float:
    """Puts the latest failure last, so that retries take turns even if all agents have failed recently."""
    return endpoint.failed_at if now() - endpoint.failed_at < _AVOIDED else -math.inf
