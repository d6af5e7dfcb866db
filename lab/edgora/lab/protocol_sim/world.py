"""One simulated consortium under a virtual clock (ledger.md 19).

A run has two phases. In the safety phase, the faults of the schedule occur and the replicas must stay safe. Then all
faults end, and the replicas must make progress and answer every client. The first `Violation` ends the run.

`transport` (`World.post`) and `network` carry messages, and `fault_injection` (`World.misfortunes`) injects faults. A
nemesis is a fault that waits for a moment of the protocol, such as a block's first commit. `agreement`,
`message_checks` and `liveness` hold the checks. ledger.md 19 lists the properties that they check, with ids like "P8".
A `Host` is one simulated machine.
"""

import gc
import time
import traceback

import msgspec

from edgora.lab.protocol_sim.machines.agreement import Agreement
from edgora.lab.protocol_sim.machines.byzantine import Byzantine
from edgora.lab.protocol_sim.machines.environment import EPOCH_MS, GENESIS_ID, Environment
from edgora.lab.protocol_sim.machines.fault_injection import FaultInjector
from edgora.lab.protocol_sim.machines.host import Host
from edgora.lab.protocol_sim.machines.message_checks import MessageChecker, SharedObservations
from edgora.lab.protocol_sim.machines.reference import Reference
from edgora.lab.protocol_sim.machines.transport import Transport
from edgora.lab.protocol_sim.schedules import Schedule
from edgora.lab.protocol_sim.signatures import KeyRegistry, Signer, StubRegistry
from edgora.lab.protocol_sim.violation import Violation
from edgora.lab.protocol_sim.workload.history import check_history, check_proofs
from edgora.lab.protocol_sim.workload.liveness import (
    check_caps,
    check_drained,
    check_message_count,
    check_progress,
    check_same_view,
    check_takeover,
)
from edgora.lab.protocol_sim.workload.load import VALID_BLOCKS, CounterLoad, Load
from edgora.lab.protocol_sim.workload.membership import Membership
from edgora.ledger.config import LedgerConfig, Params, genesis_header
from edgora.ledger.effects import Effects, Executed, Send, SnapshotImage
from edgora.wire.ledger.blocks import Upgrade
from edgora.wire.versions import NEWEST_VERSION

MIN_EVENTS = 3_000
"""The safety phase is extended until the run has had this many events."""

MIN_BLOCKS = 20
"""The safety phase is also extended until the chain has this many blocks."""

MAX_SAFETY_MS = 90_000
"""The virtual time after which the safety phase is no longer extended."""

_CAPS_CHECK_MS = 500
"""The interval between two runs of `check_caps`, which checks the pools' limits and whom evidence accuses."""


class Figures(msgspec.Struct, frozen=True, kw_only=True):
    """What one run counted and found."""

    events: int
    blocks: int
    views: int
    """The number of NEW_VIEW messages sent."""
    answered: int
    """The number of clients' operations that got an answer."""
    seconds: float
    """The real time that the run took."""
    trace: str
    """The digest of the run's trace, in hex. Two runs of one seed must give the same digest."""
    rule: str = ""
    """The id of the violated property, "RAISED" after an unexpected exception, or empty if the run passed."""
    detail: str = ""
    states: tuple[str, ...] = ()
    """One line per machine that describes its state when the run failed."""
    ending: str = ""
    """For a schedule of rollbacks, its kind and how it ended."""


class Report(Figures, frozen=True, kw_only=True):
    """The result of one run."""

    options: Schedule
    virtual_ms: int


class World(Environment):
    def __init__(self, options: Schedule, registry: KeyRegistry | None = None, load: Load | None = None) -> None:
        super().__init__(options, registry or StubRegistry())
        self.load = load or self._counter_load()
        signers = self.load.validators or [self.registry.key(f"validator {i}") for i in range(options.n)]
        self.validators = tuple(bytes(s.address) for s in signers)
        self._signers = signers
        machine_keys = [*signers, *(self.registry.key(f"spare {i}") for i in range(options.spares))]
        self.params = self.parameters()
        genesis = genesis_header(GENESIS_ID, EPOCH_MS - 10_000)
        application = self.load.application()
        self.reference = Reference(
            genesis, self.validators, self.domain, self.registry.recover, application, self.params, options.version
        )
        self.agreement = Agreement(self.reference)
        self.observations = SharedObservations()
        byzantine = None
        self.machines = []
        for index, signer in enumerate(machine_keys):
            config = LedgerConfig(
                validators=self.validators,
                index=index if index < options.n else -1,  # -1: a spare is not a validator yet
                domain=self.domain,
                genesis=genesis,
                params=self.params,
                version=options.version,
            )
            names = [str(index)]
            checker = None if index == options.byzantine else MessageChecker(index, self.observations)
            if index == options.byzantine:
                byzantine = Byzantine(options, index, signer, self.domain, genesis.hash)
                if "twin" in options.behaviours:
                    names.append(f"{index}'")  # a second machine with the same key
            self.machines.append([self.create_host(name, config, signer, checker, index) for name in names])
        self.correct = [hosts[0] for i, hosts in enumerate(self.machines) if i != options.byzantine]
        self.hosts = [host for hosts in self.machines for host in hosts]
        self.misfortunes = FaultInjector(self)
        self.membership = Membership(self, self.load)
        self.post = Transport(self, byzantine, self.misfortunes)
        self._calm = options.calm
        """Whether the safety phase has neither faults nor view changes. Only then is the message count checked."""

    def create_host(
        self, name: str, config: LedgerConfig, signer: Signer, checker: MessageChecker | None, index: int
    ) -> Host:
        return Host(self, name, config, signer, self.registry, self.load.application, checker, index)

    def parameters(self) -> Params:
        """The consensus parameters of this consortium."""
        options = self.options
        return Params(
            window=options.window,
            checkpoint_interval=options.checkpoint_every,
            timeout_ms=options.timeout_ms,
            timeout_cap_ms=options.timeout_cap_ms,
            block_txs=options.block_txs,
            validity_window=VALID_BLOCKS,
        )

    def _counter_load(self) -> Load:
        options, key = self.options, self.registry.key
        clients = [key(f"client {i}") for i in range(options.clients)]
        strangers = [key(f"stranger {i}") for i in range(3)] if options.stranger else []  # misbehaving clients
        return CounterLoad(options.seed, clients, strangers, options.ops_per_s)

    # ---- callbacks from hosts ----------------------------------------------------------------------------------------

    @property
    def views(self) -> int:
        """The number of NEW_VIEW messages sent, as counted by `Transport.views`."""
        return self.post.views

    def transmit(self, host: Host, send: Send) -> None:
        self.post.transmit(host, send)

    def published(self, host: Host, executed: Executed) -> None:
        """Check a block that a correct machine publishes, and pass its receipts to the clients."""
        if not host.is_correct:
            return
        header = executed.block.header
        self.note("committed", host.name, header.height, bytes(header.struct_hash()).hex())
        is_new = self.agreement.check_block(host, executed)
        if is_new:
            txs, applied = self.reference.ran
            self.load.check(txs, applied)
        self.load.published(host, executed.receipts)
        if is_new:
            self.misfortunes.strike("first_commit", host)

    def installed(self, host: Host, image: SnapshotImage) -> None:
        """Check a snapshot that a correct machine installed from its peers."""
        if not host.is_correct:
            return
        self.note("installed", host.name, image.height)
        self.agreement.check_snapshot(host, image)

    def alarmed(self, host: Host, text: str) -> None:
        """Fail the run if the replica that has halted is a correct one."""
        if host.is_correct:
            raise Violation("HALT", f"replica {host.name} stops for good: {text}")

    def decided(self, host: Host, effects: Effects) -> None:
        """A machine begins or ceases to vote. Only `RollbackWorld` checks that."""

    def releasing(self, host: Host, effects: Effects) -> None:
        """Let a nemesis strike a machine that has persisted a step and is about to send its messages."""
        self.misfortunes.releasing(host, effects)

    # ---- the run -----------------------------------------------------------------------------------------------------

    def run(self) -> Report:
        """Run the schedule to its end or to the first violation."""
        started = time.perf_counter()
        gc_was_enabled = gc.isenabled()
        gc.disable()  # garbage collection would take a tenth of the run time and free little
        rule = detail = ""
        try:
            self._run()
        except Violation as violation:
            rule, detail = violation.rule, violation.detail
        except Exception:
            rule, detail = "RAISED", traceback.format_exc(limit=-6)
        finally:
            if gc_was_enabled:
                gc.enable()
        return Report(
            options=self.options,
            virtual_ms=self.now,
            events=self.events,
            blocks=self.height,
            views=self.views,
            answered=sum(operation.receipt is not None for operation in self.load.operations),
            seconds=time.perf_counter() - started,
            trace=self.trace.hexdigest(),
            rule=rule,
            detail=detail,
            states=tuple(self._describe_host(host) for host in self.hosts) if rule else (),
        )

    def _run(self) -> None:
        self.start()
        self.run_until(self.options.safety_ms)
        while (self.events < MIN_EVENTS or self.height < MIN_BLOCKS) and self.now < MAX_SAFETY_MS:
            self.run_until(self.now + 1_000)  # extend a slow run until it has enough events and blocks
        self.heal()
        check_progress(self)
        if self._calm:
            check_message_count(self, self.post.sent)
        if self.options.spares:
            self.membership.check_change()
        check_same_view(self)
        check_takeover(self)
        check_drained(self, self.load)
        self.check_end()
        # `ScenarioWorld` skips this check: a scenario may drop all messages of a view, and with them the evidence.
        if self.observations.saw_equivocation and not any(host.status().evidence for host in self.live):
            raise Violation("P8", "a primary proposed two blocks for one height, but no replica holds evidence")

    def start(self) -> None:
        """Schedule the boots, faults, validator changes, client load and the upgrade."""
        for host in self.hosts:
            self.at(self.rng.randint(0, 20), host.boot)
        self.misfortunes.schedule_faults()
        self.membership.schedule_changes()
        self.post.start()
        self.at(_CAPS_CHECK_MS, self._check_caps_periodically)
        self.load.start(self)
        self.at(self.options.upgrade_ms, self._approve_upgrade)

    def _approve_upgrade(self) -> None:
        """Have each validator approve the newest version of the rules, some only from a later height.

        The Byzantine validator approves a version that does not exist.
        """
        for index, signer in enumerate(self._signers):
            version = NEWEST_VERSION + 1 if index == self.options.byzantine else NEWEST_VERSION
            from_height = (index * self.options.seed) % 50  # arbitrary, but takes no random draw
            self.load.send_approval(signer, Upgrade(version, from_height))

    def heal(self) -> None:
        """End the safety phase: stop all faults, crash the machines in `options.dead` and restart the others."""
        self._calm = self._calm and self.views == 0
        self.misfortunes.cancel_nemeses()
        self.network.heal()
        for host in self.hosts:
            host.paused_until = min(host.paused_until, self.now)
            host.slow_until = 0
            host.finish_merge()  # a merge is a simulated busy period of the block store
            self.at(self.now, host.resume)
            if host.index in self.options.dead:
                host.crash()
            else:
                self.at(self.now + self.rng.randint(0, 100), host.boot)

    def check_end(self) -> None:
        """Check the final state root, the clients' history and the proofs of their answers."""
        self.reference.check_root()
        check_history(self.load.operations, self.reference.first_receipt)
        check_proofs(self, self.load.operations)

    def _check_caps_periodically(self) -> None:
        check_caps(self)
        self.at(self.now + _CAPS_CHECK_MS, self._check_caps_periodically)

    def _describe_host(self, host: Host) -> str:
        if not host.up:
            return f"{host.name}: down, height {host.height}"
        status = host.status()
        leaving = "" if status.active else " (leaving)"
        return (
            f"{host.name}: epoch {status.epoch} view {status.view}{leaving} height {status.height} "
            f"accepted {status.accepted} tip {status.tip_view}/{status.tip_height} checkpoint {status.checkpoint} "
            f"pool {status.pool} T {status.timeout_ms} - {status.waiting.sentence()}"
        )
