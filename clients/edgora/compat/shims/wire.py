"""Old names of the wire formats."""

from edgora.compat.arguments import accepts_former_keywords
from edgora.compat.patches import adds, computes


@computes("edgora.wire.codes:LEDGER_CODES")
def _ledger_codes() -> object:
    from edgora.wire.codes import LedgerCode

    return {code: code.sentence for code in LedgerCode}


@adds("edgora.wire.hashing:keccak")
@accepts_former_keywords(input="data")
def _keccak(data: bytes) -> bytes:
    """The argument was `data` in the first release, and `input` in the second release, as it is in today's compiled function."""
    from edgora.wire.encoding.hashing import keccak

    # Released callers pass any buffer.
    return keccak(data if isinstance(data, bytes) else memoryview(data).tobytes())  # type: ignore[redundant-expr]  # released callers pass other buffers
