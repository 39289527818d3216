# Generated. Change the file in ../_async, and run tools/blocking.py.
"""A replicated map."""

import builtins

from .. import _items, _values
from .._http import Call, duration, segment
from .._values import Data, Entry, EntryChange, Ready, SyncStatus
from ..errors import UnknownKey, UnknownStore
from .connection import Connection
from .watch import Watch


class Store:
    """The agent's copy of a store. Reads and writes are local, and the later of two writes wins.

    During the agent's first sync, reads issue an `errors.SyncWarning`.
    """

    def __init__(self, connection: Connection, name: str) -> None:
        self._connection, self._name, self._path = connection, name, f"/kv/{segment(name)}"

    def get(self, key: str) -> bytes | None:
        """Returns the value, or None if the key does not exist."""
        try:
            return self._connection.content(Call("GET", self._path_of(key)))
        except UnknownKey:
            return None

    def entry(self, key: str) -> Entry | None:
        """Returns the value with its writer and its time to live, or None if the key does not exist."""
        try:
            return _values.entry(self._connection.json(Call("GET", self._path_of(key), {"format": "json"})))
        except UnknownKey:
            return None

    def put(self, key: str, value: Data, *, ttl: float | None = None, held_by: int = 1) -> None:
        """Sets a value, for `ttl` seconds or for ever. Returns when so many members have it. Text is stored as UTF-8."""
        parameters = {"ttl": duration(ttl), "held_by": str(held_by)}
        self._connection.json(Call("PUT", self._path_of(key), parameters, _values.to_bytes(value)))

    def delete(self, key: str, *, held_by: int = 1) -> bool:
        """Removes a key, and returns True if it has existed."""
        written = self._connection.json(Call("DELETE", self._path_of(key), {"held_by": held_by}))
        return bool(written["removed"])

    def delete_prefix(self, prefix: str, *, held_by: int = 1) -> int:
        """Removes all keys that start with this text, and returns their number."""
        if not prefix:
            raise ValueError('the prefix is empty; to remove all keys, run "mingle kv rm --all"')
        written = self._connection.json(Call("DELETE", f"/v1{self._path}", {"prefix": prefix, "held_by": held_by}))
        return int(written["removed"])

    def list(self, prefix: str = "") -> builtins.list[Entry]:
        """Returns the entries whose keys start with this text, ordered by key."""
        return [_values.entry(it) for it in self._connection.json(Call("GET", f"/v1{self._path}", {"prefix": prefix}))]

    def watch(self, prefix: str = "") -> Watch[EntryChange | Ready]:
        """Yields a `put` for each entry, then `Ready`, and then each change. After a `Gap`, it begins again."""
        call = Call("GET", f"/v1/watch{self._path}", {"prefix": prefix, "loaded": "true"})
        return Watch(self._connection, call, _items.of_store)

    def sync_status(self) -> SyncStatus:
        """Returns how far the agent's copy is behind its peers."""
        for store in self._connection.json(Call("GET", "/v1/kv")):
            if store["name"] == self._name:
                return _values.sync_status(store)
        raise UnknownStore(f"this agent has no store {self._name!r}; start it with --store NAME", 404, "unknown_store")

    def _path_of(self, key: str) -> str:
        return f"/v1{self._path}/{segment(key)}"
