"""A platform in virtual time whose nodes can fall sick, and the ways in which they do."""

import asyncio
import errno
from pathlib import Path
from typing import NamedTuple

import wasmtime

from edgora.allocator.allocd.engine import ThreadEngine
from edgora.allocator.allocd.worker import AllocatorWorker
from edgora.allocator.sole import SolePolicy
from edgora.client import Program
from edgora.compute.limits import RunResult
from edgora.deploy.scenario import load
from edgora.lab.platform_sim import SimulatedPlatform
from edgora.lab.platform_sim.echo_runner import EchoRunner
from edgora.lab.platform_sim.platform import ADVERT
from edgora.wire.errors import EdgoraError
from edgora.wire.market.transactions import ResultCode
from edgora.wire.tasks.inputs import ProgramOutput
from edgora.wire.tasks.packs import PackedRun, PackOutput, is_pack

MODULE = bytes(wasmtime.wat2wasm('(module (memory (export "memory") 1) (func (export "_start")))'))
ASKS = (0.024, 0.016, 0.020, 0.012)
"""Those of `edgora up`. Sellers ask 0.01, as under compose."""
FIRST, CHEAPEST, SELLER = 0, 3, 4
COMPOSE = load(Path("compose"))


def now():
    return asyncio.get_running_loop().time()


class Worker(EchoRunner):
    """Each run needs `seconds` of processor time, and gets one part in `slowdown` of a core. It can be stopped."""

    def __init__(self, seconds, output):
        super().__init__()
        self.seconds, self.slowdown, self.is_broken, self.output = seconds, 1, False, output

    async def run(self, job):
        if self.is_broken:
            return RunResult(ResultCode.UNAVAILABLE, reason="the worker does not start")
        began, stopped, slowdown = now(), asyncio.Event(), self.slowdown
        job.stop.listen(stopped.set)
        job.progress.stage = "running"
        try:
            await asyncio.wait_for(stopped.wait(), self.seconds * slowdown)
        except TimeoutError:
            fuel, output = int(self.seconds * 10**9), ProgramOutput(self.output(), 0, ()).pack()
            if is_pack(job.plaintext):
                output = PackOutput((PackedRun(True, fuel, output, 0, b""),)).pack()
            return RunResult(ResultCode.OK, output, fuel, int(1000 * (now() - began)), cpu_ms=fuel // 10**6)
        wall_ms = int(1000 * (now() - began))
        return RunResult(ResultCode.CANCELLED, b"", wall_ms // slowdown * 10**6, wall_ms, cpu_ms=wall_ms // slowdown)


class _Engine(ThreadEngine):
    """Its rounds are small, and a budget of real time would make them depend on the host."""

    async def solve(self, instance, budget_ms, experience=None):
        return self._policy.decide(instance, None, experience)


class Clock:
    def __init__(self, true):
        self.true, self.ahead_ms = true, 0

    def now_ms(self):
        return self.true.now_ms() + self.ahead_ms

    def call_at(self, deadline_ms, call):
        return self.true.call_at(deadline_ms - self.ahead_ms, call)


class Platform(SimulatedPlatform):
    """Each node has a clock of its own."""

    def __init__(self, sellers=0, seconds=1, cores=2, **how):
        adverts = [ADVERT.model_copy(update={"ask": ask, "cores": cores}) for ask in (*ASKS, *[0.01] * sellers)]
        super().__init__(
            strangers=sellers, adverts=adverts, runner=lambda _: Worker(seconds, lambda: self.output), **how
        )
        self.output = b"ok"
        self.clocks, self.seconds, self.background = [Clock(self.clock) for _ in adverts], seconds, []

    async def __aexit__(self, *error):
        for task in self.background:
            task.cancel()
        await asyncio.gather(*self.background, return_exceptions=True)
        await super().__aexit__(*error)

    def beside(self, work):
        self.background.append(asyncio.create_task(work))

    def run_policy_of_compose(self):
        self.beside(AllocatorWorker(self.bus, 0, _Engine(SolePolicy(COMPOSE.policy)), role="sole").run())

    def withdrawn(self):
        return [server.id for server in self.ledger.market.servers() if server.advert.capacity <= 1]

    async def add_node(self, index):
        true, self.clock = self.clock, self.clocks[index]
        try:
            return await super().add_node(index)
        finally:
            self.clock = true

    def user_of(self, urls=4, nearest=FIRST, **options):
        every, self.urls = self.urls, (self.urls[nearest:] + self.urls[:nearest])[:urls]
        user = self.user(**options)
        self.urls = every
        return user

    async def funded_user(self, urls=4, **options):
        user = self.user_of(urls, **options)
        await user.fund(10**17)
        return user

    async def call(self, user, number=0, **limits):
        began, program = now(), Program(MODULE, b"%d" % number, fuel_limit=int(2e9 * self.seconds), **limits)
        try:
            servers, error = (await asyncio.wait_for(user.run(program), 1000)).servers, ""
        except (EdgoraError, TimeoutError) as failure:
            servers, error = (), f"{type(failure).__name__}: {failure}"
        return Call(now() - began, tuple(servers), error)


class Call(NamedTuple):
    seconds: float
    servers: tuple
    error: str


# ---- sicknesses: each gets the platform, a node's number and a degree


async def healthy(platform, node, _):
    pass


async def dead(platform, node, _):
    await platform.kill(node)


async def slow_rest(platform, node, seconds):
    _, application = platform.network.hosts[f"node{node}.test"]

    async def late(*request):
        await asyncio.sleep(seconds)
        await application(*request)

    platform.network.hosts[f"node{node}.test"] = node, late


async def worsening_rest(platform, node, seconds):
    """The client first gets used to a tenth of the delay."""

    async def worsen():
        await asyncio.sleep(12)
        await slow_rest(platform, node, 0.9 * seconds)

    await slow_rest(platform, node, 0.1 * seconds)
    platform.beside(worsen())


async def proxy_error(platform, node, status):
    async def refuse(scope, receive, send):
        await send({"type": "http.response.start", "status": int(status), "headers": [(b"content-type", b"text/html")]})
        await send({"type": "http.response.body", "body": b"<p>Error</p>"})

    platform.network.hosts[f"node{node}.test"] = node, refuse


async def slow_peer(platform, node, seconds):
    handler = platform.ledger.handlers[node]

    async def late(*request):
        await asyncio.sleep(seconds)
        return await handler(*request)

    platform.ledger.handlers[node] = late


async def clock(platform, node, seconds):
    platform.clocks[node].ahead_ms = int(1000 * seconds)


async def slow_worker(platform, node, factor):
    platform.runners[node].slowdown = int(factor)


async def broken_worker(platform, node, _):
    platform.runners[node].is_broken = True


def _storage(platform, node):
    return platform.nodes[node]._data.storage


async def slow_disk(platform, node, seconds):
    """Only inputs, modules, logs and results wait."""
    storage = _storage(platform, node)
    write = storage._write_in_turn

    async def late(*arguments, **options):
        await asyncio.sleep(seconds)
        await write(*arguments, **options)

    storage._write_in_turn = late


async def full_disk(platform, node, _):
    """Only inputs, modules, logs and results fail."""

    def refuse(*_, **__):
        raise OSError(errno.ENOSPC, "No space left on device")

    _storage(platform, node).blobs.put = refuse


async def stale(platform, node, seconds):
    """Its API applies each block so much later."""
    follower, loop = platform.nodes[node].follower, asyncio.get_running_loop()
    catch_up, follower.catch_up = follower.catch_up, lambda limit=None: 0
    catch_up()
    platform.ledger.listeners.append(
        lambda _: loop.call_later(seconds, lambda: node in platform.ledger.down or catch_up(1))
    )


async def flapping(platform, node, seconds):
    async def flap():
        while True:
            await asyncio.sleep(seconds)
            await platform.reboot(node, seconds)

    platform.beside(flap())
