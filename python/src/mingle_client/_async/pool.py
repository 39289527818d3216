"""Keeps connections open between requests."""

import ssl

import httpx

from .._endpoint import Endpoint
from ..errors import Refused

_MOST_IDLE = 16


class AsyncPool:
    """Gives each request a transport of its own, so that waiters and watches never delay a renewal.

    A shared transport scans all of its connections twice for each request, and blocks other threads meanwhile.
    """

    def __init__(self, endpoint: Endpoint) -> None:
        # httpx would create a context for each transport, even without TLS.
        self._trust, self._socket = endpoint.trust or ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT), endpoint.socket
        self._idle: list[httpx.AsyncHTTPTransport] = []
        self._open: set[httpx.AsyncHTTPTransport] = set()
        self._is_closed = False

    def take(self) -> httpx.AsyncHTTPTransport:
        try:
            return self._idle.pop()
        except IndexError:
            self._open.add(transport := httpx.AsyncHTTPTransport(verify=self._trust, uds=self._socket))
            return transport

    async def put_back(self, transport: httpx.AsyncHTTPTransport) -> None:
        if len(self._idle) < _MOST_IDLE and not self._is_closed:
            self._idle.append(transport)
        else:
            await self.discard(transport)

    async def discard(self, transport: httpx.AsyncHTTPTransport) -> None:
        self._open.discard(transport)
        await transport.aclose()

    async def aclose(self) -> None:
        self._is_closed = True
        for transport in self._open.copy():
            await self.discard(transport)


class AsyncLoan:
    """A transport for the time of a `with` block."""

    def __init__(self, pool: AsyncPool) -> None:
        self._pool, self._transport = pool, pool.take()

    async def __aenter__(self) -> httpx.AsyncHTTPTransport:
        return self._transport

    async def __aexit__(self, raised: type[BaseException] | None, *_: object) -> None:
        # A cancellation can leave a connection in the transport that is neither usable nor closed.
        is_intact = raised is None or issubclass(raised, Refused)
        await (self._pool.put_back if is_intact else self._pool.discard)(self._transport)
