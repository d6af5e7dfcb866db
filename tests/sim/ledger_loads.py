"""Puts the same clients on the real PBFT core and on virtual time's model of it.

The core runs on the timed hosts of the performance simulation. Here they also pay for each vote that the replica
verifies, and their encoded messages queue at an uplink.
"""

import statistics
from collections.abc import Callable
from functools import partial
from random import Random
from types import SimpleNamespace
from typing import Any, NamedTuple

from edgora.deploy.scenario import Scenario, parse
from edgora.lab.policy_sim.consensus import Block, Consensus, Transaction
from edgora.lab.policy_sim.timeline import Timeline
from edgora.lab.protocol_sim.machines.host import Host
from edgora.lab.protocol_sim.performance.processors import CorePool, CpuCosts, CpuMeter
from edgora.lab.protocol_sim.performance.timed_host import TimedHost
from edgora.lab.protocol_sim.schedules import Schedule
from edgora.lab.protocol_sim.signatures import StubRegistry
from edgora.lab.protocol_sim.workload.counter import CounterApp
from edgora.lab.protocol_sim.workload.load import Load
from edgora.lab.protocol_sim.world import World
from edgora.ledger.config import Params, params_of
from edgora.ledger.effects import ALL, Send
from edgora.wire.ledger import pbft
from edgora.wire.ledger.blocks import Kind, Tx

START_MS = 100


class Case(NamedTuple):
    """A ledger and its load. Each client sends its next transaction once its server has executed the last."""

    scenario: Scenario
    clients: int
    pause_ms: tuple[int, int]
    """The range of a client's pauses. Without any, clients that fill no block lock into whichever groups they began in."""
    payload_bytes: int
    txs: int
    """How many are measured, after as many as there are clients."""


def draw_case(validators: int, load: str, seed: int) -> Case:
    """Return random settings. A `saturated` ledger has twice the clients that its window holds; `busy` fills no block."""
    choice = Random(f"{validators} {load} {seed}").choice
    delays = choice([[1], [4], [15], [40], [2, 6, 25]])
    uplink, verify_ms = choice(["4 Mbit/s", "20 Mbit/s", "1 Gbit/s"]), choice([0.05, 0.3, 1.5])
    window, block_txs = choice([1, 2, 4]), 500 if load == "busy" else choice([1, 4, 12])
    tables = {
        "enforce": True,
        "servers": [{"delay_ms": choice(delays), "uplink": uplink} for _ in range(validators)],
        "consensus": {
            "window": window,
            "block_txs": block_txs,
            "block_gap_ms": choice([5, 25, 60]),
            "first_tx_delay_ms": choice([0, 0, 20]),
            "timeout_ms": 16_000,
        },
        "virtual": {"commit_ms": 0, "verify_ms": verify_ms, "sign_ms": verify_ms / 2, "execute_ms": choice([0.15, 1])},
    }
    full = window * block_txs
    clients, txs = {"idle": (1, 4), "busy": (20, 100), "saturated": (2 * full + 2, 4 * full + 4 * block_txs)}[load]
    pause_ms = {"idle": (700, 700), "busy": (0, 500), "saturated": (0, 0)}[load]
    return Case(parse(tables), clients, pause_ms, choice([100, 400, 1_200]), txs)


class Clients:
    """The clients of a case, on either ledger. They take the servers in turn."""

    def __init__(self, case: Case, at: Callable[..., None], submit: Callable[[int, int], None]) -> None:
        self._case, self._at, self._submit = case, at, submit
        self._rngs = [Random(client) for client in range(case.clients)]
        self._sent_ms: dict[int, float] = {}
        self._answers: list[tuple[float, float]] = []
        for client in range(case.clients):
            self._send(client, client, START_MS + client)

    def _send(self, client: int, number: int, at_ms: float) -> None:
        self._sent_ms[client] = at_ms
        self._at(at_ms, self._submit, client, number % self._case.scenario.consortium.nodes)

    def answer(self, client: int, now_ms: float) -> None:
        self._answers.append((now_ms, now_ms - self._sent_ms[client]))
        pause_ms = self._rngs[client].randint(*self._case.pause_ms)
        self._send(client, self._case.clients + len(self._answers) - 1, now_ms + pause_ms)

    def are_done(self) -> bool:
        return len(self._answers) >= self._case.clients + self._case.txs

    def figures(self, sent_bytes: int) -> dict[str, float]:
        answers = self._answers[: self._case.clients + self._case.txs]
        return {
            "latency_ms": statistics.fmean(took_ms for _, took_ms in answers[self._case.clients :]),
            "txs_per_s": 1000 * len(answers) / (answers[-1][0] - START_MS),
            "bytes": sent_bytes,
        }


def run_model(case: Case) -> dict[str, float]:
    timeline = Timeline(0)

    def submit(client: int, server: int) -> None:
        tx = Tx(Kind.NOOP, bytes(20), client, 0, 0, bytes(case.payload_bytes))
        consensus.submit(Transaction(tx, server, timeline.now_ms))

    def execute(block: Block) -> None:
        block.has_results = bool(block.txs)
        block.on_seen += [(tx.server, 0, partial(answer, tx.tx.lane)) for tx in block.txs]

    def answer(client: int) -> None:
        clients.answer(client, timeline.now_ms)
        if clients.are_done():
            timeline.pause()

    consensus = Consensus(case.scenario, timeline, execute)
    clients = Clients(case, timeline.at, submit)
    timeline.run()
    return clients.figures(consensus.links.sent_bytes)


def run_core(case: Case) -> dict[str, float]:
    registry = StubRegistry()
    load = _CoreLoad(case, registry)
    world = _CoreWorld(case.scenario, registry, load)
    for host in world.hosts:
        world.at(0, host.boot)
    load.start(world)
    assert world.run_until(120_000, load.clients.are_done)
    assert world.views == 0
    return load.clients.figures(world.sent_bytes)


class _CoreLoad(Load):
    def __init__(self, case: Case, registry: StubRegistry) -> None:
        super().__init__(Random(0))
        self._case, self._keys = case, [registry.key(f"client {i}") for i in range(case.clients)]
        self._addresses = [key.address for key in self._keys]

    def application(self) -> CounterApp:
        return CounterApp(self._addresses)

    def start(self, world: Any) -> None:
        self._world, self.clients = world, Clients(self._case, world.at, self._submit)

    def _submit(self, client: int, server: int) -> None:
        key = self._keys[client]
        tx = Tx(Kind.TASK, key.address, 0, self._next_seq[key.address, 0], 1_000, bytes(self._case.payload_bytes))
        self._next_seq[key.address, 0] += 1
        self._send(self._open_operation(key, tx, honest=True), self._world.hosts[server])

    def _answer(self, operation: Any, receipt: Any) -> None:
        super()._answer(operation, receipt)
        self.clients.answer(self._addresses.index(operation.tx.tx.sender), self._world.now)


class _VerifyingHost(TimedHost):
    def boot(self) -> None:
        registry = self._registry

        def recover(digest: bytes, signature: bytes) -> bytes:
            self._charge("check")
            return registry.recover(digest, signature)

        self._registry = SimpleNamespace(recover=recover)  # only for the replica: the host charges its own checks
        super().boot()
        self._registry = registry


class _CoreWorld(World):
    def __init__(self, scenario: Scenario, registry: StubRegistry, load: Load) -> None:
        self._scenario, servers = scenario, scenario.servers
        self._free_ms = [0.0] * len(servers)
        self.sent_bytes = 0
        """Without the heartbeats, which take their time on the links but are no part of `ledger_bytes`."""
        super().__init__(Schedule(seed=1, n=len(servers), sync_ms=(0, 0)), registry, load)
        self.network.draw_delays = lambda _now, a, b, _message: (servers[a].delay_ms + servers[b].delay_ms,)

    def parameters(self) -> Params:
        return params_of(self._scenario.consensus_params())

    def create_host(self, name: str, config: Any, signer: Any, checker: Any, index: int) -> Host:
        stated = self._scenario.virtual
        costs_ms = dict.fromkeys(CpuCosts.__struct_fields__, 0) | {
            "message": 2 * stated.message_ms,
            "check": stated.verify_ms,
            "sign": stated.sign_ms,
            "execute": stated.execute_ms,
            "block": stated.block_ms,
        }
        meter = CpuMeter(CpuCosts(**{work: round(1000 * ms) for work, ms in costs_ms.items()}))
        host = (self, name, config, signer, self.registry, self.load.application, checker, index)
        return _VerifyingHost(CorePool(self, 1), CorePool(self, 1), meter, *host)

    def transmit(self, host: Host, send: Send) -> None:
        size = len(pbft.encode_message(send.message)) * (self.options.n - 1 if send.dest == ALL else 1)
        self.sent_bytes += size * (not isinstance(send.message, pbft.Status))
        sending_ms = 1000 * size / self._scenario.servers[host.index].uplink
        left_ms = self._free_ms[host.index] = max(self.now, self._free_ms[host.index]) + sending_ms
        self.at(round(left_ms), self.post.transmit, host, send)
