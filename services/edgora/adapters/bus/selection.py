"""Opens the bus between processes that a URL names."""

from edgora.adapters.bus.socket_bus import SCHEME, SocketBus
from edgora.ports.bus import Bus
from edgora.wire.errors import Refused

_PREFIX = "edgora"


def open_bus(url: str, prefix: str = _PREFIX) -> Bus:
    """Return the embedded bus for `embedded://PATH`, and else Redis, with its streams under `prefix`. Raises Refused."""
    if not url.startswith(SCHEME):
        from edgora.adapters.bus.redis_bus import RedisBus  # slow to load

        return RedisBus(url, prefix=prefix)
    if prefix != _PREFIX:
        raise Refused(f"the embedded bus serves one platform, and has no prefix {prefix!r}", field="prefix")
    return SocketBus(url.removeprefix(SCHEME))
