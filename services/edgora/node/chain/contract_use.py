"""What the contract holds, and which of its functions were called, for the board and other explorers.

`receipts` finds the transactions of batches and transfers. This duty finds all others that left a log, such as a
registration or a withdrawal of earnings. However often clients ask, it rests ten times as long as it has worked.
"""

import asyncio

from edgora.node.chain.facts import ChainFacts
from edgora.node.view.archive_records import ChainReceipt
from edgora.node.view.follower import AppliedBlock
from edgora.node.view.member import Member, wait_at_most
from edgora.node.view.resources import hex_of
from edgora.ports.chain import Chain, HistoryExpired
from edgora.wire import rest
from edgora.wire.errors import EdgoraError

_UNASKED_BLOCKS = 100
"""So many blocks are read even if nobody asks, because a development chain keeps only 256."""
_MOST_BLOCKS = 2_000
"""The most blocks in one search, and how far back the first one reaches."""
_LEAST_REST_S, _REST_FACTOR = 2.0, 10
_CLIENT_WAIT_S = 1.5


class ContractUse:
    """The duty that reads the contract's money when a client asks, and adds its rarer calls to the archive."""

    name = "contract"

    def __init__(self, member: Member, chain: Chain, facts: ChainFacts) -> None:
        self._member, self._chain, self._facts = member, chain, facts
        self._archive = member.follower.archive
        self.says = "nobody has asked yet"
        self._money: rest.ContractMoney | None = None
        self._is_asked, self._has_searched = False, False
        self._has_work, self._has_tried = asyncio.Event(), asyncio.Event()
        member.follower.listen(self._observe_block)

    async def resource(self) -> rest.ContractUse:
        """Return what is known, and have it renewed. Only the first request waits for that."""
        self._is_asked = True
        self._has_work.set()
        await wait_at_most(_CLIENT_WAIT_S, self._has_tried.wait())
        totals = self._archive.totals
        functions = [
            rest.FunctionUse(
                name=name,
                calls=use.calls,
                gas_used=use.gas_used,
                least_gas=use.least_gas,
                most_gas=use.most_gas,
                newest=[hex_of(tx_hash) for tx_hash in reversed(use.newest)],
            )
            for name, use in totals.functions.items()
        ]
        uncounted = totals.chain_txs - sum(function.calls for function in functions)
        return rest.ContractUse(
            money=self._money, functions=functions, uncounted=uncounted, searching=not self._has_searched
        )

    def _observe_block(self, _: AppliedBlock) -> None:
        if self._facts.memory.last_read_block - self._archive.totals.searched_block >= _UNASKED_BLOCKS:
            self._has_work.set()

    async def run(self) -> None:
        while True:
            await self._has_work.wait()
            self._has_work.clear()
            is_asked, self._is_asked, began_s = self._is_asked, False, self._member.clock_s()
            try:
                if is_asked:
                    await self._read_money()
                await self._find_calls()
            except EdgoraError as error:
                self.says = f"the contract was not read: {error.detail}"
            if is_asked:
                self._has_tried.set()
            await asyncio.sleep(max(_LEAST_REST_S, _REST_FACTOR * (self._member.clock_s() - began_s)))

    async def _read_money(self) -> None:
        block = (await self._chain.latest()).number
        totals = await self._chain.totals(block)
        stakes = sum(server.stake for server in totals.servers.values())
        self._money = rest.ContractMoney(
            block=block,
            total=str(totals.users_wei + stakes + totals.earned_wei + totals.burnt_wei),
            deposits=str(totals.users_wei),
            stakes=str(stakes),
            earnings=str(totals.earned_wei),
            burnt=str(totals.burnt_wei),
        )

    async def _find_calls(self) -> None:
        final = self._facts.memory.last_read_block
        first = max(1, self._archive.totals.searched_block + 1)
        first = first if self._archive.totals.searched_block else max(first, final - _MOST_BLOCKS + 1)
        last = min(final, first + _MOST_BLOCKS - 1)
        if first > last:
            self._has_searched = final > 0
            return
        try:
            positions = await self._chain.other_calls(first, last)
        except HistoryExpired:  # the next search has the newer half, which the provider may still have
            self._archive.totals.searched_block = (first + last) // 2
            self._has_work.set()
            return
        for position in positions:
            if (mined := await self._chain.mined_at(*position)) is not None:
                self._archive.add_chain_tx(ChainReceipt.of(mined), await self._chain.call_of(mined))
        self._archive.totals.searched_block = last
        self._has_searched = last == final
        self.says = f"the contract's calls are known up to block {last}"
