# Generated. Change the file in ../_async, and run tools/blocking.py.
"""Sends requests to the agents of a client."""

import os
import socket
import warnings
from collections.abc import Generator, Iterator
from contextlib import closing, contextmanager, suppress

import httpx

from .. import _http
from .._endpoint import Agents, Endpoint
from .._failover import FAILURES, Failover
from .._http import Call, EventParser
from .._values import Json
from ..errors import SyncWarning, Unauthorized, Unreachable
from .pool import Loan, Pool

_SILENCE = 10.0
"""The longest seconds without a byte of a stream. An agent sends at least one event a second."""


class Connection:
    """A pool of connections for each agent. A forked child gets pools of its own."""

    def __init__(self, agents: Agents, timeout: float) -> None:
        self.agents, self.timeout = agents, timeout
        self._pools: dict[tuple[int, Endpoint], Pool] = {}

    def _pool(self, endpoint: Endpoint) -> Pool:
        key = os.getpid(), endpoint
        return self._pools.get(key) or self._pools.setdefault(key, Pool(endpoint))

    def close(self) -> None:
        for endpoint in self.agents.endpoints:
            if pool := self._pools.pop((os.getpid(), endpoint), None):
                pool.close()

    def _open(self, transport: httpx.HTTPTransport, failover: Failover) -> httpx.Response:
        headers = self.agents.headers
        while True:
            response = transport.handle_request(failover.request(headers))
            self._warn_if_syncing(failover.endpoint, response)
            if response.is_success:
                return response
            error = _http.failure(failover.endpoint, response.read())
            if response.status_code != 401:
                raise error
            # Another request may have read the new token already, so compare with the token that this one has sent.
            rejected, headers = headers, self.agents.read_token()
            if headers == rejected:
                raise Unauthorized(
                    "the agent needs another token; give token_file= or MINGLE_HTTP_TOKEN_FILE", 401, "unauthorized"
                )

    def _warn_if_syncing(self, endpoint: Endpoint, response: httpx.Response) -> None:
        if "Mingle-Sync" not in response.headers:
            return
        try:
            text = f"the agent at {endpoint.shown} is still syncing, so entries may be missing or stale"
            warnings.warn(text, SyncWarning, stacklevel=1)
        except SyncWarning:
            # A filter has turned the warning into an error, so nobody will read the response.
            response.close()
            raise

    def _fetch(self, call: Call, timeout: float | None) -> tuple[Endpoint, bytes]:
        failover = Failover(self.agents, call, timeout or self.timeout)
        while True:
            try:
                with Loan(self._pool(failover.endpoint)) as transport:
                    response = self._open(transport, failover)
                    return failover.endpoint, response.read()
            except FAILURES as error:
                failover.advance(error)

    def content(self, call: Call, timeout: float | None = None) -> bytes:
        _, body = self._fetch(call, timeout)
        return body

    def json(self, call: Call, timeout: float | None = None) -> Json:
        return _http.parse(*self._fetch(call, timeout))

    def events(self, call: Call) -> Generator[tuple[str, Json], None]:
        """Yields `open` with the address of the agent that has accepted the request, and then each event, up to `end`."""
        failover = Failover(self.agents, call, min(max(self.timeout, 2), _SILENCE))
        while True:
            endpoint = failover.endpoint
            try:
                with (
                    Loan(self._pool(endpoint)) as transport,
                    closing(self._open(transport, failover)) as response,
                ):
                    if not response.headers.get("Content-Type", "").startswith("text/event-stream"):
                        raise _http.not_an_agent(endpoint)
                    failover.commit()
                    # The iterator closes the socket when it is dropped, so it must outlive the block.
                    parser, pieces = EventParser(endpoint), response.iter_raw()
                    with _hanging_up(response):
                        yield "open", endpoint.shown
                        for piece in pieces:
                            for kind, data in parser.feed(piece):
                                if kind == "end":
                                    return
                                yield kind, data
                raise Unreachable(f"the agent at {endpoint.shown} has closed the stream; see its log")
            except FAILURES as error:
                failover.advance(error)


@contextmanager
def _hanging_up(response: httpx.Response) -> Iterator[None]:
    """Ends an unfinished stream even if a forked child has a copy of its socket. The sockets of asyncio do that themselves."""
    owner, connection = os.getpid(), response.extensions["network_stream"].get_extra_info("socket")
    try:
        yield
    finally:
        if os.getpid() == owner and isinstance(connection, socket.socket) and not response.is_closed:
            with suppress(OSError):
                connection.shutdown(socket.SHUT_RDWR)
