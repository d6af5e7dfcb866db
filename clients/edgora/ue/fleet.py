"""Run simulated UEs against a live platform.

The fleet places its UEs on a map, gives each UE a radio link and a deposit, and starts every task at its arrival time.
It returns a record of each task. `equipment` handles the individual task.

A fleet can also plan which server each UE sends to (`replanning`), let some UEs mine (`miner`), and report the UEs'
positions to the nodes, for the map on the web page (`positions`). It also tells them who decided what (`decisions`).
"""

import asyncio
import contextlib
import logging
import time
from collections import defaultdict
from collections.abc import Callable, Mapping, Sequence
from functools import partial
from typing import TYPE_CHECKING

from edgora.allocator.fleet.mining import Miner
from edgora.allocator.papers import UnusablePaper
from edgora.allocator.radio import Channel
from edgora.allocator.registry import PolicyError
from edgora.client import AsyncClient, Done, Wallet
from edgora.client.keys.trust import hex0x
from edgora.foundation.stopping import cancel_and_wait
from edgora.ue.decisions import DecisionReporter
from edgora.ue.equipment import Equipment
from edgora.ue.miner import PUZZLE_KERNEL, MinedSlot, load_baseline, load_miner, mine
from edgora.ue.nicknames import nickname
from edgora.ue.paper_activity import summarize_papers
from edgora.ue.plan import Arrival, Fleet, draw_positions, planning_pause_ms, servers_by_distance
from edgora.ue.positions import tell_positions
from edgora.ue.radio import draw_fading, link_rates
from edgora.ue.records import FleetRun, TaskRecord
from edgora.ue.replanning import Planner, TaskCache, Waves
from edgora.ue.roaming import Roaming
from edgora.wire.errors import Refused

if TYPE_CHECKING:
    from edgora.ue.device import Device


_log = logging.getLogger(__name__)
_WEI_PER_GWEI = 10**9


async def run_fleet(
    fleet: Fleet,
    arrivals: Sequence[Arrival],
    seed: int,
    urls: Mapping[int, str],
    places: Mapping[int, tuple[float, float]],
    *,
    genesis_id: str | None = None,
    inside: bool = False,
    on_change: Callable[[TaskRecord], None] | None = None,
    wallets: Sequence[Wallet] | None = None,
    planner: Planner | None = None,
    enough: asyncio.Event | None = None,
    on_done: Callable[[Done], None] | None = None,
    roaming: Roaming | None = None,
    in_turn: bool = False,
    on_begin: Callable[[], None] = lambda: None,
    payer: AsyncClient | None = None,
) -> FleetRun:
    """Send a task for each arrival, and return when every task has ended.

    `urls` and `places` give each server's URL and position in metres, by server id. `wallets` are the keys of the first
    UEs; the other UEs get new keys. `planner` makes the plans; it is required if `fleet.allocation` names a policy.
    Once `enough` is set, no new tasks are sent, but tasks in progress still finish.

    `genesis_id` pins the consortium that the UEs trust. `inside` says that the fleet runs inside the deployment's
    network, and must use the servers' internal addresses.

    `on_change` is called with a task's record whenever the record changes. `on_done` is called with the timings of each
    submission and each delivery, and `on_begin` at the moment from which arrivals count.

    With a `payer`, all UEs send through that client, and the faucet is not asked.

    With `roaming`, the UEs move, hand over and drain their batteries as its city says. The tasks of workloads need it.

    With `in_turn`, a task is sent only once its plan is made and the last one is answered.
    """
    if fleet.allocation and planner is None:
        raise Refused(f"the fleet has the policy {fleet.allocation} and no allocator to ask", field="fleet.allocation")
    positions = draw_positions(fleet, seed)
    if roaming is not None:
        places = {server: place for server, place in places.items() if roaming.city.sites[server].radio}
    fading = draw_fading(fleet, seed, places)
    rates_bits_s = link_rates(Channel(bandwidth_hz=fleet.bandwidth_hz), fleet.power_w, positions, places, fading)
    ue_wallets = [payer.wallet] * fleet.ues if payer else list(wallets or [])
    while len(ue_wallets) < fleet.ues:
        ue_wallets.append(await asyncio.to_thread(Wallet.generate))
    addresses = [hex0x(wallet.address) for wallet in ue_wallets]
    if roaming is not None:
        roaming.ue_of = {wallet.address: ue for ue, wallet in enumerate(ue_wallets)}
    miner = await asyncio.to_thread(_load_mining_policy, fleet)
    baseline = None if miner is None else await asyncio.to_thread(load_baseline, fleet.mining)
    task_cache = TaskCache(arrivals)
    devices = _make_devices(fleet)
    ues = [
        Equipment(
            fleet,
            i,
            ue_wallets[i],
            {server: urls[server] for server in servers_by_distance(positions[i], places)},
            rates_bits_s[i],
            task_cache,
            devices[i] if devices else None,
            genesis_id=genesis_id,
            inside=inside,
            on_done=on_done,
            roaming=roaming,
            follows_events=bool(fleet.allocation) or not any(arrival.job for arrival in arrivals[:1]),
            client=payer,
        )
        for i in range(fleet.ues)
    ]
    waves: Waves | None = None  # a wave is one plan of the run; `waves.made` lists those so far
    if planner is not None and fleet.allocation:
        waves = Waves(
            fleet,
            seed,
            arrivals,
            task_cache,
            addresses,
            positions,
            places,
            planner,
            servers=ues[0].client.servers,  # any UE's client can list them
            tuned=lambda ue, ue_share: ues[ue].tune(ue_share),  # gives a UE the radio rates of a new plan
            fading=fading,
            roaming=roaming,
        )
    enough = enough or asyncio.Event()
    records: list[TaskRecord] = []
    mining_tasks: list[asyncio.Task[list[MinedSlot]]] = []
    mined_slots: list[MinedSlot] = []  # grows while the UEs mine, for the reports
    report = partial(
        tell_positions,
        addresses[: fleet.ues],  # `wallets` may hold more keys than there are UEs
        positions,
        urls,
        # A report also says what each paper's method has done so far.
        parts=lambda: summarize_papers(waves.made if waves else [], records, mined_slots, fleet.mining.policy),
        roaming=roaming,
    )
    decisions = DecisionReporter(urls.values(), addresses, fleet.mining)
    reporters = [asyncio.create_task(report()), asyncio.create_task(decisions.run())]
    for ue in ues:
        ue.on_puzzle = decisions.note_puzzle

    answered = defaultdict[int, asyncio.Event](asyncio.Event)

    def changed(record: TaskRecord) -> None:
        if in_turn and (record.done or "delivered" in record.seen_ms):
            answered[record.number].set()
        decisions.note_task(record, waves.made if waves else [])
        if on_change is not None:
            on_change(record)

    def decided(slot: MinedSlot) -> None:
        mined_slots.append(slot)
        decisions.note_slot(slot)

    awaits_end = roaming is None or not roaming.is_measured
    try:
        if payer is None:
            await asyncio.gather(*(ue.client.fund(fleet.deposit_gwei * _WEI_PER_GWEI) for ue in ues))
        if roaming is not None and arrivals:
            for ue in ues:  # in turn, so that each server checks the module once
                await ue.get_ready()
            await asyncio.gather(*(ues[job.ue].open_channel(roaming, job) for job in roaming.city.first_calls()))
        if waves is not None:
            await waves.begin()
        for ue in ues:
            ue.put_off = 0  # the deposits came all at once
        if roaming is not None:
            roaming.begin()
        start = time.monotonic()
        on_begin()
        async with asyncio.TaskGroup() as group:
            if miner is not None:
                mining_tasks = [
                    group.create_task(mine(fleet.mining, miner, i, seed, ues[i], enough, decided, baseline))
                    for i in _mining_ues(fleet, arrivals)
                ]
            for number, arrival in enumerate(arrivals):
                pause_ms = planning_pause_ms(fleet, arrivals[number - 1].at_ms, arrival.at_ms) if number else None
                if waves is not None and pause_ms is not None:
                    await _wait_for_event(enough, deadline=start + pause_ms / 1000)
                    waves.replan_if_due(number)
                stopped = await _wait_for_event(enough, deadline=start + arrival.at_ms / 1000)
                if stopped:
                    break
                planned = None  # or the number of the UE's newest plan, and what that plan gives the UE
                if waves is not None:
                    waves.replan_if_due(number)
                    if in_turn:
                        await waves.finish(enough)
                    planned = waves.latest_share(arrival.ue)
                at_ms = int(1000 * (time.monotonic() - start))
                record = TaskRecord(number=number, ue=arrival.ue, kernel=arrival.kernel, fate=arrival.fate, at_ms=at_ms)
                record.device = nickname(addresses[arrival.ue])
                records.append(record)
                group.create_task(ues[arrival.ue].play(arrival, record, planned, changed, awaits_end=awaits_end))
                if in_turn and arrival.fate == "settle":
                    await answered[number].wait()
        await asyncio.gather(*(ue.close_channels() for ue in ues))
        if not awaits_end:
            await asyncio.gather(*(ues[record.ue].complete(record) for record in records))
        wall_ms = int(1000 * (time.monotonic() - start))
        if waves is not None:
            await waves.finish(enough)
        if waves is not None or mined_slots:
            await report(once=True)  # report the final totals
            await decisions.flush()
    except ExceptionGroup as failures:
        raise next((error for error in failures.exceptions if isinstance(error, PolicyError)), failures) from None
    finally:
        await cancel_and_wait(*reporters)
        if waves is not None:
            await waves.end()
        for ue in ues:
            await ue.close()
    return FleetRun(
        records=records,
        addresses=addresses,
        rates_bits_s=rates_bits_s,
        positions_m=positions,
        wall_ms=wall_ms,
        waves=[] if waves is None else waves.made,
        mined=[slot for task in mining_tasks for slot in task.result()],
        put_off=sum(ue.put_off for ue in ues),
    )


async def _wait_for_event(event: asyncio.Event, deadline: float) -> bool:
    """Wait until the event is set or the monotonic clock reaches `deadline`. Return whether the event is set."""
    with contextlib.suppress(TimeoutError):
        async with asyncio.timeout(max(0.0, deadline - time.monotonic())):
            await event.wait()
    return event.is_set()


def _make_devices(fleet: Fleet) -> "list[Device]":
    """Return a processor for each UE, or [] if UEs compute nothing: no plan leaves them work, and none mines."""
    if not (fleet.allocation or fleet.mining.policy):
        return []
    from edgora.compute.sandbox import Sandbox
    from edgora.ue.device import Device

    sandbox = Sandbox()
    return [Device(sandbox) for _ in range(fleet.ues)]


def _load_mining_policy(fleet: Fleet) -> Miner | None:
    """Return the mining policy, or None if none is set or its code cannot be imported. Tasks run either way."""
    try:
        return load_miner(fleet.mining) if fleet.mining.policy else None
    except UnusablePaper as error:
        _log.warning("nobody mines: %s", error.detail)
        return None


def _mining_ues(fleet: Fleet, arrivals: Sequence[Arrival]) -> list[int]:
    """Return the UEs that mine: the first `fleet.mining.ues` that send a hash puzzle, or a workload's task."""
    puzzle_senders = dict.fromkeys(arrival.ue for arrival in arrivals if arrival.job or arrival.kernel == PUZZLE_KERNEL)
    return list(puzzle_senders)[: fleet.mining.ues]
