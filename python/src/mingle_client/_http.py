"""The parts of HTTP that need no input or output."""

import json
import math
import socket
import ssl
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from urllib.parse import quote, urlencode

import httpx

from ._endpoint import Endpoint
from ._values import Json
from .errors import Error, Refused, Unreachable

Parameters = Mapping[str, str | int | Sequence[str] | None]

TIMEOUT = 15.0
"""The seconds for a response. A working agent gives up after 10."""


@dataclass(frozen=True)
class Call:
    """A request. A body of bytes is sent as it is, and any other as JSON."""

    method: str
    path: str
    parameters: Parameters = field(default_factory=dict)
    body: Json = None

    def request(self, endpoint: Endpoint, headers: Mapping[str, str], timeout: float, connect: float) -> httpx.Request:
        query = urlencode({name: value for name, value in self.parameters.items() if value is not None}, True, quote_via=quote)
        content = self.body
        if content is not None and not isinstance(content, bytes):
            headers, content = {**headers, "Content-Type": "application/json"}, json.dumps(content).encode()
        limits = {"timeout": {"connect": connect, "read": timeout, "write": timeout, "pool": timeout}}
        url = f"{endpoint.url}{self.path}{'?' if query else ''}{query}"
        try:
            return httpx.Request(self.method, url, headers=headers, content=content, extensions=limits)
        except httpx.InvalidURL as error:
            raise ValueError(f"can't make the request: {error}; shorten its names") from error


def segment(text: str) -> str:
    """Encodes a name for a path. httpx would resolve a segment of dots."""
    if not text:
        raise ValueError("a key or a name cannot be empty")
    return quote(text, safe="").replace(".", "%2E")


def duration(seconds: float | None) -> str | None:
    return None if seconds is None else f"{math.ceil(seconds * 1000)}ms"


def words(given: str | Sequence[str]) -> list[str]:
    return [given] if isinstance(given, str) else list(given)


def refusal(problem: Json) -> Refused:
    return Refused.of(problem["detail"], problem["status"], problem.get("code"))


def not_an_agent(endpoint: Endpoint) -> Unreachable:
    return Unreachable(f"the server at {endpoint.shown} is not a mingle agent, or a proxy that reaches one; check MINGLE_HTTP")


def parse(endpoint: Endpoint, body: bytes | bytearray) -> Json:
    try:
        return json.loads(body)
    except ValueError:
        raise not_an_agent(endpoint) from None


def failure(endpoint: Endpoint, body: bytes) -> Error:
    """Returns the error for a response without success."""
    try:
        return refusal(json.loads(body))
    except (ValueError, KeyError, TypeError):
        return not_an_agent(endpoint)


def unreachable(endpoint: Endpoint, error: httpx.TransportError, timeout: float, connect: float) -> Unreachable:
    place = endpoint.shown
    if isinstance(error, httpx.ConnectTimeout):
        return Unreachable(f"no agent accepted a connection at {place} within {connect:g} s; check the agent and the network")
    if isinstance(error, httpx.TimeoutException):
        return Unreachable(f"the agent at {place} sent nothing for {timeout:g} s, and may still carry out a change; see its log")
    if not isinstance(error, httpx.ConnectError):
        return Unreachable(f"lost the connection to the agent at {place}, which may have carried out a change; see its log")
    cause: BaseException | None = error
    while cause and not isinstance(cause, ssl.SSLError | socket.gaierror):
        cause = cause.__cause__ or cause.__context__
    if isinstance(cause, socket.gaierror):
        return Unreachable(f"the hostname of {place} can't be resolved ({cause}); check address= or MINGLE_HTTP, and DNS")
    if cause:
        return Unreachable(f"TLS with the agent at {place} has failed: {cause}; check ca= or MINGLE_HTTP_CA")
    return Unreachable(f'no agent responds at {place} ({error}); start one with "mingle agent", or name it in MINGLE_HTTP')


class EventParser:
    """Parses server-sent events in the form that agents send: with one line of data each."""

    def __init__(self, endpoint: Endpoint) -> None:
        self._endpoint, self._line, self._kind = endpoint, bytearray(), ""

    def feed(self, piece: bytes) -> Iterator[tuple[str, Json]]:
        *ends, rest = piece.split(b"\n")
        for end in ends:
            line, self._line = self._line + end, bytearray()
            if line.startswith(b"event: "):
                self._kind = line[7:].decode(errors="replace").strip()
            elif line.startswith(b"data: "):
                yield self._kind, parse(self._endpoint, line[6:])
        self._line += rest
