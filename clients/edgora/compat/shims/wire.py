"""Old names of the wire formats."""

from edgora.compat.patches import computes


@computes("edgora.wire.codes:LEDGER_CODES")
def _ledger_codes() -> object:
    from edgora.wire.codes import LedgerCode

    return {code: code.sentence for code in LedgerCode}
