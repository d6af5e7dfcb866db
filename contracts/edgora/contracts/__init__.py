"""The compiled contracts: their bytecode, their ABI, and the code expected at a deployed address (contracts.md 13).

`python -m edgora.contracts.build` builds the artifacts in this package, and they are committed. With `--check` it
rebuilds them and compares the bytes. Solidity immutables are part of the runtime code, so the code of a deployment
depends on its parameters. `expected_code` fills in the immutables, and a node checks the code hash at every start.

This package imports only `wire`, and talks to no chain. A new contract gets an entry in `build` and a loader here.

build       compiles the Solidity sources
known       checks a contract's code and its creation before money is sent to it
javascript  writes the table with which the JavaScript client checks that
sources     tells whether an artifact is stale
artifacts/  one JSON file for each compiled contract; released.json has the code that earlier releases deployed
gas.json    the gas table that `edgora.gas.measure` produces
"""

import json
from collections.abc import Mapping
from functools import cache
from importlib.resources import files
from typing import Any, NamedTuple, cast

from edgora.wire.chain.region import ContractParameters
from edgora.wire.chain.settlement import market_address
from edgora.wire.encoding.eip712 import Domain
from edgora.wire.encoding.hashing import keccak
from edgora.wire.units import Digest

__all__ = [
    "Artifact",
    "ContractParameters",
    "constructor_arguments",
    "expected_code",
    "gas_table",
    "initcode",
    "known_bytecodes",
    "paper_trading",
    "regions",
    "released",
    "settlement",
]


class Artifact(NamedTuple):
    """A compiled contract. `runtime` has zeros in place of the immutables; `immutables` lists their byte offsets."""

    name: str
    compiler: str
    abi: tuple[Mapping[str, object], ...]
    bytecode: bytes
    runtime: bytes
    runtime_hash: Digest
    immutables: Mapping[str, tuple[int, ...]]
    storage: tuple[Mapping[str, object], ...]
    """The storage layout.

    A state variable's row has its slot, name and type. A struct member's row has its name, slot within the struct
    (`word`), byte offset in that slot (`octet`) and size in bytes (`octets`).
    """

    @classmethod
    def from_json(cls, text: str) -> "Artifact":
        raw = json.loads(text)
        return cls(
            name=raw["name"],
            compiler=raw["compiler"],
            abi=tuple(raw["abi"]),
            bytecode=bytes.fromhex(raw["bytecode"]),
            runtime=bytes.fromhex(raw["runtime"]),
            runtime_hash=Digest(bytes.fromhex(raw["runtimeHash"])),
            immutables={name: tuple(offsets) for name, offsets in raw["immutables"].items()},
            storage=tuple(raw["storage"]),
        )


def _read(name: str) -> Artifact:
    return Artifact.from_json(files(__name__).joinpath("artifacts", f"{name}.json").read_text("utf-8"))


@cache
def settlement() -> Artifact:
    """The contract that a single consortium deploys for itself."""
    return _read("Settlement")


@cache
def regions() -> Artifact:
    """The contract that many consortia share (contracts.md 15). Each gets a region, with the ABI of `settlement`."""
    return _read("Regions")


@cache
def paper_trading() -> Artifact:
    """A plain implementation of the BaaS paper's two functions. It is only a gas baseline (contracts.md 10)."""
    return _read("PaperTrading")


def released(name: str) -> list[Artifact]:
    """The versions of a contract that earlier releases deployed. They have only what is needed to recognise them."""
    omitted = {"abi": [], "bytecode": "", "storage": []}
    return [Artifact.from_json(json.dumps(omitted | version)) for version in _released_rows(name)]


def _released_rows(name: str) -> list[dict[str, Any]]:
    rows = json.loads(files(__name__).joinpath("artifacts", "released.json").read_text("utf-8"))
    return [row for row in rows if row["name"] == name]


def known_bytecodes(name: str = "Settlement") -> list[tuple[int, bytes]]:
    """The length and hash of a contract's `bytecode`, which holds its constructor, in this build and each release."""
    own = (regions() if name == "Regions" else settlement()).bytecode
    earlier = ((row["bytecodeLength"], bytes.fromhex(row["bytecodeHash"])) for row in _released_rows(name))
    return [(len(own), keccak(own)), *earlier]


@cache
def gas_table() -> Mapping[str, int]:
    """The committed gas table: the exact gas of each measurement, by name (contracts.md 10)."""
    return cast("Mapping[str, int]", json.loads(files(__name__).joinpath("gas.json").read_text("utf-8")))


def constructor_arguments(parameters: ContractParameters) -> bytes:
    """ABI-encode the arguments of Settlement's constructor or `Regions.begin`: seven words, then the validators."""
    packed = b"".join(parameters.validators)
    words = (
        7 * 32,  # the offset of the validators, which begin with their length
        parameters.consortium_id,
        int.from_bytes(parameters.genesis_id, "big"),
        parameters.lambda_bps,
        parameters.exit_delay_s,
        parameters.min_stake,
        parameters.unbond_delay_s,
        len(packed),
    )
    padding = bytes(-len(packed) % 32)
    return b"".join(word.to_bytes(32, "big") for word in words) + packed + padding


def initcode(parameters: ContractParameters, artifact: Artifact | None = None) -> bytes:
    """Return the data of a deployment transaction: the bytecode followed by the constructor's arguments."""
    return (artifact or settlement()).bytecode + constructor_arguments(parameters)


def expected_code(
    parameters: ContractParameters, chain_id: int, deployer: bytes, artifact: Artifact | None = None
) -> bytes:
    """Return the exact runtime code that results if `deployer` deploys the contract in its first transaction."""
    artifact = artifact or settlement()
    address = market_address(deployer)
    # The address of the contract's first CREATE: the end of the hash of RLP(creator, nonce 1).
    # That creates the "page" of the founders: a contract whose code is the list of the first validators.
    founders_page = keccak(b"\xd6\x94" + address + b"\x01")[12:]
    values: dict[str, int | bytes] = {
        "CONSORTIUM_ID": parameters.consortium_id,
        "GENESIS": parameters.genesis_id,
        "LEDGER_DOMAIN": Domain.ledger(parameters.consortium_id, parameters.genesis_id).separator,
        "MIN_STAKE": parameters.min_stake,
        "UNBOND_DELAY": parameters.unbond_delay_s,
        "LAMBDA_BPS": parameters.lambda_bps,
        "EXIT_DELAY": parameters.exit_delay_s,
        "FOUNDERS": int.from_bytes(founders_page, "big"),
        "_CHAIN_ID": chain_id,
        "_DOMAIN": Domain.market(chain_id, address, parameters.genesis_id).separator,
    }
    code = bytearray(artifact.runtime)
    for name, offsets in artifact.immutables.items():
        value = values[name]
        word = value if isinstance(value, bytes) else value.to_bytes(32, "big")
        for offset in offsets:
            code[offset : offset + 32] = word
    return bytes(code)
