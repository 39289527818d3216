"""Turns the server-sent events of each kind of watch into its items. Unknown events give none."""

from collections.abc import Iterator

from . import _values
from ._values import EntryChange, Event, Gap, Holder, Instance, Json, MemberChange, Query, Ready, Snapshot


def of_members(kind: str, data: Json) -> Iterator[Snapshot | MemberChange]:
    if kind == "snapshot":
        yield Snapshot([_values.member(it) for it in data["members"]])
    elif kind == "change":
        yield MemberChange(data["decision"]["member"]["change"], _values.member(data["member"]), data["decision"]["text"])


def of_messages(kind: str, data: Json) -> Iterator[Event | Query]:
    if kind == "user_event":
        yield Event(data["name"], _values.decoded(data["payload"]), data["from"])
    elif kind == "query":
        yield Query(data["name"], _values.decoded(data["payload"]), data["from"], data["left_ms"] / 1000, data["id"])


def of_store(kind: str, data: Json) -> Iterator[EntryChange | Ready | Gap]:
    change = data["change"] if kind == "entry" else None
    if change == "ready":
        yield Ready()
    elif change == "gap":
        yield Gap()
    elif change in ("put", "removed", "expired", "lost"):
        yield EntryChange(data["change"], _values.entry(data["entry"]))


def of_service(kind: str, data: Json) -> Iterator[list[Instance]]:
    if kind == "instances":
        yield _values.instances(data)


def of_election(kind: str, data: Json) -> Iterator[Holder | Gap | None]:
    if kind == "holder":
        yield Gap() if data["error"] else _values.holder(data)
