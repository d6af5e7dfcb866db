"""Channels: calls that go straight to one server, and are filed in packs (docs/channels.md).

They are written once, for asyncio. The blocking client runs them in a thread.
"""
