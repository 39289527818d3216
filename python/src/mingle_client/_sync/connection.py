# Generated. Change the file in ../_async, and run tools/blocking.py.
"""Sends requests to one agent."""

import os
import socket
import warnings
from collections.abc import Generator, Iterator
from contextlib import closing, contextmanager, suppress

import httpx

from .. import _http
from .._endpoint import Endpoint
from .._http import Call, EventParser
from .._values import Json
from ..errors import SyncWarning, Unauthorized, Unreachable
from .pool import Loan, Pool

_SILENCE = 10.0
"""The longest seconds without a byte of a stream. An agent sends at least one event a second."""


class Connection:
    """A pool of connections. A forked child gets one of its own."""

    def __init__(self, endpoint: Endpoint, timeout: float) -> None:
        self.endpoint, self.timeout = endpoint, timeout
        self._pools: dict[int, Pool] = {}

    def _pool(self) -> Pool:
        return self._pools.get(os.getpid()) or self._pools.setdefault(os.getpid(), Pool(self.endpoint))

    def close(self) -> None:
        if pool := self._pools.pop(os.getpid(), None):
            pool.close()

    def _open(self, transport: httpx.HTTPTransport, call: Call, timeout: float) -> httpx.Response:
        headers = self.endpoint.headers
        while True:
            response = transport.handle_request(call.request(self.endpoint, headers, timeout))
            self._warn_if_syncing(response)
            if response.is_success:
                return response
            error = _http.failure(self.endpoint, response.read())
            if response.status_code != 401:
                raise error
            # Another request may have read the new token already, so compare with the token that this one has sent.
            rejected, headers = headers, self.endpoint.read_token()
            if headers == rejected:
                raise Unauthorized(
                    "the agent needs another token; give token_file= or MINGLE_HTTP_TOKEN_FILE", 401, "unauthorized"
                )

    def _warn_if_syncing(self, response: httpx.Response) -> None:
        if "Mingle-Sync" not in response.headers:
            return
        try:
            text = f"the agent at {self.endpoint.shown} is still syncing, so entries may be missing or stale"
            warnings.warn(text, SyncWarning, stacklevel=1)
        except SyncWarning:
            # A filter has turned the warning into an error, so nobody will read the response.
            response.close()
            raise

    def content(self, call: Call, timeout: float | None = None) -> bytes:
        timeout = timeout or self.timeout
        try:
            with Loan(self._pool()) as transport:
                response = self._open(transport, call, timeout)
                return response.read()
        except httpx.TransportError as error:
            raise _http.unreachable(self.endpoint, error, timeout) from error

    def json(self, call: Call, timeout: float | None = None) -> Json:
        return _http.parse(self.endpoint, self.content(call, timeout))

    def events(self, call: Call) -> Generator[tuple[str, Json], None]:
        """Yields `open` when the agent has accepted the request, and then each event with its data, up to `end`."""
        parser, timeout = EventParser(self.endpoint), min(max(self.timeout, 2), _SILENCE)
        try:
            with Loan(self._pool()) as transport, closing(self._open(transport, call, timeout)) as response:
                if not response.headers.get("Content-Type", "").startswith("text/event-stream"):
                    raise _http.not_an_agent(self.endpoint)
                # The iterator closes the socket when it is dropped, so it must outlive the block.
                pieces = response.iter_raw()
                with _hanging_up(response):
                    yield "open", None
                    for piece in pieces:
                        for kind, data in parser.feed(piece):
                            if kind == "end":
                                return
                            yield kind, data
        except httpx.TransportError as error:
            raise _http.unreachable(self.endpoint, error, timeout) from error
        raise Unreachable(f"the agent at {self.endpoint.shown} has closed the stream; see its log")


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
