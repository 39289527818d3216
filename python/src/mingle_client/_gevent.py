"""Real threads for programs in which gevent has replaced them with greenlets. It never imports gevent."""

import _thread
import sys
from collections.abc import Callable


def is_active() -> bool:
    """Returns True if gevent has patched the standard library. gunicorn does that after it has preloaded a program."""
    monkey = sys.modules.get("gevent.monkey")
    return bool(monkey and monkey.is_anything_patched())


def real_lock() -> _thread.LockType:
    """Returns a lock that blocks the whole thread."""
    create = sys.modules["gevent.monkey"].get_original("_thread", "allocate_lock") if is_active() else _thread.allocate_lock
    return create()


def start_real_thread(work: Callable[[], None]) -> None:
    """Starts a daemon thread. It must not share sockets with others, because gevent ties each socket to one thread."""

    def run() -> None:
        try:
            work()
        finally:
            # gevent gives each thread an event loop, whose files would stay open.
            sys.modules["gevent"].get_hub().destroy()

    sys.modules["gevent.monkey"].get_original("_thread", "start_new_thread")(run, ())
