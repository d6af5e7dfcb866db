"""ABI encoding of the contract's calls, errors and events, and conversion of its logs to ledger facts."""

from collections.abc import Sequence
from functools import cache
from typing import Any, NamedTuple, get_args

from eth_abi.abi import decode as abi_decode
from eth_abi.abi import encode as abi_encode
from eth_utils.abi import abi_to_signature, filter_abi_by_type, get_abi_input_types, get_abi_output_types

from edgora.contracts import regions
from edgora.ports.chain import FoundFact
from edgora.wire.encoding.codec import to_u96
from edgora.wire.encoding.hashing import keccak
from edgora.wire.errors import RuleRefused
from edgora.wire.market.transactions import ChainFact, Fact

__all__ = ["Interface", "Log", "facts_from_logs", "interface"]

_SELECTOR_OCTETS = 4
"""Calldata and revert data begin with a selector of this length, which names the function or the error."""


class Log(NamedTuple):
    """An event log of the contract, still ABI-encoded."""

    block_number: int
    block_hash: bytes
    tx_index: int
    log_index: int
    topics: tuple[bytes, ...]
    data: bytes


class Interface:
    """A contract's ABI. It encodes calls and decodes return values, errors and logs."""

    def __init__(self, abi: Sequence[Any]) -> None:
        self._functions = {entry["name"]: entry for entry in filter_abi_by_type("function", abi)}
        self._errors = {_signature_hash(entry)[:_SELECTOR_OCTETS]: entry for entry in filter_abi_by_type("error", abi)}
        self._events = {_signature_hash(entry): entry for entry in filter_abi_by_type("event", abi)}

    def call(self, name: str, *arguments: object) -> bytes:
        """Return the calldata for a call of the function `name`."""
        entry = self._functions[name]
        return _signature_hash(entry)[:_SELECTOR_OCTETS] + abi_encode(get_abi_input_types(entry), arguments)

    def result(self, name: str, data: bytes) -> tuple[Any, ...]:
        """Decode the return values of the function `name`. Addresses become 20 bytes."""
        outputs = get_abi_output_types(self._functions[name])
        return tuple(map(_address_to_bytes, outputs, abi_decode(outputs, data)))

    def refusal(self, data: bytes) -> RuleRefused:
        """Convert revert data to an exception: `rule` is the Solidity error's name, the message has its arguments."""
        entry = self._errors.get(data[:_SELECTOR_OCTETS])
        if entry is None:
            rule = "OutOfGas" if not data else "Reverted"
            return RuleRefused(f"the contract reverted with 0x{data.hex()}", rule=rule)
        values = abi_decode(get_abi_input_types(entry), data[_SELECTOR_OCTETS:])
        arguments = ", ".join(value.hex() if isinstance(value, bytes) else str(value) for value in values)
        return RuleRefused(f"the contract refused: {entry['name']}({arguments})", rule=entry["name"])

    def event(self, log: Log) -> tuple[str, tuple[Any, ...]] | None:
        """Return a log's event name and arguments, in declaration order. Return None if the ABI lacks the event."""
        entry = self._events.get(log.topics[0]) if log.topics else None
        if entry is None:
            return None
        types = get_abi_input_types(entry)
        indexed = [parameter["indexed"] for parameter in entry["inputs"]]
        topics = iter(log.topics[1:])
        data_types = [kind for kind, in_topic in zip(types, indexed, strict=True) if not in_topic]
        data_values = iter(abi_decode(data_types, log.data))
        values = [
            abi_decode([kind], next(topics))[0] if in_topic else next(data_values)
            for kind, in_topic in zip(types, indexed, strict=True)
        ]
        return entry["name"], tuple(map(_address_to_bytes, types, values))


def _signature_hash(entry: Any) -> bytes:
    """Return the hash of an ABI entry's signature: an event's topic, or in its first four bytes a selector.

    This uses our own keccak, because that of eth_utils needs a library that node images lack.
    """
    return keccak(abi_to_signature(entry).encode())


def _address_to_bytes(kind: str, value: Any) -> Any:
    """Return a decoded value of the ABI type `kind`, with an address as bytes instead of hex text."""
    return bytes.fromhex(value[2:]) if kind == "address" else value


@cache
def interface() -> Interface:
    """Return the ABI of Regions, the contract that many consortia share. It covers a standalone contract too."""
    return Interface(regions().abi)


_FACT_TYPES: dict[str, type[Any]] = {kind.__name__: kind for kind in get_args(Fact)}
_WEI_FIELDS = frozenset(("stake", "wei", "paid"))
"""The fields of facts that are uint256 in the contract and u96 in the ledger."""


def _build_fact(name: str, values: Sequence[Any]) -> Fact | None:
    """Build the fact named like the event from its leading arguments. Return None if the ledger ignores the event."""
    kind = _FACT_TYPES.get(name)
    if kind is None:
        return None
    fields = zip(kind.__struct_fields__, values, strict=False)
    fact: Fact = kind(*(to_u96(value) if field in _WEI_FIELDS else value for field, value in fields))
    return fact


def facts_from_logs(logs: Sequence[Log]) -> list[FoundFact]:
    """Return the facts in `logs`, which must cover whole transactions in chain order.

    A fact is an event of the contract that the ledger records. A batch pays for many tasks: each section charges one
    UE's deposit, and each lock is money locked for one task. The contract emits an event for each section or lock that
    it could not charge, and then BatchSettled. These events are merged into one fact.
    """
    found_facts = []
    skipped_ues: list[bytes] = []
    skipped_locks: list[bytes] = []
    for log in logs:
        name, values = interface().event(log) or ("", ())
        match name:
            case "SectionSkipped":
                _batch_id, ue, _total = values
                skipped_ues.append(ue)
            case "LockSkipped":
                _batch_id, lock_key = values
                skipped_locks.append(lock_key)
            case "BatchSettled":
                values = (*values, tuple(skipped_ues), tuple(skipped_locks))
                skipped_ues, skipped_locks = [], []
            case "ServerSlashed":
                server, _reporter, stake = values
                values = (server, stake)
        if (fact := _build_fact(name, values)) is not None:
            chain_fact = ChainFact(log.block_hash, log.tx_index, log.log_index, fact)
            found_facts.append(FoundFact(log.block_number, chain_fact))
    return found_facts
