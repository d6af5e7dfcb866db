"""The cheaper ways in which a client makes a task's three requests, from version 12 of the rules on (protocol.md).

A raw body carries its ciphertext as bytes instead of base64. A request socket is a WebSocket that carries one small
request after another, without the cost of HTTP at either end.
"""

import re
from typing import Annotated, Final

import msgspec

from edgora.wire.encoding.codec import WireStruct

RAW: Final = "application/msgpack"
SOCKET_PATH: Final = "/v1/requests"
MAX_MESSAGE_BYTES: Final = 64 * 1024
MAX_WAIT_MS: Final = 10_000
"""The longest `timeout_ms` on a socket."""
USE_HTTP: Final = 0
"""The status for a request that a socket does not serve, or whose answer is too long. Sending it again is safe."""
_HASH, _WAIT = "0x[0-9a-f]{64}", "timeout_ms=([1-9][0-9]{0,4})"
UPLOAD: Final = re.compile(rf"PUT /v1/inputs/({_HASH})\?offer=({_HASH})&signature=0x[0-9a-f]{{130}}")
SUBMISSION: Final = re.compile(rf"POST /v1/tasks\?{_WAIT}")
DELIVERY: Final = re.compile(rf"GET /v1/tasks/({_HASH})/delivery\?attested=true&{_WAIT}")
LINES: Final = UPLOAD, SUBMISSION, DELIVERY
"""The requests that a socket serves."""


class RawBody(WireStruct, frozen=True):
    head: Annotated[bytes, msgspec.Meta(max_length=2**20)]
    """All else, with an empty ciphertext: [offer, envelope, result key] in MessagePack, or a delivery in JSON."""
    ciphertext: bytes


class SocketRequest(WireStruct, frozen=True):
    line: str
    """The method, a space, and the path with its query."""
    body: bytes
    """That of an upload is raw."""
    snippets: str
    """What the header of that name would say, or nothing."""


class SocketAnswer(WireStruct, frozen=True):
    status: int
    body: bytes
    """JSON, as over HTTP."""
