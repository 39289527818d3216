"""A name server on 127.0.0.1 without EDNS, which returns a CNAME without the records of its target.

A second one on 127.0.0.2 refuses every query.
"""

import select
import socket
import struct

A, CNAME, SRV = 1, 5, 33
NOERROR, FORMERR, NXDOMAIN, REFUSED = 0, 1, 3, 5


def encode(name: str) -> bytes:
    return b"".join(struct.pack("B", len(label)) + label.encode() for label in [*name.split("."), ""])


def service(port: int) -> tuple[int, bytes]:
    return SRV, struct.pack("!HHH", 0, 0, port) + encode("seed.example.test")


ZONE = {
    encode("seed.example.test"): (A, socket.inet_aton("127.0.0.1")),
    encode("_gossip._tcp.example.test"): service(7950),
    encode("_gossip._tcp.alias.test"): (CNAME, encode("_gossip._tcp.example.test")),
    # Nothing listens on this port.
    encode("_gossip._tcp.wrong.test"): service(7951),
}


def respond(query: bytes, refuses: bool) -> bytes:
    name = query[12:].partition(b"\0")[0] + b"\0"
    question = query[12 : 12 + len(name) + 4]
    wanted, _ = struct.unpack("!HH", question[-4:])
    code, record = NOERROR, b""
    if refuses:
        code = REFUSED
    elif len(query) > 12 + len(question):
        code = FORMERR
    elif name.lower() not in ZONE:
        code = NXDOMAIN
    elif (entry := ZONE[name.lower()])[0] in (wanted, CNAME):
        record = name + struct.pack("!HHIH", entry[0], 1, 60, len(entry[1])) + entry[1]
    return query[:2] + struct.pack("!HHHHH", 0x8180 | code, 1, bool(record), 0, 0) + question + record


def main() -> None:
    servers = [socket.socket(socket.AF_INET, socket.SOCK_DGRAM) for _ in range(2)]
    refusing, serving = servers
    refusing.bind(("127.0.0.2", 53))
    serving.bind(("127.0.0.1", 53))
    while True:
        for server in select.select(servers, [], [])[0]:
            query, client = server.recvfrom(512)
            server.sendto(respond(query, server is refusing), client)


main()
