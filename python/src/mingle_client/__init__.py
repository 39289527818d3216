"""The client of a mingle agent. `AsyncClient` has the same methods as `Client`, for asyncio.

    client = mingle_client.Client()
    client.kv.put("web/colour", b"blue")
    with client.lock("backup", ttl=10) as lease:
        back_up(fence=lease.fence)

The module `errors` has a class for each error.
"""

from . import _httpcore, errors  # noqa: F401
from ._async.client import AsyncClient
from ._async.lease import AsyncLease
from ._async.services import AsyncServices
from ._async.store import AsyncStore
from ._async.watch import AsyncWatch
from ._sync.client import Client
from ._sync.lease import Lease
from ._sync.services import Services
from ._sync.store import Store
from ._sync.watch import Watch
from ._values import (
    Answer,
    Entry,
    EntryChange,
    Event,
    Gap,
    Holder,
    Instance,
    Member,
    MemberChange,
    Query,
    Ready,
    Receipt,
    Snapshot,
    SyncStatus,
)
from .errors import Error, LeaseLost, LockHeld, Refused, Unavailable, Unreachable

__all__ = [
    "Answer",
    "AsyncClient",
    "AsyncLease",
    "AsyncServices",
    "AsyncStore",
    "AsyncWatch",
    "Client",
    "Entry",
    "EntryChange",
    "Error",
    "Event",
    "Gap",
    "Holder",
    "Instance",
    "Lease",
    "LeaseLost",
    "LockHeld",
    "Member",
    "MemberChange",
    "Query",
    "Ready",
    "Receipt",
    "Refused",
    "Services",
    "Snapshot",
    "Store",
    "SyncStatus",
    "Unavailable",
    "Unreachable",
    "Watch",
    "errors",
]
