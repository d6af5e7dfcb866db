"""Deposits on the contract, and the vouchers that let the platform charge them.

A voucher is the UE's signature under a running total: the most that may be taken from its deposit for all tasks so far.
"""

from collections.abc import Callable

import msgspec

from edgora.client.account.session import Session, account, fetch_state_proof, retry_unavailable, server_url, servers
from edgora.client.amounts import format_money
from edgora.client.keys.trust import hex0x
from edgora.client.network.nodes import PROBE_TIMEOUT_MS, ask, decode_reply, get
from edgora.client.network.steps import Entropy, Flow, Http, Pause, Tell, Unreachable
from edgora.wire import rest
from edgora.wire.chain.settlement import Voucher
from edgora.wire.encoding.codec import from_u96, to_u96
from edgora.wire.errors import DepositShort, Unavailable, Unknown
from edgora.wire.market.gas import max_settlement_fee
from edgora.wire.market.state_records import AccountTotals, account_key, read_record
from edgora.wire.market.transactions import Offer, VoucherPart

__all__ = ["CLOCK_SLACK_S", "attested", "deposit", "fund", "sign_voucher"]

CLOCK_SLACK_S = 5
"""The allowance for clock skew in the expiry times of vouchers, and of locks (money set aside for one task)."""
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


def sign_voucher(session: Session, offer: Offer, funds: rest.Account, node_time_ms: int) -> Flow[VoucherPart]:
    """Sign a voucher for everything spent and reserved so far, plus the offer's maximum cost.

    The voucher is valid for as long as the ledger allows, because a later voucher must not expire before an earlier
    one. `node_time_ms` is the current time on the nodes' clock.
    """
    trust, _ = session.known()
    params = trust.genesis.market
    owed = yield from _verify_owed(session, int(funds.spent) + int(funds.reserved))
    cap = owed + offer.max_cost + max_settlement_fee(params, len(trust.genesis.validators), offer.flags)
    max_valid_until_s = (node_time_ms + 1000 * params.exit_delay_s - params.margin_ms) // 1000
    valid_until_s = max_valid_until_s - CLOCK_SLACK_S
    if funds.voucher is not None:  # the previous voucher
        valid_until_s = max(valid_until_s, min(funds.voucher.valid_until_s, max_valid_until_s))
    signature = session.wallet.signing.sign(Voucher(cap, valid_until_s).digest(trust.market))
    return VoucherPart(to_u96(cap), valid_until_s, signature)


def _verify_owed(session: Session, claimed: int) -> Flow[int]:
    """Return the wei that the account has spent and reserved, given the amount that a node `claimed`.

    A claim above `session.max_owed_wei`, the client's own upper bound on that sum, is checked against a certified
    proof, and capped at the proven amount.
    """
    if claimed > session.max_owed_wei:
        proof = yield from fetch_state_proof(session, account_key(session.wallet.address))
        if proof.value is not None:
            proven = read_record(proof.value, AccountTotals)
            session.max_owed_wei = from_u96(proven.spent) + from_u96(proven.reserved)
    return min(claimed, session.max_owed_wei)
