"""Makes a deposit that an earlier attempt may have made already. The contract would take a second one."""

from collections.abc import Callable

from edgora.crypto.sign import SigningKey
from edgora.ports.chain import AccountView, Chain, Mined


async def deposit_unless(
    chain: Chain, key: SigningKey, address: bytes, wei: int, is_funded: Callable[[AccountView], bool]
) -> Mined | None:
    """Deposit for `address`, unless its account on the chain `is_funded`. Return None if nothing was needed.

    Raises Unavailable if another transaction of `key` came between. That may be the earlier attempt, so call again.
    """
    nonce = await chain.wait_for_pending(key.address)
    if is_funded(await chain.account(address)):
        return None
    return await chain.deposit_for(key, address, wei, nonce)
