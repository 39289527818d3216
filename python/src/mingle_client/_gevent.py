"""Support for programs in which gevent has replaced threads with greenlets. It never imports gevent."""

import _thread
import sys
from collections.abc import Callable, Iterable
from typing import TypeVar

T = TypeVar("T")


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


def settle(request: Callable[[], T], grace: Iterable[float]) -> T:
    """Runs a request in a greenlet, which outlasts a killed caller by these pauses."""

    def run() -> T | Exception:
        try:
            return request()
        except Exception as error:
            # gevent prints the errors of a greenlet.
            return error

    greenlet = sys.modules["gevent"].spawn(run)
    try:
        result: T | Exception = greenlet.get()
    except BaseException:
        for pause in grace:
            greenlet.join(pause)
        raise
    finally:
        greenlet.kill()
    if isinstance(result, Exception):
        raise result
    return result
