"""Requests and answers between servers, for modules, inputs, results and heights (ledger.md 17).

Files, large modules and large results do not come this way, but over HTTP (`wire.tasks.files`).

Bulk data travels in chunks: the caller requests one offset after another until it has `total` bytes. The answering
server checks access against its own ledger state (`market.duties`).
"""

from typing import Literal

import msgspec

from edgora.wire.encoding.codec import B32, B65, U8, U16, U32, U48
from edgora.wire.encoding.eip712 import Typed

CHUNK = 1024 * 1024
"""The most bytes of bulk data in one answer or request."""
MAX_LOG = CHUNK // 2
"""The largest sealed log that holders keep. A larger one is fetched from its executor."""


# ---- requests --------------------------------------------------------------------------------------------------------


class Describe(msgspec.Struct, frozen=True, array_like=True, tag=0, forbid_unknown_fields=True):
    """Asks a server for its key document and position. Answered by Description."""


class GetModule(msgspec.Struct, frozen=True, array_like=True, tag=1, forbid_unknown_fields=True):
    """Asks for a public WASM module, as nodes of 0.10.0 do under version 10 of the rules. Answered by Chunk."""

    digest: B32
    offset: U32


class GetModuleFor(GetModule, frozen=True, tag=25):
    """Asks for the module of a task that the caller is to run, check or audit."""

    offer_id: B32


class Download(Typed, frozen=True, array_like=True, forbid_unknown_fields=True):
    """What a server signs to ask the same over HTTP."""

    TYPE = "Download(bytes32 task,uint16 holder)"
    task: B32
    holder: U16
    """The server that is asked. It could otherwise show the signature to one that has the module."""


class HoldResult(msgspec.Struct, frozen=True, array_like=True, tag=3, forbid_unknown_fields=True):
    """The executor asks a server to store a sealed result. Each request carries one chunk of it. Answered by Kept."""

    offer_id: B32
    code: U8
    """The run's `ResultCode`."""
    result_digest: B32
    cipher_digest: B32
    """The digest of the sealed result."""
    total: U32
    offset: U32
    data: bytes


class HoldWithLog(HoldResult, frozen=True, tag=20):
    """The last HoldResult of a result, with the run's sealed log."""

    log: bytes
    """From `records.bare_log`: its IV, ciphertext and tag."""


class HoldAhead(HoldWithLog, frozen=True, tag=23):
    """A whole small result from its source, whose task may not be on the ledger yet."""

    offer: bytes
    """The encoded `LongOffer`."""


class GetResult(msgspec.Struct, frozen=True, array_like=True, tag=4, forbid_unknown_fields=True):
    """Answered by ResultAnswer."""

    offer_id: B32
    offset: U32


class GetInputShared(msgspec.Struct, frozen=True, array_like=True, tag=5, forbid_unknown_fields=True):
    """Answered by InputAnswer, whose envelope is sealed by a `crypto.seal.SharedKey`."""

    offer_id: B32
    offset: U32


class GetProgress(msgspec.Struct, frozen=True, array_like=True, tag=6, forbid_unknown_fields=True):
    """Asks an executor how far a task is. Answered by Progress."""

    offer_id: B32


class GetPrepared(msgspec.Struct, frozen=True, array_like=True, tag=7, forbid_unknown_fields=True):
    """Asks a validator how far the ledger may have got, for a linear read. Answered by Prepared."""


class GetCalls(msgspec.Struct, frozen=True, array_like=True, tag=8, forbid_unknown_fields=True):
    """An auditor asks the executor for the sealed calls of a channel's pack. Answered by Chunk."""

    offer_id: B32
    offset: U32


class PushInput(msgspec.Struct, frozen=True, array_like=True, tag=15, forbid_unknown_fields=True):
    """A source answers a distant executor's first GetInputShared before that has arrived. Answered by an empty Chunk."""

    offer_id: B32
    answer: bytes


class CheckAhead(msgspec.Struct, frozen=True, array_like=True, tag=24, forbid_unknown_fields=True):
    """A source gives a likely checker the input of a short call that is being ordered. Answered by an empty Chunk."""

    offer: bytes
    """The encoded `LongOffer`."""
    answer: bytes
    """The encoded InputAnswer, with the whole input."""


class Attestation(msgspec.Struct, frozen=True, array_like=True, tag=16, forbid_unknown_fields=True):
    """A validator's signature over `blocks.Executed`, for the source of a task. Answered by an empty Chunk."""

    height: U48
    signature: B65


class GetDocuments(msgspec.Struct, frozen=True, array_like=True, tag=17, forbid_unknown_fields=True):
    """A follower's consensus process asks its own API process what to show the validators. Answered by Documents."""


class CallBack(msgspec.Struct, frozen=True, array_like=True, tag=18, forbid_unknown_fields=True):
    """A follower asks a validator to try its REST port. Answered by CalledBack."""


class WantHead(msgspec.Struct, frozen=True, array_like=True, tag=19, forbid_unknown_fields=True):
    """A follower has a task that waits for the validators to report the chain's head. Answered by an empty Chunk."""


class GetHistory(msgspec.Struct, frozen=True, array_like=True, tag=21, forbid_unknown_fields=True):
    """Asks for the stored blocks of these heights, with their receipts and events."""

    first: U48
    last: U48


TestedPart = Literal["processor", "disk", "blocks"]


class SelfTest(msgspec.Struct, frozen=True, array_like=True, tag=22, forbid_unknown_fields=True):
    """Asks a server to time a part of its host, so that the caller can compare its own. Answered by Timing."""

    part: TestedPart


_Push = Attestation | PushInput | CheckAhead
_OfFollower = GetDocuments | CallBack | WantHead
Request = (
    _Push
    | _OfFollower
    | HoldWithLog
    | HoldAhead
    | GetModuleFor
    | GetHistory
    | SelfTest
    | (Describe | GetCalls | GetModule | GetInputShared | HoldResult | GetResult | GetProgress | GetPrepared)
)

# ---- answers ---------------------------------------------------------------------------------------------------------


class Description(msgspec.Struct, frozen=True, array_like=True, tag=0, forbid_unknown_fields=True):
    document: bytes
    """The encoded key document (`ServerMetadata`). Its hash must match the one that the ledger certifies."""
    position_mm: tuple[int, int] | None
    """The server's position, in millimetres."""


class Chunk(msgspec.Struct, frozen=True, array_like=True, tag=1, forbid_unknown_fields=True):
    total: U32
    data: bytes


class InputAnswer(msgspec.Struct, frozen=True, array_like=True, tag=2, forbid_unknown_fields=True):
    """One chunk of an input that is sealed for the caller.

    At offset 0, `head` is the sealed input's envelope without the ciphertext. At other offsets, `head` is empty.
    """

    head: bytes
    total: U32
    """The length of the whole ciphertext, in bytes."""
    data: bytes
    result_key: bytes
    """SPKI DER of the key that the result must be sealed to."""


class Kept(msgspec.Struct, frozen=True, array_like=True, tag=3, forbid_unknown_fields=True):
    """The answer to HoldResult. `signature` signs `market.Held`. It is None until all has arrived.

    If the envelope refers to a file, the server fetches that, and the executor repeats its request meanwhile.
    """

    server: U16
    seen_ms: U48
    """When `server` received the sealed result, in Unix time."""
    signature: bytes | None


class ResultAnswer(msgspec.Struct, frozen=True, array_like=True, tag=4, forbid_unknown_fields=True):
    """One chunk of a sealed result. The fields are as in HoldResult."""

    total: U32
    data: bytes
    code: U8
    result_digest: B32


class Refusal(msgspec.Struct, frozen=True, array_like=True, tag=5, forbid_unknown_fields=True):
    code: str
    detail: str


class Progress(msgspec.Struct, frozen=True, array_like=True, tag=6, forbid_unknown_fields=True):
    """The executor's own word, which nothing checks."""

    stage: str
    fuel: U48
    run_ms: U32
    done: U48
    total: U48


class Prepared(msgspec.Struct, frozen=True, array_like=True, tag=7, forbid_unknown_fields=True):
    height: U48
    """No block above this height was committed with the validator's vote."""


class Documents(msgspec.Struct, frozen=True, array_like=True, tag=8, forbid_unknown_fields=True):
    documents: tuple[bytes, ...]
    """The server's encoded key documents, newest first."""


class CalledBack(msgspec.Struct, frozen=True, array_like=True, tag=9, forbid_unknown_fields=True):
    reached: bool


class History(msgspec.Struct, frozen=True, array_like=True, tag=10, forbid_unknown_fields=True):
    last: U48
    """The height up to which this answers. It is lower than what was asked for if more would be too large."""
    blocks: tuple[bytes, ...]
    """Each is an encoded `ports.store.PastBlock`."""


class Timing(msgspec.Struct, frozen=True, array_like=True, tag=11, forbid_unknown_fields=True):
    took_ms: U48
    """How long a second of computing or a small write takes, or how old the last block was when it was applied."""
    now_ms: U48
    """The server's clock."""


Answer = (
    History
    | Timing
    | (Documents | CalledBack | Description | Chunk | InputAnswer | Kept | ResultAnswer | Refusal | Progress | Prepared)
)
