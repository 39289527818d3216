# Generated. Change the file in ../_async, and run tools/blocking.py.
"""Follows a stream of events, and the streams after it."""

import logging
from collections import deque
from collections.abc import Callable, Generator, Iterable
from typing import Generic, TypeVar

from .._clock import sleep
from .._http import Call
from .._values import Gap, Json
from ..errors import Unavailable, Unreachable
from .connection import Connection

T = TypeVar("T")
_LOG = logging.getLogger("mingle_client")
_RETRY = 0.5


class Watch(Generic[T]):
    """An endless iterator. If it loses the agent, it yields a `Gap` once it has connected again.

    It connects at the beginning of a `with` block, or else for its first item. Only that first attempt fails without an agent.
    """

    def __init__(
        self, connection: Connection, call: Call, parse: Callable[[str, Json], Iterable[T | Gap]], *, early_gap: bool = False
    ) -> None:
        self._connection, self._call, self._parse = connection, call, parse
        self._early_gap = early_gap
        self._events: Generator[tuple[str, Json], None] | None = None
        self._items: deque[T | Gap] = deque()
        self._has_connected = self._is_closed = False
        self._address = ""

    def __enter__(self) -> "Watch[T]":
        self._connect()
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def close(self) -> None:
        """Ends the iteration, and closes the connection."""
        self._is_closed = True
        if self._events:
            self._events.close()

    def __iter__(self) -> "Watch[T]":
        return self

    def __next__(self) -> T | Gap:
        warned = None
        while not self._is_closed:
            if self._items:
                return self._items.popleft()
            was_open = self._events is not None
            try:
                self._receive()
            except (Unreachable, Unavailable) as error:
                if not self._has_connected:
                    raise
                if was_open and self._early_gap:
                    return Gap()
                if warned != str(error):
                    _LOG.warning("%s; reconnecting", warned := str(error))
                sleep(_RETRY)
        raise StopIteration

    def _connect(self) -> None:
        events = self._connection.events(self._call)
        _, self._address = next(events)
        if self._has_connected:
            self._items.append(Gap())
        self._events, self._has_connected = events, True

    def _receive(self) -> None:
        # An error or a cancellation ends the stream, so it is put back only after a success.
        events, self._events = self._events, None
        if events is None:
            return self._connect()
        if (event := next(events, None)) is None:
            raise Unreachable(f"the stream of the agent at {self._address} has ended")
        self._events, (kind, data) = events, event
        return self._items.extend([Gap(data["missed"] or None)] if kind == "gap" else self._parse(kind, data))
