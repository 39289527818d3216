"""The Python program of `cargo xtask soak`. It copies values under a lock, while it leads an election and its agent restarts."""

import threading
import time
from collections.abc import Callable

from mingle_client import Client, Entry, EntryChange
from mingle_client.errors import LeaseLost, Unavailable, Unreachable

client = Client()


def insist(attempt: Callable[..., None], *arguments: object) -> None:
    """Repeats a call after the errors that a restart of the agent causes."""
    while True:
        try:
            return attempt(*arguments)
        except (LeaseLost, Unavailable, Unreachable):
            time.sleep(0.2)


def lead() -> None:
    with client.elect("python", ttl=3) as lease:
        lease.wait()


def copy(entry: Entry) -> None:
    with client.lock("copies", ttl=3):
        client.kv.put(entry.key.replace("originals/", "copies/"), entry.value)


threading.Thread(target=insist, args=[lead], daemon=True).start()
for change in client.kv.watch("originals/"):
    if isinstance(change, EntryChange):
        insist(copy, change.entry)
