#!/usr/bin/env python3
"""Measures the processor time that one change costs an agent with 50,000 instances and 100 watchers of its list of services.

usage: bench/watchers.py MINGLE...

Linux only, with `unshare` and `ip`. It runs in a network namespace of its own. The other members are only announced, and never probed.
"""

import http.client
import json
import os
import socket
import sys
import time
import urllib.request
from contextlib import ExitStack
from typing import Any

from agents import isolate, start, wait

SERVICES, MEMBERS, WATCHERS, CHANGES = 64, 782, 100, 20


def get(path: str) -> Any:
    try:
        return json.load(urllib.request.urlopen(f"http://127.0.0.1:7374{path}"))
    except OSError:
        return None


def pack(value: int | str | bytes | dict[str, Any]) -> bytes:
    """Encodes a value in the MessagePack of memberlist."""
    if isinstance(value, int):
        return b"\xcd" + value.to_bytes(2, "big")
    if isinstance(value, dict):
        return bytes([0x80 | len(value)]) + b"".join(pack(key) + pack(item) for key, item in value.items())
    raw = value.encode() if isinstance(value, str) else value
    return b"\xda" + len(raw).to_bytes(2, "big") + raw


def own_meta() -> bytes:
    """Returns the agent's encoded tags from a push/pull, because its HTTP routes hide the one for services."""
    with socket.create_connection(("127.0.0.1", 7946)) as stream:
        stream.sendall(b"\x06" + pack({"Nodes": 0, "UserStateLen": 0}))
        field = stream.makefile("rb").read().partition(b"\xa4Meta")[2]
    return field[3 : 3 + int.from_bytes(field[1:3], "big")] if field.startswith(b"\xda") else b""


def announce_members() -> None:
    """Announces members with the agent's own tags, so that they offer the same services."""
    meta = own_meta()
    with socket.socket(type=socket.SOCK_DGRAM) as sender:
        for number in range(1, MEMBERS):
            address, versions = bytes([127, 1, *divmod(number, 256)]), bytes([1, 5, 2, 2, 5, 4])
            alive = {"Addr": address, "Incarnation": 1, "Meta": meta, "Node": f"n{number}", "Port": 7946, "Vsn": versions}
            sender.sendto(b"\x04" + pack(alive), ("127.0.0.1", 7946))
            time.sleep(0.002)


def read_list(watcher: http.client.HTTPResponse) -> None:
    while not (line := watcher.readline()).startswith(b"data:"):
        if not line:
            sys.exit("a watch has ended")


def processor_time(pid: int) -> float:
    with open(f"/proc/{pid}/stat") as file:
        return sum(map(int, file.read().rpartition(")")[2].split()[11:13])) / os.sysconf("SC_CLK_TCK")


def measure(program: str) -> float:
    with ExitStack() as cleanup:
        services = [f"--service=s{number}:80,check=none,tag=v1,tag=primary" for number in range(SERVICES)]
        places = ["--bind=127.0.0.1:7946", "--consul-api=127.0.0.1:8500"]
        agent = start(cleanup, program, "agent", "--name=a", "--probe-interval=1h", *places, *services)
        wait("the agent's own services", 10, lambda: get("/v1/services") and own_meta())
        announce_members()
        wait("all instances", 60, lambda: sum(it["passing"] for it in get("/v1/services")) == SERVICES * MEMBERS)
        watchers = [cleanup.enter_context(urllib.request.urlopen("http://127.0.0.1:7374/v1/watch/services")) for _ in range(WATCHERS)]
        for watcher in watchers:
            read_list(watcher)
        before = processor_time(agent.pid)
        for number in range(CHANGES):
            url = f"http://127.0.0.1:8500/v1/agent/service/maintenance/s{number}?enable=true"
            urllib.request.urlopen(urllib.request.Request(url, method="PUT")).close()
            for watcher in watchers:
                read_list(watcher)
        return (processor_time(agent.pid) - before) / CHANGES


if __name__ == "__main__":
    if len(sys.argv) < 2:
        sys.exit(__doc__)
    isolate()
    for program in sys.argv[1:]:
        print(f"{program}: {measure(program) * 1000:.0f} ms for each change")
