"""What an error of an Ethereum node means. Only an error that we know is a refusal; any other is `Unknown`.

Ethereum clients share no error codes, so errors are classified by their message. The patterns come from the sources of
geth (core/txpool/errors.go, internal/ethapi/errors.go, eth/filters), Besu (RpcErrorType.java), Nethermind
(AcceptTxResult.cs, TxPoolErrorMessages.cs), Linea (CalldataValidator.java), Erigon (txpoolcfg.go) and EDR, and from responses of Infura and Alchemy.
tests/chain/test_json_rpc.py replays these responses.
"""

import re
import time
from collections.abc import Mapping
from contextlib import suppress
from email.utils import parsedate_to_datetime
from http import HTTPStatus
from typing import Any

from edgora.adapters.chain.contract_abi import interface
from edgora.ports.chain import HistoryExpired
from edgora.wire.errors import EdgoraError, Refused, TooLarge, Unavailable, Unknown

DEFAULT_TRIES = 6
"""How often a call is made while the node is rate-limited or behind."""
_SEND = "eth_sendRawTransaction"
_BAD_REQUEST_CODES = frozenset((-32601, -32602))
"""JSON-RPC's codes for an unknown method and invalid parameters. Gateways give -32600 for their own failures too."""
_HISTORY_EXPIRED_CODE = 4444
_LIMIT_CODES = frozenset((-32005, -32007))
"""The error codes of a provider's limits. Only the message tells a rate limit from other limits."""


class RateLimited(Unavailable):
    """The provider's rate limit was hit. `requested_wait_s` is the wait that the provider asked for, or 0."""

    requested_wait_s = 0.0


class NodeBehind(Unavailable):
    """The Ethereum node has not yet seen or indexed the requested block or transaction."""


class NonceTaken(Unavailable):
    """The Ethereum node says that a transaction has this nonce. That may be ours, if the request arrived twice."""


class NonceLost(NonceTaken):
    """Another transaction is mined with our nonce, so ours never can be."""


class Unclassified(Unknown):
    """An error that we do not know, such as geth's -32002 or Infura's -32603. The call may have taken effect."""


class Underpriced(Refused):
    """The transaction's fee is below the Ethereum node's minimum."""


def _any_of(*parts: str) -> re.Pattern[str]:
    return re.compile("|".join(parts), re.IGNORECASE)


_RATE_LIMITED = _any_of(r"\brate\b", "request count", "request limit", "too many requests", "units per second", "quota")
_ALREADY_KNOWN = _any_of("already known", "alreadyknown", "known transaction", "same hash", "already imported")
_ERROR_PATTERNS: tuple[tuple[re.Pattern[str], type[EdgoraError]], ...] = (
    (
        _any_of(
            "indexing is in progress",
            "beyond current head",
            "header not found",
            "unknown block",
            "block not found",
            "state (is )?not available",
            r"historical state \w+ is not available",
            "world state unavailable",
            "missing trie node",
            "sync is still in progress",
            "is syncing",
        ),
        NodeBehind,
    ),
    (_any_of("nonce too low", "oldnonce", "have the correct nonce", "replacement", "could not replace"), NonceTaken),
    (
        _any_of("underpriced", "fee ?too ?low", "price below", "less than block base fee", "too low for the next"),
        Underpriced,
    ),
)
_NO_FUNDS = _any_of("insufficient ?(funds|balance)", "upfront cost", "up-front cost", "enough funds", "OutOfFunds")
_TOO_MUCH_GAS = _any_of(
    "gas required exceeds",
    "out ?of ?gas",
    "exceeds (the )?block gas limit",
    "gas (limit )?too high",
    "gas (limit )?cap",
)
_TOO_LARGE = _any_of(
    "oversized data",
    "exceeds the configured cap",
    "transaction fee cap exceeded",
    "transaction size exceeds",
    "transaction too large",
    "calldata of transaction is greater",
)
"""The pool's limits on the bytes of a transaction and on its whole fee."""
_INVALID = _any_of(
    "invalid opcode",
    "invalid instruction",
    "NotActivated",
    "OpcodeNotFound",
    "intrinsic gas",
    "invalid sender",
    "chain ?id",
    "type not supported",
    "invalid transaction type",
    "not authorized to send",
    "method .*(not (found|supported|enabled|available)|does not exist)",
    "unsupported method",
)


def _revert_data(code: object, message: str, data: object) -> bytes | None:
    """Return the revert data of a JSON-RPC error, or None if the error is not a revert.

    Nethermind writes "Reverted 0x…". EDR and Ganache wrap the data in an object.
    """
    if isinstance(data, Mapping):
        data = data.get("data", data.get("result"))
    match = re.search(r"0x((?:[0-9a-f]{2})*)$", data, re.IGNORECASE) if isinstance(data, str) else None
    if code != 3 and "revert" not in f"{message} {data}".lower():  # geth reports a revert with code 3
        return None
    return bytes.fromhex(match[1]) if match else b""


def is_already_known(method: str, error: Mapping[str, Any]) -> bool:
    """Return whether the error only says that the node has this transaction already."""
    return method == _SEND and bool(_ALREADY_KNOWN.search(str(error.get("message", ""))))


def _seconds(told: object) -> float:
    """Read a wait, which is a number of seconds or an HTTP date. Anything else counts as 0."""
    with suppress(ValueError, OverflowError):
        return max(0.0, float(str(told)))
    with suppress(ValueError, OverflowError):
        return max(0.0, parsedate_to_datetime(str(told)).timestamp() - time.time())
    return 0.0


def _requested_wait_s(data: object, retry_after: str) -> float:
    """Infura has `backoff_seconds` in an error's data, or in its member `rate`."""
    places = (data, data.get("rate")) if isinstance(data, Mapping) else ()
    waits = (place.get("backoff_seconds") for place in places if isinstance(place, Mapping))
    return max(map(_seconds, (retry_after, *waits)))


def rpc_exception(method: str, error: Mapping[str, Any], status: int = 200, retry_after: str = "") -> EdgoraError:
    """Convert the `error` object of a JSON-RPC response to an exception.

    `status` is the HTTP status, and `retry_after` the header of that name.
    """
    code, message, data = error.get("code"), str(error.get("message", "")), error.get("data")
    code = code if isinstance(code, int) else None
    is_limit = HTTPStatus.TOO_MANY_REQUESTS in {status, code} or (
        code in _LIMIT_CODES and _RATE_LIMITED.search(message)
    )
    if is_limit or retry_after:
        rate_limited = RateLimited(f"the chain's provider limits requests: {message}")
        rate_limited.requested_wait_s = _requested_wait_s(data, retry_after)
        return rate_limited
    if code == _HISTORY_EXPIRED_CODE or "pruned history" in message.lower():
        return HistoryExpired(f"the chain's provider no longer keeps what {method} asks for: {message}")
    if method in {"eth_call", "eth_estimateGas"}:
        if (revert_data := _revert_data(code, message, data)) is not None:
            return interface().refusal(revert_data)  # a RuleRefused, decoded with our contract's ABI
        if _TOO_MUCH_GAS.search(message):
            out_of_gas = interface().refusal(b"")
            out_of_gas.detail = f"the call needs more gas than it may have or its sender can pay: {message}"
            return out_of_gas
    detail = f"the chain refused {method}: {message}"
    if method in {_SEND, "eth_sendTransaction", "eth_call", "eth_estimateGas"} and _NO_FUNDS.search(message):
        return Refused(detail, field="sender", fix="send ether to the account that pays")
    for pattern, kind in _ERROR_PATTERNS:
        if pattern.search(message):
            return kind(detail)
    if _TOO_LARGE.search(message) or _TOO_MUCH_GAS.search(message):
        return TooLarge(detail)
    if status == HTTPStatus.REQUEST_ENTITY_TOO_LARGE and method != _SEND:
        return TooLarge(detail)
    # Gateways use these codes for their own failures too, so for a send only the words count.
    if (code in _BAD_REQUEST_CODES and method != _SEND) or _INVALID.search(message):
        return Refused(detail)
    return Unclassified(f"the chain answers {method} with error {code}: {message}")
