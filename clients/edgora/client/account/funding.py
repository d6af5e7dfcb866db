"""Deposits on the contract, and the vouchers that let the platform charge them.

A voucher is the UE's signature under a running total: the most that may be taken from its deposit for all tasks so far.
"""

from collections.abc import Callable

import msgspec

from edgora.client.account.session import Session, account, retry_unavailable, server_url, servers
from edgora.client.account.voucher_caps import VoucherCaps
from edgora.client.amounts import format_money
from edgora.client.keys.marks import sign_marked
from edgora.client.keys.trust import Untrusted, hex0x
from edgora.client.network.nodes import PROBE_TIMEOUT_MS, ask, decode_reply, get
from edgora.client.network.steps import Entropy, Flow, Http, Pause, Tell, UnixTime, Unreachable
from edgora.wire import rest
from edgora.wire.chain.settlement import Voucher
from edgora.wire.encoding.codec import to_u96
from edgora.wire.errors import DepositShort, Unavailable, Unknown
from edgora.wire.market.gas import max_settlement_fee
from edgora.wire.market.transactions import Offer, VoucherPart

CLOCK_SLACK_S = 5
"""The allowance for clock skew in the expiry times of vouchers, and of locks (money set aside for one task)."""
_MAX_CLOCK_LEAD_MS = 86_400_000
"""How far the nodes' clock may be ahead of ours. A device may be set to a wrong time zone."""
_ATTESTING_MS = 100
"""What validators need to attest a faucet's deposit. An earlier poll would only be followed by a longer pause."""
_NOT_ATTESTED = "the deposit is on the chain, and a quorum has not attested it yet"


def fund(session: Session, wei: int, patience_ms: int = 120_000) -> Flow[rest.Account]:
    """Deposit `wei` from the development faucet, wait until the ledger shows it, and return your account.

    Raises Refused if the platform has no faucet.
    """
    before = yield from account(session)
    goal = _total_deposits(before) + wei
    return (yield from deposit(session, wei, lambda funds: _total_deposits(funds) >= goal, patience_ms))


def deposit(
    session: Session, wei: int, is_enough: Callable[[rest.Account], bool], patience_ms: int
) -> Flow[rest.Account]:
    """Deposit `wei` from the development faucet, and wait until `is_enough` is true of the account."""
    faucet = yield from _find_faucet(session)
    if faucet is None:
        trust, _ = session.known()
        raise DepositShort(
            f"the account 0x{session.wallet.address.hex()} holds too little and this chain has no faucet",
            field="balance",
            fix=f"deposit with depositFor(0x{session.wallet.address.hex()}) on {hex0x(trust.genesis.market_address)}",
        )
    order = rest.FaucetOrder(address=hex0x(session.wallet.address), wei=str(wei))
    yield Tell("deposit", f"asking the development faucet for {format_money(wei)}")
    path = f"/v1/dev/faucet?id={(yield Entropy(16)).hex()}"  # so that a repeated request is not paid again
    paid = False

    def pay_and_poll() -> Flow[rest.Account]:
        nonlocal paid
        if not paid:
            yield from ask(session, "POST", path, msgspec.json.encode(order), node=faucet, timeout_ms=30_000)
            paid = True
            yield Pause(_ATTESTING_MS)
        funds = yield from account(session)
        if is_enough(funds):
            return funds
        raise Unknown(_NOT_ATTESTED, field="balance")  # a kind of Unavailable, so the poll is repeated

    return (yield from retry_unavailable(session, pay_and_poll, patience_ms))


def attested(
    session: Session, wei: int, address: bytes | None = None, patience_ms: int = 120_000
) -> Flow[rest.Account]:
    """Wait until the ledger shows deposits of at least `wei` for an address, and return its account.

    Call this after you deposit on the chain yourself.

    wei: The total of all deposits so far, including money that is already spent.
    address: The address to check. None means the wallet's own.
    """

    def poll() -> Flow[rest.Account]:
        funds = yield from get(session, f"/v1/accounts/{hex0x(address or session.wallet.address)}", rest.Account)
        if _total_deposits(funds) >= wei:
            return funds
        raise Unknown(_NOT_ATTESTED, field="balance")

    return (yield from retry_unavailable(session, poll, patience_ms))


def _total_deposits(funds: rest.Account) -> int:
    """Return the total of all deposits. Unlike the balance, it does not fall when earlier tasks are paid."""
    return int(funds.balance) + int(funds.spent)


def _find_faucet(session: Session) -> Flow[str | None]:
    """Return the URL of a node with a faucet, or None if no node has one. The client's own nodes are asked first.

    Raises Unavailable if no faucet is found and a node did not answer, because that node may have the faucet.
    """
    listed = yield from servers(session)
    server_urls = [url for server in listed if (url := server_url(session, server)) is not None]
    node_urls = [session.nodes[index] for index in session.ask_order()]
    urls = list(dict.fromkeys(node_urls + server_urls))
    for timeout_ms in (PROBE_TIMEOUT_MS, 5_000):  # a quick pass, then a slower one over the nodes that were silent
        silent = []
        for url in urls:
            reply = yield Http("GET", url + "/v1/info", timeout_ms=timeout_ms)
            if isinstance(reply, Unreachable):
                silent.append(url)
            elif reply.status == 200 and decode_reply(reply, rest.Info).development:
                return url
        urls = silent
    if urls:
        raise Unavailable(f"no reachable node has a faucet; silent: {', '.join(urls)}", field="balance")
    return None


def sign_voucher(
    session: Session,
    offer: Offer,
    funds: rest.Account,
    node_time_ms: int,
    caps: VoucherCaps | None = None,
    *,
    may_raise: bool = True,
) -> Flow[VoucherPart]:
    """Sign a voucher for everything spent and reserved so far, plus the offer's maximum cost, as far as `caps` allow.

    The voucher is valid for as long as the ledger allows, because a later voucher must not expire before an earlier
    one. Raises Untrusted if a quorum claims more than this key has signed.

    node_time_ms: The current time on the nodes' clock.
    caps: What the offer's order has signed before. None means nothing.
    may_raise: False if the transaction is expected to be refused.
    """
    trust, _ = session.known()
    params = trust.genesis.market
    yield from require_near_clock(node_time_ms)
    caps = caps or VoucherCaps(session.max_owed_wei)
    caps.mark = caps.mark or offer.digest(trust.market)
    cost = offer.max_cost + max_settlement_fee(params, len(trust.genesis.validators), offer.flags)
    cap = yield from caps.next_cap(session, int(funds.spent) + int(funds.reserved), cost, may_raise=may_raise)
    max_valid_until_s = (node_time_ms + 1000 * params.exit_delay_s - params.margin_ms) // 1000
    valid_until_s = max_valid_until_s - CLOCK_SLACK_S
    if funds.voucher is not None:  # the previous voucher
        valid_until_s = max(valid_until_s, min(funds.voucher.valid_until_s, max_valid_until_s))
    signature = sign_marked(session.wallet.signing, Voucher(cap, valid_until_s).digest(trust.market), caps.mark)
    return VoucherPart(to_u96(cap), valid_until_s, signature)


def require_near_clock(node_time_ms: int) -> Flow[None]:
    """Raise Untrusted if the nodes' clock is so far ahead that they would choose how long a voucher or lock lasts."""
    if (lead_ms := node_time_ms - (yield UnixTime())) > _MAX_CLOCK_LEAD_MS:
        raise Untrusted(
            f"the nodes' clock is {lead_ms // 3_600_000} hours ahead of this device's, "
            "so a payment would stay valid too long",
            field="time_ms",
            fix="set this device's clock; if it is right, use another consortium",
        )
