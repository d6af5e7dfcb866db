"""Submits a validator's approval of a change to the consortium, and the voucher that funds the reward pool.

An approval is signed with the key in the node's folder (`home`), so only its operator can approve. The pool pays
the rewards for publishing batches. Its voucher is signed by the deployer, the account that deployed the contract.
"""

from pathlib import Path

import httpx2
import msgspec

from edgora.crypto.sign import SigningKey
from edgora.deploy.operate.answers import decode_answer
from edgora.deploy.setup.run_folder import read_deployer_key, read_endpoint
from edgora.node.host.process import read_signing_key
from edgora.node.view.outbox import VALID_BLOCKS, lane_of
from edgora.outbound.clients import describe, http_client
from edgora.wire import rest
from edgora.wire.chain.settlement import Voucher
from edgora.wire.consortium.genesis import Genesis
from edgora.wire.encoding.codec import encode, to_u96
from edgora.wire.errors import OldRules, RuleRefused, Unavailable
from edgora.wire.ledger.blocks import Kind, SignedTx, Tx, Upgrade
from edgora.wire.ledger.members import NextMembers
from edgora.wire.market.terms import RaiseCredit
from edgora.wire.market.transactions import Admit, VoucherPart
from edgora.wire.market.votes import Permit, Preference
from edgora.wire.versions import rules_trouble

TIMEOUT_S = 30.0
_POOL_VALID_S = 10 * 365 * 86_400
"""How long the voucher for the reward pool stays valid: ten years."""
_KINDS: dict[type, Kind] = {RaiseCredit: Kind.RAISE, Admit: Kind.ADMIT, Permit: Kind.PERMIT, Preference: Kind.PREFER}
_MSGPACK_HEADERS = {"content-type": "application/msgpack"}


def request_json[R](http: httpx2.Client, url: str, response_type: type[R], tx: bytes | None = None) -> R:
    """GET `url`, or POST `tx` to it if one is given, and decode the JSON response as `response_type`."""
    try:
        response = http.get(url) if tx is None else http.post(url, content=tx, headers=_MSGPACK_HEADERS)
    except (httpx2.HTTPError, httpx2.InvalidURL) as error:
        raise Unavailable(f"{url}: {describe(error)}", field="node") from None
    return decode_answer(response, url, response_type)


def check_rules(info: rest.Info) -> None:
    """Raise OldRules if the ledger's rules are too old to work with."""
    if trouble := rules_trouble(info.rules.version):
        raise OldRules(trouble.cause, field="rules", fix=trouble.fix)


def submit_approval(home: Path, change: Upgrade | NextMembers | RaiseCredit | Admit | Permit | Preference) -> None:
    """Sign the approval and submit it through the node of `home`. Raises RuleRefused if the ledger rejects it."""
    url = read_endpoint(home).network_url
    key = read_signing_key(home / "signer.key", "home")
    _submit(url, key, _KINDS.get(type(change), Kind.RECONFIG), change)


def fund_reward_pool(homes: Path, url: str, cap_wei: int) -> None:
    """Allow rewards to draw up to `cap_wei` in total from the deployer's deposit (market.md 11).

    The deployer's key is read from `homes`/deployer. Raises RuleRefused if the ledger rejects the voucher.
    """
    with http_client(timeout=TIMEOUT_S) as http:
        info = request_json(http, f"{url}/v1/info", rest.Info)
    genesis = Genesis.from_bytes(bytes.fromhex(info.genesis[2:]))
    key = read_deployer_key(homes, genesis)
    valid_until = info.time_ms // 1_000 + _POOL_VALID_S
    signature = key.sign(Voucher(cap_wei, valid_until).digest(genesis.market_domain()))
    _submit(url, key, Kind.POOL, VoucherPart(to_u96(cap_wei), valid_until, signature))


def _submit(url: str, key: SigningKey, kind: Kind, payload: msgspec.Struct) -> None:
    """Sign a transaction with `key` and submit it to the node at `url`. Raises RuleRefused if it is rejected."""
    with http_client(timeout=TIMEOUT_S) as http:
        info = request_json(http, f"{url}/v1/info", rest.Info)
        if not isinstance(payload, Upgrade):
            check_rules(info)
        account = request_json(http, f"{url}/v1/accounts/0x{key.address.hex()}", rest.Account)
        lane = lane_of(kind)  # a sender numbers its transactions separately in each lane
        seq = next((entry.next_seq for entry in account.lanes if entry.lane == lane), 0)
        tx = Tx(kind, key.address, lane, seq, info.height + VALID_BLOCKS, encode(payload))
        domain = Genesis.from_bytes(bytes.fromhex(info.genesis[2:])).ledger_domain()
        signed = SignedTx(tx, key.sign(tx.digest(domain)))
        receipt = request_json(http, f"{url}/v1/tx", rest.TxOutcome, encode(signed)).receipt
    if receipt is not None and receipt.code:  # code 0 is success
        raise RuleRefused(receipt.sentence, rule=receipt.rule)
