"""A slow link between two new TUN devices, `hub` and `edge`.

Usage: slow_link.py BITS_PER_SECOND ONE_WAY_MS QUEUE_MS

Not every kernel has `tc netem`. Also, TCP notices a queue on its own host and does not fill it.
"""

import fcntl
import os
import select
import struct
import sys
import time
from collections import deque

TUNSETIFF, IFF_TUN, IFF_NO_PI = 0x400454CA, 0x1, 0x1000
MTU = 1500


class Direction:
    """A drop-tail queue in front of a wire. Times are in seconds."""

    def __init__(self, target: int, bits_per_second: int, latency: float, queue: float) -> None:
        self.target = target
        self.bits_per_second = bits_per_second
        self.latency = latency
        self.queue = queue
        self.busy_until = 0.0
        self.arrivals: deque[tuple[float, bytes]] = deque()

    def send(self, packet: bytes, now: float) -> None:
        if self.busy_until - now <= self.queue:
            self.busy_until = max(self.busy_until, now) + 8 * len(packet) / self.bits_per_second
            self.arrivals.append((self.busy_until + self.latency, packet))

    def deliver(self, now: float) -> None:
        while self.arrivals and self.arrivals[0][0] <= now:
            os.write(self.target, self.arrivals.popleft()[1])


def create_device(name: bytes) -> int:
    device = os.open("/dev/net/tun", os.O_RDWR)
    fcntl.ioctl(device, TUNSETIFF, struct.pack("16sH22x", name, IFF_TUN | IFF_NO_PI))
    return device


def main() -> None:
    bits_per_second, latency_ms, queue_ms = map(int, sys.argv[1:])
    hub, edge = create_device(b"hub"), create_device(b"edge")
    directions = {
        source: Direction(target, bits_per_second, latency_ms / 1000, queue_ms / 1000)
        for source, target in [(hub, edge), (edge, hub)]
    }
    while True:
        due = [direction.arrivals[0][0] for direction in directions.values() if direction.arrivals]
        wait = max(0.0, min(due) - time.monotonic()) if due else None
        for source in select.select(list(directions), [], [], wait)[0]:
            packet = os.read(source, MTU)
            # IPv6 solicits routers while the other device is still down, where a write would fail.
            if packet[0] >> 4 == 4:
                directions[source].send(packet, time.monotonic())
        for direction in directions.values():
            direction.deliver(time.monotonic())


main()
