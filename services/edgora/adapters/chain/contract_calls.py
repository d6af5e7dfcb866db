"""Describes an Ethereum transaction for people, by the contract's ABI."""

from collections.abc import Mapping, Sequence
from typing import Any

from edgora.adapters.chain.contract_abi import Log, interface
from edgora.wire.rest.explorer import ContractCall, ContractEvent

__all__ = ["describe_call"]

_MAX_EVENTS, _MAX_BYTES, _MAX_TEXT = 16, 32, 400


def describe_call(sender: bytes, wei: int, data: bytes, logs: Sequence[Log]) -> ContractCall:
    """`data` is the calldata, or empty if another contract was called. `logs` are those of our contract."""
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
