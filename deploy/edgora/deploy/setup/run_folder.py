"""The setup of a platform: keys, genesis document, addresses. It is generated once and kept in a run folder.

    <folder>/genesis.bin          the genesis document, public
    <folder>/genesis.json         the genesis document in readable form
    <folder>/scenario.json        the scenario in force: that of the first start, with later edits (`edits`)
    <folder>/deployer/deployer.key
    <folder>/node<i>/signer.key sealing.pem link.key   secrets of one node, mode 0600
    <folder>/node<i>/link.spki endpoint.json           the node's public link key and its URLs
    <folder>/phones/<address>.pem                      key and certificate of the page for phones (`deploy.launch.phones`)

Each node has a folder of its own, its `home`, so that a container mounts its own secrets and nobody else's. `homes` is
the folder that holds the homes and the deployer's key; by default it is the run folder.
"""

import dataclasses
import os
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path

import msgspec

from edgora.adapters.net.loopback import free_port
from edgora.compute.generations import founding_engine
from edgora.crypto.key_text import parse_secret
from edgora.crypto.keys import SealingKey
from edgora.crypto.links import LinkKey
from edgora.crypto.sign import SigningKey
from edgora.deploy.scenario import NEW_CONTRACT, Scenario
from edgora.deploy.scenario.files import read_scenario
from edgora.deploy.scenario.preference import check_policy_names
from edgora.deploy.setup.addresses import check_publishable
from edgora.deploy.setup.stakes import required_stake_gwei
from edgora.foundation.decoding import prepared
from edgora.foundation.fsync import sync
from edgora.node.host.owners import write_public
from edgora.node.host.process import retired_key_files
from edgora.reading.user_files import SMALL_FILE_BYTES, denial_fix, read_file, read_text
from edgora.wire.chain.coins import parse_address
from edgora.wire.chain.development import DEV_CHAINS, marked_for_sellers
from edgora.wire.chain.settlement import market_address
from edgora.wire.consortium.genesis import (
    Genesis,
    GenesisServer,
    GenesisValidator,
    RegionGenesis,
    as_region,
    with_work_rounds,
    work_params,
)
from edgora.wire.consortium.key_document import ServerMetadata
from edgora.wire.encoding.codec import encode
from edgora.wire.errors import Refused
from edgora.wire.units import Address
from edgora.wire.versions import NEWEST_VERSION

__all__ = [
    "Endpoint",
    "NodeKeys",
    "Setup",
    "check_identity",
    "describe_differences",
    "ensure_setup",
    "flat_settings",
    "generate_setup",
    "list_settings",
    "loopback_endpoints",
    "make_genesis",
    "read_deployer_key",
    "read_endpoint",
    "read_genesis",
    "read_node_keys",
    "read_scenario",
    "read_setup",
    "rotate_sealing_key",
    "write_deployer_key",
    "write_genesis",
    "write_home",
    "write_scenario",
    "write_secret",
]


_MAX_LISTED = 4
"""How many differing settings `list_settings` lists. It only counts the rest."""


@dataclass(frozen=True, slots=True)
class Endpoint:
    """URLs of a node. Its key document lists them, so a change must be announced (`founding.move_member`)."""

    network_url: str
    """Where other nodes reach its REST API."""
    public_url: str
    """Where clients reach it."""


@dataclass(frozen=True, slots=True)
class NodeKeys:
    """The secrets of one node."""

    signing: SigningKey
    sealing: SealingKey
    """Decrypts the inputs of tasks."""
    link: LinkKey
    """Authenticates the connections to other validators."""

    @classmethod
    def generate(cls) -> "NodeKeys":
        return cls(SigningKey(os.urandom(32)), SealingKey.generate(), LinkKey.generate())

    def metadata(self, endpoint: Endpoint) -> ServerMetadata:
        """Return the node's key document: its URLs and public keys."""
        return ServerMetadata(endpoint.network_url, endpoint.public_url, self.sealing.public.spki, self.link.spki)


@dataclass(frozen=True, slots=True)
class Setup:
    """Everything that a platform needs before it starts."""

    genesis: Genesis
    scenario: Scenario
    deployer: SigningKey
    nodes: tuple[NodeKeys, ...]
    endpoints: tuple[Endpoint, ...]


def loopback_endpoints(scenario: Scenario, first_port: int) -> list[Endpoint]:
    """Return the URLs of the scenario's nodes on 127.0.0.1, from `first_port` on. 0 picks free ports."""
    step = scenario.ports.api_step
    ports = [first_port + i * step if first_port else free_port() for i in range(scenario.consortium.nodes)]
    return [Endpoint(f"http://127.0.0.1:{port}", f"http://127.0.0.1:{port}") for port in ports]


def generate_setup(
    scenario: Scenario, endpoints: Sequence[Endpoint], time_ms: int, chain_id: int | None = None
) -> Setup:
    """Make new keys and the genesis document that names them. Nothing is written."""
    nodes = tuple(NodeKeys.generate() for _ in range(scenario.consortium.nodes))
    deployer = SigningKey(os.urandom(32))
    genesis = make_genesis(
        scenario,
        [GenesisValidator(keys.signing.address, keys.link.spki) for keys in nodes],
        [
            GenesisServer(i, keys.signing.address, keys.metadata(endpoint).hash)
            for i, (keys, endpoint) in enumerate(zip(nodes, endpoints, strict=True))
        ],
        deployer.address,
        time_ms,
        chain_id,
    )
    return Setup(genesis, scenario, deployer, nodes, tuple(endpoints))


def make_genesis(
    scenario: Scenario,
    validators: Sequence[GenesisValidator],
    servers: Sequence[GenesisServer],
    deployer: Address,
    time_ms: int,
    chain_id: int | None = None,
    engines: Sequence[str] = (),
) -> Genesis:
    """Build the genesis document for these members and their machines' `engines`. All other parameters come from the scenario."""
    genesis = Genesis(
        version=NEWEST_VERSION,
        consortium_id=marked_for_sellers(scenario.consortium.id, approved=scenario.consortium.sellers == "approved"),
        chain_id=chain_id or scenario.chain.chain_id,
        validators=tuple(validators),
        servers=tuple(servers),
        deployer=deployer,
        consensus=scenario.consensus_params(),
        market=scenario.market_params(),
        engine=founding_engine(engines),
        time_ms=time_ms,
        min_stake_gwei=required_stake_gwei(scenario),
        unbond_delay_s=scenario.chain.unbond_delay_s,
    )
    work = scenario.work_params()  # None unless servers race by proof of work for the turn to publish a batch
    if work is not None:
        genesis = with_work_rounds(genesis, work)
    regions = scenario.chain.regions  # a contract shared with other consortia: its address, NEW_CONTRACT or "" for none
    if not regions:
        return genesis
    shared_contract = market_address(deployer) if regions == NEW_CONTRACT else parse_address(regions, "chain.regions")
    return as_region(genesis, shared_contract)


_IDENTITY_FIELDS = ("name", "consortium", "chain")
"""The scenario fields that identify a consortium. A folder cannot be reused if one of them differs."""


def describe_differences(setup: Setup, wanted: Scenario) -> str:
    """Describe the settings in which the setup's stored scenario differs from `wanted`; "" if there are none.

    The text shows the stored values, because those stay in force.
    """
    return list_settings(setup.scenario, unlike=wanted)


def list_settings(scenario: Scenario, *, unlike: Scenario) -> str:
    """Return the settings in which a scenario differs from another, with its own values; "" if there are none."""
    stored, requested = flat_settings(scenario), flat_settings(unlike)
    changed = [name for name in stored | requested if stored.get(name) != requested.get(name)]
    entries = [
        f"{name} = {msgspec.json.encode(stored[name]).decode()}" if name in stored else f"no {name}" for name in changed
    ]
    text = ", ".join(entries[:_MAX_LISTED])
    if len(entries) > _MAX_LISTED:
        text += f" and {len(entries) - _MAX_LISTED} more"
    return text


def flat_settings(scenario: Scenario) -> dict[str, object]:
    """Return all that may be shown of a scenario, by dotted keys."""
    return _flatten(msgspec.to_builtins(scenario.public()))


def check_identity(folder: Path, stored: Scenario, wanted: Scenario, fix: str) -> None:
    """Raise Refused if `wanted` is for another consortium than the folder's."""
    if {stored.name, wanted.name} == {"faults", "compose"}:  # up to 0.7.0, deploy/faults.env named a copy of compose's
        stored = msgspec.structs.replace(stored, name=wanted.name)
    identity = msgspec.structs.replace(stored, **{name: getattr(wanted, name) for name in _IDENTITY_FIELDS})
    if differences := list_settings(stored, unlike=identity):
        raise Refused(f"{folder} was laid out for another scenario, with {differences}", field="folder", fix=fix)


def _flatten(table: object, prefix: str = "") -> dict[str, object]:
    """Flatten nested tables and lists into a dict with dotted keys."""
    if not isinstance(table, dict | list | tuple):
        return {prefix: table}
    parts = table.items() if isinstance(table, dict) else enumerate(table)
    return {name: value for key, part in parts for name, value in _flatten(part, f"{prefix}.{key}".lstrip(".")).items()}


def ensure_setup(
    scenario: Scenario, endpoints: Sequence[Endpoint], folder: Path, time_ms: int, homes: Path | None = None
) -> Setup:
    """Generate a setup and write it to `folder`, or read the existing one. Secrets go to `homes` if it is given.

    An existing setup keeps its original scenario: a later release may ship other values, but the ledger has the old
    ones. `describe_differences` lists the differences. Raises Refused if the folder belongs to another consortium or
    was made for other URLs. Keys are never overwritten. The chain's URL is that of `scenario`: a folder keeps only its host.
    """
    if (folder / "genesis.bin").exists():
        setup = read_setup(folder, homes)
        stored = setup.scenario.public()
        check_identity(folder, stored, scenario, "take a new folder, or remove this one with everything in it")
        if setup.endpoints != tuple(endpoints):
            urls = dict.fromkeys(url for node in setup.endpoints for url in (node.network_url, node.public_url))
            raise Refused(
                f"{folder} was laid out for nodes at other URLs: {', '.join(urls)}",
                field="folder",
                fix="give the ports or URLs that it was laid out with, or take a new folder",
            )
        if stored != setup.scenario:  # an earlier release stored the chain's URL whole
            write_scenario(folder, stored)
        return dataclasses.replace(setup, scenario=msgspec.structs.replace(stored, chain=scenario.chain))
    check_policy_names(scenario)
    for endpoint in endpoints:
        check_publishable(endpoint.network_url, endpoint.public_url)
    homes = homes or folder
    key_files = [*homes.glob("deployer/deployer.key"), *homes.glob("node*/signer.key")]
    if key_files:
        raise Refused(
            f"{key_files[0]} is a key of another consortium",
            field="folder" if homes == folder else "homes",
            fix="take a new folder",
        )
    setup = generate_setup(scenario, endpoints, time_ms)
    write_deployer_key(homes, setup.deployer)
    for i, (keys, endpoint) in enumerate(zip(setup.nodes, setup.endpoints, strict=True)):
        write_home(homes / f"node{i}", keys, endpoint)
    write_genesis(folder, scenario, setup.genesis)
    return setup


def write_home(home: Path, keys: NodeKeys, endpoint: Endpoint) -> None:
    """Write a node's keys and URLs into its home."""
    write_secret(home / "signer.key", keys.signing.secret.hex().encode())
    write_secret(home / "sealing.pem", keys.sealing.to_pem())
    write_secret(home / "link.key", keys.link.secret.hex().encode())
    write_public(home / "link.spki", keys.link.spki)
    write_public(home / "endpoint.json", msgspec.json.encode(endpoint))


def write_deployer_key(homes: Path, key: SigningKey) -> None:
    """Write the key that deploys the contract."""
    write_secret(homes / "deployer" / "deployer.key", key.secret.hex().encode())


def write_genesis(folder: Path, scenario: Scenario, genesis: Genesis) -> None:
    """Write the public part of a setup."""
    write_scenario(folder, scenario)
    write_public(folder / "genesis.json", msgspec.json.format(msgspec.json.encode(_readable_genesis(genesis))))
    write_public(folder / "genesis.bin", encode(genesis))  # written last: it marks the folder as complete


def read_genesis(folder: Path) -> Genesis:
    """Read the genesis document in `folder`. Raises Refused if there is none."""
    path = folder / "genesis.bin"
    if not os.path.lexists(path):
        raise Refused(f"no genesis document at {path}", field="folder", fix=denial_fix(path) or "run `edgora genesis`")
    return Genesis.from_bytes(read_file(path, SMALL_FILE_BYTES, "folder"))


def write_scenario(folder: Path, scenario: Scenario) -> None:
    """Write the scenario that the nodes of `folder` follow from their next start."""
    try:
        write_public(folder / "scenario.json", msgspec.json.format(msgspec.json.encode(scenario.public())))
    except OSError as error:
        raise Refused(f"{folder} cannot be written to: {error.strerror}", field="folder") from None


def read_node_keys(home: Path) -> NodeKeys:
    """Read a node's secret keys from its home."""
    try:
        return NodeKeys(
            SigningKey(_read_secret(home / "signer.key")),
            SealingKey.from_pem(read_text(home / "sealing.pem", "folder").encode()),
            LinkKey.from_secret(_read_secret(home / "link.key")),
        )
    except (Refused, ValueError) as error:
        fix = denial_fix(home / "signer.key") or "`edgora keys new` draws keys into a folder of their own"
        raise Refused(f"the keys in {home} cannot be read: {error}", field="folder", fix=fix) from None


def _read_secret(path: Path) -> bytes:
    return parse_secret(read_text(path, "folder"), str(path), "folder")


def rotate_sealing_key(home: Path) -> SealingKey:
    """Generate a new sealing key for task inputs. The node uses it from its next start, and keeps the old key."""
    path = home / "sealing.pem"
    new_key = SealingKey.generate()
    if not path.exists():
        raise Refused(f"{home} is not a node's home: it has no sealing.pem", field="home")
    retired = retired_key_files(path)  # files named sealing.<number>.pem, the highest number first
    number = 1 + (int(retired[0].name.split(".")[1]) if retired else 0)
    write_secret(home / "sealing.new", new_key.to_pem())
    os.link(path, home / f"sealing.{number}.pem")
    (home / "sealing.new").replace(path)  # a crash before this leaves the old key in use
    return new_key


def read_deployer_key(homes: Path, genesis: Genesis) -> SigningKey:
    """Read the deployer's key. Raises Refused if it is missing or does not match the genesis document."""
    path = homes / "deployer" / "deployer.key"
    try:
        key = SigningKey(_read_secret(path))
    except (Refused, ValueError) as error:
        raise Refused(f"{path} holds no key: {error}", field="homes", fix=denial_fix(path)) from None
    if key.address != genesis.deployer:
        raise Refused(
            f"{path} is the key of 0x{key.address.hex()}, genesis names 0x{genesis.deployer.hex()}", field="homes"
        )
    return key


def read_endpoint(home: Path) -> Endpoint:
    """Read the URLs of the node in `home`. They are the ones in its certified key document."""
    try:
        return msgspec.json.decode(read_text(home / "endpoint.json", "home"), type=prepared(Endpoint))
    except (Refused, msgspec.DecodeError, RecursionError) as error:
        fix = denial_fix(home / "endpoint.json") or "run `edgora genesis` first"
        raise Refused(f"{home} is not a node's folder: {error}", field="home", fix=fix) from None


def read_setup(folder: Path, homes: Path | None = None) -> Setup:
    """Read the setup that `ensure_setup` wrote."""
    homes = homes or folder
    genesis = read_genesis(folder)
    scenario = read_scenario(folder)
    node_homes = [homes / f"node{i}" for i in range(len(genesis.validators))]
    endpoints = tuple(read_endpoint(home) for home in node_homes)
    deployer = read_deployer_key(homes, genesis)
    return Setup(genesis, scenario, deployer, tuple(read_node_keys(home) for home in node_homes), endpoints)


def _readable_genesis(genesis: Genesis) -> dict[str, object]:
    work = work_params(genesis)
    return {
        "genesis_id": "0x" + genesis.id.hex(),
        "consortium_id": genesis.consortium_id,
        "chain_id": genesis.chain_id,
        **({"development": True} if genesis.is_development and genesis.chain_id not in DEV_CHAINS else {}),
        "market_address": "0x" + genesis.market_address.hex(),
        **({"regions": "0x" + genesis.regions.hex()} if isinstance(genesis, RegionGenesis) else {}),
        "validators": ["0x" + v.address.hex() for v in genesis.validators],
        "servers": [
            {"id": s.id, "signer": "0x" + s.signer.hex(), "meta_hash": "0x" + s.meta_hash.hex()}
            for s in genesis.servers
        ],
        "deployer": "0x" + genesis.deployer.hex(),
        "sellers": "open" if genesis.is_open else "approved",
        "min_stake_gwei": genesis.min_stake_gwei,
        "unbond_delay_s": genesis.unbond_delay_s,
        "consensus": msgspec.structs.asdict(genesis.consensus),
        "market": msgspec.structs.asdict(genesis.market),
        **({} if work is None else {"work": msgspec.structs.asdict(work)}),
        "engine": genesis.engine,
        "time_ms": genesis.time_ms,
    }


def write_secret(path: Path, data: bytes) -> None:
    """Write a file that only its owner can read."""
    path.parent.mkdir(parents=True, exist_ok=True, mode=0o700)
    handle = os.open(path, os.O_WRONLY | os.O_CREAT | os.O_TRUNC, 0o600)
    with os.fdopen(handle, "wb") as out:
        out.write(data)
        out.flush()
        sync(out.fileno())
