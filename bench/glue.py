#!/usr/bin/env python3
"""Times the Python clients of mingle, Consul and etcd, or the export and the import of a million entries.

usage: bench/glue.py MINGLE clients CONSUL ETCD
       bench/glue.py MINGLE backup [ENTRIES]

Linux only, with `unshare` and `ip`. It runs in a network namespace of its own. `clients` needs the packages mingle-client,
py-consul and etcd3gw. Each system has one server, which writes to a folder.
"""

import importlib
import inspect
import json
import os
import socket
import statistics
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable
from contextlib import ExitStack
from typing import Any

ROUNDS, CALLS = 15, 100
VALUE = "x" * 100
Operation = Callable[[Any], object]


def mingle_put(client: Any) -> None:
    client.kv.put("key", VALUE)


def mingle_get(client: Any) -> object:
    return client.kv.get("key")


def mingle_lock(client: Any) -> None:
    with client.lock("job", ttl=10):
        pass


def consul_put(client: Any) -> None:
    client.kv.put("key", VALUE)


def consul_get(client: Any) -> object:
    _, entry = client.kv.get("key")
    return entry and entry["Value"]


def consul_lock(client: Any) -> None:
    session = client.session.create(ttl=10, lock_delay=0)
    try:
        while not client.kv.put("job", "", acquire=session):
            time.sleep(0.1)
        client.kv.put("job", "", release=session)
    finally:
        client.session.destroy(session)


def etcd_put(client: Any) -> None:
    client.put("key", VALUE)


def etcd_get(client: Any) -> object:
    values = client.get("key")
    return values[0] if values else None


def etcd_lock(client: Any) -> None:
    lock = client.lock("job", ttl=10)
    while not lock.acquire():
        time.sleep(0.1)
    lock.release()


def start(ends: ExitStack, *words: str) -> None:
    process = subprocess.Popen(words, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
    ends.callback(process.wait)
    ends.callback(process.kill)


def insist(attempt: Callable[[], object]) -> None:
    """Repeats a call for up to a minute, while a server starts."""
    for _ in range(600):
        try:
            attempt()
            return
        except Exception:
            time.sleep(0.1)
    attempt()


def start_mingle(ends: ExitStack, program: str, name: str, port: int) -> str:
    http = f"--http=127.0.0.1:{port}"
    start(ends, program, "agent", f"--name={name}", f"--state={name}", "--bind=127.0.0.1:0", http, "--store-size=8GiB")
    insist(lambda: subprocess.run([program, "info", http], check=True, capture_output=True))
    return http


def clients(ends: ExitStack, mingle: str, consul: str, etcd: str) -> None:
    start_mingle(ends, mingle, "a", 7374)
    subprocess.run([mingle, "council", "init", "a"], check=True, capture_output=True)
    start(ends, consul, "agent", "-server", "-bootstrap", "-bind=127.0.0.1", "-data-dir=consul", "-hcl=disable_update_check=true")
    start(ends, etcd, "--data-dir=etcd")
    load = importlib.import_module
    systems: dict[str, tuple[Any, list[Operation]]] = {
        "mingle": (load("mingle_client").Client(), [mingle_put, mingle_get, mingle_lock]),
        "Consul": (load("consul").Consul(), [consul_put, consul_get, consul_lock]),
        "etcd": (load("etcd3gw").client(api_path="/v3/"), [etcd_put, etcd_get, etcd_lock]),
    }
    times: dict[Operation, list[float]] = {}
    for client, (put, get, lock) in systems.values():
        insist(lambda: (put(client), lock(client)))
        if get(client) != VALUE.encode():
            sys.exit(f"{get.__name__} returns {get(client)!r}")
    for _ in range(ROUNDS):
        for client, operations in systems.values():
            for operation in operations:
                begin = time.perf_counter()
                for _ in range(CALLS):
                    operation(client)
                times.setdefault(operation, []).append((time.perf_counter() - begin) / CALLS * 1000)
    for operation, each in times.items():
        lines = len(inspect.getsourcelines(operation)[0]) - 1
        print(f"{operation.__name__}: {statistics.median(each):.2f} ms ({min(each):.2f} to {max(each):.2f}), lines: {lines}")


def backup(ends: ExitStack, mingle: str, count: str = "1000000") -> None:
    with open("first", "w") as file:
        file.writelines(json.dumps({"key": f"users/{n:08}", "value": VALUE}) + "\n" for n in range(int(count)))
    first, second = start_mingle(ends, mingle, "a", 7374), start_mingle(ends, mingle, "b", 7375)
    for words in (["import", "first", first], ["export", "second", first], ["import", "second", second]):
        begin, process = time.perf_counter(), subprocess.Popen([mingle, "kv", *words])
        _, status, usage = os.wait4(process.pid, 0)
        if status:
            sys.exit(f"the {words[0]} has failed")
        print(f"{words[0]}: {time.perf_counter() - begin:.1f} s, at most {usage.ru_maxrss / 1000:.0f} MB", flush=True)


def main() -> None:
    if sys.argv[2:3] not in (["clients"], ["backup"]):
        sys.exit(__doc__)
    if [name for _, name in socket.if_nameindex()] != ["lo"]:
        os.execvp("unshare", ["unshare", "--net", "--map-root-user", sys.executable, *sys.argv])
    subprocess.run(["ip", "link", "set", "lo", "up"], check=True)
    mingle, kind, *rest = (os.path.abspath(it) if os.path.isfile(it) else it for it in sys.argv[1:])
    with tempfile.TemporaryDirectory() as folder, ExitStack() as ends:
        os.chdir(folder)
        if kind == "clients":
            clients(ends, mingle, *rest)
        else:
            backup(ends, mingle, *rest)


if __name__ == "__main__":
    main()
