"""Runs the consensus process as its own process: `python -m edgora.node.consensus_app --config FILE`.

A node has two halves. This one orders and stores blocks, and serves the API process over a Unix socket. The module
`consensus.assembly` assembles its parts.
"""

import argparse
import contextlib
import logging
import os
import sys
from collections.abc import Callable
from functools import partial
from pathlib import Path

from edgora.foundation.gc_at_start import collect_seldom

if __name__ == "__main__":
    collect_seldom()

import msgspec

from edgora.adapters.disk.damage import is_passing
from edgora.adapters.links.address_book import AddressBook
from edgora.adapters.links.delayed import DelayedLinks
from edgora.adapters.links.tls_links import tls_links
from edgora.adapters.links.transport import Identity
from edgora.adapters.system_clock import SystemClock
from edgora.crypto.links import LinkKey
from edgora.foundation.decoding import prepared
from edgora.foundation.stopping import stop_on_signal, wait_until_stopped
from edgora.ledger.storage.wal import SEGMENT_OCTETS
from edgora.market.machine import Market
from edgora.node.consensus.assembly import ConsensusNode, ReportContract
from edgora.node.consensus.link import ConsensusSocket
from edgora.node.host.moves import read_moves
from edgora.node.host.process import read_file, read_genesis, read_secret, read_signing_key, run_main
from edgora.ports.store import HISTORY_BYTES
from edgora.ports.transport import Transport
from edgora.reading.text import parse_toml
from edgora.telemetry import logs
from edgora.wire.consortium.genesis import Genesis, LinkEndpoint
from edgora.wire.encoding.codec import U16
from edgora.wire.errors import Broken, Refused
from edgora.wire.ledger.application import Application
from edgora.wire.ledger.members import Member

_log = logging.getLogger(__name__)


class ConsensusConfig(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """The TOML configuration of a consensus process. Paths are relative to the folder of the TOML file."""

    genesis_file: str
    """The canonical genesis document."""
    index: U16
    """This node's server id."""
    signer_key_file: str
    """The file with the secp256k1 secret key in hex."""
    link_key_file: str
    """The file with the Ed25519 secret key, 32 bytes in hex."""
    data_dir: str
    socket: str
    """The path of the Unix socket that the API process connects to."""
    endpoints: tuple[str, ...]
    """The host:port at which other validators reach each validator of the genesis document, by index."""
    bind: str = ""
    """The host:port to listen on. ":port" listens on all addresses. If empty, this node's entry in `endpoints`."""
    observer: bool = False
    """If true, the node follows the ledger and does not vote."""
    require_log: bool = False
    """If true, the node refuses to start without a write-ahead log."""
    segment_octets: int = SEGMENT_OCTETS
    """The size of one file of the write-ahead log, in bytes."""
    check_threads: int = 2
    """The number of threads that check signatures."""
    lie_file: str = ""
    """The file that names a Byzantine fault for this node to act out (node.lies), if the scenario allows faults.

    If empty, the node cannot be made to lie.
    """
    log_level: str = "INFO"
    history_bytes: int = HISTORY_BYTES
    """The API process's `limits.history_bytes`, of which the block store gets its share."""
    delays_ms: tuple[float, ...] = ()
    """For experiments: an added one-way delay to each validator, by index."""
    later_validators: tuple[Member, ...] = ()
    """Further nodes from which this one can get the ledger, in case that no founder is left. Bytes are in base64."""
    home: str = ""
    """The folder that records whether this key has voted, and whether the node was restored. By default `data_dir`."""


def read_config(path: Path) -> ConsensusConfig:
    """Read the configuration file and resolve its paths. Raises Refused, naming the invalid setting."""
    try:
        config = msgspec.convert(
            parse_toml(read_file(path, "config"), str(path), "config"), type=prepared(ConsensusConfig)
        )
    except msgspec.ValidationError as error:
        raise Refused(f"{path}: {error}", field="config") from None
    path_settings = ("genesis_file", "signer_key_file", "link_key_file", "data_dir", "socket", "lie_file", "home")
    paths = {name: getattr(config, name) for name in path_settings if getattr(config, name)}
    return msgspec.structs.replace(config, **{name: str(path.parent / file) for name, file in paths.items()})


def _parse_bind(text: str) -> LinkEndpoint | None:
    """Parse the setting `bind`. The parser requires a host, so ":port" gets the placeholder "*" while it is parsed."""
    if text.startswith(":"):
        return msgspec.structs.replace(LinkEndpoint.parse(f"*{text}", "bind"), host="")
    return LinkEndpoint.parse(text, "bind") if text else None


def _contract_reporter(genesis: Genesis) -> ReportContract | None:
    """The chain's URL may hold a secret, so it is in no file."""
    if not (urls := os.environ.get("EDGORA_CHAIN_RPC")):
        return None
    from edgora.adapters.chain.contract_head import report_contract

    return partial(report_contract, urls, genesis)


async def run(
    config: ConsensusConfig, make_application: Callable[[Genesis], Application] = Market.from_genesis
) -> None:
    """Run the consensus process until SIGTERM or SIGINT. Raises any error that stops the replica earlier."""
    genesis = read_genesis(Path(config.genesis_file))
    validator_count = len(genesis.validators)
    if len(config.endpoints) != validator_count:
        raise Refused(
            f"endpoints has {len(config.endpoints)} addresses for {validator_count} validators", field="endpoints"
        )
    if config.index >= validator_count and not config.bind:
        detail = f"index is {config.index}, and the genesis document has {validator_count} validators"
        raise Refused(detail, field="index", fix="correct the index; a node that joined later must set bind")
    signing_key = read_signing_key(Path(config.signer_key_file), "signer_key_file")
    link_key = LinkKey.from_secret(read_secret(Path(config.link_key_file), "link_key_file"))
    clock = SystemClock()
    lie_file = Path(config.lie_file)
    if config.lie_file:
        from edgora.node.lies import EquivocatingLinks, LieFile, SkewedClock

        clock = SkewedClock(lie_file)
    endpoints = [LinkEndpoint.parse(text, "endpoints") for text in config.endpoints]
    identity = Identity(genesis, config.index, signing_key, link_key)
    book = AddressBook(identity, Path(config.data_dir, "addresses.bin"))
    if (moves := read_moves(Path(config.signer_key_file).parent)).links:
        book.announce(moves.links, moves.time_ms)
    links: Transport = tls_links(identity, endpoints, clock, _parse_bind(config.bind), book=book)
    if any(config.delays_ms):
        links = DelayedLinks(links, config.delays_ms)
    if config.lie_file:
        links = EquivocatingLinks(links, signing_key, genesis.ledger_domain(), LieFile(lie_file))
    node = ConsensusNode(
        identity,
        Path(config.data_dir),
        links,
        clock,
        make_application(genesis),
        observer=config.observer,
        require_log=config.require_log,
        segment_octets=config.segment_octets,
        check_threads=config.check_threads,
        history_bytes=config.history_bytes,
        home=Path(config.home or config.data_dir),
        report_contract=_contract_reporter(genesis),
        later_validators=config.later_validators,
    )
    stop = stop_on_signal()
    async with contextlib.AsyncExitStack() as cleanup:
        cleanup.push_async_callback(node.stop)
        try:
            await node.start()
            socket = ConsensusSocket(node.consensus, Path(config.socket))
            await socket.start()
        except OSError as error:
            raise Refused(f"the node cannot start: {error}") from error
        except Broken as error:
            if is_passing(error.__cause__):
                raise
            # The next start would read the same files, and come to the same end.
            raise Refused(f"the node cannot start: {error.detail}", fix=error.fix) from error
        cleanup.push_async_callback(socket.stop)
        _log.info("server %d of genesis %s is up at height %d", config.index, genesis.id.hex(), node.store.height())
        await wait_until_stopped(stop, node.failed())


def main(
    make_application: Callable[[Genesis], Application] = Market.from_genesis, *, arguments: list[str] | None = None
) -> int:
    """Run the consensus process and return its exit status. `arguments` defaults to the command line."""
    parser = argparse.ArgumentParser(
        prog="edgora.node.consensus_app", description="The consensus process of an Edgora node."
    )
    parser.add_argument("--config", type=Path, required=True, help="TOML file; see ConsensusConfig")
    args = parser.parse_args(arguments)

    async def serve() -> None:
        config = read_config(args.config)
        logs.configure(config.log_level)
        await run(config, make_application)

    return run_main(serve)


if __name__ == "__main__":
    sys.exit(main())
