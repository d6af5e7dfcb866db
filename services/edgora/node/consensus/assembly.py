"""Assembles the consensus process of a node: one replica with a data directory, a transport and a clock (ledger.md 1).

The consensus process orders and stores transactions; the other half of a node serves the API.

The data directory holds a lock, the write-ahead log (`wal/`) and the block store (`blocks.sqlite`). If execution
results diverge between nodes, it also gets a dump of the state (`alarm.bin`).

A validator whose log lacks a vote could contradict it. So each start looks for signs of that, and a validator that finds
one observes until a new epoch (ledger.md 12). With `require_log = true`, it refuses to start without a log.
"""

import asyncio
import contextlib
import logging
import secrets
from collections.abc import Awaitable, Callable, Sequence
from pathlib import Path

from edgora.adapters.disk.durable import write_file
from edgora.adapters.disk.known_validators import KnownValidators
from edgora.adapters.disk.sqlite_store import SqliteStore
from edgora.adapters.disk.vote_marks import VoteMarks
from edgora.adapters.disk.wal_files import DataDirectory, WalFiles, first_complete_epoch, is_log_complete
from edgora.adapters.links.transport import Identity
from edgora.foundation.timeouts import shielded
from edgora.ledger.config import LedgerConfig, genesis_header, params_of
from edgora.ledger.effects import ContractSeen, DurableState, Effects, VotingStatus
from edgora.ledger.replica import Replica
from edgora.ledger.storage.wal import SEGMENT_OCTETS
from edgora.market.machine import Market
from edgora.node.consensus.driver import Driver
from edgora.node.consensus.local_consensus import LocalConsensus
from edgora.node.consensus.relay import Relay
from edgora.ports.clock import Clock
from edgora.ports.store import HISTORY_BYTES, Unrepairable
from edgora.ports.transport import Registration, Transport
from edgora.wire.consortium.genesis import Genesis, GenesisValidator
from edgora.wire.encoding.codec import encode
from edgora.wire.errors import Refused, Unavailable
from edgora.wire.ledger.application import Application
from edgora.wire.ledger.members import Member

_log = logging.getLogger(__name__)
ReportContract = Callable[[Callable[[ContractSeen], None]], Awaitable[None]]
"""Reads the contract, and passes what it finds to its argument."""


def ledger_config(genesis: Genesis, index: int, *, observer: bool = False) -> LedgerConfig:
    """Build the replica's configuration from the genesis document. `index` is this node's server id."""
    return LedgerConfig(
        validators=genesis.addresses,
        index=index if index < len(genesis.validators) else -1,  # -1: not a genesis validator, so no vote at first
        domain=genesis.ledger_domain(),
        genesis=genesis_header(genesis.id, genesis.time_ms),
        params=params_of(genesis.consensus),
        version=genesis.version,
        voting=not observer,
    )


class ConsensusNode:
    """One validator's consensus process. `consensus` and `store` exist between `start` and `stop`."""

    consensus: LocalConsensus
    store: SqliteStore

    def __init__(
        self,
        identity: Identity,
        data_dir: Path,
        transport: Transport,
        clock: Clock,
        application: Application,
        *,
        observer: bool = False,
        require_log: bool = False,
        segment_octets: int = SEGMENT_OCTETS,
        check_threads: int = 2,
        history_bytes: int = HISTORY_BYTES,
        registration_of: Callable[[int], Registration | None] | None = None,
        home: Path | None = None,
        report_contract: ReportContract | None = None,
        later_validators: Sequence[Member] = (),
    ) -> None:
        """`application` must be in its genesis state. Raises Refused if a key differs from the genesis document.

        A node that is not in the genesis document follows the ledger, and votes once it has been made a validator.
        `registration_of` says which servers may follow. By default the application says so, if it is a market.
        `home` is the folder of the node's keys. Without it and `report_contract`, a start sees fewer signs of a rollback.
        `later_validators` are asked for the ledger too, beside the founders and those that the home remembers.
        """
        genesis, index, signer = identity.genesis, identity.index, identity.signing_key
        is_joining = index >= len(genesis.validators)
        if is_joining and signer.address in genesis.addresses:
            founder = genesis.addresses.index(signer.address)
            raise Refused(f"genesis names the signing key as validator {founder}, not {index}", field="index")
        # The genesis document pins no keys for a joining node, so its own keys stand in and pass the checks below.
        pinned = GenesisValidator(signer.address, identity.link_key.spki) if is_joining else genesis.validators[index]
        if pinned.address != signer.address:
            raise Refused(
                f"the signing key is of 0x{signer.address.hex()}, genesis names 0x{pinned.address.hex()}"
                f" as validator {index}",
                field="signing_key",
            )
        if pinned.link_key != identity.link_key.spki:
            raise Refused(f"the link key is not the one that genesis pins for validator {index}", field="link_key")
        self._genesis, self._index, self._data_dir = genesis, index, data_dir
        self._transport, self._clock, self._application = transport, clock, application
        self._config = ledger_config(genesis, index, observer=observer)
        self._signer, self._history_bytes = signer, history_bytes
        self._require_log, self._segment_octets, self._check_threads = require_log, segment_octets, check_threads
        self._identity, self._registration_of = identity, registration_of or self._registration_in_market
        self._marks, self._report_contract = VoteMarks(home or data_dir, data_dir, genesis.id), report_contract
        self._known = KnownValidators(home or data_dir, genesis.id)
        for member in (*self._known.members, *later_validators):
            if member.server != index and member.link_key:
                transport.add_peer(member)
        self._cleanup = contextlib.ExitStack()
        self._driver: Driver | None = None

    async def start(self) -> None:
        """Read the data directory, boot the replica and connect to the peers.

        Raises Conflict if the data directory is in use, and Broken if its contents cannot be trusted.
        """
        with contextlib.ExitStack() as stack:
            stack.callback(DataDirectory(self._data_dir).close)
            log = WalFiles(self._data_dir / "wal", self._segment_octets)
            stack.callback(log.close)
            self.store = SqliteStore(self._data_dir / "blocks.sqlite", self._genesis.id, self._history_bytes)
            stack.callback(self.store.close)
            snapshot = self.store.newest_snapshot()
            log_is_complete = is_log_complete(self._data_dir)  # True once this validator may vote from this directory
            required_log_missing = self._require_log and not log_is_complete
            if not log.records and (required_log_missing or snapshot is not None or self.store.height() > 0):
                raise Unrepairable(self._data_dir / "wal", "it has no log, but this validator has voted before")
            driver = Driver(
                Replica(self._config, self._signer, self._application),
                clock=self._clock,
                transport=self._transport,
                log=log,
                store=self.store,
                on_alarm=self._dump_state,
                on_decision=self._record_decision,
                on_term=self._known.keep,
                check_threads=self._check_threads,
                registration_of=self._registration_of,
            )
            relay, is_founder = Relay(self._identity, self._transport, driver), self._config.index >= 0
            self.consensus = LocalConsensus(driver, self._transport, self._index, relay, is_founder=is_founder)
            self._marks.note_log()
            state = DurableState(
                snapshot,
                log.records,
                boot_nonce=secrets.randbits(63),
                log_is_complete=log_is_complete,
                why_observing=self._marks.why_observing(),
                voting_epoch=first_complete_epoch(self._data_dir),
                may_be_copy=True,
                awaits_contract=self._report_contract is not None,
            )
            try:
                await driver.start(state)
                if self._report_contract is not None:
                    driver.run_beside(self._report_contract(driver.tell))
            except BaseException:
                await driver.stop()
                raise
            log.records = ()  # the replica has read them, so free the memory
            self._driver = driver
            self._cleanup = stack.pop_all()  # the start succeeded, so everything stays open until `stop`

    def _registration_in_market(self, server: int) -> Registration | None:
        """A server that leaves may still owe results and inputs, so it follows about as long as its stake is locked."""
        record = self._application.server(server) if isinstance(self._application, Market) else None
        if record is None or not record.registered:
            return None
        sold_until_ms = record.advert.until_ms if record.advert else 0
        if record.leaving and self._clock.now_ms() > sold_until_ms + 1000 * self._genesis.unbond_delay_s:
            return None
        return Registration(record.signer, record.meta_hash)

    def _record_decision(self, effects: Effects) -> None:
        """Record on disk that this validator votes from now on, or that it only observes."""
        if effects.voting_status is VotingStatus.VOTES:
            self._marks.vote_from(effects.voting_epoch)
            if effects.voting_epoch:
                _log.info("server %d votes again, from epoch %d on", self._index, effects.voting_epoch)
        else:
            self._marks.observe(effects.why_observing)
            _log.warning("server %d only observes until a new epoch: %s", self._index, effects.why_observing)

    def _dump_state(self, reason: str) -> None:
        """Dump the state to `alarm.bin` after results diverged, so that operators can compare the nodes' states."""
        state = sorted(self._application.snapshot().items())
        write_file(self._data_dir / "alarm.bin", encode([reason, self._clock.now_ms(), state]))

    async def failed(self) -> None:
        """Wait until the replica stops. Return after `stop`, or raise the error that stopped the replica."""
        if self._driver is None:
            raise Unavailable("the node is not started")
        with contextlib.suppress(asyncio.CancelledError):
            await shielded(self._driver.failed)

    async def stop(self) -> None:
        """Stop immediately. A later start resumes from the data directory. Idempotent."""
        driver, self._driver = self._driver, None
        if driver is not None:
            await driver.stop()
        self._cleanup.close()
