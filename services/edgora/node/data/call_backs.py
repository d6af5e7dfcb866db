"""Tells a follower whether this validator reaches its REST port."""

import asyncio
import math

import msgspec

from edgora.foundation.decoding import prepared
from edgora.node.data.directory import Directory
from edgora.ports.files import PeerApi
from edgora.wire.errors import EdgoraError, Unavailable

_TIMEOUT_S = 4.0
_GAP_S = 1.0
"""Between two calls for one server. It chooses its URL, which could be somebody else's."""
_MAX_INFO_BYTES = 256 * 1024


class _Identity(msgspec.Struct):
    """The part of /v1/info that says which node answers."""

    genesis_id: str
    server: int


class CallBacks:
    """Calls servers at the URLs in their key documents."""

    def __init__(self, genesis_id: bytes, directory: Directory, http: PeerApi) -> None:
        self._genesis_id, self._directory, self._http = genesis_id, directory, http
        self._called_s: dict[int, float] = {}

    async def reaches(self, server: int) -> bool:
        """Whether this very server answers at its URL. At 127.0.0.1, for example, another node may."""
        document, now_s = self._directory.get(server), asyncio.get_running_loop().time()
        if document is None or now_s - self._called_s.get(server, -math.inf) < _GAP_S:
            raise Unavailable("ask again in a second")
        self._called_s[server] = now_s
        try:
            body = await asyncio.wait_for(
                self._http.get(document.endpoint, "/v1/info", _MAX_INFO_BYTES, _TIMEOUT_S), _TIMEOUT_S
            )
            return msgspec.json.decode(body, type=prepared(_Identity)) == _Identity(
                f"0x{self._genesis_id.hex()}", server
            )
        except EdgoraError, TimeoutError, msgspec.DecodeError, UnicodeDecodeError, RecursionError:
            return False
