# Generated. Change the file in ../_async, and run tools/blocking.py.
"""Service discovery."""

from collections.abc import Mapping, Sequence
from typing import Literal

from .. import _items, _values
from .._http import Call, Parameters, segment, words
from .._values import Instance
from .connection import Connection
from .watch import Watch


class Services:
    """The services of all members, and the offers of the agent itself."""

    def __init__(self, connection: Connection) -> None:
        self._connection = connection

    def names(self) -> list[str]:
        """Returns the names of all services."""
        return [it["name"] for it in self._connection.json(Call("GET", "/v1/services"))]

    def instances(self, name: str, *, healthy: bool = True, tag: str | None = None) -> list[Instance]:
        """Returns the instances that should get traffic, or all with `healthy=False`."""
        call = Call("GET", f"/v1/services/{segment(name)}", _selection(healthy, tag))
        return _values.instances(self._connection.json(call))

    def owners(self, name: str, key: str, count: int = 1) -> list[Instance]:
        """Returns `count` instances for a key, by weight and in different zones, or all healthy ones if there are fewer."""
        call = Call("GET", f"/v1/services/{segment(name)}/owners", {"key": key, "count": count})
        return _values.instances(self._connection.json(call))

    def watch(self, name: str, *, healthy: bool = True, tag: str | None = None) -> Watch[list[Instance]]:
        """Yields the result of `instances` at once, and after each change."""
        call = Call("GET", f"/v1/watch/services/{segment(name)}", _selection(healthy, tag))
        return Watch(self._connection, call, _items.of_service)

    def add(
        self,
        name: str,
        port: int,
        *,
        id: str | None = None,
        ip: str | None = None,
        tags: Sequence[str] = (),
        meta: Mapping[str, str] | None = None,
        weight: int | None = None,
        checks: Sequence[Mapping[str, object]] | None = None,
    ) -> None:
        """Offers a service, instead of one with the same id. The id is the name by default.

        A check is a mapping such as `{"http": "/healthz"}` or `{"ttl": "30s"}`. By default the agent connects to the port.
        """
        body = {
            "name": name,
            "port": port,
            "id": id,
            "address": ip,
            "tags": words(tags),
            "meta": dict(meta or {}),
            "weight": weight,
            "checks": None if checks is None else [dict(it) for it in checks],
        }
        self._connection.json(Call("POST", "/v1/offers", body=body))

    def remove(self, id: str) -> None:
        """Removes a service that `add` has offered."""
        self._connection.json(Call("DELETE", f"/v1/offers/{segment(id)}"))

    def drain(self, id: str) -> None:
        """Keeps new traffic away from a service of this agent."""
        self._connection.json(Call("PUT", f"/v1/offers/{segment(id)}/drain"))

    def resume(self, id: str) -> None:
        """Ends the draining of a service. It receives traffic once its checks pass again, so a TTL check needs a new report."""
        self._connection.json(Call("DELETE", f"/v1/offers/{segment(id)}/drain"))

    def report(self, id: str, status: Literal["passing", "warning", "critical"] = "passing", output: str = "") -> None:
        """Reports the health of a service to its checks with `ttl`."""
        self._connection.json(Call("POST", f"/v1/offers/{segment(id)}/report", body={"status": status, "output": output}))


def _selection(healthy: bool, tag: str | None) -> Parameters:
    return {"healthy": str(healthy).lower(), "tag": tag}
