"""Relays exits for users who have no coins for gas, such as phone users.

An exit is a user's request for their deposit, which is paid after a delay. A move is an exit into another region,
a consortium that shares the contract. The user signs the exit. This node sends the chain transaction and pays the gas.
"""

from collections.abc import Callable

from edgora.crypto.sign import SigningKey
from edgora.node.limits.rate_limits import TokenBuckets
from edgora.node.view.resources import unhex
from edgora.ports.chain import Chain
from edgora.wire import rest
from edgora.wire.chain.coins import format_ether
from edgora.wire.errors import Conflict, Refused, RuleRefused

MIN_DEPOSIT_WEI = 10**15
"""The smallest deposit whose exit the node relays. A smaller one is not worth the 70,000 gas that the exit costs.

Development chains have no minimum, because their gas is free.
"""
EXITS_PER_S = 1
"""The rate limit on exit requests, shared by all clients."""
EXIT_BURST = 16
"""The burst size of that rate limit."""


class ExitRelay:
    def __init__(self, chain: Chain, key: SigningKey, min_wei: int, clock_s: Callable[[], float]) -> None:
        self._chain, self._key, self._min_wei = chain, key, min_wei
        self._rate_limit = TokenBuckets(EXITS_PER_S, EXIT_BURST, clock_s, "exits")

    async def status(self, address: str) -> rest.Exit:
        """Return the deposit and exit status of an address on the chain."""
        account = await self._chain.account(unhex(address, "address"))
        return rest.Exit(
            address=address,
            deposit=str(account.balance),
            nonce=account.exit_nonce,
            exit_at_s=account.exit_at_s or None,
            chain_time_s=await self._chain.time_s(),
        )

    async def announce(self, address: str, order: rest.ExitOrder | rest.MoveOrder) -> rest.Exit:
        """Announce a signed exit or move on the chain. Do nothing if an exit is already pending."""
        status = await self._checked_status(address)
        if status.exit_at_s is None:
            ue, signature = unhex(address, "address"), unhex(order.signature, "signature")
            valid_until_s = order.valid_until_s
            to_sign = f"Exit({status.nonce}, valid_until_s)"
            try:
                if isinstance(order, rest.MoveOrder):
                    to_sign = f"Move({status.nonce}, valid_until_s, region)"
                    region = unhex(order.region, "region")
                    await self._chain.request_move_for(self._key, ue, region, valid_until_s, signature)
                else:
                    await self._chain.request_exit_for(self._key, ue, valid_until_s, signature)
            except RuleRefused as error:
                if error.rule == "TaskMarketExiting":  # another node has just announced the exit
                    return await self.status(address)
                error.field = "signature"
                error.fix = f"sign {to_sign} for this contract, with a time to come"
                raise
        return await self.status(address)

    async def pay_out(self, address: str) -> rest.Exit:
        """Pay out an exit whose delay has passed: to the user's address or, for a move, to the target region."""
        status = await self._checked_status(address)
        if status.exit_at_s is None:
            raise Refused("no exit is under way", field="address", fix="announce it first: POST /v1/accounts/…/exit")
        try:
            await self._chain.finish_exit(self._key, unhex(address, "address"))
        except RuleRefused as error:
            if error.rule != "TaskMarketTooEarly":
                error.fix = "send the transaction yourself: `edgora wallet withdraw`"
                raise
            left_s = max(1, status.exit_at_s - status.chain_time_s)
            raise Conflict(
                f"the deposit is locked for another {left_s} s", field="address", fix="ask again then"
            ) from None
        return await self.status(address)

    async def _checked_status(self, address: str) -> rest.Exit:
        """Like `status`, but enforce the minimum deposit (Refused) and the rate limit (TooMany)."""
        status = await self.status(address)
        min_wei = max(1, self._min_wei)  # an empty deposit is refused even without a minimum
        if int(status.deposit) < min_wei:
            raise Refused(
                f"the deposit of {format_ether(int(status.deposit))} is less than {format_ether(min_wei)}, "
                "the minimum for which a node pays the gas",
                field="address",
                fix="send the transaction yourself: `edgora wallet exit`",
            )
        self._rate_limit.take(key="all")  # one bucket for all clients
        return status
