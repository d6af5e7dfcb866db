"""Old names of the wire formats."""

from edgora.compat.patches import adds, computes


@computes("edgora.wire.codes:LEDGER_CODES")
def _ledger_codes() -> object:
    from edgora.wire.codes import LedgerCode

    return {code: code.sentence for code in LedgerCode}


@adds("edgora.wire.hashing:keccak")
def _keccak(data: bytes) -> bytes:
    """Today's `keccak` is a compiled function, whose argument has another name."""
    from edgora.wire.encoding.hashing import keccak

    # Released callers pass any buffer.
    return keccak(data if isinstance(data, bytes) else memoryview(data).tobytes())  # type: ignore[redundant-expr]  # released callers pass other buffers
