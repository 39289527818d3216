"""Starts name servers, and looks up the SRV records of a name with each program that the arguments list.

Prints two lines for each of `glibc` and `mingle`: the name and the server of the record that it has found, and its queries.
"""

import ctypes
import json
import socket
import struct
import subprocess
import sys
import threading
import time

NS, CNAME, SRV = 2, 5, 33
NOERROR, FORMERR, SERVFAIL, NXDOMAIN, NOTIMP, REFUSED = range(6)
RESPONSE, RECURSIVE, TRUNCATED = 0x8100, 0x80, 0x200

# The address of each server, by the name that selects its behaviour.
SERVERS = dict(entry.split("=") for entry in sys.argv[1].split())
KNOWN = ["_g._tcp.corp.test", "_g._tcp.lab.test", "_g._tcp.corp.test.shadow.test", "web"]
# The port of a record identifies its name and its server.
RECORDS = [f"{name}@{server}" for name in KNOWN for server in SERVERS]
FIRST_PORT = 10000
queries: list[str] = []


def encode(name: str) -> bytes:
    return b"".join(struct.pack("B", len(label)) + label.encode() for label in [*name.split("."), ""])


def record(kind: int, data: bytes) -> bytes:
    return b"\xc0\x0c" + struct.pack("!HHIH", kind, 1, 60, len(data)) + data


def respond(server: str, protocol: str, query: bytes) -> bytes | None:
    labels, end = [], 12
    while length := query[end]:
        labels.append(query[end + 1 : end + 1 + length].decode().lower())
        end += 1 + length
    name, question = ".".join(labels), query[12 : end + 5]
    queries.append(entry := f"{name}@{server}/{protocol}")

    def response(flags: int, answer: bytes = b"", authority: bytes = b"") -> bytes:
        header = struct.pack("!HHHHH", RESPONSE | flags, 1, bool(answer), bool(authority), 0)
        return query[:2] + header + question + answer + authority

    codes = {"public": NXDOMAIN, "nodata": NOERROR, "servfail": SERVFAIL, "notimp": NOTIMP, "refusing": REFUSED}
    is_lost = server == "lossy" and queries.count(entry) == 1
    if server == "silent" or is_lost or (server == "corp" and name.endswith(".hanging.test")):
        return None
    time.sleep({"corp": 0.03, "slow": 1.5}.get(server, 0))
    if server in codes:
        return response(RECURSIVE | codes[server])
    if server == "referring":
        return response(NOERROR, authority=record(NS, encode("ns.corp.test")))
    if server == "truncating" and protocol == "udp":
        return response(RECURSIVE | TRUNCATED)
    if server == "old" and len(query) > 12 + len(question):
        return response(RECURSIVE | FORMERR)
    if name == "_g._tcp.alias.test":
        return response(RECURSIVE, record(CNAME, encode(KNOWN[0])))
    if name not in KNOWN:
        return response(RECURSIVE | {"_g._tcp.empty.test": NOERROR, "_g._tcp.broken.test": SERVFAIL}.get(name, NXDOMAIN))
    port = FIRST_PORT + RECORDS.index(f"{name}@{server}")
    return response(RECURSIVE, record(SRV, struct.pack("!HHH", 0, 0, port) + encode("seed.test")))


def serve_udp(server: str, listener: socket.socket) -> None:
    while True:
        query, client = listener.recvfrom(512)
        if response := respond(server, "udp", query):
            listener.sendto(response, client)


def serve_tcp(server: str, listener: socket.socket) -> None:
    while True:
        with listener.accept()[0] as connection, connection.makefile("rb") as stream:
            while length := stream.read(2):
                if response := respond(server, "tcp", stream.read(int.from_bytes(length, "big"))):
                    connection.sendall(struct.pack("!H", len(response)) + response)


def start(server: str, kind: socket.SocketKind) -> None:
    family, _, _, _, address = socket.getaddrinfo(SERVERS[server], 53, type=kind)[0]
    listener = socket.socket(family, kind)
    listener.bind(address)
    if kind == socket.SOCK_STREAM:
        listener.listen()
    threading.Thread(target=serve_tcp if kind == socket.SOCK_STREAM else serve_udp, args=[server, listener], daemon=True).start()


def glibc(name: str) -> int | None:
    response = ctypes.create_string_buffer(512)
    length = ctypes.CDLL("libc.so.6").res_search(name.encode(), 1, SRV, response, len(response))
    before, target, _ = response.raw[: max(length, 0)].partition(encode("seed.test"))
    return int.from_bytes(before[-2:], "big") if target else None


def mingle(name: str) -> int | None:
    """Returns the port that an agent tries to join. The end of the namespace stops that agent."""
    agent = subprocess.Popen(["mingle", "agent", "--name=a", "--bind=127.0.0.1", "--json"], stdout=subprocess.PIPE)
    assert agent.stdout and agent.stdout.readline()
    join = subprocess.run(["mingle", "join", "--json", f"srv+{name}"], stdout=subprocess.PIPE, timeout=25)
    [attempt] = json.loads(join.stdout)["attempts"]
    return int(attempt["address"].rpartition(":")[2]) if attempt.get("address") else None


def main() -> None:
    for server in SERVERS.keys() - {"closed"}:
        start(server, socket.SOCK_DGRAM)
        start(server, socket.SOCK_STREAM)
    for program in sys.argv[3:]:
        queries.clear()
        try:
            port = {"glibc": glibc, "mingle": mingle}[program](sys.argv[2])
            print(RECORDS[port - FIRST_PORT] if port else "nothing")
        except subprocess.TimeoutExpired:
            print("too slow")
        print(*dict.fromkeys(queries))


main()
