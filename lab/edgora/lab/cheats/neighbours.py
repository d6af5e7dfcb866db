"""What faulty users do beside the scene's user: they hold servers' room or cores, and try not to pay for that."""

import asyncio
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import replace
from typing import NamedTuple

from edgora.client.account.orders import Order, Quote
from edgora.client.channels.pack import Pack, PackTerms
from edgora.client.channels.packs import Packs
from edgora.lab.cheats.program import UNRUNNABLE, bare_program
from edgora.lab.cheats.scenes import SERVERS
from edgora.lab.cheats.script import Actor, Step, Turn
from edgora.lab.platform_sim.client import SimulatedClient
from edgora.lab.platform_sim.echo_runner import SPIN_SPEED
from edgora.wire.encoding.codec import encode
from edgora.wire.errors import EdgoraError
from edgora.wire.tasks.inputs import ProgramInput
from edgora.wire.tasks.packs import ChannelInput
from edgora.wire.tasks.runtimes import PAGE, WASI

ACCOUNTS = 6
HEAD_START_S = 2.0
"""The seconds by which the attackers start before the scene's user."""
_PACKS, _PACK_BYTES = 36, 900 * 2**20
"""Eighteen such packs fill all servers."""
_BID = "0.1"
"""Five times the ask. A bid that is never paid can be high."""
_TRICKLE_S, _BUSY_CHANNELS = 12, 6
_FUEL = 24 * SPIN_SPEED
"""Too little for a seat."""
_SHORT_S, _LONG_S = 17, 45
"""Limits of processor time. With more, a scene's short exit delay leaves no time for a deadline."""
_NEAR_MS = 35_000


class Neighbours(NamedTuple):
    """Their clients, all of which are nearest to the scene's source."""

    clients: Sequence[SimulatedClient]
    source: int


async def _hold_idle_packs(turn: Turn[Neighbours, None]) -> None:
    given = ChannelInput(bytes(20), bytes(32), is_resident=False, file_keys=())
    order = Order(
        module=bare_program().module,
        plaintext=encode(given),
        fuel_limit=_FUEL,
        run_ms=1000 * _SHORT_S,
        output_octets=1024,
        memory_pages=_PACK_BYTES // PAGE,
        runtime=WASI,
        channel=True,
        price=_BID,
        verify=False,
        servers="any",
        patience_ms=300_000,
    )

    async def submit_share(client: SimulatedClient) -> None:
        for number in range(_PACKS // ACCOUNTS):
            await client.submit(replace(order, source=number % SERVERS))

    await asyncio.gather(*map(submit_share, turn.message.clients))


async def _trickle(turn: Turn[Neighbours, None]) -> None:
    async def use(client: SimulatedClient) -> None:
        with suppress(EdgoraError):
            async with client.channel(bare_program(memory=_PACK_BYTES, output_bytes=2**16, seconds=_SHORT_S)) as near:
                while asyncio.get_running_loop().time() < turn.first_s + _TRICKLE_S:
                    await near(["tiny"])
                    await asyncio.sleep(0.5)

    await asyncio.gather(*(use(client) for client in turn.message.clients for _ in range(4)))


async def _call_in_turn(client: SimulatedClient, *kinds: str, packs: type[Packs] = Packs) -> None:
    with suppress(EdgoraError):
        async with client.channel(bare_program(fuel_limit=_FUEL, seconds=_LONG_S, output_bytes=2**16)) as near:
            calls = vars(near)["_calls"]
            calls.packs = packs(calls.packs.client, calls.packs.name, calls.packs.budget)
            for kind in kinds:
                await near([kind])


async def _crowd_the_cores(turn: Turn[Neighbours, None]) -> None:
    await asyncio.gather(*(_call_in_turn(client, "tiny", "long") for client in turn.message.clients[:_BUSY_CHANNELS]))


class _HastyPacks(Packs):
    """Signs deadlines that a long call cannot meet. What is late is free."""

    async def submit(self, terms: PackTerms, quote: Quote) -> Pack:
        return await super().submit(terms, replace(quote, patience_ms=_NEAR_MS))


async def _sign_near_deadlines(turn: Turn[Neighbours, None]) -> None:
    await _call_in_turn(turn.message.clients[0], "long", packs=_HastyPacks)


async def _send_what_nobody_can_run(turn: Turn[Neighbours, None]) -> None:
    async def send(client: SimulatedClient) -> None:
        with suppress(EdgoraError):
            await client.submit(order)

    order = Order(
        module=bare_program().module,
        plaintext=ProgramInput(("program", UNRUNNABLE)).pack(),
        fuel_limit=_FUEL,
        run_ms=1000 * _SHORT_S,
        output_octets=1024,
        memory_pages=_PACK_BYTES // PAGE,
        runtime=WASI,
        price=_BID,
        verify=False,
        servers="any",
        source=turn.message.source,
    )
    await asyncio.gather(*(send(client) for client in turn.message.clients for _ in range(3)))


async def _flood(turn: Turn[Neighbours, None]) -> None:
    """One account has five times the tasks that the servers hold, at a higher price and with higher limits."""
    order = Order(
        module=bare_program().module,
        plaintext=ProgramInput(("program", "ordinary")).pack(),
        fuel_limit=_FUEL,
        run_ms=1000 * _SHORT_S,
        output_octets=1024,
        memory_pages=2 * _PACK_BYTES // PAGE,
        runtime=WASI,
        price=_BID,
        verify=False,
        servers="any",
        auditable=False,
    )
    for _ in range(_PACKS):
        with suppress(EdgoraError):
            await turn.message.clients[0].submit(order)


NEIGHBOUR = Step[Neighbours, None](
    "neighbour",
    Actor.FAULTY_USER,
    {
        "idle": _hold_idle_packs,
        "flood": _flood,
        "trickle": _trickle,
        "busy": _crowd_the_cores,
        "near-deadline": _sign_near_deadlines,
        "unrunnable": _send_what_nobody_can_run,
    },
)
