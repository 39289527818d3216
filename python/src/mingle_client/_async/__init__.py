"""The client for asyncio. `tools/blocking.py` generates the package `_sync` from it."""
