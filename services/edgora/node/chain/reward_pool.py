"""On a development chain, node 0 funds the reward pool for batch publishers with play money (market.md 11).

With real money, the consortium funds the pool with `edgora consortium reward`.
"""

import asyncio
import logging

from edgora.crypto.sign import SigningKey
from edgora.node.chain.deposits import deposit_unless
from edgora.node.view.member import Member
from edgora.node.view.outbox import Outbox
from edgora.ports.chain import Chain
from edgora.wire.chain.settlement import Voucher
from edgora.wire.encoding.codec import encode, to_u96
from edgora.wire.errors import Unavailable
from edgora.wire.ledger.blocks import Kind
from edgora.wire.market.transactions import VoucherPart, code_name
from edgora.wire.market.work import WorkParams

_log = logging.getLogger("edgora.duty.pool")
REFILL_BATCHES = 1_000
"""The number of batches whose rewards one refill covers."""
TASKS_PER_BATCH = 100
"""The number of tasks per batch that the size of a refill assumes."""
POLL_S = 2.0
"""The polling interval."""
VOUCHER_LIFETIME_S = 10 * 365 * 86_400
"""The lifetime of the pool's voucher: ten years."""
WEI_PER_GWEI = 10**9


def pool_voucher(member: Member, key: SigningKey, cap: int) -> VoucherPart:
    """Sign a voucher that allows rewards of up to `cap` wei in total from the deposit of `key`."""
    until_s = member.ledger_ms() // 1_000 + VOUCHER_LIFETIME_S
    signature = key.sign(Voucher(cap, until_s).digest(member.genesis.market_domain()))
    return VoucherPart(to_u96(cap), until_s, signature)


class RewardPool:
    """Keeps money in the deposit that pays the rewards, and a voucher for that money on the ledger."""

    name = "pool"

    def __init__(self, member: Member, chain: Chain, outbox: Outbox, params: WorkParams) -> None:
        """`outbox` sends transactions that are signed with the key of the contract's deployer, who funds the pool."""
        self._member, self._chain, self._outbox = member, chain, outbox
        # A publisher earns `fixed_gwei` per batch and `line_gwei` per task.
        self._refill_wei = REFILL_BATCHES * (params.fixed_gwei + TASKS_PER_BATCH * params.line_gwei) * WEI_PER_GWEI
        self.says = "the pool is not filled yet"  # /v1/status shows this line under `name`

    async def run(self) -> None:
        """Refill the pool whenever less than half a refill is left, until cancelled."""
        async with asyncio.TaskGroup() as group:
            group.create_task(self._outbox.run())
            group.create_task(self._fill())

    async def refill(self) -> None:
        """Deposit one refill, unless the chain has one that the ledger has not learnt of yet."""
        key, wei = self._outbox.key, self._refill_wei
        await deposit_unless(self._chain, key, key.address, wei, lambda account: 2 * account.balance >= wei)

    async def _fill(self) -> None:
        key = self._outbox.key
        address = bytes(key.address)
        while True:
            account = self._member.market.account(address)
            balance = 0 if account is None else account.balance
            if 2 * balance < self._refill_wei:
                try:
                    await self.refill()
                except Unavailable as error:  # the faucet, too, sends with this key
                    self.says = f"the pool is not filled: {error.detail}"
                    await asyncio.sleep(POLL_S)
                    continue
                # Wait until the ledger has learnt of the deposit.
                while (account := self._member.market.account(address)) is None or account.balance <= balance:
                    await self._member.wait_for_block(POLL_S)
            if account is not None and account.cap < account.spent + account.balance:  # the voucher covers too little
                voucher = pool_voucher(self._member, key, account.spent + account.balance)
                receipt = await self._outbox.send(Kind.POOL, encode(voucher))
                self.says = f"the pool holds {account.balance // WEI_PER_GWEI:,} gwei for rewards"
                _log.info("pool filled", extra={"wei": account.balance, "rule": code_name(receipt.code)})
            await asyncio.sleep(POLL_S)
