"""The blocking client. `tools/blocking.py` generates it from the package `_async`."""
