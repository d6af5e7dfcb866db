"""Finds the block that created the contract, which the node publishes so that a payer's check need not search for it.

The block in the deployment file is only a hint. It may be 0, that of the first event, or a later one that the operator
has set. And for a region, the check needs the block of the shared contract.
"""

import asyncio

from edgora.contracts.known import constructed_address
from edgora.ports.chain import Chain
from edgora.ports.journal import Journal
from edgora.wire.consortium.genesis import Genesis
from edgora.wire.errors import EdgoraError

_KEY = "chain.creation"
"""The journal key of the block that was found, so that a long search is not repeated at the next start."""
_FIRST_PAUSE_S = 1.0
_MAX_POLL_S = 30.0
"""The longest pause while the contract cannot be seen."""
_MAX_PAUSE_S = 3_600.0
"""The longest pause after a search that failed midway. Each may cost thousands of requests."""


class CreationSearch:
    name = "creation"

    def __init__(self, genesis: Genesis, chain: Chain, journal: Journal, recorded_block: int) -> None:
        self._address, self._chain, self._journal = constructed_address(genesis), chain, journal
        self._hint = int.from_bytes(journal.get(_KEY) or b"", "big") or recorded_block
        self.block: int | None = None
        """The block in which this node has seen the creation."""
        self.says = "waits for the contract"

    async def run(self) -> None:
        pause_s = _FIRST_PAUSE_S
        while True:
            max_pause_s = _MAX_POLL_S
            try:
                if await self._chain.code_hash(self._address) is not None:
                    max_pause_s = _MAX_PAUSE_S
                    await self.search()
                    break
            except EdgoraError as error:
                self.says = f"the search for the contract's creation has failed: {error.detail}"
            pause_s = min(2 * pause_s, max_pause_s)
            await asyncio.sleep(pause_s)
        await asyncio.Event().wait()

    async def search(self) -> None:
        """Search once. Raises Unavailable."""
        self.says = "searches for the contract's creation"
        found = await self._chain.creation(self._address, self._hint, is_patient=True)
        if found is None:
            self.says = "the contract's creation was not found; if you know its block, set EDGORA_CONTRACT_BLOCK to it"
            return
        self.block, self.says = found.block, f"the contract was created in chain block {found.block}"
        self._journal.put(_KEY, found.block.to_bytes(8, "big"))
