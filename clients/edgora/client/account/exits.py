"""Withdraw the deposit without owning coins for gas: the user signs, and a node sends and pays for the transaction."""

import msgspec

from edgora.client.account.session import Session, retry_unavailable
from edgora.client.keys.trust import hex0x
from edgora.client.network.nodes import ask, decode_reply, get
from edgora.client.network.steps import Flow, Tell, UnixTime
from edgora.wire import rest
from edgora.wire.chain.region import Move
from edgora.wire.chain.settlement import Exit
from edgora.wire.consortium.genesis import Genesis, RegionGenesis
from edgora.wire.errors import Refused
from edgora.wire.units import Address

_ORDER_VALIDITY_S = 600
"""How long a signed exit order stays valid."""
_POST_TIMEOUT_MS = 60_000
"""The request timeout, which includes the node's wait for a block on the chain."""


def leave(session: Session, patience_ms: int = 120_000, region: Genesis | None = None) -> Flow[rest.Exit]:
    """Announce that you will withdraw your whole deposit. Finished tasks are still paid, and new ones are refused.

    The result's `exit_at_s` is the chain time from which `withdraw` works. If an exit is already announced, nothing
    changes. Raises Refused if you have no deposit.

    region: The genesis document of another region (a consortium in the same contract), to move the deposit there. With
    None, the deposit goes to the wallet's address.
    """
    status = yield from get(session, _account_path(session, "exit"), rest.Exit)
    trust, _ = session.known()
    destination = None if region is None else other_region_address(trust.genesis, region)
    if status.exit_at_s is not None:
        return status
    if not int(status.deposit):
        raise Refused(f"{status.address} has no deposit", field="deposit")
    now_s = (yield UnixTime()) // 1000
    valid_until_s = max(status.chain_time_s, now_s) + _ORDER_VALIDITY_S  # either clock may be behind
    sign = session.wallet.signing.sign
    yield Tell("exit", "a node brings the signed exit to the chain")
    if destination is None:
        signature = sign(Exit(status.nonce, valid_until_s).digest(trust.market))
        order = rest.ExitOrder(valid_until_s=valid_until_s, signature=hex0x(signature))
        return (yield from _post(session, "exit", msgspec.json.encode(order), patience_ms))
    signature = sign(Move(status.nonce, valid_until_s, destination).digest(trust.market))
    move = rest.MoveOrder(region=hex0x(destination), valid_until_s=valid_until_s, signature=hex0x(signature))
    return (yield from _post(session, "move", msgspec.json.encode(move), patience_ms))


def withdraw(session: Session, patience_ms: int = 120_000) -> Flow[rest.Exit]:
    """Pay out the deposit as announced with `leave`. Raises Conflict if the exit delay is not over yet."""
    return (yield from _post(session, "withdraw", None, patience_ms))


def other_region_address(own: Genesis, other: Genesis) -> Address:
    """Return the address of `other`'s region. Raises Refused unless it is another region of `own`'s contract."""
    same_contract = isinstance(own, RegionGenesis) and isinstance(other, RegionGenesis) and own.regions == other.regions
    if not same_contract or own == other:
        raise Refused(
            f"consortium 0x{other.id.hex()} is not another region of this contract",
            field="region",
            fix="take the deposit out to your address, and deposit it there",
        )
    return other.market_address


def _account_path(session: Session, action: str) -> str:
    return f"/v1/accounts/{hex0x(session.wallet.address)}/{action}"


def _post(session: Session, action: str, body: bytes | None, patience_ms: int) -> Flow[rest.Exit]:
    """Post to one node at a time, so that several nodes do not pay gas for the same transaction."""

    def post() -> Flow[rest.Exit]:
        reply = yield from ask(
            session,
            "POST",
            _account_path(session, action),
            body,
            node=session.first_node,
            timeout_ms=_POST_TIMEOUT_MS,
            once=True,  # `retry_unavailable` does the retrying
        )
        return decode_reply(reply, rest.Exit)

    return (yield from retry_unavailable(session, post, patience_ms))
