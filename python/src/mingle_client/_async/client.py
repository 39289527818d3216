"""The client of an agent, and of the agents that can stand in for it."""

import math
from collections.abc import Callable, Mapping, Sequence
from typing import Literal, get_args

from .. import _items, _values
from .._endpoint import Agents, FilePath
from .._http import TIMEOUT, Call, Parameters, duration, segment, words
from .._line import Lines
from .._renewer import Renewals
from .._values import Answer, Data, Event, Holder, Json, Member, MemberChange, Query, Receipt, Snapshot
from ..errors import Undelivered
from .connection import AsyncConnection
from .job import AsyncJob
from .lease import AsyncLease
from .services import AsyncServices
from .store import AsyncStore
from .watch import AsyncWatch

_Unit = Literal["hour", "day", "weekday", "week", "month"]


class AsyncClient:
    """The client of an agent. It connects when it is first used, and again in a forked child.

    The first four arguments are by default `MINGLE_HTTP` or else 127.0.0.1:7374, `MINGLE_HTTP_TOKEN_FILE`, `MINGLE_HTTP_CA` and
    `MINGLE_HTTP_INSECURE`. A request fails if the agent is silent for `timeout`. All times are in seconds.

    `address` may name several agents of one cluster, as a sequence or separated by commas. Requests that any agent can serve
    then fail over where that is safe, and all others go to the first address.
    """

    def __init__(
        self,
        address: str | Sequence[str] | None = None,
        *,
        token_file: FilePath | None = None,
        ca: FilePath | None = None,
        insecure: bool | None = None,
        timeout: float = TIMEOUT,
    ) -> None:
        agents = Agents(address, token_file, ca, insecure)
        self._connection, self._renewals = AsyncConnection(agents, timeout), Renewals(agents, timeout)
        self._lines = Lines()
        self.kv = self.store("default")
        """The store that every agent has."""
        self.services = AsyncServices(self._connection)
        """Finds and offers services."""

    async def __aenter__(self) -> "AsyncClient":
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.aclose()

    async def aclose(self) -> None:
        """Closes the connections. A later request opens a new one."""
        self._renewals.close()
        await self._connection.aclose()

    def store(self, name: str) -> AsyncStore:
        """Returns a store that the agent has opened with `--store`."""
        return AsyncStore(self._connection, name)

    async def members(self, *, state: str | Sequence[str] = (), tags: Mapping[str, str] | None = None) -> list[Member]:
        """Returns the members, ordered by name. The value of a tag is a regular expression."""
        call = Call("GET", "/v1/members", {"state": words(state), "tag": _filters(tags)})
        return [_values.member(it) for it in await self._connection.json(call)]

    def watch_members(self) -> AsyncWatch[Snapshot | MemberChange]:
        """Yields all members, and then each change."""
        return AsyncWatch(self._connection, Call("GET", "/v1/watch"), _items.of_members)

    async def event(
        self,
        name: str,
        payload: Data = b"",
        *,
        nodes: str | Sequence[str] | None = None,
        tags: Mapping[str, str] | None = None,
        coalesce: bool = False,
    ) -> Receipt:
        """Sends an event to all live members, or to some. Raises `Undelivered` unless all of them confirm it."""
        body = _message(name, payload, nodes, tags) | ({"coalesce": True} if coalesce else {})
        receipt = _values.receipt(await self._connection.json(Call("POST", "/v1/events", body=body)))
        if receipt.missing:
            raise Undelivered(receipt)
        return receipt

    async def query(
        self,
        name: str,
        payload: Data = b"",
        *,
        nodes: str | Sequence[str] | None = None,
        tags: Mapping[str, str] | None = None,
        timeout: float = 10,
    ) -> list[Answer]:
        """Asks all live members, or some. Returns a result for each, in the order of their arrival."""
        body = _message(name, payload, nodes, tags) | {"timeout_ms": math.ceil(timeout * 1000)}
        events = self._connection.events(Call("POST", "/v1/queries", body=body))
        return [_values.answer(data) async for kind, data in events if kind in ("answer", "skipped")]

    def listen(self, *types: str) -> AsyncWatch[Event | Query]:
        """Yields the events and queries of these types: `user`, which is the default, `user:NAME`, `query` or `query:NAME`."""
        return AsyncWatch(self._connection, Call("GET", "/v1/events", {"type": types}), _items.of_messages)

    async def answer(self, query: Query, payload: Data = b"") -> None:
        """Answers a query of `listen`, which must still be open. Raises `QueryClosed` if it is too late."""
        await self._connection.json(Call("POST", "/v1/answers", body={"id": query.id, "payload": _values.encoded(payload)}))

    def lock(self, name: str, *, ttl: float = 10, timeout: float | None = None, value: str = "") -> AsyncLease:
        """Waits in line for a lock at the beginning of a `with` block. Others wait for `ttl` after this process has crashed.

        It raises `LockHeld` up to a second after the `timeout`, or at once if that is 0. If the agent hangs, it raises
        `Unreachable` instead, after the timeout of the client. Others see the `value` with the holder.
        """
        return AsyncLease(self._connection, self._renewals, self._lines, _lock(name, ttl, value), ttl, timeout)

    async def once_per(
        self,
        name: str,
        period: float | _Unit,
        job: Callable[[AsyncLease], object],
        *,
        time_zone: str | None = None,
        ttl: float = 10,
        timeout: float | None = None,
        value: str = "",
    ) -> bool:
        """Calls `job(lease)` under the lock `name`, unless it has succeeded in the present period. Returns True if it has run.

        An exception of the job records a failure, so the next caller runs it again. A success that cannot be recorded raises
        `Unrecorded`. The time zone is by default that of the agent's machine. The last three arguments are those of `lock`.
        """
        if not callable(job):
            raise TypeError("the job must be a function that takes the lease; pass it without calling it")
        inquiry = Call("GET", f"/v1/council/jobs/{segment(name)}", _period(period, time_zone))
        lock = AsyncJob(self._connection, self._renewals, self._lines, _lock(name, ttl, value), ttl, timeout)
        return await lock.run(inquiry, job)

    def elect(
        self, name: str, *, ttl: float = 10, timeout: float | None = None, value: str = "", among: str | None = None
    ) -> AsyncLease:
        """Waits for the lead of an election, as `lock` does. `among` limits it to the members with a tag, such as `dc=eu`."""
        call = Call("POST", _election(name), {"ttl": duration(ttl), "value": value, "among": among}, {})
        return AsyncLease(self._connection, self._renewals, self._lines, call, ttl, timeout)

    async def leader(self, name: str, *, among: str | None = None) -> Holder | None:
        """Returns the leader of an election, as confirmed by a majority."""
        return _values.holder(await self._connection.json(Call("GET", _election(name), {"among": among})))

    def watch_leader(self, name: str, *, among: str | None = None) -> AsyncWatch[Holder | None]:
        """Yields the leader or None at once, and after each change. It yields a `Gap` as soon as the leader becomes unknown."""
        call = Call("GET", _election(name), {"among": among, "watch": "true"})
        return AsyncWatch(self._connection, call, _items.of_election, early_gap=True)


def _lock(name: str, ttl: float, value: str) -> Call:
    return Call("POST", f"/v1/council/locks/{segment(name)}", {"ttl": duration(ttl), "value": value}, {})


def _period(period: float | _Unit, time_zone: str | None) -> Parameters:
    if period in get_args(_Unit):
        return {"period": str(period), "time_zone": time_zone}
    if not isinstance(period, int | float):
        raise ValueError(f'{period!r} is not a period; give seconds, or "hour", "day", "weekday", "week" or "month"')
    if time_zone is not None:
        raise ValueError('a period in seconds has no time zone; give "hour", "day", "week" or "month"')
    return {"period": duration(period)}


def _election(name: str) -> str:
    return f"/v1/council/elections/{segment(name)}"


def _filters(tags: Mapping[str, str] | None) -> list[str]:
    return [f"{key}={value}" for key, value in (tags or {}).items()]


def _message(name: str, payload: Data, nodes: str | Sequence[str] | None, tags: Mapping[str, str] | None) -> dict[str, Json]:
    if nodes is not None and not nodes:
        raise ValueError("nodes is empty; leave it out to reach all members")
    targets = {"nodes": words(nodes or ()), "tags": _filters(tags)}
    return {"name": name, "payload": _values.encoded(payload)} | {key: value for key, value in targets.items() if value}
