"""The results of requests, and the items of watches."""

import base64
from dataclasses import dataclass, field
from datetime import datetime
from typing import Any, Literal

Json = Any
Data = bytes | bytearray | memoryview | str


@dataclass(frozen=True)
class Member:
    """A member, as the agent sees it. Other machines choose its name and its tags."""

    name: str
    state: Literal["alive", "suspect", "dead", "left"]
    ip: str
    port: int
    tags: dict[str, str]
    since: datetime
    leaving: bool
    """True while it is on its way out, and should get no new work."""
    grace_period: float | None = None
    """For an ephemeral member, the seconds after its death until the others stop waiting for it."""


@dataclass(frozen=True)
class Snapshot:
    """All members. It comes first and after each gap, and replaces all earlier items."""

    members: list[Member]


@dataclass(frozen=True)
class MemberChange:
    """One change of a member. After `reaped`, the agent has forgotten it."""

    kind: Literal["joined", "suspected", "recovered", "updated", "renewed", "failed", "left", "reaped"]
    member: Member
    reason: str


@dataclass(frozen=True)
class Gap:
    """Items are missing, because the watch has reconnected or was read too slowly."""

    missed: int | None = None
    """Their number, if it is known."""


@dataclass(frozen=True)
class Event:
    """An event of a member. The sender is empty for a Serf agent."""

    name: str
    payload: bytes
    sender: str


@dataclass(frozen=True)
class Query:
    """A question of a member, which waits `timeout` seconds for `Client.answer`."""

    name: str
    payload: bytes
    sender: str
    timeout: float
    id: int = field(repr=False)


@dataclass(frozen=True)
class Answer:
    """The answer of one member to a query, or the reason why it has not answered."""

    member: str
    outcome: Literal["answered", "unheard", "failed", "skipped"]
    payload: bytes
    error: str | None
    dropped_bytes: int


@dataclass(frozen=True)
class Receipt:
    """The members that have an event."""

    reached: list[str]
    gossiped: list[str]
    """The Serf agents, which never confirm an event."""
    skipped: list[str]
    """The members that count as dead."""
    missing: dict[str, str]
    """The members that did not confirm it, each with the reason."""


@dataclass(frozen=True)
class Entry:
    """A key with its value."""

    key: str
    value: bytes
    version: str
    writer: str
    written: datetime
    ttl: float | None
    """The seconds that were left when it was read."""


@dataclass(frozen=True)
class SyncStatus:
    """The progress of a store's replication to the agent."""

    first_sync: Literal["searching", "receiving", "complete"] | None
    """An agent without peers keeps searching. None if the agent is older than mingle 0.5."""
    lag: float
    """The seconds for which the agent has known of writes that it still lacks."""
    received_bytes: int | None
    """The progress of the current download, if there is one."""
    total_bytes: int | None
    """The size of that download, if it is known."""


@dataclass(frozen=True)
class EntryChange:
    """One change of a key. With `lost`, this write of the agent has lost to a later one."""

    kind: Literal["put", "removed", "expired", "lost"]
    entry: Entry


@dataclass(frozen=True)
class Ready:
    """The items since the start or the last gap add up to all present entries."""


@dataclass(frozen=True)
class Instance:
    """One member's offer of a service."""

    service: str
    id: str
    member: str
    ip: str
    port: int
    status: Literal["passing", "warning", "draining", "critical"]
    tags: list[str]
    meta: dict[str, str]
    weight: int
    zone: str | None = None
    last_known: bool = False
    """True if the agent is cut off, so that the status or the ownership may be old."""


@dataclass(frozen=True)
class Holder:
    """The holder of a lock, or the leader of an election."""

    member: str
    value: str
    fence: int


def to_bytes(data: Data) -> bytes:
    # `bytes(5)` would be five zeros.
    if not isinstance(data, Data):
        raise TypeError(f"a value must be bytes or str, not {type(data).__name__}; encode it, for example with json.dumps")
    return data.encode() if isinstance(data, str) else bytes(data)


def encoded(data: Data) -> Json:
    return {"base64": base64.b64encode(to_bytes(data)).decode()}


def decoded(payload: Json) -> bytes:
    return payload.encode() if isinstance(payload, str) else base64.b64decode(payload["base64"])


def _time(text: str) -> datetime:
    return datetime.fromisoformat(text.replace("Z", "+00:00"))


def _place(address: str) -> tuple[str, int]:
    ip, _, port = address.rpartition(":")
    return ip.strip("[]"), int(port)


def member(it: Json) -> Member:
    grace = None if it.get("grace_period_ms") is None else it["grace_period_ms"] / 1000
    place = _place(it["address"])
    return Member(it["name"], it["state"], *place, it["tags"], _time(it["since"]), it.get("leaving", False), grace)


def entry(it: Json) -> Entry:
    ttl = None if it["ttl_ms"] is None else it["ttl_ms"] / 1000
    return Entry(it["key"], decoded(it["value"]), it["version"], it["writer"], _time(it["written"]), ttl)


def sync_status(store: Json) -> SyncStatus:
    lag, transfer = store.get("lag_ms", 0) / 1000, store.get("transfer") or {}
    return SyncStatus(store.get("first_sync"), lag, transfer.get("received_bytes"), transfer.get("total_bytes"))


def instances(every: Json) -> list[Instance]:
    return [
        Instance(
            it["service"],
            it["id"],
            it["member"],
            *_place(it["address"]),
            it["status"],
            it["tags"],
            it["meta"],
            it["weight"],
            it.get("zone"),
            it["last_known"],
        )
        for it in every
    ]


def holder(state: Json) -> Holder | None:
    it = state["holder"]
    return Holder(it["member"], it["value"], it["fence"]) if it else None


def answer(it: Json) -> Answer:
    return Answer(it["member"], it["outcome"], decoded(it["payload"]), it["error"], it["dropped_bytes"])


def receipt(it: Json) -> Receipt:
    missing = {member["name"]: member["error"] for member in it["missing"]}
    return Receipt(it["reached"], it.get("gossiped", []), it.get("skipped", []), missing)
