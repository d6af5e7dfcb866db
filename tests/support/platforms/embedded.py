"""The platform of `edgora demo`, for tests that need real sockets, consensus or a chain. All others run in virtual time.

    with Embedded() as platform:
        with platform.client() as ue:                   # the blocking client, in the test's own thread
            ue.compute(order_for_kernel("sobel", photo(), {}))
        platform.run(platform.chain.server(3))          # what must happen in the platform's loop

The chain, the links' bus and the runners belong to that loop; tests may be blocking or have loops of their own. No
pytest in here.
"""

import asyncio
import contextlib
import os
from collections.abc import AsyncIterator
from dataclasses import replace
from functools import cache
from pathlib import Path
from typing import Any, Self

import httpx2

from edgora.adapters.chain.rpc_chain import RpcChain
from edgora.client import Order, Ticket, Wallet
from edgora.client.kernels import order_for_kernel
from edgora.compute.runtimes.classic.engine import assemble
from edgora.crypto.keys import SealingKey
from edgora.crypto.sign import SigningKey
from edgora.deploy.launch.embedded import Cluster
from edgora.deploy.launch.readiness import wait_live
from edgora.deploy.scenario import load
from edgora.deploy.setup.chain import fund
from edgora.lab.demo import DEMO_SETTINGS
from edgora.ports.faults import Act, FaultOrder, State
from edgora.ports.runner import Runner
from edgora.wire.encoding.hashing import keccak
from edgora.wire.tasks.inputs import TaskInput
from support.platforms import web
from support.platforms.hosted import Hosted
from support.platforms.waiting import until_healthy

QUICK = ("market.batch_ms=300", "fleet.tasks=1", "plan.cancelled=0", "plan.expired=0")
"""Over the demo's settings: in real time, a test cannot wait for the usual batch."""

ECHO = """
(module
  (memory (export "memory") 16)
  (global $top (mut i32) (i32.const 1024))
  (func (export "alloc") (param $n i32) (result i32)
    (local $at i32)
    (local.set $at (global.get $top))
    (global.set $top (i32.add (global.get $top) (local.get $n)))
    (local.get $at))
  (func (export "run") (param $at i32) (param $n i32) (result i64)
    (i64.or (i64.shl (i64.extend_i32_u (local.get $at)) (i64.const 32)) (i64.extend_i32_u (local.get $n)))))
"""
"""Gives its plaintext back."""


@cache
def sealing_key() -> SealingKey:
    """RSA keys are slow to make: one for every UE of the test run."""
    return SealingKey.generate()


def wallet() -> Wallet:
    """A UE that nobody knows yet."""
    return Wallet(SigningKey(os.urandom(32)), sealing_key())


@cache
def binary(wat: str) -> bytes:
    return assemble(wat)


def spin(rounds: int = 20_000, **changes: int) -> Order:
    """A task that costs next to nothing."""
    return replace(order_for_kernel("spin", b"", {"rounds": rounds}), **changes)


def own_module(wat: str, data: bytes = b"", **limits: int) -> Order:
    """An order for a module of the test's own, given as text."""
    limits = {"fuel_limit": 10_000_000, "output_octets": 65_536, "memory_pages": 32, **limits}
    return Order(module=binary(wat), plaintext=TaskInput(b"", data).pack(), **limits)


class Embedded(Hosted):
    """A running platform in this process."""

    def __init__(
        self,
        *settings: str,
        folder: Path | None = None,
        paced: bool = False,
        board: int | None = None,
        phones: str = "",
    ) -> None:
        """board: port of the live page; none without it. phones: address of the page for them.

        paced: servers have stated speeds and whole asks, so that times and sums can be worked out by hand. Otherwise
        they sell their processor, as those of `edgora up` do.
        """
        plan = load(None, [*DEMO_SETTINGS, f"paced={str(paced).lower()}", *QUICK, *settings])
        self.cluster = Cluster(plan, folder, board, phones=phones)
        super().__init__(asyncio.new_event_loop())

    @contextlib.asynccontextmanager
    async def _running(self) -> AsyncIterator[None]:
        async with self.cluster:
            await wait_live(self.urls)
            yield

    def __enter__(self) -> Self:
        with contextlib.ExitStack() as on_failure:
            on_failure.push(super().__enter__())
            until_healthy(self.urls)  # `wait_live` has asked only one node
            on_failure.pop_all()
        return self

    def get(self, path: str, node: int = 0) -> httpx2.Response:
        """While all nodes are well, the answer is no older than what any of them has shown to a client."""
        if not self._disturbed():
            followers = [each.api.follower for each in self.cluster.nodes]
            shown = max(follower.height for follower in followers)
            self.until(lambda: followers[node].height >= shown or self._disturbed(), 0.01)
        return web.get(self.urls[node] + path)

    def _disturbed(self) -> set[int]:
        faults = [] if self.cluster.faults is None else self.run(self.cluster.faults.nodes())
        broken = {node.index for node in faults if node.state is not State.UP or node.lie}
        return broken | {node.index for node in self.cluster.nodes if node._stopped}

    def stop_node(self, index: int) -> None:
        self.run(self.cluster.nodes[index].stop())

    def start_node(self, index: int) -> None:
        """Start a stopped node again over its own folder."""
        self.cluster.nodes[index] = self.run(self.cluster.start_node(index))

    def restore(self) -> None:
        """Undo what a test has done to the nodes, also one that has failed half way, and wait until all are well."""
        for index in self._disturbed():
            if self.cluster.faults is not None:
                self.run(self.cluster.faults.act(FaultOrder(node=index, act=Act.HEAL)))
            if self.cluster.nodes[index]._stopped:
                self.start_node(index)
        until_healthy(self.urls)

    wallet = staticmethod(wallet)

    @property
    def runners(self) -> list[Runner]:
        return [node.api._ports.runner for node in self.cluster.nodes]

    @property
    def urls(self) -> list[str]:
        return list(self.cluster.urls.values())

    @property
    def genesis(self) -> Any:
        return self.cluster.setup.genesis

    @property
    def chain(self) -> Any:
        """The contract's port; its calls belong into `run`."""
        return self.cluster.chain.chain

    def give_ether(self, address: bytes, wei: int = 10**18) -> None:
        """Coins for gas and locks, as a development chain gives them away."""

        async def give() -> None:
            remote = RpcChain(self.cluster.chain.url, self.genesis.market_address)
            try:
                await fund(remote, [(address, wei)])
            finally:
                await remote.close()

        self.run(give())


def hexed(ticket: Ticket) -> str:
    return "0x" + ticket.task.hex()


def digest_of(wat: str) -> str:
    return "0x" + keccak(binary(wat)).hex()
