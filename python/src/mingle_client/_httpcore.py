"""Imports httpcore before httpx does. It imports any installed trio, which can fail once gevent has removed `select.epoll`."""

import importlib
import sys

from . import _gevent

_hides_trio = _gevent.is_active() and "trio" not in sys.modules
if _hides_trio:
    sys.modules["trio"] = None  # type: ignore[assignment]
try:
    importlib.import_module("httpcore")
finally:
    if _hides_trio:
        del sys.modules["trio"]
