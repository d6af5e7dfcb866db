"""Watches whether this validator's account on the chain can still pay for gas."""

import asyncio

from edgora.node.view.member import Member
from edgora.ports.chain import Chain
from edgora.wire.chain.coins import format_money
from edgora.wire.chain.settlement import MAX_GAS
from edgora.wire.errors import EdgoraError
from edgora.wire.troubles import Trouble

AMPLE_GAS = 30_000_000
"""The gas that an operator is asked to provide for."""
_POLL_S = 60.0
_CALM_POLL_S = 300.0
"""The interval on a real chain while the account has enough. Providers charge for each call."""


class GasMoney:
    """The duty that compares this validator's balance with the price of gas."""

    name = "gas_money"

    def __init__(self, member: Member, chain: Chain) -> None:
        self._member, self._chain = member, chain
        self.says = "not started"
        self.trouble: Trouble | None = None
        """How short the account is. None if it has enough."""

    async def run(self) -> None:
        while True:
            try:
                await self._check()
            except EdgoraError as error:
                self.says = f"the balance could not be read: {error.detail}"
            is_calm = not self.trouble and not self._member.genesis.is_development
            await asyncio.sleep(_CALM_POLL_S if is_calm else _POLL_S)

    async def _check(self) -> None:
        member, address = self._member, self._member.signer.address
        if member.market.execution.validator_index(member.index) is None:
            self.says, self.trouble = "only validators pay for settling", None
            return
        price, balance = await self._chain.gas_price(), await self._chain.balance(address)
        self.says, self.trouble = f"0x{address.hex()} has {format_money(balance)}", None
        if balance < (MAX_GAS + MAX_GAS // 8) * price:  # the gas limit of the largest batch
            cure = f"send it {format_money(AMPLE_GAS * price - balance)}"
            self.trouble = Trouble(f"{self.says}, which pays for only {balance // price:,} gas", cure)
