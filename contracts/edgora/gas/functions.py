"""The contract's functions, and which of them the gas table leaves out."""

from collections.abc import Collection, Mapping
from typing import Any

from eth_utils.abi import abi_to_signature

from edgora.contracts import regions, settlement

MEASURED = frozenset(
    {
        "advanceEpoch(bytes,uint64,uint256,bytes,uint64,bytes,bytes32)",
        "answerEnd(bytes,uint64,uint256,bytes)",
        "begin(bytes,uint256,bytes32,uint256,uint256,uint256,uint256)",
        "depositFor(address)",
        "finishExit(address)",
        "found(bytes)",
        "open(bytes32,uint40)",
        "refund(address,bytes32)",
        "register(address,bytes32)",
        "requestEnd(uint16)",
        "requestExit()",
        "requestExitFor(address,uint40,bytes)",
        "requestMove(address)",
        "requestMoveFor(address,address,uint40,bytes)",
        "setMeta(uint16,bytes32)",
        "settle(uint64,bytes32,bytes,(uint64,uint64,uint32,uint32,uint64,bytes32,bytes,bytes32[],bytes))",
        "slash(uint8,uint64,uint64,uint64,bytes32,bytes,bytes32,bytes)",
        "unbond(uint16)",
        "verifyTask(uint64,bytes32,bytes32,(uint64,uint64,uint32,uint32,uint64,bytes32,bytes,bytes32[],bytes),bytes32,uint256,uint256,bytes32[])",
        "withdraw(uint16,address)",
        "withdrawStake(uint16)",
    }
)
"""The functions that the table's rows call. `found` runs only within `begin`."""


def functions_of(*, region: bool) -> Mapping[str, Any]:
    """Return the ABI entries of the standalone contract or of a region, by signature."""
    abi: Any = (regions() if region else settlement()).abi
    return {abi_to_signature(entry): entry for entry in abi if entry["type"] == "function"}


def unmeasured(also_measured: Collection[str] = ()) -> tuple[list[str], list[str]]:
    """Return the signatures that no row measures: those that write, and those that only read."""
    entries = {**functions_of(region=False), **functions_of(region=True)}
    missing = entries.keys() - MEASURED - set(also_measured)
    reading = {signature for signature in missing if entries[signature]["stateMutability"] in {"view", "pure"}}
    return sorted(missing - reading), sorted(reading)
