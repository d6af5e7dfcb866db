"""The contract's calls, errors and events in ABI encoding, and the facts that its logs tell."""

from collections.abc import Sequence
from functools import cache
from typing import Any, NamedTuple, get_args

from eth_abi.abi import decode as abi_decode
from eth_abi.abi import encode as abi_encode
from eth_utils.abi import abi_to_signature, filter_abi_by_type, get_abi_input_types, get_abi_output_types

from edgora.contracts import regions
from edgora.ports.chain import FoundFact
from edgora.wire.codec import to_u96
from edgora.wire.errors import RuleRefused
from edgora.wire.hashing import keccak
from edgora.wire.market import ChainFact, Fact

__all__ = ["Interface", "Log", "facts", "interface"]


class Log(NamedTuple):
    """A log of the contract as the chain keeps it."""

    block_number: int
    block_hash: bytes
    tx_index: int
    log_index: int
    topics: tuple[bytes, ...]
    data: bytes


class Interface:
    """A contract's ABI, ready to encode calls and to read answers, errors and logs."""

    def __init__(self, abi: Sequence[Any]) -> None:
        self._functions = {entry["name"]: entry for entry in filter_abi_by_type("function", abi)}
        self._errors = {_name_hash(entry)[:4]: entry for entry in filter_abi_by_type("error", abi)}
        self._events = {_name_hash(entry): entry for entry in filter_abi_by_type("event", abi)}

    def call(self, name: str, *arguments: object) -> bytes:
        """Calldata of a call."""
        entry = self._functions[name]
        return _name_hash(entry)[:4] + abi_encode(get_abi_input_types(entry), arguments)

    def result(self, name: str, data: bytes) -> tuple[Any, ...]:
        """What a call returned; addresses as 20 octets."""
        outputs = get_abi_output_types(self._functions[name])
        return tuple(map(_plain, outputs, abi_decode(outputs, data)))

    def refusal(self, data: bytes) -> RuleRefused:
        """The error of a revert: its Solidity name as `rule`, its arguments in the sentence."""
        entry = self._errors.get(data[:4])
        if entry is None:
            rule = "OutOfGas" if not data else "Reverted"
            return RuleRefused(f"the contract reverted with 0x{data.hex()}", rule=rule)
        values = abi_decode(get_abi_input_types(entry), data[4:])
        told = ", ".join(value.hex() if isinstance(value, bytes) else str(value) for value in values)
        return RuleRefused(f"the contract refused: {entry['name']}({told})", rule=entry["name"])

    def event(self, log: Log) -> tuple[str, tuple[Any, ...]] | None:
        """Name and arguments of a log, in the order of the declaration; None for a foreign one."""
        entry = self._events.get(log.topics[0]) if log.topics else None
        if entry is None:
            return None
        types, indexed = get_abi_input_types(entry), [parameter["indexed"] for parameter in entry["inputs"]]
        topics = iter(log.topics[1:])
        rest = iter(abi_decode([kind for kind, in_topic in zip(types, indexed, strict=True) if not in_topic], log.data))
        values = [
            abi_decode([kind], next(topics))[0] if in_topic else next(rest)
            for kind, in_topic in zip(types, indexed, strict=True)
        ]
        return entry["name"], tuple(map(_plain, types, values))


def _name_hash(entry: Any) -> bytes:
    """The topic of an event; its first four octets select a function or an error.

    By our own hash: eth_utils needs another library for it, which node images lack.
    """
    return keccak(abi_to_signature(entry).encode())


def _plain(kind: str, value: Any) -> Any:
    return bytes.fromhex(value[2:]) if kind == "address" else value


@cache
def interface() -> Interface:
    """Of the shared contract: it has every function of a consortium's own one, and those of regions."""
    return Interface(regions().abi)


_FACTS: dict[str, type[Any]] = {kind.__name__: kind for kind in get_args(Fact)}
_WEI = frozenset(("stake", "wei", "paid"))
"""Fields of facts that are a uint256 of the contract and a u96 of the ledger."""


def _fact(name: str, values: Sequence[Any]) -> Fact | None:
    """The fact that has an event's name and its first arguments; None for an event that the ledger does not need."""
    kind = _FACTS.get(name)
    if kind is None:
        return None
    fields = zip(kind.__struct_fields__, values, strict=False)
    fact: Fact = kind(*(to_u96(value) if field in _WEI else value for field, value in fields))
    return fact


def facts(logs: Sequence[Log]) -> list[FoundFact]:
    """Facts in these logs, which must hold whole transactions in chain order.

    The contract emits what a batch could not pay before the batch's own event. The ledger is told both in one fact.
    """
    found = []
    ues: list[bytes] = []
    locks: list[bytes] = []
    for log in logs:
        name, values = interface().event(log) or ("", ())
        match name:
            case "SectionSkipped":
                ues.append(values[1])
            case "LockSkipped":
                locks.append(values[1])
            case "BatchSettled":
                values = (*values, tuple(ues), tuple(locks))
                ues, locks = [], []
            case "ServerSlashed":
                values = (values[0], values[2])  # the ledger does not ask who reported it
        if (fact := _fact(name, values)) is not None:
            found.append(FoundFact(log.block_number, ChainFact(log.block_hash, log.tx_index, log.log_index, fact)))
    return found
