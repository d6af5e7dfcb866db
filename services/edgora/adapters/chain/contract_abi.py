"""The contract by its ABI, through web3.py, with addresses as bytes; and the conversion of its logs to ledger facts."""

from collections.abc import Iterable, Mapping, Sequence
from contextlib import suppress
from functools import cache
from typing import Any, NamedTuple, get_args

from edgora.contracts import regions
from edgora.ports.chain import FoundFact
from edgora.wire.encoding.codec import to_u96
from edgora.wire.errors import RuleRefused, Unavailable
from edgora.wire.market.transactions import ChainFact, Fact
from edgora.wire.rest.explorer import ContractCall, ContractEvent

_MAX_EVENTS, _MAX_BYTES, _MAX_TEXT = 16, 32, 400
_SELECTOR_BYTES = 4
"""Calldata and revert data begin with a selector of this length, which names the function or the error."""
_NOWHERE: dict[str, object] = dict.fromkeys(
    ("address", "blockHash", "blockNumber", "logIndex", "transactionHash", "transactionIndex")
)
"""The fields of a log that web3 requires, but only copies."""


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
        from edgora.adapters.chain.libraries import BaseProvider, Web3

        w3 = Web3(BaseProvider(), middleware=[])  # it never calls a chain
        self._codec = w3.codec
        contract = w3.eth.contract(abi=abi)
        self._contract = contract
        self._outputs = {function.fn_name: function.abi.get("outputs", ()) for function in contract.all_functions()}
        self._events = {bytes.fromhex(event.topic[2:]): event for event in contract.all_events()}

        def selector(entry: Any) -> bytes:
            return bytes(w3.keccak(text=f"{entry['name']}({','.join(_types(entry['inputs']))})")[:_SELECTOR_BYTES])

        self._errors = {selector(entry): entry for entry in abi if entry["type"] == "error"}
        functions = [entry for entry in abi if entry["type"] == "function"]
        names = [entry["name"] for entry in functions]
        self._by_selector = {selector(entry): entry for entry in functions if "inputs" in entry}
        self._functions = {
            entry["name"]: (selector(entry), _types(entry["inputs"]))
            for entry in functions
            if "inputs" in entry and names.count(entry["name"]) == 1
        }

    def call(self, name: str, *arguments: object) -> bytes:
        """Return the calldata for a call of the function `name`."""
        from edgora.adapters.chain.libraries import EncodingError

        with suppress(KeyError, EncodingError):
            selector, types = self._functions[name]
            return selector + self._codec.encode(types, arguments)
        # This also takes hex text and overloads, and explains a mismatch. But it checks the whole ABI each time.
        return bytes.fromhex(self._contract.encode_abi(name, arguments)[2:])

    def read_call(self, data: bytes) -> tuple[str, dict[str, Any]] | None:
        """Return the function that calldata names, and its arguments by name; None if the ABI has no such call."""
        from edgora.adapters.chain.libraries import DecodingError

        with suppress(KeyError, DecodingError):
            entry = self._by_selector[data[:_SELECTOR_BYTES]]
            values = self._codec.decode(_types(entry["inputs"]), data[_SELECTOR_BYTES:], strict=False)
            return entry["name"], _by_name(entry["inputs"], values)
        return None

    def event_name(self, log: Log) -> str | None:
        event = self._events.get(log.topics[0]) if log.topics else None
        return None if event is None else str(event.event_name)

    def named_event(self, log: Log) -> tuple[str, dict[str, Any]] | None:
        """Like `event`, with the arguments by name."""
        if (found := self.event(log)) is None:
            return None
        inputs = self._events[log.topics[0]].abi["inputs"]
        return found[0], _by_name(inputs, found[1])

    def result(self, name: str, data: bytes) -> tuple[Any, ...]:
        """Decode the return values of the function `name`. Addresses become 20 bytes. Raises Unavailable."""
        from edgora.adapters.chain.libraries import DecodingError

        types = _types(self._outputs[name])
        try:
            return tuple(map(_address_to_bytes, types, self._codec.decode(types, data), strict=True))
        except DecodingError:
            raise Unavailable(
                f"the chain answers {name} with {len(data)} bytes that the contract never returns"
            ) from None

    def refusal(self, data: bytes) -> RuleRefused:
        """Convert revert data to an exception: `rule` is the Solidity error's name, the message has its arguments."""
        entry = self._errors.get(data[:_SELECTOR_BYTES])
        if entry is None:
            rule = "OutOfGas" if not data else "Reverted"
            return RuleRefused(f"the contract reverted with 0x{data.hex()}", rule=rule)
        values = self._codec.decode(_types(entry["inputs"]), data[_SELECTOR_BYTES:])
        arguments = ", ".join(value.hex() if isinstance(value, bytes) else str(value) for value in values)
        return RuleRefused(f"the contract refused: {entry['name']}({arguments})", rule=entry["name"])

    def event(self, log: Log) -> tuple[str, tuple[Any, ...]] | None:
        """Return a log's event name and arguments, in declaration order. Return None if the ABI lacks the event."""
        event = self._events.get(log.topics[0]) if log.topics else None
        if event is None:
            return None
        entry: Any = _NOWHERE | {"topics": log.topics, "data": log.data}
        values = event.process_log(entry)["args"]
        inputs = event.abi["inputs"]
        return event.event_name, tuple(_address_to_bytes(one["type"], values[one["name"]]) for one in inputs)


def _by_name(parameters: Iterable[Any], values: Iterable[Any], prefix: str = "") -> dict[str, Any]:
    """Name decoded values. A struct's members get dotted names."""
    named: dict[str, Any] = {}
    for parameter, value in zip(parameters, values, strict=True):
        name = prefix + parameter["name"]
        named |= _by_name(parameter["components"], value, f"{name}.") if parameter["type"] == "tuple" else {name: value}
    return named


def _types(parameters: Iterable[Any]) -> list[str]:
    from eth_utils.abi import collapse_if_tuple

    return [collapse_if_tuple(parameter) for parameter in parameters]


def _address_to_bytes(kind: str, value: Any) -> Any:
    """Return a decoded value of the ABI type `kind`, with an address as bytes instead of hex text."""
    return bytes.fromhex(value[2:]) if kind == "address" else value


@cache
def interface() -> Interface:
    """Return the ABI of Regions, the contract that many consortia share. It covers a standalone contract too."""
    return Interface(regions().abi)


_FACT_TYPES: dict[str, type[Any]] = {kind.__name__: kind for kind in get_args(Fact)}
_USUAL_EVENTS = frozenset(("BatchSettled", "Deposited", "Exited", "OfferOpened", "OfferRefunded"))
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


def positions_of_other_calls(logs: Sequence[Log]) -> list[tuple[bytes, int]]:
    """Return the block's hash and the index of each transaction that neither paid a batch nor moved a user's money."""
    usual = {(log.block_hash, log.tx_index) for log in logs if interface().event_name(log) in _USUAL_EVENTS}
    return [place for place in dict.fromkeys((log.block_hash, log.tx_index) for log in logs) if place not in usual]


def describe_call(sender: bytes, wei: int, data: bytes, logs: Sequence[Log]) -> ContractCall:
    """Describe a transaction for people. `data` is empty if it calls another contract; `logs` are those of ours."""
    function, arguments = interface().read_call(data) or (None, {})
    events = filter(None, map(interface().named_event, logs[:_MAX_EVENTS]))
    return ContractCall(
        sender=f"0x{sender.hex()}",
        wei=str(wei),
        function=function,
        arguments=_texts(arguments),
        events=[ContractEvent(name=name, arguments=_texts(values)) for name, values in events],
        event_count=len(logs),
    )


def _texts(values: Mapping[str, Any]) -> dict[str, str]:
    texts = {name: _text(value) for name, value in values.items()}
    return {name: text if len(text) <= _MAX_TEXT else f"{text[:_MAX_TEXT]}…" for name, text in texts.items()}


def _text(value: Any) -> str:
    if isinstance(value, bytes):
        return f"0x{value.hex()}" if len(value) <= _MAX_BYTES else f"0x{value[:8].hex()}… ({len(value):,} bytes)"
    if isinstance(value, list | tuple):
        return f"[{', '.join(map(_text, value))}]"
    return str(value).lower()
