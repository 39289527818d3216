# Generated. Change the file in ../_async, and run tools/blocking.py.
"""Keeps connections open between requests."""

import ssl

import httpx

from .._endpoint import Endpoint
from ..errors import Refused

_MOST_IDLE = 16


class Pool:
    """Gives each request a transport of its own, so that waiters and watches never delay a renewal.

    A shared transport scans all of its connections twice for each request, and blocks other threads meanwhile.
    """

    def __init__(self, endpoint: Endpoint) -> None:
        # httpx would create a context for each transport, even without TLS.
        self._trust, self._socket = endpoint.trust or ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT), endpoint.socket
        self._idle: list[httpx.HTTPTransport] = []
        self._open: set[httpx.HTTPTransport] = set()
        self._is_closed = False

    def take(self) -> httpx.HTTPTransport:
        try:
            return self._idle.pop()
        except IndexError:
            self._open.add(transport := httpx.HTTPTransport(verify=self._trust, uds=self._socket))
            return transport

    def put_back(self, transport: httpx.HTTPTransport) -> None:
        if len(self._idle) < _MOST_IDLE and not self._is_closed:
            self._idle.append(transport)
        else:
            self.discard(transport)

    def discard(self, transport: httpx.HTTPTransport) -> None:
        self._open.discard(transport)
        transport.close()

    def close(self) -> None:
        self._is_closed = True
        for transport in self._open.copy():
            self.discard(transport)


class Loan:
    """A transport for the time of a `with` block."""

    def __init__(self, pool: Pool) -> None:
        self._pool, self._transport = pool, pool.take()

    def __enter__(self) -> httpx.HTTPTransport:
        return self._transport

    def __exit__(self, raised: type[BaseException] | None, *_: object) -> None:
        # A cancellation can leave a connection in the transport that is neither usable nor closed.
        is_intact = raised is None or issubclass(raised, Refused)
        (self._pool.put_back if is_intact else self._pool.discard)(self._transport)
