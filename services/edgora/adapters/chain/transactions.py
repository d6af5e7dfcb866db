"""Signing a transaction with eth-account, and reading a signed one."""

from collections.abc import Mapping
from typing import Any

from edgora.crypto.sign import SigningKey

TxFields = dict[str, Any]
"""An unsigned transaction, under the field names of JSON-RPC: chainId, nonce, to, value, data, gas and its fees."""
FEE_FIELDS = ("maxFeePerGas", "maxPriorityFeePerGas", "gasPrice")
"""The first two are the cap on the gas price and the tip in it (EIP-1559). A chain without a base fee has the third."""
_FIRST_RLP_LIST = 0xC0
"""A legacy transaction is an RLP list. Any other begins with its type, which is lower (EIP-2718)."""


def max_gas_price(fields: Mapping[str, Any]) -> int:
    """Return the most that a transaction pays for a unit of gas, in wei."""
    return int(fields["gasPrice"] if "gasPrice" in fields else fields["maxFeePerGas"])


def signed_transaction(key: SigningKey, fields: Mapping[str, Any], entropy: bytes | None = None) -> bytes:
    """Return a raw transaction. If `to` is missing or None, it creates a contract.

    Each `entropy` of 32 bytes gives the same fields another signature, and so another hash.
    """
    from edgora.adapters.chain.eth_keys_backend import private_key
    from edgora.adapters.chain.libraries import Account

    unsigned = {
        name: fields[name] for name in ("chainId", "nonce", "gas", "value", "data", *FEE_FIELDS) if name in fields
    }
    signed = Account.sign_transaction(unsigned | {"to": fields.get("to") or b""}, private_key(key.secret, entropy))
    return bytes(signed.raw_transaction)


def decode_transaction(raw: bytes) -> TxFields:
    """Decode the fields of a transaction that `signed_transaction` made."""
    import rlp

    if raw[0] >= _FIRST_RLP_LIST:
        nonce, price, gas, to, value, data, v, *_ = rlp.decode(raw)
        numbers = {"gasPrice": price}
        chain_id = (int.from_bytes(v) - 35) // 2  # EIP-155
    else:
        encoded_id, nonce, tip, price, gas, to, value, data, *_ = rlp.decode(raw[1:])
        numbers = {"maxPriorityFeePerGas": tip, "maxFeePerGas": price}
        chain_id = int.from_bytes(encoded_id)
    numbers |= {"nonce": nonce, "gas": gas, "value": value}
    fields: TxFields = {name: int.from_bytes(encoded) for name, encoded in numbers.items()}
    return fields | {"chainId": chain_id, "to": to or None, "data": data}
